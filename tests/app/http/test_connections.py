"""Tests connection limits and timeouts for unauthenticated clients, and the exemption of peers."""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from cluster_core.common.resources import descriptors
from cluster_core.graph.model.events import Change
from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import free_ports
from kotoba_server.gateway.main import create_app
from kotoba_server.http import connections
from kotoba_server.http.connections import GRACE_S, HEAD_S_MAX, IDLE_S_MAX, Connections, MinimumRate
from kotoba_server.http.protocol import HEAD_BYTES_MAX, PIPELINED_MAX, BoundedHttp
from kotoba_server.http.server import ASGIApp, EmbeddedServer, Receive, Scope, Send
from kotoba_server.tls import NodeTls, TlsFiles
from tests.app.fake_database import FakeDatabase
from tests.waiting import idle

PLACES = 4
LARGE = 16 << 20
GET = b"GET /%s HTTP/1.1\r\nhost: a\r\n\r\n"
PEER = b"POST /internal/v1/stream HTTP/1.1\r\nproven: yes\r\ncontent-length: %d\r\n\r\n"
UPGRADE = (
    b"GET /%s HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\n"
    b"sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
)
CHUNKED = b"POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n"
POST = b"POST /%s HTTP/1.1\r\nhost: a\r\ncontent-length: %d\r\n\r\n"


async def application(scope: Scope, receive: Receive, send: Send) -> None:
    """Reads the whole body, then answers; ``/large`` with more than sockets hold, and ``/open`` as
    well, to anybody. Who sends ``proven`` is a peer."""
    if (b"proven", b"yes") in scope["headers"]:
        scope["mark_long_lived"]()
    if scope["path"] == "/open":
        scope["mark_evictable"]()
    while (message := await receive()).get("more_body"):
        pass
    if message["type"] == "http.disconnect":
        return
    body = b"x" * LARGE if scope["path"] in ("/large", "/open") else b"fine"
    headers = [(b"content-length", b"%d" % len(body))]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body", "body": body, "more_body": True})
    await send({"type": "http.response.body", "body": b""})  # waits until the client has read


class Client:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    def send(self, data: bytes) -> None:
        self._writer.write(data)

    async def answer(self) -> tuple[int, dict[str, str], bytes]:
        async with asyncio.timeout(10):
            head = (await self._reader.readuntil(b"\r\n\r\n")).decode()
            status, *lines = head.strip().split("\r\n")
            headers = dict(line.lower().split(": ", 1) for line in lines)
            body = await self._reader.readexactly(int(headers["content-length"]))
        return int(status.split()[1]), headers, body

    async def take(self, size: int) -> None:
        async with asyncio.timeout(10):
            await self._reader.readexactly(size)

    async def ask(self, data: bytes = GET % b"") -> int:
        self.send(data)
        status, _, _ = await self.answer()
        return status

    async def is_closed(self) -> bool:
        """Wait for the server to close the connection, and return True if it does."""
        try:
            async with asyncio.timeout(10):
                await self._reader.read()
        except ConnectionError:
            pass
        return True

    async def is_open(self) -> bool:
        return await self.ask() == 200

    def leave(self) -> None:
        self._writer.close()


class Server(EmbeddedServer):
    def __init__(
        self, port: int, app: ASGIApp = application, tls: ssl.SSLContext | None = None
    ) -> None:
        super().__init__(app, ssl=tls)
        self.trust: ssl.SSLContext | None = None
        """The TLS context for clients."""
        self._port = port
        self._clients: list[Client] = []

    async def client(self) -> Client:
        opening = asyncio.open_connection("127.0.0.1", self._port, ssl=self.trust)
        self._clients.append(Client(*await opening))
        return self._clients[-1]

    async def after(self, seconds: float) -> None:
        """Run the periodic check as if ``seconds`` had passed since the last one."""
        now = asyncio.get_running_loop().time()
        await self.connections.close_overdue(now)
        await self.connections.close_overdue(now + seconds)

    async def until(self, is_so: Callable[[Connections], bool]) -> None:
        async with asyncio.timeout(10):
            while not is_so(self.connections):  # noqa: ASYNC110 (it has no events for tests)
                await asyncio.sleep(0.001)

    async def close(self) -> None:
        for client in self._clients:
            client.leave()
        await super().close()


@pytest.fixture
async def server(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Server]:
    monkeypatch.setattr(descriptors, "for_clients", lambda: PLACES)
    port = free_ports(1)[0]
    one = Server(port)
    await one.listen(f"127.0.0.1:{port}")
    yield one
    await one.close()


