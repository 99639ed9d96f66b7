"""What keeps a web page from using a browser as its way in.

A page can send requests to every address that its reader's machine reaches. That it comes from
elsewhere is told by ``Origin``; but a page whose name was made to point here (DNS rebinding) has
the same ``Host`` as ``Origin``. So both must be names that this node is known by, on every route,
and WebSockets are refused before they are accepted. Requests without these headers are no
browser's.
"""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Callable, Collection, Iterable
from hashlib import sha256
from typing import Final

from starlette.middleware.cors import CORSMiddleware
from starlette.types import ASGIApp, Scope

from kotoba_server.gateway.problems import Forbidden
from kotoba_server.request_ids import REQUEST_ID, note_id

__all__ = ["MemberPages", "OriginChecks", "from_page", "guards", "page_headers"]

_LOOPBACK: Final = re.compile(r"(.+\.)?localhost|127(\.\d{1,3}){3}|::1")
_HOST: Final = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([^\[\]:/@\s]+))(?::\d*)?")
_INLINE: Final = re.compile(r"<script>(.*?)</script>", re.DOTALL)

REMEMBERED_MAX: Final = 1_000
"""A name may come with any port."""
REMEMBERED_BYTES_MAX: Final = 300
"""No name of DNS is longer, with a scheme and a port; but a header may be."""

_TELLING: Final = frozenset((b"host", b"origin", REQUEST_ID))
"""Ids of requests are noted in passing: a look of its own at all headers would take 0.3 µs."""


class OriginChecks:
    """Tells requests that a foreign page may have made.

    ``hosts`` are names, without ports. ``members`` has the addresses of the members:
    a dashboard that one of them has served goes on with the others when that one is lost.
    """

    def __init__(
        self, hosts: Collection[str], members: Callable[[], Collection[str]] = tuple
    ) -> None:
        self._hosts = frozenset(host.lower() for host in hosts)
        self._members = members
        self._known: set[bytes] = set()
        """Values of both headers that name this node; none can be one of the other."""

    def check(self, scope: Scope) -> None:
        """Raise Forbidden for a request that :meth:`is_foreign`."""
        if self.is_foreign(scope):
            raise Forbidden(
                "Host and Origin must name this node; --allowed-hosts has the names that it cannot "
                "know"
            )

    def is_foreign(self, scope: Scope) -> bool:
        """Hot: 0.3 µs, as long as clients say what they said before."""
        telling, known = _TELLING, self._known
        for name, value in scope["headers"]:
            if name in telling and value not in known and not self._learn(name, value, scope):
                return True
        return False

    def is_member(self, origin: str) -> bool:
        """Whether a page of this origin may read our answers."""
        return origin.partition("://")[2] in self._members()

    def _learn(self, header: bytes, value: bytes, scope: Scope) -> bool:
        """Whether ``value`` names this node; then it is remembered."""
        if header == REQUEST_ID:
            note_id(scope, value)
            return True
        text = value.decode("latin-1")
        if header == b"origin":
            scheme, _, text = text.partition("://")
            if scheme not in ("http", "https"):
                return False
            if text in self._members():  # not to be remembered: members go
                return True
        if not self._is_ours(text, scope):
            return False
        if len(self._known) < REMEMBERED_MAX and len(value) <= REMEMBERED_BYTES_MAX:
            self._known.add(value)
        return True

    def _is_ours(self, text: str, scope: Scope) -> bool:
        found = _HOST.fullmatch(text)
        if found is None:
            return False
        host = (found[1] or found[2]).lower()
        if host in self._hosts or _LOOPBACK.fullmatch(host):
            return True
        # Who listens everywhere learns his addresses from those who come.
        own = scope.get("server")
        return own is not None and host == own[0]


def from_page(scope: Scope) -> bool:
    """Whether a page has made this request, and says from where."""
    return b"origin" in dict(scope["headers"])


class MemberPages(CORSMiddleware):
    """Lets browsers give our answers to pages that another member has served, and to no others."""

    def __init__(self, app: ASGIApp, browsers: OriginChecks) -> None:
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
        self._browsers = browsers

    def is_allowed_origin(self, origin: str) -> bool:
        return self._browsers.is_member(origin)


def page_headers(html: str) -> dict[str, str]:
    """The headers of a page of ours: it runs its own scripts, and nobody shows it within his.

    Styles may stand in the page: ReDoc and Swagger UI make theirs while they run.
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
    """The headers of a page with this Content-Security-Policy."""
    return {
        "Content-Security-Policy": "; ".join(policy),
        "X-Content-Type-Options": "nosniff",
        "X-Frame-Options": "DENY",
        "Referrer-Policy": "same-origin",
    }


def _digest(script: str) -> str:
    return b64encode(sha256(script.encode()).digest()).decode()
