"""Reads the short lists that a property column keeps, as a list vector."""

from contextlib import aclosing
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, take_bytes
from cluster_core.columns.reads.view import Gathered
from cluster_core.columns.tables.properties import (
    BOOLEAN,
    FLOAT,
    LIST,
    LIST_ITEMS_MAX,
    LIST_TAGS,
    NULL,
    STRING,
    STRING_CHARACTERS_MAX,
    PropertyColumn,
    list_sizes,
)
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.cached_texts import distinct_of
from cluster_core.cypher.runtime.expressions.kernels.limits import reserve
from cluster_core.cypher.runtime.vectors import Lists, Numbers, Strings, Vector
from cluster_core.cypher.semantics.sizes import ITEM_BYTES

__all__ = ["cached_lists", "column_vector"]

_WEIGHT_MAX: Final = ITEM_BYTES + LIST_ITEMS_MAX * (ITEM_BYTES + 4 * STRING_CHARACTERS_MAX)
"""If a value may not weigh this much, each list must be weighed."""
_ROWS_PER_WORK: Final = 5


def column_vector(column: PropertyColumn, tag: int, data: Array, nulls: Array | None) -> Vector:
    """Return the numbers, booleans or dictionary strings that ``data`` encodes."""
    if tag == STRING:
        return Strings(data, column.strings, column.codes)
    if tag == FLOAT:
        return Numbers(data.view(np.float64), nulls)
    return Numbers(data != 0 if tag == BOOLEAN else data, nulls)


async def cached_lists(run: ExecutionContext, gathered: Gathered) -> Lists | None:
    """Return None unless the values are null or lists with one type of item, within the limits.

    May raise BatchTooLong.
    """
    column, tags, data, rows = gathered
    if (tag := int(tags.max())) not in LIST_TAGS or run.limits.cypher_value_bytes_max < _WEIGHT_MAX:
        return None
    nulls = tags == NULL
    if not (nulls | (tags == tag) | (tags == LIST + NULL)).all():
        return None
    sizes = list_sizes(data)
    if not await reserve(run, len(rows), len(rows) + int(sizes.sum())):
        return None
    chosen = sizes.nonzero()[0]
    distinct, firsts, places = distinct_of(rows.take(chosen))
    found, contents = data.take(chosen.take(firsts)), []
    async with aclosing(column.text_blocks(distinct, found)) as blocks:
        async for _, block, begins, lengths in blocks:
            contents.append(take_bytes(block, begins, lengths))
            await run.spend(len(begins) // _ROWS_PER_WORK)
    items = column_vector(column, tag - LIST, np.frombuffer(b"".join(contents), np.int64), None)
    starts, counts = np.zeros(len(rows), np.int64), list_sizes(found)
    starts[chosen] = (counts.cumsum() - counts).take(places)
    return Lists(items, starts, sizes, nulls if nulls.any() else None)
