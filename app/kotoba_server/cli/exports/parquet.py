"""Parquet writer that combines small record batches into row groups of bounded size."""

import io
from collections.abc import Iterable, Iterator
from typing import Any, BinaryIO, Final

import pyarrow as pa
import pyarrow.parquet as pq

__all__ = ["write_parquet"]

_ROW_GROUP_BYTES: Final = 16 << 20


class _DiscardingStream(io.RawIOBase):
    """Passes writes on to a stream until ``discards`` is set."""

    def __init__(self, stream: BinaryIO) -> None:
        self.discards = False
        self._stream = stream

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        return len(data) if self.discards else self._stream.write(data)


def write_parquet(stream: BinaryIO, schema: Any, batches: Iterable[Any]) -> None:
    """Write the batches. The stream need not be seekable.

    After an error it gets no footer, so that no reader takes a part for the whole.
    """
    sink = _DiscardingStream(stream)
    with pq.ParquetWriter(sink, schema, compression="zstd") as writer:
        try:
            for group in _row_groups(batches):
                writer.write_table(pa.Table.from_batches(group, schema))
        except BaseException:
            sink.discards = True
            raise


def _row_groups(batches: Iterable[Any]) -> Iterator[list[Any]]:
    group, size = [], 0
    for batch in batches:
        group.append(batch)
        size += batch.get_total_buffer_size()
        if size >= _ROW_GROUP_BYTES:
            yield group
            group, size = [], 0
    if group:
        yield group
