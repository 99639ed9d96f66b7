"""Blocking WebSocket adapter. ``_async/sockets.py`` has the same interface."""

from __future__ import annotations

from websockets.sync.client import ClientConnection, connect

__all__ = ["connect", "receive"]


def receive(socket: ClientConnection, timeout_s: float | None) -> str | bytes:
    """Return the next message. Raises TimeoutError."""
    return socket.recv(timeout_s)
