"""Tests that reads which turn out to be long leave the store for the column cache."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.execution.store.cache_access import StoreCacheAccess
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from tests.cluster_core.cypher.optimizer.forum import on_forum
from tests.cluster_core.cypher.town import steps_of

pytestmark = pytest.mark.slow

QUADRATIC = (
    "MATCH (p:Post) RETURN p.id, "
    "COLLECT { MATCH (q:Post) WHERE q.id > p.id RETURN q.id - p.id ORDER BY q.id LIMIT 2 } AS next"
)


async def after_misses(server, misses, text, hits=1_000):
    """Run a statement whose first requests for the cache fail. Also return their total."""
    columns, requests = StoreCacheAccess.columns, []

    async def unready(store, *arguments):
        requests.append(arguments)
        is_ready = misses < len(requests) <= misses + hits
        return await columns(store, *arguments) if is_ready else None

    with patch.object(StoreCacheAccess, "columns", unready):
        return await server.execute_cypher(text), len(requests)


def test_a_long_read_starts_again_once_the_cache_is_ready():
    async def work(server):
        return [await after_misses(server, misses, QUADRATIC) for misses in (1_000, 1)]

    (stored, requests), (restarted, _) = on_forum("columns", 4, work)
    assert sorted(restarted.rows) == sorted(stored.rows)
    assert len(stored.rows) == 200
    assert restarted.scanned < stored.scanned / 4
    assert 2 <= requests <= 6


def test_abandoned_reads_do_not_count_against_the_limit_if_the_cache_is_lost_again():
    async def work(server):
        alone, _ = await after_misses(server, 1_000, QUADRATIC)
        limits = replace(server.config.limits, query_scanned_max=alone.scanned + 1_000)
        begin = SnapshotReader.begin

        def limited(reader, *arguments):
            reader._limits = limits
            return begin(reader, *arguments)

        with patch.object(SnapshotReader, "begin", limited):
            return alone, (await after_misses(server, 1, QUADRATIC, hits=1))[0]

    alone, again = on_forum("columns", 3, work)
    assert sorted(again.rows) == sorted(alone.rows)
    assert again.scanned > alone.scanned + 1_000


def test_a_statement_that_writes_never_starts_again():
    async def work(server):
        text = f"CALL () {{ {QUADRATIC.replace('p.id,', 'p.id AS id,')} }} CREATE (:Log)"
        return await after_misses(server, 1, text)

    result, requests = on_forum("columns", 4, work)
    assert (requests, result.effects.nodes_created) == (1, 200)


@pytest.mark.parametrize(("hops", "is_overlaid"), [("-->()", False), ("-[:FOLLOWS]-()-->()", True)])
def test_several_hops_after_a_write_read_the_cache_whatever_the_estimate(hops, is_overlaid):
    text = (
        "PROFILE MATCH (a:User {id: 1}), (b:User {id: 2}) CREATE (a)-[:FOLLOWS]->(b) "
        f"WITH a MATCH (a){hops} RETURN count(*)"
    )

    async def work(server):
        transaction = server.begin_cypher()
        await transaction.run("MATCH (a:User {id: 1}) RETURN a")  # what follows is not speculative
        with patch.object(cache_access, "PREFIX_SAVING_MIN", default):
            return await transaction.run(text)

    default = cache_access.PREFIX_SAVING_MIN
    steps = steps_of(on_forum("columns", 1, work).plan)
    assert any(step.name == "Overlay" for step in steps) == is_overlaid
