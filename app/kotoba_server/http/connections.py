"""The connections of a server: how many there may be, and for how long one may keep us waiting.

A connection takes a file descriptor, and the store needs some, before anything is known of who is
at its other end. So there are places for a number of clients, and where they are all taken the one
that has been idle for longest has to go. Peers are not counted: they get in when clients are too
many.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Collection, Iterator
from typing import Any, Final, Protocol

__all__ = ["HEAD_S_MAX", "Connections", "MinimumRate", "ServerRegistry", "TrackedConnection"]

IDLE_S_MAX: Final = 75.0
"""Longer than any client keeps an idle connection, so that none is closed under a request."""
IDLE_S_MIN: Final = 0.1
"""Who got an answer a moment ago may still be receiving it, and will often ask again."""
HEAD_S_MAX: Final = 10.0
"""From the first byte of a request to the end of its headers."""

GRACE_S: Final = 10.0
BYTES_PER_S_MIN: Final = 16 << 10
"""What a body must come in with, and an answer go out, on the average since it began."""

FULL_LOOK_S: Final = 0.01
LOOKS_PER_TURN: Final = 500
"""At about 1 µs each."""


class TrackedConnection(Protocol):
    """What is at our end of a connection: a protocol of asyncio's."""

    transport: Any

    def is_late(self, now: float) -> bool:
        """Whether the other end keeps us waiting for too long."""


class ServerRegistry(Protocol):
    """The connections and tasks that a server waits for when it stops.

    This is the part of uvicorn's server state that protocols outside this package may use.
    """

    connections: set[Any]
    tasks: set[asyncio.Task[None]]


class MinimumRate:
    """Whether somebody keeps up with the least that he must send or take."""

    __slots__ = ("_before", "_since")

    def __init__(self) -> None:
        self._since: float | None = None
        self._before = 0

    def is_kept(self, now: float, moved: int, *, owing: bool) -> bool:
        """``moved``: all bytes up to now; ``owing``: whether there are more that he keeps back."""
        if not owing:
            self._since = None
        elif self._since is None:
            self._since, self._before = now, moved
        else:
            due = (now - self._since - GRACE_S) * BYTES_PER_S_MIN
            return moved - self._before >= due
        return True


class Connections:
    """See the module. ``connected`` is kept by the server, with WebSockets and peers."""

    def __init__(self, connected: Collection[Any], clients_max: int) -> None:
        self.clients_max = clients_max
        self.arrivals_max = clients_max + clients_max // 8 + 1
        """So many are let in, to see whether they are peers."""
        self.arriving: dict[TrackedConnection, tuple[float, socket.socket]] = {}
        """Accepted, since when, but not yet connected: that takes a turn, and with TLS a handshake,
        for which a stranger may let us wait. The longest first."""
        self.streams: set[TrackedConnection] = set()
        """Of peers: they last as long as both nodes."""
        self.idle: dict[TrackedConnection, float] = {}
        """Who asks for nothing, since when; the longest first."""
        self.pooled: dict[TrackedConnection, float] = {}
        """The same of those that stay until their place is needed, and no idle one has it."""
        self._connected = connected
        self._now = asyncio.get_running_loop().time

    def arrives(self, guest: TrackedConnection, accepted: socket.socket) -> None:
        self.arriving[guest] = self._now(), accepted

    def came(self, guest: TrackedConnection) -> None:
        """A new one counts as idle at once: its request comes along with it, or it has none."""
        self.arriving.pop(guest, None)
        self.idle[guest] = self._now() - IDLE_S_MIN

    def rests(self, guest: TrackedConnection) -> None:
        """``guest`` has its answer, which the stream of a peer has at its end only; or it gets one
        that is for everybody, and may take its time to read it."""
        self.streams.discard(guest)
        self._rests_from(self._now(), guest)

    def _rests_from(self, moment: float, guest: TrackedConnection) -> None:
        self.idle.pop(guest, None)  # it goes to the end of them
        self.idle[guest] = moment

    def pools(self, guest: TrackedConnection) -> None:
        """``guest`` has its answer, and is of a driver that expects to find it open in an hour."""
        self.asks(guest)
        self.pooled[guest] = self._now()

    def asks(self, guest: TrackedConnection) -> None:
        self.idle.pop(guest, None)
        self.pooled.pop(guest, None)

    def lasts(self, guest: TrackedConnection) -> None:
        """``guest`` is the stream of a peer, and no client. Only who has proven it may be that: it
        is free of all bounds."""
        if guest in self._connected:
            self.streams.add(guest)

    def left(self, guest: TrackedConnection) -> None:
        self.asks(guest)
        self.streams.discard(guest)

    def count(self) -> int:
        """Without the streams of peers."""
        return len(self._connected) + len(self.arriving) - len(self.streams)

    async def room(self) -> None:
        """Return when one more may come in."""
        while self.count() >= self.clients_max:
            if self._make_room():
                await asyncio.sleep(0)  # its descriptor is free in the next turn
            elif self.count() < self.arrivals_max:
                return
            else:
                await asyncio.sleep(FULL_LOOK_S)

    def has_place(self) -> bool:
        """Whether a client that has come in, and asks for something, can stay."""
        return self.count() <= self.clients_max or self._make_room()

    def _make_room(self) -> bool:
        return self._end_longest_arriving() or any(map(self._end_longest, (self.idle, self.pooled)))

    def _end_longest_arriving(self) -> bool:
        longest = next(iter(self.arriving), None)
        if longest is None or self._now() - self.arriving[longest][0] < IDLE_S_MIN:
            return False
        self._turn_away(longest)
        return True

    def end_arriving(self) -> None:
        for guest in list(self.arriving):
            self._turn_away(guest)

    def _turn_away(self, guest: TrackedConnection) -> None:
        _, accepted = self.arriving.pop(guest)
        with contextlib.suppress(OSError):  # it may be gone already
            accepted.shutdown(socket.SHUT_RDWR)  # which ends the handshake, and that closes it

    def _end_longest(self, resting: dict[TrackedConnection, float]) -> bool:
        longest = next(iter(resting), None)
        if longest is None or self._now() - resting[longest] < IDLE_S_MIN:
            return False
        self._end(longest)
        return True

    async def end_late_ones(self, now: float) -> None:
        """Close who keeps us waiting for too long: with his request, or with taking the answer."""
        for number, guest in enumerate(list(self._connected), start=1):
            if number % LOOKS_PER_TURN == 0:
                await asyncio.sleep(0)
            if guest.is_late(now):
                self._end(guest)
            elif guest in self.idle and not guest.transport.is_taken():
                self._rests_from(now, guest)  # it was still taking its answer
        for guest in list(self._idle_before(now - IDLE_S_MAX)):
            self._end(guest)

    def _idle_before(self, moment: float) -> Iterator[TrackedConnection]:
        for guest, since in self.idle.items():
            if since > moment:
                return
            yield guest

    def _end(self, guest: TrackedConnection) -> None:
        """At once: to close it would be to wait until it has taken all that is for it."""
        self.asks(guest)
        guest.transport.abort()
