"""Membership changes: commands that change the member list in the meta group.

Any server sends a change to the meta group's leader, and every server adopts the applied list. The
list and its state transitions are in ``topology/membership/members.py``. ``member_directory.py``
spreads it outside the log.
"""

import asyncio
from collections.abc import Callable, Collection
from typing import Final, Literal

import msgspec

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.member_directory import MemberDirectory
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.types import META_GROUP, NodeId, NodeName, VirtualNodes
from cluster_core.errors import InvalidRequest, KotobaError, Unavailable
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import EMPTY, TEXT, Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import confirm
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.members import Member, MemberList, initial_members

__all__ = ["MEMBERS", "Members"]

MEMBERS: Final = b"members"
"""Name of the meta group's state that holds the list, once it differs from the initial one."""

MISSED_WITHIN_S: Final = 2.0
MISSED_LOOK_S: Final = 0.1


class _Leave(msgspec.Struct, array_like=True, frozen=True):
    """Request to remove a member. ``force`` is for one that is dead or has lost its disk."""

    name: str
    force: bool


class _Describe(msgspec.Struct, array_like=True, frozen=True):
    """Request to change a member. None leaves a field unchanged; an empty zone means none."""

    name: str
    zone: str | None
    role: Literal["voter", "witness"] | None
    virtual_nodes: VirtualNodes | None = None
    given_up: bool | None = None


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_list: Final = msgspec.msgpack.Decoder(MemberList).decode

_JOIN: Final = Method("members.join", Profile, MemberList)
_ARRIVE: Final = Method("members.arrive", list[NodeId], EMPTY)
_LEAVE: Final = Method("members.leave", _Leave, Member)
_KEEP: Final = Method("members.keep", TEXT, Member)
_DESCRIBE: Final = Method("members.describe", _Describe, Member)


