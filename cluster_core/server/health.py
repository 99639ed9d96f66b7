"""Status, health and readiness reports, computed from one server's local state.

A report is about one database, whose partitions it numbers from 0, or about the whole cluster. No
report here names a database.
"""

import asyncio
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from itertools import chain
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.databases import DatabaseInfo
from cluster_core.common.config import ClusterConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Engine, StorageState
from cluster_core.common.release import VERSION
from cluster_core.common.reports.status import (
    ClusterStatus,
    DamageStatus,
    HealthStatus,
    ListedMember,
    MembershipStatus,
    MembersStatus,
    MemberStatus,
    PartitionsStatus,
    PartitionStatus,
    ReadyStatus,
    ReplicaStatus,
    ReplicationStatus,
    StorageStatus,
    TaskStatus,
)
from cluster_core.common.security.principals import UNRESTRICTED, Principal
from cluster_core.common.types import (
    META_GROUP,
    GroupId,
    NodeId,
    NodeName,
    ReplicaId,
    group_of,
    listing_order,
    name_of,
    title_of,
)
from cluster_core.errors import NotFound
from cluster_core.replication.mode import ModeName
from cluster_core.replication.replica import Replica
from cluster_core.server.database import Database
from cluster_core.server.redundancy import meta_voters, redundancy_of
from cluster_core.server.repair import damage_in
from cluster_core.server.server import Server
from cluster_core.topology.membership.members import Member
from cluster_core.topology.placement.distribution import DistributionStats, distribution
from cluster_core.topology.placement.layout import Layout
from cluster_core.topology.placement.table import GroupTable

__all__ = [
    "ServerView",
    "absolute_partition",
    "availability_of",
    "catch_up_of",
    "cautions_of",
    "distribution_of",
    "groups_of",
    "health_of",
    "leaders_of",
    "members_status",
    "partition_status",
    "partitions_of",
    "readiness_of",
    "replication_lag_ms",
    "status_of",
    "with_refusals",
]


class ServerView(NamedTuple):
    """The input of the reports.

    ``founded`` is None until the server has joined a cluster, and ``trouble`` then gives the
    reason, if known. ``engine`` is None before the store is open, and while there is no room to
    open it (``waits_for_room``).
    """

    node_id: NodeName
    config: ClusterConfig
    engine: Engine | None
    founded: Server | None
    trouble: str | None
    waits_for_room: bool = False
    failing_tasks: Sequence[TaskStatus] = ()
    own_damage: DamageStatus | None = None
    scrubbed_bytes: int = 0

    @property
    def damage(self) -> list[DamageStatus]:
        """All damage that the cluster has recorded, plus this server's until it is recorded."""
        own = [] if self.own_damage is None else [self.own_damage]
        if self.founded is None:
            return own
        members, now_ms = self.founded.member_directory.members, self.founded.clock.time_of_day_ms()
        return [one for one in own if one.state != "repairing"] + damage_in(members, now_ms)

    @property
    def fatal_failures(self) -> list[str]:
        """The crashes that keep this server from serving, as sentences."""
        return [task.describe(self.node_id) for task in self.failing_tasks if task.is_fatal]

    @property
    def storage_state(self) -> StorageState:
        if self.founded is not None:
            return self.founded.storage.state
        if self.engine is not None:
            return self.engine.state
        return "full" if self.waits_for_room else "failed"

    @property
    def has_replicas(self) -> bool:
        """False once the disk has failed or is completely full."""
        return self.founded is not None and self.founded.host.storage_error is None


def groups_of(
    node: Server, database: DatabaseInfo | None = None, viewer: Principal = UNRESTRICTED
) -> Collection[GroupId]:
    """Return the groups of ``database``, or of all databases, as far as ``viewer`` sees them."""
    databases = node.database_catalog.list() if database is None else [database]
    seen = (info.partitions.groups for info in databases if viewer.sees(info.name))
    return dict.fromkeys(chain.from_iterable(seen)).keys()


