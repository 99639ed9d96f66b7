"""Compiles every read that can be compiled, from its first run."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import numpy as np
import pytest

from cluster_core.columns.primitives.arrays import EMPTY
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher import engine
from cluster_core.cypher.runtime.compiled import generator, reader, tiering
from cluster_core.cypher.runtime.compiled.source import Unsupported

__all__ = ["forced_compilation"]


@contextmanager
def forced_compilation() -> Iterator[Counter[str]]:
    """Yield the numbers of ``compiled`` and ``declined`` runs.

    Few statements of a test suite start at a key, so here a scan of nodes may stand in for it.
    """
    runs = Counter[str]()
    key_of, seek, attempt = generator._key_of, reader.Reader.seek, tiering.CompiledRead._attempt

    def key_or_labels(scan):
        try:
            return key_of(scan)
        except Unsupported:
            return scan.spec.labels, scan.is_ordered

    async def seek_or_scan(self, key):
        if isinstance(key, reader.Key):
            return await seek(self, key)
        if self.view.reads.is_logging:
            raise reader.Declined
        view, (labels, is_ordered) = self.view, key
        arguments = view.vertices, labels, view.sizes(), None
        batches = await view.ordered_scan(*arguments) if is_ordered else view.scan(*arguments)
        if len(nodes := np.concatenate([EMPTY, *batches])) > reader.ROWS_MAX:
            raise reader.Declined
        return nodes

    async def counted_attempt(self, function, run):
        rows = await attempt(self, function, run)
        runs["declined" if rows is None else "compiled"] += 1
        return rows

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", 0)
        patch.setattr(cache_access, "TRACKED_COST_MIN", 0)
        patch.setattr(cache_access, "PATIENCE_S_MIN", 30)
        patch.setattr(tiering, "WARM_UP_RUNS", 0)
        patch.setattr(tiering, "BACK_OFF_RUNS", 0)
        patch.setattr(tiering.CompiledRead, "_attempt", counted_attempt)
        patch.setattr(generator, "_key_of", key_or_labels)
        patch.setattr(reader.Reader, "seek", seek_or_scan)
        patch.setattr(reader, "STEPS_MAX", 1 << 20)
        patch.setattr(engine, "_programs", engine._ProgramCache())  # without earlier functions
        yield runs
