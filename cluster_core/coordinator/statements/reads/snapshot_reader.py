"""Snapshot reads for a statement: complete results from one cluster-wide MVCC snapshot.

The snapshot is taken on first use, so a statement that only creates takes none. In a writing
statement every read enters the read set, whether or not it finds anything.
"""

import asyncio
from bisect import insort
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from functools import cached_property, partial
from itertools import compress, filterfalse, repeat
from operator import not_
from typing import Final, cast

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.columns.reads.read_log import ReadLog
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import LimitConfig
from cluster_core.common.procedure_scope import is_in_procedure
from cluster_core.common.reports.statement_usage import ScanTally, Usage
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.security.read_policy import ReadPolicy
from cluster_core.common.types import Digest, EntityId, Name, NodeId, Timestamp, id_of
from cluster_core.coordinator.derived.column_cache import ColumnCache
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.read.snapshot_rounds import Snapshot
from cluster_core.coordinator.statements.reads.cached_owners import cached_owners
from cluster_core.coordinator.statements.reads.cached_reads import track_log
from cluster_core.coordinator.statements.reads.creation_order import (
    Rank,
    ReplacedNonces,
    load_ranks,
)
from cluster_core.coordinator.statements.reads.index_candidates import ENTRIES_PER_MATCH, tally_for
from cluster_core.coordinator.statements.reads.procedure_reads import ProcedureReads
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.cypher.semantics.ids import candidate_partitions, entity_id_range, integer_id_of
from cluster_core.cypher.semantics.sizes import property_text_bytes
from cluster_core.cypher.store import Links, Search
from cluster_core.errors import HistoryCollected, NoLeader, OutcomeUnknown, TooLarge
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.indexes.unique import KeyMemo, UniqueKey, keys_in_index
from cluster_core.graph.model.entities import Entity, Vertex
from cluster_core.graph.model.records import EDGE, VERTEX, record_entity, record_kind
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import properties_work
from cluster_core.scan import scans
from cluster_core.scan.host import ReadAgain, ReadPoint
from cluster_core.scan.pairs import Pair, edges_between
from cluster_core.scan.plan import Count, FindEdges, FindNodes, OrderBy
from cluster_core.scan.results import CountRow, ServedConsistency
from cluster_core.scan.scatter_gather import (
    CHUNK,
    LOCATED_MAX,
    Entries,
    Expansion,
    Hop,
    ScatterGather,
    decode_rows,
)
from cluster_core.scan.tasks import IdRange, Stored, Task

__all__ = ["KINDS", "SnapshotReader", "Take"]


Take = Callable[[float], Awaitable[tuple[Snapshot, ServedConsistency]]]
"""Takes a snapshot before a deadline."""

KINDS: Final = {"nodes": VERTEX, "edges": EDGE}

PAGE_MAX: Final = 2_000
"""Entities per page of a scan. A page is sorted without yielding to the event loop."""
LOAD_SIZE_FACTOR: Final = 8
"""Records that are loaded together may take this many times ``query_bytes_max``."""
UNUSED_KEYS_MAX: Final = 20_000
"""So many missed unique keys are remembered for the early uniqueness check."""
_MEASURED_BYTES_MIN: Final = 512
"""The strings of a smaller record are not measured: that would slow down ordinary reads."""


class _StatementGather(ScatterGather):
    """Scatter-gather of one statement.

    If ``is_lasting``, it keeps its snapshot when an intent turns out to be committed above it. This
    is safe because no leader had acknowledged that transaction when it confirmed the snapshot.
    """

    is_lasting = False
    view: GraphView | None = None
    """The column cache, if the statement reads it. That counts toward no scan limit."""

    scanned_earlier = 0
    """The entries scanned under earlier budgets."""
    shown = 0
    """Under a read policy, the visible entries. Only those count toward the scan limit."""

    def extend(self, deadline: float) -> None:
        self._deadline = deadline

    async def ask[R](
        self, node: NodeId, task: Task, kind: type[R], bytes_left: int = 0, scanned_max: int = 0
    ) -> R:
        while True:
            try:
                return await super().ask(node, task, kind, bytes_left, scanned_max)
            except ReadAgain:
                if not self.is_lasting:  # else ask again: the resolved intent will be skipped
                    raise


