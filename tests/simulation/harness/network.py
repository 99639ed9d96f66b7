"""A simulated network with fault injection, and the ``Transport`` port on top of it.

The frames of one stream arrive in order and at most once, and never after those of a newer stream
in the same direction. :class:`NetworkFaults`, network partitions and crashes add these faults:

- Every chunk and every call has a random latency, plus the distance between the hosts.
- A frame may be dropped silently, as by a full send queue.
- A frame with Raft messages may *stray*: it arrives late and out of order. Half of such frames also
  arrive on time, and so are duplicated. TCP does neither, but Raft must tolerate both. Requests are
  exempt, because the port guarantees in-order, at-most-once delivery for them.
- A stream may break. A suffix of the in-flight frames is lost, both ends get ``on_peer_down``, and
  the sender reconnects.
- One direction of a link may be cut (:meth:`SimNetwork.cut`), which makes it a black hole. Frames
  are lost or, with ``hold``, delivered late if the cut heals in time, as with TCP. After
  ``watchdog`` seconds of a cut in either direction, both ends close both streams, because frames in
  one direction are acknowledged in the other. They cannot reconnect until the cut heals.
"""

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from msgspec.structs import replace

from cluster_core.common.ports import Hello, Peer, Receiver
from cluster_core.errors import (
    KotobaError,
    Unreachable,
    error_from_fields,
)
from cluster_core.replication.messaging.rpc import RAFT, RELAY
from tests.simulation.harness.loop import Process, ProcessDied, SimLoop

__all__ = ["NetworkFaults", "SimNetwork", "SimTransport"]

_FRAME_GAP: Final = 1e-6
"""The minimum seconds between two chunks of one stream, which keeps them in order."""


_RAFT_KIND: Final = bytes((RAFT,))
"""The second byte of a frame with Raft messages. A frame is an array that starts with its kind."""


@dataclass(slots=True, kw_only=True)
class NetworkFaults:
    """Network fault settings, adjustable during a run. Times are seconds, rates probabilities."""

    latency_min: float = 0.000_2
    latency_max: float = 0.002
    slow_rate: float = 0.0
    """The fraction of chunks and calls that take ``slow`` times as long."""
    slow: float = 50.0
    frame_loss_rate: float = 0.0
    stray_rate: float = 0.0
    stray_max: float = 1.0
    break_rate: float = 0.0
    """The probability, per chunk, that a stream breaks."""
    call_loss_rate: float = 0.0
    """The probability that a call or its response is lost."""
    watchdog: float = 1.5
    reconnect_min: float = 0.01
    reconnect_max: float = 0.5

    def calm(self) -> None:
        """Turn off all faults. Only the normal latency remains."""
        self.slow_rate = self.frame_loss_rate = self.break_rate = self.call_loss_rate = 0.0
        self.stray_rate = 0.0


class _Cut:
    """One direction of a link between two hosts that silently delivers nothing."""

    def __init__(self, *, hold: bool):
        self.hold = hold
        self.held: list[tuple[Process, Callable[[], None]]] = []


