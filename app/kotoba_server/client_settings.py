"""Client settings of ``kotoba``, and the helpers that they share with the server settings.

They are read without pydantic: importing it and building the models of
:mod:`kotoba_server.settings` takes 0.2 s, longer than most commands run.
"""

import os
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, fields
from difflib import get_close_matches
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

__all__ = [
    "CLIENT_VARIABLES",
    "PREFIX",
    "TOKEN_BYTES_MAX",
    "VARIABLES_ONLY",
    "ClientSettings",
    "SettingError",
    "check_key",
    "is_token",
    "key_in",
    "nearest_variable",
    "option_of",
    "password_in",
    "variable_of",
]

PREFIX: Final = "KOTOBA_"
VARIABLES_ONLY: Final = frozenset({"admin_key", "api_key", "auth", "password"})
"""Settings without an option: a command line is visible to every user of the machine."""

KEY_CHARACTERS_MIN: Final = 32
"""128 bits in hexadecimal. A shorter key may be a password, and the cluster stores only a plain
hash.
"""
KEY_CHARACTERS_MAX: Final = 256
TOKEN_BYTES_MAX: Final = 16 << 10
"""Limit on a single sign-on token. One with 200 groups has about 11 KiB."""

_SIMILARITY_MIN: Final = 0.65
"""Low enough for two swapped letters in a name of three."""
_TOKEN: Final = re.compile(r"e[wy][\w-]{16,}\.[\w-]+\.[\w-]*", re.ASCII)
_HOST_NAME: Final = re.compile(r"(?:[\w-]{1,63}\.)*(?![0-9]+$)[\w-]{1,63}\.?")


class SettingError(ValueError):
    """An invalid setting. The message is one line that names the option and the reason."""


def variable_of(name: str) -> str:
    """Return the environment variable of a setting."""
    return PREFIX + name.upper()


def nearest_variable(name: str, variables: Iterable[str]) -> str | None:
    """Return the variable that ``name`` most resembles, if any is near. The prefix is ignored."""
    candidates = [variable.removeprefix(PREFIX) for variable in variables]
    found = get_close_matches(name.upper().removeprefix(PREFIX), candidates, 1, _SIMILARITY_MIN)
    return PREFIX + found[0] if found else None


def option_of(name: str) -> str:
    """Return the command-line option of a setting."""
    return "--" + name.replace("_", "-")


def check_key(key: str) -> str:
    """Return ``key``; raise ValueError if it could be guessed or cannot be sent."""
    if not (KEY_CHARACTERS_MIN <= len(key) <= KEY_CHARACTERS_MAX and key.isascii()):
        raise ValueError(
            f"an API key has {KEY_CHARACTERS_MIN} to {KEY_CHARACTERS_MAX} ASCII characters; "
            "make one with: openssl rand -hex 32"
        )
    if not key.isprintable() or " " in key:
        raise ValueError("an API key has no spaces and no line breaks in it")
    return key


def is_token(secret: str) -> bool:
    """Return True if ``secret`` looks like a JWT: three parts in Base64, the first an object."""
    return _TOKEN.fullmatch(secret) is not None


def _key_or_token(secret: str) -> str:
    return secret if is_token(secret) else check_key(secret)


def key_in(path: Path, check: Callable[[str], str] = check_key) -> str:
    """Read the API key that is the file's only content. Raises ValueError."""
    try:
        key = path.read_text(encoding="ascii").strip()
    except (OSError, UnicodeDecodeError) as error:
        why = getattr(error, "strerror", None) or "it is not ASCII text"
        raise ValueError(f"cannot read {path}: {why.lower()}") from None
    return check(key)


def _urls(text: str) -> str:
    return ",".join(_url(one.strip()) for one in text.split(","))


def _url(text: str) -> str:
    """Check a URL. Without a scheme it needs a port, because a bare word is probably a mistake."""
    url = f"http://{text}" if re.fullmatch(r"[^/]+:[0-9]+/?", text) else text
    if not re.fullmatch(r"https?://[^/\s]+/?", url) or not _names_a_place(url):
        shown = re.sub(r"(?s)(?:(?<=://)|^(?!\w+://)).*@", "", text)  # without a password
        raise ValueError(f"must be like http://127.0.0.1:8080 or 127.0.0.1:8080, not {shown!r}")
    return text.rstrip("/")


