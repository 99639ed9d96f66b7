"""Fault schedules for the backup and restore of several databases."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.reports.status import RestoreStatus
from cluster_core.common.types import META_GROUP
from cluster_core.errors import NotFound
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.verify import verify
from tests.simulation.checks.database_contents import (
    Graph,
    Graphs,
    graph_of,
    require_archived,
    require_served,
    served,
)
from tests.simulation.clients.tenants import UNSURE, Tenant
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.world import World
from tests.simulation.schedules.backups import Archive
from tests.simulation.schedules.databases import create, drop, finish, group_numbers
from tests.simulation.schedules.steps import HeldUp, leading, settle

_WRITE: Final = """
UNWIND range(1, 4) AS i
CREATE (:Row {key: $tag + i})-[:HAS]->(:Part {of: $tag})
"""
_CHANGE: Final = "MATCH (r:Row) WITH r ORDER BY r.key LIMIT 1 DETACH DELETE r"
_CONSTRAINT: Final = "CREATE CONSTRAINT row_key FOR (r:Row) REQUIRE r.key IS UNIQUE"

_BLOCKED: Final = ("damaged", "differs")


class Site(Archive):
    """A cluster whose databases are filled, backed up and restored."""

    async def start(self, **partitions: int) -> Site:
        """Start the servers, and create a filled database for each argument."""
        await settle(self.world, 1)
        for name, count in partitions.items():
            await self.add(name, count)
        return self

    async def add(self, name: str, partitions: int = 1) -> None:
        await create(self._any(), name, partitions)
        await self.execute(name, _CONSTRAINT)
        await self.write(name)

    async def write(self, name: str) -> None:
        self._changes += 1
        await self.execute(name, _WRITE, tag=f"{name} {self._changes} ")
        await self.execute(name, _CHANGE)

    async def execute(self, name: str, statement: str, **parameters: Any) -> list[Any]:
        node = self._any()
        result = await node.ask(lambda it: it.database(name).execute_cypher(statement, parameters))
        return [*result.rows]

    async def graphs(self) -> Graphs:
        return await served(self._any())

    async def save(self, **how: Any) -> Graphs:
        """Back up all databases, and check the backup against them."""
        graphs = await self.graphs()
        await self.back_up(**how)
        await require_archived(self.target, graphs)
        return graphs

    async def restore(self, database: str = "neo4j", **how: Any) -> RestoreStatus:
        return await self._any().ask(
            lambda it: it.database(database).restore(self.target.url, **how)
        )

    async def clone(self, source: str, name: str, **how: Any) -> RestoreStatus:
        return await self._any().ask(lambda cluster: cluster.clone_database(source, name, **how))

    async def insist(self, request: Callable[[KotobaCluster], Coroutine[Any, Any, Any]]) -> Any:
        for _ in range(300):
            with suppress(*UNSURE):
                return await self.world.random.choice(self.world.nodes).ask(request)
            await asyncio.sleep(0.1)
        raise AssertionError("no server responds")

    async def reaches(self, name: str, *states: str) -> RestoreStatus | None:
        """Wait until the restore of ``name`` is in one of ``states``, or return None if dropped."""
        for _ in range(2_000):
            try:
                status = await self.insist(lambda it: it.database(name).restoring())
            except NotFound:
                return None
            if status.state in states:
                return status
            await asyncio.sleep(0.03)
        raise AssertionError(f"the restore stays {status.state}: {status.problem}")

    async def restored(self, name: str = "neo4j") -> RestoreStatus:
        status = await self.reaches(name, "done", *_BLOCKED)
        assert status is not None
        assert status.state == "done", status.problem
        return status

    async def lose_everything(self) -> Site:
        """Replace the cluster by an empty one with the same backup target."""
        world = self.world
        world.loop.after_turn = None
        for node in world.nodes:
            await node.crash()
        for node in world.nodes:
            node.replace_disk()
        return await Site(world).start()


async def _fail_power(world: World) -> None:
    """Crash all servers, a random one or the meta leader, and restart them."""
    victims = world.random.choice([world.nodes, [world.random.choice(world.nodes)], []])
    with suppress(AssertionError):  # there may be no leader
        victims = victims or [leading(world, META_GROUP)[0]]
    for node in victims:
        await node.crash()
    await asyncio.sleep(world.random.uniform(0.0, 0.4))
    world.start_all()


async def fail_repeatedly(world: World, times: int) -> None:
    for _ in range(times):
        await asyncio.sleep(world.random.uniform(0.05, 0.9))
        await _fail_power(world)
        await world.until_ready()


async def _probe(world: World, name: str, graph: Graph) -> None:
    """Read a database that is being restored. It must be refused, or complete."""
    while True:
        with suppress(NotFound, *UNSURE):
            found = await graph_of(world.random.choice(world.nodes), name)
            assert found == graph, "a part of a database is served"
        await asyncio.sleep(0.03)


async def _end(probe: asyncio.Future[None]) -> None:
    probe.cancel()
    with suppress(asyncio.CancelledError):
        await probe


async def a_chain_outlives_its_databases(world: World) -> None:
    """Between increments, databases are created, cloned, dropped, and a name is reused."""
    site = await Site(world).start()
    await site.write("neo4j")
    await site.save()
    await site.add("shop", 2)
    midway, moment = await site.graphs(), world.nodes[0].cluster.now()
    await site.write("shop")
    first = await site.save()
    await require_archived(site.target, midway, moment)
    first_end = (await BackupRepository(site.target).chain()).as_of

    await site.restore(database="copy", source_database="shop")
    await site.restored("copy")
    await site.write("copy")
    await drop(world.nodes[0], "shop")
    await site.add("shop", 3)
    await site.save()
    await site.write("shop")
    await site.save(full=True)
    await require_archived(site.target, first, first_end)
    job = await site.job()
    assert job.doubt is None
    kinds = [backup.kind for backup in reversed(job.backups)]
    assert kinds == ["full", "increment", "increment", "increment", "full"]


async def drop_during_a_backup(world: World) -> None:
    """A database is dropped half copied, and another takes its name and its group numbers."""
    with group_numbers(world, 4):
        site = await Site(world).start(shop=3, stock=1)
        graphs = await site.graphs()
        reading = leading(world, META_GROUP)[0].cluster.node.backups._context.reading
        held = HeldUp(reading, "ask")
        await site.ask()
        await held.begun()
        await drop(world.nodes[0], "shop")
        await asyncio.sleep(2)
        await site.add("shop", 3)
        held.release()
        await site.done()
        del graphs["shop"]
        await require_archived(site.target, graphs)
        await site.save()


async def back_up_tenants_under_faults(world: World, seconds: float = 12) -> None:
    """A schedule keeps running while tenants come and go. No chain mixes two generations."""
    site = await Site(world).start()
    await site.back_up(every_s=1, full_every_s=5)
    chaos, until = Chaos(world, turnover=False), world.loop.time() + seconds
    tenants = [Tenant(world, name) for name in ("first", "second")]
    with group_numbers(world, 9):
        running = asyncio.gather(*(tenant.run(until) for tenant in tenants))
        await chaos.run(until)
        await chaos.end()
        await running
    await finish(world, site.watch, *tenants)
    graphs = await site.graphs()
    await asyncio.sleep(4)
    await require_archived(site.target, graphs)
    job = await site.job()
    assert job.doubt is None
    assert [backup.detail for backup in job.backups if backup.state == "failed"] == []
    repository = BackupRepository(site.target)
    for backup in (await repository.catalogue()).backups:
        for name in backup.databases:
            await verify(repository, await repository.chain(as_of=backup.span.upto, database=name))


async def clone_under_crashes(world: World, crashes: int = 4, count: int = 0) -> None:
    """One database is restored under a new name and partition count, beside an empty ``neo4j``."""
    site = await Site(world).start(shop=2)
    await site.save()
    await site.write("shop")
    saved = await site.save()
    await site.write("shop")
    graphs = await site.graphs() | {"copy": saved["shop"]}
    site.target.delay_s = 0.1
    count = count or world.random.choice([1, 2, 3])
    await site.restore(database="copy", source_database="shop", partition_count=count)
    if crashes:
        probe = asyncio.ensure_future(_probe(world, "copy", graphs["copy"]))
        await fail_repeatedly(world, crashes)
        await site.restored("copy")
        await _end(probe)
    await site.restored("copy")
    await require_served(world.nodes[0], graphs)
    await finish(world, site.watch)
    assert await site.execute("copy", "SHOW CONSTRAINTS YIELD name") == [["row_key"]]


async def give_up_under_crashes(world: World) -> None:
    """A restore is given up at a random step. Nothing is left, also in a successor of its name."""
    site = await Site(world).start(shop=2)
    graphs = await site.save()
    site.target.delay_s = 0.5
    await site.restore(database="copy", source_database="shop")
    probe = asyncio.ensure_future(_probe(world, "copy", {}))
    await asyncio.sleep(world.random.uniform(0, 1.5))
    await site.insist(lambda it: it.database("copy").give_up_restore())
    await _fail_power(world)
    assert await site.reaches("copy", "done") is None
    await finish(world, site.watch)
    await require_served(world.nodes[0], graphs)
    await create(world.nodes[0], "copy", 2)
    await require_served(world.nodes[1], graphs | {"copy": {}})
    await _end(probe)


async def restore_all_under_crashes(world: World, crashes: int = 5) -> None:
    """More databases than run at once are restored into an empty cluster."""
    site = await Site(world).start(one=1, two=2, three=1, four=1, five=1)
    await site.write("neo4j")
    await site.save()
    await site.write("two")
    graphs = await site.save()
    site = await site.lose_everything()
    await site.restore()
    probe = asyncio.ensure_future(_probe(world, "two", graphs["two"]))
    await fail_repeatedly(world, crashes)
    status = await site.restored()
    await _end(probe)
    await require_served(world.nodes[0], graphs)
    assert status.nodes + status.edges == sum(map(len, graphs.values()))
    await finish(world, site.watch)
