"""Cluster version: the feature gate for rolling upgrades.

The cluster version is the newest protocol that every member is committed to. Code that writes a new
stored format or a new kind of log entry checks its gate (``common/versioning/versions.py``) first.
The number is part of the member list, so a server that knows a member also knows the version at
which it was admitted.

The leader of the meta group raises it in three steps:

1. It waits until every member is connected and has announced the newer protocol in its hello. A
   member that is down blocks the upgrade, because it may come back with an older release.
2. Every member raises the format of its data folder, durably. Older releases refuse such a folder.
3. It migrates what must be stored by the time anybody sees the version, and commits the version,
   unless a server has joined since step 1.

So no server receives data in a new format before its folder is closed to older releases, and a
server whose folder an older release still opens can be rolled back and rejoin.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from typing import Final

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.member_directory import MemberDirectory
from cluster_core.catalog.servers.members import Members
from cluster_core.common.reports.status import UpgradeStatus
from cluster_core.common.scheduling.deadlines import Ticker, within
from cluster_core.common.types import NodeId
from cluster_core.errors import KotobaError, Refused
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.topology.membership.members import MemberList

__all__ = ["ClusterVersion"]

log = logging.getLogger("kotoba.members")

PREPARE: Final = Method("version.prepare", Codec.unsigned(4), EMPTY)
CHECK_EVERY_S: Final = 1.0
PREPARE_TIMEOUT_S: Final = 5.0


class ClusterVersion:
    """Reports the cluster version, and raises it when every member supports a newer one.

    ``raise_format(version)`` durably closes this server's folder to releases before ``version``.
    """

    def __init__(
        self,
        meta: MetaGroup,
        rpc: PeerRpc,
        members: Members,
        member_directory: MemberDirectory,
        connected: Collection[NodeId],
        raise_format: Callable[[int], None],
        migrate: Callable[[], Awaitable[None]],
    ) -> None:
        self._migrate = migrate
        self._meta = meta
        self._rpc = rpc
        self._members = members
        self._member_directory = member_directory
        self._connected = connected
        self._raise_format = raise_format
        self._supported = member_directory.protocols.newest
        rpc.serve(PREPARE, self._serve_prepare)

    @property
    def current(self) -> int:
        """Features of this version and earlier ones may be used. It never falls."""
        return self._member_directory.members.cluster_version

    def status(self) -> UpgradeStatus:
        members = self._member_directory.members
        behind = [one.name for one in members if self._supported_by(one.node_id) <= self.current]
        return UpgradeStatus(
            cluster_version=self.current,
            supported_version=self._supported,
            waiting_for=behind if self._supported > self.current else [],
        )

    async def run(self) -> None:
        """Raise the version whenever this server leads the meta group and that is possible."""
        looks = Ticker(CHECK_EVERY_S)
        while True:
            await looks.next()
            replica = self._meta.replica
            if self._supported > self.current and replica is not None and replica.is_leader:
                try:
                    await self._upgrade()
                except KotobaError as error:
                    log.warning("the cluster version was not raised yet: %s", error.detail)

    async def _upgrade(self) -> None:
        servers = self._servers(self._member_directory.members)
        version = min(map(self._supported_by, servers))
        if version <= self.current:
            return
        prepared = (self._prepare(server, version) for server in servers)
        for outcome in await asyncio.gather(*prepared, return_exceptions=True):
            if outcome is not None:
                raise outcome
        await self._migrate()

        def commit(members: MemberList) -> MemberList:
            are_prepared = set(self._servers(members)) <= set(servers)
            return members.upgrade(version) if are_prepared else members

        if (await self._members.change(commit)).cluster_version == version:
            log.info("the cluster version is now %d", version)

    def _servers(self, members: MemberList) -> list[NodeId]:
        """Return the servers that must support a version: all members, in any state."""
        return [member.node_id for member in members]

    def _supported_by(self, server: NodeId) -> int:
        """Return the newest version that ``server`` is known to support right now."""
        if server == self._member_directory.own:
            return self._supported
        hello = self._member_directory.hellos.get(server)
        return hello.protocols.newest if hello and server in self._connected else self.current

    async def _prepare(self, server: NodeId, version: int) -> None:
        if server == self._member_directory.own:
            self._raise_format(version)
        else:
            await self._rpc.call(server, PREPARE, version, within(PREPARE_TIMEOUT_S))

    async def _serve_prepare(self, peer: NodeId, version: int) -> None:
        if version > self._supported:
            raise Refused(
                f"{self._member_directory.own} does not support cluster version {version}"
            )
        self._raise_format(version)
