"""Admission control for Cypher statements and open transactions on one server.

An administrator's commands have slots of their own, so that whoever holds all the others can still
be listed, terminated and suspended. So have the statements that wait for a lock, which would
otherwise keep out reads, and the commit that they wait for.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from cluster_core.common.config import LimitConfig
from cluster_core.common.reports.activity import SYSTEM_DATABASE, ClientInfo
from cluster_core.common.resources.tenants import OWNER, Owner, Shortages, Slots
from cluster_core.common.scheduling.scheduler import Request
from cluster_core.coordinator.statements.activity.registry import Activity

__all__ = ["Admission"]


class Admission:
    """Counts running statements and open transactions, and raises Overloaded at their limits."""

    def __init__(self, limits: LimitConfig, shortages: Shortages) -> None:
        running = partial(Slots, "inflight_reads_max", limits.inflight_reads_max)
        opened = partial(Slots, "open_transactions_max", limits.open_transactions_max)
        self.statements: Final = running("statements", "in flight", shortages)
        self.transactions: Final = opened("transactions", "open", shortages)
        self._waiters = opened("waiting statements", "queued for locks", shortages)
        self._commands = running("administration commands", "in flight", shortages)
        self._system_transactions = opened("administration transactions", "open", shortages)

    def statement(self, activity: Activity) -> _Admitted:
        """Hold a slot during a block, and make ``activity`` the owner of what that reserves."""
        is_command = activity.is_administration
        return _Admitted(self._commands if is_command else self.statements, activity)

    @contextmanager
    def waiting(self, activity: Activity) -> Iterator[None]:
        """Within :meth:`statement`, exchange its slot for that of a waiter during a block.

        If there is none, the statement waits in the slot that it has.
        """
        admitted, tenant = activity.outermost, activity.tenant
        slots = self._commands if admitted.is_administration else self.statements
        on_lock_wait = admitted.client.on_lock_wait
        if not admitted.lock_waits:
            if not self._waiters.try_acquire(tenant):
                yield
                return
            slots.release(tenant)
            if on_lock_wait is not None:
                on_lock_wait(True)
        admitted.lock_waits += 1
        try:
            yield
        finally:
            admitted.lock_waits -= 1
            if not admitted.lock_waits:
                slots.keep(tenant)
                self._waiters.release(tenant)
                if on_lock_wait is not None:
                    on_lock_wait(False)

    def transaction_slots(self, client: ClientInfo, database: str) -> Slots:
        is_administration = client.is_admin and database == SYSTEM_DATABASE
        return self._system_transactions if is_administration else self.transactions


class _Admitted:
    __slots__ = ("_owner", "_request", "_slots", "_token")

    def __init__(self, slots: Slots, activity: Activity) -> None:
        self._slots = slots
        self._owner = Owner(activity.tenant, activity.preempt, activity.holds_claims)
        self._request = Request() if activity.client.protocol == "embedded" else None
        """For any other client, the gateway has begun a request."""

    def __enter__(self) -> None:
        self._slots.acquire(self._owner.tenant)
        self._token = OWNER.set(self._owner)
        if self._request is not None:
            self._request.__enter__()

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._slots.release(self._owner.tenant)
        if self._request is not None:
            self._request.__exit__(kind)
        if kind is not GeneratorExit:  # an abandoned coroutine is closed in another context
            OWNER.reset(self._token)
