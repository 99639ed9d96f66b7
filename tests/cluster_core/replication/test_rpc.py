"""Tests of peer RPC between two servers, over a transport that delivers at once."""

import asyncio
from typing import Any, cast

import msgspec
import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Transport
from cluster_core.common.reports.tracing import REQUEST_ID
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.errors import InternalError, NoLeader, NotFound, OutcomeUnknown
from cluster_core.raft.messages import Append, Entry, Heartbeat, Message
from cluster_core.replication.messaging.methods import EMPTY, RAW, TEXT, Codec, Method
from cluster_core.replication.messaging.rpc import ERROR, RAFT, RAFT_FRAME_BYTES, REPLY, PeerRpc


class StoppedClock:
    def wall_ms(self) -> int:
        return 1_000

    def steady_s(self) -> float:
        return 0.0

    uptime_s = steady_s


class Wire:
    """The transport of one node, with a wire to the mesh of the other."""

    def __init__(self, node_id: NodeId) -> None:
        self.node_id = node_id
        self.other: PeerRpc | None = None

    def send(self, peer: NodeId, frame: bytes) -> None:
        if self.other is not None:
            asyncio.get_running_loop().call_soon(self.other.on_frames, self.node_id, [frame])


def pair(heard: list[Any] | None = None) -> tuple[PeerRpc, PeerRpc]:
    """``heard``: where Raft messages go; by default there may be none."""
    wires = Wire("a"), Wire("b")
    meshes = [_rpc(wire, heard) for wire in wires]
    wires[0].other, wires[1].other = meshes[1], meshes[0]
    meshes[0].on_peer_up("b")
    meshes[1].on_peer_up("a")
    return meshes[0], meshes[1]


def _rpc(wire: Wire, heard: list[Any] | None) -> PeerRpc:
    def on_messages(_peer: NodeId, messages: list[Any]) -> None:
        assert heard is not None
        heard.extend(messages)

    clock = HybridClock(StoppedClock())
    return PeerRpc(wire.node_id, clock, cast("Transport", wire), on_messages)


class Slow:
    """A handler that waits until it is told to go on, and notes how it ended."""

    def __init__(self) -> None:
        self.began = asyncio.Event()
        self.go_on = asyncio.Event()
        self.cancelled = False

    async def __call__(self, _peer: NodeId, body: bytes) -> bytes:
        self.began.set()
        try:
            await self.go_on.wait()
        except asyncio.CancelledError:
            self.cancelled = True
            raise
        return body


async def test_a_call_returns_a_response_or_an_error() -> None:
    a, b = pair()

    async def echo(peer: NodeId, body: bytes) -> bytes:
        if not body:
            raise NotFound("nothing was said", cid="x")
        return peer.encode() + body

    b.handle("echo", echo)
    assert await a.request("b", "echo", b"1", deadline=within(5)) == b"a1"
    with pytest.raises(NotFound, match="nothing was said"):
        await a.request("b", "echo", b"", deadline=within(5))


async def test_peer_loss_makes_pending_outcomes_unknown_and_refuses_new_calls() -> None:
    a, b = pair()
    slow = Slow()
    b.handle("slow", slow)
    asking = asyncio.ensure_future(a.request("b", "slow", b"", deadline=within(5)))
    await slow.began.wait()
    a.on_peer_down("b")
    with pytest.raises(OutcomeUnknown):
        await asking
    with pytest.raises(NoLeader):
        await a.request("b", "slow", b"", deadline=within(5))
    await b.close()


async def _asked(cancellable: bool) -> tuple[PeerRpc, PeerRpc, Slow, asyncio.Task[bytes]]:
    a, b = pair()
    slow = Slow()
    a.handle("slow", slow, cancellable=cancellable)
    b.handle("slow", slow, cancellable=cancellable)
    asking = asyncio.ensure_future(a.request("b", "slow", b"", deadline=within(5)))
    await slow.began.wait()
    return a, b, slow, asking


