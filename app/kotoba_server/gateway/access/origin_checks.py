"""Browser security: Host and Origin checks (CSRF, DNS rebinding), CORS and CSP headers.

A web page can send requests to every address that the browser's machine reaches. ``Origin`` reveals
a foreign page, but after DNS rebinding its ``Origin`` and ``Host`` agree. So on every route both
headers must be known names of this server, and a WebSocket is refused before it is accepted. A
request without these headers does not come from a browser.
"""

import re
from base64 import b64encode
from collections.abc import Callable, Collection, Iterable
from hashlib import sha256
from typing import Final

from starlette.middleware.cors import CORSMiddleware
from starlette.types import ASGIApp, Receive, Scope, Send

from kotoba_server.gateway.problems import Forbidden
from kotoba_server.request_ids import REQUEST_ID, note_id

__all__ = ["ApplicationCors", "MemberCors", "OriginChecks", "guards", "has_origin", "page_headers"]

_LOOPBACK: Final = re.compile(r"(.+\.)?localhost|127(\.\d{1,3}){3}|::1")
_HOST: Final = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([^\[\]:/@\s]+))(?::\d*)?")
_INLINE: Final = re.compile(r"<script>(.*?)</script>", re.DOTALL)

CACHED_MAX: Final = 1_000
"""Bounds the cache of accepted values, because a name may come with any port."""
CACHED_BYTES_MAX: Final = 300
"""The longest DNS name with a scheme and a port fits. Longer header values are not cached."""

_CHECKED_HEADERS: Final = frozenset((b"host", b"origin", REQUEST_ID))
"""The request id is picked up in the same pass; a second pass would take 0.3 µs."""


class OriginChecks:
    """Detects requests that a foreign web page may have made.

    ``hosts`` are names without ports. ``members`` returns the addresses of the members, which are
    valid origins so that a dashboard served by one member can fail over to another.
    """

    def __init__(
        self, hosts: Collection[str], members: Callable[[], Collection[str]] = tuple
    ) -> None:
        self._hosts = frozenset(host.lower() for host in hosts)
        self._members = members
        self._known: set[bytes] = set()
        """Accepted values of both headers. A valid Host is never a valid Origin, or the reverse."""

    def check(self, scope: Scope) -> None:
        """Raise Forbidden if :meth:`is_foreign` is true."""
        if self.is_foreign(scope):
            raise Forbidden(
                "Host and Origin must name this server. Add other names with --allowed-hosts"
            )

    def is_foreign(self, scope: Scope) -> bool:
        """Return True if Host or Origin names another site. Takes 0.3 µs for cached values."""
        checked, known = _CHECKED_HEADERS, self._known
        for name, value in scope["headers"]:
            if name in checked and value not in known and not self._learn(name, value, scope):
                return True
        return False

    def is_member(self, origin: str) -> bool:
        """Return True if ``origin`` is a member, whose pages may read our responses."""
        return origin.partition("://")[2] in self._members()

    def _learn(self, header: bytes, value: bytes, scope: Scope) -> bool:
        """Return True if ``value`` names this server, and cache it."""
        if header == REQUEST_ID:
            note_id(scope, value)
            return True
        text = value.decode("latin-1")
        if header == b"origin":
            scheme, _, text = text.partition("://")
            if scheme not in ("http", "https"):
                return False
            if text in self._members():  # not cached, because members can be removed
                return True
        if not self._is_ours(text, scope):
            return False
        if len(self._known) < CACHED_MAX and len(value) <= CACHED_BYTES_MAX:
            self._known.add(value)
        return True

    def _is_ours(self, text: str, scope: Scope) -> bool:
        found = _HOST.fullmatch(text)
        if found is None:
            return False
        host = (found[1] or found[2]).lower()
        if host in self._hosts or _LOOPBACK.fullmatch(host):
            return True
        # A server that listens on all interfaces learns its address from the connection.
        own = scope.get("server")
        return own is not None and host == own[0]


def has_origin(scope: Scope) -> bool:
    """Return True if the request has an Origin header."""
    return b"origin" in dict(scope["headers"])


class MemberCors(CORSMiddleware):
    """CORS middleware that allows only pages served by a member of the cluster."""

    def __init__(self, app: ASGIApp, origins: OriginChecks) -> None:
        super().__init__(
            app,
            allow_methods=("GET", "POST", "PUT", "PATCH", "DELETE"),
            allow_headers=(
                "Authorization",
                "Idempotency-Key",
                "If-Match",
                "If-None-Match",
                "Kotoba-Session",
            ),
            expose_headers=("ETag", "Kotoba-Session", "Kotoba-Consistency", "Retry-After"),
        )
        self._origins = origins

    def is_allowed_origin(self, origin: str) -> bool:
        return self._origins.is_member(origin)


class ApplicationCors(CORSMiddleware):
    """CORS middleware that opens Neo4j's APIs and discovery to the pages of ``origins``.

    It removes the Origin header, which the later checks would refuse.
    """

    def __init__(self, app: ASGIApp, origins: Collection[str]) -> None:
        async def without_origin(scope: Scope, receive: Receive, send: Send) -> None:
            headers = [header for header in scope["headers"] if header[0] != b"origin"]
            await app({**scope, "headers": headers, "origin_removed": True}, receive, send)

        super().__init__(
            without_origin,
            allow_origins=[origin.lower() for origin in origins],
            allow_methods=("GET", "POST", "DELETE"),
            allow_headers=("*",),
            expose_headers=("Location", "Neo4j-Cluster-Affinity", "Retry-After"),
        )

    def covers(self, scope: Scope) -> bool:
        origin = dict(scope["headers"])[b"origin"].decode("latin-1")
        return origin in self.allow_origins and ("is_neo4j" in scope or scope["path"] == "/")


def page_headers(html: str) -> dict[str, str]:
    """Return security headers that let a page run only its own scripts, and forbid framing.

    Inline styles are allowed because ReDoc and Swagger UI generate theirs at run time.
    """
    own = "".join(f" 'sha256-{_digest(script)}'" for script in _INLINE.findall(html))
    policy = (
        "default-src 'self'",
        f"script-src 'self'{own}",
        "style-src 'self' 'unsafe-inline'",
        "img-src 'self' data:",
        "worker-src 'self' blob:",
        "object-src 'none'",
        "base-uri 'none'",
        "form-action 'self'",
        "frame-ancestors 'none'",
    )
    return guards(policy)


def guards(policy: Iterable[str]) -> dict[str, str]:
    """Return the security headers of a page with this Content-Security-Policy."""
    return {
        "Content-Security-Policy": "; ".join(policy),
        "X-Content-Type-Options": "nosniff",
        "X-Frame-Options": "DENY",
        "Referrer-Policy": "same-origin",
    }


def _digest(script: str) -> str:
    return b64encode(sha256(script.encode()).digest()).decode()
