"""Raft leader: log replication, commitment, ReadIndex, leader transfer and quiescence.

This module never changes role, term or vote. When the leader must step down, it sets
:attr:`Leadership.resigned` and ``core.py`` makes the transition.

CheckQuorum (D §6.2)
    A leader that does not hear from a quorum within an election timeout steps down.

Log replication (§5.3, D §10.2)
    Appends are pipelined, and sent in parallel with the leader's own disk write. A rejection names
    the last entry that could match, and the leader skips back by its own terms. That takes one
    round trip per divergent term, not one per entry.

Commitment (§5.4.2)
    An entry is committed, with all before it, when it is durable on a quorum *and* belongs to the
    leader's term. The leader's own copy counts once it is durable (D §10.2.1). A new leader appends
    a no-op entry (§8) and serves no reads until that is committed. Followers learn the commit index
    from the next Append or heartbeat, or from a one-way Commit (:meth:`Leadership.commit_notice`).

Linearizable reads (D §6.4)
    Reads use ReadIndex (``read_only.py``) and do not depend on clocks.

Leader transfer (D §3.10)
    The leader stops accepting proposals, brings the target up to date and sends it TimeoutNow. It
    resumes if the transfer has not finished within an election timeout.

Membership changes (§6, D §4)
    ``membership.py`` says when a change is accepted and when it needs joint consensus. A leader
    that is no longer a voter keeps leading, without counting itself, until that change is
    committed. It then transfers leadership and steps down.

Quiescence
    An idle group sends no heartbeats of its own. The host sends coalesced heartbeats for all such
    groups, and reports the followers that respond (:meth:`Raft.tick`). A group quiesces once every
    reachable member has the whole log and is sure to learn the final commit index and level. Either
    it has acknowledged a heartbeat with both, or they are equal and every coalesced heartbeat
    repeats them. In that usual case, a lone write needs no heartbeat at all.

Appends and heartbeats are built by :meth:`Leadership.send_due`, once per Ready, so everything since
the previous Ready is batched for each peer.
"""

from collections.abc import Collection

from cluster_core.common.config import RaftConfig
from cluster_core.common.types import ReplicaId
from cluster_core.raft.log import RaftLog
from cluster_core.raft.membership import (
    Change,
    ConfigurationLog,
    changed,
    encode_configuration,
    left,
    unfit,
)
from cluster_core.raft.messages import (
    CONFIGURATION,
    Append,
    AppendReply,
    Commit,
    Entry,
    Heartbeat,
    HeartbeatReply,
    TimeoutNow,
)
from cluster_core.raft.outbox import Outbox
from cluster_core.raft.peers import Peers
from cluster_core.raft.progress import Progress, ProgressState
from cluster_core.raft.quorum import Configuration, VoteResult
from cluster_core.raft.read_only import ReadRounds
from cluster_core.raft.ready import SnapshotNeeded
from cluster_core.raft.refusals import Refusal
from cluster_core.raft.roles import NOBODY

__all__ = ["Leadership"]