class SimNetwork:
    """All hosts and the links between them. Network events are reported to ``trace``."""

    def __init__(
        self,
        loop: SimLoop,
        source: random.Random,
        faults: NetworkFaults | None = None,
        trace: Callable[[str], None] = lambda _: None,
    ):
        self.loop = loop
        self.random = source
        self.faults = faults or NetworkFaults()
        self.trace = trace
        self._hosts: dict[str, SimTransport] = {}
        self._cuts: dict[tuple[str, str], _Cut] = {}
        self.distance: Callable[[str, str], float] = lambda source, target: 0.0
        """The extra one-way latency between two addresses, in seconds."""
        self.on_frame: Callable[[bytes], None] = lambda frame: None
        """Called with each frame that is sent."""
        self.relays = True
        """If false, relay frames are lost, so that a broken link keeps two servers apart."""
        self.mute: set[str] = set()
        """The addresses of hosts that lose their outgoing Raft messages but no other frames.

        This models a full send queue, which drops Raft messages first.
        """

    # Hosts

    def attach(self, transport: SimTransport) -> None:
        assert transport.address not in self._hosts, "the address is in use"
        self._hosts[transport.address] = transport

    def detach(self, transport: SimTransport) -> None:
        if self._hosts.get(transport.address) is transport:
            del self._hosts[transport.address]

    def host(self, address: str) -> SimTransport | None:
        return self._hosts.get(address)

    # Network partitions

    def cut(self, source: str, target: str, *, hold: bool = False) -> None:
        """Block all traffic from address ``source`` to address ``target`` until :meth:`heal`."""
        if (source, target) in self._cuts:
            return
        self.trace(f"cut {source} -> {target}{' holding' if hold else ''}")
        cut = self._cuts[source, target] = _Cut(hold=hold)
        delay = self.faults.watchdog * self.random.uniform(1.0, 1.2)
        self.loop.call_later(delay, self._give_up, source, target, cut)

    def heal(self, source: str, target: str) -> None:
        cut = self._cuts.pop((source, target), None)
        if cut is None:
            return
        self.trace(f"heal {source} -> {target}")
        for receiver, deliver in cut.held:
            if receiver.alive:
                receiver.call(deliver)

    def heal_all(self) -> None:
        for source, target in sorted(self._cuts):
            self.heal(source, target)

    def give_up_on(self, address: str) -> None:
        """Break all streams to and from a paused host, as its peers' watchdogs would."""
        host = self._hosts.get(address)
        for other in [*self._hosts.values()]:
            for sender, receiver in ((other, address), (host, other.address)):
                stream = sender and sender.stream_to(receiver)
                if stream:
                    stream.break_off("watchdog")

    def is_cut(self, source: str, target: str) -> bool:
        return (source, target) in self._cuts

    def _give_up(self, source: str, target: str, cut: _Cut) -> None:
        if self._cuts.get((source, target)) is not cut:
            return
        cut.held.clear()
        for here, there in ((source, target), (target, source)):
            sender = self._hosts.get(here)
            stream = sender and sender.stream_to(there)
            if stream:
                stream.break_off("watchdog")

    # Delivery

    def latency(self, source: str, target: str) -> float:
        faults = self.faults
        delay = self.random.uniform(faults.latency_min, faults.latency_max)
        if self._happens(faults.slow_rate):
            delay *= faults.slow
        return delay + self.distance(source, target)

    def loses_frame(self, source: str, frame: bytes) -> bool:
        muted = source in self.mute and frame[1:2] == _RAFT_KIND
        is_stopped = not self.relays and frame[1:2] == bytes((RELAY,))
        return muted or is_stopped or self._happens(self.faults.frame_loss_rate)

    def strays(self, frame: bytes) -> bool:
        return frame[1:2] == _RAFT_KIND and self._happens(self.faults.stray_rate)

    def breaks_stream(self) -> bool:
        return self._happens(self.faults.break_rate)

    def loses_call(self) -> bool:
        return self._happens(self.faults.call_loss_rate)

    def _happens(self, rate: float) -> bool:
        return rate > 0 and self.random.random() < rate

    def pass_through(
        self, source: str, target: str, receiver: Process, deliver: Callable[[], None]
    ) -> None:
        """Call ``deliver`` now if the link is intact. A cut holds it until healed, or drops it."""
        cut = self._cuts.get((source, target))
        if cut is None:
            deliver()
        elif cut.hold:
            cut.held.append((receiver, deliver))


class _Stream:
    """A one-way connection that carries frames from one process to another."""

    def __init__(self, sender: SimTransport, peer: str, receiver: SimTransport):
        self.sender = sender
        self.peer = peer
        self.receiver = receiver
        self.network = sender.network
        self.open = True
        self._outbox: list[bytes] = []
        self._arrival = 0.0  # arrival time of the last chunk sent

    def send(self, frame: bytes) -> None:
        if not self._outbox:
            self.network.loop.call_soon(self._flush, context=self.sender.process.context)
        self._outbox.append(frame)
        self.network.on_frame(frame)

    def _flush(self) -> None:
        """Send all frames queued during one event-loop turn as one chunk."""
        frames, self._outbox = self._outbox, []
        if not self.open:
            return
        if self.network.breaks_stream():
            self.break_off("broken")
            return
        source = self.sender.address
        frames = [frame for frame in frames if not self.network.loses_frame(source, frame)]
        frames = [frame for frame in frames if not self._strays(frame)]
        if frames:
            self._at_arrival(lambda: self._pass(frames))

    def _strays(self, frame: bytes) -> bool:
        """Maybe schedule a late delivery of ``frame``. Return True to skip the timely delivery."""
        network = self.network
        if not network.strays(frame):
            return False
        late = network.random.uniform(0, network.faults.stray_max)
        network.loop.call_later(late, self._pass, [frame], context=self.receiver.process.context)
        return network.random.random() < 0.5

    def _at_arrival(self, action: Callable[[], None]) -> None:
        loop = self.network.loop
        latency = self.network.latency(self.sender.address, self.receiver.address)
        earliest = loop.time() + latency
        self._arrival = max(earliest, self._arrival + _FRAME_GAP)
        loop.call_at(self._arrival, action, context=self.receiver.process.context)

    def _pass(self, frames: list[bytes]) -> None:
        source, target = self.sender.address, self.receiver.address
        receiver = self.receiver
        self.network.pass_through(source, target, receiver.process, lambda: self._deliver(frames))

    def _deliver(self, frames: list[bytes]) -> None:
        receiver, loop = self.receiver, self.network.loop
        if loop.time() < receiver.deaf_until:
            # Deliver after all chunks that are already waiting.
            receiver.deaf_until += _FRAME_GAP
            loop.call_at(receiver.deaf_until, receiver.receive, self, frames)
        else:
            receiver.receive(self, frames)

    def break_off(self, why: str) -> None:
        """Break the stream. Each end notices after a delay, and undelivered frames are lost."""
        if not self.open:
            return
        self.open = False
        self.network.trace(f"stream {self.sender.address} -> {self.receiver.address}: {why}")
        sender, receiver, network = self.sender, self.receiver, self.network
        ends = (
            (sender, receiver, sender.outgoing_broke),
            (receiver, sender, receiver.incoming_broke),
        )
        for here, there, broke in ends:
            latency = network.latency(there.address, here.address)
            network.loop.call_later(latency, broke, self, context=here.process.context)


