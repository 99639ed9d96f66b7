"""Scheduling of regular expressions, so that a long or explosive match holds up nothing short.

A job gets a slice of a few milliseconds on the event loop, which is enough for nearly all.
Otherwise it raises :class:`SlowMatch`. The statement then waits for a worker process
(``common/workers/``), and evaluates the expression again with the result at hand. On a thread, the
``regex`` library's timeout would count the CPU time of the whole server, and fail a harmless match.

The workers form a feedback queue of two levels. The first gives each job a tenth of a second and a
little memory. Only what needs more, or may backtrack in a long text, waits for the second, which
has the full time limit and draws on the server's memory budget.
"""

from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from sys import getsizeof
from time import thread_time
from typing import Any, Final

from cluster_core.common.config import LimitConfig
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.scheduler import lose_priority
from cluster_core.common.workers.allowances import within_budget
from cluster_core.common.workers.worker import Worker
from cluster_core.cypher.regex.jobs import Job, JobTask
from cluster_core.cypher.regex.linear import Linear
from cluster_core.errors import Overloaded, TooLarge

__all__ = ["Matcher", "SlowMatch"]

_BASE_LIMIT_S: Final = 1.0
_CHARACTER_LIMIT_S: Final = 20e-6
"""The CPU time that a job may take: this much at least, and more for each character of its text."""
_QUICK_LIMIT_S: Final = 0.1
_QUICK_LENGTH_MAX: Final = 1 << 17
_BOUNDED_LIMIT_S: Final = 0.4
"""For a linear search whose size bounds its time. It needs the second worker only for memory."""
_UNPAUSED_SLICES_MAX: Final = 3
"""After so much matching without a pause, the further jobs of an expression get no slice."""
_MEMORY_BYTES_MAX: Final = 1 << 30
_JOB_WORK: Final = 10
_HINT: Final = "avoid nested or leading repetition, or shorten the text"
_QUICK_WORKER: Final = Worker("slow regular expressions")
_SLOW_WORKER: Final = Worker("slow regular expressions")


class SlowMatch(Exception):
    """Signals that ``job`` needs a worker. This is control flow, and never reaches a client."""

    def __init__(self, job: Job) -> None:
        super().__init__()
        self.job: Final = job


class Matcher:
    """Runs the jobs of one statement.

    Without threads, as in the simulator, a job runs inline and its charge depends on no clock.
    """

    __slots__ = ("_has_threads", "_limits", "memo", "unpaused_s")

    def __init__(self, limits: LimitConfig, *, has_threads: bool) -> None:
        self._limits, self._has_threads = limits, has_threads
        self.unpaused_s = 0.0
        """The time of the slices since the statement last gave way."""
        self.memo: dict[Hashable, Any] | None = None
        """While an expression is evaluated again: its jobs' results, and its random values."""

    def run(self, job: Job, charge: Callable[[int], None]) -> Any:
        """Return the result of a job. Raises SlowMatch or TooLarge."""
        charge(_JOB_WORK)
        if self.memo is not None and job in self.memo:
            return self.memo[job]
        return self._slice(job, charge) if self._has_threads else _inline(job, _limit_s(job))

    async def finish(self, job: Job, memory: MemoryBudget) -> Any:
        """Run a job in a worker.

        Raises TooLarge, or Overloaded if the worker keeps failing or other work holds the memory.
        """
        lose_priority()
        task = JobTask(job, self._limits)
        is_bounded = isinstance(program := job.program(), Linear) and program.is_short(job.text)
        if is_bounded or len(job.text) <= _QUICK_LENGTH_MAX:
            limit_s = _BOUNDED_LIMIT_S if is_bounded else _QUICK_LIMIT_S
            try:
                with suppress(TimeoutError, MemoryError):
                    return await _QUICK_WORKER.run(task, limit_s)
            except Overloaded:  # a program that embeds a server may be unable to start Python
                if is_bounded:
                    return _inline(job, limit_s)
                raise
        attempt = partial(_SLOW_WORKER.run, task, _limit_s(job))
        try:
            return await within_budget(memory, attempt, getsizeof(job.text), _MEMORY_BYTES_MAX)
        except TimeoutError:
            raise _too_slow(_limit_s(job)) from None
        except MemoryError:
            message = f"this regular expression needs more than {_MEMORY_BYTES_MAX >> 20} MiB"
            raise TooLarge(f"{message} for one string: {_HINT}", limit=_MEMORY_BYTES_MAX) from None

    def _slice(self, job: Job, charge: Callable[[int], None]) -> Any:
        program = job.program()
        has_time = self.unpaused_s < _UNPAUSED_SLICES_MAX * program.slice_s
        if not (has_time and program.fits_slice(job.text)):
            raise SlowMatch(job)
        began_s = thread_time()
        try:
            result = job.run(program, began_s + program.slice_s)
        except TimeoutError:
            raise SlowMatch(job) from None
        finally:
            self.unpaused_s += (spent_s := thread_time() - began_s)
        charge(int(spent_s * 1e6))
        if self.memo is not None:
            self.memo[job] = result
        return result


def _limit_s(job: Job) -> float:
    return _BASE_LIMIT_S + _CHARACTER_LIMIT_S * len(job.text)


def _inline(job: Job, limit_s: float) -> Any:
    try:
        return job.run(job.program(), thread_time() + limit_s)
    except TimeoutError:
        raise _too_slow(limit_s) from None


def _too_slow(limit_s: float) -> TooLarge:
    limit_ms = round(1_000 * limit_s)
    message = f"this regular expression takes more than {limit_ms} ms on one string"
    return TooLarge(f"{message}: {_HINT}", limit=limit_ms)
