"""Tests that shortest paths with a common end share one search, and that sharing changes none."""

import math
import random
from collections import Counter, defaultdict

import pytest
import pytest_asyncio

from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.cypher.runtime.cached import shortest_path as cached_paths
from cluster_core.cypher.runtime.cached.store import CachedStore
from cluster_core.cypher.runtime.paths import shortest_path
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

limit_batches = GraphView.limit_batches
pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("patient_statements"),
]

CHAIN = 300
TREE = 1_100
"""More than one batch of rows."""
NODES = 9


async def create(node, label, count, edges):
    await rows_of(
        node,
        f"""UNWIND range(0, $count - 1) AS i CREATE (n:{label} {{i: i}}) WITH collect(n) AS all
        UNWIND range(0, size($edges) - 1) AS k WITH k, $edges[k] AS edge, all
        WITH k, edge[2] AS w, all[edge[0]] AS a, all[edge[1]] AS b
        CREATE (a)-[:T {{k: k, w: w}}]->(b)""",
        count=count,
        edges=edges,
    )


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    limits = LimitConfig(cypher_memory_bytes_max=16 << 20)
    async with single_node(ClusterConfig(partition_count=4, limits=limits)) as node:
        await create(node, "Chain", CHAIN, [[i, i + 1, 0] for i in range(CHAIN - 1)])
        await create(node, "Tree", TREE, [[(i - 1) // 4, i, 0] for i in range(1, TREE)])
        yield node


@pytest.fixture(autouse=True)
def _on_the_store(monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", math.inf)


@pytest.fixture(params=[0, math.inf], ids=["cache", "store"])
def _on_either(request, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", request.param)


@pytest.fixture
def expanded(monkeypatch):
    """The number of nodes in each adjacency read."""
    sizes, expand = [], WriteOverlay.expand

    def counting(self, nodes, *arguments):
        sizes.append(len(nodes := list(nodes)))
        return expand(self, nodes, *arguments)

    monkeypatch.setattr(WriteOverlay, "expand", counting)
    return sizes


@pytest.mark.parametrize(
    ("pattern", "paths"),
    [
        ("shortestPath((a)-[*..2]-(b:Tree))", 20),
        ("shortestPath((b:Tree)-[*..2]-(a))", 20),
        ("allShortestPaths((a)-[*]->(b:Tree))", TREE - 1),
        ("ANY SHORTEST (b:Tree)<-[:T {w: 0}]-+(a)", TREE - 1),
        ("shortestPath((a)<-[*]-(b:Tree))", 0),
    ],
)
async def test_many_endpoints_need_few_reads(node, expanded, pattern, paths):
    statement = f"MATCH (a:Tree {{i: 0}}) MATCH p = {pattern} WHERE a <> b RETURN count(p)"
    assert await value_of(node, statement) == paths
    assert len(expanded) < 40


async def test_a_chain_is_walked_once(node, monkeypatch):
    steps, follow = [], shortest_path.Tree._follow
    monkeypatch.setattr(
        shortest_path.Tree, "_follow", lambda self, nodes: steps.append(1) or follow(self, nodes)
    )
    statement = """MATCH p = ANY SHORTEST (:Chain {i: 0})-[:T]->+(b:Chain)
        RETURN b.i, length(p), endNode(last(relationships(p))) = b"""
    assert sorted(await rows_of(node, statement)) == [[i, i, True] for i in range(1, CHAIN)]
    assert len(steps) < 3 * CHAIN  # the search for a cycle through the start walks it again


@pytest.mark.parametrize("ends", [[TREE - 1], [TREE - 1, TREE - 100]])
async def test_a_few_pairs_are_searched_from_both_ends(node, expanded, ends):
    statement = """MATCH (a:Tree {i: 0}), (b:Tree) WHERE b.i IN $ends
        MATCH p = shortestPath((a)-[*]->(b)) RETURN count(p)"""
    assert await value_of(node, statement, ends=ends) == len(ends)
    assert sum(expanded) < TREE / 10


@pytest.mark.usefixtures("_on_either")
async def test_trees_of_many_sources_stay_within_the_memory_limit(node, monkeypatch):
    """Each source occurs three times and each target once. All trees together take over 16 MiB."""
    statement = """MATCH (a:Tree) WHERE a.i < 360 UNWIND range(0, 2) AS k
        MATCH (b:Tree {i: 1 + 3 * a.i + k}) WITH a, b
        MATCH p = shortestPath((a)-[*]-(b)) RETURN count(p)"""
    monkeypatch.setattr(shortest_path, "_TREE_BYTES", 100_000)
    assert await value_of(node, statement) == 3 * 360


@pytest.mark.usefixtures("_on_either")
async def test_a_random_predicate_is_drawn_again_for_each_row(node):
    statement = """MATCH (a:Chain {i: 0}), (b:Chain {i: 1}) UNWIND range(1, 100) AS i
        MATCH p = ANY SHORTEST (a)-[r WHERE rand() < 0.5]->{1,2}(b) RETURN count(p)"""
    assert 0 < await value_of(node, statement) < 100


def trails(edges, start, arrow, most):
    """Yield the end and the edge numbers of every trail."""
    waiting = [(start, ())]
    while waiting:
        at, walked = waiting.pop()
        yield at, walked
        for k, (source, target, _) in enumerate(edges if len(walked) < most else ()):
            fars = {target} if source == at and arrow != "<-[]-" else set()
            fars |= {source} if target == at and arrow != "-[]->" else set()
            waiting += [(far, (*walked, k)) for far in fars if k not in walked]


@pytest.mark.parametrize("seed", range(14))
async def test_shared_searches_agree_with_brute_force(node, monkeypatch, seed):
    chance = random.Random(seed)
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", math.inf if seed < 12 else 0)
    if seed % 2:  # levels of several batches, output in several batches, and evictions
        monkeypatch.setattr(shortest_path, "BATCH", 2)
        monkeypatch.setattr(shortest_path, "_IDLE_MEMORY_SHARE", 1 / 2_000)
    if seed % 3 == 0:  # shared trees grow slowly, so most rows meet them halfway
        monkeypatch.setattr(shortest_path, "READ_WORK", 0)
    edges = [[*chance.choices(range(NODES), k=2), chance.randrange(4)] for _ in range(14)]
    await create(node, label := f"G{seed}", NODES, edges)
    for _ in range(8):
        arrow = chance.choice(("-[]->", "<-[]-", "-[]-"))
        least, most = chance.choice((0, 1, 1, 2)), chance.choice((2, 3, 5))
        selector, by_row = chance.choice(("ANY", "ALL")), chance.random() < 0.4
        sources, targets = (chance.sample(range(NODES), chance.choice((1, 3, NODES))) for _ in "ab")
        asked = [[a, b, chance.choice((1, 3, 3))] for a in sources for b in targets] * 2
        chance.shuffle(asked)
        link = arrow.replace("[]", f"[r WHERE r.w <= {'w' if by_row else 2}]")
        statement = f"""UNWIND range(0, size($asked) - 1) AS n WITH n, $asked[n] AS it
            MATCH (a:{label} {{i: it[0]}}), (b:{label} {{i: it[1]}}) WITH n, a, b, it[2] AS w
            MATCH p = {selector} SHORTEST (a){link}{{{least},{most}}}(b)
            RETURN n, [r IN relationships(p) | r.k]"""
        found = defaultdict(list)
        for number, path in await rows_of(node, statement, asked=asked):
            found[number].append(tuple(path))
        from_source = {a: list(trails(edges, a, arrow, most)) for a in sources}
        for number, (a, b, heaviest) in enumerate(asked):
            fitting = [
                path
                for end, path in from_source[a]
                if end == b and len(path) >= least
                if all(edges[k][2] <= (heaviest if by_row else 2) for k in path)
            ]
            shortest = [path for path in fitting if len(path) == min(map(len, fitting))]
            context = (statement, a, b, heaviest)
            if selector == "ALL":
                assert Counter(found[number]) == Counter(shortest), context
            else:
                assert len(found[number]) == min(1, len(shortest)), context
                assert set(found[number]) <= set(shortest), context


@pytest.mark.usefixtures("_on_either")
@pytest.mark.parametrize("function", ["shortestPath", "allShortestPaths"])
@pytest.mark.parametrize(
    ("others", "condition", "lengths"),
    [
        ("(a)-[x]->()", "true", [2, 2]),
        ("(a)-[x]->()", "NOT x IN relationships(p)", [2, 3]),
        ("(a)-[*1..2]->()", "true", [2] * 5),
        ("(a)-[x]->(), (a)-[y]->()", "true", [2, 2]),
        ("q = shortestPath((a)-[*]-(b))", "true", [2]),
        ("q = allShortestPaths((a)-[*]-(b))", "length(q) = 2", [2]),
    ],
)
async def test_a_path_may_use_the_relationships_of_other_patterns(
    node, function, others, condition, lengths
):
    """The way from 0 to 3 shares its first step with that to 2, and has a detour."""
    edges = [[0, 1, 0], [1, 2, 0], [1, 3, 0], [0, 4, 0], [4, 5, 0], [5, 3, 0]]
    if not await value_of(node, "RETURN EXISTS { (:Fork) }"):
        await create(node, "Fork", 6, edges)
    path = f"p = {function}((a)-[*]-(c))"
    for patterns in (f"{others}, {path}", f"{path}, {others}"):
        statement = f"""MATCH (a:Fork {{i: 0}}), (b:Fork {{i: 2}}), (c:Fork {{i: 3}}), {patterns}
            WHERE {condition} RETURN length(p) ORDER BY length(p)"""
        assert await rows_of(node, statement) == [[length] for length in lengths]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
async def test_a_search_on_arrays_finds_a_path_as_short_as_one_on_objects(node, monkeypatch, seed):
    dice, label, searches = random.Random(seed), f"Arrays{seed}", []
    edges = [[dice.randrange(30), dice.randrange(30), dice.randrange(4)] for _ in range(55)]
    await create(node, label, 30, edges)
    meet = cached_paths.meet
    monkeypatch.setattr(cached_paths, "meet", lambda *it: searches.append(1) or meet(*it))
    if seed:
        monkeypatch.setattr(GraphView, "limit_batches", lambda view, _: limit_batches(view, 2))
    lengths = set()
    for _ in range(60):
        hop = dice.choice(["-[*]-", "-[*]->", "<-[:T*]-", "-[*0..3]-", "-[* {w: 1}]-"])
        where = dice.choice(["true", "all(r IN relationships(p) WHERE r.w <> a.i % 4)"])
        statement = f"""MATCH (a:{label} {{i: $a}}), (b:{label} {{i: $b}})
            MATCH p = shortestPath((a){hop}(b)) WHERE {where}
            RETURN length(p), nodes(p)[0] = a AND last(nodes(p)) = b AND {where} AND all(
                i IN range(0, length(p) - 1) WHERE
                nodes(p)[i] IN [startNode(relationships(p)[i]), endNode(relationships(p)[i])])"""
        ends, results = dict(zip("ab", dice.sample(range(30), 2), strict=True)), []
        for cost in (0, math.inf):
            monkeypatch.setattr(cache_access, "CACHED_COST_MIN", cost)
            results.append(await rows_of(node, statement, **ends))
        assert results[0] == results[1], f"{statement} with {ends}"
        assert all(is_valid for _, is_valid in results[0])
        lengths.update(length for length, _ in results[0])
    assert len(searches) == 60
    assert lengths >= {1, 2, 3, 4}


async def test_a_predicate_need_not_hold_for_a_relationship_that_leads_back(node, monkeypatch):
    await create(node, "Loop", 2, [[0, 0, 0], [0, 1, 1]])
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    statement = """MATCH (a:Loop {i: 0}), (b:Loop {i: 1}) MATCH p = shortestPath((a)-[*]->(b))
        WHERE all(r IN relationships(p) WHERE 1 / r.w > 0) RETURN length(p)"""
    assert await value_of(node, statement) == 1


@pytest.mark.slow
async def test_predicates_read_many_relationships_from_the_cache(node, monkeypatch):
    await create(node, "Star", 102, [[0, 1 + i // 2, i % 2] for i in range(200)] + [[7, 101, 1]])
    loaded, load = [], CachedStore.load
    monkeypatch.setattr(CachedStore, "load", lambda it, some: loaded.extend(some) or load(it, some))
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    statement = """MATCH (a:Star {i: 0}), (b:Star {i: 101}) MATCH p = allShortestPaths((a)-[*]->(b))
        WHERE all(r IN relationships(p) WHERE r.w = 1) RETURN [r IN relationships(p) | r.k]"""
    assert await value_of(node, statement) == [13, 200]
    assert len(loaded) < 10
