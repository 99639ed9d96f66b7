"""Mutants of strictly serializable reads, detected by a schedule or by a history check."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any
from unittest import mock

import pytest

from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.coordinator.read.point_reads import PointReads
from cluster_core.coordinator.read.read_index import ReadIndex
from cluster_core.coordinator.read.snapshot_responder import SnapshotResponder
from cluster_core.coordinator.read.snapshot_runner import SnapshotRunner
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.raft import Ready
from cluster_core.replication.ack_barrier import AckBarrier, Reader
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.locking.intents import IntentIndex
from cluster_core.replication.replica import Replica
from cluster_core.replication.replica_tables import Here
from tests.simulation.harness.point_reads import PointReader
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.mutants.of_transactions import reads_at_its_moment
from tests.simulation.runs import Plan
from tests.simulation.schedules.steps import FIVE_PARTITIONS, IDLE, TWO_PARTITIONS
from tests.simulation.schedules.strict_reads import (
    LONG_TERMS,
    change_leaders_under_a_snapshot,
    change_leaders_under_a_stream,
    dawdle_with_a_snapshot,
    end_the_quiet_under_a_snapshot,
    read_above_a_snapshot,
    read_what_is_being_resolved,
    read_what_was_promised,
    read_where_a_voter_has_left,
    resolve_during_a_read,
    write_above_a_snapshot,
)
from tests.simulation.strict import run_strict

__all__ = ["MUTANTS"]

AREA = "Clocks and reads"


def acknowledges_writes_above_a_pending_snapshot(patch: pytest.MonkeyPatch) -> None:
    """A write above a pending snapshot is acknowledged before the snapshot is returned."""

    def at_once(_: AckBarrier, future: asyncio.Future[Timestamp], timestamp: Timestamp) -> None:
        if not future.done():
            future.set_result(timestamp)

    patch.setattr(AckBarrier, "answer", at_once)


def exposes_held_writes(patch: pytest.MonkeyPatch) -> None:
    """A held write can be read, and acted on, before it is acknowledged."""

    async def at_once(_: AckBarrier, timestamp: Timestamp) -> None:
        return None

    patch.setattr(AckBarrier, "passed", at_once)


def ignores_expired_holds(patch: pytest.MonkeyPatch) -> None:
    """An expired hold is treated as if it had lasted."""
    end = AckBarrier.end

    def pretend(holds: AckBarrier, reader: Reader) -> bool:
        end(holds, reader)
        return True

    patch.setattr(AckBarrier, "end", pretend)


def ignores_leader_changes_in_a_round(patch: pytest.MonkeyPatch) -> None:
    """A snapshot round does not check at its end that the leaders are unchanged."""

    def whoever_leads(responder: SnapshotResponder, reader: Reader, _: int) -> bool:
        return responder._holds.end(reader)

    patch.setattr(SnapshotResponder, "release", whoever_leads)


def streams_an_unverified_snapshot(patch: pytest.MonkeyPatch) -> None:
    """The first part of a streamed result is returned without waiting for the second round."""
    make_lasting = SnapshotReader.make_lasting

    async def unverified(reader: SnapshotReader) -> None:
        if reader.snapshot is not None:
            reader.snapshot = reader.snapshot._replace(verified=None)
        await make_lasting(reader)

    patch.setattr(SnapshotReader, "make_lasting", unverified)


def skips_verification_when_idle(patch: pytest.MonkeyPatch) -> None:
    """After several rounds without writes, a round without holds is not verified."""
    patch.setattr(SnapshotRunner, "_logs_unchanged", lambda runner, round_: True)


def reads_behind_a_snapshot(patch: pytest.MonkeyPatch) -> None:
    """A leader serves reads from its applied state although a snapshot has seen more."""
    patch.setattr(Replica, "has_reached_read_floor", True)


def reads_behind_a_snapshot_under_load(patch: pytest.MonkeyPatch) -> None:
    """Like ``reads_behind_a_snapshot``, but detected by a history check alone."""
    reads_behind_a_snapshot(patch)


def acknowledges_held_writes_under_load(patch: pytest.MonkeyPatch) -> None:
    """Like ``acknowledges_writes_above_a_pending_snapshot``, but detected by a history check."""
    acknowledges_writes_above_a_pending_snapshot(patch)


def expires_holds_silently(patch: pytest.MonkeyPatch) -> None:
    """Holds expire after a millisecond, and are treated as if they had lasted."""
    ignores_expired_holds(patch)
    begin = AckBarrier.begin

    def shortly(holds: AckBarrier, reader: Reader, timestamp: Timestamp, _: float) -> bool:
        return begin(holds, reader, timestamp, 0.001)

    patch.setattr(AckBarrier, "begin", shortly)


def misses_intents_resolved_during_a_read(patch: pytest.MonkeyPatch) -> None:
    """A read misses an acknowledged transaction whose intent is resolved during the read."""
    reads_at_its_moment(patch)


def skips_read_index_on_fast_path(patch: pytest.MonkeyPatch) -> None:
    """A fast-path point read does not wait until its read index is applied."""
    confirmed: Callable[..., None] = PointReads._confirmed

    def at_once(self: PointReads, *read: Any) -> None:
        *before, asked = read
        if asked.exception() is None:
            moment, asked = asked.result(), asyncio.Future()
            asked.set_result(ReadIndex(0, moment.timestamp))
        confirmed(self, *before, asked)

    patch.setattr(PointReads, "_confirmed", at_once)


def ignores_intents_on_fast_path(patch: pytest.MonkeyPatch) -> None:
    """A fast-path point read ignores undecided transactions."""
    for name in ("read", "_stored"):
        patch.setattr(PointReads, name, _blind_to_intents(getattr(PointReads, name)))


def _blind_to_intents(method: Callable[..., Any]) -> Callable[..., Any]:
    def blind(*given: Any) -> Any:
        with mock.patch.object(IntentIndex, "__len__", return_value=0):
            return method(*given)

    return blind


def counts_servers_instead_of_replicas(patch: pytest.MonkeyPatch) -> None:
    """A server's response confirms a leader although its replica has left the group."""
    learn = ConfirmedLeaders.learn
    first: dict[NodeId, dict[GroupId, Here]] = {}

    def as_ever(
        self: ConfirmedLeaders, node: NodeId, version: int, table: list[Here] | None
    ) -> None:
        if table is not None:
            here = {one.group: one for one in table}
            had = first.setdefault(node, here)
            gone = [
                one._replace(term=0, leads=None) for one in had.values() if one.group not in here
            ]
            table = [*table, *gone]
        learn(self, node, version, table)

    patch.setattr(ConfirmedLeaders, "learn", as_ever)


