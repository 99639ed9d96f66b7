"""Test fixtures: the stores of stopped servers that bootstrapped a cluster together."""

import random
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.member_directory import KnownMembers
from cluster_core.catalog.servers.replica_records import first_records
from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import Engine
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.raft import Configuration, encode_configuration
from cluster_core.raft.messages import CONFIGURATION, Entry, HardState
from cluster_core.replication.command import Command, encode_command
from cluster_core.replication.log_store import LogStore
from cluster_core.storage import MemoryDisk, MemoryEngine, RocksEngine
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.members import initial_members

__all__ = ["CONFIG", "Store", "found"]

CONFIG: Final = ClusterConfig(partition_count=3)


class Store:
    """The store of a node that does not run: in memory, or in a folder of its own in ``folder``."""

    def __init__(self, name: str, folder: Path | None = None) -> None:
        self.name = name
        self._disk = MemoryDisk()
        self._path = None if folder is None else folder / name

    def open(self) -> Engine:
        return MemoryEngine(self._disk) if self._path is None else RocksEngine(self._path)

    async def identify(self, role: str = "voter") -> Profile:
        engine = self.open()
        identity = await Identity.load(engine, self.name, random.Random(self.name))
        engine.close()
        return Profile(self.name, identity.store_id, f"{self.name}:1", role=role)

    async def enter(self, initial_cluster: InitialCluster) -> None:
        engine = self.open()
        identity = await Identity.load(engine, self.name, random.Random(self.name))
        known = KnownMembers(initial_members(initial_cluster))
        await identity.enter(initial_cluster, known, first_records(initial_cluster, self.name))
        engine.close()

    def write(self, group: GroupId, *terms: int, at: Timestamp = 7) -> None:
        """Append a command to its log in each of ``terms``; none of them is applied."""
        self._append(group, [(term, encode_command(Command(at, [])), 0) for term in terms])

    def configure(self, group: GroupId, term: int, configuration: Configuration) -> None:
        self._append(group, [(term, encode_configuration(configuration), CONFIGURATION)])

    def _append(self, group: GroupId, written: Sequence[tuple[int, bytes, int]]) -> None:
        engine = self.open()
        log, batch = LogStore(engine, group), engine.batch()
        entries = [
            Entry(term, index, data, kind)
            for index, (term, data, kind) in enumerate(written, start=log.last_index() + 1)
        ]
        log.append(batch, tuple(entries))
        log.save_hard_state(batch, HardState(entries[-1].term))
        engine.write(batch)
        engine.close()


async def found(
    *names: str, witness: str = "", folder: Path | None = None, config: ClusterConfig = CONFIG
) -> list[Store]:
    """Of nodes that are in agreement, and have not led anything yet."""
    stores = [Store(name, folder) for name in names]
    roles = ["witness" if name == witness else "voter" for name in names]
    profiles = [await one.identify(role) for one, role in zip(stores, roles, strict=True)]
    initial_cluster = InitialCluster.of(profiles, config)
    for store in stores:
        await store.enter(initial_cluster)
    return stores
