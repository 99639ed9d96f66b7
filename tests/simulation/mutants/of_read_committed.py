"""Mutants of read committed: of its snapshots, its locks, and the checks of its commit."""

from cluster_core.coordinator.statements.execution.isolation import statement_locks
from cluster_core.coordinator.statements.execution.isolation.history import Observation
from cluster_core.coordinator.statements.execution.isolation.read_committed import ReadCommitted
from cluster_core.coordinator.statements.execution.isolation.statement_claims import (
    StatementClaimBuilder,
)
from cluster_core.coordinator.statements.execution.isolation.statement_locks import StatementLocks
from cluster_core.coordinator.statements.execution.store.statement_snapshots import StoreSnapshots
from cluster_core.coordinator.statements.writes.elements import Elements
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.graph.evaluation.read_set import ReadSetMatcher
from cluster_core.replication.locking.claim_table import ClaimTable
from cluster_core.replication.locking.claims import Claim
from cluster_core.storage import keys
from cluster_core.txn import atomic, participant
from cluster_core.txn.claims import leader
from cluster_core.txn.claims.claimant import Claimant
from tests.simulation.harness.world import SIM_CONFIG
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules import lost_locks, read_committed
from tests.simulation.schedules.lock_waits import YIELD

__all__ = ["MUTANTS"]


async def _skip(*_, **__):
    return None


def _after(patch, owner, name, spoil):
    """Have ``spoil`` called with the object, whenever its async method has returned."""
    method = getattr(owner, name)

    async def spoiled(self, *arguments, **named):
        result = await method(self, *arguments, **named)
        spoil(self)
        return result

    patch.setattr(owner, name, spoiled)


# Statements.


def keeps_its_first_snapshot(patch):
    """Later statements read the snapshot of the first."""
    patch.setattr(ReadCommitted, "_advance", _skip)


def keeps_elements_of_an_old_snapshot(patch):
    """Unchanged nodes stay loaded when the snapshot moves."""
    patch.setattr(Elements, "forget", _skip)


def keeps_searches_of_an_old_snapshot(patch):
    """The overlay's caches outlive their snapshot."""
    patch.setattr(WriteOverlay, "forget", lambda _: None)


def responds_without_a_second_run(patch):
    """A statement responds although its grant shows that its snapshot is stale."""
    secure = StatementLocks.secure

    async def content(self, statement, store):
        await secure(self, statement, store)
        return True

    patch.setattr(StatementLocks, "secure", content)


def keeps_the_changes_of_an_undone_run(patch):
    """The second run adds its changes to those of the first."""
    patch.setattr(WriteBuffer, "undo_statement", _skip)


def validates_only_what_it_locks(patch):
    """The other reads of a statement may be older than its grant."""

    async def current(*_):
        return True

    patch.setattr(StatementLocks, "_are_reads_current", current)


def ignores_the_floor_of_a_grant(patch):
    """The run after a wait accepts any strong snapshot."""
    patch.setattr(StatementLocks, "floor", 0)


def replays_with_other_results(patch):
    """A replay counts although ``LIMIT 1`` has chosen another node than the client saw."""
    patch.setattr(Observation, "equals", lambda *_: True)


# Claims.


def lets_a_new_end_be_deleted(patch):
    """A deletion does not wait for the transaction that links to its node."""
    patch.setattr(ClaimTable, "lists_being_extended", lambda *_: [])


def claims_no_end(patch):
    """A new relationship has no footprint."""
    patch.setattr(StatementClaimBuilder, "_lists_of", lambda *_: ())


def locks_no_list_of_a_deleted_node(patch):
    """A deletion locks only its node."""
    add_locks = StatementClaimBuilder._add_locks

    def only_entities(self, claim, stored, new):
        add_locks(self, claim, stored, new)
        claim.locks = dict.fromkeys(filter(keys.is_entity, claim.locks))

    patch.setattr(StatementClaimBuilder, "_add_locks", only_entities)


def locks_no_taken_key(patch):
    """A new node does not lock its unique key."""
    patch.setattr(StatementClaimBuilder, "_taken_keys", lambda *_: [])


