"""Change feed and cluster events over a WebSocket: ``WS /v1/events``.

Close codes:

- 4400: a parameter is invalid; the reason names it.
- 4404: the database does not exist, or was dropped.
- 4410: the changes after ``since`` are no longer retained.
- 1013: the client read too slowly; the reason is the last Resolved timestamp sent.
- 1011: an internal error; the reason is its id.
- 4000 + the HTTP status of any other error, such as 4503.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec
import orjson
from fastapi import WebSocket, WebSocketDisconnect
from starlette.websockets import WebSocketState

from cluster_core.common.hlc import format_timestamp, parse_timestamp
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Timestamp
from cluster_core.errors import InvalidRequest, KotobaError
from cluster_core.graph.model.events import (
    Change,
    ClusterEvent,
    Event,
    EventType,
    Resolved,
    SlowReader,
)
from cluster_core.graph.model.work import record_work
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.access.websockets import close_reason
from kotoba_server.gateway.databases import served_by
from kotoba_server.gateway.parsing.requests import PARAMETERS_MAX
from kotoba_server.gateway.ports import Database, EventSubscription
from kotoba_server.gateway.problems import invalid, presentable
from kotoba_server.gateway.rendering.responses import entity_json
from kotoba_server.gateway.routes.route_classes import new_router
from kotoba_server.gateway.schemas.events import PARAMETERS

__all__ = ["event_json", "router"]

router: Final = new_router()

CLOSE_INVALID: Final = 4400
CLOSE_SLOW: Final = 1013
CLOSE_BUG: Final = 1011
SEND_TIMEOUT_S: Final = 20.0
"""A client that reads nothing for this long is dropped, even if its TCP connection is open."""
MESSAGES_PER_TURN: Final = 100
"""A message takes about 30 µs."""

_GRAPH_TYPES: Final = ("Change", "Resolved")
_KNOWN: Final = frozenset((*EventType, *_GRAPH_TYPES))


class _Closing(Exception):
    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code = code
        self.reason = reason


class Selection(NamedTuple):
    """A subscriber's filter. None means no restriction; without ``since`` the feed starts now."""

    types: frozenset[str] | None
    labels: frozenset[str] | None
    partitions: frozenset[int] | None
    entities: bool
    since: Timestamp | None
    partition_count: int | None = None
    """The count to which the subscriber says that ``partitions`` refers."""

    @property
    def wants_changes(self) -> bool:
        return self.types is None or not self.types.isdisjoint(_GRAPH_TYPES)

    def wants(self, event: Event) -> bool:
        """Apply the filter. Resolved always passes, because subscribers need it to resume."""
        if self.types is None or isinstance(event, Resolved):
            return True
        name = event.type if isinstance(event, ClusterEvent) else "Change"
        return name in self.types


@router.websocket("/v1/events")
async def stream_events(websocket: WebSocket) -> None:
    await websocket.accept()
    try:
        await _serve(websocket, websocket.app.state.database)
        code, reason = 1000, ""
    except WebSocketDisconnect:
        return
    except _Closing as closing:
        code, reason = closing.code, closing.reason
    except Exception as exception:
        code, reason = _closing_for(presentable(exception, doing="sending events"))
    if websocket.application_state is WebSocketState.CONNECTED:
        with suppress(WebSocketDisconnect):  # a stalled client may not read the close frame
            await websocket.close(code, close_reason(reason))


async def _serve(websocket: WebSocket, cluster: Database) -> None:
    database, partition_count = served_by(websocket.scope, cluster), 0
    if "database" in websocket.scope or "partitions" in websocket.query_params:
        name = caller_of(websocket.scope).database
        partition_count = (await cluster.find_database(name)).partitions.count
    try:
        selection = _selection(websocket.query_params.multi_items(), partition_count)
    except InvalidRequest as error:
        raise _Closing(CLOSE_INVALID, error.detail) from None
    try:
        subscription = database.subscribe_events(
            selection.types,
            labels=selection.labels,
            partitions=selection.partitions,
            changes=selection.wants_changes,
            entities=selection.entities,
            since=selection.since,
            partition_count=selection.partition_count,
        )
    except InvalidRequest as error:
        raise _Closing(CLOSE_INVALID, error.detail) from None
    try:
        await _until_either_ends(_send(websocket, subscription, selection), _receive(websocket))
    finally:
        subscription.close()


