"""Who leads which group, as the nodes say of themselves, and which of them a quorum still follows.

This is ReadIndex (dissertation §6.4) for all groups at once, with the reader as the one who
counts. A reader asks each node once. A node answers, in one turn, what replicas it has, in which
terms, and which of them lead and may evaluate, by what configuration. (That table is sent when it
has changed since the reader saw it last, else its version.) A group's leader L of term t is
*confirmed* when L answered, and with it a quorum of its voters by L's configuration, each in a term
up to t. What is counted are replicas, never nodes: one whose replica has left vouches for nobody.
So it does not matter who else is asked, or by how old a table.

Terms only grow, so when the reader asked, no quorum had gone to a later term: nobody else had led
the group after L and acknowledged anything. So what L has applied when it answers holds all that
was acknowledged before the reader asked. No clock is trusted for it.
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
"""Each set of nodes that answered has its own, and each partition that is read its set."""


class Here(NamedTuple):
    """A replica: its term, and the configuration of its group if it leads it."""

    group: GroupId
    replica: ReplicaId
    term: int
    leads: Configuration | None


class Leader(NamedTuple):
    """``place``: of the partition among those that ``node`` leads, in the order of its table."""

    node: NodeId
    place: int


_Seen = tuple[Replica, int, Evaluation | None, Configuration | None]


def _see(replica: Replica | None) -> _Seen | None:
    if replica is None:
        return None
    raft = replica.raft
    # Who has just been deposed has a new term already, and an evaluation until its next flush.
    if replica.evaluation is not None and raft.is_leader:
        return replica, raft.term, replica.evaluation, raft.configuration
    return replica, raft.term, None, None


class ConfirmedLeaders:
    """What this node says of itself, and what it knows of the others.

    A verdict is a matter of the versions of those who answered, so it is computed once for many
    questions. ``first_version`` is above all that an earlier life of this node gave.
    ``on_table(node, groups)`` is told which groups another node leads, when that may have changed.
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
        """What each node has, in its last version."""
        self._at: dict[NodeId, dict[GroupId, Here]] = {}
        """The same of the others, by group."""
        self._verdicts: dict[tuple[tuple[NodeId, int], ...], Mapping[GroupId, Leader]] = {}

    def look(self) -> int:
        """This node's version: a new one if a replica, a term, or what is led here has changed.

        Which configuration a follower knows says nothing. While replicas move, each change comes to
        each of them at another time, and would end all snapshots that are under way.

        Several times in each round of anybody: so it looks only at groups in which something has
        happened.
        """
        for group in self._host.take_stirred():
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
        """The table of ``version``, for a reader that knows that of ``known``. None where he has it
        already, and where it has changed since: another one must not be taken for it."""
        return self.table if version == self.version != known else None

    def known_version(self, node: NodeId) -> int:
        """The version of ``node``'s table that is known here; 0: none."""
        return self._known.get(node, (0,))[0]

    def learn(self, node: NodeId, version: int, table: list[Here] | None) -> None:
        """What ``node`` answered."""
        if table is not None:
            self._known[node] = (version, table)
            self._at[node] = {here.group: here for here in table}
            self._on_table(node, [here.group for here in table if self._is_newest(here)])

    def _is_newest(self, here: Here) -> bool:
        """Whether it leads, and nobody is known to lead its group in a later term."""
        others = (table.get(here.group) for table in self._at.values())
        return here.leads is not None and all(
            other is None or other.leads is None or other.term <= here.term for other in others
        )

    def at(self, node: NodeId, group: GroupId) -> Here | None:
        """The replica of ``group`` at another node, as that said last."""
        table = self._at.get(node)
        return None if table is None else table.get(group)

    def replicas_at(self, node: NodeId) -> Iterable[Here]:
        """All at another node, as that said last."""
        return self._at.get(node, {}).values()

    def forget(self, node: NodeId) -> None:
        """Its stream broke: what it says next, it may say in another life."""
        self._known.pop(node, None)
        self._at.pop(node, None)
        self._verdicts.clear()

    def confirmed(self, versions: Mapping[NodeId, int]) -> Mapping[GroupId, Leader]:
        """The leaders of the groups for which the answers suffice, given the version of each."""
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
        """None where a table is not known any more."""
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
    """Whether a quorum has not gone beyond the leader's term."""
    assert leader.leads is not None
    votes = {replica: True for replica, term in terms.items() if term <= leader.term}
    return leader.leads.vote_result(votes) is VoteResult.WON
