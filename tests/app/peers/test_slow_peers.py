"""Tests that peers connect however slow they are, and that abandoned attempts leave nothing."""

import asyncio
import contextlib
import socket
import ssl

import httpx
import pytest

from cluster_core.errors import Unreachable
from kotoba_server.peers.duplex import DuplexTransport
from tests.app.peers.nodes import QUICK, Node, closing, until

pytestmark = pytest.mark.asyncio(loop_factories=["uvloop"])
on_both_loops = pytest.mark.asyncio(loop_factories=["uvloop", "asyncio"])


def delay_requests(node, seconds):
    asgi = node.transport.asgi

    async def delayed(scope, receive, send):
        await asyncio.sleep(seconds)
        await asgi(scope, receive, send)

    node.transport.asgi = delayed


async def echo(method, body):
    return body


async def test_a_timeout_that_keeps_expiring_is_lengthened():
    a, b = Node("a"), Node("b")
    b.answer = echo
    delay_requests(b, 0.15)
    async with closing(a, b):
        await b.transport.listen(b.address, b)
        answers = []
        for _ in range(8):
            with contextlib.suppress(Unreachable):
                answers.append(await a.transport.call(b.address, "x", b"late", timeout=0.05))
                break
            answers.append(None)
        assert answers[:2] == [None, None]
        assert answers[-1] == b"late"


@pytest.mark.slow
async def test_peers_connect_although_every_request_outlasts_the_first_timeout():
    a, b = Node("a", config=QUICK), Node("b", config=QUICK)
    delay_requests(a, 1.2)
    delay_requests(b, 1.7)
    async with closing(a, b):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a), within=50)
        await until(lambda: a.transport.send("b", b"x") or bool(b.frames), within=50)


@on_both_loops
async def test_calls_share_one_connection_until_the_peer_closes_it():
    served = []

    async def serve(reader, writer):
        with contextlib.closing(writer):
            served.append(writer)
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nfirst")
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.0 200 OK\r\n\r\nuntil the end")

    async with (
        await asyncio.start_server(serve, "127.0.0.1", 0) as server,
        httpx.AsyncClient(transport=DuplexTransport(), trust_env=False) as client,
    ):
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
        texts = [(await client.post(url)).text for _ in range(4)]
    assert texts == ["first", "until the end"] * 2
    assert len(served) == 2


@on_both_loops
async def test_a_request_cancelled_during_the_tls_handshake_closes_its_socket():
    loop = asyncio.get_running_loop()
    transport = DuplexTransport(ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        url = f"https://127.0.0.1:{listener.getsockname()[1]}/"
        request = asyncio.create_task(transport.handle_async_request(httpx.Request("POST", url)))
        accepted, _ = await loop.sock_accept(listener)
        with accepted, contextlib.suppress(ConnectionResetError):
            assert await loop.sock_recv(accepted, 1 << 16), "the client begins the handshake"
            request.cancel()
            await asyncio.gather(request, return_exceptions=True)
            async with asyncio.timeout(10):
                while await loop.sock_recv(accepted, 1 << 16):
                    pass
