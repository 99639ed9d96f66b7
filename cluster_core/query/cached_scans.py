"""Cached scans: answers the scan and count tasks of JSON queries from the column cache.

A task runs on the store first, with a small budget, which is enough for a rare label or a page that
fills early. Otherwise the cache stands in for all servers and returns one result of the same form,
so pages, cursors and errors are still made by :mod:`cluster_core.scan.scans`. Conditions and sort
keys are those of the store, evaluated once for each distinct value in a batch.

A task stays on the store beyond the limits below, and if:

- it is an ``eventual`` read;
- it uses a property, and meets a list, bytes or a long string in it, or the cache is sharded;
- it reads edges, and some have lost an end in a disaster recovery and are not yet repaired;
- it would exceed a limit on groups or ``query_scanned_max``, which bounds a mere count of labels
  only if it has been lowered;
- a group has equal values of different types, such as 1 and 1.0.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import aclosing, closing, suppress
from itertools import repeat
from operator import add
from typing import Final, Protocol, cast

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.generation import Generation
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.properties import LIST_TAGS, NULL, TEXT, UNCACHED
from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.scheduling.deadlines import left_ms
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import ID_BYTES, NodeId
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.records import VERTEX, record_entity
from cluster_core.graph.model.values import Value
from cluster_core.scan.host import QueryHost, ReadPoint
from cluster_core.scan.ordering import compile_order, order_key
from cluster_core.scan.plan import (
    GROUP_BY_LABEL,
    GROUP_BY_SOURCE,
    GROUP_BY_TARGET,
    AllOf,
    Comparison,
    Negation,
    Where,
)
from cluster_core.scan.predicates import compile_where, decode_where
from cluster_core.scan.scatter_gather import ScatterGather, together
from cluster_core.scan.tasks import CountResult, CountTask, ScanResult, ScanTask, Task

__all__ = ["CachedGather", "Columns"]


TRIAL_PAIRS: Final = 2_000
"""The budget of a task's trial on the store, which then takes about 5 ms."""
TRIAL_PAIRS_PER_ROW: Final = 4
"""A find in storage order may also read this many pairs for each row of its page."""
PATIENCE_S: Final = 0.05
"""A query waits this long for the cache to reach its snapshot."""
COMPARISONS_MAX: Final = 32
PROPERTIES_MAX: Final = 8
"""Each comparison is a pass over a column, and each new column may be a pass over the records."""

_DEFAULT_SCANNED_MAX: Final = LimitConfig().query_scanned_max
_BATCH_ROWS: Final = 4_096
_SLICE_US: Final = 2_000
_ROWS_PER_US: Final = 20
_CID_US: Final = 5
_POSITION: Final = np.dtype([("partition", ">u2"), ("id", ">u8")])
_TIE_BREAKER: Final = np.dtype([("id", ">u8"), ("partition", ">u2")])
"""The two layouts of :class:`ScanTask` positions. The second follows a sort key."""


class Columns(Protocol):
    """The column cache of this server."""

    @property
    def is_enabled(self) -> bool: ...

    @property
    def slack_s(self) -> float: ...

    async def at(self, point: ReadPoint, patience_s: float) -> Generation | None: ...


class _Unsuitable(Exception):
    """The cache would be no faster than the store, or could give another result."""


