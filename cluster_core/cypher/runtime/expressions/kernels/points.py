"""Kernels of points, which stay objects. The keys of a map and a component are resolved once."""

from collections.abc import Iterator
from itertools import islice, repeat
from typing import Final

import numpy as np

from cluster_core.cypher.runtime.context import BATCH, ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels.operands import Table
from cluster_core.cypher.runtime.vectors import Maps, Numbers, Objects, Scalar, Vector, narrowed
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.spatial import Point, arguments_of

__all__ = ["TABLE"]

_POINT_WORK: Final = 2


async def _point(run: ExecutionContext, maps: Vector) -> Vector | None:
    if type(maps) is not Maps or any(np.any(it.nulls()) for it in (maps, *maps.children())):
        return None
    entries = {
        key: it.value if type(it) is Scalar else narrowed(it) for key, it in maps.entries.items()
    }
    try:
        columns = [
            it.values() if type(it) is Numbers else repeat(it, len(maps))
            for it in arguments_of(entries)
        ]
        return await _in_steps(run, map(Point, *columns), len(maps))
    except ValueError:
        return None


async def _component(run: ExecutionContext, vector: Vector, key: Vector) -> Vector | None:
    if type(vector) is not Objects or type(key) is not Scalar or type(key.value) is not str:
        return None
    if set(map(type, vector.items)) != {Point}:
        return None
    try:
        return narrowed(
            await _in_steps(run, map(Point.component, vector.items, repeat(key.value)), len(vector))
        )
    except ValueError:
        return None


async def _in_steps(run: ExecutionContext, calls: Iterator[Datum], count: int) -> Objects:
    values: list[Datum] = []
    while step := min(BATCH, count - len(values)):
        values += islice(calls, step)
        await run.spend(_POINT_WORK * step)
    return Objects(values)


TABLE: Final[Table] = {"point": _point, ".": _component}
