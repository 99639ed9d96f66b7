"""Tests Bolt over WebSocket on a socket, against a fake database."""

import asyncio
import logging

import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed
from websockets.frames import CloseCode, Frame, Opcode

from kotoba_server.audit import AUDIT_LOG
from kotoba_server.bolt.connection import GREETING_BYTES_MAX
from kotoba_server.bolt.framing import Chunks
from kotoba_server.bolt.websocket import FRAME_BYTES_MAX
from kotoba_server.http.connections import HEAD_S_MAX
from tests.app.bolt.test_connection import (
    INVALID,
    OK,
    UNAUTHORIZED,
    limited,
    pass_time,
    until_asked,
)
from tests.app.bolt.wire import (
    ALL,
    ANSWERS,
    BEGIN,
    framed,
    greeting,
    handshake,
    run,
    serving_bolt,
    unpacked,
)

UPGRADE = (
    "GET / HTTP/1.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n{}\r\n\r\n"
)


@pytest.fixture
def gateway():
    return limited(key_bytes_per_s_max=1 << 40, cypher_body_bytes_max=4 << 20)


@pytest.fixture
async def port(gateway):
    async with serving_bolt(gateway) as served:
        yield served


class Browser:
    def __init__(self, socket):
        self.socket, self._chunks = socket, Chunks()

    async def next(self):
        """Return the code of a failure, the fields of a record, a close code, or else the kind."""
        while (message := self._chunks.next(1 << 30)) is None:
            try:
                self._chunks.feed(await asyncio.wait_for(self.socket.recv(), 30))
            except ConnectionClosed:
                return self.socket.close_code
        tag, fields = unpacked(message)
        if ANSWERS[tag] == "FAILURE":
            return fields[0]["neo4j_code"][4:]
        return fields[0] if ANSWERS[tag] == "RECORD" else ANSWERS[tag]

    async def answers(self, count):
        return [await self.next() for _ in range(count)]


async def browser(port, key=None):
    url = port.url.replace("bolt", "ws")
    opened = Browser(await connect(url, max_size=None, proxy=None))
    port.closers.append(opened.socket.transport.abort)
    await opened.socket.send(handshake())
    assert await opened.socket.recv() == bytes((0, 0, 8, 5))
    if key is not None:
        await opened.socket.send(framed(*greeting(key)))
        assert await opened.answers(2) == [OK, OK]
    return opened


def pieces(data, size):
    return [data[at : at + size] for at in range(0, len(data), size)]


@pytest.mark.parametrize(("length", "size"), [(2_000, 1), (50_000, 1_400), (3 << 20, 128 << 10)])
async def test_frame_boundaries_mean_nothing(port, length, size):
    client = await browser(port, "writer")
    parts = pieces(framed(run("RETURN", a=bytes(length)), ALL), size)
    for part in parts:
        await client.socket.send(part)
    assert await client.answers(3) == [OK, [bytes(length)], OK]
    await (await client.socket.ping())
    await client.socket.send(parts)  # the fragments of one message
    assert await client.answers(3) == [OK, [bytes(length)], OK]


async def test_a_large_request_may_follow_the_logon_at_once(port):
    client = await browser(port)
    await client.socket.send(framed(*greeting("writer")))
    await client.socket.send(framed(run("RETURN", a=bytes(100_000)), ALL))
    assert await client.answers(5) == [OK, OK, OK, [bytes(100_000)], OK]


