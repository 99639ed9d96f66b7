"""Procedure registry for ``CALL``, the built-in procedures, and the ``SHOW`` commands.

An application that embeds a server can add procedures with :func:`register`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import AGGREGATES, FUNCTIONS
from cluster_core.cypher.store import Index, Of, Search, Store
from cluster_core.cypher.values import Datum, Kind

__all__ = ["PROCEDURES", "SHOWN", "Procedure", "Records", "name_of", "register", "unregister"]

Records = Iterable[Sequence[Datum]]

_KEYS_SAMPLED: Final = 200
_LABELS_SAMPLED: Final = 200
_AWAIT_POLL_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class Procedure:
    """A procedure for ``CALL``, with its named arguments (``takes``) and outputs (``gives``)."""

    name: str
    takes: Mapping[str, Kind]
    gives: Mapping[str, Kind]
    body: Callable[..., Awaitable[Records]]
    """Takes the store and the arguments, and returns records with a value for each of ``gives``.

    It runs on the event loop, and runs again when its statement is retried.
    """
    description: str = ""
    writes: bool = False
    optional: int = 0
    """The number of trailing arguments that may be omitted."""

    @property
    def accepted(self) -> list[Kind]:
        """The accepted argument types. An integer is accepted for a float."""
        return [kind | Kind.INTEGER if kind & Kind.FLOAT else kind for kind in self.takes.values()]

    @property
    def signature(self) -> str:
        def fields(kinds: Mapping[str, Kind]) -> str:
            return ", ".join(f"{name} :: {kind.name}" for name, kind in kinds.items())

        return f"{self.name}({fields(self.takes)}) :: ({fields(self.gives)})"


PROCEDURES: Final[dict[str, Procedure]] = {}


def register(procedure: Procedure) -> None:
    """Register a procedure for all servers in this process, replacing one of the same name."""
    PROCEDURES[procedure.name] = procedure


def unregister(name: str) -> None:
    del PROCEDURES[name]


def name_of(index: Index) -> str:
    """Return the index's name. An unnamed index is named after its label and properties."""
    kind = "unique" if index.unique else "index"
    return index.name or "_".join((kind, index.label, *sorted(index.properties)))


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


async def _procedures(store: Store) -> Records:
    return [
        [name, it.description, "WRITE" if it.writes else "READ", it.signature]
        for name, it in sorted(PROCEDURES.items())
    ]


async def _functions(store: Store) -> Records:
    return [[it.name, name in AGGREGATES] for name, it in sorted((FUNCTIONS | AGGREGATES).items())]


COMPATIBLE_VERSION: Final = "5.26.0"
"""The Neo4j version in ``dbms.components()``, from which libraries choose their dialect."""

_TEXT: Final = Kind.STRING
_ON: Final = {
    "type": _TEXT,
    "entityType": _TEXT,
    "labelsOrTypes": Kind.LIST,
    "properties": Kind.LIST,
}

for _built_in in (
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
        "db.awaitIndexes",
        {"timeOutSeconds": Kind.INTEGER},
        {},
        _await_indexes,
        "Waits until all indexes are built, up to the statement's timeout.",
        optional=1,
    ),
    Procedure(
        "dbms.components",
        {},
        {"name": _TEXT, "versions": Kind.LIST, "edition": _TEXT},
        _components,
        "Returns the Neo4j version whose Cypher dialect is supported.",
    ),
):
    register(_built_in)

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
        (
            "procedures",
            dict.fromkeys(("name", "description", "mode", "signature"), _TEXT),
            _procedures,
        ),
        ("functions", {"name": _TEXT, "aggregating": Kind.BOOLEAN}, _functions),
    )
}