class CachedGather(ScatterGather):
    """Scatter-gather that reads the cache instead of scanning a label or the whole graph."""

    def __init__(
        self,
        host: QueryHost,
        point: ReadPoint,
        limits: LimitConfig,
        deadline: float,
        cache: Columns,
    ) -> None:
        super().__init__(host, point, limits, deadline)
        self._cache = cache

    async def ask_each[R](
        self, tasks: Mapping[NodeId, Task], kind: type[R], bytes_left: int = 0
    ) -> list[tuple[NodeId, R]]:
        task = next(iter(tasks.values()), None)
        if isinstance(task, ScanTask | CountTask) and self._may_cache(task):
            nodes, before = sorted(tasks), self.scanned
            rows = task.limit if isinstance(task, ScanTask) and not task.order_by else 0
            budget = TRIAL_PAIRS + TRIAL_PAIRS_PER_ROW * rows
            tried = await together([self.ask(it, tasks[it], kind, 0, budget) for it in nodes])
            if all(cast("ScanResult | CountResult", it).bound != "scanned" for it in tried):
                return list(zip(nodes, tried, strict=True))
            self.scanned = before  # the trial does not use up the query's budget
            with suppress(_Unsuitable, CacheFailed):
                return [(self.host.node_id, cast("R", await self._from_cache(task)))]
        return await super().ask_each(tasks, kind, bytes_left)

    def _may_cache(self, task: ScanTask | CountTask) -> bool:
        return not (task.access.index or self.point.skip_intents) and self._cache.is_enabled

    async def _from_cache(self, task: ScanTask | CountTask) -> ScanResult | CountResult:
        where = decode_where(task.where) if task.where else None
        names = _properties_of(task, where)
        patience_s = min(PATIENCE_S + self._cache.slack_s, left_ms(self._deadline) / 2_000)
        if (generation := await self._cache.at(self.point, patience_s)) is None:
            raise _Unsuitable
        if names and generation.held is not None:
            raise _Unsuitable  # the store filters where the properties are
        view = GraphView(generation, self.point.timestamp, names, TimeSlice(_SLICE_US).spend, None)
        result: ScanResult | CountResult
        with closing(view):
            scan = _ColumnScan(view, task, where, self.host.partitions)
            is_lowered = self.limits.query_scanned_max < _DEFAULT_SCANNED_MAX
            if isinstance(task, CountTask) and not is_lowered and (known := scan.sizes(task)):
                return known
            await view.hold_vertices()
            if task.kind != VERTEX:
                await view.hold_edges(task.labels or None)
            if scan.stored_pairs() >= self.limits.query_scanned_max:
                raise _Unsuitable  # the store truncates the result
            if isinstance(task, CountTask):
                result = await scan.count(task, self.limits.query_bytes_max)
            else:
                result = await self._page(task, await scan.first_positions(task))
        self.scanned += view.scanned
        return result

    async def _page(self, task: ScanTask, positions: list[bytes]) -> ScanResult:
        """Load the records at ``positions``, which the cache does not have for edges."""
        wanted = positions[: task.limit]
        partitions = [int.from_bytes(it[:-ID_BYTES]) for it in wanted]
        loaded = await self.records([it[-ID_BYTES:] for it in wanted], partitions=partitions)
        rows = [it for it in loaded if it is not None and it.record]
        if len(rows) < len(loaded):
            raise _Unsuitable  # a replica has diverged
        bound = "bytes" if len(rows) < len(wanted) else None
        return ScanResult(0, rows, len(rows) < len(positions), bound)


def _properties_of(task: ScanTask | CountTask, where: Where | None) -> list[str]:
    """Return the properties that a task reads."""
    compared = [] if where is None else list(_compared(where))
    if isinstance(task, ScanTask):
        others = [it.property for it in task.order_by]
    else:
        others = [] if task.group_by is None else [task.group_by]
    names = list(dict.fromkeys(compared + others))
    if len(compared) > COMPARISONS_MAX or len(names) > PROPERTIES_MAX:
        raise _Unsuitable
    return names


def _compared(where: Where) -> Iterator[str]:
    if isinstance(where, Comparison):
        yield where.property
    else:
        for inner in [where.condition] if isinstance(where, Negation) else where.conditions:
            yield from _compared(inner)


