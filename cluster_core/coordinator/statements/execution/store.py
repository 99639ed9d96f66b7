"""The ``cypher.store.Store`` of one transaction: a snapshot reader plus a write buffer."""

from __future__ import annotations

import asyncio
import math
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    Callable,
    Collection,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import contextmanager
from typing import Any, Final, cast

from msgspec.structs import asdict

from cluster_core.columns.arrays import Spend
from cluster_core.columns.data_file import CacheFailed
from cluster_core.columns.shard import Traffic
from cluster_core.columns.statistics import CacheStatistics
from cluster_core.columns.view import GraphView
from cluster_core.common.activity import ClientInfo, RunningTransaction, Termination
from cluster_core.common.deadlines import in_ms, left_ms
from cluster_core.common.deployment import Deployment
from cluster_core.common.statement_statistics import StatementStatistics
from cluster_core.common.statement_usage import Usage
from cluster_core.common.time_slice import TimeSlice, in_slices
from cluster_core.common.types import Digest, EntityId, id_of, name_of
from cluster_core.common.versions import CLAIMS
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.change_log import SnapshotChangeLog
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.deletion import Deletion
from cluster_core.coordinator.statements.execution.graph_catalog import AttemptCatalog
from cluster_core.coordinator.statements.execution.index_search import IndexSearch
from cluster_core.coordinator.statements.execution.scatter import FragmentClient
from cluster_core.coordinator.statements.execution.schema import Schema, build_progress
from cluster_core.coordinator.statements.reads.snapshot_reader import (
    KINDS,
    PAGE_MAX,
    SnapshotReader,
)
from cluster_core.coordinator.statements.results import (
    are_scalars,
    element_of,
    elements_in,
    with_elements,
)
from cluster_core.coordinator.statements.writes.cache_overlay import overlay_of
from cluster_core.coordinator.statements.writes.cid_assignment import CidAssigner, Origin
from cluster_core.coordinator.statements.writes.constraint_check import check_constraints
from cluster_core.coordinator.statements.writes.counters import Counters
from cluster_core.coordinator.statements.writes.edge_uniqueness import EdgeUniqueness
from cluster_core.coordinator.statements.writes.elements import Elements, is_new
from cluster_core.coordinator.statements.writes.uniqueness import UniquenessCheck
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.coordinator.statements.writes.write_memory import MemoryAccount
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.coordinator.write.assembly import CREATIONS_PER_TURN
from cluster_core.cypher.errors import NeedsImplicitTransaction
from cluster_core.cypher.functions.apoc.virtual import is_virtual
from cluster_core.cypher.ids import integer_id
from cluster_core.cypher.notifications import Notification, unreachable_servers
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.statements import Effects
from cluster_core.cypher.store import (
    BatchOutcome,
    BatchWork,
    GraphStatistics,
    Index,
    IndexQuery,
    IndexUse,
    Links,
    Of,
    Search,
)
from cluster_core.cypher.values import Datum, Element, Node, Relationship
from cluster_core.errors import InvalidRequest, TooLarge
from cluster_core.files.files import CsvChunk, CsvFormat
from cluster_core.graph.evaluation.node_usage import NodeUsage, union
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import properties_work
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.plan import Direction, OrderBy

__all__ = ["InnerTransaction", "SnapshotStore"]

InnerTransaction = Callable[[BatchWork, int, float], asyncio.Future[BatchOutcome]]
"""Starts work in a separate transaction."""

