"""Tests that pages of SKIP and LIMIT agree on all servers, in all cache modes and plans."""

import asyncio
import math
from contextlib import nullcontext
from dataclasses import replace
from itertools import cycle

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig, StorageConfig
from cluster_core.coordinator.derived import cache_upkeep
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher import engine
from cluster_core.cypher.notifications import UNSTABLE_PAGE
from cluster_core.cypher.planner import patterns
from cluster_core.cypher.runtime.operators import paging
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.town import STORAGES, plan_of, resample, rows_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.forced_sharding import forced_sharding
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import settle

CONFIG = ClusterConfig(partition_count=3, replication_factor=1)
ADD = """
UNWIND range($first, $first + 7) AS i CREATE (n:N {i: i, k: i % 3, s: 's' + i % 7})
WITH n MATCH (m:N) WHERE m.i IN [n.i - 1, n.i / 2] CREATE (n)-[:R {w: 100 * n.i + m.i}]->(m)
"""
HOP = "MATCH (a:N)-[r:R]->(b) "
STATEMENTS = [
    HOP + "RETURN a.i, b.i @",
    "MATCH (n:N) WHERE n.s > 's0' RETURN n.i @",
    "MATCH (n:N) RETURN DISTINCT n.s @",
    "MATCH (n:N) RETURN n.i @",
    "MATCH ()-[r:R]->() RETURN r.w @",
    "MATCH (n:N) RETURN n.i ORDER BY n.k DESC @",
    "MATCH (n:N) RETURN n.i ORDER BY n.k @",
    "MATCH (n:N) RETURN n.i ORDER BY n.s @",
    HOP + "RETURN b.s, count(*) @",
    HOP + "WITH b, count(*) AS c RETURN b.i ORDER BY c @",
    HOP + "WHERE r.w > 300 RETURN a.i, b.i @",
    "MATCH (n:N) WHERE n.i IN range(20, 3, -1) RETURN DISTINCT n.s @",
    "MATCH ()-[r:R]->(b) RETURN DISTINCT b.s @",
    "MATCH (:N {i: 5})--(b) RETURN b.i @",
    "MATCH (n) WITH n @ RETURN n.i",
    "MATCH (n:N) WHERE n.k IN [2, 0] RETURN n.i @",
    "MATCH (n:N) WHERE n.k > 0 RETURN n.i @",
    "MATCH (n:N) WHERE n.i IN range(20, 3, -1) RETURN n.i @",
    "MATCH (a)-[r]-(b) RETURN a.i, r.w @",
    "MATCH (a)-->() RETURN a.i @",
    "MATCH (a:N)-->(b:Odd) MATCH (b)<--(c) RETURN a.i, b.i, c.i @",
    "MATCH (a:N), (b:Odd) WHERE a.s = b.s RETURN a.i, b.i @",
    "MATCH p = (:Odd)-[*1..2]->() RETURN [n IN nodes(p) | n.i] @",
    "MATCH (:Odd) OPTIONAL MATCH (:N {i: 9})-[r*0..2]->(:Odd) RETURN [e IN r | e.w] @",
    "MATCH (:Odd) ((x)-->(y)){1,2} () RETURN [n IN x + y | n.i] @",
    "MATCH (a:N) OPTIONAL MATCH (a)<--(b:Odd) RETURN a.i, b.i @",
    "OPTIONAL MATCH (a:N) RETURN a.i @",
    HOP + "RETURN DISTINCT b.s, a.k @",
    HOP + "WITH DISTINCT a, b.k AS k @ RETURN a.i, k",
    HOP + "WITH DISTINCT b MATCH (b)-->(c) RETURN b.i, c.i @",
    HOP + "WITH r.w AS w, b.k AS k WHERE w > 300 RETURN w ORDER BY k @",
    HOP + "WITH r.w AS w UNWIND [2, 1] AS k MATCH (c:Odd {k: k, s: 's1'}) RETURN w, c.i @",
    "MATCH (a:N) WITH a ORDER BY a.s MATCH (a)--(b) RETURN a.i, b.i @",
    "MATCH (a:N) WITH collect(a) AS nodes UNWIND nodes AS n RETURN n.i @",
    "MATCH (a:N) WITH max(a.i) AS top MATCH (n:N) RETURN top, n.i @",
    "MATCH (a:N) CALL (a) { MATCH (a)--(b) RETURN b } RETURN a.i, b.i @",
    "MATCH (a:N {i: 5}) CALL (a) { MATCH (a)--()--(b) RETURN b @ } RETURN b.i",
    "CALL { MATCH (n:N) RETURN n.i AS i UNION MATCH ()-[r]->() RETURN r.w AS i } RETURN i @",
    "UNWIND COLLECT { MATCH (n:N) RETURN n.i @ } AS i RETURN i",
    "UNWIND [2, 0, 1] AS k MATCH (n:N {k: k}) RETURN DISTINCT k, n.s @",
]
COSTLY = [pytest.mark.slow, pytest.mark.full]