def reserves_no_missed_search(patch):
    """MERGE claims no more than CREATE."""
    builder_of = StatementLocks._builder_of

    def as_for_create(self, store):
        self._merges = False
        return builder_of(self, store)

    patch.setattr(StatementLocks, "_builder_of", as_for_create)


def keeps_an_abandoned_reservation(patch):
    """The searches that a statement has reserved for its next run stay so after its response."""
    patch.setattr(Claimant, "narrow", lambda *_: None)


def locks_what_a_retry_has_reserved(patch):
    """A statement's locks pass the reservation that another has taken after a failed run."""
    patch.setattr(Claim, "waits_for", Claim.conflicts_with)


# Lost locks.


def prepares_without_its_locks(patch):
    """A partition takes the coordinator's word that the locks have been held."""
    patch.setattr(ClaimTable, "has_held", lambda *_: True)


def lists_only_unwritten_locks(patch):
    """A lock on a node that the commit changes is not checked."""

    def unwritten(self, read_sets, store, item):
        locks = statement_locks.unwritten_locks(store, item, self._context.router.partitions)
        since, witnesses = store.snapshot_reader.timestamp, locks if self.must_be_held else ()
        return statement_locks.listing_locks(read_sets, locks, since, witnesses)

    patch.setattr(StatementLocks, "with_locks", unwritten)


def forgets_the_reads_under_a_lock(patch):
    """A commit that has lost a lock goes on without validating what that has protected."""
    _after(patch, ReadCommitted, "remember", lambda self: self._reads_under_locks.clear())


def trusts_its_locks_without_net_changes(patch):
    """A commit that has nothing to store asks no leader."""
    patch.setattr(StatementLocks, "require_intact", _skip)


def takes_dropped_reads_for_none(patch):
    """Reads that did not fit the memory count as valid."""
    patch.setattr(ReadCommitted, "_drop_reads", lambda self: self._reads_under_locks.clear())


def trusts_a_lock_on_a_label(patch):
    """Later statements rely on such a lock as on one with a key."""

    def unescalated(self):
        self._has_escalated = False

    _after(patch, StatementLocks, "secure", unescalated)


def commits_past_a_relying_holder(patch):
    """A serializable commit ignores that a read committed transaction has got its lock."""
    patch.setattr(ClaimTable, "relied_on", lambda *_: [])


def grants_beside_a_committing_holder(patch):
    """An intent does not stand for the locks of its transaction."""
    patch.setattr(leader, "committing_holder", lambda *_: None)


def commits_past_a_prepared_holder(patch):
    """A serializable commit ignores the intent that stands for its lock."""
    for module in atomic, participant:
        patch.setattr(module, "relying_holder", lambda *_: None)


def writes_past_a_prepared_holder(patch):
    """So does a write to the locked node."""
    patch.setattr(ReadSetMatcher, "relies_on_any_key", lambda *_: False)


def moves_its_changes_to_a_new_snapshot(patch):
    """A write set claims the last snapshot for changes that are based on earlier ones."""
    patch.setattr(StoreSnapshots, "require_same_bases", _skip)


def keeps_no_guard(patch):
    """The commit does not check the searches that MERGE has missed."""
    _after(patch, ReadCommitted, "remember", lambda self: self._guards.clear())


def guards_no_read_lock(patch):
    """The commit does not check what ``apoc.lock.read`` has covered."""

    def unreserved(self):
        self.has_reserved_reads = False

    _after(patch, StatementLocks, "secure", unreserved)


def validates_guards_from_the_last_snapshot(patch):
    """A change between a guard's statement and the last one goes unnoticed."""
    patch.setattr(ReadCommitted, "_validate", _skip)


def confirms_no_guard(patch):
    """The commit assumes that the reservation of a missed search has lasted."""
    patch.setattr(StatementLocks, "confirm", _skip)


def forgives_a_loss_before_the_first_lock(patch):
    """A loss counts as harmless although MERGE has relied on its reservation."""

    def only_locks(self):
        self._is_relied_on = self.has_shown_locks

    _after(patch, ReadCommitted, "remember", lambda self: only_locks(self.locks))


