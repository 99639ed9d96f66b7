"""Led groups: the groups that a server leads, split by whether a tick has to visit them.

A quiescent leader's log does not grow, so one timestamp closes all such groups at once, each at its
last index. Beats list them in a form that is encoded and decoded only when it changes. The work of
a tick is therefore proportional to the active groups.
"""

from collections.abc import Mapping
from typing import Final

from cluster_core.common.types import META_GROUP, GroupId
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica

__all__ = ["Indexes", "LedGroups"]

Indexes = Mapping[GroupId, int]
"""Quiescent groups with their last log index, which is committed and is their level too.

It is replaced rather than changed, so an identical object has the same content.
"""


class LedGroups:
    """The local leaders that may evaluate writes, as of the last :meth:`update`."""

    def __init__(self, host: ReplicationHost) -> None:
        self._watch = host.watch()
        self.quiescent: Indexes = {}
        self.active: Final[dict[GroupId, Replica]] = {}
        """All others, including quiescent ones whose mode or level needs individual treatment."""

    def update(self) -> None:
        """Classify the groups that may have changed. Call it in the turn that uses the result."""
        changes: dict[GroupId, int | None] = {}
        for group in sorted(self._watch.take().union(self.active)):
            replica, index = self._watch.replicas.get(group), None
            self.active.pop(group, None)
            if replica is not None and replica.evaluation is not None:
                if _shares_closed_timestamp(replica):
                    index = replica.applied
                else:
                    self.active[group] = replica
            if index != self.quiescent.get(group):
                changes[group] = index
        if changes:
            self.quiescent = quiescent = dict(self.quiescent)
            for group, index in changes.items():
                if index is None:
                    del quiescent[group]
                else:
                    quiescent[group] = index


def _shares_closed_timestamp(leader: Replica) -> bool:
    """True if ``leader`` is quiescent, its members are level, and it may close any timestamp."""
    evaluation = leader.evaluation
    if evaluation is None or not leader.sleeps or leader.raft.level != leader.applied:
        return False
    return leader.group == META_GROUP or evaluation.mode.closes(0)
