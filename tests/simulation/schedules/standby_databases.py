"""Schedules for a standby of a primary with several databases.

The databases have other ids and partition numbers in the two clusters.
"""

import asyncio
from collections import Counter
from collections.abc import Collection
from contextlib import suppress

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import parse_timestamp, wall_of
from cluster_core.common.reports.status import FollowStatus
from cluster_core.errors import (
    AlreadyExists,
    InvalidRequest,
    KotobaError,
    NotFound,
    ReadOnly,
    Unreachable,
)
from cluster_core.jobs.standby import protocol
from cluster_core.jobs.standby.protocol import decode_asked
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import World
from tests.simulation.schedules.standby import come_to, fail_power, insist, standby_state_of
from tests.simulation.schedules.steps import settle, silence


async def create(world: World, name: str, partitions: int = 1) -> int:
    async def create_once(cluster: KotobaCluster) -> int:
        with suppress(AlreadyExists):
            await cluster.create_database(name, partitions)
        return (await cluster.find_database(name)).id

    return await insist(world, create_once)


async def drop(world: World, name: str) -> None:
    async def drop_once(cluster: KotobaCluster) -> None:
        with suppress(NotFound):
            await cluster.drop_database(name)

    await insist(world, drop_once)


async def add(world: World, name: str, *numbers: int) -> None:
    """Add an item for each number. Each has an edge, which mostly spans two partitions."""
    statement = f"UNWIND {list(numbers)} AS n MERGE (i:Item {{n: n}}) MERGE (i)-[:HAS]->(:Part)"
    await insist(world, lambda cluster: cluster.database(name).execute_cypher(statement))


async def items(world: World, name: str) -> list[int]:
    statement = "MATCH (i:Item)-[:HAS]->(:Part) RETURN i.n ORDER BY i.n"
    found = await insist(world, lambda cluster: cluster.database(name).execute_cypher(statement))
    return [n for (n,) in found.rows]


async def names(world: World) -> set[str]:
    return {info.name for info in await insist(world, KotobaCluster.databases) if info.is_live}


async def status(world: World) -> FollowStatus:
    return await insist(world, KotobaCluster.following)


async def all_caught_up(source: World, standby: World, only: Collection[str] = ()) -> None:
    """Wait until the standby reports exactly the source's databases, with all earlier writes."""
    wanted, deadline = await names(source), source.loop.time() + 60
    now = max(node.founded.clock.latest for node in source.nodes if node.founded)
    while True:
        seen = await status(standby)
        reached = {
            one.name
            for one in seen.databases
            if one.state == "following" and parse_timestamp(one.applied or "0") >= now
        }
        if (
            reached >= set(only)
            if only
            else reached == wanted and len(seen.databases) == len(wanted)
        ):
            return await asyncio.sleep(0.5)  # until every server has applied that
        assert source.loop.time() < deadline, f"the standby does not catch up: {seen}"
        await asyncio.sleep(0.1)


async def require_alike(source: World, standby: World) -> None:
    await all_caught_up(source, standby)
    for name in sorted(await names(source)):
        assert await items(standby, name) == await items(source, name), f"{name} differs"


async def back_up_and_restore(world: World, source: str, targets: Collection[str]) -> None:
    node, url = world.nodes[0], world.target.url
    await node.ask(lambda cluster: cluster.back_up(url, databases=[source]))
    await asyncio.sleep(5)
    for name in targets:
        await node.ask(
            lambda cluster, name=name: cluster.database(name).restore(url, source_database=source)
        )
    await asyncio.sleep(5)


