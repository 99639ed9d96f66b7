"""Mutation testing framework for the simulator.

A mutant patches the production code to break one safety rule. Simulated runs must detect it within
a stated number of seeds, which shows that the simulator can fail. A run detects a mutant only if
the checker that the mutant names fails, the mutant itself does not crash (``guards.py``), and the
same run passes without it.
"""

import gc
import re
import traceback
import warnings
from collections.abc import Callable, Coroutine
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final, Protocol

import pytest

from cluster_core.common.config import ClusterConfig
from tests.simulation import runs
from tests.simulation.harness.world import SIM_CONFIG, World, play
from tests.simulation.mutants.guards import guarded

__all__ = ["Break", "Everywhere", "Failure", "Mutant", "Scenario", "Undetected", "Whole", "hunt"]

UNSPECIFIC: Final = ("liveness", "background error", "exception")
"""The checkers that almost any bug can fail: a wait in virtual time that expires, an entry in
``World.failures`` or an assertion in production code, and an exception that no workload expects.
"""

_PRODUCTION: Final = Path(__file__).parents[3] / "cluster_core"

Break = Callable[[pytest.MonkeyPatch], None]


class Scenario(Protocol):
    """A simulated run that raises AssertionError if the given seed violates a guarantee."""

    def __call__(self, seed: int) -> object: ...


@dataclass(frozen=True, slots=True)
class Whole:
    """Scenario that runs the full randomized simulation (``runs.py``)."""

    plan: runs.Plan

    def __call__(self, seed: int) -> None:
        runs.run(seed, **asdict(self.plan))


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
    """A patch that breaks one safety rule, and the scenario and checker that must detect it."""

    broken: Break
    """Applies the patch."""
    area: str
    """The rule's heading in the output of ``--list``."""
    rule: str
    scenario: Scenario
    checker: str
    """The checker that must fail, as :func:`checker_of` names it."""
    message: str = ""
    """A regular expression that the failure must contain. Required for ``UNSPECIFIC`` checkers."""
    first: int = 0
    within: int = 40
    """One of so many seeds, starting at ``first``, must detect the mutant."""
    quick: bool = True
    """True if ``--quick`` runs it. With its control run, it takes about a CPU second at most."""

    def __post_init__(self) -> None:
        if self.checker in UNSPECIFIC and not self.message:
            raise ValueError(f"{self.name} must state the message that {self.checker} reports")

    @property
    def name(self) -> str:
        return self.broken.__name__

    def is_detected_by(self, failure: Failure) -> bool:
        return failure.checker == self.checker and bool(re.search(self.message, failure.message))


@dataclass(frozen=True, slots=True)
class Failure:
    """A run that failed with a mutant applied."""

    seed: int
    checker: str
    message: str

    def __str__(self) -> str:
        return f"seed {self.seed} fails {self.checker!r}: {self.message:.200}"


class Undetected(AssertionError):
    """No run detected the mutant. The message lists the runs that failed otherwise."""


def hunt(mutant: Mutant) -> Failure:
    """Return the first run that detects the mutant, after checking that it passes without it.

    Raises Undetected or FaultyMutant.
    """
    others: list[Failure] = []
    for seed in range(mutant.first, mutant.first + mutant.within):
        failure = _play_broken(mutant, seed)
        if failure is None:
            continue
        if mutant.is_detected_by(failure):
            _play_control(mutant.scenario, seed)
            return failure
        others.append(failure)
    summary = f"{mutant.checker!r} detects {mutant.name} in none of {mutant.within} runs"
    raise Undetected("\n".join([summary, *map(str, others)]))


def _play_broken(mutant: Mutant, seed: int) -> Failure | None:
    with warnings.catch_warnings():
        # An aborted run leaves unawaited coroutines, which emit warnings when they are collected.
        warnings.simplefilter("ignore")
        try:
            with guarded(mutant.broken):
                mutant.scenario(seed)
        except AssertionError as error:
            return Failure(seed, checker_of(error), str(_original(error)))
        finally:
            gc.collect()
    return None


_passed_controls: list[tuple[object, int]] = []
"""The runs without a mutant that have passed in this process. Many mutants share a scenario."""


def _play_control(scenario: Scenario, seed: int) -> None:
    is_partial = isinstance(scenario, partial)  # these compare by identity
    key = (scenario.func, scenario.args, scenario.keywords) if is_partial else scenario
    if (key, seed) not in _passed_controls:
        scenario(seed)
        _passed_controls.append((key, seed))


def checker_of(error: AssertionError) -> str:
    """Name the checker that raised ``error``.

    An invariant, a history checker or a client has the name of its module, with spaces. The others
    are ``schedule``, for the assertions of a schedule, and those in ``UNSPECIFIC``.
    """
    cause = _original(error)
    message = str(cause)
    if not isinstance(cause, AssertionError):
        return "exception"
    if message.startswith("violation at key"):
        return "linearizability"
    if "\nand a scan:\n" in message:
        return "index against scan"
    frame = traceback.extract_tb(cause.__traceback__)[-1]
    path = Path(frame.filename)
    if "world.failures" in (frame.line or "") or path.is_relative_to(_PRODUCTION):
        return "background error"
    if path.stem in ("world", "runs"):
        return "liveness"
    if path.parent.name == "schedules" or path.parent.parent.name == "scenarios":
        return "schedule"
    return path.stem.replace("_", " ")


def _original(error: AssertionError) -> BaseException:
    """Undo the wrapping with which ``runs.run`` adds the seed and the trace to a failure."""
    is_wrapper = traceback.extract_tb(error.__traceback__)[-1].filename == runs.__file__
    return error.__cause__ if is_wrapper and error.__cause__ else error