async def _turns(count: int = 10) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def test_a_cancelled_call_cancels_the_work_at_the_other_server() -> None:
    _, _, slow, asking = await _asked(cancellable=True)
    asking.cancel()
    await _turns()
    assert slow.cancelled


async def test_work_for_a_lost_peer_is_cancelled() -> None:
    _, b, slow, asking = await _asked(cancellable=True)
    b.on_peer_down("a")
    await _turns()
    assert slow.cancelled
    asking.cancel()


async def test_a_non_cancellable_handler_runs_to_completion() -> None:
    _, b, slow, asking = await _asked(cancellable=False)
    asking.cancel()
    await _turns()
    b.on_peer_down("a")
    await _turns()
    assert not slow.cancelled
    await b.close()


async def test_raft_messages_from_a_broken_stream_are_dropped() -> None:
    """A late heartbeat would make a leader again of one that is being replaced."""
    heard: list[Any] = []
    a, b = pair(heard)
    beat = Heartbeat(1, 1, 2, 1, 0, 0)
    b.on_peer_down("a")
    a.send_messages("b", [beat])
    await asyncio.sleep(0.01)
    assert heard == []
    b.on_peer_up("a")
    a.send_messages("b", [beat])
    await asyncio.sleep(0.01)
    assert heard == [beat]


async def test_a_server_lagging_in_every_group_gets_frames_of_bounded_size() -> None:
    heard: list[Any] = []
    a, _ = pair(heard)
    sizes: list[int] = []
    send = a._transport.send

    def weigh(peer: str, frame: bytes) -> None:
        sizes.append(len(frame))
        send(peer, frame)

    a._transport.send = weigh  # type: ignore[method-assign]
    entry = Entry(1, 1, bytes(1 << 20))
    messages: list[Message] = [Append(group, 1, 2, 1, 0, 0, 0, (entry,)) for group in range(1, 65)]
    a.send_messages("b", messages)
    await asyncio.sleep(0.01)
    assert max(sizes) <= RAFT_FRAME_BYTES
    assert heard == messages


async def test_an_undecodable_response_leaves_no_caller_waiting() -> None:
    """The decoding error must reach the caller, because no timeout follows a response."""
    a, _ = pair()
    for kind, body in ((REPLY, ["no", "bytes"]), (ERROR, "no fields"), (ERROR, {"code": [1]})):
        number, answer = a.expect("b", deadline=within(5))
        a.on_frames("b", [msgspec.msgpack.encode((kind, number, 0, body))])
        with pytest.raises((OutcomeUnknown, InternalError)):
            await answer


async def test_an_undecodable_frame_does_not_affect_others() -> None:
    heard: list[Any] = []
    a, _ = pair(heard)
    beat = Heartbeat(1, 1, 2, 1, 0, 0)
    a.on_frames("b", [b"", msgspec.msgpack.encode((RAFT, 0, 0, [beat]))])
    assert heard == [beat]


