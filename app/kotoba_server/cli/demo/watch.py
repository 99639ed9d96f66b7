"""Cluster event listener of the demo."""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import Final

from kotoba_client import AsyncClient, ClusterEvent

__all__ = ["EventWatch"]

_TYPES: Final = (
    *("NodeJoined", "NodeLeft", "NodeSuspected", "NodeFailed", "NodeRecovered"),
    *("LeaderElected", "PartitionMoved"),
)


class EventWatch:
    """Records the cluster events from one server, with their arrival times."""

    def __init__(self, url: str) -> None:
        self.seen: list[tuple[float, ClusterEvent]] = []
        self._node = AsyncClient(url)
        self._task: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()

    async def __aenter__(self) -> EventWatch:
        self._task = asyncio.create_task(self._listen())
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._task is not None
        self._task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self._task
        await self._node.aclose()

    async def _listen(self) -> None:
        async for event in self._node.events(*_TYPES):
            assert isinstance(event, ClusterEvent)
            self.seen.append((time.monotonic(), event))
            self._changed.set()

    async def wait_for(self, type: str, node_id: str, *, after: float, timeout_s: float) -> bool:
        """Wait for a matching event that arrived since ``after``; return False on timeout."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while not self._has(type, node_id, after):
                    self._changed.clear()
                    await self._changed.wait()
                return True
        return False

    def _has(self, type: str, node_id: str, after: float) -> bool:
        return any(
            (event.type, event.node_id) == (type, node_id) and at >= after
            for at, event in self.seen
        )
