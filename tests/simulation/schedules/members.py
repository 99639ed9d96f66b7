"""Fault schedules for membership changes: servers that join, leave or lose their disks.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/of_members.py``) and pass without it.
"""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP
from cluster_core.errors import InvalidRequest, KotobaError, OutcomeUnknown, RetryError
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.director import Director
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    leading,
    named,
    read,
    replica_of,
    set_links,
    settle,
    table_of,
    write,
)

__all__ = [
    "HOUR_MS",
    "ask_twice_to_join",
    "change_the_list_in_vain",
    "drain_two_of_four",
    "force_out",
    "force_out_whom_a_partition_needs",
    "join",
    "join_an_hour_ahead",
    "join_and_rest",
    "let_go",
    "lose_the_disk_of_the_first",
    "lose_the_second_node",
    "move_everybody",
    "replace_a_disk",
    "restart_the_first_an_hour_ahead",
    "says_removed",
    "serves",
    "sleep_through_its_removal",
    "sleep_while_all_voters_leave",
    "start_whom_nobody_counts",
    "until_gone",
]

HOUR_MS: Final = 3_600_000

PATIENCE_S: Final = 20.0
"""Time limit for automatic actions in a healthy cluster."""


# Steps.


def serves(node: SimNode) -> bool:
    """Return whether the server is a member and has finished joining."""
    return node.founded is not None and node.founded.join_progress.trouble is None


def knows(node: SimNode, name: str) -> bool:
    """Return whether the member list that ``node`` has applied contains ``name``."""
    return node.founded is not None and any(
        member.name == name for member in node.founded.members.applied
    )


def says_removed(node: SimNode) -> bool:
    """Return whether the server has stopped serving because it was removed."""
    return "was removed from its cluster" in (node.cluster.observed.trouble or "")


async def join(world: World, *peers: SimNode) -> SimNode:
    """Add a server that joins through ``peers``, or through all servers."""
    node = world.add(peers=peers or [*world.nodes])
    node.start()
    await world.until(lambda: serves(node), PATIENCE_S, f"{node.name} serves")
    return node


async def let_go(via: SimNode, node: SimNode) -> None:
    """Request the graceful removal of ``node``. Raises if it is refused."""
    await via.ask(partial(_leave, name=node.name, force=False))


async def force_out(via: SimNode, node: SimNode) -> None:
    """Force the removal of ``node``, retrying until the others have detected its absence."""
    for _ in range(60):
        with suppress(RetryError, OutcomeUnknown, InvalidRequest):
            await via.ask(partial(_leave, name=node.name, force=True))
            return
        await asyncio.sleep(0.2)
    raise AssertionError(f"{node.name} cannot be forced out")


async def _leave(cluster: KotobaCluster, *, name: str, force: bool) -> None:
    await cluster.node.members.leave(name, force=force, deadline=within(2.0))


async def until_gone(world: World, node: SimNode) -> None:
    """Wait until all other live servers know that ``node`` was removed."""
    others = [other for other in world.nodes if other is not node and other.alive]
    await world.until(
        lambda: not any(knows(other, node.name) for other in others),
        PATIENCE_S,
        f"{node.name} is removed",
    )


async def until_arranged(world: World, watch: Watch) -> None:
    """Wait until all replica moves have finished."""
    await world.until(watch.moves_are_settled, PATIENCE_S, "moves ended")


# Disks.


async def replace_a_disk(world: World) -> None:
    """A server loses its disk, is removed by force, and rejoins under the same name."""
    watch = Watch(world)
    vertices = await at_home(world)
    lost, via, _ = world.nodes
    await write(via, *vertices.values())
    await lost.crash()
    lost.replace_disk()
    await force_out(via, lost)
    lost.start()
    await world.until(lambda: serves(lost), PATIENCE_S, "it is let in again")
    await until_arranged(world, watch)
    assert await read(lost, *vertices.values()) == [1] * len(vertices)
    await at_rest(world, watch)


