"""Mutants of the turnstile, which spreads a crowd of readers over turns of the event loop."""

import asyncio
from typing import Any

import pytest

from cluster_core.common.scheduling import turnstile
from cluster_core.common.scheduling.scheduler import scheduler
from cluster_core.common.scheduling.turnstile import Turnstile
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.read.snapshot_rounds import Snapshot
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules import crowds
from tests.simulation.schedules.shared_rounds import TWO_IDLE_PARTITIONS

__all__ = ["MUTANTS"]


def admits_a_whole_crowd(patch: pytest.MonkeyPatch) -> None:
    """All readers of a snapshot run in one turn."""

    async def enter(self: Turnstile) -> None:
        pass

    patch.setattr(Turnstile, "enter", enter)


def never_widens_the_turnstile(patch: pytest.MonkeyPatch) -> None:
    """One reader passes in each turn, however long the queue is."""
    patch.setattr(turnstile, "TURNS_MAX", 10**9)


def stops_at_a_cancelled_reader(patch: pytest.MonkeyPatch) -> None:
    """A cancelled reader stays at the head of the queue."""
    turn = Turnstile._turn

    def stopping(self: Turnstile) -> None:
        if not (self._queue and self._queue[0].cancelled()):
            turn(self)

    patch.setattr(Turnstile, "_turn", stopping)


def admits_the_newest_reader_first(patch: pytest.MonkeyPatch) -> None:
    """The queue is a stack."""
    wake = Turnstile._wake

    def from_the_end(self: Turnstile, width: int) -> None:
        self._queue.reverse()
        wake(self, width)
        self._queue.reverse()

    patch.setattr(Turnstile, "_wake", from_the_end)


def makes_a_lone_reader_yield(patch: pytest.MonkeyPatch) -> None:
    """Even an idle turnstile takes a turn."""
    enter = Turnstile.enter

    async def yielding(self: Turnstile) -> None:
        await asyncio.sleep(0)
        await enter(self)

    patch.setattr(Turnstile, "enter", yielding)


def shares_the_snapshot_of_a_queue(patch: pytest.MonkeyPatch) -> None:
    """A reader that arrives while others queue takes their snapshot."""
    take, latest = Reads.snapshot, {}

    async def shared(self: Reads, deadline: float) -> Snapshot:
        if not scheduler().turnstile.has_waiters:
            latest[self] = await take(self, deadline)
        return latest[self]

    patch.setattr(Reads, "snapshot", shared)


def _mutant(broken: Any, rule: str, schedule: Any, message: str) -> Mutant:
    return Mutant(
        broken=broken,
        area="Clocks and reads",
        rule=rule,
        scenario=Everywhere(schedule, TWO_IDLE_PARTITIONS),
        checker="schedule",
        message=message,
        within=3,
    )


MUTANTS = [
    _mutant(
        admits_a_whole_crowd,
        "snapshot rounds overlap with statements",
        crowds.saturate_the_cores,
        "cores are idle",
    ),
    _mutant(
        never_widens_the_turnstile,
        "a reader queues for a bounded number of turns",
        crowds.read_in_a_crowd,
        "waits for",
    ),
    _mutant(
        stops_at_a_cancelled_reader,
        "a cancelled reader holds up no other",
        crowds.cancel_a_queued_reader,
        "stuck",
    ),
    _mutant(
        admits_the_newest_reader_first,
        "readers pass the turnstile in the order of their arrival",
        crowds.read_in_a_crowd,
        "overtakes",
    ),
    _mutant(makes_a_lone_reader_yield, "a lone reader does not queue", crowds.read_alone, "yields"),
    _mutant(
        shares_the_snapshot_of_a_queue,
        "a reader that arrives after a round waits for the next",
        crowds.arrive_behind_a_crowd,
        "lacks an acknowledged write",
    ),
]
