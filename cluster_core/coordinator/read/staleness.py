"""How old a snapshot is at most.

Timestamps cannot tell. They follow wall clocks, stand still while those are behind, and whoever is
cut off does not know how far they have come elsewhere. But each beat of a node
(``replication/heartbeats.py``) asks its peers for their clocks, and their next ones answer, for they
name the last beat that came. So a node notes the highest of the answers with the time at which it
had asked:

    Whatever was acknowledged before ``asked`` has a timestamp at or below ``clock``.

For it was on the disks of a quorum of its group before, and the clocks of these nodes above it.
Enough have answered when those that have not are fewer than any quorum: then one of that quorum
has. So a snapshot at ``clock`` or later lacks nothing that was acknowledged before ``asked``, and
how long ago that was this node tells by itself. An answer that comes late makes no snapshot
younger, and a node that has heard nobody since it started knows no age at all.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from typing import Final, NamedTuple

from cluster_core.common.hlc import HybridClock
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.replication.clock_skew import Reading, VerifiedWallClock

__all__ = ["StalenessBound"]

QUESTIONS_MAX: Final = 64
"""The last beats, of six seconds. Whoever answers an earlier one has answered nothing since."""

KNOWN_MAX: Final = 1_024
"""What is known of the last minute or two in full, and of times before in ever larger steps."""


class _Known(NamedTuple):
    """See the module."""

    clock: Timestamp
    asked: Reading


class _Question(NamedTuple):
    """``own``: this node's clock when it asked, and that moment. ``missing``: how many answers
    leave, with this node, less than a quorum that is silent."""

    own: _Known
    missing: int


class _Answer(NamedTuple):
    """A peer had heard the question ``number`` when its clock was there."""

    number: int
    clock: Timestamp


class StalenessBound:
    """See the module. The cluster has ``size()`` nodes, and every quorum at least ``quorum()``."""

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
        self._questions: dict[int, _Question] = {}
        """By their numbers."""
        self._answers: dict[NodeId, _Answer] = {}
        """The last one of each peer."""
        self._known: list[_Known] = []
        """Ascending in both."""

    # Asking.

    def of(self, timestamp: Timestamp) -> int | None:
        """How many milliseconds a snapshot at ``timestamp`` is old at most; None: nobody knows."""
        place = bisect_right(self._known, timestamp, key=_clock_of)
        return math.ceil(self._ms_since(self._known[place - 1].asked)) if place else None

    def oldest_within(self, age_ms: int) -> Timestamp | None:
        """The lowest timestamp that is known to be no older than ``age_ms``, if any is."""
        place = bisect_left(self._known, float(-age_ms), key=lambda one: -self._ms_since(one.asked))
        return self._known[place].clock if place < len(self._known) else None

    def _ms_since(self, asked: Reading) -> float:
        """By the clock that says more: the steady one may stand still while the machine sleeps, and
        the other one may be set back."""
        now = self._wall.read()
        return max(now.wall_ms - asked.wall_ms, (now.steady_s - asked.steady_s) * 1000)

    # Learning.

    def ask(self, number: int) -> None:
        """All peers are about to be asked; numbers ascend."""
        missing = max(0, self._size() - self._quorum())
        own = _Known(self._clock.latest, self._wall.read())
        self._questions[number] = _Question(own, missing)
        if len(self._questions) > QUESTIONS_MAX:
            del self._questions[next(iter(self._questions))]
        if not missing:
            self._note(own)

    def hear(self, peer: NodeId, number: int, clock: Timestamp) -> None:
        """``peer`` had heard the question ``number`` when its clock was at ``clock``."""
        self._answers[peer] = _Answer(number, clock)
        latest = sorted(self._answers.values(), reverse=True)
        for count, answer in enumerate(latest, start=1):
            question = self._questions.get(answer.number)
            if question is None:
                return
            if count >= question.missing:
                highest = max(question.own.clock, *(one.clock for one in latest[:count]))
                self._note(_Known(highest, question.own.asked))
                return

    def _note(self, new: _Known) -> None:
        known = self._known
        if known and new.asked.steady_s <= known[-1].asked.steady_s:
            return
        while known and known[-1].clock >= new.clock:
            known.pop()  # the new one says more
        if len(known) == KNOWN_MAX:
            del known[1 : KNOWN_MAX // 2 : 2]
        known.append(new)


def _clock_of(one: _Known) -> Timestamp:
    return one.clock
