"""Tests of the placement API on one server. Replica moves are tested in the simulator."""

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.errors import InvalidRequest, NotFound
from tests.cluster_core.single_node import single_node

KEY = bytes(range(32))


async def test_a_single_server_holds_all_replicas() -> None:
    async with single_node(ClusterConfig(partition_count=4, virtual_nodes=300)) as cluster:
        assert await cluster.get_nodes_for_key(KEY) == ["node1"]
        assert await cluster.get_nodes_for_key(KEY, 0) == []
        assert await cluster.is_node_responsible("node1", KEY)
        stats = await cluster.get_distribution_stats()
        assert stats.variance == 0
        (load,) = stats.nodes
        assert (load.node_id, load.virtual_nodes, load.replicas) == ("node1", 300, 4)
        (load,) = (await cluster.add_node("node1")).nodes
        assert load.virtual_nodes == 100


async def test_invalid_distribution_changes_are_refused() -> None:
    async with single_node(ClusterConfig(partition_count=4)) as cluster:
        for virtual_nodes in (0, 1_001):
            with pytest.raises(InvalidRequest, match="virtual_nodes must be 1 to 1000"):
                await cluster.add_node("node1", virtual_nodes)
        for zone in ("[/red]", "eu\n", "eu/1/2", "x" * 65):
            with pytest.raises(InvalidRequest, match="zone must be a zone, or a region and a zone"):
                await cluster.change_member("node1", zone=zone)
            with pytest.raises(InvalidRequest, match="zone must be a zone"):
                KotobaCluster("node1", ClusterConfig(zone=zone))
        with pytest.raises(NotFound, match="no server node2"):
            await cluster.add_node("node2")
        with pytest.raises(NotFound, match="no server node2"):
            await cluster.is_node_responsible("node2", KEY)
        with pytest.raises(InvalidRequest, match="node1 is healthy"):
            await cluster.handle_node_failure("node1")


async def test_member_decisions_are_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The audit log has who asked, and no more of the request than its path."""
    async with single_node(ClusterConfig(partition_count=4)) as cluster:
        with caplog.at_level("INFO", "kotoba.server"):
            await cluster.change_member("node1", zone="eu/1")
        assert "node1: it is a voter in zone eu/1" in caplog.messages
