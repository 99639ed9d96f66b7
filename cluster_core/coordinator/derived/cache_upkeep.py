"""The background work of a column cache: when to build, advance, save and close its generation.

No result depends on it, since a statement advances or builds the cache by itself.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from cluster_core.columns.generation import Generation
from cluster_core.common.types import Partition
from cluster_core.coordinator.derived.column_cache import (
    RECENT_S,
    RETRY_S,
    SAVE_DERIVED_S,
    SMALL_BUILD_S,
    ColumnCache,
)
from cluster_core.coordinator.derived.version_source import VersionSource
from cluster_core.errors import KotobaError
from cluster_core.replication.router import Router

__all__ = ["CacheUpkeep"]

log = logging.getLogger("kotoba.columns")

SAVE_S: Final = 60.0
"""The cache is advanced and saved this often, so that its watermark stays in the change log."""
RARE_LOOK_S: Final = 5.0
IDLE_S: Final = 60.0
"""A cache that has not been read for this long is idle."""
FAR_BEHIND_S: Final = 0.02
BURST_LOOK_S: Final = 0.25
RESHARD_S: Final = 5.0
"""A generation is rebuilt for other partitions once these have not changed for this long."""


class CacheUpkeep:
    def __init__(
        self, cache: ColumnCache, source: VersionSource, router: Router, epoch: Callable[[], int]
    ) -> None:
        self._cache = cache
        self._source = source
        self._router = router
        self._epoch = epoch
        self._wanted: tuple[frozenset[Partition] | None, float] = None, 0.0
        """The partitions that the cache should hold, and since when."""

    async def run(self) -> None:
        """Build, advance and save the cache in the background, until cancelled.

        The cache of a large graph is built ahead of its first read. This happens at the start and
        in each new epoch, such as after a bulk load or a restore. Unless the database stays warm,
        it looks less often, and closes the cache of a small graph that is not read.
        """
        while True:
            epoch = self._epoch()
            if is_large := self._source.has_large_graph():
                await self._build_when_readable()
            while self._epoch() == epoch:
                look_s = RETRY_S if self._router.stays_warm else RARE_LOOK_S
                await asyncio.sleep(BURST_LOOK_S if self._cache.backlog.is_in_burst else look_s)
                await self._keep_up()
                await self._recover_from_writes()
                if not (self._router.stays_warm or is_large) and self._is_idle():
                    is_large = self._source.has_large_graph()  # it may have grown
                    if not is_large:
                        await self._close_generation()

    def _is_idle(self) -> bool:
        is_unread = asyncio.get_running_loop().time() > self._cache.read_at + IDLE_S
        return is_unread and not self._cache.is_building

    async def _close_generation(self) -> None:
        """Free the memory and the open file. The next read opens the saved generation."""
        self._cache.is_outdated = False
        if (current := self._cache.valid()) is not None:
            await self._cache.save(current)
            if self._is_idle():
                self._cache.release(current)

    async def _build_when_readable(self) -> None:
        while self._cache.valid() is None:
            await self._cache.sweep()
            with suppress(KotobaError):
                await self._build_if_missing()
            await asyncio.sleep(RETRY_S / 4)

    async def _build_if_missing(self) -> None:
        if not self._cache.is_paused:
            point = await self._cache.read_point()
            if self._cache.valid() is None and (building := self._cache.build(point)):
                await asyncio.wait([building])

    async def _keep_up(self) -> None:
        cache = self._cache
        cache.budget.expire_shortage()
        cache.budget.trim()
        await cache.sweep()
        if (current := cache.valid()) is None:
            return
        now = asyncio.get_running_loop().time()
        if is_due := now >= cache.refreshed_at + SAVE_S:
            cache.refreshed_at = now
            await cache.catch_up(current)
            if await current.generation.file.is_removed() and cache.valid() is current:
                log.warning("the file of the column cache was deleted; it is written again")
                cache.build(current.point)
        elif cache.backlog.has_hub_deletion or (
            now < cache.read_at + RECENT_S and cache.backlog.committed_s() > FAR_BEHIND_S
        ):
            await cache.catch_up(current)
        with suppress(KotobaError):
            if self._is_resharding_due(current.generation, now):
                cache.build(await cache.read_point())
        has_grown = current.generation.file.end != current.saved_end
        if is_due or (has_grown and now >= cache.saved_at + SAVE_DERIVED_S):
            await cache.save(current)

    async def _recover_from_writes(self) -> None:
        """Catch up or rebuild once heavy writing is over, so that the next reader need not.

        The writes pay for a build: it must not take much longer than reading them would.
        """
        cache = self._cache
        was_in_burst = cache.backlog.is_in_burst
        cache.backlog.observe(asyncio.get_running_loop().time())
        if cache.backlog.is_in_burst or not (was_in_burst or cache.is_outdated):
            return
        if (current := cache.valid()) is not None:
            await cache.catch_up(current)
        is_paid = cache.backlog.committed_s() > max(SMALL_BUILD_S, cache.built_s / 4)
        if not cache.latest and is_paid and (cache.is_outdated or self._source.has_large_graph()):
            with suppress(KotobaError):
                await self._build_if_missing()

    def _is_resharding_due(self, generation: Generation, now: float) -> bool:
        """Replicas move one at a time, so wait until the wanted partitions stop changing."""
        if (held := self._cache.sharding.held()) != self._wanted[0]:
            self._wanted = held, now
        is_free = not (self._cache.is_building or self._cache.is_paused)
        return is_free and held != generation.held and now >= self._wanted[1] + RESHARD_S
