"""Tests of coalesced heartbeats and quiescence: idle servers send little but detect failures."""

import asyncio
from collections import Counter
from collections.abc import Callable

import pytest

from cluster_core.common.types import NodeId
from cluster_core.raft.messages import Commit, Message
from cluster_core.replication.commit_notices import AWAITED_S
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.server.health import replication_lag_ms
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.quiescence import (
    all_sleep,
    give_up_a_leadership_at_rest,
    hear_the_level_before_the_log,
    lose_a_round_at_rest,
    rest_on_what_one_disk_has,
    until_asleep,
    write_what_nobody_hears,
)
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    IDLE,
    at_home,
    hand_over,
    leading,
    read,
    replica_of,
    settle,
    update,
    write,
)

pytestmark = pytest.mark.simulation


async def rest(world: World) -> None:
    await settle(world, AT_HOME_S)
    await until_asleep(world)


@pytest.fixture
def raft_messages(monkeypatch: pytest.MonkeyPatch) -> list[Message]:
    said: list[Message] = []
    send = PeerRpc.send_messages

    def note(self: PeerRpc, peer: NodeId, messages: list[Message]) -> None:
        said.extend(messages)
        send(self, peer, messages)

    monkeypatch.setattr(PeerRpc, "send_messages", note)
    return said


@pytest.fixture
def heartbeats(monkeypatch: pytest.MonkeyPatch) -> Counter[tuple[NodeId, NodeId]]:
    """Count the coalesced heartbeats sent between each pair of servers."""
    counted: Counter[tuple[NodeId, NodeId]] = Counter()
    tell = PeerRpc.tell

    def count(self: PeerRpc, peer: NodeId, method: str, body: bytes) -> None:
        counted[self.node_id, peer] += method == "beat"
        tell(self, peer, method, body)

    monkeypatch.setattr(PeerRpc, "tell", count)
    return counted


@pytest.mark.slow
def test_quiescent_groups_stay_silent_keep_leaders_and_close_timestamps(
    raft_messages: list[Message],
) -> None:
    async def scenario(world: World) -> None:
        await rest(world)
        leaders = {group: leading(world, group) for group in world.groups}
        raft_messages.clear()
        await asyncio.sleep(20)
        assert not raft_messages
        assert leaders == {group: leading(world, group) for group in world.groups}
        for node in world.nodes:
            now, closed = node.cluster.now(), node.cluster.node.closed
            for group in world.groups:
                assert (now - closed.of(group).timestamp) >> 16 <= 350

    play(1, scenario, config=IDLE)


@pytest.mark.slow
def test_a_write_wakes_only_its_group_which_then_quiesces_again() -> None:
    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        await rest(world)
        group, vertex = next(iter(vertices.items()))
        leader, _ = leading(world, group)
        await update(leader, vertex, n=1)
        for node in world.nodes:
            for other, replica in node.cluster.node.host.replicas.items():
                assert replica.sleeps == (other != group)
        await world.until(lambda: all_sleep(world), 2, "it sleeps again")
        for node in world.nodes:
            replica = replica_of(node, group)
            assert replica.applied == replica.raft.last_index

    play(1, scenario, config=IDLE)


async def after_a_beat(node: SimNode) -> None:
    """Wait until ``node`` has just sent its beats, so that nearly a tick passes before the next."""
    sender = node.cluster.node.heartbeats
    number = sender._number
    await node.world.until(lambda: sender._number > number, 1, "a beat", 0.001)


def is_applied(world: World, group: int) -> bool:
    replicas = [replica_of(node, group) for node in world.nodes]
    return all(replica.applied == replica.raft.last_index for replica in replicas)


@pytest.mark.slow
def test_a_lone_write_takes_an_append_and_a_response_for_each_follower(
    raft_messages: list[Message],
) -> None:
    async def scenario(world: World) -> None:
        group, vertex = next(iter((await at_home(world)).items()))
        await rest(world)
        leader, _ = leading(world, group)
        await after_a_beat(leader)
        raft_messages.clear()
        await update(leader, vertex, n=1)
        await world.until(lambda: is_applied(world, group), 0.12, "all apply it", 0.005)
        await until_asleep(world)
        kinds = ["Append", "AppendReply"]
        assert Counter(type(message).__name__ for message in raft_messages) == Counter(2 * kinds)

    play(1, scenario, config=IDLE)


@pytest.mark.slow
def test_a_commit_notice_travels_with_the_append_of_another_group(
    raft_messages: list[Message],
) -> None:
    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        await rest(world)
        led = {
            node: [it for it in vertices if leading(world, it)[0] is node] for node in world.nodes
        }
        leader = max(led, key=lambda node: len(led[node]))
        first, second = led[leader][:2]
        await after_a_beat(leader)
        await update(leader, vertices[first], n=1)
        await asyncio.sleep(2 * AWAITED_S)
        raft_messages.clear()
        await update(leader, vertices[second], n=1)
        assert [it.group for it in raft_messages if isinstance(it, Commit)] == [first, first]

    play(1, scenario, config=IDLE)


