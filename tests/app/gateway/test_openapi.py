"""Tests the OpenAPI document and the documentation pages."""

import asyncio
import threading
from itertools import combinations
from typing import Any

import httpx
import orjson
import pytest
from openapi_schema_validator import OAS31Validator
from openapi_spec_validator import validate

from cluster_core.errors import InvalidRequest, KotobaError, NotLeader, PreconditionFailed, TooLarge
from cluster_core.graph.model.events import Change, ClusterEvent, Event, EventType, Resolved
from kotoba_server.gateway.main import Gateway
from kotoba_server.gateway.openapi_export import PATH, openapi_text
from kotoba_server.gateway.problems import ERRORS_BY_CODE, problem_document
from kotoba_server.gateway.routes.events import event_json
from kotoba_server.gateway.schemas.values import CID_EXAMPLE
from tests.app.openapi import openapi_document

METHODS = ("get", "post", "put", "patch", "delete")


@pytest.fixture(scope="module")
def document() -> dict[str, Any]:
    return openapi_document()


def reference(name: str) -> dict[str, str]:
    return {"$ref": f"#/components/schemas/{name}"}


def is_valid(document: dict[str, Any], name: str, value: dict[str, Any]) -> bool:
    """Validate ``value`` against the document's schema ``name``."""
    schema = {**reference(name), "components": document["components"]}
    return bool(OAS31Validator(schema).is_valid(value))


@pytest.mark.slow
def test_the_exported_file_is_up_to_date() -> None:
    assert PATH.read_bytes() == openapi_text(), "run: make clients"


@pytest.mark.slow
def test_the_document_is_valid(document: dict[str, Any]) -> None:
    validate(document)


def test_every_operation_has_an_id_a_summary_and_a_tag(document: dict[str, Any]) -> None:
    operations = [o for path in document["paths"].values() for o in path.values()]
    ids = [operation["operationId"] for operation in operations]
    assert len(set(ids)) == len(ids)
    for operation in operations:
        assert operation["summary"]
        assert operation["tags"]
        assert operation["operationId"].isidentifier()


def test_every_reference_resolves(document: dict[str, Any]) -> None:
    schemas = document["components"]["schemas"]

    def check(value: Any) -> None:
        if isinstance(value, dict):
            reference = value.get("$ref")
            if isinstance(reference, str):
                assert reference.removeprefix("#/components/schemas/") in schemas
            for inner in value.values():
                check(inner)
        elif isinstance(value, list):
            for inner in value:
                check(inner)

    check(document)


def test_operations_are_a_union_discriminated_by_op(document: dict[str, Any]) -> None:
    body = document["paths"]["/v1/operations"]["post"]["requestBody"]
    assert body["content"]["application/json"]["schema"] == reference("Operation")
    schema = document["components"]["schemas"]["Operation"]
    assert len(schema["oneOf"]) == 8
    assert schema["discriminator"]["propertyName"] == "op"
    assert set(schema["discriminator"]["mapping"]) == set(
        body["content"]["application/json"]["examples"]
    )


def test_no_row_schema_matches_an_earlier_union_variant(
    document: dict[str, Any],
) -> None:
    """Clients take the first kind that fits, and ignore what they do not know."""
    schemas = document["components"]["schemas"]
    kinds = [schemas[one["$ref"].rpartition("/")[2]] for one in schemas["Row"]["anyOf"]]
    for before, kind in combinations(kinds, 2):
        assert not set(before["required"]) <= kind["properties"].keys(), before["title"]


def test_every_schema_union_is_named(document: dict[str, Any]) -> None:
    """Else a generator makes up one for each place where the choice stands."""
    schemas = document["components"]["schemas"]

    def check(value: Any, where: str) -> None:
        if isinstance(value, dict):
            choices = value.get("anyOf") or value.get("oneOf") or ()
            named = where in schemas or where == "Problem.properties.code"
            assert named or sum(choice != {"type": "null"} for choice in choices) < 2, where
            for name, inner in value.items():
                if name not in ("then", "else"):  # no generator looks there
                    check(inner, f"{where}.{name}")
        elif isinstance(value, list):
            for inner in value:
                check(inner, where + "[]")

    for name, schema in schemas.items():
        check(schema, name)
    check(document["paths"], "paths")


