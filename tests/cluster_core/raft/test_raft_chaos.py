"""Tests of Raft's safety under random faults, and that a broken rule is detected.

A failing seed is printed, and ``RAFT_CHAOS_FIRST=<seed> RAFT_CHAOS_SEEDS=1`` plays it again.
"""

import os
import traceback
from collections.abc import Callable
from typing import Any

import pytest

from cluster_core.raft import Change, Configuration, Raft, Refusal, core, leadership
from cluster_core.raft.leadership import Leadership
from cluster_core.raft.log import RaftLog
from cluster_core.raft.membership import ConfigurationLog, changed, left, unfit
from cluster_core.raft.messages import Append, Heartbeat, SnapshotOffer, Vote
from cluster_core.raft.peers import Peers
from tests.cluster_core.raft.chaos import Chaos, Oracle
from tests.cluster_core.raft.replicas import Outstanding, Replica, Snapshot, Write
from tests.simulation.mutants.guards import guarded

FIRST = int(os.environ.get("RAFT_CHAOS_FIRST", "0"))
SEEDS = int(os.environ.get("RAFT_CHAOS_SEEDS", "80"))
STEPS = 4_000


def unrest_of(seed: int) -> int:
    return 1 + seed % 4


@pytest.mark.slow
@pytest.mark.parametrize("block", range(min(8, SEEDS)))
def test_raft_invariants_hold_under_chaos(block: int) -> None:
    for seed in range(FIRST + block, FIRST + SEEDS, 8):
        print(f"RAFT_CHAOS_FIRST={seed}")
        Chaos(seed, unrest=unrest_of(seed)).run(STEPS)


def test_chaos_runs_cover_the_interesting_states() -> None:
    """They elect, commit, serve reads and lose leaders, in a mean that a change may not ruin."""
    terms = committed = reads = restored = changes = joint = 0
    for seed in range(12):
        chaos = Chaos(seed)
        chaos.run(STEPS)
        terms += len(chaos.oracle.leaders)
        committed += len(chaos.oracle.committed)
        reads += chaos.oracle.reads_served
        restored += chaos.oracle.restored
        changes += len(chaos.oracle.configurations) - 1
        joint += sum(configuration.is_joint for _, configuration in chaos.oracle.configurations)
    assert terms > 30
    assert committed > 200
    assert reads > 60
    assert restored > 5
    assert changes > 10
    assert joint > 0


def test_a_seed_determines_the_run() -> None:
    def trace(seed: int) -> list[Any]:
        chaos = Chaos(seed)
        chaos.run(STEPS)
        return [(r.raft.term, r.applied, r.reads) for r in chaos.group]

    assert trace(7) == trace(7)


# -- Mutants: each breaks one rule --------------------------------------------------------------


def commits_entries_of_old_terms(patch: pytest.MonkeyPatch) -> None:
    """Commits entries of older terms by counting (against §5.4.2)."""

    def careless(self: Leadership, _acked: int) -> None:
        index = self._peers.committed()
        if index > self._log.committed:
            self._log.commit_to(index)
            self.commit_untold = True
            if self.has_committed:
                self._finish_change()

    patch.setattr(Leadership, "_try_commit", careless)


def votes_twice(patch: pytest.MonkeyPatch) -> None:
    """Grant every vote request, which violates §5.2."""
    original = Raft._on_vote

    def generous(self: Raft, message: Vote) -> None:
        self.vote = self.vote if message.pre else message.source
        original(self, message)

    patch.setitem(core._STEPS, Vote, generous)


def ignores_logs(patch: pytest.MonkeyPatch) -> None:
    """Votes for candidates that lack entries (against §5.4.1)."""
    patch.setattr(RaftLog, "is_up_to_date", lambda *_: True)


def counts_unsynced_entries(patch: pytest.MonkeyPatch) -> None:
    """The leader takes what it has appended for durable (against D §10.2.1)."""
    original = Leadership._try_commit

    def hasty(self: Leadership, acked: int) -> None:
        self._peers.own.acked(self._log.last_index)
        original(self, acked)

    patch.setattr(Leadership, "_try_commit", hasty)


