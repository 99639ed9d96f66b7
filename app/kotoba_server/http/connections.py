"""Connection admission control: a limit on open connections, and idle and slow-client timeouts.

A connection takes a file descriptor before its client is known, and the store needs descriptors
too. The number of clients is therefore limited, and at the limit the longest-idle connection is
evicted. Peers do not count, so they can connect even when there are too many clients.
"""

import asyncio
import contextlib
import socket
from collections.abc import Collection, Iterator
from typing import Any, Final, Protocol

__all__ = [
    "HEAD_S_MAX",
    "Connections",
    "MinimumRate",
    "ServerRegistry",
    "SessionConnection",
    "TrackedConnection",
]

IDLE_S_MAX: Final = 75.0
"""Longer than any client keeps an idle connection, so that none is closed during a request."""
IDLE_S_MIN: Final = 0.1
"""Protects a connection from eviction: it may still be receiving, and is likely to be reused."""
HEAD_S_MAX: Final = 10.0
"""From the first byte of a request to the end of its headers."""

GRACE_S: Final = 10.0
BYTES_PER_S_MIN: Final = 16 << 10
"""Minimum average transfer rate of a request body or a response."""

FULL_POLL_S: Final = 0.01
CHECKS_PER_TURN: Final = 500
"""Connections checked per event-loop iteration, at about 1 µs each."""


class TrackedConnection(Protocol):
    """An asyncio protocol whose connection is subject to the limits."""

    transport: Any

    def is_late(self, now: float) -> bool:
        """Return True if the client has missed a deadline."""


class SessionConnection(Protocol):
    """A connection that holds its client's transaction, as one of Bolt does."""

    def is_busy(self) -> bool:
        """Return True if a request, a transaction or output is unfinished."""

    def shutdown(self) -> None:
        """Close as soon as it is not busy."""

    def abort_session(self) -> None:
        """Tell the client of an idle transaction that it is rolled back, and close."""


class ServerRegistry(Protocol):
    """The connections and tasks that a server waits for when it stops.

    This is the part of uvicorn's server state that protocols outside this package may use.
    """

    connections: set[Any]
    tasks: set[asyncio.Task[None]]


class MinimumRate:
    """Checks that a transfer sustains ``BYTES_PER_S_MIN`` after a grace period."""

    __slots__ = ("_before", "_since")

    def __init__(self) -> None:
        self._since: float | None = None
        self._before = 0

    def is_kept(self, now: float, moved: int, *, owing: bool) -> bool:
        """``moved`` is the total of bytes so far; ``owing`` is True while more are outstanding."""
        if not owing:
            self._since = None
        elif self._since is None:
            self._since, self._before = now, moved
        else:
            due = (now - self._since - GRACE_S) * BYTES_PER_S_MIN
            return moved - self._before >= due
        return True