@pytest.mark.simulation
@pytest.mark.parametrize(
    ("mode", "statements"),
    [
        (nullcontext, STATEMENTS[:1]),
        pytest.param(nullcontext, STATEMENTS, marks=COSTLY),
        pytest.param(forced_sharding, STATEMENTS, marks=COSTLY),
    ],
)
def test_pages_agree_whichever_server_cache_and_plan_reads_them(mode, statements):
    async def scenario(world):
        servers = cycle(world.nodes)

        async def rows(text, window="", **parameters):
            text = text.replace("@", window)
            return await next(servers).ask(lambda it: rows_of(it, text, **parameters))

        async def check(text):
            expected = await rows(text, "SKIP 0")
            assert sorted(map(repr, expected)) == sorted(map(repr, await rows(text))), text
            size = len(expected) // 3 + 1
            for cost_min, is_led in (0, True), (0, False), (math.inf, True), (math.inf, False):
                with pytest.MonkeyPatch.context() as patch:
                    patch.setattr(cache_access, "CACHED_COST_MIN", cost_min)
                    patch.setattr(engine, "_programs", engine._ProgramCache())
                    patch.setattr(patterns.GraphPlanner, "_first", 2)
                    if not is_led:
                        patch.setattr(patterns.GraphPlanner, "_scans_leader", lambda *_: False)
                    for skip in range(0, len(expected), size):
                        page = await rows(text, f"SKIP $skip LIMIT {size}", skip=skip)
                        assert page == expected[skip : skip + size], (text, cost_min, is_led)
                    if "CALL" not in text and "COLLECT" not in text:
                        assert await rows(text, f"LIMIT {size}") == expected[:size], text

        await settle(world)
        await rows("CREATE INDEX FOR (n:N) ON (n.k)")
        await rows("CREATE CONSTRAINT FOR (n:N) REQUIRE n.i IS UNIQUE")
        for first in range(0, 24, 8):  # each cache gets another base and tail
            await rows(ADD, first=first)
            await rows("MATCH (n:N) RETURN max(n.i)")
        await rows("MATCH (n:N) WHERE n.i % 2 = 1 SET n:Odd")
        await rows("MATCH (n:N {i: 2}) DETACH DELETE n")
        for text in statements:
            await check(text)

    with mode(), eager_cache(patience_s=30):
        play(0, scenario, nodes=3, config=CONFIG)


@pytest.mark.simulation
@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize(
    ("database", "cache_bytes", "mode"),
    [("neo4j", 1, nullcontext), ("second", 1, nullcontext), ("second", 1 << 20, forced_sharding)],
)
def test_pages_agree_after_eviction_and_reopening(database, cache_bytes, mode, monkeypatch):
    async def scenario(world):
        async def rows(server, text, window="", **parameters):
            text = text.replace("@", window)
            return await server.ask(lambda it: rows_of(it.database(database), text, **parameters))

        async def check():
            for text in STATEMENTS[:6]:
                with monkeypatch.context() as patch:
                    patch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
                    expected = await rows(first, text, "SKIP 0")
                pages = zip(world.nodes, ["LIMIT 3", "SKIP 3 LIMIT 3", "SKIP 6"], strict=True)
                found = [row for server, page in pages for row in await rows(server, text, page)]
                assert found == expected, text

        await settle(world)
        first = world.nodes[0]
        await first.ask(lambda it: it.create_database("second", 5))
        for start in 0, 8:
            await rows(first, ADD, first=start)
            await check()
        await asyncio.sleep(2 * cache_upkeep.RARE_LOOK_S + 2)
        await first.crash()
        await settle(world)
        await rows(first, ADD, first=16)
        await check()
        metrics = first.cluster.node.column_metrics
        assert metrics.reopenings == 1
        before = metrics.read_bytes
        await check()
        assert cache_bytes > 1 or first.cluster.node.column_metrics.read_bytes > before

    monkeypatch.setattr(cache_upkeep, "SAVE_S", 1.0)
    config = replace(CONFIG, storage=StorageConfig(column_cache_bytes_max=cache_bytes))
    with mode(), eager_cache(patience_s=30):
        play(0, scenario, nodes=3, config=config)


