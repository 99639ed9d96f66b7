"""Index build progress: collects from all servers how far each partition is with an index.

Applied state is permanent, so the report of any replica counts, even that of a deposed leader.
Requests name the indexes that they ask about. An empty request, from an older server, means all.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Annotated, Final, Literal, TypeVar

import msgspec

from cluster_core.catalog.duplicates import Duplicate, stored_duplicates
from cluster_core.common.deadlines import left_ms, within
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.status import IndexStatus
from cluster_core.common.time_slice import TimeSlice
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp
from cluster_core.common.versions import MANY_INDEXES
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    decode_definition,
    has_rule,
    name_of,
)
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router
from cluster_core.storage import keys

__all__ = ["ASKED_MAX", "IndexProgress"]

ASK_TIMEOUT_S: Final = 1.0

LIFT_WAIT_S: Final = 5.0
"""The longest wait for the partitions to stop enforcing a dropped constraint."""
LIFT_POLL_S: Final = 0.02

ASKED_MAX: Final = 128
"""Indexes in one request. Each costs a read in every partition."""

_READS_PER_TURN: Final = 512

_STATE_NAMES: Final[dict[IndexState, Literal["building", "ready", "dropping", "gone"]]] = {
    IndexState.BUILDING: "building",
    IndexState.READY: "ready",
    IndexState.DROPPING: "dropping",
    IndexState.GONE: "gone",
}

_States = dict[GroupId, dict[int, tuple[int, Timestamp]]]
"""The state of each index and its timestamp, by group and index id."""

Scanned = list[tuple[int, GroupId, float]]
"""The fraction of a partition that the backfill of an index has covered."""

Violations = list[tuple[int, str]]
"""The ids of constraints that existing entities violate, each with a description."""

_IndexId = Annotated[int, msgspec.Meta(ge=0, lt=1 << 32)]
_T = TypeVar("_T")

_encode: Final = msgspec.msgpack.Encoder().encode
_decode_ids: Final = msgspec.msgpack.Decoder(list[_IndexId]).decode
_decode_states: Final = msgspec.msgpack.Decoder(_States).decode
_decode_retired: Final = msgspec.msgpack.Decoder(list[tuple[int, GroupId]]).decode
_decode_scanned: Final = msgspec.msgpack.Decoder(Scanned).decode
_decode_violations: Final = msgspec.msgpack.Decoder(Violations).decode
_decode_all_duplicates: Final = msgspec.msgpack.Decoder(list[tuple[int, Duplicate]]).decode


class IndexProgress:
    """Sends and serves requests for the progress of indexes that are being built or dropped."""

    def __init__(self, router: Router, engine: Engine, partition_count: int) -> None:
        self.scanned_here: Callable[[], Scanned] = list
        """Set by this server's backfill, like ``violations_here``."""
        self.violations_here: Callable[[], Violations] = list
        self._router = router
        self._engine = engine
        self._partition_count = partition_count
        self._handlers: dict[str, Callable[[NodeId, bytes], Awaitable[bytes]]] = {
            "index.progress": self._serve_states,
            "index.declared": self._serve_declared,
            "index.retired": self._serve_retired,
            "index.scanned": self._serve_scanned,
            "index.twins": self._serve_duplicates,
            "index.violations": self._serve_violations,
        }
        for method, handler in self._handlers.items():
            router.rpc.handle(method, handler)

    async def statuses(self, definitions: Sequence[IndexDefinition]) -> list[IndexStatus]:
        """Return the status of each index. Indexes are built oldest first, so only the oldest
        :data:`ASKED_MAX` unfinished ones are asked for their progress.
        """
        changing = [one for one in definitions if one.state is not IndexState.READY]
        if not changing:
            return list(map(self.status, definitions))
        asked = sorted(changing, key=lambda one: one.id)[:ASKED_MAX]
        scanned = await self._scanned()  # first, so that a partition that finishes is not missed
        done, duplicates = await asyncio.gather(self._done(asked), self.duplicates(changing))
        violations = await self._violations(changing)
        partly: dict[int, dict[GroupId, float]] = {}
        for index, group, fraction in scanned:
            if group not in done.get(index, ()) and 0 < fraction <= 1:
                partly.setdefault(index, {})[group] = fraction
        return [
            self.status(
                one,
                len(done.get(one.id, ())),
                sum(partly.get(one.id, {}).values()),
                duplicates.get(one.id, ()),
                violations.get(one.id),
            )
            for one in definitions
        ]

    def status(
        self,
        definition: IndexDefinition,
        done: int = 0,
        partly_done: float = 0.0,
        duplicates: Sequence[Duplicate] = (),
        violation: str | None = None,
    ) -> IndexStatus:
        """Return the status of an index, given its progress in partitions."""
        count, ready = self._partition_count, definition.state is IndexState.READY
        percent = 100.0 if ready else 0.0
        if definition.state is IndexState.BUILDING:
            percent = min(round(100 * (done + partly_done) / count, 1), 99.9)
        return IndexStatus(
            label=definition.label,
            property=definition.property,
            state="conflicted" if duplicates or violation else _STATE_NAMES[definition.state],
            partitions_done=count if ready else done,
            partition_count=count,
            since=definition.since if ready else None,
            unique=bool(definition.unique),
            properties=definition.unique or definition.composite,
            twins=list(duplicates),
            population_percent=percent,
            name=name_of(definition),
            kind=definition.kind,
            for_relationships=definition.for_relationships,
            property_type=definition.property_type or None,
            violation=violation,
        )

    async def finished(self, changing: Sequence[IndexDefinition]) -> dict[int, Timestamp]:
        """Return the indexes that all partitions have built or cleared, with the latest time.

        Other servers are asked only about those that the partitions led here have finished.
        """
        for group in self._router.led_here():
            own = self._router.leading(group)[1].definitions
            changing = [it for it in changing if it.id in own and own[it.id].state is _goal(it)]
        if not changing:
            return {}
        return {
            index: max(times.values())
            for index, times in (await self._done(changing)).items()
            if len(times) == self._partition_count
        }

    async def duplicates(self, indexes: Sequence[IndexDefinition]) -> dict[int, list[Duplicate]]:
        """Collect the duplicates that partition leaders have stored for these indexes."""
        ids = {one.id for one in indexes if one.unique and one.state is IndexState.BUILDING}
        found: dict[int, list[Duplicate]] = {}
        if ids:
            for answer in await self._ask_all("index.twins", [], _decode_all_duplicates):
                for index, pair in answer:
                    if index in ids:
                        found.setdefault(index, []).append(pair)
        return found

    async def _violations(self, indexes: Sequence[IndexDefinition]) -> dict[int, str]:
        """Return one violation of each of these constraints whose validation has found any."""
        ids = {one.id for one in indexes if has_rule(one) and one.state is IndexState.BUILDING}
        answers = await self._ask_all("index.violations", [], _decode_violations) if ids else []
        return {index: text for answer in answers for index, text in answer if index in ids}

    async def retired(self, ids: list[int]) -> set[int]:
        """Return those of the dropped unique indexes on which no lookup can rely any more."""
        groups: dict[int, set[GroupId]] = {index: set() for index in ids}
        for answer in await self._ask_all("index.retired", ids, _decode_retired):
            for index, group in answer:
                groups.get(index, set()).add(group)
        return {index for index in ids if len(groups[index]) == self._partition_count}

    async def await_lifted(self, index: int, deadline: float) -> None:
        """Wait until no partition enforces a dropped constraint, unless one is slow or down."""
        lifted: set[GroupId] = set()
        with suppress(TimeoutError):
            async with asyncio.timeout(min(LIFT_WAIT_S, left_ms(deadline) / 2_000)):
                while len(lifted) < self._partition_count:
                    await asyncio.sleep(LIFT_POLL_S)
                    lifted.update(
                        group
                        for answer in await self._ask_all("index.progress", [index], _decode_states)
                        for group, states in answer.items()
                        if index in states and states[index][0] >= IndexState.DROPPING
                    )

    async def await_forgotten(self, index: int, deadline: float) -> None:
        """Wait until every server's catalog has dropped an index, unless one is slow or down."""
        with suppress(TimeoutError):
            async with asyncio.timeout(min(LIFT_WAIT_S, left_ms(deadline) / 2_000)):
                while any(await self._ask_all("index.declared", [index], _decode_ids)):  # noqa: ASYNC110
                    await asyncio.sleep(LIFT_POLL_S)

    async def _done(
        self, changing: Sequence[IndexDefinition]
    ) -> dict[int, dict[GroupId, Timestamp]]:
        """Return, for each index, the partitions that have built or cleared it, and when."""
        goals = {one.id: _goal(one) for one in changing}
        done: dict[int, dict[GroupId, Timestamp]] = {}
        for answer in await self._ask_all("index.progress", list(goals), _decode_states):
            for group in range(1, self._partition_count + 1):
                for index, (state, since) in answer.get(group, {}).items():
                    if state == goals.get(index):
                        done.setdefault(index, {})[group] = since
        return done

    async def _scanned(self) -> Scanned:
        if self._router.cluster_version() < MANY_INDEXES:
            return []
        answers = await self._ask_all("index.scanned", [], _decode_scanned)
        return [one for answer in answers for one in answer]

    async def _ask_all(
        self, method: str, ids: list[int], decode: Callable[[bytes], _T]
    ) -> list[_T]:
        """Return the responses of this server and of all reachable peers."""
        rpc, soon, body = self._router.rpc, within(ASK_TIMEOUT_S), _encode(ids) if ids else b""
        answers = await asyncio.gather(
            self._handlers[method](self._router.node_id, body),
            *(rpc.request(peer, method, body, deadline=soon) for peer in sorted(rpc.peers)),
            return_exceptions=True,
        )
        found = []
        for answer in answers:
            if isinstance(answer, bytes):
                with suppress(*UNREADABLE):
                    found.append(decode(answer))
            elif not isinstance(answer, KotobaError):
                raise answer
        return found

    async def _serve_states(self, peer: NodeId, body: bytes) -> bytes:
        ids, time_slice = _decode_ids(body) if body else None, TimeSlice(_READS_PER_TURN)
        states: _States = {}
        for group, replica in list(self._router.host.replicas.items()):
            if group == META_GROUP or replica.failed is not None:
                continue
            values = (
                [value for _, value in replica.table(keys.INDEX)]
                if ids is None
                else [self._engine.get(DATA, keys.index_definition(group, one)) for one in ids]
            )
            definitions = (decode_definition(value) for value in values if value)
            states[group] = {
                one.id: (one.state, one.since) for one in definitions if not one.still_enforced
            }
            await time_slice.spend(len(values))
        return _encode(states)

    async def _serve_retired(self, peer: NodeId, body: bytes) -> bytes:
        """Report the partitions led here that refuse lookups, and hold none that they validated."""
        ids, found, time_slice = _decode_ids(body), [], TimeSlice(_READS_PER_TURN)
        for group in self._router.led_here():
            await time_slice.spend(len(ids))
            replica = self._router.host.replicas.get(group)
            if replica is None or replica.evaluation is None:
                continue
            values = (self._engine.get(DATA, keys.index_definition(group, one)) for one in ids)
            for one in map(decode_definition, filter(None, values)):
                is_awaited = one.still_enforced and _has_intent_before(replica, one.since)
                if one.state >= IndexState.DROPPING and not is_awaited:
                    found.append((one.id, group))
        return _encode(found)

    async def _serve_declared(self, peer: NodeId, body: bytes) -> bytes:
        """Return those of the given indexes that the local catalog has, and has not dropped."""
        get, ids = self._engine.get, _decode_ids(body)
        values = filter(None, (get(DATA, keys.index_definition(META_GROUP, one)) for one in ids))
        found = map(decode_definition, values)
        return _encode([one.id for one in found if one.state < IndexState.DROPPING])

    async def _serve_scanned(self, peer: NodeId, body: bytes) -> bytes:
        return _encode(self.scanned_here())

    async def _serve_violations(self, peer: NodeId, body: bytes) -> bytes:
        return _encode(self.violations_here())

    async def _serve_duplicates(self, peer: NodeId, body: bytes) -> bytes:
        return _encode(
            [
                found
                for group in self._router.led_here()
                for found in stored_duplicates(self._router.leading(group)[1])
            ]
        )


def _goal(changing: IndexDefinition) -> IndexState:
    return IndexState.GONE if changing.state is IndexState.DROPPING else IndexState.READY


def _has_intent_before(replica: Replica, timestamp: Timestamp) -> bool:
    return any(intent.prepared <= timestamp for intent in replica.intents.stored())
