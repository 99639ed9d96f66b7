"""Writer queue: advisory locks that let the writers of an entity take turns.

Servers of release 0.5 know no claims (``claim_table.py``). Below cluster version 11, a transaction
therefore locks the entities that it has changed here, first come, first served, and reads them
again if it had to wait.

The locks are only in the leader's memory, and block nothing but other requests for them. Every
commit still validates its reads, so a lost or expired lock costs at most a conflict. A lock ends
when a new version of its entity is proposed, when its owner releases it, or after ``LEASE_S``.
The lease also breaks deadlocks.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from cluster_core.common.scheduling.scheduler import lose_priority

__all__ = ["LEASE_S", "WriterQueue"]

LEASE_S: Final = 0.25
"""Covers a new snapshot, a small statement, the client's round trip and the commit. It is also the
longest that an idle transaction delays the writers behind it.
"""


class _Lock(NamedTuple):
    owner: int
    lease: asyncio.TimerHandle
    waiters: deque[tuple[int, asyncio.Future[None]]]


class WriterQueue:
    """The advisory locks of one partition for one term, by entity key."""

    __slots__ = ("held",)

    def __init__(self) -> None:
        self.held: dict[bytes, _Lock] = {}

    def try_lock(self, key: bytes, owner: int) -> bool:
        """Take the lock if it is free. Return True if ``owner`` holds it."""
        if key not in self.held:
            self._grant(key, owner, deque())
        return self.held[key].owner == owner

    async def lock(self, key: bytes, owner: int) -> None:
        """Wait for the lock, or until the leadership ends. A cancelled waiter is skipped."""
        if self.try_lock(key, owner):
            return
        lose_priority()
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.held[key].waiters.append((owner, turn))
        try:
            await turn
        except asyncio.CancelledError:
            self.release(key, owner)  # it may have been granted in this turn
            raise

    def release(self, key: bytes, owner: int) -> None:
        if key in self.held and self.held[key].owner == owner:
            self._pass_on(key)

    def written(self, writes: Sequence[tuple[bytes, bytes]]) -> None:
        """End the locks of entities that get a new version, from whichever transaction."""
        for key, _ in writes:
            if key in self.held:
                self._pass_on(key)

    def abandon(self) -> None:
        """Drop all locks and wake all waiters, because this server no longer leads."""
        held, self.held = self.held, {}
        for lock in held.values():
            lock.lease.cancel()
            for _, turn in lock.waiters:
                if not turn.done():
                    turn.set_result(None)

    def _grant(
        self, key: bytes, owner: int, waiters: deque[tuple[int, asyncio.Future[None]]]
    ) -> None:
        lease = asyncio.get_running_loop().call_later(LEASE_S, self._pass_on, key)
        self.held[key] = _Lock(owner, lease, waiters)

    def _pass_on(self, key: bytes) -> None:
        _, lease, waiters = self.held.pop(key)
        lease.cancel()
        while waiters:
            owner, turn = waiters.popleft()
            if not turn.done():
                turn.set_result(None)
                self._grant(key, owner, waiters)
                return
