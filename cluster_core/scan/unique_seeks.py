"""Unique index seeks: JSON finds and counts whose condition lists the values of a unique key.

The index gives the only vertices that can match. Each is checked against all labels and the whole
condition, and the result has the form of a scan's, so :mod:`cluster_core.scan.scans` makes the
same pages and cursors of it. A query keeps its other access path if:

- a listed value has no key, as null and NaN have none;
- it is an ``eventual`` read, which may find a key's partition behind that of its vertex;
- it reads edges, whose entries may be stale (``graph/evaluation/edge_keys.py``).
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from heapq import nsmallest
from itertools import chain, product
from math import prod
from typing import Final, NamedTuple, cast

from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import Digest
from cluster_core.errors import Unavailable
from cluster_core.graph.indexes.definitions import IndexDefinition, has_node_keys, properties_of
from cluster_core.graph.indexes.unique import DROPPED, unique_key
from cluster_core.graph.model.records import VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import record_slices
from cluster_core.scan.local_scan import Groups, groups_of, scan_position
from cluster_core.scan.ordering import compile_order, order_key
from cluster_core.scan.plan import (
    LITERALS_MAX,
    AllOf,
    AnyOf,
    Comparison,
    Count,
    FindNodes,
    Query,
    Where,
)
from cluster_core.scan.predicates import compile_where
from cluster_core.scan.scatter_gather import CHUNK, ScatterGather, as_vertex
from cluster_core.scan.tasks import CountResult, ScanResult, Stored

__all__ = ["Seek", "choose_seek", "count_by_seek", "scan_by_seek"]

_READS_PER_KEY: Final = 3
"""The entry, the record for the condition, and the record for the page."""
_BATCH_MIN: Final = 256
"""Records per request, so that a short page of rare matches takes few requests."""


class Seek(NamedTuple):
    """The lookups in a unique index that find every match of ``query``."""

    query: FindNodes | Count
    definition: IndexDefinition
    values: list[tuple[Value, ...]]
    """The values of each key, in the order of ``definition.unique``."""

    @property
    def name(self) -> str:
        """The name reported in ``statistics.index``."""
        names = properties_of(self.definition)
        shown = names[0] if len(names) == 1 else f"({', '.join(names)})"
        return f"{self.definition.label}.{shown}"


def choose_seek(query: Query, indexes: Sequence[IndexDefinition], scanned_max: int) -> Seek | None:
    """Return the seek with the fewest keys in one of ``indexes``, which are on its labels."""
    if not (isinstance(query, FindNodes) or (isinstance(query, Count) and query.of == "nodes")):
        return None
    seeks = [
        Seek(query, index, values)
        for index in filter(has_node_keys, indexes)
        if (values := _combinations(query.where, index.unique)) is not None
        and _READS_PER_KEY * len(values) < scanned_max
    ]
    return min(seeks, key=lambda seek: (len(seek.values), seek.definition.id), default=None)


def _combinations(where: Where | None, names: Sequence[str]) -> list[tuple[Value, ...]] | None:
    """Return all values that ``names`` can have together in a match, if ``where`` lists them."""
    found: list[tuple[Value, ...]] = []
    for branch in where.conditions if isinstance(where, AnyOf) else (where,):
        columns = [values for name in names if (values := _listed(branch, name)) is not None]
        if len(columns) < len(names) or len(found) + prod(map(len, columns)) > LITERALS_MAX:
            return None
        found += product(*columns)
    return found


def _listed(where: Where | None, name: str) -> list[Value] | None:
    """Return all values that a property can have in a match, if each is listed and has a key."""
    if isinstance(where, Comparison) and where.property == name and where.op in ("eq", "in"):
        is_list = where.op == "in" and isinstance(where.value, list)
        given = cast("list[Value]", where.value if is_list else [where.value])
        has_keys = all(type(value) in (int, str) or unique_key(0, [value]) for value in given)
        return given if has_keys else None
    if not isinstance(where, AllOf | AnyOf):
        return None
    parts = [values for part in where.conditions if (values := _listed(part, name)) is not None]
    if isinstance(where, AllOf):
        return min(parts, key=len, default=None)
    return list(chain.from_iterable(parts)) if len(parts) == len(where.conditions) else None


async def scan_by_seek(seek: Seek, gather: ScatterGather, after: bytes) -> ScanResult | None:
    """Return the page after the position ``after``, or None if the index has just been dropped."""
    query = seek.query
    assert isinstance(query, FindNodes)
    if (owners := await _owners(seek, gather)) is None:
        return None
    order = compile_order(query.order_by)
    if not query.order_by:
        owners = [(position, owner) for position, owner in owners if position > after]
    best: list[tuple[bytes, Digest]] = []
    batch_size = max(query.limit + 1, _BATCH_MIN)
    async with aclosing(_matches(seek, owners, gather, batch_size)) as batches:
        async for matches in batches:
            for position, stored, properties in matches:
                ties = position[2:] + position[:2]
                place = order(properties) + ties if query.order_by else position
                if place > after:
                    best.append((place, stored.id))
            if len(best) > query.limit:
                best = nsmallest(query.limit + 1, best)
                if not query.order_by:
                    break
    wanted = [vertex for _, vertex in sorted(best)[: query.limit]]
    rows = list(filter(None, await gather.records(wanted, kind=VERTEX)))
    return ScanResult(0, rows, len(rows) < len(best), "bytes" if len(rows) < len(wanted) else None)


async def count_by_seek(seek: Seek, gather: ScatterGather) -> CountResult | None:
    """Return the groups, or None if the index has just been dropped."""
    assert isinstance(seek.query, Count)
    group_by = seek.query.group_by
    if (owners := await _owners(seek, gather)) is None:
        return None
    groups = Groups(gather.limits.query_rows_max, gather.limits.query_bytes_max)
    async for matches in _matches(seek, owners, gather, CHUNK):
        for _, stored, _ in matches:
            for value in [None] if group_by is None else groups_of(group_by, stored.record):
                groups.add(order_key(value), value)
    return CountResult(0, [] if groups.bound else groups.counted(), groups.bound)


async def _owners(seek: Seek, gather: ScatterGather) -> list[tuple[bytes, Digest]] | None:
    """Return the distinct owners of the keys with their scan positions, in that order."""
    found: set[Digest] = set()
    try:
        for chunk in in_chunks(seek.values, CHUNK):
            wanted = [key for values in chunk if (key := unique_key(seek.definition.id, values))]
            found.update(filter(None, await gather.owners(wanted)))
    except Unavailable as error:
        if error.detail != DROPPED:
            raise
        return None
    gather.host.count_index_read(seek.definition.id)
    gather.index = seek.name
    return sorted((scan_position(gather.home(owner), owner), owner) for owner in found)


async def _matches(
    seek: Seek, owners: list[tuple[bytes, Digest]], gather: ScatterGather, batch_size: int
) -> AsyncGenerator[list[tuple[bytes, Stored, dict[str, Value]]]]:
    """Yield the position, record and properties of the owners that match, in batches."""
    assert seek.query.where is not None
    holds, labels = compile_where(seek.query.where), set(seek.query.labels)
    done = 0
    while batch := owners[done : done + batch_size]:
        loaded = await gather.records([owner for _, owner in batch], kind=VERTEX)
        done += len(loaded)  # fewer than asked for, if they fill the byte budget
        live = [
            (position, stored)
            for (position, _), stored in zip(batch, loaded, strict=False)
            if stored is not None and stored.record
        ]
        for run, work in record_slices([stored.record for _, stored in live]):
            yield [
                (position, stored, vertex.properties)
                for position, stored in live[run]
                if labels.issubset((vertex := as_vertex(stored)).labels)
                and holds(vertex.properties)
            ]
            await gather.spend(work)
