"""Tests that the change feed delivers every change exactly once and in order under faults."""

import asyncio
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import Any

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.changefeed import feed
from cluster_core.errors import HistoryCollected, InvalidRequest
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.model.events import Change, Event, Resolved, SlowReader
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    OperationResult,
    UpdateNode,
)
from tests.simulation.clients.detach import HUB_LIMITS
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.runs import FORGETFUL
from tests.simulation.schedules.feed import follow_through_trouble
from tests.simulation.schedules.steps import CLOSED_S, create, execute, set_links, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def test_every_change_is_seen_once_and_in_order() -> None:
    play(1, partial(follow_through_trouble, seconds=8, chaos=False))


@pytest.mark.parametrize("seed", range(200, 206))
def test_a_resuming_reader_misses_nothing_under_faults(seed: int) -> None:
    play(seed, partial(follow_through_trouble, seconds=12))


@pytest.mark.parametrize("seed", range(300, 303))
def test_a_reader_misses_nothing_when_no_server_has_all_partitions(seed: int) -> None:
    play(seed, partial(follow_through_trouble, seconds=10), nodes=5)


@pytest.mark.parametrize("seed", range(400, 403))
def test_a_reader_misses_nothing_during_garbage_collection(seed: int) -> None:
    play(seed, partial(follow_through_trouble, seconds=12), config=FORGETFUL)


async def _link(node: SimNode, source: OperationResult, target: OperationResult) -> None:
    await execute(node, CreateEdge("LINKS", source.digest, target.digest))


async def _read(
    node: SimNode, count: int, *, types: set[str] | None = None, **how: Any
) -> list[Event]:
    """Return a subscription's first ``count`` changes and the events up to the next Resolved."""

    async def follow(cluster: KotobaCluster) -> list[Event]:
        subscription = cluster.subscribe_events(types or {"Change", "Resolved"}, **how)
        events: list[Event] = []
        async with asyncio.timeout(10):
            async for event in subscription:
                events.append(event)
                changes = sum(isinstance(one, Change) for one in events)
                if changes >= count and isinstance(event, Resolved):
                    break
        subscription.close()
        return events

    return await node.ask(follow)


def _cids(events: list[Event]) -> list[str]:
    return [event.cid for event in events if isinstance(event, Change)]


def test_since_returns_later_changes_at_any_server() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        first = await create(world.nodes[0], n=1)
        others = [await create(world.nodes[0], n=value) for value in range(2, 30)]
        for node in world.nodes:
            events = await _read(node, len(others), since=first.timestamp)
            changes = [event for event in events if isinstance(event, Change)]
            assert [change.timestamp for change in changes] == [one.timestamp for one in others]
            last = events[-1]
            assert isinstance(last, Resolved)
            assert last.timestamp >= others[-1].timestamp

    play(11, scenario)


def test_a_cross_partition_transaction_is_complete_and_has_one_timestamp() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        ends = [await create(world.nodes[0], n=value) for value in range(8)]
        begin = ends[-1].timestamp
        for source, target in pairwise(ends):
            await _link(world.nodes[1], source, target)
        events = await _read(world.nodes[2], len(ends) - 1, since=begin)
        changes = [event for event in events if isinstance(event, Change)]
        assert [change.op for change in changes] == ["create_edge"] * 7

    play(12, scenario)


def test_a_subscription_without_since_starts_now_with_a_resume_position() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        await create(world.nodes[0], n=1)
        await asyncio.sleep(0.5)
        following = asyncio.ensure_future(_read(world.nodes[1], 1))
        await asyncio.sleep(0.5)
        made = await create(world.nodes[0], n=2)
        events = await following
        assert isinstance(events[0], Resolved)
        assert events[0].timestamp < made.timestamp
        changes = [event for event in events if isinstance(event, Change)]
        assert [change.timestamp for change in changes] == [made.timestamp]

    play(13, scenario)


def test_label_filters_also_apply_to_catch_up() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        first = await create(world.nodes[0], n=1)
        await create(world.nodes[0], n=2)
        made = await execute(world.nodes[0], CreateNode(("Other",)))
        events = await _read(world.nodes[1], 1, since=first.timestamp, labels={"Other"})
        changes = [event for event in events if isinstance(event, Change)]
        assert [change.timestamp for change in changes] == [made.timestamp]

    play(14, scenario)


