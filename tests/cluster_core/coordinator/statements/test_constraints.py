"""Tests of existence, type and key constraints, and of unique relationships, on one server."""

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import SchemaError
from cluster_core.errors import AlreadyExists, ConstraintViolated
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    UpdateEdge,
    UpdateNode,
)
from tests.cluster_core.single_node import execute, single_node

LIMITS = LimitConfig(detach_step_edges_max=4, transaction_detach_edges_max=30)
NAMED = "CREATE CONSTRAINT named FOR (s:Ship) REQUIRE s.name IS NOT NULL"
VOYAGE = "CREATE CONSTRAINT voyage FOR ()-[v:SAILS]-() REQUIRE v.no IS UNIQUE"


@pytest.fixture
async def cluster(request):
    count = getattr(request, "param", 3)
    async with single_node(ClusterConfig(partition_count=count, limits=LIMITS)) as started:
        yield started


async def run(cluster, *statements):
    return [(await cluster.execute_cypher(statement)).rows for statement in statements][-1]


async def refused(cluster, statement, words, error=ConstraintViolated):
    with pytest.raises(error, match=words):
        await cluster.execute_cypher(statement)


async def transact(cluster, *operations):
    return await cluster.execute_transaction(list(map(BatchOperation, operations)))


async def test_only_the_final_version_of_a_node_needs_the_property(cluster):
    await run(cluster, NAMED, "CREATE (s:Ship) SET s.name = 'Fram'", "CREATE ()-[:Ship]->(:Boat)")
    await run(cluster, "CREATE (s:Ship) WITH s, elementId(s) AS id SET s.name = id")
    await run(cluster, "CREATE (s:Ship) DELETE s")
    for statement in (
        "CREATE (:Ship)",
        "MERGE (:Ship {tons: 1})",
        "MATCH (s:Ship) REMOVE s.name",
        "MATCH (s:Ship) SET s = {}",
        "MATCH (b:Boat) SET b:Ship",
        "UNWIND range(1, 20) AS n CREATE (:Ship {name: nullIf(n, 9)})",
    ):
        await refused(
            cluster, statement, r"Node\(\w+\) with label `Ship` must have the property `n"
        )
    (ship,) = await execute(cluster, [CreateNode(("Ship",), {"name": "Maud"})])
    await transact(cluster, UpdateNode(ship, {"name": None}), UpdateNode(ship, {"name": "Gjøa"}))
    with pytest.raises(ConstraintViolated) as raised:
        await transact(cluster, CreateNode(), UpdateNode(ship, {"name": None}), CreateNode())
    assert (raised.value.extra["index"], raised.value.extra["properties"]) == (1, ["name"])
    await run(cluster, "MATCH (s:Ship {name: 'Fram'}) REMOVE s.name, s:Ship")
    await run(cluster, "DROP CONSTRAINT named", "CREATE (:Ship)")


async def test_a_type_constraint_allows_its_types_and_a_missing_property(cluster):
    types = "INTEGER | DATE | LIST<STRING NOT NULL>"
    await run(cluster, f"CREATE CONSTRAINT FOR ()-[c:CARRIES]-() REQUIRE c.load IS :: {types}")
    for value in ("1", "null", "date()", "[]", "['tea']"):
        await run(cluster, f"CREATE (:CARRIES {{load: 1.5}})-[:CARRIES {{load: {value}}}]->()")
    for value, actual in {
        "1.0": "FLOAT",
        "true": "BOOLEAN",
        "'tea'": "STRING",
        "datetime()": "ZONED DATETIME",
        "duration('P1D')": "DURATION",
        "point({x: 1, y: 2})": "POINT",
        "[1]": "LIST<INTEGER NOT NULL>",
    }.items():
        statement = f"MATCH ()-[c:CARRIES]->() SET c.load = {value}"
        await refused(cluster, statement, f"with type `CARRIES` .* but was of type `{actual}`")


