"""Differential tests: JSON finds and counts give the same results from the cache and the store."""

import random
from contextlib import asynccontextmanager

import pytest
from msgspec import structs

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.derived import column_cache
from cluster_core.errors import KotobaError
from cluster_core.graph.model.temporal import from_stored_text
from cluster_core.query import cached_scans
from cluster_core.query.cached_scans import CachedGather
from cluster_core.scan.plan import (
    AllOf,
    AnyOf,
    Comparison,
    Count,
    FindEdges,
    FindNodes,
    Negation,
    OrderBy,
)
from tests.cluster_core.single_node import single_node

PLAIN = [None, True, False, -3, 0, 2, 2**53 + 1, 2.5, 2.0**53, "", "a", "ab", "b\0", "😀"]
PLAIN += [from_stored_text("date", "2020-02-03"), from_stored_text("date", "1999-01-01")]
VALUES = {
    "p": PLAIN,
    "q": [1, 2, 3],
    "equal": [1, 1.0, 0.0, -0.0],
    "long": [1, [1, 2], "a" * 1_001],
}
NAMES = ["p"] * 5 + ["q"] * 4 + ["equal", "long", "absent"]
CHANGES = [
    "MATCH (n {q: 1}) WHERE n.i % 5 = $k SET n.p = 'ab', n:B REMOVE n:A",
    "MATCH (n) WHERE n.i % 17 = $k DETACH DELETE n",
    "MATCH ()-[r]->() WHERE r.i % 7 = $k SET r.q = 2, r.p = null",
    "MATCH (n) WHERE n.i % 19 = $k CREATE (n)-[:R {q: 3}]->(:A {q: 3, p: 2.5})",
]


@pytest.fixture
def served(monkeypatch):
    """Make every scan try the cache, in several batches. Lists the tasks that it answered."""
    monkeypatch.setattr(cached_scans, "TRIAL_PAIRS", 1)
    monkeypatch.setattr(cached_scans, "TRIAL_PAIRS_PER_ROW", 0)
    monkeypatch.setattr(cached_scans, "PATIENCE_S", 30)
    monkeypatch.setattr(cached_scans, "_BATCH_ROWS", 23)
    tasks, from_cache = [], CachedGather._from_cache

    async def recorded(self, task):
        result = await from_cache(self, task)
        tasks.append(task)
        return result

    monkeypatch.setattr(CachedGather, "_from_cache", recorded)
    return tasks


@asynccontextmanager
async def graph(r, **limits):
    def rows(count):
        return [{"i": i} | {k: r.choice(v) for k, v in VALUES.items()} for i in range(count)]

    config = ClusterConfig(partition_count=5, limits=LimitConfig(**limits))
    async with single_node(config) as node:
        for labels in ("", ":A", ":A:B", ":B"):
            for name in "RS":
                await node.execute_cypher(
                    f"UNWIND $rows AS row CREATE (a{labels})-[r:{name}]->(b:A), (a)-[:R]->(b) "
                    "SET a = row[0], r = row[1], b = row[2]",
                    {"rows": [list(it) for it in zip(rows(9), rows(9), rows(9), strict=True)]},
                )
        yield node


def condition(r, depth=2):
    form = r.choice(["is", "is", "and", "or", "not"] if depth else ["is"])
    if form == "not":
        return Negation(condition(r, depth - 1))
    if form != "is":
        inner = tuple(condition(r, depth - 1) for _ in range(r.randrange(4)))
        return AllOf(inner) if form == "and" else AnyOf(inner)
    name = r.choice(NAMES)
    values = [it for it in VALUES.get(name, PLAIN) if it is not None]
    op = r.choice(["eq", "ne", "lt", "le", "gt", "ge", "in", "exists", "starts_with", "contains"])
    special = {"in": r.sample(values, 2), "exists": r.random() < 0.5, "starts_with": "a"}
    return Comparison(name, op, special.get(op, r.choice(values)))


