"""Replays the record, and tests the rules by which its results may change.

If a result differs, ``python -m tests.oracle.pinned --only <topic>`` shows those of all servers.
"""

import asyncio
import re

import pytest

from cluster_core.cypher.procedures import PROCEDURES
from tests.fuzz.runs import serving
from tests.oracle.cases import single
from tests.oracle.database import connected
from tests.oracle.pinned import record
from tests.oracle.pinned.corpus import texts_of
from tests.oracle.pinned.record import LAST, NEO4J, PINNED, Entry
from tests.oracle.pinned.results import Result, Runner
from tests.oracle.pinned.rules import BROKEN, UNCHANGED, by_statement, verdict_of
from tests.oracle.regressions import intended_breaks
from tests.oracle.runs import by_graph

pytestmark = pytest.mark.slow

SAMPLED = 12
"""The gate replays one of so many cases."""


@pytest.fixture(scope="module")
def entries():
    return record.read()


def differences(entries, url):
    """Compare as many aspects as did not vary when the result was pinned."""
    runs_of = {id(entry.case): entry.runs[PINNED] for entry in entries}
    found = []
    with connected(url) as database:
        runner = Runner(database)
        for case in by_graph([entry.case for entry in entries], "Kotoba"):
            result, runs = runner.run(case), runs_of[id(case)]
            for size, aspect in enumerate(Result._fields, 1):
                if len({run[:size] for run in runs}) == 1 and result[:size] != runs[0][:size]:
                    found.append((texts_of(case), aspect, runs[0][size - 1], result[size - 1]))
                    break
    return found


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "part", [0, *(pytest.param(part, marks=pytest.mark.full) for part in range(1, SAMPLED))]
)
async def test_statements_return_and_store_what_is_pinned(entries, part):
    async with serving(keys=False) as (cluster, _):
        url = f"bolt://{cluster.bolt_addresses()[0]}"
        assert await asyncio.to_thread(differences, entries[part::SAMPLED], url) == []


def test_the_record_is_whole(entries):
    assert len(by_statement(entries)) >= 3_000
    assert all(entry.runs[NEO4J] and entry.runs[PINNED] for entry in entries)


def verdict(*results):
    """Judge the runs of Neo4j, of the previous release and of the working tree."""
    runs = dict(zip((NEO4J, LAST, PINNED), results, strict=True))
    entry = Entry(single("CALL p()", topic="topic"), runs)
    return verdict_of(entry, [entry])


def storing(graphs):
    return [Result((graph,), ("rows",), ()) for graph in graphs]


@pytest.mark.parametrize(
    ("previous", "pinned", "expected"),
    [
        ("n", "n", UNCHANGED),
        ("x", "x", UNCHANGED),
        ("x", "n", "stored: now equals Neo4j"),
        ("xy", "x", "stored: no longer depends on CIDs"),
        ("n", "x", f"{BROKEN}stored differs from Neo4j, unlike in {LAST}"),
        ("n", "nx", f"{BROKEN}stored differs from Neo4j, unlike in {LAST}"),
        ("x", "y", f"{BROKEN}stored differs from {LAST}"),
        ("x", "xy", f"{BROKEN}stored differs from {LAST}"),
    ],
)
def test_a_result_is_judged_by_three_parties(previous, pinned, expected):
    """Each letter is the graph of one run, and Neo4j stores "n"."""
    assert verdict(*map(storing, ("n", previous, pinned))) == expected


def test_an_intended_break_may_change_a_result(monkeypatch):
    monkeypatch.setattr(intended_breaks, "BREAKS", (intended_breaks.Break("topic", "p"),))
    assert verdict(*map(storing, "nnx")) == "intended, see `p` in the changelog"


def test_only_a_procedure_that_both_others_lack_counts_as_new():
    lacking = [Result((), ("Neo.ClientError.Procedure.ProcedureNotFound",), ())]
    assert verdict(lacking, lacking, storing("x")) == "a procedure is new"
    assert verdict(lacking, storing("y"), storing("x")).startswith(BROKEN)


def test_the_record_calls_every_procedure_that_writes(entries):
    """Add a new one to ``procedures.py``, and run the command with ``--seed 0 --write``."""
    called = {name for e in entries for name in re.findall(r"CALL ([\w.]+)", texts_of(e.case))}
    writing = {procedure.name for procedure in PROCEDURES.values() if procedure.writes}
    assert writing - called == set()
