"""AsyncAPI document of ``WS /v1/events``, generated from the same models as OpenAPI.

OpenAPI describes only requests and responses; this document describes the pushed messages.
"""

from __future__ import annotations

from functools import cache
from typing import Any, Final

from cluster_core.common.status import VERSION
from cluster_core.graph.events import EventType
from kotoba_server.gateway.schemas.events import PARAMETERS, event_schemas

__all__ = ["asyncapi_document"]

DESCRIPTION: Final = """\
What happens in the cluster, as one node of it sees it, and every committed change of the graph.

Changes come in the order of their timestamps, and `Resolved` says up to which time all have come.
To resume at any node of the cluster, keep what came up to the last `Resolved`, throw away what came
after it, and connect with `since=` its timestamp: nothing is missed, and nothing comes twice.

Messages of types that are not here may come from later versions: pass over them.

| close code | |
| --- | --- |
| 1013 | The reader was too slow. The reason is the timestamp of the last `Resolved` sent. |
| 4400 | A parameter is wrong; the reason says which. |
| 4401 | The API key is missing, unknown, or was revoked meanwhile. |
| 4410 | Changes after `since` are not kept any more: begin anew. |
| 1011 | A bug; the reason is its id in the log. |
| 4000 + status | Any other problem of the HTTP API, for example 4503: not now. |
"""

_CHANNEL: Final = "#/channels/events"
_GRAPH: Final = {
    "Change": "One committed change of the graph",
    "Resolved": "Every change up to `timestamp` has come",
}
_KEY: Final[dict[str, Any]] = {
    "summary": "The API key, where the client cannot set the header Authorization, as in a browser",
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
            "events": {
                "address": "/v1/events",
                "title": "Events",
                "messages": {name: _to("components/messages", name) for name in (*sent, "Key")},
                "bindings": {"ws": {"method": "GET", "query": _query(), "bindingVersion": "0.1.0"}},
            }
        },
        "operations": {
            "sendEvent": _operation("send", "The node tells of an event", *sent),
            "receiveKey": _operation("receive", "The first message, where it is a key", "Key"),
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
        "description": "Any node of the cluster",
        "variables": {"address": {"default": "127.0.0.1:8080"}},
        "security": [_to("components/securitySchemes", "ApiKey")],
    }


def _query() -> dict[str, Any]:
    return {"type": "object", "properties": PARAMETERS, "additionalProperties": False}


def _operation(action: str, summary: str, *messages: str) -> dict[str, Any]:
    return {
        "action": action,
        "channel": {"$ref": _CHANNEL},
        "summary": summary,
        "messages": [{"$ref": f"{_CHANNEL}/messages/{name}"} for name in messages],
    }


def _to(place: str, name: str) -> dict[str, str]:
    return {"$ref": f"#/{place}/{name}"}
