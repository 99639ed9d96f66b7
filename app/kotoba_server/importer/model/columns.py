"""Header fields: the role of a column, and the type of its values.

A field is ``name:type``, as in ``neo4j-admin import``; docs/reference/import.md lists the forms::

    personId:ID(person)  name  age:int  tags:string[]  :LABEL
    :START_ID(person)  :END_ID(person)  since:int  :TYPE

``name:escaped`` is a string without its leading apostrophe, which protects it in spreadsheets.
``name:json`` is any value, as in the HTTP API; its name too may be a JSON string.
"""

import math
import re
from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from decimal import Decimal
from functools import partial
from typing import Any, Final, Literal

from cluster_core.common.spreadsheets import unescaped
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.cid import parse_any_cid
from cluster_core.graph.model.spatial import Point, system_named
from cluster_core.graph.model.temporal import TEMPORAL_TYPES, from_text
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import INT_MAX, INT_MIN, value_to_json
from cluster_core.graph.model.vectors import DIMENSION_MAX, VectorValue
from kotoba_server.connection.json_input import BadJson, read_json
from kotoba_server.importer.model.bracketed_lists import bracketed_items
from kotoba_server.importer.model.nested_values import is_nested, json_text
from kotoba_server.importer.model.notations import (
    BOOLEANS,
    NULL_MARKERS,
    WHOLE_FLOAT,
    Notation,
    date_readings,
    exact_number,
    formatted_date,
    iso_time,
    may_be_list,
    number_readings,
)

__all__ = [
    "BOOL_OR_TEXT",
    "EMPTY_STRING",
    "FLOAT_KEY",
    "INT_KEY",
    "NUMBER_OR_TEXT",
    "PANDAS_INDEX",
    "VECTOR",
    "BadColumn",
    "BadValue",
    "Column",
    "Role",
    "bool_or_text",
    "name_in",
    "number_or_text",
    "parse_column",
    "value_of",
    "values_of",
    "vector_type",
]

Role = Literal["property", "id", "label", "start", "end", "type", "ignore", "blank"]
"""A blank column has no name, and must have no values."""

PANDAS_INDEX: Final = re.compile(r"__index_level_(\d+)__")
"""The name, in Parquet and Arrow, of an unnamed pandas index. A typed header is not one."""

NUMBER_OR_TEXT: Final = "number or text"
"""The type of a column that also has text, for a property that holds numbers elsewhere."""
BOOL_OR_TEXT: Final = "boolean or text"
"""The same for a property that holds booleans elsewhere."""
INT_KEY: Final = "integer or text"
"""The type of a key that also has other values, for a property that holds integers elsewhere."""
FLOAT_KEY: Final = "float or text"
"""The same for a property that holds floats elsewhere."""

VECTOR: Final = "vector"
_COORDINATE_TYPES: Final = {
    "byte": "INTEGER8",
    "short": "INTEGER16",
    "int": "INTEGER32",
    "long": "INTEGER64",
    "float": "FLOAT32",
    "double": "FLOAT64",
}
_COORDINATE_NAMES: Final = {stored: name for name, stored in _COORDINATE_TYPES.items()}

_ROLES: Final[dict[str, Role]] = {
    "ID": "id",
    "LABEL": "label",
    "START_ID": "start",
    "END_ID": "end",
    "TYPE": "type",
    "IGNORE": "ignore",
}
_WITH_SPACE: Final = frozenset({"id", "start", "end"})
_ALIASES: Final = {
    "long": "int",
    "integer": "int",
    "short": "int",
    "byte": "int",
    "double": "float",
    "boolean": "bool",
    "char": "string",
}
_UNKNOWN_NOTATION: Final = Notation()
_ROUNDED_FROM: Final = 10**11
_MIDNIGHT: Final = re.compile(r"T00:00(:00([.,]0+)?)?$")
_NON_FINITE: Final = re.compile(r"(?ai)nan|[+-]?inf(inity)?")
_SAFE_DIGITS: Final = 18
"""Any number with this many digits fits in 64 bits."""
_FIELD: Final = re.compile(r"(?P<kind>[A-Za-z_]+)(?:\((?P<space>[^()]*)\))?(?P<list>\[\])?")
_OPTIONS: Final = re.compile(
    r"(:[A-Za-z_]+(?:\([^()]*\))?(?:\[\])?) ?(\{[^{}]*\})(?=(?:\([^()]*\)|\[\])?$)"
)
_GREMLIN: Final[dict[str, Role]] = {"~id": "id", "~label": "label", "~from": "start", "~to": "end"}
_CARDINALITIES: Final = (None, "single", "set")
"""The qualifiers that Gremlin CSV allows in parentheses after a type."""
_HAS_ZONE: Final = re.compile(r"(?:Z|\]|:\d\d(?:[.,]\d+)?[+-][\d:]+)$")
_POINT_TEXT: Final = re.compile(r"(?i)\{([^{}]*)\}|point\(\s*\{([^{}]*)\}\s*\)")
_POINT_KEYS: Final = frozenset({"x", "y", "z", "longitude", "latitude", "height", "crs", "srid"})


