"""Index catalog: the property index definitions that the meta group replicates.

Creating and dropping an index are commands in the meta group's log. Every server has a replica of
that group, so the catalog is local everywhere. Each partition builds or clears its own part
(``index_backfill.py``). The meta leader polls their progress and advances a definition once all
have finished: BUILDING becomes READY, and a DROPPING definition is deleted.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Any, Final, Literal

import msgspec

from cluster_core.catalog.duplicates import Duplicate, decode_duplicates, duplicates_key
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.deadlines import Ticker, within
from cluster_core.common.status import IndexStatus
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import InvalidRequest, KotobaError, NotFound, TooLarge
from cluster_core.graph.cid import cid_text
from cluster_core.graph.indexes import IndexDefinition, IndexState, decode_definition
from cluster_core.graph.operations import CreateNode
from cluster_core.graph.validation import check_operation
from cluster_core.graph.values import Problem, invalid
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys

__all__ = ["INDEXES_MAX", "LAST_INDEX_STATE", "IndexTable", "declare_in", "drop_in", "path_of"]

log = logging.getLogger("kotoba.indexes")

INDEXES_MAX: Final = 64
"""Each index adds a check to every write with its label, and an entry for each such entity."""

ADVANCE_EVERY_S: Final = 0.1
"""Interval between progress polls. None are sent while no index is changing."""

ASK_TIMEOUT_S: Final = 1.0

LAST_INDEX_STATE: Final = b"index-id"
"""Name of the meta group's state that holds the last index id assigned."""

_STATE_NAMES: Final[dict[IndexState, Literal["building", "ready", "dropping", "gone"]]] = {
    IndexState.BUILDING: "building",
    IndexState.READY: "ready",
    IndexState.DROPPING: "dropping",
    IndexState.GONE: "gone",
}

Progress = dict[GroupId, dict[int, tuple[int, Timestamp]]]
"""The state of each index and its timestamp, by group and index id."""


class _Change(msgspec.Struct, array_like=True, frozen=True):
    label: str
    property: str
    drop: bool = False
    unique: tuple[str, ...] = ()
    name: str = ""
    for_relationships: bool = False


class _Changed(msgspec.Struct, array_like=True, frozen=True):
    """The response to a change. ``changed`` is False if the index already existed."""

    definition: IndexDefinition
    changed: bool


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_change: Final = msgspec.msgpack.Decoder(_Change).decode
_decode_changed: Final = msgspec.msgpack.Decoder(_Changed).decode
_decode_table: Final = msgspec.msgpack.Decoder(list[IndexDefinition]).decode
_decode_all_duplicates: Final = msgspec.msgpack.Decoder(list[tuple[int, Duplicate]]).decode
_decode_progress: Final = msgspec.msgpack.Decoder(Progress).decode


