"""Type inference: chooses the type and the notation of each column from its survey.

By default, an untyped column under a plain header becomes numbers if all its values are, and
booleans if all are true or false. A doubt keeps it as text, with a hint. ``--infer-types`` also
finds dates, yes and no, under any header. By default, a key is inferred only from plain integers.

The files that share a label are judged together, so that a property gets one type.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import reduce
from operator import or_
from typing import Final

from kotoba_server.importer.model.columns import Column
from kotoba_server.importer.model.notations import date_readings, number_readings
from kotoba_server.importer.model.sources import BadSource, Evidence, Hint, Kind, Precedent, Source
from kotoba_server.importer.planning.codes import (
    is_code_column,
    is_quantity,
    may_lose_codes,
    padded_code,
    second_spellings,
)
from kotoba_server.importer.planning.merge_keys import MergeKeys
from kotoba_server.importer.planning.precedents import following, precedent_in
from kotoba_server.importer.planning.samples import (
    Field,
    Sample,
    column_batches,
    labels_of,
    named_columns,
    plain_properties,
)
from kotoba_server.importer.planning.surveys import DATED, NUMERIC, Survey, infers_types, surveys_of

__all__ = ["declared_precedents", "with_types"]

_WIDENED: Final[dict[frozenset[str | None], str]] = {
    NUMERIC: "float",
    frozenset({"date", "localdatetime"}): "localdatetime",
}
_DECLARED: Final[dict[str | None, Precedent]] = {
    "string": "string",
    "escaped": "string",
    "int": "int",
    "float": "float",
    "bool": "bool",
}
_HINT_ROWS: Final = 200
_UNIT_SIGNS: Final = "$€£¥% "
_TEXT_NULLS: Final = ("NULL", "\\N")


class _Shown:
    """The notations that a group of columns shows: those of a file, or those of a property."""

    def __init__(self, surveys: Sequence[Survey]) -> None:
        self.proven = {family: _proven(surveys, family) for family in (NUMERIC, DATED)}
        self.has_numbers = any(one.has_thousands or one.has_fractions for one in surveys)


class _File:
    """A file, and the choices that :func:`_finished` adds to its source."""

    def __init__(self, source: Source, sample: Sample) -> None:
        self.source = source
        self.sample = sample
        self.surveys = surveys_of(source, sample)
        self.shown = _Shown(self.surveys)
        self.implied = dict(source.implied)
        self.inferred = dict(source.inferred)
        self.evidence: dict[str, Evidence] = {}
        self.hints: list[Hint] = []


@dataclass(slots=True)
class _Part:
    """The column that one file has for a property."""

    file: _File
    survey: Survey

    @property
    def key(self) -> str:
        return self.survey.sampled.key

    @property
    def column(self) -> Column:
        return self.file.inferred.get(self.key, self.survey.column)

    def choose(self, column: Column) -> None:
        if self.survey.infers:
            self.file.inferred[self.key] = column
        elif column != self.survey.column:
            self.file.implied[self.key] = column

    def keep_text(self, why: str) -> None:
        self.choose(replace(self.column, kind=None))
        self.file.hints.append(Hint(f", because {why}", (str(self.column.name),)))


def with_types(
    sources: Sequence[Source], samples: Sequence[Sample], keys: MergeKeys
) -> list[Source]:
    """Add inferred types and notations. Raises BadSource if a requested one is unclear."""
    files = [_File(*one) for one in zip(sources, samples, strict=True)]
    if any(survey.infers for file in files for survey in file.surveys):
        for file in files:
            file.source = replace(file.source, row_labels=labels_of(file.source, file.sample))
    for table in _tables_by_label(files):
        _choose_types(table, keys)
    return list(map(_finished, files))


def _choose_types(table: Sequence[_File], keys: MergeKeys) -> None:
    properties = defaultdict[str, list[_Part]](list)
    for part in (_Part(file, survey) for file in table for survey in file.surveys):
        properties[str(part.survey.column.name)].append(part)
    precedents = declared_precedents((file.source, file.sample) for file in table)
    labels = {label for file in table for label in file.source.row_labels}
    key_names = keys.names(table[0].source.kind, labels)
    inferred: dict[str, list[_Part]] = {}
    for name, parts in properties.items():
        siblings = _Shown([part.survey for part in parts])
        for part in parts:
            _resolve(part, siblings)
        if own := [part for part in parts if part.survey.infers]:
            inferred[name] = own
            _share_type(own)
            _record_evidence(own, precedents.get(name))
            _check_key(own, is_merge_key=name in key_names)
    _check_codes(inferred)
    for part in (part for parts in inferred.values() for part in parts):
        _follow(part)


def _tables_by_label(files: Sequence[_File]) -> list[list[_File]]:
    """Group the files that share a label, directly or through others."""
    tables: list[tuple[set[tuple[Kind, str]], list[_File]]] = []
    for file in files:
        labels, members = {(file.source.kind, one) for one in file.source.row_labels}, [file]
        for table in [table for table in tables if not labels.isdisjoint(table[0])]:
            tables.remove(table)
            labels, members = labels | table[0], table[1] + members
        tables.append((labels, members))
    return [members for _, members in tables]


def declared_precedents(files: Iterable[tuple[Source, Sample]]) -> dict[str, Precedent]:
    """Return the types of the properties that these files give without inference."""
    found: dict[str, Precedent] = {}
    for source, sample in files:
        infers = infers_types(source, sample)
        for one, column in named_columns(source, sample):
            if column.is_list or (column.kind is None and infers):
                continue
            own = _DECLARED.get(column.kind) if column.kind else precedent_in(one.cells)
            if own is not None and found.get(str(column.name)) != "string":
                found[str(column.name)] = own
    return found


def _resolve(part: _Part, siblings: _Shown) -> None:
    """Choose a column's type and notation. What its own values leave open, the other columns of its
    file decide, and then the same column of other files.
    """
    survey, source = part.survey, part.file.source
    column, kind = survey.column, survey.kind
    if kind is None:
        is_clear = survey.proven in ({"."}, {","}) and not _may_join_items(survey, siblings)
        decimal = next(iter(survey.proven)) if is_clear else None
        notation = column.notation._replace(decimal=column.notation.decimal or decimal)
        part.choose(replace(column, notation=notation))
        return
    family = NUMERIC if kind in NUMERIC else DATED
    in_file = part.file.shown.proven[family]
    proven = survey.proven or in_file or siblings.proven[family]
    doubts_commas = "." in in_file or _may_have_lists(part)
    if survey.infers and survey.is_cautious and "," in survey.proven and doubts_commas:
        part.keep_text(f"{survey.separated!r} may be a list; {_converting(part, kind)}")
        return
    if survey.unclear is not None:
        line, text = survey.unclear
        if kind in NUMERIC and not survey.proven:
            if "." in text and (survey.infers or kind == "float"):
                # That is the standard notation, unless something objects.
                is_doubted = not proven and _may_have_thousands(part)
                proven = set() if is_doubted else proven | {"."}
            elif not proven and not survey.infers and kind == "int" and "." not in text:
                proven = {"."}  # only thousands give an integer
        if len(proven) != 1:
            if survey.infers and (survey.is_cautious or (kind in NUMERIC and "." in text)):
                part.keep_text(_why(kind, text))
                return
            raise BadSource(f"{source.path}: line {line}, column {column.name}: {_why(kind, text)}")
        if survey.infers and kind == "int" and any(mark in text for mark in proven):
            kind = None if survey.has_long_ints else "float"
    if kind == "int" and _may_join_items(survey, siblings):
        part.keep_text(f"{survey.separated!r} may be a list; {_converting(part, kind)}")
        return
    chosen = next(iter(proven)) if len(proven) == 1 else None
    notation = column.notation
    if kind in DATED and (survey.proven or survey.unclear):
        notation = notation._replace(date_order=chosen)
    elif kind in NUMERIC and (survey.unclear or survey.proven == {","}):
        notation = notation._replace(decimal=chosen)
    part.choose(replace(column, kind=kind, notation=notation))


def _proven(surveys: Iterable[Survey], kinds: frozenset[str]) -> set[str]:
    sure = (survey for survey in surveys if survey.kind in kinds and not _may_join_items(survey))
    return {mark for survey in sure for mark in survey.proven}


def _may_have_lists(part: _Part) -> bool:
    """Files with decimal commas seldom have commas as their delimiter too."""
    column = part.survey.column
    is_open = column.notation.decimal is None and not is_quantity(column)
    return is_open and part.file.sample.delimiter == ","


def _may_join_items(survey: Survey, siblings: _Shown | None = None) -> bool:
    """``101,102,103`` is one integer only if an option, its name or another value says so."""
    if survey.separated is None or survey.has_thousands or survey.has_fractions:
        return False
    is_open = survey.column.notation.decimal is None and not is_quantity(survey.column)
    return is_open and not (siblings and siblings.has_numbers)


def _may_have_thousands(part: _Part) -> bool:
    """Semicolons suggest decimal commas. So does ``12.400`` beside ``950``, not ``950.000``."""
    fractions = part.survey.fractions
    is_ragged = fractions.has_padding and fractions.has_integers
    return part.survey.infers and (part.file.sample.delimiter == ";" or is_ragged)


def _converting(part: _Part, kind: str = "float") -> str:
    return f"--map '{part.survey.sampled.text}={part.column.name}:{kind}' converts it"


def _share_type(parts: Sequence[_Part]) -> None:
    """Integers widen to floats and dates to timestamps. Any other mixture stays text."""
    kinds = {part.column.kind for part in parts if part.survey.kinds}
    kind = next(iter(kinds)) if len(kinds) == 1 else _WIDENED.get(frozenset(kinds))
    ints = (part for part in parts if part.column.kind == "int")
    if kind == "float" and not all(part.survey.fits_float for part in ints):
        kind = None
    for part in parts:
        if kind is None and part.column.kind is not None:
            part.keep_text("another file of this label has other values in it")
        else:
            part.choose(replace(part.column, kind=kind))


def _record_evidence(parts: Sequence[_Part], precedent: Precedent | None) -> None:
    irregular = next(filter(None, (part.survey.irregular for part in parts)), None)
    for part in parts:
        part.file.evidence[part.key] = Evidence(part.survey.fits_float, irregular, precedent)


def _check_key(parts: Sequence[_Part], *, is_merge_key: bool) -> None:
    """By default, take back the type of a key unless all its values are plain integers."""
    for part in parts if is_merge_key else ():
        part.choose(replace(part.column, is_merge_key=True))
    if not any(part.column.is_key for part in parts):
        return
    for part in (part for part in parts if part.survey.is_cautious):
        irregular = part.file.evidence[part.key].irregular
        if irregular is not None and (kind := part.column.kind) is not None:
            why = f"it is a key, and {irregular[:40]!r} is no plain integer"
            part.keep_text(f"{why}; {_converting(part, kind)}")


def _check_codes(properties: Mapping[str, Sequence[_Part]]) -> None:
    """Take back the inferred type float from the columns of codes, and warn if in doubt."""
    versions: dict[str, str] = {}
    suspects = defaultdict[_File, dict[str, Column]](dict)
    for name, parts in properties.items():
        if (column := parts[0].column).kind != "float":
            continue
        fractions = reduce(or_, (part.survey.fractions for part in parts))
        if version := padded_code(column, fractions):
            versions[name] = version
        elif may_lose_codes(column, fractions):
            for part in parts:
                suspects[part.file][part.key] = column
    for name, code in (versions | second_spellings(_suspect_cells(suspects))).items():
        parts = properties[name]
        is_code = name in versions or is_code_column(parts[0].column)
        for part in parts:
            if is_code:
                part.keep_text(f"a float would drop the last zero of {code!r}; {_converting(part)}")
            else:
                warning = (
                    f"warning: as a float, {code!r} equals another value of {name}; if they are "
                    f"codes, --map '{part.survey.sampled.text}={name}:string' keeps them apart"
                )
                part.file.hints.append(Hint(warning))


def _suspect_cells(
    suspects: Mapping[_File, Mapping[str, Column]],
) -> Iterator[tuple[Column, Sequence[str]]]:
    """Read each file once, for all its columns."""
    for file, columns in suspects.items():
        for batch in column_batches(file.source, columns):
            yield from ((columns[key], cells) for key, cells in batch.items())


def _follow(part: _Part) -> None:
    evidence = part.file.evidence[part.key]
    column = following(part.column, evidence, evidence.precedent, part.file.source.options)
    if column.kind is None and part.column.kind is not None:
        part.keep_text("another file of this label has it as text; --infer-types converts it")
    else:
        part.choose(column)


def _finished(file: _File) -> Source:
    """Add the notes and hints for the chosen columns."""
    sample = file.sample
    source = replace(
        file.source, implied=file.implied, inferred=file.inferred, evidence=file.evidence
    )
    planned = {**source.implied, **source.inferred}
    if any(one.text == "~id" for one in sample.fields):
        instants = _gremlin_instants(file.surveys, planned)
        inferred = {key: instants.get(key, one) for key, one in source.inferred.items()}
        source = replace(source, implied={**source.implied, **instants}, inferred=inferred)
    columns = [(one, planned.get(one.sampled.key, one.column)) for one in file.surveys]
    typed = [(survey, column) for survey, column in columns if column.kind is not None]
    return replace(
        source,
        notes=(*source.notes, *_notes(column for one, column in typed if column != one.column)),
        advice=(
            *map(Hint, _decimal_warnings([survey for survey, _ in typed])),
            *_hints(source, sample, file.surveys),
            *map(Hint, _text_cell_hints(source, sample)),
            *file.hints,
        ),
    )


def _why(kind: str | None, text: str) -> str:
    if kind in NUMERIC:
        point, comma = number_readings(text).values()
        return f"{text!r} is {point} with --decimal . and {comma} with --decimal , so give one"
    return (
        f"{text!r} may have the day or the month first; give --date-format %d/%m/%Y or "
        "--date-format %m/%d/%Y"
    )


def _gremlin_instants(surveys: Sequence[Survey], planned: dict[str, Column]) -> dict[str, Column]:
    """Gremlin's type Date also has a time."""
    return {
        one.sampled.key: replace(planned.get(one.sampled.key, one.column), kind="datetime")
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


def _decimal_warnings(surveys: Sequence[Survey]) -> list[str]:
    """Warn of decimal commas in a file that has decimal points: ``1,2`` may be a short list."""
    numeric = [survey for survey in surveys if survey.kind in NUMERIC]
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
            kind = _sampled_kind(one, column)
            if kind is not None and (wants_all or kind in DATED):
                spec = f"{one.text}={column.name}:{kind}"
                hints.append(f"{column.name} is stored as text; --map '{spec}' converts it")
    return hints


def _hints(source: Source, sample: Sample, surveys: Sequence[Survey]) -> Iterator[Hint]:
    """Suggest the options that would make use of what the sample shows."""
    names = [str(one.column.name) for one in surveys if one.infers and one.found and not one.kind]
    gain = "also finds dates, and reads yes and no as booleans"
    if sample.is_text and source.options.infer_types is None and not infers_types(source, sample):
        untyped = (one for one in plain_properties(source, sample) if one[1].kind is None)
        names = [str(column.name) for one, column in untyped if _sampled_kind(one, column)]
        gain = "finds numbers, booleans and dates"
    if names:
        yield Hint(f"; --infer-types {gain}", tuple(names))
    for survey in (one for one in surveys if one.obstacle):
        cells = [cell.strip(_UNIT_SIGNS) for cell in survey.sampled.cells[:_HINT_ROWS] if cell]
        typed = sum(bool(number_readings(cell) or date_readings(cell)) for cell in cells)
        if survey.obstacle is not None and 2 * typed > len(cells):
            line, text = survey.obstacle
            yield Hint(f" because of {text[:40]!r} in line {line}", (str(survey.column.name),))
    texts = [one for one, column in named_columns(source, sample) if column.kind is None]
    for marker in _TEXT_NULLS if sample.is_text else ():
        if marker not in source.options.nulls and any(marker in one.cells for one in texts):
            yield Hint(f"{marker} stayed text; --null '{marker}' makes it a missing value")


def _sampled_kind(sampled: Field, column: Column) -> str | None:
    survey = Survey(sampled, column, infers=True)
    survey.add(sampled.cells, range(len(sampled.cells)), "")
    return survey.kind