class _EmptyString(str):
    __slots__ = ()


EMPTY_STRING: Final[str] = _EmptyString()
"""A field that is the empty string, not a missing value."""


class BadColumn(Exception):
    """A header field is invalid."""


class BadValue(Exception):
    """A field does not match its column's type."""


@dataclass(frozen=True, slots=True)
class Column:
    """The role and type of a column. ``name`` is the property's name, if it yields one."""

    role: Role
    name: str | None = None
    kind: str | None = None
    """The type of each value. None means a string, or the JSON value's own type."""
    is_list: bool = False
    space: str = ""
    crs: str = ""
    """The coordinate reference system of points that state none."""
    zone: str = ""
    """The time zone of times that state none."""
    coordinate_type: str = ""
    dimension: int = 0
    """These two are the type of vectors."""
    label: str = ""
    """A label that an id column gives to every node."""
    notation: Notation = _UNKNOWN_NOTATION
    prefix: str = ""
    """Precedes each value of an id column in the node's name, but not in its property."""
    is_merge_key: bool = False
    """True if ``--update`` matches nodes or edges by this property."""

    @property
    def is_key(self) -> bool:
        return self.role == "id" or self.is_merge_key


def name_in(text: str) -> str:
    """Return the part of a header field before its type, or "" if it has no type."""
    return _OPTIONS.sub(r"\1", text.strip()).rpartition(":")[0].rstrip()


def parse_column(text: str) -> Column:
    """Parse one field of a header. Raises BadColumn."""
    column = _without_options(_OPTIONS.sub(r"\1", text.strip()))
    if options := _OPTIONS.search(text.strip()):
        column = _with_options(column, text, options[2])
    if column.kind == VECTOR and (
        column.is_list or not (column.coordinate_type and column.dimension)
    ):
        raise BadColumn(f"{text!r}: the type of a vector is like {vector_type('FLOAT32', 384)}")
    return column


def vector_type(coordinate_type: str, dimension: int) -> str:
    """Return the type of such vectors in a header."""
    return f"{VECTOR}{{coordinateType:{_COORDINATE_NAMES[coordinate_type]},dimensions:{dimension}}}"


def _without_options(text: str) -> Column:
    if text.strip() in _GREMLIN:
        return Column(_GREMLIN[text.strip()])
    name, colon, rest = (part.strip() for part in text.rpartition(":"))
    if not colon:
        if not rest:
            raise BadColumn("a column has no name; give it one, or use :IGNORE")
        return Column("property", rest)
    found = _FIELD.fullmatch(rest)
    if found is None:
        raise _unknown(text, rest)
    kind, space, is_list = found["kind"], found["space"], bool(found["list"])
    role = _ROLES.get(kind.upper())
    if role is not None and not is_list:
        if space is not None and role not in _WITH_SPACE:
            raise BadColumn(f"{text!r}: only :ID, :START_ID and :END_ID have a space")
        return Column(role, name or None, space=space or "")
    kind = _ALIASES.get(kind.lower(), kind.lower())
    if kind not in (*_CONVERSIONS, VECTOR) or space not in _CARDINALITIES:
        raise _unknown(text, rest)
    if not name:
        raise BadColumn(f"{text!r} has a type but no name")
    if kind == "json" and name.startswith('"'):
        try:
            name = read_json(name)
        except BadJson as error:
            raise BadColumn(f"{text!r}: {error}") from None
    return Column("property", unescaped(name) if kind == "escaped" else name, kind, is_list)


def _with_options(column: Column, text: str, options: str) -> Column:
    """Apply ``neo4j-admin import``'s options in braces, such as ``{label:Person, id-type:int}``."""
    try:
        for entry in options[1:-1].split(","):
            key, _, value = (part.strip().strip("'\"") for part in entry.partition(":"))
            column = _with_option(column, key.lower(), value)
    except ValueError as error:
        raise BadColumn(f"{text!r}: {error}") from None
    return column


