"""Builds of the column cache: a generation from saved files, from the store, or by compaction."""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable
from contextlib import aclosing, closing, suppress
from copy import copy
from functools import partial
from typing import Final

from cluster_core.columns.files.data_file import CacheFailed, NoRoom
from cluster_core.columns.generation import Generation
from cluster_core.columns.lifecycle import compaction
from cluster_core.columns.lifecycle.budget import CacheBudget
from cluster_core.columns.lifecycle.builder import Builder
from cluster_core.columns.lifecycle.saved import SavedGenerations
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.shard import Shard
from cluster_core.common.partitions import Partitions
from cluster_core.common.reports.metrics import ColumnCacheMetrics
from cluster_core.common.scheduling.scheduler import scheduler
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Partition, Timestamp
from cluster_core.coordinator.derived.cache_advance import SLICE_US, Advancer, Current, Superseded
from cluster_core.coordinator.derived.sharding import Sharding
from cluster_core.coordinator.derived.version_arrays import visible_in
from cluster_core.coordinator.derived.version_source import (
    ChangeCursor,
    PartitionState,
    VersionSource,
)
from cluster_core.errors import HistoryCollected
from cluster_core.scan.host import ReadPoint

__all__ = ["Builds"]

log = logging.getLogger("kotoba.columns")

REPORT_S: Final = 15.0
"""A build logs its progress this often."""
ESTIMATED_S_MIN: Final = 3.0
READING_SHARE: Final = 0.7
"""Reading the store takes this part of a build, and sorting the rest."""

_SLICE_S_MAX: Final = 0.03
"""The rest of a longer time between two rests was a wait for another server."""


