"""Reopening backoff for a store that fills its disk again whenever it is opened.

A pending compaction that does not fit fails, and frees its output, so the disk seems to have room.
Every opening starts it again, and adds a file to level 0. With about twenty of those, opening
blocks the process until a compaction succeeds. So after a few relapses the server waits for more
room, and meanwhile reports its full disk.
"""

from math import inf
from typing import Final

from cluster_core.common.ports import Engine

__all__ = ["ReopenBackoff"]

RELAPSE_S: Final = 30.0
"""A failure so soon after an opening is a relapse. This is also the first wait, which doubles."""
PROMPT_RELAPSES_MAX: Final = 2


class ReopenBackoff:
    def __init__(self) -> None:
        self._relapses = 0
        self._opened_at = self._due_at = -inf
        self._least_room_bytes = inf

    def note_opened(self, engine: Engine, now: float) -> None:
        self._opened_at, self._least_room_bytes = now, engine.room_bytes()

    def note_full(self, now: float) -> None:
        self._relapses = self._relapses + 1 if now < self._opened_at + RELAPSE_S else 0
        excess = self._relapses - PROMPT_RELAPSES_MAX
        self._due_at = now + RELAPSE_S * 2 ** (excess - 1) if excess > 0 else now

    def must_wait(self, engine: Engine, now: float) -> bool:
        """Return False once the wait is over, space was freed, or any compaction would fit."""
        room_bytes = engine.room_bytes()
        self._least_room_bytes = min(self._least_room_bytes, room_bytes)
        has_grown = room_bytes > self._least_room_bytes + engine.reserve_bytes // 2
        return now < self._due_at and not has_grown and room_bytes < engine.disk_bytes()
