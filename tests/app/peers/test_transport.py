"""Tests the peer transport: streams, calls, liveness and listening addresses."""

import asyncio
import contextlib
import random
import time

import httpx
import pytest

from cluster_core.common.ports import Hello
from cluster_core.errors import (
    CannotListen,
    InternalError,
    NotFound,
    PreconditionFailed,
    Unreachable,
)
from cluster_core.topology.membership.handshake import SPOKEN
from kotoba_server.http.server import GRACE_S, ASGIApp, Receive, Scope, Send
from kotoba_server.peers.framing import frame_header
from kotoba_server.peers.links import QUEUE_BYTES_MAX, RESERVE_BYTES, SMALL_BYTES, Outbox
from tests.app.peers.nodes import (
    CALL_S,
    QUICK,
    Node,
    closing,
    exchange,
    free_address,
    known,
    pair,
    until,
)
from tests.waiting import idle

pytestmark = pytest.mark.asyncio(loop_factories=["uvloop"])
on_both_loops = pytest.mark.asyncio(loop_factories=["uvloop", "asyncio"])

AT_ONCE_S = 0.2
"""A bound on the result of ``until``, which counts polls and not the time on the clock."""
SILENCE_S = QUICK.tick_ms * QUICK.election_ticks / 1000


async def test_a_peer_stream_uses_no_client_slot() -> None:
    async with pair() as (a, b):
        for node in (a, b):
            assert node.transport._internal is not None
            assert len(node.transport._internal.connections.streams) == 1


@on_both_loops
async def test_frames_arrive_in_order_in_both_directions() -> None:
    async with pair() as (a, b):
        for number in range(1000):
            a.transport.send("b", b"to b %d" % number)
            b.transport.send("a", b"to a %d" % number)
        await until(lambda: len(a.frames) == len(b.frames) == 1000)
        assert b.frames == [("a", b"to b %d" % number) for number in range(1000)]
        assert a.frames == [("b", b"to a %d" % number) for number in range(1000)]
        assert a.events == ["b up"]
        assert b.events == ["a up"]


async def test_frames_sent_in_one_loop_iteration_arrive_as_one_batch() -> None:
    async with pair() as (a, b):
        for number in range(100):
            a.transport.send("b", b"%d" % number)
        await until(lambda: len(b.frames) == 100)
        assert b.batches == [100]


@on_both_loops
async def test_large_frames_arrive_whole_among_small_ones() -> None:
    async with pair() as (a, b):
        large = random.Random(1).randbytes(5 << 20)
        for frame in (b"before", large, b"after"):
            a.transport.send("b", frame)
        await until(lambda: len(b.frames) == 3)
        assert [frame for _, frame in b.frames] == [b"before", large, b"after"]


async def test_three_servers_form_a_mesh() -> None:
    nodes = [Node("a"), Node("b"), Node("c")]
    async with closing(*nodes):
        for node in nodes:
            await node.start(*[other for other in nodes if other is not node])
        await until(lambda: all(x.is_up(y) for x in nodes for y in nodes if x is not y))
        nodes[0].transport.send("c", b"hello c")
        await until(lambda: nodes[2].frames == [("a", b"hello c")])
        assert nodes[1].frames == []


@pytest.mark.slow
async def test_idle_streams_stay_up() -> None:
    async with pair(QUICK) as (a, b):
        await idle(3 * SILENCE_S)
        assert a.events == ["b up"]
        assert b.events == ["a up"]


@pytest.mark.slow
async def test_a_busy_process_does_not_mistake_its_peers_for_silent() -> None:
    async with pair(QUICK) as (a, b):
        time.sleep(0.5)  # noqa: ASYNC251 (the loop stands still: that is the point)
        await idle(0.1)
        assert a.events == ["b up"]
        assert b.events == ["a up"]


