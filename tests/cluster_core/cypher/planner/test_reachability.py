"""Tests that a pattern whose duplicates do not matter is searched, and still matches trails.

``KOTOBA_DIFFERENTIAL_SEEDS=1000`` runs more seeds.
"""

import math
from random import Random

import pytest
import pytest_asyncio

from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.runtime.cached.var_length import CachedReach
from tests.cluster_core.cypher.path_patterns import Pattern, random_edges
from tests.cluster_core.cypher.runtime.test_path_patterns_differential import SEEDS, create
from tests.cluster_core.cypher.town import STORAGES, plan_of, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

RUNGS = 36
"""A ladder has two nodes on each rung, which both lead to both of the next: 2**35 paths."""
BELOW = 2 * (RUNGS - 1)


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def ladder(request):
    config = ClusterConfig(partition_count=2, storage=STORAGES[request.param])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", 0)
        async with single_node(config) as node:
            await rows_of(
                node,
                """UNWIND range(0, $rungs - 1) AS rung UNWIND [0, 1] AS side
                CREATE (:N {rung: rung, side: side})""",
                rungs=RUNGS,
            )
            for parity, kind in enumerate("TU"):
                await rows_of(
                    node,
                    f"""MATCH (a:N), (b:N {{rung: a.rung + 1}}) WHERE a.rung % 2 = {parity}
                    CREATE (a)-[:{kind} {{open: b.rung < 33}}]->(b)""",
                )
            yield node


TOP = "MATCH (a:N {rung: 0, side: 0}) WITH a"
COUNT = "RETURN count(DISTINCT b)"


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        (f"OPTIONAL MATCH (a)-[*]->(b) {COUNT}", BELOW),
        (f"MATCH (a)-[* {{open: true}}]->(b) {COUNT}", 64),
        (f"MATCH (a)-[r* {{open: true}}]-(b) {COUNT}", 66),
        (f"MATCH (a) ((:N)-->(:N))+ (b) {COUNT}", BELOW),
        (f"MATCH (a) ((x:N)--(y:N) WHERE x.rung < y.rung)+ (b) {COUNT}", BELOW),
        (f"MATCH (a) (()-[:T]->()-[:U]->())+ (b) {COUNT}", RUNGS - 2),
        (f"MATCH p = (a)-[*]->(b) WHERE all(n IN nodes(p) WHERE n.rung < 34) {COUNT}", 66),
        (f"MATCH (a)-[*3..]->(b) {COUNT}", BELOW - 4),
        (f"MATCH (a)-->()-[*]->(b) {COUNT}", BELOW - 2),
        (f"MATCH p = (a)-[*]->(b) WITH * WHERE b.side = 1 ORDER BY b.rung {COUNT}", BELOW // 2),
        (f"MATCH (a)-[*]->(c) OPTIONAL MATCH (c)-->(b) UNWIND [1, 2] AS i {COUNT}", BELOW - 2),
        (f"CALL (a) {{ MATCH (a)-[*]->(b) RETURN b }} {COUNT}", BELOW),
        (f"MATCH (a)-[*]->(b) CALL (b) {{ MATCH (b)--() RETURN count(*) AS n }} {COUNT}", BELOW),
        ("MATCH (a)-[*]->(b) WITH b.rung AS rung RETURN size(collect(DISTINCT rung))", RUNGS - 1),
        ("CALL (a) { MATCH (a)-[*]->(b) RETURN b UNION RETURN a AS b } RETURN count(*)", BELOW + 1),
        ("RETURN EXISTS { MATCH (a)-[*]->(b) WITH b WHERE b.rung < 0 RETURN b }", False),
        ("RETURN COUNT { MATCH (a)-[* {open: true}]->(b) RETURN DISTINCT b }", 64),
        ("MATCH p = (a)-[*]->(b) WITH b, min(length(p)) AS d RETURN sum(d)", RUNGS * (RUNGS - 1)),
        ("OPTIONAL MATCH (a)-[r*]-(a) WITH size(r) AS d RETURN min(d)", 4),
        ("MATCH (a)-[*]->(b) SET b.seen = true, b:Seen RETURN count(DISTINCT b)", BELOW),
    ],
)
async def test_the_paths_of_a_ladder_are_not_enumerated(ladder, rest, expected):
    assert await value_of(ladder, f"{TOP} {rest}") == expected


