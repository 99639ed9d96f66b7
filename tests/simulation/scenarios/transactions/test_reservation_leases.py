"""Tests of what an open transaction with few changes does to unrelated work."""

import asyncio

import pytest

from cluster_core.coordinator.statements.execution.locking.reservation_lease import (
    LEASE_S,
    PAUSE_S_MAX,
)
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.txn.claims.claimant import IDLE_S
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules.lock_waits import LOCK, YIELD, move_leader_of, outcome_of, waiting
from tests.simulation.schedules.mutual_exclusion import locking_labels
from tests.simulation.schedules.open_transactions import READ, Session, prepared
from tests.simulation.schedules.precision_locks import (
    deadlock_with_a_reservation,
    insert_beside_an_idle_job,
)
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import execute, update

pytestmark = pytest.mark.simulation

UPDATE = "MATCH (u:User) WHERE toLower(u.name) = $name SET u.n = u.n + 1"
UNLABELLED = "MATCH (u) WHERE toLower(u.name) = $name SET u.n = u.n + 1"
SOON_S = LEASE_S + 0.4


async def with_users(world):
    await prepared(world)
    users = "UNWIND range(0, 249) AS i CREATE (:User {name: 'u' + i, n: 0})"
    await cypher(world.nodes[0], users)
    return world.nodes


@pytest.mark.parametrize("config", [YIELD, SIM_CONFIG], ids=["yield", "hold"])
@pytest.mark.parametrize("statement", [UPDATE, UNLABELLED])
def test_an_idle_update_by_search_soon_lets_other_writes_pass_and_keeps_its_lock(statement, config):
    async def scenario(world):
        node, other, third = await with_users(world)
        holder = Session(node)
        await holder.run(statement, name="u1")
        async with asyncio.timeout(0.3):
            await execute(other, CreateNode(("User",), {"name": "new"}))
        async with asyncio.timeout(SOON_S):
            await cypher(third, UPDATE, name="u2")
        same = await waiting(cypher(third, UPDATE, name="u1"), 1)
        await holder.commit()
        await same
        assert await cypher(node, "MATCH (u:User) RETURN sum(u.n)") == [[3]]

    play(1, scenario, config=config)


def test_a_read_by_key_stays_reserved():
    async def scenario(world):
        node, other, _ = await with_users(world)
        x = (await execute(other, CreateNode((), {"n": 0}))).digest
        holder = Session(node)
        await holder.run(READ, x=x)
        await holder.run(UPDATE, name="u1")
        await asyncio.wait_for(cypher(other, "CREATE (:User {name: 'new'})"), SOON_S)
        written = await waiting(update(other, x, n=1), 1)
        await holder.commit()
        await written

    play(1, scenario)


def test_a_read_by_key_is_not_reserved_for_an_idle_client():
    async def scenario(world):
        node, other, _ = await with_users(world)
        x = (await execute(other, CreateNode((), {"n": 0}))).digest
        holder = Session(node)
        await holder.run(READ, x=x)
        await holder.run(UPDATE, name="u1")
        await asyncio.sleep(IDLE_S)
        await update(other, x, m=1)
        await holder.commit()

    play(1, scenario)


def test_further_statements_do_not_prolong_a_lease():
    async def scenario(world):
        node, other, _ = await with_users(world)
        holder = Session(node)
        await holder.run(UPDATE, name="u1")
        began = world.loop.time()
        updated = asyncio.ensure_future(cypher(other, UPDATE, name="u3"))
        while not updated.done():
            await holder.run(UPDATE, name="u1")
            await asyncio.sleep(0.1)
        assert world.loop.time() - began < SOON_S
        await holder.run(UPDATE, name="u2")
        await asyncio.wait_for(cypher(other, "CREATE (:User {name: 'newer'})"), 0.2)
        await holder.commit()

    play(1, scenario)


def test_a_reservation_after_a_conflict_lapses_too():
    async def scenario(world):
        node, other, third = await with_users(world)
        first, second = Session(node), Session(other)
        await first.run(UPDATE, name="u1")
        queued = await waiting(second.run(UPDATE, name="u1"), 1)
        await first.commit()
        await queued
        await asyncio.wait_for(cypher(third, UPDATE, name="u2"), SOON_S)
        await second.commit()

    play(1, scenario)


def test_updates_of_different_nodes_by_search_do_not_wait_for_each_other_to_end():
    async def scenario(world):
        sessions = list(map(Session, await with_users(world)))
        async with asyncio.timeout(SOON_S):
            await asyncio.gather(
                *(session.run(UPDATE, name=f"u{at}") for at, session in enumerate(sessions))
            )
        for session in sessions:
            await session.commit()

    play(1, scenario)


def test_an_id_that_was_not_found_reserves_nothing():
    async def scenario(world):
        node, other, _ = await with_users(world)
        holder = Session(node, integer_ids=True)
        assert await holder.run("MATCH (n) WHERE id(n) = 123456789 RETURN n") == []
        await holder.run("CREATE (:Thing)")
        await asyncio.wait_for(cypher(other, "CREATE (:Audit)"), 0.2)
        await holder.commit()

    play(1, scenario)


@pytest.mark.parametrize("pattern", ["(t:Tag {name: 'a'})", "(t:Tag)"])
def test_the_search_of_a_merge_outlasts_the_lease(pattern):
    async def scenario(world):
        node, other, third = await with_users(world)
        first, second = Session(node), Session(other)
        await first.run(UPDATE, name="u1")
        made = await first.run(f"MERGE {pattern} RETURN elementId(t)")
        await asyncio.sleep(SOON_S)
        found = await waiting(second.run(f"MERGE {pattern} RETURN elementId(t)"), 2)
        await asyncio.wait_for(cypher(third, "CREATE (:User {name: 'new'})"), 0.2)
        await first.commit()
        assert await found == made
        await second.commit()

    play(1, scenario)