def query(r):
    where = condition(r) if r.random() < 0.7 else None
    labels, label = r.choice([(), ("A",), ("B",), ("B", "A")]), r.choice([None, "R", "S"])
    order = tuple(
        OrderBy(it, r.random() < 0.5) for it in sorted({*r.sample(NAMES, r.randrange(3))})
    )
    page = {"where": where, "order_by": order, "limit": r.choice([9, 30])}
    groups = [None, "@label", r.choice(NAMES), "i"]
    ends = ["@source", "@target"]
    return r.choice(
        [
            FindNodes(labels=labels, **page),
            FindEdges(label=label, **page),
            Count(labels=labels, where=where, group_by=r.choice(groups)),
            Count(of="edges", label=label, where=where, group_by=r.choice(groups + ends)),
        ]
    )


async def outcome(node, asked, as_of):
    """All pages of a query, or its error. ``repr`` tells 1 from 1.0."""
    pages = []
    while True:
        try:
            it = await node.execute_query(asked, as_of=as_of)
        except KotobaError as error:
            return [*pages, (type(error), error.detail)]
        pages.append((repr(it.rows), it.cursor, it.bound, it.statistics.index))
        if it.cursor is None:
            return pages
        asked = structs.replace(asked, cursor=it.cursor)


async def compare(node, asked, as_of):
    cached = await outcome(node, asked, as_of)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(column_cache.ColumnCache, "is_enabled", False)
        assert cached == await outcome(node, asked, as_of), asked
    return cached


async def now(node):
    return (await node.execute_query(Count())).timestamp


@pytest.mark.parametrize("seed", range(3))
async def test_random_queries_agree_while_the_graph_changes(served, seed) -> None:
    r = random.Random(seed)
    async with graph(r) as node:
        snapshots = []
        for change in CHANGES:
            snapshots.append(await now(node))
            await node.execute_cypher(change, {"k": r.randrange(5)})
            snapshots.append(await now(node))
            for _ in range(20):
                await compare(node, query(r), r.choice(snapshots))
    assert len(served) > 80
    assert len({(type(it), it.kind) for it in served}) == 4


@pytest.mark.parametrize(
    "limit", [{"query_bytes_max": 3_000}, {"query_rows_max": 30}, {"query_scanned_max": 200}]
)
async def test_random_queries_agree_at_the_limits(served, limit) -> None:
    r = random.Random(7)
    async with graph(r, **limit) as node:
        as_of = await now(node)
        outcomes = [await compare(node, query(r), as_of) for _ in range(40)]
        outcomes.append(await compare(node, Count(of="edges", group_by="@source"), as_of))
    assert served
    assert any(len(page) == 2 or page[2] for pages in outcomes for page in pages)


async def test_counts_by_label_are_no_scan_under_the_default_limit(served, monkeypatch) -> None:
    monkeypatch.setattr(cached_scans, "_DEFAULT_SCANNED_MAX", 50)
    async with graph(random.Random(0), query_scanned_max=50) as node:
        for of, expected in (("nodes", [108, 36, 18]), ("edges", [108, 36])):
            result = await node.execute_query(Count(of=of, group_by="@label"))
            assert ([row.count for row in result.rows], result.bound) == (expected, None)


async def test_a_short_scan_does_not_build_the_cache() -> None:
    async with graph(random.Random(0)) as node:
        before = (await node.measure()).columns.hits
        assert (await node.execute_query(Count(labels=("A",)))).rows[0].count == 108
        assert (await node.measure()).columns.hits == before


async def test_edges_are_read_from_the_store_if_the_cache_omits_any(served) -> None:
    async with graph(random.Random(0)) as node:
        await now(node)
        node.node.default.statements.columns.latest.saved.base.omits_edges = True
        served.clear()
        assert (await node.execute_query(Count(of="edges"))).rows[0].count == 144
        assert not served
