"""Parquet datasets: folders of parts, as Spark, Hive, DuckDB and pyarrow write them.

A folder named ``country=Norway`` gives the parts below it a column that they do not store.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream
from kotoba_server.importer.formats.arrow import parquet
from kotoba_server.importer.formats.typed_cells import for_column
from kotoba_server.importer.model.content import Batch, Cells, Table
from kotoba_server.importer.model.headers import column_of, position_key
from kotoba_server.importer.model.rows import BadRow
from kotoba_server.importer.model.sources import Source

__all__ = ["read"]

_NULL: Final = "__HIVE_DEFAULT_PARTITION__"
_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")


def read(source: Source, raw: Stream) -> Table:
    with source.files[0].open("rb") as first:
        table = _part(source, source.files[0], first)
    partitions = _partitions(source, table.header)
    count = len(source.files)
    notes = [f"{count:,} Parquet file{'s' * (count != 1)}", *table.notes]
    if partitions:
        notes.append(f"the names of folders give {', '.join(partitions)}")
    batches = _batches(source, raw, table.header, partitions)
    return Table([*table.header, *partitions], batches, notes=notes)


def _part(source: Source, path: Path, raw: Stream) -> Table:
    try:
        return parquet.read(replace(source, path=path, files=()), raw)
    except Unreadable as error:
        raise Unreadable(f"{path.relative_to(source.path)}: {error}") from None


def _partitions(source: Source, stored: Sequence[str]) -> dict[str, list[Any]]:
    """Return the value of each partition column for each part: all integers, or all text."""
    folders = (path.relative_to(source.path).parent.parts for path in source.files)
    named = [dict(_pair(name) for name in names if "=" in name) for names in folders]
    partitions: dict[str, list[Any]] = {}
    for name in dict.fromkeys(name for pairs in named for name in pairs if name not in stored):
        values: list[Any] = [pairs.get(name) for pairs in named]
        if all(value is None or _INTEGER.fullmatch(value) for value in values):
            values = [value and int(value) for value in values]
        column = column_of(source, name, position_key(len(stored) + len(partitions)))
        partitions[name] = [for_column(column, value) for value in values]
    return partitions


def _pair(folder: str) -> tuple[str, str | None]:
    name, _, value = folder.partition("=")
    return unquote(name), None if value == _NULL else unquote(value)


def _batches(
    source: Source, progress: Stream, header: Sequence[str], partitions: dict[str, list[Any]]
) -> Iterator[Cells | Batch]:
    for path in source.files[1:]:  # Refuse before anything is written.
        with path.open("rb") as raw:
            if (own := _part(source, path, raw).header) != header:
                raise Unreadable(_mismatch(source, header, path, own))
    line = end = done_bytes = 0
    for number, path in enumerate(source.files):
        lines_before, end_before = line, end
        with path.open("rb") as raw:
            for batch in _part(source, path, raw).batches:
                ends = [end_before + own for own in batch.ends]
                progress.seek(done_bytes + raw.tell())
                if isinstance(batch, Cells):
                    lines = [lines_before + own for own in batch.lines]
                    added = [[values[number]] * len(lines) for values in partitions.values()]
                    yield Cells(lines, [*batch.columns, *added], ends)
                else:
                    (failed,) = batch.rows
                    assert isinstance(failed, BadRow)
                    yield Batch([BadRow(lines_before + failed.line, failed.why)], ends)
                line, end = line + len(ends), ends[-1]
        done_bytes += path.stat().st_size


def _mismatch(source: Source, header: Sequence[str], path: Path, own: Sequence[str]) -> str:
    first, other = (part.relative_to(source.path) for part in (source.files[0], path))
    return (
        f"{first} has the columns {', '.join(header[:20])}, but {other} has {', '.join(own[:20])}; "
        "name the files separately"
    )
