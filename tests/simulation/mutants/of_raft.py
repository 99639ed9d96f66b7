"""Mutants of Raft as integrated into a server.

``tests/cluster_core/raft/test_raft_chaos.py`` has more mutants of the Raft core.
"""

import asyncio
from collections.abc import Collection
from typing import Any

import msgspec
import pytest

from cluster_core.common.types import ReplicaId
from cluster_core.raft import Raft, Ready
from cluster_core.raft.leadership import Leadership
from cluster_core.raft.messages import Entry, HardState
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.replica import Replica
from cluster_core.storage.memory import MemoryBatch, MemoryEngine
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.elections import elect_without_a_witness
from tests.simulation.schedules.figure_eight import EACH_ALONE, figure_eight
from tests.simulation.schedules.quiescence import (
    give_up_a_leadership_at_rest,
    hear_the_level_before_the_log,
    rest_on_what_one_disk_has,
    write_what_nobody_hears,
)
from tests.simulation.schedules.steps import IDLE

__all__ = ["MUTANTS"]


def responds_before_sync(patch: pytest.MonkeyPatch) -> None:
    """Votes and acknowledgements are sent before their state is durable."""
    ready = Raft.ready

    def hasty(raft: Raft, *, apply: bool = True) -> Ready:
        taken = ready(raft, apply=apply)
        late = taken.messages_after_persist
        return msgspec.structs.replace(
            taken,
            messages=taken.messages + tuple(one for one in late if one.target != raft.replica),
            messages_after_persist=tuple(one for one in late if one.target == raft.replica),
        )

    patch.setattr(Raft, "ready", hasty)


def forgets_its_vote(patch: pytest.MonkeyPatch) -> None:
    """Term and vote are not written. A restarted server finds them behind its log, and stops."""

    def forget(store: LogStore, batch: MemoryBatch, hard_state: HardState) -> None:
        pass

    patch.setattr(LogStore, "save_hard_state", forget)


def skips_read_index_confirmation(patch: pytest.MonkeyPatch) -> None:
    """A leader serves reads without confirming its leadership."""

    def unconfirmed(replica: Replica) -> asyncio.Future[int]:
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        future.set_result(replica.applied)
        return future

    patch.setattr(Replica, "read_barrier", unconfirmed)


def ignores_sync_failure(patch: pytest.MonkeyPatch) -> None:
    """A failed sync is reported as successful, and the server continues."""
    sync, check = MemoryEngine.sync, MemoryEngine._check_fault

    async def careless(engine: MemoryEngine) -> None:
        if engine.disk.fail_writes is None:
            await sync(engine)

    def deaf(engine: MemoryEngine, size: int) -> None:
        if engine.disk.fail_writes is None:
            check(engine, size)

    patch.setattr(MemoryEngine, "sync", careless)
    patch.setattr(MemoryEngine, "_check_fault", deaf)


def drops_a_log_entry(patch: pytest.MonkeyPatch) -> None:
    """The first of several entries of a flush is not written.

    The log store's own assertion stops the server, which then never gets ready.
    """
    append = LogStore.append

    def holey(store: LogStore, batch: MemoryBatch, entries: tuple[Entry, ...]) -> None:
        append(store, batch, entries[1:] if len(entries) > 1 else entries)

    patch.setattr(LogStore, "append", holey)


def counts_unsynced_entries(patch: pytest.MonkeyPatch) -> None:
    """A leader counts its own entries as durable as soon as it appends them."""
    committed = Leadership._try_commit

    def eager(leader: Leadership, acked: int) -> None:
        leader._peers.own.acked(leader._log.last_index)
        committed(leader, acked)

    patch.setattr(Leadership, "_try_commit", eager)


def commits_entries_of_old_terms(patch: pytest.MonkeyPatch) -> None:
    """An entry of any term is committed when a majority has it."""

    def careless(self: Leadership, acked: int) -> None:
        index = self._peers.committed()
        if index > self._log.committed:
            self._log.commit_to(index)
            self.commit_untold = True

    patch.setattr(Leadership, "_try_commit", careless)


def quiesces_before_commit(patch: pytest.MonkeyPatch) -> None:
    """A group quiesces once its followers have the log, before a quorum has synced it."""
    has_said_all = Leadership._may_quiesce

    def lax(self: Leadership, *heard: Any) -> bool:
        committed, self._log.committed = self._log.committed, self._log.last_index
        rests = has_said_all(self, *heard)
        self._log.committed = committed
        return rests

    patch.setattr(Leadership, "_may_quiesce", lax)


