"""Subscriptions: limit the periodic messages about a database to the servers that need them.

Every server gets the closed timestamps of the meta group, of the default database, and of each
database of which it has a replica. All other groups are *foreign* to it. Looking up the closed
timestamp of a foreign group subscribes to it: the server lists the group in its beats until it has
not looked it up for a whole period.

Subscriptions affect only how recent the known closed timestamps are, never whether they hold.
"""

from collections.abc import Callable, Iterable, Set
from typing import Final

from cluster_core.common.types import GroupId, NodeId

__all__ = ["Subscriptions"]

PERIOD_TICKS: Final = 100
"""A subscription ends between one and two periods after its last use."""


class Subscriptions:
    """The subscriptions of this server and of its peers.

    ``foreign(node)`` returns the groups that are foreign to a server, as the same object until
    they change.
    """

    def __init__(self, node_id: NodeId, foreign: Callable[[NodeId], Set[GroupId]]) -> None:
        self._node_id = node_id
        self._foreign = foreign
        self.own: Final[set[GroupId]] = set()
        self.unanswered: Final[set[GroupId]] = set()
        """The groups that were not announced since their subscription began."""
        self._used: set[GroupId] = set()
        """The subscriptions that were used in this period."""
        self._ticks = 0
        self._of_peers: dict[NodeId, list[GroupId]] = {}
        self._omitted: dict[NodeId, tuple[Set[GroupId], Set[GroupId]]] = {}
        """The cached result of :meth:`omitted`, after the foreign groups that it is for."""

    # This server.

    def use(self, group: GroupId) -> None:
        """Begin or renew the subscription to ``group``, if it is foreign."""
        if group in self._foreign(self._node_id):
            self._used.add(group)
            if group not in self.own:
                self.own.add(group)
                self.unanswered.add(group)

    def tick(self) -> None:
        self._ticks += 1
        if self._ticks % PERIOD_TICKS == 0:
            self.end(self.own - self._used)
            self._used.clear()

    def end(self, groups: Iterable[GroupId]) -> None:
        for group in groups:
            self.own.discard(group)
            self.unanswered.discard(group)

    # Its peers.

    def hear(self, peer: NodeId, groups: list[GroupId]) -> None:
        """Record that ``peer`` subscribes to exactly ``groups``."""
        if groups != self._of_peers.get(peer, []):
            self._of_peers[peer] = groups
            self._omitted.pop(peer, None)

    def omitted(self, peer: NodeId) -> Set[GroupId]:
        """The groups that beats to ``peer`` leave out, as the same object until they change."""
        foreign, cached = self._foreign(peer), self._omitted.get(peer)
        if cached is None or cached[0] is not foreign:
            cached = self._omitted[peer] = foreign, foreign - set(self._of_peers.get(peer, ()))
        return cached[1]
