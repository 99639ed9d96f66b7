"""Peer links: the two streams between this server and one peer, and the peer's liveness.

- The *outgoing* stream is open from when its request is sent, after an accepted hello, until its
  connection is lost. Queued frames are then dropped: delivery is at most once.
- The *incoming* stream is lost when its body ends, a newer stream replaces it, or it is silent for
  ``silence_s``. A stream is newer if a later hello announced it. A hello alone changes nothing,
  because any holder of the secret can send one.
- The peer is *up* while both streams are open; otherwise requests to it would only time out. Each
  change is reported once.
- Silence also ends the outgoing stream, because a suspended process keeps accepting bytes. The end
  of the incoming stream does not, or two servers could tear down each other's streams in turn.
- A new outgoing stream waits longer, ``SLOW_PEER_S``, for the incoming one. Otherwise two servers
  that need more than ``silence_s`` to connect might never have both streams open. The peer is down
  during that wait, so it does not delay a failover.
"""

import asyncio
import contextlib
import hmac
import logging
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import httpx
import msgspec

from cluster_core.common.ports import Hello, Peer, Random, Receiver
from cluster_core.common.scheduling.pauses import DoublingPause
from cluster_core.common.scheduling.supervision import Supervisor, report_failure
from cluster_core.common.types import NodeId, name_of
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError, Refused, TooLarge, Unavailable, Unreachable
from kotoba_server.peers.authentication import PROOF_HEADER
from kotoba_server.peers.calls import Calls
from kotoba_server.peers.duplex import SLOW_PEER_S
from kotoba_server.peers.framing import FRAME_BYTES_MAX, KEEP_ALIVE, FrameReader, frame_header
from kotoba_server.peers.handshake import (
    NODE_HEADER,
    STREAM,
    decode_welcome,
    encode,
    error_of,
)

__all__ = ["QUEUE_BYTES_MAX", "Inbound", "LinkContext", "Outbox", "PeerLink"]

log = logging.getLogger("kotoba.transport")

QUEUE_BYTES_MAX: Final = 32 << 20
"""Send queue limit for one peer. New frames are dropped beyond it."""

SMALL_BYTES: Final = 8 << 10
RESERVE_BYTES: Final = 1 << 20
"""Extra queue space for frames up to SMALL_BYTES, so that a lagging peer still gets heartbeats and
responses.
"""

BACKOFF_S_MIN: Final = 0.05
BACKOFF_S_MAX: Final = 1.0

_LOST: Final = "lost"
"""Common log reason for an unreachable peer. The symptom varies between attempts and would
otherwise be logged each time.
"""

ANNOUNCED_MAX: Final = 16
"""Announced streams that have not arrived yet. A peer opens one at a time; the rest is room for
hellos that others sent in its name.
"""


class Outbox:
    """Send queue of one stream: a ``ChunkSource`` with one chunk per event-loop iteration.

    One chunk per frame would be far slower (measured: 11,000 frames a second against 195,000).
    """

    __slots__ = (
        "_call_soon",
        "_is_paused",
        "_on_open",
        "_parts",
        "_write",
        "bytes_queued",
        "dropped",
        "idle",
    )

    _write: Callable[[bytes], None]

    def __init__(self, on_open: Callable[[], None]) -> None:
        self._on_open = on_open
        self._call_soon = asyncio.get_running_loop().call_soon
        self._parts: list[bytes] = []
        self._is_paused = True
        self.bytes_queued = 0
        self.dropped = 0
        self.idle = True
        """True if no frame was queued since the last keep-alive check."""

    def put(self, frame: bytes) -> bool:
        """Queue ``frame``, or drop it and return False if the queue is full."""
        size = len(frame)
        room = QUEUE_BYTES_MAX if size > SMALL_BYTES else QUEUE_BYTES_MAX + RESERVE_BYTES
        if self.bytes_queued + size > room and self.bytes_queued:
            self.dropped += 1
            return False
        if not self._parts:
            self._call_soon(self._flush)
        self._parts += frame_header(frame), frame
        self.bytes_queued += size + 4
        self.idle = False
        return True

    def _flush(self) -> None:
        if self._parts and not self._is_paused:
            chunk = b"".join(self._parts)
            self._parts.clear()
            self.bytes_queued = 0
            self._write(chunk)

    def open(self, write: Callable[[bytes], None]) -> None:
        self._write = write
        self.resume()
        self._on_open()

    def pause(self) -> None:
        self._is_paused = True

    def resume(self) -> None:
        self._is_paused = False
        self._call_soon(self._flush)