def _with_option(column: Column, key: str, value: str) -> Column:
    kind = _ALIASES.get(value.lower(), value.lower())
    if key == "crs" and column.kind == "point":
        return replace(column, crs=system_named(value.lower()).name)
    if key == "timezone" and column.kind in ("time", "datetime"):
        from_text("datetime", "2000-01-01T00:00" + (value if value[:1] in "+-" else f"[{value}]"))
        return replace(column, zone=value)
    if key == "coordinatetype" and column.kind == VECTOR:
        if value.lower() not in _COORDINATE_TYPES:
            raise ValueError(f"the coordinate types are {', '.join(_COORDINATE_TYPES)}")
        return replace(column, coordinate_type=_COORDINATE_TYPES[value.lower()])
    if key == "dimensions" and column.kind == VECTOR:
        if not (value.isdecimal() and 0 < int(value) <= DIMENSION_MAX):
            raise ValueError(f"a vector has 1 to {DIMENSION_MAX} dimensions")
        return replace(column, dimension=int(value))
    if key == "id-type" and column.role in _WITH_SPACE and kind in _CONVERSIONS:
        return replace(column, kind=kind)
    if key == "label" and column.role in _WITH_SPACE:
        return replace(column, label=value if column.role == "id" else "")
    raise ValueError(
        "the options are crs for a point, timezone for a time or datetime, coordinateType and "
        "dimensions for a vector, and label and id-type for :ID"
    )


def _unknown(text: str, rest: str) -> BadColumn:
    kinds = ", ".join(_CONVERSIONS)
    return BadColumn(
        f"{text!r}: {rest!r} is not a type; the types are {kinds}, each also with [], {VECTOR}, "
        "and :ID, :LABEL, :START_ID, :END_ID, :TYPE, :IGNORE"
    )


# Values


def _int(text: str, decimal: str | None = None) -> int:
    if len(text) <= _SAFE_DIGITS and text.isdecimal() and text.isascii():
        return int(text)
    standard = _standard_number(text, decimal)
    number = Decimal(standard or "NaN")
    # A spreadsheet shortens a long number to the likes of 1.23457E+17.
    is_rounded = "e" in standard.lower() and abs(number) >= _ROUNDED_FROM
    if standard and not is_rounded and INT_MIN <= number <= INT_MAX and number == int(number):
        return int(number)
    raise BadValue(f"{text[:80]!r} is not a 64-bit integer")


def _float(text: str, decimal: str | None = None) -> Any:
    """NaN gets here only as an item of a list: a whole field of it is a null marker."""
    try:
        return _finite(text, decimal)
    except BadValue:
        if _NON_FINITE.fullmatch(text):
            return value_to_json(float(text))
        raise


def _finite(text: str, decimal: str | None = None) -> float:
    try:
        number = float(_standard_number(text, decimal) if decimal == "," else text)
    except ValueError:
        number = float(_standard_number(text, decimal) or "nan")
    if not math.isfinite(number) or "_" in text:
        raise BadValue(f"{text[:80]!r} is not a finite number")
    return number


def _standard_number(text: str, decimal: str | None) -> str:
    """Return a number in standard notation, or "" if the text is none."""
    readings = number_readings(text)
    if decimal is not None:
        return readings.get(decimal, "")
    if len(set(readings.values())) > 1:
        raise BadValue(f"{text!r} may have a decimal or a thousands separator; give --decimal")
    return next(iter(readings.values()), "")


def number_or_text(text: str, notation: Notation = _UNKNOWN_NOTATION) -> int | float | str:
    """Convert a text if it is clearly a number."""
    readings = number_readings(text.strip())
    fitting = {readings[mark] for mark in readings if notation.decimal in (None, mark)}
    number = exact_number(text.strip(), *fitting) if len(fitting) == 1 else None
    loses_zero = type(number) is float and text.rstrip().endswith("0")
    joins_items = type(number) is int and notation.decimal is None and may_be_list(text.strip())
    is_doubtful = notation.keeps_zeros and (loses_zero or joins_items)
    return text if number is None or is_doubtful else number


def _int_key(text: str, decimal: str | None) -> int | str:
    """Convert ``7``, ``7.0`` and ``7,000``. ``7.5`` and the doubtful ``7.000`` are text."""
    readings = number_readings(text.strip())
    standard = readings.get(decimal or ".", "")
    if len(set(readings.values())) == 1 and (whole := WHOLE_FLOAT.fullmatch(standard)):
        standard = whole[1]
    number = exact_number(text.strip(), standard) if standard else None
    return number if type(number) is int else text


def _float_key(text: str, decimal: str | None) -> int | float | str:
    """Convert any number. Raises BadValue for ``7,000``, which may match either of two keys."""
    standard = _standard_number(text.strip(), decimal or (None if "," in text else "."))
    number = exact_number(text.strip(), standard) if standard else None
    return text if number is None else number


