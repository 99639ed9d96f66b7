"""Distributed scans and counts: query all partitions in parallel and merge the results."""

from bisect import bisect_right
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable
from functools import partial
from heapq import merge
from itertools import chain
from typing import Final, NamedTuple, cast

from msgspec import structs

from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import ID_BYTES, NodeId
from cluster_core.errors import HistoryCollected, InvalidRequest, TooLarge
from cluster_core.graph.model.entities import Edge, Entity
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import properties_work, record_slices
from cluster_core.scan.access_path import choose_access, labels_of
from cluster_core.scan.cursor import encode_cursor, position_of
from cluster_core.scan.local_scan import scan_position
from cluster_core.scan.ordering import compile_order, order_key
from cluster_core.scan.plan import Count, FindEdges, FindNodes
from cluster_core.scan.predicates import encode_where
from cluster_core.scan.results import CountRow, ResultBuilder
from cluster_core.scan.scatter_gather import (
    CHUNK,
    PIECE_GROWTH,
    ScatterGather,
    decode_rows,
    together,
)
from cluster_core.scan.task_context import PAUSE_AFTER
from cluster_core.scan.tasks import (
    Access,
    CountResult,
    CountTask,
    IdRange,
    RangesTask,
    ScanResult,
    ScanTask,
    Stored,
)
from cluster_core.scan.unique_seeks import Seek, count_by_seek, scan_by_seek

__all__ = ["count", "entity_position", "find", "home_of", "id_ranges", "stream"]

PAGE_BYTES: Final = 1 << 20
_PAGE_ROWS_MIN: Final = 128
"""A page of larger records grows to this length, since its last burst is read twice."""
_RANGES_AT_ONCE: Final = 32
"""Concurrent scans of id ranges on other servers."""


class _Found(NamedTuple):
    place: bytes
    """The row's unique position in the query's order."""
    entity: Entity
    size: int


async def find(
    query: FindNodes | FindEdges, gather: ScatterGather, seek: Seek | None = None
) -> ResultBuilder:
    """Return one page. ``seek`` takes the place of the scan.

    Rows that a server withheld sort after its last returned row, so rows of other servers beyond
    that point are left for the next page.
    """
    place_of = _placing(query, gather)
    after = await _begin(query, gather)
    sought = None if seek is None else await scan_by_seek(seek, gather, after)
    results = await _scan_all(query, gather, after) if sought is None else [sought]
    found: list[_Found] = []
    horizons: list[bytes] = []
    for result in results:
        placed: list[_Found] = []
        for run, _ in record_slices([row.record for row in result.rows]):
            entities = await decode_rows(chunk := result.rows[run])
            placed += [
                _Found(place_of(entity), entity, len(row.record))
                for entity, row in zip(entities, chunk, strict=True)
            ]
        found += placed
        gather.hold(record_bytes=sum(each.size for each in found))
        if result.bound == "scanned":
            horizons.append(result.stopped)
        elif result.more or result.bound is not None:
            horizons.append(placed[-1].place)
    bound = _first_bound(results)
    if query.order_by and bound == "scanned":
        # Only the best of the rows scanned are known, so there is no position to resume from.
        page, _ = _page(found, query.limit, gather.limits.query_bytes_max)
        return ResultBuilder(rows=[each.entity for each in page], bound=bound)
    horizon = min(horizons) if horizons else None
    ready = [each for each in found if horizon is None or each.place <= horizon]
    page, cut = _page(ready, query.limit, gather.limits.query_bytes_max)
    answer = ResultBuilder(rows=[each.entity for each in page])
    if cut or horizon is not None:
        last = entity_position(page[-1].entity, gather) if page else b""
        if not cut and horizon is not None and not query.order_by:
            last = horizon
        partitions = gather.host.partitions
        answer.cursor = encode_cursor(
            query, gather.point.timestamp, _shifted(last, -partitions.first), partitions.count
        )
        if len(page) < query.limit:
            answer.bound = bound or "bytes"
    return answer


