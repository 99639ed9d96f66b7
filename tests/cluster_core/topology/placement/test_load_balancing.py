"""Tests of leader and replica balancing under zone constraints."""

from cluster_core.topology.placement.layout import Holder
from cluster_core.topology.placement.table import with_voters
from tests.cluster_core.topology.placement.paper_cluster import PaperCluster, named, zoned


def test_leaders_are_balanced_within_the_preferred_zone() -> None:
    cluster = PaperCluster(zoned(a=3, b=3, c=3), partitions=64)
    cluster.leader_zones = ["b"]
    assert cluster.rest() == 0
    leaders = cluster.leaders()
    assert set(leaders) == {"b1", "b2", "b3"}
    assert max(leaders.values()) <= 24  # a tenth above 21.3


def test_the_next_preferred_zone_leads_when_the_first_has_no_voter() -> None:
    cluster = PaperCluster(zoned(a=2, b=2, c=2, d=2), partitions=64)
    cluster.leader_zones = ["b", "c"]
    cluster.rest()
    for group, table in cluster.tables.items():
        zone = cluster.holders[table.nodes[0]].zone
        assert zone == ("b" if "b" in cluster.zones(group) else "c")


def test_a_region_can_be_preferred() -> None:
    cluster = PaperCluster(
        Holder(node=f"{region}{zone}", zone=f"{region}/{zone}")
        for region in ("east", "north", "west")
        for zone in (1, 2)
    )
    cluster.leader_zones = ["west"]
    cluster.rest()
    assert set(cluster.leaders()) == {"west1", "west2"}


def test_clearing_the_preference_spreads_leaders_again() -> None:
    cluster = PaperCluster(zoned(a=1, b=1, c=1), partitions=30)
    cluster.leader_zones = ["a"]
    cluster.rest()
    cluster.leader_zones = []
    cluster.rest()
    assert min(cluster.leaders().values()) >= 9


def test_a_manually_chosen_leader_is_pinned() -> None:
    cluster = PaperCluster(named(4), partitions=64)
    group, table = next(iter(cluster.tables.items()))
    first, second, third = table.voter_nodes
    cluster.tables[group] = with_voters(table, [second, first, third])
    assert cluster.look() == []


def test_uneven_zones_share_as_evenly_as_zones_allow() -> None:
    cluster = PaperCluster(zoned(a=4, b=1, c=1), partitions=64)
    cluster.join(Holder(node="a5", zone="a"))
    cluster.rest()
    replicas = cluster.replicas()
    assert (replicas["b1"], replicas["c1"]) == (64, 64)
    assert all(11 <= replicas[f"a{number}"] <= 15 for number in range(1, 6))


def test_a_fourth_zone_takes_its_share() -> None:
    cluster = PaperCluster(zoned(a=1, b=2, c=3), partitions=48)
    cluster.join(*zoned(d=2))
    cluster.rest()
    assert all(max(cluster.zones(group).values()) == 1 for group in cluster.tables)
    replicas = cluster.replicas()
    assert all(14 <= replicas[node] <= 18 for node in ("c1", "c2", "c3"))  # 16: all that c can have
    assert all(17 <= replicas[node] <= 22 for node in ("a1", "b1", "b2", "d1", "d2"))  # 19.2
