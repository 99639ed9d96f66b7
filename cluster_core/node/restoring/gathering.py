"""A leader gathers the keys that come for a partition, and sorts them, before its log gets them.

A page has a few hundred keys for each partition. An entry of a log costs as much as a hundred keys
do, and a store takes keys in half the time that lie close together. So a node has only a few
entries under way, and what comes meanwhile waits together. Nobody waits for a timer: a node that is
not busy proposes at once, and the busier it is, the larger and cheaper its entries become.

Nothing is promised of what waits here. Whoever brought keys is answered by the entry that has them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final

from cluster_core.replication.waiters import unheeded
from cluster_core.types import GroupId

__all__ = ["Gathering"]

ENTRY_BYTES: Final = 256 << 10
"""Keys and values in one entry of a log, and one more piece: some milliseconds to apply."""

ENTRIES_MAX: Final = 8
"""Under way from this node. With fewer there are more syncs; with more, less is gathered."""


@dataclass(slots=True)
class _Entry:
    applied: asyncio.Task[None] = field(init=False)
    pairs: dict[bytes, bytes] = field(default_factory=dict)
    size: int = 0


class Gathering:
    """See the module. ``load`` proposes keys and values in turn to a group, if its mode is of that
    turn, and returns when they are applied."""

    def __init__(self, load: Callable[[GroupId, int, list[bytes]], Awaitable[None]]) -> None:
        self._load = load
        self._open: dict[tuple[GroupId, int], _Entry] = {}
        """Those that take more: none that was proposed."""
        self._under_way = asyncio.Semaphore(ENTRIES_MAX)

    async def add(self, group: GroupId, turn: int, puts: list[bytes]) -> None:
        """As ``load``."""
        entry = self._open.get((group, turn))
        if entry is None or entry.size >= ENTRY_BYTES:
            entry = self._open[group, turn] = _Entry()
            entry.applied = asyncio.create_task(self._propose(group, turn, entry))
            unheeded(entry.applied)  # all who wait for it may give up
        entry.pairs.update(zip(puts[::2], puts[1::2], strict=True))
        entry.size += sum(map(len, puts))
        await asyncio.shield(entry.applied)

    async def _propose(self, group: GroupId, turn: int, entry: _Entry) -> None:
        async with self._under_way:
            if self._open.get((group, turn)) is entry:
                del self._open[group, turn]
            ordered = sorted(entry.pairs)
            puts = ordered * 2
            puts[::2], puts[1::2] = ordered, map(entry.pairs.__getitem__, ordered)
            await self._load(group, turn, puts)
