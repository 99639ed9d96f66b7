"""Raft log: an in-memory window over a log store that only the host writes.

The window holds the newest entries: all that are not known to be durable, all that this process
appended and has not applied, and some older ones for slightly lagging followers. Older entries are
read through a :class:`LogReader`. ::

    first_index .. window ................................................. last_index
    | LogReader    | window: kept back   | to apply | to commit | to persist |

Three indexes advance independently: ``applied <= committed <= last`` and ``persisted <= last``. An
entry may be committed and applied before it is durable *locally*, because it is durable on a
quorum.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Iterator
from itertools import accumulate
from typing import Final, Protocol

from cluster_core.raft.messages import CHECKPOINT, Entry
from cluster_core.raft.refusals import LostEntries

__all__ = ["LogReader", "RaftLog", "entry_bytes"]

_ENTRY_OVERHEAD_BYTES: Final = 64
"""The approximate fixed cost of an entry, so that empty entries count towards byte limits."""


def entry_bytes(entry: Entry) -> int:
    """The size of ``entry`` for all byte limits."""
    return len(entry.data) + _ENTRY_OVERHEAD_BYTES


class LogReader(Protocol):
    """Read access to the entries that the host has written, durable or not.

    The index and term of the entry before the first are kept (the last compacted entry, or the last
    one of a snapshot, §7). Both are 0 for a log that begins at 1.
    """

    def first_index(self) -> int:
        """Index of the oldest entry that is kept; 1 for a log that was never truncated."""
        ...

    def last_index(self) -> int:
        """Index of the newest entry; ``first_index() - 1`` when there is none."""
        ...

    def term(self, index: int) -> int:
        """Term of the entry at ``index``, for ``first_index() - 1 <= index <= last_index()``."""
        ...

    def entries(self, low: int, high: int, bytes_max: int) -> list[Entry]:
        """Entries with ``low <= index < high``, in order, up to about ``bytes_max`` of data.

        The first entry is always returned, even if it is larger.
        """
        ...


class _Write:
    """The entries of one Ready, tracked until they are durable."""

    __slots__ = ("index", "term", "valid")

    def __init__(self, index: int, term: int) -> None:
        self.index = index
        self.term = term
        """Index and term of the last entry, by which the host reports the write."""
        self.valid = index
        """The highest index of this write that has not been overwritten since."""


class RaftLog:
    """The log of one replica. Invariants:

    - ``first_index - 1 <= applied <= committed <= last_index``; none of the first three ever
      decreases;
    - entries up to ``committed`` are never replaced;
    - everything above ``persisted`` is in the window.
    """

    __slots__ = (
        "_before_term",
        "_cache_bytes_max",
        "_first",
        "_handed",
        "_handed_committed",
        "_reader",
        "_sums",
        "_window",
        "_writes",
        "applied",
        "committed",
        "first_index",
        "last_index",
        "last_term",
        "persisted",
    )

    def __init__(self, reader: LogReader, applied: int, cache_bytes_max: int) -> None:
        last = reader.last_index()
        assert 0 <= applied <= last, "what is applied is in the log (Ready, point 3)"
        assert applied >= reader.first_index() - 1
        self._reader = reader
        self._cache_bytes_max = cache_bytes_max
        self.first_index = reader.first_index()
        """The oldest entry that can be sent. The term of its predecessor is known too."""
        self.last_index = last
        self.last_term = reader.term(last) if last else 0
        self.persisted = last
        """Everything up to here is durable on this replica's disk."""
        self.committed = applied
        self.applied = applied
        self._window: list[Entry] = []
        self._first = last + 1
        """Index of the first entry of the window, or where it will be."""
        self._before_term = self.last_term
        """Term of the entry before the window, the most frequently needed ``prev_term``."""
        self._sums = [0]
        """Prefix sums of :func:`entry_bytes` before each entry of the window, and after the last.
        Only differences matter: the size of a range is one subtraction, and a split by bytes is one
        bisection.
        """
        self._handed = last
        """Entries up to here were handed out to be written."""
        self._handed_committed = applied
        """Entries up to here were handed out to be applied."""
        self._writes: deque[_Write] = deque()
        """Writes that are not durable yet, at most one per outstanding Ready."""

    # -- Reading ---------------------------------------------------------------------------------

    def term(self, index: int) -> int:
        """The term of the entry at ``index >= first_index - 1``; 0 for index 0."""
        offset = index - self._first
        if offset >= 0:
            return self._window[offset].term
        if offset == -1:
            return self._before_term
        return self._reader.term(index) if index else 0

    def matches(self, index: int, term: int) -> bool:
        """True if the entry at ``index`` has ``term`` (the AppendEntries check of §5.3)."""
        if index >= self.last_index:
            return index == self.last_index and term == self.last_term
        return self.term(index) == term

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """True if a log with this last entry is at least as up-to-date as this one (§5.4.1)."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def last_at_most(self, index: int, term: int) -> int:
        """The greatest index up to ``index`` whose entry has at most ``term``.

        Terms never decrease along a log, so bisection finds it in a logarithmic number of lookups,
        even if thousands of entries diverge. Compacted entries cannot be inspected, and qualify.
        """
        high = min(index, self.last_index)
        low = min(self.first_index - 1, high)
        while low < high:
            middle = (low + high + 1) // 2
            if self.term(middle) <= term:
                low = middle
            else:
                high = middle - 1
        return low

    def entries(self, low: int, high: int, bytes_max: int) -> tuple[Entry, ...]:
        """A prefix of the entries in ``[low, high)``: up to ``bytes_max``, but at least one.

        It may stop early at the start of the window.
        """
        assert self.first_index <= low < high <= self.last_index + 1
        if low < self._first:
            older = self._reader.entries(low, min(high, self._first), bytes_max)
            assert older[0].index == low
            assert older[-1].index < high
            return tuple(older)
        start, end = low - self._first, high - self._first
        if end == start + 1:
            return (self._window[start],)
        fitting = bisect_right(self._sums, self._sums[start] + bytes_max, start, end + 1) - 1
        return tuple(self._window[start : max(start + 1, fitting)])

    def size_of(self, entries: tuple[Entry, ...]) -> int:
        """Bytes of ``entries``, which :meth:`entries` returned."""
        low = entries[0].index
        if low < self._first:
            return sum(map(entry_bytes, entries))
        start = low - self._first
        return self._sums[start + len(entries)] - self._sums[start]

    def bytes_from(self, low: int) -> int:
        """The size of all entries from ``low`` on, which must be in the window."""
        assert low >= self._first
        return self._sums[-1] - self._sums[low - self._first]

    def unapplied(self) -> Iterator[tuple[Entry, ...]]:
        """Yield all unapplied entries, in batches."""
        index = self.applied + 1
        while index <= self.last_index:
            entries = self.entries(index, self.last_index + 1, self._cache_bytes_max)
            yield entries
            index = entries[-1].index + 1

    # -- Appending -------------------------------------------------------------------------------

    def append(self, entry: Entry) -> None:
        """Append an entry as the leader (Leader Append-Only: nothing is overwritten)."""
        assert entry.index == self.last_index + 1
        assert entry.term >= self.last_term
        self._window.append(entry)
        self._sums.append(self._sums[-1] + entry_bytes(entry))
        self.last_index = entry.index
        self.last_term = entry.term

    def try_append(self, prev_index: int, prev_term: int, entries: tuple[Entry, ...]) -> bool:
        """AppendEntries, rules 2 to 4 of figure 2. Returns False if the previous entry differs.

        A conflicting entry is deleted with all that follow it. Matching entries, and those after
        them, are kept, because the message may be stale.
        """
        if not self.matches(prev_index, prev_term):
            return False
        if prev_index != self.last_index:
            entries = self._unknown(entries)
            if entries and entries[0].index <= self.last_index:
                self._truncate(entries[0].index)
        if entries:
            assert entries[0].index == self.last_index + 1
            assert entries[-1].index == self.last_index + len(entries)
            assert entries[-1].term >= entries[0].term >= self.last_term
            sums = accumulate(map(entry_bytes, entries), initial=self._sums[-1])
            next(sums)
            self._sums += sums
            self._window += entries
            self.last_index = entries[-1].index
            self.last_term = entries[-1].term
        return True

    def _unknown(self, entries: tuple[Entry, ...]) -> tuple[Entry, ...]:
        """The suffix of ``entries`` that the log does not contain yet."""
        for known, entry in enumerate(entries):
            if entry.index > self.last_index or self.term(entry.index) != entry.term:
                return entries[known:]
        return ()

    def _truncate(self, index: int) -> None:
        """Drop the entry at ``index`` and all that follow."""
        assert index > self.committed, "a committed entry is never replaced"
        last_term = self.term(index - 1)
        if index >= self._first:
            del self._window[index - self._first :]
            del self._sums[index - self._first + 1 :]
        else:
            self._window.clear()
            self._sums = [0]
            self._first = index
            self._before_term = last_term
        self.last_index = index - 1
        self.last_term = last_term
        self.persisted = min(self.persisted, self.last_index)
        self._handed = min(self._handed, self.last_index)
        for write in self._writes:
            write.valid = min(write.valid, self.last_index)

    # -- Moving forward --------------------------------------------------------------------------

    def commit_to(self, index: int) -> None:
        """Raise the commit index to ``index``. It never decreases."""
        if index > self.last_index:
            raise LostEntries("commit beyond the log: entries were lost")
        self.committed = max(self.committed, index)

    @property
    def has_unwritten(self) -> bool:
        return self._handed < self.last_index

    @property
    def has_unapplied(self) -> bool:
        return self._handed_committed < self.committed

    @property
    def has_work(self) -> bool:
        """True if there are entries to write or to apply."""
        return self._handed < self.last_index or self._handed_committed < self.committed

    def take_unwritten(self) -> tuple[Entry, ...]:
        """Take the entries to write. Each is returned once."""
        if self._handed == self.last_index:
            return ()
        entries = tuple(self._window[self._handed + 1 - self._first :])
        self._handed = self.last_index
        self._writes.append(_Write(self.last_index, self.last_term))
        return entries

    def take_committed(self, bytes_max: int) -> tuple[Entry, ...]:
        """Take about ``bytes_max`` of committed entries to apply. Each is returned once.

        A checkpoint entry always ends its batch.
        """
        if self._handed_committed == self.committed:
            return ()
        entries = self.entries(self._handed_committed + 1, self.committed + 1, bytes_max)
        for count, entry in enumerate(entries, start=1):
            if entry.kind == CHECKPOINT:
                entries = entries[:count]
                break
        self._handed_committed = entries[-1].index
        return entries

    def persisted_to(self, index: int, term: int) -> bool:
        """Mark the write that ended with this entry, and all earlier ones, as durable.

        Returns True if ``persisted`` advanced. Entries overwritten since do not count, because the
        write that replaces them may not be durable. If two writes end with the same entry, the
        older one is meant, since the newer may still be in flight.
        """
        writes = self._writes
        for write in writes:
            if write.index == index and write.term == term:
                break
        else:
            return False
        before = self.persisted
        while True:
            write = writes.popleft()
            self.persisted = max(self.persisted, write.valid)
            if write.index == index and write.term == term:
                break
        assert self.persisted <= self.last_index
        self._evict()
        return self.persisted > before

    def applied_to(self, index: int) -> None:
        assert self.applied <= index <= self._handed_committed, "applied what was handed out"
        self.applied = index
        self._evict()

    def truncated_to(self, index: int) -> None:
        """Record that the host has compacted its log store up to ``index`` (§7)."""
        assert self.first_index - 1 <= index <= min(self.applied, self.persisted)
        self.first_index = index + 1
        assert self._reader.first_index() == self.first_index, "dropped and reported, in one turn"

    def restore(self, index: int, term: int) -> None:
        """Reset to an empty log after a snapshot that ends with this entry (§7).

        Writes still in flight belong to the old log, and no longer advance ``persisted``.
        """
        assert index > self.committed, "a snapshot never goes back"
        assert not self.has_unwritten, "handed out before the snapshot was taken in"
        assert not self.has_unapplied, "handed out before the snapshot was taken in"
        self._window.clear()
        self._sums = [0]
        self._first = index + 1
        self._before_term = term
        self.first_index = index + 1
        self.last_index = self.persisted = self.committed = self.applied = index
        self.last_term = term
        self._handed = self._handed_committed = index
        for write in self._writes:
            write.valid = 0
        assert self._reader.first_index() == self.first_index, "taken in before it is reported"

    def _evict(self) -> None:
        """Evict the oldest applied and durable entries from an oversized window.

        It shrinks to half of its bound, so that the list is rarely shifted.
        """
        if self._sums[-1] - self._sums[0] <= self._cache_bytes_max:
            return
        unneeded = min(self.persisted, self.applied) + 1 - self._first
        surplus = self._sums[-1] - self._cache_bytes_max // 2
        dropped = min(unneeded, bisect_right(self._sums, surplus) - 1)
        if dropped > 0:
            self._before_term = self._window[dropped - 1].term
            self._first += dropped
            del self._window[:dropped]
            del self._sums[:dropped]
