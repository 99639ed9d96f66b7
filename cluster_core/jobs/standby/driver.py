"""Standby driver: the meta leader advances the replication state machine (``state.py``).

Every server also learns its closed timestamps from that state. The leader acts only on applied
state and records each step by compare-and-set. Work is cancelled as soon as the state changes, so
a promotion never waits for the primary.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.credential_table import CredentialTable
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import LimitConfig
from cluster_core.common.deadlines import Ticker, within
from cluster_core.common.hlc import HybridClock
from cluster_core.common.status import FollowState
from cluster_core.common.supervision import report_failure
from cluster_core.common.types import Timestamp
from cluster_core.errors import KotobaError, Unavailable
from cluster_core.jobs.backup.pins import Pins
from cluster_core.jobs.standby.initial_copy import InitialCopy
from cluster_core.jobs.standby.partitions import StandbyPartitions
from cluster_core.jobs.standby.primary import pin_of
from cluster_core.jobs.standby.protocol import ASK_TIMEOUT_S, PrimaryLink
from cluster_core.jobs.standby.puller import WindowPuller
from cluster_core.jobs.standby.state import StandbyState, StandbyStateTable
from cluster_core.replication.closed_timestamps import ClosedTimestamps, Point
from cluster_core.replication.evaluation import Draft, Evaluation

__all__ = ["StandbyDriver"]

log = logging.getLogger("kotoba.standby")

LOOK_EVERY_S: Final = 0.05
REST_S: Final = 0.5
"""The polling interval in states that need no work."""

RETRY_S: Final = 0.2
PASSING_S: Final = 2.0
"""An error is reported once it has lasted this long, and is then retried less often."""

_AT_REST: Final = ("open", "fenced", "stopped")


class StandbyDriver:
    """Runs the work of the current standby state while this server is the meta leader."""

    def __init__(
        self,
        meta: MetaGroup,
        standby_states: StandbyStateTable,
        link: PrimaryLink,
        partitions: StandbyPartitions,
        copying: InitialCopy,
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
        self._partitions = partitions
        self._copying = copying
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
        at: tuple[Evaluation | None, FollowState] | None = None
        work: asyncio.Task[None] | None = None
        async with asyncio.TaskGroup() as tasks:
            while True:
                standby_state, replica = self._standby_states.applied(), self._meta.replica
                if standby_state is not learned:
                    self._learn(learned := standby_state)
                if standby_state.state != state:
                    self._on_change(state := standby_state.state)
                led = None if replica is None else replica.evaluation
                if at != (at := (led, state)):
                    if work is not None:
                        work.cancel()
                    if led is not None and state not in _AT_REST:
                        work = tasks.create_task(self._work(state))
                await (rests if state in _AT_REST else looks).next()

    def _learn(self, standby_state: StandbyState) -> None:
        for group, index in enumerate(standby_state.indexes, start=1):
            self._closed.learn(group, Point(standby_state.applied, index))

    async def _work(self, state: FollowState) -> None:
        pulling = WindowPuller(
            self._meta,
            self._standby_states,
            self._link,
            self._partitions,
            self._credentials,
            self._clock,
            self._limits,
        )
        lasts_at: float | None = None
        while (standby_state := self._standby_states.applied()).state == state:
            try:
                await self._step(standby_state, pulling)
                lasts_at = None
            except KotobaError as error:
                lasts_at = lasts_at or within(PASSING_S)
                if within(0) >= lasts_at:
                    await self._record_problem(state, error)
                await asyncio.sleep(RETRY_S)
            except Exception:
                report_failure(log, "standby replication failed and will be retried")
                await asyncio.sleep(PASSING_S)

    async def _record_problem(self, state: FollowState, error: KotobaError) -> None:
        standby_state = self._standby_states.applied()
        if standby_state.state == state and standby_state.problem != error.detail:
            log.warning("%s, and held up: %s", state, error)
            with suppress(KotobaError):
                await self._standby_states.note(
                    standby_state, replace(standby_state, problem=error.detail)
                )
        await asyncio.sleep(REST_S)

    async def _step(self, standby_state: StandbyState, pulling: WindowPuller) -> None:
        match standby_state.state:
            case "copying":
                await self._copying.step(standby_state)
            case "following":
                await pulling.step(standby_state)
            case "switching":
                await self._switch(standby_state, pulling)
            case "promoted":
                await self._fence(standby_state)
            case _:
                empties = standby_state.state == "emptying"
                await self._partitions.enter(
                    self._meta.mode(), standby_state.applied, empties=empties
                )
                await self._standby_states.go_on(standby_state, _entered)

    async def _switch(self, standby_state: StandbyState, pulling: WindowPuller) -> None:
        """Run one step of a planned switchover.

        The primary hands over only once this cluster has everything and has pinned the history that
        the primary will need as a standby. This cluster opens only after the handover.
        """
        theirs = (
            await self._link.ask(standby_state, "fence", switch=standby_state.switch)
        ).standby_state
        is_ours = theirs.switch == standby_state.switch and not theirs.is_final
        if is_ours and theirs.state in ("fencing", "fenced"):
            has_all = theirs.state == "fenced" and standby_state.applied >= theirs.fenced_at
            if (
                await pulling.step(standby_state) and has_all
            ):  # one more window, for the last indexes and API keys
                applied = self._standby_states.applied().applied
                await self._pins.keep(pin_of(standby_state.other), applied, within(ASK_TIMEOUT_S))
                await self._link.ask(standby_state, "hand_over", switch=standby_state.switch)
        elif is_ours and theirs.state == "handing_over":
            await asyncio.sleep(LOOK_EVERY_S)
        elif is_ours and theirs.state in ("following", "stopped"):
            await self._standby_states.go_on(
                standby_state, lambda *seen: _taken_over(theirs.applied, *seen)
            )
        else:
            why = theirs.refusal or "it was taken back at the primary"
            await self._standby_states.note(
                standby_state, replace(standby_state, state="following", refusal=why, problem="")
            )

    async def _fence(self, standby_state: StandbyState) -> None:
        theirs = (
            await self._link.ask(standby_state, "give_way", switch=standby_state.switch)
        ).standby_state
        if theirs.state == "fencing":
            await asyncio.sleep(RETRY_S)
        else:
            fenced = replace(standby_state, state="open", fenced_at=theirs.fenced_at, problem="")
            await self._standby_states.note(standby_state, fenced)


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
