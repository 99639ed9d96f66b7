"""Conversion of Arrow's intervals, and of the temporal values and points of Neo4j's driver.

Intervals, durations and points are tuples there, which an encoder would take for lists of numbers.
These libraries are not imported here, because a caller with such a value has imported them.
"""

import sys
from operator import is_
from typing import Any

from kotoba_client.spatial import Point
from kotoba_client.temporal import Temporal

__all__ = ["from_driver_time", "from_tuples", "is_instance"]


def is_instance(value: object, module: str, *classes: str) -> bool:
    """Like ``isinstance``, for the classes of a module that may not be loaded."""
    library = sys.modules.get(module)
    return any(isinstance(value, getattr(library, name, ())) for name in classes)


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


def from_driver_time(value: Any) -> Any:
    """Convert the driver's ``Date``, ``Time`` or ``DateTime``. Return any other value."""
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
