"""Statement context: the server's subsystems that a Cypher statement uses."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cached_property, partial

from cluster_core.catalog.schema.expiry_policies import ExpiryPolicies
from cluster_core.catalog.schema.index_batches import IndexBatches
from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Random
from cluster_core.common.reports.deployment import Deployment
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.security.read_policy import ReadPolicy
from cluster_core.common.security.write_policy import WritePolicy
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.changefeed.feed import Feed
from cluster_core.coordinator.derived.column_cache import ColumnCache
from cluster_core.coordinator.derived.named_graphs import NamedGraphs
from cluster_core.coordinator.derived.search.indexes import SearchIndexes
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.read.queries import Queries
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.read.snapshot_rounds import Snapshot
from cluster_core.coordinator.statements.activity.admission import Admission
from cluster_core.coordinator.statements.activity.cluster import ClusterActivity
from cluster_core.coordinator.statements.activity.reports import StatementReports
from cluster_core.coordinator.statements.execution.contention import Contention
from cluster_core.coordinator.statements.execution.speculation import SCANNED_MAX, Speculation
from cluster_core.coordinator.statements.reads.creation_order import ReplacedNonces
from cluster_core.coordinator.statements.reads.latest_labels import LatestLabels
from cluster_core.coordinator.statements.reads.restricted_reader import RestrictedReader
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.coordinator.statements.reads.statistics import Sampler
from cluster_core.coordinator.statements.writes.cid_assignment import Origin
from cluster_core.coordinator.write.writes import Writes
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.files.files import CsvFiles
from cluster_core.replication.router import Router
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.results import ServedConsistency
from cluster_core.txn.claims.claimant import Claimants
from cluster_core.txn.validation_round import ValidationRounds

__all__ = ["StatementContext"]


@dataclass(frozen=True)
class StatementContext:
    reads: Reads
    queries: Queries
    writes: Writes
    indexes: IndexTable
    router: Router
    sampler: Sampler
    clock: HybridClock
    random: Random
    limits: LimitConfig
    columns: ColumnCache
    activity: ClusterActivity
    csv_files: CsvFiles
    deployment: Deployment
    searches: SearchIndexes
    governor: ResourceGovernor
    validation: ValidationRounds
    claimants: Claimants
    admission: Admission
    database: str
    named_graphs: NamedGraphs
    feed: Feed
    reports: StatementReports
    expiry: ExpiryPolicies
    index_batches: IndexBatches
    speculation: Speculation = field(default_factory=Speculation)
    contention: Contention = field(default_factory=Contention)
    replaced_nonces: ReplacedNonces = field(default_factory=ReplacedNonces)
    policy: ReadPolicy | None = None
    """A restricted user's transaction has a context of its own, so none of its readers, not even
    that of a retry or a batch, can omit the policy.
    """
    write_policy: WritePolicy | None = None
    """Without one, a user with a read policy cannot write."""

    def snapshot_reader(
        self,
        freshness: Freshness = Freshness(),  # noqa: B008 (it is frozen)
        as_of: Timestamp | None = None,
        *,
        track_reads: bool,
        lasting: bool = False,
    ) -> SnapshotReader:
        """Create a reader that waits for its snapshot no longer than the default request
        timeout.
        """

        async def take(
            deadline: float, as_of: Timestamp | None = as_of
        ) -> tuple[Snapshot, ServedConsistency]:
            soon = min(deadline, in_ms(self.limits.timeout_ms))
            return await self.queries.lasting(freshness, as_of, soon)

        reader = (SnapshotReader if self.policy is None else RestrictedReader)(
            self.reads,
            self.indexes,
            self.columns,
            self.limits,
            take,
            track_reads=track_reads,
            lasting=lasting,
            memory=self.governor.memory,
            policy=self.policy,
        )
        if (
            as_of is not None
            and isinstance(reader, RestrictedReader)
            and reader.policy.nodes.depends_on_names
        ):
            sources = self.reads, self.indexes, self.columns, self.limits, partial(take, as_of=None)
            reader.latest = LatestLabels(
                *sources, track_reads=False, lasting=True, policy=self.policy
            )
        return reader

    def reader_at(self, point: ReadPoint, *, track_reads: bool) -> SnapshotReader:
        """Create a reader for the snapshot of a statement that another server coordinates."""

        async def take(deadline: float) -> tuple[Snapshot, ServedConsistency]:
            return Snapshot(point), "strong"

        assert self.policy is None
        sources = self.reads, self.indexes, self.columns
        return SnapshotReader(*sources, self.limits, take, track_reads=track_reads, lasting=True)

    def speculate(self, reader: SnapshotReader) -> bool:
        """Have a new ``reader`` use a closed snapshot. Return False if there is no recent one."""
        if (snapshot := self.queries.speculative()) is not None:
            reader.speculate(snapshot, self._speculative_limits)
        return snapshot is not None

    @cached_property
    def _speculative_limits(self) -> LimitConfig:
        most = min(self.limits.query_scanned_max, SCANNED_MAX)
        return replace(self.limits, query_scanned_max=most)

    def lazy_origin(self, partition: int | None = None) -> Callable[[], Origin]:
        """Return a function that creates an origin on its first call, and then repeats it."""
        origin: Origin | None = None

        def get() -> Origin:
            nonlocal origin
            if origin is None:
                origin = self.origin(partition)
            return origin

        return get

    def origin(self, partition: int | None = None) -> Origin:
        """Return a new origin. The default partition is one that this server leads, if any."""
        if partition is None:
            partition = self.writes.partition_here()
        if partition is None:
            partitions = self.router.partitions
            partition = partitions.absolute(self.random.randrange(0, partitions.count))
        _, unique = self.indexes.cache().maintained()
        return Origin(self.random.randbytes(16), partition, unique)
