"""Differential tests: a seek in a unique index gives the pages and errors of a scan."""

import random
from contextlib import asynccontextmanager
from math import nan

import pytest
from msgspec import structs

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.read import queries
from cluster_core.errors import KotobaError
from cluster_core.graph.model.temporal import from_stored_text
from cluster_core.query import cached_scans
from cluster_core.scan import local_lookup
from cluster_core.scan.plan import AllOf, AnyOf, Comparison, Count, FindNodes, Negation, OrderBy
from tests.cluster_core.single_node import single_node

KEYS = [*range(2, 50), 0.0, 1.0, 2.5, 2**53 + 1, True, "", "a" * 600, "a" * 601, [1, 2], [nan]]
KEYS.append(from_stored_text("date", "2020-02-03"))
SOUGHT = [*KEYS, 0, -0.0, 1, 7.0, 2.0**53, False, "absent", [1.0, 2]]
WITHOUT_KEY = [None, nan]
CHANGES = [
    "MATCH (n:A) WHERE n.i % 7 = 1 DETACH DELETE n",
    "MATCH (n:A) WHERE n.i % 7 = 2 REMOVE n:A",
    "MATCH (n:A) WHERE n.i % 7 = 3 SET n.k = n.i + 100 CREATE (:A {k: n.i + 1000})",
]


@asynccontextmanager
async def graph(**limits):
    """Yield a server, and a timestamp at which it had the nodes but no index."""
    config = ClusterConfig(partition_count=5, limits=LimitConfig(**limits))
    rows = [{"k": k, "i": i, "q": i % 3, "r": i // 3} for i, k in enumerate(KEYS + 2 * WITHOUT_KEY)]
    async with single_node(config) as node:
        for labels, some in ((":A", rows[::2]), (":A:B", rows[1::2]), (":B", rows[:9])):
            create = f"UNWIND $rows AS row CREATE (n{labels}) SET n = row"
            await node.execute_cypher(create, {"rows": some})
        before = await now(node)
        for key in ("n.k", "(n.r, n.q)"):
            await node.execute_cypher(f"CREATE CONSTRAINT FOR (n:A) REQUIRE {key} IS UNIQUE")
        await node.execute_cypher("CALL db.awaitIndexes()")
        yield node, before


async def now(node):
    return (await node.execute_query(Count())).timestamp


def condition(r, depth=2):
    form = r.choice(["in", "in", "eq", "pair", "other", *["and", "or", "or", "not"] * bool(depth)])
    values = SOUGHT + WITHOUT_KEY * (r.random() < 0.2)
    match form:
        case "in":
            return Comparison("k", "in", r.choices(values, k=r.choice([0, 3, 60])))
        case "eq":
            return Comparison("k", "eq", r.choice(values))
        case "pair":
            return AllOf((Comparison("q", "in", [0, 2]), Comparison("r", "in", [1, 5, 8, 20])))
        case "other":
            return Comparison("q", r.choice(["eq", "gt"]), 1)
        case "not":
            return Negation(condition(r, depth - 1))
    parts = tuple(condition(r, depth - 1) for _ in range(r.randrange(4)))
    return AllOf(parts) if form == "and" else AnyOf(parts)


def query(r):
    labels, where = r.choice([("A",), ("A",), ("B", "A"), ("B",)]), condition(r)
    if r.random() < 0.3:
        return Count(labels=labels, where=where, group_by=r.choice([None, "@label", "q", "k"]))
    order = tuple(OrderBy(name, r.random() < 0.5) for name in r.sample("kq", r.randrange(3)))
    return FindNodes(labels=labels, where=where, order_by=order, limit=r.choice([4, 20]))


async def outcome(node, asked, as_of):
    """Return all pages of a query or its error, and the index that it used."""
    pages = []
    while True:
        try:
            page = await node.execute_query(asked, as_of=as_of)
        except KotobaError as error:
            return [*pages, (type(error), error.detail)], None
        pages.append((repr(page.rows), page.cursor, page.bound))
        if page.cursor is None:
            return pages, page.statistics.index
        asked = structs.replace(asked, cursor=page.cursor)


@pytest.mark.parametrize(
    ("seed", "limits"), [(0, {}), (1, {"query_bytes_max": 1_500}), (2, {"query_rows_max": 20})]
)
async def test_generated_queries_agree_with_the_scan(seed, limits, monkeypatch) -> None:
    if not limits:  # the scans then read the column cache where they can
        monkeypatch.setattr(cached_scans, "TRIAL_PAIRS", 1)
        monkeypatch.setattr(cached_scans, "TRIAL_PAIRS_PER_ROW", 0)
    r, used = random.Random(seed), []
    async with graph(**limits) as (node, _):
        snapshots = [await now(node)]
        for change in CHANGES:
            await node.execute_cypher(change)
            snapshots.append(await now(node))
        for _ in range(100):
            asked, as_of = query(r), r.choice(snapshots)
            pages, index = await outcome(node, asked, as_of)
            used.append(index)
            with monkeypatch.context() as patch:
                patch.setattr(queries, "choose_seek", lambda *_: None)
                assert pages == (await outcome(node, asked, as_of))[0], (seed, asked)
    assert used.count("A.k") > 20
    assert {"A.(r, q)", "A", "B"} <= set(used)


async def test_only_the_listed_keys_are_read_if_the_index_can_serve(monkeypatch) -> None:
    where = AnyOf((Comparison("k", "in", [2, "absent"]), Comparison("k", "eq", 3)))
    find = FindNodes(labels=("A",), where=where)

    async def cost(asked, **options):
        result = await node.execute_query(asked, **options)
        assert (result.rows[0].count if isinstance(asked, Count) else len(result.rows)) == 2
        return result.statistics.index, result.statistics.scanned

    async with graph() as (node, before):
        assert await cost(find) == ("A.k", 7)
        assert await cost(Count(labels=("A",), where=where)) == ("A.k", 5)
        assert (await node.explain_query(find)).index == "A.k"
        assert (await node.explain_query(find, as_of=before)).index == "A"
        index, scanned = await cost(find, as_of=before)
        assert (index, scanned > len(KEYS)) == ("A", True)
        assert (await cost(find, consistency="eventual"))[0] == "A"
        monkeypatch.setattr(local_lookup, "is_dropped", lambda *_: True)
        assert (await cost(find))[0] == "A"
