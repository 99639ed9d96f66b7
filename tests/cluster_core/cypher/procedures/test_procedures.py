"""Tests of the procedures that read, and of streaming, memory and access for all procedures."""

import math
from collections import defaultdict
from contextlib import contextmanager
from itertools import count

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.procedures import PROCEDURES, Procedure, census, register, unregister
from cluster_core.cypher.procedures.registry import ALL_AGGREGATES
from cluster_core.cypher.procedures.signatures import built_in
from cluster_core.cypher.values import Kind
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.town import STORAGES, TOWN, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def town(request):
    config = ClusterConfig(partition_count=4, storage=STORAGES[request.param])
    async with single_node(config) as node:
        await node.execute_cypher(TOWN)
        await node.execute_cypher("CREATE INDEX FOR (p:Person) ON (p.age)")
        await node.execute_cypher("CALL db.awaitIndexes()")
        yield node


@contextmanager
def registered(procedure):
    register(procedure)
    try:
        yield
    finally:
        unregister(procedure.name)


async def test_an_endless_procedure_is_read_as_far_as_needed_and_then_closed(town):
    closed = []

    async def numbers(store, first):
        try:
            yield ([number] for number in count(first))
        finally:
            closed.append(first)

    takes, gives = {"first": Kind.INTEGER}, {"n": Kind.INTEGER}
    with registered(Procedure("my.numbers", takes, gives, numbers, optional=1, defaults=(7,))):
        assert await rows_of(town, "CALL my.numbers() YIELD n RETURN n LIMIT 2") == [[7], [8]]
    assert closed == [7]


async def test_the_memory_of_a_call_counts_until_it_ends(town):
    async def hold(call, share):
        call.keep(int(share * call.limits.cypher_memory_bytes_max))
        return []

    with registered(built_in("my.hold", {"share": Kind.FLOAT}, {}, hold, "")):
        statement = "UNWIND [1, 2, 3] AS i CALL my.hold($share) RETURN count(*)"
        assert await value_of(town, statement, share=0.6) == 3
        with pytest.raises(TooLarge, match="memory"):
            await value_of(town, statement, share=1.1)


async def test_dynamic_cypher_cannot_write_in_a_procedure_that_reads(town):
    async def run(call, text):
        return (await call.run(await call.prepare(text), call.store, {}, stream=False)).rows

    with registered(built_in("my.run", {"text": Kind.STRING}, {"value": Kind.ANY}, run, "")):
        assert await value_of(town, "CALL my.run('RETURN 1')") == 1
        for text in (
            "CREATE ()",
            "CALL apoc.create.node([], {})",
            "DROP INDEX a",
            "LOAD CSV FROM 'file:///a' AS row RETURN row",
        ):
            with pytest.raises(CypherError, match="cannot write"):
                await rows_of(town, "CALL my.run($text)", text=text)


async def test_a_writing_procedure_makes_its_statement_a_write(town):
    for name, procedure in PROCEDURES.items():
        if name.startswith(
            ("apoc.create", "apoc.merge", "apoc.refactor", "apoc.peri", "db.create")
        ) and not name.startswith(("apoc.create.v", "apoc.create.uuids")):
            call = f"CALL {name}({', '.join(['null'] * len(procedure.takes))})"
            assert (await town.execute_cypher(f"EXPLAIN {call}")).explained_access == "write", name
            with pytest.raises(Exception, match="read-only transaction cannot write"):
                await town.begin_cypher(read_only=True).run(call)


async def test_meta_data_lists_properties_and_outgoing_types(town):
    columns = "label, property, type, other, elementType, index"
    rows = await rows_of(
        town, f"CALL apoc.meta.data({{sample: 9}}) YIELD {columns} RETURN {columns}"
    )
    assert [it for it in rows if {"Cook", "City"}.isdisjoint(it[:2])] == [
        ["Person", "age", "INTEGER", [], "node", True],
        ["Person", "name", "STRING", [], "node", False],
        ["KNOWS", "since", "INTEGER", [], "relationship", False],
        ["Person", "KNOWS", "RELATIONSHIP", ["Cook", "Person"], "node", False],
        ["KNOWS", "Person", "RELATIONSHIP", ["Cook", "Person"], "relationship", False],
        ["Person", "LIVES_IN", "RELATIONSHIP", ["City"], "node", False],
        ["LIVES_IN", "Person", "RELATIONSHIP", ["City"], "relationship", False],
    ]


async def test_meta_schema_has_exact_counts_whatever_the_sample(town):
    schema = await value_of(town, "CALL apoc.meta.schema({sample: 1})")
    assert (schema["Person"]["count"], schema["KNOWS"]["count"]) == (4, 4)
    assert schema["Cook"]["labels"] == ["Person"]
    assert schema["City"]["relationships"] == {
        "LIVES_IN": {"direction": "in", "count": 2, "labels": ["Cook", "Person"], "properties": {}}
    }


