"""Tests of statements that read the column cache and write."""

from itertools import repeat
from random import Random
from unittest.mock import AsyncMock

import pytest

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.reads.read_log import EntityClass
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution import retry
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.reads.cached_reads import _fewest
from cluster_core.coordinator.statements.reads.read_tracker import PREDICATES_MAX
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.cached import materialize
from cluster_core.errors import OutcomeUnknown
from cluster_core.graph.model.records import EDGE, VERTEX
from tests.cluster_core.cypher.town import NO_CACHE, plan_of, resample, rows_of, value_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import ANY_SAVING

VALUES = [None, 0, 1, 1.0, 2, -3.5, "é", "言葉", True, [1, 2]]
HOP = "MATCH (a:A)-[r:T]->(b)"
WRITES = [
    f"{HOP} WHERE a.k < $k SET b.n = coalesce(b.n, 0) + 1 RETURN b.k, b.n",
    f"{HOP} WITH b, count(*) AS n ORDER BY n DESC, b.k LIMIT 3 SET b.v = n RETURN b.k, b.v",
    f"{HOP} WHERE r.v = $v SET r.v = a.v, a.seen = true RETURN r.v, startNode(r).seen",
    f"{HOP} WHERE b.k = $k DELETE r RETURN a.k, COUNT {{ (a)-[:T]->() }}",
    f"{HOP} WHERE a.v = $v MERGE (b)-[:U]->(a) WITH DISTINCT a MATCH (a)<-[:U]-(c) RETURN c.k",
    f"{HOP} WITH a, collect(b) AS all FOREACH (x IN all | SET x.m = coalesce(x.m, 0) + 1)",
    f"{HOP} WITH {{ends: [a, b], r: r}} AS m, b SET b.z = $k RETURN m.ends[1].z, endNode(m.r).z",
    f"{HOP} WHERE b.k > $k CALL (b) {{ SET b.c = coalesce(b.c, 0) + 1 }} RETURN b.k, b.c",
    f"{HOP} WHERE a.k > $k WITH DISTINCT b CALL (b) {{ SET b.t = $v }} IN TRANSACTIONS OF 2 ROWS"
    " WITH b MATCH (b)<-[:T]-(a) RETURN a.k, b.t",
    f"{HOP} CALL apoc.create.addLabels(b, ['C']) YIELD node RETURN b:C",
    "MATCH p = (:A {k: $k})-[:T*1..2]->() FOREACH (r IN relationships(p) | SET r.w = $k)",
    "MATCH (a:A {k: $k})-[rs:T*2]->() UNWIND rs AS r DELETE r RETURN count(*)",
    "MATCH (a:B) WHERE a.k = $k OPTIONAL MATCH (a)-[r]-(b) DETACH DELETE a SET b.lost = true",
    "MATCH (a:A) WITH a ORDER BY a.k DESC MATCH (a)-[:T]->(b) SET b.last = a.k",
    "UNWIND [3, $k, 3, 5] AS k MATCH (a:A {k: k})-[:T]->(b) SET b.last = k",
    "MATCH (a:A) WHERE a.k < 0 WITH count(*) AS n CREATE (:D {k: n + 100 + $k}) RETURN n",
    "MATCH (a:A) WHERE a.v IS NOT NULL SET a.v = -a.v",
    "MATCH (a:A) CALL (a) { MATCH (a)-->(b) RETURN max(b.k) AS k } SET a.top = k REMOVE a.v",
]
READING_AGAIN = WRITES[3:5]
GRAPH = """MATCH (a) OPTIONAL MATCH (a)-[r]->(b)
    RETURN a.k, labels(a), properties(a), type(r), properties(r), b.k"""


async def outcome(node, statement, parameters):
    try:
        result = await node.execute_cypher(statement, parameters, timeout_ms=60_000)
    except CypherError:
        return "error"
    return sorted(map(repr, result.rows)), result.effects


async def graph_of(node):
    return sorted(
        repr([sorted(it.items()) if type(it) is dict else it for it in row])
        for row in await rows_of(node, GRAPH)
    )


