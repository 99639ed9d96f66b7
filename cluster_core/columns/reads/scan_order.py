"""Scan order: the order in which the store scans entities, by partition and then by id.

Numbers follow the order in which one server's cache received its rows. Scan order is the same on
all servers, so pages of ``SKIP`` and ``LIMIT`` are cut from it.
"""

from collections.abc import Iterator
from typing import Final

import numpy as np

from cluster_core.columns.generation import Generation
from cluster_core.columns.primitives.arrays import (
    EMPTY,
    VECTOR_ROWS,
    Array,
    Postings,
    Spend,
    compute,
)
from cluster_core.columns.tables.table import Table

__all__ = ["SORTED_ROW_BYTES", "by_partition", "in_scan_order", "merged", "positions"]

SORTED_ROW_BYTES: Final = 32
"""The memory for a row while it is sorted."""
_ROWS_PER_WORK: Final = 20


def positions(ids: Array, source_ids: Array, partition_count: int) -> Array:
    """Return unsigned integers that ascend in scan order. A vertex is its own source."""
    count = np.uint64(partition_count)
    found: Array = source_ids % count * (~np.uint64(0) // count) + ids // count
    return found


async def in_scan_order(
    generation: Generation, table: Table, numbers: Array, spend: Spend
) -> Postings:
    """Sort entities by their positions."""
    keys, vertices = np.empty(len(numbers), np.uint64), generation.vertices
    for begin in range(0, len(numbers), VECTOR_ROWS):
        some = numbers[part := slice(begin, begin + VECTOR_ROWS)]
        ids = table.id.take(some)
        sources = ids if table is vertices else vertices.id.take(generation.source.take(some))
        keys[part] = positions(ids, sources, generation.shard.partitions.count)
        await spend(len(some) // _ROWS_PER_WORK)

    def sort() -> Postings:
        order = keys.argsort()
        return Postings(keys.take(order), numbers.take(order).astype(np.int32, copy=False))

    return await compute(len(keys), sort)


def by_partition(runs: list[Postings], wanted: Array) -> Iterator[list[Postings]]:
    """Yield the slices of sorted runs for each partition in the mask ``wanted``."""
    firsts = np.arange(len(wanted), dtype=np.uint64)
    starts = positions(firsts, firsts, len(wanted))
    cuts = [(run, [*run.keys.searchsorted(starts), None]) for run in runs]
    for index in wanted.nonzero()[0]:
        parts = ((run, slice(cut[index], cut[index + 1])) for run, cut in cuts)
        yield [Postings(run.keys[part], run.items[part]) for run, part in parts]


def merged(runs: list[Postings], sizes: Iterator[int]) -> Iterator[Array]:
    """Yield the items of sorted runs in the order of their keys, in batches of about ``sizes``."""
    while len(runs := [run for run in runs if len(run.keys)]) > 1:
        size, total = next(sizes), sum(len(run.keys) for run in runs)
        ends = (run.keys[(size - 1) * len(run.keys) // total] for run in runs)
        bound = min(ends) if size < total else ~np.uint64(0)
        cuts = [(run, run.keys.searchsorted(bound, "right")) for run in runs]
        items = np.concatenate([run.items[:cut] for run, cut in cuts], dtype=np.int64)
        keys = np.concatenate([run.keys[:cut] for run, cut in cuts])
        runs = [Postings(run.keys[cut:], run.items[cut:]) for run, cut in cuts]
        yield items.take(keys.argsort(kind="stable"))
    rest = runs[0].items if runs else EMPTY
    while len(rest):
        size = next(sizes)
        yield rest[:size].astype(np.int64)
        rest = rest[size:]
