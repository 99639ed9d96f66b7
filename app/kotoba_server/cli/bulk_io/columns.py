"""The language of headers: what a column of a file means, and of which type its values are.

A header names each column ``name:type``, as users of graph databases know it::

    personId:ID(person)  name  age:int  tags:string[]  :LABEL
    :START_ID(person)  :END_ID(person)  since:int  :TYPE

====================  ==========================================================================
``name``              a property, a string (in NDJSON: of the type that the JSON has)
``name:int``          also ``float bool string bytes link``; ``bytes`` are base64, a ``link`` is a
                      CID. ``long integer short byte``, ``double`` and ``boolean`` are known too
``name:date``         also ``time localtime datetime localdatetime duration``, as in ISO 8601
``name:point``        like ``{latitude: 52.5, longitude: 13.4}``. ``name:point{crs:WGS-84}`` sets
                      the system of values that state none
``name:escaped``      a string, without its leading apostrophe, which protects it in spreadsheets
``name:json``         any value, as in the HTTP API. The name too may be a JSON string
``name:int[]``        a list
``:ID``               what edges call this node; ``name:ID`` is a property as well
``:LABEL``            labels, several of them separated as lists are
``:START_ID :END_ID`` what the nodes at the ends of an edge are called
``:TYPE``             the label of an edge
``x:IGNORE``          nothing
====================  ==========================================================================

``:ID(space)`` keeps the names of different kinds of nodes apart. An empty field is no property.
"""

from __future__ import annotations

import math
import re
from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, Literal

from cluster_core.errors import InvalidRequest
from cluster_core.graph.cid import parse_any_cid
from cluster_core.graph.spatial import Point, system_named
from cluster_core.graph.temporal import TEMPORAL_TYPES, from_text
from cluster_core.graph.values import INT_MAX, INT_MIN, value_to_json
from kotoba_server.cli.connection.json_input import BadJson, read_json

__all__ = [
    "BadColumn",
    "BadValue",
    "Column",
    "Role",
    "name_in",
    "parse_column",
    "value_of",
    "values_of",
]

Role = Literal["property", "id", "label", "start", "end", "type", "ignore"]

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
_INT: Final = re.compile(r"[+-]?[0-9]{1,19}")
_SAFE_DIGITS: Final = 18
"""Any number with this many digits fits in 64 bits."""
_FIELD: Final = re.compile(r"(?P<kind>[A-Za-z_]+)(?:\((?P<space>[^()]*)\))?(?P<list>\[\])?")
_OPTIONS: Final = re.compile(
    r"(:[A-Za-z_]+(?:\([^()]*\))?(?:\[\])?) ?(\{[^{}]*\})(?=(?:\([^()]*\)|\[\])?$)"
)
_GREMLIN: Final[dict[str, Role]] = {"~id": "id", "~label": "label", "~from": "start", "~to": "end"}
_CARDINALITIES: Final = (None, "single", "set")
"""What Gremlin CSV allows in parentheses after a type."""
_HAS_ZONE: Final = re.compile(r"(?:Z|\]|:\d\d(?:[.,]\d+)?[+-][\d:]+)$")
_POINT_TEXT: Final = re.compile(r"(?i)\{([^{}]*)\}|point\(\s*\{([^{}]*)\}\s*\)")
_POINT_KEYS: Final = frozenset({"x", "y", "z", "longitude", "latitude", "height", "crs", "srid"})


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
    label: str = ""
    """A label that an id column gives to every node."""


def name_in(text: str) -> str:
    """Return the part of a header field before its type, or "" if it has no type."""
    return _OPTIONS.sub(r"\1", text.strip()).rpartition(":")[0].rstrip()


