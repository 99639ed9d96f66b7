"""Mutants of hybrid logical clocks, closed timestamps and MVCC garbage collection."""

import asyncio
from typing import Any

import msgspec
import pytest

from cluster_core.catalog.servers.identity import Identity
from cluster_core.common.hlc import COUNTER_BITS, TIMESTAMP_MAX, HybridClock
from cluster_core.common.ports import Clock
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.read.snapshot_responder import SnapshotResponder
from cluster_core.coordinator.read.snapshot_runner import SnapshotRunner
from cluster_core.coordinator.read.staleness import StalenessBound
from cluster_core.replication import closed_timestamps, confirmed_leaders, mvcc_gc
from cluster_core.replication.ack_barrier import Reader
from cluster_core.replication.clock_skew import ClockSkewMonitor, Reading
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.heartbeats import CoalescedHeartbeats
from cluster_core.replication.led_groups import Indexes
from cluster_core.replication.messaging.rpc import RAFT, PeerRpc
from cluster_core.replication.replica import Replica
from cluster_core.scan import local, scatter_gather
from cluster_core.scan.host import QueryHost, ReadPoint
from cluster_core.scan.task_context import TaskContext
from cluster_core.scan.tasks import Budget, Result, Task
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import FORGETFUL, Plan
from tests.simulation.schedules.retention import write_past_the_retention
from tests.simulation.schedules.staleness import restart_while_cut_off
from tests.simulation.schedules.steps import FIVE_PARTITIONS, IDLE, TWO_PARTITIONS
from tests.simulation.schedules.strict_reads import read_by_an_old_leader
from tests.simulation.schedules.timestamps import (
    ask_for_what_is_to_come,
    hear_of_the_end_of_time,
    lose_what_was_closed,
    promise_what_a_crash_forgets,
    read_own_writes_elsewhere,
    read_while_it_is_given_up,
)

__all__ = ["MUTANTS"]

AREA = "Clocks and reads"


def loses_clock_ceiling_on_restart(patch: pytest.MonkeyPatch) -> None:
    """The clock's ceiling is not read from the disk."""

    def without_a_ceiling(identity: Identity, wall: Clock, ahead_ms: int) -> HybridClock:
        return HybridClock(wall, ceiling=0, ahead_ms=ahead_ms)

    patch.setattr(Identity, "clock", without_a_ceiling)


def responds_above_clock_ceiling(patch: pytest.MonkeyPatch) -> None:
    """A server responds while its clock is above the durable ceiling, which a crash would undo."""

    def always(self: HybridClock, timestamp: Timestamp) -> bool:
        return True

    patch.setattr(HybridClock, "is_covered", always)


def ignores_own_clock_skew(patch: pytest.MonkeyPatch) -> None:
    """A server trusts its wall clock however far it is ahead of its peers."""

    def trusting(self: ClockSkewMonitor, reading: Reading, offsets: list[int]) -> None:
        self._wall.believe(reading)

    patch.setattr(ClockSkewMonitor, "_judge", trusting)


def acknowledges_without_merging_clock(patch: pytest.MonkeyPatch) -> None:
    """A follower acknowledges a round without merging the sender's clock."""
    on_frames, merge = PeerRpc.on_frames, HybridClock.merge
    deaf = False

    def listen(self: PeerRpc, peer: str, frames: list[bytes]) -> None:
        nonlocal deaf
        for frame in frames:
            deaf = frame[1] == RAFT
            on_frames(self, peer, [frame])
        deaf = False

    def take_note(self: HybridClock, timestamp: Timestamp, sender: str = "") -> None:
        if not deaf:
            merge(self, timestamp, sender)

    patch.setattr(PeerRpc, "on_frames", listen)
    patch.setattr(HybridClock, "merge", take_note)


def reads_snapshots_unconfirmed(patch: pytest.MonkeyPatch) -> None:
    """A server's claim to lead is trusted although no quorum in its term has raised its clock."""
    patch.setattr(confirmed_leaders, "_is_followed", lambda *_: True)


def _applied_here(replica: Replica) -> asyncio.Future[int]:
    future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    future.set_result(replica.applied)
    return future


