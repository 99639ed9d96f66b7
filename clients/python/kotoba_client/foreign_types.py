"""Conversion of Arrow's own types, and of the values of Neo4j's driver.

Intervals, durations and points are tuples there, which an encoder would take for lists of numbers.
These libraries are not imported here, because a caller with such a value has imported them.
"""

import json
import re
import sys
from operator import is_
from typing import Any, Final

from kotoba_client.decoding import Link, value_from_json
from kotoba_client.spatial import Point
from kotoba_client.temporal import Temporal
from kotoba_client.uuids import Uuid
from kotoba_client.vectors import DTYPES, CoordinateType, Vector

__all__ = [
    "OPAQUE_VECTORS",
    "VENDOR",
    "fixed_offset",
    "from_driver",
    "from_opaque",
    "from_tuples",
    "is_instance",
]

VENDOR: Final = "kotoba"
"""The ``vendor_name`` of the opaque Arrow types that hold property values."""
OPAQUE_VECTORS: Final = {name: f"vector<{name}>" for name in DTYPES}
"""The ``type_name`` for each coordinate type. These hold lists of numbers; all others hold text."""
_COORDINATE_TYPES: Final = {opaque: name for name, opaque in OPAQUE_VECTORS.items()}
_DRIVER_DTYPES: Final[dict[str, CoordinateType]] = dict(
    zip(("i8", "i16", "i32", "i64", "f32", "f64"), DTYPES, strict=True)
)


def is_instance(value: object, module: str, *classes: str) -> bool:
    """Like ``isinstance``, for the classes of a module that may not be loaded."""
    library = sys.modules.get(module)
    return any(isinstance(value, getattr(library, name, ())) for name in classes)


def fixed_offset(zone: str) -> str | None:
    """Return the offset that a zone of Arrow or polars stands for: ``Etc/GMT-2`` is +02:00."""
    if hours := re.fullmatch(r"Etc/GMT([+-]\d+)", zone):
        return f"{-int(hours[1]):+03}:00"
    return "+00:00" if zone == "UTC" else None


def from_opaque(type_name: Any, stored: Any) -> Any:
    """Return the value that a cell of an opaque type of :data:`VENDOR` stands for."""
    if type_name == "json":
        return value_from_json(json.loads(stored))
    if type_name in _COORDINATE_TYPES:
        return Vector(stored, _COORDINATE_TYPES[type_name])
    if type_name == "uuid":
        return Uuid(stored)
    return Link(stored) if type_name == "link" else Temporal(type_name, stored)


def from_tuples(value: Any) -> Any:
    """Convert a duration or point that is a tuple, or a list of them. Return any other value."""
    if not isinstance(value, list | tuple):
        return value
    if any(kind is not tuple and issubclass(kind, tuple) for kind in set(map(type, value))):
        items = list(map(_from_tuple, value))
        return value if all(map(is_, items, value)) else items
    return value if type(value) in (list, tuple) else _from_tuple(value)


def _from_tuple(value: Any) -> Any:
    if is_instance(value, "pyarrow", "MonthDayNano"):
        return _duration(*value)
    if is_instance(value, "neo4j.time", "Duration"):
        months, days, seconds, nanoseconds = value
        return _duration(months, days, seconds * 10**9 + nanoseconds)
    if is_instance(value, "neo4j.spatial", "Point"):
        return Point(*value, srid=getattr(value, "srid", None))
    return value


def _duration(months: int, days: int, nanoseconds: int) -> Temporal:
    seconds, fraction = divmod(abs(nanoseconds), 10**9)
    date = f"{months}M{days}D" if months else f"{days}D"
    return Temporal("duration", f"P{date}T{'-' * (nanoseconds < 0)}{seconds}.{fraction:09}S")


def from_driver(value: Any) -> Any:
    """Convert the driver's ``Vector``, ``Date``, ``Time`` or ``DateTime``. Return all else."""
    if is_instance(value, "neo4j.vector", "Vector"):
        return Vector(value.to_native(), _DRIVER_DTYPES[value.dtype.value])
    if is_instance(value, "neo4j.time", "Date"):
        return Temporal("date", value.iso_format())
    if not is_instance(value, "neo4j.time", "Time", "DateTime"):
        return value
    text, zone = value.iso_format(), value.tzinfo
    if is_instance(value, "neo4j.time", "Time"):
        return Temporal("localtime" if value.utcoffset() is None else "time", text)
    if zone is None:
        return Temporal("localdatetime", text)
    # The driver has one object of pytz for both the offset Z and the zone UTC.
    name = getattr(zone, "key", None) or getattr(zone, "zone", None)
    return Temporal("datetime", text if name in (None, "UTC") else f"{text}[{name}]")
