"""Unique index backfill: assigns unique keys to the vertices that predate the index.

A server reads the vertices of all partitions that it leads, and claims their keys in bulk
(``key_assignment.py``), so that one log entry assigns hundreds of keys.

A contested claim gets its own transaction, which requires the vertex to be unchanged since it was
read, so a changed or deleted vertex gets no entry. If another vertex owns the key, the two are
duplicates. All claims of an index that was declared before cluster version 8 take this path,
and so do those of edges, whose keys may have stale owners (``graph/evaluation/edge_keys.py``).
"""

import asyncio
from typing import Final, NamedTuple

from cluster_core.catalog.schema.duplicates import DUPLICATES_MAX, Duplicate
from cluster_core.catalog.schema.key_assignment import AssignmentBatch, KeyAssigner
from cluster_core.catalog.schema.partition_indexes import Cursor, PartitionIndexes
from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import (
    Digest,
    EntityId,
    GroupId,
    id_of,
    partition_of_group,
)
from cluster_core.errors import AlreadyExists, Conflict, ConstraintViolated
from cluster_core.graph.evaluation.edge_keys import displace_owners, owner_of_edge
from cluster_core.graph.evaluation.parts import ChangeKey, KeepVertex, Part
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState, kinds_of
from cluster_core.graph.indexes.unique import UniqueKey, is_edge_owner, partition_of_key, unique_key
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.records import (
    EDGE,
    record_entity,
    record_kind,
    record_labels,
    record_properties,
    record_version,
)
from cluster_core.replication.evaluation import Evaluation
from cluster_core.storage import keys
from cluster_core.txn.attempt import Request, Transaction
from cluster_core.txn.key_owners import KeyOwners
from cluster_core.txn.two_phase_commit import TwoPhaseCommit

__all__ = ["UniqueBackfill"]

BATCH_MAX: Final = 64_000
"""Vertices whose claims are sent together. They take about 14 MB."""

PAGE_MAX: Final = 512
"""Vertices read in one turn of the event loop: about 3 ms."""

TRANSACTIONS_MAX: Final = 256
"""Contested claims that are decided together."""

DUPLICATES_PAUSE_S: Final = 2.0
"""Pause after a pass that found duplicates, which a user has to resolve first."""

PAUSE_S: Final = 0.02
"""Pause before retrying a claim that a lock or an election blocked."""


class _Assignment(NamedTuple):
    """A vertex or an edge, and the key that it should own."""

    key: UniqueKey
    vertex: Digest
    version: Digest
    owner: bytes
    """The value of its entry."""


class _Span(NamedTuple):
    """The vertices of one partition in a batch. ``is_last`` if they complete its pass."""

    partition: PartitionIndexes
    vertices: list[EntityId]
    is_last: bool


