"""Column surveys: infer types, and find the notation of numbers and dates.

A column is judged by all its values, in a pass before anything is written. Without
``--infer-types``, that pass is made only if the sample has a value in an unusual notation.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Any, Final

from cluster_core.graph.model.temporal import from_text
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from kotoba_server.importer.model.columns import Column
from kotoba_server.importer.model.content import Table
from kotoba_server.importer.model.headers import column_of
from kotoba_server.importer.model.notations import (
    NULL_MARKERS,
    date_readings,
    formatted_date,
    number_readings,
)
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.planning.codes import Fractions, is_code_column, lost_code
from kotoba_server.importer.planning.samples import (
    Field,
    Sample,
    cell_batches,
    cells_of,
    plain_properties,
)
from kotoba_server.importer.reading import content_of

__all__ = ["with_shared_types"]

_NUMERIC: Final = frozenset({"int", "float"})
_DATED: Final = frozenset({"date", "localdatetime", "datetime"})
_WIDENED: Final[dict[frozenset[str | None], str]] = {
    _NUMERIC: "float",
    frozenset({"date", "localdatetime"}): "localdatetime",
}
_SHORT_INTS: Final = re.compile(r"(?:(?:0|-?[1-9]\d{0,14})\n)*+", re.ASCII)
_SHORT_FLOATS: Final = re.compile(r"(?:-?(?:0|[1-9]\d{0,6})(?:\.\d{1,8})?\n)*+", re.ASCII)
_CODE: Final = re.compile(r"\+.*|-?0\d.*|\d+[eE]\d+|.*[ .,]|.* .*|(\d+\.){3}\d+")
"""Texts that could be read as numbers, but are postal codes, phone numbers and the like."""
_HAS_OFFSET: Final = re.compile(r"T.*[Z+\[-]")
_FLOAT_DIGITS: Final = 17
_EXACT_DIGITS: Final = 15
_HINT_ROWS: Final = 200
_TEXT_NULLS: Final = ("NULL", "\\N")


@dataclass(slots=True)
class _Survey:
    """Type inference state of one column."""

    sampled: Field
    column: Column
    infers: bool
    kinds: set[str] = field(default_factory=set)
    """The types of the values; "text" ends the survey of an untyped column."""
    proven: set[str] = field(default_factory=set)
    """The decimal separators or date orders that some value requires."""
    unclear: tuple[int, str] | None = None
    """A value with two readings, and its line."""
    obstacle: tuple[int, str] | None = None
    """The first value that is text, and its line."""
    has_gaps: bool = False
    has_fractions: bool = False
    has_long_ints: bool = False
    fractions: Fractions = field(default_factory=Fractions)

    @property
    def is_open(self) -> bool:
        return "text" not in self.kinds

    @property
    def kind(self) -> str | None:
        if not self.infers:
            return self.column.kind
        if self.kinds in ({"float"}, {"int", "float"}):
            is_padded = self.has_gaps and not self.has_fractions  # pandas writes 1985.0 then
            return "int" if is_padded else None if self.has_long_ints else "float"
        if self.kinds == {"date", "localdatetime"}:
            return "localdatetime"
        if self.kinds and self.kinds <= {"bool", "no"}:  # NO alone may be a country
            return "bool" if "bool" in self.kinds else None
        return next(iter(self.kinds)) if len(self.kinds) == 1 and self.is_open else None

    def add(self, cells: Sequence[Any], lines: Sequence[int], list_delimiter: str) -> None:
        texts = dict.fromkeys(cell for cell in cells if isinstance(cell, str))
        self.fractions.add("\n".join(texts))
        if self._add_plain_numbers(texts):
            return
        for cell in texts:
            for text in map(
                str.strip, cell.split(list_delimiter) if self.column.is_list else [cell]
            ):
                if text in NULL_MARKERS or text in self.column.notation.nulls:
                    self.has_gaps = True
                elif self._add(text) and self.unclear is None:
                    self.unclear = lines[cells.index(cell)], text
            if not self.is_open:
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
        return self.has_fractions and "." in self.proven and bool(_SHORT_FLOATS.fullmatch(joined))

    def _add(self, text: str) -> bool:
        """Survey one value, and return whether it has two readings."""
        notation, declared = self.column.notation, self.column.kind
        chosen, readings = notation.decimal, {} if declared in _DATED else number_readings(text)
        if not readings and declared not in _NUMERIC:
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
            known = {"true": "bool", "false": "bool", "yes": "bool", "no": "no"}
            return known.get(text.lower(), "text")
        notation, standard = next(iter(readings.items()))
        if notation in ("dmy", "mdy"):
            return _date_kind(standard)
        if _CODE.fullmatch(text) or len(standard) > 400:
            return "text"
        if len(set(readings.values())) > 1:
            return "int"  # `_resolved` makes it a float if the separator is a decimal one
        is_exact = _is_exact(standard)
        if standard.lstrip("-").isdecimal():
            self.has_long_ints |= not is_exact
            return "int" if INT_MIN <= int(standard) <= INT_MAX else "text"
        self.has_fractions |= not standard.endswith(".0")
        return "float" if is_exact else "text"


def _is_exact(text: str) -> bool:
    """Test whether a float keeps every digit of a number."""
    number = Decimal(text)
    digits = len("".join(map(str, number.as_tuple().digits)).rstrip("0")) or 1
    return digits <= _FLOAT_DIGITS and Decimal(f"{float(text):.{digits}g}") == number


def _date_kind(iso: str) -> str:
    kind = "date" if "T" not in iso else "datetime" if _HAS_OFFSET.search(iso) else "localdatetime"
    try:
        from_text(kind, iso)
    except ValueError:
        return "text"
    return kind


def _with_types(source: Source, sample: Sample, fractions: defaultdict[str, Fractions]) -> Source:
    """Add inferred types and notations to a table's columns. Raises BadSource if one is unclear."""
    if not sample.lines:
        return replace(source, hints=tuple(_text_cell_hints(source, sample)))
    surveys = _surveys(source, sample)
    for survey in surveys:
        survey.fractions = fractions[survey.sampled.key]
        survey.add(survey.sampled.cells, sample.lines, source.list_delimiter)
    sampled = surveys
    if not source.options.infer_types:
        surveys = [survey for survey in surveys if not survey.infers]
    if any(_needs_all_rows(survey) for survey in surveys):
        _survey_all_rows(source, sample, surveys)
    marks = {mark for one in surveys if one.kind in _NUMERIC for mark in one.proven}
    orders = {order for one in surveys if one.kind in _DATED for order in one.proven}
    implied = {
        one.sampled.key: _resolved(source, one, marks if one.kind in _NUMERIC else orders)
        for one in surveys
        if one.kind is not None
    }
    if any(one.text == "~id" for one in sample.fields):
        implied |= _gremlin_instants(surveys, implied)
    changed = {
        s.sampled.key: c for s in surveys if (c := implied.get(s.sampled.key, s.column)) != s.column
    }
    notes = _notes(changed.values())
    return replace(
        source,
        implied={**source.implied, **changed},
        notes=(*source.notes, *notes),
        hints=(
            *_decimal_warnings(surveys),
            *_hints(source, sampled),
            *_text_cell_hints(source, sample),
        ),
    )


