"""What the members think of each other. Pure: messages and times come in, messages and changes go
out.

After SWIM (Das, Gupta, Motivala 2002) and Lifeguard (Dadgar, Phillips, Currey 2017)::

            neither we nor those whom we ask                nobody
            hear it                                         refutes it in time
    active ---------------------------------> suspected ------------------> failed
       ^                                          |                            |
       +------- heard, vouched for, refuted ------+----------------------------+

**Detection** (SWIM §3.1). Members hear each other all the time (``failure_detector.py``), so there are no
pings. Who is not heard is *missing*: each round a few witnesses are asked whether they hear it. One
who does vouches for it, and is asked again in the next round: a broken pair of nodes is no dead
node. Where all are heard, nothing is sent.

**Suspicion** (SWIM §4.2). What is said of a member is a :class:`Claim` under its *incarnation*. Of
two claims that of the later incarnation counts, then the graver one. Only the accused raises its
incarnation, above the one under which it was accused: a restarted node has forgotten its own. There
are two differences. Nobody fails for good, for only operators remove members. And who hears a
member thinks no ill of it, whatever is said.

**Dissemination** (SWIM §4.1). Who learns something tells it to a few others in each tick, O(log n)
times in all, what it has told least first. Who says what is outdated is told the newer claim.

**Lifeguard.** *Local health*: times are those in which this node was awake (``AwakeTime``), and a
round that nobody has answered proves nothing for a while. *Suspicion*: a lone accuser waits six
times as long as one whom three others confirm. *Buddy system*: who hears the accused tells it at
once.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable
from typing import Annotated, Final, NamedTuple

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from cluster_core.common.config import MembershipConfig
from cluster_core.common.ports import Random
from cluster_core.common.types import NodeId
from cluster_core.topology.membership.failure_detector import (
    FailureDetector,
    MemberState,
    Transition,
)

__all__ = ["Claim", "Gossip", "Message", "Output"]

ROUND_S: Final = 0.5
"""Between two questions for who is missing. A stream that breaks and stands again within it, as at
a quick restart, was no news."""

WITNESSES: Final = 3
"""Asked in a round, beside those who vouched last; SWIM's k."""

LISTENERS: Final = 3
"""To whom news is told in a tick."""

TELLINGS: Final = 3
"""For each doubling of the members, of what is new; SWIM's λ."""

AT_ONCE_MAX: Final = 32
"""Claims, or questions, in a message: a few kilobytes. What is left waits for the next one."""

CONFIRMATIONS: Final = 3
"""By so many others a suspicion is as good as by all; Lifeguard's K."""

ALONE: Final = 6
"""How many times as long a suspicion lasts that nobody confirms; Lifeguard's β."""

_GRAVITY: Final[dict[MemberState, int]] = {"active": 0, "suspected": 1, "failed": 2}


class Claim(msgspec.Struct, array_like=True, frozen=True):
    """What is said of ``node``. ``accusers`` suspect it, each for itself: the first of them."""

    node: NodeId
    incarnation: Annotated[int, Meta(ge=0, lt=1 << 62)] = 0
    state: MemberState = "active"
    accusers: tuple[NodeId, ...] = ()

    @property
    def rank(self) -> tuple[int, int]:
        """Of two claims the higher one counts."""
        return self.incarnation, _GRAVITY[self.state]


class Message(msgspec.Struct, array_like=True, frozen=True):
    """May be lost. ``missing`` asks about those whom the sender does not hear; ``silent_ms`` is the
    answer: for how long its sender has not heard them, 0 for who is heard."""

    claims: tuple[Claim, ...] = ()
    missing: tuple[NodeId, ...] = ()
    silent_ms: dict[NodeId, Annotated[int, Meta(ge=0)]] = {}


class Output(NamedTuple):
    """What is to be sent, to whom; and what has changed since the last tick, in the order of the
    nodes' names."""

    messages: list[tuple[NodeId, Message]]
    changes: list[Transition]


class _Member:
    """``state`` is that of the last tick, ``claim`` what is believed since."""

    __slots__ = ("alive_at", "claim", "since", "state", "tellings", "testimonies", "voucher")

    def __init__(self, node: NodeId) -> None:
        self.claim = Claim(node)
        self.since = 0.0
        """When the claim was made, or heard."""
        self.tellings = 0
        """How many are still to be told of it."""
        self.state: MemberState = "active"
        self.alive_at = -math.inf
        """When somebody vouched for it last, or it refuted what was said."""
        self.voucher: NodeId | None = None
        self.testimonies: dict[NodeId, float] = {}
        """For how long others had not heard it when they were asked last, in seconds."""