@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("queue_bytes", [16 << 20, 20_000])
def test_each_change_includes_the_entity_as_of_that_change(nodes: int, queue_bytes: int) -> None:
    """This holds live and in catch-up, on any server, and when a few changes fill the queue."""
    limits = replace(SIM_CONFIG.limits, event_queue_bytes_max=queue_bytes)

    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        first = await create(world.nodes[0], n=0)
        await asyncio.sleep(0.5)
        live = asyncio.ensure_future(_read(world.nodes[-1], 44, entities=True))
        plain = asyncio.ensure_future(_read(world.nodes[-1], 44))
        await asyncio.sleep(0.5)
        ada = await create(world.nodes[0], n=1, text="x" * 3_000)
        bob = await create(world.nodes[0], n=2)
        await _link(world.nodes[0], ada, bob)
        for number in range(3, 42):
            await execute(world.nodes[0], UpdateNode(ada.digest, {"n": number}))
        await execute(world.nodes[0], DeleteNode(ada.digest, detach=True))
        later = [await _read(one, 44, entities=True, since=first.timestamp) for one in world.nodes]
        for events in (await live, *later):
            changes = [event for event in events if isinstance(event, Change)]
            entities = [change.entity for change in changes]
            versions = [entity and cid_text(entity.version) for entity in entities]
            assert versions == [change.version for change in changes]
            vertices = [entity for entity in entities if isinstance(entity, Vertex)]
            assert [one.properties["n"] for one in vertices] == list(range(1, 42))
            [link] = [entity for entity in entities if isinstance(entity, Edge)]
            assert (link.source, link.target) == (ada.digest, bob.digest)
        assert not any(event.record for event in await plain if isinstance(event, Change))

    play(20, scenario, nodes=nodes, config=replace(SIM_CONFIG, limits=limits))


def test_a_label_subscriber_sees_every_way_of_losing_the_label() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        hub, *things = [await create(world.nodes[0], n=number) for number in range(6)]
        for other in things[:4]:
            await _link(world.nodes[0], hub, other)
        await asyncio.sleep(0.5)
        live = asyncio.ensure_future(_read(world.nodes[2], 6, labels={"Thing"}))
        await asyncio.sleep(0.5)
        alone, batched, *both, relabelled = (
            UpdateNode(thing.digest, labels=("Other",)) for thing in things
        )
        gone = DeleteNode(relabelled.digest)
        detached = DeleteNode(hub.digest, detach=True)

        async def leave(cluster: KotobaCluster) -> Timestamp:
            first = await cluster.execute_operation(alone)
            await cluster.execute_batch([BatchOperation(batched)])
            await cluster.execute_transaction([BatchOperation(one) for one in both])
            await cluster.execute_transaction([BatchOperation(relabelled), BatchOperation(gone)])
            await cluster.execute_operation(detached)
            await cluster.execute_operation(DeleteNode(alone.digest))
            return first.timestamp - 1

        before = await world.nodes[0].ask(leave)
        changes = [event for event in await live if isinstance(event, Change)]
        updated, deleted = ("update_node", ("Other",), ("Thing",)), ("delete_node", ("Thing",), ())
        assert [(one.op, one.labels, one.lost_labels) for one in changes] == [
            *[updated] * 4,
            *[deleted] * 2,
        ]
        for node in world.nodes:
            again = await _read(node, 6, labels={"Thing"}, since=before)
            assert [event for event in again if isinstance(event, Change)] == changes

    play(19, scenario, config=replace(SIM_CONFIG, limits=HUB_LIMITS))