@on_both_loops
async def test_peer_loss_and_return_are_each_reported_promptly_and_once() -> None:
    a, b = Node("a"), Node("b")
    again = Node("b", b.address)
    async with closing(a, again):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        await exchange(a, b)
        stopping = asyncio.ensure_future(b.transport.close())
        assert await until(lambda: not a.is_up(b)) < AT_ONCE_S
        await stopping
        assert a.events == ["b up", "b down"]
        await again.start(a)
        await until(lambda: a.is_up(again) and again.is_up(a))
        a.transport.send("b", b"welcome back")
        await until(lambda: again.frames == [("a", b"welcome back")])
        assert a.events == ["b up", "b down", "b up"]


class Cuttable:
    """A TCP relay whose connections can be cut, or made to swallow everything."""

    def __init__(self, target: str) -> None:
        self.address = free_address()
        self._target = target
        self._writers: list[asyncio.StreamWriter] = []
        self._server: asyncio.Server | None = None
        self.swallows = False

    async def __aenter__(self) -> Cuttable:
        host, port = self.address.split(":")
        self._server = await asyncio.start_server(self._serve, host, int(port))
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._server is not None
        self._server.close()
        self.cut()
        await asyncio.sleep(0.01)

    def cut(self) -> None:
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        host, port = self._target.split(":")
        try:
            there, back = await asyncio.open_connection(host, int(port))
        except OSError:
            writer.transport.abort()
            return
        self._writers += [writer, back]
        await asyncio.gather(self._copy(reader, back), self._copy(there, writer))

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            while data := await reader.read(65536):
                if not self.swallows:
                    writer.write(data)
        writer.transport.abort()


@on_both_loops
async def test_a_cut_connection_is_noticed_by_both_ends_and_restored() -> None:
    a, b = Node("a"), Node("b")
    async with closing(a, b), Cuttable(b.address) as relay:
        await a.start()
        await b.start(a)
        a.transport.set_peers(known(b, b=relay.address))
        await until(lambda: a.is_up(b) and b.is_up(a))
        await exchange(a, b)
        relay.cut()
        assert await until(lambda: "b down" in a.events and "a down" in b.events) < AT_ONCE_S
        await until(lambda: a.is_up(b) and b.is_up(a))
        await exchange(a, b)
        assert a.events == ["b up", "b down", "b up"]
        assert b.events == ["a up", "a down", "a up"]


@pytest.mark.slow
@on_both_loops
async def test_a_silent_peer_is_marked_down_and_its_earlier_frames_are_dropped() -> None:
    a, b = Node("a", config=QUICK), Node("b", config=QUICK)
    async with closing(a, b), Cuttable(a.address) as to_a, Cuttable(b.address) as to_b:
        await a.start()
        await b.start()
        a.transport.set_peers(known(b, b=to_b.address))
        b.transport.set_peers(known(a, a=to_a.address))
        await until(lambda: a.is_up(b) and b.is_up(a))
        before_last_frames = time.monotonic()
        await exchange(a, b)
        to_a.swallows = to_b.swallows = True
        assert await until(lambda: "b down" in a.events and "a down" in b.events) < 5 * SILENCE_S
        assert time.monotonic() - before_last_frames > SILENCE_S / 2
        to_a.swallows = to_b.swallows = False
        await until(lambda: a.is_up(b) and b.is_up(a))
        await idle(0.5)
        assert a.is_up(b)
        assert b.is_up(a)


async def test_frames_for_a_peer_that_is_not_connected_are_dropped() -> None:
    a, b = Node("a"), Node("b")
    async with closing(a, b):
        await a.start(b)
        a.transport.send("b", b"lost")
        a.transport.send("nobody", b"lost")
        assert a.transport.dropped() == {"b": 1}
        await b.start(a)
        await until(lambda: a.is_up(b))
        a.transport.send("b", b"sent")
        await until(lambda: b.frames == [("a", b"sent")])


