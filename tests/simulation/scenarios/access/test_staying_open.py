"""Tests that ``stay_open`` yields to credentials from a cluster, a primary or a backup."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import pytest

from cluster_core.catalog.access.users import Users
from cluster_core.catalog.manifest_file import ArchivedKey
from cluster_core.common.hlc import first_of_ms
from cluster_core.errors import Unavailable
from cluster_core.jobs.archive.repository import BackupRepository
from tests.simulation.harness.pair import in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import restoring, users
from tests.simulation.schedules.backup_history import shelve
from tests.simulation.schedules.members import serves
from tests.simulation.schedules.standby import caught_up, insist
from tests.simulation.schedules.steps import settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

STAYING = replace(users.CHEAP_HASHES, keys=replace(users.CHEAP_HASHES.keys, stay_open=True))


async def with_inert_admin(world):
    await settle(world)
    node = world.nodes[0]
    await users.create(node, "inert", "admin")
    assert node.cluster.authenticate_key(None) is not None
    return node


async def close(node):
    await node.ask(lambda cluster: cluster.create_key("ops", "admin", b"k" * 32))
    await users.create(node, "ada", "reader")


async def require_closed(node, *names):
    assert node.cluster.authenticate_key(None) is None
    assert await users.log_in(node, "inert") is None
    assert tuple(user.name for user in await users.administer(node, Users.users)) == names


def test_a_server_that_joins_a_closed_cluster_is_closed():
    async def scenario(world):
        await close(await with_inert_admin(world))
        newcomer = world.add(peers=world.nodes[:1])
        newcomer.start()
        while not serves(newcomer):
            await asyncio.sleep(0.005)
            if not newcomer.founded:  # it has no data yet, and knows only its configuration
                continue
            with suppress(Unavailable):
                assert newcomer.cluster.authenticate_key(None) is None
        await settle(world)
        await users.create(newcomer, "bob")
        assert await users.log_in(newcomer, "bob") is not None
        await require_closed(newcomer, "ada", "bob")

    play(0, scenario, nodes=1, config=STAYING)


def test_a_standby_closes_with_its_primary():
    async def scenario(pair):
        source, follower = await with_inert_admin(pair.first), await with_inert_admin(pair.second)
        await insist(pair.second, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
        await caught_up(pair.first, pair.second)
        assert follower.cluster.authenticate_key(None) is not None
        await close(source)
        await caught_up(pair.first, pair.second)
        await require_closed(follower, "ada")

    play(0, in_pair(scenario), nodes=1, config=STAYING)


def test_restored_credentials_close_the_cluster():
    async def scenario(world):
        node = await with_inert_admin(world)
        key = ArchivedKey("old", "admin", "2" * 64, "2020-01-01T00:00:00Z")
        upto = first_of_ms(node.clock.wall_ms())
        await shelve(BackupRepository(world.target), None, upto, [], key)
        await restoring.begin(node, with_keys=True)
        await restoring.come_to(world, "done")
        await require_closed(node)

    play(0, scenario, nodes=1, config=STAYING)
