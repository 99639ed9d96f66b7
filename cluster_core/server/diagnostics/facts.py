"""Input and output types of the diagnostic rules: facts and issues."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, TypedDict

import msgspec

from cluster_core.common.reports.metrics import ExpiryStatus
from cluster_core.common.reports.statement_statistics import IndexAdvice
from cluster_core.common.reports.status import (
    BackupJobStatus,
    DamageStatus,
    FollowStatus,
    IndexStatus,
    ListedMember,
    PinStatus,
    RebalancingStatus,
    RestoreStatus,
    TaskStatus,
)
from cluster_core.common.resources.tenants import Shortage
from cluster_core.common.types import NodeId, NodeName
from cluster_core.coordinator.statements.activity.statistics import StatementTotals

__all__ = [
    "Certificate",
    "Code",
    "DatabaseFacts",
    "Facts",
    "Issue",
    "Load",
    "PartitionFacts",
    "Report",
    "Severity",
    "Surroundings",
]

Severity = Literal["critical", "warning", "notice"]

Code = Literal[
    "not_joined",
    "no_cluster_leader",
    "partition_without_leader",
    "disk_failed",
    "disk_full",
    "task_failed",
    "store_damaged",
    "store_repaired",
    "certificate_expired",
    "member_silent",
    "member_mute",
    "connection_missing",
    "copy_missing",
    "under_replicated",
    "copy_differs",
    "copy_behind",
    "nothing_may_fail",
    "clock_wrong",
    "timestamps_ahead",
    "disk_nearly_full",
    "disk_slow",
    "column_cache_too_small",
    "search_index_too_large",
    "limit_reached",
    "removal_waits",
    "rebalancing_paused",
    "index_conflicted",
    "index_missing",
    "expiry_behind",
    "expiry_in_seconds",
    "expiry_incomplete",
    "restore_waits",
    "restoring",
    "restore_unprotected",
    "backup_failed",
    "backup_late",
    "backups_differ",
    "pin_old",
    "two_clusters_write",
    "fenced",
    "follow_waits",
    "follower_behind",
    "follower_stopped",
    "follower_silent",
    "query_log_failed",
    "insecure",
    "oidc_differs",
    "oidc_unreachable",
    "plugins_differ",
    "settings_differ",
    "certificate_expires",
    "certificate_refused",
    "versions_differ",
]


class Issue(msgspec.Struct, kw_only=True, frozen=True):
    """A problem of the cluster, its remedy, and the servers, partitions or indexes it affects."""

    code: Code
    severity: Severity
    summary: str
    """The problem, in one sentence."""
    action: str
    """The remedy, in one sentence."""
    command: str
    """A command that applies the remedy or shows more. Placeholders are in capitals."""
    nodes: list[NodeName] = []
    partitions: list[int] = []
    indexes: list[str] = []
    """Index names, such as ``Person.email``."""
    databases: list[str] = []
    """The databases that have this problem. It is empty for one of the servers or the cluster."""


class Certificate(msgspec.Struct, array_like=True, frozen=True):
    """The state of the TLS certificate that a server presents to clients and peers."""

    left_s: int
    """Seconds until it expires."""
    is_refused: bool = False
    """True if a newer certificate was supplied but is unusable."""
    is_external: bool = False
    """True with a shared or client-facing one, which ``kotoba-cluster certs`` does not issue."""


class Surroundings(msgspec.Struct, array_like=True):
    """Host facts: what only the embedding program knows about a server."""

    lacks: list[str] = []
    """Short descriptions of the protections missing from a server that other machines can reach."""
    retired: bool = False
    """Unused. It stays because fields are read by position."""
    certificate: Certificate | None = None
    oidc_fingerprint: str = ""
    """A hash of the single sign-on settings; empty without any."""
    oidc_problems: dict[str, str] = {}
    """The reason for each identity provider whose keys or metadata cannot be fetched."""
    query_log_problem: str | None = None
    """The reason why the query log cannot be written."""
    plugins_fingerprint: str = ""
    """A hash of the source files of the plugins; empty without any."""
    uniform_settings: dict[str, str] = {}
    """The values that must be equal on all servers, by option."""
    is_in_pod: bool = False
    """True in Kubernetes, where servers are not started by hand."""


class Load(msgspec.Struct, array_like=True, frozen=True):
    """The part of a report that only ``GET /v1/usage`` shows."""

    uptime_s: float
    cpu_s: float | None
    memory_bytes: int | None
    memory_budget_bytes: int | None
    disk_capacity_bytes: int
    statements: StatementTotals


class Report(msgspec.Struct, array_like=True, frozen=True):
    """One server's report to the server that collects the facts."""

    version: str
    wall_ms: int
    disk_bytes: int
    disk_free_bytes: int
    reserve_bytes: int
    sync_ms: float
    """The typical duration of a disk sync."""
    unheard: list[NodeId]
    """Members that this server does not hear."""
    strayed_ms: int
    """How far its timestamps are ahead of all wall clocks, if that exceeds the tolerance."""
    lag_ms: dict[NodeId, float]
    """The replication lag of the followers of the groups that it leads."""
    surroundings: Surroundings
    failing_tasks: list[TaskStatus] = []
    damage: DamageStatus | None = None
    is_column_cache_too_small: bool = False
    search_indexes_too_large: int = 0
    shortages: list[Shortage] = []
    late_expiries: list[ExpiryStatus] = []
    sparing_expiries: list[ExpiryStatus] = []
    load: Load = Load(0.0, None, None, None, 0, StatementTotals(0, {}))
    """Every server sends it. It has a default because the fields before it do."""
    incomplete_expiries: list[ExpiryStatus] = []


