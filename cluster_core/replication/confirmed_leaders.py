"""Leader confirmation: the ReadIndex quorum check (dissertation §6.4) for all groups at once.

The reader counts the quorum, and queries each server once. In one event-loop turn, a server reports
its *replica table*: its replicas, their terms, and the configuration of each one that leads and may
evaluate writes. If the reader has the current table, only its version is sent. A group's leader L
of term t is *confirmed* when L has responded, and so has a quorum of L's configuration, each in a
term of at most t. Replicas are counted, not servers, so a server whose replica was removed does not
count. Querying extra servers, or choosing them by stale placement, is therefore harmless.

Terms only grow, so no quorum had reached a later term when the reader asked, and no successor of L
had acknowledged anything. What L has applied when it responds thus includes every write
acknowledged before the request. The argument does not depend on clocks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId
from cluster_core.raft.quorum import Configuration, VoteResult
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica

__all__ = ["ConfirmedLeaders", "Here", "Leader"]

VERDICTS_MAX: Final = 256
"""The size of the verdict cache, which has one entry per set of responding servers."""


class Here(NamedTuple):
    """A row of the replica table. ``leads`` is the configuration if the replica is the leader."""

    group: GroupId
    replica: ReplicaId
    term: int
    leads: Configuration | None


class Leader(NamedTuple):
    """A confirmed leader. ``place`` is its position among the partitions that ``node`` leads."""

    node: NodeId
    place: int


_Seen = tuple[Replica, int, Evaluation | None, Configuration | None]


def _see(replica: Replica | None) -> _Seen | None:
    if replica is None:
        return None
    raft = replica.raft
    # A deposed leader already has the new term, but keeps its evaluation until the next flush.
    if replica.evaluation is not None and raft.is_leader:
        return replica, raft.term, replica.evaluation, raft.configuration
    return replica, raft.term, None, None


class ConfirmedLeaders:
    """This server's replica table, the tables of its peers, and the leaders that they confirm.

    A verdict depends only on the responders' table versions, so it is cached. ``first_version``
    must exceed all versions from before a restart. ``on_table(node, groups)`` receives the groups
    that a peer leads, whenever they may have changed.
    """

    def __init__(
        self,
        host: ReplicationHost,
        first_version: int,
        on_table: Callable[[NodeId, list[GroupId]], None],
    ) -> None:
        self.version = first_version
        self.table: list[Here] = []
        self.led: list[Replica] = []
        """The replicas that lead a partition, in the order of the table."""
        self._on_table = on_table
        self._host = host
        self._seen: dict[GroupId, _Seen] = {}
        self._known: dict[NodeId, tuple[int, list[Here]]] = {}
        """The latest version and table of each server."""
        self._at: dict[NodeId, dict[GroupId, Here]] = {}
        """The peers' tables, indexed by group."""
        self._led_at: dict[NodeId, list[Here]] = {}
        self._verdicts: dict[tuple[tuple[NodeId, int], ...], Mapping[GroupId, Leader]] = {}

    def look(self) -> int:
        """The local table version. It grows when a replica, term or led configuration changes.

        A follower's configuration is ignored: during replica moves, each follower sees a change at
        a different time, and each would abort all snapshot reads in progress.

        This runs several times per read round, so it examines only groups with recent activity.
        """
        for group in self._host.take_changed_groups():
            if _see(self._host.replicas.get(group)) != self._seen.get(group):
                self._renew()
                break
        return self.version

    def _renew(self) -> None:
        seen = [one for one in map(_see, self._host.replicas.values()) if one is not None]
        self._seen = {one[0].group: one for one in seen}
        self.version += 1
        self.led = [
            replica
            for replica, _, evaluation, _ in seen
            if evaluation is not None and replica.group != META_GROUP
        ]
        self.table = [
            Here(replica.group, replica.id, term, None if evaluation is None else configuration)
            for replica, term, evaluation, configuration in seen
        ]
        self._known[self._host.node_id] = (self.version, self.table)

    def table_of(self, version: int, known: int) -> list[Here] | None:
        """The table of ``version``, for a reader that has version ``known``.

        Returns None if the reader already has it, or if the table has changed since ``version``.
        """
        return self.table if version == self.version != known else None

    def known_version(self, node: NodeId) -> int:
        """The latest known table version of ``node``, or 0."""
        return self._known.get(node, (0,))[0]

    def learn(self, node: NodeId, version: int, table: list[Here] | None) -> None:
        """Record the table that ``node`` sent, if any."""
        if table is not None:
            self._known[node] = (version, table)
            self._at[node] = {here.group: here for here in table}
            led = self._led_at[node] = [here for here in table if here.leads is not None]
            self._on_table(node, [here.group for here in led if self._is_newest(here)])

    def _is_newest(self, here: Here) -> bool:
        """True if no leader of a later term than ``here`` is known for its group."""
        others = (table.get(here.group) for table in self._at.values())
        return all(
            other is None or other.leads is None or other.term <= here.term for other in others
        )

    def at(self, node: NodeId, group: GroupId) -> Here | None:
        """The replica of ``group`` on a peer, as last reported."""
        table = self._at.get(node)
        return None if table is None else table.get(group)

    def replicas_at(self, node: NodeId) -> Iterable[Here]:
        """All replicas on a peer, as last reported."""
        return self._at.get(node, {}).values()

    def leaders_at(self, node: NodeId) -> Iterable[Here]:
        """The replicas on a peer that lead, as last reported."""
        return self._led_at.get(node, ())

    def forget(self, node: NodeId) -> None:
        """Drop the table of a disconnected peer, which may restart before its next message."""
        self._known.pop(node, None)
        self._at.pop(node, None)
        self._led_at.pop(node, None)
        self._verdicts.clear()

    def confirmed(self, versions: Mapping[NodeId, int]) -> Mapping[GroupId, Leader]:
        """The leaders that the responses confirm, given each responder's table version."""
        key = tuple(sorted(versions.items()))
        verdict = self._verdicts.get(key)
        if verdict is None:
            verdict = self._judge(versions)
            if verdict is None:
                return {}
            if len(self._verdicts) == VERDICTS_MAX:
                self._verdicts.clear()
            self._verdicts[key] = verdict
        return verdict

    def _judge(self, versions: Mapping[NodeId, int]) -> Mapping[GroupId, Leader] | None:
        """Compute the verdict, or None if one of the table versions is no longer known."""
        leaders: dict[GroupId, tuple[Here, Leader]] = {}
        terms: dict[GroupId, dict[ReplicaId, int]] = {}
        for node in sorted(versions):
            version, table = self._known.get(node, (0, []))
            if version != versions[node]:
                return None
            place = 0
            for here in table:
                terms.setdefault(here.group, {})[here.replica] = here.term
                if here.leads is None or here.group == META_GROUP:
                    continue
                known = leaders.get(here.group)
                if known is None or known[0].term < here.term:
                    leaders[here.group] = (here, Leader(node, place))
                place += 1
        return {
            group: leader
            for group, (here, leader) in sorted(leaders.items())
            if _is_followed(here, terms[group])
        }


def _is_followed(leader: Here, terms: Mapping[ReplicaId, int]) -> bool:
    """True if a quorum is in no later term than the leader."""
    assert leader.leads is not None
    votes = {replica: True for replica, term in terms.items() if term <= leader.term}
    return leader.leads.vote_result(votes) is VoteResult.WON
