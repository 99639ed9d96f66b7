"""Tests that a read is cancelled when its client disconnects."""

from __future__ import annotations

import asyncio

import pytest

from kotoba_server.gateway.problems import ClientGone
from kotoba_server.gateway.requests import UNWATCHED_S, while_connected


async def test_a_read_is_given_up_when_its_client_goes() -> None:
    gone, work = asyncio.Event(), asyncio.Event().wait()
    gone.set()
    with pytest.raises(ClientGone):
        await while_connected(gone.wait, work)


@pytest.mark.parametrize("seconds", [0, 3 * UNWATCHED_S])
async def test_nobody_watches_on_after_the_answer(seconds: float) -> None:
    before = asyncio.all_tasks()
    assert await while_connected(asyncio.Event().wait, asyncio.sleep(seconds, 7)) == 7
    await asyncio.sleep(2 * UNWATCHED_S)
    assert asyncio.all_tasks() == before


async def test_a_time_out_of_the_read_is_not_taken_for_a_client_that_went() -> None:
    with pytest.raises(TimeoutError):
        await while_connected(asyncio.Event().wait, asyncio.wait_for(asyncio.Event().wait(), 0))
