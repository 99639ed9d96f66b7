"""Budget of the column cache: keeps what its generations have in memory within the limit.

The cache uses only memory that the server's budget has free, and the caches of all databases
together at most their limit (``pool.py``). Two things may exceed that limit, though never the
server's budget: what running statements hold, and a build.
"""

import asyncio
from collections.abc import Callable
from operator import attrgetter
from typing import Final
from weakref import WeakSet

from cluster_core.columns.files.data_file import NoRoom
from cluster_core.columns.generation import Generation
from cluster_core.columns.pool import CachePool
from cluster_core.common.reports.metrics import ColumnCacheMetrics
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.errors import Overloaded

__all__ = ["CacheBudget"]

WINDOW_S: Final = 60.0
"""The cache is too small if it reads as much as its limit for a second time within this period."""
SHORTAGE_S: Final = 600.0
"""That is reported for this long."""


class CacheBudget:
    """A :class:`~.data_file.Budget`. ``give_up`` is called if eviction frees too little."""

    def __init__(
        self,
        memory: MemoryBudget,
        bytes_max: int,
        disk_reserve_bytes: int,
        metrics: ColumnCacheMetrics,
        give_up: Callable[[int], None],
        pool: CachePool,
    ) -> None:
        self.bytes_max = bytes_max
        self.disk_reserve_bytes: Final = disk_reserve_bytes
        self.current: Generation | None = None
        self.others: Final[WeakSet[Generation]] = WeakSet()
        """Generations that are replaced or not yet in use. They count while they have readers."""
        self.build_bytes = 0
        self.cached_bytes = 0
        self.pool: Final = pool
        self._memory = memory
        self._metrics = metrics
        self._give_up = give_up
        self._reservation = memory.register("column_cache", self._shrink)
        self._is_unsettled = False
        self._repeated_bytes = 0
        self._window_ends = 0.0

    @property
    def size_bytes(self) -> int:
        return self._reservation.size_bytes

    def trim(self, more_bytes: int = 0) -> None:
        """Evict until ``more_bytes`` fit, as far as possible."""
        if self.pool.size_bytes > self.cached_bytes:
            wanted = more_bytes + sum(generation.size_bytes for generation in self._generations())
            self.pool.reclaim(wanted - self._room_bytes(), self)
        room = self._room_bytes()
        self._trim_to(room - more_bytes)
        self._is_unsettled = more_bytes > 0 or self.cached_bytes > room

    def _room_bytes(self) -> int:
        """Negative if a build or other caches exceed a limit."""
        others = self.pool.size_bytes - self.cached_bytes
        return min(self.bytes_max - others, self._reservation.room_bytes - self.build_bytes)

    def give_way(self, size_bytes: int) -> None:
        """Free memory for another database's cache. That ends no build."""
        if self.build_bytes:
            self._trim_to(self.cached_bytes - size_bytes)
        else:
            self._shrink(max(0, self.cached_bytes - size_bytes))

    def settle(self) -> None:
        if self._is_unsettled:
            self.trim()

    def make_room(self, size_bytes: int) -> None:
        self.trim(size_bytes)
        self._require_free(size_bytes)

    def refusal(self) -> Overloaded:
        return self._memory.refusal("statements")

    def resize_build(self, size_bytes: int) -> None:
        """Set the memory of the running build. Raises NoRoom."""
        self.build_bytes = size_bytes
        self.trim()
        if self._memory.free_bytes < 0:
            self._require_free(1)

    def _require_free(self, size_bytes: int) -> None:
        if size_bytes > max(self._memory.free_bytes, 0):
            if self.size_bytes + size_bytes > self._memory.attainable_bytes:
                self.report_shortage()
            raise NoRoom("this server has no memory left for the column cache; try again")

    def _generations(self) -> list[Generation]:
        generations = self._with_readers() if self.others else []
        return generations if self.current is None else [*generations, self.current]

    def _trim_to(self, size_bytes: int) -> None:
        generations, size = self._generations(), 0
        for done, generation in enumerate(generations, 1):
            later = sum(map(attrgetter("size_bytes"), generations[done:]))
            size += generation.shrink(size_bytes - size - later)
        self.pool.size_bytes += size - self.cached_bytes
        self.cached_bytes, self._metrics.size_bytes = size, self.pool.size_bytes
        self._reservation.record(size + self.build_bytes)

    def _with_readers(self) -> list[Generation]:
        read = (it for it in self.others if it.readers and it is not self.current)
        return sorted(read, key=attrgetter("floor"))

    def _shrink(self, size_bytes: int) -> None:
        """Give memory back to the server. What statements hold is freed when they end."""
        self._trim_to(size_bytes - self.build_bytes)
        self._is_unsettled = True
        if self.size_bytes > size_bytes:
            self._give_up(size_bytes)

    # Shortage reports for `kotoba issues`.

    def count_read(self, size_bytes: int, *, is_repeated: bool) -> None:
        self._metrics.read_bytes += size_bytes
        if is_repeated and not self.build_bytes:  # a compaction reads everything once more
            if (now := asyncio.get_running_loop().time()) >= self._window_ends:
                self._repeated_bytes, self._window_ends = 0, now + WINDOW_S
            self._repeated_bytes += size_bytes
            if self._repeated_bytes >= min(self.bytes_max, self._memory.attainable_bytes):
                self.report_shortage()

    def count_fallback(self) -> None:
        self._metrics.misses += 1

    def report_shortage(self, *, of_disk: bool = False) -> None:
        self._metrics.is_too_large, self._metrics.lacks_disk = True, of_disk
        self.pool.shortage_ends = asyncio.get_running_loop().time() + SHORTAGE_S

    def clear_shortage(self) -> None:
        """Start counting afresh. A shortage that persists, in any database, is reported again."""
        self._metrics.is_too_large, self._repeated_bytes = False, 0

    def expire_shortage(self) -> None:
        if asyncio.get_running_loop().time() >= self.pool.shortage_ends:
            self._metrics.is_too_large = False
