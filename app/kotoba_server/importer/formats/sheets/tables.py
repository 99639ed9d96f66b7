"""A sheet as an import table: finds the header, and gives each column one type of number and date.

The line of a row is its number in the sheet.
"""

import csv
import math
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from datetime import date, datetime, time, timedelta
from itertools import accumulate, chain, islice, takewhile
from typing import Any, Final, NamedTuple

from cluster_core.files.errors import Unreadable
from cluster_core.graph.model.temporal import Duration, from_text
from cluster_core.graph.model.values import value_to_json
from kotoba_server.importer.formats.csv.footers import TOTAL_LABELS
from kotoba_server.importer.formats.csv.headings import NO_UNIT
from kotoba_server.importer.formats.sheets.scan import column_letters
from kotoba_server.importer.formats.typed_cells import for_column, with_failures
from kotoba_server.importer.model.columns import BadValue, Column
from kotoba_server.importer.model.content import Batch, Cells, Table
from kotoba_server.importer.model.headers import column_of, position_key
from kotoba_server.importer.model.notations import NULL_MARKERS
from kotoba_server.importer.model.rows import BadRow
from kotoba_server.importer.model.sources import Source

__all__ = ["SheetRow", "table_of"]

_HEAD_ROWS: Final = 100
_BATCH_ROWS: Final = 1_000
_EXACT_MAX: Final = 2**53


class SheetRow(NamedTuple):
    """A row that is not blank. A cell is "" if it is empty, and a BadValue if it is an error."""

    line: int
    cells: list[Any]


class _Field(NamedTuple):
    place: int
    name: str
    column: Column
    types: set[type]


def table_of(source: Source, rows: Callable[[], Iterator[SheetRow]], notes: list[str]) -> Table:
    """Build the table. ``rows`` is called for each pass over the sheet."""
    head = list(islice(rows(), _HEAD_ROWS))
    if not head:
        raise Unreadable("the sheet is empty")
    if source.header is None:
        titles = _title_rows(head)
        names, skipped = _names(source, head[titles]), titles + 1
        if titles:
            notes.append(f"skipped the title above the header in row {head[titles].line}")
    else:
        left = min(_filled(row)[0] for row in head)
        delimiter = source.delimiter if len(source.delimiter) == 1 else ","
        given = next(csv.reader([source.header], delimiter=delimiter))
        names, skipped = [""] * left + given, 0
    above = []
    if source.options.skip_lines is None and _is_units_row(head[skipped:]):
        above.append(_doubt(head[skipped].line, "a row of units; --skip-lines 0 imports it"))
        skipped += 1
    last, below = _last_line(source, lambda: islice(rows(), skipped, None))

    def body() -> Iterator[SheetRow]:
        return takewhile(lambda row: row.line <= last, islice(rows(), skipped, None))

    types = _types(body(), len(head[0].cells))
    if len(names) > len(types):
        raise Unreadable("the given header has more columns than the sheet")
    fields: list[_Field] = []
    for place, found in enumerate(types):
        name = names[place] if place < len(names) else ""
        if not name and found:
            letters = column_letters(place)
            if not fields and found == {int} and _is_index(body(), place):
                notes.append(f"skipped column {letters}, which only numbers the rows")
                continue
            name = f"column{letters}"
            notes.append(f"column {letters} has no header, and is called {name}")
        if name:
            column = column_of(source, name, position_key(len(fields)))
            fields.append(_Field(place, name, column, found))
    notes += _warnings(fields)
    batches = _batches(fields, body(), fails_totals=source.options.skip_footer != 0)
    return Table([field.name for field in fields], chain(above, batches, below), notes=notes)


def _doubt(line: int, what: str) -> Batch:
    """Fail a row instead of skipping it, since it may be data."""
    return Batch([BadRow(line, f"looks like {what}", is_layout=True)], [])


def _warnings(fields: Sequence[_Field]) -> Iterator[str]:
    """Point out signs of rows that are not data."""
    for _, name, column, types in fields:
        is_untyped = column.role == "property" and column.kind is None
        if is_untyped and str in types and types - {str, BadValue}:
            yield f"column {name!r} mixes text with other values; --map can give it one type"
        if column.role != "ignore" and time in types and types & {date, datetime}:
            yield f"column {name!r} mixes dates with times of day, which may be 0 January 1900"


def _is_number(cell: Any) -> bool:
    return type(cell) in (int, float)


def _is_units_row(rows: Sequence[SheetRow]) -> bool:
    """Test whether the first row has only words such as ``(kg)``, each above numbers."""
    if len(rows) < 2:
        return False
    columns = list(zip(*(row.cells for row in rows), strict=True))
    used = [(top, [cell for cell in below if cell != ""]) for top, *below in columns]
    used = [(top, below) for top, below in used if below or top != ""]
    units = [(top, below) for top, below in used if top not in NO_UNIT]
    return (
        used[0][0] in NO_UNIT
        and not any(top in NULL_MARKERS for top, _ in units)
        and all(type(top) is str and not any(map(str.isdigit, top)) for top, _ in units)
        and all(below and str not in map(type, below) for _, below in units)
    )


def _totals_in(row: SheetRow) -> list[int]:
    """Return the places of the numbers if the row is a label such as Total, and numbers."""
    label, *others = _filled(row)
    is_labelled = str(row.cells[label]).strip() in TOTAL_LABELS
    return others if is_labelled and all(_is_number(row.cells[one]) for one in others) else []


