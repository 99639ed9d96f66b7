"""Tests of transactions that read the column cache after they have written.

``KOTOBA_DIFFERENTIAL_SEEDS=1000`` runs more seeds.
"""

import math
import os
from contextlib import contextmanager, suppress
from random import Random
from types import SimpleNamespace

import pytest

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.lifecycle import builder
from cluster_core.columns.reads import overlay
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime import result as result_buffer
from cluster_core.cypher.runtime.expressions import evaluators
from tests.cluster_core.cypher.brute_force import Element, Graph, Statement
from tests.cluster_core.cypher.test_differential import canonical, change, create, shorten_batches
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import eager_cache

SEEDS = int(os.environ.get("KOTOBA_DIFFERENTIAL_SEEDS", "4"))

pytestmark = pytest.mark.slow

WRITES = [
    "MATCH (a {k: $k}) CREATE (a)-[:NEW {s: $s}]->(b:New:A {k: 20 + $k, s: $s})-[:NEW]->(b)",
    "MATCH (a {k: $k}) SET a.s = $s, a.e = [1.0, $k], a.day = date('2020-01-01'), a:New",
    "MATCH (a {k: $k})-[r]-() SET r.s = $s, r.i = $k",
    "MATCH (a {k: $k})-[r]->() DELETE r",
    "MATCH (a {k: $k}) REMOVE a:A SET a:B",
    "MATCH (a {k: $k}) DETACH DELETE a",
    "CREATE (a:A {k: 40})-[:NEW]->(:B {k: 41 + $k}) DETACH DELETE a",
]
READS = [
    "MATCH (n) RETURN n.k, labels(n), apoc.coll.sort(keys(n)), n.day, n.e, n['s']",
    "MATCH (n)-[r]-(m) RETURN n.k, type(r), size(keys(r)), r.s, startNode(r).s, m.k",
    "MATCH (n) WITH collect(n) AS all UNWIND all AS n MATCH (n)-->(m) WHERE m IN all RETURN m.s",
    "MATCH (n) MATCH (m) WHERE id(m) = id(n) AND elementId(m) = elementId(n) RETURN m.k, m.s",
    "MATCH (n) WHERE n.s IN [$s, 'own 1', 'absent', 1] RETURN n.k",
    "MATCH (n:A), (m) WHERE m.s = n.s RETURN n.k, m.k",
    "MATCH (n:A|New) WHERE n.k = $k OR n.s = $s RETURN n.k",
    "UNWIND [$s, 'own 1', 'own 2'] AS s MATCH (n)-[:NEW {s: s}]->(m) RETURN n.k, m.k",
    "MATCH ()-[r]->() MATCH (n)-[o]->() WHERE o.s = r.s RETURN n.k, count(*)",
    "MATCH (n:A) WHERE n.k >= $k RETURN n.k ORDER BY n.k DESC LIMIT 3",
    "RETURN COUNT { (:A) }, COUNT { (:New) }, COUNT { () }, COUNT { ()-->() }",
    "MATCH (n) WHERE NOT EXISTS { (n)--(:New) } RETURN n.k, COUNT { (n)--() }",
    "MATCH (n)-->(m)--(n) RETURN n.k, m.k",
    "MATCH (n:New)-[*]->(m) RETURN DISTINCT n.k, m.k",
    "MATCH p = (:A)-[*1..2]-() RETURN [n IN nodes(p) | n.s], [r IN relationships(p) | r.s]",
    "MATCH (n:A), (m) WHERE n <> m MATCH p = allShortestPaths((n)-[*]-(m))"
    " RETURN [x IN nodes(p) | x.k], [r IN relationships(p) | properties(r).s]",
    "MATCH p = SHORTEST 2 (n:New)-->+(m) RETURN n.k, m.k, length(p)",
    "MATCH (n) RETURN n.k, vector.similarity.cosine(n.e, [1.0, 2.0])",
    "MATCH (n:A) CALL apoc.path.subgraphNodes(n, {maxLevel: 2}) YIELD node RETURN n.k, node.s",
    "MATCH (n:A) CALL apoc.cypher.run('MATCH (n)--(m) RETURN m.s AS s', {n: n}) YIELD value"
    " RETURN n.k, value.s",
    "MATCH (n) WITH count(n) AS n CALL db.labels() YIELD label RETURN label",
    "MATCH (n) OPTIONAL MATCH (n)-->(m) RETURN n.k, apoc.label.exists(m, 'A'), apoc.node.labels(m)",
    "MATCH ()-[r]->() RETURN apoc.rel.type(r), apoc.rel.startNode(r).k, apoc.rel.endNode(r).k",
]
BOUND_READS = [
    "MATCH (a)-[o]-(n) RETURN a.s, o.s, n.s, labels(n)",
    "OPTIONAL MATCH (a:A)-->(n) RETURN count(n), count(a)",
    "MATCH (a)-[*0..2]-(n) RETURN n.k",
    "MATCH (n) WHERE n <> a SET n.c = 1 WITH n MATCH (n)--(m) SET m.c = m.c + 1 RETURN m.k, m.c",
    "DELETE a WITH a MATCH (n)-[o]-(a) WITH o, n.k AS k DELETE o RETURN k",
    "UNWIND [5, 1, 3] AS k MATCH (n {k: k})--() RETURN collect(k)",
    "MATCH p = (a)-[*1..3]->(n) SET n.c = 1 RETURN n.k, min(length(p))",
]
"""They follow a write that has bound ``a``, and may have deleted it."""


