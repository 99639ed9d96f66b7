"""Mutants of commits whose reads are checked by a validation round, without locks."""

from collections.abc import Callable, Coroutine
from typing import Any

import pytest
from msgspec.structs import replace

from cluster_core.common.config import ClusterConfig
from cluster_core.replication.confirmed_leaders import Leader
from cluster_core.replication.evaluation import Evaluation
from cluster_core.txn import read_validation, validation_round
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.participant import Participant
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from cluster_core.txn.validation_round import ValidationRounds
from tests.simulation.harness.world import World
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules.predicates import (
    add_to_a_listed_adjacency,
    change_a_listed_vertex,
    match_around_it_in_flight,
    match_around_the_commit_timestamp,
    merge_equal_values,
    read_while_the_intent_is_in_flight,
    skew_listed_reads,
    validate_above_a_ceiling,
    validate_at_a_deposed_leader,
    write_after_the_round,
)
from tests.simulation.schedules.steps import FIVE_PARTITIONS, IDLE

__all__ = ["MUTANTS"]

STABILITY = "read set stability"


def validates_predicates_without_intents(patch: pytest.MonkeyPatch) -> None:
    """A validation round ignores the intents of other transactions."""
    patch.setattr(validation_round, "conflicting_writer", lambda evaluation, read_set: None)


def _omit_from_rounds(patch: pytest.MonkeyPatch, function: str, field: str) -> None:
    check = getattr(validation_round, function)

    def partial_check(evaluation: Evaluation, read_set: Any, *rest: Any, **how: Any) -> Any:
        return check(evaluation, replace(read_set, **{field: []}), *rest, **how)

    patch.setattr(validation_round, function, partial_check)


def validates_no_unlocked_entries(patch: pytest.MonkeyPatch) -> None:
    """A round ignores newer versions of the entities that were read by key."""
    _omit_from_rounds(patch, "validate_read_set", "entries")


def validates_no_unlocked_lists(patch: pytest.MonkeyPatch) -> None:
    """A round ignores newer entries in adjacency lists."""
    _omit_from_rounds(patch, "validate_read_set", "lists")


def validates_unlocked_entries_without_intents(patch: pytest.MonkeyPatch) -> None:
    """A round ignores the intents on entities that were read by key."""
    _omit_from_rounds(patch, "conflicting_writer", "entries")


def picks_commit_timestamp_after_validation(patch: pytest.MonkeyPatch) -> None:
    """The commit timestamp is taken when the home commits, as if all reads were locked."""
    validate = TwoPhaseCommit._validate

    async def late(self: TwoPhaseCommit, transaction: Transaction, deadline: float) -> None:
        await validate(self, transaction, deadline)
        transaction.commit = 0

    patch.setattr(TwoPhaseCommit, "_validate", late)


def validates_before_intents_apply(patch: pytest.MonkeyPatch) -> None:
    """The round begins when the intents are proposed. The home's log still orders its commit."""

    async def hasty(self: Participant, round_: object) -> None:
        pass

    patch.setattr(Participant, "_until_applied", hasty)


def validates_only_the_newest_version(patch: pytest.MonkeyPatch) -> None:
    """A round ignores a matching version that a later one has replaced."""
    validate = read_validation._validate_predicates
    patch.setattr(read_validation, "_validate_predicates", lambda *what: validate(*what[:3], False))


def validates_only_the_newest_in_flight(patch: pytest.MonkeyPatch) -> None:
    """The same for versions in flight."""
    patch.setattr(Evaluation, "all_in_flight", lambda self: self.in_flight(0))


def validates_predicates_without_a_quorum(patch: pytest.MonkeyPatch) -> None:
    """The response of a server that believes that it leads is enough."""
    decide = ValidationRounds._decide

    def trusting(
        self: ValidationRounds, number: int, validation: Any, responses: Any, _: Any
    ) -> None:
        groups = validation_round._groups(validation)
        believed = {group: Leader(node, 0) for group, node in groups if node in responses}
        decide(self, number, validation, responses, believed)

    patch.setattr(ValidationRounds, "_decide", trusting)


def promises_commit_timestamp_above_the_ceiling(patch: pytest.MonkeyPatch) -> None:
    """A server confirms a commit timestamp that its clock would forget in a restart."""
    patch.setattr(ValidationRounds, "_has_promised", lambda self, commit: True)


def _seen_by(
    broken: Break,
    rule: str,
    schedule: Callable[[World], Coroutine[Any, Any, None]],
    checker: str = "schedule",
    config: ClusterConfig = FIVE_PARTITIONS,
) -> Mutant:
    scenario = Everywhere(schedule, config)
    return Mutant(
        broken=broken,
        area="Predicate reads",
        rule=rule,
        scenario=scenario,
        checker=checker,
        within=3,
    )


MUTANTS = [
    _seen_by(
        validates_predicates_without_intents,
        "a round fails on an intent that would touch the read set",
        merge_equal_values,
    ),
    _seen_by(
        validates_no_unlocked_entries,
        "a round checks the entities that were read by key",
        change_a_listed_vertex,
        STABILITY,
    ),
    _seen_by(
        validates_no_unlocked_lists,
        "a round checks the adjacency lists that were read",
        add_to_a_listed_adjacency,
        STABILITY,
    ),
    _seen_by(
        validates_unlocked_entries_without_intents,
        "a round fails on an intent for an entity that was read by key",
        skew_listed_reads,
    ),
    _seen_by(
        picks_commit_timestamp_after_validation,
        "the commit timestamp is fixed before the round",
        write_after_the_round,
        STABILITY,
    ),
    _seen_by(
        validates_before_intents_apply,
        "the round begins once all intents are applied",
        read_while_the_intent_is_in_flight,
    ),
    _seen_by(
        validates_only_the_newest_version,
        "a round checks every version since the snapshot",
        match_around_the_commit_timestamp,
        STABILITY,
    ),
    _seen_by(
        validates_only_the_newest_in_flight,
        "a round checks every version in flight",
        match_around_it_in_flight,
        STABILITY,
    ),
    _seen_by(
        validates_predicates_without_a_quorum,
        "a quorum confirms each leader that validates",
        validate_at_a_deposed_leader,
        STABILITY,
    ),
    _seen_by(
        promises_commit_timestamp_above_the_ceiling,
        "the clocks of that quorum are durably at the commit timestamp",
        validate_above_a_ceiling,
        config=IDLE,
    ),
]
