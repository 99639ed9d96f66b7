"""What a node measures of itself, for whoever draws curves of it and wants to be woken up."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from cluster_core.common.status import BackupJobStatus, TaskStatus

__all__ = ["BUCKETS_S", "Durations", "ServerMetrics"]

BUCKETS_S: Final = (0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0)
"""From an in-memory answer, or a sync of a fast disk, to the default time-out of a write."""


class Durations:
    """How often something took how long. Adding to it takes 0.2 us."""

    __slots__ = ("counts", "sum_s")

    def __init__(self) -> None:
        self.counts = [0] * (len(BUCKETS_S) + 1)
        """Up to each bound, beyond the one before it; the last is beyond all bounds."""
        self.sum_s = 0.0

    def add(self, seconds: float) -> None:
        self.counts[bisect_left(BUCKETS_S, seconds)] += 1
        self.sum_s += seconds


class ServerMetrics(NamedTuple):
    """Counts are since the start of the process."""

    syncs: Durations
    """Of the write-ahead log."""
    flushes: Durations
    """Turns in which log entries are written and applied; nothing else happens meanwhile."""
    delays: Durations
    """Of ticks: for so long something else held up the event loop."""
    failures: Mapping[str, int]
    """Operations that failed, by the codes of their errors."""
    leader_changes: int
    peers_connected: int
    replicas_diverged: int
    clock_ahead_ms: float
    """Of the peers' median, at least; negative when it is behind."""
    subscribers: int
    subscribers_dropped: int
    """They did not keep up."""
    cache_hits: int
    cache_misses: int
    """Records and lists of edges for which the store was asked."""
    cache_bytes: int
    backups: Sequence[BackupJobStatus] = ()
    tasks: Sequence[TaskStatus] = ()
