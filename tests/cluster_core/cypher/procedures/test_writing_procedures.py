"""Tests of the APOC procedures that write."""

from unittest.mock import patch

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError, NeedsImplicitTransaction
from cluster_core.errors import InvalidRequest
from cluster_core.scan import task_context
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

ITERATE = "CALL apoc.periodic.iterate($query, $action, $config)"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with single_node(ClusterConfig(partition_count=4)) as node:
        yield node


@pytest_asyncio.fixture(loop_scope="module")
async def node(server):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    return server


async def iterate(node, query, action, **config):
    result = await node.execute_cypher(
        ITERATE, {"query": query, "action": action, "config": config}
    )
    return dict(zip(result.columns, result.rows[0], strict=True))


async def test_names_from_arguments_are_data(node):
    name = "a`) DETACH DELETE (n //"
    statement = """CALL apoc.create.node([$name], apoc.map.fromValues([$name, 1])) YIELD node
        CALL apoc.create.relationship(node, $name, {}, node) YIELD rel FINISH"""
    await rows_of(node, statement, name=name)
    found = await rows_of(node, "MATCH (n)-[r]->() RETURN labels(n), keys(n), type(r)")
    assert found == [[[name], [name], name]]


async def test_labels_and_properties_are_changed_by_element_or_id(node):
    await rows_of(node, "CREATE (n:A:B {a: 1, b: 2})-[:R]->(n)")
    for call in (
        "apoc.create.addLabels(elementId(n), ['C'])",
        "apoc.create.removeLabels([n, null], ['A'])",
        "apoc.create.setProperties(n, ['a', 'c'], [null, 3])",
        "apoc.create.setRelProperty(r, 'w', 4)",
        "db.create.setNodeVectorProperty(n, 'v', [1, 0.5])",
    ):
        await rows_of(node, f"MATCH (n)-[r]->() CALL {call} FINISH")
    found = await rows_of(node, "MATCH (n)-[r]->() RETURN labels(n), [n.a, n.b, n.c, n.v], r.w")
    assert repr(found) == "[[['B', 'C'], [None, 2, 3, [1.0, 0.5]], 4]]"
    setting = "MATCH (n) CALL db.create.setVectorProperty(n, 'v', [2]) YIELD node RETURN node.v"
    assert repr(await value_of(node, setting)) == "[2.0]"


@pytest.mark.parametrize(
    "call",
    [
        "apoc.create.node([''], {})",
        "apoc.create.node([1], {})",
        "apoc.create.node([], {a: {}})",
        "apoc.create.relationship(n, null, {}, n)",
        "apoc.create.addLabels('nobody', ['A'])",
        "apoc.create.setProperties(n, ['a'], [])",
        "apoc.merge.node(['A'], {})",
        "apoc.merge.node(['A'], {a: null})",
        "apoc.merge.relationship(n, 'R', {}, {}, null)",
        "apoc.refactor.mergeNodes([n], {properties: 'keep'})",
        "db.create.setNodeVectorProperty(n, 'v', ['a'])",
        "db.create.setRelationshipVectorProperty(null, 'v', [1])",
    ],
)
async def test_a_bad_argument_fails_the_whole_statement(node, call):
    with pytest.raises(InvalidRequest):
        await rows_of(node, f"UNWIND [1, 2] AS i CREATE (n) WITH n CALL {call} FINISH")
    assert await value_of(node, "MATCH (n) RETURN count(n)") == 0


async def test_each_merge_sees_the_earlier_rows_and_statements(node):
    statement = """UNWIND [[1, 2], [1, 2], [2, 1]] AS pair
        CALL apoc.merge.node(['A'], {id: pair[0]}, {new: true}, {seen: true}) YIELD node AS a
        CALL apoc.merge.node(['A'], {id: pair[1]}) YIELD node AS b
        CALL apoc.merge.relationship(a, 'R', $identity, {n: 1}, b, {n: 2}) YIELD rel FINISH"""
    found = "MATCH (a)-[r]->() RETURN a.id, a.seen, r.k, r.n ORDER BY a.id, r.k"
    await rows_of(node, statement, identity={"k": 1})
    assert await rows_of(node, found) == [[1, True, 1, 2], [2, True, 1, 1]]
    await rows_of(node, statement, identity={})
    assert await rows_of(node, found) == [[1, True, 1, 2], [2, True, 1, 2]]
    await rows_of(node, statement, identity={"k": 2})
    assert await rows_of(node, "MATCH (a)-[r]->() RETURN count(DISTINCT a), count(r)") == [[2, 4]]


