"""Minimal HTTP client on a raw socket, which keeps client overhead out of the measurements."""

import re
import socket
import time
from typing import Final, NamedTuple

__all__ = ["Answer", "Connection"]

_HEAD: Final = re.compile(
    rb"HTTP/1\.1 (\d+).*?\r\ncontent-length: (\d+).*?\r\n\r\n", re.DOTALL | re.IGNORECASE
)


class Answer(NamedTuple):
    status: int
    body: bytes
    took_ms: float
    """From just before the first byte is sent until the last byte is received."""


class Connection:
    """A connection to one server, with one request in flight at a time."""

    def __init__(self, address: str) -> None:
        host, _, port = address.rpartition(":")
        self._address = address
        self._socket = socket.create_connection((host, int(port)), timeout=60)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def ask(self, path: str, body: bytes = b"") -> Answer:
        """Send a GET, or a JSON POST if there is a body."""
        lines = f"{'POST' if body else 'GET'} {path} HTTP/1.1\r\nHost: {self._address}\r\n"
        if body:
            lines += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        request = lines.encode() + b"\r\n" + body
        began = time.perf_counter()
        self._socket.sendall(request)
        received = self._receive()
        while (head := _HEAD.match(received)) is None:
            received += self._receive()
        while len(received) < head.end() + int(head[2]):
            received += self._receive()
        took_ms = (time.perf_counter() - began) * 1000
        return Answer(int(head[1]), received[head.end() :], took_ms)

    def _receive(self) -> bytes:
        if not (received := self._socket.recv(1 << 16)):
            raise ConnectionError(f"{self._address} has closed the connection")
        return received

    def close(self) -> None:
        self._socket.close()
