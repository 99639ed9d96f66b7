"""Tests of what programs can rely on under read committed: no failure where Neo4j has none."""

import asyncio
from dataclasses import replace
from random import Random

import pytest

from cluster_core.coordinator.statements.execution.isolation import statement_claims
from cluster_core.coordinator.statements.execution.locking import claim_builder
from cluster_core.errors import AlreadyExists, Conflict, InvalidRequest
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, DeleteNode
from cluster_core.txn.claims.claimant import IDLE_S
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules.lock_waits import LOCK, YIELD, move_leader_of, outcome_of, waiting
from tests.simulation.schedules.open_transactions import INCREMENT, READ, Session, prepared
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import execute, read, update

pytestmark = pytest.mark.simulation

X = "MATCH (x) WHERE elementId(x) = $x"
LINK = f"{X} CREATE (:Note)-[:ON]->(x)"
UNIQUE = "CREATE CONSTRAINT FOR (t:Tag) REQUIRE t.unique IS UNIQUE"


def session_at(node, **options):
    return Session(node, isolation="read-committed", eager_constraints=True, **options)


def test_each_statement_sees_what_was_committed_before_it_and_its_own_changes():
    async def scenario(world):
        _, ((node, y), (other, x), _) = await prepared(world)
        session = session_at(node)
        assert await session.run(READ, x=x) == [[0]]
        await update(other, x, n=1)
        assert await session.run(READ, x=x) == [[1]]
        await session.run(INCREMENT, x=y)
        await session.run(LINK, x=x)
        await update(other, x, n=2)
        assert await session.run("MATCH (:Note)-->(x) RETURN x.n") == [[2]]
        assert await session.run(READ, x=y) == [[1]]
        await update(other, x, n=3)
        await session.commit()
        assert await read(other, x, y) == [3, 1]

    play(1, scenario)


@pytest.mark.parametrize(
    ("default", "asked", "commits"),
    [
        ("serializable", None, False),
        ("serializable", "read-committed", True),
        ("read-committed", None, True),
        ("read-committed", "serializable", False),
    ],
)
def test_load_and_save_commits_only_under_read_committed(default, asked, commits):
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        session = Session(node, isolation=asked)
        await session.run(READ, x=x)
        await update(other, x, n=1)
        await session.run(f"{X} SET x.note = 'saved'", x=x)
        outcome = await outcome_of(session.commit())
        assert isinstance(outcome, Conflict) != commits
        assert commits or "read-committed" in outcome.detail

    play(
        1,
        scenario,
        config=replace(SIM_CONFIG, limits=replace(SIM_CONFIG.limits, isolation=default)),
    )


def test_a_read_only_transaction_keeps_one_snapshot_and_a_wrong_level_is_refused():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        session = session_at(node, read_only=True)
        await session.run(READ, x=x)
        await update(other, x, n=1)
        assert await session.run(READ, x=x) == [[0]]
        with pytest.raises(InvalidRequest, match="read-committed"):
            await Session(node, isolation="snapshot").run("RETURN 1")

    play(1, scenario)


def test_a_condition_is_checked_again_after_the_lock():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        save = f"{X} AND x.n = 0 SET x.n = 1 CREATE (:Saved) RETURN x.n"
        first, second = session_at(node), session_at(other)
        assert await first.run(save, x=x) == [[1]]
        late = await waiting(second.run(save, x=x))
        await first.commit()
        assert await late == []
        await second.commit()
        assert await cypher(node, "MATCH (s:Saved) RETURN count(s)") == [[1]]

    play(1, scenario)


