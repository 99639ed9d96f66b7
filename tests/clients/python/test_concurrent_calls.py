"""Tests how the client admits concurrent calls, against a server that only counts them."""

import asyncio
import json
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from kotoba_client import AsyncClient, Client
from kotoba_client._async import admission, liveness
from kotoba_client.routing import Request
from tests.clients.python.statuses import STATUS

BODY = json.dumps(STATUS).encode()
RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(BODY), BODY)


class Server:
    """Answers at once, except that ``/long`` waits for ``may_end``."""

    def __init__(self):
        self.seen = Counter()
        self.may_end = asyncio.Event()

    async def serve(self, reader, writer):
        self.seen["connections"] += 1
        with suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
            while True:
                path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
                self.seen[path] += 1
                if path == "/long":
                    await self.may_end.wait()
                writer.write(RESPONSE)
        writer.close()


@pytest.fixture
async def server():
    own = Server()
    async with await asyncio.start_server(own.serve, "127.0.0.1", backlog=1000) as listener:
        own.address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        yield own
        own.may_end.set()


def long_call(client):
    request = Request(method="GET", path="/long", timed=False, open_ended=True)
    return asyncio.ensure_future(client.ask(request))


async def until(condition):
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(0.01)


async def test_gathered_calls_share_a_few_connections_and_one_discovery(server, monkeypatch):
    monkeypatch.setattr(admission, "SLOW_S", 600)
    async with AsyncClient(server.address) as client:
        await asyncio.gather(*(client.request("GET", "/short") for _ in range(300)))
    assert (server.seen["/short"], server.seen["/v1/status"]) == (300, 1)
    assert server.seen["connections"] <= admission.PLACES


async def test_long_calls_let_a_short_one_pass_and_share_their_probes(server, monkeypatch):
    monkeypatch.setattr(admission, "PLACES", 10)
    monkeypatch.setattr(liveness, "QUIET_S", 0.3)
    async with AsyncClient(server.address) as client:
        calls = [long_call(client) for _ in range(30)]
        await client.request("GET", "/short")
        await until(lambda: server.seen["/livez"])
        assert not any(call.done() for call in calls)
        server.may_end.set()
        await asyncio.gather(*calls)
    assert server.seen["connections"] <= 30 + 2


async def test_neither_waiting_nor_cancelling_costs_a_call_its_place(server, monkeypatch):
    monkeypatch.setattr(admission, "RUNNING_MAX", 2)
    async with AsyncClient(server.address) as client:
        calls = [long_call(client) for _ in range(5)]
        short = asyncio.ensure_future(client.using(timeout_s=0.2).request("GET", "/short"))
        await until(lambda: server.seen["/long"] == 2)
        await asyncio.sleep(0.3)
        assert not short.done()
        for call in calls:
            call.cancel()
        await short
        calls = [long_call(client) for _ in range(2)]
        await until(lambda: server.seen["/long"] == 4)
        server.may_end.set()
        await asyncio.gather(*calls)


async def test_threads_share_their_connections(server):
    def run():
        with Client(server.address) as client, ThreadPoolExecutor(20) as threads:
            list(threads.map(lambda _: client.request("GET", "/short"), range(200)))

    await asyncio.to_thread(run)
    assert server.seen["/short"] == 200
    assert server.seen["connections"] <= 20
