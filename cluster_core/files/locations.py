"""Access policy of ``LOAD CSV``: resolves a URL to a file or a request that the operator allows.

A URL may contain a password or a signed query, so messages name a location only by its ``name``.
"""

import io
import os
import re
import stat
from base64 import b64encode
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple
from urllib.parse import SplitResult, quote, unquote, unquote_to_bytes, urljoin, urlsplit

from cluster_core.common.config import ImportConfig
from cluster_core.common.ports import HttpRequest
from cluster_core.files.errors import Unreadable
from cluster_core.files.export_folder import ExportFolder

__all__ = [
    "URL_CHARACTERS_MAX",
    "LocalFile",
    "RemoteFile",
    "locate",
    "name_of",
    "open_below",
    "open_local",
    "redirected",
]

URL_CHARACTERS_MAX: Final = 8_192
_NAME_CHARACTERS_MAX: Final = 300
_PORTS: Final = {"http": 80, "https": 443}
_SAFE: Final = "/?%:@!$&'()*+,;=[]"
_CONTROL: Final = re.compile("[\\x00-\\x1f\\x7f\\ud800-\\udfff]")
_SCHEME: Final = re.compile(r"\s*\w{1,10}://")
_AUTHORITY: Final = re.compile(r"([^/?#]*@)?(?P<host>[^/?#@:]*|\[[\w:.]+\])(:\d+)?([/?#]|\Z)")
_OUTSIDE: Final = "the path leads outside the import folder (--import-dir)"


class LocalFile(NamedTuple):
    folder: str
    path: PurePosixPath
    """Relative to ``folder``, and without ``..``. It may still contain symbolic links."""
    exports: ExportFolder | None = None
    """The reader's part of the export folder, which is all that it may read of that folder."""


class RemoteFile(NamedTuple):
    url: str
    request: HttpRequest


def name_of(url: str) -> str:
    """Return ``url`` without credentials, query and fragment, even if it is malformed."""
    begin = _SCHEME.match(url)
    scheme = begin[0] if begin else ""
    rest = url[len(scheme) : URL_CHARACTERS_MAX]
    if len(url) > URL_CHARACTERS_MAX:
        rest = "…"
    elif authority := _AUTHORITY.match(rest):
        rest = rest[authority.start("host") :]
    elif "@" in rest and not url.lower().startswith("file:"):  # a password that is not encoded
        rest = "…"
    name = scheme + re.split(r"[?#]", rest)[0]
    return _CONTROL.sub("?", name[:_NAME_CHARACTERS_MAX])


def locate(url: str, config: ImportConfig) -> LocalFile | RemoteFile:
    """Resolve the URL of a statement. Raises Unreadable."""
    parts = _split(url)
    if parts.scheme == "file":
        if parts.netloc not in ("", "localhost"):
            raise Unreadable("a file URL has three slashes, as in file:///people.csv")
        if parts.query or parts.fragment:
            raise Unreadable("in a file URL, write ? as %3F and # as %23")
        return _local(parts.path, config)
    if parts.scheme not in _PORTS:
        raise Unreadable("the URL must begin with file:///, https:// or http://")
    plain = f"{parts.scheme}://{parts.netloc}{parts.path}"
    for prefix in sorted(config.mirrors, key=len, reverse=True):
        if plain.startswith(folder := prefix.removesuffix("/") + "/"):
            return _local(plain.removeprefix(folder), config)
    return _remote(url, config)


def redirected(source: RemoteFile, location: str, config: ImportConfig) -> RemoteFile:
    """Resolve a redirect. Credentials are kept only by a relative one. Raises Unreadable."""
    try:
        _split(location)
        url = urljoin(source.url, location)
        if _split(url).scheme not in (source.request.scheme, "https"):
            raise Unreadable("a redirect may change the protocol only to https")
        return _remote(url, config)
    except Unreadable as error:
        raise Unreadable(f"it redirects to {name_of(location)}: {error}") from None


def _split(url: str) -> SplitResult:
    if len(url) > URL_CHARACTERS_MAX:
        raise Unreadable(f"a URL may have at most {URL_CHARACTERS_MAX} characters")
    if _CONTROL.search(url):
        raise Unreadable("the URL contains a control character")
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:
        raise Unreadable("the host or the port of the URL is not valid") from None
    return parts


def _local(encoded: str, config: ImportConfig) -> LocalFile:
    if config.folder is None:
        raise Unreadable("reading files is off: start the server with --import-dir")
    path = PurePosixPath(unquote(encoded).lstrip("/"))
    if ".." in path.parts or "\0" in str(path):
        raise Unreadable(_OUTSIDE)
    return LocalFile(config.folder, path)


def _remote(url: str, config: ImportConfig) -> RemoteFile:
    """The request is built from the checked parts, so no other parser sees the URL."""
    parts = _split(url)
    if not (host := parts.hostname):
        raise Unreadable("the URL has no host")
    port = _PORTS[parts.scheme] if parts.port is None else parts.port
    bracketed = f"[{host}]" if ":" in host else host
    entry = bracketed if port == _PORTS[parts.scheme] else f"{bracketed}:{port}"
    if {entry, f"{bracketed}:{port}"}.isdisjoint(map(str.lower, config.hosts)):
        raise Unreadable(
            "its host is not allowed: add it to the server's --import-hosts, with the port if the "
            "URL has one, or read a copy in the import folder with --import-mirrors"
        )
    headers = {"host": entry}
    if parts.username is not None:
        credentials = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
        headers["authorization"] = f"Basic {b64encode(credentials).decode()}"
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return RemoteFile(url, HttpRequest(parts.scheme, host, port, quote(target, _SAFE), headers))


def open_local(file: LocalFile) -> tuple[io.FileIO, str]:
    """Open a regular file, and return it with its absolute path. Blocks; raises Unreadable."""
    try:
        folder = Path(os.path.realpath(file.folder))
        path = Path(os.path.realpath(folder / file.path))
        if not path.is_relative_to(folder):
            raise Unreadable(_OUTSIDE)
        if file.exports is not None and (relative := file.exports.relative(path)) is not None:
            file.exports.check(relative)
            path = (folder := file.exports.own()) / relative
        descriptor = open_below(folder, path.relative_to(folder).parts)
    except FileNotFoundError:
        raise Unreadable(f"there is no such file in the import folder {folder}") from None
    except (OSError, UnicodeError) as error:
        raise Unreadable(f"it cannot be opened: {getattr(error, 'strerror', error)}") from None
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise Unreadable("it is not a regular file")
    return io.FileIO(descriptor), str(path)


def open_below(folder: Path, names: tuple[str, ...]) -> int:
    """Follow no link, since one may have appeared after the check, and wait for no pipe."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    for name in names:
        parent = descriptor
        try:
            descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
        finally:
            os.close(parent)
    return descriptor
