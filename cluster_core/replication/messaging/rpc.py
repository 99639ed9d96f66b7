"""Peer RPC: frames between servers, for one-way Raft messages and for requests and responses.

Every frame carries the sender's hybrid clock, which the receiver merges before anything else. A
confirmed heartbeat round is thus also a majority's promise never to lead with an earlier clock: a
leader serves T only if a majority has acknowledged a clock >= T. A frame whose clock is implausibly
far ahead is dropped unread.

Methods are declared in ``methods.py``, served with :meth:`PeerRpc.serve` and called with
:meth:`PeerRpc.call`. These rest on ``handle`` and ``request``, which carry bytes. Hot paths, and
methods that encode their bodies piecemeal, use those directly.

A database other than the default has its own names for all methods (``database_rpc.py``).

Only probes, *timeless* requests and their responses carry no clock. They detect clock skew and
failures, so they must get through even when a clock is wrong.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, Any, Final, Protocol

import msgspec

from cluster_core.common.hlc import HybridClock
from cluster_core.common.reports.tracing import is_traced, origin_of_work, working_for
from cluster_core.common.scheduling import scheduler
from cluster_core.common.scheduling.deadlines import Alarm
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import NodeId
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import (
    InternalError,
    KotobaError,
    NoLeader,
    OutcomeUnknown,
    Refused,
    error_from_fields,
)
from cluster_core.raft.messages import Message
from cluster_core.replication.messaging.methods import Method

__all__ = ["InlineHandler", "PeerRpc", "RequestHandler", "Rpc", "decoded", "read_answer"]

log = logging.getLogger("kotoba.rpc")

RAFT: Final = 1
REQUEST: Final = 2
REPLY: Final = 3
ERROR: Final = 4
CANCEL: Final = 5
"""The caller no longer waits for the response to the request with this id."""
RELAY: Final = 6
"""A packet of a tunnel. ``relay.py`` takes these frames out before they get here."""
PROBE: Final = 7
"""Asks for an error unless the request with this id is being served. Frames arrive in order, so a
response that is on its way precedes that error.
"""

PROBE_EVERY_S: Final = 1.0

SHORT_BYTES_MAX: Final = 8 << 10
"""A larger request is long work from its start."""

NO_ANSWER: Final = 0
"""The id of a one-way request."""

RAFT_FRAME_BYTES: Final = 4 << 20
"""Larger sets of Raft messages are split across frames. A returning server may lack a megabyte in
each group, and one frame with all of it would exceed the stream's limit.
"""


class Frame(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """One frame. ``id`` matches a response to its request, and is 0 for Raft messages."""

    kind: int
    id: int
    clock: int
    body: msgspec.Raw


class Request(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The body of a request frame. ``origin`` is the context of ``common/reports/tracing.py``."""

    method: str
    body: bytes
    origin: dict[str, str] | None = None


_encode = msgspec.msgpack.Encoder().encode
_decode_frame = msgspec.msgpack.Decoder(Frame).decode
_decode_messages = msgspec.msgpack.Decoder(list[Message]).decode
_decode_request = msgspec.msgpack.Decoder(Request).decode
_decode_bytes = msgspec.msgpack.Decoder(bytes).decode
_decode_fields = msgspec.msgpack.Decoder(dict[str, Any]).decode

RequestHandler = Callable[[NodeId, bytes], Awaitable[bytes]]
InlineHandler = Callable[[NodeId, int, bytes], None]
"""A synchronous handler. It gets the request id, and calls ``reply`` or ``reply_error``."""


def decoded[Answer](answer: bytes, decode: Callable[[bytes], Answer]) -> Answer:
    """Decode the result of :meth:`PeerRpc.request`. Raises OutcomeUnknown if it is malformed."""
    try:
        return decode(answer)
    except UNREADABLE:
        raise OutcomeUnknown("the response of a peer cannot be read") from None


