"""Tests of ``row_order="created"``."""

from dataclasses import replace

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig, StorageConfig
from cluster_core.coordinator.statements.reads import creation_order
from cluster_core.coordinator.statements.writes import ordered_overlay
from tests.cluster_core.catalog.test_stay_open import started
from tests.cluster_core.cypher.restricted.pruned_copy import client_of, denying
from tests.cluster_core.single_node import single_node

ORDERED = ClusterConfig(partition_count=3, limits=LimitConfig(row_order="created"))
UNCACHED = replace(ORDERED, storage=StorageConfig(column_cache_bytes_max=0))
ADD = """MERGE (p:Plan {id: 1}) WITH p UNWIND range($first, $last) AS i
    CREATE (p)-[:HAS {i: i}]->(:Step {i: i, kind: 'a', down: -i})"""
SCAN = "MATCH (s:Step) RETURN s.i"
HOP = "MATCH (:Plan {id: 1})--(s) RETURN s.i"
READS = (
    SCAN,
    HOP,
    "MATCH (s:Step) RETURN s.i ORDER BY s.kind LIMIT 1000",
    "UNWIND ['a'] AS kind MATCH (s:Step {kind: kind}) RETURN s.i",
    "MATCH ()-[r:HAS]->() RETURN r.i",
)


def stored_order(read, created):
    return list(reversed(created) if read == HOP else created)


async def add(cluster, first, last):
    await cluster.execute_cypher(ADD, {"first": first, "last": last})


async def values(cluster, statement, **options):
    return [row[0] for row in (await cluster.execute_cypher(statement, **options)).rows]


@pytest.mark.parametrize("config", [ORDERED, UNCACHED], ids=["cache", "no cache"])
async def test_the_order_outlasts_updates_and_includes_own_writes(config):
    async with single_node(config) as cluster:
        await add(cluster, 0, 5)
        await add(cluster, 6, 11)
        await values(cluster, "MATCH ()-[r]->(s) WHERE s.i % 3 = 0 SET r.x = 1, s.x = 1")
        for read in READS:
            assert await values(cluster, read) == stored_order(read, range(12)), read
        transaction = cluster.begin_cypher()
        await transaction.run(ADD, {"first": 12, "last": 15})
        await transaction.run("MATCH ()-[r]->(s {i: 1}) SET r.x = 2, s.x = 2")
        for read in READS:
            expected = [12, 13, 14, 15, *stored_order(read, range(12))]
            assert (await transaction.run(read)).rows == [[i] for i in expected], read
        await transaction.commit()


@pytest.mark.full
async def test_costly_and_frequent_reads_keep_the_order_after_a_restart(tmp_path):
    async with started(replace(ORDERED, limits=LimitConfig()), tmp_path) as cluster:
        await add(cluster, 0, 599)
    async with started(ORDERED, tmp_path) as cluster:
        for read in (*READS, *[HOP] * 25):
            assert await values(cluster, read) == stored_order(read, range(600)), read


@pytest.mark.slow
async def test_an_index_lists_a_range_by_value_and_alternatives_as_given():
    async with single_node(ORDERED) as cluster:
        await add(cluster, 0, 5)
        ranged = "MATCH (s:Step) WHERE s.down < -1 RETURN s.i"
        listed = "MATCH (s:Step) WHERE s.down IN [-2, -5, -1] RETURN s.i"
        assert await values(cluster, ranged) == [2, 3, 4, 5]
        assert await values(cluster, listed) == [1, 2, 5]
        await values(cluster, "CREATE INDEX FOR (s:Step) ON (s.down)")
        await values(cluster, "CALL db.awaitIndexes()")
        assert await values(cluster, ranged) == [5, 4, 3, 2]
        assert await values(cluster, listed) == [2, 5, 1]


@pytest.mark.parametrize("sorted_max", [4, 12])
async def test_pages_cut_one_order_on_both_sides_of_the_bound(sorted_max, monkeypatch):
    monkeypatch.setattr(ordered_overlay, "SORTED_MAX", sorted_max)
    async with single_node(ORDERED) as cluster:
        await add(cluster, 0, 11)
        for read in (SCAN, HOP):
            whole = await values(cluster, read)
            assert sorted(whole) == list(range(12))
            for skip in (0, 5, 10):
                assert await values(cluster, f"{read} SKIP {skip} LIMIT 5") == whole[skip:][:5]


@pytest.mark.parametrize("count", [12, pytest.param(600, marks=pytest.mark.slow)])
async def test_elements_that_one_transaction_returns_and_then_changes_keep_the_order(count):
    async with single_node(ORDERED) as cluster:
        transaction = cluster.begin_cypher()
        await transaction.run(ADD, {"first": 0, "last": count - 1})
        await transaction.run("MATCH ()-[r]->(s) RETURN r, s")
        await transaction.run("MATCH ()-[r]->(s) WHERE s.i % 3 > 0 SET r.x = rand(), s.x = rand()")
        await transaction.commit()
        for read in READS:
            assert await values(cluster, read) == stored_order(read, range(count)), read


async def test_elements_whose_nonce_is_lost_have_a_repeatable_order(monkeypatch):
    monkeypatch.setattr(creation_order, "REPLACED_MAX", 0)
    create = "UNWIND range(0, 9) AS i CREATE (s:Step) WITH s, i WHERE elementId(s) > '' SET s.i = i"
    async with single_node(ORDERED) as cluster:
        await values(cluster, create)
        await values(cluster, create)
        found = await values(cluster, SCAN)
        assert found[:10] == found[10:]


async def test_a_restricted_user_gets_the_visible_rows_in_order():
    async with single_node(ORDERED) as cluster:
        await add(cluster, 0, 9)
        await values(cluster, "MATCH (s:Step) WHERE s.i % 2 = 1 SET s:Secret")
        client = client_of(denying(("traverse", "nodes", "Secret")))
        for read in READS:
            found = await values(cluster, read, client=client)
            assert found == stored_order(read, [0, 2, 4, 6, 8]), read


async def test_the_open_ends_of_shortest_paths_come_in_the_order_of_their_scan():
    paths = "MATCH (p:Plan) MATCH shortestPath((p)-[*]->(s:Step)) RETURN s.i"
    async with single_node(ORDERED) as cluster:
        await add(cluster, 0, 19)
        assert await values(cluster, paths) == list(range(20))
