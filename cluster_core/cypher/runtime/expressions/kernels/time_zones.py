"""Time zones for the temporal kernels: one zone for all rows, or one for each."""

from collections.abc import Callable
from itertools import repeat
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext
from cluster_core.cypher.runtime.vectors import Objects, Scalar, Strings, Temporals, Vector
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.temporal import DateTime
from cluster_core.graph.model.temporal.types import DAY_S, SECOND_NS
from cluster_core.graph.model.temporal.zones import (
    Zone,
    constant_offset_s,
    local_offset_s,
    offset_s_at,
)

__all__ = ["Zones", "in_zones", "local_offsets", "with_zone_names", "zones_of"]

type Zones = Zone | list[Zone]

_DISTINCT_MAX: Final = 64
"""The first use of a zone reads its file."""
_OBJECT_WORK: Final = 2


def zones_of(vector: Vector, parse: Callable[[str], Zone]) -> Zones | None:
    """Return None unless every row has a valid zone."""
    try:
        if type(vector) is Scalar:
            return parse(vector.value) if type(vector.value) is str else None
        if type(vector) is not Strings or vector.nulls() is not None:
            return None
        ids, firsts = DenseIds().assign(vector.codes)
        if len(firsts) > _DISTINCT_MAX:
            return None
        zones = list(map(parse, vector.take(firsts).values()))
    except ValueError:
        return None
    return list(map(zones.__getitem__, ids.tolist())) if len(zones) > 1 else zones[0]


async def in_zones(
    run: ExecutionContext, instants: Temporals, zones: Zones, mask: Array | None
) -> Temporals | None:
    """Convert datetimes to the same instants in ``zones``. Of several, only the offsets remain."""
    utc_s, fraction, _ = instants.order()
    offset_s = await _offsets(run, utc_s, zones)
    days, seconds = np.divmod(utc_s + offset_s, DAY_S)
    fields = days, seconds * SECOND_NS + fraction, offset_s
    return Temporals.of(DateTime, fields, mask, zones if isinstance(zones, str) else "")


async def with_zone_names(
    run: ExecutionContext, values: Temporals | None, zones: Zones
) -> Vector | None:
    """Complete the result of :func:`in_zones`. Datetimes in several zones are objects."""
    if values is None or not isinstance(zones, list):
        return values
    items: list[Datum] = []
    for begin in range(0, len(values), BATCH):
        rows = slice(begin, begin + BATCH)
        names = [zone if type(zone) is str else "" for zone in zones[rows]]
        items += map(DateTime, *(data[rows].tolist() for data in values.fields.values()), names)
        await run.spend(_OBJECT_WORK * len(names))
    for row in () if values.mask is None else values.mask.nonzero()[0].tolist():
        items[row] = None
    return Objects(items)


async def local_offsets(run: ExecutionContext, local_s: Array, zones: Zones) -> Array:
    """Return the UTC offset for each local time."""
    return await _looked_up(run, local_offset_s, local_s, zones)


async def _offsets(run: ExecutionContext, utc_s: Array, zones: Zones) -> Array:
    """Return the UTC offset at each instant.

    If many rows share a day, offsets are looked up at both of its ends, and row by row only on a
    day with a transition. No zone has changed its offset and changed it back within one day.
    """
    if not isinstance(zones, list) and constant_offset_s(zones) is None:
        ids, firsts = DenseIds().assign(utc_s // DAY_S)
        if 2 * len(firsts) < len(utc_s):
            midnights_s = utc_s.take(firsts) // DAY_S * DAY_S
            before = await _looked_up(run, offset_s_at, midnights_s, zones)
            after = await _looked_up(run, offset_s_at, midnights_s + DAY_S, zones)
            offsets, is_changing = before.take(ids), (before != after).take(ids)
            offsets[is_changing] = await _looked_up(run, offset_s_at, utc_s[is_changing], zones)
            return offsets
    return await _looked_up(run, offset_s_at, utc_s, zones)


async def _looked_up(
    run: ExecutionContext, look_up: Callable[[int, Zone], int], seconds: Array, zones: Zones
) -> Array:
    if not isinstance(zones, list) and (offset_s := constant_offset_s(zones)) is not None:
        return np.full(len(seconds), offset_s)
    offsets = np.empty(len(seconds), np.int64)
    for begin in range(0, len(seconds), BATCH):
        rows = slice(begin, begin + BATCH)
        own = zones[rows] if isinstance(zones, list) else repeat(zones)
        offsets[rows] = found = list(map(look_up, seconds[rows].tolist(), own))
        await run.spend(_OBJECT_WORK * len(found))
    return offsets
