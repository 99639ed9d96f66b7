"""Mutants of the cluster version (``catalog/servers/cluster_version.py``)."""

import pytest
from msgspec.structs import replace

from cluster_core.catalog.servers.cluster_version import ClusterVersion
from cluster_core.common.types import NodeId
from cluster_core.topology.membership.members import MemberList
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.compatibility import keep_refusals_until_raised
from tests.simulation.schedules.upgrades import roll_back_while_down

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


def upgrades_without_recording_the_level(patch: pytest.MonkeyPatch) -> None:
    """An upgraded cluster takes itself for a new one."""

    def upgrade(self: MemberList, cluster_version: int) -> MemberList:
        return replace(self, version=self.version + 1, cluster_version=cluster_version)

    patch.setattr(MemberList, "upgrade", upgrade)


MUTANTS = [
    Mutant(
        broken=upgrades_without_recording_the_level,
        area="Membership",
        rule="an upgrade keeps the compatibility level",
        scenario=Everywhere(keep_refusals_until_raised),
        checker="cluster versions",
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
