"""Edge expansion: reads adjacency lists for traversals, shortest paths and neighbour pages."""

from bisect import bisect_right
from struct import Struct
from typing import Final

from cluster_core.common.types import ID_BYTES, EntityId, GroupId, group_of
from cluster_core.graph.evaluation.footprint import ANY_LABEL, ReadScope
from cluster_core.graph.model.records import EDGE, record_properties
from cluster_core.graph.model.values import Value
from cluster_core.scan.predicates import Predicate, predicate
from cluster_core.scan.task_context import TaskContext
from cluster_core.scan.tasks import Adjacency, ExpandResult, ExpandTask, as_weight
from cluster_core.storage import keys
from cluster_core.storage.cache import EVERY_LABEL, Labels, Run, span_of

__all__ = ["expand"]

CACHE_LIMIT_MIN: Final = 256
"""Tasks with a smaller limit bypass the record cache, which would load the whole adjacency list."""

_ALL_EDGES: Final = b"\xff" * ID_BYTES + keys.ALL_VERSIONS
_BLOCK: Final = 64 * ID_BYTES
_SPLIT: Final = {
    size: Struct(f"{ID_BYTES}s" * (size // ID_BYTES)) for size in range(0, _BLOCK + 1, ID_BYTES)
}


async def expand(task: ExpandTask, work: TaskContext) -> ExpandResult:
    if work.unsettled:
        scope = ReadScope(EDGE, task.labels or [ANY_LABEL])
        await work.settle_each(task.partitions, task.vertices, scope)
    held = {partition: set(work.host.detaching(partition)) for partition in work.unsettled}
    result = await _AdjacencyReader(task, work).read()
    if await _settle_far_ends(held, work, result):
        result = await _AdjacencyReader(task, work).read()
    if task.outward and (task.where or task.weight is not None):
        await _read_out_records(task, work, result.outs)
    result.scanned = work.scanned
    return result


async def _settle_far_ends(
    held: dict[int, set[EntityId]], work: TaskContext, result: ExpandResult
) -> bool:
    """Wait for pending detach-deletes of the neighbours found. Return True to read again.

    ``held`` lists such vertices as of before the read, since a deletion may finish during a yield.
    """
    if work.point.skip_intents or not any(held.values()):
        return False
    fars = {*result.ins.fars, *result.outs.fars}
    met = False
    for partition, vertices in held.items():
        if ends := sorted(vertices & fars):
            await work.settle(partition, ends)
            met = True
    return met


class _Column:
    """Accumulates the entries of one adjacency table. Ids may be single or concatenated."""

    def __init__(self, table: bytes, *, loops: bool) -> None:
        self.table = table
        self.loops = loops
        """True if this table reports self-loops, which are stored in both."""
        self.counts: list[int] = []
        self.fars: list[bytes] = []
        self.edges: list[bytes] = []
        self.labels: list[str] = []

    def adjacency(self, vertices: int) -> Adjacency:
        counts = self.counts + [0] * (vertices - len(self.counts))
        fars, edges = _split(b"".join(self.fars)), _split(b"".join(self.edges))
        return Adjacency(counts, fars, edges, [], self.labels)


class _AdjacencyReader:
    """Reads a task's adjacency entries up to its limit, from the record cache or the engine.

    Both give the same result. An entry holds the neighbour and edge ids, so no record is read.
    """

    def __init__(self, task: ExpandTask, work: TaskContext) -> None:
        self._task = task
        self._work = work
        self._labels = _labels(task)
        self._ins = _Column(keys.IN, loops=not task.outward)
        self._outs = _Column(keys.OUT, loops=True)
        self._room = task.limit
        self._after = task.after
        """Position of the last entry returned for the current vertex."""
        self._bound: str | None = None

    async def read(self) -> ExpandResult:
        """Hot loop of traversals: a cached list needs no await and no Python step per edge."""
        task, work, record_cache = self._task, self._work, self._work.host.record_cache
        columns = [self._ins] * task.inward + [self._outs] * task.outward
        for index, vertex in enumerate(task.vertices):
            group = group_of(task.partitions[index])
            for column in columns:
                room, pairs_read, runs = self._room, record_cache.pairs_read, None
                if task.limit >= CACHE_LIMIT_MIN and not task.targets:
                    runs = record_cache.edges(
                        group, column.table, vertex, self._labels, work.timestamp
                    )
                work.time_slice.work += 1 + record_cache.pairs_read - pairs_read
                if runs is None:
                    target = task.targets[index] if task.targets else None
                    whole = await self._take_stored(column, group, vertex, target)
                else:
                    whole = self._take_cached(column, vertex, runs)
                column.counts.append(room - self._room)
                if not whole:
                    return self._result(index + 1, index)
            self._after = b""
            if work.time_slice.is_used_up:
                await work.yield_if_used_up()
        return self._result(len(task.vertices), None)

    def _result(self, vertices: int, next_: int | None) -> ExpandResult:
        ins, outs = self._ins.adjacency(vertices), self._outs.adjacency(vertices)
        after = self._after if self._room < self._task.limit else b""
        return ExpandResult(0, ins, outs, next_, after, self._bound)

    def _take_cached(self, column: _Column, vertex: EntityId, runs: tuple[Run, ...]) -> bool:
        """Take entries from cached ``runs``. Return False if a limit cuts them short."""
        work = self._work
        for run in runs:
            label, fars, edges = run
            head = column.table + label
            if self._after > head:
                fars, edges = _run_after(self._after, head, fars, edges)
            if not column.loops and fars.find(vertex) >= 0:
                fars, edges = _without(vertex, fars, edges)
            count, allowed = len(fars) // ID_BYTES, work.budget.scanned - work.scanned
            whole = count <= self._room and count < allowed
            if not whole:
                self._bound = "scanned" if allowed <= self._room else None
                count = max(0, min(self._room, allowed))
                fars, edges = fars[: count * ID_BYTES], edges[: count * ID_BYTES]
            if count:
                column.fars.append(fars)
                column.edges.append(edges)
                if self._task.labelled:
                    column.labels += [label[:-1].decode()] * count
                work.scanned += count
                self._room -= count
                self._after = head + fars[-ID_BYTES:] + edges[-ID_BYTES:]
            if not whole:
                return False
        return True

    async def _take_stored(
        self, column: _Column, group: GroupId, vertex: EntityId, target: EntityId | None
    ) -> bool:
        """Like :meth:`_take_cached`, but from the engine, at about 1 µs per entry."""
        work = self._work
        prefix = keys.table_prefix(group, column.table) + vertex
        after = _key_after(group, vertex, self._after) if self._after else b""
        for label in self._labels:
            begin, end = span_of(prefix, label)
            if target is not None:
                begin, end = begin + target, begin + target + _ALL_EDGES
            if after >= end or work.dead_spans.is_empty(begin, end, work.timestamp):
                continue  # a point read finds an empty list much faster than a scan
            for read, visible in work.scan(max(begin, after), end).batches():
                found = [key for key, _ in visible if column.loops or key[-24:-16] != vertex]
                if not self._take_keys(column, found):
                    return False
                work.note_batch(read, len(visible))
                await work.yield_if_used_up()
                if work.exhausted:
                    self._bound = "scanned"
                    return False
        return True

    def _take_keys(self, column: _Column, found: list[bytes]) -> bool:
        taken = found[: self._room]
        if taken:
            column.fars += [key[-24:-16] for key in taken]
            column.edges += [key[-16:-8] for key in taken]
            if self._task.labelled:
                column.labels += [key[keys.ADJACENCY_PREFIX : -25].decode() for key in taken]
            self._room -= len(taken)
            self._after = column.table + taken[-1][keys.ADJACENCY_PREFIX : -8]
        return len(taken) == len(found)


def _labels(task: ExpandTask) -> Labels:
    if task.labels is None:
        return EVERY_LABEL
    return tuple(sorted({label.encode() + b"\0" for label in task.labels}))


def _key_after(group: GroupId, vertex: EntityId, position: bytes) -> bytes:
    """Return the smallest key after the entry at ``table · label · 0 · far · edge``."""
    return keys.table_prefix(group, position[:1]) + vertex + position[1:] + keys.ALL_VERSIONS


def _split(joined: bytes) -> list[EntityId]:
    """Split concatenated ids, four times as fast as slicing."""
    ids: list[EntityId] = []
    for at in range(0, len(joined), _BLOCK):
        block = joined[at : at + _BLOCK]
        ids += _SPLIT[len(block)].unpack(block)
    return ids


def _run_after(position: bytes, head: bytes, fars: bytes, edges: bytes) -> tuple[bytes, bytes]:
    """Return the part of a run after ``position``. The run's positions start with ``head``."""
    begin = ID_BYTES * bisect_right(
        range(0, len(fars), ID_BYTES),
        position,
        key=lambda at: head + fars[at : at + ID_BYTES] + edges[at : at + ID_BYTES],
    )
    return fars[begin:], edges[begin:]


def _without(vertex: EntityId, fars: bytes, edges: bytes) -> tuple[bytes, bytes]:
    """Return a run without its edges to ``vertex``."""
    others = [pair for pair in zip(_split(fars), _split(edges), strict=True) if pair[0] != vertex]
    return b"".join(far for far, _ in others), b"".join(edge for _, edge in others)


async def _read_out_records(task: ExpandTask, work: TaskContext, outs: Adjacency) -> None:
    """Filter the entries of OUT by their edges' records, which are in the same partition."""
    holds = predicate(task.where)
    places = [p for p, n in zip(task.partitions, outs.counts, strict=False) for _ in range(n)]
    await work.settle_each(places, outs.edges)
    kept = Adjacency([], [], [], [])
    at = 0
    for count in outs.counts:
        begin = len(kept.edges)
        for place in range(at, at + count):
            stored = work.read(places[place], outs.edges[place])
            await work.spend(1)
            if stored is not None and stored.record:
                work.note_decoding(stored.record)
                _keep_entry(kept, outs, place, record_properties(stored.record), holds, task.weight)
        kept.counts.append(len(kept.edges) - begin)
        at += count
    outs.counts, outs.fars, outs.edges, outs.weights = (
        kept.counts,
        kept.fars,
        kept.edges,
        kept.weights,
    )


def _keep_entry(
    kept: Adjacency,
    entries: Adjacency,
    place: int,
    properties: dict[str, Value],
    holds: Predicate | None,
    weight: str | None,
) -> None:
    if holds is not None and not holds(properties):
        return
    kept.fars.append(entries.fars[place])
    kept.edges.append(entries.edges[place])
    if weight is not None:
        kept.weights.append(as_weight(properties.get(weight)))
