"""Access to the graph catalog: finds a caller's graphs, and publishes their arrays as parts.

The server may run a statement again, after a conflict or on a newer snapshot. Each change is
therefore recorded, and a later attempt replaces its own graph or property instead of failing.

A later attempt repeats the result of a drop, which cannot be undone. An explicit transaction that
has used the catalog is not replayed: after a conflict its client gets a transient error. The server
first removes the graphs, properties and types that it has added, unless their graph has changed in
another way since.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import prod
from typing import Final, NamedTuple, cast

import msgspec
import numpy as np

from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.common.named_graphs import GraphEntry, Part
from cluster_core.cypher.errors import ProcedureCallFailed, argument_error
from cluster_core.cypher.procedures.gds.graph import (
    Graph,
    Label,
    Relationships,
    degree_distribution,
)
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Datum

__all__ = [
    "Column",
    "Opened",
    "Schema",
    "add_label",
    "add_property",
    "add_type",
    "create",
    "degrees_with",
    "drop",
    "exists",
    "last_opened",
    "open_graph",
    "relationship_count",
    "require",
    "require_new",
    "schema_of",
    "update",
    "visible",
]

_NAME_CHARACTERS_MAX: Final = 256


class Column(NamedTuple):
    """A reference to an array."""

    part: bytes
    dtype: str
    shape: tuple[int, ...]


Schema = Graph[Column]


@dataclass(frozen=True)
class Opened:
    entry: GraphEntry
    graph: Graph[Array]
    parts: Mapping[bytes, Part]
    """Keeps the arrays counted, should the graph be dropped during the call."""


def schema_of(entry: GraphEntry) -> Schema:
    return msgspec.msgpack.decode(entry.schema, type=Schema)


def relationship_count(edges: Relationships[Column] | Relationships[Array]) -> int:
    """As in GDS, an undirected relationship counts twice."""
    return int(edges.sources.shape[0]) * (1 + edges.is_undirected)


# Lookup.


def _owner(call: Invocation) -> str:
    return call.store.client().principal.idempotency_scope


async def visible(call: Invocation, username: str | None = None) -> list[GraphEntry]:
    """Return the caller's graphs, or for an admin all, or those of ``username``."""
    entries = await call.store.graph_catalog().entries()
    if not call.store.client().is_admin:
        entries = [entry for entry in entries if entry.owner == _owner(call)]
    return [entry for entry in entries if not username or entry.username == username]


async def _find(call: Invocation, name: str, username: str | None) -> GraphEntry | None:
    """Return the caller's graph of this name. An admin may also name that of another owner.

    A dropped user's graph may have the ``username`` of a later user's. The later one is returned.
    """
    named = [entry for entry in await visible(call, username) if entry.name == name]
    named = [entry for entry in named if entry.owner == _owner(call)] or named
    if len(named) > 1 and not username:
        raise ProcedureCallFailed(f"several users have a graph `{name}`: give a `username`")
    return named[-1] if named else None


def _checked(name: Datum) -> str:
    if type(name) is not str or not name.strip() or len(name) > _NAME_CHARACTERS_MAX:
        raise argument_error(f"`graphName` must have 1 to {_NAME_CHARACTERS_MAX} characters")
    return name


def _not_found(call: Invocation, name: str) -> ProcedureCallFailed:
    """Programs test for the words "does not exist", as for "already exists"."""
    database = call.functions.database
    return ProcedureCallFailed(f"Graph with name `{name}` does not exist on database `{database}`")


async def exists(call: Invocation, name: Datum) -> bool:
    """Return True if the caller has such a graph, and so cannot project another of this name."""
    key = _checked(name), _owner(call)
    return any((entry.name, entry.owner) == key for entry in await visible(call))


async def require(call: Invocation, name: Datum, username: str | None = None) -> GraphEntry:
    if (entry := await _find(call, _checked(name), username)) is None:
        raise _not_found(call, name)
    return entry


def last_opened(store: Store) -> tuple[str, Graph[Array]] | None:
    """Return the name and the arrays of the graph that the statement has opened last."""
    return store.graph_catalog().cache.get("graph")


async def open_graph(call: Invocation, name: Datum, username: str | None = None) -> Opened:
    entry = await require(call, name, username)
    parts = await call.store.graph_catalog().read(entry)

    def array(column: Column) -> Array:
        data = memoryview(parts[column.part].data).toreadonly()
        return np.frombuffer(data, column.dtype).reshape(column.shape)

    graph = schema_of(entry).converted(array)
    call.store.graph_catalog().cache["graph"] = name, graph
    return Opened(entry, graph, parts)


# Changes.


async def _published(call: Invocation, arrays: Sequence[Array]) -> tuple[list[Column], list[Part]]:
    parts = await call.store.graph_catalog().allocate([array.nbytes for array in arrays])
    columns = []
    for array, part in zip(arrays, parts, strict=True):
        target = np.frombuffer(part.data, array.dtype).reshape(array.shape)
        await compute(array.size, partial(np.copyto, target, array))
        columns.append(Column(part.id, array.dtype.str, array.shape))
    return columns, parts


def _with_schema(entry: GraphEntry, schema: Schema) -> GraphEntry:
    sizes: dict[bytes, int] = {}
    schema.converted(
        lambda column: sizes.setdefault(
            column.part, np.dtype(column.dtype).itemsize * prod(column.shape)
        )
    )
    return msgspec.structs.replace(entry, parts=sizes, schema=msgspec.msgpack.encode(schema))