@pytest.mark.parametrize(
    "merge",
    [
        "MERGE (t:Tag {unique: $value})",
        "MERGE (t:Tag {plain: $value})",
        "CALL apoc.merge.node(['Tag'], {plain: $value}) YIELD node AS t",
        f"{X} MERGE (x)-[t:T {{value: $value}}]-(x)",
        f"{X} MERGE (x)-[:HAS]->(t:Address {{city: $value}})",
    ],
)
def test_every_merge_of_a_transaction_holds_back_its_duplicate(merge):
    async def scenario(world):
        _, ((node, x), (other, _), _) = await prepared(world)
        await cypher(node, UNIQUE)
        first, second, text = session_at(node), session_at(other), f"{merge} RETURN elementId(t)"
        made = await first.run(text, x=x, value=1)
        await first.run(text, x=x, value=2)
        found = await waiting(second.run(text, x=x, value=1), 2)
        await first.commit()
        assert await found == made
        await second.commit()

    play(1, scenario)


def test_merges_of_different_values_and_updates_of_their_label_do_not_wait():
    async def scenario(world):
        await prepared(world)
        await cypher(world.nodes[0], "UNWIND range(0, 2) AS id CREATE (:Tag {id: id})")
        sessions = list(map(session_at, world.nodes))
        async with asyncio.timeout(1):
            for value, session in enumerate(sessions):
                await session.run("MATCH (t:Tag {id: $value}) SET t.n = 1 RETURN t", value=value)
            for value, session in enumerate(sessions):
                await session.run("MERGE (t:Tag {plain: $value}) RETURN t", value=value)
            for session in sessions:
                await session.commit()

    play(1, scenario)


def test_a_taker_of_a_unique_key_waits_and_then_merges_or_fails_at_its_statement():
    async def scenario(world):
        await prepared(world)
        await cypher(world.nodes[0], UNIQUE)
        first, second, third = map(session_at, world.nodes)
        await first.run("CREATE (:Tag {unique: 1, first: true})")
        merged = await waiting(second.run("MERGE (t:Tag {unique: 1}) RETURN t.first"))
        created = await waiting(outcome_of(third.run("CREATE (:Tag {unique: 1})")))
        await first.commit()
        assert await merged == [[True]]
        await second.commit()
        assert isinstance(await created, AlreadyExists)

    play(1, scenario)


@pytest.mark.parametrize("deleter", ["operation", "statement", "transaction"])
def test_the_deletion_of_an_end_waits_for_a_new_relationship(deleter):
    async def delete(node, x):
        if deleter == "operation":
            await execute(node, DeleteNode(x, detach=True))
        elif deleter == "statement":
            await cypher(node, f"{X} DETACH DELETE x", x=cid_text(x))
        else:
            await (session := session_at(node)).run(f"{X} DETACH DELETE x", x=x)
            await session.commit()

    async def scenario(world):
        _, ((node, _), (other, x), (third, _)) = await prepared(world)
        linker = session_at(node)
        await linker.run(LINK, x=x)
        await asyncio.wait_for(update(other, x, n=1), 0.2)
        deleted = await waiting(delete(third, x))
        await linker.commit()
        await deleted
        assert await cypher(node, "MATCH (n:Note) RETURN COUNT { (n)--() }") == [[0]]

    play(1, scenario)


def test_a_new_relationship_waits_for_the_deletion_of_its_end():
    async def scenario(world):
        _, ((node, y), (other, x), (third, _)) = await prepared(world)
        deleter, linker = session_at(node), session_at(other)
        await deleter.run(f"{X} DELETE x", x=x)
        linked = await waiting(linker.run(f"{LINK} RETURN 1", x=x))
        created = await waiting(outcome_of(execute(third, CreateEdge("T", y, x))))
        await deleter.commit()
        assert await linked == []
        await linker.commit()
        assert (await created).code == "not_found"

    play(1, scenario)


