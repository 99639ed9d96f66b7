"""Mutants of Raft snapshot transfer."""

import asyncio
from functools import partial

import pytest

from cluster_core.common.ports import DATA, Batch
from cluster_core.errors import Conflict
from cluster_core.raft.peers import Peers
from cluster_core.raft.progress import ProgressState
from cluster_core.replication.snapshots import Receiver, receiver, staging
from cluster_core.replication.snapshots.messages import Chunk, Position
from cluster_core.replication.snapshots.staging import Staging
from cluster_core.storage import keys
from tests.simulation.mutants.hunt import Mutant
from tests.simulation.schedules.transfers import (
    crash_the_receiver,
    damage_a_chunk,
    play_trial,
    write_more_than_a_log_keeps,
)

__all__ = ["MUTANTS"]

AREA = "Raft snapshots"


def replaces_without_a_marker(patch: pytest.MonkeyPatch) -> None:
    """A replica's data is deleted without the marker that resumes the replacement."""

    async def unmarked(self: Staging, prefix: bytes, keeps_log: bool) -> None:
        batch: Batch = self._engine.batch()
        batch.delete_range(DATA, prefix, keys.after(prefix))
        self._write(batch)
        await self._synced()

    patch.setattr(Staging, "_begin_replacing", unmarked)


def ingests_before_the_marker_is_durable(patch: pytest.MonkeyPatch) -> None:
    """The marker is written, but the first SST file does not wait for its sync."""
    begin = Staging._begin_replacing

    async def unsynced(self: Staging, prefix: bytes, keeps_log: bool) -> None:
        synced, self._synced = self._synced, partial(asyncio.sleep, 0)
        await begin(self, prefix, keeps_log)
        self._synced = synced

    patch.setattr(Staging, "_begin_replacing", unsynced)


def installs_an_unverified_snapshot(patch: pytest.MonkeyPatch) -> None:
    """Neither the chunks nor the whole snapshot are verified."""

    async def whatever(self: Staging, chunks: int, digest: bytes) -> bool:
        return True

    patch.setattr(receiver, "is_intact", lambda pairs, checksum: True)
    patch.setattr(staging, "is_intact", lambda pairs, checksum: True)
    patch.setattr(Staging, "verify", whatever)


def truncates_during_a_transfer(patch: pytest.MonkeyPatch) -> None:
    """The leader truncates entries that the receiver of a snapshot will need."""

    def forgetful(self: Peers, index: int, *, spare_followers: bool) -> int:
        for peer in self.others:
            if peer.state is not ProgressState.SNAPSHOT and spare_followers and peer.is_live:
                index = min(index, peer.match)
        return index

    patch.setattr(Peers, "needed_from", forgetful)


def acknowledges_unsynced_chunks(patch: pytest.MonkeyPatch) -> None:
    """The sender discards chunks that the receiver then loses in a crash."""

    async def hasty(self: Receiver, transfer: receiver._Transfer, chunk: Chunk) -> Position:
        if chunk.number > transfer.staging.next:
            raise Conflict("a part of the snapshot is missing")
        if chunk.number == transfer.staging.next:
            transfer.staging.add(chunk.checksum, chunk.pairs)
        return Position(chunk.number + 1)

    patch.setattr(Receiver, "_add", hasty)


MUTANTS = [
    Mutant(
        broken=replaces_without_a_marker,
        area=AREA,
        rule="a crash during a replacement leaves no partial replica",
        scenario=partial(play_trial, scenario=partial(crash_the_receiver, "half-replaced")),
        checker="marked ingestion",
        first=2,
        within=5,
        quick=False,
    ),
    Mutant(
        broken=ingests_before_the_marker_is_durable,
        area=AREA,
        rule="an SST file of a snapshot is ingested after the marker is durable",
        scenario=partial(play_trial, scenario=partial(crash_the_receiver, "half-replaced")),
        checker="marked ingestion",
        first=2,
        within=5,
        quick=False,
    ),
    Mutant(
        broken=installs_an_unverified_snapshot,
        area=AREA,
        rule="a snapshot is verified before it is installed",
        scenario=partial(play_trial, scenario=damage_a_chunk),
        checker="schedule",
        first=5,
        within=5,
        quick=False,
    ),
    Mutant(
        broken=truncates_during_a_transfer,
        area=AREA,
        rule="the log keeps the entries that follow a snapshot in flight",
        scenario=partial(play_trial, scenario=write_more_than_a_log_keeps),
        checker="schedule",
        first=1,
        within=5,
        quick=False,
    ),
    Mutant(
        broken=acknowledges_unsynced_chunks,
        area=AREA,
        rule="a chunk is acknowledged when it is durable",
        scenario=partial(play_trial, scenario=partial(crash_the_receiver, "some-chunks")),
        checker="schedule",
        first=4,
        within=5,
        quick=False,
    ),
]
