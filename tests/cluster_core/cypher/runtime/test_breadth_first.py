"""Tests of the operators and procedures that search the cache, against networkx and the store."""

import math
from collections import Counter
from itertools import pairwise, product
from random import Random

import networkx as nx
import pytest
import pytest_asyncio

from cluster_core.columns.primitives import dense_ids
from cluster_core.columns.reads.traversal import Traversal
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.runtime.cached import shortest_path
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.paths import distances, repeat, select_paths
from tests.cluster_core.cypher.town import plan_of, resample, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("patient_statements"),
]

NODES = 24
CHAIN = 200
TREE = 400
ARROWS = ("-[]->", "<-[]-", "-[]-")
KEYS = "[r IN relationships(p) | r.k]"
SEEDS = [0, *(pytest.param(it, marks=[pytest.mark.slow, pytest.mark.full]) for it in range(1, 6))]


async def connect(node, label, edges):
    statement = f"""UNWIND $edges AS edge
        MATCH (a:{label} {{i: edge[0]}}), (b:{label} {{i: edge[1]}})
        CREATE (a)-[:$(edge[3]) {{k: edge[2]}}]->(b)"""
    await rows_of(node, statement, edges=[[*edge, "TU"[edge[2] % 2]] for edge in edges])


@pytest.fixture(autouse=True)
def _cached(monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=SEEDS)
async def sample(request):
    """A chain with shortcuts, parallel edges and loops, partly changed after the cache build."""
    random = Random(seed := request.param)
    pairs = [*pairwise(range(NODES)), (9, 10), (14, 14)]
    pairs += [random.choices(range(NODES), k=2) for _ in range((6, 2, 9)[seed % 3])]
    random.shuffle(pairs)
    edges = [(*pair, k) for k, pair in enumerate(pairs)]
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows_of(
            node, f"UNWIND range(0, {NODES - 1}) AS i CREATE (:N:$('L' + i % 5) {{i: i}})"
        )
        await connect(node, "N", edges[:-4])
        await rows_of(node, "MATCH (a)-[*..2]->(b) RETURN count(*)")
        await connect(node, "N", edges[-4:])
        await rows_of(node, "MATCH ()-[r {k: 0}]->() DELETE r")
        await resample(node)
        yield node, edges[1:], seed


def shrink_bounds(patch, random):
    """Make a small graph take several batches, a hash table, or a restart."""
    if random.random() < 0.3:
        limit_batches = GraphView.limit_batches
        patch.setattr(GraphView, "limit_batches", lambda view, _: limit_batches(view, 30))
    if random.random() < 0.5:
        patch.setattr(ExecutionContext, "batch_rows", 100)
        patch.setattr(shortest_path, "_STATES_PER_BATCH_ROW", 0.5)
        resize = shortest_path._ShortestStage._resize_groups
        patch.setattr(
            shortest_path._ShortestStage,
            "_resize_groups",
            lambda stage, trees, size: resize(stage, trees, size and 0),
        )
    patch.setattr(dense_ids, "_FEW_KEYS", random.choice((3, 500)))
    patch.setattr(dense_ids, "_DIRECT_SPAN_MIN", random.choice((0, 1_000)))


async def on_both(node, random, statement):
    with pytest.MonkeyPatch.context() as patch:
        shrink_bounds(patch, random)
        cached = await rows_of(node, statement)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
        return cached, await rows_of(node, statement)


def bag(rows):
    return Counter(map(repr, rows))


