"""Mutants of Cypher write statements: read-set validation, replay and idempotency."""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any

import msgspec
import pytest

from cluster_core.catalog.schema import index_progress
from cluster_core.catalog.schema.index_progress import IndexProgress
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution import batches, retry, statements
from cluster_core.coordinator.statements.execution.batches import Batches
from cluster_core.coordinator.statements.execution.isolation import history
from cluster_core.coordinator.statements.execution.retry import RetryLoop
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.errors import Outdated
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.replication import evaluation
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.locking.intents import encode_intent
from cluster_core.txn import atomic, executor, participant, read_validation
from tests.simulation.clients.detach import HUB_LIMITS
from tests.simulation.harness.world import SIM_CONFIG, World
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant, Whole
from tests.simulation.runs import FORGETFUL, Plan
from tests.simulation.schedules.statements import (
    commit_after_a_dropped_constraint,
    commit_after_a_key_changes_hands,
    commit_after_a_write,
    commit_after_an_unresolved_write,
    commit_beside_a_write_in_flight,
    commit_prepared_before_a_drop,
    commit_when_the_past_is_gone,
    commit_while_a_constraint_is_dropped,
    detach_what_is_held,
    repeat_a_statement,
    repeat_what_finds_nothing_to_do,
    write_at_a_new_leader,
    write_what_is_held,
)
from tests.simulation.schedules.termination import (
    lose_commits_of_batches,
    terminate_around_a_commit,
    terminate_batches,
)

__all__ = ["MUTANTS"]

AREA = "Statements"


def _nothing(*_: object, **__: object) -> None:
    return None


def commits_without_read_set(patch: pytest.MonkeyPatch) -> None:
    """A statement commits without a read set."""
    patch.setattr(ReadTracker, "read_set", lambda *_, **__: [])


def skips_entity_validation(patch: pytest.MonkeyPatch) -> None:
    """Validation ignores newer versions of the entities that were read."""
    patch.setattr(read_validation, "_newer_entries", lambda *_: ())


def skips_adjacency_validation(patch: pytest.MonkeyPatch) -> None:
    """Validation ignores newer entries in adjacency lists."""
    patch.setattr(read_validation, "_validate_lists", _nothing)


def skips_predicate_validation(patch: pytest.MonkeyPatch) -> None:
    """Validation of predicate reads ignores changes since the snapshot."""
    patch.setattr(read_validation, "_require_unchanged", lambda *_, every_version: None)


def validates_only_current_matches(patch: pytest.MonkeyPatch) -> None:
    """Validation ignores entities that matched a predicate read and no longer match."""
    patch.setattr(Evaluation, "stored_at", lambda *_: b"")


def omits_absent_keys_from_read_set(patch: pytest.MonkeyPatch) -> None:
    """A lookup of an absent unique key is not recorded in the read set."""
    patch.setattr(ReadTracker, "unique_keys", _nothing)


def omits_key_owners_from_read_set(patch: pytest.MonkeyPatch) -> None:
    """A vertex that was found by its unique key is not recorded in the read set."""
    owners = SnapshotReader.owners

    async def untracked(self: SnapshotReader, *asked: Any) -> Any:
        with pytest.MonkeyPatch.context() as meanwhile:
            if self.read_tracker is not None:
                meanwhile.setattr(self.read_tracker, "entities", _nothing)
            return await owners(self, *asked)

    patch.setattr(SnapshotReader, "owners", untracked)


def trusts_a_dropped_constraint(patch: pytest.MonkeyPatch) -> None:
    """The partition of a key's owner does not check that the unique index is still maintained."""
    patch.setattr(ReadTracker, "unique_index", _nothing)


def lifts_a_constraint_partition_by_partition(patch: pytest.MonkeyPatch) -> None:
    """A partition stops enforcing a dropped constraint while others still serve lookups."""

    async def all_of_them(self: IndexProgress, ids: list[int]) -> set[int]:
        return set(ids)

    patch.setattr(IndexProgress, "retired", all_of_them)


def lifts_a_constraint_under_prepared_lookups(patch: pytest.MonkeyPatch) -> None:
    """A dropped constraint is lifted while a transaction that relied on it is undecided."""
    patch.setattr(index_progress, "_has_intent_before", _nothing)


