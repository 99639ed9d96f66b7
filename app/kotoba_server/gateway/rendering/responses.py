"""Response rendering: converts database results to the JSON of the HTTP API.

It uses dictionaries and orjson instead of pydantic models: 1 µs for an operation against 4 µs.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any, Final

import msgspec
import orjson
from starlette.responses import Response

from cluster_core.catalog.access.api_keys import ApiKey
from cluster_core.common.hlc import format_timestamp, rfc3339
from cluster_core.common.reports.status import IndexStatus
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import KotobaError
from cluster_core.graph.evaluation.keyed_operations import MergeResult
from cluster_core.graph.model.car import archive
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.model.values import value_to_json, written_properties
from cluster_core.graph.requests.operations import OperationResult, TransactionResult
from cluster_core.scan.access_path import Explanation
from cluster_core.scan.results import (
    BlockRow,
    CountRow,
    GraphRow,
    PathRow,
    QueryResult,
    Row,
    SearchHit,
    SearchResult,
    ServedConsistency,
    Statistics,
    TraversedEdge,
    TraversedVertex,
    VersionRow,
)
from kotoba_server.gateway.problems import HttpResponse, presentable, problem_document

__all__ = [
    "NO_STORE",
    "archive_response",
    "batch_response",
    "edge_json",
    "entity_json",
    "entity_response",
    "index_json",
    "json_response",
    "key_json",
    "node_json",
    "operation_response",
    "plan_response",
    "query_response",
    "search_response",
    "session_header",
    "to_fastapi",
    "transaction_response",
]

ROWS_PER_TURN: Final = 200
"""Rows rendered in one time slice, at 8 to 30 µs each."""
BYTES_PER_TURN: Final = 256 << 10
"""Bounds a time slice of large rows."""


NO_STORE: Final = (b"cache-control", b"no-store")
_JSON: Final = (b"content-type", b"application/json")
_CAR: Final = b"application/vnd.ipld.car; version=1"


def json_response(document: Any, *headers: tuple[bytes, bytes], status: int = 200) -> HttpResponse:
    """Render ``document`` as a response that must not be cached."""
    body = orjson.dumps(document)
    own = [_JSON, (b"content-length", b"%d" % len(body)), NO_STORE, *headers]
    return HttpResponse(status, own, body)


def to_fastapi(response: HttpResponse) -> Response:
    """Convert a response for a FastAPI endpoint."""
    converted = Response(response.body, response.status)
    converted.raw_headers = response.headers
    return converted


def archive_response(blocks: Sequence[tuple[Digest, bytes]], *, truncated: bool) -> HttpResponse:
    """Render blocks as a CAR archive. A header says if a limit truncated it."""
    body = archive(blocks)
    headers = [(b"content-type", _CAR), (b"content-length", b"%d" % len(body)), NO_STORE]
    if truncated:
        headers.append((b"kotoba-truncated", b"bytes"))
    return HttpResponse(200, headers, body)


def operation_response(
    result: OperationResult, session: Timestamp, *, eventual: bool
) -> HttpResponse:
    """Render an operation's result: 201 for a create, 202 if only the leader has it on disk.

    ``session``, here and below, is the client's session timestamp, or 0 if it sent none.
    """
    document = _result_json(result)
    version, body = document["version"], orjson.dumps(document)
    headers = [
        _JSON,
        (b"content-length", b"%d" % len(body)),
        NO_STORE,
        (b"etag", b'"%b"' % version.encode()),
        session_header(max(result.timestamp, session)),
    ]
    return HttpResponse(202 if eventual else 201 if result.created else 200, headers, body)


async def batch_response(
    results: Sequence[OperationResult | KotobaError], session: Timestamp, time_slice: TimeSlice
) -> HttpResponse:
    """Render the result or error of each operation of a batch, in order."""
    done = [result.timestamp for result in results if isinstance(result, OperationResult)]
    document = {
        "results": await _results_array(results, time_slice),
        "succeeded": len(done),
        "failed": len(results) - len(done),
    }
    latest = max([*done, session])
    return json_response(document, *([session_header(latest)] if latest else []))


async def transaction_response(
    result: TransactionResult, session: Timestamp, time_slice: TimeSlice
) -> HttpResponse:
    """Render the results of a transaction and its commit timestamp."""
    document = {
        "results": await _results_array(result.results, time_slice),
        "timestamp": format_timestamp(result.timestamp),
    }
    return json_response(document, session_header(max(result.timestamp, session)))


async def _array[T](
    items: Iterable[T], render: Callable[[T], Mapping[str, Any]], time_slice: TimeSlice
) -> orjson.Fragment:
    """Render a JSON array in time slices, because 10,000 rows take 0.1 s."""
    texts: list[bytes] = []
    count = size = 0
    for item in items:
        texts.append(orjson.dumps(render(item)))
        count += 1
        size += len(texts[-1])
        if count >= ROWS_PER_TURN or size >= BYTES_PER_TURN:
            count = size = 0
            await time_slice.yield_now()
    return orjson.Fragment(b"[%b]" % b",".join(texts))


async def _results_array(
    results: Sequence[OperationResult | KotobaError], time_slice: TimeSlice
) -> orjson.Fragment:
    """Like :func:`_array`. Results are short, so each time slice is serialized at once."""
    texts: list[bytes] = []
    for at in range(0, len(results), ROWS_PER_TURN):
        if at:
            await time_slice.yield_now()
        texts.append(orjson.dumps([*map(_batch_result, results[at : at + ROWS_PER_TURN])])[1:-1])
    return orjson.Fragment(b"[%b]" % b",".join(texts))


_shared_timestamp: Final = lru_cache(maxsize=1)(format_timestamp)
"""Consecutive results mostly have the same timestamp."""


def _result_json(result: OperationResult) -> dict[str, Any]:
    cid = cid_text(result.digest)
    document = {
        "cid": cid,
        "version": cid if result.version == result.digest else cid_text(result.version),
        "partition": result.partition,
        "timestamp": _shared_timestamp(result.timestamp),
    }
    if isinstance(result, MergeResult):
        document["created"] = result.created
    return document


def _batch_result(result: OperationResult | KotobaError) -> dict[str, Any]:
    if isinstance(result, OperationResult):
        return _result_json(result)
    return {"error": problem_document(presentable(result, doing="executing a batch"))}


def entity_response(
    entity: Vertex | Edge, session: Timestamp, given: ServedConsistency
) -> HttpResponse:
    """Render one entity, with its version as the ETag."""
    document = entity_json(entity)
    etag = (b"etag", b'"%b"' % document["version"].encode())
    consistency = (b"kotoba-consistency", given.encode())
    return json_response(document, etag, session_header(session), consistency)


async def query_response(result: QueryResult, time_slice: TimeSlice) -> HttpResponse:
    """Render the rows and statistics of a query."""
    document = {
        "rows": await _rows_json(result.rows, time_slice),
        "cursor": result.cursor,
        "truncated": result.truncated,
        "bound": result.bound,
        "timestamp": format_timestamp(result.timestamp),
        "statistics": _statistics_json(result.statistics),
    }
    return json_response(document, session_header(result.session))


async def _rows_json(rows: Sequence[Row], time_slice: TimeSlice) -> Any:
    match rows:
        case [GraphRow() as graph]:  # thousands of entities in one row
            nodes = await _array(graph.nodes, node_json, time_slice)
            return [{"nodes": nodes, "edges": await _array(graph.edges, edge_json, time_slice)}]
        case _:
            return await _array(rows, _row_json, time_slice)


async def search_response(result: SearchResult, time_slice: TimeSlice) -> HttpResponse:
    document = {
        "hits": await _array(result.hits, _hit_json, time_slice),
        "truncated": result.truncated,
        "timestamp": format_timestamp(result.timestamp),
    }
    return json_response(document, session_header(result.session))


def _hit_json(hit: SearchHit) -> dict[str, Any]:
    return {"entity": entity_json(hit.entity), "score": hit.score}


def plan_response(plan: Explanation) -> HttpResponse:
    return json_response({"plan": msgspec.to_builtins(plan)})


def index_json(index: IndexStatus) -> dict[str, Any]:
    since = None if index.since is None else format_timestamp(index.since)
    twins = [list(map(cid_text, pair)) for pair in index.twins]
    document: dict[str, Any] = msgspec.structs.asdict(index)
    properties = [name for name in index.properties or [index.property] if name]
    return document | {"since": since, "properties": properties, "twins": twins}


def key_json(key: ApiKey, databases: Sequence[str] | None = None) -> dict[str, Any]:
    """Render an API key without its hash, which is never disclosed."""
    return {
        "id": key.id,
        "name": key.name,
        "role": key.role,
        "created_at": rfc3339(key.created_at),
        "expires_at": None if key.expires_at is None else rfc3339(key.expires_at),
        "databases": databases,
    }


def session_header(timestamp: Timestamp) -> tuple[bytes, bytes]:
    return b"kotoba-session", format_timestamp(timestamp).encode()


def entity_json(entity: Vertex | Edge) -> dict[str, Any]:
    return node_json(entity) if isinstance(entity, Vertex) else edge_json(entity)


def node_json(vertex: Vertex) -> dict[str, Any]:
    return {
        "cid": cid_text(vertex.digest),
        "version": cid_text(vertex.version),
        "labels": vertex.labels,
        "properties": written_properties(vertex.properties),
        "created_at": format_timestamp(vertex.created_at),
        "updated_at": format_timestamp(vertex.updated_at),
    }


def edge_json(edge: Edge) -> dict[str, Any]:
    return {
        "cid": cid_text(edge.digest),
        "version": cid_text(edge.version),
        "label": edge.label,
        "source_cid": cid_text(edge.source),
        "target_cid": cid_text(edge.target),
        "properties": written_properties(edge.properties),
        "created_at": format_timestamp(edge.created_at),
        "updated_at": format_timestamp(edge.updated_at),
    }


def _row_json(row: Row) -> Mapping[str, Any]:
    match row:
        case Vertex():
            return node_json(row)
        case Edge():
            return edge_json(row)
        case CountRow():
            return {"group": value_to_json(row.group), "count": row.count}
        case TraversedVertex():
            traversed = {"node": node_json(row.node), "depth": row.depth}
            return traversed if row.via is None else {**traversed, "via": cid_text(row.via)}
        case TraversedEdge():
            return {"edge": edge_json(row.edge), "depth": row.depth}
        case PathRow():
            return {
                "nodes": [node_json(node) for node in row.nodes],
                "edges": [edge_json(edge) for edge in row.edges],
                "length": row.length,
            }
        case GraphRow():
            raise AssertionError("a graph is the only row, and written in pieces")
        case VersionRow():
            return {
                "timestamp": format_timestamp(row.timestamp),
                "deleted": row.entity is None,
                "entity": None if row.entity is None else entity_json(row.entity),
            }
        case BlockRow():
            return {"cid": cid_text(row.digest), "block": value_to_json(row.block)}


def _statistics_json(statistics: Statistics) -> dict[str, Any]:
    return {
        "partitions": statistics.partitions,
        "cluster_nodes": statistics.cluster_nodes,
        "scanned": statistics.scanned,
        "elapsed_ms": round(statistics.elapsed_ms, 3),
        "consistency": statistics.consistency,
        "staleness_ms": statistics.staleness_ms,
        "index": statistics.index,
    }
