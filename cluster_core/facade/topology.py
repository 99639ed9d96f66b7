"""Membership and placement API: members, replica moves, leader transfer and rebalancing."""

import asyncio
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Literal

from msgspec.structs import replace

from cluster_core.common.reports.status import (
    ListedMember,
    MembersStatus,
    RebalancingStatus,
)
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.types import (
    VIRTUAL_NODES_MAX,
    ZONE_PATTERN,
    ZONE_RULE,
    NodeName,
)
from cluster_core.errors import (
    CutOff,
    InvalidRequest,
    OutcomeUnknown,
    RetryError,
    Unavailable,
)
from cluster_core.facade.base import invalid_argument
from cluster_core.facade.partitions import PartitionApi
from cluster_core.replication.router import RETRY_DELAY_S
from cluster_core.server.health import (
    distribution_of,
    members_status,
)
from cluster_core.topology.membership.members import Member
from cluster_core.topology.placement.distribution import DistributionStats
from cluster_core.topology.placement.zones import is_within

__all__ = ["TopologyApi", "check_zone"]


class TopologyApi(PartitionApi):
    """Changes the members of the cluster and the placement of its replicas."""

    # Members.

    async def members(self, *, removed: bool = False) -> MembersStatus:
        """Return the members that this server knows; with ``removed``, former ones too."""
        return members_status(self.node, removed=removed, viewer=self._viewer)

    def addresses(self) -> list[str]:
        """Return the client addresses of the members; empty before bootstrap."""
        node = self.founded
        return [] if node is None else node.member_directory.addresses()

    def bolt_address(self) -> str | None:
        """Return this server's Bolt address, if it has one."""
        if (node := self.founded) is None:
            return None
        own = node.member_directory.bolt_addresses([node.node_id])
        return next(iter(own), None)

    def bolt_addresses(self) -> list[str]:
        """Return the Bolt addresses of the active members that this server can reach."""
        node = self.node
        return node.member_directory.bolt_addresses({node.node_id, *node.peers_up})

    def known_bolt_addresses(self) -> list[str]:
        """Return the Bolt addresses of all members, also of those that are down or leaving."""
        return self.node.member_directory.known_bolt_addresses()

    async def ready_bolt_addresses(self) -> list[str]:
        """Return the Bolt addresses of the members that are ready, waiting out an election.

        A server that is cut off names the members that it cannot reach, since any majority is among
        them and a driver may know no other server to ask. Raises Unavailable if there is none.
        """
        deadline = in_ms(self.config.limits.timeout_ms)
        while not (addresses := self.node.ready_servers.bolt_addresses()):
            try:
                self.node.router.require_quorum()
            except CutOff:
                if addresses := self.node.ready_servers.unreachable_bolt_addresses():
                    break
                raise
            if not self.node.router.may_try_again(deadline):
                raise Unavailable("no server of this cluster is ready")
            await asyncio.sleep(RETRY_DELAY_S)
        return addresses

    def bolt_addresses_of(self, database: str) -> tuple[list[str], list[str]]:
        """Return the addresses of the ready members that hold a replica of a database, and of
        those that lead one of its partitions. Either may be empty. Sends no message."""
        node = self.node
        info = node.database_catalog.find(database)
        groups = () if info is None else info.partitions.groups
        holders = {holder for group in groups for holder in node.router.tables[group].nodes}
        leaders = holders.intersection(map(node.router.leader, groups))
        return node.ready_servers.bolt_addresses(holders), node.ready_servers.bolt_addresses(
            leaders
        )

    async def add_node(
        self, node_id: NodeName, virtual_nodes: int = 100, *, timeout_ms: int | None = None
    ) -> DistributionStats:
        """Give a member replicas and leaderships in proportion to ``virtual_nodes``.

        A server joins by itself when started with the address of any member, with the weight in its
        ``ClusterConfig``; this method changes that weight. Returns once the change is committed;
        replicas move afterwards. Raises NotFound for a server that has not joined, and
        InvalidRequest.
        """
        await self.change_member(node_id, virtual_nodes=virtual_nodes, timeout_ms=timeout_ms)
        return distribution_of(self.node, self._reported_groups())

    async def remove_member(
        self, node_id: NodeName, *, force: bool = False, timeout_ms: int | None = None
    ) -> ListedMember:
        """Decommission a server: its replicas move away, then it is removed and stops serving.

        ``force`` is for a server that is dead or has lost its disk. Its name is then free: a server
        that starts under it with an empty folder joins as a new member.

        Returns once the change is committed. Raises NotFound, and InvalidRequest if the other
        servers cannot take the replicas or if ``force`` is used on a healthy server.
        """
        deadline = self._deadline(timeout_ms)
        member = await self.node.members.leave(node_id, force=force, deadline=deadline)
        return await self._listed(member, deadline)

    async def keep_member(
        self, node_id: NodeName, *, timeout_ms: int | None = None
    ) -> ListedMember:
        """Cancel :meth:`remove_member` for a server that has not been removed yet.

        Raises NotFound, and AlreadyExists if another server has taken its name.
        """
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
        """Change a server's zone (empty for none), role or weight, or declare it dead
        (:meth:`handle_node_failure`). None leaves a value unchanged.

        Replicas move afterwards. Raises NotFound, and InvalidRequest if the other servers cannot
        take the voting replicas of a new witness or of a dead server.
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
        """Declare a server dead, so that re-replication starts now instead of after
        ``node_failure_timeout_ms``. Returns the moves in progress.

        The server stays a member and regains its share if it returns. Raises NotFound, and
        InvalidRequest if the server is healthy or no other can replace it.
        """
        await self.change_member(node_id, given_up=True, timeout_ms=timeout_ms)
        return await self.change_rebalancing(timeout_ms=timeout_ms)

    async def _listed(self, member: Member, deadline: float) -> ListedMember:
        """Return the listing of a changed ``member``, once this server has applied the change."""
        with _decided():
            await self.node.placements.bring_up_to_date(deadline)
            members = members_status(self.node, removed=True).members
        return next(one for one in members if one.member_id == member.node_id)

    # Rebalancing.

    async def rebalancing(self, *, timeout_ms: int | None = None) -> RebalancingStatus:
        """Return the progress of running replica moves and the number left. Raises NoLeader."""
        status = await self.node.progress.status(self._deadline(timeout_ms))
        return replace(
            status, moving=[move for move in status.moving if self._viewer.sees(move.database)]
        )

    async def rebalance(self, *, timeout_ms: int | None = None) -> RebalancingStatus:
        """Resume rebalancing if it is paused, run it at once, and return the moves in progress.

        Unless paused, the rebalancer also runs by itself twice a second.
        """
        return await self.change_rebalancing(paused=False, timeout_ms=timeout_ms)

    async def change_rebalancing(
        self,
        *,
        paused: bool | None = None,
        leader_zones: Sequence[str] | None = None,
        timeout_ms: int | None = None,
    ) -> RebalancingStatus:
        """Pause or resume rebalancing, or set the leader zones. Running moves always complete.

        Leaders are placed in the first of ``leader_zones`` (zones or regions) that has a voter.
        None leaves a value unchanged. Raises InvalidRequest for a zone without servers.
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
            why = f"there is no server in the zone {place}; zones with servers: {known}"
            raise InvalidRequest(why, errors=[{"where": "leader_zones", "why": why}])


def check_zone(zone: str | None) -> None:
    """Raise InvalidRequest for a malformed zone. An empty string means no zone."""
    if zone and not re.fullmatch(ZONE_PATTERN, zone):
        raise invalid_argument("zone", ZONE_RULE)


@contextmanager
def _decided() -> Iterator[None]:
    """Guard code that runs after a commit: its errors must not claim that nothing happened."""
    try:
        yield
    except RetryError as error:
        raise OutcomeUnknown(f"committed, but not yet applied here: {error.detail}") from None
