"""AsyncAPI document of ``WS /v1/events``, generated from the same models as OpenAPI.

OpenAPI describes only requests and responses; this document describes the pushed messages.
"""

from functools import cache
from typing import Any, Final

from cluster_core.common.release import VERSION
from cluster_core.graph.model.events import EventType
from kotoba_server.gateway.paths import DATABASE_PREFIX
from kotoba_server.gateway.schemas.events import PARAMETERS, event_schemas

__all__ = ["asyncapi_document"]

DESCRIPTION: Final = """\
Cluster events as one server sees them, and every committed change to the graph.

Changes arrive in timestamp order. `Resolved` means that all changes up to its timestamp were sent.
To resume at any server, keep what arrived up to the last `Resolved`, discard the rest, and connect
with `since=` set to its timestamp. No change is missed or repeated.

Later versions may add message types: ignore those that you do not know.

| close code | |
| --- | --- |
| 1013 | The client read too slowly. The reason is the timestamp of the last `Resolved` sent. |
| 4400 | A parameter is invalid; the reason names it. |
| 4401 | The API key is missing, unknown or revoked. |
| 4403 | The client may not read the database. |
| 4404 | The database does not exist, or was dropped. |
| 4410 | The changes after `since` are no longer retained, or precede the database: start over. |
| 1011 | An internal error; the reason is its id in the log. |
| 4000 + status | Any other error of the HTTP API, for example 4503 (unavailable). |
"""

_DATABASE: Final = {"description": "The name of the database, in any case", "examples": ["neo4j"]}
_ACTIONS: Final = {
    "send": "The server sends an event",
    "receive": "The client sends its API key first",
}
_GRAPH: Final = {
    "Change": "One committed change of the graph",
    "Resolved": "Every change up to `timestamp` has been sent",
}
_KEY: Final[dict[str, Any]] = {
    "summary": "The API key, for clients such as browsers that cannot set the Authorization header",
    "payload": {
        "type": "object",
        "properties": {"key": {"type": "string"}},
        "required": ["key"],
    },
}


@cache
def asyncapi_document() -> dict[str, Any]:
    sent = {**{str(one): _cluster_event(one) for one in EventType}, **_graph_events()}
    schemas = event_schemas()
    del schemas["EventMessage"]  # the channel's message list already expresses this union
    return {
        "asyncapi": "3.0.0",
        "info": {
            "title": "Kotoba events",
            "version": VERSION,
            "description": DESCRIPTION,
            "license": {"name": "MIT"},
        },
        "defaultContentType": "application/json",
        "servers": {"plain": _server("ws"), "tls": _server("wss")},
        "channels": {
            "events": _channel("/v1/events", "Events of the database neo4j", *sent),
            "databaseEvents": {
                **_channel(f"{DATABASE_PREFIX}{{database}}/events", "Events of a database", *sent),
                "parameters": {"database": _DATABASE},
            },
        },
        "operations": {
            "sendEvent": _operation("events", "send", *sent),
            "receiveKey": _operation("events", "receive", "Key"),
            "sendDatabaseEvent": _operation("databaseEvents", "send", *sent),
            "receiveDatabaseKey": _operation("databaseEvents", "receive", "Key"),
        },
        "components": {
            "messages": {**sent, "Key": _KEY},
            "schemas": schemas,
            "securitySchemes": {"ApiKey": {"type": "http", "scheme": "bearer"}},
        },
    }


def _cluster_event(kind: EventType) -> dict[str, Any]:
    payload = {
        "allOf": [_to("components/schemas", "ClusterEvent")],
        "properties": {"type": {"const": str(kind)}},
    }
    return {"summary": kind.meaning, "payload": payload}


def _graph_events() -> dict[str, dict[str, Any]]:
    return {
        name: {"summary": summary, "payload": _to("components/schemas", name)}
        for name, summary in _GRAPH.items()
    }


def _server(protocol: str) -> dict[str, Any]:
    return {
        "host": "{address}",
        "protocol": protocol,
        "description": "Any server of the cluster",
        "variables": {"address": {"default": "127.0.0.1:8080"}},
        "security": [_to("components/securitySchemes", "ApiKey")],
    }


def _query() -> dict[str, Any]:
    return {"type": "object", "properties": PARAMETERS, "additionalProperties": False}


def _channel(address: str, title: str, *sent: str) -> dict[str, Any]:
    return {
        "address": address,
        "title": title,
        "messages": {name: _to("components/messages", name) for name in (*sent, "Key")},
        "bindings": {"ws": {"method": "GET", "query": _query(), "bindingVersion": "0.1.0"}},
    }


def _operation(channel: str, action: str, *messages: str) -> dict[str, Any]:
    return {
        "action": action,
        "channel": _to("channels", channel),
        "summary": _ACTIONS[action],
        "messages": [_to(f"channels/{channel}/messages", name) for name in messages],
    }


def _to(place: str, name: str) -> dict[str, str]:
    return {"$ref": f"#/{place}/{name}"}
