"""Write batching for ingest: a partition's leader combines incoming keys into large log entries.

A segment has a few hundred keys per partition, and a log entry's overhead costs as much as those.
Longer runs also need less memory to merge (``external_sort.py``). Keys therefore wait while
segments keep arriving. A sender with twice ``PAGES_GATHERED`` in flight waits only for its last.

Two brief buffers save the overhead of tiny runs: a server splits several segments of a backup by
partition together, and a leader logs the unique keys from several partitions together.

Buffered keys are not durable. A sender gets its response when the entry with its keys is applied.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from cluster_core.common.scheduling.shielding import shielded
from cluster_core.common.types import GroupId
from cluster_core.replication.waiters import ignore_outcome

__all__ = ["BRIEF_LINGER_S", "PAGES_GATHERED", "KeyBuffer"]

PAGES_GATHERED: Final = 32

ENTRY_BYTES: Final = 768 << 10
"""The size of a log entry, exceeded by at most one run: 5 ms to sort and compress."""

LINGER_S: Final = 0.25
"""An entry is proposed once nothing has been added for this long."""
BRIEF_LINGER_S: Final = 0.05

ENTRIES_MAX: Final = 8
"""The most entries in flight from this server."""


@dataclass(slots=True)
class _Entry[Run, Result]:
    applied: asyncio.Task[Result] = field(init=False)
    runs: list[Run] = field(default_factory=list)
    size: int = 0
    pages: int = 0
    added_at: float = 0.0
    due: asyncio.Event = field(default_factory=asyncio.Event)


class KeyBuffer[Run, Result]:
    """Buffers runs by group and mode turn.

    ``load`` merges runs, proposes them if the group is still in that turn, and returns once
    applied. All senders of those runs get its result.
    """

    def __init__(
        self,
        load: Callable[[GroupId, int, list[Run]], Awaitable[Result]],
        size_of: Callable[[Run], int],
        bytes_max: int = ENTRY_BYTES,
        linger_s: float = LINGER_S,
    ) -> None:
        self._size_of = size_of
        self._bytes_max = bytes_max
        self._linger_s = linger_s
        self._load = load
        self._open: dict[tuple[GroupId, int], _Entry[Run, Result]] = {}
        """Entries that still accept runs. None of them has been proposed."""
        self._under_way = asyncio.Semaphore(ENTRIES_MAX)

    def add(
        self, group: GroupId, turn: int, run: Run, *, lingers: bool, pages: int = 1
    ) -> Awaitable[Result]:
        """Buffer a run that counts as ``pages`` segments. The result completes when it is applied.

        ``lingers``: wait for more.
        """
        entry = self._open.get((group, turn))
        if entry is None or entry.size >= self._bytes_max:
            entry = self._open[group, turn] = _Entry()
            entry.applied = asyncio.create_task(self._propose(group, turn, entry))
            ignore_outcome(entry.applied)  # every waiter may give up
        entry.runs.append(run)
        entry.size += self._size_of(run)
        entry.pages += pages
        entry.added_at = asyncio.get_running_loop().time()
        if not lingers or entry.pages >= PAGES_GATHERED or entry.size >= self._bytes_max:
            entry.due.set()
        return shielded(entry.applied)

    async def _propose(self, group: GroupId, turn: int, entry: _Entry[Run, Result]) -> Result:
        seen = 0
        while seen < len(entry.runs) and not entry.due.is_set():
            seen = len(entry.runs)
            with suppress(TimeoutError):
                async with asyncio.timeout_at(entry.added_at + self._linger_s):
                    await entry.due.wait()
        async with self._under_way:
            if self._open.get((group, turn)) is entry:
                del self._open[group, turn]
            return await self._load(group, turn, entry.runs)
