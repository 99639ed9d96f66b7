"""Scales the column cache down to the simulator's graphs, which it would otherwise leave alone."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import pytest

from cluster_core.columns.files import pages
from cluster_core.columns.lifecycle import builder
from cluster_core.columns.tables import external_sort, table
from cluster_core.coordinator.derived import (
    cache_advance,
    version_source,
)
from cluster_core.coordinator.statements.execution.store import cache_access

__all__ = ["ANY_SAVING", "eager_cache", "shrink_files"]

ANY_SAVING: Final = -1e30
"""Every writing statement that first reads the graph saves more than this."""


def shrink_files(patch: pytest.MonkeyPatch) -> None:
    """Give a graph of a few rows several chunks, blocks and sorted runs."""
    patch.setattr(pages, "CHUNK_BITS", 2)
    patch.setattr(external_sort, "BLOCK_BYTES", 200)
    patch.setattr(external_sort, "RUN_BYTES", 600)
    patch.setattr(table, "_RUN_BYTES", 200)


@contextmanager
def eager_cache(patience_s: float = 0.05, *, for_writes: bool = False) -> Iterator[None]:
    """Send every read-only statement to the cache, for which it waits ``patience_s``.

    With ``for_writes``, writing statements read it too, unless they run speculatively.

    Tails are short, so generations are replaced often. Partitions take several pages, and readers
    run while versions are appended.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", 0)
        patch.setattr(cache_access, "TRACKED_COST_MIN", 0)
        patch.setattr(cache_access, "CHANGE_COST", 0)
        if for_writes:
            patch.setattr(cache_access, "PREFIX_SAVING_MIN", ANY_SAVING)
        patch.setattr(cache_access, "PATIENCE_S_MIN", patience_s)
        patch.setattr(builder, "TAIL_ROWS_MIN", 32)
        patch.setattr(version_source, "PAGE_VERSIONS", 3)
        patch.setattr(version_source, "PAGE_BYTES", 300)
        patch.setattr(cache_advance, "_CHANGES_PER_TURN", 2)
        shrink_files(patch)
        yield