class Leadership:
    """The leader's volatile state (figure 2) and the rules that act on it.

    The replica leads ``term`` between :meth:`begin` and :meth:`end`. At other times nothing is due,
    and only the attributes may be read. ``log``, ``peers``, ``configurations`` and ``outbox`` are
    shared with the replica.
    """

    __slots__ = (
        "_announced",
        "_announced_round",
        "_config",
        "_configurations",
        "_heartbeat_elapsed",
        "_log",
        "_outbox",
        "_peers",
        "_quorum_elapsed",
        "_transfer_elapsed",
        "append_due",
        "commit_untold",
        "heartbeat_due",
        "is_quiescent",
        "level",
        "reads",
        "resigned",
        "term",
        "term_start",
        "transferee",
    )

    def __init__(
        self,
        *,
        config: RaftConfig,
        log: RaftLog,
        peers: Peers,
        configurations: ConfigurationLog,
        outbox: Outbox,
    ) -> None:
        self._config = config
        self._log = log
        self._peers = peers
        self._configurations = configurations
        self._outbox = outbox
        self.term = 0
        self.term_start = 0
        """The index of the no-op entry that began this term."""
        self.reads = ReadRounds()
        self.transferee = NOBODY
        """The target of the leader transfer in progress (D §3.10)."""
        self.append_due = False
        """Some peer needs entries or a probe."""
        self.heartbeat_due = False
        self.commit_untold = False
        """False only if :meth:`untold` is empty."""
        self.resigned = False
        """The leader must step down: it lost its quorum, or was removed and has no successor."""
        self._quorum_elapsed = 0
        """Ticks since the quorum was checked."""
        self._heartbeat_elapsed = 0
        self._transfer_elapsed = 0
        self.is_quiescent = False
        """The group is quiescent, as of the last tick at which heartbeats were due."""
        self.level = 0
        """The committed index that all live members had reached at that tick."""
        self._announced = (0, 0)
        """Commit index and level in the heartbeats since round ``_announced_round``."""
        self._announced_round = 0

    def begin(self, term: int) -> None:
        """Start leading ``term``: reset all progress and append the no-op entry."""
        log = self._log
        self.term = term
        self.resigned = self.is_quiescent = False
        self._announced = (0, 0)
        self._quorum_elapsed = self._heartbeat_elapsed = 0
        self._peers.reset(log.last_index + 1)
        self._peers.own.acked(log.persisted)
        self.term_start = log.last_index + 1
        log.append(Entry(term, self.term_start))
        self.append_due = True

    def end(self) -> None:
        """Stop leading, and fail the unconfirmed reads."""
        self._outbox.reads_lost += self.reads.abandon()
        self.transferee = NOBODY
        self.append_due = False
        self.heartbeat_due = False
        self.commit_untold = False

    @property
    def has_committed(self) -> bool:
        """True once an entry of this term is committed.

        The commit index then covers every acknowledged write (§8).
        """
        return self._log.committed >= self.term_start

    @property
    def uncommitted_bytes(self) -> int:
        """The size of the entries proposed in this term and not yet committed."""
        return self._log.bytes_from(max(self._log.committed, self.term_start) + 1)

    # -- Proposals (§5.3) ------------------------------------------------------------------------

    def refusal(self) -> Refusal | None:
        """Why a proposal would be refused now."""
        if self.transferee:
            return Refusal.TRANSFERRING
        if self.uncommitted_bytes >= self._config.uncommitted_bytes_max:
            return Refusal.TOO_MANY_UNCOMMITTED
        return None

    def append(self, data: bytes, kind: int) -> int:
        """Append a proposal to the log and return its index."""
        index = self._log.last_index + 1
        self._log.append(Entry(self.term, index, data, kind))
        self.append_due = True
        self.is_quiescent = False
        return index

    # -- The clock (D §6.2, §3.10) ---------------------------------------------------------------

    def tick(self, following: Collection[ReplicaId], absent: Collection[ReplicaId]) -> None:
        """Advance the heartbeat, CheckQuorum and transfer timers; see :meth:`Raft.tick`."""
        self._heartbeat_elapsed += 1
        is_due = self._heartbeat_elapsed >= self._config.heartbeat_ticks
        if is_due:
            self._heartbeat_elapsed = 0
            self.level = self._level()
            self.is_quiescent = self._may_quiesce(following, absent)
        if self.is_quiescent:
            self.commit_untold = False
            for peer in self._peers.others:
                if peer.replica in following:
                    peer.recent_active = True
                    peer.commit_sent = self._log.committed
        self._quorum_elapsed += 1
        if self._quorum_elapsed >= self._config.election_ticks:
            self._quorum_elapsed = 0
            if not self._peers.heard_quorum():
                self.resigned = True
                return
        if self.transferee:
            self._transfer_elapsed += 1
            if self._transfer_elapsed >= self._config.election_ticks:
                self.abort_transfer(self.transferee)
                if self.resigned:
                    return
        if is_due and not self.is_quiescent:
            self.heartbeat_due = bool(self._peers.others)
            for peer in self._peers.others:
                peer.beat()

    def _may_quiesce(self, following: Collection[ReplicaId], absent: Collection[ReplicaId]) -> bool:
        """True if the group may quiesce.

        The whole log must be committed. The reachable members must form a quorum, and each must
        follow this leader, have the whole log, and be sure to learn the commit index and the level.
        """
        present = [peer for peer in self._peers.others if peer.replica not in absent]
        if not all(peer.replica in following for peer in present) or self.transferee:
            return False
        if self.reads.waiting or self.reads.unconfirmed:
            return False
        configuration, committed = self._peers.configuration, self._log.committed
        votes = dict.fromkeys((self._outbox.replica, *following), True)
        if configuration.vote_result(votes) is not VoteResult.WON:
            return False
        # A learner's server may get a coalesced heartbeat only every few ticks.
        needs_round = self.level < committed or bool(configuration.learners)
        if needs_round and (committed, self.level) != self._announced:
            self._announced, self._announced_round = (committed, self.level), self.reads.mark()
        round_ = self._announced_round if needs_round else 0
        return committed == self._log.last_index and all(
            peer.state is ProgressState.REPLICATE
            and peer.match == committed
            and peer.round_acked >= round_
            for peer in present
        )

    # -- Log replication: sending (§5.3, D §10.2) ------------------------------------------------

    def send_due(self) -> None:
        """Build the Appends and heartbeats that became due since the last Ready."""
        round_begins = False
        if self.reads.waiting and self.has_committed:
            self._peers.own.round_acked = self.reads.open(self._log.committed)
            self._confirm_reads()
            round_begins = self.reads.unconfirmed
        if self.append_due:
            self.append_due = False
            for peer in self._peers.others:
                self._send_appends(peer)
        if self.heartbeat_due or round_begins:
            level, is_voter = self._level(), self._peers.configuration.is_voter
            for peer in self._peers.others:
                if self.heartbeat_due or is_voter(peer.replica):
                    self._send_heartbeat(peer, level)
            self.heartbeat_due = False

    def _send_appends(self, peer: Progress) -> None:
        """Send ``peer`` the entries it lacks, as far as its state and flow control allow."""
        last_index = self._log.last_index
        if peer.state is ProgressState.SNAPSHOT or peer.probe_sent:
            return
        if peer.next < self._log.first_index:
            self._need_snapshot(peer)
            return
        if peer.state is ProgressState.PROBE:
            self._send_append(peer, self._entries_for(peer) if peer.next <= last_index else ())
            return
        while peer.next <= last_index and not peer.inflights.full:
            self._send_append(peer, self._entries_for(peer))
        if peer.ask:
            self._send_append(peer, ())

    def _entries_for(self, peer: Progress) -> tuple[Entry, ...]:
        log = self._log
        return log.entries(peer.next, log.last_index + 1, self._config.append_bytes_max)

    def _send_append(self, peer: Progress, entries: tuple[Entry, ...]) -> None:
        log, outbox = self._log, self._outbox
        prev_index = peer.next - 1
        last = prev_index + len(entries)
        commit = min(log.committed, last)
        outbox.messages.append(
            Append(
                outbox.group,
                outbox.replica,
                peer.replica,
                self.term,
                prev_index,
                log.term(prev_index),
                commit,
                entries,
            )
        )
        peer.sent(last, log.size_of(entries) if entries else 0, commit)

    def _need_snapshot(self, peer: Progress) -> None:
        """Request a snapshot for a live ``peer`` whose next entry has been compacted (§7)."""
        if peer.is_live:
            peer.become_snapshot(self._log.applied)
            self._outbox.snapshots.append(SnapshotNeeded(peer.replica, peer.pending))
        elif peer.state is ProgressState.REPLICATE:
            peer.become_probe()

    def _level(self) -> int:
        """The index that all live peers have reached; 0 until their progress is known."""
        if not self.has_committed:
            return 0
        return self._peers.needed_from(self._log.committed, spare_followers=True)

    def _send_heartbeat(self, peer: Progress, level: int) -> None:
        """Send a heartbeat. It checks no log, so its commit index is capped at ``peer.match``."""
        outbox, commit = self._outbox, min(peer.match, self._log.committed)
        peer.commit_sent = max(peer.commit_sent, commit)
        outbox.messages.append(
            Heartbeat(
                outbox.group,
                outbox.replica,
                peer.replica,
                self.term,
                commit,
                self.reads.latest,
                level,
            )
        )

    def untold(self) -> list[tuple[ReplicaId, int]]:
        """The followers that are owed a commit notice, each with the index last sent to it."""
        committed = self._log.committed
        untold = [
            (peer.replica, peer.commit_sent)
            for peer in self._peers.others
            if peer.commit_sent < min(peer.match, committed)
        ]
        self.commit_untold = bool(untold)
        return untold

    def commit_notice(self, follower: ReplicaId) -> Commit | None:
        """The commit notice for ``follower``, which then counts as sent; None if none is owed."""
        peer, outbox = self._peers.find(follower), self._outbox
        if peer is None or (commit := min(peer.match, self._log.committed)) <= peer.commit_sent:
            return None
        peer.commit_sent = commit
        return Commit(outbox.group, outbox.replica, follower, self.term, commit)

    # -- Log replication: responses (§5.3, §7) ---------------------------------------------------

    def on_append_reply(self, message: AppendReply) -> None:
        peer = self._peers[message.source]
        peer.recent_active = True
        if message.reject:
            self._on_rejection(peer, message)
        else:
            self._acked(peer, message.index)

    def _acked(self, peer: Progress, index: int) -> None:
        assert index <= self._log.last_index, "acknowledged what we never had"
        if not peer.acked(index):
            return
        peer.catch_up(self._log.last_index)
        transferring = peer.replica == self.transferee
        self._try_commit(index)
        if self.resigned:
            return
        if peer.next <= self._log.last_index:
            self.append_due = True
        if peer.commit_sent < min(peer.match, self._log.committed):
            self.commit_untold = True
        if transferring:
            self._try_transfer(peer)

    def _on_rejection(self, peer: Progress, message: AppendReply) -> None:
        """Move ``nextIndex`` back to where the logs could match.

        The follower's last possible match is ``hint_index``, with ``hint_term``. Leader entries
        with a greater term cannot match it or any earlier entry, so they are skipped.
        """
        hint = self._log.last_at_most(message.hint_index, message.hint_term)
        if peer.rejected(message.index, hint):
            self.append_due = True

    def on_heartbeat_reply(self, message: HeartbeatReply) -> None:
        peer = self._peers[message.source]
        peer.recent_active = True
        if peer.answered_beat():
            self.append_due = True
        if message.round > peer.round_acked:
            peer.round_acked = message.round
            self._confirm_reads()

    def persisted(self) -> None:
        """Count the leader's newly durable entries towards commitment."""
        self._peers.own.acked(self._log.persisted)
        self._try_commit(self._log.persisted)

    def unreachable(self, replica: ReplicaId) -> None:
        """Treat the in-flight Appends to ``replica`` as lost."""
        peer = self._peers.find(replica)
        if peer is not None and peer.state is not ProgressState.SNAPSHOT:
            peer.become_probe()

    def snapshot_finished(self, target: ReplicaId, index: int) -> None:
        """Resume replication to ``target`` after its durable snapshot at ``index``."""
        peer = self._peers.find(target)
        if peer is not None:
            self._acked(peer, index)

    def snapshot_failed(self, target: ReplicaId) -> None:
        peer = self._peers.find(target)
        if peer is not None:
            peer.snapshot_failed()

    # -- Commitment (§5.4.2) and reads (D §6.4) --------------------------------------------------

    def _try_commit(self, acked: int) -> None:
        """Commit the highest index that a quorum has, if it belongs to this term (§5.4.2).

        ``acked`` is the index just acknowledged, which cannot commit anything beyond itself.
        """
        log = self._log
        if acked <= log.committed:
            return
        index = self._peers.committed()
        if index <= log.committed or index < self.term_start:
            return
        log.commit_to(index)
        self.commit_untold = bool(self._peers.others)
        self._finish_change()

    def _confirm_reads(self) -> None:
        if self.reads.unconfirmed:
            self._outbox.reads += self.reads.confirm(self._peers.confirmed())

    # -- Membership (§6, D §4) -------------------------------------------------------------------

    def change_refusal(self, change: Change) -> Refusal | None:
        """Why ``change`` would be refused now, given that proposals are accepted."""
        peers = self._peers
        if self._configurations.change_pending:
            return Refusal.CHANGE_PENDING
        if not self.has_committed:
            return Refusal.TERM_TOO_YOUNG
        if unfit(peers.configuration, change):
            return Refusal.IMPOSSIBLE
        last_index = self._log.last_index
        if not all(peers.caught_up(learner, last_index) for learner in change.promote):
            return Refusal.NOT_CAUGHT_UP
        after = changed(peers.configuration, change)
        if after.voters != peers.configuration.voters and not peers.could_decide(after):
            return Refusal.QUORUM_LOST
        return None

    def begin_change(self, change: Change) -> int:
        """Append the first entry of ``change`` and return its index."""
        return self._append_configuration(changed(self._peers.configuration, change))

    def _append_configuration(self, configuration: Configuration) -> int:
        index = self._log.last_index + 1
        entry = Entry(self.term, index, encode_configuration(configuration), CONFIGURATION)
        self._log.append(entry)
        self.is_quiescent = False
        self._configurations.append((entry,))
        self._peers.take(self._configurations.latest, index + 1)
        self.append_due = True
        # A smaller quorum may commit earlier entries now, but not this one: no disk has it yet.
        self._try_commit(index)
        self._confirm_reads()
        return index

    def _finish_change(self, *, hand_over: bool = True) -> None:
        """Advance a membership change after a commit or a failed leader transfer.

        A joint configuration is left as soon as it is committed. A leader whose removal is
        committed transfers leadership if another voter is live, and then steps down. Nothing
        happens during a transfer, because another entry would delay it.
        """
        if self.transferee or self._configurations.latest_index > self._log.committed:
            return
        configuration = self._peers.configuration
        if configuration.is_joint:
            self._append_configuration(left(configuration))
        elif not configuration.is_voter(self._outbox.replica):
            successor = self._peers.successor() if hand_over else None
            if successor is None:
                self.resigned = True
            else:
                self._begin_transfer(successor)

    # -- Leader transfer (D §3.10) ---------------------------------------------------------------

    def transfer(self, target: ReplicaId) -> None:
        """Start a leader transfer, if ``target`` is another voter."""
        if target in (self._outbox.replica, self.transferee):
            return
        if self._peers.configuration.is_voter(target):
            self._begin_transfer(target)

    def abort_transfer(self, target: ReplicaId) -> None:
        """Abort the leader transfer, if ``target`` is its target."""
        if target == self.transferee:
            self.transferee = NOBODY
            self._finish_change(hand_over=False)

    def _begin_transfer(self, target: ReplicaId) -> None:
        self.transferee = target
        self._transfer_elapsed = 0
        peer = self._peers[target]
        if peer.match < self._log.last_index:
            peer.ask = self.append_due = True
        self._try_transfer(peer)

    def _try_transfer(self, peer: Progress) -> None:
        """Send TimeoutNow once the transfer target has the whole log."""
        if peer.replica == self.transferee and peer.match == self._log.last_index:
            outbox = self._outbox
            outbox.messages.append(
                TimeoutNow(outbox.group, outbox.replica, peer.replica, self.term)
            )
