"""A filtered vector search finds exactly the rows that Cypher's comparisons accept."""

import math
from random import Random

import numpy as np
import pytest

from cluster_core.cypher.procedures.search_filter import condition_of
from cluster_core.cypher.semantics import comparison
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import Date, DateTime, Duration, LocalTime, Time
from cluster_core.search.conditions import Condition
from cluster_core.search.vector import VectorStructure

pytestmark = pytest.mark.asyncio

SCALARS = [
    *(None, False, True, -1, 0, -0.0, 1, 1.0, 1.5, 2**53, 2**53 + 1, 2.0**53, 2**63 - 1, 2.0**63),
    *(math.nan, math.inf, -math.inf, "", "a", "a\0", "ab", "é", "\uffff", "😀", b"", b"a"),
    *("x" * 600 + "a", "x" * 600 + "b", Date(-1), Date(300), LocalTime(5), Time(0, 0)),
    *(Time(3_600 * 10**9, 3_600), DateTime(1, 0, 0), DateTime(1, 3_600 * 10**9, 3_600)),
    *(Duration(days=1), Duration(seconds=86_400), Point(7203, 1.0, 2.0)),
]
PREDICATES = {
    "=": comparison.equal,
    "<": comparison.less,
    "<=": comparison.less_or_equal,
    ">": comparison.greater,
    ">=": comparison.greater_or_equal,
    "IN": comparison.is_in,
    "IS NULL": lambda value, _: value is None,
    "IS NOT NULL": lambda value, _: value is not None,
}


def empty():
    return VectorStructure(["v", "a"], {})


def entries_of(structure, values):
    return [structure.entry_of({"v": [1.0], "a": value}) for value in values]


async def unmetered(_work):
    pass


async def found(structure, operator, operand, count, extra=()):
    query = structure.parse([1.0], None, [await condition_of("a", operator, operand, unmetered)])
    return set(structure.search(query, None, np.ones(count, bool), extra).rows.tolist())


@pytest.mark.parametrize("operator", PREDICATES)
async def test_rows_and_extra_entries_match_as_in_a_where(operator):
    random, structure = Random(0), empty()
    values = random.sample([*SCALARS, [1], []] * 2, 2 * len(SCALARS) + 4)
    entries = entries_of(structure, values)
    for first in range(0, len(entries), 7):
        structure.add(first, entries[first : first + 7])
    lists = [random.sample(SCALARS, size) for size in range(20)] if operator == "IN" else []
    for operand in (*SCALARS, {"a": 1}, *lists):
        rows = {row for row, value in enumerate(values) if PREDICATES[operator](value, operand)}
        expected = rows | {~row for row in rows}
        assert await found(structure, operator, operand, len(values), entries) == expected, operand


async def test_removed_rows_free_their_keys():
    structure = empty()
    structure.add(0, entries_of(structure, ["a" * 1_000, "b", "c" * 1_000]))
    before = structure.size_bytes
    structure.remove(np.array([0, 2]))
    structure.maintain()
    assert structure.size_bytes < before - 2_000
    structure.add(3, entries_of(structure, ["a", "d"]))
    assert await found(structure, "<", "c", 5) == {1, 3}


async def test_a_saved_copy_keeps_the_filter_properties_of_its_rows(tmp_path):
    structure, loaded = empty(), empty()
    structure.add(0, entries_of(structure, [5, 1, 4, 2, 3]))
    structure.remove(np.array([1]))
    structure.save(tmp_path)
    loaded.load(tmp_path, 4)
    loaded.add(4, entries_of(loaded, [9, 0]))
    assert await found(loaded, "<=", 4, 6) == {2, 3, 5}


async def test_a_condition_on_another_property_is_refused():
    with pytest.raises(InvalidRequest, match="`v` is not a filter property"):
        empty().parse([1.0], None, [Condition("v", [])])
