"""Configuration: every tunable value of the core, with its default and the reason for it.

A field that is declared with ``_setting`` is also an option of the server, an environment variable
and a row of the manual. Operators read the first paragraph of its docstring.
"""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final, Literal, NamedTuple

from cluster_core.common.types import VIRTUAL_NODES_MAX
from cluster_core.errors import InvalidRequest

__all__ = [
    "INDEXES_CEILING",
    "MEMORY_BYTES_MIN",
    "BackupConfig",
    "ClusterConfig",
    "ImportConfig",
    "KeyConfig",
    "LimitConfig",
    "MembershipConfig",
    "Neo4jBehaviour",
    "RaftConfig",
    "ReplicationConfig",
    "SettingSpec",
    "StorageConfig",
    "Subject",
]

Neo4jBehaviour = Literal["float-lists", "client-timeout-code", "restricted-writes"]

INDEXES_CEILING: Final = 20_000
"""The highest ``indexes_max``. A new leader loads its partition's definitions in one turn."""

MEMORY_BYTES_MIN: Final = 32 << 20
"""The lowest ``memory_bytes_max``."""

_DAY_MS: Final = 86_400_000


class Subject(StrEnum):
    """The headings under which the help and the manual list the settings, in their order."""

    COMMON = "Common settings"
    PLACEMENT = "Replicas and placement"
    NETWORK = "Network and proxies"
    SECURITY = "Security"
    MEMORY = "Memory"
    STORAGE = "Storage and maintenance"
    FAILURES = "Failure detection"
    PROCESS = "Processes and logs"
    QUERY_LOG = "Query log"
    LOAD_CSV = "LOAD CSV"
    PLUGINS = "Plugins"
    STANDBY = "Standby cluster"
    ISOLATION = "Isolation and locks"
    TIMEOUTS = "Timeouts"
    REQUESTS = "Request limits"
    DATA = "Data limits"
    TRANSACTIONS = "Transaction limits"
    QUERIES = "Query limits"
    CONCURRENCY = "Concurrency limits"
    API_KEYS = "Limits per API key"
    TUNING = "Tuning"
    """The sizes and paces of internal steps, which change no result."""


class SettingSpec(NamedTuple):
    """The entry ``setting`` in the metadata of a field that operators can set."""

    subject: Subject
    name: str
    """Empty if the setting is named like its field."""
    bounds: dict[str, Any]
    """``ge``, ``gt`` and ``le``. The server checks them; a program may pass any value."""
    budget_divisor: int = 0
    """If not 0, a server raises the default to its memory budget divided by this."""


