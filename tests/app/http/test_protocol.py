"""Tests the HTTP and WebSocket protocols with refused, malformed and fragmented requests."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import pytest

from kotoba_server.daemon.dev_cluster import free_ports
from kotoba_server.http.server import ASGIApp, EmbeddedServer, Receive, Scope, Send
from tests.waiting import idle

UPGRADE = (
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
)


@asynccontextmanager
async def connected(
    app: ASGIApp,
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """A client of ``app``; all of it may take 10 s."""
    server = EmbeddedServer(app)
    (port,) = free_ports(1)
    await server.listen(f"127.0.0.1:{port}")
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    try:
        async with asyncio.timeout(10):
            yield reader, writer
    finally:
        writer.close()
        await server.close()


async def nobody(scope: Scope, receive: Receive, send: Send) -> None:
    raise AssertionError("asked")


@pytest.mark.parametrize(
    ("path", "headers", "status"),
    [("/" + "a" * 9_000, "", b"414"), ("/", "a: b\r\n" * 200, b"431")],
    ids=["long", "many"],
)
async def test_an_oversized_websocket_request_gets_an_error_status(
    path: str, headers: str, status: bytes
) -> None:
    """Newer versions of uvicorn send the specific status; for older ones we send 400."""
    async with connected(nobody) as (reader, writer):
        writer.write(f"GET {path} HTTP/1.1\r\nHost: x\r\n{headers}{UPGRADE}\r\n".encode())
        assert (await reader.read()).startswith((b"HTTP/1.1 400 ", b"HTTP/1.1 %b " % status))


async def test_refused_websockets_do_not_fill_the_log(caplog: pytest.LogCaptureFixture) -> None:
    async def refuse(scope: Scope, receive: Receive, send: Send) -> None:
        await send({"type": "websocket.http.response.start", "status": 401, "headers": []})
        await send({"type": "websocket.http.response.body", "body": b"no"})

    async with connected(refuse) as (reader, writer):
        writer.write(f"GET / HTTP/1.1\r\nHost: x\r\n{UPGRADE}\r\n".encode())
        answer = await reader.read()
    assert answer.startswith(b"HTTP/1.1 401 ")
    assert answer.endswith(b"no")
    assert not caplog.records


@pytest.mark.parametrize(
    "body",
    [
        (b"content-length: 5\r\n\r\nhello",),
        (b"content-length: 5\r\n\r\n", b"he", b"llo"),
        (b"transfer-encoding: chunked\r\n\r\n5\r\nhello\r\n", b"0\r\n\r\n"),
    ],
    ids=["whole", "in pieces", "chunked"],
)
async def test_a_request_that_offers_http_2_is_served(body: tuple[bytes, ...]) -> None:
    """Java's client does, with each request."""
    asked: list[bytes] = []

    async def listen(scope: Scope, receive: Receive, send: Send) -> None:
        message = await receive()
        asked.append(message["body"])
        while message["more_body"]:
            message = await receive()
            asked[-1] += message["body"]
        await send({"type": "http.response.start", "status": 204, "headers": []})
        await send({"type": "http.response.body"})

    offer = b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAEAAEAA\r\n"
    head = b"POST / HTTP/1.1\r\nHost: x\r\n" + offer
    next_one = b"GET / HTTP/1.1\r\n" + offer
    async with connected(listen) as (reader, writer):
        for piece in (head, *body, head, *body[:-1], body[-1] + next_one, b"\r\n"):
            writer.write(piece)
            await asyncio.sleep(0.01)
        for _ in range(3):
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 204 ")
    assert asked == [b"hello", b"hello", b""]


@pytest.mark.parametrize("hosts", [[], [b"x"], [b"x", b"y"]])
async def test_the_application_gets_the_host_headers_that_were_sent(hosts: list[bytes]) -> None:
    seen = []

    async def listen(scope: Scope, receive: Receive, send: Send) -> None:
        seen.extend(value for name, value in scope["headers"] if name == b"host")
        await send({"type": "http.response.start", "status": 204, "headers": []})
        await send({"type": "http.response.body"})

    async with connected(listen) as (reader, writer):
        writer.write(b"GET / HTTP/1.1\r\n%b\r\n" % b"".join(b"Host: %b\r\n" % it for it in hosts))
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 204 ")
    assert seen == hosts


class Stuck:
    """An application that answers the first one at length, and others when it is cancelled."""

    def __init__(self) -> None:
        self.begun = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self.begun += 1
        size, headers = 16 << 20, []
        if self.begun > 1:
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            size, headers = 0, [(b"connection", b"close")]
        headers.append((b"content-length", b"%d" % size))
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": bytes(size)})


@pytest.mark.slow
async def test_a_stopping_server_starts_no_request_and_waits_for_no_reader() -> None:
    app = Stuck()
    server = EmbeddedServer(app)
    (port,) = free_ports(1)
    await server.listen(f"127.0.0.1:{port}")
    _, writer = await asyncio.open_connection("127.0.0.1", port, limit=1)
    writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n" * 4)
    async with asyncio.timeout(10):
        while app.begun < 2:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await server.close()
        await idle(0.05)
        running = [one for one in asyncio.all_tasks() if one is not asyncio.current_task()]
    writer.close()
    assert (app.begun, running) == (2, [])


async def reading_unless_refused(scope, receive, send):
    while scope["path"] != "/refused" and (await receive())["more_body"]:
        pass
    headers = [(b"content-length", b"0")]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body"})


async def test_a_response_instead_of_100_continue_closes_the_connection():
    head = b"POST %b HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n"
    async with connected(reading_unless_refused) as (reader, writer):
        writer.write(head % b"/")
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 100 ")
        writer.write(b"{}")
        assert b"connection: close" not in await reader.readuntil(b"\r\n\r\n")
        writer.write(head % b"/refused")
        assert b"connection: close" in await reader.read()


async def test_every_response_has_one_date():
    async def app(scope, receive, send):
        if scope["type"] == "http":
            await reading_unless_refused(scope, receive, send)
        else:
            await send({"type": "websocket.accept"})

    for last in (UPGRADE, f"a: {'b' * 70_000}\r\n"):
        async with connected(app) as (reader, writer):
            for headers in ("", "", last):  # the second takes the fast path
                writer.write(f"GET / HTTP/1.1\r\nHost: x\r\n{headers}\r\n".encode())
                head = (await reader.readuntil(b"\r\n\r\n")).lower()
                assert len(re.findall(rb"\ndate: \w{3}, .{20} gmt\r", head)) == 1, head
