"""Storage volume: the data folder of a store, and the quarantine of a damaged one."""

import logging
import re
import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from secrets import token_hex
from threading import Thread
from typing import Final

from cluster_core.common.durable_files import sync_path
from cluster_core.common.ports import DATA, RAFT, Engine
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.errors import KotobaError, StorageDamaged, StorageFailed
from cluster_core.storage import keys, sidecar
from cluster_core.storage.folder_lock import FolderLock
from cluster_core.storage.leading import leading
from cluster_core.storage.rocks import RocksEngine
from cluster_core.storage.rocks_open import mark_damaged, open_read_only
from cluster_core.storage.rocks_options import FAMILY_NAMES
from cluster_core.storage.scrub import Scrub
from cluster_core.storage.sidecar import read_sidecar, write_sidecar

__all__ = ["QUARANTINE", "SALVAGE", "FolderVolume", "store_files"]

log = logging.getLogger("kotoba.storage")

QUARANTINE: Final = "quarantine"
"""The subfolder that holds a damaged store until it has been replaced."""
SALVAGE: Final = "salvage"
"""The subfolder in which ``kotoba-cluster recover`` builds a store from a damaged one."""
_PARTIAL: Final = "quarantine.partial"
"""Exists while files are being quarantined; an interrupted move is completed at the next open."""
_SUCCESSOR: Final = "successor"
"""A complete store that takes the place of the quarantined one."""
_INSTALLING: Final = "successor.installing"
_TRASH: Final = "trash-"

_ROCKSDB_FILE: Final = re.compile(
    r"\d+\.(sst|log|dbtmp)|CURRENT|IDENTITY|(MANIFEST|OPTIONS)-\d+|LOG(\.old\.\d+)?"
    r"|rocksdict-config\.json"
)
_SIDECARS: Final = (sidecar.WATERMARK, sidecar.INVENTORY, sidecar.MANIFEST_COPY, sidecar.DAMAGE)


def store_files(folder: Path) -> list[Path]:
    """The files in ``folder`` that belong to its store and to no later one."""
    return sorted(
        path
        for path in folder.iterdir()
        if path.name in _SIDECARS or _ROCKSDB_FILE.fullmatch(path.name)
    )


class FolderVolume:
    """A :class:`~cluster_core.common.ports.Volume` for a RocksDB store in ``folder``."""

    def __init__(
        self,
        folder: Path,
        *,
        reserve_bytes: int = 0,
        scrub: Scrub | None = None,
        memory: MemoryBudget | None = None,
    ) -> None:
        self.location = str(folder)
        self._folder = Path(folder)
        self._reserve_bytes = reserve_bytes
        self._scrub = scrub or Scrub()
        self._memory = memory or MemoryBudget()
        self._lock: FolderLock | None = None
        """Held while the folder has a damaged store that no engine has open."""

    @property
    def scrubbed_bytes(self) -> int:
        return self._scrub.verified_bytes

    def open(self) -> Engine:
        if any((self._folder / name).exists() for name in (_PARTIAL, _SUCCESSOR, _INSTALLING)):
            self._move_files()
        self.close()
        try:
            engine = RocksEngine(
                self._folder,
                block_cache_bytes=self._memory.block_cache_bytes,
                write_buffer_bytes_max=self._memory.write_buffer_bytes,
                reserve_bytes=self._reserve_bytes,
                scrub=self._scrub,
            )
        except StorageDamaged:
            self._lock = FolderLock(self._folder)
            raise
        with suppress(OSError):
            self._discard(self._folder / SALVAGE)  # it is outdated from now on
        self._empty_trash()
        return engine

    def close(self) -> None:
        lock, self._lock = self._lock, None
        if lock is not None:
            lock.release()

    def mark_damaged(self, cause: str) -> None:
        mark_damaged(self.location, cause)

    def save_identity(self, records: Mapping[bytes, bytes]) -> None:
        write_sidecar(self._folder / sidecar.IDENTITY_COPY, dict(records))

    def load_identity(self) -> Mapping[bytes, bytes]:
        copy = read_sidecar(self._folder / sidecar.IDENTITY_COPY, dict[bytes, bytes])
        if copy is not None:
            return copy
        # Older releases keep no copy, but that part of the store may still be readable.
        with suppress(KotobaError), open_read_only(self.location) as db:
            raft = db.get_column_family(FAMILY_NAMES[RAFT])
            return dict(zip(*leading(raft.items(False, keys.NODE_SCOPE), 1 << 30), strict=True))
        return {}

    @contextmanager
    def peek(self) -> Iterator[Callable[[bytes], bytes | None]]:
        """Yield a lookup in the data of the closed store. Raises StorageFailed or OSError.

        It opens a folder of links, because even a read-only rocksdict rewrites its settings file.
        """
        view = self._folder / f"{_TRASH}{token_hex(4)}"
        view.mkdir()
        try:
            for file in store_files(self._folder):
                if not file.name.startswith(("LOG", "rocksdict")):
                    (view / file.name).symlink_to(Path("..", file.name))
            with open_read_only(str(view)) as db:
                yield db.get_column_family(FAMILY_NAMES[DATA]).get
        finally:
            shutil.rmtree(view, ignore_errors=True)

    @property
    def has_quarantine(self) -> bool:
        return (self._folder / QUARANTINE).exists()

    def quarantine(self) -> None:
        self._move_files(start=True)
        files = store_files(self._folder / QUARANTINE)
        if shutil.disk_usage(self._folder).free < 2 * sum(file.stat().st_size for file in files):
            log.warning("the disk has no room for two stores, so the damaged one is deleted now")
            for file in files:
                file.unlink()

    def drop_quarantine(self) -> None:
        with suppress(OSError):
            self._discard(self._folder / QUARANTINE)
        self._empty_trash()

    def install_salvage(self) -> None:
        """Quarantine the damaged store and put the one in ``SALVAGE`` in its place, atomically."""
        (self._folder / SALVAGE).rename(self._folder / _SUCCESSOR)
        self._move_files()

    def _move_files(self, *, start: bool = False) -> None:
        """Carry out, or resume, a quarantine and then the installation of a successor."""
        self._lock = self._lock or FolderLock(self._folder)
        folder = self._folder
        partial, successor, installing = (
            folder / name for name in (_PARTIAL, _SUCCESSOR, _INSTALLING)
        )
        try:
            if start or partial.exists() or (successor.exists() and store_files(folder)):
                partial.mkdir(exist_ok=True)
                self._discard(folder / QUARANTINE)
                self._discard(folder / SALVAGE)
                _move_store(folder, partial)
                partial.rename(folder / QUARANTINE)
            if successor.exists():
                successor.rename(installing)
            if installing.exists():
                _move_store(installing, folder)
                self._discard(installing)
            sync_path(folder)
        except OSError as error:
            why = f"{folder}: {error.strerror}"
            raise StorageFailed("the damaged store cannot be moved aside", private=why) from error

    def _discard(self, subfolder: Path) -> None:
        if subfolder.exists():
            subfolder.rename(self._folder / f"{_TRASH}{token_hex(4)}")

    def _empty_trash(self) -> None:
        """Deleting large files takes seconds, so a thread does it."""
        for trash in self._folder.glob(f"{_TRASH}{'[0-9a-f]' * 8}"):
            Thread(target=shutil.rmtree, args=(trash, True), name="trash", daemon=True).start()


def _move_store(source: Path, target: Path) -> None:
    sync_path(source)  # the folder names that announce this move are durable before it begins
    sync_path(target)
    for file in store_files(source):
        file.rename(target / file.name)
    sync_path(target)
    sync_path(source)