def test_schema_names_do_not_collide_in_generated_clients(document: dict[str, Any]) -> None:
    """A class And is a keyword in PHP, and NewKey is what makes a Key in Go."""
    names = document["components"]["schemas"].keys()
    assert not {name.lower() for name in names} & {"and", "or", "not", "list", "object", "string"}
    assert not {f"New{name}" for name in names} & names


def test_unbounded_numbers_declare_a_wide_format(document: dict[str, Any]) -> None:
    """Else generated clients of Go and Java read 32 bits."""
    free = document["components"]["schemas"]["Storage"]["properties"]["disk_free_bytes"]
    assert free["format"] == "int64"
    for declared in document["paths"]["/v1/query"]["post"]["responses"]["503"]["headers"].values():
        assert declared["schema"]["format"] == "int64"


@pytest.mark.parametrize(
    ("name", "schema"),
    [
        ("timeout_ms", {"minimum": 1, "maximum": 60_000}),
        ("limit", {"minimum": 1, "maximum": 10_000}),
        ("Kotoba-Session", {"pattern": r"^[0-9]{1,15}\.[0-9]{5}$"}),
        ("If-Match", {"pattern": '^"bafyrei[a-h][a-z2-7]{50}[aeimquy4]"$'}),
        ("Idempotency-Key", {"minLength": 1, "maxLength": 256}),
    ],
)
def test_parameters_have_their_bounds_and_are_never_null(
    document: dict[str, Any], name: str, schema: dict[str, Any]
) -> None:
    found = [
        parameter["schema"]
        for path in document["paths"].values()
        for operation in path.values()
        for parameter in operation.get("parameters", ())
        if parameter["name"] == name
    ]
    assert found
    for declared in found:
        assert "anyOf" not in declared
        assert schema.items() <= declared.items()


@pytest.mark.parametrize(
    ("name", "value", "allowed"),
    [
        ("Operation", {"op": "create_node", "labels": ["Person"], "properties": {"a": 1}}, True),
        ("Operation", {"op": "create_node", "labels": [""]}, False),
        ("Operation", {"op": "create_node", "properties": {"": 1}}, False),
        ("Operation", {"op": "create_node", "properties": {"a": [[1]]}}, False),
        ("Operation", {"op": "delete_node", "cid": "$a"}, False),
        ("BatchOperation", {"op": "delete_node", "cid": "$a"}, True),
        ("BatchOperation", {"op": "delete_node"}, False),
        ("Bytes", {"/": {"bytes": "AAECAw"}}, True),
        ("Bytes", {"/": {"bytes": "AAECAx"}}, False),
        ("Bytes", {"/": {"bytes": "AAECAw=="}}, False),
        ("TransactionRequest", {"operations": []}, False),
        ("Comparison", {"property": "a", "op": "eq"}, True),
        ("Comparison", {"property": "a", "op": "ge", "value": 1}, True),
        ("Comparison", {"property": "a", "op": "ge", "value": None}, False),
        ("Comparison", {"property": "a", "op": "ge"}, False),
        ("Comparison", {"property": "a", "op": "in", "value": [1]}, True),
        ("Comparison", {"property": "a", "op": "in", "value": 1}, False),
        ("Comparison", {"property": "a", "op": "starts_with", "value": "x"}, True),
        ("Comparison", {"property": "a", "op": "starts_with", "value": 1}, False),
        ("Comparison", {"property": "a", "op": "exists", "value": 1}, False),
        ("Query", {"kind": "traverse", "start": []}, False),
        ("QueryRequest", {"query": {"kind": "count"}, "timeout_ms": 60_001}, False),
        ("QueryRequest", {"query": {"kind": "count"}, "as_of": "2026-11-23T14:36:40Z"}, True),
        ("QueryRequest", {"query": {"kind": "count"}, "as_of": "1795447000123.00000"}, True),
        ("QueryRequest", {"query": {"kind": "count"}, "as_of": "2026-13-23T14:36:40Z"}, False),
        ("QueryRequest", {"query": {"kind": "count"}, "as_of": "2026-11-23T14:36:40"}, False),
    ],
)
def test_schemas_accept_what_the_server_accepts(
    document: dict[str, Any], name: str, value: dict[str, Any], allowed: bool
) -> None:
    assert is_valid(document, name, value) is allowed