def status_of(
    cluster: ServerView, database: DatabaseInfo | None = None, viewer: Principal = UNRESTRICTED
) -> ClusterStatus:
    """Return the status of the servers and of one database, by default ``neo4j``.

    To a ``viewer`` who may not see that database, it has no partitions. Clients of any database
    find the servers this way.
    """
    node = cluster.founded
    if node is None:
        return _status_before_bootstrap(cluster)
    database = database or node.database_catalog.default
    groups = groups_of(node, database, viewer)
    meta = node.host.replicas.get(META_GROUP)
    leader = node.router.leader(META_GROUP)
    return ClusterStatus(
        cluster_id=node.initial_cluster.cluster_id,
        node_id=name_of(node.node_id),
        version=VERSION,
        leader=None if leader is None else name_of(leader),
        term=0 if meta is None else meta.raft.term,
        membership=_membership(node, groups),
        partitions=partitions_of(node, groups),
        replication=_replication(
            node, groups, node.databases.opened.get(database.id) if groups else None
        ),
        storage=_storage(cluster),
        mode=_mode(node, database) if groups else "open",
        pins=node.backups.pins.known(),
        follow=node.following.known(),
        upgrade=node.cluster_version.status(),
    )


def _mode(node: Server, database: DatabaseInfo) -> ModeName:
    mode = node.meta.for_database(database.id).mode().name
    return "restoring" if database.state == "restoring" else mode


def _status_before_bootstrap(cluster: ServerView) -> ClusterStatus:
    return ClusterStatus(
        cluster_id=None,
        node_id=cluster.node_id,
        version=VERSION,
        leader=None,
        term=0,
        membership=MembershipStatus(
            total_nodes=0,
            active_nodes=0,
            suspected_nodes=0,
            failed_nodes=0,
            has_quorum=False,
            health_score=0.0,
            nodes=[],
        ),
        partitions=PartitionsStatus(
            partition_count=cluster.config.partition_count,
            replication_factor=cluster.config.replication_factor,
            without_leader=cluster.config.partition_count,
            under_replicated=cluster.config.partition_count,
            moving=0,
            variance=0.0,
        ),
        replication=ReplicationStatus(
            is_healthy=False,
            replication_lag_ms={},
            total_queued_operations=0,
            operations_processed=0,
            operations_failed=0,
        ),
        storage=_storage(cluster),
    )


def leaders_of(node: Server, groups: Iterable[GroupId]) -> dict[int, NodeId | None]:
    """Return the leader of each partition's group; None if it is unknown or has failed."""
    leaders = {group: _leader_of(node, group) for group in groups}
    return {
        group: leader if leader is None or node.liveness.state(leader) != "failed" else None
        for group, leader in leaders.items()
    }


def _leader_of(node: Server, group: int) -> NodeId | None:
    leader, claimant = node.router.leader(group), node.router.claims.get(group)
    if leader is None and group not in node.host.replicas and claimant in node.peers_up:
        return claimant
    return leader


def _replica_counts(node: Server, groups: Iterable[GroupId]) -> Counter[NodeId]:
    return Counter(name for group in groups for name in set(node.tables[group].members.values()))


def _membership(node: Server, groups: Collection[GroupId]) -> MembershipStatus:
    led = Counter(leaders_of(node, groups).values())
    held = Counter(name for group in groups for name in set(node.tables[group].nodes))
    voters = meta_voters(node)
    members = [
        MemberStatus(
            node_id=member.name,
            address=node.member_directory.address_of(member.node_id),
            state=node.liveness.state(member.node_id),
            role=member.role,
            zone=member.zone,
            leads=led[member.node_id],
            replicas=held[member.node_id],
        )
        for member in _counted(node)
    ]
    states = [member.state for member in members]
    active = states.count("active")
    reached = sum(node.liveness.is_confirmed(voter) for voter in voters)
    return MembershipStatus(
        total_nodes=len(members),
        active_nodes=active,
        suspected_nodes=states.count("suspected"),
        failed_nodes=states.count("failed"),
        has_quorum=reached > len(voters) // 2,
        health_score=round(active / len(members), 3),
        nodes=members,
    )