async def test_meta_stats_counts_each_pattern(town):
    stats = await value_of(town, "CALL apoc.meta.stats() YIELD stats RETURN stats")
    assert (stats["nodeCount"], stats["relCount"], stats["propertyKeyCount"]) == (5, 6, 3)
    patterns = stats["relTypes"]
    assert (patterns["(:Cook)-[:KNOWS]->()"], patterns["()-[:KNOWS]->(:Cook)"]) == (1, 2)


async def test_a_virtual_graph_can_be_read_but_not_written(town):
    counts = """CALL apoc.meta.subGraph({excludeLabels: ['Cook']}) YIELD relationships
        UNWIND relationships AS r
        RETURN startNode(r).count, apoc.any.property(r, 'type'), r.count, labels(endNode(r))"""
    assert await rows_of(town, counts) == [
        [4, "KNOWS", 4, ["Person"]],
        [4, "LIVES_IN", 2, ["City"]],
    ]
    ((nodes, relationships),) = await rows_of(town, "CALL db.schema.visualization()")
    assert nodes[-1].properties == {"name": "Person", "indexes": ["age"], "constraints": []}
    assert len(relationships) == 5
    each = "CALL apoc.meta.graph() YIELD nodes UNWIND nodes AS n"
    assert await rows_of(town, f"{each} MATCH (n)--(m) RETURN m") == []
    counted = f"{each} MATCH (p:Person) WHERE n.name = 'City' RETURN n.name, count(p)"
    assert await rows_of(town, counted) == [["City", 4]]
    with pytest.raises(CypherError, match="virtual"):
        await rows_of(town, f"{each} SET n.a = 1")


async def test_type_properties_tell_which_are_mandatory(town):
    assert (await rows_of(town, "CALL db.schema.nodeTypeProperties()"))[-3:] == [
        [":`Cook`:`Person`", ["Cook", "Person"], "name", ["String"], True],
        [":`Person`", ["Person"], "age", ["Long"], False],
        [":`Person`", ["Person"], "name", ["String"], True],
    ]
    assert await rows_of(town, "CALL db.schema.relTypeProperties()") == [
        [":`KNOWS`", "since", ["Long"], True],
        [":`LIVES_IN`", None, None, False],
    ]


async def test_distinct_values_have_one_order_in_the_cache_and_the_store(monkeypatch):
    statement = "CALL apoc.schema.properties.distinct('A', 'v') YIELD value RETURN value"
    async with single_node(ClusterConfig(partition_count=4)) as node:
        await rows_of(node, "UNWIND range(0, 59) AS i CREATE (:A {v: i % 20}), (:A), (:B {v: -1})")
        await rows_of(node, "MATCH (n:A {v: 0}) SET n.v = [date('2020-01-01')]")
        monkeypatch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
        assert len(expected := await value_of(node, statement)) == 20
        monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
        await rows_of(node, "MATCH (n:A) RETURN count(n.v)")
        monkeypatch.setattr(census, "sampled", None)
        assert await value_of(node, statement) == expected


async def test_indexes_are_listed_with_the_values_of_their_property(town):
    statement = """CALL apoc.schema.nodes() YIELD label, properties, type
        CALL apoc.schema.properties.distinct(label, properties[0]) YIELD value
        RETURN type, apoc.coll.sort(value)"""
    assert await rows_of(town, statement) == [["RANGE", [25, 36, 51]]]


@pytest.mark.parametrize(
    ("call", "names"),
    [
        ("path.subgraphNodes(b, {})", "Ada Bob Cy Rome"),
        ("path.subgraphNodes(elementId(b), {minLevel: 1, maxLevel: 1})", "Ada Cy"),
        ("path.subgraphNodes([b], {relationshipFilter: 'KNOWS>', limit: 2})", "Bob Cy"),
        ("path.subgraphNodes(b, {relationshipFilter: '>', labelFilter: '-Cook'})", "Bob"),
        ("path.subgraphNodes(b, {labelFilter: '+Cook|City'})", "Bob Cy Rome"),
        ("path.subgraphNodes(b, {labelFilter: 'City', filterStartNode: true})", ""),
        ("path.subgraphNodes(b, {labelFilter: '>City|>Cook'})", "Cy Rome"),
        ("path.subgraphNodes(b, {relationshipFilter: '>', labelFilter: '/Cook|/City'})", "Cy"),
        ("path.subgraphNodes(b, {endNodes: [ada]})", "Ada"),
        ("path.subgraphNodes(b, {relationshipFilter: '<', denylistNodes: [ada]})", "Bob"),
        ("path.subgraphNodes(b, {minLevel: 1.0, maxLevel: 1.9})", "Ada Cy"),
        ("path.subgraphNodes(b, {maxLevel: '1', limit: 1.0 / 0, sequence: ''})", "Ada Bob Cy"),
        ("path.subgraphNodes(b, {maxLevel: -2})", ""),
        ("path.subgraphNodes(b, {labelFilter: 'City', filterStartNode: 'true'})", ""),
        ("path.subgraphNodes(b, {labelFilter: 'City', filterStartNode: 0.0})", "Bob"),
        ("path.subgraphNodes(b, {terminatorNodes: ada})", "Ada"),
        ("path.subgraphNodes(b, {allowlistNodes: elementId(ada)})", "Ada Bob"),
        ("path.subgraphNodes(b, {denylistNodes: b, blacklistNodes: ada})", "Ada Bob Cy Rome"),
        ("path.subgraphNodes(b, {relationshipFilter: '<KNOWS>', maxLevel: 1})", "Ada Bob"),
        (
            "path.subgraphNodes(b, {labelFilter: '/Person', endNodes: ada, minLevel: 1, "
            "filterStartNode: true})",
            "Ada",
        ),
        ("neighbors.tohop(b, 'KNOWS>', 5)", "Ada Cy"),
        ("neighbors.athop(b, '<KNOWS|LIVES_IN>', 2)", "Cy Rome"),
    ],
)
async def test_traversals_apply_their_filters(town, call, names):
    statement = f"""MATCH (b {{name: 'Bob'}}), (ada {{name: 'Ada'}})
        CALL apoc.{call} YIELD node RETURN node.name ORDER BY node.name"""
    assert await rows_of(town, statement) == [[name] for name in names.split()]