class Gossip:
    """See the module. ``ears`` are this node's own; it watches the same members."""

    def __init__(
        self, own: NodeId, ears: FailureDetector, config: MembershipConfig, random: Random
    ) -> None:
        self._own = _Member(own)
        self._ears = ears
        self._random = random
        self._suspect_s = config.suspect_after_ms / 1000
        self._fail_s = max(0.0, config.failure_timeout_ms / 1000 - ROUND_S)
        """What is left of that silence when a round has made a suspect."""
        self._members: dict[NodeId, _Member] = {}
        self._asked: list[NodeId] = []
        """For whom this round asks."""
        self._answered = False
        self._round_ends = -math.inf
        self._outbox: list[tuple[NodeId, Message]] = []

    def set_members(self, members: Iterable[NodeId]) -> None:
        """All others. Of those who were members before, opinions stay."""
        self._members = {node: self._members.get(node) or _Member(node) for node in sorted(members)}

    def state(self, node: NodeId) -> MemberState:
        """As of the last tick. Who is no other member is ourselves: active."""
        member = self._members.get(node)
        return "active" if member is None else member.state

    def silent_s(self, node: NodeId, present: Collection[NodeId], now: float) -> float:
        """For how long neither this node has heard ``node``, nor a majority of those ``present``.

        Whom this node does not hear is no witness. So who is cut off with a few others never takes
        all the rest for lost.
        """
        member = self._members.get(node)
        if member is None:
            return 0.0
        own = self._ears.silent_s(node, now)
        silences = [own] + [
            silent_s
            for witness, silent_s in member.testimonies.items()
            if witness in present and self._ears.hears(witness, now)
        ]
        silences.sort(reverse=True)
        majority = len(present) // 2 + 1
        return min(own, silences[majority - 1]) if len(silences) >= majority else 0.0

    # What comes in.

    def step(self, sender: NodeId, message: Message, now: float) -> Output:
        """Which opinions that changes, the next tick tells."""
        if message.missing:
            self._testify(sender, message.missing, now)
        for node, silent_ms in message.silent_ms.items():
            self._hear_witness(sender, node, silent_ms / 1000, now)
        for claim in message.claims:
            self._consider(sender, claim, now)
        return Output(self._take_outbox(), [])

    def tick(self, now: float) -> Output:
        """To be called a few times a second."""
        heard = [node for node in self._members if self._ears.hears(node, now)]
        for node in heard:
            self._members[node].testimonies.clear()
            self._acquit(self._members[node], node)
        missing = sorted(self._members.keys() - heard)
        if now >= self._round_ends:
            self._judge(now)
            self._ask(missing, heard)
            self._round_ends = now + ROUND_S if missing else now
        for node in missing:
            self._condemn(self._members[node], len(heard), now)
        self._spread(heard)
        return Output(self._take_outbox(), self._changes())

    # Who is missing.

    def _ask(self, missing: list[NodeId], heard: list[NodeId]) -> None:
        self._asked, self._answered = self._some(missing, AT_ONCE_MAX), False
        vouchers = (self._members[node].voucher for node in self._asked)
        witnesses = {*self._some(heard, WITNESSES), *vouchers} if self._asked else ()
        for witness in heard:
            if witness in witnesses:
                self._send(witness, Message(missing=tuple(self._asked)))

    def _testify(self, sender: NodeId, missing: Iterable[NodeId], now: float) -> None:
        """Say for how long we have not heard them, and what else is said of them. Who has only
        begun to listen cannot say yet."""
        known = [self._members[node] for node in missing if node in self._members]
        silent_ms = {}
        for node in (one.claim.node for one in known):
            if not self._ears.hears(node, now):
                silent_ms[node] = 1 + int(self._ears.silent_s(node, now) * 1000)
            elif self._ears.knows(node):
                silent_ms[node] = 0
        claims = tuple(one.claim for one in known if one.claim.rank > (0, 0))
        self._send(sender, Message(claims, silent_ms=silent_ms))

    def _hear_witness(self, witness: NodeId, node: NodeId, silent_s: float, now: float) -> None:
        self._answered = True
        member = self._members.get(node)
        if member is None:
            return
        member.testimonies[witness] = silent_s
        if silent_s == 0:
            member.voucher, member.alive_at = witness, now
            self._acquit(member, witness)

    def _judge(self, now: float) -> None:
        """The round is over: suspect whom nobody has heard. Without an answer it takes a longer
        silence, for we may be the ones who are deaf."""
        for node in self._asked:
            member = self._members.get(node)
            if member is None or self._is_alive(member, now):
                continue
            if self._answered or self._ears.silent_s(node, now) > self._suspect_s:
                accusers = (self._own.claim.node,)
                claim = Claim(node, member.claim.incarnation, "suspected", accusers)
                self._believe(member, claim, now)

    def _is_alive(self, member: _Member, now: float) -> bool:
        """By our own ears, or somebody's word in this round or the one before."""
        heard = self._ears.hears(member.claim.node, now)
        return heard or now - member.alive_at <= 2 * ROUND_S

    def _condemn(self, member: _Member, others: int, now: float) -> None:
        """A suspicion that nobody has refuted in time is true."""
        claim = member.claim
        if claim.state == "suspected" and now - member.since >= self._patience_s(claim, others):
            self._believe(member, Claim(claim.node, claim.incarnation, "failed"), now)

    def _patience_s(self, claim: Claim, others: int) -> float:
        """Shrinks with each accuser, and the less the more there are already. ``others``: how many
        there are to confirm it."""
        enough = min(CONFIRMATIONS, others)
        confirmed = min(len(claim.accusers) - 1, enough)
        alone = 1 - math.log(confirmed + 1) / math.log(enough + 1) if enough else 0.0
        return self._fail_s * (1 + (ALONE - 1) * alone)

    # What is said.

    def _consider(self, sender: NodeId, claim: Claim, now: float) -> None:
        if claim.node == self._own.claim.node:
            self._refute(sender, claim)
            return
        member = self._members.get(claim.node)
        if member is None:
            return
        if claim.incarnation < member.claim.incarnation:
            self._send(sender, Message((member.claim,)))
        elif claim.state == "active":
            if claim.rank > member.claim.rank:
                member.alive_at = now
                self._believe(member, claim, now)
        elif self._ears.hears(claim.node, now):
            self._send(claim.node, Message((claim,)))
        elif not self._is_alive(member, now):
            self._believe(member, claim, now)

    def _refute(self, sender: NodeId, claim: Claim) -> None:
        """We are accused, perhaps of what a life before this one did not live to refute."""
        if claim.state == "active":
            return
        own = self._own
        if claim.incarnation >= own.claim.incarnation:
            own.claim = replace(own.claim, incarnation=claim.incarnation + 1)
            own.tellings = self._tellings()
        self._send(sender, Message((own.claim,)))

    def _acquit(self, member: _Member, witness: NodeId) -> None:
        """``witness`` hears it, so we think no ill of it. Others may: the accused is to know."""
        if member.claim.state != "active":
            self._send(witness, Message((member.claim,)))
            member.claim = Claim(member.claim.node, member.claim.incarnation)
            member.tellings = 0

    def _believe(self, member: _Member, claim: Claim, now: float) -> None:
        """Take over what is worse or later than what we believed, or add its accusers; and tell."""
        known = member.claim
        if claim.rank < known.rank:
            return
        if claim.rank == known.rank:
            accusers = tuple(dict.fromkeys(known.accusers + claim.accusers))[: CONFIRMATIONS + 1]
            if len(accusers) == len(known.accusers):
                return
            claim = replace(claim, accusers=accusers)
        else:
            member.since = now
        member.claim, member.tellings = claim, self._tellings()

    def _tellings(self) -> int:
        return TELLINGS * math.ceil(math.log2(len(self._members) + 2))

    def _spread(self, heard: list[NodeId]) -> None:
        news = [one for one in (self._own, *self._members.values()) if one.tellings > 0]
        news = sorted(news, key=lambda one: -one.tellings)[:AT_ONCE_MAX]
        if news:
            message = Message(tuple(one.claim for one in news))
            for listener in self._some(heard, LISTENERS):
                self._send(listener, message)
                for one in news:
                    one.tellings -= 1

    # What goes out.

    def _changes(self) -> list[Transition]:
        changes = []
        for node, member in self._members.items():
            if member.claim.state != member.state:
                changes.append(Transition(node, member.state, member.claim.state))
                member.state = member.claim.state
        return changes

    def _send(self, receiver: NodeId, message: Message) -> None:
        self._outbox.append((receiver, message))

    def _take_outbox(self) -> list[tuple[NodeId, Message]]:
        messages, self._outbox = self._outbox, []
        return messages

    def _some(self, nodes: list[NodeId], count: int) -> list[NodeId]:
        """So many of them, at random."""
        pool = nodes.copy()
        for place in range(min(count, len(pool))):
            other = self._random.randrange(place, len(pool))
            pool[place], pool[other] = pool[other], pool[place]
        return pool[:count]
