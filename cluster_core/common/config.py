"""Configuration: every tunable value of the core, with its default and the reason for it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, Literal

from cluster_core.common.types import VIRTUAL_NODES_MAX
from cluster_core.errors import InvalidRequest

__all__ = [
    "CYPHER_LIMITS",
    "INDEXES_CEILING",
    "BackupConfig",
    "ClusterConfig",
    "ImportConfig",
    "KeyConfig",
    "LimitConfig",
    "MembershipConfig",
    "RaftConfig",
    "ReplicationConfig",
    "StorageConfig",
]

INDEXES_CEILING: Final = 20_000
"""The highest ``indexes_max``. A new leader loads its partition's definitions in one turn."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftConfig:
    """Timing and flow control of every Raft group. Times count in ticks of ``tick_ms``."""

    tick_ms: int = 100
    heartbeat_ticks: int = 1
    election_ticks: int = 10
    """Election timeout: a follower campaigns after 10 to 20 ticks of silence, as in etcd."""
    failover_delay_ms: int = 60
    """The duration of a campaign on a busy machine. After a broken stream, the second candidate of
    a group waits twice this long for the first.
    """
    append_bytes_max: int = 1 << 20
    inflight_messages_max: int = 256
    inflight_bytes_max: int = 8 << 20
    uncommitted_bytes_max: int = 16 << 20
    """Proposals of one group beyond this are refused as overloaded."""
    apply_bytes_max: int = 4 << 20
    """Committed entries applied in one step, so that a restart does not read a whole log at
    once.
    """
    log_keep_bytes: int = 512 << 10
    """Log kept for lagging followers; on a server with much data, all logs together keep an eighth
    of the data size. With 64 partitions this covers about 13 s at 4,000 edges/s. A follower that is
    further behind gets a snapshot, which is small if there is little data.
    """
    log_bytes_max: int = 32 << 20
    """A log larger than this, and than its share of half the data size, is truncated even if a live
    follower still needs it. That follower gets a snapshot.
    """
    log_cache_bytes_max: int = 256 << 10
    """Persisted and applied entries of one group that stay in memory for lagging followers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MembershipConfig:
    """Failure detection. It informs status and events; it never moves data by itself."""

    suspect_after_ms: int = 1_000
    """Silence after which a server is suspected."""
    failure_timeout_ms: int = 15_000
    """Silence after which a server counts as failed. Re-replication starts much later, after
    ``node_failure_timeout_ms``.
    """
    forming_retry_ms: int = 100
    heartbeat_interval_ms: int = 250
    """Has no effect in any release: heartbeats follow ``RaftConfig.tick_ms``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationConfig:
    """Settings of transactions, clocks, snapshots and replica maintenance."""

    coordinator_silence_ms: int = 1_000
    """How long an intent's coordinator may be silent before transaction recovery takes over."""
    sweep_interval_ms: int = 500
    dedupe_retention_ms: int = 3_600_000
    history_retention_ms: int = 86_400_000
    """How long old versions, tombstones and change feed entries are kept: a day."""
    dedupe_entries_max: int = 100_000
    """Idempotency records per partition. At the limit, a principal that holds an equal share or
    more is refused as overloaded.
    """
    transaction_horizon_ms: int = 600_000
    """Older transactions may not prepare or stage, so records of refusals can be discarded."""
    clock_ceiling_ahead_ms: int = 3_000
    """The clock's ceiling is persisted this far ahead, so that it seldom costs a sync."""
    clock_offset_ms_max: int = 500
    snapshot_chunk_bytes: int = 256 << 10
    """Snapshot data that sender and receiver hold in memory; a chunk takes each of them 2 ms."""
    snapshot_bytes_per_s: int = 64 << 20
    """Total rate at which a server receives snapshots: about half of what a core can handle."""
    node_failure_timeout_ms: int = 300_000
    """Silence after which a server's replicas are re-replicated, if there are spare servers. It is
    longer than a reboot, because copying the data costs more than waiting.
    """
    consistency_check_interval_ms: int = 300_000
    """Interval between consistency checks of a partition's replicas."""
    consistency_check_share: float = 0.01
    """Share of a core that consistency checks may use: about 5,000 pairs/s."""
    moves_max: int = 8
    """Partitions that the rebalancer moves at a time."""
    snapshots_incoming_max: int = 2
    """Snapshots that a server receives concurrently; further senders retry."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageConfig:
    """Settings of this server's store and cache."""

    reserve_bytes: int = 256 << 20
    """Disk space reserved for the database's own bookkeeping, at most a sixteenth of the disk.
    Client writes are refused once it is in use. It is four memtables, because neither a flush nor
    opening the store may fail for lack of space.
    """
    cache_bytes_max: int = 64 << 20
    """Size of the record cache (``storage/cache.py``): about 80,000 adjacency lists of ten edges. 0
    disables it.
    """
    column_cache_bytes_max: int = 1 << 30
    """Size of the column cache (``columns/``), which serves Cypher reads. 0 disables it."""
    search_index_bytes_max: int = 1 << 30
    """Memory for all vector and full-text indexes (``search/``). One that does not fit fails."""
    reopen_after_ms: int = 500
    """Delay between attempts to reopen the store after a full disk; backs off to ten times."""
    scrub_bytes_per_s: int = 8 << 20
    """Rate at which the background scrub verifies the store's files, about 1 % of a core; 0 turns
    it off. It pauses for ``consistency_check_interval_ms`` between passes."""


