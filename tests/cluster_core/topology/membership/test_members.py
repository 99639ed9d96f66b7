"""Tests of the member list: joining, leaving and reusing names."""

from collections.abc import Callable

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, Refused
from cluster_core.topology.membership import members
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.handshake import SPOKEN
from cluster_core.topology.membership.members import MemberList, State, initial_members


def profile(name: str, disk: int = 1) -> Profile:
    return Profile(name, f"disk {disk} of {name}", f"{name}:1", supported_version=SPOKEN.newest)


FOUNDED = initial_members(InitialCluster.of(map(profile, "abc"), ClusterConfig()))


def states(of: MemberList) -> dict[str, State]:
    return {member.node_id: member.state for member in of.members}


def test_founding_members_are_active_and_numbered_like_their_replicas() -> None:
    assert states(FOUNDED) == dict.fromkeys("abc", "active")
    assert FOUNDED.meta_table().members == {1: "a", 2: "b", 3: "c"}
    assert (FOUNDED.version, FOUNDED.next_number) == (0, 4)


def test_a_repeated_join_returns_the_same_member() -> None:
    joined = FOUNDED.admit(profile("d"), heard=())
    assert states(joined)["d"] == "joining"
    assert joined.meta_table().learners == (4,)
    assert joined.admit(profile("d"), heard=()) is joined


def test_a_name_stays_taken_until_its_server_is_lost() -> None:
    with pytest.raises(AlreadyExists, match="`kotoba members remove b --force`"):
        FOUNDED.admit(profile("b", disk=2), heard=())
    again = FOUNDED.lose("b").admit(profile("b", disk=2), heard=())
    assert states(again) == {"a": "active", "b": "lost", "c": "active", "b#4": "joining"}
    assert again.named("b").node_id == "b#4"
    with pytest.raises(AlreadyExists, match="another server has joined as b"):
        again.keep("b")


def test_a_disk_wiped_before_joining_completes_releases_its_name() -> None:
    joined = FOUNDED.admit(profile("d"), heard=())
    again = joined.admit(profile("d", disk=2), heard=())
    assert states(again) == {**states(FOUNDED), "d": "removed", "d#5": "joining"}
    with pytest.raises(AlreadyExists):
        joined.admit(profile("d", disk=2), heard=["d"])


def test_a_removed_server_cannot_return_with_the_same_disk() -> None:
    left = FOUNDED.remove(["c"])
    with pytest.raises(Refused, match="start it with an empty data folder"):
        left.admit(profile("c"), heard=())
    assert states(left.admit(profile("c", disk=2), heard=()))["c#4"] == "joining"
    with pytest.raises(NotFound):
        left.named("c")
    assert left.meta_table().members[3] == "c"  # it is to hear of that
    assert left.meta_table().wanted == (1, 2)


def test_the_last_member_cannot_be_removed() -> None:
    with pytest.raises(InvalidRequest, match="`kotoba members keep NAME`"):
        FOUNDED.lose("a").lose("b").lose("c")


def test_a_server_that_never_arrived_does_not_serve_once_removed() -> None:
    assert states(FOUNDED.admit(profile("d"), heard=()).lose("d"))["d"] == "removed"


def test_only_recent_removals_are_kept_and_no_id_is_reused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(members, "REMOVED_MAX", 2)
    left = FOUNDED.remove(["a"])
    for disk in range(4):
        joined = left.admit(profile("d", disk), heard=())
        left = joined.lose(joined.named("d").node_id)
    assert list(states(left)) == ["b", "c", "d#6", "d#7"]
    assert "a#8" in states(left.admit(profile("a", disk=2), heard=()))


@pytest.mark.parametrize("leave", [MemberList.drain, MemberList.lose])
def test_a_membership_decision_can_be_reverted(
    leave: Callable[[MemberList, str], MemberList],
) -> None:
    leaving = leave(FOUNDED, "a")
    assert leaving.version == 1
    assert states(leaving.keep("a")) == states(FOUNDED)


def test_a_no_op_change_does_not_bump_the_version() -> None:
    assert FOUNDED.keep("a") is FOUNDED
    assert FOUNDED.activate("a") is FOUNDED
    assert FOUNDED.prefer(FOUNDED.voters) is FOUNDED
    assert FOUNDED.remove([]) is FOUNDED
    drained = FOUNDED.drain("a")
    assert drained.drain("a") is drained


def test_voters_that_are_not_lost_are_the_cluster_time_sources() -> None:
    alone = initial_members(InitialCluster.of([profile("a")], ClusterConfig()))
    two = alone.admit(profile("b"), heard=()).activate("b")
    assert two.timekeepers == ["a"]
    assert FOUNDED.drain("a").timekeepers == ["a", "b", "c"]
    assert FOUNDED.lose("a").timekeepers == ["b", "c"]


def test_the_number_of_members_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(members, "MEMBERS_MAX", 3)
    with pytest.raises(InvalidRequest, match="at most 3 members"):
        FOUNDED.admit(profile("d"), heard=())


def test_the_cluster_version_never_falls_and_refuses_an_older_release() -> None:
    version = FOUNDED.cluster_version + 1
    upgraded = FOUNDED.upgrade(version)
    assert upgraded.version > FOUNDED.version
    assert upgraded.upgrade(version - 1) is upgraded
    with pytest.raises(Refused, match=f"this cluster has version {version}; upgrade d"):
        upgraded.admit(profile("d"), heard=())
    joined = upgraded.admit(Profile("d", "disk", "d:1", supported_version=version), heard=())
    assert (states(joined)["d"], joined.cluster_version) == ("joining", version)
