"""The differential tests on sharded caches: three simulated servers, one replica of each partition.

``KOTOBA_DIFFERENTIAL_SEEDS=1000`` runs more seeds. With odd ones, answers hold only a few rows.
"""

import os
import sys
from random import Random

import pytest

from cluster_core.columns.lifecycle import builder
from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.prepared import offloading
from cluster_core.cypher.runtime.cached import fragments
from tests.cluster_core.cypher.logical.random_chains import MIXED, compare_chains
from tests.cluster_core.cypher.planner.test_reachability import compare_searches
from tests.cluster_core.cypher.runtime.test_cached_writes import compare_writes
from tests.cluster_core.cypher.runtime.test_overlay import COMPARISONS
from tests.cluster_core.cypher.runtime.test_path_patterns_differential import compare_patterns
from tests.cluster_core.cypher.test_differential import compare_statements, shorten_batches
from tests.cluster_core.cypher.town import NO_CACHE
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.forced_sharding import forced_sharding, traffic_of
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.steps import settle

SEEDS = int(os.environ.get("KOTOBA_DIFFERENTIAL_SEEDS", "2"))
CONFIG = ClusterConfig(partition_count=4, replication_factor=1)

pytestmark = [
    pytest.mark.full,
    pytest.mark.simulation,
    pytest.mark.parametrize("seed", range(SEEDS)),
]


@pytest.fixture(autouse=True)
def patch(seed):
    """Further patches are undone before those of the harness, unlike those of ``monkeypatch``."""
    with (
        forced_sharding(small_answers=seed % 2),
        eager_cache(patience_s=30, for_writes=True),
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(offloading, "LONG_CHARACTERS", sys.maxsize)  # no threads in virtual time
        yield patch


@pytest.fixture
def _room_for_paths(seed, patch):
    if seed % 2:
        patch.setattr(fragments, "ANSWER_BYTES_MAX", 100)


def on_shards(seed, compare, misses_max=0):
    """Run ``compare`` on one server. Fragments and gathers must have served it."""

    async def scenario(world):
        await settle(world)
        await world.nodes[seed % 3].ask(lambda cluster: compare(cluster, world))
        assert min(traffic_of(world)) > 0
        metrics = [it.cluster.node.column_metrics for it in world.nodes]
        assert all(it.sharded and it.misses <= misses_max for it in metrics)

    play(seed, scenario, nodes=3, config=CONFIG)


@pytest.mark.parametrize("evicts", [False, True])
def test_random_statements_agree_with_brute_force(seed, evicts, patch):
    if evicts:
        shorten_batches(patch)
    random = Random(f"{seed} sharded {evicts}")
    is_sparse = seed % 2 != evicts
    # Two in five of the 100 statements read the past, which a compaction leaves to the store.
    on_shards(seed, lambda node, _: compare_statements(node, random, is_sparse), misses_max=50)


@pytest.mark.usefixtures("_room_for_paths")
def test_random_path_patterns_agree_with_brute_force(seed):
    on_shards(seed, lambda node, _: compare_patterns(node, Random(f"{seed} sharded")))


@pytest.mark.usefixtures("_room_for_paths")
def test_searches_agree_with_brute_force(seed):
    async def compare(node, _):
        assert await compare_searches(node, Random(f"reach {seed} sharded")) > 10

    on_shards(seed, compare)


@pytest.mark.parametrize("compare", COMPARISONS)
def test_overlays_agree_with_the_store(seed, compare, patch):
    patch.setattr(builder, "TAIL_ROWS_MIN", 1_000)
    patch.setattr(fragments, "ANSWER_BYTES_MAX", 1_000)
    on_shards(seed, lambda node, _: compare(node, Random(seed)), misses_max=3)


def test_fragments_of_rewritten_plans_agree_with_local_plans(seed):
    async def compare(node, _):
        await node.execute_cypher(MIXED)
        await compare_chains(node, Random(f"{seed} sharded"))

    on_shards(seed, compare)


def test_writes_after_fragments_agree_with_the_store(seed):
    async def compare(node, world):
        config = ClusterConfig(partition_count=2, storage=NO_CACHE)
        other = World(world.loop, seed, nodes=1, config=config, name="store")
        try:
            await settle(other)
            views = await compare_writes(node, other.nodes[0].cluster, Random(seed))
        finally:
            await other.close()
        assert min(views.values()) > 0

    on_shards(seed, compare)
