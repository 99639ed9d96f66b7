"""Two simulated clusters, for primary and standby scenarios.

They share virtual time. Each has its own network, and a :class:`Line` in each direction joins them.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from cluster_core.common.config import ClusterConfig
from cluster_core.errors import Unreachable
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import World

__all__ = ["Line", "Pair", "in_pair"]


class Line:
    """The link from one cluster to the servers of ``to``. Implements ``ports.OtherCluster``."""

    def __init__(self, to: World) -> None:
        self.addresses = [f"https://{address}" for address in to.addresses]
        self.to = to
        """The cluster that these addresses currently lead to."""
        self.is_cut = False
        self.loss = 0.0
        """The probability that a request or a response is lost."""
        self.before: Callable[[bytes], Awaitable[None]] | None = None
        """Called with each request before it is sent, and may delay it."""
        self.forge: Callable[[bytes], bytes] | None = None
        """Rewrites each response."""

    async def ask(self, address: str, question: bytes) -> bytes:
        if self.before is not None:
            await self.before(question)
        await self._travel()
        node = self.to.nodes[self.addresses.index(address) % len(self.to.nodes)]
        try:
            answer = await node.ask(lambda cluster: cluster.answer_follower(question))
        except ProcessDied:
            raise Unreachable("it cannot be reached") from None
        await self._travel()
        return answer if self.forge is None else self.forge(answer)

    async def _travel(self) -> None:
        await asyncio.sleep(self.to.random.uniform(0.002, 0.02))
        if self.is_cut or self.to.random.random() < self.loss:
            raise Unreachable("it cannot be reached")


class Pair:
    """Two linked clusters. ``first`` is the world of the run, and ``second`` is created here."""

    def __init__(self, first: World, config: ClusterConfig | None = None) -> None:
        self.first = first
        self.second = first.beside("second", config or first.config)
        self.to_first, self.to_second = Line(first), Line(self.second)
        first.other_cluster, self.second.other_cluster = self.to_second, self.to_first

    def cut(self, *, is_cut: bool = True) -> None:
        self.to_first.is_cut = self.to_second.is_cut = is_cut


def in_pair(
    schedule: Callable[[Pair], Coroutine[Any, Any, None]], config: ClusterConfig | None = None
) -> Callable[[World], Coroutine[Any, Any, None]]:
    """Adapt a schedule for a pair of clusters to a scenario that takes one world.

    ``config`` is that of the second cluster, if it differs.
    """
    return lambda world: schedule(Pair(world, config))
