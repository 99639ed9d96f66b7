"""Figure 8 of the Raft paper, reproduced step by step with complete servers.

Random faults rarely produce it, because a new leader's own entry travels in the same message as the
old entries. Here each message carries one entry.
"""

import asyncio
from dataclasses import replace
from typing import Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import GroupId
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.director import Director
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.steps import at_rest, replica_of, set_links, settle

__all__ = ["EACH_ALONE", "figure_eight"]

GROUP: Final[GroupId] = 1

EACH_ALONE: Final = replace(SIM_CONFIG, raft=replace(SIM_CONFIG.raft, append_bytes_max=1))
"""One entry per message."""


def of(node: SimNode) -> Replica:
    return replica_of(node, GROUP)


def has(node: SimNode, index: int, term: int) -> bool:
    log = of(node).log
    return log.last_index() >= index and log.term(index) == term


async def propose(cluster: KotobaCluster) -> None:
    replica = cluster.node.host.replicas[GROUP]
    draft = replica.draft()
    draft.advance(cluster.now())
    draft.put(keys.state(GROUP, b"figure-8"), b"a")
    proposed = replica.propose(draft, asyncio.get_running_loop().time() + 60)
    proposed.add_done_callback(lambda outcome: outcome.exception())


async def figure_eight(world: World) -> None:
    """An entry of an old term reaches a majority and is still overwritten."""
    watch = Watch(world)
    director = Director(world)
    await settle(world)
    await world.until(lambda: any(of(node).evaluation for node in world.nodes), 5, "a leader")
    await asyncio.sleep(1)
    first = next(node for node in world.nodes if of(node).is_leader)
    others = [node for node in world.nodes if node is not first]
    term, index = of(first).raft.term, of(first).log.last_index() + 1

    # (a) The first leader appends an entry that no other server receives.
    set_links(world, first, *others, cut=True)
    await first.ask(propose)

    # (b) A second server leads the next term, and its entry is not replicated either.
    await director.when(
        lambda: any(of(node).is_leader for node in others),
        lambda: set_links(world, *others, cut=True),
    )
    second, third = sorted(others, key=lambda node: not of(node).is_leader)
    later = of(second).raft.term
    assert later > term

    # (c) The first leads again. Its old entry, and nothing else, gets to a majority.
    set_links(world, first, third, cut=False)
    await director.when(
        lambda: of(first).is_leader and of(first).raft.term > later and has(third, index, term),
        lambda: world.network.cut(first.address, third.address),
    )
    assert of(third).log.last_index() == index
    await asyncio.sleep(0.3)  # the acknowledgement arrives

    # (d) The second leads once more, and replaces it.
    set_links(world, first, third, cut=True)
    set_links(world, second, third, cut=False)
    await world.until(lambda: has(third, index, later), 20, "the old entry is replaced", 0.01)
    await world.until(lambda: of(third).applied >= index, 20, "its replacement is applied", 0.01)
    await at_rest(world, watch)
