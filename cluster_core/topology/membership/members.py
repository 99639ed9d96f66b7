"""The member list: which nodes belong to the cluster, and in what state. Pure.

::

             its clock is right, and            drained, or           nothing of any partition
    joining  all hear it             active     said to be lost       is left at it
       |  ------------------------->   |  ------------------------->    |   -------------->  removed
                                       |  <-------------------------  draining, lost
                                              taken back

The list is state of the meta group, so each change has one successor. It says who may *speak*. Who
counts in a quorum, only the log of each group says, by replica ids.

A member is one store. It gets its :data:`~cluster_core.common.types.NodeId` once, and takes it along when
it goes: a node that has lost its disk has forgotten its votes, and comes back as another member
under the same name. Its ``number`` is the id of its replica of the meta group, which every member
has; so nobody needs a table to hear that group, which brings all other tables.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, Literal

import msgspec

from cluster_core.common.types import NodeId, ReplicaId
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, Refused
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.handshake import FIRST_CLUSTER_VERSION
from cluster_core.topology.placement.table import GroupTable

__all__ = ["Damage", "Member", "MemberList", "State", "initial_members"]

State = Literal["joining", "active", "draining", "lost", "removed"]

PRESENT: Final = ("active", "draining")
"""Who is there, and serves: the clocks of these are compared."""

MEMBERS_MAX: Final = 1_000
"""That are not removed. Every two have a stream."""

REMOVED_MAX: Final = 1_000
"""Of those that were removed, the last ones are remembered: a list is told and written whole. Who
is missing in a later list than its own was removed as well."""


class Damage(msgspec.Struct, array_like=True, frozen=True):
    """A member's report that its store is damaged (``server/repair.py``)."""

    cause: str
    reported_ms: int


class Member(msgspec.Struct, array_like=True, frozen=True):
    """One member. Its addresses are those that it joined with (``catalog/member_directory.py``)."""

    node_id: NodeId
    number: ReplicaId
    profile: Profile
    state: State
    given_up: bool = False
    """An operator said that it is dead: others replace what it has, until it is heard again. It
    stays a member."""
    damage: Damage | None = None
    """Set if it was marked as lost because its store is damaged. That cannot be taken back."""

    @property
    def name(self) -> str:
        return self.profile.node_id

    @property
    def store_id(self) -> str:
        return self.profile.store_id

    @property
    def role(self) -> str:
        return self.profile.role

    @property
    def zone(self) -> str | None:
        return self.profile.zone

    @property
    def virtual_nodes(self) -> int:
        return self.profile.virtual_nodes

    @property
    def is_present(self) -> bool:
        return self.state in PRESENT

    @property
    def serves(self) -> bool:
        """Also one that was said to be lost, and came back before it was removed."""
        return self.state in ("active", "draining", "lost")


