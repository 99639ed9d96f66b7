"""Acknowledgement barrier: delays responses so that multi-partition snapshots respect real time.

A snapshot read at timestamp T raises each leader's clock to T, but not at the same instant. In
between, one leader already writes above T while another still writes below it. If a write W1 above
T were acknowledged then, its client could start a write W2 that lands below T. The snapshot would
contain W2 without W1 (*causal reverse*). So from the moment a server raises its clock for a reader,
until the reader reports that all have, it *holds* each response that depends on a timestamp above
T.

Each database has its own barrier (``scope.py``), since no snapshot spans two.

Only responses are held; proposals, replication and apply continue. The barrier covers a leader's
proposal outcomes (``Replica.written``), its refusals and idempotent replays (``confirm``), and its
ReadIndex responses (``coordinator/read/read_index.py``). Every strong response is one of these or a
snapshot read, which needs no hold; ``coordinator/read/snapshot_rounds.py`` has the proof. Follower
reads, events and ``eventual`` writes promise no real-time order and are not held.

A hold cannot starve a response: it begins only while the server's clock is at most T, so it never
delays an earlier write. It expires by itself, in case its reader has died. A reader whose hold
expired is told so, and retries.
"""

import asyncio
from typing import Final

from cluster_core.common.hlc import TIMESTAMP_MAX, HybridClock
from cluster_core.common.types import NodeId, Timestamp

__all__ = ["HOLD_S_MAX", "AckBarrier", "Reader"]

HOLD_S_MAX: Final = 2.0
"""The longest that one reader can delay a response."""

Reader = tuple[NodeId, int]
"""The server that runs a round, and a number that it never reuses."""


class AckBarrier:
    """The active holds of one database on one server, and the responses that wait for them."""

    def __init__(self, clock: HybridClock) -> None:
        self.lowest: Timestamp = TIMESTAMP_MAX
        """Responses that depend on a higher timestamp must wait."""
        self._clock = clock
        self._on: dict[Reader, tuple[Timestamp, asyncio.TimerHandle]] = {}
        self._waiting: list[tuple[Timestamp, asyncio.Future[Timestamp]]] = []

    def begin(self, reader: Reader, timestamp: Timestamp, seconds: float) -> bool:
        """Raise the clock to ``timestamp`` and hold later responses for at most ``seconds``.

        Returns False, and does nothing, if the clock is already above ``timestamp``.
        """
        if self._clock.latest > timestamp:
            return False
        self._clock.merge(timestamp)
        self.end(reader)
        timer = asyncio.get_running_loop().call_later(min(seconds, HOLD_S_MAX), self.end, reader)
        self._on[reader] = (timestamp, timer)
        self.lowest = min(self.lowest, timestamp)
        return True

    def end(self, reader: Reader) -> bool:
        """Release the hold of ``reader``. Returns True if it was still active."""
        hold = self._on.pop(reader, None)
        if hold is None:
            return False
        hold[1].cancel()
        self.lowest = min((one[0] for one in self._on.values()), default=TIMESTAMP_MAX)
        self._release()
        return True

    def end_all_of(self, node: NodeId) -> None:
        """Release all holds of a disconnected server. Its readers must retry."""
        for reader in [reader for reader in self._on if reader[0] == node]:
            self.end(reader)

    def answer(self, future: asyncio.Future[Timestamp], timestamp: Timestamp) -> None:
        """Resolve ``future`` with ``timestamp`` as soon as no hold covers it."""
        if timestamp > self.lowest:
            self._waiting.append((timestamp, future))
        elif not future.done():
            future.set_result(timestamp)

    async def passed(self, timestamp: Timestamp) -> None:
        """Wait until no hold covers ``timestamp``."""
        if timestamp > self.lowest:
            future: asyncio.Future[Timestamp] = asyncio.get_running_loop().create_future()
            self.answer(future, timestamp)
            await future

    def _release(self) -> None:
        waiting, self._waiting = self._waiting, []
        for timestamp, future in waiting:
            self.answer(future, timestamp)
