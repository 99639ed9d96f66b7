"""Tests that the compatibility level stays with the data, and rises only when it is asked to."""

import msgspec
import pytest

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.versioning import levels
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import Forbidden
from cluster_core.jobs.standby import primary
from tests.simulation.harness.pair import Pair, in_pair
from tests.simulation.harness.world import World, play
from tests.simulation.schedules import restoring, users
from tests.simulation.schedules.backups import Archive
from tests.simulation.schedules.compatibility import (
    CREATE_USER,
    CURRENT,
    RAISE,
    behaviour,
    cypher,
    keep_refusals_until_raised,
    require_refusal,
    run_release,
    upgrade_from,
)
from tests.simulation.schedules.disaster_recovery import refound
from tests.simulation.schedules.standby import caught_up, insist
from tests.simulation.schedules.steps import create, settle

pytestmark = pytest.mark.simulation


@pytest.mark.slow
def test_refusals_last_until_the_level_is_raised() -> None:
    play(0, keep_refusals_until_raised)


@pytest.mark.parametrize(
    ("releases", "expected"),
    [
        ("0.2 0.5", ("0.3", "community")),
        ("0.3 0.4 0.5", ("0.4", "community")),
        ("0.5", ("0.5", "enterprise")),
        ("0.3 0.6", ("0.3", "community")),
        ("0.4 0.5 0.6", ("0.4", "community")),
        ("0.5 0.6", ("0.5", "enterprise")),
        ("0.6", ("0.5", "enterprise")),
        ("0.4 0.6 0.7", ("0.4", "community")),
        ("0.7", ("0.5", "enterprise")),
        ("0.4 0.7 0.8", ("0.4", "community")),
        ("0.8", ("0.5", "enterprise")),
    ],
)
def test_a_cluster_keeps_the_behaviour_that_it_had(releases, expected) -> None:
    async def scenario(world: World) -> None:
        for release in releases.split():
            await run_release(world, release)
        assert await behaviour(world.nodes[0]) == expected

    play(0, scenario, nodes=1)


def test_an_upgrade_keeps_the_edition_of_a_cluster_with_a_second_database() -> None:
    async def scenario(world: World) -> None:
        (node,) = world.nodes
        await run_release(world, "0.4")
        await cypher(node, "CREATE DATABASE shop")
        await run_release(world, CURRENT)
        for statement in ("CREATE DATABASE shop IF NOT EXISTS", "DROP DATABASE shop"):
            await cypher(node, statement)
            assert await behaviour(node) == ("0.4", "community")

    play(0, scenario, nodes=1)


def test_a_higher_level_does_not_take_the_edition_back() -> None:
    async def scenario(world: World) -> None:
        (node,) = world.nodes
        await upgrade_from(world, "0.3")
        await node.ask(lambda cluster: cluster.create_database("shop"))
        await cypher(node, RAISE.replace("0.5", "0.4"))
        assert await behaviour(node) == ("0.5", "enterprise")

    play(0, scenario, nodes=1)


def test_a_second_database_changes_the_edition_for_good() -> None:
    async def scenario(world: World) -> None:
        (node,) = world.nodes
        for release, expected in (("0.4", ("0.4", "community")), (CURRENT, ("0.5", "enterprise"))):
            await run_release(world, release)
            assert await behaviour(node) == ("0.4", "community")
            for statement in ("CREATE DATABASE shop", "DROP DATABASE shop"):
                await cypher(node, statement)
                assert await behaviour(node) == expected

    play(0, scenario, nodes=1)


@pytest.mark.slow
@pytest.mark.full
def test_databases_and_users_from_elsewhere_can_be_managed_at_the_lowest_level() -> None:
    async def scenario(world: World) -> None:
        (node,) = world.nodes
        await upgrade_from(world, "0.3")
        await require_refusal(node, "DROP DATABASE shop IF EXISTS")
        await require_refusal(node, "CREATE ROLE clerk")
        await node.ask(lambda cluster: cluster.create_database("shop"))
        await require_refusal(node, "CREATE OR REPLACE DATABASE shop")
        assert await behaviour(node) == ("0.3", "enterprise")
        await cypher(node, "DROP DATABASE shop")
        await users.create(node, "root")
        await cypher(node, CREATE_USER)
        await require_refusal(node)

    play(0, scenario, nodes=1)


