"""Tests that long batches of vectors keep the order of rows, and stay within the memory limit."""

import gc
import inspect
import threading
import weakref

import numpy as np
import pytest
import pytest_asyncio

from cluster_core.columns.primitives.arrays import VECTOR_ROWS
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.runtime.cached import var_length
from cluster_core.cypher.runtime.context import BATCH
from cluster_core.cypher.runtime.expressions.kernels import limits
from cluster_core.cypher.runtime.operators import aggregation
from cluster_core.cypher.runtime.operators.accumulators import state_of
from cluster_core.cypher.runtime.vectors import Lists, Numbers, Texts
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.town import TOWN, resample, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.slow,
    pytest.mark.usefixtures("patient_statements"),
]

COUNT = 200
LIMITS = LimitConfig(cypher_memory_bytes_max=16 << 20)
"""The memory limit makes batches of 16,384 rows."""


@pytest.fixture(autouse=True)
def always_cached(monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    """The town, and nodes with large values of which the even ones point to a hub."""
    async with single_node(ClusterConfig(partition_count=2, limits=LIMITS)) as node:
        await rows_of(node, TOWN)
        await rows_of(
            node,
            """CREATE (hub:Hub), (:N {key: 'text'})
            WITH hub UNWIND range(0, $count - 1) AS i
            CREATE (n:N {key: i, list: range(1, 100), text: toString(i) + $text})
            WITH hub, n WHERE n.key % 2 = 0 CREATE (n)-[:TO]->(hub)""",
            count=COUNT,
            text="x" * 900,
        )
        await rows_of(node, "MATCH ()-[:KNOWS]->()-->()-->() RETURN count(*)")  # builds the base
        await rows_of(node, "CREATE (:Person {name: 'In the tail'})")
        await resample(node)
        yield node


@pytest.mark.parametrize(
    ("items", "match"),
    [
        ([1, 2, 3], "MATCH (n:Person)"),
        ([1, 2, 3], "MATCH ()-[:KNOWS]-()"),
        (["Cy", "Ada", "Bob"], "MATCH (:Person {name: x})-[*1..2]->()"),
        (["Cy", "Ada", "Bob"], "MATCH (:Person {name: x})-[r*0..]-()"),
        ([7, "text", 3, "text", 5], "MATCH (:N {key: x})"),
        (list(range(100)), "MATCH (n)"),
        ([4, 0, 2], "MATCH (:N {key: x})-[*1..3]-()"),
    ],
)
async def test_a_match_keeps_the_order_of_its_input(node, items, match):
    found = await value_of(node, f"UNWIND $items AS x {match} RETURN collect(x)", items=items)
    expected = []
    for item in items:
        expected += await value_of(node, f"WITH $item AS x {match} RETURN collect(x)", item=item)
    assert found == expected
    assert set(found) == set(items)


async def test_an_optional_match_keeps_the_order_of_many_rows(node):
    keys = await value_of(
        node,
        """MATCH (a:N), (b:N) WHERE a.key >= 0 AND b.key < 120
        WITH a ORDER BY a.key
        OPTIONAL MATCH (a)-[:TO*0..1]->(c) WHERE a.key % 2 = 0 RETURN collect(a.key)""",
    )
    assert len(keys) == COUNT * 120 * 3 // 2
    assert keys == sorted(keys)


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("RETURN sum(size(a.list))", 100 * 8_000),
        ("WITH a.list AS list RETURN count(list)", 8_000),
        ("WITH a, b WHERE size(a.list) > b.key RETURN count(*)", 8_000),
        ("RETURN count(a.key + b.key * 1000 + $list)", 8_000),
        ("RETURN a.key ORDER BY size(a.list), a.key DESC LIMIT 1", COUNT - 1),
    ],
)
async def test_large_values_are_computed_in_short_batches(node, rest, expected):
    statement = f"MATCH (a:N), (b:N) WHERE a.key >= 0 AND b.key < 40 {rest}"
    assert await value_of(node, statement, list=list(range(100))) == expected


async def test_a_sort_accounts_for_computed_strings(node):
    columns = [f"s{it}" for it in range(120)]
    computed = ", ".join(f"toUpper(n.text) AS {it}" for it in columns)
    counts = ", ".join(f"count({it})" for it in columns)
    with pytest.raises(TooLarge):
        await rows_of(node, f"MATCH (n:N) WITH n, {computed} ORDER BY n.key RETURN {counts}")


