"""A streaming scan of xlsx and ods files, before calamine loads them.

calamine allocates the whole rectangle around a sheet's values, aborts the process if that fails,
returns error cells as empty, and misreads some dates. The scan measures the rectangle and finds
those cells.
"""

import re
import zipfile
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, lru_cache
from pathlib import Path
from posixpath import join, normpath
from typing import Final, TypeAlias

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import ANY_RATIO_BYTES, RATIO_MAX, READ_ERRORS
from kotoba_server.importer.formats.sheets.dates import Correction, DateStyles
from kotoba_server.importer.formats.xml_stream import local_name, new_parser, parsed_pieces

__all__ = ["Scan", "column_letters", "scan"]

_CELLS_MAX: Final = 50_000_000
"""A loaded cell takes 32 bytes and its text."""
_SPARSE_CELLS_MAX: Final = 5_000_000
"""The limit for a sheet in which less than one cell in a hundred has a value."""
_TEXT_MAX: Final = 1 << 30
_LONG_TEXT: Final = 64
_NO_RESULT: Final = "the formula has no stored result; open the workbook and save it again"

_Start: TypeAlias = Callable[[str, dict[str, str]], None]


@dataclass(slots=True)
class Scan:
    """The extent of a sheet, and its misread cells. Rows and columns count from 0."""

    name: str
    rows: int = 0
    columns: int = 0
    values: int = 0
    text: int = 0
    corrections: dict[int, dict[int, Correction]] = field(default_factory=dict)

    def add(self, row: int, column: int, count: int = 1) -> None:
        self.values += count
        if row >= self.rows or column >= self.columns:
            self.rows, self.columns = max(self.rows, row + 1), max(self.columns, column + 1)

    def correct(self, row: int, column: int, value: Correction) -> None:
        self.add(row, column, 0)
        if value != "#N/A":  # It is the spreadsheet's null.
            self.corrections.setdefault(row, {})[column] = value or "the cell holds an error"

    def require_loadable(self) -> None:
        cells = self.rows * self.columns
        what = f"sheet {self.name!r} reaches to {column_letters(self.columns - 1)}{self.rows}"
        if cells > max(_SPARSE_CELLS_MAX, 100 * self.values):
            raise Unreadable(f"{what} but is almost empty; delete the stray cells")
        if cells > _CELLS_MAX or self.text > _TEXT_MAX:
            raise Unreadable(f"{what} and is too large to load; save it as CSV")


def column_letters(column: int) -> str:
    before, last = divmod(column, 26)
    return (column_letters(before - 1) if before > 0 else "") + chr(ord("A") + last)


@cache
def _column_number(letters: str) -> int:
    if not re.fullmatch("[A-Za-z]{1,3}", letters):
        raise Unreadable(f"{letters[:20]!r} is not a column")
    before = _column_number(letters[:-1]) + 1 if letters[:-1] else 0
    return before * 26 + ord(letters[-1].upper()) - ord("A")


@lru_cache(maxsize=8)
def scan(path: Path, _stamp: object) -> dict[str, Scan]:
    """Scan each sheet of a zipped workbook. Raises Unreadable."""
    try:
        with zipfile.ZipFile(path) as archive:
            content_bytes = sum(member.file_size for member in archive.infolist())
            if content_bytes > max(ANY_RATIO_BYTES, RATIO_MAX * path.stat().st_size):
                raise Unreadable(f"it unpacks to more than {RATIO_MAX} times its size")
            names = archive.namelist()
            if "xl/workbook.xml" in names:
                return _xlsx(archive)
            if "content.xml" in names:
                return _Ods(archive).sheets
            what = "an xlsb workbook" if "xl/workbook.bin" in names else "not a workbook"
            raise Unreadable(f"this zip archive is {what}; save the data as xlsx or CSV")
    except (*READ_ERRORS, KeyError, RuntimeError, ValueError) as error:
        raise Unreadable(f"not a complete, valid workbook: {error}") from None


def _parse(
    archive: zipfile.ZipFile, name: str, start: _Start, text: Callable[[str], None] | None = None
) -> None:
    parser = new_parser()
    parser.StartElementHandler, parser.CharacterDataHandler = start, text
    member = next((one for one in archive.namelist() if one.lower() == name.lower()), name)
    with archive.open(member) as stream:
        for _ in parsed_pieces(parser, stream):
            pass


def _elements(archive: zipfile.ZipFile, name: str, tag: str) -> list[dict[str, str]]:
    found: list[dict[str, str]] = []

    def start(name: str, attributes: dict[str, str]) -> None:
        if local_name(name) == tag:
            found.append({local_name(key): value for key, value in attributes.items()})

    _parse(archive, name, start)
    return found


def _xlsx(archive: zipfile.ZipFile) -> dict[str, Scan]:
    related = _elements(archive, "xl/_rels/workbook.xml.rels", "Relationship")
    members = {one["Id"]: normpath(join("/xl", one["Target"]))[1:] for one in related}
    long_texts = _long_texts(archive) if "xl/sharedStrings.xml" in archive.namelist() else {}
    sheets, styles = {}, _date_styles(archive)
    for one in _elements(archive, "xl/workbook.xml", "sheet"):
        sheets[one["name"]] = sheet = Scan(one["name"])
        if one.get("id"):
            cells = _XlsxCells(sheet, long_texts, styles)
            _parse(archive, members[one["id"]], cells.start, cells.text)
            cells.finish()
    return sheets


