"""Sync watermark: tells a torn, unsynced tail of the write-ahead log from lost synced writes.

RocksDB cannot tell them apart: a truncated log looks like a shorter one. So every batch stores its
serial number under ``WRITES_KEY``, and after every sync, before anything is acknowledged, the
number of the last synced batch is written to a separate file. A store that opens with a lower
number than that file has lost acknowledged writes.

The file is written without a sync of its own, which would double the latency of a write. It is
exact after a crash of the process. After a power failure it may lag by up to
``scrub.RECORD_EVERY_S``, but it is never ahead, so it raises no false alarm.
"""

import os
import weakref
from contextlib import suppress
from pathlib import Path
from typing import Final

from rocksdict import Rdict

from cluster_core.errors import StorageDamaged, StorageFailed
from cluster_core.storage import keys
from cluster_core.storage.rocks_errors import damage_of
from cluster_core.storage.sidecar import WATERMARK, encode_sidecar, read_sidecar, write_sidecar

__all__ = ["WRITES_KEY", "Watermark", "read_write_count"]

WRITES_KEY: Final = keys.NODE_SCOPE + b"writes"
"""Key in the Raft family: the number of batches ever written to this store."""


def read_write_count(raft: Rdict) -> int:
    """The number of the last batch that the store contains. ``raft`` is its Raft family."""
    try:
        value: bytes | None = raft.get(WRITES_KEY)
    except Exception as error:
        folder = raft.path()
        del raft  # the traceback must not keep the store open
        if (damage := damage_of(str(error), folder, reading=True)) is not None:
            raise StorageDamaged(damage, private=folder) from error
        raise StorageFailed("a read failed", private=f"{folder}: {error}") from error
    return int.from_bytes(value or b"", "big")


class Watermark:
    """The watermark file of one data folder."""

    def __init__(self, folder: str) -> None:
        self._path = Path(folder, WATERMARK)
        stored = read_sidecar(self._path, bytes)
        self.synced = None if stored is None else int.from_bytes(stored, "big")
        """The number of the last synced batch; None if the folder has no readable watermark."""
        self._descriptor: int | None = None

    def start(self, writes: int) -> None:
        """Record that the store has opened with ``writes`` durable batches."""
        if self.synced is None and not write_sidecar(self._path, _fixed_width(writes)):
            return
        with suppress(OSError):
            self._descriptor = os.open(self._path, os.O_WRONLY)
            self._close = weakref.finalize(self, os.close, self._descriptor)
        self.advance(writes)

    def advance(self, writes: int) -> None:
        """Record that the first ``writes`` batches are synced. One small ``pwrite``."""
        if self._descriptor is not None and writes > (self.synced or 0):
            self.synced = writes
            with suppress(OSError):  # a stale watermark is safe
                os.pwrite(self._descriptor, encode_sidecar(_fixed_width(writes)), 0)

    def close(self) -> None:
        if self._descriptor is not None:
            self._descriptor = None
            self._close()


def _fixed_width(writes: int) -> bytes:
    """The file keeps its length, so that it is overwritten in place within one sector."""
    return writes.to_bytes(8, "big")
