"""CSV and other delimited text.

A block of lines is parsed at once if each is an ordinary row, and otherwise record by record.
"""

import csv
import io
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain, groupby
from pathlib import Path
from typing import Final, NamedTuple

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream
from kotoba_server.importer.formats.csv import apoc_csv
from kotoba_server.importer.formats.csv.footers import TOTAL_LABELS, Footer, footer_of, is_subtotal
from kotoba_server.importer.formats.csv.headings import filled, is_marked_value, may_be_row
from kotoba_server.importer.formats.csv.layout import Layout, layout_of
from kotoba_server.importer.formats.csv.records import Record, RecordReader, rejoined
from kotoba_server.importer.formats.text_files import TextFile, TextLines, text_file
from kotoba_server.importer.model.content import Batch, Cells, Table
from kotoba_server.importer.model.rows import BadRow
from kotoba_server.importer.model.sources import Source

__all__ = ["has_plain_layout", "holds_both", "read"]

_HEAD_LINES: Final = 1_000
_HEAD_BYTES: Final = 256 << 10


def read(source: Source, raw: Stream) -> Table:
    text = text_file(source)
    lines = text.lines(raw)
    layout = _layout(source, lines)
    rows_until = partial(_cells_until, source, text, layout)
    if source.options.skip_footer is None and not layout.is_verbatim:
        footer = footer_of(text, layout, rows_until, pads=source.options.pad_short_rows)
    else:
        footer = Footer(text.line_count - (source.options.skip_footer or 0))
    doubts = (Batch([row], []) for row in footer.doubts)
    batches = chain(_Body(source, layout, lines).batches(footer.after_line), doubts)
    notes = [*text.notes, *layout.notes, *footer.notes]
    delimiter = layout.dialect.delimiter
    table = Table(layout.header, batches, is_text=True, notes=notes, delimiter=delimiter)
    if not apoc_csv.is_export(table.header):
        return table
    return apoc_csv.part_of(source, table, partial(rows_until, footer.after_line))


def holds_both(source: Source, raw: Stream) -> bool:
    text = text_file(source)
    try:
        return apoc_csv.is_export(_layout(source, text.lines(raw)).header)
    except Unreadable:  # Reading reports it, for the kind that the user named.
        return False


def has_plain_layout(head: str, header: Sequence[str], delimiter: str) -> bool:
    """Test whether a default import finds just this header and rows in the start of a file."""
    source = Source(
        path=Path("head.csv"),
        kind="nodes",
        format="csv",
        delimiter=delimiter,
        detects_delimiter=True,
    )
    try:
        layout = _layout(source, TextLines(io.StringIO(head, "\n")))
    except Unreadable:
        return False
    has_only_rows = layout.lines_before == 1 and not (layout.skipped_count or layout.comment)
    is_standard = (layout.dialect.delimiter, layout.dialect.quote) == (delimiter, '"')
    is_unchanged = not (layout.trims or layout.dialect.backslash_escapes)
    return layout.header == list(header) and has_only_rows and is_standard and is_unchanged


def _layout(source: Source, lines: TextLines) -> Layout:
    head: list[str] = []
    skipped = source.options.skip_lines or 0
    while (
        len(head) <= skipped + 2
        or (len(head) < skipped + _HEAD_LINES and lines.offset < _HEAD_BYTES)
    ) and (line := lines.take()):
        head.append(line)
    lines.put_back(head)
    return layout_of(source, head)


def _cells_until(source: Source, text: TextFile, layout: Layout, last: int) -> Iterator[Cells]:
    with source.path.open("rb") as raw:
        batches = _Body(source, layout, text.lines(raw)).batches(last)
        yield from (batch for batch in batches if isinstance(batch, Cells))


class _Row(NamedTuple):
    line: int
    fields: list[str]
    end: int


