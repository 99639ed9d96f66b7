"""Schedules for explicit transactions that start on a closed snapshot, or queue for an entity.

A statement's rows must be current when it responds, even if its transaction never commits.
"""

import asyncio
from contextlib import suppress

from cluster_core.errors import AlreadyExists, Conflict, RetryError
from cluster_core.graph.model.cid import cid_text
from cluster_core.txn.resolution import IntentResolver
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.schedules.speculation import CLOSED_S
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    at_three_leaders,
    held,
    leading,
    set_links,
    update,
    write,
)

__all__ = [
    "continue_after_a_change",
    "continue_past_a_change",
    "count_from_all_servers",
    "duplicate_a_new_key",
    "roll_back_at_a_deposed_leader",
    "roll_back_behind_an_intent",
    "roll_back_right_after_a_write",
]

COPY = """MATCH (x), (own) WHERE elementId(x) = $x AND elementId(own) = $own
    SET own.copy = [x.n, rand()] RETURN x.n"""
INCREMENT = "MATCH (x) WHERE elementId(x) = $x SET x.n = x.n + 1 RETURN x.n"
READ = "MATCH (x) WHERE elementId(x) = $x RETURN x.n"


class Session:
    """An explicit transaction at ``node``. Vertices are passed by their digests."""

    def __init__(self, node, **options):
        self._node, self._options, self._transaction = node, options, None

    async def run(self, text, **given):
        given = {name: cid_text(v) if type(v) is bytes else v for name, v in given.items()}

        async def run(cluster):
            self._transaction = self._transaction or cluster.begin_cypher(**self._options)
            return (await self._transaction.run(text, given)).rows

        return await self._node.ask(run)

    async def commit(self):
        return await self._node.ask(lambda _: self._transaction.commit())

    async def rollback(self):
        async def rollback(_):
            self._transaction.rollback()

        await self._node.ask(rollback)


async def rolled_back(node, text, **given):
    session = Session(node, eager_constraints=True)
    rows = await session.run(text, **given)
    await session.rollback()
    return rows


async def prepared(world):
    """Return the watch, and for each server itself and a vertex that it leads.

    Each has run ``COPY`` once, so that it speculates on the next run.
    """
    watch, vertices = Watch(world), await at_home(world)
    led = [(node, vertices[group]) for group, node in at_three_leaders(world, vertices).items()]
    for node, own in led:
        await rolled_back(node, COPY, x=own, own=own)
    await asyncio.sleep(CLOSED_S)
    return watch, led


async def roll_back_right_after_a_write(world):
    watch, ((node, own), (other, x), _) = await prepared(world)
    await update(other, x, n=1)
    assert await rolled_back(node, COPY, x=x, own=own) == [[1]]
    await at_rest(world, watch, History())


async def roll_back_behind_an_intent(world):
    """The write of ``x`` is acknowledged, but is still an intent when the statement starts."""
    watch, ((node, own), (_, x), (home, first)) = await prepared(world)
    with held(IntentResolver, "resolve"):
        await write(home, first, x)
        running = asyncio.ensure_future(rolled_back(node, COPY, x=x, own=own))
        await asyncio.sleep(0.1)
    assert await running == [[1]]
    await at_rest(world, watch, History())


async def roll_back_at_a_deposed_leader(world):
    """The server is cut off, and does not know yet that its partition has a new leader."""
    watch, ((node, own), (other, _), (third, _)) = await prepared(world)
    group = next(group for group in range(1, 5) if leading(world, group)[0] is node)
    replica = other.cluster.node.host.replicas[group]
    world.network.relays = False
    for peer in other, third:
        world.network.cut(node.address, peer.address, hold=True)
        world.network.cut(peer.address, node.address, hold=True)

    async def depose(cluster):
        cluster.node.host.on_peer_down(node.name)

    await asyncio.gather(other.ask(depose), third.ask(depose))
    await world.until(lambda: replica.leader not in (None, node.name), 0.4, "a new leader", 0.001)
    await update(other, own, n=1)
    running = asyncio.ensure_future(rolled_back(node, COPY, x=own, own=own))
    await asyncio.sleep(0.5)
    set_links(world, node, other, third, cut=False)
    with suppress(RetryError):
        assert await running == [[1]]
    await at_rest(world, watch, History())


async def continue_past_a_change(world):
    """A second statement sees a write that was acknowledged before the transaction began."""
    watch, ((node, own), (_, x), (other, y)) = await prepared(world)
    await update(other, y, n=1)
    session = Session(node)
    await session.run(COPY, x=x, own=own)
    assert await session.run(READ, x=y) == [[1]]
    await session.commit()
    await at_rest(world, watch, History())


async def continue_after_a_change(world):
    """Two vertices change together between two statements that read one each."""
    watch, ((node, own), (other, x), (_, y)) = await prepared(world)
    session = Session(node)
    before = await session.run(COPY, x=x, own=own)
    await write(other, x, y)
    with suppress(Conflict):
        assert await session.run(READ, x=y) == before
        await session.rollback()
    await at_rest(world, watch, History())


async def duplicate_a_new_key(world):
    """The statement itself reports a duplicate, even of a key or a constraint that is new."""
    watch, ((node, _), (other, _), _) = await prepared(world)
    create = "CREATE (:Person {key: $key})"

    async def is_refused(key):
        await other.ask(lambda cluster: cluster.execute_cypher(create, {"key": key}))
        outcomes = await asyncio.gather(rolled_back(node, create, key=key), return_exceptions=True)
        return isinstance(outcomes[0], AlreadyExists)

    constraint = "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.key IS UNIQUE"
    for key in 1, 2:
        await rolled_back(node, create, key=0)
        await rolled_back(node, create, key=0)
        if key == 1:
            await node.ask(lambda cluster: cluster.execute_cypher(constraint))
        assert await is_refused(key)
        await asyncio.sleep(CLOSED_S)
    await at_rest(world, watch, History())


async def count_from_all_servers(world):
    """Nine clients increment one counter. None gets a conflict, and each value is returned once."""
    watch, ((_, x), *_) = await prepared(world)

    async def count(node):
        values = []
        for _ in range(5):
            session = Session(node)
            values += (await session.run(INCREMENT, x=x))[0]
            await session.commit()
        return values

    counted = await asyncio.gather(*(count(node) for node in 3 * world.nodes))
    assert sorted(value for values in counted for value in values) == list(range(1, 46))
    await at_rest(world, watch, History())
