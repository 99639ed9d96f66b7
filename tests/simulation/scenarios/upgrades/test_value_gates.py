"""Tests of points, NaN and infinity in rolling upgrades, restores and standby clusters."""

from dataclasses import replace
from math import inf, nan
from unittest.mock import patch

import pytest

from cluster_core.common.ports import Protocols
from cluster_core.common.versioning.versions import NON_FINITE_FLOATS, POINTS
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
BEFORE_FLOATS = Protocols(SPOKEN.oldest, NON_FINITE_FLOATS - 1)
FLOAT_REFUSAL = f"storing NaN or infinity needs cluster version {NON_FINITE_FLOATS}"

each_gate = pytest.mark.parametrize(
    ("before", "refusal", "here", "there"),
    [(BEFORE, REFUSAL, HERE, THERE), (BEFORE_FLOATS, FLOAT_REFUSAL, -inf, nan)],
    ids=["points", "floats"],
)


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


def test_non_finite_floats_are_computed_but_not_stored_before_all_servers_are_upgraded() -> None:
    async def scenario(world: World) -> None:
        world.nodes[-1].protocols = BEFORE_FLOATS
        await settle(world)
        node = world.nodes[0]
        vertex = (await create(node, at=1.5)).digest
        for request in (
            lambda: execute(node, CreateNode((), {"at": nan})),
            lambda: execute(node, CreateEdge("TO", vertex, vertex, {"at": ["a", inf]})),
            lambda: execute(node, MergeNode(label="Thing", key={"at": inf})),
            lambda: transact(node, CreateNode(), UpdateNode(vertex, {"at": [nan] * 9})),
            lambda: _cypher(node, "UNWIND [1, NaN] AS at CREATE ({at: at})"),
            lambda: _cypher(node, "MATCH (n) SET n.at = 2 SET n.at = n.at / 0.0"),
            lambda: _cypher(node, "MERGE (:Thing {at: Infinity})"),
        ):
            with pytest.raises(InvalidRequest, match=FLOAT_REFUSAL):
                await request()
        batch = [BatchOperation(CreateNode((), {"at": nan}))]
        assert FLOAT_REFUSAL in str(*await node.ask(lambda cluster: cluster.execute_batch(batch)))
        assert (await _cypher(node, "MATCH (n) WHERE n.at < Inf RETURN count(*)")).rows == [[1]]
        for _ in range(2):
            result = await _cypher(node, "CREATE () RETURN Inf", idempotency_key="k")
            assert result.rows == [[inf]]
        await _upgrade(world)
        await update(node, vertex, at=nan)
        for other in world.nodes:
            assert repr(await _stored(other)) == "[nan]"

    play(0, scenario, config=NO_CACHE)


@each_gate
def test_a_restore_waits_for_the_cluster_version(before, refusal, here, there) -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        await create(world.nodes[0], at=here)
        await update(world.nodes[0], (await create(world.nodes[0])).digest, at=[there])
        await Archive(world).back_up()
        second = world.beside("second", world.config)
        second.target, second.nodes[-1].protocols = world.target, before
        await settle(second)
        await restoring.begin(second.nodes[0])
        await second.until(
            lambda: refusal in restoring.job_of(second).problem, 20, "the restore waits"
        )
        await _upgrade(second)
        await restoring.come_to(second, "done")
        assert repr(await _stored(second.nodes[0])) == repr([[there], here])

    play(0, scenario, nodes=1)


@pytest.mark.parametrize("in_initial_copy", [True, False])
@each_gate
def test_a_standby_takes_the_values_once_it_is_upgraded(
    before, refusal, here, there, in_initial_copy: bool
) -> None:
    async def scenario(pair: Pair) -> None:
        primary, standby = pair.first, pair.second
        standby.nodes[-1].protocols = before
        await settle(primary)
        await settle(standby)
        vertex = (await create(primary.nodes[0], at=here if in_initial_copy else 0)).digest
        await insist(standby, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
        if not in_initial_copy:
            await caught_up(primary, standby)
        await update(primary.nodes[0], vertex, at=there)
        await standby.until(
            lambda: refusal in standby_state_of(standby).problem, 60, "the standby waits"
        )
        await _upgrade(standby)
        await caught_up(primary, standby)
        assert repr(await _stored(standby.nodes[0])) == repr([there])

    play(0, in_pair(scenario), nodes=1)
