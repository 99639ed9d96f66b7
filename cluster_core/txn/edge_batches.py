"""Batched edge creation: commits the new edges of a batch in *bundles*, one transaction each.

By itself, a cross-partition edge costs a transaction record, an intent and its resolution. A
bundle has one record, and one intent per partition. The server that received the batch coordinates
it from a partition that it leads.

A bundle only reports successful creations. Participants report the edges that they cannot accept
immediately, and the bundle is retried without them. Those are executed individually
(``executor.py``), so errors, id collisions and lock waits are handled in one place.

Individual execution costs many times more, so it is no remedy for a timeout, an election or the
locks of an aborted attempt. Such a bundle is *postponed*: its edges are bundled again, in smaller
bundles if it was slow, and fail with Overloaded when the time runs out. An edge has the same nonce
in every attempt, so it is created at most once.
"""

import asyncio
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import Final

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.scheduling.deadlines import now, part_way, within
from cluster_core.common.scheduling.pacer import paced_until
from cluster_core.common.scheduling.pauses import DoublingPause
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import (
    EntityId,
    group_of,
    id_of,
    partition_of_group,
)
from cluster_core.errors import ClockCeiling, OutcomeUnknown, Overloaded
from cluster_core.graph.evaluation.parts import KeepKey, Part, PutEdge, PutEdgeIn
from cluster_core.graph.indexes.unique import partition_of_key
from cluster_core.graph.model.blocks import digest_of, first_edge_block
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, OperationResult
from cluster_core.replication.router import RETRY_DELAY_S, Router
from cluster_core.storage import keys
from cluster_core.txn.attempt import Request, Transaction
from cluster_core.txn.items import Item
from cluster_core.txn.two_phase_commit import BUNDLE_WAIT_FRACTION, TwoPhaseCommit

__all__ = ["Bundled", "Bundles"]

EDGES_MIN: Final = 8
"""A smaller bundle saves too few log entries to risk a second attempt."""

EDGES_MAX: Final = 5_000
"""If all have the same source, its partition evaluates them in one turn of about 50 ms."""

PACED_EDGES: Final = 1_000
PACED_WEIGHT: Final = 0.6
"""While bundles are paced, they have at most so many edges. Only this part of their duration counts
as work, since it includes the waits for replication.
"""

FEW_EDGES: Final = 128
"""Bundles shrink to no fewer edges. A batch with no more is never postponed, because individual
execution costs it about as many log entries.
"""

SHRINK_FACTOR: Final = 4
"""After a timeout about half of the time is left, in which half of the edges would fail again."""

RETRY_FRACTION: Final = 0.7
"""A failure after this fraction of a batch's time is final. The rest is for its other items."""

BYTES_MAX: Final = 1 << 20
"""Total block size that ends a bundle, since all its blocks may land in one log entry."""

EDGES_PER_TURN: Final = 500
"""Edges encoded between yields, at 5 µs each."""

TRIES: Final = 2
"""The first attempt finds all obstacles. New ones in the second indicate concurrent writers."""

ELECTION_WAITS: Final = 3
"""Waits for missing leaders, in up to two thirds of the time, before edges run individually."""

FIND_LEADER_S: Final = 0.02
"""Long enough to look up the leader of a remote partition, but not to wait for an election."""


@dataclass(slots=True)
class Bundled:
    """The outcome of bundling, by item position. Items without a result must still be executed."""

    results: dict[int, OperationResult | Overloaded] = field(default_factory=dict)
    unsure: set[int] = field(default_factory=set)
    """Positions whose bundle may have committed or may still commit."""


class _Edge(msgspec.Struct, frozen=True, gc=False):
    position: int
    put: PutEdge
    partition: int
    target_partition: int
    kept_keys: Sequence[tuple[int, KeepKey]]
    """The unique keys by which its ends were found, each with its partition."""


@dataclass(slots=True)
class _Batch:
    """The progress of one batch."""

    queue: deque[list[_Edge]]
    deadline: float
    retry_until: float
    may_postpone: bool
    paced_until: float
    pause: DoublingPause = field(default_factory=lambda: DoublingPause(RETRY_DELAY_S))
    leaderless: list[list[_Edge]] = field(default_factory=list)
    done: Bundled = field(default_factory=Bundled)

    def give_up(self) -> None:
        error = Overloaded("the cluster was too slow to create this edge in time; try again")
        while self.queue:
            self.done.results.update((edge.position, error) for edge in self.queue.pop())


class _EdgeDependencies:
    """The edges seen so far in a batch, for detecting dependencies between them.

    The parts of a bundle do not see each other, so an edge that depends on an earlier one is
    executed individually after all bundles.
    """

    def __init__(self) -> None:
        self._ids: set[EntityId] = set()
        self._ends: set[bytes] = set()

    def admits(self, edge: PutEdge) -> bool:
        name, ends = id_of(edge.digest), edge.source + edge.target + edge.label.encode()
        depends = name in self._ids or (edge.only and ends in self._ends)
        self._ids.add(name)
        self._ends.add(ends)
        return not depends