async def test_a_failing_synchronous_handler_returns_its_error() -> None:
    a, b = pair()
    b.handle_at_once("divide", lambda _peer, _id, body: print(1 // len(body)))
    with pytest.raises(InternalError, match="divide failed"):
        await a.request("b", "divide", b"", deadline=within(5))


async def test_an_undecodable_request_is_not_an_internal_error(
    caplog: pytest.LogCaptureFixture,
) -> None:
    a, b = pair()
    b.handle_at_once("decode", lambda _peer, _id, body: msgspec.msgpack.decode(body))
    with pytest.raises(InternalError, match="decode cannot be read"):
        await a.request("b", "decode", b"\xa1\xff", deadline=within(5))
    a.on_frames("b", [b""])
    assert [record.exc_info for record in caplog.records] == [None, None]


async def test_the_called_server_knows_the_request_id_of_the_client() -> None:
    a, b = pair()
    known = []

    async def note(_peer: NodeId, body: bytes) -> bytes:
        known.append(REQUEST_ID.get())
        return body

    b.handle("note", note)
    await a.request("b", "note", b"", deadline=within(1))
    REQUEST_ID.set("shop-17")
    await a.request("b", "note", b"", deadline=within(1))
    assert known == [None, "shop-17"]


async def test_a_trace_continues_through_nested_calls(
    spans: InMemorySpanExporter,
) -> None:
    a, b = pair()

    async def pass_on(_peer: NodeId, body: bytes) -> bytes:
        return await b.request("a", "end", body, deadline=within(1))

    async def end(_peer: NodeId, body: bytes) -> bytes:
        return body

    b.handle("pass_on", pass_on)
    a.handle("end", end)
    await a.request("b", "pass_on", b"", deadline=within(1))
    assert not spans.get_finished_spans(), "nobody asked on behalf of a client"
    with trace.get_tracer("test").start_as_current_span("client"):
        await a.request("b", "pass_on", b"", deadline=within(1))
    last, middle, first = spans.get_finished_spans()
    assert [one.name for one in (first, middle, last)] == ["client", "kotoba pass_on", "kotoba end"]
    assert last.parent is not None
    assert middle.parent is not None
    assert last.parent.span_id == middle.context.span_id
    assert middle.parent.span_id == first.context.span_id


APPEND = Method("append", list[str], list[str])


async def append_caller(peer, names):
    names.append(peer)
    return names


@pytest.mark.parametrize(
    ("codec", "value", "body"),
    [
        (EMPTY, None, b""),
        (RAW, b"\xc1", b"\xc1"),
        (TEXT, "é", b"\xc3\xa9"),
        (Codec.unsigned(4), 258, b"\0\0\1\2"),
        (Codec.msgpack(str | None), None, b"\xc0"),
        (Codec.optional(list[int]), None, b""),
        (Codec.optional(list[int]), [], b"\x90"),
    ],
)
def test_a_codec_has_a_fixed_encoding(codec, value, body):
    assert codec.encode(value) == body
    assert codec.decode(body) == value


@pytest.mark.parametrize("node", ["a", "b"])
async def test_a_local_or_remote_handler_gets_a_copy_of_the_request(node):
    a, b = pair()
    a.serve(APPEND, append_caller)
    b.serve(APPEND, append_caller)
    names = ["first"]
    assert await a.call(node, APPEND, names, within(60)) == ["first", "a"]
    assert names == ["first"]


async def test_a_request_of_another_type_is_refused():
    a, b = pair()
    b.serve(APPEND, append_caller)
    with pytest.raises(InternalError, match="append cannot be read"):
        await a.call("b", APPEND, [1], within(60))


@pytest.mark.parametrize(("read_only", "error"), [(False, OutcomeUnknown), (True, NoLeader)])
async def test_only_a_read_may_be_retried_after_a_malformed_or_lost_response(read_only, error):
    a, b = pair()
    b.serve(APPEND, append_caller)
    method = Method("append", list[str], int, read_only=read_only)
    with pytest.raises(error, match="cannot be read"):
        await a.call("b", method, [], within(60))
    asyncio.get_running_loop().call_soon(a.on_peer_down, "b")
    with pytest.raises(error, match="broke"):
        await a.call("b", method, [], within(60))


async def test_a_call_to_several_servers_omits_those_that_fail():
    async def refuse(peer, names):
        raise NotFound("no such name")

    a, b = pair()
    a.serve(APPEND, append_caller)
    b.serve(APPEND, refuse)
    assert await a.call_each(["a", "b", "unreachable"], APPEND, [], within(60)) == [["a"]]


async def test_a_call_to_several_servers_does_not_hide_a_local_bug():
    async def broken(peer, names):
        return names[0]

    a, _ = pair()
    a.serve(APPEND, broken)
    with pytest.raises(IndexError):
        await a.call_each(["a"], APPEND, [], within(60))
