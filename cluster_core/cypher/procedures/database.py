"""Procedures that describe the database: its labels, types, keys and version."""

from __future__ import annotations

from contextlib import aclosing
from typing import Final

from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.store import Of, Search, Store
from cluster_core.cypher.values import Kind

__all__ = ["COMPATIBLE_VERSION", "TABLE"]

COMPATIBLE_VERSION: Final = "5.26.0"
"""The Neo4j version in ``dbms.components()``, from which libraries choose their dialect."""
_KEYS_SAMPLED: Final = 200
_LABELS_SAMPLED: Final = 200


async def _labels(store: Store) -> Records:
    return [[label] for label in sorted(await store.count_by_label("nodes"))]


async def _types(store: Store) -> Records:
    return [[name] for name in sorted(await store.count_by_label("edges"))]


async def _property_keys(store: Store) -> Records:
    keys: set[str] = set()
    kinds: tuple[Of, ...] = ("nodes", "edges")
    for of in kinds:
        labels = sorted(await store.count_by_label(of))[:_LABELS_SAMPLED]
        for search in (Search(of), *(Search(of, (label,)) for label in labels)):
            async with aclosing(store.scan(search, first=_KEYS_SAMPLED)) as pages:
                for element in await anext(pages, None) or ():
                    keys.update(element.current_properties())
    return [[key] for key in sorted(keys)]


async def _components(store: Store) -> Records:
    return [["Neo4j Kernel", [COMPATIBLE_VERSION], "community"], ["Cypher", ["5"], ""]]


async def _ping(store: Store) -> Records:
    return [[True]]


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
)
