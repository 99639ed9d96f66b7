"""Schedules for reads that a validation round checks in place of a lock.

A transaction counts the vertices with ``n`` = 1, finds none, and marks a vertex in its home. A
conflicting write sets ``n`` to 1 in another partition. Some transactions also read that vertex or
its edges by key.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from itertools import permutations
from typing import Any

from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import Digest, GroupId, Timestamp
from cluster_core.errors import Conflict, NoLeader
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import CreateEdge
from cluster_core.scan.plan import Get
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    HeldUp,
    ask,
    at_home,
    at_rest,
    execute,
    hand_over,
    held,
    leading,
    replica_of,
    set_links,
    silence,
    update,
)

__all__ = [
    "READ_EDGES",
    "READ_VERTEX",
    "add_to_a_listed_adjacency",
    "change_a_listed_vertex",
    "match_around_it_in_flight",
    "match_around_the_commit_timestamp",
    "merge_equal_values",
    "read_while_the_intent_is_in_flight",
    "searching",
    "skew_listed_reads",
    "validate_above_a_ceiling",
    "validate_at_a_deposed_leader",
    "write_after_the_round",
]

VALUES = 4
READ_VERTEX = "MATCH (v) WHERE elementId(v) = $other RETURN v.seen"
READ_EDGES = "MATCH (v) WHERE elementId(v) = $other RETURN COUNT { (v)-[:LOOP]->() }"


@dataclass(frozen=True)
class _Search:
    """The open transaction. ``node`` leads both its ``home`` and the ``group`` of ``other``."""

    node: SimNode
    home: GroupId
    own: Digest
    group: GroupId
    other: Digest
    transaction: Any

    def commit(self) -> asyncio.Future[Timestamp | None]:
        """Begin to commit. The result is None after a conflict."""

        async def commit(_: KotobaCluster) -> Any:
            with suppress(Conflict):
                return await self.transaction.commit()

        return asyncio.ensure_future(self.node.ask(commit))


async def _begin(node: SimNode, own: Digest, other: Digest, reading: str, label: str = "") -> Any:
    async def begin(cluster: KotobaCluster) -> Any:
        transaction = cluster.begin_cypher(timeout_ms=60_000)
        await transaction.run(f"MATCH (t{label} {{n: 1}}) RETURN count(t)")
        if reading:
            await transaction.run(reading, {"other": cid_text(other)})
        mark = "MATCH (o) WHERE elementId(o) = $own SET o.seen = true"
        await transaction.run(mark, {"own": cid_text(own)})
        return transaction

    return await node.ask(begin)


@asynccontextmanager
async def searching(world: World, reading: str = "", label: str = "") -> AsyncIterator[_Search]:
    """Run the transaction up to its commit, and check the invariants after the block.

    ``reading`` is a further statement, which may read ``$other``. ``label`` narrows the search.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    leaders = {group: leading(world, group)[0] for group in vertices}
    home, group = next((a, b) for a, b in permutations(leaders, 2) if leaders[a] is leaders[b])
    node, own, other = leaders[home], vertices[home], vertices[group]
    yield _Search(node, home, own, group, other, await _begin(node, own, other, reading, label))
    await at_rest(world, watch, History())


async def merge_equal_values(world: World) -> None:
    """All servers merge the same values at once, and each creates nodes in its own partitions."""
    watch = Watch(world)
    await at_home(world)

    async def run(node: SimNode, statement: str) -> Any:
        return await node.ask(lambda cluster: cluster.execute_cypher(statement))

    for value in range(VALUES):
        merge = f"MERGE (:Tag {{value: {value}}})"
        await asyncio.gather(*(run(node, merge) for node in 2 * world.nodes))
    counted = await run(world.nodes[0], "MATCH (t:Tag) RETURN count(t)")
    assert counted.rows == [[VALUES]], "a value was created twice"
    await at_rest(world, watch, History())


async def change_a_listed_vertex(world: World) -> None:
    """A vertex that was read by its id changes before the round. It never matches the search."""
    async with searching(world, READ_VERTEX) as search:
        await update(search.node, search.other, seen=True)
        await search.commit()


async def add_to_a_listed_adjacency(world: World) -> None:
    """A vertex whose edges were read gains one before the round."""
    async with searching(world, READ_EDGES) as search:
        await execute(search.node, CreateEdge("LOOP", search.other, search.other))
        await search.commit()


async def skew_listed_reads(world: World) -> None:
    """Each of two transactions reads the vertex that the other marks, and both are prepared."""
    async with searching(world, READ_VERTEX) as search:
        opposite = await _begin(search.node, search.other, search.own, READ_VERTEX)
        with held(TwoPhaseCommit, "_validate") as rounds:
            commits = [search.commit(), replace(search, transaction=opposite).commit()]
            await world.until(lambda: len(rounds) == 2, 1, "both are prepared", every=0.01)
        assert sum(map(bool, await asyncio.gather(*commits))) == 1, "write skew, or no progress"


