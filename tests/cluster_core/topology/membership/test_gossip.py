"""Tests of SWIM gossip: members converge on which servers are alive."""

import math
import random
from collections.abc import Iterable
from heapq import heappop, heappush
from itertools import product

import pytest

from cluster_core.common.config import MembershipConfig
from cluster_core.topology.membership.failure_detector import (
    AwakeTime,
    FailureDetector,
    MemberState,
    Transition,
)
from cluster_core.topology.membership.gossip import Gossip, Message, Rumor

CONFIG = MembershipConfig(suspect_after_ms=1_000, failure_timeout_ms=5_000)
TICK_S = 0.25
LATENCY_S = 0.02


class Node:
    """A process with its ears. ``beats``: from whom something waits in its sockets."""

    def __init__(self, network: Network, name: str, config: MembershipConfig) -> None:
        self.name = name
        self.awake = AwakeTime(network.now, 2 * TICK_S)
        self.ears = FailureDetector(config, [], network.now)
        self.gossip = Gossip(name, self.ears, config, network.random)
        self.beats: set[str] = set()
        self.asleep_until = 0.0
        self.changes: list[Transition] = []

    def read(self, now: float) -> None:
        for peer in sorted(self.beats):
            self.ears.heard(peer, now)
        self.beats.clear()


class Network:
    """Nodes under virtual time. Each sends something to all others in every tick; ``cuts`` are the
    directions in which nothing passes, and of the rest ``loss`` is lost."""

    def __init__(self, size: int, seed: int = 0, *, config: MembershipConfig = CONFIG) -> None:
        self.now = 0.0
        self.random = random.Random(seed)
        self.nodes: dict[str, Node] = {}
        self.cuts: set[tuple[str, str]] = set()
        self.loss = 0.0
        self.sent = 0
        self._events: list[tuple[float, int, Node, tuple[str, Message] | None]] = []
        self._count = 0
        for number in range(size):
            self.start(f"n{number:03}", config)
        self.tell_members()

    # What happens to nodes.

    def start(self, name: str, config: MembershipConfig = CONFIG) -> Node:
        """A process that remembers nothing."""
        node = self.nodes[name] = Node(self, name, config)
        self._at(self.now + self.random.uniform(0, TICK_S), node, None)
        return node

    def tell_members(self) -> None:
        for node in self.nodes.values():
            others = sorted(self.nodes.keys() - {node.name})
            node.ears.set_members(others, node.awake.at(self.now))
            node.gossip.set_members(others)

    def crash(self, name: str) -> Node:
        """Its streams break."""
        node = self.nodes.pop(name)
        for other in self.nodes.values():
            other.beats.discard(name)
            other.ears.lost(name, other.awake.at(self.now))
        return node

    def cut(self, sources: Iterable[str], targets: Iterable[str]) -> None:
        self.cuts |= set(product(sources, targets))

    def cut_both_ways(self, some: Iterable[str], others: Iterable[str]) -> None:
        self.cut(some, others)
        self.cut(others, some)

    # Time.

    def run(self, seconds: float) -> None:
        until = self.now + seconds
        while self._events[0][0] <= until:
            self.now, _, node, letter = heappop(self._events)
            if self.nodes.get(node.name) is not node:
                continue
            if node.asleep_until > self.now:
                self._at(node.asleep_until + self.random.uniform(0, LATENCY_S), node, letter)
            elif letter is None:
                self._tick(node)
            else:
                self._post(node, node.gossip.step(*letter, node.awake.at(self.now)).messages)
        self.now = until

    def _tick(self, node: Node) -> None:
        now = node.awake.look(self.now)
        if self.random.random() < 0.5:  # who was asleep may look at the time before its sockets
            node.read(now)
        output = node.gossip.tick(now)
        node.read(now)
        node.changes += output.changes
        self._post(node, output.messages)
        for other in self.nodes.values():
            if other is not node and self._passes(node, other):
                other.beats.add(node.name)
        self._at(self.now + TICK_S, node, None)

    def _post(self, node: Node, messages: list[tuple[str, Message]]) -> None:
        self.sent += len(messages)
        for name, message in messages:
            receiver = self.nodes.get(name)
            if receiver is not None and self._passes(node, receiver):
                delay = self.random.uniform(0, LATENCY_S)
                self._at(self.now + delay, receiver, (node.name, message))

    def _passes(self, source: Node, target: Node) -> bool:
        return (source.name, target.name) not in self.cuts and self.random.random() >= self.loss

    def _at(self, time: float, node: Node, letter: tuple[str, Message] | None) -> None:
        self._count += 1
        heappush(self._events, (time, self._count, node, letter))

    # Opinions.

    def opinions(self, name: str) -> set[MemberState]:
        """Of the others."""
        return {node.gossip.state(name) for node in self.nodes.values() if node.name != name}

    def taken_for(self, state: MemberState) -> set[str]:
        """Return the members that any server has ever seen in ``state``."""
        changes = [change for node in self.nodes.values() for change in node.changes]
        return {change.node for change in changes if change.after == state}


