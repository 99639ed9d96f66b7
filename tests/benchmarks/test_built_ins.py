"""Tests that the benchmark of built-in names is complete, and runs it on a tiny graph."""

import pytest

from benchmarks.queries.built_ins.report import Row, failures, report
from benchmarks.queries.built_ins.run import Run, measure_kotoba
from benchmarks.queries.built_ins.statements import STATEMENTS, Statement
from cluster_core.cypher.procedures.registry import PROCEDURES, all_functions

BUILT_INS = {function.name for function in all_functions()} | {f"CALL {it}" for it in PROCEDURES}


def test_every_built_in_name_has_a_statement():
    assert BUILT_INS - {statement.name for statement in STATEMENTS} == set()


def test_every_statement_has_a_name_of_its_own_and_calls_it():
    assert len({statement.name for statement in STATEMENTS}) == len(STATEMENTS)
    for statement in STATEMENTS:
        if statement.group != "compound":
            assert statement.built_in in BUILT_INS
            assert f"{statement.built_in}(" in statement.text


def row(name, ours, neo4j=(), variant=""):
    runs = ([Run(ms, ms, [[1]]) for ms in times] for times in (ours, neo4j))
    return Row(Statement("text", name, "", variant), *runs)


def test_the_report_has_means_and_lists_growth_that_neo4j_does_not_share():
    rows = [
        row("linear", (2, 20), (1, 10)),
        row("quadratic", (8, 800), (1, 10)),
        row("both", (1, 100), (1, 100), variant="large"),
        row("alone", (1, 100)),
    ]
    text = "\n".join(report(rows, (10, 100), every_row=False))
    assert "| **All built-in names** | 3 | 2 | 4.00 (8.0) | 12.65 (80.0) |" in text
    _, shared, alone = text.split("Growth over 13 times")
    assert shared.startswith(", where Neo4j's is linear: 1")
    assert "| quadratic | 8.0 | 1.0 | 8.0 | 800.0 | 10.0 | 80.0 | 100.0 | 10.0 |" in shared
    assert "| alone |" in alone


@pytest.mark.parametrize(
    ("answer", "is_same"),
    [([0.3, 1], True), ([0.3001, 1], False), ([0.3, 1.0], False), ([0.3], False)],
)
def test_answers_may_differ_only_by_rounding(answer, is_same):
    runs = [Run(1, 1, [[0.1 + 0.2, 1]])], [Run(1, 1, [answer])]
    assert any(failures([Row(Statement("text", "size", ""), *runs)])) != is_same


@pytest.mark.full
@pytest.mark.process
def test_every_statement_runs_on_a_tiny_graph(tmp_path):
    results = measure_kotoba(STATEMENTS, [40], tmp_path)
    assert [*failures(Row(statement, results[statement.name]) for statement in STATEMENTS)] == []
