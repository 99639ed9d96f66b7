"""RocksDB storage engine, through rocksdict.

The design follows from these properties of rocksdict 0.3.29:

- ``write`` holds the GIL, even while it syncs, but ``flush_wal`` releases it. So batches are
  written without sync on the event loop's thread, and a dedicated thread syncs the log.
- An iterator points into its ReadOptions, so one object owns both.
- The database stays open, and its folder locked, while any iterator or column family handle lives.
  So the engine tracks every open scan and drops its iterator on close.
- Errors are bare exceptions with RocksDB's text.

Reads within one prefix use the *cursor*, a shared iterator that saves a third of a point read.
Every write discards it, so it is always current. Other reads need their own iterator with an upper
bound, because an iterator steps over all tombstones before the next live key, and there may be many
past the end of a range. The cursor has no bound, so it gives up after ``_SKIPPED_MAX`` tombstones,
and the read falls back to a bounded iterator.

That limit does not cover range tombstones: a cursor that finds no key steps over all later ones in
the family, at 50 ns each. Dropped indexes and garbage collection leave thousands until the next
compaction. RocksDB does not count them cheaply, so the engine times such a miss once a second, and
uses only bounded iterators while it is slow.
"""

import asyncio
import os
from collections import deque
from contextlib import AbstractContextManager, suppress
from functools import partial
from time import monotonic, thread_time
from typing import Final
from weakref import WeakSet

from rocksdict import Cache, ColumnFamily, Rdict, RdictIter, ReadOptions, SstFileWriter, WriteBatch

from cluster_core.common.liveness_file import LOST
from cluster_core.common.ports import DATA, GATHERED, RAFT, Batch, StorageState
from cluster_core.common.versioning.data_format import begin_folder
from cluster_core.errors import KotobaError, StorageDamaged, StorageFailed, StorageFull
from cluster_core.storage.compaction import LOOK_EVERY_S, IdleCompaction
from cluster_core.storage.folder_lock import FolderLock
from cluster_core.storage.inventory import Inventory
from cluster_core.storage.keys import ALL_VERSIONS
from cluster_core.storage.leading import leading
from cluster_core.storage.reserve import ReserveFile, capacity_bytes, free_bytes
from cluster_core.storage.rocks_errors import damage_of, is_out_of_space
from cluster_core.storage.rocks_open import mark_damaged, open_verified
from cluster_core.storage.rocks_options import (
    FAMILY_NAMES,
    FAMILY_OPTIONS,
    PREFIX_BYTES,
    WRITE_BUFFER_BYTES_MAX,
    table_options,
)
from cluster_core.storage.rocks_scan import RocksBulkScan, RocksScan, read_pairs, uncached_options
from cluster_core.storage.scrub import Scrub, Scrubber
from cluster_core.storage.sst import RocksSstWriter, SstFiles
from cluster_core.storage.sst_exchange import RocksSstExchange
from cluster_core.storage.sync_thread import SyncThread
from cluster_core.storage.watermark import WRITES_KEY, Watermark, read_write_count

__all__ = ["RocksBatch", "RocksEngine"]

_Pair = tuple[bytes, bytes]

_HEAD_MAX: Final = 16
"""Pairs that a scan reads from the cursor before it needs an iterator of its own: most adjacency
lists are shorter."""
_SKIPPED_MAX: Final = 500
"""Tombstones that the cursor skips before it gives up, in about 0.2 ms. A vertex may have any
number of deleted edges.
"""
_MISS_S_MAX: Final = 40e-6
"""The cursor is not used while its slowest miss takes longer. A bounded iterator takes 6 us."""
_PROBE_INTERVAL_S: Final = 1.0
_STEPS_PER_SEEK: Final = 12
"""A seek takes as long as stepping over this many keys."""
_STEPPED_MIN: Final = 8
_SEEKING_CALLS: Final = 4
_WRITE_BUFFER_SHARE: Final = 64
"""A memtable takes at most the disk size divided by this, so that the reserve has room for the SST
files of two memtables.
"""
_SOME_BYTES: Final = 256 << 10
"""Enough free space for an SST file without keys and its metadata."""
_CROWDED_FILES: Final = 12
"""The number of level-0 files at which the store is crowded."""
_MEASURE_INTERVAL_S: Final = 1.0
"""The minimum interval between measurements of folder size and free space."""


