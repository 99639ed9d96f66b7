"""Idle flush and compaction: reclaims disk space when a server receives few writes.

RocksDB flushes and compacts only in response to writes. An idle server would keep the uncompressed
write-ahead log of its memtables, and all data under range tombstones. So this module flushes the
memtables to SST files, which releases the log, and compacts the deleted ranges. RocksDB itself
finds files with many point deletions (``rocks_options.py``).

Four tasks of a restore do not wait for idleness: compacting deleted ranges, which obstruct SST
ingestion (``sst.py``), merging the ingested files (``file_merging.py``), dropping the spent
files of the GATHERED family, and keeping the write-ahead log in proportion to a small store.

Compaction writes new files before it removes old ones, so work that does not fit on the disk is
postponed. A disk that fills up, even briefly, costs a server its replicas.
"""

from collections.abc import Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from threading import Lock
from time import monotonic
from typing import Any, Final

from rocksdict import BottommostLevelCompaction, CompactOptions, Rdict, ReadOptions

from cluster_core.common.ports import DATA, GATHERED, RAFT
from cluster_core.storage import keys
from cluster_core.storage.file_merging import MERGED_BYTES_MAX, FileRun, is_due, small_runs
from cluster_core.storage.keys import GROUP_BYTES

__all__ = ["LOOK_EVERY_S", "IdleCompaction"]

LOOK_EVERY_S: Final = 10.0
"""The interval between checks of the write rate."""
_MERGE_EVERY_S: Final = 2.0
"""The interval between searches for files to merge."""
_QUIET_BYTES: Final = 1 << 20
"""The server is idle if its write-ahead log grows by less than this between two checks."""
_LOG_BYTES: Final = 4 << 20
"""A smaller log is not worth a flush, which creates an SST file that must be compacted."""
_PAUSE_S: Final = 120.0
_PAUSE_FACTOR: Final = 50
"""Runs are this many times their duration apart, and at least ``_PAUSE_S``. Compaction thus takes
at most 2 % of a core under a steady trickle of writes and deletions.
"""
_TABLE: Final = 3
"""The length of the key prefix (group and table) by which deleted ranges are merged."""
_SMALL_BYTES: Final = 256 << 20
"""A family with less for each deleted range is compacted in one run. Under writes, each range
costs about so much, since its run takes level 0 through the upper levels.
"""
_SPENT_BYTES_MIN: Final = 512 << 20
"""A smaller GATHERED family is dropped whole, after the load. Each of its files spans all
partitions, so a compaction would briefly take as much space as it saves.
"""
_LOAD_LOG_BYTES_MIN: Final = 24 << 20
_LOAD_LOG_SHARE: Final = 8
"""During a load, a write-ahead log above the size of the SST files divided by this is flushed."""

_Range = tuple[bytes, bytes]


