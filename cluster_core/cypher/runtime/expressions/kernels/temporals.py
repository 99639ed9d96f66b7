"""Kernels on temporal values: components, comparison and arithmetic.

They follow ``cypher/temporal/``. Whatever needs the rules of a named time zone declines.

A local time in such a zone may be ambiguous or skipped. A vector has one type and one zone name, so
a mixed batch declines too. A property column holds a date, or a datetime of the years 1678 to 2261
without a zone name, in its 64 bits; other values are converted from objects.
"""

import operator
from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeAlias

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.runtime.expressions.kernels.operands import Table, either
from cluster_core.cypher.runtime.vectors import Numbers, Scalar, Temporals, Vector, temporals_of
from cluster_core.cypher.temporal.components import OF_DATE, OF_TIME, UNIT_NS, Reader
from cluster_core.graph.model.temporal import Duration
from cluster_core.graph.model.temporal.days import civil, first_day
from cluster_core.graph.model.temporal.types import DAY_NS, DAY_S, SECOND_NS

__all__ = ["ROWS_MIN", "TABLE", "component_of", "for_long_batches", "whole"]

ROWS_MIN: Final = 24
"""For fewer rows, closures take less time than the dozens of numpy calls in a kernel."""

_Fields: TypeAlias = dict[str, Array]
_Reader: TypeAlias = Callable[[_Fields], Array]


def for_long_batches(kernels: Table) -> Table:
    def guarded(kernel: Callable[..., Any], *operands: Vector) -> Any:
        return kernel(*operands) if len(operands[0]) >= ROWS_MIN else None

    return {name: partial(guarded, kernel) for name, kernel in kernels.items()}