def read_answer[Answer](
    answer: asyncio.Future[bytes], decode: Callable[[bytes], Answer]
) -> Answer | None:
    """Decode the result of :meth:`PeerRpc.ask`; None if it failed or is malformed."""
    if answer.cancelled() or answer.exception() is not None:
        return None
    try:
        return decode(answer.result())
    except UNREADABLE:
        return None


class FrameSender(Protocol):
    """The sending half of :class:`~cluster_core.common.ports.Transport`."""

    def send(self, peer: NodeId, frame: bytes) -> None: ...


class Rpc(ABC):
    """Requests between servers. :class:`PeerRpc` documents the abstract methods."""

    node_id: NodeId
    _handlers: dict[str, RequestHandler]

    def serve[RequestT, ResponseT](
        self,
        method: Method[RequestT, ResponseT],
        handler: Callable[[NodeId, RequestT], Awaitable[ResponseT]],
    ) -> None:
        """Register ``handler(caller, request)`` for calls from peers and from this server."""
        decode, encode = method.request.decode, method.response.encode

        async def serve(peer: NodeId, body: bytes) -> bytes:
            return encode(await handler(peer, decode(body)))

        self.handle(method.name, serve, cancellable=method.cancellable, timeless=method.timeless)

    async def call[RequestT, ResponseT](
        self, node: NodeId, method: Method[RequestT, ResponseT], request: RequestT, deadline: float
    ) -> ResponseT:
        """Call ``method`` on ``node``. Raises like :meth:`request`, or OutcomeUnknown if the
        response is malformed.

        On this server the handler runs in the caller's task, without the deadline. The request is
        still encoded, so it is validated and copied as it would be for a peer.
        """
        body = method.request.encode(request)
        if node == self.node_id:
            return method.response.decode(await self._handlers[method.name](node, body))
        try:
            answer = await self.request(
                node, method.name, body, deadline=deadline, probed=method.probed
            )
            return decoded(answer, method.response.decode)
        except OutcomeUnknown as error:
            if method.read_only:
                raise NoLeader(error.detail) from error
            raise

    async def call_each[RequestT, ResponseT](
        self,
        nodes: Iterable[NodeId],
        method: Method[RequestT, ResponseT],
        request: RequestT,
        deadline: float,
    ) -> list[ResponseT]:
        """Call ``nodes`` concurrently, and return the responses of those that succeed."""
        calls = (self.call(node, method, request, deadline) for node in nodes)
        responses = []
        for outcome in await asyncio.gather(*calls, return_exceptions=True):
            if not isinstance(outcome, BaseException):
                responses.append(outcome)
            elif not isinstance(outcome, KotobaError):
                raise outcome
        return responses

    def notify[RequestT](
        self, peer: NodeId, method: Method[RequestT, None], request: RequestT
    ) -> None:
        """Call ``method`` on ``peer`` without a response. The request may be lost."""
        self.tell(peer, method.name, method.request.encode(request))

    if TYPE_CHECKING:  # plain attributes of PeerRpc

        @property
        def peers(self) -> frozenset[NodeId]: ...

        @property
        def last_request(self) -> int: ...

    @abstractmethod
    def handle(
        self,
        method: str,
        handler: RequestHandler,
        *,
        cancellable: bool = False,
        timeless: bool = False,
    ) -> None: ...

    @abstractmethod
    def handle_at_once(
        self, method: str, handler: InlineHandler, *, timeless: bool = False
    ) -> None: ...

    @abstractmethod
    async def request(
        self, peer: NodeId, method: str, body: bytes, *, deadline: float, probed: bool = False
    ) -> bytes: ...

    @abstractmethod
    def ask(
        self, peer: NodeId, method: str, body: bytes, *, deadline: float
    ) -> asyncio.Future[bytes]: ...

    @abstractmethod
    def tell(self, peer: NodeId, method: str, body: bytes) -> None: ...

    @abstractmethod
    def new_id(self) -> int: ...

    @abstractmethod
    def reply(
        self, peer: NodeId, request_id: int, body: bytes, *, timeless: bool = False
    ) -> None: ...

    @abstractmethod
    def reply_error(self, peer: NodeId, request_id: int, error: KotobaError) -> None: ...


