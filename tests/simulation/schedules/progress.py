"""Schedules for progress: a job commits beside a rival that writes during each of its attempts.

The rival starts when an attempt has read everything. The attempt goes on once the rival has
committed, or has been waiting for a while.
"""

import asyncio
from contextlib import asynccontextmanager
from itertools import chain, count, cycle
from unittest.mock import patch

from cluster_core.coordinator.statements.execution import retry
from cluster_core.errors import Conflict
from cluster_core.graph.model.cid import cid_text, parse_cid
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    UpdateNode,
)
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.checks.attempts import bounded_attempts
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.schedules.open_transactions import Session
from tests.simulation.schedules.steps import at_home, at_rest, execute, held, transact, update

ROWS = 240
"""Enough for a statement that scans them to count as large."""
MIGRATE = "/* job */ MATCH (r:Row) SET r.plan = r.n RETURN count(r)"
AGGREGATE = (
    "/* job */ MATCH (r:Row) WITH sum(r.n) AS total CREATE (:Sum {total: total}) RETURN total"
)
COUNT_LINKS = "/* job */ MATCH ()-[t:T]->() WITH count(t) AS links CREATE (:Sum {total: links})"

_RIVAL_S = 0.2
_RUNS_MAX = 12
"""After so many runs the rival rests, so that a job that starves still ends."""


async def cypher(node, text, **given):
    return (await node.ask(lambda cluster: cluster.execute_cypher(text, given))).rows