@pytest.mark.parametrize(
    "event",
    [
        *(ClusterEvent(type=t, node_id="n", at="", id="1", term=2) for t in EventType),
        Change(op="delete_node", cid=CID_EXAMPLE, version=None, partition=3, timestamp=1 << 40),
        Resolved(timestamp=1 << 40),
    ],
)
def test_events_match_their_schemas(document: dict[str, Any], event: Event) -> None:
    message = orjson.loads(orjson.dumps(event_json(event)))
    assert is_valid(document, "EventMessage", message)
    assert not is_valid(document, "EventMessage", {**message, "type": "Other"})


@pytest.mark.parametrize(
    ("error", "field"),
    [
        (InvalidRequest("", errors=[{"where": "cid", "why": "is required"}]), "errors"),
        (NotLeader("", leader={"node_id": "node2", "address": "127.0.0.1:8081"}), "leader"),
        (PreconditionFailed("", version=CID_EXAMPLE), "version"),
        (TooLarge("", limit=5), "limit"),
    ],
)
def test_problems_match_their_schema(
    document: dict[str, Any], error: KotobaError, field: str
) -> None:
    problem = problem_document(error)
    assert is_valid(document, "Problem", problem)
    assert is_valid(document, "Problem", {**problem, "code": "of_a_later_version"})
    assert not is_valid(document, "Problem", {**problem, field: None})


def test_every_error_response_is_a_problem_document(document: dict[str, Any]) -> None:
    problem = {"schema": reference("Problem")}
    for path, methods in document["paths"].items():
        for operation in methods.values():
            for status, response in operation["responses"].items():
                if (
                    int(status) >= 300
                    and status != "304"
                    and path not in ("/v1/health", "/v1/databases/{database}/health")
                    and not path.startswith("/readyz")
                ):
                    content = response["content"]
                    if path.startswith("/db/"):
                        assert content["application/json"] == {"schema": reference("Neo4jErrors")}
                    else:
                        assert content == {"application/problem+json": problem}


def test_error_codes_have_their_documented_statuses() -> None:
    statuses = {code: error.status for code, error in ERRORS_BY_CODE.items()}
    assert statuses == {
        "invalid_request": 422,
        "not_found": 404,
        "already_exists": 409,
        "precondition_failed": 412,
        "conflict": 409,
        "constraint_violated": 409,
        "has_edges": 409,
        "terminated": 409,
        "idempotency_key_reused": 422,
        "dependency_failed": 424,
        "unauthorized": 401,
        "forbidden": 403,
        "password_change_required": 403,
        "read_only": 403,
        "too_large": 413,
        "headers_too_large": 431,
        "not_leader": 307,
        "no_leader": 503,
        "unavailable": 503,
        "overloaded": 503,
        "timeout": 504,
        "storage_full": 507,
        "history_collected": 410,
        "history_lost": 410,
        "result_lost": 410,
        "target_failed": 502,
        "backup_damaged": 422,
        "method_not_allowed": 405,
        "unsupported_media_type": 415,
        "rate_limited": 429,
        "internal": 500,
    }


@pytest.mark.parametrize("path", ["/docs", "/redoc"])
async def test_the_pages_load_no_external_resources(client: httpx.AsyncClient, path: str) -> None:
    page = await client.get(path)
    assert page.status_code == 200
    assert "default-src 'self'" in page.headers["content-security-policy"]
    assert "http://" not in page.text.replace("http://www.w3.org", "")
    assert "https://" not in page.text
    sources = [part.split('"')[0] for part in page.text.split('src="')[1:]]
    assert sources
    for source in sources:
        script = await client.get(source)
        assert script.status_code == 200
        assert "javascript" in script.headers["content-type"]


@pytest.mark.slow
async def test_the_document_is_served(client: httpx.AsyncClient, document: dict[str, Any]) -> None:
    answer = await client.get("/openapi.json")
    assert answer.json() == document
    assert answer.headers["cache-control"] == "no-store"


@pytest.mark.slow
async def test_the_document_is_generated_off_the_event_loop(
    client: httpx.AsyncClient, gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Anybody may ask for it, and it takes half a second, for which heartbeats would wait."""
    make = gateway.api.openapi
    threads: list[threading.Thread] = []

    def note_and_make() -> dict[str, Any]:
        if gateway.api.openapi_schema is None:
            threads.append(threading.current_thread())
        return make()

    monkeypatch.setattr(gateway.api, "openapi", note_and_make)
    await asyncio.gather(*(client.get("/openapi.json") for _ in range(3)))
    assert len(threads) == 1
    assert threads[0] is not threading.main_thread()