class PeerRpc(Rpc):
    """This server's RPC endpoint.

    ``on_messages(peer, messages)`` receives the Raft messages. A request goes to the handler
    registered for its method, and the handler's error is returned to the caller. A request whose
    peer is lost or whose response is late fails with OutcomeUnknown, since it may have been
    executed. Request ids start above ``first_request``, because responses to earlier ones may still
    arrive.
    """

    peers: frozenset[NodeId] = frozenset()
    """The connected servers."""
    last_request: int = 0

    def __init__(
        self,
        node_id: NodeId,
        clock: HybridClock,
        transport: FrameSender,
        on_messages: Callable[[NodeId, list[Message]], None],
        first_request: int = 0,
    ) -> None:
        self.node_id = node_id
        self._clock = clock
        self._transport = transport
        self._on_messages = on_messages
        self._handlers: dict[str, RequestHandler] = {}
        self._cancellable: set[str] = set()
        self._timeless: set[str] = set()
        self._serving: dict[tuple[NodeId, int], asyncio.Task[None]] = {}
        """The cancellable requests that are being served."""
        self._prompt: dict[str, InlineHandler] = {}
        self.last_request = first_request
        self._pending: dict[int, tuple[NodeId, asyncio.Future[bytes], float]] = {}
        self._alarm = Alarm(self._expire)
        self._tasks: set[asyncio.Task[None]] = set()
        self.on_unhandled: Callable[[str], None] = lambda _method: None
        """Gets the method of a request without a handler. It may register one, or raise."""
        self._is_traced: Final = is_traced()

    def handle(
        self,
        method: str,
        handler: RequestHandler,
        *,
        cancellable: bool = False,
        timeless: bool = False,
    ) -> None:
        """Register a handler of encoded requests. :class:`Method` explains the options."""
        assert method not in self._handlers, method
        self._handlers[method] = handler
        if cancellable:
            self._cancellable.add(method)
        if timeless:
            self._timeless.add(method)

    def handle_at_once(
        self, method: str, handler: InlineHandler, *, timeless: bool = False
    ) -> None:
        """Register a handler that runs without a task, before any later frame is processed."""
        assert method not in self._prompt, method
        self._prompt[method] = handler
        if timeless:
            self._timeless.add(method)

    def unregister(self, method: str) -> None:
        """Remove the handler of ``method``."""
        self._handlers.pop(method, None)
        self._prompt.pop(method, None)
        self._cancellable.discard(method)
        self._timeless.discard(method)

    def new_id(self) -> int:
        """Allocate a request id. None is used twice, even after a restart."""
        self.last_request += 1
        return self.last_request

    def send_messages(self, peer: NodeId, messages: list[Message]) -> None:
        frame = _encode((RAFT, 0, self._clock.latest, messages))
        if len(frame) > RAFT_FRAME_BYTES and len(messages) > 1:
            half = len(messages) // 2
            self.send_messages(peer, messages[:half])
            self.send_messages(peer, messages[half:])
            return
        self._transport.send(peer, frame)

    async def request(
        self, peer: NodeId, method: str, body: bytes, *, deadline: float, probed: bool = False
    ) -> bytes:
        """Send a request to ``peer`` and return the response.

        Raises the peer's error, NoLeader if there is no connection (nothing was sent), or
        OutcomeUnknown.
        """
        if peer not in self.peers:
            raise NoLeader(f"there is no connection to {peer}")
        request_id, answer = self.expect(peer, deadline=deadline)
        origin = origin_of_work(traced=self._is_traced)
        self._send_request(peer, request_id, method, body, origin)
        try:
            while probed and not answer.done():
                await asyncio.wait([answer], timeout=PROBE_EVERY_S)
                if not answer.done():
                    self._send(peer, PROBE, request_id, None, timeless=True)
            return await answer
        except asyncio.CancelledError:
            answer.cancel()
            if method in self._cancellable and peer in self.peers:
                self._send(peer, CANCEL, request_id, None)
            raise
        finally:
            self._pending.pop(request_id, None)

    def ask(
        self, peer: NodeId, method: str, body: bytes, *, deadline: float
    ) -> asyncio.Future[bytes]:
        """Like :meth:`request`, but returns a future instead of a coroutine."""
        request_id, answer = self.expect(peer, deadline=deadline)
        if peer in self.peers:
            self._send_request(peer, request_id, method, body)
        else:
            self.forget(request_id)
            answer.set_exception(NoLeader(f"there is no connection to {peer}"))
        return answer

    def tell(self, peer: NodeId, method: str, body: bytes) -> None:
        """Send a one-way request, which may be lost."""
        if peer in self.peers:
            self._send_request(peer, NO_ANSWER, method, body)

    def expect(self, peer: NodeId, *, deadline: float) -> tuple[int, asyncio.Future[bytes]]:
        """Allocate a request id that ``peer`` may respond to once, and the response's future."""
        self.last_request += 1
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._pending[self.last_request] = (peer, future, deadline)
        self._alarm.set(deadline)
        return self.last_request, future

    def _expire(self) -> None:
        """Time out late requests, and rearm while others are pending.

        All requests share one timer. One each would add a tenth to the cost of a forwarded write.
        """
        now = asyncio.get_running_loop().time()
        late = [key for key, (_, _, deadline) in self._pending.items() if deadline <= now]
        for key in late:
            _, future, _ = self._pending.pop(key)
            if not future.done():
                future.set_exception(OutcomeUnknown("no response in time"))
        if self._pending:
            self._alarm.set(min(deadline for _, _, deadline in self._pending.values()))

    def forget(self, request_id: int) -> None:
        """Stop waiting for a response."""
        self._pending.pop(request_id, None)

    def reply(self, peer: NodeId, request_id: int, body: bytes, *, timeless: bool = False) -> None:
        if request_id == NO_ANSWER:
            return
        self._send(peer, REPLY, request_id, body, timeless=timeless)

    def reply_error(self, peer: NodeId, request_id: int, error: KotobaError) -> None:
        if request_id == NO_ANSWER:
            return
        self._send(peer, ERROR, request_id, error.fields())

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None:
        """Process frames from ``peer``. A malformed frame is dropped without affecting others.

        Raft messages from a peer that is down are dropped too: the remains of a broken stream would
        reinstate a leader that its groups have begun to replace.
        """
        for data in frames:
            try:
                self._on_frame(peer, _decode_frame(data))
            except UNREADABLE as error:
                log.error("a frame of %s cannot be read: %s", peer, error)

    def _on_frame(self, peer: NodeId, frame: Frame) -> None:
        try:
            self._clock.merge(frame.clock, peer)
        except Refused:
            return
        if frame.kind == RAFT:
            if peer in self.peers:
                self._on_messages(peer, _decode_messages(frame.body))
        elif frame.kind == REQUEST:
            self._start(peer, frame.id, _decode_request(frame.body))
        elif frame.kind == CANCEL:
            self._cancel(peer, frame.id)
        elif frame.kind == PROBE:
            if (peer, frame.id) not in self._serving:
                lost = OutcomeUnknown(f"a request to {self.node_id} or its response was lost")
                self._send(peer, ERROR, frame.id, lost.fields(), timeless=True)
        else:
            self._settle(peer, frame)

    def on_peer_up(self, peer: NodeId) -> None:
        self.peers |= {peer}

    def on_peer_down(self, peer: NodeId) -> None:
        """Fail the pending requests to ``peer``, and cancel the cancellable ones from it."""
        self.peers -= {peer}
        for node, request_id in sorted(self._serving):
            if node == peer:
                self._cancel(node, request_id)
        lost = [key for key, (node, _, _) in self._pending.items() if node == peer]
        for key in lost:
            _, future, _ = self._pending.pop(key)
            if not future.done():
                future.set_exception(OutcomeUnknown(f"the connection to {peer} broke"))

    async def close(self) -> None:
        tasks = sorted(self._tasks, key=lambda task: task.get_name())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self._alarm.cancel()
        for _, future, _ in self._pending.values():
            if not future.done():
                future.set_exception(OutcomeUnknown("this server is stopping"))
        self._pending.clear()
        self.peers = frozenset()  # later requests fail with NoLeader

    def _send_request(
        self,
        peer: NodeId,
        request_id: int,
        method: str,
        body: bytes,
        origin: dict[str, str] | None = None,
    ) -> None:
        request, timeless = Request(method, body, origin), method in self._timeless
        self._send(peer, REQUEST, request_id, request, timeless=timeless)

    def _send(
        self, peer: NodeId, kind: int, request_id: int, body: object, *, timeless: bool = False
    ) -> None:
        clock = 0 if timeless else self._clock.latest
        self._transport.send(peer, _encode((kind, request_id, clock, body)))

    def _settle(self, peer: NodeId, frame: Frame) -> None:
        pending = self._pending.get(frame.id)
        if pending is None or pending[0] != peer:
            return
        del self._pending[frame.id]
        if pending[1].done():
            return
        try:
            if frame.kind == REPLY:
                pending[1].set_result(_decode_bytes(frame.body))
            else:
                pending[1].set_exception(error_from_fields(_decode_fields(frame.body)))
        except UNREADABLE:
            pending[1].set_exception(OutcomeUnknown(f"the response of {peer} cannot be read"))

    def _start(self, peer: NodeId, request_id: int, request: Request) -> None:
        if request.method not in self._handlers and request.method not in self._prompt:
            try:
                self.on_unhandled(request.method)
            except Exception as error:
                self._fail(peer, request_id, request.method, error)
                return
        prompt = self._prompt.get(request.method)
        if prompt is not None:
            try:
                prompt(peer, request_id, request.body)
            except Exception as error:
                self._fail(peer, request_id, request.method, error)
            return
        task = spawn(self._serve(peer, request_id, request), self._tasks)
        if request.method in self._cancellable:
            self._serving[peer, request_id] = task
            task.add_done_callback(lambda _: self._serving.pop((peer, request_id), None))

    def _cancel(self, peer: NodeId, request_id: int) -> None:
        task = self._serving.get((peer, request_id))
        if task is not None:
            task.cancel()

    async def _serve(self, peer: NodeId, request_id: int, request: Request) -> None:
        try:
            if request.origin is None:
                answer = await self._answer(peer, request)
            else:
                with working_for(request.origin, request.method, traced=self._is_traced):
                    answer = await self._answer(peer, request)
            timeless = request.method in self._timeless
            self.reply(peer, request_id, answer, timeless=timeless)
        except Exception as error:
            self._fail(peer, request_id, request.method, error)

    async def _answer(self, peer: NodeId, request: Request) -> bytes:
        handler = self._handlers.get(request.method)
        if handler is None:
            self.on_unhandled(request.method)  # it may have been unregistered in this turn
            raise InternalError(f"{self.node_id} knows no request {request.method!r}")
        with scheduler.Request(queue=request.method.partition("@")[2]):
            if len(request.body) > SHORT_BYTES_MAX:
                scheduler.lose_priority()
            return await handler(peer, request.body)

    def _fail(self, peer: NodeId, request_id: int, method: str, error: Exception) -> None:
        if isinstance(error, UNREADABLE):
            log.error("the request %s of %s cannot be read: %s", method, peer, error)
            error = InternalError(f"{method} cannot be read")
        elif not isinstance(error, KotobaError):
            log.error("the request %s of %s failed", method, peer, exc_info=error)
            error = InternalError(f"{method} failed")
        self.reply_error(peer, request_id, error)
