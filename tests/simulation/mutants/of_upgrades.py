"""Mutants of the cluster version and its floor."""

import pytest

from cluster_core.catalog.servers import member_directory
from cluster_core.catalog.servers.cluster_version import ClusterVersion
from cluster_core.common.types import NodeId
from cluster_core.topology.membership.members import MemberList
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.upgrades import meet_an_unfinished_upgrade, roll_back_while_down

__all__ = ["MUTANTS"]


def upgrades_without_down_members(patch: pytest.MonkeyPatch) -> None:
    """Members that are down do not count for the cluster version."""

    def connected(self: ClusterVersion, members: MemberList) -> list[NodeId]:
        return [self._member_directory.own, *self._connected]

    patch.setattr(ClusterVersion, "_servers", connected)


def upgrades_before_format_migration(patch: pytest.MonkeyPatch) -> None:
    """The version is committed although the data folders still have the old format."""

    async def skip(self: ClusterVersion, server: NodeId, version: int) -> None:
        return

    patch.setattr(ClusterVersion, "_prepare", skip)


def admits_a_peer_below_the_floor(patch: pytest.MonkeyPatch) -> None:
    """Any peer with a common protocol is admitted."""
    patch.setattr(member_directory, "unsupported", lambda theirs: None)


MUTANTS = [
    Mutant(
        broken=admits_a_peer_below_the_floor,
        area="Membership",
        rule="every peer has reached the previous release's cluster version",
        scenario=Everywhere(meet_an_unfinished_upgrade),
        checker="schedule",
        message="below the floor",
        within=1,
    ),
    Mutant(
        broken=upgrades_without_down_members,
        area="Membership",
        rule="the cluster version waits for members that are down",
        scenario=Everywhere(roll_back_while_down),
        checker="cluster versions",
        within=1,
    ),
    Mutant(
        broken=upgrades_before_format_migration,
        area="Membership",
        rule="every data folder is raised before the cluster version",
        scenario=Everywhere(roll_back_while_down),
        checker="cluster versions",
        within=1,
    ),
]
