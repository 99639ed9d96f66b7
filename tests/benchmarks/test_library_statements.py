"""Tests the library benchmark's comparison and report, and runs it on a tiny graph."""

import pytest

from benchmarks.queries.libraries.report import failures, report
from benchmarks.queries.libraries.run import Series, canonical, measure_kotoba
from benchmarks.queries.libraries.statements import STATEMENTS, Statement


def test_answers_may_differ_only_in_the_order_of_lists():
    assert canonical([(1, {"a": [1, 2]}), (2, None)]) == canonical([(2, None), (1, {"a": [2, 1]})])
    answers = [(1, 2)], [(2, 1)], [(1, 2), (1, 2)], [(1.0, 2)], [("1", 2)]
    assert len({*map(canonical, answers)}) == len(answers)


def test_the_report_lists_slow_statements_and_different_answers():
    short, close, slow, alone = (
        Statement(name, "") for name in ("short", "close", "slow", "alone")
    )
    ours = {statement: Series([900, 200], [1]) for statement in (close, slow, alone)}
    ours[short] = Series([900, 90], [2])
    neo4j = {short: Series([1, 1], [1]), close: Series([1, 70], [1]), slow: Series([1, 60], [1])}
    listed = [line for line in report(ours, neo4j) if line.startswith("- ")]
    assert listed == ["- slow", "- alone", "- short: the answers differ"]


@pytest.mark.slow
@pytest.mark.process
def test_every_statement_runs_on_a_tiny_graph(tmp_path):
    results = measure_kotoba(STATEMENTS, 0.002, tmp_path, servers=1)
    assert [*failures(results, {})] == []
    assert all(results[statement].median_ms > 0 for statement in STATEMENTS)
