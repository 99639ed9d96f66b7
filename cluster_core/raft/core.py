"""Raft state machine: leader election, terms and roles, and the follower's side of replication.

Messages and ticks go in, a :class:`Ready` comes out. Every change of term, role or vote happens in
this module. "§" refers to the Raft paper (Ongaro and Ousterhout 2014, extended version), "D §" to
Ongaro's dissertation.

Terms and roles (§5.1)
    A message with a higher term makes its receiver a follower, but raises the term by at most
    :data:`TERMS_AT_ONCE`. A request with a lower term is rejected with the current term, so that
    a stale leader or candidate learns it. A response with a lower term is ignored.

Leader election (§5.2, §5.4.1)
    A replica votes once per term, and only for a log at least as up-to-date as its own. The vote
    is durable before it is sent. Each election timeout is drawn at random from
    ``[election_ticks, 2 * election_ticks)``. A candidate's own vote is a message to itself that
    waits for the disk like any other vote. Its requests wait too: a candidate that could forget
    its term might campaign in that term again, and lead it twice.

PreVote (D §9.6)
    A campaign starts with a pre-vote for the next term. That changes no term and no vote, so a
    replica that cannot win does not disrupt the group.

Leader lease (D §4.2.3)
    A replica that heard from its leader within an election timeout ignores vote requests, except
    during a leader transfer or after :meth:`Raft.leader_lost`. Reads never rely on this lease.

Leader
    ``leadership.py`` covers CheckQuorum, log replication, commitment, ReadIndex, leader transfer
    and membership changes.

Follower (§5.3)
    A follower acknowledges only durable entries. A rejection names the last entry that could
    match, judging by its term.

Membership (§6, D §4)
    The latest configuration in the log is in effect, committed or not; ``membership.py`` says why.
    A removed voter may campaign until its removal is committed (D §4.2.2). Requests from unknown
    replicas are processed, because the sender may have a newer configuration.

Log compaction (§7)
    The host drops entries that are applied, durable, and not needed by a nearly current peer. A
    peer that needs dropped entries gets a snapshot out of band; ``ready.py`` has the contract.
"""

from collections.abc import Callable, Collection, Iterable
from operator import attrgetter
from typing import Any, Final, cast

from cluster_core.common.config import RaftConfig
from cluster_core.common.ports import Random
from cluster_core.common.types import GroupId, ReplicaId
from cluster_core.raft.leadership import Leadership
from cluster_core.raft.log import LogReader, RaftLog
from cluster_core.raft.membership import Change, ConfigurationLog
from cluster_core.raft.messages import (
    Append,
    AppendReply,
    Commit,
    HardState,
    Heartbeat,
    HeartbeatReply,
    Message,
    SnapshotOffer,
    TimeoutNow,
    Vote,
    VoteReply,
)
from cluster_core.raft.outbox import Outbox
from cluster_core.raft.peers import Peers
from cluster_core.raft.quorum import UNKNOWN, Configuration, VoteResult
from cluster_core.raft.ready import Ready
from cluster_core.raft.refusals import NotLeading, ProposalRefused, Refusal
from cluster_core.raft.roles import NOBODY, Role

__all__ = ["Raft"]

TERMS_AT_ONCE: Final = 1 << 20
"""The most that one message can raise the term: more than the elections during any outage. Without
a bound, one message with the largest encodable term would disable the group permanently.
"""

_kind_of: Final = attrgetter("kind")