def reads_snapshots_too_early(patch: pytest.MonkeyPatch) -> None:
    """A replica reads at T before applying everything that its leader had proposed."""

    def at_once(self: SnapshotRunner, round_: Any, verdict: Any) -> ReadPoint:
        return ReadPoint(round_.timestamp, {group - 1: 0 for group in verdict})

    patch.setattr(SnapshotRunner, "_point", at_once)


def reports_applied_index_as_read_index(patch: pytest.MonkeyPatch) -> None:
    """A leader gives a snapshot its applied index, which omits in-flight entries."""
    answer = SnapshotResponder.respond

    def short(self: SnapshotResponder, reader: Reader, timestamp: Timestamp, hold_s: float) -> Any:
        given = answer(self, reader, timestamp, hold_s)
        if given is None or not given.indexes:
            return given
        applied = [replica.applied for replica in self._leaders.led]
        return msgspec.structs.replace(given, indexes=applied)

    patch.setattr(SnapshotResponder, "respond", short)


def skips_wait_for_read_index(patch: pytest.MonkeyPatch) -> None:
    """A replica does not wait for the index that the leader named."""
    patch.setattr(Replica, "reached", lambda replica, index: _applied_here(replica))


def closes_above_undecided_intents(patch: pytest.MonkeyPatch) -> None:
    """A timestamp is closed although an undecided transaction may commit at or below it."""
    patch.setattr(Evaluation, "lowest_prepared", None)


def closes_unconfirmed(patch: pytest.MonkeyPatch) -> None:
    """A leader closes the present though no majority has acknowledged its clock."""
    patch.setattr(CoalescedHeartbeats, "acknowledged", lambda *_: TIMESTAMP_MAX)


def closes_before_it_is_committed(patch: pytest.MonkeyPatch) -> None:
    """A timestamp is closed before its index commits, so a resolve may be lost and repeated."""

    patch.setattr(ClosedTimestamps, "_wait_for_index", ClosedTimestamps._complete)


def closes_a_woken_group_at_its_old_index(patch: pytest.MonkeyPatch) -> None:
    """A group that was quiescent keeps sharing their closed timestamp while it is written."""
    relist = ClosedTimestamps._relist

    def keep(self: ClosedTimestamps, shared: closed_timestamps._Shared, indexes: Indexes) -> None:
        relist(self, shared, {**shared.indexes, **indexes})

    patch.setattr(ClosedTimestamps, "_relist", keep)


def serves_closed_timestamp_before_apply(patch: pytest.MonkeyPatch) -> None:
    """A replica serves a closed timestamp before applying its entries."""

    def of(self: ClosedTimestamps, group: GroupId) -> closed_timestamps.Point:
        return self.newest(group)

    patch.setattr(ClosedTimestamps, "of", of)


def measures_staleness_by_local_clock(patch: pytest.MonkeyPatch) -> None:
    """A snapshot's staleness is measured only against the local clock."""

    def of(self: StalenessBound, timestamp: Timestamp) -> int:
        return max(0, self._clock.latest - timestamp) >> COUNTER_BITS

    def oldest_within(self: StalenessBound, age_ms: int) -> Timestamp:
        return max(0, self._clock.latest - (age_ms << COUNTER_BITS))

    patch.setattr(StalenessBound, "of", of)
    patch.setattr(StalenessBound, "oldest_within", oldest_within)


def reads_below_the_gc_threshold(patch: pytest.MonkeyPatch) -> None:
    """A read below the GC threshold returns the versions that remain."""
    patch.setattr(Reads, "require_history", lambda *_: None)
    patch.setattr(Reads, "require_histories", lambda *_: [])


def skips_gc_threshold_recheck(patch: pytest.MonkeyPatch) -> None:
    """The GC threshold is checked before a read but not after it."""

    async def run_task(
        task: Task, host: QueryHost, point: ReadPoint, budget: Budget, hold=None, **_
    ) -> Result:
        for partition in local.partitions_of(task):
            host.require_histories([partition], point.timestamp)
            index = point.applied.get(partition)
            if index is not None:
                await host.wait_applied(partition, index)
        return await local._run(task, TaskContext(host, point, budget, local.partitions_of(task)))

    patch.setattr(local, "run_task", run_task)
    patch.setattr(scatter_gather, "run_task", run_task)


