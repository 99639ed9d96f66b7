"""Change log of one statement: the changefeed's changes, with their states before and after.

The log ends at the statement's snapshot. A read waits until that timestamp is closed in every
partition, so it is complete. The states of a change at T are ordinary reads at T - 1 and T.

Within a timestamp, written vertices come first, then edges, then deleted vertices, so a consumer
never sees an edge without its ends. The stored order breaks ties, so every server numbers the
changes alike.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from functools import partial
from itertools import groupby
from typing import Final

from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import ID_BYTES, Digest, Timestamp
from cluster_core.coordinator.changefeed.feed import RETRY_S, SLICE_CHANGES
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.cypher.change_log import LAST_SEQUENCE, EntityChange, Position
from cluster_core.errors import HistoryCollected, NoLeader
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.entities import Edge, Entity
from cluster_core.graph.model.events import Change
from cluster_core.graph.model.records import EDGE, VERTEX

__all__ = ["SnapshotChangeLog"]


PAGE_CHANGES: Final = 64
"""The changes whose states are in memory together. Each has up to four records."""

_PHASES: Final = range(3)
_WRITTEN_VERTICES, _EDGES, _DELETED_VERTICES = _PHASES


class SnapshotChangeLog:
    """The ``cypher.change_log.ChangeLog`` that ends at the snapshot of ``reader``."""

    def __init__(self, context: StatementContext, reader: SnapshotReader) -> None:
        self._context = context
        self._feed = context.feed
        self._reader = reader

    async def current(self) -> Position:
        if not self._reader.is_lasting:  # then it covers every acknowledged transaction
            await self._reader.make_lasting()
        return Position((await self._reader.point()).timestamp)

    async def earliest(self) -> Position:
        """Skip the time without changes, or the next collection would invalidate the result."""
        since, end = self._feed.kept_since, (await self.current()).timestamp
        while since < end:  # a partition on another server may have less history
            # A long commit holds the closed timestamp back, and this must not wait for it.
            upto = min(end, max(since + 1, self._feed.closed_everywhere()))
            try:
                async with aclosing(self._runs(since, upto)) as runs:
                    oldest = await anext(runs, None)
                return Position(upto if oldest is None else oldest[0].timestamp - 1)
            except HistoryCollected as error:
                since = max(since + 1, parse_timestamp(error.extra["kept_since"]))
        return Position(since)

    async def after(self, start: Position) -> AsyncGenerator[list[EntityChange]]:
        since = start.timestamp - (start.sequence != LAST_SEQUENCE)
        end = (await self.current()).timestamp
        self._feed.require_start(since)
        timestamp = count = 0
        async with aclosing(self._runs(since, end)) as runs:
            async for run in runs:
                if run[0].timestamp != timestamp:
                    timestamp, count = run[0].timestamp, 0
                seen = start.sequence + 1 - count if timestamp == start.timestamp else 0
                for at in range(max(seen, 0), len(run), PAGE_CHANGES):
                    yield await self._with_states(run[at : at + PAGE_CHANGES], count + at)
                count += len(run)

    async def _runs(self, since: Timestamp, end: Timestamp) -> AsyncGenerator[list[Change]]:
        """Yield the changes in order, in non-empty lists that each have one timestamp."""
        while since < end:
            changes, reached = await self._when_closed(end, partial(self._feed.gather, since, end))
            for _, run in groupby(changes, lambda change: change.timestamp):
                yield sorted(run, key=_phase)
            if reached == since:  # the next timestamp is too large for one read
                reached += 1
                async with aclosing(self._pieces(reached)) as pieces:
                    async for piece in pieces:
                        yield piece
            since = reached

    async def _pieces(self, timestamp: Timestamp) -> AsyncGenerator[list[Change]]:
        """Yield the changes of a large timestamp in order, with one pass for each phase."""
        for phase in _PHASES:
            for group in self._context.router.partitions.groups:
                last: Change | None = None
                while True:
                    read = partial(self._feed.piece, group, timestamp, last)
                    piece = await self._when_closed(timestamp, read)
                    if chosen := [change for change in piece if _phase(change) == phase]:
                        yield chosen
                    if len(piece) < SLICE_CHANGES:
                        break
                    last = piece[-1]
                    await give_way()

    async def _when_closed[T](self, timestamp: Timestamp, read: Callable[[], Awaitable[T]]) -> T:
        """Run ``read`` once ``timestamp`` is closed, with retries until the deadline."""
        while True:
            try:
                await self._feed.wait_closed(timestamp, self._reader.deadline)
                return await read()
            except NoLeader:
                if not self._context.router.may_try_again(self._reader.deadline - RETRY_S):
                    raise
            await asyncio.sleep(RETRY_S)  # an election or a move of a replica takes time

    async def _with_states(self, changes: Sequence[Change], sequence: int) -> list[EntityChange]:
        timestamp, digests = changes[0].timestamp, [parse_cid(change.cid) for change in changes]
        edges = [change for change in changes if _phase(change) == _EDGES]
        vertices = [parse_cid(change.cid) for change in changes if _phase(change) != _EDGES]
        before = await self._entities_at(timestamp - 1, vertices, edges)
        after = await self._entities_at(timestamp, vertices, edges)
        page = []
        for number, digest in enumerate(digests, sequence):
            states = after if digest in after else before
            if (entity := states.get(digest)) is not None:
                ends = tuple(map(states.get, _ends(entity)))
                position = Position(timestamp, number)
                page.append(EntityChange(position, before.get(digest), after.get(digest), ends))
        return page

    async def _entities_at(
        self, timestamp: Timestamp, vertices: list[Digest], edges: list[Change]
    ) -> dict[Digest, Entity]:
        """Read those of the entities that existed at ``timestamp``, and the ends of the edges."""
        reader = self._context.snapshot_reader(as_of=timestamp, track_reads=False, lasting=True)
        reader.begin(self._reader.deadline)
        # A partition's number is an id in it, and so can stand for the source of its edges.
        sources = [edge.partition.to_bytes(ID_BYTES) for edge in edges]
        found = await reader.entities(EDGE, [parse_cid(edge.cid) for edge in edges], sources)
        names = [*dict.fromkeys([*vertices, *(end for edge in found for end in _ends(edge))])]
        found += await reader.entities(VERTEX, names, names)
        return {entity.digest: entity for entity in found if entity is not None}


def _phase(change: Change) -> int:
    if change.label is not None:
        return _EDGES
    return _DELETED_VERTICES if change.version is None else _WRITTEN_VERTICES


def _ends(entity: Entity | None) -> tuple[Digest, ...]:
    return (entity.source, entity.target) if isinstance(entity, Edge) else ()
