"""Invariant: Raft configuration changes are safe.

- Every quorum of a configuration intersects every quorum of the next (Raft §6).
- A removed replica id never returns.
- Replica moves never reduce fault tolerance: the number of voters never falls. Only the meta group
  may shrink, when few members are left, and not below three voters.

The check follows the committed entries, so it covers every log that any replica applies. After
disaster recovery, a log starts with configurations of the previous cluster. Their replica ids are
all below those of the new bootstrap, and they are skipped.
"""

from itertools import combinations

from cluster_core.common.types import META_GROUP, GroupId, ReplicaId
from cluster_core.raft import Configuration, VoteResult
from tests.simulation.checks.invariants.view import ReplicaView, configuration_of

__all__ = ["ConfigurationChain", "quorums_meet"]


class ConfigurationChain:
    """Checks each configuration against its predecessor.

    ``current`` is the newest applied configuration of each group. ``changes`` counts the changes.
    """

    def __init__(self) -> None:
        self.current: dict[GroupId, Configuration] = {}
        self.changes = 0
        self._voters_min: dict[GroupId, int] = {}
        self._ever: dict[GroupId, set[ReplicaId]] = {}
        self._followed: dict[GroupId, int] = {}
        self._changed: set[GroupId] = set()
        self.founders: dict[GroupId, tuple[ReplicaId, ...]] = {}
        self._first: dict[GroupId, ReplicaId] = {}

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            if view.group not in self.current:
                self._begin(view)
            if view.group in self.current:
                self._follow(view)

    def changed(self, group: GroupId) -> bool:
        """Return True if the group's configuration has changed since bootstrap."""
        return group in self._changed

    def _begin(self, view: ReplicaView) -> None:
        table = view.founded.placements.founded.get(view.group)
        if table is None:
            return  # its database is being dropped
        self.current[view.group] = Configuration.of(table.voters, table.learners)
        self._voters_min[view.group] = len(table.voters)
        self.founders[view.group] = tuple(table.voters)
        self._ever[view.group] = set(table.members)
        self._first[view.group] = min(table.members)

    def _follow(self, view: ReplicaView) -> None:
        for index in range(self._followed.get(view.group, 0) + 1, view.applied + 1):
            entry = view.entry(index)
            if entry is None:
                assert index < view.first_kept
                return  # covered by a snapshot; another replica has the entries
            self._followed[view.group] = index
            configuration = configuration_of(entry)
            if configuration and max(configuration.members) >= self._first[view.group]:
                self._extend(view.group, index, configuration)

    def _extend(self, group: GroupId, index: int, after: Configuration) -> None:
        before, ever = self.current[group], self._ever[group]
        where = f"group {group}, index {index}: {before} and then {after}"
        assert quorums_meet(before, after), f"{where}, whose quorums need not meet"
        assert len(after.voters) >= self._fewest(group, before), f"{where}, with too few voters"
        again = (set(after.members) - set(before.members)) & ever
        assert not again, f"{where}, where {sorted(again)} came back"
        ever.update(after.members)
        self.current[group] = after
        self._changed.add(group)
        self.changes += 1

    def _fewest(self, group: GroupId, before: Configuration) -> int:
        """Return the minimum voters after ``before``. The meta group may shrink to three."""
        if group == META_GROUP:
            return min(3, len(before.voters))
        return len(before.voters)


def quorums_meet(one: Configuration, other: Configuration) -> bool:
    """Return True if all quorums of ``one`` intersect all quorums of ``other``, by brute force."""
    voters = sorted({*one.voters, *one.outgoing, *other.voters, *other.outgoing})
    for size in range(len(voters) + 1):
        for chosen in combinations(voters, size):
            rest = [voter for voter in voters if voter not in chosen]
            if _decides(one, chosen) and _decides(other, rest):
                return False
    return True


def _decides(configuration: Configuration, voters: tuple[ReplicaId, ...] | list[ReplicaId]) -> bool:
    votes = {voter: voter in voters for voter in configuration.members}
    return configuration.vote_result(votes) is VoteResult.WON
