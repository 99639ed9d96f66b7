"""Scales the timing of search indexes down to a simulated run, and gives them a disk."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from cluster_core.coordinator.derived import version_source
from cluster_core.coordinator.derived.search import local_index, upkeep
from tests.simulation.harness.world import SimNode

__all__ = ["eager_search"]


@contextmanager
def eager_search() -> Iterator[None]:
    """Release rows and save indexes within a second. Changes take several pages and turns."""
    with TemporaryDirectory() as root, pytest.MonkeyPatch.context() as patch:
        patch.setattr(SimNode, "search_folder", property(lambda node: Path(root, node.address)))
        for module in (upkeep, local_index):
            patch.setattr(module, "RETAINED_MS", 300)
        patch.setattr(upkeep, "FIRST_SAVE_S", 0.0)
        patch.setattr(upkeep, "SAVE_EVERY_S", 0.0)
        patch.setattr(local_index, "_CHANGES_PER_TURN", 2)
        patch.setattr(version_source, "PAGE_VERSIONS", 3)
        yield
