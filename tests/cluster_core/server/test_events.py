"""Tests of the events that changes of the member list produce."""

from cluster_core.server.events import member_events
from cluster_core.topology.membership.bootstrap import Profile
from cluster_core.topology.membership.handshake import SPOKEN
from cluster_core.topology.membership.members import Member, MemberList


def profile(name: str, disk: int = 1) -> Profile:
    return Profile(
        node_id=name,
        store_id=f"{name}/{disk}",
        address=f"{name}:1",
        supported_version=SPOKEN.newest,
    )


MEMBERS = MemberList(
    0, tuple(Member(f"node{n}", n, profile(f"node{n}"), "active") for n in (1, 2)), (1,), 3
)


def news(before: MemberList, after: MemberList) -> list[tuple[str, str, str | None]]:
    return [(str(one.type), one.node, one.detail) for one in member_events(before, after)]


def test_a_join_is_published_when_the_server_has_arrived() -> None:
    asked = MEMBERS.admit(profile("node3"), heard=())
    assert news(MEMBERS, asked) == []
    assert news(asked, asked.activate("node3")) == [("NodeJoined", "node3", None)]
    assert news(MEMBERS, asked.activate("node3")) == [("NodeJoined", "node3", None)]
    assert news(asked, asked.remove(["node3"])) == []


def test_a_membership_event_is_logged_as_a_sentence() -> None:
    left = MEMBERS.drain("node2").remove(["node2"])
    came = MEMBERS.admit(profile("node3"), heard=()).activate("node3")
    lines = [
        str(one)
        for after in (came, MEMBERS.lose("node2"), left)
        for one in member_events(MEMBERS, after)
    ]
    assert lines == [
        "node3 has joined",
        "node2: it was forced out; others replace it",
        "node2 has left",
    ]


def test_a_departure_is_published_when_decided_and_when_complete() -> None:
    drained = MEMBERS.drain("node2")
    ((type_, node, detail),) = news(MEMBERS, drained)
    assert (type_, node) == ("ConfigChanged", "node2")
    assert detail == "it is draining and leaves once its replicas have moved"
    assert news(drained, drained.keep("node2")) == [
        ("ConfigChanged", "node2", "its removal was cancelled")
    ]
    assert news(drained, drained.remove(["node2"])) == [("NodeLeft", "node2", None)]


def test_a_replaced_server_is_published_with_its_successor() -> None:
    lost = MEMBERS.lose("node2")
    after = lost.admit(profile("node2", disk=2), heard=()).activate("node2#3")
    told = [(type_, node) for type_, node, _ in news(MEMBERS, after)]
    assert told == [("ConfigChanged", "node2"), ("NodeJoined", "node2#3")]


def test_zone_and_role_changes_are_published() -> None:
    moved = MEMBERS.describe("node1", zone="eu/1", role="witness")
    assert news(MEMBERS, moved) == [("ConfigChanged", "node1", "it is a witness in zone eu/1")]
    back = moved.describe("node1", zone=None, role="voter")
    assert news(moved, back) == [("ConfigChanged", "node1", "it is a voter in no zone")]


def test_a_lost_server_and_a_changed_weight_are_published() -> None:
    known = MEMBERS.describe("node1", zone=None, role="voter", given_up=True)
    assert news(MEMBERS, known) == [
        ("ConfigChanged", "node1", "it was declared dead; others replace it")
    ]
    assert news(known, known.hear(["node1", "node2"])) == [("ConfigChanged", "node1", "it is back")]
    larger = MEMBERS.describe("node1", zone=None, role="voter", virtual_nodes=200)
    assert news(MEMBERS, larger) == [("ConfigChanged", "node1", "it counts as 200 virtual nodes")]
