"""Contention history: the statements whose explicit transactions have recently conflicted.

A driver retries such a transaction as a new one. The retry is recognized by its user and its
statements, and reserves what they read before they respond (``write_locks.py``).
"""

from collections.abc import Iterable
from typing import Final

from cluster_core.common.scheduling.deadlines import now, within

__all__ = ["Contention"]

CONTENDED_S: Final = 60.0
FINGERPRINTS_MAX: Final = 1_024


class Contention:
    """The contended statements of one database on this server."""

    def __init__(self) -> None:
        self._until: dict[int, float] = {}
        """By a hash, since a fingerprint may be long. The oldest comes first."""

    def has(self, user: str, fingerprint: str) -> bool:
        return bool(self._until) and self._until.get(hash((user, fingerprint)), 0.0) > now()

    def note_conflict(self, user: str, fingerprints: Iterable[str]) -> None:
        for key in (hash((user, fingerprint)) for fingerprint in fingerprints):
            self._until.pop(key, None)
            self._until[key] = within(CONTENDED_S)
            if len(self._until) > FINGERPRINTS_MAX:
                del self._until[next(iter(self._until))]
