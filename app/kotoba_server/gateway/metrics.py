"""Prometheus metrics of this server.

A request is counted with two dictionary lookups (0.5 µs). The histogram of prometheus-client takes
locks that a single thread does not need, so that library only renders the text.
``docs/operate/monitoring.md`` says which values to alert on.
"""

import math
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, get_args

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    InfoMetricFamily,
    Metric,
)

from cluster_core.common.reports.metrics import (
    BUCKETS_S,
    ColumnCacheMetrics,
    DatabaseMetrics,
    Durations,
    LockMetrics,
    MemoryMetrics,
    SearchMetrics,
    ServerMetrics,
)
from cluster_core.common.reports.status import (
    BackupJobStatus,
    ClusterStatus,
    DamageState,
    FollowStatus,
    HealthStatus,
    TaskStatus,
)

__all__ = ["DatabaseState", "Metrics"]


class DatabaseState(NamedTuple):
    """The state of the database at a scrape. A field is None if it is unavailable."""

    is_ready: bool
    health: HealthStatus | None = None
    status: ClusterStatus | None = None
    measures: ServerMetrics | None = None


class Metrics:
    """Counts requests by route, method and status, and their durations by route.

    Other metrics come from :class:`DatabaseState`. ``certificate_expires_at`` gives a Unix time, or
    None without a certificate.
    """

    def __init__(self, certificate_expires_at: Callable[[], float | None] = lambda: None) -> None:
        self._certificate_expires_at = certificate_expires_at
        self._requests: Counter[tuple[str, str, int]] = Counter()
        self._durations: dict[str, Durations] = {}
        self._process: CollectorRegistry = CollectorRegistry()
        ProcessCollector(registry=self._process)

    def observe(self, route: str, method: str, status: int, seconds: float) -> None:
        """Count one finished request. ``route`` is a template, never a path with a CID in it."""
        self._requests[route, method, status] += 1
        durations = self._durations.get(route)
        if durations is None:
            durations = self._durations[route] = Durations()
        durations.add(seconds)

    def text(self, database: DatabaseState) -> bytes:
        """Render all metrics in the Prometheus text format."""
        families = [*self._gateway_metrics(), *_server_metrics(database)]
        if database.status is not None:
            families += _cluster_metrics(
                database.status, _totals(database.status, database.measures)
            )
        if database.measures is not None:
            families += _work_metrics(database.measures)
        registry = CollectorRegistry(auto_describe=False)
        registry.register(_Families(families))
        return generate_latest(registry) + generate_latest(self._process)

    def _gateway_metrics(self) -> Iterator[Metric]:
        requests = CounterMetricFamily(
            "kotoba_http_requests",
            "Requests served by this server.",
            labels=("route", "method", "status"),
        )
        for (route, method, status), count in sorted(self._requests.items()):
            requests.add_metric((route, method, str(status)), count)
        yield requests
        yield _histogram(
            "kotoba_http_request_duration_seconds",
            "Time from the first byte of a request to the last byte of its response.",
            self._durations,
            label="route",
        )
        expires_at = self._certificate_expires_at()
        if expires_at is not None:
            yield _gauge(
                "kotoba_certificate_expiry_timestamp_seconds",
                "When the TLS certificate in use expires, in seconds since 1970.",
                expires_at,
            )


