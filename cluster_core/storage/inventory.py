"""File inventory: the length and CRC-32 of every file that holds data of the store.

RocksDB's own checksums leave gaps. It accepts a truncated MANIFEST or write-ahead log, a missing
log, and a damaged record length near the end of either, and silently opens without the writes
concerned. It checks an SST block only when it reads that block from the disk.

All three kinds of file are append-only, so a checksum of a synced prefix stays valid for as long as
the file exists. The inventory is refreshed every few seconds; ``watermark.py`` covers the writes
since then. It also keeps a copy of the MANIFEST for ``salvage.py``.
"""

import errno
import mmap
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple
from zlib import crc32

import msgspec
from rocksdict import Rdict

from cluster_core.common.durable_files import sync_path
from cluster_core.errors import StorageDamaged
from cluster_core.storage.sidecar import (
    INVENTORY,
    MANIFEST_COPY,
    read_sidecar,
    write_sidecar,
)

__all__ = [
    "Inventory",
    "ManifestCopy",
    "current_manifest",
    "is_sst",
    "is_wal",
    "needs_file",
    "wal_lengths",
]

_CHUNK_BYTES: Final = 1 << 20
_NEW_SST_BYTES_MAX: Final = 128 << 20
"""SST bytes that one refresh reads. The files of a large store are added over several refreshes."""
_WAL: Final = re.compile(r"\d+\.log")


class _Prefix(NamedTuple):
    length: int
    crc: int


_EMPTY: Final = _Prefix(0, 0)


class _Stored(msgspec.Struct, array_like=True, frozen=True):
    files: dict[str, _Prefix]
    has_unverified: bool


class ManifestCopy(msgspec.Struct, array_like=True, frozen=True):
    name: str
    content: bytes


def is_sst(name: str) -> bool:
    return name.endswith(".sst")


def is_wal(name: str) -> bool:
    return _WAL.fullmatch(name) is not None


def current_manifest(folder: Path) -> str:
    """The name of the MANIFEST in use. Raises OSError."""
    content = (folder / "CURRENT").read_bytes().replace(b"\0", b"?")  # no path may contain NUL
    return content.decode(errors="replace").strip()


def wal_lengths(folder: str) -> dict[str, int]:
    """The length of each write-ahead log. Raises OSError.

    Call it on the writing thread, and only while no write has failed: RocksDB later cuts off what a
    failed write left behind, so those bytes must never enter the inventory.
    """
    lengths = {}
    for name in filter(is_wal, os.listdir(folder)):
        with suppress(FileNotFoundError):
            lengths[name] = os.stat(os.path.join(folder, name)).st_size
    return lengths


def needs_file(db: Rdict, name: str) -> bool:
    """True unless the open store ``db`` has made the file ``name`` obsolete."""
    if is_sst(name):
        return name in _live_ssts(db)
    if is_wal(name):
        oldest = db.property_int_value("rocksdb.min-log-number-to-keep") or 0
        return int(name.removesuffix(".log")) >= oldest
    return name == current_manifest(Path(db.path()))


def _live_ssts(db: Rdict) -> list[str]:
    return sorted(file["name"].lstrip("/") for file in db.live_files())


