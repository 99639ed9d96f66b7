"""``SHOW INDEXES``, ``SHOW CONSTRAINTS`` and the procedures for indexes."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from json import dumps
from operator import attrgetter
from typing import Final

from cluster_core.common.cypher_names import backticked
from cluster_core.cypher.errors import CypherError, ProcedureCallFailed, argument_error
from cluster_core.cypher.procedures.signatures import Invocation, Procedure, Records
from cluster_core.cypher.schema.expiry import instant
from cluster_core.cypher.store import Index, Schema
from cluster_core.cypher.values import Datum, Kind
from cluster_core.graph.indexes.kinds import kind_named
from cluster_core.graph.model.temporal.types import DateTime

__all__ = [
    "SHOWN",
    "TABLE",
    "constraint_type",
    "create_statement",
    "name_of",
]

_AWAIT_POLL_S: Final = 0.05
_STATES: Final = {"ready": "ONLINE", "building": "POPULATING"}


def name_of(index: Index) -> str:
    """Return the index's name. An unnamed index is named after its label and properties."""
    return index.name or index.default_name


def _entity(index: Index) -> str:
    return "RELATIONSHIP" if index.for_relationships else "NODE"


def _index_kind(index: Index) -> str:
    """Return the kind of the index, or of the one that a constraint owns, or none."""
    return "range" if index.unique else "" if index.is_constraint else index.kind


def _constraint_kind(index: Index) -> str:
    return index.kind if index.is_constraint else ""


def constraint_type(index: Index) -> str:
    """Return the type that ``SHOW CONSTRAINTS`` reports."""
    name = f"{_entity(index)}_{kind_named(index.kind).constraint_type}"
    return "UNIQUENESS" if name == "NODE_UNIQUENESS" else name


def _options(index: Index) -> Datum:
    if index.search is not None:
        return {"indexConfig": dict(index.search.config), "indexProvider": index.search.provider}
    providers = kind_named(index.kind).providers
    return {"indexConfig": {}, "indexProvider": providers[0]} if providers else None


def _failure(index: Index) -> str:
    is_conflicted = index.state == "conflicted"
    return f"{_entity(index).lower()}s have duplicate values" if is_conflicted else index.failure


def _literal(setting: object) -> str:
    """Format a normalized setting. Its strings are known names, which need no escapes."""
    return f"'{setting}'" if isinstance(setting, str) else dumps(setting)


def create_statement(index: Index, *, if_not_exists: bool = False) -> str:
    """Return the command that declares an index or constraint."""
    kind = kind_named(index.kind)
    variable = "r" if index.for_relationships else "n"
    element = f"{variable}:{'|'.join(map(backticked, index.labels))}" if index.labels else variable
    pattern = f"()-[{element}]-()" if index.for_relationships else f"({element})"
    head = f"{backticked(index.name)}{' IF NOT EXISTS' * if_not_exists} FOR {pattern}"
    names = [f"{variable}.{backticked(it)}" for it in index.properties]
    properties = f"({', '.join(names)})"
    if index.kind == "lookup":
        properties = "EACH type(r)" if index.for_relationships else "EACH labels(n)"
    if kind.has_each:
        properties = f"EACH [{', '.join(names)}]"
    if kind.has_filters and names[1:]:
        properties = f"({names[0]}) WITH [{', '.join(names[1:])}]"
    if (search := index.search) is not None:
        config = ",".join(f"{backticked(name)}: {_literal(value)}" for name, value in search.config)
        is_default = search.provider == kind.providers[0]
        provider = "" if is_default else f", indexProvider: '{search.provider}'"
        properties += f" OPTIONS {{indexConfig: {{{config}}}{provider}}}"
    if not index.is_constraint:
        return f"CREATE {index.kind.upper()} INDEX {head} ON {properties}"
    requirement = kind.requirement.format(entity=_entity(index), type=index.property_type)
    return f"CREATE CONSTRAINT {head} REQUIRE {properties} IS {requirement}"


def _instant(epoch_ms: int | None) -> DateTime | None:
    return None if epoch_ms is None else instant(epoch_ms)


_Columns = dict[str, tuple[Kind, Callable[[Index], Datum]]]

