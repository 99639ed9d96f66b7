"""Partition table: the desired replicas of each group, and the steps to reach them.

A :class:`GroupTable` is the *desired* state; the configuration in the group's Raft log is the
*actual* one. Each step follows from these two alone, so any leader can continue the reconciliation
(``jobs/rebalance/replica_mover.py``):

1. Missing replicas are added as learners (:func:`next_change`).
2. Once all future voters have caught up, one change promotes them and removes unwanted replicas. It
   uses joint consensus (Raft §6), so there are never fewer voters than desired.
3. Replicas that have left the committed configuration are dropped from the table
   (:func:`observed`), and only then deleted from their servers.

A replica id is never reused, because a server forgets its votes when it deletes a replica. A table
may take a replica back only while it is still in the group; after that it gets a new id.
"""

from collections.abc import Mapping, Sequence

import msgspec

from cluster_core.common.types import GroupId, NodeId, ReplicaId
from cluster_core.errors import NotFound
from cluster_core.raft import Change, Configuration

__all__ = [
    "GroupTable",
    "GroupTables",
    "initial_group",
    "next_change",
    "observed",
    "smallest_quorum",
    "with_learners",
    "with_replicas",
    "with_voters",
]


class GroupTable(msgspec.Struct, frozen=True, kw_only=True):
    """The desired replicas of one group.

    ``members`` maps every replica that may be in its configuration, desired or outgoing, to a
    server.
    """

    members: dict[ReplicaId, NodeId]
    voters: tuple[ReplicaId, ...]
    """The desired voters, in order of leader preference."""
    learners: tuple[ReplicaId, ...] = ()
    """The desired learners."""
    next_id: ReplicaId
    """All lower ids have been assigned."""
    version: int = 0
    """Grows with every change of this table."""
    settled: bool = True
    """True if the group was observed to match the table, in this version or since."""

    @property
    def wanted(self) -> tuple[ReplicaId, ...]:
        return (*self.voters, *self.learners)

    @property
    def nodes(self) -> list[NodeId]:
        """The servers of the desired replicas, with the preferred leader first."""
        return [self.members[replica] for replica in self.wanted]

    @property
    def voter_nodes(self) -> list[NodeId]:
        return [self.members[replica] for replica in self.voters]

    @property
    def electorate(self) -> list[NodeId]:
        """The servers that may have a voter. During a move, that is all of them."""
        return self.voter_nodes if self.settled else list(self.members.values())

    def replica_at(self, node: NodeId) -> ReplicaId | None:
        """Return the desired replica on ``node``."""
        return next((one for one in self.wanted if self.members[one] == node), None)


class GroupTables(dict[GroupId, GroupTable]):
    """The partition table. A request that outlives its database fails here, with NotFound."""

    def __missing__(self, group: GroupId) -> GroupTable:
        raise NotFound("the database was dropped")


def initial_group(nodes: Sequence[NodeId], voters: int, first_id: ReplicaId = 1) -> GroupTable:
    """Build a table in which the first ``voters`` servers vote. Ids count from ``first_id``."""
    ids = range(first_id, first_id + len(nodes))
    return GroupTable(
        members=dict(zip(ids, nodes, strict=True)),
        voters=tuple(ids[:voters]),
        learners=tuple(ids[voters:]),
        next_id=ids.stop,
    )


def smallest_quorum(
    tables: Mapping[GroupId, GroupTable], founded: Mapping[GroupId, GroupTable]
) -> int:
    """Return a lower bound on the quorum size of any group.

    The table of a moving group does not say which replicas vote, but they are never fewer than in
    ``founded``, the initial tables.
    """
    sizes = {len((one if one.settled else founded[group]).voters) for group, one in tables.items()}
    return min(sizes) // 2 + 1


def with_voters(table: GroupTable, nodes: Sequence[NodeId]) -> GroupTable:
    """Set the desired voters to ``nodes``, in order of leader preference."""
    return with_replicas(table, nodes, [table.members[one] for one in table.learners])


def with_learners(table: GroupTable, nodes: Sequence[NodeId]) -> GroupTable:
    """Set the desired learners to ``nodes``."""
    return with_replicas(table, table.voter_nodes, nodes)


def with_replicas(
    table: GroupTable, voters: Sequence[NodeId], learners: Sequence[NodeId]
) -> GroupTable:
    """Set the desired voters and learners.

    A server keeps its replica, even an outgoing one. Other servers get new ids.
    """
    wanted = [*voters, *(node for node in learners if node not in voters)]
    assert len(set(wanted)) == len(wanted), "a server has one replica"
    # If a server has an old and a new replica, use the new one: the old one cannot return.
    at = {node: replica for replica, node in sorted(table.members.items())}
    members, next_id = dict(table.members), table.next_id
    for node in wanted:
        if node not in at:
            at[node] = next_id
            members[next_id] = node
            next_id += 1
    ids = tuple(at[node] for node in wanted)
    after = msgspec.structs.replace(
        table,
        members=members,
        voters=ids[: len(voters)],
        learners=ids[len(voters) :],
        next_id=next_id,
    )
    same = set(after.voters) == set(table.voters) and set(after.learners) == set(table.learners)
    return _next_version(table, msgspec.structs.replace(after, settled=table.settled and same))


def observed(table: GroupTable, configuration: Configuration, highest: ReplicaId) -> GroupTable:
    """Update ``table`` for the committed ``configuration`` observed at the group's current leader.

    Outgoing replicas that have left are dropped. A desired replica that the group has already
    removed gets a new id. ``highest`` is the highest id that the group ever had.
    """
    assert not configuration.is_joint
    present = set(configuration.members)
    new_ids: dict[ReplicaId, ReplicaId] = {}
    next_id = table.next_id
    for replica in table.wanted:
        if replica not in present and replica <= highest:
            new_ids[replica] = next_id
            next_id += 1
    members = {
        new_ids.get(replica, replica): node
        for replica, node in table.members.items()
        if replica in present or replica in table.wanted
    }
    after = msgspec.structs.replace(
        table,
        members=members,
        voters=tuple(new_ids.get(one, one) for one in table.voters),
        learners=tuple(new_ids.get(one, one) for one in table.learners),
        next_id=next_id,
        settled=_agrees(table, configuration),
    )
    return _next_version(table, after)


def _next_version(before: GroupTable, after: GroupTable) -> GroupTable:
    """Return ``after`` with the next version number, if it differs from ``before``."""
    if after == before:
        return before
    return msgspec.structs.replace(after, version=before.version + 1)


def _agrees(table: GroupTable, configuration: Configuration) -> bool:
    same_voters = set(table.voters) == set(configuration.voters)
    return same_voters and set(table.learners) == set(configuration.learners)


def next_change(
    table: GroupTable, configuration: Configuration, highest: ReplicaId
) -> Change | None:
    """Return the next configuration change towards ``table``.

    Returns None if the group matches, or if the table must be updated first because it is older
    than the configuration or wants a removed replica. ``configuration`` is committed, and
    ``highest`` is the highest id that the group ever had.
    """
    assert not configuration.is_joint
    present, wanted = set(configuration.members), set(table.wanted)
    missing = sorted(wanted - present)
    if any(member >= table.next_id for member in present):
        return None
    if any(replica <= highest for replica in missing):
        return None
    if missing:
        return Change(add_learners=tuple(missing))
    change = Change(
        promote=tuple(sorted(set(table.voters) & set(configuration.learners))),
        demote=tuple(sorted(set(table.learners) & set(configuration.voters))),
        remove=tuple(sorted(present - wanted)),
    )
    return change if change != Change() else None
