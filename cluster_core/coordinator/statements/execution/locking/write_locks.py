"""Write locks: decides what a Cypher transaction claims (``txn/claims/``), and when.

What a statement changes is known only once it has run. So it runs, acquires its claims, and runs
again on a new snapshot if they show that its own is stale. The client sees only the last run.

**Locks.** A statement of an explicit transaction locks its targets before it responds. An
auto-commit statement locks them before its commit only if that is likely to pay, or if the commit
would not exclude a holder: when an entity is hot, was searched for, or is a target that is not
changed.

**Progress.** After a failed attempt, a transaction claims more *before* it takes its next snapshot,
and keeps all claims until it ends. So it commits within ``ATTEMPTS_MAX`` attempts, besides a
speculative one and one for each time that it loses its claims.

=======  =======================================================================================
Attempt  Holds
=======  =======================================================================================
2        What the first has read and written. Only the locks, if it is small and has not searched
3        What the first two have read and written
4        Their labels and types
5        The database
=======  =======================================================================================

**Reservations.** Before it responds, a statement of an explicit transaction may also *reserve* what
the transaction has read. ``reservation_policy.py`` decides that.

**Exclusion.** Under ``hold``, an explicit transaction commits only if it has held its locks
throughout. Its commit lists one lock in each partition as a *witness*, which the leader checks as
it prepares. Where that is not enough, the leaders confirm the locks in a round of their own.

Under ``yield``, an explicit transaction that was preempted, or whose turn has not come in time, is
*optimistic* until its commit: its statements claim nothing. Its client may be the very one that
its locks would block again. Such a statement only validates its targets.
"""

from collections.abc import Callable, Collection
from typing import Final

from cluster_core.common.hlc import first_of_ms
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import GroupId, Timestamp, group_of
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.locking import reservation_policy as policy
from cluster_core.coordinator.statements.execution.locking.claim_builder import ClaimBuilder, Extent
from cluster_core.coordinator.statements.execution.locking.commit_locks import (
    ReadSets,
    listing_locks,
    unwritten_locks,
)
from cluster_core.coordinator.statements.execution.locking.reservation_lease import ReservationLease
from cluster_core.coordinator.statements.execution.locking.reservation_policy import (
    Coverage,
    Duration,
)
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.writes.change_index import labels_of
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.coordinator.statements.writes.write_buffer import differences
from cluster_core.cypher.statements import Statement
from cluster_core.cypher.values import Element
from cluster_core.errors import KotobaError, Outdated
from cluster_core.graph.evaluation.read_set import PredicateRead, ReadSet
from cluster_core.graph.model.entities import Vertex
from cluster_core.replication.locking.claims import Claim
from cluster_core.replication.locking.precision_locks import PrecisionLock
from cluster_core.storage import keys
from cluster_core.txn.claims.claimant import Acquisition, Claimant, Loss, WaitFailed
from cluster_core.txn.claims.write_check import needed_claim
from cluster_core.txn.items import TransactionItem

__all__ = ["ATTEMPTS_MAX", "WriteLocks"]

_EXTENTS: Final = (Extent.READS, Extent.READS, Extent.LABELS, Extent.DATABASE)
"""The extent of the claim after each failure."""
ATTEMPTS_MAX: Final = len(_EXTENTS) + 1

HOT_AGE: Final = first_of_ms(250)
"""An entity is *hot* if the version that was read is younger than this."""

Replayed = Callable[[], list[Statement]]


