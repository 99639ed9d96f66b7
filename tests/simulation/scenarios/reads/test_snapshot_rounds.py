"""Tests of the two-phase snapshot read round: what it delays and what invalidates it."""

import asyncio
from typing import Any

import msgspec
import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import wall_of
from cluster_core.coordinator.read.snapshot_responder import SnapshotResponder
from cluster_core.coordinator.read.snapshot_runner import SnapshotRunner
from cluster_core.errors import NoLeader
from cluster_core.raft import Configuration
from cluster_core.raft.messages import Heartbeat
from cluster_core.replication.ack_barrier import Reader
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    TWO_PARTITIONS,
    create,
    hand_over,
    leading,
    settle,
)
from tests.simulation.schedules.strict_reads import (
    dawdle_with_a_snapshot,
    end_the_quiet_under_a_snapshot,
    read_above_a_snapshot,
    stands,
    write_above_a_snapshot,
)

pytestmark = pytest.mark.simulation


def test_a_write_above_a_snapshot_is_acknowledged_after_it() -> None:
    play(1, write_above_a_snapshot)


def test_a_read_of_data_above_a_snapshot_is_answered_after_it() -> None:
    play(1, read_above_a_snapshot)


def test_a_snapshot_whose_barriers_expired_is_invalid() -> None:
    play(1, dawdle_with_a_snapshot)


def test_a_snapshot_without_barriers_is_invalidated_by_a_concurrent_write() -> None:
    play(1, end_the_quiet_under_a_snapshot, config=TWO_PARTITIONS)


def test_a_snapshot_takes_one_round_until_somebody_writes() -> None:
    async def takes_one_round(cluster: KotobaCluster) -> bool:
        cluster.node.default.reads.rounds.runner._lead = (
            300 << 16
        )  # above all clocks: the logs decide
        deadline = asyncio.get_running_loop().time() + 5
        return (await cluster.node.default.reads.snapshot(deadline)).verified is None

    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)
        reader = world.nodes[0]
        for writer in world.nodes:
            for _ in range(30):
                if await reader.ask(takes_one_round):
                    break
            else:
                pytest.fail("each snapshot takes two rounds")
            await create(writer)
            assert not await reader.ask(takes_one_round)

    play(1, scenario)


def test_a_snapshot_is_invalidated_by_a_leader_change() -> None:
    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)

        async def transfer() -> None:
            node, _ = leading(world, 1)
            other = next(one for one in world.nodes if one is not node)
            await hand_over(world, 1, other)

        async def nothing() -> None:
            pass

        assert await world.nodes[0].ask(stands(nothing))
        assert not await world.nodes[0].ask(stands(transfer))

    play(1, scenario)


def test_a_snapshot_is_invalidated_by_a_leader_restart() -> None:
    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)
        leader, _ = leading(world, 1)
        reader = next(node for node in world.nodes if node is not leader)

        async def restart() -> None:
            await leader.crash()
            await settle(world)

        assert not await reader.ask(stands(restart))

    play(1, scenario)


def test_concurrent_readers_share_a_round(monkeypatch: pytest.MonkeyPatch) -> None:
    rounds: list[SnapshotRunner] = []
    ask = SnapshotRunner._ask

    async def counted(self: SnapshotRunner, timestamp: int, hold_s: float) -> Any:
        rounds.append(self)
        return await ask(self, timestamp, hold_s)

    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)

        async def look(cluster: KotobaCluster) -> int:
            deadline = asyncio.get_running_loop().time() + 5
            found = await asyncio.gather(
                *(cluster.node.default.reads.snapshot(deadline) for _ in range(9))
            )
            return len({snapshot.point.timestamp for snapshot in found})

        monkeypatch.setattr(SnapshotRunner, "_ask", counted)
        assert await world.nodes[0].ask(look) == 1
        assert len(rounds) == 1

    play(1, scenario)


@pytest.mark.slow
def test_a_reader_that_is_refused_for_ever_leaves_the_clocks_near_wall_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Each attempt raises the clocks, and the next attempt picks a timestamp above them."""
    respond = SnapshotResponder.respond

    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)
        reader = world.nodes[0]

        def refuse(self: SnapshotResponder, asker: Reader, timestamp: int, hold_s: float) -> Any:
            answer = respond(self, asker, timestamp, hold_s)
            if self._host is not reader.cluster.node.host and answer is not None:
                return msgspec.structs.replace(answer, clock=timestamp + 1)
            return answer

        async def look(cluster: KotobaCluster) -> None:
            deadline = asyncio.get_running_loop().time() + 2
            with pytest.raises(NoLeader):
                await cluster.node.default.reads.rounds.now(deadline)

        monkeypatch.setattr(SnapshotResponder, "respond", refuse)
        await reader.ask(look)
        for node in world.nodes:
            assert wall_of(node.cluster.node.clock.latest) - node.clock.wall_ms() < 1_000

    play(1, scenario)


def test_a_just_deposed_leader_does_not_claim_leadership_in_the_new_term() -> None:
    """Its evaluation state lasts until the next flush, and a request may arrive before that."""

    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)
        node, replica = leading(world, 1)
        other = next(one for one in world.nodes if one is not node)

        async def depose(cluster: KotobaCluster) -> list[Configuration | None]:
            leaders, raft = cluster.node.default.leaders, replica.raft
            rival = replica.voter_at(other.name)
            assert rival is not None
            heard = Heartbeat(1, rival, raft.replica, raft.term + 1, 0, 0)
            cluster.node.host.on_messages(other.name, [heard])
            assert replica.evaluation is not None
            leaders.look()
            return [here.leads for here in leaders.table if here.group == 1]

        assert await node.ask(depose) == [None]

    play(1, scenario)