def exposes_stale_raft_state(patch: pytest.MonkeyPatch) -> None:
    """Readers see the previous state of a replica that has just voted or become leader."""
    finish = ReplicationHost._finish

    def quietly(host: ReplicationHost, replica: Replica, ready: Ready) -> None:
        stirred = set(host._changed_groups)
        finish(host, replica, ready)
        host._changed_groups = stirred

    patch.setattr(ReplicationHost, "_finish", quietly)


MUTANTS = [
    Mutant(
        broken=skips_read_index_on_fast_path,
        area=AREA,
        rule="a fast-path read waits for its read index",
        scenario=PointReader(Whole(Plan(seconds=3))),
        checker="linearizability",
        first=1,
        within=5,
        quick=False,
    ),
    Mutant(
        broken=ignores_intents_on_fast_path,
        area=AREA,
        rule="a fast-path read falls back if there are intents",
        scenario=PointReader(Everywhere(read_what_is_being_resolved)),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=exposes_stale_raft_state,
        area=AREA,
        rule="a round's response reflects every flushed replica",
        scenario=Whole(Plan(seconds=1, bank_clients=0, chaos=False)),
        checker="own tables",
        within=1,
        quick=False,
    ),
    Mutant(
        broken=counts_servers_instead_of_replicas,
        area=AREA,
        rule="quorums count replicas, never servers",
        scenario=Everywhere(read_where_a_voter_has_left, LONG_TERMS, nodes=5),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=acknowledges_writes_above_a_pending_snapshot,
        area=AREA,
        rule="a write above a snapshot is acknowledged after it",
        scenario=Everywhere(write_above_a_snapshot),
        checker="schedule",
        within=1,
    ),
    Mutant(
        broken=exposes_held_writes,
        area=AREA,
        rule="a read of a held write is held too",
        scenario=Everywhere(read_above_a_snapshot),
        checker="schedule",
        within=1,
    ),
    Mutant(
        broken=ignores_expired_holds,
        area=AREA,
        rule="a snapshot is valid only if every hold lasted",
        scenario=Everywhere(dawdle_with_a_snapshot),
        checker="schedule",
        within=1,
    ),
    Mutant(
        broken=ignores_leader_changes_in_a_round,
        area=AREA,
        rule="a snapshot is valid only if no leader has changed",
        scenario=Everywhere(change_leaders_under_a_snapshot, TWO_PARTITIONS, nodes=5),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=streams_an_unverified_snapshot,
        area=AREA,
        rule="no row of a streamed result leaves before its snapshot is verified",
        scenario=Everywhere(change_leaders_under_a_stream, TWO_PARTITIONS, nodes=5),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=skips_verification_when_idle,
        area=AREA,
        rule="a round without holds needs unchanged logs",
        scenario=Everywhere(end_the_quiet_under_a_snapshot, TWO_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=reads_behind_a_snapshot,
        area=AREA,
        rule="a read covers what its leader promised to a snapshot",
        scenario=Everywhere(read_what_was_promised, IDLE),
        checker="schedule",
        within=1,
    ),
    Mutant(
        broken=reads_behind_a_snapshot_under_load,
        area=AREA,
        rule="reads stay linearizable beside snapshots under load",
        scenario=partial(run_strict, walkers=4, glances=1.0, seconds=2.0),
        checker="strict",
        first=20,
        quick=False,
    ),
    Mutant(
        broken=misses_intents_resolved_during_a_read,
        area=AREA,
        rule="a strong read sees intents that are resolved while it runs",
        scenario=Everywhere(resolve_during_a_read, FIVE_PARTITIONS),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=acknowledges_held_writes_under_load,
        area=AREA,
        rule="snapshots respect the real-time order of writes under load",
        scenario=run_strict,
        checker="strict",
        message="a cycle",
        first=13,
        within=40,
        quick=False,
    ),
    Mutant(
        broken=expires_holds_silently,
        area=AREA,
        rule="holds last until their snapshot is taken, under load",
        scenario=run_strict,
        checker="strict",
        message="a cycle",
        first=13,
        within=40,
        quick=False,
    ),
]