CACHED_COST_MIN: Final = 60
"""A cheaper statement, such as one lookup by key, reads the store. It then waits only for the
partitions and the intents that it touches, while the cache waits for all.
"""
TRACKED_COST_MIN: Final = 1_000
"""The same in a transaction that may write, where the cache's read set is the wider one."""
PREFIX_SAVING_MIN: Final = 5_000
"""The cost that the cache must save a statement that writes. Such a statement cannot run
speculatively, and searches in all partitions where lookups by key might have involved only one.
"""
CHANGE_COST: Final = 2
"""The cost of laying one change of the transaction over the cache."""
COST_S: Final = 3e-6
"""The time that a unit of the optimizer's cost takes on the store, in a typical scan or join."""
COST_BYTES: Final = 3_000
"""The bytes that the cache reads from its files in the time of one unit of cost."""
OFFERED_BYTES_MIN: Final = 4 << 20
"""Even the shortest statement reads back an evicted structure of this size."""
PATIENCE_S_MIN: Final = 0.05
"""A statement waits for the cache as long as it would take without it, and at least until an
advance has run this long. On a busy server that is normal, and the store would be no faster. An
advance that takes longer is probably held up by an intent that the store may not need.
"""
SHORT_ADVANCE_SHARE: Final = 0.1
"""That minimum holds only for an advance that is expected to take this part of it. A statement
does not begin to wait for a longer one that it would give up on.
"""
COSTLY_S: Final = 0.02
COSTLY_PATIENCES: Final = 8
"""A costly statement waits up to so many times as long for an advance that progresses. On the store
it would compete with that advance, and large joins take longer there than their cost suggests.
"""
PATIENCE_SNAPSHOTS: Final = 3
PATIENCE_S_MAX: Final = 2.0
"""Overload and slow links delay an advance, but a join in the store far more. They show in the time
that the snapshot took, so an advance may take this many times as long, up to a limit.
"""