def _names_a_place(url: str) -> bool:
    try:
        parts = urlsplit(url)
        if not _HOST_NAME.fullmatch(host := parts.hostname or ""):
            ip_address(host)
        return parts.port != 0
    except ValueError:
        return False


def _key_file(text: str) -> Path:
    key_in(Path(text), _key_or_token)
    return Path(text)


def _database(name: str) -> str:
    from kotoba_client.database_paths import database_path

    database_path(name)
    return name.lower()


def _user(name: str) -> str:
    if ":" in name:
        raise ValueError("give only the name, without a colon or a password")
    if not (name and name.isprintable()):
        raise ValueError("a name has one or more printable characters")
    return name


def _password(text: str) -> str:
    if re.search("[\ud800-\udfff]", text):
        raise ValueError("the password is not UTF-8 text")
    return text


def password_in(path: Path) -> str:
    """Read the password that is the file's only line. Spaces are part of it."""
    try:
        return _password(path.read_text("utf-8-sig", "surrogateescape").rstrip("\r\n"))
    except OSError as error:
        raise ValueError(f"cannot read {path}: {(error.strerror or '').lower()}") from None


def _read_by(read: Callable[[str], Any], description: str) -> Mapping[str, Any]:
    """Build field metadata. ``read`` converts the given text, or raises ValueError."""
    return {"description": description, "read": read}


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientSettings:
    """Settings of the ``kotoba`` client."""

    url: str = field(
        default="http://127.0.0.1:8080",
        repr=False,  # it may contain a password
        metadata=_read_by(
            _urls,
            "Any server of the cluster, or a comma-separated list, of which the first that is "
            "ready is used. Redirects are followed. `host:port` means HTTP, or HTTPS with "
            "`--tls-ca`.",
        ),
    )
    database: str | None = field(
        default=None,
        metadata=_read_by(
            _database, "The database of commands that concern one graph. Default: `neo4j`."
        ),
    )
    tls_ca: Path | None = field(
        default=None,
        metadata=_read_by(
            Path,
            "PEM file with certificate authorities to trust, in addition to the system's.",
        ),
    )
    key_file: Path | None = field(
        default=None,
        metadata=_read_by(_key_file, "File with your API key or single sign-on token."),
    )
    api_key: str | None = field(
        default=None,
        metadata=_read_by(_key_or_token, "The API key or token itself. The file takes precedence."),
        repr=False,
    )
    user: str | None = field(
        default=None,
        metadata=_read_by(
            _user,
            "Your user name, instead of an API key. If both are variables, the key is used.",
        ),
    )
    password_file: Path | None = field(
        default=None, metadata=_read_by(Path, "File with the user's password.")
    )
    password: str | None = field(
        default=None,
        metadata=_read_by(
            _password,
            "The password itself. The file takes precedence. Without either, `kotoba` asks.",
        ),
        repr=False,
    )

    @classmethod
    def load(cls, given: Mapping[str, Any]) -> ClientSettings:
        """Load each setting from ``given`` unless it is None, else from the environment or its
        default.

        Raises :class:`SettingError` for the first invalid setting.
        """
        values = {}
        for one in fields(cls):
            option, variable = given.get(one.name), variable_of(one.name)
            text = option if option is not None else os.environ.get(variable) or None
            if text is None:
                continue
            try:
                values[one.name] = one.metadata["read"](text)
            except ValueError as error:
                where = variable if option is None else option_of(one.name)
                raise SettingError(f"{where}: {error}") from None
        return cls(**values)

    @property
    def key(self) -> str | None:
        """The API key to send with requests."""
        return self.api_key if self.key_file is None else key_in(self.key_file, _key_or_token)

    def read_password(self) -> str | None:
        """Return the user's password, if a setting has it. Raises :class:`SettingError`."""
        if self.password_file is None:
            return self.password
        try:
            return password_in(self.password_file)
        except ValueError as error:
            raise SettingError(f"--password-file: {error}") from None

    @property
    def urls(self) -> list[str]:
        """The URLs, each with a scheme."""
        scheme = "http" if self.tls_ca is None else "https"
        return [url if "://" in url else f"{scheme}://{url}" for url in self.url.split(",")]


CLIENT_VARIABLES: Final = frozenset(
    variable_of(name) for name in (*(one.name for one in fields(ClientSettings)), "from_password")
)
"""All that ``kotoba`` reads: its settings, and the password for ``kotoba import --from``."""