class _RestrictedGather(_StatementGather):
    """Scatter-gather under a read policy. Each task has the whole scan budget.

    If hidden entries were charged, a statement could spend all but one entry of the budget, look up
    a guess in an index, and learn from its failure that the guess is right.
    """

    async def ask[R](
        self, node: NodeId, task: Task, kind: type[R], bytes_left: int = 0, scanned_max: int = 0
    ) -> R:
        result = await super().ask(node, task, kind, bytes_left, scanned_max)
        self.scanned_earlier, self.scanned = self.scanned_earlier + self.scanned, 0
        return result


class _SpeculativeGather(_StatementGather):
    """Scatter-gather on a closed snapshot. It restarts the statement if a replica cannot serve it.

    No round has confirmed that the other servers are alive, so it waits for them only briefly.
    """

    counts_dead = True

    async def ask[R](
        self, node: NodeId, task: Task, kind: type[R], bytes_left: int = 0, scanned_max: int = 0
    ) -> R:
        asking = super().ask(node, task, kind, bytes_left, scanned_max)
        try:
            if node == self.host.node_id:
                return await asking
            async with asyncio.timeout(cast("Reads", self.host).elsewhere_s):
                return await asking
        except TimeoutError, OutcomeUnknown, NoLeader, HistoryCollected:
            raise ReadAgain(self.point.timestamp) from None