async def test_a_subgraph_has_all_relationships_among_its_nodes(town):
    statement = """MATCH (c:City)
        CALL apoc.path.subgraphAll(c, {relationshipFilter: 'LIVES_IN'}) YIELD nodes, relationships
        RETURN size(nodes), apoc.coll.sort([r IN relationships | coalesce(r.since, 0)])"""
    assert await rows_of(town, statement) == [[3, [0, 0, 3, 9]]]


async def test_listings_have_the_default_columns_of_neo4j(town):
    functions = await town.execute_cypher("SHOW FUNCTIONS")
    assert functions.columns == ["name", "category", "description"]
    procedures = await town.execute_cypher("SHOW PROCEDURES")
    assert procedures.columns == ["name", "description", "mode", "worksOnSystem"]


async def test_functions_are_listed_by_origin_and_all_are_described(town):
    assert await rows_of(town, "SHOW ALL FUNCTIONS EXECUTABLE WHERE description = ''") == []
    for origin, is_library in (("BUILT IN", False), ("USER DEFINED", True)):
        statement = f"SHOW {origin} FUNCTIONS YIELD name RETURN DISTINCT name =~ '(apoc|gds)[.].*'"
        assert await value_of(town, statement) is is_library


async def test_a_listing_can_be_filtered_by_a_column_that_it_does_not_show(town):
    rows = await rows_of(town, "SHOW FUNCTIONS WHERE NOT isBuiltIn")
    assert {name.partition(".")[0] for name, *_ in rows} == {"apoc", "gds"}


async def test_a_signature_shows_the_default_arguments(town):
    statement = "SHOW PROCEDURES YIELD name, signature WHERE name = $name RETURN signature"
    shown = await value_of(town, statement, name="apoc.meta.schema")
    assert shown == "apoc.meta.schema(config = {} :: MAP) :: (value :: MAP)"
    shown = await value_of(town, statement, name="db.awaitIndexes")
    assert shown == "db.awaitIndexes(timeOutSeconds = 300 :: INTEGER)"


async def test_a_function_is_listed_with_its_defaults_or_once_for_each_arity(town):
    statement = "SHOW FUNCTIONS YIELD name, signature WHERE name IN $names RETURN signature"
    assert await rows_of(town, statement, names=["apoc.text.slug", "exists", "substring"]) == [
        ['apoc.text.slug(text :: STRING, delimiter = "-" :: STRING) :: STRING'],
        ["exists(input :: ANY) :: BOOLEAN"],
        ["substring(original :: STRING, start :: INTEGER) :: STRING"],
        ["substring(original :: STRING, start :: INTEGER, length :: INTEGER) :: STRING"],
    ]


async def test_the_listed_arities_of_a_function_are_those_that_it_accepts(town):
    listed = defaultdict(set)
    for name, arguments in await rows_of(town, "SHOW FUNCTIONS YIELD name, argumentDescription"):
        required = sum("default" not in argument for argument in arguments)
        listed[name].update(range(required, len(arguments) + 1))
    for function in (FUNCTIONS | ALL_AGGREGATES).values():
        accepted = {*filter(function.accepts_count, range(len(function.takes) + 1))}
        assert listed[function.name] == accepted or function.name == "trim", function.name


async def test_return_star_keeps_the_order_of_yield(town):
    result = await town.execute_cypher("SHOW INDEXES YIELD type AS z, name RETURN *, 1 AS a")
    assert result.columns == ["z", "name", "a"]


async def test_only_an_admin_may_call_an_admin_procedure_or_ask_about_other_keys(town):
    for statement in ("CALL dbms.checkConfigValue('a', 'b')", "SHOW PROCEDURES EXECUTABLE BY b"):
        await town.execute_cypher(statement)
        with pytest.raises(CypherError, match="admin"):
            await town.execute_cypher(statement, client=ClientInfo("a", "1", is_admin=False))
