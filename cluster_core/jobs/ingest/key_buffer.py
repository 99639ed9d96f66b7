"""A leader gathers the keys that come for a partition before its log gets them.

A page has a few hundred keys for each partition. An entry of a log costs as much as those do, and
the longer the runs are, the less must be held to merge them (``external_sort.py``). So the keys of a page
wait for those of the next ones, as long as pages keep coming. Who has twice ``PAGES_GATHERED``
under way is kept waiting only for his last ones.

Nothing is promised of what waits here. Whoever brought keys is answered by the entry that has them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from cluster_core.common.types import GroupId
from cluster_core.replication.waiters import unheeded

__all__ = ["PAGES_GATHERED", "KeyBuffer"]

PAGES_GATHERED: Final = 32

ENTRY_BYTES: Final = 768 << 10
"""Keys and values in one entry of a log, and one more piece: five milliseconds to sort and pack."""

LINGER_S: Final = 0.25
"""For so long nothing more has come, then an entry goes as it is."""

ENTRIES_MAX: Final = 8
"""Under way from this node."""


@dataclass(slots=True)
class _Entry:
    applied: asyncio.Task[None] = field(init=False)
    runs: list[bytes] = field(default_factory=list)
    size: int = 0
    added_at: float = 0.0
    due: asyncio.Event = field(default_factory=asyncio.Event)


class KeyBuffer:
    """See the module. ``load`` makes one of some encoded runs and proposes it to a group, if its
    mode is of that turn; it returns when that is applied."""

    def __init__(self, load: Callable[[GroupId, int, list[bytes]], Awaitable[None]]) -> None:
        self._load = load
        self._open: dict[tuple[GroupId, int], _Entry] = {}
        """Those that take more: none that was proposed."""
        self._under_way = asyncio.Semaphore(ENTRIES_MAX)

    def add(self, group: GroupId, turn: int, run: bytes, *, lingers: bool) -> Awaitable[None]:
        """As ``load``, of one. ``lingers``: more may come before this is done."""
        entry = self._open.get((group, turn))
        if entry is None or entry.size >= ENTRY_BYTES:
            entry = self._open[group, turn] = _Entry()
            entry.applied = asyncio.create_task(self._propose(group, turn, entry))
            unheeded(entry.applied)  # all who wait for it may give up
        entry.runs.append(run)
        entry.size += len(run)
        entry.added_at = asyncio.get_running_loop().time()
        if not lingers or len(entry.runs) >= PAGES_GATHERED or entry.size >= ENTRY_BYTES:
            entry.due.set()
        return asyncio.shield(entry.applied)

    async def _propose(self, group: GroupId, turn: int, entry: _Entry) -> None:
        seen = 0
        while seen < len(entry.runs) and not entry.due.is_set():
            seen = len(entry.runs)
            with suppress(TimeoutError):
                async with asyncio.timeout_at(entry.added_at + LINGER_S):
                    await entry.due.wait()
        async with self._under_way:
            if self._open.get((group, turn)) is entry:
                del self._open[group, turn]
            await self._load(group, turn, entry.runs)
