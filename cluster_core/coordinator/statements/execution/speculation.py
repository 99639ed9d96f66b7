"""Speculative execution: small writes first run on a closed snapshot.

A strong snapshot takes two rounds among all servers, which cost more than the write itself. A
closed snapshot (``read/follower_reads.py``) costs no message, but is a few ticks old. So a result
counts only once validation has proved that all it read is still current:

- An auto-commit statement is validated by its commit.
- The first statement of an explicit transaction returns its rows before the commit, so it needs a
  validation round (``txn/validation_round.py``), which asks only the leaders that it read from.

No other outcome counts: after an error, a failed validation or a run without changes, the statement
runs again on a strong snapshot. That is wasted work, so each text is judged by its earlier runs.

A run is also given up if it needs the column cache or a search index, if another server is slow to
answer, before it would read a file or create an index, or if it searches in an explicit
transaction. Before a second statement, a transaction takes a strong snapshot and validates its
reads once more, which keeps their results without a replay.

A speculative commit does not first wait for a confirmed leader. For up to a second after a leader
fails silently, its outcome can thus be unknown, like that of a plain ``CREATE``. An idempotency key
lets the server retry it.
"""

from dataclasses import dataclass
from typing import Final

__all__ = ["SCANNED_MAX", "Speculation"]

SCANNED_MAX: Final = 200
"""A statement that reads more entries gains little, and is more likely to read a stale one."""
CHANGES_MAX: Final = 100
SKIPS_MAX: Final = 63
"""A text that always fails is tried once in 64 runs."""
TEXTS_MAX: Final = 1_024


@dataclass(slots=True)
class _Backoff:
    skips: int = 0
    """The number of runs to skip after the latest failure."""
    skips_left: int = 0


class Speculation:
    """Predicts which statements will commit on a closed snapshot."""

    def __init__(self) -> None:
        self._small: dict[int, _Backoff] = {}
        """The texts whose last run was small, by hash, since a text may be long."""

    def should_try(self, text: str) -> bool:
        if (backoff := self._small.get(hash(text))) is None:
            return False
        backoff.skips_left -= 1
        return backoff.skips_left < 0

    def note_attempt(self, text: str, *, has_succeeded: bool) -> None:
        """Record the outcome of a speculative attempt. Each failure doubles the pause."""
        if (backoff := self._small.get(hash(text))) is not None:
            skips = 0 if has_succeeded else min(2 * backoff.skips + 1, SKIPS_MAX)
            backoff.skips = backoff.skips_left = skips

    def note_size(self, text: str, scanned: int, changes: int) -> None:
        """Record the size of a run that succeeded, on any snapshot."""
        if scanned > SCANNED_MAX or changes > CHANGES_MAX:
            self._small.pop(hash(text), None)
        elif hash(text) not in self._small:
            if len(self._small) >= TEXTS_MAX:
                del self._small[next(iter(self._small))]
            self._small[hash(text)] = _Backoff()
