"""Schedules in which expiry meets renewals, faults, restores, standbys and older servers."""

import asyncio
import shlex
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import IsolationLevel
from cluster_core.coordinator.statements.execution.expiry import Sweeper
from cluster_core.errors import KotobaError
from tests.simulation.checks.invariants.only_due_expire import OnlyDueExpire
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules import users
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.standby import caught_up, come_to, insist
from tests.simulation.schedules.steps import hand_over, held, leading, set_links, settle

CONFIG: Final = replace(
    users.FOUNDED, partition_count=2, limits=replace(users.FOUNDED.limits, expiry_interval_ms=300)
)
HOUR_MS: Final = 3_600_000
LEVELS: Final[tuple[IsolationLevel, ...]] = ("serializable", "read-committed")

_PATTERNS: Final = {"Session": "(e:Session)", "VISIT": "()-[e:VISIT]->()"}
_SET: Final = "CALL kotoba.expiry.set($of, duration({milliseconds: $ms}), {deleteExisting: true})"


class Sessions:
    """Numbered nodes or relationships in one database, under the invariant."""

    def __init__(self, site: Site, label: str = "Session", database: str = "neo4j") -> None:
        self.site, self.label, self.database = site, label, database
        self.pattern = _PATTERNS[label]
        self.invariant = OnlyDueExpire(site.world)

    async def run(self, statement: str, **parameters: Any) -> list[Any]:
        return await self.site.execute(self.database, statement, **parameters)

    async def index(self) -> None:
        await self.run(f"CREATE INDEX {self.label} FOR {self.pattern} ON (e.seen)")
        await self.run("CALL db.awaitIndexes()")

    async def expire_after(self, after_ms: int) -> None:
        self.invariant.after_ms[self.label] = after_ms
        await self.run(_SET, of=self.label, ms=after_ms)

    async def add(self, *ids: int, age_ms: int = 2 * HOUR_MS) -> None:
        """Odd ids get a datetime, and even ones a number."""
        await self.run(
            f"UNWIND $ids AS id CREATE {self.pattern} "
            "SET e.id = id, e.seen = [$ms, datetime({epochMillis: $ms})][id % 2]",
            ids=list(ids),
            ms=self.invariant.now_ms() - age_ms,
        )

    async def renew(
        self, server: SimNode, id_: int, level: IsolationLevel, idle_s: float = 0
    ) -> None:
        async def renew(cluster: KotobaCluster) -> None:
            transaction = cluster.database(self.database).begin_cypher(isolation=level)
            await transaction.run(
                f"MATCH {self.pattern} WHERE e.id = $id SET e.seen = $ms",
                {"id": id_, "ms": self.invariant.now_ms()},
            )
            await asyncio.sleep(idle_s)
            await transaction.commit()

        await server.ask(renew)

    async def require(self, *ids: int, after_s: float = 3) -> None:
        await asyncio.sleep(after_s)
        found = await self.run(f"MATCH {self.pattern} RETURN e.id ORDER BY e.id")
        assert found == [[id_] for id_ in ids], f"{found} remain instead of {ids}"

    async def policies(self) -> list[str]:
        return [row[0] for row in await self.run("CALL kotoba.expiry.list()")]


async def _sessions(
    world: World, after_ms: int = HOUR_MS, label: str = "Session", database: str = "neo4j"
) -> Sessions:
    site = await Site(world).start()
    await site.execute("neo4j", f"CREATE DATABASE {database} IF NOT EXISTS")
    sessions = Sessions(site, label, database)
    await sessions.index()
    await sessions.expire_after(after_ms)
    return sessions


def _sweeping(world: World) -> SimNode:
    return leading(world, world.partitions.groups[0])[0]


