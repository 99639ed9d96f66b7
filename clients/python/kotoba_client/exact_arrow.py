"""Arrow tables for ``to_arrow`` and ``to_polars``, which a load stores unchanged.

A column has its type from :mod:`kotoba_client.arrow` if that holds each value, and timestamps have
the offset that they share. Any other column of property values is text of the extension type
``arrow.opaque``. Its ``type_name`` is a temporal kind, ``link``, ``uuid``, or ``json`` for the
API's JSON. Vectors have that extension type too, around their lists of numbers.

Integers among floats become equal floats, because text would be of no use for arithmetic.
"""

import re
from collections.abc import Mapping, Sequence
from itertools import chain
from types import NoneType
from typing import Any, Final

from kotoba_client.arrow import arrow_array, coordinate_type_of, text_of
from kotoba_client.column_types import TemporalColumn, column_type, temporal_column
from kotoba_client.decoding import Link
from kotoba_client.extras import require
from kotoba_client.foreign_types import OPAQUE_VECTORS, VENDOR, fixed_offset
from kotoba_client.spatial import Point
from kotoba_client.temporal import Temporal
from kotoba_client.uuids import Uuid
from kotoba_client.values import to_json
from kotoba_client.vectors import Vector

__all__ = ["ARROW_OFFSETS", "POLARS_OFFSETS", "exact_table", "opaque_array"]

ARROW_OFFSETS: Final = re.compile(r"[+-]\d\d:\d\d")
POLARS_OFFSETS: Final = re.compile(r"(\+(0\d|1[0-4])|-(0\d|1[0-2])):00")
"""The offsets that have a zone ``Etc/GMT±N``. polars refuses a table with any other."""

_PROPERTY_TYPES: Final = frozenset(
    (NoneType, bool, int, float, str, bytes, Link, Temporal, Point, Uuid, Vector)
)
_TEXT_NAMES: Final[Mapping[type, str]] = {Link: "link", Uuid: "uuid"}
_PYTHON_INSTANTS_US: Final = range(-62_135_596_800 * 10**6, 253_402_300_800 * 10**6)
_ZONE: Final = re.compile(r"\[(.+)\]$|(Z|[+-][\d:]+)$")


def exact_table(columns: Mapping[str, Sequence[Any]], offsets: re.Pattern[str]) -> Any:
    """Return a ``pyarrow.Table``. ``offsets`` matches those that a timestamp's type may have."""
    pa = require("pyarrow", "arrow")
    return pa.table({name: _exact_array(pa, values, offsets) for name, values in columns.items()})


def _exact_array(pa: Any, values: Sequence[Any], offsets: re.Pattern[str]) -> Any:
    is_list = column_type(values) is list
    items = list(chain.from_iterable(filter(None, values))) if is_list else values
    kind = column_type(items)
    if kind is Temporal and (column := temporal_column(items)):
        distinct = set(filter(None, items))
        if column.kind == "datetime":
            if _fit_python(column) and (zone := _shared_zone(distinct, offsets)):
                stamps = pa.timestamp(column.unit, zone)
                return arrow_array(values).cast(pa.list_(stamps) if is_list else stamps)
        elif column.kind != "duration" or all(map(Temporal.is_timedelta, distinct)):
            return arrow_array(values)
    elif kind is Vector and not is_list and (coordinate_type := coordinate_type_of(values)):
        return opaque_array(arrow_array(values), OPAQUE_VECTORS[coordinate_type])
    elif kind not in (Temporal, Link, Uuid, Vector, object) or not _are_properties(values):
        return arrow_array(values)
    return _opaque(pa, values)


def _are_properties(values: Sequence[Any]) -> bool:
    items = chain.from_iterable(value if type(value) is list else [value] for value in values)
    return _PROPERTY_TYPES.issuperset(map(type, items))


def _fit_python(column: TemporalColumn) -> bool:
    """Return False if an instant is in a year of UTC that neither library can read back."""
    counts = filter(None, column.counts)
    return column.unit == "ns" or all(count in _PYTHON_INSTANTS_US for count in counts)


def _shared_zone(values: set[Temporal], offsets: re.Pattern[str]) -> str | None:
    """Return the zone of a timestamp's type from which a load gets these datetimes back."""
    zones = {zone for value in values for zone in _ZONE.findall(value.text)}
    if len(zones) != 1:
        return None
    name, offset = zones.pop()
    if name:
        return name if fixed_offset(name) is None else None
    return "UTC" if offset == "Z" else offset if offsets.fullmatch(offset) else None


def _opaque(pa: Any, values: Sequence[Any]) -> Any:
    names = {_type_name(value) for value in values if value is not None}
    name = names.pop() if len(names) == 1 else "json"
    texts = pa.array(list(map(_json if name == "json" else text_of, values)), pa.string())
    return opaque_array(texts, name)


def opaque_array(storage: Any, type_name: str) -> Any:
    """Mark an array as holding values that a load restores by their ``type_name``."""
    pa = require("pyarrow", "arrow")
    return pa.ExtensionArray.from_storage(pa.opaque(storage.type, type_name, VENDOR), storage)


def _type_name(value: Any) -> str:
    return value.kind if type(value) is Temporal else _TEXT_NAMES.get(type(value), "json")


def _json(value: Any) -> str | None:
    return None if value is None else to_json(value).decode()
