"""Storage layer: key-value engines, the key layout, MVCC reads and the record cache.

:class:`RocksEngine` is the production engine and :class:`MemoryEngine` the simulator's; both
implement one protocol. ``keys.py`` builds keys, ``mvcc.py`` reads versions, ``cache.py`` is the LRU
cache and ``sst.py`` writes and ingests SST files.
"""

from typing import TYPE_CHECKING

from cluster_core.storage.memory import MemoryDisk, MemoryEngine
from cluster_core.storage.mvcc import newest, read_at, scan_at, scan_newest, versions

if TYPE_CHECKING:
    from cluster_core.storage.rocks import RocksEngine
else:

    def __getattr__(name: str) -> object:
        """Import the engine on demand. It needs POSIX, and ``kotoba`` only needs the key layout."""
        if name != "RocksEngine":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from cluster_core.storage.rocks import RocksEngine

        return RocksEngine


__all__ = [
    "MemoryDisk",
    "MemoryEngine",
    "RocksEngine",
    "newest",
    "read_at",
    "scan_at",
    "scan_newest",
    "versions",
]
