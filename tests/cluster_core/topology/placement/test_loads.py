"""Tests of the search for hops that even out the load."""

from collections.abc import Mapping

import pytest

from cluster_core.common.types import NodeId
from cluster_core.topology.placement.loads import Hop, Loads, next_hop


def loads_of(**counts: int) -> Loads:
    return Loads(counts, dict.fromkeys(counts, 1 / len(counts)))


def to_all(giver: NodeId, among: set[NodeId]) -> set[NodeId]:
    return among - {giver}


def only(ways: Mapping[NodeId, str]) -> object:
    """Return the allowed transfers between servers, whose names are single letters."""
    return lambda giver, among: among.intersection(ways.get(giver, ""))


def test_load_moves_from_the_most_to_the_least_loaded_server() -> None:
    loads = loads_of(a=12, b=10, c=8, d=1)
    assert next_hop(loads, "abcd", to_all) == Hop("a", "d")


def test_nothing_moves_within_ten_percent_of_the_share() -> None:
    loads = loads_of(a=110, b=100, c=90)
    assert next_hop(loads, "abc", to_all) is None
    assert (loads.most("a"), loads.least("a")) == (110, 90)


def test_small_numbers_are_rounded_away_from_the_share() -> None:
    loads = loads_of(a=2, b=1, c=1)
    assert (loads.most("a"), loads.least("a")) == (2, 1)


def test_nothing_moves_to_an_ineligible_server() -> None:
    loads = loads_of(a=12, b=1, c=2)
    assert next_hop(loads, "ac", to_all) == Hop("a", "c")
    assert next_hop(loads, "", to_all) is None


def test_a_server_too_full_for_its_share_gives_although_others_have_more() -> None:
    loads = Loads({"big": 20, "small": 10}, {"big": 0.8, "small": 0.2})
    assert next_hop(loads, ["big", "small"], to_all) == Hop("small", "big")


def test_a_chain_of_moves_starts_with_its_last_hop() -> None:
    loads = loads_of(a=8, b=7, c=2)
    ways = only({"a": "b", "b": "c"})
    assert next_hop(loads, "abc", ways) == Hop("b", "c")  # type: ignore[arg-type]
    loads.replace("b", "c")
    assert next_hop(loads, "abc", ways) == Hop("a", "b")  # type: ignore[arg-type]


def test_no_hop_worsens_the_balance() -> None:
    assert next_hop(loads_of(a=2, b=1, c=0, d=0, e=0), "ab", to_all) is None


def test_variance_is_computed_for_empty_and_nonempty_loads() -> None:
    assert Loads({}, {}).variance == 0.0
    assert loads_of(a=1, b=3).variance == pytest.approx(1.0)
    assert Loads({"a": 1, "b": 3}, {"a": 0.25, "b": 0.75}).variance == pytest.approx(0.0)
