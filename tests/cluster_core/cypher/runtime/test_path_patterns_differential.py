"""Differential test of quantified path patterns and path selectors, against brute force.

``KOTOBA_DIFFERENTIAL_SEEDS=1000`` runs more seeds.
"""

import os
from collections import Counter
from random import Random

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.planner import selectors
from cluster_core.cypher.runtime.paths import select_paths
from tests.cluster_core.cypher.path_patterns import NODES, Pattern, random_edges
from tests.cluster_core.cypher.town import STORAGES, rows_of
from tests.cluster_core.single_node import single_node

SEEDS = int(os.environ.get("KOTOBA_DIFFERENTIAL_SEEDS", "2"))


async def create(node, edges):
    await rows_of(node, "UNWIND range(0, $count - 1) AS k CREATE ({k: k})", count=NODES)
    await rows_of(node, "MATCH (n {k: 3}) SET n:Three")
    for kind in "TU":
        await rows_of(
            node,
            f"""UNWIND $edges AS e MATCH (a {{k: e[2]}}), (b {{k: e[3]}})
            CREATE (a)-[:{kind} {{k: e[0]}}]->(b)""",
            edges=[list(it) for it in edges if it.type == kind],
        )


async def check(node, pattern):
    rows = await rows_of(node, pattern.text)
    found = Counter(tuple(tuple(it) if type(it) is list else it for it in row) for row in rows)
    allowed, lengths = Counter(), Counter()
    for ends, matches in pattern.partitions().items():
        selected = matches
        if pattern.selects and pattern.groups:
            kept = sorted({len(it["p"]) for it in matches})[: pattern.count]
            selected = [it for it in matches if len(it["p"]) in kept]
        elif pattern.selects:
            selected = matches[: pattern.count]
        lengths.update((*ends, len(it["p"])) for it in selected if pattern.after.holds(it))
        allowed.update(pattern.row(it) for it in matches if pattern.after.holds(it))
    last = len(pattern.nodes) - 1
    assert Counter((row[0], row[last], len(row[last + 1])) for row in rows) == lengths, pattern.text
    assert found <= allowed, pattern.text
    return bool(rows)


async def compare_patterns(node, random):
    await create(node, edges := random_edges(random))
    patterns = [Pattern(random, edges, selects=i % 3 > 0) for i in range(60)]
    assert sum([await check(node, it) for it in patterns]) > 5


@pytest.mark.slow
@pytest.mark.parametrize("storage", STORAGES)
@pytest.mark.parametrize("seed", range(SEEDS))
async def test_random_path_patterns_agree_with_brute_force(seed, storage, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    if seed % 2:  # far ends are discovered by the search, and paths come in short batches
        monkeypatch.setattr(selectors, "_FAR_ENDS_MAX", 0)
        monkeypatch.setattr(select_paths, "_PATHS_AT_A_TIME", 2)
        monkeypatch.setattr(select_paths, "_BATCH_HOPS", 5)
    random = Random(f"{seed} {storage}")
    async with single_node(ClusterConfig(partition_count=2, storage=STORAGES[storage])) as node:
        await compare_patterns(node, random)
        assert ((await node.measure()).columns.hits > 0) == (storage == "cache")