class IndexTable:
    """Reads and changes the index catalog, and tracks the backfill across all partitions."""

    def __init__(
        self, meta: MetaGroup, router: Router, config: ClusterConfig, partition_count: int
    ) -> None:
        self._meta = meta
        self._router = router
        self._config = config
        self._groups = range(1, partition_count + 1)
        self._seen: tuple[int, tuple[IndexDefinition, ...]] = (-1, ())
        self._ready: tuple[IndexDefinition, ...] = ()
        meta.serve("index.change", self._serve_change)
        meta.serve("index.table", self._serve_table)
        router.rpc.handle("index.progress", self._serve_progress)
        router.rpc.handle("index.twins", self._serve_duplicates)

    # Local state.

    def known(self) -> tuple[IndexDefinition, ...]:
        """Return the definitions in the local meta replica: the same object until they change."""
        replica = self._meta.replica
        if replica is None:
            return ()
        if self._seen[0] != replica.applied:
            found = tuple(decode_definition(value) for _, value in replica.table(keys.INDEX))
            before = self._seen[1]
            self._seen = (replica.applied, before if found == before else found)
            self._ready = tuple(
                one for one in found if one.state is IndexState.READY and not one.unique
            )
        return self._seen[1]

    def ready(self) -> tuple[IndexDefinition, ...]:
        """Return the indexes that queries may use at or above their ``since``."""
        self.known()
        return self._ready

    async def unique(
        self, label: str, names: Collection[str], deadline: float
    ) -> IndexDefinition | None:
        """Return the unique index on ``label`` and ``names``, unless it is being dropped.

        Asks the meta leader if the index is not known to be ready here.
        """
        wanted = (label, tuple(sorted(names)))
        found = _unique_among(self.known(), wanted)
        if found is None or found.state is not IndexState.READY:
            answer = await self._meta.ask("index.table", b"", deadline)
            found = _unique_among(_decode_table(answer), wanted)
        return found

    # Client requests.

    async def declare(
        self,
        label: str,
        names: Collection[str],
        deadline: float,
        *,
        unique: bool = False,
        name: str = "",
        for_relationships: bool = False,
    ) -> tuple[IndexStatus, IndexDefinition | None]:
        """Declare an index and start its backfill. If the same index or one with this ``name``
        exists, nothing changes, and the second value is that definition.

        Raises InvalidRequest for names that no entity can have, and TooLarge at INDEXES_MAX.
        """
        _check_names(label, names, self._config.limits)
        change = msgspec.structs.replace(
            _named(label, names, unique), name=name, for_relationships=for_relationships
        )
        changed = await self._change(change, deadline)
        (status,) = await self._statuses([changed.definition])
        return status, None if changed.changed else changed.definition

    async def drop(
        self, label: str, names: Collection[str], deadline: float, *, unique: bool = False
    ) -> IndexStatus:
        """Drop an index: queries stop using it, and its entries are deleted. Raises NotFound."""
        change = msgspec.structs.replace(_named(label, names, unique), drop=True)
        changed = await self._change(change, deadline)
        (status,) = await self._statuses([changed.definition])
        return status

    async def statuses(self, deadline: float) -> list[IndexStatus]:
        """Return the status of all declared indexes, sorted by label and property."""
        return [status for _, status in await self.declared(deadline)]

    async def declared(self, deadline: float) -> list[tuple[IndexDefinition, IndexStatus]]:
        """As :meth:`statuses`, each with its definition."""
        answer = await self._meta.ask("index.table", b"", deadline)
        found = sorted(_decode_table(answer), key=lambda one: (one.label, one.property, one.id))
        return list(zip(found, await self._statuses(found), strict=True))

    async def newest(self, deadline: float) -> list[IndexDefinition]:
        """The definitions as the leader of the meta group has them."""
        return _decode_table(await self._meta.ask("index.table", b"", deadline))

    async def require_no_duplicates(self, index: IndexDefinition) -> None:
        """Raise InvalidRequest, with examples, if the index has duplicates."""
        duplicates = (await self._duplicates([index])).get(index.id)
        if duplicates:
            pairs = "; ".join(" and ".join(map(cid_text, pair)) for pair in duplicates[:3])
            why = f"nodes have the same {' and '.join(index.unique)}, and the index is not ready: "
            raise invalid([{"where": "key", "why": why + pairs}])

    async def _change(self, change: _Change, deadline: float) -> _Changed:
        return _decode_changed(await self._meta.ask("index.change", _encode(change), deadline))

    async def _statuses(self, definitions: list[IndexDefinition]) -> list[IndexStatus]:
        moving = any(one.state is not IndexState.READY for one in definitions)
        progress = await self._progress() if moving else {}
        duplicates = await self._duplicates(
            [one for one in definitions if _may_have_duplicates(one)]
        )
        return [self._status(one, progress, duplicates.get(one.id, [])) for one in definitions]

    def _status(
        self, definition: IndexDefinition, progress: Progress, duplicates: list[Duplicate]
    ) -> IndexStatus:
        goal = IndexState.GONE if definition.state is IndexState.DROPPING else IndexState.READY
        ready = definition.state is IndexState.READY
        return IndexStatus(
            label=definition.label,
            property=definition.property,
            state="conflicted" if duplicates else _STATE_NAMES[definition.state],
            partitions_done=len(self._groups)
            if ready
            else len(self._at_goal(definition.id, goal, progress)),
            partition_count=len(self._groups),
            since=definition.since if ready else None,
            unique=bool(definition.unique),
            properties=definition.unique,
            twins=duplicates,
        )

    def _at_goal(
        self, index: int, goal: IndexState, progress: Progress
    ) -> list[tuple[int, Timestamp]]:
        states = [progress.get(group, {}).get(index, (0, 0)) for group in self._groups]
        return [state for state in states if state[0] == goal]

    # At the meta leader.

    async def _serve_change(self, peer: NodeId, body: bytes) -> bytes:
        change = _decode_change(body)
        replica, evaluation = self._meta.leading()
        if evaluation.mode.name != "open":
            raise evaluation.mode.refusal()
        before = _declared(evaluation, change)
        if change.drop and before is None:
            await confirm(replica)
            kind = "unique index" if change.unique else "index"
            raise NotFound(f"there is no {kind} on {path_of(change)}")
        if before is not None and not change.drop:
            await confirm(replica)
            return _encode(_Changed(before, False))
        if before is None and len(evaluation.definitions) >= INDEXES_MAX:
            await confirm(replica)
            raise TooLarge(f"at most {INDEXES_MAX} indexes are allowed", limit=INDEXES_MAX)
        draft = self._meta.draft(replica)
        if before is None:
            index = _next_id(draft, evaluation)
            definition = IndexDefinition(
                index,
                change.label,
                change.property,
                IndexState.BUILDING,
                draft.timestamp,
                change.unique,
                change.name,
                change.for_relationships,
            )
        else:
            definition = _moved(before, IndexState.DROPPING, draft.timestamp)
        draft.define(definition)
        await self._meta.propose(replica, draft)
        return _encode(_Changed(definition, True))

    async def _serve_table(self, peer: NodeId, body: bytes) -> bytes:
        replica, evaluation = self._meta.leading()
        definitions = list(evaluation.definitions.values())
        await confirm(replica)
        return _encode(definitions)

    async def run(self) -> None:
        """Advance the definitions while this server leads the meta group, until cancelled."""
        looks = Ticker(ADVANCE_EVERY_S)
        while True:
            await looks.next()
            try:
                await self._advance()
            except KotobaError as error:
                log.debug("advancing the indexes failed and will be retried: %s", error.detail)

    async def _advance(self) -> None:
        """Poll the partitions and advance finished indexes. Applied state is permanent, so the
        report of any replica counts, even that of a deposed leader.
        """
        replica = self._meta.replica
        if replica is None or replica.evaluation is None:
            return
        definitions = replica.evaluation.definitions.values()
        moving = [one for one in definitions if one.state is not IndexState.READY]
        if moving:
            await self._move(moving, await self._progress())

    async def _move(self, moving: list[IndexDefinition], progress: Progress) -> None:
        replica, evaluation = self._meta.leading()
        draft = self._meta.draft(replica)
        for seen in moving:
            definition = evaluation.definitions.get(seen.id)
            if definition is not seen:
                continue  # it was changed while the partitions were asked
            if definition.state is IndexState.BUILDING:
                done = self._at_goal(definition.id, IndexState.READY, progress)
                if len(done) == len(self._groups):
                    since = max(since for _, since in done)
                    draft.define(_moved(definition, IndexState.READY, since))
                    log.info("the index on %s is ready", path_of(definition))
            else:
                gone = self._at_goal(definition.id, IndexState.GONE, progress)
                if len(gone) == len(self._groups):
                    draft.undefine(definition.id)
        if draft:
            await self._meta.propose(replica, draft)

    # Progress.

    async def _progress(self) -> Progress:
        """Return the progress that the replicas on all reachable servers have applied."""
        rpc, soon = self._router.rpc, within(ASK_TIMEOUT_S)
        asked = [
            rpc.request(peer, "index.progress", b"", deadline=soon) for peer in sorted(rpc.peers)
        ]
        answers = await asyncio.gather(*asked, return_exceptions=True)
        found = [self._progress_here()]
        for answer in answers:
            if isinstance(answer, bytes):
                with suppress(*UNREADABLE):
                    found.append(_decode_progress(answer))
            elif not isinstance(answer, KotobaError):
                raise answer
        return _furthest(found)

    def _progress_here(self) -> Progress:
        return {
            group: {
                one.id: (one.state, one.since)
                for _, value in replica.table(keys.INDEX)
                for one in (decode_definition(value),)
            }
            for group, replica in self._router.host.replicas.items()
            if group != META_GROUP and replica.failed is None
        }

    async def _serve_progress(self, peer: NodeId, body: bytes) -> bytes:
        return _encode(self._progress_here())

    async def _duplicates(self, definitions: list[IndexDefinition]) -> dict[int, list[Duplicate]]:
        """Collect the duplicates that partition leaders have stored for these unique indexes."""
        found: dict[int, list[Duplicate]] = {}
        if not definitions:
            return found
        rpc, soon = self._router.rpc, within(ASK_TIMEOUT_S)
        asked = [rpc.request(peer, "index.twins", b"", deadline=soon) for peer in sorted(rpc.peers)]
        answers = await asyncio.gather(*asked, return_exceptions=True)
        for answer in [self._duplicates_here(), *answers]:
            if isinstance(answer, bytes):
                with suppress(*UNREADABLE):
                    for index, pair in _decode_all_duplicates(answer):
                        found.setdefault(index, []).append(pair)
            elif not isinstance(answer, KotobaError):
                raise answer
        return found

    def _duplicates_here(self) -> bytes:
        building = [one for one in self.known() if _may_have_duplicates(one)]
        return _encode(
            [
                (one.id, pair)
                for group in self._router.led_here()
                for one in building
                for pair in self._duplicates_of(group, one.id)
            ]
        )

    def _duplicates_of(self, group: GroupId, index: int) -> list[Duplicate]:
        _, evaluation = self._router.leading(group)
        value = evaluation.plain(duplicates_key(group, index))
        return decode_duplicates(value) if value else []

    async def _serve_duplicates(self, peer: NodeId, body: bytes) -> bytes:
        return self._duplicates_here()