def commits_the_level_unchecked(patch: pytest.MonkeyPatch) -> None:
    """A follower commits up to the level of a coalesced heartbeat, whatever entries it has."""
    hear_leader = Raft.hear_leader

    def trusting(self: Raft, leader: ReplicaId, term: int, level: int = 0) -> bool:
        hear_leader(self, leader, term, level)
        if term == self.term and level <= self.last_index:
            self._log.commit_to(level)
        return self.has_ready()

    patch.setattr(Raft, "hear_leader", trusting)


def counts_heartbeats_as_quorum(patch: pytest.MonkeyPatch) -> None:
    """A leader stays in office on coalesced heartbeats alone, without Raft responses."""
    tick = Leadership.tick

    def content(self: Leadership, following: Collection[ReplicaId], *absent: Any) -> None:
        for replica in following:
            self._peers[replica].recent_active = True
        tick(self, following, *absent)

    patch.setattr(Leadership, "tick", content)


def stays_quiescent_without_a_leader(patch: pytest.MonkeyPatch) -> None:
    """A quiescent follower is not woken when its leader steps down."""
    patch.setattr(ReplicationHost, "wake_all", lambda _: None)
    patch.setattr(ReplicationHost, "wake", lambda host, groups: None)


MUTANTS = [
    Mutant(
        broken=commits_entries_of_old_terms,
        area="Raft",
        rule="only entries of the leader's own term are committed by counting",
        scenario=Everywhere(figure_eight, EACH_ALONE),
        checker="state machine safety",
        within=3,
    ),
    Mutant(
        broken=responds_before_sync,
        area="Raft",
        rule="votes and acknowledgements are sent only when durable",
        scenario=Whole(Plan(seconds=8, only=("crash_all",), pace=1.0)),
        checker="leader completeness",
        first=1,
        quick=False,
    ),
    Mutant(
        broken=forgets_its_vote,
        area="Raft",
        rule="term and vote survive a crash",
        scenario=Whole(Plan(seconds=6, only=("crash",), pace=0.5)),
        checker="liveness",
        message=r"node\d ready",
        quick=False,
    ),
    Mutant(
        broken=skips_read_index_confirmation,
        area="Raft",
        rule="a read waits for a quorum to confirm the leader (ReadIndex)",
        scenario=Whole(Plan(seconds=10, only=("pause",), pace=1.0)),
        checker="closed timestamps",
        first=1,
        quick=False,
    ),
    Mutant(
        broken=ignores_sync_failure,
        area="Raft",
        rule="after the first failed sync nothing is reported as persisted again",
        scenario=Whole(Plan(seconds=10, only=("break_disk",), pace=0.5)),
        checker="clock monotonicity",
        quick=False,
    ),
    Mutant(
        broken=drops_a_log_entry,
        area="Raft",
        rule="the log has no gaps",
        scenario=Whole(Plan(seconds=4)),
        checker="liveness",
        message=r"node\d ready",
        quick=False,
    ),
    Mutant(
        broken=counts_unsynced_entries,
        area="Raft",
        rule="a leader's own entry counts when it is durable",
        scenario=Everywhere(elect_without_a_witness),
        checker="state machine safety",
        first=2,
        within=3,
    ),
    Mutant(
        broken=quiesces_before_commit,
        area="Raft",
        rule="a group quiesces only when its whole log is committed",
        scenario=Everywhere(rest_on_what_one_disk_has, IDLE),
        checker="closed timestamps",
        within=3,
    ),
    Mutant(
        broken=commits_the_level_unchecked,
        area="Raft",
        rule="a coalesced heartbeat commits only entries of its own leader",
        scenario=Everywhere(hear_the_level_before_the_log, IDLE),
        checker="state machine safety",
        within=3,
    ),
    Mutant(
        broken=counts_heartbeats_as_quorum,
        area="Raft",
        rule="an active leader needs Raft responses to stay in office",
        scenario=Everywhere(write_what_nobody_hears, IDLE),
        checker="liveness",
        message="another leader",
        within=3,
    ),
    Mutant(
        broken=stays_quiescent_without_a_leader,
        area="Raft",
        rule="a quiescent replica wakes when its group changes",
        scenario=Everywhere(give_up_a_leadership_at_rest, IDLE),
        checker="liveness",
        message="another leader",
        within=3,
        quick=False,
    ),
]
