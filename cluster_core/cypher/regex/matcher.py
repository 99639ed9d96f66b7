"""Time slicing of backtracking matches, so that one that explodes does not hold the event loop.

A match gets a slice of 1 ms on the loop, which is enough for nearly all. Otherwise it raises
:class:`SlowMatch`. The statement then waits for the worker process (``worker.py``), which has the
full time limit, and evaluates the expression again with the outcome at hand.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator
from time import thread_time
from typing import Any, Final, NamedTuple

from cluster_core.common.scheduler import lose_priority
from cluster_core.cypher.regex.worker import MATCH_WORK, Outcome, Worker, find
from cluster_core.errors import Overloaded, TooLarge

__all__ = ["TIME_S_MAX", "Job", "Matcher", "SlowMatch"]

TIME_S_MAX: Final = 0.025
_CHARACTER_S: Final = 2e-6
_LONG_TIME_S_MAX: Final = 0.1
"""A text gets further time for each character, up to this in all."""
_SLICE_S: Final = 0.001
_UNPAUSED_S_MAX: Final = 0.003
"""After so much matching without a pause, the further matches of an expression get no slice."""
_WORKER: Final = Worker()


class Job(NamedTuple):
    """A match of a whole text, or all searches in it. Those share one time limit."""

    program: Any
    text: str
    searches: bool
    fits_slice: bool
    """False if the library could run for much longer than a slice before it reads the clock."""

    @property
    def key(self) -> Hashable:
        return self.program.pattern, self.text, self.searches

    @property
    def limit_s(self) -> float:
        return min(TIME_S_MAX + _CHARACTER_S * len(self.text), _LONG_TIME_S_MAX)


class SlowMatch(Exception):
    """Signals that ``job`` needs the worker. This is control flow, and never reaches a client."""

    def __init__(self, job: Job) -> None:
        super().__init__()
        self.job: Final = job


class Matcher:
    """Runs the jobs of one statement, whose expressions may each do ``work_max`` of work.

    Without threads, as in the simulator, a job runs inline and its charge depends on no clock.
    """

    __slots__ = ("_has_threads", "_work_max", "memo", "unpaused_s")

    def __init__(self, work_max: int, *, has_threads: bool) -> None:
        self._work_max, self._has_threads = work_max, has_threads
        self.unpaused_s = 0.0
        """The time of the slices since the statement last gave way."""
        self.memo: dict[Hashable, Any] | None = None
        """While an expression is evaluated again: its outcomes, and its random values."""

    def spans(self, job: Job, charge: Callable[[int], None]) -> Iterator[Any]:
        """Yield the starts and ends of each match and its groups. Raises SlowMatch or TooLarge."""
        charge(MATCH_WORK)
        outcome = None if self.memo is None else self.memo.get(job.key)
        if outcome is None and not self._has_threads:
            outcome = find(job.program, job.text, job.searches, job.limit_s, self._work_max)
        spans, is_complete = outcome or self._slice(job, charge)
        width = 2 + 2 * job.program.groups
        for start in range(0, len(spans), width):
            yield spans[start : start + width]
            charge(MATCH_WORK + job.program.groups)
        if not is_complete:
            raise SlowMatch(job) if outcome is None else _too_slow()

    async def finish(self, job: Job) -> Outcome:
        """Run a job in the worker. Raises Overloaded if that cannot be started, or dies."""
        lose_priority()
        outcome = await _WORKER.find(
            job.program, job.text, job.searches, job.limit_s, self._work_max
        )
        if outcome is None:
            raise Overloaded("the process that matches slow regular expressions has failed")
        return outcome

    def _slice(self, job: Job, charge: Callable[[int], None]) -> Outcome:
        if not job.fits_slice or self.unpaused_s > _UNPAUSED_S_MAX:
            raise SlowMatch(job)
        began_s = thread_time()
        outcome = find(job.program, job.text, job.searches, _SLICE_S, 0)
        self.unpaused_s += (spent_s := thread_time() - began_s)
        charge(int(spent_s * 1e6))
        if self.memo is not None and outcome[1]:
            self.memo[job.key] = outcome
        return outcome


def _too_slow() -> TooLarge:
    limit_ms = round(1_000 * TIME_S_MAX)
    message = f"this regular expression backtracks for more than {limit_ms} ms on one string"
    hint = "avoid nested repetition, shorten the text, or use no look-around and no backreference"
    return TooLarge(f"{message}: {hint}", limit=limit_ms)
