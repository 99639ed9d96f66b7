"""Reads that need no leader: at a timestamp that is closed where they are served.

A strong read asks the leaders for the present. A read that may be a little older, or is of the
past, is served at once by any node to whose replicas that time is closed
(``replication/closed_timestamps.py``): all versions at or below it are applied there, and no intent prepared
at or below it is undecided. So such a read is one snapshot, waits for nothing, and its answer says
how old it is at most. Where nothing suitable is closed, the leaders are asked.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from cluster_core.common.types import Consistency, Digest, Timestamp, group_of, id_of, partition_of
from cluster_core.coordinator.read.staleness import StalenessBound
from cluster_core.graph.entities import Entity
from cluster_core.graph.records import decode_record, is_named
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.host import ReplicationHost
from cluster_core.scan.host import ReadPoint

__all__ = ["FollowerReads", "Freshness"]


class Freshness(msgspec.Struct, frozen=True):
    """How new a read of the present has to be.

    ``session`` is the latest time of the client's own writes and reads; ``max_staleness_ms`` bounds
    how old the answer may be. Both bind whatever is weaker than ``strong``. ``in_pages``: there
    will be more of it, and all has to be of one snapshot; what a node has at hand is none.
    """

    consistency: Consistency = "strong"
    session: Timestamp | None = None
    max_staleness_ms: int | None = None
    in_pages: bool = False

    def oldest(self, staleness_bound: StalenessBound) -> Timestamp | None:
        """The lowest timestamp to serve at; 0: whatever there is, None: only the present."""
        if self.consistency == "strong":
            return None
        if self.consistency == "read_your_writes" and self.session is None:
            return None
        oldest = self.session or int(self.in_pages)
        if self.max_staleness_ms is not None:
            young_enough = staleness_bound.oldest_within(self.max_staleness_ms)
            if young_enough is None:
                return None
            oldest = max(oldest, young_enough, 1)
        return oldest


class FollowerReads:
    """See the module."""

    def __init__(
        self,
        host: ReplicationHost,
        closed: ClosedTimestamps,
        partition_count: int,
    ) -> None:
        self._host = host
        self._closed = closed
        self._partition_count = partition_count

    def at(self, timestamp: Timestamp, partitions: Sequence[int]) -> ReadPoint | None:
        """A moment of the past, if it is closed in all of ``partitions``."""
        return self._point(timestamp, partitions) if timestamp <= self._among(partitions) else None

    def newest(self, oldest: Timestamp, partitions: Sequence[int]) -> ReadPoint | None:
        """The newest snapshot that is closed in all of ``partitions``, if it is no older than
        ``oldest``, nor than what is kept: one partition may be without a leader for that long."""
        timestamp = self._among(partitions)
        oldest = max(oldest, 1, self._kept_since())
        return self._point(timestamp, partitions) if timestamp >= oldest else None

    def _among(self, partitions: Sequence[int]) -> Timestamp:
        return self._closed.among([group_of(partition) for partition in partitions])

    def _kept_since(self) -> Timestamp:
        """Of all partitions that have a replica here."""
        return max((replica.kept_since for replica in self._host.replicas.values()), default=0)

    def _point(self, timestamp: Timestamp, partitions: Sequence[int]) -> ReadPoint:
        """With the indexes of all, as a strong one: a replica that covers it now may be replaced by
        one that does not yet, before the query comes to it."""
        applied = {
            partition: self._closed.of(group_of(partition)).last_index for partition in partitions
        }
        return ReadPoint(timestamp, applied)

    def time_for(self, digest: Digest, oldest: Timestamp) -> Timestamp | None:
        """The newest time at which the partition that ``digest`` names can be read here, if it is
        no older than ``oldest``.

        Timestamps ascend along a log. So a replica that has applied a command at T lacks, of what
        is written at or below T, only what undecided intents will write; without any, it may serve
        T even if that is not closed yet.
        """
        group = group_of(partition_of(digest, self._partition_count))
        replica = self._host.replicas.get(group)
        if replica is None or replica.failed is not None or replica.mode.name == "restoring":
            return None
        timestamp = self._closed.of(group).timestamp
        if not replica.intents and replica.mode.name != "following":
            timestamp = max(timestamp, replica.applied_timestamp)
        return timestamp if timestamp >= oldest and timestamp >= replica.mode.begins else None

    def entity(self, digest: Digest, timestamp: Timestamp) -> tuple[Entity, Timestamp] | None:
        """The entity ``digest`` at a time of :meth:`time_for`, asked in this turn of the loop."""
        group = group_of(partition_of(digest, self._partition_count))
        found = self._host.record_cache.record(group, digest, timestamp)
        if found is None or not is_named(digest, found[1]):
            return None
        return decode_record(id_of(digest), *found), timestamp

    def complete_here(self) -> Timestamp:
        """Up to when what this node has now lacks nothing; 0 where nobody knows."""
        return self._among(range(self._partition_count))
