"""Replays the record, and tests that the pinned results keep the rules.

If a result differs, ``python -m tests.oracle.pinned --only <topic>`` shows those of all servers.
"""

import asyncio
import re

import pytest

from cluster_core.cypher.procedures import PROCEDURES
from tests.fuzz.runs import serving
from tests.oracle.database import connected
from tests.oracle.pinned import record
from tests.oracle.pinned.corpus import texts_of
from tests.oracle.pinned.record import LAST, PINNED
from tests.oracle.pinned.results import Result, Runner
from tests.oracle.pinned.rules import BROKEN, by_statement, verdicts_of
from tests.oracle.runs import by_graph

pytestmark = pytest.mark.slow

SAMPLED = 12
"""The gate replays one of so many cases."""


@pytest.fixture(scope="module")
def entries():
    return record.read()


def broken_topics(entries):
    return {entry.case.topic for entry, verdict in verdicts_of(entries) if BROKEN in verdict}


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


def test_the_pinned_results_keep_the_rules(entries):
    assert len(by_statement(entries)) >= 3_000
    assert broken_topics(entries) == set()


def test_the_rules_find_the_wrong_results_of_the_last_release(entries):
    as_released = [e._replace(runs=e.runs | {PINNED: e.runs[LAST]}) for e in entries]
    assert broken_topics(as_released) >= {
        "loaders: apoc.merge.node, several links",
        "migrations: an unsorted list, a selection",
        "migrations: an unsorted list, flattened groups",
    }


def test_only_procedures_that_the_last_release_lacks_count_as_new(entries):
    new = {entry.case.topic for entry, verdict in verdicts_of(entries) if "is new" in verdict}
    assert new == {"gds.knn.write"}


def test_the_record_calls_every_procedure_that_writes(entries):
    """Add a new one to ``procedures.py``, and run the command with ``--seed 0 --write``."""
    called = {name for e in entries for name in re.findall(r"CALL ([\w.]+)", texts_of(e.case))}
    writing = {procedure.name for procedure in PROCEDURES.values() if procedure.writes}
    assert writing - called == set()
