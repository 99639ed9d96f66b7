"""Pacer: one budget for all background work of a server, while clients use the cluster.

The scheduler (``scheduler.py``) is not enough for index builds, imports, rebalancing and the like.
They run on all servers at once, and much of their cost is replication, which never gives way. A
small request needs responses from several of those servers. So while requests keep arriving
anywhere, which heartbeats tell, all kinds of background work together get the time that clients
leave idle, and at least ``SHARE``. A request occupies ``REQUEST_S`` plus its own duration, so a
client that never pauses leaves nothing idle, however fast or slow its requests are.

Work pays after each slice, by a rest. A kind may also have a *ceiling*, which holds on an idle
cluster too, and a *floor*, which it gets however many others share the budget.
"""

import asyncio
import math
from bisect import bisect
from collections import deque
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Final, Literal, get_args

from cluster_core.common.scheduling.deadlines import part_way
from cluster_core.common.scheduling.scheduler import (
    LOCK_HOLDERS,
    give_way,
    lose_priority,
    scheduler,
)

__all__ = ["FLOOR", "SHARE", "SLICE_S_MAX", "Pacer", "Work", "paced_until"]

Work = Literal[
    "backups",
    "batches",
    "cache_builds",
    "consistency_checks",
    "expiry",
    "garbage_collection",
    "index_builds",
    "record_expiry",
    "replica_copies",
    "search_builds",
]

SHARE: Final = 0.2
FLOOR: Final = 0.02
REQUESTS_MIN: Final = 4
WINDOW_S: Final = 2.0
"""Work is paced if the cluster has had so many requests in this time."""
REQUEST_S: Final = 0.02
"""The unit of client load. It is several times the cost of a small request, as headroom."""
_REQUESTS_MAX: Final = round(WINDOW_S / REQUEST_S)
EVALUATION_WEIGHT: Final = 1.2
"""A step that evaluates and proposes counts for more, since its replication follows."""
REST_S_MAX: Final = 1.0
STEP_S_MAX: Final = 1.0
"""A step that takes longer is probably blocked, and loses its turn."""
SLICE_S_MAX: Final = 0.1
"""A slice counts as no longer, since the process may have been paused."""
PACED_FRACTION: Final = 0.4
UNPACED_S: Final = 10.0
"""A request is paced for that fraction of its time, not counting so many seconds at its end."""
_TIMER_S: Final = 0.001


def paced_until(deadline: float) -> float:
    """Return the end of a request's pacing. One with a short timeout is never paced."""
    return min(part_way(deadline - UNPACED_S, PACED_FRACTION), deadline - UNPACED_S)


def _now() -> float:
    return asyncio.get_running_loop().time()


class Pacer:
    """The background work of one server."""

    def __init__(self) -> None:
        self.requests = 0
        """The count of this server's reads and writes for clients, other than paced batches,
        plus their duration in units of ``REQUEST_S``."""
        self._uncounted_s = 0.0
        self.ran_s: Final[dict[Work, float]] = dict.fromkeys(get_args(Work), 0.0)
        self.waited_s: Final = dict(self.ran_s)
        self._counts: dict[str, int] = {}
        self._arrivals = deque([-math.inf] * _REQUESTS_MAX, _REQUESTS_MAX)
        self._paid_until = -math.inf
        """The time at which the budget has paid for all work so far."""
        self._ceilings_paid_until: dict[tuple[Work, str], float] = {}
        self._turn = asyncio.Lock()
        self._blocked_reads = 0

    def note_requests(self, server: str, count: int) -> None:
        """Take note of the :attr:`requests` of a server, this one included."""
        if (new := count - self._counts.get(server, count)) > 0:
            self._arrivals.extend([_now()] * min(new, _REQUESTS_MAX))
        self._counts[server] = count

    def note_duration(self, elapsed_s: float) -> None:
        """Count the time of a request that has ended. A lone long one does not start pacing."""
        self._uncounted_s += elapsed_s
        if self._uncounted_s >= REQUEST_S:
            units, self._uncounted_s = divmod(self._uncounted_s, REQUEST_S)
            if self.is_active:
                self.requests += int(min(units, _REQUESTS_MAX / REQUESTS_MIN))

    @property
    def is_active(self) -> bool:
        return _now() < self._arrivals[-REQUESTS_MIN] + WINDOW_S

    @property
    def share(self) -> float:
        """The fraction of the time that paced work gets now."""
        return max(SHARE, bisect(self._arrivals, _now() - WINDOW_S) / _REQUESTS_MAX)

    def times_s(self) -> list[tuple[str, float, float]]:
        return [(work, ran_s, self.waited_s[work]) for work, ran_s in self.ran_s.items()]

    @contextmanager
    def blocked_read(self) -> Iterator[None]:
        """Mark a read that waits for a build."""
        self._blocked_reads += 1
        try:
            yield
        finally:
            self._blocked_reads -= 1

    async def rest_for_blocked_reads(self) -> None:
        """Leave the server to the builds that reads wait for, against priority inversion."""
        if self._blocked_reads:
            await asyncio.sleep(REST_S_MAX)

    async def rest(
        self,
        work: Work,
        worked_s: float,
        *,
        ceiling: float = 1.0,
        floor: float = FLOOR,
        job: str = "",
    ) -> None:
        """End a slice that took ``worked_s``, and return when the next may start.

        Each ``job`` of a kind has its own ceiling.
        """
        self.ran_s[work] += worked_s
        now, worked_s, until = _now(), min(worked_s, SLICE_S_MAX), -math.inf
        if self.is_active:
            until = now + worked_s * (1 / floor - 1)
            if self._paid_after(worked_s) <= until:  # work on its floor would starve the rest
                until = self._paid_until = self._paid_after(worked_s)
        if ceiling < 1:
            paid = self._ceilings_paid_until
            for key in [key for key, end in paid.items() if end < now - worked_s]:
                del paid[key]
            paid[work, job] = paid.get((work, job), now - worked_s) + worked_s / ceiling
            until = max(until, paid[work, job])
        lose_priority()
        if until - now >= _TIMER_S:
            await asyncio.sleep(until - now)
        await give_way()
        self.waited_s[work] += _now() - now

    def _paid_after(self, worked_s: float, weight: float = 1.0) -> float:
        now = _now()
        paid_until = max(self._paid_until, now - worked_s) + weight * worked_s / self.share
        return min(paid_until, now + REST_S_MAX)

    @asynccontextmanager
    async def step(
        self, work: Work, until: float | None = None, weight: float = EVALUATION_WEIGHT
    ) -> AsyncIterator[None]:
        """Run a step of work that has many tasks. They take turns, and wait before their steps.

        No step waits beyond ``until``. The end of a step never yields.
        """
        steady_s, loop = scheduler().steady_s, asyncio.get_running_loop()
        asked, expiry, is_held = loop.time(), None, False

        def release() -> None:
            nonlocal is_held
            if is_held:
                is_held = False
                self._turn.release()

        try:
            if self.is_active and (until is None or asked < until):
                lose_priority()
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(until):
                        is_held = await self._turn.acquire()
                        await asyncio.sleep(self._paid_until - loop.time())
                expiry = loop.call_later(STEP_S_MAX, release)
                await give_way(LOCK_HOLDERS)
            self.waited_s[work] += loop.time() - asked
            began = steady_s()
            try:
                yield
            finally:
                self.ran_s[work] += (worked_s := steady_s() - began)
                if expiry is not None and not loop.is_closed():
                    self._paid_until = self._paid_after(worked_s, weight)
        finally:
            if expiry is not None:
                expiry.cancel()
            if not loop.is_closed():
                release()
