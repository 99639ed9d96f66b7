"""Schedules that terminate statements from another server, at each stage of their execution.

The invariant: the graph holds exactly what the statement's client was told, and a transaction that
was reported as terminated has not committed.
"""

import asyncio
from contextlib import suppress
from typing import Any, Final

from cluster_core.common.reports.activity import RunningTransactions
from cluster_core.errors import KotobaError, OutcomeUnknown, Terminated
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import HeldUp, at_home, at_rest, hang_syncs

__all__ = [
    "list_without_some_servers",
    "lose_a_server_during_batches",
    "lose_commits_of_batches",
    "outlast_the_timeout",
    "terminate_around_a_commit",
    "terminate_batches",
]

_LINK: Final = "MATCH (old {n: 0}) CREATE (old)-[:T]->(:New)"
"""Writes to every partition."""


def _start(node: SimNode, statement: str, **how: Any) -> asyncio.Task[Any]:
    return asyncio.create_task(node.ask(lambda it: it.execute_cypher(statement, **how)))


async def _running(node: SimNode) -> RunningTransactions:
    return await node.ask(lambda it: it.running_transactions())


async def _terminate(node: SimNode) -> str:
    (outer,) = [one for one in (await _running(node)).transactions if one.outer_id is None]
    return (await node.ask(lambda it: it.terminate_transaction(outer.id))).outcome


async def _require_commits(world: World, commits: int) -> None:
    await at_rest(world, Watch(world))
    result = await _start(
        world.nodes[2], "MATCH (old {n: 0}) RETURN DISTINCT COUNT { (old)-->(:New) }"
    )
    assert result.rows == [[commits]], "an outcome was misreported"
    assert not (await _running(world.nodes[2])).transactions


async def terminate_around_a_commit(world: World) -> None:
    """A termination arrives just before a commit is sent, and then while one is being synced."""
    await at_home(world)
    node, other = world.nodes[:2]

    async def begin(cluster: Any) -> Any:
        await (transaction := cluster.begin_cypher()).run(_LINK)
        return transaction

    transaction = await node.ask(begin)
    held = HeldUp(transaction, "_commit_changes")
    committing = asyncio.create_task(node.ask(lambda _: transaction.commit()))
    await held.begun()
    assert await _terminate(other) == "terminated"
    held.release()
    with suppress(Terminated):
        await committing
    await _require_commits(world, 0)

    hang_syncs(*world.nodes)
    writing = _start(node, _LINK)
    await asyncio.sleep(0.3)
    assert await _terminate(other) == "committing", "a commit was reported as terminated"
    await writing
    await _require_commits(world, 1)


async def terminate_batches(world: World) -> None:
    """The error counts the batches that were committing, and a retry gets the same count."""
    await at_home(world)
    commits = 0
    for step in range(6):
        statement = f"""UNWIND range(1, 1000000) AS i CALL {{ {_LINK} }}
            IN {1 + step % 3} CONCURRENT TRANSACTIONS OF 1 ROW ON ERROR CONTINUE"""
        writing = _start(world.nodes[0], statement, idempotency_key=str(step))
        await asyncio.sleep(0.05 + 0.007 * step)
        assert await _terminate(world.nodes[1]) == "terminated"
        error = await _failure(writing)
        again = await _failure(_start(world.nodes[1], statement, idempotency_key=str(step)))
        assert isinstance(error, Terminated)
        assert again.fields() == error.fields()
        commits += error.extra["committed"]
        await _require_commits(world, commits)
    assert commits


async def _failure(task: asyncio.Task[Any]) -> KotobaError:
    (error,) = await asyncio.gather(task, return_exceptions=True)
    assert isinstance(error, KotobaError), error
    return error


async def lose_a_server_during_batches(world: World) -> None:
    """The statement outlives the crash of another server, and commits each batch once."""
    await at_home(world)
    statement = f"UNWIND range(1, 10) AS i CALL {{ {_LINK} }} IN TRANSACTIONS OF 1 ROW"
    for step in range(1, 5):
        writing = _start(world.nodes[step % 3], statement)
        await asyncio.sleep(0.013 * step)
        await world.nodes[(step + 1) % 3].crash()
        await writing
        await _require_commits(world, 10 * step)


async def lose_commits_of_batches(world: World) -> None:
    """The response to one commit is lost. Another commit arrives only after the statement."""
    await at_home(world)
    node, sent = world.nodes[0], []
    writes = node.cluster.node.default.writes
    deliver = writes.statement

    async def lossy(item: Any, deadline: float) -> Any:
        if item.refusal or len(sent) == 2:
            return await deliver(item, deadline)
        if not sent:
            await deliver(item, deadline)
        sent.append((item, deadline))
        raise OutcomeUnknown("no response")

    writes.statement = lossy  # type: ignore[method-assign]
    await _start(
        node, "UNWIND [1, 2] AS i CALL (i) { CREATE (:New {i: i}) } IN TRANSACTIONS OF 1 ROW"
    )
    with suppress(KotobaError):
        await node.ask(lambda _: deliver(*sent[1]))
    found = await _start(node, "MATCH (n:New) RETURN n.i ORDER BY n.i")
    assert found.rows == [[1], [2]], "a batch did not commit exactly once"


async def outlast_the_timeout(world: World) -> None:
    """The batches together take several timeouts, and the result is still stored under the key."""
    await at_home(world)
    for node in world.nodes:
        node.disk.sync_delay = lambda: 0.1
    statement = f"UNWIND range(1, 20) AS i CALL {{ {_LINK} }} IN TRANSACTIONS OF 1 ROW"
    result = await _start(world.nodes[0], statement, timeout_ms=1_000, idempotency_key="k")
    assert result.elapsed_ms > 2_000
    assert (await _start(world.nodes[1], statement, idempotency_key="k")).effects == result.effects
    await _require_commits(world, 20)


async def list_without_some_servers(world: World) -> None:
    """One peer is down and the other fails the requests."""
    await at_home(world)
    node, down, failing = world.nodes
    for server in world.nodes:
        await _start(server, "RETURN 1")
    merged = await node.ask(lambda it: it.statement_statistics())
    assert [each.calls for each in merged.statements if each.statement == "RETURN ?"] == [3]
    assert await failing.ask(lambda it: it.reset_statement_statistics()) == []
    assert (await node.ask(lambda it: it.statement_statistics())).statements == []
    for method in ("activity.list", "activity.terminate", "statements.read", "index.reads"):
        del failing.cluster.node.rpc._handlers[method]
    await down.crash()
    (warning,) = (await _start(node, "SHOW INDEXES")).notifications
    assert f"{down.name}, {failing.name}" in warning.description
    listing = await _start(node, "CALL kotoba.statements() YIELD unreachable")
    assert listing.rows == [[[down.name, failing.name]]]
    assert f"{down.name}, {failing.name}" in listing.notifications[0].description
    assert (await _running(node)).unreachable == [down.name, failing.name]
    assert (await node.ask(lambda it: it.terminate_transaction("x"))).outcome == "unknown"
    await failing.crash()
    assert (await _start(node, "SHOW TRANSACTIONS YIELD server")).rows == [[node.name]]
