"""CSV records of an import, with recovery from stray quotes.

A quote that is never closed would swallow the following lines. Its own line fails instead, and the
others are read again, so that every line is either imported or listed.
"""

import csv
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import repeat
from typing import Final, NamedTuple

from cluster_core.files.lines import ROW_BYTES_MAX
from cluster_core.files.records import cause_of
from kotoba_server.importer.formats.text_files import TextLines
from kotoba_server.importer.model.columns import EMPTY_STRING

__all__ = ["JOINS_ROWS", "Dialect", "Record", "RecordReader", "rejoined"]

JOINS_ROWS: Final = (
    "quotes join lines that each look like a row; give --quote none if the quotes are text, or "
    "--multiline-fields if the lines are one row"
)
_LONG_DELIMITER: Final = "\ud800"
"""Stands for a delimiter of several characters. Valid text never contains a surrogate."""
_ESCAPE: Final = re.compile(r'\\(["\\])')


@dataclass(frozen=True, slots=True)
class Dialect:
    delimiter: str
    quote: str = '"'
    """Empty if no character quotes."""
    skips_spaces: bool = False
    backslash_escapes: bool = False
    multiline: bool | None = None
    """None allows line breaks in quotes, unless each line looks like a row."""
    has_literal_quotes: bool = False
    """If true, a line with invalid quoting is split as it is. Most TSV is never quoted."""
    keeps_empty_strings: bool = False

    def parse(self, lines: Iterable[str]) -> Iterator[list[str]]:
        """Iterating raises csv.Error."""
        if len(delimiter := self.delimiter) > 1:
            marked = (line.replace(delimiter, _LONG_DELIMITER) for line in lines)
            rows = replace(self, delimiter=_LONG_DELIMITER).parse(marked)
            return ([field.replace(_LONG_DELIMITER, delimiter) for field in row] for row in rows)
        csv.field_size_limit(ROW_BYTES_MAX)
        return csv.reader(
            map(_unescaped, lines) if self.backslash_escapes else lines,
            delimiter=self.delimiter,
            quotechar=self.quote or None,
            quoting=csv.QUOTE_MINIMAL if self.quote else csv.QUOTE_NONE,
            skipinitialspace=self.skips_spaces,
            strict=True,
        )

    def columns(self, lines: Sequence[str], width: int) -> Sequence[Sequence[str]] | None:
        """Parse lines by column. Returns None unless each is one record of ``width`` fields."""
        text, delimiter = "".join(lines), self.delimiter
        text = text.replace("\r\n", "\n") if "\r" in text else text
        if not (self.skips_spaces or (self.quote and self.quote in text) or "\r" in text):
            if set(map(str.count, lines, repeat(delimiter))) != {width - 1}:
                return None
            cells = text.removesuffix("\n").replace(delimiter, "\n").split("\n")
            return [cells[place::width] for place in range(width)]
        try:
            columns = list(zip(*self.parse(lines), strict=True))
        except csv.Error, ValueError:
            return None
        return columns if len(columns) == width and len(columns[0]) == len(lines) else None

    def split(self, line: str) -> list[str]:
        """Split a line without regard to quotes."""
        fields = line.rstrip("\r\n").split(self.delimiter)
        return [field.lstrip(" ") for field in fields] if self.skips_spaces else fields


def _unescaped(line: str) -> str:
    return _ESCAPE.sub(lambda found: '""' if found[1] == '"' else "\\", line)


def rejoined(fields: list[str], width: int) -> list[str]:
    """Undo the splits at ", " in unquoted text, if exactly that gives a row its width."""
    joined = fields[:2]
    for field in fields[2:]:
        if field.startswith(" "):
            joined[-1] += "," + field
        else:
            joined.append(field)
    return joined if len(joined) == width else fields


class Record(NamedTuple):
    line: int
    text: str
    fields: list[str]
    why: str = ""
    """Why it cannot be parsed."""
    is_literal: bool = False
    """True if its quotes were taken as text."""


