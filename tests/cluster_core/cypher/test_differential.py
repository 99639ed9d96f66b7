"""Differential test: random statements on changing random graphs, against brute force.

``KOTOBA_DIFFERENTIAL_SEEDS=1000`` runs more seeds.
"""

import os
from random import Random

import pytest

from cluster_core.columns.generation import Generation
from cluster_core.columns.lifecycle import builder
from cluster_core.columns.reads import view
from cluster_core.columns.tables import adjacency, properties
from cluster_core.common.config import ClusterConfig, StorageConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime import grouping
from cluster_core.cypher.runtime.expressions import evaluators
from cluster_core.cypher.runtime.operators import accumulators
from cluster_core.cypher.runtime.vectors import flat
from cluster_core.cypher.semantics.comparison import sort_key
from cluster_core.scan.plan import FindEdges, FindNodes
from tests.cluster_core.cypher.brute_force import (
    LABELS,
    TYPES,
    Element,
    Graph,
    Statement,
    random_properties,
)
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import shrink_files
from tests.simulation.harness.forced_compilation import forced_compilation

SEEDS = int(os.environ.get("KOTOBA_DIFFERENTIAL_SEEDS", "3"))
NODES = 9
MODES = ("cache", "short batches and eviction", "store", "store with kernels")


async def change(node, random, sparse, count):
    """Create, update, relabel and delete elements, which are numbered by ``k``."""
    for _ in range(count):
        label, kind = random.choice(LABELS), random.choice(TYPES)
        both = "MATCH (a {k: $a}), (b {k: $b})"
        statement = random.choice(
            [
                f"MERGE (n {{k: $a}}) SET n += $values, n:{label}",
                f"{both} CREATE (a)-[r:{kind}]->(b) SET r = $values",
                f"{both} CREATE (a)-[r:{kind}]->(b) SET r = $values",
                f"MATCH (n {{k: $a}}) REMOVE n:{label}, n.i",
                "MATCH (a {k: $a})-[r]->() WITH r LIMIT 1 SET r = $values",
                "MATCH (a {k: $a})-[r]-() WITH r LIMIT 1 DELETE r",
                "MATCH (a {k: $a}) WHERE $b < 4 DETACH DELETE a",
            ]
        )
        ends = {"a": random.randrange(NODES + 2), "b": random.randrange(NODES)}
        await rows_of(node, statement, values=random_properties(random, sparse), **ends)


async def create(node, random, sparse):
    for k in range(NODES):
        labels = random.choice(["", ":A", ":A", ":B", ":A:B"])
        await rows_of(
            node, f"CREATE (n{labels} $values)", values=random_properties(random, sparse) | {"k": k}
        )
    for kind in TYPES:
        edges = [
            [random.randrange(NODES), random.randrange(NODES), random_properties(random, sparse)]
            for _ in range(7)
        ]
        await rows_of(
            node,
            f"""UNWIND $edges AS e MATCH (a {{k: e[0]}}), (b {{k: e[1]}})
            CREATE (a)-[r:{kind}]->(b) SET r = e[2]""",
            edges=edges,
        )
    if random.random() < 0.5:
        await rows_of(node, f"CREATE INDEX FOR (n:A) ON (n.{random.choice('iswm')})")
        await rows_of(node, "CALL db.awaitIndexes()")


async def graph_of(node):
    vertices = (await node.execute_query(FindNodes(limit=1_000))).rows
    nodes = {it.digest: Element(it.labels, it.properties) for it in vertices}
    edges = (await node.execute_query(FindEdges(limit=1_000))).rows
    return Graph(
        list(nodes.values()),
        [Element((it.label,), it.properties, nodes[it.source], nodes[it.target]) for it in edges],
    )


def canonical(statement, rows):
    """Any of the equivalent values, such as 1 and 1.0, may represent a group or fill a tie."""
    form = sort_key if statement.is_grouped else repr
    rows = [list(map(form, row)) for row in rows]
    return rows if statement.is_ordered else sorted(rows)


async def check(node, statement, as_of, client=None):
    try:
        expected = canonical(statement, statement.expected())
    except CypherError:
        expected = "error"
    try:
        result = await node.execute_cypher(
            statement.text, statement.parameters, as_of=as_of, timeout_ms=60_000, client=client
        )
        found = canonical(statement, result.rows)
    except CypherError as error:
        assert error.extra["cypher"]["type"] != "SyntaxError", statement.text  # noqa: PT017
        found = "error"
    assert found == expected, f"{statement.text} with {statement.parameters}"


def shorten_batches(monkeypatch):
    shrink = Generation.shrink
    monkeypatch.setattr(Generation, "shrink", lambda self, _: shrink(self, 0))
    monkeypatch.setattr(builder, "_batch_rows", lambda _: 3)
    monkeypatch.setattr(builder, "TAIL_ROWS_MIN", 40)
    monkeypatch.setattr(view, "LIGHT_GROWTH", 1)
    shrink_files(monkeypatch)
    monkeypatch.setattr(properties, "DICTIONARY_SHARE", (1 << 30) // 300)
    monkeypatch.setattr(adjacency, "_FILTERED_MIN", 1)
    monkeypatch.setattr(accumulators, "RUN_ROWS_MIN", 1)
    for module in (flat, grouping):
        monkeypatch.setattr(module, "REPEATED_ROWS_MIN", 2)


async def compare_statements(node, random, sparse):
    await create(node, random, sparse)
    history = []
    for _ in range(4):
        now = (await node.execute_cypher("MATCH (n) RETURN count(*)")).timestamp
        history.append((now, await graph_of(node)))
        for _ in range(25):
            as_of, graph = random.choice([*history, *[(None, history[-1][1])] * 4])
            await check(node, Statement(random, graph), as_of)
        await change(node, random, sparse, 8)


@pytest.mark.slow
@pytest.mark.usefixtures("patient_statements")
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("seed", range(SEEDS))
async def test_random_statements_agree_with_brute_force(seed, mode, monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    if mode == MODES[1]:
        shorten_batches(monkeypatch)
    if mode == MODES[3]:
        monkeypatch.setattr(evaluators, "KERNEL_ROWS_MIN", 1)
    random, is_cached = Random(f"{seed} {mode}"), not mode.startswith("store")
    storage = StorageConfig(column_cache_bytes_max=1 << 30 if is_cached else 0)
    async with single_node(ClusterConfig(partition_count=3, storage=storage)) as node:
        await compare_statements(node, random, seed % 2)
        hits = (await node.measure()).columns.hits
        assert hits > 70 if is_cached else hits == 0


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEEDS))
async def test_compiled_statements_agree_with_brute_force(seed, monkeypatch):
    if seed % 3 == 2:
        shorten_batches(monkeypatch)
        monkeypatch.setattr(builder, "_batch_rows", lambda _: 100)
    with forced_compilation() as runs:
        async with single_node(ClusterConfig(partition_count=3)) as node:
            await compare_statements(node, Random(f"{seed} compiled"), seed % 2)
    assert runs["compiled"] >= 5, runs