class _Families:
    """A collector of precomputed metric families."""

    def __init__(self, families: list[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterator[Metric]:
        return iter(self._families)


def _server_metrics(database: DatabaseState) -> Iterator[Metric]:
    yield _gauge("kotoba_ready", "1 if this server is ready, as in /readyz.", database.is_ready)
    if database.health is not None:
        yield _gauge(
            "kotoba_health_reasons",
            "Number of reasons why the cluster is unhealthy; /v1/health lists them.",
            len(database.health.reasons),
        )


def _totals(status: ClusterStatus, measures: ServerMetrics | None) -> DatabaseMetrics:
    """Return the totals over all databases; for a server that has not joined, its status."""
    if measures is not None and measures.databases is not None:
        return measures.databases
    own = next((node for node in status.membership.nodes if node.node_id == status.node_id), None)
    return DatabaseMetrics(
        total=1,
        opened=0,
        partitions=status.partitions,
        leads=own.leads if own else 0,
        replicas=own.replicas if own else 0,
        lag_ms=status.replication.replication_lag_ms,
        queued_operations=status.replication.total_queued_operations,
        operations_processed=status.replication.operations_processed,
    )


def _cluster_metrics(status: ClusterStatus, totals: DatabaseMetrics) -> Iterator[Metric]:
    members, partitions = status.membership, totals.partitions
    node = InfoMetricFamily("kotoba_node", "Name and version of this server.")
    node.add_metric((), {"node_id": status.node_id, "version": status.version})
    yield node
    yield _counter(
        "kotoba_operations_processed",
        "Operations that succeeded for clients of this server.",
        totals.operations_processed,
    )
    yield _gauge(
        "kotoba_operations_in_flight",
        "Operations in progress in partitions that this server leads.",
        totals.queued_operations,
    )
    yield _gauge("kotoba_databases", "Databases of the cluster.", totals.total)
    yield _gauge("kotoba_databases_open", "Databases that this server has opened.", totals.opened)
    yield _gauge("kotoba_partitions", "Partitions of all databases.", partitions.partition_count)
    yield _gauge("kotoba_partitions_led", "Partitions that this server leads.", totals.leads)
    yield _gauge(
        "kotoba_partitions_without_leader",
        "Partitions with no live leader known to this server; they accept no writes.",
        partitions.without_leader,
    )
    yield _gauge(
        "kotoba_partitions_under_replicated",
        "Partitions with fewer working voters than they should have, as far as this server knows.",
        partitions.under_replicated,
    )
    yield _gauge(
        "kotoba_partitions_moving",
        "Partitions with a move under way or planned.",
        partitions.moving,
    )
    yield _gauge("kotoba_replicas", "Replicas on this server.", totals.replicas)
    yield _gauge(
        "kotoba_meta_leader",
        "1 if this server leads the meta group (members, indexes and keys); else 0.",
        status.leader == status.node_id,
    )
    yield _gauges(
        "kotoba_cluster_nodes",
        "Members, by liveness state.",
        "state",
        {
            "active": members.active_nodes,
            "suspected": members.suspected_nodes,
            "failed": members.failed_nodes,
        },
    )
    yield _gauges(
        "kotoba_replication_lag_seconds",
        "Lag of a peer's slowest replica among the partitions that this server leads.",
        "peer",
        {peer: ms / 1_000 for peer, ms in sorted(totals.lag_ms.items())},
    )
    storage = status.storage
    yield _gauges(
        "kotoba_storage_state",
        "1 for the current state of this server's disk, else 0. Writes need the state ok.",
        "state",
        {state: storage.state == state for state in ("ok", "full", "failed")},
    )
    yield _gauge("kotoba_storage_bytes", "Size of the store on disk.", storage.disk_bytes)
    yield _gauge("kotoba_storage_free_bytes", "Free space on the disk.", storage.disk_free_bytes)
    yield _gauges(
        "kotoba_damaged_stores",
        "Damaged stores that this server knows of, by the state of their repair. A finished repair "
        "is counted for an hour.",
        "state",
        {
            state: sum(one.state == state for one in storage.damage)
            for state in get_args(DamageState)
        },
    )
    yield _counter(
        "kotoba_scrubbed_bytes", "Bytes verified by the background scrub.", storage.scrubbed_bytes
    )
    follow = status.follow
    yield _gauge(
        "kotoba_follow_lag_seconds",
        "Lag of this standby behind its primary; NaN during the initial copy, 0 if not a standby.",
        _standby_lag_s(follow),
    )
    yield _gauge(
        "kotoba_follow_unfenced",
        "1 while this cluster is promoted and the old primary is not yet fenced; else 0.",
        follow is not None and follow.state == "promoted",
    )
    yield _gauge(
        "kotoba_pinned_seconds",
        "Age of the oldest pin, or 0 without pins. At least this much history is kept.",
        max((pin.age_s for pin in status.pins), default=0),
    )


def _standby_lag_s(follow: FollowStatus | None) -> float:
    if follow is None or follow.state == "stopped":
        return 0
    return math.nan if follow.state == "copying" else (follow.lag_ms or 0) / 1000


def _work_metrics(measures: ServerMetrics) -> Iterator[Metric]:
    yield _gauges(
        "kotoba_refusing",
        "1 for each cause for which this server refuses clients, else 0.",
        "cause",
        dict(measures.refusals),
    )
    failures = CounterMetricFamily(
        "kotoba_operations_failed",
        "Operations that failed for clients of this server, by error code.",
        labels=("code",),
    )
    for code, count in sorted(measures.failures.items()):
        failures.add_metric((code,), count)
    yield failures
    yield _histogram(
        "kotoba_sync_duration_seconds",
        "Time to make the write-ahead log durable. Every write waits for it, at a majority.",
        {"": measures.syncs},
    )
    yield _histogram(
        "kotoba_flush_duration_seconds",
        "Time to write and apply pending log entries, which blocks the event loop.",
        {"": measures.flushes},
    )
    yield _histogram(
        "kotoba_tick_delay_seconds",
        "Delay of timer ticks, caused by a busy event loop or CPU.",
        {"": measures.delays},
    )
    yield _counter(
        "kotoba_leader_changes",
        "Elections and leader transfers that this server saw, in all partitions.",
        measures.leader_changes,
    )
    yield _gauge(
        "kotoba_peers_connected",
        "Members connected to this server.",
        measures.peers_connected,
    )
    yield _gauge(
        "kotoba_replicas_diverged",
        "Replicas in the cluster that failed a consistency check and are being rebuilt.",
        measures.replicas_diverged,
    )
    yield _gauge(
        "kotoba_clock_ahead_seconds",
        "Lower bound of how far this server's clock is ahead of its peers'; negative if behind.",
        measures.clock_ahead_ms / 1_000,
    )
    yield _gauge(
        "kotoba_event_subscribers", "Event subscribers on this server.", measures.subscribers
    )
    yield _counter(
        "kotoba_event_subscribers_dropped",
        "Event subscribers dropped for reading too slowly.",
        measures.subscribers_dropped,
    )
    yield _counter(
        "kotoba_cache_hits", "Records and adjacency lists read from the cache.", measures.cache_hits
    )
    yield _counter(
        "kotoba_cache_misses",
        "Records and adjacency lists read from the store.",
        measures.cache_misses,
    )
    yield _gauge(
        "kotoba_cache_bytes", "Size of the record cache; see cache_bytes_max.", measures.cache_bytes
    )
    yield _gauges(
        "kotoba_storage_memory_bytes",
        "Memory in the store's block cache and memtables.",
        "part",
        dict(measures.store_bytes),
    )
    yield from _lock_metrics(measures.locks)
    yield from _expiry_metrics(measures)
    yield from _memory_metrics(measures.memory)
    yield from _load_metrics(measures)
    yield from _column_cache_metrics(measures.columns)
    yield from _search_metrics(measures.search)
    yield from _backup_metrics(measures.backups)
    yield from _task_metrics(measures.tasks)


def _lock_metrics(locks: LockMetrics) -> Iterator[Metric]:
    yield _gauge(
        "kotoba_lock_waiters", "Transactions of this server that wait for a lock.", locks.waiting
    )
    yield _counter("kotoba_lock_waits", "Waits for a lock that have begun.", locks.waits)
    yield _counter(
        "kotoba_lock_wait_seconds", "Duration of the waits that have ended.", locks.waited_s
    )
    yield _counter(
        "kotoba_lock_deadlocks",
        "Transactions that failed or gave up their locks to end a deadlock.",
        locks.deadlocks,
    )
    yield _counter(
        "kotoba_lock_holders_passed",
        "Transactions that lost their locks to a waiter; see lock_waits.",
        locks.passed,
    )


def _expiry_metrics(server: ServerMetrics) -> Iterator[Metric]:
    yield _counter(
        "kotoba_expiry_deleted", "Elements that expiry policies deleted.", server.expiry.deleted
    )
    yield _gauge(
        "kotoba_expiry_overdue_seconds",
        "Time for which the oldest element that this server has yet to delete has been due.",
        max((policy.overdue_ms for policy in server.expiry_policies), default=0) / 1000,
    )
    yield _gauge(
        "kotoba_expiry_failing_policies",
        "Expiry policies whose last sweep failed, or skipped an element.",
        sum(policy.error is not None for policy in server.expiry_policies),
    )


def _load_metrics(server: ServerMetrics) -> Iterator[Metric]:
    rounds = server.snapshots
    for name, meaning, count in (
        ("rounds", "Snapshot rounds that this server has run.", rounds.rounds),
        ("refusals", "Those that another round or a write has refused.", rounds.refused),
        ("missed_grants", "Waits for another server's round that timed out.", rounds.missed_grants),
    ):
        yield _counter(f"kotoba_snapshot_{name}", meaning, count)
    for at, verb in enumerate(("running", "waiting")):
        meaning = f"Time that each kind of background work has spent {verb}."
        family = CounterMetricFamily(f"kotoba_background_{verb}_seconds", meaning, labels=("work",))
        for work, *seconds in server.background_s:
            family.add_metric((work,), seconds[at])
        yield family


def _memory_metrics(memory: MemoryMetrics) -> Iterator[Metric]:
    if memory.total_bytes is not None:
        yield _gauge(
            "kotoba_memory_budget_bytes",
            "The total of the memory budget; see memory_bytes_max.",
            memory.total_bytes,
        )
    yield _gauges(
        "kotoba_memory_reserved_bytes",
        "Memory that each share of the budget holds.",
        "share",
        dict(memory.used_bytes),
    )
    for name, meaning, counts in (
        ("kotoba_memory_refusals", "Work refused for lack of memory.", memory.refusals),
        ("kotoba_memory_evicted_bytes", "Memory that caches gave up.", memory.evicted_bytes),
    ):
        family = CounterMetricFamily(name, meaning, labels=("share",))
        for share, count in counts:
            family.add_metric((share,), count)
        yield family


def _column_cache_metrics(cache: ColumnCacheMetrics) -> Iterator[Metric]:
    yield _gauge(
        "kotoba_column_cache_bytes",
        "Size of the column cache; see column_cache_bytes_max.",
        cache.size_bytes,
    )
    yield _counter("kotoba_column_cache_hits", "Statements that read the column cache.", cache.hits)
    yield _counter(
        "kotoba_column_cache_misses",
        "Statements that read the store because the column cache could not serve them.",
        cache.misses,
    )
    yield _counter(
        "kotoba_column_cache_builds", "Completed builds of the column cache.", cache.builds
    )
    yield _counter(
        "kotoba_column_cache_reopenings", "Builds that opened the saved files.", cache.reopenings
    )
    yield _counter(
        "kotoba_column_cache_read_bytes", "Read from the column cache's files.", cache.read_bytes
    )
    yield _gauge(
        "kotoba_column_cache_too_small",
        "1 if a lack of memory or disk space for the column cache slows statements; else 0.",
        cache.is_too_large,
    )
    yield _gauge(
        "kotoba_column_cache_property_bytes",
        "Stored size of the entities whose properties are in the column cache.",
        cache.property_bytes,
    )
    yield _gauge(
        "kotoba_column_cache_sharded_databases",
        "Databases whose column cache has the properties of this server's replicas only.",
        cache.sharded,
    )
    for name, text, value in (
        ("gathered_rows", "Property values sent in response to gathers.", cache.gathered_rows),
        ("gathered_bytes", "Sent in response to gathers.", cache.gathered_bytes),
        ("fragment_rows", "Rows sent as the results of fragments.", cache.fragment_rows),
        ("fragment_bytes", "Sent as the results of fragments.", cache.fragment_bytes),
    ):
        yield _counter(f"kotoba_column_cache_{name}", text, value)


def _search_metrics(search: SearchMetrics) -> Iterator[Metric]:
    yield _gauge(
        "kotoba_search_index_bytes",
        "Size of the vector and full-text indexes; see search_index_bytes_max.",
        search.size_bytes,
    )
    yield _gauge(
        "kotoba_search_index_backlog", "Changes that search indexes have to merge.", search.backlog
    )
    yield _counter("kotoba_searches", "Vector and full-text searches.", search.searches)
    yield _counter(
        "kotoba_search_index_builds", "Search indexes built from the store.", search.builds
    )
    yield _gauge(
        "kotoba_search_indexes_too_large",
        "Search indexes that do not fit search_index_bytes_max.",
        search.too_large,
    )


def _task_metrics(tasks: Sequence[TaskStatus]) -> Iterator[Metric]:
    yield _gauges(
        "kotoba_task_failing",
        "1 for a background task that failed within the last minute, or fatally; else 0.",
        "task",
        {task.name: task.is_failing for task in tasks},
    )
    failures = CounterMetricFamily(
        "kotoba_task_failures", "Failures of a background task.", labels=("task",)
    )
    for task in tasks:
        failures.add_metric((task.name,), task.failures)
    yield failures


def _backup_metrics(jobs: Sequence[BackupJobStatus]) -> Iterator[Metric]:
    yield _gauges(
        "kotoba_backup_age_seconds",
        "Age of a job's newest backup, or of its first attempt if none has succeeded.",
        "backup",
        {job.id: job.unsaved_s(time.time()) for job in jobs if job.every_s or job.upto},
    )
    yield _gauges(
        "kotoba_backup_interval_seconds",
        "Interval of a scheduled backup job.",
        "backup",
        {job.id: job.every_s for job in jobs if job.every_s is not None},
    )
    yield _gauges(
        "kotoba_backup_failed",
        "1 if a job's last backup failed or had a checksum mismatch; else 0.",
        "backup",
        {job.id: job.has_failed or job.doubt is not None for job in jobs},
    )


def _gauge(name: str, documentation: str, value: float) -> Metric:
    return GaugeMetricFamily(name, documentation, value=value)


def _gauges(name: str, documentation: str, label: str, values: Mapping[str, float]) -> Metric:
    family = GaugeMetricFamily(name, documentation, labels=(label,))
    for value_of, value in values.items():
        family.add_metric((value_of,), value)
    return family


def _counter(name: str, documentation: str, value: float) -> Metric:
    return CounterMetricFamily(name, documentation, value=value)


def _histogram(
    name: str, documentation: str, measured: Mapping[str, Durations], *, label: str | None = None
) -> Metric:
    """Build a histogram family. Without ``label``, ``measured`` has one entry with any key."""
    family = HistogramMetricFamily(name, documentation, labels=(label,) if label else ())
    for value_of, durations in sorted(measured.items()):
        labels = (value_of,) if label else ()
        family.add_metric(labels, _cumulative(durations.counts), durations.sum_s)
    return family


def _cumulative(counts: Iterable[int]) -> list[tuple[str, float]]:
    buckets: list[tuple[str, float]] = []
    total = 0
    for bound, count in zip((*map(str, BUCKETS_S), "+Inf"), counts, strict=True):
        total += count
        buckets.append((bound, total))
    return buckets