def _page(found: list[_Found], limit: int, size_max: int) -> tuple[list[_Found], bool]:
    """Return the first rows, and True if there were more."""
    found.sort(key=lambda each: each.place)
    size = 0
    for index, each in enumerate(found):
        if index >= limit or size >= size_max:
            return found[:index], True
        size += each.size
    return found, False


def _first_bound(results: list[ScanResult]) -> str | None:
    bounds = [result.bound for result in results if result.bound is not None]
    return "scanned" if "scanned" in bounds else (bounds[0] if bounds else None)


def _placing(query: FindNodes | FindEdges, gather: ScatterGather) -> Callable[[Entity], bytes]:
    if not query.order_by:
        return lambda entity: entity_position(entity, gather)
    order = compile_order(query.order_by)
    return lambda entity: _ordered(order(entity.properties), entity_position(entity, gather))


def home_of(entity: Entity, gather: ScatterGather) -> int:
    return gather.home(entity.source if isinstance(entity, Edge) else entity.digest)


def entity_position(entity: Entity, gather: ScatterGather) -> bytes:
    return scan_position(home_of(entity, gather), entity.digest)


def _shifted(position: bytes, partitions: int) -> bytes:
    """Add ``partitions`` to the partition of ``position``. In a cursor, it is relative."""
    if len(position) < 2:
        return position
    return min(int.from_bytes(position[:2]) + partitions, 0xFFFF).to_bytes(2) + position[2:]


def _ordered(key: bytes, position: bytes) -> bytes:
    """Return an entity's sort position, with ties broken by id."""
    return key + position[2:] + position[:2]


async def _begin(query: FindNodes | FindEdges, gather: ScatterGather) -> bytes:
    """Return the position after which the page begins.

    A cursor always names an entity. Its sort key can be as large as its properties, so the key is
    recomputed from the snapshot.
    """
    position = position_of(query, gather.point.timestamp, gather.host.partitions.count)
    if position is None:
        return b""
    position = _shifted(position, gather.host.partitions.first)
    if not query.order_by:
        return position
    partition, entity_id = int.from_bytes(position[:2], "big"), position[2:]
    if len(entity_id) != ID_BYTES or partition not in gather.host.partitions:
        why = "not a cursor of this database"
        raise InvalidRequest(f"cursor: {why}", errors=[{"where": "cursor", "why": why}])
    (stored,) = await gather.records([entity_id], partitions=[partition])
    if stored is None or not stored.record:
        raise HistoryCollected("the snapshot that this cursor reads is no longer kept")
    (entity,) = await decode_rows([stored])
    return _ordered(compile_order(query.order_by)(entity.properties), position)


async def _scan_all(
    query: FindNodes | FindEdges, gather: ScatterGather, after: bytes
) -> list[ScanResult]:
    task = _scan_task(query, gather, after)
    asked = await gather.ask_each(
        {
            node: structs.replace(task, partitions=partitions)
            for node, partitions in gather.every_partition().items()
        },
        ScanResult,
    )
    _note_index(gather, task.access, any(result.refused for _, result in asked))
    return [result for _, result in asked]


def _scan_task(
    query: FindNodes | FindEdges, gather: ScatterGather, after: bytes, preferred: int = 0
) -> ScanTask:
    """Return the task for a page, without its partitions."""
    if isinstance(query, FindNodes):
        kind, labels = VERTEX, list(query.labels)
    else:
        kind, labels = EDGE, [] if query.label is None else [query.label]
    where, access = encode_where(query.where), _access(query, gather, preferred)
    return ScanTask([], kind, labels, where, query.order_by, query.limit, after, access)


def stream(
    query: FindNodes | FindEdges, gather: ScatterGather, limit_max: int, preferred: int = 0
) -> AsyncIterator[list[Entity]]:
    """Yield all pages of a query. Their size grows from its ``limit`` to ``limit_max``.

    The rows and their order are those of :func:`find`. If the scan budget runs out, it sets
    ``gather.bound`` and ends early. Without ``order_by``, it reads the ``preferred`` index.
    """
    if query.order_by:
        return _ordered_pages(query, gather, limit_max)
    return _merged_pages(query, gather, limit_max, preferred)