class UniqueBackfill:
    """Claims the unique keys of existing vertices."""

    def __init__(
        self,
        claims: KeyAssigner,
        owners: KeyOwners,
        transactions: TwoPhaseCommit,
        *,
        engine: Engine,
        clock: HybridClock,
        partitions: Partitions,
        timeout_s: float,
    ) -> None:
        self._claims = claims
        self._owners = owners
        self._transactions = transactions
        self._engine = engine
        self._clock = clock
        self._partitions = partitions
        self._timeout_s = timeout_s

    async def run_pass(self, index: IndexDefinition, partitions: list[PartitionIndexes]) -> None:
        """Continue each partition's pass from its cursor to the end, unless it is paused."""
        now = asyncio.get_running_loop().time()
        left = [one for one in partitions if one.cursors[index.id].paused_until <= now]
        while left:
            batch = AssignmentBatch(index, self._engine, self._partitions)
            spans = await self._read(index, left, batch)
            contested: dict[GroupId, list[EntityId]] = {}
            for vertex in await self._claims.send(batch):
                group = self._partitions.group_of(vertex)
                contested.setdefault(group, []).append(id_of(vertex))
            for span in spans:
                own = contested.get(span.partition.replica.group, [])
                await self._settle(index, span, own if index.bulk_claims else span.vertices)
            ending = [self._end_pass(index, span.partition) for span in spans if span.is_last]
            for outcome in await asyncio.gather(*ending, return_exceptions=True):
                if outcome is not None:
                    raise outcome
            del left[: len(ending)]

    async def _read(
        self, index: IndexDefinition, partitions: list[PartitionIndexes], batch: AssignmentBatch
    ) -> list[_Span]:
        """Read the next vertices of the first ``partitions``, until ``batch`` is full."""
        spans, room = [], BATCH_MAX if index.bulk_claims else TRANSACTIONS_MAX
        (kind,) = kinds_of(index)
        for partition in partitions:
            vertices: list[EntityId] = []
            after = partition.cursors[index.id].after
            while room and (
                page := partition.labelled(kind, index.label, after, min(room, PAGE_MAX))
            ):
                if index.bulk_claims:
                    page = batch.read(partition.replica, page)
                vertices += page
                after, room = page[-1], room - len(page)
                await give_way()
            spans.append(_Span(partition, vertices, is_last=room > 0))
            if not room:
                break
        return spans

    async def _settle(self, index: IndexDefinition, span: _Span, contested: list[EntityId]) -> None:
        """Decide the contested claims of a span, and move the cursor past it."""
        partition = span.partition
        cursor = partition.cursors[index.id]
        duplicates = list(cursor.duplicates)
        for at in range(0, len(contested), TRANSACTIONS_MAX):
            if index.bulk_claims and len(duplicates) >= DUPLICATES_MAX:
                break  # the pass has failed, and no more examples are needed
            partition.require_leading()
            some, deadline = contested[at : at + TRANSACTIONS_MAX], within(self._timeout_s)
            duplicates += await self._enter(partition.evaluation, index, some, deadline)
        cursor.duplicates = duplicates[:DUPLICATES_MAX]
        if span.vertices:
            cursor.after = span.vertices[-1]

    async def _end_pass(self, index: IndexDefinition, partition: PartitionIndexes) -> None:
        """Log READY, or schedule another pass.

        Only a pass without duplicates proves that every vertex owns its key: a skipped vertex may
        have lost its duplicate since, and still have no entry.
        """
        cursor = partition.cursors[index.id]
        await partition.note_duplicates(index.id, cursor.duplicates)
        if cursor.duplicates:
            resume = within(DUPLICATES_PAUSE_S)
            partition.cursors[index.id] = Cursor(cursor.kinds, paused_until=resume)
        else:
            await partition.move([index], IndexState.READY)

    async def _enter(
        self,
        evaluation: Evaluation,
        definition: IndexDefinition,
        vertices: list[EntityId],
        deadline: float,
    ) -> list[Duplicate]:
        """Claim the keys of ``vertices``, whose partition is led here, and return the duplicates.

        Raises the blocking error if the claims are not all decided by ``deadline``.
        """
        duplicates: list[Duplicate] = []
        while claims := [
            claim
            for one in vertices
            if (claim := _claim_of(evaluation, definition, one)) is not None
        ]:
            owners = await self._owners.find([claim.key for claim in claims], deadline)
            lacking = [claim for claim in claims if owners[claim.key] != claim.owner]
            tried = [
                (claim, self._begin(evaluation.group, claim, owners[claim.key]))
                for claim in lacking
            ]
            await self._transactions.run([one for _, one in tried], deadline)
            vertices = []
            for claim, transaction in tried:
                if isinstance(transaction.error, AlreadyExists | ConstraintViolated):
                    duplicates.append(
                        (claim.vertex, parse_cid(transaction.error.extra["existing"]))
                    )
                elif transaction.error is not None or transaction.again:
                    vertices.append(id_of(claim.vertex))
            if vertices:
                _require_time(deadline, tried)
                await asyncio.sleep(PAUSE_S)
        return duplicates

    def _begin(self, group: GroupId, claim: _Assignment, owner: bytes) -> Transaction:
        home = partition_of_group(group)
        there = partition_of_key(claim.key, self._partitions)
        parts: list[tuple[int, int, Part]] = [
            (0, home, KeepVertex(claim.vertex, claim.version)),
            (0, there, ChangeKey(claim.key, (), claim.owner)),
        ]
        if is_edge_owner(owner):
            parts = displace_owners(parts, {claim.key: owner}, self._partitions)
        return self._transactions.begin(Request(home, []), parts, self._clock.now())


def _claim_of(
    evaluation: Evaluation, definition: IndexDefinition, vertex: EntityId
) -> _Assignment | None:
    """Return the claim of ``vertex``, or None if it is deleted or has no key."""
    found = evaluation.newest(keys.entity(evaluation.group, vertex))
    if found is None or not found[1] or record_kind(found[1]) not in kinds_of(definition):
        return None
    record = found[1]
    if definition.label not in record_labels(record):
        return None
    properties = record_properties(record, definition.unique)
    key = unique_key(definition.id, [properties.get(name) for name in definition.unique])
    if key is None:
        return None
    digest = record_entity(vertex, record)
    owner = owner_of_edge(vertex, record) if record_kind(record) == EDGE else digest
    return _Assignment(key, digest, record_version(vertex, record), owner)


def _require_time(deadline: float, tried: list[tuple[_Assignment, Transaction]]) -> None:
    """Raise the blocking error if there is no time left for a retry."""
    if asyncio.get_running_loop().time() < deadline:
        return
    errors = [one.error for _, one in tried if one.error is not None]
    raise errors[0] if errors else Conflict("other transactions lock the nodes to be indexed")
