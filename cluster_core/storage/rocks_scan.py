"""Range scans of the RocksDB engine (``rocks.py``), which fetch their pairs in bounded batches.

An iterator points into its ReadOptions, so a scan owns both. It also keeps the database open, so
the engine cuts every scan before it closes.
"""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Final

from rocksdict import Rdict, RdictIter, ReadOptions

from cluster_core.errors import StorageFailed

__all__ = ["RocksBulkScan", "RocksScan", "read_pairs", "uncached_options"]

_Pair = tuple[bytes, bytes]
_ReadFailure = Callable[[Exception], StorageFailed]
"""Records an error of rocksdict in the engine, and returns the error to raise."""

_FETCH_MAX: Final = 64
_FETCH_BYTES_MAX: Final = 1 << 20
_BULK_FETCH_MAX: Final = 1_024
_BULK_FETCH_BYTES_MAX: Final = 128 << 10


class RocksScan:
    """A range scan: buffered pairs first, then those of its own iterator, if it has one."""

    __slots__ = (
        "__weakref__",
        "_buffer",
        "_cursor",
        "_cut",
        "_last",
        "_options",
        "_read_failure",
        "_reverse",
    )

    def __init__(
        self,
        read_failure: _ReadFailure,
        buffer: Iterator[_Pair],
        cursor: RdictIter | None,
        options: ReadOptions | None,
        last: bytes,
        *,
        reverse: bool = False,
    ) -> None:
        self._read_failure = read_failure
        self._buffer = buffer
        """Read and not delivered."""
        self._cursor = cursor
        self._options = options  # the cursor points into it
        self._last = last
        """The bound at which the scan stops: exclusive, or inclusive in reverse."""
        self._reverse = reverse
        self._cut = False

    def __iter__(self) -> RocksScan:
        return self

    def __next__(self) -> _Pair:
        for pair in self._buffer:
            return pair
        self._buffer = iter(self.fetch())
        return next(self._buffer)

    def fetch(self) -> list[_Pair]:
        pairs = list(self._buffer)
        if pairs:
            return pairs
        if self._cut:
            raise StorageFailed("the store was closed under a scan")
        if self._cursor is None:
            return []
        try:
            if self._reverse:
                return _read_back(self._cursor, self._last)
            return read_pairs(self._cursor, self._last, _FETCH_MAX)
        except Exception as error:
            raise self._read_failure(error) from error

    def seek(self, key: bytes) -> None:
        if self._reverse:
            left = [pair for pair in self._buffer if pair[0] <= key]
        else:
            left = [pair for pair in self._buffer if pair[0] >= key]
        self._buffer = iter(left)
        cursor = self._cursor
        if left or cursor is None:
            return
        position: bytes | None = cursor.key()
        if position is None:
            return
        if self._reverse and key < position:
            cursor.seek_for_prev(key)
        elif not self._reverse and key > position:
            cursor.seek(key)

    def cut(self) -> None:
        """Release the iterator, because the database is about to close."""
        self._cut = self._cursor is not None
        self._cursor = None
        self._options = None


class RocksBulkScan(RocksScan):
    """A scan through ``items``, which takes one call for a pair instead of three.

    That treats a corrupt block as the end of the range. So an ordinary iterator on the same state
    takes over where it ends, and reports the damage.
    """

    __slots__ = ("_items", "_unread")

    def __init__(self, read_failure: _ReadFailure, family: Rdict, begin: bytes, end: bytes) -> None:
        options = uncached_options(end)
        super().__init__(read_failure, iter(()), family.iter(options), options, end)
        self._items: Iterator[Any] | None = family.items(False, begin, options)
        self._unread = begin

    def fetch(self) -> list[_Pair]:
        if pairs := list(self._buffer):
            return pairs
        room = _BULK_FETCH_BYTES_MAX
        for pair in islice(self._items or (), _BULK_FETCH_MAX):
            pairs.append(pair)
            if (room := room - len(pair[1])) <= 0:
                break
        if pairs:
            self._unread = pairs[-1][0] + b"\0"
            return pairs
        self._leave_items()
        return super().fetch()

    def seek(self, key: bytes) -> None:
        self._leave_items()
        super().seek(key)

    def cut(self) -> None:
        self._items = None
        super().cut()

    def _leave_items(self) -> None:
        if self._items is not None and self._cursor is not None:
            self._items = None
            self._cursor.seek(self._unread)


def uncached_options(end: bytes) -> ReadOptions:
    """Return the options of a long read below ``end``, which leaves the block cache as it is."""
    options = ReadOptions()
    options.set_total_order_seek(True)
    options.set_iterate_upper_bound(end)
    options.fill_cache(False)  # type: ignore[call-arg]  # its stub lacks the argument
    return options


def read_pairs(cursor: RdictIter, end: bytes, count_max: int) -> list[_Pair]:
    """Read up to ``count_max`` pairs, at 0.35 us each, leaving ``cursor`` on the first unread.

    The status is checked at the end, because a corrupt block looks like the end of the data.
    """
    pairs: list[_Pair] = []
    current, value_of, step = cursor.key, cursor.value, cursor.next
    room = _FETCH_BYTES_MAX
    for _ in range(count_max):
        key = current()
        if key is None:
            cursor.status()
            break
        if key >= end:
            break
        value = value_of()
        pairs.append((key, value))
        step()
        room -= len(value)
        if room <= 0:
            break
    return pairs


def _read_back(cursor: RdictIter, begin: bytes) -> list[_Pair]:
    """The next pairs in reverse, not below ``begin``.

    The bound is checked here: ``set_iterate_lower_bound`` of rocksdict 0.3.29 sets the upper one.
    """
    pairs: list[_Pair] = []
    room = _FETCH_BYTES_MAX
    key = cursor.key()
    while key is not None:
        if key < begin:
            return pairs
        value = cursor.value()
        pairs.append((key, value))
        cursor.prev()
        room -= len(value)
        if len(pairs) >= _FETCH_MAX or room <= 0:
            return pairs
        key = cursor.key()
    cursor.status()
    return pairs
