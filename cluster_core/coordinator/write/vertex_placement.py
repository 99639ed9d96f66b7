"""Sticky placement of new vertices into partitions.

A vertex's partition follows from its digest, which depends on a random nonce, so its creator can
choose the partition by trying nonces. A single creation goes to a partition that this server leads,
which saves a network hop. A *run* of creations goes to the same partition, so they share Raft
messages and acknowledgements while the other groups stay quiescent. The next run uses another
partition, so the load evens out over time. Kafka's sticky partitioner does the same for records
without a key.

The creations of a batch share a window of partitions that rotates over all leaders, because a
loader often talks to one server and all partitions should still fill evenly. A smaller batch uses
fewer partitions, since each costs a log entry on three servers.

Under an Idempotency-Key the key determines placement, because every retry must produce the same
CIDs. It selects a partition for each vertex or, for a large (*packed*) batch, a quarter of all
partitions for the whole batch.
"""

import asyncio
from collections.abc import Collection
from math import isqrt
from typing import Final

from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Random
from cluster_core.common.types import group_of, partition_of_group
from cluster_core.graph.requests.nonces import Creation, place_among, place_first
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.replication.router import Router

__all__ = ["PACKED_MIN", "StickyPlacement", "packed_partitions"]

RUN_MAX: Final = 256
"""Maximum number of consecutive single creations that go to one partition."""
RUN_SHARE: Final = 16
"""A run is at most 1/RUN_SHARE of all earlier creations, so that small graphs are spread too."""

WINDOW_S: Final = 0.05
"""Duration of a window. Concurrent batches share its messages, and other groups stay quiescent."""

PACKED_MIN: Final = 256
"""Minimum number of vertices for a batch under a key to be packed. CIDs depend on this and on the
stride: an import that is resumed after either has changed would create duplicate nodes.
"""

_PACKED_STRIDE: Final = 4
"""A packed batch uses every fourth partition, so a nonce search takes four attempts on average."""

_GOLDEN: Final = (5**0.5 - 1) / 2
"""Golden-ratio steps around a circle keep consecutive positions apart and cover it evenly."""


def window_of(creations: int) -> int:
    """Return the number of partitions for a batch with this many creations.

    Each partition costs a log entry, about 250 µs over all its replicas, while a narrower window
    needs more nonce attempts: w for 64 / w partitions. The total is lowest near this value.
    """
    return max(2, isqrt(creations // 3))


def packed_partitions(home: int, partitions: Partitions) -> frozenset[int]:
    """Return the partitions of a packed batch whose key selects ``home``."""
    packed = range(partitions.relative(home) % _PACKED_STRIDE, partitions.count, _PACKED_STRIDE)
    return frozenset(map(partitions.absolute, packed))


class _Window:
    """The partition order for batches during the current window. It rotates for each window."""

    __slots__ = ("_turn", "_until", "partitions")

    def __init__(self, random: Random) -> None:
        self.partitions: list[int] = []
        self._turn = random.randbytes(1)[0]
        self._until = 0.0

    def is_over(self) -> bool:
        """Return True if a new window starts now. The caller must then call :meth:`begin`."""
        now = asyncio.get_running_loop().time()
        if now < self._until:
            return False
        self._until = now + WINDOW_S
        return True

    def begin(self, candidates: list[int]) -> None:
        self._turn += 1
        self.partitions = _turned(candidates, self._turn)


class _Run:
    """The current run of single creations, and the partitions that this server leads."""

    __slots__ = ("_left", "_placed", "_router", "_turn", "partitions")

    def __init__(self, router: Router, random: Random) -> None:
        self._router = router
        self._turn = random.randbytes(1)[0]
        self._placed = 0
        self._left = 0
        self.partitions: list[int] = []

    def next(self) -> list[int]:
        """Count one creation and return the partitions led here, the run's partition first."""
        if not self._left or not self.partitions or not self._is_led(self.partitions[0]):
            self._turn += 1
            led = list(map(partition_of_group, self._router.led_here()))
            self.partitions = _turned(led, self._turn)
            self._left = min(RUN_MAX, 1 + self._placed // RUN_SHARE)
        self._left -= 1
        self._placed += 1
        return self.partitions

    def _is_led(self, partition: int) -> bool:
        return self._router.ready_leader(group_of(partition)) == self._router.node_id


def _turned(partitions: list[int], turn: int) -> list[int]:
    """Rotate ``partitions`` to the starting point for ``turn``."""
    first = int(turn * _GOLDEN % 1 * len(partitions))
    return partitions[first:] + partitions[:first]


class StickyPlacement:
    """Chooses the partitions of new vertices that have no Idempotency-Key."""

    def __init__(self, router: Router, random: Random) -> None:
        self._router = router
        self._partitions = router.partitions
        self._random = random
        self._here = _Run(router, random)
        self._anywhere = _Window(random)

    def place(self, operation: CreateNode) -> Creation | None:
        """Place a vertex in a partition that this server leads, or return None if it leads none."""
        partitions = self._here.next()
        if not partitions:
            return None
        return place_first(operation, partitions, self._random.randbytes(16), self._partitions)

    def place_in(self, partitions: Collection[int], operation: CreateNode) -> Creation | None:
        """Place a vertex in one of ``partitions``, or return None if that is empty."""
        if not partitions:
            return None
        return place_among(operation, partitions, self._random.randbytes(16), self._partitions)

    def for_batch(self, creations: int) -> frozenset[int]:
        """Return the partitions for a batch of this size. Empty if no leader is known."""
        if self._anywhere.is_over():
            self._anywhere.begin(self._by_leader())
        return frozenset(self._anywhere.partitions[: window_of(creations)])

    def partition(self) -> int | None:
        """Return a partition led here for vertices that should be co-located, or None."""
        return next(iter(self._here.next()), None)

    def _by_leader(self) -> list[int]:
        """Return the partitions that have a leader, grouped by leader."""
        found = []
        for partition in self._partitions:
            leader = self._router.ready_leader(group_of(partition))
            if leader is not None:
                found.append((leader, partition))
        return [partition for _, partition in sorted(found)]