class Members:
    """Requests and commits changes of the member list.

    ``heard`` holds the connected peers, and ``is_missed(node)`` is true if no member hears that
    server. ``require_places(list)`` raises if the remaining servers cannot take the replicas of all
    that are leaving.
    """

    def __init__(
        self,
        meta: MetaGroup,
        member_directory: MemberDirectory,
        initial_cluster: InitialCluster,
        heard: Collection[NodeId],
        is_missed: Callable[[NodeId], bool],
        require_places: Callable[[MemberList], None],
    ) -> None:
        self._meta = meta
        self._member_directory = member_directory
        known = member_directory.members
        # The first list of a recovered cluster has the cluster version of its predecessor.
        self._founded = known if known.version == 0 else initial_members(initial_cluster)
        self._heard = heard
        self._is_missed = is_missed
        self._require_places = require_places
        self._seen = -1
        """The meta group's applied index that ``applied`` reflects."""
        self.applied = self._founded
        """The member list as applied by the local replica."""
        meta.serve(_JOIN, self._serve_join)
        meta.serve(_ARRIVE, self._serve_arrive)
        meta.serve(_LEAVE, self._serve_leave)
        meta.serve(_KEEP, self._serve_keep)
        meta.serve(_DESCRIBE, self._serve_describe)

    def refresh(self) -> None:
        """Load the list from the local meta replica, if that has advanced."""
        replica = self._meta.replica
        if replica is None or replica.applied == self._seen:
            return
        self._seen = replica.applied
        value = replica.state(MEMBERS)
        if value is not None:
            applied = _decode_list(value)
            if applied.version > self.applied.version:
                self.applied = applied
                self._member_directory.learn(applied)

    @property
    def own(self) -> Member | None:
        """This server's entry in the applied list; None until its join is applied here."""
        return self.applied.find(self._member_directory.own)

    # Requests from any server.

    async def join(self, profile: Profile, deadline: float) -> None:
        """Admit a new store and add it to the directory. Raises AlreadyExists or Refused."""
        applied = await self._meta.ask(_JOIN, profile, deadline)
        self._member_directory.learn(applied)

    async def arrive(self, deadline: float) -> None:
        """Ask to activate this server. Raises Unavailable if it lacks a connection to a member that
        the leader hears.
        """
        heard = sorted([*self._heard, self._member_directory.own])
        await self._meta.ask(_ARRIVE, heard, deadline)

    async def leave(self, name: NodeName, *, force: bool, deadline: float) -> Member:
        """Drain a server or force it out, and return once that is committed.

        Raises NotFound, and InvalidRequest if no server can take its replicas or if ``force`` is
        used on a healthy member.
        """
        return await self._meta.ask(_LEAVE, _Leave(name, force), deadline)

    async def keep(self, name: NodeName, deadline: float) -> Member:
        """Cancel a :meth:`leave`. Raises NotFound or AlreadyExists."""
        return await self._meta.ask(_KEEP, name, deadline)

    async def describe(
        self,
        name: NodeName,
        *,
        zone: str | None,
        role: Literal["voter", "witness"] | None,
        virtual_nodes: int | None = None,
        given_up: bool | None = None,
        deadline: float,
    ) -> Member:
        """Change a server's zone, role or weight, or declare it dead.

        Raises NotFound or InvalidRequest.
        """
        request = _Describe(name, zone, role, virtual_nodes, given_up)
        return await self._meta.ask(_DESCRIBE, request, deadline)

    # At the meta leader.

    def newest(self, evaluation: Evaluation) -> MemberList:
        """Return the list including uncommitted changes. It must not leave the leader."""
        value = evaluation.plain(keys.state(META_GROUP, MEMBERS))
        return self._founded if value is None else _decode_list(value)

    async def change(self, change: Callable[[MemberList], MemberList]) -> MemberList:
        """Propose ``change`` of the newest list, and return the result once it is applied.

        Raises NoLeader, or the error of ``change``.
        """
        replica, evaluation = self._meta.leading()
        before = self.newest(evaluation)
        try:
            after = change(before)
        except KotobaError:
            await confirm(replica)
            raise
        await self._put(replica, before, after)
        return after

    async def _put(self, replica: Replica, before: MemberList, after: MemberList) -> None:
        if after is before:
            await confirm(replica)
            return
        draft = self._meta.draft(replica)
        draft.put(keys.state(META_GROUP, MEMBERS), _encode(after))
        await self._meta.propose(replica, draft)

    async def _serve_join(self, peer: NodeId, profile: Profile) -> MemberList:
        return await self.change(lambda members: members.admit(profile, self._heard))

    async def _serve_arrive(self, peer: NodeId, heard: list[NodeId]) -> None:
        theirs = {peer, *heard}

        def activate(members: MemberList) -> MemberList:
            missing = [node for node in members.present if node in self._heard]
            missing = [node for node in missing if node not in theirs]
            if missing:
                raise Unavailable(
                    f"{peer} has no connection with {', '.join(missing)}, and all members must be "
                    f"connected"
                )
            return members.activate(peer)

        await self.change(activate)

    async def _serve_leave(self, peer: NodeId, request: _Leave) -> Member:
        if request.force:
            await self._require_missed(request.name, "force")

        def leave(members: MemberList) -> MemberList:
            member = members.named(request.name)
            if request.force or member.state == "joining":
                return members.lose(member.node_id)
            after = members.drain(member.node_id)
            if after is not members:
                self._require_places(after)
            return after

        after = await self.change(leave)
        return _latest(after, request.name)

    async def _require_missed(self, name: NodeName, field: str) -> None:
        """Raise InvalidRequest if any server still hears this member. Waits briefly, because a
        recent failure takes a moment to be detected everywhere.
        """
        _, evaluation = self._meta.leading()
        node = self.newest(evaluation).named(name).node_id
        until = within(MISSED_WITHIN_S)
        while not self._is_missed(node):
            if node in (*self._heard, self._member_directory.own) or now() >= until:
                why = f"{name} is healthy: remove it without force, or stop it first"
                raise InvalidRequest(why, errors=[{"where": field, "why": why}])
            await asyncio.sleep(MISSED_LOOK_S)

    async def _serve_keep(self, peer: NodeId, name: NodeName) -> Member:
        after = await self.change(lambda members: members.keep(members.named(name).node_id))
        return _latest(after, name)

    async def _serve_describe(self, peer: NodeId, request: _Describe) -> Member:
        if request.given_up:
            await self._require_missed(request.name, "given_up")

        def describe(members: MemberList) -> MemberList:
            member = members.named(request.name)
            zone = member.zone if request.zone is None else request.zone or None
            role = request.role or member.role
            after = members.describe(
                member.node_id,
                zone=zone,
                role=role,
                virtual_nodes=request.virtual_nodes,
                given_up=request.given_up,
            )
            if request.given_up or role == "witness" != member.role:
                self._require_places(after)
            return after

        after = await self.change(describe)
        return _latest(after, request.name)


def _latest(members: MemberList, name: NodeName) -> Member:
    """Return the latest member with this name, even if it has been removed."""
    found = [one for one in members.members if name in (one.name, one.node_id)]
    return found[-1]
