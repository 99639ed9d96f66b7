"""Mutants of write sets: the leader's checks, and the rule by which it skips them."""

from typing import Any

import pytest

from cluster_core.graph.evaluation import evaluate_transaction, evaluate_write_set
from cluster_core.graph.evaluation.parts import ChangeKey, Outcome, View
from cluster_core.replication.evaluation import Evaluation
from cluster_core.storage import keys
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules.lock_waits import YIELD
from tests.simulation.schedules.statements import commit_after_a_write
from tests.simulation.schedules.write_sets import (
    commit_at_new_leaders,
    commit_with_taken_ids,
    commit_without_a_read_set,
    declare_indexes_before_a_commit,
    race_for_unique_keys,
)

__all__ = ["MUTANTS"]


def _nothing(*_: object) -> None:
    return None


def trusts_assumed_indexes(patch: pytest.MonkeyPatch) -> None:
    """A leader accepts a write set that was built for other indexes."""
    patch.setattr(evaluate_write_set, "_require_same_indexes", _nothing)


def trusts_assumed_records(patch: pytest.MonkeyPatch) -> None:
    """A leader accepts a write set that was built from replaced records."""
    patch.setattr(evaluate_write_set, "_require_unchanged", _nothing)


def trusts_assumed_degrees(patch: pytest.MonkeyPatch) -> None:
    """A leader deletes a vertex without counting its edges."""
    patch.setattr(evaluate_write_set, "_require_degrees", _nothing)


def trusts_new_ids(patch: pytest.MonkeyPatch) -> None:
    """A leader does not check that the ids of a write set are free."""
    patch.setattr(evaluate_write_set, "_require_free", _nothing)


def takes_used_keys(patch: pytest.MonkeyPatch) -> None:
    """A write set takes a unique key that has an owner."""

    def taking(change: ChangeKey, view: View) -> Outcome:
        return Outcome(writes=[(keys.unique(view.group, change.key), change.taker)])

    patch.setattr(evaluate_write_set, "evaluate_ownership", taking)


def locks_no_keys_of_write_sets(patch: pytest.MonkeyPatch) -> None:
    """A write set locks nothing."""
    patch.setattr(evaluate_transaction, "locks_of_write_sets", lambda _: [])


def tracks_no_last_write(patch: pytest.MonkeyPatch) -> None:
    """A leader skips validation although it has written since the snapshot."""
    patch.setattr(Evaluation, "_note_written", _nothing)


def forgets_writes_of_earlier_terms(patch: pytest.MonkeyPatch) -> None:
    """A new leader skips validation until its own first write."""
    begin = Evaluation.__init__

    def forgetful(self: Evaluation, *args: Any, **kwargs: Any) -> None:
        begin(self, *args, **kwargs)
        self._last_written = 0

    patch.setattr(Evaluation, "__init__", forgetful)


def _seen_by(broken: Break, rule: str, schedule: Any, **fields: Any) -> Mutant:
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(
        broken=broken, area="Statements", rule=rule, scenario=Everywhere(schedule, YIELD), **fields
    )


MUTANTS = [
    _seen_by(
        trusts_assumed_indexes, "a write set maintains every index", declare_indexes_before_a_commit
    ),
    _seen_by(
        trusts_assumed_records, "a write set replaces only what it read", commit_without_a_read_set
    ),
    _seen_by(
        trusts_assumed_degrees,
        "a write set leaves no dangling edge",
        commit_without_a_read_set,
        checker="transaction atomicity",
    ),
    _seen_by(trusts_new_ids, "a write set uses only free ids", commit_with_taken_ids),
    _seen_by(takes_used_keys, "a write set takes only free keys", race_for_unique_keys),
    _seen_by(locks_no_keys_of_write_sets, "a write set locks its keys", race_for_unique_keys),
    _seen_by(
        tracks_no_last_write, "a write after the snapshot forces validation", commit_after_a_write
    ),
    _seen_by(
        forgets_writes_of_earlier_terms, "so does one of an earlier term", commit_at_new_leaders
    ),
]
