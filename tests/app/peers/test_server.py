"""The server in the loop that nodes run in."""

from __future__ import annotations

import asyncio
import socket
from contextlib import ExitStack

import uvloop

from app.dev_cluster import HOST, free_ports
from app.peers.server import EmbeddedServer, Receive, Scope, Send


async def nothing(scope: Scope, receive: Receive, send: Send) -> None:
    raise AssertionError("nobody asks")


def test_who_come_together_do_not_wait_a_turn_each() -> None:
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
