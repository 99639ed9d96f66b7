"""Tests of explicit transactions that start on a closed snapshot, or queue for an entity."""

import asyncio

import pytest

from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.statements.execution.isolation.history import History
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import Conflict, ConstraintViolated
from cluster_core.files.files import CsvChunk, CsvFiles
from cluster_core.graph.model.cid import cid_text
from cluster_core.txn.claims.waiting_policy import GRACE_S, QUEUED_FRACTION
from tests.simulation.harness.world import play
from tests.simulation.schedules import open_transactions
from tests.simulation.schedules.lock_waits import YIELD
from tests.simulation.schedules.open_transactions import (
    COPY,
    INCREMENT,
    READ,
    Session,
    prepared,
    rolled_back,
)
from tests.simulation.schedules.speculation import CLOSED_S
from tests.simulation.schedules.steps import hand_over, leading, read, update

pytestmark = pytest.mark.simulation


@pytest.mark.slow
@pytest.mark.parametrize("name", open_transactions.__all__)
def test_a_statement_responds_with_current_rows(name):
    play(1, getattr(open_transactions, name))


def test_a_repeated_write_takes_a_strong_snapshot_only_for_a_second_statement(monkeypatch):
    snapshot, taken = Reads.snapshot, []
    monkeypatch.setattr(Reads, "snapshot", lambda *given: taken.append(1) or snapshot(*given))

    async def scenario(world):
        _, ((node, own), (_, x), _) = await prepared(world)
        taken.clear()
        session = Session(node)
        await session.run(COPY, x=x, own=own)
        assert not taken
        await session.run(READ, x=x)
        await session.commit()
        assert len(taken) == 1

    play(1, scenario)


def test_a_random_result_of_the_first_statement_causes_no_conflict():
    text = "MATCH (x) WHERE elementId(x) = $x SET x.n = rand() RETURN x.n"

    async def scenario(world):
        _, led = await prepared(world)
        for _, x in led:
            session = Session(world.nodes[0])
            first = await session.run(text, x=x)
            assert await session.run(READ, x=x) == first
            await session.commit()
            assert [await read(world.nodes[1], x)] == first

    play(1, scenario)


async def execute(node, text, **given):
    return (await node.ask(lambda cluster: cluster.execute_cypher(text, given))).rows


@pytest.mark.parametrize("run", [rolled_back, execute])
def test_speculation_does_not_create_an_index_twice(run):
    text = """MATCH (x) WHERE elementId(x) = $x
        CALL db.index.vector.createNodeIndex($name, $name, 'v', 2, 'cosine') RETURN x.n"""

    async def scenario(world):
        _, ((node, x), *_) = await prepared(world)
        for name in "ab":
            assert await run(node, text, x=cid_text(x), name=name) == [[0]]

    play(1, scenario)


def test_a_statement_that_waited_for_a_lock_does_not_create_an_index_twice():
    text = """MATCH (x) WHERE elementId(x) = $x CALL apoc.lock.nodes([x])
        CALL db.index.vector.createNodeIndex('a', 'A', 'v', 2, 'cosine') RETURN count(x)"""

    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        session = Session(node)
        await update(other, x, n=1)
        await session.run("MATCH (x) WHERE elementId(x) = $x RETURN 1", x=x)
        await update(other, x, n=2)
        assert await session.run(text, x=x) == [[1]]
        assert await session.run("SHOW VECTOR INDEXES YIELD name") == [["a"]]
        await session.rollback()

    play(1, scenario)


def test_speculation_does_not_read_a_file_twice(monkeypatch):
    text = """LOAD CSV FROM $url AS row
        MATCH (x) WHERE elementId(x) = $x SET x.text = row[0] RETURN x.n"""
    opened = []

    async def read_file(self, url, format):
        opened.append(url)
        yield CsvChunk(url, 1, [["a"]], 2)

    monkeypatch.setattr(CsvFiles, "read", read_file)

    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        await rolled_back(node, text, x=x, url="file:///1")
        await update(other, x, n=1)
        assert await rolled_back(node, text, x=x, url="file:///2") == [[1]]
        assert opened == ["file:///1", "file:///2"]

    play(1, scenario)


