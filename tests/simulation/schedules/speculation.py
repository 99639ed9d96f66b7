"""Schedules for speculative writes: a statement starts right after a write that it must see.

The closed snapshot still has the old value of ``x.n``, with which the statement would end in
another way.
"""

import asyncio

from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import UpdateNode
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    at_three_leaders,
    execute,
    one_in_each_partition,
)

__all__ = [
    "speculate_into_a_constraint",
    "speculate_into_an_error",
    "speculate_on_a_changed_value",
    "speculate_without_a_match",
]

CLOSED_S = 0.6
"""Long enough for a write to enter the closed snapshot."""
_CONSTRAINT = "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.key IS UNIQUE"
_BOTH = "MATCH (x), (own) WHERE elementId(x) = $x AND elementId(own) = $own"


async def _after_a_change(world, text, *, usual, stale, current):
    """Run ``text`` once with ``x.n = usual``, then right after ``x.n`` went from ``stale`` to
    ``current``. Return the outcomes: rows, or an error. Each server has a turn.
    """
    watch, outcomes = Watch(world), []
    await at_home(world)
    await world.nodes[0].ask(lambda cluster: cluster.execute_cypher(_CONSTRAINT))
    vertices = await one_in_each_partition(world)
    leaders = list(at_three_leaders(world, vertices).items())
    for turn, (home, node) in enumerate(leaders):
        group, _ = leaders[turn - 1]
        given = {"own": cid_text(vertices[home]), "x": cid_text(vertices[group]), "turn": turn}

        async def run(cluster, given=given):
            return (await cluster.execute_cypher(f"{_BOTH} {text}", given)).rows

        await execute(node, UpdateNode(vertices[group], {"n": usual}))
        await node.ask(run)
        await execute(node, UpdateNode(vertices[group], {"n": stale}))
        await asyncio.sleep(CLOSED_S)
        await execute(node, UpdateNode(vertices[group], {"n": current}))
        outcomes += await asyncio.gather(node.ask(run), return_exceptions=True)
    await at_rest(world, watch, History())
    return outcomes


async def speculate_on_a_changed_value(world):
    text = "SET own.copy = x.n RETURN own.copy"
    outcomes = await _after_a_change(world, text, usual=1, stale=2, current=3)
    assert outcomes == [[[3]]] * 3, outcomes


async def speculate_without_a_match(world):
    text = "AND x.n > 0 SET own.copy = x.n RETURN own.copy"
    outcomes = await _after_a_change(world, text, usual=1, stale=0, current=2)
    assert outcomes == [[[2]]] * 3, outcomes


async def speculate_into_an_error(world):
    text = "SET own.share = 6 / x.n RETURN own.share"
    outcomes = await _after_a_change(world, text, usual=1, stale=0, current=2)
    assert outcomes == [[[3]]] * 3, outcomes


async def speculate_into_a_constraint(world):
    """The stale value gives two nodes one key, which the home refuses before any validation."""
    text = """CREATE (:Person {key: [$turn, x.n, x.n]}), (:Person {key: [$turn, x.n, 0]})
        RETURN x.n"""
    outcomes = await _after_a_change(world, text, usual=1, stale=0, current=2)
    assert outcomes == [[[2]]] * 3, outcomes