class MemberList(msgspec.Struct, array_like=True, frozen=True):
    """All members, and who was removed lately. Each method that changes something returns the next
    version, or the list itself where there is nothing to change."""

    version: int
    members: tuple[Member, ...]
    voters: tuple[ReplicaId, ...]
    """Wanted as voters of the meta group, in the order of preference to lead."""
    next_number: ReplicaId
    forgets: bool = False
    """Whether there were more. Then any name may have been an id."""
    cluster_version: int = FIRST_CLUSTER_VERSION
    """The newest protocol that every member supports (``catalog/cluster_version.py``)."""

    # Looking

    def __iter__(self) -> Iterator[Member]:
        """Those that are not removed."""
        return (member for member in self.members if member.state != "removed")

    def find(self, node_id: NodeId) -> Member | None:
        """Removed or not."""
        for member in self.members:  # asked for every request
            if member.node_id == node_id:
                return member
        return None

    def of_store(self, store_id: str) -> Member | None:
        """Removed or not."""
        return next((member for member in self.members if member.store_id == store_id), None)

    def named(self, name: str) -> Member:
        """Who has this name now; where it was lost and nobody has taken its name, that one. Raises
        NotFound."""
        found = [member for member in self.members if name in (member.name, member.node_id)]
        if not found:
            raise NotFound(f"there is no node {name[:80]}")
        present = [member for member in found if member.state != "removed"]
        if not present:
            raise NotFound(
                f"{name} was removed from this cluster for good; started with an empty data folder "
                "and --peers of any member it joins anew"
            )
        return min(present, key=lambda member: member.state == "lost")

    @property
    def present(self) -> list[NodeId]:
        return [member.node_id for member in self.members if member.is_present]

    @property
    def timekeepers(self) -> list[NodeId]:
        """Whose clocks say, by a majority, what time it is. While one node alone votes in the meta
        group it is to go on whoever dies, so its clock is the cluster's."""
        if len(self.voters) > 1:
            return self.present
        return [member.node_id for member in self.members if member.number in self.voters]

    def meta_table(self) -> GroupTable:
        """What is wanted of the meta group: a replica at everybody. It names removed members too,
        for as long as the group has not let them go they are to hear of it."""
        wanted = {member.number for member in self}
        voters = tuple(number for number in self.voters if number in wanted)
        return GroupTable(
            members={member.number: member.node_id for member in self.members},
            voters=voters,
            learners=tuple(sorted(wanted.difference(voters))),
            next_id=self.next_number,
            version=self.version,
        )

    # Changing

    def admit(self, profile: Profile, heard: Collection[NodeId]) -> MemberList:
        """Let a new store in, as ``joining``. One that asks again is known. Raises AlreadyExists
        where the name is taken, and Refused for a store that was removed or a release that
        is too old."""
        if profile.supported_version < self.cluster_version:
            raise Refused(
                f"{profile.node_id} supports cluster versions up to {profile.supported_version}, "
                f"but this cluster has version {self.cluster_version}; upgrade {profile.node_id}"
            )
        known = self.of_store(profile.store_id)
        if known is not None:
            if known.state == "removed":
                raise Refused(
                    f"{known.name} was removed from this cluster; to let it join anew, start it "
                    "with an empty data folder"
                )
            return self
        others = [member for member in self if member.name == profile.node_id]
        for other in others:
            if other.state != "lost" and (other.state != "joining" or other.node_id in heard):
                raise AlreadyExists(_taken(profile.node_id))
        if sum(1 for _ in self) >= MEMBERS_MAX:
            raise InvalidRequest(f"a cluster has at most {MEMBERS_MAX} members", errors=[])
        # Who was to join under this name has never come: its disk was emptied once more.
        never_came = [other.node_id for other in others if other.state == "joining"]
        return self._with_states("removed", never_came)._with_new(profile)

    def _with_new(self, profile: Profile) -> MemberList:
        number, name = self.next_number, profile.node_id
        is_new = self.find(name) is None and not self.forgets
        node_id = name if is_new else f"{name}#{number}"
        return msgspec.structs.replace(
            self,
            version=self.version + 1,
            members=(*self.members, Member(node_id, number, profile, "joining")),
            next_number=number + 1,
        )

    def activate(self, node_id: NodeId) -> MemberList:
        """It has come, and may serve."""
        return self._with_states("active", [node_id], of=("joining",))

    def drain(self, node_id: NodeId) -> MemberList:
        """Let it go once all that it has is elsewhere."""
        return self._with_states("draining", [node_id], of=("active",))

    def lose(self, node_id: NodeId) -> MemberList:
        """Let it go without its help; its name is free. Who has never come is removed at once.
        Raises InvalidRequest for the last one that is there to stay: nobody could replace it."""
        after = self._with_states("removed", [node_id], of=("joining",))
        after = after._with_states("lost", [node_id], of=("active", "draining"))
        if not after.present:
            raise InvalidRequest(
                "all others were said to be lost: take that back for those that have returned, "
                "with `kotoba members keep NAME`, before another one is forced out",
                errors=[],
            )
        return after

    def lose_to_damage(self, name: str, store_id: str, damage: Damage) -> MemberList:
        """Mark the member with this store as lost, so that an empty store can join as ``name``.

        Idempotent, and never affects a later member of that name. Raises Refused for a server
        that an operator is removing or has removed: it must not return by itself.
        """
        member = self.of_store(store_id)
        if member is not None and member.damage is not None:
            return self
        if member is None or member.name != name or member.state == "removed":
            raise Refused(f"{name} is no longer a member; to join, it needs an empty data folder")
        if member.state == "draining":
            raise Refused(f"{name} is being removed; run `kotoba members remove {name} --force`")
        marked = self._with({member.node_id: msgspec.structs.replace(member, damage=damage)})
        return marked.lose(member.node_id)

    def keep(self, node_id: NodeId) -> MemberList:
        """Take a :meth:`drain` or :meth:`lose` back. Raises AlreadyExists where somebody has its
        name by now."""
        member = self.find(node_id)
        assert member is not None
        if member.damage is not None:
            raise InvalidRequest(f"the store of {member.name} is damaged", errors=[])
        if any(other.name == member.name and other != member for other in self):
            raise AlreadyExists(f"another node has joined as {member.name} meanwhile")
        return self._with_states("active", [node_id], of=("draining", "lost"))

    def remove(self, node_ids: Collection[NodeId]) -> MemberList:
        """For good. None of them is in the configuration of any partition."""
        return self._with_states("removed", node_ids)

    def describe(
        self,
        node_id: NodeId,
        *,
        zone: str | None,
        role: str,
        virtual_nodes: int | None = None,
        given_up: bool | None = None,
    ) -> MemberList:
        """Where it stands, whether it votes, as how many it counts, and whether others are to
        replace it. None leaves as it is, but for the zone."""
        member = self.find(node_id)
        assert member is not None
        profile = msgspec.structs.replace(
            member.profile,
            zone=zone,
            role=role,
            virtual_nodes=virtual_nodes or member.virtual_nodes,
        )
        given_up = member.given_up if given_up is None else given_up
        changed = msgspec.structs.replace(member, profile=profile, given_up=given_up)
        return self._with({node_id: changed})

    def hear(self, node_ids: Collection[NodeId]) -> MemberList:
        """Who was given up, and is among these, is there after all."""
        return self._with(
            {
                member.node_id: msgspec.structs.replace(member, given_up=False)
                for member in self.members
                if member.given_up and member.node_id in node_ids
            }
        )

    def prefer(self, voters: tuple[ReplicaId, ...]) -> MemberList:
        """Want these voters of the meta group."""
        if voters == self.voters:
            return self
        return msgspec.structs.replace(self, version=self.version + 1, voters=voters)

    def upgrade(self, cluster_version: int) -> MemberList:
        """Raise the cluster version. It never falls."""
        if cluster_version <= self.cluster_version:
            return self
        return msgspec.structs.replace(
            self, version=self.version + 1, cluster_version=cluster_version
        )

    def _with_states(
        self, state: State, node_ids: Collection[NodeId], of: tuple[State, ...] = ()
    ) -> MemberList:
        return self._with(
            {
                member.node_id: msgspec.structs.replace(member, state=state)
                for member in self.members
                if member.node_id in node_ids and (not of or member.state in of)
            }
        )

    def _with(self, changed: dict[NodeId, Member]) -> MemberList:
        members = tuple(changed.get(member.node_id, member) for member in self.members)
        if members == self.members:
            return self
        removed = [member.node_id for member in members if member.state == "removed"]
        forgotten = frozenset(removed[:-REMOVED_MAX])
        return msgspec.structs.replace(
            self,
            version=self.version + 1,
            members=tuple(member for member in members if member.node_id not in forgotten),
            forgets=self.forgets or bool(forgotten),
        )


def initial_members(initial_cluster: InitialCluster) -> MemberList:
    """The list with which the cluster began: version 0, all active."""
    meta = initial_cluster.groups[0]
    profiles = [initial_cluster.members[one] for one in meta.nodes]
    numbers = range(meta.first_id, meta.first_id + len(profiles))
    members = tuple(
        Member(profile.node_id, number, profile, "active")
        for number, profile in zip(numbers, profiles, strict=True)
    )
    return MemberList(0, members, tuple(numbers[: meta.voters]), next_number=numbers.stop)


def _taken(name: str) -> str:
    return (
        f"{name} is a member of this cluster already, with another disk. If that disk is lost, run "
        f"`kotoba members remove {name} --force`, and this node joins; else give it a name of "
        "its own"
    )
