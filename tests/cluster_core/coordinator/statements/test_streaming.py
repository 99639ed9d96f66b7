"""Tests of streamed results on one server: parts, failures, time limits and transactions."""

import asyncio

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.derived.column_cache import ColumnCache
from cluster_core.coordinator.statements.execution import streaming
from cluster_core.coordinator.statements.execution.isolation.history import History
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime import result as result_buffer
from cluster_core.errors import (
    Conflict,
    InvalidRequest,
    NoLeader,
    OutcomeUnknown,
    Overloaded,
    TooLarge,
)
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import TWO_PARTITIONS, at_home
from tests.simulation.schedules.strict_reads import change_leaders_under_a_stream

LIMITS = LimitConfig(
    query_bytes_max=64 << 10, query_held_max=4_000, inflight_reads_max=3, timeout_ms=30_000
)
COUNT = 5_000
NUMBERS = f"UNWIND range(1, {COUNT}) AS n RETURN n"
ALL_NUMBERS = [[n] for n in range(1, COUNT + 1)]


@pytest.fixture
async def cluster():
    async with single_node(ClusterConfig(partition_count=3, limits=LIMITS)) as node:
        yield node


async def parts_of(first):
    parts = [first]
    while parts[-1].rest is not None:
        parts.append(await parts[-1].rest.next())
    return parts


async def rows_of(first):
    return [row for part in await parts_of(first) for row in part.rows]


async def require_all_released(cluster):
    await asyncio.sleep(0.01)
    statements = cluster.node.default.statements
    assert (statements._admission.statements.used, statements._admission.transactions.used) == (
        0,
        0,
    )
    assert statements._context.governor.memory.used_bytes["statements"] == 0


async def test_a_result_beyond_the_size_limit_arrives_whole_in_parts(cluster):
    parts = await parts_of(await cluster.execute_cypher(f"PROFILE {NUMBERS}", stream=True))
    assert [row for part in parts for row in part.rows] == ALL_NUMBERS
    assert len(parts) > 2
    assert all(part.rows for part in parts)
    assert len({part.timestamp for part in parts}) == 1
    assert parts[-1].plan.rows == COUNT
    with pytest.raises(TooLarge, match="stream the rows"):
        await cluster.execute_cypher(NUMBERS)
    await require_all_released(cluster)


async def test_small_results_and_writes_are_not_streamed(cluster, monkeypatch):
    assert (await cluster.execute_cypher("RETURN 1", stream=True)).rest is None
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)
    written = await cluster.execute_cypher(
        "CREATE () WITH 1 AS one UNWIND range(1, 1500) AS n RETURN n", stream=True
    )
    assert (len(written.rows), written.rest) == (1_500, None)


async def test_a_row_beyond_the_size_limit_is_an_error(cluster):
    with pytest.raises(TooLarge, match="a row is too large"):
        await cluster.execute_cypher("RETURN range(1, 10000)", stream=True)


async def test_later_parts_read_the_snapshot_of_the_first(cluster):
    await cluster.execute_cypher("CREATE (:P {v: -1})")
    first = await cluster.execute_cypher(
        f"{NUMBERS} UNION ALL MATCH (p:P) RETURN p.v AS n", stream=True
    )
    await cluster.execute_cypher("MATCH (p:P) SET p.v = -2")
    assert await rows_of(first) == [*ALL_NUMBERS, [-1]]


async def test_a_failure_after_the_first_part_is_not_retried(cluster, monkeypatch):
    monkeypatch.setattr(ColumnCache, "is_enabled", False)  # the cache needs no replica
    first = await cluster.execute_cypher(
        f"{NUMBERS} UNION ALL MATCH (p:P) RETURN p.v AS n", stream=True
    )

    def moved(_):
        raise NoLeader("the replica has moved")

    monkeypatch.setattr(SnapshotReader, "_reading", moved)
    with pytest.raises(NoLeader):
        await rows_of(first)
    with pytest.raises(InvalidRequest, match="closed"):
        await first.rest.next()
    await require_all_released(cluster)


