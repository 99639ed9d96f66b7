"""Single sign-on settings: reads ``--oidc-file``, which has Neo4j's ``dbms.security.oidc`` lines.

An unknown key is an error, because ignoring a restriction such as ``require_local_user`` would
admit strangers.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from hashlib import sha256
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec

from kotoba_server.settings.properties import read_properties

__all__ = ["ProviderSettings", "check_oidc_file", "check_url", "fingerprint", "read_oidc_file"]

_PREFIX: Final = "dbms.security.oidc."
_KEY: Final = re.compile(rf"{re.escape(_PREFIX)}([A-Za-z0-9_-]+)\.(.+)")
_MAPPING: Final = "authorization.group_to_role_mapping"
_URL: Final = re.compile(r"https?://([\w.-]+|\[[0-9a-fA-F:]+\])(:\d+)?([/?][!-~]*)?", re.ASCII)
_INVISIBLE: Final = re.compile("[\u00a0\u00ad\u200b\u202f\ufeff]")
"""Text pasted from a web page has these. The group would never match, nor its denials apply."""
_PAIR: Final = re.compile(
    r"""(?:"([^"]+)"|'([^']+)'|([^"'“”„‘’=;,\s][^"=;,]*?))\s*=([^;]*)[;\s]*"""
)

_HASHED_IF_SET: Final = (
    "jwks_file",
    "auth_endpoint",
    "auth_params",
    "token_endpoint",
    "token_params",
    "claims.audience",
)
"""The previous release hashes these only if they are set, and its fingerprints must match."""


class ProviderSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of one identity provider."""

    id: str
    well_known_discovery_uri: str | None = None
    audience: tuple[str, ...]
    issuer: str | None = None
    jwks_uri: str | None = None
    jwks_file: str | None = None
    auth_endpoint: str | None = None
    token_endpoint: str | None = None
    display_name: str | None = None
    auth_flow: str = "pkce"
    params: dict[str, str] = {}
    auth_params: dict[str, str] | None = None
    token_params: dict[str, str] | None = None
    config: dict[str, str] = {}
    audience_claim: str | None = msgspec.field(default=None, name="claims.audience")
    """None for ``aud``."""
    username_claim: str = msgspec.field(default="sub", name="claims.username")
    groups_claim: str | None = msgspec.field(default=None, name="claims.groups")
    roles_by_group: dict[str, frozenset[str]] | None = msgspec.field(default=None, name=_MAPPING)
    """None if groups are role names."""


def read_oidc_file(path: Path) -> list[ProviderSettings]:
    """Return the providers, sorted by id. Raises ValueError, which names the faulty key."""
    providers: dict[str, dict[str, Any]] = {}
    for key, (line, value) in read_properties(path).items():
        try:
            parts = _KEY.fullmatch(key)
            if parts is None or parts[2] not in _READERS:
                raise ValueError(
                    f"is not supported; {_PREFIX}<provider>. takes {', '.join(_READERS)}"
                )
            if not value:
                raise ValueError("has no value")
            if value[0] in "\"'" and value[-1] == value[0]:
                raise ValueError("takes its value without quotes")
            if _PREFIX in value:
                raise ValueError("runs into the next setting; remove its last backslash")
            providers.setdefault(parts[1], {})[parts[2]] = _READERS[parts[2]](value)
        except ValueError as error:
            raise ValueError(f"line {line}: {key} {error}") from None
    if not providers:
        raise ValueError(f"{_PREFIX}<provider>.well_known_discovery_uri is missing")
    return [_provider(name, providers[name]) for name in sorted(providers)]


def check_oidc_file(path: Path | None) -> Path | None:
    if path is not None:
        read_oidc_file(path)
    return path


def fingerprint(providers: Sequence[ProviderSettings]) -> str:
    """Return a hash of the settings. Comments and the order of lines do not affect it."""
    hashed = [
        {key: value for key, value in provider.items() if value or key not in _HASHED_IF_SET}
        for provider in msgspec.to_builtins(providers, order="sorted")
    ]
    return sha256(msgspec.json.encode(hashed, order="sorted")).hexdigest()[:16]


def check_url(url: str) -> str:
    """Return ``url``; raise ValueError if the network could tamper with its responses."""
    try:
        parts = urlsplit(url)
        host = parts.hostname or ""
        is_safe = parts.scheme == "https" or host == "localhost" or ip_address(host).is_loopback
        if is_safe and _URL.fullmatch(url) and parts.port != 0:
            return url
    except ValueError:
        pass
    raise ValueError("must be an https:// URL without credentials; http:// is only for loopback")


def _provider(id: str, values: dict[str, Any]) -> ProviderSettings:
    if "jwks_uri" in values and "jwks_file" in values:
        raise ValueError(f"{_PREFIX}{id}.jwks_file does not go with jwks_uri")
    if "well_known_discovery_uri" not in values and (missing := _left_to_discovery(values)):
        raise ValueError(
            f"{_PREFIX}{id}.well_known_discovery_uri is missing; "
            f"without it, set {', '.join(missing)}"
        )
    required = ["audience"]
    if _MAPPING in values:
        required.append("claims.groups")
    for name in required:
        if name not in values:
            raise ValueError(f"{_PREFIX}{id}.{name} is missing")
    return msgspec.convert({"id": id, **values}, ProviderSettings)


def _left_to_discovery(values: dict[str, Any]) -> list[str]:
    needed = ["issuer"] if "jwks_file" in values else ["issuer", "jwks_uri"]
    if "client_id" in values.get("params", ()):  # browsers sign in
        needed += ["auth_endpoint", "token_endpoint"]
    return [name for name in needed if name not in values]


def _absolute_path(text: str) -> str:
    if not Path(text).is_absolute():
        raise ValueError("must be an absolute path")
    return text


def _word(text: str) -> str:
    if not (re.fullmatch(r"""[^\s"']+""", text) and text.isprintable()):
        raise ValueError(f"needs a name without spaces, quotes or a comment, not {text!r}")
    return text


