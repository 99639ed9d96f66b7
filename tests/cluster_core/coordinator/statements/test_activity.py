"""Tests of listing and terminating transactions on one server, and of the slow statement log."""

import asyncio
import re

import pytest

from cluster_core.catalog.schema.index_progress import IndexProgress
from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.coordinator.statements.execution.services import schema, staged_schema
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import OutcomeUnknown, Terminated, TooLarge
from tests.cluster_core.single_node import count, single_node

ENDLESS = "UNWIND range(1, 4000000000) AS j WITH count(j % 7) AS n"
END_ANN = """SHOW TRANSACTIONS YIELD transactionId, username AS user WHERE user = 'ann'
    TERMINATE TRANSACTIONS transactionId YIELD username, message RETURN username, message"""
ENDED = [["ann", "Transaction terminated."]]


@pytest.fixture
async def cluster():
    async with single_node(ClusterConfig(partition_count=2)) as node:
        yield node
        assert not (await node.running_transactions()).transactions


def user(name):
    return ClientInfo(name, f"key of {name}", is_admin=False)


async def rows(cluster, statement, parameters=None, **how):
    return (await cluster.execute_cypher(statement, parameters, **how)).rows


async def test_a_listing_shows_itself(cluster):
    brief = await cluster.execute_cypher("SHOW TRANSACTIONS WHERE protocol = 'embedded'")
    shown = dict(zip(brief.columns, *brief.rows, strict=True))
    assert (len(shown), brief.columns[0], shown["status"]) == (10, "database", "Running")
    assert re.fullmatch(r"neo4j-transaction-\d+", shown["transactionId"])
    full = await cluster.execute_cypher("SHOW TRANSACTION YIELD *", {"a": 1, "b": [1] * 999})
    shown = dict(zip(full.columns, *full.rows, strict=True))
    assert (len(shown), shown["parameters"]) == (43, {"a": 1, "b": "…"})


@pytest.mark.parametrize(
    "statement", [f"{ENDLESS} RETURN n", f"CREATE () WITH 1 AS a {ENDLESS} FINISH"]
)
async def test_a_running_statement_is_rolled_back(cluster, statement):
    running = asyncio.create_task(rows(cluster, statement, client=user("ann")))
    while not (ended := await rows(cluster, END_ANN, principal="root")):
        assert not running.done()
    assert ended == ENDED
    with pytest.raises(Terminated, match="by root"):
        await running
    assert await count(cluster, "nodes") == 0


async def test_only_its_owner_or_an_admin_reaches_a_transaction(cluster):
    transaction = cluster.begin_cypher(client=user("ann"))
    await transaction.run("CREATE (), ()")
    (shown,) = (await cluster.running_transactions()).transactions
    assert (shown.state, shown.changes, shown.statement) == ("idle", 2, None)
    given = {"id": shown.id}
    assert await rows(cluster, "SHOW TRANSACTIONS $id", given, client=user("bob")) == []
    assert await rows(cluster, "TERMINATE TRANSACTIONS $id, 'x'", given, client=user("bob")) == [
        [one, None, "Transaction not found."] for one in (shown.id, "x")
    ]
    own = await rows(cluster, "TERMINATE TRANSACTION [$id]", given, client=user("ann"))
    assert own == [[shown.id, *ENDED[0]]]
    with pytest.raises(Terminated):
        await transaction.commit()
    assert await count(cluster, "nodes") == 0


async def test_a_streamed_result_is_listed_until_it_ends(cluster):
    statement = "UNWIND range(1, 100000000) AS i RETURN i"
    first = await cluster.execute_cypher(statement, stream=True, client=user("ann"))
    assert (await cluster.running_transactions()).transactions[0].rows == len(first.rows)
    assert await rows(cluster, END_ANN) == ENDED
    with pytest.raises(Terminated):
        await first.rest.next()


async def test_a_client_that_lost_its_connection_can_retry_under_its_key(cluster):
    with pytest.raises(OutcomeUnknown):
        await rows(cluster, "CREATE ()", idempotency_key="k", client=ClientInfo(is_gone=True))
    assert await count(cluster, "nodes") == 0
    await rows(cluster, "CREATE ()", idempotency_key="k")
    assert await count(cluster, "nodes") == 1


@pytest.mark.parametrize(
    "statement",
    [
        "TERMINATE TRANSACTIONS",
        "TERMINATE TRANSACTIONS null",
        "TERMINATE TRANSACTIONS 'a' WHERE message = ''",
        "TERMINATE TRANSACTIONS 'a' YIELD message CREATE ()",
        "SHOW TRANSACTIONS [1]",
        "SHOW TRANSACTIONS YIELD nothing",
        "SHOW TRANSACTIONS YIELD status SHOW TRANSACTIONS YIELD status RETURN status",
    ],
)
async def test_invalid_commands_are_refused(cluster, statement):
    with pytest.raises(CypherError):
        await rows(cluster, statement)


