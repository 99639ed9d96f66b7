"""Reads the strings that a property column keeps outside its dictionary, as a text vector."""

from contextlib import aclosing
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, take_bytes
from cluster_core.columns.reads.view import Gathered
from cluster_core.columns.tables.properties import NULL, STRING, TEXT, text_lengths
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.vectors import TextBuffer, Texts, arrow

__all__ = ["TEXT_OBJECT_BYTES", "cached_texts", "distinct_of", "reserve_texts"]

TEXT_OBJECT_BYTES: Final = 80
"""The overhead of a Python string."""
_ENTRY_BYTES: Final = 16
_BYTES_PER_WORK: Final = 1_000
_ENCODED_AT_A_TIME: Final = 4_096


def reserve_texts(run: ExecutionContext, data: Array, rows: int, overhead: int) -> None:
    """Count the texts of a batch of ``rows`` before they are read. May raise BatchTooLong."""
    passing = run.passing_bytes
    run.take(passing=int(text_lengths(data).sum()) + overhead * len(data))
    run.require_short(rows, passing)


async def cached_texts(run: ExecutionContext, gathered: Gathered) -> Texts | None:
    """Return None unless some values are texts, and all others are strings or null."""
    column, tags, data, rows = gathered
    is_text, is_coded, nulls = tags == TEXT, tags == STRING, tags == NULL
    if not is_text.any() or not (is_text | is_coded | nulls).all():
        return None
    entries = np.zeros(len(rows), np.int64)
    chosen = is_text.nonzero()[0]
    distinct, firsts, places = distinct_of(rows.take(chosen))
    found = data.take(chosen.take(firsts))
    reserve_texts(run, found, len(rows), _ENTRY_BYTES)
    entries[chosen], buffers, count = places, [], len(distinct)
    await arrow.load()
    async with aclosing(column.text_blocks(distinct, found)) as blocks:
        async for _, block, starts, lengths in blocks:
            content = np.frombuffer(take_bytes(block, starts, lengths), np.uint8)
            buffers.append(TextBuffer(np.concatenate([[0], lengths.cumsum()]), content))
            await run.spend(len(starts) // 50 + len(content) // _BYTES_PER_WORK)
    codes, _, places = distinct_of(data[is_coded])
    entries[is_coded], passing = places + count, run.passing_bytes
    for begin in range(0, len(codes), _ENCODED_AT_A_TIME):
        strings: Any = column.values(STRING, codes[begin : begin + _ENCODED_AT_A_TIME])
        buffers.append(TextBuffer.of(strings))
        run.take(passing=buffers[-1].size_bytes)
        run.require_short(len(rows), passing)
        await run.spend(len(strings) // 10 + buffers[-1].size_bytes // _BYTES_PER_WORK)
    return Texts(TextBuffer.chained(buffers), entries, nulls if nulls.any() else None)


def distinct_of(numbers: Array) -> tuple[Array, Array, Array]:
    """Return the distinct numbers in order, the first index of each, and each number's place."""
    if (numbers[1:] > numbers[:-1]).all():  # as in a scan
        return numbers, np.arange(len(numbers)), np.arange(len(numbers))
    return np.unique(numbers, return_index=True, return_inverse=True)