A, B, C, D, E = (f"n{number:03}" for number in range(5))


# Who is gone.


def test_no_gossip_is_sent_while_all_servers_are_heard() -> None:
    network = Network(10)
    network.run(60)
    assert network.sent == 0


@pytest.mark.parametrize("size", [2, 3, 5, 20])
def test_a_dead_server_is_suspected_within_a_second_and_failed_after_five(size: int) -> None:
    network = Network(size)
    network.run(2)
    network.crash(A)
    network.run(0.4)
    assert network.opinions(A) == {"active"}, "it may have restarted"
    network.run(1.0)
    assert network.opinions(A) == {"suspected"}
    network.run(3.5)
    assert network.opinions(A) == {"suspected"}
    network.run(1.0)
    assert network.opinions(A) == {"failed"}
    assert network.taken_for("suspected") == {A}


@pytest.mark.parametrize("size", [4, 10, 30, 100])
def test_a_failure_is_known_to_all_in_log_n_rounds(size: int) -> None:
    """One node has waited for long enough. The others, who never would, take its word."""
    patient = MembershipConfig(failure_timeout_ms=1 << 40)
    network = Network(size, config=patient)
    network.start(B)  # with the usual patience
    network.tell_members()
    network.run(2)
    network.crash(A)
    while network.nodes[B].gossip.state(A) != "failed":
        network.run(TICK_S / 10)
    network.run(TICK_S * math.log2(size))
    assert network.opinions(A) == {"failed"}


def test_more_confirmations_shorten_the_suspicion_timeout() -> None:
    def patience(*confirming: str) -> float:
        """Of one of ten nodes, which hears all others and gets no answer."""
        network = Network(10)
        node = network.nodes["n009"]
        others = node.ears.states().keys() - {A}
        now = since = 0.0
        while node.gossip.state(A) != "failed":
            now += TICK_S
            for other in others:
                node.ears.heard(other, now)
            node.gossip.tick(now)
            if not since and node.gossip.state(A) == "suspected":
                since = now
                node.gossip.step(B, Message((Rumor(A, 0, "suspected", confirming),)), now)
        return now - since

    alone, one, two, three = patience(), patience(B), patience(B, C), patience(B, C, D)
    assert (alone, three) == (27, 4.5)
    assert alone - one > one - two > two - three > 0
    assert patience(B, C, D, E) == three


# Who is not.


@pytest.mark.slow
def test_an_overloaded_machine_causes_no_false_suspicion() -> None:
    """For ten minutes most processes stand still again and again, for up to four seconds, and a
    tenth of all that is sent is lost. Nobody is called failed; and those who are well are not even
    suspected by those who are not."""
    network = Network(8, seed=1)
    network.loss = 0.1
    overbooked, well = sorted(network.nodes)[:5], sorted(network.nodes)[5:]
    while network.now < 600:
        network.run(network.random.uniform(0, 0.5))
        node = network.nodes[network.random.choice(overbooked)]
        if node.asleep_until + 1 < network.now:
            node.asleep_until = network.now + 4 * network.random.random()
    assert network.taken_for("failed") == set()
    assert network.taken_for("suspected") == set(overbooked)
    assert set(well).isdisjoint(network.taken_for("suspected"))


