"""Tests of record pages in a simulated cluster, where some servers have no replica."""

import asyncio
from functools import partial
from hashlib import sha256

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.errors import HistoryCollected, InvalidRequest, Unavailable
from cluster_core.graph.model.records import EDGE, record_block
from cluster_core.jobs.archive import record_pages
from cluster_core.jobs.backup import segment_reader
from cluster_core.scan.plan import FindEdges, FindNodes
from cluster_core.storage import keys
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.backups import FORGETS_SOON, FORGOTTEN_S, Archive
from tests.simulation.schedules.steps import CLOSED_S


async def versions(world, node, kind, upto, **options):
    page_of = partial(KotobaCluster.archive_page, records=kind, upto=upto, **options)
    found = []
    for partition in range(world.config.partition_count):
        cursor = b""
        while cursor is not None:
            response = await node.ask(partial(page_of, partition=partition, cursor=cursor))
            page, cursor = record_pages.decode_record_page(response.packed), response.cursor
            assert page.cursor == cursor
            found += [sha256(record_block(record)).digest() for record in page.nodes + page.edges]
    return found


async def queried(world, query):
    result = await world.nodes[0].ask(lambda cluster: cluster.execute_query(query))
    assert result.rows
    return [row.version for row in result.rows], result.timestamp


async def pages_equal_a_query_beside_a_writer(world: World) -> None:
    archive = await Archive(world).open()
    for node in world.nodes:
        for kind, query in (("nodes", FindNodes()), ("edges", FindEdges())):
            expected, then = await queried(world, query)
            found, _ = await asyncio.gather(versions(world, node, kind, then), archive.change())
            assert found == expected
    with pytest.raises(InvalidRequest, match="cannot be combined"):
        await versions(world, node, "nodes", then, after=1)
    await asyncio.sleep(FORGOTTEN_S)
    with pytest.raises(HistoryCollected):
        await versions(world, node, "nodes", then)


async def a_damaged_edge_is_read_from_another_replica(world: World) -> None:
    def flipped(record: bytes) -> bytes:
        return record[:-1] + bytes([record[-1] ^ 1]) if record and record[0] == EDGE else record

    archive = await Archive(world).open()
    await world.nodes[0].ask(lambda cluster: cluster.put_pin("export"))
    expected, then = await queried(world, FindEdges())
    await asyncio.sleep(CLOSED_S)
    for node in world.nodes:
        assert await versions(world, world.nodes[0], "edges", then) == expected
        archive.damage(node, keys.ENTITY, flipped)
    with pytest.raises(Unavailable, match="is damaged"):
        await versions(world, world.nodes[0], "edges", then)


@pytest.mark.parametrize(
    ("schedule", "nodes"),
    [
        pytest.param(pages_equal_a_query_beside_a_writer, 5, marks=pytest.mark.full),
        (a_damaged_edge_is_read_from_another_replica, 3),
    ],
)
def test_record_pages(schedule, nodes, monkeypatch):
    monkeypatch.setattr(record_pages, "PAGE_BYTES", 300)
    monkeypatch.setattr(segment_reader, "read_runs", partial(segment_reader.read_runs, size=200))
    play(0, schedule, nodes=nodes, config=FORGETS_SOON)
