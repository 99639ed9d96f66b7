"""Runs schedules on real servers, and finds the known faults of two commits."""

import re

import pytest

from benchmarks.neo4j_server import Neo4jMissing
from tests.neo4j_server import real_neo4j
from tests.oracle.cases import Graph
from tests.oracle.isolation_tester import isolation_tester
from tests.oracle.regressions.__main__ import main
from tests.oracle.runs import kotoba_server
from tests.oracle.schedules import COMMIT, Batch, Begin, Event, Schedule, Step
from tests.prerequisites import missing
from tests.previous_release import CommitMissing

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

FAULTY_WRITES, FAULTY_JOINS = "451635f", "56c57f4"
"""Commits with faults that the previous release does not have."""
COUNTER = Graph(
    ("CREATE (:Counter {id: 1, n: 0})",),
    ("CREATE CONSTRAINT counter_id FOR (c:Counter) REQUIRE c.id IS UNIQUE",),
)
INCREMENT = "MATCH (c:Counter) SET c.n = c.n + 1 RETURN c.n"


def counter(value):
    return [[{"$Node": [["Counter"], {"id": 1, "n": value}]}]]


def test_the_tester_sees_who_waits(tmp_path):
    metadata = "SHOW TRANSACTIONS YIELD metaData AS m WHERE m.client = 'a' RETURN m.run, m.own"
    steps = (
        Step("a", Begin({"own": 2})),
        Step("a", INCREMENT),
        Step("b", INCREMENT),
        Step("b", "RETURN 1 / 0"),
        Step("c", metadata),
        Step("a", COMMIT),
    )
    expected = [
        Event(0),
        Event(1, rows=[[1]]),
        Event(2, waits=True),
        Event(4, rows=[[1, 2]]),
        Event(5),
        Event(2, rows=[[2]]),
        Event(3, error="Neo.ClientError.Statement.ArithmeticError"),
    ]
    merge = {"op": "merge_node", "label": "Counter", "key": {"id": 1}, "properties": {"n": 7}}
    with real_neo4j(tmp_path) as neo4j, kotoba_server() as kotoba:
        for urls in ([neo4j.url], kotoba):
            with isolation_tester(*urls) as tester:
                assert tester.run(Schedule(steps, COUNTER), {"run": 1}) == (expected, counter(2))
        with isolation_tester(*kotoba) as tester:
            trace = tester.run(Schedule((*steps[:2], Step("b", Batch([merge])), steps[5]), COUNTER))
    assert (trace.waited, trace.graph) == ({2}, counter(7))


@pytest.mark.parametrize(
    ("commit", "options", "kinds"),
    [
        (
            FAULTY_WRITES,
            [
                "--only",
                "^overwrites: (.*plain writes, in iterate|a list with ties, plain writes$)"
                "|^schedules: work beside a matching insert|existing edge, one key",
            ],
            [
                "graph: .* in iterate",
                "graph: a list with ties",
                "fails with Outdated: work beside a matching insert",
                "CPU time: JSON batch",
            ],
        ),
        (
            FAULTY_JOINS,
            [
                "--workloads=8",
                "--only",
                "^schedules: an unrelated write|a join after a procedure, 2000 items",
            ],
            ["waits: an unrelated write", "failures: a join after a procedure, 2000 items"],
        ),
        # The last of these joins takes ten times the CPU. The others are so near the limit of two
        # that noise decides.
        (
            FAULTY_JOINS,
            ["--workloads=31", "--only", "a join after a procedure, 200 items"],
            ["CPU time: a join after a procedure, 200 items"],
        ),
    ],
)
@pytest.mark.timeout(1800)  # twelve runs confirm each finding, and other stages share the cores
def test_the_regressions_of_a_commit_are_found(commit, options, kinds, tmp_path, capsys):
    try:
        assert main(["--subject", commit, "--schedules=60", f"--cache={tmp_path}", *options]) == 1
    except Neo4jMissing as error:
        missing("maven", str(error))
    except CommitMissing as error:
        missing("git-history", str(error))
    report = capsys.readouterr().out
    assert [kind for kind in kinds if not re.search(f"(?m)^{kind}", report)] == [], report
