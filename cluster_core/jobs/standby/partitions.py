"""Standby RPCs to partition leaders: apply a window, build an index, or change the mode.

A window is written in place, with the primary's timestamps. These are above the closed timestamp,
so no read sees them until the meta group confirms that all partitions have the window. Each entry
includes an *undo record* of the keys it wrote. Three rules apply:

1. A partition that stops following first undoes any unconfirmed window. Otherwise half of a
   transaction could survive a failover.
2. A window is recorded in the meta group before any partition receives it, and the next starts only
   after it is confirmed. A new leader therefore rewrites the same data, and a partition that sees a
   later window may drop its undo records.
3. Requests from an earlier window or another mode turn are rejected, however late they arrive.
"""

from itertools import islice
from typing import Annotated, Final

import msgspec

from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import ID_BYTES, Digest, GroupId, NodeId, Timestamp
from cluster_core.errors import Conflict, InvalidRequest
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    has_rule,
    kinds_of,
    maintained,
)
from cluster_core.graph.indexes.derived import Pair, entries_of
from cluster_core.graph.indexes.unique import edge_indexes, index_of, unique_indexes
from cluster_core.jobs.ingest.partitions import TIMEOUT_S, DataGroup, IngestPartitions, all_of
from cluster_core.jobs.standby.windows import Load, Loads, Version, Window, derived_of
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.mode import Mode
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys, mvcc

__all__ = ["StandbyPartitions"]

BUILD_ENTITIES: Final = 500
"""Entities per log entry of an index backfill: 5 ms."""

BUILD_INDEXES: Final = 128
"""Indexes that one request tries to build together."""

_HEAD: Final = b"window"
_UNDO: Final = b"undo"

_REPLACED: Final = keys.VERSION + keys.DEDUPE + keys.ANSWER + keys.UNIQUE
"""Tables in which a window may overwrite an existing key."""
_SENT: Final = _REPLACED + keys.IN + keys.OUT + keys.ASKED
_EMPTIED: Final = (*keys.VERSIONED, keys.VERSION, keys.CHANGE, keys.DEDUPE, keys.ANSWER, keys.ASKED)

_Undo = dict[bytes, bytes | None]
"""The previous value of each key."""


class _Head(msgspec.Struct, array_like=True, frozen=True):
    """The end of the latest window that a partition has seen, and its number of undo records."""

    upto: Timestamp = 0
    undos: int = 0


class _Take(msgspec.Struct, array_like=True, frozen=True):
    group: DataGroup
    window: Window
    load: Load
    stays: bool
    """True for index backfill at a confirmed time, which needs no undo record."""


class _Build(msgspec.Struct, array_like=True, frozen=True):
    """A backfill step from ``position``, a label index key. None marks the index as ready."""

    group: DataGroup
    window: Window
    index: IndexDefinition
    position: bytes | None


class _BuildSmall(msgspec.Struct, array_like=True, frozen=True):
    """Builds, in one log entry, those of the first ``indexes`` that need only a few local entries.

    The response says for each index that was tried whether it is built.
    """

    group: DataGroup
    window: Window
    indexes: list[IndexDefinition]


class _Enter(msgspec.Struct, array_like=True, frozen=True):
    group: DataGroup
    mode: Mode
    applied: Timestamp
    empties: bool


class _Done(msgspec.Struct, array_like=True, frozen=True):
    """A response: the applied log ``index``, and unique keys to route to their own partitions."""

    index: int
    owners: list[Pair] = []
    position: bytes | None = None


_Built = Annotated[list[bool], msgspec.Meta(min_length=1)]

_encode: Final = msgspec.msgpack.Encoder().encode
_decode_head: Final = msgspec.msgpack.Decoder(_Head).decode
_decode_undo: Final = msgspec.msgpack.Decoder(_Undo).decode

_TAKE: Final = Method("follow.take", _Take, _Done)
_BUILD: Final = Method("follow.build", _Build, _Done)
_BUILD_SMALL: Final[Method[_BuildSmall, _Built]] = Method(
    "follow.build_small", _BuildSmall, Codec.msgpack(_Built)
)
_ENTER: Final = Method("follow.enter", _Enter, EMPTY)