async def lose_the_disk_of_the_first(world: World) -> None:
    """The first server, which was started without peers, restarts with an empty disk."""
    first = world.nodes[0]
    await settle(world)
    second, _ = await _join_two(world)
    await first.crash()
    first.replace_disk()
    first.start()
    await asyncio.sleep(5)
    assert not serves(first), "a cluster is founded beside the one that is there"
    await force_out(second, first)
    await world.until(lambda: serves(first), PATIENCE_S, "it is let in again")


async def start_whom_nobody_counts(world: World) -> None:
    """A removed server stays out of the cluster across restarts."""
    await settle(world)
    gone = world.nodes[-1]
    await let_go(world.nodes[0], gone)
    await until_gone(world, gone)
    for _ in range(2):
        await world.until(lambda: gone.founded is None, 15, "it has heard of that")
        await gone.crash()
        gone.start()
        await asyncio.sleep(3)
        assert not serves(gone), "who was removed serves"
        assert not knows(world.nodes[0], gone.name), "who was removed joins by itself"


async def sleep_through_its_removal(world: World) -> None:
    """The first server is removed by force while it is down.

    It has no configured peers, and no server that it knows admits it any more.
    """
    await settle(world)
    first = world.nodes[0]
    second, _ = await _join_two(world)
    await join(world, second)
    tables = second.cluster.node.tables.values()
    await world.until(
        lambda: all(len(one.voters) == 3 and one.settled for one in tables), PATIENCE_S, "copies"
    )
    await first.crash()
    await force_out(second, first)
    await until_gone(world, first)
    await asyncio.sleep(12)  # until the others stop waiting for it
    first.start()
    await world.until(lambda: says_removed(first), PATIENCE_S, "it is told that it was removed")


# Joining.


async def join_and_rest(world: World) -> None:
    """A fourth server joins and agrees with the others on the placement of all replicas."""
    watch = Watch(world)
    vertices = await at_home(world)
    newcomer = await join(world)
    await until_arranged(world, watch)
    assert await read(newcomer, *vertices.values()) == [0] * len(vertices)
    await at_rest(world, watch, History())


async def ask_twice_to_join(world: World) -> None:
    """The response to a join request is lost."""
    await settle(world)
    members = [*world.nodes]
    director = Director(world)
    newcomer = world.add(peers=members[:1])
    newcomer.start()

    def lose_the_answer() -> None:
        for member in members:
            world.network.cut(member.address, newcomer.address)

    _, meta = leading(world, META_GROUP)
    before = meta.raft.last_index
    await director.when(lambda: meta.raft.last_index > before, lose_the_answer)
    await asyncio.sleep(6)
    assert knows(members[0], newcomer.name), "the first request did not arrive"
    assert newcomer.founded is None, "the response was not lost"
    world.network.heal_all()
    await world.until(lambda: serves(newcomer), PATIENCE_S, "it is let in")
    assert members[0].founded is not None
    known = [one for one in members[0].founded.members.applied.members if one.name == newcomer.name]
    assert len(known) == 1, "who asks twice is two members"


async def join_an_hour_ahead(world: World) -> None:
    """The second server of a cluster has a clock that is an hour ahead."""
    vertices = await at_home(world)
    first = world.nodes[0]
    newcomer = world.add(peers=[first])
    newcomer.clock.jump(HOUR_MS)
    newcomer.start()
    await asyncio.sleep(5)
    await _written(first, *vertices.values())
    assert not serves(newcomer), "a member that is an hour ahead serves"
    newcomer.clock.jump(-HOUR_MS)
    await world.until(lambda: serves(newcomer), PATIENCE_S, "it is let in")


async def restart_the_first_an_hour_ahead(world: World) -> None:
    """The first server restarts with a wrong clock after the cluster has grown to three."""
    Watch(world)
    await settle(world)
    first = world.nodes[0]
    await _join_two(world)
    await first.crash()
    first.clock.jump(HOUR_MS)
    first.start()
    await asyncio.sleep(8)


async def lose_the_second_node(world: World) -> None:
    """A single-server cluster keeps working when a newly joined second server crashes."""
    vertices = await at_home(world)
    first = world.nodes[0]
    second = await join(world)
    await asyncio.sleep(4)
    await second.crash()
    await _written(first, *vertices.values())


