"""Shards the caches and search indexes of graphs that would fit, and measures the traffic."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import pytest

from cluster_core.columns import generation
from cluster_core.common.reports.metrics import ColumnCacheMetrics
from cluster_core.coordinator.derived import cache_upkeep, gathers, sharding
from cluster_core.coordinator.derived.search import local_index
from cluster_core.coordinator.statements.writes import cid_assignment
from cluster_core.cypher.prepared import engine_choice
from cluster_core.cypher.runtime.cached import fragments
from tests.simulation.harness.world import World

__all__ = ["Traffic", "forced_sharding", "set_sharded", "traffic_of"]


def set_sharded(patch: pytest.MonkeyPatch, *, is_sharded: bool = True) -> None:
    """Decide for databases of any size, even on a server that has every partition."""
    patch.setattr(sharding.Sharding, "_is_needed", lambda _: is_sharded)


@contextmanager
def forced_sharding(*, small_answers: bool = False) -> Iterator[None]:
    """Shard every database, spread new vertices, and follow replica moves within a second.

    Statements on a few rows take the paths of those on many.

    With ``small_answers``, a few rows split a piece of a fragment, or end a gather's response.
    """
    with pytest.MonkeyPatch.context() as patch:
        set_sharded(patch)
        patch.setattr(cid_assignment, "COLOCATING_CHANGES_MAX", 0)
        patch.setattr(cache_upkeep, "RESHARD_S", 0.5)
        patch.setattr(local_index, "REPLACE_AFTER_S", 0.5)
        patch.setattr(generation, "GATHER_ROUND_ROWS", 1)
        patch.setattr(gathers, "CACHED_EDGES_MIN", 2)
        patch.setattr(engine_choice, "SCATTERED_COST_MIN", 0)
        if small_answers:
            patch.setattr(fragments, "ANSWER_BYTES_MAX", 12)
            patch.setattr(fragments, "_SPLIT_FACTOR", 2)
            patch.setattr(fragments, "_BUCKETS_MAX", 4)
            patch.setattr(gathers, "RESPONSE_BYTES", 1)
            patch.setattr(gathers, "_RUN_ROWS", 1)
        yield


class Traffic(NamedTuple):
    """The rows that servers have sent to each other."""

    fragment_rows: int
    gathered_rows: int

    @classmethod
    def of(cls, servers: Iterable[ColumnCacheMetrics]) -> Traffic:
        counts = [(it.fragment_rows, it.gathered_rows) for it in servers]
        return cls(*map(sum, zip((0, 0), *counts, strict=True)))


def traffic_of(world: World) -> Traffic:
    """Add up the metrics of the running servers."""
    return Traffic.of(it.founded.column_metrics for it in world.nodes if it.founded is not None)
