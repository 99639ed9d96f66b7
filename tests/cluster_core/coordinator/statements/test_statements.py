"""Tests of statements on one server: commits, idempotency keys, transactions and limits."""

import asyncio
import gc
import math
from collections.abc import AsyncIterator
from typing import Any

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.types import partition_of
from cluster_core.coordinator.statements.execution.isolation import history
from cluster_core.coordinator.statements.reads import read_tracker
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.statements import Effects
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    IdempotencyKeyReused,
    InvalidRequest,
    KotobaError,
    Overloaded,
    ResultLost,
    TooLarge,
)
from cluster_core.graph.model.cid import parse_cid
from cluster_core.scan.plan import Get, History
from cluster_core.txn import read_validation
from cluster_core.txn.participant import Participant
from tests.cluster_core.single_node import single_node

LIMITS = LimitConfig(
    statement_changes_max=40,
    statement_detach_edges_max=10,
    open_transactions_max=3,
    timeout_ms=30_000,
)
UNIQUE = "CREATE CONSTRAINT one FOR (p:P) REQUIRE p.name IS UNIQUE"


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=3, limits=LIMITS)) as node:
        yield node


async def rows(cluster: KotobaCluster, statement: str, **how: Any) -> list[list[Any]]:
    return (await cluster.execute_cypher(statement, **how)).rows


async def count(cluster: KotobaCluster, pattern: str = "()") -> int:
    found: int = (await rows(cluster, f"MATCH {pattern} RETURN count(*)"))[0][0]
    return found


@pytest.mark.parametrize("is_unique", [False, True])
async def test_concurrent_merges_create_one_node_and_lose_no_update(
    cluster: KotobaCluster, is_unique: bool
) -> None:
    if is_unique:
        await rows(cluster, UNIQUE)
    merge = "MERGE (p:P {name: 'a'}) ON CREATE SET p.n = 1 ON MATCH SET p.n = p.n + 1 RETURN p.n"
    told = await asyncio.gather(*(rows(cluster, merge) for _ in range(8)))
    assert sorted(told) == [[[n]] for n in range(1, 9)]
    assert await count(cluster) == 1


async def test_an_update_by_unique_key_involves_one_partition(cluster: KotobaCluster) -> None:
    await rows(cluster, UNIQUE)
    await rows(cluster, "UNWIND range(1, 12) AS n CREATE (:P {name: n})")
    for name in range(1, 13):
        transaction = cluster.begin_cypher()
        await transaction.run("MATCH (p:P {name: $name}) SET p.seen = true", {"name": name})
        tracker = transaction._isolation.store.snapshot_reader.read_tracker
        (node,) = transaction._isolation.store.changes.touched.values()
        assert [home for home, _ in tracker.read_set(0)] == [partition_of(node.id, 3)]
        transaction.rollback()


async def test_only_the_net_effect_is_written(cluster: KotobaCluster) -> None:
    made = await cluster.execute_cypher(
        "CREATE (a:A {x: 1})-[:T]->(b) SET a.x = 2, a:B DETACH DELETE b RETURN a"
    )
    assert made.effects == Effects(nodes_created=1, properties_set=1, labels_added=2)
    record = made.rows[0][0].record
    assert (record.version, record.created_at) == (record.digest, made.timestamp)
    same = await cluster.execute_cypher("MATCH (a:A) SET a.x = 3 SET a.x = 2 RETURN a")
    assert (same.effects, same.rows[0][0].record) == (Effects(), record)


async def test_a_cid_observed_by_the_statement_is_stable(cluster: KotobaCluster) -> None:
    (((cid,),)) = await rows(cluster, "CREATE (a) SET a.own = elementId(a) RETURN a.own")
    (stored,) = (await cluster.execute_query(Get(cids=(parse_cid(cid),)))).rows
    assert stored.properties == {"own": cid}  # type: ignore[union-attr]
    versions = await cluster.execute_query(History(digest=parse_cid(cid)))
    assert (len(versions.rows), versions.bound) == (1, "history"), "as if the first were collected"


async def test_a_constraint_is_enforced_once_created(cluster: KotobaCluster) -> None:
    await rows(cluster, "CREATE (:P {name: 'a', twin: true}), (:P {name: 'a'})")
    with pytest.raises(CypherError, match="have the same name"):
        await rows(cluster, UNIQUE)
    await rows(cluster, "MATCH (p {twin: true}) SET p.name = 'b'")
    assert (await cluster.execute_cypher(UNIQUE)).effects == Effects(constraints_added=1)
    with pytest.raises(AlreadyExists):
        await rows(cluster, "CREATE (:P {name: 'a'})")
    await rows(cluster, "MATCH (a:P {name: 'a'}), (b:P {name: 'b'}) SET a.name = 'b', b.name = 'a'")
    dropped = await cluster.execute_cypher("DROP CONSTRAINT one")
    assert dropped.effects == Effects(constraints_removed=1)


