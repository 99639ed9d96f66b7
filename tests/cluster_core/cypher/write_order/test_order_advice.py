"""Tests of the notification about two clauses whose result depends on the order of rows."""

import re

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.common.reports.activity import ClientInfo
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

ROWS = [{"id": 1, "next": 2, "label": "Page"}, {"id": 2, "next": 1, "label": "Page"}]
PARAMETERS = {"rows": ROWS, "one": 1, "uno": 1, "two": 2}
MERGE = "UNWIND $rows AS row CALL apoc.merge.node(['Page'], {id: row.id}) YIELD node"
COMPUTED = MERGE.replace("'Page'", "row.label")
FIND = "MATCH (other:Page {id: row.next})"
LINK = "MERGE (node)-[:LINKS]->(other)"
AFTER_MERGE = "`MATCH (other:Page)` follows `CALL apoc.merge.node`"
UPSERT = (
    "UNWIND $rows AS row §CALL apoc.merge.node([row.label], {id: row.id}, row, row) YIELD node "
    "UNWIND [row.next] AS key MATCH (c:Chunk {id: key})"
)
AFTER_UPSERT = "An update that reads `node` follows `CALL apoc.merge.node`"
HOP = "MATCH (a:Step)-[:NEXT]->(b)"
STEPS = "MATCH (s:Step) WITH collect(s) AS all"
MARK = "SET a.last = false SET b.last = true"
MARKED = "SET a.last = false §SET b.last = true"
BOTH = "`SET a.last` and `SET b.last`"

