"""Tests of unusual statements that Neo4j accepts. The expected values are model-labelled."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.town import STORAGES, TOWN, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request):
    config = ClusterConfig(partition_count=2, storage=STORAGES[request.param])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", 0)
        async with single_node(config) as node:
            await rows_of(node, TOWN)
            yield node


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("RETURN p.age AS p ORDER BY p.age DESC", [51, 36, 25]),
        ("RETURN DISTINCT p.age % 2 AS p ORDER BY p.age % 2", [0, 1]),
        ("WITH p.age AS p ORDER BY p.age LIMIT 1 RETURN p", [25]),
        ("WITH p.age AS a, -p.age AS b WITH a AS b, b AS a ORDER BY a RETURN b", [51, 36, 25]),
        ("WITH p.age > 40 AS p WHERE p.age > 40 RETURN p", [True]),
        ("WITH p.age % 2 AS odd, count(p) AS n WHERE count(p) > 1 RETURN odd", [1]),
        ("WITH p.age % 2 AS odd, count(*) AS n WHERE max(odd) IS NULL RETURN odd", None),
        ("WITH p.age % 2 AS k, sum(p.age) + 1 AS n WHERE sum(p.age) + k = 36 RETURN n", [37]),
        ("WITH p WHERE count(p) > 1 RETURN p", None),
    ],
)
async def test_a_repeated_expression_stands_for_its_column(node, rest, expected):
    statement = f"MATCH (p:Person) WHERE p.age > 0 {rest}"
    if expected is None:
        with pytest.raises(CypherError, match="only the aggregates that are among the columns"):
            await rows_of(node, statement)
    else:
        assert await rows_of(node, statement) == [[it] for it in expected]


@pytest.mark.parametrize(
    "condition",
    [
        "'Bob' IN p.name",
        "p.name IN $name",
        "p.name IN bob.name",
        "elementId(p) IN cid",
        "id(p) IN cid",
        "p.age IN [1] OR p.age IN bob.age OR p.age IN bob.missing",
    ],
)
async def test_in_takes_a_single_value_as_a_list(node, condition):
    statement = f"""MATCH (bob {{name: $name}}) WITH bob, head([elementId(bob)]) AS cid
        MATCH (p:Person) WHERE {condition} RETURN p.age"""
    assert await rows_of(node, statement, name="Bob") == [[25]]


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("RETURN case.name", "Rome"),
        ("RETURN case {.name}", {"name": "Rome"}),
        ("RETURN case['name'] AS name", "Rome"),
        ("WHERE case:City AND case IS NOT NULL RETURN count(case)", 1),
        ("WITH case ORDER BY CASE WHEN true THEN 1 END RETURN size([case, case])", 2),
        ("WITH case ORDER BY case when true then 1 end RETURN case = case", True),
        ("RETURN case case.name when 'Rome' then case else case end.name", "Rome"),
        ("RETURN case case when case then 1 end", 1),
        ("RETURN case WHEN true THEN 1 END + case 2 WHEN 2 THEN 3 END", 4),
        ("RETURN CASE WHEN true THEN case WHEN false THEN null END.name", "Rome"),
        ("WITH 2 AS case RETURN case - 1 + case case + 1 when 3 then 10 end", 11),
        ("RETURN [case IN [1, 2] WHERE case > 1 | case * 2]", [4]),
    ],
)
async def test_a_variable_may_be_called_case(node, rest, expected):
    assert await value_of(node, f"MATCH (case:City) {rest}") == expected


async def test_an_alias_may_be_called_case(node):
    assert await value_of(node, "WITH 1 AS Case RETURN Case") == 1


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (
            "datetime({epochSeconds: 3600, timezone: '-05:00', hour: 6})",
            "1969-12-31T06:00:00-05:00",
        ),
        ("datetime({epochMillis: 0, timezone: '+05:30', minute: 1})", "1970-01-01T05:01:00+05:30"),
        (
            "datetime({epochSeconds: 1635643800, timezone: 'Europe/Rome'})",  # the second 02:30
            "2021-10-31T02:30:00+01:00[Europe/Rome]",
        ),
        ("localtime('7:8:9.5')", "07:08:09.500"),
        ("time('17:8+01:00')", "17:08:00+01:00"),
    ],
)
async def test_temporal_values_are_constructed_as_in_neo4j(node, value, text):
    assert await value_of(node, f"RETURN {value} = {value.partition('(')[0]}($text)", text=text)


@pytest.mark.parametrize("text", ["7:530", "123", "12345", "7:8:"])
async def test_one_digit_needs_its_colons(node, text):
    with pytest.raises(CypherError, match="not a valid"):
        await rows_of(node, "RETURN localtime($text)", text=text)


@pytest.mark.parametrize(("condition", "count"), [("y = y", 4), ("y <> y", 0), ("y IN [y, y]", 4)])
async def test_a_step_condition_may_name_a_node_twice(node, condition, count):
    statement = f"MATCH (:Person) (()-[:KNOWS]->(y) WHERE {condition}){{1}} () RETURN count(*)"
    assert await value_of(node, statement) == count