@pytest.mark.parametrize(
    "how", [{"consistency": "eventual"}, {"as_of": 1}, {"max_staleness_ms": 9}]
)
async def test_a_write_statement_cannot_choose_a_snapshot(cluster: KotobaCluster, how: Any) -> None:
    with pytest.raises(InvalidRequest, match="read-only"):
        await rows(cluster, "CREATE ()", **how)


async def test_a_read_statement_can_choose_a_snapshot(cluster: KotobaCluster) -> None:
    first = await cluster.execute_cypher("CREATE ()")
    second = await cluster.execute_cypher("CREATE ()")
    counting = "MATCH (n) RETURN count(n)"
    assert await rows(cluster, counting, as_of=first.timestamp) == [[1]]
    own = {"consistency": "read_your_writes", "session": second.timestamp}
    assert await rows(cluster, counting, **own) == [[2]]
    assert await rows(cluster, counting, consistency="eventual") == [[2]]


# Idempotency-Keys


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE p = (a:A {d: date('2020-01-02')})-[:T {w: [1.0]}]->() RETURN p, {a: [a]}, rand()",
        "UNWIND [1, 2] AS i CALL { WITH i CREATE (a) RETURN a } IN TRANSACTIONS OF 1 ROW RETURN a",
    ],
)
async def test_a_retry_returns_the_stored_response(cluster: KotobaCluster, statement: str) -> None:
    first = await cluster.execute_cypher(statement, idempotency_key="k")
    again = await cluster.execute_cypher(statement, idempotency_key="k")
    assert (again.columns, again.rows, again.effects) == (
        list(first.columns),
        first.rows,
        first.effects,
    )
    assert await count(cluster) == 2
    with pytest.raises(IdempotencyKeyReused):
        await rows(cluster, "CREATE ()", idempotency_key="k")


async def test_a_large_response_is_stored_without_its_rows(cluster: KotobaCluster) -> None:
    statement = "CREATE () WITH 1 AS one RETURN range(1, 40000)"
    assert (await cluster.execute_cypher(statement, idempotency_key="k")).rows
    with pytest.raises(ResultLost, match="was committed"):
        await cluster.execute_cypher(statement, idempotency_key="k")
    assert await count(cluster) == 1


async def test_a_refusal_is_stored_under_the_idempotency_key(cluster: KotobaCluster) -> None:
    await rows(cluster, "CREATE (:A)-[:T]->()")
    for _ in range(2):
        with pytest.raises(KotobaError) as caught:
            await rows(cluster, "MATCH (a:A) DELETE a", idempotency_key="k")
        assert caught.value.extra["cypher"]["detail"] == "DeleteConnectedNode"
        await rows(cluster, "MATCH ()-[r]->() DELETE r")


# Several statements


async def test_uncommitted_writes_are_visible_only_to_their_transaction(
    cluster: KotobaCluster,
) -> None:
    transaction = cluster.begin_cypher()
    (((node, cid),)) = (await transaction.run("CREATE (a {n: 1}) RETURN a, elementId(a)")).rows
    changed = await transaction.run("MATCH (a) WHERE elementId(a) = $a SET a.n = 2", {"a": cid})
    assert changed.effects == Effects(properties_set=1)
    assert (node.record.properties, await count(cluster)) == ({"n": 1}, 0)
    await transaction.commit()
    assert await rows(cluster, "MATCH (a) RETURN elementId(a), a.n") == [[cid, 2]]
    with pytest.raises(InvalidRequest, match="has ended"):
        await transaction.commit()


async def test_an_error_ends_a_transaction(cluster: KotobaCluster) -> None:
    transaction = cluster.begin_cypher()
    await transaction.run("CREATE ()")
    with pytest.raises(CypherError):
        await transaction.run("RETURN 1 / 0")
    with pytest.raises(InvalidRequest, match="has ended"):
        await transaction.commit()
    with pytest.raises(InvalidRequest, match="read-only"):
        await cluster.begin_cypher(read_only=True).run("CREATE ()")
    assert await count(cluster) == 0


@pytest.mark.usefixtures("brief_locks")
async def test_a_conflicting_transaction_is_replayed_if_its_results_are_unchanged(
    cluster: KotobaCluster,
) -> None:
    await rows(cluster, "CREATE (:C {n: 0})")
    quiet, curious = cluster.begin_cypher(), cluster.begin_cypher()
    made = await quiet.run("MATCH (c:C) CREATE (d:D), (:E {n: c.n + 1}) RETURN elementId(d)")
    await curious.run("MATCH (c:C) CREATE (e:E {n: c.n + 10}) RETURN e.n")
    await rows(cluster, "MATCH (c:C) SET c.n = c.n + 100")
    await quiet.commit()
    with pytest.raises(Conflict):
        await curious.commit()
    assert await rows(cluster, "MATCH (d:D), (e:E) RETURN e.n, elementId(d)") == [
        [101, *made.rows[0]]
    ]


async def test_transactions_are_bounded_in_number_and_time(cluster: KotobaCluster) -> None:
    brief = cluster.begin_cypher(timeout_ms=1)
    others = [cluster.begin_cypher() for _ in range(2)]
    with pytest.raises(Overloaded, match="open_transactions_max"):
        cluster.begin_cypher()
    await asyncio.sleep(0.01)
    with pytest.raises(TooLarge, match="is rolled back"):
        await brief.run("RETURN 1")
    for one in (*others, cluster.begin_cypher()):
        one.rollback()