class Bundles:
    """Groups the edge creations of a batch into bundles and commits them."""

    def __init__(
        self,
        router: Router,
        transactions: TwoPhaseCommit,
        clock: HybridClock,
        limits: LimitConfig,
    ) -> None:
        self._router = router
        self._transactions = transactions
        self._clock = clock
        self._limits = limits
        self._partitions = router.partitions
        self._edges_max = EDGES_MAX
        """Shrinks after a timeout and grows after a quick commit. It outlasts a batch, so that the
        client's retry does not fail in the same way.
        """

    async def execute(self, items: Sequence[Item], deadline: float) -> Bundled:
        """Create the edges among ``items`` that can be bundled. Never raises an item's error."""
        if len(items) < EDGES_MIN or not _only_create(items):
            return Bundled()
        queue = deque(await self._cut(items))
        may_postpone = sum(map(len, queue)) > FEW_EDGES
        batch = _Batch(
            queue, deadline, part_way(deadline, RETRY_FRACTION), may_postpone, paced_until(deadline)
        )
        await self._drain(batch)
        for _ in range(ELECTION_WAITS):
            leaderless = [edge for edges in batch.leaderless for edge in edges]
            if len(leaderless) <= FEW_EDGES or self._router.may_be_cut_off():
                break
            await self._without_leader(leaderless, part_way(deadline, BUNDLE_WAIT_FRACTION))
            queue.extend(filter(None, batch.leaderless))
            batch.leaderless.clear()
            await self._drain(batch)
        return batch.done

    async def _drain(self, batch: _Batch) -> None:
        pacer = self._router.host.pacer
        while batch.queue:
            edges = batch.queue.popleft()
            is_paced = batch.may_postpone and pacer.is_active and now() < batch.paced_until
            edges_max = min(self._edges_max, PACED_EDGES) if is_paced else self._edges_max
            if len(edges) > edges_max:
                batch.queue.appendleft(edges[edges_max:])
                edges = edges[:edges_max]
            soon = min(batch.deadline, within(FIND_LEADER_S + self._router.host.slack_s))
            lost = await self._without_leader(edges, soon)
            leaderless, led = _split(edges, lost)
            batch.leaderless.append(leaderless)
            step = pacer.step("batches", batch.paced_until, PACED_WEIGHT)
            async with step if batch.may_postpone else nullcontext():
                await self._commit(led, batch)

    async def _cut(self, items: Sequence[Item]) -> list[list[_Edge]]:
        bundles: list[list[_Edge]] = []
        company, size = _EdgeDependencies(), 0
        for position, item in enumerate(items):
            if not isinstance(item.operation, CreateEdge):
                continue
            if position % EDGES_PER_TURN == 0 or size >= BYTES_MAX:
                await give_way()
            if not bundles or len(bundles[-1]) == EDGES_MAX or size >= BYTES_MAX:
                bundles.append([])
                size = 0
            put = _source_half(item.operation, item.nonce)
            size += len(put.block)
            if company.admits(put) and self._is_promising(put, item.partition):
                bundles[-1].append(self._edge(position, item, put))
        return bundles

    def _is_promising(self, edge: PutEdge, partition: int) -> bool:
        """Return False for an edge that is too large, or a merge whose edge probably exists.

        When a graph is reloaded, nearly all merged edges exist. Any local replica can answer that,
        however stale, because the result only chooses the faster path.
        """
        if len(edge.block) > self._limits.entity_bytes_max:
            return False
        replica = self._router.replicas.get(group_of(partition)) if edge.only else None
        if replica is None or replica.failed is not None:
            return True
        between = keys.between(replica.group, edge.source, edge.label, edge.target)
        return not replica.scan(between.removeprefix(keys.group_prefix(replica.group))).fetch()

    def _edge(self, position: int, item: Item, put: PutEdge) -> _Edge:
        partitions = self._partitions
        kept: Sequence[tuple[int, KeepKey]] = ()
        if item.found:
            kept = [(partition_of_key(key, partitions), KeepKey(key, by)) for key, by in item.found]
        return _Edge(position, put, item.partition, partitions.of(put.target), kept)

    async def _commit(self, edges: list[_Edge], batch: _Batch) -> None:
        """Commit one bundle, postpone it, or leave it to individual execution."""
        for _ in range(TRIES):
            if (transaction := self._begin(edges)) is None:
                return
            slow_at = part_way(batch.deadline, BUNDLE_WAIT_FRACTION / 2)
            await self._transactions.run([transaction], batch.deadline)
            is_slow = now() > slow_at
            _note(transaction, edges, self._partitions, batch.done)
            if transaction.open:
                if not is_slow:
                    self._edges_max = max(self._edges_max, 2 * len(edges))
                return
            if batch.may_postpone and _is_transient(transaction):
                await self._postpone(transaction, edges, batch, is_slow=is_slow)
                return
            if not transaction.refused:
                batch.queue.clear()  # the other bundles would fail too
                return
            edges = [edge for edge in edges if edge.position not in transaction.refused]

    async def _postpone(
        self, failed: Transaction, edges: list[_Edge], batch: _Batch, *, is_slow: bool
    ) -> None:
        """Queue ``edges`` again. Those that met an obstacle go last, so they block no others."""
        late = set(map(partition_of_group, failed.late))
        accepted = [edge for edge in edges if edge.position not in failed.refused]
        refused = [edge for edge in edges if edge.position in failed.refused]
        splits = [_split(bundle, late) for bundle in (accepted, *batch.queue, refused)]
        hindered, unhindered = zip(*splits, strict=True)
        batch.queue.clear()
        batch.queue.extend(filter(None, unhindered + hindered))
        if not self._router.may_try_again(batch.retry_until):
            batch.give_up()
            return
        if is_slow:
            self._edges_max = max(FEW_EDGES, len(edges) // SHRINK_FACTOR)
        await asyncio.sleep(min(batch.pause.take(), batch.retry_until - now()))

    async def _without_leader(self, edges: list[_Edge], deadline: float) -> set[int]:
        """Return the partitions of ``edges`` for which no leader is found by ``deadline``."""
        groups = [group_of(partition) for partition in sorted(_partitions_of(edges))]
        leaders = await self._router.leaders(groups, deadline)
        return {partition_of_group(group) for group, node in leaders.items() if node is None}

    def _begin(self, edges: list[_Edge]) -> Transaction | None:
        """Begin the transaction, or return None if it is not worthwhile or cannot run here."""
        partitions, replicas = _partitions_of(edges), self._router.replicas
        homes = [
            partition_of_group(group)
            for group in self._router.led_here()
            if replicas[group].room == "enough"
        ]
        if len(edges) < EDGES_MIN or len(partitions) == 1 or not homes:
            return None
        try:
            begin = self._clock.now()
        except ClockCeiling:
            return None
        home = next((edge.partition for edge in edges if edge.partition in homes), homes[0])
        parts = _parts_of(edges)
        return self._transactions.begin(Request(home, [], indexed=True, bundle=True), parts, begin)


def _only_create(items: Sequence[Item]) -> bool:
    """Return True if all items are creations. Bundles run first and must not overtake updates or
    deletions.
    """
    return {type(item.operation) for item in items} <= {CreateNode, CreateEdge}


def _is_transient(failed: Transaction) -> bool:
    """Return True if the same edges are likely to commit in a later bundle."""
    if failed.error is not None:
        return isinstance(failed.error, Overloaded | OutcomeUnknown | ClockCeiling)
    return failed.met_earlier_attempt or not failed.refused


def _split(edges: list[_Edge], partitions: set[int]) -> tuple[list[_Edge], list[_Edge]]:
    """Return the edges that need one of ``partitions``, and the others."""
    if not partitions:
        return [], edges
    inside: list[_Edge] = []
    outside: list[_Edge] = []
    for edge in edges:
        (outside if partitions.isdisjoint(_partitions_of([edge])) else inside).append(edge)
    return inside, outside


def _source_half(edge: CreateEdge, nonce: bytes) -> PutEdge:
    label, source, target = edge.label, edge.source, edge.target
    block = first_edge_block(label, source, target, edge.properties, nonce)
    return PutEdge(digest_of(block), label, source, target, block, False, edge.only, edge.like)


def _partitions_of(edges: list[_Edge]) -> set[int]:
    ends = {edge.partition for edge in edges} | {edge.target_partition for edge in edges}
    return ends | {partition for edge in edges for partition, _ in edge.kept_keys}


def _parts_of(edges: list[_Edge]) -> Iterator[tuple[int, int, Part]]:
    """Yield (position, partition, part) triples."""
    for edge in edges:
        position, put = edge.position, edge.put
        entry = PutEdgeIn(put.digest, put.label, put.source, put.target)
        yield position, edge.partition, put
        yield position, edge.target_partition, entry
        for partition, kept in edge.kept_keys:
            yield position, partition, kept


def _note(
    transaction: Transaction, edges: list[_Edge], partitions: Partitions, done: Bundled
) -> None:
    commit = transaction.commit
    if transaction.open:
        for edge in edges:
            digest, relative = edge.put.digest, edge.partition - partitions.first
            done.results[edge.position] = OperationResult(digest, digest, relative, commit, True)
    elif commit and not transaction.again:  # its record was proposed and may be in the log
        done.unsure.update(edge.position for edge in edges)