_NAMED: Final[_Columns] = {
    "id": (Kind.INTEGER, attrgetter("id")),
    "name": (Kind.STRING, attrgetter("name")),
}
_SCHEMA: Final[_Columns] = {
    "entityType": (Kind.STRING, _entity),
    "labelsOrTypes": (Kind.LIST, lambda it: list(it.labels) or None),
    "properties": (Kind.LIST, lambda it: list(it.properties) or None),
}
_INDEX_COLUMNS: Final[_Columns] = {
    **_NAMED,
    "state": (Kind.STRING, lambda it: _STATES.get(it.state, it.state.upper())),
    "populationPercent": (Kind.FLOAT, attrgetter("population_percent")),
    "type": (Kind.STRING, lambda it: _index_kind(it).upper()),
    **_SCHEMA,
    "indexProvider": (Kind.STRING, lambda it: _options(it)["indexProvider"]),
    "owningConstraint": (Kind.STRING, lambda it: it.name if it.unique else None),
    "lastRead": (Kind.DATETIME, lambda it: _instant(it.usage and it.usage.last_read_ms)),
    "readCount": (Kind.INTEGER, lambda it: it.usage and it.usage.reads),
    "trackedSince": (Kind.DATETIME, lambda it: _instant(it.usage and it.usage.since_ms)),
    "options": (Kind.MAP, _options),
    "failureMessage": (Kind.STRING, _failure),
    "createStatement": (Kind.STRING, create_statement),
}
_CONSTRAINT_COLUMNS: Final[_Columns] = {
    **_NAMED,
    "type": (Kind.STRING, constraint_type),
    **_SCHEMA,
    "ownedIndex": (Kind.STRING, lambda it: it.name if it.unique else None),
    "propertyType": (Kind.STRING, lambda it: it.property_type or None),
    "options": (Kind.MAP, _options),
    "createStatement": (Kind.STRING, create_statement),
}


async def _listing(
    columns: _Columns, kind_of: Callable[[Index], str], call: Invocation, kind: str, entity: str
) -> Records:
    """List what has a kind. The filters ``kind`` and ``entity`` are empty for all."""
    indexes = await call.store.indexes()
    if not call.yielded.isdisjoint(("lastRead", "readCount", "trackedSince")):
        # Any scan of a label reads the entries of a lookup index, and none is counted.
        counted = await call.store.with_reads([index for index in indexes if index.labels])
        indexes = [*counted, *(index for index in indexes if not index.labels)]
    return (
        [value_of(index) for _, value_of in columns.values()]
        for index in sorted(indexes, key=attrgetter("name"))
        if kind_of(index) and kind in ("", kind_of(index)) and entity in ("", _entity(index))
    )


def _show(subject: str, columns: _Columns, kind_of: Callable[[Index], str], end: str) -> Procedure:
    """Declare a ``SHOW`` command whose default columns are those before ``end``."""
    names = list(columns)
    return Procedure(
        f"SHOW {subject}",
        {"kind": Kind.STRING, "entityType": Kind.STRING},
        {name: kind for name, (kind, _) in columns.items()},
        partial(_listing, columns, kind_of),
        takes_invocation=True,
        privilege="show_index" if subject == "INDEXES" else "show_constraint",
        brief=names[: names.index(end)],
    )


def _is_built(indexes: Sequence[Index]) -> bool:
    """Fails for an index that does not become ready by waiting, such as one with duplicates."""
    for index in indexes:
        if index.failure:
            raise ProcedureCallFailed(index.failure)
        if failure := _failure(index):
            message = f"the index {index.name} is not ready: {failure}"
            raise CypherError("ConstraintVerificationFailed", "NotUnique", message)
    return not any(index.state == "building" for index in indexes)


async def _named(store: Schema, name: str) -> Index:
    for index in await store.indexes():
        if index.name == name and _index_kind(index):
            return index
    message = f"No such index `{name!s:.256}`. SHOW INDEXES lists them."
    raise argument_error(message).coded("Schema.IndexNotFound")


async def _await_indexes(store: Schema, _seconds: int | None = 300) -> Records:
    while not _is_built(indexes := store.await_at_commit(await store.indexes())):
        store.expedite_builds(indexes)
        await asyncio.sleep(_AWAIT_POLL_S)
    return []


async def _await_index(store: Schema, name: str, _seconds: int | None = 300) -> Records:
    while not _is_built(indexes := store.await_at_commit([await _named(store, name)])):
        store.expedite_builds(indexes)
        await asyncio.sleep(_AWAIT_POLL_S)
    return []


async def _resample_index(store: Schema, name: str) -> Records:
    store.discard_statistics((await _named(store, name)).label or None)
    return []


async def _resample_all(store: Schema) -> Records:
    store.discard_statistics(None)
    return []


TABLE: Final = (
    Procedure(
        "db.awaitIndexes",
        {"timeOutSeconds": Kind.INTEGER},
        {},
        _await_indexes,
        "Waits until all indexes are built. Only the statement's timeout ends the wait.",
        optional=1,
    ),
    Procedure(
        "db.awaitIndex",
        {"indexName": Kind.STRING, "timeOutSeconds": Kind.INTEGER},
        {},
        _await_index,
        "Waits until an index is built. Only the statement's timeout ends the wait.",
        optional=1,
    ),
    Procedure(
        "db.resampleIndex",
        {"indexName": Kind.STRING},
        {},
        _resample_index,
        "Makes this server renew the planner's statistics for the label of an index.",
    ),
    Procedure(
        "db.resampleOutdatedIndexes",
        {},
        {},
        _resample_all,
        "Makes this server renew all of the planner's statistics.",
    ),
)

SHOWN: Final = {
    "indexes": _show("INDEXES", _INDEX_COLUMNS, _index_kind, "trackedSince"),
    "constraints": _show("CONSTRAINTS", _CONSTRAINT_COLUMNS, _constraint_kind, "options"),
}
