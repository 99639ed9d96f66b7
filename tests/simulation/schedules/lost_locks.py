"""Schedules in which a lock is lost without notice, beside a read committed transaction.

In most, clients lock a *gate*, and then change a node that another server leads. They need
``YIELD``, since otherwise a commit fails for any loss before it has validated anything.
"""

import asyncio

import pytest

from cluster_core.coordinator.statements.execution.isolation import read_committed as level
from cluster_core.coordinator.statements.execution.isolation import statement_claims
from cluster_core.coordinator.statements.execution.write_sets import as_operations
from cluster_core.errors import Conflict
from cluster_core.graph.model.cid import cid_text
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.clients.workload import History
from tests.simulation.harness.lost_claims import drop_all_claims, drop_claims_at
from tests.simulation.schedules.lock_waits import LOCK, outcome_of, transaction
from tests.simulation.schedules.open_transactions import INCREMENT, READ, Session, prepared
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.read_committed import (
    BOTH,
    DELETE,
    LINK,
    MERGE,
    TAGS,
    read_committed,
)
from tests.simulation.schedules.steps import at_rest, held, read, update

WRITE = "MATCH (x) WHERE elementId(x) = $x SET x.n = $n"


async def _finish(session, *statements):
    """Run statements, each a text and its parameters, and commit. Return False on a conflict."""
    try:
        for text, given in statements:
            await session.run(text, **given)
        await session.commit()
    except Conflict:
        return False
    return True


async def _write_back(world, lock, rivals):
    watch, ((node, _), (other, gate), (third, x)) = await prepared(world)
    loser = read_committed(node)
    await loser.run(lock, x=gate)
    ((seen,),) = await loser.run(READ, x=x)
    drop_all_claims(world)
    for _ in range(rivals):
        await transaction(third, (LOCK, gate), (INCREMENT, x))
    has_committed = await _finish(loser, (WRITE, {"x": x, "n": seen + 1}))
    assert await read(other, x) == [rivals + has_committed], "an update is lost"
    await at_rest(world, watch, History())


async def write_back_under_a_lost_lock(world):
    await _write_back(world, LOCK, rivals=2)


async def write_back_under_a_changed_gate(world):
    """The commit writes the gate, which no rival has changed."""
    await _write_back(world, INCREMENT, rivals=2)


async def write_back_what_a_rival_wrote(world):
    """The loser has no net change, so no partition prepares."""
    await _write_back(world, LOCK, rivals=1)


async def write_back_without_memory_for_reads(world):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(level, "STATEMENT_BYTES", 1 << 40)
        await _write_back(world, LOCK, rivals=2)


async def _overtake(world, *, is_committing=False, locks_the_label=False):
    """A serializable transaction loses the gate to a read committed one, and still commits."""
    watch, ((node, _), (other, gate), (third, x)) = await prepared(world)
    await transaction(other, ("MATCH (x) WHERE elementId(x) = $x SET x:Gate", gate))
    loser, winner = Session(third), read_committed(node)
    await loser.run(LOCK, x=gate)
    await loser.run(INCREMENT, x=x)

    async def lock_and_read():
        drop_all_claims(world)
        with pytest.MonkeyPatch.context() as patch:
            if locks_the_label:
                patch.setattr(statement_claims, "HELD_MAX", -1)
            await winner.run(LOCK, x=gate)
        return (await winner.run(READ, x=x))[0][0]

    if is_committing:
        with held(TwoPhaseCommit, "_prepare", after=True) as prepares:
            lost = asyncio.ensure_future(_finish(loser))
            await world.until(lambda: bool(prepares), 1, "an intent for the gate")
            reading = asyncio.ensure_future(lock_and_read())
            await asyncio.sleep(0.1)
        seen = await reading
    else:
        seen = await lock_and_read()
        lost = asyncio.ensure_future(_finish(loser))
    await asyncio.sleep(0.2)
    has_won = await _finish(winner, (WRITE, {"x": x, "n": seen + 1}), ("CREATE ()", {}))
    commits = has_won + await lost
    assert commits, "both fail"
    assert await read(other, x) == [commits], "an update is lost"
    await at_rest(world, watch, History())


async def commit_after_losing_the_gate(world):
    await _overtake(world)


async def commit_past_a_lock_on_a_label(world):
    """The gate's leader does not know that the winner relies on that lock."""
    await _overtake(world, locks_the_label=True)


async def lose_the_gate_while_committing(world):
    await _overtake(world, is_committing=True)


async def change_an_unused_property(world):
    """The reads stay valid, but the commit writes a whole record, as of a later snapshot."""
    watch, ((node, y), (other, x), _) = await prepared(world)
    loser = read_committed(node)
    await loser.run(INCREMENT, x=x)
    drop_all_claims(world)
    await update(other, x, mark=1)
    await _finish(loser, (READ, {"x": y}))
    marks = await cypher(other, "MATCH (x) WHERE x.mark = 1 RETURN count(x)")
    assert marks == [[1]], "an update is lost"
    await at_rest(world, watch, History())


async def _merge_twice(world, *later):
    watch, ((node, _), (other, _), _) = await prepared(world)
    loser = read_committed(node)
    await loser.run(MERGE)
    drop_all_claims(world)
    await cypher(other, MERGE)
    await _finish(loser, *later)
    assert await cypher(other, TAGS) == [[1]], "MERGE makes a duplicate"
    await at_rest(world, watch, History())


