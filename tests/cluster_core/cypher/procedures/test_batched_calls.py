"""Calls for a batch of rows share their work, and give what each would give alone."""

from unittest.mock import patch

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.cypher.errors import CypherError, ValidationFailed
from cluster_core.cypher.runtime.cached.store import CachedStore
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.operators.procedure_calls import ProcedureInvocation
from tests.cluster_core.cypher.town import STORAGES, resample, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.usefixtures("patient_statements"),
]

SIZE = 40
GRAPH = f"""CREATE (hub:Hub) WITH hub UNWIND range(1, {SIZE}) AS i CREATE (n:N {{i: i}})
    FOREACH (_ IN range(1, i % 3 * 50) | CREATE (n)-[:H]->(hub))
    WITH collect(n) AS all UNWIND all AS a UNWIND all AS b
    WITH a, b WHERE (a.i * 7 + b.i * 3) % 17 = 0 CREATE (a)-[:R {{w: a.i + b.i}}]->(b)"""
NODES = "MATCH (n:N) WITH n ORDER BY n.i"


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def server(request):
    limits, storage = LimitConfig(cypher_memory_bytes_max=8 << 20), STORAGES[request.param]
    async with single_node(
        ClusterConfig(partition_count=2, limits=limits, storage=storage)
    ) as node:
        await rows_of(node, GRAPH)
        await resample(node)
        yield node


def counting(owner, name):
    return patch.object(owner, name, autospec=True, side_effect=getattr(owner, name))


@pytest.mark.parametrize("write", ["", "MATCH (n:N {i: 3}) CREATE (n)-[:R]->(n) WITH 1 AS one"])
@pytest.mark.parametrize(
    ("function", "pattern"),
    [
        ("node.degree(n)", "COUNT { (n)--() }"),
        ("node.degree(n, 'R|H>|R')", "2 * COUNT { (n)-[:R]-() } + COUNT { (n)-[:H]->() }"),
        ("node.degree.in(n, ['R', 'H'][n.i % 2])", "COUNT { (n)<-[:R]-() } * (1 - n.i % 2)"),
        ("node.relationship.exists(n, 'H>')", "EXISTS { (n)-[:H]->() }"),
        ("node.relationships.exist(n, 'H|<R').H", "EXISTS { (n)-[:H]-() }"),
        (
            "node.relationship.types(n)",
            "COLLECT { MATCH (n)-[r]-() RETURN DISTINCT type(r) AS name ORDER BY name }",
        ),
        ("nodes.connected(n, m, '<R')", "n = m OR EXISTS { (n)<-[:R]-(m) }"),
    ],
)
async def test_functions_of_nodes_agree_with_patterns(server, function, pattern, write):
    pairs = "MATCH (n:N), (m:N) WHERE m.i < 4"
    text = f"{write} {pairs} RETURN apoc.{function}, {pattern}"
    transaction = server.begin_cypher(timeout_ms=60_000)
    try:
        found, expected = zip(*(await transaction.run(text, {})).rows, strict=True)
    finally:
        transaction.rollback()
    assert found == expected


async def test_a_degree_lists_no_relationships_of_the_cache(server):
    with counting(CachedStore, "expand") as expand:
        total = await value_of(server, "MATCH (n:N), (h:Hub) RETURN sum(apoc.node.degree(h))")
    assert total == SIZE * await value_of(server, "MATCH ()-[r:H]->() RETURN count(r)")
    assert not expand.called


async def test_a_hub_is_charged_for_its_relationships(server):
    """The search ends at its second path, after it has listed all relationships of the hub."""
    call = "apoc.path.expandConfig(h, {limit: 2})"
    with counting(ExecutionContext, "pause") as pause:
        await rows_of(server, f"MATCH (n:N), (h:Hub) CALL {call} YIELD path RETURN count(*)")
    assert pause.call_count >= SIZE


@pytest.mark.parametrize(
    "call",
    [
        "path.expand(n, 'R', '+N', 1, 2) YIELD path AS it",
        "path.expandConfig(n, {sequence: '*,R>,N,<R', maxLevel: 3, bfs: false}) YIELD path AS it",
        "path.spanningTree(n, {relationshipFilter: 'R>', maxLevel: n.i % 4}) YIELD path AS it",
        "path.subgraphNodes(n, {relationshipFilter: '>', labelFilter: '-Hub'}) YIELD node AS it",
        "neighbors.athop(n, ['R>', '<R'][n.i % 2], 2) YIELD node AS it",
        "nodes.get([n, elementId(n), [n, n]][n.i % 3]) YIELD node AS it",
    ],
)
async def test_calls_that_share_their_reads_find_the_same_in_the_same_order(server, call):
    text = f"{NODES} CALL apoc.{call} RETURN it"
    alone = await rows_of(server, f"{text} LIMIT 100000")
    assert len(alone) > SIZE
    assert await rows_of(server, text) == alone