class Inbound:
    """An incoming stream, served by ``task``. Only a link's current stream delivers frames."""

    __slots__ = ("_task", "ended", "reader", "refusal")

    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task
        self.ended = False
        self.reader = FrameReader()
        self.refusal: TooLarge | None = None
        """The error to report to the sender when the stream ends."""

    def end(self) -> None:
        """Make the handler return, dropping what was read but not delivered."""
        if not self.ended:
            self.ended = True
            if self._task is not asyncio.current_task():  # that task checks before it waits
                self._task.cancel()


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkContext:
    """Dependencies shared by all links of a server."""

    receiver: Receiver
    calls: Calls
    streams: httpx.AsyncClient
    hello: Callable[[], Hello]
    """Returns this server's current hello."""
    random: Random
    silence_s: float
    supervisor: Supervisor
    scheme: str = "http"


class PeerLink:
    """Maintains the streams to and from one peer, and reports whether the peer is up."""

    def __init__(self, peer: NodeId, known: Peer, context: LinkContext) -> None:
        self.peer = peer
        self.address = known.address
        self.store_id = known.store_id
        self.outbox: Outbox | None = None
        """The queue of the open outgoing stream."""
        self.inbound: Inbound | None = None
        self.dropped = 0
        self.protocol = 0
        """The protocol version negotiated in the last hello."""
        self._context = context
        self._loop = asyncio.get_running_loop()
        self._announced: deque[bytes] = deque(maxlen=ANNOUNCED_MAX)
        """Proofs of announced streams, oldest first."""
        self._heard = self._loop.time()
        self._awaits_inbound = False
        self._proven = False
        self._up = False
        self._closed = False
        self._noted: str | None = None
        self._kick = asyncio.Event()
        self._scope: asyncio.Timeout | None = None
        self._task = context.supervisor.start(f"stream to {peer}", self._run)

    # Called by the transport

    def send(self, frame: bytes) -> bool:
        """Return True if ``frame`` was queued. It may still be lost."""
        if self.outbox is not None and len(frame) <= FRAME_BYTES_MAX and self.outbox.put(frame):
            return True
        self.dropped += 1
        return False

    @property
    def silent_at(self) -> float:
        """The time at which a silent peer is declared down; infinite without a stream."""
        if self.outbox is None and self.inbound is None:
            return math.inf
        silence_s = self._context.silence_s
        return self._heard + (max(silence_s, SLOW_PEER_S) if self._awaits_inbound else silence_s)

    def tick(self, now: float, late_s: float) -> None:
        """Send a keep-alive if the stream is idle, and detect a silent peer.

        ``late_s`` is the delay of this call. While this process was stalled, the peer's frames
        waited unread in the socket, so that time does not count as silence.
        """
        self._heard += late_s
        if self.outbox is not None:
            if self.outbox.idle:
                self.outbox.put(KEEP_ALIVE)
            self.outbox.idle = True
        if now >= self.silent_at:
            self._note("is silent", logging.WARNING, _LOST)
            self._lose_inbound()
            self._break_stream()

    def expect_stream(self, proof: bytes) -> None:
        """Record an accepted hello: a stream with ``proof`` may now arrive."""
        self._announced.append(proof)
        self._kick.set()

    def open_inbound(self, task: asyncio.Task[None], proof: bytes) -> Inbound:
        """Accept a stream and end older ones. Raises Refused if it is unannounced or outdated."""
        if not any(hmac.compare_digest(proof, one) for one in self._announced):
            raise Refused("this stream was not announced, or a newer one came")
        while self._announced.popleft() != proof:
            pass
        if self.inbound is not None:
            self._lose_inbound()
        self.inbound = Inbound(task)
        self._awaits_inbound = False
        self.heard()
        self._update_state()
        return self.inbound

    def take(self, inbound: Inbound, chunk: bytes) -> None:
        """Deliver the frames that ``chunk`` completes. Never raises: the HTTP parser calls it."""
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
                # Losing frames is allowed; the stream must survive to deliver later ones.
                log.exception("%d frames of %s were lost", len(frames), self.peer)

    def heard(self) -> None:
        """Record activity on the incoming stream."""
        self._heard = self._loop.time()
        self._proven = True

    def inbound_ended(self, inbound: Inbound) -> None:
        inbound.ended = True
        if inbound is self.inbound:
            self._lose_inbound()

    def move(self, address: str) -> None:
        """Reconnect to the peer at a new address."""
        if address != self.address:
            log.info("%s moves from %s to %s", self.peer, self.address, address)
            self.address = address
            self._break_stream()
            self._kick.set()

    def lose(self) -> None:
        """Report a removed peer as down."""
        self._lose_inbound()

    def close(self) -> asyncio.Task[None]:
        """End both streams without further reports. The returned task finishes soon."""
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
        self._update_state()

    def _update_state(self) -> None:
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
            log.exception("failed to handle the state change of %s", self.peer)

    # The outgoing stream

    async def _run(self) -> None:
        pause = DoublingPause(BACKOFF_S_MIN, BACKOFF_S_MAX)
        while True:
            self._kick.clear()
            await self._attempt()
            if self._proven:
                pause.reset()
                self._proven = False
            await self._pause(pause.take() * self._context.random.uniform(0.5, 1.0))

    async def _attempt(self) -> None:
        """Run one connection from its hello until it ends for any reason."""
        outbox = Outbox(lambda: self._on_stream_open(outbox))
        try:
            async with asyncio.timeout(None) as self._scope:
                raise await self._stream(await self._greet(), outbox)
        except TimeoutError:
            pass  # The stream was broken on purpose, and the reason is already logged.
        except (httpx.HTTPError, ConnectionError) as error:
            reason = str(error) or type(error).__name__
            self._note(f"is unreachable: {reason}", logging.INFO, _LOST)
        except Unavailable as error:  # the peer is starting or stopping
            log.debug("%s at %s is not ready: %s", self.peer, self.address, error.detail)
        except Unreachable as error:
            self._note(f"is unreachable: {error.detail}", logging.INFO)
        except KotobaError as error:
            self._note(f"refuses this server: {error.detail}", logging.WARNING)
        except Exception:
            # Keep the loop alive: only another attempt can reconnect this peer.
            report_failure(log, "the stream to %s at %s failed", self.peer, self.address)
        finally:
            self._scope = None
            self.dropped += outbox.dropped
            self.outbox = None
            self._update_state()

    async def _greet(self) -> bytes:
        """Send a hello, verify the responder, and return the proof for the outgoing stream."""
        ours = self._context.hello()
        if self.address == (ours.peer_address or ours.address):
            raise Unreachable("this server has its address now")
        hello = encode(msgspec.structs.replace(ours, seeks=self.peer))
        answer, secret = await self._context.calls.greet(self.address, hello)
        try:
            welcome = decode_welcome(answer)
        except UNREADABLE:
            raise Unreachable("the response is not from a cluster server") from None
        if welcome.hello.node_id != self.peer:
            raise Unreachable(f"{welcome.hello.node_id} has its address now")
        self.protocol = self._context.receiver.on_hello(welcome.hello)
        return secret.stream(welcome.session)

    async def _stream(self, proof: bytes, outbox: Outbox) -> KotobaError | ConnectionError:
        """Stream until the peer ends the request, and return its reason."""
        response = await self._context.streams.post(
            f"{self._context.scheme}://{self.address}{STREAM}",
            extensions={"chunks": outbox, "certified": name_of(self.peer)},
            headers={PROOF_HEADER: proof.decode(), NODE_HEADER: self._context.hello().node_id},
        )
        if response.status_code == httpx.codes.OK:
            return ConnectionError("it has closed the stream")
        return error_of(response)

    def _on_stream_open(self, outbox: Outbox) -> None:
        self.outbox = outbox
        self._awaits_inbound = self.inbound is None
        self._noted = None
        log.info("connected to %s at %s, protocol %d", self.peer, self.address, self.protocol)
        self._heard = self._loop.time()
        self._update_state()

    async def _pause(self, seconds: float) -> None:
        """Back off. After the minimum delay, a hello from the peer ends the wait early."""
        await asyncio.sleep(min(seconds, BACKOFF_S_MIN))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds - BACKOFF_S_MIN):
                await self._kick.wait()

    def _break_stream(self) -> None:
        scope, self._scope = self._scope, None
        if scope is not None:
            scope.reschedule(self._loop.time())

    def _note(self, what: str, level: int, reason: str | None = None) -> None:
        """Log why there is no stream, once per ``reason``, which defaults to ``what``."""
        reason = reason or what
        if reason != self._noted:
            self._noted = reason
            log.log(level, "%s at %s %s", self.peer, self.address, what)
