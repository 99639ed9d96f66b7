"""How a newcomer comes to serve.

It is *joining* first: it has a replica of the meta group and streams to the others, serves nobody,
and has no part of the data. It asks to be made *active* when nothing speaks against it:

- it has applied that it joins, and with it the API keys: else it would let everybody in;
- its clock agrees with the members': else it would be an hour behind, and a second node would take
  itself for wrong;
- it has a connection with everybody whom the meta group's leader hears: else it might lead a
  partition that others cannot read.

It serves from the moment at which it has applied that it is active.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from cluster_core.catalog.members import Members
from cluster_core.common.deadlines import within
from cluster_core.errors import KotobaError
from cluster_core.replication.clock_skew import ClockSkewMonitor, VerifiedWallClock

__all__ = ["JoinProgress"]

log = logging.getLogger("kotoba.members")

ASK_EVERY_S: Final = 0.25
ASK_TIMEOUT_S: Final = 2.0


class JoinProgress:
    """See the module. ``trouble`` says what this node waits for; None once it serves."""

    def __init__(self, members: Members, clocks: ClockSkewMonitor, wall: VerifiedWallClock) -> None:
        self._members = members
        self._clocks = clocks
        self._wall = wall
        self._trouble = "this node joins its cluster, and waits to hear of it"

    @property
    def trouble(self) -> str | None:
        own = self._members.own
        return None if own is not None and own.serves else self._trouble

    async def run(self) -> None:
        """Returns when this node serves."""
        said = self._trouble
        while (trouble := self.trouble) is not None:
            if trouble != said:
                log.info("%s", trouble)
                said = trouble
            self._trouble = await self._arrive()
            await asyncio.sleep(ASK_EVERY_S)

    async def _arrive(self) -> str:
        """What is in the way, after a try."""
        self._members.refresh()
        if self._members.own is None:
            return "this node joins its cluster, and waits to hear of it"
        if ahead_ms := self._clocks.own_ahead_ms:
            return (
                f"the clock of this node is {ahead_ms / 1000:.1f} s ahead of the members': set it "
                "right, and this node joins"
            )
        if not self._wall.is_believed:
            return "this node joins its cluster, and waits for the clocks of most members"
        try:
            await self._members.arrive(within(ASK_TIMEOUT_S))
        except KotobaError as error:
            return f"this node joins its cluster: {error.detail}"
        return "this node joins its cluster, and is about to serve"
