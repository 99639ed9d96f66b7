"""Replica watches: let periodic tasks skip the replicas that stayed quiescent.

The log, the applied state and the role of a replica change only while it is awake. So a task that
has seen a quiescent replica need not look at it again until it wakes, and an idle group costs the
task nothing.
"""

from collections.abc import Callable, Mapping

from cluster_core.common.types import GroupId
from cluster_core.replication.replica import Replica

__all__ = ["Selection", "Watch"]


class Watch:
    """Collects the groups that one task has to look at again. The host keeps it current."""

    def __init__(
        self, replicas: Mapping[GroupId, Replica], awake: Mapping[GroupId, Replica]
    ) -> None:
        self.replicas = replicas
        self._awake = awake
        self.noted: set[GroupId] = set(replicas)
        """Groups to include in the next result, such as those that have left the awake ones."""

    def take(self) -> set[GroupId]:
        """The groups whose replica was awake or was closed at any time since the last call."""
        groups, self.noted = self.noted, set()
        groups.update(self._awake)
        return groups


class Selection:
    """The serving replicas that meet ``condition``, which can become true only in an awake one."""

    def __init__(self, watch: Watch, condition: Callable[[Replica], object]) -> None:
        self._watch = watch
        self._condition = condition

    def replicas(self) -> list[Replica]:
        """Those that meet it now, in the order of their groups."""
        watch = self._watch
        groups = watch.noted = watch.take()  # none is lost if the condition raises
        found = map(watch.replicas.get, sorted(groups))
        selected = [replica for replica in found if replica and self._condition(replica)]
        watch.noted = {replica.group for replica in selected}
        return selected

    def reconsider(self) -> None:
        """Test all replicas next time, because the condition itself has changed."""
        self._watch.noted.update(self._watch.replicas)
