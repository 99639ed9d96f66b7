"""Procedures that describe the database: its labels, types, keys, version and settings."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import aclosing
from functools import partial
from typing import Final

from cluster_core.common.activity import DATABASE
from cluster_core.common.deadlines import in_ms
from cluster_core.common.deployment import COMPATIBLE_VERSION
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.arguments import present
from cluster_core.cypher.procedures.signatures import Invocation, Procedure, Records, built_in
from cluster_core.cypher.store import Of, Search, Store
from cluster_core.cypher.values import Datum, Kind

__all__ = ["SHOWN", "TABLE", "property_keys", "roles_of"]

_KEYS_SAMPLED: Final = 200
_LABELS_SAMPLED: Final = 200


async def _labels(store: Store) -> Records:
    return [[label] for label in sorted(await store.count_by_label("nodes"))]


async def _types(store: Store) -> Records:
    return [[name] for name in sorted(await store.count_by_label("edges"))]


async def property_keys(store: Store) -> set[str]:
    """Return the keys in a sample of each label and type."""
    keys: set[str] = set()
    kinds: tuple[Of, ...] = ("nodes", "edges")
    for of in kinds:
        labels = sorted(await store.count_by_label(of))[:_LABELS_SAMPLED]
        for search in (Search(of), *(Search(of, (label,)) for label in labels)):
            async with aclosing(store.scan(search, first=_KEYS_SAMPLED)) as pages:
                for element in await anext(pages, None) or ():
                    keys.update(element.current_properties())
    return keys


async def _property_keys(store: Store) -> Records:
    return [[key] for key in sorted(await property_keys(store))]


async def _components(store: Store) -> Records:
    return [["Neo4j Kernel", [COMPATIBLE_VERSION], "community"], ["Cypher", ["5"], ""]]


async def _ping(store: Store) -> Records:
    return [[True]]


async def _info(store: Store) -> Records:
    return [[store.deployment().cluster_id, DATABASE, None]]


async def roles_of(call: Invocation, name: str | None) -> list[str]:
    """Return the roles of the API keys with this name, or the role of the client's key."""
    client = call.store.client()
    if client.is_admin and name is None:
        return ["admin"]
    if not client.is_admin and name not in (None, client.username):
        raise argument_error("only an admin may ask about another API key")
    keys = await call.store.deployment().api_keys(in_ms(call.limits.timeout_ms))
    return sorted(
        {it.role for it in keys if it.name == name or (not name and it.id == client.key_id)}
    )


async def _current_user(call: Invocation) -> Records:
    return [[call.store.client().username, await roles_of(call, None), []]]


async def _shown_user(call: Invocation) -> Records:
    return [[call.store.client().username, await roles_of(call, None), False, False, None]]


async def _databases(columns: Mapping[str, Kind], store: Store, name: Datum = DATABASE) -> Records:
    """Return one row, for this server. Columns that have no counterpart here are null."""
    if present(name, "name").lower() != DATABASE:
        return []
    deployment = store.deployment()
    is_writable = deployment.is_writable()
    known: dict[str, Datum] = {
        "name": DATABASE,
        "type": "standard",
        "aliases": [],
        "access": "read-write" if is_writable else "read-only",
        "databaseID": deployment.cluster_id,
        "address": deployment.bolt_address(),
        "role": "primary",
        "writer": is_writable,
        "requestedStatus": "online",
        "currentStatus": "online",
        "statusMessage": "",
        "default": True,
        "home": True,
        "constituents": [],
        "options": {},
    }
    return [[known.get(column) for column in columns]]


async def _check_setting(store: Store, name: str | None, value: str | None) -> Records:
    for setting in store.deployment().settings():
        if setting.name == name:
            problem = setting.problem_of(present(value, "value"))
            return [[problem is None, problem or "requires restart"]]
    return [[False, "there is no such setting: SHOW SETTINGS lists them"]]


_TEXT: Final = Kind.STRING

TABLE: Final = (
    Procedure("db.labels", {}, {"label": _TEXT}, _labels, "Lists the labels in use."),
    Procedure(
        "db.relationshipTypes",
        {},
        {"relationshipType": _TEXT},
        _types,
        "Lists the relationship types in use.",
    ),
    Procedure(
        "db.propertyKeys",
        {},
        {"propertyKey": _TEXT},
        _property_keys,
        "Lists the property keys, from a sample of each label and type.",
    ),
    Procedure("db.ping", {}, {"success": Kind.BOOLEAN}, _ping, "Returns true."),
    Procedure(
        "dbms.components",
        {},
        {"name": _TEXT, "versions": Kind.LIST, "edition": _TEXT},
        _components,
        "Returns the Neo4j version whose Cypher dialect is supported.",
    ),
    Procedure(
        "db.info",
        {},
        dict.fromkeys(("id", "name", "creationDate"), _TEXT),
        _info,
        "Returns the id of the cluster and the name of its database.",
    ),
    built_in(
        "dbms.showCurrentUser",
        {},
        {"username": _TEXT, "roles": Kind.LIST, "flags": Kind.LIST},
        _current_user,
        "Returns the name and the role of the client's API key.",
    ),
    Procedure(
        "dbms.checkConfigValue",
        {"setting": _TEXT, "value": _TEXT},
        {"valid": Kind.BOOLEAN, "message": _TEXT},
        _check_setting,
        "Tests whether this server would accept a value for a setting.",
        admin=True,
    ),
)

_DATABASE_BRIEF: Final = {
    **dict.fromkeys(("name", "type"), _TEXT),
    "aliases": Kind.LIST,
    **dict.fromkeys(("access", "address", "role"), _TEXT),
    "writer": Kind.BOOLEAN,
    **dict.fromkeys(("requestedStatus", "currentStatus", "statusMessage"), _TEXT),
    **dict.fromkeys(("default", "home"), Kind.BOOLEAN),
    "constituents": Kind.LIST,
}
_DATABASE: Final = {
    **_DATABASE_BRIEF,
    **dict.fromkeys(("databaseID", "serverID", "store"), _TEXT),
    **dict.fromkeys(("currentPrimariesCount", "currentSecondariesCount"), Kind.INTEGER),
    **dict.fromkeys(("requestedPrimariesCount", "requestedSecondariesCount"), Kind.INTEGER),
    **dict.fromkeys(("creationTime", "lastStartTime", "lastStopTime"), Kind.DATETIME),
    **dict.fromkeys(("lastCommittedTxn", "replicationLag"), Kind.INTEGER),
    "options": Kind.MAP,
}
_DEFAULT_DATABASE: Final = {
    name: kind for name, kind in _DATABASE.items() if name not in ("default", "home")
}

SHOWN: Final = {
    "databases": Procedure(
        "SHOW DATABASES",
        {"name": _TEXT},
        _DATABASE,
        partial(_databases, _DATABASE),
        optional=1,
        brief=[*_DATABASE_BRIEF],
    ),
    "default database": Procedure(
        "SHOW DEFAULT DATABASE",
        {},
        _DEFAULT_DATABASE,
        partial(_databases, _DEFAULT_DATABASE),
        brief=[name for name in _DATABASE_BRIEF if name in _DEFAULT_DATABASE],
    ),
    "user": built_in(
        "SHOW CURRENT USER",
        {},
        {
            "user": _TEXT,
            "roles": Kind.LIST,
            **dict.fromkeys(("passwordChangeRequired", "suspended"), Kind.BOOLEAN),
            "home": _TEXT,
        },
        _shown_user,
        "",
    ),
}
