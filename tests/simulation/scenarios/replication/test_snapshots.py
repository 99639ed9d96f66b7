"""Tests of Raft snapshot transfer under heavy writes, crashes of either side and corruption."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial

import pytest

from cluster_core.common.config import ReplicationConfig
from cluster_core.common.types import NodeId
from cluster_core.replication.snapshots import SNAPSHOT
from cluster_core.server.lifecycle import Lifecycle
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
