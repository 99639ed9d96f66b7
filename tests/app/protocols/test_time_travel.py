"""Tests of the transaction metadata ``kotoba.as_of``."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest
from neo4j import Query
from neo4j.exceptions import ClientError

from cluster_core.common.hlc import format_timestamp, wall_of
from cluster_core.coordinator.read.queries import Queries
from cluster_core.errors import HistoryCollected, InvalidRequest, NoLeader
from tests.app.protocols.sessions import V1, Bolt, QueryApi, Refused
from tests.waiting import eventually

pytestmark = pytest.mark.slow

NAMES = "MATCH (n:Person) RETURN n.name"


@pytest.fixture
async def past(server):
    """The time at which a person existed. The deletion is in a later millisecond."""
    run = server.cluster.execute_cypher
    created = (await run("CREATE (:Person {name: 'Eve'})")).timestamp
    while wall_of((await run("CREATE ()")).timestamp) == wall_of(created):
        pass
    await run("MATCH (n) DELETE n")
    return created


@pytest.mark.parametrize("protocol", [Bolt, QueryApi, V1])
async def test_a_transaction_reads_the_past_or_says_why_it_cannot(protocol, connect, past):
    def at(moment):
        return connect("ada", metadata={"kotoba.as_of": moment})

    timestamp = format_timestamp(past)
    assert await (await at(timestamp)).transact(NAMES, NAMES) == [["Eve"]]
    assert await (await at(None)).transact(NAMES) == []
    if protocol is not V1:
        assert await (await at(timestamp)).run(NAMES) == [["Eve"]]
    for moment, statement, reason in (
        (timestamp, "CREATE ()", "reads the past, and cannot write"),
        ("2101-01-01T00:00:00Z", NAMES, "in the future"),
        ("2001-01-01T00:00:00Z", "RETURN 1", "retained history, which begins at 2"),
        *((value, NAMES, "must be a datetime") for value in ("yesterday", "", 0, [timestamp])),
    ):
        with pytest.raises(Refused, match=reason):
            await (await at(moment)).transact(statement)


@pytest.mark.parametrize("protocol", [Bolt, QueryApi, V1])
async def test_a_misspelt_key_is_refused(protocol, connect, past):
    moment = format_timestamp(past)
    keys = "kotoba.asOf", "Kotoba.as_of", "kotoba_as_of", "kotobaAsOf", "kotoba.database"
    for metadata in (*({key: moment} for key in keys), {"kotoba": {"as_of": moment}}):
        with pytest.raises(Refused, match="is unknown"):
            await (await connect("ada", metadata=metadata)).transact(NAMES)
    own = {"as_of": moment, "kotoba": "an application", "kotoba_user": "eve"}
    assert await (await connect("ada", metadata=own)).transact(NAMES) == []


async def test_a_time_that_would_be_ignored_is_refused(server, past):
    metadata = {"kotoba.as_of": format_timestamp(past)}

    async def second_request(**first):
        begun = await server.post("ada", "/db/neo4j/query/v2/tx", **first)
        path = f"/db/neo4j/query/v2/tx/{begun.json()['transaction']['id']}/commit"
        return (await server.post("ada", path, statement=NAMES, txMetadata=metadata)).json()

    assert "first request" in (await second_request())["errors"][0]["message"]
    assert (await second_request(txMetadata=metadata))["data"]["values"] == [["Eve"]]
    body = {"statements": [{"statement": NAMES}], "txMetadata": metadata}
    response = await server.post("ada", "/db/neo4j/tx/commit", **body)
    assert "Query API" in response.json()["errors"][0]["message"]


@pytest.mark.full
@pytest.mark.parametrize("protocol", [Bolt, QueryApi])
async def test_the_past_is_logged_and_no_kind_of_write_runs_in_it(server, connect, past):
    await server.administer("GRANT ROLE admin TO ada")
    timestamp = format_timestamp(past)
    session = await connect("ada", metadata={"kotoba.as_of": timestamp})
    writes = (
        "CALL () { CREATE () } IN TRANSACTIONS",
        "CALL apoc.cypher.doIt('CREATE ()', {})",
        "CREATE INDEX FOR (n:Person) ON (n.name)",
        "CREATE ROLE auditor",
    )
    for statement in writes:
        with pytest.raises(Refused, match="reads the past, and cannot write"):
            await session.run(statement)
    await session.run(NAMES)
    await session.transact(NAMES)
    session.transaction = session.metadata = None
    await session.run(NAMES)
    logged = [(line["query"], line.get("asOf")) for line in server.new_lines() if line["query"]]
    assert logged == [*((text, timestamp) for text in (*writes, NAMES, NAMES)), (NAMES, None)]


async def test_execute_query_retries_at_its_datetime_and_keeps_its_bookmark(
    server, past, monkeypatch
):
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=wall_of(past))
    lasting = Queries.lasting

    async def fail_once(*_):
        monkeypatch.setattr(Queries, "lasting", lasting)
        raise NoLeader("an election")

    async with server.driver("ada", initial_retry_delay=0.001) as driver:
        await driver.execute_query("CREATE ()")
        bookmarks = await driver.execute_query_bookmark_manager.get_bookmarks()
        server.new_lines()
        monkeypatch.setattr(Queries, "lasting", fail_once)
        records, summary, _ = await driver.execute_query(Query(NAMES, {"kotoba.as_of": moment}))
        assert [record.values() for record in records] == [["Eve"]]
        assert not any(status.is_notification for status in summary.gql_status_objects)
        assert await driver.execute_query_bookmark_manager.get_bookmarks() == bookmarks
        events, metadata = zip(*server.new_lines("event", "annotationData"), strict=True)
        assert events == ("fail", "rollback", "success", "commit")
        assert metadata[2]["kotoba.as_of"].startswith(f"{moment:%Y-%m-%dT%H:%M}")
        assert (await driver.execute_query(NAMES)).records == []
        for wrong, reason in (
            (moment.replace(tzinfo=None), "with a time zone"),
            (datetime(9999, 1, 1, tzinfo=UTC), "in the future"),
        ):
            with pytest.raises(ClientError, match=reason):
                await driver.execute_query(Query(NAMES, {"kotoba.as_of": wrong}))


async def test_an_embedded_transaction_in_the_past_is_read_only(server, past):
    transaction = server.cluster.begin_cypher(as_of=past)
    assert (await transaction.run(NAMES)).rows == [["Eve"]]
    with pytest.raises(InvalidRequest, match="read-only"):
        await transaction.run("CREATE ()")


@pytest.mark.full
async def test_a_time_before_the_history_is_told_where_that_begins(server, past):
    await asyncio.to_thread(eventually, server.cluster.node.router.kept_since, 60)
    with pytest.raises(HistoryCollected, match="retained history, which begins at 2"):
        await server.cluster.begin_cypher(as_of=1).run(NAMES)
    async with server.driver("ada") as driver:
        for moment in "2001-01-01T00:00:00Z", datetime(1900, 1, 1, tzinfo=UTC):
            with pytest.raises(ClientError, match="retained history, which begins at 2"):
                await driver.execute_query(Query(NAMES, {"kotoba.as_of": moment}))
