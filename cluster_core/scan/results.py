"""Query results: row types and execution statistics."""

from typing import Literal

import msgspec

from cluster_core.common.types import Consistency, Digest, Timestamp
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.values import Value
from cluster_core.scan.previews import html_of_records

__all__ = [
    "BlockRow",
    "CountRow",
    "GraphRow",
    "PathRow",
    "QueryResult",
    "ResultBuilder",
    "Row",
    "SearchHit",
    "SearchResult",
    "ServedConsistency",
    "Statistics",
    "TraversedEdge",
    "TraversedVertex",
    "VersionRow",
]


class CountRow(msgspec.Struct, frozen=True, kw_only=True):
    """The count of one group.

    ``group`` is the property value or label, or None for entities that have none. Without
    ``group_by`` there is one row, and ``group`` is unused.
    """

    count: int
    group: Value = None


class TraversedVertex(msgspec.Struct, frozen=True, kw_only=True):
    node: Vertex
    depth: int
    via: Digest | None = None
    """The edge that reached the vertex, if requested; None at depth 0."""


class TraversedEdge(msgspec.Struct, frozen=True, kw_only=True):
    edge: Edge
    depth: int
    """Depth of the vertex that the edge led to."""


class GraphRow(msgspec.Struct, frozen=True, kw_only=True):
    """The subgraph that a traversal visited."""

    nodes: list[Vertex]
    edges: list[Edge]
    """Both ends of each are among ``nodes``."""


class PathRow(msgspec.Struct, frozen=True, kw_only=True):
    nodes: list[Vertex]
    """From source to target."""
    edges: list[Edge]
    length: int | float
    """The number of edges, or the sum of their weights; a float if the sum exceeds 64 bits."""


class VersionRow(msgspec.Struct, frozen=True, kw_only=True):
    timestamp: Timestamp
    entity: Entity | None
    """None if the entity was deleted at ``timestamp``."""


class BlockRow(msgspec.Struct, frozen=True, kw_only=True):
    digest: Digest
    block: bytes


Row = (
    Vertex
    | Edge
    | CountRow
    | TraversedVertex
    | TraversedEdge
    | GraphRow
    | PathRow
    | VersionRow
    | BlockRow
)


ServedConsistency = Consistency | Literal["as_of", "follower"]


class SearchHit(msgspec.Struct, frozen=True):
    entity: Entity
    score: float


class SearchResult(msgspec.Struct, frozen=True, kw_only=True):
    """The hits of a search in a vector or full-text index, best first."""

    hits: list[SearchHit]
    truncated: bool
    """The size limit of a result omitted some hits."""
    timestamp: Timestamp
    session: Timestamp
    """The timestamp that the client's next read must observe."""
    consistency: ServedConsistency

    def _repr_html_(self) -> str:
        return html_of_records(self.hits, truncated=self.truncated)


class Statistics(msgspec.Struct, frozen=True, kw_only=True):
    partitions: int
    """Number of partitions read."""
    cluster_nodes: int
    """Number of servers that read them."""
    scanned: int
    """Number of stored pairs examined."""
    elapsed_ms: float
    consistency: ServedConsistency = "strong"
    """The consistency provided, which may be stronger than requested."""
    staleness_ms: float | None = None
    """Upper bound on the snapshot's age, by the responding server's clock. It is 0 for a strong
    read, and None for a read at a given time or if unknown.
    """
    index: str | None = None
    """The index used, as ``label`` or ``label.property``; None for a full scan."""


class QueryResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a query. All rows have the type that the query determines.

    ``cursor`` requests the next page, and does not by itself make a result ``truncated``. A
    truncated result lacks rows that the query would have returned, and ``bound`` names the cause:
    limit, visited, scanned or bytes.
    """

    rows: list[Row]
    timestamp: Timestamp
    statistics: Statistics
    cursor: str | None = None
    truncated: bool = False
    bound: str | None = None
    found: dict[Digest, int] = {}
    """For :class:`~cluster_core.scan.plan.Get`: the index in ``rows`` of each CID that exists."""
    asked_session: Timestamp = 0
    """The session token that the client sent."""

    @property
    def session(self) -> Timestamp:
        """The session token for the client's next read.

        It never decreases, although a strong read of one partition may have an earlier timestamp
        than the client's last write to another.
        """
        return max(self.timestamp, self.asked_session)

    def _repr_html_(self) -> str:
        return html_of_records(self.rows, truncated=self.truncated)


class ResultBuilder(msgspec.Struct, kw_only=True):
    """A :class:`QueryResult` before the time and the statistics are known."""

    rows: list[Row]
    cursor: str | None = None
    bound: str | None = None
    found: dict[Digest, int] = {}