def validates_without_in_flight_writes(patch: pytest.MonkeyPatch) -> None:
    """The read set is not validated against in-flight writes."""
    patch.setattr(read_validation, "_newer_in_flight", lambda *_: ())


def validates_without_intents(patch: pytest.MonkeyPatch) -> None:
    """The read set is not validated against intents."""
    for module in (participant, atomic):
        patch.setattr(module, "conflicting_writer", _nothing)


def validates_below_the_gc_threshold(patch: pytest.MonkeyPatch) -> None:
    """Validation accepts a snapshot below the GC threshold."""
    require = read_validation.validate_read_set

    def careless(view: Evaluation, given: ReadSet, limits: LimitConfig, **how: bool) -> None:
        given = msgspec.structs.replace(given, since=max(given.since, view.horizon))
        require(view, given, limits, **how)

    for module in (participant, atomic):
        patch.setattr(module, "validate_read_set", careless)


def ignores_read_sets_in_single_writes(patch: pytest.MonkeyPatch) -> None:
    """A single operation ignores the read sets of prepared transactions."""
    patch.setattr(executor, "blocking_reader", _nothing)


def ignores_read_sets_in_local_transactions(patch: pytest.MonkeyPatch) -> None:
    """A single-partition transaction ignores the read sets of prepared transactions."""
    patch.setattr(atomic, "blocking_reader", _nothing)


def ignores_read_sets_in_prepares(patch: pytest.MonkeyPatch) -> None:
    """A participant ignores the read sets of prepared transactions."""
    patch.setattr(participant, "blocking_reader", _nothing)


def ignores_read_sets_in_bundles(patch: pytest.MonkeyPatch) -> None:
    """The edges of a bundle ignore the read sets of prepared transactions."""
    patch.setattr(participant, "_held_against", lambda *_: [])


def ignores_read_sets_in_detaches(patch: pytest.MonkeyPatch) -> None:
    """A chunked deletion conflicts only with what its intents list, not with its edges."""
    patch.setattr(read_validation, "_has_edge_of", _nothing)


def logs_no_read_set(patch: pytest.MonkeyPatch) -> None:
    """The intent is logged without its read set."""
    patch.setattr(
        evaluation,
        "encode_intent",
        lambda intent: encode_intent(msgspec.structs.replace(intent, read_set=None)),
    )


def commits_replays_with_other_results(patch: pytest.MonkeyPatch) -> None:
    """A replayed transaction commits even if its statements return different results."""
    patch.setattr(history.Observation, "equals", lambda *_: True)


def misplaces_idempotency_record(patch: pytest.MonkeyPatch) -> None:
    """A statement's idempotency record is stored in the partition of its first operation."""
    commit = RetryLoop.commit

    async def elsewhere(self: RetryLoop, store: Any, item: Any, keyed: Any = None) -> Any:
        if keyed is not None and item is not None:
            keyed = msgspec.structs.replace(keyed, partition=item.partition)
        return await commit(self, store, item, keyed)

    patch.setattr(RetryLoop, "commit", elsewhere)


def records_no_empty_statement(patch: pytest.MonkeyPatch) -> None:
    """A statement that changes nothing stores no idempotency record."""
    committed = retry.committed

    async def forgetful(tries: RetryLoop, keyed: Any, store: Any, result: Any, item: Any) -> Any:
        return await committed(tries, keyed if item else None, store, result, item)

    patch.setattr(statements, "committed", forgetful)


def commits_after_termination(patch: pytest.MonkeyPatch) -> None:
    """A commit begins without a check for termination."""
    patch.setattr(Activity, "begin_commit", lambda self: setattr(self, "is_committing", True))


def reports_a_commit_as_terminated(patch: pytest.MonkeyPatch) -> None:
    """The registry does not record that a commit has begun."""
    patch.setattr(Activity, "begin_commit", Activity.require_alive)


def counts_batches_before_they_end(patch: pytest.MonkeyPatch) -> None:
    """A failed statement does not wait for its committing batches."""

    async def hasty(self: Batches) -> None:
        await asyncio.sleep(0)

    patch.setattr(Batches, "_drain", hasty)