@pytest.mark.parametrize(
    ("config", "name", "relationships"),
    [
        ({}, "b", [["OWN", None], ["TO", 1], ["TO", 2]]),
        ({"properties": "discard", "mergeRels": True}, "a", [["OWN", None], ["TO", 1]]),
        ({"mergeRels": True, "produceSelfRel": False}, "b", [["TO", [1, 2]]]),
        (
            {"properties": {"n.*": "combine"}, "mergeRels": True},
            ["a", "b"],
            [["OWN", None], ["TO", 2]],
        ),
    ],
)
async def test_merged_nodes_keep_their_relationships(node, config, name, relationships):
    graph = """CREATE (a:A {name: 'a'})-[:TO {w: 1}]->(c:C), (a)-[:OWN]->(b:B {name: 'b', x: 1}),
        (b)-[:TO {w: 2}]->(c), (c)-[:BACK]->(b)"""
    await rows_of(node, graph)
    merge = "MATCH (a:A), (b:B) CALL apoc.refactor.mergeNodes([a, b, a], $config) YIELD node"
    merged = await rows_of(node, f"{merge} RETURN node.name, node.x, labels(node)", config=config)
    assert merged == [[name, 1, ["A", "B"]]]
    outgoing = "MATCH (:B)-[r]->() RETURN type(r), r.w ORDER BY type(r), r.w"
    assert await rows_of(node, outgoing) == relationships
    assert await value_of(node, "MATCH (:C)-[:BACK]->(:A) RETURN COUNT { (n) }") == 2


@pytest.mark.parametrize(
    ("merged", "config", "loops"),
    [
        ("a, b", "", [1, 2, 3, 4]),
        ("a, b", "produceSelfRel: false", [1, 2, 3]),
        ("a, b", "preserveExistingSelfRels: false", [1, 2, 3, 4]),
        ("a, b", "mergeRels: true", [[3, 4], 1, 2]),
        ("a, b", "mergeRels: true, produceSelfRel: false", [1, 2]),
        ("a, b", "mergeRels: true, preserveExistingSelfRels: false", [[1, 2, 3, 4]]),
        ("a, b", "mergeRels: true, preserveExistingSelfRels: false, produceSelfRel: false", []),
        ("a, a", "mergeRels: true, preserveExistingSelfRels: false, produceSelfRel: false", [1, 2]),
    ],
)
async def test_loops_are_merged_or_dropped_only_as_the_options_say(node, merged, config, loops):
    graph = """CREATE (a:A), (b:B), (a)-[:R {w: 1}]->(a), (a)-[:R {w: 2}]->(a),
        (a)-[:R {w: 3}]->(b), (b)-[:R {w: 4}]->(b)"""
    await rows_of(node, graph)
    merge = f"apoc.refactor.mergeNodes([{merged}], {{{config}}})"
    await rows_of(node, f"MATCH (a:A), (b:B) CALL {merge} YIELD node FINISH")
    weights = """MATCH (a:A)-[r]->(a)
        RETURN CASE WHEN r.w IS :: INTEGER THEN r.w ELSE apoc.coll.sort(r.w) END AS w ORDER BY w"""
    assert await rows_of(node, weights) == [[weight] for weight in loops]


async def test_the_rule_for_any_property_applies_last(node):
    await rows_of(node, "CREATE (:A {tel: 1, telex: 1, zip: 1}), (:B {tel: 2, telex: 2, zip: 2})")
    merge = """MATCH (a:A), (b:B) CALL apoc.refactor.mergeNodes([a, b], {properties: $rules})
        YIELD node RETURN node.tel, node.telex, node.zip"""
    rules = {".*": "discard", "tel.*": "combine", "telex": "overwrite"}
    assert await rows_of(node, merge, rules=rules) == [[[1, 2], 2, 1]]


async def test_a_node_that_an_earlier_row_merged_is_skipped(node):
    await rows_of(node, "CREATE (:A), (:B)-[:R]->()")
    merge = "CALL apoc.refactor.mergeNodes([a, b]) YIELD node RETURN labels(node)"
    rows = await rows_of(node, f"MATCH (a:A), (b:B) UNWIND [1, 2] AS row {merge}")
    assert rows == [[["A", "B"]]] * 2
    assert await value_of(node, "MATCH (:A)-[r]->() RETURN count(r)") == 1


async def test_a_merged_node_can_take_over_a_unique_key(node):
    await rows_of(node, "CREATE CONSTRAINT one FOR (n:U) REQUIRE n.k IS UNIQUE")
    await rows_of(node, "CREATE (:U {k: 1}), (:U {k: 2})")
    merge = "MATCH (a {k: 1}), (b {k: 2}) CALL apoc.refactor.mergeNodes([a, b]) YIELD node FINISH"
    await rows_of(node, merge)
    assert await rows_of(node, "MATCH (n:U) RETURN n.k") == [[2]]


