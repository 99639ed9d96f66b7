"""Relaying: tunnels the frames of two servers through others while their direct link is broken.

The relay lies between the transport and peer RPC, and keeps the transport's contract: frames arrive
in order and at most once, and a loss of the connection is reported. To everything above it, all
servers that are connected by any path are therefore peers. No leadership has to move.

A *tunnel* follows a fixed route of direct links::

    A                     C                     B
    |-- OPEN (A, C) ----->|-- OPEN (A, C, B) -->|   C appends its own route to B
    |<----------------- ACCEPT -----------------|
    |<================== DATA =================>|   empty if idle, as a keep-alive
    |<----------------- SWITCH ---------------->|   the last packet of each direction

- **Opening.** The server with the lower name offers the tunnel to all its neighbours, once gossip
  says that the other is alive. Nothing is sent for a dead server. A neighbour's route may be a
  tunnel itself, so longer routes form one hop at a time.
- **Freshness.** Each end contributes a number that it has never used. A delayed packet therefore
  matches no later tunnel, even after a restart.
- **Order.** Opening a tunnel discards the direct streams, so that no frame on them arrives late.
- **Return.** The tunnel stays until the direct link has been up for ``STABLE_S``, so an unsteady
  link causes no flapping. Each end then sends SWITCH and continues directly. The other end holds
  direct frames back until that packet has arrived, so none is lost or reordered.
- **Failure.** A server that cannot forward a packet returns CLOSE. Silence closes a tunnel too.
"""

import enum
import logging
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, Protocol

import msgspec
from msgspec.structs import replace

from cluster_core.common.ports import Hello, Peer, Transport
from cluster_core.common.types import NodeId
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError
from cluster_core.replication.messaging.rpc import RELAY

__all__ = ["STABLE_S", "Relay"]

log = logging.getLogger("kotoba.relay")

OPEN_EVERY_S: Final = 0.6
"""The interval between offers of a tunnel to a peer that is still disconnected."""

STABLE_S: Final = 5.0
"""How long a direct link must be up before it replaces a tunnel."""

_KIND: Final = bytes((RELAY,))
"""The second byte of a relay frame. A frame is an array that starts with its kind."""


class _Step(enum.IntEnum):
    OPEN = 0
    ACCEPT = 1
    DATA = 2
    SWITCH = 3
    CLOSE = 4


