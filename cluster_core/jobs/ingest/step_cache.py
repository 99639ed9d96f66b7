"""What a leader keeps of a partition from one step to the next, only to spare itself work."""

from __future__ import annotations

import asyncio
from typing import Generic, TypeVar

from cluster_core.common.types import GroupId
from cluster_core.jobs.ingest.partitions import TIMEOUT_S

__all__ = ["StepCache"]

_T = TypeVar("_T")


class StepCache(Generic[_T]):
    """For a while: it holds memory, and the next step may never come."""

    def __init__(self) -> None:
        self._kept: dict[GroupId, tuple[_T, asyncio.TimerHandle]] = {}

    def keep(self, group: GroupId, what: _T) -> None:
        self.take(group)
        self._kept[group] = what, asyncio.get_running_loop().call_later(TIMEOUT_S, self.take, group)

    def take(self, group: GroupId) -> _T | None:
        if group not in self._kept:
            return None
        what, forgetting = self._kept.pop(group)
        forgetting.cancel()
        return what
