"""Tests what differs between Bolt versions, with the official driver restricted to each."""

from contextlib import asynccontextmanager
from unittest import mock

import httpx
import pytest
import pytest_asyncio
from neo4j import AsyncGraphDatabase
from neo4j._async.io import AsyncBolt
from neo4j.exceptions import AuthError, CypherSyntaxError

from cluster_core.coordinator.statements.execution import notifier
from cluster_core.cypher.notifications import UNSTABLE_PAGE
from cluster_core.cypher.runtime import result as result_buffer
from cluster_core.cypher.runtime.operators import paging
from kotoba_client import AsyncClient
from kotoba_server.bolt import handler
from tests.app.bolt.test_driver import VALUES, value_of
from tests.fuzz.runs import KEY, serving

pytestmark = pytest.mark.asyncio(loop_scope="module")

DOUBTFUL = "OPTIONAL MATCH (a:Nobody), (b)\nRETURN count(*)"
LABEL = "Neo.ClientNotification.Statement.UnknownLabelWarning"
PRODUCT = "Neo.ClientNotification.Statement.CartesianProduct"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    with mock.patch.object(notifier, "SEARCH_S_MAX", 60):
        async with serving(keys=True) as served:
            yield served


@asynccontextmanager
async def driver_of(server, major, minor, key=KEY, **options):
    url, offer = f"neo4j://{server[0].bolt_addresses()[0]}", bytes((0, 0, minor, major))
    with mock.patch.object(AsyncBolt, "get_handshake", return_value=offer + bytes(12)):
        async with AsyncGraphDatabase.driver(url, auth=("anybody", key), **options) as driver:
            yield driver


async def test_a_current_driver_gets_the_newest_version_through_the_manifest(server):
    url = f"neo4j://{server[0].bolt_addresses()[0]}"
    async with AsyncGraphDatabase.driver(url, auth=("anybody", KEY)) as driver:
        info = await driver.get_server_info()
    assert (info.protocol_version, info.agent[:11]) == ((6, 1), "Neo4j/5.26.")


async def test_version_4_4_authenticates_routes_and_reports_errors(server):
    async with driver_of(server, 4, 4) as driver:
        assert (await driver.get_server_info()).protocol_version == (4, 4)
        with pytest.raises(CypherSyntaxError):
            await driver.execute_query("RETURN nothing")
    async with driver_of(server, 4, 4, "guessed") as driver:
        with pytest.raises(AuthError):
            await driver.verify_connectivity()


async def test_version_4_4_has_integer_ids_only(server):
    async with driver_of(server, 4, 4) as driver:
        path, knows, ids = await value_of(
            driver,
            "CREATE p = (a:Person {name: 'Ada'})<-[r:KNOWS {since: 1}]-(b) "
            "RETURN [p, r, [id(a), id(r), id(b)]]",
        )
    (step,) = path.relationships
    assert [it.element_id for it in (path.start_node, step, path.end_node)] == list(map(str, ids))
    assert (knows.nodes, knows["since"]) == ((path.end_node, path.start_node), 1)
    assert (path.start_node.labels, path.start_node["name"]) == ({"Person"}, "Ada")