async def compare_writes(cached, stored, random):
    """Return how often each statement has read the cache."""
    nodes = [{"k": k, "v": random.choice(VALUES)} for k in range(12)]
    edges = [[random.randrange(12), random.randrange(12), random.choice(VALUES)] for _ in range(40)]
    for node in (cached, stored):
        await rows_of(node, "UNWIND $all[..8] AS v CREATE (a:A) SET a = v", all=nodes)
        await rows_of(node, "UNWIND $all[8..] AS v CREATE (a:B) SET a = v", all=nodes)
        await rows_of(
            node,
            """UNWIND $all AS e MATCH (a {k: e[0]}), (b {k: e[1]})
            CREATE (a)-[:T {v: e[2]}]->(b)""",
            all=edges,
        )
    metrics, views = cached.node.column_metrics, {}
    for statement in random.sample(WRITES, len(WRITES)):
        given, hits = {"k": random.randrange(12), "v": random.choice(VALUES)}, metrics.hits
        found = await outcome(cached, statement, given)
        views[statement] = metrics.hits - hits
        assert found == await outcome(stored, statement, given), statement
        assert await graph_of(cached) == await graph_of(stored), statement
    return views


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
async def test_writes_after_cached_reads_agree_with_the_store(seed, monkeypatch):
    monkeypatch.setattr(cache_access, "PREFIX_SAVING_MIN", ANY_SAVING)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 30)
    async with (
        single_node(ClusterConfig(partition_count=2)) as cached,
        single_node(ClusterConfig(partition_count=2, storage=NO_CACHE)) as stored,
    ):
        views = await compare_writes(cached, stored, Random(seed))
    for statement, count in views.items():
        assert count == 1 or (count == 2 and statement in READING_AGAIN), statement


@pytest.fixture
async def users(monkeypatch):
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 30)
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows_of(node, "CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE")
        await rows_of(node, "CALL db.awaitIndexes()")
        await rows_of(
            node, "UNWIND range(1, 2000) AS id CREATE (:User {id: id, n: id})-[:OWNS]->(:Item)"
        )
        await resample(node)
        yield node


@pytest.mark.slow
async def test_only_a_write_after_a_large_read_is_planned_for_the_cache(users):
    expected = {
        "MATCH (u:User {n: $a}) SET u.seen = true": True,
        "MATCH (u:User)-->(i) WITH count(i) AS n CREATE (:Total {n: n})": True,
        "MATCH (u:User {n: $a}) CALL (u) { DETACH DELETE u } IN TRANSACTIONS": True,
        "LOAD CSV FROM $a AS r MATCH (u:User {n: r[0]}) WITH count(u) AS n"
        " CALL (n) { CREATE (:Total {n: n}) } IN TRANSACTIONS": False,
        "MATCH (u:User) SET u.seen = true": False,
        "MATCH (u:User {id: $a}) SET u.seen = true": False,
        "MATCH (:User {id: $a})-->(i) SET i.seen = true": False,
        "MATCH (u:User {id: $a}) OPTIONAL MATCH (u)-->(i)<--()-->(j) DETACH DELETE u, i, j": False,
        "UNWIND $a AS e MATCH (u:User {id: e[0]}), (v:User {id: e[1]}) CREATE (u)-[:T]->(v)": False,
        "CREATE (:Total) WITH 1 AS one MATCH (u:User {n: $a}) SET u.seen = true": True,
        "CREATE (:Total) WITH 1 AS one MATCH (u:User {id: $a})-->(i) RETURN i": False,
    }
    for statement, is_cached in expected.items():
        names = [step.name for step in await plan_of(users, f"EXPLAIN {statement}")]
        assert ("Materialize" in names) == is_cached, statement


@pytest.mark.slow
async def test_a_statement_that_keeps_conflicting_on_the_cache_tries_the_store(users, monkeypatch):
    """A condition without a kernel gets its rows in slices, whose nodes all count as read."""
    commit, metrics = retry.RetryLoop.commit, users.node.column_metrics

    async def after_another_write(self, writing, *arguments):
        if any("Total" in it.labels for it in writing.changes.touched.values()):
            await rows_of(users, "MATCH (u:User {id: 1}) SET u.n = u.n - 1")
        return await commit(self, writing, *arguments)

    monkeypatch.setattr(retry.RetryLoop, "commit", after_another_write)
    # A reservation would keep the other write away, unless it is lost.
    monkeypatch.setattr(retry.WriteLocks, "_claim", AsyncMock(return_value=True))
    statement = """MATCH (u:User) WHERE u.n > 1990 AND apoc.text.base64Encode(toString(u.n)) <> ''
        WITH count(*) AS n CREATE (:Total) RETURN n"""
    assert await value_of(users, statement) == 10
    assert metrics.hits == retry.CACHED_ATTEMPTS