class PartitionFacts(NamedTuple):
    partition: int
    leader: NodeId | None
    voters: Sequence[NodeId]


class DatabaseFacts(TypedDict):
    """The fields of :class:`Facts` that each database has, with its own partition numbers."""

    partitions: Sequence[PartitionFacts]
    under_replicated: Collection[int]
    too_few_voters: Collection[int]
    differing: Mapping[NodeId, Collection[int]]
    indexes: Sequence[IndexStatus]
    restore: RestoreStatus | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """One server's view of the cluster, with the reports of its peers."""

    own: NodeId
    trouble: str | None = None
    """Why the server has not joined. If set, there are no facts about the cluster."""
    entrance: str = "HOST:PORT"
    """The address at which new servers join, which may differ from the client address."""
    members: Sequence[ListedMember] = ()
    leader: NodeId | None = None
    """The leader of the meta group."""
    replication_factor: int = 3
    clock_offset_ms_max: int = 500
    partitions: Sequence[PartitionFacts] = ()
    under_replicated: Collection[int] = ()
    """Partitions that are under-replicated for any reason."""
    too_few_voters: Collection[int] = ()
    """Partitions that have fewer voters than the replication factor and the members allow."""
    disks: Mapping[NodeId, str] = field(default_factory=dict)
    """ok, full or failed."""
    damage: Sequence[DamageStatus] = ()
    differing: Mapping[NodeId, Collection[int]] = field(default_factory=dict)
    """For each server, the groups whose replica there failed the consistency check."""
    reports: Mapping[NodeId, Report] = field(default_factory=dict)
    """The reports of the servers that responded in time."""
    unsupported: Mapping[NodeId, str] = field(default_factory=dict)
    """The members that the handshake refuses as too old, each with the reason."""
    caches_without_disk: Collection[NodeId] = ()
    """The servers whose column cache is too small for lack of disk space, not of memory."""
    clocks: Mapping[NodeId, tuple[int, int]] = field(default_factory=dict)
    """Lower and upper bounds, in ms, on how far each wall clock is ahead of this server's."""
    timekeepers: Collection[NodeId] = ()
    """The servers whose clocks define the correct time, by majority."""
    rebalancing: RebalancingStatus | None = None
    """None if the meta group's leader did not respond."""
    indexes: Sequence[IndexStatus] = ()
    backups: Sequence[BackupJobStatus] = ()
    pins: Sequence[PinStatus] = ()
    restore: RestoreStatus | None = None
    is_open: bool = False
    """True if the cluster has no user and no API key."""
    is_private: bool = False
    """True for the server of ``kotobadb.open``, which no other can join."""
    follow: FollowStatus | None = None
    history_retention_s: float = 86_400
    advice: Mapping[str, tuple[Sequence[IndexAdvice], float]] = field(default_factory=dict)
    """By database: its missing indexes, and the milliseconds of all its statements."""
    shows_users: bool = True
    databases: Mapping[str, DatabaseFacts] | None = None
    """In a cluster with several databases, those to report on, in place of the same fields here."""

    @property
    def serving(self) -> list[ListedMember]:
        """The members that should be serving."""
        return [one for one in self.members if one.state in ("active", "draining")]

    def is_damaged(self, node: NodeId) -> bool:
        """True if the server gave up its replicas because its store is damaged."""
        report = self.reports.get(node)
        return report is not None and report.damage is not None

    def has_crashed(self, node: NodeId) -> bool:
        """True if the server gave up its replicas because of a bug, not because of its disk."""
        report = self.reports.get(node)
        return report is not None and any(task.is_fatal for task in report.failing_tasks)

    def is_there(self, node: NodeId) -> bool:
        """Return whether the replicas on ``node`` take part in their groups."""
        heard = any(one.member_id == node and one.heard == "active" for one in self.serving)
        return heard and self.disks.get(node) != "failed"