def _date_styles(archive: zipfile.ZipFile) -> DateStyles:
    styles: list[int] = []
    codes: dict[int, str] = {}
    section = ""

    def start(name: str, attributes: dict[str, str]) -> None:
        nonlocal section
        tag, number = local_name(name), attributes.get("numFmtId", "")
        if tag in ("numFmts", "cellStyleXfs", "cellXfs", "dxfs"):
            section = tag
        elif (section, tag) == ("cellXfs", "xf"):
            styles.append(int(number) if number.isdecimal() else 0)
        elif (section, tag) == ("numFmts", "numFmt") and number.isdecimal():
            codes[int(number)] = attributes.get("formatCode", "")

    if "xl/styles.xml" in map(str.lower, archive.namelist()):
        _parse(archive, "xl/styles.xml", start)
    settings = _elements(archive, "xl/workbook.xml", "workbookPr")
    is_1904 = any(setting.get("date1904") in ("1", "true") for setting in settings)
    return DateStyles(styles, codes, is_1904=is_1904)


def _long_texts(archive: zipfile.ZipFile) -> dict[str, int]:
    """Return the lengths of long shared strings by index. calamine copies one for each use."""
    lengths: list[int] = [0]

    def start(name: str, _attributes: dict[str, str]) -> None:
        if local_name(name) == "si":
            lengths.append(0)

    def text(piece: str) -> None:
        lengths[-1] += len(piece)

    _parse(archive, "xl/sharedStrings.xml", start, text)
    return {str(index): one for index, one in enumerate(lengths[1:]) if one > _LONG_TEXT}


class _XlsxCells:
    def __init__(self, sheet: Scan, long_texts: dict[str, int], styles: DateStyles) -> None:
        self._sheet, self._long_texts, self._styles = sheet, long_texts, styles
        self._row = self._column = -1
        self._tag = self._type = self._style = self._value = ""
        self._has_formula = False

    def start(self, name: str, attributes: dict[str, str]) -> None:
        self._tag = tag = local_name(name)
        if tag == "c":
            self.finish()
            self._type, self._style = attributes.get("t", "n"), attributes.get("s", "0")
            self._column += 1
            if place := attributes.get("r"):
                letters = place.rstrip("0123456789")
                self._row, self._column = int(place[len(letters) :]) - 1, _column_number(letters)
        elif tag in ("v", "is") and self._type:
            self._sheet.add(self._row, self._column)
        elif tag == "f":
            self._has_formula = True
        elif tag == "row":
            self.finish()
            self._row, self._column = int(attributes.get("r", self._row + 2)) - 1, -1
        elif tag == "extLst":
            self.finish()

    def text(self, piece: str) -> None:
        if self._tag == "v":
            self._value = (self._value + piece).strip()[:40]

    def finish(self) -> None:
        """End the current cell."""
        if self._type == "s":
            self._sheet.text += self._long_texts.get(self._value, 0)
        elif self._type == "e":
            self._sheet.correct(self._row, self._column, self._value)
        elif self._type == "n" and self._has_formula and not self._value:
            self._sheet.correct(self._row, self._column, _NO_RESULT)
        elif self._type == "n" and self._value:
            with suppress(ValueError):
                correction = self._styles.correction(int(self._style), float(self._value))
                if correction is not None:
                    self._sheet.correct(self._row, self._column, correction)
        self._type, self._value, self._has_formula = "", "", False


class _Ods:
    def __init__(self, archive: zipfile.ZipFile) -> None:
        self.sheets: dict[str, Scan] = {}
        self._sheet = Scan("")
        self._rows = self._columns = range(0)
        self._is_error = False
        if any(_elements(archive, "META-INF/manifest.xml", "encryption-data")):
            raise Unreadable("the workbook is protected by a password; save it without one")
        _parse(archive, "content.xml", self._start, self._text)
        for sheet in self.sheets.values():  # calamine loads all sheets of this format at once.
            sheet.require_loadable()

    def _start(self, name: str, attributes: dict[str, str]) -> None:
        if name == "table:table":
            self._sheet = self.sheets[attributes["table:name"]] = Scan(attributes["table:name"])
            self._rows = range(0)
        elif name == "table:table-row":
            count = int(attributes.get("table:number-rows-repeated", 1))
            self._rows, self._columns = range(self._rows.stop, self._rows.stop + count), range(0)
        elif name in ("table:table-cell", "table:covered-table-cell"):
            count = int(attributes.get("table:number-columns-repeated", 1))
            self._columns = range(self._columns.stop, self._columns.stop + count)
            self._is_error = attributes.get("calcext:value-type") == "error"
            if any(key.startswith("office:") for key in attributes):
                self._sheet.add(
                    self._rows.stop - 1, self._columns.stop - 1, len(self._rows) * count
                )

    def _text(self, piece: str) -> None:
        self._sheet.text += len(piece) * len(self._rows) * len(self._columns) * bool(piece.strip())
        if self._is_error and piece.strip():
            self._is_error = False
            self._sheet.require_loadable()
            for row in self._rows:
                for column in self._columns:
                    self._sheet.correct(row, column, piece.strip()[:40])
