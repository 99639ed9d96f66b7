"""Under-replication check, from one server's local state.

The result is conservative: a replica counts only if this server knows that it works. The partition
table gives the *desired* placement, so a moving partition is credited with no more voters than it
had when it was last seen settled. A server with a stale table reports every partition.
"""

import asyncio
from collections.abc import Collection
from typing import Final, NamedTuple

from cluster_core.common.hlc import wall_of
from cluster_core.common.types import META_GROUP, GroupId, NodeId
from cluster_core.server.server import Server
from cluster_core.topology.placement.balance import voters_possible
from cluster_core.topology.placement.layout import Holder

__all__ = ["Redundancy", "is_catching_up", "meta_voters", "redundancy_of"]

BEHIND_MS: Final = 5_000
"""A replica is catching up if its closed timestamp lags the leader's by more than this."""

META_VOTERS_MIN: Final = 3
"""Fewer cannot survive the loss of a server."""


class Redundancy(NamedTuple):
    """The groups that lack redundancy. ``under_replicated`` includes ``too_few_voters``; neither
    includes the meta group.
    """

    under_replicated: list[GroupId]
    too_few_voters: list[GroupId]
    """Groups that may have fewer voters than the replication factor and the members allow."""
    catching_up: list[GroupId]
    """Groups whose replica on this server is behind."""
    meta_has_too_few_voters: bool
    is_stale: bool
    """This server is behind the meta group, which holds the member list and the partition table."""


def redundancy_of(node: Server, groups: Collection[GroupId]) -> Redundancy:
    """Assess the meta group, and the partitions with these groups."""
    candidates = [
        Holder(node=member.node_id, zone=member.zone, witness=member.role == "witness")
        for member in node.member_directory.members
        if member.state in ("joining", "active")
    ]
    needed = voters_possible(candidates, node.initial_cluster.replication_factor)
    working = {one for one in node.member_directory.members.present if _is_working(node, one)}
    diverged = {group for groups in node.comparison.distrusted().values() for group in groups}
    is_stale = is_catching_up(node, META_GROUP)
    too_few = [group for group in groups if node.placements.voters_at_least(group) < needed]
    catching_up = [group for group in groups if is_catching_up(node, group)]
    impaired = {*too_few, *catching_up, *diverged}
    return Redundancy(
        under_replicated=[
            group
            for group in groups
            if is_stale
            or group in impaired
            or not working.issuperset(node.tables[group].members.values())
            or _has_lagging_voter(node, group)
        ],
        too_few_voters=too_few,
        catching_up=catching_up,
        meta_has_too_few_voters=(
            len(meta_voters(node)) < voters_possible(candidates, META_VOTERS_MIN)
        ),
        is_stale=is_stale,
    )


def meta_voters(node: Server) -> list[NodeId]:
    """The servers that vote in the meta group; during a change, those that voted before it."""
    table, replica = node.tables[META_GROUP], node.host.replicas.get(META_GROUP)
    if replica is None:
        return table.voter_nodes
    configuration = replica.raft.applied_configuration
    voters = configuration.outgoing or configuration.voters
    return [table.members[voter] for voter in voters if voter in table.members]


def _is_working(node: Server, server: NodeId) -> bool:
    is_connected = server == node.node_id or server in node.peers_up
    is_active = node.liveness.state(server) == "active"
    return is_connected and is_active and node.storage.has_replicas(server)


def is_catching_up(node: Server, group: GroupId) -> bool:
    """Judge by closed timestamps, which every leader sends with the log index they require."""
    replica = node.host.replicas.get(group)
    if replica is None:
        is_wanted = node.tables[group].replica_at(node.node_id) is not None
        is_due = group == META_GROUP or node.tables[group].settled
        return is_wanted and is_due and node.host.storage_error is None
    if replica.evaluation is not None:
        return False
    applied, newest = node.closed.of(group).timestamp, node.closed.newest(group).timestamp
    if applied:
        return wall_of(newest) - wall_of(applied) > BEHIND_MS
    closes = group == META_GROUP or replica.mode.name == "open"
    return node.was_restarted and (closes or newest > 0)


def _has_lagging_voter(node: Server, group: GroupId) -> bool:
    """Return whether a voter lags. Only the group's leader can tell."""
    replica = node.host.replicas.get(group)
    if replica is None or not replica.is_leader:
        return False
    now = asyncio.get_running_loop().time()
    oldest = now - node.config.membership.failure_timeout_ms / 1000
    others = (voter for voter in replica.raft.voters if voter != replica.id)
    return any(replica.level_since(voter, now) <= oldest for voter in others)
