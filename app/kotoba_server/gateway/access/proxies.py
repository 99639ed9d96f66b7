"""Reverse proxy support: the path prefix, and the client's address and scheme (X-Forwarded-*)."""

import re
from collections.abc import Collection
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final

from starlette.datastructures import URL
from starlette.types import Scope

__all__ = ["ReverseProxy", "public_prefix", "root_url"]

_HOPS_MAX: Final = 16
"""Entries of X-Forwarded-For that are read, from the right."""
_NEO4J_ROUTE: Final = re.compile(r"/db/[^/]+/(query/v2|query/v2/tx|tx)(/\d+)?(/commit)?/?")
"""``/db`` is a valid root path too. Such a path is already without it."""


class ReverseProxy:
    """Rewrites a request's scope to what it would be without the proxy.

    ``root_path`` is accepted before every path but not required. So the proxy may strip it or not,
    and health checks and clients that follow a redirect still reach the server directly.
    ``trusted`` lists the addresses and networks whose X-Forwarded-For and -Proto are believed.
    """

    def __init__(self, root_path: str, trusted: Collection[str]) -> None:
        self._root_path = root_path
        self._trusted = [ip_network(network) for network in trusted]

    def rewritten(self, scope: Scope) -> Scope:
        scope = dict(scope)
        if prefix := self._root_path:
            scope["public_prefix"] = prefix
            path = scope["path"]
            if f"{path}/".startswith(f"{prefix}/") and not _NEO4J_ROUTE.fullmatch(path):
                scope["path"] = path[len(prefix) :] or "/"
        if self._trusted and scope.get("client"):
            schemes = dict(scope["headers"]).get(b"x-forwarded-proto", b"")
            if schemes[:5].lower() == b"https" and self._trusts(_address(scope["client"][0])):
                scope["public_scheme"] = "https"  # a redirect to a leader bypasses the proxy
            scope["client"] = self._client(scope)
        return scope

    def _trusts(self, address: IPv4Address | IPv6Address | None) -> bool:
        return address is not None and any(address in network for network in self._trusted)

    def _client(self, scope: Scope) -> tuple[str, int]:
        """Return the nearest hop that is not a trusted proxy. The client can forge the entries to
        the left of it. A forwarded address has port 0."""
        client: tuple[str, int] = scope["client"]
        values = [value for name, value in scope["headers"] if name == b"x-forwarded-for"]
        if not values:
            return client
        address = _address(client[0])
        for hop in reversed(b",".join(values).rsplit(b",", _HOPS_MAX)[-_HOPS_MAX:]):
            if not self._trusts(address):
                break
            if (address := _address(hop.decode("latin-1").strip())) is not None:
                client = str(address), 0
        return client


def _address(text: str) -> IPv4Address | IPv6Address | None:
    """Parse an IP address, with or without a port or a zone."""
    if text.startswith("["):
        text = text[1:].partition("]")[0]
    elif text.count(":") == 1:
        text = text.partition(":")[0]
    try:
        address = ip_address(text.partition("%")[0])
    except ValueError:
        return None
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def public_prefix(scope: Scope) -> str:
    """Return the prefix for links: the configured one, or that of a mounting application."""
    prefix: str = scope.get("public_prefix") or scope.get("root_path", "")
    return prefix


def root_url(scope: Scope) -> str:
    """Return the URL at which the client has reached this server."""
    url = URL(scope=scope)
    return f"{scope.get('public_scheme', url.scheme)}://{url.netloc}{public_prefix(scope)}"