@pytest.mark.slow
async def test_a_range_after_a_write_reads_only_its_rows(users):
    write, read = (
        "MATCH (w:User {id: 1}) SET w.n = 10",
        "MATCH (u:User) WHERE u.id < 4 RETURN sum(u.n)",
    )
    transaction, metrics = users.begin_cypher(), users.node.column_metrics
    for statement in (f"{write} WITH w {read}", read):
        result = await transaction.run(statement)
        assert (result.rows, result.scanned < 20) == ([[15]], True)
    await transaction.run("MATCH (:User {id: 2})-->(i) RETURN i")
    transaction.rollback()
    assert metrics.hits == 2


def fail_after_the_first_scanned_batches(monkeypatch):
    """Make every long scan of the cache meet a damaged extent."""
    scan = GraphView.scan

    def failing(view, table, labels, sizes, partitions):
        for number, found in enumerate(scan(view, table, labels, repeat(600), partitions)):
            if number == 3:
                raise CacheFailed("damaged")
            yield found

    monkeypatch.setattr(GraphView, "scan", failing)


BATCHED = "MATCH (u:User) CALL (u) { SET u.n = u.n + 1 } IN TRANSACTIONS OF 500 ROWS"
INCREMENTS = "MATCH (u:User) RETURN DISTINCT u.n - u.id AS more ORDER BY more"


@pytest.mark.slow
async def test_no_batch_commits_twice_when_the_cache_fails(users, monkeypatch):
    monkeypatch.setattr(cache_access, "PREFIX_SAVING_MIN", ANY_SAVING)
    fail_after_the_first_scanned_batches(monkeypatch)
    await rows_of(users, BATCHED)
    assert users.node.column_metrics.misses == 1
    assert await rows_of(users, INCREMENTS) == [[1]]


@pytest.mark.slow
async def test_batches_with_too_many_rows_to_hold_back_read_the_store(users, monkeypatch):
    monkeypatch.setattr(cache_access, "PREFIX_SAVING_MIN", ANY_SAVING)
    monkeypatch.setattr(materialize, "_HELD_SHARE", 1 << 10)
    await rows_of(users, BATCHED)
    assert users.node.column_metrics.misses == 1
    assert await rows_of(users, INCREMENTS) == [[1]]


@pytest.mark.slow
async def test_a_statement_does_not_start_again_once_it_has_left_the_cache(users, monkeypatch):
    monkeypatch.setattr(cache_access, "PREFIX_SAVING_MIN", ANY_SAVING)
    fail_after_the_first_scanned_batches(monkeypatch)
    statement = """MATCH (:Item) WITH 1 AS one LIMIT 1
        CALL apoc.periodic.iterate('MATCH (u:User) UNWIND range(1, 20) AS k RETURN u, k',
            'WITH u, k WHERE k = 1 SET u.n = u.n + 1', {batchSize: 2000})
        YIELD total RETURN total"""
    with pytest.raises(OutcomeUnknown, match="transactions are committed"):
        await rows_of(users, statement)
    assert await rows_of(users, INCREMENTS) == [[0], [1]]


def test_many_label_sets_widen_to_their_common_labels():
    films = [EntityClass(VERTEX, ("Film", f"Genre{number}")) for number in range(20)]
    others = [EntityClass(VERTEX, ("City",)), EntityClass(EDGE, ("Film",))]
    assert {*_fewest(films + others)} == {EntityClass(VERTEX, ("Film",)), *others}
    types = [EntityClass(EDGE, (f"T{number}",)) for number in range(100)]
    assert _fewest(types)[PREDICATES_MAX:] == [EntityClass(EDGE, ())]