class StandbyPartitions:
    """Sends and serves the standby RPCs of partitions. Any failed request may be retried."""

    def __init__(
        self, partitions: IngestPartitions, router: Router, engine: Engine, clock: HybridClock
    ) -> None:
        self.partitions = partitions.partitions
        self._groups = self.partitions.groups
        self._partitions = partitions
        self._router = router
        self._engine = engine
        self._clock = clock
        partitions.serve(_TAKE, self._serve_take)
        partitions.serve(_BUILD, self._serve_build)
        partitions.serve(_BUILD_SMALL, self._serve_build_small)
        partitions.serve(_ENTER, self._serve_enter)

    # Windows.

    async def take(
        self, window: Window, loads: Loads, *, stays: bool = False
    ) -> dict[GroupId, int]:
        """Apply ``loads`` and return the resulting log index of each group."""
        indexes: dict[GroupId, int] = {}
        owners = Loads(window, self.partitions)

        async def in_order(group: GroupId) -> None:
            for load in loads.of[group]:
                done = await self._partitions.ask(group, _TAKE, _Take(group, window, load, stays))
                indexes[group] = done.index
                for pair in done.owners:
                    owners.add_pair(pair)

        await all_of(map(in_order, sorted(loads.of)))
        return indexes | await self.take(window, owners) if owners.of else indexes

    async def indexes(self, window: Window) -> dict[GroupId, int]:
        """Return the current applied index of each group."""
        nothing = Loads(window, self.partitions)
        nothing.of = {group: [Load()] for group in self._groups}
        return await self.take(window, nothing)

    async def _serve_take(self, peer: NodeId, request: _Take) -> _Done:
        replica, evaluation = self._following(request.group, request.window)
        if not request.load.size:
            await confirm(replica)
            return _Done(replica.applied)
        prefix = keys.group_prefix(request.group)
        if any(key[:2] != prefix or key[2] not in _SENT for key, _ in request.load.pairs):
            raise InvalidRequest("these keys do not belong to this partition")
        head = _admitted(evaluation, request.window)
        own, owners = _parted(self._derived(evaluation, request.load.versions))
        replica.require_room()
        draft = self._draft(replica)
        undo = _write(draft, evaluation, own + request.load.pairs)
        if not request.stays:
            draft.put(_undo_key(request.group, head.upto, head.undos), _encode(undo))
            head = _Head(head.upto, head.undos + 1)
        _move_head(draft, evaluation, head)
        await replica.propose(draft, within(TIMEOUT_S))
        return _Done(draft.index, owners)

    def _derived(self, evaluation: Evaluation, versions: list[Version]) -> list[Pair]:
        """Derive the pairs of ``versions``. Earlier loads are applied, as each one is awaited."""
        pairs: list[Pair] = []
        latest: dict[Digest, tuple[Timestamp, bytes]] = {}
        for one in versions:
            key = keys.entity(evaluation.group, one.entity)
            before = latest.get(key) or mvcc.read_at(self._engine, key, one.written - 1)
            lived = before if before is not None and before[1] else None
            pairs += derived_of(one, lived, evaluation, self.partitions)
            latest[key] = one.written, one.record
        return pairs

    def _following(self, group: GroupId, window: Window) -> tuple[Replica, Evaluation]:
        replica, evaluation = self._router.leading(group)
        if (evaluation.mode.name, evaluation.mode.turn) != ("following", window.turn):
            raise Conflict("this cluster is no longer a standby")
        return replica, evaluation

    def _draft(self, replica: Replica) -> Draft:
        draft = replica.draft()
        draft.advance(self._clock.now())
        return draft

    # Indexes.

    async def build(self, turn: int, at: Timestamp, indexes: list[IndexDefinition]) -> None:
        """Backfill indexes as of ``at``, the end of the last window.

        Entries get that timestamp, since a later one would hide what the next windows write.
        """
        window = Window(turn, at, at + 1)
        for group in self._groups:
            for index in await self._build_small(group, window, indexes):
                await self._build_in_steps(group, window, index)

    async def _build_small(
        self, group: GroupId, window: Window, indexes: list[IndexDefinition]
    ) -> list[IndexDefinition]:
        """Build the indexes that are small in this partition, and return the others."""
        built: list[bool] = []
        while some := indexes[len(built) : len(built) + BUILD_INDEXES]:
            response = await self._partitions.ask(
                group, _BUILD_SMALL, _BuildSmall(group, window, some)
            )
            built += response
        return [one for one, is_built in zip(indexes, built, strict=False) if not is_built]

    async def _build_in_steps(self, group: GroupId, window: Window, index: IndexDefinition) -> None:
        position: bytes | None
        for start in _starts(group, index):
            position = start
            while position is not None:
                step = _Build(group, window, index, position)
                done = await self._partitions.ask(group, _BUILD, step)
                owners, position = Loads(window, self.partitions), done.position
                for pair in done.owners:
                    owners.add_pair(pair)
                await self.take(window, owners, stays=True)
        await self._partitions.ask(group, _BUILD, _Build(group, window, index, None))

    async def _serve_build_small(self, peer: NodeId, request: _BuildSmall) -> _Built:
        group, window = request.group, request.window
        replica, evaluation = self._following(group, window)
        head = _admitted(evaluation, window)
        built, ready, own, read = [], [], [], 0
        for index in request.indexes:
            known = evaluation.definition(index.id)
            if known is not None and known.state > IndexState.BUILDING:
                built.append(True)
                continue
            steps = [
                self._entries(_Build(group, window, index, it)) for it in _starts(group, index)
            ]
            pairs = [pair for found, _ in steps for pair in found]
            is_whole = all(position is None for _, position in steps)
            built.append(is_whole and not (index.unique and pairs))
            if built[-1]:
                ready.append(
                    msgspec.structs.replace(index, state=IndexState.READY, since=window.upto)
                )
                own += pairs
            read += len(pairs)
            if read >= BUILD_ENTITIES or not is_whole:
                break
        replica.require_room()
        draft = self._draft(replica)
        draft.define(*ready)
        _write(draft, evaluation, own)
        _move_head(draft, evaluation, head)
        await replica.propose(draft, within(TIMEOUT_S))
        return built

    async def _serve_build(self, peer: NodeId, request: _Build) -> _Done:
        replica, evaluation = self._following(request.group, request.window)
        known = evaluation.definition(request.index.id)
        if known is not None and known.state > IndexState.BUILDING:
            await confirm(replica)
            return _Done(replica.applied)
        head = _admitted(evaluation, request.window)
        pairs, position = self._entries(request)
        own, owners = _parted(pairs)
        replica.require_room()
        draft = self._draft(replica)
        state = IndexState.READY if request.position is None else IndexState.BUILDING
        if known is None or known.state < state:
            draft.define(
                msgspec.structs.replace(request.index, state=state, since=request.window.upto)
            )
        _write(draft, evaluation, own)
        _move_head(draft, evaluation, head)
        await replica.propose(draft, within(TIMEOUT_S))
        return _Done(draft.index, owners, position)

    def _entries(self, asked: _Build) -> tuple[list[Pair], bytes | None]:
        """Return the index entries of the next entities with the label, and the next position."""
        if asked.position is None:
            return [], None
        group, at, position = asked.group, asked.window.after, asked.position
        end = keys.after(keys.label_prefix(group, position[3], asked.index.label))
        found = list(islice(mvcc.scan_at(self._engine, position, end, at), BUILD_ENTITIES))
        built = [asked.index]
        layout = maintained(built), unique_indexes(built), self.partitions, edge_indexes(built)
        pairs = [
            (keys.versioned(key, at), value)
            for entity in (user_key[-ID_BYTES:] for user_key, _, _ in found)
            if (version := mvcc.read_at(self._engine, keys.entity(group, entity), at))
            for key, value in entries_of(group, entity, version[1], *layout)
            if key[2:3] != keys.LABEL
        ]
        return pairs, found[-1][0] + keys.ALL_VERSIONS if len(found) == BUILD_ENTITIES else None

    # Modes.

    async def enter(self, mode: Mode, applied: Timestamp, *, empties: bool = False) -> None:
        """Wait until every log has ``mode`` or a later one, with windows after ``applied`` undone.

        This server's clock is then above every timestamp that the partitions closed before.
        """
        await all_of(
            self._partitions.ask(group, _ENTER, _Enter(group, mode, applied, empties))
            for group in self._groups
        )

    async def _serve_enter(self, peer: NodeId, request: _Enter) -> None:
        while True:
            replica, evaluation = self._router.leading(request.group)
            if evaluation.mode.turn >= request.mode.turn:
                await confirm(replica)
                return
            if request.empties and evaluation.is_writing:
                raise Conflict("a transaction is not decided yet")
            head, draft = _head(evaluation), self._draft(replica)
            if head.undos and head.upto > request.applied:
                _undo_last(draft, evaluation, head)
            else:
                draft.enter(request.mode)
                _move_head(draft, evaluation, _Head())
                for table in _EMPTIED if request.empties else ():
                    prefix = keys.table_prefix(request.group, table)
                    draft.clear(prefix, keys.after(prefix))
            await replica.propose(draft, within(TIMEOUT_S))


