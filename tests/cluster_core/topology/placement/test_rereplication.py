"""Tests of re-replication as members join, fall silent and leave."""

import pytest

from cluster_core.topology.placement.layout import Holder
from cluster_core.topology.placement.table import GroupTable
from tests.cluster_core.topology.placement.paper_cluster import PaperCluster, named, zoned


def only(cluster: PaperCluster) -> GroupTable:
    (table,) = cluster.tables.values()
    return table


def learners(table: GroupTable) -> set[str]:
    return {table.members[one] for one in table.learners}


def alone(nodes: int, factor: int = 3) -> PaperCluster:
    """A single partition."""
    return PaperCluster(named(nodes), partitions=1, factor=factor)


def test_voters_go_from_one_to_three_to_five_in_one_change_each() -> None:
    cluster = alone(1, factor=5)
    voters = [1]
    for number in range(2, 7):
        cluster.join(Holder(node=f"node{number}"))
        while cluster.look():
            cluster.arrive()
            voters.append(len(only(cluster).voters))
    assert list(dict.fromkeys(voters)) == [1, 3, 5]


def test_many_servers_joining_at_once_never_give_an_even_voter_count() -> None:
    cluster = alone(1, factor=5)
    cluster.join(*named(6)[1:])
    widths = []
    while cluster.look():
        cluster.arrive()
        widths.append(len(only(cluster).voters))
    assert list(dict.fromkeys(widths)) == [3, 5]


def test_the_second_server_is_a_learner() -> None:
    cluster = alone(1)
    cluster.join(Holder(node="node2"))
    cluster.rest()
    assert only(cluster).voter_nodes == ["node1"]
    assert learners(only(cluster)) == {"node2"}


def test_two_founding_members_both_vote() -> None:
    cluster = alone(2)
    cluster.rest()
    assert len(only(cluster).voters) == 2


def test_replication_factor_one_adds_no_second_replica() -> None:
    cluster = alone(1, factor=1)
    cluster.join(Holder(node="node2"))
    cluster.rest()
    assert only(cluster).nodes == ["node1"]


def test_an_even_replication_factor_is_honored() -> None:
    cluster = alone(5, factor=4)
    cluster.rest()
    assert len(only(cluster).voters) == 4


@pytest.mark.parametrize("standing", ["silent", "lost", "draining"])
def test_a_leaving_server_keeps_its_replica_until_there_is_a_replacement(standing: str) -> None:
    cluster = alone(3)
    before = only(cluster).voter_nodes
    cluster.turn(standing, "node2")  # type: ignore[arg-type]
    cluster.rest()
    assert only(cluster).voter_nodes == before
    cluster.join(Holder(node="node4"))
    cluster.rest()
    assert only(cluster).voter_nodes == ["node4" if one == "node2" else one for one in before]


def test_a_silent_server_that_returns_in_time_keeps_its_replicas() -> None:
    cluster = PaperCluster(named(3))
    before = dict(cluster.tables)
    cluster.turn("silent", "node1")
    cluster.rest()
    cluster.turn("place", "node1")
    cluster.rest()
    assert cluster.tables == before


def test_a_silent_learner_of_a_lone_voter_is_kept_and_a_lost_one_is_not() -> None:
    cluster = alone(1)
    cluster.join(Holder(node="node2"))
    cluster.rest()
    cluster.turn("silent", "node2")
    cluster.rest()
    assert learners(only(cluster)) == {"node2"}
    cluster.turn("lost", "node2")
    cluster.rest()
    assert not only(cluster).learners


def test_a_server_that_is_still_joining_gets_no_replicas() -> None:
    cluster = alone(1)
    cluster.join(Holder(node="node2", standing="keeps"), Holder(node="node3", standing="keeps"))
    assert cluster.look() == []


