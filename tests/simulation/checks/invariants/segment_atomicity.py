"""Invariant: the segments of a transaction all abort, or all commit at one timestamp."""

from __future__ import annotations

from cluster_core.common.types import GroupId, Timestamp
from cluster_core.replication.segments import is_segment, transaction_of
from tests.simulation.checks.invariants.view import ReplicaView, command_of

__all__ = ["SegmentAtomicity"]


class SegmentAtomicity:
    def __init__(self) -> None:
        self.outcomes: dict[bytes, Timestamp] = {}
        """The commit timestamp of each segmented transaction, or 0 if it aborted."""
        self._checked: dict[GroupId, int] = {}

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            for index in range(self._checked.get(view.group, 0) + 1, view.applied + 1):
                self._checked[view.group] = index
                command = command_of(view.entry(index) or b"")
                for intent, commit in command.resolved if command else ():
                    if is_segment(intent):
                        first = self.outcomes.setdefault(transaction_of(intent), commit)
                        assert commit == first, f"segments were resolved at {first} and {commit}"
