"""Salvage: copies the readable pairs of a damaged RocksDB store into a new one.

The write-ahead log is replayed up to its first bad record, so the copy is an earlier, consistent
state. A damaged MANIFEST is replaced by its copy. An unreadable SST block leaves a gap in the keys.
If the store still does not open, RocksDB's repairer rebuilds it from the SST files that do. All of
this works on a scratch copy; the damaged files are not changed.
"""

import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from rocksdict import Rdict, ReadOptions

from cluster_core.common.ports import RAFT, Engine
from cluster_core.errors import StorageFailed
from cluster_core.storage.inventory import Inventory, ManifestCopy, current_manifest, is_sst, is_wal
from cluster_core.storage.rocks_open import open_read_only
from cluster_core.storage.rocks_options import (
    FAMILY_NAMES,
    WRITE_BUFFER_BYTES_MAX,
    database_options,
)
from cluster_core.storage.sidecar import MANIFEST_COPY, read_sidecar
from cluster_core.storage.volume import store_files
from cluster_core.storage.watermark import WRITES_KEY

__all__ = ["KEYS_END", "Gap", "copy_readable"]

_KEY_BYTES: Final = 96
"""The end of a gap is searched among key prefixes of this length."""
KEYS_END: Final = b"\xff" * _KEY_BYTES
_BATCH_BYTES: Final = 4 << 20


class Gap(NamedTuple):
    """Keys of ``family`` in ``[begin, end)`` may be missing from the copy, or outdated."""

    family: int
    begin: bytes
    end: bytes


def copy_readable(
    folder: Path, scratch: Path, target: Engine, progress: Callable[[int], None]
) -> list[Gap]:
    """Copy the store in ``folder`` into ``target``. ``progress`` receives the bytes of each batch.

    ``scratch`` is created and deleted. Raises StorageFailed if nothing can be read.
    """
    scratch.mkdir()
    try:
        gaps = _make_openable(folder, scratch)
        with open_read_only(str(scratch)) as db:
            present = Rdict.list_cf(str(scratch))
            for family, name in FAMILY_NAMES.items():
                if name in present:
                    pairs = _readable_pairs(db.get_column_family(name), family, gaps)
                    _write_all(target, family, pairs, progress)
        return gaps
    finally:
        shutil.rmtree(scratch)


def _make_openable(folder: Path, scratch: Path) -> list[Gap]:
    """Fill ``scratch`` with a version of the store that opens. Returns the gaps that this costs."""
    for file in store_files(folder):
        if is_sst(file.name):
            try:
                os.link(file, scratch / file.name)
            except OSError:  # the file system has no hard links
                shutil.copyfile(file, scratch / file.name)
        elif not file.name.startswith(("LOG", "OPTIONS")):
            _copy_prefix(file, scratch / file.name)
    _restore_manifest(scratch)
    everything = [Gap(family, b"", KEYS_END) for family in FAMILY_NAMES]
    with suppress(StorageFailed), open_read_only(str(scratch)):
        return everything if _has_hole_in_log(scratch) else []
    try:
        Rdict.repair(str(scratch), database_options(WRITE_BUFFER_BYTES_MAX))
    except Exception as error:
        raise StorageFailed("nothing in this folder can be read", private=str(error)) from None
    return everything


def _copy_prefix(source: Path, target: Path) -> None:
    """Copy up to the first sector that the disk cannot read."""
    with source.open("rb", buffering=0) as reader, target.open("wb") as writer:
        while True:
            try:
                chunk = reader.read(1 << 16)
            except OSError:
                return
            if not chunk:
                return
            writer.write(chunk)


def _restore_manifest(scratch: Path) -> None:
    """Overwrite the start of the MANIFEST with its copy, and point CURRENT at it if necessary."""
    copy = read_sidecar(scratch / MANIFEST_COPY, ManifestCopy)
    if copy is None:
        return
    with suppress(OSError, ValueError):
        current = current_manifest(scratch)
        if current != copy.name and (scratch / current).is_file():
            return  # RocksDB started a new MANIFEST after the copy was made
    path = scratch / copy.name
    newer_edits = path.read_bytes()[len(copy.content) :] if path.exists() else b""
    path.write_bytes(copy.content + newer_edits)
    (scratch / "CURRENT").write_text(f"{copy.name}\n")


def _has_hole_in_log(scratch: Path) -> bool:
    """True if a log other than the newest is bad: later writes may be present without its own."""
    inventory = Inventory(str(scratch))
    newest = max(filter(is_wal, [*inventory.files, *os.listdir(scratch)]), default="")
    try:
        for name in filter(is_wal, inventory.files):
            if name != newest:
                sum(inventory.verify(name))
    except StorageFailed, OSError:
        return True
    return False


def _readable_pairs(source: Rdict, family: int, gaps: list[Gap]) -> Iterator[tuple[bytes, bytes]]:
    """Yield all pairs in order, and append a gap to ``gaps`` for each unreadable range."""
    options = ReadOptions()
    options.set_total_order_seek(True)

    def is_readable(key: bytes) -> bool:
        probe = source.iter(options)
        probe.seek(key)
        return _is_sound(probe.status)

    begin = b""
    while begin < KEYS_END:
        cursor = source.iter(options)
        cursor.seek(begin)
        while (key := cursor.key()) is not None:
            yield key, cursor.value()
            begin = key + b"\0"
            cursor.next()
        if _is_sound(cursor.status):
            return
        gaps.append(Gap(family, begin, _next_readable(begin, is_readable)))
        begin = gaps[-1].end


def _is_sound(status: Callable[[], None]) -> bool:
    try:
        status()
    except Exception:
        return False
    return True


def _next_readable(key: bytes, is_readable: Callable[[bytes], bool]) -> bytes:
    """The first key above ``key`` at which a seek succeeds: a galloping search, then bisection."""

    def key_of(number: int) -> bytes:
        return number.to_bytes(_KEY_BYTES, "big").rstrip(b"\0")

    last = int.from_bytes(KEYS_END, "big")
    bad, step = int.from_bytes(key[:_KEY_BYTES].ljust(_KEY_BYTES, b"\0"), "big"), 1
    while bad + step < last and not is_readable(key_of(bad + step)):
        bad, step = bad + step, 2 * step
    good = min(bad + step, last)
    while good - bad > 1:
        middle = (bad + good) // 2
        bad, good = (bad, middle) if is_readable(key_of(middle)) else (middle, good)
    return key_of(good)


def _write_all(
    target: Engine,
    family: int,
    pairs: Iterator[tuple[bytes, bytes]],
    progress: Callable[[int], None],
) -> None:
    batch, size = target.batch(), 0
    for key, value in pairs:
        if (family, key) != (RAFT, WRITES_KEY):
            batch.put(family, key, value)
            size += len(key) + len(value)
        if size >= _BATCH_BYTES:
            target.write(batch)
            progress(size)
            batch, size = target.batch(), 0
    target.write(batch)
    progress(size)
