"""Tests that a cancelled call leaves no socket open."""

import asyncio
import gc
import socket
import warnings

from kotoba_client import AsyncClient


async def test_a_call_that_is_cancelled_while_it_connects_closes_its_socket():
    with (
        socket.create_server(("127.0.0.1", 0), backlog=100) as silent,
        warnings.catch_warnings(record=True) as leaks,
    ):
        warnings.simplefilter("always", ResourceWarning)
        for turns in range(40):
            async with AsyncClient(f"127.0.0.1:{silent.getsockname()[1]}") as client:
                call = asyncio.ensure_future(client.status())
                for _ in range(turns):
                    await asyncio.sleep(0)
                call.cancel()
                await asyncio.wait([call])
                assert call.cancelled()
        await asyncio.sleep(0)  # a transport closes its socket in the next turn
        gc.collect()
    assert [str(leak.message) for leak in leaks] == []
