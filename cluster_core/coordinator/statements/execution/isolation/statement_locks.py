"""The locks of a read committed transaction, which it takes statement by statement.

A statement may respond once all its reads have been current at a time when it held all its locks.
Its client then sees what every earlier holder has committed. That is so if the run needs no new
claim, since its snapshot is later than every grant. Otherwise its reads are validated after the
grant, and it runs again if that fails.

A run that fails repeatedly reserves its reads, as in ``write_locks.py``, but only until it
responds. After a statement with too many keys to list, all reads stay reserved, because a leader
cannot tell whom a lock on a whole label has excluded.

A statement never goes on without its locks: if its turn does not come, it fails.
"""

from msgspec.structs import replace

from cluster_core.common.types import Timestamp, group_of
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.isolation.statement_claims import (
    StatementClaimBuilder,
)
from cluster_core.coordinator.statements.execution.locking.claim_builder import Extent
from cluster_core.coordinator.statements.execution.locking.commit_locks import (
    ReadSets,
    listing_locks,
    unwritten_locks,
)
from cluster_core.coordinator.statements.execution.locking.write_locks import WriteLocks
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.cypher.statements import Statement
from cluster_core.errors import KotobaError
from cluster_core.replication.locking.claims import Claim
from cluster_core.storage import keys
from cluster_core.txn.claims.claimant import Claimant
from cluster_core.txn.claims.write_check import lost_lock, needed_claim
from cluster_core.txn.items import TransactionItem

__all__ = ["StatementLocks"]


