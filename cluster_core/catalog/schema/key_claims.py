"""Bulk key claims: the backfill of a unique index assigns uncontested keys without transactions.

A vertex's leader reads its key from the applied state, and the key's leader later writes the entry.
No lock is held in between, so the vertex may have given up the key meanwhile. The key's leader
detects that on its own:

1. The vertex is read after its partition has logged BUILDING and resolved all earlier intents. Any
   change that the read missed therefore has a part in the key's partition.
2. If that part comes after the claim, it finds the entry and releases it as usual.
3. If it came before, it holds the key's lock or has left a version: giving up a key that has no
   owner writes a tombstone (``graph/evaluation/key_ownership.py``).
4. That version is above the claim's ``read_at``, so it still exists while the GC threshold is not.

A key is thus assigned only if it is unlocked and has no version at all. Any other claim is
*contested*, and decided by a transaction (``unique_backfill.py``). The argument needs no live
leader at the vertex, so a request may be delayed or repeated.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Annotated, Final

import msgspec

from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import Digest, EntityId, NodeId, Partition, Timestamp, group_of
from cluster_core.errors import Unavailable
from cluster_core.graph.evaluation.parts import LockKind
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from cluster_core.graph.indexes.unique import (
    DROPPED,
    UniqueKey,
    lock_of,
    partition_of_key,
    unique_key,
)
from cluster_core.graph.model.records import all_properties, record_entity
from cluster_core.graph.model.work import BACKFILL_WORK, record_slices
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys

__all__ = ["ClaimBatch", "KeyClaims"]

CLAIMS_MAX: Final = 1_000
"""Claims in one log entry: about 4 ms of evaluation and 80 kB."""

REQUESTS_MAX: Final = 8
"""Requests that one server has in flight, to leave capacity for clients."""

_Key = Annotated[UniqueKey, msgspec.Meta(min_length=36, max_length=36)]
_Vertex = Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]


class _Request(msgspec.Struct, array_like=True, frozen=True):
    group: Annotated[int, msgspec.Meta(ge=1, lt=1 << 16)]
    index_id: int
    read_at: Timestamp
    claims: list[tuple[_Key, _Vertex]]


_CLAIM: Final = Method("index.claim", _Request, list[_Vertex])


class ClaimBatch:
    """The claims of vertices from any number of partitions, grouped by the partition of the key."""

    def __init__(self, index: IndexDefinition, engine: Engine, partitions: Partitions) -> None:
        self._index = index
        self._engine = engine
        self._partitions = partitions
        self._claims: dict[Partition, list[tuple[UniqueKey, Digest]]] = {
            partition: [] for partition in partitions
        }
        self._read_at: Timestamp = keys.TIMESTAMP_MAX
        """Every change that a read has missed commits above this time."""

    def read(self, replica: Replica, vertices: list[EntityId]) -> list[EntityId]:
        """Add the claims of ``vertices``, which the label index has listed in this turn.

        Return the leading ones that were read, which are fewer if their records are large.
        """
        undecided = (intent.prepared - 1 for intent in replica.intents.stored())
        self._read_at = min(self._read_at, replica.applied_timestamp, *undecided)
        prefix = keys.table_prefix(replica.group, keys.ENTITY)
        found = self._engine.firsts([prefix + vertex for vertex in vertices], b"")
        live = [pair for pair in found if pair[1]]
        records = [record for _, record in live]
        run, _ = next(iter(record_slices(records, BACKFILL_WORK)))
        if run.stop < len(live):
            vertices = vertices[: vertices.index(keys.entity_id(live[run.stop][0]))]
        contents = all_properties(records[run], self._index.unique)
        index, names, claims = self._index.id, self._index.unique, self._claims
        for (stored, record), properties in zip(live[run], contents, strict=True):
            key = unique_key(index, [properties.get(name) for name in names])
            if key is not None:
                vertex = record_entity(keys.entity_id(stored), record)
                claims[partition_of_key(key, self._partitions)].append((key, vertex))
        return vertices

    def requests(self) -> Iterator[_Request]:
        for partition, claims in self._claims.items():
            for at in range(0, len(claims), CLAIMS_MAX):
                some = sorted(claims[at : at + CLAIMS_MAX])
                yield _Request(group_of(partition), self._index.id, self._read_at, some)


class KeyClaims:
    """Sends and serves bulk claims."""

    def __init__(self, router: Router, clock: HybridClock, timeout_s: float) -> None:
        self._router = router
        self._clock = clock
        self._timeout_s = timeout_s
        router.rpc.serve(_CLAIM, self._serve)

    async def send(self, batch: ClaimBatch) -> list[Digest]:
        """Return the vertices whose claims are contested. All others have durably got their keys.

        After an error, any of the claims may have been assigned.
        """
        requests = batch.requests()
        contested: list[Digest] = []

        async def drain() -> None:
            for request in requests:
                contested.extend(await self._send(request))

        senders = (drain() for _ in range(REQUESTS_MAX))
        for outcome in await asyncio.gather(*senders, return_exceptions=True):
            if outcome is not None:
                raise outcome
        return contested

    async def _send(self, request: _Request) -> list[Digest]:
        deadline = within(self._timeout_s)
        return await self._router.call_leader(request.group, _CLAIM, request, deadline)

    async def _serve(self, peer: NodeId, request: _Request) -> list[Digest]:
        replica, evaluation = self._router.leading(request.group)
        replica.require_open()
        if _is_dropped(evaluation, request.index_id):
            raise Unavailable(DROPPED)
        if _may_have_collected(evaluation, request.read_at):
            return [vertex for _, vertex in request.claims]
        draft = replica.draft()
        draft.advance(self._clock.now())
        prefix, has_locks = keys.unique(request.group, b""), bool(evaluation.locks)
        used = evaluation.newest_each([prefix + key for key, _ in request.claims])
        owners = {entry[len(prefix) :]: owner for entry, (_, owner) in used.items()}
        contested = []
        for key, vertex in request.claims:
            if has_locks and _is_locked(evaluation, key):
                contested.append(vertex)
            elif key not in owners:
                owners[key] = vertex
                draft.write(prefix + key, vertex, draft.timestamp)
            elif owners[key] != vertex:
                contested.append(vertex)
        if draft:
            await replica.propose(draft, within(self._timeout_s))
        else:
            await confirm(replica)  # the entries that it found may be in flight
        return contested


def _is_dropped(evaluation: Evaluation, index: int) -> bool:
    definition = evaluation.definition(index)
    return definition is not None and definition.state >= IndexState.DROPPING


def _may_have_collected(evaluation: Evaluation, read_at: Timestamp) -> bool:
    return evaluation.horizon > read_at


def _is_locked(evaluation: Evaluation, key: UniqueKey) -> bool:
    return evaluation.locks.conflict([(lock_of(key), LockKind.EXCLUSIVE)], b"") is not None
