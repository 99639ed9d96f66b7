"""The clusters of an access history: a primary, and its standby or its lost predecessor.

Each has one server, since faults within a cluster are the subject of other schedules.
"""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field, replace
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.ports import Protocols
from cluster_core.common.types import Timestamp
from cluster_core.cypher.errors import COMPILE_TIME, CypherError
from cluster_core.errors import RequestError
from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.clients.access_probes import View, observe
from tests.simulation.harness.pair import Line
from tests.simulation.harness.world import World
from tests.simulation.schedules import users
from tests.simulation.schedules.steps import settle

__all__ = ["OPEN", "PREVIOUS", "SECURED", "Refusal", "Site", "Sites"]

SECURED: Final = replace(users.FOUNDED, partition_count=1)
"""Its first user is not probed: every cluster has its own."""
OPEN: Final = replace(users.CHEAP_HASHES, partition_count=1)
PREVIOUS: Final = Protocols(SPOKEN.oldest, SPOKEN.oldest)
"""Keeps a cluster at the version of the previous release."""

_POLLS_MAX: Final = 1_000


class Refusal(Exception):
    """A step was refused, or does not apply."""


@dataclass
class Site:
    """One cluster, and what the history remembers of its time as the primary."""

    world: World
    line: Line
    """Its link to another cluster."""
    moments: list[Timestamp] = field(default_factory=list)
    """The time before each step."""
    backups: list[tuple[Timestamp, View]] = field(default_factory=list)

    @classmethod
    async def start(cls, world: World, release: Protocols) -> Site:
        world.other_cluster = line = Line(world)
        world.nodes[0].protocols = release
        await settle(world)
        return cls(world, line)

    @property
    def release(self) -> Protocols:
        return self.world.nodes[0].protocols

    @property
    def cluster(self) -> KotobaCluster:
        return self.world.nodes[0].cluster

    async def ask[T](self, request: Callable[[KotobaCluster], Coroutine[Any, Any, T]]) -> T:
        return await self.world.nodes[0].ask(request)

    async def attempt(self, request: Callable[[KotobaCluster], Coroutine[Any, Any, Any]]) -> None:
        """Make a request that may be refused. A mistake in a statement's text is no refusal."""
        try:
            await self.ask(request)
        except RequestError as error:
            if isinstance(error, CypherError) and error.phase == COMPILE_TIME:
                raise
            raise Refusal(error.detail) from error

    async def execute(self, statement: str, database: str = "system") -> None:
        await self.attempt(lambda cluster: cluster.database(database).execute_cypher(statement))

    async def observe(self) -> View:
        return await self.ask(observe)

    async def poll[T](
        self, request: Callable[[KotobaCluster], Coroutine[Any, Any, T]], until: Callable[[T], bool]
    ) -> T:
        """Repeat ``request`` until its response is the awaited one."""
        for _ in range(_POLLS_MAX):
            if until(response := await self.ask(request)):
                return response
            await asyncio.sleep(0.05)
        raise AssertionError(f"a job comes to no end: {response}")

    async def until_restored(self, database: str) -> None:
        await self.poll(
            lambda cluster: cluster.database(database).restoring(),
            lambda status: status.state == "done",
        )


class Sites:
    """The clusters of one history. They share a backup target."""

    view: View
    """That of the primary, after the last step."""
    standby: Site | None = None
    lost: Site | None = None
    """The primary before a failover. It is down."""

    def __init__(self, first: Site) -> None:
        self.primary = first
        self._world = first.world

    async def add(self, release: Protocols, *, is_secured: bool = False) -> Site:
        """Start an empty cluster."""
        name = f"site{len(self._world.machines)}-"
        world = self._world.beside(name, SECURED if is_secured else OPEN)
        world.target = self._world.target
        return await Site.start(world, release)

    async def observe(self) -> tuple[View, View]:
        """Return the views before and after the present step."""
        before, self.view = self.view, await self.primary.observe()
        return before, self.view