async def _join_two(world: World) -> list[SimNode]:
    """Grow a single-server cluster to three voters."""
    joined = [await join(world) for _ in range(2)]
    meta = replica_of(joined[0], META_GROUP)
    await world.until(lambda: len(meta.raft.voters) == 3, PATIENCE_S, "three votes")
    return joined


async def _written(node: SimNode, *digests: Any) -> None:
    try:
        async with asyncio.timeout(3):
            await write(node, *digests)
    except (KotobaError, TimeoutError) as error:
        raise AssertionError(f"{node.name} takes no write any more: {error!r}") from error


# Leaving.


async def drain_two_of_four(world: World) -> None:
    """Two of four servers ask to leave at once. Only one may, since three are required."""
    await settle(world)
    one, other, third, _ = world.nodes
    answers = await asyncio.gather(let_go(third, one), let_go(third, other), return_exceptions=True)
    refused = [answer for answer in answers if isinstance(answer, InvalidRequest)]
    assert len(refused) == 1, f"two of four may leave, where three are needed: {answers}"


async def force_out_whom_a_partition_needs(world: World) -> None:
    """Two of five servers, a majority of one partition, are isolated, declared lost, and return."""
    watch = Watch(world)
    vertices = await at_home(world)
    group = next(iter(vertices))
    needed = [named(world, name) for name in table_of(world.nodes[0], group).nodes[:2]]
    others = [node for node in world.nodes if node not in needed]
    for node in needed:
        set_links(world, node, *others, cut=True)
    await _until_led_by(world, others)
    for node in needed:
        await force_out(others[0], node)
    for node in needed:
        set_links(world, node, *others, cut=False)
    for node in needed:
        await until_gone(world, node)
        await world.retire(node)
    await until_arranged(world, watch)
    assert await read(others[0], *vertices.values()) == [0] * len(vertices)


async def sleep_while_all_voters_leave(world: World) -> None:
    """A server restarts after all meta group voters that it knew have left."""
    await settle(world)
    first = world.nodes[0]
    sleeper = await join(world)
    await sleeper.crash()
    later = [await join(world, first) for _ in range(3)]
    await let_go(later[0], first)
    await until_gone(world, first)
    await world.retire(first)
    sleeper.peers = [later[0].address]
    sleeper.start()
    await world.until(
        lambda: serves(sleeper) and not knows(sleeper, first.name), PATIENCE_S, "it has heard"
    )


# Addresses, and lists.


async def move_everybody(world: World) -> None:
    """All servers restart at new addresses, with each other's new addresses as peers."""
    vertices = await at_home(world)
    for node in world.nodes:
        await node.crash()
        world.move(node)
    for node in world.nodes:
        node.peers = [*world.addresses]
    await settle(world)
    await _written(world.nodes[0], *vertices.values())


async def change_the_list_in_vain(world: World) -> None:
    """A meta leader that cannot replicate proposes a change, and the others commit another."""
    Watch(world)
    await settle(world, 1)
    old, _ = leading(world, META_GROUP)
    others = [node for node in world.nodes if node is not old]
    world.network.mute.add(old.address)
    in_vain = asyncio.ensure_future(_place(old, others[0], "nowhere"))
    await _until_led_by(world, others)
    await _place(others[0], others[1], "here")
    world.network.mute.clear()
    await asyncio.gather(in_vain, return_exceptions=True)
    await asyncio.sleep(2)


async def _until_led_by(world: World, nodes: list[SimNode]) -> None:
    """Wait until one of ``nodes`` leads the meta group and can change the membership."""
    replicas = [replica_of(node, META_GROUP) for node in nodes]
    await world.until(
        lambda: any(replica.evaluation is not None for replica in replicas), 10, "one of them leads"
    )


async def _place(via: SimNode, node: SimNode, zone: str) -> None:
    await via.ask(
        lambda cluster: cluster.node.members.describe(
            node.name, zone=zone, role=None, deadline=within(5.0)
        )
    )