@pytest.mark.simulation
@pytest.mark.parametrize("mode", [nullcontext, forced_sharding])
def test_a_first_page_has_the_order_of_later_ones_or_a_warning(mode, monkeypatch):
    async def scenario(world):
        async def run(text):
            return await world.nodes[0].ask(lambda cluster: cluster.execute_cypher(text))

        await settle(world)
        await run("CREATE (a:N) WITH a UNWIND range(1, 30) AS i CREATE (a)-[:R]->({i: i})")
        text = "MATCH (a:N)-->(b), (a)-->(c) WHERE b.i <> c.i RETURN b.i, c.i"
        expected, first = await run(f"{text} SKIP 0 LIMIT 50"), await run(f"{text} LIMIT 50")
        assert (first.rows, first.notifications) == (expected.rows, ())
        monkeypatch.setattr(paging, "_first_work_max", lambda _: 0)
        first = await run(f"{text} LIMIT 50")
        assert (len(first.rows), list(first.notifications)) == (50, [UNSTABLE_PAGE])

    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    with mode(), eager_cache(patience_s=30):
        play(0, scenario, nodes=3, config=CONFIG)


@pytest.fixture(params=STORAGES)
async def ring(request, patient_statements):
    """A ring of 2,000 nodes whose texts exceed the memory of a statement."""
    limits = LimitConfig(cypher_memory_bytes_max=4 << 20)
    async with single_node(replace(CONFIG, storage=STORAGES[request.param], limits=limits)) as node:
        await rows_of(node, "CREATE CONSTRAINT FOR (n:N) REQUIRE n.i IS UNIQUE")
        each = "UNWIND range(0, 1999) AS i CALL (i) {{ {} }} IN TRANSACTIONS OF 100 ROWS"
        await rows_of(node, each.format("CREATE (:N {i: i, text: $text + i})"), text="x" * 3_000)
        link = "MATCH (a:N {i: i}), (b:N {i: (i + 1) % 2000}) CREATE (a)-[:R]->(b), (a)-[:R]->(b)"
        await rows_of(node, each.format(link))
        await resample(node)
        yield node


@pytest.mark.slow
@pytest.mark.full
async def test_a_page_stops_early_and_holds_no_skipped_rows(ring):
    for match in "MATCH (a:N)", HOP, "MATCH (a:N)-->()-->()-->()":
        first = await ring.execute_cypher(f"{match} RETURN a.text SKIP 0 LIMIT 5")
        assert first.scanned < 1_000, match
        plain = await ring.execute_cypher(f"{match} RETURN a.text LIMIT 5")
        assert (plain.rows, plain.scanned < 1_000) == (first.rows, True), match
        deep = await ring.execute_cypher(f"{match} RETURN a.text SKIP 1990 LIMIT 5")
        assert (len(first.rows), len(deep.rows), deep.notifications) == (5, 5, ()), match
    for text in (
        "MATCH (:N {i: 0})-[*..60]->(b) RETURN b.i LIMIT 5",
        "MATCH (:N {i: 0}) UNWIND range(1, 10000000000) AS i WITH i WHERE i < 6 RETURN i LIMIT 5",
        "MATCH (:N {i: 0}) UNWIND range(5000, 0, -1) AS i WITH i WHERE 1 / i = 0 RETURN i LIMIT 5",
    ):
        result = await ring.execute_cypher(text)
        assert (len(result.rows), list(result.notifications)) == (5, [UNSTABLE_PAGE]), text
    result = await ring.execute_cypher("MATCH (a:N) RETURN DISTINCT a.text SKIP 5 LIMIT 5")
    assert (len(result.rows), result.notifications) == (5, ())


