"""Scales the column cache down to the simulator's graphs, which it would otherwise leave alone."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from cluster_core.columns import builder
from cluster_core.coordinator import column_cache
from cluster_core.coordinator.read import version_source
from cluster_core.coordinator.statements.execution import store

__all__ = ["eager_cache"]


@contextmanager
def eager_cache(patience_s: float = 0.05) -> Iterator[None]:
    """Send every read-only statement to the cache, for which it waits ``patience_s``.

    Tails are short, so generations are replaced often. Partitions take several pages, and readers
    run while versions are appended.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(store, "CACHED_COST_MIN", 0)
        patch.setattr(store, "TRACKED_COST_MIN", 0)
        patch.setattr(store, "PATIENCE_S_MIN", patience_s)
        patch.setattr(builder, "TAIL_ROWS_MIN", 32)
        patch.setattr(version_source, "PAGE_VERSIONS", 3)
        patch.setattr(version_source, "PAGE_BYTES", 300)
        patch.setattr(column_cache, "_CHANGES_PER_TURN", 2)
        yield
