"""Raft log store: a group's log entries and hard state in the storage engine."""

from bisect import bisect_left
from collections.abc import Iterator
from struct import Struct
from typing import Final

import msgspec

from cluster_core.common.ports import RAFT, Batch, Engine
from cluster_core.common.types import GroupId
from cluster_core.raft.messages import Entry, HardState
from cluster_core.storage import keys

__all__ = ["INITIAL_TERM", "LogStore", "first_entry"]

INITIAL_TERM: Final = 1
"""The term of a bootstrap entry, which precedes the first election."""

_HEAD: Final = Struct(">QQ")
"""The header of a stored entry: its kind (highest byte) and term, then the cumulative size of the
log up to this entry. The size of any range is the difference of two headers.
"""
_ENTRY_BYTES: Final = 32
"""The overhead of an entry beyond its data."""
_KIND_SHIFT: Final = 56
_TERM_MASK: Final = (1 << _KIND_SHIFT) - 1
_START: Final = Struct(">QQQ")
"""Index, term and cumulative size of the entry before the first."""
_encode = msgspec.msgpack.Encoder().encode
_decode_hard_state = msgspec.msgpack.Decoder(HardState).decode


def first_entry(
    group: GroupId, data: bytes, term: int = INITIAL_TERM
) -> Iterator[tuple[bytes, bytes]]:
    """The stored pairs of a log whose first entry all members agreed on before any election.

    The hard state starts at ``term``, so no replica campaigns in that term.
    """
    head = _HEAD.pack(term, len(data) + _ENTRY_BYTES)
    yield keys.log_entry(group, 1), head + data
    yield keys.hard_state(group), _encode(HardState(term=term))


class LogStore:
    """The log of one group, with one key per entry.

    ``last_index`` follows :meth:`append`, so it includes unsynced entries. The index and term of
    the entry before the first are kept after log compaction or a snapshot. Both are 0 for a log
    that begins at 1 (Raft, figure 2).
    """

    def __init__(self, engine: Engine, group: GroupId) -> None:
        self._engine = engine
        self._group = group
        self._end = keys.log_entry(group, (1 << 64) - 1)
        start = engine.get(RAFT, keys.log_start(group))
        self._before: int
        self._before_term: int
        self._before_bytes: int
        self._before, self._before_term, self._before_bytes = (
            (0, 0, 0) if start is None else _START.unpack(start)
        )
        self._last = self._find_last()
        self._last_bytes: int | None = None
        """The cumulative size at the last entry, once known."""

    def _find_last(self) -> int:
        begin = keys.log_entry(self._group, 0)
        for key, _ in self._engine.scan(RAFT, begin, self._end, reverse=True):
            return int.from_bytes(key[-8:], "big")
        return self._before

    def first_index(self) -> int:
        return self._before + 1

    def last_index(self) -> int:
        return self._last

    def term(self, index: int) -> int:
        """The term of the entry at ``index``, which must be in the log or right before it."""
        return self._before_term if index == self._before else self._head(index)[0] & _TERM_MASK

    def bytes_up_to(self, index: int) -> int:
        """The size of the entries up to ``index``; 0 below the first."""
        return self._head(index)[1] - self._before_bytes if index > self._before else 0

    @property
    def size(self) -> int:
        """The size of all entries, in bytes."""
        if self._last_bytes is None:
            self._last_bytes = self._bytes_before(self._last + 1)
        return self._last_bytes - self._before_bytes

    def index_behind(self, size: int) -> int:
        """The first index at which the log reaches ``size`` bytes."""
        return bisect_left(
            range(self._last + 1), size, lo=self._before, hi=self._last, key=self.bytes_up_to
        )

    def _head(self, index: int) -> tuple[int, int]:
        value = self._engine.get(RAFT, keys.log_entry(self._group, index))
        assert value is not None, (self._group, index, self._before, self._last)
        head: tuple[int, int] = _HEAD.unpack_from(value)
        return head

    def entries(self, low: int, high: int, bytes_max: int) -> list[Entry]:
        """Entries in ``[low, high)``: as many as fit ``bytes_max``, but at least one."""
        entries: list[Entry] = []
        size = 0
        begin, end = keys.log_entry(self._group, low), keys.log_entry(self._group, high)
        for key, value in self._engine.scan(RAFT, begin, end):
            size += len(value)
            if entries and size > bytes_max:
                break
            head, _ = _HEAD.unpack_from(value)
            index = int.from_bytes(key[-8:], "big")
            data = value[_HEAD.size :]
            entries.append(Entry(head & _TERM_MASK, index, data, head >> _KIND_SHIFT))
        return entries

    def truncate(self, batch: Batch, index: int) -> None:
        """Compact the log up to ``index``. ``batch`` must be written after all earlier writes."""
        assert self._before < index <= self._last
        head, size = self._head(index)
        group = self._group
        batch.delete_range(
            RAFT, keys.log_entry(group, self._before + 1), keys.log_entry(group, index + 1)
        )
        self._start_after(batch, index, head & _TERM_MASK, size)

    def replace(self, batch: Batch, index: int, term: int) -> None:
        """Replace the log by an empty one that starts after the last entry of a snapshot."""
        batch.delete_range(RAFT, keys.log_entry(self._group, 0), self._end)
        self._start_after(batch, index, term, 0)
        self._last, self._last_bytes = index, 0

    def _start_after(self, batch: Batch, index: int, term: int, size: int) -> None:
        batch.put(RAFT, keys.log_start(self._group), _START.pack(index, term, size))
        self._before, self._before_term, self._before_bytes = index, term, size

    def hard_state(self) -> HardState:
        value = self._engine.get(RAFT, keys.hard_state(self._group))
        return HardState() if value is None else _decode_hard_state(value)

    def append(self, batch: Batch, entries: tuple[Entry, ...]) -> None:
        """Add ``entries`` to ``batch``; what the log held at or beyond the first is cut off."""
        first = entries[0].index
        assert first <= self._last + 1, "never entry n+1 without n"
        last = entries[-1].index
        if self._last > last:
            batch.delete_range(RAFT, keys.log_entry(self._group, last + 1), self._end)
        group, size = self._group, self._bytes_before(first)
        for entry in entries:
            size += len(entry.data) + _ENTRY_BYTES
            head = _HEAD.pack(entry.term | entry.kind << _KIND_SHIFT, size)
            batch.put(RAFT, keys.log_entry(group, entry.index), head + entry.data)
        self._last, self._last_bytes = last, size

    def _bytes_before(self, first: int) -> int:
        """The cumulative size before ``first``. The last entry may be in an unwritten batch."""
        if first == self._last + 1 and self._last_bytes is not None:
            return self._last_bytes
        return self._before_bytes if first - 1 == self._before else self._head(first - 1)[1]

    def save_hard_state(self, batch: Batch, hard_state: HardState) -> None:
        batch.put(RAFT, keys.hard_state(self._group), _encode(hard_state))
