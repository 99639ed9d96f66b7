"""The simulated data folder, and two kinds of disk corruption.

- A *lost log* rolls the disk back to an earlier state. It is detected when the store is opened, as
  the sync watermark does for real files.
- A *bad block* makes a range of keys unreadable. It is detected by the first read that touches the
  range, or later by the scrub.

Detection in real files is tested in ``tests/cluster_core/storage/test_damage.py``.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import NamedTuple

from cluster_core.errors import StorageDamaged
from cluster_core.storage.memory import MemoryDisk, MemoryEngine, _Families
from tests.simulation.harness.loop import Process

__all__ = ["BadBlock", "SimVolume"]


class BadBlock(NamedTuple):
    family: int
    begin: bytes
    end: bytes
    scrubbed_at: float = float("inf")
    """The virtual time at which the scrub reaches it."""


class SimVolume:
    """A :class:`~cluster_core.common.ports.Volume` on one simulated disk."""

    location = "data"
    scrubbed_bytes = 0

    def __init__(self, disk: MemoryDisk) -> None:
        self.disk = disk
        self.engine: MemoryEngine | None = None
        self.has_quarantine = False
        self.quarantines = 0
        self.before_quarantine: Callable[[], None] = lambda: None
        self.bad_block: BadBlock | None = None
        self.found: str | None = None
        """Damage that is detected whenever the store is opened."""
        self._identity: Mapping[bytes, bytes] = {}

    @property
    def is_damaged(self) -> bool:
        return self.bad_block is not None or self.found is not None

    def checkpoint(self) -> _Families:
        """A copy of what is on the disk now."""
        return _Families(self.disk.families)

    def roll_back(self, checkpoint: _Families, *, detected: bool = True) -> None:
        """Lose all writes since ``checkpoint``. An old copy of a whole folder is not detected."""
        assert self.disk.owner is None
        self.disk.families = _Families(checkpoint)
        self.found = "the write-ahead log lacks synced batches" if detected else None

    def damage(self, block: BadBlock) -> None:
        self.bad_block = block
        if self.disk.owner is not None:
            self._expose(self.disk.owner)

    def _expose(self, engine: MemoryEngine) -> None:
        """Healthy engines keep their class, and with it their speed."""
        engine.__class__, engine.volume = _EngineWithBadBlock, self

    # The port.

    def open(self) -> MemoryEngine:
        if self.found is not None:
            raise StorageDamaged(self.found)
        self.engine = MemoryEngine(self.disk)
        if self.bad_block is not None:
            self._expose(self.engine)
        return self.engine

    def mark_damaged(self, cause: str) -> None:
        self.found = cause

    def save_identity(self, records: Mapping[bytes, bytes]) -> None:
        self._identity = dict(records)

    def load_identity(self) -> Mapping[bytes, bytes]:
        return self._identity

    def quarantine(self) -> None:
        assert self.disk.owner is None
        self.before_quarantine()
        self.disk.families = _Families()
        self.bad_block = self.found = None
        self.has_quarantine = True
        self.quarantines += 1

    def drop_quarantine(self) -> None:
        self.has_quarantine = False

    def close(self) -> None:
        pass


class _EngineWithBadBlock(MemoryEngine):
    volume: SimVolume

    def get(self, family, key):
        self._touch(family, key, key + b"\0")
        return super().get(family, key)

    def first(self, family, begin, end):
        self._touch(family, begin, end)
        return super().first(family, begin, end)

    def scan(self, family, begin, end, *, reverse=False):
        self._touch(family, begin, end)
        return super().scan(family, begin, end, reverse=reverse)

    def tidy(self):
        if asyncio.get_running_loop().time() >= self.volume.bad_block.scrubbed_at:
            self._find("the scrub found a bad block")

    def _check_writable(self):
        if self.is_open and self.volume.found is not None:
            raise StorageDamaged(self.volume.found)
        super()._check_writable()

    def _touch(self, family, begin, end):
        block = self.volume.bad_block
        is_server = self.is_open and Process.current() is not None  # invariants see everything
        if is_server and family == block.family and begin < block.end and block.begin < end:
            raise self._find("a read failed: bad block")

    def _find(self, cause):
        self._state = "failed"
        self.volume.found = self.volume.found or cause
        return StorageDamaged(cause)