class SnapshotReader:
    """Reads records and ids from one snapshot.

    With ``lasting`` the snapshot is confirmed before its first use. That is needed when results
    reach the client before all reads are done, so that the reads cannot restart.
    """

    oldest: Timestamp = 0
    """The lowest acceptable timestamp of a strong snapshot. A write that is proposed but not yet
    acknowledged may be above one.
    """
    usage: Usage | None = None
    """The counters of the current statement, unless it is a replay."""
    _speculation: tuple[Snapshot, LimitConfig] | None = None

    def __init__(
        self,
        reads: Reads,
        indexes: IndexTable,
        columns: ColumnCache,
        limits: LimitConfig,
        take: Take,
        *,
        track_reads: bool,
        lasting: bool = False,
        memory: MemoryBudget | None = None,
        policy: ReadPolicy | None = None,
    ) -> None:
        self.policy = policy
        """Set exactly for a ``RestrictedReader`` and its ``LatestLabels``."""
        self._memory = memory
        self.read_tracker = ReadTracker(reads.partitions) if track_reads else None
        self.snapshot: Snapshot | None = None
        self.consistency: ServedConsistency = "strong"
        self.is_lasting = lasting
        self.deadline = 0.0
        self.loaded_bytes = 0
        """The total size of the records that were loaded by id."""
        self._reads = reads
        self._indexes = indexes
        self._columns = columns
        self._limits = limits
        self._take = take
        self._has_asked = False
        self._taking = asyncio.Lock()
        self._gather: _StatementGather | None = None
        self._read_log: ReadLog | None = None
        self._unused_at: dict[UniqueKey, Timestamp] = {}
        """The unique keys that a writing statement found unused, with the snapshot's timestamp."""

    @cached_property
    def key_memo(self) -> KeyMemo:
        return KeyMemo()

    def begin(self, deadline: float) -> None:
        """Start the next statement, with its own deadline and budgets."""
        self.deadline, self._gather = deadline, None
        if self.read_tracker is not None:
            self.read_tracker.recent.clear()

    def release_memory(self) -> None:
        """Return the memory of the current statement's records in flight."""
        if self._gather is not None:
            self._gather.release()

    def speculate(self, snapshot: Snapshot, limits: LimitConfig) -> None:
        """Read a ``snapshot`` that may be stale, within narrower ``limits``."""
        self._speculation = snapshot, limits

    def abandon_speculation(self) -> None:
        """Raise ReadAgain in a speculative attempt, even if it has read nothing yet."""
        if self._speculation is not None:
            self.snapshot = self._speculation[0]
            raise ReadAgain(self.timestamp)

    def end_speculation(self) -> None:
        """Treat the snapshot, if any, as an ordinary one, because its reads have been validated."""
        self._speculation = self._gather = None
        if self.snapshot is not None:
            self.snapshot = Snapshot(self.snapshot.point)

    async def refresh(self) -> None:
        """Move to a new snapshot. The caller must then validate all earlier reads."""
        self.oldest, self.snapshot, self._gather = max(self.oldest, self.timestamp), None, None
        await self._reading()

    def advance(self, oldest: Timestamp) -> None:
        """Take a new snapshot at the next read, not below ``oldest``, and forget all reads."""
        self.oldest = max(self.oldest, self.timestamp, oldest)
        self.snapshot, self._gather, self._has_asked = None, None, False
        self._unused_at.clear()
        self.restart_tracking()

    def restart_tracking(self) -> ReadTracker:
        """Begin an empty read set. The earlier tracker keeps what it has."""
        self.read_tracker, self._read_log = ReadTracker(self._reads.partitions), None
        return self.read_tracker

    def prolong(self, deadline: float) -> None:
        """Give the current statement, and its open scans, a new deadline and scan budget."""
        self.deadline = deadline
        if (gather := self._gather) is not None and not gather.exhausted:
            gather.extend(deadline)
            gather.scanned_earlier += gather.scanned
            gather.scanned = gather.shown = 0

    @property
    def timestamp(self) -> Timestamp:
        """The snapshot's timestamp, or 0 before the first read."""
        return 0 if self.snapshot is None else self.snapshot.point.timestamp

    @property
    def will_speculate(self) -> bool:
        """Like :attr:`is_speculative`, also before the first read."""
        return self._speculation is not None

    @property
    def is_speculative(self) -> bool:
        """True if something was read from a snapshot that may be stale (``speculation.py``)."""
        return self.snapshot is not None and self.snapshot.is_speculative

    @property
    def scanned(self) -> int:
        if (gather := self._gather) is None:
            return 0
        cached = 0 if gather.view is None else gather.view.scanned
        return gather.scanned_earlier + gather.scanned + cached

    async def point(self) -> ReadPoint:
        """Return the read point for the column cache or a search index.

        A speculative attempt gets ReadAgain: the scan limit does not bound its work there, and a
        search index that starts after its snapshot would be built a second time.
        """
        point = (await self._reading()).point
        if self.is_speculative:
            raise ReadAgain(point.timestamp)
        return point

    def read_through(self, view: GraphView) -> None:
        """Count the reads of ``view`` as those of the current statement."""
        assert self._gather is not None
        if (earlier := self._gather.view) is not None:
            self._gather.scanned_earlier += earlier.scanned
        self._gather.view = view

    @cached_property
    def procedure_reads(self) -> ProcedureReads:
        return ProcedureReads(self._reads.partitions)

    def for_procedure(self) -> ProcedureReads | None:
        """Return where to note the current read, if it is tracked and a procedure makes it."""
        return self.procedure_reads if self.read_tracker and is_in_procedure() else None

    def read_log(self) -> ReadLog | None:
        """Return the log of cached reads, if reads are tracked. All statements share it."""
        if self._read_log is None and (tracker := self.read_tracker) is not None:
            self._read_log = ReadLog(self.procedure_reads.cached)
            tracker.defer(partial(track_log, self._read_log, tracker, self._reads.partitions))
        return self._read_log

    @property
    def is_stalled(self) -> bool:
        """True if this reader needs a snapshot, and an outage keeps it from getting one."""
        return self._has_asked and self.snapshot is None and self._reads.rounds.is_stalled

    async def stands(self) -> bool:
        """Confirm the snapshot, so that what was read from it may be returned."""
        return self.snapshot is None or await self._reads.stands(self.snapshot, self.deadline)

    async def make_lasting(self) -> None:
        """Confirm the snapshot in the middle of a statement, and keep it. Raises ReadAgain."""
        gather = await self._reading()
        if not await self.stands():
            raise ReadAgain(self.timestamp)
        self.is_lasting = gather.is_lasting = True

    def suspend(self) -> tuple[Callable[[float], None], Callable[[], None]]:
        """Return functions that continue the current statement with a new deadline, and end it.

        Other statements may run in between, so the first restores all that :meth:`begin` resets.
        """
        gather = self._gather
        assert gather is not None

        def resume(deadline: float) -> None:
            self.deadline, self._gather = deadline, gather
            gather.extend(deadline)

        return resume, gather.release

    async def _reading(self) -> _StatementGather:
        if self._gather is None:
            limits = self._limits
            if self._speculation is not None:
                self.snapshot, limits = self._speculation
            async with self._taking:
                while self.snapshot is None:
                    self._has_asked = True
                    snapshot, self.consistency = await self._take(self.deadline)
                    if snapshot.point.timestamp < self.oldest:
                        continue
                    if not self.is_lasting or await self._reads.stands(snapshot, self.deadline):
                        self.snapshot = snapshot
            make = _StatementGather if self.policy is None else _RestrictedGather
            make = _SpeculativeGather if self.snapshot.is_speculative else make
            gather = make(self._reads, self.snapshot.point, limits, self.deadline)
            gather.is_lasting, gather.memory = self.is_lasting, self._memory
            self._gather = self._gather or gather
        if self._gather.scanned or self._gather.bound:
            self._require_whole(self._gather)
        return self._gather

    def _require_whole(self, gather: ScatterGather, bound: str | None = None) -> None:
        if gather.exhausted or "scanned" in (bound, gather.bound):
            most = self._limits.query_scanned_max
            detail = f"a statement may scan {most} stored entries; narrow it, or add an index"
            raise TooLarge.beyond("query_scanned_max", most, detail)

    # Scans.

    async def pages(
        self, search: Search, first: int, order: OrderBy | None = None
    ) -> AsyncIterator[list[Entity]]:
        """Yield the pages of a scan. Some may be empty."""
        gather = await self._searching(search)
        order_by = () if order is None else (order,)
        limit = max(1, min(first, PAGE_MAX))
        where = search.where
        query: FindNodes | FindEdges
        if search.of == "nodes":
            query = FindNodes(labels=search.labels, where=where, order_by=order_by, limit=limit)
        else:
            label = next(iter(search.labels), None)
            query = FindEdges(label=label, where=where, order_by=order_by, limit=limit)
        stream = scans.stream(query, gather, PAGE_MAX, search.preferred_index)
        tally = self._tally_for(search)
        while (page := await _examining(anext(stream, None), gather, tally)) is not None:
            tally.with_index += ENTRIES_PER_MATCH * len(page)
            self._require_whole(gather)
            yield page
        if gather.bound is not None:
            self._require_whole(gather)

    async def counts(self, search: Search, group_by: str | None = None) -> list[CountRow]:
        gather = await self._searching(search)
        if search.of == "nodes":
            query = Count(labels=search.labels, where=search.where, group_by=group_by)
        else:
            label = next(iter(search.labels), None)
            query = Count(of="edges", label=label, where=search.where, group_by=group_by)
        tally = self._tally_for(search)
        answer = await _examining(scans.count(query, gather), gather, tally)
        rows = cast("list[CountRow]", answer.rows)
        tally.with_index += ENTRIES_PER_MATCH * sum(row.count for row in rows)
        self._require_whole(gather, answer.bound)
        return rows

    def _tally_for(self, search: Search) -> ScanTally:
        """A speculative attempt gives up a long scan, and the next may read the column cache."""
        usage = None if self.is_speculative else self.usage
        return (usage and tally_for(search, usage)) or ScanTally()

    async def _searching(self, search: Search) -> _StatementGather:
        if self.read_tracker is not None and search.is_tracked:
            self.read_tracker.search(KINDS[search.of], search.labels, search.where)
        return await self._reading()

    async def indexes_on(self, labels: Sequence[str]) -> list[IndexDefinition]:
        """Return the indexes on ``labels`` that were ready at the snapshot."""
        timestamp = (await self._reading()).point.timestamp
        ready = self._indexes.ready_on(labels)
        usable = [one for one in ready if one.since <= timestamp]
        if self.is_speculative and len(usable) < len(ready):
            raise ReadAgain(timestamp)  # or the statement would overlook a new constraint
        return usable

    async def owners(
        self, index: IndexDefinition, wanted: Sequence[Sequence[Value]]
    ) -> list[Vertex]:
        """Return the vertices that have one of these values in a unique index."""
        gather = await self._reading()
        self._reads.count_index_read(index.id)
        columns = list(zip(*wanted, strict=True)) or [()]
        sought = list(dict.fromkeys(filter(None, keys_in_index(index.id, columns))))
        known: dict[EntityId, Stored] = {}
        found: Sequence[Digest | None]
        if not self._reads.has_every_partition and (
            cached := cached_owners(self._columns, self._reads, gather.point, index, wanted)
        ):
            known = {it.id: it for it in cached}
            found = [record_entity(it.id, it.record) for it in known.values()]
            gather.scanned += 2 * len(found)  # a key and a record, as in the store
        else:
            found = await gather.owners(sought, known)
        owners = self._track_owners(index, sought, found, gather)
        vertices = await self.entities(VERTEX, owners, owners, known)
        return cast("list[Vertex]", list(filter(None, vertices)))

    async def owner_digests(
        self,
        index: IndexDefinition,
        columns: Sequence[Sequence[Value]],
        known: dict[UniqueKey, Digest | None],
    ) -> list[Digest | None]:
        """Like :meth:`owners` for each row of ``columns``, but load no record. Adds to ``known``.

        The owners still enter the read set, since they may lose the key or be deleted.
        """
        gather = await self._reading()
        self._reads.count_index_read(index.id)
        wanted = self.key_memo.keys_in_index(index.id, columns)
        sought = list(filterfalse(known.__contains__, dict.fromkeys(filter(None, wanted))))
        await gather.spend(len(wanted) // 4)
        if sought:
            owners = self._track_owners(index, sought, found := await gather.owners(sought), gather)
            if self.read_tracker is not None:
                self.read_tracker.vertices(index.label, owners)
            known.update(zip(sought, found, strict=True))
        return list(map(known.get, wanted))  # type: ignore[arg-type]

    def _track_owners(
        self,
        index: IndexDefinition,
        sought: list[UniqueKey],
        found: Sequence[Digest | None],
        gather: ScatterGather,
    ) -> list[Digest]:
        owners = list(filter(None, found))
        if (tracker := self.read_tracker) is not None:
            if len(owners) < len(found):
                tracker.unique_keys(unused := list(compress(sought, map(not_, found))))
                if len(self._unused_at) < UNUSED_KEYS_MAX:
                    self._unused_at.update(zip(unused, repeat(gather.point.timestamp)))
            tracker.unique_index(index.id, gather.homes(owners))
        return owners

    async def peek_owners(self, wanted: list[UniqueKey]) -> list[Digest | None]:
        """The owner of each unique key. The commit checks uniqueness, so the keys enter the read
        set only on a snapshot that may be stale. A key that ``MERGE`` has missed is not read again.
        """
        gather = await self._reading()
        timestamp, unused_at = gather.point.timestamp, self._unused_at
        unknown = [key for key in wanted if unused_at.pop(key, None) != timestamp]
        owners = dict(zip(unknown, await gather.owners(unknown), strict=True)) if unknown else {}
        if self.is_speculative and (tracker := self.read_tracker) is not None:
            tracker.unique_keys(wanted)  # even owned ones: a stale owner is displaced unchanged
        return list(map(owners.get, wanted))

    # Entities.

    async def entities(
        self,
        kind: int,
        names: Sequence[Name],
        sources: Sequence[Name],
        known: Mapping[EntityId, Stored] | None = None,
    ) -> list[Entity | None]:
        """Load entities by id. Each is in the partition of its source; a vertex is its own
        source. ``known`` has records that were read from this snapshot.
        """
        if not names:
            return []
        gather = await self._reading()
        found: list[Entity | None] = []
        most, before = LOAD_SIZE_FACTOR * self._limits.query_bytes_max, self.loaded_bytes
        while (at := len(found)) < len(names):
            some, places = names[at : at + CHUNK], gather.homes(sources[at : at + CHUNK])
            if self.read_tracker is not None:
                self.read_tracker.entities(kind, zip(some, places, strict=True))
            records = list(map(known.get, map(id_of, some))) if known else []
            if not (records and all(records)):
                records = await gather.records(some, kind=kind, partitions=places)
            decoded = await _decoded(records)
            if self.read_tracker is not None:
                self.read_tracker.found(kind, decoded)
            sizes = [len(one.record) for one in records if one is not None]
            if max(sizes, default=0) < _MEASURED_BYTES_MIN:
                self.loaded_bytes += sum(sizes)
            else:
                for stored, entity in zip(records, decoded, strict=True):
                    self.loaded_bytes += _loaded_bytes(stored, entity)
                    await gather.spend(properties_work(entity.properties) if entity else 0)
            if self.loaded_bytes - before > most:
                detail = f"a statement may read {most} bytes of records at a time"
                raise TooLarge.beyond("query_bytes_max", most, detail)
            gather.hold(record_bytes=(self.loaded_bytes - before) // 2)  # no raw ones are kept
            found += decoded
        return found

    async def ranks(
        self, replaced: ReplacedNonces, ids: Sequence[EntityId], sources: Sequence[EntityId]
    ) -> list[Rank]:
        """Return sort keys for entities that were read. The read set does not grow."""
        gather = await self._reading()
        ranks = await load_ranks(
            gather, replaced, ids, sources, may_use_properties=self.policy is None
        )
        self._require_whole(gather)
        return ranks

    async def edges(self, digests: Sequence[Digest]) -> list[Entity | None]:
        """Load edges by CID. A CID does not reveal an edge's partition, so all are queried."""
        gather = await self._reading()
        records: list[Stored | None] = []
        for some in in_chunks(digests, LOCATED_MAX):
            found, _ = await gather.locate(some)  # the first chunk is always searched
            self._require_whole(gather)
            for digest, located in zip(some, map(found.get, some), strict=True):
                stored = None if located is None else located.version
                is_it = stored is not None and _is_edge(stored, digest)
                records.append(stored if is_it else None)
                if self.read_tracker is not None:
                    everywhere = self._reads.partitions
                    places = [located.partition] if located and is_it else everywhere
                    self.read_tracker.entities(EDGE, ((digest, place) for place in places))
        return await _decoded(records)

    async def by_integer_id(self, kind: int, ids: Sequence[int]) -> dict[int, list[Entity]]:
        """The entities with each of these integer ids, in the order of a scan."""
        found: dict[int, list[Entity]] = {number: [] for number in ids}
        if not found:
            return found
        gather, partitions = await self._reading(), self._reads.partitions
        ranges = (
            IdRange(home, *entity_id_range(number))
            for number in found
            for home in candidate_partitions(number, partitions)
        )
        most, size = LOAD_SIZE_FACTOR * self._limits.query_bytes_max, 0
        place_of = partial(scans.entity_position, gather=gather)
        async with aclosing(scans.id_ranges(gather, kind, ranges)) as pages:
            async for records in pages:
                self._require_whole(gather)
                if (size := size + sum(len(one.record) for one in records)) > most:
                    detail = f"a statement may read {most} bytes of records at a time"
                    raise TooLarge.beyond("query_bytes_max", most, detail)
                entities = [it for it in await decode_rows(records) if integer_id_of(it) in found]
                for entity in entities:
                    sharing = found[integer_id_of(entity)]
                    if entity.digest not in [it.digest for it in sharing]:  # ranges may repeat
                        insort(sharing, entity, key=place_of)
                if self.read_tracker is not None:
                    places = ((it.digest, scans.home_of(it, gather)) for it in entities)
                    self.read_tracker.entities(kind, places)
        if self.read_tracker is not None and not all(found.values()):
            self.read_tracker.search(kind, (), None)  # a read set cannot hold a range of ids
            self.read_tracker.has_missed_id = True
        return found

    # Edges.

    async def adjacent(
        self, vertices: list[EntityId], hop: Hop, first: int
    ) -> AsyncIterator[Links]:
        gather = await self._reading()
        if self.read_tracker is not None:
            for some in in_chunks(vertices, CHUNK):
                self.read_tracker.edges_of(some, hop.direction, hop.labels)
                await gather.spend(len(some))
        pieces: list[Entries] = []
        expansion = Expansion(gather, vertices, hop, pieces.append, max(1, first))
        more = True
        while more:
            more = await expansion.read()
            self._require_whole(gather)
            while pieces:
                piece = pieces.pop(0)
                found = piece.entries
                yield Links(
                    piece.vertices,
                    found.counts,
                    piece.outward,
                    found.fars,
                    found.edges,
                    found.labels,
                )

    async def between(self, pairs: list[Pair], label: str) -> dict[Pair, list[EntityId]]:
        """Return the edges from source to target, for the distinct ``pairs`` that have any."""
        gather = await self._reading()
        if self.read_tracker is not None:
            self.read_tracker.edges_between(pairs, label)
        found = await edges_between(gather, pairs, label)
        self._require_whole(gather)
        return found

    # For constraints, deletions and commits. Like `peek_owners`, these ignore a read policy, so
    # their results must not reach a client.

    unfiltered_entities = entities
    unfiltered_adjacent = adjacent


async def _examining[R](read: Awaitable[R], gather: _StatementGather, tally: ScanTally) -> R:
    """Await a step of a scan, and count the entries that it examines, even if it fails."""
    before = gather.scanned_earlier + gather.scanned
    try:
        return await read
    finally:
        tally.examined += gather.scanned_earlier + gather.scanned - before


def _is_edge(stored: Stored, digest: Digest) -> bool:
    """Return whether ``stored`` is a live edge whose own CID, not a version's, is ``digest``."""
    record = stored.record
    return bool(record) and (record_kind(record), record_entity(stored.id, record)) == (
        EDGE,
        digest,
    )


def _loaded_bytes(stored: Stored | None, entity: Entity | None) -> int:
    """The size of a record, or of its decoded strings, which can be four times as large."""
    if stored is None or entity is None:
        return 0
    size = len(stored.record)
    return size if size < _MEASURED_BYTES_MIN else max(size, property_text_bytes(entity.properties))


async def _decoded(records: list[Stored | None]) -> list[Entity | None]:
    """Decode records in time slices. An absent or deleted entity gives None."""
    live = await decode_rows([stored for stored in records if stored is not None and stored.record])
    if len(live) == len(records):
        return list(live)
    each = iter(live)
    return [next(each) if stored is not None and stored.record else None for stored in records]
