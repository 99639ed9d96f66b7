"""Tests of Raft snapshot transfer under heavy writes, crashes of either side and corruption."""

import asyncio
from dataclasses import replace
from functools import partial

import pytest

from cluster_core.common.config import ReplicationConfig
from cluster_core.common.types import NodeId
from cluster_core.errors import StorageFailed, StorageFull
from cluster_core.replication.snapshots import SNAPSHOT, receiver, sender
from cluster_core.server.lifecycle import Lifecycle
from cluster_core.storage import MemoryEngine, memory
from tests.simulation.schedules.steps import set_links, settle
from tests.simulation.schedules.transfers import (
    CONFIG,
    STAGES,
    Trial,
    crash_the_receiver,
    damage_a_chunk,
    play_trial,
    write_more_than_a_log_keeps,
)

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def test_one_snapshot_is_enough_however_fast_writes_are() -> None:
    play_trial(1, write_more_than_a_log_keeps)


@pytest.mark.parametrize("stage", STAGES)
def test_a_crash_of_the_receiver_leaves_the_old_replica_or_the_new_one(stage: str) -> None:
    play_trial(2, partial(crash_the_receiver, stage))


@pytest.mark.parametrize("stage", STAGES)
def test_a_crash_of_the_sender_costs_another_snapshot_at_most(stage: str) -> None:
    async def scenario(trial: Trial) -> None:
        trial.away.start()
        await trial.world.until(lambda: STAGES[stage](trial), 20, stage, every=0.000_5)
        leader = trial.leader
        await leader.crash()
        await asyncio.sleep(0.5)
        await settle(trial.world)
        await trial.comes_level()

    play_trial(3, scenario)


def test_an_isolated_and_reelected_leader_restarts_the_transfer() -> None:
    """The first attempt is still waiting for a response, and fails during the second."""

    async def scenario(trial: Trial) -> None:
        trial.away.start()
        await trial.world.until(lambda: trial.staged() > 5, 10, "some chunks", every=0.001)
        leader = trial.leader
        others = [node for node in trial.world.nodes if node is not leader]
        set_links(trial.world, leader, *others, cut=True)
        await asyncio.sleep(1.5)
        trial.world.network.heal_all()
        await trial.world.until(lambda: trial.installed() > 0, 20, "it is taken in", every=0.01)
        assert trial.leader is leader
        await trial.comes_level()

    slow = replace(CONFIG, replication=ReplicationConfig(snapshot_chunk_bytes=500))
    play_trial(1, scenario, slow)


def test_a_replica_survives_a_power_cut_during_snapshot_installation() -> None:
    async def scenario(trial: Trial) -> None:
        trial.away.start()
        await trial.world.until(trial.replaced, 20, "half replaced", every=0.000_5)
        for node in trial.world.nodes:
            await node.crash()
        await settle(trial.world)
        await trial.comes_level()

    play_trial(4, scenario)


def test_a_chunk_damaged_in_transit_is_rejected() -> None:
    play_trial(5, damage_a_chunk)


def test_an_undecodable_receiver_response_ends_one_attempt(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    garbled: list[str] = []
    on_call = Lifecycle.on_call

    async def garble_one(
        self: Lifecycle, method: str, body: bytes, *, certified: NodeId | None = None
    ) -> bytes:
        answer = await on_call(self, method, body, certified=certified)
        if method != SNAPSHOT or garbled:
            return answer
        garbled.append(self.node_id)
        return b"\xc1"

    async def scenario(trial: Trial) -> None:
        trial.away.start()
        await trial.comes_level()
        assert garbled == [trial.away.name]

    monkeypatch.setattr(Lifecycle, "on_call", garble_one)
    play_trial(1, scenario)


def count_ingestions(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    sizes, ingest = [], MemoryEngine._ingest
    monkeypatch.setattr(
        MemoryEngine, "_ingest", lambda self, table: sizes.append(len(table)) or ingest(self, table)
    )
    return sizes


async def catch_up(trial: Trial) -> None:
    trial.away.start()
    await trial.comes_level()
    assert trial.installed() == 1


@pytest.mark.full
@pytest.mark.parametrize("obstacle", ["format", "worker"])
def test_pairs_are_sent_where_sst_files_cannot_be(monkeypatch, obstacle: str) -> None:
    async def fail(_spool) -> None:
        raise StorageFailed("the worker has failed")

    if obstacle == "format":
        own = property(lambda self: str(id(self._engine)))
        monkeypatch.setattr(memory._MemoryExchange, "format", own)
    else:
        monkeypatch.setattr(memory._MemorySpool, "convert", fail)
    ingested = count_ingestions(monkeypatch)
    play_trial(1, catch_up)
    assert not ingested


@pytest.mark.full
def test_a_transfer_outlasts_a_slow_conversion(monkeypatch) -> None:
    delays = iter([3.5])
    monkeypatch.setattr(memory._MemorySpool, "convert", lambda _: asyncio.sleep(next(delays, 0)))
    monkeypatch.setattr(receiver, "IDLE_S", 1.0)
    monkeypatch.setattr(sender, "PACED_S_MAX", 0.3)
    ingested = count_ingestions(monkeypatch)

    async def scenario(trial: Trial) -> None:
        await catch_up(trial)
        assert trial.frozen() == 1

    play_trial(1, scenario)
    assert len(ingested) > 1


@pytest.mark.full
def test_an_installation_resumes_after_the_disk_was_full() -> None:
    async def scenario(trial: Trial) -> None:
        trial.away.start()
        await trial.world.until(trial.replaced, 20, "half replaced", every=0.000_5)
        trial.away.disk.fail_writes = StorageFull
        await asyncio.sleep(0.5)
        assert not trial.installed()
        trial.away.disk.fail_writes = None
        await trial.comes_level()

    play_trial(4, scenario)
