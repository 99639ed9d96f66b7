"""Temporal vectors: dates, times and durations as one integer array for each field."""

from collections.abc import Sequence
from itertools import repeat
from operator import attrgetter, is_
from types import NoneType
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.ticks import DAYS_MAX
from cluster_core.cypher.runtime.vectors.flat import (
    Objects,
    Repeated,
    Scalar,
    Vector,
    is_null,
    joined_nulls,
)
from cluster_core.cypher.semantics.sizes import ITEM_BYTES
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.temporal import (
    Date,
    DateTime,
    Duration,
    LocalDateTime,
    LocalTime,
    Time,
)
from cluster_core.graph.model.temporal.types import DAY_NS, DAY_S, MONTH_S, OFFSET_S_MAX, SECOND_NS

__all__ = ["FIELDS", "Temporals", "temporals_of"]

FIELDS: Final[dict[type, tuple[str, ...]]] = {
    Date: ("days",),
    LocalTime: ("nanos",),
    Time: ("nanos", "offset_s"),
    LocalDateTime: ("days", "nanos"),
    DateTime: ("days", "nanos", "offset_s"),
    Duration: ("months", "days", "seconds", "nanos"),
}
"""The integer attributes of each type, in the order of its constructor."""

_MAGNITUDES_MAX: Final = {
    "months": 1 << 26,
    "days": 1 << 31,
    "seconds": 1 << 48,
    "nanos": DAY_NS,
    "offset_s": OFFSET_S_MAX,
}
"""Millions of years. Within these, every value is valid and no kernel overflows."""
_SPAN_MAX: Final = 1 << 63