async def test_a_failure_in_a_later_part_ends_the_transaction(cluster):
    transaction = cluster.begin_cypher(stream=True)
    await transaction.run("CREATE ()")
    first = await transaction.run(f"UNWIND range(1, {COUNT}) AS n RETURN 1 / ({COUNT} - n)")
    with pytest.raises(CypherError, match="zero"):
        await rows_of(first)
    with pytest.raises(InvalidRequest, match="has ended"):
        await transaction.commit()
    await require_all_released(cluster)


async def test_an_open_result_holds_its_slot_and_memory_until_it_is_closed(cluster):
    ordered = "UNWIND range(1, 5000) AS n RETURN toString(n) + $pad AS text ORDER BY text"
    results = [
        await cluster.execute_cypher(ordered, {"pad": "x" * 500}, stream=True) for _ in range(3)
    ]
    assert cluster.node.default.statements._context.governor.memory.used_bytes["statements"] > 0
    with pytest.raises(Overloaded):
        await cluster.execute_cypher("RETURN 1")
    for result in results * 2:
        result.rest.close()
    await require_all_released(cluster)


@pytest.mark.parametrize("end", ["commit", "rollback"])
async def test_the_end_of_a_transaction_closes_its_results(cluster, end):
    transaction = cluster.begin_cypher(stream=True)
    first = await transaction.run(NUMBERS)
    await transaction.commit() if end == "commit" else transaction.rollback()
    with pytest.raises(InvalidRequest, match="has ended"):
        await first.rest.next()
    await require_all_released(cluster)


@pytest.mark.parametrize("read_only", [False, True])
async def test_results_of_one_transaction_are_read_side_by_side(cluster, read_only):
    await cluster.execute_cypher("CREATE (:P {v: -1})")
    transaction = cluster.begin_cypher(read_only=read_only, stream=True)
    one = await transaction.run(f"{NUMBERS} UNION ALL MATCH (p:P) RETURN p.v AS n")
    other = await transaction.run(NUMBERS)
    assert (await transaction.run("MATCH (p:P) RETURN p.v")).rows == [[-1]]
    assert await rows_of(one) == [*ALL_NUMBERS, [-1]]
    assert await rows_of(other) == ALL_NUMBERS
    await transaction.commit()
    await require_all_released(cluster)


async def test_an_open_result_sees_earlier_writes_but_not_later_ones(cluster):
    await cluster.execute_cypher("CREATE (:P {v: -1})")
    transaction = cluster.begin_cypher(stream=True)
    await transaction.run("MATCH (p:P) SET p.v = -2")
    first = await transaction.run(
        "UNWIND range(1, 3500) AS n RETURN n UNION ALL MATCH (p:P) RETURN p.v AS n"
    )
    assert first.rest is not None
    await transaction.run("MATCH (p:P) SET p.v = -3 CREATE (:P {v: -4})")
    assert await rows_of(first) == [*ALL_NUMBERS[:3_500], [-2]]
    await transaction.commit()


async def test_a_write_is_refused_while_too_much_is_unread(cluster):
    transaction = cluster.begin_cypher(stream=True)
    await transaction.run(NUMBERS)
    with pytest.raises(TooLarge, match="consume or discard"):
        await transaction.run("CREATE ()")
    await require_all_released(cluster)


async def test_a_streamed_read_conflicts_with_a_concurrent_write(cluster):
    await cluster.execute_cypher("CREATE (:P {v: -1})")
    transaction = cluster.begin_cypher(stream=True)
    await rows_of(await transaction.run(f"{NUMBERS} UNION ALL MATCH (p:P) RETURN p.v AS n"))
    await cluster.execute_cypher("MATCH (p:P) SET p.v = -2")
    await transaction.run("CREATE (:Q)")
    with pytest.raises(Conflict):
        await transaction.commit()


@pytest.mark.parametrize("is_read_whole", [True, False])
async def test_a_transaction_is_replayed_as_far_as_it_has_read_a_stream(cluster, is_read_whole):
    await cluster.execute_cypher("CREATE (:P {v: -1}), (:Counter {n: 0})")
    transaction = cluster.begin_cypher(stream=True)
    first = await transaction.run(f"{NUMBERS} UNION ALL MATCH (p:P) RETURN p.v AS n")
    await transaction.run("MATCH (p:P) RETURN count(p)")
    if is_read_whole:
        await rows_of(first)
    else:
        (await first.rest.next()).rest.close()
        await cluster.execute_cypher("MATCH (p:P) SET p.v = -2")
    increment = "MATCH (c:Counter) SET c.n = c.n + 1 RETURN c.n"
    await cluster.execute_cypher(increment)
    assert (await transaction.run(increment)).rows == [[2]]
    await transaction.commit()
    await require_all_released(cluster)


