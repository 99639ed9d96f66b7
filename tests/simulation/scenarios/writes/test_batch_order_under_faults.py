"""Tests that a batch's pipelined and repeated updates of one entity survive random faults."""

import asyncio
from contextlib import suppress
from itertools import count
from random import Random

import pytest

from cluster_core.errors import KotobaError, OutcomeUnknown
from cluster_core.graph.requests.operations import OperationResult
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import play
from tests.simulation.scenarios.writes.test_batch_order import (
    batch,
    merge,
    merge_edge,
    update_by_key,
    with_emails,
)
from tests.simulation.schedules.progress import cypher

pytestmark = [pytest.mark.simulation, pytest.mark.slow, pytest.mark.full]

FAULTS = (
    *("crash", "pause", "isolate", "cut_one_way", "lose_frames", "break_streams"),
    *("transfer_leaderships", "depose_leaders", "slow_disk"),
)
ENTITIES = "MATCH (a)-[r:KNOWS]->(b)"
EDGE = 0
"""The other entities are the users 1 and 2."""


def assignment(chance, entity, name, value):
    """One value also changes a unique key, which takes another partition."""
    if entity == EDGE:
        return merge_edge({name: value})
    unique = {"email": f"{entity}@example.org"} if value == 9 else {}
    return chance.choice((merge, update_by_key))(entity, {name: value, **unique})


def check(values, outcomes, stored):
    """Successes are in order, and only a later unknown outcome may have overwritten the last.

    The first outcome alone may be unknown before a success: a merge begins as a creation, which
    overwrites nothing however late it arrives.
    """
    succeeded = [n for n, outcome in enumerate(outcomes) if isinstance(outcome, OperationResult)]
    unknown = [n for n, outcome in enumerate(outcomes) if isinstance(outcome, OutcomeUnknown)]
    first, last = int(0 in unknown), max(succeeded, default=-1)
    assert sorted(succeeded, key=lambda n: outcomes[n].timestamp) == [*range(first, last + 1)]
    acknowledged = values[last] if succeeded else None
    assert stored in {acknowledged, *(values[n] for n in unknown if n > last)}


@pytest.mark.parametrize("seed", range(6))
def test_the_last_acknowledged_value_of_a_batch_is_stored(seed):
    chance, numbers, answered = Random(seed), count(), []

    async def send_batch(server):
        entity, name = chance.randrange(3), f"batch{next(numbers)}"
        values = [value for value in range(14) for _ in range(chance.choice((1, 1, 1, 4)))]
        operations = [assignment(chance, entity, name, value) for value in values]
        key = name if chance.random() < 0.2 else None
        outcomes = await batch(server, operations, timeout_ms=1500, idempotency_key=key)
        answered.append((entity, name, values, list(outcomes)))

    async def interfere(server):
        await cypher(server, f"{ENTITIES} SET r.x = rand(), a.x = rand(), b.x = rand()")

    async def scenario(world):
        async def client(act):
            while world.loop.time() < until:
                await asyncio.sleep(chance.random() / 2)
                if (server := chance.choice(world.nodes)).alive:
                    with suppress(KotobaError, ProcessDied):
                        await act(server)

        await with_emails(world)
        await batch(world.nodes[0], [merge_edge({})])
        chaos, until = Chaos(world, pace=0.5, only=FAULTS), world.loop.time() + 7
        await asyncio.gather(chaos.run(until), *map(client, (send_batch, send_batch, interfere)))
        await chaos.end()
        await world.until_ready()
        await asyncio.sleep(6)  # for the commits whose outcome was unknown
        read = f"{ENTITIES} RETURN properties(r), properties(a), properties(b)"
        (stored,) = await cypher(world.nodes[0], read)
        assert answered
        for entity, name, values, outcomes in answered:
            check(values, outcomes, stored[entity].get(name))

    play(seed, scenario)