def _starts(group: GroupId, index: IndexDefinition) -> list[bytes]:
    """Return the first backfill position for each kind of entity that gets entries."""
    kinds = () if has_rule(index) and not index.unique else kinds_of(index)
    return [keys.label_prefix(group, kind, index.label) for kind in kinds]


def _parted(pairs: list[Pair]) -> tuple[list[Pair], list[Pair]]:
    """Split pairs into the partition's own and unique keys."""
    owners = [pair for pair in pairs if pair[0][2:3] == keys.UNIQUE]
    return [pair for pair in pairs if pair[0][2:3] != keys.UNIQUE] if owners else pairs, owners


def _write(draft: Draft, evaluation: Evaluation, pairs: list[Pair]) -> _Undo:
    undo: _Undo = {}
    new: list[bytes] = []
    for key, value in pairs:
        if key[2] not in _REPLACED:
            new += key, value
            undo[key] = None
            continue
        there = evaluation.plain(key)
        if key[2:3] != keys.UNIQUE or _is_owed(evaluation, key, value, there):
            undo.setdefault(key, there)
            draft.put(key, value)
    draft.load(new)
    return undo


def _is_owed(evaluation: Evaluation, key: bytes, owner: bytes, there: bytes | None) -> bool:
    """A transaction may move a unique key between vertices. The new owner wins in either order."""
    index = evaluation.definition(index_of(key[3:]))
    return (index is None or index.state < IndexState.DROPPING) and bool(owner or not there)