def _setting[T](
    default: T, subject: Subject, name: str = "", budget_divisor: int = 0, **bounds: int
) -> T:
    """Declare a field that operators can set. An integer is at least 1 unless ``ge`` is given."""
    if type(default) is int:
        bounds = {"ge": 1, **bounds}
    spec = SettingSpec(subject, name, bounds, budget_divisor)
    return field(default=default, metadata={"setting": spec})


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftConfig:
    """Timing and flow control of every Raft group. Times count in ticks of ``tick_ms``."""

    tick_ms: int = _setting(100, Subject.FAILURES, ge=5, le=10_000)
    """Length of a Raft tick. Servers exchange heartbeats every tick."""
    heartbeat_ticks: int = 1
    election_ticks: int = _setting(10, Subject.FAILURES, ge=3, le=1_000)
    """Election timeout: a follower campaigns after one to two times this many ticks of silence. A
    crash is detected sooner, by its broken connection.

    The default is that of etcd."""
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

    suspect_after_ms: int = _setting(1_000, Subject.FAILURES, ge=10)
    """Silence after which a server is suspected."""
    failure_timeout_ms: int = _setting(15_000, Subject.FAILURES, ge=10)
    """Silence after which a server is reported as failed.

    Re-replication starts much later, after ``node_failure_timeout_ms``."""
    forming_retry_ms: int = 100
    may_be_sought: bool = True
    """An empty store may be that of a wiped member, so it gives a cluster time to find it before it
    creates its own. False for a server that can have no past."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationConfig:
    """Settings of transactions, clocks, snapshots and replica maintenance."""

    coordinator_silence_ms: int = 1_000
    """How long an intent's coordinator may be silent before transaction recovery takes over."""
    sweep_interval_ms: int = 500
    dedupe_retention_ms: int = 3_600_000
    history_retention_ms: int = _setting(86_400_000, Subject.STORAGE, ge=1_000)
    """How long old versions, deletions and changes are kept for as_of, /history and resuming change
    feeds; they may stay a sixteenth longer. Idempotency records are kept for an hour, but no longer
    than this."""
    dedupe_entries_max: int = 100_000
    """Idempotency records per partition. At the limit, a principal that holds an equal share or
    more is refused as overloaded. A database with fewer partitions than ``neo4j`` gets the same
    total.
    """
    transaction_horizon_ms: int = 600_000
    """Older transactions may not prepare or commit, so records of refusals can be discarded."""
    clock_ceiling_ahead_ms: int = 3_000
    """The clock's ceiling is persisted this far ahead, so that it seldom costs a sync."""
    clock_offset_ms_max: int = 500
    snapshot_chunk_bytes: int = 256 << 10
    """Snapshot data that sender and receiver hold in memory."""
    snapshot_bytes_per_s: int = _setting(64 << 20, Subject.TUNING, ge=1_024)
    """Total rate at which this server receives snapshots, for replicas that are new or too far
    behind.

    The default is about half of what a core can handle."""
    node_failure_timeout_ms: int = _setting(300_000, Subject.FAILURES, ge=1_000)
    """Silence after which a server's replicas are re-replicated to other servers, if there are any.
    It stays a member and may return. Choose more than a reboot takes, and the same value on all
    servers.

    The default is longer than a reboot, because copying the data costs more than waiting."""
    consistency_check_interval_ms: int = _setting(300_000, Subject.STORAGE, ge=1_000)
    """Interval between consistency checks of a partition's replicas. A replica that differs is
    reported and rebuilt."""
    consistency_check_share: float = _setting(0.01, Subject.TUNING, gt=0, le=1)
    """Share of one core that all consistency checks together may use.

    The default is about 7,500 pairs/s."""
    moves_max: int = 8
    """Partitions that the rebalancer moves at a time."""
    snapshots_incoming_max: int = 2
    """Snapshots that a server receives concurrently; further senders retry."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageConfig:
    """Settings of this server's store and cache."""

    reserve_bytes: int = _setting(256 << 20, Subject.STORAGE, name="disk_reserve_bytes", ge=0)
    """Disk space that a file in the data folder reserves for the database's own bookkeeping; at
    most a sixteenth of a small disk. With less than half of this free, writes are refused with
    storage_full until this much is free beside the reserve.

    The default is four memtables, because neither a flush nor opening the store may fail for lack
    of space."""
    cache_bytes_max: int = _setting(64 << 20, Subject.MEMORY, ge=0)
    """Memory for the cache of records and adjacency lists. A record takes its size plus 400 bytes,
    a list 660 bytes plus 16 per edge. 0 turns the cache off.

    The default is about 80,000 adjacency lists of ten edges (``storage/cache.py``)."""
    column_cache_bytes_max: int = 1 << 30
    """Memory of the column cache (``columns/``), which serves Cypher reads. 0 disables it."""
    search_index_bytes_max: int = 1 << 30
    """Memory for all vector and full-text indexes (``search/``). One that does not fit fails."""
    reopen_after_ms: int = 500
    """Delay between attempts to reopen the store after a full disk; backs off to ten times."""
    scrub_bytes_per_s: int = _setting(8 << 20, Subject.TUNING, ge=0)
    """Rate at which the background scrub reads the store's files to find damage. It pauses for
    consistency_check_interval_ms between passes. 0 turns it off.

    The default is about 1 % of a core."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LimitConfig:
    """Limits on requests. Each has its own error message."""

    timeout_ms: int = _setting(5_000, Subject.TIMEOUTS, le=60_000)
    """Timeout of a request that does not set its own (?timeout_ms=), other than Cypher."""
    timeout_ms_max: int = _setting(60_000, Subject.TIMEOUTS, le=_DAY_MS)
    """Longest timeout that such a request may set."""
    cypher_timeout_ms: int = _setting(60_000, Subject.TIMEOUTS, le=_DAY_MS)
    """Timeout of a Cypher statement or transaction that does not set its own."""
    cypher_timeout_ms_max: int = _setting(3_600_000, Subject.TIMEOUTS, le=_DAY_MS)
    """Longest timeout of a Cypher statement or transaction."""
    lock_waits: Literal["yield", "hold"] = _setting("hold", Subject.ISOLATION)
    """The policy for a write that meets a lock. With hold, it waits until its timeout and then
    fails, as in Neo4j. With yield, it preempts a holder that has been idle for 5 s, and any holder
    after half of its own timeout, so locks do not exclude."""
    isolation: Literal["serializable", "read-committed"] = _setting(
        "serializable", Subject.ISOLATION
    )
    """The isolation level of explicit write transactions that do not choose one. Under
    read-committed, as in Neo4j, each statement sees a new snapshot, and a change of what it has
    read fails no transaction."""
    body_bytes_max: int = _setting(16 << 20, Subject.REQUESTS, ge=1_024)
    """Maximum size of a request body, other than Cypher."""
    cypher_body_bytes_max: int = _setting(128 << 20, Subject.REQUESTS, ge=1_024)
    """Maximum size of a Cypher request or Bolt message.

    The default holds 4,000 embeddings of 1,536 floats."""
    cypher_characters_max: int = _setting(1 << 20, Subject.REQUESTS, le=16 << 20)
    """Maximum length of a statement's text."""
    cypher_tokens_max: int = _setting(50_000, Subject.REQUESTS, le=1_000_000)
    """Maximum tokens in a statement's text.

    The default is enough to create about 4,000 entities from literals. More data belongs in
    parameters."""
    batch_operations_max: int = _setting(10_000, Subject.REQUESTS)
    """Maximum operations in one batch."""
    entity_bytes_max: int = _setting(1 << 20, Subject.DATA, ge=1_024, le=4 << 20)
    """Maximum stored size of a node or edge. Use the same value on all servers."""
    entity_items_max: int = _setting(1 << 20, Subject.DATA)
    """Maximum items in all lists of a node or edge.

    By default only ``entity_bytes_max`` limits them. An entity is processed in one turn of the
    event loop, so a lower limit shortens that turn."""
    property_count_max: int = _setting(1_000, Subject.DATA)
    """Maximum properties of a node or edge."""
    property_name_bytes_max: int = _setting(256, Subject.DATA, le=4_096)
    """Maximum length of a property name."""
    expiry_interval_ms: int = _setting(60_000, Subject.STORAGE, ge=10, le=_DAY_MS)
    """Pause between the sweeps of a database that has expiry policies."""
    indexes_max: int = _setting(10_000, Subject.DATA, le=INDEXES_CEILING)
    """Maximum indexes and constraints in each database.

    The meta leader's value applies."""
    label_count_max: int = _setting(100, Subject.DATA, le=10_000)
    """Maximum labels of a node or query."""
    label_bytes_max: int = _setting(256, Subject.DATA, le=4_096)
    """Maximum length of a label or relationship type."""
    transaction_operations_max: int = _setting(1_000, Subject.TRANSACTIONS, le=10_000)
    """Maximum operations in a JSON transaction."""
    transaction_values_max: int = _setting(8 << 20, Subject.TRANSACTIONS)
    """Maximum properties and list items in a JSON transaction.

    A partition evaluates them in one turn of the event loop, at up to 0.5 us for each property. By
    default only ``body_bytes_max`` limits them."""
    transaction_bytes_max: int = _setting(8 << 20, Subject.TRANSACTIONS, ge=1 << 20, le=16 << 20)
    """Maximum bytes that a transaction writes in one partition, as one log entry."""
    statement_changes_max: int = _setting(300_000, Subject.TRANSACTIONS, budget_divisor=32_768)
    """Maximum nodes and relationships that a Cypher transaction creates, changes or deletes."""
    statement_values_max: int = _setting(8 << 20, Subject.TRANSACTIONS, budget_divisor=1_024)
    """Maximum properties and list items that a Cypher transaction writes."""
    statement_detach_edges_max: int = _setting(300_000, Subject.TRANSACTIONS, budget_divisor=32_768)
    """Maximum further relationships that a Cypher transaction removes with DETACH DELETE.

    Relationships that are deleted in chunks do not count."""
    statement_bytes_max: int = _setting(256 << 20, Subject.TRANSACTIONS, ge=1_024)
    """Maximum bytes that a Cypher transaction writes."""
    validated_changes_max: int = _setting(10_000, Subject.TUNING, le=100_000)
    """Maximum changes of one partition that are checked in one step against the searches of a
    Cypher transaction that writes. With more, it commits in several steps."""
    segment_parts_max: int = _setting(1_000, Subject.TUNING, le=10_000)
    """Maximum changes that a partition prepares in one step of a large Cypher transaction."""
    segment_bytes_max: int = _setting(1 << 20, Subject.TUNING, ge=1_024, le=4 << 20)
    """Bytes of changes after which such a step ends."""
    detach_edges_max: int = _setting(
        2_000_000, Subject.TRANSACTIONS, budget_divisor=2_048, le=100_000_000
    )
    """Maximum edges that are deleted together with a node (detach).

    By default their deletions fit the tail of the column cache."""
    transaction_detach_edges_max: int = _setting(10_000, Subject.TRANSACTIONS, le=10_000)
    """Like detach_edges_max, for a deletion inside a JSON transaction. Cypher deletes the edges of
    a larger node in chunks.

    A JSON transaction deletes all edges at once."""
    detach_step_edges_max: int = _setting(1_000, Subject.TUNING, le=10_000)
    """A node with more edges than this is deleted in chunks."""
    detach_chunk_keys_max: int = _setting(1_000, Subject.TUNING, le=10_000)
    """Keys in one such chunk, which is one log entry."""
    row_order: Literal["any", "created"] = _setting("any", Subject.QUERIES)
    """For tests: with created, small Cypher scans and hops are sorted by creation, as on a fresh
    Neo4j. Patterns then bypass the column cache."""
    neo4j_behaviours: tuple[Neo4jBehaviour, ...] = _setting((), Subject.QUERIES)
    """Only for data of an earlier release: the value that its servers ran with. With
    restricted-writes, an upgrade, a restore or a standby finds no dormant grants to deny."""
    query_rows_max: int = _setting(10_000, Subject.QUERIES)
    """Maximum rows per page, groups or requested CIDs of a JSON query."""
    query_depth_max: int = _setting(50, Subject.QUERIES)
    """Maximum depth of a traversal."""
    query_visited_max: int = _setting(1_000_000, Subject.QUERIES)
    """Maximum nodes that a query visits.

    Edges count too, if a traversal returns them."""
    query_scanned_max: int = _setting(5_000_000, Subject.QUERIES)
    """Maximum stored entries that a query or statement scans."""
    query_held_max: int = _setting(1_000_000, Subject.QUERIES)
    """Maximum items that a weighted path search or a join holds in memory.

    An edge or partial path takes 0.3 kB."""
    query_bytes_max: int = _setting(32 << 20, Subject.QUERIES, ge=1_024, le=48 << 20)
    """Maximum size of a result that is not streamed."""
    cypher_value_bytes_max: int = _setting(32 << 20, Subject.QUERIES, ge=1 << 20, le=256 << 20)
    """Maximum size of one list, map or string that a Cypher statement builds, compares or returns.
    A value is processed in one step, so a much higher limit delays heartbeats.

    The default is a list of just over a million numbers, as ``cypher/semantics/sizes.py`` weighs
    it.
    """
    cypher_response_bytes_max: int = _setting(128 << 20, Subject.QUERIES, ge=8 << 20)
    """Maximum size as sent of a Cypher response, or of one part of a streamed one.

    Separate from the limit on the result, because one node can appear in a million rows."""
    cypher_parameter_bytes_max: int = _setting(
        512 << 20, Subject.MEMORY, budget_divisor=16, ge=1 << 20
    )
    """Maximum memory for the parameters of all large Cypher requests at this server.

    Counts them as received and as decoded."""
    transaction_memory_bytes_max: int = _setting(
        2 << 30, Subject.MEMORY, budget_divisor=4, ge=1 << 20
    )
    """Maximum memory of all large Cypher write transactions at this server."""
    cypher_memory_bytes_max: int = _setting(256 << 20, Subject.MEMORY, budget_divisor=8, ge=1 << 20)
    """Memory of one Cypher statement for sorting, grouping, searching and writing. All statements
    of a server together may use four times as much, and so may a graph algorithm unless this is
    set.

    The lowest default is about a million rows."""
    inflight_requests_max: int = _setting(4_096, Subject.CONCURRENCY)
    """Maximum writes in flight, and as many that wait for locks; more get 503 overloaded."""
    inflight_reads_max: int = _setting(256, Subject.CONCURRENCY)
    """Maximum concurrent queries at this server; more get 503 overloaded. Reads of a single node do
    not count.

    Each may use about 300 MB."""
    open_transactions_max: int = _setting(1_024, Subject.CONCURRENCY)
    """Maximum open Cypher transactions at this server."""
    concurrent_batches_max: int = _setting(3, Subject.TUNING)
    """Batches that one IN CONCURRENT TRANSACTIONS runs at a time.

    They share one core, so more only overlap further waits for commits."""
    open_results_max: int = _setting(100_000, Subject.CONCURRENCY)
    """Maximum unconsumed results of a Bolt transaction.

    The memory budget limits them too, and inflight_reads_max those that are streamed."""
    event_queue_max: int = _setting(10_000, Subject.CONCURRENCY)
    """Messages queued for an event reader before it is disconnected.

    The WebSocket is closed with code 1013."""
    event_queue_bytes_max: int = _setting(16 << 20, Subject.CONCURRENCY, ge=1_024)
    """Like event_queue_max, in bytes.

    Needed because one change may have 50 kB of labels."""
    key_requests_per_s_max: int = _setting(10_000, Subject.API_KEYS)
    """Average requests per second for one API key at this server. Exceeding this or one of the next
    four limits gets 429 rate_limited.

    Also the burst size. About what one core serves; lower it to share a server fairly."""
    key_bytes_per_s_max: int = _setting(128 << 20, Subject.API_KEYS, ge=1_024)
    """Average bytes per second of request and response bodies for one API key.

    The default is a 1 Gbit/s link. Also the burst size, so a Bolt message of
    ``cypher_body_bytes_max`` must fit."""
    key_reads_max: int = _setting(256, Subject.API_KEYS)
    """Maximum reads in flight for one API key.

    Each may hold a response of ``query_bytes_max``."""
    key_subscribers_max: int = _setting(100, Subject.API_KEYS)
    """Maximum WebSockets for one API key."""
    key_idempotency_max: int = _setting(1_000_000, Subject.API_KEYS)
    """Maximum requests with an Idempotency-Key per hour for one API key; a batch counts once.

    The default is a sixth of the capacity of 64 partitions, which keep the records for an hour."""
    slow_statement_ms: int = _setting(5_000, Subject.PROCESS, ge=0)
    """A Cypher statement that runs this long is logged, without its parameters. 0 logs none."""

    def __post_init__(self) -> None:
        longest = min(self.cypher_timeout_ms, self.cypher_timeout_ms_max)
        object.__setattr__(self, "cypher_timeout_ms", longest)

    @property
    def open_transaction_ms(self) -> int:
        """The default timeout of an explicit transaction. A short ``cypher_timeout_ms`` limits only
        its statements."""
        return min(max(self.cypher_timeout_ms, self.timeout_ms_max), self.cypher_timeout_ms_max)


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyConfig:
    """Settings of API keys and users. Their rate limits are in :class:`LimitConfig`."""

    admin: bytes = b""
    """SHA-256 of the first admin key. A new or open cluster adopts it; one that has credentials
    ignores it."""
    admin_is_owner: bool = False
    """This server accepts ``admin`` whatever the cluster stores, and so is never open. It is for a
    cluster of one, whose key lies in its data folder."""
    first_user: tuple[str, str] | None = field(default=None, repr=False)
    """The name and password of the first administrator. It applies like ``admin``, and the cluster
    stores a hash."""
    stay_open: bool = _setting(False, Subject.SECURITY)
    """For tests: CREATE USER at this server does not turn authentication on. A cluster that has
    credentials ignores it."""
    password_cost: int = 14
    """scrypt's N is 2 to this power, for 16 MiB and about 0.2 s. Tests lower it."""
    trusted_ms: int = _setting(60_000, Subject.SECURITY, name="keys_trusted_ms", ge=5_000)
    """How long a server that is cut off from the cluster accepts the keys and users that it knows.
    Then it refuses them (503), because they may have been revoked.

    A minute outlasts elections and restarts, and stale reads are rarely wanted for longer."""

    @property
    def has_administrator(self) -> bool:
        """True if this server has credentials for its cluster to adopt."""
        return bool(self.first_user or self.admin) and not self.admin_is_owner


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupConfig:
    """Server-side settings of backups. The others are part of the backup request."""

    targets: tuple[str, ...] = _setting((), Subject.COMMON, name="backup_targets")
    """Comma-separated locations under which backups may be written and read: folders that all
    servers share, or s3://, gs:// and az:// buckets. Default: none."""
    page_rows: int = 2_000
    """Rows in a segment, which takes about 5 ms to encode."""
    patience_ms: int = 60_000
    """A running backup is abandoned once its target has failed for this long."""
    lease_ms: int = 86_400_000
    """Lifetime of a pin that is not renewed. A job's pin lasts three intervals if that is
    longer.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportConfig:
    """The files that statements may read and write on this server. By default there are none."""

    folder: str | None = _setting(None, Subject.LOAD_CSV, name="import_dir")
    """Folder from which LOAD CSV reads file:/// URLs. Every writer can read all files in it.
    Default: none."""
    hosts: tuple[str, ...] = _setting((), Subject.LOAD_CSV, name="import_hosts")
    """Comma-separated hosts from which LOAD CSV may download: host for the default ports of HTTP
    and HTTPS, or host:port. Default: none."""
    mirrors: tuple[str, ...] = _setting((), Subject.LOAD_CSV, name="import_mirrors")
    """Comma-separated URL prefixes, such as https://example.com/data/, whose files LOAD CSV reads
    from --import-dir instead of the network."""
    strict_quotes: bool = _setting(False, Subject.LOAD_CSV, name="import_strict_quotes")
    """LOAD CSV reads a backslash inside quotes literally, as in RFC 4180. By default it escapes a
    quote or a backslash, as in Neo4j."""
    export_folder: str | None = _setting(None, Subject.LOAD_CSV, name="export_dir")
    """Folder into which apoc.export writes files. A database other than neo4j has a subfolder of
    its own, and its writers can create and replace all files there. Default: none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterConfig:
    """The configuration of one server. ``partition_count`` and ``replication_factor`` are stored at
    bootstrap; a joining server takes them from the cluster.
    """

    replication_factor: int = _setting(3, Subject.PLACEMENT, le=7)
    """Replicas of each partition. Set when the cluster is created."""
    partition_count: int = _setting(64, Subject.PLACEMENT, le=1024)
    """Number of partitions, each a Raft group. Set when the cluster is created."""
    virtual_nodes: int = _setting(100, Subject.PLACEMENT, le=VIRTUAL_NODES_MAX)
    """Placement weight: a server with 200 gets twice the replicas and leaderships of one with 100.
    Applies when the server creates or joins a cluster; later, use kotoba members set.

    Weight, zone and role apply when the server joins. The cluster then stores them."""
    zone: str | None = _setting(None, Subject.PLACEMENT)
    """Rack, room or availability zone. Replicas are spread over zones."""
    role: Literal["voter", "witness"] = _setting("voter", Subject.PLACEMENT)
    """A witness holds a replica of every partition and serves reads. It never votes or leads, and
    no write waits for it."""
    bolt_read_consistency: Literal["strong", "read_your_writes"] = _setting(
        "strong", Subject.NETWORK
    )
    """Consistency of Bolt transactions in read mode, unless their metadata sets kotoba.consistency.
    With read_your_writes they see their bookmarks, may miss other writes of the last 2 s, and
    usually need no other server."""
    memory_bytes_max: int | None = None
    """The total of the memory budget (``common/resources/memory.py``). With None, only the limits
    of its shares apply."""
    algorithms_use_free_memory: bool = False
    """A statement that runs a graph algorithm may take what is free of the memory of all
    statements, instead of ``cypher_memory_bytes_max``."""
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
                (
                    "memory_bytes_max",
                    f"must be at least {MEMORY_BYTES_MIN}",
                    self.memory_bytes_max is not None and self.memory_bytes_max < MEMORY_BYTES_MIN,
                ),
            )
            if bad
        ]
        if problems:
            detail = "; ".join(f"{p['where']} {p['why']}" for p in problems)
            raise InvalidRequest(detail, errors=problems)
