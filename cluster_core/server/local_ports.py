"""Default ports of a standalone server: the system clock, and no network."""

import sys
import time
from typing import Final

from cluster_core.common.ports import Hello, Peer, Receiver
from cluster_core.common.types import NodeId
from cluster_core.errors import Unreachable

__all__ = ["NoOtherCluster", "NoTransport", "SystemClock"]

_COUNTS_SUSPENDS: Final = time.CLOCK_BOOTTIME if sys.platform == "linux" else time.CLOCK_MONOTONIC
"""On macOS, ``CLOCK_MONOTONIC`` goes on during sleep, and ``time.monotonic`` does not."""


class SystemClock:
    """The operating system's wall clock and monotonic clock."""

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000

    steady_s = staticmethod(time.monotonic)  # every statement calls it several times

    def uptime_s(self) -> float:
        return time.clock_gettime(_COUNTS_SUSPENDS)


class NoTransport:
    """A transport without peers."""

    async def listen(self, address: str, receiver: Receiver) -> None:
        return None

    def identify(self, hello: Hello) -> None:
        return None

    def set_peers(self, peers: dict[NodeId, Peer]) -> None:
        assert not peers, "a server with peers needs a transport"

    def send(self, peer: NodeId, frame: bytes) -> None:
        return None

    async def call(self, address: str, method: str, body: bytes, *, timeout: float) -> bytes:
        raise Unreachable(f"this server has no transport; it cannot reach {address}")

    async def drain(self) -> None:
        return None

    async def close(self) -> None:
        return None


class NoOtherCluster:
    """The port of a cluster that has no primary. It may still have standbys."""

    addresses = ()

    async def ask(self, address: str, question: bytes) -> bytes:
        raise Unreachable(f"this server has no connection to {address}")
