"""Index build progress: collects from all servers how far each partition is with an index.

Applied state is permanent, so the report of any replica counts, even that of a deposed leader.
Requests name the indexes that they ask about. An empty request means all.

A server *announces* that its partitions have taken a step, so that those who wait ask at once. An
announcement is only a hint: it may be lost, so polls remain.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Annotated, Final, Literal

import msgspec

from cluster_core.catalog.schema.duplicates import Duplicate, stored_duplicates
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.reports.status import IndexStatus
from cluster_core.common.scheduling.deadlines import Ticker, left_ms, within
from cluster_core.common.scheduling.listeners import Listeners
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    decode_definition,
    has_rule,
    name_of,
)
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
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


_STATES: Final = Method("index.progress", Codec.optional(list[_IndexId]), _States)
_DECLARED: Final = Method("index.declared", list[_IndexId], list[_IndexId])
_RETIRED: Final = Method("index.retired", list[_IndexId], list[tuple[int, GroupId]])
_SCANNED: Final = Method("index.scanned", EMPTY, Scanned)
_DUPLICATES: Final = Method("index.twins", EMPTY, list[tuple[int, Duplicate]])
_VIOLATIONS: Final = Method("index.violations", EMPTY, Violations)
_ANNOUNCE: Final = Method("index.announce", EMPTY, EMPTY)


class IndexProgress:
    """Sends and serves requests for the progress of indexes that are being built or dropped."""

    def __init__(self, router: Router, engine: Engine) -> None:
        self.scanned_here: Callable[[], Scanned] = list
        """Set by this server's backfill, like ``violations_here``."""
        self.violations_here: Callable[[], Violations] = list
        self.announcements: Final = Listeners[[]]()
        self._router = router
        self._engine = engine
        self._partitions = router.partitions
        router.rpc.serve(_STATES, self._serve_states)
        router.rpc.serve(_DECLARED, self._serve_declared)
        router.rpc.serve(_RETIRED, self._serve_retired)
        router.rpc.serve(_SCANNED, self._serve_scanned)
        router.rpc.serve(_DUPLICATES, self._serve_duplicates)
        router.rpc.serve(_VIOLATIONS, self._serve_violations)
        router.rpc.serve(_ANNOUNCE, self._serve_announcement)

    def announce(self) -> None:
        """Tell all servers that an index has changed its state in partitions led here."""
        self.announcements.notify()
        for peer in sorted(self._router.rpc.peers):
            self._router.rpc.notify(peer, _ANNOUNCE, None)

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
        count, ready = self._partitions.count, definition.state is IndexState.READY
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
            if len(times) == self._partitions.count
        }

    async def duplicates(self, indexes: Sequence[IndexDefinition]) -> dict[int, list[Duplicate]]:
        """Collect the duplicates that partition leaders have stored for these indexes."""
        ids = {one.id for one in indexes if one.unique and one.state is IndexState.BUILDING}
        found: dict[int, list[Duplicate]] = {}
        if ids:
            for answer in await self._ask_all(_DUPLICATES, None):
                for index, pair in answer:
                    if index in ids:
                        found.setdefault(index, []).append(pair)
        return found

    async def _violations(self, indexes: Sequence[IndexDefinition]) -> dict[int, str]:
        """Return one violation of each of these constraints whose validation has found any."""
        ids = {one.id for one in indexes if has_rule(one) and one.state is IndexState.BUILDING}
        answers = await self._ask_all(_VIOLATIONS, None) if ids else []
        return {index: text for answer in answers for index, text in answer if index in ids}

    async def retired(self, ids: list[int]) -> set[int]:
        """Return those of the dropped unique indexes on which no lookup can rely any more."""
        groups: dict[int, set[GroupId]] = {index: set() for index in ids}
        for answer in await self._ask_all(_RETIRED, ids):
            for index, group in answer:
                groups.get(index, set()).add(group)
        return {index for index in ids if len(groups[index]) == self._partitions.count}

    async def await_lifted(self, index: int, deadline: float) -> None:
        """Wait until no partition enforces a dropped constraint, unless one is slow or down."""
        lifted: set[GroupId] = set()
        polls, wakeup = Ticker(LIFT_POLL_S), asyncio.Event()
        with suppress(TimeoutError), self.announcements.subscribe(wakeup.set):
            async with asyncio.timeout(min(LIFT_WAIT_S, left_ms(deadline) / 2_000)):
                while len(lifted) < self._partitions.count:
                    await polls.next_or(wakeup)
                    lifted.update(
                        group
                        for answer in await self._ask_all(_STATES, [index])
                        for group, states in answer.items()
                        if index in states and states[index][0] >= IndexState.DROPPING
                    )

    async def await_forgotten(self, index: int, deadline: float) -> None:
        """Wait until every server's catalog has dropped an index, unless one is slow or down."""
        polls, wakeup = Ticker(LIFT_POLL_S), asyncio.Event()
        with suppress(TimeoutError), self.announcements.subscribe(wakeup.set):
            async with asyncio.timeout(min(LIFT_WAIT_S, left_ms(deadline) / 2_000)):
                while [ids for ids in await self._ask_all(_DECLARED, [index]) if ids]:
                    await polls.next_or(wakeup)

    async def _done(
        self, changing: Sequence[IndexDefinition]
    ) -> dict[int, dict[GroupId, Timestamp]]:
        """Return, for each index, the partitions that have built or cleared it, and when."""
        goals = {one.id: _goal(one) for one in changing}
        done: dict[int, dict[GroupId, Timestamp]] = {}
        for answer in await self._ask_all(_STATES, list(goals) or None):
            for group in self._partitions.groups:
                for index, (state, since) in answer.get(group, {}).items():
                    if state == goals.get(index):
                        done.setdefault(index, {})[group] = since
        return done

    async def _scanned(self) -> Scanned:
        answers = await self._ask_all(_SCANNED, None)
        return [one for answer in answers for one in answer]

    async def _ask_all[RequestT, ResponseT](
        self, method: Method[RequestT, ResponseT], request: RequestT
    ) -> list[ResponseT]:
        """Return the responses of this server and of all reachable peers."""
        rpc = self._router.rpc
        servers = [rpc.node_id, *sorted(rpc.peers)]
        return await rpc.call_each(servers, method, request, within(ASK_TIMEOUT_S))

    async def _serve_announcement(self, peer: NodeId, request: None) -> None:
        self.announcements.notify()

    async def _serve_states(self, peer: NodeId, ids: list[int] | None) -> _States:
        time_slice = TimeSlice(_READS_PER_TURN)
        states: _States = {}
        for replica in self._router.local_replicas():
            if replica.failed is not None:
                continue
            group = replica.group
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
        return states

    async def _serve_retired(self, peer: NodeId, ids: list[int]) -> list[tuple[int, GroupId]]:
        """Report the partitions led here that refuse lookups, and hold none that they validated."""
        found, time_slice = [], TimeSlice(_READS_PER_TURN)
        for group in self._router.led_here():
            await time_slice.spend(len(ids))
            replica = self._router.replicas.get(group)
            if replica is None or replica.evaluation is None:
                continue
            values = (self._engine.get(DATA, keys.index_definition(group, one)) for one in ids)
            for one in map(decode_definition, filter(None, values)):
                is_awaited = one.still_enforced and _has_intent_before(replica, one.since)
                if one.state >= IndexState.DROPPING and not is_awaited:
                    found.append((one.id, group))
        return found

    async def _serve_declared(self, peer: NodeId, ids: list[int]) -> list[int]:
        """Return those of the given indexes that the local catalog has, and has not dropped."""
        names = (keys.index_definition(META_GROUP, index, self._router.database) for index in ids)
        values = filter(None, (self._engine.get(DATA, name) for name in names))
        found = map(decode_definition, values)
        return [one.id for one in found if one.state < IndexState.DROPPING]

    async def _serve_scanned(self, peer: NodeId, request: None) -> Scanned:
        return self.scanned_here()

    async def _serve_violations(self, peer: NodeId, request: None) -> Violations:
        return self.violations_here()

    async def _serve_duplicates(self, peer: NodeId, request: None) -> list[tuple[int, Duplicate]]:
        return [
            found
            for group in self._router.led_here()
            for found in stored_duplicates(self._router.leading(group)[1])
        ]


def _goal(changing: IndexDefinition) -> IndexState:
    return IndexState.GONE if changing.state is IndexState.DROPPING else IndexState.READY


def _has_intent_before(replica: Replica, timestamp: Timestamp) -> bool:
    return any(intent.prepared <= timestamp for intent in replica.intents.stored())
