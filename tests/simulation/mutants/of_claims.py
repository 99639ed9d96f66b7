"""Mutants of claims and node usage: of their safety, of progress, and of waiting."""

import asyncio
from contextlib import nullcontext
from functools import partial
from math import inf

from msgspec.structs import replace

from cluster_core.coordinator.statements.activity.admission import Admission
from cluster_core.coordinator.statements.execution.isolation import serializable
from cluster_core.coordinator.statements.execution.locking import (
    claim_builder,
    reservation_lease,
    reservation_policy,
    write_locks,
)
from cluster_core.coordinator.statements.execution.locking.claim_builder import Extent
from cluster_core.coordinator.statements.execution.locking.precision import StatementFilter
from cluster_core.coordinator.statements.execution.locking.write_locks import WriteLocks
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.engine import _programs
from cluster_core.cypher.logical import node_usage
from cluster_core.graph.evaluation import evaluate_write_set
from cluster_core.graph.evaluation.node_usage import NO_USAGE
from cluster_core.graph.model.records import VERTEX
from cluster_core.replication.locking.claim_table import ClaimTable
from cluster_core.replication.locking.claims import Claim, Image
from cluster_core.replication.locking.precision_locks import PrecisionMatcher
from cluster_core.txn import atomic, executor, participant, read_validation
from cluster_core.txn.claims import claimant, leader, waiting_policy
from cluster_core.txn.claims.claimant import Claimant
from cluster_core.txn.claims.leader import ClaimLeader
from cluster_core.txn.claims.requester import Requester
from cluster_core.txn.claims.waiting_policy import Cycle
from cluster_core.txn.claims.write_check import is_blocked
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.harness.world import SIM_CONFIG
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules import lock_waits, mutual_exclusion, precision_locks, progress
from tests.simulation.schedules import node_usage as usage
from tests.simulation.schedules.open_transactions import INCREMENT

__all__ = ["MUTANTS"]


def _nothing(*_, **__):
    return None


# Safety.


def omits_a_filtered_property(patch):
    """The usage of a statement leaves out the conditions of its patterns."""
    fields_of = node_usage._fields_of
    patch.setattr(
        node_usage, "_fields_of", lambda kind: () if kind is bound_tree.Graph else fields_of(kind)
    )
    for cache in _programs, _programs.templates:  # programs outlive a run
        patch.setattr(cache, "_by_text", type(cache._by_text)())
        patch.setattr(cache, "_characters", 0)


def omits_an_assigned_property(patch):
    """An assignment that changes nothing does not count as a use."""
    patch.setattr(WriteBuffer, "assigned", property(lambda _: NO_USAGE))


def accepts_a_tombstone_as_live(patch):
    """A new edge may have a deleted end."""
    require = evaluate_write_set._require_unchanged
    patch.setattr(
        evaluate_write_set,
        "_require_unchanged",
        lambda part, view: require(replace(part, live=[]), view),
    )


def compares_only_the_newest_version(patch):
    """A round ignores a version of a node that a later one has undone."""
    newer = read_validation._newer_entries
    patch.setattr(read_validation, "_newer_entries", lambda *what: newer(*what[:2], False))


def refreshes_by_names(patch):
    """A transaction keeps whole records on a later snapshot if their used parts are current."""
    read_set_of = serializable._read_set_of

    def by_names(store):
        return [
            (group, replace(reads, usage=store.node_usage)) for group, reads in read_set_of(store)
        ]

    patch.setattr(serializable, "_read_set_of", by_names)


# Progress.


def lets_operations_pass_claims(patch):
    """A single-partition operation is not checked against claims."""
    patch.setattr(executor, "require_unclaimed", _nothing)


def lets_creations_pass_claims(patch):
    """Nor is one that creates a node."""
    patch.setattr(executor, "require_unclaimed", _nothing)


def lets_statements_pass_claims(patch):
    """Nor is a single-partition transaction."""
    patch.setattr(atomic, "require_unclaimed", _nothing)


def lets_prepares_pass_claims(patch):
    """Nor is a distributed one."""
    patch.setattr(participant, "require_unclaimed", _nothing)


def lets_bundles_pass_claims(patch):
    """Nor is a bundle of edges."""
    patch.setattr(participant, "_is_held", lambda *_: False)


def takes_its_snapshot_before_the_grant(patch):
    """The next attempt starts while its claims are still being acquired."""

    async def late(self, store, deadline):
        claim = await self._build(store, Extent.READS)
        before_commit = self.before_commit

        async def claim_then_lock(store, deadline):
            await self._claim(store, claim, deadline, validates=False)
            return await before_commit(store, deadline)

        self.before_commit = claim_then_lock

    patch.setattr(WriteLocks, "after_failure", late)


