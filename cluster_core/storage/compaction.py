"""What lies on the disk for nothing once hardly anybody writes, and how it goes.

RocksDB works while it is written to. In a node that comes to rest, the write-ahead log of all that
is in memory would stay, uncompressed, and below a range that was deleted everything that was in it.
So what is in memory is moved to table files then, which lets go of the log, and the ranges are
compacted. Files in which much was deleted key by key are found by RocksDB itself
(``storage/rocks.py``).

Where much is written memtables fill, logs end and files are merged by themselves. Two things do not
wait for rest, both of a restore: deleted ranges are in the way of its tables
(``storage/sst.py``), and nobody else removes what it has gathered.

Merging writes the new files before it removes the old ones. What there is no room for waits: a disk
that is filled to the last byte, if only for a moment, costs a node its replicas.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from time import monotonic
from typing import Any, Final

from rocksdict import BottommostLevelCompaction, CompactOptions, Rdict

from cluster_core.common.ports import DATA, GATHERED, RAFT

__all__ = ["LOOK_EVERY_S", "IdleCompaction"]

LOOK_EVERY_S: Final = 10.0
"""Between two looks at how much is written."""
_QUIET_BYTES: Final = 1 << 20
"""A log that grows by less from one look to the next is one of a node at rest."""
_LOG_BYTES: Final = 4 << 20
"""A log with less may stay: each flush makes a table file that must be merged with others."""
_PAUSE_S: Final = 120.0
_PAUSE_FACTOR: Final = 50
"""From one time to the next pass so many times what the work took, and at least the pause: merging
takes two percent of a core at most where a little is written and deleted all the time."""
_TABLE: Final = 3
"""Group and table: what the ranges have in common that are compacted as one."""
_SMALL_BYTES: Final = 256 << 20
"""A family with less is compacted in one go: as much as the first range would take with it, since
that begins with all files that are not sorted in yet."""

_Range = tuple[bytes, bytes]


class IdleCompaction:
    """Decides on the thread of the engine, and works on one of its own; rocksdict lets go of the
    GIL while it flushes and compacts."""

    def __init__(self, families: Sequence[Rdict]) -> None:
        self.are_tables_coming = False
        self._families = families
        self._deleted: list[dict[bytes, _Range]] = [{} for _ in families]
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="tidying")
        self._work: Future[None] | None = None
        self._took_s = 0.0
        self._log_bytes = 0
        self._began_at = -_PAUSE_S

    @property
    def is_at_work(self) -> bool:
        return self._work is not None and not self._work.done()

    def deleted(self, family: int, begin: bytes, end: bytes) -> None:
        """All in ``[begin, end)`` was deleted at once."""
        ranges, table = self._deleted[family], begin[:_TABLE]
        ranges[table] = _span((ranges.get(table, (begin, end)), (begin, end)))

    def make_way(self, room_bytes: int) -> None:
        """Begin to merge what was deleted of DATA, if tables are coming."""
        if self.are_tables_coming and not self.is_at_work:
            self.are_tables_coming = False
            if ranges := self._take(DATA, room_bytes):
                self._work = self._thread.submit(self._tidy, {DATA: ranges})

    def drop_spent(self) -> None:
        """Begin to remove the files of GATHERED if all in them is deleted. It takes no room."""
        if not self.is_at_work and _is_spent(self._families[GATHERED]):
            self._work = self._thread.submit(_drop, self._families[GATHERED])

    def look(self, now: float, log_bytes: int, room_bytes: int) -> None:
        """Begin to tidy up if it is time. ``log_bytes``: of the write-ahead log; ``room_bytes``:
        what the work may take of the disk."""
        grown, self._log_bytes = log_bytes - self._log_bytes, log_bytes
        if not 0 <= grown < _QUIET_BYTES or self.is_at_work:
            return
        if now - self._began_at < max(_PAUSE_S, _PAUSE_FACTOR * self._took_s):
            return
        if log_bytes > room_bytes:
            return
        due = {family: self._take(family, room_bytes) for family in (RAFT, DATA)}
        if log_bytes < _LOG_BYTES and not any(due.values()):
            return
        self._began_at = now
        self._work = self._thread.submit(self._tidy, due)

    def _take(self, family: int, room_bytes: int) -> list[_Range]:
        """The ranges to compact now, one after the other; the others stay noted."""
        rdict, deleted = self._families[family], self._deleted[family]
        if not deleted:
            return []
        size = rdict.property_int_value("rocksdb.live-sst-files-size") or 0
        if size < min(_SMALL_BYTES, room_bytes):
            together = _span(deleted.values())
            deleted.clear()
            return [together]
        files = rdict.live_files()
        due = {table: one for table, one in deleted.items() if _bytes_at(one, files) <= room_bytes}
        for table in due:
            del deleted[table]
        return sorted(due.values())

    def close(self) -> None:
        """Wait for the work under way."""
        self._thread.shutdown(wait=True)

    def _tidy(self, due: dict[int, list[_Range]]) -> None:
        began = monotonic()
        with suppress(Exception):  # who writes next is told of a broken or full disk
            for rdict in self._families:
                rdict.flush()
            for family, ranges in due.items():
                for begin, end in ranges:
                    self._families[family].compact_range(begin, end, _beside())
        self._took_s = monotonic() - began


def _is_spent(family: Rdict) -> bool:
    """Whether it has files, and all in them is deleted."""
    if not family.property_int_value("rocksdb.live-sst-files-size"):
        return False
    try:
        keys = family.iter()
        keys.seek_to_first()
        keys.status()
    except Exception:  # who reads it next is told
        return False
    return not keys.valid()


def _drop(family: Rdict) -> None:
    with suppress(Exception):
        family.flush()
        family.compact_range(None, None, _beside())


def _beside() -> CompactOptions:
    options = CompactOptions()
    options.set_exclusive_manual_compaction(False)  # who writes much again needs his own
    # Else a file that is only moved down keeps its deletions.
    options.set_bottommost_level_compaction(BottommostLevelCompaction.force_optimized())
    return options


def _bytes_at(range_: _Range, files: Sequence[dict[str, Any]]) -> int:
    """Of the files that are merged with a range, at most: those with keys in it, and before them
    all that are not sorted in yet with the first level of those that are. Files of other families
    are counted too."""
    begin, end = range_
    first = min((one["level"] for one in files if one["level"]), default=0)
    return sum(
        one["size"]
        for one in files
        if one["level"] <= first or (one["start_key"] < end and begin <= one["end_key"])
    )


def _span(ranges: Iterable[_Range]) -> _Range:
    begins, ends = zip(*ranges, strict=True)
    return min(begins), max(ends)
