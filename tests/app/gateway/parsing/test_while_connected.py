"""Tests that a read is cancelled when its client disconnects."""

import asyncio

import pytest

from kotoba_server.gateway.parsing.requests import UNWATCHED_S, while_connected
from kotoba_server.gateway.problems import ClientGone
from tests.waiting import idle


async def test_a_read_is_cancelled_when_its_client_disconnects() -> None:
    gone, work = asyncio.Event(), asyncio.Event().wait()
    gone.set()
    with pytest.raises(ClientGone):
        await while_connected(gone.wait, work)


@pytest.mark.parametrize("seconds", [0, 3 * UNWATCHED_S])
async def test_the_disconnect_watcher_stops_after_the_response(seconds: float) -> None:
    before = asyncio.all_tasks()
    assert await while_connected(asyncio.Event().wait, asyncio.sleep(seconds, 7)) == 7
    await idle(2 * UNWATCHED_S)
    assert asyncio.all_tasks() == before


async def test_a_read_timeout_is_not_mistaken_for_a_disconnect() -> None:
    with pytest.raises(TimeoutError):
        await while_connected(asyncio.Event().wait, asyncio.wait_for(asyncio.Event().wait(), 0))
