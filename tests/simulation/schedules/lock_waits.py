"""Schedules for transactions that wait for each other's locks."""

import asyncio
from dataclasses import replace

from cluster_core.errors import Conflict, KotobaError
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.requests.operations import UpdateNode
from cluster_core.txn.claims.claimant import IDLE_S
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SIM_CONFIG
from tests.simulation.schedules.open_transactions import INCREMENT, READ, Session, prepared
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import at_rest, hand_over, leading, read, transact, update

YIELD = replace(SIM_CONFIG, limits=replace(SIM_CONFIG.limits, lock_waits="yield"))
TWO_SLOTS = replace(SIM_CONFIG, limits=replace(SIM_CONFIG.limits, inflight_reads_max=2))
FOUR_WRITES = replace(SIM_CONFIG, limits=replace(SIM_CONFIG.limits, inflight_requests_max=4))

LOCK = "MATCH (x) WHERE elementId(x) = $x SET x._lock = true REMOVE x._lock"


async def waiting(work, seconds=0.5):
    """Start ``work``, and return its task once it has been waiting for so long."""
    task = asyncio.ensure_future(work)
    await asyncio.sleep(seconds)
    assert not task.done(), f"it did not wait: {task.exception() or task.result()!r}"
    return task


async def outcome_of(work):
    try:
        return await work
    except KotobaError as error:
        return error


async def move_leader_of(world, old, new):
    for group in range(1, world.config.partition_count + 1):
        if leading(world, group)[0] is old:
            await hand_over(world, group, new)


async def transaction(node, *statements, **options):
    """Run statements, each a text and a vertex, and commit. Return the rows of the last."""
    session = Session(node, **options)
    rows = [await session.run(text, x=x) for text, x in statements]
    await session.commit()
    return rows[-1]


async def lock_one_node_to_change_another(world):
    """The lock is free again when the second transaction asks, but its snapshot is older."""
    watch, ((node, gate), (other, x), (_, y)) = await prepared(world)
    late = Session(node)
    await late.run(READ, x=y)
    await transaction(other, (LOCK, gate), (INCREMENT, x))
    await late.run(LOCK, x=gate)
    assert await late.run(READ, x=x) == [[1]], "the holder misses its predecessor's write"
    await late.commit()
    await at_rest(world, watch, History())


async def serve_the_oldest_first(world):
    watch, ((node, x), (other, y), (third, _)) = await prepared(world)
    old, holder = Session(node), Session(other)
    await old.run(LOCK, x=y)
    await holder.run(INCREMENT, x=x)
    young = await waiting(transaction(third, (INCREMENT, x)))
    incremented = await waiting(old.run(INCREMENT, x=x))
    await holder.commit()
    assert await incremented == [[2]], "a younger waiter went first"
    await old.commit()
    assert await young == [[3]]
    await at_rest(world, watch, History())


async def read_beside_a_blocked_transaction(world):
    """A transaction of operations is prepared in one partition, and blocked in another."""
    watch, ((node, home), (other, x), (_, y)) = await prepared(world)
    holder = Session(other)
    await holder.run(LOCK, x=x)
    updates = (UpdateNode(digest, {"n": 1}) for digest in (home, x, y))
    blocked = await waiting(transact(node, *updates), 0.2)
    began = world.loop.time()
    assert await read(other, home, x, y) == [0, 0, 0]
    assert world.loop.time() - began < 0.1, "a read waits"
    await holder.commit()
    await blocked
    await at_rest(world, watch, History())


async def read_beside_many_waiters(world):
    """Needs ``TWO_SLOTS``."""
    watch, ((node, x), *_) = await prepared(world)
    holder, waiters = Session(node), []
    await holder.run(INCREMENT, x=x)
    for _ in range(6):
        waiters.append(asyncio.ensure_future(outcome_of(transaction(node, (INCREMENT, x)))))
        await asyncio.sleep(0.1)
    assert await outcome_of(cypher(node, "RETURN 1")) == [[1]], "waiters have taken all slots"
    await holder.commit()
    assert await asyncio.gather(*waiters) == [[[n]] for n in range(2, 8)]
    await at_rest(world, watch, History())


