"""Tests of the basic value types."""

from cluster_core.common.types import listing_order, title_of


def test_server_names_are_sorted_in_natural_order() -> None:
    names = ["node10", "node3#12", "node2", "a", "10", "node3", "node1", "9"]
    listed = ["9", "10", "a", "node1", "node2", "node3", "node3#12", "node10"]
    assert sorted(names, key=listing_order) == listed


def test_groups_have_user_facing_names() -> None:
    assert [title_of(group) for group in (0, 1, 18)] == [
        "the meta group",
        "partition 0",
        "partition 17",
    ]
