"""Where new vertices go: to partitions that this node leads, one at a time.

A vertex lives where its digest says, and its digest depends on a random nonce: so whoever creates
it may choose, by trying nonces. One that is created by itself is put into a partition led here,
which saves the way to another leader; and a *run* of them goes to the same one, so that they share
messages, acknowledgements and turns of Raft, while the other groups rest. The next run takes the
next partition, and over time all that are led here get the same number (Kafka's sticky partitioner
does the same for records without a key).

The creations of batches share partitions in the same way, but of another node each moment: who
loads a graph often asks one node only, and still all partitions shall get the same share of it. The
smaller a batch, the fewer it uses: each partition costs an entry of its log on three nodes.

Under an Idempotency-Key the key says where, since every retry has to make the same CIDs: a
partition for each vertex, or for all of a large batch a quarter of them (it is *packed*).
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from math import isqrt
from typing import Final

from cluster_core.common.ports import Random
from cluster_core.common.types import group_of
from cluster_core.graph.nonces import Creation, place_among, place_first
from cluster_core.graph.operations import CreateNode
from cluster_core.replication.router import Router

__all__ = ["PACKED_MIN", "StickyPlacement", "packed_partitions"]

RUN_MAX: Final = 256
"""Single creations that go to one partition in a row."""
RUN_SHARE: Final = 16
"""A run is no longer than this part of all that came before it: small graphs are spread too."""

MOMENT_S: Final = 0.05
"""How long a window lasts: batches that are under way together share messages, and the other groups
go on resting."""

PACKED_MIN: Final = 256
"""Vertices from which on a batch under a key is packed. CIDs follow from this, and from the next:
an import that goes on after either was changed would make nodes twice."""

_PACKED_STRIDE: Final = 4
"""Tries that a nonce takes then, instead of as many as there are partitions."""

_GOLDEN: Final = (5**0.5 - 1) / 2
"""What goes round a circle in steps of this part of it never comes near where it just was, and in
the end has been everywhere alike."""


def window_of(creations: int) -> int:
    """How many partitions a batch with so many creations uses. An entry of a log costs some 250 µs,
    on all its nodes together, and to find a nonce for one of 64 / w partitions takes w tries: the
    sum of both is least near this."""
    return max(2, isqrt(creations // 3))


def packed_partitions(home: int, partition_count: int) -> frozenset[int]:
    """Those of a packed batch whose key names ``home``."""
    return frozenset(range(home % _PACKED_STRIDE, partition_count, _PACKED_STRIDE))


class _Moment:
    """Partitions in the order in which they are used now; another one comes first each moment."""

    __slots__ = ("_turn", "_until", "partitions")

    def __init__(self, random: Random) -> None:
        self.partitions: list[int] = []
        self._turn = random.randbytes(1)[0]
        self._until = 0.0

    def is_over(self) -> bool:
        """Whether the next one begins: then it wants its partitions."""
        now = asyncio.get_running_loop().time()
        if now < self._until:
            return False
        self._until = now + MOMENT_S
        return True

    def begin(self, candidates: list[int]) -> None:
        self._turn += 1
        self.partitions = _turned(candidates, self._turn)


class _Run:
    """The partition that single creations go to for now, and the others that are led here."""

    __slots__ = ("_left", "_placed", "_router", "_turn", "partitions")

    def __init__(self, router: Router, random: Random) -> None:
        self._router = router
        self._turn = random.randbytes(1)[0]
        self._placed = 0
        self._left = 0
        self.partitions: list[int] = []

    def next(self) -> list[int]:
        """For one more creation: the partitions that are led here, that of the run first."""
        if not self._left or not self.partitions or not self._is_led(self.partitions[0]):
            self._turn += 1
            self.partitions = _turned([group - 1 for group in self._router.led_here()], self._turn)
            self._left = min(RUN_MAX, 1 + self._placed // RUN_SHARE)
        self._left -= 1
        self._placed += 1
        return self.partitions

    def _is_led(self, partition: int) -> bool:
        return self._router.ready_leader(group_of(partition)) == self._router.node_id


def _turned(partitions: list[int], turn: int) -> list[int]:
    """The same circle, from the one on whose ``turn`` it is."""
    first = int(turn * _GOLDEN % 1 * len(partitions))
    return partitions[first:] + partitions[:first]


class StickyPlacement:
    """See the module."""

    def __init__(self, router: Router, partition_count: int, random: Random) -> None:
        self._router = router
        self._partition_count = partition_count
        self._random = random
        self._here = _Run(router, random)
        self._anywhere = _Moment(random)

    def place(self, operation: CreateNode) -> Creation | None:
        """``operation`` as a vertex of a partition led here; None when none is."""
        partitions = self._here.next()
        if not partitions:
            return None
        return place_first(operation, partitions, self._random.randbytes(16), self._partition_count)

    def place_in(self, partitions: Collection[int], operation: CreateNode) -> Creation | None:
        """``operation`` as a vertex of one of ``partitions``; None when there are none."""
        if not partitions:
            return None
        return place_among(operation, partitions, self._random.randbytes(16), self._partition_count)

    def for_batch(self, creations: int) -> frozenset[int]:
        """The partitions for a batch with so many; none when no leader is known."""
        if self._anywhere.is_over():
            self._anywhere.begin(self._by_leader())
        return frozenset(self._anywhere.partitions[: window_of(creations)])

    def partition(self) -> int | None:
        """A partition led here, for vertices that shall live together; None when none is."""
        return next(iter(self._here.next()), None)

    def _by_leader(self) -> list[int]:
        """The partitions that have a leader, those of one node side by side."""
        found = []
        for partition in range(self._partition_count):
            leader = self._router.ready_leader(group_of(partition))
            if leader is not None:
                found.append((leader, partition))
        return [partition for _, partition in sorted(found)]