async def merge_last(world):
    """The search is of the commit's own snapshot."""
    await _merge_twice(world)


async def merge_and_read_on(world):
    """The commit's snapshot already has the rival's node."""
    await _merge_twice(world, (TAGS, {}))


async def merge_and_lock(world):
    """The first lock reveals the loss, and renews the reservation."""
    await _merge_twice(world, ("MATCH (x {n: 0}) SET x.n = 1", {}))


async def lose_a_read_lock(world):
    watch, ((node, y), (other, x), _) = await prepared(world)
    loser = read_committed(node)
    lock = "MATCH (x) WHERE elementId(x) = $x CALL apoc.lock.read.nodes([x]) RETURN x.n"
    await loser.run(lock, x=x)
    drop_all_claims(world)
    await update(other, x, n=1)
    assert not await _finish(loser, (INCREMENT, {"x": y})), "what it has locked has changed"
    await at_rest(world, watch, History())


async def commit_as_operations(world):
    """As if a leader had other indexes. The rival commits after the loser's last snapshot."""
    watch, ((node, _), (other, x), _) = await prepared(world)
    loser, attempts = read_committed(node), []
    await loser.run(INCREMENT, x=x)
    drop_all_claims(world)

    async def operations(_, store):
        attempts.append(store)
        if len(attempts) == 2:  # the first has only found that the lock is lost
            await update(other, x, n=10)
        return await as_operations(store)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(level, "commit_item", operations)
        has_committed = await _finish(loser)
    assert await read(other, x) == [10 + has_committed], "an update is lost"
    await at_rest(world, watch, History())


async def look_at_a_link_to_a_deleted_node(world):
    """The loser's second lock at the same leader reveals the loss."""
    watch, ((node, x), (other, y), _) = await prepared(world)
    loser = read_committed(node)
    await loser.run(DELETE, x=y)
    drop_all_claims(world)
    assert await _finish(Session(other), (LINK, {"x": x, "y": y}))
    ((spare,),) = await cypher(other, "CREATE (s) RETURN elementId(s)")
    await loser.run(f"{BOTH} SET x.n = 1, y.n = 1", x=x, y=spare)
    seen = await outcome_of(loser.run("MATCH ()-[r]->() RETURN count(r)"))
    assert isinstance(seen, Conflict), f"a relationship dangles: {seen}"
    await at_rest(world, watch, History())


async def link_to_a_node_that_gets_deleted(world):
    """The commit's snapshot is later than the deletion."""
    watch, ((node, x), (other, y), (_, z)) = await prepared(world)
    loser = read_committed(node)
    await loser.run(LINK, x=x, y=y)
    drop_all_claims(world)
    await transaction(other, (DELETE, y))
    assert not await _finish(loser, (READ, {"x": z})), "a relationship dangles"
    await at_rest(world, watch, History())


async def delete_a_node_that_gets_a_link(world):
    watch, ((node, x), (other, y), (_, z)) = await prepared(world)
    loser = read_committed(node)
    await loser.run(DELETE, x=y)
    drop_all_claims(world)
    assert await _finish(Session(other), (LINK, {"x": x, "y": y}))
    has_committed = await _finish(loser, (READ, {"x": z}))
    assert await cypher(node, "MATCH ()-[r]->() RETURN count(r)") == [[int(not has_committed)]]
    await at_rest(world, watch, History())


async def _skew(world, lock, *, is_explicit):
    """Each sets its own node if the other's is 0. The first has prepared when it loses the gate."""
    watch, ((node, y), (other, gate), (third, x)) = await prepared(world)
    first = read_committed(node)
    await first.run("MATCH (x) WHERE elementId(x) = $x CALL apoc.lock.nodes([x]) RETURN 1", x=gate)
    assert await first.run(READ, x=x) == [[0]]
    await first.run(WRITE, x=y, n=1)
    text = f"MATCH (g) WHERE elementId(g) = $g {lock} WITH g {BOTH} AND y.n = 0 SET x.n = 1"
    given = {"g": cid_text(gate), "x": cid_text(x), "y": cid_text(y)}
    prepare, is_prepared, goes_on = TwoPhaseCommit._prepare, asyncio.Event(), asyncio.Event()

    async def late(*arguments):
        await prepare(*arguments)
        if not is_prepared.is_set():
            is_prepared.set()
            await goes_on.wait()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(TwoPhaseCommit, "_prepare", late)
        committing = asyncio.ensure_future(_finish(first))
        await is_prepared.wait()
        drop_claims_at(other)
        rival = (
            _finish(Session(third), (text, given)) if is_explicit else cypher(third, text, **given)
        )
        second = asyncio.ensure_future(rival)
        await asyncio.sleep(0.2)
        goes_on.set()
        await asyncio.gather(committing, second)
    assert sum(await read(other, x, y)) == 1, "both have acted under one lock"
    await at_rest(world, watch, History())


async def lock_beside_a_prepared_holder(world):
    await _skew(world, "SET g._lock = true REMOVE g._lock", is_explicit=True)


async def write_the_gate_of_a_prepared_holder(world):
    await _skew(world, "SET g.n = 1", is_explicit=False)
