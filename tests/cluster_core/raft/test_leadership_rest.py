"""Tests of quiescence: when a leader stops its heartbeats, and when it resumes them."""

import pytest

from cluster_core.raft import Change, Raft, Role
from cluster_core.raft.messages import Heartbeat, Message
from tests.cluster_core.raft.replicas import CONFIG, Group, role_of

OTHERS = (2, 3)


def tick(group: Group, following: tuple[int, ...] = OTHERS, absent: tuple[int, ...] = ()) -> int:
    """One tick of the leader, 1; how many heartbeats it takes."""
    group.raft(1).tick(following, absent)
    group[1].work()
    count = sum(isinstance(message, Heartbeat) for message in group.network)
    group.stabilize()
    return count


def at_rest(group: Group) -> Raft:
    raft = group.elect(1)
    while tick(group):
        pass
    assert raft.is_quiescent
    return raft


def test_a_leader_never_quiesces_without_host_level_liveness() -> None:
    group = Group()
    raft = group.elect(1)
    for _ in range(5):
        assert tick(group, ()) == 2
        assert tick(group, (2,)) == 2
    assert not raft.is_quiescent


def test_a_group_quiesces_once_everything_is_acknowledged() -> None:
    group = Group(learners=(4,))
    group.elect(1)
    assert tick(group, (2, 3, 4)) == 3, "the learner may not know how far the log is committed"
    assert [tick(group, (2, 3, 4)) for _ in range(30)] == [0] * 30
    assert group.raft(1).role is Role.LEADER


def test_a_lost_heartbeat_is_resent() -> None:
    group = Group(learners=(4,))
    raft = group.elect(1)
    group.cut.add((1, 4))
    assert [tick(group, (2, 3, 4)) for _ in range(5)] == [3] * 5
    group.heal()
    assert tick(group, (2, 3, 4)) == 3
    assert tick(group, (2, 3, 4)) == 0
    assert raft.is_quiescent


def test_an_entry_wakes_the_group_until_all_have_it() -> None:
    group = Group()
    raft = at_rest(group)
    group[2].slow = group[3].slow = True
    raft.propose(b"x")
    assert not raft.is_quiescent
    assert tick(group) == 2
    group[2].slow = False
    group.stabilize()
    assert raft.commit == raft.last_index
    assert tick(group) == 2, "3 does not have it"
    group[3].slow = False
    group.stabilize()
    assert tick(group) == 0


def tick_with_level(group: Group, following: tuple[int, ...] = OTHERS) -> bool:
    """One tick of the leader, with the others absent; True if it quiesces."""
    group.raft(1).tick(following, set(OTHERS) - set(following))
    is_quiescent = group.raft(1).is_quiescent
    group.stabilize()
    return is_quiescent


def test_a_group_quiesces_at_once_if_the_level_tells_the_commit_index() -> None:
    group = Group()
    raft = at_rest(group)
    raft.propose(b"x")
    group.stabilize()
    assert tick_with_level(group)
    assert raft.level == raft.last_index


def test_a_level_below_the_commit_index_needs_a_heartbeat() -> None:
    group = Group()
    raft = at_rest(group)
    group.isolate(3)
    raft.propose(b"x")
    group.stabilize()
    assert [tick_with_level(group, (2,)) for _ in range(2)] == [False, True]
    assert raft.level < raft.commit


def test_a_follower_commits_up_to_a_level_that_its_log_has() -> None:
    group = Group()
    at_rest(group)
    index, term = group.raft(1).propose(b"x")
    group[1].work()
    group.deliver(1, 2)
    assert group.raft(2).hear_leader(1, term, index)
    assert not group.raft(3).hear_leader(1, term, index)
    assert [group.raft(follower).commit for follower in OTHERS] == [index, index - 1]


def test_a_leader_with_unreplicated_entries_does_not_quiesce() -> None:
    """Its followers have an entry, but no quorum has it on its disks."""
    group = Group()
    raft = at_rest(group)
    group[1].slow = True
    raft.propose(b"x")
    group.isolate(3)
    group.stabilize()
    assert raft.match_index(2) == raft.last_index > raft.commit
    assert tick(group, (2,), (3,)) == 2


def test_an_unreachable_follower_does_not_prevent_quiescence() -> None:
    group = Group()
    raft = at_rest(group)
    group.isolate(3)
    raft.propose(b"x")
    group.stabilize()
    beats = [tick(group, (2,), (3,)) for _ in range(3 * CONFIG.election_ticks)]
    assert beats[-1] == 0
    assert sum(beats) < 12, "once for the entry, and once for how much of the log is needed"
    group.heal()
    assert tick(group, (2,)) == 2


def test_a_leader_without_a_quorum_does_not_quiesce_and_steps_down() -> None:
    group = Group()
    raft = at_rest(group)
    group.isolate(1)
    for _ in range(2 * CONFIG.election_ticks):
        tick(group, (), OTHERS)
        assert not raft.is_quiescent
    assert role_of(raft) is Role.FOLLOWER


def test_a_follower_told_that_its_leader_is_alive_does_not_campaign() -> None:
    group = Group()
    at_rest(group)
    raft = group.raft(2)
    for _ in range(5 * CONFIG.election_ticks):
        raft.tick()
        assert not raft.hear_leader(1, raft.term)
    assert (raft.role, raft.leader) == (Role.FOLLOWER, 1)


def test_a_lost_leader_that_is_heard_again_is_followed_and_reported_once() -> None:
    group = Group()
    at_rest(group)
    raft = group.raft(2)
    raft.leader_lost()
    assert raft.hear_leader(1, raft.term)
    assert raft.leader == 1
    assert not raft.hear_leader(1, raft.term)


@pytest.mark.parametrize("ahead", [-1, 1])
def test_a_leader_of_another_term_is_left_to_heartbeats(ahead: int) -> None:
    group = Group()
    at_rest(group)
    raft = group.raft(2)
    raft.leader_lost()
    assert not raft.hear_leader(1, raft.term + ahead)
    assert (raft.leader, raft.term) == (0, 1)


def test_learners_also_quiesce_and_are_not_contacted_by_reads() -> None:
    group = Group(learners=(4,))
    raft = at_rest_with(group, (2, 3, 4))
    raft.read_index(1)
    group[1].work()
    assert [message.target for message in heartbeats(group.network)] == [2, 3]


def test_a_membership_change_ends_quiescence() -> None:
    group = Group()
    raft = at_rest(group)
    group.join(4)
    raft.propose_configuration(Change(add_learners=(4,)))
    assert not raft.is_quiescent


def at_rest_with(group: Group, following: tuple[int, ...]) -> Raft:
    raft = group.elect(1)
    while tick(group, following):
        pass
    return raft


def heartbeats(messages: list[Message]) -> list[Heartbeat]:
    return [message for message in messages if isinstance(message, Heartbeat)]
