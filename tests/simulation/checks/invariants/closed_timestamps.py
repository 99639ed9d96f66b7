"""Invariant: no log entry after a closed timestamp's index writes at or below that timestamp.

The check covers the newest closed timestamps on every server, leader or not, and every entry that
any replica applies. A restore is exempt: it does write there, but nothing before its end is read.
"""

from cluster_core.common.types import META_GROUP, Digest, GroupId, Timestamp
from cluster_core.graph.evaluation.parts import Change, decode_change
from cluster_core.replication.closed_timestamps import Point
from cluster_core.replication.locking.intents import Intent, decode_intent
from cluster_core.replication.mode import decode_mode, mode_key
from cluster_core.storage import keys
from tests.simulation.checks.invariants.view import Life, ReplicaView, command_of

__all__ = ["ClosedTimestampsHold"]

_VERSIONED = (keys.ENTITY, keys.OUT, keys.IN)


class ClosedTimestampsHold:
    def __init__(self, first_group: GroupId = 1) -> None:
        self._first_group = first_group
        self.closed: dict[GroupId, Timestamp] = {}
        """Per group: the highest closed timestamp seen."""
        self.changes: set[tuple[Timestamp, int, Digest]] = set()
        """The timestamp, partition and entity of every committed change."""
        self.versions: dict[tuple[Timestamp, Digest], Digest | None] = {}
        """The version that each change gave its entity, or None for a deletion."""
        self._written: dict[GroupId, list[Timestamp | None]] = {}
        """Per group, from index 1: the lowest version timestamp that each entry writes."""
        self._intents: dict[GroupId, dict[bytes, Intent]] = {}
        """Per group and transaction: the intent that a later entry will resolve."""
        self._restoring: dict[GroupId, bool] = {}
        self._seen: dict[Life, Point] = {}
        self._points: dict[GroupId, list[Point]] = {}
        """Per group: closed timestamps whose index is not yet applied, and the highest other."""

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            if view.group != META_GROUP:
                self._follow(view)
        for view in replicas:
            if view.group != META_GROUP:
                self._look_at(view)

    def _look_at(self, view: ReplicaView) -> None:
        point = view.founded.closed.newest(view.group)
        if point == self._seen.get(view.life):
            return
        self._seen[view.life] = point
        self.closed[view.group] = max(self.closed.get(view.group, 0), point.timestamp)
        written = self._written.setdefault(view.group, [])
        for index in range(point.last_index + 1, len(written) + 1):
            self._compare(view, point, index, written[index - 1])
        self._points.setdefault(view.group, []).append(point)

    def _follow(self, view: ReplicaView) -> None:
        written = self._written.setdefault(view.group, [])
        if view.applied <= len(written):
            return
        points = self._points.setdefault(view.group, [])
        for index in range(len(written) + 1, view.applied + 1):
            entry = view.entry(index)
            if entry is None:
                assert index < view.first_kept
                return  # covered by a snapshot; another replica has the entries
            lowest = self._lowest_written(view.group, entry)
            written.append(lowest)
            for point in points:
                if point.last_index < index:
                    self._compare(view, point, index, lowest)
        behind = [point for point in points if point.last_index <= len(written)]
        ahead = [point for point in points if point.last_index > len(written)]
        self._points[view.group] = ([max(behind)] if behind else []) + ahead

    def _compare(
        self, view: ReplicaView, point: Point, index: int, lowest: Timestamp | None
    ) -> None:
        assert lowest is None or lowest > point.timestamp, (
            f"group {view.group}: {point.timestamp} was closed with index {point.last_index}, "
            f"but entry {index} writes at {lowest}"
        )

    def _note(self, timestamp: Timestamp, group: GroupId, change: Change) -> None:
        self.changes.add((timestamp, group - self._first_group, change.entity))
        self.versions[timestamp, change.entity] = change.version

    def _lowest_written(self, group: GroupId, entry: bytes) -> Timestamp | None:
        """Record the entry's changes, and return the lowest timestamp at which it writes."""
        command = command_of(entry)
        if command is None:
            return None
        if command.puts[:1] == [mode_key(group)]:
            self._restoring[group] = decode_mode(command.puts[1]).name == "restoring"
        if self._restoring.get(group):
            return None
        intents = self._intents.setdefault(group, {})
        for transaction, commit in command.carried_out:
            for entity, description in intents[transaction].changes:
                self._note(commit, group, decode_change(entity, description))
        for transaction, _ in command.resolved:
            intents.pop(transaction, None)
        lowest = min((commit for _, commit in command.carried_out), default=None)
        for key, value in zip(command.puts[::2], command.puts[1::2], strict=True):
            table = key[2:3]
            if table in _VERSIONED:
                timestamp = keys.split_version(key)[1]
            elif table == keys.INTENT:
                intent = decode_intent(value)
                intents[intent.transaction] = intent
                continue
            elif table == keys.CHANGE:
                timestamp = int.from_bytes(key[3:11], "big")
                self._note(timestamp, group, decode_change(key[11:], value))
            else:
                continue
            lowest = timestamp if lowest is None else min(lowest, timestamp)
        return lowest
