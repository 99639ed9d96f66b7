"""Raft outbox: the output that accumulates for the next :class:`Ready`.

This module decides which messages wait for the disk. A message that promises durability is sent
after the sync; all others are sent at once.
"""

from collections.abc import Iterable

from cluster_core.common.types import GroupId, ReplicaId
from cluster_core.raft.messages import (
    Append,
    AppendReply,
    Entry,
    HardState,
    Heartbeat,
    HeartbeatReply,
    Message,
    SnapshotOffer,
    Vote,
    VoteReply,
)
from cluster_core.raft.read_only import ReadState
from cluster_core.raft.ready import Ready, SnapshotNeeded
from cluster_core.raft.roles import Role

__all__ = ["Outbox"]


class Outbox:
    """The pending output of one replica. ``group`` and ``replica`` identify the sender.

    It remembers the state in the last Ready, so that each change is reported once.
    """

    __slots__ = (
        "_handed_leader",
        "_handed_role",
        "_handed_term",
        "_handed_vote",
        "_handed_vote_term",
        "after_persist",
        "group",
        "messages",
        "reads",
        "reads_lost",
        "replica",
        "snapshots",
    )

    def __init__(
        self,
        group: GroupId,
        replica: ReplicaId,
        hard_state: HardState,
        role: Role,
        leader: ReplicaId,
    ) -> None:
        self.group = group
        self.replica = replica
        self.messages: list[Message] = []
        """To send at once."""
        self.after_persist: list[Message] = []
        """To send once all earlier writes are durable."""
        self.snapshots: list[SnapshotNeeded] = []
        self.reads: list[ReadState] = []
        self.reads_lost: list[int] = []
        self._handed_vote_term = hard_state.term
        self._handed_vote = hard_state.vote
        self._handed_role = role
        self._handed_leader = leader
        self._handed_term = hard_state.term

    # -- Elections (§5.2) ------------------------------------------------------------------------

    def request_pre_votes(
        self, voters: Iterable[ReplicaId], term: int, last: tuple[int, int]
    ) -> None:
        """Send pre-vote requests for ``term``, at once. ``last`` is the last index and term."""
        self.messages += [
            Vote(self.group, self.replica, voter, term, *last, True) for voter in voters
        ]

    def ask_for_votes(
        self, voters: Iterable[ReplicaId], term: int, last: tuple[int, int], *, transfer: bool
    ) -> None:
        """Queue vote requests and the candidate's own vote. ``core.py`` says why both wait."""
        self.after_persist += [
            Vote(self.group, self.replica, voter, term, *last, False, transfer) for voter in voters
        ]
        self.after_persist.append(VoteReply(self.group, self.replica, self.replica, term, True))

    def grant(self, request: Vote) -> None:
        """Grant a vote in the requested term. A pre-vote is not binding, so it does not wait."""
        reply = VoteReply(self.group, self.replica, request.source, request.term, True, request.pre)
        (self.messages if request.pre else self.after_persist).append(reply)

    def deny(self, request: Vote, term: int) -> None:
        """Deny a vote. ``term`` is the local term."""
        self.messages.append(
            VoteReply(self.group, self.replica, request.source, term, False, request.pre)
        )

    # -- Follower responses (§5.3) ---------------------------------------------------------------

    def acknowledge(self, leader: ReplicaId, term: int, index: int) -> None:
        """Acknowledge, once durable, that the log matches the leader's up to ``index``."""
        self.after_persist.append(AppendReply(self.group, self.replica, leader, term, index))

    def reject(self, message: Append, term: int, hint: int, hint_term: int) -> None:
        """Reject an Append whose previous entry differs. The logs may match at ``hint``."""
        self.messages.append(
            AppendReply(
                self.group,
                self.replica,
                message.source,
                term,
                message.prev_index,
                True,
                hint,
                hint_term,
            )
        )

    def answer_beat(self, message: Heartbeat, term: int) -> None:
        self.messages.append(
            HeartbeatReply(self.group, self.replica, message.source, term, message.round)
        )

    def refuse(self, message: Message, term: int) -> None:
        """Send the current ``term`` to a stale leader or candidate, at once (§5.1)."""
        if isinstance(message, Append | SnapshotOffer):
            refused = message.prev_index if isinstance(message, Append) else message.index
            self.messages.append(
                AppendReply(self.group, self.replica, message.source, term, refused, True)
            )
        elif isinstance(message, Heartbeat):
            self.messages.append(HeartbeatReply(self.group, self.replica, message.source, term))
        elif isinstance(message, Vote):
            self.deny(message, term)

    # -- Building the Ready ----------------------------------------------------------------------

    def hard_state_changed(self, term: int, vote: ReplicaId) -> bool:
        """True if term or vote changed since the last Ready."""
        return term != self._handed_vote_term or vote != self._handed_vote

    def role_changed(self, role: Role, leader: ReplicaId, term: int) -> bool:
        """True if role, leader or term changed since the last Ready."""
        return (
            role is not self._handed_role
            or leader != self._handed_leader
            or term != self._handed_term
        )

    def state_changed(self, term: int, vote: ReplicaId, role: Role, leader: ReplicaId) -> bool:
        """Both of the above in one call, since every Raft message leads here."""
        return (
            not term == self._handed_vote_term == self._handed_term
            or vote != self._handed_vote
            or role is not self._handed_role
            or leader != self._handed_leader
        )

    def take_ready(
        self,
        *,
        term: int,
        vote: ReplicaId,
        role: Role,
        leader: ReplicaId,
        entries: tuple[Entry, ...],
        committed: tuple[Entry, ...],
    ) -> Ready:
        """Move all pending output into a Ready."""
        hard_state = None
        has_changed = self.state_changed(term, vote, role, leader)
        if has_changed and self.hard_state_changed(term, vote):
            self._handed_vote_term = term
            self._handed_vote = vote
            hard_state = HardState(term, vote)
        role_changed = has_changed and self.role_changed(role, leader, term)
        if role_changed:
            self._handed_role = role
            self._handed_leader = leader
            self._handed_term = term
        ready = Ready(
            entries=entries,
            hard_state=hard_state,
            messages=tuple(self.messages),
            messages_after_persist=tuple(self.after_persist),
            committed=committed,
            snapshots=tuple(self.snapshots),
            reads=tuple(self.reads),
            reads_lost=tuple(self.reads_lost),
            role_changed=role_changed,
        )
        self.messages.clear()
        self.after_persist.clear()
        self.snapshots.clear()
        self.reads.clear()
        self.reads_lost.clear()
        return ready