class RocksBatch:
    """A RocksDB WriteBatch. It shares the engine's list of handles, which closing empties."""

    __slots__ = ("_batch", "_compaction", "_delete", "_handles", "_parts", "_put")

    def __init__(self, handles: list[ColumnFamily], compaction: IdleCompaction) -> None:
        self._handles = handles
        self._compaction = compaction
        self._parts: tuple[tuple[WriteBatch, bytes], ...] = ()
        """Parts that precede the current batch: each is a batch, then an SST file to ingest."""
        self._begin()

    def _begin(self) -> None:
        self._batch = WriteBatch(raw_mode=True)
        self._put = self._batch.put
        self._delete = self._batch.delete

    def put(self, family: int, key: bytes, value: bytes) -> None:
        self._put(key, value, self._handles[family])

    def put_all(self, family: int, keys: list[bytes], values: list[bytes]) -> None:
        """Put many pairs at 0.2 us each. :meth:`put` takes 0.8 us, mostly to name the family."""
        batch = self._batch
        assert len(keys) == len(values)
        batch.set_default_column_family(self._handles[family])
        deque(map(batch.put, keys, values), maxlen=0)  # a quarter faster than a loop
        # A handle keeps the folder locked, and a refused batch may live on in a traceback.
        batch.set_default_column_family(None)
        if family == GATHERED and keys:
            self._compaction.gathered(keys[0])

    def delete(self, family: int, key: bytes) -> None:
        self._delete(key, self._handles[family])

    def delete_range(self, family: int, begin: bytes, end: bytes) -> None:
        if begin < end:  # RocksDB would reject a reversed range only when the batch is written
            self._batch.delete_range(begin, end, self._handles[family])
            self._compaction.deleted(family, begin, end)

    def ingest(self, table: bytes) -> None:
        self._parts += ((self._batch, table),)
        self._begin()

    def __len__(self) -> int:
        return len(self._batch) + len(self._parts)