@pytest.mark.parametrize(("is_patched", "offset"), [(True, "+01:00"), (False, "+02:00")])
async def test_version_4_4_needs_the_utc_patch_only_for_ambiguous_times(
    server, monkeypatch, is_patched, offset
):
    if not is_patched:
        hello = handler.BoltHandler._hello
        monkeypatch.setattr(
            handler.BoltHandler,
            "_hello",
            lambda self, _: hello(self, handler.Greeting(credentials=KEY)),
        )
    *_, with_offset, ambiguous, _ = VALUES
    async with driver_of(server, 4, 4) as driver:
        assert await value_of(driver, "RETURN $all", all=VALUES[:-2]) == VALUES[:-2]
        assert await value_of(
            driver, "RETURN [toString($a), toString($b)]", a=with_offset, b=ambiguous
        ) == ["2026-01-01T00:00:00+01:00", f"2026-10-25T02:30:00{offset}[Europe/Berlin]"]
        summer = await value_of(driver, "RETURN datetime('1969-07-20T16:17[America/New_York]')")
    assert summer.iso_format() == "1969-07-20T16:17:00.000000000-04:00"
    assert summer.tzinfo.zone == "America/New_York"


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("version", [(4, 4), (5, 4), (5, 8)], ids=str)
async def test_notifications_have_the_form_of_the_version(server, version):
    async with driver_of(server, *version) as driver:
        summary = (await driver.execute_query(DOUBTFUL)).summary
    assert {
        (it.code, it.raw_severity_level, it.raw_category, it.position.column)
        for it in summary.summary_notifications
    } == {(LABEL, "WARNING", "UNRECOGNIZED", 19), (PRODUCT, "INFORMATION", "PERFORMANCE", 1)}
    if version >= (5, 6):
        assert [it.gql_status for it in summary.gql_status_objects] == ["01N50", "00000", "03N90"]


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("minor", [2, 8])
@pytest.mark.parametrize(
    ("of_driver", "of_session", "codes"),
    [
        ({"notifications_min_severity": "OFF"}, {}, set()),
        ({"notifications_min_severity": "OFF"}, {"notifications_min_severity": "WARNING"}, {LABEL}),
        ({"notifications_disabled_classifications": ["UNRECOGNIZED"]}, {}, {PRODUCT}),
        (
            {"notifications_disabled_classifications": ["UNRECOGNIZED"]},
            {"notifications_disabled_classifications": []},
            {LABEL, PRODUCT},
        ),
    ],
)
async def test_the_filter_of_a_session_overrides_that_of_its_driver(
    server, minor, of_driver, of_session, codes
):
    async with (
        driver_of(server, 5, minor, **of_driver) as driver,
        driver.session(**of_session) as session,
    ):
        summaries = [await (await session.run(DOUBTFUL)).consume()]
        async with await session.begin_transaction() as transaction:
            summaries.append(await (await transaction.run(DOUBTFUL)).consume())
    assert [{it.code for it in one.summary_notifications} for one in summaries] == [codes] * 2


async def test_the_python_client_gets_the_same_notifications(server):
    async with AsyncClient(f"http://{server[1]}", api_key=KEY) as client:
        assert [it.code for it in (await client.cypher(DOUBTFUL)).notifications] == [PRODUCT, LABEL]
        assert (await client.cypher("RETURN 1")).notifications == []


async def test_a_streamed_result_ends_with_its_notifications(server, monkeypatch):
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)
    statement = "OPTIONAL MATCH (a), (b) WITH count(*) AS c UNWIND range(1, 3000) AS n RETURN n"
    async with driver_of(server, 5, 8) as driver:
        summary = (await driver.execute_query(statement)).summary
    assert summary.gql_status_objects[-1].gql_status == "03N90"
    headers = {"authorization": f"Bearer {KEY}", "accept": "application/x-ndjson"}
    async with httpx.AsyncClient(base_url=f"http://{server[1]}", headers=headers) as client:
        response = await client.post("/v1/cypher", json={"statement": statement})
    assert "content-length" not in response.headers
    assert PRODUCT in response.text.splitlines()[-1]


@pytest.mark.usefixtures("short_batches")
async def test_a_warning_from_later_parts_reaches_the_client_once(server, monkeypatch):
    monkeypatch.setattr(result_buffer, "PART_BYTES", 1)
    monkeypatch.setattr(paging.Page, "_lacks_memory", lambda _: True)
    statement = """UNWIND range(1, 300) AS n RETURN n UNION ALL
    OPTIONAL MATCH (a:Nobody) UNWIND range(1, 300) AS n RETURN n SKIP 1"""
    async with driver_of(server, 5, 8) as driver:
        summary = (await driver.execute_query(statement)).summary
    assert [status.gql_status for status in summary.gql_status_objects] == ["01000", "00000"]
    headers = {"authorization": f"Bearer {KEY}", "accept": "application/x-ndjson"}
    async with httpx.AsyncClient(base_url=f"http://{server[1]}", headers=headers) as client:
        response = await client.post("/v1/cypher", json={"statement": statement})
    assert "content-length" not in response.headers
    assert response.text.splitlines()[-1].count(UNSTABLE_PAGE.code) == 1