def commits_operations_without_a_read_set(patch):
    """The commit relies on the versions in its write sets, which operations do not have."""
    _after(
        patch,
        ReadCommitted,
        "_prepare_read_set",
        lambda self: self.store.snapshot_reader.restart_tracking(),
    )


def commits_with_a_deleted_end(patch):
    """The ends of new relationships are not read again on the last snapshot."""
    patch.setattr(StoreSnapshots, "_require_live_ends", _skip)


def ignores_the_lists_of_deleted_nodes(patch):
    """The base of a deletion is only the node's record."""
    patch.setattr(StoreSnapshots, "_deleted_nodes", lambda *_: [])


def trusts_every_lock(patch):
    """No partition checks the locks of a commit, at either level."""
    prepares_without_its_locks(patch)
    commits_past_a_relying_holder(patch)
    patch.setattr(StatementLocks, "are_intact", property(lambda _: True))


def _seen_by(broken, rule, schedule, message):
    config = YIELD if schedule.__module__ == lost_locks.__name__ else SIM_CONFIG
    return Mutant(
        broken=broken,
        area="Read committed",
        rule=rule,
        scenario=Everywhere(schedule, config),
        checker="schedule",
        message=message,
        within=3,
    )


_LOST, _NO_WAIT = "an update is lost", "did not wait"

