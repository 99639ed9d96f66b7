"""Event bus: delivers cluster events and changefeed changes to this server's subscribers.

Changes come from ``feed.py``, complete and in timestamp order. A subscription that starts in the
past is *behind*: the changefeed sends it the missed changes at its own pace, and it then joins the
live stream.

Publishing never waits. A subscriber that cannot keep up is dropped, so it cannot slow the server.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Collection
from typing import Final

import msgspec

from cluster_core.common.types import Timestamp
from cluster_core.graph.model.events import Change, ClusterEvent, Event, Resolved, SlowReader

__all__ = ["EventBus", "Subscription"]

EVENT_BYTES: Final = 500
"""The approximate size of an event without its labels and its record."""


class Subscription:
    """An ordered, bounded queue of events. Iterating raises SlowReader after an overflow."""

    def __init__(
        self,
        wanted: Callable[[Event], bool],
        queue_max: int,
        bytes_max: int,
        on_close: Callable[[Subscription], None],
        on_overflow: Callable[[], None],
        *,
        changes: bool,
        entities: bool,
        since: Timestamp | None,
    ) -> None:
        self.changes = changes
        self.entities = entities
        """True if its changes include their records."""
        self.wants = wanted
        self.behind = since
        """During catch-up, the timestamp up to which it has all changes. It gets no live ones."""
        self._joined_at: Timestamp = 0
        self._queue: deque[Event] = deque()
        self._queue_max = queue_max
        self._bytes = 0
        self._bytes_max = bytes_max
        self._on_close = on_close
        self._on_overflow = on_overflow
        self._overflowed = False
        self._closed = False
        self._error: Exception | None = None
        self._last_resolved: Timestamp | None = None
        self._waiter: asyncio.Future[None] | None = None
        self._room: asyncio.Future[None] | None = None

    @property
    def open(self) -> bool:
        """True unless it is closed, has overflowed or has failed."""
        return not (self._closed or self._overflowed or self._error)

    def give(self, event: Event) -> None:
        """Queue a live event, except a change that catch-up delivers instead."""
        if not isinstance(event, ClusterEvent) and (
            self.behind is not None or event.timestamp <= self._joined_at
        ):
            return
        self._put(event)

    def _put(self, event: Event) -> None:
        if not self.open or not self.wants(event):
            return
        size = _size_of(event)
        if len(self._queue) >= self._queue_max or self._bytes + size > self._bytes_max:
            self._overflowed = True
            self._on_overflow()
            self._queue.clear()
        else:
            self._queue.append(event)
            self._bytes += size
        self._wake()

    # Catch-up, driven by the changefeed.

    async def room(self) -> None:
        """Wait until half of the queue is free, or the subscription has ended."""
        while self.open and (
            len(self._queue) > self._queue_max // 2 or self._bytes > self._bytes_max // 2
        ):
            self._room = asyncio.get_running_loop().create_future()
            await self._room

    def catch_up(self, changes: list[Change], reached: Timestamp | None = None) -> None:
        """Queue the next missed changes. With ``reached``, they are complete up to that timestamp.

        The queue bound is not checked, so a caller with many changes must wait for :meth:`room`.
        """
        assert self.behind is not None
        events: list[Event] = [change for change in changes if self.wants(change)]
        if reached is not None:
            assert self.behind < reached
            events.append(Resolved(timestamp=reached))
            self.behind = reached
        self._queue += events
        self._bytes += sum(map(_size_of, events))
        self._wake()

    def fall_behind(self, resolved: Timestamp) -> None:
        """Leave the live stream, to catch up from ``resolved``."""
        assert self.behind is None
        self.behind = max(resolved, self._joined_at)

    def join(self) -> None:
        """Join the live stream. The subscription must have all changes published so far."""
        assert self.behind is not None
        self._joined_at, self.behind = self.behind, None

    def fail(self, error: Exception) -> None:
        """Raise ``error`` to the subscriber after the queued events."""
        self._error = error
        self._wake()

    # Reading.

    def __aiter__(self) -> AsyncIterator[Event]:
        return self

    async def __anext__(self) -> Event:
        while True:
            if self._overflowed:
                raise SlowReader(self._last_resolved)
            if self._queue:
                event = self._queue.popleft()
                self._bytes -= _size_of(event)
                if isinstance(event, Resolved):
                    self._last_resolved = event.timestamp
                self._make_room()
                return event
            if self._error is not None:
                raise self._error
            if self._closed:
                raise StopAsyncIteration
            self._waiter = asyncio.get_running_loop().create_future()
            await self._waiter

    def close(self) -> None:
        """End the subscription after the queued events."""
        if not self._closed:
            self._closed = True
            self._on_close(self)
            self._wake()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
        if not self.open:
            self._make_room()

    def _make_room(self) -> None:
        if self._room is not None and not self._room.done():
            self._room.set_result(None)


class EventBus:
    """The subscriptions to one database on one server, and the fan-out of events to them."""

    def __init__(self, queue_max: int, bytes_max: int) -> None:
        self._queue_max = queue_max
        self._bytes_max = bytes_max
        self._subscriptions: dict[Subscription, None] = {}
        self.change_listeners = 0
        """The number of subscribers to changes. Without any, no changes are read."""
        self.entity_listeners = 0
        """The number of those that also want the records."""
        self.dropped = 0
        """The number of subscribers dropped for being too slow."""
        self._listened = asyncio.Event()
        self.resolved: Timestamp | None = None
        """The resolved timestamp: all changes up to it are published. None without subscribers."""

    @property
    def subscribers(self) -> int:
        return len(self._subscriptions)

    async def listened(self) -> None:
        """Wait until there is a subscriber to changes."""
        await self._listened.wait()

    def publish(self, event: Event) -> None:
        for subscription in list(self._subscriptions):
            subscription.give(event)

    def publish_changes(self, changes: list[Change], reached: Timestamp) -> None:
        """Publish all changes after :attr:`resolved` up to ``reached``.

        This is atomic, so no subscriber joins midway. The changes must carry their records if any
        subscriber wants them.
        """
        assert self.resolved is not None
        assert self.resolved <= reached
        for change in changes:
            plain = msgspec.structs.replace(change, record=b"") if change.record else change
            for subscription in list(self._subscriptions):
                subscription.give(change if subscription.entities else plain)
        self.resolved = reached

    def fall_behind(self, reached: Timestamp) -> list[Subscription]:
        """Advance :attr:`resolved` to ``reached`` without publishing.

        Returns the live subscriptions, which now have to catch up individually.
        """
        assert self.resolved is not None
        assert self.resolved < reached
        fallen = [
            one for one in self._subscriptions if one.changes and one.behind is None and one.open
        ]
        for subscription in fallen:
            subscription.fall_behind(self.resolved)
        self.resolved = reached
        return fallen

    def subscribe(
        self,
        types: Collection[str] | None = None,
        *,
        labels: Collection[str] | None = None,
        partitions: Collection[int] | None = None,
        changes: bool = True,
        entities: bool = False,
        since: Timestamp | None = None,
    ) -> Subscription:
        """Subscribe to the event ``types``, including ``Change`` and ``Resolved``; None for all.

        ``labels`` and ``partitions`` filter the changes; a label that a vertex loses also matches.
        With ``entities``, changes include their records. With ``since``, they start after that
        timestamp. Change implies Resolved, which a subscriber needs to track its position.
        """
        changes = changes and (types is None or "Change" in types or "Resolved" in types)

        def wanted(event: Event) -> bool:
            if isinstance(event, ClusterEvent):
                return types is None or event.type in types
            if isinstance(event, Resolved):
                return changes
            of_a_type = types is None or "Change" in types
            return changes and of_a_type and _is_of(event, labels, partitions)

        subscription = Subscription(
            wanted,
            self._queue_max,
            self._bytes_max,
            self._forget,
            self._note_dropped,
            changes=changes,
            entities=changes and entities,
            since=since if changes else None,
        )
        self._subscriptions[subscription] = None
        self.change_listeners += changes
        self.entity_listeners += subscription.entities
        if changes:
            self._listened.set()
        if self.resolved is not None:
            subscription.give(Resolved(timestamp=self.resolved))  # its starting position
        return subscription

    def _note_dropped(self) -> None:
        self.dropped += 1

    def _forget(self, subscription: Subscription) -> None:
        del self._subscriptions[subscription]
        self.change_listeners -= subscription.changes
        self.entity_listeners -= subscription.entities
        if not self.change_listeners:
            self._listened.clear()
            self.resolved = None

    @property
    def behind(self) -> list[Subscription]:
        """The subscriptions that have to catch up."""
        return [one for one in self._subscriptions if one.behind is not None and one.open]

    def fail_changes(self, error: Exception) -> None:
        """Fail all subscriptions to changes, because the next changes are no longer available."""
        for subscription in list(self._subscriptions):
            if subscription.changes:
                subscription.fail(error)
        self.resolved = None

    def close(self, error: Exception | None = None) -> None:
        """End all subscriptions. They raise ``error``, if given, after their queued events."""
        for subscription in list(self._subscriptions):
            if error is not None:
                subscription.fail(error)
            subscription.close()


def _size_of(event: Event) -> int:
    if not isinstance(event, Change):
        return EVENT_BYTES
    size = EVENT_BYTES + len(event.record)
    if event.labels or event.lost_labels:
        size += sum(map(len, event.labels)) + sum(map(len, event.lost_labels))
    return size


def _is_of(
    change: Change, labels: Collection[str] | None, partitions: Collection[int] | None
) -> bool:
    if partitions is not None and change.partition not in partitions:
        return False
    if labels is None:
        return True
    return change.label in labels or any(
        label in labels for label in (*change.labels, *change.lost_labels)
    )
