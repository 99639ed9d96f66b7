"""Kernels that make temporal values: from epochs, components, text, and other temporal values.

They take the usual forms of ``cypher/temporal/constructors.py``. The others decline, as do local
times in a named zone and batches with an invalid value.
"""

from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels.operands import (
    Table,
    either,
    magnitude,
    operand_of,
)
from cluster_core.cypher.runtime.expressions.kernels.temporals import ROWS_MIN, for_long_batches
from cluster_core.cypher.runtime.expressions.kernels.text_slices import (
    Declined,
    TextCall,
    text_kernel,
)
from cluster_core.cypher.runtime.expressions.kernels.time_zones import (
    in_zones,
    with_zone_names,
    zones_of,
)
from cluster_core.cypher.runtime.vectors import (
    Maps,
    Scalar,
    Temporals,
    TextBuffer,
    Vector,
    arrow,
    temporals_of,
)
from cluster_core.cypher.runtime.vectors.temporals import FIELDS
from cluster_core.cypher.temporal.components import FIRST_DAYS, UNIT_NS
from cluster_core.graph.model.temporal import (
    Date,
    DateTime,
    Duration,
    LocalDateTime,
    LocalTime,
    Temporal,
    Time,
)
from cluster_core.graph.model.temporal.days import first_day
from cluster_core.graph.model.temporal.parsing import USUAL_FORMS
from cluster_core.graph.model.temporal.types import DAY_NS, SECOND_NS
from cluster_core.graph.model.temporal.zones import zone_from_text

__all__ = ["TABLE", "converted", "from_components", "from_epoch", "from_text", "integers_of"]

_AMOUNT_MAX: Final = 1 << 47
"""Sums of such components do not overflow, even as hours in seconds."""
_EPOCH_NS: Final = {"epochseconds": SECOND_NS, "epochmillis": UNIT_NS["millisecond"]}
_COMPONENTS: Final = ("year", "month", "day", "hour", "minute", "second")
_DURATION_UNITS: Final = {
    "years": ("months", 12),
    "quarters": ("months", 3),
    "months": ("months", 1),
    "weeks": ("days", 7),
    "days": ("days", 1),
    "hours": ("seconds", 3600),
    "minutes": ("seconds", 60),
    "seconds": ("seconds", 1),
    "milliseconds": ("milliseconds", 1),
}

_PARSING_GROWTH: Final = 8


def _instants(kind: type, mask: Array | None, **fields: Any) -> Temporals | None:
    return Temporals.of(kind, [fields.get(name, 0) for name in FIELDS[kind]], mask)


def converted(kind: type, vector: Vector) -> Temporals | None:
    """Drop the fields that ``kind`` lacks. A missing time is midnight, a missing zone UTC."""
    if (values := temporals_of(vector)) is None or values.kind is Duration:
        return None
    if FIELDS[kind][0] not in values.fields or (kind is DateTime and values.zone):
        return None
    return _instants(kind, values.mask, **values.fields)


def _truncated(kind: type, *operands: Vector) -> Vector | None:
    match operands:
        case [Scalar(value=str(unit)), vector] if (values := temporals_of(vector)) is not None:
            unit, fields = unit.lower(), dict(values.fields)
        case _:
            return None
    if (unit == "day" or unit in FIRST_DAYS) and "days" in fields and "days" in FIELDS[kind]:
        fields["days"] = fields["days"] if unit == "day" else FIRST_DAYS[unit](fields["days"])
        fields["nanos"] = np.zeros(len(values), np.int64)
    elif unit in UNIT_NS and "nanos" in fields and kind is not Date:
        fields["nanos"] = fields["nanos"] // UNIT_NS[unit] * UNIT_NS[unit]
    else:
        return None
    return converted(kind, Temporals(values.kind, fields, values.mask, values.zone))


# From numbers.