async def test_a_key_must_exist_and_be_unique(cluster):
    await run(
        cluster,
        "CREATE CONSTRAINT berth FOR (b:Berth) REQUIRE (b.pier, b.no) IS NODE KEY",
        "CREATE CONSTRAINT FOR ()-[m:MOORS]-() REQUIRE (m.day, m.no) IS RELATIONSHIP KEY",
        "CREATE (:Berth {pier: 1, no: 1})<-[:MOORS {day: 1, no: 1}]-(:MOORS {day: 1, no: 1})",
    )
    await refused(cluster, "CREATE (:Berth {pier: 1})", r"the properties \(`pier`, `no`\)")
    await refused(cluster, "CREATE (:Berth {pier: 1, no: 1})", "the same", AlreadyExists)
    await refused(cluster, "CREATE ()-[:MOORS {day: 1}]->()", "must have the properties")
    await refused(cluster, "CREATE ()-[:MOORS {day: 1, no: 1.0}]->()", "already exists with type")
    unique = "CREATE CONSTRAINT FOR (b:Berth) REQUIRE (b.no, b.pier) IS UNIQUE"
    await refused(cluster, unique, "Constraint already exists", SchemaError)
    assert await run(cluster, "MATCH (n:MOORS {day: 1, no: 1}) RETURN count(n)") == [[1]]
    listed = [(one.kind, one.unique, one.for_relationships) for one in await cluster.indexes()]
    assert listed == [("key", True, False), ("key", True, True)]


async def test_a_constraint_is_not_mistaken_for_an_index(cluster):
    await run(cluster, NAMED, "UNWIND range(1, 9) AS n CREATE (:Ship {name: n})")
    assert await run(cluster, "MATCH (s:Ship) WHERE s.name > 7 SET s.x = 1 RETURN count(s)") == [
        [2]
    ]
    assert (await cluster.declare_index("Ship", "name"))[1]
    await cluster.drop_index("Ship", "name")
    await refused(cluster, "CREATE (:Ship)", "must have")


async def test_existing_data_that_violates_a_constraint_leaves_nothing_behind(cluster):
    await run(
        cluster, "CREATE (s:Ship {tons: 'x'}), (s)-[:SAILS {no: 1}]->(s)-[:SAILS {no: 1}]->()"
    )
    for statement, words in {
        NAMED: "must have the property `name`",
        "CREATE CONSTRAINT FOR (s:Ship) REQUIRE s.tons IS :: FLOAT": "was of type `STRING`",
        "CREATE CONSTRAINT FOR (s:Ship) REQUIRE s.name IS NODE KEY": "must have the property",
        VOYAGE: "relationships .* have the same no",
    }.items():
        await refused(cluster, statement, f"Unable to create Constraint.*{words}", SchemaError)
    await run(cluster, "CREATE (:Ship {tons: 1})-[:SAILS {no: 1}]->()")
    assert await run(cluster, "SHOW CONSTRAINTS") == []


async def test_a_statement_of_a_transaction_raises_its_own_violation(cluster):
    await run(cluster, NAMED, VOYAGE, "CREATE (:Port)-[:SAILS {no: 1}]->()")
    sail = "CREATE ()-[:SAILS {no: %d}]->()"
    for *passing, failing in (
        ["CREATE (s:Ship) SET s.name = 1", "CREATE (:Ship)"],
        [sail % 1],
        [sail % 2, sail % 2],
        ["MATCH (p:Port) DETACH DELETE p", sail % 1, sail % 1],
    ):
        transaction = cluster.begin_cypher(eager_constraints=True)
        for statement in passing:
            await transaction.run(statement)
        with pytest.raises(ConstraintViolated):
            await transaction.run(failing)


