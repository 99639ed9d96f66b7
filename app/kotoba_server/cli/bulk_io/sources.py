"""Input files of the importer, and their rows in reproducible chunks.

Memory is bounded by the longest row. An unreadable row becomes a :class:`BadRow`, and reading
continues.
"""

from __future__ import annotations

import asyncio
import io
from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Final, Literal

import orjson

from cluster_core.csv_input.errors import Unreadable
from kotoba_server.cli.bulk_io.columns import Column
from kotoba_server.cli.bulk_io.formats import module_of
from kotoba_server.cli.bulk_io.formats.content import (
    BadSource,
    Batch,
    Cells,
    Content,
    Documents,
    Table,
)
from kotoba_server.cli.bulk_io.headers import columns_of
from kotoba_server.cli.bulk_io.read_options import ReadOptions
from kotoba_server.cli.bulk_io.row_builders import DocumentRows, TableRows
from kotoba_server.cli.bulk_io.rows import Row, Rows

__all__ = ["BadSource", "Kind", "Reading", "Source"]

Kind = Literal["nodes", "edges"]

_BUFFER_BYTES: Final = 16 << 10
_PIECE_BYTES: Final = 1 << 20
"""Bytes hashed at a time, about a millisecond of work."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """An input file and its read options.

    ``labels`` apply to every node, or to every edge without its own. ``columns`` override the
    header.
    """

    path: Path
    kind: Kind
    format: str
    """A key of ``formats.FORMATS``."""
    part: str | None = None
    """The sheet of a workbook, or the array of a JSON object."""
    labels: tuple[str, ...] = ()
    header: str | None = None
    """The header of a CSV file that has none."""
    columns: Mapping[str, str] = field(default_factory=dict)
    delimiter: str = ","
    detects_delimiter: bool = False
    """If true, ``delimiter`` is only what the file's name suggests."""
    list_delimiter: str = ";"
    options: ReadOptions = field(default_factory=ReadOptions)
    empty_is_null: bool = False
    """If true, an empty field removes the property from an existing entity."""
    implied: Mapping[str, Column] = field(default_factory=dict)
    """Planned columns, by position (``#1``) or JSON key. They override ``columns``."""
    id_space: str | None = None
    """The ID space of a node file whose id column planning found."""
    notes: tuple[str, ...] = ()
    """Detected settings, as phrases for the user."""
    hints: tuple[str, ...] = ()
    """Options that the user may have wanted."""

    @property
    def size(self) -> int:
        return self.path.stat().st_size

    @property
    def stamp(self) -> tuple[int, int, int]:
        """A value that changes when the file is written or replaced."""
        found = self.path.stat()
        return found.st_ino, found.st_size, found.st_mtime_ns

    async def identity(self, advanced: Callable[[int], None], size: int | None = None) -> bytes:
        """Hash the file and its options, calling ``advanced`` with the size of each piece.

        The whole file is read, because an edit may keep its length. Hashing takes a hundredth of
        the time of parsing (500 MB/s against 3 to 6), so it hardly delays a resumed import. With
        ``size``, the result is the identity that the file had when it ended there.
        """
        options = (
            self.kind,
            self.format,
            list(self.labels),
            self.header,
            sorted(self.columns.items()),
            self.delimiter,
            self.list_delimiter,
        )
        hashing = sha256(orjson.dumps(options))
        hashing.update(b"" if self.part is None else orjson.dumps(self.part))
        hashing.update(orjson.dumps(given) if (given := self.options.given()) else b"")
        with self.path.open("rb") as stream:
            end = self.size if size is None else size
            while piece := stream.read(min(_PIECE_BYTES, end - stream.tell())):
                hashing.update(piece)
                advanced(len(piece))
                await asyncio.sleep(0)  # Lets Ctrl-C through between pieces.
        return hashing.digest()

    def rows(self) -> Reading:
        """Open the file and read its rows from the beginning."""
        return Reading(self)

    @contextmanager
    def content(self) -> Iterator[Content]:
        """Open the file as its format reads it, before any conversion. Raises BadSource."""
        try:
            with self.path.open("rb", _BUFFER_BYTES) as raw:
                yield module_of(self.format).read(self, raw)
        except Unreadable as error:
            raise BadSource(f"{self.path}: {error}") from None

    def holds_both(self) -> bool:
        """Return whether the file has nodes as well as edges. Raises BadSource."""
        test = getattr(module_of(self.format), "holds_both", None)
        try:
            with self.path.open("rb") as raw:
                return test is not None and bool(test(self, raw))
        except Unreadable as error:
            raise BadSource(f"{self.path}: {error}") from None

    def check_header(self) -> None:
        """Raise BadSource if reading would fail at the start of the file."""
        with closing(self.rows()) as reading:
            next(iter(reading), None)


class Reading:
    """An iterator over the rows of a source that tracks its position."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._raw = io.BufferedReader(io.FileIO(source.path), _BUFFER_BYTES)
        self._batches = self._read()

    def __iter__(self) -> Iterator[Row]:
        return (row for rows, _ in self._batches for row in rows)

    def chunks(self, rows_max: int, bytes_max: int) -> Iterator[list[Rows]]:
        """Yield chunks that end with the row that reaches a bound.

        They are the same in every attempt, regardless of buffering. Skipped rows count, so a chunk
        may be empty.
        """
        chunk: list[Rows] = []
        room, full_at = rows_max, bytes_max
        for rows, ends in self._batches:
            begin = 0
            while begin < len(ends):
                end = min(begin + room, bisect_left(ends, full_at, begin) + 1, len(ends))
                if rows:
                    _extend(chunk, rows[begin:end])
                room, begin = room - (end - begin), end
                if not room or ends[end - 1] >= full_at:
                    yield chunk
                    chunk, room, full_at = [], rows_max, ends[end - 1] + bytes_max
        if chunk:
            yield chunk

    def close(self) -> None:
        self._raw.close()

    @property
    def position(self) -> int:
        """The approximate offset in the file, in compressed bytes if it is compressed."""
        return self._raw.tell()

    def _read(self) -> Iterator[Batch]:
        try:
            yield from self._converted(module_of(self._source.format).read(self._source, self._raw))
        except Unreadable as error:
            raise BadSource(f"{self._source.path}: {error}") from None

    def _converted(self, content: Content) -> Iterator[Batch]:
        source = self._source
        if isinstance(content, Table):
            table = TableRows(source, columns_of(source, content), is_text=content.is_text)
            for batch in content.batches:
                yield Batch(table.rows(batch), batch.ends) if isinstance(batch, Cells) else batch
        elif isinstance(content, Documents):
            build = DocumentRows(source)
            for line, value, end in content.documents:
                yield Batch([build.row(line, value)], [end])
        else:
            yield from content.batches


def _extend(chunk: list[Rows], more: Rows) -> None:
    if chunk and isinstance(last := chunk[-1], list) and isinstance(more, list):
        last += more
    else:
        chunk.append(more)
