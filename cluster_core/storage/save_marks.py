"""Save marks: tell derived files that are newer than their store from those that belong to it.

A copy of a data folder that is not atomic may pair a later search index or column cache with an
earlier store. That store's clock and logs soon overtake the copy, so neither can prove it. Instead,
the store records the watermark of each copy before it is written. A copy above its mark, or without
one, is not loaded.
"""

from typing import Final

from cluster_core.common.ports import RAFT, Engine
from cluster_core.common.types import Timestamp
from cluster_core.errors import KotobaError
from cluster_core.storage import keys

__all__ = ["COLUMN_CACHE", "SaveMarks"]

COLUMN_CACHE: Final = -1
"""The column cache's number among the marks. That of a search index is its id."""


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
        """Raise a mark durably. Return False if the store cannot, so that no copy may be saved."""
        try:
            if not self._engine.has_room():
                return False
            batch = self._engine.batch()
            batch.put(RAFT, self._key(index), max(watermark, self.of(index)).to_bytes(8))
            self._engine.write(batch)
            await self._engine.sync()
        except KotobaError:  # the server learns of a failed store from its own next write
            return False
        return True

    def forget(self, index: int) -> None:
        if self.of(index) and self._engine.has_room():
            batch = self._engine.batch()
            batch.delete(RAFT, self._key(index))
            self._engine.write(batch)