def test_a_transaction_whose_first_statement_changes_no_value_does_not_conflict():
    text = "MATCH (x) WHERE elementId(x) = $x SET x.n = x.n RETURN x.n"

    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        await rolled_back(node, text, x=x)
        session = Session(node)
        assert await session.run(text, x=x) == [[0]]
        await update(other, x, n=1)
        assert await session.run(READ, x=x) == [[0]]
        await session.commit()

    play(1, scenario, config=YIELD)


def test_a_commit_does_not_report_a_duplicate_that_was_deleted_before_the_transaction():
    text = "UNWIND range(1, 4) AS i CREATE (:A)-[:R {key: $first + i}]->(:A)"
    linked = f"MATCH (x) WHERE elementId(x) = $x {text}"

    async def scenario(world):
        _, ((node, x), (other, _), _) = await prepared(world)
        await execute(node, "CREATE CONSTRAINT FOR ()-[r:R]-() REQUIRE r.key IS UNIQUE")
        await execute(other, text, first=0)
        await rolled_back(node, linked, x=x, first=10)
        await asyncio.sleep(CLOSED_S)
        await execute(other, "MATCH ()-[r:R]->() DELETE r")
        session = Session(node)
        await session.run(linked, x=x, first=0)
        await session.commit()
        assert await execute(node, "MATCH ()-[r:R]->() RETURN count(r)") == [[4]]

    play(1, scenario)


def test_a_statement_reports_a_duplicate_of_a_key_that_has_just_changed_its_owner():
    text = "CREATE (:A)-[:R {key: $key}]->(:A)"

    async def scenario(world):
        _, ((node, _), (other, _), _) = await prepared(world)
        await execute(node, "CREATE CONSTRAINT FOR ()-[r:R]-() REQUIRE r.key IS UNIQUE")
        await execute(other, text, key=1)
        await execute(other, "MATCH (a:A) DETACH DELETE a")
        await rolled_back(node, text, key=2)
        await asyncio.sleep(CLOSED_S)
        await execute(other, text, key=1)
        with pytest.raises(ConstraintViolated):
            await rolled_back(node, text, key=1)

    play(1, scenario)


def test_a_deletion_does_not_conflict_with_an_update_from_before_the_transaction():
    text = "MATCH (x)-[r:R]->() WHERE elementId(x) = $x DELETE r RETURN rand()"

    async def scenario(world):
        _, ((node, x), (other, _), _) = await prepared(world)
        await execute(node, "MATCH (x) WHERE elementId(x) = $x CREATE (x)-[:R]->(x)", x=cid_text(x))
        await rolled_back(node, text, x=x)
        await asyncio.sleep(CLOSED_S)
        await execute(other, "MATCH ()-[r:R]->() SET r.n = 1")
        session = Session(node)
        await session.run(text, x=x)
        await session.commit()
        assert await execute(node, "MATCH ()-[r:R]->() RETURN count(r)") == [[0]]

    play(1, scenario)


def test_a_rollback_during_a_second_run_returns_its_memory(monkeypatch):
    text = """MATCH (x) WHERE elementId(x) = $x SET x.n = x.n + 1
        FOREACH (i IN range(1, 90) | CREATE ()) RETURN 1 / (x.n - 2)"""
    replay, stores = History.replay, []

    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        holder, session = Session(other), Session(node)

        async def replay_and_roll_back(self, context, store):
            stores.append(store)  # so that only closing it returns its memory
            await replay(self, context, store)
            await session.rollback()

        await holder.run(INCREMENT, x=x)
        monkeypatch.setattr(History, "replay", replay_and_roll_back)
        running = asyncio.ensure_future(session.run(text, x=x))
        await asyncio.sleep(0.05)
        await holder.commit()
        with pytest.raises(CypherError, match="zero"):
            await running
        assert stores[0].account._memory.used_bytes["transactions"] == 0

    play(1, scenario)


async def wait_of(world, node, x, then):
    """Return how long an increment waits if ``then`` happens 10 ms after it has started."""
    began, session = world.loop.time(), Session(node)
    running = asyncio.ensure_future(session.run(INCREMENT, x=x))
    await asyncio.sleep(0.01)
    await then()
    await running
    waited = world.loop.time() - began
    await session.commit()
    return waited


