"""Tests of Neo4j's HTTP APIs. ``tests/oracle/test_http_apis.py`` compares them with Neo4j."""

import asyncio
from datetime import datetime
from itertools import groupby
from unittest.mock import AsyncMock

import httpx
import pytest
from starlette.applications import Starlette
from starlette.routing import Mount

from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.coordinator.statements.execution import transactions
from cluster_core.coordinator.statements.execution.transactions import OpenTransaction
from cluster_core.errors import Overloaded, Unreachable
from kotoba_server.gateway.access import digest_of
from kotoba_server.gateway.main import create_app
from kotoba_server.gateway.neo4j.exchange import Exchange
from kotoba_server.gateway.neo4j.requests import response_type
from kotoba_server.settings import NodeSettings
from tests.fuzz.runs import KEY, serving

QUERY, TX, TYPED = "/db/neo4j/query/v2", "/db/neo4j/tx", "application/vnd.neo4j.query"
READER = "a-key-that-only-reads"


@pytest.fixture
async def served():
    limits = {"cypher_response_bytes_max": 8 << 20, "cypher_body_bytes_max": 1 << 20}
    async with (
        serving(keys=True, **limits) as (cluster, address),
        httpx.AsyncClient(
            base_url=f"http://{address}", auth=("any", KEY), trust_env=False, timeout=120
        ) as http,
    ):
        yield cluster, http


async def values(http, text, **fields):
    return (await http.post(QUERY, json={"statement": text, **fields})).json()["data"]["values"]


def client_of(gateway, **options):
    transport = httpx.ASGITransport(gateway)
    return httpx.AsyncClient(transport=transport, base_url="http://localhost", **options)


async def begin(http, **fields):
    """Return the path of a new transaction."""
    return f"{QUERY}/tx/{(await http.post(f'{QUERY}/tx', json=fields)).json()['transaction']['id']}"


def listed(*texts, **options):
    return {"statements": [{"statement": text, **options} for text in texts]}


def outcome(response):
    return response.status_code, response.json()["errors"][0]["code"].rpartition(".")[2]


async def test_discovery_leads_to_both_apis_and_to_bolt(served):
    cluster, http = served
    root = (await http.get("/")).json()
    assert root["bolt_direct"] == f"bolt://{cluster.bolt_addresses()[0]}"
    query = await http.post(
        root["query"].format(databaseName="NEO4J"), json={"statement": "RETURN 1"}
    )
    assert (query.status_code, query.json()["data"]) == (202, {"fields": ["1"], "values": [[1]]})
    begun = await http.post(root["transaction"].format(databaseName="neo4j"))
    assert begun.status_code == 201
    assert begun.json()["commit"] == begun.headers["location"] + "/commit"


async def test_typed_values_come_back_unchanged_and_ids_are_integers(served):
    _, http = served
    point = {"$type": "Point", "_value": "SRID=4326;POINT (13.4 52.5)"}
    given = {"$type": "Map", "_value": {"p": point, "n": {"$type": "Float", "_value": "-Infinity"}}}
    body = {"statement": "CREATE (n) RETURN $p, id(n)", "parameters": {"p": given}}
    response = await http.post(QUERY, json=body, headers={"content-type": TYPED, "accept": TYPED})
    ((value, number),) = response.json()["data"]["values"]
    assert (value, number["$type"]) == (given, "Integer")


async def test_the_statements_of_one_request_commit_together_or_not_at_all(served):
    _, http = served
    failed = await http.post(f"{TX}/commit", json=listed("CREATE (:A)", "CREATE ({k: 1 / 0})"))
    assert outcome(failed) == (200, "ArithmeticError")
    done = await http.post(
        f"{TX}/commit", json=listed("CREATE (:A)", "MATCH (a:A) RETURN count(a)")
    )
    assert done.json()["results"][1]["data"] == [{"row": [1], "meta": [None]}]
    count = "MATCH (a:A) RETURN count(a)"
    assert await values(http, count, bookmarks=done.json()["lastBookmarks"]) == [[1]]


