"""Join protocol: how a new member becomes active.

A new member starts as *joining*: it has a replica of the meta group and streams to its peers, but
holds no data and serves no clients. It asks to become *active* when all of these hold:

- It has applied its own join, and with it the API keys. Otherwise it would admit every client.
- Its clock agrees with the members'. Otherwise a server with a wrong clock could join, and in a
  cluster of two the correct server would consider itself wrong.
- It is connected to every server that the meta group's leader can reach. Otherwise it might lead a
  partition that others cannot read.

It serves once it has applied its own activation.
"""

import asyncio
import logging
from typing import Final

from cluster_core.catalog.servers.members import Members
from cluster_core.common.scheduling.deadlines import within
from cluster_core.errors import KotobaError
from cluster_core.replication.clock_skew import ClockSkewMonitor, VerifiedWallClock

__all__ = ["JoinProgress"]

log = logging.getLogger("kotoba.members")

ASK_EVERY_S: Final = 0.25
ASK_TIMEOUT_S: Final = 2.0


class JoinProgress:
    """Retries activation until it succeeds. ``trouble`` names the obstacle, or is None."""

    def __init__(self, members: Members, clocks: ClockSkewMonitor, wall: VerifiedWallClock) -> None:
        self._members = members
        self._clocks = clocks
        self._wall = wall
        self._trouble = "this server is joining and waits for the member list"

    @property
    def trouble(self) -> str | None:
        own = self._members.own
        return None if own is not None and own.serves else self._trouble

    async def run(self) -> None:
        """Return once this server is active."""
        said = self._trouble
        while (trouble := self.trouble) is not None:
            if trouble != said:
                log.info("%s", trouble)
                said = trouble
            self._trouble = await self._arrive()
            await asyncio.sleep(ASK_EVERY_S)

    async def _arrive(self) -> str:
        """Try to become active, and return the current obstacle."""
        self._members.refresh()
        if self._members.own is None:
            return "this server is joining and waits for the member list"
        if ahead_ms := self._clocks.own_ahead_ms:
            return (
                f"the clock of this server is {ahead_ms / 1000:.1f} s ahead of the members'; "
                f"correct it to let the server join"
            )
        if not self._wall.is_trusted:
            return "this server is joining and waits for the clocks of most members"
        try:
            await self._members.arrive(within(ASK_TIMEOUT_S))
        except KotobaError as error:
            return f"this server is joining: {error.detail}"
        return "this server is joining and is about to serve"
