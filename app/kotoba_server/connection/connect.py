"""Connection setup: chooses the server, database, credentials and trusted authorities."""

import os
import re
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote, urlsplit

from kotoba_server.client_settings import ClientSettings, SettingError, option_of
from kotoba_server.command_errors import CommandFailed, Misused, warn
from kotoba_server.connection.credentials import Credentials, use_credentials
from kotoba_server.connection.database import use_database, use_options
from kotoba_server.platforms import is_posix, needs_posix

if TYPE_CHECKING:
    from kotoba_server.standalone.openers import FolderOpener

__all__ = ["connect", "connect_folder", "held_open"]


def connect(given: Mapping[str, Any], *, may_prompt: bool = True) -> str:
    """Apply the global options, and return the URL to use.

    Among several URLs, a ready server is preferred. Raises CommandFailed.
    """
    named = {**given, "url": ",".join(given.get("url") or ()) or None}
    named["database"] = next(iter(given.get("database") or ()), None)
    try:
        settings = ClientSettings.load(named)
        chosen = _credentials(settings, given)
    except SettingError as error:
        raise CommandFailed(str(error), exit_code=2) from None
    use_credentials(chosen if may_prompt or chosen.keys() != {"user"} else {})
    use_database(settings.database)
    urls = [re.sub("//.*@", "//", url) for url in settings.urls]  # messages show them
    use_options(_repeated_options(given, urls, chosen))
    if settings.tls_ca is not None:
        from kotoba_server.connection.tls_trust import trust

        trust(settings.tls_ca)
    if len(urls) == 1:
        return urls[0]
    from kotoba_server.connection.single_request import first_in_reach

    return first_in_reach(urls)


@contextmanager
def connect_folder(given: Mapping[str, Any], *, may_create: bool) -> Iterator[str]:
    """Like :func:`connect`, for ``--folder``. Variables with another cluster's login are unused."""
    from cluster_core.common.versioning.data_format import has_data

    _require_posix()
    folder = given["folder"]
    if given.get("url"):
        raise Misused("--folder does not go with --url")
    is_new = not has_data(os.path.expanduser(folder))
    if is_new and not may_create:
        raise CommandFailed(f"--folder: there is no graph in {folder}", exit_code=2)
    with held_open(folder, {}) as opener:
        if is_new:
            print(f"created an empty graph in {folder}", file=sys.stderr)
        has_login = any(given.get(name) for name in ("user", "key_file", "password_file"))
        login = {} if has_login else {"key_file": opener.key_file}
        url = connect({**given, **login, "url": [opener.endpoints().http_url]})
        use_options({"--folder": folder, **_repeated_options(given, [], {})})
        yield url


@contextmanager
def held_open(folder: str, settings: Mapping[str, Any]) -> Iterator[FolderOpener]:
    """Keep the server of a folder running. Raises CommandFailed."""
    _require_posix()
    from kotoba_server.standalone.folder import CannotOpen
    from kotoba_server.standalone.openers import FolderOpener

    try:
        with closing(FolderOpener(folder, settings, warn)) as opener:
            yield opener
    except CannotOpen as error:
        raise CommandFailed(str(error)) from None


def _require_posix() -> None:
    if not is_posix():
        raise CommandFailed(needs_posix("opening a folder"))


def _repeated_options(
    given: Mapping[str, Any], urls: list[str], chosen: Credentials
) -> dict[str, str]:
    """Return the options of the command line, without a password. Variables need no repetition."""
    values = {
        name: given.get(name) for name in ("url", "tls_ca", "key_file", "user", "password_file")
    }
    if typed := values["url"]:
        values["url"] = ",".join(urls)
        if "@" in "".join(typed) and "user" in chosen:
            values |= {"user": chosen["user"], "key_file": None, "password_file": None}
    return {option_of(name): str(value) for name, value in values.items() if value}


def _credentials(settings: ClientSettings, given: Mapping[str, Any]) -> Credentials:
    """Choose the credentials: those in a URL, then of an option, then a key, then a user."""
    for url in map(urlsplit, settings.urls):
        if url.username:
            if given.get("key_file") or given.get("user") not in (None, unquote(url.username)):
                warn("the URL names a user, so --user and --key-file are ignored")
            return {"user": unquote(url.username), "password": unquote(url.password or "")}
    if given.get("user") and given.get("key_file"):
        raise SettingError("--user does not go with --key-file")
    if given.get("password_file") and settings.user is None:
        raise SettingError("--password-file needs --user")
    if not (given.get("user") or given.get("password_file")) and (key := settings.key):
        return {"api_key": key}
    if settings.user is None:
        return {}
    if (password := settings.read_password()) is None:
        return {"user": settings.user}
    return {"user": settings.user, "password": password}
