"""Invariant: the segments of a transaction all abort, or all commit at one timestamp.

After a disaster recovery this holds only within each partition.
"""

from cluster_core.common.types import GroupId, Timestamp
from cluster_core.replication.locking.segments import is_segment, transaction_of
from tests.simulation.checks.invariants.view import ReplicaView, command_of

__all__ = ["SegmentAtomicity"]


class SegmentAtomicity:
    def __init__(self) -> None:
        self.outcomes: dict[bytes, Timestamp] = {}
        """The commit timestamp of each segmented transaction, or 0 if it aborted."""
        self.spans_partitions = True
        self._shares: dict[tuple[GroupId, bytes], Timestamp] = {}
        self._checked: dict[GroupId, int] = {}

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            for index in range(self._checked.get(view.group, 0) + 1, view.applied + 1):
                self._checked[view.group] = index
                command = command_of(view.entry(index) or b"")
                for intent, commit in command.resolved if command else ():
                    if is_segment(intent):
                        self._note(view.group, transaction_of(intent), commit)

    def _note(self, group: GroupId, transaction: bytes, commit: Timestamp) -> None:
        if self.spans_partitions:
            first = self.outcomes.setdefault(transaction, commit)
        else:
            first = self._shares.setdefault((group, transaction), commit)
        assert commit == first, f"segments were resolved at {first} and {commit}"
