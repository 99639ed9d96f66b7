"""Tests of transactions that lock what another has changed since their snapshot."""

import asyncio

import pytest

from cluster_core.coordinator.statements.execution.isolation import history
from cluster_core.errors import Conflict
from cluster_core.graph.requests.operations import CreateEdge, CreateNode
from cluster_core.txn.claims.claimant import IDLE_S
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules.lock_waits import LOCK, YIELD, outcome_of
from tests.simulation.schedules.open_transactions import INCREMENT, READ, Session, prepared
from tests.simulation.schedules.steps import execute, read, update

pytestmark = pytest.mark.simulation

X = "MATCH (x) WHERE elementId(x) = $x"
LOCKS = [LOCK, f"{X} CALL apoc.lock.nodes([x]) FINISH"]


async def after_a_stale_lock(world, lock=LOCK):
    """Return a transaction that has read ``n`` = 0 and locked too late, a server and the vertex."""
    _, ((node, _), (other, x), _) = await prepared(world)
    session = Session(node)
    await session.run(READ, x=x)
    await update(other, x, n=1)
    await session.run(lock, x=x)
    return session, other, x


@pytest.fixture(params=["with a history", "without"])
def any_history(request, monkeypatch):
    if request.param == "without":
        monkeypatch.setattr(history, "ENTRY_BYTES", 1 << 60)


@pytest.mark.usefixtures("any_history")
@pytest.mark.parametrize("lock", LOCKS)
@pytest.mark.parametrize(
    "statement", [READ, f"{X} AND x.n = 1 RETURN 1", f"{X} SET x.m = 1 RETURN x.n"]
)
def test_a_stale_read_under_a_lock_fails(lock, statement):
    async def scenario(world):
        session, _, x = await after_a_stale_lock(world, lock)
        with pytest.raises(Conflict, match="changed data that this one had read"):
            await session.run(statement, x=x)

    play(1, scenario)


@pytest.mark.usefixtures("any_history")
@pytest.mark.parametrize("statement", [f"{X} SET x.n = 0", f"{X} AND x.n = 1 SET x.n = 2"])
def test_a_write_that_only_the_stale_snapshot_makes_void_fails(statement):
    async def scenario(world):
        session, other, x = await after_a_stale_lock(world)
        await session.run(statement, x=x)
        assert isinstance(await outcome_of(session.commit()), Conflict)
        assert await read(other, x) == [1]

    play(1, scenario)


@pytest.mark.parametrize(
    "statement", ["RETURN 1", f"{X} RETURN x.other", f"{X} REMOVE x.absent", LOCK]
)
def test_a_transaction_with_a_stale_lock_commits_if_it_neither_sees_nor_loses_anything(statement):
    async def scenario(world):
        session, _, x = await after_a_stale_lock(world)
        await session.run(statement, x=x)
        await session.commit()

    play(1, scenario)


@pytest.mark.usefixtures("any_history")
@pytest.mark.parametrize("config", [YIELD, SIM_CONFIG], ids=["yield", "hold"])
@pytest.mark.parametrize("statement", ["UNWIND range(1, 3) AS i RETURN i", "SHOW TRANSACTIONS"])
def test_a_stale_lock_fails_nothing_that_reads_no_graph(statement, config):
    async def scenario(world):
        session, _, _ = await after_a_stale_lock(world)
        await session.run(statement)
        await session.commit()

    play(1, scenario, config=config)


def test_a_write_that_matched_nothing_before_the_lock_is_not_lost():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        session = Session(node)
        await session.run("MATCH (j:Job) SET j.owner = 'me'")
        await session.run(READ, x=x)
        await execute(other, CreateNode(("Job",), {}))
        await update(other, x, n=1)
        await session.run(LOCK, x=x)
        await session.commit()

    play(1, scenario)


def test_a_stale_read_of_what_the_lock_protects_fails():
    async def scenario(world):
        _, ((node, y), (other, x), _) = await prepared(world)
        session, degree = Session(node), f"{X} RETURN COUNT {{ (x)-->() }}"
        await session.run(degree, x=x)
        holder = Session(other)
        await holder.run(f"{LOCK} CREATE (x)-[:T]->()", x=x)
        await holder.commit()
        await execute(other, CreateEdge("T", y, y))
        await session.run(LOCK, x=x)
        assert isinstance(await outcome_of(session.run(degree, x=x)), Conflict)

    play(1, scenario)


def test_a_transaction_that_has_lost_its_locks_does_not_write_back_a_stale_value():
    async def scenario(world):
        _, ((node, y), (other, x), _) = await prepared(world)
        session = Session(node)
        await session.run(LOCK, x=y)
        await session.run(READ, x=x)
        await asyncio.sleep(IDLE_S)
        await Session(other).run(LOCK, x=y)
        await update(other, x, n=1)
        await session.run(f"{X} SET x.n = 0", x=x)
        assert isinstance(await outcome_of(session.commit()), Conflict)

    play(1, scenario, config=YIELD)


@pytest.mark.parametrize(
    ("earlier", "given"),
    [
        ("UNWIND range(0, 2000) AS i RETURN i", {}),
        ("UNWIND $texts AS text CREATE (:Page {text: text})", {"texts": ["x" * 8_000] * 40}),
    ],
    ids=["many rows", "large parameters"],
)
def test_a_large_transaction_moves_to_the_snapshot_of_its_lock(earlier, given):
    async def scenario(world):
        _, ((node, y), (other, x), _) = await prepared(world)
        session = Session(node)
        await session.run(READ, x=y)
        await session.run(earlier, **given)
        await update(other, x, n=1)
        assert await session.run(INCREMENT, x=x) == [[2]]
        await session.commit()

    play(1, scenario)
