"""Python client for Kotoba, a distributed property-graph database.

:class:`AsyncClient` (asyncio) and :class:`Client` (blocking) have the same API.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from kotoba_client._sync.client import Client
from kotoba_client._sync.cypher_lines import cypher_lines
from kotoba_client._sync.rows import Found, Rows, Traversal
from kotoba_client.conditions import Condition, prop
from kotoba_client.conversions import RowList
from kotoba_client.cypher import Path, Table
from kotoba_client.errors import (
    AlreadyExists,
    BackupDamaged,
    Conflict,
    ConstraintViolated,
    DependencyFailed,
    Forbidden,
    HasEdges,
    HeadersTooLarge,
    HistoryCollected,
    HistoryLost,
    IdempotencyKeyReused,
    Internal,
    InvalidRequest,
    KotobaError,
    MethodNotAllowed,
    NoLeader,
    NotFound,
    NotLeader,
    Overloaded,
    PasswordChangeRequired,
    PreconditionFailed,
    ProblemError,
    RateLimited,
    ReadOnly,
    ResultLost,
    RetryError,
    StorageFull,
    TargetFailed,
    Terminated,
    Timeout,
    TooLarge,
    Truncated,
    Unauthorized,
    Unavailable,
    Unreachable,
    UnsupportedMediaType,
)
from kotoba_client.load_results import LoadIncomplete, LoadResult, RowFailure
from kotoba_client.models import (
    BackupJob,
    Change,
    ClusterEvent,
    ClusterStatus,
    Counted,
    CypherNotification,
    CypherStatistics,
    Database,
    Edge,
    Entity,
    Graph,
    Index,
    Node,
    OperationAnswer,
    PathRow,
    PlanStep,
    Problem,
    Resolved,
    Restore,
    SearchHit,
    Statistics,
    TraversedEdge,
    TraversedNode,
    Version,
)
from kotoba_client.operations import (
    ByKey,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    MergeEdge,
    MergeNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)
from kotoba_client.pages import Page
from kotoba_client.routing import Request
from kotoba_client.spatial import Point
from kotoba_client.temporal import Temporal
from kotoba_client.uuids import Uuid
from kotoba_client.values import Link, Value
from kotoba_client.vectors import Vector

if TYPE_CHECKING:
    from kotoba_client._async.client import AsyncClient
    from kotoba_client._async.rows import AsyncFound, AsyncRows, AsyncTraversal

__all__ = [
    "AlreadyExists",
    "AsyncClient",
    "AsyncFound",
    "AsyncRows",
    "AsyncTraversal",
    "BackupDamaged",
    "BackupJob",
    "ByKey",
    "Change",
    "Client",
    "ClusterEvent",
    "ClusterStatus",
    "Condition",
    "Conflict",
    "ConstraintViolated",
    "Counted",
    "CreateEdge",
    "CreateNode",
    "CypherNotification",
    "CypherStatistics",
    "Database",
    "DeleteEdge",
    "DeleteNode",
    "DependencyFailed",
    "Edge",
    "Entity",
    "Forbidden",
    "Found",
    "Graph",
    "HasEdges",
    "HeadersTooLarge",
    "HistoryCollected",
    "HistoryLost",
    "IdempotencyKeyReused",
    "Index",
    "Internal",
    "InvalidRequest",
    "KotobaError",
    "Link",
    "LoadIncomplete",
    "LoadResult",
    "MergeEdge",
    "MergeNode",
    "MethodNotAllowed",
    "NoLeader",
    "Node",
    "NotFound",
    "NotLeader",
    "Operation",
    "OperationAnswer",
    "Overloaded",
    "Page",
    "PasswordChangeRequired",
    "Path",
    "PathRow",
    "PlanStep",
    "Point",
    "PreconditionFailed",
    "Problem",
    "ProblemError",
    "RateLimited",
    "ReadOnly",
    "Request",
    "Resolved",
    "Restore",
    "ResultLost",
    "RetryError",
    "RowFailure",
    "RowList",
    "Rows",
    "SearchHit",
    "Statistics",
    "StorageFull",
    "Table",
    "TargetFailed",
    "Temporal",
    "Terminated",
    "Timeout",
    "TooLarge",
    "Traversal",
    "TraversedEdge",
    "TraversedNode",
    "Truncated",
    "Unauthorized",
    "Unavailable",
    "Unreachable",
    "UnsupportedMediaType",
    "UpdateEdge",
    "UpdateNode",
    "Uuid",
    "Value",
    "Vector",
    "Version",
    "cypher_lines",
    "prop",
]

_ASYNCHRONOUS: Final = {
    "AsyncClient": "client",
    "AsyncFound": "rows",
    "AsyncRows": "rows",
    "AsyncTraversal": "rows",
}

if not TYPE_CHECKING:  # a type checker would accept any name

    def __getattr__(name: str) -> Any:
        """Import the asynchronous client on demand, so that a script needs no asyncio or httpx."""
        if name in _ASYNCHRONOUS:
            return getattr(import_module(f"{__name__}._async.{_ASYNCHRONOUS[name]}"), name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