class WriteLocks:
    """The claims of one transaction. Each method that claims returns False if its store is stale.

    They raise as ``Claimant.acquire`` does.
    """

    failures = 0
    """The failed attempts of the current statement or commit that lost claims do not explain."""
    relies_on_locks = False
    """As in ``ClaimOwner``."""
    has_summarized = False
    """True once a result depends on every match of a search."""
    is_streaming = False
    """True while a statement may go on reading after its response."""
    _is_unrefined = False
    """True once a precision lock cannot take the place of the reservation."""
    _claimant: Claimant | None = None
    _builder: ClaimBuilder | None = None
    _lease: ReservationLease | None = None
    _floor: Timestamp = 0
    _reported_wait_s = 0.0
    _losses = 0
    _is_committing = False
    _may_skip = _is_optimistic = False
    """True during a statement that may respond without claims, and once such statements do."""

    def __init__(self, context: StatementContext, activity: Activity) -> None:
        self._context = context
        self._activity = activity

    @property
    def floor(self) -> Timestamp:
        """The next snapshot must not be below this."""
        return max(self._floor, self._claimant.floor) if self._claimant else self._floor

    @property
    def owner(self) -> int:
        """The number for the commit to carry, or 0 without claims."""
        return 0 if self._claimant is None else self._activity.number

    @property
    def has_locks(self) -> bool:
        return self._claimant is not None and bool(self._claimant.claimed.locks)

    @property
    def loss(self) -> Loss | None:
        return None if self._claimant is None else self._claimant.loss

    @property
    def must_prove_locks(self) -> bool:
        claimant = self._claimant
        return self._is_committing and claimant is not None and claimant.must_prove_locks

    # Statements and the end.

    def begin_statement(self, *, is_commit: bool = False) -> None:
        self.failures, self._is_committing = 0, is_commit
        self._may_skip = not is_commit and self._context.limits.lock_waits == "yield"
        self._is_optimistic = self._may_skip and (self._is_optimistic or self.loss == "preempted")
        if self._claimant is not None:
            self._losses = self._claimant.losses
            self._claimant.begin_statement()
        if self._lease is not None:
            self._lease.before_statement()
            if is_commit:
                self._lease.stop()

    def end_statement(self, expires: float) -> float:
        """Return by how much the statement's waits postpone ``expires``, the transaction's timeout.

        Under ``yield`` a wait is a pause that the server has chosen, and is not the client's time.
        """
        if (claimant := self._claimant) is None:
            return 0.0
        yields = self._context.limits.lock_waits == "yield"
        waited_s = claimant.waited_s - self._reported_wait_s if yields else 0.0
        self._reported_wait_s += waited_s
        claimant.end_statement(expires + waited_s)
        self._after_response(claimant)
        return waited_s

    def _after_response(self, claimant: Claimant) -> None:
        if claimant.claimed.is_reservation:
            self._leased().after_response()

    def with_locks(
        self, read_sets: ReadSets, store: SnapshotStore, item: TransactionItem
    ) -> ReadSets:
        """Return the read sets of a commit, with the locks that none of its writes stands for."""
        if self.must_prove_locks:
            return listing_locks(read_sets, (), store.snapshot_reader.timestamp, self._witnesses())
        if not (locks := unwritten_locks(store, item, self._context.router.partitions)):
            return read_sets
        return listing_locks(read_sets, locks, store.snapshot_reader.timestamp)

    async def prepare_proof(
        self, store: SnapshotStore, item: TransactionItem, deadline: float
    ) -> None:
        """Confirm the locks, unless the witnesses in the commit of ``item`` can prove them."""
        claimant = self._begin()
        needs_round = claimant.has_lost_locks or claimant.is_reservation_a_lock
        if needs_round or not self._may_list_witnesses(store, item):
            await claimant.require_held(deadline)

    def _may_list_witnesses(self, store: SnapshotStore, item: TransactionItem) -> bool:
        """Beside a witness, an unwritten lock would not wait for a prepared earlier holder."""
        return not unwritten_locks(store, item, self._context.router.partitions)

    def _witnesses(self) -> Collection[bytes]:
        """Return one lock in each partition, since those of a partition are lost together."""
        locks = () if self._claimant is None else self._claimant.claimed.locks
        return {key[: keys.GROUP_BYTES]: key for key in locks}.values()

    async def require_held(self, deadline: float) -> None:
        if self._claimant is not None:
            await self._claimant.require_held(deadline)

    def committed(self, item: TransactionItem, timestamp: Timestamp) -> None:
        if self._claimant is not None:
            self._claimant.end(timestamp, group_of(item.partition))

    def release(self) -> None:
        if self._claimant is not None:
            self._claimant.end()
        if self._lease is not None:
            self._lease.stop()
        self._claimant = self._builder = self._lease = None

    # Claiming.

    async def before_commit(self, store: SnapshotStore, deadline: float) -> bool:
        """Lock the targets of an attempt that no client has seen, if that is called for."""
        changes, reader = store.changes, store.snapshot_reader
        if not changes.locked:
            if len(changes.touched) > policy.CHANGES_MAX:
                return True
            is_contended = self._claimant is not None or _has_searched(store)
            targets = (element for element in changes.touched.values() if not is_new(element))
            if not (
                is_contended or any(_needs_lock(target, reader.timestamp) for target in targets)
            ):
                return True
        return await self._claim(store, await self._build(store, Extent.LOCKS), deadline)

    async def before_response(
        self,
        store: SnapshotStore,
        deadline: float,
        *,
        is_contended: bool,
        replayed: Replayed | None,
    ) -> bool:
        """Lock the targets of a statement in an explicit transaction, and perhaps reserve.

        ``replayed`` returns the statements so far. It is None unless a replay is possible.
        """
        if not self._is_optimistic:
            facts = policy.Facts(
                changed=len(store.changes.touched),
                locked=len(store.changes.locked),
                is_large=_is_large(store),
                has_read_locks=store.changes.has_read_locks,
                is_contended=is_contended,
                has_run_again=self.failures > 0,
                can_replay=replayed is not None,
                has_summarized=self.has_summarized,
                has_reserved=self._activity.number in self._context.claimants.reserving,
                has_lapsed=self._has_lapsed,
                reservations=len(self._context.claimants.reserving),
            )
            store.changes.has_read_locks = False
            if facts.has_read_locks or self._builder_of(store).has_unlisted_locks:
                self._rely_on_reservation()
            is_current = await self._lock_and_reserve(store, deadline, facts, replayed)
            if not self._is_optimistic:
                return is_current
            self._builder = None
        return self.failures > 0 or await self._are_targets_current(store, deadline)

    async def _lock_and_reserve(
        self, store: SnapshotStore, deadline: float, facts: policy.Facts, replayed: Replayed | None
    ) -> bool:
        coverage, duration = policy.decide(facts)
        self._is_unrefined |= duration is Duration.UNREFINED
        claim, merged, needs_precision = await _covering(self._builder_of(store), coverage)
        if replayed is None or self._is_unrefined:
            claim.precision = self._unrefined_lock()
        elif needs_precision:
            lock = self._leased().precision_lock(store, replayed, merged)
            claim.precision = lock or self._unrefined_lock()
        elif self._lease is not None:
            claim.precision = self._lease.extended_lock(store, replayed)
        if not (facts.has_reserved or claim.is_reservation):
            return await self._claim(store, claim, deadline)
        lease = self._leased()
        lease.keep(merged, claim.reads)
        lease.allow_lapse()
        if duration is not Duration.LEASE:
            lease.is_needed = True
            lease.stop()
        if facts.has_reserved or coverage is Coverage.REQUIRED or merged:
            return await self._claim(store, claim, deadline)
        lease.start()  # bounds the wait for a reservation that the transaction can do without
        try:
            return await self._claim(store, claim, deadline)
        finally:
            lease.stop()

    async def _are_targets_current(self, store: SnapshotStore, deadline: float) -> bool:
        """Ask the leaders without locking. Only the commit can tell more than they do."""
        claim, since = await self._build(store, Extent.LOCKS), store.snapshot_reader.timestamp
        if read_sets := claim.read_sets(self._context.router.partitions.groups, since):
            try:
                await self._context.validation.validate(read_sets, deadline)
            except KotobaError as error:
                return not isinstance(error, Outdated)
        return True

    async def after_read(self, store: SnapshotStore, statements: Replayed, deadline: float) -> None:
        """Add a statement that only reads to the precision lock, if the transaction has one."""
        if self._lease is not None and (lock := self._lease.extended_lock(store, statements)):
            await self._begin().try_acquire(Claim(precision=lock), 0, deadline)

    async def after_search(self, store: SnapshotStore, deadline: float) -> bool:
        """Reserve what a contended statement that only reads has searched, unless it must wait.

        It claims no key that earlier statements have written, since those would never lapse.
        """
        if self._is_optimistic or not _has_searched(store):
            return True
        claimant = self._begin()
        self._leased().is_needed = self._is_unrefined = True
        claim = await self._build(store, Extent.READS)
        claim.locks, claim.writes = {}, {}
        claim = claim.beyond(claimant.claimed)
        claim.precision = self._unrefined_lock()
        acquisition = await claimant.try_acquire(claim, store.snapshot_reader.timestamp, deadline)
        return acquisition is not Acquisition.STALE

    async def after_failure(self, store: SnapshotStore, deadline: float) -> None:
        """Claim what the next attempt needs, given that the one on ``store`` has failed."""
        losses = 0 if self._claimant is None else self._claimant.losses
        self.failures += losses == self._losses or not self.failures
        self._losses, self._builder = losses, None
        if self._is_optimistic:
            return
        extent = _EXTENTS[min(self.failures, len(_EXTENTS)) - 1]
        if self.failures == 1 and self._do_locks_suffice(store):
            extent = Extent.LOCKS
        if self._lease is not None:
            self._lease.stop()
        if self._claimant is not None and self.failures > 1:
            self._claimant.resend_all()
        claim = await self._build(store, extent)
        claim.precision, claim.is_for_retry = self._unrefined_lock(), extent > Extent.LOCKS
        await self._claim(store, claim, deadline, validates=False)

    def _do_locks_suffice(self, store: SnapshotStore) -> bool:
        """Return True if a second attempt is likely to succeed without a reservation."""
        is_small = not (_is_large(store) or _has_searched(store))
        is_protected = self._is_committing and self._has_lapsed  # by its precision lock
        return is_small or is_protected or store.snapshot_reader.is_speculative

    async def unblock(self, store: SnapshotStore, error: KotobaError, deadline: float) -> bool:
        """Wait for the claims that have blocked the commit of ``store`` with ``error``."""
        self._builder = None  # the locks of earlier statements may be lost
        claim = await self._build(store, Extent.LOCKS)
        claim.add(needed_claim([error]))
        return await self._acquire(claim, store.snapshot_reader.timestamp, deadline)

    async def validate(
        self, store: SnapshotStore, read_set: list[tuple[GroupId, ReadSet]], deadline: float
    ) -> None:
        """Validate the reads of a first statement, and take its locks in the same round.

        Raises as :meth:`ValidationRounds.validate` does, but without a long wait.
        """
        claim = (await self._build(store, Extent.LOCKS)).beyond(Claim())
        claimant = self._begin() if claim else None
        requests = claimant.requests_for(claim) if claimant else None
        due = min(deadline, within(self._context.reads.elsewhere_s))
        try:
            await self._context.validation.validate(read_set, due, claims=requests)
        except KotobaError:
            if claimant is not None:
                claimant.note_refused()
            raise
        if claimant is not None:
            claimant.note_granted()
            self._floor = self._context.clock.latest

    @property
    def _has_lapsed(self) -> bool:
        return self._lease is not None and self._lease.has_lapsed

    def _begin(self) -> Claimant:
        if self._claimant is None:
            self._claimant = self._context.claimants.begin(
                self._activity.number, relies_on_locks=self.relies_on_locks
            )
            self._activity.claimant, self._losses = self._claimant, 0
        return self._claimant

    def _rely_on_reservation(self) -> None:
        claimant = self._begin()
        claimant.is_reservation_a_lock, claimant.lapse = True, None

    def _leased(self) -> ReservationLease:
        if self._lease is None:
            self._lease = ReservationLease(
                self._begin(), self._context.activity.local.timers, lambda: self.is_streaming
            )
        return self._lease

    def _unrefined_lock(self) -> PrecisionLock | None:
        return None if self._lease is None else self._lease.unrefined_lock()

    def _builder_of(self, store: SnapshotStore) -> ClaimBuilder:
        if self._builder is None or self._builder.store is not store:
            self._builder = ClaimBuilder(self._context, store)
        return self._builder

    async def _build(self, store: SnapshotStore, extent: Extent) -> Claim:
        """Labels exclude only for a client that sees them locked. A commit checks each key."""
        claim, claimant = await self._builder_of(store).build(extent), self._claimant
        if not (self.relies_on_locks or (claimant is not None and claimant.is_reservation_a_lock)):
            claim.exclusive = []
        return claim

    async def _claim(
        self, store: SnapshotStore, claim: Claim, deadline: float, *, validates: bool = True
    ) -> bool:
        since = store.snapshot_reader.timestamp
        claimant = self._claimant
        claim = claim.beyond(Claim() if claimant is None else claimant.claimed)
        if claim or (claimant is not None and claimant.needs_renewal):
            return await self._acquire(claim, since if validates else 0, deadline)
        return True

    async def _acquire(self, claim: Claim, since: Timestamp, deadline: float) -> bool:
        claimant = self._begin()
        try:
            with self._context.admission.waiting(self._activity):
                acquisition = await claimant.acquire(claim, since, deadline)
                return acquisition is not Acquisition.STALE or not since
        except WaitFailed:
            if not self._may_skip:
                raise
        claimant.give_up()
        self._is_optimistic = True
        return True


