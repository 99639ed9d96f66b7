"""Diagnostics collection: gathers the facts for the rules in ``server/diagnostics``.

Membership and placement are known locally. Every peer is asked about its own disk, clock and host,
and the meta group's leader about replica moves. No response is awaited longer than ``ANSWERS_S``.
The same reports give the servers' resource usage.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from itertools import compress
from typing import Final, NamedTuple

import msgspec

from cluster_core.catalog.databases import DatabaseInfo
from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.common.ports import Clock, StorageState
from cluster_core.common.release import VERSION
from cluster_core.common.reports.status import DamageStatus, IndexStatus, ListedMember
from cluster_core.common.reports.usage import ClusterUsage, DurationBucket, ServerUsage
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP, NodeId, group_of
from cluster_core.common.versioning.versions import V0_10_HELD_LOCKS
from cluster_core.common.wire import UNREADABLE
from cluster_core.coordinator.statements.activity.statistics import upper_bound_s
from cluster_core.errors import KotobaError
from cluster_core.graph.indexes.definitions import is_constraint
from cluster_core.jobs.ingest.job import JOB, decode_job
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.server.database import Database
from cluster_core.server.diagnostics import (
    DatabaseFacts,
    Facts,
    PartitionFacts,
    Report,
    Surroundings,
)
from cluster_core.server.diagnostics.facts import Load
from cluster_core.server.diagnostics.hardware import is_disk_nearly_full
from cluster_core.server.health import groups_of, leaders_of, members_status, replication_lag_ms
from cluster_core.server.redundancy import redundancy_of
from cluster_core.server.repair import damage_in
from cluster_core.server.server import Server

__all__ = ["Diagnostics"]

ANSWERS_S: Final = 1.5
"""Timeout for responses. A server that has been silent for a second is not asked at all."""
USAGE_S: Final = 0.5
"""The same for the resource usage, which is polled."""


_REPORT: Final = Method("examination.report", EMPTY, Report, timeless=True)
_LACKS_DISK: Final = Method("examination.cache_lacks_disk", EMPTY, bool)


class _Lacking(NamedTuple):
    """The groups that are under-replicated, and those with too few voters."""

    replicas: set[int]
    voters: set[int]


class Diagnostics:
    """Collects diagnostic facts, and serves this server's report to its peers.

    ``wall`` is the machine's raw clock, whether or not it is trusted. ``started_s`` is its steady
    time at the server's start.
    """

    def __init__(
        self,
        node: Server,
        wall: Clock,
        surroundings: Callable[[], Surroundings],
        own_damage: Callable[[], DamageStatus | None],
        started_s: float,
    ) -> None:
        self._started_s = started_s
        self._node = node
        self._wall = wall
        self._surroundings = surroundings
        self._own_damage = own_damage
        node.rpc.serve(_REPORT, self._serve)
        node.rpc.serve(_LACKS_DISK, self._serve_lacks_disk)

    async def facts(self, is_shown: Callable[[str], bool]) -> Facts:
        """Collect the current facts about the cluster, and about the databases that are shown."""
        node, deadline = self._node, within(ANSWERS_S)

        def indexes_of(name: str) -> IndexTable | None:
            info = node.database_catalog.find(name) if is_shown(name) else None
            return None if info is None else node.databases.of(info).indexes

        rebalancing, indexes, told, advice = await asyncio.gather(
            _in_time(node.progress.status(deadline), deadline),
            self._indexes(is_shown, deadline),
            self._ask_peers(deadline),
            node.statement_reports.advice(indexes_of),
        )
        small = [peer for peer, (report, _) in told.items() if report.is_column_cache_too_small]
        without_disk = await self._caches_without_disk(small, within(ANSWERS_S))
        everything = node.database_catalog.list()
        groups = groups_of(node)
        leaders, redundancy = leaders_of(node, groups), redundancy_of(node, groups)
        lacking = _Lacking(set(redundancy.under_replicated), set(redundancy.too_few_voters))
        databases = {
            info.name: self._of_database(info, leaders, lacking, indexes.get(info.id) or ())
            for info in everything
            if is_shown(info.name)
        }
        distrusted = node.comparison.distrusted()
        differing = {peer: {META_GROUP}.intersection(own) for peer, own in distrusted.items()}
        leader = node.router.leader(META_GROUP)
        reports = {node.node_id: self._report(), **{peer: one for peer, (one, _) in told.items()}}
        recorded = damage_in(node.member_directory.members, self._wall.wall_ms())
        facts = Facts(
            own=node.node_id,
            entrance=node.member_directory.place_of(node.node_id).for_peers,
            members=members_status(node).members,
            leader=None if leader is None or node.liveness.state(leader) == "failed" else leader,
            replication_factor=node.initial_cluster.replication_factor,
            clock_offset_ms_max=node.config.replication.clock_offset_ms_max,
            disks=node.storage.states(),
            differing=differing,
            reports=reports,
            unsupported=node.member_directory.unsupported,
            caches_without_disk=without_disk,
            damage=[one.damage for one in reports.values() if one.damage is not None] + recorded,
            clocks={node.node_id: (0, 0), **{peer: ahead for peer, (_, ahead) in told.items()}},
            timekeepers=node.member_directory.members.timekeepers,
            rebalancing=rebalancing,
            advice=advice,
            backups=node.backups.known(),
            pins=node.backups.pins.known(),
            is_open=node.credentials.principals(may_be_old=True).is_open,
            is_private=node.config.keys.admin_is_owner,
            follow=node.following.known(),
            history_retention_s=node.config.replication.history_retention_ms / 1000,
        )
        if len(everything) > 1 or not databases:
            return replace(facts, databases=databases)
        return replace(replace(facts, **databases[everything[0].name]), differing=distrusted)

    async def usage(self) -> ClusterUsage:
        """Collect the resource usage of the members that respond within ``USAGE_S``."""
        node, responses = self._node, await self._ask_peers(within(USAGE_S))
        reports = {peer: report for peer, (report, _) in responses.items()}
        reports[node.node_id] = self._report()
        members, disks = members_status(node).members, node.storage.states()
        return ClusterUsage(
            servers=[
                _usage_of(member, reports[member.member_id], disks.get(member.member_id, "ok"))
                for member in members
                if member.member_id in reports
            ],
            unreachable=[member.node_id for member in members if member.member_id not in reports],
        )

    def _of_database(
        self,
        info: DatabaseInfo,
        leaders: Mapping[int, NodeId | None],
        lacking: _Lacking,
        indexes: Sequence[IndexStatus],
    ) -> DatabaseFacts:
        node, numbered = self._node, list(enumerate(info.partitions.groups))
        job = node.meta.for_database(info.id).state(JOB)
        return DatabaseFacts(
            partitions=[
                PartitionFacts(partition, leaders[group], node.tables[group].voter_nodes)
                for partition, group in numbered
            ],
            under_replicated={number for number, group in numbered if group in lacking.replicas},
            too_few_voters={number for number, group in numbered if group in lacking.voters},
            differing={
                peer: [group_of(number) for number, group in numbered if group in distrusted]
                for peer, distrusted in node.comparison.distrusted().items()
            },
            indexes=indexes,
            restore=None if job is None else decode_job(job).status(),
        )

    async def _indexes(
        self, is_shown: Callable[[str], bool], deadline: float
    ) -> dict[int, list[IndexStatus] | None]:
        """Fetch the statuses of the unfinished constraints: no index can be conflicted."""
        node = self._node
        changing = filter(None, map(node.database_catalog.by_id, sorted(node.upkeep.changing)))
        opened = [node.databases.of(info) for info in changing if is_shown(info.name)]
        found = await asyncio.gather(*(_in_time(_constraints(each), deadline) for each in opened))
        return {database.id: statuses for database, statuses in zip(opened, found, strict=True)}

    async def _ask_peers(self, deadline: float) -> dict[NodeId, tuple[Report, tuple[int, int]]]:
        peers = sorted(self._node.rpc.peers)
        answers = await asyncio.gather(
            *(_in_time(self._ask(peer, deadline), deadline) for peer in peers)
        )
        return {peer: answer for peer, answer in zip(peers, answers, strict=True) if answer}

    async def _ask(self, peer: NodeId, deadline: float) -> tuple[Report, tuple[int, int]]:
        """Return a peer's report, with lower and upper bounds on how far its clock is ahead."""
        asked = self._wall.wall_ms()
        report = await self._node.rpc.call(peer, _REPORT, None, deadline)
        answered = self._wall.wall_ms()
        return report, (report.wall_ms - answered, report.wall_ms - asked)

    async def _caches_without_disk(self, peers: list[NodeId], deadline: float) -> list[NodeId]:
        node = self._node
        calls = [node.rpc.call(peer, _LACKS_DISK, None, deadline) for peer in peers]
        answers = await asyncio.gather(*(_in_time(call, deadline) for call in calls))
        return list(compress([node.node_id, *peers], [node.column_metrics.lacks_disk, *answers]))

    async def _serve_lacks_disk(self, peer: NodeId, request: None) -> bool:
        return self._node.column_metrics.lacks_disk

    async def _serve(self, peer: NodeId, request: None) -> Report:
        return self._report()

    def _comparable_surroundings(self) -> Surroundings:
        """The previous release has another default of ``lock_waits``, and the two mix safely."""
        surroundings = self._surroundings()
        if self._node.cluster_version.current >= V0_10_HELD_LOCKS:
            return surroundings
        settings = dict(surroundings.uniform_settings)
        settings.pop("--lock-waits", None)
        return msgspec.structs.replace(surroundings, uniform_settings=settings)

    def _report(self) -> Report:
        node = self._node
        members, damage = node.member_directory.members.present, self._own_damage()
        return Report(
            version=VERSION,
            wall_ms=self._wall.wall_ms(),
            disk_bytes=node.engine.disk_bytes(),
            disk_free_bytes=node.engine.disk_free_bytes(),
            reserve_bytes=node.engine.reserve_bytes,
            sync_ms=round(node.host.sync_ms, 1),
            unheard=[
                one
                for one in members
                if not node.liveness.is_heard(one) or one in node.relay.relayed()
            ],
            strayed_ms=node.clocks.strayed_ms,
            lag_ms=replication_lag_ms(node),
            surroundings=self._comparable_surroundings(),
            failing_tasks=node.supervisor.failing(),
            damage=damage if damage is not None and damage.state != "repairing" else None,
            is_column_cache_too_small=node.column_metrics.is_too_large,
            search_indexes_too_large=node.search_metrics.too_large,
            shortages=node.memory.shortages.recent(),
            late_expiries=[
                status
                for status in node.databases.expiry_statuses()
                if status.is_behind or status.error
            ],
            sparing_expiries=[
                status for status in node.databases.expiry_statuses() if status.warning
            ],
            load=self._load(),
            incomplete_expiries=[
                status for status in node.databases.expiry_statuses() if status.never_due
            ],
        )

    def _load(self) -> Load:
        node, process = self._node, self._node.memory.process
        return Load(
            uptime_s=round(self._wall.steady_s() - self._started_s, 3),
            cpu_s=None if process is None else round(process.cpu_s(), 3),
            memory_bytes=None if process is None else process.resident_bytes() or None,
            memory_budget_bytes=node.memory.total_bytes,
            disk_capacity_bytes=node.engine.disk_capacity_bytes(),
            statements=node.activity.local.statements.totals(),
        )