async def test_a_sort_makes_no_objects_for_the_trails_that_it_holds(node, monkeypatch):
    made, values = [], Lists.values
    monkeypatch.setattr(Lists, "values", lambda it: made.append(len(it)) or values(it))
    rows = await rows_of(
        node,
        """MATCH (a:N)-[r:TO*1..2]-(b) WITH r ORDER BY size(r) SKIP 99
        WITH r, size(r) AS size LIMIT 2 RETURN size, [it IN r | type(it)]""",
    )
    assert rows == [[1, ["TO"]], [2, ["TO", "TO"]]]
    rows = await rows_of(
        node,
        """MATCH (a:N) WHERE a.key >= 0 OPTIONAL MATCH (a)-[r:TO*1..2]-(b)
        WITH r ORDER BY size(r) DESC SKIP 99 WITH r, size(r) AS size LIMIT 2
        RETURN size, r IS NULL, [it IN r | type(it)]""",
    )
    assert rows == [[None, True, None], [2, False, ["TO", "TO"]]]
    assert sum(made) < 20


async def test_a_large_hash_table_is_rebuilt_off_the_event_loop(node, monkeypatch):
    rebuilt, rebuild = [], DenseIds._rebuild

    def noted(table, layout):
        if table.count > VECTOR_ROWS:
            rebuilt.append(threading.current_thread())
        rebuild(table, layout)

    monkeypatch.setattr(DenseIds, "_rebuild", noted)
    statement = """MATCH (a:N), (b:N), (c:N) WHERE a.key >= 0 AND b.key >= 0 AND c.key < 10
        RETURN count(DISTINCT (a.key * 1000 + b.key) * 1000003 + c.key % 5)"""
    assert await value_of(node, statement) == COUNT * COUNT * 5
    assert rebuilt
    assert threading.current_thread() not in rebuilt


@pytest.mark.parametrize("call", ["count(DISTINCT n)", "sum(size(n.text))", "collect(n.text)"])
async def test_an_aggregation_is_freed_without_the_garbage_collector(node, monkeypatch, call):
    states = []

    def recorded(*arguments):
        states.append(weakref.ref(state := state_of(*arguments)))
        return state

    monkeypatch.setattr(aggregation, "state_of", recorded)
    gc.disable()
    try:
        await rows_of(node, f"MATCH (n:N) RETURN n.key, {call}")
        assert [state() for state in states] == [None]
    finally:
        gc.enable()


async def test_an_undirected_search_for_another_node_seeks_no_cycle(node, monkeypatch):
    statement = "MATCH (a:N), (b:Hub) WITH a, b LIMIT 1000 WHERE (a)-[*1..2]-(b) RETURN count(*)"
    sought, cycles = [], var_length.CachedReach._cycles
    monkeypatch.setattr(
        var_length.CachedReach, "_cycles", lambda *it: sought.append(len(it[1])) or cycles(*it)
    )
    assert await value_of(node, statement) == COUNT // 2
    assert not any(sought)


PAIRS = "MATCH (a:N), (b:N) WHERE a.key >= 0 AND b.key < 40"
LONG = f"{PAIRS} WITH collect(a.key * 40 + b.key) AS long {PAIRS}"
"""8,000 rows that share a list of 8,000 integers."""


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        (f"{LONG} RETURN sum(size(long[1..]))", 8_000 * 7_999),
        (f"{LONG} RETURN sum(apoc.coll.max(long))", 8_000 * 7_999),
        (f"{LONG} AND a.key * 80 + b.key IN long RETURN count(*)", 4_000),
        (f"{LONG} WITH long, a, b ORDER BY a.key + b.key RETURN count(DISTINCT long)", 1),
        (
            f"""{PAIRS} UNWIND range(1, 5) AS x WITH a, collect(x) AS list
            MATCH (b:N) WHERE b.key < 40 WITH list, b.key AS key ORDER BY key
            CALL db.ping() YIELD success WITH list ORDER BY -key RETURN sum(size(list))""",
            8_000 * 200,
        ),
        (f"{PAIRS} RETURN sum(size([x IN range(1, 30) | [x, a.key + b.key]]))", 8_000 * 30),
        (f"{PAIRS} RETURN sum(size(reduce(l = [], x IN range(1, 30) | l + x + b.key)))", 480_000),
        (f"{PAIRS} UNWIND range(1, a.key) AS x RETURN count(x)", 40 * sum(range(COUNT))),
        (f"{PAIRS} UNWIND range(a.key, 1000000000000) AS x RETURN x - a.key LIMIT 1", 0),
        (f"{PAIRS} UNWIND range(1, 25) AS x WITH collect(x) AS l RETURN size(l)", 200_000),
        (
            f"""{PAIRS} WITH CASE a.key WHEN 0 THEN 100000000 ELSE a.key % 5 END AS n
            RETURN sum(CASE WHEN n < 9 AND size(range(1, n)) > 0 THEN 1 ELSE 0 END)""",
            8_000 * 4 // 5,
        ),
    ],
)
async def test_nested_vectors_stay_within_the_memory_limit(node, statement, expected):
    assert await value_of(node, statement) == expected


