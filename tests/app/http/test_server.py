"""Tests the embedded server's accept loop and shutdown."""

import asyncio
import gc
import socket
from collections.abc import Callable, Coroutine
from contextlib import ExitStack
from typing import Any

import pytest
import uvloop

from kotoba_server.daemon.dev_cluster import HOST, free_ports
from kotoba_server.http.server import EmbeddedServer, Receive, Scope, Send


async def nothing(scope: Scope, receive: Receive, send: Send) -> None:
    raise AssertionError("nobody asks")


def test_simultaneous_connections_are_accepted_in_one_loop_iteration() -> None:
    async def turns_for(clients: int) -> int:
        (port,), server, turns = free_ports(1), EmbeddedServer(nothing), 0
        await server.listen(f"{HOST}:{port}")
        with ExitStack() as connected:
            for _ in range(clients):
                connected.enter_context(socket.create_connection((HOST, port)))
            while server.connections.count() < clients:
                turns += 1
                await asyncio.sleep(0)
        await server.close()
        return turns

    assert uvloop.run(turns_for(100)) < 10


@pytest.mark.slow
@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
@pytest.mark.parametrize("places", [1, 10], ids=["without room", "with room"])
def test_a_connection_that_arrives_during_shutdown_is_closed(
    run: Callable[[Coroutine[Any, Any, None]], None], places: int
) -> None:
    """A socket that nobody closes is a warning, and that fails a test."""

    async def close_after(turns: int) -> None:
        (port,), server = free_ports(1), EmbeddedServer(nothing, places=places)
        await server.listen(f"{HOST}:{port}")
        await asyncio.sleep(0)
        with ExitStack() as connected:
            for _ in range(4):
                connected.enter_context(socket.create_connection((HOST, port)))
            for _ in range(turns):
                await asyncio.sleep(0)
            await server.close()

    async def at_every_turn() -> None:
        for turns in range(5):
            await close_after(turns)

    run(at_every_turn())
    gc.collect()