class StatementLocks(WriteLocks):
    """The claims of one read committed transaction."""

    relies_on_locks = True

    def __init__(self, context: StatementContext, activity: Activity) -> None:
        super().__init__(context, activity)
        self.merged: Claim | None = None
        """The searches that ``MERGE`` has missed in the current statement."""
        self.has_reserved_reads = False
        """True if all that the current statement has read stays reserved."""
        self.has_shown_locks = False
        """True once a statement has responded with a lock."""
        self.must_be_held = True
        """False once the commit validates the reads under the locks instead."""
        self._merges = self._keeps_reservation = self._has_escalated = self._is_relied_on = False
        self._lasting = Claim()
        self._harmless_losses = 0
        """The losses of claims before any statement relied on one."""

    @property
    def losses(self) -> int:
        return 0 if self._claimant is None else self._claimant.losses

    @property
    def are_intact(self) -> bool:
        """False if a claim that a statement has responded with is known to be lost."""
        return self.losses == self._harmless_losses

    # Statements.

    def begin_statement(self, *, is_commit: bool = False) -> None:
        super().begin_statement(is_commit=is_commit)
        self._may_skip = self._is_optimistic = False

    async def secure(self, statement: Statement, store: SnapshotStore) -> bool:
        """Take the claims of a finished run. Return True if it may respond."""
        self._merges, self.merged = statement.program.traits.merges, None
        builder = self._builder_of(store)
        self.has_reserved_reads = (
            store.changes.has_read_locks or builder.is_escalated or self._has_escalated
        )
        store.changes.has_read_locks = False
        claim = await builder.build(Extent.READS if self.has_reserved_reads else Extent.LOCKS)
        if (new := self._beyond_held(self._including(claim, self._held))) is not None:
            reader = store.snapshot_reader
            is_current = await self._acquire(new, reader.timestamp, reader.deadline)
            if not (is_current and await self._are_reads_current(store)):
                return False
        self._has_escalated |= builder.is_escalated
        if self.has_reserved_reads:
            self._keeps_reservation = True
            self._rely_on_reservation()
        if builder.merged is not None:
            self.merged = builder.merged
            self._lasting.add(self._including(builder.merged, self._lasting))
        return True

    def _beyond_held(self, claim: Claim) -> Claim | None:
        """Unlike for a serializable transaction, a footprint alone is worth a request."""
        held = self._held
        if new := claim.beyond(held):
            return new
        if not claim.writes.keys() <= held.writes.keys():
            return Claim(writes=claim.writes, changed=claim.changed)
        is_lapsed = claim and self._claimant is not None and self._claimant.needs_renewal
        return Claim() if is_lapsed else None

    async def _are_reads_current(self, store: SnapshotStore) -> bool:
        """The leaders have validated the locked keys with the grant. Validate the other reads."""
        reader, locks = store.snapshot_reader, self._held.locks
        tracker = reader.read_tracker
        assert tracker is not None
        unlocked = (key for key in tracker.listed() if key not in locks)
        if not tracker.has_missed_key:  # then such an entry only stands for its index
            unlocked = (key for key in unlocked if key[2:3] != keys.UNIQUE)
        if not tracker.has_searched and next(unlocked, None) is None:
            return True
        read_sets = tracker.read_set(reader.timestamp, store.changes.last_count, store.node_usage)
        try:
            by_group = [(group_of(partition), reads) for partition, reads in read_sets]
            await self._context.validation.validate(by_group, reader.deadline)
        except KotobaError:
            return False
        return True

    def _after_response(self, claimant: Claimant) -> None:
        claimed, lasting = claimant.claimed, self._lasting.predicates
        has_more = claimed.reads or claimed.classes or claimed.predicates != lasting
        if has_more and claimed.is_reservation and not self._keeps_reservation:
            claimant.narrow(lasting, [])
        self.has_shown_locks |= bool(claimed.locks or claimed.classes)
        self._is_relied_on |= self.has_shown_locks or self._keeps_reservation or bool(lasting)

    # The commit.

    async def confirm(self, deadline: float) -> None:
        """Have :attr:`are_intact` tell whether all claims have been held until now."""
        if self._claimant is not None and self.are_intact:
            await self._claimant.confirm(deadline)

    def with_locks(
        self, read_sets: ReadSets, store: SnapshotStore, item: TransactionItem
    ) -> ReadSets:
        """One further lock in each partition witnesses that all of them were held there."""
        if not self.must_be_held:
            return super().with_locks(read_sets, store, item)
        if not self.are_intact:  # since the read set was built
            raise lost_lock()
        unwritten = unwritten_locks(store, item, self._context.router.partitions)
        return listing_locks(
            read_sets, unwritten, store.snapshot_reader.timestamp, self._witnesses()
        )

    def _may_list_witnesses(self, store: SnapshotStore, item: TransactionItem) -> bool:
        return self.must_be_held

    async def require_intact(self, deadline: float) -> None:
        """Raise Outdated for a lost lock, in a commit that no partition prepares."""
        if self.has_shown_locks and self.must_be_held:
            await self.confirm(deadline)
            if not self.are_intact:
                raise lost_lock()

    async def unblock(self, store: SnapshotStore, error: KotobaError, deadline: float) -> bool:
        """The next attempt to commit shows whether the wait has made it stale."""
        await self._acquire(needed_claim([error]), 0, deadline)
        return True

    # Claiming.

    @property
    def _held(self) -> Claim:
        return Claim() if self._claimant is None else self._claimant.claimed

    def _builder_of(self, store: SnapshotStore) -> StatementClaimBuilder:
        return StatementClaimBuilder(self._context, store, self._held, merges=self._merges)

    async def _build(self, store: SnapshotStore, extent: Extent) -> Claim:
        return self._including(await super()._build(store, extent), self._held)

    def _including(self, claim: Claim, earlier: Claim) -> Claim:
        """A search replaces an earlier one of its shape (``Claim.add``), so it must cover that."""
        if not (claim.predicates and earlier.predicates):
            return claim
        both = ReadTracker(self._context.router.partitions)
        both.add_searches(earlier.predicates + claim.predicates)
        return replace(claim, predicates=both.searches())

    def _do_locks_suffice(self, store: SnapshotStore) -> bool:
        """A reservation could deadlock with the locks of earlier statements, so it comes late."""
        return True

    async def _acquire(self, claim: Claim, since: Timestamp, deadline: float) -> bool:
        """A grant has raised this server's clock above the commit of every earlier holder."""
        is_current = await super()._acquire(claim, since, deadline)
        self._floor = self._context.clock.latest
        if not self._is_relied_on:
            self._harmless_losses = self.losses
        return is_current
