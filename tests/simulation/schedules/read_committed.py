"""Schedules for read committed transactions: what their statements see, and whom they wait for."""

import asyncio
from collections import Counter
from unittest.mock import patch

from cluster_core.coordinator.read.snapshot_rounds import SnapshotRounds
from cluster_core.coordinator.statements.execution.isolation.statement_locks import StatementLocks
from cluster_core.errors import Conflict
from cluster_core.graph.requests.operations import DeleteNode
from tests.simulation.clients.workload import History
from tests.simulation.schedules.lock_waits import LOCK, outcome_of, waiting
from tests.simulation.schedules.open_transactions import INCREMENT, READ, Session, prepared
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import at_home, at_rest, execute, hang_syncs, update

BOTH = "MATCH (x), (y) WHERE elementId(x) = $x AND elementId(y) = $y"
LINK = f"{BOTH} CREATE (x)-[:LINK]->(y)"
DELETE = "MATCH (x) WHERE elementId(x) = $x DETACH DELETE x"
MERGE = "MERGE (t:Tag {name: 'red'})"
TAGS = "MATCH (t:Tag) RETURN count(t)"
JOBS = "UNWIND range(1, 3) AS id CREATE (:Job {id: id, free: true})"
TAKE_JOB = """MATCH (j:Job {free: true}) WHERE j.id >= $first WITH j ORDER BY j.id LIMIT 1
    SET j.free = false RETURN j.id"""
OLDEST = "MATCH (j:Job {free: true}) WITH j ORDER BY j.id LIMIT $items WITH j, j.id AS id"
TAKE_OLDEST = f"{OLDEST} SET j.free = false RETURN id"


def read_committed(node, **options):
    return Session(node, isolation="read-committed", **options)


async def read_between_writes(world):
    """The reader has a change, so it keeps its store, with all that the store has cached."""
    watch, ((node, own), (other, x), _) = await prepared(world)
    reader = read_committed(node)
    await reader.run(INCREMENT, x=own)
    search = "UNWIND ['red', 'green'] AS name MATCH (t:Tag {name: name}) SET t.seen = 1 RETURN name"
    assert [await reader.run(READ, x=x), await reader.run(search)] == [[[0]], []]
    await update(other, x, n=1)
    assert await reader.run(READ, x=x) == [[1]], "a statement misses an update"
    await cypher(other, MERGE)
    assert await reader.run(search) == [["red"]], "a statement misses a new node"
    assert await reader.run(READ, x=own) == [[1]]
    await reader.commit()
    await at_rest(world, watch, History())


async def increment_behind_a_holder(world):
    """The waiter's first run finds the version that it expects, and its second does not."""
    watch, ((node, own), (other, x), (third, _)) = await prepared(world)
    holder, waiter, hopeful = Session(other), read_committed(node), read_committed(third)
    await holder.run(INCREMENT, x=x)
    await waiter.run(INCREMENT, x=own)
    traced = f"{BOTH} SET x.n = x.n + 1, y.n = y.n + 1 CREATE (:Tag) RETURN x.n, y.n"
    incremented = await waiting(waiter.run(traced, x=x, y=own))
    expecting = "MATCH (x) WHERE elementId(x) = $x AND x.n = 0 SET x.n = 1 RETURN x.n"
    compared = await waiting(hopeful.run(expecting, x=x))
    await holder.commit()
    ((n, own_n),) = await incremented
    assert n == 2, "a statement responds with what it read before its lock"
    assert (own_n, await waiter.run(TAGS)) == (2, [[1]]), "an undone run leaves a trace"
    await waiter.commit()
    assert await compared == []
    await hopeful.commit()
    await at_rest(world, watch, History())


async def read_while_waiting_for_a_lock(world):
    """The locked node does not change, and its holder commits nothing."""
    watch, ((node, _), (other, gate), (third, x)) = await prepared(world)
    holder, waiter = Session(other), read_committed(node)
    await holder.run(LOCK, x=gate)
    locking = f"{BOTH} SET y._lock = true REMOVE y._lock RETURN x.n"
    seen = await waiting(waiter.run(locking, x=x, y=gate))
    await update(third, x, n=1)
    await holder.rollback()
    assert await seen == [[1]], "a read is older than the lock"
    await waiter.commit()
    await at_rest(world, watch, History())


async def follow_a_commit_in_flight(world):
    """A leader passes a lock on when it proposes the commit, which a strong snapshot may miss."""
    watch, ((node, _), (other, x), _) = await prepared(world)
    holder, waiter = Session(other), read_committed(node)
    await holder.run(INCREMENT, x=x)
    incremented = await waiting(waiter.run(INCREMENT, x=x), 0.1)
    hang_syncs(*world.nodes)
    await holder.commit()
    assert await incremented == [[2]], "the holder misses its predecessor's write"
    await waiter.commit()
    await at_rest(world, watch, History())


async def get_a_snapshot_from_before_the_grant(world):
    """The rounds promise only acknowledged writes, so the schedule serves the oldest they may."""
    watch, ((node, _), (other, x), _) = await prepared(world)
    holder, take, served = Session(other), SnapshotRounds.now, []

    async def repeating_the_first(rounds, deadline):
        served.append(served[0] if len(served) == 1 else await take(rounds, deadline))
        return served[-1]

    await holder.run(INCREMENT, x=x)
    with patch.object(SnapshotRounds, "now", repeating_the_first):
        incremented = await waiting((waiter := read_committed(node)).run(INCREMENT, x=x))
        await holder.commit()
        assert await incremented == [[2]], "a snapshot is older than the grant"
    await waiter.commit()
    await at_rest(world, watch, History())


