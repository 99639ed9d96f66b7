"""The two streams between this node and one peer, and what they say about the peer.

Rules, in one place:

- The *outgoing* stream stands from the moment its request is on the wire after an accepted hello
  until its connection is lost. Whatever was queued is then dropped: frames travel at most once.
- The *incoming* stream is lost when its body ends, when a newer one replaces it, or when nothing
  was heard on it for ``silence_s``. Newer is what was announced by a later hello; a hello alone
  changes nothing, for anybody who may ask can say one.
- The peer is *up* while both stand: one that cannot answer would let requests wait for their
  time-outs. Every change is reported once.
- Silence also ends the outgoing stream: a stopped process accepts bytes for ever. The end of the
  incoming stream does not, for else two nodes could tear down each other's streams in turn.
"""

from __future__ import annotations

import asyncio
import contextlib
import hmac
import logging
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Self

import httpx
import msgspec

from cluster_core.common.ports import Hello, Peer, Random, Receiver
from cluster_core.common.supervision import Supervisor, report_failure
from cluster_core.common.types import NodeId, name_of
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError, Refused, TooLarge, Unavailable, Unreachable
from kotoba_server.peers.authentication import PROOF_HEADER, ClusterSecret
from kotoba_server.peers.calls import Calls
from kotoba_server.peers.framing import FRAME_BYTES_MAX, KEEP_ALIVE, FrameReader, frame_header
from kotoba_server.peers.handshake import (
    HELLO,
    NODE_HEADER,
    STREAM,
    decode_welcome,
    encode,
    error_of,
)

__all__ = ["QUEUE_BYTES_MAX", "Inbound", "LinkContext", "Outbox", "PeerLink"]

log = logging.getLogger("kotoba.transport")

QUEUE_BYTES_MAX: Final = 32 << 20
"""What may wait for one peer; beyond it frames are dropped, the newest first."""

SMALL_BYTES: Final = 8 << 10
RESERVE_BYTES: Final = 1 << 20
"""As much more for frames up to SMALL_BYTES: a peer that is behind with what was written is still
to hear the heartbeats, and to be answered."""

BACKOFF_S_MIN: Final = 0.05
BACKOFF_S_MAX: Final = 1.0

_LOST: Final = "lost"
"""The reason for which there is no stream to a peer that is not there. How that shows differs from
one attempt to the next, and says nothing new."""

ANNOUNCED_MAX: Final = 16
"""Streams that hellos announced and that have not come. Of one peer one is under way at a time; the
rest is room for hellos that were somebody else's."""


class Outbox:
    """Frames that wait for one stream: an endless body with one chunk for each loop turn.

    A chunk for each frame would cost fourteen times as much (measured: 11,000 frames a second
    against 195,000).
    """

    __slots__ = ("_on_open", "_parts", "_waiting", "bytes_queued", "dropped", "idle")

    def __init__(self, on_open: Callable[[], None]) -> None:
        self._on_open: Callable[[], None] | None = on_open
        self._parts: deque[bytes] = deque()
        self._waiting: asyncio.Future[None] | None = None
        self.bytes_queued = 0
        self.dropped = 0
        self.idle = True
        """Whether nothing was queued since somebody last set this."""

    def put(self, frame: bytes) -> bool:
        """Queue ``frame``; False when there is no room, and it is dropped."""
        size = len(frame)
        room = QUEUE_BYTES_MAX if size > SMALL_BYTES else QUEUE_BYTES_MAX + RESERVE_BYTES
        if self.bytes_queued + size > room and self.bytes_queued:
            self.dropped += 1
            return False
        self._parts.append(frame_header(frame))
        self._parts.append(frame)
        self.bytes_queued += size + 4
        self.idle = False
        self._wake()
        return True

    def put_keep_alive(self) -> None:
        self._parts.append(KEEP_ALIVE)
        self.bytes_queued += len(KEEP_ALIVE)
        self._wake()

    def _wake(self) -> None:
        if self._waiting is not None and not self._waiting.done():
            self._waiting.set_result(None)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        if self._on_open is not None:
            on_open, self._on_open = self._on_open, None
            on_open()
        if not self._parts:
            self._waiting = asyncio.get_running_loop().create_future()
            await self._waiting
        chunk = b"".join(self._parts)
        self._parts.clear()
        self.bytes_queued = 0
        return chunk