async def test_a_graph_has_the_ends_of_its_relationships(served):
    _, http = served
    await values(http, "CREATE (:A {k: 1})-[:T]->(:B)")
    body = listed("MATCH ()-[r]->() RETURN r", resultDataContents=["graph"])
    graph = (await http.post(f"{TX}/commit", json=body)).json()["results"][0]["data"][0]["graph"]
    by_id = {node["id"]: (node["labels"], node["properties"]) for node in graph["nodes"]}
    (relationship,) = graph["relationships"]
    assert by_id[relationship["startNode"]] == (["A"], {"k": 1})
    assert by_id[relationship["endNode"]] == (["B"], {})


async def test_a_transaction_belongs_to_its_client_and_keeps_its_access_mode(served):
    cluster, http = served
    await cluster.create_key("reader", "reader", digest_of(READER))
    begun = await http.post(f"{QUERY}/tx", json={"accessMode": "READ"})
    path, write = f"{QUERY}/tx/{begun.json()['transaction']['id']}", {"statement": "CREATE ()"}
    assert (await http.delete(path, auth=("any", READER))).status_code == 404
    assert outcome(await http.post(path, json=write)) == (400, "AccessMode")
    assert (await http.post(f"{path}/commit")).status_code == 404
    assert outcome(await http.post(QUERY, json=write, auth=("any", READER))) == (403, "Forbidden")
    assert outcome(await http.post(QUERY, json=write, auth=None)) == (401, "Unauthorized")


async def test_a_page_of_another_origin_can_send_nothing(served):
    _, http = served
    foreign = await http.post(TX, json=listed(), headers={"origin": "https://example.com"})
    assert outcome(foreign) == (403, "Forbidden")
    own = str(http.base_url).rstrip("/")
    assert (await http.post(TX, headers={"origin": own})).status_code == 415


@pytest.mark.slow
async def test_a_large_result_is_whole_or_an_error(served):
    _, http = served
    assert len(await values(http, "UNWIND range(1, 120000) AS x RETURN x")) == 120_000
    text = "UNWIND range(1, 100) AS x RETURN $text"
    body = {"statement": text, "parameters": {"text": "x" * 100_000}}
    refused = await http.post(QUERY, json=body)
    assert (outcome(refused), "data" in refused.json()) == ((400, "Invalid"), False)
    body["parameters"]["text"] *= 20
    assert (await http.post(QUERY, json=body)).status_code == 413


async def test_bad_parameters_are_named(served):
    _, http = served
    nested = [1]
    for _ in range(40):
        nested = [nested]
    for value, media_type in (
        (1 << 64, "application/json"),
        (nested, "application/json"),
        ({"$type": "Date", "_value": "2020-13-01"}, TYPED),
        ({"$type": "Integer", "_value": str(1 << 64)}, TYPED),
        ({"$type": "Point", "_value": "SRID=7203;POINT (1.0)"}, TYPED),
        ({"$type": "Integer", "_value": 1.5}, TYPED),
        ({"$type": "Float", "_value": True}, TYPED),
        ({"$type": "Node", "_value": {}}, TYPED),
    ):
        body = {"statement": "RETURN $p", "parameters": {"p": value}}
        refused = await http.post(QUERY, json=body, headers={"content-type": media_type})
        assert outcome(refused) == (400, "Invalid")
        assert "parameters.p" in refused.json()["errors"][0]["message"]


async def test_the_ends_of_relationships_come_from_the_database_of_the_statement(served):
    cluster, http = served
    await cluster.create_database("shop")
    body = listed("USE shop CREATE (:A)-[r:T]->(:B) RETURN r", resultDataContents=["graph"])
    graph = (await http.post(f"{TX}/commit", json=body)).json()["results"][0]["data"][0]["graph"]
    assert sorted(node["labels"] for node in graph["nodes"]) == [["A"], ["B"]]


async def test_no_response_invites_a_retry_of_what_may_be_committed(served, monkeypatch):
    _, http = served
    monkeypatch.setattr(Exchange, "find_nodes", AsyncMock(side_effect=Overloaded("busy")))
    body = listed("CREATE ()-[r:T]->() RETURN r", resultDataContents=["graph"])
    assert outcome(await http.post(f"{TX}/commit", json=body)) == (200, "Terminated")
    assert await values(http, "MATCH ()-[r]->() RETURN count(r)") == [[1]]

    async def commit(api, error):
        monkeypatch.setattr(OpenTransaction, "commit", AsyncMock(side_effect=error))
        begun = (await http.post(api, json={})).json()
        return await http.post(f"{api}/{begun.get('transaction', begun)['id']}/commit", json={})

    assert outcome(await commit(f"{QUERY}/tx", Unreachable(""))) == (500, "TransactionCommitFailed")
    both = listed("CREATE ()", "RETURN 1")
    assert outcome(await http.post(f"{TX}/commit", json=both)) == (200, "TransactionCommitFailed")
    for api in f"{QUERY}/tx", "/v1/cypher/transactions":  # a shutdown cancels the request
        assert (await commit(api, asyncio.CancelledError)).status_code == 504
    assert (await http.post(f"{TX}/commit", json=both)).status_code == 504


