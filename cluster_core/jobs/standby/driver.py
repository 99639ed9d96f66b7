"""Standby driver: the meta leader advances the replication state machine (``state.py``).

Every server also learns its closed timestamps from that state. The leader acts only on applied
state and records each step by compare-and-set. Work is cancelled as soon as the state changes, so
a promotion never waits for the primary.
"""

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.credentials import Credentials
from cluster_core.catalog.database_table import DatabaseId, DatabaseInfo
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.reports.status import FollowState
from cluster_core.common.scheduling.deadlines import Ticker, now, within
from cluster_core.common.types import Timestamp
from cluster_core.errors import KotobaError, Unavailable
from cluster_core.jobs.backup.pins import Pins
from cluster_core.jobs.ingest.partitions import all_of
from cluster_core.jobs.standby.credentials import borrow, restrict
from cluster_core.jobs.standby.databases import OpenDatabase, OtherDatabases
from cluster_core.jobs.standby.initial_copy import InitialCopy
from cluster_core.jobs.standby.mirrors import Mirrors
from cluster_core.jobs.standby.primary import pin_of
from cluster_core.jobs.standby.protocol import ASK_TIMEOUT_S, PrimaryLink, PrimaryResponse
from cluster_core.jobs.standby.puller import WindowPuller
from cluster_core.jobs.standby.retries import RETRY_S, repeat
from cluster_core.jobs.standby.state import StandbyState, StandbyStateTable
from cluster_core.replication.closed_timestamps import ClosedTimestamps, Point
from cluster_core.replication.evaluation import Draft, Evaluation

__all__ = ["StandbyDriver"]

log = logging.getLogger("kotoba.standby")

LOOK_EVERY_S: Final = 0.05
REST_S: Final = 0.5
"""The polling interval in states that need no work."""

LEARN_S_PER_DATABASE: Final = 0.001
"""The states of other databases are polled less often, the more there are."""

_AT_REST: Final = ("open", "fenced", "stopped")


