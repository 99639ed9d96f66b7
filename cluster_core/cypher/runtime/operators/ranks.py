"""Ranks of many strings or temporal values, which Arrow and numpy sort without Python objects."""

from collections.abc import Sequence
from functools import partial
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels.text_slices import Declined, TextCall, is_text
from cluster_core.cypher.runtime.vectors import (
    Temporals,
    Texts,
    Vector,
    arrow,
    concatenated,
    temporals_of,
)
from cluster_core.cypher.runtime.vectors.flat import is_null
from cluster_core.graph.model.values import INT_MAX

__all__ = ["extreme_rows", "typed_ranks"]

_ROW_BYTES: Final = 80
"""The joined vector without its strings, and the arrays of the sort."""
_BYTES_PER_ELEMENT: Final = 32
"""Sorting so many bytes of strings takes about as long as sorting one number."""


async def typed_ranks(run: ExecutionContext, parts: Sequence[Vector]) -> Array | None:
    """Return integers that sort as the values in ``parts`` do, if all have one of these types."""
    if (count := sum(map(len, parts))) < arrow.ROWS_MIN or all(map(is_null, parts)):
        return None
    call = TextCall(run, is_divisible=False)
    try:
        call.reserve(size := _ROW_BYTES * count)
        typed, kinds = [], set[object]()
        for part in parts:
            if is_null(part):
                typed.append(part)
            elif is_text(part):
                typed.append(texts := await call.texts(part))
                call.reserve(copies := 2 * int(texts.buffer.sizes(texts.used()[0]).sum()))
                size += copies
                kinds.add(str)
            elif (values := temporals_of(part)) is not None:
                typed.append(values.take(np.arange(len(part)) % len(values)))
                kinds.add((values.kind, values.zone))
            else:
                return None
            await run.spend(len(part) // 4)
        if len(kinds) > 1:
            return None
        return await compute(size // _BYTES_PER_ELEMENT, partial(_ranks, typed))
    except Declined, UnicodeEncodeError:
        return None
    finally:
        call.close()


def _ranks(parts: list[Vector]) -> Array:
    whole = concatenated(parts)
    assert isinstance(whole, Texts | Temporals)
    return whole.ranks() if whole.mask is None else np.where(whole.mask, INT_MAX, whole.ranks())


def extreme_rows(values: Temporals, groups: Array, *, least: bool) -> Array:
    """Return one row with the least or the greatest value for each group that has a value."""
    rows = np.arange(len(values)) if values.mask is None else (~values.mask).nonzero()[0]
    if not len(rows):
        return rows
    ranks = values.ranks().take(rows)
    ids, firsts = DenseIds().assign(groups.take(rows))
    extremes = ranks.take(firsts)
    (np.minimum if least else np.maximum).at(extremes, ids, ranks)
    is_extreme, chosen = ranks == extremes.take(ids), np.empty_like(firsts)
    chosen[ids[is_extreme]] = rows[is_extreme]
    return chosen
