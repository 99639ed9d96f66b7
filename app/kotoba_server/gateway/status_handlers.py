"""Handlers of the status and the probes, which clients request before their first statement.

They need no FastAPI, so a server can respond before it has loaded that.
"""

from collections.abc import Callable, Sequence
from typing import Final

import msgspec
from starlette.types import Receive, Scope

from cluster_core.common.reports.status import ReadyStatus
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.databases import served_by
from kotoba_server.gateway.ports import Database, Graph
from kotoba_server.gateway.problems import HttpResponse
from kotoba_server.gateway.rendering.responses import json_response

__all__ = [
    "StatusHandlers",
    "as_seen",
    "liveness_response",
    "readiness_response",
    "status_response",
    "unless_unavailable",
]


RETRY_AFTER: Final = (b"retry-after", b"1")
_REPORTED_LIMITS: Final = (
    "cypher_timeout_ms",
    "cypher_timeout_ms_max",
    "batch_operations_max",
    "entity_bytes_max",
    "body_bytes_max",
)


class StatusHandlers:
    """Responds as the FastAPI endpoints do to a GET without parameters."""

    def __init__(self, cluster: Database, cautions: Callable[[], Sequence[str]]) -> None:
        self._cluster = cluster
        self._cautions = cautions
        self.by_path: Final = {
            "/v1/status": self._status,
            "/livez": self._live,
            "/readyz": self._ready,
        }

    async def _status(self, scope: Scope, receive: Receive) -> HttpResponse:
        database = as_seen(served_by(scope, self._cluster), scope)
        return await status_response(database, self._cautions)

    async def _live(self, scope: Scope, receive: Receive) -> HttpResponse:
        return liveness_response()

    async def _ready(self, scope: Scope, receive: Receive) -> HttpResponse:
        return readiness_response(await as_seen(self._cluster, scope).readiness())


def as_seen[G: Graph](served: G, scope: Scope) -> G:
    """Return a view of ``served`` that reports only what the request's principal may see."""
    identity = caller_of(scope).identity
    return served if identity.sees_all and not identity.policies else served.seen_by(identity)


async def status_response(database: Graph, cautions: Callable[[], Sequence[str]]) -> HttpResponse:
    status = msgspec.to_builtins(await database.get_status())
    status |= {name: getattr(database.config.limits, name) for name in _REPORTED_LIMITS}
    return json_response({**status, "cautions": list(cautions())})


def liveness_response() -> HttpResponse:
    return json_response({"is_live": True})


def readiness_response(ready: ReadyStatus) -> HttpResponse:
    return unless_unavailable(msgspec.to_builtins(ready), available=ready.is_ready)


def unless_unavailable(document: object, *, available: bool) -> HttpResponse:
    if available:
        return json_response(document)
    return json_response(document, RETRY_AFTER, status=503)
