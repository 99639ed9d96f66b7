"""The stored pairs by which tests compare replicas."""

from collections.abc import Iterator

from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.replication.mvcc_gc import RetainedVersionFilter
from cluster_core.storage import keys

__all__ = ["kept_pairs"]


def kept_pairs(engine: Engine, group: GroupId, horizon: Timestamp) -> Iterator[tuple[bytes, bytes]]:
    """Yield a group's pairs that are retained at the GC threshold ``horizon``, in key order.

    Replicas at the same applied index agree on these, however far each has collected.
    """
    prefix = keys.group_prefix(group)
    keeps = RetainedVersionFilter(engine, group, horizon)
    for key, value in engine.scan(DATA, prefix, keys.after(prefix)):
        if keeps(key, value):
            yield key, value