def test_voters_do_not_become_two_when_a_new_server_is_unreachable() -> None:
    cluster = alone(1)
    cluster.join(Holder(node="node2"))
    cluster.rest()
    cluster.join(Holder(node="node3"))
    cluster.turn("keeps", "node2")
    cluster.rest()
    assert len(only(cluster).voters) in (1, 3)


def test_no_partition_depends_on_the_vote_of_an_unreachable_server() -> None:
    cluster = alone(1)
    cluster.join(Holder(node="node2"))
    cluster.rest()
    cluster.turn("keeps", "node2")
    cluster.join(Holder(node="node3"), Holder(node="node4"))
    cluster.rest()
    assert set(only(cluster).voter_nodes) == {"node1", "node3", "node4"}


def test_a_draining_server_is_kept_when_its_replacement_dies() -> None:
    cluster = alone(4)
    (left,) = set(cluster.holders).difference(only(cluster).nodes)
    before = only(cluster).voter_nodes
    cluster.turn("draining", before[0])
    assert cluster.look()
    cluster.turn("lost", left)
    cluster.rest()
    assert only(cluster).voter_nodes == before
    assert left not in only(cluster).members.values()


def test_partitions_at_risk_are_repaired_first() -> None:
    cluster = PaperCluster(named(6), partitions=64, factor=5, moves_max=4)
    cluster.turn("draining", "node1")
    cluster.turn("silent", "node2", "node3")
    cluster.join(*(Holder(node=f"new{number}") for number in range(3)))
    for wanted in cluster.look():
        assert {"node2", "node3"} <= set(cluster.groups[wanted.group].nodes)


def test_a_witness_is_a_learner_in_every_group_and_never_a_voter() -> None:
    cluster = PaperCluster([*named(3), Holder(node="w1", witness=True)])
    cluster.join(Holder(node="w2", witness=True), Holder(node="node4"))
    cluster.rest()
    for table in cluster.tables.values():
        assert learners(table) == {"w1", "w2"}
        assert len(table.voters) == 3
    cluster.turn("draining", "w1")
    cluster.rest()
    assert {"w2"} == set.union(*map(learners, cluster.tables.values()))


def test_a_voter_that_becomes_a_witness_votes_until_it_is_replaced() -> None:
    cluster = alone(3)
    cluster.join(Holder(node="node1", witness=True))
    cluster.rest()
    assert "node1" in only(cluster).voter_nodes
    cluster.join(Holder(node="node4"))
    cluster.rest()
    assert learners(only(cluster)) == {"node1"}


# Zones.


def test_none_of_three_zones_gets_a_majority_while_each_has_capacity() -> None:
    cluster = PaperCluster(zoned(a=3, b=2, c=4), partitions=16)
    for node in ("a1", "b1", "c4", "a2"):
        cluster.turn("silent", node)
        for _ in range(20):
            cluster.look()
            cluster.arrive()
            assert all(max(cluster.zones(group).values()) == 1 for group in cluster.tables)
        cluster.turn("place", node)


def test_a_third_zone_gets_a_replica_of_everything() -> None:
    cluster = PaperCluster(zoned(a=2, b=2))
    cluster.join(*zoned(c=1))
    cluster.rest()
    assert all(cluster.zones(group) == {"a": 1, "b": 1, "c": 1} for group in cluster.tables)


def test_five_voters_wait_for_zones_that_have_room_for_them() -> None:
    cluster = PaperCluster(zoned(a=3, b=1, c=1), partitions=8, factor=5)
    assert cluster.look() == []
    assert all(len(table.voters) == 3 for table in cluster.tables.values())
    cluster.join(Holder(node="b2", zone="b"))
    cluster.rest()
    assert all(cluster.zones(group) == {"a": 2, "b": 2, "c": 1} for group in cluster.tables)


def test_both_of_two_zones_are_used() -> None:
    cluster = PaperCluster(zoned(a=3, b=3))
    cluster.turn("draining", "a1")
    cluster.rest()
    assert all(len(cluster.zones(group)) == 2 for group in cluster.tables)