async def _ordered_pages(
    query: FindNodes | FindEdges, gather: ScatterGather, limit_max: int
) -> AsyncIterator[list[Entity]]:
    while True:
        answer = await find(query, gather)
        if answer.bound == "scanned":
            gather.bound = answer.bound
            return
        yield cast("list[Entity]", answer.rows)
        if answer.cursor is None:
            return
        limit = min(PIECE_GROWTH * query.limit, limit_max)
        query = structs.replace(query, limit=limit, cursor=answer.cursor)


async def _merged_pages(
    query: FindNodes | FindEdges, gather: ScatterGather, limit_max: int, preferred: int
) -> AsyncIterator[list[Entity]]:
    """Merge the servers' scans by position. Rows that must wait are buffered, not read again."""
    task = _scan_task(query, gather, b"", preferred)
    servers = [
        _ServerScan(node, structs.replace(task, partitions=partitions), gather)
        for node, partitions in sorted(gather.every_partition().items())
    ]
    while servers:
        await together([one.read(limit_max) for one in servers if not one.rows])
        if gather.bound is not None:
            return
        horizon = min((one.task.after for one in servers if one.has_more), default=None)
        parts = [part for one in servers if (part := one.take(horizon))]
        if len(parts) > 1:
            parts = [await _interleaved(parts, gather)]
        for page in in_chunks(chain.from_iterable(parts), limit_max):
            yield page
        servers = [one for one in servers if one.rows or one.has_more]


async def _interleaved(parts: list[list[Entity]], gather: ScatterGather) -> list[Entity]:
    merged: list[Entity] = []
    for chunk in in_chunks(merge(*parts, key=partial(entity_position, gather=gather)), PAUSE_AFTER):
        merged += chunk
        await gather.spend(len(chunk))
    return merged


