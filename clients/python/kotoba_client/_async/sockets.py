"""WebSocket adapter for asyncio. ``_sync/sockets.py`` has the same interface."""

import asyncio

from websockets.asyncio.client import ClientConnection, connect

__all__ = ["ClientConnection", "connect", "receive"]


async def receive(socket: ClientConnection, timeout_s: float | None) -> str | bytes:
    """Return the next message. Raises TimeoutError."""
    async with asyncio.timeout(timeout_s):
        return await socket.recv()
