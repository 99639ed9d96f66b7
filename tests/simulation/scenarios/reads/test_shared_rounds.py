"""Tests of snapshot rounds under concurrent readers: who shares one, and who runs it."""

import asyncio
from collections import Counter
from functools import partial
from typing import Any, Final

import pytest

from cluster_core.common.types import NodeId
from cluster_core.coordinator.read.snapshot_delegation import CONTENDED_S, GRANT_TIMEOUT_S
from cluster_core.replication.messaging.rpc import PeerRpc
from tests.simulation.harness.network import NetworkFaults
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.shared_rounds import (
    TWO_IDLE_PARTITIONS,
    arrive_after_a_higher_snapshot,
    arrive_during_a_quiet_round,
    delay_a_grant,
    delegate,
    lose_a_hold_of_a_delegated_round,
    miss_a_higher_snapshot,
    read_everywhere,
    snapshot,
)
from tests.simulation.schedules.steps import IDLE, at_home, hand_over, leading, led_by, update
from tests.simulation.schedules.strict_reads import until_quiet

pytestmark = pytest.mark.simulation

ROUND_TRIP_S: Final = 0.001

Sent = Counter[tuple[NodeId, str, NodeId]]


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> Sent:
    """Count the requests of snapshot rounds by sender, method and receiver."""
    counted: Sent = Counter()
    send = PeerRpc._send_request

    def count(self: PeerRpc, peer: NodeId, request_id: int, method: str, *rest: Any) -> None:
        if method.startswith(("snapshot", "release")):
            counted[self.node_id, method, peer] += 1
        send(self, peer, request_id, method, *rest)

    monkeypatch.setattr(PeerRpc, "_send_request", count)
    return counted


def senders(sent: Sent, method: str) -> set[NodeId]:
    return {sender for sender, name, _ in sent if name == method}


def play_steadily(scenario: Any, **how: Any) -> None:
    steady = NetworkFaults(latency_min=ROUND_TRIP_S / 2, latency_max=ROUND_TRIP_S / 2)
    play(1, scenario, **{"config": IDLE, "faults": steady, **how})


async def lead_nothing(world: World, node: SimNode) -> None:
    for group in led_by(node):
        await hand_over(world, group, world.nodes[-1])


@pytest.mark.parametrize(
    ("schedule", "nodes"),
    [
        (arrive_during_a_quiet_round, 3),
        (arrive_after_a_higher_snapshot, 5),
        (lose_a_hold_of_a_delegated_round, 3),
        (delay_a_grant, 3),
        (partial(delay_a_grant, restart=True), 3),
        (miss_a_higher_snapshot, 3),
    ],
)
def test_shared_rounds_respect_real_time(schedule: Any, nodes: int) -> None:
    play(1, schedule, config=TWO_IDLE_PARTITIONS, nodes=nodes)


def test_the_lowest_server_runs_the_rounds_of_concurrent_readers(sent: Sent) -> None:
    async def scenario(world: World) -> None:
        await at_home(world)
        await read_everywhere(world, reads=5)
        sent.clear()
        latencies = await read_everywhere(world, reads=20)
        assert senders(sent, "snapshot") == {world.nodes[0].name}
        assert sent.total() < 1.5 * len(latencies)

    play_steadily(scenario)


def test_a_lone_reader_of_a_quiet_cluster_takes_one_round_trip_at_any_server() -> None:
    async def scenario(world: World) -> None:
        vertices = (await at_home(world)).values()
        await read_everywhere(world, reads=5)
        await asyncio.sleep(2 * CONTENDED_S)
        for node in world.nodes:
            await until_quiet(node, *vertices)
        leaders = [node for node in world.nodes if set(led_by(node)) - {0}]
        for node in [*leaders, *reversed(leaders)] * 3:
            began = world.loop.time()
            await snapshot(node)
            assert world.loop.time() - began < 1.1 * ROUND_TRIP_S

    play_steadily(scenario)


@pytest.mark.parametrize("fault", ["crash", "pause", "mute"])
def test_a_failed_runner_costs_at_most_one_timeout(fault: str, sent: Sent) -> None:
    async def scenario(world: World) -> None:
        await at_home(world)
        runner, *others = world.nodes
        await lead_nothing(world, runner)
        await read_everywhere(world, reads=5, nodes=others)
        assert senders(sent, "snapshot.grant") == {runner.name}
        if fault == "crash":
            await runner.crash()
        elif fault == "pause":
            paused = asyncio.ensure_future(runner.pause(1))
        else:
            runner.cluster.node.default.reads.rounds._remote._grant = lambda *_: None
        latencies = await read_everywhere(world, reads=60, nodes=others)
        slow = [seconds for seconds in latencies if seconds > GRANT_TIMEOUT_S / 2]
        assert len(slow) == (0 if fault == "crash" else 2 * len(others))
        assert max(latencies) < 1.5 * GRANT_TIMEOUT_S
        if fault == "pause":
            await paused

    play_steadily(scenario)


def test_a_stopping_server_starts_no_round_for_another(sent: Sent) -> None:
    async def scenario(world: World) -> None:
        await at_home(world)
        runner, reader, _ = world.nodes
        await runner.ask(lambda cluster: cluster.node.default.reads.close())
        delegate(reader, runner)
        sent.clear()
        reading = asyncio.ensure_future(snapshot(reader))
        await asyncio.sleep(GRANT_TIMEOUT_S / 2)
        assert sent == {(reader.name, "snapshot.ticket", runner.name): 1}
        del reader.cluster.node.default.reads.rounds._delegator.choose
        await reading

    play_steadily(scenario)


def test_a_distant_server_is_not_chosen_as_the_runner(sent: Sent) -> None:
    async def scenario(world: World) -> None:
        await at_home(world)
        distant, *others = world.nodes
        world.network.distance = lambda *ends: 0.02 * (distant.address in ends)
        await lead_nothing(world, distant)
        latencies = await read_everywhere(world, reads=30, nodes=others)
        assert senders(sent, "snapshot.grant") == {others[0].name}
        assert max(latencies) < 0.02

    play_steadily(scenario)


def test_readers_do_not_starve_each_other_over_slow_links() -> None:
    async def scenario(world: World) -> None:
        vertex, *_ = (await at_home(world)).values()
        world.network.distance = lambda *_: 0.02
        reading = asyncio.ensure_future(read_everywhere(world, reads=15))
        while not reading.done():
            await update(world.nodes[0], vertex, n=world.loop.time())
        assert max(reading.result()) < 0.6

    play_steadily(scenario)


def test_a_grant_names_the_leaders_of_partitions_without_a_local_replica() -> None:
    async def scenario(world: World) -> None:
        groups = await at_home(world)
        runner, *_, reader = world.nodes
        router = reader.cluster.node.router
        absent = [group for group in groups if group not in router.host.replicas]
        assert absent
        for group in absent:
            router.forget(group)
        delegate(reader, runner)
        await snapshot(reader)
        for group in absent:
            assert router.leader(group) == leading(world, group)[0].name

    play_steadily(scenario, nodes=5)
