"""Kernels of ``apoc.date`` and ``apoc.temporal``, for constant units and patterns.

They compose the other temporal kernels as ``functions/apoc/dates.py`` composes the functions.
"""

from collections.abc import Awaitable, Callable
from typing import Final

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.functions.apoc import dates
from cluster_core.cypher.runtime.expressions.kernels.date_patterns import (
    accepted,
    formatted,
    parsed,
    pattern_kernel,
)
from cluster_core.cypher.runtime.expressions.kernels.limits import admitted
from cluster_core.cypher.runtime.expressions.kernels.operands import Table, either, magnitude
from cluster_core.cypher.runtime.expressions.kernels.temporal_constructors import (
    converted,
    from_epoch,
    from_text,
    integers_of,
)
from cluster_core.cypher.runtime.expressions.kernels.temporals import component_of, whole
from cluster_core.cypher.runtime.expressions.kernels.text_slices import (
    Declined,
    TextCall,
    constant_text,
)
from cluster_core.cypher.runtime.expressions.kernels.time_zones import (
    Zones,
    in_zones,
    local_offsets,
    with_zone_names,
    zones_of,
)
from cluster_core.cypher.runtime.vectors import (
    Maps,
    Numbers,
    Scalar,
    Temporals,
    Vector,
    is_null,
    temporals_of,
)
from cluster_core.cypher.temporal.patterns import Field, Pattern, pattern_of, zone_of
from cluster_core.graph.model.temporal import DateTime, Duration

__all__ = ["TABLE"]

type _Option = Vector | None
"""An argument that may be omitted."""

_MILLISECOND_NS: Final = 10**6
_MILLIS_MAX: Final = 1 << 62


def _text(option: _Option, default: str) -> str:
    """Null and the empty string also stand for the default."""
    return default if option is None or is_null(option) else constant_text(option) or default


def _unit_ms(unit: _Option) -> int:
    return dates.unit_ms(_text(unit, "ms"))


def _legacy(pattern: _Option) -> Pattern:
    return pattern_of(_text(pattern, dates.DEFAULT_PATTERN), legacy=True)


def _named(pattern: _Option) -> Pattern:
    name = "yyyy-MM-dd" if pattern is None else constant_text(pattern)
    if name.lower() in dates.REWRITTEN_FORMATS:
        raise Declined
    return dates.pattern_named(name)


def _zones(timezone: _Option) -> Zones:
    return "UTC" if timezone is None else accepted(zones_of(timezone, zone_of))


def _millis(time: Vector, unit: _Option) -> Array:
    counts, size = accepted(integers_of(time)), _unit_ms(unit)
    if magnitude(counts) * size > _MILLIS_MAX:
        raise Declined
    return counts * size


async def _at(call: TextCall, time: Vector, unit: _Option, zones: Zones) -> Temporals:
    utc = accepted(from_epoch(_millis(time, unit), _MILLISECOND_NS, time.nulls()))
    return accepted(await in_zones(call.run, utc, zones, utc.mask))


async def _instants(call: TextCall, text: Vector, pattern: _Option, zones: Zones) -> Temporals:
    local = accepted(converted(DateTime, await parsed(call, text, _legacy(pattern))))
    offsets = await local_offsets(call.run, local.order()[0], zones)
    return Temporals(DateTime, local.fields | {"offset_s": offsets}, local.mask)


async def _convert(_: TextCall, time: Vector, unit: Vector, wanted: Vector) -> Numbers:
    return Numbers(whole(_millis(time, unit), _unit_ms(wanted)), time.nulls())


async def _add(
    call: TextCall, time: Vector, unit: Vector, amount: Vector, amount_unit: Vector
) -> Vector:
    added = await _convert(call, amount, amount_unit, unit)
    return Numbers(accepted(integers_of(time)) + added.data, either(time.nulls(), added.mask))


async def _field(
    call: TextCall, time: Vector, unit: _Option = None, timezone: _Option = None
) -> Vector:
    name = dates.component_named("d" if unit is None else constant_text(unit))
    return accepted(component_of(await _at(call, time, None, _zones(timezone)), name))


async def _format_time(
    call: TextCall,
    time: Vector,
    unit: _Option = None,
    pattern: _Option = None,
    timezone: _Option = None,
) -> Vector:
    compiled, zones = _legacy(pattern), _zones(timezone)
    letters = {item.letter for item in compiled.items if isinstance(item, Field)}
    if "z" in letters and isinstance(zones, list):
        raise Declined
    return await formatted(call, await _at(call, time, unit, zones), compiled)


async def _to_iso(call: TextCall, time: Vector, unit: _Option = None) -> Vector:
    return await _format_time(call, time, unit, Scalar(dates.ISO_PATTERN, len(time)))


async def _from_iso(call: TextCall, text: Vector) -> Vector:
    values = accepted(temporals_of(await from_text(DateTime, call, text)))
    return accepted(component_of(values, "epochMillis"))


async def _parse_time(
    call: TextCall,
    text: Vector,
    unit: _Option = None,
    pattern: _Option = None,
    timezone: _Option = None,
) -> Vector:
    instants = await _instants(call, text, pattern, _zones(timezone))
    millis = accepted(component_of(instants, "epochMillis"))
    return Numbers(whole(millis.data, _unit_ms(unit)), millis.mask)


async def _to_zoned(
    call: TextCall, text: Vector, pattern: _Option = None, timezone: _Option = None
) -> Vector:
    instants = await _instants(call, text, pattern, zones := _zones(timezone))
    values = await in_zones(call.run, instants, zones, instants.mask)
    return accepted(await with_zone_names(call.run, values, zones))


async def _fields(call: TextCall, text: Vector, pattern: _Option = None) -> Vector:
    values = await parsed(call, text, pattern_of(_text(pattern, dates.DEFAULT_PATTERN)))
    if values.mask is not None and values.mask.any():
        raise Declined
    entries: dict[str, Vector] = {
        f"{name}s": numbers
        for name in (*dates.DATE_LETTERS, *dates.TIME_LETTERS)
        if (numbers := component_of(values, name)) is not None
    }
    return accepted(
        await admitted(call.run, Maps(entries | {"zoneid": Scalar("UTC", len(text))}, len(text)))
    )


async def _convert_format(
    call: TextCall, text: Vector, current: Vector, wanted: _Option = None
) -> Vector:
    return await formatted(call, await parsed(call, text, _named(current)), _named(wanted))


async def _format_duration(call: TextCall, vector: Vector, pattern: Vector) -> Vector:
    if (values := accepted(temporals_of(vector))).kind is not Duration:
        raise Declined
    return await formatted(call, values, dates.duration_pattern(constant_text(pattern)))


async def _format_temporal(call: TextCall, vector: Vector, pattern: _Option = None) -> Vector:
    if (values := accepted(temporals_of(vector))).kind is Duration:
        return await _format_duration(call, values, accepted(pattern))
    return await formatted(call, values, _named(pattern))


_BODIES: Final[dict[str, Callable[..., Awaitable[Vector]]]] = {
    "date.add": _add,
    "date.convert": _convert,
    "date.convertFormat": _convert_format,
    "date.field": _field,
    "date.fields": _fields,
    "date.format": _format_time,
    "date.fromISO8601": _from_iso,
    "date.parse": _parse_time,
    "date.toISO8601": _to_iso,
    "temporal.format": _format_temporal,
    "temporal.formatDuration": _format_duration,
    "temporal.toZonedTemporal": _to_zoned,
}

TABLE: Final[Table] = {f"apoc.{name.lower()}": pattern_kernel(it) for name, it in _BODIES.items()}
