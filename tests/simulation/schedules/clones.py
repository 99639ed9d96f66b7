"""Fault schedules for clones. Their mutants are in ``of_clones.py``."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Final

import pytest

from cluster_core.common.hlc import parse_timestamp
from cluster_core.jobs import clones
from cluster_core.jobs.backup.backups import Backups
from tests.simulation.checks.clones import require_snapshot, require_unpinned
from tests.simulation.checks.database_contents import Graph, graph_of, require_served
from tests.simulation.clients.tenants import UNSURE
from tests.simulation.harness.world import World
from tests.simulation.schedules.backups import FORGETS_SOON, FORGOTTEN_S
from tests.simulation.schedules.database_backups import Site, fail_repeatedly
from tests.simulation.schedules.databases import ONE_PARTITION, drop, finish, group_numbers
from tests.simulation.schedules.steps import held

CONFIG: Final = replace(
    ONE_PARTITION,
    replication=FORGETS_SOON.replication,
    backup=replace(ONE_PARTITION.backup, page_rows=3),
)


@contextmanager
def _short_rounds() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(clones, "SEGMENTS_PER_ROUND", 2)
        yield


async def _keep_writing(site: Site, stop: asyncio.Event) -> None:
    """Each transaction changes all partitions, so a mixture of two times shows."""
    while not stop.is_set():
        with suppress(*UNSURE):
            await site.execute("shop", "MATCH (n) SET n.round = coalesce(n.round, 0) + 1")
        await asyncio.sleep(0.3)


async def opens_with(site: Site, name: str, snapshot: Graph) -> None:
    outcome = await site.reaches(name, "done", "differs", "emptying")
    await require_snapshot(site.world, name, outcome, snapshot)


async def clone_beside_a_writer(world: World, crashes: int = 4) -> None:
    """The copy takes many rounds and outlasts the retention, while servers lose power."""
    site, stop = await Site(world).start(shop=2), asyncio.Event()
    writer = asyncio.ensure_future(_keep_writing(site, stop))
    await site.write("shop")
    with _short_rounds():
        status = await site.clone("shop", "copy", partition_count=world.random.randint(1, 3))
        snapshot = await graph_of(world.nodes[1], "shop", parse_timestamp(status.as_of))
        await fail_repeatedly(world, crashes)
        await opens_with(site, "copy", snapshot)
    stop.set()
    await writer
    await finish(world, site.watch)
    await require_unpinned(world)


async def stall_beyond_the_retention(world: World) -> None:
    """The clone begins right after a write, and reads nothing until that is old history."""
    site = await Site(world).start(shop=2)
    snapshot = await graph_of(world.nodes[0], "shop")
    with held(Backups, "page"):
        await site.clone("shop", "copy")
        await site.write("shop")
        await asyncio.sleep(FORGOTTEN_S)
    await opens_with(site, "copy", snapshot)
    await require_unpinned(world)


async def replace_the_source(world: World) -> None:
    """The source is dropped half copied, and another takes its name and its group numbers."""
    with group_numbers(world, 4), _short_rounds():
        site = await Site(world).start(shop=2)
        await site.clone("shop", "copy")
        while not (await site.insist(lambda cluster: cluster.database("copy").restoring())).rows:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        with held(Backups, "page"):
            await drop(world.nodes[0], "shop")
            await asyncio.sleep(2)
            await site.add("shop", 2)
        status = await site.reaches("copy", "emptying", "done")
        assert status is not None
        assert "`shop` was dropped" in (status.problem or "")
        await require_unpinned(world)
        assert await site.reaches("copy", "done") is None


async def cancel(world: World) -> None:
    """One clone is given up and another is dropped, just before a power failure."""
    site = await Site(world).start(shop=2)
    graphs = await site.graphs()
    with _short_rounds():
        await asyncio.gather(site.clone("shop", "first"), site.clone("shop", "second"))
        await asyncio.sleep(world.random.uniform(0, 0.8))
        await site.insist(lambda cluster: cluster.database("first").give_up_restore())
        await drop(world.nodes[0], "second")
        await fail_repeatedly(world, 1)
    assert await site.reaches("first", "done") is None
    await finish(world, site.watch)
    await require_served(world.nodes[0], graphs)
    await require_unpinned(world)
