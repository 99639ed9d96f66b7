"""Tests that a point read without a task has the same responses, checks and metrics as with one.

The first request of a connection always goes the usual way; so each is asked twice.
"""

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any

import pytest

from cluster_core import ClusterConfig, KotobaCluster
from cluster_core.common.config import LimitConfig
from cluster_core.coordinator.read.read_index import ReadIndexBatcher
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, DeleteNode, UpdateNode
from cluster_core.topology.membership import bootstrap
from kotoba_server.daemon.dev_cluster import HOST, free_ports
from kotoba_server.gateway.access import digest_of
from kotoba_server.gateway.main import Gateway, create_app
from kotoba_server.http.exchange import Exchange
from kotoba_server.peers.transport import HttpTransport

LIMITS = replace(LimitConfig(), key_requests_per_s_max=3, key_reads_max=1)
NOBODY = cid_text(bytes(32))


@dataclass
class Node:
    cluster: KotobaCluster
    gateway: Gateway
    transport: HttpTransport
    port: int
    tasks: list[str] = field(default_factory=list)
    """The paths of requests that were offered to the short way, and got a task."""
    writers: list[asyncio.StreamWriter] = field(default_factory=list)

    async def connect(self) -> Line:
        reader, writer = await asyncio.open_connection(HOST, self.port)
        self.writers.append(writer)
        return Line(reader, writer)

    async def known(self) -> Line:
        line = await self.connect()
        await line.get("/livez")
        return line

    async def create(self, **properties: Any) -> str:
        made = await self.cluster.execute_operation(CreateNode(("A",), properties))
        return f"/v1/nodes/{cid_text(made.digest)}"


@dataclass
class Line:
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    def send(self, path: str, *headers: str, host: str = "localhost") -> None:
        lines = (f"GET {path} HTTP/1.1", f"Host: {host}", *headers, "", "")
        self.writer.write("\r\n".join(lines).encode())

    async def answer(self) -> bytes:
        head = await self.reader.readuntil(b"\r\n\r\n")
        length = re.search(rb"content-length: (\d+)", head)
        assert length is not None
        return head + await self.reader.readexactly(int(length[1]))

    async def get(self, path: str, *headers: str, **how: str) -> bytes:
        self.send(path, *headers, **how)
        return await self.answer()


@pytest.fixture
async def node(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Node]:
    monkeypatch.setattr(bootstrap, "PATIENCE_S", 0.0)  # nobody looks for this node
    (port,), transport = free_ports(1), HttpTransport(random=Random(0))
    config = ClusterConfig(replication_factor=1, partition_count=1, limits=LIMITS)
    cluster = KotobaCluster("a", config, transport=transport)
    transport.app = gateway = create_app(cluster)
    transport.prompt = gateway.prompt
    made, pass_to = Node(cluster, gateway, transport, port), Exchange.pass_to

    def noting(self: Exchange, app: Any) -> None:
        made.tasks.append(self.scope["path"])
        pass_to(self, app)

    monkeypatch.setattr(Exchange, "pass_to", noting)
    await cluster.start(f"{HOST}:{port}")
    await cluster.ready()
    yield made
    for writer in made.writers:
        writer.close()
    await cluster.stop()


def status_of(answer: bytes) -> int:
    return int(answer.split()[1])


def comparable(answer: bytes) -> bytes:
    """Without what is drawn for each failure, and the date and the partition's time, which move."""
    return re.sub(
        rb"(?<=request.id...)[0-9a-f]{15,16}|(?<=request-id: )\w|session: 1\S+|(?<=date: ).+",
        b"",
        answer,
    )


@pytest.mark.parametrize(
    ("properties", "query", "headers"),
    [
        ({"name": "Ada", "session": "session: 0000000000000.00000"}, "", ()),
        ({"text": "x" * 2_000, "list": [1.5], "raw": b"\0"}, "?timeout_ms=2000", ()),
        ({}, "", ("Kotoba-Session: 9000000000000.00001", "Accept: text/html")),
    ],
)
async def test_the_fast_path_response_is_byte_identical(
    node: Node, properties: dict[str, Any], query: str, headers: tuple[str, ...]
) -> None:
    path, line = await node.create(**properties) + query, await node.connect()
    usual, *promptly = [await line.get(path, *headers) for _ in range(3)]
    assert (status_of(usual), node.tasks) == (200, [])
    assert list(map(comparable, promptly)) == [comparable(usual)] * 2
    counted = node.gateway.metrics._requests
    assert counted["/v1/nodes/{cid}", "GET", 200] == 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("after", "headers", "host", "status"),
    [
        ("x", (), "localhost", 422),
        ("?timeout_ms=0", (), "localhost", 422),
        ("?timeout_ms=60001", (), "localhost", 422),
        ("?timeout_ms=5000&timeout_ms=5000", (), "localhost", 422),
        ("?17", (), "localhost", 422),
        ("?consistency=eventual", (), "localhost", 200),
        ("", ("Kotoba-Session: soon",), "localhost", 422),
        ("", ("X-Request-Id: 17",), "localhost", 200),
        ("", ("Origin: http://evil.example",), "localhost", 403),
        ("", (), "evil.example", 403),
    ],
)
async def test_other_requests_fall_back_to_the_general_path(
    node: Node, after: str, headers: tuple[str, ...], host: str, status: int
) -> None:
    path, line = await node.create() + after, await node.known()
    assert status_of(await line.get(path, *headers, host=host)) == status
    assert len(node.tasks) == 1


