"""Cypher result serialization as JSON or NDJSON."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from math import isfinite, isnan
from types import NoneType
from typing import TYPE_CHECKING, Any, Final

import msgspec
import orjson

from cluster_core.common.hlc import format_timestamp
from cluster_core.common.time_slice import TimeSlice
from cluster_core.cypher.values import Datum, Element, Node, Path, Relationship
from cluster_core.graph.values import value_to_json
from kotoba_server.gateway.nested_json import write_nested
from kotoba_server.gateway.problems import HttpResponse
from kotoba_server.gateway.rendering import NO_STORE, entity_json, session_header
from kotoba_server.gateway.requests import JSON, NDJSON

if TYPE_CHECKING:
    from cluster_core.cypher.statements import CypherResult

__all__ = ["cypher_response"]

_PLAIN: Final = frozenset((str, int, bool, NoneType))
_SHORT: Final = 16
"""A list of at most this many plain values, like most rows, is written in one call."""
_INFINITIES: Final = {True: b'{"/":{"float":"Infinity"}}', False: b'{"/":{"float":"-Infinity"}}'}


async def cypher_response(
    result: CypherResult, time_slice: TimeSlice, *, as_lines: bool
) -> HttpResponse:
    """Render a result. With ``as_lines``, the columns, each row and the summary get a line each."""
    out = bytearray()
    parts = _lines(result, out) if as_lines else _document(result, out)
    for _ in write_nested(parts, out, _write):
        await time_slice.yield_now()
    headers = [
        (b"content-type", NDJSON if as_lines else JSON),
        (b"content-length", b"%d" % len(out)),
        NO_STORE,
        session_header(result.session),
    ]
    return HttpResponse(200, headers, bytes(out))


def _document(result: CypherResult, out: bytearray) -> Iterator[Datum]:
    out += b'{"columns":%b,"rows":' % orjson.dumps(result.columns)
    yield result.rows
    out += b"," + _rest(result).removeprefix(b"{")


def _lines(result: CypherResult, out: bytearray) -> Iterator[Datum]:
    out += b'{"columns":%b}\n' % orjson.dumps(result.columns)
    for row in result.rows:
        yield row
        out += b"\n"
    out += _rest(result) + b"\n"


def _rest(result: CypherResult) -> bytes:
    document: dict[str, Any] = {
        "truncated": result.truncated,
        "bound": result.bound,
        "timestamp": format_timestamp(result.timestamp),
        "statistics": {
            **msgspec.structs.asdict(result.effects),
            "scanned": result.scanned,
            "elapsed_ms": round(result.elapsed_ms, 3),
            "consistency": result.consistency,
        },
    }
    if result.plan is not None:
        document["plan"] = orjson.Fragment(msgspec.json.encode(result.plan))
    return orjson.dumps(document)


def _write(value: Datum, out: bytearray) -> Iterator[Datum] | None:
    kind = type(value)
    if kind is list and len(value) <= _SHORT and _PLAIN.issuperset(map(type, value)):
        out += orjson.dumps(value)
        return None
    if kind is list:
        return _list(value, out)
    if kind is dict:
        return _map(value, out)
    if kind is Path:
        return _path(value, out)
    if kind is Node or kind is Relationship:
        out += b'{"/":{"%b":%b}}' % (b"node" if kind is Node else b"edge", _entity(value))
    elif kind is float and not isfinite(value):
        out += b'{"/":{"float":"NaN"}}' if isnan(value) else _INFINITIES[value > 0]
    else:
        out += orjson.dumps(value_to_json(value))
    return None


def _list(items: Iterable[Datum], out: bytearray) -> Iterator[Datum]:
    out += b"["
    separator = b""
    for item in items:
        out += separator
        separator = b","
        yield item
    out += b"]"


def _map(entries: dict[str, Datum], out: bytearray) -> Iterator[Datum]:
    looks_typed = len(entries) == 1 and "/" in entries
    out += b'{"/":{"map":{' if looks_typed else b"{"
    separator = b""
    for key, item in entries.items():
        out += b"%b%b:" % (separator, orjson.dumps(key))
        separator = b","
        yield item
    out += b"}}}" if looks_typed else b"}"


def _path(path: Path, out: bytearray) -> Iterator[Datum]:
    out += b'{"/":{"path":{"nodes":'
    yield from _list((orjson.Fragment(_entity(node)) for node in path.nodes), out)
    out += b',"edges":'
    yield from _list((orjson.Fragment(_entity(edge)) for edge in path.relationships), out)
    out += b"}}}"


def _entity(element: Element) -> bytes:
    assert element.record is not None
    return orjson.dumps(entity_json(element.record))
