"""Read policies keep their invariant with the cache off, on and sharded; its mutants do not.

``KOTOBA_DIFFERENTIAL_SEEDS=100`` runs more seeds.
"""

import sys
from random import Random

import pytest

from cluster_core.columns.primitives.arrays import EMPTY
from cluster_core.columns.reads.restricted import RestrictedView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.reads import restricted_reader, snapshot_reader
from cluster_core.coordinator.statements.reads.restricted_reader import RestrictedReader
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.cypher.prepared import offloading
from cluster_core.cypher.procedures import census
from cluster_core.cypher.runtime.expressions import evaluators
from cluster_core.cypher.runtime.operators.expand import Connect
from tests.cluster_core.cypher.restricted.pruned_copy import compare_aimed, compare_random
from tests.cluster_core.cypher.test_differential import SEEDS, shorten_batches
from tests.cluster_core.cypher.test_sharded_differential import CONFIG
from tests.cluster_core.cypher.town import NO_CACHE
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.forced_sharding import forced_sharding
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import settle

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("patient_statements")]


async def _too_many_neighbours(*_):
    return None


async def on_one_server(mode, patch, compare):
    patch.setattr(cache_access, "CACHED_COST_MIN", 0)
    patch.setattr(evaluators, "KERNEL_ROWS_MIN", 1)
    patch.setattr(snapshot_reader, "PAGE_MAX", 3)  # so that an ordered scan stops early
    if mode == "evicting":
        shorten_batches(patch)
    if compare is compare_aimed:  # look up pairs, as between hubs
        patch.setattr(Connect, "_by_neighbours", _too_many_neighbours)
    storage = {"storage": NO_CACHE} if mode == "off" else {}
    async with single_node(ClusterConfig(partition_count=3, **storage)) as node:
        await compare(node)
        hits = (await node.measure()).columns.hits
        assert hits == 0 if mode == "off" else hits > 70


@pytest.mark.parametrize("mode", ["off", "on"])
async def test_aimed_policies_give_the_answers_of_a_pruned_copy(mode, monkeypatch):
    await on_one_server(mode, monkeypatch, compare_aimed)


@pytest.mark.parametrize("mode", ["off", "on", "evicting"])
@pytest.mark.parametrize("seed", range(SEEDS))
async def test_random_policies_give_the_answers_of_a_pruned_copy(seed, mode, monkeypatch):
    await on_one_server(
        mode, monkeypatch, lambda node: compare_random(node, Random(f"{seed} {mode}"))
    )


@pytest.mark.simulation
@pytest.mark.parametrize("seed", range(SEEDS))
def test_policies_hold_on_sharded_caches(seed, monkeypatch):
    monkeypatch.setattr(offloading, "LONG_CHARACTERS", sys.maxsize)  # no threads in virtual time

    async def scenario(world):
        await settle(world)
        server = world.nodes[seed % 3]
        await server.ask(
            lambda node: compare_random(node, Random(seed)) if seed else compare_aimed(node)
        )
        metrics = server.cluster.node.column_metrics
        assert metrics.sharded
        assert metrics.hits > 70

    with forced_sharding(), eager_cache(patience_s=30):
        play(seed, scenario, nodes=3, config=CONFIG)


def _unfiltered(name):
    return "off", RestrictedReader, name, getattr(SnapshotReader, name)


def _from_snapshot(name):
    return "on", RestrictedView, name, property(lambda view: getattr(view.snapshot, name))


async def _no_hidden_nodes(*_):
    return set()


MUTANTS = {
    **{
        f"the reader does not filter {name}": _unfiltered(name)
        for name in ("pages", "counts", "entities", "edges", "by_integer_id", "adjacent", "between")
    },
    "a stored edge needs no visible ends": (
        "off",
        RestrictedReader,
        "_hidden_nodes",
        _no_hidden_nodes,
    ),
    "partitions test hidden values": ("off", restricted_reader, "_relaxed", lambda where, _: where),
    "partitions sort by hidden values": (
        *("off", RestrictedReader, "pages"),
        lambda reader, search, first, order=None: reader._matches(search, first, order),
    ),
    **{
        f"the view does not filter {name}": _from_snapshot(name)
        for name in (
            *("kinds_with", "scan", "ordered_scan", "counted", "exist", "current"),
            *("without_hidden", "gather", "records", "index", "alters"),
        )
    },
    "lists outlive a change of labels": ("on", RestrictedView, "_flipped", EMPTY),
    "the census lists hidden keys": ("on", census, "_masked", lambda signature, *_: signature),
}


@pytest.mark.full
@pytest.mark.parametrize("name", MUTANTS)
async def test_each_mutant_breaks_the_invariant(name, monkeypatch):
    mode, *patched = MUTANTS[name]
    monkeypatch.setattr(*patched)
    with pytest.raises(AssertionError, match="answers differ"):
        await on_one_server(mode, monkeypatch, compare_aimed)
