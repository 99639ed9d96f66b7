"""Arrow IPC files (Feather version 2) and streams. Memory holds one record batch."""

import re
from collections.abc import Iterator
from typing import Any, Final

import pyarrow as pa

from cluster_core.files.unpacking import Stream
from kotoba_server.importer.formats.arrow.tables import (
    BATCH_ROWS,
    require_plausible,
    table_of,
    translated_errors,
)
from kotoba_server.importer.formats.arrow.values import expanded_bytes
from kotoba_server.importer.formats.typed_cells import require_no_gzip
from kotoba_server.importer.model.content import Table
from kotoba_server.importer.model.sources import Source

__all__ = ["read"]

_CODECS: Final = {b"\x28\xb5\x2f\xfd": "zstd", b"\x04\x22\x4d\x18": "lz4"}
_FRAME: Final = re.compile(b"|".join(map(re.escape, _CODECS)))
_PIECE_BYTES: Final = 8 << 20
_FRAME_HEAD_BYTES: Final = 1 << 17


def read(source: Source, raw: Stream) -> Table:
    require_no_gzip(raw, "Arrow")
    with translated_errors("Arrow"):
        require_plausible(source, _compressed_content_bytes(raw))
        schema, batches = _opened(raw)
        return table_of(source, schema, _slices(source, batches), lambda: _count(source))


def _opened(raw: Stream) -> tuple[Any, Iterator[Any]]:
    options = pa.ipc.IpcReadOptions(use_threads=False)
    raw.seek(0)
    if raw.peek(6).startswith(b"ARROW1"):
        file = pa.ipc.open_file(raw, options=options)
        return file.schema, map(file.get_batch, range(file.num_record_batches))
    stream = pa.ipc.open_stream(raw, options=options)
    return stream.schema, iter(stream)


def _count(source: Source) -> int:
    with source.path.open("rb") as raw:
        return sum(batch.num_rows for batch in _opened(raw)[1])


def _slices(source: Source, batches: Iterator[Any]) -> Iterator[Any]:
    with translated_errors("Arrow"):
        for batch in batches:
            batch.validate(full=True)  # pyarrow otherwise trusts the offsets in the file.
            require_plausible(source, sum(map(expanded_bytes, batch.columns)))
            for begin in range(0, batch.num_rows, BATCH_ROWS):
                yield batch.slice(begin, BATCH_ROWS)


def _compressed_content_bytes(raw: Stream) -> int:
    """Sum the unpacked sizes of the compressed buffers, which pyarrow allocates unchecked.

    Such a buffer is aligned to 8 bytes, and consists of its unpacked size and a zstd or LZ4 frame.
    """
    total, before = 0, bytes(8)
    while piece := raw.read(_PIECE_BYTES):
        piece = before + piece
        for found in _FRAME.finditer(piece, 8):
            begin = found.start()
            if not begin % 8 and _is_frame(piece[begin : begin + _FRAME_HEAD_BYTES]):
                total += int.from_bytes(piece[begin - 8 : begin], "little")
        before = piece[-8:]
    return total


def _is_frame(head: bytes) -> bool:
    try:
        return bool(pa.CompressedInputStream(pa.BufferReader(head), _CODECS[head[:4]]).read(1))
    except OSError:
        return False
