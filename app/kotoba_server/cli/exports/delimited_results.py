"""A Cypher result as a CSV or TSV file that imports unchanged.

Programs read columns by name, so the header is plain as far as a default import allows:

1. A column has the type that a graph export would give it, but the header omits ``int``,
   ``float`` and ``bool`` if inference is sure to find them.
2. Any type but ``escaped`` turns inference off. The header then states all types but ``string``.
3. Text that inference could take for numbers or booleans is ``escaped``.
4. If the import could take a row for a title, a comment or totals, one column becomes ``escaped``
   or ``json``. A file with such a column is read verbatim.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from io import BytesIO
from itertools import batched, chain, pairwise
from typing import Any, BinaryIO, Final

from cluster_core.common.spreadsheets import is_formula
from kotoba_client.arrow import text_of
from kotoba_client.cypher import row_from_json
from kotoba_server.cli.exports.properties import (
    JSON,
    common_kind,
    delimited_cell,
    delimited_kind,
    is_fragile,
    is_plain_name,
    is_property,
    json_header,
)
from kotoba_server.cli.exports.targets import row_writer
from kotoba_server.importer.formats.csv.delimited import has_plain_layout
from kotoba_server.importer.formats.csv.footers import TOTAL_LABELS, is_subtotal, may_be_footer
from kotoba_server.importer.formats.csv.headings import filled
from kotoba_server.importer.formats.csv.layout import RECORDS_JUDGED
from kotoba_server.importer.model.content import Cells
from kotoba_server.importer.model.notations import NULL_MARKERS, exact_number, number_readings
from kotoba_server.importer.model.role_names import may_be_plain_id

__all__ = ["DelimitedResult", "protection_notes"]

_TEXTS: Final = ("string", "escaped")
_SUMMED_ROWS: Final = 1_000
_INFERRED_FLOATS: Final = (1e-7, 1e15)
"""Beyond these magnitudes, inference may take a float for a code, or find too many digits."""


@dataclass(slots=True)
class _Column:
    name: str
    kinds: set[str] = field(default_factory=set)
    has_nulls: bool = False
    has_fractions: bool = False
    has_extreme_floats: bool = False
    has_words: bool = False
    """True if some text is neither a number, nor a boolean, nor a null marker."""

    def observe(self, value: Any) -> None:
        if value is None:
            self.has_nulls = True
            return
        kind = delimited_kind(value)
        if kind in _TEXTS:
            kind = "escaped" if is_fragile(value) or "\n" in value or "\r" in value else "string"
            self.has_words = self.has_words or _is_word(value.strip())
        elif kind == "float":
            low, high = _INFERRED_FLOATS
            is_usual = type(value) is float and (not value or low <= abs(value) < high)
            self.has_extreme_floats |= not is_usual
            self.has_fractions |= is_usual and not value.is_integer()
        elif kind == "string[]" and (value[0][0] in "[{" or not all(map(str.isprintable, value))):
            kind = JSON  # An import would look for a list in the brackets, or for rows in lines.
        self.kinds.add(kind)

    @property
    def kind(self) -> str:
        return common_kind(self.name, self.kinds or {"string"})

    @property
    def needs_type(self) -> bool:
        if self.kind in ("float", "bool") and may_be_plain_id(self.name):
            return True  # An id is inferred only from integers.
        if self.kind == "float":  # Whole floats beside gaps are how pandas writes integers.
            return self.has_extreme_floats or (self.has_nulls and not self.has_fractions)
        return self.kind not in ("int", "bool", *_TEXTS)


def _is_word(text: str) -> bool:
    if text in NULL_MARKERS or text.lower() in ("true", "false"):
        return False
    return all(exact_number(text, one) is None for one in number_readings(text).values())


class DelimitedResult:
    """Observes all rows, and then writes them. ``reread`` yields the observed batches again."""

    def __init__(
        self, names: Sequence[str], delimiter: str, reread: Callable[[], Iterable[list[list[Any]]]]
    ) -> None:
        self._reread = reread
        self._columns = list(map(_Column, names))
        self._delimiter = delimiter
        self._head: list[list[Any]] = []
        self._last: list[Any] | None = None
        self._has_doubtful_row = False

    def observe(self, rows: Iterable[list[Any]]) -> None:
        for row in map(_storable, rows):
            for column, value in zip(self._columns, row, strict=True):
                column.observe(value)
            if len(self._head) < RECORDS_JUDGED:
                self._head.append(row)
            self._last = row
            self._has_doubtful_row = self._has_doubtful_row or self._is_doubtful(row)

    def _is_doubtful(self, row: list[Any]) -> bool:
        """Test whether an import may take the row for a blank one, a header or a subtotal."""
        first = row[0] if row else 0
        if type(first) is str:
            first = first.strip().removeprefix("\ufeff")
            if first == self._columns[0].name:
                return True
        if first is None or (type(first) is str and first in TOTAL_LABELS):
            return not filled(fields := _fields(row)) or is_subtotal(fields)
        return False

    def write(self, stream: BinaryIO, batches: Iterable[list[list[Any]]]) -> list[str]:
        """Return notes on the fields that were changed for spreadsheets."""
        kinds = self._kinds()
        protected = self._write(stream, kinds, (_storable(row) for rows in batches for row in rows))
        return protection_notes(protected)

    def _kinds(self) -> list[str]:
        kinds = [column.kind for column in self._columns]
        if not self._is_typed(kinds):
            for place, column in enumerate(self._columns):
                if column.kinds == {"string"} and not column.has_words:
                    kinds[place] = "escaped"
        if kinds and {"escaped", JSON}.isdisjoint(kinds) and self._may_be_misread(kinds):
            place = kinds.index("string") if "string" in kinds else 0
            kinds[place] = "escaped" if "string" in kinds else JSON
        return kinds

    def _is_typed(self, kinds: Sequence[str]) -> bool:
        return JSON in kinds or any(column.needs_type for column in self._columns)

    def _may_be_misread(self, kinds: Sequence[str]) -> bool:
        if self._has_doubtful_row:
            return True
        if self._last and may_be_footer(_fields(self._last), self._cells_above_last()):
            return True
        self._write(head := BytesIO(), kinds, self._head)
        return not has_plain_layout(head.getvalue().decode(), self._header(kinds), self._delimiter)

    def _cells_above_last(self) -> Iterator[Cells]:
        above = (row for row, _ in pairwise(chain.from_iterable(self._reread())))
        for rows in batched(map(_fields, map(_storable, above)), _SUMMED_ROWS, strict=False):
            yield Cells(range(len(rows)), list(zip(*rows, strict=True)), ())

    def _header(self, kinds: Sequence[str]) -> list[str]:
        omitted = ("string",) if self._is_typed(kinds) else ("string", "int", "float", "bool")

        def heading(name: str, kind: str) -> str:
            if kind in omitted:
                return name
            return f"{name}:{kind}" if is_plain_name(name) else json_header(name)

        return list(map(heading, (column.name for column in self._columns), kinds))

    def _write(self, stream: BinaryIO, kinds: Sequence[str], rows: Iterable[list[Any]]) -> int:
        """Return the number of formulas."""
        write_row, formulas = row_writer(stream, self._delimiter), 0
        escaped = [place for place, kind in enumerate(kinds) if kind == "escaped"]
        write_row(self._header(kinds))
        for row in rows:
            cells = list(map(delimited_cell, row, kinds))
            # Quotes tell a row of nulls from a blank one.
            write_row(cells if any(cells) else ["", *cells[1:]])
            formulas += sum(is_formula(row[place] or "") for place in escaped)
        return formulas


def _storable(row: list[Any]) -> list[Any]:
    """Replace the values that no property can hold by their JSON text."""
    return [value if is_property(value) else text_of(*row_from_json([value])) for value in row]


def _fields(row: list[Any]) -> list[str]:
    return [delimited_cell(value, "") or "" for value in row]


def protection_notes(count: int) -> list[str]:
    """Tell the user that ``count`` formulas were made text."""
    note = (
        f"{count:,} field{'s' * (count != 1)} got a leading apostrophe, so that "
        "spreadsheets run no formula; Parquet and NDJSON keep text unchanged"
    )
    return [note] if count else []
