"""Admission control for the JSON writes of one server.

A request holds slots for its operations while it runs. If some of them have to wait for a lock, it
exchanges all its slots for waiting ones, which have a limit of their own. So an idle transaction
cannot keep out the writes that do not meet it.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Final

from cluster_core.common.resources.tenants import OWNER, Shortages, Slots

__all__ = ["BATCH_COST_MAX", "AdmittedWrite", "WriteAdmission", "waiting_for_locks"]

BATCH_COST_MAX: Final = 2_000
"""The most that a batch counts towards ``inflight_requests_max``, to leave room for others."""


class WriteAdmission:
    """The slots of running operations, and as many for those that wait."""

    def __init__(self, limit: int, shortages: Shortages) -> None:
        slots = partial(Slots, "inflight_requests_max", limit)
        self.running: Final = slots("writes", "in flight", shortages)
        self.waiting: Final = slots("waiting writes", "queued for locks", shortages)


class AdmittedWrite:
    """The slots of the running task's request, until :meth:`end`.

    Raises Overloaded if there are none, unless it ``is_forced``.
    """

    __slots__ = ("_admission", "_cost", "_tenant", "_waits")

    def __init__(self, admission: WriteAdmission, cost: int, *, is_forced: bool) -> None:
        self._tenant = OWNER.get().tenant
        take = admission.running.keep if is_forced else admission.running.acquire
        take(self._tenant, cost)
        self._admission, self._cost, self._waits = admission, cost, 0
        _ADMITTED.set(self)

    def end(self) -> None:
        if not self._waits:
            self._admission.running.release(self._tenant, self._cost)
        self._cost = 0

    @contextmanager
    def waiting(self, count: int) -> Iterator[None]:
        """Parts of a batch may wait at the same time. The first gives up the running slots."""
        admission, tenant = self._admission, self._tenant
        admission.waiting.acquire(tenant, count)
        if not self._waits:
            admission.running.release(tenant, self._cost)
        self._waits += 1
        try:
            yield
        finally:
            self._waits -= 1
            if not self._waits:
                admission.running.keep(tenant, self._cost)
            admission.waiting.release(tenant, count)


_ADMITTED: Final = ContextVar[AdmittedWrite]("admitted_write")


@contextmanager
def waiting_for_locks(count: int) -> Iterator[None]:
    """Count so many operations of the current request as waiting. Raises Overloaded."""
    with _ADMITTED.get().waiting(min(count, BATCH_COST_MAX)):
        yield
