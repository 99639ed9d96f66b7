"""Tests of large Cypher transactions, with low limits: segments, hubs, memory and refusals."""

import asyncio
import random
import re
from dataclasses import replace
from functools import partial

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.reads import read_tracker
from cluster_core.coordinator.statements.writes import cid_assignment, write_memory
from cluster_core.cypher.batched_form import batched_form
from cluster_core.errors import AlreadyExists, Overloaded, TooLarge
from cluster_core.replication.evaluation import Draft
from cluster_core.txn import read_validation
from tests.cluster_core.single_node import single_node

LOW = LimitConfig(segment_parts_max=5, transaction_detach_edges_max=3, detach_chunk_keys_max=20)
STAR = "CREATE (h:Hub) WITH h UNWIND range(1, 30) AS i CREATE (h)-[:T]->(:Leaf {i: i})"


def started(partitions=3, limits=LOW, **changed):
    return single_node(ClusterConfig(partition_count=partitions, limits=replace(limits, **changed)))


async def count(cluster, pattern="()"):
    return (await cluster.execute_cypher(f"MATCH {pattern} RETURN count(*)")).rows[0][0]


@pytest.mark.parametrize("partitions", [1, 3])
async def test_no_log_entry_grows_with_the_transaction(partitions, monkeypatch):
    sizes, encode = [], Draft.encode
    monkeypatch.setattr(Draft, "encode", lambda it: sizes.append(len(encode(it))) or encode(it))
    async with started(partitions, segment_bytes_max=10_000) as cluster:
        await cluster.execute_cypher(STAR)
        assert max(sizes) < 3_000
        await cluster.execute_cypher("MATCH (n) SET n.text = $text", {"text": "x" * 9_000})
        await cluster.execute_cypher("MATCH (n) SET n.small = 1")
        assert max(sizes) < 20_000
        assert await count(cluster, "({small: 1})-->({small: 1})") == 30


@pytest.mark.parametrize("seed", range(4))
async def test_deleting_hubs_in_chunks_equals_deleting_their_edges_one_by_one(seed):
    chance = random.Random(seed)
    edges = [[chance.randrange(8), chance.randrange(8)] for _ in range(40)]
    reads = [
        "MATCH ()-[r]->() RETURN count(r)",
        "MATCH ()-[r]->() RETURN type(r) AS t, count(*) ORDER BY t",
        "CALL db.relationshipTypes()",
        "MATCH ()-[r:T]->() WHERE r.n >= 0 RETURN sum(r.n)",
        "MATCH (a)--(b) RETURN a.i, b.i ORDER BY a.i, b.i",
    ]
    steps = [
        "MATCH (a)-[r]->() WHERE a.i IN [0, 5] SET r.n = 2",
        "MATCH (a {i: 1}), (b) CREATE (b)-[:New]->(a)",
        *reads[: seed * 2],
        "MATCH (n) WHERE n.i < 3 DETACH DELETE n",
        *reads,
    ]

    async def observe(limits):
        async with started(limits=limits) as cluster:
            await cluster.execute_cypher("UNWIND range(0, 7) AS i CREATE ({i: i})")
            linking = (
                "UNWIND $e AS e MATCH (a {i: e[0]}), (b {i: e[1]}) CREATE (a)-[:T {n: 1}]->(b)"
            )
            await cluster.execute_cypher(linking, {"e": edges})
            transaction = cluster.begin_cypher()
            results = [await transaction.run(step) for step in steps]
            assert bool(transaction._isolation.store.changes.deleted_hubs) == (limits is LOW)
            await transaction.commit()
            results += [await cluster.execute_cypher(read) for read in reads]
            return [(result.rows, result.effects) for result in results]

    assert await observe(LOW) == await observe(LimitConfig())


async def test_a_hub_counts_only_towards_its_own_limit():
    async with started(statement_detach_edges_max=5, detach_edges_max=29) as cluster:
        await cluster.execute_cypher(STAR)
        with pytest.raises(TooLarge, match=r"Delete them first.*\(detach_edges_max"):
            await cluster.execute_cypher("MATCH (h:Hub) DETACH DELETE h")
        await cluster.execute_cypher("MATCH (n {i: 1}) DETACH DELETE n")
        result = await cluster.execute_cypher("MATCH (h:Hub) DETACH DELETE h")
        assert (result.effects.relationships_deleted, await count(cluster, "()--()")) == (29, 0)


async def test_concurrent_large_updates_all_commit():
    async with started() as cluster:
        await cluster.execute_cypher(STAR)
        update = "MATCH (n:Leaf) SET n.k = coalesce(n.k, 0) + 1"
        await asyncio.gather(*(cluster.execute_cypher(update) for _ in range(3)))
        assert await count(cluster, "({k: 3})") == 30


@pytest.mark.parametrize("values", ["range(1, 40)", "range(41, 80) + [41]"])
async def test_a_duplicate_key_leaves_nothing_written(values, monkeypatch):
    monkeypatch.setattr(cid_assignment, "OPERATIONS_MAX", 10)
    async with started() as cluster:
        await cluster.execute_cypher("CREATE CONSTRAINT FOR (n:N) REQUIRE n.i IS UNIQUE")
        await cluster.execute_cypher("CREATE (:N {i: 40})")
        with pytest.raises(AlreadyExists):
            await cluster.execute_cypher(f"UNWIND {values} AS i CREATE (:N {{i: i}})")
        assert await count(cluster) == 1


