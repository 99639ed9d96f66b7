"""Parquet files, read in batches through a small buffer for each column."""

from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.parquet as pq

from cluster_core.files.unpacking import Stream
from kotoba_server.importer.formats.arrow.tables import (
    BATCH_ROWS,
    require_plausible,
    table_of,
    translated_errors,
)
from kotoba_server.importer.formats.arrow.values import expanded_bytes, is_exact_text
from kotoba_server.importer.formats.typed_cells import require_no_gzip
from kotoba_server.importer.model.content import Table
from kotoba_server.importer.model.sources import Source

__all__ = ["read", "row_count"]

_BUFFER_BYTES: Final = 64 << 10
_BATCH_BYTES: Final = 4 << 20
_VALUE_BYTES: Final = 4
"""The least memory of a decoded value, however well runs of it compress."""


def read(source: Source, raw: Stream) -> Table:
    require_no_gzip(raw, "Parquet")
    with translated_errors("Parquet"):
        metadata = pq.read_metadata(raw)
        if pa.__version__.startswith("25."):
            metadata = _without_fixed_sizes(metadata)
        content_bytes = sum(
            max(chunk.total_uncompressed_size, _VALUE_BYTES * chunk.num_values)
            for chunk in _chunks(metadata)
        )
        require_plausible(source, content_bytes)
        file = pq.ParquetFile(
            raw,
            metadata=metadata,
            read_dictionary=list({c.path_in_schema for c in _chunks(metadata) if _repeats(c)}),
            buffer_size=_BUFFER_BYTES,
            pre_buffer=False,
            coerce_int96_timestamp_unit="us",  # Nanoseconds overflow after the year 2262.
            page_checksum_verification=True,
        )
        batch_rows = _BATCH_BYTES * metadata.num_rows // max(content_bytes, 1)
        batches = _batches(source, file, min(max(batch_rows, 1), BATCH_ROWS))
        return table_of(source, _schema_of(file), batches, lambda: metadata.num_rows)


def row_count(path: Path) -> int:
    """Return the number of rows, or 0 for a file that :func:`read` will refuse."""
    try:
        with path.open("rb") as raw:
            return int(pq.read_metadata(raw).num_rows)
    except pa.ArrowException, OSError, UnicodeDecodeError:
        return 0


def _schema_of(file: Any) -> Any:
    """Restore the client's extension type, which a column loses if it is read as a dictionary."""
    schema = file.schema_arrow
    for place, declared in enumerate(file.metadata.schema.to_arrow_schema()):
        if is_exact_text(declared.type) and pa.types.is_dictionary(schema.field(place).type):
            schema = schema.set(place, declared.with_type(pa.dictionary(pa.int32(), declared.type)))
    return schema


def _without_fixed_sizes(metadata: Any) -> Any:
    """Declare lists of a fixed size as plain lists. pyarrow 25 cannot read one that is null.

    Only the Arrow schema in the footer knows the size, and pyarrow cannot edit a footer.
    """
    stored = (metadata.metadata or {}).get(b"ARROW:schema")
    if stored is None:
        return metadata
    declared = schema = metadata.schema.to_arrow_schema()
    for place, field in enumerate(declared):
        if pa.types.is_fixed_size_list(field.type):
            schema = schema.set(place, field.with_type(pa.list_(field.type.value_field)))
    if schema is declared:
        return metadata
    metadata.write_metadata_file(written := pa.BufferOutputStream())
    footer = written.getvalue().to_pybytes()[4:-8]
    footer = footer.replace(_thrift_string(stored), _thrift_string(b64encode(schema.serialize())))
    file = b"PAR1" + footer + len(footer).to_bytes(4, "little") + b"PAR1"
    return pq.read_metadata(pa.BufferReader(file))


def _thrift_string(text: bytes) -> bytes:
    """Prefix the length as a varint."""
    length, prefix = len(text), bytearray()
    while length >= 0x80:
        prefix.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes((*prefix, length)) + text


def _chunks(metadata: Any) -> Iterator[Any]:
    for number in range(metadata.num_row_groups):
        yield from map(metadata.row_group(number).column, range(metadata.num_columns))


def _repeats(chunk: Any) -> bool:
    """Recognize a few strings that repeat. Decoded, a batch of them might be huge."""
    if chunk.physical_type != "BYTE_ARRAY" or not chunk.has_dictionary_page:
        return False
    if "." in chunk.path_in_schema:  # pyarrow cannot read nested dictionaries in batches.
        return False
    dictionary_bytes = chunk.data_page_offset - chunk.dictionary_page_offset
    return bool(chunk.total_compressed_size - dictionary_bytes < chunk.num_values)


def _batches(source: Source, file: Any, batch_rows: int) -> Iterator[Any]:
    with translated_errors("Parquet"):
        for group in range(file.num_row_groups):
            batches = file.iter_batches(batch_rows, row_groups=[group], use_threads=False)
            for number, batch in enumerate(batches):
                if group == number == 0:  # The metadata does not show how far dictionaries expand.
                    row_bytes = sum(map(expanded_bytes, batch.columns)) / max(batch.num_rows, 1)
                    require_plausible(source, row_bytes * file.metadata.num_rows)
                yield batch