async def test_a_statement_that_is_cancelled_while_it_is_recorded_leaves_no_stream(
    cluster, monkeypatch
):
    async def cancelled(*_):
        raise asyncio.CancelledError

    monkeypatch.setattr(History, "keep", cancelled)
    with pytest.raises(asyncio.CancelledError):
        await cluster.begin_cypher(stream=True).run(NUMBERS)
    await require_all_released(cluster)


async def test_a_stream_keeps_its_snapshot_under_read_committed(cluster):
    await cluster.execute_cypher("CREATE (:P {v: -1})")
    transaction = cluster.begin_cypher(stream=True, isolation="read-committed")
    for value in (-1, -2):
        first = await transaction.run(f"{NUMBERS} UNION ALL MATCH (p:P) RETURN p.v AS n")
        await cluster.execute_cypher("MATCH (p:P) SET p.v = p.v - 1")
        assert (await transaction.run("MATCH (p:P) RETURN p.v")).rows == [[value - 1]]
        assert await rows_of(first) == [*ALL_NUMBERS, [value]]
    await transaction.run("CREATE (:Q)")
    await transaction.commit()
    await require_all_released(cluster)


async def test_a_write_transaction_streams_more_nodes_than_it_may_hold(cluster):
    for _ in range(2):
        await cluster.execute_cypher("UNWIND range(1, 2500) AS n CREATE (:P {v: n})")
    transaction = cluster.begin_cypher(stream=True)
    rows = await rows_of(await transaction.run("MATCH (p:P) RETURN p"))
    assert len({node.record.digest for (node,) in rows}) == 5_000 > LIMITS.query_held_max
    await transaction.commit()


@pytest.mark.simulation
def test_no_row_leaves_before_the_snapshot_is_verified():
    play(1, change_leaders_under_a_stream, config=TWO_PARTITIONS, nodes=5)


def simulated(scenario):
    """Run ``scenario`` on a server of a simulated cluster, where waiting costs no time."""

    async def run(world):
        await at_home(world)
        await world.nodes[0].ask(scenario)

    play(1, run)


@pytest.mark.simulation
@pytest.mark.parametrize("in_transaction", [False, True])
def test_waiting_for_the_client_does_not_count_against_the_timeout(monkeypatch, in_transaction):
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)
    statement = f"{NUMBERS} UNION ALL MATCH (p) RETURN count(p) * 0 AS n"

    async def scenario(cluster):
        if in_transaction:
            transaction = cluster.begin_cypher(timeout_ms=500, stream=True)
            first = await transaction.run(statement)
        else:
            first = await cluster.execute_cypher(statement, timeout_ms=500, stream=True)
        await asyncio.sleep(1)
        assert await rows_of(first) == [*ALL_NUMBERS, [0]]
        if in_transaction:
            await transaction.run("RETURN 1")
            await asyncio.sleep(0.6)
            with pytest.raises(TooLarge, match="was open for 500 ms"):
                await transaction.commit()

    simulated(scenario)


@pytest.mark.simulation
def test_the_running_time_and_the_waiting_time_of_all_parts_add_up(monkeypatch):
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)
    monkeypatch.setattr(streaming, "CLIENT_WAIT_S_MAX", 1)
    result_of = streaming.result_of

    async def slowly(*given):
        await asyncio.sleep(0.2)
        return await result_of(*given)

    async def scenario(cluster):
        first = await cluster.execute_cypher(NUMBERS, stream=True)
        await asyncio.sleep(0.6)
        await first.rest.next()
        await asyncio.sleep(0.6)
        await require_all_released(cluster)
        with pytest.raises(TooLarge, match="did not read the result"):
            await first.rest.next()

        monkeypatch.setattr(streaming, "result_of", slowly)
        first = await cluster.execute_cypher(NUMBERS, timeout_ms=500, stream=True)
        with pytest.raises(OutcomeUnknown, match="timeout_ms"):
            await rows_of(first)

    simulated(scenario)
