"""Storage interface: the port through which a statement reads and changes the graph.

A store shows one snapshot, overlaid with the changes made through it. Writes are buffered until the
statement or its transaction ends, and their net effect commits if the read set is still valid.
Otherwise the statement runs again with a new store, so it must have no other side effects.

Reads are batched, yield to the event loop, and raise TooLarge rather than return a partial result.
An iterator sees the changes made before its first item was requested. Elements may be *unloaded*.
In a statement that writes, each element has one object, which is changed in place.

There is one protocol for each job. Code that needs only one of them asks for that one.
"""

import asyncio
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Mapping,
    Sequence,
)
from collections.abc import Set as AbstractSet
from typing import Any, Final, Literal, NamedTuple, Protocol

from cluster_core.columns.primitives.arrays import Spend
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.shard import Traffic
from cluster_core.columns.tables.statistics import CacheStatistics
from cluster_core.common.named_graphs import GraphCatalog
from cluster_core.common.reports.activity import ClientInfo, RunningTransaction, Termination
from cluster_core.common.reports.deployment import Deployment
from cluster_core.common.reports.metrics import ExpiryStatus
from cluster_core.common.reports.statement_statistics import StatementStatistics
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.types import Digest, EntityId
from cluster_core.cypher.change_log import ChangeLog
from cluster_core.cypher.fragments import FragmentServers
from cluster_core.cypher.notifications import Notification
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.values import Datum, Element, Node, Relationship
from cluster_core.errors import KotobaError
from cluster_core.files.files import CsvChunk, CsvFormat
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    SearchSchema,
    declared_kind,
    default_name,
    name_of,
    properties_of,
)
from cluster_core.graph.indexes.kinds import kind_named
from cluster_core.graph.model.values import Value
from cluster_core.scan.plan import Direction, OrderBy, Where
from cluster_core.search.conditions import Condition

__all__ = [
    "BLIND",
    "Assignment",
    "BatchOutcome",
    "BatchWork",
    "Batching",
    "CacheAccess",
    "Cardinality",
    "GraphStatistics",
    "Index",
    "IndexQuery",
    "IndexUse",
    "Intent",
    "Links",
    "Of",
    "PlainMaps",
    "Reads",
    "Schema",
    "Search",
    "Services",
    "Store",
    "Writes",
    "blind",
]

Of = Literal["nodes", "edges"]


class Intent(NamedTuple):
    """Tells a deliberate change of a hidden property from one that would destroy it by mistake."""

    is_removal: bool = False
    """True if its nulls are written out, as in ``REMOVE``, and not computed."""
    reads: tuple[Callable[[str], bool], ...] = ()
    """Each tests whether a statement has read a key from the graph by then."""


BLIND: Final = Intent()

type Assignment = Callable[[Mapping[str, Datum]], Intent]
"""Returns the intent of a planned assignment, given the parameters of a run."""


def blind(parameters: Mapping[str, Datum]) -> Intent:
    """The :data:`Assignment` that follows no read."""
    return BLIND


class Search(NamedTuple):
    """A scan request: nodes with ``labels``, or relationships of one type, matching ``where``.

    ``where`` has the semantics of :mod:`cluster_core.scan.plan`. A narrower search makes a
    statement that writes conflict with fewer other writers.
    """

    of: Of
    labels: tuple[str, ...] = ()
    where: Where | None = None
    is_tracked: bool = True
    """If False, it stays out of the read set, and no result may depend on it alone."""
    preferred_index: int = 0
    """The id of the index to read if several apply. It changes neither the rows nor their order."""


class Links(NamedTuple):
    """A chunk of adjacency lists, as columns of ids.

    The first ``counts[0]`` relationships belong to ``nodes[0]``, and so on. A node may occur in
    several chunks, and ``counts`` may be shorter than ``nodes``.
    """

    nodes: Sequence[EntityId]
    counts: Sequence[int]
    outward: bool
    """True if ``nodes`` are the sources, False if they are the targets."""
    fars: Sequence[EntityId]
    edges: Sequence[EntityId]
    """A relationship's id is unique only together with the id of its source."""
    types: Sequence[str]
    """Empty unless requested."""