class SnapshotStore:
    """The graph as one transaction sees it. It is writable if its reader tracks reads."""

    warning: Notification | None = None
    """A notification for the next result."""

    def __init__(
        self,
        context: StatementContext,
        snapshot_reader: SnapshotReader,
        origin: Callable[[], Origin],
        run_inner: InnerTransaction | None = None,
        *,
        eager_constraints: bool = False,
    ) -> None:
        self.activity: Activity | None = None
        self.is_repeatable = True
        """False once the current statement has read a file or created an index."""
        self.has_side_effects = False
        """True once it has changed something other than the graph, and so must not run again."""
        self.may_cache_prefix = True
        self.cache_wait_s_max = math.inf
        """Limits how long a high cost makes :meth:`columns` wait."""
        self._context = context
        self._origin = origin
        self._run_inner = run_inner
        self._schema = Schema(context.indexes, context.searches)
        self._counters = Counters()
        """Changes of the current statement other than those in the write buffer."""
        self._scanned_before = 0
        self._graph_catalog: AttemptCatalog | None = None
        self._has_eager_constraints = eager_constraints
        self._attach(snapshot_reader)

    def edge_uniqueness(self) -> EdgeUniqueness:
        """Return a new check of the relationships in the write buffer."""
        catalog = self._context.indexes
        return EdgeUniqueness(self.snapshot_reader, self.changes, catalog, self.digest_of)

    def report_to(self, activity: Activity) -> None:
        """Make this the store of the current attempt of ``activity``."""
        self.activity = activity
        activity.track(
            lambda: (self.scanned, len(self.changes.touched)),
            lambda: self.snapshot_reader.is_stalled,
        )

    def _attach(self, snapshot_reader: SnapshotReader) -> None:
        limits, writes = self._context.limits, snapshot_reader.read_tracker is not None
        self.snapshot_reader = snapshot_reader
        memory = self._context.governor.memory
        self.account = MemoryAccount(memory, limits.transaction_memory_bytes_max)
        self._elements = Elements(snapshot_reader, limits, self.account, kept=writes)
        self.changes = WriteBuffer(
            self._elements, limits, self._context.router.cluster_version, allowed=writes
        )
        self._overlay = WriteOverlay(
            snapshot_reader, self._elements, self.changes, self._context.sampler, limits
        )
        self._cids: CidAssigner | None = None
        self._deletion: Deletion | None = None
        self._checks: tuple[UniquenessCheck, EdgeUniqueness] | None = None

    @property
    def cids(self) -> CidAssigner:
        """Created on first use, like the other state that only writes need."""
        if self._cids is None:
            limits, partitions = self._context.limits, self._context.router.partitions
            self._cids = CidAssigner(self.changes, self._origin, limits, partitions)
        return self._cids

    def use(self, usage: NodeUsage | None) -> None:
        """Record what a statement on this store reads of nodes."""
        if (tracker := self.snapshot_reader.read_tracker) is not None:
            tracker.use(usage)

    @property
    def node_usage(self) -> NodeUsage | None:
        """The labels and properties that matter in the nodes that were only read."""
        tracker = self.snapshot_reader.read_tracker
        if tracker is None or self._context.router.cluster_version() < CLAIMS:
            return None
        return union(tracker.usage, self.changes.assigned)

    @property
    def scanned(self) -> int:
        return self._scanned_before + self.snapshot_reader.scanned

    async def graph_stats(self, labels: Collection[str], types: Collection[str]) -> GraphStatistics:
        sampler = self._context.sampler
        nodes, edges = await sampler.of_each(VERTEX, labels), await sampler.of_each(EDGE, types)
        indexes = self._schema.ready([*labels, *types])
        return GraphStatistics(nodes, edges, indexes, self.cache_statistics() if types else None)

    def ready_indexes(self, labels: Sequence[str]) -> Sequence[Index]:
        return self._schema.ready(labels)

    def discard_statistics(self, label: str | None) -> None:
        self._context.sampler.discard(label)

    def steady_s(self) -> float:
        return self._context.reads.steady_s()

    def read_csv(self, url: str, format: CsvFormat) -> AsyncGenerator[CsvChunk, None]:
        self._begin_unrepeatable()
        return self._context.csv_files.read(url, format)

    def read_text(self, url: str) -> AsyncGenerator[str, None]:
        self._begin_unrepeatable()
        return self._context.csv_files.read_text(url)

    async def write_file(self, name: str, chunks: AsyncIterable[str]) -> None:
        self._begin_side_effect()
        nonce = self._context.random.randbytes(8).hex()
        await self._context.csv_files.write(name, chunks, nonce)

    def _begin_side_effect(self) -> None:
        self._begin_unrepeatable()
        self.has_side_effects = True

    def _begin_unrepeatable(self) -> None:
        """Precede a step that would have another outcome the second time. Raises ReadAgain."""
        self.snapshot_reader.abandon_speculation()
        self.is_repeatable = False

    # The column cache.

    def wants_columns(self, cost: float) -> bool:
        least = CACHED_COST_MIN if self.snapshot_reader.read_tracker is None else TRACKED_COST_MIN
        return cost >= least and not self.changes.touched and self._context.columns.is_enabled

    def wants_overlay(self, cost: float) -> bool:
        return bool(self.changes.touched) and self._gains(cost - TRACKED_COST_MIN)

    def wants_cached_prefix(self, saving: float) -> bool:
        return saving >= PREFIX_SAVING_MIN and self._gains(saving - PREFIX_SAVING_MIN)

    def _gains(self, saving: float) -> bool:
        """The relationships of a deleted hub are not listed, so no overlay could hide them."""
        return (
            saving >= CHANGE_COST * len(self.changes.touched)
            and self.may_cache_prefix
            and not (self.snapshot_reader.will_speculate or self.changes.deleted_hubs)
            and self._context.columns.is_enabled
        )

    def cache_statistics(self) -> CacheStatistics | None:
        generation = self._context.columns.latest
        return None if generation is None else generation.statistics()

    async def columns(self, cost: float, names: Iterable[str], spend: Spend) -> GraphView | None:
        reader, cache = self.snapshot_reader, self._context.columns
        loop = asyncio.get_running_loop()
        began = loop.time()
        point = await reader.point()
        patience_s, limit_s = self._patience(cost, point, loop.time() - began)
        if (generation := await cache.at(point, patience_s, limit_s)) is None:
            return None
        gatherer = None if generation.held is None else cache.gatherer(point, names := tuple(names))
        view = GraphView(generation, point.timestamp, names, spend, reader.read_log(), gatherer)
        view.offered_bytes = max(cost * COST_BYTES, OFFERED_BYTES_MIN)
        try:
            await view.hold_vertices()
            if self.changes.touched:
                view = await overlay_of(view, self.changes)
        except BaseException as error:
            view.close()
            if not isinstance(error, CacheFailed):
                raise
            generation.file.budget.count_fallback()
            return None
        reader.read_through(view)
        if reader.usage is not None:
            reader.usage.has_read_cache = True
        return view

    def _patience(self, cost: float, point: ReadPoint, snapshot_s: float) -> tuple[float, float]:
        """Return how long to wait for the cache, and how long while its advance progresses."""
        cache, left_s = self._context.columns, left_ms(self.snapshot_reader.deadline) / 2_000
        slow_s = min(PATIENCE_SNAPSHOTS * snapshot_s, PATIENCE_S_MAX)
        worth_s = limit_s = min(cost * COST_S, self.cache_wait_s_max)
        if worth_s >= COSTLY_S:
            limit_s = min(COSTLY_PATIENCES * worth_s, self.cache_wait_s_max)
        expected_s = 0.0 if cache.latest is None else cache.backlog.expected_s(point)
        if expected_s <= SHORT_ADVANCE_SHARE * PATIENCE_S_MIN:
            slow_s = max(slow_s, PATIENCE_S_MIN)
        elif expected_s > max(limit_s, slow_s):
            return 0.0, 0.0
        return min(max(worth_s, slow_s - cache.advancing_s), left_s), min(limit_s, left_s)

    @property
    def partition_count(self) -> int:
        return self._context.router.partitions.count

    @property
    def is_sharded(self) -> bool:
        generation = self._context.columns.latest
        return generation is not None and generation.held is not None

    def count_cached_lookup(self, labels: Sequence[str], name: str) -> None:
        for index in self._context.indexes.ready_on(labels):
            if index.property == name:
                self._context.reads.count_index_read(index.id)

    def fragment_servers(self) -> FragmentClient:
        return FragmentClient(self._context, self.snapshot_reader)

    def intern(self, value: Datum) -> Datum:
        return with_elements(value, self._interned)

    def _interned(self, element: Element) -> Element:
        if element.deleted or is_new(element):
            return element
        if is_virtual(element):
            return _with_ends(element, self._interned)
        if element.record is not None:
            return self._elements.of(element.record)
        if not isinstance(element, Relationship):
            return self.node(element.id)
        source, target = self.node(element.source.id), self.node(element.target.id)
        return self.relationship(element.id, element.type, source, target)

    # Reading.

    def scan(
        self, search: Search, *, first: int = 1_000, order: OrderBy | None = None
    ) -> AsyncGenerator[Sequence[Element], None]:
        return self._overlay.scan(search, first, order)

    async def count(self, search: Search) -> int:
        return await self._overlay.count(search)

    async def count_by_label(self, of: Of) -> dict[str, int]:
        return await self._overlay.count_by_label(of)

    async def seek(
        self, labels: tuple[str, ...], names: tuple[str, ...], wanted: Sequence[Sequence[Datum]]
    ) -> list[list[Node]]:
        return await self._overlay.seek(labels, names, wanted)

    async def by_digest(self, of: Of, digests: Sequence[Digest]) -> list[Element | None]:
        named = self.cids.named
        known = {one: named[one] for one in digests if one in named}
        asked = [one for one in dict.fromkeys(digests) if one not in known]
        if of == "nodes":
            stored = await self.snapshot_reader.entities(VERTEX, asked, asked)
        else:
            stored = await self.snapshot_reader.edges(asked)
        known |= {one.digest: self._elements.of(one) for one in stored if one is not None}
        kind = Node if of == "nodes" else Relationship
        found = map(known.get, digests)
        return [one if isinstance(one, kind) and not one.deleted else None for one in found]

    async def stored_nodes(self, ids: Sequence[EntityId]) -> list[Node | None]:
        own = self.cids.by_integer_id  # a new node does not have its storage id yet
        found = (own.get(integer_id(name, name)) or [self.node(name)] for name in ids)
        nodes = [cast("Node", elements[0]) for elements in found]
        await self.load(nodes)
        return [None if node.deleted else node for node in nodes]

    async def by_integer_id(self, of: Of, ids: Sequence[int]) -> list[list[Element]]:
        kind = Node if of == "nodes" else Relationship
        own = [
            [one for one in self.cids.by_integer_id.get(number, ()) if type(one) is kind]
            for number in ids
        ]
        unknown = [number for number, new in zip(ids, own, strict=True) if not new]
        stored = await self.snapshot_reader.by_integer_id(KINDS[of], unknown)
        found = (
            new or map(self._elements.of, stored[number])
            for number, new in zip(ids, own, strict=True)
        )
        return [[one for one in some if not one.deleted] for some in found]

    def search(
        self, query: IndexQuery, keep: Callable[[int], None], traffic: Traffic
    ) -> AsyncGenerator[list[tuple[Element, float]], None]:
        search = IndexSearch(self._context, self.snapshot_reader, self._elements, self.changes)
        return search.pages(query, keep, traffic)

    def expand(
        self,
        nodes: Iterable[EntityId],
        direction: Direction,
        types: tuple[str, ...] | None,
        *,
        typed: bool = False,
        first: int = 8_192,
    ) -> AsyncGenerator[Links, None]:
        return self._overlay.expand(nodes, direction, types, typed, first)

    async def between(
        self, pairs: Sequence[tuple[Node, Node]], types: tuple[str, ...] | None
    ) -> list[list[Relationship]]:
        return await self._overlay.between(pairs, types)

    def node(self, id: EntityId) -> Node:
        return self._elements.node(id)

    def relationship(self, id: EntityId, type: str, source: Node, target: Node) -> Relationship:
        return self._elements.relationship(id, type, source, target)

    async def load(self, elements: Iterable[Element]) -> None:
        await self._elements.load(elements)

    def digest_of(self, element: Element) -> Digest:
        return self.cids.digest_of(element) if element.record is None else element.record.digest

    @contextmanager
    def without_keeping(self) -> Iterator[None]:
        """Add no elements to the identity map. Nothing may be written while they are in use."""
        keeps, self._elements.keeps = self._elements.keeps, False
        try:
            yield
        finally:
            self._elements.keeps = keeps

    # Writing.

    def create_node(self, labels: Iterable[str], properties: Mapping[str, Value]) -> Node:
        return self.changes.create_node(labels, properties)

    def create_relationship(
        self, type: str, source: Node, target: Node, properties: Mapping[str, Value]
    ) -> Relationship:
        return self.changes.create_relationship(type, source, target, properties)

    def set_properties(
        self, element: Element, properties: Mapping[str, Value], *, replace: bool = False
    ) -> bool:
        return self.changes.set_properties(element, properties, replace=replace)

    def count_ignored(self, properties: Mapping[str, Value]) -> None:
        self.changes.operations.properties_set += sum(it is not None for it in properties.values())

    def set_labels(
        self, node: Node, *, add: Iterable[str] = (), remove: Iterable[str] = ()
    ) -> None:
        self.changes.set_labels(node, add, remove)

    def lock(self, element: Element, *, is_shared: bool) -> None:
        self.changes.lock(element, is_shared=is_shared)

    async def delete(self, elements: Iterable[Element], *, detach: bool = False) -> None:
        if self._deletion is None:
            self._deletion = Deletion(self._context, self._elements, self.changes, self._overlay)
        await self._deletion.delete(elements, detach=detach)

    # CALL { … } IN TRANSACTIONS.

    @property
    def runs_batches(self) -> bool:
        return self._run_inner is not None

    def start_batch(
        self, work: BatchWork, rows: int, retry_s: float = 0.0
    ) -> asyncio.Future[BatchOutcome]:
        if self._run_inner is None:
            raise NeedsImplicitTransaction
        if self.changes.touched:
            raise InvalidRequest("nothing may be written before CALL { … } IN TRANSACTIONS")
        return self._run_inner(work, rows, retry_s)

    def renew(self) -> None:
        assert not self.changes.touched
        snapshot_reader = self._context.snapshot_reader(track_reads=True, lasting=True)
        snapshot_reader.begin(self.snapshot_reader.deadline)
        snapshot_reader.usage = self.snapshot_reader.usage
        assert snapshot_reader.read_tracker is not None
        snapshot_reader.read_tracker.use(None)
        self._scanned_before = self.scanned
        if self._graph_catalog is not None:
            self._graph_catalog.cache.clear()
        self._attach(snapshot_reader)

    def adopt(self, value: Datum) -> Datum:
        return with_elements(value, self._adopted)

    def _adopted(self, element: Element) -> Element:
        if element.deleted or (is_new(element) and element.record is None):
            return element
        if is_virtual(element):
            return _with_ends(element, self._adopted)
        stored = element.id if element.record is None else id_of(element.record.digest)
        if not isinstance(element, Relationship):
            return self.node(stored)
        self._elements.has_adopted_relationships = True
        source, target = self.adopt([element.source, element.target])
        return self.relationship(stored, element.type, source, target)

    def add(self, counters: Counters, scanned: int) -> None:
        """Add the counters of an inner transaction."""
        self._counters.add(counters)
        self._scanned_before += scanned

    def batch_counters(self) -> dict[str, int]:
        return asdict(self._counters.operations)

    def counters(self) -> dict[str, int]:
        return asdict(self.changes.operations)

    def deployment(self) -> Deployment:
        return self._context.deployment

    async def administer(self, command: str, arguments: Mapping[str, Datum]) -> bool:
        administration, deadline = self.deployment().administration, self.snapshot_reader.deadline
        return await administration.execute(command, arguments, self.client(), deadline)

    async def listing(self, subject: str, arguments: Sequence[Datum]) -> list[dict[str, Datum]]:
        self._begin_unrepeatable()  # a replay has no client
        deadline = min(self.snapshot_reader.deadline, in_ms(self._context.limits.timeout_ms))
        return await self.deployment().administration.show(
            subject, arguments, self.client(), deadline
        )

    def graph_catalog(self) -> AttemptCatalog:
        self._begin_unrepeatable()
        if (activity := self.activity) is None:
            raise InvalidRequest("a use of a named graph cannot be replayed")
        catalog, number = self._graph_catalog, activity.statement_number
        if catalog is None or catalog.statement_number != number:
            catalog = AttemptCatalog(self._context.named_graphs, activity, 0, number)
        self._graph_catalog, catalog.deadline = catalog, self.snapshot_reader.deadline
        return catalog

    def change_log(self) -> SnapshotChangeLog:
        self._begin_unrepeatable()  # garbage collection moves the start of the log
        return SnapshotChangeLog(self._context, self.snapshot_reader)

    # Transaction commands.

    async def running_transactions(self, ids: Sequence[str] | None) -> list[RunningTransaction]:
        return (await self._context.activity.running(self.client(), ids)).transactions

    async def terminate_transactions(self, ids: Sequence[str]) -> list[Termination]:
        return await self._context.activity.terminate(self.client(), ids)

    @property
    def usage(self) -> Usage | None:
        return self.snapshot_reader.usage

    async def statement_statistics(self) -> StatementStatistics:
        self._begin_unrepeatable()
        context = self._context
        report = await context.reports.report(self.client(), context.database, context.indexes)
        self.warning = unreachable_servers(report.unreachable) if report.unreachable else None
        return report

    async def reset_statement_statistics(self) -> list[str]:
        self._begin_unrepeatable()
        return await self._context.reports.reset(self.client(), self._context.database)

    def client(self) -> ClientInfo:
        return self._require_activity().client

    def authorize(self, requirements: Requirements) -> None:
        self._require_activity().authorize(requirements)

    def _require_activity(self) -> Activity:
        if self.activity is None:
            raise InvalidRequest("a transaction command cannot be replayed")
        return self.activity

    # Indexes and constraints.

    async def indexes(self) -> list[Index]:
        declared = await self._schema.declared(self.snapshot_reader.deadline)
        self._report(build_progress(declared))  # db.awaitIndexes polls this
        return declared

    async def with_reads(self, indexes: Sequence[Index]) -> list[Index]:
        usage, silent = await self._context.reads.index_reads.merged(self._context.activity.peers())
        self.warning = unreachable_servers(list(map(name_of, silent))) if silent else None
        since_ms, reads = usage.since_ms, usage.reads
        return [
            index._replace(usage=IndexUse(since_ms, *reads.get(index.id, ()))) for index in indexes
        ]

    async def indexes_named(self, name: str) -> list[Index]:
        return await self._schema.named(name, self.snapshot_reader.deadline)

    def _report(self, details: str) -> None:
        if self.activity is not None:
            self.activity.details = details

    async def create_index(self, index: Index) -> Index | None:
        if self.activity is None:
            raise InvalidRequest("the creation of an index cannot be replayed")
        self._begin_side_effect()
        existing = await self._schema.create(index, self.snapshot_reader.deadline, self.activity)
        if existing is None:
            self._counters.add_lasting(
                Effects(constraints_added=1) if index.is_constraint else Effects(indexes_added=1)
            )
        return existing

    async def drop_index(self, index: Index) -> bool:
        self._begin_side_effect()
        was_there = await self._schema.drop(index, self.snapshot_reader.deadline)
        if was_there:
            self._counters.add_lasting(
                Effects(constraints_removed=1)
                if index.is_constraint
                else Effects(indexes_removed=1)
            )
        return was_there

    # The end of a statement.

    async def finish(self) -> Counters:
        """End a statement and count its changes. Raises StillConnected or a constraint's error."""
        if self._deletion is not None and (unlisted := await self._deletion.finish()):
            self._counters.add_lasting(Effects(relationships_deleted=unlisted))
        counters, self._counters = self._counters, Counters()
        if self.changes.touched:
            if ends := self.cids.unread_ends():
                await self.load(ends)
            if self._has_eager_constraints:
                await self._check_constraints()
            await self.changes.count_into(counters)
        return counters

    async def _check_constraints(self) -> None:
        reader, catalog, changed = (
            self.snapshot_reader,
            self._context.indexes,
            self.changes.changed(),
        )
        if self._checks is None:
            self._checks = (
                UniquenessCheck(reader, self.changes, self.digest_of),
                self.edge_uniqueness(),
            )
        await check_constraints(changed, catalog, self.digest_of, reader.deadline)
        await self._checks[0].check(changed, catalog)
        await self._checks[1].check(changed)

    async def presented(self, rows: list[list[Datum]]) -> list[list[Datum]]:
        """Return ``rows`` with their elements loaded, and isolated from later changes."""
        if len(rows) <= PAGE_MAX and are_scalars(rows):
            return rows
        most, before = self._context.limits.query_bytes_max, self.snapshot_reader.loaded_bytes
        presented: list[list[Datum]] = []
        copies: dict[int, Element] = {}
        async for some in in_slices(rows, PAGE_MAX):
            if are_scalars(some):
                presented += some
                continue
            await self.load(elements_in(some))
            if self.snapshot_reader.loaded_bytes - before > most:
                detail = f"the nodes and relationships of a result may take {most} bytes"
                raise TooLarge.beyond("query_bytes_max", most, detail)
            await self._copy(elements_in(some), copies)
            presented += with_elements(some, lambda one: copies[id(one)]) if copies else some
        return presented

    async def _copy(self, elements: Iterable[Element], copies: dict[int, Element]) -> None:
        """Copy the elements of a result. A read-only store needs no copies."""
        time_slice = TimeSlice(PAGE_MAX)
        for element in elements:
            if self.snapshot_reader.read_tracker is None:
                self.digest_of(element)  # raises if it was deleted
            elif id(element) not in copies:
                copies[id(element)] = element_of(self.cids.record_of(element))
                time_slice.work += properties_work(element.properties) - 1
                if type(element) is Node and not is_new(element):
                    self.use(None)
            time_slice.work += PAGE_MAX // CREATIONS_PER_TURN if is_new(element) else 1
            if time_slice.is_used_up:
                await time_slice.yield_now()


def _with_ends(virtual: Element, own: Callable[[Node], Any]) -> Element:
    """Return a virtual element whose stored ends, if it has any, are replaced by ``own`` ones."""
    if not isinstance(virtual, Relationship) or virtual.record is None:
        return virtual
    copy = Relationship(virtual.id, virtual.type, own(virtual.source), own(virtual.target))
    copy.read(virtual.record)
    return copy
