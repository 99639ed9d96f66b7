"""Tests of which outcomes answer the repeats of an operation."""

from cluster_core.errors import NotFound
from cluster_core.graph.requests.operations import OperationResult, UpdateNode
from cluster_core.txn.repeats import Repeats


def test_a_result_answers_no_repeat_after_an_error_has_shown_a_change():
    repeats, update = Repeats(), UpdateNode(b"node", {})
    unchanged = OperationResult(b"node", b"version", 0, 1, created=False)
    for _ in range(2):
        repeats.note(update, b"merge", unchanged)
    assert repeats.outcomes == {b"merge": unchanged}
    repeats.note(update, b"update", NotFound("another client has deleted the node"))
    assert not repeats.outcomes
