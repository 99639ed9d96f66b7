"""Procedures that describe the database: its labels, types, keys, version and servers."""

from __future__ import annotations

from contextlib import aclosing
from typing import Final

from cluster_core.common.deployment import COMPATIBLE_VERSION
from cluster_core.common.release import VERSION
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.store import Of, Search, Store
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE", "property_keys"]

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
    (row,) = await store.listing("edition", ())
    return [["Neo4j Kernel", [COMPATIBLE_VERSION], row["edition"]]]


async def _version(store: Store) -> Records:
    return [[VERSION]]


async def _routing_table(store: Store, context: Datum, database: str | None) -> Records:
    if (find := store.client().routing_table) is None:
        raise ProcedureCallFailed("a routing table is available only over Bolt")
    table = await find(context or {}, database)
    return [[table["ttl"], table["servers"]]]


async def _ping(store: Store) -> Records:
    return [[True]]


async def _info(store: Store) -> Records:
    deployment = store.deployment()
    return [[deployment.database_id, deployment.database, deployment.created_at]]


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
    Procedure("db.ping", {}, {"success": Kind.BOOLEAN}, _ping, "Returns true.", privilege=None),
    Procedure(
        "dbms.components",
        {},
        {"name": _TEXT, "versions": Kind.LIST, "edition": _TEXT},
        _components,
        "Returns the Neo4j version and edition that programs should assume.",
        privilege=None,
    ),
    Procedure(
        "db.info",
        {},
        dict.fromkeys(("id", "name", "creationDate"), _TEXT),
        _info,
        "Returns the id, the name and the creation time of the database.",
        privilege="access",
    ),
    Procedure(
        "kotoba.version",
        {},
        {"version": _TEXT},
        _version,
        "Returns the release of the server that answers.",
        privilege=None,
    ),
    *(
        Procedure(
            name,
            {"context": Kind.MAP, "database": _TEXT},
            {"ttl": Kind.INTEGER, "servers": Kind.LIST},
            _routing_table,
            "Returns the Bolt addresses of the servers, by their role for a database.",
            optional=1,
            defaults=[None],
            privilege=None,
        )
        for name in ("dbms.routing.getRoutingTable", "dbms.cluster.routing.getRoutingTable")
    ),
)