async def test_shortest_paths_agree_with_networkx(sample):
    node, edges, seed = sample
    random = Random(seed)
    for _ in range(10):
        arrow, name = random.choice(ARROWS), random.choice(("shortestPath", "allShortestPaths"))
        least, most = random.randrange(2), random.choice((5, 9, 99))
        ends = [random.sample(range(NODES), random.choice((1, 1, 6, NODES))) for _ in "ab"]
        where = [f"{end}.i IN {it}" for end, it in zip("ab", ends, strict=True) if len(it) < NODES]
        if (barred := random.choice((None, None, 3))) is not None:
            where.append(f"all(r IN relationships(p) WHERE r.k <> {barred})")
        graph = nx.empty_graph(NODES, nx.MultiGraph if arrow == "-[]-" else nx.MultiDiGraph)
        graph.add_edges_from(edge for edge in edges if edge[2] != barred)
        graph = graph.reverse() if arrow == "<-[]-" else graph
        expected = [
            [a, b, list(keys)]
            for a, b in product(*ends)
            if nx.has_path(graph, a, b)
            for path in nx.all_shortest_paths(graph, a, b)
            for keys in product(*(graph[near][far] for near, far in pairwise(path)))
            if least <= len(keys) <= most
        ]
        statement = f"""{random.choice(("", "MATCH (a:N), (b:N)"))}
            MATCH p = {name}((a:N){arrow.replace("[]", f"[*{least}..{most}]")}(b:N))
            WHERE {" AND ".join(where) or "true"} RETURN a.i, b.i, {KEYS}"""
        with pytest.MonkeyPatch.context() as patch:
            shrink_bounds(patch, random)
            found = await rows_of(node, statement)
        if name == "shortestPath":
            assert bag(found) <= bag(expected), statement
            found, expected = [(a, b) for a, b, _ in found], {(a, b) for a, b, _ in expected}
        assert bag(found) == bag(expected), statement


@pytest.mark.parametrize(
    "pattern",
    [
        "ALL SHORTEST (a)~+(b)",
        "ALL SHORTEST (b:N)~*(a) WHERE b.i > a.i AND length(p) <> 2",
        "ALL SHORTEST (a)~(b)",
        "ALL SHORTEST (a)~+(b), (a)-[:T]-()",
        "ALL SHORTEST (a)~{2,4}(b), (b:L1)",
        "(a)~{5,9}(b)",
        "(b)~{0,8}(a)",
        "SHORTEST 2 GROUPS (a)~+(b:N {i: 11})",
        "SHORTEST 2 GROUPS (b:N {i: 12})-[:T]->()~{1,7}(a)",
        "SHORTEST 1 GROUPS (a) (()~()~())+ (b:N {i: 9})",
    ],
)
async def test_patterns_agree_with_the_store_and_keep_the_order(sample, monkeypatch, pattern):
    node, _, seed = sample
    random = Random(f"{seed} {pattern}")
    monkeypatch.setattr(select_paths, "_PRUNED_WIDTH_MIN", random.choice((1, 2)))
    monkeypatch.setattr(distances, "_ENTRIES_PER_NODE", random.choice((1, 100)))
    for arrow in ARROWS if seed else [random.choice(ARROWS)]:
        starts = random.sample(range(NODES), 3)
        statement = f"""UNWIND {starts} AS i MATCH (a:N {{i: i}})
            MATCH p = {pattern.replace("~", arrow)} RETURN i, b.i, {KEYS}"""
        cached, stored = await on_both(node, random, statement)
        assert bag(cached) == bag(stored), statement
        in_order = [row[0] for row in cached]
        assert in_order == sorted(in_order, key=starts.index), statement