@pytest.mark.parametrize("parallel", [False, True])
async def test_a_failed_batch_is_reported_and_the_others_commit(node, parallel):
    config = {"batchSize": 2, "parallel": parallel, "retries": 1, "failedParams": 1}
    action = "CREATE (:N {q: $top / (i - 3)})"
    query = "UNWIND range(1, $top) AS i RETURN i"
    done = await iterate(node, query, action, params={"top": 5}, **config)
    assert (done["batches"], done["total"], done["failedBatches"], done["retries"]) == (3, 5, 1, 1)
    assert (done["committedOperations"], done["failedParams"]) == (3, {"1": [{"i": 3}]})
    assert list(done["errorMessages"].values()) == [1]
    assert done["updateStatistics"]["nodesCreated"] == 3
    assert await rows_of(node, "MATCH (n) RETURN n.q ORDER BY n.q") == [[-5], [-2], [2]]


@pytest.mark.parametrize(
    ("action", "config"),
    [
        ("SET n.total = n.total + i", {}),
        ("SET n.total = n.total + i", {"batchMode": "SINGLE"}),
        ("WITH $n AS n SET n.total = n.total + $i", {}),
        ("UNWIND $_batch AS row WITH row.n AS n, row.i AS i SET n.total = n.total + i", {}),
    ],
)
async def test_an_action_sees_the_writes_of_earlier_rows_and_batches(node, action, config):
    await rows_of(node, "CREATE ({total: 0})")
    statement = f"MATCH (n) {ITERATE} YIELD failedBatches RETURN failedBatches, n.total"
    query, config = "MATCH (n) UNWIND range(1, 7) AS i RETURN n, i", {"batchSize": 3, **config}
    assert await rows_of(node, statement, query=query, action=action, config=config) == [[0, 28]]


@pytest.mark.parametrize(("more", "counted"), [("", 0), ("SET n.seen = true", 1)])
async def test_batches_that_only_undo_their_labels_are_no_update(node, more, counted):
    await rows_of(node, "CREATE (:Undone)")
    result = await node.execute_cypher(f"""CALL apoc.periodic.iterate('MATCH (n:Undone) RETURN n',
        'SET n:Open REMOVE n:Open {more}', {{}}) YIELD updateStatistics AS s
        RETURN s.labelsAdded""")
    assert (result.rows, result.operations.labels_added) == ([[1]], counted)


async def test_a_query_of_several_parts_is_cut_into_full_batches(node):
    query = "UNWIND range(1, 2500) AS i RETURN apoc.text.repeat('a', 2000) AS `a``b`"
    done = await iterate(node, query, "WITH count(`a``b`) AS n CREATE ({n: n})", batchSize=1200)
    assert done["errorMessages"] == {}
    assert await rows_of(node, "MATCH (b) RETURN b.n ORDER BY b.n") == [[100], [1200], [1200]]


@pytest.mark.parametrize(
    ("query", "action", "message"),
    [
        ("CREATE (n) RETURN n", "SET n.a = 1", "cypherIterate: .*cannot write"),
        ("RETURN 1 AS a", "CREATE (", "cypherAction: "),
        ("RETURN 1 AS a", "CREATE INDEX $a FOR (n:A) ON (n.a)", "cannot change the schema"),
        ("RETURN 1 AS a", "CALL apoc.periodic.iterate('', '', {}) FINISH", "commit batches"),
    ],
)
async def test_inner_statements_are_checked_before_any_batch(node, query, action, message):
    with pytest.raises(CypherError, match=message):
        await iterate(node, query, action)


async def test_batches_can_open_a_transaction_but_are_not_part_of_it(node):
    given = {"query": "UNWIND [1, 2] AS i RETURN i", "action": "CREATE ()", "config": {}}
    transaction = node.begin_cypher()
    await transaction.run(ITERATE, given)
    assert (await transaction.run("MATCH (n) SET n.a = 1 RETURN count(n)")).rows == [[2]]
    with pytest.raises(NeedsImplicitTransaction):
        await transaction.run(ITERATE, given)
    assert await rows_of(node, "MATCH (n) RETURN n.a") == [[None], [None]]
    transaction = node.begin_cypher()
    result = await transaction.run(ITERATE, given)
    assert await transaction.commit() >= result.timestamp
    assert await value_of(node, "MATCH (n) RETURN count(n)") == 4


async def test_renaming_a_property_decodes_only_the_records_that_may_have_it(node):
    await rows_of(node, "UNWIND range(1, 20) AS i CREATE ({other: i})")
    await rows_of(node, "CREATE ({größe: 1}), ({other: 'größe'}), (:Later)")
    await rows_of(node, "MATCH (n:Later) SET n.größe = 2")
    rename = "CALL apoc.refactor.rename.nodeProperty('größe', 'size') YIELD total RETURN total"
    with patch.object(task_context, "all_properties", wraps=task_context.all_properties) as decode:
        assert await value_of(node, rename) == 2
    assert sum(len(call.args[0]) for call in decode.call_args_list) == 3
