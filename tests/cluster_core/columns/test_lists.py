"""Differential test: list properties from their columns, and from the store's records."""

import math
from random import Random

import pytest

from cluster_core.columns.files import pages
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables import properties
from cluster_core.columns.tables.properties import LIST_ITEMS_MAX
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from tests.cluster_core.columns.test_files import started
from tests.cluster_core.cypher.town import rows_of

pytestmark = pytest.mark.slow

ITEMS = {
    "texts": ["", "a", "é", "言葉", "🙂", "x" * 1_000],
    "integers": [0, 1, -1, INT_MAX, INT_MIN],
    "floats": [0.0, 1.0, -2.5, 1e308],
    "booleans": [True, False],
}
OTHERS = ["a", "é", 1, [1, 1.0], [1, True], ["x" * 1_001], [b"a"], [0.5] * (LIST_ITEMS_MAX + 1)]
FORMS = [
    "MATCH (a:A) RETURN a.k, a.P, a.P[-1], size(a.P), 'é' IN a.P, 1 IN a.P ORDER BY a.k",
    "MATCH (a:A) UNWIND a.P AS item RETURN item, count(*) ORDER BY item",
    "MATCH (a:A)-[t]-(b) RETURN a.k, b.k, t.P, any(it IN a.P WHERE it IN b.P) ORDER BY a.k, b.k",
]
SHORT = [form.replace(".P", f".{name}") for form in FORMS for name in ITEMS]
MIXED = [
    "MATCH (a:A)-[t]-() RETURN a.k, a.mixed, t.mixed, a.own ORDER BY a.k, t.k",
    "MATCH (a:A) WHERE a.mixed = 'é' RETURN a.k ORDER BY a.k",
]


def properties_of(random, k):
    values = {
        name: random.choices(items, k=random.choice([0, 1, 2, 3, 3, 5, LIST_ITEMS_MAX]))
        for name, items in ITEMS.items()
    }
    values["mixed"] = random.choice([*values.values(), random.choice(OTHERS)])
    kept = {name: value for name, value in values.items() if random.random() < 0.8}
    return kept | {"k": k, "own": ["a", f"ü{k}"]}


async def answers(node, statements):
    return [repr(await rows_of(node, it)) for it in statements]


async def stored_answers(node, statements):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", math.inf)
        return await answers(node, statements)


@pytest.mark.parametrize("is_closing", [False, True])
async def test_lists_survive_eviction_reopening_and_compaction(tmp_path, monkeypatch, is_closing):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 60)
    monkeypatch.setattr(pages, "CHUNK_BITS", 4)
    monkeypatch.setattr(properties, "DICTIONARY_SHARE", 1 << 30 if is_closing else 1)
    random, statements = Random(49), SHORT + MIXED
    rows = [[properties_of(random, k) for k in range(n, n + 3)] for n in range(0, 75, 3)]
    create = """UNWIND $rows AS row CREATE (a:A)-[t:T]->(b:A), (a)-[u:T {k: -1}]->(a)
        SET a = row[0], t = row[1], b = row[2]"""

    async def check(node):
        with monkeypatch.context() as patch:
            if not is_closing:
                patch.delattr(GraphView, "decoded")
            assert await answers(node, SHORT) == expected[: len(SHORT)]
        assert await answers(node, MIXED) == expected[len(SHORT) :]
        assert node.node.column_metrics.misses == 0

    async with started(tmp_path, 1 << 24) as node:
        await rows_of(node, create, rows=rows[:20])
        await answers(node, statements)
        await rows_of(node, create, rows=rows[20:])
        await rows_of(node, "MATCH (a:A {k: 3}), (b:A {k: 5}) SET a += b {.texts, .floats}")
        expected = await stored_answers(node, statements)
        await check(node)
        node.node.default.statements.columns.latest.shrink(0)
        await check(node)
    async with started(tmp_path, 1 << 24) as node:
        await check(node)
        assert node.node.column_metrics.reopenings == 1
        cache = node.node.default.statements.columns
        before = cache.latest
        await cache.build(cache._current.point)
        assert before.tail_rows > cache.latest.tail_rows == 0
        await check(node)