class IndexUse(NamedTuple):
    """The reads of an index on all servers. The times are in milliseconds since the epoch."""

    since_ms: int
    reads: int = 0
    last_read_ms: int | None = None


class Index(NamedTuple):
    """A declared index or constraint. A lookup index has no label and no properties."""

    label: str
    properties: tuple[str, ...]
    unique: bool = False
    """True for the kinds unique and key."""
    name: str = ""
    """A store reports :attr:`default_name` for one that was declared without a name."""
    state: str = "ready"
    """As in :class:`~cluster_core.common.reports.status.IndexStatus`."""
    for_relationships: bool = False
    """``label`` is a relationship type."""
    population_percent: float = 100.0
    kind: str = "range"
    """A name from ``graph/indexes/kinds.py``."""
    property_type: str = ""
    """The normalized name of the type that a type constraint requires."""
    id: int = 0
    search: SearchSchema | None = None
    """Set for a vector or full-text index, whose ``label`` is empty."""
    failure: str = ""
    """The reason why a search index has the state ``failed``."""
    usage: IndexUse | None = None
    """Set only by :meth:`Schema.with_reads`."""
    expires_after_ms: int | None = None
    expires_zoneless: bool = False

    @classmethod
    def of(cls, definition: IndexDefinition, state: str = "ready", percent: float = 100.0) -> Index:
        return cls(
            definition.label,
            properties_of(definition),
            bool(definition.unique),
            name_of(definition),
            state,
            definition.for_relationships,
            percent,
            declared_kind(definition),
            definition.property_type,
            id=definition.id,
            search=definition.search,
            expires_after_ms=definition.expires_after_ms,
            expires_zoneless=definition.expires_zoneless,
        )

    @property
    def labels(self) -> tuple[str, ...]:
        if self.search is not None:
            return self.search.labels
        return (self.label,) if self.label else ()

    @property
    def is_constraint(self) -> bool:
        return self.unique or kind_named(self.kind).has_rule

    @property
    def default_name(self) -> str:
        label = "_".join(self.labels)
        return default_name(self.kind, label, self.properties, self.for_relationships)


class IndexQuery(NamedTuple):
    """A query of the vector or full-text index ``name``, which must be of this kind."""

    name: str
    kind: str
    of: Of
    query: Value
    skip: int = 0
    limit: int | None = None
    analyzer: str | None = None
    where: Sequence[Condition] = ()
    is_clause: bool = False
    """It comes from ``SEARCH``, whose errors are not those of a procedure."""
    among: AbstractSet[bytes] | None = None
    """The identities of the only elements that can be hits. They change no score."""


class Cardinality(Protocol):
    """Estimated counts for one label or for all elements, from a sample some seconds old.

    They are suitable for choosing a plan, never for a result.
    """

    @property
    def count(self) -> float: ...

    def matching(self, where: Where) -> float:
        """Estimate the number of elements that satisfy ``where``."""
        ...

    def per_value(self, name: str) -> float:
        """Estimate the average number of elements per value of this property."""
        ...


class GraphStatistics(NamedTuple):
    """The optimizer's statistics. The key None stands for all nodes or all relationships."""

    nodes: Mapping[str | None, Cardinality]
    edges: Mapping[str | None, Cardinality]
    indexes: Sequence[Index]
    """The ready indexes on the statement's labels and types."""
    cached: CacheStatistics | None = None
    factors: dict[Any, float] | None = None
    """By how much the parameters differ from the averages (``planner/sniffing.py``). The planner
    adds 1 for each further average that it assumes.
    """
    epoch: object = None
    """Identifies the source of the samples. No plan is kept from one epoch to another."""
    is_restricted: bool = False
    """No estimate may depend on a value: the plan would tell whether hidden data has it."""
    has_creation_order: bool = False
    """The store sorts small reads by creation, so programs rely on where a plan starts."""


