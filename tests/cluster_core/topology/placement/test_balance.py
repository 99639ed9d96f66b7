"""Tests of the replica balancer while members join and leave."""

from collections.abc import Mapping
from math import ceil, floor

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster_core.common.types import NodeId
from cluster_core.topology.placement.balance import Shortfall, shortfall, yet_to_move
from cluster_core.topology.placement.layout import Holder, Standing
from cluster_core.topology.placement.table import with_voters
from tests.cluster_core.topology.placement.paper_cluster import PaperCluster, named, zoned


def require_even(counts: Mapping[NodeId, int], nodes: int, most: float = 1.1) -> None:
    """Each of ``nodes`` has what it should, give or take a tenth."""
    mean = sum(counts.values()) / nodes
    assert max(counts.values()) <= ceil(most * mean - 1e-9)
    assert len(counts) == nodes or floor(0.9 * mean + 1e-9) == 0
    assert min(counts.values()) >= floor(0.9 * mean + 1e-9)


# A cluster that grows and shrinks.


@pytest.mark.parametrize("size", range(3, 13))
def test_a_new_server_gets_its_share_with_near_minimal_movement(size: int) -> None:
    cluster = PaperCluster(named(size), partitions=64)
    cluster.join(Holder(node="new"))
    copies = cluster.rest()
    share = 3 * 64 / (size + 1)
    assert floor(0.9 * share) <= cluster.replicas()["new"]
    assert copies <= 1.2 * share
    require_even(cluster.replicas(), size + 1)
    require_even(cluster.leaders(), size + 1)


@pytest.mark.parametrize("size", range(4, 13))
def test_a_leaving_server_is_drained_with_near_minimal_movement(size: int) -> None:
    cluster = PaperCluster(named(size), partitions=64)
    had = cluster.replicas()["node2"]
    cluster.turn("draining", "node2")
    assert cluster.rest() <= 1.2 * had
    assert cluster.replicas()["node2"] == 0
    require_even(cluster.replicas(), size - 1)
    require_even(cluster.leaders(), size - 1)


def test_placement_stays_balanced_while_one_server_grows_to_many() -> None:
    cluster = PaperCluster(named(1), partitions=64)
    for size in range(2, 10):
        cluster.join(Holder(node=f"node{size}"))
        cluster.rest()
        require_even(cluster.replicas(), size)
        assert {len(table.voters) for table in cluster.tables.values()} == {1 if size < 3 else 3}
        if size > 2:
            require_even(cluster.leaders(), size)


def test_a_server_of_double_weight_has_double_the_share() -> None:
    cluster = PaperCluster(named(5), partitions=64)
    cluster.join(Holder(node="big", weight=200))
    cluster.rest()
    assert 49 <= cluster.replicas()["big"] <= 61  # a tenth around 54.9


def test_a_full_server_gets_no_new_replicas_and_keeps_its_own() -> None:
    cluster = PaperCluster(named(4))
    cluster.turn("full", "node1")
    had = cluster.replicas()["node1"]
    cluster.turn("draining", "node2")
    cluster.rest()
    assert cluster.replicas()["node1"] == had


EVENTS = ("join", "drain", "stay", "silence", "return", "fill", "look", "arrive", "rest")
stories = st.lists(st.tuples(st.sampled_from(EVENTS), st.integers(0, 20)), max_size=15)
"""That no move in them lowers what may fail, the cluster on paper looks at itself."""


@settings(deadline=None, max_examples=50)
@given(founders=st.integers(1, 6), factor=st.sampled_from([1, 3, 5]), story=stories)
def test_placement_converges_to_balance_after_any_changes(
    founders: int, factor: int, story: list[tuple[str, int]]
) -> None:
    cluster = PaperCluster(named(founders), partitions=16, factor=factor)
    staying = play(cluster, story)
    if len(cluster.replicas()) > 1:
        require_even(cluster.replicas(), len(staying))


@settings(deadline=None, max_examples=50)
@given(sizes=st.tuples(*[st.integers(1, 3)] * 3), story=stories)
def test_no_zone_holds_a_majority_after_any_changes(
    sizes: tuple[int, int, int], story: list[tuple[str, int]]
) -> None:
    cluster = PaperCluster(zoned(**dict(zip("abc", sizes, strict=True))), partitions=16)
    staying = play(cluster, story)
    if len({holder.zone for holder in staying}) == 3:
        assert all(max(cluster.zones(group).values()) == 1 for group in cluster.tables)


def play(cluster: PaperCluster, story: list[tuple[str, int]]) -> list[Holder]:
    """Returns those who stay, when all who can have returned."""
    for event, number in story:
        happen(cluster, event, sorted(cluster.holders)[number % len(cluster.holders)])
    for node, holder in cluster.holders.items():
        if holder.standing != "draining":
            cluster.turn("place", node)
    cluster.rest()
    assert all(table.settled for table in cluster.tables.values())
    return [holder for holder in cluster.holders.values() if holder.standing == "place"]


