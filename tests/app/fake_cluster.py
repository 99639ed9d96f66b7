"""The operator's side of the fake database: backups, standby, members, health and partitions."""

from typing import Any

import msgspec

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.reports.metrics import ColumnCacheMetrics, Durations, ServerMetrics
from cluster_core.common.reports.status import (
    BackupJobStatus,
    BackupStatus,
    ClusterStatus,
    FollowStatus,
    HealthStatus,
    ListedMember,
    MembershipStatus,
    MembersStatus,
    MemberStatus,
    MoveStatus,
    PartitionsStatus,
    PartitionStatus,
    PinStatus,
    ReadyStatus,
    RebalancingStatus,
    ReplicaStatus,
    ReplicationStatus,
    RestoreStatus,
    StorageStatus,
    TaskStatus,
)
from cluster_core.common.reports.usage import ClusterUsage, ServerUsage
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.errors import NotFound
from cluster_core.jobs.backup.backups import ArchivePage
from cluster_core.jobs.ingest.job import IngestJob
from cluster_core.server.diagnostics import Issue
from cluster_core.server.forwarding import Forwarding
from cluster_core.topology.placement.distribution import DistributionStats, NodeLoad
from tests.app.sample_graph import TIMESTAMP

PIN = PinStatus(
    name="audit", timestamp="1800000000000.00001", age_s=9, ends_at="2027-01-16T08:00:00.000Z"
)
BACKUP_JOB = BackupJobStatus(
    id="5f0c9a1e",
    target="/var/backups",
    every_s=60,
    full_every_s=None,
    share=0.2,
    next_at=None,
    upto=PIN.timestamp,
    age_s=9,
    doubt=None,
    backups=[
        BackupStatus(
            number=1,
            state="done",
            kind="full",
            after=None,
            upto=PIN.timestamp,
            asked_at="2027-01-15T08:00:00.000Z",
            ended_at="2027-01-15T08:00:01.000Z",
            partitions_done=64,
            partition_count=64,
            rows=1_000,
            bytes=90_000,
            detail=None,
        )
    ],
)


