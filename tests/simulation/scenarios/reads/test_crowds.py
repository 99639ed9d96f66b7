"""Readers that are woken together run over several turns, so that snapshot rounds stay prompt."""

import asyncio
from functools import partial

import pytest

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.turnstile import Turnstile
from tests.simulation.harness.world import play
from tests.simulation.schedules import crowds
from tests.simulation.schedules.open_transactions import Session
from tests.simulation.schedules.shared_rounds import TWO_IDLE_PARTITIONS, snapshot
from tests.simulation.schedules.steps import CLOSED_S, at_home, read, update

pytestmark = pytest.mark.simulation

READERS = 8


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(
    "schedule",
    [
        pytest.param(crowds.saturate_the_cores, marks=pytest.mark.slow),
        crowds.read_in_a_crowd,
        crowds.read_alone,
        crowds.cancel_a_queued_reader,
        crowds.arrive_behind_a_crowd,
    ],
)
def test_schedule(schedule, seed):
    play(seed, schedule, config=TWO_IDLE_PARTITIONS)


def cypher(node, **options):
    return node.ask(lambda cluster: cluster.execute_cypher("MATCH (v) RETURN v.n", **options))


async def json_queries(node, digests):
    return partial(read, node, *digests)


async def auto_commit_reads(node, digests):
    return partial(cypher, node)


async def causal_reads_with_an_unclosed_bookmark(node, digests):
    session = (await update(node, digests[0], n=1)).timestamp
    return partial(
        cypher, node, consistency="read_your_writes", session=session, max_staleness_ms=5_000
    )


async def waiters_for_round_2(node, digests):
    await update(node, digests[0], n=1)
    reads = node.database.reads
    taken = await node.ask(lambda _: reads.snapshot(within(5)))
    assert not taken.verified.done()
    return partial(node.ask, lambda _: reads.stands(taken, within(5)))


async def waiters_for_a_cache_build(node, digests):
    point = await snapshot(node)
    return partial(node.ask, lambda _: node.database.statements.columns.at(point, 5))


async def waiters_for_a_cache_advance(node, digests):
    build = await waiters_for_a_cache_build(node, digests)
    assert await build()
    await update(node, digests[0], n=1)
    return await waiters_for_a_cache_build(node, digests)


@pytest.mark.parametrize(
    "crowd",
    [
        json_queries,
        auto_commit_reads,
        causal_reads_with_an_unclosed_bookmark,
        waiters_for_round_2,
        waiters_for_a_cache_build,
        waiters_for_a_cache_advance,
    ],
)
def test_each_reader_of_a_crowd_has_a_turn_of_its_own(crowd):
    async def scenario(world):
        digests, turns = list((await at_home(world)).values()), crowds.Turns(world)
        await asyncio.sleep(CLOSED_S)
        request = await crowd(world.nodes[0], digests)

        async def last_turn():
            assert await request()
            return turns.number

        assert len(set(await asyncio.gather(*(last_turn() for _ in range(READERS))))) == READERS

    play(0, scenario, config=TWO_IDLE_PARTITIONS)


def test_a_transaction_that_holds_claims_does_not_queue(monkeypatch):
    async def scenario(world):
        await at_home(world)
        node = world.nodes[0]
        holder, other = (Session(node, isolation="read-committed") for _ in range(2))
        await holder.run("MATCH (v) SET v.n = v.n + 1")
        monkeypatch.setattr(Turnstile, "_turn", lambda _: None)  # the queue never moves
        await node.ask(lambda cluster: cluster.node.default.reads.snapshot(within(5)))
        holding, queued = (
            asyncio.ensure_future(session.run("MATCH (v) RETURN v.n"))
            for session in (holder, other)
        )
        await asyncio.sleep(0.1)
        assert holding.result()[0] == [1]
        assert queued.cancel()

    play(0, scenario, config=TWO_IDLE_PARTITIONS)
