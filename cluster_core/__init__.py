"""The database core, for programs that embed a server: ``from cluster_core import KotobaCluster``.

Only the names exported here and the errors in :mod:`cluster_core.errors` are public. Everything
else may change.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from cluster_core.cluster import KotobaCluster
    from cluster_core.common.config import (
        ClusterConfig,
        ImportConfig,
        KeyConfig,
        LimitConfig,
        MembershipConfig,
        RaftConfig,
        ReplicationConfig,
        StorageConfig,
    )
    from cluster_core.common.reports.status import (
        ClusterStatus,
        HealthStatus,
        PartitionStatus,
        RebalancingStatus,
    )
    from cluster_core.coordinator.statements.execution.delete_all import Cleared
    from cluster_core.graph.evaluation.keyed_operations import (
        FindingOperation,
        MergeEdge,
        MergeNode,
        NodeKey,
    )
    from cluster_core.graph.model.cid import cid_text, parse_cid
    from cluster_core.graph.model.entities import Edge, Vertex
    from cluster_core.graph.model.events import (
        Change,
        ClusterEvent,
        EventType,
        Resolved,
        SlowReader,
    )
    from cluster_core.graph.model.uuids import UuidValue
    from cluster_core.graph.model.vectors import VectorValue
    from cluster_core.graph.requests.operations import (
        BatchOperation,
        CreateEdge,
        CreateNode,
        DeleteEdge,
        DeleteNode,
        OperationResult,
        TransactionResult,
        UpdateEdge,
        UpdateNode,
    )
    from cluster_core.query.by_key import KeyedQuery
    from cluster_core.scan.plan import (
        AllOf,
        AnyOf,
        Blocks,
        Comparison,
        Count,
        FindEdges,
        FindNodes,
        Get,
        History,
        Negation,
        Neighbours,
        OrderBy,
        ShortestPath,
        Traverse,
    )
    from cluster_core.scan.results import QueryResult, SearchHit, SearchResult
    from cluster_core.server.diagnostics import Certificate, Issue, Surroundings
    from cluster_core.topology.placement.distribution import DistributionStats

__all__ = [
    "AllOf",
    "AnyOf",
    "BatchOperation",
    "Blocks",
    "Certificate",
    "Change",
    "Cleared",
    "ClusterConfig",
    "ClusterEvent",
    "ClusterStatus",
    "Comparison",
    "Count",
    "CreateEdge",
    "CreateNode",
    "DeleteEdge",
    "DeleteNode",
    "DistributionStats",
    "Edge",
    "EventType",
    "FindEdges",
    "FindNodes",
    "FindingOperation",
    "Get",
    "HealthStatus",
    "History",
    "ImportConfig",
    "Issue",
    "KeyConfig",
    "KeyedQuery",
    "KotobaCluster",
    "LimitConfig",
    "MembershipConfig",
    "MergeEdge",
    "MergeNode",
    "Negation",
    "Neighbours",
    "NodeKey",
    "OperationResult",
    "OrderBy",
    "PartitionStatus",
    "QueryResult",
    "RaftConfig",
    "RebalancingStatus",
    "ReplicationConfig",
    "Resolved",
    "SearchHit",
    "SearchResult",
    "ShortestPath",
    "SlowReader",
    "StorageConfig",
    "Surroundings",
    "TransactionResult",
    "Traverse",
    "UpdateEdge",
    "UpdateNode",
    "UuidValue",
    "VectorValue",
    "Vertex",
    "cid_text",
    "parse_cid",
]

_HOMES: Final = (
    "cluster_core.common.config",
    "cluster_core.common.reports.status",
    "cluster_core.server.diagnostics",
    "cluster_core.graph.model.events",
    "cluster_core.graph.model.cid",
    "cluster_core.graph.model.uuids",
    "cluster_core.graph.model.vectors",
    "cluster_core.graph.model.entities",
    "cluster_core.graph.requests.operations",
    "cluster_core.graph.evaluation.keyed_operations",
    "cluster_core.topology.placement.distribution",
    "cluster_core.scan.plan",
    "cluster_core.query.by_key",
    "cluster_core.scan.results",
    "cluster_core.coordinator.statements.execution.delete_all",
    "cluster_core.cluster",
)
"""The modules that define the public names, cheapest to import first."""


def __getattr__(name: str) -> Any:
    """Import a public name lazily. The whole server takes 0.4 s to import, and a command line that
    only speaks HTTP should not wait for it.
    """
    if name in __all__:
        for home in _HOMES:
            module = import_module(home)
            if name in module.__all__:
                value = globals()[name] = getattr(module, name)
                return value
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
