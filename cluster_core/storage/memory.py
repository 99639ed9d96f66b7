"""In-memory storage engine for the simulator, with crash and disk-fault injection.

A write is visible at once. Durable state lives in a :class:`MemoryDisk`, which outlives the engine.
Like a write-ahead log, it keeps all synced batches through a crash, and a random prefix of the
unsynced ones. To restart a server, open a new engine on the same disk.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import nullcontext
from itertools import islice
from typing import Final, NoReturn
from weakref import WeakSet

import msgspec
from sortedcontainers import SortedDict

from cluster_core.common.ports import DATA, FAMILIES, Batch, Random, StorageState
from cluster_core.errors import KotobaError, StorageFailed, StorageFull
from cluster_core.storage.keys import ALL_VERSIONS
from cluster_core.storage.leading import leading
from cluster_core.storage.reserve import Reserve

__all__ = ["MemoryBatch", "MemoryDisk", "MemoryEngine"]

_Pair = tuple[bytes, bytes]
_Change = tuple[int, bytes, bytes | None, bytes]
"""Family, key, value and end. A None value is a delete, or a range delete if ``end`` is set."""

_FETCH_MAX: Final = 64
"""Pairs per fetch of a scan: enough to amortize the surrounding loop."""
_FIRST_FETCH_MAX: Final = 16
"""The first fetch is shorter, as in RocksDB, because a scan in index order often ends there."""


def _no_delay() -> float:
    return 0.0


class MemoryBatch:
    """A write batch: an ordered list of changes."""

    __slots__ = ("changes", "parts", "written")

    def __init__(self) -> None:
        self.changes: list[_Change] = []
        self.parts: list[tuple[MemoryBatch, MemoryBatch]] = []
        """Parts that precede ``changes``: each is a batch, followed by an ingested SST file."""
        self.written = False

    def put(self, family: int, key: bytes, value: bytes) -> None:
        self.changes.append((family, key, value, b""))

    def put_all(self, family: int, keys: list[bytes], values: list[bytes]) -> None:
        self.changes += [(family, key, value, b"") for key, value in zip(keys, values, strict=True)]

    def delete(self, family: int, key: bytes) -> None:
        self.changes.append((family, key, None, b""))

    def delete_range(self, family: int, begin: bytes, end: bytes) -> None:
        if begin < end:
            self.changes.append((family, begin, None, end))

    def ingest(self, table: bytes) -> None:
        before = MemoryBatch()
        before.changes, self.changes = self.changes, []
        self.parts.append((before, _batch_of(table)))

    def __len__(self) -> int:
        return len(self.changes) + len(self.parts)


def _batch_of(table: bytes) -> MemoryBatch:
    batch = MemoryBatch()
    for key, value in msgspec.msgpack.decode(table, type=list[_Pair]):
        batch.put(DATA, key, value)
    return batch


class _MemoryTable:
    def __init__(self) -> None:
        self._pairs: list[_Pair] = []

    def add(self, pairs: Iterable[_Pair]) -> None:
        for pair in pairs:
            assert not self._pairs or self._pairs[-1][0] < pair[0], "keys ascend"
            self._pairs.append(pair)

    def finish(self) -> bytes:
        assert self._pairs, "no table is empty"
        return msgspec.msgpack.encode(self._pairs)


class _MemorySpool:
    def __init__(self) -> None:
        self._table = _MemoryTable()

    def add(self, pairs: list[_Pair]) -> int:
        self._table.add(pairs)
        return sum(len(key) + len(value) for key, value in pairs)

    async def convert(self) -> None:
        await asyncio.sleep(0)

    def parts(self, size: int) -> Iterator[bytes]:
        table = self._table.finish()
        return (table[begin : begin + size] for begin in range(0, len(table), size))


class _MemoryExchange:
    """An :class:`~cluster_core.common.ports.SstExchange`, whose files are small."""

    format = "memory"
    bytes_min = 2_000
    bytes_max = 16_000

    def __init__(self, engine: MemoryEngine) -> None:
        self._engine = engine

    def spool(self) -> nullcontext[_MemorySpool]:
        return nullcontext(_MemorySpool())

    async def ingest(self, parts: AsyncIterator[bytes]) -> None:
        self._engine._ingest(b"".join([part async for part in parts]))
        await asyncio.sleep(self._engine.disk.sync_delay())


class _Families:
    """One ordered map for each column family."""

    __slots__ = ("maps", "size")

    def __init__(self, source: _Families | None = None) -> None:
        self.maps: tuple[SortedDict, ...] = tuple(
            SortedDict() if source is None else source.maps[family].copy() for family in FAMILIES
        )
        self.size: int = 0 if source is None else source.size
        """Bytes of all keys and values."""

    def apply(self, batch: MemoryBatch) -> None:
        for family, key, value, end in batch.changes:
            pairs = self.maps[family]
            if value is not None:
                old = pairs.get(key)
                pairs[key] = value
                self.size += len(value) + (len(key) if old is None else -len(old))
            elif end:
                for old in list(pairs.irange(key, end, (True, False))):
                    self._remove(pairs, old)
            else:
                self._remove(pairs, key)

    def _remove(self, pairs: SortedDict, key: bytes) -> None:
        old = pairs.pop(key, None)
        if old is not None:
            self.size -= len(key) + len(old)


class MemoryDisk:
    """A simulated disk: the state that survives a crash, and injectable faults.

    ``sync_delay()`` gives the virtual duration of each sync in seconds. While ``fail_writes`` is
    set, writes raise it; so do syncs if it is StorageFailed. A write beyond ``capacity_bytes``
    raises StorageFull, as does opening an engine on a completely full disk. All three may be
    changed at any time.
    """

    def __init__(
        self,
        *,
        sync_delay: Callable[[], float] = _no_delay,
        capacity_bytes: int = 1 << 40,
        reserve_bytes: int = 0,
    ) -> None:
        self.sync_delay = sync_delay
        self.capacity_bytes = capacity_bytes
        self.reserve = Reserve(reserve_bytes, reserve_bytes)
        self.fail_writes: type[StorageFull] | type[StorageFailed] | None = None
        self.families = _Families()
        self.owner: MemoryEngine | None = None
        self.on_ingestion: Callable[[bytes], None] | None = None
        """Called with the first key of each file that bypasses the log."""


class MemoryEngine:
    """An :class:`~cluster_core.common.ports.Engine` on a :class:`MemoryDisk`."""

    def __init__(self, disk: MemoryDisk | None = None) -> None:
        self.disk = MemoryDisk() if disk is None else disk
        if self.disk.owner is not None:
            raise StorageFailed("another engine uses this disk")
        self._families = _Families(self.disk.families)
        reserve = self.disk.reserve
        reserve.held = reserve.before_opening(self.disk_free_bytes())
        if not self.disk_free_bytes():
            raise _error(StorageFull)
        self.has_room()
        self.disk.owner = self
        self._journal: list[MemoryBatch] = []
        """Written and not synced, oldest first: batches ``_synced`` to ``_written``."""
        self._written = 0
        self._synced = 0
        self._state: StorageState = "ok"
        self._gone: str | None = None
        self._scans: WeakSet[_MemoryScan] = WeakSet()

    @property
    def state(self) -> StorageState:
        return self._state if self._state != "ok" or self.disk.reserve.has_room else "full"

    @property
    def reserve_bytes(self) -> int:
        return self.disk.reserve.size

    def has_room(self) -> bool:
        reserve = self.disk.reserve
        reserve.held = reserve.look(self.disk_free_bytes())
        return reserve.has_room

    def room_bytes(self) -> int:
        return self.disk_free_bytes() + self.disk.reserve.held

    @property
    def is_open(self) -> bool:
        """Neither closed nor crashed."""
        return self._gone is None

    @property
    def unsynced(self) -> int:
        """Batches that a crash at this moment may lose."""
        return len(self._journal)

    def batch(self) -> MemoryBatch:
        return MemoryBatch()

    def write(self, batch: Batch) -> None:
        assert isinstance(batch, MemoryBatch)
        assert not batch.written, "a batch is used once"
        for before, ingested in batch.parts:
            self.write(before)
            self.write(ingested)
            self._to_disk(len(self._journal))
        self._check_writable()
        batch.written = True
        self._journal.append(batch)  # even if it fails: a failed write may be on disk
        self._written += 1
        self._check_fault(sum([len(key) + len(value or b"") for _, key, value, _ in batch.changes]))
        for scan in list(self._scans):  # the order is arbitrary and has no effect
            scan.freeze()
        self._families.apply(batch)

    def _ingest(self, table: bytes) -> None:
        """Put a file on the disk, ahead of the unsynced batches."""
        self._check_writable()
        self._check_fault(len(table))
        batch = _batch_of(table)
        if self.disk.on_ingestion is not None:
            self.disk.on_ingestion(batch.changes[0][1])
        self.disk.families.apply(batch)
        for scan in list(self._scans):
            scan.freeze()
        self._families.apply(batch)

    async def sync(self) -> None:
        self._check_writable()
        target = self._written
        await asyncio.sleep(self.disk.sync_delay())
        self._check_writable()
        if self.disk.fail_writes is StorageFailed:
            self._fail(StorageFailed)
        if target > self._synced:
            self._to_disk(target - self._synced)

    def table(self) -> nullcontext[_MemoryTable]:
        return nullcontext(_MemoryTable())

    @property
    def ssts(self) -> _MemoryExchange:
        return _MemoryExchange(self)

    def has_l0_backlog(self) -> bool:
        return False

    def get(self, family: int, key: bytes) -> bytes | None:
        self._check_open()
        value: bytes | None = self._families.maps[family].get(key)
        return value

    def first(self, family: int, begin: bytes, end: bytes) -> _Pair | None:
        self._check_open()
        pairs = self._families.maps[family]
        for key in pairs.irange(begin, end, (True, False)):
            return key, pairs[key]
        return None

    def firsts(self, prefixes: list[bytes], low: bytes) -> list[_Pair]:
        return [pair for it in prefixes if (pair := self.first(DATA, it + low, it + ALL_VERSIONS))]

    def sweep(self, prefixes: list[bytes], size: int) -> list[bytes]:
        pairs = (self.first(DATA, it, it + ALL_VERSIONS) for it in prefixes)
        return leading(((b"", pair[1] if pair else b"") for pair in pairs), size)[1]

    def scan(self, family: int, begin: bytes, end: bytes, *, reverse: bool = False) -> _MemoryScan:
        self._check_open()
        scan = _MemoryScan(self, self._families.maps[family], begin, end, reverse)
        self._scans.add(scan)
        return scan

    def bulk_scan(self, family: int, begin: bytes, end: bytes) -> _MemoryScan:
        return self.scan(family, begin, end)

    def read(
        self, family: int, begin: bytes, end: bytes, size: int
    ) -> tuple[list[bytes], list[bytes]]:
        return leading(self.scan(family, begin, end), size)

    def request_flush(self) -> None:
        """Do nothing: deletions leave no tombstones in this engine."""

    def tidy(self) -> None:
        """Do nothing: deleted keys take no space in this engine."""

    def memory_bytes(self) -> dict[str, int]:
        return {}

    def disk_bytes(self) -> int:
        return self._families.size

    def disk_free_bytes(self) -> int:
        return max(0, self.disk.capacity_bytes - self._used())

    def disk_capacity_bytes(self) -> int:
        return self.disk.capacity_bytes

    def _used(self) -> int:
        return self._families.size + self.disk.reserve.held

    def close(self) -> None:
        """Close like an exiting process: all writes are kept, synced or not."""
        if self._gone is None:
            # A failed batch may or may not be on disk; every other one is kept.
            lost = self._state != "ok" and self._written % 2
            self._leave("the store is closed", keep=max(0, len(self._journal) - lost))

    def crash(self, random: Random | None = None) -> MemoryDisk:
        """Simulate a power failure. Every later use of this engine raises StorageFailed.

        The disk keeps all synced batches and, if ``random`` is given, a random prefix of the rest.
        """
        self._check_open()
        keep = 0 if random is None else random.randrange(0, len(self._journal) + 1)
        self._leave("the server has crashed", keep=keep)
        return self.disk

    def _leave(self, reason: str, *, keep: int) -> None:
        self._to_disk(keep)
        self._journal.clear()
        self._gone = reason
        self.disk.owner = None

    def _to_disk(self, count: int) -> None:
        for batch in self._journal[:count]:
            self.disk.families.apply(batch)
        del self._journal[:count]
        self._synced += count

    def _check_open(self) -> None:
        if self._gone is not None:
            raise StorageFailed(self._gone)

    def _check_writable(self) -> None:
        if self._gone is not None:
            raise StorageFailed(self._gone)
        if self._state == "full":
            raise StorageFull("no space was left on the disk")
        if self._state == "failed":
            raise StorageFailed(
                "an earlier write failed; restart the server once its disk is repaired"
            )

    def _check_fault(self, size: int) -> None:
        fault = self.disk.fail_writes
        if fault is None and self._used() + size > self.disk.capacity_bytes:
            fault = StorageFull
        if fault is not None:
            self._fail(fault)

    def _fail(self, fault: type[StorageFull] | type[StorageFailed]) -> NoReturn:
        self._state = "full" if fault is StorageFull else "failed"
        raise _error(fault)


def _error(fault: type[StorageFull] | type[StorageFailed]) -> KotobaError:
    if fault is StorageFull:
        return StorageFull("no space is left on the disk")
    return fault("the disk failed")


class _MemoryScan:
    """A point-in-time scan. It iterates the live map, and copies the rest before a write."""

    __slots__ = (
        "__weakref__",
        "_buffer",
        "_copy",
        "_end",
        "_engine",
        "_last",
        "_pairs",
        "_rest",
        "_reverse",
    )

    def __init__(
        self, engine: MemoryEngine, pairs: SortedDict, begin: bytes, end: bytes, reverse: bool
    ) -> None:
        self._engine = engine
        self._pairs = pairs
        self._end = begin if reverse else end
        self._reverse = reverse
        self._buffer: Iterator[_Pair] = iter(())
        """Fetched and not delivered."""
        self._last: bytes | None = None
        """The last key fetched. A seek never moves back past it."""
        self._rest: Iterator[_Pair] = self._walk(begin, end, (True, False))
        self._copy: deque[_Pair] | None = None
        """The pairs that ``_rest`` has yet to yield, once the scan is frozen."""

    def __iter__(self) -> _MemoryScan:
        return self

    def __next__(self) -> _Pair:
        for pair in self._buffer:
            return pair
        self._buffer = iter(self.fetch())
        return next(self._buffer)

    def fetch(self) -> list[_Pair]:
        self._engine._check_open()
        count = _FIRST_FETCH_MAX if self._last is None else _FETCH_MAX
        pairs = list(self._buffer) or list(islice(self._rest, count))
        if pairs:
            self._last = pairs[-1][0]
        return pairs

    def seek(self, key: bytes) -> None:
        if self._last is not None and (key >= self._last if self._reverse else key <= self._last):
            self._buffer = iter([pair for pair in self._buffer if not self._is_before(pair, key)])
            return
        self._buffer = iter(())
        if self._copy is not None:
            while self._copy and self._is_before(self._copy[0], key):
                self._copy.popleft()
        elif self._reverse:
            self._rest = self._walk(self._end, key, (True, True))
        else:
            self._rest = self._walk(key, self._end, (True, False))

    def freeze(self) -> None:
        """Copy the remaining pairs, because the map is about to change."""
        self._copy = deque(self._rest)
        self._rest = _drain(self._copy)
        self._engine._scans.discard(self)

    def _is_before(self, pair: _Pair, key: bytes) -> bool:
        return pair[0] > key if self._reverse else pair[0] < key

    def _walk(self, begin: bytes, end: bytes, inclusive: tuple[bool, bool]) -> Iterator[_Pair]:
        if begin > end:
            return iter(())
        pairs = self._pairs
        return ((key, pairs[key]) for key in pairs.irange(begin, end, inclusive, self._reverse))


def _drain(pairs: deque[_Pair]) -> Iterator[_Pair]:
    while pairs:
        yield pairs.popleft()