@pytest.fixture
def patch():
    """Further patches are undone before those of the harness, unlike those of ``monkeypatch``."""
    with eager_cache(patience_s=30, for_writes=True), pytest.MonkeyPatch.context() as patch:
        yield patch


@contextmanager
def on_the_store():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "TRACKED_COST_MIN", math.inf)
        patch.setattr(cache_access, "PREFIX_SAVING_MIN", math.inf)
        yield


@contextmanager
def rolled_back(node, **options):
    transaction = node.begin_cypher(timeout_ms=60_000, **options)
    try:
        yield transaction
    finally:
        transaction.rollback()


async def answer(transaction, statement, parameters=None):
    return sorted(map(repr, (await transaction.run(statement, parameters)).rows))


async def graph_in(transaction):
    with on_the_store():
        nodes = await transaction.run("MATCH (n) RETURN elementId(n), labels(n), properties(n)")
        edges = await transaction.run(
            "MATCH (a)-[r]->(b) RETURN type(r), properties(r), elementId(a), elementId(b)"
        )
    by_cid = {cid: Element(tuple(labels), values) for cid, labels, values in nodes.rows}
    links = [Element((kind,), values, by_cid[a], by_cid[b]) for kind, values, a, b in edges.rows]
    return Graph(list(by_cid.values()), links)


def parameters_of(random):
    k = random.randrange(9)
    return {"k": k, "s": random.choice([f"own {k % 3}", f"own {k % 3}", "long" * 300, None])}


async def compare_later_statements(node, random):
    """The cache has a base, a tail, and versions above the transaction's snapshot."""
    sparse = random.random() < 0.5
    with on_the_store():
        await create(node, random, sparse)
    await change(node, random, sparse, 4)
    metrics = node.node.column_metrics
    with rolled_back(node, integer_ids=sparse) as transaction:
        inside = SimpleNamespace(execute_cypher=lambda *given, **_: transaction.run(*given))
        await change(inside, random, sparse, 8)
        graph = await graph_in(transaction)
        await rows_of(node, "MATCH (a {k: 0}) CREATE (a)-[:LATER]->(:Later:A {s: 'own 1'})")
        outside = await rows_of(node, READS[1])
        hits = metrics.hits
        for statement in [Statement(random, graph) for _ in range(15)]:
            expected = None
            with suppress(CypherError):  # it would end the transaction
                expected = canonical(statement, statement.expected())
            if expected is not None:
                result = await transaction.run(statement.text, statement.parameters)
                assert canonical(statement, result.rows) == expected, statement.text
        for write in [*WRITES[:3], *random.sample(WRITES, 2)]:
            await transaction.run(write, parameters_of(random))
        for read in READS:
            found = await answer(transaction, read, given := parameters_of(random))
            with on_the_store():
                assert found == await answer(transaction, read, given), read
        assert metrics.hits - hits > len(READS)
        assert sorted(await rows_of(node, READS[1]), key=repr) == sorted(outside, key=repr)


async def outcome(node, statement, parameters):
    with rolled_back(node) as transaction:
        try:
            return await answer(transaction, statement, parameters)
        except CypherError as error:
            assert error.extra["cypher"]["type"] != "SyntaxError", statement  # noqa: PT017
            return error.detail


