"""Blocking WebSocket adapter. ``_async/sockets.py`` has the same interface."""

import atexit
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from websockets.sync import client
from websockets.sync.client import ClientConnection

__all__ = ["ClientConnection", "connect", "receive"]


@contextmanager
def connect(url: str, **options: Any) -> Iterator[ClientConnection]:
    """Open a socket. It is closed at exit: later, its thread is frozen and closing would hang."""
    with client.connect(url, **options) as socket:
        atexit.register(socket.close)
        try:
            yield socket
        finally:
            atexit.unregister(socket.close)


def receive(socket: ClientConnection, timeout_s: float | None) -> str | bytes:
    """Return the next message. Raises TimeoutError."""
    return socket.recv(timeout_s)
