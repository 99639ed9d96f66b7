"""Cooperative scheduler: short requests take priority over long work on the one event loop.

A read by key needs over a dozen turns of the loop. If long work ran a slice in each of them, the
read would take as long as all those slices. Every long loop therefore calls :func:`give_way`, and
waits in one queue for each database. The scheduler alternates between two phases:

- A *quantum* resumes waiting tasks, the databases in turn, until they have worked for 1.5 ms.
- A *rest* lasts while a short request is in progress, also during its round trips, and for a few
  turns more. On an idle server those take microseconds.

A request is *short* until it gives way for the third time, or starts to wait for long work. Raft
and snapshot rounds never give way, so they are never queued.

Long work cannot starve. It earns *credit* by its own running time, and the time that short requests
take spends that. Without credit there is no rest, and a debt lengthens the quantum.

Readers that are woken together pass the scheduler's turnstile (``turnstile.py``). While they queue
there, a rest goes on into debt. Otherwise each of their turns could include a quantum.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from contextvars import ContextVar
from typing import Final
from weakref import WeakKeyDictionary

from cluster_core.common.resources.tenants import OWNER
from cluster_core.common.scheduling.turnstile import Turnstile

__all__ = [
    "LOCK_HOLDERS",
    "REQUEST",
    "SCHEDULER",
    "Request",
    "Scheduler",
    "give_way",
    "lose_priority",
    "scheduler",
]

QUANTUM_S: Final = 0.0015
SLICE_S: Final = 0.002
REST_TURNS: Final = 8
"""Enough for a request to get from its socket to its handler, or for a Raft message's response."""
SHORT_YIELDS: Final = 2
SHORT_S_MAX: Final = 0.02
"""No rest waits for an older request, which is probably blocked."""
CREDIT_RATE: Final = 1.2
"""Seconds of credit for each second of long work, which so keeps 45 % of a saturated loop."""
CREDIT_S_MAX: Final = 0.03
DEBT_S_MAX: Final = 0.02
TURN_WORK: Final = 20_000
"""The estimated work of all tasks in one turn, in microseconds. Beyond it even short requests
queue, since the first slices of a hundred of them would delay heartbeats.
"""
_SLICE_WORK: Final = 2_000
_CARRIED_WORK_MAX: Final = 1_000
"""So little is carried into the next turn, which saves a small statement a turn."""
_TIMER_S: Final = 0.001
"""The resolution of the loop's timers."""

LOCK_HOLDERS: Final = "(lock holders)"
"""The queue of commits. Behind their database's reports, they would hold their locks for long."""

SCHEDULER: Final[ContextVar[Scheduler | None]] = ContextVar("scheduler", default=None)
"""Overrides that of the event loop, where several simulated processes share one loop."""
REQUEST: Final[ContextVar[Request | None]] = ContextVar("request", default=None)
_OF_LOOP: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, Scheduler]] = WeakKeyDictionary()


def scheduler() -> Scheduler:
    """Return the scheduler of the running task."""
    if (found := SCHEDULER.get()) is None:
        loop = asyncio.get_running_loop()
        found = _OF_LOOP.get(loop) or _OF_LOOP.setdefault(loop, Scheduler())
    return found


async def give_way(queue: str = "") -> None:
    """End a slice of work, and return when the next may start."""
    await scheduler().give_way(REQUEST.get(), queue)


def lose_priority() -> None:
    """Make the running request long. One that waits for long work must not hold that work up."""
    if (request := REQUEST.get()) is not None:
        scheduler().demote(request)


class Request:
    """A ``with`` block that starts as a short request. Tasks that outlive it are long work.

    ``queue`` names its queue once it is long, by default the database of its tenant.
    """

    __slots__ = ("_scheduler", "_token", "queue", "yields")

    def __init__(self, queue: str = "") -> None:
        self.queue: Final = queue
        self.yields = 0

    def __enter__(self) -> None:
        own = self._scheduler = SCHEDULER.get() or scheduler()
        own._short[self] = own.steady_s() if own._is_active else None
        self._token = REQUEST.set(self)

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not GeneratorExit:  # an abandoned coroutine is closed in another context
            if (own := self._scheduler)._is_active:
                own.demote(self)
            else:
                own._short.pop(self, None)
            REQUEST.reset(self._token)


def _loop_time() -> float:
    return asyncio.get_running_loop().time()