async def test_a_peer_with_one_way_connectivity_is_not_up() -> None:
    a, b = Node("a"), Node("b")
    async with closing(a, b), Cuttable(a.address) as to_a:
        await b.start()
        b.transport.set_peers(known(a, a=free_address()))
        await a.start(b)
        while not b.frames:
            a.transport.send("b", b"heard")
            await asyncio.sleep(0.01)
        assert a.events == []
        b.transport.set_peers(known(a, a=to_a.address))
        await until(lambda: a.is_up(b) and b.is_up(a))


async def test_a_full_queue_drops_the_newest_frames() -> None:
    outbox = Outbox(lambda: None)
    half = bytes(QUEUE_BYTES_MAX // 2)
    assert outbox.put(half)
    assert outbox.put(b"small")
    assert not outbox.put(half)
    assert outbox.dropped == 1
    chunks: list[bytes] = []
    outbox.open(chunks.append)
    await asyncio.sleep(0)
    assert chunks == [frame_header(half) + half + frame_header(b"small") + b"small"]
    assert outbox.put(half)


async def test_frames_wait_while_the_socket_is_full_and_then_leave_as_one_chunk() -> None:
    outbox, chunks = Outbox(lambda: None), []
    outbox.open(chunks.append)
    outbox.pause()
    for frame in (b"a", b"b"):
        outbox.put(frame)
        await asyncio.sleep(0)
    assert chunks == []
    outbox.resume()
    await asyncio.sleep(0)
    assert chunks == [b"\0\0\0\1a\0\0\0\1b"]


async def test_a_full_queue_reserves_room_for_small_frames() -> None:
    outbox = Outbox(lambda: None)
    assert outbox.put(bytes(QUEUE_BYTES_MAX))
    assert not outbox.put(bytes(SMALL_BYTES + 1))
    heartbeats = 0
    while outbox.put(bytes(SMALL_BYTES)):
        heartbeats += 1
    assert heartbeats == RESERVE_BYTES // (SMALL_BYTES + 4)


async def test_a_removed_peer_is_down_and_its_streams_end() -> None:
    async with pair() as (a, b):
        a.transport.set_peers({})
        assert a.events == ["b up", "b down"]
        await until(lambda: not b.is_up(a))
        await idle(0.2)
        assert b.events == ["a up", "a down"]
        b.transport.send("a", b"from a node that was removed")
        assert a.frames == []


@on_both_loops
async def test_a_call_returns_the_remote_result_or_raises_the_remote_error() -> None:
    a, b = Node("a"), Node("b")

    async def answer(method: str, body: bytes) -> bytes:
        if method == "fails":
            raise PreconditionFailed("it has another version", version="bafy")
        if method == "breaks":
            raise ZeroDivisionError
        return method.encode() + b":" + body

    b.answer = answer
    async with closing(a, b):
        await b.transport.listen(b.address, b)
        large = bytes(5 << 20)
        assert await a.transport.call(b.address, "echo", large, timeout=CALL_S) == b"echo:" + large
        with pytest.raises(PreconditionFailed, match="it has another version") as failed:
            await a.transport.call(b.address, "fails", b"", timeout=CALL_S)
        assert failed.value.extra == {"version": "bafy"}
        with pytest.raises(InternalError) as broken:
            await a.transport.call(b.address, "breaks", b"", timeout=CALL_S)
        assert "id" in broken.value.extra


@pytest.mark.slow
async def test_a_call_to_an_absent_or_slow_peer_raises_unreachable() -> None:
    a, b, given_up = Node("a"), Node("b"), asyncio.Event()

    async def answer(method: str, body: bytes) -> bytes:
        await given_up.wait()
        raise NotFound("too late")

    b.answer = answer
    async with closing(a, b):
        await b.transport.listen(b.address, b)
        with pytest.raises(Unreachable, match="no response from"):
            await a.transport.call(free_address(), "x", b"", timeout=CALL_S)
        with pytest.raises(Unreachable):
            await a.transport.call(b.address, "x", b"", timeout=0.1)
        given_up.set()


async def test_a_foreign_service_at_a_peer_address_is_unreachable() -> None:
    a, b = Node("a"), Node("b")
    b.transport.asgi = _website  # type: ignore[method-assign]
    async with closing(a, b):
        await b.transport.listen(b.address, b)
        with pytest.raises(Unreachable, match="is not a cluster server"):
            await a.transport.call(b.address, "x", b"", timeout=CALL_S)


async def _website(scope: Scope, receive: Receive, send: Send) -> None:
    await send({"type": "http.response.start", "status": 404, "headers": []})
    await send({"type": "http.response.body", "body": b"<html>not here</html>"})


async def test_a_hello_is_repeated_after_a_foreign_response() -> None:
    a, b = Node("a"), Node("b")
    asgi, asked = b.transport.asgi, asyncio.Event()

    async def proxy(scope: Scope, receive: Receive, send: Send) -> None:
        """It says that all is well, and nothing else."""
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"ok"})
        asked.set()

    async def first_the_proxy(scope: Scope, receive: Receive, send: Send) -> None:
        await (asgi if asked.is_set() else proxy)(scope, receive, send)

    b.transport.asgi = first_the_proxy  # type: ignore[method-assign]
    async with closing(a, b):
        await b.transport.listen(b.address, b)
        await a.start(b)
        await asked.wait()
        b.hello = Hello(SPOKEN, "c1", "b", "store of b")
        b.transport.identify(b.hello)
        b.transport.set_peers(known(a, b))
        await until(lambda: a.is_up(b) and b.is_up(a))


