"""Differential test: the schema procedures on the column cache, and on the store."""

import pytest

from cluster_core.columns.files.data_file import NoRoom
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.cypher.procedures import census
from cluster_core.cypher.values import Element
from cluster_core.errors import Conflict
from tests.cluster_core.cypher.restricted.pruned_copy import client_of, denying
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import eager_cache

GRAPH = """UNWIND range(0, 7) AS i
    CREATE (a:A {i: i, mixed: [1, 'a', [1.5], [], date(), null, true, localdatetime()][i]}),
    (b:A:B {i: i}), (a)-[:R {w: [1, 0.5][i % 2]}]->(b), (b)-[:R]->(b), (b)-[:S]->({bare: i})"""
CHANGES = [
    "MATCH (b:B {i: 1}) DETACH DELETE b",
    "MATCH (b:B {i: 2}) REMOVE b:A SET b:C, b.i = 'two' CREATE (b)-[:T {t: [1]}]->(:D)",
    "MATCH ()-[r:S|T]->() DELETE r",
]
GRAPH_ROWS = """YIELD nodes, relationships RETURN [n IN nodes | properties(n)],
    [r IN relationships | [startNode(r).name, properties(r), endNode(r).name]]"""
CALLS = [
    *(f"db.{name}()" for name in ("labels", "relationshipTypes", "propertyKeys")),
    *(f"db.schema.{name}TypeProperties()" for name in ("node", "rel")),
    *(f"apoc.meta.{name}TypeProperties({{sample: 3}})" for name in ("node", "rel")),
    *(f"apoc.meta.{name}" for name in ("data()", "schema({sample: -1})", "stats()")),
    f"db.schema.visualization() {GRAPH_ROWS}",
    f"apoc.meta.graph({{excludeLabels: ['B']}}) {GRAPH_ROWS}",
]


@pytest.fixture
async def node():
    with eager_cache(patience_s=30):
        async with single_node(ClusterConfig(partition_count=2)) as node:
            await rows_of(node, GRAPH)
            yield node


async def answers(node, **options):
    return {call: (await node.execute_cypher(f"CALL {call}", **options)).rows for call in CALLS}


@pytest.mark.slow
async def test_the_cache_alone_gives_the_answers_of_the_store_at_each_snapshot(node, monkeypatch):
    expected = {}
    for change in ("MATCH (n) RETURN count(n)", *CHANGES):
        timestamp = (await node.execute_cypher(change)).timestamp
        with monkeypatch.context() as patch:
            patch.setattr(SnapshotStore, "wants_columns", lambda *_: False)
            expected[timestamp] = await answers(node)
    for method in ("scan", "count", "count_by_label", "expand"):
        monkeypatch.setattr(SnapshotStore, method, None)
    for timestamp in reversed(expected):
        assert await answers(node, as_of=timestamp) == expected[timestamp]


async def test_connections_are_counted_again_only_for_changed_relationships(node, monkeypatch):
    async def stats():
        return await rows_of(node, "CALL apoc.meta.stats() YIELD relTypes RETURN relTypes")

    def counted(columns, count=census._counted):
        sizes.append(len(columns[0]))
        return count(columns)

    await stats()
    await rows_of(node, "MATCH (a {i: 1})-[r:R]->(b) WHERE a <> b DELETE r CREATE (b)-[:T]->(:D)")
    await rows_of(node, "MATCH ({i: 2})-[s:S]->() SET s.seen = true")
    sizes = []
    monkeypatch.setattr(census, "_counted", counted)
    cached = await stats()
    assert sum(sizes) == 4
    monkeypatch.setattr(SnapshotStore, "wants_columns", lambda *_: False)
    assert cached == await stats()


@pytest.mark.parametrize("method", ["hold_edges", "ordered_scan"])
async def test_the_store_continues_where_the_cache_has_no_room(node, monkeypatch, method):
    def refuse(*_):
        raise NoRoom("no room")

    expected = await answers(node)
    monkeypatch.setattr(GraphView, method, refuse)
    assert await answers(node) == expected


