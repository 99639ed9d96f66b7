"""SWIM gossip for failure detection. Pure: messages and times in, messages and transitions out.

Based on SWIM (Das, Gupta, Motivala 2002) and Lifeguard (Dadgar, Phillips, Currey 2017)::

                 not heard directly                         not refuted
                 or by any witness                          in time
       active ---------------------------------> suspected ------------------> failed
          ^                                          |                            |
          +------- heard, vouched for, refuted ------+----------------------------+

**Detection** (SWIM §3.1). Members hear each other constantly (``failure_detector.py``), so there
are no pings. For a *missing* member, a few witnesses are probed each round. A witness that hears it
vouches for it and is probed again in the next round, so one broken link does not fail a server.
Nothing is sent while all members are heard.

**Suspicion** (SWIM §4.2). A :class:`Rumor` about a member carries its *incarnation*. The later
incarnation wins, then the worse state. Only the accused raises its incarnation, to above that of
the accusation, since a restarted server has forgotten its own. There are two differences from SWIM:
failure is never final, because only operators remove members, and a server ignores accusations
against a member that it hears.

**Dissemination** (SWIM §4.1). Each update is sent to a few members per tick, O(log n) times in all,
least-sent first. The sender of an outdated rumor gets the newer one in reply.

**Lifeguard.** *Local health*: time counts only while this server is awake (``AwakeTime``), and a
round without responses proves nothing for a while. *Suspicion*: an unconfirmed suspicion lasts six
times as long as one with three confirmations. *Buddy system*: a server that hears the accused
notifies it at once.
"""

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

__all__ = ["Gossip", "Message", "Output", "Rumor"]

ROUND_S: Final = 0.5
"""The probe interval. A stream that reconnects within it, as after a quick restart, raises no
suspicion.
"""

WITNESSES: Final = 3
"""Witnesses probed per round, besides those that vouched last; SWIM's k."""

LISTENERS: Final = 3
"""The gossip fan-out per tick."""

TELLINGS: Final = 3
"""Retransmissions of an update for each doubling of the cluster size; SWIM's λ."""

AT_ONCE_MAX: Final = 32
"""Claims or probes per message, a few kilobytes. The rest wait for the next message."""

CONFIRMATIONS: Final = 3
"""The confirmations that give the shortest suspicion timeout; Lifeguard's K."""

ALONE: Final = 6
"""The timeout multiplier for an unconfirmed suspicion; Lifeguard's β."""

_GRAVITY: Final[dict[MemberState, int]] = {"active": 0, "suspected": 1, "failed": 2}


class Rumor(msgspec.Struct, array_like=True, frozen=True):
    """A rumor about a member's state. ``accusers`` are the first to suspect it independently."""

    node: NodeId
    incarnation: Annotated[int, Meta(ge=0, lt=1 << 62)] = 0
    state: MemberState = "active"
    accusers: tuple[NodeId, ...] = ()

    @property
    def rank(self) -> tuple[int, int]:
        """The precedence of the rumor: the higher rank wins."""
        return self.incarnation, _GRAVITY[self.state]


class Message(msgspec.Struct, array_like=True, frozen=True):
    """A gossip message, which may be lost.

    ``missing`` probes for members that the sender does not hear. ``silent_ms`` is the response: the
    time since its sender last heard each of them, or 0 if it hears them now.
    """

    rumors: tuple[Rumor, ...] = ()
    missing: tuple[NodeId, ...] = ()
    silent_ms: dict[NodeId, Annotated[int, Meta(ge=0)]] = {}


class Output(NamedTuple):
    """Messages to send, and the transitions since the last tick, ordered by server name."""

    messages: list[tuple[NodeId, Message]]
    changes: list[Transition]


class _Member:
    """The view of one member: ``state`` as of the last tick, and the current ``rumor``."""

    __slots__ = ("alive_at", "rumor", "since", "state", "tellings", "testimonies", "voucher")

    def __init__(self, node: NodeId) -> None:
        self.rumor = Rumor(node)
        self.since = 0.0
        """The time when the rumor was made or received."""
        self.tellings = 0
        """The remaining retransmissions of the rumor."""
        self.state: MemberState = "active"
        self.alive_at = -math.inf
        """The last time that a witness vouched for it or that it refuted a rumor."""
        self.voucher: NodeId | None = None
        self.testimonies: dict[NodeId, float] = {}
        """The seconds of silence that each witness last reported."""