class _Packet(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """``route`` runs from the sender to ``target``. In a new OPEN it ends at the first hop.

    ``numbers`` identify the tunnel: the opener's number, then the acceptor's.
    """

    step: _Step
    route: tuple[NodeId, ...]
    target: NodeId
    numbers: tuple[int, int]
    frame: bytes = b""
    hello: Hello | None = None


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(tuple[int, int, int, _Packet]).decode


@dataclass(slots=True)
class _Tunnel:
    route: tuple[NodeId, ...]
    """From this server to the peer."""
    numbers: tuple[int, int]
    heard_at: int
    is_idle: bool = True
    has_switched: bool = False
    """True once this end has sent SWITCH."""
    held: list[bytes] = field(default_factory=list)
    """Direct frames that have overtaken the peer's SWITCH."""


class Endpoint(Protocol):
    """The server above the relay. Its callbacks are those of ``ports.Receiver``."""

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None: ...
    def on_peer_up(self, peer: NodeId) -> None: ...
    def on_peer_down(self, peer: NodeId) -> None: ...


class Relay:
    """The connections of one server, direct or through tunnels.

    ``hello()`` and ``on_hello`` perform the peer handshake. ``is_alive(peer)`` is true if another
    server hears the peer. Time is counted in calls of :meth:`look`, so a pause of this process does
    not count as a peer's silence.
    """

    def __init__(
        self,
        node_id: NodeId,
        transport: Transport,
        endpoint: Endpoint,
        *,
        hello: Callable[[], Hello],
        on_hello: Callable[[Hello], object],
        is_alive: Callable[[NodeId], bool],
        first_number: int,
        look_every_s: float,
        silence_s: float,
    ) -> None:
        self._own = node_id
        self._transport = transport
        self._endpoint = endpoint
        self._hello = hello
        self._on_hello = on_hello
        self._is_alive = is_alive
        self._open_looks = math.ceil(OPEN_EVERY_S / look_every_s)
        self._stable_looks = math.ceil(STABLE_S / look_every_s)
        self._silent_looks = max(4, math.ceil(silence_s / look_every_s))
        self._looks = 0
        self._number = first_number
        self._peers: dict[NodeId, Peer] = {}
        self.direct: Final[dict[NodeId, int]] = {}
        """The peers whose direct link is up, and the look at which it came up."""
        self._tunnels: dict[NodeId, _Tunnel] = {}
        self._offers: dict[NodeId, tuple[int, int]] = {}
        """For each disconnected peer, the lowest number that it may still accept, and the look of
        the last offer.
        """

    def route_to(self, peer: NodeId) -> tuple[NodeId, ...] | None:
        """The servers from this one to ``peer``, over the direct link if it is up."""
        if peer in self.direct:
            return self._own, peer
        tunnel = self._tunnels.get(peer)
        return None if tunnel is None else tunnel.route

    def relayed(self) -> dict[NodeId, tuple[NodeId, ...]]:
        """The peers that have no direct link, each with the servers that relay its frames."""
        return {
            peer: tunnel.route[1:-1]
            for peer, tunnel in sorted(self._tunnels.items())
            if peer not in self.direct
        }

    # Calls from the server.

    def set_peers(self, peers: dict[NodeId, Peer]) -> None:
        self._peers = peers
        self._transport.set_peers(peers)
        for peer in sorted(self._tunnels.keys() - peers.keys()):
            self._close(peer, "it is no longer a peer")
        self._offers = {peer: offer for peer, offer in self._offers.items() if peer in peers}

    def send(self, peer: NodeId, frame: bytes) -> None:
        tunnel = self._tunnels.get(peer)
        if tunnel is None or tunnel.has_switched:
            self._transport.send(peer, frame)
        else:
            self._send_through(tunnel, _Step.DATA, frame)

    def look(self) -> None:
        """Maintain the tunnels, and offer the missing ones. Call it every ``look_every_s``."""
        self._looks += 1
        for peer in sorted(self._tunnels):
            self._maintain(peer, self._tunnels[peer])
        for peer in sorted(self._peers):
            if peer > self._own and self.route_to(peer) is None and self._is_alive(peer):
                self._offer(peer)

    def _maintain(self, peer: NodeId, tunnel: _Tunnel) -> None:
        if self._looks - tunnel.heard_at > self._silent_looks:
            self._close(peer, "it is silent")
        elif tunnel.has_switched:
            return
        elif self._looks - self.direct.get(peer, self._looks) >= self._stable_looks:
            self._switch(tunnel)
        elif tunnel.is_idle:
            self._send_through(tunnel, _Step.DATA)
        tunnel.is_idle = True

    def _offer(self, peer: NodeId) -> None:
        lowest, offered_at = self._offers.get(peer, (self._number + 1, -self._open_looks))
        if self._looks - offered_at < self._open_looks:
            return
        self._number += 1
        self._offers[peer] = lowest, self._looks
        numbers, hello = (self._number, 0), self._hello()
        for neighbour in sorted(self.direct):
            self._pass_on(_Packet(_Step.OPEN, (self._own, neighbour), peer, numbers, hello=hello))

    # Callbacks of the transport.

    def on_peer_up(self, peer: NodeId) -> None:
        self.direct[peer] = self._looks
        self._offers.pop(peer, None)
        if peer not in self._tunnels:
            self._endpoint.on_peer_up(peer)

    def on_peer_down(self, peer: NodeId) -> None:
        self.direct.pop(peer, None)
        tunnel = self._tunnels.get(peer)
        if tunnel is None:
            self._endpoint.on_peer_down(peer)
        elif tunnel.has_switched or tunnel.held:
            self._close(peer, "the direct link broke during the return to it")
        for other in sorted(self._tunnels):
            if self._tunnels[other].route[1] == peer:
                self._close(other, f"the link to {peer} broke")

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None:
        start = 0
        for position, frame in enumerate(frames):
            if frame[1:2] == _KIND:
                self._deliver_direct(peer, frames[start:position])
                start = position + 1
                try:
                    self._on_packet(peer, _decode(frame)[3])
                except UNREADABLE as error:
                    log.error("a relay frame of %s cannot be read: %s", peer, error)
        if start or self._tunnels:
            self._deliver_direct(peer, frames[start:])
        elif frames:
            self._endpoint.on_frames(peer, frames)

    def _deliver_direct(self, peer: NodeId, frames: list[bytes]) -> None:
        tunnel = self._tunnels.get(peer)
        if tunnel is not None:
            tunnel.held += frames
        elif frames:
            self._endpoint.on_frames(peer, frames)

    # Packets.

    def _on_packet(self, neighbour: NodeId, packet: _Packet) -> None:
        route = packet.route
        if not _is_path(route) or (neighbour, self._own) not in pairwise(route):
            return
        if route[-1] != self._own:
            if not self._pass_on(packet):
                self._refuse(packet)
        elif packet.target == self._own:
            self._receive(packet)
        elif packet.step is _Step.OPEN and (rest := self.route_to(packet.target)):
            route += rest[1:]
            if _is_path(route):
                self._pass_on(replace(packet, route=route))

    def _receive(self, packet: _Packet) -> None:
        peer = packet.route[0]
        tunnel = self._tunnels.get(peer)
        if packet.step is _Step.OPEN:
            self._on_open(peer, packet)
        elif packet.step is _Step.ACCEPT:
            self._on_accept(peer, packet)
        elif tunnel is None or tunnel.numbers != packet.numbers:
            self._refuse(packet)
        elif packet.step is _Step.DATA:
            tunnel.heard_at = self._looks
            if peer not in self.direct:
                tunnel.held.clear()  # they came over a half-open link, and predate this packet
            if packet.frame:
                self._endpoint.on_frames(peer, [packet.frame])
        elif packet.step is _Step.SWITCH and peer in self.direct:
            self._finish_switch(peer, tunnel)
        else:
            self._close(peer, "its route broke")

    def _on_open(self, peer: NodeId, packet: _Packet) -> None:
        """Accept the first copy of an offer, unless this server has a better connection."""
        tunnel = self._tunnels.get(peer)
        is_newer = tunnel is None or tunnel.numbers[0] < packet.numbers[0]
        if is_newer and peer not in self.direct and self._admits(peer, packet):
            self._number += 1
            tunnel = _Tunnel(packet.route[::-1], (packet.numbers[0], self._number), self._looks)
            hello = self._hello()
            self._pass_on(_Packet(_Step.ACCEPT, tunnel.route, peer, tunnel.numbers, hello=hello))
            self._establish(peer, tunnel)

    def _on_accept(self, peer: NodeId, packet: _Packet) -> None:
        """Open the tunnel. A slow route may return several offers, and the newest one wins."""
        number, offer = packet.numbers[0], self._offers.get(peer)
        if offer is not None and offer[0] <= number and self._admits(peer, packet):
            self._offers[peer] = number + 1, offer[1]
            self._establish(peer, _Tunnel(packet.route[::-1], packet.numbers, self._looks))
        else:
            self._refuse(packet)

    def _admits(self, peer: NodeId, packet: _Packet) -> bool:
        if packet.hello is None or packet.hello.node_id != peer:
            return False
        try:
            self._on_hello(packet.hello)
        except KotobaError as error:
            log.debug("no tunnel to %s: %s", peer, error.detail)
            return False
        return peer in self._peers

    def _establish(self, peer: NodeId, tunnel: _Tunnel) -> None:
        if peer in self._tunnels:
            self._close(peer, "a newer one replaces it")
        others = {other: known for other, known in self._peers.items() if other != peer}
        self._transport.set_peers(others)
        self._transport.set_peers(self._peers)
        self._tunnels[peer] = tunnel
        relays = ", ".join(tunnel.route[1:-1])
        log.warning("there is no direct link to %s; its traffic is relayed by %s", peer, relays)
        self._endpoint.on_peer_up(peer)

    def _switch(self, tunnel: _Tunnel) -> None:
        self._send_through(tunnel, _Step.SWITCH)
        tunnel.has_switched = True

    def _finish_switch(self, peer: NodeId, tunnel: _Tunnel) -> None:
        if not tunnel.has_switched:
            self._switch(tunnel)
        del self._tunnels[peer]
        log.info("the direct link to %s is in use again", peer)
        self._deliver_direct(peer, tunnel.held)

    def _close(self, peer: NodeId, reason: str) -> None:
        """End a tunnel whose frames may be lost. The direct link takes over if it is up.

        The held frames are then delivered, because their sender will notice no further loss.
        """
        tunnel = self._tunnels.pop(peer)
        self._send_through(tunnel, _Step.CLOSE)
        log.info("the tunnel to %s is closed: %s", peer, reason)
        self._endpoint.on_peer_down(peer)
        if peer in self.direct:
            self._endpoint.on_peer_up(peer)
            self._deliver_direct(peer, tunnel.held)

    def _send_through(self, tunnel: _Tunnel, step: _Step, frame: bytes = b"") -> None:
        tunnel.is_idle = False
        self._pass_on(_Packet(step, tunnel.route, tunnel.route[-1], tunnel.numbers, frame))

    def _refuse(self, packet: _Packet) -> None:
        """Tell the sender that its tunnel is gone."""
        if packet.step not in (_Step.OPEN, _Step.CLOSE):
            self._pass_on(_Packet(_Step.CLOSE, packet.route[::-1], packet.route[0], packet.numbers))

    def _pass_on(self, packet: _Packet) -> bool:
        """Send ``packet`` to the next server of its route. Return False if that link is down."""
        following = packet.route[packet.route.index(self._own) + 1]
        if following in self.direct:
            self._transport.send(following, _encode((RELAY, 0, 0, packet)))
        return following in self.direct


def _is_path(route: tuple[NodeId, ...]) -> bool:
    return len(set(route)) == len(route)
