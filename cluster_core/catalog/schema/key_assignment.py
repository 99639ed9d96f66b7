"""Key assignment: the backfill of a unique index assigns uncontested keys without transactions.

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

import asyncio
from collections.abc import Iterator
from itertools import compress
from operator import itemgetter
from typing import Annotated, Final, cast

import msgspec

from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import Digest, EntityId, NodeId, Partition, Timestamp, group_of
from cluster_core.errors import Unavailable
from cluster_core.graph.evaluation.parts import LockKind
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from cluster_core.graph.indexes.unique import (
    DROPPED,
    UniqueKey,
    keys_in_index,
    lock_of,
    partitions_of_keys,
)
from cluster_core.graph.model.records import all_properties, record_entity
from cluster_core.graph.model.work import BACKFILL_BYTES, BACKFILL_WORK, record_slices
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys

__all__ = ["AssignmentBatch", "KeyAssigner"]

CLAIMS_MAX: Final = 1_000
"""Claims in one log entry: about 2 ms of evaluation and 80 kB."""

REQUESTS_MAX: Final = 8
"""Requests that one server has in flight, to leave capacity for clients."""

_Key = Annotated[UniqueKey, msgspec.Meta(min_length=36, max_length=36)]
_Vertex = Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]
_Assignment = tuple[_Key, _Vertex]


class _Request(msgspec.Struct, array_like=True, frozen=True):
    group: Annotated[int, msgspec.Meta(ge=1, lt=1 << 16)]
    index_id: int
    read_at: Timestamp
    claims: list[_Assignment]


_CLAIM: Final = Method("index.claim", _Request, list[_Vertex])


class AssignmentBatch:
    """The claims of vertices from any number of partitions, grouped by the partition of the key."""

    def __init__(self, index: IndexDefinition, engine: Engine, partitions: Partitions) -> None:
        self._index = index
        self._engine = engine
        self._partitions = partitions
        self._claims: dict[Partition, list[_Assignment]] = {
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
        records = self._engine.sweep([prefix + vertex for vertex in vertices], BACKFILL_BYTES)
        run, _ = next(iter(record_slices(records, BACKFILL_WORK)))
        vertices, records = vertices[run], records[run]
        live, records = compress(vertices, records), list(filter(None, records))
        names = self._index.unique
        contents = list(all_properties(records, names))
        columns = [[properties.get(name) for properties in contents] for name in names]
        found = keys_in_index(self._index.id, columns)
        claims = compress(zip(found, map(record_entity, live, records), strict=True), found)
        partitions = partitions_of_keys(filter(None, found), self._partitions)
        for partition, claim in zip(partitions, claims, strict=True):
            self._claims[partition].append(cast("_Assignment", claim))
        return vertices

    def requests(self) -> Iterator[_Request]:
        """Each request has a key range of its own, which its leader reads and writes in order."""
        for partition, claims in self._claims.items():
            claims.sort(key=itemgetter(0))
            for some in in_chunks(claims, CLAIMS_MAX):
                yield _Request(group_of(partition), self._index.id, self._read_at, some)


class KeyAssigner:
    """Sends and serves bulk claims."""

    def __init__(self, router: Router, clock: HybridClock, timeout_s: float) -> None:
        self._router = router
        self._clock = clock
        self._timeout_s = timeout_s
        router.rpc.serve(_CLAIM, self._serve)

    async def send(self, batch: AssignmentBatch) -> list[Digest]:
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
        entries = [prefix + key for key, _ in request.claims]
        owners = {entry: owner for entry, (_, owner) in evaluation.newest_each(entries).items()}
        contested, assigned = [], []
        for entry, (key, vertex) in zip(entries, request.claims, strict=True):
            if has_locks and _is_locked(evaluation, key):
                contested.append(vertex)
            elif entry not in owners:
                owners[entry] = vertex
                assigned.append((entry, vertex))
            elif owners[entry] != vertex:
                contested.append(vertex)
        draft.write_all(assigned, draft.timestamp)
        draft.declare_no_garbage()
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