class RocksEngine:
    """An :class:`~cluster_core.common.ports.Engine` in the folder ``path``, created if missing.

    Opening raises StorageFailed if the folder is in use, unwritable, broken or of another format;
    StorageFull if there is no room; and StorageDamaged if synced data was lost or altered
    (``rocks_open.py``).

    All methods must be called from one thread. After a failed write or sync, the batch may or may
    not be on disk, so all later writes and syncs fail for the same reason; reads continue.
    Reopening resolves the uncertainty: it replays the log into SST files and syncs them. Damage
    found later by a read or the scrubber is as final as a failed write, and is recorded in the
    folder.
    """

    def __init__(
        self,
        path: str | os.PathLike[str],
        *,
        block_cache_bytes: int = 128 << 20,
        write_buffer_bytes: int | None = None,
        write_buffer_bytes_max: int = WRITE_BUFFER_BYTES_MAX,
        reserve_bytes: int = 0,
        scrub: Scrub | None = None,
    ) -> None:
        self._path = os.fspath(path)
        _make_folder(self._path)
        self._db: Rdict | None = None
        self._families: list[Rdict] = []
        self._handles: list[ColumnFamily] = []
        self._cursor: RdictIter | None = None
        self._is_cursor_slow = False
        self._probed_at = -_PROBE_INTERVAL_S
        self._seeking_calls = 0
        self._block_cache_bytes = block_cache_bytes
        self._total_order, self._within_prefix = _read_options()
        self._scans: WeakSet[RocksScan] = WeakSet()
        self._looked_at = -LOOK_EVERY_S
        self._state: StorageState = "ok"
        self._damage: str | None = None
        self._measured_at = -_MEASURE_INTERVAL_S
        self._measured = (0, 0, 0)
        self._measured_log = (0, 0)
        """The number of writes when the write-ahead log was last measured, and its size."""
        if write_buffer_bytes is None:
            part = capacity_bytes(self._path) // _WRITE_BUFFER_SHARE
            write_buffer_bytes = min(max(part, 1 << 20), write_buffer_bytes_max)
        self._lock = FolderLock(self._path)
        try:
            begin_folder(self._path)
            self._reserve = ReserveFile(self._path, reserve_bytes)
            inventory, self._watermark = Inventory(self._path), Watermark(self._path)
            self._db = open_verified(
                self._path, inventory, self._watermark.synced, block_cache_bytes, write_buffer_bytes
            )
        except BaseException:
            self._lock.release()
            raise
        self._reserve.look()
        for name in FAMILY_NAMES.values():
            self._families.append(self._db.get_column_family(name))
            self._handles.append(self._db.get_column_family_handle(name))
        self._thread = SyncThread()
        self._compaction = IdleCompaction(self._families)
        self._tables = SstFiles(self._path, table_options())
        self.ssts = RocksSstExchange(self._tables, self._data, self._record_files, self._failure)
        self._scrubber = Scrubber(self._path, self._families, inventory, scrub or Scrub())
        try:
            self._writes = read_write_count(self._families[RAFT])
            self._watermark.start(self._writes)  # opening has made all that it replayed durable
            self._scrubber.start()
        except BaseException as error:
            if isinstance(error, StorageDamaged):
                self._note_damage(error.detail)
            self.close()
            raise

    # -- State and free space ----------------------------------------------------------------------

    @property
    def state(self) -> StorageState:
        return self._state if self._state != "ok" or self._reserve.reserve.has_room else "full"

    @property
    def reserve_bytes(self) -> int:
        return self._reserve.reserve.size

    def has_room(self) -> bool:
        writes, log_bytes = self._measured_log
        if writes != self._writes or 2 * log_bytes > self.reserve_bytes:  # spares an idle server
            self._measured_log = self._writes, (log_bytes := _log_bytes(self._path))
        return self._reserve.look(log_bytes)

    def room_bytes(self) -> int:
        return self._reserve.room_bytes()

    # -- Writes ------------------------------------------------------------------------------------

    def batch(self) -> RocksBatch:
        return RocksBatch(self._handles, self._compaction)

    def write(self, batch: Batch) -> None:
        """Write a batch without sync: 0.7 ms for 1,024 entries of 300 bytes, 20 us for four."""
        assert isinstance(batch, RocksBatch)
        db = self._writable()
        self._cursor = None
        try:
            for before, table in batch._parts:
                db.write(before)
                self._sync_at_once(db)  # an SST file bypasses the log and must not overtake it
                self._tables.ingest(self._families[DATA], table)
            self._writes += 1
            batch.put(RAFT, WRITES_KEY, self._writes.to_bytes(8, "big"))
            db.write(batch._batch)
        except StorageFailed:
            raise
        except Exception as error:
            raise self._failure(error) from error

    def _sync_at_once(self, db: Rdict) -> None:
        try:
            db.flush_wal(True)
        except Exception as error:
            raise self._sync_failure(error) from error

    async def sync(self) -> None:
        """Sync the log off the event loop: 0.2 ms on a fast disk, half of it thread handoff."""
        db, writes = self._writable(), self._writes
        try:
            await self._thread.run(partial(db.flush_wal, True))
        except Exception as error:
            raise self._sync_failure(error) from error
        self._writable()  # another sync may have failed first, and then ours proves nothing
        self._watermark.advance(writes)

    def table(self) -> AbstractContextManager[RocksSstWriter]:
        return self._tables.draft()

    def _data(self) -> Rdict:
        self._writable()
        self._cursor = None
        return self._families[DATA]

    async def _record_files(self) -> None:
        try:
            await asyncio.wrap_future(self._scrubber.record_soon())
        except StorageDamaged as error:
            raise self._note_damage(error.detail) from error

    def has_l0_backlog(self) -> bool:
        self._writable()
        files = self._families[DATA].property_int_value("rocksdb.num-files-at-level0")
        return (files or 0) >= _CROWDED_FILES

    # -- Reads -------------------------------------------------------------------------------------

    def get(self, family: int, key: bytes) -> bytes | None:
        try:
            value: bytes | None = self._families[family].get(key)
        except Exception as error:
            raise self._read_failure(error) from error
        return value

    def first(self, family: int, begin: bytes, end: bytes) -> _Pair | None:
        """The first pair in ``[begin, end)``. This is the MVCC point read.

        With 120,000 cached keys in five files and a memtable it takes 3.0 us, or 1.8 us for a miss.
        A new iterator per call would add 2 us, and omitting prefix filters another 4.
        """
        if family != DATA or self._is_cursor_slow or begin[:PREFIX_BYTES] != end[:PREFIX_BYTES]:
            return next(self.scan(family, begin, end), None)
        try:
            cursor = self._cursor or self._open_cursor()
            cursor.seek(begin)
            key: bytes | None = cursor.key()
            if key is None:
                cursor.status()
                return None
            return (key, cursor.value()) if key < end else None
        except Exception:  # the cursor gave up; a real failure recurs in the scan
            return next(self.scan(family, begin, end), None)

    def firsts(self, prefixes: list[bytes], low: bytes) -> list[_Pair]:
        pairs: list[_Pair] = []
        try:
            done = self._step_to(prefixes, low, pairs) if len(prefixes) >= _STEPPED_MIN else 0
            if self._is_cursor_slow:
                return pairs + self._firsts_singly(prefixes[done:], low)
            cursor = self._cursor or self._open_cursor()
            seek, current, value_of = cursor.seek, cursor.key, cursor.value
            for prefix in prefixes[done:]:
                seek(prefix + low)
                if (key := current()) is None:
                    cursor.status()
                elif key.startswith(prefix):
                    pairs.append((key, value_of()))
        except Exception:  # the cursor gave up; a real failure recurs in a scan
            return self._firsts_singly(prefixes, low)
        return pairs

    def _firsts_singly(self, prefixes: list[bytes], low: bytes) -> list[_Pair]:
        return [pair for it in prefixes if (pair := self.first(DATA, it + low, it + ALL_VERSIONS))]

    def _step_to(self, prefixes: list[bytes], low: bytes, pairs: list[_Pair]) -> int:
        """Serve :meth:`firsts` without seeks while the keys are near each other, and ascend.

        Returns the number of prefixes served. After distant keys, the next calls only seek.
        """
        if self._seeking_calls or prefixes != sorted(set(prefixes)):
            self._seeking_calls = max(self._seeking_calls - 1, 0)
            return 0
        options = ReadOptions()
        options.set_total_order_seek(True)
        options.set_max_skippable_internal_keys(_SKIPPED_MAX)
        # A scan of more than the block cache holds evicts every block before its next use.
        options.fill_cache(self.table_bytes(DATA) <= self._block_cache_bytes)  # type: ignore[call-arg]
        cursor = self._families[DATA].iter(options)
        cursor.seek(prefixes[0] + low)
        current, value_of, step = cursor.key, cursor.value, cursor.next
        key, steps_left = current(), _STEPS_PER_SEEK * _STEPPED_MIN
        for done, prefix in enumerate(prefixes):
            begin = prefix + low
            steps_left += _STEPS_PER_SEEK
            while key is not None and key < begin:
                if not (steps_left := steps_left - 1):
                    self._seeking_calls = _SEEKING_CALLS
                    return done
                step()
                key = current()
            if key is None:  # the end, many tombstones or a failure: a seek tells which
                return done
            if key.startswith(prefix):
                pairs.append((key, value_of()))
        return len(prefixes)

    def scan(self, family: int, begin: bytes, end: bytes, *, reverse: bool = False) -> RocksScan:
        """Open a point-in-time scan of ``[begin, end)``.

        Measured like :meth:`first`: 7.5 us for a vertex with three edges, including 2.6 for the
        seek, and 0.5 us per pair in long scans.
        """
        try:
            if reverse:
                return self._scan_back(family, begin, end)
            return self._scan(family, begin, end)
        except Exception as error:
            raise self._read_failure(error) from error

    def bulk_scan(self, family: int, begin: bytes, end: bytes) -> RocksBulkScan:
        try:
            scan = RocksBulkScan(self._read_failure, self._families[family], begin, end)
        except Exception as error:
            raise self._read_failure(error) from error
        self._scans.add(scan)
        return scan

    def read(
        self, family: int, begin: bytes, end: bytes, size: int
    ) -> tuple[list[bytes], list[bytes]]:
        options = uncached_options(end)
        try:
            found = leading(self._families[family].items(False, begin, options), size)
        except Exception as error:
            raise self._read_failure(error) from error
        # ``items`` treats a corrupt block as the end of the range; a scan reports it.
        return found if found[0] else leading(self.scan(family, begin, end), size)

    def sweep(self, prefixes: list[bytes], size: int) -> list[bytes]:
        """A seek in total order stays in the iterator's block, and needs no Bloom filter. With
        every tenth record wanted it takes 4 us, and :meth:`firsts` takes 7.
        """
        options = uncached_options(max(prefixes, default=b"") + ALL_VERSIONS)
        values: list[bytes] = []
        try:
            cursor = self._families[DATA].iter(options)
            seek, current, value_of = cursor.seek, cursor.key, cursor.value
            for prefix in prefixes:
                seek(prefix)
                if (key := current()) is None:
                    cursor.status()
                values.append(value := value_of() if key and key.startswith(prefix) else b"")
                if (size := size - len(value)) <= 0:
                    break
        except Exception as error:
            raise self._read_failure(error) from error
        return values

    # -- Files, flushes and compaction -------------------------------------------------------------

    def memory_bytes(self) -> dict[str, int]:
        def sizes(name: str) -> list[int]:
            return [family.property_int_value(f"rocksdb.{name}") or 0 for family in self._families]

        return {
            "block_cache": max(sizes("block-cache-usage"), default=0),  # the families share it
            "memtables": sum(sizes("size-all-mem-tables")),
        }

    def disk_bytes(self) -> int:
        return self._measure()[0]

    def disk_free_bytes(self) -> int:
        return self._measure()[1]

    def disk_capacity_bytes(self) -> int:
        return self._measure()[2]

    def request_flush(self) -> None:
        self._compaction.is_flush_requested = True

    def tidy(self) -> None:
        if self._state != "ok" or self._db is None:
            return
        now, compaction = monotonic(), self._compaction
        self.ssts.tidy(now)
        try:
            self._scrubber.step(now)
        except StorageDamaged as error:
            self._note_damage(error.detail)
            return
        if now - self._probed_at >= _PROBE_INTERVAL_S:
            self._probed_at, self._is_cursor_slow = now, self._miss_s() > _MISS_S_MAX
            self._cursor = None  # an old one still sees the tombstones that a compaction removed
        if compaction.is_ingestion_expected and self.state == "ok":
            compaction.prepare_ingestion(self._compaction_room())
        if now - self._looked_at >= LOOK_EVERY_S:
            self._looked_at = now
            if self.state == "ok":
                compaction.look(now, _log_bytes(self._path), self._compaction_room())
            if free_bytes(self._path) >= _SOME_BYTES:  # even if a restore has filled the disk
                compaction.drop_spent(self._compaction_room())
        if compaction.is_merge_due(now) and self.state == "ok":
            compaction.merge_ingested(now, self._compaction_room())
        if compaction.is_loading and self.state == "ok":
            compaction.trim_log(_log_bytes(self._path), self._compaction_room())

    def _miss_s(self) -> float:
        """Return the CPU time that a new cursor takes to miss a prefix below all keys."""
        cursor, times = self._families[DATA].iter(self._within_prefix), []
        for _ in range(3):  # the first seek also loads filters
            began = thread_time()
            cursor.seek(bytes(PREFIX_BYTES))
            times.append(thread_time() - began)
        return min(times)

    def _compaction_room(self) -> int:
        return free_bytes(self._path) - self.reserve_bytes

    def flush(self) -> None:
        """Flush the memtables to SST files. Slow; only for tests and benchmarks."""
        self._writable()
        for family in self._families:
            family.flush()

    def table_bytes(self, family: int) -> int:
        """The size of the SST files of ``family``."""
        return self._families[family].property_int_value("rocksdb.live-sst-files-size") or 0

    def table_writer(self, family: int, path: str) -> SstFileWriter:
        """A writer for an external SST file, with bottommost compression. For benchmarks."""
        writer = SstFileWriter(FAMILY_OPTIONS[family](Cache(1 << 20), 1 << 20))
        writer.open(path)
        return writer

    def close(self) -> None:
        """Wait for the sync in progress, then release the folder. Idempotent."""
        db, self._db = self._db, None
        if db is None:
            return
        self._thread.close()
        self.ssts.close()
        if self._compaction.is_running:  # it may take long, and the memtables are in the log
            db.cancel_all_background(True)
        self._compaction.close()
        self._scrubber.close(flush=self._state == "ok")
        for scan in list(self._scans):
            scan.cut()
        self._cursor = None
        self._handles.clear()
        families, self._families = self._families, []
        for part in (*families, db):
            # rocksdict flushes on close and raises if the disk is full. Synced data is still in the
            # log, and the folder is released with the last reference.
            with suppress(Exception):
                part.close()
        with suppress(OSError):  # the folder may be gone
            self._reserve.shrink_to(_log_bytes(self._path))
        self._watermark.close()
        self._lock.release()

    # -- Iterators ---------------------------------------------------------------------------------

    def _scan(self, family: int, begin: bytes, end: bytes) -> RocksScan:
        if family != DATA or not _in_one_prefix(begin, end):
            return self._scan_on([], family, begin, end, within_prefix=False)
        if self._is_cursor_slow:
            return self._scan_on([], family, begin, end, within_prefix=True)
        try:
            cursor = self._cursor or self._open_cursor()
            cursor.seek(begin)
            head = read_pairs(cursor, end, _HEAD_MAX)
            unread: bytes | None = cursor.key()
            if unread is None:
                cursor.status()
        except Exception:  # the cursor gave up; a real failure recurs below
            head, unread = [], begin
        if unread is None or unread >= end:
            return RocksScan(self._read_failure, iter(head), None, None, end)
        # No write came between the two iterators, so they see the same state.
        return self._scan_on(head, family, unread, end, within_prefix=True)

    def _scan_on(
        self, head: list[_Pair], family: int, unread: bytes, end: bytes, *, within_prefix: bool
    ) -> RocksScan:
        """A scan that yields ``head``, then ``[unread, end)`` from a new bounded iterator."""
        options = ReadOptions()
        options.set_total_order_seek(not within_prefix)
        options.set_prefix_same_as_start(within_prefix)
        options.set_iterate_upper_bound(end)
        own = self._families[family].iter(options)
        own.seek(unread)
        scan = RocksScan(self._read_failure, iter(head), own, options, end)
        self._scans.add(scan)
        return scan

    def _scan_back(self, family: int, begin: bytes, end: bytes) -> RocksScan:
        own = self._families[family].iter(self._total_order)
        own.seek_for_prev(end)
        if own.key() == end:
            own.prev()
        scan = RocksScan(self._read_failure, iter(()), own, self._total_order, begin, reverse=True)
        self._scans.add(scan)
        return scan

    def _open_cursor(self) -> RdictIter:
        self._cursor = self._families[DATA].iter(self._within_prefix)
        return self._cursor

    # -- Failures ----------------------------------------------------------------------------------

    def _writable(self) -> Rdict:
        if self._damage is not None:
            raise StorageDamaged(self._damage, private=self._path)
        if self._state == "full":
            raise StorageFull("no space was left on the disk of this server", private=self._path)
        if self._state == "failed":
            raise StorageFailed(
                "the store accepts no writes because an earlier one failed; restart the server "
                "once its disk is repaired",
                private=self._path,
            )
        if self._db is None:
            raise StorageFailed("the store is closed", private=self._path)
        if self._lock.is_lost:
            self._state = "failed"
            raise StorageFailed(LOST, private=self._path)
        return self._db

    def _failure(self, error: Exception) -> KotobaError:
        """Put the engine into its final error state after a failed write, and return the error."""
        text = str(error)
        if (damage := damage_of(text, self._path, reading=False)) is not None:
            return self._note_damage(damage)
        if is_out_of_space(text):
            self._state = "full"
            return StorageFull("no space is left on the disk of this server", private=self._path)
        self._state = "failed"
        return StorageFailed("a write failed", private=f"{self._path}: {text}")

    def _sync_failure(self, error: Exception) -> StorageFailed:
        self._state = "failed"  # whatever the cause, the unsynced data may be lost
        return StorageFailed("a sync failed", private=f"{self._path}: {error}")

    def _read_failure(self, error: Exception) -> StorageFailed:
        if self._db is None:
            return StorageFailed("the store is closed", private=self._path)
        if (damage := damage_of(str(error), self._path, reading=True)) is not None:
            return self._note_damage(f"a read failed: {damage}")
        return StorageFailed("a read failed", private=f"{self._path}: {error}")

    def _note_damage(self, damage: str) -> StorageDamaged:
        """Refuse all further writes, also after a restart. Returns the error to raise."""
        if self._damage is None:
            self._state, self._damage = "failed", damage
            mark_damaged(self._path, damage)
        return StorageDamaged(damage, private=self._path)

    def _measure(self) -> tuple[int, int, int]:
        now = monotonic()
        if now - self._measured_at >= _MEASURE_INTERVAL_S:
            self._measured_at = now
            path = self._path
            self._measured = (_folder_bytes(path), free_bytes(path), capacity_bytes(path))
        return self._measured


