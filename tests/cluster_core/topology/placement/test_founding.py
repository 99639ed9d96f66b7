"""Tests of the placement of new databases, and of their spread when servers come and go."""

from collections import Counter
from random import Random

import pytest

from cluster_core.errors import Unavailable
from cluster_core.topology.placement import load_balancing
from cluster_core.topology.placement.balance import yet_to_move
from cluster_core.topology.placement.layout import Holder
from cluster_core.topology.placement.table import initial_group
from tests.cluster_core.topology.placement.paper_cluster import PaperCluster, named, zoned


def replicas(cluster, groups):
    return Counter(node for group in groups for node in cluster.tables[group].nodes)


def leaders(cluster, groups):
    return Counter(cluster.tables[group].nodes[0] for group in groups)


def test_small_databases_need_no_rebalancing():
    cluster = PaperCluster(named(6), partitions=6)
    for _ in range(60):
        cluster.create_database(1)
    assert set(cluster.replicas().values()) == {33}
    assert max(cluster.leaders().values()) - min(cluster.leaders().values()) <= 2
    assert cluster.rest() == 0


def test_a_database_is_spread_even_if_one_server_is_empty():
    cluster = PaperCluster(named(5), partitions=32)
    cluster.join(Holder(node="node6"))
    groups = cluster.create_database(12)
    assert set(replicas(cluster, groups).values()) == {6}
    assert max(leaders(cluster, groups).values()) <= 3


def test_voters_are_in_different_zones_and_witnesses_are_learners():
    cluster = PaperCluster([*zoned(a=3, b=2, c=1), Holder(node="w", witness=True)], partitions=4)
    cluster.leader_zones = ["b"]
    for group in cluster.create_database(6):
        table = cluster.tables[group]
        assert cluster.zones(group) == {"a": 1, "b": 1, "c": 1}
        assert table.nodes[0].startswith("b")
        assert table.nodes[3:] == ["w"]


@pytest.mark.parametrize("standing", ["keeps", "full", "silent"])
def test_a_server_that_is_down_costs_no_voter_and_leads_nothing(standing):
    cluster = PaperCluster(named(3), partitions=2)
    cluster.turn(standing, "node1")
    groups = cluster.create_database(4)
    assert replicas(cluster, groups) == {"node1": 4, "node2": 4, "node3": 4}
    assert leaders(cluster, groups) == {"node2": 2, "node3": 2}


@pytest.mark.parametrize("standing", ["keeps", "full", "silent", "draining", "lost"])
def test_a_healthy_server_is_preferred(standing):
    cluster = PaperCluster(named(4), partitions=2)
    cluster.turn(standing, "node1")
    assert "node1" not in replicas(cluster, cluster.create_database(4))


def test_a_database_without_a_quorum_is_refused():
    cluster = PaperCluster(named(3), partitions=2)
    cluster.turn("full", "node1", "node2")
    with pytest.raises(Unavailable, match="needs 2 servers"):
        cluster.create_database(1)


def test_each_database_spreads_to_new_servers():
    cluster = PaperCluster(named(3), partitions=12)
    small = [cluster.create_database(1) for _ in range(30)]
    large = [range(1, 13), cluster.create_database(12)]
    cluster.join(*named(6)[3:])
    cluster.rest()
    assert len(replicas(cluster, [groups[0] for groups in small])) == 6
    for groups in large:
        assert len(replicas(cluster, groups)) == 6
        assert max(replicas(cluster, groups).values()) <= 7
        assert max(leaders(cluster, groups).values()) <= 3


def test_the_replicas_of_a_lost_server_are_spread_for_each_database():
    cluster = PaperCluster(named(6), partitions=6)
    databases = [cluster.create_database(10) for _ in range(4)]
    cluster.turn("lost", "node1")
    cluster.rest()
    for groups in databases:
        assert max(replicas(cluster, groups).values()) <= 7


def test_planning_all_moves_examines_each_partition_a_few_times(monkeypatch):
    tables = {group: initial_group(["node1", "node2", "node3"], 3) for group in range(1, 601)}
    examined = 0
    could_take = load_balancing._Replicas._could_take

    def counting(*arguments):
        nonlocal examined
        examined += 1
        return could_take(*arguments)

    monkeypatch.setattr(load_balancing._Replicas, "_could_take", counting)
    assert yet_to_move(named(6), tables, replication_factor=3) > 800
    assert examined < 40 * len(tables)


@pytest.mark.parametrize("seed", range(10))
def test_balancing_ends_with_databases_of_any_size_on_unequal_servers(seed):
    random = Random(seed)
    holders = [Holder(node=f"node{n}", weight=random.choice([50, 100, 300])) for n in range(7)]
    cluster = PaperCluster(holders[:4], partitions=5)
    for _ in range(8):
        cluster.create_database(random.choice([1, 2, 3, 9]))
    cluster.join(*holders[4:])
    cluster.rest()
    assert len(cluster.replicas()) == 7
    assert not cluster.look()
