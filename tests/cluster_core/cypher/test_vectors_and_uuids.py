"""Tests of vectors and UUIDs in statements: as values, properties, index entries and keys."""

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from cluster_core import ClusterConfig, KotobaCluster, UuidValue, VectorValue
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import AlreadyExists, ConstraintViolated, TooLarge
from tests.cluster_core.cypher.town import STORAGES, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

TEXT = "123e4567-e89b-12d3-a456-426614174000"
ID = f"uuid('{TEXT}')"
V = "vector([3, 4], 2, INT8)"
W = "vector([3, -4], 2, FLOAT32)"
ITEMS = [
    {"id": UuidValue(bytes([2 * n]) * 16), "v": VectorValue.of("FLOAT32", [n - 50, 1])}
    for n in range(100)
]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request: pytest.FixtureRequest) -> AsyncIterator[KotobaCluster]:
    config = ClusterConfig(partition_count=2, storage=STORAGES[request.param])
    async with single_node(config) as node:
        await rows_of(node, "UNWIND $all AS item CREATE (n:Item) SET n = item", all=ITEMS * 2)
        await rows_of(node, "CREATE (:Item {v: [0.0, 1.0], id: $text})", text=str(ITEMS[0]["id"]))
        yield node


VALUES = [
    (V, VectorValue("INTEGER8", b"\3\4")),
    ("vector([1.9, -1.9], 2, SIGNED INTEGER NOT NULL)", VectorValue.of("INTEGER64", [1, -1])),
    ("vector(' [1, -2.5e1, .5] ', 3, FLOAT)", VectorValue.of("FLOAT64", [1, -25, 0.5])),
    ("vector('[9007199254740993]', 1, INT64)", VectorValue.of("INTEGER64", [2**53 + 1])),
    ("[vector(null, 1, INT), vector([1], null, INT), uuid(null), uuid(1, null)]", [None] * 4),
    ("vector([-0.0], 1, FLOAT32) = vector([0], 1, FLOAT32)", True),
    (f"[{V} = vector([3, 4], 2, INT16), {V} = [3, 4], {V} <= {V}]", [False, False, None]),
    (f"[size({V}), vector_dimension_count({W})]", [2, 2]),
    (f"[vector_norm({W}, EUCLIDEAN), vector_norm({W}, manhattan)]", [5.0, 7.0]),
    (f"[vector_distance({V}, {W}, EUCLIDEAN), vector_distance({V}, {W}, DOT)]", [8.0, 7.0]),
    (f"[vector_distance({V}, {W}, HAMMING), vector_distance({V}, {V}, COSINE)]", [1.0, 0.0]),
    (f"vector_distance({V}, {W}, EUCLIDEAN_SQUARED)", 64.0),
    (f"valueType({V})", "VECTOR<INTEGER8 NOT NULL>(2) NOT NULL"),
    (f"valueType([{ID}, 'a'])", "LIST<STRING NOT NULL | UUID NOT NULL> NOT NULL"),
    (f"[{V} IS :: VECTOR, {V} IS :: VECTOR(2), {V} IS :: VECTOR<INT8!>]", [True] * 3),
    (f"[{V} IS :: VECTOR(2, INT8), {V} IS :: ANY, {V} IS :: PROPERTY VALUE]", [True] * 3),
    (f"[{V} IS :: STRING | VECTOR(2), [{V}, null] IS :: LIST<VECTOR>]", [True] * 2),
    (f"[{V} IS :: VECTOR(3), {V} IS :: VECTOR<INT>, [{V}] IS :: PROPERTY VALUE]", [False] * 3),
    ("[x IN [1] WHERE x IS :: INTEGER | vector([x], 1, INT8)]", [VectorValue("INTEGER8", b"\1")]),
    ("toString(vector([0.1, 1e9], 2, FLOAT32))", "vector([0.1, 1.0E9], 2, FLOAT32 NOT NULL)"),
    (f"[toString({ID}), toString({V})]", [TEXT, "vector([3, 4], 2, INTEGER8 NOT NULL)"]),
    (f"toString(toFloatList({V})[0]) + toIntegerList({W})[1]", "3.0-4"),
    (f"[vector.similarity.cosine({V}, [6, 8]), vector.similarity.euclidean({W}, {W})]", [1.0] * 2),
    (f"apoc.convert.toJson([{V}, {ID}])", f'[[3,4],"{TEXT}"]'),
    (f"[apoc.meta.cypher.type({V}), apoc.meta.cypher.type({ID})]", ["VECTOR", "UUID"]),
    (f"coll.sort([1, {ID}, true, {W}, [1], {V}])[..2]", [[1], VectorValue("INTEGER8", b"\3\4")]),
    (f"coll.sort([1, {ID}, true])", [True, UuidValue.parse(TEXT), 1]),
    (f"uuid(toUpper('{TEXT}'))", UuidValue.parse(TEXT)),
    (f"uuid(uuid.mostSignificantBits({ID}), uuid.leastSignificantBits({ID})) = {ID}", True),
    ("uuid.leastSignificantBits(uuid(1, -2))", -2),
    ("[uuid() = uuid(), uuid() IS :: UUID NOT NULL]", [False, True]),
    (
        f"[{ID} = '{TEXT}', {ID} < {ID}, {ID} <= {ID}, {ID} >= uuid(0, 0)]",
        [False, None, True, None],
    ),
]


