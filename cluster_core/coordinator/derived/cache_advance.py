"""Advance of the column cache: appends the versions between a watermark and a later snapshot."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import aclosing, closing
from dataclasses import dataclass
from itertools import groupby, starmap
from operator import attrgetter
from typing import Final

import numpy as np

from cluster_core.columns.generation import Generation, Version
from cluster_core.columns.lifecycle.budget import CacheBudget
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.table import TAIL_ROW_BYTES
from cluster_core.common.scheduling.time_slice import TimeSlice, in_slices
from cluster_core.common.types import ID_BYTES, EntityId, NodeId, Partition, Timestamp
from cluster_core.coordinator.derived.version_arrays import versions_in
from cluster_core.coordinator.derived.version_source import (
    ChangeCursor,
    PartitionState,
    VersionSource,
)
from cluster_core.errors import OutcomeUnknown
from cluster_core.graph.model.records import VERTEX, record_kind, split_edge
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.scatter_gather import together

__all__ = ["SLICE_US", "Advancer", "Current", "Superseded"]

TAIL_SHARE: Final = 2
TAIL_BYTES_MIN: Final = 4 << 20
"""The tail may take the budget divided by the share, or at least this. It is compacted at half."""
FOLLOWER_S_MAX: Final = 1.0
"""The timeout of an advance that reads remote followers, which may lag far behind."""
LEADERS_ONLY_S: Final = 30.0
"""After such an advance has failed, remote partitions are read from their leaders for this long."""
SLICE_US: Final = 1_000
_CHANGES_PER_TURN: Final = 200
_TYPES_PER_TURN: Final = 2_000
_EDGES_PER_TURN: Final = 32_768

_Read = Callable[[NodeId, list[Partition]], Coroutine[None, None, None]]


class Superseded(Exception):
    """A generation cannot be advanced, because its tail is full or a mode has changed."""


@dataclass(slots=True)
class Current:
    """A generation, and how far it has read."""

    generation: Generation
    cursor: ChangeCursor
    point: ReadPoint
    """The snapshot at the watermark."""
    owner: bytes
    is_full: bool = False
    """The tail is due for compaction."""
    saved_end: int = -1
    """The end of its file when it was last saved."""


class Advancer:
    """Advances the generations of one cache."""

    def __init__(self, source: VersionSource, budget: CacheBudget) -> None:
        self._source = source
        self._budget = budget
        self.progress = 0
        """The number of pages that advances have read, and of slices that they have appended."""
        self._leaders_until = 0.0

    async def advance(self, current: Current, point: ReadPoint) -> None:
        """Append the versions up to ``point``. Raises Superseded or a KotobaError."""
        generation, states = current.generation, dict(current.cursor.states)
        view = GraphView(generation, generation.watermark, (), TimeSlice(SLICE_US).spend, None)
        with closing(view):
            vertices, edges, hubs = await self._changes(current, point, states)
            if vertices or edges:
                await view.hold_vertices()
            async for some in in_slices(edges, _TYPES_PER_TURN):
                await view.hold_edges(split_edge(version.record)[0] for version in some)
            await self._apply(generation.change_vertex, vertices)
            await self._apply(generation.change_edge, edges)
            for timestamp, deleted in groupby(hubs, attrgetter("timestamp")):
                ids = [hub.id.to_bytes(ID_BYTES) for hub in deleted]
                await self._detach(view, ids, timestamp, point.timestamp)
            generation.complete(point.timestamp)
        current.point, current.cursor.states = point, states
        current.is_full = (
            2 * generation.tail_rows > generation.tail_capacity
            or 2 * generation.tail_bytes > self._tail_bytes_max
        )

    async def _apply(self, change: Callable[[Version], None], versions: list[Version]) -> None:
        """Append versions. Readers ignore them until the watermark moves, so this may yield."""
        async for some in in_slices(versions, _CHANGES_PER_TURN):
            self.progress += 1
            for version in some:
                change(version)

    async def _detach(
        self, view: GraphView, hubs: list[EntityId], deleted: Timestamp, upto: Timestamp
    ) -> None:
        """Delete the edges of deleted hubs that the change log does not have yet."""
        generation, table = view.generation, view.edges
        is_hub = np.zeros(view.vertices.end, np.bool_)
        is_hub[generation.numbers_of(hubs)], is_hub[0] = True, False
        for begin in range(1, end := table.end, _EDGES_PER_TURN):
            self.progress += 1
            await table.topology.fetch(
                numbers := np.arange(begin, min(begin + _EDGES_PER_TURN, end))
            )
            sources, targets = (it.take(numbers) for it in (generation.source, generation.target))
            numbers = numbers[is_hub.take(sources) | is_hub.take(targets)]
            if len(numbers := numbers[table.exist_at(numbers, upto)]):
                self._require_room(generation, len(numbers), size := TAIL_ROW_BYTES * len(numbers))
                self._budget.make_room(size)
                if table.homes is not None:
                    homes = generation.homes_of(table, numbers)
                    table.homes.tail[table.end : table.end + len(homes)] = homes
                table.delete_all(numbers, deleted)
            await view.spend(SLICE_US // 4 + len(numbers) // 10)

    def _require_room(self, generation: Generation, rows: int, size_bytes: int) -> None:
        is_too_large = size_bytes and generation.tail_bytes + size_bytes > self._tail_bytes_max
        if is_too_large or generation.tail_rows + rows > generation.tail_capacity:
            raise Superseded

    @property
    def _tail_bytes_max(self) -> int:
        return max(self._budget.bytes_max // TAIL_SHARE, TAIL_BYTES_MIN)

    async def _changes(
        self, current: Current, point: ReadPoint, states: dict[Partition, PartitionState]
    ) -> tuple[list[Version], list[Version], list[Version]]:
        """Return the new versions of vertices and of edges, and update ``states``.

        The third list has the deletions of vertices whose edges may not all be among them.
        """
        generation, vertices, edges = current.generation, list[Version](), list[Version]()
        hubs, size = set[int](), 0

        async def read(server: NodeId, partitions: list[Partition]) -> None:
            nonlocal size
            pages = self._source.pages(
                server, partitions, point, generation.watermark, states, generation.held
            )
            async with aclosing(pages):
                async for page in pages:
                    self.progress += 1
                    for version in versions_in(page):
                        is_vertex = record_kind(version.record) == VERTEX
                        (vertices if is_vertex else edges).append(version)
                    size += TAIL_ROW_BYTES * len(page.records) + sum(map(len, page.records))
                    hubs.update(map(int.from_bytes, page.hubs))
                    self._require_room(generation, len(vertices) + len(edges), size)
                    self._budget.make_room(size)

        servers = self._source.by_server(current.cursor.stale(point), point)
        await self._read_all(servers, read)
        if not current.cursor.is_continued_by(states):
            raise Superseded
        deleted = [it for it in vertices if it.id in hubs and it.is_deletion] if hubs else []
        return vertices, edges, sorted(deleted, key=attrgetter("timestamp"))

    async def _read_all(self, servers: dict[NodeId, list[Partition]], read: _Read) -> None:
        """Read from as few peers as possible, unless a follower has recently failed or lagged."""
        now = asyncio.get_running_loop().time()
        if now < self._leaders_until or not (fewer := self._source.with_fewer_peers(servers)):
            await together(list(starmap(read, servers.items())))
            return
        self._leaders_until = now + LEADERS_ONLY_S  # unless this succeeds
        try:
            async with asyncio.timeout(FOLLOWER_S_MAX + self._source.slack_s):
                await together(list(starmap(read, fewer.items())))
        except TimeoutError:
            raise OutcomeUnknown("a follower did not reach the snapshot in time") from None
        self._leaders_until = 0.0
