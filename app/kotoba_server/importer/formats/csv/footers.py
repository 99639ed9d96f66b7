"""Footers of CSV files: the totals and remarks that spreadsheets and reports put below a table."""

import csv
import math
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.csv.headings import filled
from kotoba_server.importer.formats.csv.layout import Layout
from kotoba_server.importer.formats.text_files import TextFile
from kotoba_server.importer.model.content import Cells
from kotoba_server.importer.model.notations import number_readings
from kotoba_server.importer.model.rows import BadRow

__all__ = ["TOTAL_LABELS", "Footer", "footer_of", "is_subtotal", "may_be_footer"]

_WORDS: Final = (
    *("total", "totals", "grand total", "subtotal", "sum", "summe", "gesamt", "gesamtergebnis"),
    *("totale", "totaal", "total général", "suma", "итого", "合計", "合计", "总计", "합계"),
)
TOTAL_LABELS: Final = frozenset(
    spelled + colon
    for word in _WORDS
    for spelled in (word, word.upper(), word.title(), word.capitalize())
    for colon in ("", ":")
)
_REMARK: Final = re.compile(
    r"(?i)```|\(\d+ rows?( affected)?\)|(source|notes?|total): .*"
    r"|(exported|generated) (on|by|at) .*|grand total|subtotal"
)


class Footer(NamedTuple):
    after_line: int
    notes: Sequence[str] = ()
    doubts: Sequence[BadRow] = ()
    """Its lines that fit the header. They fail instead of being skipped, since they may be data."""


def is_subtotal(fields: Sequence[str]) -> bool:
    """Test whether a row amid others is a label such as Total, numbers and blanks."""
    label, numbers = _label_and_numbers(fields)
    return label in TOTAL_LABELS and bool(numbers) and filled(fields) < len(fields)


def may_be_footer(fields: Sequence[str], above: Iterable[Cells]) -> bool:
    """Test whether :func:`footer_of` may object to a last row. Few rows need ``above`` read."""
    first = fields[0].strip()
    if filled(fields) == 1 and (_REMARK.fullmatch(first) or first in TOTAL_LABELS):
        return True
    return any(_signs_of_totals(fields, above))


def _signs_of_totals(fields: Sequence[str], above: Iterable[Cells]) -> tuple[bool, bool]:
    """Test whether a row of numbers has a label such as Total, and whether it adds up."""
    label, numbers = _label_and_numbers(fields)
    is_labelled = label in TOTAL_LABELS
    if not numbers or not (is_labelled or (label == "" and not fields[0].strip())):
        return False, False
    return is_labelled, _adds_up(numbers, above)


def _label_and_numbers(fields: Sequence[str]) -> tuple[str | None, dict[int, list[float]]]:
    """Split a row into its first text, and the readings of numbers; None if it has other text."""
    label, numbers = "", {}
    for place, text in enumerate(map(str.strip, fields)):
        if readings := number_readings(text):
            numbers[place] = [float(one) for one in readings.values()]
        elif text and (label or numbers):
            return None, {}
        elif text:
            label = text
    return label, numbers


def footer_of(
    text: TextFile, layout: Layout, rows_until: Callable[[int], Iterable[Cells]], *, pads: bool
) -> Footer:
    """Raises Unreadable if it is unclear. With ``pads``, a short row fits the header too."""
    last, notes, lines = text.line_count, list[str](), list[int]()
    tail = _tail(text, layout)
    for index in reversed(range(len(tail))):
        line, fields = text.line_count - (len(tail) - 1 - index), tail[index]
        if not filled(fields):
            continue
        first = fields[0].strip()
        is_apart = index > 0 and not filled(tail[index - 1]) and any(map(filled, tail[:index]))
        is_remark = _REMARK.fullmatch(first) or (is_apart and " " in first and len(fields) == 1)
        is_bare_label = first in TOTAL_LABELS and filled(fields) == 1
        is_remark = is_remark or (is_bare_label and (is_apart or first.endswith(":")))
        if filled(layout.header) < 2 and first != "```":
            break
        if not (is_remark and filled(fields) == 1) and not _is_total(
            text, line, fields, rows_until
        ):
            if is_bare_label:
                count = text.line_count - line + 1
                notes.append(f"kept {first!r} in line {line} as a row (--skip-footer {count})")
            break
        if first != "```" and (pads or len(fields) >= filled(layout.header)):
            lines.append(line)
        else:
            shown = layout.dialect.delimiter.join(fields)[:40]
            notes.append(f"skipped the footer {shown!r} in line {line} (--skip-footer 0)")
        last = line - 1
    why = (
        f"looks like totals or a remark; --skip-footer {text.line_count - last} leaves it out, and "
        "--skip-footer 0 imports it"
    )
    return Footer(last, notes[::-1], [BadRow(line, why, is_layout=True) for line in lines[::-1]])


def _tail(text: TextFile, layout: Layout) -> list[list[str]]:
    """Parse the last lines, as far back as each is a whole record."""
    rows: list[list[str]] = []
    for line in text.tail[::-1][: min(20, max(0, text.line_count - layout.lines_before))]:
        try:
            if line.count(layout.dialect.quote or "\0") % 2:
                break
            rows.append(next(layout.dialect.parse([line])))
        except csv.Error:
            break
    return rows[::-1]


def _is_total(
    text: TextFile, line: int, fields: Sequence[str], rows_until: Callable[[int], Iterable[Cells]]
) -> bool:
    is_labelled, adds_up = _signs_of_totals(fields, rows_until(line - 1))
    if is_labelled and adds_up:
        return True
    if is_labelled or adds_up:
        raise Unreadable(
            f"line {line} looks like a row of totals; give --skip-footer "
            f"{text.line_count - line + 1} to leave it out, or --skip-footer 0 to import it"
        )
    return False


def _adds_up(numbers: dict[int, list[float]], batches: Iterable[Cells]) -> bool:
    """Test whether a number is the sum of its column, with either decimal separator."""
    sums = {(place, mark): 0.0 for place in numbers for mark in ".,"}
    rows = 0
    for batch in batches:
        rows += len(batch.lines)
        for place in numbers:
            for cell in batch.columns[place] if place < len(batch.columns) else ():
                for mark, reading in number_readings(cell.strip()).items():
                    sums[place, mark] += float(reading)
    return rows > 1 and any(
        total and math.isclose(total, number, abs_tol=0.005)
        for (place, _), total in sums.items()
        for number in numbers[place]
    )
