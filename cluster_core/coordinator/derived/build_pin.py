"""History pin of a build: keeps its snapshot readable if it outlasts the retention.

Such a build would otherwise fail and start again forever. Most builds end long before they need the
pin. It is never removed: the rest of its lease lets the new generation read the writes since.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Final

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import Timestamp
from cluster_core.errors import KotobaError

__all__ = ["BuildPin"]

LEASE_S: Final = 300
RENEW_S: Final = 30.0
UNPINNED_SHARE: Final = 0.25
"""A build takes the pin once it has run for this part of the retention."""


@dataclass(frozen=True)
class BuildPin:
    name: str
    retention_s: float
    is_graph_large: Callable[[], bool]
    put: Callable[[str, Timestamp, int, float], Awaitable[object]]
    """Creates or renews a pin, given its name, timestamp and lease, and a deadline."""

    @contextmanager
    def holding(self, timestamp: Timestamp) -> Iterator[None]:
        renewal = spawn(self._renew(timestamp), name="column cache pin")
        try:
            yield
        finally:
            renewal.cancel()

    async def _renew(self, timestamp: Timestamp) -> None:
        await asyncio.sleep(unpinned_s := UNPINNED_SHARE * self.retention_s)
        while self.is_graph_large():  # the build of a small one is blocked, and cheap to repeat
            pause_s = min(unpinned_s, RENEW_S)
            with suppress(KotobaError):
                await self.put(self.name, timestamp, LEASE_S, within(RENEW_S))
                pause_s = RENEW_S
            await asyncio.sleep(pause_s)
