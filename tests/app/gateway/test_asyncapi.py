"""Tests the AsyncAPI document of the event stream."""

from typing import Any

import httpx
import orjson
import pytest
from openapi_schema_validator import OAS31Validator

from cluster_core.graph.model.events import Change, ClusterEvent, Event, EventType, Resolved
from kotoba_server.gateway.access.roles import ROUTES, WEBSOCKET
from kotoba_server.gateway.openapi_export import ASYNCAPI_PATH, asyncapi_text
from kotoba_server.gateway.routes.events import event_json
from kotoba_server.gateway.schemas.asyncapi import asyncapi_document
from kotoba_server.gateway.schemas.values import CID_EXAMPLE

EVENTS: list[Event] = [
    *(ClusterEvent(type=one, node_id="n", at="", id="1", term=2) for one in EventType),
    Change(op="delete_node", cid=CID_EXAMPLE, version=None, partition=3, timestamp=1 << 40),
    Resolved(timestamp=1 << 40),
]


def test_the_exported_file_is_up_to_date() -> None:
    assert ASYNCAPI_PATH.read_bytes() == asyncapi_text(), "run: make clients"


async def test_the_document_is_served_to_everybody(client: httpx.AsyncClient) -> None:
    answer = await client.get("/asyncapi.json")
    assert answer.json() == orjson.loads(ASYNCAPI_PATH.read_bytes())


def test_every_websocket_route_has_a_channel_with_and_without_the_database_prefix() -> None:
    paths = [path for method, path in ROUTES if method == WEBSOCKET]
    prefixed = [f"/v1/databases/{{database}}{path[3:]}" for path in paths]
    channels = asyncapi_document()["channels"].values()
    assert {channel["address"] for channel in channels} == {*paths, *prefixed}
    for channel in channels:
        assert ("database" in channel.get("parameters", ())) == (channel["address"] in prefixed)


def test_every_reference_resolves() -> None:
    document = asyncapi_document()
    waiting: list[Any] = [document]
    while waiting:
        value = waiting.pop()
        if isinstance(value, dict):
            if "$ref" in value:
                at(document, value["$ref"])
            waiting += value.values()
        elif isinstance(value, list):
            waiting += value


def at(document: dict[str, Any], reference: str) -> Any:
    value: Any = document
    for part in reference.removeprefix("#/").split("/"):
        value = value[part]
    return value


@pytest.mark.parametrize("event", EVENTS, ids=lambda event: str(event_json(event)["type"]))
def test_each_event_matches_only_the_message_schema_of_its_name(event: Event) -> None:
    text = orjson.loads(orjson.dumps(event_json(event)))
    components = asyncapi_document()["components"]
    fitting = [
        name
        for name, message in components["messages"].items()
        if OAS31Validator({**message["payload"], "components": components}).is_valid(text)
    ]
    assert fitting == [text["type"]]
