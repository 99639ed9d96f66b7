"""Recognizes a format-1 folder, and replaces its store with a converted one.

The new store is built in the subfolder ``migration``; the old one is only read. Replacing the file
``CURRENT`` with a marker is the commit point. Before it, the old release can still use the folder
and an interrupted migration starts over. After it, the old release refuses the folder and an
interrupted migration only has files left to delete and move.
"""

import errno
import fcntl
import logging
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec
from rocksdict import Options, Rdict

from cluster_core.common.durable_files import sync_path, write_atomically
from cluster_core.common.ports import RAFT
from cluster_core.common.versioning.data_format import (
    FORMAT_AT_START,
    FORMAT_VERSION,
    declared_format,
    has_data,
)
from cluster_core.errors import FolderInUse, StorageFailed, StorageFull
from cluster_core.migrations.format_1.old_store import (
    IDENTITY,
    STORE_FILES,
    VIEW_PREFIX,
    OldStore,
    check_log_headers,
    rocksdb_errors,
)
from cluster_core.migrations.format_1.records import convert_store
from cluster_core.storage import RocksEngine

__all__ = ["migrate", "needs_migration"]

log = logging.getLogger("kotoba.migration")

_WORK: Final = "migration"
_SWITCHING: Final = b"migrating from format 1: start the newer version to finish\n"
"""The content of ``CURRENT`` from the commit point on. No RocksDB opens such a folder."""
_SIDE_FILES: Final = re.compile(r"OPTIONS-.*|LOG(\.old\.\d+)?|IDENTITY|\d+\.dbtmp")
_BUFFER_BYTES: Final = 16 << 20


def needs_migration(folder: Path) -> bool:
    """Return True if ``folder`` has a format-1 store, or one whose migration is unfinished.

    The contents decide, because ``FORMAT`` may have been copied from another folder. Changes no
    file. Raises StorageFailed if the store should be of format 1 and cannot be read.
    """
    if not has_data(folder) or (declared_format(folder) or 0) > FORMAT_VERSION:
        return False
    if _is_switching(folder):
        return True
    try:
        for manifest in folder.glob("MANIFEST-*"):
            check_log_headers(manifest)
        if _has_later_writes(folder):
            return False
        with OldStore.opened(folder) as old:
            identity = old.get(RAFT, IDENTITY)
        return identity is not None and msgspec.msgpack.decode(identity)[0] == 1
    except (StorageFailed, OSError) as error:
        if _looks_like_format_1(folder):
            raise _refusal(error, folder) from error
        return False  # the engine reports what is wrong with a store of a later format


def migrate(folder: Path) -> None:
    """Convert ``folder`` to the current format if it needs that, and return when it is durable.

    Raises StorageFailed if the store is damaged or in use, or the disk is full.
    """
    if not needs_migration(folder):
        if (folder / _WORK / "moving").is_dir():  # interrupted after its last rename
            shutil.rmtree(folder / _WORK, ignore_errors=True)
        return
    try:
        with _locked(folder):
            if needs_migration(folder) and not _is_switching(folder):  # again, under the lock
                _build(folder)
                # The commit point: from here on, the old release refuses the folder.
                write_atomically(folder / "CURRENT", _SWITCHING, draft=folder / _WORK / "CURRENT")
            if _is_switching(folder):
                _switch(folder)
    except (StorageFailed, StorageFull, OSError) as error:
        raise _refusal(error, folder) from error


def _refusal(error: Exception, folder: Path) -> StorageFailed:
    is_full = any(os.strerror(code) in str(error) for code in (errno.ENOSPC, errno.EDQUOT))
    if is_full or isinstance(error, StorageFull):
        why = "the disk is full; free about as much space as the folder takes, and start again"
    else:
        why = str(error)
    state = "is unfinished" if _is_switching(folder) else "failed, and left the old data unchanged"
    return StorageFailed(f"the migration from format 1 {state}: {why}", private=str(folder))


def _is_switching(folder: Path) -> bool:
    with suppress(OSError):
        return (folder / "CURRENT").read_bytes() == _SWITCHING
    return False


def _has_later_writes(folder: Path) -> bool:
    """Rule out format 1 without replaying a write-ahead log, which would slow down every restart.

    A release that took a format-1 store for its own added a column family, and wrote nothing."""
    with rocksdb_errors():
        families = Rdict.list_cf(str(folder), Options(raw_mode=True))
    return "gathered" in families and any(wal.stat().st_size for wal in folder.glob("*.log"))


def _looks_like_format_1(folder: Path) -> bool:
    """Recognize format 1 by its key prefix length, for a store that does not open."""
    with suppress(OSError):
        return b'{"Fixed":35}' in (folder / "rocksdict-config.json").read_bytes()
    return declared_format(folder) == 1


@contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Hold RocksDB's lock on the folder, which keeps out servers of every release."""
    with open(folder / "LOCK", "ab") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError, PermissionError:
            raise FolderInUse("another process uses the data folder") from None
        yield


def _build(folder: Path) -> None:
    """Write the new store to ``migration/built``, durably. A failure frees the space again."""
    work = folder / _WORK
    for leftover in (work, *folder.glob(f"{VIEW_PREFIX}*")):
        with suppress(FileNotFoundError):
            shutil.rmtree(leftover)
    log.warning("migrating the data folder %s from format 1 to %d", folder, FORMAT_AT_START)
    try:
        with ExitStack() as stack:
            old = stack.enter_context(OldStore.opened(folder))
            new, scratch = (
                stack.enter_context(closing(_new_engine(work / name)))
                for name in ("built", "scratch")
            )
            convert_store(old, new, scratch)
            new.flush()
        shutil.rmtree(work / "scratch")
        for path in (*(work / "built").iterdir(), work / "built", work, folder):
            sync_path(path)
    except BaseException:
        shutil.rmtree(work, ignore_errors=True)
        raise


def _new_engine(path: Path) -> RocksEngine:
    return RocksEngine(path, block_cache_bytes=_BUFFER_BYTES, write_buffer_bytes=_BUFFER_BYTES)


def _switch(folder: Path) -> None:
    """Replace the old files with the new ones. May be repeated from any point.

    Both stores use the same file names, so a rename of the subfolder records that the old files are
    gone. ``CURRENT`` moves last."""
    built, moving = folder / _WORK / "built", folder / _WORK / "moving"
    if built.exists():
        for path in list(folder.iterdir()):
            if STORE_FILES.fullmatch(path.name) or _SIDE_FILES.fullmatch(path.name):
                path.unlink()
        sync_path(folder)
        built.replace(moving)
        sync_path(moving.parent)
    for path in list(moving.iterdir()):
        if path.name not in ("CURRENT", "LOCK", "RESERVE"):
            path.replace(folder / path.name)
    sync_path(folder)
    (moving / "CURRENT").replace(folder / "CURRENT")
    sync_path(folder)
    shutil.rmtree(folder / _WORK, ignore_errors=True)
    log.warning("the data folder %s now has format %d", folder, FORMAT_AT_START)
