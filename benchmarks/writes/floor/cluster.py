"""A cluster of three skeleton servers that takes the same load as a real cluster."""

import socket
import subprocess
import sys
import tempfile
import time
from typing import Final

import orjson

from benchmarks.harness.http.systems import DYING_WITH_US, READ_NAMES
from kotoba_server.daemon.dev_cluster import HOST, free_ports

__all__ = ["Skeletons"]

_READY_S: Final = 30.0
_CREATION: Final = b"POST / HTTP/1.1\r\n\r\n" + orjson.dumps(
    {"labels": ["Read"], "properties": {"name": "read", "data": "kotobadb" * 16}}
)


class Skeletons:
    """Three processes of ``skeleton.py``, whose docstring explains ``bare``."""

    name = "kotoba"
    """Selects the request format of the load generator."""

    def __init__(self, *, bare: bool) -> None:
        self._kind = "bare" if bare else "vertices"
        self._folder = tempfile.TemporaryDirectory(prefix="kotoba-floor-")
        ports = free_ports(6)
        self._public, self._internal = ports[:3], ports[3:]
        self._processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        command = [
            *DYING_WITH_US,
            sys.executable,
            "-m",
            "benchmarks.writes.floor.skeleton",
            self._kind,
        ]
        for number, public in enumerate(self._public):
            ports = [public, *self._internal[number:], *self._internal[:number]]
            folder = f"{self._folder.name}/{number}"
            self._processes.append(subprocess.Popen([*command, folder, *map(str, ports)]))
        for port in self._public:
            _connect(port).close()

    def close(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()
        self._folder.cleanup()

    def write_urls(self) -> list[str]:
        return [f"http://{HOST}:{port}" for port in self._public]

    read_urls = write_urls

    def preload(self) -> list[str]:
        """Create the vertices one at a time, because a skeleton needs each request in one piece."""
        with _connect(self._public[0]) as connection:
            return [_create(connection) for _ in range(READ_NAMES)]


def _create(connection: socket.socket) -> str:
    connection.sendall(_CREATION)
    return str(orjson.loads(connection.recv(1 << 10).partition(b"\r\n\r\n")[2])["cid"])


def _connect(port: int) -> socket.socket:
    deadline = time.monotonic() + _READY_S
    while True:
        try:
            return socket.create_connection((HOST, port))
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)
