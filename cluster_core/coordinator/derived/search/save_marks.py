"""Save marks: tell a saved search index that is newer than its store from one that belongs to it.

A copy of a data folder that is not atomic may pair a later saved index with an earlier store. That
store's clock and logs soon overtake the index, so neither can prove it. Instead, the store records
the watermark of each index before its copy is written, and a copy above its mark is not loaded.
"""

from cluster_core.common.ports import RAFT, Engine
from cluster_core.common.types import Timestamp
from cluster_core.storage import keys

__all__ = ["SaveMarks"]


class SaveMarks:
    """The marks of one database in this server's store. They are not replicated."""

    def __init__(self, engine: Engine, database: int) -> None:
        self._engine = engine
        self._prefix = keys.NODE_SCOPE + b"search-saved/%d/" % database

    def _key(self, index: int) -> bytes:
        return self._prefix + b"%d" % index

    def of(self, index: int) -> Timestamp:
        return int.from_bytes(self._engine.get(RAFT, self._key(index)) or b"")

    async def record(self, index: int, watermark: Timestamp) -> bool:
        """Raise a mark durably. Return False if the disk is full. Raises a KotobaError."""
        if not self._engine.has_room():
            return False
        batch = self._engine.batch()
        batch.put(RAFT, self._key(index), max(watermark, self.of(index)).to_bytes(8))
        self._engine.write(batch)
        await self._engine.sync()
        return True

    def forget(self, index: int) -> None:
        if self.of(index) and self._engine.has_room():
            batch = self._engine.batch()
            batch.delete(RAFT, self._key(index))
            self._engine.write(batch)