async def test_other_work_runs_between_the_statements_of_a_request(served, monkeypatch):
    _, http = served
    write, events = Exchange.write, []

    async def noting(*arguments):
        asyncio.get_running_loop().call_soon(events.append, "other")
        events.append("statement")
        await write(*arguments)

    monkeypatch.setattr(Exchange, "write", noting)
    await values(http, empty := "UNWIND [] AS x RETURN x")  # planning yields
    events.clear()
    await http.post(f"{TX}/commit", json=listed(*[empty] * 40))
    assert events.count("statement") == 40
    assert max(len([*run]) for event, run in groupby(events) if event == "statement") <= 10


@pytest.mark.parametrize("mount", ["/db", "/api/db"])
async def test_the_path_of_a_mounting_application_names_no_database(served, mount):
    cluster, _ = served
    transport = httpx.ASGITransport(Starlette(routes=[Mount(mount, create_app(cluster))]))
    base_url, body = f"http://localhost{mount}", {"statement": "RETURN 1"}
    async with httpx.AsyncClient(transport=transport, base_url=base_url, auth=("a", KEY)) as http:
        assert (await http.post("/v1/cypher", json=body)).json()["rows"] == [[1]]
        assert outcome(await http.post("/db/other/query/v2", json=body))[1] == "DatabaseNotFound"


async def test_a_request_sets_its_timeout_up_to_the_limit(served):
    _, http = served
    endless = listed("UNWIND range(1, 100000) AS a UNWIND range(1, 100000) AS b RETURN sum(a % b)")
    stopped = await http.post(f"{TX}/commit", json=endless, headers={"max-execution-time": "20"})
    assert outcome(stopped) == (200, "TransactionTimedOutClientConfiguration")
    refused = await http.post(f"{TX}/commit", json=endless, headers={"max-execution-time": "soon"})
    assert outcome(refused) == (200, "Invalid")
    begun = [await http.post(f"{QUERY}/tx", json={"maxExecutionTime": s}) for s in (0, 600, 10**9)]
    default, longer, longest = (it.json()["transaction"]["expires"] for it in begun)
    assert default < longer < longest


async def test_a_path_may_end_with_a_slash(served):
    _, http = served
    assert (await http.post(f"{QUERY}/", json={"statement": "RETURN 1"})).status_code == 202
    assert (await http.post(f"{TX}/commit/", json=listed("RETURN 1"))).json()["errors"] == []


async def test_bodies_are_read_as_leniently_as_by_neo4j(served):
    _, http = served
    plain, padding = "application/json", "x" * 200_000
    for parameter, media_type, encoding, expected in (
        ('"é"', plain, "utf-8-sig", "é"),
        ('"é"', f"{plain}; charset=ISO-8859-1", "latin-1", "é"),
        ('{"k": 1, "k": 2}', plain, "utf-8", {"k": 2}),
        (f'{{"k": "{padding}", "k": 2}}', plain, "utf-8", {"k": 2}),
        ('{"$type": "Integer", "_value": 1}', f"{TYPED}.v1.2", "utf-8", 1),
        ('{"$type": "Float", "_value": 1}', TYPED, "utf-8", 1.0),
        ('{"$type": "Base64", "_value": "YQ"}', TYPED, "utf-8", "YQ=="),
        (
            '{"$type": "DateTime", "_value": "2020-01-02T03:04:05Z"}',
            TYPED,
            "utf-8",
            "2020-01-02T03:04:05Z",
        ),
    ):
        fields = f'"statement": "RETURN $p", "parameters": {{"p": {parameter}}}'
        body = f'{{{fields}, "includeCounters": "true"}}'.encode(encoding)
        answer = (await http.post(QUERY, content=body, headers={"content-type": media_type})).json()
        assert repr(answer["data"]["values"]) == repr([[expected]])
        assert "counters" in answer