def _counted(node: Server) -> list[Member]:
    """Return the members that should be up: all except the lost ones."""
    return [member for member in _listed(node.member_directory.members) if member.state != "lost"]


def _listed(members: Iterable[Member]) -> list[Member]:
    return sorted(members, key=lambda member: listing_order(member.node_id))


def members_status(
    node: Server, *, removed: bool = False, viewer: Principal = UNRESTRICTED
) -> MembersStatus:
    """Return the member list as known here; with ``removed``, former members too."""
    members = node.member_directory.members
    groups = groups_of(node, None, viewer)
    led, held = Counter(leaders_of(node, groups).values()), _replica_counts(node, groups)
    return MembersStatus(
        version=members.version,
        members=[
            ListedMember(
                member_id=member.node_id,
                node_id=member.name,
                address=node.member_directory.address_of(member.node_id),
                state=member.state,
                heard=None if member.state == "removed" else node.liveness.state(member.node_id),
                silent_s=int(node.liveness.unheard_s(member.node_id)),
                role=member.role,
                zone=member.zone,
                leads=led[member.node_id],
                replicas=held[member.node_id],
                virtual_nodes=member.virtual_nodes,
                given_up=member.given_up,
            )
            for member in _listed(members.members if removed else members)
        ],
    )


def partitions_of(node: Server, groups: Collection[GroupId]) -> PartitionsStatus:
    """Count the partitions with these groups by their condition."""
    redundancy = redundancy_of(node, groups)
    unfinished = node.rebalancer.unfinished(node.member_directory.members)
    moving = {group for group in groups if group in unfinished}
    if node.rebalancer.wanted.paused:
        # Moves that only improve the balance will not start, so scripts must not wait for them.
        under_way = {group for group in groups if not node.tables[group].settled}
        moving &= under_way.union(redundancy.too_few_voters)
    moving |= node.progress.filling_here().intersection(groups)
    return PartitionsStatus(
        partition_count=len(groups),
        replication_factor=node.initial_cluster.replication_factor,
        without_leader=sum(leader is None for leader in leaders_of(node, groups).values()),
        under_replicated=len(redundancy.under_replicated),
        moving=len(moving),
        variance=distribution_of(node, groups).variance,
    )


def distribution_of(node: Server, groups: Collection[GroupId]) -> DistributionStats:
    """Return the distribution of replicas and leaderships, as known here."""
    holders = node.rebalancer.holders(node.member_directory.members)
    tables = {group: node.tables[group] for group in groups}
    layout = Layout(holders, tables, node.initial_cluster.replication_factor)
    return distribution(layout, leaders_of(node, groups).values())


def _replication(
    node: Server, groups: Collection[GroupId], opened: Database | None
) -> ReplicationStatus:
    found = map(node.host.replicas.get, (META_GROUP, *groups))
    replicas = [replica for replica in found if replica is not None]
    lags = replication_lag_ms(node, replicas)
    bound_ms = node.config.membership.failure_timeout_ms
    return ReplicationStatus(
        is_healthy=all(lag < bound_ms for lag in lags.values()),
        replication_lag_ms=lags,
        total_queued_operations=sum(replica.queued for replica in replicas),
        operations_processed=0 if opened is None else opened.writes.processed,
        operations_failed=0 if opened is None else opened.writes.failures.total(),
    )


def replication_lag_ms(
    node: Server, replicas: Iterable[Replica] | None = None
) -> dict[NodeName, float]:
    """Return, for each follower of a group led here, the lag of its slowest replica."""
    now = asyncio.get_running_loop().time()
    lags: dict[NodeName, float] = {}
    for replica in node.host.replicas.values() if replicas is None else replicas:
        if not replica.is_leader:
            continue
        for other in replica.raft.configuration.members:
            name = replica.members.get(other)
            if other != replica.id and name is not None:
                lag = (now - replica.level_since(other, now)) * 1000
                lags[name_of(name)] = round(max(lag, lags.get(name_of(name), 0.0)), 1)
    return lags