def ignores_pending_intents(patch):
    """A grant does not wait for the writes that were prepared before it."""
    patch.setattr(leader, "conflicting_writer", _nothing)


def reserves_no_predicates(patch):
    """A reservation holds back the updates of listed keys, but no inserts."""
    reserved = Claim.reserved
    patch.setattr(
        Claim, "reserved", lambda self: reserved(replace(self, predicates=[], classes=[]))
    )


def renews_its_age(patch):
    """Each request is as young as if its transaction had just begun."""
    request = Requester.request

    def renewed(self, node, statement, share, **options):
        sent = request(self, node, statement, share, **options)
        return replace(sent, owner=replace(sent.owner, began=self._router.host._clock.latest))

    patch.setattr(Requester, "request", renewed)


def never_widens(patch):
    """Each attempt reserves only what the earlier ones have read."""
    patch.setattr(write_locks, "_EXTENTS", (Extent.READS,) * 4)


def reserves_only_at_the_commit(patch):
    """A large statement of an explicit transaction responds without a reservation."""
    patch.setattr(reservation_policy, "RESERVATIONS_MAX", 0)


def lets_matches_pass_after_the_lease(patch):
    """A precision lock blocks nothing."""
    patch.setattr(PrecisionMatcher, "blocked_key", _nothing)


def leaves_an_edge_to_nobody(patch):
    """A leader tests an edge only if the list of its own end was read."""
    patch.setattr(PrecisionMatcher, "_halves_read", lambda *_: [])


def forgets_what_procedures_read(patch):
    """A precision lock knows only the patterns of its statements."""
    patch.setattr(SnapshotReader, "for_procedure", _nothing)


# Waiting.


def holds_back_the_whole_label(patch):
    """A precision lock ignores the conditions of its statements."""
    patch.setattr(StatementFilter, "__call__", lambda *_: True)


def never_lifts_a_precision_lock(patch):
    """A write waits for a precision lock until its timeout."""
    patch.setattr(ClaimTable, "lift", _nothing)


def lifts_all_claims(patch):
    """A holder loses its other locks with its precision lock."""
    patch.setattr(ClaimTable, "lift", ClaimTable.release)


def waits_with_its_intents(patch):
    """A transaction that a claim has blocked keeps the intents that it has prepared."""
    abort = TwoPhaseCommit._abort

    def keeping(self, transaction):
        if not is_blocked(transaction.error):
            abort(self, transaction)

    patch.setattr(TwoPhaseCommit, "_abort", keeping)


def waits_with_its_slot(patch):
    """A statement that waits for a lock counts as running."""
    patch.setattr(Admission, "waiting", lambda *_: nullcontext())


def keeps_its_snapshot_after_a_lock(patch):
    """A lock that is free says nothing of the commits of its earlier holders."""
    patch.setattr(ClaimTable, "last_commit", lambda *_: 0)


def aborts_without_a_cycle(patch):
    """A transaction gives way whenever its blocker waits too."""
    patch.setattr(waiting_policy, "cycle_to_break", lambda *_: Cycle(0, is_kept=True))


def keeps_the_claims_of_the_dead(patch):
    """No claim is revoked, whatever a probe finds."""

    async def keep(self, number):
        await asyncio.sleep(0)

    patch.setattr(ClaimLeader, "_revoke", keep)


def commits_after_losing_a_lock(patch):
    """A commit asks no leader whether the locks have been held."""

    async def trusting(*_):
        await asyncio.sleep(0)

    patch.setattr(Claimant, "_confirm", trusting)


def locks_a_label_over_its_elements(patch):
    """A claim does not tell the labels of what it locks."""
    patch.setattr(claim_builder, "_shape_of", lambda _: Image(VERTEX, ()))


def keeps_the_labels_of_a_stale_run(patch):
    """A run that finds other labels on what it has locked does not tell the leader."""
    beyond = Claim.beyond
    patch.setattr(
        Claim, "beyond", lambda self, held: beyond(self, replace(held, shapes=self.shapes))
    )


def lists_no_witness(patch):
    """A commit with changes does not have its partitions check its locks."""
    patch.setattr(WriteLocks, "_witnesses", lambda _: ())


def confirms_locks_without_a_quorum(patch):
    """A leader vouches for a lock without checking that it still leads."""
    patch.setattr(leader, "confirm", lambda _: asyncio.sleep(0))


