"""CSV and other delimited text."""

from __future__ import annotations

import csv
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cluster_core.csv_input.errors import BadRecord
from cluster_core.csv_input.lines import Lines
from cluster_core.csv_input.records import Records
from cluster_core.csv_input.unpacking import Stream, unpacked
from kotoba_server.cli.bulk_io.formats.content import BadSource, Batch, Cells, Table
from kotoba_server.cli.bulk_io.rows import BadRow

if TYPE_CHECKING:
    from kotoba_server.cli.bulk_io.sources import Source

__all__ = ["read"]

_AHEAD_BYTES: Final = 16 << 10
"""Bytes of lines that are parsed together."""


def read(source: Source, raw: Stream) -> Table:
    lines = Lines(unpacked(raw, refuse_bombs=False))
    records = Records(lines, source.delimiter)
    header = _header(source, records)
    if len(header) == 1 and not source.columns:
        _check_delimiter(source, header[0])
    return Table(header, _batches(lines, records, source.delimiter, len(header)), is_text=True)


def _header(source: Source, records: Records) -> list[str]:
    if source.header is not None:
        return next(csv.reader([source.header], delimiter=source.delimiter))
    try:
        header = records.read()
    except BadRecord as error:
        raise BadSource(f"{source.path} has no header: line 1: {error}") from None
    if header is None:
        raise BadSource(f"{source.path} has no header")
    return header


def _check_delimiter(source: Source, only_column: str) -> None:
    """Detect a wrong delimiter: many spreadsheets write ``.csv`` with semicolons."""
    for other, typed in ((";", "';'"), ("\t", "tab")):
        if other in only_column:
            raise BadSource(
                f"{source.path}: its only column is {only_column[:40]!r}; use --delimiter {typed}"
            )


def _batches(lines: Lines, records: Records, delimiter: str, width: int) -> Iterator[Cells | Batch]:
    singly_until = 1  # the first line may begin with a byte order mark
    while True:
        line = lines.number + 1
        if line > singly_until and (ahead := lines.ahead(_AHEAD_BYTES)):
            if columns := _by_columns(ahead, delimiter, width):
                yield Cells(range(line, line + len(ahead)), columns, lines.passed(ahead))
                continue
            singly_until = line + len(ahead)
        try:
            fields = records.read()
        except BadRecord as error:
            yield Batch([BadRow(line, str(error))], [lines.offset])
            continue
        if fields is None:
            return
        if len(fields) == width:
            yield Cells([line], [(field,) for field in fields], [lines.offset])
        elif fields:
            why = f"has {len(fields)} fields, the header has {width}"
            yield Batch([BadRow(line, why)], [lines.offset])


def _by_columns(lines: list[bytes], delimiter: str, width: int) -> list[tuple[str, ...]] | None:
    """Parse lines together. Returns None unless each is one complete record."""
    try:
        reader = csv.reader(map(bytes.decode, lines), delimiter=delimiter, strict=True)
        columns = list(zip(*reader, strict=True))
    except (csv.Error, ValueError):
        return None
    return columns if len(columns) == width and len(columns[0]) == len(lines) else None
