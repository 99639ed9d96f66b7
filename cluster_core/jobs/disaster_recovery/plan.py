"""What becomes of the remains: a pure function of all of them together. Its rules are in
``jobs/disaster_recovery/__init__.py``."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256

import msgspec

from cluster_core.catalog.member_directory import Endpoints, KnownMembers
from cluster_core.common.types import (
    META_GROUP,
    GroupId,
    NodeName,
    Timestamp,
    group_of,
    partition_of_group,
)
from cluster_core.errors import InvalidRequest
from cluster_core.jobs.disaster_recovery.catalog_state import carried_over
from cluster_core.jobs.disaster_recovery.inspection import FORMAT, StoreInspection
from cluster_core.jobs.disaster_recovery.survivors import Loss, SurvivingGroup
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.members import Member, initial_members
from cluster_core.topology.placement.initial import Places
from cluster_core.topology.placement.meta_voters import VOTERS_MAX

__all__ = ["LostMember", "PartitionPlan", "RecoveryPlan", "plan"]


class PartitionPlan(msgspec.Struct, frozen=True, kw_only=True):
    """What becomes of a partition."""

    partition: int
    node: NodeName
    """Where it goes on, or begins anew."""
    learners: tuple[NodeName, ...]
    """Who has a part of it too, and learns the rest from there."""
    loss: Loss
    written_at: Timestamp
    """Of the last write that is left; 0 where none is."""
    differs: bool
    """What goes on was seen to differ from other replicas, and nothing else could."""


class LostMember(msgspec.Struct, frozen=True):
    """A member that is given up, and where it was."""

    name: NodeName
    address: str


class RecoveryPlan(msgspec.Struct, frozen=True, kw_only=True):
    """A plan: the new cluster, and what its founders bring along."""

    format: int
    replaces: str
    """The id of the old cluster."""
    initial_cluster: InitialCluster
    known: KnownMembers
    ceiling: Timestamp
    """Above every time that the old cluster has given, as far as anybody knows."""
    terms: dict[GroupId, int]
    """In which the groups begin."""
    decided: list[tuple[bytes, bytes]]
    """What the meta group begins with, keys and values of DATA."""
    as_found: dict[str, bytes]
    """By store, the digest of its remains: none may have run since."""
    partitions: tuple[PartitionPlan, ...]
    decisions: Loss
    """Of the meta group: API keys and indexes."""
    gone: tuple[LostMember, ...]
    seal: bytes = b""
    """A digest of all the rest: it travels as a file, and what came of half of another plan, at one
    node or at all of them, could not be undone."""

    @property
    def is_whole(self) -> bool:
        """Whether this is what was planned."""
        return self.seal == self._digest()

    def sealed(self) -> RecoveryPlan:
        """As it is to be carried out."""
        return msgspec.structs.replace(self, seal=self._digest())

    def _digest(self) -> bytes:
        rest = msgspec.structs.replace(self, seal=b"")
        return sha256(msgspec.msgpack.encode(rest)).digest()


def plan(remains: Sequence[StoreInspection]) -> RecoveryPlan:
    """The cluster that those make who left ``remains``.

    Raises InvalidRequest where they are no survivors of one cluster, or can go on as they are.
    """
    _require_survivors(remains)
    survivors = {one.name: one for one in sorted(remains, key=lambda one: one.name)}
    old = remains[0].initial_cluster
    groups = [
        SurvivingGroup({name: one.groups[number] for name, one in survivors.items()})
        for number in range(len(old.groups))
    ]
    members = tuple(_members(list(survivors.values())))
    fates = tuple(_fates(groups, [one.node_id for one in members if one.role != "witness"]))
    source = next(iter(groups[META_GROUP].heirs()), None)
    decisions = groups[META_GROUP].loss(source)
    if {decisions, *(fate.loss for fate in fates)} == {"nothing"}:
        raise _refused(
            f"nothing is lost: {', '.join(survivors)} can go on without the others; start as ever, "
            "and let go of who is dead with `kotoba members remove NAME --force`"
        )
    # The lost went on until now at most. A clock that is ahead must not take the new cluster along.
    until = max(min(one.inspected_at for one in remains), *(one.latest for one in remains))
    initial_cluster = msgspec.structs.replace(
        old,
        cluster_id=_cluster_id(old, members, until),
        members=members,
        groups=tuple(_places(groups, members, fates)),
        lost=(*old.lost, *_lost(fates, until)),
    )
    before = [] if source is None else survivors[source].decided
    built = [one for fate in fates for one in groups[group_of(fate.partition)].indexes(fate.node)]
    version = max(one.known.members.cluster_version for one in remains)
    first_list = msgspec.structs.replace(initial_members(initial_cluster), cluster_version=version)
    return RecoveryPlan(
        format=FORMAT,
        replaces=old.cluster_id,
        initial_cluster=initial_cluster,
        known=KnownMembers(first_list, {one.name: _place(one) for one in remains}),
        ceiling=until,
        terms={number: group.next_term for number, group in enumerate(groups)},
        decided=carried_over(before, initial_cluster, built),
        as_found={one.store_id: one.digest for one in remains},
        partitions=fates,
        decisions=decisions,
        gone=tuple(_gone(remains)),
    ).sealed()


def _require_survivors(remains: Sequence[StoreInspection]) -> None:
    """Raise InvalidRequest unless these are different members of one cluster."""
    if any(one.format != FORMAT for one in remains):
        raise _refused("another version of this program has inspected these nodes: do it anew")
    clusters = {one.initial_cluster.cluster_id: one.name for one in remains}
    if len(clusters) != 1:
        raise _refused(
            f"{' and '.join(sorted(clusters.values()))} belong to different clusters: apply the "
            "plan by which one of them was recovered to the other as well, or leave one out"
        )
    names = [one.name for one in remains]
    if len(set(names)) < len(names):
        raise _refused(f"{max(names, key=names.count)} is given twice: give its newest disk alone")
    members = _newest(remains).members
    for one in remains:
        member = members.of_store(one.store_id)
        is_missing = member is None and one.known.members.version < members.version
        if is_missing or (member is not None and member.state == "removed"):
            raise _refused(f"{one.name} was removed from this cluster: leave it out")


def _refused(why: str) -> InvalidRequest:
    return InvalidRequest(why, errors=[])


# Who is there, and who is not.


def _newest(remains: Iterable[StoreInspection]) -> KnownMembers:
    """What the one knows who has heard most of the members."""
    return max((one.known for one in remains), key=lambda known: known.members.version)


def _members(remains: Sequence[StoreInspection]) -> Iterator[Profile]:
    """The founders, by name, as they were described last. One has to be a voter."""
    newest = _newest(remains).members
    profiles = []
    for one in remains:
        described, place = newest.of_store(one.store_id) or _itself(one), _place(one)
        profiles.append(
            msgspec.structs.replace(
                described.profile, address=place.address, peer_address=place.peer_address
            )
        )
    only_witnesses = all(one.role == "witness" for one in profiles)
    for profile in profiles:
        yield msgspec.structs.replace(profile, role="voter") if only_witnesses else profile


def _itself(one: StoreInspection) -> Member:
    member = one.known.members.of_store(one.store_id)
    assert member is not None, "a node knows itself"
    return member


def _place(one: StoreInspection) -> Endpoints:
    """Where the node was last."""
    itself = _itself(one)
    joined = Endpoints(0, itself.profile.address, itself.profile.peer_address)
    return one.known.places.get(itself.node_id, joined)


def _gone(remains: Sequence[StoreInspection]) -> Iterator[LostMember]:
    left = {one.store_id for one in remains}
    for member in _newest(remains).members:
        if member.store_id not in left:
            joined = Endpoints(0, member.profile.address)
            places = [one.known.places.get(member.node_id, joined) for one in remains]
            yield LostMember(member.name, max(places, key=lambda place: place.start).address)


# What becomes of the groups.


def _fates(groups: Sequence[SurvivingGroup], voters: Sequence[NodeName]) -> Iterator[PartitionPlan]:
    """Of the partitions. Where several nodes could go on with one, it is the one with fewest."""
    burden = Counter[NodeName]()
    for number, group in enumerate(groups):
        if number == META_GROUP:
            continue
        heirs = group.heirs()
        node = min(heirs or voters, key=lambda name: (name not in voters, burden[name], name))
        heir = node if heirs else None
        burden[node] += 1
        yield PartitionPlan(
            partition=partition_of_group(number),
            node=node,
            learners=tuple(name for name in group.replicas if name != node),
            loss=group.loss(heir),
            written_at=group.written_at(heir),
            differs=heir is not None and group.replicas[heir].differs,
        )


def _places(
    groups: Sequence[SurvivingGroup], members: Sequence[Profile], fates: Sequence[PartitionPlan]
) -> Iterator[Places]:
    """Of the meta group, which all of them have alike, and then of each partition."""
    numbers = {member.node_id: number for number, member in enumerate(members)}
    witnesses = [numbers[one.node_id] for one in members if one.role == "witness"]
    voters = [numbers[one.node_id] for one in members if one.role != "witness"]
    odd = min(len(voters) - 1 | 1, VOTERS_MAX)
    yield Places((*voters, *witnesses), odd, groups[META_GROUP].next_id)
    for fate in fates:
        nodes = tuple(numbers[name] for name in (fate.node, *fate.learners))
        yield Places(nodes, 1, groups[group_of(fate.partition)].next_id)


def _cluster_id(old: InitialCluster, members: Sequence[Profile], until: Timestamp) -> str:
    """Another one for each plan."""
    text = "\n".join([old.cluster_id, str(until), *(member.store_id for member in members)])
    return sha256(text.encode()).hexdigest()[:32]


def _lost(
    fates: Iterable[PartitionPlan], until: Timestamp
) -> Iterator[tuple[Timestamp, Timestamp]]:
    """Since when something may be lost, and until when."""
    since = [fate.written_at for fate in fates if fate.loss != "nothing"]
    if since:
        yield min(since), until