def test_a_suspended_machine_resumes_without_false_suspicion() -> None:
    network = Network(5)
    network.run(2)
    for node in network.nodes.values():
        node.asleep_until = network.now + 3600
    network.run(3660)
    assert network.taken_for("suspected") == set()
    assert network.nodes[A].gossip.silent_s(B, sorted(network.nodes), network.now) < 1


def test_a_broken_link_between_two_servers_fails_neither() -> None:
    network = Network(5)
    network.cut_both_ways([A], [B])
    network.run(600)
    assert network.taken_for("suspected") == set()
    assert network.sent <= 600 * 24, "two nodes ask three others twice a second"
    network.crash(B)
    network.run(7)
    assert network.opinions(B) == {"failed"}, (
        "and a dead one is, also for who did not hear it before"
    )


def test_a_broken_link_between_two_zones_fails_nobody() -> None:
    """Each side finds somebody in the third zone who hears the other, and asks that one again."""
    network = Network(15)
    names = sorted(network.nodes)
    network.cut_both_ways(names[:5], names[5:10])
    network.run(5)
    for node in network.nodes.values():
        node.changes.clear()
    network.run(60)
    assert network.taken_for("suspected") == network.taken_for("failed") == set()


@pytest.mark.parametrize("seed", range(5))
def test_a_one_way_link_failure_accuses_nobody_either(seed: int) -> None:
    network = Network(6, seed)
    names = sorted(network.nodes)
    for name in names:
        network.cut([name], network.random.sample(names, 1))
    network.run(60)
    assert network.taken_for("suspected") == set()


def test_an_isolated_server_accuses_all_and_is_believed_by_none() -> None:
    network = Network(5)
    network.run(2)
    network.cut(sorted(network.nodes), [A])
    network.run(60)
    assert {change.node for change in network.nodes[A].changes} == {B, C, D, E}
    assert all(not network.nodes[node].changes for node in (B, C, D, E))
    network.cuts.clear()
    network.run(1)
    assert {network.nodes[A].gossip.state(node) for node in (B, C, D, E)} == {"active"}


def test_a_server_without_responses_gives_the_others_time_to_reconnect() -> None:
    """It has been stopped, and they have given up on it."""
    node = Network(3).nodes[A]
    for peer in (B, C):
        node.ears.lost(peer, 0.0)
    for tick in range(5):
        assert node.gossip.tick(tick * TICK_S).changes == []
    node.ears.heard(B, 1.1)
    changes = [change for tick in (5, 6) for change in node.gossip.tick(tick * TICK_S).changes]
    assert changes == [Transition(C, "active", "suspected")]


def test_a_newcomer_does_not_vouch_for_the_dead() -> None:
    """It has yet to hear anybody, and gives all the benefit of the doubt. Others ask it whether it
    hears the one whom they miss."""
    network = Network(3)
    network.cut_both_ways([A], [B, C, D])
    network.run(8)
    network.start(D)
    network.tell_members()
    network.run(8)
    for node in (B, C):
        changes = [change.after for change in network.nodes[node].changes if change.node == A]
        assert changes == ["suspected", "failed"]
    assert network.opinions(A) == {"failed"}


def test_first_hand_contact_outweighs_an_accusation() -> None:
    node = Network(4).nodes[A]
    node.ears.lost(B, 0.0)
    node.gossip.step(C, Message(silent_ms={B: 0}), 0.1)
    accusation = Message((Rumor(B, 0, "suspected", (D,)),))
    assert node.gossip.step(D, accusation, 0.2).messages == []
    assert node.gossip.tick(0.25).changes == []


# Refutation.


def test_a_server_that_lost_its_incarnation_refutes_earlier_claims() -> None:
    """D hears nothing of it, neither now nor then."""
    network = Network(4)
    for _ in range(3):
        network.crash(A)
        network.run(7)
        assert network.opinions(A) == {"failed"}
        network.start(A)
        network.tell_members()
        network.cut_both_ways([A], [D])
        network.run(1.5)
        assert network.opinions(A) == {"active"}
    assert network.nodes[B].gossip._members[A].rumor == Rumor(A, 3)