@pytest.fixture(params=["http", "https"])
async def either(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Server]:
    port = free_ports(1)[0]
    if request.param == "http":
        one = Server(port)
    else:
        make_certificates(tmp_path, [NodeSpec("a", ("127.0.0.1",))])
        tls = NodeTls(TlsFiles(tmp_path / "a.crt", tmp_path / "a.key"), "a")
        one = Server(port, tls=tls.for_clients)
        one.trust = ssl.create_default_context(cafile=str(tmp_path / "ca.crt"))
    await one.listen(f"127.0.0.1:{port}")
    yield one
    await one.close()


async def test_total_header_size_is_bounded(server: Server) -> None:
    for name in (b"a", b"a" * 1_000):
        lines = b"".join(
            b"%s%d: b\r\n" % (name, n) for n in range(HEAD_BYTES_MAX // len(name) // 4)
        )
        client = await server.client()
        client.send(b"GET / HTTP/1.1\r\n" + lines * 5 + b"\r\n")
        status, headers, body = await client.answer()
        assert (status, headers["content-type"]) == (431, "application/problem+json")
        assert json.loads(body)["code"] == "headers_too_large"
        assert json.loads(body)["limit"] == HEAD_BYTES_MAX


async def test_endless_headers_are_refused_while_they_arrive(server: Server) -> None:
    client = await server.client()
    client.send(b"GET / HTTP/1.1\r\na: ")
    await server.until(lambda connections: len(connections.idle) == 1)
    for _ in range(20):
        client.send(b"b" * 10_000)
        await asyncio.sleep(0)
    assert (await client.answer())[0] == 431


@pytest.mark.parametrize("part", [b"a: b\r\n" * 2_000, b"c" * 10_000])
async def test_chunked_trailers_have_the_same_size_limit(server: Server, part: bytes) -> None:
    client = await server.client()
    client.send(CHUNKED + b"1\r\nx\r\n0\r\na: ")
    await turns()
    client.send(part * 100)
    assert await client.is_closed()


async def test_a_chunked_body_may_come_in_any_pieces(server: Server) -> None:
    client = await server.client()
    chunk = b"%x\r\n" % 200_000 + b"x" * 200_000 + b"\r\n"
    for piece in (CHUNKED, chunk[:3], chunk[3:7], chunk[7:], chunk + b"5", b"\r\n", b"12345\r\n"):
        client.send(piece)
        await asyncio.sleep(0.001)
    assert await client.ask(b"0\r\na: b\r\n\r\n") == 200
    await server.after(HEAD_S_MAX + 1)
    assert await client.is_open()


async def test_a_body_of_nothing_but_tiny_chunks_is_refused(server: Server) -> None:
    client = await server.client()
    client.send(CHUNKED)
    await turns()
    client.send(b"1\r\n \r\n" * 500_000)
    assert await client.is_closed()


async def test_a_fast_sender_is_read_once_per_loop_iteration(server: Server) -> None:
    client = await server.client()
    client.send(CHUNKED)
    await turns()
    guest = next(iter(server._server.server_state.connections))
    assert isinstance(guest, BoundedHttp)
    guest.data_received((b"20\r\n" + b" " * 32 + b"\r\n") * 1_800)
    assert not guest.transport.is_reading()
    await turns()
    assert guest.transport.is_reading()
    assert await client.ask(b"0\r\n\r\n") == 200


async def test_headers_below_the_bound_are_fine_in_any_pieces(server: Server) -> None:
    client = await server.client()
    request = b"GET / HTTP/1.1\r\na: " + b"b" * (HEAD_BYTES_MAX - 100) + b"\r\n\r\n"
    for begin in range(0, len(request), 20_000):
        client.send(request[begin : begin + 20_000])
        await asyncio.sleep(0.001)
    assert (await client.answer())[0] == 200
    assert await client.ask(POST % (b"", 200_000) + b"x" * 200_000 + GET[:-2] % b"") == 200


async def test_a_connection_with_unfinished_headers_is_closed(server: Server) -> None:
    slow, idle = await server.client(), await server.client()
    assert await idle.is_open()
    assert await slow.is_open()
    slow.send(b"GET / HT")
    await turns()
    await server.after(HEAD_S_MAX + 1)
    assert await slow.is_closed()
    assert await idle.is_open()


async def test_a_connection_without_a_request_is_closed(server: Server) -> None:
    client = await server.client()
    await server.until(lambda connections: len(connections.idle) == 1)
    await server.after(IDLE_S_MAX + 1)
    assert await client.is_closed()


async def test_a_trickling_body_is_closed_but_a_peer_stream_stays_open(
    server: Server,
) -> None:
    client, peer = await server.client(), await server.client()
    client.send(POST % (b"", 1_000) + b"x")
    peer.send(PEER % 1_000 + b"x")
    await turns()
    await server.after(GRACE_S + 1)
    assert await client.is_closed()
    peer.send(b"x" * 999)
    assert (await peer.answer())[0] == 200


async def test_a_connection_that_only_claims_to_be_a_peer_stream_is_counted(server: Server) -> None:
    for request in (UPGRADE, GET, POST.replace(b"%d", b"9")):
        client = await server.client()
        client.send(request % b"internal/v1/stream")
        await turns()
        assert not server.connections.streams
        client.leave()
    await server.until(lambda connections: connections.count() == 0)


async def test_a_connection_with_an_unread_response_is_closed(either: Server) -> None:
    client = await either.client()
    client.send(GET % b"large")
    await turns()
    await either.after(GRACE_S + 1)
    await either.until(lambda connections: connections.count() == 0)


async def test_a_slow_reader_gets_all_of_a_large_response(either: Server) -> None:
    client = await either.client()
    client.send(GET % b"large")
    await turns()
    now = asyncio.get_running_loop().time()
    await either.connections.close_overdue(now)
    await client.take(LARGE // 4)
    await turns()
    await either.connections.close_overdue(now + IDLE_S_MAX + 1)
    await client.take(LARGE - LARGE // 4)


async def test_a_subscriber_that_does_not_read_is_closed_silently(
    caplog: pytest.LogCaptureFixture,
) -> None:
    database = FakeDatabase()
    change = Change(op="create_node", cid="a", version=None, partition=1, timestamp=1)
    large = replace(change, labels=("x" * 1_000_000,))
    for _ in range(LARGE // 1_000_000):
        database.subscription.queue.put_nowait(large)
    port = free_ports(1)[0]
    server = Server(port, create_app(database))
    await server.listen(f"127.0.0.1:{port}")
    client = await server.client()
    client.send(UPGRADE % b"v1/events")
    async with asyncio.timeout(10):
        while not database.calls:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    await turns()
    assert server.connections.count() == 1
    await server.after(GRACE_S + 1)
    await server.until(lambda connections: connections.count() == 0)
    async with asyncio.timeout(10):
        while not database.subscription.closed:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    await server.close()
    assert not [record for record in caplog.records if record.exc_info]


async def test_the_longest_idle_connection_is_evicted(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "IDLE_S_MIN", 0.0)
    old = [await server.client() for _ in range(PLACES)]
    for client in old:
        assert await client.is_open()
    assert await old[0].is_open()
    new = await server.client()
    assert await new.is_open()
    assert await old[1].is_closed()
    assert await old[0].is_open()
    assert await old[2].is_open()


@pytest.mark.parametrize(("path", "status"), [(b"open", 200), (b"large", 503)])
async def test_a_slow_reader_of_a_public_resource_is_evicted(
    server: Server, monkeypatch: pytest.MonkeyPatch, path: bytes, status: int
) -> None:
    monkeypatch.setattr(connections, "IDLE_S_MIN", 0.0)
    for _ in range(PLACES):
        (await server.client()).send(GET % path)
    await turns()
    assert await (await server.client()).ask() == status


async def test_a_pipelined_request_protects_its_connection_from_eviction(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "IDLE_S_MIN", 0.0)
    busy = [await server.client() for _ in range(PLACES)]
    for client in busy:
        client.send(GET % b"open" + POST % (b"", 10) + b"x")
    for client in busy:
        assert (await client.answer())[0] == 200
    await turns()
    assert await (await server.client()).ask() == 503
    for client in busy:
        client.send(b"x" * 9)
        assert (await client.answer())[0] == 200


@pytest.mark.parametrize("has_key", [True, False])
async def test_an_unauthenticated_websocket_is_evicted(
    monkeypatch: pytest.MonkeyPatch, has_key: bool
) -> None:
    monkeypatch.setattr(connections, "IDLE_S_MIN", 0.0)
    database = FakeDatabase()
    monkeypatch.setattr(descriptors, "for_clients", lambda: PLACES)
    if not has_key:
        monkeypatch.setattr(database, "identify", lambda digest, may_be_old=False: None)
    port = free_ports(1)[0]
    server = Server(port, create_app(database))
    await server.listen(f"127.0.0.1:{port}")
    for _ in range(PLACES):
        (await server.client()).send(UPGRADE % b"v1/events")
    await turns()
    client = await server.client()
    status = await client.ask(b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n")
    assert status == (503 if has_key else 200)
    await server.close()


async def test_a_websocket_protocol_error_is_no_server_fault(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    database = FakeDatabase()
    monkeypatch.setattr(database, "identify", lambda digest, may_be_old=False: None)
    port = free_ports(1)[0]
    server = Server(port, create_app(database))
    await server.listen(f"127.0.0.1:{port}")
    client = await server.client()
    client.send(UPGRADE % b"v1/events")
    await turns()
    client.send(b"\x81\x81\0\0\0\0x" + b"\x81\x81\0\0\0\0\xff")  # no key, then no text
    assert await client.is_closed()
    await server.close()
    assert "Exception in ASGI application" not in caplog.text


async def test_a_flood_of_pings_ends_the_websocket() -> None:
    port = free_ports(1)[0]
    server = Server(port, create_app(FakeDatabase()))
    await server.listen(f"127.0.0.1:{port}")
    client = await server.client()
    client.send(UPGRADE % b"v1/events")
    await turns()
    ping = b"\x89\x80mask"
    client.send(ping * 100)
    await turns()
    assert server.connections.count() == 1
    client.send(ping * 10_000)
    await server.until(lambda connections: connections.count() == 0)
    await server.close()


async def test_a_connection_without_a_tls_handshake_is_evicted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(descriptors, "for_clients", lambda: PLACES)
    make_certificates(tmp_path, [NodeSpec("a", ("127.0.0.1",))])
    port = free_ports(1)[0]
    tls = NodeTls(TlsFiles(tmp_path / "a.crt", tmp_path / "a.key"), "a")
    server = Server(port, tls=tls.for_clients)
    await server.listen(f"127.0.0.1:{port}")
    silent = [await server.client() for _ in range(3 * PLACES)]
    trust = ssl.create_default_context(cafile=str(tmp_path / "ca.crt"))
    try:
        async with asyncio.timeout(HEAD_S_MAX / 2):
            is_served = False
            while not is_served:  # who comes in the first 0.1 s is asked to try again
                client = Client(*await asyncio.open_connection("127.0.0.1", port, ssl=trust))
                is_served = await client.is_open()
                client.leave()
        assert await silent[0].is_closed()
    finally:
        await server.close()
    assert server.connections.count() == 0


async def test_a_server_that_stops_waits_for_no_handshake(tmp_path: Path) -> None:
    make_certificates(tmp_path, [NodeSpec("a", ("127.0.0.1",))])
    port = free_ports(1)[0]
    tls = NodeTls(TlsFiles(tmp_path / "a.crt", tmp_path / "a.key"), "a")
    server = Server(port, tls=tls.for_clients)
    before = asyncio.all_tasks()
    await server.listen(f"127.0.0.1:{port}")
    silent = await server.client()
    await server.until(lambda connections: len(connections.arriving) == 1)
    await EmbeddedServer.close(server)
    assert asyncio.all_tasks() <= before, "tasks are left"
    assert await silent.is_closed()
    silent.leave()


async def test_peers_can_connect_when_busy_clients_hold_all_slots(server: Server) -> None:
    busy = [await server.client() for _ in range(PLACES)]
    for client in busy:
        client.send(POST % (b"", 10) + b"x")
    await turns()
    late = await server.client()
    late.send(GET % b"")
    status, headers, body = await late.answer()
    assert (status, headers["retry-after"], json.loads(body)["code"]) == (503, "1", "overloaded")
    late.leave()
    peer = await server.client()
    assert await peer.ask(GET % b"internal/v1/hello") == 200
    for client in busy:
        client.send(b"x" * 9)
        assert (await client.answer())[0] == 200


async def test_the_request_path_does_not_make_a_client_a_peer(server: Server) -> None:
    client, other = await server.client(), await server.client()
    assert await client.ask(POST % (b"internal/v1/stream", 1) + b"x") == 200
    assert server.connections.count() == 2
    other.send(UPGRADE % b"internal/v1/stream")
    assert await other.is_closed()
    client.leave()
    await server.until(lambda connections: connections.count() == 0 and not connections.streams)


async def test_pipelined_requests_are_bounded(server: Server) -> None:
    client = await server.client()
    client.send(GET % b"" * (PIPELINED_MAX + 2))
    assert await client.is_closed()
    client = await server.client()
    client.send(GET % b"" * PIPELINED_MAX)
    assert {(await client.answer())[0] for _ in range(PIPELINED_MAX)} == {200}


async def test_a_websocket_upgrade_waits_for_the_previous_response(
    server: Server,
) -> None:
    client = await server.client()
    client.send(GET % b"" + UPGRADE % b"")
    assert await client.is_closed()
    await server.until(lambda connections: connections.count() == 0)
    assert not server.connections.idle


def test_the_minimum_rate_is_measured_from_the_start_of_the_transfer() -> None:
    pace = MinimumRate()
    assert pace.is_kept(0.0, 100, owing=True)
    assert pace.is_kept(GRACE_S, 100, owing=True)
    assert not pace.is_kept(GRACE_S + 1, 100, owing=True)
    assert pace.is_kept(GRACE_S + 1, 100_000, owing=True)
    assert pace.is_kept(GRACE_S + 2, 100, owing=False)
    assert pace.is_kept(3 * GRACE_S, 100, owing=True)


async def turns() -> None:
    """Time for what was sent to arrive."""
    await idle(0.05)
