"""Memory accounting of a server's search indexes.

A search cannot do without its index, so a current index keeps its memory, and grows at the expense
of caches. The indexes of old snapshots are a cache.

All databases share one limit. At that limit, the indexes of idle databases are evicted, and are
loaded or built again when they are next searched. Eviction is a loan: a database takes its memory
back from those that have borrowed since, even if they are busy. Small indexes that find no room at
all use the reserve beyond the limit (``common/resources/tenants.py``).
"""

import asyncio
from collections.abc import Callable
from math import inf
from operator import attrgetter
from typing import Final

from cluster_core.common.resources.memory import SETTING, SMALL_BYTES, MemoryBudget
from cluster_core.errors import TooLarge

__all__ = ["SearchMemory"]

BUILD_PATIENCE_S: Final = 30.0
"""How long a build waits for memory that work holds, before it gives up what it has read."""

EVICTABLE_AFTER_S: Final = 10.0
"""Indexes that were used more recently are not evicted, so two busy databases do not thrash."""
_CLAIM_FACTOR: Final = 2
"""An evicted index may have grown since, and takes more memory while it is loaded."""


class SearchMemory:
    """The memory of one database's indexes. ``peers`` has that of each database, and this one.

    ``used_bytes`` returns the size of its indexes, with or without those of old snapshots.
    """

    def __init__(
        self,
        budget: MemoryBudget,
        bytes_max: int,
        used_bytes: Callable[[bool], int],
        drop_historic: Callable[[], None],
        evict: Callable[[], None],
        peers: list[SearchMemory],
    ) -> None:
        self.used_at = -inf
        """When a client last used one of the indexes."""
        self._lent_at, self._borrowed_at = inf, -inf
        self._claim_bytes = 0
        """The size up to which it may take memory back."""
        self._in_reserve = False
        self._evict = evict
        self._peers = peers
        peers.append(self)
        self._budget = budget
        self._bytes_max = bytes_max
        self._used_bytes = used_bytes
        self._drop_historic = drop_historic
        self._current = budget.reserve("search_indexes")
        self._historic = budget.register("search_history", self._shrink)

    def has_room(self, more_bytes: int = 0, *, for_historic: bool = False) -> bool:
        """The indexes of old snapshots only get the memory that the current ones leave."""
        limit, wanted = self.limit_bytes, self._used_bytes(for_historic) + more_bytes
        while wanted + self._bytes_of_peers(for_historic) > limit:
            if for_historic or wanted > limit:
                return False
            if not (idle := self.evictable(wanted)):
                return self._use_reserve(wanted)
            oldest = min(idle, key=attrgetter("used_at"))
            before = oldest._current.size_bytes
            oldest._evict()
            oldest._measure()
            if oldest._current.size_bytes >= before:  # it is being built
                return self._use_reserve(wanted)
            if self._may_reclaim(oldest, wanted):
                oldest._borrowed_at, oldest._lent_at = -inf, inf
            else:
                self._borrowed_at = oldest._lent_at = asyncio.get_running_loop().time()
                oldest._claim_bytes = _CLAIM_FACTOR * before
        self._in_reserve = False
        return True

    def _use_reserve(self, wanted_bytes: int) -> bool:
        """Return True if the indexes fit the reserve. They then count against no other database."""
        others = (peer for peer in self._peers if peer is not self and peer._in_reserve)
        free = self.limit_bytes // 2 - sum(peer._current.size_bytes for peer in others)
        fits = wanted_bytes <= (free if self._in_reserve else free - wanted_bytes)
        fits &= wanted_bytes <= self.limit_bytes // 4
        self._in_reserve |= fits
        return fits

    @property
    def limit_bytes(self) -> int:
        return min(self._bytes_max, self._budget.capacity_bytes)

    @property
    def share_bytes(self) -> int:
        """The limit, less the current indexes of the other databases."""
        return self.limit_bytes - self._bytes_of_peers(False)

    @property
    def free_bytes(self) -> int:
        """The limit, less all current indexes. It is negative during an overflow."""
        return self.share_bytes - self._used_bytes(False)

    def _bytes_of_peers(self, with_historic: bool) -> int:
        used = self._budget.used_bytes
        historic = used["search_history"] - self._historic.size_bytes
        exempt = (peer for peer in self._peers if peer._in_reserve and peer is not self)
        current = used["search_indexes"] - sum(peer._current.size_bytes for peer in (self, *exempt))
        return current + with_historic * historic

    def evictable(self, wanted_bytes: int = 1) -> list[SearchMemory]:
        """Return the databases with indexes in memory that would give way to this one."""
        before = min(self.used_at, asyncio.get_running_loop().time() - EVICTABLE_AFTER_S)
        holders = (peer for peer in self._peers if peer._current.size_bytes and peer is not self)
        return [
            peer
            for peer in holders
            if peer.used_at < before or self._may_reclaim(peer, wanted_bytes)
        ]

    def _may_reclaim(self, peer: SearchMemory, wanted_bytes: int) -> bool:
        """Only an idle database lends, and each loan is recalled once, so none thrashes."""
        return peer._borrowed_at >= self._lent_at and wanted_bytes <= self._claim_bytes

    def close(self) -> None:
        if self in self._peers:
            self._peers.remove(self)

    def too_large(self, detail: str) -> TooLarge:
        """Return the error that names the lower of the two limits."""
        if self._budget.total_bytes is None or self._bytes_max <= self._budget.capacity_bytes:
            return TooLarge.beyond("search_index_bytes_max", self._bytes_max, detail)
        return TooLarge.beyond(SETTING, self._budget.total_bytes, detail)

    def record(self) -> int:
        """Report the size of the indexes to the budget, and return that of all databases."""
        self._measure()
        self._budget.settle()
        return self._budget.used_bytes["search_indexes"] + self._budget.used_bytes["search_history"]

    async def admit_changes(self, size_bytes: int) -> None:
        """Wait until the indexes can grow. Raises Overloaded while work holds the memory."""
        await self._budget.admit("search_indexes", size_bytes)

    async def admit_page(self, size_bytes: int) -> None:
        """Like :meth:`admit_changes`, for a build, which is large work however small its pages."""
        await self._budget.admit("search_indexes", size_bytes + SMALL_BYTES, BUILD_PATIENCE_S)

    def _measure(self) -> None:
        self._current.record(self._used_bytes(False))
        self._historic.record(self._used_bytes(True) - self._current.size_bytes)

    def _shrink(self, _size_bytes: int) -> None:
        self._drop_historic()
        self._measure()