def _usage_of(member: ListedMember, report: Report, disk: StorageState) -> ServerUsage:
    load = report.load
    return ServerUsage(
        member_id=member.member_id,
        node_id=member.node_id,
        version=report.version,
        disk_state="nearly_full" if disk == "ok" and is_disk_nearly_full(report) else disk,
        disk_bytes=report.disk_bytes,
        disk_free_bytes=report.disk_free_bytes,
        disk_capacity_bytes=load.disk_capacity_bytes,
        uptime_s=load.uptime_s,
        cpu_s=load.cpu_s,
        memory_bytes=load.memory_bytes,
        memory_budget_bytes=load.memory_budget_bytes,
        statements=sum(load.statements.histogram.values()),
        statement_errors=load.statements.errors,
        statement_durations=[
            DurationBucket(upto_ms=round(1000 * upper_bound_s(bucket), 6), count=count)
            for bucket, count in sorted(load.statements.histogram.items())
        ],
    )


async def _constraints(database: Database) -> list[IndexStatus]:
    changing = database.indexes.cache().changing.values()
    return await database.indexes.progress.statuses(list(filter(is_constraint, changing)))


async def _in_time[T](answer: Awaitable[T], deadline: float) -> T | None:
    """Await a response; return None if it is late, an error or unreadable."""
    try:
        async with asyncio.timeout_at(deadline):
            return await answer
    except (KotobaError, TimeoutError, *UNREADABLE):
        return None