class Builds:
    """Makes the generations of one cache, one at a time, and reports their sizes for sharding."""

    def __init__(
        self,
        source: VersionSource,
        advancer: Advancer,
        files: SavedGenerations,
        budget: CacheBudget,
        sharding: Sharding,
        metrics: ColumnCacheMetrics,
        *,
        partitions: Partitions,
        database: str,
        new_cursor: Callable[[], ChangeCursor],
        now: Callable[[], Awaitable[ReadPoint]],
        rest: Callable[[float], Awaitable[None]],
    ) -> None:
        self._source = source
        self._advancer = advancer
        self._files = files
        self._budget = budget
        self._sharding = sharding
        self._metrics = metrics
        self._partitions = partitions
        self._database = database
        self._new_cursor = new_cursor
        self._now = now
        self._pay = rest
        self._rested_at = self._rested_s = 0.0
        self.began = 0.0
        self.ends = 0.0
        """When the running build is expected to have read all partitions."""
        self._read_share = 0.0
        self._from_store: Builder | None = None
        """The builder of the running build, if that reads the store."""
        self._reported_at = 0.0
        self._held: frozenset[Partition] | None = None
        """The partitions of the last generation, even if that has been closed."""
        self._measured_bytes = 0.0
        self._skew = 1.0
        """The factor by which extrapolation underestimates the whole base."""

    async def next(self, point: ReadPoint, serving: Callable[[], Current | None]) -> Current:
        """Return the successor of the generation that ``serving`` returns."""
        self._rested_at, self._rested_s = scheduler().steady_s(), 0.0
        if (current := serving()) is None:
            return await self._reopened(point) or await self._built(point)
        if current.generation.omits_edges:  # only the store knows if they have been repaired
            return await self._built(point)
        if current.generation.held != self._sharding.held():
            return await self._built(point)
        return await self._compacted(current, lambda: serving() is current)

    @property
    def progress(self) -> float:
        """The progress of a build from the store, from 0 to 1."""
        if (builder := self._from_store) is None:
            return 0.0
        return READING_SHARE * self._read_share + (1 - READING_SHARE) * builder.finished_share

    def status(self) -> str:
        """Describe the progress, and the time left at the pace so far."""
        elapsed_s, done = asyncio.get_running_loop().time() - self.began, self.progress
        if not done or elapsed_s < ESTIMATED_S_MIN:
            return f"{int(100 * done)} % done"
        left_s = math.ceil(elapsed_s * (1 - done) / done)
        left = f"{left_s} s" if left_s < 120 else f"{round(left_s / 60)} min"
        return f"{int(100 * done)} % done, about {left} left"

    def _report(self) -> None:
        now = asyncio.get_running_loop().time()
        if self._from_store is not None and now >= self._reported_at + REPORT_S:
            self._reported_at = now
            log.info("building the column cache of database %s: %s", self._database, self.status())

    def note_ended(self) -> None:
        self._from_store = None

    def note_adopted(self, generation: Generation) -> None:
        self._note_resharding(generation)
        self._weigh(generation.whole_bytes, is_estimate=generation.held is not None)

    def _note_resharding(self, generation: Generation) -> None:
        """Log a change of the held partitions, and end a shortage that the former ones caused."""
        if (held := generation.held) == self._held:
            return
        self._held, count = held, self._partitions.count
        self._budget.clear_shortage()
        log.info(
            "the column cache of database %s is %s: "
            "it has the properties of %d of %d partitions (%.1f MiB)",
            self._database,
            "whole again" if held is None else "sharded",
            count if held is None else len(held),
            count,
            generation.property_bytes / (1 << 20),
        )

    def _weigh(self, whole_bytes: float, *, is_estimate: bool) -> None:
        """Report the size of the whole base. Estimates are calibrated by the last measurement.

        Otherwise a server whose partitions are smaller than the others would take the graph for
        small, and try to build it whole again and again.
        """
        if not is_estimate:
            self._measured_bytes, self._skew = whole_bytes, 1.0
        elif self._measured_bytes:
            self._measured_bytes, self._skew = 0, max(self._measured_bytes / (whole_bytes or 1), 1)
        whole_bytes *= self._skew
        self._sharding.weigh("columns", whole_bytes, self._budget.bytes_max)

    async def _reopened(self, point: ReadPoint) -> Current | None:
        """Open the saved generation and bring it forward. Return None if either fails."""
        cursor = self._new_cursor()
        if (found := await self._files.open(self._budget)) is None:
            return None
        generation, saved = found
        self._budget.others.add(generation)
        if generation.held is not None:  # it was too large before the restart
            self._weigh(math.inf, is_estimate=True)
        cursor.states = {partition: PartitionState(turn) for partition, turn in saved.turns.items()}
        if not _continues(point, saved.watermark, saved.applied):
            point = await self._now()
        current = Current(generation, cursor, point, saved.owner)
        try:
            if _continues(point, saved.watermark, saved.applied):
                await self._advancer.advance(current, point)
                self._metrics.reopenings += 1
                return current
        except (Superseded, HistoryCollected, CacheFailed) as error:
            if isinstance(error, NoRoom):
                raise
        log.info("the files of the column cache are out of date")
        self._files.condemn()
        return None

    async def _builder(self, timestamp: Timestamp, held: frozenset[Partition] | None) -> Builder:
        file, scratch = await self._files.create(timestamp, self._budget)
        shard = Shard(self._partitions, held)
        time_slice = TimeSlice(SLICE_US)

        async def spend(work: int) -> None:
            time_slice.work += work
            if time_slice.work >= SLICE_US or scheduler().is_overdue():
                await self._rest()
                time_slice.work = 0

        return Builder(timestamp, file, scratch, self._budget.resize_build, spend, shard)

    async def _rest(self) -> None:
        self._report()
        ended = scheduler().steady_s()
        await self._pay(min(ended - self._rested_at, _SLICE_S_MAX))
        self._rested_at = scheduler().steady_s()
        self._rested_s += self._rested_at - ended

    async def _built(self, point: ReadPoint) -> Current:
        """Read the store. A whole build that outgrows the budget may start again sharded."""
        cursor, owner = self._new_cursor(), self._files.owner()
        builder = await self._builder(point.timestamp, held := self._sharding.held())
        partitions, now = sorted(point.applied), asyncio.get_running_loop().time
        self._from_store, self._read_share, self._reported_at = builder, 0.0, now()
        async with aclosing(self._source.snapshot(partitions, point, cursor, held)) as pages:
            async for page in pages:
                builder.hubs.update(map(int.from_bytes, page.hubs))
                await builder.add(*visible_in(page, point.timestamp))
                if held is None and builder.size_bytes > self._budget.bytes_max:
                    self._weigh(builder.size_bytes, is_estimate=False)
                    if self._sharding.held() is not None:
                        del builder
                        return await self._built(point)
                read = self._read_share = (len(cursor.states) + page.partial) / len(partitions)
                if page.after:
                    await self._rest()
                    began = self.began + self._rested_s
                    if not read or now() < began + ESTIMATED_S_MIN:  # too few ids for an estimate
                        read = (len(cursor.states) + 1) / len(partitions)
                    self.ends = began + (now() - began) / read
        return Current(await builder.finish(), cursor, point, owner)

    async def _compacted(self, current: Current, is_serving: Callable[[], bool]) -> Current:
        old, cursor, point = current.generation, copy(current.cursor), current.point
        with closing(GraphView(old, old.watermark, (), TimeSlice(SLICE_US).spend, None)) as view:
            builder = await self._builder(view.timestamp, old.held)
            await compaction.merge(view, builder)
        new = await builder.finish()
        del builder
        self._budget.resize_build(1)  # it can still be ended for its memory
        self._budget.others.add(new)
        view_of = partial(GraphView, new, new.floor, spend=TimeSlice(SLICE_US).spend, log=None)
        with suppress(NoRoom):
            await compaction.carry_over(old, new, view_of, is_serving)
        return Current(new, cursor, point, current.owner)


def _continues(point: ReadPoint, watermark: Timestamp, applied: dict[Partition, int]) -> bool:
    """Return True if a snapshot is at or after a saved one, in time and in every log."""
    return (
        point.timestamp >= watermark
        and point.applied.keys() == applied.keys()
        and all(point.applied[partition] >= index for partition, index in applied.items())
    )
