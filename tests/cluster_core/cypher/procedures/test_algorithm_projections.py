"""Tests of when the ``algo.*`` procedures reuse a subgraph that the column cache has kept."""

import gc
import weakref

import pytest

from cluster_core.algorithms import graph
from cluster_core.columns.files.data_file import NoRoom
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution import store
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.procedures.algo import from_cache
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node

GRAPH = """CREATE (a:A {i: 1}), (b:A {i: 2}), (c:B {i: 3}), (:A {i: 4}), (x:X {i: 5}),
    (a)-[:R {i: 1, w: 1}]->(b), (a)-[:S {i: 2, w: 2}]->(c), (a)-[:R {i: 3}]->(c),
    (b)-[:R {i: 4, w: 1}]->(a), (c)-[:T {i: 5, w: 1}]->(a), (a)-[:R {i: 6, w: 1}]->(x)"""
PLAIN = {"nodeLabels": ["A", "B"], "relationshipTypes": ["R", "S"]}
WEIGHTED = PLAIN | {"relationshipWeightProperty": "w", "defaultWeight": 3}
RANKS = "CALL algo.pageRank($config) YIELD node, score RETURN node.i, score"
PATHS = """MATCH (n {i: 2}) CALL algo.dijkstra(apoc.map.merge($config, {sourceNode: n}))
    YIELD path RETURN [it IN relationships(path) | it.i]"""


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 30)
    monkeypatch.setattr(from_cache, "VECTOR_ROWS", 2)
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows_of(node, "CREATE INDEX FOR ()-[r:S]->() ON r.i")  # the type may become empty
        await rows_of(node, GRAPH)
        yield node


@pytest.fixture
def projected(monkeypatch):
    """Weak references to the subgraphs that have been read from the cache."""
    subgraphs, project = [], from_cache._project

    async def recorded(*arguments):
        projection = await project(*arguments)
        subgraphs.append(weakref.ref(projection.subgraph))
        return projection

    monkeypatch.setattr(from_cache, "_project", recorded)
    return subgraphs


async def checked_rows(node, statement, config):
    """Run a statement on the cache, and compare its rows with those from the store."""
    rows = await rows_of(node, statement, config=config)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(store.SnapshotStore, "wants_columns", lambda *_: False)
        assert rows == await rows_of(node, statement, config=config)
    return rows


async def test_algorithms_share_a_subgraph_and_sort_it_once(node, projected, monkeypatch):
    calls = [(f"CALL algo.{it}($config)", PLAIN) for it in ("scc", "louvain", "wcc")]
    for orientation in ("NATURAL", "REVERSE", "UNDIRECTED"):
        calls += [(it, PLAIN | {"orientation": orientation}) for it in (RANKS, PATHS)]
    calls.append((RANKS, PLAIN | {"dampingFactor": 0.3}))
    results = [await checked_rows(node, *it) for it in calls]
    monkeypatch.setattr(graph, "pair_keys", None)
    for (statement, config), rows in zip(calls, results, strict=True):
        assert "louvain" in statement or await rows_of(node, statement, config=config) == rows
    assert len(projected) == 2  # paths need the ids of relationships too


async def test_each_selection_has_its_own_subgraph(node, projected):
    others = {"nodeLabels": "A"}, {"relationshipTypes": "R"}, {"defaultWeight": 9}
    configs = [{}, PLAIN, WEIGHTED, *(WEIGHTED | it for it in others)]
    for config in configs * 2:
        await checked_rows(node, RANKS, config)
    assert len(projected) == len(configs)


@pytest.mark.parametrize("config", [PLAIN, WEIGHTED])
async def test_other_writes_keep_the_subgraph(node, projected, config):
    before = await checked_rows(node, RANKS, config)
    for change in (
        "CALL algo.pageRank($config) YIELD node, score SET node.score = score",
        "MATCH (n:A {i: 1}) SET n:B:X REMOVE n:A",
        "MATCH ()-[r]->() SET r.other = 1",
        "MATCH ()-[r]->() WHERE r.i IN [5, 6] SET r.w = 'unselected'",
        "MATCH (a {i: 1}), (b {i: 2}) CREATE (a)-[:U]->(b), (a)-[:R]->(:X)-[:R]->(b)",
        "MATCH ()-[r:T]->() DELETE r",
        "MATCH (x {i: 5}) WHERE x:X DETACH DELETE x",
        *(["MATCH ()-[r]->() SET r.w = 7"] if config is PLAIN else []),
    ):
        await rows_of(node, change, config=config)
        assert await checked_rows(node, RANKS, config) == before
        assert len(projected) == 1, change


