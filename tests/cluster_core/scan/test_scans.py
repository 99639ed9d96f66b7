"""Tests the streamed scan that statements read, across several servers."""

import asyncio
import random

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.graph.model import records
from cluster_core.scan import scans, task_context
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.plan import Comparison, FindEdges, FindNodes, OrderBy
from cluster_core.scan.scatter_gather import ScatterGather
from tests.cluster_core.query.two_nodes import TwoNodes

COUNT = 400


def gather_of(cluster, at=None, *, skip_intents=False, **limits):
    point = ReadPoint(at or cluster.now, skip_intents=skip_intents)
    deadline = asyncio.get_running_loop().time() + 60
    return ScatterGather(cluster.alpha, point, LimitConfig(**limits), deadline)


async def streamed(query, gather, limit_max):
    return [one async for page in scans.stream(query, gather, limit_max) for one in page]


def posts(servers):
    cluster = TwoNodes(nodes=servers)
    for number in range(COUNT):
        cluster.add_vertex("Post", n=number)
    return cluster


@pytest.mark.parametrize("servers", [1, 2, 3])
@pytest.mark.parametrize("bytes_max", [200, 1 << 20])
async def test_a_stream_has_the_rows_of_one_large_page(servers, bytes_max):
    cluster, chance = TwoNodes(nodes=servers), random.Random(servers)
    vertices = [
        cluster.add_vertex(*chance.sample("ABC", 2), n=chance.randrange(9)) for _ in range(60)
    ]
    edges = [cluster.add_edge("A", *chance.choices(vertices, k=2), n=n % 9) for n in range(40)]
    cluster.finish_index(cluster.begin_index("B", "n"))
    before = cluster.now
    for digest in chance.sample(vertices + edges, 30):
        cluster.update(digest, n=chance.randrange(9))
    for digest in edges[:10]:
        cluster.delete(digest)
    small = Comparison("n", "lt", 5)
    for at in (before, cluster.now):
        graph = cluster.snapshots[at]
        for labels in ((), ("A",), ("A", "B")):
            for where in (None, small):
                wanted = [
                    one
                    for one in graph.vertices.values()
                    if {*labels} <= {*one.labels} and (not where or one.properties["n"] < 5)
                ]
                wanted.sort(key=lambda one: (cluster.home_of(one), one.digest))
                query = FindNodes(labels=labels, where=where, limit=1)
                gather = gather_of(cluster, at, query_bytes_max=bytes_max)
                assert await streamed(query, gather, 7) == wanted
        for order_by in ((), (OrderBy("n"),)):
            whole = await cluster.ask(FindEdges(label="A", order_by=order_by, limit=99), at=at)
            query = FindEdges(label="A", order_by=order_by, limit=1)
            gather = gather_of(cluster, at, query_bytes_max=bytes_max)
            assert await streamed(query, gather, 7) == whole.rows
            assert {one.digest: one for one in whole.rows} == graph.edges


async def test_no_server_sends_a_row_twice(monkeypatch):
    decoded, decode = [], scans.decode_rows
    monkeypatch.setattr(
        scans, "decode_rows", lambda rows, *more: decoded.extend(rows) or decode(rows, *more)
    )
    found = await streamed(FindNodes(labels=("Post",), limit=10), gather_of(posts(3)), 20)
    assert len(found) == len(decoded) == COUNT


@pytest.mark.parametrize("order_by", [(), (OrderBy("n"),)])
async def test_a_stream_that_exceeds_the_budget_says_so(order_by):
    gather = gather_of(posts(2), query_scanned_max=COUNT // 2)
    found = await streamed(FindNodes(labels=("Post",), order_by=order_by, limit=10), gather, 20)
    assert len(found) < COUNT
    assert gather.bound == "scanned"


@pytest.mark.parametrize(("skip_intents", "checks"), [(False, 0), (True, COUNT)])
async def test_only_a_read_without_a_snapshot_checks_the_label_again(
    monkeypatch, skip_intents, checks
):
    checked = []
    monkeypatch.setattr(
        task_context, "record_labels", lambda it: checked.append(it) or records.record_labels(it)
    )
    gather = gather_of(posts(1), skip_intents=skip_intents)
    assert len(await streamed(FindNodes(labels=("Post",), limit=999), gather, 999)) == COUNT
    assert len(checked) == checks


async def test_a_local_scan_decodes_each_record_once_and_in_batches(monkeypatch):
    batches, decode = [], records.decode_all_properties
    monkeypatch.setattr(
        records, "decode_all_properties", lambda it, *more: batches.append(it) or decode(it, *more)
    )
    cluster = posts(1)
    monkeypatch.setattr(records, "decode_properties", None)
    query = FindNodes(labels=("Post",), where=Comparison("n", "ge", 100), limit=COUNT)
    found = await streamed(query, gather_of(cluster), COUNT)
    assert sorted(it.properties["n"] for it in found) == list(range(100, COUNT))
    assert sum(map(len, batches)) == COUNT > 10 * len(batches)