def parse_column(text: str) -> Column:
    """Parse one field of a header. Raises BadColumn."""
    if options := _OPTIONS.search(text.strip()):
        return _with_options(parse_column(_OPTIONS.sub(r"\1", text.strip())), text, options[2])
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
    if kind not in _CONVERSIONS or space not in _CARDINALITIES:
        raise _unknown(text, rest)
    if not name:
        raise BadColumn(f"{text!r} has a type but no name")
    if kind == "json" and name.startswith('"'):
        try:
            name = read_json(name)
        except BadJson as error:
            raise BadColumn(f"{text!r}: {error}") from None
    return Column("property", name, kind, is_list)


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
    if key == "id-type" and column.role in _WITH_SPACE and kind in _CONVERSIONS:
        return replace(column, kind=kind)
    if key == "label" and column.role in _WITH_SPACE:
        return replace(column, label=value if column.role == "id" else "")
    raise ValueError(
        "the options are crs for a point, timezone for a time or datetime, and label and id-type "
        "for :ID"
    )


def _unknown(text: str, rest: str) -> BadColumn:
    kinds = ", ".join(_CONVERSIONS)
    return BadColumn(
        f"{text!r}: {rest!r} is not a type; the types are {kinds}, each also with [], and :ID, "
        ":LABEL, :START_ID, :END_ID, :TYPE, :IGNORE"
    )


# Values


def _int(text: str) -> int:
    if len(text) <= _SAFE_DIGITS and text.isdecimal() and text.isascii():
        return int(text)
    if _INT.fullmatch(text) and INT_MIN <= (number := int(text)) <= INT_MAX:
        return number
    raise BadValue(f"{text[:80]!r} is not a 64-bit integer")


def _float(text: str) -> float:
    try:
        number = float(text)
    except ValueError:
        number = math.nan
    if not math.isfinite(number) or "_" in text:
        raise BadValue(f"{text[:80]!r} is not a finite number")
    return number


def _bool(text: str) -> bool:
    known = {"true": True, "1": True, "false": False, "0": False}.get(text.lower())
    if known is None:
        raise BadValue(f"{text[:80]!r} is neither true nor false")
    return known


def _string(text: str) -> str:
    return text


def _bytes(text: str) -> dict[str, Any]:
    try:
        raw = b64decode(text + "=" * (-len(text) % 4), validate=True)
    except (Base64Error, ValueError):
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
        entries[key] = value if key == "crs" else _int(value) if key == "srid" else _float(value)
    return entries


_CONVERSIONS: Final[dict[str, Callable[[str], Any]]] = {
    "int": _int,
    "float": _float,
    "bool": _bool,
    "string": _string,
    "bytes": _bytes,
    "link": _link,
    **{kind: partial(_temporal, kind) for kind in TEMPORAL_TYPES},
    "point": _point,
    "escaped": lambda text: text.removeprefix("'"),
    "json": _json,
}
_TRIMMED: Final = frozenset({"int", "float", "bool", "bytes", "link", "point", *TEMPORAL_TYPES})


def value_of(column: Column, field: Any, list_delimiter: str) -> Any:
    """Convert a field to the JSON of a property value, or None if it is empty. Raises BadValue.

    Text is converted to the column's type; other JSON values stay as they are.
    """
    if field is None or (isinstance(field, str) and not field):
        return None if column.kind is not None or field is None else field
    if not column.is_list:
        return _scalar(column, field)
    items: Sequence[Any] = field.split(list_delimiter) if isinstance(field, str) else field
    if not isinstance(items, list):
        raise BadValue(f"{field!r} is not a list")
    return [_scalar(column, item) for item in items]


def values_of(column: Column, texts: Sequence[str], list_delimiter: str) -> Sequence[Any]:
    """Apply :func:`value_of` to a column; ten times as fast for strings and unsigned integers."""
    if not column.is_list and all(texts):
        if column.kind == "string":
            return texts
        digits = "".join(texts) if column.kind == "int" else ""
        if digits.isdecimal() and digits.isascii() and max(map(len, texts)) <= _SAFE_DIGITS:
            return list(map(int, texts))
    return [value_of(column, text, list_delimiter) for text in texts]


def _scalar(column: Column, field: Any) -> Any:
    if (kind := column.kind) is None or not isinstance(field, str):
        return field
    if column.zone and not _HAS_ZONE.search(field := field.strip()):
        field += column.zone if column.zone[0] in "+-" else f"[{column.zone}]"
    if column.crs:
        return _point(field.strip(), column.crs)
    return _CONVERSIONS[kind](field.strip() if kind in _TRIMMED else field)