class Raft:
    """One replica of one Raft group. Synchronous and pure: it uses no clock, disk or network.

    The host calls the methods in any order. After each call it takes :meth:`ready` while
    :meth:`has_ready` holds, and follows the contract of :class:`Ready`. It chooses when to send a
    :meth:`commit_notice`. Public attributes are read-only.

    ``hard_state`` and ``log`` are the contents of the disk at startup. ``applied`` is the applied
    index of the state machine on the same disk; the commit index is recovered from it.
    ``configuration`` is the applied configuration (:class:`Ready`, step 3). Until there is one,
    ``voters`` and ``learners`` are the initial members; a replica that joins later has neither.
    ``random`` draws the election timeouts.
    """

    __slots__ = (
        "_config",
        "_configurations",
        "_elapsed",
        "_leadership",
        "_log",
        "_outbox",
        "_peers",
        "_random",
        "_restoring",
        "_timeout",
        "_votes",
        "distrusted",
        "group",
        "leader",
        "level",
        "replica",
        "retiring",
        "role",
        "term",
        "vote",
    )

    def __init__(
        self,
        *,
        group: GroupId,
        replica: ReplicaId,
        voters: Iterable[ReplicaId] = (),
        learners: Iterable[ReplicaId] = (),
        configuration: Configuration | None = None,
        hard_state: HardState,
        log: LogReader,
        applied: int,
        config: RaftConfig,
        random: Random,
    ) -> None:
        self.group = group
        self.replica = replica
        assert 0 < config.heartbeat_ticks < config.election_ticks
        self._config = config
        self._random = random
        self._log = RaftLog(log, applied, config.log_cache_bytes_max)
        assert self._log.last_term <= hard_state.term

        self.role = Role.FOLLOWER
        self.term = hard_state.term
        """§5.1 ``currentTerm``; never decreases."""
        self.vote = hard_state.vote
        """§5.2 ``votedFor`` in this term."""
        self.leader = NOBODY

        self._elapsed = 0
        """Ticks since the last leader contact or campaign start. A leader has separate timers."""
        self._timeout = self._draw_timeout()
        self._votes: dict[ReplicaId, bool] = {}
        """Votes received in the current campaign."""
        self._restoring: SnapshotOffer | None = None
        """The snapshot that the host is installing."""
        self.level = 0
        """A committed index that all live members have reached, as of the last heartbeat."""
        self.distrusted = False
        """See :meth:`distrust`."""
        self.retiring = False
        """See :meth:`retire`."""

        self._peers = Peers(replica, config)
        initial_cluster = Configuration.of(voters, learners) if voters else UNKNOWN
        self._configurations = ConfigurationLog(configuration or initial_cluster)
        for entries in self._log.unapplied():
            self._configurations.append(entries)
        self._take_configuration()
        self._outbox = Outbox(group, replica, hard_state, self.role, self.leader)
        self._leadership = Leadership(
            config=config,
            log=self._log,
            peers=self._peers,
            configurations=self._configurations,
            outbox=self._outbox,
        )

    def __repr__(self) -> str:
        return (
            f"<Raft {self.group}/{self.replica} {self.role.value} term={self.term}"
            f" commit={self.commit} last={self.last_index}>"
        )

    # -- State -----------------------------------------------------------------------------------

    @property
    def configuration(self) -> Configuration:
        """The configuration in effect: the latest in the log, committed or not (§6)."""
        return self._peers.configuration

    @property
    def voters(self) -> tuple[ReplicaId, ...]:
        return self.configuration.voters

    @property
    def learners(self) -> tuple[ReplicaId, ...]:
        return self.configuration.learners

    @property
    def applied_configuration(self) -> Configuration:
        """The configuration at :attr:`applied`. A snapshot at that index carries it."""
        return self._configurations.applied

    @property
    def change_pending(self) -> bool:
        """True while a membership change is unapplied or in joint consensus."""
        return self._configurations.change_pending

    @property
    def commit(self) -> int:
        """§5.3 ``commitIndex``."""
        return self._log.committed

    @property
    def applied(self) -> int:
        """§5.3 ``lastApplied``, as reported by the host."""
        return self._log.applied

    @property
    def last_index(self) -> int:
        return self._log.last_index

    @property
    def first_index(self) -> int:
        """The index of the oldest entry in the log."""
        return self._log.first_index

    @property
    def is_leader(self) -> bool:
        return self.role is Role.LEADER

    @property
    def is_quiescent(self) -> bool:
        """True on the leader of a quiescent group, which sends no heartbeats of its own.

        The host sends coalesced heartbeats for all such groups instead.
        """
        return self.role is Role.LEADER and self._leadership.is_quiescent

    @property
    def committed_in_term(self) -> bool:
        """True on a leader that has committed an entry of its own term.

        Its commit index then covers every acknowledged write (§8). Reads and the evaluation of
        writes wait for this.
        """
        return self.role is Role.LEADER and self._leadership.has_committed

    @property
    def term_start(self) -> int:
        """Leader only: the index of the no-op entry that began this term."""
        return self._leadership.term_start

    commit_untold = cast("bool", property(attrgetter("_leadership.commit_untold")))
    """True if :meth:`untold` may be non-empty. Each message reads it, so it has no Python frame."""

    @property
    def transferee(self) -> ReplicaId:
        """Leader only: the target of the leader transfer in progress (D §3.10)."""
        return self._leadership.transferee

    @property
    def uncommitted_bytes(self) -> int:
        """The size of the entries proposed in this term and not yet committed."""
        return self._leadership.uncommitted_bytes if self.role is Role.LEADER else 0

    def match_index(self, replica: ReplicaId) -> int:
        """Leader only: ``matchIndex``, the highest index known to be durable on ``replica``."""
        if self.role is not Role.LEADER or replica not in self._peers:
            return 0
        return self._peers[replica].match

    # -- Requests of the host --------------------------------------------------------------------

    def tick(
        self, following: Collection[ReplicaId] = (), absent: Collection[ReplicaId] = ()
    ) -> None:
        """Advance the logical clock by one tick of ``tick_ms``.

        The arguments matter only on a leader. ``following`` are the members that recently confirmed
        this leader and term through coalesced heartbeats (:meth:`hear_leader`). ``absent`` are the
        unreachable members. Those heartbeats must carry :attr:`level`.
        """
        if self.role is Role.LEADER:
            self._leadership.tick(following, absent)
            self.level = self._leadership.level
            if self._leadership.resigned:
                self.step_down()
            return
        self._elapsed += 1
        if self._elapsed >= self._timeout:
            self.campaign()

    def hear_leader(self, leader: ReplicaId, term: int, level: int = 0) -> bool:
        """Process a coalesced heartbeat from ``leader``. Returns True if it causes a Ready.

        It acts like a Heartbeat, but produces no response. ``level`` is the leader's, or 0. It is
        the same for all members, including those that lag or have entries of a deposed leader. So
        it commits only an entry that this leader created, which implies matching logs (§5.3).
        """
        if term != self.term or self.role is Role.LEADER:
            return False
        is_news, log = leader != self.leader, self._log
        self._follow(leader)
        self.level = level or self.level
        if level > log.committed and not self._restoring and log.matches(level, term):
            log.commit_to(level)
            return True
        return is_news

    def refusal(self) -> Refusal | None:
        """Why a proposal would be refused now, or None if one of any size would be accepted."""
        if self.role is not Role.LEADER:
            return Refusal.NOT_LEADER
        return self._leadership.refusal()

    def propose(self, data: bytes, kind: int = 0) -> tuple[int, int]:
        """Append ``data`` to the leader's log. Returns the index and term of the entry.

        The proposal takes effect if and only if the entry applied at that index has that term.
        Raises :class:`ProposalRefused`, without side effects, exactly when :meth:`refusal` returns
        a reason. The uncommitted bytes may therefore exceed their bound by one proposal.
        """
        assert data, "empty entries are the leader's own"
        reason = self.refusal()
        if reason is not None:
            raise ProposalRefused(reason)
        return self._leadership.append(data, kind), self.term

    def change_refusal(self, change: Change) -> Refusal | None:
        """Why :meth:`propose_configuration` would refuse ``change`` now."""
        return self.refusal() or self._leadership.change_refusal(change)

    def propose_configuration(self, change: Change) -> tuple[int, int]:
        """Start a membership change (§6). Returns index and term, like :meth:`propose`.

        The new configuration takes effect at once, before it is committed. With joint consensus
        this entry is the first of two, and the leader appends the second itself. The change is
        complete when :attr:`change_pending` is False. Raises :class:`ProposalRefused` exactly when
        :meth:`change_refusal` returns a reason.
        """
        reason = self.change_refusal(change)
        if reason is not None:
            raise ProposalRefused(reason)
        return self._leadership.begin_change(change), self.term

    def read_index(self, context: int) -> None:
        """Request a ReadIndex: an index at which a linearizable read can be served (D §6.4).

        The result is a :class:`ReadState` in ``Ready.reads``, or ``context`` in
        ``Ready.reads_lost``. Raises :class:`NotLeading`.
        """
        if self.role is not Role.LEADER:
            raise NotLeading
        self._leadership.reads.add(context)

    def campaign(self) -> None:
        """Start a leader election with a pre-vote. Leaders and learners do not campaign."""
        if self.role is Role.LEADER or self._restoring:
            return
        self._elapsed = 0
        if self._may_campaign():
            self._become_pre_candidate()
        else:
            self.leader = NOBODY

    def is_ahead_of(self, candidate: Vote) -> bool:
        """True if this log is more up-to-date than the candidate's, which rules out a vote."""
        return not self._log.is_up_to_date(candidate.last_index, candidate.last_term)

    def leader_lost(self) -> None:
        """Forget the leader, whose server is gone, so that vote requests are not ignored.

        Term and vote do not change. A heartbeat restores the leader.
        """
        if self.role is not Role.LEADER:
            self.leader = NOBODY

    def untold(self) -> list[tuple[ReplicaId, int]]:
        """The followers that are owed a commit notice, each with the index last sent to it."""
        return self._leadership.untold() if self.role is Role.LEADER else []

    def commit_notice(self, follower: ReplicaId) -> Commit | None:
        """The commit notice that the host must now send to ``follower``; None if none is owed.

        Notices are optional, because the next Append or heartbeat carries the index too.
        """
        return self._leadership.commit_notice(follower) if self.role is Role.LEADER else None

    def transfer_leadership(self, target: ReplicaId) -> None:
        """Start a leader transfer to ``target`` (D §3.10). It expires after an election timeout.

        Does nothing unless this replica leads and ``target`` is another voter.
        """
        if self.role is Role.LEADER:
            self._leadership.transfer(target)

    def abort_transfer(self, target: ReplicaId) -> None:
        """Abort the leader transfer to ``target``, which has declined it.

        The target may still win an election if it has already received TimeoutNow.
        """
        if self.role is Role.LEADER:
            self._leadership.abort_transfer(target)
            if self._leadership.resigned:
                self.step_down()

    def peer_unreachable(self, replica: ReplicaId) -> None:
        """Report a broken stream: treat in-flight Appends as lost and abort a transfer there."""
        if self.role is Role.LEADER:
            self._leadership.unreachable(replica)
            self.abort_transfer(replica)

    def distrust(self) -> None:
        """Mark the state machine as diverged from the log, after a failed consistency check.

        The replica needs a snapshot, after which the host recreates it. Until then it does not
        campaign or compact its log. It still votes and acknowledges entries: both depend only on
        the log, which is intact.
        """
        assert self.role is not Role.LEADER, "it hands over first"
        self.distrusted = True
        if self.role is not Role.FOLLOWER:
            self._become_follower(self.term, NOBODY)

    def retire(self) -> None:
        """Start no more campaigns, even on a leader transfer, because the server is stopping.

        A current leadership or candidacy continues.
        """
        self.retiring = True
        if self.role is Role.PRE_CANDIDATE:
            self._become_follower(self.term, NOBODY)

    def step_down(self) -> None:
        """Become a follower in the same term, for example because the disk is failing or slow."""
        if self.role is Role.LEADER:
            self._become_follower(self.term, NOBODY)

    def persisted(self, index: int, term: int) -> None:
        """Report that the Ready ending in ``(index, term)``, and all earlier ones, are durable.

        Reports must come in the order of the Readys. An unknown one is ignored.
        """
        if self._log.persisted_to(index, term) and self.role is Role.LEADER:
            self._leadership.persisted()
            if self._leadership.resigned:
                self.step_down()

    def applied_to(self, index: int) -> None:
        """Report that the state machine has applied all entries up to ``index``."""
        self._log.applied_to(index)
        self._configurations.applied_to(index)

    # -- Log compaction and snapshots (§7) -------------------------------------------------------

    def truncation_point(self, keep_entries: int, *, spare_followers: bool = True) -> int:
        """The highest index up to which the log may be compacted; ``first_index - 1`` for none.

        These entries are always kept: unapplied ones, those not yet durable, those after a snapshot
        in transit, and the newest ``keep_entries``. Entries that a live follower lacks are kept
        too, both on the leader and on followers, which may lead next. The host clears
        ``spare_followers`` when the log is too long for that; then only a follower that is catching
        up after a snapshot is spared.
        """
        log = self._log
        nothing = log.first_index - 1
        if self._restoring or self.distrusted:
            return nothing
        point = min(log.applied, log.persisted, log.last_index - keep_entries)
        if self.role is Role.LEADER:
            if not self.committed_in_term:
                return nothing  # the followers' progress is not known yet
            point = self._peers.needed_from(point, spare_followers=spare_followers)
        elif spare_followers:
            point = min(point, self.level)
        return max(point, nothing)

    def truncated_to(self, index: int) -> None:
        """Report that the log was compacted up to ``index``, within :meth:`truncation_point`."""
        assert not self._restoring
        self._log.truncated_to(index)

    def snapshot_offer(self, target: ReplicaId) -> SnapshotOffer:
        """Build the offer for a snapshot at the applied index. Raises :class:`NotLeading`."""
        if self.role is not Role.LEADER:
            raise NotLeading
        index = self._log.applied
        last_term = self._log.term(index)
        return SnapshotOffer(self.group, self.replica, target, self.term, index, last_term)

    def snapshot_finished(self, target: ReplicaId, index: int) -> None:
        """Report that ``target`` has durably installed a snapshot that ends at ``index``."""
        if self.role is Role.LEADER:
            self._leadership.snapshot_finished(target, index)
            if self._leadership.resigned:
                self.step_down()

    def snapshot_failed(self, target: ReplicaId) -> None:
        """Report a failed snapshot. ``target`` is probed again after a heartbeat response."""
        if self.role is Role.LEADER:
            self._leadership.snapshot_failed(target)

    def wants(self, offer: SnapshotOffer) -> bool:
        """True if this replica needs the snapshot. ``offer`` must have been stepped first.

        A snapshot must not move the replica backwards. It is also refused if the log contains its
        last entry, because later entries may have been acknowledged. The exception is a distrusted
        replica, which wants such a snapshot and replays its log from there (:meth:`has_last_of`).
        """
        assert offer.term <= self.term, "an offer is stepped first"
        if self.role is Role.LEADER or self._restoring is not None:
            return False
        if self.has_last_of(offer):
            return self.distrusted
        return offer.index > self._log.committed

    def has_last_of(self, offer: SnapshotOffer) -> bool:
        """True if the log contains the snapshot's last entry, or starts right after it.

        The entries after the snapshot are then kept.
        """
        return offer.index + 1 >= self._log.first_index and self._log.matches(
            offer.index, offer.last_term
        )

    def begin_restore(self, offer: SnapshotOffer) -> bool:
        """Start installing a fully received snapshot. Returns False if it is no longer wanted.

        The host owns the log and the state machine until :meth:`restore` or
        :meth:`abandon_restore`.
        """
        if not self.wants(offer):
            return False
        if self.role is not Role.FOLLOWER:
            self._become_follower(self.term, NOBODY)
        self._restoring = offer
        return True

    def restore(self, configuration: Configuration) -> None:
        """Report that the snapshot of :meth:`begin_restore` is durably installed.

        ``configuration`` is the snapshot's. Any conflicting log has been discarded.
        """
        offer = self._restoring
        assert offer is not None
        self._restoring = None
        self._log.restore(offer.index, offer.last_term)
        self._configurations.restore(configuration)
        self._take_configuration()
        if self.leader != NOBODY:
            self._outbox.acknowledge(self.leader, self.term, offer.index)

    def abandon_restore(self) -> None:
        """Cancel :meth:`begin_restore`. The host must not have changed anything."""
        self._restoring = None

    # -- Output ----------------------------------------------------------------------------------

    def has_ready(self) -> bool:
        """True if :meth:`ready` would return work."""
        log, outbox, leadership = self._log, self._outbox, self._leadership
        return bool(
            leadership.append_due
            or outbox.messages
            or outbox.after_persist
            or log.has_work
            or leadership.heartbeat_due
            or outbox.reads
            or outbox.reads_lost
            or outbox.state_changed(self.term, self.vote, self.role, self.leader)
            or (leadership.reads.waiting and leadership.has_committed)
        )

    def take_replies(self) -> tuple[Message, ...]:
        """Take the immediate messages if nothing else is due; otherwise leave them to
        :meth:`ready`.

        This is the fast path for heartbeats: a Ready costs ten times as much.
        """
        outbox = self._outbox
        replies = outbox.messages
        if not replies:
            return ()
        outbox.messages = []
        if self.has_ready():
            outbox.messages = replies
            return ()
        return tuple(replies)

    def ready(self, *, apply: bool = True) -> Ready:
        """Take the pending work. Without ``apply``, committed entries are left for a later call.

        :meth:`has_ready` may still hold afterwards, since committed entries come in bounded
        batches.
        """
        if self.role is Role.LEADER:
            self._leadership.send_due()
        return self._outbox.take_ready(
            term=self.term,
            vote=self.vote,
            role=self.role,
            leader=self.leader,
            entries=self._log.take_unwritten(),
            committed=self._log.take_committed(self._config.apply_bytes_max) if apply else (),
        )

    # -- Terms and roles (§5.1) ------------------------------------------------------------------

    def step(self, message: Message) -> None:
        """Process a message. Misaddressed messages and responses from non-members are ignored."""
        assert message.group == self.group
        if message.target != self.replica:
            return
        if message.source == self.replica:
            if type(message) is not VoteReply:
                return
        elif isinstance(message, _RESPONSES) and message.source not in self._peers:
            return
        if message.term > self.term:
            if not self._admit_higher_term(message):
                return
        elif message.term < self.term:
            self._outbox.refuse(message, self.term)
            return
        _STEPS[type(message)](self, message)

    def _admit_higher_term(self, message: Message) -> bool:
        """Adopt the message's higher term. Returns False if the message is to be dropped.

        A pre-vote names a term that no replica has entered, so it changes nothing. A term that is
        too far ahead is approached by :data:`TERMS_AT_ONCE`, and the message is treated as lost.
        """
        if isinstance(message, Vote):
            if self._holds_lease() and not message.transfer:
                return False
            if message.pre:
                return True
        elif isinstance(message, VoteReply) and message.pre and message.granted:
            return True
        term = min(message.term, self.term + TERMS_AT_ONCE)
        self._become_follower(term, NOBODY)
        return term == message.term

    def _holds_lease(self) -> bool:
        """True if a leader was heard within the minimum election timeout (D §4.2.3)."""
        return self.leader != NOBODY and self._elapsed < self._config.election_ticks

    def _enter(self, role: Role, term: int, leader: ReplicaId) -> None:
        """Change role or term. All such changes go through this method."""
        assert term >= self.term
        if self.role is Role.LEADER:
            self._leadership.end()
        if term != self.term:
            self.term = term
            self.vote = NOBODY
        self.role = role
        self.leader = leader
        self._elapsed = 0
        self._timeout = self._draw_timeout()
        self._votes.clear()

    def _draw_timeout(self) -> int:
        """Draw a randomized election timeout, which makes split votes rare (§5.2)."""
        ticks = self._config.election_ticks
        return self._random.randrange(ticks, 2 * ticks)

    def _become_follower(self, term: int, leader: ReplicaId) -> None:
        self._enter(Role.FOLLOWER, term, leader)

    # -- Leader election (§5.2, §5.4.1, D §9.6) --------------------------------------------------

    def _may_campaign(self) -> bool:
        """True if this replica is a voter in any configuration that may still prevail.

        While its removal is uncommitted, its log may be the only one that a majority of the old
        configuration would elect (D §4.2.2). Votes are counted by the latest configuration, so its
        own vote does not count then.
        """
        return not (self.distrusted or self.retiring) and any(
            configuration.is_voter(self.replica)
            for configuration in self._configurations.undecided(self._log.committed)
        )

    def _become_pre_candidate(self) -> None:
        self._enter(Role.PRE_CANDIDATE, self.term, NOBODY)
        self._outbox.request_pre_votes(self._other_voters(), self.term + 1, self._last)
        self._count_vote(self.replica, True)

    def _become_candidate(self, *, transfer: bool) -> None:
        self._enter(Role.CANDIDATE, self.term + 1, NOBODY)
        self.vote = self.replica
        self._outbox.ask_for_votes(self._other_voters(), self.term, self._last, transfer=transfer)

    def _on_timeout_now(self, _message: TimeoutNow) -> None:
        """Campaign without a pre-vote: in a leader transfer, followers must ignore their leases."""
        if self.role is not Role.LEADER and not self._restoring and self._may_campaign():
            self._become_candidate(transfer=True)

    @property
    def _last(self) -> tuple[int, int]:
        """Index and term of the last entry."""
        return self._log.last_index, self._log.last_term

    def _other_voters(self) -> list[ReplicaId]:
        is_voter = self.configuration.is_voter
        return [peer.replica for peer in self._peers.others if is_voter(peer.replica)]

    def _on_vote(self, message: Vote) -> None:
        """Grant the vote if it is still free in that term and the candidate's log is up-to-date.

        A known leader of that term also uses up the vote. Learners respond too: the candidate may
        know of a promotion before the learner does.
        """
        free = (
            self.vote == message.source
            or (self.vote == NOBODY and self.leader == NOBODY)
            or message.term > self.term  # a pre-vote for a future term
        )
        up_to_date = self._log.is_up_to_date(message.last_index, message.last_term)
        if not (free and up_to_date):
            self._outbox.deny(message, self.term)
            return
        if not message.pre:
            self.vote = message.source
            self._elapsed = 0
        self._outbox.grant(message)

    def _on_vote_reply(self, message: VoteReply) -> None:
        if message.pre:
            # A grant carries the next term, a rejection the current one.
            asked = self.term + 1 if message.granted else self.term
            if self.role is Role.PRE_CANDIDATE and message.term == asked:
                self._count_vote(message.source, message.granted)
        elif self.role is Role.CANDIDATE:
            self._count_vote(message.source, message.granted)

    def _count_vote(self, voter: ReplicaId, granted: bool) -> None:
        self._votes.setdefault(voter, granted)
        result = self.configuration.vote_result(self._votes)
        if result is VoteResult.LOST:
            self._become_follower(self.term, NOBODY)
        elif result is VoteResult.WON and self.role is Role.PRE_CANDIDATE:
            self._become_candidate(transfer=False)
        elif result is VoteResult.WON:
            self._become_leader()

    def _become_leader(self) -> None:
        assert self.role is Role.CANDIDATE
        assert self.vote == self.replica
        self._enter(Role.LEADER, self.term, self.replica)
        self._leadership.begin(self.term)

    # -- Leading (leadership.py) -----------------------------------------------------------------

    def _on_append_reply(self, message: AppendReply) -> None:
        if self.role is Role.LEADER:
            self._leadership.on_append_reply(message)
            if self._leadership.resigned:
                self.step_down()

    def _on_heartbeat_reply(self, message: HeartbeatReply) -> None:
        if self.role is Role.LEADER:
            self._leadership.on_heartbeat_reply(message)

    # -- Following (§5.3, §7) --------------------------------------------------------------------

    def _follow(self, leader: ReplicaId) -> None:
        """Record contact with the leader of the current term."""
        assert self.role is not Role.LEADER, "two leaders in one term (§5.2)"
        if self.role is not Role.FOLLOWER:
            self._become_follower(self.term, leader)
        self._elapsed = 0
        self.leader = leader

    def _on_append(self, message: Append) -> None:
        self._follow(message.source)
        if self._restoring:
            return
        log = self._log
        if message.prev_index < log.committed:
            # A stale message: committed entries match the log of every leader (§5.4).
            self._outbox.acknowledge(message.source, self.term, log.committed)
        elif log.try_append(message.prev_index, message.prev_term, message.entries):
            if self._configurations.latest_index or any(map(_kind_of, message.entries)):
                self._configurations.retain(log.matches)
                self._configurations.append(message.entries)
                self._take_configuration()
            last = message.prev_index + len(message.entries)
            log.commit_to(min(message.commit, last))
            self._outbox.acknowledge(message.source, self.term, last)
        else:
            self._reject(message)

    def _take_configuration(self) -> None:
        """Put the latest configuration in the log into effect."""
        self._peers.take(self._configurations.latest, self._log.last_index + 1)

    def _reject(self, message: Append) -> None:
        """Reject with a hint at the last entry that could match: none above ``prev_term`` can."""
        log = self._log
        hint = log.last_at_most(message.prev_index, message.prev_term)
        self._outbox.reject(message, self.term, hint, log.term(hint))

    def _on_commit(self, message: Commit) -> None:
        self._follow(message.source)
        if not self._restoring:
            self._log.commit_to(message.commit)

    def _on_snapshot_offer(self, message: SnapshotOffer) -> None:
        """A snapshot covers only committed entries, so a log with its last entry has them all."""
        self._follow(message.source)
        if self._restoring:
            return
        log = self._log
        if log.committed < message.index and log.matches(message.index, message.last_term):
            log.commit_to(message.index)
        if message.index <= log.committed:
            self._outbox.acknowledge(message.source, self.term, log.committed)

    def _on_heartbeat(self, message: Heartbeat) -> None:
        self._follow(message.source)
        if not self._restoring:
            self._log.commit_to(message.commit)
        self.level = message.level
        self._outbox.answer_beat(message, self.term)


_STEPS: Final[dict[type, Callable[[Raft, Any], None]]] = {
    Append: Raft._on_append,
    AppendReply: Raft._on_append_reply,
    Heartbeat: Raft._on_heartbeat,
    HeartbeatReply: Raft._on_heartbeat_reply,
    Vote: Raft._on_vote,
    VoteReply: Raft._on_vote_reply,
    TimeoutNow: Raft._on_timeout_now,
    Commit: Raft._on_commit,
    SnapshotOffer: Raft._on_snapshot_offer,
}

_RESPONSES: Final = (AppendReply, HeartbeatReply, VoteReply)