def answers_before_the_disk(patch: pytest.MonkeyPatch) -> None:
    """The host sends what should wait (against point 5 of the contract of Ready)."""
    original = Replica.take

    def hasty(self: Replica) -> Any:
        ready = original(self)
        for message in ready.messages_after_persist:
            if message.target == self.replica:
                self.raft.step(message)
            else:
                self.group.send(message)
        return ready

    patch.setattr(Replica, "take", hasty)


def believes_the_entry_not_the_write(patch: pytest.MonkeyPatch) -> None:
    """Takes a report of replaced entries for one of those that replaced them."""

    def careless(self: RaftLog, index: int, term: int) -> bool:
        before = self.persisted
        self.persisted = max(before, min(index, self.last_index))
        return self.persisted > before

    patch.setattr(RaftLog, "persisted_to", careless)


def serves_reads_unconfirmed(patch: pytest.MonkeyPatch) -> None:
    """Believes itself that it still leads (against D §6.4)."""

    def trusting(self: Leadership) -> None:
        self._outbox.reads += self.reads.confirm(self.reads.latest)

    patch.setattr(Leadership, "_confirm_reads", trusting)


def serves_reads_before_its_term(patch: pytest.MonkeyPatch) -> None:
    """Reads at a commit index that may be older than an acknowledged write (against §8)."""
    patch.setattr(Leadership, "has_committed", True)


def commits_by_heartbeat(patch: pytest.MonkeyPatch) -> None:
    """Heartbeats commit what the follower may not have, or have differently."""

    def generous(self: Raft, message: Heartbeat) -> None:
        self._follow(message.source)
        self._log.commit_to(min(self._log.last_index, message.commit + 3))

    patch.setitem(core._STEPS, Heartbeat, generous)


def skips_the_consistency_check(patch: pytest.MonkeyPatch) -> None:
    """Appends behind an entry that does not agree (against §5.3)."""
    patch.setattr(RaftLog, "matches", lambda self, index, _term: index <= self.last_index)


def drops_the_tail_of_an_old_append(patch: pytest.MonkeyPatch) -> None:
    """Truncates behind an Append that was overtaken (against figure 2, rule 3: only conflicts)."""
    original = RaftLog.try_append

    def eager(self: RaftLog, prev_index: int, prev_term: int, entries: tuple[Any, ...]) -> bool:
        last = prev_index + len(entries)
        if self.matches(prev_index, prev_term) and self.committed <= last < self.last_index:
            self._truncate(last + 1)
        return original(self, prev_index, prev_term, entries)

    patch.setattr(RaftLog, "try_append", eager)


def acknowledges_its_whole_log(patch: pytest.MonkeyPatch) -> None:
    """Says it has what it has, not what the Append has shown to match."""

    original = Raft._on_append

    def proud(self: Raft, message: Append) -> None:
        outbox = self._outbox
        before = len(outbox.after_persist)
        original(self, message)
        if len(outbox.after_persist) > before:
            outbox.after_persist.pop()
            outbox.acknowledge(message.source, self.term, self.last_index)

    patch.setitem(core._STEPS, Append, proud)


def takes_in_a_snapshot_that_goes_back(patch: pytest.MonkeyPatch) -> None:
    """Lets an old snapshot replace a newer state (against §7)."""
    original = RaftLog.restore

    def forgetful(self: RaftLog, index: int, term: int) -> None:
        self.committed = self._handed_committed = min(self.committed, index - 1)
        original(self, index, term)

    def greedy(self: Raft, offer: SnapshotOffer) -> bool:
        return not self.is_leader and not self._restoring and offer.index != self.commit

    patch.setattr(RaftLog, "restore", forgetful)
    patch.setattr(Raft, "wants", greedy)
    patch.setitem(core._STEPS, SnapshotOffer, lambda self, message: self._follow(message.source))


def takes_a_snapshot_in_two_steps(patch: pytest.MonkeyPatch) -> None:
    """The host writes the log, then the state (against point 4 of the contract)."""

    def hasty(self: Replica, snapshot: Snapshot) -> None:
        self.disk.put(Write(snapshot=snapshot._replace(state=tuple(self.applied))))
        self.disk.put(Write(snapshot=snapshot))
        self.outstanding.append(Outstanding(2, snapshot=snapshot))

    patch.setattr(Replica, "replace", hasty)


