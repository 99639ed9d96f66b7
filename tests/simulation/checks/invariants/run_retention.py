"""Invariant: a loading replica drops a sorted run only once its tables have all its pairs."""

from compression import zstd

from cluster_core.common.ports import DATA, GATHERED
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.storage import keys
from tests.simulation.checks.invariants.view import Life, ReplicaView

__all__ = ["RunRetention"]


class RunRetention:
    """Looks up the pairs of each chunk that has left GATHERED within one mode turn."""

    def __init__(self) -> None:
        self._seen: dict[tuple[Life, int], tuple[int, dict[bytes, bytes]]] = {}

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            if view.replica.mode.name == "restoring" and view.replica.failed is None:
                self._check(view)

    def _check(self, view: ReplicaView) -> None:
        load, prefix = (view.life, view.replica.mode.turn), keys.group_prefix(view.group)
        applied, before = self._seen.get(load, (0, {}))
        if applied == view.applied:
            return
        chunks = dict(view.engine.scan(GATHERED, prefix, keys.after(prefix)))
        self._seen[load] = view.applied, chunks
        for name in sorted(before.keys() - chunks.keys()):
            for key, _ in PairBatch.decode(zstd.decompress(before[name])):
                assert view.engine.get(DATA, key) is not None, (
                    f"group {view.group}: {view.node} has dropped the only copy of {key.hex()}"
                )
