"""APOC's path expanders, Dijkstra and trees, model-labelled from the source of APOC 5.26."""

import math
from itertools import islice
from random import Random

import networkx
import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import KotobaError, TooLarge
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

SEED = 65
DIAMOND = """CREATE (a:P {n: 'a'}), (b:M {n: 'b'}), (c:M:X {n: 'c'}), (d:P {n: 'd'}),
    (e:M {n: 'e'}), (a)-[:R {w: 1}]->(b), (a)-[:R {w: 2}]->(c), (b)-[:S {w: 5}]->(d),
    (c)-[:S {w: '1.5'}]->(d), (d)-[:R]->(e), (z:Loop {n: 'z'})-[:L {w: -1}]->(z)"""
CLIQUE = """UNWIND range(1, 9) AS i CREATE (k:K {i: i}) WITH collect(k) AS all
    UNWIND all AS a UNWIND all AS b WITH a, b WHERE a.i < b.i CREATE (a)-[:K]->(b)"""
NAMED = "MATCH (a {n: 'a'}), (b {n: 'b'}), (c {n: 'c'}), (d {n: 'd'}), (e {n: 'e'}), (z {n: 'z'})"
SPELLED = "reduce(text = '', n IN nodes(path) | text + n.n)"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    limits = LimitConfig(cypher_memory_bytes_max=2 << 20)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as node:
        await rows_of(node, DIAMOND)
        await rows_of(node, CLIQUE)
        yield node


async def spelled(server, call):
    rows = await rows_of(server, f"{NAMED} CALL apoc.{call} YIELD path RETURN {SPELLED}")
    return [text for (text,) in rows]


@pytest.mark.parametrize(
    ("config", "paths"),
    [
        ("relationshipFilter: '>'", "a ab ac abd acd abde acde"),
        ("minLevel: 4", "abdca acdba"),
        ("minLevel: 3, uniqueness: 'node_path'", "abdc abde acdb acde"),
        ("minLevel: 5, maxLevel: 5, uniqueness: 'NONE'", "abdcab acdbac"),
        ("minLevel: 2, maxLevel: 1", ""),
        ("labelFilter: '-X'", "a ab abd abde"),
        ("relationshipFilter: '>', labelFilter: '>M'", "ab ac abde acde"),
        ("relationshipFilter: '>', labelFilter: '/M'", "ab ac"),
        ("relationshipFilter: '>', labelFilter: '/M', minLevel: 2", "abde acde"),
        ("labelFilter: 'M', filterStartNode: true", ""),
        ("relationshipFilter: 'R>,S>', minLevel: 2", "abd acd abde acde"),
        ("relationshipFilter: 'R>,S', beginSequenceAtStart: false, minLevel: 3", "abdc acdb"),
        ("relationshipFilter: '>', labelFilter: 'P,M:X', filterStartNode: true", "a ac acd"),
        ("sequence: '>P, R>, -X, S>', labelFilter: '-P'", "abd"),
        ("sequence: 'R>, X, S>, /P, R>', beginSequenceAtStart: false", "acd"),
        ("relationshipFilter: '>', endNodes: [b, d]", "ab abd acd"),
        ("relationshipFilter: '>', terminatorNodes: [b, d]", "ab acd"),
        ("whitelistNodes: [c], endNodes: [d]", "acd"),
        ("blacklistNodes: [b], denylistNodes: [c, e]", "a ab abd"),
    ],
)
async def test_both_orders_find_the_paths_that_the_options_allow(server, config, paths):
    found = await spelled(server, f"path.expandConfig(a, {{{config}}})")
    assert sorted(found) == sorted(paths.split())
    assert found == sorted(found, key=len)
    deep = await spelled(server, f"path.expandConfig(a, {{{config}, bfs: false}})")
    assert sorted(deep) == sorted(found)


