"""Checker: a statement fails validation a bounded number of times, unless claims are lost.

Losses are observed where they happen, whether or not a transaction learns of them. Any loss in the
cluster during a statement allows it one more failure.
"""

from contextlib import contextmanager
from weakref import WeakKeyDictionary

import pytest

from cluster_core.coordinator.statements.execution.locking.reservation_lease import (
    ReservationLease,
)
from cluster_core.coordinator.statements.execution.locking.write_locks import WriteLocks
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.locking.claim_table import ClaimTable
from cluster_core.txn.claims.leader import ClaimLeader

__all__ = ["ATTEMPTS_MAX", "bounded_attempts"]

ATTEMPTS_MAX = 5
"""The bound that the manual promises."""


class _Checker:
    def __init__(self):
        self.losses = 0
        self._statements = WeakKeyDictionary()

    def count_loss(self, *_):
        self.losses += 1

    def begin(self, locks):
        self._statements[locks] = [0, self.losses]

    def count_failure(self, locks, store):
        if store.snapshot_reader.is_speculative:
            return
        statement = self._statements[locks]
        statement[0] += 1
        failures, lost = statement[0], self.losses - statement[1]
        assert failures < ATTEMPTS_MAX + lost, f"{failures} attempts failed, with {lost} losses"


@contextmanager
def bounded_attempts():
    """Yield the checker. Whatever else drops a claim must call its ``count_loss``."""
    checker = _Checker()
    with pytest.MonkeyPatch.context() as patch:

        def before(owner, name, observe):
            method = getattr(owner, name)

            def observed(self, *arguments, **named):
                observe(self, *arguments)
                return method(self, *arguments, **named)

            patch.setattr(owner, name, observed)

        for name in "__init__", "begin_statement":
            before(WriteLocks, name, lambda locks, *_: checker.begin(locks))
        before(
            WriteLocks, "after_failure", lambda locks, store, _: checker.count_failure(locks, store)
        )
        before(Evaluation, "__init__", checker.count_loss)  # a new leader
        before(ClaimLeader, "_revoke", checker.count_loss)
        before(ClaimTable, "demote", checker.count_loss)
        before(ReservationLease, "_lapse", checker.count_loss)
        yield checker
