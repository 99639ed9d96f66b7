"""Tests error handling and cancellation of concurrent calls."""

import asyncio

import pytest

from cluster_core.scan.host import ReadAgain
from cluster_core.scan.scatter_gather import together


async def _read_again(timestamp: int) -> None:
    raise ReadAgain(timestamp)


async def test_a_failure_cancels_the_other_calls_but_not_their_caller() -> None:
    waited_for: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def wait() -> None:
        await waited_for

    with pytest.raises(ReadAgain) as raised:
        await together([_read_again(1), wait(), _read_again(2)])

    assert raised.value.timestamp == 2
    assert waited_for.cancelled()
    caller = asyncio.current_task()
    assert caller is not None
    assert not caller.cancelling()