def _storage(cluster: ServerView) -> StorageStatus:
    engine = cluster.engine
    return StorageStatus(
        state=cluster.storage_state,
        disk_bytes=0 if engine is None else engine.disk_bytes(),
        disk_free_bytes=0 if engine is None else engine.disk_free_bytes(),
        scrubbed_bytes=cluster.scrubbed_bytes,
        damage=cluster.damage,
    )


def health_of(
    cluster: ServerView, database: DatabaseInfo | None = None, viewer: Principal = UNRESTRICTED
) -> HealthStatus:
    """Report the health of the servers, and of one database or all.

    ``can_serve`` concerns only this server, so that one dead peer or one leaderless database does
    not take every server out of a load balancer.
    """
    status = status_of(cluster, database, viewer)
    if cluster.founded is None:
        reason = cluster.trouble or "this server has not joined a cluster yet"
        return HealthStatus(
            is_healthy=False, failed_nodes_count=0, reasons=[reason], can_serve=False
        )
    groups = groups_of(cluster.founded, database, viewer)
    leaderless = sum(leader is None for leader in leaders_of(cluster.founded, groups).values())
    reasons = [task.describe(cluster.node_id) for task in cluster.failing_tasks]
    reasons += [one.describe() for one in status.storage.damage if one.state != "repaired"]
    reasons += [
        f"{member.node_id} is {member.state}"
        for member in status.membership.nodes
        if member.state != "active"
    ]
    liveness = cluster.founded.liveness
    reasons += [
        f"{cluster.node_id} has no connection with {member.name}"
        for member in _counted(cluster.founded)
        if liveness.state(member.node_id) == "active" and not liveness.is_heard(member.node_id)
    ]
    reasons += [
        f"{cluster.node_id} reaches {name_of(peer)} only through {', '.join(map(name_of, relays))}"
        for peer, relays in cluster.founded.relay.relayed().items()
    ]
    if not status.membership.has_quorum:
        reasons.append("fewer than half of the servers are reachable")
    if leaderless:
        reasons.append(f"{leaderless} partitions have no leader")
    elif status.leader is None:
        reasons.append("the meta group has no leader")
    if status.mode == "restoring":
        subject = "the database" if database is not None else "the cluster"
        reasons.append(f"{subject} is being restored and serves no queries")
    reasons += [
        f"the disk of {name_of(name)} {'is full' if state == 'full' else 'failed'}"
        for name, state in cluster.founded.storage.states().items()
        if state != "ok"
    ]
    reasons += [
        f"the clock of {name_of(name)} is {ahead_ms / 1000:.1f} s ahead of its peers'"
        for name, ahead_ms in cluster.founded.clocks.ahead_ms().items()
    ]
    if strayed_ms := cluster.founded.clocks.strayed_ms:
        reasons.append(
            f"the timestamps of {cluster.node_id} are {strayed_ms / 1000:.0f} s ahead of "
            "the servers' clocks"
        )
    reasons += [
        f"the replica of {_title(cluster.founded, group)} at {name_of(name)} differs from the "
        f"others and is being rebuilt"
        for name, distrusted in cluster.founded.comparison.distrusted().items()
        for group in sorted(distrusted)
        if group == META_GROUP or group in groups
    ]
    reasons += _refusal_reasons(cluster.founded)
    reasons += _redundancy_reasons(cluster.founded, groups)
    return HealthStatus(
        is_healthy=not reasons,
        failed_nodes_count=status.membership.failed_nodes,
        reasons=reasons,
        can_serve=cluster.has_replicas
        and status.membership.has_quorum
        and not cluster.fatal_failures
        and not cluster.founded.refusals.fails_probes(),
    )


def _title(node: Server, group: GroupId) -> str:
    database = node.database_catalog.of_group(group)
    return title_of(group) if database is None else database.partitions.title_of(group)


