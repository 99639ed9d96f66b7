"""Recovery planner: a pure function from the survivors' inspections to the new cluster.

The package docstring states the rules.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.catalog.database_table import DatabaseInfo, DatabaseRow, Founders
from cluster_core.catalog.servers.member_directory import Endpoints, KnownMembers
from cluster_core.catalog.servers.members import MEMBERS
from cluster_core.common.types import (
    META_GROUP,
    GroupId,
    NodeName,
    Timestamp,
    partition_of_group,
)
from cluster_core.errors import InvalidRequest
from cluster_core.jobs.disaster_recovery.catalog_state import carried_over, with_databases
from cluster_core.jobs.disaster_recovery.databases import (
    catalog_in,
    live_rows,
)
from cluster_core.jobs.disaster_recovery.inspection import FORMAT, GroupInspection, StoreInspection
from cluster_core.jobs.disaster_recovery.survivors import Loss, SurvivingGroup
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.members import Member, MemberList, initial_members
from cluster_core.topology.placement.initial import Places
from cluster_core.topology.placement.meta_voters import VOTERS_MAX

__all__ = ["LostMember", "PartitionPlan", "RecoveryPlan", "plan"]

_UNSEEN: Final = GroupInspection(highest=0, replica=None, indexes=())


class PartitionPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The recovery plan for one partition."""

    database: str
    partition: int
    """Its number within the database."""
    group: GroupId
    node: NodeName
    """The server on which the partition continues, or starts empty."""
    learners: tuple[NodeName, ...]
    """The other servers with a replica, which catch up from ``node``."""
    loss: Loss
    written_at: Timestamp
    """The timestamp of the last surviving write, or 0."""
    differs: bool
    """True if the chosen replica had diverged and there was no alternative."""


class LostMember(msgspec.Struct, frozen=True):
    """An abandoned member and its last known address."""

    name: NodeName
    address: str


class RecoveryPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The new cluster and the state that its members start with."""

    format: int
    replaces: str
    """The id of the old cluster."""
    initial_cluster: InitialCluster
    known: KnownMembers
    ceiling: Timestamp
    """Above every timestamp that the old cluster is known to have issued."""
    terms: dict[GroupId, int]
    """The first term of each group."""
    decided: list[tuple[bytes, bytes]]
    """The initial DATA pairs of the meta group."""
    as_found: dict[str, bytes]
    """The inspection digest by store id. No store may have run since."""
    partitions: tuple[PartitionPlan, ...]
    decisions: Loss
    """The possible loss in the meta group: API keys, databases and indexes."""
    orphans: int
    """The number of surviving partitions that are deleted, since the catalog has lost their row."""
    gone: tuple[LostMember, ...]
    seal: bytes = b""
    """A digest of the other fields. The plan travels as a file, and applying a corrupt one on any
    server could not be undone.
    """

    @property
    def is_whole(self) -> bool:
        """True if the plan matches its seal."""
        return self.seal == self._digest()

    def sealed(self) -> RecoveryPlan:
        """Return the plan with its seal set."""
        return msgspec.structs.replace(self, seal=self._digest())

    def _digest(self) -> bytes:
        rest = msgspec.structs.replace(self, seal=b"")
        return sha256(msgspec.msgpack.encode(rest)).digest()


def plan(remains: Sequence[StoreInspection]) -> RecoveryPlan:
    """Plan a new cluster from the inspections in ``remains``.

    Raises InvalidRequest if they are not survivors of one cluster, or need no recovery.
    """
    _require_survivors(remains)
    survivors = {one.name: one for one in sorted(remains, key=lambda one: one.name)}
    old = remains[0].initial_cluster
    meta = _surviving(survivors, META_GROUP)
    source = next(iter(meta.heirs()), None)
    decisions = meta.loss(source)
    before = [] if source is None else survivors[source].decided
    catalog = catalog_in(old, before)
    databases = [catalog.default, *(row.info for row in live_rows(catalog))]
    groups = {META_GROUP: meta} | {
        group: _surviving(survivors, group)
        for info in databases
        for group in info.partitions.groups
    }
    members = tuple(_members(list(survivors.values())))
    voters = [one.node_id for one in members if one.role != "witness"]
    fates = {fate.group: fate for fate in _plan_partitions(databases, groups, voters)}
    if {decisions, *(fate.loss for fate in fates.values())} == {"nothing"}:
        raise _refused(
            f"nothing is lost: {', '.join(survivors)} can go on without the others; start them "
            "normally, and remove each dead server with `kotoba members remove NAME --force`"
        )
    # Lost servers ran until now at the latest. One fast clock must not advance the new cluster.
    until = max(min(one.inspected_at for one in remains), *(one.latest for one in remains))
    initial_cluster = msgspec.structs.replace(
        old,
        cluster_id=_cluster_id(old, members, until),
        members=members,
        groups=tuple(
            _places(groups, members, [fates[it] for it in catalog.default.partitions.groups])
        ),
        lost=(*old.lost, *_lost(databases, fates, until)),
    )
    built = {
        info.id: [
            index
            for group in info.partitions.groups
            for index in groups[group].indexes(fates[group].node)
        ]
        for info in databases
    }
    rows = [_refounded(row, groups, fates) for _, row in sorted(catalog.rows.items())]
    highest = max(group.highest for one in remains for group in one.groups.values())
    decided = with_databases(carried_over(before, initial_cluster, built), rows, highest)
    first_list = _first_list(initial_cluster, remains, before)
    return RecoveryPlan(
        format=FORMAT,
        replaces=old.cluster_id,
        initial_cluster=initial_cluster,
        known=KnownMembers(first_list, {one.name: _place(one) for one in remains}),
        ceiling=until,
        terms={number: group.next_term for number, group in groups.items()},
        decided=decided,
        as_found={one.store_id: one.digest for one in remains},
        partitions=tuple(fates.values()),
        decisions=decisions,
        orphans=len(_replicated(remains) - catalog.owners.keys() - {META_GROUP}),
        gone=tuple(_gone(remains)),
    ).sealed()


def _first_list(
    initial_cluster: InitialCluster,
    remains: Sequence[StoreInspection],
    meta_state: Sequence[tuple[bytes, bytes]],
) -> MemberList:
    """Return the new member list, with the old cluster's version."""
    lists = [store.known.members for store in remains]
    if stored := dict(meta_state).get(keys.state(META_GROUP, MEMBERS)):
        lists.append(msgspec.msgpack.decode(stored, type=MemberList))
    return msgspec.structs.replace(
        initial_members(initial_cluster),
        cluster_version=max(members.cluster_version for members in lists),
    )


