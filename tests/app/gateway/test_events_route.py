"""Tests the WebSocket event stream."""

import asyncio
import json
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from cluster_core.common.hlc import wall_of
from cluster_core.common.partitions import Partitions
from cluster_core.errors import HistoryCollected, InvalidRequest, Unavailable
from cluster_core.graph.model.blocks import digest_of, first_node_block
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.events import (
    Change,
    ClusterEvent,
    Event,
    EventType,
    Resolved,
    SlowReader,
)
from cluster_core.graph.model.records import VERTEX, first_record
from kotoba_server.gateway.main import Gateway
from tests.app.asgi import Socket, http_scope
from tests.app.fake_database import FakeDatabase
from tests.app.sample_graph import TIMESTAMP, TIMESTAMP_TEXT

FAILED = ClusterEvent(
    type=EventType.NODE_FAILED, node_id="node3", at="2026-11-24T06:00:00.000Z", id="e1"
)
CHANGE = Change(op="create_node", cid="bafy1", version="bafy2", partition=3, timestamp=TIMESTAMP)


async def read_all(
    gateway: Gateway, database: FakeDatabase, query: str, *events: Event | Exception
) -> list[dict[str, Any]]:
    """All messages of a subscription to ``events``, the closing one last."""
    for event in (*events, None):
        database.subscription.queue.put_nowait(event)
    socket = Socket(gateway, query)
    messages = [await socket.next()]
    assert messages.pop()["type"] == "websocket.accept"
    while not messages or messages[-1]["type"] != "websocket.close":
        messages.append(await socket.next())
    await socket.task
    return messages


async def test_events_are_sent_as_json_text(gateway: Gateway, database: FakeDatabase) -> None:
    resolved = Resolved(timestamp=TIMESTAMP)
    *messages, _ = await read_all(gateway, database, "", FAILED, CHANGE, resolved)
    assert [json.loads(m["text"]) for m in messages] == [
        {"type": "NodeFailed", "node_id": "node3", "at": "2026-11-24T06:00:00.000Z", "id": "e1"},
        {
            "type": "Change",
            "op": "create_node",
            "cid": "bafy1",
            "version": "bafy2",
            "partition": 3,
            "timestamp": TIMESTAMP_TEXT,
            "label": None,
            "labels": [],
            "lost_labels": [],
        },
        {"type": "Resolved", "timestamp": TIMESTAMP_TEXT},
    ]
    assert database.subscription.closed


async def test_changes_include_their_entities_on_request(
    gateway: Gateway, database: FakeDatabase
) -> None:
    block = first_node_block(["Person"], {"name": "Ada"}, bytes(16))
    digest = digest_of(block)
    created = Change(
        op="create_node",
        cid=cid_text(digest),
        version=cid_text(digest),
        partition=3,
        timestamp=TIMESTAMP,
        labels=("Person",),
        record=first_record(VERTEX, digest, block),
    )
    deleted = msgspec.structs.replace(created, op="delete_node", version=None, record=b"")
    first, second, _ = await read_all(gateway, database, "include=entity", created, deleted)
    assert database.call[1]["entities"]
    assert json.loads(first["text"])["entity"] == {
        "cid": created.cid,
        "version": created.cid,
        "labels": ["Person"],
        "properties": {"name": "Ada"},
        "created_at": TIMESTAMP_TEXT,
        "updated_at": TIMESTAMP_TEXT,
    }
    assert "entity" not in json.loads(second["text"])


async def test_without_types_all_events_are_subscribed(
    gateway: Gateway, database: FakeDatabase
) -> None:
    await read_all(gateway, database, "")
    assert database.call == (
        None,
        {
            "labels": None,
            "partitions": None,
            "changes": True,
            "entities": False,
            "since": None,
            "partition_count": None,
        },
    )


async def test_only_requested_event_types_are_subscribed_and_sent(
    gateway: Gateway, database: FakeDatabase
) -> None:
    joined = ClusterEvent(type=EventType.NODE_JOINED, node_id="node3", at="", id="e2")
    *messages, _ = await read_all(gateway, database, "types=NodeJoined,NodeLeft", FAILED, joined)
    assert [json.loads(m["text"])["id"] for m in messages] == ["e2"]
    types, how = database.call
    assert types == {"NodeJoined", "NodeLeft"}
    assert how["changes"] is False


async def test_partitions_are_checked_against_the_stored_count(
    gateway: Gateway, database: FakeDatabase
) -> None:
    assert database.config.partition_count < 100
    database.catalog["neo4j"] = replace(database.catalog["neo4j"], partitions=Partitions(0, 128))
    await read_all(gateway, database, "partitions=100")
    assert database.call[1]["partitions"] == {100}