class IdleCompaction:
    """Schedules flushes and compactions on the engine's thread, and runs them on its own.

    rocksdict releases the GIL during both.
    """

    def __init__(self, families: Sequence[Rdict]) -> None:
        self.is_ingestion_expected = False
        self.is_flush_requested = False
        self._families = families
        self._deleted: list[dict[bytes, _Range]] = [{} for _ in families]
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="tidying")
        self._work: Future[None] | None = None
        self._took_s = 0.0
        self._log_bytes = 0
        self._began_at = -_PAUSE_S
        self._loading: dict[bytes, bytes] = {}
        """The merge frontier of each group that has keys in GATHERED, by the group's prefix."""
        self._loading_lock = Lock()
        self._runs: set[FileRun] = set()
        self._searched_at = -_MERGE_EVERY_S

    @property
    def is_running(self) -> bool:
        return self._work is not None and not self._work.done()

    @property
    def is_loading(self) -> bool:
        return bool(self._loading)

    def gathered(self, key: bytes) -> None:
        """Record a write to GATHERED: its group is being loaded, and will ingest SST files."""
        self.is_ingestion_expected = True
        self._loading.setdefault(key[:GROUP_BYTES], b"")

    def deleted(self, family: int, begin: bytes, end: bytes) -> None:
        """Record a range deletion of ``[begin, end)``."""
        ranges, table = self._deleted[family], begin[:_TABLE]
        ranges[table] = _span((ranges.get(table, (begin, end)), (begin, end)))
        if family == GATHERED and len(begin) <= GROUP_BYTES:
            with self._loading_lock:
                self._loading.pop(begin[:GROUP_BYTES], None)

    def prepare_ingestion(self, room_bytes: int) -> None:
        """Start compacting the deleted ranges of DATA if SST files are about to be ingested."""
        if self.is_ingestion_expected and not self.is_running:
            self.is_ingestion_expected = False
            if ranges := self._take(DATA, room_bytes):
                self._work = self._thread.submit(self._flush_and_compact, {DATA: ranges})

    def is_merge_due(self, now: float) -> bool:
        is_time = now - self._searched_at >= _MERGE_EVERY_S
        return bool(self._loading) and is_time and not self.is_running

    def merge_ingested(self, now: float, room_bytes: int) -> None:
        """Start merging the small files of the groups that are being loaded."""
        self._searched_at = now
        if room_bytes >= MERGED_BYTES_MAX:
            self._work = self._thread.submit(self._merge)

    def _merge(self) -> None:
        with suppress(Exception):  # the next write reports a broken or full disk
            data, before = self._families[DATA], self._runs
            self._runs = set(small_runs(data.live_files(), self._loading))
            for run in sorted(self._runs):
                if is_due(run, before) and self._advance_frontier(run):
                    data.compact_range(run.first, run.last, _compact_options())

    def _advance_frontier(self, run: FileRun) -> bool:
        """Move the frontier past ``run``. Returns False if the load of its group has ended."""
        with self._loading_lock:
            if is_loading := (group := run.first[:GROUP_BYTES]) in self._loading:
                self._loading[group] = run.last
        return is_loading

    def trim_log(self, log_bytes: int, room_bytes: int) -> None:
        """Start a flush if the write-ahead log of a load is large for the store."""
        limit = max(_LOAD_LOG_BYTES_MIN, sum(map(_size_of, self._families)) // _LOAD_LOG_SHARE)
        if not self.is_running and limit < log_bytes <= room_bytes:
            self._work = self._thread.submit(self._flush_and_compact, {})

    def drop_spent(self, room_bytes: int) -> None:
        """Start reclaiming the deleted keys of GATHERED. After all loads, that needs no room."""
        family, deleted = self._families[GATHERED], self._deleted[GATHERED]
        if self.is_running or not (size := _size_of(family)):
            return
        if not self._loading:
            ends = sorted(end for _, end in deleted.values())
            self._work = self._thread.submit(_drop_if_empty, family, ends)
        elif deleted and size >= _SPENT_BYTES_MIN:
            files = list(filter(_is_gathered, family.live_files()))
            if ranges := _take_fitting(deleted, files, room_bytes):
                self._work = self._thread.submit(self._flush_and_compact, {GATHERED: ranges})

    def look(self, now: float, log_bytes: int, room_bytes: int) -> None:
        """Start a flush and compaction if the server is idle and one is due, or a requested flush.

        ``log_bytes`` is the size of the write-ahead log, ``room_bytes`` the disk space available.
        """
        grown, self._log_bytes = log_bytes - self._log_bytes, log_bytes
        if self.is_flush_requested and not self.is_running and log_bytes <= room_bytes:
            self.is_flush_requested = False
            self._work = self._thread.submit(_flush, self._families[DATA])
            return
        if not 0 <= grown < _QUIET_BYTES or self.is_running:
            return
        if now - self._began_at < max(_PAUSE_S, _PAUSE_FACTOR * self._took_s):
            return
        if log_bytes > room_bytes:
            return
        due = {family: self._take(family, room_bytes) for family in (RAFT, DATA)}
        if log_bytes < _LOG_BYTES and not any(due.values()):
            return
        self._began_at = now
        self._work = self._thread.submit(self._flush_and_compact, due)

    def _take(self, family: int, room_bytes: int) -> list[_Range]:
        """Take the ranges that fit in ``room_bytes``. The others stay pending."""
        rdict, deleted = self._families[family], self._deleted[family]
        if not deleted:
            return []
        if _size_of(rdict) < min(_SMALL_BYTES * len(deleted), room_bytes):
            together = _span(deleted.values())
            deleted.clear()
            return [together]
        return _take_fitting(deleted, rdict.live_files(), room_bytes)

    def close(self) -> None:
        """Wait for the work in progress."""
        self._thread.shutdown(wait=True)

    def _flush_and_compact(self, due: dict[int, list[_Range]]) -> None:
        began = monotonic()
        with suppress(Exception):  # the next write reports a broken or full disk
            for rdict in self._families:
                rdict.flush()
            for family, ranges in due.items():
                for begin, end in ranges:
                    self._families[family].compact_range(begin, end, _compact_options())
        self._took_s = monotonic() - began


def _size_of(family: Rdict) -> int:
    return family.property_int_value("rocksdb.live-sst-files-size") or 0


def _is_gathered(file: dict[str, Any]) -> bool:
    """Recognize a file of GATHERED, which may begin with the tombstone of a whole group."""
    return file["start_key"][GROUP_BYTES:_TABLE] in (keys.GATHERED, b"")


def _take_fitting(
    deleted: dict[bytes, _Range], files: Sequence[dict[str, Any]], room_bytes: int
) -> list[_Range]:
    due = [table for table, range_ in deleted.items() if _bytes_at(range_, files) <= room_bytes]
    return sorted(map(deleted.pop, due))


def _flush(family: Rdict) -> None:
    with suppress(Exception):  # the next write reports a broken or full disk
        family.flush()


def _drop_if_empty(family: Rdict, ends: list[bytes]) -> None:
    """Compact ``family`` if it has no live keys. ``ends`` are those of its deleted ranges.

    A seek holds the GIL, and reads a block of every file for each deleted range that it passes. One
    seek past all of them would stop the server for seconds.
    """
    with suppress(Exception):  # the next read or write reports it
        if not any(map(partial(_has_key, family), [b"", *ends], [*ends, None])):
            family.flush()
            family.compact_range(None, None, _compact_options())


def _has_key(family: Rdict, begin: bytes, end: bytes | None) -> bool:
    options = ReadOptions()
    if end is not None:
        options.set_iterate_upper_bound(end)
    cursor = family.iter(options)
    cursor.seek(begin)
    cursor.status()
    return cursor.valid()


def _compact_options() -> CompactOptions:
    options = CompactOptions()
    options.set_exclusive_manual_compaction(False)  # automatic compactions must continue
    # Otherwise a file that is only moved down a level keeps its tombstones.
    options.set_bottommost_level_compaction(BottommostLevelCompaction.force_optimized())
    return options


def _bytes_at(range_: _Range, files: Sequence[dict[str, Any]]) -> int:
    """An upper bound on the input size of a range compaction.

    It counts the files that overlap the range, and all of level 0 and of the first non-empty level
    below it, including files of other families.
    """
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