def bool_or_text(text: str) -> bool | str:
    """Convert a text if it is clearly a boolean."""
    word = text.strip().lower()
    return BOOLEANS[word] if word in ("true", "false", "yes", "no") else text


def _bool(text: str) -> bool:
    known = BOOLEANS.get(text.lower())
    if known is None:
        raise BadValue(f"{text[:80]!r} is neither true nor false")
    return known


def _string(text: str) -> str:
    return text


def _bytes(text: str) -> dict[str, Any]:
    try:
        raw = b64decode(text + "=" * (-len(text) % 4), validate=True)
    except Base64Error, ValueError:
        raise BadValue(f"{text[:80]!r} is not base64") from None
    return {"/": {"bytes": b64encode(raw).decode().rstrip("=")}}


def _json(text: str) -> Any:
    try:
        return read_json(text)
    except BadJson as error:
        raise BadValue(f"{text[:80]!r}: {error}") from None


def _link(text: str) -> dict[str, str]:
    try:
        parse_any_cid(text)
    except InvalidRequest:
        raise BadValue(f"{text[:80]!r} is not a CID") from None
    return {"/": text}


def _temporal(kind: str, text: str) -> dict[str, Any]:
    try:
        return {"/": {kind: str(from_text(kind, text))}}
    except ValueError as error:
        raise BadValue(str(error)) from None


def _temporal_in(column: Column, kind: str, text: str) -> dict[str, Any]:
    """Convert a temporal value in ISO 8601, or in another notation."""
    if column.notation.date_format is None and not column.zone:
        with suppress(BadValue):
            return _temporal(kind, text)
    iso = text if kind == "duration" else _iso_text(column.notation, kind, text)
    if kind == "date":
        iso = _MIDNIGHT.sub("", iso)
    if column.zone and not _HAS_ZONE.search(iso):
        iso += "T00:00" if kind == "datetime" and "T" not in iso else ""
        iso += column.zone if column.zone[0] in "+-" else f"[{column.zone}]"
    try:
        return _temporal(kind, iso)
    except BadValue as error:
        advice = "; see --date-format" if "date" in kind and iso == text else ""
        raise BadValue(f"{error}{advice}") from None


def _iso_text(notation: Notation, kind: str, text: str) -> str:
    if "date" not in kind:
        return iso_time(text) or text
    if notation.date_format and (iso := formatted_date(text, notation.date_format)):
        return iso
    readings = date_readings(text)
    if notation.date_order is not None:
        return readings.get(notation.date_order, text)
    if len(set(readings.values())) > 1:
        raise BadValue(f"{text!r} may have the day or the month first; give --date-format")
    return next(iter(readings.values()), text)


def _point(text: str, crs: str = "") -> Any:
    entries = _point_entries(text)
    if crs and "srid" not in entries:
        entries.setdefault("crs", crs)
    try:
        return value_to_json(Point.from_map(entries))
    except ValueError as error:
        raise BadValue(f"{text[:80]!r}: {error}") from None


def _point_entries(text: str) -> dict[str, Any]:
    """Parse ``{key: value, …}``, alone or in ``point(…)``. Quotes are optional."""
    found = _POINT_TEXT.fullmatch(text)
    if found is None:
        raise BadValue(f"{text[:80]!r} is not a point like {{x: 1, y: 2}}")
    entries: dict[str, Any] = {}
    for entry in (found[1] or found[2] or "").split(","):
        key, _, value = (part.strip().strip("'\"") for part in entry.lower().partition(":"))
        if key in entries or key not in _POINT_KEYS:
            raise BadValue(f"{text[:80]!r} has an unknown or repeated key {key[:20]!r}")
        entries[key] = value if key == "crs" else _int(value) if key == "srid" else _finite(value)
    return entries


def _uuid(text: str) -> Any:
    try:
        return value_to_json(UuidValue.parse(text))
    except ValueError as error:
        raise BadValue(f"{text[:80]!r}: {error}") from None


def _vector(column: Column, field: Any, delimiter: str) -> Any:
    """Convert delimited or bracketed text, a list, or a vector of any coordinate type."""
    decimal, items = column.notation.decimal, field
    match field:
        case str() if (bracketed := bracketed_items(field, are_words=True)) is not None:
            decimal, items = ".", bracketed
        case str():
            items = field.split(delimiter or ";")
        case {"/": {"vector": {"values": items}}}:
            pass
    if not isinstance(items, list) or len(items) != column.dimension:
        raise BadValue(f"{field!r:.80} is not a vector of {column.dimension} coordinates")
    parse = _finite if column.coordinate_type.startswith("FLOAT") else _int
    numbers = [parse(str(item).strip(), decimal if type(item) is str else ".") for item in items]
    try:
        return value_to_json(VectorValue.of(column.coordinate_type, numbers))
    except ValueError as error:
        raise BadValue(f"{field!r:.80}: {error}") from None