class BatchOutcome(NamedTuple):
    """How a batch of ``IN TRANSACTIONS`` ended. The default is a batch that never started."""

    id: str | None = None
    rows: list[list[Datum]] | None = None
    """Its output, if it has committed."""
    error: KotobaError | None = None
    is_recoverable: bool = False
    """The batch is certainly rolled back, and ``error`` need not affect other batches."""


BatchWork = Callable[["Store"], Awaitable[list[list[Datum]]]]


class Reads(Protocol):
    """Reads of the graph. Lookups return loaded elements, and expansions unloaded ones."""

    @property
    def is_restricted(self) -> bool:
        """True if a read policy hides a part of the graph."""
        ...

    @property
    def scanned(self) -> int:
        """The number of stored entries that this statement has read so far."""
        ...

    def scan(
        self, search: Search, *, first: int = 1_000, order: OrderBy | None = None
    ) -> AsyncGenerator[Sequence[Element]]:
        """Yield non-empty pages of growing size, starting with about ``first`` elements.

        Uses a matching index, including a unique one. ``order`` is the store's order, not Cypher's.
        """
        ...

    async def count(self, search: Search) -> int:
        """Count the matches, without reading records if an index suffices."""
        ...

    async def count_by_label(self, of: Of) -> dict[str, int]:
        """Count the elements of each label or type in use."""
        ...

    async def seek(
        self, labels: tuple[str, ...], names: tuple[str, ...], wanted: Sequence[Sequence[Datum]]
    ) -> list[list[Node]]:
        """For each tuple in ``wanted``, find the nodes with ``labels`` and those property values.

        Uses unique keys if possible, and otherwise one scan for many tuples. A statement that
        writes caches the snapshot's results, so that lookups row by row can be prefetched. The
        returned lists may be shared and must not be changed.
        """
        ...

    async def key_owners(
        self, labels: tuple[str, ...], names: tuple[str, ...], columns: Sequence[Sequence[Value]]
    ) -> list[Node | None] | None:
        """Like :meth:`seek`, for a column of short values for each name. Nodes may be unloaded.

        Returns None unless a unique index serves the lookup, and each row has at most one node.
        """
        ...

    async def by_digest(self, of: Of, digests: Sequence[Digest]) -> list[Element | None]:
        """Look up elements by their CIDs."""
        ...

    async def stored_nodes(self, ids: Sequence[EntityId]) -> list[Node | None]:
        """Look up nodes by storage ids, which may come from an earlier snapshot."""
        ...

    async def by_integer_id(self, of: Of, ids: Sequence[int]) -> list[list[Element]]:
        """For each integer id (:mod:`cluster_core.cypher.semantics.ids`), the elements that have
        it.
        """
        ...

    def search(
        self, query: IndexQuery, keep: Callable[[int], None], traffic: Traffic
    ) -> AsyncGenerator[list[tuple[Element, float]]]:
        """Yield pages of hits with their scores, best first. Nodes may be unloaded.

        ``keep`` counts the bytes that are held, and ``traffic`` the answers to a sharded search.
        Raises a CypherError for a missing index and for an invalid query.
        """
        ...

    def expand(
        self,
        nodes: Iterable[EntityId],
        direction: Direction,
        types: tuple[str, ...] | None,
        *,
        typed: bool = False,
        first: int = 8_192,
    ) -> AsyncGenerator[Links]:
        """Yield the relationships of ``nodes``, which must be distinct, in unordered chunks.

        Reads no records and creates no elements. With "both", a self-loop occurs once. With
        ``typed``, the chunks include the relationship types.
        """
        ...

    async def degrees(
        self, nodes: Sequence[EntityId], direction: Direction, types: tuple[str, ...] | None
    ) -> list[int]:
        """Count what :meth:`expand` would yield for each of ``nodes``, which may repeat."""
        ...

    async def prefetch_links(
        self, nodes: Iterable[EntityId], direction: Direction, types: tuple[str, ...] | None
    ) -> bool:
        """Cache what :meth:`expand` reads for ``nodes``. Return False if that is too much."""
        ...

    async def between(
        self, pairs: Sequence[tuple[Node, Node]], types: tuple[str, ...] | None
    ) -> list[list[Relationship]]:
        """For each pair, return the unloaded relationships from its first node to its second.

        With ``types``, a hub's adjacency list is not read in full. Cached like :meth:`seek`.
        """
        ...

    def node(self, id: EntityId) -> Node:
        """Return the node for an id in :class:`Links`. It may be unloaded."""
        ...

    def relationship(self, id: EntityId, type: str, source: Node, target: Node) -> Relationship:
        """Return the relationship for an id in :class:`Links`. It may be unloaded."""
        ...

    async def load(self, elements: Iterable[Element]) -> None:
        """Read the records of the unloaded elements."""
        ...

    def digest_of(self, element: Element) -> Digest:
        """Return the digest of the element's CID. May raise NotLoaded.

        For a new element it is the hash of the current content, and later changes do not alter it.
        """
        ...


