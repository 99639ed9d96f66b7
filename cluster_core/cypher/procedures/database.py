"""Procedures that describe the database: its labels, types, keys, version and settings."""

from __future__ import annotations

from contextlib import aclosing
from typing import Final

from cluster_core.common.deployment import COMPATIBLE_VERSION
from cluster_core.cypher.procedures.arguments import present
from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.store import Of, Search, Store
from cluster_core.cypher.values import Kind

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
    return [["Neo4j Kernel", [COMPATIBLE_VERSION], "community"], ["Cypher", ["5"], ""]]


async def _ping(store: Store) -> Records:
    return [[True]]


async def _info(store: Store) -> Records:
    deployment = store.deployment()
    return [[deployment.database_id, deployment.database, deployment.created_at]]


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
    Procedure("db.ping", {}, {"success": Kind.BOOLEAN}, _ping, "Returns true.", privilege=None),
    Procedure(
        "dbms.components",
        {},
        {"name": _TEXT, "versions": Kind.LIST, "edition": _TEXT},
        _components,
        "Returns the Neo4j version whose Cypher dialect is supported.",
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
        "dbms.checkConfigValue",
        {"setting": _TEXT, "value": _TEXT},
        {"valid": Kind.BOOLEAN, "message": _TEXT},
        _check_setting,
        "Tests whether this server would accept a value for a setting.",
        privilege=None,
        admin=True,
    ),
)