@pytest.mark.parametrize(
    ("accept", "chosen"),
    [
        (f"application/json, {TYPED};q=0.1", "application/json"),
        (f"{TYPED}; q=0", "application/json"),
        ("application/vnd.neo4j.jolt", "application/json"),
        (f"application/json, {TYPED}", TYPED),
        (f"{TYPED}.v1.2, application/json;q=0.9, {TYPED};q=0.8", f"{TYPED}.v1.2"),
        (f"{TYPED}.v1.0, {TYPED}.v1.1+jsonl, {TYPED}.v1.2;q=0.5", f"{TYPED}.v1.1"),
        (f"*/*, {TYPED};q=high", TYPED),
    ],
)
def test_the_weights_of_accept_choose_the_format(accept, chosen):
    assert response_type(accept).decode() == chosen


def typed(name, value):
    return {"$type": name, "_value": value}


async def test_vectors_and_uuids_have_the_form_of_each_format(served):
    _, http = served
    text = "550e8400-e29b-41d4-a716-446655440000"
    vector = typed("Vector", {"coordinatesType": "INT8", "coordinates": ["1", "-5"]})
    floats = typed("Vector", {"coordinatesType": "FLOAT32", "coordinates": ["0.5"]})
    parameters = {"v": vector, "f": floats, "u": typed("UUID", text)}

    async def answer(accept, parameters=parameters, **fields):
        body = {"statement": "RETURN $v, $f, $u", "parameters": parameters, **fields}
        headers = {"content-type": f"{TYPED}.v1.2", "accept": accept}
        return (await http.post(QUERY, json=body, headers=headers)).json()

    assert (await answer(f"{TYPED}.v1.2"))["data"]["values"] == [list(parameters.values())]
    assert (await answer("application/json"))["data"]["values"] == [[[1, -5], [0.5], text]]
    (row,) = (await answer(f"{TYPED}.v1.1"))["data"]["values"]
    assert [value["$type"] for value in row] == ["Vector", "Vector", "Unsupported"]
    oldest = await answer(TYPED)
    original = oldest["data"]["values"][0][0]["_value"]["originalType"]
    assert original == typed("String", "VECTOR(2, INTEGER8)")
    assert [it["code"] for it in oldest["notifications"]] == ["Neo.ClientNotification.UnknownType"]
    silent = await answer(TYPED, notificationsFilter={"minimumSeverityLevel": "OFF"})
    assert "notifications" not in silent

    both = listed(f"RETURN vector([1, -5], 2, INT8), uuid('{text}')")
    (result,) = (await http.post(f"{TX}/commit", json=both)).json()["results"]
    assert result["data"] == [{"row": [[1, -5], text], "meta": [None, None]}]

    for name, coordinates in ("INT8", ["128"]), ("INT8", ["1.5"]), ("INT4", ["1"]), ("INT8", [[]]):
        wrong = typed("Vector", {"coordinatesType": name, "coordinates": coordinates})
        (error,) = (await answer(TYPED, {"v": wrong}))["errors"]
        assert "is not a valid Vector" in error["message"]


async def test_urls_have_the_scheme_of_a_trusted_proxy(served):
    cluster, _ = served
    for trusted, scheme in ("127.0.0.1", "https"), ("192.0.2.7", "http"):
        gateway = create_app(cluster, trusted_proxies=[trusted])
        headers = {"x-forwarded-proto": "https", "x-forwarded-for": "192.0.2.7"}
        async with client_of(gateway, auth=("any", KEY), headers=headers) as http:
            urls = (await http.post(TX)).json()["commit"], (await http.get("/")).json()["query"]
        assert {url.partition("/db/")[0] for url in urls} == {f"{scheme}://localhost"}


async def test_anonymous_discovery_has_only_the_fields_of_neo4j(served):
    _, http = served
    public, whole = (await http.get("/", auth=None)).json(), (await http.get("/")).json()
    assert public.keys() == {
        *("query", "transaction", "bolt_direct", "bolt_routing", "neo4j_version", "neo4j_edition")
    }
    assert whole.keys() - public.keys() == {"name", "version", "node_id", "links"}