def test_a_transaction_with_many_changes_keeps_its_reservation():
    async def scenario(world):
        node, other, _ = await with_users(world)
        job = Session(node)
        await job.run("MATCH (u:User) SET u.n = 1 RETURN count(*)")
        inserted = await waiting(cypher(other, "CREATE (:User {name: 'new'})"), 3)
        await job.commit()
        await inserted

    play(1, scenario)


@pytest.mark.parametrize(
    ("config", "commits"), [(YIELD, 4), (SIM_CONFIG, 1)], ids=["yield", "hold"]
)
def test_lock_waits_count_against_the_timeout_only_under_hold(config, commits):
    async def scenario(world):
        nodes = await with_users(world)

        async def stay_open(number):
            session = Session(nodes[number % 3], timeout_ms=10_000)
            await session.run(UPDATE, name="u1")
            await asyncio.sleep(6)
            await session.commit()

        outcomes = await asyncio.gather(*(outcome_of(stay_open(number)) for number in range(4)))
        assert outcomes.count(None) == commits
        assert await cypher(nodes[0], "MATCH (u:User) RETURN sum(u.n)") == [[commits]]

    play(1, scenario, config=config)


@pytest.mark.parametrize(
    "statements",
    [
        ["MATCH (u:User) WITH sum(u.n + 1) AS n CREATE (:Report {n: n}) RETURN n"],
        ["MATCH (u:User) WITH u ORDER BY u.name LIMIT 1 SET u.n = 1 RETURN u.name"],
        ["MATCH (u:User) RETURN count(u)", "CREATE (:User {name: 'next'})"],
    ],
)
def test_a_transaction_that_has_summarized_a_search_keeps_its_reservation(statements):
    async def scenario(world):
        node, other, _ = await with_users(world)
        session = Session(node)
        for statement in statements:
            await session.run(statement)
        inserted = await waiting(cypher(other, "CREATE (:User {name: 'a', n: 0})"), 2)
        await session.commit()
        await inserted

    play(1, scenario)


def test_a_json_write_outlasts_the_reservation_of_an_idle_client():
    async def scenario(world):
        node, other, _ = await with_users(world)
        await Session(node).run("MATCH (u:User) WHERE u.name STARTS WITH 'u' SET u.n = 1")
        inserted = await waiting(execute(other, CreateNode(("User",), {"name": "u"})), 2)
        await inserted

    play(1, scenario)


def test_the_reservation_of_an_idle_load_lapses_however_much_it_has_created():
    async def scenario(world):
        node, other, _ = await with_users(world)
        await Session(node).run("MATCH (u:User) CREATE (u)-[:HAS]->(:Profile {name: u.name})")
        inserted = await waiting(execute(other, CreateNode(("User",), {"name": "u"})), 2)
        await inserted

    with locking_labels(beyond=100):
        play(1, scenario)


def test_an_idle_load_keeps_the_reservation_that_stands_for_the_locks_of_merge():
    async def scenario(world):
        node, other, _ = await with_users(world)
        await cypher(node, "CREATE CONSTRAINT FOR (t:Tag) REQUIRE t.id IS UNIQUE")
        load = Session(node)
        await load.run("UNWIND range(1, 20) AS id MERGE (:Tag {id: id})")
        merged = await waiting(cypher(other, "MERGE (:Tag {id: 7})"), IDLE_S + 2)
        await load.commit()
        await merged

    with locking_labels(beyond=10):
        play(1, scenario)


def test_an_idle_job_keeps_its_locks_but_not_its_reservation():
    play(1, insert_beside_an_idle_job)


def test_a_job_does_not_wait_for_an_idle_holder_of_what_it_only_reads():
    async def scenario(world):
        node, other, _ = await with_users(world)
        holder, job = Session(other), Session(node)
        await holder.run(UPDATE, name="u1")
        async with asyncio.timeout(IDLE_S + 1):
            await job.run("MATCH (u:User) WHERE toLower(u.name) <> 'u1' SET u.n = 1")
        await job.commit()
        await holder.commit()
        assert await cypher(node, "MATCH (u:User) RETURN sum(u.n)") == [[250]]

    play(1, scenario)


def test_a_job_that_keeps_working_keeps_its_reservation():
    async def scenario(world):
        node, other, _ = await with_users(world)
        job = Session(node)
        await job.run("MATCH (u:User) SET u.n = 1 RETURN count(*)")
        inserted = cypher(other, "CREATE (:User {name: 'new'})")
        for _ in range(3):
            inserted = await waiting(inserted, PAUSE_S_MAX - 1)
            await job.run("RETURN 1")
        await job.commit()
        await inserted

    play(1, scenario)


def test_a_reservation_lapses_to_end_a_deadlock():
    play(1, deadlock_with_a_reservation)


def test_a_new_leader_fails_no_commit_for_a_reservation_alone():
    async def scenario(world):
        _, ((node, x), (other, _), (third, _)) = await prepared(world)
        holder = Session(node)
        await holder.run(LOCK, x=x)
        await holder.run("MERGE (:Tag {name: 'red'})")
        await move_leader_of(world, other, third)
        await holder.run("MERGE (:Tag {name: 'green'})")
        await holder.commit()

    play(1, scenario)
