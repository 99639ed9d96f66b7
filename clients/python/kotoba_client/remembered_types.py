"""The Cypher types that a DataFrame's dtypes hide, kept so that a round trip changes no value.

``to_pandas`` turns dates into timestamps, offsets into UTC, integers among floats into floats, and
hours of a duration into days. It notes what it changed in the frame's ``attrs``, and a frame that
is loaded or passed as a parameter is converted back. The notes are keyed by value, so they hold
after rows are filtered, sorted or edited. An integer is also keyed by its row, since a computed
float may equal it by chance. The notes are one JSON string, because pandas copies ``attrs`` in
every operation, and writes them to Parquet.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, tzinfo
from functools import lru_cache
from typing import Any, Final, Literal, cast

import msgspec

from kotoba_client.temporal import Temporal

__all__ = ["ColumnNote", "notes_by_name", "notes_on", "notes_on_row", "remember_types"]

ATTRIBUTE: Final = "kotoba_types"
_DAY_NS: Final = 86_400 * 10**9
_MIDNIGHT: Final = re.compile(r"T00:00(:00(\.0+)?)?$")
_OFFSET: Final = re.compile(r"[+-]\d\d:\d\d(:\d\d)?$")
_DAYS: Final = re.compile(r"P(-?\d+)D")


class ColumnNote(msgspec.Struct, omit_defaults=True):
    """The original *form* of a column's values: a zone, ``int``, or a duration's text.

    The empty form stands for a value that converts back by itself.
    """

    kind: Literal["date", "datetime", "duration", "number", "other"]
    dtype: str
    position: int
    usual: str = ""
    """The form of all other values."""
    by_value: dict[int, str] = {}
    """Keyed by nanoseconds."""
    by_row: dict[int, tuple[int, str]] = {}
    """The value and form of integers, and of times whose form is not the first of their value."""

    def restore(self, values: list[Any], rows: Iterable[Any]) -> list[Any]:
        """Return the Cypher values of converted cells. ``rows`` has their index labels."""
        if self.kind == "date":
            return [_as_date(value) or value for value in values]
        return list(map(self._restored, values, rows))

    def _restored(self, value: Any, row: Any) -> Any:
        if (number := _number(self.kind, value)) is None:
            return value
        original, form = self.by_row.get(row, (None, ""))
        if original != number:
            form = self.by_value.get(number, self.usual)
        if not form or form == _form(value):
            return value
        if self.kind == "number":
            return number
        if self.kind == "duration":
            return Temporal("duration", form)
        with suppress(OverflowError, KeyError):  # beyond the years of Python, or an unknown zone
            moved = cast("datetime", value.to_native()).astimezone(_zone(form))
            return Temporal.of(moved, number % 1000)
        return value


_Notes = dict[str, ColumnNote]


def remember_types(frame: Any, columns: Mapping[str, Sequence[Any]]) -> None:
    """Note in ``frame`` how it differs from the Cypher values that it was made of."""
    notes = {
        name: _note(values, dtype, position)
        for position, ((name, values), dtype) in enumerate(
            zip(columns.items(), frame.dtypes, strict=True)
        )
    }
    if any(note.kind != "other" for note in notes.values()):
        frame.attrs[ATTRIBUTE] = msgspec.json.encode(notes).decode()


def _note(values: Sequence[Any], dtype: Any, position: int) -> ColumnNote:
    note = ColumnNote("other", str(dtype), position)
    if dtype.kind == "f" and int in set(map(type, values)):
        note.kind = "number"
    elif dtype.kind in "mM" and (kind := next(filter(None, values)).kind) != "localdatetime":
        note.kind = kind
    if note.kind in ("date", "other"):
        return note
    forms = list(map(_form, values))
    if note.kind == "datetime":
        ((note.usual, _),) = Counter(filter(None, forms)).most_common(1)
    if all(form == note.usual for form in filter(None, forms)):
        return note if note.usual else ColumnNote("other", note.dtype, position)
    if note.kind == "number":
        note.by_row = {row: (value, "int") for row, value in enumerate(values) if forms[row]}
        return note
    first: dict[int, str] = {}
    for row, (value, form) in enumerate(zip(values, forms, strict=True)):
        number = _number(note.kind, value)
        if number is not None and first.setdefault(number, form) != form:
            note.by_row[row] = number, form
    note.by_value = {number: form for number, form in first.items() if form != note.usual}
    return note


def notes_by_name(data: Any) -> _Notes:
    """Return the notes in a pandas DataFrame or Series, under the original column names."""
    text = data.attrs.get(ATTRIBUTE)
    return _decoded(text) if isinstance(text, str) else {}


@lru_cache(maxsize=1)  # for the rows of one frame
def _decoded(text: str) -> _Notes:
    try:
        return msgspec.json.decode(text, type=_Notes)
    except msgspec.DecodeError:  # written by another release
        return {}


def notes_on(frame: Any) -> _Notes:
    """Return the notes that still apply to the columns and index levels of a pandas DataFrame.

    A column with a new name takes the note of a missing one with its dtype and position. For dates
    the dtype is enough, since no other result has it.
    """
    if not (notes := notes_by_name(frame)):
        return {}
    levels = [name for name in frame.index.names if name is not None and name not in frame]
    columns = [*frame.items(), *((name, frame.index.get_level_values(name)) for name in levels)]
    names = {str(name) for name, _ in columns}
    missing = [note for name, note in notes.items() if name not in names]
    found = {}
    for position, (name, column) in enumerate(columns):
        renamed = (
            note
            for note in missing
            if note.dtype == str(column.dtype)
            and (note.kind == "date" or note.position == position)
        )
        note = notes.get(str(name)) or next(renamed, None)
        if note is not None and _applies(note, column):
            found[str(name)] = note
    return found


def notes_on_row(row: Any) -> _Notes:
    """Return the notes that apply to a row of a DataFrame: not to a time in another zone."""

    def applies(note: ColumnNote, value: Any) -> bool:
        return note.kind != "datetime" or note.dtype.endswith(f" {getattr(value, 'tz', None)}]")

    notes = notes_by_name(row)
    return {
        name: notes[name]
        for name, value in row.items()
        if name in notes and applies(notes[name], value)
    }


def _applies(note: ColumnNote, column: Any) -> bool:
    """Return False if the column was given a time of day, or another zone."""
    dtype = str(column.dtype)
    if note.kind == "datetime":
        return dtype.partition(",")[2] == note.dtype.partition(",")[2]
    if note.kind == "date" and dtype.startswith("datetime64"):
        stamps = column.array.dropna()
        return bool((stamps == stamps.normalize()).all())
    return note.kind not in ("date", "other")


def _as_date(value: Any) -> Temporal | None:
    if not isinstance(value, Temporal) or value.kind != "localdatetime":
        return None
    day, is_midnight = _MIDNIGHT.subn("", value.text)
    return Temporal("date", day) if is_midnight else None


def _number(kind: str, value: Any) -> int | None:
    """Return what a cell and its original have in common, or None if it has no form to restore."""
    if kind == "number":
        is_whole = type(value) is int or (type(value) is float and value.is_integer())
        return int(value) if is_whole else None
    if isinstance(value, Temporal) and value.kind == kind:
        with suppress(ValueError):
            return value.to_nanoseconds()
    return None


def _form(value: Any) -> str:
    if not isinstance(value, Temporal):
        return "int" if type(value) is int else ""
    if value.kind == "duration":
        days, nanoseconds = _DAYS.match(value.text), value.to_nanoseconds()
        whole_days = abs(nanoseconds) // _DAY_NS * (-1 if nanoseconds < 0 else 1)
        return "" if whole_days == (int(days[1]) if days else 0) else value.text
    if zone := value.text.partition("[")[2]:
        return zone.removesuffix("]")
    return offset[0] if (offset := _OFFSET.search(value.text)) else "+00:00"


def _zone(form: str) -> tzinfo | None:
    if form[0] in "+-":
        return datetime.fromisoformat(f"1970-01-01T00:00{form}").tzinfo
    from zoneinfo import ZoneInfo  # imported lazily to keep CLI startup fast

    return ZoneInfo(form)