class _Link:
    """The connection state of one peer, following the rules of the production transport.

    The peer is *up* while the outgoing stream is open and the incoming one is not marked as lost. A
    new stream in either direction clears that mark. Every change is reported once.
    """

    __slots__ = ("connecting", "incoming", "incoming_lost", "outgoing", "up")

    def __init__(self) -> None:
        self.outgoing: _Stream | None = None
        self.incoming: _Stream | None = None
        self.incoming_lost = False
        self.connecting = False
        self.up = False


class SimTransport:
    """The ``Transport`` of one simulated process, which listens at ``address``."""

    def __init__(
        self,
        network: SimNetwork,
        process: Process,
        address: str,
    ) -> None:
        self.network = network
        self.process = process
        self.address = address
        self._receiver: Receiver | None = None
        self._hello: Hello | None = None
        self._peers: dict[str, Peer] = {}
        self._links: dict[str, _Link] = {}
        self._closed = False
        self.deaf_until = 0.0
        """Incoming frames wait until this time. A resumed process polls its sockets in any order,
        so it may serve clients before it reads from its peers.
        """

    # The Transport port

    async def listen(self, address: str, receiver: Receiver) -> None:
        assert address == self.address, "a host has one address"
        self._receiver = receiver
        self.network.attach(self)

    def identify(self, hello: Hello) -> None:
        if not self._closed:
            is_new = self._hello is None
            self._hello = hello
            if is_new:
                self._connect_all()

    def set_peers(self, peers: dict[str, Peer]) -> None:
        if self._closed:
            return
        for peer, link in self._links.items():
            if link.outgoing is not None and peers.get(peer) != self._peers.get(peer):
                link.outgoing.break_off("no longer a peer")
            if link.incoming is not None and peer not in peers:
                link.incoming.break_off("no longer a peer")
                link.incoming, link.incoming_lost = None, True
                self._judge(peer, link)
        self._peers = {
            peer: peers[peer] for peer in sorted(peers) if peers[peer].address != self.address
        }
        self._connect_all()

    def send(self, peer: str, frame: bytes) -> None:
        assert isinstance(frame, bytes)
        link = self._links.get(peer)
        if link is not None and link.outgoing is not None and not self._closed:
            link.outgoing.send(frame)

    async def call(self, address: str, method: str, body: bytes, *, timeout: float) -> bytes:
        try:
            async with asyncio.timeout(timeout):
                return await self._call(address, method, body)
        except TimeoutError:
            raise Unreachable(f"no answer from {address} within {timeout} s") from None

    async def drain(self) -> None:
        """Do nothing: client requests do not pass through this transport."""

    async def close(self) -> None:
        self.vanish()

    # Crash and close

    def vanish(self) -> None:
        """Close all streams, as the kernel does when a process exits, so that peers notice."""
        self._closed = True
        self.network.detach(self)
        for link in self._links.values():
            for stream in (link.outgoing, link.incoming):
                if stream is not None:
                    stream.break_off("closed")

    # Streams

    def stream_to(self, address: str) -> _Stream | None:
        for link in self._links.values():
            if link.outgoing is not None and link.outgoing.receiver.address == address:
                return link.outgoing
        return None

    def _connect_all(self) -> None:
        if self._hello is None or self._receiver is None:
            return
        for peer in self._peers:
            self._connect(peer, self.network.faults.reconnect_min)

    def _link(self, peer: str) -> _Link:
        return self._links.setdefault(peer, _Link())

    def _judge(self, peer: str, link: _Link) -> None:
        up = link.outgoing is not None and not link.incoming_lost
        if up == link.up or self._closed:
            return
        link.up = up
        assert self._receiver is not None
        (self._receiver.on_peer_up if up else self._receiver.on_peer_down)(peer)

    def _connect(self, peer: str, backoff: float) -> None:
        link = self._link(peer)
        if link.connecting or link.outgoing is not None or peer not in self._peers:
            return
        link.connecting = True
        delay = 2 * self.network.latency(self.address, self._peers[peer].address)  # a round trip
        self._later(delay, self._connected, peer, backoff)

    def _later(self, delay: float, action: Callable[..., None], *args: Any) -> None:
        self.network.loop.call_later(delay, action, *args, context=self.process.context)

    def _connected(self, peer: str, backoff: float) -> None:
        link = self._link(peer)
        link.connecting = False
        if self._closed or peer not in self._peers:
            return
        receiver = self._accepting(peer)
        if receiver is None:
            backoff = min(2 * backoff, self.network.faults.reconnect_max)
            self._later(
                backoff * self.network.random.uniform(0.5, 1.0), self._connect, peer, backoff
            )
            return
        stream = link.outgoing = _Stream(self, peer, receiver)
        if link.incoming is None:
            link.incoming_lost = False
        receiver.process.call(receiver.accept, self.name, stream)
        self._judge(peer, link)

    def _accepting(self, peer: str) -> SimTransport | None:
        """Return the transport of ``peer`` if a stream to it can be opened now."""
        address = self._peers[peer].address
        host = self.network.host(address)
        if host is None or host.process.frozen is not None:
            return None
        ours = self._hello and replace(self._hello, seeks=peer)
        if not (host.admits(ours) and self.admits(host._hello) and host.name == peer):
            return None
        ways = ((self.address, address), (address, self.address))
        return None if any(self.network.is_cut(*way) for way in ways) else host

    def admits(self, hello: Hello | None) -> bool:
        """Refuse a stream until both ends have an identity. After that, the server decides."""
        if hello is None or self._receiver is None:
            return False
        try:
            self.process.call(self._receiver.on_hello, hello)
        except KotobaError as refused:
            self.network.trace(f"{self.address} refuses {hello.node_id}: {refused.detail}")
            return False
        return hello.node_id in self._peers

    def accept(self, peer: str, stream: _Stream) -> None:
        """Accept an incoming stream. It replaces any older one, whose in-flight frames are lost."""
        link = self._link(peer)
        if link.incoming is not None:
            link.incoming_lost = True
            self._judge(peer, link)
        link.incoming, link.incoming_lost = stream, False
        self._judge(peer, link)

    def receive(self, stream: _Stream, frames: list[bytes]) -> None:
        peer = stream.sender.name
        if not self._closed and self._link(peer).incoming is stream:
            assert self._receiver is not None
            self._receiver.on_frames(peer, frames)

    def outgoing_broke(self, stream: _Stream) -> None:
        peer = stream.peer
        link = self._link(peer)
        if self._closed or link.outgoing is not stream:
            return
        link.outgoing = None
        self._judge(peer, link)
        if peer in self._peers:
            self._connect(peer, self.network.faults.reconnect_min)

    def incoming_broke(self, stream: _Stream) -> None:
        peer = stream.sender.name
        link = self._link(peer)
        if self._closed or link.incoming is not stream:
            return
        link.incoming, link.incoming_lost = None, True
        self._judge(peer, link)

    @property
    def name(self) -> str:
        assert self._hello is not None
        return self._hello.node_id

    # Calls

    async def _call(self, address: str, method: str, body: bytes) -> bytes:
        await self._travel(self.address, address)
        host = self.network.host(address)
        if host is None:
            raise Unreachable(f"nobody listens at {address}")
        answer = await self._answered(host.answer(method, body))
        await self._travel(address, self.address)
        if isinstance(answer, KotobaError):
            raise answer
        return answer

    async def _travel(self, source: str, target: str) -> None:
        if self._closed:
            raise Unreachable("this node is closed")
        await asyncio.sleep(self.network.latency(source, target))
        if self.network.loses_call() or self.network.is_cut(source, target):
            await asyncio.sleep(3600)  # the caller times out first

    async def _answered(self, answer: asyncio.Future[Any]) -> bytes | KotobaError:
        done, _ = await asyncio.wait([answer])
        assert done
        error = answer.exception()
        if error is None:
            result = answer.result()
            assert isinstance(result, bytes)
            return result
        if isinstance(error, KotobaError):
            return error_from_fields(error.fields())
        raise Unreachable(f"the other side broke off: {error}")

    def answer(self, method: str, body: bytes) -> asyncio.Future[bytes]:
        assert self._receiver is not None
        answer = self.process.run(self._receiver.on_call(method, body))
        answer.add_done_callback(self._note_bug)
        return answer

    def _note_bug(self, answer: asyncio.Future[bytes]) -> None:
        error = None if answer.cancelled() else answer.exception()
        if error is not None and not isinstance(error, KotobaError | ProcessDied):
            self.network.loop.failures.append(f"{self.address}: a call raised {error!r}")
