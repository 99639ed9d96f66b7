"""Server metrics: latency histograms and counters for monitoring."""

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.reports.status import BackupJobStatus, PartitionsStatus, TaskStatus

__all__ = [
    "BUCKETS_S",
    "ColumnCacheMetrics",
    "DatabaseMetrics",
    "Durations",
    "ExpiryMetrics",
    "ExpiryStatus",
    "LockMetrics",
    "MemoryMetrics",
    "SearchMetrics",
    "ServerMetrics",
    "SnapshotMetrics",
]

BUCKETS_S: Final = (0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0)
"""Bucket bounds, from an in-memory response or a fast fsync to the default write timeout."""


class Durations:
    """Latency histogram. Recording a value takes 0.2 us."""

    __slots__ = ("counts", "sum_s")

    def __init__(self) -> None:
        self.counts = [0] * (len(BUCKETS_S) + 1)
        """The count of each bucket, not cumulative. The last is for values above all bounds."""
        self.sum_s = 0.0

    def add(self, seconds: float) -> None:
        self.counts[bisect_left(BUCKETS_S, seconds)] += 1
        self.sum_s += seconds


@dataclass(slots=True)
class ColumnCacheMetrics:
    """The state and the counters of the column cache."""

    size_bytes: int = 0
    hits: int = 0
    """Statements that read the cache."""
    misses: int = 0
    """Statements that wanted to, and read the store instead."""
    builds: int = 0
    is_too_large: bool = False
    """A lack of memory or of disk space for the cache has recently slowed statements down."""
    reopenings: int = 0
    """The builds that opened saved files."""
    read_bytes: int = 0
    lacks_disk: bool = False
    """The latest cause of :attr:`is_too_large` was the disk."""
    property_bytes: int = 0
    """The stored size of the entities whose properties the caches have."""
    sharded: int = 0
    """The number of databases whose cache has the properties of only some partitions."""
    gathered_rows: int = 0
    gathered_bytes: int = 0
    """The rows and the bytes that this server has sent in response to gathers."""
    fragment_rows: int = 0
    fragment_bytes: int = 0
    """The same for fragments."""


@dataclass(slots=True)
class SearchMetrics:
    """The state and the counters of the vector and full-text indexes."""

    size_bytes: int = 0
    searches: int = 0
    builds: int = 0
    """Builds from the store, including those for one old snapshot."""
    too_large: int = 0
    """The number of indexes that do not fit the budget."""
    backlog: int = 0
    """The changes that background maintenance has yet to process."""


@dataclass(slots=True)
class LockMetrics:
    """The lock waits of the transactions that this server coordinates."""

    waiting: int = 0
    waits: int = 0
    waited_s: float = 0.0
    """The total of the waits that have ended."""
    deadlocks: int = 0
    passed: int = 0
    """Transactions that lost their locks to a waiter."""

    def begin_wait(self) -> None:
        self.waiting += 1
        self.waits += 1

    def end_wait(self, waited_s: float) -> None:
        self.waiting -= 1
        self.waited_s += waited_s


@dataclass(slots=True)
class ExpiryMetrics:
    """The work of this server's sweepers, in all databases."""

    deleted: int = 0


class ExpiryStatus(msgspec.Struct, array_like=True):
    """The progress of an expiry policy, since its server began to sweep the database."""

    database: str = ""
    name: str = ""
    last_run_ms: int | None = None
    deleted: int = 0
    overdue_ms: int = 0
    """The time for which the oldest remaining element had been due when it was last read."""
    is_behind: bool = False
    error: str | None = None
    warning: str | None = None
    """Set while numbers are spared as probable seconds. It quotes no data."""
    never_due: str | None = None
    """Set while some values have a type that the policy does not cover. It quotes no data."""


@dataclass(slots=True)
class SnapshotMetrics:
    """The snapshot rounds that this server has run, and the grants that it has missed."""

    rounds: int = 0
    refused: int = 0
    missed_grants: int = 0


class MemoryMetrics(NamedTuple):
    """The total of the memory budget, if it has one, and figures by share."""

    total_bytes: int | None = None
    used_bytes: Sequence[tuple[str, int]] = ()
    refusals: Sequence[tuple[str, int]] = ()
    evicted_bytes: Sequence[tuple[str, int]] = ()
    """What each cache has given up for other shares."""


class DatabaseMetrics(NamedTuple):
    """Totals over all databases. There are no figures for each, since there may be a thousand."""

    total: int
    opened: int
    partitions: PartitionsStatus
    leads: int
    replicas: int
    """The partitions that this server leads, and those that it holds."""
    lag_ms: Mapping[str, float]
    queued_operations: int
    operations_processed: int


class ServerMetrics(NamedTuple):
    """A snapshot of one server's metrics. Counters start with the process."""

    syncs: Durations
    """Syncs of the write-ahead log."""
    flushes: Durations
    """Event-loop turns that write and apply log entries; they block all other work."""
    delays: Durations
    """Event-loop lag: how late the Raft ticks fire."""
    failures: Mapping[str, int]
    """Failed operations by error code."""
    leader_changes: int
    peers_connected: int
    replicas_diverged: int
    clock_ahead_ms: float
    """Lower bound of the offset from the peers' median clock; negative if this one is behind."""
    subscribers: int
    subscribers_dropped: int
    """Subscribers that were disconnected for being too slow."""
    cache_hits: int
    cache_misses: int
    """Records and adjacency lists that had to be read from the store."""
    cache_bytes: int
    backups: Sequence[BackupJobStatus] = ()
    tasks: Sequence[TaskStatus] = ()
    columns: ColumnCacheMetrics = ColumnCacheMetrics()
    search: SearchMetrics = SearchMetrics()
    memory: MemoryMetrics = MemoryMetrics()
    databases: DatabaseMetrics | None = None
    locks: LockMetrics = LockMetrics()
    store_bytes: tuple[tuple[str, int], ...] = ()
    """The memory of the store's caches and buffers, by name."""
    snapshots: SnapshotMetrics = SnapshotMetrics()
    background_s: Sequence[tuple[str, float, float]] = ()
    """Each kind of background work, with the time that it has run and that it has waited."""
    expiry: ExpiryMetrics = ExpiryMetrics()
    expiry_policies: Sequence[ExpiryStatus] = ()
    """The policies of the databases that this server sweeps."""
    refusals: Sequence[tuple[str, bool]] = ()
    """Each cause for which a server may refuse clients, and whether it applies."""
