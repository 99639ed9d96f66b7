"""Tests of zone and region constraints on voters."""

import pytest

from cluster_core.topology.placement.zones import Zone, Zones, is_within, most_in_one


def zones_of(**zones: Zone) -> Zones:
    return Zones(zones, zones)


def test_a_location_is_a_zone_or_a_region() -> None:
    assert is_within("west/1", "west/1")
    assert is_within("west/1", "west")
    assert is_within("west", "west")
    assert not is_within("west", "west/1")
    assert not is_within("western/1", "west")
    assert not is_within(None, "west")


@pytest.mark.parametrize(("voters", "most"), [(1, 1), (2, 1), (3, 1), (4, 2), (5, 2), (7, 3)])
def test_a_quorum_survives_the_loss_of_any_zone(voters: int, most: int) -> None:
    assert most_in_one(voters) == most


def test_two_zones_give_no_zone_fault_tolerance() -> None:
    zones = zones_of(a="x", b="x", c="y")
    assert zones.crowded(["a", "b", "c"]) == []
    assert zones.open_beside(["a"], 3) == {"a", "b", "c"}


def test_of_three_zones_none_gets_a_majority() -> None:
    zones = zones_of(a="x", b="x", c="y", d="z")
    assert zones.crowded(["a", "b", "c"]) == ["a", "b"]
    assert zones.crowded(["a", "c", "d"]) == []
    assert zones.open_beside(["a", "c"], 3) == {"d"}


def test_three_regions_take_precedence_over_their_zones() -> None:
    zones = zones_of(a="x/1", b="x/2", c="y/1", d="z/1")
    assert zones.crowded(["a", "b", "c"]) == ["a", "b"]


def test_with_two_regions_zones_are_the_failure_domains() -> None:
    zones = zones_of(a="x/1", b="x/2", c="y/1")
    assert zones.crowded(["a", "b", "c"]) == []
    assert zones.open_beside(["a"], 3) == {"b", "c"}


def test_a_zone_with_only_leaving_servers_is_not_counted() -> None:
    zones = Zones({"a": "x", "b": "x", "c": "y", "d": "z"}, staying=["a", "b", "c"])
    assert zones.crowded(["a", "b", "c"]) == []


def test_a_server_without_a_zone_is_its_own_failure_domain() -> None:
    zones = zones_of(a="x", b="y", c="z", d=None, e=None)
    assert zones.crowded(["a", "d", "e"]) == []
    assert zones.open_beside(["a", "d"], 3) == {"b", "c", "d", "e"}
    assert zones.nearness("d", ["e"]) == 0


def test_five_replicas_fit_when_no_zone_needs_three() -> None:
    assert not zones_of(a="x", b="x", c="x", d="y", e="z").have_room("abcde", 5)
    assert zones_of(a="x", b="x", c="x", d="y", e="y", f="z").have_room("abcdef", 5)
    assert zones_of(a=None, b=None, c=None).have_room("abc", 3)


def test_a_shared_zone_is_closer_than_a_shared_region() -> None:
    zones = zones_of(a="x/1", b="x/1", c="x/2", d="y/1")
    assert [zones.nearness("a", [other]) for other in "bcd"] == [2, 1, 0]
