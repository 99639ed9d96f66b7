"""Tests of ``CALL { … } IN TRANSACTIONS``: streaming, error handling and concurrency."""

import asyncio
from contextlib import nullcontext

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import OutcomeUnknown, Overloaded, ReadOnly, TooLarge
from tests.cluster_core.single_node import count, single_node

LIMITS = LimitConfig(cypher_memory_bytes_max=1 << 20, query_scanned_max=8_000)
DIVIDE = "UNWIND [6, 3, 2, 0, 1] AS i CALL (i) { CREATE (n {v: 6 / i}) RETURN n } IN"
MANY = "UNWIND range(1, 8000) AS i CALL (i) { RETURN -i AS j } IN TRANSACTIONS OF 300 ROWS"


@pytest.fixture
async def cluster():
    async with single_node(ClusterConfig(partition_count=2, limits=LIMITS)) as node:
        yield node


async def rows(cluster, statement):
    return (await cluster.execute_cypher(statement)).rows


@pytest.mark.parametrize(
    ("options", "last"),
    [
        ("TRANSACTIONS OF 2 ROWS ON ERROR CONTINUE REPORT STATUS AS s", [6, True, True, False]),
        (
            "CONCURRENT TRANSACTIONS REPORT STATUS AS s ON ERROR CONTINUE OF 2 ROWS",
            [6, True, True, False],
        ),
        (
            "TRANSACTIONS ON ERROR RETRY THEN BREAK OF 2 ROWS REPORT STATUS AS s",
            [None, False, False, False],
        ),
        ("TRANSACTIONS ON ERROR BREAK OF 2 ROWS REPORT STATUS AS s", [None, False, False, False]),
    ],
)
async def test_a_failed_batch_is_rolled_back_and_reported(cluster, options, last):
    result = await cluster.execute_cypher(
        f"{DIVIDE} {options} RETURN n.v, s.started, s.committed, s.errorMessage IS NOT NULL"
    )
    failed = [None, True, False, True]
    assert result.rows == [[1, True, True, False], [2, True, True, False], failed, failed, last]
    assert result.effects.nodes_created == await count(cluster, "nodes") == 2 + last[2]


async def test_a_batch_that_its_commit_refuses_can_be_skipped(cluster):
    await rows(cluster, "CREATE CONSTRAINT FOR (n:U) REQUIRE n.k IS UNIQUE")
    await rows(
        cluster,
        """UNWIND [1, 1, 2] AS k
        CALL (k) { CREATE (:U {k: k}) } IN TRANSACTIONS OF 1 ROW ON ERROR CONTINUE""",
    )
    assert await count(cluster, "nodes") == 2


@pytest.mark.parametrize("concurrency", ["", "CONCURRENT", "-1 CONCURRENT", "1000 CONCURRENT"])
async def test_an_error_counts_the_committed_batches(cluster, concurrency):
    with pytest.raises(CypherError) as raised:
        await rows(cluster, f"{DIVIDE} {concurrency} TRANSACTIONS OF 1 ROW RETURN i")
    assert raised.value.extra["committed"] == await count(cluster, "nodes") >= 3
    assert not (await cluster.running_transactions()).transactions


async def test_concurrent_batches_lose_no_update(cluster):
    await rows(
        cluster,
        """UNWIND range(1, 12) AS i CALL { MERGE (c:C) SET c.n = coalesce(c.n, 0) + 1 }
        IN 3 CONCURRENT TRANSACTIONS OF 2 ROWS""",
    )
    assert await rows(cluster, "MATCH (c:C) RETURN c.n") == [[12]]


@pytest.mark.slow
async def test_rows_are_held_only_for_later_clauses_that_read_the_graph(cluster):
    assert await rows(cluster, f"{MANY} RETURN count(*), sum(i + j)") == [[8000, 0]]
    with pytest.raises(TooLarge, match="cypher_memory_bytes_max"):
        await rows(cluster, f"{MANY} MATCH (n) RETURN count(*)")


@pytest.mark.slow
async def test_the_input_may_exceed_the_limits_of_one_transaction_and_sees_no_batch(cluster):
    batches = "IN TRANSACTIONS OF 200 ROWS"
    await rows(cluster, f"UNWIND range(1, 9000) AS i CALL {{ CREATE () }} {batches}")
    doubling = f"MATCH (n) CALL {{ CREATE () }} {batches} RETURN count(n)"
    assert await rows(cluster, doubling) == [[9000]]


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("RETURN c.n", [[3]] * 3),
        ("WITH * RETURN [c][0].n", [[3]] * 3),
        ("RETURN COUNT { (:C {n: 3}) }", [[1]] * 3),
        ("RETURN size([(x:C {n: 3})-[*0]-() | x])", [[1]] * 3),
        ("RETURN count(DISTINCT c)", [[1]]),
        ("RETURN i LIMIT 1", [[1]]),
        ("RETURN i LIMIT 0", []),
        ("CALL (c) { SET c.m = c.n RETURN c.m AS m } IN TRANSACTIONS OF 1 ROW RETURN m", [[3]] * 3),
    ],
)
async def test_later_clauses_see_all_batches(cluster, rest, expected):
    call = "UNWIND [1, 2, 3] AS i CALL (i) { MERGE (c:C) SET c.n = i RETURN c }"
    assert await rows(cluster, f"{call} IN TRANSACTIONS OF 1 ROW {rest}") == expected
    assert await rows(cluster, "MATCH (c:C) RETURN c.n") == [[3]]


