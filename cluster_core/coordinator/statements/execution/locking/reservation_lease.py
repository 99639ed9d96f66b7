"""Reservation leases: how long an explicit transaction keeps what it has reserved.

A reservation lets a transaction commit, but it may cover far more than matters: a search by
``toLower(u.name)`` reserves every ``:User``. Unless the transaction needs all that
(``reservation_policy.py``), its reservation has a lease: it lapses once the transaction has waited
``LEASE_S`` for it, or ``LEASE_S`` after the response. A client that commits promptly is thus
protected, and an idle one delays nobody for long.

The locks stay, and so do the searches of ``MERGE``, which play the part of locks. So do a few reads
by key, since a write that meets one is no unrelated write. For the other reads, a *precision lock*
is taken with the reservation, and outlasts it. It holds back only the writes that the statements
would have matched, which would make the replay differ (``precision.py``).

While the reservation lasts, the lock *refines* it: writes that do not match pass, and only other
claims wait. So two transactions that each change what the other searches still take turns.

No client has asked for a reservation. So once the client is idle, or to end a deadlock, even a
needed one lapses, with its reads by key. Only what stands for locks stays.
"""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from cluster_core.common.scheduling.cancellation import Timers
from cluster_core.common.scheduling.deadlines import within
from cluster_core.coordinator.statements.execution.locking.precision import (
    PrecisionLockBuilder,
    details_of,
)
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.cypher.statements import Statement
from cluster_core.graph.evaluation.read_set import PredicateRead
from cluster_core.replication.locking.claims import Claim, Keys
from cluster_core.replication.locking.precision_locks import PrecisionLock
from cluster_core.txn.claims.claimant import Claimant

__all__ = ["LEASE_S", "ReservationLease"]

LEASE_S: Final = 0.5
PAUSE_S_MAX: Final = 4.0
"""A needed reservation lapses after such a pause of its client. That is within the default timeout
of a JSON write, which thus never fails for the reservation of an idle client."""
KEYS_MAX: Final = 32
"""More listed keys are probably the candidates of a scan, and lapse with it."""


class ReservationLease:
    """The lease on the reservation of one claimant."""

    is_needed = False
    """True once the reservation has to last for as long as the client keeps working."""
    has_lapsed = False
    """True once a lease has ended. The transaction then reserves only what it must."""

    def __init__(
        self, claimant: Claimant, timers: Timers, is_streaming: Callable[[], bool]
    ) -> None:
        """``is_streaming`` tells whether a statement may go on reading after its response."""
        self._claimant = claimant
        self._is_streaming = is_streaming
        self._timers = timers
        self._lasting = Claim()
        self._precision = PrecisionLockBuilder()
        self._is_running = False

    def keep(self, searches: list[PredicateRead], reads: Keys) -> None:
        """Let ``searches`` outlast the lease, and ``reads`` too if they are few."""
        self._lasting.add(Claim(predicates=searches, reads=reads if len(reads) <= KEYS_MAX else {}))

    def precision_lock(
        self,
        store: SnapshotStore,
        statements: Callable[[], list[Statement]],
        merged: list[PredicateRead],
    ) -> PrecisionLock | None:
        """Return the lock for the reads of ``store``, unless they all outlast the lease anyway."""
        tracker, lasting = store.snapshot_reader.read_tracker, merged + self._lasting.predicates
        assert tracker is not None
        searches = tracker.bounded(len(store.changes.touched))
        if tracker.listed_count <= KEYS_MAX and all(search in lasting for search in searches):
            return None
        return self._detailed(self._precision.build(store, statements()), store)

    def extended_lock(
        self, store: SnapshotStore, statements: Callable[[], list[Statement]]
    ) -> PrecisionLock | None:
        """Return the lock that is held, if any, with the later ``statements`` that it lacks."""
        if (held := self._claimant.claimed.precision) is None or held.statements is None:
            return None
        extended = replace(
            self._precision.with_reads(held.reads, statements()), refines=held.refines
        )
        extended = self._detailed(extended, store)
        return None if extended == held else extended

    def _detailed(self, lock: PrecisionLock, store: SnapshotStore) -> PrecisionLock:
        if lock.statements is None or self._is_streaming():
            return lock
        has_edges = bool(lock.reads.lists) or lock.reads.has_edge_predicate
        return replace(lock, details=details_of(store), shares_edges=has_edges)

    def unrefined_lock(self) -> PrecisionLock | None:
        """Return the lock that makes the reservation block all its writes again, if it does not."""
        held = self._claimant.claimed.precision
        return replace(held, refines=False) if held is not None and held.refines else None

    def start(self) -> None:
        """Start the lease, unless it runs: further statements do not prolong it."""
        if self.is_needed:
            self.stop()
        elif not self._is_running:
            self._is_running = True
            self._timers.set(self._lapse, within(LEASE_S))

    def allow_lapse(self) -> None:
        """Let the waiting policy give up the reservation, unless it stands for locks."""
        self._claimant.lapse = None if self._claimant.is_reservation_a_lock else self._give_up

    def after_response(self) -> None:
        self.start()
        self.allow_lapse()
        if self._claimant.lapse is not None:
            self._timers.set(self._give_up, min(self._claimant.idle_at, within(PAUSE_S_MAX)))

    def before_statement(self) -> None:
        self._timers.clear(self._give_up)

    def stop(self) -> None:
        self._is_running = False
        self._timers.clear(self._lapse)
        self._timers.clear(self._give_up)

    def _give_up(self) -> None:
        self.stop()
        self._lasting.reads, self._claimant.lapse = {}, None
        self._lapse()

    def _lapse(self) -> None:
        self._is_running, self.has_lapsed = False, True
        self._claimant.narrow(self._lasting.predicates, list(self._lasting.reads))
