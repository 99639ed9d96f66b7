"""Dates and datetimes in the type tag and the 64 bits of a property column.

The bits are *ticks*: the days of a date, or the local nanoseconds since 1970. The tag of a datetime
includes its offset, in quarters of an hour. Other offsets, named zones and datetimes outside the
years 1678 to 2261 do not fit, and are kept as objects.
"""

from collections.abc import Iterable
from itertools import repeat
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.graph.model.temporal import Date, DateTime, LocalDateTime
from cluster_core.graph.model.temporal.types import DAY_NS
from cluster_core.graph.model.values import INT_MAX, Value

__all__ = ["DAYS_MAX", "FIRST_TAG", "kind_of", "offset_s_of", "tag_of", "ticks_of", "values_of"]

DAYS_MAX: Final = INT_MAX // DAY_NS - 1
FIRST_TAG: Final = 32
"""Lower tags are those of other types."""
_DATE: Final = FIRST_TAG
_LOCAL_DATETIME: Final = FIRST_TAG + 1
_UTC_DATETIME: Final = 128
_OFFSET_STEP_S: Final = 900


def tag_of(value: Value) -> int | None:
    """Return None if ``value`` does not fit."""
    if type(value) is Date:
        return _DATE
    if not isinstance(value, LocalDateTime | DateTime) or abs(value.days) > DAYS_MAX:
        return None
    if isinstance(value, LocalDateTime):
        return _LOCAL_DATETIME
    steps, rest = divmod(value.offset_s, _OFFSET_STEP_S)
    return None if rest or value.zone else _UTC_DATETIME + steps


def kind_of(tag: int) -> type:
    return {_DATE: Date, _LOCAL_DATETIME: LocalDateTime}.get(tag, DateTime)


def offset_s_of(tags: Any) -> Any:
    """Return the offset for the tag of a datetime, or the offsets for an array of signed ones."""
    return (tags - _UTC_DATETIME) * _OFFSET_STEP_S


def ticks_of(tag: int, values: Iterable[Any]) -> Array:
    ticks = (it.days if tag == _DATE else it.days * DAY_NS + it.nanos for it in values)
    return np.fromiter(ticks, np.int64)


def values_of(tag: int, ticks: Array) -> list[Value]:
    if tag == _DATE:
        return list(map(Date, ticks.tolist()))
    days, nanos = (part.tolist() for part in np.divmod(ticks, DAY_NS))
    if tag == _LOCAL_DATETIME:
        return list(map(LocalDateTime, days, nanos))
    return list(map(DateTime, days, nanos, repeat(offset_s_of(tag))))
