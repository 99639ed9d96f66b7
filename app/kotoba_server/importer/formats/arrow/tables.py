"""Arrow record batches as an import table: the part that Parquet and Arrow IPC share.

The line of a row is its number, counted from 1.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

import pyarrow as pa

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.arrow.values import Converter, converter, expanded_bytes
from kotoba_server.importer.formats.typed_cells import for_column, with_failures
from kotoba_server.importer.model.columns import PANDAS_INDEX, BadValue, Column
from kotoba_server.importer.model.content import Batch, Cells, Table
from kotoba_server.importer.model.headers import column_of, position_key
from kotoba_server.importer.model.sources import Source

__all__ = ["BATCH_ROWS", "require_plausible", "table_of", "translated_errors"]

BATCH_ROWS: Final = 2_048
_RATIO_MAX: Final = 1_000
"""Columnar encodings compress far better than gzip does."""
_ANY_RATIO_BYTES: Final = 256 << 20


class _Field(NamedTuple):
    name: str
    column: Column
    place: int | range
    """The position in a record batch, or the values of an index that is not stored."""
    convert: Converter | None
    """None for an ignored column."""


@contextmanager
def translated_errors(what: str) -> Iterator[None]:
    """Raise pyarrow's errors as Unreadable."""
    try:
        yield
    except (pa.ArrowException, OSError, UnicodeDecodeError) as error:
        why = " ".join(str(error).split())[:200]
        raise Unreadable(f"not a complete, valid {what} file: {why}") from None


def require_plausible(source: Source, content_bytes: float) -> None:
    """Refuse a decompression bomb."""
    if content_bytes > max(_ANY_RATIO_BYTES, _RATIO_MAX * source.size):
        raise Unreadable(
            f"it unpacks to about {int(content_bytes) >> 20:,} MiB, more than {_RATIO_MAX:,} times "
            "its size; if that is intended, write it without compression and dictionaries"
        )


def table_of(source: Source, schema: Any, batches: Iterator[Any], rows: Callable[[], int]) -> Table:
    """Build the table for record batches of ``schema``. ``rows`` counts the rows of all batches."""
    notes: list[str] = []
    fields = [
        _field(source, number, name, values, pa.field(name, pa.int64()))
        for number, (name, values) in enumerate(_range_indexes(schema, rows))
    ]
    for place, stored in enumerate(schema):
        name = stored.name
        if (level := PANDAS_INDEX.fullmatch(name)) and name not in source.columns:
            if pa.types.is_integer(stored.type):
                notes.append(f"skipped the unnamed pandas index {name}")
                continue
            if level[1] == "0" and "index" not in schema.names:
                name = "index"
                notes.append("the unnamed pandas index is the column 'index'")
        fields.append(_field(source, len(fields), name, place, stored))
    if not fields:
        raise Unreadable("it has no columns")
    return Table([field.name for field in fields], _cells(fields, batches), notes=notes)


def _range_indexes(schema: Any, rows: Callable[[], int]) -> list[tuple[str, range]]:
    """Return the named indexes that pandas stores only in the metadata, as a range."""
    try:
        indexes = [
            (str(index["name"]), range(index["start"], index["stop"], index["step"]))
            for index in (schema.pandas_metadata or {}).get("index_columns", ())
            if isinstance(index, dict) and index["name"] is not None
        ]
    except AttributeError, KeyError, TypeError, ValueError:
        raise Unreadable("its pandas metadata is invalid") from None
    indexes = [(name, values) for name, values in indexes if name not in schema.names]
    for name, values in indexes:
        if len(values) != rows():  # The table was filtered or split after it left pandas.
            raise Unreadable(
                f"the pandas index {name!r} does not match the rows; write the file again after "
                "reset_index()"
            )
    return indexes


def _field(source: Source, number: int, name: str, place: int | range, stored: Any) -> _Field:
    column = column_of(source, name, position_key(number))
    if column.role == "ignore":
        return _Field(name, column, place, None)
    try:
        extension = (stored.metadata or {}).get(b"ARROW:extension:name", b"")
        if extension.startswith(b"pandas."):  # The storage of a period looks like an integer.
            raise BadValue(f"a property cannot hold {extension.decode(errors='replace')}")
        convert = converter(stored.type, is_declared=column.kind is not None)
    except BadValue as error:
        raise Unreadable(f"column {name!r}: {error}; skip it with --map '{name}=:IGNORE'") from None
    return _Field(name, column, place, convert)


def _cells(fields: Sequence[_Field], batches: Iterator[Any]) -> Iterator[Cells | Batch]:
    done = offset = 0
    for batch in batches:
        if not (count := batch.num_rows):
            continue
        failures: dict[int, str] = {}
        columns = [_values(field, batch, done, failures) for field in fields]
        step = 1 + sum(map(expanded_bytes, batch.columns)) // count
        ends = range(offset + step, offset + step * count + 1, step)
        yield from with_failures(Cells(range(done + 1, done + count + 1), columns, ends), failures)
        done, offset = done + count, ends[-1]


def _values(field: _Field, batch: Any, done: int, failures: dict[int, str]) -> list[Any]:
    if field.convert is None:
        return [None] * int(batch.num_rows)
    values: list[Any]
    if isinstance(field.place, range):
        values = list(field.place[done : done + batch.num_rows])
    else:
        values = field.convert(batch.column(field.place))
    if field.column.kind is not None or BadValue in map(type, values):
        for index, value in enumerate(values):
            try:
                if isinstance(value, BadValue):
                    raise value
                values[index] = for_column(field.column, value)
            except BadValue as error:
                failures.setdefault(index, f"{field.name}: {error}")
    return values