@pytest.mark.parametrize("cluster", [1, 3], indirect=True)
async def test_operations_move_the_keys_of_edges(cluster):
    await run(cluster, VOYAGE)
    port, sea, dock = await execute(cluster, [CreateNode()] * 3)
    edges = await execute(cluster, [CreateEdge("SAILS", port, sea, {"no": no}) for no in range(9)])
    for duplicate in (CreateEdge("SAILS", sea, sea, {"no": 1}), UpdateEdge(edges[0], {"no": 1})):
        with pytest.raises(ConstraintViolated, match="already exists with type `SAILS`"):
            await cluster.execute_operation(duplicate)
        with pytest.raises(ConstraintViolated, match="already exists with type `SAILS`"):
            await transact(cluster, CreateNode(), duplicate)
    with pytest.raises(ConstraintViolated, match="two edges"):
        await transact(cluster, *(UpdateEdge(edge, {"no": 99}) for edge in edges))
    await transact(cluster, UpdateEdge(edges[0], {"no": 1}), UpdateEdge(edges[1], {"no": 0}))
    await transact(cluster, UpdateEdge(edges[0], {"no": 2}), DeleteEdge(edges[2]))
    await cluster.execute_operation(DeleteNode(port, detach=True))
    again = [CreateEdge("SAILS", sea, dock, {"no": no % 20}) for no in range(40)]
    outcomes = await cluster.execute_batch(list(map(BatchOperation, again)))
    assert sum(isinstance(one, ConstraintViolated) for one in outcomes) == 20
    await transact(cluster, DeleteNode(dock, detach=True), CreateEdge("SAILS", sea, sea, {"no": 3}))
    assert await run(cluster, "MATCH ()-[v:SAILS]->() RETURN v.no") == [[3]]


@pytest.mark.parametrize("count", [2, 20, 50], ids=["operations", "write sets", "hub"])
async def test_statements_move_the_keys_of_relationships(cluster, count):
    create = (
        f"CREATE (p:Port) WITH p UNWIND range(1, {count}) AS n CREATE (p)-[:SAILS {{no: n}}]->()"
    )
    delete = "MATCH (old:Port) DETACH DELETE old"
    await run(cluster, create, VOYAGE)
    await refused(cluster, create, "already exists with type `SAILS` and property `no` = ")
    await refused(cluster, "MATCH ()-[v:SAILS]->() SET v.no = 0", "already exists|two edges")
    await run(cluster, "MATCH ()-[v:SAILS]->() SET v.no = v.no + 1")
    await run(cluster, delete, create, f"{delete} WITH count(*) AS deleted {create}")
    await refused(cluster, "CREATE ()-[:SAILS {no: 2}]->()", "already exists")
    assert await run(cluster, "MATCH ()-[v:SAILS]->() RETURN count(DISTINCT v.no)") == [[count]]


async def test_a_violation_fails_only_its_own_batch(cluster):
    await run(cluster, NAMED, VOYAGE)
    batches = """
        UNWIND [[1, 1], [null, 2], [3, 1], [4, 4]] AS row
        CALL (row) { CREATE (:Ship {name: row[0]})-[:SAILS {no: row[1]}]->() }
        IN TRANSACTIONS OF 1 ROW ON ERROR CONTINUE
    """
    assert await run(cluster, batches, "MATCH (s:Ship) RETURN s.name ORDER BY s.name") == [[1], [4]]


@pytest.mark.parametrize(
    "statements",
    [
        ["MATCH (s:Ship {no: 1}) SET s.n = 1", "CREATE (:Ship {no: 1})"],
        ["MATCH (s:Ship {no: 1}) CREATE (:Ship {no: 1}) SET s.n = 1"],
        ["MATCH (s:Ship) SET s.no = 2", "CREATE (:Ship {no: 1})", "MATCH (s {no: 2}) SET s.no = 1"],
    ],
)
async def test_a_statement_cannot_take_the_key_of_an_updated_node(cluster, statements):
    await run(cluster, "CREATE CONSTRAINT FOR (s:Ship) REQUIRE s.no IS UNIQUE")
    await run(cluster, "CREATE (:Ship {no: 1})")
    transaction = cluster.begin_cypher(eager_constraints=True)
    for statement in statements[:-1]:
        await transaction.run(statement)
    with pytest.raises(AlreadyExists):
        await transaction.run(statements[-1])
