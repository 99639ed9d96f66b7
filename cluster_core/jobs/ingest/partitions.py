"""Ingest RPCs to partition leaders: change the mode, and accept keys.

Each request carries the turn of its mode (``replication/mode.py``). The leader compares it with its
own log and proposes without yielding in between. However late a request arrives, it writes nothing
before the partition was found empty, or after it was opened or emptied.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Annotated, Final

import msgspec

from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import GroupId, NodeId
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    InvalidRequest,
    NoLeader,
    OutcomeUnknown,
    Overloaded,
    Unavailable,
)
from cluster_core.graph.indexes.unique import index_of
from cluster_core.jobs.ingest.backpressure import ByteBudget
from cluster_core.jobs.ingest.external_sort import by_table, chunks_of, encoded_parts
from cluster_core.jobs.ingest.key_buffer import BRIEF_LINGER_S, KeyBuffer
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.mode import Mode
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys
from cluster_core.txn.idempotency import decode_idempotency_record

__all__ = ["TIMEOUT_S", "DataGroup", "IngestPartitions", "KeyRun", "all_of", "pieces_of"]

TIMEOUT_S: Final = 20.0
"""The request timeout. It is long because all servers are busy and only the ingest waits."""

TRIES_MAX: Final = 4
RETRY_S: Final = 0.2

PIECE_BYTES: Final = 64 << 10
"""The size limit of a :class:`KeyRun`, unless it has a single pair."""

PARCEL_BYTES: Final = 512 << 10
"""The size of one request, exceeded by at most one run."""

BYTES_UNDER_WAY_MAX: Final = 24 << 20
"""The limit per peer. It is below the capacity of the queue to a peer."""

_GRAPH: Final = (*keys.VERSIONED, keys.VERSION)
_REQUESTS: Final = (keys.DEDUPE, keys.ANSWER)
_CONTESTED: Final = b"".join((keys.UNIQUE, *_REQUESTS))
"""Tables in which one key may arrive with different values."""
_SORTED: Final = b"".join(table for table in _GRAPH if table not in _CONTESTED)


DataGroup = Annotated[int, msgspec.Meta(ge=1, lt=1 << 16)]
"""The group id of a partition."""


class _Enter(msgspec.Struct, array_like=True, frozen=True):
    """A mode change. ``empties`` deletes the ingested data, ``forgets`` idempotency records too."""

    group: DataGroup
    mode: Mode
    empties: bool = False
    forgets: bool = False


class KeyRun(msgspec.Struct, array_like=True, frozen=True):
    """Pairs for one group. ``run`` stays encoded, as many live objects slow the process."""

    group: DataGroup
    turn: int
    run: bytes
    is_contested: bool
    lingers: bool
    pages: int = 1
    """Both as in ``key_buffer.py``."""


_REQUIRE_EMPTY: Final[Method[GroupId, None]] = Method(
    "restore.empty", Codec.msgpack(DataGroup), EMPTY
)
_ENTER: Final = Method("restore.enter", _Enter, EMPTY)
_PARCEL: Final = Method("restore.parcel", list[KeyRun], list[int])


async def all_of[T](works: Iterable[Awaitable[T]]) -> list[T]:
    """Gather all results. Raises the first error, but only after all have finished."""
    outcomes = await asyncio.gather(*works, return_exceptions=True)
    results = []
    for outcome in outcomes:
        if isinstance(outcome, BaseException):
            raise outcome
        results.append(outcome)
    return results


class IngestPartitions:
    """Sends and serves the ingest RPCs of partitions. Any failed request may be retried."""

    def __init__(self, router: Router, clock: HybridClock) -> None:
        self.partitions: Final = router.partitions
        self.serve = router.rpc.serve
        self._router = router
        self._clock = clock
        self._noun = "database" if router.database else "cluster"
        self._groups = router.partitions.groups
        self._under_way: defaultdict[NodeId | None, ByteBudget] = defaultdict(
            partial(ByteBudget, BYTES_UNDER_WAY_MAX)
        )
        self._gathering = KeyBuffer(self._load, len)
        self._contested = KeyBuffer(self._contest, len, PIECE_BYTES, BRIEF_LINGER_S)
        self.serve(_REQUIRE_EMPTY, self._serve_empty)
        self.serve(_ENTER, self._serve_enter)
        self.serve(_PARCEL, self._serve_parcel)

    async def ask[RequestT, ResponseT](
        self, group: GroupId, method: Method[RequestT, ResponseT], request: RequestT
    ) -> ResponseT:
        """Send a request to the leader of ``group`` and return its response."""
        return await self._router.call_leader(group, method, request, within(TIMEOUT_S))

    async def insist[RequestT, ResponseT](
        self, group: GroupId, method: Method[RequestT, ResponseT], request: RequestT
    ) -> ResponseT:
        """Like :meth:`ask`, with retries, so that a transient error does not restart a long
        step.
        """
        for _ in range(TRIES_MAX - 1):
            with suppress(OutcomeUnknown, Overloaded, Unavailable):
                return await self.ask(group, method, request)
            await asyncio.sleep(RETRY_S)
        return await self.ask(group, method, request)

    # Modes.

    async def require_empty(self) -> None:
        """Raise AlreadyExists if any partition has data. This is only an advisory check."""
        await all_of(self.ask(group, _REQUIRE_EMPTY, group) for group in self._groups)

    async def enter(self, mode: Mode, *, empties: bool = False, forgets: bool = False) -> None:
        """Wait until every partition's log has ``mode`` or a later one.

        Raises AlreadyExists if a partition with data is asked to enter restore mode.
        """
        await all_of(
            self.ask(group, _ENTER, _Enter(group, mode, empties, forgets)) for group in self._groups
        )

    async def _serve_empty(self, peer: NodeId, group: GroupId) -> None:
        _require_empty(*self._router.leading(group), self._noun)

    async def _serve_enter(self, peer: NodeId, request: _Enter) -> None:
        replica, evaluation = self._router.leading(request.group)
        if evaluation.mode.turn >= request.mode.turn:
            await confirm(replica)
            return
        tables: tuple[bytes, ...] = ()
        if request.mode.name == "restoring":
            _require_empty(replica, evaluation, self._noun)
            tables = _GRAPH  # uncollected tombstones on followers would hide restored rows
        elif request.empties and evaluation.mode.name == "restoring":
            tables = (*_GRAPH, *_REQUESTS) if request.forgets else _GRAPH
        draft = self._draft(replica)
        draft.enter(request.mode)
        if request.mode.name == "restoring":
            draft.declare_no_garbage()
        for table in tables:
            prefix = keys.table_prefix(request.group, table)
            draft.clear(prefix, keys.after(prefix))
        await replica.propose(draft, within(TIMEOUT_S))

    def restoring(self, group: GroupId, turn: int) -> tuple[Replica, Evaluation]:
        """Like :meth:`Router.leading`. Raises Conflict unless the group is restoring in
        ``turn``.
        """
        replica, evaluation = self._router.leading(group)
        if (evaluation.mode.name, evaluation.mode.turn) != ("restoring", turn):
            raise Conflict("this restore is over")
        return replica, evaluation

    async def propose(self, group: GroupId, turn: int, fill: Callable[[Draft], None]) -> None:
        """Fill an entry while the group is in ``turn``, and wait until it is applied."""
        replica, _ = self.restoring(group, turn)
        replica.require_room()
        draft = self._draft(replica)
        fill(draft)
        await (replica.propose(draft, within(TIMEOUT_S)) if draft else confirm(replica))

    async def clear(self, group: GroupId, turn: int, begin: bytes, end: bytes) -> None:
        """Delete a key range while the group is in ``turn``, even if its disks are full."""
        replica, _ = self.restoring(group, turn)
        draft = self._draft(replica)
        draft.clear(begin, end)
        await replica.propose(draft, within(TIMEOUT_S))

    def _draft(self, replica: Replica) -> Draft:
        draft = replica.draft()
        draft.advance(self._clock.now())
        return draft

    # Keys.

    async def put(self, pieces: list[KeyRun]) -> tuple[int, ...]:
        """Deliver runs to their groups, and return the unique indexes that had duplicates.

        Contested keys are written in place; all others are stored for the external sort.
        """
        answers = await all_of(map(self._put, self._parcels(pieces)))
        return tuple(sorted({index for duplicates in answers for index in duplicates}))

    def _parcels(self, pieces: list[KeyRun]) -> list[list[KeyRun]]:
        """Batch runs by leader, since a request costs as much as 200 keys."""
        parcels: list[list[KeyRun]] = []
        filling: dict[NodeId | None, tuple[list[KeyRun], int]] = {}
        for piece in pieces:
            node = self._router.ready_leader(piece.group)
            parcel, size = filling.get(node, ([], PARCEL_BYTES))
            if size >= PARCEL_BYTES or node is None:
                parcel, size = [], 0
                parcels.append(parcel)
            parcel.append(piece)
            filling[node] = parcel, size + len(piece.run)
        return parcels

    async def _put(self, parcel: list[KeyRun]) -> list[int]:
        node = self._router.ready_leader(parcel[0].group)
        size = 0 if node == self._router.node_id else sum(len(piece.run) for piece in parcel)
        await self._under_way[node].room(size)
        with self._under_way[node].taken(size):
            answers = await self._deliver(parcel)
        return [index for answer in answers for index in answer]

    async def _deliver(self, parcel: list[KeyRun]) -> list[list[int]]:
        """Send a batch. After a leader change each run is routed alone, and some arrive twice."""
        if (node := self._router.ready_leader(parcel[0].group)) is not None:
            with suppress(NoLeader):
                return [await self._deliver_to(node, parcel)]
        return await all_of(self.ask(piece.group, _PARCEL, [piece]) for piece in parcel)

    async def _deliver_to(self, node: NodeId, parcel: list[KeyRun]) -> list[int]:
        return await self._router.rpc.call(node, _PARCEL, parcel, within(TIMEOUT_S))

    async def _serve_parcel(self, peer: NodeId, parcel: list[KeyRun]) -> list[int]:
        for piece in parcel:
            self.restoring(piece.group, piece.turn)[0].require_room()
        answers = await all_of(map(self._take, parcel))
        return [index for duplicates in answers for index in duplicates or ()]

    def _take(self, piece: KeyRun) -> Awaitable[list[int] | None]:
        buffer = self._contested if piece.is_contested else self._gathering
        return buffer.add(
            piece.group, piece.turn, piece.run, lingers=piece.lingers, pages=piece.pages
        )

    async def _load(self, group: GroupId, turn: int, runs: list[bytes]) -> None:
        def gather(draft: Draft) -> None:
            kinds = PairBatch.joined_by_kind(map(PairBatch.decode, runs))
            merged = [PairBatch.merged([pairs.presorted()]) for pairs in kinds]
            _require_own(group, {table for run in merged for table, _ in by_table(run)}, _SORTED)
            draft.gather(chunks_of(group, merged, draft.index))

        await self.propose(group, turn, gather)

    async def _contest(self, group: GroupId, turn: int, runs: list[bytes]) -> list[int]:
        await give_way()
        pairs = list(PairBatch.joined(list(map(PairBatch.decode, runs))))
        _require_own(group, {key[:3] for key, _ in pairs}, _CONTESTED)
        replica, evaluation = self.restoring(group, turn)
        draft, duplicates = self._draft(replica), set()
        draft.declare_no_garbage()  # all unique keys of a load have one timestamp
        for key, value in pairs:
            there = evaluation.plain(key)
            if key[2:3] == keys.UNIQUE and there not in (None, value):
                duplicates.add(index_of(key[3:]))
            elif there is None or (there != value and _is_later(value, there)):
                draft.put(key, value)
        await (replica.propose(draft, within(TIMEOUT_S)) if draft else confirm(replica))
        return sorted(duplicates)


def _require_empty(replica: Replica, evaluation: Evaluation, noun: str) -> None:
    """Deletions count as data too, since earlier versions can still be read."""
    if evaluation.is_writing or any(
        next(replica.scan(table), None) for table in (keys.ENTITY, keys.UNIQUE)
    ):
        raise AlreadyExists(
            f"this {noun} has nodes, or the history of some that were deleted: only an empty "
            "database can be restored or bulk-loaded, so use a new database or cluster"
        )


def pieces_of(pairs: list[PairBatch], turn: int, *, lingers: bool, pages: int = 1) -> list[KeyRun]:
    """Split pairs into runs by group. For ``lingers`` and ``pages``, see ``key_buffer.py``."""
    pieces: list[KeyRun] = []
    for kind in PairBatch.joined_by_kind(pairs):
        contested, others = kind.presorted().parted_by(_CONTESTED)
        pieces += (
            KeyRun(int.from_bytes(group), turn, run, part is contested, lingers, 0)
            for part in (contested, others)
            for group, own in part.by_prefix(2)
            for _, run in encoded_parts(own, PIECE_BYTES)
        )
    pieces.sort(key=lambda piece: piece.group)  # so that a group's runs travel together
    lasts = {piece.group: at for at, piece in enumerate(pieces) if not piece.is_contested}
    for at in lasts.values():
        pieces[at] = msgspec.structs.replace(pieces[at], pages=pages)
    return pieces


def _require_own(group: GroupId, found: set[bytes], tables: bytes) -> None:
    """Raise InvalidRequest for keys outside the allowed tables of this group."""
    if not found <= {keys.table_prefix(group, bytes((table,))) for table in tables}:
        raise InvalidRequest("these keys do not belong to this partition")


def _is_later(entry: bytes, other: bytes) -> bool:
    """Compare two idempotency records of the same key by timestamp."""
    is_later: bool = (
        decode_idempotency_record(entry).timestamp > decode_idempotency_record(other).timestamp
    )
    return is_later
