"""Record reader: splits lines into fields with the standard library's strict CSV parser.

:class:`Records` reads RFC 4180. :class:`CypherRecords` reads the dialect of ``LOAD CSV``, which the
parser cannot express. It therefore rewrites the quoted fields of a line before they are parsed.
"""

from __future__ import annotations

import csv
import re
from typing import Final

from cluster_core.csv_input.errors import BadRecord
from cluster_core.csv_input.lines import NO_UTF8, ROW_BYTES_MAX, Lines

__all__ = ["CypherRecords", "Records"]

_CAUSES: Final = {
    "unexpected end of data": "a quote is never closed",
    "expected after": 'text follows a closing quote; inside quotes, write a quote as ""',
    "new-line character": "a carriage return outside quotes; use one kind of line end",
}
"""Plain causes for the messages of the parser."""
_QUOTED_EMPTY: Final = "\ud800"
"""Stands for ``""``. Decoded UTF-8 never contains a surrogate."""
_ESCAPE: Final = re.compile(r'\\(["\\])')


class Records:
    """The records of ``lines``. Between two of them, the caller may consume lines itself."""

    def __init__(self, lines: Lines, delimiter: str) -> None:
        csv.field_size_limit(ROW_BYTES_MAX)
        self.line = 0
        """The line on which the latest record begins."""
        self._lines = lines
        self._offset = 0
        self._delimiter = delimiter

    def read(self) -> list[str] | None:
        """Return the next record, which is empty for a blank line, or None at the end.

        Raises BadRecord and Unreadable.
        """
        lines = self._lines
        self.line, self._offset = lines.number + 1, lines.offset
        try:
            # A parser that outlived the call would form a reference cycle with this object.
            parser = csv.reader(iter(self._next_line, None), delimiter=self._delimiter, strict=True)
            fields = next(parser, None)
        except csv.Error as error:
            cause = next((why for text, why in _CAUSES.items() if text in str(error)), error)
            raise BadRecord(f"invalid CSV: {cause}") from None
        finally:
            is_broken = lines.had_invalid_utf8()
        if is_broken:
            raise BadRecord(NO_UTF8)
        return fields

    def _next_line(self) -> str | None:
        lines = self._lines
        text = next(lines, None)
        if lines.offset - self._offset > lines.bytes_max:
            raise BadRecord(
                f"the row is longer than {lines.bytes_max >> 20} MiB; a quote may never be closed"
            )
        return text


class CypherRecords(Records):
    r"""An empty field is null unless it is quoted.

    With ``backslash_escapes``, ``\"`` and ``\\`` inside quotes stand for their second character.
    Any other backslash is literal.
    """

    def __init__(self, lines: Lines, delimiter: str, *, backslash_escapes: bool) -> None:
        super().__init__(lines, delimiter)
        self._backslash_escapes = backslash_escapes
        content = r'[^"\\]*(?:(?:""|\\.?)[^"\\]*)*' if backslash_escapes else r'[^"]*(?:""[^"]*)*'
        self._quoted = re.compile(rf'(?<![^{re.escape(delimiter)}])"({content})("?)', re.DOTALL)

    def values(self) -> list[str | None] | None:
        """Like :meth:`read`, with nulls."""
        if (fields := self.read()) is None:
            return None
        return ["" if field == _QUOTED_EMPTY else field or None for field in fields]

    def _next_line(self) -> str | None:
        text = super()._next_line()
        if text is None or not ('""' in text or (self._backslash_escapes and "\\" in text)):
            return text
        if self._lines.number == self.line:
            return self._quoted.sub(self._rewritten, text)
        # The line continues a quoted field. The added character keeps that from looking empty.
        return self._quoted.sub(self._rewritten, f'"_{text}')[2:]

    def _rewritten(self, field: re.Match[str]) -> str:
        content, closing = field.groups()
        if closing and not content:
            content = _QUOTED_EMPTY
        elif self._backslash_escapes:
            content = _ESCAPE.sub(lambda it: '""' if it[1] == '"' else "\\", content)
        return f'"{content}{closing}'