def with_shared_types(sources: Sequence[Source], samples: Sequence[Sample]) -> list[Source]:
    """Give the parts of one table, which have the same labels and header, the same inferred types.

    Integers widen to floats and dates to timestamps. Any other mixture stays text.
    """
    typed = list(sources)
    tables: dict[object, list[int]] = {}
    for place, (source, sample) in enumerate(zip(sources, samples, strict=True)):
        if source.options.infer_types and sample.is_text and source.labels:
            header = tuple(one.text for one in sample.fields)
            tables.setdefault((source.kind, source.labels, header), []).append(place)
        else:
            tables[place] = [place]
    for parts in tables.values():
        fractions = defaultdict[str, Fractions](Fractions)
        for part in parts:
            typed[part] = _with_types(sources[part], samples[part], fractions)
        if not (sources[parts[0]].options.infer_types and samples[parts[0]].is_text):
            continue
        for place, one in enumerate(samples[parts[0]].fields):
            columns = {
                part: column_of(typed[part], one.text, one.key)
                for part in parts
                if column_of(sources[part], one.text, one.key).kind is None
            }
            kinds = {
                column.kind
                for part, column in columns.items()
                if column.kind or _has_values(samples[part].fields[place])
            }
            kind = _WIDENED.get(frozenset(kinds))
            ints = (typed[part] for part, column in columns.items() if column.kind == "int")
            if kind == "float" and any(_has_long_ints(source, one.key) for source in ints):
                kind = None
            for part, column in columns.items() if len(kinds) > 1 else ():
                shared = replace(column, kind=kind)
                typed[part] = replace(typed[part], implied={**typed[part].implied, one.key: shared})
            checked = _with_codes([typed[part] for part in columns], one, fractions[one.key])
            for part, source in zip(columns, checked, strict=True):
                typed[part] = source
    return typed


