"""Corpus: what the programs of ``tests/libraries`` send, captured once by a proxy before Kotoba.

A program's statements form one case, and each commits by itself. Those that need a plugin or
describe the server are left out, and constants replace the clock and random values.
"""

import random
import re
import select
import socket
import socketserver
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Thread
from typing import Final
from urllib.parse import urlsplit

from neo4j._codec.packstream.v1 import UnpackableBuffer, Unpacker

from benchmarks.harness.command import say
from kotoba_server.bolt.framing import Chunks
from kotoba_server.bolt.handshake import Handshake
from kotoba_server.daemon.dev_cluster import HOST
from tests.documents import ROOT
from tests.libraries.test_libraries import JAVASCRIPT_LIBRARIES, LIBRARIES, run_library
from tests.oracle.cases import Case, Statement
from tests.oracle.runs import kotoba_url

__all__ = ["cases"]

_CAPTURES: Final = ROOT / ".venv/cache/oracle/libraries"
_RUN: Final = b"\xb3\x10"
_LEFT_OUT: Final = re.compile(r"(?i)\b(apoc|gds|dbms)\.|\b(CREATE|SHOW) (DATABASE|PROCEDURE)")
_CONSTANTS: Final = {
    "timestamp()": "1700000000000",
    "datetime()": "datetime('2024-01-01T00:00Z')",
    "randomUUID()": "'uuid-{number}'",
    "rand()": "0.5",
}


def cases(chance: random.Random) -> Iterator[Case]:
    packages = sorted({*LIBRARIES, *JAVASCRIPT_LIBRARIES} - {"graphdatascience"})
    for package in chance.sample(packages, len(packages)):
        statements = []
        for number, message in enumerate(_captured(package)):
            text, parameters, _ = Unpacker(UnpackableBuffer(message)).unpack().fields
            for call, constant in _CONSTANTS.items():
                text = text.replace(call, constant.format(number=number))
            if not _LEFT_OUT.search(text):
                statements.append(Statement(text, parameters))
        yield Case(tuple(statements), topic=package)


def _captured(package: str) -> list[bytes]:
    """Return the RUN messages of a program, which runs only if they have not been saved."""
    file = _CAPTURES / f"{package}.hex"
    if not file.exists():
        say(f"capturing the statements of {package} (once)")
        messages: list[bytes] = []
        with (
            kotoba_url() as url,
            _proxy(urlsplit(url).port, messages) as port,
            tempfile.TemporaryDirectory() as folder,
        ):
            run_library(package, f"bolt://{HOST}:{port}", Path(folder))
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("\n".join(m.hex() for m in messages if m.startswith(_RUN)))
    return [*map(bytes.fromhex, file.read_text().split())]


@contextmanager
def _proxy(server_port: int, messages: list[bytes]) -> Iterator[int]:
    def relay(client: socket.socket, *_) -> None:
        handshake, chunks = Handshake(), Chunks()
        with socket.create_connection((HOST, server_port)) as server, suppress(ConnectionError):
            while data := (source := select.select([client, server], [], [])[0][0]).recv(1 << 16):
                if source is client and handshake.version is None:
                    handshake.feed(data)
                    chunks.feed(handshake.unread if handshake.version else b"")
                elif source is client:
                    chunks.feed(data)
                messages.extend(iter(lambda: chunks.next(1 << 30), None))
                (server if source is client else client).sendall(data)

    with socketserver.ThreadingTCPServer((HOST, 0), relay) as proxy:
        Thread(target=proxy.serve_forever).start()
        try:
            yield proxy.server_address[1]
        finally:
            proxy.shutdown()