def test_only_the_accused_raises_its_incarnation_above_that_of_the_accusation() -> None:
    network = Network(2)
    accused = network.nodes[A].gossip
    accusation = Message((Rumor(A, 7, "suspected", (C,)),))
    answer = [(B, Message((Rumor(A, 8),)))]
    assert accused.step(B, accusation, 0.0).messages == answer
    assert accused.step(B, accusation, 0.0).messages == answer, "which is refuted already"
    assert accused.step(B, Message((Rumor(A, 9),)), 0.0).messages == []


def test_a_server_that_hears_the_accused_tells_it_and_ignores_the_accusation() -> None:
    network = Network(3)
    accusation = Message((Rumor(A, 0, "failed"),))
    assert network.nodes[B].gossip.step(C, accusation, 0.0).messages == [(A, accusation)]
    network.run(1)
    assert network.opinions(A) == {"active"}


def test_a_refuted_claim_is_answered_with_the_refutation() -> None:
    network = Network(4)
    gossip = network.nodes[B].gossip
    gossip.step(A, Message((Rumor(A, 2),)), 0.0)
    old = Message((Rumor(A, 1, "failed"),))
    assert gossip.step(C, old, 0.0).messages == [(C, Message((Rumor(A, 2),)))]


# Members.


def test_a_joining_server_learns_which_members_are_gone() -> None:
    network = Network(5)
    network.crash(A)
    network.run(7)
    network.start(A)  # so that it is a member, to the newcomer too
    newcomer = network.start("n009")
    network.tell_members()
    network.crash(A)
    network.run(1)
    assert newcomer.gossip.state(A) == "failed"


def test_claims_are_dropped_with_their_members() -> None:
    network = Network(3)
    network.crash(A)
    network.run(7)
    gossip = network.nodes[B].gossip
    gossip.set_members([A, C, D])
    assert [gossip.state(node) for node in (A, C, D)] == ["failed", "active", "active"]
    gossip.set_members([C])
    assert gossip.state(A) == "active"
    assert gossip.step(C, Message((Rumor(A, 0, "failed"),), (A,)), 7.0).messages == [(C, Message())]


def test_messages_are_bounded_when_half_of_the_cluster_is_gone() -> None:
    network = Network(80)
    network.run(1)
    for name in sorted(network.nodes)[:40]:
        network.crash(name)
    sizes = set()
    for _ in range(8):
        network.run(TICK_S)
        letters = [letter for _, _, _, letter in network._events if letter is not None]
        sizes |= {max(len(one.rumors), len(one.missing), len(one.silent_ms)) for _, one in letters}
    assert max(sizes) == 32


# For how long nobody has heard a node.


def test_silence_counts_when_a_majority_of_the_members_confirms_it() -> None:
    network = Network(5)
    members = sorted(network.nodes)
    network.run(2)

    def silent_s(node: str) -> float:
        asked = network.nodes[A]
        return asked.gossip.silent_s(node, members, asked.awake.at(network.now))

    network.cut_both_ways([A], [B])
    network.crash(E)
    network.run(20)
    assert silent_s(B) < 1, "the others hear it"
    assert 19 < silent_s(E) <= 21
    network.cut_both_ways([B, C], [A, D])
    network.run(20)
    assert silent_s(B) == silent_s(E) == 0, "two of five have nothing to say"


def test_a_silence_report_applies_to_one_outage_only() -> None:
    """A report from a member's previous outage does not count toward the current one."""
    node = Network(3).nodes[A]
    node.gossip.step(C, Message(silent_ms={B: 100_000}), 0.0)
    node.ears.lost(B, 0.0)
    for now in (0.5, 50.0):
        node.ears.heard(C, now)
    assert node.gossip.silent_s(B, [A, B, C], 50.0) == 50
    node.ears.heard(B, 50.0)
    node.gossip.tick(50.0)
    node.ears.heard(C, 90.0)
    assert node.gossip.silent_s(B, [A, B, C], 90.0) == 0