class CacheAccess(Protocol):
    """The column cache. ``cost`` is the estimated time without it, in microseconds."""

    def wants_columns(self, cost: float) -> bool:
        """Return True if a read-only statement should try the cache, and nothing is changed."""
        ...

    def wants_overlay(self, cost: float) -> bool:
        """Return True if it should try the cache, with the transaction's changes laid over it."""
        ...

    def renew_scan_budget(self) -> None:
        """Stop counting the entries read so far against the limit, before a read starts again."""
        ...

    def wants_cached_prefix(self, saving: float) -> bool:
        """Return True if some reading clauses of a writing statement should try the cache."""
        ...

    def cache_statistics(self) -> CacheStatistics | None:
        """Return the cache's statistics, if it has been built."""
        ...

    async def columns(self, cost: float, names: Iterable[str], spend: Spend) -> GraphView | None:
        """Return the cache at this snapshot, or None if reading the store would be quicker.

        ``names`` are the properties that the statement reads. After a write, the view is an
        overlay, which is valid until the next one.
        """
        ...

    @property
    def partition_count(self) -> int: ...

    @property
    def is_sharded(self) -> bool:
        """True if this server's cache has the properties of only some partitions."""
        ...

    def count_cached_lookup(self, labels: Sequence[str], name: str) -> None:
        """Count a lookup in a value index as a read of the declared indexes that it stands for."""
        ...

    def fragment_servers(self) -> FragmentServers: ...

    def intern(self, value: Datum) -> Datum:
        """Return ``value`` with the cache's elements replaced by this store's, for writing."""
        ...


PlainMaps = list[dict[str, Value]]
"""Properties whose values are all short (``semantics/property_values.py``)."""