def keeps_the_locks_of_an_earlier_term(patch):
    """A leader that returns takes its old claims for unbroken."""
    patch.setattr(ClaimTable, "abandon", _nothing)


def responds_with_a_revoked_lock(patch):
    """A revocation counts only for the locks of statements that have responded."""
    patch.setattr(Claimant, "on_revoked", Claimant._release)


def reserves_for_an_idle_job(patch):
    """A reservation without a lease lasts until its transaction ends."""
    patch.setattr(claimant, "IDLE_S", 3_600)
    patch.setattr(reservation_lease, "PAUSE_S_MAX", 3_600)


def fails_in_a_deadlock_with_a_reservation(patch):
    """A reservation counts as a lock in a deadlock."""
    status = Claimant.status
    patch.setattr(Claimant, "status", lambda self: replace(status(self), may_lapse=False))


def holds_for_an_idle_transaction(patch):
    """Under ``yield``, a waiter does not preempt a holder for being idle."""
    patch.setattr(claimant, "IDLE_S", 3_600)


def holds_until_the_timeout(patch):
    """Under ``yield``, a waiter does not preempt a holder that is busy."""
    must_yield = waiting_policy._must_yield

    def never_urgent(blocker, status, patience, now):
        return must_yield(blocker, status, patience._replace(urgent_at=inf), now)

    patch.setattr(waiting_policy, "_must_yield", never_urgent)


def lets_readers_pass_a_write(patch):
    """Read sets are locked however long a write has waited for earlier ones."""
    patch.setattr(participant, "require_no_starved_write", _nothing)


def _seen_by(broken, rule, schedule, message, *, checker="schedule", config=SIM_CONFIG):
    return Mutant(
        broken=broken,
        area="Claims",
        rule=rule,
        scenario=Everywhere(schedule, config),
        checker=checker,
        message=message,
        within=3,
    )


