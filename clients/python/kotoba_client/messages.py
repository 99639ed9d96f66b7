"""One attempt of a request as a transport sends it, and the limits that both transports share."""

import socket
from collections.abc import Mapping
from typing import Final, NamedTuple

__all__ = ["CONNECT_S", "IDLE_MAX", "IDLE_S", "SOCKET_OPTIONS", "Message"]

CONNECT_S: Final = 2.0
IDLE_S: Final = 60.0
"""Keep-alive expiry. Servers close idle connections after 75 s."""
IDLE_MAX: Final = 128
"""Idle connections that are kept for each server."""
SOCKET_OPTIONS: Final = [
    (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    *(
        (socket.IPPROTO_TCP, getattr(socket, name), seconds)
        for name, seconds in (("TCP_KEEPIDLE", 15), ("TCP_KEEPINTVL", 5))
        if hasattr(socket, name)
    ),
]
"""TCP keep-alive detects a connection that is broken although its server is alive."""


class Message(NamedTuple):
    method: str
    url: str
    """The server's URL. It may have credentials, and a path that precedes ``path``."""
    path: str
    headers: Mapping[str, str]
    wait_s: float
    """The timeout of each write and read."""
    parameters: Mapping[str, str] | None = None
    content: bytes | None = None
    open_ended: bool = False
    """True if a read has no timeout, and lasts as long as the server is alive."""
    streamed: bool = False
    """True to return the response unread."""