def _require_survivors(remains: Sequence[StoreInspection]) -> None:
    """Raise InvalidRequest unless these are different members of one cluster."""
    if any(one.format != FORMAT for one in remains):
        raise _refused(
            "these servers were inspected by another version of this program: inspect them again"
        )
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


# Surviving and lost members.


def _newest(remains: Iterable[StoreInspection]) -> KnownMembers:
    """Return the most recent member list among the survivors."""
    return max((one.known for one in remains), key=lambda known: known.members.version)


def _members(remains: Sequence[StoreInspection]) -> Iterator[Profile]:
    """Yield the latest profile of each survivor, in name order. At least one must be a voter."""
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
    assert member is not None, "a server knows itself"
    return member


def _place(one: StoreInspection) -> Endpoints:
    """Return the server's last known addresses."""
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


# Groups.


def _surviving(survivors: Mapping[NodeName, StoreInspection], group: GroupId) -> SurvivingGroup:
    """A survivor that had not learnt of the group's database has nothing of it."""
    return SurvivingGroup({name: one.groups.get(group, _UNSEEN) for name, one in survivors.items()})


def _replicated(remains: Iterable[StoreInspection]) -> set[GroupId]:
    return {number for one in remains for number, group in one.groups.items() if group.replica}


def _plan_partitions(
    databases: Iterable[DatabaseInfo],
    groups: Mapping[GroupId, SurvivingGroup],
    voters: Sequence[NodeName],
) -> Iterator[PartitionPlan]:
    """Plan each partition. Among equal candidates, choose the server with the fewest so far."""
    burden = Counter[NodeName]()
    owners = {group: info for info in databases for group in info.partitions.groups}
    for number, info in owners.items():
        group = groups[number]
        heirs = group.heirs()
        node = min(heirs or voters, key=lambda name: (name not in voters, burden[name], name))
        heir = node if heirs else None
        burden[node] += 1
        yield PartitionPlan(
            database=info.name,
            partition=info.partitions.relative(partition_of_group(number)),
            group=number,
            node=node,
            learners=tuple(name for name in group.replicas if name != node),
            loss=group.loss(heir),
            written_at=group.written_at(heir),
            differs=heir is not None and group.replicas[heir].differs,
        )


def _places(
    groups: Mapping[GroupId, SurvivingGroup],
    members: Sequence[Profile],
    fates: Sequence[PartitionPlan],
) -> Iterator[Places]:
    """Yield the placement of the meta group, which is on every member, then of each partition."""
    numbers = {member.node_id: number for number, member in enumerate(members)}
    witnesses = [numbers[one.node_id] for one in members if one.role == "witness"]
    voters = [numbers[one.node_id] for one in members if one.role != "witness"]
    odd = min(len(voters) - 1 | 1, VOTERS_MAX)
    yield Places((*voters, *witnesses), odd, groups[META_GROUP].next_id)
    for fate in fates:
        nodes = tuple(numbers[name] for name in (fate.node, *fate.learners))
        yield Places(nodes, 1, groups[fate.group].next_id)


def _refounded(
    row: DatabaseRow,
    groups: Mapping[GroupId, SurvivingGroup],
    fates: Mapping[GroupId, PartitionPlan],
) -> DatabaseRow:
    """Like :func:`_places` for another database. A drop need not wait for the lost servers."""
    if not row.info.is_live:
        return DatabaseRow(msgspec.structs.replace(row.info, state="dropped"))
    own = [fates[group] for group in row.info.partitions.groups]
    return DatabaseRow(
        row.info,
        first_replica=max(groups[fate.group].next_id for fate in own),
        founders=tuple(Founders((fate.node, *fate.learners), 1) for fate in own),
    )


def _cluster_id(old: InitialCluster, members: Sequence[Profile], until: Timestamp) -> str:
    """Derive a cluster id that differs for each plan."""
    text = "\n".join([old.cluster_id, str(until), *(member.store_id for member in members)])
    return sha256(text.encode()).hexdigest()[:32]


def _lost(
    databases: Iterable[DatabaseInfo], fates: Mapping[GroupId, PartitionPlan], until: Timestamp
) -> Iterator[tuple[Timestamp, Timestamp]]:
    """Yield the time range in which writes may have been lost, if any."""
    since = [
        max(fates[group].written_at, info.created_at)
        for info in databases
        for group in info.partitions.groups
        if fates[group].loss != "nothing"
    ]
    if since:
        yield min(since), until
