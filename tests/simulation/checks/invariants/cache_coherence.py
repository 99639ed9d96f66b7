"""Invariant: the record cache agrees with the store at every timestamp that it serves."""

from cluster_core.common.types import ID_BYTES
from cluster_core.storage import keys
from cluster_core.storage.cache import _NEVER, _CacheEntry, span_of
from cluster_core.storage.mvcc import newest, scan_newest
from tests.simulation.checks.invariants.view import Life, ReplicaView

__all__ = ["CacheCoherence"]


class CacheCoherence:
    """Rechecks a replica's cache entries after it has applied entries or the cache has missed."""

    def __init__(self) -> None:
        self._seen: dict[Life, tuple[int, int]] = {}

    def check(self, replicas: list[ReplicaView]) -> None:
        before = self._seen
        self._seen = {
            view.life: (view.applied, view.founded.host.record_cache.misses) for view in replicas
        }
        for view in replicas:
            if before.get(view.life) != self._seen[view.life] and view.replica.failed is None:
                _check(view)


def _check(view: ReplicaView) -> None:
    record_cache = view.founded.host.record_cache
    life = record_cache._lives[view.group]
    for place, kept in record_cache._kept.items():
        if place.startswith(life) and kept.since != _NEVER:
            prefix = keys.group_prefix(view.group) + place.removeprefix(life)
            assert _is_stored(view, prefix, kept), (
                f"group {view.group}, applied {view.applied}: {view.node} keeps of "
                f"{prefix[2:3].decode()} {prefix[3:].hex()} what its store does not say"
            )


def _is_stored(view: ReplicaView, prefix: bytes, kept: _CacheEntry) -> bool:
    if prefix[2:3] in (keys.ENTITY, keys.UNIQUE):
        return newest(view.engine, prefix) == (kept.since, kept.record)
    stored = [
        version
        for label in kept.labels
        for version in scan_newest(view.engine, *span_of(prefix, label), dead=True)
    ]
    listed = [
        prefix + label + fars[at : at + ID_BYTES] + edges[at : at + ID_BYTES]
        for label, fars, edges in kept.runs
        for at in range(0, len(fars), ID_BYTES)
    ]
    is_unchanged = all(timestamp <= kept.since for _, timestamp, _ in stored)
    return is_unchanged and listed == [key for key, _, value in stored if value]
