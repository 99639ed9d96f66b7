"""Mutation tests of Raft snapshot transfer, using ``schedules/transfers.py``."""

from __future__ import annotations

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
from tests.simulation.harness.broken import BROKEN_RUNS, assert_found
from tests.simulation.schedules.transfers import (
    crash_the_receiver,
    damage_a_chunk,
    play_trial,
    write_more_than_a_log_keeps,
)

pytestmark = [*BROKEN_RUNS]


@pytest.mark.slow
def test_a_replica_replacement_without_its_marker_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def unmarked(self: Staging, prefix: bytes, keeps_log: bool) -> None:
        batch: Batch = self._engine.batch()
        batch.delete_range(DATA, prefix, keys.after(prefix))
        self._write(batch)

    monkeypatch.setattr(Staging, "_begin_replacing", unmarked)
    assert_found(2, lambda seed: play_trial(seed, partial(crash_the_receiver, "half-replaced")))


@pytest.mark.slow
def test_an_unverified_snapshot_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    async def whatever(self: Staging, chunks: int, digest: bytes) -> bool:
        return True

    monkeypatch.setattr(receiver, "is_intact", lambda pairs, checksum: True)
    monkeypatch.setattr(staging, "is_intact", lambda pairs, checksum: True)
    monkeypatch.setattr(Staging, "verify", whatever)
    assert_found(5, lambda seed: play_trial(seed, damage_a_chunk))


@pytest.mark.slow
def test_log_truncation_during_a_transfer_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def forgetful(self: Peers, index: int, *, spare_followers: bool) -> int:
        for peer in self.others:
            if peer.state is not ProgressState.SNAPSHOT and spare_followers and peer.is_live:
                index = min(index, peer.match)
        return index

    monkeypatch.setattr(Peers, "needed_from", forgetful)
    assert_found(1, lambda seed: play_trial(seed, write_more_than_a_log_keeps))


@pytest.mark.slow
def test_acknowledging_chunks_before_they_are_durable_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The sender discards chunks that the receiver then loses in a crash."""

    async def hasty(self: Receiver, transfer: receiver._Transfer, chunk: Chunk) -> Position:
        if chunk.number > transfer.staging.next:
            raise Conflict("a part of the snapshot is missing")
        if chunk.number == transfer.staging.next:
            transfer.staging.add(chunk.checksum, chunk.pairs)
        return Position(chunk.number + 1)

    monkeypatch.setattr(Receiver, "_add", hasty)
    assert_found(2, lambda seed: play_trial(seed, partial(crash_the_receiver, "some-chunks")))
