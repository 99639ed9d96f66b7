"""Tests of points in rolling upgrades, restores and standby clusters."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import patch

import pytest

from cluster_core.common.ports import Protocols
from cluster_core.common.versions import POINTS
from cluster_core.errors import InvalidRequest
from cluster_core.graph.evaluation.keyed_operations import MergeNode
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    UpdateNode,
)
from cluster_core.scan import scans
from cluster_core.scan.plan import Comparison, FindNodes
from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.harness.pair import Pair, in_pair
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.schedules import restoring
from tests.simulation.schedules.backups import Archive
from tests.simulation.schedules.standby import caught_up, insist, standby_state_of
from tests.simulation.schedules.steps import ask, create, execute, settle, transact, update
from tests.simulation.schedules.upgrades import restart_with, versions

pytestmark = pytest.mark.simulation

BEFORE = Protocols(SPOKEN.oldest, POINTS - 1)
NO_CACHE = replace(SIM_CONFIG, storage=replace(SIM_CONFIG.storage, column_cache_bytes_max=0))
REFUSAL = f"a point needs cluster version {POINTS}"
HERE, THERE = Point(4326, 13.4, 52.5), Point(9157, 1, 2, 3)


async def _cypher(node: SimNode, statement: str, **how):
    return await node.ask(lambda cluster: cluster.execute_cypher(statement, {"at": HERE}, **how))


async def _stored(node: SimNode) -> list[object]:
    result = await _cypher(node, "MATCH (n:Thing) RETURN n.at ORDER BY n.at")
    return [at for (at,) in result.rows]


async def _upgrade(world: World) -> None:
    await restart_with(world.nodes[-1], SPOKEN)
    await world.until(lambda: versions(world) == {SPOKEN.newest}, 20, "the version rises")


def test_no_point_is_stored_or_sent_before_all_servers_are_upgraded() -> None:
    async def scenario(world: World) -> None:
        world.nodes[-1].protocols = BEFORE
        await settle(world)
        node = world.nodes[0]
        vertex, at = (await create(node)).digest, {"at": [1, HERE]}
        for request in (
            lambda: execute(node, CreateNode((), at)),
            lambda: execute(node, CreateEdge("TO", vertex, vertex, at)),
            lambda: execute(node, MergeNode(label="Thing", key={"at": HERE})),
            lambda: transact(node, CreateNode(), UpdateNode(vertex, at)),
            lambda: ask(node, FindNodes(where=Comparison("at", "eq", HERE))),
            lambda: _cypher(node, "UNWIND [1, $at] AS at CREATE ({at: at})"),
            lambda: _cypher(node, "MATCH (n) SET n.at = [point({x: 1, y: 2})]"),
            lambda: _cypher(node, "MERGE (:Thing {at: $at})"),
        ):
            with pytest.raises(InvalidRequest, match=REFUSAL):
                await request()
        batch = [BatchOperation(CreateNode((), at))]
        (outcome,) = await node.ask(lambda cluster: cluster.execute_batch(batch))
        assert REFUSAL in str(outcome)
        await update(node, vertex, at=1)
        with patch.object(scans, "stream", wraps=scans.stream) as stream:
            assert (await _cypher(node, "MATCH (n) WHERE n.at IN [$at, 1] RETURN 1")).rows == [[1]]
        assert [call.args[0].where for call in stream.call_args_list] == [None]
        for rows in ([[HERE]], []):
            assert (await _cypher(node, "CREATE () RETURN $at", idempotency_key="k")).rows == rows
        await _upgrade(world)
        await update(node, vertex, at=HERE)
        for other in world.nodes:
            assert (await _cypher(other, "MATCH (n {at: $at}) RETURN n.at")).rows == [[HERE]]

    play(0, scenario, config=NO_CACHE)


def test_a_restore_of_points_waits_for_the_cluster_version() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        await create(world.nodes[0], at=HERE)
        await update(world.nodes[0], (await create(world.nodes[0])).digest, at=[THERE])
        await Archive(world).back_up()
        second = world.beside("second", world.config)
        second.target, second.nodes[-1].protocols = world.target, BEFORE
        await settle(second)
        await restoring.begin(second.nodes[0])
        await second.until(
            lambda: REFUSAL in restoring.job_of(second).problem, 20, "the restore waits"
        )
        await _upgrade(second)
        await restoring.come_to(second, "done")
        assert await _stored(second.nodes[0]) == [[THERE], HERE]

    play(0, scenario, nodes=1)


@pytest.mark.parametrize("in_initial_copy", [True, False])
def test_a_standby_takes_points_once_it_is_upgraded(in_initial_copy: bool) -> None:
    async def scenario(pair: Pair) -> None:
        primary, standby = pair.first, pair.second
        standby.nodes[-1].protocols = BEFORE
        await settle(primary)
        await settle(standby)
        vertex = (await create(primary.nodes[0], at=HERE if in_initial_copy else 0)).digest
        await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
        if not in_initial_copy:
            await caught_up(primary, standby)
        await update(primary.nodes[0], vertex, at=THERE)
        await standby.until(
            lambda: REFUSAL in standby_state_of(standby).problem, 60, "the standby waits"
        )
        await _upgrade(standby)
        await caught_up(primary, standby)
        assert await _stored(standby.nodes[0]) == [THERE]

    play(0, in_pair(scenario), nodes=1)