async def _covering(
    builder: ClaimBuilder, coverage: Coverage
) -> tuple[Claim, list[PredicateRead], bool]:
    """Return a statement's claim, its searches like ``MERGE``, and whether its reads call for a
    precision lock."""
    store, reserves = builder.store, coverage in (Coverage.READS, Coverage.REQUIRED)
    extent = Extent.READS if reserves else Extent.LOCKS
    claim = await builder.build(extent, is_early_reservation=coverage is Coverage.READS)
    if coverage is Coverage.NOTHING:
        return claim, [], False
    missed = builder.missed_searches(claim)
    merged = [search for search in missed if _is_like_merge(search, store)]
    if missed and coverage is Coverage.READS_IF_MISSED:
        claim.add(await builder.build(Extent.READS))
    elif merged and coverage is Coverage.MERGES:
        claim.add(Claim(predicates=merged, usage=store.node_usage))
    return claim, merged, reserves or bool(missed) or _is_wide(store)


def _has_searched(store: SnapshotStore) -> bool:
    """Concurrent searches often find the same entity, such as the next job of a queue."""
    tracker = store.snapshot_reader.read_tracker
    return tracker is not None and tracker.has_searched


def _is_like_merge(missed: PredicateRead, store: SnapshotStore) -> bool:
    """Return True for a search by values, and for the statement's own search of a small label."""
    tracker = store.snapshot_reader.read_tracker
    assert tracker is not None
    return bool(missed.ranges) or (tracker.is_recent(missed) and not _is_large(store))


def _is_large(store: SnapshotStore) -> bool:
    return policy.is_large(store.scanned, store.changes.last_count)


def _is_wide(store: SnapshotStore) -> bool:
    """Two searches scan little, but cover much: one that the column cache's value index serves,
    and a miss by ``id()``, which counts as a read of every element."""
    tracker = store.snapshot_reader.read_tracker
    covers_much = tracker is not None and (tracker.has_read_cache or tracker.has_missed_id)
    return covers_much or _is_large(store)


def _needs_lock(stored: Element, snapshot: Timestamp) -> bool:
    """Return True if an element is hot, or gets no new version."""
    if (record := stored.record) is None:
        return False
    if snapshot - record.updated_at < HOT_AGE:
        return True
    if stored.deleted or (isinstance(record, Vertex) and labels_of(stored) != record.labels):
        return False
    return not differences(record.properties, stored.properties or {})
