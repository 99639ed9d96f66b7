"""Tests that operators with a large state account for its memory, and work on it in short steps."""

import asyncio
import math
import random
import tracemalloc

import numpy as np
import pytest
import pytest_asyncio

from cluster_core.columns.primitives.arrays import VECTOR_ROWS
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.functions import aggregates
from cluster_core.cypher.runtime import grouping, pipeline
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.operators import accumulators, aggregation, sorting
from cluster_core.cypher.semantics.comparison import sort_key
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

COUNT = 700
PAIRS = "MATCH (a:N), (b:N)"
SPARSE = "(a.k * 1000 + b.k) * 1000003"
LIMIT = 64 << 20


@pytest.fixture(autouse=True)
def always_cached(monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 10)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    limits = LimitConfig(cypher_memory_bytes_max=LIMIT)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as node:
        await rows_of(
            node,
            """UNWIND range(0, $count - 1) AS i
            CREATE (:N {k: i, s: toString(i % 97), f: CASE WHEN i % 5 > 0 THEN i / 8.0 END})""",
            count=COUNT,
        )
        yield node


@pytest.fixture
def memory(monkeypatch):
    """A function that returns the peaks of the allocated and of the accounted bytes."""
    accounted, take = [0], ExecutionContext.take

    def noted(run, **sizes):
        take(run, **sizes)
        accounted[0] = max(accounted[0], run.kept_bytes + run.passing_bytes)

    monkeypatch.setattr(ExecutionContext, "take", noted)
    tracemalloc.start()
    yield lambda: (tracemalloc.get_traced_memory()[1], accounted[0])
    tracemalloc.stop()


def lengths_of(monkeypatch, owner, name, length):
    """Record ``length(result)`` for each call of a function."""
    lengths, function = [], getattr(owner, name)

    def noted(*arguments):
        lengths.append(length(result := function(*arguments)))
        return result

    monkeypatch.setattr(owner, name, noted)
    return lengths


@pytest.mark.parametrize(
    "rest",
    [
        f"RETURN count(DISTINCT {SPARSE})",
        "WITH DISTINCT a.k AS x, b.k AS y RETURN count(*)",
        f"WITH {SPARSE} AS k, count(*) AS n, avg(b.k) AS mean RETURN count(mean)",
        f"WITH a, count(DISTINCT {SPARSE}) AS n RETURN sum(n)",
        "WITH a, b ORDER BY a.s, b.k DESC RETURN count(a)",
    ],
)
async def test_the_accounted_memory_is_close_to_the_allocated(node, memory, rest):
    assert await value_of(node, f"{PAIRS} {rest}") == COUNT * COUNT
    allocated, accounted = memory()
    assert allocated - (8 << 20) < accounted < 1.5 * allocated


async def test_a_runaway_grouping_is_refused_before_it_exceeds_the_limit(node, memory):
    with pytest.raises(TooLarge, match="cypher_memory_bytes_max"):
        await rows_of(node, f"{PAIRS}, (c:N) WITH {SPARSE} + c.k AS k, count(*) AS n RETURN sum(n)")
    assert memory()[0] < 1.15 * LIMIT


async def test_equal_values_count_in_each_group_that_holds_one(node):
    """Two operands vary, so each row gets a string of its own."""
    with pytest.raises(TooLarge, match="cypher_memory_bytes_max"):
        await rows_of(
            node,
            """UNWIND range(1, 2000) AS i
            WITH i, $text + toString(i % 2) + i % 1 AS text, count(*) AS n RETURN sum(n)""",
            text="x" * 40_000,
        )


async def test_an_aggregation_never_handles_all_groups_at_once(node, monkeypatch):
    keys = lengths_of(monkeypatch, aggregation, "concatenated", len)
    values = lengths_of(monkeypatch, accumulators._Sums, "_finished", len)
    statement = f"{PAIRS} WITH a.k AS x, b.k AS y, sum(a.k - b.k) AS d WHERE d = x - y"
    assert await value_of(node, f"{statement} RETURN count(*)") == COUNT * COUNT
    assert max(keys + values) <= VECTOR_ROWS < sum(values)


