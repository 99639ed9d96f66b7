"""The procedures on whole graphs: ``gds.graph.project``, ``list``, ``exists`` and ``drop``."""

from collections.abc import Iterable
from typing import Final

import numpy as np

from cluster_core.common.named_graphs import GraphEntry
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.algo.options import Options
from cluster_core.cypher.procedures.algo.subgraph import Shape
from cluster_core.cypher.procedures.gds import catalog
from cluster_core.cypher.procedures.gds.calls import (
    ESTIMATE,
    JOB_OPTIONS,
    Stopwatch,
    estimate,
    one_row,
    size_text,
)
from cluster_core.cypher.procedures.gds.graph import shape_of
from cluster_core.cypher.procedures.gds.projection import (
    ANY_FORM,
    Projection,
    node_projection,
    project,
    relationship_projection,
    selected_names,
)
from cluster_core.cypher.procedures.signatures import Invocation, Records, built_in
from cluster_core.cypher.store import Of, Search
from cluster_core.cypher.values import Datum, Kind
from cluster_core.graph.model.temporal import zoned

__all__ = ["TABLE", "projected_size"]

_I, _S, _M = Kind.INTEGER, Kind.STRING, Kind.MAP
_PROPERTIES: Final = ("nodeProperties", "relationshipProperties")
_SIZES: Final = ("nodeCount", "relationshipCount")
_OPTIONS: Final = (*JOB_OPTIONS, "readConcurrency", "validateRelationships", *_PROPERTIES)
_COUNT_MAX: Final = 1 << 40


def _projections(options: Options, nodes: Datum, types: Datum) -> tuple[Projection, Projection]:
    of_nodes, of_types = (options.value(name, ANY_FORM, []) for name in _PROPERTIES)
    return node_projection(nodes, of_nodes), relationship_projection(types, of_types)


async def _project(
    call: Invocation, name: Datum, nodes: Datum, types: Datum, config: Datum
) -> dict[str, Datum]:
    watch, options = Stopwatch(call), Options(config, *_OPTIONS)
    nodes, types = _projections(options, nodes, types)
    is_strict = options.flag("validateRelationships")
    await catalog.require_new(call, name)
    graph = await project(call, nodes, types, is_strict=is_strict)
    graph.configuration.update(nodeProjection=nodes, relationshipProjection=types)
    row = await catalog.create(call, name, graph) | graph.configuration
    return row | {"projectMillis": watch.lap()}


# Estimates.


async def _count(call: Invocation, of: Of, name: str) -> int:
    return await call.store.count(Search(of, selected_names([name]) or ()))


async def _size(
    call: Invocation, options: Options, nodes: Projection, types: Projection
) -> tuple[int, int]:
    """Return upper bounds of the numbers of nodes and relationships, unless options give them."""
    node_count, edge_count = (options.count(name, None, 0) for name in _SIZES)
    if max(node_count or 0, edge_count or 0) > _COUNT_MAX:
        raise argument_error(f"an estimate takes counts of at most {_COUNT_MAX}")
    if node_count is not None or edge_count is not None:
        return node_count or 0, edge_count or 0
    return sum([await _count(call, "nodes", details["label"]) for details in nodes.values()]), sum(
        [
            await _count(call, "edges", details["type"])
            * (1 + (details["orientation"] == "UNDIRECTED"))
            for details in types.values()
        ]
    )


async def projected_size(
    call: Invocation, graph: Datum, username: str | None
) -> tuple[int, int, dict[str, Shape]]:
    """Return the size of a named graph, or of the projection that a map describes.

    Only a named graph knows the shapes of its node properties.
    """
    if type(graph) is not dict:
        schema = catalog.schema_of(await catalog.require(call, graph, username))
        edges = sum(map(catalog.relationship_count, schema.types.values()))
        shapes = {name: shape_of(it.shape, it.dtype) for name, it in schema.properties.items()}
        return schema.ids.shape[0], edges, shapes
    names = "nodeProjection", "relationshipProjection"
    options = Options(graph, *_OPTIONS, *_SIZES, *names)
    projections = _projections(options, *(options.value(name, ANY_FORM, "*") for name in names))
    return *await _size(call, options, *projections), {}


