"""Fault schedules for store damage: a disk loses or alters data that was synced."""

import asyncio

from cluster_core.common.ports import DATA
from cluster_core.common.types import Digest, GroupId
from cluster_core.server.health import health_of
from cluster_core.storage import keys
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.volume import BadBlock
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    leading,
    named,
    read,
    set_links,
    settle,
    table_of,
    update,
)

__all__ = [
    "bad_records",
    "damage_the_last_two_copies",
    "damage_the_server_that_began_alone",
    "lose_the_log_of_a_majority_member",
    "start_the_damaged_store_again",
    "until_repaired",
]


def bad_records(group: GroupId, scrubbed_at: float = float("inf")) -> BadBlock:
    prefix = keys.table_prefix(group, keys.ENTITY)
    return BadBlock(DATA, prefix, keys.after(prefix), scrubbed_at)


async def until_repaired(world: World, watch: Watch | None, node: SimNode) -> None:
    await world.until(
        lambda: node.volume.quarantines > 0 and not node.volume.has_quarantine, 60, "repaired"
    )
    await settle(world)
    await world.until(
        lambda: all(health_of(one.cluster.observed).is_healthy for one in world.nodes),
        60,
        "healthy again",
    )
    if watch is not None:
        await at_rest(world, watch)


async def _write_all(node: SimNode, vertices: dict[GroupId, Digest], n: int) -> None:
    for vertex in vertices.values():
        await update(node, vertex, n=n)


async def lose_the_log_of_a_majority_member(world: World) -> None:
    """Two servers acknowledge writes while the third is down. One of the two loses them. It must
    not form a majority with the third; it is repaired once the intact server is back."""
    watch, vertices = Watch(world), await at_home(world)
    damaged, intact, behind = world.nodes
    await behind.crash()
    before = damaged.volume.checkpoint()
    await asyncio.sleep(3)
    await _write_all(damaged, vertices, 1)
    await damaged.crash()
    await intact.crash()
    damaged.volume.roll_back(before)
    damaged.start()
    behind.start()
    await asyncio.sleep(10)
    assert not damaged.volume.quarantines, "a store was given up without a healthy majority"
    assert not any(one.is_leader for one in behind.cluster.node.host.replicas.values())
    (issue,) = await damaged.ask(lambda cluster: cluster.issues())
    assert (issue.code, issue.severity) == ("store_damaged", "critical")
    assert "no quorum without it" in issue.summary
    intact.start()
    await until_repaired(world, watch, damaged)
    for node in world.nodes:
        assert await read(node, *vertices.values()) == [1] * len(vertices)


async def damage_the_last_two_copies(world: World) -> None:
    """Both servers that hold a partition's last writes are damaged, in a cluster of five.

    The meta group still has a quorum, but the store that can read those writes must be kept.
    """
    Watch(world)
    group, vertex = next(iter((await at_home(world)).items()))
    first, _ = leading(world, group)
    voters = [named(world, name) for name in table_of(first, group).voter_nodes]
    second, behind = (node for node in voters if node is not first)
    await behind.crash()
    before = second.volume.checkpoint()
    await update(first, vertex, n=1)
    await asyncio.sleep(3)
    await first.crash()
    await second.crash()
    second.volume.roll_back(before)
    first.volume.found = "the scrub found a bad block"
    world.start_all()
    await asyncio.sleep(20)
    assert first.cluster.observed.own_damage.state == "waiting"
    assert "partitions have no quorum" in first.cluster.observed.own_damage.obstacle


async def start_the_damaged_store_again(world: World) -> None:
    """A copy of the damaged folder is started after the repair. The new member is not affected."""
    await at_home(world)
    node, other, _ = world.nodes
    await node.crash()
    damaged, identity = node.volume.checkpoint(), node.volume.load_identity()
    node.volume.roll_back(damaged)
    node.start()
    await until_repaired(world, None, node)
    successor = other.cluster.node.members.applied.named(node.name)
    await node.crash()
    node.volume.roll_back(damaged)
    node.volume.save_identity(identity)
    node.start()
    await asyncio.sleep(10)
    now = other.cluster.node.members.applied.find(successor.node_id)
    assert now.state == "active", "the report of an earlier store has cost a healthy one"


async def damage_the_server_that_began_alone(world: World) -> None:
    """The first server of a cluster is started without peers. The power fails just after it has
    given up its store. It starts first, and must not found a second cluster."""
    vertices = await at_home(world)
    node, *others = world.nodes
    await node.crash()
    node.volume.roll_back(node.volume.checkpoint())
    node.peers = []
    node.volume.before_quarantine = lambda: set_links(world, node, *others, cut=True)
    node.start()
    await world.until(lambda: node.volume.has_quarantine, 20, "a quarantine")
    for one in world.nodes:
        await one.crash()
    node.start()
    await asyncio.sleep(10)
    assert node.founded is None, "an empty store has founded a cluster of its own"
    set_links(world, node, *others, cut=False)
    world.start_all()
    await until_repaired(world, None, node)
    assert await read(node, *vertices.values()) == [0] * len(vertices)
