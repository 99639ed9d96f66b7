"""The procedures on the properties, labels and relationships of a named graph."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import repeat
from typing import Final, cast

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures.algo.jobs import page_rows
from cluster_core.cypher.procedures.algo.options import Options
from cluster_core.cypher.procedures.arguments import present, strings
from cluster_core.cypher.procedures.gds import catalog, stored
from cluster_core.cypher.procedures.gds.calls import JOB_OPTIONS, TIMES, Stopwatch, one_row
from cluster_core.cypher.procedures.gds.graph import (
    ALL,
    Graph,
    is_missing,
    node_indexes,
    require_known,
    values_of,
)
from cluster_core.cypher.procedures.gds.node_filter import filtered_nodes
from cluster_core.cypher.procedures.gds.projection import AGGREGATIONS, aggregated, selected_names
from cluster_core.cypher.procedures.signatures import Invocation, Pages, built_in
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]


_I, _S, _L, _M = Kind.INTEGER, Kind.STRING, Kind.LIST, Kind.MAP
_PAGE: Final = 1_000


def _names(given: Datum, argument: str) -> list[str]:
    return [*dict.fromkeys([given] if type(given) is str else strings(given, argument))]


async def _open(
    call: Invocation, name: Datum, config: Datum, *names: str
) -> tuple[catalog.Opened, Options]:
    options = Options(config, *JOB_OPTIONS, *names)
    return await catalog.open_graph(call, name, options.value("username", _S)), options


# Node properties.


def _nodes_with(graph: Graph[Array], properties: Sequence[str], labels: Datum) -> Array:
    """Return the nodes of ``labels``. With ``*``, those are the labels that have the properties."""
    require_known(properties, graph.properties, "node property")
    chosen = selected_names(_names(labels, "nodeLabels"))
    require_known(chosen or (), graph.labels, "label")
    for name in chosen or ():
        require_known(properties, graph.labels[name].properties, f"`{name}` property")
    having = [
        name for name, label in graph.labels.items() if set(properties) <= set(label.properties)
    ]
    return node_indexes(graph, having if chosen is None else chosen)


async def _stream_nodes(
    call: Invocation, name: Datum, given: Datum, labels: Datum, config: Datum, *, is_named: bool
) -> Pages:
    opened, options = await _open(call, name, config, "listNodeLabels")
    graph, properties = opened.graph, _names(present(given, "nodeProperties"), "nodeProperties")
    indexes = _nodes_with(graph, properties, labels)
    listed = [label for label in graph.labels if label != ALL and options.flag("listNodeLabels")]
    columns = [graph.properties[key] for key in properties]
    size = max(page_rows(columns) // max(len(columns), len(listed), 1), 1)
    for begin in range(0, len(indexes), size):
        page = indexes[begin : begin + size]
        values = [values_of(column[page]) for column in columns]
        await call.spend(2 * _PAGE)
        records = []
        for row, (index, node) in enumerate(
            zip(page.tolist(), graph.ids[page].tolist(), strict=True)
        ):
            own = [label for label in listed if graph.labels[label].members[index]]
            for key, column in zip(properties, values, strict=True):
                records.append(
                    (node, key, column[row], own) if is_named else (node, column[row], own)
                )
        yield records


def _renaming(given: Datum) -> dict[str, str]:
    """Return the stored name of each property, from names and maps of names."""
    names: dict[str, str] = {}
    for item in given if type(given) is list else [given]:
        if type(item) is not str and type(item) is not dict:
            raise type_error("`nodeProperties` takes names, and maps from names to stored names")
        names |= item if isinstance(item, dict) else {item: item}
    strings([*names.values()], "nodeProperties")
    return names


async def _write_nodes(
    call: Invocation, name: Datum, given: Datum, labels: Datum, config: Datum
) -> dict[str, Datum]:
    watch, names = Stopwatch(call), _renaming(given)
    opened, options = await _open(call, name, config, "writeConcurrency")
    graph, indexes = opened.graph, _nodes_with(opened.graph, [*names], labels)
    columns = {target: graph.properties[key] for key, target in names.items()}
    written = await stored.write_properties(call, graph, indexes, columns, rows=indexes)
    row = {
        "graphName": name,
        "nodeProperties": sorted(names.values()),
        "propertiesWritten": written,
    }
    return row | {"writeMillis": watch.lap(), "configuration": options.used}


async def _drop_node_properties(
    call: Invocation, name: Datum, given: Datum, config: Datum
) -> dict[str, Datum]:
    opened, options = await _open(call, name, config, "failIfMissing")
    journal, names, known = (
        call.store.graph_catalog(),
        _names(given, "nodeProperties"),
        opened.graph.properties,
    )
    change = "drop properties", opened.entry.id, *names
    if known.keys().isdisjoint(names) and (earlier := journal.earlier(change)):
        return cast("dict[str, Datum]", earlier)
    if options.flag("failIfMissing", default=True):
        require_known(names, known, "node property")
    dropped = sorted(known.keys() & names)
    removed = sum(int((~is_missing(known[key])).sum()) for key in dropped)
    await catalog.update(call, opened, lambda schema: schema.without_properties(dropped))
    result = {"graphName": name, "nodeProperties": dropped, "propertiesRemoved": removed}
    journal.record(change, result)
    return result


# Labels.


async def _label_nodes(
    mode: str, call: Invocation, name: Datum, label: Datum, config: Datum
) -> dict[str, Datum]:
    if not label or label == "*":
        raise argument_error("`nodeLabel` must be a name")
    watch = Stopwatch(call)
    opened, options = await _open(call, name, config, "nodeFilter", "writeConcurrency")
    members = await filtered_nodes(call, opened.graph, options.required("nodeFilter", _S))
    if mode == "write":
        written = await stored.write_label(call, opened.graph, members.nonzero()[0], label)
    else:
        await catalog.add_label(call, opened, label, members)
        written = int(members.sum())
    return {
        f"{mode}Millis": watch.lap(),
        "graphName": name,
        "nodeLabel": label,
        "nodeLabelsWritten": written,
        "nodeCount": len(members),
        "configuration": options.used,
    }


# Relationships.


async def _stream_relationships(
    call: Invocation, name: Datum, given: Datum, types: Datum, config: Datum, *, is_named: bool
) -> Pages:
    """With ``*``, the types are those that have the properties."""
    opened, _ = await _open(call, name, config)
    graph, properties = opened.graph, _names(given, "relationshipProperties")
    if not properties and "propertyValue" in call.yielded:
        raise argument_error("name at least one relationship property")
    known = {key for edges in graph.types.values() for key in edges.properties}
    require_known(properties, known, "relationship property")
    chosen = selected_names(_names(types, "relationshipTypes"))
    require_known(chosen or (), graph.types, "relationship type")
    having = [
        key for key, edges in graph.types.items() if edges.properties.keys() >= set(properties)
    ]
    for type_name in having if chosen is None else chosen:
        edges = graph.types[type_name]
        require_known(properties, edges.properties, f"`{type_name}` property")
        for begin in range(0, len(edges.sources), _PAGE):
            page = slice(begin, begin + _PAGE)
            ends = [graph.ids[column[page]].tolist() for column in (edges.sources, edges.targets)]
            for oriented in (ends, ends[::-1])[: 1 + edges.is_undirected]:
                await call.spend(_PAGE)
                if not properties:
                    yield zip(*oriented, repeat(type_name))
                for key in properties:
                    named = [repeat(key)] if is_named else []
                    yield zip(
                        *oriented,
                        repeat(type_name),
                        *named,
                        edges.properties[key][page].tolist(),
                        strict=False,
                    )


async def _write_relationships(
    call: Invocation, name: Datum, type_name: Datum, given: Datum, config: Datum
) -> dict[str, Datum]:
    watch, names = Stopwatch(call), _names(given or [], "relationshipProperties")
    opened, options = await _open(call, name, config, "writeConcurrency")
    require_known([present(type_name, "relationshipType")], opened.graph.types, "relationship type")
    edges = opened.graph.types[type_name]
    require_known(names, edges.properties, f"`{type_name}` property")
    edges = replace(edges, properties={key: edges.properties[key] for key in names})
    created, properties = await stored.write_relationships(call, opened.graph, type_name, edges)
    return {
        "graphName": name,
        "relationshipType": type_name,
        "relationshipProperty": names[0] if names else None,
        "relationshipProperties": names,
        "relationshipsWritten": created,
        "propertiesWritten": properties,
        "writeMillis": watch.lap(),
        "configuration": options.used,
    }


async def _drop_relationships(call: Invocation, name: Datum, type_name: Datum) -> dict[str, Datum]:
    opened, journal = await catalog.open_graph(call, name), call.store.graph_catalog()
    types, change = (
        opened.graph.types,
        ("drop type", opened.entry.id, present(type_name, "relationshipType")),
    )
    if type_name not in types and (earlier := journal.earlier(change)):
        return cast("dict[str, Datum]", earlier)
    require_known([type_name], types, "relationship type")

    def others[T](all_types: Mapping[str, T]) -> dict[str, T]:
        return {key: edges for key, edges in all_types.items() if key != type_name}

    degrees = await catalog.degrees_with(opened.graph, others(types))
    await catalog.update(
        call, opened, lambda schema: replace(schema, types=others(schema.types), degrees=degrees)
    )
    count = catalog.relationship_count(types[type_name])
    row = {"graphName": name, "relationshipType": type_name, "deletedRelationships": count}
    row["deletedProperties"] = dict.fromkeys(types[type_name].properties, count)
    journal.record(change, row)
    return row


async def _to_undirected(call: Invocation, name: Datum, config: Datum) -> dict[str, Datum]:
    watch, names = Stopwatch(call), ("relationshipType", "mutateRelationshipType")
    opened, options = await _open(call, name, config, *names, "aggregation")
    source, target = (options.required(key, _S) for key in names)
    require_known([source], opened.graph.types, "relationship type")
    edges, given = opened.graph.types[source], options.value("aggregation", _S | _M)
    if type(given) is dict:
        choices, overall = Options(given, *edges.properties), "DEFAULT"
        by_property = {key: choices.choice(key, AGGREGATIONS) for key in edges.properties}
    else:
        overall = options.choice("aggregation", AGGREGATIONS)
        by_property = dict.fromkeys(edges.properties, overall)
    times = [watch.lap()]
    undirected = await aggregated(call, replace(edges, is_undirected=True), overall, by_property)
    times += [watch.lap(), 0]
    await catalog.add_type(call, opened, target, undirected)
    counts = map(catalog.relationship_count, (edges, undirected))
    return dict(zip(_UNDIRECTED, (*counts, *times, watch.lap(), options.used), strict=True))


_UNDIRECTED: Final = {
    **dict.fromkeys(("inputRelationships", "relationshipsWritten", *TIMES, "mutateMillis"), _I),
    "configuration": _M,
}
_GRAPH: Final = {"graphName": _S}
_LABELS: Final = {"nodeLabels": _S | _L, "configuration": _M}
_TYPES: Final = {"relationshipTypes": _S | _L, "configuration": _M}
_NODE_VALUE: Final = {"propertyValue": Kind.ANY, "nodeLabels": _L}
_ENDS: Final = {"sourceNodeId": _I, "targetNodeId": _I, "relationshipType": _S}
_LABELLED: Final = {"nodeLabel": _S, "nodeLabelsWritten": _I, "nodeCount": _I, "configuration": _M}
_WRITTEN: Final = {"propertiesWritten": _I, "configuration": _M}

TABLE: Final = (
    *(
        built_in(
            f"gds.graph.{argument}.stream",
            {**_GRAPH, argument: kind, **_LABELS},
            {"nodeId": _I, **named, **_NODE_VALUE},
            partial(_stream_nodes, is_named=bool(named)),
            "Yields node properties of a named graph.",
            *(["*"], {}),
        )
        for argument, kind, named in (
            ("nodeProperty", _S, {}),
            ("nodeProperties", _S | _L, {"nodeProperty": _S}),
        )
    ),
    one_row(
        "gds.graph.nodeProperties.write",
        {**_GRAPH, "nodeProperties": _S | _L | _M, **_LABELS},
        {"writeMillis": _I, **_GRAPH, "nodeProperties": _L, **_WRITTEN},
        _write_nodes,
        "Writes node properties of a named graph to the database.",
        *(["*"], {}),
        **stored.WRITES,
    ),
    one_row(
        "gds.graph.nodeProperties.drop",
        {**_GRAPH, "nodeProperties": _S | _L, "configuration": _M},
        {**_GRAPH, "nodeProperties": _L, "propertiesRemoved": _I},
        _drop_node_properties,
        "Removes node properties from a named graph.",
        {},
    ),
    *(
        one_row(
            f"gds.graph.nodeLabel.{mode}",
            {**_GRAPH, "nodeLabel": _S, "configuration": _M},
            {f"{mode}Millis": _I, **_GRAPH, **_LABELLED},
            partial(_label_nodes, mode),
            f"Labels the nodes that match a filter, in the {place}.",
            **(stored.WRITES if mode == "write" else {}),
        )
        for mode, place in (("write", "database"), ("mutate", "named graph"))
    ),
    built_in(
        "gds.graph.relationships.stream",
        {**_GRAPH, **_TYPES},
        _ENDS,
        lambda call, name, *rest: _stream_relationships(call, name, None, *rest, is_named=False),
        "Yields the relationships of a named graph.",
        *(["*"], {}),
    ),
    *(
        built_in(
            f"gds.graph.{argument}.stream",
            {**_GRAPH, argument: kind, **_TYPES},
            {**_ENDS, **named, "propertyValue": Kind.FLOAT},
            partial(_stream_relationships, is_named=bool(named)),
            "Yields relationship properties of a named graph.",
            *(["*"], {}),
        )
        for argument, kind, named in (
            ("relationshipProperty", _S, {}),
            ("relationshipProperties", _L, {"relationshipProperty": _S}),
        )
    ),
    *(
        one_row(
            f"gds.graph.{subject}.write",
            {**_GRAPH, "relationshipType": _S, argument: kind, "configuration": _M},
            {
                "writeMillis": _I,
                **_GRAPH,
                "relationshipType": _S,
                argument: kind,
                "relationshipsWritten": _I,
                **_WRITTEN,
            },
            _write_relationships,
            "Writes the relationships of one type in a named graph to the database.",
            *(None, {}),
            **stored.WRITES,
        )
        for subject, argument, kind in (
            ("relationship", "relationshipProperty", _S),
            ("relationshipProperties", "relationshipProperties", _L),
        )
    ),
    one_row(
        "gds.graph.relationships.drop",
        {**_GRAPH, "relationshipType": _S},
        {**_GRAPH, "relationshipType": _S, "deletedRelationships": _I, "deletedProperties": _M},
        _drop_relationships,
        "Removes the relationships of one type from a named graph.",
    ),
    one_row(
        "gds.graph.relationships.toUndirected",
        {**_GRAPH, "configuration": _M},
        _UNDIRECTED,
        _to_undirected,
        "Adds an undirected copy of the relationships of one type to a named graph.",
    ),
)
