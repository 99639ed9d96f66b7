"""Parsers and validators of single setting values. Each raises ValueError for a bad value."""

import re
import ssl
from ipaddress import ip_network
from pathlib import Path
from typing import Final

from pydantic import SecretStr

from cluster_core.common.security.passwords import (
    PASSWORD_LENGTH_MAX,
    PASSWORD_LENGTH_MIN,
    USER_NAME_PATTERN,
)
from cluster_core.common.types import NODE_ID_PATTERN, ZONE_PATTERN, ZONE_RULE
from cluster_core.errors import InvalidRequest
from cluster_core.jobs.archive.targets import canonical
from kotoba_server.client_settings import check_key, key_in

__all__ = [
    "check_address",
    "check_addresses",
    "check_api_key",
    "check_auth",
    "check_auth_file",
    "check_authorities",
    "check_backup_targets",
    "check_file_mode",
    "check_hosts",
    "check_import_dir",
    "check_import_hosts",
    "check_key_file",
    "check_networks",
    "check_node_id",
    "check_plugin_variables",
    "check_proxy",
    "check_root_path",
    "check_secret",
    "check_urls",
    "check_zone",
    "parse_address",
    "parse_auth",
    "read_secret",
    "split_list",
]

SECRET_LENGTH_MIN: Final = 16
"""An eavesdropper can guess offline for as long as it takes, so a secret must not be short."""
_ROOT_PATH: Final = re.compile(r"(/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)+")
_OWN_PATHS: Final = (
    *("v1", "internal", "livez", "readyz", "metrics", "dashboard"),
    *("docs", "docs-static", "redoc", "openapi.json", "asyncapi.json"),
)
"""First path segments of the server's routes, which would be ambiguous as a root path."""
_HOST: Final = re.compile(r"[A-Za-z0-9._-]+|[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*")


def parse_address(text: str) -> tuple[str, int]:
    """Split ``host:port``. An IPv6 host must be in brackets, and is returned without them."""
    host, separator, port = text.rpartition(":")
    if not separator or not host or not port.isascii() or not port.isdigit():
        raise ValueError(f"must be host:port, for example 127.0.0.1:8080, not {text!r}")
    if not 1 <= int(port) <= 65535:
        raise ValueError(f"the port must be 1 to 65535, not {port}")
    if host.startswith("[") and host.endswith("]"):
        return host[1:-1], int(port)
    if ":" in host:
        raise ValueError(f"an IPv6 address must be in brackets: [{host}]:{port}")
    return host, int(port)


def check_key_file(path: Path | None) -> Path | None:
    if path is not None:
        key_in(path)
    return path


def check_api_key(key: SecretStr | None) -> SecretStr | None:
    if key is not None:
        check_key(key.get_secret_value())
    return key


def parse_auth(text: str) -> tuple[str, str] | None:
    """Split ``name/password``; ``none`` means no user. An error never quotes the text."""
    if text == "none":
        return None
    name, slash, password = text.partition("/")
    if not (slash and re.fullmatch(USER_NAME_PATTERN, name)):
        raise ValueError(
            "must be none or name/password; a name has 1 to 64 letters, digits, dots, hyphens, "
            "_, + or @"
        )
    if not PASSWORD_LENGTH_MIN <= len(password) <= PASSWORD_LENGTH_MAX:
        raise ValueError(
            f"the password must have {PASSWORD_LENGTH_MIN} to {PASSWORD_LENGTH_MAX} characters"
        )
    return name, password


def check_auth(auth: SecretStr | None) -> SecretStr | None:
    if auth is not None:
        parse_auth(auth.get_secret_value())
    return auth


def check_auth_file(path: Path | None) -> Path | None:
    if path is not None:
        parse_auth(read_secret(path))
    return path


def split_list(value: object) -> object:
    if isinstance(value, str):
        return tuple(part.strip() for part in value.split(",") if part.strip())
    return value


def check_addresses(value: tuple[str, ...]) -> tuple[str, ...]:
    for peer in value:
        parse_address(peer)
    return value


def check_backup_targets(value: tuple[str, ...]) -> tuple[str, ...]:
    try:
        return tuple(map(canonical, value))
    except InvalidRequest as error:
        raise ValueError(f"a {error.detail}") from None


def check_import_dir(value: object) -> object:
    """Make the path absolute. The folder may be created later."""
    return str(Path(value).absolute()) if isinstance(value, str | Path) and value else value or None


