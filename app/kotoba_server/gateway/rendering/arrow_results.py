"""Cypher result serialization as an Arrow IPC stream.

The schema precedes the rows, so it is inferred from the first part of the result. The last record
batch is empty; its metadata has the ``summary``, or the ``error`` that ended the statement.

Rows are converted by the client library's mapping, in a thread. Values other than scalars reach it
by way of their JSON form, as they do in a client.
"""

import asyncio
import io
import struct
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import orjson

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import InvalidRequest
from kotoba_server.gateway.parsing.requests import ARROW
from kotoba_server.gateway.rendering.cypher_results import summary_json, write_rows
from kotoba_server.gateway.rendering.nested_json import check_size
from kotoba_server.gateway.rendering.row_chunks import row_chunks, scalar_columns

if TYPE_CHECKING:
    from cluster_core.cypher.statements import CypherResult
    from kotoba_server.arrow_batches import BatchSchema

__all__ = ["ArrowEncoder"]

_THREAD: Final = ThreadPoolExecutor(1, "arrow")
"""One thread, because more would only take the GIL from the event loop more often."""
_BATCH_ROWS: Final = 16_384
"""Bounds the time for which one call of pyarrow holds the GIL."""
_CONTINUATION: Final = 0xFFFFFFFF
"""Begins each message of a stream."""


class ArrowEncoder:
    """Writes each part of a result as record batches."""

    media_type = ARROW
    has_error_form = True

    def __init__(self, time_slice: TimeSlice, bytes_max: int) -> None:
        self._time_slice = time_slice
        self._bytes_max = bytes_max
        self._stream: _Stream | None = None

    async def encode(self, part: CypherResult) -> bytes:
        chunks: list[Any] = []
        size = 0
        for chunk in row_chunks(part.rows):
            if scalar_columns(chunk) is None:
                out = bytearray(b"[")
                for _ in write_rows(chunk, out, b",", self._bytes_max):
                    await self._time_slice.yield_now()
                check_size(size := size + len(out), self._bytes_max)
                chunks.append(out + b"]")
            else:
                chunks.append(chunk)
            await self._time_slice.yield_now()
        summary = summary_json(part) if part.rest is None else None
        work = partial(self._convert, list(part.columns), chunks, summary)
        return await asyncio.get_running_loop().run_in_executor(_THREAD, work)

    def encode_error(self, problem: bytes) -> bytes:
        """End with an incomplete message, because readers take a mere end of input for success."""
        announced = b"" if self._stream is None else self._stream.annotate("error", problem)
        return announced + struct.pack("<II", _CONTINUATION, len(problem) + 1) + problem

    def _convert(self, columns: list[str], chunks: list[Any], summary: bytes | None) -> bytes:
        """Runs in the thread, and so does the first import of pyarrow."""
        from kotoba_client.cypher import row_from_json
        from kotoba_server.arrow_batches import BatchSchema

        rows: list[list[Any]] = []
        for chunk in chunks:
            rows += map(row_from_json, orjson.loads(chunk)) if type(chunk) is bytearray else chunk
        batches = [rows[start : start + _BATCH_ROWS] for start in range(0, len(rows), _BATCH_ROWS)]
        if self._stream is None:
            schema = BatchSchema(columns)
            for batch in batches:
                schema.observe(batch)
            schema.allow_unseen_rows()
            self._stream = _Stream(schema)
        for batch in batches:
            self._stream.write(batch)
            check_size(self._stream.pending_bytes, self._bytes_max)
        return self._stream.take() if summary is None else self._stream.finish(summary)


class _Stream:
    """An IPC stream with a fixed schema, whose bytes are taken as they are written."""

    def __init__(self, schema: BatchSchema) -> None:
        import pyarrow as pa

        self._schema = schema
        self._empty = schema.batch([])
        self._out = io.BytesIO()
        self._writer = pa.ipc.new_stream(self._out, self._empty.schema)

    @property
    def pending_bytes(self) -> int:
        return self._out.tell()

    def write(self, rows: list[list[Any]]) -> None:
        """Raises InvalidRequest if a value does not fit the schema."""
        batch = self._schema.batch(rows)
        for declared, needed in zip(self._empty.schema, batch.schema, strict=True):
            if declared != needed:
                raise InvalidRequest(
                    f"The first rows gave column `{declared.name}` the Arrow type {declared.type}, "
                    f"but a later row needs {needed.type}. Convert the column, for example with "
                    "toFloat() or toString(), or request NDJSON"
                )
        self._writer.write_batch(batch)

    def annotate(self, key: str, document: bytes) -> bytes:
        """Write an empty batch with metadata, and take the bytes."""
        self._writer.write_batch(self._empty, custom_metadata={key: document})
        return self.take()

    def finish(self, summary: bytes) -> bytes:
        last = self.annotate("summary", summary)
        self._writer.close()
        return last + self.take()

    def take(self) -> bytes:
        taken = self._out.getvalue()
        self._out.seek(0)
        self._out.truncate()
        return taken
