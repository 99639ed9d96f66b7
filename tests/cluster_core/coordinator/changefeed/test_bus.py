"""Tests of the event bus: filters, catch-up and slow subscribers."""

import asyncio

import pytest
from msgspec.structs import replace

from cluster_core.coordinator.changefeed.bus import EventBus, Subscription
from cluster_core.graph.model.events import (
    Change,
    ClusterEvent,
    Event,
    EventType,
    Resolved,
    SlowReader,
)

BYTES = 10_000

FAILED = ClusterEvent(type=EventType.NODE_FAILED, node_id="node3", at="", id="e1")


def change(timestamp: int, *, partition: int = 0, label: str = "Person") -> Change:
    return Change(
        op="create_node",
        cid=f"cid{timestamp}",
        version=None,
        partition=partition,
        timestamp=timestamp,
        labels=(label,),
    )


def resolved(timestamp: int) -> Resolved:
    return Resolved(timestamp=timestamp)


@pytest.fixture
def bus() -> EventBus:
    return EventBus(4, BYTES)


async def events_of(subscription: Subscription) -> list[Event]:
    subscription.close()
    return [event async for event in subscription]


async def test_a_subscription_starts_at_the_current_position(bus: EventBus) -> None:
    first = bus.subscribe()
    bus.resolved = 10
    bus.publish_changes([change(11)], 12)
    second = bus.subscribe()
    bus.publish_changes([change(13)], 14)
    assert await events_of(first) == [change(11), change(13)]
    assert await events_of(second) == [resolved(12), change(13)]


async def test_catching_up_neither_repeats_nor_misses_a_change() -> None:
    bus = EventBus(10, BYTES)
    bus.subscribe()
    bus.resolved = 10
    late = bus.subscribe(since=5)
    assert bus.behind == [late]
    bus.publish_changes([change(11)], 12)
    late.catch_up([change(7)], 9)
    late.catch_up([change(11)], 12)
    late.join()
    bus.publish_changes([change(13)], 14)
    expected = [change(7), resolved(9), change(11), resolved(12), change(13)]
    assert [await anext(late) for _ in expected] == expected


async def test_a_since_ahead_of_the_bus_skips_earlier_changes(bus: EventBus) -> None:
    bus.subscribe()
    bus.resolved = 10
    ahead = bus.subscribe(since=12)
    ahead.join()
    bus.publish_changes([change(11), change(13)], 14)
    assert await events_of(ahead) == [change(13)]


async def test_cluster_events_do_not_wait_for_catch_up(bus: EventBus) -> None:
    late = bus.subscribe(since=5)
    bus.publish(FAILED)
    assert await events_of(late) == [FAILED]


async def test_resolved_events_go_only_to_change_subscribers(bus: EventBus) -> None:
    changes = bus.subscribe({"Change"}, labels={"Person"}, partitions={1})
    others = bus.subscribe({"NodeFailed"})
    for event in (change(1, partition=1), change(2), change(3, partition=1, label="X")):
        bus.publish(event)
    bus.publish(resolved(3))
    bus.publish(FAILED)
    assert await events_of(changes) == [change(1, partition=1), resolved(3)]
    assert await events_of(others) == [FAILED]
    assert bus.change_listeners == 0


async def test_a_label_subscriber_sees_nodes_lose_the_label(bus: EventBus) -> None:
    follower = bus.subscribe({"Change"}, labels={"Person"})
    leaves = replace(change(1, label="Robot"), lost_labels=("Person",))
    for event in (leaves, change(2, label="Robot")):
        bus.publish(event)
    assert await events_of(follower) == [leaves]


async def test_a_slow_reader_is_told_its_resume_position(bus: EventBus) -> None:
    slow = bus.subscribe()
    bus.publish(resolved(1))
    assert await anext(slow) == resolved(1)
    for timestamp in range(2, 8):
        bus.publish(change(timestamp))
    with pytest.raises(SlowReader) as dropped:
        await anext(slow)
    assert dropped.value.last_resolved == 1


async def test_catch_up_applies_backpressure_and_can_exceed_the_queue_size(
    bus: EventBus,
) -> None:
    late = bus.subscribe(since=0)
    late.catch_up([change(7) for _ in range(20)], 7)
    waiting = asyncio.ensure_future(late.room())
    await asyncio.sleep(0)
    assert not waiting.done()
    for _ in range(19):
        await anext(late)
    await waiting
    assert late.open


async def test_changes_too_large_to_publish_put_all_subscribers_into_catch_up() -> None:
    bus = EventBus(10, BYTES)
    live, ahead, other = bus.subscribe(), bus.subscribe(since=30), bus.subscribe({"NodeFailed"})
    bus.resolved = 10
    bus.publish_changes([change(11)], 12)
    assert bus.fall_behind(20) == [live]
    assert live.behind == 12
    bus.publish_changes([change(21)], 22)
    late = bus.subscribe()
    live.catch_up([change(20)] * 3)
    live.catch_up([change(20)], 20)
    live.catch_up([change(21)], 22)
    live.join()
    bus.publish_changes([change(23)], 24)
    expected = [change(11), *[change(20)] * 4, resolved(20), change(21), resolved(22), change(23)]
    assert await events_of(live) == expected
    assert await events_of(late) == [resolved(22), change(23)]
    assert await events_of(ahead) == await events_of(other) == []


async def test_a_subscriber_that_joined_ahead_falls_back_to_its_own_position() -> None:
    bus = EventBus(10, BYTES)
    bus.subscribe()
    bus.resolved = 10
    ahead = bus.subscribe(since=15)
    ahead.join()
    bus.fall_behind(20)
    assert ahead.behind == 15


async def test_a_departed_reader_blocks_nothing(bus: EventBus) -> None:
    late = bus.subscribe(since=0)
    late.catch_up([change(7) for _ in range(20)], 7)
    waiting = asyncio.ensure_future(late.room())
    await asyncio.sleep(0)
    late.close()
    await asyncio.wait_for(waiting, 1)
    assert bus.behind == []


async def test_an_error_follows_the_events_already_queued(bus: EventBus) -> None:
    broken, other = bus.subscribe(), bus.subscribe({"NodeFailed"})
    bus.resolved = 1
    bus.publish(change(2))
    bus.fail_changes(KeyError("gone"))
    assert await anext(broken) == change(2)
    with pytest.raises(KeyError):
        await anext(broken)
    bus.publish(FAILED)
    assert await events_of(other) == [FAILED]
    assert bus.resolved is None


async def test_a_queue_is_also_bounded_in_bytes() -> None:
    bus = EventBus(100, BYTES)
    slow, quick = bus.subscribe(), bus.subscribe()
    bus.resolved = 10
    for timestamp in range(11, 17):
        bus.publish_changes([change(timestamp, label="x" * 2_000)], timestamp)
        assert await anext(quick) == change(timestamp, label="x" * 2_000)
    with pytest.raises(SlowReader):
        await anext(slow)


async def test_catching_up_also_respects_the_byte_limit() -> None:
    bus = EventBus(100, BYTES)
    late = bus.subscribe(since=5)
    late.catch_up([change(n, label="x" * 2_000) for n in (6, 7, 8)])
    waiting = asyncio.ensure_future(late.room())
    await asyncio.sleep(0)
    assert not waiting.done()
    await anext(late)
    async with asyncio.timeout(5):
        await waiting