def declare_in(
    draft: Draft, evaluation: Evaluation, like: IndexDefinition
) -> IndexDefinition | None:
    """Declare an index ``like`` this one as part of a meta group draft.

    Returns None if it already exists.
    """
    if _declared(evaluation, _Change(like.label, like.property, unique=like.unique)) is not None:
        return None
    named = msgspec.structs.replace(like, id=_next_id(draft, evaluation))
    definition = _moved(named, IndexState.BUILDING, draft.timestamp)
    draft.define(definition)
    return definition


def drop_in(draft: Draft, definition: IndexDefinition) -> None:
    """Drop a declared index as part of a meta group draft."""
    draft.define(_moved(definition, IndexState.DROPPING, draft.timestamp))


def _next_id(draft: Draft, evaluation: Evaluation) -> int:
    key = keys.state(META_GROUP, LAST_INDEX_STATE)
    index = int.from_bytes(evaluation.plain(key) or b"", "big") + 1
    draft.put(key, index.to_bytes(4, "big"))
    return index


def _unique_among(
    definitions: Iterable[IndexDefinition], wanted: tuple[str, tuple[str, ...]]
) -> IndexDefinition | None:
    alive = [one for one in definitions if one.state < IndexState.DROPPING]
    return next((one for one in alive if (one.label, one.unique) == wanted), None)