@pytest.mark.parametrize(("expression", "expected"), VALUES)
async def test_an_expression_has_the_expected_value(node, expression, expected) -> None:
    assert await value_of(node, f"RETURN {expression}") == expected


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("WITH 1 AS vector, {uuid: 2} AS uuid RETURN vector + uuid.uuid", 3),
        ("MATCH (vector:uuid|vector {vector: 1}) RETURN count(vector)", 0),
        ("WITH 7 AS uuid RETURN [x IN [1] WHERE x IS :: INTEGER | uuid]", [7]),
        ("WITH 7 AS UUID RETURN [x IN [1] WHERE x IS :: INTEGER | UUID]", [7]),
        ("WITH [7] AS VECTOR RETURN [x IN [1] WHERE x IS :: INTEGER | VECTOR[0]]", [7]),
        ("RETURN [x IN [1, 'a'] WHERE x IS :: INTEGER | UUID]", [1]),
        ("MATCH (n:Item {v: vector([0, 1], 2, FLOAT32)}) RETURN count(*)", 2),
        ("MATCH (n:Item {id: uuid(0, 0)}) RETURN count(*)", 2),
        ("MATCH (n:Item) WHERE n.id IN [uuid(0, 0), 1] RETURN count(*)", 2),
        ("MATCH (n:Item) WHERE n.id > uuid(0, 0) RETURN count(*)", 0),
        ("MATCH (n:Item) WHERE n.id >= uuid(0, 0) RETURN count(*)", 2),
        ("MATCH (n:Item) WHERE n.v IS :: VECTOR<FLOAT32>(2) RETURN count(*)", 200),
        ("MATCH (n:Item) RETURN [count(DISTINCT n.v), count(DISTINCT n.id)]", [101, 101]),
        ("MATCH (a:Item), (b:Item) WHERE a.v = b.v AND a.id = b.id RETURN count(*)", 401),
        ("MATCH (n:Item) RETURN n.v ORDER BY n.v SKIP 3 LIMIT 1", ITEMS[1]["v"]),
        ("MATCH (n:Item) RETURN [max(n.v), max(n.id)]", [ITEMS[99]["v"], ITEMS[99]["id"]]),
        ("MATCH (n:Item) RETURN sum(size(n.v))", 402),
        ("MATCH (n:Item) WHERE vector.similarity.euclidean(n.v, [0, 1]) = 1 RETURN count(*)", 3),
        ("MATCH (n:Item) WHERE n.id IS :: UUID RETURN min(vector.similarity.cosine(n.v, n.v))", 1),
    ],
)
async def test_a_statement_returns_the_expected_value(node, statement, expected) -> None:
    assert await value_of(node, statement) == expected


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("RETURN vector([128], 1, INT8)", "outside the range of INTEGER8"),
        ("RETURN vector([1e39], 1, FLOAT32)", "outside the range of FLOAT32"),
        ("RETURN vector([0.0 / 0], 1, FLOAT32)", "NaN or infinite"),
        ("RETURN vector([1.0 / 0], 1, INT)", "NaN or infinite"),
        ("RETURN vector([1, null], 2, INT)", "must be a number, not null"),
        ("RETURN vector([true], 1, INT)", "must be a number, not a boolean"),
        ("RETURN vector([1], 2, INT)", "needs 2 coordinates, not 1"),
        ("RETURN vector([], 0, INT)", "must be 1 to 4096, not 0"),
        ("RETURN vector('1, 2', 2, INT)", "numbers in brackets"),
        ("RETURN vector([1], 1, 'INT')", "a coordinate type"),
        (f"RETURN vector_norm({V}, COSINE)", "EUCLIDEAN or MANHATTAN"),
        (f"RETURN vector_distance({V}, vector([1], 1, INT), DOT)", "equal dimension"),
        ("RETURN 1 IS :: VECTOR(4097)", "a dimension from 1 to 4096"),
        (f"RETURN {V}[0]", "a vector"),
        (f"CREATE ({{v: [{V}]}})", "cannot hold a vector in a list"),
        ("RETURN uuid('123e4567e89b12d3a456426614174000')", "8-4-4-4-12"),
        ("CREATE CONSTRAINT FOR (n:A) REQUIRE n.v IS :: VECTOR(3)", "Invalid property type"),
        ("CREATE CONSTRAINT FOR (n:A) REQUIRE n.v IS :: LIST<VECTOR<INT>(1)!>", "Invalid property"),
        ("RETURN uuid(1)", "a string, two integers, or nothing"),
    ],
)
async def test_an_invalid_statement_is_refused(node, statement, message) -> None:
    with pytest.raises(CypherError, match=message):
        await rows_of(node, statement)


