"""Tests that a function mapped over columns gives its closure's results, within the limits."""

from random import Random
from unittest.mock import patch

import pytest

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.parser.expressions import Call, Slot
from cluster_core.cypher.runtime.context import PAUSE_AFTER, ExecutionContext
from cluster_core.cypher.runtime.expressions.closures import whole_closure
from cluster_core.cypher.runtime.expressions.column_calls import ColumnCall
from cluster_core.cypher.runtime.expressions.evaluators import Plain
from cluster_core.cypher.runtime.vectors import Objects
from cluster_core.cypher.semantics.sizes import limiting_values_to
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.functions.test_functions import random_argument
from tests.cluster_core.cypher.kernel_checks import context

ROWS = 12
LARGE = ["x" * 100_000] * 6


def evaluators(name, arity):
    name = name.lower()
    closure = Plain(whole_closure(Call(name, list(map(Slot, range(arity))))), makes=True)
    return ColumnCall([], (), closure, False, FUNCTIONS[name]), closure


async def mapped(run, name, rows):
    columns = [list(column) for column in zip(*rows, strict=True)]
    call, _ = evaluators(name, len(columns))
    return await call.of_columns(run, list(map(Objects, columns)), columns, len(rows))


async def outcome(values):
    try:
        return repr(await values)
    except (CypherError, TooLarge) as error:
        return error.detail


@pytest.mark.slow
async def test_every_function_agrees_with_its_closure():
    random = Random(0)
    for name, function in FUNCTIONS.items():
        arity = len(function.takes) - random.randint(0, function.optional)
        rows = [
            [random_argument(random, function, index) for index in range(arity)]
            for _ in range(ROWS)
        ]
        _, closure = evaluators(name, arity)
        outcomes = [await outcome(closure.column(context(), [row])) for row in rows]
        valid = [row for row, it in zip(rows, outcomes, strict=True) if it.startswith("[")]
        for chosen in rows, valid * ROWS, valid[:1] * ROWS:
            expected = await outcome(closure.column(context(), chosen))
            assert not chosen or await outcome(mapped(context(), name, chosen)) == expected, name


async def test_small_values_are_counted_without_the_closure():
    run = context()
    with patch.object(Plain, "column") as closure:
        values = await mapped(run, "apoc.text.repeat", [["ab", 500]] * 100)
    assert values == ["ab" * 500] * 100
    assert not closure.called
    assert run.passing_bytes > 100 * 1_000


@pytest.mark.parametrize(
    ("name", "row"),
    [("apoc.text.repeat", ["a", 100_000]), ("keys", [dict.fromkeys(map(str, range(500)))])],
)
async def test_large_results_meet_the_memory_limit_one_by_one(name, row):
    run = context(cypher_memory_bytes_max=1 << 20)
    with pytest.raises(TooLarge, match="too much memory"):
        await mapped(run, name, [row] * 1_000)
    assert run.peak_bytes < (1 << 20) + 200_000


@pytest.mark.parametrize(
    ("name", "row"),
    [
        ("coll.insert", [LARGE, 0, LARGE]),
        ("apoc.coll.unionAll", [LARGE, LARGE]),
        ("apoc.map.setKey", [{"a": LARGE}, "b", LARGE]),
        ("apoc.map.mget", [{"a": LARGE}, ["a", "a"]]),
    ],
    ids=range(4),
)
async def test_a_list_or_map_beyond_the_limit_on_a_value_is_refused(name, row):
    with limiting_values_to(1 << 20), pytest.raises(TooLarge, match="a value may have at most"):
        await mapped(context(), name, [row] * ROWS)


@pytest.mark.parametrize(
    ("name", "row"),
    [("apoc.text.slug", ["a b " * 250]), ("apoc.coll.sort", [[3, 2, 1] * 30]), ("date", ["2024"])],
)
async def test_costly_calls_pause_often(name, row):
    spent = []

    async def pause(run):
        spent.append(run.work)
        run.work = 0

    with patch.object(ExecutionContext, "pause", pause):
        await mapped(context(), name, [row] * 1_000)
    assert spent
    assert max(spent) < 4 * PAUSE_AFTER