def _last_line(source: Source, rows: Callable[[], Iterator[SheetRow]]) -> tuple[int, list[Batch]]:
    """Return the last line before the footer, and its totals. Raises Unreadable if unclear."""
    last = next(iter(deque(rows(), maxlen=1)), None)
    if last is None:
        return 0, []
    if source.options.skip_footer is not None or not (places := _totals_in(last)):
        return last.line - (source.options.skip_footer or 0), []
    for place in places:
        above = (row.cells[place] for row in rows() if row.line < last.line and not _totals_in(row))
        if math.isclose(sum(filter(_is_number, above)), last.cells[place], abs_tol=0.005):
            what = "totals; --skip-footer 1 leaves it out, and --skip-footer 0 imports it"
            return last.line - 1, [_doubt(last.line, what)]
    raise Unreadable(
        f"row {last.line} looks like a row of totals; give --skip-footer 1 to leave it out, or "
        "--skip-footer 0 to import it"
    )


def _filled(row: SheetRow) -> list[int]:
    return [place for place, cell in enumerate(row.cells) if cell != ""]


def _title_rows(head: Sequence[SheetRow]) -> int:
    """Count the leading rows that are much narrower than the table, or narrower than the next
    row if that is set apart or is a header itself.
    """
    filled = list(map(_filled, head))
    width = max(map(len, filled))
    for count, (row, own, below) in enumerate(zip(head, filled, filled[1:], strict=False)):
        is_narrow = 2 * len(own) <= width and own != below[1:]  # not the header beside an index
        is_apart = head[count + 1].line > row.line + 1
        names_groups = own != below[1:] and _is_above_values(head[count + 1 :])
        if not (is_narrow or (len(own) < len(below) and (is_apart or names_groups))):
            return count
    return len(head) - 1


def _is_above_values(rows: Sequence[SheetRow]) -> bool:
    """Test whether the first row is all text, above a column that has none."""
    columns = list(zip(*(row.cells for row in rows), strict=True))
    return all(type(column[0]) is str for column in columns) and any(
        name and {type(cell) is str for cell in cells if cell != ""} == {False}
        for name, *cells in columns
    )


def _names(source: Source, header: SheetRow) -> list[str]:
    text = Column("property", kind="string")
    try:
        names = [str(for_column(text, _value(cell, set())) or "").strip() for cell in header.cells]
    except BadValue as error:
        raise Unreadable(f"the header in row {header.line}: {error}") from None
    values = [name for name, cell in zip(names, header.cells, strict=True) if type(cell) is not str]
    if values and not any(name in source.columns for name in values):
        option = f"--{source.kind.removesuffix('s')}-header"
        raise Unreadable(
            f"the header in row {header.line} has the value {values[0]}; if the sheet has no "
            f"header, give {option}, or else name the column with --map '{values[0]}=NAME'"
        )
    return names


def _types(rows: Iterator[SheetRow], width: int) -> list[set[type]]:
    """Return the types in each column. A workbook stores whole numbers as floats."""
    types: list[set[type]] = [set() for _ in range(width)]
    for _, cells in rows:
        for found, cell in zip(types, cells, strict=True):
            if type(cell) is float and cell.is_integer() and abs(cell) <= _EXACT_MAX:
                found.add(int)
            elif cell != "":
                found.add(type(cell))
    return types


def _is_index(rows: Iterator[SheetRow], place: int) -> bool:
    """Test whether a column counts the rows from 0 or from 1."""
    first = next(rows).cells[place]
    return first in (0, 1) and all(row.cells[place] == first + n for n, row in enumerate(rows, 1))


def _value(cell: Any, types: set[type]) -> Any:
    """Convert a cell of a column with ``types`` to JSON. Raises BadValue."""
    match cell:
        case str():
            return cell or None
        case BadValue():
            raise cell
        case float() if float not in types and cell.is_integer():
            return int(cell)
        case int() if float in types and not isinstance(cell, bool):
            return float(cell)
        case date():  # calamine returns midnight as a date.
            kind = "localdatetime" if datetime in types or type(cell) is datetime else "date"
            return value_to_json(from_text(kind, cell.isoformat()))
        case time():
            return value_to_json(from_text("localtime", cell.isoformat()))
        case timedelta():
            return value_to_json(Duration(nanos=cell // timedelta(microseconds=1) * 1_000))
    return cell


def _batches(
    fields: Sequence[_Field], rows: Iterator[SheetRow], *, fails_totals: bool
) -> Iterator[Cells | Batch]:
    offset = 0
    while some := list(islice(rows, _BATCH_ROWS)):
        failures: dict[int, str] = {}
        for index, row in enumerate(some if fails_totals else ()):
            if 0 < len(_totals_in(row)) < len(fields) - 1:
                failures[index] = "looks like a row of totals; --skip-footer 0 imports it"
        columns = [_column(field, some, failures) for field in fields]
        sizes = (sum(len(cell) if type(cell) is str else 8 for cell in row.cells) for row in some)
        ends = list(accumulate(sizes, initial=offset))[1:]
        yield from with_failures(Cells([row.line for row in some], columns, ends), failures)
        offset = ends[-1]


def _column(field: _Field, rows: Sequence[SheetRow], failures: dict[int, str]) -> list[Any]:
    values: list[Any] = [None] * len(rows)
    types = field.types - {datetime} if field.column.kind == "date" else field.types
    for index, row in enumerate(rows if field.column.role != "ignore" else ()):
        try:
            values[index] = for_column(field.column, _value(row.cells[field.place], types))
        except BadValue as error:
            failures.setdefault(index, f"{field.name}: {error}")
    return values
