"""Tests of the implicit conversion of arguments. The expected values are model-labelled."""

import math

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.town import TOWN, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows_of(node, TOWN)
        yield node


@pytest.mark.parametrize(
    ("expression", "number", "expected"),
    [
        ("round(2.718, $n)", 1.0, 2.7),
        ("round(2.718, 2.0, 'DOWN') + $n", 0.0, 2.71),
        ("substring('kotoba', $n, $n)", 2.9, "to"),
        ("left('kotoba', $n) + right('kotoba', $n)", 1.0, "ka"),
        ("left('kotoba', $n)", math.inf, "kotoba"),
        ("range(-$n, $n, $n)", 2.5, [-2, 0, 2]),
        ("COLLECT { UNWIND range(1, $n) AS i RETURN i }", 2.0, [1, 2]),
        ("[7, 8, 9][$n..$n + 1]", 1.0, [8]),
        ("apoc.text.lpad('7', $n, '0')", 3.0, "007"),
    ],
)
async def test_a_float_is_truncated_for_an_integer(node, expression, number, expected):
    assert repr(await value_of(node, f"RETURN {expression}", n=number)) == repr(expected)


@pytest.mark.parametrize(
    ("rest", "number"),
    [
        ("1 LIMIT $n", 1.0),
        ("1 SKIP $n", 1.0),
        ("[7, 8][$n]", 1.0),
        ("date({year: $n})", 2020.0),
        ("range($n, 2.0)", 1),
        ("left('kotoba', 2.0), $n", 1),
        ("left('kotoba', $n)", math.nan),
        ("round(1.5, $n)", math.nan),
        ("toBoolean($n)", 1.0),
        ("left('kotoba', $n)", True),
    ],
)
async def test_other_numbers_are_refused(node, rest, number):
    with pytest.raises(CypherError):
        await rows_of(node, f"RETURN {rest}", n=number)


async def test_a_procedure_takes_a_float_for_an_integer(node):
    assert await value_of(node, "CALL db.awaitIndexes($seconds) RETURN 1", seconds=30.0) == 1
    with pytest.raises(CypherError, match="takes an integer, not a string"):
        await rows_of(node, "CALL db.awaitIndexes($seconds)", seconds="30")


async def test_a_procedure_takes_an_unloaded_element_for_a_map(node):
    statement = """MATCH (:Person {name: 'Bob'})-[r]->(other) UNWIND [r, other] AS element
        CALL apoc.create.node(['Copy'], element) YIELD node RETURN properties(node)"""
    assert await rows_of(node, statement) == [[{"since": 2}], [{"name": "Cy", "age": 51}]]
