"""Gathers: read the properties of foreign rows by id, from the servers that hold their partitions.

A holder answers from its column cache, which decodes a record once for all servers. It reads its
store for a few edges, and when the cache is not ready or lacks one of the partitions. Either way
the values are those of the request's snapshot.

If a holder refuses, dies, lags or times out, the partition's other replicas are asked. If none
answers, the statement reads the store.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from contextlib import aclosing, closing, suppress
from typing import Final

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.generation import Generation
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.reads.traversal import edge_numbers
from cluster_core.columns.reads.view import GraphView, values_in
from cluster_core.columns.shard import ForeignKeys, Traffic
from cluster_core.columns.tables.properties import LIST_TAGS, NULL, TEXT, UNCACHED, brief
from cluster_core.columns.tables.table import Table, as_ids
from cluster_core.common.reports.metrics import ColumnCacheMetrics
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import NodeId, Partition
from cluster_core.coordinator.derived.gather_protocol import GATHER, GatherRequest, GatherResponse
from cluster_core.coordinator.derived.sharding import Sharding
from cluster_core.coordinator.derived.version_source import VersionSource
from cluster_core.errors import NoLeader, OutcomeUnknown, Unavailable
from cluster_core.graph.model.records import all_properties
from cluster_core.graph.model.values import Value, encode_message, message_decoder
from cluster_core.graph.model.work import SLICE_WORK, record_slices
from cluster_core.replication.messaging.rpc import decoded
from cluster_core.replication.router import Router
from cluster_core.scan.host import ReadPoint

__all__ = ["GatherClient", "GatherServer"]

RESPONSE_BYTES: Final = 1 << 20
"""A response ends with the run of values that exceeds this."""
CACHED_EDGES_MIN: Final = 256
"""Fewer edges are read from the store, since the cache needs an index to find them."""
_RUN_ROWS: Final = 1_024
_SLICE_US: Final = 2_000

_decode_run: Final = message_decoder(list[Value])

_Runs = AsyncGenerator[list[Value]]


class GatherClient:
    """A :class:`~cluster_core.columns.shard.Gatherer` for one view, which reads ``names``."""

    def __init__(
        self,
        router: Router,
        sharding: Sharding,
        point: ReadPoint,
        names: Iterable[str],
        timeout_ms: int,
    ) -> None:
        self.traffic: Final = Traffic()
        self._rpc = router.rpc
        self._sharding = sharding
        self._point = point
        self._names = list(filter(_is_storable, names))
        self._timeout_ms = timeout_ms
        self._suspects: set[NodeId] = set()

    async def fetch(self, keys: ForeignKeys, name: str | None, *, is_brief: bool) -> list[Value]:
        ids, partitions, types, ends = keys
        if name is not None and not _is_storable(name):
            return [None] * len(ids)
        values, end = np.empty(len(ids), object), len(ids)

        async def ask(server: NodeId, assigned: list[Partition]) -> None:
            nonlocal end
            places = np.isin(partitions, assigned).nonzero()[0]
            request = GatherRequest(
                self._point,
                _joined(ids.take(places)),
                partitions.take(places).tolist(),
                list(types),
                _joined(ends[places]) if types else b"",
                name,
                is_brief,
                self._names,
                self._timeout_ms,
            )
            found = await self._call(server, request)
            values[places[: len(found)]] = np.fromiter(found, object, len(found))
            if len(found) < len(places):
                end = min(end, int(places[len(found)]))

        try:
            await self._sharding.scatter(
                np.unique(partitions).tolist(), ask, suspects=self._suspects
            )
        except Unavailable as error:
            raise CacheFailed(error.detail) from error
        prefix: list[Value] = values[:end].tolist()
        return prefix

    async def _call(self, server: NodeId, request: GatherRequest) -> list[Value]:
        response = await self._rpc.call(server, GATHER, request, in_ms(self._timeout_ms))
        found = [value for run in response.runs for value in decoded(run, _decode_run)]
        if not 0 < len(found) <= len(request.partitions):
            raise OutcomeUnknown("the response of a peer does not match the request")
        self.traffic.count(server, len(found), sum(map(len, response.runs)))
        return found


class GatherServer:
    """Answers gathers. ``generation_at`` returns a generation that serves a point, or None."""

    def __init__(
        self,
        source: VersionSource,
        generation_at: Callable[[ReadPoint], Awaitable[Generation | None]],
        metrics: ColumnCacheMetrics,
    ) -> None:
        self._source = source
        self._generation_at = generation_at
        self._metrics = metrics

    async def serve(self, request: GatherRequest) -> GatherResponse:
        try:
            async with asyncio.timeout(request.timeout_ms / 1000):
                generation = await self._generation_for(request)
                if generation is not None:
                    with suppress(CacheFailed):
                        return await self._response(_from_cache(generation, request))
                return await self._response(self._from_store(request))
        except TimeoutError:
            raise NoLeader("a replica did not reach the snapshot in time") from None

    async def _generation_for(self, request: GatherRequest) -> Generation | None:
        if request.types and len(request.partitions) < CACHED_EDGES_MIN:
            return None
        generation = await self._generation_at(request.point)
        held = None if generation is None else generation.held
        return generation if held is None or held.issuperset(request.partitions) else None

    async def _response(self, runs: _Runs) -> GatherResponse:
        encoded, rows, size = list[bytes](), 0, 0
        async with aclosing(runs):
            async for values in runs:
                encoded.append(encode_message(values))
                rows, size = rows + len(values), size + len(encoded[-1])
                if size >= RESPONSE_BYTES:
                    break
        self._metrics.gathered_rows += rows
        self._metrics.gathered_bytes += size
        return GatherResponse(encoded)

    async def _from_store(self, request: GatherRequest) -> _Runs:
        ids = as_ids(np.frombuffer(request.ids, ">u8"))
        time_slice = TimeSlice(SLICE_WORK)
        async with aclosing(self._source.records(request.point, request.partitions, ids)) as runs:
            async for records in runs:
                for run, work in record_slices(records):
                    values = values_in(all_properties(records[run]), request.name)
                    yield list(map(brief, values)) if request.is_brief else values
                    await time_slice.spend(work)


def _joined(ids: Array) -> bytes:
    return ids.astype(">u8").tobytes()


def _is_storable(name: str) -> bool:
    """Return False for a name with a lone surrogate, which no property or request can have."""
    return name.encode(errors="ignore").decode() == name


async def _from_cache(generation: Generation, request: GatherRequest) -> _Runs:
    names, spend = request.also_decoded, TimeSlice(_SLICE_US).spend
    with closing(GraphView(generation, request.point.timestamp, names, spend, None)) as view:
        await view.hold_vertices()
        table, found = await _numbers(view, request)
        if not view.exist(table, found).all() or table.has_foreign(view.rows(table, found)):
            raise CacheFailed("the column cache lacks an entity that a peer has")
        for begin in range(0, len(found), _RUN_ROWS):
            rows = view.rows(table, found[begin : begin + _RUN_ROWS])
            if (values := await _from_column(view, table, rows, request)) is not None:
                yield values
                continue
            async with aclosing(view.decoded(table, rows, request.name)) as runs:
                async for _, values in runs:
                    yield list(map(brief, values)) if request.is_brief else values


async def _numbers(view: GraphView, request: GatherRequest) -> tuple[Table, Array]:
    if not request.types:
        return view.vertices, view.generation.numbers_of([request.ids])
    ids, ends = np.frombuffer(request.ids, ">u8"), view.generation.numbers_of([request.ends])
    return view.edges, await edge_numbers(view, tuple(request.types), ids, ends[::2], ends[1::2])


async def _from_column(
    view: GraphView, table: Table, rows: Array, request: GatherRequest
) -> list[Value] | None:
    """Return None if the records must be decoded for some of the values."""
    if request.name is None:
        return None
    column, tags, data, _ = await view.gather(table, rows, request.name)
    values = np.empty(len(rows), object)
    for tag in np.unique(tags[tags != NULL]).tolist():
        if tag in LIST_TAGS or (tag == UNCACHED and not request.is_brief):
            return None
        chosen = (tags == tag).nonzero()[0]
        found: Sequence[Value]
        if tag == TEXT:
            found = await view.texts(column, rows.take(chosen), data.take(chosen))
        else:
            found = [b""] * len(chosen) if tag == UNCACHED else column.values(tag, data[chosen])
        values[chosen] = np.fromiter(found, object, len(chosen))
    await view.spend(len(rows) // 5)
    result: list[Value] = values.tolist()
    return result