def check_import_hosts(value: tuple[str, ...]) -> tuple[str, ...]:
    for host in value:
        if not re.fullmatch(r"([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[1-9][0-9]{0,4})?", host):
            raise ValueError("each must be a host like files.example.com or 10.0.0.5:8000")
    return value


def check_urls(value: tuple[str, ...]) -> tuple[str, ...]:
    for url in value:
        if not re.fullmatch(r"https?://[A-Za-z0-9.:\[\]_-]+(/[A-Za-z0-9._/-]*)?", url):
            raise ValueError("each must be a URL like https://db1.example.com:8080")
    return tuple(url.rstrip("/") for url in value)


def check_root_path(value: str | None) -> str | None:
    path = (value or "").rstrip("/")
    if path and not _ROOT_PATH.fullmatch(path):
        raise ValueError(f"must be a path like /graph, not {value!r}")
    if path and path.split("/")[1] in _OWN_PATHS:
        raise ValueError(f"must not begin with /{path.split('/')[1]}, which the server uses")
    return path or None


def check_networks(value: tuple[str, ...]) -> tuple[str, ...]:
    for network in value:
        ip_network(network)
    return value


def check_file_mode(mode: str | None) -> str | None:
    if mode is not None and not re.fullmatch("0?6[046][046]", mode):
        raise ValueError(f"{mode!r} is not an octal mode such as 0600, 0640 or 0644")
    return mode


def check_plugin_variables(value: tuple[str, ...]) -> tuple[str, ...]:
    for name in value:
        if not name.removesuffix("*").isidentifier():  # It may hold a secret, so it is not quoted.
            raise ValueError("must be names without values, like GOOGLE_API_KEY or AWS_*")
        if name.upper().startswith("KOTOBA_"):
            raise ValueError(f"plugins get no KOTOBA_ variables, so give {name} another name")
    return value


def check_hosts(value: tuple[str, ...]) -> tuple[str, ...]:
    for host in value:
        if not _HOST.fullmatch(host):
            raise ValueError(f"must be names without ports, like db.example.com, not {host!r}")
    return value


def check_origins(value: tuple[str, ...]) -> tuple[str, ...]:
    for origin in value:
        if not re.fullmatch(r"https?://([\w.-]+|\[[0-9a-f:]+\])(:\d+)?", origin, re.ASCII):
            raise ValueError(f"must be origins, like https://app.example.com, not {origin!r}")
    return value


def check_address(value: str | None) -> str | None:
    if value is not None:
        parse_address(value)
    return value


def check_authorities(path: Path | None) -> Path | None:
    try:
        if path is not None:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(path)
    except ssl.SSLError:
        raise ValueError(f"cannot read {path}: it must hold certificates in PEM format") from None
    except OSError as error:
        raise ValueError(f"cannot read {path}: {str(error.strerror).lower()}") from None
    return path


def check_proxy(url: SecretStr | None) -> SecretStr | None:
    """The error does not quote the URL, which may have a password."""
    if url is None:
        return None
    text = url.get_secret_value().strip()
    pattern = r"https?://([^\s/?#]+@)?([\w.-]+|\[[0-9a-fA-F:]+\])(:(?P<port>\d+))?/?"
    parts = re.fullmatch(pattern, text, re.ASCII)
    if parts is None or not 0 < int(parts["port"] or 80) < 1 << 16:
        raise ValueError(
            "must be http://host:port or https://host:port; "
            "percent-encode a name:password@ before the host"
        )
    return SecretStr(text)


def check_secret(value: SecretStr | None) -> SecretStr | None:
    if value is not None and len(value) < SECRET_LENGTH_MIN:
        raise ValueError(f"must have at least {SECRET_LENGTH_MIN} characters")
    return value


def check_node_id(value: str) -> str:
    if not re.match(NODE_ID_PATTERN, value):
        raise ValueError(
            "must be 1 to 64 letters, digits, dots, underscores or hyphens, and must not "
            "begin with a dot or hyphen"
        )
    return value


def check_zone(value: str | None) -> str | None:
    if value is not None and not re.fullmatch(ZONE_PATTERN, value):
        raise ValueError(ZONE_RULE)
    return value


def read_secret(path: Path) -> str:
    """Return the secret in a file, without surrounding white space."""
    try:
        secret = path.read_text().strip()
    except (OSError, UnicodeDecodeError) as error:
        why = error.strerror if isinstance(error, OSError) else "it is not text"
        raise ValueError(f"cannot read the secret in {path}: {why}") from None
    if not secret:
        raise ValueError(f"there is no secret in {path}")
    return secret