class StandbyDriver:
    """Runs the work of the current standby state while this server is the meta leader."""

    def __init__(
        self,
        meta: MetaGroup,
        standby_states: StandbyStateTable,
        link: PrimaryLink,
        others: OtherDatabases,
        *,
        closed: ClosedTimestamps,
        pins: Pins,
        credentials: CredentialTable,
        clock: HybridClock,
        limits: LimitConfig,
        on_change: Callable[[FollowState], None],
    ) -> None:
        self._meta = meta
        self._standby_states = standby_states
        self._link = link
        self._others = others
        self._default = default = others.open(others.catalog.default)
        self._copying = InitialCopy(meta, standby_states, link, default.restores, clock)
        self._learned: dict[DatabaseId, StandbyState] = {}
        self._learn_at = 0.0
        self._closed = closed
        self._pins = pins
        self._credentials = credentials
        self._clock = clock
        self._limits = limits
        self._on_change = on_change

    async def run(self) -> None:
        """Run until cancelled."""
        looks, rests = Ticker(LOOK_EVERY_S), Ticker(REST_S)
        state, learned = self._standby_states.applied().state, StandbyState()
        at: tuple[Evaluation | None, FollowState, bool] | None = None
        work: asyncio.Task[None] | None = None
        async with asyncio.TaskGroup() as tasks:
            while True:
                standby_state, replica = self._standby_states.applied(), self._meta.replica
                if standby_state is not learned:
                    self._learn(self._others.catalog.default, learned := standby_state)
                if standby_state.other:
                    self._learn_others()
                if standby_state.state != state:
                    self._on_change(state := standby_state.state)
                led = None if replica is None else replica.evaluation
                if at != (at := (led, state, standby_state.is_superseded)):
                    if work is not None:
                        work.cancel()
                    if led is not None and (state not in _AT_REST or standby_state.is_superseded):
                        work = tasks.create_task(self._work(state))
                await (rests if state in _AT_REST else looks).next()

    def _learn(self, info: DatabaseInfo, standby_state: StandbyState) -> None:
        for group, index in zip(info.partitions.groups, standby_state.indexes, strict=False):
            self._closed.learn(group, Point(standby_state.applied, index))

    def _learn_others(self) -> None:
        if now() < self._learn_at:
            return
        before, self._learned = self._learned, {}
        for info, standby_state in self._others.states():
            self._learned[info.id] = standby_state
            if standby_state is not before.get(info.id):
                self._learn(info, standby_state)
        self._learn_at = within(LEARN_S_PER_DATABASE * len(self._learned))

    def _puller(
        self, database: OpenDatabase, states: StandbyStateTable, link: PrimaryLink
    ) -> WindowPuller:
        return WindowPuller(
            database.meta,
            states,
            link,
            database.standby_partitions,
            self._credentials,
            self._clock,
            self._limits,
        )

    async def _work(self, state: FollowState) -> None:
        states = self._standby_states
        pulling = self._puller(self._default, states, self._link)
        mirrors = Mirrors(
            states, self._others, self._link, self._credentials, self._clock, self._puller
        )
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(mirrors.run())
            await repeat(
                lambda: states.applied().state == state,
                lambda: self._step(states.applied(), pulling, mirrors),
                partial(self._record_problem, state),
            )

    async def _record_problem(self, state: FollowState, problem: str) -> None:
        standby_state = self._standby_states.applied()
        # The problem of a stopped cluster is the reason why it has stopped.
        if standby_state.state == state != "stopped" and standby_state.problem != problem:
            log.warning("%s, and held up: %s", state, problem)
            await self._standby_states.note(standby_state, replace(standby_state, problem=problem))

    async def _step(
        self, standby_state: StandbyState, pulling: WindowPuller, mirrors: Mirrors
    ) -> None:
        match standby_state.state:
            case "copying":
                await self._copying.step(standby_state)
            case "following":
                await pulling.step(standby_state)
            case "switching":
                await self._switch(standby_state, pulling, mirrors)
            case "promoted":
                await self._fence(standby_state)
            case "fenced" | "stopped":
                await self._learn_removals(standby_state)
            case _:
                await self._enter(standby_state)

    async def _enter(self, standby_state: StandbyState) -> None:
        """Move the partitions of all databases to their new modes. None waits for another."""
        if standby_state.state == "fencing" and self._others.list():
            # This fences a database whose restore has ended since.
            await self._standby_states.note(standby_state, standby_state)
        default = self._default.standby_partitions.enter(
            self._meta.mode(), standby_state.applied, empties=standby_state.state == "emptying"
        )
        await all_of([default, self._others.enter(standby_state)])
        await self._standby_states.go_on(standby_state, _entered)

    async def _switch(
        self, standby_state: StandbyState, pulling: WindowPuller, mirrors: Mirrors
    ) -> None:
        """Run one step of a planned switchover.

        The primary hands over only once this cluster has everything and has pinned the history that
        the primary will need as a standby. This cluster opens only after the handover.
        """
        answer = await self._link.ask(standby_state, "fence", switch=standby_state.switch)
        theirs = answer.standby_state
        is_ours = theirs.switch == standby_state.switch and not theirs.is_final
        if is_ours and theirs.state in ("fencing", "fenced"):
            has_all = theirs.state == "fenced" and standby_state.applied >= theirs.fenced_at
            # One more window brings the last indexes and credentials.
            if await pulling.step(standby_state) and has_all:
                await self._request_hand_over(standby_state, mirrors.complete_at(theirs.fenced_at))
        elif is_ours and theirs.state == "handing_over":
            await asyncio.sleep(LOOK_EVERY_S)
        elif is_ours and theirs.state in ("following", "stopped"):
            await self._standby_states.go_on(standby_state, partial(self._take_over, answer))
        else:
            why = theirs.refusal or "it was taken back at the primary"
            await self._standby_states.note(
                standby_state, replace(standby_state, state="following", refusal=why, problem="")
            )

    def _take_over(
        self,
        answer: PrimaryResponse,
        standby_state: StandbyState,
        evaluation: Evaluation,
        draft: Draft,
    ) -> StandbyState:
        """Open with the primary's final credentials: it could change them after the last window."""
        standby_state = _taken_over(answer.standby_state.applied, standby_state, evaluation, draft)
        if answer.credentials == Credentials():  # a primary of 0.9.0 sends none
            return standby_state
        own = borrow(self._credentials, draft, evaluation, answer.credentials)
        return replace(standby_state, own_credentials=own)

    async def _request_hand_over(
        self, standby_state: StandbyState, mirrors: dict[DatabaseId, DatabaseId] | None
    ) -> None:
        if mirrors is not None:
            applied = self._standby_states.applied().applied
            pin, version = pin_of(standby_state.other), self._link.primary_version
            await self._pins.keep(pin, applied, within(ASK_TIMEOUT_S), version)
            await self._link.ask(
                standby_state, "hand_over", switch=standby_state.switch, mirrors=mirrors
            )

    async def _fence(self, standby_state: StandbyState) -> None:
        answer = await self._link.ask(
            standby_state, "give_way", switch=standby_state.switch, after=standby_state.applied
        )
        theirs = answer.standby_state
        if theirs.state == "fencing":
            await asyncio.sleep(RETRY_S)
        else:
            fenced = replace(standby_state, state="open", fenced_at=theirs.fenced_at, problem="")
            await self._standby_states.note(standby_state, fenced)

    async def _learn_removals(self, standby_state: StandbyState) -> None:
        """Poll the cluster that was promoted in the place of this one.

        It responds only once it has seen the fence, so it no longer needs its key here.
        """
        await asyncio.sleep(REST_S)
        if self._credentials.principals(may_be_old=True).is_open:
            return
        try:
            answer = await self._link.ask(standby_state, "credentials")
        except KotobaError as error:
            why = "credentials that the new primary removes stay valid here"
            raise Unavailable(f"{why}: {error.detail}") from None

        def restricted(state: StandbyState, evaluation: Evaluation, draft: Draft) -> StandbyState:
            restrict(self._credentials, draft, evaluation, answer.credentials)
            return replace(state, problem="") if state.state == "fenced" else state

        await self._standby_states.go_on(standby_state, restricted)


def _entered(standby_state: StandbyState, evaluation: Evaluation, draft: Draft) -> StandbyState:
    """Advance the state once all partitions are in the new mode.

    Each has responded since, so this entry's timestamp is above all that they wrote or closed.
    """
    standby_state = replace(standby_state, window=0, problem="")
    match standby_state.state:
        case "fencing":
            return replace(standby_state, state="fenced", fenced_at=draft.timestamp)
        case "handing_over":
            return replace(standby_state, state="following", applied=draft.timestamp)
        case "promoting":
            return replace(standby_state, state="promoted")
        case _:
            return replace(standby_state, state="open")


def _taken_over(
    goes_on: Timestamp, standby_state: StandbyState, evaluation: Evaluation, draft: Draft
) -> StandbyState:
    """Open for writes above ``goes_on``, the time from which the old primary will replicate."""
    if draft.timestamp <= goes_on:
        raise Unavailable("waiting for the local clocks to catch up with those of the primary")
    draft.enter(evaluation.mode.next("open"))
    return replace(standby_state, state="opening", problem="")
