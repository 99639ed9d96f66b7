"""Step cache: per-partition state that a leader keeps between ingest steps, only to save work."""

import asyncio

from cluster_core.common.types import GroupId
from cluster_core.jobs.ingest.partitions import TIMEOUT_S

__all__ = ["StepCache"]


class StepCache[T]:
    """A cache whose entries expire, since they hold memory and the next step may never come."""

    def __init__(self, lifetime_s: float = TIMEOUT_S) -> None:
        self._lifetime_s = lifetime_s
        self._kept: dict[GroupId, tuple[T, asyncio.TimerHandle]] = {}

    def keep(self, group: GroupId, what: T) -> None:
        self.take(group)
        expiry = asyncio.get_running_loop().call_later(self._lifetime_s, self.take, group)
        self._kept[group] = what, expiry

    def take(self, group: GroupId) -> T | None:
        if group not in self._kept:
            return None
        what, forgetting = self._kept.pop(group)
        forgetting.cancel()
        return what
