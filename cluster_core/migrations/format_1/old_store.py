"""Read-only access to a format-1 store, which changes none of its files."""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import mkdtemp
from typing import Final

from rocksdict import AccessType, DBRecoveryMode, Options, Rdict, ReadOptions

from cluster_core.common.ports import DATA, RAFT
from cluster_core.common.resources import descriptors
from cluster_core.errors import StorageFailed
from cluster_core.storage import keys
from cluster_core.storage.log_records import prefix_checksums, suspect_headers

__all__ = [
    "IDENTITY",
    "STORE_FILES",
    "VIEW_PREFIX",
    "OldStore",
    "Pair",
    "check_log_headers",
    "damaged",
    "rocksdb_errors",
]

Pair = tuple[bytes, bytes]

IDENTITY: Final = keys.NODE_SCOPE + b"identity"
VIEW_PREFIX: Final = "migration-view-"
STORE_FILES: Final = re.compile(r"\d+\.(sst|log)|MANIFEST-\d+")
_FAMILIES: Final = {RAFT: "raft", DATA: "data"}


def damaged(what: object) -> StorageFailed:
    return StorageFailed(f"the store is damaged ({what}); restore the folder from a copy")


@contextmanager
def rocksdb_errors() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # rocksdict raises bare exceptions
        if "Corruption" in str(error) or "No such file" in str(error):
            raise damaged(error) from None
        raise StorageFailed(f"the store cannot be read ({error})") from None


def check_log_headers(wal: Path) -> None:
    """Find the damage that RocksDB misses in the record headers of a write-ahead log.

    It takes a wrong length in the last block for a torn write, and drops the records that follow.
    On the type of a recycled log, which format 1 never wrote, it loops forever."""
    for header in suspect_headers(wal):
        if header.is_foreign or header.checksum in prefix_checksums(header.cut_content or b""):
            raise damaged(f"{wal.name} has a bad record header")


class OldStore:
    """A store opened read-only. Damage is an error, except for a torn tail of the log."""

    def __init__(self, view: Path) -> None:
        for wal in view.glob("*.log"):
            check_log_headers(wal)
        options = Options(raw_mode=True)
        options.set_wal_recovery_mode(DBRecoveryMode.tolerate_corrupted_tail_records())
        options.set_max_open_files(descriptors.for_tables() // 2)
        families = {name: Options(raw_mode=True) for name in _FAMILIES.values()}
        with rocksdb_errors():
            db = Rdict(str(view), options, families, AccessType.read_only(False))
            self._families = {one: db.get_column_family(name) for one, name in _FAMILIES.items()}

    @classmethod
    @contextmanager
    def opened(cls, folder: Path) -> Iterator[OldStore]:
        """Open through a folder of links: even a read-only rocksdict rewrites its settings file."""
        view = Path(mkdtemp(prefix=VIEW_PREFIX, dir=folder))
        try:
            for path in folder.iterdir():
                if path.name == "CURRENT" or STORE_FILES.fullmatch(path.name):
                    (view / path.name).symlink_to(Path("..", path.name))
            store = cls(view)
            try:
                yield store
            finally:
                store._families.clear()
        finally:
            shutil.rmtree(view, ignore_errors=True)

    def get(self, family: int, key: bytes) -> bytes | None:
        with rocksdb_errors():
            value: bytes | None = self._families[family].get(key)
        return value

    def scan(self, family: int, begin: bytes, end: bytes) -> Iterator[Pair]:
        options = ReadOptions()
        options.set_total_order_seek(True)
        options.set_iterate_upper_bound(end)
        with rocksdb_errors():
            cursor = self._families[family].iter(options)
            cursor.seek(begin)
            while (key := cursor.key()) is not None:
                yield key, cursor.value()
                cursor.next()
            cursor.status()  # a damaged block looks like the end