def _with_codes(parts: Sequence[Source], sampled: Field, fractions: Fractions) -> Sequence[Source]:
    """Take back the inferred type float from a column of codes, and warn if in doubt."""
    key = sampled.key
    columns = [column_of(part, sampled.text, key) for part in parts]
    floats = [column for column in columns if column.kind == "float"]
    cells = (cell for part in parts for cell in cells_of(part, key))
    if not floats or (code := lost_code(floats[0], fractions, cells)) is None:
        return parts
    name = floats[0].name
    if not is_code_column(floats[0]):
        hint = (
            f"warning: as a float, {code!r} equals another value of {name}; if they are codes, "
            f"--map '{sampled.text}={name}:string' keeps them apart"
        )
        return [replace(part, hints=(*part.hints, hint)) for part in parts]
    hint = (
        f"{name} stayed text, because a float would drop the last zero of {code!r}; "
        f"--map '{sampled.text}={name}:float' converts it"
    )
    return [
        replace(
            part,
            implied={**part.implied, key: replace(column, kind=None)},
            hints=(*part.hints, hint),
        )
        for part, column in zip(parts, columns, strict=True)
    ]


def _has_long_ints(source: Source, key: str) -> bool:
    return any(len(cell) > _EXACT_DIGITS for cell in cells_of(source, key))


def _has_values(sampled: Field) -> bool:
    return any(cell.strip() and cell.strip() not in NULL_MARKERS for cell in sampled.cells if cell)


def _surveys(source: Source, sample: Sample) -> list[_Survey]:
    surveys = []
    for one in sample.fields:
        column = column_of(source, one.text, one.key)
        if column.name is None or column.role not in ("property", "id"):
            continue
        if column.kind in _NUMERIC | _DATED or (column.kind is None and sample.is_text):
            surveys.append(_Survey(one, column, infers=column.kind is None))
    return surveys


def _needs_all_rows(survey: _Survey) -> bool:
    if survey.infers:
        return survey.is_open
    return bool(survey.proven - {"."}) or (survey.unclear is not None and not survey.proven)


def _survey_all_rows(source: Source, sample: Sample, surveys: Sequence[_Survey]) -> None:
    places = {one.key: place for place, one in enumerate(sample.fields)}
    with content_of(source) as table:
        assert isinstance(table, Table)
        for batch in cell_batches(table):
            if batch.lines[-1] > sample.lines[-1]:
                for survey in (one for one in surveys if one.is_open):
                    cells = batch.columns[places[survey.sampled.key]]
                    survey.add(cells, batch.lines, source.list_delimiter)


def _resolved(source: Source, survey: _Survey, in_file: set[str]) -> Column:
    """Choose a column's type and notation. Other columns decide what its own values do not."""
    column, kind = survey.column, survey.kind
    proven = survey.proven or in_file
    if survey.unclear is not None:
        line, text = survey.unclear
        if kind in _NUMERIC and not survey.proven:
            if "." in text and (survey.infers or kind == "float"):
                proven = proven | {"."}  # the standard notation, unless another column objects
            elif not proven and not survey.infers and kind == "int" and "." not in text:
                proven = {"."}  # only thousands give an integer
        if len(proven) != 1:
            raise BadSource(f"{source.path}: line {line}, column {column.name}: {_why(kind, text)}")
        if survey.infers and kind == "int" and any(mark in text for mark in proven):
            kind = None if survey.has_long_ints else "float"
    chosen = next(iter(proven)) if len(proven) == 1 else None
    notation = column.notation
    if kind in _DATED and (survey.proven or survey.unclear):
        notation = notation._replace(date_order=chosen)
    elif kind in _NUMERIC and (survey.unclear or survey.proven == {","}):
        notation = notation._replace(decimal=chosen)
    return replace(column, kind=kind, notation=notation)


