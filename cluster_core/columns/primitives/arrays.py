"""Array primitives shared by the column cache and the vectorized operators."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

import numpy as np
from numpy.typing import NDArray

__all__ = [
    "EMPTY",
    "VECTOR_ROWS",
    "Array",
    "Postings",
    "Spend",
    "compute",
    "cuts",
    "distinct",
    "enumerated",
    "gather",
    "hashed",
    "spread",
    "take_bytes",
]

Array: TypeAlias = NDArray[Any]
Spend: TypeAlias = Callable[[int], Awaitable[None]]
"""Accounts for some microseconds of work, and yields to the event loop when that is due."""


class Takes(Protocol):
    def take(self, places: Array, /) -> Array: ...


VECTOR_ROWS: Final = 50_000
"""The most elements that one call handles on the event loop. Sorting them takes about 4 ms."""

EMPTY: Final[Array] = np.zeros(0, np.int64)

_SHORT_BYTES: Final = 16
"""Shorter ranges are gathered byte by byte, which is faster than a slice for each."""
_THREAD: Final = ThreadPoolExecutor(1, "columns")
_GOLDEN: Final = np.uint64(0x9E3779B97F4A7C15)


async def compute[T](size: int, work: Callable[[], T]) -> T:
    """Run array work on ``size`` elements, in a thread if it would delay the event loop.

    ``work`` may only read arrays that do not change meanwhile. numpy releases the interpreter lock.
    The simulator's graphs are small, so it never gets a thread.
    """
    if size <= VECTOR_ROWS:
        return work()
    return await asyncio.get_running_loop().run_in_executor(_THREAD, work)


def gather(numbers: Takes, places: Array) -> Array:
    """Read 32-bit stored numbers as 64-bit ones, which numpy indexes with at no further cost."""
    return numbers.take(places).astype(np.int64)


def hashed(keys: Array, bits: int) -> Array:
    """Hash 64-bit integers to ``bits`` bits (Fibonacci hashing)."""
    product = keys.view(np.uint64) * _GOLDEN
    product >>= np.uint64(64 - bits)
    return product.view(np.int64)


def spread(starts: Array, counts: Array) -> tuple[Array, Array]:
    """Enumerate ranges. Return, for each position in them, its range's index and the position."""
    owners = np.arange(len(counts)).repeat(counts)
    places = (starts - counts.cumsum() + counts).take(owners)
    places += np.arange(len(owners))
    return owners, places


def distinct(values: Array) -> Array:
    """Like ``np.unique``, which hashes the values and takes 40 times as long for a million."""
    values = np.sort(values)
    is_first = np.ones(len(values), np.bool_)
    np.not_equal(values[1:], values[:-1], out=is_first[1:])
    kept: Array = values[is_first]
    return kept


def take_bytes(data: bytes, starts: Array, lengths: Array) -> bytes:
    """Join ranges of ``data``."""
    ends = starts + lengths
    if len(starts) and (starts[1:] == ends[:-1]).all():
        return bytes(data[starts[0] : ends[-1]])
    if lengths.sum() <= _SHORT_BYTES * len(starts):
        return np.frombuffer(data, np.uint8).take(spread(starts, lengths)[1]).tobytes()
    return b"".join(map(data.__getitem__, map(slice, starts.tolist(), ends.tolist())))


def cuts(counts: Array, sizes: Iterator[int]) -> Iterator[slice]:
    """Split ``counts`` into runs whose sums stay within successive ``sizes``.

    A count that exceeds the size gets a run of its own.
    """
    totals, begin, done = counts.cumsum(), 0, 0
    while begin < len(totals) and done < totals[-1]:
        end = max(int(totals.searchsorted(done + next(sizes), "right")), begin + 1)
        yield slice(begin, end)
        begin, done = end, int(totals[end - 1])


def enumerated(
    ranges: Iterable[tuple[int, int]], sizes: Iterator[int], *, are_joined: bool
) -> Iterator[Array]:
    """Yield the integers of ``ranges`` in batches of up to successive ``sizes``.

    A batch ends with its range, unless the ranges ``are_joined``.
    """
    parts, room = list[Array](), 0
    for begin, end in ranges:
        while begin < end:
            room = room or next(sizes)
            parts.append(np.arange(begin, begin := min(begin + room, end)))
            if not (room := room - len(parts[-1]) if are_joined else 0):
                yield np.concatenate(parts) if are_joined else parts[0]
                parts = []
    if parts:
        yield np.concatenate(parts)


class Postings(NamedTuple):
    """An immutable multimap: ``items`` sorted by their ``keys``."""

    keys: Array = EMPTY
    items: Array = EMPTY

    def extended(self, keys: Array, items: Array) -> Postings:
        """Return a copy with more pairs, which come after the present ones of the same key."""
        if not len(keys):
            return self
        order = keys.argsort(kind="stable")
        keys, items = keys.take(order), items.take(order)
        if not len(self.keys):
            return Postings(keys, items)
        places = self.keys.searchsorted(keys, "right")
        return Postings(np.insert(self.keys, places, keys), np.insert(self.items, places, items))

    def ranges(self, low: Array, high: Array) -> tuple[Array, Array]:
        """Return the start and the length of each inclusive range of keys."""
        starts = self.keys.searchsorted(low)
        return starts, np.maximum(self.keys.searchsorted(high, "right") - starts, 0)

    def lookup(self, keys: Array) -> Array:
        """Return the first item of each key, or 0 if it has none."""
        if not len(self.keys):
            return np.zeros(len(keys), np.int64)
        places = self.keys.searchsorted(keys).clip(max=len(self.keys) - 1)
        return np.where(self.keys.take(places) == keys, gather(self.items, places), 0)

    @property
    def size_bytes(self) -> int:
        return self.keys.nbytes + self.items.nbytes