async def test_unrelated_writes_do_not_outdate_a_large_read_set(monkeypatch):
    monkeypatch.setattr(read_tracker, "LISTED_MAX", 2)
    monkeypatch.setattr(read_validation, "WALKED_MAX", 2)
    async with started(1, LimitConfig()) as cluster:
        await cluster.execute_cypher(STAR)
        transaction = cluster.begin_cypher()
        await transaction.run("MATCH (n:Leaf) DETACH DELETE n RETURN rand()")  # cannot be replayed
        await cluster.execute_cypher("CREATE (a)-[:T]->(a)")
        await transaction.commit()
        assert await count(cluster) == 2


async def test_transactions_share_the_memory_budget_until_they_end(monkeypatch):
    monkeypatch.setattr(write_memory, "STEP_BYTES", 30)
    async with started(transaction_memory_bytes_max=100 * write_memory.CHANGE_BYTES) as cluster:
        first = cluster.begin_cypher()
        await first.run(STAR)
        with pytest.raises(Overloaded, match="transaction_memory_bytes_max"):
            await cluster.execute_cypher(STAR)
        with pytest.raises(TooLarge, match="transaction_memory_bytes_max") as _keeps_its_frames:
            await first.run(STAR)
        for _ in range(2):
            await cluster.execute_cypher(STAR)
        assert await count(cluster) == 62


async def test_the_memory_budget_counts_text_and_its_copies_in_a_commit():
    given, create = {"text": "x" * 100_000}, "UNWIND range(1, {}) AS i CREATE ({{s: $text + i}})"
    async with started(limits=LimitConfig(), transaction_memory_bytes_max=8 << 20) as cluster:
        with pytest.raises(TooLarge, match="transaction_memory_bytes_max"):
            await cluster.begin_cypher().run(create.format(100), given)
        for _ in range(2):
            await cluster.execute_cypher(create.format(10), given)
        for statement in (create.format(20), "MATCH (n) SET n.small = 1"):
            with pytest.raises(TooLarge, match="transaction_memory_bytes_max"):
                await cluster.execute_cypher(statement, given)
        counts = await cluster.execute_cypher("MATCH (n) RETURN count(n), count(n.small)")
        assert counts.rows == [[20, 0]]


@pytest.mark.parametrize(
    ("name", "limit"),
    [
        ("statement_changes_max", 1_100),
        ("statement_values_max", 1_100),
        ("statement_bytes_max", 300_000),
        ("transaction_memory_bytes_max", 1_300 * write_memory.CHANGE_BYTES),
    ],
)
async def test_a_refusal_names_its_setting_and_a_statement_that_works(name, limit):
    given = {"text": "x" * 200}
    async with started(limits=LimitConfig(), **{name: limit}) as cluster:
        with pytest.raises(TooLarge, match=name) as refusal:
            await cluster.execute_cypher("UNWIND range(1, 1500) AS i CREATE ({s: $text})", given)
        (advised,) = re.findall("`(.*)`", refusal.value.detail)
        with pytest.raises(TooLarge, match=f"smaller batches.*{name}"):
            await cluster.execute_cypher(f"{advised} OF 1500 ROWS", given)
        await cluster.execute_cypher(advised, given)
        assert await count(cluster) == 1_500


async def test_rows_that_exhaust_the_memory_before_any_write_get_the_same_advice():
    async with started(cypher_memory_bytes_max=1 << 20) as cluster:
        with pytest.raises(TooLarge, match=r"cypher_memory_bytes_max.*run `UNWIND.*TRANSACTIONS`"):
            await cluster.execute_cypher("UNWIND range(1, 100000) AS i CREATE ({i: i})")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "MATCH (n) DETACH DELETE n; // all",
            "MATCH (n) CALL (*) { DETACH DELETE n } IN TRANSACTIONS",
        ),
        (
            "UNWIND $r AS r MERGE (n {i: r}) SET n.x = 1 RETURN count(n)",
            "UNWIND $r AS r CALL (*) { MERGE (n {i: r}) SET n.x = 1 RETURN n } IN TRANSACTIONS "
            "RETURN count(n)",
        ),
        ("FOREACH (i IN range(1, 9) | CREATE ())", None),
        ("MATCH (n) SET n.x = 1 WITH count(n) AS c CREATE ({c: c})", None),
        ("MATCH (n) CALL (n) { SET n.y = 1 } SET n.x = 1", None),
    ],
)
def test_a_statement_is_rewritten_only_if_its_writes_can_be_batched(text, expected):
    assert batched_form(text) == expected


@pytest.mark.slow
async def test_a_database_of_one_partition_takes_more_than_fits_in_a_log_entry():
    limits = LimitConfig(transaction_bytes_max=1 << 20, validated_changes_max=100)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as cluster:
        await cluster.create_database("shop")
        run = partial(cluster.database("shop").execute_cypher, timeout_ms=60_000)
        text = {"text": "x" * 4_000}
        await run("UNWIND range(1, 400) AS i CREATE (:A {i: i, text: $text})-[:T]->(:B)", text)
        await run("MATCH (a:A) SET a.i = 1")
        assert (await run("MATCH (a:A)-[:T]->() RETURN sum(a.i)")).rows == [[400]]
        await run("MATCH (n) DETACH DELETE n")
        assert (await run("MATCH (n) RETURN count(n)")).rows == [[0]]
