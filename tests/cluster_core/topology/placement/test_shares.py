"""Tests of weighted replica shares."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster_core.common.types import NodeId
from cluster_core.topology.placement.shares import shares

nodes = st.dictionaries(
    st.text("abcdefgh", min_size=1, max_size=3),
    st.tuples(st.integers(1, 1_000), st.none() | st.sampled_from("xyz")),
    min_size=1,
)


def equal(**zones: str | None) -> dict[NodeId, float]:
    return shares(dict.fromkeys(zones, 100), zones, voters=3)


def test_without_zones_all_shares_are_equal() -> None:
    assert equal(a=None, b=None, c=None, d=None) == pytest.approx(dict.fromkeys("abcd", 0.25))


def test_a_share_is_proportional_to_the_weight() -> None:
    found = shares({"a": 100, "b": 100, "c": 50, "d": 150}, dict.fromkeys("abcd"), voters=1)
    assert found == pytest.approx({"a": 0.25, "b": 0.25, "c": 0.125, "d": 0.375})


def test_no_server_has_more_than_one_replica_of_each_partition() -> None:
    found = shares({"a": 900, "b": 100, "c": 100, "d": 100}, dict.fromkeys("abcd"), voters=3)
    assert found == pytest.approx({"a": 1 / 3, "b": 2 / 9, "c": 2 / 9, "d": 2 / 9})


def test_the_excess_of_a_capped_zone_goes_to_the_others() -> None:
    found = equal(a="x", b="x", c="x", d="x", e="y", f="z")
    assert found == pytest.approx({**dict.fromkeys("abcd", 1 / 12), "e": 1 / 3, "f": 1 / 3})


@settings(deadline=None)
@given(nodes, st.integers(1, 7))
def test_shares_never_exceed_the_total(
    nodes: dict[NodeId, tuple[int, str | None]], voters: int
) -> None:
    weights = {node: weight for node, (weight, _) in nodes.items()}
    found = shares(weights, {node: zone for node, (_, zone) in nodes.items()}, voters)
    assert found.keys() == nodes.keys()
    assert all(0 < share <= 1 / voters + 1e-9 for share in found.values())
    assert sum(found.values()) <= 1 + 1e-9