async def compare_later_clauses(node, random):
    with on_the_store():
        await create(node, random, random.random() < 0.5)
    await change(node, random, False, 4)
    for read in [*BOUND_READS, *random.sample(READS, 4)]:
        statement = f"{random.choice(WRITES)} WITH DISTINCT a {read}"
        found = await outcome(node, statement, given := parameters_of(random))
        with on_the_store():
            assert found == await outcome(node, statement, given), (statement, given)


COMPARISONS = [compare_later_statements, compare_later_clauses]


@pytest.mark.parametrize("compare", COMPARISONS)
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.full) for seed in range(1, SEEDS))]
)
async def test_the_overlay_agrees_with_the_store(compare, seed, patch):
    if seed % 2:
        shorten_batches(patch)
        patch.setattr(overlay, "_STEP_ROWS", 2)
    patch.setattr(builder, "TAIL_ROWS_MIN", 1_000)  # a compaction would pass the snapshot
    if seed % 4 < 2:
        patch.setattr(evaluators, "KERNEL_ROWS_MIN", 1)
    async with single_node(ClusterConfig(partition_count=3)) as node:
        await compare(node, Random(seed))


@pytest.fixture
async def star(patch):
    limits = LimitConfig(transaction_detach_edges_max=5)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as node:
        await rows_of(
            node, "CREATE (h:Hub) FOREACH (k IN range(1, 12) | CREATE (h)-[:T]->(:A {k: k}))"
        )
        yield node


async def test_pages_from_the_overlay_and_from_the_store_fit_together(star):
    page = "MATCH (a:A) RETURN a.k SKIP $skip LIMIT 5"
    with rolled_back(star) as transaction:
        await transaction.run("MATCH (a:A) WHERE a.k % 6 = 0 SET a.n = 1 CREATE (:A {k: -a.k})")
        for skip in range(14):
            found = await answer(transaction, page, {"skip": skip})
            with on_the_store():
                assert found == await answer(transaction, page, {"skip": skip})


async def test_clauses_whose_cache_fails_run_on_the_store_without_a_second_write(star, patch):
    def failing(view, *arguments):
        yield from GraphView.scan(view, *arguments)
        raise CacheFailed("damaged")

    patch.setattr(overlay.OverlayView, "scan", failing)
    result = await star.execute_cypher(
        "PROFILE CREATE (:A {k: 0}) WITH 1 AS n MATCH (a:A) RETURN a.k"
    )
    assert sorted(result.rows) == [[k] for k in range(13)]
    (step,) = result.plan.children
    assert [child.name for child in step.children] == ["Create", "Materialize", "Project"]


async def test_a_streamed_result_has_earlier_writes_and_no_later_ones(star, patch):
    patch.setattr(result_buffer, "PART_BYTES", 1)
    patch.setattr(builder, "_batch_rows", lambda _: 3)
    with rolled_back(star, stream=True) as transaction:
        await transaction.run("CREATE (:A {k: 0})")
        result = await transaction.run("MATCH (a:A) RETURN a.k")
        await transaction.run("MATCH (a:A) SET a.k = -1")
        rows = list(result.rows)
        assert result.rest is not None
        while result.rest is not None:
            rows += (result := await result.rest.next()).rows
    assert sorted(rows) == [[k] for k in range(13)]


async def test_an_algorithm_sees_own_writes_and_keeps_no_projection_of_them(star):
    total = "CALL algo.degree() YIELD score RETURN toInteger(sum(score))"
    with rolled_back(star) as transaction:
        await transaction.run("MATCH (h:Hub) CREATE (h)-[:T]->()")
        for _ in range(2):
            assert await answer(transaction, total) == ["[13]"]
            assert await rows_of(star, total) == [[12]]


async def test_the_relationships_of_a_deleted_hub_are_gone(star):
    with rolled_back(star) as transaction:
        await transaction.run("MATCH (h:Hub) DETACH DELETE h")
        assert await answer(transaction, "MATCH (:A)<--() RETURN count(*)") == ["[0]"]


async def test_an_uncommitted_string_enters_no_shared_dictionary(star):
    with rolled_back(star) as transaction:
        await transaction.run("CREATE (:A:Secret {k: 'secret'})")
        assert await answer(transaction, "MATCH (a:A {k: 'secret'}) RETURN a.k") == ["['secret']"]
        generation = star.node.default.statements.columns.latest
        assert generation.existing((generation.vertices, "k")).strings == [None]
        assert ("A", "Secret") not in generation.vertices.kinds.names
        assert not generation.readers
