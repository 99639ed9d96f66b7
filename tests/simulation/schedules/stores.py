"""Fault schedules for store identity: a server starts or restarts with a different store.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from typing import Final

from cluster_core.common.ports import Hello, Peer
from cluster_core.common.types import NodeId, NodeName
from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.director import Director
from tests.simulation.harness.loop import Process
from tests.simulation.harness.network import SimTransport
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    hang_syncs,
    leading,
    read,
    replica_of,
    set_links,
    write,
)

__all__ = ["come_back_with_a_new_disk", "crash_while_others_agree", "pose_as_a_node"]

ELECTION_S: Final = 10.0
"""Long enough to elect a leader if a quorum exists."""


async def come_back_with_a_new_disk(world: World) -> None:
    """A leader and one follower acknowledge a write, and the power fails.

    The follower restarts with an empty disk before the leader does, and meets the third server,
    which never received the write.
    """
    vertices = await at_home(world)
    group, vertex = next(iter(vertices.items()))
    leader, _ = leading(world, group)
    witness, third = (node for node in world.nodes if node is not leader)
    set_links(world, third, leader, witness, cut=True)
    await write(leader, vertex)
    for node in world.nodes:
        await node.crash()
    world.network.heal_all()
    witness.replace_disk()
    for node in (witness, third):
        node.start()
    await asyncio.sleep(ELECTION_S)
    if replica_of(third, group).evaluation is not None:
        assert await read(third, vertex) == [1], "an acknowledged write is lost"
    leader.start()
    await world.until(lambda: leader.founded is not None, 5, "it is back")
    await world.until(
        lambda: any(replica_of(one, group).evaluation for one in (leader, third)), 20, "a leader"
    )
    assert await read(third, vertex) == [1], "an acknowledged write is lost"
    assert witness.founded is None, "a node that has forgotten its votes is let in"


async def crash_while_others_agree(world: World) -> None:
    """An empty server with a slow disk loses power once the others have agreed to bootstrap."""
    director = Director(world)
    *others, slow = world.nodes
    hang_syncs(slow)
    world.start_all()
    await director.when(lambda: all(map(_has_proposed, others)), lambda: None)
    await slow.crash(and_all_unsynced=True)
    slow.disk.sync_delay = slow.normal_sync_delay
    slow.start()
    await world.until_ready()


async def pose_as_a_node(world: World) -> None:
    """A peer with another store repeatedly claims a live server's name.

    The real server's streams must stay up.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    real, *others = world.nodes
    initial_cluster = real.cluster.node.initial_cluster
    members = {
        member.node_id: Peer(member.address, member.store_id) for member in initial_cluster.members
    }
    streams = [dict(node.cluster.node.peers_up) for node in world.nodes]
    stranger = Process("stranger", world.loop)
    transport = SimTransport(world.network, stranger, "stranger:1")
    await transport.listen(transport.address, _Nobody())
    transport.identify(Hello(SPOKEN, initial_cluster.cluster_id, real.name, "another"))
    transport.set_peers({node.name: members[node.name] for node in others})
    await asyncio.sleep(3)
    transport.vanish()
    await stranger.kill()
    now = [dict(node.cluster.node.peers_up) for node in world.nodes]
    assert now == streams, "a hello parts two nodes"
    await write(real, *vertices.values())
    await at_rest(world, watch)


class _Nobody:
    """Transport handler that ignores everything it receives."""

    def on_hello(self, hello: Hello, *, certified: NodeName | None = None) -> int:
        return hello.protocols.newest

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None: ...
    def on_peer_up(self, peer: NodeId) -> None: ...
    def on_peer_down(self, peer: NodeId) -> None: ...

    async def on_call(self, method: str, body: bytes, *, certified: NodeId | None = None) -> bytes:
        return b""


def _has_proposed(node: SimNode) -> bool:
    formation = node.cluster.lifecycle._bootstrap
    return formation is not None and formation.report().proposed is not None