async def test_subgraphs_agree_with_the_store(sample):
    node, _, seed = sample
    random = Random(seed)
    options = [
        *(f"{name}Nodes: listed" for name in ("end", "terminator", "denylist", "allowlist")),
        *("minLevel: 1", "maxLevel: 4", "limit: 7", "filterStartNode: true"),
    ]
    for _ in range(10):
        name, output = random.choice((("Nodes", "node"), ("All", "nodes, relationships")))
        statement = f"""MATCH (n:N) WITH n ORDER BY (n.i + {random.randrange(NODES)}) * 7 % {NODES}
            WITH collect(n) AS all WITH all[..2] AS starts, all[1..7] AS listed
            CALL apoc.path.subgraph{name}(starts, {{{", ".join(random.sample(options, 2))},
                relationshipFilter: '{random.choice(("", ">", "T|<U"))}',
                labelFilter: '{random.choice(("", "", "-L1", ">L2|/L3", "L0|L1|L2"))}'
            }}) YIELD {output} RETURN {output}"""
        cached, stored = await on_both(node, random, statement)
        assert cached == stored, statement


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shapes():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        for label, count, degree in (("Chain", CHAIN, 1), ("Tree", TREE, 7)):
            await rows_of(node, f"UNWIND range(0, {count - 1}) AS i CREATE (:{label} {{i: i}})")
            await connect(node, label, [((i - 1) // degree, i, 0) for i in range(1, count)])
        await resample(node)
        yield node


@pytest.fixture
def expansions(monkeypatch):
    """The number of vertices in each expansion on arrays."""
    sizes, expand = [], Traversal.expand

    def counting(traversal, vertices, *arguments, **options):
        sizes.append(len(vertices))
        return expand(traversal, vertices, *arguments, **options)

    monkeypatch.setattr(Traversal, "expand", counting)
    return sizes


@pytest.mark.parametrize(
    "clauses",
    [
        "p = (a)-[*]-(b) RETURN max(length(p))",
        "(a)-[*]->(b) RETURN count(DISTINCT b)",
        "p = shortestPath((a)-[*]-(b)) RETURN max(length(p))",
        f"p = allShortestPaths((a)-[*]-(:Chain {{i: {CHAIN - 1}}})) RETURN length(p)",
    ],
)
async def test_a_chain_takes_few_array_operations(shapes, expansions, clauses):
    assert await value_of(shapes, f"MATCH (a:Chain {{i: 0}}) MATCH {clauses}") == CHAIN - 1
    assert 0 < len(expansions) < 15


async def test_bound_pairs_share_the_search_from_their_common_end(shapes, expansions):
    statement = """MATCH (a:Tree), (b:Tree {i: 0}) MATCH p = shortestPath((a)-[*]-(b))
        RETURN count(p)"""
    assert await value_of(shapes, statement) == TREE - 1
    assert expansions == [1, 7, 49]


async def test_a_search_produces_its_far_ends_and_stops_at_a_limit(shapes, expansions):
    statement = """CALL { MATCH p = shortestPath((a)<-[*]-(b:Tree {i: 0})) WHERE a <> b
        RETURN p LIMIT 9 } RETURN collect(length(p))"""
    assert "ShortestPathFrom" in [it.name for it in await plan_of(shapes, f"EXPLAIN {statement}")]
    assert await value_of(shapes, statement) == [1] * 7 + [2] * 2
    assert expansions == [1, 7]


async def test_a_first_page_starts_at_the_smaller_end_and_keeps_its_order(shapes):
    statement = """MATCH p = shortestPath((a)<-[*]-(b:Tree)) WHERE b.i < 3 AND a <> b
        RETURN a.i, b.i, length(p)"""
    plan = await plan_of(shapes, f"EXPLAIN {statement} LIMIT 9")
    assert "ShortestPathFrom" in [it.name for it in plan]
    ordered = await rows_of(shapes, f"{statement} SKIP 0")
    assert await rows_of(shapes, f"{statement} LIMIT 9") == ordered[:9]


async def test_rows_that_arrive_one_by_one_come_to_share_a_tree(shapes, monkeypatch):
    searches, meet = [], shortest_path.meet
    monkeypatch.setattr(shortest_path, "meet", lambda *it: searches.append(1) or meet(*it))
    statement = """MATCH (a:Chain {i: 0}) CALL apoc.neighbors.tohop(a, '>', 50) YIELD node
        MATCH p = shortestPath((a)-[*]->(node)) RETURN collect(length(p))"""
    assert await value_of(shapes, statement) == list(range(1, 51))
    assert 0 < len(searches) < 20


async def test_a_virtual_start_does_not_become_null(shapes):
    statement = """MATCH (a:Chain {i: 0})
        CALL apoc.path.subgraphNodes([a, apoc.create.vNode([], {})], {maxLevel: 1}) YIELD node
        RETURN count(node)"""
    assert await value_of(shapes, statement) == 3


async def test_a_selector_skips_the_nodes_that_are_too_far_from_its_end(shapes, monkeypatch):
    made, edge_of = [], repeat._edge_of
    monkeypatch.setattr(repeat, "_edge_of", lambda edge: made.append(edge) or edge_of(edge))
    statement = """MATCH (a:Tree {i: 0}), (b:Tree {i: 300})
        MATCH p = SHORTEST 2 (a)-->{1,5}(b) RETURN length(p)"""
    assert await value_of(shapes, statement) == 3
    assert len(made) < TREE / 4