async def test_an_overload_is_waited_out_but_a_lost_commit_is_never_skipped(cluster, monkeypatch):
    commit = cluster.node.default.writes.statement
    errors = iter([Overloaded("busy"), None, OutcomeUnknown("lost"), OutcomeUnknown("lost again")])

    async def unreliable(*arguments):
        if error := next(errors):
            raise error
        return await commit(*arguments)

    monkeypatch.setattr(cluster.node.default.writes, "statement", unreliable)
    with pytest.raises(OutcomeUnknown) as raised:
        await rows(cluster, f"{DIVIDE} TRANSACTIONS OF 1 ROW ON ERROR CONTINUE RETURN i")
    assert raised.value.extra == {"committed": 1, "in_doubt": 1}


@pytest.mark.parametrize(
    ("options", "error", "created"),
    [
        ("RETRY", ReadOnly("for a moment"), 1),
        ("RETRY FOR 0 SECONDS", ReadOnly("for a moment"), 0),
        ("RETRY 60.5 SEC THEN CONTINUE", OutcomeUnknown("lost"), 0),
    ],
)
async def test_retry_repeats_a_batch_only_if_it_was_certainly_rolled_back(
    cluster, monkeypatch, options, error, created
):
    commit, errors = cluster.node.default.writes.statement, [error, error]

    async def unreliable(*arguments):
        if errors:
            raise errors.pop()
        return await commit(*arguments)

    monkeypatch.setattr(cluster.node.default.writes, "statement", unreliable)
    with nullcontext() if created else pytest.raises(type(error)):
        await rows(cluster, f"CALL () {{ CREATE () }} IN TRANSACTIONS ON ERROR {options}")
    assert await count(cluster, "nodes") == created


@pytest.fixture
def pass_a_minute(monkeypatch):
    """Moves the event loop's clock beyond the default timeout."""

    def advance():
        loop = asyncio.get_running_loop()
        now = loop.time
        monkeypatch.setattr(loop, "time", lambda: now() + 61)

    return advance


@pytest.mark.parametrize("concurrency", ["", "2 CONCURRENT"])
@pytest.mark.parametrize(("commit_is", "committed"), [("slow", 2), ("unanswered", 2), ("lost", 1)])
async def test_a_timeout_during_a_commit_counts_the_committed_batches(
    cluster, monkeypatch, caplog, pass_a_minute, concurrency, commit_is, committed
):
    """The time runs out while the second batch commits, and again in the endless third one."""
    commit, calls = cluster.node.default.writes.statement, []
    first_has_committed = asyncio.Event()

    async def delayed(item, deadline):
        calls.append(item)
        if len(calls) != 2:
            return await commit(item, deadline)
        result = None if commit_is == "lost" else await commit(item, deadline)
        await first_has_committed.wait()
        pass_a_minute()
        await asyncio.sleep(0.01)
        if commit_is == "slow":
            return result
        raise OutcomeUnknown("no response in time")

    monkeypatch.setattr(cluster.node.default.writes, "statement", delayed)
    running = asyncio.create_task(
        rows(
            cluster,
            f"""UNWIND [1, 1, 4000000000] AS n
            CALL (n) {{ UNWIND range(1, n) AS i WITH sum(i % 7) AS s CREATE () }}
            IN {concurrency} TRANSACTIONS OF 1 ROW""",
        )
    )
    while not running.done():
        listed = (await cluster.running_transactions()).transactions
        done = sum(one.committed_batches for one in listed)
        if done:
            first_has_committed.set()
        if done == 2:
            pass_a_minute()
        await asyncio.sleep(0)
    with pytest.raises(OutcomeUnknown, match="did not finish within its timeout_ms") as raised:
        await running
    assert raised.value.extra == {"bound": "timeout_ms", "committed": committed}
    assert await count(cluster, "nodes") == committed
    assert "never retrieved" not in caplog.text


@pytest.mark.parametrize(
    "options",
    [
        "0 CONCURRENT TRANSACTIONS",
        "null CONCURRENT TRANSACTIONS",
        "i CONCURRENT TRANSACTIONS",
        "TRANSACTIONS OF 0 ROWS",
        "TRANSACTIONS OF 1 ROW OF 1 ROW",
        "TRANSACTIONS ON ERROR IGNORE",
        "TRANSACTIONS ON ERROR RETRY FOR -1 SECONDS",
        "TRANSACTIONS ON ERROR RETRY FOR i SECONDS",
        "TRANSACTIONS ON ERROR BREAK REPORT STATUS AS n",
    ],
)
async def test_invalid_options_write_nothing(cluster, options):
    with pytest.raises(CypherError) as raised:
        await rows(cluster, f"{DIVIDE} {options} RETURN i")
    assert raised.value.type in ("SyntaxError", "ArgumentError")
    assert await count(cluster, "nodes") == 0