CYPHER_LIMITS: Final = {
    "cypher_timeout_ms": ("timeout_ms", 60_000),
    "cypher_timeout_ms_max": ("timeout_ms_max", 3_600_000),
    "statement_bytes_max": ("body_bytes_max", 256 << 20),
    "cypher_body_bytes_max": ("body_bytes_max", 128 << 20),
}
"""Limits that replace a general limit for Cypher, each with that limit and its own default. A
configuration that sets only the general limit applies it to Cypher too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LimitConfig:
    """Limits on requests. Each has its own error message."""

    body_bytes_max: int = 16 << 20
    cypher_body_bytes_max: int = 0
    """0 stands for the default in :data:`CYPHER_LIMITS`: 4,000 embeddings of 1,536 floats."""
    cypher_parameter_bytes_max: int = 512 << 20
    """Memory for the large Cypher requests of this server, as received and as decoded."""
    entity_bytes_max: int = 1 << 20
    property_count_max: int = 1_000
    entity_items_max: int = 1 << 20
    """Items in all lists of an entity together. By default only ``entity_bytes_max`` limits them.
    An entity is processed in one turn of the event loop, so a lower limit shortens that turn."""
    property_name_bytes_max: int = 256
    label_count_max: int = 100
    label_bytes_max: int = 256
    indexes_max: int = 10_000
    """Indexes and constraints in the cluster. The meta leader's value applies."""
    batch_operations_max: int = 10_000
    transaction_operations_max: int = 1_000
    transaction_values_max: int = 8 << 20
    """Properties and list items in all operations of a transaction. A partition evaluates them in
    one turn of the event loop, at up to 0.5 us for each property. By default only
    ``body_bytes_max`` limits them.
    """
    transaction_bytes_max: int = 8 << 20
    """Bytes that a transaction may write in one partition, where they form one log entry."""
    detach_edges_max: int = 2_000_000
    """The most edges that a detach delete removes with one vertex."""
    detach_step_edges_max: int = 1_000
    """A detach delete of up to this many edges takes one step; more are deleted in chunks."""
    detach_chunk_keys_max: int = 1_000
    """Keys in one log entry of such a chunk."""
    transaction_detach_edges_max: int = 10_000
    """The limit for a detach delete inside a JSON transaction, which deletes all edges at once.
    Cypher deletes the edges of a larger vertex in chunks.
    """
    statement_changes_max: int = 300_000
    """Nodes and relationships that a Cypher transaction creates, changes or deletes."""
    statement_values_max: int = 8 << 20
    """Properties and list items that a Cypher transaction writes."""
    statement_bytes_max: int = 0
    """Bytes that it writes. 0 stands for the default in :data:`CYPHER_LIMITS`."""
    statement_detach_edges_max: int = 300_000
    """Further relationships that it deletes by detaching nodes, unless in chunks."""
    validated_changes_max: int = 10_000
    """Changes of one partition since a snapshot that are checked against a transaction's searches.
    It takes one turn of the event loop, at 1 to 10 us each.
    """
    transaction_memory_bytes_max: int = 2 << 30
    """Estimated memory of all Cypher write transactions that this server runs."""
    segment_parts_max: int = 1_000
    """Changes that a partition prepares in one step of a large Cypher transaction."""
    segment_bytes_max: int = 1 << 20
    """Bytes of changes after which such a step ends."""
    open_transactions_max: int = 1_024
    """Explicit Cypher transactions open on this server; more are refused as overloaded."""
    concurrent_batches_max: int = 3
    """Batches that one ``IN CONCURRENT TRANSACTIONS`` runs at a time. They share one core, so more
    only overlap further waits for commits.
    """
    slow_statement_ms: int = 5_000
    """A Cypher statement that runs this long is logged, without its parameters. 0 logs none."""
    inflight_requests_max: int = 4_096
    """Writes in flight on this server; more are refused with 503 overloaded."""
    inflight_reads_max: int = 256
    """Queries running on this server, each using up to about 300 MB; more are refused with 503
    overloaded. Point reads are not counted.
    """
    timeout_ms: int = 5_000
    timeout_ms_max: int = 60_000
    cypher_timeout_ms: int = 0
    """0, here and in the next field, stands for the default in :data:`CYPHER_LIMITS`."""
    cypher_timeout_ms_max: int = 0
    query_rows_max: int = 10_000
    query_depth_max: int = 50
    query_visited_max: int = 1_000_000
    """Vertices that a query visits, plus edges if a traversal returns edges."""
    query_scanned_max: int = 5_000_000
    query_held_max: int = 1_000_000
    """Edges and partial paths that a weighted path search holds in memory, at 0.3 kB each."""
    query_bytes_max: int = 32 << 20
    cypher_memory_bytes_max: int = 256 << 20
    """Memory of one statement for sorting, grouping, searching and writing: about a million
    rows.
    """
    cypher_value_bytes_max: int = 32 << 20
    """The weight of one value (``cypher/sizes.py``): a list of just over a million numbers."""
    cypher_response_bytes_max: int = 128 << 20
    """Bounds the response separately from the result: one node can appear in a million rows."""
    cypher_characters_max: int = 1 << 20
    cypher_tokens_max: int = 50_000
    """Enough to create about 4,000 entities from literals. More data belongs in parameters."""
    open_results_max: int = 8
    """Unfinished results of a Bolt transaction. Each holds its rows, or a suspended statement."""
    event_queue_max: int = 10_000
    """Messages queued for one WebSocket subscriber; beyond this it is closed with code 1013."""
    key_requests_per_s_max: int = 10_000
    """Average request rate, with bursts of the same size. This and the next four limits apply to
    one API key on this server, and yield 429 rate_limited. The default is about what one core
    serves; lower it to share a server fairly.
    """
    key_bytes_per_s_max: int = 128 << 20
    """Bytes of request and response bodies: a 1 Gbit/s link. It is also the burst size, so a Bolt
    message of ``cypher_body_bytes_max`` must fit.
    """
    key_reads_max: int = 256
    """Reads in flight. Each may hold a response of ``query_bytes_max``."""
    key_subscribers_max: int = 100
    key_idempotency_max: int = 1_000_000
    """Requests with an Idempotency-Key per hour, the time for which their records are kept: a sixth
    of the capacity of 64 partitions.
    """
    event_queue_bytes_max: int = 16 << 20
    """``event_queue_max`` in bytes, because one change may have 50 kB of labels."""

    def __post_init__(self) -> None:
        for name, (general, default) in CYPHER_LIMITS.items():
            if not getattr(self, name):
                given = getattr(self, general)
                is_set = given != self.__dataclass_fields__[general].default
                object.__setattr__(self, name, given if is_set else default)
        longest = min(self.cypher_timeout_ms, self.cypher_timeout_ms_max)
        object.__setattr__(self, "cypher_timeout_ms", longest)

    @property
    def open_transaction_ms(self) -> int:
        """The default timeout of an explicit transaction. A short ``cypher_timeout_ms`` limits only
        its statements."""
        return min(max(self.cypher_timeout_ms, self.timeout_ms_max), self.cypher_timeout_ms_max)


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyConfig:
    """Settings of API keys. Their rate limits are in :class:`LimitConfig`."""

    admin: bytes = b""
    """SHA-256 of the initial admin key. Without one, the cluster is open until the first key is
    created. It is stored at bootstrap, and a joining server takes it from the cluster.
    """
    trusted_ms: int = 60_000
    """How long an isolated server accepts the keys it knows, although some may have been revoked. A
    minute outlasts elections and restarts, and stale reads are rarely wanted for longer.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupConfig:
    """Server-side settings of backups. The others are part of the backup request."""

    targets: tuple[str, ...] = ()
    """Folders and buckets under which this server may write and read backups."""
    page_rows: int = 2_000
    """Rows in a segment, which is encoded in one turn of the event loop: about 5 ms."""
    patience_ms: int = 60_000
    """A running backup is abandoned once its target has failed for this long."""
    lease_ms: int = 86_400_000
    """Lifetime of a pin that is not renewed. A job's pin lasts three intervals if that is
    longer.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportConfig:
    """The sources that ``LOAD CSV`` may read on this server. By default there are none."""

    folder: str | None = None
    """The root of ``file:///`` URLs."""
    hosts: tuple[str, ...] = ()
    """Each is ``host:port``, or ``host`` for the default ports of HTTP and HTTPS."""
    mirrors: tuple[str, ...] = ()
    """URL prefixes that stand for ``folder``."""
    strict_quotes: bool = False
    """A backslash inside quotes is never an escape, as in RFC 4180 but unlike in Neo4j."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterConfig:
    """The configuration of one server. ``partition_count`` and ``replication_factor`` are stored at
    bootstrap; a joining server takes them from the cluster.
    """

    replication_factor: int = 3
    partition_count: int = 64
    virtual_nodes: int = 100
    """Placement weight: the server's share of replicas is proportional to it. Weight, zone and role
    apply when the server joins. The cluster then stores them, and operators change them there.
    """
    zone: str | None = None
    role: Literal["voter", "witness"] = "voter"
    """A witness is a learner of every partition: it serves reads, and never votes or leads."""
    raft: RaftConfig = field(default_factory=RaftConfig)
    membership: MembershipConfig = field(default_factory=MembershipConfig)
    replication: ReplicationConfig = field(default_factory=ReplicationConfig)
    storage: StorageConfig = field(default_factory=StorageConfig)
    limits: LimitConfig = field(default_factory=LimitConfig)
    keys: KeyConfig = field(default_factory=KeyConfig)
    backup: BackupConfig = field(default_factory=BackupConfig)
    imports: ImportConfig = field(default_factory=ImportConfig)

    def __post_init__(self) -> None:
        problems = [
            {"where": name, "why": why}
            for name, why, bad in (
                ("replication_factor", "must be 1 to 7", not 1 <= self.replication_factor <= 7),
                ("partition_count", "must be 1 to 1024", not 1 <= self.partition_count <= 1024),
                (
                    "virtual_nodes",
                    f"must be 1 to {VIRTUAL_NODES_MAX}",
                    not 1 <= self.virtual_nodes <= VIRTUAL_NODES_MAX,
                ),
            )
            if bad
        ]
        if problems:
            detail = "; ".join(f"{p['where']} {p['why']}" for p in problems)
            raise InvalidRequest(detail, errors=problems)