MUTANTS = [
    _seen_by(
        omits_a_filtered_property,
        "a property that filters is used",
        usage.filter_by_an_unassigned_property,
        "stale value",
    ),
    _seen_by(
        omits_an_assigned_property,
        "a property that is assigned is used",
        usage.assign_the_stored_value,
        "no effect",
    ),
    _seen_by(
        accepts_a_tombstone_as_live,
        "the ends of a new edge exist",
        usage.link_to_a_deleted_node,
        "without an end",
        checker="transaction atomicity",
    ),
    _seen_by(
        compares_only_the_newest_version,
        "a round compares every version of a node",
        usage.change_and_restore_a_used_property,
        "was read at",
        checker="read set stability",
    ),
    _seen_by(
        refreshes_by_names,
        "a refresh validates whole records",
        usage.write_back_after_a_refresh,
        "update is lost",
    ),
    _seen_by(
        lets_operations_pass_claims,
        "an operation is checked against claims",
        progress.migrate_beside_updates,
        "attempts failed",
        checker="attempts",
    ),
    _seen_by(
        lets_creations_pass_claims,
        "a creation is checked against claims",
        progress.aggregate_beside_creations,
        "attempts failed",
        checker="attempts",
    ),
    _seen_by(
        lets_statements_pass_claims,
        "a single-partition statement is checked against claims",
        progress.aggregate_beside_statements,
        "attempts failed",
        checker="attempts",
    ),
    _seen_by(
        lets_prepares_pass_claims,
        "a prepare is checked against claims",
        progress.aggregate_beside_transactions,
        "attempts failed",
        checker="attempts",
    ),
    _seen_by(
        lets_bundles_pass_claims,
        "a bundle of edges is checked against claims",
        progress.count_beside_bundles,
        "attempts failed",
        checker="attempts",
    ),
    _seen_by(
        takes_its_snapshot_before_the_grant,
        "a reservation precedes the snapshot",
        progress.aggregate_beside_creations,
        "took 3 attempts",
    ),
    _seen_by(
        ignores_pending_intents,
        "a grant waits out prepared writes",
        progress.reserve_behind_an_intent,
        "precedes a prepared write",
    ),
    _seen_by(
        reserves_no_predicates,
        "a reserved search holds back inserts",
        progress.aggregate_beside_creations,
        "attempts failed",
        checker="attempts",
    ),
    _seen_by(
        lets_readers_pass_a_write,
        "a waiting write holds back younger read locks",
        progress.change_what_many_read,
        "readers starve",
    ),
    _seen_by(
        renews_its_age,
        "a transaction keeps its age",
        lock_waits.serve_the_oldest_first,
        "younger waiter",
    ),
    _seen_by(
        never_widens,
        "the last attempt reserves the database",
        progress.read_elsewhere_in_each_attempt,
        "attempts failed",
        checker="attempts",
    ),
    _seen_by(
        reserves_only_at_the_commit,
        "a large statement reserves before it responds",
        progress.aggregate_in_a_transaction,
        "commit conflicts",
    ),
    _seen_by(
        lets_matches_pass_after_the_lease,
        "a precision lock holds back a matching insert",
        precision_locks.insert_beside_a_search,
        "holder fails",
    ),
    _seen_by(
        leaves_an_edge_to_nobody,
        "the leader of one end decides whether an edge waits",
        precision_locks.posts_beside_a_reader,
        "did not wait",
    ),
    _seen_by(
        forgets_what_procedures_read,
        "a precision lock holds back a change to what a procedure has read",
        precision_locks.updates_beside_a_procedure,
        "did not wait",
    ),
    _seen_by(
        holds_back_the_whole_label,
        "a precision lock lets unrelated inserts pass",
        precision_locks.insert_beside_a_search,
        "unrelated write waits",
    ),
    _seen_by(
        never_lifts_a_precision_lock,
        "no write fails for a precision lock",
        precision_locks.insert_beside_a_holder_that_stays,
        "insert fails",
    ),
    _seen_by(
        lifts_all_claims,
        "a lifted precision lock leaves the other locks",
        precision_locks.insert_beside_a_holder_that_stays,
        "did not wait",
    ),
    _seen_by(
        waits_with_its_intents,
        "a waiter holds no intents",
        lock_waits.read_beside_a_blocked_transaction,
        "a read waits",
    ),
    _seen_by(
        waits_with_its_slot,
        "a waiter holds no statement slot",
        lock_waits.read_beside_many_waiters,
        "all slots",
        config=lock_waits.TWO_SLOTS,
    ),
    _seen_by(
        keeps_its_snapshot_after_a_lock,
        "a holder sees what its predecessors wrote",
        lock_waits.lock_one_node_to_change_another,
        "misses",
    ),
    _seen_by(
        aborts_without_a_cycle,
        "only a cycle aborts a waiter",
        lock_waits.wait_in_a_chain,
        "did not wait",
    ),
    _seen_by(
        keeps_the_claims_of_the_dead,
        "a dead server's claims end",
        lock_waits.outlive_a_holder,
        "dead server",
    ),
    _seen_by(
        commits_after_losing_a_lock,
        "a commit fails if a lock was lost",
        mutual_exclusion.lose_a_lock_without_notice,
        "both commit",
    ),
    _seen_by(
        locks_a_label_over_its_elements,
        "a lock on a label waits for the locks on its elements",
        mutual_exclusion.lock_a_label_over_a_held_element,
        "did not wait",
    ),
    _seen_by(
        keeps_the_labels_of_a_stale_run,
        "a lock has the labels that its element had at the grant",
        mutual_exclusion.lock_a_label_that_a_held_element_has_just_got,
        "did not wait",
    ),
    _seen_by(
        lists_no_witness,
        "a partition prepares a serializable commit only under unbroken locks",
        partial(mutual_exclusion.lose_a_lock_without_notice, lock=INCREMENT),
        "both commit",
    ),
    _seen_by(
        confirms_locks_without_a_quorum,
        "a quorum confirms the leader of a commit's locks",
        mutual_exclusion.lose_a_lock_at_a_deposed_leader,
        "both commit",
    ),
    _seen_by(
        keeps_the_locks_of_an_earlier_term,
        "a lock ends with its leader's term",
        mutual_exclusion.lose_a_lock_while_its_leader_is_away,
        "both commit",
    ),
    _seen_by(
        responds_with_a_revoked_lock,
        "a lock that is revoked before the response is lost",
        mutual_exclusion.lose_a_lock_before_the_response,
        "both commit",
    ),
    _seen_by(
        reserves_for_an_idle_job,
        "an idle transaction's reservation lapses",
        precision_locks.insert_beside_an_idle_job,
        "idle job",
    ),
    _seen_by(
        fails_in_a_deadlock_with_a_reservation,
        "a reservation lapses to end a deadlock",
        precision_locks.deadlock_with_a_reservation,
        "without a cause",
    ),
    _seen_by(
        holds_for_an_idle_transaction,
        "a waiter preempts an idle holder",
        lock_waits.pass_an_idle_holder,
        "not passed",
        config=lock_waits.YIELD,
    ),
    _seen_by(
        holds_until_the_timeout,
        "a waiter preempts any holder before its timeout",
        lock_waits.pass_a_busy_holder,
        "write fails",
        config=lock_waits.YIELD,
    ),
]
