"""Procedures that describe the database: its labels, types, keys, version and servers."""

from functools import partial
from typing import Final

from cluster_core.common.release import VERSION
from cluster_core.common.reports.deployment import COMPATIBLE_EDITION, COMPATIBLE_VERSION
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.cypher.procedures.census import census_of
from cluster_core.cypher.procedures.signatures import Invocation, Procedure, Records, built_in
from cluster_core.cypher.store import Of, Store
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]


async def _names(of: Of, call: Invocation) -> Records:
    async with census_of(call) as census:
        in_use = await census.counts(of)
    return [[name] for name in sorted({*in_use, *await call.store.indexed_names(of)})]


async def _property_keys(call: Invocation) -> Records:
    async with census_of(call) as census:
        return [[key] for key in sorted(await census.property_keys())]


async def _components(store: Store) -> Records:
    return [["Neo4j Kernel", [COMPATIBLE_VERSION], COMPATIBLE_EDITION]]


async def _version(store: Store) -> Records:
    return [[VERSION]]


async def _routing_table(store: Store, context: Datum, database: str | None) -> Records:
    if (find := store.client().routing_table) is None:
        raise ProcedureCallFailed("a routing table is available only over Bolt")
    table = await find(context or {}, database)
    return [[table["ttl"], table["servers"]]]


async def _create_name(_store: Store, _name: Datum) -> Records:
    return []


async def _ping(store: Store) -> Records:
    return [[True]]


async def _info(store: Store) -> Records:
    deployment = store.deployment()
    return [[deployment.database_id, deployment.database, deployment.created_at]]


_TEXT: Final = Kind.STRING

TABLE: Final = (
    built_in(
        "db.labels",
        {},
        {"label": _TEXT},
        partial(_names, "nodes"),
        "Lists the labels that are in use, or have an index or constraint.",
    ),
    built_in(
        "db.relationshipTypes",
        {},
        {"relationshipType": _TEXT},
        partial(_names, "edges"),
        "Lists the relationship types that are in use, or have an index or constraint.",
    ),
    built_in(
        "db.propertyKeys",
        {},
        {"propertyKey": _TEXT},
        _property_keys,
        "Lists the property keys that are in use. It reads all elements.",
    ),
    *(
        Procedure(
            f"db.create{noun}",
            {f"new{noun}": _TEXT},
            {},
            _create_name,
            "Does nothing, because a name needs no declaration.",
            writes=True,
            privilege=action,
        )
        for noun, action in (
            ("Label", "create_label"),
            ("RelationshipType", "create_reltype"),
            ("Property", "create_propertykey"),
        )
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