@pytest.mark.parametrize(
    ("rest", "is_searched"),
    [
        ("DETACH DELETE b", True),
        ("SET b.visits = b.visits + 1", False),
        ("CREATE (b)-[:V]->()", False),
        ("WITH b LIMIT 3 RETURN DISTINCT b", False),
        ("WITH b, rand() AS x RETURN DISTINCT x", False),
        ("RETURN DISTINCT COLLECT { RETURN rand() }", False),
        ("WITH b, count(*) AS n RETURN DISTINCT n", False),
        ("RETURN max(length(p))", False),
        ("RETURN min(-length(p))", False),
        ("RETURN min(p)", False),
        ("WITH DISTINCT b, p RETURN min(length(p))", False),
        ("WITH length(p) AS d WHERE d > 2 RETURN min(d)", False),
        ("WITH b, p MATCH (c {rung: length(p)}) RETURN DISTINCT c", False),
    ],
)
async def test_paths_are_enumerated_where_each_matters(ladder, rest, is_searched):
    steps = await plan_of(ladder, f"EXPLAIN {TOP} MATCH p = (a)-[*]->(b) {rest}")
    assert ("Reach" if is_searched else "Trails") in [step.name for step in steps]


async def check(node, pattern, form):
    """Compare the ends of the matches, and their least lengths, with brute force."""
    matches = [it for same in pattern.partitions().values() for it in same]
    ends, least = ", ".join(f"{it}.k AS k{i}" for i, it in enumerate(pattern.nodes)), {}
    for match in filter(pattern.after.holds, matches):
        least.setdefault(tuple(match[it] for it in pattern.nodes), len(match["p"]))
    match_clauses = pattern.text.rpartition(" RETURN ")[0]
    if form == 0:
        rest, expected = f"RETURN DISTINCT {ends}", set(least)
    elif form == 1:
        rest, expected = f"RETURN {ends}, min(length(p))", {(*k, v) for k, v in least.items()}
    else:
        rest = f"RETURN count(DISTINCT {pattern.nodes[-1]})"
        expected = {(len({key[-1] for key in least}),)}
    statement = f"{match_clauses} {rest}"
    assert sorted(map(tuple, await rows_of(node, statement))) == sorted(expected), statement
    return any("Reach" in step.name for step in await plan_of(node, f"EXPLAIN {statement}"))


async def compare_searches(node, random):
    """Return the number of statements that were planned as searches."""
    await create(node, edges := random_edges(random))
    searched = 0
    for index in range(60):
        pattern = Pattern(random, edges, selects=False, for_search=True)
        searched += await check(node, pattern, index % 3)
    return searched


@pytest.mark.slow
@pytest.mark.parametrize("storage", STORAGES)
@pytest.mark.parametrize("seed", range(SEEDS))
async def test_searches_agree_with_brute_force(seed, storage, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    random = Random(f"reach {seed} {storage}")
    async with single_node(ClusterConfig(partition_count=2, storage=STORAGES[storage])) as node:
        assert await compare_searches(node, random) > 10


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEEDS))
async def test_cycles_on_arrays_agree_with_those_of_single_rows(seed, monkeypatch):
    random, found, cycles = Random(seed), set(), CachedReach._cycles
    edges = [[random.randrange(40), random.randrange(40)] for _ in range(30)]
    for length in range(1, 8):  # a ring of each length, with a node that only leads to it
        first = 32 + 8 * length
        edges += [[first + it, first + (it + 1) % length] for it in range(length)]
        edges += [[first + 7, first], [first, random.randrange(40)]]

    async def recorded(*arguments):
        found.update((lengths := await cycles(*arguments)).tolist())
        return lengths

    monkeypatch.setattr(CachedReach, "_cycles", recorded)
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows_of(
            node,
            """UNWIND range(0, 95) AS k CREATE (n:N {k: k}) WITH collect(n) AS nodes
            UNWIND $edges AS edge WITH nodes[edge[0]] AS a, nodes[edge[1]] AS b
            CREATE (a)-[:T {w: a.k % 11}]->(b)""",
            edges=[random.sample(it, 2) for it in edges],
        )
        for most in ("1", "2", "3", "4", "5", "6", ""):
            before = random.choice(["", "", "-->()"])
            where = random.choice(["", "WHERE all(it IN r WHERE it.w <> a.k % 7)"])
            statement = f"""MATCH (a:N){before}-[r*1..{most}]-(b) {where}
                RETURN a.k AS a, b.k AS b, min(size(r)) ORDER BY a, b"""
            monkeypatch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
            expected = await rows_of(node, statement)
            with monkeypatch.context() as patch:
                patch.setattr(cache_access, "CACHED_COST_MIN", 0)
                patch.setattr(cache_access, "PATIENCE_S_MIN", 60)
                assert await rows_of(node, statement) == expected, statement
                patch.setattr(GraphView, "sizes", lambda *_: iter(lambda: 7, 0))
                assert await rows_of(node, statement) == expected, statement
    assert seed or found >= set(range(7))
