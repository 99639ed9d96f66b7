"""Tests that a server serves strong reads from its own replica, which spreads the load."""

import asyncio
from collections import Counter
from typing import Any, Final

import pytest

from cluster_core.common.types import Digest, group_of, partition_of
from cluster_core.storage import keys
from cluster_core.storage.memory import MemoryEngine
from tests.simulation.harness.world import SIM_CONFIG, World, play
from tests.simulation.schedules.steps import are_there, create, settle

pytestmark = pytest.mark.simulation

VERTICES: Final = 24


class ReadEntities:
    """Counts each store's lookups of the watched entities."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.by_store: Counter[int] = Counter()
        self._prefixes: tuple[bytes, ...] = ()
        look_up = MemoryEngine.first

        def first(engine: MemoryEngine, family: int, begin: bytes, end: bytes) -> Any:
            if begin.startswith(self._prefixes):
                self.by_store[id(engine)] += 1
            return look_up(engine, family, begin, end)

        monkeypatch.setattr(MemoryEngine, "first", first)

    def watch(self, digests: list[Digest]) -> None:
        partitions = SIM_CONFIG.partition_count
        self._prefixes = tuple(
            keys.entity(group_of(partition_of(one, partitions)), one) for one in digests
        )


def test_each_server_serves_reads_from_its_own_replica(monkeypatch: pytest.MonkeyPatch) -> None:
    read = ReadEntities(monkeypatch)

    async def scenario(world: World) -> None:
        await settle(world)
        made = [(await create(world.nodes[n % 3])).digest for n in range(VERTICES)]
        await asyncio.sleep(1)
        read.watch(made)
        for node in world.nodes:
            read.by_store.clear()
            for digest in made:
                assert await are_there(node, digest)
            assert read.by_store == {id(node.engine): VERTICES}

    play(7, scenario)
