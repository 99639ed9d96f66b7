"""Tests of the relay on links whose frames are delivered by hand."""

from collections import defaultdict

from cluster_core.common.ports import Hello, Peer
from cluster_core.replication.messaging.relay import Relay


class Server:
    """A relay, with the transport below it and the endpoint above it."""

    def __init__(self, name):
        self.name, self.outbox, self.events = name, defaultdict(list), []
        self.relay = Relay(
            name,
            self,
            self,
            hello=lambda: Hello((1, 1), "cluster", name, "store"),
            on_hello=lambda hello: None,
            is_alive=lambda peer: True,
            first_number=0,
            look_every_s=0.2,
            silence_s=1,
        )
        self.relay.set_peers({peer: Peer(peer, "store") for peer in "abc" if peer != name})

    def set_peers(self, peers):
        """The test reports the state of the links itself."""

    def send(self, peer, frame):
        self.outbox[peer].append(frame)

    def on_frames(self, peer, frames):
        self.events += frames

    def on_peer_up(self, peer):
        self.events.append(f"{peer} up")

    def on_peer_down(self, peer):
        self.events.append(f"{peer} down")

    def deliver_to(self, other):
        other.relay.on_frames(self.name, self.outbox.pop(other.name))


def connect(left, right):
    left.relay.on_peer_up(right.name)
    right.relay.on_peer_up(left.name)


def test_frames_of_the_end_that_closes_a_tunnel_first_are_not_lost():
    a, b, c = map(Server, "abc")
    connect(a, c)
    connect(b, c)
    a.relay.look()
    for source, target in ((a, c), (c, b), (b, c), (c, a)):
        source.deliver_to(target)
    assert a.relay.relayed() == {"b": ("c",)}
    connect(a, b)
    b.events.clear()

    a.relay.on_peer_down("c")
    assert a.events[-1] == "b up"
    a.relay.send("b", b"request")
    a.deliver_to(b)
    b.relay.on_peer_down("c")

    assert b.events == ["c down", "a down", "a up", b"request"]


def test_a_frame_on_a_half_open_link_does_not_arrive_after_those_of_the_tunnel():
    a, b, c = map(Server, "abc")
    connect(a, c)
    connect(b, c)
    a.relay.look()
    a.deliver_to(c)
    c.deliver_to(b)
    a.relay.send("b", b"first")
    a.deliver_to(b)
    b.deliver_to(c)
    c.deliver_to(a)
    a.relay.send("b", b"second")
    a.deliver_to(c)
    c.deliver_to(b)

    connect(a, b)
    b.relay.on_peer_down("c")

    assert [event for event in b.events if isinstance(event, bytes)] == [b"second"]
