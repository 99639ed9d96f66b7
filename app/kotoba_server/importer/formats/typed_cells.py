"""Shared steps of the formats whose values have types of their own."""

from collections.abc import Iterator, Mapping
from typing import Any

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream
from kotoba_server.importer.model.columns import VECTOR, BadValue, Column
from kotoba_server.importer.model.content import Batch, Cells
from kotoba_server.importer.model.rows import BadRow

__all__ = ["for_column", "require_no_gzip", "with_failures"]


def require_no_gzip(raw: Stream, what: str) -> None:
    """Refuse gzip around a format that needs random access."""
    if raw.peek(2).startswith(b"\x1f\x8b"):
        raise Unreadable(f"this is {what} inside gzip; unpack it first")


def for_column(column: Column, value: Any) -> Any:
    """Convert a value to text if the column declares a type, which then applies as in CSV."""
    if column.kind in (None, VECTOR) or value is None or isinstance(value, str):
        return value
    if isinstance(value, list):
        if not column.is_list:
            raise BadValue(f"a list is not of type {column.kind}; use {column.kind}[]")
        return [for_column(column, item) for item in value]
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, dict):
        return _text_of_tagged(value)
    is_whole = isinstance(value, float) and value.is_integer() and column.kind != "float"
    return str(int(value) if is_whole else value)


def _text_of_tagged(value: dict[str, Any]) -> Any:
    """Return the text of bytes, a temporal value or a float, and any other object as it is."""
    match value:
        case {"/": dict(inner)} if [type(item) for item in inner.values()] == [str]:
            return next(iter(inner.values()))
    return value


def with_failures(cells: Cells, failures: Mapping[int, str]) -> Iterator[Cells | Batch]:
    """Split ``cells`` around the rows that fail. ``failures`` gives their reasons by index."""
    begin = 0
    for end in [*sorted(failures), len(cells.lines)]:
        if begin < end:
            columns = [column[begin:end] for column in cells.columns]
            yield Cells(cells.lines[begin:end], columns, cells.ends[begin:end])
        if end in failures:
            yield Batch([BadRow(cells.lines[end], failures[end])], [cells.ends[end]])
        begin = end + 1
