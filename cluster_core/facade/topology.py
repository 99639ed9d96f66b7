"""Membership and placement API: members, replica moves, leader transfer and rebalancing."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Literal

from cluster_core.common.status import (
    ListedMember,
    MembersStatus,
    PartitionStatus,
    RebalancingStatus,
)
from cluster_core.common.types import (
    VIRTUAL_NODES_MAX,
    ZONE_PATTERN,
    ZONE_RULE,
    Digest,
    NodeId,
    NodeName,
    group_of,
    partition_of,
)
from cluster_core.errors import (
    InvalidRequest,
    OutcomeUnknown,
    RetryError,
)
from cluster_core.facade.base import FacadeBase, invalid_argument
from cluster_core.server.health import (
    distribution_of,
    members_status,
    partition_status,
)
from cluster_core.topology.membership.members import Member
from cluster_core.topology.placement.distribution import DistributionStats
from cluster_core.topology.placement.zones import is_within

__all__ = ["TopologyApi", "check_zone"]


class TopologyApi(FacadeBase):
    """Changes the members of the cluster and the placement of its replicas."""

    # Members.

    async def members(self, *, removed: bool = False) -> MembersStatus:
        """The members as this node knows them; with ``removed``, also those that there were."""
        return members_status(self.node, removed=removed)

    def addresses(self) -> list[str]:
        """Where clients reach the members; none while there is no cluster."""
        node = self.founded
        return [] if node is None else node.member_directory.addresses()

    def bolt_addresses(self) -> list[str]:
        """Where drivers of Bolt reach the active members that this node hears."""
        return self.node.member_directory.bolt_addresses()

    async def add_node(
        self, node_id: NodeName, virtual_nodes: int = 100, *, timeout_ms: int | None = None
    ) -> DistributionStats:
        """Let a member have replicas and leaderships in proportion to ``virtual_nodes``.

        A node joins by itself, when it is started with the address of any member, and asks for what
        its ``ClusterConfig`` says; this changes it. Returns when that is decided; the moving
        follows. Raises NotFound for a node that has not joined, and InvalidRequest.
        """
        await self.change_member(node_id, virtual_nodes=virtual_nodes, timeout_ms=timeout_ms)
        return distribution_of(self.node)

    add_server = add_node
    """The standard name of :meth:`add_node`: it concerns a server, not a node of the graph."""

    async def remove_member(
        self, node_id: NodeName, *, force: bool = False, timeout_ms: int | None = None
    ) -> ListedMember:
        """Let a node go: what it has moves to others, then it is removed, and serves nothing more.

        With ``force`` it is forced out, which is for one that is dead or has lost its disk.
        Its name is free then: who starts under it with an empty folder joins as another member.
        Returns when that is decided. Raises NotFound, and InvalidRequest where the others have no
        places for what it has, or to force out a node that is well.
        """
        deadline = self._deadline(timeout_ms)
        member = await self.node.members.leave(node_id, force=force, deadline=deadline)
        return await self._listed(member, deadline)

    async def keep_member(
        self, node_id: NodeName, *, timeout_ms: int | None = None
    ) -> ListedMember:
        """Take :meth:`remove_member` back, as long as the node is not removed. Raises NotFound, and
        AlreadyExists where another one has its name by now."""
        deadline = self._deadline(timeout_ms)
        return await self._listed(await self.node.members.keep(node_id, deadline), deadline)

    async def change_member(
        self,
        node_id: NodeName,
        *,
        zone: str | None = None,
        role: Literal["voter", "witness"] | None = None,
        virtual_nodes: int | None = None,
        given_up: bool | None = None,
        timeout_ms: int | None = None,
    ) -> ListedMember:
        """Say where a node stands (empty: in no zone), whether it votes, as how many it counts, or
        that it is dead (:meth:`handle_node_failure`); None leaves as it is.

        Replicas follow. Raises NotFound, and InvalidRequest where the others have no places for the
        votes of a new witness, or of who is dead.
        """
        if virtual_nodes is not None and not 1 <= virtual_nodes <= VIRTUAL_NODES_MAX:
            raise invalid_argument("virtual_nodes", f"must be 1 to {VIRTUAL_NODES_MAX}")
        check_zone(zone)
        deadline = self._deadline(timeout_ms)
        member = await self.node.members.describe(
            node_id,
            zone=zone,
            role=role,
            virtual_nodes=virtual_nodes,
            given_up=given_up,
            deadline=deadline,
        )
        return await self._listed(member, deadline)

    async def handle_node_failure(
        self, node_id: NodeName, *, timeout_ms: int | None = None
    ) -> RebalancingStatus:
        """Say that a node is dead: others replace what it has now, and not only after
        ``node_failure_timeout_ms``. Returns what moves now.

        It stays a member, and gets its share anew when it comes back. Raises NotFound, and
        InvalidRequest for a node that is well, or where there are no others to replace it.
        """
        await self.change_member(node_id, given_up=True, timeout_ms=timeout_ms)
        return await self.change_rebalancing(timeout_ms=timeout_ms)

    async def _listed(self, member: Member, deadline: float) -> ListedMember:
        """``member``, of whom something was decided: as whoever asks this node next is told."""
        with _decided():
            await self.node.placements.bring_up_to_date(deadline)
            members = members_status(self.node, removed=True).members
        return next(one for one in members if one.member_id == member.node_id)

    def _id_of(self, name: NodeName) -> NodeId:
        """Raises NotFound."""
        return self.node.members.applied.named(name).node_id

    # Placement.

    async def partitions(self) -> list[PartitionStatus]:
        count = self.node.initial_cluster.partition_count
        return [partition_status(self.node, partition) for partition in range(count)]

    async def partition(self, partition: int) -> PartitionStatus:
        """Raises NotFound."""
        return partition_status(self.node, partition)

    async def partition_of(self, digest: Digest) -> PartitionStatus:
        """The partition that is responsible for the entity with this first digest."""
        count = self.node.initial_cluster.partition_count
        return partition_status(self.node, partition_of(digest, count))

    async def get_nodes_for_key(self, key: Digest, n: int | None = None) -> list[NodeName]:
        """The nodes that are to have the entity with this first digest, or the first ``n`` of them.
        They are in the order in which they are to lead its partition; witnesses come last."""
        return (await self.partition_of(key)).preferred[:n]

    async def is_node_responsible(self, node_id: NodeName, key: Digest) -> bool:
        """Whether ``node_id`` is one of :meth:`get_nodes_for_key`. Raises NotFound."""
        self._id_of(node_id)
        return node_id in await self.get_nodes_for_key(key)

    async def get_distribution_stats(self) -> DistributionStats:
        """How evenly replicas and leaderships are shared out, as this node sees it."""
        return distribution_of(self.node)

    async def move_partition(
        self, partition: int, source: NodeName, target: NodeName, *, timeout_ms: int | None = None
    ) -> PartitionStatus:
        """Move the replica of ``partition`` at ``source`` to ``target``.

        Returns when that is decided; the moving follows, and a PartitionMoved when it is done.
        Raises NotFound where there is no such replica or node, AlreadyExists where ``target`` has
        one.
        """
        here, there = self._id_of(source), self._id_of(target)
        await self.node.placements.move(partition, here, there, self._deadline(timeout_ms))
        return partition_status(self.node, partition)

    async def change_replicas(
        self, partition: int, nodes: Sequence[NodeName], *, timeout_ms: int | None = None
    ) -> PartitionStatus:
        """Let ``nodes`` have the voters of ``partition``, in this order of preference to lead.

        Returns when that is decided, as :meth:`move_partition` does. Raises NotFound, and
        InvalidRequest for fewer voters than there are and the replication factor asks for.
        """
        ids = [self._id_of(node) for node in nodes]
        await self.node.placements.place(partition, ids, self._deadline(timeout_ms))
        return partition_status(self.node, partition)

    async def transfer_leadership(
        self, partition: int, node_id: NodeName, *, timeout_ms: int | None = None
    ) -> PartitionStatus:
        """Let ``node_id``, which has a vote in ``partition``, lead it, and be preferred to lead it
        from now on. Returns when it leads. Raises NotFound, InvalidRequest, OutcomeUnknown."""
        deadline, node = self._deadline(timeout_ms), self._id_of(node_id)
        await self.node.placements.prefer(partition, node, deadline)
        await self.node.leaderships.lead_at(group_of(partition), node, deadline)
        return partition_status(self.node, partition)

    # Rebalancing.

    async def rebalancing(self, *, timeout_ms: int | None = None) -> RebalancingStatus:
        """Which replicas move, how far they are, and how many have yet to. Raises NoLeader."""
        return await self.node.progress.status(self._deadline(timeout_ms))

    async def rebalance(self, *, timeout_ms: int | None = None) -> RebalancingStatus:
        """Let replicas move where they belong, also if that was paused, and begin at once.

        They do so by themselves: it is looked after twice a second. Returns what moves now.
        """
        return await self.change_rebalancing(paused=False, timeout_ms=timeout_ms)

    async def change_rebalancing(
        self,
        *,
        paused: bool | None = None,
        leader_zones: Sequence[str] | None = None,
        timeout_ms: int | None = None,
    ) -> RebalancingStatus:
        """Pause the moving of replicas, or let it go on: what moves already arrives all the same.

        Leaders are to stand in the first of ``leader_zones``, zones or regions, that has a voter.
        None leaves as it is. Raises InvalidRequest for a zone in which there is nobody.
        """
        deadline = self._deadline(timeout_ms)
        for zone in leader_zones or ():
            self._require_zone(zone)
        await self.node.rebalancer.change(
            paused=paused, leader_zones=leader_zones, deadline=deadline
        )
        with _decided():
            return await self.node.progress.status(deadline)

    def _require_zone(self, place: str) -> None:
        zones = {member.zone for member in self.node.member_directory.members if member.zone}
        if not any(is_within(zone, place) for zone in zones):
            known = ", ".join(sorted(zones)) or "none"
            why = f"there is no node in the zone {place}; zones with nodes: {known}"
            raise InvalidRequest(why, errors=[{"where": "leader_zones", "why": why}])


def check_zone(zone: str | None) -> None:
    """Raise InvalidRequest for what is no zone; empty says that there is none."""
    if zone and not re.fullmatch(ZONE_PATTERN, zone):
        raise invalid_argument("zone", ZONE_RULE)


@contextmanager
def _decided() -> Iterator[None]:
    """Something was decided already: what fails in here must not say that nothing was."""
    try:
        yield
    except RetryError as error:
        raise OutcomeUnknown(f"it was decided, but not heard here: {error.detail}") from None