@pytest.mark.parametrize(("threshold_ms", "lines"), [(1, 2), (0, 0), (3_600_000, 0)])
async def test_slow_statements_are_logged_without_values(caplog, threshold_ms, lines):
    statement = "UNWIND range(1, 30000) AS i WITH count(i) AS n\nRETURN date($day)"
    limits = LimitConfig(slow_statement_ms=threshold_ms)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        await rows(node, statement, {"day": "1999-01-01"})
        with pytest.raises(CypherError):
            await node.begin_cypher().run(statement, {"day": "secret"})
    assert caplog.text.count(repr(statement)) == lines
    assert not re.search("secret|1999-01", caplog.text)


CONSTRAINT = "CREATE CONSTRAINT IF NOT EXISTS FOR (n:A) REQUIRE n.k IS UNIQUE"


@pytest.fixture
def may_finish(cluster, monkeypatch):
    """No index becomes ready until this event is set."""
    event, finished = asyncio.Event(), IndexProgress.finished

    async def held(self, definitions):
        return await finished(self, definitions) if event.is_set() else {}

    monkeypatch.setattr(IndexProgress, "finished", held)
    return event


async def building(cluster, creation, name):
    """Start ``creation``, and return its task once the user ``name`` waits for a build."""
    task = asyncio.create_task(creation)
    waiting = "SHOW TRANSACTIONS YIELD username, statusDetails WHERE statusDetails <> ''"
    while name not in [row[0] for row in await rows(cluster, waiting)]:
        assert not task.done()
    return task


@pytest.mark.parametrize("is_explicit", [False, True])
async def test_a_terminated_constraint_is_dropped(cluster, may_finish, is_explicit):
    if is_explicit:
        await (transaction := cluster.begin_cypher(client=user("ann"))).run(CONSTRAINT)
        creation = transaction.commit()
    else:
        creation = rows(cluster, CONSTRAINT, client=user("ann"))
    first = await building(cluster, creation, "ann")
    second = await building(cluster, rows(cluster, CONSTRAINT, client=user("bob")), "bob")
    assert await rows(cluster, END_ANN) == ENDED
    with pytest.raises(Terminated):
        await first
    with pytest.raises(CypherError, match="dropped while it was being built"):
        await second
    assert await rows(cluster, "SHOW CONSTRAINTS") == []


@pytest.mark.parametrize("error", [Terminated, TooLarge])
async def test_a_commit_that_is_stopped_while_it_builds_leaves_nothing(
    cluster, may_finish, monkeypatch, error
):
    transaction = cluster.begin_cypher(client=user("ann"))
    for statement in (CONSTRAINT, "CREATE INDEX FOR (n:A) ON (n.x)"):
        await transaction.run(statement)
    commit = await building(cluster, transaction.commit(), "ann")
    assert await rows(cluster, "SHOW INDEXES") == []
    if error is Terminated:
        assert await rows(cluster, END_ANN) == ENDED
    else:
        for module in (schema, staged_schema):
            monkeypatch.setattr(module, "left_ms", lambda deadline: 0)
    with pytest.raises(error):
        await commit
    await rows(cluster, "CREATE (:A {k: 1}), (:A {k: 1})")
    assert await rows(cluster, "SHOW INDEXES") == []


async def test_a_build_outlives_a_lost_client_and_other_waiters(cluster, may_finish):
    owner = user("bob")
    first = await building(cluster, rows(cluster, CONSTRAINT, client=owner), "bob")
    second = await building(cluster, rows(cluster, CONSTRAINT, client=user("ann")), "ann")
    owner.leave()
    assert await rows(cluster, END_ANN) == ENDED
    for task in (first, second):
        with pytest.raises(Terminated):
            await task
    assert len(await rows(cluster, "SHOW CONSTRAINTS")) == 1


async def test_a_late_termination_keeps_a_constraint_that_holds(cluster, may_finish, monkeypatch):
    cancel_build = IndexTable.cancel_build

    async def too_late(*arguments):
        may_finish.set()
        await rows(cluster, CONSTRAINT)
        await cancel_build(*arguments)

    monkeypatch.setattr(IndexTable, "cancel_build", too_late)
    creating = await building(cluster, rows(cluster, CONSTRAINT, client=user("ann")), "ann")
    assert await rows(cluster, END_ANN) == ENDED
    with pytest.raises(Terminated, match="was built and stays"):
        await creating
    assert await rows(cluster, "SHOW INDEXES YIELD state") == [["ONLINE"]]
