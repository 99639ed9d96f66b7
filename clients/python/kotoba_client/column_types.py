"""Type inference for result columns, shared by the Arrow and pandas conversions.

Cypher values have types but columns do not, so a column gets the type that holds all its values
exactly. If there is none, it is ``mixed``.
"""

from collections.abc import Mapping, Sequence
from types import NoneType
from typing import Any, Final, NamedTuple

from kotoba_client.temporal import Temporal

__all__ = ["TemporalColumn", "column_type", "temporal_column"]

_INT64_LIMIT: Final = 1 << 63
_DAY_NS: Final = 86_400 * 10**9


class TemporalColumn(NamedTuple):
    """Temporal values of one kind, as counts of ``unit`` since 1970, midnight or zero."""

    kind: str
    unit: str
    """``D`` for dates. Otherwise ``us``, or ``ns`` if a value needs it."""
    zone: str | None
    """For zoned datetimes: the named zone that they share, or else UTC."""
    counts: list[int | None]


def column_type(values: Sequence[Any]) -> type:
    """Return the type of the values that are not null, or ``object`` for a mixed column."""
    types = set(map(type, values)) - {NoneType}
    if types == {int, float} and all(float(v) == v for v in values if type(v) is int):
        return float
    return object if len(types) > 1 else next(iter(types), NoneType)


def temporal_column(values: Sequence[Temporal | None]) -> TemporalColumn | None:
    """Return the values as 64-bit counts, or None if that would lose more than their zones."""
    distinct = {value for value in values if value is not None}
    kinds = {value.kind for value in distinct}
    if len(kinds) != 1:
        return None
    (kind,) = kinds
    try:
        nanoseconds = {value: value.to_nanoseconds() for value in distinct}
    except ValueError:
        return None
    unit, size = ("D", _DAY_NS) if kind == "date" else _unit(nanoseconds)
    if any(abs(count) // size >= _INT64_LIMIT for count in nanoseconds.values()):
        return None
    counts = [None if value is None else nanoseconds[value] // size for value in values]
    return TemporalColumn(kind, unit, _zone(distinct) if kind == "datetime" else None, counts)


def _unit(nanoseconds: Mapping[Temporal, int]) -> tuple[str, int]:
    return ("ns", 1) if any(count % 1000 for count in nanoseconds.values()) else ("us", 1000)


def _zone(values: set[Temporal]) -> str:
    zones = {value.text.partition("[")[2].removesuffix("]") for value in values}
    return (zones.pop() if len(zones) == 1 else "") or "UTC"
