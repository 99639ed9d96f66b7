"""Tests of causal reads by bookmarks: their guarantees, and the peer frames that they take."""

import asyncio
from contextlib import contextmanager

import pytest

from cluster_core.replication.closed_timestamps import ClosedTimestamps
from tests.simulation.harness.network import SimTransport
from tests.simulation.harness.world import play
from tests.simulation.schedules import causal_reads
from tests.simulation.schedules.causal_reads import DriverSession, counters
from tests.simulation.schedules.steps import CLOSED_S

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


@pytest.mark.parametrize("seed", range(2))
def test_sessions_read_their_writes_and_never_go_back_under_faults(seed):
    play(seed, causal_reads.sessions_under_faults)


def test_a_read_does_not_go_back_on_a_lagging_server():
    play(1, causal_reads.read_at_a_lagging_server)


def test_an_isolated_server_refuses_beyond_the_staleness_bound():
    play(1, causal_reads.read_while_cut_off)


@contextmanager
def calls_of(owner, name):
    calls, method = [], getattr(owner, name)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, lambda *given: calls.append(given) or method(*given))
        yield calls


async def frames_of(read):
    """Count the frames during a read. One that waits for no peer takes no virtual time."""
    with calls_of(SimTransport, "send") as frames:
        await read
    return len(frames)


def test_reads_with_a_closed_bookmark_or_none_send_no_frame():
    async def scenario(world):
        await counters(world)
        for node in world.nodes:
            session = DriverSession()
            written = await session.increment(node, 0)
            assert await frames_of(session.read(node)) > 0
            await asyncio.sleep(CLOSED_S)
            for _ in range(10):
                await asyncio.sleep(0.037)
                for reader in session, DriverSession():
                    assert await frames_of(reader.read(node)) == 0
            assert (await session.read(node))[0] == written

    play(1, scenario)


def test_a_session_that_keeps_reading_after_a_write_returns_to_closed_snapshots():
    async def scenario(world):
        await counters(world)
        session, node, frames = DriverSession(), world.nodes[0], []
        await session.increment(node, 0)
        for _ in range(30):
            frames.append(await frames_of(session.read(node)))
            await asyncio.sleep(0.021)
        assert frames[0] > 0
        assert frames[-10:] == [0] * 10

    play(1, scenario)


def test_the_closed_snapshot_is_found_without_visiting_every_partition():
    async def scenario(world):
        await counters(world)
        follower_reads = world.nodes[0].cluster.node.default.follower_reads
        point = follower_reads.newest(0)
        with calls_of(ClosedTimestamps, "of") as visits:
            assert follower_reads.newest(0) is point
        assert len(visits) == 1
        await asyncio.sleep(CLOSED_S)
        assert follower_reads.newest(point.timestamp + 1) is not None

    play(1, scenario)
