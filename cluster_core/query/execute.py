"""Query execution: the entry point for JSON queries, with lookups, history and neighbours."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from itertools import zip_longest
from types import MappingProxyType
from typing import Final, NamedTuple

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import Digest, id_of
from cluster_core.errors import NotFound, OutcomeUnknown
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.entities import Edge, Entity
from cluster_core.graph.model.records import EDGE, VERTEX, decode_record, record_block
from cluster_core.graph.model.work import record_work
from cluster_core.query.by_key import KeyLookup, resolve_keys
from cluster_core.query.paths import shortest_path
from cluster_core.query.traverse import traverse
from cluster_core.scan.cursor import encode_cursor, position_of
from cluster_core.scan.host import QueryHost, ReadPoint
from cluster_core.scan.plan import (
    Blocks,
    Count,
    FindEdges,
    FindNodes,
    Get,
    History,
    Neighbours,
    Query,
    ShortestPath,
    Traverse,
    check_query,
)
from cluster_core.scan.results import (
    BlockRow,
    QueryResult,
    ResultBuilder,
    Row,
    Statistics,
    VersionRow,
)
from cluster_core.scan.scans import count, find
from cluster_core.scan.scatter_gather import Hop, ScatterGather, decode_rows
from cluster_core.scan.tasks import ExpandResult, HistoryResult, HistoryTask, Stored
from cluster_core.scan.unique_seeks import Seek
from cluster_core.storage import keys

__all__ = ["NO_KEY_LOOKUPS", "GatherFactory", "execute"]

GatherFactory = Callable[[QueryHost, ReadPoint, LimitConfig, float], ScatterGather]

NO_KEY_LOOKUPS: Final[Mapping[Digest, KeyLookup]] = MappingProxyType({})


async def execute(
    query: Query,
    host: QueryHost,
    point: ReadPoint,
    limits: LimitConfig,
    deadline: float,
    sought: Mapping[Digest, KeyLookup] = NO_KEY_LOOKUPS,
    gather_of: GatherFactory = ScatterGather,
    seek: Seek | None = None,
) -> QueryResult:
    """Execute ``query`` on the snapshot ``point``, until ``deadline`` in event-loop time.

    ``sought`` maps placeholder digests to unique keys. A query with a cursor must use the point
    that ``cursor_timestamp`` returns. ``seek`` answers a find or a count from a unique index.

    Raises InvalidRequest, NotFound (neighbours, history), TooLarge (a limit was reached and a
    partial result would mislead), OutcomeUnknown at the deadline, ReadAgain (retry at its
    timestamp), and the host's errors. Cancellation stops local work at its next yield.
    """
    check_query(query, limits)
    begin_s = host.steady_s()
    gather = gather_of(host, point, limits, deadline)
    try:
        async with asyncio.timeout_at(deadline):
            if sought:
                query = await resolve_keys(query, sought, gather)
            answer = await _answer(query, gather, seek)
    except TimeoutError:
        detail = "the query exceeded timeout_ms"
        raise OutcomeUnknown(detail, bound="timeout_ms") from None
    finally:
        gather.release()
    return QueryResult(
        rows=answer.rows,
        timestamp=point.timestamp,
        statistics=Statistics(
            partitions=gather.partitions,
            cluster_nodes=gather.cluster_nodes,
            scanned=gather.scanned,
            elapsed_ms=(host.steady_s() - begin_s) * 1000,
            index=gather.index,
        ),
        cursor=answer.cursor,
        truncated=answer.bound is not None,
        bound=answer.bound,
        found=answer.found,
    )


async def _answer(query: Query, gather: ScatterGather, seek: Seek | None) -> ResultBuilder:
    match query:
        case Get():
            return await _get(query, gather)
        case FindNodes() | FindEdges():
            return await find(query, gather, seek)
        case Count():
            return await count(query, gather, seek)
        case Traverse():
            return await traverse(query, gather)
        case ShortestPath():
            return await shortest_path(query, gather)
        case Neighbours():
            return await _neighbours(query, gather)
        case History():
            return await _history(query, gather)
        case Blocks():
            return await _blocks(query, gather)


# Entities


async def _get(query: Get, gather: ScatterGather) -> ResultBuilder:
    """Search a vertex's home partition, then that of the source hint, then all partitions."""
    asked = list(dict.fromkeys(query.cids))
    known: dict[Digest, Stored] = {}
    if not query.exact:
        await _get_at_home(asked, None, gather, known)
        if query.source is not None:
            await _get_at_home(asked, gather.home(query.source), gather, known)
    unknown = [digest for digest in asked if digest not in known]
    all_located = await _get_anywhere(unknown, query.exact, gather, known)
    # A known deletion ends the search but gives no row.
    live = [digest for digest in query.cids if digest in known and known[digest].record]
    shown = _as_many_as_fit(live, known, gather)
    answer = ResultBuilder(rows=list(await decode_rows(known[digest] for digest in shown)))
    for place, digest in enumerate(shown):
        answer.found.setdefault(digest, place)
    answer.bound = None if all_located and len(shown) == len(live) else "bytes"
    return answer