def _refusal_reasons(node: Server) -> list[str]:
    reasons = [
        f"{member.name} {refusal}"
        for member in node.member_directory.members
        for refusal in node.refusals.of(member.node_id)
    ]
    if not node.credentials.is_current:
        reasons.append(f"{name_of(node.node_id)} has not received the current API keys and users")
    return reasons


def _redundancy_reasons(node: Server, groups: Collection[GroupId]) -> list[str]:
    found, own = redundancy_of(node, groups), name_of(node.node_id)
    if found.is_stale:
        return [f"{own} has not caught up with the cluster, so its view may be out of date"]
    reasons = []
    if found.under_replicated:
        total = len(groups)
        reasons.append(f"{len(found.under_replicated)} of {total} partitions are under-replicated")
    if found.catching_up:
        reasons.append(f"{own} is catching up on {len(found.catching_up)} of its replicas")
    if found.meta_has_too_few_voters:
        reasons.append("the meta group has fewer voters than the members allow")
    reasons += [
        f"{member.name} was forced out, and is not replaced yet"
        for member in node.member_directory.members
        if member.state == "lost" and member.damage is None
    ]
    return reasons


def readiness_of(cluster: ServerView, database: DatabaseInfo | None = None) -> ReadyStatus:
    """Only the partitions of one database count, by default those of ``neo4j``."""
    return _readiness(cluster, database, ())


def with_refusals(cluster: ServerView, ready: ReadyStatus) -> ReadyStatus:
    """Return readiness for a load balancer: a server that diverts its clients is not ready."""
    node = cluster.founded
    if node is None or not node.refusals.fails_probes():
        return ready
    refusals = (f"this server {refusal}" for refusal in node.refusals.of(node.node_id))
    return replace(ready, is_ready=False, missing=[*ready.missing, *refusals])


def availability_of(cluster: ServerView) -> ReadyStatus:
    """Return readiness apart from the partitions that no server can serve."""
    node = cluster.founded
    groups = () if node is None else node.database_catalog.default.partitions.groups
    return _readiness(cluster, None, () if node is None else _without_quorum(node, groups))


def _without_quorum(node: Server, groups: Iterable[GroupId]) -> set[GroupId]:
    """Return the groups that have lost half their voters. A server that is cut off cannot tell."""
    if not _is_reachable(node, node.router.leader(META_GROUP)):
        return set()
    working = {
        server
        for server in node.member_directory.members.present
        if node.liveness.state(server) == "active" and node.storage.has_replicas(server)
    }
    leaderless = (group for group in groups if not _is_reachable(node, _leader_of(node, group)))
    voters = {group: node.tables[group].voter_nodes for group in leaderless}
    return {
        group
        for group, servers in voters.items()
        if 2 * len(working.intersection(servers)) <= len(servers)
    }


def _readiness(
    cluster: ServerView, database: DatabaseInfo | None, excused: Collection[GroupId]
) -> ReadyStatus:
    node = cluster.founded
    storage_ok = cluster.storage_state == "ok"
    if node is None:
        return ReadyStatus(
            is_ready=False,
            joined=False,
            storage_ok=storage_ok,
            partitions_with_leader=0,
            partition_count=cluster.config.partition_count,
            missing=[cluster.trouble or "waiting for the other initial servers"],
        )
    groups = (database or node.database_catalog.default).partitions.groups
    count, leaders = len(groups), leaders_of(node, groups).values()
    reachable = sum(_is_reachable(node, leader) for leader in leaders)
    missing = cluster.fatal_failures
    if not missing and not cluster.has_replicas:
        state = cluster.storage_state
        missing.append(f"the disk of this server {'is full' if state == 'full' else 'failed'}")
    if ahead_ms := node.clocks.own_ahead_ms:
        missing.append(f"the clock of this server is {ahead_ms / 1000:.1f} s ahead of its peers'")
    if node.ready_servers.is_stopping:
        missing.append("this server is stopping")
    if not node.credentials.is_current:
        missing.append("this server has not received the current API keys and users yet")
    elif (adoption := node.first_administrator.trouble) is not None:
        missing.append(adoption)
    if (reachable + len(excused)) * 10 < count * 9:
        missing.append(f"{count - reachable} of {count} partitions have no leader within reach")
    return ReadyStatus(
        is_ready=not missing,
        joined=True,
        storage_ok=storage_ok,
        partitions_with_leader=reachable,
        partition_count=count,
        missing=missing,
    )


