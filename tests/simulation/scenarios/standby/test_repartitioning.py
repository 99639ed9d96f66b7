"""Tests of a standby and a restore with another partition count."""

from dataclasses import replace
from functools import partial

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.errors import InvalidRequest
from cluster_core.graph.requests.operations import BatchOperation, CreateNode
from tests.simulation.harness.pair import Pair, in_pair
from tests.simulation.harness.world import SIM_CONFIG, World, play
from tests.simulation.schedules import repartitioning, standby, successors
from tests.simulation.schedules.repartitioning import THREE_PARTITIONS
from tests.simulation.schedules.restoring import backed_up, begin, come_to, require_graph
from tests.simulation.schedules.steps import settle

pytestmark = pytest.mark.simulation


@pytest.mark.slow
def test_no_retry_takes_effect_twice() -> None:
    play(0, in_pair(repartitioning.retry_under_another_count, THREE_PARTITIONS), nodes=1)


def test_a_cursor_resumes_without_a_gap_or_is_refused() -> None:
    play(0, in_pair(repartitioning.resume_under_another_count, THREE_PARTITIONS), nodes=1)


@pytest.mark.slow
@pytest.mark.parametrize(
    "schedule",
    [
        standby.switch_there_and_back,
        pytest.param(standby.follow_and_promote, marks=pytest.mark.full),
        pytest.param(standby.build_indexes_behind, marks=pytest.mark.full),
    ],
)
def test_standby_invariants_hold(schedule) -> None:
    play(0, in_pair(schedule, THREE_PARTITIONS))


@pytest.mark.slow
def test_other_databases_keep_their_count() -> None:
    async def scenario(pair: Pair) -> None:
        await settle(pair.first)
        await settle(pair.second)
        await pair.first.nodes[0].ask(lambda cluster: cluster.create_database("shop", 2))

        async def write(cluster: KotobaCluster, key: str) -> object:
            batch = [BatchOperation(CreateNode(("Item",)))] * 4
            return await cluster.database("shop").execute_batch(batch, idempotency_key=key)

        await standby.insist(pair.second, lambda it: it.follow(pair.to_first.addresses[0]))
        for key, old, new in (("a", pair.first, pair.second), ("b", pair.second, pair.first)):
            await new.until(lambda new=new: standby.standby_state_of(new).is_whole, 60, "copied")
            outcomes = await standby.insist(old, partial(write, key=key))
            await standby.insist(new, KotobaCluster.switch)
            await standby.come_to(new, "open")
            assert await standby.insist(new, partial(write, key=key)) == outcomes

    play(0, in_pair(scenario, THREE_PARTITIONS), nodes=1)


@pytest.mark.parametrize("count", [1, 3])
def test_a_backup_of_two_partitions_is_restored_into_any_count(count: int) -> None:
    async def scenario(world: World) -> None:
        past = await backed_up(world)
        await begin(world.nodes[0])
        await come_to(world, "done")
        await require_graph(world.nodes[0], past.graph(past.times[-1]))

    play(0, scenario, nodes=1, config=replace(SIM_CONFIG, partition_count=count))


@pytest.mark.parametrize("count", [2, 3, 4])
def test_a_feed_names_the_count_after_a_restore_into_another(count: int) -> None:
    async def subscribe(cluster: KotobaCluster, assumed: int | None = None) -> None:
        cluster.subscribe_events(("Change",), partitions=(0, 1), partition_count=assumed).close()

    async def scenario(world: World) -> None:
        await backed_up(world)
        await begin(node := world.nodes[0])
        await come_to(world, "done")
        await node.ask(partial(subscribe, assumed=count))
        if count % 2 == 0:  # earlier releases took a multiple of the backup's count
            await node.ask(subscribe)
        else:
            with pytest.raises(InvalidRequest, match=f"partition_count={count}"):
                await node.ask(subscribe)

    play(0, scenario, nodes=1, config=replace(SIM_CONFIG, partition_count=count))


@pytest.mark.slow
def test_a_restore_into_fewer_partitions_waits_until_retries_have_expired() -> None:
    config = successors.REMEMBERS_A_MINUTE
    play(0, successors.retry_at_fewer_partitions, config=replace(config, partition_count=4))
