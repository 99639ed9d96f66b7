"""Unique index backfill: assigns unique keys to the vertices that predate the index.

Each vertex claims its key in its own transaction, which requires the vertex to be unchanged since
it was read, so a changed or deleted vertex gets no entry. If another vertex owns the key, the two
are duplicates.
"""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

from cluster_core.catalog.duplicates import Duplicate
from cluster_core.common.hlc import HybridClock
from cluster_core.common.types import Digest, EntityId, GroupId, id_of, partition_of_group
from cluster_core.errors import AlreadyExists, Conflict
from cluster_core.graph.cid import parse_cid
from cluster_core.graph.indexes import IndexDefinition
from cluster_core.graph.parts import ChangeKey, KeepVertex, Part
from cluster_core.graph.records import (
    VERTEX,
    record_entity,
    record_kind,
    record_labels,
    record_properties,
    record_version,
)
from cluster_core.graph.unique import UniqueKey, partition_of_key, unique_key
from cluster_core.replication.evaluation import Evaluation
from cluster_core.storage import keys
from cluster_core.txn.attempt import Request, Transaction
from cluster_core.txn.key_owners import KeyOwners
from cluster_core.txn.two_phase_commit import TwoPhaseCommit

__all__ = ["UniqueBackfill"]

PAUSE_S: Final = 0.02
"""Pause before retrying a claim that a lock or an election blocked."""


class _Claim(NamedTuple):
    """A vertex, and the key that it should own."""

    key: UniqueKey
    vertex: Digest
    version: Digest


class UniqueBackfill:
    """Claims the unique keys of existing vertices through two-phase commit."""

    def __init__(
        self,
        owners: KeyOwners,
        transactions: TwoPhaseCommit,
        clock: HybridClock,
        partition_count: int,
    ) -> None:
        self._owners = owners
        self._transactions = transactions
        self._clock = clock
        self._partition_count = partition_count

    async def enter(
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
            lacking = [claim for claim in claims if owners[claim.key] != claim.vertex]
            tried = [(claim, self._begin(evaluation.group, claim)) for claim in lacking]
            await self._transactions.run([one for _, one in tried], deadline)
            vertices = []
            for claim, transaction in tried:
                if isinstance(transaction.error, AlreadyExists):
                    duplicates.append(
                        (claim.vertex, parse_cid(transaction.error.extra["existing"]))
                    )
                elif transaction.error is not None or transaction.again:
                    vertices.append(id_of(claim.vertex))
            if vertices:
                _require_time(deadline, tried)
                await asyncio.sleep(PAUSE_S)
        return duplicates

    def _begin(self, group: GroupId, claim: _Claim) -> Transaction:
        home = partition_of_group(group)
        there = partition_of_key(claim.key, self._partition_count)
        parts: list[tuple[int, int, Part]] = [
            (0, home, KeepVertex(claim.vertex, claim.version)),
            (0, there, ChangeKey(claim.key, (), claim.vertex)),
        ]
        return self._transactions.begin(Request(home, []), parts, self._clock.now())


def _claim_of(
    evaluation: Evaluation, definition: IndexDefinition, vertex: EntityId
) -> _Claim | None:
    """Return the claim of ``vertex``, or None if it is deleted or has no key."""
    found = evaluation.newest(keys.entity(evaluation.group, vertex))
    if found is None or not found[1] or record_kind(found[1]) != VERTEX:
        return None
    record = found[1]
    if definition.label not in record_labels(record):
        return None
    properties = record_properties(record)
    key = unique_key(definition.id, [properties.get(name) for name in definition.unique])
    if key is None:
        return None
    return _Claim(key, record_entity(vertex, record), record_version(vertex, record))


def _require_time(deadline: float, tried: list[tuple[_Claim, Transaction]]) -> None:
    """Raise the blocking error if there is no time left for a retry."""
    if asyncio.get_running_loop().time() < deadline:
        return
    errors = [one.error for _, one in tried if one.error is not None]
    raise errors[0] if errors else Conflict("other transactions lock the nodes to be indexed")
