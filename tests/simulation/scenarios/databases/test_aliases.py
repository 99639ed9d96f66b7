"""Tests aliases on three servers: under faults, in backups, and on standbys."""

import asyncio

import pytest

from cluster_core.catalog.aliases import UNKNOWN_NAME_WAIT_S
from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import META_GROUP
from cluster_core.errors import (
    AlreadyExists,
    HistoryLost,
    ReadOnly,
    RetryError,
)
from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.harness.pair import in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import aliases, denials, users
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.databases import ONE_PARTITION
from tests.simulation.schedules.standby import come_to, insist
from tests.simulation.schedules.standby_databases import all_caught_up
from tests.simulation.schedules.steps import leading, silence
from tests.simulation.schedules.upgrades import restart_with

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

CREATE = "CREATE ALIAS `my app` FOR DATABASE blue PROPERTIES {tier: 1}"
SWITCH = "ALTER ALIAS `my app` SET DATABASE TARGET green"


async def with_alias(world):
    site = await Site(world).start(blue=1, green=1)
    await site.execute("system", CREATE)
    return site


async def require_target(site, target):
    listed = await site.execute("system", "SHOW ALIASES FOR DATABASES YIELD database, properties")
    assert listed == [[target, {"tier": 1}]]
    origin = "USE `my app` MATCH (p:Part) RETURN DISTINCT split(p.of, ' ')[0]"
    assert await site.execute("neo4j", origin) == [[target]]


def test_a_server_whose_catalog_lags_never_uses_the_old_target():
    play(0, aliases.switch_beside_a_lagging_server, config=ONE_PARTITION)


def test_a_stale_read_sees_what_the_target_had_at_the_switch():
    play(0, aliases.read_after_a_switch, config=ONE_PARTITION)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3))
def test_no_read_precedes_a_switch_under_faults(seed):
    play(seed, aliases.read_beside_switches_and_faults, config=ONE_PARTITION)


async def read_in_session(node, name, session):
    statement = f"USE `{name}` MATCH (p:Part) RETURN count(p)"
    how = {"consistency": "read_your_writes", "session": session}
    return (await node.ask(lambda cluster: cluster.execute_cypher(statement, **how))).rows[0][0]


@pytest.mark.full
def test_a_session_survives_the_switch_back_to_a_restored_database():
    async def scenario(world):
        site = await with_alias(world)
        await site.back_up()
        await site.execute("system", SWITCH)
        await site.execute("system", "DROP DATABASE blue")
        session = world.nodes[0].cluster.now()
        await asyncio.sleep(3)
        await site.restore("blue")
        await site.restored("blue")
        await site.execute("system", "ALTER ALIAS `my app` SET DATABASE TARGET blue")
        await restart_with(world.nodes[-1], SPOKEN)
        await world.until_ready()
        for node in world.nodes:
            assert await read_in_session(node, "my app", session) == 4
            with pytest.raises(HistoryLost):
                await read_in_session(node, "blue", session)

    play(0, scenario, config=ONE_PARTITION)


@pytest.mark.full
def test_an_alias_does_not_hide_that_the_whole_cluster_went_back():
    async def scenario(world):
        site = await with_alias(world)
        await site.back_up()
        await asyncio.sleep(1)
        session = world.nodes[0].cluster.now()
        site = await site.lose_everything()
        await site.restore(forget_keys=True)
        await site.restored()
        with pytest.raises(HistoryLost):
            await read_in_session(world.nodes[0], "my app", session)

    play(0, scenario, config=ONE_PARTITION)


@pytest.mark.full
def test_an_alias_that_arrives_late_is_never_reported_missing():
    async def scenario(world):
        await Site(world).start(blue=1)
        leader = leading(world, META_GROUP)[0]
        late = next(node for node in world.nodes if node is not leader)
        silenced = silence(world, towards=late)
        silenced.add(META_GROUP)
        await leader.ask(lambda cluster: cluster.execute_cypher(CREATE))
        world.loop.call_later(UNKNOWN_NAME_WAIT_S + 0.2, silenced.clear)
        with pytest.raises(RetryError):
            await late.ask(lambda cluster: cluster.execute_cypher("USE `my app` RETURN 1"))

    play(0, scenario, config=ONE_PARTITION)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(
    "schedule", [aliases.switch_under_faults, aliases.race_with_database_commands]
)
def test_commands_on_aliases_are_linearizable(schedule, seed):
    play(seed, schedule, config=ONE_PARTITION)


