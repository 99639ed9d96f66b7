"""The files of ``LOAD CSV``: opens what the operator allows, and streams its rows in chunks.

Each open file has a thread, so a slow disk or host delays neither the event loop nor another
statement. The thread parses one chunk for each request, and never reads ahead of the statement.
"""

import asyncio
import io
import os
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import chain, repeat
from typing import Final, NamedTuple, TypeAlias

from cluster_core.common.config import ImportConfig
from cluster_core.common.ports import HttpGet
from cluster_core.errors import Overloaded
from cluster_core.files.decoding import DecodedText
from cluster_core.files.downloads import Download
from cluster_core.files.errors import BadRecord, Unreadable, Unwritable
from cluster_core.files.export_files import ExportFile
from cluster_core.files.export_folder import ExportFolder
from cluster_core.files.lines import Lines
from cluster_core.files.locations import LocalFile, locate, name_of, open_local
from cluster_core.files.records import CypherRecords
from cluster_core.files.unpacking import (
    BUFFER_BYTES,
    READ_ERRORS,
    Stream,
    unpacked,
)

__all__ = ["CsvChunk", "CsvFiles", "CsvFormat"]

CsvRow: TypeAlias = list[str | None] | dict[str, str | None]

OPEN_FILES_MAX: Final = 64
"""Files that the statements of one database read or write at a time on a server."""
RECORD_BYTES_MAX: Final = 2 << 20
"""Twice the largest entity. The parser holds the interpreter's lock for a whole line."""
FIELDS_MAX: Final = 20_000
"""More columns than a spreadsheet has."""
_CHUNK_ROWS: Final = 1_000
_CHUNK_BYTES: Final = 256 << 10
"""A chunk ends at this estimated size in memory, after a few milliseconds of parsing."""
_FIELD_BYTES: Final = 48
_TEXT_CHARACTERS: Final = 32 << 10


class CsvFormat(NamedTuple):
    delimiter: str
    has_headers: bool


class CsvChunk(NamedTuple):
    """Consecutive rows of a file. There may be none."""

    path: str
    """The absolute path of the file, or its URL without credentials and query."""
    first_number: int
    """The position of the first row among the file's records, from 1 and counting the header."""
    rows: list[CsvRow]
    size_bytes: int


class CsvFiles:
    """The files of one database on one server. Without ``get`` it cannot read URLs."""

    def __init__(self, config: ImportConfig, get: HttpGet | None, subfolder: str = "") -> None:
        """``subfolder`` names its part of the export folder, unless it is the default database."""
        self._exports = ExportFolder.of(config, subfolder)
        self._config = config
        self._get = get
        self._open = 0

    def read(self, url: str, format: CsvFormat) -> AsyncGenerator[CsvChunk]:
        """Yield the rows of a file. The caller must close this.

        Raises Overloaded, or Unreadable after all rows that precede the fault.
        """
        escapes = not self._config.strict_quotes
        return self._chunks(url, lambda source: _ChunkReader(source, name_of(url), format, escapes))

    def read_text(self, url: str) -> AsyncGenerator[str]:
        """Like :meth:`read`, for text that is not split into records."""
        return self._chunks(url, lambda source: _TextReader(source, name_of(url)))

    async def write(self, name: str, chunks: AsyncIterable[str], nonce: str) -> None:
        """Create or replace an export file. Raises Overloaded or Unwritable."""
        file = ExportFile(self._exports, name, nonce)
        with self._thread() as thread:

            async def in_thread(step: Callable[[], None]) -> None:
                try:
                    await asyncio.wrap_future(thread.submit(step))
                except (OSError, UnicodeError) as error:
                    raise Unwritable(str(getattr(error, "strerror", error))) from None

            try:
                await in_thread(file.open)
                async for chunk in chunks:
                    await in_thread(partial(file.write, chunk))
                await in_thread(file.publish)
            finally:
                thread.submit(file.close)

    async def _chunks[T](
        self, url: str, reader_of: Callable[[LocalFile | Download], _Reader[T]]
    ) -> AsyncGenerator[T]:
        with self._thread() as thread:
            reader = reader_of(source := self._source(url))
            try:
                while not reader.has_ended:
                    yield await asyncio.get_running_loop().run_in_executor(
                        thread, reader.next_chunk
                    )
                if reader.failure is not None:
                    raise Unreadable(reader.failure)
            finally:
                if isinstance(source, Download):
                    source.stop()
                thread.submit(reader.close)

    @contextmanager
    def _thread(self) -> Iterator[ThreadPoolExecutor]:
        if self._open >= OPEN_FILES_MAX:
            raise Overloaded(f"LOAD CSV is reading {OPEN_FILES_MAX} files on this server")
        thread = ThreadPoolExecutor(1, "load-csv")
        self._open += 1
        try:
            yield thread
        finally:
            self._open -= 1
            thread.shutdown(wait=False)

    def _source(self, url: str) -> LocalFile | Download:
        file = locate(url, self._config)
        if isinstance(file, LocalFile):
            return file._replace(exports=self._exports)
        if self._get is None:
            raise Unreadable("this embedded server has no HTTP client: pass http_get")
        return Download(file, self._config, self._get)