async def _estimate(
    call: Invocation, nodes: Datum, types: Datum, config: Datum
) -> dict[str, Datum]:
    """A node property is taken for one number."""
    options = Options(config, *_OPTIONS, *_SIZES)
    nodes, types = _projections(options, nodes, types)
    node_count, edge_count = await _size(call, options, nodes, types)
    names = {name for details in nodes.values() for name in details["properties"]}
    widest = max((len(details["properties"]) for details in types.values()), default=0)
    size = (16 + len(nodes) + 8 * len(names)) * node_count + 8 * (1 + widest) * edge_count
    return estimate(call, "graph", size, node_count, edge_count)


# Listing.


def _property_types(columns: Iterable[tuple[str, catalog.Column]]) -> dict[str, str]:
    return {
        name: "List of " * (len(column.shape) - 1)
        + ("Float" if np.dtype(column.dtype).kind == "f" else "Integer")
        for name, column in columns
    }


def _described(call: Invocation, entry: GraphEntry) -> list[Datum]:
    """Return the values for ``_INFO``."""
    graph, size = catalog.schema_of(entry), sum(entry.parts.values())
    nodes, edges = graph.ids.shape[0], sum(map(catalog.relationship_count, graph.types.values()))
    labels = {
        name: _property_types((key, graph.properties[key]) for key in label.properties)
        for name, label in graph.labels.items()
    }
    types = {
        name: _property_types(stored.properties.items()) for name, stored in graph.types.items()
    }
    oriented = {
        name: {
            "direction": "UNDIRECTED" if stored.is_undirected else "DIRECTED",
            "properties": types[name],
        }
        for name, stored in graph.types.items()
    }
    return [
        *(graph.degrees, entry.name, call.functions.database, "local", size_text(size), size),
        *(nodes, edges, graph.configuration, edges / max(nodes * (nodes - 1), 1)),
        *(zoned(time_ms * 10**6, 0) for time_ms in (graph.created_ms, graph.modified_ms)),
        *(
            {"nodes": labels, "relationships": by_type, "graphProperties": {}}
            for by_type in (types, oriented)
        ),
    ]


async def _list(call: Invocation, name: Datum) -> Records:
    entries = await catalog.visible(call)
    return [_described(call, entry) for entry in entries if name in (None, entry.name)]


async def _exists(call: Invocation, name: Datum) -> Records:
    return [[name, await catalog.exists(call, name)]]


async def _drop(
    call: Invocation, names: Datum, must_exist: Datum, database: Datum, username: Datum
) -> Records:
    if database and database.lower() != call.functions.database:
        raise argument_error("a graph can be dropped only in a session on its own database")
    names = names if type(names) is list else [names]
    dropped = await catalog.drop(call, names, username, must_exist=must_exist is not False)
    return [_described(call, entry)[1:] for entry in dropped]


_PROJECTIONS: Final = {"nodeProjection": ANY_FORM, "relationshipProjection": ANY_FORM}
_INFO: Final = {
    "degreeDistribution": _M,
    **dict.fromkeys(("graphName", "database", "databaseLocation", "memoryUsage"), _S),
    **dict.fromkeys(("sizeInBytes", *_SIZES), _I),
    "configuration": _M,
    "density": Kind.FLOAT,
    **dict.fromkeys(("creationTime", "modificationTime"), Kind.DATETIME),
    **dict.fromkeys(("schema", "schemaWithOrientation"), _M),
}

TABLE: Final = (
    one_row(
        "gds.graph.project",
        {"graphName": _S, **_PROJECTIONS, "configuration": _M},
        {
            **dict.fromkeys(_PROJECTIONS, _M),
            "graphName": _S,
            **dict.fromkeys((*_SIZES, "projectMillis"), _I),
        },
        _project,
        "Copies labels, types and properties into a named graph.",
        {},
        scans_graph=True,
    ),
    one_row(
        "gds.graph.project.estimate",
        {**_PROJECTIONS, "configuration": _M},
        ESTIMATE,
        _estimate,
        "Estimates the memory of a named graph.",
        {},
    ),
    built_in("gds.graph.list", {"graphName": _S}, _INFO, _list, "Lists the named graphs.", None),
    built_in(
        "gds.graph.exists",
        {"graphName": _S},
        {"graphName": _S, "exists": Kind.BOOLEAN},
        _exists,
        "Tests whether the caller has a graph of this name.",
    ),
    built_in(
        "gds.graph.drop",
        {"graphName": _S | Kind.LIST, "failIfMissing": Kind.BOOLEAN, "dbName": _S, "username": _S},
        dict([*_INFO.items()][1:]),
        _drop,
        "Drops named graphs, and frees their memory.",
        *(True, "", ""),
    ),
)