def _in_one_prefix(begin: bytes, end: bytes) -> bool:
    """True if every key in ``[begin, end)`` has the Bloom filter prefix of ``begin``.

    It may return a false negative for a prefix that ends in 255. The read is then only slower.
    """
    prefix = begin[:PREFIX_BYTES]
    if len(prefix) < PREFIX_BYTES:
        return False
    return end.startswith(prefix) or (
        len(end) == PREFIX_BYTES and end[:-1] == prefix[:-1] and end[-1] == prefix[-1] + 1
    )


def _read_options() -> tuple[ReadOptions, ReadOptions]:
    total_order = ReadOptions()
    total_order.set_total_order_seek(True)
    within_prefix = ReadOptions()
    within_prefix.set_prefix_same_as_start(True)
    within_prefix.set_max_skippable_internal_keys(_SKIPPED_MAX)
    return total_order, within_prefix


def _make_folder(path: str) -> None:
    try:
        os.makedirs(path, exist_ok=True)
    except OSError as error:
        why = f"{path}: {error.strerror}"
        raise StorageFailed("the store cannot be opened", private=why) from error


def _folder_bytes(path: str) -> int:
    """The disk space that the folder's files occupy, ignoring files that vanish meanwhile."""
    total = 0
    with os.scandir(path) as entries:
        for entry in entries:
            try:
                total += entry.stat(follow_symlinks=False).st_blocks * 512
            except FileNotFoundError:
                continue
    return total


def _log_bytes(path: str) -> int:
    """The size of the write-ahead log."""
    total = 0
    with os.scandir(path) as entries:
        for entry in entries:
            if entry.name.endswith(".log"):
                with suppress(FileNotFoundError):
                    total += entry.stat().st_size
    return total