async def test_groups_keep_their_values_across_output_batches(node):
    """The sum of no floats is an integer, which takes some batches out of the arrays."""
    rows = await rows_of(
        node,
        """UNWIND range(0, 2999) AS i
        RETURN i, sum(CASE WHEN i <> 1500 THEN i * 0.5 END), collect(CASE WHEN i < 9 THEN i END)""",
    )
    assert rows == [[i, i * 0.5 * (i != 1500), [i] * (i < 9)] for i in range(3000)]


async def test_object_keys_are_kept_in_small_tables_and_freed_in_steps(node, monkeypatch):
    sizes, freeing = [], grouping._ColumnIds.freeing

    def noted(column):
        sizes.append(sum(map(len, column._objects.values())))
        for _ in freeing(column):
            sizes.append(sum(map(len, column._objects.values())))
            yield

    monkeypatch.setattr(grouping._ColumnIds, "freeing", noted)
    monkeypatch.setattr(pipeline, "FREED_AT_ONCE_BYTES", 1 << 20)
    statement = "UNWIND range(1, 10000) AS i RETURN count(DISTINCT toString(i))"
    assert await value_of(node, statement) == 10_000
    for _ in range(1_000):
        await asyncio.sleep(0)
    assert (sizes[0], sizes[-1]) == (10_000, 0)
    assert -np.diff(sizes).min() < 200


@pytest.mark.parametrize("key", ["b.k", "b.s", "b.f", "coalesce(b.f, b.s)", "toUpper(b.s)"])
async def test_a_sort_keeps_its_rows_in_blocks(node, monkeypatch, key):
    rows = f"MATCH (a:N) WHERE a.k < 12 WITH a ORDER BY a.k MATCH (b:N) WITH a, b, {key} AS key"
    expected = await rows_of(node, f"{rows} RETURN key, a.k, b.k")
    expected.sort(key=lambda row: sort_key(row[0]), reverse=True)
    monkeypatch.setattr(sorting, "VECTOR_ROWS", 1_000)
    monkeypatch.setattr(ExecutionContext, "batch_rows", 500)
    joined = lengths_of(monkeypatch, sorting, "joined", len)
    assert await rows_of(node, f"{rows} RETURN key, a.k, b.k ORDER BY key DESC") == expected
    assert max(joined) <= 1_000


async def test_a_sort_yields_while_it_measures_strings(node, monkeypatch):
    examined, examine, pause = [0], ExecutionContext.examine, ExecutionContext.pause

    def counted(run, value):
        examined[-1] += 1
        return examine(run, value)

    monkeypatch.setattr(ExecutionContext, "examine", counted)
    monkeypatch.setattr(ExecutionContext, "pause", lambda run: examined.append(0) or pause(run))
    statement = f"{PAIRS} WHERE a.k < 15 WITH a.s + b.s AS s ORDER BY s RETURN count(s)"
    assert await value_of(node, statement) == 15 * COUNT
    assert max(examined) < 4_000


@pytest.mark.parametrize("name", ["percentileDisc", "percentileCont"])
@pytest.mark.parametrize("share", [0, 0.1, 0.37, 0.5, 0.8, 0.999, 1])
async def test_a_percentile_by_selection_equals_one_by_sorting(monkeypatch, name, share):
    numbers = [*range(-50, 50), *map(float, range(50)), *range(1 << 60, (1 << 60) + 90), math.nan]
    random.Random(1).shuffle(numbers)
    accumulator = next(it for it in aggregates.TABLE if it.name == name).start()
    accumulator.add_all(numbers, share)
    expected = repr(accumulator.result())
    monkeypatch.setattr(aggregates, "_SORTED_MAX", 0)
    assert repr(accumulator.result()) == expected
