"""The procedures ``db.cdc.*``, their change identifiers and their events.

An identifier is a hash of the database's id and a position, in hexadecimal digits of fixed width.
Identifiers of one database therefore sort like their changes.
"""

import re
from collections.abc import Sequence
from contextlib import aclosing
from hashlib import sha256
from typing import Final

from cluster_core.common.hlc import wall_of
from cluster_core.common.types import Digest
from cluster_core.cypher.change_log import EntityChange, Position
from cluster_core.cypher.errors import InvalidChangeIdentifier
from cluster_core.cypher.procedures.cdc.selectors import Event, require_valid, selects
from cluster_core.cypher.procedures.signatures import Invocation, Pages, Procedure, Records
from cluster_core.cypher.semantics.sizes import WEIGHED_BYTES_PER_US, weight
from cluster_core.cypher.store import Index, Store
from cluster_core.cypher.values import Datum, Kind
from cluster_core.errors import HistoryCollected, HistoryLost
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.temporal import DateTime

__all__ = ["TABLE"]

_IDENTIFIER: Final = re.compile(r"([0-9a-f]{16})(?!0{16}(?!f{8}))([0-9a-f]{16})([0-9a-f]{8})")
"""The database, the timestamp and the sequence number. No change has the timestamp 0."""
_DAY_MS: Final = 86_400_000
_EVENT_US: Final = 50
_NOT_RECORDED: Final = {
    # Neo4j's Kafka connector requires strings. No user has the empty name.
    **dict.fromkeys(("authenticatedUser", "executingUser"), ""),
    **dict.fromkeys(("txMetadata", "connectionClient", "connectionServer")),
    **dict.fromkeys(("serverId", "connectionType"), "unknown"),  # Neo4j's CDC client fails on null
}


def _database_tag(store: Store) -> str:
    return sha256(store.deployment().database_id.encode()).hexdigest()[:16]


def _identifier(store: Store, position: Position) -> str:
    return f"{_database_tag(store)}{position.timestamp:016x}{position.sequence:08x}"


def _position(store: Store, identifier: str) -> Position:
    if (match := _IDENTIFIER.fullmatch(identifier)) is None:
        raise InvalidChangeIdentifier("this is not a change identifier")
    if match[1] != _database_tag(store):
        raise InvalidChangeIdentifier("this change identifier belongs to another database")
    return Position(int(match[2], 16), int(match[3], 16))


async def _current(store: Store) -> Records:
    return [[_identifier(store, await store.change_log().current())]]


async def _earliest(store: Store) -> Records:
    return [[_identifier(store, await store.change_log().earliest())]]


async def _query(call: Invocation, identifier: str | None, selectors: list[Datum] | None) -> Pages:
    store, log = call.store, call.store.change_log()
    for selector in (selectors := selectors or []):
        await call.spend(_EVENT_US)
        require_valid(selector)
    if identifier is None:  # starting at the present instead would hide a lost cursor
        raise InvalidChangeIdentifier("a change identifier cannot be null")
    start = _position(store, identifier) if identifier else await log.current()
    constraints: list[Index] | None = None
    try:
        async with aclosing(log.after(start)) as pages:
            async for page in pages:
                if constraints is None:
                    constraints = _key_constraints(await store.indexes())
                records, size = [], 0
                for change in page:
                    await call.spend(_EVENT_US + len(selectors))
                    event = _event(change, constraints)
                    if not selectors or any(selects(selector, event) for selector in selectors):
                        records.append(_record(store, change.position, event))
                        size += (own := weight(records[-1]))
                        await call.spend(own // WEIGHED_BYTES_PER_US)
                call.keep(size)
                yield records
                call.keep(-size)
    except (HistoryCollected, HistoryLost) as error:
        message = f"the changes after this identifier are no longer available: {error.detail}"
        raise InvalidChangeIdentifier(message) from None


def _key_constraints(indexes: Sequence[Index]) -> list[Index]:
    """A uniqueness constraint is a key too, if other constraints require all its properties."""
    required = {
        (index.for_relationships, index.label, name)
        for index in indexes
        if index.kind in ("exists", "key")
        for name in index.properties
    }
    return [
        index
        for index in indexes
        if index.unique
        and required >= {(index.for_relationships, index.label, name) for name in index.properties}
    ]


def _record(store: Store, position: Position, event: Event) -> list[Datum]:
    days, milliseconds = divmod(wall_of(position.timestamp), _DAY_MS)
    committed = DateTime(days, milliseconds * 1_000_000, 0)
    deployment = store.deployment()
    metadata = _NOT_RECORDED | {
        "captureMode": "FULL",
        "databaseId": deployment.database_id,
        "databaseName": deployment.database,
        "txStartTime": committed,  # @neo4j/graphql fails on null
        "txCommitTime": committed,
    }
    return [_identifier(store, position), position.timestamp, position.sequence, metadata, event]


def _event(change: EntityChange, constraints: Sequence[Index]) -> Event:
    before, after = change.before, change.after
    entity = before or after
    assert entity is not None
    event = {
        "operation": "c" if before is None else "d" if after is None else "u",
        "state": {"before": _state(before), "after": _state(after)},
    }
    if not isinstance(entity, Edge):
        return event | {"eventType": "n"} | _node(entity.digest, entity, constraints)
    return event | {
        "eventType": "r",
        "elementId": cid_text(entity.digest),
        "type": entity.label,
        "keys": _keys(entity, entity.label, constraints),
        "start": _node(entity.source, change.ends[0], constraints),
        "end": _node(entity.target, change.ends[1], constraints),
    }


def _state(entity: Entity | None) -> Event | None:
    if isinstance(entity, Vertex):
        return {"labels": list(entity.labels), "properties": entity.properties}
    return None if entity is None else {"properties": entity.properties}


def _node(digest: Digest, vertex: Entity | None, constraints: Sequence[Index]) -> Event:
    if not isinstance(vertex, Vertex):
        return {"elementId": cid_text(digest), "labels": [], "keys": {}}
    keys = {label: found for label in vertex.labels if (found := _keys(vertex, label, constraints))}
    return {"elementId": cid_text(digest), "labels": list(vertex.labels), "keys": keys}


def _keys(entity: Entity, label: str, constraints: Sequence[Index]) -> list[dict[str, Datum]]:
    """Return the values of each key. An entity from before a constraint may lack them."""
    return [
        {name: entity.properties[name] for name in constraint.properties}
        for constraint in constraints
        if (constraint.label, constraint.for_relationships) == (label, isinstance(entity, Edge))
        and entity.properties.keys() >= set(constraint.properties)
    ]


_ID: Final = {"id": Kind.STRING}

TABLE: Final = tuple(
    procedure
    for prefix in ("db.cdc", "cdc")  # Neo4j used the second before 5.17
    for procedure in (
        Procedure(f"{prefix}.current", {}, _ID, _current, "Returns the newest change identifier."),
        Procedure(
            f"{prefix}.earliest", {}, _ID, _earliest, "Returns the oldest change identifier."
        ),
        Procedure(
            f"{prefix}.query",
            {"from": Kind.STRING, "selectors": Kind.LIST},
            _ID
            | {"txId": Kind.INTEGER, "seq": Kind.INTEGER, "metadata": Kind.MAP, "event": Kind.MAP},
            _query,
            "Lists the changes after a change identifier that match any of the selectors.",
            optional=2,
            defaults=["", []],
            takes_invocation=True,
        ),
    )
)
