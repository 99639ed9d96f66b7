"""Compares a sample with a real Neo4j, and shows that faults planted in the engine are caught."""

import asyncio
import random
import re
from contextlib import closing
from itertools import chain, islice

import pytest

from benchmarks.neo4j_server import LTS, NEWEST, Neo4jMissing
from cluster_core.cypher import engine
from cluster_core.cypher.binder import projections
from cluster_core.cypher.runtime.operators import merge, updates
from tests.fuzz.runs import serving
from tests.oracle import queries
from tests.oracle.__main__ import main
from tests.oracle.corpora import corpora_for, sample
from tests.oracle.recording import Recording
from tests.oracle.report import Report
from tests.oracle.runs import compare, record
from tests.prerequisites import missing

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

NAMES = [name for name in corpora_for(LTS) if name != "libraries"]
COUNT = 300


def sort_ascending_only(patch):
    sort_key = projections.SortKey
    patch.setattr(projections, "SortKey", lambda expression, _: sort_key(expression, False))


def reverse_new_relationships(patch):
    create = updates.create

    def reversing(run, new, row, properties):
        if isinstance(new, updates.NewRelationship):
            new = updates.replace(new, source=new.target, target=new.source)
        create(run, new, row, properties)

    patch.setattr(updates, "create", reversing)
    patch.setattr(merge, "create", reversing)


async def unlisted_aspects(cases, cache):
    def report_of(address):
        with closing(Recording(cache, LTS)) as recording:
            return Report(compare(cases, recording, f"bolt://{address}"))

    async with serving(keys=False) as (cluster, _):
        report = await asyncio.to_thread(report_of, cluster.bolt_addresses()[0])
    return {found[0].aspect for found in report.unlisted.values()}


def first_cases(corpus, pattern):
    cases = corpus(random.Random(0))
    return [*islice((case for case in cases if re.search(pattern, case.statements[0].text)), 6)]


def test_cypher_25_agrees_with_the_newest_release(tmp_path):
    names = [name for name in corpora_for(NEWEST) if name not in corpora_for(LTS)]
    options = ["--neo4j", NEWEST, "--count", str(COUNT), "--cache", str(tmp_path)]
    try:
        assert main([*options, "--corpus", *names]) == 0
    except Neo4jMissing as error:
        missing("maven", str(error))


def test_a_sample_agrees_until_a_fault_is_planted(tmp_path):
    sorts = first_cases(queries.reads, r"^.{,200}ORDER BY \w+ DESC[^{}()]*$")
    creations = first_cases(queries.writes, r"^.{,100}(CREATE|MERGE) \(\w+\)-")
    try:
        with closing(Recording(tmp_path, LTS)) as recording:
            record([*chain(sorts, creations, *sample(NAMES, 0, COUNT).values())], recording)
    except Neo4jMissing as error:
        missing("maven", str(error))
    assert main(["--count", str(COUNT), "--cache", str(tmp_path), "--corpus", *NAMES]) == 0
    assert asyncio.run(unlisted_aspects(sorts + creations, tmp_path)) == set()

    for plant, cases, aspect in (
        (sort_ascending_only, sorts, "rows"),
        (reverse_new_relationships, creations, "graph"),
    ):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(engine, "_programs", engine._ProgramCache())  # holds the faulty plans
            plant(patch)
            assert aspect in asyncio.run(unlisted_aspects(cases, tmp_path))