INNER = {
    "RETURN n.i + $k": True,
    "UNWIND range(1, $k) AS j WITH j, n ORDER BY j DESC RETURN j, n.i AS i": True,
    "RETURN n.i AS x UNION RETURN $k AS x": True,
    "WITH n WHERE k > 1 RETURN collect(n.i) AS all": True,
    "MATCH (n)-[:R]->(m) RETURN count(m) + $k AS c": True,
    "MATCH (m:N {i: $k + n.i}) RETURN m": True,
    "MATCH (n)-[r:R]-(m) RETURN m.i, r.w": False,
    "MATCH (n)-[:R]-(m) RETURN collect(m.i) AS all": False,
    "MATCH (n)-[:R]-(m) RETURN m.i LIMIT $k": False,
    "MATCH (m:N) WHERE $k IS NULL OR m.i = $k RETURN m.i": False,
    "MATCH (m:N) WHERE k IS NULL OR m.i = k RETURN m.i": False,
    "MATCH (m:N) WHERE m[['i', 'j'][k % 2]] = 1 RETURN m.i": False,
    "RETURN EXISTS { (m:N) WHERE m.i > k }": False,
    "RETURN $k + 1": True,
    "RETURN [j IN range(1, $k) | j + $n.i]": True,
    "RETURN [j IN range(1, 9) | j + apoc.coll.sum(range(0, $k))]": False,
    "UNWIND range(1, 9) AS j RETURN j + apoc.coll.sum(range(0, $k))": False,
    "MATCH (m:N) WHERE m.i > COUNT { (o:N) WHERE o.i < $k } RETURN count(*)": False,
    "MATCH (m:N) CALL (*) { MATCH (o:N {i: $k}) RETURN o } RETURN count(o)": False,
}
"""True if the calls run together."""


@pytest.mark.parametrize("text", INNER)
@pytest.mark.parametrize(
    "call",
    [
        "CALL apoc.cypher.run($text, {n: n, k: n.i % 4}) YIELD value RETURN n.i, value",
        "CALL apoc.when(n.i > 5, $text, '', {n: n, k: n.i % 4}) YIELD value RETURN n.i, value",
        "RETURN apoc.cypher.runFirstColumnMany($text, {n: n, k: n.i % 4})",
    ],
)
async def test_inner_statements_give_the_rows_that_they_give_alone(server, call, text):
    with patch("cluster_core.cypher.procedures.apoc.inner_statements._GROUP_MIN", SIZE + 1):
        alone = await rows_of(server, f"{NODES} {call}", text=text)
    with counting(ProcedureInvocation, "run") as runs:
        assert await rows_of(server, f"{NODES} {call}", text=text) == alone
    assert (runs.call_count <= 2) == INNER[text]


@pytest.mark.parametrize("text", ["RETURN 1 / (n.i - 30)", "RETURN $missing", "RETURN ("])
async def test_an_inner_statement_fails_as_it_does_alone(server, text):
    call, errors = "CALL apoc.cypher.run($text, {n: n}) YIELD value RETURN value", set()
    for source in (NODES, "MATCH (n:N {i: 30})"):
        with pytest.raises(CypherError) as caught:
            await rows_of(server, f"{source} {call}", text=text)
        errors.add((type(caught.value), caught.value.detail))
    assert len(errors) == 1


async def test_no_call_runs_ahead_of_a_limit(server):
    guard = "UNWIND [1, 0, -1] AS x CALL apoc.util.validate(x < 0, 'negative', [])"
    assert await rows_of(server, f"{guard} WITH x WHERE 1 / x > 0 RETURN x LIMIT 1") == [[1]]
    assert await value_of(server, f"RETURN EXISTS {{ {guard} RETURN x }}")
    with pytest.raises(ValidationFailed):
        await rows_of(server, f"{guard} RETURN x")
    with pytest.raises(CypherError, match="zero"):
        await rows_of(server, f"{guard} RETURN 1 / x")


async def test_calls_with_effects_keep_their_turns(server):
    project = "CALL gds.graph.project($name, $label, $type) YIELD nodeCount RETURN nodeCount"
    text = """UNWIND range(1, 5) AS i
        CALL apoc.cypher.run($project, {name: 'g', label: 'Hub', type: 'R'}) YIELD value
        CALL gds.graph.drop('g') YIELD graphName RETURN sum(value.nodeCount)"""
    assert await value_of(server, text, project=project) == 5


async def test_large_arguments_are_made_for_one_call_at_a_time(server):
    call = "CALL apoc.util.validate(i < 0, '', range(0, 20000 + i))"
    assert await value_of(server, f"UNWIND range(1, 30) AS i {call} RETURN count(*)") == 30


@pytest.mark.parametrize("length", [5_000, 20_000])
async def test_large_arguments_of_a_function_leave_room_for_its_calls(server, length):
    inner = "'RETURN size(list + list)', {list: range(1, $length + i)}"
    text = f"UNWIND range(1, 30) AS i RETURN min(apoc.cypher.runFirstColumnSingle({inner}))"
    assert await value_of(server, text, length=length) == 2 * (length + 1)


LINKS = "MATCH path = (a:N)-[r:R]->(b)"
TO_HUB = "MATCH (:Hub)<-[r:H]-()"


@pytest.mark.parametrize(
    "clauses",
    [
        f"{LINKS} CALL apoc.merge.relationship(a, 'R', {{w: a.i + b.i}}, {{}}, b) YIELD rel",
        f"{LINKS} CALL apoc.merge.relationship(a, 'R', {{}}, {{}}, b, {{seen: true}}) YIELD rel",
        f"{LINKS} CALL apoc.refactor.cloneSubgraphFromPaths([path]) YIELD output",
        f"{TO_HUB} CALL apoc.refactor.setType(r, 'S') YIELD output",
        f"{TO_HUB} CALL apoc.refactor.invert(r) YIELD output",
    ],
)
async def test_writing_calls_load_their_records_together(server, clauses):
    transaction = server.begin_cypher(timeout_ms=60_000)
    try:
        with counting(SnapshotReader, "entities") as loads:
            ((count,),) = (await transaction.run(f"{clauses} RETURN count(*)", {})).rows
    finally:
        transaction.rollback()
    assert count > 2 * SIZE
    assert loads.call_count < 10
