"""Two clusters under one clock, each with a network of its own, and the line between them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from cluster_core.common.config import ClusterConfig
from cluster_core.errors import Unreachable
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import World

__all__ = ["Line", "Pair", "in_pair"]


class Line:
    """From one cluster to the nodes of the world ``to``. Implements ``ports.OtherCluster``."""

    def __init__(self, to: World) -> None:
        self.addresses = [f"https://{address}" for address in to.addresses]
        self.to = to
        """Whom these addresses lead to by now."""
        self.is_cut = False
        self.loss = 0.0
        """Of questions, and of answers."""
        self.before: Callable[[bytes], Awaitable[None]] | None = None
        """Sees each question on its way, and may hold it up."""
        self.forge: Callable[[bytes], bytes] | None = None
        """Makes another of each answer."""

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
    """``first`` is the world of the run; ``second`` is founded beside it."""

    def __init__(self, first: World, config: ClusterConfig | None = None) -> None:
        self.first = first
        self.second = first.beside("second", config or first.config)
        self.to_first, self.to_second = Line(first), Line(self.second)
        first.other_cluster, self.second.other_cluster = self.to_second, self.to_first

    def cut(self, *, is_cut: bool = True) -> None:
        self.to_first.is_cut = self.to_second.is_cut = is_cut


def in_pair(
    schedule: Callable[[Pair], Coroutine[Any, Any, None]],
) -> Callable[[World], Coroutine[Any, Any, None]]:
    """A scenario as others are."""
    return lambda world: schedule(Pair(world))