class RecordReader:
    """Reads records of ``width`` fields, or of any if that is 0. Between two of them, the caller
    may consume lines itself.
    """

    def __init__(self, lines: TextLines, dialect: Dialect, width: int = 0) -> None:
        self._lines = lines
        self._dialect = dialect
        self._width = width
        self._single_until = 0
        """A quote that opens before this line is known to fail. This keeps recovery linear."""
        self._failing_until = 0

    def __iter__(self) -> Iterator[Record]:
        return iter(self.read, None)

    @property
    def is_settled(self) -> bool:
        """False while lines that are known to fail remain."""
        return self._lines.number >= self._failing_until

    def read(self) -> Record | None:
        dialect = self._dialect
        if not (text := self._lines.take()):
            return None
        line = self._lines.number
        if line <= self._failing_until:
            return Record(line, text, [], JOINS_ROWS)
        if not (dialect.quote and dialect.quote in text) and "\r" not in text.rstrip("\r\n"):
            fields = dialect.split(text)
            if dialect.delimiter == " " and dialect.skips_spaces and len(fields) != self._width:
                fields = [*filter(None, fields[:-1]), fields[-1]]  # Spaces align the columns.
            return Record(line, text, fields)
        taken = [text]
        try:
            fields = next(dialect.parse(self._continued(line, taken)))
        except csv.Error as error:
            self._single_until = max(self._single_until, self._lines.number)
            cause = "a quote is never closed" if taken[1:] else cause_of(error)
            return self._first_alone(line, taken, f"invalid CSV: {cause}")
        if taken[1:] and (doubt := self._doubt(line, taken, fields)):
            return doubt
        if dialect.keeps_empty_strings and "" in fields:
            fields = self._with_empty_strings(taken, fields)
        return Record(line, "".join(taken), fields)

    def _continued(self, line: int, taken: list[str]) -> Iterator[str]:
        yield taken[0]
        if self._dialect.multiline is False or line < self._single_until:
            return
        limit = self._lines.offset + ROW_BYTES_MAX
        while self._lines.offset <= limit and (text := self._lines.take()):
            taken.append(text)
            yield text

    def _doubt(self, line: int, taken: list[str], fields: list[str]) -> Record | None:
        """Check a record of several lines, which two stray quotes also yield."""
        dialect, width = self._dialect, self._width
        filled = [text for text in taken if text.strip()]
        if width < 2 or any(text.count(dialect.delimiter) < width - 1 for text in filled):
            return None
        if len(fields) != width:
            self._single_until = self._lines.number
            return self._first_alone(line, taken, "invalid CSV: a quote is never closed")
        is_prose = not dialect.skips_spaces and any(", " in text for text in taken[1:])
        if (
            dialect.multiline
            or (is_prose and dialect.delimiter == ",")
            or any(len(dialect.split(text)) != width for text in filled)
        ):
            return None
        if not dialect.has_literal_quotes:
            self._failing_until = self._lines.number
        return self._first_alone(line, taken, JOINS_ROWS)

    def _first_alone(self, line: int, taken: list[str], why: str) -> Record:
        self._lines.put_back(taken[1:])
        fields = self._dialect.split(taken[0])
        is_whole = self._width in (0, len(fields)) and "\r" not in fields[-1]
        if self._dialect.has_literal_quotes and is_whole:
            return Record(line, taken[0], fields, is_literal=True)
        return Record(line, taken[0], [], why)

    def _with_empty_strings(self, taken: list[str], fields: list[str]) -> list[str]:
        """Mark the fields that are ``""``. Doubling each pair of quotes fills only those."""
        pair = self._dialect.quote * 2
        doubled = next(self._dialect.parse(text.replace(pair, pair * 2) for text in taken))
        return [
            EMPTY_STRING if other and not field else field
            for field, other in zip(fields, doubled, strict=True)
        ]