class Inbound:
    """One incoming stream, run by ``task``; its frames count while it is its link's inbound."""

    __slots__ = ("_task", "ended", "reader", "refusal")

    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task
        self.ended = False
        self.reader = FrameReader()
        self.refusal: TooLarge | None = None
        """What it was ended for, where its sender is to hear that."""

    def end(self) -> None:
        """Have its handler return; what it has read and not delivered is dropped."""
        if not self.ended:
            self.ended = True
            if self._task is not asyncio.current_task():  # which looks before it waits again
                self._task.cancel()


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkContext:
    """What all links of a node share."""

    receiver: Receiver
    calls: Calls
    streams: httpx.AsyncClient
    secret: ClusterSecret
    hello: Callable[[], Hello]
    """Ours, as it is now."""
    random: Random
    silence_s: float
    supervisor: Supervisor
    scheme: str = "http"


class PeerLink:
    """Keeps a stream to one peer, and judges whether the peer is up."""

    def __init__(self, peer: NodeId, known: Peer, context: LinkContext) -> None:
        self.peer = peer
        self.address = known.address
        self.store_id = known.store_id
        self.outbox: Outbox | None = None
        """Of the stream that stands."""
        self.inbound: Inbound | None = None
        self.dropped = 0
        self.protocol = 0
        """What was agreed on with the peer when it last answered a hello."""
        self._context = context
        self._loop = asyncio.get_running_loop()
        self._announced: deque[bytes] = deque(maxlen=ANNOUNCED_MAX)
        """The proofs of streams that may still come, the newest last."""
        self._heard = self._loop.time()
        self._proven = False
        self._up = False
        self._closed = False
        self._noted: str | None = None
        self._kick = asyncio.Event()
        self._scope: asyncio.Timeout | None = None
        self._task = context.supervisor.start(f"stream to {peer}", self._run)

    # What the owner calls

    def send(self, frame: bytes) -> bool:
        """Whether ``frame`` was queued; it may be lost all the same."""
        if self.outbox is not None and len(frame) <= FRAME_BYTES_MAX and self.outbox.put(frame):
            return True
        self.dropped += 1
        return False

    @property
    def silent_at(self) -> float:
        """When the peer will be taken for dead, if nothing comes; never without a stream."""
        if self.outbox is None and self.inbound is None:
            return math.inf
        return self._heard + self._context.silence_s

    def tick(self, now: float, late_s: float) -> None:
        """Keep the stream from being silent, and notice that the peer is.

        ``late_s``: how much later than planned this call comes. If this process stood still, what
        its peers sent waits unread in the sockets: that is no silence of theirs.
        """
        self._heard += late_s
        if self.outbox is not None:
            if self.outbox.idle:
                self.outbox.put_keep_alive()
            self.outbox.idle = True
        if now >= self.silent_at:
            self._note("is silent", logging.WARNING, _LOST)
            self._lose_inbound()
            self._break_stream()

    def greeted(self, proof: bytes) -> None:
        """A hello of the peer was accepted: a stream with ``proof`` may come."""
        self._announced.append(proof)
        self._kick.set()

    def open_inbound(self, task: asyncio.Task[None], proof: bytes) -> Inbound:
        """A stream has come, and older ones are over. Raises Refused for one that no hello
        announced, or that is older itself."""
        if not any(hmac.compare_digest(proof, one) for one in self._announced):
            raise Refused("this stream was not announced, or a newer one came")
        while self._announced.popleft() != proof:
            pass
        if self.inbound is not None:
            self._lose_inbound()
        self.inbound = Inbound(task)
        self.heard()
        self._judge()
        return self.inbound

    def take(self, inbound: Inbound, chunk: bytes) -> None:
        """Hand on the frames that ``chunk`` completes. Never raises: the server calls it."""
        if inbound.ended:
            return
        try:
            frames = inbound.reader.feed(chunk)
        except TooLarge as error:
            log.warning("the stream of %s is closed: %s", self.peer, error.detail)
            inbound.refusal = error
            inbound.end()
            return
        self.heard()
        if frames:
            try:
                self._context.receiver.on_frames(self.peer, frames)
            except Exception:
                # Frames may be lost, streams may not: the others of this chunk's sender count.
                log.exception("%d frames of %s were lost", len(frames), self.peer)

    def heard(self) -> None:
        """Something came on the incoming stream."""
        self._heard = self._loop.time()
        self._proven = True

    def inbound_ended(self, inbound: Inbound) -> None:
        inbound.ended = True
        if inbound is self.inbound:
            self._lose_inbound()

    def move(self, address: str) -> None:
        """The peer is to be reached elsewhere from now on."""
        if address != self.address:
            log.info("%s moves from %s to %s", self.peer, self.address, address)
            self.address = address
            self._break_stream()
            self._kick.set()

    def lose(self) -> None:
        """The peer is none any more: whoever counted on it hears that it is down."""
        self._lose_inbound()

    def close(self) -> asyncio.Task[None]:
        """End both streams and report nothing more; the task ends soon."""
        self._closed = True
        if self.inbound is not None:
            self._lose_inbound()
        self._task.cancel()
        return self._task

    # The state of the peer

    def _lose_inbound(self) -> None:
        inbound, self.inbound = self.inbound, None
        if inbound is not None:
            inbound.end()
        self._judge()

    def _judge(self) -> None:
        up = self.outbox is not None and self.inbound is not None
        if up == self._up:
            return
        self._up = up
        if self._closed:
            return
        receiver = self._context.receiver
        try:
            (receiver.on_peer_up if up else receiver.on_peer_down)(self.peer)
        except Exception:
            log.exception("the node failed to take note of %s", self.peer)

    # The outgoing stream

    async def _run(self) -> None:
        delay = BACKOFF_S_MIN
        while True:
            self._kick.clear()
            await self._attempt()
            if self._proven:
                delay, self._proven = BACKOFF_S_MIN, False
            await self._pause(delay * self._context.random.uniform(0.5, 1.0))
            delay = min(2 * delay, BACKOFF_S_MAX)

    async def _attempt(self) -> None:
        """One connection, from its hello to its end, whatever the end is."""
        outbox = Outbox(lambda: self._stand(outbox))
        try:
            session = await self._greet()
            async with asyncio.timeout(None) as self._scope:
                raise await self._stream(session, outbox)
        except TimeoutError:
            pass  # Somebody broke the stream on purpose, and has said why.
        except (httpx.HTTPError, ConnectionError) as error:
            reason = str(error) or type(error).__name__
            self._note(f"is out of reach: {reason}", logging.INFO, _LOST)
        except Unavailable as error:  # it has only begun, or is about to end
            log.debug("%s at %s is not ready for us: %s", self.peer, self.address, error.detail)
        except Unreachable as error:
            self._note(f"is out of reach: {error.detail}", logging.INFO)
        except KotobaError as error:
            self._note(f"refuses us: {error.detail}", logging.WARNING)
        except Exception:
            # The next attempt is the only way back to this peer.
            report_failure(log, "the stream to %s at %s failed", self.peer, self.address)
        finally:
            self._scope = None
            self.dropped += outbox.dropped
            self.outbox = None
            self._judge()

    async def _greet(self) -> bytes:
        """Say hello, and judge who answers; returns the session of our stream."""
        ours = self._context.hello()
        if self.address == (ours.peer_address or ours.address):
            raise Unreachable("this node has its address now")
        hello = encode(msgspec.structs.replace(ours, seeks=self.peer))
        answer = await self._context.calls.post(self.address, HELLO, hello)
        try:
            welcome = decode_welcome(answer)
        except UNREADABLE:
            raise Unreachable("what answers there is no node of a cluster") from None
        if welcome.hello.node_id != self.peer:
            raise Unreachable(f"{welcome.hello.node_id} has its address now")
        self.protocol = self._context.receiver.on_hello(welcome.hello)
        return welcome.session

    async def _stream(self, session: bytes, outbox: Outbox) -> KotobaError | ConnectionError:
        """Returns only when the peer ends it, with what it says."""
        proof = self._context.secret.stream(session)
        response = await self._context.streams.post(
            f"{self._context.scheme}://{self.address}{STREAM}",
            content=outbox,
            extensions={"certified": name_of(self.peer)},
            headers={PROOF_HEADER: proof.decode(), NODE_HEADER: self._context.hello().node_id},
        )
        if response.status_code == httpx.codes.OK:
            return ConnectionError("it has closed the stream")
        return error_of(response)

    def _stand(self, outbox: Outbox) -> None:
        self.outbox = outbox
        self._noted = None
        log.info("connected to %s at %s, protocol %d", self.peer, self.address, self.protocol)
        self._heard = self._loop.time()
        self._judge()

    async def _pause(self, seconds: float) -> None:
        """Wait; past the shortest wait, not longer than until the peer says hello by itself."""
        await asyncio.sleep(min(seconds, BACKOFF_S_MIN))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds - BACKOFF_S_MIN):
                await self._kick.wait()

    def _break_stream(self) -> None:
        scope, self._scope = self._scope, None
        if scope is not None:
            scope.reschedule(self._loop.time())

    def _note(self, what: str, level: int, reason: str | None = None) -> None:
        """Say why there is no stream, once for each reason; ``what`` is one itself, where nothing
        else is given."""
        reason = reason or what
        if reason != self._noted:
            self._noted = reason
            log.log(level, "%s at %s %s", self.peer, self.address, what)
