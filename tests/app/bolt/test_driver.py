"""Tests Neo4j's official Python driver against a complete server."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
import pytz
from neo4j import AsyncDriver, AsyncGraphDatabase, AsyncManagedTransaction, RoutingControl
from neo4j.exceptions import (
    AuthError,
    ClientError,
    ConstraintError,
    CypherSyntaxError,
    TransientError,
)
from neo4j.spatial import CartesianPoint, WGS84Point
from neo4j.time import Date, DateTime, Duration, Time

from cluster_core.cypher import procedures
from tests.fuzz.runs import KEY, serving

pytestmark = pytest.mark.asyncio(loop_scope="module")

BERLIN = pytz.timezone("Europe/Berlin")
VALUES: list[Any] = [
    *(None, True, -(1 << 63), 1.0, float("inf"), "é", b"\0", [[1], {"a": {}}]),
    *(Date(1, 2, 3), Time(1, 2, 3, 4), Time(1, 2, 3, 4, tzinfo=pytz.FixedOffset(-90))),
    *(DateTime(1969, 2, 3, 4, 5, 6, 7), DateTime(2026, 1, 1, tzinfo=pytz.FixedOffset(60))),
    BERLIN.localize(DateTime(2026, 10, 25, 2, 30), is_dst=False),
    Duration(months=1, days=-2, seconds=3, nanoseconds=4),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def url() -> AsyncIterator[str]:
    async with serving(keys=True) as (cluster, _):
        yield f"neo4j://{cluster.bolt_addresses()[0]}"


@pytest_asyncio.fixture(loop_scope="module")
async def driver(url: str) -> AsyncIterator[AsyncDriver]:
    async with AsyncGraphDatabase.driver(url, auth=("anybody", KEY)) as opened:
        yield opened


async def value_of(driver: AsyncDriver, statement: str, **parameters: Any) -> Any:
    ((value,),) = (await driver.execute_query(statement, parameters)).records
    return value


@pytest.mark.slow
async def test_the_password_is_the_api_key(url: str, driver: AsyncDriver) -> None:
    assert "Kotoba" in (await driver.get_server_info()).agent
    assert await driver.verify_authentication(("anybody", KEY))
    assert not await driver.verify_authentication(("anybody", "guessed"))
    async with AsyncGraphDatabase.driver(url) as without:
        with pytest.raises(AuthError):
            await without.verify_connectivity()


@pytest.mark.slow
async def test_values_round_trip_unchanged(driver: AsyncDriver) -> None:
    assert await value_of(driver, "RETURN $all", all=VALUES) == VALUES
    assert await value_of(driver, "RETURN [one IN $all | toString(one)]", all=VALUES[8:]) == [
        "0001-02-03",
        "01:02:03.000000004",
        "01:02:03.000000004-01:30",
        "1969-02-03T04:05:06.000000007",
        "2026-01-01T00:00:00+01:00",
        "2026-10-25T02:30:00+01:00[Europe/Berlin]",
        "P1M-2DT3.000000004S",
    ]


async def test_points_round_trip_as_properties(driver: AsyncDriver) -> None:
    points = [kind(at) for kind in (CartesianPoint, WGS84Point) for at in ((1, 2), (1, 2, 3))]
    node = await value_of(driver, "CREATE (n:Route {stops: $stops}) RETURN n", stops=points)
    assert node["stops"] == points
    assert [one.srid for one in node["stops"]] == [7203, 9157, 4326, 4979]


async def test_nodes_relationships_and_paths_decode_to_driver_types(driver: AsyncDriver) -> None:
    ((path,),), summary, _ = await driver.execute_query(
        "CREATE p = (a:Person {name: 'Ada'})-[:KNOWS {since: 1}]->(b)<-[:LIKES]-(a) RETURN p"
    )
    ada, other, again = path.nodes
    assert (ada, ada.labels, ada["name"]) == (again, {"Person"}, "Ada")
    assert [(one.type, one.nodes) for one in path] == [
        ("KNOWS", (ada, other)),
        ("LIKES", (ada, other)),
    ]
    assert (summary.counters.nodes_created, summary.counters.relationships_created) == (2, 2)
    knows = await value_of(
        driver, "MATCH (a)-[r:KNOWS]->() WHERE elementId(a) = $id RETURN r", id=ada.element_id
    )
    assert (knows.element_id, knows["since"]) == (path.relationships[0].element_id, 1)
    assert knows.end_node.element_id == other.element_id


async def test_a_transaction_sees_its_own_changes_and_shows_them_at_its_commit(
    driver: AsyncDriver,
) -> None:
    count = "MATCH (n:Draft) RETURN count(n)"
    async with driver.session() as session:
        for commits in (False, True):
            transaction = await session.begin_transaction()
            await transaction.run("CREATE (:Draft)")
            assert await (await transaction.run(count)).value() == [1]
            assert await value_of(driver, count) == 0
            await (transaction.commit() if commits else transaction.rollback())
        assert await value_of(driver, count) == 1
        assert await session.last_bookmarks()


async def test_one_of_two_conflicting_transactions_gets_a_retryable_error(
    driver: AsyncDriver,
) -> None:
    await driver.execute_query("CREATE (:Counter {n: 0})")
    raising = "MATCH (c:Counter) SET c.n = c.n + 1 RETURN c.n"
    async with driver.session() as session:
        transaction = await session.begin_transaction()
        assert await (await transaction.run("MATCH (c:Counter) RETURN c.n")).value() == [0]
        assert await value_of(driver, raising) == 1
        await (await transaction.run("MATCH (c:Counter) SET c.n = 1")).consume()
        with pytest.raises(TransientError) as lost:
            await transaction.commit()
    assert lost.value.is_retryable()


async def test_long_results_are_fetched_in_interleaved_batches(driver: AsyncDriver) -> None:
    async def both(transaction: AsyncManagedTransaction) -> list[list[int]]:
        results = [await transaction.run("UNWIND range(1, $n) AS n RETURN n", n=n) for n in (7, 9)]
        return [await result.value() for result in results]

    async with driver.session(fetch_size=2) as session:
        assert await session.execute_read(both) == [list(range(1, 8)), list(range(1, 10))]


@pytest.mark.full
async def test_a_transaction_keeps_hundreds_of_results_open() -> None:
    async with (
        serving(keys=False) as (cluster, _),
        AsyncGraphDatabase.driver(f"bolt://{cluster.bolt_addresses()[0]}") as driver,
        driver.session(fetch_size=1) as session,
        await session.begin_transaction() as transaction,
    ):
        used, text = cluster.node.memory.used_bytes, "x" * 5_000
        statement = "UNWIND [$n, $text] AS value RETURN value"
        results = [await transaction.run(statement, n=n, text=text) for n in range(260)]
        assert used["results"] > 260 * len(text)
        assert [await result.value() for result in results] == [[n, text] for n in range(260)]
        assert used["results"] == 0


async def test_errors_map_to_driver_exception_classes(driver: AsyncDriver) -> None:
    with pytest.raises(CypherSyntaxError, match="line 1, column 8"):
        await driver.execute_query("RETURN m")
    with pytest.raises(ClientError, match="AccessMode"):
        await driver.execute_query("CREATE ()", routing_=RoutingControl.READ)
    made = await driver.execute_query("CREATE CONSTRAINT FOR (m:Member) REQUIRE m.name IS UNIQUE")
    assert (made.summary.query_type, made.summary.counters.constraints_added) == ("s", 1)
    await driver.execute_query("CREATE (:Member {name: 'Ada'})")
    with pytest.raises(ConstraintError):
        await driver.execute_query("CREATE (:Member {name: 'Ada'})")


async def test_plans_are_in_the_summary(driver: AsyncDriver) -> None:
    explained = (await driver.execute_query("EXPLAIN MATCH (n) RETURN n")).summary
    profiled = (await driver.execute_query("PROFILE UNWIND [1, 2] AS n RETURN n")).summary
    assert explained.plan is not None
    assert explained.plan["operatorType"] == "ProduceResults"
    assert explained.plan["identifiers"] == [explained.plan["args"]["Details"]] == ["n"]
    assert profiled.profile is not None
    assert profiled.profile["rows"] == profiled.profile["args"]["Rows"] == 2
    assert profiled.profile["args"]["DbHits"] == 0
    assert explained.plan["args"]["runtime"] == profiled.profile["args"]["runtime"] == "PIPELINED"
    assert "time" not in explained.plan
    assert isinstance(profiled.profile["children"][0]["time"], int)
    written = (await driver.execute_query("PROFILE CREATE (n) DELETE n")).summary.profile
    assert written is not None
    assert written["children"][0]["args"]["Execution"] == "rows"


@pytest.fixture
def writing_procedure():
    async def body(store):
        return []

    procedures.register(procedures.Procedure("test.write", {}, {}, body, writes=True))
    yield
    procedures.unregister("test.write")


@pytest.mark.usefixtures("writing_procedure")
@pytest.mark.parametrize(
    ("statement", "query_type"),
    [
        ("MATCH (n:Typed) RETURN n", "r"),
        ("CALL db.labels()", "r"),
        ("SHOW INDEXES", "r"),
        ("CALL { MATCH (n:Typed) RETURN n } RETURN n", "r"),
        ("CREATE (:Typed)", "w"),
        ("MERGE (n:Typed) RETURN n", "rw"),
        ("MATCH (n:Typed) SET n.a = 1", "w"),
        ("MATCH (n:Typed) REMOVE n.a RETURN n", "rw"),
        ("MATCH (n:Typed) DETACH DELETE n FINISH", "w"),
        ("FOREACH (i IN [] | CREATE (:Typed))", "w"),
        ("CALL { CALL { CREATE (:Typed) } } RETURN 1", "rw"),
        ("CALL { CREATE (:Typed) } IN TRANSACTIONS", "w"),
        ("RETURN 1 AS a UNION CREATE (:Typed) RETURN 2 AS a", "rw"),
        ("CALL test.write()", "w"),
        ("CREATE INDEX IF NOT EXISTS FOR (n:Typed) ON (n.a)", "s"),
        ("CREATE CONSTRAINT IF NOT EXISTS FOR (n:Typed) REQUIRE n.b IS UNIQUE", "s"),
        ("DROP INDEX absent IF EXISTS", "s"),
        ("DROP CONSTRAINT absent IF EXISTS", "s"),
    ],
)
async def test_explain_and_profile_report_the_query_type(driver, statement, query_type):
    explained = await driver.execute_query(f"EXPLAIN {statement}", routing_=RoutingControl.READ)
    assert explained.summary.query_type == query_type
    assert not explained.summary.counters.contains_updates
    async with driver.session() as session:
        for prefix in ("PROFILE ", ""):
            summary = await (await session.run(prefix + statement)).consume()
            assert summary.query_type == query_type


@pytest.mark.parametrize(
    ("statement", "status"),
    [("RETURN 1", "00000"), ("UNWIND [] AS a RETURN a", "02000"), ("CREATE ()", "00001")],
)
async def test_the_gql_status_describes_a_result_that_was_discarded(driver, statement, status):
    async with driver.session() as session:
        summary = await (await session.run(statement)).consume()
    assert [one.gql_status for one in summary.gql_status_objects] == [status]
    assert summary.metadata["statuses"][0]["gql_status"] == status


@pytest.mark.filterwarnings("ignore:`id` is deprecated")
async def test_id_equals_the_integer_id_of_the_driver(driver):
    create = "CREATE p = (a)-[r:NUMBERED]->(b) RETURN p, r, [id(a), id(r), id(b)]"
    ((path, relationship, ids),) = (await driver.execute_query(create)).records
    for one in (relationship, path.relationships[0]):
        assert [one.start_node.id, one.id, one.end_node.id] == ids
    async with driver.session() as session:
        found = await session.run("MATCH ()-[r]->() WHERE id(r) = $id RETURN r", id=ids[1])
        (alone,) = await found.value()
    assert [alone.start_node.id, alone.id, alone.end_node.id] == ids