def test_a_leaderless_partition_stalls_the_feed_and_nothing_is_lost() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        resolved: list[Timestamp] = []
        changes: list[Timestamp] = []

        async def follow(cluster: KotobaCluster) -> None:
            async for event in cluster.subscribe_events({"Change"}):
                if isinstance(event, Resolved):
                    resolved.append(event.timestamp)
                elif isinstance(event, Change):
                    changes.append(event.timestamp)

        reader = world.nodes[0]
        following = asyncio.ensure_future(reader.ask(follow))
        await asyncio.sleep(2)
        assert len(resolved) >= 2, "where nothing changes, Resolved comes all the same"
        set_links(world, *world.nodes, cut=True)
        await asyncio.sleep(1)
        stuck = len(resolved)
        made = [await create(world.nodes[1], n=value) for value in range(5)]
        await asyncio.sleep(5)
        assert len(resolved) == stuck
        set_links(world, *world.nodes, cut=False)
        await world.until(lambda: len(changes) >= len(made), 20, "the feed goes on")
        assert changes == [one.timestamp for one in made]
        following.cancel()

    play(15, scenario)


def test_a_start_beyond_the_retention_period_is_refused() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        first = await create(world.nodes[0], n=1)
        await create(world.nodes[0], n=2)
        await asyncio.sleep(8)
        for node in world.nodes:
            with pytest.raises(HistoryCollected):
                await _read(node, 1, since=first.timestamp)
        with pytest.raises(InvalidRequest):
            await _read(world.nodes[0], 1, since=first.timestamp + (3_600_000 << 16))

    play(16, scenario, config=FORGETFUL)


@pytest.mark.parametrize("nodes", [3, 5])
def test_a_hub_that_is_deleted_with_its_edges_goes_to_live_readers_in_pieces(
    nodes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The deletion's changes share one timestamp and exceed the queue's capacity."""
    monkeypatch.setattr(feed, "UNIT_CHANGES", 16)
    monkeypatch.setattr(feed, "TIMESTAMP_CHANGES", 4)
    monkeypatch.setattr(feed, "SLICE_CHANGES", 8)
    few = replace(SIM_CONFIG, limits=replace(SIM_CONFIG.limits, event_queue_max=20))

    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        hub = await create(world.nodes[0], n=0)
        ends = [await create(world.nodes[0], n=value) for value in range(120)]
        for number, end in enumerate(ends):
            source, target = (hub, end) if number % 3 else (end, hub)
            await _link(world.nodes[0], source, target)
        await asyncio.sleep(0.5)
        live = asyncio.ensure_future(_read(world.nodes[-1], 123))
        await asyncio.sleep(0.5)
        before = await create(world.nodes[0], n=200)
        deleted = await execute(world.nodes[0], DeleteNode(hub.digest, detach=True))
        after = await create(world.nodes[0], n=201)
        events = await live
        changes = [event for event in events if isinstance(event, Change)]
        assert [change.timestamp for change in changes] == [
            before.timestamp,
            *[deleted.timestamp] * 121,
            after.timestamp,
        ]
        assert len({change.cid for change in changes[1:-1]}) == 121
        for node in world.nodes:
            again = await _read(node, 122, since=before.timestamp)
            assert [event for event in again if isinstance(event, Change)] == changes[1:]

    play(18, scenario, nodes=nodes, config=few)


def test_catch_up_handles_more_changes_at_one_timestamp_than_a_queue_holds() -> None:
    few = replace(SIM_CONFIG, limits=replace(SIM_CONFIG.limits, event_queue_max=20))

    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        first = await create(world.nodes[0], n=0)
        batch = [
            BatchOperation(CreateNode(labels=("Thing",), properties={"n": value}))
            for value in range(300)
        ]
        await world.nodes[0].ask(lambda cluster: cluster.execute_batch(batch))
        events = await _read(world.nodes[1], len(batch), since=first.timestamp)
        assert len(set(_cids(events))) == len(batch)

        async def sleep_over(cluster: KotobaCluster) -> Timestamp | None:
            subscription = cluster.subscribe_events({"Change"})
            async for event in subscription:
                if isinstance(event, Resolved):
                    break
            again = [
                BatchOperation(CreateNode(labels=("Thing",), properties={"n": value}))
                for value in range(300)
            ]
            await cluster.execute_batch(again)
            await asyncio.sleep(2)
            try:
                async for _ in subscription:
                    pass
            except SlowReader as slow:
                return slow.last_resolved
            finally:
                subscription.close()
            return None

        resume = await world.nodes[0].ask(sleep_over)
        assert resume is not None
        events = await _read(world.nodes[2], len(batch), since=resume)
        assert len(set(_cids(events))) == len(batch)

    play(17, scenario, config=few)
