"""Tests that the query log has a line for everything that a client runs, and fails closed."""

import asyncio
import json
import re
from contextlib import suppress
from types import SimpleNamespace

import pytest
from neo4j.exceptions import ClientError

from kotoba_server.bolt.packstream import Structure
from kotoba_server.gateway.access.roles import OPEN, ROUTES, SIGNED_IN, WEBSOCKET
from tests.app.asgi import Socket, http_scope
from tests.app.bolt.wire import ALL, BEGIN, COMMIT, PULL, RESET, ROUTE, run
from tests.app.query_log.logged_server import PASSWORD, logged_server, new_user
from tests.app.test_database_isolation import DUMP, ROOT, ROOT_KEY, path_for, samples
from tests.documents import ROOT as REPOSITORY

pytestmark = pytest.mark.slow

SECRET = "zqxj-secret"
HEADERS = [(b"host", b"localhost"), (b"authorization", f"Bearer {ROOT_KEY}".encode())]
WITHOUT_DATA = re.compile(
    r"GET /$|GET /metrics|GET /v1/cypher/transactions$|\w+ /v1/(status|health|issues|members"
    r"|rebalance|distribution|partitions|follow|restore|clone|backups|pins|databases|keys|usage)"
)
"""Any other route that needs credentials must be logged, also one that is added later."""
DATA_ROUTES = [
    route
    for route, need in ROUTES.items()
    if need is not OPEN and not WITHOUT_DATA.match(" ".join(route))
]
OUTCOMES = {
    "RETURN $value": None,
    "RETURN $value +": "invalid_request",
    "RETURN date($value)": "invalid_request",
    "CREATE ({value: $value})": "forbidden",
    "SHOW USERS": "forbidden",
    "EXPLAIN RETURN 1": None,
    "/* SET PASSWORD*******/ MATCH (n) RETURN n.salary": None,
}


@pytest.fixture
async def server(tmp_path):
    async with logged_server(tmp_path, trusted_proxies=["127.0.0.1"]) as server:
        yield server


async def test_every_data_route_has_its_lines(server):
    await server.cluster.create_database("shop")
    await server.fill("shop", "Item", ROOT)
    for route in DATA_ROUTES:
        known = server.known["shop"]._replace(transaction=await server.begin("shop", ROOT))
        method, path = route[0], path_for(route[1], "shop", known)
        server.new_lines()
        if method == WEBSOCKET:
            socket = Socket(server.gateway, path=path, headers=HEADERS)
            assert (await socket.next())["type"] == "websocket.accept"
            assert server.new_lines("event", "query") == [("success", f"GET {path}")]
            await socket.leave()
            continue
        response = await server.send(route, "shop", known, ROOT)
        expected = [("success" if response.is_success else "fail", f"{method} {path}")]
        if ROUTES[route] is SIGNED_IN:
            body = samples(known).get(route, {}).get("json")
            expected = [("success", body.get("statement", DUMP))] if body else []
            expected += [("commit", None)] * route[1].endswith("{id}/commit")
            expected += [("rollback", None)] * (method == "DELETE")
            assert expected or route == ("POST", "/v1/cypher/transactions")
        lines = server.new_lines("event", "query", "database")
        assert lines == [(*line, "shop") for line in expected], route
        if method != "DELETE" and route != ("POST", "/v1/cypher/transactions"):
            await server.client.request(method, path, auth=("service", PASSWORD), content=b"{")
            assert server.new_lines("event", "authenticatedUser") == [("fail", "service")], route
        await server.cluster.terminate_transaction(known.transaction)


async def test_each_statement_has_one_line_and_no_parameter_in_every_api(server):
    async def over_bolt(statement, parameters):
        with suppress(ClientError):
            await (await session.run(statement, parameters)).consume()

    async def in_bolt_transaction(statement, parameters):
        with suppress(ClientError):
            await driver.execute_query(statement, parameters)

    async def in_http_transaction(**body):
        begun = await server.post("bob", "/v1/cypher/transactions")
        await server.post("bob", "/v1/cypher", transaction=begun.json()["id"], **body)

    async with server.driver("bob") as driver, driver.session() as session:
        for send in (
            over_bolt,
            in_bolt_transaction,
            in_http_transaction,
            lambda **body: server.post("bob", "/v1/cypher", **body),
            lambda **body: server.post("bob", "/db/neo4j/query/v2", **body),
            lambda **body: server.post("bob", "/db/neo4j/query/v2/tx", **body),
            lambda **body: server.post("bob", "/db/neo4j/tx/commit", statements=[body]),
        ):
            for text, reason in OUTCOMES.items():
                await send(statement=text, parameters={"value": SECRET})
                line, *ends = server.new_lines()
                assert (line["query"], line["failureReason"]) == (text, reason)
                assert line["event"] == ("fail" if reason else "success")
                assert line["authenticatedUser"] == line["executingUser"] == "bob"
                ending = ("rollback" if reason else "commit", line["transactionId"])
                assert [(end["event"], end["transactionId"]) for end in ends] in ([], [ending])
    assert SECRET not in server.file.path.read_text()


