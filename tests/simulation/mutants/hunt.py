"""Mutation testing framework for the simulator.

A mutant patches the production code to break one safety rule. Simulated runs must detect it within
a stated number of seeds, which shows that the simulator can fail. A mutant counts as detected only
if the same run passes without it.
"""

from __future__ import annotations

import gc
import time
import traceback
import warnings
from collections.abc import Callable, Coroutine
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final, Protocol

import pytest

from cluster_core.common.config import ClusterConfig
from tests.simulation.harness.world import SIM_CONFIG, World, play
from tests.simulation.runs import Plan, run

__all__ = [
    "ROOT",
    "Everywhere",
    "Found",
    "Mutant",
    "Scenario",
    "Sighting",
    "Whole",
    "hunt",
    "play_broken",
]

ROOT: Final = Path(__file__).parents[3]

LIVENESS: Final = ("world", "runs", "workload", "steps")
"""Modules whose assertions check liveness."""

Break = Callable[[pytest.MonkeyPatch], None]


class Scenario(Protocol):
    """A simulated run that raises AssertionError if the given seed violates a guarantee."""

    def __call__(self, seed: int) -> object: ...


@dataclass(frozen=True, slots=True)
class Whole:
    """Scenario that runs the full randomized simulation (``runs.py``)."""

    plan: Plan

    def __call__(self, seed: int) -> None:
        run(seed, **asdict(self.plan))


@dataclass(frozen=True, slots=True)
class Everywhere:
    """Scenario that runs one schedule on a seeded cluster. Errors logged by servers fail it too."""

    live: Callable[[World], Coroutine[Any, Any, None]]
    config: ClusterConfig = SIM_CONFIG
    nodes: int = 3

    def __call__(self, seed: int) -> None:
        play(seed, self.live, nodes=self.nodes, config=self.config)


@dataclass(frozen=True, slots=True, kw_only=True)
class Mutant:
    """A patch that breaks one safety rule, and the scenario that must detect it.

    ``broken`` applies the patch. ``rule`` states the rule, and ``area`` is its heading in
    the output of ``--list``. One of the ``within`` seeds starting at ``first`` must detect the
    mutant. A ``quick`` mutant is detected in seconds, so ``make test-slow`` includes it.
    """

    broken: Break
    area: str
    rule: str
    scenario: Scenario
    first: int = 0
    within: int = 40
    quick: bool = True

    @property
    def name(self) -> str:
        return getattr(self.broken, "__name__", "mutant")


@dataclass(frozen=True, slots=True)
class Sighting:
    """A run that detected a mutant. ``by`` names the checker that failed."""

    seed: int
    by: str
    says: str


@dataclass(frozen=True, slots=True)
class Found:
    """The result of testing a mutant. ``sighting`` is None if no run detected it."""

    mutant: Mutant
    runs: int
    wall_s: float
    sighting: Sighting | None


def play_broken(mutant: Mutant, seed: int) -> Sighting | None:
    """Run one seed with the mutant. Errors other than AssertionError mean a faulty mutant."""
    with pytest.MonkeyPatch.context() as patch, warnings.catch_warnings():
        # An aborted run leaves unawaited coroutines, which emit warnings.
        warnings.simplefilter("ignore")
        mutant.broken(patch)
        try:
            mutant.scenario(seed)
        except AssertionError as failure:
            return Sighting(seed, _checker(failure), str(failure))
        finally:
            gc.collect()
    return None


def hunt(mutant: Mutant, say: Callable[[str], None] = lambda _: None) -> Found:
    """Run seeds until one detects the mutant, then check that this seed passes without it."""
    started = time.perf_counter()
    for seed in range(mutant.first, mutant.first + mutant.within):
        sighting = play_broken(mutant, seed)
        if sighting is not None:
            mutant.scenario(seed)
            runs = seed - mutant.first + 1
            return Found(mutant, runs, time.perf_counter() - started, sighting)
        say(f"{mutant.name}: not by seed {seed}")
    return Found(mutant, mutant.within, time.perf_counter() - started, None)


def _checker(failure: AssertionError) -> str:
    """Name the checker whose assertion failed."""
    cause = failure.__cause__ or failure
    said = str(cause)
    if " logs: " in said:
        return "an error in a server's log"
    if said.startswith("violation at key"):
        return "linearizability"
    if "\nand a scan:\n" in said:
        return "index against scan"
    places = [Path(frame.filename) for frame in traceback.extract_tb(cause.__traceback__)]
    ours = [path.relative_to(ROOT) for path in places if path.is_relative_to(ROOT)]
    ours = [path for path in ours if path.parts[0] in ("tests", "cluster_core")]
    if not ours:
        return type(cause).__name__
    last = ours[-1]
    if last.parts[0] == "cluster_core":
        return f"an assertion in {last.name}"
    if last.stem not in LIVENESS and last.parent.name == "schedules":
        return "its schedule"
    words = last.stem.removeprefix("test_").replace("_", " ")
    return "liveness" if last.stem in LIVENESS else words