@pytest.mark.parametrize("end", ["commit", "rollback", "transfer"])
def test_a_waiter_goes_on_as_soon_as_the_lock_has_ended(end):
    async def scenario(world):
        _, ((node, _), (other, x), (third, _)) = await prepared(world)
        holder = Session(node)
        await holder.run(INCREMENT, x=x)

        async def transfer():
            for group in range(1, world.config.partition_count + 1):
                if leading(world, group)[0] is other:
                    await hand_over(world, group, node)

        ends = {"commit": holder.commit, "rollback": holder.rollback, "transfer": transfer}
        assert await wait_of(world, third, x, ends[end]) < GRACE_S / 2
        assert await read(node, x) == [2 if end == "commit" else 1]

    play(1, scenario)


def test_a_reader_does_not_wait():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        await Session(node).run(INCREMENT, x=x)
        began = world.loop.time()
        assert await Session(other).run(READ, x=x) == [[0]]
        assert world.loop.time() - began < GRACE_S / 2

    play(1, scenario)


def test_writers_of_two_vertices_in_either_order_neither_conflict_nor_deadlock():
    text = """MATCH (x), (y) WHERE elementId(x) = $x AND elementId(y) = $y
        SET x.n = x.n + 1, y.n = y.n + 1 RETURN x.n"""

    async def scenario(world):
        _, ((_, a), (_, b), _) = await prepared(world)

        async def count(node, x, y):
            slowest = 0.0
            for _ in range(4):
                began, session = world.loop.time(), Session(node)
                await session.run(text, x=x, y=y)
                await session.commit()
                slowest = max(slowest, world.loop.time() - began)
            return slowest

        clients = [count(node, *pair) for node in world.nodes for pair in [(a, b), (b, a)]]
        assert max(await asyncio.gather(*clients)) < GRACE_S
        assert await read(world.nodes[0], a, b) == [24, 24]

    play(1, scenario)


def test_workers_that_claim_the_first_job_of_a_queue_take_turns():
    claim = "MATCH (j:Job {state: 'new'}) WITH j LIMIT 1 SET j.state = 'taken' RETURN j.n"

    async def scenario(world):
        await prepared(world)
        jobs = "UNWIND range(1, 24) AS n CREATE (:Job {n: n, state: 'new'})"
        await world.nodes[0].ask(lambda cluster: cluster.execute_cypher(jobs))
        await asyncio.sleep(2 * GRACE_S)

        async def work(node):
            claimed = []
            while rows := (await node.ask(lambda cluster: cluster.execute_cypher(claim))).rows:
                claimed += rows[0]
            return claimed

        def entries():
            groups = range(1, world.config.partition_count + 1)
            return sum(leading(world, group)[1].applied for group in groups)

        before = entries()
        claimed = await asyncio.gather(*(work(node) for node in 2 * world.nodes))
        assert sorted(n for some in claimed for n in some) == list(range(1, 25))
        assert entries() - before <= 3 * 24, "claims were prepared and then aborted"

    play(1, scenario)


@pytest.mark.slow
@pytest.mark.parametrize(("timeout_ms", "commits"), [(60_000, [36]), (4_000, range(12, 18))])
def test_a_writer_in_a_long_queue_commits_in_its_turn_or_goes_on_without_a_lock(
    timeout_ms, commits
):
    async def scenario(world):
        _, ((_, x), *_) = await prepared(world)

        async def increment(node):
            session = Session(node, timeout_ms=timeout_ms)
            await session.run(INCREMENT, x=x)
            has_waited_out = world.loop.time() - began >= QUEUED_FRACTION * timeout_ms / 1000 - 0.1
            await asyncio.sleep(0.7 * GRACE_S)
            try:
                await session.commit()
            except Conflict:
                assert has_waited_out, "a writer fails although it has had its turn"
                return 0
            return 1

        began = world.loop.time()
        committed = sum(await asyncio.gather(*map(increment, 12 * world.nodes)))
        assert committed in commits
        assert await read(world.nodes[0], x) == [committed]

    play(1, scenario, config=YIELD)


def test_a_writer_with_little_time_overtakes_an_idle_holder():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        await Session(other).run(INCREMENT, x=x)
        session = Session(node, timeout_ms=int(1000 * GRACE_S))
        await session.run(INCREMENT, x=x)
        await session.commit()
        assert await read(node, x) == [1]

    play(1, scenario, config=YIELD)
