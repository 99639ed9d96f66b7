"""``SHOW INDEXES``, ``SHOW CONSTRAINTS`` and the procedures for indexes."""

from __future__ import annotations

import asyncio
from typing import Final

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.store import Index, Store
from cluster_core.cypher.values import Kind

__all__ = ["SHOWN", "TABLE", "name_of"]

_AWAIT_POLL_S: Final = 0.05


def name_of(index: Index) -> str:
    """Return the index's name. An unnamed index is named after its label and properties."""
    kind = "unique" if index.unique else "index"
    return index.name or "_".join((kind, index.label, *sorted(index.properties)))


async def _await_indexes(store: Store, _seconds: int | None = None) -> Records:
    """Fails for a unique index with duplicates, which does not become ready by waiting."""
    while True:
        indexes = await store.indexes()
        for index in indexes:
            if index.state == "conflicted":
                message = f"the index {name_of(index)} is not ready: nodes have duplicate values"
                raise CypherError("ConstraintVerificationFailed", "NotUnique", message)
        if not any(index.state == "building" for index in indexes):
            return []
        await asyncio.sleep(_AWAIT_POLL_S)


async def _indexes(store: Store) -> Records:
    states = {"ready": "ONLINE", "building": "POPULATING"}
    return [
        [
            name_of(index),
            states.get(index.state, index.state.upper()),
            "RANGE",
            "RELATIONSHIP" if index.for_relationships else "NODE",
            [index.label],
            list(index.properties),
            name_of(index) if index.unique else None,
            index.population_percent,
        ]
        for index in sorted(await store.indexes(), key=name_of)
    ]


async def _constraints(store: Store) -> Records:
    return [
        [name_of(index), "UNIQUENESS", "NODE", [index.label], list(index.properties)]
        for index in sorted(await store.indexes(), key=name_of)
        if index.unique
    ]


_TEXT: Final = Kind.STRING
_ON: Final = {
    "type": _TEXT,
    "entityType": _TEXT,
    "labelsOrTypes": Kind.LIST,
    "properties": Kind.LIST,
}

TABLE: Final = (
    Procedure(
        "db.awaitIndexes",
        {"timeOutSeconds": Kind.INTEGER},
        {},
        _await_indexes,
        "Waits until all indexes are built, up to the statement's timeout.",
        optional=1,
    ),
)

SHOWN: Final = {
    name: Procedure(f"SHOW {name.upper()}", {}, gives, body)
    for name, gives, body in (
        (
            "indexes",
            {
                "name": _TEXT,
                "state": _TEXT,
                **_ON,
                "owningConstraint": _TEXT,
                "populationPercent": Kind.FLOAT,
            },
            _indexes,
        ),
        ("constraints", {"name": _TEXT, **_ON}, _constraints),
    )
}
