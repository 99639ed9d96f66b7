"""Point-read fast path: serves ``GET /v1/nodes/{cid}`` without a task, in under half the time.

The request passes the same access checks and is counted like any other. This path reports no
errors: an unusual request, or a node that is not found at the first attempt, continues on the
normal path.
"""

from functools import partial
from time import perf_counter
from typing import Any, Final, Protocol

from starlette.types import ASGIApp

from cluster_core.common.types import Timestamp
from cluster_core.coordinator.read.point_reads import Stored
from cluster_core.graph.model.cid import parse_cid
from kotoba_server.gateway.access import READ, Access, attach_caller, caller_of
from kotoba_server.gateway.access.origin_checks import OriginChecks
from kotoba_server.gateway.access.proxies import ReverseProxy
from kotoba_server.gateway.metrics import Metrics
from kotoba_server.gateway.parsing.requests import headers_of, session_of
from kotoba_server.gateway.paths import NODE_PATH, NODE_PREFIX
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.rendering.conditional import IF_NONE_MATCH
from kotoba_server.gateway.rendering.responses import entity_response
from kotoba_server.request_ids import REQUEST_ID

__all__ = ["PendingRequest", "PointReadHandler"]

_TIMEOUT: Final = b"timeout_ms="
_DIGITS_MAX: Final = 9


class PendingRequest(Protocol):
    """A completely received request that has no task yet."""

    @property
    def scope(self) -> Any: ...

    def answer(self, whole: bytes) -> bool:
        """Send a whole response. Return False, sending nothing, if the normal path must do it."""
        ...

    def pass_to(self, app: ASGIApp) -> None: ...


class PointReadHandler:
    """Serves strong reads of one node from a callback.

    ``admitted`` is the normal path for a request that is already admitted; it also releases it.
    """

    def __init__(
        self,
        database: Database,
        guards: tuple[OriginChecks, Access],
        metrics: Metrics,
        admitted: ASGIApp,
        proxy: ReverseProxy | None = None,
    ) -> None:
        self._database = database
        self._origins, self._access = guards
        self._metrics = metrics
        self._admitted = admitted
        self._proxy = proxy if self._access.query_log else None
        """Only the query log needs the address of the client behind it."""
        self._limits = database.config.limits

    def take(self, request: PendingRequest) -> bool:
        """Return True if this handler takes responsibility for the response."""
        scope, started = request.scope, perf_counter()
        if not scope["path"].startswith(NODE_PREFIX) or scope["method"] != "GET":
            return False
        try:
            headers, timeout_ms = headers_of(scope), self._timeout_ms(scope["query_string"])
            if not timeout_ms or b"origin" in headers or REQUEST_ID in headers:
                return False
            if IF_NONE_MATCH in headers:
                return False
            digest, session = parse_cid(scope["path"][len(NODE_PREFIX) :]), session_of(headers)
            self._origins.check(scope)
            caller = attach_caller(scope)
            caller.need, caller.is_data_request = READ, True
            if self._proxy is not None:
                caller.address = self._proxy.rewritten(scope).get("client")
            self._access.admit(caller)
        except Exception:  # the normal path reports and logs the error
            return False
        callback = partial(self._on_read, request, session or 0, started, timeout_ms)
        if not self._database.read_promptly(digest, timeout_ms, callback):
            request.pass_to(self._admitted)
        return True

    def _timeout_ms(self, query_string: bytes) -> int:
        """Return the timeout, or 0 if the query string holds anything but a valid timeout."""
        if not query_string:
            return self._limits.timeout_ms
        digits = query_string.removeprefix(_TIMEOUT)
        is_plain = digits != query_string and digits.isdigit() and len(digits) <= _DIGITS_MAX
        return int(digits) if is_plain and int(digits) <= self._limits.timeout_ms_max else 0

    def _on_read(
        self,
        request: PendingRequest,
        session: Timestamp,
        started: float,
        timeout_ms: int,
        stored: Stored | None,
        read_at: Timestamp,
    ) -> None:
        scope = request.scope
        size = None if stored is None else _respond(request, stored, max(session, read_at))
        took_s = perf_counter() - started
        if size is None:
            scope["query_string"] = b"%b%d" % (_TIMEOUT, max(1, timeout_ms - 1000 * took_s))
            scope["started"] = started
            request.pass_to(self._admitted)
            return
        self._access.charge_bytes(caller_of(scope), size)
        self._access.leave(caller_of(scope))
        self._metrics.observe(NODE_PATH, "GET", 200, took_s)


def _respond(request: PendingRequest, stored: Stored, session: Timestamp) -> int | None:
    """Send the response and return the size of its body, or None if nothing was sent."""
    try:
        _, headers, body = entity_response(stored.entity(), session, "strong")
    except Exception:  # the normal path reports and logs the error
        return None
    lines = [b"HTTP/1.1 200 OK", *map(b": ".join, headers), b"", body]
    return len(body) if request.answer(b"\r\n".join(lines)) else None