class _ServerScan:
    """One server's part of a scan without ``order_by``."""

    def __init__(self, node: NodeId, task: ScanTask, gather: ScatterGather) -> None:
        self.task = task
        """The task for the next page."""
        self.rows: list[Entity] = []
        """The rows that were read and not yet taken."""
        self.has_more = True
        self._node = node
        self._gather = gather
        # Each page of a property index reads its whole range, so those pages stay long.
        self._page_bytes = gather.limits.query_bytes_max if task.access.index else PAGE_BYTES

    async def read(self, limit_max: int) -> None:
        page_bytes = min(self._page_bytes, self._gather.limits.query_bytes_max)
        result = await self._gather.ask(self._node, self.task, ScanResult, page_bytes)
        if result.bound == "scanned":
            self._gather.bound = result.bound
            return
        self._gather.hold_records(size := sum([len(row.record) for row in result.rows]))
        if result.bound == "bytes":
            self._page_bytes = max(page_bytes, _PAGE_ROWS_MIN * size // len(result.rows))
        self.rows, self.has_more = await decode_rows(result.rows, result.decoded), result.more
        if result.more:
            last = entity_position(self.rows[-1], self._gather)
            home = int.from_bytes(last[:2], "big")
            self.task = structs.replace(
                self.task,
                partitions=[one for one in self.task.partitions if one >= home],
                limit=min(PIECE_GROWTH * self.task.limit, limit_max),
                after=last,
            )

    def take(self, horizon: bytes | None) -> list[Entity]:
        """Remove and return the rows up to the position ``horizon``, or all of them."""
        count = len(self.rows)
        if horizon is not None:
            count = bisect_right(
                self.rows, horizon, key=partial(entity_position, gather=self._gather)
            )
        taken, self.rows = self.rows[:count], self.rows[count:]
        return taken


def _access(
    query: FindNodes | FindEdges | Count, gather: ScatterGather, preferred: int = 0
) -> Access:
    timestamp = gather.point.timestamp
    usable = [one for one in gather.host.indexes(labels_of(query)) if one.since <= timestamp]
    access = choose_access(query, usable, preferred)
    if access.index:
        gather.host.count_index_read(access.index)
    return access


def _note_index(gather: ScatterGather, access: Access, refused: bool) -> None:
    gather.index = access.label if refused else access.name


async def id_ranges(
    gather: ScatterGather, kind: int, ranges: Iterable[IdRange]
) -> AsyncGenerator[list[Stored]]:
    """Yield the entities in very short ranges, in any order.

    The caller checks the scan budget after each list.
    """
    here = gather.host.node_id
    for chunk in in_chunks(ranges, CHUNK):
        local = sorted(it for it in chunk if gather.node_of(it.partition) == here)
        remote = [it for it in chunk if gather.node_of(it.partition) != here]
        while local:
            result = await gather.ask(here, RangesTask(kind, local), ScanResult)
            yield result.rows
            done = bisect_right(local, result.stopped, key=_end_of) if result.bound else len(local)
            local = local[done:]
        for some in in_chunks(remote, _RANGES_AT_ONCE):
            scanned = await together([_remote_range(gather, kind, it) for it in some])
            yield list(chain.from_iterable(scanned))


def _end_of(id_range: IdRange) -> bytes:
    return scan_position(id_range.partition, id_range.last)


async def _remote_range(gather: ScatterGather, kind: int, id_range: IdRange) -> list[Stored]:
    """A scan task has no upper bound, so each gets the smallest budget and ends after one batch."""
    partition, after, last = id_range
    found: list[Stored] = []
    while after < last:
        task = ScanTask([partition], kind, [], b"", (), 2, scan_position(partition, after))
        result = await gather.ask(gather.node_of(partition), task, ScanResult, scanned_max=1)
        found += [row for row in result.rows if row.id <= last]
        if not result.more and result.bound is None:
            break
        after = result.rows[-1].id if result.more else result.stopped[-ID_BYTES:]
    return found


async def _count_all(query: Count, gather: ScatterGather) -> list[CountResult]:
    kind = VERTEX if query.of == "nodes" else EDGE
    labels = list(query.labels) if query.label is None else [query.label]
    groups_max = gather.limits.query_rows_max
    where, group_by = encode_where(query.where), query.group_by
    access = _access(query, gather)
    asked = await gather.ask_each(
        {
            node: CountTask(partitions, kind, labels, where, group_by, groups_max, access)
            for node, partitions in gather.every_partition().items()
        },
        CountResult,
    )
    _note_index(gather, access, any(result.refused for _, result in asked))
    return [result for _, result in asked]


async def count(query: Count, gather: ScatterGather, seek: Seek | None = None) -> ResultBuilder:
    """A truncated count is a lower bound. ``seek`` takes the place of the scan."""
    sought = None if seek is None else await count_by_seek(seek, gather)
    results = await _count_all(query, gather) if sought is None else [sought]
    groups_max = gather.limits.query_rows_max
    bounds = {result.bound for result in results}
    counts: dict[bytes, tuple[Value, int]] = {}
    for result in results:
        for value, number in result.groups:
            key = order_key(value)
            counts[key] = (value, counts.get(key, (value, 0))[1] + number)
            await gather.spend(properties_work({"": value}))
    if "groups" in bounds or len(counts) > groups_max:
        detail = f"group_by makes more than {groups_max} groups"
        raise TooLarge.beyond("query_rows_max", groups_max, detail)
    size_max = gather.limits.query_bytes_max
    if "bytes" in bounds or sum(map(len, counts)) > size_max:
        detail = f"group_by makes groups of more than {size_max} bytes"
        raise TooLarge.beyond("query_bytes_max", size_max, detail)
    bound = "scanned" if "scanned" in bounds else None
    if query.group_by is None:
        return ResultBuilder(rows=[CountRow(count=sum(n for _, n in counts.values()))], bound=bound)
    ordered = sorted(counts.items(), key=lambda item: (-item[1][1], item[0]))
    return ResultBuilder(
        rows=[CountRow(count=n, group=value) for _, (value, n) in ordered], bound=bound
    )