async def test_a_transaction_has_the_documented_fields_and_a_line_for_its_end(server):
    manual = (REPOSITORY / "docs/operate/query-log.md").read_text()
    example = json.loads(manual.split("```json")[1].split("```")[0])
    wire = await server.bolt.client(ROOT_KEY)
    await wire.ask((BEGIN, {"tx_metadata": {"app": "shop"}}), run("CREATE ()"), ALL, (COMMIT,))
    statement, commit = server.new_lines()
    assert list(statement) == list(commit) == list(example)
    assert statement["annotationData"] == commit["annotationData"] == {"app": "shop"}
    assert (commit["event"], commit["transactionId"]) == ("commit", statement["transactionId"])

    await server.cluster.terminate_transaction(await server.begin("neo4j", ROOT))
    assert server.new_lines("event", "failureReason") == [("rollback", "terminated")]

    statements = [{"statement": text} for text in ("RETURN 1", "RETURN 2", "RETURN", "RETURN 4")]
    await server.post("ada", "/db/neo4j/tx/commit", statements=statements)
    events, ids = zip(*server.new_lines("event", "transactionId"), strict=True)
    assert (events, len(set(ids))) == (("success", "success", "fail", "rollback"), 1)


async def test_streams_batches_commands_and_unreadable_messages_have_one_line(server):
    wire = await server.bolt.client(ROOT_KEY)
    stream = "UNWIND range(40000, 0, -1) AS i RETURN 1 / i"
    assert await wire.ask(run(stream), (PULL, {"n": 1})) == ["SUCCESS", "SUCCESS"]
    assert server.new_lines() == []
    await wire.ask(ALL)
    await wire.ask((RESET,))
    batches = "UNWIND [1, 2] AS i CALL (i) { CREATE () } IN TRANSACTIONS OF 1 ROW"
    await wire.ask(run(batches), ALL, run(new_user("eve")), ALL)
    await wire.ask(run("RETURN $value", value=Structure(0x01, [])))
    assert server.new_lines("event", "query") == [
        ("fail", stream),
        ("success", batches),
        ("success", new_user("eve").replace(PASSWORD, "******")),
        ("fail", "BOLT UNREAD"),
    ]


async def test_a_point_read_is_logged_with_the_client_behind_a_proxy(server):
    ((cid,),) = (await server.cluster.execute_cypher("CREATE (n) RETURN elementId(n)")).rows
    headers = [*HEADERS, (b"x-forwarded-for", b"192.0.2.7")]
    scope = http_scope("GET", f"/v1/nodes/{cid}", headers=headers, state={})
    response = asyncio.Future()
    request = SimpleNamespace(scope=scope, answer=lambda whole: not response.set_result(whole))
    assert server.gateway.prompt(request)
    assert (await response).startswith(b"HTTP/1.1 200")
    ((query, source),) = server.new_lines("query", "source")
    assert query == f"GET /v1/nodes/{cid}"
    assert source.startswith("http 192.0.2.7:")


async def test_a_stranger_cannot_fill_the_log(server):
    assert (await server.post("nobody", "/v1/cypher", statement="RETURN 1")).status_code == 401
    await (await server.bolt.stranger()).ask(run("RETURN 1"))
    assert server.new_lines() == []


async def test_no_data_is_served_until_the_file_can_be_written_again(server, tmp_path):
    await server.fill("neo4j", "Item", ROOT)
    wire = await server.bolt.client(ROOT_KEY)
    await wire.ask((BEGIN, {}), run("CREATE (:Late)"), ALL)
    server.new_lines()
    moved = server.file.path.parent.rename(tmp_path / "moved")
    server.file.flush()

    for route in DATA_ROUTES:
        if route[0] == WEBSOCKET:
            assert (await Socket(server.gateway, headers=HEADERS).next())["status"] == 503
        else:
            response = await server.send(route, None, server.known["neo4j"], ROOT)
            assert (response.status_code, "query log" in response.text) == (503, True), route
            assert response.headers["connection"] == "close", route
    for message in ((COMMIT,), run("CREATE (:Late)"), (BEGIN, {})):
        assert (await wire.ask(message))[0].startswith("TransientError.")
        await wire.ask((RESET,))
    assert await wire.ask((ROUTE, {}, [], {})) == ["SUCCESS"]
    assert (await server.client.get("/v1/status", headers=ROOT)).is_success

    moved.rename(server.file.path.parent)
    assert server.new_lines("event") == [("rollback",)]
    late = await server.cypher("neo4j", "MATCH (n:Late) RETURN count(n)", ROOT)
    assert late.json()["rows"] == [[0]]


async def test_a_refused_driver_must_reconnect_if_another_server_can_serve(server, monkeypatch):
    wire = await server.bolt.client(ROOT_KEY)
    monkeypatch.setattr(server.file, "problem", lambda: "broken pipe")
    monkeypatch.setattr(server.gateway.database, "has_substitute", lambda: True)
    assert await wire.ask(run("RETURN 1")) == ["TransientError.General.DatabaseUnavailable"]
    assert await wire.reader.read() == b""
