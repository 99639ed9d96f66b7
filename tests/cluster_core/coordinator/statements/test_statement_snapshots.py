"""Differential tests of a snapshot for each statement, and of undoing one.

Without a rival, read committed must give what serializable gives, even if each statement that
writes is undone once.
"""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.isolation.statement_locks import StatementLocks
from cluster_core.errors import RequestError
from tests.cluster_core.single_node import single_node
from tests.seeds import reported_seed

ROUNDS = 12
LIMITS = LimitConfig(timeout_ms=60_000, transaction_detach_edges_max=6)
SCHEMA = [
    "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
    "CREATE CONSTRAINT FOR ()-[r:U]-() REQUIRE r.id IS UNIQUE",
]
GRAPH = [
    "MATCH (n) DETACH DELETE n",
    "UNWIND range(0, 9) AS id CREATE (:N {id: id, v: 0})",
    "MATCH (a:N), (b:N) WHERE a.id = 0 OR b.id = a.id + 1 CREATE (a)-[:T {w: b.id}]->(b)",
]
PAIR = "MATCH (a:N {id: $a}), (b:N {id: $b})"
WRITES = [
    "MATCH (n:N {id: $a}) SET n.v = n.v + 1 RETURN n.v",
    "MATCH (n:N {id: $a}) SET n:Marked RETURN labels(n)",
    "MATCH (n:Marked) REMOVE n:Marked SET n += {was: true} RETURN n.id",
    "MATCH (n:N {id: $a}) SET n.id = $b + 10",
    "MATCH (n:N {id: $a}) SET n._lock = true REMOVE n._lock",
    "MATCH (n:N {id: $a}) CALL apoc.lock.nodes([n]) RETURN n.v",
    "MATCH (n:N {id: $a}) DETACH DELETE n",
    "MATCH (n:N {id: $a}) WHERE NOT (n)--() DELETE n",
    "CREATE (n:N {id: $b + 10, v: 0}) RETURN size(elementId(n))",
    "MERGE (n:N {id: $b + 5}) ON CREATE SET n.v = 0 ON MATCH SET n.v = n.v + 1 RETURN n.v",
    "MERGE (t:Tag {id: -$a - 1}) SET t.v = coalesce(t.v, 0) + 1 RETURN t.v",
    "UNWIND range(1, 40) AS i MERGE (t:Tag {id: -i}) SET t.v = i",
    f"{PAIR} CREATE (a)-[r:T {{w: 0}}]->(b) RETURN size(elementId(r))",
    f"{PAIR} CREATE (a)-[:U {{id: $a}}]->(b)",
    f"{PAIR} MERGE (a)-[r:T]->(b) SET r.w = coalesce(r.w, 0) + 1 RETURN r.w",
    "MATCH (:N {id: $a})-[r]->() DELETE r",
    "MATCH (:N {id: $a})<-[r]-() SET r.w = -1, startNode(r).v = 7",
    "MATCH (a:N {id: $a}) CREATE (a)-[:T]->(:Tag {id: -100 - $b})",
]
READS = [
    "MATCH (n) RETURN labels(n), properties(n)",
    "MATCH (a)-[r]->(b) RETURN properties(a), type(r), properties(r), properties(b)",
    "MATCH (n:N) RETURN count(n)",
    "MATCH ()-[r:T]->() RETURN count(r)",
    "MATCH (n:N {id: $a}) RETURN n.v, COUNT { (n)--() }",
    "MATCH (n:N) WHERE n.v > 0 MATCH (m) WHERE elementId(m) = elementId(n) RETURN m.id",
]


@pytest.fixture
def undone_once(monkeypatch):
    """Make the first run of each statement that writes look stale. Yields their number."""
    secure, undone = StatementLocks.secure, Counter()

    async def stale_at_first(self, statement, store):
        if statement.program.access == "write" and not self.failures:
            undone["statements"] += 1
            return False
        return await secure(self, statement, store)

    monkeypatch.setattr(StatementLocks, "secure", stale_at_first)
    return undone


def bag(rows):
    return sorted(repr([sorted(v.items()) if type(v) is dict else v for v in row]) for row in rows)


async def outcome_of(cluster, statements, isolation):
    for text in GRAPH:
        await cluster.execute_cypher(text)
    seen, transaction = [], cluster.begin_cypher(eager_constraints=True, isolation=isolation)
    try:
        for text, parameters in statements:
            result = await transaction.run(text, parameters)
            seen.append((bag(result.rows), result.effects, result.operations))
        await transaction.commit()
    except RequestError as error:
        seen.append(error.code)
    return seen, [bag((await cluster.execute_cypher(text)).rows) for text in READS[:2]]


async def test_a_lone_transaction_has_the_same_outcome_at_both_levels(undone_once):
    random, committed = Random(reported_seed()), 0
    async with single_node(ClusterConfig(partition_count=2, limits=LIMITS)) as cluster:
        for text in SCHEMA:
            await cluster.execute_cypher(text)
        for _ in range(ROUNDS):
            statements = [
                (
                    random.choice(WRITES if random.random() < 0.7 else READS),
                    {"a": random.randrange(4), "b": random.randrange(7)},
                )
                for _ in range(10)
            ]
            expected = await outcome_of(cluster, statements, "serializable")
            assert await outcome_of(cluster, statements, "read-committed") == expected, statements
            committed += type(expected[0][-1]) is tuple
    assert committed > ROUNDS // 4
    assert undone_once["statements"] > ROUNDS


async def test_neither_old_snapshots_nor_undone_runs_keep_memory(undone_once):
    limits = replace(LIMITS, transaction_memory_bytes_max=1 << 20)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as cluster:
        await cluster.execute_cypher("UNWIND range(1, 200) AS id CREATE (:N {id: id, v: 0})")
        transaction = cluster.begin_cypher(isolation="read-committed")
        await transaction.run("MATCH (n:N) SET n.v = 1")
        await transaction.run("CREATE (:Other)")
        await cluster.execute_cypher("UNWIND range(1, 200) AS id CREATE (:M {id: id})")
        for _ in range(20):
            await transaction.run("MATCH (m:M) WHERE m.id + 0 > 0 RETURN sum(m.id + 0)")
        await transaction.commit()
        assert (await cluster.execute_cypher("MATCH (n:N) RETURN sum(n.v)")).rows == [[200]]
    assert undone_once["statements"] == 2