class Scheduler:
    """The short requests and the waiting long work of one event loop."""

    def __init__(self) -> None:
        self.steady_s: Callable[[], float] = _loop_time
        """A server replaces this by its clock, since uvloop's advances only between turns."""
        self.turnstile: Final = Turnstile()
        self.is_used_up = False
        """True once this turn has had ``TURN_WORK``."""
        self._turn_work = 0
        self._short: dict[Request, float | None] = {}
        """The short requests, youngest last, each with the time since when it meets long work."""
        self._queues: dict[str, deque[asyncio.Future[None]]] = {}
        """The least recently served first."""
        self._is_active = False
        self._credit_s = 0.0
        self._worked_s = 0.0
        """The long work since the last rest."""
        self._charged_at = self._checked_at = 0.0
        self._began: float | None = None
        """The start of this turn's long work, while that is running."""
        self._woken = 0
        self._deferred: list[tuple[str, asyncio.Future[None]]] = []
        """The woken tasks for which this turn had no time. They keep their places."""
        self._width = 1
        """The number of tasks to wake in one turn."""
        self._timer: asyncio.TimerHandle | None = None

    # Short requests.

    def demote(self, request: Request) -> None:
        if self._is_active and request in self._short and self._began is None:
            self._charge()
        self._short.pop(request, None)
        if self._timer is not None and self._awaited_s() < _TIMER_S:
            self._timer.cancel()
            self._timer = None
            asyncio.get_running_loop().call_soon(self._rest, REST_TURNS)

    def count(self, work: int) -> None:
        """Add estimated work to that of this turn."""
        if self._turn_work <= _CARRIED_WORK_MAX < self._turn_work + work:
            asyncio.get_running_loop().call_soon(self._begin_turn)
        self._turn_work += work
        self.is_used_up = self._turn_work > TURN_WORK

    def _begin_turn(self) -> None:
        self._turn_work, self.is_used_up = 0, False

    # Long work.

    async def give_way(self, request: Request | None, queue: str) -> None:
        if request is not None and request in self._short:
            request.yields += 1
            if request.yields <= SHORT_YIELDS:
                await asyncio.sleep(0)
                if not self.is_used_up:
                    self.count(_SLICE_WORK)
                    return
            self.demote(request)
        if not self._may_continue():
            await self._wait(queue or (request and request.queue) or OWNER.get().tenant.database)

    def is_overdue(self) -> bool:
        """Return True if the running slice should end, whatever its estimated work."""
        began = self._began
        return began is not None and self.steady_s() - began > max(SLICE_S, -self._credit_s)

    def earn(self, worked_s: float) -> None:
        """Count long work. Only that of another thread needs a call from outside."""
        self._worked_s += worked_s
        self._credit_s = min(self._credit_s + CREDIT_RATE * worked_s, CREDIT_S_MAX)

    def _may_continue(self) -> bool:
        """Return True if a lone task is owed more of this turn. Virtual time never owes any."""
        if self._began is None or self._credit_s >= 0 or self._queues or self._woken:
            return False
        before, self._checked_at = max(self._checked_at, self._began), self.steady_s()
        return before < self._checked_at < self._began - self._credit_s and not self.is_used_up

    async def _wait(self, name: str) -> None:
        loop = asyncio.get_running_loop()
        self._queues.setdefault(name, deque()).append(waiter := loop.create_future())
        if not self._is_active:
            self._is_active, self._charged_at = True, self.steady_s()
            self._credit_s = max(self._credit_s, 0.0)
            loop.call_soon(self._rest, REST_TURNS if self._worked_s >= QUANTUM_S else 0)
        await waiter
        while not self._start_slice():
            self._deferred.append((name, waiter := loop.create_future()))
            await waiter

    def _start_slice(self) -> bool:
        """Return False if the tasks that were woken before this one have used up the turn."""
        self._woken -= 1
        if self._began is None:
            self._charge()
            self._began = self._charged_at
            return True
        quantum_s = max(QUANTUM_S - self._worked_s, -self._credit_s)
        return self.steady_s() - self._began < quantum_s and not self.is_used_up

    def _wake(self) -> None:
        """Wake some tasks. They run back to back in the next turn, and :meth:`_measure` follows."""
        self._woken = 0
        while self._woken < self._width and (waiter := self._next_waiter()) is not None:
            if not waiter.cancelled():
                waiter.set_result(None)
                self._woken += 1
        self._is_active = self._woken > 0
        if self._is_active:
            asyncio.get_running_loop().call_soon(self._measure, self._woken)

    def _next_waiter(self) -> asyncio.Future[None] | None:
        if (name := next(iter(self._queues), None)) is None:
            return None
        queue = self._queues.pop(name)
        if len(queue) > 1:
            self._queues[name] = queue
        return queue.popleft()

    def _measure(self, woken: int) -> None:
        if self._began is not None:
            self._charged_at = self.steady_s()
            self.earn(self._charged_at - self._began)
        self._began = None
        self._width = woken - len(self._deferred) if self._deferred else 2 * woken
        while self._deferred:
            name, waiter = self._deferred.pop()
            (queue := self._queues.pop(name, deque())).appendleft(waiter)
            self._queues = {name: queue, **self._queues}
        if self._worked_s >= QUANTUM_S and self._queues:
            self._rest(REST_TURNS)
        else:
            self._wake()

    def _rest(self, turns: int) -> None:
        loop, self._timer = asyncio.get_running_loop(), None
        self._charge()
        if turns:
            self._worked_s = 0.0
        if (wait_s := self._awaited_s()) >= _TIMER_S:
            self._timer = loop.call_later(wait_s, self._rest, 0)
        elif turns and self._credit_s > 0:
            loop.call_soon(self._rest, turns - 1)
        elif self.turnstile.has_waiters and self._short and self._credit_s > -DEBT_S_MAX:
            loop.call_soon(self._rest, 0)
        else:
            self._wake()

    def _awaited_s(self) -> float:
        """Return how much longer a rest may wait for the short requests."""
        if not self._short:
            return 0.0
        now, began = self.steady_s(), next(reversed(self._short.values()))
        if began is None:
            untimed = [request for request, start in self._short.items() if start is None]
            self._short.update(dict.fromkeys(untimed, began := now))
        return min(began + SHORT_S_MAX - now, self._credit_s)

    def _charge(self) -> None:
        """Spend credit for the time that long work has waited. Only requests can cause a debt."""
        before, self._charged_at = self._charged_at, self.steady_s()
        floor_s = -DEBT_S_MAX if self._short else min(self._credit_s, 0.0)
        self._credit_s = max(self._credit_s - (self._charged_at - before), floor_s)
