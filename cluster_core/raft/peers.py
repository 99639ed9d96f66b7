"""Raft progress tracker: the leader's view of all members, and the quorums they form.

The configuration in effect determines the members. A member's progress survives a membership
change.
"""

from collections.abc import Callable
from typing import Final

from cluster_core.common.config import RaftConfig
from cluster_core.common.types import ReplicaId
from cluster_core.raft.progress import Inflights, Progress, ProgressState
from cluster_core.raft.quorum import UNKNOWN, Configuration, VoteResult

__all__ = ["PROMOTION_LAG_MAX", "Peers"]

PROMOTION_LAG_MAX: Final = 1_000
"""The most entries that a learner may lack at promotion. It can catch up on these in much less than
an election timeout, so it does not stall the group (D §4.2.1).
"""


class Peers:
    """The :class:`Progress` of each member. Only ``configuration`` is valid on a non-leader.

    ``others`` are the other members, ordered by id. ``own`` always exists, but counts towards a
    quorum only if this replica is a voter.
    """

    __slots__ = ("_config", "_match_of", "_of", "_round_of", "configuration", "others", "own")

    def __init__(self, replica: ReplicaId, config: RaftConfig) -> None:
        self._config = config
        self._of: dict[ReplicaId, Progress] = {}
        of = self._of
        self._match_of: Callable[[ReplicaId], int] = lambda member: of[member].match
        self._round_of: Callable[[ReplicaId], int] = lambda member: of[member].round_acked
        self.own = self._new(replica)
        self.others: list[Progress] = []
        self.configuration = UNKNOWN

    def _new(self, replica: ReplicaId) -> Progress:
        config = self._config
        return Progress(replica, Inflights(config.inflight_messages_max, config.inflight_bytes_max))

    def __contains__(self, replica: ReplicaId) -> bool:
        return replica in self._of

    def __getitem__(self, replica: ReplicaId) -> Progress:
        return self._of[replica]

    def find(self, replica: ReplicaId) -> Progress | None:
        """The progress of another member; None for this replica and for non-members."""
        return self._of.get(replica) if replica != self.own.replica else None

    def take(self, configuration: Configuration, next_index: int) -> None:
        """Put ``configuration`` into effect. New members are probed at ``next_index``."""
        if configuration == self.configuration:
            return
        self.configuration = configuration
        known = {**self._of, self.own.replica: self.own}
        self._of.clear()
        for member in configuration.members:
            progress = known.get(member)
            if progress is None:
                progress = self._new(member)
                progress.reset(next_index)
            self._of[member] = progress
        self.others = [peer for peer in self._of.values() if peer is not self.own]

    def reset(self, next_index: int) -> None:
        """Reset all progress at the start of a term."""
        for progress in (self.own, *self.others):
            progress.reset(next_index)

    # -- Quorums ---------------------------------------------------------------------------------

    def committed(self) -> int:
        """The highest index that is durable on a quorum."""
        return self.configuration.committed(self._match_of)

    def confirmed(self) -> int:
        """The latest ReadIndex round that a quorum has acknowledged (D §6.4)."""
        return self.configuration.committed(self._round_of)

    def heard_quorum(self) -> bool:
        """CheckQuorum (D §6.2): True if a quorum responded in this period. Starts the next one."""
        heard = {self.own.replica: True}
        for peer in self.others:
            heard[peer.replica] = peer.recent_active
            peer.end_period()
        return self.configuration.vote_result(heard) is VoteResult.WON

    def could_decide(self, configuration: Configuration) -> bool:
        """True if the live members would form a quorum of ``configuration``."""
        live = {peer.replica: peer.is_live for peer in self.others}
        live[self.own.replica] = True
        votes = {voter: live[voter] for voter in (*configuration.voters, *configuration.outgoing)}
        return configuration.vote_result(votes) is VoteResult.WON

    # -- Single members --------------------------------------------------------------------------

    def caught_up(self, learner: ReplicaId, last_index: int) -> bool:
        """True if ``learner`` would not stall the group as a voter (D §4.2.1)."""
        peer = self._of[learner]
        return (
            peer.is_live
            and peer.state is ProgressState.REPLICATE
            and last_index - peer.match <= PROMOTION_LAG_MAX
        )

    def successor(self) -> ReplicaId | None:
        """The other live voter with the highest match index, if there is one."""
        voters = [
            peer
            for peer in self.others
            if peer.is_live and self.configuration.is_voter(peer.replica)
        ]
        return max(voters, key=lambda peer: peer.match).replica if voters else None

    def needed_from(self, index: int, *, spare_followers: bool) -> int:
        """Lower ``index`` so that later entries cover the peers' needs (``truncation_point``)."""
        for peer in self.others:
            if peer.state is ProgressState.SNAPSHOT:
                index = min(index, peer.pending)
            elif peer.is_live and (spare_followers or peer.catches_up):
                index = min(index, peer.match)
        return index