class Temporals(Vector):
    """Values of one type and one ``zone`` name, if any. The fields of a null are some value's."""

    __slots__ = ("fields", "kind", "mask", "zone")

    def __init__(
        self, kind: type, fields: dict[str, Array], mask: Array | None = None, zone: str = ""
    ) -> None:
        self.kind: Final = kind
        self.fields: Final = fields
        self.mask: Final = mask
        self.zone: Final = zone

    @classmethod
    def of(
        cls, kind: type, fields: Sequence[Any], mask: Array | None, zone: str = ""
    ) -> Temporals | None:
        """Return None if a field is too large. All but one may be a constant."""
        named = dict(zip(FIELDS[kind], np.broadcast_arrays(*fields), strict=True))
        for name, data in named.items():
            if data.max() > _MAGNITUDES_MAX[name] or data.min() < -_MAGNITUDES_MAX[name]:
                return None
        return cls(kind, named, mask, zone)

    @classmethod
    def of_ticks(
        cls, kind: type, ticks: Array, mask: Array | None, offset_s: Any = 0, zone: str = ""
    ) -> Temporals:
        """The inverse of :meth:`ticks`."""
        days = ticks if kind is Date else ticks // DAY_NS
        fields = {"days": days, "nanos": ticks - days * DAY_NS, "offset_s": offset_s}
        named = {name: np.broadcast_to(fields[name], len(ticks)) for name in FIELDS[kind]}
        return cls(kind, named, mask, zone)

    def ticks(self) -> Array | None:
        """Return the days of dates, or the local nanoseconds of other instants with one offset.

        Return None for any other values, and outside the years 1678 to 2261.
        """
        days, nanos = self.fields.get("days", np.int64(0)), self.fields.get("nanos")
        if self.kind is Duration or np.any(self.fields.get("offset_s", 0) != self.first_offset_s):
            return None
        if nanos is None:
            return self.fields["days"]
        return days * DAY_NS + nanos if np.abs(days).max() <= DAYS_MAX else None

    @property
    def first_offset_s(self) -> int:
        return int(self.fields["offset_s"][0]) if "offset_s" in self.fields else 0

    def __len__(self) -> int:
        return len(self.fields[FIELDS[self.kind][0]])

    def take(self, indexes: Array) -> Temporals:
        fields = {name: data[indexes] for name, data in self.fields.items()}
        mask = None if self.mask is None else self.mask.take(indexes)
        return Temporals(self.kind, fields, mask, self.zone)

    def values(self) -> list[Datum]:
        columns = [data.tolist() for data in self.fields.values()]
        values = list(map(self.kind, *columns, *([repeat(self.zone)] if self.zone else ())))
        for row in () if self.mask is None else self.mask.nonzero()[0].tolist():
            values[row] = None
        return values

    def nulls(self) -> Array | None:
        return self.mask

    def order(self) -> list[Array]:
        """Return arrays that compare lexicographically as ``Temporal.order`` does in one zone."""
        fields = self.fields
        if self.kind is Duration:
            mean_s = fields["months"] * MONTH_S + fields["days"] * DAY_S + fields["seconds"]
            return [mean_s, fields["nanos"], fields["months"], fields["days"]]
        if "offset_s" not in fields:
            return list(fields.values())
        seconds = fields["nanos"] // SECOND_NS
        utc_s = fields.get("days", 0) * DAY_S + seconds - fields["offset_s"]
        return [utc_s, fields["nanos"] - seconds * SECOND_NS, fields["offset_s"]]

    def ranks(self) -> Array:
        """Return integers from 0 that compare as the values of this vector do."""
        arrays = self.order()
        ranks, total = np.zeros(len(self), np.int64), 1
        for data in arrays:  # as the digits of one number, if that fits
            low, high = (int(data.min()), int(data.max())) if len(data) else (0, 0)
            total *= (span := high - low + 1)
            if total >= _SPAN_MAX:
                return _dense_ranks(arrays)
            ranks = ranks * span + (data - low)
        return ranks

    def key_columns(self) -> list[Array]:
        return [self.ranks() if self.mask is None else np.where(self.mask, -1, self.ranks())]

    def joined(self, vectors: Sequence[Vector]) -> Temporals | None:
        parts = []
        for vector in vectors:
            part = self if is_null(vector) and len(self) else temporals_of(vector)
            if part is None or (part.kind, part.zone) != (self.kind, self.zone):
                return None
            is_constant = type(vector) is Scalar
            parts.append(part.take(np.zeros(len(vector), np.int64)) if is_constant else part)
        fields = {name: np.concatenate([it.fields[name] for it in parts]) for name in self.fields}
        return Temporals(self.kind, fields, joined_nulls(vectors), self.zone)

    @property
    def size_bytes(self) -> int:
        return len(self) * (1 + 8 * len(self.fields))

    def weight_max(self, depth: int = 0) -> float:
        return ITEM_BYTES


def _dense_ranks(arrays: list[Array]) -> Array:
    order = np.lexsort(arrays[::-1])
    is_new = np.any([np.diff(data[order]) != 0 for data in arrays], axis=0)
    ranks = np.zeros(len(order), np.int64)
    ranks[order[1:]] = is_new.cumsum()
    return ranks


def temporals_of(vector: Vector, *, keeps_zone: bool = True) -> Temporals | None:
    """Convert objects of one temporal type and zone. A constant becomes a single row.

    A caller that reads no zone name can do without ``keeps_zone``, and then the zones may differ.
    """
    if type(vector) is Temporals:
        return vector
    if type(vector) is Repeated:
        base = temporals_of(vector.base, keeps_zone=keeps_zone)
        return None if base is None else base.take(vector.indexes)
    items = vector.objects() if type(vector) in (Scalar, Objects) else []
    sample = next((item for item in items if item is not None), None)
    kind = type(sample)
    if kind not in FIELDS or not (kinds := set(map(type, items))) <= {kind, NoneType}:
        return None
    mask = None
    if NoneType in kinds:
        mask = np.fromiter(map(is_, items, repeat(None)), np.bool_, len(items))
        items = [item or sample for item in items]
    zones = set(map(attrgetter("zone"), items)) if kind is DateTime and keeps_zone else {""}
    if len(zones) > 1:
        return None
    fields = [np.fromiter(map(attrgetter(it), items), np.int64, len(items)) for it in FIELDS[kind]]
    return Temporals.of(kind, fields, mask, zones.pop())