@pytest.mark.parametrize(
    ("call", "lengths"),
    [
        ("expand(a, 'R>|S>', '+M|P', 1, 2)", [1, 1, 2, 2]),
        ("expand([z, z], null, null, -1, -1)", [0, 0, 1, 1]),
        ("expand(null, '', '', 0, 1)", []),
        ("expandConfig(a, {relationshipFilter: '>', bfs: false})", [0, 1, 2, 3, 1, 2, 3]),
        ("expandConfig(a, {limit: 2})", [0, 1]),
        ("expandConfig(a, {labelFilter: '>Nothing', optional: true})", [None]),
        ("expandConfig(a, {uniqueness: 'RELATIONSHIP_GLOBAL'})", [0, 1, 1, 2, 2, 3]),
        ("expandConfig(a, {uniqueness: 'NODE_LEVEL', maxLevel: 3})", [0, 1, 1, 2, 3, 3]),
        (
            "expandConfig(a, {uniqueness: 'RELATIONSHIP_LEVEL', maxLevel: 3})",
            [0, 1, 1, 2, 2, 3, 3, 3],
        ),
        ("spanningTree(a, {})", [0, 1, 1, 2, 3]),
        ("spanningTree([a, e, a], {minLevel: 1})", [1, 1, 1]),
        ("spanningTree(a, {bfs: false, denylistNodes: e})", [0, 1, 2, 3]),
    ],
)
async def test_paths_come_in_the_order_of_the_search(server, call, lengths):
    statement = f"{NAMED} CALL apoc.path.{call} YIELD path RETURN length(path)"
    assert await rows_of(server, statement) == [[length] for length in lengths]


async def test_an_expansion_finds_the_paths_of_the_equivalent_pattern(server):
    statement = """MATCH (k:K {i: 1}) CALL apoc.path.expand(k, 'K', '', 0, 2) YIELD path
        WITH k, collect(path) AS found MATCH path = (k)-[:K*0..2]-()
        WITH found, collect(path) AS all
        RETURN size(found) = size(all) AND apoc.coll.containsAll(found, all)"""
    assert await value_of(server, statement)


async def test_a_subgraph_follows_a_sequence(server):
    call = "CALL apoc.path.subgraphNodes(a, {sequence: 'P,R>,X,S>'}) YIELD node RETURN node.n"
    assert await rows_of(server, f"{NAMED} {call}") == [["a"], ["c"], ["d"]]


async def test_an_endless_expansion_ends_at_a_limit(server):
    start = await value_of(server, "MATCH (k:K {i: 1}) RETURN elementId(k)")
    call = f"CALL apoc.path.expandConfig('{start}', {{bfs: $bfs}}) YIELD path"
    for bfs in (True, False):
        assert len(await rows_of(server, f"{call} RETURN path LIMIT 3", bfs=bfs)) == 3


@pytest.mark.full
async def test_an_endless_expansion_ends_at_the_memory_limit_or_the_timeout(server):
    call = "MATCH (k:K {i: 1}) CALL apoc.path.expandConfig(k, {bfs: $bfs}) YIELD path"
    with pytest.raises(TooLarge, match="too much memory"):
        await rows_of(server, f"{call} RETURN count(*)", bfs=True)
    with pytest.raises(KotobaError, match="time"):
        await server.execute_cypher(f"{call} RETURN count(*)", {"bfs": False}, timeout_ms=50)


async def test_searches_see_the_writes_of_their_transaction_but_not_their_own_results(server):
    transaction = server.begin_cypher()
    await transaction.run(f"{NAMED} DETACH DELETE c CREATE (a)-[:R {{w: 9}}]->(:M {{n: 'f'}})")
    grown = """MATCH (a {n: 'a'}) CALL apoc.path.expand(a, 'R>', 'M', 1, -1) YIELD path
        WITH last(nodes(path)) AS n CREATE (n)-[:R {w: 1}]->(:M {n: n.n + '2'}) RETURN count(*)"""
    assert (await transaction.run(grown)).rows == [[2]]
    tree = """MATCH (a {n: 'a'}), (f {n: 'f2'}) CALL apoc.algo.dijkstra(a, f, '', 'w')
        YIELD path, weight CALL apoc.convert.toTree([path]) YIELD value
        RETURN weight, value.r[0].r[0]._elementId = elementId(f)"""
    assert (await transaction.run(tree)).rows == [[10.0, True]]
    transaction.rollback()


