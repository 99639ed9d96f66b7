"""Tests of edge cases in which functions and operators follow Neo4j, by row and by column."""

from math import inf, nan

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError, ValidationFailed
from cluster_core.cypher.functions.aggregates import PHASE_AGGREGATES, PHASES
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

COUNTS = (1, 100)
"""Rows for closures, and for kernels."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        yield node


async def column_of(node, expression, values):
    rows = await rows_of(node, f"UNWIND $values AS x RETURN {expression}", values=values)
    return [value for (value,) in rows]


@pytest.mark.parametrize(
    ("expression", "values", "expected"),
    [
        ("ceil(x)", [-0.5, 0.0, -inf, nan], [-0.0, 0.0, -inf, nan]),
        ("floor(x)", [-0.0, 0.5], [-0.0, 0.0]),
        ("(-1) ^ x", [inf, INT_MAX], [nan, 1.0]),
        ("round(x, 500)", [-0.0], [0.0]),
        ("+x", ["a"], ["a"]),
        ("toInteger(x)", ["1234567890123456789.0", "0." + "9" * 20], [1234567890123456789, 0]),
        ("toInteger(x)", ["Infinity", "1e99999999999", "١٢"], [None, None, 12]),
        ("toInteger(x)", [1e23, -inf, nan], [INT_MAX, INT_MIN, 0]),
        ("toFloat(x)", ["1.5D", "-NaN", "\x001"], [1.5, nan, 1.0]),
        ("size(trim(x))", ["\xa0a", "\u202fa", "a\x85", "\x1fa\u2003"], [2, 2, 2, 1]),
        ("left(x, size(x) - 1)", ["", "ab"], ["", "a"]),
        ("split('ab', x)", [[""], [None]], [["a", "b"], None]),
        ("[x[..1], tail(x)]", [1], [[[1], []]]),
        ("x IS :: PROPERTY VALUE", [[1.0, 2]], [True]),
        ("x < {a: 2}", [{"a": 1}, {"b": 1}, {}, {"a": None}], [True, False, True, None]),
        ("[x] < [1]", [nan], [None]),
        ("NOT x", [[], [1], {"a": 1}], [True, False, False]),
        ("x AND true", [[], [1]], [False, True]),
        ("6 / x > 2 OR x = 0", [0, 1, 6], [True, True, False]),
        ("6 / x > 2 OR 6 / (1 - x) > 2", [0, 1, 6], [True, True, False]),
        ("date(x).year > 2019 AND x <> ''", ["2020-01-01", ""], [True, False]),
        ("any(i IN x WHERE 2 / i > 1)", [[1, 0], [2]], [True, False]),
        ("all(i IN x WHERE 2 / i > 1)", [[1, 2, 0], [1]], [False, True]),
        ("single(i IN x WHERE 2 / i > 1)", [[1, 1, 0]], [False]),
        ("date({year: 2024, month: x}).month", [None, 2], [1, 2]),
        ("date({year: 2024, week: 1, weekDay: x}).day", [2], [2]),
        ("date.truncate('month', date(x), null).day", ["2024-02-29", None], [1, None]),
        ("date.truncate('century', date({year: x})).year", [-1, 1999], [0, 1900]),
        ("datetime(x).day", ["2015-W3", "2015-07-21t1z"], [12, 21]),
        ("datetime({year: 2024, timezone: x}).timezone", ["utc"], ["UTC"]),
        ("duration(x).minutes", ["PT14:37", "p1dt2h"], [877, 120]),
        ("toString(duration('P1D') / x)", [inf], ["PT0S"]),
        ("duration.between(time('11:00Z'), time(x)).hours", ["23:00-18:00"], [30]),
    ],
)
async def test_an_expression_has_neo4js_value(node, expression, values, expected):
    for count in COUNTS:
        assert repr(await column_of(node, expression, values * count)) == repr(expected * count)


@pytest.mark.parametrize(
    ("expression", "value", "error"),
    [
        ("6 / x > 2 OR x = 1", 0, "ArithmeticError"),
        ("6 / x > 2 AND null", 0, "ArithmeticError"),
        ("any(i IN x WHERE 2 / i > 1)", [2, 0, 1], "ArithmeticError"),
        ("toInteger(x)", "1e19", "TypeError"),
        ("date(x)", "2015-02-29", "SyntaxError"),
        ("date(x).hour", "2015-02-28", "TypeError"),
        ("date(time(x))", "12:00", "TypeError"),
        ("'a' =~ x", "(", "SemanticError"),
    ],
)
async def test_an_expression_has_neo4js_error(node, expression, value, error):
    for count in COUNTS:
        with pytest.raises(CypherError) as raised:
            await column_of(node, expression, [value] * count)
        assert raised.value.type == error


@pytest.mark.parametrize("count", COUNTS)
async def test_a_later_operand_does_not_override_a_guard(node, count):
    with pytest.raises(ValidationFailed):
        await column_of(node, "apoc.util.validatePredicate(x = 0, 'no', []) OR x = 0", [0] * count)


@pytest.mark.parametrize(
    ("call", "values", "expected"),
    [
        ("avg(x)", [0.7] * 3, 0.7),
        ("avg(x)", [19.99] * 3000, 19.99),
        ("avg(x)", [1.0] * 999 + [1001.0], 2.0),
        ("stDev(x)", [19.99] * 300, 0.0),
        ("[stDev(x), stDevP(x)]", [None], [None, None]),
        ("percentileCont(x, 0.5)", [INT_MAX, 1, -2], 1),
    ],
)
async def test_an_aggregate_has_neo4js_value(node, call, values, expected):
    value = await value_of(node, f"UNWIND $values AS x RETURN {call}", values=values)
    assert repr(value) == repr(expected)


async def test_each_group_of_equal_floats_has_an_exact_mean(node):
    statement = "UNWIND range(1, 3000) AS i WITH i % 9 * 0.7 AS x RETURN x, avg(x), stDev(x)"
    assert sorted(await rows_of(node, statement)) == [[i * 0.7, i * 0.7, 0.0] for i in range(9)]


@pytest.mark.parametrize(("name", "expected"), [("avg", 19.99), ("stdev", 0.0)])
async def test_equal_floats_stay_exact_across_shards(name, expected):
    first, second = (PHASE_AGGREGATES[phase] for phase in PHASES[name])
    whole = second.start()
    for count in 3, 300, 7:
        piece = first.start()
        piece.add_all([19.99] * count)
        whole.add(piece.result())
    assert whole.result() == expected


@pytest.mark.parametrize("pattern", ["(§:Pair)", "(:Pair)-[§]->()", "§ = (:Pair)-->()"])
async def test_elements_and_paths_have_a_total_order(node, pattern):
    await rows_of(node, "UNWIND range(1, 12) AS i MERGE (:Pair {i: i})-[:TO]->()")
    pairs = " ".join(f"MATCH {pattern.replace('§', name)}" for name in "ab")
    for condition, count in ("a < b", 66), ("a >= b", 78), ("a < b AND b < a", 0):
        assert await value_of(node, f"{pairs} WHERE {condition} RETURN count(*)") == count
