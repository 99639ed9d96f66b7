"""Tests of choosing one, three or five voters for the meta group."""

from collections import Counter
from collections.abc import Sequence

import msgspec
import pytest

from cluster_core.common.types import NodeId
from cluster_core.topology.placement.layout import Holder, Standing
from cluster_core.topology.placement.meta_voters import first_voters, next_voters
from tests.cluster_core.topology.placement.paper_cluster import named, zoned


def turned(holders: Sequence[Holder], standing: Standing, *nodes: NodeId) -> list[Holder]:
    return [
        msgspec.structs.replace(one, standing=standing) if one.node in nodes else one
        for one in holders
    ]


def resting(holders: Sequence[Holder], voters: Sequence[NodeId]) -> list[int]:
    """How many there are after each change, from ``voters`` on."""
    widths = [len(voters)]
    while (better := next_voters(holders, voters)) != list(voters):
        voters = better
        widths.append(len(voters))
    return widths


@pytest.mark.parametrize(
    ("members", "voters"), [(1, 1), (2, 2), (3, 3), (4, 3), (5, 5), (6, 5), (9, 5)]
)
def test_a_new_cluster_has_the_expected_number_of_meta_voters(members: int, voters: int) -> None:
    assert len(first_voters(named(members))) == voters


def test_voters_grow_from_one_to_three_to_five_in_one_change_each() -> None:
    assert resting(named(2), ["node1"]) == [1]
    assert resting(named(4), ["node1"]) == [1, 3]
    assert resting(named(6), ["node1"]) == [1, 3, 5]


def test_voters_do_not_become_two_when_a_new_server_is_unreachable() -> None:
    holders = turned(named(3), "keeps", "node2")
    assert next_voters(holders, ["node1"]) == ["node1"]


def test_five_voters_become_three_when_four_members_remain() -> None:
    five = [one.node for one in named(5)]
    holders = turned(named(5), "draining", "node2")
    assert next_voters(holders, five) == ["node1", "node3", "node4"]
    assert next_voters(named(5), five) == five


def test_an_unreachable_member_is_not_treated_as_removed() -> None:
    five = [one.node for one in named(5)]
    holders = turned(turned(named(6), "draining", "node2"), "keeps", "node6")
    assert len(next_voters(holders, five)) == 5
    assert next_voters(turned(named(5), "silent", "node2"), five) == five


def test_three_voters_become_one_when_two_members_remain() -> None:
    holders = turned(named(3), "draining", "node1")
    assert next_voters(holders, ["node1", "node2", "node3"]) == ["node2"]


@pytest.mark.parametrize("standing", ["silent", "lost"])
def test_a_lost_voter_is_kept_until_there_is_a_replacement(standing: Standing) -> None:
    voters = ["node1", "node2", "node3"]
    assert next_voters(turned(named(3), standing, "node2"), voters) == voters
    assert next_voters(turned(named(4), standing, "node2"), voters) == ["node1", "node4", "node3"]


def test_a_witness_has_no_vote() -> None:
    holders = [*named(3), Holder(node="witness", witness=True)]
    assert "witness" not in first_voters(holders)
    holders = [Holder(node="node1", witness=True), *named(4)[1:]]
    assert next_voters(holders, ["node1", "node2", "node3"]) == ["node4", "node2", "node3"]


def test_voters_are_in_distinct_zones() -> None:
    holders = zoned(a=3, b=3, c=3)
    zones = {one.node: one.zone for one in holders}
    voters = first_voters(holders)
    assert sorted(Counter(zones[node] for node in voters).values()) == [1, 2, 2]
    holders = turned(holders, "lost", voters[0])
    assert max(Counter(zones[node] for node in next_voters(holders, voters)).values()) == 2


def test_a_zone_with_a_majority_gives_up_a_vote_to_another_zone() -> None:
    holders = zoned(a=3, b=1, c=1)
    assert Counter(node[0] for node in next_voters(holders, ["a1", "a2", "b1"])) == {
        "a": 1,
        "b": 1,
        "c": 1,
    }


def test_the_preferred_zone_leads() -> None:
    assert next_voters(zoned(a=1, b=1, c=1), ["a1", "b1", "c1"], ["c", "b"]) == ["c1", "b1", "a1"]