def catch_up_of(cluster: ServerView) -> ReadyStatus:
    """Return readiness that also requires this server to have caught up once since its start.

    Only then may a rolling restart stop the next server. Later lag and leaderless partitions do not
    count, because load or one failed database would take every server out of a load balancer.
    """
    ready, node = availability_of(cluster), cluster.founded
    if node is None:
        return ready
    if node.has_caught_up:
        is_connected = _is_reachable(node, node.router.leader(META_GROUP))
        groups = node.database_catalog.default.partitions.groups
        return _readiness(cluster, None, groups) if is_connected else ready
    missing = [*ready.missing, *_arrears(node)]
    node.has_caught_up = not missing
    return msgspec.structs.replace(ready, is_ready=not missing, missing=missing)


def _arrears(node: Server) -> list[str]:
    """Describe the data that this server has yet to receive, in all databases."""
    groups = groups_of(node)
    lost = _without_quorum(node, groups)
    found = redundancy_of(node, [group for group in groups if group not in lost])
    if found.is_stale:
        return ["this server is catching up on the member list and the partition table"]
    if found.catching_up:
        return [f"this server is catching up on {len(found.catching_up)} of its replicas"]
    own = name_of(node.node_id)
    earlier = (one for one in node.member_directory.members if one.node_id != node.node_id)
    if any(member.name == own for member in earlier):
        return ["the replicas of this server's lost disk are not replaced yet"]
    if found.too_few_voters and not node.was_restarted:
        return [f"{len(found.too_few_voters)} partitions have too few voters yet"]
    return []


def cautions_of(cluster: ServerView) -> list[str]:
    """Return warnings that an operator should see even while the cluster is healthy."""
    node = cluster.founded
    if node is None or node.initial_cluster.replication_factor == 1:
        return []
    groups = (group for group in node.tables if group != META_GROUP)
    if all(node.placements.voters_at_least(group) > 1 for group in groups):
        return []
    return ["acknowledged writes may be on one disk only, until three servers vote"]


def _is_reachable(node: Server, leader: NodeId | None) -> bool:
    return leader is not None and (leader == node.node_id or leader in node.peers_up)


def absolute_partition(partitions: Partitions, partition: int) -> int:
    """Return the cluster-wide number of a partition that a client has named. Raises NotFound."""
    if not 0 <= partition < partitions.count:
        raise NotFound(f"there is no partition {partition}")
    return partitions.absolute(partition)


def partition_status(node: Server, partitions: Partitions, partition: int) -> PartitionStatus:
    """Return the status of one partition. Raises NotFound."""
    group = group_of(absolute_partition(partitions, partition))
    table = node.tables[group]
    replica = node.host.replicas.get(group)
    diverged = node.comparison.at(group)
    leads = replica is not None and replica.is_leader
    leader = node.router.leader(group)
    return PartitionStatus(
        partition=partition,
        leader=None if leader is None else name_of(leader),
        term=0 if replica is None else replica.raft.term,
        commit_index=0 if replica is None else replica.raft.commit,
        applied_index=0 if replica is None else replica.applied,
        replicas=[
            ReplicaStatus(
                node_id=name_of(name),
                replica_id=other,
                role=_role_of(table, other),
                match_index=replica.raft.match_index(other) if leads and replica else None,
                state="diverged" if name in diverged else "ok",
            )
            for other, name in table.members.items()
        ],
        preferred=[name_of(name) for name in table.nodes],
    )


def _role_of(table: GroupTable, replica: ReplicaId) -> str:
    if replica in table.voters:
        return "voter"
    return "learner" if replica in table.learners else "leaving"
