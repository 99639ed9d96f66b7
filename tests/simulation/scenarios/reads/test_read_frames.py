"""Tests of which servers a strong read contacts: the partition's voters, others only if needed."""

import asyncio
from collections import Counter
from dataclasses import replace
from typing import Any, Final

import pytest

from cluster_core.common.types import NodeId
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.scan.plan import Count
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.steps import (
    IDLE,
    ask,
    at_home,
    leading,
    named,
    read,
    set_links,
    table_of,
)
from tests.simulation.schedules.strict_reads import LONG_TERMS, read_where_a_voter_has_left

pytestmark = pytest.mark.simulation

ROUNDS: Final = ("moments", "snapshot", "release", "entity", "query")

QUIET: Final = replace(IDLE, partition_count=1)
"""One partition, so only three servers have a replica."""


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> Counter[tuple[NodeId, str, NodeId]]:
    """Count read RPCs by sender, method and receiver."""
    counted: Counter[tuple[NodeId, str, NodeId]] = Counter()
    send = PeerRpc._send_request

    def count(self: PeerRpc, peer: NodeId, request_id: int, method: str, *of_it: Any) -> None:
        if method in ROUNDS:
            counted[self.node_id, method, peer] += 1
        send(self, peer, request_id, method, *of_it)

    monkeypatch.setattr(PeerRpc, "_send_request", count)
    return counted


def test_a_single_partition_read_involves_only_its_leader_and_voters(
    asked: Counter[tuple[NodeId, str, NodeId]],
) -> None:
    async def scenario(world: World) -> None:
        ((group, vertex),) = (await at_home(world)).items()
        voters = table_of(world.nodes[0], group).nodes
        leader, _ = leading(world, group)
        for reader in (named(world, name) for name in voters):
            asked.clear()
            assert await read(reader, vertex) == [0]
            others = [name for name in voters if name != reader.name]
            needed = others if reader is leader else [leader.name]
            assert asked == {(reader.name, "moments", name): 1 for name in needed}

    play(1, scenario, config=QUIET, nodes=5)


def test_a_server_without_a_replica_delegates_the_read(
    asked: Counter[tuple[NodeId, str, NodeId]],
) -> None:
    async def scenario(world: World) -> None:
        ((group, vertex),) = (await at_home(world)).items()
        leader, _ = leading(world, group)
        voters = table_of(leader, group).nodes
        reader = next(node for node in world.nodes if node.name not in voters)
        asked.clear()
        assert await read(reader, vertex) == [0]
        others = [name for name in voters if name != leader.name]
        confirmed = {(leader.name, "moments", name): 1 for name in others}
        assert asked == {(reader.name, "entity", leader.name): 1, **confirmed}

    play(1, scenario, config=QUIET, nodes=5)


def test_a_snapshot_contacts_only_servers_with_voters(
    asked: Counter[tuple[NodeId, str, NodeId]],
) -> None:
    async def scenario(world: World) -> None:
        ((group, _),) = (await at_home(world)).items()
        voters = set(table_of(world.nodes[0], group).nodes)
        for reader in world.nodes:
            asked.clear()
            await ask(reader, Count())
            rounds = {peer for _, method, peer in asked if method == "snapshot"}
            assert rounds == voters - {reader.name}

    play(1, scenario, config=QUIET, nodes=5)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 2])
def test_with_a_stale_table_other_servers_are_also_contacted(
    count: int, asked: Counter[tuple[NodeId, str, NodeId]]
) -> None:
    async def scenario(world: World) -> None:
        (group, vertex), (_, other), *_ = (await at_home(world)).items()
        leader, _ = leading(world, group)
        names = [name for name in table_of(leader, group).nodes if name != leader.name]
        reader = named(world, names[0])
        router = reader.cluster.node.router
        raft = router.host.replicas[group].raft
        raft.leader = next(one for one in raft.voters if one not in (raft.leader, raft.replica))
        electorate = router.electorate
        router.electorate = lambda groups: electorate(groups) - {leader.name}  # type: ignore[method-assign]
        asked.clear()
        began = world.loop.time()
        assert await read(reader, *[vertex, other][:count]) == [0] * count
        assert world.loop.time() - began < 0.1
        method = "moments" if count == 1 else "snapshot"
        assert asked[reader.name, method, leader.name]

    play(1, scenario, config=IDLE, nodes=5)


@pytest.mark.slow
def test_a_server_whose_voter_moved_away_confirms_no_leader() -> None:
    play(1, read_where_a_voter_has_left, config=LONG_TERMS, nodes=5)


@pytest.mark.slow
def test_a_server_that_reaches_all_replicas_reads_although_they_are_partitioned() -> None:
    async def scenario(world: World) -> None:
        ((group, vertex),) = (await at_home(world)).items()
        leader, _ = leading(world, group)
        voters = table_of(leader, group).nodes
        reader = next(node for node in world.nodes if node.name not in voters)
        assert await read(reader, vertex) == [0]
        others = (named(world, name) for name in voters if name != leader.name)
        set_links(world, leader, *others, cut=True)
        for _ in range(10):
            began = world.loop.time()
            assert await read(reader, vertex) == [0]
            assert world.loop.time() - began < 0.5
            await asyncio.sleep(0.1)

    play(1, scenario, nodes=5, config=QUIET)
