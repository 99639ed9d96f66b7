"""Reads an input file through its format, as raw content or as rows in reproducible chunks.

Memory is bounded by the longest row. An unreadable row becomes a :class:`BadRow`, and reading
continues.
"""

import io
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream
from kotoba_server.importer.formats import module_of
from kotoba_server.importer.formats.json.mixed import part_of
from kotoba_server.importer.model.content import (
    Batch,
    Cells,
    Content,
    Documents,
    Table,
)
from kotoba_server.importer.model.headers import columns_of
from kotoba_server.importer.model.row_builders import DocumentRows, TableRows, checked_for_nesting
from kotoba_server.importer.model.rows import Row, Rows
from kotoba_server.importer.model.sources import BadSource, Source

__all__ = ["Reading", "check_header", "content_of", "holds_both"]

_BUFFER_BYTES: Final = 16 << 10


@contextmanager
def content_of(source: Source) -> Iterator[Content]:
    """Open the file as its format reads it, before any conversion. Raises BadSource."""
    with _naming(source), _opened(source) as raw:
        yield _content(source, raw)


def holds_both(source: Source) -> bool:
    """Return whether the file has nodes as well as edges. Raises BadSource."""
    test = getattr(module_of(source), "holds_both", None)
    with _naming(source), _opened(source) as raw:
        return test is not None and bool(test(source, raw))


def check_header(source: Source) -> None:
    """Raise BadSource if reading would fail at the start of the file."""
    with closing(Reading(source)) as reading:
        next(iter(reading), None)


def _content(source: Source, raw: Stream) -> Content:
    content: Content = module_of(source).read(source, raw)
    if source.mixed is not None and isinstance(content, Documents):
        return part_of(source, source.mixed, content)
    return content


def _opened(source: Source) -> Stream:
    """Open the file. For a folder, the stream is empty and only holds the position."""
    return io.BufferedReader(
        io.BytesIO() if source.files else io.FileIO(source.path), _BUFFER_BYTES
    )


@contextmanager
def _naming(source: Source) -> Iterator[None]:
    """Add the file's name to a format's error."""
    try:
        yield
    except Unreadable as error:
        raise BadSource(f"{source.path}: {error}") from None


class Reading:
    """An iterator over the rows of a source that tracks its position."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._raw = _opened(source)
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
            if rows and not ends:
                _extend(chunk, rows)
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
        with _naming(self._source):
            yield from self._converted(_content(self._source, self._raw))

    def _converted(self, content: Content) -> Iterator[Batch]:
        source = self._source
        if isinstance(content, Table):
            table = TableRows(source, columns_of(source, content), is_text=content.is_text)
            for batch in content.batches:
                yield Batch(table.rows(batch), batch.ends) if isinstance(batch, Cells) else batch
        elif isinstance(content, Documents):
            build = DocumentRows(source)
            for line, value, end in content.documents:
                yield Batch([checked_for_nesting(source, build.row(line, value))], [end])
        else:
            for rows, ends in content.batches:
                yield Batch([checked_for_nesting(source, row) for row in rows], ends)


def _extend(chunk: list[Rows], more: Rows) -> None:
    if chunk and isinstance(last := chunk[-1], list) and isinstance(more, list):
        last += more
    else:
        chunk.append(more)