def _others(call: Invocation, entries: list[GraphEntry], name: str) -> list[GraphEntry]:
    """Return ``entries`` without an earlier attempt's graph. Raises if the name is taken."""
    earlier = call.store.graph_catalog().earlier(("create", name))
    others = [entry for entry in entries if entry.id != earlier]
    if any((entry.name, entry.owner) == (name, _owner(call)) for entry in others):
        raise ProcedureCallFailed(f"A graph with name '{name}' already exists.")
    return others


async def require_new(call: Invocation, name: Datum) -> None:
    """Refuse a name before the work of a projection."""
    _others(call, await visible(call), _checked(name))


async def create(call: Invocation, name: str, graph: Graph[Array]) -> dict[str, Datum]:
    """Add a graph, and return the columns that all forms of projection yield."""
    catalog, arrays = call.store.graph_catalog(), list[Array]()
    nodes, edges = len(graph.ids), sum(map(relationship_count, graph.types.values()))
    degrees = await degrees_with(graph, graph.types)
    now_ms = call.functions.now_ms
    graph = replace(graph, degrees=degrees, created_ms=now_ms, modified_ms=now_ms)
    graph.converted(arrays.append)
    columns, parts = await _published(call, arrays)
    unused = iter(columns)
    client = call.store.client()
    username = client.username if client.principal.token is None else client.principal.id
    blank = GraphEntry(parts[0].id, name, _owner(call), username, {}, b"")
    entry = _with_schema(blank, graph.converted(lambda _: next(unused)))
    await catalog.change(lambda entries: [*_others(call, entries, name), entry], parts)
    catalog.record(("create", name), entry.id)
    return {"graphName": name, "nodeCount": nodes, "relationshipCount": edges}


async def drop(
    call: Invocation, names: Sequence[Datum], username: str | None, *, must_exist: bool
) -> list[GraphEntry]:
    catalog, dropped = call.store.graph_catalog(), list[GraphEntry]()
    for name in dict.fromkeys(map(_checked, names)):
        if entry := await _find(call, name, username) or catalog.earlier(("drop", name)):
            dropped.append(cast("GraphEntry", entry))
        elif must_exist:
            raise _not_found(call, name)
    if ids := {entry.id for entry in dropped}:
        await catalog.change(lambda entries: [entry for entry in entries if entry.id not in ids])
    for entry in dropped:
        catalog.record(("drop", entry.name), entry)
    return dropped


async def update(
    call: Invocation, opened: Opened, edit: Callable[[Schema], Schema], parts: Sequence[Part] = ()
) -> None:
    """Apply ``edit`` to the latest schema, so that concurrent changes all take effect."""

    def edited(entries: list[GraphEntry]) -> list[GraphEntry]:
        current = next((entry for entry in entries if entry.id == opened.entry.id), None)
        if current is None:
            raise _not_found(call, opened.entry.name)
        schema = replace(edit(schema_of(current)), modified_ms=call.functions.now_ms)
        return [_with_schema(entry, schema) if entry is current else entry for entry in entries]

    await call.store.graph_catalog().change(edited, parts)


async def add_property(
    call: Invocation, opened: Opened, name: str, values: Array, labels: Sequence[str]
) -> None:
    catalog, change = call.store.graph_catalog(), ("property", opened.entry.id, name)
    (column,), parts = await _published(call, [values])

    def edit(schema: Schema) -> Schema:
        if name in schema.properties and not catalog.earlier(change):
            raise ProcedureCallFailed(f"Node property `{name}` already exists in the graph.")
        return schema.without_properties([name]).with_property(name, column, labels)

    await update(call, opened, edit, parts)
    catalog.record(change)


async def add_label(call: Invocation, opened: Opened, name: str, members: Array) -> None:
    """The label has all node properties of the graph."""
    catalog, change = call.store.graph_catalog(), ("label", opened.entry.id, name)
    (column,), parts = await _published(call, [members])

    def edit(schema: Schema) -> Schema:
        if name in schema.labels and not catalog.earlier(change):
            raise ProcedureCallFailed(f"Node label `{name}` already exists in the graph.")
        return replace(schema, labels=schema.labels | {name: Label(column, (*schema.properties,))})

    await update(call, opened, edit, parts)
    catalog.record(change)


async def add_type(
    call: Invocation, opened: Opened, name: str, edges: Relationships[Array]
) -> None:
    catalog, change = call.store.graph_catalog(), ("type", opened.entry.id, name)
    arrays = [edges.sources, edges.targets, *edges.properties.values()]
    (sources, targets, *columns), parts = await _published(call, arrays)
    properties = dict(zip(edges.properties, columns, strict=True))
    added = Relationships(sources, targets, properties, edges.is_undirected)
    degrees = await degrees_with(opened.graph, opened.graph.types | {name: edges})

    def edit(schema: Schema) -> Schema:
        if name in schema.types and not catalog.earlier(change):
            raise ProcedureCallFailed(f"Relationship type `{name}` already exists in the graph.")
        return replace(schema, types=schema.types | {name: added}, degrees=degrees)

    await update(call, opened, edit, parts)
    catalog.record(change)


async def degrees_with(
    graph: Graph[Array], types: Mapping[str, Relationships[Array]]
) -> dict[str, Datum]:
    """Return the degree distribution that ``graph`` has with these ``types``."""
    size = len(graph.ids) + sum(map(relationship_count, types.values()))
    return await compute(size, lambda: degree_distribution(len(graph.ids), types.values()))
