"""Admission control for Cypher statements and open transactions on one server.

An administrator's commands have slots of their own, so that whoever holds all the others can still
be listed, terminated and suspended.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from cluster_core.common.activity import SYSTEM_DATABASE, ClientInfo
from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduler import Request
from cluster_core.common.tenants import OWNER, Shortages, Slots
from cluster_core.coordinator.statements.activity.registry import Activity

__all__ = ["Admission"]


class Admission:
    """Counts running statements and open transactions, and raises Overloaded at their limits."""

    def __init__(self, limits: LimitConfig, shortages: Shortages) -> None:
        running = partial(Slots, "inflight_reads_max", limits.inflight_reads_max)
        opened = partial(Slots, "open_transactions_max", limits.open_transactions_max)
        self.statements: Final = running("statements", "in flight", shortages)
        self.transactions: Final = opened("transactions", "open", shortages)
        self._commands = running("administration commands", "in flight", shortages)
        self._system_transactions = opened("administration transactions", "open", shortages)

    @contextmanager
    def statement(self, activity: Activity) -> Iterator[None]:
        """Hold a slot during a block, and make ``activity`` the owner of what that reserves."""
        slots = self._commands if activity.is_administration else self.statements
        slots.acquire(activity.tenant)
        token = OWNER.set(activity.owner())
        try:
            if activity.client.protocol == "embedded":  # no gateway has begun a request
                with Request():
                    yield
            else:
                yield
        finally:
            OWNER.reset(token)
            slots.release(activity.tenant)

    def transaction_slots(self, client: ClientInfo, database: str) -> Slots:
        is_administration = client.is_admin and database == SYSTEM_DATABASE
        return self._system_transactions if is_administration else self.transactions