@pytest.mark.full
@pytest.mark.parametrize("with_keys", [False, True])
def test_a_restore_brings_back_the_aliases_of_its_moment(with_keys):
    async def scenario(world):
        site = await with_alias(world)
        await site.back_up()
        await asyncio.sleep(1)
        moment = world.nodes[0].cluster.now()
        await asyncio.sleep(1)
        await site.execute("system", SWITCH)
        await site.back_up()
        for as_of, target in ((None, "green"), (moment, "blue")):
            site = await site.lose_everything()
            await site.restore(as_of=as_of, with_keys=with_keys, forget_keys=True)
            await site.restored()
            await require_target(site, target)

    play(0, scenario, config=denials.CONFIG if with_keys else ONE_PARTITION)


@pytest.mark.full
def test_a_restore_never_gives_a_name_two_meanings():
    async def scenario(world):
        site = await with_alias(world)
        await site.execute("system", "CREATE ALIAS app FOR DATABASE green")
        await site.back_up(databases=["app"])
        site = await site.lose_everything()
        for create, drop in (
            ("DATABASE app", "DATABASE app"),
            ("ALIAS app FOR DATABASE neo4j", "ALIAS app FOR DATABASE"),
            ("ALIAS green FOR DATABASE neo4j", "ALIAS green FOR DATABASE"),
        ):
            await site.execute("system", f"CREATE {create}")
            with pytest.raises(AlreadyExists, match="and so has this cluster"):
                await site.restore()
            await site.execute("system", f"DROP {drop}")
        await site.restore()
        with pytest.raises(AlreadyExists, match="is being restored"):
            await site.add("app")
        await site.restored()
        assert await site.execute("system", "SHOW ALIASES FOR DATABASES YIELD name") == [["app"]]

    play(0, scenario, config=ONE_PARTITION)


@pytest.mark.full
def test_a_copy_inherits_the_denials_on_a_home_that_is_an_alias():
    async def scenario(world):
        site = await Site(world).start(blue=1)
        await users.create(world.nodes[0], "ada", "reader")
        await site.execute("system", "CREATE ALIAS app FOR DATABASE blue")
        await site.execute("system", "ALTER USER ada SET HOME DATABASE app")
        await site.execute("system", "DENY TRAVERSE ON HOME GRAPH NODES Part TO reader")
        await site.back_up()
        await site.restore("copy", source_database="blue")
        await site.restored("copy")
        held = await site.execute("system", "SHOW ROLE reader PRIVILEGES YIELD access, graph")
        assert ["DENIED", "copy"] in held

    play(0, scenario, config=denials.CONFIG)


@pytest.mark.full
def test_a_standby_follows_aliases_and_takes_them_over():
    async def scenario(pair):
        def follow(cluster):
            return cluster.follow(pair.to_first.addresses[0])

        first = await with_alias(pair.first)
        second = await Site(pair.second).start()
        await second.execute("system", "CREATE ALIAS blue FOR DATABASE neo4j")
        await insist(pair.second, follow)
        await all_caught_up(pair.first, pair.second)
        await require_target(second, "blue")
        drop = "DROP ALIAS `my app` FOR DATABASE"
        for statement in (SWITCH, drop, "CREATE ALIAS own FOR DATABASE blue"):
            with pytest.raises(ReadOnly):
                await second.execute("system", statement)

        await first.execute("system", SWITCH)
        await insist(pair.second, KotobaCluster.switch)
        await come_to(pair.first, "following")
        await all_caught_up(pair.second, pair.first)
        await require_target(second, "green")
        await second.execute("system", "DROP DATABASE green CASCADE ALIASES")
        await all_caught_up(pair.second, pair.first)
        assert await first.execute("system", "SHOW ALIASES FOR DATABASES") == []

    play(0, in_pair(scenario), config=ONE_PARTITION)