def _head(evaluation: Evaluation) -> _Head:
    value = evaluation.plain(keys.state(evaluation.group, _HEAD))
    return _Head() if value is None else _decode_head(value)


def _admitted(evaluation: Evaluation, window: Window) -> _Head:
    """Return the partition's head for ``window``. Raises Conflict if the window is stale."""
    head = _head(evaluation)
    if head.upto > window.upto or evaluation.horizon > window.after:
        raise Conflict("this window is over")
    return head if head.upto == window.upto else _Head(window.upto)


def _move_head(draft: Draft, evaluation: Evaluation, head: _Head) -> None:
    before = _head(evaluation)
    if before.upto != head.upto:
        for number in range(before.undos):
            draft.delete(_undo_key(evaluation.group, before.upto, number))
    draft.put(keys.state(evaluation.group, _HEAD), _encode(head))


def _undo_key(group: GroupId, upto: Timestamp, number: int) -> bytes:
    return keys.state(group, _UNDO + upto.to_bytes(8, "big") + number.to_bytes(4, "big"))


def _undo_last(draft: Draft, evaluation: Evaluation, head: _Head) -> None:
    last = _undo_key(evaluation.group, head.upto, head.undos - 1)
    undo = evaluation.plain(last)
    assert undo is not None
    for key, before in _decode_undo(undo).items():
        if before is None:
            draft.delete(key)
        else:
            draft.put(key, before)
    draft.delete(last)
    _move_head(draft, evaluation, _Head(head.upto, head.undos - 1))
