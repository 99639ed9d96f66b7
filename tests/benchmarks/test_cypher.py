"""Tests the Cypher benchmark's comparison and report, and runs it on a tiny graph."""

import pytest

from benchmarks.harness.cypher.statements import STATEMENTS, Statement
from benchmarks.queries.cypher.report import report, write_report
from benchmarks.queries.cypher.run import OURS, Plan, Results, Series, are_equal, run
from benchmarks.queries.cypher.writes import BATCHES, WritePlan, run_writes

SORTED, UNSORTED = Statement("scan", "a", "ORDER BY"), Statement("scan", "b", "")


def test_answers_may_differ_only_in_rounding_and_unspecified_order() -> None:
    assert are_equal(UNSORTED, [[1, 0.1 + 0.2], [2, 1.0]], [[2, 1], [1, 0.3]])
    assert not are_equal(SORTED, [[1], [2]], [[2], [1]])
    assert not are_equal(UNSORTED, [[1], [1]], [[1]])
    assert not are_equal(UNSORTED, [[0.3]], [[0.3001]])


def test_the_report_has_geometric_means_and_names_a_different_answer() -> None:
    series = {
        SORTED: {OURS: Series([2.0]), "Peer": Series([1.0])},
        UNSORTED: {OURS: Series([7.0, 8.0, 90.0]), "Peer": Series([1.0], differs=True)},
    }
    results = Results(None, series, {"too_small": 0})
    assert {"| scan | 4.00 |", "b, Peer: THE ANSWER DIFFERS"} <= set(report(results))
    assert not results.is_correct


@pytest.mark.slow
def test_every_statement_runs_on_a_tiny_graph(tmp_path) -> None:
    results = run(Plan(scale=0.002, seconds=0, dirty=True, writes_per_s=4), tmp_path, {}, print)
    assert results.is_correct, list(report(results))
    assert [len(row[OURS].times_ms) for row in results.series.values()] == [3] * len(STATEMENTS)
    assert results.build_s
    assert results.cache["hits_total"]
    assert any(results.writes)


@pytest.mark.slow
def test_every_batch_of_writes_leaves_what_it_should(tmp_path) -> None:
    results = run_writes(WritePlan(scale=0.002, rows=3, rounds=1), tmp_path, {}, print)
    lines = list(write_report(results))
    assert results.is_correct, lines
    assert len(lines) == 3 + len(BATCHES)