@pytest.mark.parametrize(
    "change",
    [
        "CREATE (:B {i: 6})",
        "MATCH (n {i: 4}) DELETE n",
        "MATCH (n {i: 5}) SET n:B",
        "MATCH (n {i: 2}) REMOVE n:A",
        "MATCH (n {i: 2}) DETACH DELETE n",
        "MATCH (a {i: 3}), (b {i: 4}) CREATE (a)-[:S]->(b)",
        "MATCH ()-[r {i: 2}]->() DELETE r",
        "MATCH ()-[r {i: 2}]->() SET r.w = 5",
        "MATCH ()-[r {i: 2}]->() SET r.w = 1e-323",  # the bits of the integer 2
        "MATCH ()-[r {i: 2}]->() REMOVE r.w",
        "MATCH ()-[r {i: 3}]->() SET r.w = 0",
    ],
)
async def test_a_change_is_seen_by_later_snapshots_only(node, projected, change):
    earlier = node.begin_cypher(read_only=True)
    before = (await earlier.run(RANKS, {"config": WEIGHTED})).rows
    await rows_of(node, "MATCH (n) SET n.other = 1")
    await rows_of(node, change)
    after = await checked_rows(node, RANKS, WEIGHTED)
    assert after != before
    assert (await earlier.run(RANKS, {"config": WEIGHTED})).rows == before
    earlier.rollback()
    assert await checked_rows(node, RANKS, WEIGHTED) == after
    assert len(projected) == 3  # the earlier snapshot has not displaced the later one's subgraph


async def test_an_earlier_snapshot_reuses_the_subgraph(node, projected):
    earlier = node.begin_cypher(read_only=True)
    before = (await earlier.run(RANKS, {"config": PLAIN})).rows
    await rows_of(node, "CREATE (:X)")
    assert await checked_rows(node, RANKS, PLAIN) == before
    await rows_of(node, "CREATE (:A)")
    await rows_of(node, "MATCH (n) RETURN sum(n.i)")
    assert (await earlier.run(RANKS, {"config": PLAIN})).rows == before
    earlier.rollback()
    assert len(projected) == 1


async def test_a_path_has_the_relationship_that_replaced_an_equal_one(node):
    assert [[4]] in await checked_rows(node, PATHS, WEIGHTED)
    await rows_of(node, "MATCH (a)-[r {i: 4}]->(b) DELETE r CREATE (a)-[:R {i: 9, w: 1}]->(b)")
    assert [[9]] in await checked_rows(node, PATHS, WEIGHTED)


async def test_a_weight_that_has_become_bad_is_refused(node):
    await checked_rows(node, RANKS, WEIGHTED)
    await rows_of(node, "MATCH ()-[r {i: 1}]->() SET r.w = true")
    for _ in range(2):
        with pytest.raises(CypherError, match="not a number"):
            await rows_of(node, RANKS, config=WEIGHTED)


async def test_a_subgraph_counts_toward_the_budget_and_is_evicted(node, projected):
    cache = node.node.default.statements.columns
    await rows_of(node, "MATCH (n) RETURN count(n)")
    await cache._deriving
    cache.latest.shrink(0)  # the records, which no algorithm reads
    await rows_of(node, "CALL algo.wcc() YIELD componentId")
    without_layout = cache.latest.size_bytes
    await rows_of(node, "CALL algo.scc() YIELD componentId")
    assert cache.latest.fixed_bytes < without_layout < cache.latest.size_bytes

    cache.budget.bytes_max = without_layout
    for _ in range(2):
        await rows_of(node, "CALL algo.scc() YIELD componentId")
        assert cache.latest.size_bytes == without_layout
    assert len(projected) == 2

    cache.budget.bytes_max = 1
    await rows_of(node, "CALL algo.scc() YIELD componentId")
    gc.collect()
    assert [it() for it in projected] == [None] * 3


@pytest.mark.parametrize("rest", ["", "SET node.rank = score "])
async def test_an_algorithm_reads_the_store_if_the_cache_has_no_room(node, monkeypatch, rest):
    async def refuse(*_):
        raise NoRoom("no memory")

    monkeypatch.setattr(GraphView, "hold_edges", refuse)
    assert len(await checked_rows(node, RANKS.replace("RETURN", rest + "RETURN"), PLAIN)) == 4
    assert node.node.column_metrics.misses > 0
