"""Variable-length expansion: enumerates trails.

A *trail* may revisit a node, but never repeats a relationship.
"""

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from cluster_core.common.types import EntityId
from cluster_core.cypher.runtime.batches import Batch, RowBatch
from cluster_core.cypher.runtime.context import PAUSE_AFTER, ExecutionContext, Row, Rows
from cluster_core.cypher.runtime.input_order import InterleavingStage
from cluster_core.cypher.runtime.operators.hops import (
    Hop,
    HopSpec,
    hops_of,
    relationship_of,
)
from cluster_core.cypher.runtime.pipeline import Batches, Stage, batched
from cluster_core.cypher.semantics.operators import truth
from cluster_core.cypher.values import Node, Relationship
from cluster_core.scan.plan import Direction

_TRAILS_AT_A_TIME: Final = 256
_CACHED_HOPS_MAX: Final = 200_000
_HOP_BYTES: Final = 170
_TRAIL_BYTES: Final = 400


class Trail(NamedTuple):
    row: Row
    node: Node
    length: int = 0
    last: Relationship | None = None
    before: Trail | None = None

    def relationships(self) -> list[Relationship]:
        """Return the relationships, from the last to the first."""
        found = []
        trail = self
        while trail.before is not None and trail.last is not None:
            found.append(trail.last)
            trail = trail.before
        return found


async def allowed(
    run: ExecutionContext, way: HopSpec, steps: list[tuple[Row, Relationship]]
) -> list[bool]:
    """For each relationship, return whether it satisfies the per-relationship predicates."""
    verdicts = [True] * len(steps)
    for slot, condition in way.each:
        for indexes in batched([index for index, holds in enumerate(verdicts) if holds]):
            rows = [steps[index][0].copy() for index in indexes]
            for row, index in zip(rows, indexes, strict=True):
                row[slot] = steps[index][1]
            outcomes = (await condition.vector(run, RowBatch(rows))).values()
            for index, outcome in zip(indexes, outcomes, strict=True):
                verdicts[index] = truth(outcome) is True
    return verdicts


@dataclass
class TrailSearch(Stage):
    """Base of the stages that traverse several hops. It caches the adjacency lists it reads."""

    way: HopSpec
    known: dict[tuple[Direction, EntityId], list[Hop]] = field(default_factory=dict, kw_only=True)
    known_hops: int = field(default=0, kw_only=True)

    async def read(self, nodes: Iterable[EntityId], direction: Direction) -> None:
        """Ensure that the adjacency lists of ``nodes`` are cached."""
        if self.known_hops > _CACHED_HOPS_MAX:
            self.keep(-_HOP_BYTES * self.known_hops)
            self.known, self.known_hops = {}, 0
        known = self.known
        missing = [node for node in dict.fromkeys(nodes) if (direction, node) not in known]
        if not missing:
            return
        known.update(((direction, node), []) for node in missing)
        self._remember(len(missing))
        async with aclosing(
            hops_of(self.run, missing, direction, self.way.types, typed=True)
        ) as parts:
            async for part in parts:
                for node, hops in part.items():
                    known[direction, node] += hops
                self._remember(sum(map(len, part.values())))

    def _remember(self, count: int) -> None:
        self.known_hops += count
        self.keep(_HOP_BYTES * count)

    async def trails(self, rows: Rows, least: int, most: int | None) -> AsyncGenerator[list[Trail]]:
        """Enumerate trails depth first, in batches that bound memory and share their reads."""
        waiting = [Trail(row, row[self.way.near]) for row in reversed(rows)]
        held = 0
        try:
            while waiting:
                trails = waiting[: -_TRAILS_AT_A_TIME - 1 : -1]
                del waiting[-_TRAILS_AT_A_TIME:]
                yield [trail for trail in trails if trail.length >= least]
                going = [trail for trail in trails if most is None or trail.length < most]
                waiting += reversed(await self._longer(going))
                self.keep(_TRAIL_BYTES * (len(waiting) - held))
                held = len(waiting)
        finally:
            self.keep(-_TRAIL_BYTES * held)

    async def _longer(self, trails: list[Trail]) -> list[Trail]:
        run, way, longer = self.run, self.way, []
        await self.read((trail.node.id for trail in trails), way.direction)
        passing = run.passing_bytes
        for trail in trails:
            near, walked = trail.node, way.walked(trail.row)
            walked.update(it.id + it.source.id for it in trail.relationships())
            hops = self.known[way.direction, near.id]
            run.take(passing=_TRAIL_BYTES * len(hops))
            run.work += 2 + trail.length // 2
            for hop in hops:
                if hop[1] + (near.id if hop[3] else hop[0]) not in walked:
                    far = run.store.node(hop[0])
                    last = relationship_of(run, near, far, hop)
                    longer.append(Trail(trail.row, far, trail.length + 1, last, trail))
                run.work += 2
                if run.work > PAUSE_AFTER:
                    await run.pause()
        if way.each:
            verdicts = await allowed(run, way, [(it.row, it.last) for it in longer if it.last])
            longer = [trail for trail, holds in zip(longer, verdicts, strict=True) if holds]
        run.passing_bytes = passing
        return longer

    async def rows_of(self, trails: list[Trail]) -> Rows:
        way, rows = self.way, []
        for trail in trails:
            if way.closes and trail.node != trail.row[way.far]:
                continue
            rows.append(row := trail.row.copy())
            if not way.closes:
                row[way.far] = trail.node
            if way.slot is not None:
                row[way.slot] = trail.relationships()[:: 1 if way.backwards else -1]
                await self.run.spend(trail.length // 4)
        return rows


@dataclass
class Trails(TrailSearch, InterleavingStage):
    def size_of(self, output: Batch) -> int:
        return self.way.size_of(output.rows())

    async def feed(self, rows: Rows) -> Batches:
        way = self.way
        if way.most is not None and way.most < way.least:
            return
        async with aclosing(self.trails(way.rows_with_ends(rows), way.least, way.most)) as found:
            async for trails in found:
                yield await self.rows_of(trails)