def advances_clock_for_future_reads(patch: pytest.MonkeyPatch) -> None:
    """A read at a future timestamp advances the clocks instead of waiting."""

    async def at_once(self: Reads, timestamp: Timestamp, deadline: float) -> None:
        pass

    patch.setattr(Reads, "_wait_for_clock", at_once)


def merges_client_clocks(patch: pytest.MonkeyPatch) -> None:
    """A client's timestamp is merged into the clock like a peer's."""
    wait = Reads._wait_for_clock

    async def merge(self: Reads, timestamp: Timestamp, deadline: float) -> None:
        self._clock.merge(timestamp)
        await wait(self, timestamp, deadline)

    patch.setattr(Reads, "_wait_for_clock", merge)


def merges_skewed_peer_clocks(patch: pytest.MonkeyPatch) -> None:
    """A peer's clock is merged however far ahead it is."""
    patch.setattr(HybridClock, "_judge", lambda *_: None)


def collects_above_the_gc_threshold(patch: pytest.MonkeyPatch) -> None:
    """Each replica collects versions above the GC threshold in its log."""
    collection = mvcc_gc.GcPass

    def greedy(engine: Any, group: GroupId, horizon: Timestamp, **options: bool) -> Any:
        return collection(engine, group, horizon + (60_000 << 16), **options)

    patch.setattr(mvcc_gc, "GcPass", greedy)


def sets_gc_threshold_locally(patch: pytest.MonkeyPatch) -> None:
    """Each replica sets its GC threshold from its own clock instead of through the log."""

    def by_itself(self: mvcc_gc.MvccGarbageCollector, replica: Replica) -> None:
        closed_here = self._closed.of(replica.group).timestamp
        wanted = min(self._clock.latest - self._retention, closed_here)
        if wanted > replica.horizon + self._retention // mvcc_gc.ADVANCES:
            replica.horizon = wanted

    patch.setattr(mvcc_gc.MvccGarbageCollector, "_advance", by_itself)


def collects_the_visible_version(patch: pytest.MonkeyPatch) -> None:
    """The newest version below the GC threshold is collected with the older ones."""
    keeps = mvcc_gc.VersionFilter.keeps

    def drops(self: mvcc_gc.VersionFilter, key: bytes, value: bytes) -> bool:
        first = key[:-8] != self._done
        return keeps(self, key, value) and not (first and key[:-8] == self._done)

    patch.setattr(mvcc_gc.VersionFilter, "keeps", drops)


