"""Parquet writer that combines small record batches into row groups of bounded size."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, BinaryIO, Final

import pyarrow as pa
import pyarrow.parquet as pq

__all__ = ["write_parquet"]

_ROW_GROUP_BYTES: Final = 16 << 20


def write_parquet(stream: BinaryIO, schema: Any, batches: Iterable[Any]) -> None:
    """Write the batches. The stream need not be seekable."""
    with pq.ParquetWriter(stream, schema, compression="zstd") as writer:
        group, size = [], 0
        for batch in batches:
            group.append(batch)
            size += batch.get_total_buffer_size()
            if size >= _ROW_GROUP_BYTES:
                writer.write_table(pa.Table.from_batches(group, schema))
                group, size = [], 0
        if group:
            writer.write_table(pa.Table.from_batches(group, schema))