def test_a_reservation_for_a_contended_statement_ends_with_its_response():
    async def scenario(world):
        await prepared(world)
        await cypher(world.nodes[0], "UNWIND range(0, 11) AS id CREATE (:Job {id: id, free: true})")
        take = (
            "MATCH (j:Job {free: true}) WITH j ORDER BY j.id LIMIT 1 SET j.free = false RETURN j.id"
        )

        async def work(number):
            session = session_at(world.nodes[number % 3])
            ((job,),) = await session.run(take)
            await asyncio.sleep(0.02)
            tables = [node.database.router.scope.claims for node in world.nodes]
            own = [table.holders.get(session._transaction._activity.number) for table in tables]
            assert not any(it.kept.is_reservation or it.granted.is_reservation for it in own if it)
            await session.commit()
            return job

        assert sorted(await asyncio.gather(*map(work, range(12)))) == list(range(12))

    play(1, scenario)


@pytest.mark.parametrize("has_mattered", [False, True])
def test_a_failover_fails_a_transaction_only_if_what_it_read_under_its_lock_has_changed(
    has_mattered,
):
    async def scenario(world):
        _, ((node, y), (other, x), (third, z)) = await prepared(world)
        session = session_at(node)
        await session.run(READ, x=z)
        await session.run(LOCK, x=x)
        await session.run(READ, x=y)
        await move_leader_of(world, other, third)
        await update(other, y if has_mattered else z, n=1)
        await session.run(f"{X} SET x.n = 5", x=y)
        outcome = await outcome_of(session.commit())
        assert isinstance(outcome, Conflict) == has_mattered
        assert not has_mattered or outcome.detail.endswith("leader changed.")

    play(1, scenario, config=YIELD)


def test_a_preempted_transaction_fails_at_its_next_statement_if_its_change_is_outdated():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        session = session_at(node)
        await session.run(INCREMENT, x=x)
        await asyncio.sleep(IDLE_S)
        await update(other, x, n=5)
        await asyncio.sleep(0.1)
        with pytest.raises(Conflict, match="lock_waits"):
            await session.run(READ, x=x)

    play(1, scenario, config=YIELD)


def test_a_statement_with_too_many_keys_locks_their_label(monkeypatch):
    for module in (claim_builder, statement_claims):
        monkeypatch.setattr(module, "LOCKED_MAX", 3)
    monkeypatch.setattr(statement_claims, "CHANGES_MAX", 1)

    async def scenario(world):
        _, ((node, y), (other, x), _) = await prepared(world)
        await cypher(node, "UNWIND range(1, 5) AS id CREATE (:Row {id: id, n: 0})")
        session = session_at(node)
        await session.run(INCREMENT, x=y)
        await session.run(READ, x=x)
        await update(other, x, n=1)
        await session.run("UNWIND range(1, 5) AS id CREATE (:Log)")
        await session.run(READ, x=x)
        await asyncio.wait_for(update(other, x, n=2), 0.2)
        await session.run("MATCH (r:Row) SET r.n = r.n + 1")
        await session.run("MATCH (r:Row {id: 1}) SET r.n = r.n + 1")
        await asyncio.wait_for(execute(other, CreateNode(("Other",), {})), 0.2)
        written = await waiting(cypher(other, "MATCH (r:Row {id: 2}) SET r.n = r.n + 1"), 1)
        await session.commit()
        await written
        assert await cypher(node, "MATCH (r:Row) RETURN sum(r.n)") == [[7]]

    play(1, scenario)


def test_a_read_lock_holds_back_writers_until_the_end():
    async def scenario(world):
        _, ((node, y), (other, x), _) = await prepared(world)
        session = session_at(node)
        await session.run(f"{X} CALL apoc.lock.read.nodes([x]) RETURN x.n", x=x)
        await session.run(INCREMENT, x=y)
        written = await waiting(update(other, x, n=1), 1)
        await session.commit()
        await written

    play(1, scenario)