class Writes(Protocol):
    """Buffered writes. Values must be storable; None removes or omits a property.

    All raise EntityNotFound for a deleted element, NotLoaded, and TooLarge for too many changes.
    """

    def create_node(self, labels: Iterable[str], properties: Mapping[str, Value]) -> Node: ...

    def create_relationship(
        self, type: str, source: Node, target: Node, properties: Mapping[str, Value]
    ) -> Relationship:
        """Create a relationship. Its ends may be unloaded."""
        ...

    def set_properties(
        self,
        element: Element,
        properties: Mapping[str, Value],
        *,
        replace: bool = False,
        intent: Intent = BLIND,
    ) -> bool:
        """Set properties. With ``replace``, remove all others.

        Returns True if the whole record was validated, which takes as long as it is large.
        """
        ...

    def create_nodes(self, labels: Iterable[str], maps: PlainMaps) -> list[Element] | None:
        """Like :meth:`create_node` for each map. Returns None, without a write, if it cannot."""
        ...

    def create_relationships(
        self, type: str, sources: list[Node], targets: list[Node], maps: PlainMaps
    ) -> list[Element] | None:
        """Like :meth:`create_nodes`."""
        ...

    def set_all_properties(
        self, elements: list[Element], maps: PlainMaps, *, replace: bool
    ) -> bool:
        """Like :meth:`set_properties` for each loaded element in turn, unless it returns False."""
        ...

    def count_superseded(self, *, properties: int = 0, labels: int = 0) -> None:
        """Correct the counts for writes that a later row undoes. A label is added and removed."""
        ...

    def count_ignored(self, properties: Mapping[str, Value]) -> None:
        """Count the assignments of a ``SET`` that skips a deleted element, as Neo4j does."""
        ...

    def set_labels(
        self, node: Node, *, add: Iterable[str] = (), remove: Iterable[str] = ()
    ) -> None: ...

    def lock(self, element: Element, *, is_shared: bool) -> None:
        """Have a loaded element locked before the statement ends, as the target of a change is."""
        ...

    async def delete(self, elements: Iterable[Element], *, detach: bool = False) -> None:
        """Delete elements, which may be unloaded or already deleted.

        Without ``detach``, the statement fails at its end if a deleted node still has
        relationships.
        """
        ...

    def counters(self) -> dict[str, int]:
        """Return the counters of the statement's uncommitted operations so far, likewise."""
        ...

    def has_changes(self) -> bool:
        """Return True if any statement of the transaction has changed an element."""
        ...

    def watch_changes(self) -> Sequence[Element]:
        """Return a list that gets each element which the statement changes from now on.

        It may have earlier ones. The relationships of a deleted hub are only marked as deleted.
        """
        ...


class Batching(Protocol):
    """The inner transactions of ``CALL { … } IN TRANSACTIONS``."""

    @property
    def runs_batches(self) -> bool:
        """True if this store only reads, and its statement writes with :meth:`start_batch`."""
        ...

    def start_batch(
        self, work: BatchWork, rows: int, retry_s: float = 0.0
    ) -> asyncio.Future[BatchOutcome]:
        """Start ``work`` on ``rows`` input rows in a transaction that is retried on conflict.

        Within ``retry_s``, it starts again after any transient error. This store keeps its
        snapshot, and must have no changes.
        """
        ...

    def renew(self) -> None:
        """Move to a current snapshot. Elements from the old one must be adopted."""
        ...

    def adopt(self, value: Datum) -> Datum:
        """Return ``value`` with another store's elements replaced by this store's.

        They may be unloaded, and may turn out to be deleted.
        """
        ...

    def batch_counters(self) -> dict[str, int]:
        """Return the operations of the statement's committed batches, by counter name."""
        ...

    def discount_undone_labels(self) -> None:
        """Count nothing for the batches so far, if they only set labels and removed them again."""
        ...