async def begin(pair: Pair) -> int:
    """Let the second cluster follow a primary with ``shop``, and return its id there."""
    first, second = pair.first, pair.second
    Watch(first)
    Watch(second, beside=True)
    second.start_all()
    await settle(first, 1.0)
    await settle(second)
    await create(first, "gone")
    await drop(first, "gone")
    shop = await create(first, "shop", 3)
    await add(first, "shop", *range(12))
    await add(first, "neo4j", -1)
    await insist(second, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
    return shop


def withhold(pair: Pair, database: int) -> None:
    """Lose the standby's requests for the data of one database."""

    async def before(question: bytes) -> None:
        if decode_asked(question).database == database:
            raise Unreachable("it cannot be reached")

    pair.to_first.before = before


async def require_read_only(world: World, name: str) -> None:
    for node in world.nodes:
        for request in (
            lambda cluster: cluster.database(name).execute_cypher("CREATE (:Stray)"),
            lambda cluster: cluster.create_database("own"),
            lambda cluster: cluster.drop_database(name),
        ):
            (outcome,) = await asyncio.gather(node.ask(request), return_exceptions=True)
            assert isinstance(outcome, ReadOnly), f"{node.name} is not read-only: {outcome!r}"


async def follow_changing_databases(pair: Pair) -> None:
    """Databases are created, written, indexed, dropped and recreated, during power failures."""
    first, second, random = pair.first, pair.second, pair.first.random
    await begin(pair)
    pair.to_first.loss = 0.03
    for step in range(4):
        name = random.choice(["one", "two"])
        pair.cut(is_cut=random.random() < 0.5)
        if step and random.random() < 0.6:
            await drop(first, name)
        await create(first, name, random.randint(1, 2))
        await add(first, name, step, step + 10)
        await add(first, "shop", 100 + step)
        pair.cut(is_cut=False)
        await asyncio.sleep(random.uniform(0, 2))
        await fail_power(random.choice([first, second, second]))
    await insist(first, lambda cluster: cluster.database("shop").declare_index("Item", "n"))
    await drop(first, "two")
    await asyncio.gather(first.until_ready(), second.until_ready())
    await require_alike(first, second)
    await asyncio.sleep(8)
    (index,) = await insist(second, lambda cluster: cluster.database("shop").indexes())
    assert (index.label, index.state) == ("Item", "ready")
    await require_read_only(second, "shop")


async def follow_a_restore(pair: Pair) -> None:
    """A backup is restored into a new database, and into an empty one that has a mirror."""
    first, second = pair.first, pair.second
    await begin(pair)
    await create(first, "empty", 3)
    await all_caught_up(first, second)
    pair.cut()  # so that the standby sees only the result
    await back_up_and_restore(first, "shop", ["empty", "clone"])
    pair.cut(is_cut=False)
    await add(first, "empty", 50)
    await require_alike(first, second)
    assert await items(second, "empty") == [*range(12), 50]
    assert await items(second, "clone") == [*range(12)]


async def follow_a_new_database(pair: Pair) -> None:
    """A database is copied as soon as it exists, and written afterwards."""
    first, second = pair.first, pair.second
    await begin(pair)
    await all_caught_up(first, second)
    await create(first, "fresh")
    await asyncio.sleep(3)
    await add(first, "fresh", 1)
    await require_alike(first, second)


async def follow_past_an_unfinished_load(pair: Pair) -> None:
    """A bulk load whose client has left holds back neither the standby's time nor its pin."""
    first, second = pair.first, pair.second
    await begin(pair)
    await create(first, "empty")
    await all_caught_up(first, second)
    await insist(first, lambda cluster: cluster.database("empty").begin_load("first"))
    await asyncio.sleep(protocol.RENEW_EVERY_S + 8)
    (pin,) = await insist(first, KotobaCluster.pins)
    assert pin.age_s < protocol.RENEW_EVERY_S + 5, "the pin will expire, and end the standby"
    assert (await status(second)).lag_ms < 3_000
    await insist(first, lambda cluster: cluster.database("empty").give_up_restore())
    await add(first, "empty", 1)
    await require_alike(first, second)


async def follow_through_an_outage_of_one_database(pair: Pair) -> None:
    """A database of the primary has no leader for longer than the pin's lease and the retention."""
    first, second = pair.first, pair.second
    await begin(pair)
    await all_caught_up(first, second)
    silenced = silence(first)
    silenced.update(first.nodes[0].cluster.node.database_catalog.find("shop").partitions.groups)
    with suppress(KotobaError):  # this wakes its groups, whose leaders then step down
        await first.nodes[0].ask(
            lambda cluster: cluster.database("shop").execute_cypher(
                "UNWIND range(1, 9) AS n CREATE ()", timeout_ms=500
            )
        )
    for _ in range(2 * first.config.backup.lease_ms // 1_000):
        await asyncio.sleep(1)
        assert await insist(first, KotobaCluster.pins), "the pin expires, which ends the standby"
        applied = standby_state_of(second).applied
        lag_ms = wall_of(first.nodes[0].cluster.node.clock.latest) - wall_of(applied)
        assert lag_ms < 3_000, "an outage of one database delays another"
    assert (await status(second)).lag_ms > first.config.backup.lease_ms, "there is no outage"
    silenced.clear()
    await add(first, "shop", 20)
    await require_alike(first, second)


async def stall_one_mirror(pair: Pair) -> None:
    """The standby fetches no changes of one database, which is healthy. Its pin must expire."""
    first = pair.first
    shop = await begin(pair)
    await all_caught_up(first, pair.second)
    withhold(pair, shop)
    await add(first, "shop", 20)
    await asyncio.sleep(2 * first.config.backup.lease_ms / 1_000)
    assert not await insist(first, KotobaCluster.pins), "history is kept without a bound"


async def follow_quiet_and_stalled_databases(pair: Pair) -> None:
    """An idle database advances without windows, and a stalled one delays no other."""
    first, second = pair.first, pair.second
    shop = await begin(pair)
    idle = await create(first, "idle")
    await require_alike(first, second)
    requests = Counter[tuple[int, str]]()

    async def count(question: bytes) -> None:
        asked = decode_asked(question)
        requests[asked.database, asked.what] += 1

    pair.to_first.before = count
    await asyncio.sleep(10)
    assert requests[idle, "window"] < requests[0, "window"] / 2
    await add(first, "idle", 1)
    await require_alike(first, second)
    withhold(pair, shop)
    for name in ("shop", "idle", "neo4j"):
        await add(first, name, 77)
    await all_caught_up(first, second, only=("idle", "neo4j"))
    assert await items(second, "idle") == [1, 77]
    assert await items(second, "shop") == [*range(12)]
    await asyncio.sleep(4)
    seen = await status(second)
    assert (seen.lag_ms or 0) > 3_000
    assert "`shop`" in (seen.problem or "")
    public = second.nodes[0].cluster.node.following.known()
    assert "shop" not in repr(public), "every user sees this status"


async def switch_while_a_database_is_behind(pair: Pair) -> None:
    """One database lags, and another is unknown to the standby, when the switchover begins."""
    first, second = pair.first, pair.second
    shop = await begin(pair)
    await all_caught_up(first, second)
    withhold(pair, shop)
    pair.cut()
    await add(first, "shop", 20)
    await create(first, "late")
    await add(first, "late", 1)
    await insist(second, KotobaCluster.switch)
    pair.cut(is_cut=False)
    await come_to(first, "fenced")
    await require_read_only(first, "shop")
    await asyncio.sleep(5)
    assert standby_state_of(first).state == "fenced", "it hands over to a standby that lacks writes"
    pair.to_first.before = None
    await asyncio.sleep(first.random.uniform(0, 1.5))
    await fail_power(first.random.choice([first, second]))
    await come_to(second, "open")
    assert await items(second, "shop") == [*range(12), 20]
    assert await items(second, "late") == [1]
    await add(second, "shop", 21)
    await drop(second, "late")
    await create(second, "late", 2)
    await add(second, "late", 2)
    await require_alike(second, first)
    await first.until_ready()
    await require_read_only(first, "shop")


async def cancel_a_switch(pair: Pair) -> None:
    """Every database of the primary takes writes again."""
    first, second = pair.first, pair.second
    shop = await begin(pair)
    await all_caught_up(first, second)
    withhold(pair, shop)
    await insist(second, KotobaCluster.switch)
    await come_to(first, "fenced")
    await insist(first, KotobaCluster.stop_following)
    await come_to(first, "open")
    await add(first, "shop", 20)
    pair.to_first.before = None
    await require_alike(first, second)


async def promote_during_a_copy(pair: Pair) -> None:
    """A promotion opens the copied databases, drops a partial one, and fences all old ones."""
    first, second = pair.first, pair.second
    shop = await begin(pair)
    withhold(pair, shop)
    await second.until(lambda: bool(standby_state_of(second).indexes), 30, "neo4j is copied")
    with pytest.raises(InvalidRequest, match="not complete"):
        await second.nodes[0].ask(KotobaCluster.promote)
    pair.to_first.before = None
    await all_caught_up(first, second)
    withhold(pair, shop + 1)
    await create(first, "partial")
    await add(first, "partial", 1)
    await asyncio.sleep(3)
    assert await names(second) == {"neo4j", "shop", "partial"}
    with pytest.raises(InvalidRequest, match="`partial` is still being copied"):
        await second.nodes[0].ask(KotobaCluster.switch)
    pair.cut()
    await add(first, "shop", 20)
    await insist(second, KotobaCluster.promote)
    await fail_power(second)
    await come_to(second, "promoted")
    assert await names(second) == {"neo4j", "shop"}, "a partial copy is kept"
    await add(second, "shop", 21)
    assert await items(second, "shop") == [*range(12), 21]
    pair.cut(is_cut=False)
    await come_to(first, "fenced")
    await require_read_only(first, "shop")
    await require_read_only(first, "partial")
    assert await items(first, "shop") == [*range(12), 20]
    await come_to(second, "open")
    await insist(first, lambda cluster: cluster.stop_following(empty=True))
    await come_to(first, "open")
    assert await names(first) == {"neo4j"}
    await insist(first, lambda cluster: cluster.follow(pair.to_second.addresses[0]))
    await require_alike(second, first)
