"""Column surveys: the types and notations that the values of a file's columns have.

A column is judged by all its values, in a pass before anything is written. The pass is made only if
the sample leaves a type or a notation open.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import filterfalse
from typing import Any, Final

from cluster_core.graph.model.temporal import from_text
from kotoba_server.importer.model.columns import Column
from kotoba_server.importer.model.content import Table
from kotoba_server.importer.model.headers import column_of, is_typed
from kotoba_server.importer.model.notations import (
    NULL_MARKERS,
    PLAIN_INTEGER,
    date_readings,
    exact_number,
    formatted_date,
    is_exact,
    may_be_list,
    number_readings,
)
from kotoba_server.importer.model.sources import Source
from kotoba_server.importer.planning.codes import Fractions
from kotoba_server.importer.planning.samples import Field, Sample, cell_batches
from kotoba_server.importer.reading import content_of

__all__ = ["DATED", "NUMERIC", "Survey", "infers_types", "surveys_of"]

NUMERIC: Final = frozenset({"int", "float"})
DATED: Final = frozenset({"date", "localdatetime", "datetime"})
_FLOAT_DIGITS: Final = 15
_SHORT_INTS: Final = re.compile(r"(?:(?:0|-?[1-9]\d{0,14})\n)*+", re.ASCII)
_SHORT_FLOATS: Final = re.compile(r"(?:-?(?:0|[1-9]\d{0,6})(?:\.\d{1,8})?\n)*+", re.ASCII)
_FLOATS: Final = re.compile(r"(?:-?\d+\.\d+\n)*+", re.ASCII)
_HAS_OFFSET: Final = re.compile(r"T.*[Z+\[-]")


@dataclass(slots=True)
class Survey:
    """Type inference state of one column."""

    sampled: Field
    column: Column
    infers: bool
    is_cautious: bool = False
    """If true, dates, yes and no stay text, and so does a number in doubt."""
    kinds: set[str] = field(default_factory=set)
    """The types of the values; "text" ends the survey of an untyped column."""
    proven: set[str] = field(default_factory=set)
    """The decimal separators or date orders that some value requires."""
    unclear: tuple[int, str] | None = None
    """A value with two readings, and its line."""
    obstacle: tuple[int, str] | None = None
    """The first value that is text, and its line."""
    separated: str | None = None
    """The first number with a comma or several points, which may also be a list."""
    irregular: str | None = None
    """The first value that is no plain integer. In a key, NA is such a value, and no gap."""
    fits_float: bool = True
    """False if some value has more characters than a float surely has digits."""
    has_thousands: bool = False
    """True if some number has separators of thousands, and can be no list."""
    has_gaps: bool = False
    has_fractions: bool = False
    has_long_ints: bool = False
    fractions: Fractions = field(default_factory=Fractions)

    @property
    def is_open(self) -> bool:
        if self.is_cautious:
            return self.kinds <= NUMERIC or self.kinds == {"bool"}
        return "text" not in self.kinds

    @property
    def kind(self) -> str | None:
        """The declared type, or else the inferred one."""
        if not self.infers:
            return self.column.kind
        return self.found if self.is_open else None

    @property
    def found(self) -> str | None:
        """The type that the surveyed values have."""
        if self.kinds in ({"float"}, {"int", "float"}):
            is_padded = self.has_gaps and not self.has_fractions  # pandas writes 1985.0 then
            return "int" if is_padded else None if self.has_long_ints else "float"
        if self.kinds == {"date", "localdatetime"}:
            return "localdatetime"
        if self.kinds and self.kinds <= {"bool", "yes", "no"}:
            return None if self.kinds == {"no"} else "bool"  # NO alone may be a country
        return next(iter(self.kinds)) if len(self.kinds) == 1 and "text" not in self.kinds else None

    def add(self, cells: Sequence[Any], lines: Sequence[int], list_delimiter: str) -> None:
        texts = dict.fromkeys(cell for cell in cells if isinstance(cell, str))
        self.fractions.add("\n".join(texts))
        self.fits_float = self.fits_float and max(map(len, texts), default=0) <= _FLOAT_DIGITS
        if self._add_plain_numbers(texts):
            return
        if self.irregular is None:
            given = (text for text in texts if text not in self.column.notation.nulls)
            self.irregular = next(filterfalse(PLAIN_INTEGER.fullmatch, given), None)
        for cell in texts:
            for text in map(
                str.strip, cell.split(list_delimiter) if self.column.is_list else [cell]
            ):
                if text in self.column.notation.nulls or text in NULL_MARKERS:
                    self.has_gaps = True
                elif self._add(text) and self.unclear is None:
                    self.unclear = lines[cells.index(cell)], text
            if "text" in self.kinds:
                self.obstacle = lines[cells.index(cell)], cell
                return

    def _add_plain_numbers(self, texts: dict[str, None]) -> bool:
        """Survey many values at once, if they can show nothing new but their type."""
        self.has_gaps |= texts.pop("", False) is None
        joined = "\n".join(texts) + "\n"
        if joined.count("\n") != len(texts) or self.column.notation.nulls & texts.keys():
            return False
        if _SHORT_INTS.fullmatch(joined):
            self.kinds.add("int")
            return True
        if not self.has_fractions or "." not in self.proven:
            return False
        if _SHORT_FLOATS.fullmatch(joined):
            return True
        return bool(_FLOATS.fullmatch(joined)) and all(repr(float(one)) == one for one in texts)

    def _add(self, text: str) -> bool:
        """Survey one value, and return whether it has two readings."""
        notation, declared = self.column.notation, self.column.kind
        chosen, readings = notation.decimal, {} if declared in DATED else number_readings(text)
        if not readings and declared not in NUMERIC:
            iso = notation.date_format and formatted_date(text, notation.date_format)
            chosen = notation.date_order
            readings = {"dmy": iso, "mdy": iso} if iso else date_readings(text)
        if chosen is not None:
            readings = {chosen: readings[chosen]} if chosen in readings else {}
        if len(readings) == 1:
            self.proven.update(readings)
        if self.infers:
            self.kinds.add(self._kind_of(text, readings))
        return len(set(readings.values())) > 1

    def _kind_of(self, text: str, readings: dict[str, str]) -> str:
        if not readings:
            known = {"true": "bool", "false": "bool", "yes": "yes", "no": "no"}
            return known.get(text.lower(), "text")
        notation, standard = next(iter(readings.items()))
        if notation in ("dmy", "mdy"):
            return _date_kind(standard)
        if (number := exact_number(text, standard)) is None:
            return "text"
        if "," in text or text.count(".") > 1:
            self.separated = self.separated or text
            self.has_thousands |= isinstance(number, int) and not may_be_list(text)
        if len(set(readings.values())) > 1:
            return "int"  # It becomes a float if the separator proves to be a decimal one.
        if isinstance(number, int):
            self.has_long_ints |= not is_exact(standard)
            return "int"
        self.has_fractions |= not standard.endswith(".0")
        return "float"


def _date_kind(iso: str) -> str:
    kind = "date" if "T" not in iso else "datetime" if _HAS_OFFSET.search(iso) else "localdatetime"
    try:
        from_text(kind, iso)
    except ValueError:
        return "text"
    return kind


def infers_types(source: Source, sample: Sample) -> bool:
    """Test whether the untyped columns of a file get any type but text."""
    if not sample.is_text or source.options.infer_types is not None:
        return sample.is_text and bool(source.options.infer_types)
    return not is_typed(one.text for one in sample.fields)


def surveys_of(source: Source, sample: Sample) -> list[Survey]:
    """Survey the columns of numbers and dates, and those whose type is inferred."""
    surveys, infers = list[Survey](), infers_types(source, sample)
    for one in sample.fields if sample.lines else ():
        column = column_of(source, one.text, one.key)
        if column.name is None or column.role not in ("property", "id"):
            continue
        if column.kind in NUMERIC | DATED or (column.kind is None and infers):
            is_cautious = not source.options.infer_types
            surveys.append(Survey(one, column, column.kind is None, is_cautious))
            surveys[-1].add(one.cells, sample.lines, source.list_delimiter)
    if any(map(_needs_all_rows, surveys)):
        _survey_all_rows(source, sample, surveys)
    return surveys


def _needs_all_rows(survey: Survey) -> bool:
    if survey.infers:
        return survey.is_open
    return bool(survey.proven - {"."}) or (survey.unclear is not None and not survey.proven)


def _survey_all_rows(source: Source, sample: Sample, surveys: Sequence[Survey]) -> None:
    places = {one.key: place for place, one in enumerate(sample.fields)}
    with content_of(source) as table:
        assert isinstance(table, Table)
        for batch in cell_batches(table):
            if batch.lines[-1] > sample.lines[-1]:
                for survey in (one for one in surveys if one.is_open):
                    cells = batch.columns[places[survey.sampled.key]]
                    survey.add(cells, batch.lines, source.list_delimiter)
