"""The background work of one search index.

A task follows the change log, moves new entries into the library's index, releases old rows and
writes the saved copy. No search depends on it: a statement advances the index to its own snapshot.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from cluster_core.common.hlc import first_of_ms
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.derived.search.local_index import (
    RETAINED_MS,
    Content,
    LocalIndex,
    Resources,
)
from cluster_core.errors import KotobaError
from cluster_core.scan.host import ReadPoint
from cluster_core.search.saved import SavedCopies

__all__ = ["Upkeep"]

log = logging.getLogger("kotoba.search")

LOOK_EVERY_S: Final = 0.5
"""The interval at which the local replicas are checked for news."""
REFRESH_EVERY_S: Final = 15.0
"""An index is advanced this often without news, so that its change log is not collected."""
FIRST_SAVE_S: Final = 2.0
SAVE_EVERY_S: Final = 60.0
SAVE_PAUSE: Final = 20
"""The interval between saves grows by this many times the duration of the last one."""
RESAVE_EVERY_S: Final = 3_600.0
"""An unchanged index is saved this often, so that its copy stays within the history retention."""
SAVED_BYTES_PER_S: Final = 100 << 20
"""A save cannot be interrupted, so a stop begins only one that would end in time at this rate."""
BUSY_PAUSE_S: Final = 0.001
CRASH_PAUSE_S: Final = 10.0


class Upkeep:
    """Starts ``task``, which runs until it is cancelled."""

    def __init__(
        self, index: LocalIndex, resources: Resources, slowdown: Callable[[], int]
    ) -> None:
        self._index = index
        self._slowdown = slowdown
        self._resources = resources
        self._now = asyncio.get_running_loop().time
        self._followed_at = self._saved_at = self._now()
        self._save_due = self._now() + FIRST_SAVE_S
        self._saving = asyncio.Lock()
        self.task: Final = spawn(self._run(), name="search index upkeep")

    async def save_for_stop(self, point: ReadPoint | None, deadline: float) -> None:
        """Save the index with its backlog. A first build or a load that still runs is given up."""
        index, saved = self._index, self._resources.saved
        if point is not None:
            await index.finish_renewal((deadline - self._now()) / 4)
            if saved is not None and index.current is not None and index.current.misses_words:
                await self._rebuild_for_stop(saved, point, deadline)
        if saved is None or (content := index.valid()) is None:
            return
        if point is not None and point.timestamp > content.rows.watermark:
            with suppress(TimeoutError, KotobaError):  # the next start reads the remaining changes
                async with asyncio.timeout((deadline - self._now()) / 2):
                    await index.at(point, 0, is_search=False)
        is_unchanged = content.saved_revision == content.rows.revision
        if is_unchanged or self._now() + content.size_bytes / SAVED_BYTES_PER_S < deadline:
            await self._save(saved, content)

    async def _rebuild_for_stop(
        self, saved: SavedCopies, point: ReadPoint, deadline: float
    ) -> None:
        """Replace content that misses words. If the time is too short, the next start builds it."""
        async with self._saving:
            self._index.discard()
            await self._resources.workers.background(
                partial(saved.remove, self._index.definition.id)
            )
        with suppress(TimeoutError, KotobaError):
            async with asyncio.timeout((deadline - self._now()) * 3 / 4):
                await self._index.at(point)

    async def _run(self) -> None:
        while True:
            pause_s = LOOK_EVERY_S
            try:
                await self._follow()
                if (content := self._index.current) is not None:
                    pause_s = await self._maintain(content)
            except KotobaError as error:
                log.debug("a search index will be advanced later: %s", error.detail)
            except Exception:
                log.exception("search index %d failed and is rebuilt", self._index.definition.id)
                self._index.discard()
                pause_s = CRASH_PAUSE_S
            content = None  # a discarded index must not stay in memory
            await asyncio.sleep(pause_s * self._slowdown() if pause_s == LOOK_EVERY_S else pause_s)

    async def _follow(self) -> None:
        index, waited_s = self._index, self._now() - self._followed_at
        if (content := index.valid()) is None:
            is_due = not (index.is_paused or index.is_evicted)
        else:
            refresh_s = REFRESH_EVERY_S * self._slowdown()
            is_due = waited_s >= (LOOK_EVERY_S if content.cursor.has_news() else refresh_s)
        if is_due:
            del content
            await index.at(await self._resources.feed.now(), is_search=False)
            self._followed_at = self._now()
        await index.replace_if_due()
        if self._now() > index.historic_used_at + RETAINED_MS / 1000:
            index.historic = None

    async def _maintain(self, content: Content) -> float:
        """Do one step of maintenance, and return the pause before the next."""
        rows, structure, resources = content.rows, content.structure, self._resources
        if len(freed := rows.release(rows.watermark - first_of_ms(RETAINED_MS))):
            await resources.workers.background(partial(structure.remove, freed))
        if structure.backlog:
            await self._index.maintain(content)
            if structure.saves_maintenance:
                content.saved_revision = None
            if not self._index.find_room(content):
                self._index.overflow()
                return LOOK_EVERY_S
        if resources.saved is not None and self._is_save_due(content):
            await self._save(resources.saved, content)
        return BUSY_PAUSE_S if structure.backlog else LOOK_EVERY_S

    def _is_save_due(self, content: Content) -> bool:
        """A backlog puts a save off, but not for ever."""
        now = self._now()
        if content.saved_revision == content.rows.revision:
            return content.has_old_copy or now >= self._saved_at + RESAVE_EVERY_S
        return now >= self._save_due + SAVE_EVERY_S * bool(content.structure.backlog)

    async def _save(self, saved: SavedCopies, content: Content) -> None:
        async with self._saving:
            if self._index.valid() is not content:
                return
            began, content.has_old_copy = self._now(), False
            if not await self._extend_copy(saved, content):
                await self._replace_copy(saved, content)
                pause_s = SAVE_EVERY_S + SAVE_PAUSE * (self._now() - began)
                self._save_due = self._now() + pause_s
            self._saved_at = self._now()

    async def _extend_copy(self, saved: SavedCopies, content: Content) -> bool:
        """If no row has changed, only the copy's watermark is written."""
        if content.saved_revision != content.rows.revision:
            return False
        definition, divergences = self._index.definition, self._resources.feed.divergences()
        watermark = content.rows.watermark
        extend = partial(saved.extend, definition, divergences, watermark)
        return await self._mark(watermark) and await self._resources.workers.background(extend)

    async def _mark(self, watermark: Timestamp) -> bool:
        """Return False if the store cannot record the save, which must then be left out."""
        return await self._resources.marks.record(self._index.definition.id, watermark)

    async def _replace_copy(self, saved: SavedCopies, content: Content) -> None:
        definition, rows = self._index.definition, content.rows
        revision = rows.revision if rows.is_settled else None
        turns = {partition: state.turn for partition, state in content.cursor.states.items()}
        divergences = self._resources.feed.divergences()
        image = rows.image()
        save = partial(saved.save, definition, divergences, turns, image, content.structure)
        if not await self._mark(image.watermark):
            return
        try:
            await self._resources.workers.background(save)
            content.saved_revision = revision
        except (OSError, RuntimeError) as error:  # a library reports a full disk as the latter
            log.warning("search index %d was not saved: %s", definition.id, error)