class Connections:
    """Tracks the state of each connection, and evicts idle and slow ones.

    The server maintains ``connected``, which includes WebSockets and peers.
    """

    def __init__(self, connected: Collection[Any], clients_max: int) -> None:
        self.clients_max = clients_max
        self.arrivals_max = clients_max + clients_max // 8 + 1
        """Connections are accepted up to this number, to find out whether they are peers."""
        self.arriving: dict[TrackedConnection, tuple[float, socket.socket]] = {}
        """Accepted but not yet established, oldest first, with their arrival times. That takes a
        loop iteration, and with TLS a handshake that the client can stall.
        """
        self.streams: set[TrackedConnection] = set()
        """Peer streams, which last as long as both servers run."""
        self.idle: dict[TrackedConnection, float] = {}
        """Connections without a request, oldest first, with the times at which they became idle."""
        self.pooled: dict[TrackedConnection, float] = {}
        """Like ``idle``, but evicted only when a slot is needed and no idle connection has one."""
        self._connected = connected
        self._now = asyncio.get_running_loop().time

    def mark_arriving(self, connection: TrackedConnection, accepted: socket.socket) -> None:
        self.arriving[connection] = self._now(), accepted

    def mark_connected(self, connection: TrackedConnection) -> None:
        """Register a new connection. It is evictable at once, unless a request came with it."""
        self.arriving.pop(connection, None)
        self.idle[connection] = self._now() - IDLE_S_MIN

    def mark_idle(self, connection: TrackedConnection) -> None:
        """Mark a connection as idle: its response is complete (for a peer stream, the stream has
        ended), or it is reading a response that needs no authentication.
        """
        self.streams.discard(connection)
        self._idle_from(self._now(), connection)

    def _idle_from(self, moment: float, connection: TrackedConnection) -> None:
        self.idle.pop(connection, None)  # move it to the end
        self.idle[connection] = moment

    def mark_pooled(self, connection: TrackedConnection) -> None:
        """Mark a connection as idle in a driver's pool, which expects it to stay open for long."""
        self.mark_busy(connection)
        self.pooled[connection] = self._now()

    def mark_busy(self, connection: TrackedConnection) -> None:
        self.idle.pop(connection, None)
        self.pooled.pop(connection, None)

    def mark_peer_stream(self, connection: TrackedConnection) -> None:
        """Exempt a peer stream from all limits. Call this only after authentication."""
        if connection in self._connected:
            self.streams.add(connection)

    def remove(self, connection: TrackedConnection) -> None:
        self.mark_busy(connection)
        self.streams.discard(connection)

    def count(self) -> int:
        """Count connections, excluding peer streams."""
        return len(self._connected) + len(self.arriving) - len(self.streams)

    async def room(self) -> None:
        """Wait until another connection may be accepted."""
        while self.count() >= self.clients_max:
            if self._make_room():
                await asyncio.sleep(0)  # the descriptor is released in the next iteration
            elif self.count() < self.arrivals_max:
                return
            else:
                await asyncio.sleep(FULL_POLL_S)

    def has_slot(self) -> bool:
        """Return True if an accepted client may stay, evicting another one if necessary."""
        return self.count() <= self.clients_max or self._make_room()

    def _make_room(self) -> bool:
        return self._end_longest_arriving() or any(map(self._end_longest, (self.idle, self.pooled)))

    def _end_longest_arriving(self) -> bool:
        longest = next(iter(self.arriving), None)
        if longest is None or self._now() - self.arriving[longest][0] < IDLE_S_MIN:
            return False
        self._abort_arriving(longest)
        return True

    def abort_arriving(self) -> None:
        for connection in list(self.arriving):
            self._abort_arriving(connection)

    def _abort_arriving(self, connection: TrackedConnection) -> None:
        _, accepted = self.arriving.pop(connection)
        with contextlib.suppress(OSError):  # it may be gone already
            accepted.shutdown(socket.SHUT_RDWR)  # fails the handshake, which closes the socket

    def _end_longest(self, resting: dict[TrackedConnection, float]) -> bool:
        longest = next(iter(resting), None)
        if longest is None or self._now() - resting[longest] < IDLE_S_MIN:
            return False
        self._end(longest)
        return True

    async def close_overdue(self, now: float) -> None:
        """Close connections that send or read too slowly, or have been idle for too long."""
        for number, connection in enumerate(list(self._connected), start=1):
            if number % CHECKS_PER_TURN == 0:
                await asyncio.sleep(0)
            if connection.is_late(now):
                self._end(connection)
            elif connection in self.idle and not connection.transport.is_drained():
                self._idle_from(now, connection)  # still reading its response
        for connection in list(self._idle_before(now - IDLE_S_MAX)):
            self._end(connection)

    def _idle_before(self, moment: float) -> Iterator[TrackedConnection]:
        for connection, since in self.idle.items():
            if since > moment:
                return
            yield connection

    def _end(self, connection: TrackedConnection) -> None:
        """Abort the connection; closing it would wait until the client has read all output."""
        self.mark_busy(connection)
        connection.transport.abort()
