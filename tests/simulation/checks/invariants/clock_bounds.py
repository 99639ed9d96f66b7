"""Invariant: hybrid logical clocks stay near true time, even if one wall clock is an hour ahead."""

from collections.abc import Callable
from typing import Final

from cluster_core.common.hlc import wall_of
from tests.simulation.checks.invariants.view import ReplicaView
from tests.simulation.harness.clock import EPOCH_MS

__all__ = ["AHEAD_MS_MAX", "ClockBounds"]

AHEAD_MS_MAX: Final = 30_000
"""Each restart resumes at a ceiling three seconds ahead, and consecutive restarts add up."""


class ClockBounds:
    """Bounds how far a clock runs ahead. ``true_s`` returns the seconds since the run started."""

    def __init__(self, true_s: Callable[[], float]) -> None:
        self._true_s = true_s

    def check(self, replicas: list[ReplicaView]) -> None:
        bound = EPOCH_MS + self._true_s() * 1000 + AHEAD_MS_MAX
        for view in replicas:
            ahead_s = (wall_of(view.clock) - bound + AHEAD_MS_MAX) / 1000
            assert wall_of(view.clock) <= bound, f"{view.node}: {ahead_s:.0f} s ahead of true time"
