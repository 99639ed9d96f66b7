"""Distributed scans and counts: query all partitions in parallel and merge the results."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import NamedTuple

from cluster_core.common.types import ID_BYTES, EntityId
from cluster_core.errors import HistoryCollected, InvalidRequest, TooLarge
from cluster_core.graph.entities import Edge, Entity
from cluster_core.graph.records import EDGE, VERTEX
from cluster_core.graph.values import Value
from cluster_core.scan.access_path import choose_access
from cluster_core.scan.cursor import encode_cursor, position_of
from cluster_core.scan.local_scan import scan_position
from cluster_core.scan.ordering import compile_order, order_key
from cluster_core.scan.plan import Count, FindEdges, FindNodes
from cluster_core.scan.predicates import encode_where
from cluster_core.scan.results import CountRow, ResultBuilder
from cluster_core.scan.scatter_gather import ScatterGather, decode_rows, in_chunks
from cluster_core.scan.task_context import PAUSE_AFTER
from cluster_core.scan.tasks import Access, CountResult, CountTask, ScanResult, ScanTask, Stored

__all__ = ["count", "find", "id_range"]


class _Found(NamedTuple):
    place: bytes
    """The row's unique position in the query's order."""
    entity: Entity
    size: int


async def find(query: FindNodes | FindEdges, gather: ScatterGather) -> ResultBuilder:
    """Return one page.

    Rows that a server withheld sort after its last returned row, so rows of other servers beyond
    that point are left for the next page.
    """
    place_of = _placing(query, gather)
    after = await _begin(query, gather)
    results = await _scan_all(query, gather, after)
    found: list[_Found] = []
    horizons: list[bytes] = []
    for result in results:
        placed: list[_Found] = []
        for chunk in in_chunks(result.rows, PAUSE_AFTER):
            entities = await decode_rows(chunk)
            placed += [
                _Found(place_of(entity), entity, len(row.record))
                for entity, row in zip(entities, chunk, strict=True)
            ]
        found += placed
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
        last = _position(page[-1].entity, gather) if page else b""
        if not cut and horizon is not None and not query.order_by:
            last = horizon
        answer.cursor = encode_cursor(query, gather.point.timestamp, last)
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
        return lambda entity: _position(entity, gather)
    order = compile_order(query.order_by)
    return lambda entity: _ordered(order(entity.properties), _position(entity, gather))


def _position(entity: Entity, gather: ScatterGather) -> bytes:
    home = gather.home(entity.source if isinstance(entity, Edge) else entity.digest)
    return scan_position(home, entity.digest)


def _ordered(key: bytes, position: bytes) -> bytes:
    """Return an entity's sort position, with ties broken by id."""
    return key + position[2:] + position[:2]


async def _begin(query: FindNodes | FindEdges, gather: ScatterGather) -> bytes:
    """Return the position after which the page begins.

    A cursor always names an entity. Its sort key can be as large as its properties, so the key is
    recomputed from the snapshot.
    """
    position = position_of(query, gather.point.timestamp)
    if position is None or not query.order_by:
        return position or b""
    partition, entity_id = int.from_bytes(position[:2], "big"), position[2:]
    if len(entity_id) != ID_BYTES or partition >= gather.host.partition_count:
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
    if isinstance(query, FindNodes):
        kind, labels = VERTEX, list(query.labels)
    else:
        kind, labels = EDGE, [] if query.label is None else [query.label]
    where, order_by, limit = encode_where(query.where), query.order_by, query.limit
    access = _access(query, gather)
    asked = await gather.ask_each(
        {
            node: ScanTask(partitions, kind, labels, where, order_by, limit, after, access)
            for node, partitions in gather.every_partition().items()
        },
        ScanResult,
    )
    _note_index(gather, access, any(result.refused for _, result in asked))
    return [result for _, result in asked]


def _access(query: FindNodes | FindEdges | Count, gather: ScatterGather) -> Access:
    timestamp = gather.point.timestamp
    usable = [one for one in gather.host.indexes() if one.since <= timestamp]
    return choose_access(query, usable)


def _note_index(gather: ScatterGather, access: Access, refused: bool) -> None:
    gather.index = access.label if refused else access.name


async def id_range(
    gather: ScatterGather, kind: int, partition: int, after: EntityId, last: EntityId
) -> list[Stored]:
    """The entities of one partition with ``after < id <= last``. Meant for very short ranges.

    A scan task has no upper bound, so each gets the smallest budget, and ends after one batch.
    """
    found: list[Stored] = []
    while after < last:
        task = ScanTask([partition], kind, [], b"", (), 2, scan_position(partition, after))
        result = await gather.ask(gather.node_of(partition), task, ScanResult, scanned_max=1)
        found += [row for row in result.rows if row.id <= last]
        if not result.more and result.bound is None:
            break
        after = result.rows[-1].id if result.more else result.stopped[-ID_BYTES:]
    return found


async def count(query: Count, gather: ScatterGather) -> ResultBuilder:
    """A truncated count is a lower bound."""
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
    bounds = {result.bound for _, result in asked}
    counts: dict[bytes, tuple[Value, int]] = {}
    for _, result in asked:
        for chunk in in_chunks(result.groups, PAUSE_AFTER):
            for value, number in chunk:
                key = order_key(value)
                counts[key] = (value, counts.get(key, (value, 0))[1] + number)
            await asyncio.sleep(0)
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