class FakeCluster:
    """Records its requests in ``calls``. Each recorded call raises ``failure``, if that is set."""

    node_id = "node1"

    def __init__(self, limits: LimitConfig | None = None) -> None:
        self.config = ClusterConfig(limits=limits or LimitConfig())
        self.forwarding = Forwarding()
        self.memory = MemoryBudget(2 << 30)
        self.calls: list[tuple[Any, dict[str, Any]]] = []
        self.failure: BaseException | None = None
        self.wrong: list[Issue] = []
        self.health = HealthStatus(is_healthy=True, failed_nodes_count=0, reasons=[])
        self.ready = ReadyStatus(
            is_ready=True,
            joined=True,
            storage_ok=True,
            partitions_with_leader=64,
            partition_count=64,
            missing=[],
        )
        self.listed = {name: _member(name) for name in ("node1", "node2")}
        self.removed = [_member("node3", state="removed", heard=None)]
        self.moves = RebalancingStatus(
            paused=False,
            leader_zones=[],
            moving=[
                MoveStatus(
                    partition=17,
                    sources=["node1"],
                    targets=["node2"],
                    step="copying",
                    copied_bytes=4_096,
                )
            ],
            replicas_left=12,
            seconds_left=34,
            stranded=0,
        )

    @property
    def call(self) -> tuple[Any, dict[str, Any]]:
        """The only call there was: what was asked, and how."""
        assert len(self.calls) == 1
        return self.calls[0]

    def _note(self, what: Any, **how: Any) -> None:
        self.calls.append((what, how))
        if self.failure is not None:
            raise self.failure

    # -- Restores, backups and pins ----------------------------------------------------------------

    def _restore(self, asked: Any, **how: Any) -> RestoreStatus:
        self._note(asked, **how)
        return IngestJob(TIMESTAMP, "/backups", "c1", began=TIMESTAMP).status()

    async def restore(self, target: str, **how: Any) -> RestoreStatus:
        return self._restore(("restore", target), **how)

    async def restoring(self) -> RestoreStatus:
        return self._restore("restoring")

    async def insist_on_restore(self, state: str) -> RestoreStatus:
        return self._restore(("insist_on_restore", state))

    async def give_up_restore(self) -> RestoreStatus:
        return self._restore("give_up_restore")

    async def begin_load(self, initial: str) -> RestoreStatus:
        return self._restore(("begin_load", initial))

    async def load_page(self, initial: str, page: bytes) -> int:
        self._note(("load_page", initial, page))
        return 1

    async def finish_load(self, initial: str, total: int) -> RestoreStatus:
        return self._restore(("finish_load", initial, total))

    async def back_up(self, target: str, **how: Any) -> BackupJobStatus:
        self._note(("back_up", target), **how)
        return BACKUP_JOB

    async def backup_jobs(self) -> list[BackupJobStatus]:
        self._note("backup_jobs")
        return [BACKUP_JOB]

    async def stop_backup_job(self, id: str) -> BackupJobStatus:
        self._note(("stop_backup_job", id))
        return BACKUP_JOB

    async def pins(self) -> list[PinStatus]:
        self._note("pins")
        return [PIN]

    async def put_pin(self, name: str, timestamp: int | None = None, **how: Any) -> PinStatus:
        self._note(("put_pin", name, timestamp), **how)
        return PIN

    async def remove_pin(self, name: str) -> PinStatus:
        self._note(("remove_pin", name))
        return PIN

    async def archive_page(self, partition: int, **how: Any) -> ArchivePage:
        self._note(("archive_page", partition), **how)
        return ArchivePage(b"a page", "c1", TIMESTAMP, TIMESTAMP, b"E1")

    # -- Standby -----------------------------------------------------------------------------------

    def _follow(self, asked: Any, **how: Any) -> FollowStatus:
        self._note(asked, **how)
        return FollowStatus(
            state="copying",
            cluster="c2",
            source="https://db1.example.com:8080",
            applied=None,
            lag_ms=None,
            source_seen=None,
            rows_copied=0,
            fenced_at=None,
            unplanned=False,
            switch_refused=None,
            problem=None,
        )

    async def follow(self, source: str) -> FollowStatus:
        return self._follow(("follow", source))

    async def following(self) -> FollowStatus:
        return self._follow("following")

    async def switch(self) -> FollowStatus:
        return self._follow("switch")

    async def promote(self) -> FollowStatus:
        return self._follow("promote")

    async def stop_following(self, *, empty: bool = False) -> FollowStatus:
        return self._follow("stop_following", empty=empty)

    async def answer_follower(self, question: bytes) -> bytes:
        self._note(("answer_follower", question))
        return b"an answer"

    # -- Members -----------------------------------------------------------------------------------

    def bolt_address(self) -> str | None:
        return "0.0.0.0:7687"

    def addresses(self) -> list[str]:
        return [member.address for member in self.listed.values()]

    async def members(self, *, removed: bool = False) -> MembersStatus:
        self._note("members", removed=removed)
        members = [*self.listed.values(), *(self.removed if removed else ())]
        return MembersStatus(version=7, members=members)

    def _change(self, node_id: str, **changes: Any) -> ListedMember:
        if node_id not in self.listed:
            raise NotFound(f"there is no node {node_id}")
        self.listed[node_id] = msgspec.structs.replace(self.listed[node_id], **changes)
        return self.listed[node_id]

    async def remove_member(self, node_id: str, *, force: bool = False) -> ListedMember:
        self._note(("remove_member", node_id), force=force)
        return self._change(node_id, state="lost" if force else "draining")

    async def keep_member(self, node_id: str) -> ListedMember:
        self._note(("keep_member", node_id))
        return self._change(node_id, state="active")

    async def change_member(self, node_id: str, **how: Any) -> ListedMember:
        self._note(("change_member", node_id), **how)
        return self._change(node_id, **{name: new for name, new in how.items() if new is not None})

    async def rebalancing(self) -> RebalancingStatus:
        self._note("rebalancing")
        return self.moves

    async def change_rebalancing(self, **how: Any) -> RebalancingStatus:
        self._note("change_rebalancing", **how)
        known = {name: new for name, new in how.items() if new is not None}
        self.moves = msgspec.structs.replace(self.moves, **known)
        return self.moves

    async def get_distribution_stats(self) -> DistributionStats:
        self._note("distribution")
        loads = [
            NodeLoad(node_id=one.node_id, virtual_nodes=100, replicas=one.replicas, leads=one.leads)
            for one in self.listed.values()
        ]
        return DistributionStats(nodes=loads, variance=0.25, leads_variance=1.556)

    async def get_status(self) -> ClusterStatus:
        self._note("status")
        return ClusterStatus(
            cluster_id="c1",
            node_id="node1",
            version="0.1.0",
            leader="node1",
            term=3,
            membership=MembershipStatus(
                total_nodes=1,
                active_nodes=1,
                suspected_nodes=0,
                failed_nodes=0,
                has_quorum=True,
                health_score=1.0,
                nodes=[
                    MemberStatus(
                        node_id="node1",
                        address="127.0.0.1:8080",
                        state="active",
                        leads=21,
                        replicas=64,
                    )
                ],
            ),
            partitions=PartitionsStatus(
                partition_count=64,
                replication_factor=3,
                without_leader=0,
                under_replicated=0,
                moving=0,
                variance=0.2,
            ),
            replication=ReplicationStatus(
                is_healthy=True,
                replication_lag_ms={"node2": 3.1},
                total_queued_operations=0,
                operations_processed=10452,
                operations_failed=2,
            ),
            storage=StorageStatus(state="ok", disk_bytes=123, disk_free_bytes=456),
        )

    # -- Health and partitions ---------------------------------------------------------------------

    async def check_health(self) -> HealthStatus:
        self._note("health")
        return self.health

    async def issues(self) -> list[Issue]:
        self._note("issues")
        return self.wrong

    async def readiness(self) -> ReadyStatus:
        self._note("ready")
        return self.ready

    def has_substitute(self) -> bool:
        return False

    async def caught_up(self) -> ReadyStatus:
        self._note("caught_up")
        return self.ready

    async def usage(self) -> ClusterUsage:
        self._note("usage")
        server = ServerUsage(
            member_id="node2",
            node_id="node2",
            version="0.9.0",
            disk_state="nearly_full",
            disk_bytes=1 << 30,
            disk_free_bytes=1 << 20,
            disk_capacity_bytes=1 << 31,
            uptime_s=60.0,
            cpu_s=None,
            memory_bytes=None,
            memory_budget_bytes=None,
            statements=0,
            statement_errors=0,
            statement_durations=[],
        )
        return ClusterUsage(servers=[server], unreachable=["node3"])

    async def measure(self) -> ServerMetrics:
        self._note("measures")
        syncs = Durations()
        syncs.add(0.003)
        return ServerMetrics(
            backups=[BACKUP_JOB],
            tasks=[TaskStatus("backups", 2, "KeyError", is_failing=True, is_fatal=False)],
            syncs=syncs,
            flushes=Durations(),
            delays=Durations(),
            failures={"conflict": 2},
            leader_changes=65,
            peers_connected=1,
            replicas_diverged=0,
            clock_ahead_ms=-12,
            subscribers=3,
            subscribers_dropped=1,
            cache_hits=90,
            refusals=[("query_log", False)],
            cache_misses=10,
            cache_bytes=7_000,
            memory=self.memory.metrics(),
            columns=ColumnCacheMetrics(
                size_bytes=9_000,
                hits=40,
                misses=3,
                builds=2,
                reopenings=1,
                read_bytes=70_000,
                property_bytes=5_000,
                sharded=1,
                gathered_rows=11,
                gathered_bytes=120,
                fragment_rows=13,
                fragment_bytes=140,
            ),
        )

    async def partitions(self) -> list[PartitionStatus]:
        self._note("partitions")
        return [_partition(0), _partition(1)]

    async def partition(self, partition: int) -> PartitionStatus:
        self._note(partition)
        if partition >= self.config.partition_count:
            raise NotFound(f"there is no partition {partition}")
        return _partition(partition)

    async def transfer_leadership(self, partition: int, node_id: str) -> PartitionStatus:
        self._note(partition, node_id=node_id)
        if partition >= self.config.partition_count:
            raise NotFound(f"there is no partition {partition}")
        return msgspec.structs.replace(_partition(partition), leader=node_id)

    async def partition_of(self, digest: bytes) -> PartitionStatus:
        self._note(digest)
        return _partition(5)


def _member(name: str, **more: Any) -> ListedMember:
    known = {"state": "active", "heard": "active", **more}
    return ListedMember(
        member_id=name,
        node_id=name,
        address=f"{name}:8080",
        silent_s=0,
        role="voter",
        zone=None,
        leads=21,
        replicas=64,
        **known,
    )


def _partition(number: int) -> PartitionStatus:
    return PartitionStatus(
        partition=number,
        leader="node1",
        term=2,
        commit_index=10,
        applied_index=9,
        replicas=[ReplicaStatus(node_id="node1", replica_id=4, role="voter", match_index=10)],
        preferred=["node1"],
    )