class _ColumnScan:
    """One task over all partitions, on a view of the cache."""

    def __init__(
        self,
        view: GraphView,
        task: ScanTask | CountTask,
        where: Where | None,
        partitions: Partitions,
    ) -> None:
        if task.kind != VERTEX and view.generation.omits_edges:
            raise _Unsuitable
        self._view = view
        self._table = view.vertices if task.kind == VERTEX else view.edges
        self._task = task
        self._where = where
        self._first, self._count = np.uint64(partitions.first), np.uint64(partitions.count)
        self._predicates: dict[int, Callable[[Mapping[str, Value]], bool]] = {}

    def stored_pairs(self) -> int:
        """Return the pairs that the store reads for the whole scan, apart from old versions."""
        view, task = self._view, self._task
        if not task.access.label and not task.access.every_label:
            return view.count(view.vertices, ()) + view.count(view.edges, ())
        entries = view.count(self._table, task.labels[:1])
        is_index_only = isinstance(task, CountTask) and task.access.counts(task.group_by)
        return entries if is_index_only else 2 * entries

    def _batches(self) -> Iterator[Array]:
        return self._view.scan(self._table, self._task.labels, repeat(_BATCH_ROWS))

    # Conditions.

    async def _matching(self, numbers: Array) -> Array:
        if self._where is None:
            return numbers
        found: Array = numbers[await self._holds(self._where, numbers)]
        return found

    async def _holds(self, where: Where, numbers: Array) -> Array:
        """Return a mask of the entities that satisfy ``where``."""
        if isinstance(where, Comparison):
            if (holds := self._predicates.get(id(where))) is None:
                holds = self._predicates[id(where)] = compile_where(where)
            values, codes = await self._distinct(numbers, name := where.property)
            return np.array([holds({name: it}) for it in values], np.bool_).take(codes)
        if isinstance(where, Negation):
            return ~await self._holds(where.condition, numbers)
        neutral = isinstance(where, AllOf)
        mask = np.full(len(numbers), neutral)
        for inner in where.conditions:
            undecided = (mask == neutral).nonzero()[0]
            mask[undecided] = await self._holds(inner, numbers.take(undecided))
        return mask

    async def _distinct(self, numbers: Array, name: str) -> tuple[list[Value], Array]:
        """Return the values of a property, and for each entity the index of its value."""
        view = self._view
        rows = view.rows(self._table, numbers)
        column, tags, found, _ = await view.gather(self._table, rows, name)
        values, codes = list[Value](), np.zeros(len(rows), np.int64)
        for tag in np.bincount(tags).nonzero()[0].tolist():
            if tag == UNCACHED or tag in LIST_TAGS:
                raise _Unsuitable
            chosen = (tags == tag).nonzero()[0]
            if tag == TEXT:  # few of them repeat
                codes[chosen] = np.arange(len(values), len(values) + len(chosen))
                values += await view.texts(column, rows.take(chosen), found.take(chosen))
                continue
            data, places = np.unique(found.take(chosen), return_inverse=True)
            codes[chosen] = places + len(values)
            values += [None] if tag == NULL else column.values(tag, data)
        await view.spend(len(values) + len(rows) // _ROWS_PER_US)
        return values, codes

    # Finds.

    async def first_positions(self, task: ScanTask) -> list[bytes]:
        """Return ``partition · id`` of the rows of a page, and of the next row if there is one."""
        best: list[bytes] = []
        for batch in self._batches():
            await self._view.spend(len(batch) // _ROWS_PER_US)
            ceiling = best[-1] if len(best) > task.limit else b""
            numbers = batch if task.order_by else self._between(batch, task.after, ceiling)
            if len(numbers) and len(numbers := await self._matching(numbers)):
                places = await self._places(task, numbers)
                best += [it for it in places if it > task.after and (it < ceiling or not ceiling)]
                best.sort()
                del best[task.limit + 1 :]
                await self._view.spend(len(places) // 2)
        return [it[-2:] + it[-2 - ID_BYTES : -2] for it in best] if task.order_by else best

    def _partitions(self, numbers: Array) -> Array:
        view = self._view
        homes = numbers if self._table is view.vertices else view.generation.source.take(numbers)
        partitions: Array = self._first + view.vertices.id.take(homes) % self._count
        return partitions

    def _between(self, numbers: Array, low: bytes, high: bytes) -> Array:
        """Keep the entities in the partitions from one position to another. Empty is unbounded."""
        if not low and not high:
            return numbers
        partitions = self._partitions(numbers)
        first, last = int.from_bytes(low[:2]), int.from_bytes(high[:2] or b"\xff\xff")
        found: Array = numbers[(partitions >= first) & (partitions <= last)]
        return found

    async def _places(self, task: ScanTask, numbers: Array) -> list[bytes]:
        packed = np.empty(len(numbers), _TIE_BREAKER if task.order_by else _POSITION)
        packed["id"], packed["partition"] = self._table.id.take(numbers), self._partitions(numbers)
        places: list[bytes] = packed.view(f"V{packed.itemsize}").tolist()
        for order in reversed(task.order_by):
            values, codes = await self._distinct(numbers, order.property)
            key_of = compile_order((order,))
            keys = [key_of({order.property: it}) for it in values]
            places = list(map(add, map(keys.__getitem__, codes.tolist()), places))
        return places

    # Counts.

    def sizes(self, task: CountTask) -> CountResult | None:
        """Answer from the sizes of the kinds, if the count reads nothing else. That is no scan."""
        if self._where is not None or task.group_by not in (None, GROUP_BY_LABEL):
            return None
        table, counts = self._table, Counter[str | None]()
        for labels, count in zip(
            table.kinds.names, table.counts_at(self._view.timestamp), strict=True
        ):
            if count and set(task.labels).issubset(labels):
                counts.update(dict.fromkeys((task.group_by and labels) or (None,), count))
        if len(counts) > task.groups_max:
            raise _Unsuitable
        return CountResult(0, list(counts.items()))

    async def count(self, task: CountTask, bytes_max: int) -> CountResult:
        values: dict[bytes, Value] = {}
        counts, size = Counter[bytes](), 0
        for batch in self._batches():
            await self._view.spend(len(batch) // _ROWS_PER_US)
            for value, count in await self._groups(task.group_by, await self._matching(batch)):
                if (key := order_key(value)) not in values:
                    values[key], size = value, size + len(key)
                elif value is not values[key] and repr(value) != repr(values[key]):
                    raise _Unsuitable  # the store's order decides whether 1 or 1.0 names the group
                counts[key] += count
            if len(values) > task.groups_max or size > bytes_max:
                raise _Unsuitable  # and which limit is reached first
        return CountResult(0, [(values[key], count) for key, count in counts.items()])

    async def _groups(self, group_by: str | None, numbers: Array) -> list[tuple[Value, int]]:
        """Return groups with their sizes. A group may occur repeatedly."""
        view, table = self._view, self._table
        if group_by is None or not len(numbers):
            return [(None, len(numbers))] if len(numbers) else []
        values: list[Value]
        if group_by == GROUP_BY_LABEL:
            kinds, counts = np.unique(
                table.kind.take(view.rows(table, numbers)), return_counts=True
            )
            sizes = zip(kinds.tolist(), counts.tolist(), strict=True)
            return [(it, n) for kind, n in sizes for it in table.kinds.names[kind] or (None,)]
        if group_by in (GROUP_BY_SOURCE, GROUP_BY_TARGET):
            ends = view.generation.source if group_by == GROUP_BY_SOURCE else view.generation.target
            vertices, codes = np.unique(ends.take(numbers), return_inverse=True)
            values = await self._cids(vertices)
        else:
            values, codes = await self._distinct(numbers, group_by)
        return list(zip(values, np.bincount(codes).tolist(), strict=True))

    async def _cids(self, numbers: Array) -> list[Value]:
        """Return the CIDs of vertices. A vertex's first row has a record, even if it is deleted."""
        cids, vertices = list[Value](), self._view.vertices
        async with aclosing(vertices.stripped_payloads(numbers)) as runs:
            async for some, records in runs:
                cids += map(cid_text, map(record_entity, vertices.ids(some), records))
                await self._view.spend(_CID_US * len(some))
        return cids
