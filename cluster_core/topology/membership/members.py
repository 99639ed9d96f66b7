"""Member list: the servers of the cluster and their lifecycle states. Pure.

::

    joining ─(1)─▶ active ─(2)─▶ draining or lost ─(3)─▶ removed
                      ▲                 │
                      └────cancelled────┘

    (1) its clock is right and all members hear it
    (2) it is drained or declared lost
    (3) it has no replica of any partition left

The list is state of the meta group, so its versions form one sequence. It says which servers may
*connect*. Quorums are defined only by each group's log, in terms of replica ids.

A member is one store. Its :data:`~cluster_core.common.types.NodeId` is never reused: a server that
lost its disk has forgotten its votes, and returns as a new member with the same name. Its
``number`` is the id of its meta group replica, which every member has. No table is therefore needed
to reach that group, which holds all other tables.
"""

from collections.abc import Collection, Iterator
from typing import Final, Literal

import msgspec

from cluster_core.common.types import NodeId, ReplicaId
from cluster_core.common.versioning.versions import FLOOR
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, Refused
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.handshake import FIRST_CLUSTER_VERSION
from cluster_core.topology.placement.table import GroupTable

__all__ = ["Damage", "Member", "MemberList", "State", "initial_members"]

State = Literal["joining", "active", "draining", "lost", "removed"]

PRESENT: Final = ("active", "draining")
"""The states of members that are serving. Their clocks are compared."""

MEMBERS_MAX: Final = 1_000
"""The limit excludes removed members. Every pair of members has a stream."""

REMOVED_MAX: Final = 1_000
"""Only the latest removed members are kept, since the list is sent and written whole. A member that
is missing from a list newer than its own was also removed.
"""


class Damage(msgspec.Struct, array_like=True, frozen=True):
    """A member's report that its store is damaged (``server/repair.py``)."""

    cause: str
    reported_ms: int


class Member(msgspec.Struct, array_like=True, frozen=True):
    """A member, with its addresses when it joined (``catalog/servers/member_directory.py``)."""

    node_id: NodeId
    number: ReplicaId
    profile: Profile
    state: State
    given_up: bool = False
    """True if an operator declared it dead. It stays a member, but its replicas are replaced until
    it is heard again.
    """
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
        """Also true for a member that was declared lost and returned before its removal."""
        return self.state in ("active", "draining", "lost")


