"""Opens a RocksDB store, and refuses one that has lost or altered synced data.

RocksDB's default recovery stops at the first bad record of the write-ahead log, deletes the log and
reports success. Here the files are checked against the inventory first, and a bad record is
accepted as a torn write only if it lies beyond the sync watermark. A refusal destroys nothing that
``salvage.py`` could read.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from rocksdict import AccessType, Cache, DBRecoveryMode, Rdict

from cluster_core.common.ports import RAFT
from cluster_core.errors import FolderInUse, KotobaError, StorageDamaged, StorageFailed, StorageFull
from cluster_core.storage.inventory import Inventory, is_sst, is_wal, needs_file
from cluster_core.storage.log_records import invalidate_foreign_records
from cluster_core.storage.rocks_errors import damage_of, is_out_of_space
from cluster_core.storage.rocks_options import (
    FAMILY_NAMES,
    FAMILY_OPTIONS,
    WRITE_BUFFER_BYTES_MAX,
    database_options,
)
from cluster_core.storage.sidecar import DAMAGE, read_sidecar, write_sidecar
from cluster_core.storage.watermark import read_write_count

__all__ = ["mark_damaged", "open_read_only", "open_verified"]

_SST_BYTES_MAX: Final = 256 << 20
"""SST bytes that are verified before the store opens. The scrubber verifies the rest."""
_READ_ONLY_CACHE_BYTES: Final = 8 << 20


def mark_damaged(folder: str, damage: str) -> None:
    """Record damage that was found in an open store, so that it does not open again."""
    write_sidecar(Path(folder, DAMAGE), damage)


def open_verified(
    folder: str,
    inventory: Inventory,
    synced: int | None,
    block_cache_bytes: int,
    write_buffer_bytes: int,
) -> Rdict:
    """Open or create the store. ``synced`` is its watermark, if it has one.

    Raises StorageDamaged, StorageFull or StorageFailed.
    """
    if (damage := read_sidecar(Path(folder, DAMAGE), str)) is not None:
        raise StorageDamaged(damage, private=folder)
    _verify_files(folder, inventory)
    logs = sorted(filter(is_wal, os.listdir(folder)))
    mode = DBRecoveryMode.tolerate_corrupted_tail_records()
    if len(logs) > 1 and synced is not None:
        # That mode would skip the torn end of one log and replay the next, leaving a hole.
        with open_read_only(folder) as readable:
            _require_synced_writes(readable, synced, logs)
        mode = DBRecoveryMode.point_in_time()
    try:
        db = _open(folder, mode, block_cache_bytes, write_buffer_bytes)
    except StorageDamaged as error:
        with open_read_only(folder) as readable:  # raises unless the damage is in the log
            if synced is None:
                damage = f"the write-ahead log ({', '.join(logs)}) has a bad record: {error.detail}"
                raise StorageDamaged(damage, private=folder) from error
            _require_synced_writes(readable, synced, logs)
        db = _open(folder, DBRecoveryMode.point_in_time(), block_cache_bytes, write_buffer_bytes)
    try:
        _require_synced_writes(db, synced or 0, logs)
    except StorageFailed:
        with suppress(Exception):
            db.close()
        raise
    return db


@contextmanager
def open_read_only(folder: str) -> Iterator[Rdict]:
    """The store as of the first bad record of its log. Changes no data. Raises StorageFailed."""
    mode = DBRecoveryMode.point_in_time()
    db = _open(folder, mode, _READ_ONLY_CACHE_BYTES, WRITE_BUFFER_BYTES_MAX, read_only=True)
    try:
        yield db
    finally:
        with suppress(Exception):  # rocksdict tries to flush
            db.close()


def _verify_files(folder: str, inventory: Inventory) -> None:
    budget, missing = _SST_BYTES_MAX, []
    for name, prefix in sorted(inventory.files.items(), reverse=True):
        if is_sst(name):
            budget -= prefix.length
            if budget < 0:
                continue
        try:
            sum(inventory.verify(name))
        except FileNotFoundError:
            missing.append(name)
        except OSError as error:
            why = f"{folder}/{name}: {error.strerror}"
            raise StorageFailed("the store cannot be opened", private=why) from error
    if missing:
        # RocksDB may have deleted them after the last refresh; only its MANIFEST can tell.
        with open_read_only(folder) as db:
            for name in missing:
                inventory.require_obsolete(name, lambda one: needs_file(db, one))


def _require_synced_writes(db: Rdict, synced: int, logs: list[str]) -> None:
    lost = synced - read_write_count(db.get_column_family(FAMILY_NAMES[RAFT]))
    if lost > 0:
        where = f" ({', '.join(logs)})" if logs else ""
        raise StorageDamaged(
            f"the write-ahead log{where} is corrupt or truncated, and lacks the last {lost:,} "
            "synced batches",
            private=db.path(),
        )


def _open(
    folder: str,
    mode: DBRecoveryMode,
    block_cache_bytes: int,
    write_buffer_bytes: int,
    *,
    read_only: bool = False,
) -> Rdict:
    cache = Cache(block_cache_bytes)
    families = {
        FAMILY_NAMES[family]: options_of(cache, write_buffer_bytes)
        for family, options_of in FAMILY_OPTIONS.items()
    }
    try:
        paths = list(Path(folder).iterdir())
        options = database_options(write_buffer_bytes, len(paths))
        options.set_wal_recovery_mode(mode)
        for path in paths:
            if is_wal(path.name) or path.name.startswith("MANIFEST-"):
                invalidate_foreign_records(path)
        if not read_only:
            return Rdict(folder, options, families)
        options.create_if_missing(False)
        present = {name: families[name] for name in Rdict.list_cf(folder) if name in families}
        return Rdict(folder, options, present, AccessType.read_only(False))
    except Exception as error:
        raise _open_failure(str(error), folder) from error


def _open_failure(text: str, folder: str) -> KotobaError:
    if "lock" in text.lower() and "LOCK" in text:
        return FolderInUse("another process uses the data folder", private=folder)
    if is_out_of_space(text):
        return StorageFull(
            "no space is left on the disk of this server to open the store", private=folder
        )
    if (damage := damage_of(text, folder, reading=True)) is not None:
        return StorageDamaged(damage, private=folder)
    return StorageFailed("the store cannot be opened", private=f"{folder}: {text}")