def _may_have_duplicates(definition: IndexDefinition) -> bool:
    return bool(definition.unique) and definition.state is IndexState.BUILDING


def _named(label: str, names: Collection[str], unique: bool) -> _Change:
    """Build the change for an index on ``names``. Raises InvalidRequest."""
    ordered = tuple(sorted(set(names)))
    if not ordered or len(ordered) < len(names):
        raise invalid([{"where": "properties", "why": "must be distinct and not empty"}])
    if len(ordered) > 1 and not unique:
        why = "an index is on one property, unless it is unique"
        raise invalid([{"where": "properties", "why": why}])
    return _Change(label, ordered[0], unique=ordered if unique else ())


def path_of(index: _Change | IndexDefinition) -> str:
    """Return the display name, such as Person.email or Person.(country, number)."""
    several = len(index.unique) > 1
    return f"{index.label}.({', '.join(index.unique)})" if several else _path(index)


def _path(index: _Change | IndexDefinition) -> str:
    return f"{index.label}.{index.property}"


def _check_names(label: str, names: Collection[str], limits: LimitConfig) -> None:
    """Raise InvalidRequest unless an entity may have this label and these property names."""
    try:
        check_operation(CreateNode((label,), dict.fromkeys(names)), limits)
    except InvalidRequest as error:
        fields = {"labels.0": "label", "properties": "property"}
        problems: list[Problem] = [
            {"where": fields.get(problem["where"], problem["where"]), "why": problem["why"]}
            for problem in error.extra["errors"]
        ]
        raise invalid(problems) from None


def _declared(evaluation: Evaluation, change: _Change) -> IndexDefinition | None:
    """Return the index with this label and property, or this name, unless it is being dropped."""
    wanted = (change.label, change.property, change.unique)
    for definition in evaluation.definitions.values():
        named = (definition.label, definition.property, definition.unique) == wanted
        named = named or (bool(change.name) and change.name == definition.name)
        if named and definition.state in (IndexState.BUILDING, IndexState.READY):
            return definition
    return None


def _moved(definition: IndexDefinition, state: IndexState, since: Timestamp) -> IndexDefinition:
    return msgspec.structs.replace(definition, state=state, since=since)


def _furthest(answers: Iterable[Progress]) -> Progress:
    """Merge progress reports. States only move forward, so the furthest is the newest."""
    furthest: dict[GroupId, dict[int, tuple[int, Timestamp]]] = {}
    for answer in answers:
        for group, states in answer.items():
            known: dict[int, Any] = furthest.setdefault(group, {})
            for index, state in states.items():
                known[index] = max(state, known.get(index, state))
    return furthest