async def test_a_changed_entity_is_never_served_stale(node: Node) -> None:
    execute, line = node.cluster.execute_operation, await node.known()
    ada = (await execute(CreateNode((), {"n": 1}))).digest
    edge = (await execute(CreateEdge("E", ada, ada))).digest
    path = f"/v1/nodes/{cid_text(ada)}"
    assert b'"n":1' in await line.get(path)
    await execute(UpdateNode(ada, {"n": 2}))
    assert b'"n":2' in await line.get(path)
    assert not node.tasks
    assert b"is not a node" in await line.get(f"/v1/nodes/{cid_text(edge)}")
    await execute(DeleteNode(ada, detach=True))
    assert status_of(await line.get(path)) == 404


async def test_a_key_is_required_and_each_request_counts_once(node: Node) -> None:
    path, line = await node.create(), await node.known()
    await node.cluster.create_key("root", "admin", digest_of("root"))
    key = await node.cluster.create_key("reader", "reader", digest_of("secret"))
    assert status_of(await line.get(path)) == 401
    asked = (path, f"/v1/nodes/{NOBODY}", path, path)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("kotoba_server.gateway.access.rate_limits.monotonic", lambda: 0.0)
        answers = [await line.get(one, "Authorization: Bearer secret") for one in asked]
    assert list(map(status_of, answers)) == [200, 404, 200, 429]
    await node.cluster.revoke_key(key.id)
    assert status_of(await line.get(path, "Authorization: Bearer secret")) == 401


@pytest.fixture
def held(monkeypatch: pytest.MonkeyPatch) -> asyncio.Queue[Any]:
    """Rounds of reads wait here until they are called."""
    rounds: asyncio.Queue[Any] = asyncio.Queue()
    begin = ReadIndexBatcher._begin
    monkeypatch.setattr(
        ReadIndexBatcher, "_begin", lambda self: rounds.put_nowait(lambda: begin(self))
    )
    return rounds


async def test_the_timeout_of_a_point_read_is_not_restarted(
    node: Node, held: asyncio.Queue[Any]
) -> None:
    path, line = await node.create(), await node.known()
    given, execute = [], node.cluster.execute_query

    def noting(query: Any, **how: Any) -> Any:
        given.append(how["timeout_ms"])
        return execute(query, **how)

    node.cluster.execute_query = noting  # type: ignore[method-assign]
    assert status_of(await line.get(f"{path}?timeout_ms=50")) == 503
    assert given[0] < 10
    assert node.gateway.metrics._durations["/v1/nodes/{cid}"].sum_s >= 0.04


async def test_an_internal_error_is_answered_and_releases_its_slot(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, line = await node.create(), await node.known()
    await node.cluster.create_key("root", "admin", digest_of("root"))
    with monkeypatch.context() as patch:
        patch.setattr(node.cluster.node.host, "record_cache", None)
        patch.setattr(node.cluster.node.default.queries._reads, "record_cache", None)
        assert status_of(await line.get(path, "Authorization: Bearer root")) == 500
    assert status_of(await line.get(path, "Authorization: Bearer root")) == 200


async def test_a_read_refused_for_concurrency_does_not_consume_rate_limit(
    node: Node, held: asyncio.Queue[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    path, line, other = await node.create(), await node.known(), await node.known()
    await node.cluster.create_key("root", "admin", digest_of("root"))
    monkeypatch.setattr("kotoba_server.gateway.access.rate_limits.monotonic", lambda: 0.0)
    line.send(path, "Authorization: Bearer root")
    begin = await held.get()
    for _ in range(3):
        assert b"key_reads_max" in await other.get(path, "Authorization: Bearer root")
    begin()
    assert status_of(await line.answer()) == 200


async def test_pipelined_requests_are_answered_in_order(
    node: Node, held: asyncio.Queue[Any]
) -> None:
    path, line = await node.create(name="Ada"), await node.known()
    line.send(path)
    begin = await held.get()
    line.send("/livez")
    await (await node.connect()).get("/livez")  # by now the other has come too
    begin()
    assert b"Ada" in await line.answer()
    assert b"Ada" not in await line.answer()


@pytest.mark.parametrize("asks_ahead", [False, True])
async def test_a_stopping_server_waits_for_a_point_read(
    node: Node, held: asyncio.Queue[Any], monkeypatch: pytest.MonkeyPatch, asks_ahead: bool
) -> None:
    path, line = await node.create(name="Ada"), await node.known()
    line.send(path)
    begin = await held.get()
    monkeypatch.undo()
    if asks_ahead:
        line.send("/livez")
        await node.known()
    draining = asyncio.ensure_future(node.transport.drain())
    assert not (await asyncio.wait([draining], timeout=0.05))[0]
    begin()
    answers = [await line.answer() for _ in range(1 + asks_ahead)]
    assert (status_of(answers[0]), b"connection: close" in answers[-1]) == (200, True)
    await draining


async def test_if_none_match_gets_304_for_the_current_version(node):
    ends = [(await node.cluster.execute_operation(CreateNode(("A",), {}))).digest for _ in "ab"]
    edge = cid_text((await node.cluster.execute_operation(CreateEdge("T", *ends))).digest)
    line = await node.known()
    for kind, cid in (("nodes", cid_text(ends[0])), ("edges", edge), ("blocks", edge)):
        path = f"/v1/{kind}/{cid}"
        for tags in (f'"{cid}"', f'"other", W/"{cid}"', "*"):
            line.send(path, f"If-None-Match: {tags}")
            head = await line.reader.readuntil(b"\r\n\r\n")
            assert status_of(head) == 304
            assert f'etag: "{cid}"'.encode() in head
            assert b"content-" not in head
        assert status_of(await line.get(path, f'If-None-Match: "{NOBODY}"')) == 200
    assert status_of(await line.get(f"/v1/nodes/{NOBODY}", "If-None-Match: *")) == 404