def appends_while_a_snapshot_is_taken_in(patch: pytest.MonkeyPatch) -> None:
    """The log goes on under the hands of the host (against point 2)."""
    original = Raft.begin_restore

    def careless(self: Raft, offer: SnapshotOffer) -> bool:
        begun = original(self, offer)
        self._restoring = None
        return begun

    def restore(self: Raft, configuration: Configuration) -> None:
        last = self._log._reader.first_index() - 1
        self._log.restore(last, self._log._reader.term(last))
        self._configurations.restore(configuration)
        self._take_configuration()

    patch.setattr(Raft, "begin_restore", careless)
    patch.setattr(Raft, "restore", restore)


def truncates_under_a_snapshot_in_flight(patch: pytest.MonkeyPatch) -> None:
    """Drops what the peer will need behind its snapshot."""
    patch.setattr(Peers, "needed_from", lambda _self, index, **_: index)


def keeps_its_configuration_through_a_snapshot(patch: pytest.MonkeyPatch) -> None:
    """Takes the state of a snapshot without its configuration (against §7)."""
    patch.setattr(ConfigurationLog, "restore", lambda _self, _configuration: None)


def counts_a_learner(patch: pytest.MonkeyPatch) -> None:
    """Takes the copy of a learner for one of a voter (against D §4.2.1)."""
    original = Configuration.committed

    def generous(self: Configuration, acked: Callable[[int], int]) -> int:
        everybody = Configuration(tuple(sorted({*self.voters, *self.learners})), self.outgoing)
        return original(everybody, acked)

    patch.setattr(Configuration, "committed", generous)


def ignores_the_old_half(patch: pytest.MonkeyPatch) -> None:
    """Decides by the new half of a joint configuration alone (against §6)."""
    committed, vote_result = Configuration.committed, Configuration.vote_result

    def new(self: Configuration) -> Configuration:
        return Configuration(self.voters, (), self.learners)

    patch.setattr(Configuration, "committed", lambda self, acked: committed(new(self), acked))
    patch.setattr(Configuration, "vote_result", lambda self, votes: vote_result(new(self), votes))


def leaves_a_joint_configuration_too_early(patch: pytest.MonkeyPatch) -> None:
    """Before it is committed (against §6)."""
    original = Leadership._append_configuration

    def hasty(self: Leadership, configuration: Configuration) -> int:
        index = original(self, configuration)
        if configuration.is_joint:
            original(self, left(configuration))
        return index

    patch.setattr(Leadership, "_append_configuration", hasty)


def changes_two_voters_in_one_step(patch: pytest.MonkeyPatch) -> None:
    """Where only a joint configuration makes majorities meet (against §6)."""

    def simple(old: Configuration, change: Change) -> Configuration:
        following = changed(old, change)
        return left(following) if following.is_joint else following

    patch.setattr(leadership, "changed", simple)


def takes_a_change_while_one_is_pending(patch: pytest.MonkeyPatch) -> None:
    """Two changes at a time (against §6)."""
    patch.setattr(ConfigurationLog, "change_pending", property(lambda self: self.latest.is_joint))


def takes_a_change_before_its_term(patch: pytest.MonkeyPatch) -> None:
    """With nothing of its own term committed (Ongaro, raft-dev, July 2015)."""
    original = Raft.change_refusal

    def eager(self: Raft, change: Change) -> Refusal | None:
        reason = original(self, change)
        return (
            None
            if reason is Refusal.TERM_TOO_YOUNG and not unfit(self.configuration, change)
            else reason
        )

    patch.setattr(Raft, "change_refusal", eager)


def lets_a_configuration_count_when_it_is_applied(patch: pytest.MonkeyPatch) -> None:
    """As etcd does, but without its durable commit index."""
    original = Raft.applied_to

    def late(self: Raft, index: int) -> None:
        original(self, index)
        self._take_configuration()
        if self.is_leader:
            self._leadership._finish_change()

    patch.setattr(ConfigurationLog, "latest", property(lambda self: self.applied))
    patch.setattr(Raft, "applied_to", late)