def whole(amount: Array, unit: int) -> Array:
    """Divide, truncating toward zero."""
    quotient: Array = np.sign(amount) * (np.abs(amount) // unit)
    return quotient


def _pair(left: Vector, right: Vector) -> tuple[Temporals, Temporals] | None:
    if (one := temporals_of(left)) is None or (other := temporals_of(right)) is None:
        return None
    return one, other


# Components.


def _since_epoch(unit_ns: int) -> _Reader:
    def read(fields: _Fields) -> Array:
        midnight_s = fields["days"] * DAY_S - fields["offset_s"]
        count: Array = midnight_s * (SECOND_NS // unit_ns) + fields["nanos"] // unit_ns
        return count

    return read


def _of_field(field: str, read: Reader) -> tuple[set[str], _Reader]:
    return {field}, lambda fields: read(fields[field])


def _amount(field: str, unit: int, within: int | None = None) -> _Reader:
    return lambda it: whole(it[field] if within is None else np.fmod(it[field], within), unit)


_OF_INSTANT: Final[dict[str, tuple[set[str], _Reader]]] = {
    **{name: _of_field("days", read) for name, read in OF_DATE.items()},
    **{name: _of_field("nanos", read) for name, read in OF_TIME.items()},
    "offsetminutes": ({"offset_s"}, _amount("offset_s", 60)),
    "offsetseconds": ({"offset_s"}, _amount("offset_s", 1)),
    "epochseconds": ({"days", "offset_s"}, _since_epoch(SECOND_NS)),
    "epochmillis": ({"days", "offset_s"}, _since_epoch(UNIT_NS["millisecond"])),
}
"""The fields that a type must have for each component, and its reader."""

_OF_DURATION: Final[dict[str, _Reader]] = {
    "years": _amount("months", 12),
    "quarters": _amount("months", 3),
    "months": _amount("months", 1),
    "weeks": _amount("days", 7),
    "days": _amount("days", 1),
    "hours": _amount("seconds", 3600),
    "minutes": _amount("seconds", 60),
    "seconds": _amount("seconds", 1),
    "milliseconds": lambda it: it["seconds"] * 1000 + it["nanos"] // UNIT_NS["millisecond"],
    "quartersofyear": _amount("months", 3, 12),
    "monthsofyear": _amount("months", 1, 12),
    "monthsofquarter": _amount("months", 1, 3),
    "daysofweek": _amount("days", 1, 7),
    "minutesofhour": _amount("seconds", 60, 3600),
    "secondsofminute": _amount("seconds", 1, 60),
    **{
        f"{unit}sofsecond": _amount("nanos", UNIT_NS[unit])
        for unit in ("millisecond", "microsecond", "nanosecond")
    },
}


def _component(vector: Vector, key: Vector) -> Vector | None:
    if type(key) is not Scalar or type(key.value) is not str:
        return None
    values = temporals_of(vector, keeps_zone=False)
    return None if values is None else component_of(values, key.value)


def component_of(values: Temporals, name: str) -> Numbers | None:
    if values.kind is Duration:
        read = _OF_DURATION.get(name.lower())
    else:
        needed, read = _OF_INSTANT.get(name.lower(), (set(), None))
        read = read if needed <= values.fields.keys() else None
    return None if read is None else Numbers(read(values.fields), values.mask)


# Comparison.


def _compare(holds: Callable[[Any, Any], Any], left: Vector, right: Vector) -> Vector | None:
    if (pair := _pair(left, right)) is None or pair[0].kind is not pair[1].kind:
        return None
    one, other = pair
    if one.kind is Duration and holds not in (operator.eq, operator.ne):
        return None
    outcome = holds(one.zone, other.zone)
    for own, others in zip(reversed(one.order()), reversed(other.order()), strict=True):
        outcome = np.where(own == others, outcome, holds(own, others))
    return Numbers(outcome, either(one.mask, other.mask))


# Arithmetic.


def _add_months(days: Array, months: Array) -> Array:
    """Add months, clamping the day to the length of the resulting month."""
    if not months.any():
        return days
    year, month, day = civil(days)
    moved: Array = np.minimum(
        first_day(year, month + months) + day, first_day(year, month + months + 1)
    )
    return moved - 1


def _duration(months: Any, days: Any, seconds: Any, nanos: Any, mask: Any) -> Temporals | None:
    carried = nanos // SECOND_NS
    fields = months, days, seconds + carried, nanos - carried * SECOND_NS
    return Temporals.of(Duration, fields, mask)


def _negated(vector: Vector) -> Temporals | None:
    if (values := temporals_of(vector)) is None or values.kind is not Duration:
        return None
    months, days, seconds, nanos = values.fields.values()
    return _duration(-months, -days, -seconds, -nanos, values.mask)


def _add(left: Vector, right: Vector) -> Vector | None:
    if (pair := _pair(left, right)) is None:
        return None
    return _shifted(*pair) if pair[1].kind is Duration else _shifted(*reversed(pair))


def _subtract(left: Vector, right: Vector) -> Vector | None:
    if (values := temporals_of(left)) is None or (by := _negated(right)) is None:
        return None
    return _shifted(values, by)


def _shifted(values: Temporals, by: Temporals) -> Vector | None:
    if by.kind is not Duration or values.zone:
        return None
    fields, mask = dict(values.fields), either(values.mask, by.mask)
    if values.kind is Duration:
        months, days, seconds, nanos = (data + by.fields[name] for name, data in fields.items())
        return _duration(months, days, seconds, nanos, mask)
    days = by.fields["seconds"] // DAY_S
    nanos = (by.fields["seconds"] - days * DAY_S) * SECOND_NS + by.fields["nanos"]
    if "nanos" in fields:
        carried, fields["nanos"] = np.divmod(fields["nanos"] + nanos, DAY_NS)
    else:
        carried = (days < 0) & (nanos > 0)  # a date moves by whole days only
    if "days" in fields:
        moved = _add_months(fields["days"], by.fields["months"])
        fields["days"] = moved + by.fields["days"] + days + carried
    return Temporals.of(values.kind, list(fields.values()), mask)


def _between(unit: str | None, first: Vector, second: Vector) -> Vector | None:
    """Return the duration between two dates or datetimes, in one unit or in all."""
    if (pair := _pair(first, second)) is None or pair[0].zone or pair[1].zone:
        return None
    if any(it.kind is Duration or "days" not in it.fields for it in pair):
        return None
    start, end, mask = pair[0].fields, pair[1].fields, either(pair[0].mask, pair[1].mask)
    ends_ns = end.get("nanos", np.int64(0))
    if "offset_s" in start and "offset_s" in end:
        ends_ns = ends_ns + (start["offset_s"] - end["offset_s"]) * SECOND_NS
    last = end["days"] + ends_ns // DAY_NS
    nanos = ends_ns % DAY_NS - start.get("nanos", np.int64(0))
    if unit == "seconds":
        return _duration(0, 0, (last - start["days"]) * DAY_S, nanos, mask)
    days = _whole_days(last - start["days"], nanos)
    if unit == "days":
        return _duration(0, days, 0, 0, mask)
    before, after = civil(start["days"]), civil(start["days"] + days)
    months = (after[0] - before[0]) * 12 + after[1] - before[1]
    months = whole(months * 32 + after[2] - before[2], 32)
    if unit == "months":
        return _duration(months, 0, 0, 0, mask)
    rest = last - _add_months(start["days"], months)
    days = _whole_days(rest, nanos)
    return _duration(months, days, (rest - days) * DAY_S, nanos, mask)


def _whole_days(days: Array, nanos: Any) -> Array:
    """Truncate a time toward zero, where ``nanos`` is less than a day in either direction."""
    truncated: Array = days - ((days > 0) & (nanos < 0)) + ((days < 0) & (nanos > 0))
    return truncated


TABLE: Final = for_long_batches(
    {
        ".": _component,
        "[]": _component,
        "=": partial(_compare, operator.eq),
        "<>": partial(_compare, operator.ne),
        "<": partial(_compare, operator.lt),
        "<=": partial(_compare, operator.le),
        ">": partial(_compare, operator.gt),
        ">=": partial(_compare, operator.ge),
        "+": _add,
        "-": _subtract,
        "unary -": _negated,
        "duration.between": partial(_between, None),
        "duration.inmonths": partial(_between, "months"),
        "duration.indays": partial(_between, "days"),
        "duration.inseconds": partial(_between, "seconds"),
    }
)
