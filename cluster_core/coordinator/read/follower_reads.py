"""Follower reads: reads at a closed timestamp, which need no leader.

A read that tolerates staleness, or asks for the past, is served by any replica that has applied the
closed timestamp (``replication/closed_timestamps.py``). All versions at or below it are applied
there, and no intent prepared at or below it is undecided. Such a read sees one snapshot, never
waits, and reports a bound on its staleness. If no suitable timestamp is closed, the read goes to
the leaders.
"""

import asyncio
from math import inf
from typing import Final

import msgspec

from cluster_core.common.types import Consistency, Digest, Timestamp, id_of
from cluster_core.coordinator.read.staleness import StalenessBound
from cluster_core.graph.model.entities import Entity
from cluster_core.graph.model.records import decode_record, is_named
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.router import Router
from cluster_core.scan.host import ReadPoint

__all__ = ["FollowerReads", "Freshness"]

REUSE_S: Final = 0.05
"""The longest time for which a closed read point is reused, if no newer one appears. Until then
the GC threshold may pass it, or a replica be replaced, both of which a read notices."""


class Freshness(msgspec.Struct, frozen=True):
    """The freshness that a read requires.

    ``session`` is the latest timestamp of the client's own writes and reads, and
    ``max_staleness_ms`` bounds the age of the result. Both apply to every level below ``strong``.
    ``in_pages`` means that further pages must see the same snapshot, which a server's latest local
    state does not provide. ``through_alias`` means that the client has named an alias, whose last
    switch the read must not precede (``alias_floor.py``).
    """

    consistency: Consistency = "strong"
    session: Timestamp | None = None
    max_staleness_ms: int | None = None
    in_pages: bool = False
    through_alias: bool = False

    @property
    def is_strong(self) -> bool:
        """True also for ``read_your_writes`` without a session."""
        if self.consistency == "read_your_writes":
            return self.session is None
        return self.consistency == "strong"

    def oldest(self, staleness_bound: StalenessBound) -> Timestamp | None:
        """The lowest acceptable timestamp: 0 for any local state, None for a strong read."""
        if self.is_strong:
            return None
        oldest = self.session or int(self.in_pages)
        if self.max_staleness_ms is not None:
            young_enough = staleness_bound.oldest_within(self.max_staleness_ms)
            if young_enough is None:
                return None
            oldest = max(oldest, young_enough, 1)
        return oldest


class FollowerReads:
    """Finds closed timestamps at which this server can read without asking a leader."""

    def __init__(self, router: Router, closed: ClosedTimestamps) -> None:
        self._router = router
        self._closed = closed
        self._partitions = router.partitions
        self._groups = router.partitions.groups
        self._point = ReadPoint(0)
        self._laggard = self._groups[0]
        """A group whose closed timestamp was that of ``_point``, the lowest."""
        self._kept_since: Timestamp = 0
        """The oldest timestamp that all local replicas can read."""
        self._reused_until = -inf

    def at(self, timestamp: Timestamp) -> ReadPoint | None:
        """The read point at ``timestamp``, if that is closed in all partitions."""
        point = self._closed_point()
        return ReadPoint(timestamp, point.applied) if timestamp <= point.timestamp else None

    def newest(self, oldest: Timestamp) -> ReadPoint | None:
        """The newest read point that is closed in all partitions, unless it is too old.

        It must not precede ``oldest`` or the GC threshold, which it can if a partition has long
        been without a leader.
        """
        point = self._closed_point()
        return point if point.timestamp >= max(oldest, 1, self._kept_since) else None

    def _closed_point(self) -> ReadPoint:
        """The lowest closed timestamp of all partitions. It advances only with the laggard's.

        It has the index of every partition, as for a strong read: a replica that covers it now may
        be replaced by a lagging one before the query reaches it.
        """
        now = asyncio.get_running_loop().time()
        has_advanced = self._closed.of(self._laggard).timestamp != self._point.timestamp
        if has_advanced or now >= self._reused_until:
            points = list(map(self._closed.of, self._groups))
            lowest = min(points)
            applied = {
                partition: point.last_index
                for partition, point in enumerate(points, self._partitions.first)
            }
            self._point = ReadPoint(lowest.timestamp, applied)
            self._laggard = self._groups[points.index(lowest)]
            self._kept_since = self._router.kept_since()
            self._reused_until = now + REUSE_S
        return self._point

    def time_for(self, digest: Digest, oldest: Timestamp) -> Timestamp | None:
        """The newest locally readable timestamp in the partition of ``digest``, from ``oldest`` on.

        Timestamps ascend along a log. So a replica that has applied a command at T lacks only the
        writes of undecided intents at or below T. Without intents, it may serve T before T is
        closed.
        """
        group = self._partitions.group_of(digest)
        replica = self._router.replicas.get(group)
        if replica is None or replica.failed is not None or replica.mode.name == "restoring":
            return None
        timestamp = self._closed.of(group).timestamp
        if not replica.intents and replica.mode.name != "following":
            timestamp = max(timestamp, replica.applied_timestamp)
        return timestamp if timestamp >= oldest and timestamp >= replica.mode.begins else None

    def entity(self, digest: Digest, timestamp: Timestamp) -> tuple[Entity, Timestamp] | None:
        """Read an entity at a timestamp that :meth:`time_for` returned in this event-loop turn."""
        group = self._partitions.group_of(digest)
        found = self._router.host.record_cache.record(group, digest, timestamp)
        if found is None or not is_named(digest, found[1]):
            return None
        return decode_record(id_of(digest), *found), timestamp

    def complete_here(self) -> Timestamp:
        """The timestamp up to which the local state is complete; 0 if unknown."""
        return self._closed.among(self._groups)