@pytest.mark.slow
@pytest.mark.parametrize("partitions", [1, 2])
def test_a_reader_on_a_follower_waits_for_no_beat(partitions: int) -> None:
    """A write to two partitions leaves intents, which the reader waits for."""

    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        await rest(world)
        written = list(vertices.values())[:partitions]
        leader, _ = leading(world, next(iter(vertices)))
        await after_a_beat(leader)
        await write(leader, *written)
        began = world.loop.time()
        found = await asyncio.gather(*(read(node, *written) for node in world.nodes))
        assert found == [[1] * partitions] * len(world.nodes)
        assert world.loop.time() - began < 4 * AWAITED_S

    play(1, scenario, config=IDLE)


@pytest.mark.slow
def test_a_beat_commits_no_entry_of_a_deposed_leader() -> None:
    play(1, hear_the_level_before_the_log, config=IDLE)


async def stands_still(leader: SimNode) -> None:
    await leader.pause(10)


async def dies(leader: SimNode) -> None:
    await leader.crash()


async def is_cut_off(leader: SimNode) -> None:
    world = leader.world
    for other in world.nodes:
        if other is not leader:
            world.network.cut(leader.address, other.address)


@pytest.mark.slow
@pytest.mark.parametrize("fails", [stands_still, dies, is_cut_off])
def test_a_quiescent_group_detects_the_loss_of_its_leader(
    fails: Callable[[SimNode], asyncio.Future[None]],
) -> None:
    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        await rest(world)
        group, vertex = next(iter(vertices.items()))
        leader, _ = leading(world, group)
        others = [node for node in world.nodes if node is not leader]
        failing = asyncio.ensure_future(fails(leader))
        await world.until(
            lambda: any(replica_of(node, group).evaluation for node in others), 3, "another leader"
        )
        await update(others[0], vertex, n=1)
        await failing

    play(1, scenario, config=IDLE)


@pytest.mark.slow
def test_leadership_given_up_while_quiescent_goes_to_another_server() -> None:
    play(1, give_up_a_leadership_at_rest, config=IDLE)


@pytest.mark.slow
def test_a_group_does_not_quiesce_with_entries_that_lack_a_quorum() -> None:
    play(1, rest_on_what_one_disk_has, config=IDLE)


@pytest.mark.slow
def test_a_leader_that_cannot_replicate_loses_what_it_would_write() -> None:
    play(1, write_what_nobody_hears, config=IDLE)


@pytest.mark.slow
def test_servers_that_share_no_voting_group_exchange_fewer_heartbeats(
    heartbeats: Counter[tuple[NodeId, NodeId]],
) -> None:
    async def scenario(world: World) -> None:
        await rest(world)
        leaders = {group: leading(world, group) for group in world.groups}
        near = {
            (leader.name, replica.members[voter])
            for leader, replica in leaders.values()
            for voter in replica.raft.voters
        }
        near |= {(other, one) for one, other in near}
        heartbeats.clear()
        await asyncio.sleep(3)
        for one in world.nodes:
            for other in world.nodes:
                if one is not other:
                    expected = 30 if (one.name, other.name) in near else 10
                    assert abs(heartbeats[one.name, other.name] - expected) <= 1
        assert len(near) < len(world.nodes) ** 2

    play(1, scenario, config=IDLE, nodes=9)


@pytest.mark.slow
def test_lost_heartbeats_are_tolerated() -> None:
    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        leaders = {group: leading(world, group) for group in world.groups}
        world.network.faults.frame_loss_rate = 0.2
        for _ in range(20):
            await asyncio.sleep(1)
            assert leaders == {group: leading(world, group) for group in world.groups}
        world.network.faults.frame_loss_rate = 0.0
        await rest(world)
        assert await read(world.nodes[0], *vertices.values()) == [0] * len(vertices)

    play(1, scenario, config=IDLE)


def test_a_lost_read_round_is_retried_in_a_quiescent_group() -> None:
    play(1, lose_a_round_at_rest, config=IDLE)


@pytest.mark.slow
def test_the_lag_of_a_dead_server_grows_although_its_groups_quiesce() -> None:
    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        leader, _ = leading(world, next(iter(vertices)))
        dead = next(node for node in world.nodes if node is not leader)
        await dead.crash()
        for number in range(10):
            await asyncio.sleep(3)
            for group, vertex in vertices.items():
                await update(leading(world, group)[0], vertex, n=number)
        assert replication_lag_ms(leader.cluster.node)[dead.name] > 25_000

    play(1, scenario, config=IDLE)


@pytest.mark.slow
def test_the_lag_of_a_follower_does_not_count_from_an_earlier_term() -> None:
    async def scenario(world: World) -> None:
        group = next(iter(await at_home(world)))
        home, _ = leading(world, group)
        for node in (node for node in world.nodes if node is not home):
            await hand_over(world, group, node)
            await asyncio.sleep(AT_HOME_S)
        assert leading(world, group)[0] is home
        await home.crash()
        await asyncio.sleep(8)
        leader, replica = leading(world, group)
        assert 1_000 < replication_lag_ms(leader.cluster.node, [replica])[home.name] <= 8_000

    play(1, scenario, config=IDLE)