class _Body:
    """The rows below the header."""

    def __init__(self, source: Source, layout: Layout, lines: TextLines) -> None:
        self._options = source.options
        self._layout = layout
        self._lines = lines
        self._width = len(layout.header)
        self._names = [name.strip() for name in layout.header]
        while len(self._names) > 1 and not self._names[-1]:
            self._names.pop()
        self._records = RecordReader(lines, layout.dialect, self._width)
        self._unusual = {"", self._names[0], "\ufeff" + self._names[0], *TOTAL_LABELS}
        """First fields of the rows that may be blank, a repeated header or totals."""

    def batches(self, last: int) -> Iterator[Cells | Batch]:
        lines = self._lines
        for _ in range(self._layout.lines_before):
            lines.take()
        for _ in range(self._layout.skipped_count):
            if (record := self._records.read()) is not None and record.text.strip("\r\n"):
                yield self._left_out(record.line, self._layout.doubts.get(record.line))
        while lines.number < last and (ahead := lines.ahead()):
            first, until = lines.number + 1, lines.number + len(ahead)
            if until <= last and self._records.is_settled and (columns := self._by_columns(ahead)):
                yield Cells(range(first, until + 1), columns, lines.take_ahead())
                continue
            for is_row, run in groupby(self._singly(min(until, last)), lambda x: type(x) is _Row):
                if is_row:
                    numbers, rows, ends = zip(*run, strict=True)
                    yield Cells(numbers, self._trimmed(list(zip(*rows, strict=True))), ends)
                else:
                    yield from (one for one in run if isinstance(one, Batch))

    def _by_columns(self, ahead: Sequence[str]) -> Sequence[Sequence[str]] | None:
        """Parse lines together. Returns None unless each is one ordinary row."""
        dialect, comment, text = self._layout.dialect, self._layout.comment, "".join(ahead)
        if comment and comment in text:
            return None
        if dialect.keeps_empty_strings and dialect.quote * 2 in text:
            return None
        if (columns := dialect.columns(ahead, self._width)) is None:
            return None
        is_usual = self._unusual.isdisjoint(map(str.strip, columns[0]))
        return self._trimmed(columns) if is_usual else None

    def _trimmed(self, columns: Sequence[Sequence[str]]) -> Sequence[Sequence[str]]:
        if not self._layout.trims:
            return columns
        return [[cell and cell.strip() for cell in column] for column in columns]

    def _singly(self, until: int) -> Iterator[_Row | Batch]:
        lines, comment = self._lines, self._layout.comment
        while lines.number < until:
            if comment and lines.ahead() and self._is_comment(lines.ahead()[0]):
                why = self._doubt_of_comment(lines.take())
                yield self._left_out(lines.number, why)
            elif (record := self._records.read()) is None:
                return
            elif record.text.strip("\r\n"):
                yield self._checked(record)

    def _is_comment(self, text: str) -> bool:
        """Test a line. Among detected comments, ``#metoo,hashtag`` is a row if it fits."""
        layout = self._layout
        if not text.startswith(layout.comment):
            return False
        if self._options.comment is not None:
            return True
        try:
            fields = next(layout.dialect.parse([text]))
        except csv.Error:  # A quoted field may continue in the next line.
            return not is_marked_value(text)
        fits = may_be_row(fields, layout.header, layout.dialect.delimiter)
        return not (fits and is_marked_value(fields[0]))

    def _left_out(self, line: int, doubt: str | None) -> Batch:
        return Batch([BadRow(line, doubt, is_layout=True)] if doubt else [], [self._lines.offset])

    def _doubt_of_comment(self, text: str) -> str | None:
        """Return why a detected comment fails instead of being skipped, if it may be a row."""
        layout = self._layout
        if self._options.comment is not None:
            return None
        try:
            fields = next(layout.dialect.parse([text]))
        except csv.Error:
            return None
        if self._options.pad_short_rows and not text.startswith("# "):
            fields += [""] * (self._width - len(fields))
        if not may_be_row(fields, layout.header, layout.dialect.delimiter):
            return None
        return (
            f"looks like a comment; --comment {layout.comment!r} leaves it out, and --comment none "
            "imports it"
        )

    def _checked(self, record: Record) -> _Row | Batch:
        fields, end = record.fields, self._lines.offset
        why = record.why
        if not why and fields[0].strip() in self._unusual:
            names = [field.strip().removeprefix("\ufeff") for field in fields[: len(self._names)]]
            is_verbatim = self._layout.is_verbatim
            is_blank = not filled(fields) and not (is_verbatim and record.text.startswith('""'))
            if is_blank or (names == self._names and len(names) > 1):
                return Batch([], [end])
            if self._options.skip_footer != 0 and not is_verbatim and is_subtotal(fields):
                why = "looks like a row of totals; --skip-footer 0 imports it"
        if len(fields) != self._width and not why:
            if self._layout.rejoins:
                fields = rejoined(fields, self._width)
            if self._options.ignore_extra_columns:
                fields = fields[: self._width]
            needed = 1 if self._options.pad_short_rows else len(self._names)
            if needed <= len(fields) <= self._width:
                fields = fields + [""] * (self._width - len(fields))
            else:
                why = f"has {len(fields)} fields, the header has {len(self._names)}"
                if self._lines.number > record.line:
                    why += f"; a quote continues it to line {self._lines.number}"
                elif len(fields) < needed:
                    why += "; --pad-short-rows accepts it"
        return Batch([BadRow(record.line, why)], [end]) if why else _Row(record.line, fields, end)
