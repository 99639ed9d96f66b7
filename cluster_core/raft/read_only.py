"""ReadIndex: linearizable reads without a log entry (D §6.4).

1. A read records the commit index of a leader that has committed an entry of its own term.
2. The leader confirms that it had not been deposed at that moment: a quorum must respond to a
   heartbeat sent afterwards.
3. Any state machine that has applied up to the recorded index may serve the read.

All reads that are waiting when a round opens share it. Rounds are numbered, and a heartbeat carries
the latest number. A response to round *n* was requested after all earlier rounds opened, so a
quorum for one round confirms all earlier ones, and lost heartbeats need no tracking.
"""

from collections import deque

import msgspec

__all__ = ["ReadRounds", "ReadState"]


class ReadState(msgspec.Struct, frozen=True):
    """The read ``context`` may be served once ``index`` is applied."""

    context: int
    index: int


class _Round(msgspec.Struct, frozen=True):
    number: int
    index: int
    contexts: list[int]


class ReadRounds:
    """A leader's unconfirmed ReadIndex requests. The caller bounds their number."""

    __slots__ = ("_rounds", "latest", "waiting")

    def __init__(self) -> None:
        self.latest = 0
        """The latest round number. Never reused, so responses from old terms are harmless."""
        self.waiting: list[int] = []
        """The contexts of the reads that wait for a round to open."""
        self._rounds: deque[_Round] = deque()

    @property
    def unconfirmed(self) -> bool:
        """True if a round is waiting for its quorum."""
        return bool(self._rounds)

    def add(self, context: int) -> None:
        self.waiting.append(context)

    def mark(self) -> int:
        """Take a new round number without reads, to recognize responses to later heartbeats."""
        self.latest += 1
        return self.latest

    def open(self, index: int) -> int:
        """Open a round for all waiting reads at the commit ``index``, and return its number."""
        assert self.waiting
        assert not self._rounds or self._rounds[-1].index <= index
        self.latest += 1
        self._rounds.append(_Round(self.latest, index, self.waiting))
        self.waiting = []
        return self.latest

    def confirm(self, number: int) -> list[ReadState]:
        """Return the reads that are confirmed now that a quorum acknowledged round ``number``."""
        states: list[ReadState] = []
        while self._rounds and self._rounds[0].number <= number:
            done = self._rounds.popleft()
            states += [ReadState(context, done.index) for context in done.contexts]
        return states

    def abandon(self) -> list[int]:
        """Drop all unconfirmed reads on loss of leadership, and return their contexts."""
        contexts = [context for pending in self._rounds for context in pending.contexts]
        contexts += self.waiting
        self._rounds.clear()
        self.waiting = []
        return contexts