@pytest.mark.parametrize(
    "statement",
    [
        f"{LONG} RETURN collect(long[a.key + b.key..])",
        f"{LONG} RETURN collect({{list: long, key: a.key}})",
        f"{PAIRS} RETURN max(reduce(l = [a.key], x IN range(1, 40) | [l, l]))",
        f"{PAIRS} RETURN max(reduce(m = {{k: a.key}}, x IN range(1, 40) | {{x: m, y: m, z: m}}))",
        f"{PAIRS} AND a.key = 0 RETURN max(reduce(l = [b.key], x IN range(1, 70) | [l]))",
    ],
)
async def test_shared_items_count_as_if_they_were_copied(node, statement):
    with pytest.raises(TooLarge):
        await rows_of(node, statement)


def conversions(monkeypatch, kind):
    """Return a list that receives the length of each vector of ``kind`` that becomes objects."""
    lengths, values = [], kind.values
    monkeypatch.setattr(kind, "values", lambda it: lengths.append(len(it)) or values(it))
    return lengths


@pytest.mark.parametrize(
    "mixed",
    [
        "CASE WHEN a.key = 0 THEN 1 ELSE [a.key, b.key] END",
        "coalesce(CASE WHEN a.key > 0 THEN [a.key, b.key] END, 'none')",
        "[[a.key, b.key], a.key]",
        "[[a.key, b.key]] + a.key",
    ],
)
async def test_values_of_several_types_become_objects_in_short_batches(node, monkeypatch, mixed):
    monkeypatch.setattr(limits, "_CONVERTED_MAX", 10_000)
    lengths = conversions(monkeypatch, Lists)
    assert await value_of(node, f"{PAIRS} RETURN count({mixed})") == 8_000
    assert 0 < max(lengths) <= BATCH


async def test_an_aggregate_makes_objects_of_lists_in_short_batches(node, monkeypatch):
    lengths = conversions(monkeypatch, Lists)
    assert await value_of(node, f"{PAIRS} RETURN max([a.key, b.key])") == [COUNT - 1, 39]
    assert 0 < max(lengths) <= BATCH


@pytest.mark.parametrize("times", [2, 6])
async def test_a_split_into_very_many_items_makes_no_vector(node, monkeypatch, times):
    """All its 180,000 items would become objects in one step."""
    lengths = conversions(monkeypatch, Texts)
    statement = """MATCH (a:N) WHERE a.key >= 0 UNWIND range(1, $times) AS i
        WITH split(a.text, 'x') AS items RETURN count(toStringOrNull(items)) + count(items)"""
    assert await value_of(node, statement, times=times) == COUNT * times
    assert max(lengths, default=0) < 901 * COUNT


async def test_a_few_rows_do_not_keep_the_converted_lists_of_all_alive():
    origin = Lists.of(Numbers(np.arange(2_000)), np.full(100, 20))
    few, lists = origin.take(np.array([3, 4])), origin.values()
    assert few.values()[0] is lists[3]
    dropped, kept = lists[50], lists[3]
    del origin, lists
    assert not [it for it in gc.get_referrers(dropped) if not inspect.iscoroutine(it)]  # this test
    assert few.take(np.array([0, 0, 0])).values()[0] is few.values()[0] == kept


async def test_a_sort_counts_the_objects_that_its_long_lists_may_become(node):
    """They are made once for all rows that repeat them, and so last as long as the sort."""
    statement = f"""{PAIRS} WITH a.key * 40 + b.key AS key WITH key, range(key, key + $last) AS list
        ORDER BY key RETURN sum(apoc.coll.max(list) - key)"""
    assert await value_of(node, statement, last=19) == 8_000 * 19
    with pytest.raises(TooLarge, match="cypher_memory_bytes_max"):
        await rows_of(node, statement, last=79)