async def wait_in_a_chain(world):
    """Each of three transactions waits for the one before. That is no deadlock."""
    watch, ((node, x), (other, y), (third, z)) = await prepared(world)
    first, second, last = Session(node), Session(other), Session(third)
    for session, own in (first, x), (second, y), (last, z):
        await session.run(INCREMENT, x=own)
    middle = await waiting(second.run(INCREMENT, x=x))
    end = await waiting(last.run(INCREMENT, x=y), 2)
    for session, statement in (first, middle), (second, end):
        await session.commit()
        assert await statement == [[2]]
    await last.commit()
    await at_rest(world, watch, History())


async def lock_in_a_ring(world):
    """Each of three transactions wants the next one's node. Return the outcomes, oldest first."""
    watch, led = await prepared(world)
    add = "MATCH (x) WHERE elementId(x) = $x SET x.n = x.n + 1"
    sessions = [Session(node) for node, _ in led]
    for session, (_, own) in zip(sessions, led, strict=True):
        await session.run(add, x=own)
        await asyncio.sleep(0.3)  # for their ages to differ

    async def finish(session, wanted):
        await session.run(add, x=wanted)
        await session.commit()

    began, wanted = world.loop.time(), [x for _, x in (*led[1:], led[0])]
    outcomes = await asyncio.gather(*map(outcome_of, map(finish, sessions, wanted)))
    assert world.loop.time() - began < 1, "the deadlock was not found"
    assert sum(await read(led[0][0], *wanted)) == 2 * outcomes.count(None)
    await at_rest(world, watch, History())
    return outcomes


async def outlive_a_holder(world):
    """The holder's server dies."""
    watch, ((node, x), (other, _), (third, _)) = await prepared(world)
    await Session(other).run(INCREMENT, x=x)
    waiter = await waiting(outcome_of(transaction(third, (INCREMENT, x), timeout_ms=10_000)))
    await other.crash()
    assert await waiter == [[1]], "a dead server keeps its lock"
    assert await read(node, x) == [1]
    await at_rest(world, watch, History())


async def pass_an_idle_holder(world):
    """Needs ``YIELD``. A client commits its second session first. Return the first's outcome."""
    watch, ((node, _), (other, x), _) = await prepared(world)
    idle, began = Session(node), world.loop.time()
    await idle.run(INCREMENT, x=x)
    assert await outcome_of(transaction(other, (INCREMENT, x))) == [[1]]
    assert IDLE_S < world.loop.time() - began < IDLE_S + 0.5, (
        "the idle holder is not passed in time"
    )
    refusal = await outcome_of(idle.commit())
    assert await read(node, x) == [1 if isinstance(refusal, Conflict) else 2], "an update is lost"
    await at_rest(world, watch, History())
    return refusal


async def pass_a_busy_holder(world):
    """Needs ``YIELD``. An operation has five seconds, and the holder never pauses for long."""
    watch, ((node, _), (other, x), _) = await prepared(world)
    busy = Session(node)
    await busy.run(LOCK, x=x)
    began, written = world.loop.time(), asyncio.ensure_future(outcome_of(update(other, x, n=1)))
    while not written.done():
        await busy.run("RETURN 1")
        await asyncio.sleep(0.1)
    assert not isinstance(written.result(), KotobaError), "the write fails"
    assert 2.5 < world.loop.time() - began < 3
    await busy.commit()
    await at_rest(world, watch, History())


async def alternate_two_sessions(world, **options):
    """Needs ``YIELD``. A client changes each of many nodes in a transaction, then outside it."""
    watch, ((node, _), (other, _), _) = await prepared(world)
    made = await cypher(node, "UNWIND range(1, 30) AS i CREATE (r) RETURN elementId(r)")
    outer, began = Session(node, **options), world.loop.time()
    for (x,) in made:
        await outer.run("MATCH (x) WHERE elementId(x) = $x SET x.a = 1", x=parse_cid(x))
        await cypher(other, "MATCH (x) WHERE elementId(x) = $x SET x.b = 1", x=x)
        assert world.loop.time() - began < IDLE_S + 2, "the client waits for itself again and again"
    await outer.commit()
    await at_rest(world, watch, History())


async def queue_for_longer_than_the_timeout(world):
    """Needs ``YIELD``. Each client pauses, so that taking turns would take four timeouts."""
    watch, ((node, x), *_) = await prepared(world)

    async def increment(number):
        session = Session(world.nodes[number % 3], timeout_ms=5_000)
        await session.run("MATCH (x) WHERE elementId(x) = $x SET x.n = x.n + 1", x=x)
        await asyncio.sleep(1)
        await session.commit()

    await asyncio.gather(*map(increment, range(20)))
    assert await read(node, x) == [20]
    await at_rest(world, watch, History())
