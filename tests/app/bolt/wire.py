"""A minimal Bolt client, for protocol details that a driver would hide."""

import asyncio
from collections.abc import AsyncIterator, Callable, Generator
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final

from kotoba_server.bolt.connection import BoltConnection
from kotoba_server.bolt.framing import Chunks, chunked
from kotoba_server.bolt.handshake import MAGIC
from kotoba_server.bolt.packstream import Structure, pack, unpack
from kotoba_server.daemon.dev_cluster import HOST, free_ports
from kotoba_server.gateway.main import Gateway
from kotoba_server.http.server import EmbeddedServer

HELLO, GOODBYE, RESET, RUN, BEGIN, COMMIT, ROLLBACK = 0x01, 0x02, 0x0F, 0x10, 0x11, 0x12, 0x13
DISCARD, PULL, TELEMETRY, ROUTE, LOGON, LOGOFF = 0x2F, 0x3F, 0x54, 0x66, 0x6A, 0x6B
ANSWERS: Final = {0x70: "SUCCESS", 0x71: "RECORD", 0x7E: "IGNORED", 0x7F: "FAILURE"}

Message = tuple[Any, ...]
"""Its tag, and its fields."""
ALL: Final = (PULL, {"n": -1})


def packed(value: Any) -> bytes:
    out = bytearray()
    list(pack([value], out, repr, 1 << 30))
    return bytes(out)


def unpacking(data: bytes) -> Generator[None, None, Structure]:
    return unpack(data, lambda structure: structure, lambda *sizes: None, 1 << 20)


def unpacked(data: bytes) -> Structure:
    reading = unpacking(data)
    while True:
        try:
            next(reading)
        except StopIteration as read:
            return Structure(*read.value)


def framed(*messages: Message) -> bytes:
    return b"".join(chunked(packed(Structure(tag, fields))) for tag, *fields in messages)


def handshake(minor: int = 8, major: int = 5) -> bytes:
    return MAGIC + bytes((0, 0, minor, major)) + bytes(12)


def greeting(key: str) -> tuple[Message, Message]:
    return (HELLO, {"user_agent": "a test"}), (LOGON, {"scheme": "bearer", "credentials": key})


def run(statement: str, **parameters: Any) -> Message:
    return RUN, statement, parameters, {}


class Wire:
    """The client's end of a connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self._chunks = Chunks()

    def say(self, *messages: Message) -> None:
        self.writer.write(framed(*messages))

    async def next(self) -> tuple[str, Any]:
        """The kind of an answer and its field; ``END`` where the server has hung up."""
        async with asyncio.timeout(10):
            while (message := self._chunks.next(1 << 30)) is None:
                try:
                    data = await self.reader.read(1 << 16)
                except ConnectionError:
                    data = b""
                if not data:
                    return "END", None
                self._chunks.feed(data)
        tag, fields = unpacked(message)
        return ANSWERS[tag], fields[0] if fields else None

    async def ask(self, *messages: Message) -> list[str]:
        """Return the kind of each response, or a failure's code without ``Neo.``."""
        self.say(*messages)
        outcomes: list[str] = []
        while len(outcomes) < len(messages):
            kind, said = await self.next()
            if kind != "RECORD":
                outcomes.append(said["neo4j_code"][4:] if kind == "FAILURE" else kind)
        return outcomes


class Port:
    """Where a gateway is served in Bolt."""

    def __init__(self, server: EmbeddedServer, number: int) -> None:
        self.server, self.number = server, number
        self.url = f"bolt://{HOST}:{number}"
        self.closers: list[Callable[[], None]] = []

    async def open(self, first: bytes = b"") -> Wire:
        wire = Wire(*await asyncio.open_connection(HOST, self.number))
        self.closers.append(wire.writer.close)
        wire.writer.write(first)
        return wire

    async def stranger(self, minor: int = 8, major: int = 5) -> Wire:
        wire = await self.open(handshake(minor, major))
        assert await wire.reader.readexactly(4) == bytes((0, 0, minor, major))
        return wire

    async def client(self, key: str = "") -> Wire:
        wire = await self.stranger()
        assert await wire.ask(*greeting(key)) == ["SUCCESS", "SUCCESS"]
        return wire


@asynccontextmanager
async def serving_bolt(gateway: Gateway, places: int | None = None) -> AsyncIterator[Port]:
    http, bolt = free_ports(2)
    port = Port(EmbeddedServer(gateway, places=places), bolt)
    await port.server.bind(f"{HOST}:{bolt}", partial(BoltConnection, gateway))
    await port.server.listen(f"{HOST}:{http}")
    try:
        yield port
    finally:
        for close in port.closers:
            close()
        await port.server.close()
