"""Options and edge cases of the APOC procedures, model-labelled from the source of APOC 5.26."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

HARBOUR = """CREATE (a:Ship:Ferry {no: 1}), (b:Ship {no: 2}), (c:Ship {no: 3}),
    (p:Pier:`x:y` {zone: 'n'}), (a)-[:TOWS]->(b), (b)-[:TOWS]->(c), (b)-[:TOWS]->(c),
    (a)-[:AT]->(p)"""
SCHEMA = (
    "CREATE CONSTRAINT ship FOR (n:Ship) REQUIRE n.no IS UNIQUE",
    "CREATE INDEX pier FOR (n:Pier) ON (n.zone)",
    "CALL db.awaitIndexes()",
)
CONNECTIONS = "YIELD relationships UNWIND relationships AS r RETURN type(r), r.out, r.in"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        for statement in SCHEMA:
            await rows_of(node, statement)
        yield node


@pytest_asyncio.fixture(loop_scope="module")
async def harbour(server):
    await rows_of(server, "MATCH (n) DETACH DELETE n")
    await rows_of(server, HARBOUR)
    return server


@pytest.mark.parametrize(
    ("call", "rows"),
    [
        ("create.node([null, 'Buoy'], null) YIELD node RETURN labels(node)", [[["Buoy"]]]),
        ("create.nodes([null], [null, s]) YIELD node RETURN node.no", [[None], [1]]),
        ("create.addLabels(s, [null]) YIELD node RETURN labels(node)", [[["Ferry", "Ship"]]]),
        ("create.setLabels(s, [null, 'Ship']) YIELD node RETURN labels(node)", [[["Ship"]]]),
        ("create.removeLabels(s, ['Ship', null]) YIELD node RETURN labels(node)", [[["Ferry"]]]),
        (r"path.subgraphNodes(s, {labelFilter: '>x\\:y'}) YIELD node RETURN node.zone", [["n"]]),
        ("path.subgraphNodes(s, {limit: 0.0, optional: 1}) YIELD node RETURN node", [[None]]),
        ("path.subgraphAll(s, {maxLevel: 1.0}) YIELD nodes RETURN size(nodes)", [[3]]),
        (
            "meta.data({sample: 10.0}) YIELD label, property, left, right "
            "WHERE label = 'Ship' AND property = 'TOWS' RETURN left, right",
            [[1, 0]],
        ),
        (
            "meta.data() YIELD unique, otherLabels WHERE unique RETURN otherLabels",
            [[["Ferry"]]],
        ),
        (
            "schema.nodes() YIELD label, status, failure, userDescription "
            "RETURN label, status, failure, userDescription CONTAINS toLower(label)",
            [
                ["Ship", "", "NO FAILURE", True],
                ["Pier", "ONLINE", "NO FAILURE", True],
                ["Ship", "ONLINE", "NO FAILURE", True],
            ],
        ),
        ("schema.properties.distinct('', 'zone') YIELD value RETURN value", [[["n"]]]),
        ("schema.properties.distinct('Ship', '') YIELD value RETURN size(value)", [[3]]),
    ],
)
async def test_procedures_return_what_apoc_returns(harbour, call, rows):
    assert await rows_of(harbour, f"MATCH (s:Ferry) CALL apoc.{call}") == rows


@pytest.mark.parametrize(
    ("config", "rows"),
    [
        ("labels: ['Ferry', 'Ship'], maxRels: -1", [["TOWS", 1, 3], ["TOWS", 3, 3]]),
        ("rels: ['AT'], excludes: ['Ferry', 'x:y']", [["AT", 1, 1]]),
        ("excludes: ['AT', 'TOWS']", []),
    ],
)
async def test_a_meta_graph_is_filtered_and_counts_each_side(harbour, config, rows):
    assert await rows_of(harbour, f"CALL apoc.meta.subGraph({{{config}}}) {CONNECTIONS}") == rows


@pytest.mark.parametrize(
    ("action", "config", "batches", "values"),
    [
        (
            "CREATE (:Log {v: i})",
            {"batchSize": 2.0, "concurrency": 2.0, "retries": 1.0},
            2,
            [1, 2, 3],
        ),
        ("CREATE (:Log {v: i})", {"batchSize": "1", "parallel": "false"}, 3, [1, 2, 3]),
        ("CREATE (:Log {v: i * $i})", {"params": {"i": 10}}, 1, [10, 20, 30]),
        ("CREATE (:Log {v: $i})", {"params": {"i": 10}}, 1, [10, 10, 10]),
        ("WITH $i as k CREATE (:Log {v: k})", {"params": {"i": 10}}, 1, [1, 2, 3]),
        ("WITH $i AS k CREATE (:Log {v: k})", {"batchMode": "batch_single"}, 1, [1, 2, 3]),
        ("CREATE (:Log {v: i + $i})", {"iterateList": 0}, 1, [2, 4, 6]),
        ("CREATE (:Log {v: i * size($_batch)})", {}, 1, [3, 6, 9]),
        # APOC fails on the following, or repeats them for each row.
        ("CREATE (i:Log {v: $i})", {}, 1, [1, 2, 3]),
        ("CREATE (s:Log {v: $i})", {}, 1, [1, 2, 3]),
        ("MATCH (s)-[:TOWS]->() CREATE (:Log {v: $i})", {}, 1, [1, 2, 3]),
        ("FOREACH (row IN $_batch | CREATE (:Log {v: row.i}))", {}, 1, [1, 2, 3]),
    ],
)
async def test_an_action_gets_its_columns_and_parameters(harbour, action, config, batches, values):
    query = "MATCH (s:Ferry) UNWIND [1, 2, 3] AS i RETURN s, i"
    call = "CALL apoc.periodic.iterate($query, $action, $config) YIELD batches, errorMessages"
    done = await rows_of(harbour, call, query=query, action=action, config=config)
    assert done == [[batches, {}]]
    assert await rows_of(harbour, "MATCH (n:Log) RETURN n.v ORDER BY n.v") == [[v] for v in values]


@pytest.mark.parametrize(
    ("ending", "outcome", "left"),
    [
        ("RETURN count(*)", [3, 2, 3, 0, {}], 0),
        ("RETURN count(*) / (2 - $_total)", [2, 2, 3, 1, {"/ by zero": 1}], 0),
        ("", [0, 0, 1, 1, {"the statement must return one column of integers": 1}], 3),
    ],
)
async def test_commit_repeats_a_statement_until_it_returns_zero(harbour, ending, outcome, left):
    statement = f"MATCH (s:Ship) WITH s LIMIT $limit DETACH DELETE s {ending}"
    outputs = "updates, executions, batches, failedBatches, batchErrors"
    call = f"CALL apoc.periodic.commit($text, {{limit: 2}}) YIELD {outputs} RETURN {outputs}"
    assert await rows_of(harbour, call, text=statement) == [outcome]
    assert await rows_of(harbour, "MATCH (s:Ship) RETURN count(s)") == [[left]]


async def test_commit_refuses_a_statement_without_a_limit(harbour):
    with pytest.raises(CypherError, match="must contain a `limit`"):
        await rows_of(harbour, "CALL apoc.periodic.commit('CREATE () RETURN 1 // limit ')")


async def test_a_query_without_rows_makes_one_empty_batch(harbour):
    call = "CALL apoc.periodic.iterate('MATCH (n:Log) RETURN n', 'DELETE n', {})"
    assert await rows_of(harbour, f"{call} YIELD batches, total, failedBatches") == [[1, 0, 0]]


@pytest.mark.parametrize(
    "config", ["limit: 'few'", "limit: 0.0 / 0", "limit: true", "optional: []"]
)
async def test_an_option_that_cannot_be_converted_is_named(server, config):
    with pytest.raises(CypherError, match=f"`{config.partition(':')[0]}`"):
        await rows_of(server, f"CALL apoc.path.subgraphNodes([], {{{config}}})")


async def test_only_a_whole_float_is_taken_as_an_id(server):
    for number, message in ((7.0, "7 is not the id of a node"), (7.5, "not a float")):
        with pytest.raises(CypherError, match=message):
            await rows_of(server, "CALL apoc.create.addLabels($id, [])", id=number)


AT = "MATCH (s:Ferry)-[r:AT]->(p) MATCH (third {no: 3}) SET r.n = 7 WITH *"


@pytest.mark.parametrize(
    ("call", "after"),
    [
        ("setType(r, 'NEAR')", [1, "NEAR", None]),
        ("from(r, third)", [3, "AT", None]),
        ("to(r, third)", [1, "AT", 3]),
        ("invert(r)", [None, "AT", 1]),
    ],
)
async def test_a_redirected_relationship_replaces_the_old_one(harbour, call, after):
    statement = f"""{AT}, id(r) AS old CALL apoc.refactor.{call} YIELD input, output, error
        RETURN input = old, output.n, error"""
    assert await rows_of(harbour, statement) == [[True, 7, None]]
    assert await rows_of(harbour, "MATCH (a)-[r {n: 7}]->(b) RETURN a.no, type(r), b.no") == [after]
    assert await rows_of(harbour, "MATCH ()-[r]->() RETURN count(r)") == [[4]]


@pytest.mark.parametrize("source", ["MATCH (:Ferry)-[r:AT]->()", "CREATE ()-[r:NEW]->()"])
async def test_a_relationship_in_two_rows_is_redirected_once(harbour, source):
    statement = f"""{source} WITH r UNWIND [1, 2] AS row
        CALL apoc.refactor.setType(r, 'NEAR') YIELD input, output, error
        RETURN count(DISTINCT input), count(output), collect(error)"""
    assert await rows_of(harbour, statement) == [
        [1, 1, ["the relationship has already been deleted"]]
    ]
    assert await rows_of(harbour, "MATCH ()-[r:NEAR]->() RETURN count(r)") == [[1]]


async def test_a_clone_has_the_labels_properties_and_relationships(harbour):
    statement = """MATCH (s {no: 2}) SET s.tons = 5 WITH s
        CALL apoc.refactor.cloneNodes([s], true, ['no']) YIELD output AS c
        RETURN labels(c), properties(c), COUNT { (c)-->() }, COUNT { (c)<--() }"""
    assert await rows_of(harbour, statement) == [[["Ship"], {"tons": 5}, 2, 1]]


CLONE = """CREATE (a:Stop {k: 'a'})-[r:LEG {km: 1}]->(b:Stop {k: 'b'})-[:LEG {km: 2}]->(a),
        (b)-[out:LEG {km: 3}]->(c:Stop {k: 'c'})
    WITH * CALL apoc.refactor.cloneSubgraph(%s) YIELD output SET output:Clone"""


@pytest.mark.parametrize(
    ("arguments", "legs"),
    [
        ("[a, b, null]", [["a", 1, "b"], ["b", 2, "a"]]),
        ("[a, b], [r, out], {skipProperties: ['km']}", [["a", None, "b"]]),
        ("[a, b], [], {standinNodes: [[a, c]]}", [["c", 1, "b"], ["b", 2, "c"]]),
        ("null", []),
    ],
)
async def test_a_cloned_subgraph_is_linked_only_to_its_stand_ins(harbour, arguments, legs):
    await rows_of(harbour, CLONE % arguments)
    cloned = "MATCH (x)-[r]->(y) WHERE x:Clone OR y:Clone RETURN x.k, r.km, y.k ORDER BY r.km"
    assert await rows_of(harbour, cloned) == legs


async def test_what_paths_share_is_cloned_once(harbour):
    paths = "FromPaths(COLLECT { MATCH p = (a)-[*]->(end) WHERE end <> a RETURN p })"
    await rows_of(harbour, CLONE.replace("(%s)", paths))
    cloned = "MATCH (x:Clone)-[r]->(y:Clone) RETURN x.k, r.km, y.k ORDER BY r.km"
    assert await rows_of(harbour, cloned) == [["a", 1, "b"], ["b", 3, "c"]]


async def test_a_stand_in_needs_its_original(harbour):
    with pytest.raises(CypherError, match="pairs of nodes"):
        await rows_of(harbour, CLONE % "[a], [], {standinNodes: [[c]]}")


@pytest.mark.parametrize(
    ("call", "total", "constraints", "pattern"),
    [
        ("label('Ship', 'Boat')", 3, ["ship"], "(:Boat&!Ship)"),
        ("label('Ship', 'Boat', [s, p])", 1, ["ship"], "(:Boat)"),
        ("type('TOWS', 'PULLS')", 3, [], "()-[:PULLS]->()"),
        ("nodeProperty('no', 'id')", 3, ["ship"], "(n WHERE n.id > 0 AND n.no IS NULL)"),
        ("typeProperty('n', 'm')", 1, [], "()-[{m: 7}]->()"),
    ],
)
async def test_names_are_changed(harbour, call, total, constraints, pattern):
    statement = f"""{AT} CALL apoc.refactor.rename.{call} YIELD total, constraints
        RETURN total, constraints, COUNT {{ {pattern} }}"""
    assert await rows_of(harbour, statement) == [[total, constraints, total]]


async def test_virtual_elements_mix_with_stored_ones_but_cannot_be_written(harbour):
    made = """MATCH (s:Ferry) WITH s, apoc.create.vNode(['Fleet'], {size: 3}) AS v
        CALL apoc.create.vRelationship(s, 'IN', {n: 1}, v) YIELD rel"""
    statement = f"""{made} SET s.seen = true WITH * OPTIONAL MATCH (v)--(other)
        RETURN v, rel, endNode(rel).size, other, collect(apoc.create.virtual.fromNode(s, ['no']))"""
    ((fleet, rel, size, other, (copy,)),) = await rows_of(harbour, statement)
    assert (fleet.labels, rel.target, size, other) == (("Fleet",), fleet, 3, None)
    assert (copy.labels, copy.properties) == (("Ferry", "Ship"), {"no": 1})
    assert await rows_of(harbour, f"{made} MATCH (v)-[*1..3]-(n) RETURN count(n)") == [[0]]
    for write in (
        "SET v.a = 1",
        "SET v:A",
        "DELETE rel",
        "DETACH DELETE v",
        "CREATE (s)-[:A]->(v)",
    ):
        with pytest.raises(CypherError, match="virtual"):
            await rows_of(harbour, f"{made} {write}")
    assert await rows_of(harbour, "MATCH (n) RETURN count(n)") == [[4]]


async def test_properties_are_listed_by_labels_and_by_type(harbour):
    assert await rows_of(
        harbour, "CALL apoc.meta.nodeTypeProperties({excludeLabels: ['x:y']})"
    ) == [
        [":`Ferry`:`Ship`", ["Ferry", "Ship"], "no", ["Long"], False, 1, 1],
        [":`Pier`:`x:y`", ["Pier", "x:y"], "zone", ["String"], False, 1, 1],
        [":`Ship`", ["Ship"], "no", ["Long"], False, 2, 2],
    ]
    assert await rows_of(harbour, "CALL apoc.meta.relTypeProperties({includeRels: ['TOWS']})") == [
        [":`TOWS`", ["Ferry", "Ship"], ["Ship"], None, None, False, 0, 1],
        [":`TOWS`", ["Ship"], ["Ship"], None, None, False, 0, 2],
    ]


@pytest.mark.parametrize(
    ("subject", "older", "newer", "name"),
    [
        ("node", "labels", "includeLabels", "Ship"),
        ("node", "excludes", "excludeLabels", "Ship"),
        ("rel", "rels", "includeRels", "TOWS"),
    ],
)
async def test_meta_takes_the_older_option_names(harbour, subject, older, newer, name):
    call = f"CALL apoc.meta.{subject}TypeProperties($config)"
    found = await rows_of(harbour, call, config={older: [name]})
    assert found == await rows_of(harbour, call, config={newer: [name]})
    assert found != await rows_of(harbour, call, config={})


async def test_a_schema_is_asserted(harbour):
    exists = """RETURN apoc.schema.node.indexExists('Pier', ['zone']),
        apoc.schema.node.constraintExists('Pier', ['zone']),
        apoc.schema.relationship.indexExists('Pier', ['zone'])"""
    assert await rows_of(harbour, exists) == [[True, False, False]]
    call = "CALL apoc.schema.assert({Buoy: [['a', 'b']]}, {Ship: ['no'], Pier: ['zone']})"
    assert await rows_of(harbour, call) == [
        ["Pier", "zone", ["zone"], False, "DROPPED"],
        ["Buoy", None, ["a", "b"], False, "CREATED"],
        ["Ship", "no", ["no"], True, "KEPT"],
        ["Pier", "zone", ["zone"], True, "CREATED"],
    ]
    assert await rows_of(harbour, exists) == [[True, True, False]]
    kept = await rows_of(harbour, "CALL apoc.schema.assert(null, {}, false) YIELD action RETURN *")
    assert kept == [["KEPT"]] * 3
    await rows_of(harbour, "CALL apoc.schema.assert({}, {Ship: ['no']})")
    await rows_of(harbour, SCHEMA[1])
