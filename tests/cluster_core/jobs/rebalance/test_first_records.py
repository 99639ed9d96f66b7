"""Tests of local replica records: a store has exactly the replicas recorded in it."""

import random
from functools import partial

import pytest

from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.member_directory import KnownMembers
from cluster_core.catalog.servers.replica_records import first_records
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.storage import MemoryDisk, MemoryEngine
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.members import initial_members

CONFIG = ClusterConfig(partition_count=2)


@pytest.mark.parametrize("founder", [True, False])
async def test_only_a_founding_member_starts_with_replicas(founder: bool) -> None:
    """Another store may get the name of one, and would vote again without remembering."""
    disk = MemoryDisk()
    engine = MemoryEngine(disk)
    identity = await Identity.load(engine, "node1", random.Random(1))
    initial_cluster = InitialCluster.of([Profile("node1", identity.store_id, "node1:1")], CONFIG)
    records = first_records(initial_cluster, "node1") if founder else ()
    await identity.enter(initial_cluster, KnownMembers(initial_members(initial_cluster)), records)
    engine.close()
    node = KotobaCluster("node1", CONFIG, open_engine=partial(MemoryEngine, disk))
    await node.start("node1:1")
    try:
        assert sorted(node.node.host.replicas) == ([0, 1, 2] if founder else [])
    finally:
        await node.stop()