async def _send(
    websocket: WebSocket, subscription: EventSubscription, selection: Selection
) -> None:
    last: Timestamp | None = None
    time_slice = TimeSlice(MESSAGES_PER_TURN)  # a send yields only if the socket is full
    try:
        async for event in subscription:
            if selection.wants(event):
                record = event.record if isinstance(event, Change) else None
                await time_slice.spend(record_work(record) if record else 1)
                text = orjson.dumps(event_json(event)).decode()
                async with asyncio.timeout(SEND_TIMEOUT_S):
                    await websocket.send_text(text)
                if isinstance(event, Resolved):
                    last = event.timestamp
    except SlowReader as slow:
        raise _too_slow(slow.last_resolved) from None
    except TimeoutError:
        raise _too_slow(last) from None


def _too_slow(last_resolved: Timestamp | None) -> _Closing:
    return _Closing(CLOSE_SLOW, "" if last_resolved is None else format_timestamp(last_resolved))


async def _receive(websocket: WebSocket) -> None:
    """Discard incoming messages until the client disconnects."""
    while (await websocket.receive())["type"] != "websocket.disconnect":
        pass
    raise WebSocketDisconnect


async def _until_either_ends(*parts: Any) -> None:
    tasks = [asyncio.ensure_future(part) for part in parts]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in tasks:
        if task in done:
            task.result()


def _selection(parameters: list[tuple[str, str]], partition_count: int) -> Selection:
    given = dict(parameters[: PARAMETERS_MAX + 1])
    for name in given:
        if name not in PARAMETERS:
            raise invalid(name[:40], "is not known here")
    if len(given) != len(parameters):
        raise invalid("query", "a parameter is given more than once")
    return Selection(
        types=_types(given),
        labels=_names(given, "labels"),
        partitions=_partitions(given, partition_count),
        partition_count=_partition_count(given),
        entities=_includes_entities(given),
        since=parse_timestamp(given["since"], where="since") if "since" in given else None,
    )


def _names(given: Mapping[str, str], parameter: str) -> frozenset[str] | None:
    if parameter not in given:
        return None
    names = frozenset(name for name in given[parameter].split(",") if name)
    if not names:
        raise invalid(parameter, "must not be empty")
    return names


def _types(given: Mapping[str, str]) -> frozenset[str] | None:
    types = _names(given, "types")
    for name in sorted(types or ()):
        if name not in _KNOWN:
            raise invalid("types", f"{name[:40]!r} is not an event type")
    return types


def _includes_entities(given: Mapping[str, str]) -> bool:
    included = _names(given, "include")
    for name in sorted(included or ()):
        if name != "entity":
            raise invalid("include", f"{name[:40]!r} cannot be included; only entity can")
    return included is not None


def _partitions(given: Mapping[str, str], partition_count: int) -> frozenset[int] | None:
    numbers = _names(given, "partitions")
    if numbers is None:
        return None
    for number in sorted(numbers):
        if not _is_number(number):
            raise invalid("partitions", f"{number[:40]!r} is not a partition number")
        if int(number) >= partition_count:
            raise invalid("partitions", f"must be less than {partition_count}")
    return frozenset(map(int, numbers))


def _partition_count(given: Mapping[str, str]) -> int | None:
    number = given.get("partition_count")
    if number is not None and not _is_number(number):
        raise invalid("partition_count", f"{number[:40]!r} is not a partition count")
    return None if number is None else int(number)


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= 4


def _closing_for(error: KotobaError) -> tuple[int, str]:
    if "id" in error.extra:
        return CLOSE_BUG, str(error.extra["id"])
    return 4000 + error.status, error.detail


def event_json(event: Event) -> dict[str, Any]:
    """Render ``event`` as a WebSocket message."""
    if isinstance(event, Resolved):
        return {"type": "Resolved", "timestamp": format_timestamp(event.timestamp)}
    if isinstance(event, ClusterEvent):
        cluster_event: dict[str, Any] = msgspec.to_builtins(event)
        return cluster_event
    document = {"type": "Change", **msgspec.structs.asdict(event)}
    document["timestamp"] = format_timestamp(event.timestamp)
    del document["record"]
    if (entity := event.entity) is not None:
        document["entity"] = entity_json(entity)
    return document
