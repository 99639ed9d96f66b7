"""Schedules for writes beside a transaction whose reservation has lapsed."""

import asyncio

from cluster_core.coordinator.statements.execution.locking.reservation_lease import (
    LEASE_S,
    PAUSE_S_MAX,
)
from cluster_core.errors import KotobaError
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.txn.claims.claimant import IDLE_S
from tests.simulation.clients.workload import History
from tests.simulation.schedules.lock_waits import outcome_of, waiting
from tests.simulation.schedules.open_transactions import Session, prepared
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import at_rest, execute

UPDATE = "MATCH (u:User) WHERE toLower(u.name) = 'u1' SET u.n = u.n + 1"
MATCHING = "CREATE (:User {name: 'U1', n: 0})"
UNRELATED = "CREATE (:User {name: 'new', n: 0})"
RENAME = "MATCH (u:User {{id: {}}}) SET u.name = '{}'".format
POST = "MATCH (c:Channel {{id: 1}}) CREATE (c){}(:Message {{author: '{}'}})".format
INCOMING, OUTGOING = "<-[:IN]-", "-[:HAS]->"
USERS = "UNWIND range(0, 209) AS i CREATE (:User {id: i, name: 'u' + i, n: 0})"
LINKS = (
    """UNWIND [3, 9] AS i MATCH (u:User {id: i}), (v:User {id: i + 1})
    CREATE (:Order {id: i, user: elementId(u)})-[:BY]->(u)-[:KNOWS]->(v)""",
    """CREATE (c:Channel {id: 1}), (:Channel {id: 2}), (:Message {id: 0, author: 'bob'})
    WITH c UNWIND range(1, 40) AS i
    CREATE (c)-[:HAS {stars: i}]->(:Message {id: i, author: 'u' + i})-[:IN {stars: i}]->(c)""",
)


async def with_users(world):
    watch, _ = await prepared(world)
    await cypher(world.nodes[0], USERS)
    return watch


async def with_links(world):
    """Add two orders of users with friends, and a channel with messages in both directions."""
    watch = await with_users(world)
    for statement in LINKS:
        await cypher(world.nodes[0], statement)
    return watch


async def lapsed(node, statement=UPDATE, **given):
    """Return a transaction that has been idle for longer than its lease."""
    holder = Session(node)
    await holder.run(statement, **given)
    await asyncio.sleep(LEASE_S + 0.1)
    return holder


async def without_waiting(work, seconds=LEASE_S + 0.4):
    done, _ = await asyncio.wait([task := asyncio.ensure_future(work)], timeout=seconds)
    assert done, "an unrelated write waits"
    return task.result()


async def insert_beside_a_search(world):
    watch, (node, other, third) = await with_users(world), world.nodes
    await (holder := Session(node)).run(UPDATE)
    await without_waiting(cypher(third, UNRELATED), LEASE_S / 2)
    inserted = asyncio.ensure_future(cypher(other, MATCHING))
    await asyncio.sleep(1)
    await without_waiting(cypher(third, UNRELATED))
    assert not isinstance(await outcome_of(holder.commit()), KotobaError), "the holder fails"
    await inserted
    assert await cypher(node, "MATCH (u:User) WHERE u.n > 0 RETURN u.name") == [["u1"]]
    await at_rest(world, watch, History())


async def only_matches_wait(world, statements, matching, unrelated, times=1):
    """Each holder runs ``statements``, and commits while ``matching`` waits.

    New nodes get random partitions, so a write that creates some needs several ``times``.
    """
    node, other, third = world.nodes[:3]
    for _ in range(times):
        holder = Session(node)
        for statement in statements:
            await holder.run(statement)
        await asyncio.sleep(LEASE_S + 0.1)
        for write in unrelated:
            await without_waiting(cypher(third, write))
        written = await waiting(cypher(other, matching))
        await holder.commit()
        await written


async def posts_beside_a_reader(world):
    await with_links(world)
    await posts_of_two_authors(world)


async def posts_of_two_authors(world):
    for link in (INCOMING, OUTGOING):
        read = f"MATCH (:Channel {{id: 1}}){link}(m {{author: 'u7'}}) RETURN count(m)"
        await only_matches_wait(world, [read, UPDATE], POST(link, "u7"), [POST(link, "bob")], 4)


async def updates_beside_a_procedure(world):
    await with_links(world)
    read = "CALL apoc.merge.node(['User'], {id: 3}) YIELD node RETURN node.name"
    await only_matches_wait(world, [UPDATE, read], RENAME(3, "new"), [RENAME(9, "new")])


async def insert_beside_a_holder_that_stays(world):
    """Inserts pass at each leader. The holder keeps its lock, and its validation finds them."""
    watch, (node, _, third) = await with_users(world), world.nodes
    holder = await lapsed(node)
    insert = CreateNode(("User",), {"name": "U1", "n": 0})
    outcomes = await asyncio.gather(*(outcome_of(execute(at, insert)) for at in world.nodes * 3))
    assert not any(isinstance(outcome, KotobaError) for outcome in outcomes), "an insert fails"
    updated = await waiting(cypher(third, "MATCH (u:User {id: 1}) SET u.seen = true"))
    assert isinstance(await outcome_of(holder.commit()), KotobaError)
    await updated
    await at_rest(world, watch, History())


async def insert_beside_an_idle_job(world):
    """The job has changed too much for a lease, and the insert is none of its matches."""
    watch, (node, other, _) = await with_users(world), world.nodes
    job = Session(node)
    await job.run("MATCH (u:User) WHERE u.id % 1000 < 200 SET u.n = 1")
    inserted = await waiting(cypher(other, "CREATE (:User {id: 900})"), PAUSE_S_MAX - 1)
    await asyncio.sleep(2)
    assert inserted.done(), "an idle job holds back an unrelated insert"
    await inserted
    updated = await waiting(cypher(other, "MATCH (u:User {id: 1}) SET u.n = 2"), IDLE_S)
    await job.commit()
    await updated
    await at_rest(world, watch, History())


async def deadlock_with_a_reservation(world):
    """The job waits for a lock, whose holder waits only for the job's reservation."""
    watch, (node, other, _) = await with_users(world), world.nodes
    await cypher(node, "CREATE (:Counter {n: 0})")
    count = "MATCH (c:Counter) SET c.n = c.n + 1"
    job, writer = Session(node), Session(other)
    await job.run("MATCH (u:User) WHERE u.id % 1000 < 200 SET u.n = 1")
    await writer.run(count)
    await writer.run("CREATE (:User {id: 900})")
    committed = await waiting(outcome_of(writer.commit()))
    outcomes = [await outcome_of(job.run(count)), await committed]
    assert not any(isinstance(one, KotobaError) for one in outcomes), "a deadlock without a cause"
    await job.commit()
    assert await cypher(node, "MATCH (c:Counter) RETURN c.n") == [[2]]
    await at_rest(world, watch, History())