async def with_rows(world):
    """Return the watch, and the digests of rows that each server has created."""
    watch = Watch(world)
    await at_home(world)
    text = "UNWIND range(1, $rows) AS i CREATE (r:Row {n: 0}) RETURN elementId(r)"
    made = [await cypher(node, text, rows=ROWS // len(world.nodes)) for node in world.nodes]
    return watch, [[parse_cid(cid) for (cid,) in rows] for rows in made]


@asynccontextmanager
async def beside(rival):
    """Yield a list that gets the result of each run of the job. All of the rival's writes must
    succeed."""
    result_of, runs, writes = retry.result_of, [], []

    async def contested(context, statement, *arguments):
        result = await result_of(context, statement, *arguments)
        if statement.text.startswith("/* job */"):
            runs.append(result)
            if len(runs) <= _RUNS_MAX:
                writes.append(asyncio.ensure_future(rival()))
                await asyncio.wait(writes[-1:], timeout=_RIVAL_S)
        return result

    with patch.object(retry, "result_of", contested), bounded_attempts():
        yield runs
        await asyncio.gather(*writes)


async def _commit_at_the_second_attempt(world, job, rival):
    watch, rows = await with_rows(world)
    values = count(1)
    async with beside(lambda: rival(world.nodes[1], rows, next(values))) as runs:
        await cypher(world.nodes[0], job)
    assert len(runs) == 2, f"the job took {len(runs)} attempts"
    await at_rest(world, watch, History())


async def migrate_beside_updates(world):
    await _commit_at_the_second_attempt(
        world, MIGRATE, lambda node, rows, n: update(node, rows[0][n], n=n)
    )


async def aggregate_beside_creations(world):
    await _commit_at_the_second_attempt(
        world, AGGREGATE, lambda node, _, n: execute(node, CreateNode(("Row",), {"n": n}))
    )


async def aggregate_beside_statements(world):
    """Each statement is one log entry."""
    await _commit_at_the_second_attempt(
        world, AGGREGATE, lambda node, _, n: cypher(node, "CREATE (:Row {n: $n})", n=n)
    )


async def aggregate_beside_transactions(world):
    """Each transaction changes rows in several partitions."""

    def rival(node, rows, n):
        return transact(node, *(UpdateNode(some[n], {"n": n}) for some in rows))

    await _commit_at_the_second_attempt(world, AGGREGATE, rival)


async def count_beside_bundles(world):
    async def rival(node, rows, _):
        edges = [BatchOperation(CreateEdge("T", *ends)) for ends in zip(*rows[:2], strict=True)]
        outcomes = await node.ask(lambda cluster: cluster.execute_batch(edges[:10]))
        assert not any(isinstance(outcome, Exception) for outcome in outcomes), outcomes

    await _commit_at_the_second_attempt(world, COUNT_LINKS, rival)


async def migrate_in_batches_beside_updates(world):
    """A batch has no result of its own, so the rival starts before each commit."""
    watch, rows = await with_rows(world)
    text = f"MATCH (r:Row) CALL (r) {{ SET r.plan = r.n }} IN TRANSACTIONS OF {ROWS} ROWS"
    commit_item, writes = retry.commit_item, []

    async def contested(*arguments):
        n = len(writes) + 1
        writes.append(asyncio.ensure_future(update(world.nodes[1], rows[0][n], n=n)))
        await asyncio.wait(writes[-1:], timeout=_RIVAL_S)
        return await commit_item(*arguments)

    with patch.object(retry, "commit_item", contested), bounded_attempts():
        await cypher(world.nodes[0], text)
    await asyncio.gather(*writes)
    assert len(writes) == 2, f"the batch took {len(writes)} attempts"
    await at_rest(world, watch, History())


async def aggregate_in_a_transaction(world):
    """The statement returns rows, and a rival also writes between its response and the commit."""
    watch, rows = await with_rows(world)
    session, values = Session(world.nodes[0]), count(1)

    def rival():
        return update(world.nodes[1], rows[0][n := next(values)], n=n)

    async with beside(rival) as runs:
        ((total,),) = await session.run(AGGREGATE)
        late = asyncio.ensure_future(rival())
        await asyncio.wait([late], timeout=_RIVAL_S)
        outcome = await asyncio.gather(session.commit(), late, return_exceptions=True)
    assert not isinstance(outcome[0], Conflict), "the commit conflicts"
    assert (len(runs), total) == (2, 1)
    await at_rest(world, watch, History())


async def reserve_behind_an_intent(world):
    """The rival is prepared when the reservation is granted, and commits afterwards."""
    watch, rows = await with_rows(world)
    home, session, writes = (
        await execute(world.nodes[2], CreateNode((), {})),
        Session(world.nodes[0]),
        [],
    )

    async def rival():
        if not writes:
            with held(TwoPhaseCommit, "_commit"):
                updates = (UpdateNode(digest, {"n": 1}) for digest in (home.digest, rows[1][0]))
                writes.append(asyncio.ensure_future(transact(world.nodes[2], *updates)))
                await asyncio.sleep(1.5 * _RIVAL_S)
            await writes[0]

    async with beside(rival):
        assert await session.run(AGGREGATE) == [[1]], "the response precedes a prepared write"
        await session.commit()
    await at_rest(world, watch, History())


async def read_elsewhere_in_each_attempt(world):
    """No attempt reads a node, or even a label, that an earlier one has read."""
    watch, node = Watch(world), world.nodes[0]
    await at_home(world)
    text = "UNWIND range(0, $last) AS i CREATE (s:$('S' + i) {n: 0}) RETURN elementId(s)"
    stops = [cid for (cid,) in await cypher(node, text, last=_RUNS_MAX + 1)]
    ahead, visited = stops.copy(), count()
    job = """/* job */ MATCH (s) WHERE elementId(s) = $ahead[0]
        CREATE (:Sum {total: s.n}) RETURN elementId(s)"""

    async def rival():
        await update(world.nodes[1], parse_cid(ahead.pop(0)), n=next(visited) + 1)

    async with beside(rival) as runs:
        await node.ask(lambda cluster: cluster.execute_cypher(job, {"ahead": ahead}))
    assert len(runs) == 5, f"the job took {len(runs)} attempts"
    await at_rest(world, watch, History())


async def load_from_all_servers(world):
    """Six loaders merge the same relationships, in transactions that are never retried."""
    watch, rows = await with_rows(world)
    text = """UNWIND $pairs AS pair
        MATCH (a), (b) WHERE elementId(a) = pair[0] AND elementId(b) = pair[1]
        MERGE (a)-[t:T]->(b) ON CREATE SET t.loads = 0 SET t.loads = t.loads + 1
        RETURN max(t.loads)"""
    ends = [cid_text(digest) for some in rows for digest in some]
    pairs = [list(pair) for pair in zip(ends[: ROWS // 2], ends[ROWS // 2 :], strict=True)]

    async def load(node):
        session = Session(node)
        ((loads,),) = await session.run(text, pairs=pairs)
        await session.commit()
        return loads

    with bounded_attempts():
        assert sorted(await asyncio.gather(*map(load, 2 * world.nodes))) == [1, 2, 3, 4, 5, 6]
    await at_rest(world, watch, History())


async def change_what_many_read(world):
    """Clients keep copying a property of one node to new edges, so it is always read-locked."""
    watch, rows = await with_rows(world)
    hub, ends = cid_text(rows[0][0]), cycle(map(cid_text, chain(*zip(*rows, strict=True))))
    next(ends)
    link = (
        "MATCH (h), (a) WHERE elementId(h) = $h AND elementId(a) = $a CREATE (a)-[:T {n: h.n}]->(h)"
    )

    async def keep_linking(number):
        while is_linking:
            await cypher(world.nodes[number % 3], link, h=hub, a=next(ends))

    is_linking, linkers = True, asyncio.gather(*map(keep_linking, range(24)))
    await asyncio.sleep(0.2)
    text = "MATCH (h) WHERE elementId(h) = $h SET h.n = h.n + 1"
    write = asyncio.ensure_future(cypher(world.nodes[1], text, h=hub))
    is_written, _ = await asyncio.wait([write], timeout=0.5)
    is_linking = False
    await asyncio.gather(write, linkers)
    assert is_written, "readers starve the write"
    await at_rest(world, watch, History())


SCHEDULES = [
    migrate_beside_updates,
    aggregate_beside_creations,
    aggregate_beside_statements,
    aggregate_beside_transactions,
    count_beside_bundles,
    migrate_in_batches_beside_updates,
    aggregate_in_a_transaction,
    reserve_behind_an_intent,
    read_elsewhere_in_each_attempt,
    load_from_all_servers,
    change_what_many_read,
]
