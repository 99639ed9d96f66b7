"""Backlog of the column cache: an estimate of the time that its next advance will take.

It is extrapolated from the local replicas. It decides only who waits for the cache and when it
catches up, never what it contains.
"""

from typing import Final

from cluster_core.replication.router import Router
from cluster_core.scan.host import ReadPoint

__all__ = ["Backlog"]

CHANGE_S: Final = 25e-6
"""The time to read one change and append it."""
UNRESOLVED_WEIGHT: Final = 4
"""A change in an intent must first be committed and resolved."""
BURST_SHARE: Final = 0.02
"""Writes are a *burst* while reading them would take this share of the time."""
BURST_GAP_S: Final = 0.9
"""A shorter pause does not end a burst."""


class Backlog:
    """Counts the changes that one database's cache has yet to read."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self.cached = 0
        """The value of :meth:`applied` when the last complete advance began."""
        self.is_in_burst = False
        self._observed = 0.0, 0
        self._burst_until = 0.0

    def observe(self, now: float) -> None:
        """Update :attr:`is_in_burst` from the rate of changes since the last call."""
        (before, counted), applied = self._observed, self.applied()
        self._observed = now, applied
        if before and self._seconds(applied - counted) > BURST_SHARE * (now - before):
            self._burst_until = now + BURST_GAP_S
        self.is_in_burst = now < self._burst_until

    @property
    def has_hub_deletion(self) -> bool:
        """The chunks of one are not counted: an advance past its commit need not read them."""
        return any(replica.intents.detaching for replica in self._router.replicas.values())

    def applied(self) -> int:
        return self._router.scope.changes_applied

    def committed_s(self) -> float:
        """The time to read what is in the change log."""
        return self._seconds(self.applied() - self.cached)

    def expected_s(self, point: ReadPoint) -> float:
        """The time to reach ``point``, including the wait for intents."""
        unresolved = sum(
            intent.estimated_changes
            for replica in self._router.replicas.values()
            if replica.intents
            for intent in replica.intents.stored()
            if intent.prepared <= point.timestamp
        )
        return self.committed_s() + self._seconds(UNRESOLVED_WEIGHT * unresolved)

    def _seconds(self, changes: int) -> float:
        return (
            changes * CHANGE_S * self._router.partitions.count / (len(self._router.replicas) or 1)
        )
