"""Tests that fragments and sharded searches leave a holder that hangs, and wait for a slow one."""

import asyncio
from contextlib import contextmanager

import pytest

from cluster_core.coordinator.derived.search import sharded
from cluster_core.coordinator.statements.execution import fragment_server
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.replication.messaging.rpc import REPLY, REQUEST
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.forced_sharding import forced_sharding
from tests.simulation.harness.loop import Process
from tests.simulation.schedules.documents import CONFIG, filled, matching
from tests.simulation.schedules.search import cypher, play_searched
from tests.simulation.schedules.steps import set_links

pytestmark = [pytest.mark.simulation, pytest.mark.slow, pytest.mark.full]

MOVED_S = 3
STATEMENTS = {"fragment": "MATCH (d:Doc) RETURN d.x, size(d.text)", "search": matching()}
WORK = {"fragment": (fragment_server, "run_fragment"), "search": (sharded, "_answer")}


@pytest.fixture(autouse=True)
def costly_statements(monkeypatch):
    """Make a statement worth a long wait for the cache, and split its pieces into many requests."""
    monkeypatch.setattr(cache_access, "COST_S", 1)
    with forced_sharding(small_answers=True), eager_cache():
        yield


async def rows_of(node, kind):
    result = await cypher(node, STATEMENTS[kind], parameters={"text": "w0"}, timeout_ms=60_000)
    return sorted(result.rows)


def with_a_holder(kind, scenario):
    """Run ``scenario(world, holder, read)``. ``read`` checks the rows, and returns the seconds."""

    async def prepared(world):
        await filled(world, 24, names=["words"])
        node, holder = world.nodes[:2]
        expected = await rows_of(node, kind)
        assert holder.name in node.cluster.node.default.sharding.holders(world.partitions)

        async def read():
            began = world.loop.time()
            assert await rows_of(node, kind) == expected != []
            return world.loop.time() - began

        await scenario(world, holder, read)

    play_searched(prepared, 0, nodes=4, config=CONFIG)


@contextmanager
def before_work(kind, holder, step):
    """Await ``step()`` in the first request that ``holder`` serves. Yield all that it serves."""
    work, requests = getattr(*WORK[kind]), []

    async def delayed(*arguments):
        if Process.current().name.startswith(f"{holder.name}/"):
            requests.append(arguments)
            if len(requests) == 1:
                await step()
        return await work(*arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(*WORK[kind], delayed)
        yield requests


@pytest.mark.parametrize("kind", STATEMENTS)
@pytest.mark.parametrize("fault", ["stopped process", "black hole"])
def test_a_silent_holder_is_left(kind, fault):
    async def scenario(world, holder, read):
        with before_work(kind, holder, asyncio.Event().wait) as requests:
            reading = asyncio.ensure_future(read())
            await world.until(lambda: requests, 1, "the holder is at work")
            if fault == "black hole":
                set_links(world, holder, *(it for it in world.nodes if it is not holder), cut=True)
            else:
                await holder.pause(2 * MOVED_S)
            assert await reading < MOVED_S

    with_a_holder(kind, scenario)


@pytest.mark.parametrize("kind", STATEMENTS)
def test_a_holder_that_never_reaches_the_snapshot_delays_a_statement_once(kind, monkeypatch):
    async def scenario(world, holder, read):
        database = holder.cluster.node.default
        (index,) = database.searches.local.values()
        monkeypatch.setattr(database.statements.columns._advancer, "advance", never)
        monkeypatch.setattr(index, "_reach", never)
        await cypher(world.nodes[0], "CREATE (:Other)")
        assert 1 < await read() < MOVED_S

    async def never(*_):
        await asyncio.Event().wait()

    with_a_holder(kind, scenario)


@pytest.mark.parametrize("kind", STATEMENTS)
def test_a_connected_holder_that_hangs_is_overtaken(kind):
    async def scenario(world, holder, read):
        with before_work(kind, holder, asyncio.Event().wait):
            assert MOVED_S <= await read() < 2 * MOVED_S

    with_a_holder(kind, scenario)


@pytest.mark.parametrize("kind", STATEMENTS)
def test_a_lost_request_or_answer_is_noticed_and_slow_work_is_awaited(kind):
    def lose_one(rpc, is_lost):
        send = rpc._send

        def lossy(peer, frame_kind, request_id, body, **how):
            if is_lost(peer, frame_kind, request_id, body):
                del rpc._send
            else:
                send(peer, frame_kind, request_id, body, **how)

        rpc._send = lossy

    async def scenario(world, holder, read):
        sender, lost = world.nodes[0].cluster.node.rpc, []

        def is_request(peer, frame_kind, request_id, body):
            return (peer, frame_kind) == (holder.name, REQUEST) and body.method == kind

        def note(peer, frame_kind, request_id, body):
            if not lost and is_request(peer, frame_kind, request_id, body):
                lost.append((sender.node_id, REPLY, request_id))

        lose_one(sender, is_request)
        assert 1 < await read() < MOVED_S
        lose_one(sender, note)
        lose_one(holder.cluster.node.rpc, lambda *frame: frame[:3] in lost)
        assert 1 < await read() < MOVED_S
        with before_work(kind, holder, lambda: asyncio.sleep(MOVED_S - 0.5)):
            assert MOVED_S - 0.5 < await read() < MOVED_S

    with_a_holder(kind, scenario)
