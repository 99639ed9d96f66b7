"""Kernels that make temporal values: from epochs, components, text, and other temporal values.

They take the usual forms of ``cypher/temporal/constructors.py``. The others decline, as do local
times in a named zone and batches with an invalid value.
"""

from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels import calendar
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
from cluster_core.cypher.temporal.components import UNIT_NS
from cluster_core.graph.model.temporal import (
    Date,
    DateTime,
    Duration,
    LocalDateTime,
    LocalTime,
    Temporal,
    zoned,
)
from cluster_core.graph.model.temporal.parsing import USUAL_FORMS
from cluster_core.graph.model.temporal.types import DAY_NS, DAY_S, SECOND_NS
from cluster_core.graph.model.temporal.zones import Zone, zone_from_text

__all__ = ["TABLE"]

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
_LOOKUP_WORK: Final = 5


def _instants(kind: type, mask: Array | None, **fields: Any) -> Temporals | None:
    return Temporals.of(kind, [fields.get(name, 0) for name in FIELDS[kind]], mask)


def _converted(kind: type, vector: Vector) -> Temporals | None:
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
    if unit in calendar.FIRST_DAYS and "days" in fields and kind is not LocalTime:
        fields["days"] = calendar.FIRST_DAYS[unit](fields["days"])
        fields["nanos"] = np.zeros(len(values), np.int64)
    elif unit in UNIT_NS and "nanos" in fields and kind is not Date:
        fields["nanos"] = fields["nanos"] // UNIT_NS[unit] * UNIT_NS[unit]
    else:
        return None
    return _converted(kind, Temporals(values.kind, fields, values.mask, values.zone))


async def _in_zone(
    run: ExecutionContext, instants: Temporals, zone: Zone, mask: Array | None
) -> Temporals | None:
    """Convert datetimes to the same instants in ``zone``."""
    utc_s, fraction, _ = instants.order()
    offset_s = await _offsets(run, utc_s, zone) if isinstance(zone, str) else zone
    days, seconds = np.divmod(utc_s + offset_s, DAY_S)
    fields = days, seconds * SECOND_NS + fraction, offset_s
    return Temporals.of(DateTime, fields, mask, zone if isinstance(zone, str) else "")