MUTANTS = [
    Mutant(
        broken=loses_clock_ceiling_on_restart,
        area=AREA,
        rule="a restart begins above the durable ceiling",
        scenario=Whole(Plan(seconds=4, only=("crash",), pace=0.5)),
        checker="clock monotonicity",
        quick=False,
    ),
    Mutant(
        broken=responds_above_clock_ceiling,
        area=AREA,
        rule="nothing is promised above the durable ceiling",
        scenario=Everywhere(promise_what_a_crash_forgets, IDLE),
        checker="closed timestamps",
        within=3,
    ),
    Mutant(
        broken=ignores_own_clock_skew,
        area=AREA,
        rule="a wall clock far ahead of the peers is not trusted",
        scenario=Whole(Plan(seconds=4, only=("wrong_clock",), pace=0.5)),
        checker="clock bounds",
        quick=False,
    ),
    Mutant(
        broken=advances_clock_for_future_reads,
        area=AREA,
        rule="a read in the future waits or is refused",
        scenario=Everywhere(ask_for_what_is_to_come),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=merges_client_clocks,
        area=AREA,
        rule="a client's timestamp does not move the clock",
        scenario=Everywhere(ask_for_what_is_to_come),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=merges_skewed_peer_clocks,
        area=AREA,
        rule="a peer's clock is merged only within the skew bound",
        scenario=Everywhere(hear_of_the_end_of_time),
        checker="clock bounds",
        within=3,
    ),
    Mutant(
        broken=reads_snapshots_unconfirmed,
        area=AREA,
        rule="a quorum raises its clock to T before T is read",
        scenario=Everywhere(read_by_an_old_leader, TWO_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=reads_snapshots_too_early,
        area=AREA,
        rule="T is read only after all earlier proposals are applied",
        scenario=Whole(
            Plan(seconds=5, clients=0, bank_clients=6, only=("slow_disk", "slow_network"), pace=0.3)
        ),
        checker="bank",
        quick=False,
    ),
    Mutant(
        broken=reports_applied_index_as_read_index,
        area=AREA,
        rule="a snapshot sees what was in flight at its leaders",
        scenario=Whole(
            Plan(seconds=5, clients=0, bank_clients=6, only=("slow_disk", "slow_network"), pace=0.3)
        ),
        checker="bank",
        first=9,
        quick=False,
    ),
    Mutant(
        broken=skips_wait_for_read_index,
        area=AREA,
        rule="a replica serves a read after applying the read index",
        scenario=Whole(
            Plan(seconds=5, bank_clients=0, only=("slow_disk", "slow_network"), pace=0.3)
        ),
        checker="index against scan",
        quick=False,
    ),
    Mutant(
        broken=acknowledges_without_merging_clock,
        area=AREA,
        rule="a receiver merges the sender's clock before it acknowledges",
        scenario=Whole(Plan(seconds=6, only=("crash", "depose_leaders"), pace=0.5)),
        checker="clock monotonicity",
        first=2,
        quick=False,
    ),
    Mutant(
        broken=closes_above_undecided_intents,
        area=AREA,
        rule="the closed timestamp is below every undecided intent",
        scenario=Whole(Plan(seconds=15)),
        checker="closed timestamps",
        first=700,
        quick=False,
    ),
    Mutant(
        broken=closes_unconfirmed,
        area=AREA,
        rule="a closed timestamp is acknowledged by a majority",
        scenario=Whole(Plan(seconds=10, only=("pause",), pace=1.0)),
        checker="closed timestamps",
        quick=False,
    ),
    Mutant(
        broken=closes_before_it_is_committed,
        area=AREA,
        rule="a closed timestamp refers to a committed index",
        scenario=Everywhere(lose_what_was_closed, FIVE_PARTITIONS),
        checker="closed timestamps",
        first=1,
        within=3,
    ),
    Mutant(
        broken=closes_a_woken_group_at_its_old_index,
        area=AREA,
        rule="only quiescent groups share a closed timestamp",
        scenario=Whole(Plan(seconds=4)),
        checker="closed timestamps",
        quick=False,
    ),
    Mutant(
        broken=serves_closed_timestamp_before_apply,
        area=AREA,
        rule="a closed timestamp is served only once its index is applied",
        scenario=Everywhere(read_own_writes_elsewhere),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=measures_staleness_by_local_clock,
        area=AREA,
        rule="staleness counts from when the peers' clocks were requested",
        scenario=Everywhere(restart_while_cut_off),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=reads_below_the_gc_threshold,
        area=AREA,
        rule="a read below the GC threshold is refused",
        scenario=Everywhere(write_past_the_retention, FORGETFUL),
        checker="past",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=skips_gc_threshold_recheck,
        area=AREA,
        rule="the GC threshold is checked again after a read",
        scenario=Everywhere(read_while_it_is_given_up, FORGETFUL),
        checker="schedule",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=collects_above_the_gc_threshold,
        area=AREA,
        rule="collection stays below the applied GC threshold",
        scenario=Whole(Plan(seconds=12)),
        checker="feed reader",
        first=2,
        quick=False,
    ),
    Mutant(
        broken=sets_gc_threshold_locally,
        area=AREA,
        rule="the GC threshold advances through the log",
        scenario=Everywhere(write_past_the_retention, FORGETFUL),
        checker="replica equality",
        first=2,
        quick=False,
    ),
    Mutant(
        broken=collects_the_visible_version,
        area=AREA,
        rule="the newest version at or below the GC threshold is kept",
        scenario=Everywhere(write_past_the_retention, FORGETFUL),
        checker="cache coherence",
        within=3,
        quick=False,
    ),
]