@pytest.mark.slow
@pytest.mark.parametrize("has_cache", [True, False])
async def test_rare_keys_and_connections_are_listed_unless_hidden(node, monkeypatch, has_cache):
    async def rare_keys(policy=None):
        result = await node.execute_cypher("CALL db.propertyKeys()", client=client_of(policy))
        return {key for (key,) in result.rows if key.startswith("rare")}

    if not has_cache:
        monkeypatch.setattr(SnapshotStore, "wants_columns", lambda *_: False)
    await rows_of(
        node,
        "UNWIND range(1, 2000) AS i CREATE (a:X)-[r:M]->(b:X) WITH * WHERE i % 250 = 0 "
        "SET a['rare' + i] = 1, r['rarer' + i] = 1 CREATE (a)-[:M]->(:$('Y' + i))",
    )
    of_nodes = {f"rare{i}" for i in range(250, 2001, 250)}
    assert await rare_keys() == of_nodes | {key.replace("e", "er") for key in of_nodes}
    policy = denying(("read", "nodes", "X", "rare250"), ("traverse", "edges", "M"))
    assert await rare_keys(policy) == of_nodes - {"rare250"}
    stats = "CALL apoc.meta.stats() YIELD propertyKeyCount RETURN propertyKeyCount"
    assert await rows_of(node, stats) == [[len(await rows_of(node, "CALL db.propertyKeys()"))]]

    await rows_of(node, "UNWIND range(1, 1200) AS i CREATE (:P), (:Q)")
    await rows_of(node, "MATCH (p:P), (q:Q) WITH p, q LIMIT 1 CREATE (p)-[:M]->(q)")
    ((_, connections),) = await rows_of(node, f"CALL db.schema.visualization() {GRAPH_ROWS}")
    assert ["P", {"name": "M"}, "Q"] in connections


async def test_a_restricted_user_lists_the_keys_again_without_decoding_elements(node, monkeypatch):
    client = client_of(denying(("read", "nodes", "A", "mixed")))
    for _ in range(2):
        result = await node.execute_cypher("CALL db.propertyKeys()", client=client)
        assert result.rows == [["bare"], ["i"], ["w"]]
        monkeypatch.setattr(Element, "current_properties", None)


async def test_a_transaction_sees_its_own_labels(node):
    transaction = node.begin_cypher()
    await transaction.run("CREATE (:Own)")
    assert (await transaction.run("CALL db.labels()")).rows == [["A"], ["B"], ["Own"]]
    transaction.rollback()


@pytest.mark.slow
async def test_a_new_label_conflicts_with_a_transaction_that_has_listed_them(node):
    transaction = node.begin_cypher()
    await transaction.run("CALL db.labels()")
    await transaction.run("CREATE (:Own)")
    await rows_of(node, "CREATE (:New)")
    with pytest.raises(Conflict):
        await transaction.commit()


async def test_a_name_with_only_an_index_is_listed_unless_it_is_hidden():
    async def names(client=None):
        results = [
            await node.execute_cypher(f"CALL db.{procedure}()", client=client or client_of(None))
            for procedure in ("labels", "relationshipTypes")
        ]
        return [" ".join(name for (name,) in result.rows) for result in results]

    async with single_node(ClusterConfig(partition_count=1)) as node:
        for statement in (
            "CREATE (:Used)",
            "CREATE INDEX gone FOR (n:Dropped) ON n.a",
            "DROP INDEX gone",
            "CREATE INDEX FOR (n:Used) ON n.a",
            "CREATE FULLTEXT INDEX FOR (n:Book|Secret) ON EACH [n.a]",
            "CREATE CONSTRAINT FOR (n:Keyed) REQUIRE n.a IS UNIQUE",
            "CREATE CONSTRAINT FOR ()-[r:ROAD]-() REQUIRE r.a IS NOT NULL",
            "CREATE INDEX FOR ()-[r:TUNNEL]-() ON r.a",
        ):
            await node.execute_cypher(statement)
        assert await names() == ["Book Keyed Secret Used", "ROAD TUNNEL"]
        policy = denying(("traverse", "nodes", "Secret"), ("traverse", "edges", "TUNNEL"))
        assert await names(client_of(policy)) == ["Book Keyed Used", "ROAD"]
