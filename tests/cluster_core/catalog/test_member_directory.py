"""Tests of the member directory and its handshake checks."""

import pytest
from msgspec.structs import replace

from cluster_core.common.config import ClusterConfig
from cluster_core.errors import Refused, Unavailable
from tests.cluster_core.single_node import single_node


async def test_a_server_with_a_newer_list_may_be_an_unknown_member() -> None:
    """No refusal, which an operator would be warned of: every second newcomer meets with it."""
    async with single_node(ClusterConfig(partition_count=1)) as cluster:
        ours = cluster.node.member_directory.hello()
        stranger = replace(ours, node_id="node2", store_id="another", address="node2:1")
        with pytest.raises(Refused, match="node2 is not a member of this cluster"):
            cluster.lifecycle.on_hello(stranger)
        with pytest.raises(Unavailable, match="node1 has not yet learned that node2 is a member"):
            cluster.lifecycle.on_hello(replace(stranger, members=ours.members + 1))
