"""Replica tables: what each server reports about its replicas, under a version number.

A server's table lists its replicas, their terms, and the configuration of each one that leads and
may evaluate writes. If a peer has the current table, only its version is sent. Coalesced heartbeats
carry the whole table (``heartbeats.py``). A read round carries only the rows of its database
(``confirmed_leaders.py``).
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from cluster_core.common.types import GroupId, NodeId, ReplicaId
from cluster_core.raft.quorum import Configuration
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica

__all__ = ["Here", "ReplicaTables", "still_led"]


class Here(NamedTuple):
    """A row of the replica table. ``leads`` is the configuration if the replica is the leader."""

    group: GroupId
    replica: ReplicaId
    term: int
    leads: Configuration | None


_Seen = tuple[Replica, int, Evaluation | None, Configuration | None]


def _see(replica: Replica | None) -> _Seen | None:
    if replica is None:
        return None
    raft = replica.raft
    # A deposed leader already has the new term, but keeps its evaluation until the next flush.
    if replica.evaluation is not None and raft.is_leader:
        return replica, raft.term, replica.evaluation, raft.configuration
    return replica, raft.term, None, None


def still_led(table: Iterable[Here], others: Iterable[Iterable[Here]]) -> list[GroupId]:
    """The groups led in ``table`` for which ``others`` name no leader of a later term."""
    terms = {here.group: here.term for here in table if here.leads is not None}
    for other in others:
        for here in other:
            if here.leads is not None and here.term > terms.get(here.group, here.term):
                del terms[here.group]
    return list(terms)


class ReplicaTables:
    """This server's replica table, and those that its peers sent with their heartbeats.

    ``first_version`` must exceed all versions from before a restart. ``on_table(node, groups)``
    receives the groups that a peer leads, whenever they may have changed.
    """

    def __init__(
        self,
        host: ReplicationHost,
        first_version: int,
        on_table: Callable[[NodeId, list[GroupId]], None],
    ) -> None:
        self.version = first_version
        self.own: Final[dict[GroupId, Here]] = {}
        """The local table, as of the last :meth:`look`."""
        self._first_version = first_version
        self._on_table = on_table
        self._host = host
        self._seen: dict[GroupId, _Seen] = {}
        self._changed_in: dict[GroupId, int] = {}
        """The version in which each local row last changed, appeared or vanished."""
        self._versions: dict[NodeId, int] = {}
        self._at: dict[NodeId, dict[GroupId, Here]] = {}
        self._led_at: dict[NodeId, dict[GroupId, Here]] = {}
        self._changed_at_peers: set[GroupId] = set()

    # The local table.

    def look(self) -> int:
        """The local table version. It grows when a replica, term or led configuration changes.

        A follower's configuration is ignored: during replica moves, each follower sees a change at
        a different time, and each would abort all snapshot reads in progress.

        This runs several times per read round, so it examines only groups with recent activity.
        """
        version = self.version + 1
        for group in self._host.take_changed_groups():
            if (seen := _see(self._host.replicas.get(group))) == self._seen.get(group):
                continue
            self.version = self._changed_in[group] = version
            if seen is None:
                del self._seen[group], self.own[group]
            else:
                replica, term, _, configuration = self._seen[group] = seen
                self.own[group] = Here(group, replica.id, term, configuration)
        return self.version

    def version_of(self, groups: Iterable[GroupId]) -> int:
        """The version in which the local row of one of ``groups`` last changed."""
        return max(self._changed_in.get(group, self._first_version) for group in groups)

    def table_unless(self, known: int) -> list[Here] | None:
        """The local table in the order of its groups, or None if its version is ``known``."""
        return None if known == self.version else [self.own[group] for group in sorted(self.own)]

    # The peers' tables.

    def known_version(self, node: NodeId) -> int:
        """The latest known table version of ``node``, or 0."""
        return self._versions.get(node, 0)

    def learn(self, node: NodeId, version: int, table: list[Here] | None) -> None:
        """Record the table that ``node`` sent, if any."""
        if table is None:
            return
        before, after = self._at.get(node, {}), {here.group: here for here in table}
        self._changed_at_peers.update(
            group for group in before.keys() | after.keys() if before.get(group) != after.get(group)
        )
        self._versions[node], self._at[node] = version, after
        led = self._led_at[node] = {here.group: here for here in table if here.leads is not None}
        all_led = [rows.values() for rows in self._led_at.values()]
        self._on_table(node, still_led(led.values(), all_led))

    def take_changed_at_peers(self) -> set[GroupId]:
        """The groups whose row has changed in a peer's table since the last call."""
        changed, self._changed_at_peers = self._changed_at_peers, set()
        return changed

    def at(self, node: NodeId, group: GroupId) -> Here | None:
        """The replica of ``group`` on a peer, as last reported."""
        table = self._at.get(node)
        return None if table is None else table.get(group)

    def replicas_at(self, node: NodeId) -> Iterable[Here]:
        """All replicas on a peer, as last reported."""
        return self._at.get(node, {}).values()

    def leaders_at(self, node: NodeId) -> Mapping[GroupId, Here]:
        """The replicas on a peer that lead, as last reported."""
        return self._led_at.get(node, {})

    def forget(self, node: NodeId) -> None:
        """Drop the table of a disconnected peer, which may restart before its next message."""
        self._versions.pop(node, None)
        self._changed_at_peers.update(self._at.pop(node, ()))
        self._led_at.pop(node, None)
