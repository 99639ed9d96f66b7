"""Record reader: splits lines into fields with the standard library's strict CSV parser.

:class:`Records` reads RFC 4180. :class:`CypherRecords` reads the dialect of ``LOAD CSV``, which the
parser cannot express. It therefore rewrites the quoted fields of a line before they are parsed.
"""

import csv
import re
from collections.abc import Iterator
from typing import Final

from cluster_core.files.errors import BadRecord
from cluster_core.files.lines import ROW_BYTES_MAX, Lines

__all__ = ["CypherRecords", "Records", "cause_of"]

_CAUSES: Final = {
    "unexpected end of data": "a quote is never closed",
    "expected after": 'text follows a closing quote; inside quotes, write a quote as ""',
    "new-line character": "a carriage return outside quotes; use one kind of line end",
}
"""Plain causes for the messages of the parser."""
_STRICT_QUOTES: Final = (
    'The \\" in this row was read as a quote; if backslashes are text, as in exported files, start '
    "the server with --import-strict-quotes, or use `kotoba import`"
)
_QUOTED_EMPTY: Final = "\ud800"
"""Stands for ``""``. Decoded text never contains a surrogate."""
_IN_QUOTES: Final = re.compile(r'""?')
_IN_QUOTES_WITH_BACKSLASH: Final = re.compile(r'""?|\\["\\]')
_UNESCAPED: Final = {'\\"': '""', "\\\\": "\\"}


def cause_of(error: csv.Error) -> str:
    return next((why for text, why in _CAUSES.items() if text in str(error)), str(error))


class _RecordLines:
    """The parser's input. It bounds the length of the current record."""

    def __init__(self, lines: Lines) -> None:
        self.lines = lines
        self.record_offset = 0

    def __iter__(self) -> _RecordLines:
        return self

    def __next__(self) -> str:
        lines = self.lines
        text = next(lines)
        if lines.offset - self.record_offset > lines.bytes_max:
            raise BadRecord(
                f"the row is longer than {lines.bytes_max >> 20} MiB; a quote may never be closed"
            )
        return text


class _RewrittenLines:
    """Marks quoted empty fields, and replaces backslash escapes."""

    def __init__(self, lines: Iterator[str], delimiter: str, backslash_escapes: bool) -> None:
        self._lines = lines
        self._opening = re.compile(rf'(?<![^{re.escape(delimiter)}])"')
        self._special = _IN_QUOTES_WITH_BACKSLASH if backslash_escapes else _IN_QUOTES
        self._in_quotes = False
        self.has_escaped_quote = False

    def __iter__(self) -> _RewrittenLines:
        return self

    def __next__(self) -> str:
        text = next(self._lines)
        if not self._in_quotes and '"' not in text:
            return text
        parts, end, opened_at = [], 0, -1
        while found := (self._special if self._in_quotes else self._opening).search(text, end):
            parts.append(text[end : found.start()])
            if (token := found[0]) == '"':
                if self._in_quotes and found.start() == opened_at:
                    parts.append(_QUOTED_EMPTY)
                self._in_quotes, opened_at = not self._in_quotes, found.end()
            elif token == '\\"':
                self.has_escaped_quote = True
            parts.append(_UNESCAPED.get(token, token))
            end = found.end()
        return "".join(parts) + text[end:]


class Records:
    """The records of ``lines``."""

    def __init__(self, lines: Lines, delimiter: str) -> None:
        csv.field_size_limit(ROW_BYTES_MAX)
        self.line = 0
        """The line on which the latest record begins."""
        self._input = _RecordLines(lines)
        self._parser = csv.reader(self._input, delimiter=delimiter, strict=True)

    def read(self) -> list[str] | None:
        """Return the next record, which is empty for a blank line, or None at the end.

        Raises BadRecord and Unreadable.
        """
        lines = self._input.lines
        self.line, self._input.record_offset = lines.number + 1, lines.offset
        try:
            return next(self._parser, None)
        except csv.Error as error:
            raise BadRecord(f"invalid CSV: {cause_of(error)}") from None


class CypherRecords(Records):
    r"""An empty field is null unless it is quoted. Reading cannot continue after an error.

    With ``backslash_escapes``, ``\"`` and ``\\`` inside quotes stand for their second character.
    Any other backslash is literal.
    """

    def __init__(self, lines: Lines, delimiter: str, *, backslash_escapes: bool) -> None:
        super().__init__(lines, delimiter)
        self._rewritten = _RewrittenLines(self._input, delimiter, backslash_escapes)
        self._parser = csv.reader(self._rewritten, delimiter=delimiter, strict=True)

    def values(self) -> list[str | None] | None:
        """Like :meth:`read`, with nulls."""
        self._rewritten.has_escaped_quote = False
        try:
            fields = self.read()
        except BadRecord as error:
            if self._rewritten.has_escaped_quote:
                raise BadRecord(f"{error}. {_STRICT_QUOTES}") from None
            raise
        if fields is None:
            return None
        return ["" if field == _QUOTED_EMPTY else field or None for field in fields]