def _words(text: str) -> list[str]:
    return sorted({_word(word.strip()) for word in text.split(",")})


def _claim(text: str) -> str:
    if text.startswith("$"):
        raise ValueError("must name a top-level claim; JSONPath is not supported")
    return _word(text)


def _flow(text: str) -> str:
    if text != "pkce":
        raise ValueError("must be pkce")
    return text


def _pairs(text: str) -> Iterator[tuple[str, str]]:
    position = 0
    while position < len(text):
        if (pair := _PAIR.match(text, position)) is None:
            raise ValueError(
                f"needs name=value pairs with semicolons between them, at {text[position:][:40]!r};"
                ' put a name with , ; or = in "quotes"'
            )
        yield pair[1] or pair[2] or pair[3], pair[4].strip()
        position = pair.end()


def _parameters(text: str) -> dict[str, str]:
    return dict(_pairs(text))


def _mapping(text: str) -> dict[str, set[str]]:
    mapping: dict[str, set[str]] = {}
    for group, roles in _pairs(text):
        if "=" in roles:
            raise ValueError(f"lacks a semicolon, or the quotes of a group, in {group}={roles}")
        if _INVISIBLE.search(group):
            raise ValueError(f"has an invisible character in the group {group!a}")
        mapping.setdefault(group, set()).update(_words(roles))
    return mapping


_READERS: Final[dict[str, Callable[[str], object]]] = {
    "well_known_discovery_uri": check_url,
    "audience": _words,
    "issuer": _word,
    "jwks_uri": check_url,
    "jwks_file": _absolute_path,
    "auth_endpoint": check_url,
    "token_endpoint": check_url,
    "display_name": str,
    "auth_flow": _flow,
    "params": _parameters,
    "auth_params": _parameters,
    "token_params": _parameters,
    "config": _parameters,
    "claims.audience": _claim,
    "claims.username": _claim,
    "claims.groups": _claim,
    _MAPPING: _mapping,
}