class Schema(Protocol):
    """Indexes, constraints and statistics. Others see a change once its transaction commits."""

    async def indexes(self) -> list[Index]:
        """Return all declared indexes."""
        ...

    async def with_reads(self, indexes: Sequence[Index]) -> list[Index]:
        """Return ``indexes`` with their usage, for which all servers are asked."""
        ...

    async def indexes_named(self, name: str) -> list[Index]:
        """Return the declared indexes with this name. Their states are not filled in."""
        ...

    async def indexed_names(self, of: Of) -> set[str]:
        """Return the labels or types that have an index or constraint, and that are not hidden."""
        ...

    async def create_index(self, index: Index, *, may_exist: bool = False) -> Index | None:
        """Returns None if it was created, else the existing one whose name or schema conflicts.
        Creates no constraint that existing data violates. With ``may_exist``, an equal one that
        appears before the commit is no conflict."""
        ...

    async def drop_index(self, index: Index, *, may_be_gone: bool = False) -> bool:
        """Drop one of :meth:`indexes`. Returns False if it no longer exists. With ``may_be_gone``,
        another drop of it before the commit is no conflict."""
        ...

    async def set_expiry(self, index: Index, after_ms: int | None) -> None:
        """Set the expiry policy of one of :meth:`indexes`, or remove it with None."""
        ...

    async def expiry_statuses(self) -> dict[int, ExpiryStatus]:
        """Return the progress of the policies that have been swept, by index id."""
        ...

    async def graph_stats(self, labels: Collection[str], types: Collection[str]) -> GraphStatistics:
        """Return statistics for these labels and types, and for all elements.

        They are usually cached; sampling takes some milliseconds for each.
        """
        ...

    async def catch_up_statistics(self, labels: Collection[str], types: Collection[str]) -> bool:
        """Wait briefly for a large commit that :meth:`graph_stats` has not seen, as a scan would.

        Returns True if the statistics may have changed.
        """
        ...

    def ready_indexes(self, labels: Sequence[str]) -> Sequence[Index]:
        """Return the indexes of :meth:`graph_stats` for these labels and types."""
        ...

    def expedite_builds(self, indexes: Sequence[Index]) -> None:
        """Suspend the pacing of the search indexes among ``indexes``, until the next poll."""
        ...

    def await_at_commit(self, indexes: Sequence[Index]) -> list[Index]:
        """Return the committed ones of ``indexes``. The commit will wait for the others' builds."""
        ...

    def discard_statistics(self, label: str | None) -> None:
        """Make this server sample a label and type again, or all of them."""
        ...


class Services(Protocol):
    """Services outside the graph, within the client's privileges: files, users, the cluster."""

    def steady_s(self) -> float:
        """Return monotonic seconds, for ``PROFILE``."""
        ...

    def read_csv(self, url: str, format: CsvFormat) -> AsyncGenerator[CsvChunk]:
        """Yield the rows of a file for ``LOAD CSV``. Raises Unreadable and Overloaded."""
        ...

    def read_text(self, url: str) -> AsyncGenerator[str]:
        """Like :meth:`read_csv`, for chunks of the file's text."""
        ...

    async def write_file(self, name: str, chunks: AsyncIterable[str]) -> None:
        """Create or replace a file in the export folder. Raises Unwritable and Overloaded."""
        ...

    def warn(self, warning: Notification) -> None:
        """Attach a notification to the statement's result, in place of an earlier one."""
        ...

    def deployment(self) -> Deployment: ...

    async def administer(
        self, command: str, arguments: Mapping[str, Datum], notify: Callable[[Notification], None]
    ) -> bool:
        """Execute an administration command at once. Return False if it changed nothing."""
        ...

    async def listing(self, subject: str, arguments: Sequence[Datum]) -> list[dict[str, Datum]]:
        """Return the users, roles, privileges or databases that the client may see."""
        ...

    def graph_catalog(self) -> GraphCatalog:
        """Return the named graphs. A statement that uses them is not replayed."""
        ...

    def change_log(self) -> ChangeLog:
        """Return the changes that were committed up to the snapshot."""
        ...

    def client(self) -> ClientInfo:
        """Return the client that sent the statement."""
        ...

    def authorize(self, requirements: Requirements, *, may_be_replayed: bool = False) -> None:
        """Raise Forbidden unless the client has privileges that the text does not show it to need.

        Their revocation then terminates the transaction. A replay has no client, and is refused
        unless ``may_be_replayed`` accepts the check of the original run.
        """
        ...

    async def running_transactions(self, ids: Sequence[str] | None) -> list[RunningTransaction]: ...

    async def terminate_transactions(self, ids: Sequence[str]) -> list[Termination]: ...

    @property
    def usage(self) -> Usage | None:
        """The counters of the client's statement, for the statement statistics."""
        ...

    async def statement_statistics(self) -> StatementStatistics: ...

    async def reset_statement_statistics(self) -> list[str]:
        """Return the servers that did not answer."""
        ...


class Store(Reads, CacheAccess, Writes, Batching, Schema, Services, Protocol):
    """A snapshot of the graph with a write buffer, as one statement or transaction sees it."""