def repeats_a_batch_in_doubt(patch: pytest.MonkeyPatch) -> None:
    """A batch whose commit got no response simply runs again."""

    async def assume_failure(*_: object) -> None:
        raise Outdated("assumed")

    patch.setattr(batches, "_resolve", assume_failure)


def _seen_by(
    broken: Break,
    rule: str,
    schedule: Callable[[World], Coroutine[Any, Any, None]],
    config: ClusterConfig = SIM_CONFIG,
    **fields: Any,
) -> Mutant:
    scenario = Everywhere(schedule, config=config)
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(broken=broken, area=AREA, rule=rule, scenario=scenario, **fields)


MUTANTS = [
    Mutant(
        broken=commits_without_read_set,
        area=AREA,
        rule="a statement is committed only while what it read is so",
        scenario=Whole(Plan(seconds=2, clients=0, bank_clients=0, cypher_clients=4)),
        checker="replay",
        within=3,
        quick=False,
    ),
    _seen_by(skips_entity_validation, "an entity that was read is a premise", commit_after_a_write),
    _seen_by(skips_adjacency_validation, "so are the edges of a vertex", commit_after_a_write),
    _seen_by(
        skips_predicate_validation, "so is all that a search would find", commit_after_a_write
    ),
    _seen_by(validates_only_current_matches, "and all that it has found", commit_after_a_write),
    _seen_by(
        omits_absent_keys_from_read_set, "so is a unique key that nobody had", commit_after_a_write
    ),
    _seen_by(
        omits_key_owners_from_read_set,
        "the owner of a unique key stands for the key in the read set",
        commit_after_a_key_changes_hands,
    ),
    _seen_by(
        trusts_a_dropped_constraint,
        "it does so only while the unique index is maintained",
        commit_after_a_dropped_constraint,
    ),
    _seen_by(
        lifts_a_constraint_partition_by_partition,
        "a dropped unique index is enforced until no partition serves lookups by it",
        commit_while_a_constraint_is_dropped,
        quick=False,
    ),
    _seen_by(
        lifts_a_constraint_under_prepared_lookups,
        "a dropped unique index is enforced until validated lookups are decided",
        commit_prepared_before_a_drop,
    ),
    _seen_by(
        validates_without_in_flight_writes,
        "premises are compared with what is in flight",
        commit_beside_a_write_in_flight,
    ),
    _seen_by(
        validates_without_intents,
        "premises give way to an intent that would touch them",
        commit_after_an_unresolved_write,
    ),
    _seen_by(
        validates_below_the_gc_threshold,
        "premises below the horizon are outdated",
        commit_when_the_past_is_gone,
        FORGETFUL,
        quick=False,
    ),
    _seen_by(
        ignores_read_sets_in_single_writes, "an operation gives way to premises", write_what_is_held
    ),
    _seen_by(
        ignores_read_sets_in_local_transactions,
        "so do several in one partition",
        write_what_is_held,
    ),
    _seen_by(ignores_read_sets_in_prepares, "so does a prepare", write_what_is_held),
    _seen_by(
        ignores_read_sets_in_bundles, "so do the edges of a bundle", write_what_is_held, quick=False
    ),
    _seen_by(
        ignores_read_sets_in_detaches,
        "so does a deletion in chunks",
        detach_what_is_held,
        replace(SIM_CONFIG, limits=HUB_LIMITS),
    ),
    _seen_by(
        commits_after_termination,
        "a terminated transaction begins no commit",
        terminate_around_a_commit,
    ),
    _seen_by(
        reports_a_commit_as_terminated,
        "a termination reports a commit in flight",
        terminate_around_a_commit,
    ),
    _seen_by(
        counts_batches_before_they_end, "an error counts every committed batch", terminate_batches
    ),
    _seen_by(repeats_a_batch_in_doubt, "a batch commits at most once", lose_commits_of_batches),
    _seen_by(logs_no_read_set, "premises rest in the log", write_at_a_new_leader),
    _seen_by(
        commits_replays_with_other_results,
        "a replay is committed only where it answers the same",
        commit_after_a_write,
    ),
    _seen_by(
        misplaces_idempotency_record,
        "the key alone names the home of a statement",
        repeat_a_statement,
    ),
    _seen_by(
        records_no_empty_statement,
        "a statement that changed nothing is remembered too",
        repeat_what_finds_nothing_to_do,
    ),
]