async def test_an_api_key_is_required(port, gateway):
    client = await browser(port)
    await client.socket.send(framed(*greeting("unknown"), run("RETURN")))
    assert await client.answers(3) == [OK, UNAUTHORIZED, CloseCode.NORMAL_CLOSURE]
    assert not gateway.database.calls


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ("Host: localhost:7687", 101),
        ("Host: localhost:7687\r\nOrigin: http://localhost:3000", 101),
        ("Host: localhost:7687\r\nOrigin: https://other.example", 403),
        ("Host: localhost:7687\r\nOrigin: null", 403),
        ("Host: other.example\r\nOrigin: http://other.example", 403),
        ("Host: localhost\r\nOrigin: http://é.example", 403),
        ("Host: localhost\r\nSec-WebSocket-Version: 8", 400),
        ("Cookie: " + "x" * 9_000, 431),
        ("\r\n".join(["Cookie: " + "x" * 8_000] * 10), 431),
    ],
    ids=lambda it: str(it)[:60],
)
async def test_the_opening_handshake_is_checked_like_an_http_request(port, headers, status, caplog):
    with caplog.at_level(logging.INFO, AUDIT_LOG):
        wire = await port.open(UPGRADE.format(headers).encode())
        assert int((await wire.reader.readline()).split()[1]) == status
    audited = [one.outcome for one in caplog.records if one.name == AUDIT_LOG]
    assert audited == ["forbidden"] * (status == 403)


async def test_frames_behind_a_refused_handshake_are_not_executed(port, gateway):
    talk = handshake() + framed(*greeting("writer"), run("CREATE"), ALL)
    request = UPGRADE.format("Host: other.example").encode()
    wire = await port.open(request + Frame(Opcode.BINARY, talk).serialize(mask=True))
    assert (await wire.reader.read()).endswith(b"--allowed-hosts\n")
    assert not gateway.database.calls


@pytest.mark.parametrize(
    ("key", "sent", "answers"),
    [
        (None, [(GREETING_BYTES_MAX + 1).to_bytes(2)], [INVALID, CloseCode.NORMAL_CLOSURE]),
        (None, [bytes(100_000)], [CloseCode.MESSAGE_TOO_BIG]),
        ("writer", [bytes(FRAME_BYTES_MAX + 1)], [CloseCode.MESSAGE_TOO_BIG]),
        ("writer", pieces(framed(run("x" * (5 << 20))), 1 << 19), [INVALID]),
        ("writer", ["RETURN 1"], [CloseCode.UNSUPPORTED_DATA]),
    ],
    ids=["greeting", "first frame", "frame", "message", "text"],
)
async def test_excessive_or_invalid_input_is_refused(port, key, sent, answers):
    client = await browser(port, key)
    for payload in sent:  # written at once, because the server may close before the end
        frame = Frame(Opcode.TEXT, payload.encode()) if isinstance(payload, str) else None
        frame = frame or Frame(Opcode.BINARY, payload)
        client.socket.transport.write(frame.serialize(mask=True))
    assert await client.answers(len(answers)) == answers


async def test_a_client_that_stalls_is_disconnected(port):
    stranger, client = await browser(port), await browser(port, "writer")
    whole = Frame(Opcode.BINARY, framed(run("RETURN"), ALL)).serialize(mask=True)
    client.socket.transport.write(whole + whole[:-3])
    assert await client.answers(3) == [OK, [], OK]
    for seconds in (HEAD_S_MAX + 1, 60):
        await pass_time(port, seconds)
    assert {await stranger.next(), await client.next()} == {CloseCode.ABNORMAL_CLOSURE}


async def test_a_close_frame_rolls_back_the_transaction(port, gateway):
    client = await browser(port, "writer")
    await client.socket.send(framed((BEGIN, {}), run("CREATE")))
    assert await client.answers(2) == [OK, OK]
    await client.socket.close()
    assert client.socket.close_code == CloseCode.NORMAL_CLOSURE
    await until_asked(gateway.database, "rollback")


@pytest.mark.slow
async def test_unread_responses_pause_the_input(port, gateway):
    client = await browser(port, "writer")
    client.socket.transport.pause_reading()
    request = Frame(Opcode.BINARY, framed(run("RETURN", a=bytes(500_000)), ALL))
    client.socket.transport.write(request.serialize(mask=True) * 100)
    (served,) = port.server.connections._connected
    async with asyncio.timeout(30):
        while served._writable.is_set() or served.transport.is_reading():  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    assert len(gateway.database.calls) < 60
    assert served.transport.buffered < FRAME_BYTES_MAX
    client.socket.transport.resume_reading()
    for _ in range(100):
        assert await client.answers(3) == [OK, [bytes(500_000)], OK]