class MemberList(msgspec.Struct, array_like=True, frozen=True):
    """An immutable list of current and recently removed members.

    Each update method returns the next version, or the same list if nothing changes.
    """

    version: int
    members: tuple[Member, ...]
    voters: tuple[ReplicaId, ...]
    """The desired voters of the meta group, in order of leader preference."""
    next_number: ReplicaId
    forgets: bool = False
    """True once removed members have been dropped. Any name may then have been used as an id."""
    cluster_version: int = FIRST_CLUSTER_VERSION
    """The newest protocol that every member supports (``catalog/servers/cluster_version.py``)."""
    retired_level: int = 0
    """Read only by ``migrations/compatibility_level.py``."""

    # Queries.

    def __iter__(self) -> Iterator[Member]:
        """Iterate over the members that are not removed."""
        return (member for member in self.members if member.state != "removed")

    def find(self, node_id: NodeId) -> Member | None:
        """Find a member by id, including removed ones."""
        for member in self.members:  # called for every request
            if member.node_id == node_id:
                return member
        return None

    def of_store(self, store_id: str) -> Member | None:
        """Find a member by store id, including removed ones."""
        return next((member for member in self.members if member.store_id == store_id), None)

    def named(self, name: str) -> Member:
        """Return the member with this name, preferring one that is not lost. Raises NotFound."""
        found = [member for member in self.members if name in (member.name, member.node_id)]
        if not found:
            raise NotFound(f"there is no server {name[:80]}")
        present = [member for member in found if member.state != "removed"]
        if not present:
            raise NotFound(
                f"{name} was removed from this cluster; to let it join again, start it with an "
                "empty data folder, --peers of any member, and the secret or a certificate of a "
                "secured cluster"
            )
        return min(present, key=lambda member: member.state == "lost")

    @property
    def present(self) -> list[NodeId]:
        return [member.node_id for member in self.members if member.is_present]

    @property
    def timekeepers(self) -> list[NodeId]:
        """The members whose clocks define the cluster's time by majority.

        A sole meta voter must survive the loss of any other server, so its clock alone counts.
        """
        if len(self.voters) > 1:
            return self.present
        return [member.node_id for member in self.members if member.number in self.voters]

    def meta_table(self) -> GroupTable:
        """Return the meta group's table, with a replica on every member.

        It also names removed members, which must learn of their removal while still in the group.
        """
        wanted = {member.number for member in self}
        voters = tuple(number for number in self.voters if number in wanted)
        return GroupTable(
            members={member.number: member.node_id for member in self.members},
            voters=voters,
            learners=tuple(sorted(wanted.difference(voters))),
            next_id=self.next_number,
            version=self.version,
        )

    # Updates.

    def admit(self, profile: Profile, heard: Collection[NodeId]) -> MemberList:
        """Add a new store as ``joining``. Idempotent.

        Raises AlreadyExists if the name is taken, and Refused for a removed store or a release that
        is too old.
        """
        if profile.supported_version < (version := max(self.cluster_version, FLOOR)):
            raise Refused(
                f"{profile.node_id} supports cluster versions up to {profile.supported_version}, "
                f"but this cluster has version {version}; upgrade {profile.node_id}"
            )
        known = self.of_store(profile.store_id)
        if known is not None:
            if known.state == "removed":
                raise Refused(
                    f"{known.name} was removed from this cluster; to let it join again, start it "
                    "with an empty data folder"
                )
            return self
        others = [member for member in self if member.name == profile.node_id]
        for other in others:
            if other.state != "lost" and (other.state != "joining" or other.node_id in heard):
                raise AlreadyExists(_taken(profile.node_id))
        if sum(1 for _ in self) >= MEMBERS_MAX:
            raise InvalidRequest(f"a cluster has at most {MEMBERS_MAX} members", errors=[])
        # An earlier store of this name never finished joining: the disk was wiped again.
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
        """Let a joining member serve."""
        return self._with_states("active", [node_id], of=("joining",))

    def drain(self, node_id: NodeId) -> MemberList:
        """Mark a member for removal once its replicas have moved."""
        return self._with_states("draining", [node_id], of=("active",))

    def lose(self, node_id: NodeId) -> MemberList:
        """Mark a member as lost, which frees its name. A joining member is removed at once.

        Raises InvalidRequest for the last present member, which could not be replaced.
        """
        after = self._with_states("removed", [node_id], of=("joining",))
        after = after._with_states("lost", [node_id], of=("active", "draining"))
        if not after.present:
            raise InvalidRequest(
                "all other servers were declared lost: run `kotoba members keep NAME` for those "
                "that have returned before forcing out another",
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
        """Cancel a :meth:`drain` or :meth:`lose`. Raises AlreadyExists if the name was reused."""
        member = self.find(node_id)
        assert member is not None
        if member.damage is not None:
            raise InvalidRequest(f"the store of {member.name} is damaged", errors=[])
        if any(other.name == member.name and other != member for other in self):
            raise AlreadyExists(f"another server has joined as {member.name} meanwhile")
        return self._with_states("active", [node_id], of=("draining", "lost"))

    def remove(self, node_ids: Collection[NodeId]) -> MemberList:
        """Remove members permanently. None may be in any partition's configuration."""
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
        """Update a member's attributes. None leaves one unchanged, except for ``zone``."""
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
        """Clear ``given_up`` for these members, which have been heard again."""
        return self._with(
            {
                member.node_id: msgspec.structs.replace(member, given_up=False)
                for member in self.members
                if member.given_up and member.node_id in node_ids
            }
        )

    def prefer(self, voters: tuple[ReplicaId, ...]) -> MemberList:
        """Set the desired voters of the meta group."""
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
    return MemberList(
        0,
        members,
        tuple(numbers[: meta.voters]),
        next_number=numbers.stop,
        cluster_version=initial_cluster.cluster_version,
    )


def _taken(name: str) -> str:
    return (
        f"{name} is a member of this cluster already, with another disk. If that disk is lost, run "
        f"`kotoba members remove {name} --force`, and this server joins; otherwise give it a name "
        "of its own"
    )