async def _get_at_home(
    asked: Sequence[Digest],
    partition: int | None,
    gather: ScatterGather,
    known: dict[Digest, Stored],
) -> None:
    digests = [digest for digest in asked if digest not in known]
    partitions = None if partition is None else [partition] * len(digests)
    records = await gather.records(digests, partitions=partitions)
    known.update(
        (digest, stored) for digest, stored in zip(digests, records, strict=False) if stored
    )


async def _get_anywhere(
    digests: Sequence[Digest], exact: bool, gather: ScatterGather, known: dict[Digest, Stored]
) -> bool:
    """Search all partitions. Return False if the byte budget ended the search early."""
    located, is_whole = await gather.locate(digests, exact=exact)
    known.update((digest, one.version) for digest, one in located.items())
    return is_whole


def _as_many_as_fit(
    digests: Sequence[Digest], known: dict[Digest, Stored], gather: ScatterGather
) -> Sequence[Digest]:
    size = 0
    for place, digest in enumerate(digests):
        if size >= gather.limits.query_bytes_max:
            return digests[:place]
        size += len(known[digest].record)
    return digests


class _Named(NamedTuple):
    """An entity's newest or named version, and its partition."""

    partition: int
    version: Stored


async def _find(digest: Digest, gather: ScatterGather) -> _Named:
    (stored,) = await gather.records([digest])
    if stored is not None:
        return _Named(gather.home(digest), stored)
    located = (await gather.locate([digest]))[0].get(digest)
    if located is None:
        cid = cid_text(digest)
        raise NotFound(f"no entity has the CID {cid}", cid=cid)
    return _Named(located.partition, located.version)


async def _history(query: History, gather: ScatterGather) -> ResultBuilder:
    named = await _find(query.digest, gather)
    task = HistoryTask(named.partition, named.version.id, query.limit)
    result = await gather.ask(gather.node_of(named.partition), task, HistoryResult)
    rows: list[Row] = []
    for stored in result.versions:
        rows.append(VersionRow(timestamp=stored.timestamp, entity=_entity(stored)))
        await gather.spend(record_work(stored.record))
    return ResultBuilder(rows=rows, bound=result.bound)


def _entity(stored: Stored) -> Entity | None:
    if not stored.record:
        return None
    return decode_record(stored.id, stored.timestamp, stored.record)


async def _blocks(query: Blocks, gather: ScatterGather) -> ResultBuilder:
    """Search the hinted partition first, or the one that a vertex with this CID would be in."""
    asked = dict(zip_longest(query.cids, query.sources))
    places = [gather.home(source or digest) for digest, source in asked.items()]
    records = await gather.records(list(asked), partitions=places, exact=True)
    looked_for = list(asked)[: len(records)]
    known = {one: stored for one, stored in zip(looked_for, records, strict=True) if stored}
    unknown = [one for one in looked_for if one not in known and asked[one] is None]
    all_located = await _get_anywhere(unknown, True, gather, known)
    found = [digest for digest in looked_for if digest in known]
    shown = _as_many_as_fit(found, known, gather)
    is_whole = all_located and len(records) == len(asked) and len(shown) == len(found)
    rows: list[Row] = [BlockRow(digest=one, block=record_block(known[one].record)) for one in shown]
    return ResultBuilder(rows=rows, bound=None if is_whole else "bytes")


# Edges of one vertex


async def _neighbours(query: Neighbours, gather: ScatterGather) -> ResultBuilder:
    """Read one page plus one entry, regardless of the vertex's degree."""
    after = position_of(query, gather.point.timestamp) or b""
    if not all(await gather.marks([query.vertex], VERTEX)):
        cid = cid_text(query.vertex)
        raise NotFound(f"there is no node {cid}", cid=cid)
    labels = None if query.label is None else (query.label,)
    hop = Hop(direction=query.direction, labels=labels)
    node = gather.node_of(gather.home(query.vertex))
    result = await gather.expand_some(node, [id_of(query.vertex)], hop, query.limit, after)
    edges, over_size = await _edges_of(result, query.vertex, gather)
    answer = ResultBuilder(rows=list(edges), bound="bytes" if over_size else result.bound)
    position = _position(edges[-1], query) if over_size else result.after
    if position:
        answer.cursor = encode_cursor(query, gather.point.timestamp, position)
    return answer


def _position(edge: Entity, query: Neighbours) -> bytes:
    """Return the position of an edge's adjacency entry in the page order."""
    assert isinstance(edge, Edge)
    outward = edge.source == query.vertex and query.direction != "in"
    table, far = (keys.OUT, edge.target) if outward else (keys.IN, edge.source)
    return table + edge.label.encode() + b"\0" + id_of(far) + id_of(edge.digest)


async def _edges_of(
    result: ExpandResult, vertex: Digest, gather: ScatterGather
) -> tuple[list[Entity], bool]:
    """Return the edges, and True if the byte budget truncated them."""
    home = gather.home
    edges = result.ins.edges + result.outs.edges
    partitions = list(map(home, result.ins.fars)) + [home(vertex)] * len(result.outs.edges)
    records = await gather.records(edges, kind=EDGE, partitions=partitions)
    live = [stored for stored in records if stored is not None and stored.record]
    return await decode_rows(live), len(records) < len(edges)
