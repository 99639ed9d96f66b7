"""Tests that a client waits for a statement exactly as long as its server is alive."""

import asyncio
import json
import ssl
from contextlib import suppress

import pytest

from kotoba_client import AsyncClient, Client, Unreachable
from kotoba_client._async import liveness as async_liveness
from kotoba_client._sync import liveness as sync_liveness
from kotoba_server.cli.commands.certs import NodeSpec, make_certificates

LINES = b'{"columns":["a"]}\n[1]\n', json.dumps({"truncated": False, "statistics": {}}).encode()


class SlowServer:
    """Sends each part of a result only after three probes, which get ``probe_status``, if any."""

    def __init__(self, probe_status):
        self.probe_status = probe_status
        self.probes = asyncio.Queue()
        self.connections = []

    def accept(self, reader, writer):
        self.connections.append(asyncio.create_task(self.serve(reader, writer)))

    async def serve(self, reader, writer):
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            while (await reader.readuntil(b"\r\n\r\n")).startswith(b"GET /livez "):
                if self.probe_status:
                    writer.write(b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % self.probe_status)
                if self.probe_status == 200:
                    self.probes.put_nowait(None)
            sending = asyncio.create_task(self.send_result(writer))
            await reader.read()
            sending.cancel()
        writer.close()
        with suppress(ConnectionError):
            await writer.wait_closed()

    async def send_result(self, writer):
        first, last = LINES[0], LINES[1] + b"\n"
        head = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(first + last)
        for part in (head + first, last):
            for _ in range(3):
                await self.probes.get()
            writer.write(part)


async def with_asyncio(address, tls):
    async with AsyncClient(address, tls=tls, timeout_s=0) as client:
        return [row async for row in client.cypher_rows("RETURN 1 AS a")]


async def with_threads(address, tls):
    with Client(address, tls=tls, timeout_s=0) as client:
        return await asyncio.to_thread(list, client.cypher_rows("RETURN 1 AS a"))


@pytest.fixture(params=[(with_asyncio, async_liveness), (with_threads, sync_liveness)])
def ask(request, monkeypatch, tmp_path):
    read_rows, liveness = request.param
    monkeypatch.setattr(liveness, "QUIET_S", 0.01)

    async def ask(probe_status, frozen_s, *, has_tls=False):
        context = authority = None
        if has_tls:
            make_certificates(tmp_path, [NodeSpec("node1", ("127.0.0.1",))])
            context, authority = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), tmp_path / "ca.crt"
            context.load_cert_chain(tmp_path / "node1.crt", tmp_path / "node1.key")
        monkeypatch.setattr(liveness, "FROZEN_S", frozen_s)
        slow = SlowServer(probe_status)
        async with await asyncio.start_server(slow.accept, "127.0.0.1", 0, ssl=context) as server:
            try:
                return await read_rows("{}:{}".format(*server.sockets[0].getsockname()), authority)
            finally:
                await asyncio.gather(*slow.connections)

    return ask


@pytest.mark.parametrize("has_tls", [False, True])
async def test_a_live_server_is_awaited_before_and_between_rows(ask, has_tls):
    assert await ask(200, frozen_s=60, has_tls=has_tls) == [{"a": 1}]


@pytest.mark.parametrize("probe_status", [None, 502])
async def test_a_frozen_server_is_given_up(ask, probe_status):
    with pytest.raises(Unreachable) as raised:
        await ask(probe_status, frozen_s=0.3)
    assert "no sign of life" in str(raised.value.why)
