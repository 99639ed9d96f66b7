"""The local store: a server's storage engine, and the volume from which it is opened."""

from collections.abc import Callable
from pathlib import Path

from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import (
    Engine,
    Volume,
)
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.deadlines import now
from cluster_core.server.reopen_backoff import ReopenBackoff
from cluster_core.storage import MemoryDisk, MemoryEngine
from cluster_core.storage.scrub import Scrub
from cluster_core.storage.volume import FolderVolume

__all__ = ["LocalStore"]


class LocalStore:
    """Opens and closes the engine, any number of times.

    The engine comes from the first that is given of ``open_engine``, ``volume`` and ``data_dir``.
    With none of them, the data is kept in memory.
    """

    def __init__(
        self,
        config: ClusterConfig,
        memory: MemoryBudget,
        *,
        open_engine: Callable[[], Engine] | None,
        volume: Volume | None,
        data_dir: Path | None,
    ) -> None:
        if volume is None and open_engine is None and data_dir is not None:
            volume = _folder_volume(data_dir, config, memory)
        self.volume = volume
        self._open_engine = open_engine or (_in_memory() if volume is None else volume.open)
        self.engine: Engine | None = None
        self._backoff = ReopenBackoff()

    def open_engine(self) -> Engine:
        self.engine = self._open_engine()
        self._backoff.note_opened(self.engine, now())
        return self.engine

    def note_full(self) -> None:
        """Record that a full disk has stopped the engine."""
        self._backoff.note_full(now())

    def close_engine(self) -> None:
        engine, self.engine = self.engine, None
        if engine is not None:
            engine.close()

    def close(self) -> None:
        self.close_engine()
        if self.volume is not None:
            self.volume.close()

    def lacks_room(self) -> bool:
        """Return whether the disk is known to be too full to open the engine again.

        Half of the reserve, held or free, is enough to start with, unless that keeps failing.
        """
        if (engine := self.engine) is None:
            return False
        must_wait = self._backoff.must_wait(engine, now())
        return must_wait or 2 * engine.room_bytes() < max(1, engine.reserve_bytes)

    def mark_damaged(self, cause: str) -> None:
        """Record damage. The engine knows nothing of damage that Raft exposes."""
        if self.volume is not None:
            self.volume.mark_damaged(cause)

    @property
    def scrubbed_bytes(self) -> int:
        return 0 if self.volume is None else self.volume.scrubbed_bytes


def _folder_volume(data_dir: Path, config: ClusterConfig, memory: MemoryBudget) -> Volume:
    scrub = Scrub(
        config.storage.scrub_bytes_per_s, config.replication.consistency_check_interval_ms / 1000
    )
    return FolderVolume(
        data_dir, reserve_bytes=config.storage.reserve_bytes, scrub=scrub, memory=memory
    )


def _in_memory() -> Callable[[], Engine]:
    disk = MemoryDisk()
    return lambda: MemoryEngine(disk)
