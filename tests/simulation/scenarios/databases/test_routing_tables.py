"""Tests which servers the routing table of a database prefers."""

import pytest

from cluster_core.catalog.servers.member_directory import MemberDirectory
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import TWO_PARTITIONS, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def test_every_server_names_the_holders_and_the_leader_of_a_database(monkeypatch):
    monkeypatch.setattr(MemberDirectory, "bolt_addresses", lambda self, among: sorted(among))

    async def scenario(world):
        await settle(world, 1)
        await world.nodes[0].ask(lambda cluster: cluster.execute_cypher("CREATE DATABASE shop"))
        await settle(world, 2)
        servers = [node.cluster.node for node in world.nodes]
        (group,) = servers[0].database_catalog.find("shop").partitions.groups
        holders = [server for server in servers if group in server.host.replicas]
        leaders = [server for server in holders if server.host.replicas[group].is_leader]
        assert (len(holders), len(leaders)) == (3, 1)
        expected = tuple(
            sorted(server.node_id for server in chosen) for chosen in (holders, leaders)
        )
        for node in world.nodes:
            assert node.cluster.bolt_addresses_of("shop") == expected
            assert node.cluster.bolt_addresses_of("unknown") == ([], [])

    play(1, scenario, nodes=5, config=TWO_PARTITIONS)