_CONVERSIONS: Final[dict[str, Callable[[str], Any]]] = {
    "int": _int,
    "float": _float,
    "bool": _bool,
    "string": _string,
    "bytes": _bytes,
    "link": _link,
    **{kind: partial(_temporal, kind) for kind in TEMPORAL_TYPES},
    "point": _point,
    "uuid": _uuid,
    "escaped": lambda text: text.removeprefix("'"),
    "json": _json,
}
_TRIMMED: Final = frozenset(
    {"int", "float", "bool", "bytes", "link", "point", "uuid", *TEMPORAL_TYPES}
)
_NULLABLE: Final = _TRIMMED - {"bytes"} | {VECTOR}
"""The types that no null marker is a value of."""
_NEVER_BRACKETED: Final = _TRIMMED - {"point"}
"""The types of which no single value is in brackets or braces."""


def value_of(column: Column, field: Any, list_delimiter: str) -> Any:
    """Convert a field to the JSON of a property value, or None if it is empty. Raises BadValue.

    Text is converted to the column's type. Other JSON values stay as they are, except that the
    type string turns a nested one into its JSON text.
    """
    if field is EMPTY_STRING and column.kind == "string" and not column.is_list:
        return ""
    if field is None or (isinstance(field, str) and not field):
        return None if column.kind is not None or field is None else field
    if isinstance(field, str) and _is_null(column, field):
        return None
    if column.kind == VECTOR:
        return _vector(column, field, list_delimiter)
    if not column.is_list:
        return _scalar(column, field)
    if isinstance(field, str) and (column.kind in _NEVER_BRACKETED or column.notation.has_brackets):
        texts = bracketed_items(field, are_words=column.kind in ("int", "float", "bool"))
        if texts is not None:  # Commas separate the items, so none is a decimal comma.
            column = replace(column, notation=column.notation._replace(decimal="."))
            field = texts
    items: Sequence[Any] = field.split(list_delimiter) if isinstance(field, str) else field
    if not isinstance(items, list):
        raise BadValue(f"{field!r} is not a list")
    return [_scalar(column, item) for item in items]


def values_of(column: Column, texts: Sequence[str], list_delimiter: str) -> Sequence[Any]:
    """Apply :func:`value_of` to a column; ten times as fast for strings and plain numbers."""
    notation = column.notation
    if not column.is_list and not (notation.nulls and notation.nulls.intersection(texts)):
        if column.kind == "string":
            return (
                texts if all(texts) else [t or ("" if t is EMPTY_STRING else None) for t in texts]
            )
        if column.kind == "float" and notation.decimal != "," and "_" not in "".join(texts):
            with suppress(ValueError):
                if math.isfinite(sum(numbers := [float(text) for text in texts if text])):
                    return numbers if all(texts) else [float(t) if t else None for t in texts]
        digits = "".join(texts) if column.kind == "int" else ""
        if digits.isdecimal() and digits.isascii() and max(map(len, texts)) <= _SAFE_DIGITS:
            return list(map(int, texts)) if all(texts) else [int(t) if t else None for t in texts]
    return [value_of(column, text, list_delimiter) for text in texts]


def _scalar(column: Column, field: Any) -> Any:
    if (kind := column.kind) is None or not isinstance(field, str):
        return json_text(field) if kind == "string" and is_nested(field) else field
    if kind == NUMBER_OR_TEXT:
        return number_or_text(field, column.notation)
    if kind in (INT_KEY, FLOAT_KEY):
        convert = _int_key if kind == INT_KEY else _float_key
        return field if field.strip() == "-0" else convert(field, column.notation.decimal)
    if kind == BOOL_OR_TEXT:
        return bool_or_text(field)
    if kind not in _TRIMMED:
        return _CONVERSIONS[kind](field)
    text = field.strip()
    if kind in ("int", "float"):
        return (_int if kind == "int" else _float)(text, column.notation.decimal)
    if kind in TEMPORAL_TYPES:
        return _temporal_in(column, kind, text)
    return _point(text, column.crs) if kind == "point" else _CONVERSIONS[kind](text)


def _is_null(column: Column, text: str) -> bool:
    if text in column.notation.nulls:
        return True
    is_mixed = column.kind in (NUMBER_OR_TEXT, BOOL_OR_TEXT) and not column.is_key
    return (is_mixed or column.kind in _NULLABLE) and text.strip() in NULL_MARKERS