async def test_changes_can_be_filtered(gateway: Gateway, database: FakeDatabase) -> None:
    await read_all(
        gateway, database, "types=Change&labels=Person,KNOWS&partitions=1,2&partition_count=64"
    )
    assert database.call == (
        {"Change"},
        {
            "labels": {"Person", "KNOWS"},
            "partitions": {1, 2},
            "changes": True,
            "entities": False,
            "since": None,
            "partition_count": 64,
        },
    )


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("types=NodeExploded", "types: 'NodeExploded' is not an event type"),
        ("types=", "types: must not be empty"),
        ("partitions=64", "partitions: must be less than 64"),
        ("partitions=a", "partitions: 'a' is not a partition number"),
        ("partition_count=-1", "partition_count: '-1' is not a partition count"),
        ("kind=x", "kind: is not known here"),
        ("include=history", "include: 'history' cannot be included; only entity can"),
        (
            "since=yesterday",
            'since must be "<milliseconds>.<counter, 5 digits>" or an RFC 3339 time with an offset',
        ),
        ("types=Change&types=Resolved", "query: a parameter is given more than once"),
    ],
)
async def test_a_wrong_parameter_closes_with_4400(
    gateway: Gateway, database: FakeDatabase, query: str, reason: str
) -> None:
    [closing] = await read_all(gateway, database, query)
    assert (closing["code"], closing["reason"]) == (4400, reason)
    assert not database.calls


async def test_changes_begin_after_since(gateway: Gateway, database: FakeDatabase) -> None:
    await read_all(gateway, database, f"since={TIMESTAMP_TEXT}")
    assert database.call[1]["since"] == TIMESTAMP


async def test_since_may_be_a_wall_clock_time(gateway: Gateway, database: FakeDatabase) -> None:
    await read_all(gateway, database, "since=2026-11-23T14:36:40.123Z")
    assert wall_of(database.call[1]["since"]) == 1_795_444_600_123


async def test_expired_changes_close_with_4410(gateway: Gateway, database: FakeDatabase) -> None:
    gone = HistoryCollected("changes are kept since 1795447000123.00007")
    *_, closing = await read_all(gateway, database, f"since={TIMESTAMP_TEXT}", gone)
    assert (closing["code"], closing["reason"]) == (4410, gone.detail)


async def test_since_in_the_future_closes_with_4400(
    gateway: Gateway, database: FakeDatabase
) -> None:
    database.failure = InvalidRequest("since is in the future", errors=[])
    [closing] = await read_all(gateway, database, f"since={TIMESTAMP_TEXT}")
    assert (closing["code"], closing["reason"]) == (4400, "since is in the future")


async def test_a_slow_reader_is_closed_with_its_last_resolved_timestamp(
    gateway: Gateway, database: FakeDatabase
) -> None:
    *_, closing = await read_all(gateway, database, "", FAILED, SlowReader(TIMESTAMP))
    assert (closing["code"], closing["reason"]) == (1013, TIMESTAMP_TEXT)
    assert database.subscription.closed


async def test_a_slow_subscriber_that_has_already_disconnected_is_no_error(
    gateway: Gateway, database: FakeDatabase
) -> None:
    database.subscription.queue.put_nowait(SlowReader(None))
    left = asyncio.Event()

    async def receive() -> dict[str, Any]:
        if left.is_set():
            await asyncio.Event().wait()
        left.set()
        return {"type": "websocket.connect"}

    async def send(message: Any) -> None:
        if message["type"] == "websocket.close":
            raise OSError("the connection is lost")

    scope = http_scope("GET", "/v1/events", type="websocket", scheme="ws", subprotocols=[])
    del scope["method"]
    async with asyncio.timeout(60):
        await gateway(scope, receive, send)
    assert database.subscription.closed


async def test_a_reader_slow_from_the_start_has_no_resolved_timestamp(
    gateway: Gateway, database: FakeDatabase
) -> None:
    *_, closing = await read_all(gateway, database, "", SlowReader(None))
    assert (closing["code"], closing["reason"]) == (1013, "")


async def test_an_internal_error_closes_with_its_error_id(
    gateway: Gateway, database: FakeDatabase, caplog: pytest.LogCaptureFixture
) -> None:
    [closing] = await read_all(gateway, database, "", KeyError("secret"))
    assert closing["code"] == 1011
    assert closing["reason"] in caplog.text


async def test_a_server_that_cannot_subscribe_says_why(
    gateway: Gateway, database: FakeDatabase
) -> None:
    database.failure = Unavailable("not a member yet")
    [closing] = await read_all(gateway, database, "")
    assert (closing["code"], closing["reason"]) == (4503, "not a member yet")


async def test_a_client_that_leaves_ends_its_subscription(
    gateway: Gateway, database: FakeDatabase
) -> None:
    socket = Socket(gateway)
    assert (await socket.next())["type"] == "websocket.accept"
    socket.say({"type": "websocket.receive", "text": "hello"})
    await asyncio.sleep(0)
    assert not database.subscription.closed
    await socket.leave()
    assert database.subscription.closed


async def test_a_websocket_on_another_path_is_refused(gateway: Gateway) -> None:
    socket = Socket(gateway, path="/v1/nowhere")
    assert (await socket.next())["type"] == "websocket.close"
    await socket.task
