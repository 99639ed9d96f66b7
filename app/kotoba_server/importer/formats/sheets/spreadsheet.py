"""Workbooks: xlsx, xls and ods. calamine cannot stream, so one sheet is held in memory."""

from collections.abc import Iterator
from functools import lru_cache, partial
from pathlib import Path
from typing import Final, NamedTuple

from python_calamine import (
    CalamineError,
    CalamineSheet,
    CalamineWorkbook,
    MergedCellsNotSupported,
    PasswordError,
    SheetTypeEnum,
    SheetVisibleEnum,
)

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream
from kotoba_server.importer.formats.sheets.dates import Correction
from kotoba_server.importer.formats.sheets.scan import Scan, scan
from kotoba_server.importer.formats.sheets.tables import SheetRow, table_of
from kotoba_server.importer.formats.sheets.xls_scan import scan_xls
from kotoba_server.importer.formats.typed_cells import require_no_gzip
from kotoba_server.importer.model.columns import BadValue
from kotoba_server.importer.model.content import Table
from kotoba_server.importer.model.sources import Source

__all__ = ["read"]

_ENCRYPTED: Final = "EncryptedPackage".encode("utf-16-le")
_PROTECTED: Final = "the workbook is protected by a password; save it without one"
_Range = tuple[tuple[int, int], tuple[int, int]]


class _Sheet(NamedTuple):
    cells: CalamineSheet
    merged: list[_Range]
    corrections: dict[int, dict[int, Correction]]
    notes: list[str]


def read(source: Source, raw: Stream) -> Table:
    require_no_gzip(raw, "a workbook")
    if not source.size:
        raise Unreadable("the file is empty")
    sheet = _load(source.path, source.stamp, source.part)
    return table_of(source, partial(_rows, sheet, raw, source.size), list(sheet.notes))


@lru_cache(maxsize=1)
def _load(path: Path, stamp: object, name: str | None) -> _Sheet:
    with path.open("rb") as raw:
        scans = scan(path, stamp) if raw.peek(2).startswith(b"PK") else {}
        try:
            with CalamineWorkbook.from_filelike(raw) as book:
                chosen, notes = _choose(path, book, scans, name)
                if found := scans.get(chosen):
                    found.require_loadable()
                elif not scans:
                    found = scan_xls(path.read_bytes(), chosen, book.sheet_names.index(chosen))
                if found is None:
                    notes.append("the file is irregular, so errors and dates before 1900 go unseen")
                corrections = found.corrections if found else {}
                return _Sheet(*_cells(book, chosen), corrections, notes)
        except CalamineError as error:
            raw.seek(0)
            if isinstance(error, PasswordError) or _ENCRYPTED in raw.read():
                raise Unreadable(_PROTECTED) from None
            why = f"not a complete, valid workbook, or one with a password: {error}"
            raise Unreadable(why) from None


def _cells(book: CalamineWorkbook, name: str) -> tuple[CalamineSheet, list[_Range]]:
    """Return a sheet, and its merged cells."""
    try:
        cells = book.get_sheet_by_name(name, load_merged_cells=True)
        return cells, cells.merged_cell_ranges or []
    except MergedCellsNotSupported:  # OpenDocument
        return book.get_sheet_by_name(name, load_merged_cells=False), []


def _choose(
    path: Path, book: CalamineWorkbook, scans: dict[str, Scan], wanted: str | None
) -> tuple[str, list[str]]:
    """Return the sheet to read, and notes that name the other sheets with data."""
    sheets = [one for one in book.sheets_metadata if one.typ == SheetTypeEnum.WorkSheet]
    names = [
        one.name
        for one in sheets
        if (scans[one.name].values if one.name in scans else _cells(book, one.name)[0].height)
    ]
    if not names:
        raise Unreadable("the workbook is empty")
    if wanted is None:
        hidden = {one.name for one in sheets if one.visible != SheetVisibleEnum.Visible}
        found = [name for name in names if name not in hidden] or names
    else:
        found = [name for name in names if name.strip().casefold() == wanted.strip().casefold()]
    listed = ", ".join(map(repr, names))
    if not found:
        raise Unreadable(f"it has no sheet {wanted!r} with data, only {listed}")
    if len(found) > 1 and wanted not in found:
        example = f"{path}#{found[0]}"
        raise Unreadable(f"it has the sheets {listed}; choose one with --sheet, or as {example!r}")
    chosen = wanted if wanted in found else found[0]
    others = ", ".join(repr(name) for name in names if name != chosen)
    return chosen, [f"sheet {chosen!r}" + (f" (not {others})" if others else "")]


def _rows(sheet: _Sheet, raw: Stream, size: int) -> Iterator[SheetRow]:
    """Yield the rows that are not blank, and move ``raw`` along for the progress bar."""
    if sheet.cells.start is None or sheet.cells.end is None:
        return
    left, (last, right) = sheet.cells.start[1], sheet.cells.end
    width = 1 + max([right, *(max(row) for row in sheet.corrections.values())])
    merged = sorted(sheet.merged, reverse=True)
    above: dict[int, tuple[int, object]] = {}
    """For a column inside merged cells, their last row and their value."""
    rows = sheet.cells.iter_rows()
    for number in range(1 + max([last, *sheet.corrections])):
        try:
            cells: list[object] = [*[""] * left, *next(rows, ())]
        except OverflowError:
            raise Unreadable(f"row {number + 1} has a date or duration out of range") from None
        cells += [""] * (width - len(cells))
        for column, known in sheet.corrections.get(number, {}).items():
            cells[column] = BadValue(known) if isinstance(known, str) else known
        if not any(type(cell) is not str or cell.strip() for cell in cells):
            continue
        for column, (until, value) in above.items():
            if number <= until and cells[column] == "":
                cells[column] = value
        while merged and merged[-1][0][0] <= number:
            (top, column), (bottom, _) = merged.pop()
            if top == number and column < width:
                above[column] = bottom, cells[column]
        if not number % 1_000:
            raw.seek(size * number // (last + 1))
        yield SheetRow(number + 1, cells)
