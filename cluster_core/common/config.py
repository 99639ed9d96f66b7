"""Every number that an operator or a test may turn, with its default and its reason."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from cluster_core.common.types import VIRTUAL_NODES_MAX
from cluster_core.errors import InvalidRequest

__all__ = [
    "BackupConfig",
    "ClusterConfig",
    "KeyConfig",
    "LimitConfig",
    "MembershipConfig",
    "RaftConfig",
    "ReplicationConfig",
    "StorageConfig",
]


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftConfig:
    """Timing and flow control of every Raft group. Times count in ticks of ``tick_ms``."""

    tick_ms: int = 100
    heartbeat_ticks: int = 1
    election_ticks: int = 10
    """A follower campaigns after 10 to 20 ticks of silence: 1 to 2 s, as etcd's do."""
    failover_delay_ms: int = 60
    """What a campaign takes on a busy machine: after a broken stream the second candidate of a
    group waits twice as long for the first."""
    append_bytes_max: int = 1 << 20
    inflight_messages_max: int = 256
    inflight_bytes_max: int = 8 << 20
    uncommitted_bytes_max: int = 16 << 20
    """Proposals of one group beyond this are refused as overloaded."""
    apply_bytes_max: int = 4 << 20
    """Committed entries handed out at a time: a restart does not read a whole log at once."""
    log_keep_bytes: int = 512 << 10
    """What is kept of a log for followers a little behind, and where a node has much data an eighth
    of it in all logs together. With 64 partitions it lasts for some 13 s of 4,000 edges/s; who is
    away for longer gets a snapshot, which is small where there is little data."""
    log_bytes_max: int = 32 << 20
    """A log with more than this (and than half of the data, in the same way) is truncated although
    a follower that answers still needs it: that one gets a snapshot."""
    log_cache_bytes_max: int = 256 << 10
    """Persisted and applied entries of one group kept in memory for followers a little behind."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MembershipConfig:
    """Failure detection. It informs status and events; it never moves data by itself."""

    suspect_after_ms: int = 1_000
    """Silence after which a node is suspected."""
    failure_timeout_ms: int = 15_000
    """Silence after which a node is called failed. Others replace it much later, see
    ``node_failure_timeout_ms``."""
    forming_retry_ms: int = 100
    heartbeat_interval_ms: int = 250
    """Has no effect in any release: heartbeats follow ``RaftConfig.tick_ms``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationConfig:
    """Transactions and replicas."""

    coordinator_silence_ms: int = 1_000
    """How long an intent's coordinator may be silent before somebody else decides for it."""
    sweep_interval_ms: int = 500
    dedupe_retention_ms: int = 3_600_000
    history_retention_ms: int = 86_400_000
    """How long old versions, deletions and the changes of feeds are kept: a day."""
    dedupe_entries_max: int = 100_000
    """Per partition; when it is full, who has an equal share of them gets overloaded."""
    transaction_horizon_ms: int = 600_000
    """A prepare or staging that began longer ago is refused, so refusals can be forgotten."""
    clock_ceiling_ahead_ms: int = 3_000
    """The clock's ceiling is persisted this far ahead, so that it seldom costs a sync."""
    clock_offset_ms_max: int = 500
    snapshot_chunk_bytes: int = 256 << 10
    """What either side of a snapshot has in memory: a chunk takes each two milliseconds."""
    snapshot_bytes_per_s: int = 64 << 20
    """What a node takes in of snapshots, all together: about half of what a core could."""
    node_failure_timeout_ms: int = 300_000
    """A node that nobody has heard for so long is replaced where there are others: longer than a
    reboot takes, for copying all that it had costs more than waiting for it."""
    consistency_check_interval_ms: int = 300_000
    """Between two comparisons of the replicas of a partition."""
    consistency_check_share: float = 0.01
    """Of a core: what reading for comparisons may take, about 5,000 pairs/s."""
    moves_max: int = 8
    """Partitions that the rebalancer moves at a time."""
    snapshots_incoming_max: int = 2
    """Snapshots that a node takes in at a time; other senders come again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageConfig:
    """The disk of this node."""

    reserve_bytes: int = 256 << 20
    """Room kept free for the database's own bookkeeping, on a small disk at most a sixteenth of it;
    when it is touched, writes of clients are refused. Four times a memtable: the flush of what is
    in memory must not fail for want of room, and nor must opening the store."""
    cache_bytes_max: int = 64 << 20
    """Memory for records and lists of edges that were read (``storage/cache.py``): some 80,000
    lists of ten edges. 0: none are kept."""
    reopen_after_ms: int = 500
    """Between two tries to open the store again after its disk was full; grows to ten times."""
    scrub_bytes_per_s: int = 8 << 20
    """Rate at which the background scrub verifies the store's files, about 1 % of a core; 0 turns
    it off. It pauses for ``consistency_check_interval_ms`` between passes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LimitConfig:
    """Bounds on what one request may ask; each has its own clear error."""

    body_bytes_max: int = 16 << 20
    entity_bytes_max: int = 1 << 20
    property_count_max: int = 1_000
    entity_items_max: int = 1 << 20
    """Items in all lists of an entity together. By default only ``entity_bytes_max`` limits them.
    An entity is processed in one turn of the event loop, so a lower limit shortens that turn."""
    property_name_bytes_max: int = 256
    label_count_max: int = 100
    label_bytes_max: int = 256
    batch_operations_max: int = 10_000
    transaction_operations_max: int = 1_000
    transaction_values_max: int = 8 << 20
    """Properties and items of lists in all its operations: a partition evaluates it in one turn of
    the event loop, at up to half a microsecond for a property. By default only ``body_bytes_max``
    limits them."""
    transaction_bytes_max: int = 8 << 20
    """What a transaction may write in one partition: it is one entry of its log."""
    detach_edges_max: int = 1_000_000
    """Edges that a vertex may have to be deleted with them."""
    detach_step_edges_max: int = 1_000
    """With at most so many, all goes in one step; with more, the edges follow in chunks."""
    detach_chunk_keys_max: int = 1_000
    """Keys in one log entry of such a chunk."""
    transaction_detach_edges_max: int = 10_000
    """As an operation among others: the edges are part of what the transaction writes at once."""
    statement_changes_max: int = 10_000
    """Nodes and relationships that a transaction of Cypher creates, changes or deletes."""
    statement_values_max: int = 200_000
    """Properties and list items that a Cypher transaction writes."""
    statement_detach_edges_max: int = 20_000
    """Relationships that go with its nodes, beside these: its home lists them all in one turn."""
    open_transactions_max: int = 1_024
    """Of several statements, at this node; beyond it overloaded."""
    inflight_requests_max: int = 4_096
    """Writes of this node that wait for their outcome; beyond it 503 overloaded."""
    inflight_reads_max: int = 256
    """Queries that this node works on, each with up to some 300 MB; beyond it 503 overloaded.
    Reads of one vertex are not counted."""
    timeout_ms: int = 5_000
    timeout_ms_max: int = 60_000
    query_rows_max: int = 10_000
    query_depth_max: int = 50
    query_visited_max: int = 1_000_000
    """Vertices; of a traversal whose rows are edges, edges as well."""
    query_scanned_max: int = 5_000_000
    query_held_max: int = 1_000_000
    """Edges and ways that a path with weights holds in memory, at 0.3 kB each."""
    query_bytes_max: int = 32 << 20
    cypher_memory_bytes_max: int = 256 << 20
    """What one statement holds to sort, group, search and write: about a million rows."""
    event_queue_max: int = 10_000
    """Messages that wait for one WebSocket reader; beyond it the reader is closed with 1013."""
    key_requests_per_s_max: int = 10_000
    """Of one API key at this node, as the next four; beyond it 429 rate_limited. On average: as
    many may come at once. It is about what a core answers: lower it to share a node fairly."""
    key_bytes_per_s_max: int = 64 << 20
    """Bodies that it sends and answers that it gets: half of a line of 1 Gbit/s, and several times
    what a bulk import sends."""
    key_reads_max: int = 256
    """In flight: each may hold an answer of ``query_bytes_max``."""
    key_subscribers_max: int = 100
    key_idempotency_max: int = 1_000_000
    """Requests with an Idempotency-Key in an hour, for which each is remembered: a sixth of what 64
    partitions remember."""
    event_queue_bytes_max: int = 16 << 20
    """The same in bytes: a change may have 50 kB of labels."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyConfig:
    """API keys. What each may take of a node is among its limits."""

    admin: bytes = b""
    """SHA-256 of the key with which a cluster is founded; without one it is open until the first
    key is made. Remembered by the cluster; a node that joins takes it from there."""
    trusted_ms: int = 60_000
    """How long a node that is cut off lets in the keys that it knows: some may have been revoked.
    A minute outlasts elections and restarts, and hardly anybody reads an old copy for longer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupConfig:
    """Backups, as far as a node decides; the rest is said by who asks for one."""

    targets: tuple[str, ...] = ()
    """Folders and buckets below which this node may write and read backups."""
    page_rows: int = 2_000
    """A page is encoded in one turn of the event loop: some 5 ms."""
    patience_ms: int = 60_000
    """A backup whose target fails in the middle is given up after so long."""
    lease_ms: int = 86_400_000
    """A pin that is not renewed lasts so long; that of a job three of its intervals, if longer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterConfig:
    """The configuration of one node. ``partition_count`` and ``replication_factor`` found a cluster
    and are remembered by it; a node that joins takes them from the cluster."""

    replication_factor: int = 3
    partition_count: int = 64
    virtual_nodes: int = 100
    """As how many this node counts: its share of the replicas is in proportion. With this, the zone
    and the role it joins; from then on the cluster remembers them, and operators change them."""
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