DEPENDENT = {
    f"{MERGE} §{FIND} {LINK}": AFTER_MERGE,
    f"{COMPUTED} §{FIND} {LINK}": AFTER_MERGE,
    f"{MERGE} §OPTIONAL {FIND} RETURN other": AFTER_MERGE.replace("`M", "`OPTIONAL M"),
    f"{MERGE} RETURN COUNT {{ §{FIND} }}": AFTER_MERGE,
    f"CALL () {{ {MERGE} §{FIND} {LINK} }}": AFTER_MERGE,
    f"{MERGE} §MERGE (other:Page {{id: row.next}})": AFTER_MERGE.replace("MATCH", "MERGE"),
    f"{HOP} CALL apoc.create.relationship(a, 'R', {{}}, b) YIELD rel §MATCH (b)-[:R]-() FINISH": (
        "`MATCH (b)-[:R]-()` follows `CALL apoc.create.relationship`"
    ),
    f"{UPSERT} SET node.score = node.score + 10": AFTER_UPSERT,
    f"{UPSERT} SET node.name = node.name + c.id, node.score = node.score + 1": AFTER_UPSERT,
    f"{UPSERT} SET node += {{score: node.score + 10}}": AFTER_UPSERT,
    f"{UPSERT} WITH node, c WHERE c.id > 0 SET node.score = node.score + 10": AFTER_UPSERT,
    f"{UPSERT} FOREACH (i IN [1] | SET node.score = node.score + i)": AFTER_UPSERT,
    f"{UPSERT} MERGE (node)-[:IN]->(c) ON CREATE SET node.score = node.score + 1": AFTER_UPSERT,
    f"{UPSERT} CALL (node) {{ SET node.score = node.score + 10 }}": AFTER_UPSERT,
    f"{UPSERT} CALL apoc.atomic.add(node, 'score', 10) YIELD newValue FINISH": AFTER_UPSERT,
    f"{UPSERT.replace('MATCH', 'MERGE')} SET node.score = node.score + 10": AFTER_UPSERT,
    f"{HOP} {MARKED}": BOTH,
    f"{HOP} WHERE a.id > 3 {MARKED}": BOTH,
    f"CALL () {{ {HOP} {MARKED} }}": BOTH,
    f"UNWIND [1, 2] AS round {HOP} {MARKED}": BOTH,
    f"{STEPS} UNWIND all AS a MATCH (a)-->(b) {MARKED}": BOTH,
    f"{HOP} CALL (a, b) {{ {MARKED} }}": BOTH,
    f"{HOP} §SET a.last = false, b.last = true": BOTH,
    f"{STEPS} UNWIND range(1, 5) AS i WITH all[i - 1] AS a, all[i] AS b {MARKED}": BOTH,
    f"{STEPS} UNWIND apoc.coll.pairsMin(all) AS p WITH p[0] AS a, p[1] AS b {MARKED}": BOTH,
    f"{HOP} SET b:Last §REMOVE a:Last": "`SET b:Last` and `REMOVE a:Last`",
    f"{HOP} SET a.v = 'old' §SET b.v = 'new'": "`SET a.v` and `SET b.v`",
    f"{HOP} SET a.v = $one §SET b.v = $two": "`SET a.v` and `SET b.v`",
    f"{HOP} REMOVE a.v §FOREACH (n IN [b] | SET n += {{v: 1}})": "`REMOVE a.v` and `SET n += …`",
}
"""Statements with a mark at the position of the notification, and the clauses that it names."""
INDEPENDENT = [
    f"{MERGE.replace('node(', 'node.eager(')} {FIND} {LINK}",
    f"{MERGE} MATCH (other:Tag {{id: row.next}}) {LINK}",
    f"{MERGE} UNWIND [row.next] AS key MATCH (other:Page {{id: key}}) {LINK}",
    f"{MERGE} SET node.seen = true",
    f"{UPSERT.replace('§', '')} MERGE (node)-[:IN]->(c) SET c.owner = node.name",
    f"{MERGE} UNWIND [row.next] AS key MATCH (c:Chunk {{id: key}}) SET node.v = node.v + 1",
    f"MERGE (other:Document) WITH other {COMPUTED} {LINK}",
    """UNWIND $rows AS row MERGE (e:Node {id: row.id}) WITH e, row
        CALL apoc.create.addLabels(e, [row.label]) YIELD node
        MERGE (c:Node {id: row.next}) MERGE (e)<-[:MENTIONS]-(c)""",
    "CALL apoc.merge.node(['Page'], {id: 1}) YIELD node MATCH (other:Page) RETURN other",
    f"{HOP} WITH * ORDER BY a.id {MARK}",
    f"{HOP} WITH * LIMIT 1 {MARK}",
    f"{HOP} SET a.last = false SET b.last = a.last IS NULL",
    f"UNWIND $rows AS row MATCH (a:Step {{id: row.id}})-[:NEXT]->(b) {MARK}",
    f"UNWIND $rows AS row MERGE (a:A {{id: row.id}}) MERGE (b:B {{id: row.next}}) {MARK}",
    f"MATCH (a:Step {{id: $one}}), (b:Step {{id: $two}}) {MARK}",
    f"MATCH (a:Step)-->(b:Job) {MARK}",
    f"MATCH (:Step {{id: 1}})-[*0..]->(a)-->(b) {MARK}",
    f"{HOP} SET a.v = 1 SET a.v = 2",
    f"{HOP} SET a.v = 1 SET b.w = 2",
    f"{HOP} SET a:Seen SET b:Seen",
    f"{HOP} SET a.seen = true SET b.seen = true",
    f"{HOP} SET a.v = 'new' SET b.v = 'new'",
    f"{HOP} SET a.v = $one SET b.v = $uno",
    f"{HOP} SET a.v = a.id SET b.v = b.id",
    f"{HOP} SET a.at = timestamp() SET b.at = timestamp()",
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with single_node(ClusterConfig(partition_count=2)) as running:
        yield running


async def advice_on(server, statement):
    client = ClientInfo(wants_notifications=True)
    result = await server.execute_cypher(statement, PARAMETERS, client=client)
    return [found for found in result.notifications if found.code.endswith("OrderDependentResult")]


@pytest.mark.parametrize("prefix", ["", "EXPLAIN "])
@pytest.mark.parametrize(("marked", "clauses"), DEPENDENT.items())
async def test_the_two_clauses_are_named(server, marked, clauses, prefix):
    (found,) = await advice_on(server, prefix + marked.replace("§", ""))
    assert found.severity == "INFORMATION"
    assert found.description.startswith(clauses)
    assert found.position.offset == (prefix + marked).index("§")


@pytest.mark.parametrize("statement", INDEPENDENT)
async def test_a_result_that_no_order_changes_gets_no_advice(server, statement):
    assert await advice_on(server, statement) == []


async def test_texts_that_share_a_plan_are_judged_by_their_own_literals(server):
    for first, second in (("x", "x"), ("long", "y"), ("z", "z")):
        text = f"{HOP} SET a.name = '{first}' SET b.name = '{second}'"
        offsets = [found.position.offset for found in await advice_on(server, text)]
        assert offsets == [text.index("SET b")] * (first != second)


async def test_the_advised_rewrite_finds_the_nodes_of_later_rows(server):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    (found,) = await advice_on(server, f"EXPLAIN {MERGE} {FIND} {LINK}")
    advised = re.search(r"`(WITH collect.*?)`", found.description)[1]
    rewritten = f"{MERGE} {advised} {FIND} {LINK}"
    assert await advice_on(server, rewritten) == []
    assert await value_of(server, "MATCH ()-[r:LINKS]->() RETURN count(r)") == len(ROWS)


async def test_the_advised_subquery_lets_a_later_call_overwrite_an_update(server):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    await rows_of(server, "CREATE (:Chunk {id: 2})")
    rows = [{"id": 1, "next": 2, "label": "Page", "score": score} for score in (1, 6)]
    start, body = f"{UPSERT} SET node.score = node.score + 10".split("§")
    rewritten = f"{start} CALL (row) {{ {body} }}"
    assert await advice_on(server, f"EXPLAIN {rewritten}") == []
    await rows_of(server, rewritten, rows=rows)
    assert await value_of(server, "MATCH (n:Page) RETURN n.score") == 16