async def renew_during_a_batch(world: World, label: str = "Session") -> None:
    """Renewals commit after the search, and then between a batch's reads and its commit."""
    sessions, renewed = await _sessions(world, label=label), list[int]()
    for first, step in ((0, "_delete"), (10, "_confirm")):
        with held(Sweeper, step) as calls:
            await sessions.add(first, first + 2, first + 4)
            await world.until(calls.__len__, 10, "a batch begins")
            for id_, level in zip((first, first + 2), LEVELS, strict=True):
                await sessions.renew(world.random.choice(world.nodes), id_, level)
                renewed.append(id_)
        await sessions.require(*renewed)


async def renew_in_seconds(world: World) -> None:
    """Between the search and its batch, a renewal writes seconds in place of milliseconds."""
    sessions = await _sessions(world)
    with held(Sweeper, "_delete") as calls:
        await sessions.add(0, 2)
        await world.until(calls.__len__, 10, "a batch begins")
        await sessions.run("MATCH (e:Session {id: 0}) SET e.seen = timestamp() / 1000")
    await sessions.require(0)


async def renew_slowly(world: World) -> None:
    """A renewal holds its lock for longer than another writer would wait."""
    sessions = await _sessions(world)
    await sessions.add(0, 1, 2, 3, age_ms=HOUR_MS - 1_500)
    renewals = (sessions.renew(world.nodes[0], *pair, idle_s=12) for pair in enumerate(LEVELS))
    failures = await asyncio.gather(*renewals, return_exceptions=True)
    assert not any(failures), f"expiry has failed a renewal: {failures}"
    await sessions.require(0, 1)


async def end_a_policy_during_a_sweep(
    world: World, ending: str = "CALL kotoba.expiry.set('Session', duration('P1D'))"
) -> None:
    sessions = await _sessions(world)
    with held(Sweeper, "_delete") as calls:
        await sessions.add(0, 1)
        await world.until(calls.__len__, 10, "a batch begins")
        await sessions.run(ending)
        sessions.invariant.after_ms.clear()
    await sessions.require(0, 1)


async def renew_across_leader_changes(world: World) -> None:
    """Clients renew at about the time of expiry, while the sweeping server fails."""
    Watch(world)
    random = world.random
    sessions = await _sessions(world, 2_000, random.choice(sorted(_PATTERNS)))
    await sessions.add(100, 101, age_ms=-HOUR_MS)

    async def client(id_: int) -> None:
        await asyncio.sleep(random.uniform(0, 8))
        with suppress(KotobaError, ProcessDied):
            await sessions.add(id_, age_ms=0)
            for _ in range(3):
                await asyncio.sleep(random.uniform(1.8, 2.3))
                server = random.choice([server for server in world.nodes if server.founded])
                await sessions.renew(server, id_, random.choice(LEVELS), random.uniform(0, 0.1))

    clients = asyncio.gather(*map(client, range(24)))
    for fault in random.sample(("crash", "pause", "cut", "transfer"), 4):
        await asyncio.sleep(random.uniform(2, 3))
        await world.until_ready()
        server = _sweeping(world)
        others = [other for other in world.nodes if other is not server]
        if fault == "crash":
            await server.crash()
            server.start()
        elif fault == "pause":
            await server.pause(3)
        elif fault == "cut":
            set_links(world, server, *others, cut=True)
            await asyncio.sleep(3)
            set_links(world, server, *others, cut=False)
        else:
            await hand_over(world, world.partitions.groups[0], others[0])
    await clients
    await sessions.require(100, 101, after_s=10)
    assert len(sessions.invariant.deleted) >= 8


async def set_the_clock_ahead(world: World) -> None:
    sessions = await _sessions(world)
    await sessions.add(0, 1, age_ms=0)
    await sessions.require(0, 1)
    server = _sweeping(world)
    server.clock.jump(24 * HOUR_MS)
    await sessions.require(0, 1)
    await server.crash()
    server.start()
    await asyncio.sleep(3)
    await sessions.add(2, 3)
    await sessions.require(0, 1)