@pytest.mark.parametrize("has_further_statement", [False, True])
@pytest.mark.parametrize("is_noticed", [False, True])
def test_no_relationship_dangles_if_its_claim_is_lost(is_noticed, has_further_statement):
    async def scenario(world):
        _, ((node, y), (other, x), _) = await prepared(world)
        linker = session_at(node)
        await linker.run(LINK, x=x)
        if is_noticed:
            await asyncio.sleep(IDLE_S)
        else:
            table = other.database.router.scope.claims
            table.release(*table.holders)
        await execute(other, DeleteNode(x, detach=True))

        async def finish():
            if has_further_statement:
                await linker.run(READ, x=y)
            await linker.commit()

        assert "deleted an end" in (await outcome_of(finish())).detail
        assert await cypher(node, "MATCH ()-[r]->() RETURN count(r)") == [[0]]

    play(1, scenario, config=YIELD)


def test_a_merge_outlasts_more_unrelated_writes_than_a_validation_examines():
    async def scenario(world):
        _, ((node, y), (other, _), _) = await prepared(world)
        session = session_at(node)
        await session.run("MERGE (:Tag {plain: 1})")
        await session.run(READ, x=y)
        await cypher(other, "UNWIND range(1, 100) AS i CREATE (:Log)")
        await session.commit()

    limits = replace(SIM_CONFIG.limits, validated_changes_max=5)
    play(1, scenario, config=replace(SIM_CONFIG, limits=limits))


def test_the_deletion_of_a_hub_waits_for_a_change_of_its_relationship():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        hub = cid_text(x)
        await cypher(node, f"{X} UNWIND range(1, 9) AS i CREATE (x)-[:T {{i: i}}]->()", x=hub)
        session = session_at(node)
        await session.run("MATCH ()-[r:T {i: 9}]->() SET r.seen = true")
        deleted = await waiting(cypher(other, f"{X} DETACH DELETE x", x=hub), 1)
        await session.commit()
        await deleted

    limits = replace(SIM_CONFIG.limits, transaction_detach_edges_max=1)
    play(1, scenario, config=replace(SIM_CONFIG, limits=limits))


def test_a_lock_that_was_lost_can_be_taken_again():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        session, lock = session_at(node), f"{X} CALL apoc.lock.nodes([x]) FINISH"
        await session.run(lock, x=x)
        await asyncio.sleep(IDLE_S)
        await update(other, x, n=1)
        await asyncio.sleep(0.1)
        await session.run(lock, x=x)
        written = await waiting(update(other, x, n=2))
        await session.commit()
        await written

    play(1, scenario, config=YIELD)


@pytest.mark.parametrize("key", ["unique", "plain"])
def test_merges_in_any_order_end_soon_and_fail_only_as_deadlocks(key):
    async def scenario(world):
        await prepared(world)
        await cypher(world.nodes[0], UNIQUE)
        random = Random(1)

        async def tag(number):
            session = session_at(world.nodes[number % 3])
            for value in random.sample(range(6), 3):
                await asyncio.sleep(random.random() / 20)
                await session.run(f"MERGE (:Tag {{{key}: $value}})", value=value)
            await session.commit()

        async with asyncio.timeout(IDLE_S):
            errors = [*filter(None, await asyncio.gather(*map(outcome_of, map(tag, range(8)))))]
        assert 0 < len(errors) < 8
        assert all(error.extra == {"reason": "deadlock"} for error in errors)
        assert await cypher(world.nodes[0], "MATCH (t:Tag) RETURN count(t)") == [[6]]

    play(1, scenario)


def test_a_key_that_another_took_from_a_preempted_merge_is_a_conflict():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        await cypher(node, UNIQUE)
        late, holder = session_at(node), session_at(other)
        await late.run("MERGE (:Tag {unique: 1})")
        await asyncio.sleep(IDLE_S)
        await cypher(other, "MERGE (:Tag {unique: 1})")
        await holder.run(INCREMENT, x=x)
        undone = await waiting(outcome_of(late.run(INCREMENT, x=x)))
        await holder.commit()
        assert isinstance(await undone, Conflict)

    play(1, scenario, config=YIELD)
