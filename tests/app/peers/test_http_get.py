"""Tests of ``LOAD CSV`` from URLs, against HTTP servers on the loopback interface."""

import asyncio
import gzip
from contextlib import asynccontextmanager, suppress

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, ImportConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import OutcomeUnknown, Terminated
from kotoba_server.peers.http_get import http_get

LOAD = "LOAD CSV FROM $url AS row RETURN row"
OK = b"HTTP/1.1 200 OK\r\n\r\n"


class Host:
    """Answers with the bytes in ``responses``. ``/stalls`` and ``/endless`` never end."""

    def __init__(self):
        self.address = ""
        self.responses = {"/a.csv": OK + b"a,b\n"}
        self.requests = []
        self.asked, self.dropped = asyncio.Event(), asyncio.Event()

    def redirect(self, path, location):
        self.responses[path] = f"HTTP/1.1 302 Found\r\nLocation: {location}\r\n\r\n".encode()

    async def serve(self, reader, writer):
        self.requests.append(head := (await reader.readuntil(b"\r\n\r\n")).decode())
        self.asked.set()
        path = head.split()[1].partition("?")[0]
        with suppress(ConnectionError):
            writer.write(self.responses.get(path, OK))
            while path == "/endless":
                writer.write(self.responses["filling"] * 8_192)
                await writer.drain()
                await asyncio.sleep(0)
            if path == "/stalls":
                await reader.read()
        writer.close()
        self.dropped.set()


@asynccontextmanager
async def serving():
    host = Host()
    async with await asyncio.start_server(host.serve, "127.0.0.1", 0) as server:
        host.address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        yield host


@pytest.fixture
async def hosts():
    """Two allowed hosts, and one that is not."""
    async with serving() as first, serving() as second, serving() as other:
        yield first, second, other


@pytest.fixture
async def cluster(hosts):
    config = ClusterConfig(
        partition_count=1,
        imports=ImportConfig(hosts=(hosts[0].address, hosts[1].address)),
        limits=LimitConfig(slow_statement_ms=1),
    )
    node = KotobaCluster("node1", config, http_get=http_get)
    await node.start("node1:1")
    await node.ready()
    yield node
    await node.stop()


async def load(cluster, url, statement=LOAD, **how):
    return (await cluster.execute_cypher(statement, {"url": url}, **how)).rows


async def test_a_download_takes_no_proxy_and_keeps_credentials_to_its_host(
    cluster, hosts, monkeypatch
):
    first, second, other = hosts
    for name in ("http_proxy", "all_proxy"):
        monkeypatch.setenv(name, f"http://{other.address}")
    monkeypatch.setenv("no_proxy", "")
    first.redirect("/one", "two")
    first.redirect("/two", f"http://{second.address}/a.gz")
    second.responses["/a.gz"] = OK + gzip.compress(b"a,b\n")
    assert await load(cluster, f"http://me:p%40ss@{first.address}/one") == [[["a", "b"]]]
    assert ["Basic bWU6cEBzcw==" in head for head in first.requests] == [True, True]
    assert "Basic" not in second.requests[0]
    assert not other.requests


async def test_no_hop_leads_outside_the_allowed_hosts(cluster, hosts):
    first, second, other = hosts
    first.redirect("/out", f"http://{second.address}/out")
    second.redirect("/out", f"//{other.address}/a.csv")
    first.redirect("/file", "file:///a.csv")
    first.redirect("/loop", "/loop")
    for url, cause in {
        f"{other.address}/a.csv": "--import-hosts",
        f"{first.address}@{other.address}/a.csv": "--import-hosts",
        f"{first.address}/out": "redirects to .* --import-hosts",
        f"{first.address}/file": "only to https",
        f"{first.address}/loop": "more than 10 times",
    }.items():
        with pytest.raises(CypherError, match=cause):
            await load(cluster, f"http://{url}")
    assert not other.requests


async def test_a_failed_download_is_reported_without_secrets(cluster, hosts, caplog):
    host = hosts[0]
    caplog.set_level("DEBUG")
    for response, cause in {
        b"HTTP/1.1 404 Not Found\r\n\r\n": "status 404",
        b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\na,b\nc,": "download failed",
        b"": "download failed",
        OK + b"PK\x03\x04": "cannot be streamed",
    }.items():
        host.responses["/x"] = response
        url = f"http://me:hush@{host.address}/x?signature=hush"
        with pytest.raises(CypherError, match=f"{host.address}/x: .*{cause}") as raised:
            await cluster.execute_cypher(LOAD.replace("$url", repr(url)))
        assert "hush" not in str(raised.value)
    assert "slow statement" in caplog.text
    assert "hush" not in caplog.text


async def test_an_endless_body_is_read_only_as_far_as_needed(cluster, hosts):
    host = hosts[0]
    host.responses["filling"] = b"a,b\n"
    assert len(await load(cluster, f"http://{host.address}/endless", f"{LOAD} LIMIT 3")) == 3
    await host.dropped.wait()
    host.responses["filling"] = b"abcd"
    with pytest.raises(CypherError, match="line 1 is longer than"):
        await load(cluster, f"http://{host.address}/endless")


async def test_a_stalled_download_ends_with_its_statement(cluster, hosts):
    host = hosts[0]
    loading = asyncio.ensure_future(load(cluster, f"http://{host.address}/stalls"))
    await host.asked.wait()
    assert await load(cluster, f"http://{hosts[1].address}/a.csv") == [[["a", "b"]]]
    (running,) = (await cluster.running_transactions()).transactions
    await cluster.terminate_transaction(running.id)
    with pytest.raises(Terminated):
        await loading
    await host.dropped.wait()
    with pytest.raises(OutcomeUnknown, match="timeout_ms"):
        await load(cluster, f"http://{host.address}/stalls", timeout_ms=50)