def from_epoch(count: Array, unit_ns: int, mask: Array | None) -> Temporals | None:
    days, rest = np.divmod(count, DAY_NS // unit_ns)
    return _instants(DateTime, mask, days=days, nanos=rest * unit_ns)


def integers_of(vector: Vector) -> Array | None:
    if (operand := operand_of(vector)) is None or operand.kind != "i":
        return None
    if magnitude(operand.data) > _AMOUNT_MAX:
        return None
    return np.broadcast_to(operand.data, len(vector))


def _from_millis(millis: Vector) -> Vector | None:
    if (count := integers_of(millis)) is None:
        return None
    return from_epoch(count, UNIT_NS["millisecond"], millis.nulls())


def _from_seconds(seconds: Vector, nanos: Vector) -> Vector | None:
    if (count := integers_of(seconds)) is None or (fraction := integers_of(nanos)) is None:
        return None
    days, rest = np.divmod(count + fraction // SECOND_NS, DAY_NS // SECOND_NS)
    mask = either(seconds.nulls(), nanos.nulls())
    return _instants(DateTime, mask, days=days, nanos=rest * SECOND_NS + fraction % SECOND_NS)


def from_components(
    kind: type, numbers: list[Any], mask: Array | None, fraction: Any = 0, offset_s: Any = 0
) -> Temporals | None:
    """``numbers`` are the first of year, month, day, hour, minute and second."""
    year, month, day, hour, minute, second = numbers + [0, 1, 1, 0, 0, 0][len(numbers) :]
    ranges = (month - 1, 12), (hour, 24), (minute, 60), (second, 60)
    if not all(np.min(data) >= 0 and np.max(data) < end for data, end in ranges):
        return None
    days = first_day(year, month) + day - 1
    if np.any((day < 1) | (days >= first_day(year, month + 1))):
        return None
    nanos = (hour * 3600 + minute * 60 + second) * SECOND_NS + fraction
    return _instants(kind, mask, days=days, nanos=nanos, offset_s=offset_s)


# From maps.


def _entries(maps: Maps) -> dict[str, Vector]:
    return {key.lower(): vector for key, vector in maps.entries.items()}


def _amounts(entries: dict[str, Vector]) -> dict[str, Array] | None:
    """Return None unless all entries are integers, and none is null."""
    amounts = {}
    for key, vector in entries.items():
        if (data := integers_of(vector)) is None or np.any(vector.nulls()):
            return None
        amounts[key] = data
    return amounts


async def _from_map(kind: type, run: ExecutionContext, maps: Maps) -> Vector | None:
    entries = _entries(maps)
    if len(entries) < len(maps.entries):
        return None
    given = entries.pop("timezone", None) if kind is DateTime else None
    if (zones := 0 if given is None else zones_of(given, zone_from_text)) is None:
        return None
    if given is not None and entries.keys() == {"datetime"}:
        source = temporals_of(entries["datetime"])
        if source is None or source.kind is not DateTime or source.zone or np.any(source.mask):
            return None
        if len(source) < len(maps):
            return None
        return await with_zone_names(run, await in_zones(run, source, zones, maps.mask), zones)
    if not (amounts := _amounts(entries)):
        return None
    if kind is DateTime and len(amounts) == 1 and (key := min(amounts)) in _EPOCH_NS:
        utc = from_epoch(amounts[key], _EPOCH_NS[key], maps.mask)
        if utc is None or not zones:
            return utc
        return await with_zone_names(run, await in_zones(run, utc, zones, maps.mask), zones)
    names = _COMPONENTS[: min(len(amounts), 3 if kind is Date else 6)]
    if amounts.keys() != set(names) or not isinstance(zones, int):
        return None
    return from_components(kind, [amounts[it] for it in names], maps.mask, offset_s=zones)


def _duration(maps: Vector, *pattern: Vector) -> Vector | None:
    if pattern or type(maps) is not Maps or not (amounts := _amounts(_entries(maps))):
        return None
    if len(amounts) < len(maps.entries) or not amounts.keys() <= _DURATION_UNITS.keys():
        return None
    totals: dict[str, Any] = dict.fromkeys(("months", "days", "seconds", "milliseconds"), 0)
    for unit, data in amounts.items():
        field, size = _DURATION_UNITS[unit]
        totals[field] = totals[field] + data * size
    months, days, seconds, millis = totals.values()
    fields = months, days, seconds + millis // 1000, millis % 1000 * UNIT_NS["millisecond"]
    return Temporals.of(Duration, fields, maps.mask)


# From text.


async def from_text(kind: type, call: TextCall, vector: Vector) -> Vector:
    return await call.mapped([vector], partial(_parsed, kind), growth=_PARSING_GROWTH)


def _parsed(kind: type[Temporal], texts: TextBuffer) -> Vector:
    """Read the extended form of ISO 8601, in which each digit has a fixed place."""
    matches = arrow.call(
        "match_substring_regex", texts.as_arrow(), pattern=rf"\A{USUAL_FORMS[kind.name]}\z"
    )
    if not arrow.numbers_in(matches).all():
        raise Declined
    data, starts, ends = texts.data, texts.offsets[:-1], texts.offsets[1:]
    has_date = "days" in FIELDS[kind]
    times = starts + len("2000-01-01T") * has_date
    sign = np.where(ends - times > len("00:00"), data.take(ends - 6, mode="clip"), 0)
    sign = (sign == ord("+")).astype(np.int64) - (sign == ord("-"))
    local_ends = ends - 6 * np.abs(sign) - (data.take(ends - 1) == ord("Z"))

    def number(firsts: Array, digits: int, limits: Array = local_ends) -> Array:
        total = np.zeros(len(texts), np.int64)
        for at in range(digits if (firsts < limits).any() else 0):
            digit = data.take(firsts + at, mode="clip") - ord("0")
            total = 10 * total + digit * (firsts + at < limits)
        return total

    date = (
        [number(starts, 4), number(starts + 5, 2), number(starts + 8, 2)] if has_date else [0, 1, 1]
    )
    numbers = [*date, *(number(times + at, 2) for at in (0, 3, 6))]
    offset_s = sign * 60 * (60 * number(local_ends + 1, 2, ends) + number(local_ends + 4, 2, ends))
    if (values := from_components(kind, numbers, None, number(times + 9, 9), offset_s)) is None:
        raise Declined
    return values


async def _constructed(
    kind: type, run: ExecutionContext, source: Vector, *pattern: Vector
) -> Vector | None:
    if pattern or len(source) < ROWS_MIN:
        return None
    if type(source) is Maps:
        return await _from_map(kind, run, source) if "days" in FIELDS[kind] else None
    if (values := converted(kind, source)) is not None:
        return values
    return await text_kernel(partial(from_text, kind))(run, source)


_INSTANTS: Final = (Date, LocalTime, Time, LocalDateTime, DateTime)

TABLE: Final[Table] = {
    kind.name: partial(_constructed, kind) for kind in _INSTANTS
} | for_long_batches(
    {
        **{f"{kind.name}.truncate": partial(_truncated, kind) for kind in _INSTANTS},
        "datetime.fromepoch": _from_seconds,
        "datetime.fromepochmillis": _from_millis,
        "duration": _duration,
    }
)
