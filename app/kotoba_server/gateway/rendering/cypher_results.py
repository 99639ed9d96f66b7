"""Cypher result serialization as JSON or NDJSON, and the response that streams a large result.

NDJSON has a line for the columns, a line for each row, and a last line. That is the summary, or
``{"error": <problem>}`` if a streamed statement fails after the status line has been sent.
A JSON document has no place for such an error, so it is left unfinished: no parser takes some of
the rows for all.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from math import isfinite
from types import NoneType
from typing import TYPE_CHECKING, Any, Final, Protocol

import msgspec
import orjson
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from cluster_core.common.hlc import format_timestamp
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.cypher.values import Datum, Element, Node, Path, Relationship
from cluster_core.graph.model.float_lists import is_float_list
from cluster_core.graph.model.values import value_to_json
from kotoba_server.gateway.parsing.requests import JSON, NDJSON, while_connected
from kotoba_server.gateway.problems import ClientGone, HttpResponse
from kotoba_server.gateway.rendering.errors import error_response
from kotoba_server.gateway.rendering.large_bodies import break_off, send_slices
from kotoba_server.gateway.rendering.nested_json import (
    check_size,
    json_list,
    json_map,
    separated,
    write_nested,
)
from kotoba_server.gateway.rendering.responses import NO_STORE, entity_json, session_header
from kotoba_server.gateway.rendering.row_chunks import (
    CHUNKED_ROWS_MIN,
    Column,
    row_chunks,
    scalar_columns,
)

if TYPE_CHECKING:
    from cluster_core.cypher.statements import CypherResult

__all__ = [
    "Encoder",
    "JsonEncoder",
    "NdjsonEncoder",
    "StreamedResponse",
    "complete_response",
    "summary_json",
    "write_rows",
]

_PLAIN: Final = frozenset((str, int, bool, NoneType))
_SHORT: Final = 16
"""A list of at most this many plain values, like most, is written in one call."""


class Encoder(Protocol):
    """Encodes the parts of one result in a format that can be streamed."""

    media_type: bytes
    has_error_form: bool
    """True if its readers expect an error at the end. Otherwise the response is broken off."""

    async def encode(self, part: CypherResult) -> bytes:
        """Encode the next part. The last one, which has no ``rest``, ends the response."""
        ...

    def encode_error(self, problem: bytes) -> bytes:
        """End the response with a problem document."""
        ...


class JsonEncoder:
    """Writes one document with the columns, the rows and the summary."""

    media_type = JSON
    has_error_form = False

    def __init__(self, time_slice: TimeSlice, bytes_max: int) -> None:
        self._time_slice = time_slice
        self._bytes_max = bytes_max
        self._is_first = True

    async def encode(self, part: CypherResult) -> bytes:
        out = bytearray()
        for _ in self._write(part, out):
            await self._time_slice.yield_now()
        self._is_first = False
        return bytes(out)

    def encode_error(self, problem: bytes) -> bytes:
        return b'\n{"error":%b}\n' % problem

    def _write(self, part: CypherResult, out: bytearray) -> Iterator[None]:
        if self._is_first:
            out += b'{"columns":%b,"rows":[' % orjson.dumps(part.columns)
        elif part.rows:
            out += b","
        yield from write_rows(part.rows, out, b",", self._bytes_max)
        if part.rest is None:
            out += b"]," + summary_json(part).removeprefix(b"{")


class NdjsonEncoder(JsonEncoder):
    """Writes a line for the columns, for each row, and for the summary or the error."""

    media_type = NDJSON
    has_error_form = True

    def encode_error(self, problem: bytes) -> bytes:
        return b'{"error":%b}\n' % problem

    def _write(self, part: CypherResult, out: bytearray) -> Iterator[None]:
        if self._is_first:
            out += b'{"columns":%b}\n' % orjson.dumps(part.columns)
        if part.rows:
            yield from write_rows(part.rows, out, b"\n", self._bytes_max)
            out += b"\n"
        if part.rest is None:
            out += summary_json(part) + b"\n"


def complete_response(result: CypherResult, media_type: bytes, body: bytes) -> HttpResponse:
    headers = [
        (b"content-type", media_type),
        (b"content-length", b"%d" % len(body)),
        NO_STORE,
        session_header(result.session),
    ]
    return HttpResponse(200, headers, body)


class StreamedResponse(Response):
    """Sends a result that has more parts, no faster than the client reads it.

    ``authorize`` is called before each further part. Afterwards ``status_code`` is that of the
    error that ended the response, if there was one.
    """

    def __init__(
        self,
        first: CypherResult,
        time_slice: TimeSlice,
        encoder: Encoder,
        authorize: Callable[[], None],
    ) -> None:
        super().__init__()
        media_type = (b"content-type", encoder.media_type)
        self.raw_headers = [media_type, NO_STORE, session_header(first.session)]
        self._part = first
        self._time_slice = time_slice
        self._encoder = encoder
        self._authorize = authorize
        self.held = ExitStack()
        """Resources of the request, which are released when the statement ends. They see its
        error, so that a transaction is rolled back.
        """

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_complete = True
        try:
            with self.held:
                self.held.callback(self._close)
                headers = self.raw_headers
                await send({"type": "http.response.start", "status": 200, "headers": headers})
                last = await while_connected(receive, self._send_parts(send))
        except ClientGone:
            return
        except Exception as exception:
            self.status_code, _, problem = error_response(exception, scope)
            last, is_complete = self._encoder.encode_error(problem), self._encoder.has_error_form
        await send_slices(send, last)
        if is_complete:
            await send({"type": "http.response.body", "body": b""})
        else:
            break_off(scope)

    async def _send_parts(self, send: Send) -> bytes:
        """Send all parts but the last, and return the encoding of that."""
        while self._part.rest is not None:
            await send_slices(send, await self._encoder.encode(self._part))
            await self._time_slice.yield_now()
            self._authorize()
            part = await self._part.rest.next()
            notifications = part.notifications_after(self._part.notifications)
            self._part = msgspec.structs.replace(part, notifications=notifications)
        return await self._encoder.encode(self._part)

    def _close(self) -> None:
        if self._part.rest is not None:
            self._part.rest.close()


def write_rows(
    rows: Sequence[Sequence[Datum]], out: bytearray, separator: bytes, bytes_max: int
) -> Iterator[None]:
    """Append ``rows`` to ``out``, yielding after each time slice. Raises TooLarge."""
    if len(rows) < CHUNKED_ROWS_MIN:
        return write_nested(separated(rows, out, separator), out, _write, bytes_max)
    return _chunks(rows, out, separator, bytes_max)


def _chunks(
    rows: Sequence[Sequence[Datum]], out: bytearray, separator: bytes, bytes_max: int
) -> Iterator[None]:
    for number, chunk in enumerate(row_chunks(rows)):
        if number:
            check_size(len(out), bytes_max)
            yield
            out += separator
        columns = scalar_columns(chunk)
        if columns is None or not all(map(_is_finite, columns)):
            yield from write_nested(separated(chunk, out, separator), out, _write, bytes_max)
        else:
            out += _scalar_rows(chunk, separator)


def _scalar_rows(chunk: Sequence[Sequence[Datum]], separator: bytes) -> bytes:
    encoded = orjson.dumps(chunk)[1:-1]
    if separator == b",":
        return encoded
    if encoded.count(b"],[") == len(chunk) - 1:  # otherwise a string contains these characters
        return encoded.replace(b"],[", b"]%b[" % separator)
    return separator.join(map(orjson.dumps, chunk))


def _is_finite(column: Column) -> bool:
    """Return False if the column has NaN or an infinity, which orjson would write as null."""
    if float not in column.types:
        return True
    is_mixed = len(column.types) > 1
    floats = filter(float.__instancecheck__, column.values) if is_mixed else column.values
    return all(map(isfinite, floats))


def summary_json(result: CypherResult) -> bytes:
    """Encode all fields of a response but its columns and rows."""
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
    if result.system_updates:
        document["statistics"]["system_updates"] = result.system_updates
    if result.plan is not None:
        document["plan"] = orjson.Fragment(msgspec.json.encode(result.plan))
    if result.notifications:
        document["notifications"] = orjson.Fragment(msgspec.json.encode(result.notifications))
    return orjson.dumps(document)


def _write(value: Datum, out: bytearray) -> Iterator[Datum] | None:
    kind = type(value)
    if kind is list and _is_written_at_once(value):
        out += orjson.dumps(value)
        return None
    if kind is list:
        return json_list(value, out)
    if kind is dict:
        return _map(value, out)
    if kind is Path:
        return _path(value, out)
    if kind is Node or kind is Relationship:
        out += b'{"/":{"%b":%b}}' % (b"node" if kind is Node else b"edge", _entity(value))
    else:
        out += orjson.dumps(value_to_json(value))
    return None


def _is_written_at_once(items: list[Datum]) -> bool:
    if len(items) <= _SHORT:
        return _PLAIN.issuperset(map(type, items))
    return is_float_list(items) and isfinite(sum(items))


def _map(entries: dict[str, Datum], out: bytearray) -> Iterator[Datum]:
    looks_typed = len(entries) == 1 and "/" in entries
    out += b'{"/":{"map":' if looks_typed else b""
    yield from json_map(entries, out)
    out += b"}}" if looks_typed else b""


def _path(path: Path, out: bytearray) -> Iterator[Datum]:
    out += b'{"/":{"path":{"nodes":'
    yield from json_list((orjson.Fragment(_entity(node)) for node in path.nodes), out)
    out += b',"edges":'
    yield from json_list((orjson.Fragment(_entity(edge)) for edge in path.relationships), out)
    out += b"}}}"


def _entity(element: Element) -> bytes:
    assert element.record is not None
    return orjson.dumps(entity_json(element.record))