@pytest.mark.slow
@pytest.mark.full
async def test_a_page_of_too_many_matches_succeeds_with_a_warning(ring, monkeypatch):
    monkeypatch.setattr(paging, "SURPLUS_WORK_MAX", 1_000)
    for text in (
        "MATCH (:N {i: 0})-[*..60]->(b) RETURN b.i SKIP 1 LIMIT 5",
        "MATCH (a:N {i: 0}) UNWIND range(1, 200000) AS i RETURN i SKIP 199995",
        HOP + "RETURN DISTINCT left(b.text, 1500) + b.i SKIP 5 LIMIT 5",
    ):
        result = await ring.execute_cypher(text)
        assert (len(result.rows), list(result.notifications)) == (5, [UNSTABLE_PAGE]), text


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize(
    ("limits", "key"),
    [
        (LimitConfig(query_scanned_max=6_000), "b.i % 7"),
        (LimitConfig(query_scanned_max=6_000), "b"),
        (LimitConfig(cypher_memory_bytes_max=2 << 20), "$text + b.i"),
    ],
)
async def test_a_page_of_distinct_rows_stops_before_a_limit(limits, key):
    async with single_node(replace(CONFIG, storage=STORAGES["store"], limits=limits)) as node:
        for first in range(0, 4_000, 200):
            pairs = "UNWIND range($first, $first + 199) AS i CREATE (:N)-[:R]->({i: i})"
            await rows_of(node, pairs, first=first)
        text, parameters = f"{HOP} RETURN DISTINCT {key}", {"text": "x" * 600}
        with pytest.raises(TooLarge):
            await node.execute_cypher(text, parameters)
        result = await node.execute_cypher(f"{text} SKIP 2 LIMIT 3", parameters)
        assert (len(result.rows), list(result.notifications)) == (3, [UNSTABLE_PAGE])


@pytest.mark.parametrize("storage", STORAGES)
async def test_a_page_gives_up_early_on_combinations_but_not_on_a_hub(
    storage, patient_statements, monkeypatch
):
    def counting(page, batch, end):
        nonlocal matches
        matches += len(batch)
        count(page, batch, end)

    matches, count = 0, paging.Page._count
    monkeypatch.setattr(paging.Page, "_count", counting)
    monkeypatch.setattr(paging, "_COMBINING_WORK", 1_000)
    async with single_node(replace(CONFIG, storage=STORAGES[storage])) as node:
        await rows_of(node, "UNWIND range(1, 9) AS k CREATE (:K {k: k})")
        await rows_of(node, "MATCH (a:K), (b:K) WHERE a.k < b.k CREATE (a)-[:KNOWS]->(b)")
        await rows_of(node, "CREATE (h:Hub) FOREACH (i IN range(1, 200) | CREATE (h)-[:R]->(:N))")
        await resample(node)
        for match, matches_max in (
            ("p = (:K {k: 1})-[:KNOWS*..12]-(:K {k: 2}) RETURN length(p)", 3_000),
            ("(a:N), (b:N), (c:N), (d:N) RETURN a, b, c, d", 600_000),
        ):
            matches = 0
            result = await node.execute_cypher(f"MATCH {match} SKIP 0 LIMIT 3")
            assert (len(result.rows), list(result.notifications)) == (3, [UNSTABLE_PAGE]), match
            assert matches < matches_max, match
        for match in "(:Hub)-[:R*]->(n)", "(:Hub)-->(n) UNWIND range(1, 20) AS i":
            result = await node.execute_cypher(f"MATCH {match} RETURN n SKIP 0 LIMIT 3")
            assert (len(result.rows), result.notifications) == (3, ()), match


async def test_lookups_subqueries_and_writes_keep_a_plain_limit():
    async with single_node(CONFIG) as node:
        await rows_of(node, "CREATE CONSTRAINT FOR (n:N) REQUIRE n.i IS UNIQUE")
        await rows_of(node, ADD, first=0)
        for text in (
            "MATCH (n:N {i: 1}) RETURN n LIMIT 1",
            "MATCH (n) WHERE elementId(n) = $id RETURN n LIMIT 1",
            f"CALL {{ {HOP} RETURN b LIMIT 2 }} RETURN b LIMIT 1",
            HOP + "WITH r LIMIT 2 DELETE r",
        ):
            names = {step.name for step in await plan_of(node, f"EXPLAIN {text}")}
            assert names & {"Limit", "Page", "Segments"} == {"Limit"}, text


async def test_defined_orders_stay_and_writes_get_the_same_pages():
    async with single_node(CONFIG) as node:
        await rows_of(node, ADD, first=0)
        for text in (
            "UNWIND [7, 6, 5, 4] AS i MATCH (n:N {i: i}) RETURN n.i",
            "MATCH (n:N) WITH n ORDER BY n.i DESC MATCH (n)-->() RETURN DISTINCT n.i",
            "MATCH (n:N {i: 7}) UNWIND range(n.i, 0, -1) AS i RETURN DISTINCT i",
            "CALL { MATCH (n:N) RETURN n ORDER BY n.i DESC } RETURN n.i",
        ):
            assert await rows_of(node, f"{text} SKIP 1 LIMIT 3") == [[6], [5], [4]], text
        page = HOP + "WITH r SKIP 3 LIMIT 4 {} RETURN r.w"
        expected = await rows_of(node, page.format(""))
        assert await rows_of(node, page.format("SET r.seen = true")) == expected