async def write_after_the_round(world: World) -> None:
    """The conflicting write meets no lock, and is acknowledged before the home commits."""
    async with searching(world) as search:
        committing = HeldUp(search.node.cluster.node.default.executor._transactions, "_commit")
        committed = search.commit()
        await committing.begun()
        await update(search.node, search.other, n=1)
        committing.release()
        assert await committed


async def match_around_the_commit_timestamp(world: World) -> None:
    """A vertex matches at the commit timestamp, but no longer when the round arrives."""
    async with searching(world) as search:
        await update(search.node, search.other, n=1)
        round_ = HeldUp(search.node.cluster.node.default.validation, "validate")
        committed = search.commit()
        await round_.begun()
        await update(search.node, search.other, n=2)
        round_.release()
        await committed


async def match_around_it_in_flight(world: World) -> None:
    """The same, and neither of the two versions is applied when the round arrives."""
    async with searching(world) as search:
        silent = silence(world)
        silent.add(search.group)
        writes = [asyncio.ensure_future(update(search.node, search.other, n=1))]
        await asyncio.sleep(0.01)
        round_ = HeldUp(search.node.cluster.node.default.validation, "validate")
        committed = search.commit()
        await round_.begun()
        writes.append(asyncio.ensure_future(update(search.node, search.other, n=2)))
        await asyncio.sleep(0.01)
        round_.release()
        await asyncio.sleep(0.05)
        silent.clear()
        await asyncio.gather(committed, *writes)


async def read_while_the_intent_is_in_flight(world: World) -> None:
    """The conflicting write returns, and then a point read misses the transaction's own write."""
    async with searching(world) as search:
        silent = silence(world)
        silent.add(search.home)
        committed = search.commit()
        await asyncio.sleep(0.05)
        await update(search.node, search.other, n=1)
        (row,) = (await ask(search.node, Get(cids=(search.own,)))).rows
        assert "seen" not in row.properties
        silent.clear()
        assert await committed is None, "it comes before the write, and after a later read"


async def validate_at_a_deposed_leader(world: World) -> None:
    """The conflicting write goes to a successor of which the validating leader has not heard."""
    async with searching(world) as search:
        old, group = search.node, search.group
        new = next(node for node in world.nodes if node is not old)
        validating = HeldUp(old.cluster.node.default.executor._transactions, "_validate")
        committed = search.commit()
        await validating.begun()
        silent = silence(world, towards=old)
        silent.add(group)
        await hand_over(world, group, new)
        await update(new, search.other, n=1)
        await asyncio.sleep(0.11)  # heartbeats carry its timestamp to the old leader
        assert replica_of(old, group).evaluation is not None, "the old leader does not know"
        validating.release()
        await asyncio.sleep(0.05)
        silent.clear()
        await committed


async def validate_above_a_ceiling(world: World) -> None:
    """A follower with a hung disk is asked to confirm a commit timestamp above its durable ceiling.

    It restarts below that, and helps elect a server with a slow clock.
    """
    watch = Watch(world)
    group, vertex = next(iter((await at_home(world)).items()))
    leader, _ = leading(world, group)
    follower, third = two = [node for node in world.nodes if node is not leader]
    third.clock.offset_ms = -10_000  # it follows the others' clocks while connected
    await asyncio.sleep(2)
    set_links(world, third, leader, follower, cut=True)
    follower.disk.sync_delay = lambda: 60.0
    clock = follower.cluster.node.clock
    await world.until(lambda: clock.latest > clock.ceiling, 10, "above the ceiling", every=0.01)
    await asyncio.sleep(0.2)

    async def validate(cluster: KotobaCluster) -> Timestamp:
        commit = cluster.node.clock.now()
        with suppress(NoLeader):
            read_sets = [(group, ReadSet(commit))]
            await cluster.node.default.validation.validate(read_sets, within(0.1), commit=commit)
            return commit
        return 0

    promised = await leader.ask(validate)
    for node in (leader, follower):
        await node.crash(and_all_unsynced=True)
    world.network.heal_all()
    follower.disk.sync_delay = follower.normal_sync_delay
    follower.start()
    await world.until(lambda: follower.founded is not None, 5, "it is back")
    await world.until(lambda: any(replica_of(one, group).evaluation for one in two), 20, "a leader")
    written = await update(third, vertex, n=1)
    assert written.timestamp > promised, "a write is below a commit that did not see it"
    third.clock.offset_ms = 0
    await at_rest(world, watch)
