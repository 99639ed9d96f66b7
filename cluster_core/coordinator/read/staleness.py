"""Bounded staleness: an upper bound on the age of a snapshot.

Timestamps cannot provide the bound. They follow wall clocks, stall while those are behind, and a
partitioned server cannot know how far they have advanced elsewhere. Instead, each coalesced
heartbeat (``replication/heartbeats.py``) acts as a request for the peers' clocks, and their next
beats respond by acknowledging it. The server records the highest response with the time of its
request, which gives this invariant:

    Every write acknowledged before ``asked`` has a timestamp at or below ``clock``.

Such a write was already durable on a quorum, whose clocks had passed it. Once fewer servers are
silent than any quorum has, a member of that quorum has responded. So a snapshot at ``clock`` or
later lacks nothing acknowledged before ``asked``, and the server measures that age locally. A late
response never makes a snapshot look younger, and a server that has heard no peer since startup
knows no bound.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from typing import Final, NamedTuple

from cluster_core.common.hlc import HybridClock
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.replication.clock_skew import Reading, VerifiedWallClock

__all__ = ["StalenessBound"]

QUESTIONS_MAX: Final = 64
"""The number of beats tracked, about six seconds' worth. Responses to older ones are ignored."""

KNOWN_MAX: Final = 1_024
"""The number of bounds kept: all of the last minute or two, and ever sparser older ones."""


class _Bound(NamedTuple):
    """Every write acknowledged before ``asked`` has a timestamp at or below ``clock``."""

    clock: Timestamp
    asked: Reading


class _SentBeat(NamedTuple):
    """One beat. ``own`` is the local clock and time when it was sent.

    ``missing`` is the number of peer responses after which less than a quorum is silent.
    """

    own: _Bound
    missing: int


class _Acknowledgement(NamedTuple):
    """A peer had received the beat ``number`` when its clock read ``clock``."""

    number: int
    clock: Timestamp


class StalenessBound:
    """Converts between timestamps and bounds on their staleness.

    The cluster has ``size()`` servers, and every quorum has at least ``quorum()``.
    """

    def __init__(
        self,
        clock: HybridClock,
        wall: VerifiedWallClock,
        *,
        size: Callable[[], int],
        quorum: Callable[[], int],
    ) -> None:
        self._clock = clock
        self._wall = wall
        self._size = size
        self._quorum = quorum
        self._questions: dict[int, _SentBeat] = {}
        """Recent beats, by number."""
        self._answers: dict[NodeId, _Acknowledgement] = {}
        """The last response of each peer."""
        self._known: list[_Bound] = []
        """Ascending in both fields."""

    # Queries.

    def of(self, timestamp: Timestamp) -> int | None:
        """The maximum age in milliseconds of a snapshot at ``timestamp``; None if unknown."""
        place = bisect_right(self._known, timestamp, key=_clock_of)
        return math.ceil(_age_ms(self._known[place - 1], self._wall.read())) if place else None

    def oldest_within(self, age_ms: int) -> Timestamp | None:
        """The lowest timestamp that is known to be no older than ``age_ms``, if any is."""
        now = self._wall.read()
        place = bisect_left(self._known, float(-age_ms), key=lambda bound: -_age_ms(bound, now))
        return self._known[place].clock if place < len(self._known) else None

    # Updates.

    def ask(self, number: int) -> None:
        """Record that the beat ``number`` is about to be sent. Numbers ascend."""
        missing = max(0, self._size() - self._quorum())
        own = _Bound(self._clock.latest, self._wall.read())
        self._questions[number] = _SentBeat(own, missing)
        if len(self._questions) > QUESTIONS_MAX:
            del self._questions[next(iter(self._questions))]
        if not missing:
            self._note(own)

    def hear(self, peer: NodeId, number: int, clock: Timestamp) -> None:
        """Record that ``peer`` had received the beat ``number`` when its clock read ``clock``."""
        self._answers[peer] = _Acknowledgement(number, clock)
        latest = sorted(self._answers.values(), reverse=True)
        for count, answer in enumerate(latest, start=1):
            question = self._questions.get(answer.number)
            if question is None:
                return
            if count >= question.missing:
                highest = max(question.own.clock, *(one.clock for one in latest[:count]))
                self._note(_Bound(highest, question.own.asked))
                return

    def _note(self, new: _Bound) -> None:
        known = self._known
        if known and new.asked.uptime_s <= known[-1].asked.uptime_s:
            return
        while known and known[-1].clock >= new.clock:
            known.pop()  # the new bound is stronger
        if len(known) == KNOWN_MAX:
            del known[1 : KNOWN_MAX // 2 : 2]
        known.append(new)


def _age_ms(bound: _Bound, now: Reading) -> float:
    """The larger of the monotonic and the wall clock's elapsed time.

    The first may stop while a virtual machine is paused, and the second may be set back.
    """
    return max(now.wall_ms - bound.asked.wall_ms, (now.uptime_s - bound.asked.uptime_s) * 1000)


def _clock_of(one: _Bound) -> Timestamp:
    return one.clock