@pytest.mark.parametrize(
    ("reading", "harmless", "harmful"),
    [
        ("(t:A {n: 5})", "CREATE (:A {n: 6}), (:B {n: 5})", "CREATE (:A {n: 5.0})"),
        ("(t:A) WHERE t.n > 5", "CREATE (:A {n: 5})", "MATCH (a:A {n: 1}) SET a.n = 6"),
        (
            "(:A {n: 1})-[t:T]->()",
            "MATCH (a:A) CREATE (a)-[:S]->(), (a)<-[:T]-()",
            "MATCH (a:A) CREATE (a)-[:T]->()",
        ),
    ],
)
async def test_only_writes_that_affect_the_read_set_conflict(
    cluster: KotobaCluster,
    monkeypatch: pytest.MonkeyPatch,
    reading: str,
    harmless: str,
    harmful: str,
) -> None:
    monkeypatch.setattr(history, "ENTRY_BYTES", 1 << 60)  # no history fits
    await rows(cluster, "CREATE (:A {n: 1})")
    first, second = cluster.begin_cypher(), cluster.begin_cypher()
    for one in (first, second):
        await one.run(f"MATCH {reading} WITH count(t) AS c CREATE (:Count {{c: c}})")
    await rows(cluster, harmless)
    await first.commit()
    await rows(cluster, harmful)
    with pytest.raises(Conflict):
        await second.commit()


@pytest.mark.parametrize("bound", [(read_tracker, "LISTED_MAX"), (read_validation, "WALKED_MAX")])
async def test_a_read_set_too_large_to_list_is_still_validated(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch, bound: Any
) -> None:
    monkeypatch.setattr(bound[0], bound[1], 2)
    await rows(
        cluster, "CREATE (h:Hub) WITH h UNWIND range(1, 6) AS i CREATE (h)-[:T]->()-[:T]->()"
    )
    first, second = cluster.begin_cypher(), cluster.begin_cypher()
    for one in (first, second):
        await one.run("MATCH (:Hub)-[:T*]->(far) WITH count(far) AS c CREATE (:Count) RETURN c")
    await first.commit()
    await rows(cluster, "MATCH (h:Hub)-[r]->() WITH r LIMIT 1 DELETE r")
    with pytest.raises(Conflict):
        await second.commit()


# Limits


async def test_changes_beyond_the_transaction_limit_can_be_batched(cluster: KotobaCluster) -> None:
    with pytest.raises(TooLarge, match=r"IN TRANSACTIONS.*statement_changes_max"):
        await rows(cluster, "UNWIND range(1, 41) AS i CREATE ()")
    several = "UNWIND range(1, 41) AS i CALL { WITH i CREATE (:A) } IN TRANSACTIONS OF 20 ROWS"
    assert (await cluster.execute_cypher(several)).effects.nodes_created == 41
    changed = "MATCH (a:A) CALL { WITH a SET a.n = 1 } IN TRANSACTIONS OF 20 ROWS RETURN sum(a.n)"
    assert await rows(cluster, changed) == [[41]]


async def test_an_error_reports_how_many_transactions_committed(cluster: KotobaCluster) -> None:
    failing = "UNWIND [2, 1, 0] AS i CALL { WITH i CREATE ({n: 2 / i}) } IN TRANSACTIONS OF 1 ROW"
    with pytest.raises(CypherError, match="2 of its transactions are committed"):
        await rows(cluster, failing)
    assert await count(cluster) == 2


@pytest.mark.slow
async def test_a_commit_that_its_caller_cancels_logs_nothing(cluster, monkeypatch, caplog):
    await rows(
        cluster, "UNWIND range(1, 30) AS i CALL (i) { CREATE (:A) } IN TRANSACTIONS OF 1 ROW"
    )

    timeout = asyncio.timeout(None)

    async def time_out_while_preparing(*_arguments):
        for replica in cluster.node.host.replicas.values():
            replica.expire(math.inf)
        timeout.reschedule(0)
        await asyncio.Event().wait()

    monkeypatch.setattr(Participant, "_locks_released", time_out_while_preparing)
    with pytest.raises(TimeoutError):
        async with timeout:
            await rows(cluster, "MATCH (a:A) SET a.n = 1")
    await asyncio.sleep(0)
    gc.collect()
    assert "never retrieved" not in caplog.text


async def test_relationships_deleted_with_their_nodes_are_bounded(cluster: KotobaCluster) -> None:
    await rows(cluster, "CREATE (h:Hub) WITH h UNWIND range(1, 11) AS i CREATE (h)-[:T]->()")
    with pytest.raises(TooLarge, match="statement_detach_edges_max"):
        await rows(cluster, "MATCH (h:Hub) DETACH DELETE h")
    await rows(cluster, "MATCH (h:Hub)-[r]->() DELETE r, h")
    assert (await count(cluster), await count(cluster, "()-->()")) == (11, 0)