class Gossip:
    """The gossip state machine. ``ears`` is the local failure detector for the same members."""

    def __init__(
        self, own: NodeId, ears: FailureDetector, config: MembershipConfig, random: Random
    ) -> None:
        self._own = _Member(own)
        self._ears = ears
        self._random = random
        self._suspect_s = config.suspect_after_ms / 1000
        self._fail_s = max(0.0, config.failure_timeout_ms / 1000 - ROUND_S)
        """The failure timeout minus the round that it takes to raise a suspicion."""
        self._members: dict[NodeId, _Member] = {}
        self._asked: list[NodeId] = []
        """The members probed for in this round."""
        self._answered = False
        self._round_ends = -math.inf
        self._outbox: list[tuple[NodeId, Message]] = []

    def set_members(self, members: Iterable[NodeId]) -> None:
        """Set the other members. Existing ones keep their state."""
        self._members = {node: self._members.get(node) or _Member(node) for node in sorted(members)}

    def state(self, node: NodeId) -> MemberState:
        """Return the state as of the last tick. An unknown member is this server, so active."""
        member = self._members.get(node)
        return "active" if member is None else member.state

    def is_alive(self, node: NodeId, now: float) -> bool:
        """Return True if this server or a witness has just heard ``node``."""
        member = self._members.get(node)
        return member is not None and self._is_alive(member, now)

    def silent_s(self, node: NodeId, present: Collection[NodeId], now: float) -> float:
        """Return the time since this server or a majority of ``present`` last heard ``node``.

        Only witnesses that this server hears count, so a minority partition never considers the
        majority lost.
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

    # Inputs.

    def step(self, sender: NodeId, message: Message, now: float) -> Output:
        """Process a message. The next tick reports any resulting transitions."""
        if message.missing:
            self._testify(sender, message.missing, now)
        for node, silent_ms in message.silent_ms.items():
            self._hear_witness(sender, node, silent_ms / 1000, now)
        for rumor in message.rumors:
            self._consider(sender, rumor, now)
        return Output(self._take_outbox(), [])

    def tick(self, now: float) -> Output:
        """Advance the timers. Call this a few times a second."""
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

    # Probing.

    def _ask(self, missing: list[NodeId], heard: list[NodeId]) -> None:
        self._asked, self._answered = self._some(missing, AT_ONCE_MAX), False
        vouchers = (self._members[node].voucher for node in self._asked)
        witnesses = {*self._some(heard, WITNESSES), *vouchers} if self._asked else ()
        for witness in heard:
            if witness in witnesses:
                self._send(witness, Message(missing=tuple(self._asked)))

    def _testify(self, sender: NodeId, missing: Iterable[NodeId], now: float) -> None:
        """Respond to a probe with silence times and known rumors, omitting members not yet
        heard.
        """
        known = [self._members[node] for node in missing if node in self._members]
        silent_ms = {}
        for node in (one.rumor.node for one in known):
            if not self._ears.hears(node, now):
                silent_ms[node] = 1 + int(self._ears.silent_s(node, now) * 1000)
            elif self._ears.knows(node):
                silent_ms[node] = 0
        rumors = tuple(one.rumor for one in known if one.rumor.rank > (0, 0))
        self._send(sender, Message(rumors, silent_ms=silent_ms))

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
        """End the round by suspecting members that no witness heard.

        Without any response a longer silence is required, since the fault may be local.
        """
        for node in self._asked:
            member = self._members.get(node)
            if member is None or self._is_alive(member, now):
                continue
            if self._answered or self._ears.silent_s(node, now) > self._suspect_s:
                accusers = (self._own.rumor.node,)
                rumor = Rumor(node, member.rumor.incarnation, "suspected", accusers)
                self._believe(member, rumor, now)

    def _is_alive(self, member: _Member, now: float) -> bool:
        """Return True if the member is heard here, or was vouched for in the last two rounds."""
        heard = self._ears.hears(member.rumor.node, now)
        return heard or now - member.alive_at <= 2 * ROUND_S

    def _condemn(self, member: _Member, others: int, now: float) -> None:
        """Mark the member as failed if its suspicion was not refuted in time."""
        rumor = member.rumor
        if rumor.state == "suspected" and now - member.since >= self._patience_s(rumor, others):
            self._believe(member, Rumor(rumor.node, rumor.incarnation, "failed"), now)

    def _patience_s(self, rumor: Rumor, others: int) -> float:
        """Return the suspicion timeout, which falls logarithmically with confirmations.

        ``others`` is the number of members that could confirm.
        """
        enough = min(CONFIRMATIONS, others)
        confirmed = min(len(rumor.accusers) - 1, enough)
        alone = 1 - math.log(confirmed + 1) / math.log(enough + 1) if enough else 0.0
        return self._fail_s * (1 + (ALONE - 1) * alone)

    # Claims.

    def _consider(self, sender: NodeId, rumor: Rumor, now: float) -> None:
        if rumor.node == self._own.rumor.node:
            self._refute(sender, rumor)
            return
        member = self._members.get(rumor.node)
        if member is None:
            return
        if rumor.incarnation < member.rumor.incarnation:
            self._send(sender, Message((member.rumor,)))
        elif rumor.state == "active":
            if rumor.rank > member.rumor.rank:
                member.alive_at = now
                self._believe(member, rumor, now)
        elif self._ears.hears(rumor.node, now):
            self._send(rumor.node, Message((rumor,)))
        elif not self._is_alive(member, now):
            self._believe(member, rumor, now)

    def _refute(self, sender: NodeId, rumor: Rumor) -> None:
        """Refute an accusation of this server, which may date from before a restart."""
        if rumor.state == "active":
            return
        own = self._own
        if rumor.incarnation >= own.rumor.incarnation:
            own.rumor = replace(own.rumor, incarnation=rumor.incarnation + 1)
            own.tellings = self._tellings()
        self._send(sender, Message((own.rumor,)))

    def _acquit(self, member: _Member, witness: NodeId) -> None:
        """Clear a suspicion because ``witness`` hears the member, and let the accused know of
        it.
        """
        if member.rumor.state != "active":
            self._send(witness, Message((member.rumor,)))
            member.rumor = Rumor(member.rumor.node, member.rumor.incarnation)
            member.tellings = 0

    def _believe(self, member: _Member, rumor: Rumor, now: float) -> None:
        """Adopt a higher-ranking rumor, or merge the accusers of an equal one, and spread it."""
        known = member.rumor
        if rumor.rank < known.rank:
            return
        if rumor.rank == known.rank:
            accusers = tuple(dict.fromkeys(known.accusers + rumor.accusers))[: CONFIRMATIONS + 1]
            if len(accusers) == len(known.accusers):
                return
            rumor = replace(rumor, accusers=accusers)
        else:
            member.since = now
        member.rumor, member.tellings = rumor, self._tellings()

    def _tellings(self) -> int:
        return TELLINGS * math.ceil(math.log2(len(self._members) + 2))

    def _spread(self, heard: list[NodeId]) -> None:
        news = [one for one in (self._own, *self._members.values()) if one.tellings > 0]
        news = sorted(news, key=lambda one: -one.tellings)[:AT_ONCE_MAX]
        if news:
            message = Message(tuple(one.rumor for one in news))
            for listener in self._some(heard, LISTENERS):
                self._send(listener, message)
                for one in news:
                    one.tellings -= 1

    # Outputs.

    def _changes(self) -> list[Transition]:
        changes = []
        for node, member in self._members.items():
            if member.rumor.state != member.state:
                changes.append(Transition(node, member.state, member.rumor.state))
                member.state = member.rumor.state
        return changes

    def _send(self, receiver: NodeId, message: Message) -> None:
        self._outbox.append((receiver, message))

    def _take_outbox(self) -> list[tuple[NodeId, Message]]:
        messages, self._outbox = self._outbox, []
        return messages

    def _some(self, nodes: list[NodeId], count: int) -> list[NodeId]:
        """Return a random sample of at most ``count`` servers."""
        pool = nodes.copy()
        for place in range(min(count, len(pool))):
            other = self._random.randrange(place, len(pool))
            pool[place], pool[other] = pool[other], pool[place]
        return pool[:count]
