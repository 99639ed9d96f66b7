"""Tests that points, NaN and infinity reach restored clusters and standbys."""

from math import inf, nan

import pytest

from cluster_core.graph.model.spatial import Point
from tests.simulation.harness.pair import Pair, in_pair
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules import restoring
from tests.simulation.schedules.backups import Archive
from tests.simulation.schedules.standby import caught_up, insist
from tests.simulation.schedules.steps import create, settle, update

pytestmark = pytest.mark.simulation

each_kind = pytest.mark.parametrize(
    ("here", "there"),
    [(Point(4326, 13.4, 52.5), Point(9157, 1, 2, 3)), (-inf, nan)],
    ids=["points", "floats"],
)


async def _stored(node: SimNode) -> list[object]:
    statement = "MATCH (n:Thing) RETURN n.at ORDER BY n.at"
    result = await node.ask(lambda cluster: cluster.execute_cypher(statement))
    return [at for (at,) in result.rows]


@each_kind
def test_a_restore_keeps_the_values(here, there) -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        await create(world.nodes[0], at=here)
        await update(world.nodes[0], (await create(world.nodes[0])).digest, at=[there])
        await Archive(world).back_up()
        second = world.beside("second", world.config)
        second.target = world.target
        await settle(second)
        await restoring.begin(second.nodes[0])
        await restoring.come_to(second, "done")
        assert repr(await _stored(second.nodes[0])) == repr([[there], here])

    play(0, scenario, nodes=1)


@each_kind
def test_a_standby_takes_the_values_in_its_initial_copy_and_later(here, there) -> None:
    async def scenario(pair: Pair) -> None:
        primary, standby = pair.first, pair.second
        await settle(primary)
        await settle(standby)
        vertex = (await create(primary.nodes[0], at=here)).digest
        await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
        await caught_up(primary, standby)
        assert repr(await _stored(standby.nodes[0])) == repr([here])
        await update(primary.nodes[0], vertex, at=there)
        await caught_up(primary, standby)
        assert repr(await _stored(standby.nodes[0])) == repr([there])

    play(0, in_pair(scenario), nodes=1)
