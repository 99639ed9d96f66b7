"""Batched edge creation: commits the new edges of a batch in *bundles*, one transaction each.

By itself, a cross-partition edge costs a transaction record, an intent and its resolution. A
bundle has one record, and one intent per partition. The server that received the batch coordinates
it from a partition that it leads.

A bundle only reports successful creations. Every other case falls back to individual execution
(``executor.py``) with the same nonce, so errors, id collisions, retries and lock waits are handled
in one place. Participants report the edges that they cannot accept immediately, and the bundle is
retried without them. After any other failure, all its edges are executed individually.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.deadlines import within
from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import (
    EntityId,
    group_of,
    id_of,
    partition_of_group,
)
from cluster_core.errors import ClockCeiling
from cluster_core.graph.evaluation.parts import KeepKey, Part, PutEdge, PutEdgeIn
from cluster_core.graph.indexes.unique import partition_of_key
from cluster_core.graph.model.blocks import digest_of, first_edge_block
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, OperationResult
from cluster_core.replication.router import Router
from cluster_core.storage import keys
from cluster_core.txn.attempt import Request, Transaction
from cluster_core.txn.items import Item
from cluster_core.txn.two_phase_commit import TwoPhaseCommit

__all__ = ["Bundled", "Bundles"]

EDGES_MIN: Final = 8
"""A smaller bundle saves too few log entries to risk a second attempt."""

EDGES_MAX: Final = 5_000
"""If all have the same source, its partition evaluates them in one turn of about 50 ms."""

BYTES_MAX: Final = 1 << 20
"""Total block size that ends a bundle, since all its blocks may land in one log entry."""

EDGES_PER_TURN: Final = 500
"""Edges encoded between yields, at 5 µs each."""

TRIES: Final = 2
"""The first attempt finds all obstacles. New ones in the second indicate concurrent writers."""

FIND_LEADER_S: Final = 0.02
"""Long enough to look up the leader of a remote partition, but not to wait for an election."""


@dataclass(slots=True)
class Bundled:
    """The outcome of bundling, by item position. Items without a result must still be executed."""

    results: dict[int, OperationResult] = field(default_factory=dict)
    unsure: set[int] = field(default_factory=set)
    """Positions whose bundle may have committed or may still commit."""


class _Edge(msgspec.Struct, frozen=True, gc=False):
    position: int
    put: PutEdge
    partition: int
    target_partition: int
    kept_keys: Sequence[tuple[int, KeepKey]]
    """The unique keys by which its ends were found, each with its partition."""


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

    async def execute(self, items: Sequence[Item], deadline: float) -> Bundled:
        """Create the edges among ``items`` that can be bundled. Never raises an item's error."""
        done = Bundled()
        if len(items) >= EDGES_MIN and _only_create(items):
            for bundle in await self._cut(items):
                if not await self._commit(bundle, done, deadline):
                    break
        return done

    async def _cut(self, items: Sequence[Item]) -> list[list[_Edge]]:
        bundles: list[list[_Edge]] = []
        company, size = _EdgeDependencies(), 0
        for position, item in enumerate(items):
            if not isinstance(item.operation, CreateEdge):
                continue
            if position % EDGES_PER_TURN == 0 or size >= BYTES_MAX:
                await asyncio.sleep(0)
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

    async def _commit(self, edges: list[_Edge], done: Bundled, deadline: float) -> bool:
        """Commit one bundle. Return False after a failure that would also hit the next bundle."""
        edges = await self._led(edges, deadline)
        for _ in range(TRIES):
            transaction = self._begin(edges)
            if transaction is None:
                break
            await self._transactions.run([transaction], deadline)
            if not transaction.refused:
                _note(transaction, edges, self._partitions, done)
                return transaction.open
            edges = [edge for edge in edges if edge.position not in transaction.refused]
        return True

    async def _led(self, edges: list[_Edge], deadline: float) -> list[_Edge]:
        """Return the edges whose partitions all have a leader."""
        groups = [group_of(partition) for partition in sorted(_partitions_of(edges))]
        leaders = await self._router.leaders(groups, min(deadline, within(FIND_LEADER_S)))
        lost = {partition_of_group(group) for group, node in leaders.items() if node is None}
        return [one for one in edges if lost.isdisjoint(_partitions_of([one]))] if lost else edges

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
