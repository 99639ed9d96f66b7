"""Kernels on nodes, relationships, paths and maps."""

from __future__ import annotations

from functools import partial
from typing import Final

import numpy as np

from cluster_core.cypher.runtime.expressions.kernels.operands import (
    Table,
)
from cluster_core.cypher.runtime.grouping import DenseIds
from cluster_core.cypher.runtime.vectors import (
    Maps,
    Nodes,
    Objects,
    Relationships,
    Repeated,
    Scalar,
    Strings,
    Vector,
    concatenated,
)

__all__ = ["TABLE"]


def _labels(vector: Vector) -> Vector | None:
    if type(vector) is not Nodes:
        return None
    kinds = vector.table.kind.take(vector.rows()).astype(np.int64)
    ids, distinct = DenseIds().assign(kinds)
    names = vector.table.kinds.names
    return Repeated(
        Objects([list(names[it]) if it else None for it in kinds[distinct].tolist()]), ids
    )


def _type(vector: Vector) -> Vector | None:
    if type(vector) is not Relationships:
        return None
    kinds = vector.table.kinds
    return Strings(vector.table.kind.take(vector.codes).astype(np.int64), *kinds.dictionary())


def _end(sources: bool, vector: Vector) -> Vector | None:
    return vector.ends(sources=sources) if type(vector) is Relationships else None


def _entry(maps: Vector, key: Vector) -> Vector | None:
    if type(maps) is not Maps or type(key) is not Scalar or type(key.value) is not str:
        return None
    if (entry := maps.entries.get(key.value)) is None:
        return Scalar(None, len(maps))
    if maps.mask is None:
        return entry
    return concatenated([entry, Scalar(None, 1)]).take(
        np.where(maps.mask, -1, np.arange(len(maps)))
    )


TABLE: Final[Table] = {
    ".": _entry,
    "[]": _entry,
    "labels": _labels,
    "type": _type,
    "startnode": partial(_end, True),
    "endnode": partial(_end, False),
}
