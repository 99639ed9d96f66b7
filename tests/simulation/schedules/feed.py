"""Fault schedules for the change feed: subscribers that resume, or read through faults.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from contextlib import suppress
from itertools import pairwise
from typing import Any, Final

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.changefeed import feed
from cluster_core.errors import HistoryCollected
from cluster_core.graph.model.events import Change, Resolved
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateNode,
    OperationResult,
    UpdateNode,
)
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.feed_reader import FeedReader
from tests.simulation.clients.workload import Client, History
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import CLOSED_S, at_home, create, settle, transact

__all__ = [
    "catch_up_piece_by_piece",
    "follow_through_trouble",
    "resume_below_the_horizon",
]

TRANSACTIONS: Final = 12


async def create_things(node: SimNode, count: int) -> list[OperationResult]:
    """Create ``count`` vertices in one batch."""
    steps = [BatchOperation(CreateNode(("Thing",), {"n": 0})) for _ in range(count)]
    results = await node.ask(lambda cluster: cluster.execute_batch(steps))
    return [one for one in results if isinstance(one, OperationResult)]


async def follow(
    node: SimNode, since: Timestamp, count: int, *, entities: bool = False
) -> list[Change]:
    """Read at least ``count`` changes after ``since``, checking them against each Resolved."""

    async def read(cluster: KotobaCluster) -> list[Change]:
        subscription = cluster.subscribe_events({"Change"}, since=since, entities=entities)
        changes: list[Change] = []
        resolved = since
        with suppress(TimeoutError):
            async with asyncio.timeout(5):
                async for event in subscription:
                    if isinstance(event, Change):
                        assert event.timestamp > resolved, "a change comes behind its Resolved"
                        changes.append(event)
                    elif isinstance(event, Resolved):
                        resolved = event.timestamp
                        if len(changes) >= count:
                            break
        subscription.close()
        return changes

    return await node.ask(read)


async def catch_up_piece_by_piece(world: World) -> None:
    """The feed catches up in small portions on transactions that span all partitions."""
    await at_home(world)
    first = await create(world.nodes[0], n=0)
    made = [one for node in world.nodes for one in await create_things(node, TRANSACTIONS)]
    digests = sorted(one.digest for one in made)
    for number in range(1, TRANSACTIONS + 1):
        updates = [UpdateNode(digest, {"n": number}) for digest in digests]
        await transact(world.random.choice(world.nodes), *updates)
    count = len(made) + TRANSACTIONS * len(digests)
    await asyncio.sleep(CLOSED_S)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(feed, "TIMESTAMP_CHANGES", 16)
        for node in world.nodes:
            patch.setattr(node.cluster.node.default.feed, "_limit", 16)
        for node in world.nodes:
            seen = await follow(node, first.timestamp, count)
            times = [change.timestamp for change in seen]
            assert len(seen) == len({(one.cid, one.version) for one in seen}), "a feed repeats"
            assert len(seen) == count, "a feed lacks changes"
            assert all(one <= other for one, other in pairwise(times)), "a feed goes back"


async def resume_below_the_horizon(world: World) -> None:
    """A subscriber resumes after the changes it missed have been garbage-collected."""
    await at_home(world)
    first = await create(world.nodes[0], n=0)
    await create_things(world.nodes[1], 5)
    await asyncio.sleep(8)
    for node in world.nodes:
        refused = False
        try:
            await follow(node, first.timestamp, 1)
        except HistoryCollected:
            refused = True
        assert refused, "a reader of the feed misses changes and is not told"


async def follow_through_trouble(world: World, seconds: float, *, chaos: bool = True) -> None:
    """Subscribers that resume on other servers see every commit exactly once and in order."""
    watch = Watch(world)
    history = History()
    await settle(world)
    until = world.loop.time() + seconds
    trouble = Chaos(world, pace=1.0)
    readers = [FeedReader(world, f"reader{n}", entities=n > 1) for n in range(1, 4)]
    following = [asyncio.ensure_future(reader.run()) for reader in readers]
    clients = [
        Client(world, history, f"client{number}", home=world.nodes[number % len(world.nodes)])
        for number in range(1, 5)
    ]
    busy: list[Any] = [client.run(until) for client in clients]
    if chaos:
        busy.append(trouble.run(until))
    await asyncio.gather(*busy)
    await trouble.end()
    await world.until_ready()
    assert watch.closed.changes
    for reader, task in zip(readers, following, strict=True):
        await reader.finish(task, watch.closed.changes)