async def restore_what_has_expired(world: World) -> None:
    """A clone, and then a restore into a database that has the policy already."""
    sessions = await _sessions(world)
    await sessions.add(0, 1, age_ms=HOUR_MS - 4_000)
    await sessions.site.back_up()
    await sessions.require(after_s=6)
    for database in ("copy", "neo4j"):
        if database == "neo4j":
            sessions = Sessions(await sessions.site.lose_everything())
            await sessions.index()
            await sessions.expire_after(HOUR_MS)
        sessions.invariant.after_ms.clear()
        sessions.database = database
        await sessions.site.restore(database, source_database="neo4j", forget_keys=True)
        notes = (await sessions.site.restored(database)).notes
        await sessions.require(0, 1)
        (command,) = (note.command for note in notes if "expiry" in note.message)
        call = 'CALL kotoba.expiry.set("Session", duration("PT1H"))'
        assert command == f"kotoba --database {database} cypher '{call}'"


async def label_without_a_policy(world: World) -> None:
    """APOC's label alone deletes nothing."""
    sessions = Sessions(await Site(world).start())
    await sessions.index()
    await sessions.add(0, 1)
    await sessions.run("CREATE INDEX FOR (n:TTL) ON (n.ttl)")
    await sessions.run("MATCH (n) CALL apoc.ttl.expire(n, 1, 's')")
    await sessions.require(0, 1)
    await sessions.expire_after(0)
    await sessions.require()


async def follow_and_take_over(pair: Pair, database: str = "shop") -> None:
    """A standby copies the policies, and sweeps once it is the primary."""
    primary, standby = pair.first, pair.second
    source = await _sessions(primary, database=database)
    await source.add(0, 1, age_ms=0)
    await settle(standby)
    await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
    await caught_up(primary, standby)
    copy = Sessions(Site(standby), database=database)
    copy.invariant.after_ms = source.invariant.after_ms
    await copy.require(0, 1)
    await asyncio.sleep(5)
    last_runs = "CALL kotoba.expiry.list() YIELD lastRunAt, error"
    assert await copy.run(last_runs) == [[None, None]], "a standby sweeps, or lacks the policy"

    await source.expire_after(3 * HOUR_MS)
    await source.add(2, 3)
    await insist(standby, KotobaCluster.switch)
    await come_to(primary, "following")
    await caught_up(standby, primary)
    await copy.add(4, 5, age_ms=4 * HOUR_MS)
    await copy.require(0, 1, 2, 3)
    await source.require(0, 1, 2, 3)
    assert await source.run(last_runs) == [[None, None]], "a standby sweeps"
    await copy.run("CALL kotoba.expiry.remove('Session')")
    await asyncio.sleep(3)
    assert not await source.policies()


async def promote_without_a_renewal(pair: Pair, database: str, *, is_stopped: bool) -> None:
    """A promoted standby deletes nothing until the operator sets its policies again."""
    primary, standby = pair.first, pair.second
    source = await _sessions(primary, database=database)
    await settle(standby)
    await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
    await caught_up(primary, standby)
    await source.add(0, age_ms=HOUR_MS - 8_000)
    copy = Sessions(Site(standby), database=database)
    await copy.require(0)
    assert await copy.policies() == ["Session"]
    if is_stopped:
        await insist(standby, KotobaCluster.stop_following)
    await source.renew(primary.nodes[0], 0, "serializable")
    status = await insist(standby, KotobaCluster.promote)
    await copy.require(0, after_s=8)
    assert not await copy.policies()

    (command,) = status.expiry_commands
    *program, statement = shlex.split(command)
    assert program == ["kotoba", "--database", database, "cypher"]
    await copy.renew(standby.nodes[0], 0, "serializable")
    await copy.run(statement)
    assert (await insist(standby, KotobaCluster.promote)).expiry_commands == [command]
    policies = await copy.run("CALL kotoba.expiry.list() YIELD after RETURN after.milliseconds")
    assert policies == [[HOUR_MS]], "a repeated request has ended the policy"
