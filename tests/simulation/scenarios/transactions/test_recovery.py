"""Tests of transaction recovery: prompt if the coordinator is dead, never if it is only busy."""

import asyncio
from typing import Any

import pytest

from cluster_core.storage import keys
from cluster_core.txn.recovery import Recovery
from cluster_core.txn.resolution import IntentResolver
from tests.held import hold_back
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.steps import (
    FIVE_PARTITIONS,
    at_home,
    at_three_leaders,
    read,
    replica_of,
    write,
)

pytestmark = pytest.mark.simulation

BUSY_S = 4.0


def settle_when_told(monkeypatch: pytest.MonkeyPatch) -> asyncio.Event:
    """Block intent resolution on all servers, as under heavy load, until the event is set."""
    return hold_back(monkeypatch, IntentResolver, "_finish")


def count_recoveries(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    recovered: list[bytes] = []
    recover = Recovery._recover_intent

    async def noted(self: Recovery, replica: Any, intent: Any) -> None:
        recovered.append(intent.transaction)
        await recover(self, replica, intent)

    monkeypatch.setattr(Recovery, "_recover_intent", noted)
    return recovered


def left(nodes: list[SimNode], table: bytes) -> int:
    replicas = [one for node in nodes for one in node.cluster.node.host.replicas.values()]
    return sum(len(replica.table(table)) for replica in replicas)


def test_a_transaction_with_a_live_coordinator_is_not_recovered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Recovery would repeat the work, and leave an ABORTED record if it came after the end."""

    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        (_, home), (group, other), _ = at_three_leaders(world, vertices).items()
        written = list(vertices.values())
        recovered = count_recoveries(monkeypatch)
        told = settle_when_told(monkeypatch)
        await write(home, *written)
        await asyncio.sleep(BUSY_S)
        assert replica_of(other, group).intents, "nobody has resolved it"
        assert not recovered
        told.set()
        await world.until(lambda: not left(world.nodes, keys.INTENT), 1, "resolved")
        assert await read(other, *written) == [1] * len(written)
        await world.until(lambda: not left(world.nodes, keys.RECORD), 2, "no record is left")

    play(1, scenario, config=FIVE_PARTITIONS)


def test_transactions_of_a_dead_server_are_recovered_within_two_seconds(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        (_, home), (_, other), _ = at_three_leaders(world, vertices).items()
        written = list(vertices.values())
        told = settle_when_told(monkeypatch)
        await write(home, *written)
        await home.crash()
        told.set()
        rest = [node for node in world.nodes if node is not home]
        await world.until(lambda: not left(rest, keys.INTENT), 2, "resolved")
        assert await read(other, *written) == [1] * len(written)

    play(1, scenario, config=FIVE_PARTITIONS)