async def take_a_job_that_a_replay_would_not(world):
    """An earlier job appears after the client has seen its own. Only serializable may fail."""
    watch, ((node, _), (other, _), _) = await prepared(world)
    for isolation in "read-committed", "serializable":
        await cypher(node, JOBS)
        worker = Session(node, isolation=isolation)
        assert await worker.run(TAKE_JOB, first=0) == [[1]]
        await cypher(other, "CREATE (:Job {id: 0, free: true})")
        outcome = await outcome_of(worker.commit())
        taken = await cypher(node, "MATCH (j:Job {free: false}) RETURN j.id")
        has_failed = isolation == "serializable" and isinstance(outcome, Conflict)
        assert taken == ([] if has_failed else [[1]]), "another job is taken than the client saw"
        await cypher(node, "MATCH (j:Job) DELETE j")
    await at_rest(world, watch, History())


async def insert_after_a_reserving_run(world):
    """The worker loses two jobs to others, so it reserves its search for the third run."""
    watch, ((node, _), (other, _), (third, _)) = await prepared(world)
    await cypher(node, JOBS)
    rivals, worker = [read_committed(other), read_committed(third)], read_committed(node)
    for job, rival in enumerate(rivals, 1):
        await rival.run(TAKE_JOB, first=job)
    taken = worker.run(TAKE_JOB, first=1)
    for rival in rivals:
        taken = await waiting(taken)
        await rival.commit()
    assert await taken == [[3]]
    insert = asyncio.ensure_future(cypher(other, "CREATE (:Job {id: 4, free: true})"))
    await asyncio.sleep(1)
    assert insert.done(), "a reservation outlives its statement"
    await insert
    await worker.commit()
    await at_rest(world, watch, History())


async def drain_a_queue(world, statements=(TAKE_OLDEST,), items=2, *, is_indexed=False):
    """Ten clients each take the oldest ``items`` twice. ``$ids`` has the previous rows' ids."""
    await at_home(world)
    nodes, reruns, after_failure = world.nodes, Counter(), StatementLocks.after_failure
    if is_indexed:
        await cypher(nodes[0], "CREATE INDEX FOR (j:Job) ON (j.free)")
        await cypher(nodes[0], "CALL db.awaitIndexes()")
    count = 20 * items * sum(text.startswith(OLDEST) for text in statements)
    await cypher(nodes[0], "UNWIND range(1, $n) AS id CREATE (:Job {id: id, free: true})", n=count)
    taken = []

    async def counted(locks, *arguments):
        reruns[locks] += 1
        await after_failure(locks, *arguments)

    async def work(number):
        for _ in range(2):
            worker, ids = read_committed(nodes[number % len(nodes)]), []
            for text in statements:
                ids = [job for (job,) in await worker.run(text, items=items, ids=ids)]
                taken.extend(ids)
                await asyncio.sleep(0.002)
            await worker.commit()

    with patch.object(StatementLocks, "after_failure", counted):
        assert await asyncio.gather(*map(outcome_of, map(work, range(10)))) == [None] * 10
    assert max(reruns.values()) <= 3, "a client keeps losing its items to others"
    assert sorted(taken) == list(range(1, count + 1))
    assert await cypher(nodes[0], "MATCH (j:Job {free: true}) RETURN count(j)") == [[0]]


async def follow_many_holders_through_a_queue(world):
    """Each of twelve rivals has one job before the worker begins, and they commit in order."""
    await at_home(world)
    await cypher(world.nodes[0], "UNWIND range(1, 13) AS id CREATE (:Job {id: id, free: true})")
    rivals = [read_committed(world.nodes[job % 3]) for job in range(12)]
    for job, rival in enumerate(rivals, 1):
        await rival.run(TAKE_JOB, first=job)
    taken = outcome_of(read_committed(world.nodes[0]).run(TAKE_JOB, first=1))
    for rival in rivals:
        taken = await waiting(taken, 0.1)
        await rival.commit()
    assert await taken == [[13]]


async def delete_the_end_of_a_new_relationship(world):
    watch, ((node, x), (other, y), _) = await prepared(world)
    linker = read_committed(node)
    await linker.run(LINK, x=x, y=y)
    deleted = await waiting(execute(other, DeleteNode(y, detach=True)))
    await linker.commit()
    await deleted
    assert await cypher(node, "MATCH ()-[r]->() RETURN count(r)") == [[0]]
    await at_rest(world, watch, History())


async def link_to_a_deleted_node(world):
    watch, ((node, x), (other, y), _) = await prepared(world)
    deleter, linker = read_committed(other), read_committed(node)
    await deleter.run(DELETE, x=y)
    linked = await waiting(linker.run(f"{LINK} RETURN y.n", x=x, y=y))
    await deleter.commit()
    assert await linked == []
    await linker.commit()
    await at_rest(world, watch, History())


async def merge_at_once(world):
    """No constraint covers the search."""
    watch, ((node, _), (other, _), _) = await prepared(world)
    first, second = read_committed(node), read_committed(other)
    await first.run(MERGE)
    merged = await waiting(second.run(MERGE))
    await first.commit()
    await merged
    await second.commit()
    assert await cypher(node, TAGS) == [[1]]
    await at_rest(world, watch, History())


async def take_one_key_at_once(world):
    watch, ((node, _), (other, _), _) = await prepared(world)
    await cypher(node, "CREATE CONSTRAINT FOR (t:Tag) REQUIRE t.name IS UNIQUE")
    await asyncio.sleep(1)  # for all servers to learn of it
    first, second = read_committed(node), read_committed(other)
    await first.run("CREATE (:Tag {name: 'red'})")
    merged = await waiting(second.run(MERGE))
    await first.commit()
    await merged
    await second.commit()
    assert await cypher(node, TAGS) == [[1]]
    await at_rest(world, watch, History())