class _Reader[T](ABC):
    """The blocking side of one open file. All its methods run in the file's thread."""

    def __init__(self, source: LocalFile | Download, name: str) -> None:
        self.has_ended = False
        self.failure: str | None = None
        self._source = source
        self._path = name
        self._file: Stream | None = None
        self._stamp = (0, 0)

    @abstractmethod
    def next_chunk(self) -> T: ...

    def close(self) -> None:
        if self._file is not None:
            self._file.close()

    def _content(self) -> Stream:
        stream: Stream
        if isinstance(self._source, LocalFile):
            file, self._path = open_local(self._source)
            stream = self._file = io.BufferedReader(file, BUFFER_BYTES)
            self._stamp = _stamp_of(stream)
        else:
            stream = io.BufferedReader(self._source, BUFFER_BYTES)
        return unpacked(stream, refuse_bombs=True)

    def _end(self) -> None:
        if self._file is not None and _stamp_of(self._file) != self._stamp:
            raise Unreadable("the file changed while it was read")
        self.has_ended = True


class _TextReader(_Reader[str]):
    _text: DecodedText | None = None

    def next_chunk(self) -> str:
        try:
            self._text = self._text or DecodedText(self._content())
            if not (chunk := self._text.read(_TEXT_CHARACTERS)):
                self._end()
        except (Unreadable, *READ_ERRORS) as error:
            self.has_ended, self.failure, chunk = True, str(error), ""
        return chunk


class _ChunkReader(_Reader[CsvChunk]):
    def __init__(
        self, source: LocalFile | Download, name: str, format: CsvFormat, backslash_escapes: bool
    ) -> None:
        super().__init__(source, name)
        self._format = format
        self._backslash_escapes = backslash_escapes
        self._opened: tuple[Lines, CypherRecords] | None = None
        self._headers: list[str | None] | None = None
        self._number = 0

    def next_chunk(self) -> CsvChunk:
        rows: list[CsvRow] = []
        size = 0
        try:
            lines, records = self._opened = self._opened or self._open()
            while len(rows) < _CHUNK_ROWS and size < _CHUNK_BYTES and not self.has_ended:
                offset = lines.offset
                fields = self._add_record(records, rows)
                size += lines.offset - offset + _FIELD_BYTES * (1 + fields)
        except Unreadable as error:
            self.has_ended, self.failure = True, str(error)
        return CsvChunk(self._path, self._number - len(rows) + 1, rows, size)

    def _open(self) -> tuple[Lines, CypherRecords]:
        lines, delimiter = Lines(self._content(), RECORD_BYTES_MAX), self._format.delimiter
        return lines, CypherRecords(lines, delimiter, backslash_escapes=self._backslash_escapes)

    def _add_record(self, records: CypherRecords, rows: list[CsvRow]) -> int:
        """Add a record, unless it is blank or the header, and return its number of fields."""
        try:
            fields = records.values()
        except BadRecord as error:
            raise Unreadable(f"line {records.line}: {error}") from None
        if not fields:
            if fields is None:
                self._end()
            return 0
        if len(fields) > FIELDS_MAX:
            raise Unreadable(f"line {records.line} has more than {FIELDS_MAX:,} fields")
        self._number += 1
        if not self._format.has_headers:
            rows.append(fields)
        elif self._headers is None:
            self._headers = fields
        else:
            pairs = zip(self._headers, chain(fields, repeat(None)), strict=False)
            rows.append({name: value for name, value in pairs if name})
        return len(self._headers or fields)


def _stamp_of(file: Stream) -> tuple[int, int]:
    found = os.fstat(file.fileno())
    return found.st_size, found.st_mtime_ns
