"""Leader confirmation: the ReadIndex quorum check (dissertation §6.4) for a database's groups.

The reader counts the quorum, and queries each server once. In one event-loop turn, a server reports
the database's rows of its replica table (``replica_tables.py``), or only their version if the
reader has them. Other databases affect neither that version nor the cost.

A group's leader L of term t is *confirmed* when L has responded, and so has a quorum of L's
configuration, each in a term of at most t. Replicas are counted, not servers, so a server whose
replica was removed does not count. Querying extra servers, or choosing them by stale placement, is
therefore harmless.

Terms only grow, so no quorum had reached a later term when the reader asked, and no successor of L
had acknowledged anything. What L has applied when it responds thus includes every write
acknowledged before the request. The argument does not depend on clocks.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId
from cluster_core.raft.quorum import VoteResult
from cluster_core.replication.replica import Replica
from cluster_core.replication.replica_tables import Here, ReplicaTables, still_led
from cluster_core.replication.router import Router

__all__ = ["ConfirmedLeaders", "Leader"]

VERDICTS_MAX: Final = 256
"""The size of the verdict cache, which has one entry per set of responding servers."""


class Leader(NamedTuple):
    """A confirmed leader. ``place`` is its position among the partitions that ``node`` leads."""

    node: NodeId
    place: int


class ConfirmedLeaders:
    """Each server's replica table for the database of ``router``, and the leaders they confirm.

    A verdict depends only on the responders' table versions, so it is cached.
    """

    def __init__(self, router: Router, tables: ReplicaTables) -> None:
        self.version = 0
        self.table: list[Here] = []
        self.led: list[Replica] = []
        """The replicas that lead a partition, in the order of the table."""
        self._router = router
        self._tables = tables
        self._groups = router.partitions.groups
        self._looked: int | None = None
        """The version of the server's whole table at the last :meth:`look`."""
        self._known: dict[NodeId, tuple[int, list[Here]]] = {}
        """The latest version and table of each server."""
        self._verdicts: dict[tuple[tuple[NodeId, int], ...], Mapping[GroupId, Leader]] = {}

    def look(self) -> int:
        """The local table version. It grows when one of the database's rows changes."""
        if (looked := self._tables.look()) != self._looked:
            self._looked = looked
            if (version := self._tables.version_of(self._groups)) != self.version:
                self._renew(version)
        return self.version

    def _renew(self, version: int) -> None:
        own, replicas = self._tables.own, self._router.replicas
        self.version = version
        self.table = [own[group] for group in self._groups if group in own]
        self.led = [
            replicas[here.group]
            for here in self.table
            if here.leads is not None and here.group in replicas
        ]
        self._known[self._router.node_id] = (version, self.table)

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
            others = [other for _, other in self._known.values()]
            self._router.learn_led_partitions(node, still_led(table, others))

    def forget(self, node: NodeId) -> None:
        """Drop the table of a disconnected peer, which may restart before its next message."""
        self._known.pop(node, None)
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
                if here.leads is None or here.group == META_GROUP:  # 0.9.0 lists that too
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
