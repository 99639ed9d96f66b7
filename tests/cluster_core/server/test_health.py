"""Tests of the health report and its warnings."""

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.server import health
from tests.cluster_core.single_node import single_node


@pytest.mark.parametrize(("factor", "count"), [(1, 0), (3, 1)])
async def test_missing_copies_are_reported_if_copies_are_wanted(factor: int, count: int) -> None:
    config = ClusterConfig(partition_count=1, replication_factor=factor)
    async with single_node(config) as cluster:
        cautions = cluster.cautions()
        assert len(cautions) == count
        assert all("on one disk only" in caution for caution in cautions)


async def test_listing_addresses_inspects_no_partition(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A gateway asks for them whenever a page has sent a request, before it knows whose it is."""
    async with single_node(ClusterConfig()) as cluster:
        listed = [member.address for member in (await cluster.members()).members]
        monkeypatch.delattr(health, "leaders_of")
        assert cluster.addresses() == listed == ["node1:1"]


async def test_the_advice_to_add_a_server_says_where_it_can_join() -> None:
    cluster = KotobaCluster("node1", ClusterConfig(partition_count=1), peer_address="node1:2")
    await cluster.start("node1:1")
    try:
        await cluster.ready()
        (issue,) = await cluster.issues()
        assert issue.command.endswith(" --peers=node1:2")
    finally:
        await cluster.stop()
