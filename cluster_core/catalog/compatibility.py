"""Compatibility level of the cluster (``common/versioning/levels.py``), and its edition.

The level is part of the member list. Until one is recorded, the cluster version implies it. The
entry that raises the version therefore records the level that held before, and no server ever sees
one without the other.

A recorded level never falls. A new cluster has recorded none, so it can take the lower level of a
backup or a primary.
"""

from typing import Annotated, Final

import msgspec

from cluster_core.catalog.databases import Databases
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.member_directory import MemberDirectory
from cluster_core.catalog.servers.members import Members
from cluster_core.common.types import NodeId
from cluster_core.common.versioning import levels
from cluster_core.common.versioning.versions import COMPATIBILITY_LEVELS, require_version
from cluster_core.errors import InvalidRequest, OutcomeUnknown, Unavailable
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.topology.membership.members import MemberList

__all__ = ["Compatibility"]


class _Raise(msgspec.Struct, array_like=True, frozen=True):
    level: Annotated[int, msgspec.Meta(ge=levels.SINGLE_DATABASE, le=levels.NEWEST)]


_RAISE: Final = Method("compatibility.raise", _Raise, MemberList)


class Compatibility:
    """Reads and raises the level."""

    def __init__(
        self,
        meta: MetaGroup,
        members: Members,
        member_directory: MemberDirectory,
        databases: Databases,
    ) -> None:
        self._meta = meta
        self._members = members
        self._member_directory = member_directory
        self._databases = databases
        databases.on_create.append(self._raise_edition)
        meta.serve(_RAISE, self._serve_raise)

    def level(self) -> int:
        """Return the level as known locally."""
        self._members.refresh()
        return self._member_directory.members.level

    def level_after_adopting(self, level: int) -> int:
        """Return the result of :meth:`adopt`, as far as this server knows."""
        return self._member_directory.members.record_level(min(level, levels.NEWEST)).level

    def has_second_database(self) -> bool:
        return any(info.id and info.state == "online" for info in self._databases.list())

    async def read(self, deadline: float) -> int:
        """Return the level with every change committed before this call. Raises a RetryError."""
        try:
            await self._databases.catch_up(deadline)
        except OutcomeUnknown as error:
            raise Unavailable(f"cannot look up the compatibility level: {error.detail}") from None
        return self.level()

    async def edition(self, deadline: float) -> str:
        """Return the edition of Neo4j to report. During an outage, as far as this server knows."""
        is_upgraded = self._member_directory.members.cluster_version >= COMPATIBILITY_LEVELS
        if is_upgraded and not self._is_enterprise():
            await self._databases.recent(deadline)
        return self.known_edition()

    def known_edition(self) -> str:
        if self._member_directory.members.cluster_version < COMPATIBILITY_LEVELS:
            return "community"  # as the members of an earlier release do
        return "enterprise" if self._is_enterprise() else "community"

    def _is_enterprise(self) -> bool:
        """At level 0.4, a second database may be older than the upgrade, and so does not count."""
        if (level := self.level()) == levels.SINGLE_DATABASE:
            return self.has_second_database()
        return level >= levels.ENTERPRISE

    async def raise_to(self, level: int, deadline: float) -> bool:
        """Record ``level``, and return False if it held already. Raises InvalidRequest."""
        before = await self.read(deadline)
        version = self._member_directory.members.cluster_version
        require_version(version, COMPATIBILITY_LEVELS, "this command")
        if level < before:
            raise InvalidRequest(f"it is {levels.NAMES[before]}, and cannot be lowered")
        if level == levels.ADMINISTRATION and self._is_enterprise():
            level = levels.ENTERPRISE  # a higher level must not take the edition back
        self._member_directory.learn(await self._meta.ask(_RAISE, _Raise(level), deadline))
        return level > before

    # At the meta leader.

    async def _serve_raise(self, peer: NodeId, request: _Raise) -> MemberList:
        return await self._members.change(lambda members: members.record_level(request.level))

    def adopt(self, draft: Draft, evaluation: Evaluation, level: int) -> None:
        """Take the level of a backup or a primary, unless a higher one is recorded."""
        if level < levels.SINGLE_DATABASE:
            return
        members = self._members.newest(evaluation)
        after = members.record_level(min(level, levels.NEWEST))
        if after.level != members.level:
            self._members.write(draft, evaluation, after)

    def _raise_edition(self, draft: Draft, evaluation: Evaluation) -> None:
        """A new database changes the edition, which is all that separates these two levels."""
        if self._members.newest(evaluation).recorded_level == levels.ADMINISTRATION:
            self.adopt(draft, evaluation, levels.ENTERPRISE)