def test_only_an_admin_sets_a_known_higher_level_after_the_upgrade() -> None:
    async def scenario(world: World) -> None:
        (node,) = world.nodes
        await run_release(world, "0.3")
        with pytest.raises(CypherError, match="needs cluster version 10"):
            await cypher(node, RAISE)
        await run_release(world, CURRENT)
        with pytest.raises(Forbidden):
            await node.ask(
                lambda cluster: cluster.execute_cypher(RAISE, client=ClientInfo(is_admin=False))
            )
        for _ in range(2):
            await cypher(node, RAISE.replace("0.5", "0.4"))
        for level, why in (("0.3", "cannot be lowered"), ("9", "the levels are")):
            with pytest.raises(CypherError, match=why):
                await cypher(node, RAISE.replace("0.5", level))
        assert await behaviour(node) == ("0.4", "community")

    play(0, scenario, nodes=1)


@pytest.mark.parametrize(
    ("source", "target", "preparation", "expected"),
    [
        ("0.3", CURRENT, "RETURN 1", "0.3"),
        ("0.4", CURRENT, "RETURN 1", "0.4"),
        ("0.5", "0.3", "RETURN 1", "0.5"),
        ("0.3", "0.4", "RETURN 1", "0.4"),
        ("0.3", "0.5", "RETURN 1", "0.5"),
        ("0.3", CURRENT, RAISE, "0.5"),
        ("0.3", CURRENT, "CREATE DATABASE shop", "0.5"),
    ],
)
@pytest.mark.slow
def test_a_restore_lowers_only_the_level_of_a_new_cluster(source, target, preparation, expected):
    async def scenario(world: World) -> None:
        await upgrade_from(world, source)
        await create(world.nodes[0])
        await Archive(world).back_up()
        second = world.beside("second", world.config)
        second.target = world.target
        await upgrade_from(second, target)
        await cypher(second.nodes[0], preparation)
        await restoring.begin(second.nodes[0])
        await restoring.come_to(second, "done")
        assert (await behaviour(second.nodes[0]))[0] == expected

    play(0, scenario, nodes=1)


@pytest.mark.parametrize(
    ("first_missing", "expected"), [(None, "0.3"), ("accounts", "0.3"), ("level", "0.4")]
)
def test_a_standby_follows_the_level_of_its_primary(first_missing, expected, monkeypatch) -> None:
    def as_an_earlier_release(response):
        count = response.__struct_fields__.index(first_missing)
        return msgspec.msgpack.encode(msgspec.structs.astuple(response)[:count])

    async def scenario(pair: Pair) -> None:
        await upgrade_from(pair.first, expected)
        await settle(pair.second)
        with monkeypatch.context() as patch:
            if first_missing:
                patch.setattr(primary, "encode", as_an_earlier_release)
            await insist(pair.second, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
            assert levels.NAMES[pair.second.nodes[0].founded.compatibility.level()] == expected
        await cypher(pair.first.nodes[0], RAISE)
        await caught_up(pair.first, pair.second)
        assert await behaviour(pair.second.nodes[0]) == ("0.5", "enterprise")

    play(0, in_pair(scenario), nodes=1)


@pytest.mark.slow
def test_disaster_recovery_keeps_the_level() -> None:
    async def scenario(world: World) -> None:
        await upgrade_from(world, "0.3")
        survivor, *lost = world.nodes
        for node in world.nodes:
            await node.crash()
        for node in lost:
            world.give_up(node)
        await refound(world, [survivor])
        await upgrade_from(world, CURRENT)
        await require_refusal(survivor)
        await cypher(survivor, RAISE)
        assert await behaviour(survivor) == ("0.5", "enterprise")

    play(0, scenario)