async def test_the_application_gets_all_other_paths() -> None:
    a = Node("a")
    app: ASGIApp = _website
    a.transport.app = app
    async with closing(a), httpx.AsyncClient(trust_env=False) as client:
        await a.start()
        response = await client.get(f"http://{a.address}/v1/status")
        assert (response.status_code, response.text) == (404, "<html>not here</html>")
        assert "server" not in response.headers
        assert "date" in response.headers


async def test_an_address_in_use_is_a_clear_error() -> None:
    a = Node("a")
    b = Node("b", a.address)
    async with closing(a, b):
        await a.start()
        with pytest.raises(CannotListen, match=f"^address {a.address} is in use$"):
            await b.start()
    with pytest.raises(CannotListen, match="is not an address of this machine"):
        await Node("c", "203.0.113.7:8080").start()
    with pytest.raises(CannotListen, match="must be host:port"):
        await Node("c", "8080").start()


async def test_a_stopped_server_can_rebind_its_address() -> None:
    a = Node("a")
    await a.start()
    await a.transport.close()
    again = Node("a", a.address)
    async with closing(again):
        await again.start()


async def test_a_restarted_server_accepts_a_large_call() -> None:
    async def answer(method: str, body: bytes) -> bytes:
        return method.encode()

    a, b = Node("a"), Node("b")
    again = Node("b", b.address)
    b.answer = again.answer = answer
    large = bytes(5 << 20)
    async with closing(a, again):
        await b.transport.listen(b.address, b)
        assert await a.transport.call(b.address, "x", large, timeout=CALL_S) == b"x"
        await b.transport.close()
        await again.transport.listen(again.address, again)
        with contextlib.suppress(Unreachable):
            await a.transport.call(b.address, "x", large, timeout=CALL_S)
        assert await a.transport.call(b.address, "x", large, timeout=CALL_S) == b"x"


@pytest.mark.slow
async def test_a_server_stops_although_a_client_holds_a_request_open() -> None:
    a = Node("a")

    asked = asyncio.Event()

    async def answer(method: str, body: bytes) -> bytes:
        asked.set()
        await asyncio.Event().wait()
        return b""

    a.answer = answer
    caller = Node("caller")
    async with closing(caller):
        await a.start()
        call = asyncio.ensure_future(caller.transport.call(a.address, "x", b"", timeout=3_600))
        await asked.wait()
        stopping = asyncio.ensure_future(a.transport.close())
        assert await until(stopping.done) < 2 * GRACE_S
        await stopping
        with pytest.raises((Unreachable, InternalError)):
            await call