def happen(cluster: PaperCluster, event: str, node: NodeId) -> None:
    standings: dict[str, tuple[Standing, Standing]] = {
        "stay": ("draining", "place"),
        "silence": ("place", "silent"),
        "return": ("silent", "place"),
        "fill": ("place", "full"),
    }
    if event == "join":
        name = f"node{len(cluster.holders) + 1}"
        cluster.join(Holder(node=name, zone=cluster.holders[node].zone))
    elif event == "drain":
        if shortfall(cluster.holders.values(), cluster.tables, [node]) is None:
            cluster.turn("draining", node)
    elif event in standings:
        before, after = standings[event]
        if cluster.holders[node].standing == before:
            cluster.turn(after, node)
    else:
        {"look": cluster.look, "arrive": cluster.arrive, "rest": cluster.rest}[event]()


# One look.


def test_planning_is_deterministic_for_any_input_order() -> None:
    one, other = (PaperCluster(named(5)) for _ in range(2))
    other.holders = dict(reversed(one.holders.items()))
    other.tables = dict(reversed(one.tables.items()))
    for cluster in (one, other):
        cluster.join(Holder(node="new"))
    for _ in range(10):
        assert one.look() == other.look()
        one.arrive()
        other.arrive()


def test_concurrent_moves_are_limited() -> None:
    cluster = PaperCluster(named(3), moves_max=3)
    cluster.join(Holder(node="new"))
    for _ in range(3):
        cluster.look()
        assert sum(not table.settled for table in cluster.tables.values()) == 3


def test_partitions_without_a_quorum_are_skipped_and_use_no_move_slot() -> None:
    cluster = PaperCluster(named(6), moves_max=1)
    cluster.turn("silent", "node1", "node2")
    cluster.rest()
    stuck = {group for group, table in cluster.tables.items() if cluster.margin(table) < 0}
    assert stuck
    for group, table in cluster.tables.items():
        assert group in stuck or {"node1", "node2"}.isdisjoint(table.nodes)
    cluster.turn("place", "node1", "node2")
    cluster.rest()
    require_even(cluster.replicas(), 6)


def test_a_move_to_a_leaving_server_is_redirected() -> None:
    cluster = PaperCluster(named(4))
    cluster.join(Holder(node="new"))
    moved = cluster.look()
    assert moved
    cluster.turn("lost", "new")
    assert {wanted.group for wanted in cluster.look()} >= {wanted.group for wanted in moved}
    assert cluster.replicas()["new"] == 0


def test_moves_to_a_full_disk_are_cancelled_and_use_no_move_slot() -> None:
    cluster = PaperCluster(named(5))
    cluster.join(Holder(node="new"))
    moved = cluster.look()
    assert len(moved) == cluster.moves_max
    cluster.turn("full", "new")
    cluster.turn("silent", "node1")
    assert {wanted.group for wanted in cluster.look()} >= {wanted.group for wanted in moved}
    cluster.rest()
    assert cluster.replicas().keys().isdisjoint({"new", "node1"})


def test_a_move_cancelled_in_time_copies_nothing() -> None:
    cluster = PaperCluster(named(4))
    cluster.join(Holder(node="new"))
    cluster.look()
    cluster.turn("lost", "new")
    assert cluster.rest() == 0


# What operators do.


def test_a_manually_moved_partition_is_pinned() -> None:
    cluster = PaperCluster(named(4), partitions=64)
    table = next(one for one in cluster.tables.values() if "node4" not in one.nodes)
    group = next(group for group, one in cluster.tables.items() if one is table)
    moved = with_voters(table, ["node4", *table.nodes[1:]])
    cluster.tables[group] = moved
    cluster.rest()
    assert cluster.tables[group].nodes == moved.nodes


def test_other_partitions_compensate_for_pinned_ones() -> None:
    cluster = PaperCluster(named(5), partitions=4)
    before = cluster.tables[1].nodes
    others = [node for node in cluster.holders if node not in before]
    cluster.tables[1] = with_voters(cluster.tables[1], [*others, before[0]])
    assert cluster.rest() > len(others)
    assert set(cluster.tables[1].nodes) == {*others, before[0]}
    require_even(cluster.replicas(), 5)


def test_a_drain_is_refused_without_targets_for_its_replicas() -> None:
    cluster = PaperCluster(named(3))
    found = shortfall(cluster.holders.values(), cluster.tables, ["node1"])
    assert found == Shortfall(needed=3, left=2)
    assert "start 1 more first" in str(found)


def test_drains_are_validated_together() -> None:
    cluster = PaperCluster(named(4))
    holders, tables = cluster.holders, cluster.tables
    assert shortfall(holders.values(), tables, ["node1"]) is None
    assert shortfall(holders.values(), tables, ["node2"]) is None
    assert shortfall(holders.values(), tables, ["node1", "node2"]) == Shortfall(3, 2)
    cluster.turn("draining", "node1")
    assert shortfall(holders.values(), tables, ["node2"]) == Shortfall(3, 2)


def test_a_full_server_is_not_a_drain_target() -> None:
    cluster = PaperCluster(named(4))
    cluster.turn("full", "node4")
    assert shortfall(cluster.holders.values(), cluster.tables, ["node1"]) == Shortfall(3, 2)


def test_pending_moves_are_known_in_advance() -> None:
    def left() -> int:
        return yet_to_move(cluster.holders.values(), cluster.tables, replication_factor=3)

    cluster = PaperCluster(zoned(a=2, b=2, c=2))
    assert left() == 0
    cluster.join(Holder(node="a3", zone="a"), Holder(node="b3", zone="b"))
    before = left()
    cluster.look()
    assert left() == pytest.approx(before, abs=1)
    assert cluster.rest() == pytest.approx(before, rel=0.2)
    assert left() == 0