async def test_a_type_constraint_names_the_coordinate_type_and_the_dimension(node) -> None:
    await rows_of(node, "CREATE CONSTRAINT t FOR (n:T) REQUIRE n.v IS :: VECTOR(2, INT8) | UUID")
    shown = await value_of(
        node, "SHOW CONSTRAINTS YIELD name, propertyType AS t WHERE name = 't' RETURN t"
    )
    assert shown == "UUID | VECTOR<INTEGER8 NOT NULL>(2)"
    await rows_of(node, f"CREATE (:T {{v: {V}}}), (:T {{v: {ID}}})")
    for other in (W, "vector([3], 1, INT8)", "[3, 4]", f"'{TEXT}'"):
        with pytest.raises(ConstraintViolated, match="but was of type"):
            await rows_of(node, f"CREATE (:T {{v: {other}}})")


async def test_a_unique_key_differs_from_its_text_and_its_list(node) -> None:
    await rows_of(node, "CREATE CONSTRAINT FOR (n:Keyed) REQUIRE n.key IS UNIQUE")
    for key in (ID, f"'{TEXT}'", V, "vector([3, 4], 2, INT16)", "[3, 4]"):
        for _ in range(2):
            await rows_of(node, f"MERGE (:Keyed {{key: {key}}})")
        with pytest.raises(AlreadyExists):
            await rows_of(node, f"CREATE (:Keyed {{key: {key}}})")
    assert await value_of(node, "MATCH (n:Keyed) RETURN count(*)") == 5


async def test_a_range_index_finds_a_uuid_and_the_largest_vector(node) -> None:
    largest = VectorValue.of("FLOAT64", range(4096))
    await rows_of(node, "CREATE INDEX FOR (n:Ranged) ON (n.key)")
    await rows_of(node, "UNWIND range(1, 300) AS n CREATE (:Ranged {key: uuid(n, n)})")
    await rows_of(node, "CREATE (:Ranged {key: $largest})", largest=largest)
    await rows_of(node, "CALL db.awaitIndexes()")
    for key in ("uuid(7, 7)", "$largest"):
        statement = f"MATCH (n:Ranged {{key: {key}}}) RETURN n"
        result = await node.execute_cypher(statement, {"largest": largest})
        assert len(result.rows) == 1
        assert result.scanned < 10


async def test_a_vector_index_takes_vectors_and_lists_alike(node) -> None:
    await rows_of(node, "CREATE VECTOR INDEX near FOR (n:Near) ON n.v WITH [n.id]")
    await rows_of(
        node,
        f"UNWIND [[1, {V}], [2, [4.0, 3.0]], [3, {W}]] AS row "
        "CREATE (:Near {n: row[0], v: row[1], id: uuid(0, row[0])})",
    )
    await rows_of(node, "CALL db.awaitIndexes()")
    for query in (V, "[3, 4]"):
        call = f"CALL db.index.vector.queryNodes('near', 3, {query}) YIELD node RETURN node.n"
        assert await rows_of(node, call) == [[1], [2], [3]]
    search = f"MATCH (n:Near) SEARCH n IN (VECTOR INDEX near FOR {W} @ LIMIT 3) RETURN n.n"
    assert await rows_of(node, search.replace("@", "WHERE n.id >= uuid(0, 2)")) == [[2]]
    assert await rows_of(node, search.replace("@", "WHERE n.id > uuid(0, 2)")) == []
    found = await node.search("near", vector=VectorValue.of("INTEGER16", [3, -4]), limit=1)
    assert found.hits[0].entity.properties["n"] == 3


async def test_procedures_read_vectors_and_uuids(node) -> None:
    await rows_of(node, f"CREATE (:Seen {{v: {W}, id: {ID}}}), (:Seen {{v: {W}, id: {ID}}})")
    types = await rows_of(
        node,
        "CALL db.schema.nodeTypeProperties() YIELD nodeLabels, propertyName AS name, propertyTypes "
        "WHERE nodeLabels = ['Seen'] RETURN name, propertyTypes ORDER BY name",
    )
    assert types == [["id", ["UUID"]], ["v", ["Vector"]]]
    await rows_of(node, "CALL gds.graph.project('seen', {Seen: {properties: 'v'}}, '*')")
    knn = "CALL gds.knn.stream('seen', {nodeProperties: 'v'}) YIELD similarity RETURN similarity"
    assert await rows_of(node, knn) == [[pytest.approx(1)]] * 2
    export = (
        "CALL apoc.export.@.query('MATCH (n:Seen) RETURN n LIMIT 1', null, {stream: true}) "
        "YIELD data RETURN data"
    )
    for format_ in ("csv", "json", "graphml"):
        text = await value_of(node, export.replace("@", format_))
        assert "[3.0,-4.0]" in text
        assert TEXT in text


async def test_the_coordinates_count_towards_the_limits_on_size(node) -> None:
    largest = "WITH vector(range(1, 4096), 4096, FLOAT64) AS v"
    with pytest.raises(TooLarge, match="a value may have at most"):
        await rows_of(node, f"{largest} RETURN size([n IN range(1, 10000) | v])")
    properties = ", ".join(f"v{number}: v" for number in range(100))
    with pytest.raises(TooLarge, match="an entity may take"):
        await rows_of(node, f"{largest} CREATE ({{{properties}}})")