def keeps_a_configuration_that_was_replaced(patch: pytest.MonkeyPatch) -> None:
    """Goes on with one whose entry a new leader has overwritten (against §6)."""
    patch.setattr(ConfigurationLog, "retain", lambda _self, _contains: None)


def gives_up_when_it_is_removed(patch: pytest.MonkeyPatch) -> None:
    """Never campaigns once its own log says that it is no voter (against D §4.2.2)."""
    patch.setattr(Raft, "_may_campaign", lambda self: self.configuration.is_voter(self.replica))


MUTANTS = [
    (commits_entries_of_old_terms, Oracle.leader_completeness, 138),
    (votes_twice, Oracle.one_vote_a_term, 3),
    (ignores_logs, Oracle.leader_completeness, 12),
    (counts_unsynced_entries, Oracle.committed_is_durable_on_a_majority, 1),
    (answers_before_the_disk, Oracle.acknowledged_is_durable, 0),
    (believes_the_entry_not_the_write, Oracle.durability, 107),
    (serves_reads_unconfirmed, Oracle.on_ready, 357),
    (serves_reads_before_its_term, Oracle.on_ready, 0),
    (commits_by_heartbeat, Oracle.state_machine_safety, 0),
    (skips_the_consistency_check, Oracle.log_matching, 3),
    (drops_the_tail_of_an_old_append, Oracle.acknowledged_is_durable, 71),
    (acknowledges_its_whole_log, Oracle.acknowledged_is_the_leader_s, 5),
    (takes_in_a_snapshot_that_goes_back, Oracle.on_restore, 767),
    # After a crash between the two steps, the log refuses to open.
    (takes_a_snapshot_in_two_steps, RaftLog.__init__, 113),
    (appends_while_a_snapshot_is_taken_in, Oracle.the_latest_configuration_counts, 2),
    (truncates_under_a_snapshot_in_flight, Oracle.on_finished, 126),
    (keeps_its_configuration_through_a_snapshot, Oracle.the_latest_configuration_counts, 2),
    (counts_a_learner, Oracle.committed_is_durable_on_a_majority, 6),
    (ignores_the_old_half, Oracle.committed_is_durable_on_a_majority, 1),
    (leaves_a_joint_configuration_too_early, Oracle.one_change_at_a_time, 1),
    (changes_two_voters_in_one_step, Oracle.one_change_at_a_time, 1),
    (takes_a_change_while_one_is_pending, Oracle.one_change_at_a_time, 6),
    (takes_a_change_before_its_term, Oracle.one_change_at_a_time, 3),
    (lets_a_configuration_count_when_it_is_applied, Oracle.the_latest_configuration_counts, 1),
    (keeps_a_configuration_that_was_replaced, Oracle.the_latest_configuration_counts, 66),
    (gives_up_when_it_is_removed, Chaos.recover, 190),
]
"""Each mutant, the checker whose assertion must fail, and the first seed to try. Some mutants show
in one run of several hundred: Figure 8, for example, needs three leaders in the right order."""

SEEDS_PER_MUTANT = 1_500


@pytest.mark.parametrize(
    ("mutant", "checker", "first"), MUTANTS, ids=[mutant.__name__ for mutant, _, _ in MUTANTS]
)
def test_each_mutant_is_detected_by_its_checker(mutant, checker, first) -> None:
    for seed in range(first, first + SEEDS_PER_MUTANT):
        try:
            with guarded(mutant):
                Chaos(seed, unrest=unrest_of(seed)).run(STEPS)
        except AssertionError as failure:
            *_, (frame, _) = traceback.walk_tb(failure.__traceback__)
            if frame.f_code is checker.__code__:
                break
            print(f"seed {seed} fails {frame.f_code.co_qualname}: {failure}")
    else:
        pytest.fail(f"{checker.__qualname__} fails in none of {SEEDS_PER_MUTANT} runs")
    Chaos(seed, unrest=unrest_of(seed)).run(STEPS)  # the same run passes without the mutant