def _why(kind: str | None, text: str) -> str:
    if kind in _NUMERIC:
        point, comma = number_readings(text).values()
        return f"{text!r} is {point} with --decimal . and {comma} with --decimal , so give one"
    return (
        f"{text!r} may have the day or the month first; give --date-format %d/%m/%Y or "
        "--date-format %m/%d/%Y"
    )


def _gremlin_instants(surveys: Sequence[_Survey], implied: dict[str, Column]) -> dict[str, Column]:
    """Gremlin's type Date also has a time."""
    return {
        one.sampled.key: replace(implied[one.sampled.key], kind="datetime")
        for one in surveys
        if one.kind == "date" and any("T" in str(cell) for cell in one.sampled.cells)
    }


def _notes(columns: Iterable[Column]) -> list[str]:
    meanings = {
        ",": "decimal commas in {} (--decimal)",
        "dmy": "the day comes first in {} (--date-format)",
        "mdy": "the month comes first in {} (--date-format)",
    }
    names: dict[str, list[str]] = {}
    for column in columns:
        for chosen in {column.notation.decimal, column.notation.date_order} & meanings.keys():
            names.setdefault(str(chosen), []).append(str(column.name))
    return [meanings[chosen].format(", ".join(own)) for chosen, own in names.items()]


def _decimal_warnings(surveys: Sequence[_Survey]) -> list[str]:
    """Warn of decimal commas in a file that has decimal points: ``1,2`` may be a short list."""
    numeric = [survey for survey in surveys if survey.kind in _NUMERIC]
    point = next((survey.column.name for survey in numeric if "." in survey.proven), None)
    return [
        f"warning: {survey.column.name} was read with decimal commas, but {point} has decimal "
        f"points; {'--decimal . or ' if survey.infers else ''}"
        f"--map '{survey.sampled.text}={survey.column.name}:string' keeps it as text"
        for survey in numeric
        if point is not None and "," in survey.proven
    ]


def _text_cell_hints(source: Source, sample: Sample) -> list[str]:
    """Point out the text that could be converted, in a format whose values have types.

    JSON has no dates, and text in a workbook is often an accident. Other quoted numbers are
    presumably meant so, unless ``--infer-types`` is given.
    """
    hints = []
    wants_all = source.format == "spreadsheet" or source.options.infer_types
    for one, column in () if sample.is_text else plain_properties(source, sample):
        if column.kind is None and all(cell is None or isinstance(cell, str) for cell in one.cells):
            survey = _Survey(one, column, infers=True)
            survey.add(one.cells, range(len(one.cells)), source.list_delimiter)
            if survey.kind is not None and (wants_all or survey.kind in _DATED):
                spec = f"{one.text}={column.name}:{survey.kind}"
                hints.append(f"{column.name} is stored as text; --map '{spec}' converts it")
    return hints


def _hints(source: Source, surveys: Sequence[_Survey]) -> tuple[str, ...]:
    """Suggest the options that would make use of what the sample shows."""
    hints = []
    untyped = [one for one in surveys if one.infers]
    names = [str(one.column.name) for one in untyped if one.kind and one.column.role != "id"]
    if names and not source.options.infer_types:
        listed = ", ".join(names[:8]) + ", …" * (len(names) > 8)
        hints.append(f"{listed} stayed text; --infer-types finds numbers, booleans and dates")
    for one in untyped if source.options.infer_types else ():
        cells = [cell for cell in one.sampled.cells[:_HINT_ROWS] if cell]
        typed = sum(bool(number_readings(cell) or date_readings(cell)) for cell in cells)
        if one.obstacle is not None and 2 * typed > len(cells):
            line, text = one.obstacle
            hints.append(f"{one.column.name} stayed text because of {text[:40]!r} in line {line}")
    texts = [one for one in untyped if not (one.kind and source.options.infer_types)]
    hints += (
        f"{marker} stayed text; --null '{marker}' makes it a missing value"
        for marker in _TEXT_NULLS
        if marker not in source.options.nulls and any(marker in one.sampled.cells for one in texts)
    )
    return tuple(hints)
