"""Invariant: replicas at the same applied index hold the same data, byte for byte.

Below their common GC threshold, only the data that must be retained is compared, because each
replica collects garbage at its own pace.
"""

from cluster_core.common.types import GroupId
from tests.cluster_core.replication.retained import kept_pairs
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["ReplicaEquality"]


class ReplicaEquality:
    """Compares replicas by a full scan. This is expensive, so it runs only at quiescence."""

    def check(self, replicas: list[ReplicaView]) -> None:
        first: dict[tuple[GroupId, int], ReplicaView] = {}
        for view in replicas:
            other = first.setdefault((view.group, view.applied), view)
            if other is view:
                continue
            mine, theirs = _kept(view), _kept(other)
            different = sorted(
                key for key in mine.keys() | theirs.keys() if mine.get(key) != theirs.get(key)
            )
            assert not different, (
                f"group {view.group}, applied {view.applied}: {view.node} and {other.node} "
                f"differ in {len(different)} keys, first {different[0][2:].hex()}"
            )


def _kept(view: ReplicaView) -> dict[bytes, bytes]:
    return dict(kept_pairs(view.engine, view.group, view.replica.horizon))