async def test_basic_is_offered_to_programs_but_not_to_browsers(served):
    _, http = served

    async def challenges(method, path, **headers):
        response = await http.request(method, path, headers=headers, auth=None)
        return [value.split()[0] for value in response.headers.get_list("www-authenticate")]

    assert await challenges("POST", QUERY) == ["Bearer", "Basic"]
    assert await challenges("POST", QUERY, origin="http://localhost") == ["Bearer"]
    assert await challenges("GET", QUERY) == await challenges("POST", "/v1/cypher") == ["Bearer"]


async def test_an_allowed_origin_may_call_only_the_apis_of_neo4j(served):
    cluster, _ = served
    origin, body = "https://app.example", {"statement": "RETURN 1"}
    gateway = create_app(cluster, allowed_origins=[origin])
    async with client_of(gateway, auth=("any", KEY), headers={"origin": origin}) as http:
        preflight = {
            "access-control-request-method": "POST",
            "access-control-request-headers": "authorization",
        }
        for response in (
            await http.options(QUERY, headers=preflight, auth=None),
            await http.get("/", auth=None),
            await http.post(QUERY, json=body),
        ):
            assert response.raise_for_status().headers["access-control-allow-origin"] == origin
        assert "Basic" not in (await http.post(QUERY, auth=None)).headers["www-authenticate"]
        assert (await http.post("/v1/cypher", json=body)).status_code == 403
        for headers in {"origin": f"{origin}:8443"}, {"host": "app.example"}:
            assert (await http.post(QUERY, json=body, headers=headers)).status_code == 403


@pytest.mark.parametrize("origin", ["*", "null", "app.example", "https://app.example/"])
def test_an_allowed_origin_is_a_scheme_and_a_host(origin):
    with pytest.raises(ValueError, match="must be origins"):
        NodeSettings(allowed_origins=origin)


async def test_an_implicit_transaction_may_begin_with_batches(served):
    _, http = served
    batches = {"statement": "UNWIND [1, 2] AS n CALL (n) { CREATE (:Batched) } IN TRANSACTIONS"}
    path = await begin(http, txType="IMPLICIT")
    assert (await http.post(path, json=batches)).status_code == 202
    assert (await http.post(f"{path}/commit")).json()["bookmarks"]
    for fields in {}, {"txType": "IMPLICIT", "statement": "CREATE (:RolledBack)"}:
        refused = await http.post(await begin(http, **fields), json=batches)
        assert outcome(refused) == (500, "TransactionStartFailed")
    assert await values(http, "MATCH (n) RETURN labels(n), count(*)") == [[["Batched"], 2]]


async def test_an_invalid_option_is_refused(served):
    _, http = served
    for name in "txType", "txMetadata", "notificationsFilter":
        response = await http.post(QUERY, json={"statement": "RETURN 1", name: "implicit"})
        assert response.status_code == 400
        assert name in response.json()["errors"][0]["message"]


async def test_a_notifications_filter_lasts_for_its_transaction(served):
    _, http = served
    body = {"statement": "MATCH (n:Missing) RETURN n"}
    for wanted, count in (
        ({"minimumSeverityLevel": "WARNING"}, 1),
        ({"minimumSeverityLevel": "OFF"}, 0),
        ({"disabledCategories": ["UNRECOGNIZED"]}, 0),
    ):
        for response in (
            await http.post(QUERY, json=body | {"notificationsFilter": wanted}),
            await http.post(await begin(http, notificationsFilter=wanted), json=body),
        ):
            assert len(response.raise_for_status().json().get("notifications", ())) == count


async def test_each_request_restarts_the_default_timeout_up_to_the_limit(served, monkeypatch):
    _, http = served

    async def expiry(path, minute):
        monkeypatch.setattr(transactions, "in_ms", lambda ms: in_ms(ms + 60_000 * minute))
        return datetime.fromisoformat((await http.post(path)).json()["transaction"]["expires"])

    default, chosen = await begin(http), await begin(http, maxExecutionTime=60)
    for path, expected in (default, [10, 59]), (chosen, [0, 0]):
        first, *later = [await expiry(path, minute) for minute in (0, 10, 600)]
        assert [round((end - first).total_seconds() / 60) for end in later] == expected
