"""Tests of a transaction attempt: its parts, failures, results and record."""

import pytest

from cluster_core.common.types import group_of
from cluster_core.errors import (
    Conflict,
    KotobaError,
    NoLeader,
    OutcomeUnknown,
    PreconditionFailed,
    StorageFull,
)
from cluster_core.graph.evaluation.parts import Answer, DropVertex
from cluster_core.txn.attempt import Request, Transaction
from cluster_core.txn.records import RecordState, TransactionRecord

HOME, OTHER = 3, 9
VERTEX = bytes(32)


def attempt(*, operations: int = 1) -> Transaction:
    places = [(index, HOME) for index in range(operations)]
    return Transaction(Request(HOME, places, indexed=operations > 1), b"t" * 16, 100)


def failed(index: int) -> PreconditionFailed:
    return PreconditionFailed("another version", index=index)


def test_parts_are_grouped_by_partition_with_their_operation_index() -> None:
    one = attempt(operations=2)
    for index, partition in ((0, HOME), (0, OTHER), (1, OTHER)):
        one.add(index, partition, DropVertex(VERTEX))
    assert one.home == group_of(HOME)
    assert one.own.operations == [0]
    assert {group: share.operations for group, share in one.remote.items()} == {
        group_of(OTHER): [0, 1]
    }


@pytest.mark.parametrize("error", [Conflict("locked"), NoLeader("moved")])
def test_conflicts_and_missing_leaders_are_retried(error: KotobaError) -> None:
    one = attempt()
    one.fail(error)
    assert (one.open, one.again, one.error) == (False, True, None)


@pytest.mark.parametrize("error", [Conflict("locked"), failed(0)])
def test_a_participant_that_definitely_refused_holds_nothing(error: KotobaError) -> None:
    one = attempt()
    one.holding = {1, 2}
    one.refuse(2, error)
    assert one.holding == {1}
    assert not one.open


@pytest.mark.parametrize("error", [NoLeader("moved"), OutcomeUnknown("late"), StorageFull("full")])
def test_a_participant_that_failed_may_have_prepared(error: KotobaError) -> None:
    one = attempt()
    one.holding = {1, 2}
    one.refuse(2, error)
    assert one.holding == {1, 2}
    assert not one.open


@pytest.mark.parametrize("order", [(0, 2), (2, 0)])
def test_the_first_of_several_failing_operations_is_reported(order: tuple[int, int]) -> None:
    one = attempt(operations=3)
    for index in order:
        one.fail(failed(index))
    assert not one.open
    assert one.error is not None
    assert one.error.extra["index"] == 0


def test_results_are_in_operation_order() -> None:
    one = attempt(operations=2)
    one.commit = 500
    one.answers = {1: Answer(b"b" * 32, VERTEX, True, 400), 0: Answer(b"a" * 32, VERTEX, True)}
    results = one.answer().results
    assert [(result.digest[:1], result.timestamp) for result in results] == [
        (b"a", 500),
        (b"b", 400),
    ]


def test_a_lost_response_counts_as_a_conflict() -> None:
    with pytest.raises(Conflict):
        attempt().answer()


def test_the_record_names_the_groups_that_hold_an_intent() -> None:
    one = attempt()
    one.commit, one.holding = 500, {9, 8}
    assert one.record() == TransactionRecord(RecordState.COMMITTED, 100, 500, [8, 9])