class Inventory:
    """The inventory of one data folder. Used by one thread at a time."""

    def __init__(self, folder: str) -> None:
        self._folder = Path(folder)
        self._stored = read_sidecar(self._folder / INVENTORY, _Stored) or _Stored({}, False)
        self.files = dict(self._stored.files)
        self.has_unverified = self._stored.has_unverified or any(
            is_sst(name) and name not in self.files for name in os.listdir(folder)
        )
        """Some SST files predate their entry, so their recorded checksums prove nothing about
        earlier damage. The scrubber clears this after reading every block through RocksDB."""
        self._is_copy_current = False

    def verify(self, name: str, *, uncached: bool = False) -> Iterator[int]:
        """Check the file ``name`` against its entry, yielding the size of each chunk read.

        Raises StorageDamaged, or FileNotFoundError: the caller knows whether the file is obsolete.
        """
        expected, found = self.files.get(name, _EMPTY), _EMPTY
        for longer in self._extend(name, _EMPTY, expected.length, uncached=uncached):
            yield longer.length - found.length
            found = longer
        if found != expected:
            raise self._damaged(name, "does not match its checksum")

    def refresh(self, db: Rdict, logs: Mapping[str, int]) -> None:
        """Add the files and bytes written since the last refresh. Raises StorageDamaged.

        ``logs`` is from :func:`wal_lengths`.
        """
        budget = _NEW_SST_BYTES_MAX
        names = {name for name in self.files if not is_sst(name)}
        names.update(logs)
        for name in _live_ssts(db):
            if name not in self.files and budget > 0:
                budget -= self._record(name, db)
            names.add(name)
        self.files = {name: prefix for name, prefix in self.files.items() if name in names}
        for name in sorted(filter(is_wal, names)):
            self._record(name, db, logs.get(name))
        # Last, so that it includes every edit that made one of the files above obsolete.
        self._record_manifest(db)
        stored = _Stored(dict(self.files), self.has_unverified)
        if stored != self._stored and write_sidecar(self._folder / INVENTORY, stored):
            self._stored = stored

    def require_obsolete(self, name: str, is_needed: Callable[[str], bool]) -> None:
        """Raise StorageDamaged if the missing file ``name`` is still needed."""
        if is_needed(name):
            raise self._damaged(name, "is missing")

    def _record(self, name: str, db: Rdict, length: int | None = None) -> int:
        """Extend the entry of ``name`` to ``length`` or the file's end. Returns the bytes added."""
        before = after = self.files.get(name, _EMPTY)
        try:
            if length is None:
                length = (self._folder / name).stat().st_size
            if length < before.length:
                raise self._truncated(name, length, before.length)
            if length > before.length and not is_sst(name):
                sync_path(self._folder / name)  # a recorded prefix must survive a power failure
            for longer in self._extend(name, before, length):
                after = longer
        except FileNotFoundError:
            self.require_obsolete(name, lambda missing: needs_file(db, missing))
            self.files.pop(name, None)
            return 0
        self.files[name] = after
        return after.length - before.length

    def _record_manifest(self, db: Rdict) -> None:
        name = current_manifest(self._folder)
        if self._record(name, db):
            self._is_copy_current = False
        if name not in self.files:
            return  # RocksDB has just replaced it
        for older in [one for one in self.files if one.startswith("MANIFEST") and one != name]:
            del self.files[older]
        if not self._is_copy_current:
            content = (self._folder / name).read_bytes()[: self.files[name].length]
            if crc32(content) != self.files[name].crc:
                raise self._damaged(name, "does not match its checksum")
            copy = ManifestCopy(name, content)
            self._is_copy_current = write_sidecar(self._folder / MANIFEST_COPY, copy)

    def _extend(
        self, name: str, prefix: _Prefix, length: int, *, uncached: bool = False
    ) -> Iterator[_Prefix]:
        """Yield ever longer prefixes of the file, from ``prefix`` up to ``length`` bytes."""
        descriptor = _open(self._folder / name, uncached=uncached)
        try:
            with mmap.mmap(-1, _CHUNK_BYTES) as buffer:  # page-aligned, as O_DIRECT requires
                while prefix.length < length:
                    count = os.preadv(descriptor, [buffer], prefix.length)
                    wanted = min(_CHUNK_BYTES, length - prefix.length)
                    if count < wanted:
                        raise self._truncated(name, prefix.length + count, length)
                    prefix = _Prefix(prefix.length + wanted, crc32(buffer[:wanted], prefix.crc))
                    yield prefix
        except OSError as error:
            if error.errno == errno.EIO:
                raise self._damaged(name, "cannot be read (I/O error)") from error
            raise
        finally:
            os.close(descriptor)

    def _truncated(self, name: str, length: int, expected: int) -> StorageDamaged:
        return self._damaged(name, f"has only {length:,} of {expected:,} synced bytes")

    def _damaged(self, name: str, problem: str) -> StorageDamaged:
        kind = "SST file" if is_sst(name) else "write-ahead log" if is_wal(name) else "manifest"
        return StorageDamaged(f"the {kind} {name} {problem}", private=str(self._folder))


def _open(path: Path, *, uncached: bool) -> int:
    """With ``uncached``, bypass the page cache if possible: it would hide damage on the disk."""
    if uncached and hasattr(os, "O_DIRECT"):
        with suppress(OSError):  # not every file system supports it
            return os.open(path, os.O_RDONLY | os.O_DIRECT)
    return os.open(path, os.O_RDONLY)