async def _offsets(run: ExecutionContext, utc_s: Array, zone: str) -> Array:
    """Return the UTC offset of ``zone`` at each instant.

    Offsets are looked up at both ends of each day, and row by row only on a day with a transition.
    No zone has changed its offset and changed it back within one day.
    """

    async def looked_up(instants_s: Array) -> Array:
        offsets = []
        for instant_s in instants_s.tolist():
            offsets.append(zoned(instant_s * SECOND_NS, zone).offset_s)
            await run.spend(_LOOKUP_WORK)
        return np.array(offsets, np.int64)

    ids, firsts = DenseIds().assign(utc_s // DAY_S)
    midnights_s = utc_s.take(firsts) // DAY_S * DAY_S
    before, after = await looked_up(midnights_s), await looked_up(midnights_s + DAY_S)
    offsets, is_changing = before.take(ids), (before != after).take(ids)
    offsets[is_changing] = await looked_up(utc_s[is_changing])
    return offsets


# From numbers.


def _from_epoch(count: Array, unit_ns: int, mask: Array | None) -> Temporals | None:
    days, rest = np.divmod(count, DAY_NS // unit_ns)
    return _instants(DateTime, mask, days=days, nanos=rest * unit_ns)


def _integers(vector: Vector) -> Array | None:
    if (operand := operand_of(vector)) is None or operand.kind != "i":
        return None
    if magnitude(operand.data) > _AMOUNT_MAX:
        return None
    return np.broadcast_to(operand.data, len(vector))


def _from_millis(millis: Vector) -> Vector | None:
    if (count := _integers(millis)) is None:
        return None
    return _from_epoch(count, UNIT_NS["millisecond"], millis.nulls())


def _from_seconds(seconds: Vector, nanos: Vector) -> Vector | None:
    if (count := _integers(seconds)) is None or (fraction := _integers(nanos)) is None:
        return None
    days, rest = np.divmod(count + fraction // SECOND_NS, DAY_NS // SECOND_NS)
    mask = either(seconds.nulls(), nanos.nulls())
    return _instants(DateTime, mask, days=days, nanos=rest * SECOND_NS + fraction % SECOND_NS)


def _from_components(
    kind: type, numbers: list[Any], mask: Array | None, fraction: Any = 0, offset_s: Any = 0
) -> Temporals | None:
    """``numbers`` are the first of year, month, day, hour, minute and second."""
    year, month, day, hour, minute, second = numbers + [0, 1, 1, 0, 0, 0][len(numbers) :]
    ranges = (month - 1, 12), (hour, 24), (minute, 60), (second, 60)
    if not all(np.min(data) >= 0 and np.max(data) < end for data, end in ranges):
        return None
    if np.any((day < 1) | (day > calendar.month_length(year, month))):
        return None
    nanos = (hour * 3600 + minute * 60 + second) * SECOND_NS + fraction
    days = calendar.days_of(year, month, day)
    return _instants(kind, mask, days=days, nanos=nanos, offset_s=offset_s)


# From maps.


def _entries(maps: Maps) -> dict[str, Vector]:
    return {key.lower(): vector for key, vector in maps.entries.items()}


def _amounts(entries: dict[str, Vector]) -> dict[str, Array] | None:
    """Return None unless all entries are integers, and none is null."""
    amounts = {}
    for key, vector in entries.items():
        if (data := _integers(vector)) is None or np.any(vector.nulls()):
            return None
        amounts[key] = data
    return amounts


def _zone_of(vector: Vector) -> Zone | None:
    if type(vector) is not Scalar or type(vector.value) is not str:
        return None
    try:
        return zone_from_text(vector.value)
    except ValueError:
        return None


async def _from_map(kind: type, run: ExecutionContext, maps: Maps) -> Vector | None:
    entries = _entries(maps)
    if len(entries) < len(maps.entries):
        return None
    given = entries.pop("timezone", None) if kind is DateTime else None
    if (zone := 0 if given is None else _zone_of(given)) is None:
        return None
    if given is not None and entries.keys() == {"datetime"}:
        source = temporals_of(entries["datetime"])
        if source is None or source.kind is not DateTime or source.zone or np.any(source.mask):
            return None
        return await _in_zone(run, source, zone, maps.mask) if len(source) == len(maps) else None
    if not (amounts := _amounts(entries)):
        return None
    if kind is DateTime and len(amounts) == 1 and (key := min(amounts)) in _EPOCH_NS:
        utc = _from_epoch(amounts[key], _EPOCH_NS[key], maps.mask)
        return utc if utc is None or not zone else await _in_zone(run, utc, zone, maps.mask)
    names = _COMPONENTS[: min(len(amounts), 3 if kind is Date else 6)]
    if amounts.keys() != set(names) or isinstance(zone, str):
        return None
    return _from_components(kind, [amounts[it] for it in names], maps.mask, offset_s=zone)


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


async def _from_text(kind: type, call: TextCall, vector: Vector) -> Vector:
    return await call.mapped([vector], partial(_parsed, kind), growth=_PARSING_GROWTH)


def _parsed(kind: type[Temporal], texts: TextBuffer) -> Vector:
    """Read the extended form of ISO 8601, in which each digit has a fixed place."""
    matches = arrow.call(
        "match_substring_regex", texts.as_arrow(), pattern=rf"\A{USUAL_FORMS[kind.name]}\z"
    )
    if not arrow.numbers_in(matches).all():
        raise Declined
    data, starts, ends = texts.data, texts.offsets[:-1], texts.offsets[1:]
    sign = np.where(ends - starts > len("2000-01-01T00:00"), data.take(ends - 6), 0)
    sign = (sign == ord("+")).astype(np.int64) - (sign == ord("-"))
    local_ends = ends - 6 * np.abs(sign) - (data.take(ends - 1) == ord("Z"))

    def number(firsts: Array, digits: int, limits: Array = local_ends) -> Array:
        total = np.zeros(len(texts), np.int64)
        for at in range(digits if (firsts < limits).any() else 0):
            digit = data.take(firsts + at, mode="clip") - ord("0")
            total = 10 * total + digit * (firsts + at < limits)
        return total

    numbers = [number(starts, 4), *(number(starts + at, 2) for at in (5, 8, 11, 14, 17))]
    offset_s = sign * 60 * (60 * number(local_ends + 1, 2, ends) + number(local_ends + 4, 2, ends))
    if (values := _from_components(kind, numbers, None, number(starts + 20, 9), offset_s)) is None:
        raise Declined
    return values


async def _constructed(
    kind: type, run: ExecutionContext, source: Vector, *pattern: Vector
) -> Vector | None:
    if pattern or len(source) < ROWS_MIN:
        return None
    if type(source) is Maps:
        return await _from_map(kind, run, source)
    if (values := _converted(kind, source)) is not None:
        return values
    return await text_kernel(partial(_from_text, kind))(run, source)


TABLE: Final[Table] = {
    kind.name: partial(_constructed, kind) for kind in (Date, LocalDateTime, DateTime)
} | for_long_batches(
    {
        **{
            f"{kind.name}.truncate": partial(_truncated, kind)
            for kind in (Date, LocalTime, LocalDateTime, DateTime)
        },
        "localtime": lambda source, *pattern: None if pattern else _converted(LocalTime, source),
        "datetime.fromepoch": _from_seconds,
        "datetime.fromepochmillis": _from_millis,
        "duration": _duration,
    }
)