MUTANTS = [
    _seen_by(
        keeps_its_first_snapshot,
        "each statement reads a new snapshot",
        read_committed.read_between_writes,
        "misses",
    ),
    _seen_by(
        keeps_elements_of_an_old_snapshot,
        "a new snapshot reloads unchanged elements",
        read_committed.read_between_writes,
        "misses an update",
    ),
    _seen_by(
        keeps_searches_of_an_old_snapshot,
        "a new snapshot searches again",
        read_committed.read_between_writes,
        "misses a new node",
    ),
    _seen_by(
        responds_without_a_second_run,
        "a stale statement runs again after its lock",
        read_committed.increment_behind_a_holder,
        "before its lock",
    ),
    _seen_by(
        keeps_the_changes_of_an_undone_run,
        "an undone run leaves no trace",
        read_committed.increment_behind_a_holder,
        "before its lock|a trace",
    ),
    _seen_by(
        validates_only_what_it_locks,
        "all reads of a statement are validated after its grant",
        read_committed.read_while_waiting_for_a_lock,
        "older than the lock",
    ),
    _seen_by(
        ignores_the_floor_of_a_grant,
        "a snapshot is not below the commit of the lock's previous holder",
        read_committed.get_a_snapshot_from_before_the_grant,
        "older than the grant",
    ),
    _seen_by(
        replays_with_other_results,
        "a transaction commits the choice that its client saw",
        read_committed.take_a_job_that_a_replay_would_not,
        "another job",
    ),
    _seen_by(
        keeps_an_abandoned_reservation,
        "a reservation for another run ends with its statement",
        read_committed.insert_after_a_reserving_run,
        "outlives",
    ),
    _seen_by(
        locks_what_a_retry_has_reserved,
        "a reservation for another run holds back the locks of others",
        read_committed.drain_a_queue,
        "keeps losing",
    ),
    _seen_by(
        lets_a_new_end_be_deleted,
        "a deletion waits for a new relationship of its node",
        read_committed.delete_the_end_of_a_new_relationship,
        _NO_WAIT,
    ),
    _seen_by(
        claims_no_end,
        "a new relationship claims the lists of its ends",
        read_committed.delete_the_end_of_a_new_relationship,
        _NO_WAIT,
    ),
    _seen_by(
        locks_no_list_of_a_deleted_node,
        "a deletion locks the lists of its node",
        read_committed.link_to_a_deleted_node,
        _NO_WAIT,
    ),
    _seen_by(
        locks_no_taken_key,
        "a statement locks the unique keys that it takes",
        read_committed.take_one_key_at_once,
        _NO_WAIT,
    ),
    _seen_by(
        reserves_no_missed_search,
        "MERGE reserves the search that it has missed",
        read_committed.merge_at_once,
        _NO_WAIT,
    ),
    _seen_by(
        prepares_without_its_locks,
        "a partition prepares only under locks that were held throughout",
        lost_locks.write_back_under_a_lost_lock,
        _LOST,
    ),
    _seen_by(
        lists_only_unwritten_locks,
        "the lock on a changed node is checked too",
        lost_locks.write_back_under_a_changed_gate,
        _LOST,
    ),
    _seen_by(
        forgets_the_reads_under_a_lock,
        "the reads under a lost lock are validated",
        lost_locks.write_back_under_a_lost_lock,
        _LOST,
    ),
    _seen_by(
        trusts_its_locks_without_net_changes,
        "a commit without net changes confirms its locks",
        lost_locks.write_back_what_a_rival_wrote,
        _LOST,
    ),
    _seen_by(
        takes_dropped_reads_for_none,
        "a lost lock fails a commit whose reads are not known",
        lost_locks.write_back_without_memory_for_reads,
        _LOST,
    ),
    _seen_by(
        trusts_a_lock_on_a_label,
        "the reads under a lock on a label stay reserved",
        lost_locks.commit_past_a_lock_on_a_label,
        _LOST,
    ),
    _seen_by(
        guards_no_read_lock,
        "what a read lock covers is unchanged at the commit",
        lost_locks.lose_a_read_lock,
        "has changed",
    ),
    _seen_by(
        commits_past_a_relying_holder,
        "a serializable commit waits for a read committed holder of its lock",
        lost_locks.commit_after_losing_the_gate,
        _LOST,
    ),
    _seen_by(
        grants_beside_a_committing_holder,
        "a grant waits for an earlier holder that is committing",
        lost_locks.lose_the_gate_while_committing,
        _LOST,
    ),
    _seen_by(
        commits_past_a_prepared_holder,
        "a commit waits for a prepared read committed holder of its lock",
        lost_locks.lock_beside_a_prepared_holder,
        "under one lock",
    ),
    _seen_by(
        writes_past_a_prepared_holder,
        "a write waits for a prepared read committed holder of its key",
        lost_locks.write_the_gate_of_a_prepared_holder,
        "under one lock",
    ),
    _seen_by(
        moves_its_changes_to_a_new_snapshot,
        "a changed element still has the record of its base",
        lost_locks.change_an_unused_property,
        _LOST,
    ),
    _seen_by(
        keeps_no_guard,
        "what MERGE has missed is still missing at the commit",
        lost_locks.merge_last,
        "duplicate",
    ),
    _seen_by(
        validates_guards_from_the_last_snapshot,
        "a guard is validated from the snapshot of its statement",
        lost_locks.merge_and_read_on,
        "duplicate",
    ),
    _seen_by(
        confirms_no_guard,
        "the leaders confirm that a guard has stayed reserved",
        lost_locks.merge_and_read_on,
        "duplicate",
    ),
    _seen_by(
        forgives_a_loss_before_the_first_lock,
        "the loss of a guard's reservation is never harmless",
        lost_locks.merge_and_lock,
        "duplicate",
    ),
    _seen_by(
        commits_operations_without_a_read_set,
        "a commit as operations lists what its changes rest on",
        lost_locks.commit_as_operations,
        _LOST,
    ),
    _seen_by(
        commits_with_a_deleted_end,
        "a new relationship still has both ends at the commit",
        lost_locks.link_to_a_node_that_gets_deleted,
        "dangles",
    ),
    _seen_by(
        ignores_the_lists_of_deleted_nodes,
        "after a known loss, a deleted node has got no relationship",
        lost_locks.look_at_a_link_to_a_deleted_node,
        "dangles",
    ),
    Mutant(
        broken=trusts_every_lock,
        area="Read committed",
        rule="a lock that is dropped at random loses no update",
        scenario=Whole(
            Plan(seconds=6, clients=0, bank_clients=0, isolation_clients=3, only=("pause",))
        ),
        checker="isolation levels",
        message="is lost",
        first=5,
        within=21,
        quick=False,
    ),
]