@pytest.mark.parametrize(
    ("arguments", "found"),
    [
        ("a, d, 'R>|S>', 'w'", [["acd", 3.5]]),
        ("a, e, '', 'w', 10, 5", [["acde", 13.5], ["abde", 16.0]]),
        ("d, a, '>', 'w'", []),
        ("a, a, '', 'w'", [["a", 0.0]]),
        ("a, null, '', 'w'", []),
    ],
)
async def test_dijkstra_lists_the_cheapest_paths(server, arguments, found):
    call = f"CALL apoc.algo.dijkstra({arguments}) YIELD path, weight RETURN {SPELLED}, weight"
    assert await rows_of(server, f"{NAMED} {call}") == found


async def test_a_missing_weight_is_nan_and_a_negative_one_an_error(server):
    call = NAMED + " CALL apoc.algo.dijkstra({}, e, '', 'w') YIELD weight RETURN weight"
    assert math.isnan(await value_of(server, call.replace("{}", "a")))
    with pytest.raises(CypherError, match="`w` must be a number, and not negative"):
        await rows_of(server, call.replace("{}", "z"))


@pytest.mark.full
async def test_dijkstra_agrees_with_networkx_in_another_database(server):
    await server.create_database("roads")
    roads, random = server.database("roads"), Random(SEED)
    graph = networkx.gnm_random_graph(40, 120, SEED, directed=True)
    edges = [[a, b, random.randrange(20)] for a, b in graph.edges]
    graph.add_weighted_edges_from(edges)
    build = """UNWIND range(0, 39) AS i CREATE (n:K {i: i}) WITH collect(n) AS all
        UNWIND $edges AS e WITH all[e[0]] AS a, all[e[1]] AS b, e CREATE (a)-[:K {w: e[2]}]->(b)"""
    await rows_of(roads, build, edges=edges)
    costs = dict(islice(networkx.single_source_dijkstra_path_length(graph, 1).items(), 0, None, 3))
    call = """MATCH (a:K {i: 1}), (b:K) WHERE b.i IN $ends
        CALL apoc.algo.dijkstra(a, b, 'K>', 'w') YIELD weight RETURN b.i, weight"""
    assert dict(await rows_of(roads, call, ends=list(costs))) == costs, f"seed {SEED}"


def outline(tree):
    children = sorted(outline(it) for key in ("r", "s") for it in tree.get(key, ()))
    return tree["n"] + (f"({' '.join(children)})" if children else "")


@pytest.mark.parametrize(
    ("name", "pattern", "trees"),
    [
        ("convert.toTree", "(a)-[*0..]->()", ["a(b(d(e)) c(d(e)))"]),
        ("convert.toTree", "(d)<-[:S]-()", ["d(b c)"]),
        ("paths.toJsonTree", "(d)<-[:S]-()", ["b(d)", "c(d)"]),
        ("paths.toJsonTree", "(a)-->(b)-[*]->()", ["a(b(d(e)))"]),
        ("paths.toJsonTree", "(e)", ["e"]),
    ],
)
async def test_paths_become_trees(server, name, pattern, trees):
    call = f"WITH collect(path) AS paths CALL apoc.{name}(paths) YIELD value RETURN value"
    rows = await rows_of(server, f"{NAMED} MATCH path = {pattern} {call}")
    assert sorted(outline(tree) for (tree,) in rows) == trees


async def test_a_tree_has_the_ids_and_the_chosen_properties(server):
    statement = """MATCH path = (a)-[r]->(c:X)
        CALL apoc.convert.toTree([path], false, {nodes: {P: ['-n'], X: ['n']}, rels: {R: ['w']}})
        YIELD value RETURN value, {_id: id(a), _elementId: elementId(a), _type: 'P', R: [{
            _id: id(c), _elementId: elementId(c), _type: 'M:X', n: 'c',
            `R._id`: id(r), `R._elementId`: elementId(r), `R.w`: 2}]}"""
    ((tree, expected),) = await rows_of(server, statement)
    assert tree == expected
    assert await value_of(server, "CALL apoc.convert.toTree([])") == {}


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("path.spanningTree([], {minLevel: 2})", "`minLevel`"),
        ("convert.toTree([1])", "list of paths"),
        ("convert.toTree([], true, {nodes: {A: ['a', '-b']}})", "include or exclude"),
        ("convert.toTree([], true, {rels: {a: 'b'}})", "`rels`"),
    ],
)
async def test_a_bad_argument_is_named(server, call, message):
    with pytest.raises(CypherError, match=message):
        await rows_of(server, f"CALL apoc.{call}")
