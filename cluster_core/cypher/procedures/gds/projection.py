"""Native projection: reads the given labels, types and properties into a graph."""

from collections.abc import Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Final

import numpy as np

from cluster_core.algorithms.graph import firsts
from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.columns.tables.adjacency import pair_keys
from cluster_core.common.types import ID_BYTES
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures.algo.loading import load_subgraph, require_names
from cluster_core.cypher.procedures.algo.options import ORIENTATIONS, Options, Selection
from cluster_core.cypher.procedures.algo.subgraph import Subgraph
from cluster_core.cypher.procedures.gds.graph import ALL, Graph, Label, Relationships, name_of
from cluster_core.cypher.procedures.gds.property_values import PropertyValues
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.semantics.ids import integer_id_of_words
from cluster_core.cypher.store import Search
from cluster_core.cypher.values import Datum, Kind

__all__ = [
    "AGGREGATIONS",
    "ANY_FORM",
    "Projection",
    "aggregated",
    "node_projection",
    "project",
    "relationship_projection",
    "selected_names",
]

Projection = dict[str, dict[str, Datum]]
"""The long form of a projection, with all defaults, by the name in the graph."""

_REDUCTIONS: Final = {
    "SINGLE": np.fmin,
    "SUM": np.add,
    "MIN": np.fmin,
    "MAX": np.fmax,
    "COUNT": np.add,
}
AGGREGATIONS: Final = ("DEFAULT", "NONE", *_REDUCTIONS)
_NAMES_MAX: Final = 200
ANY_FORM: Final = Kind.STRING | Kind.LIST | Kind.MAP
_NUMBERED_NODE_BYTES: Final = 36
_AGGREGATED_EDGE_BYTES: Final = 64


# Syntax.


def _long_form(given: Datum, key: str) -> Projection:
    """Expand a name, a map, or a list of these. ``key`` is the option that names the source."""
    found: Projection = {}
    for item in given if type(given) is list else [given]:
        if type(item) is not str and type(item) is not dict:
            raise type_error(f"a {key} is projected by a name, a map, or a list of these")
        named: Datum = {item: {}} if type(item) is str else item
        for name, details in named.items():
            if type(details) is not str and type(details) is not dict:
                raise type_error(f"the projection of `{name}` must be a name or a map")
            own: Datum = {key: details} if type(details) is str else details
            found[ALL if name == "*" else name] = {key: name} | own
    if len(found) > _NAMES_MAX:
        raise argument_error(f"a projection can name at most {_NAMES_MAX} of a kind")
    return found


def _properties(options: Options, shared: Datum, aggregation: str | None = None) -> Projection:
    """Return the properties of a label, or with ``aggregation`` those of a type."""
    own = options.value("properties", ANY_FORM, [])
    found = _long_form(shared or [], "property") | _long_form(own, "property")
    for name, details in found.items():
        names = ["property", "defaultValue", *(["aggregation"] if aggregation else [])]
        settings = Options(details, *names)
        settings.required("property", Kind.STRING)
        default = settings.value(
            "defaultValue", Kind.NUMBER if aggregation else Kind.NUMBER | Kind.LIST
        )
        if type(default) is list and not {int, float}.issuperset(map(type, default)):
            raise type_error("a `defaultValue` must be a number or a list of numbers")
        if aggregation:
            chosen = settings.choice("aggregation", AGGREGATIONS)
            settings.used["aggregation"] = aggregation if chosen == "DEFAULT" else chosen
        found[name] = settings.used
    return found


def node_projection(given: Datum, shared_properties: Datum = None) -> Projection:
    found = _long_form(given, "label")
    for name, details in found.items():
        options = Options(details, "label", "properties")
        label = options.required("label", Kind.STRING)
        found[name] = {"label": label, "properties": _properties(options, shared_properties)}
    if not found:
        raise argument_error("a node projection cannot be empty: use '*' for all nodes")
    return found


def relationship_projection(given: Datum, shared_properties: Datum = None) -> Projection:
    found = _long_form(given, "type")
    for name, details in found.items():
        options = Options(
            details, "type", "orientation", "aggregation", "indexInverse", "properties"
        )
        found[name] = {
            "type": options.required("type", Kind.STRING),
            "orientation": options.choice("orientation", ORIENTATIONS),
            "aggregation": (aggregation := options.choice("aggregation", AGGREGATIONS)),
            "indexInverse": options.flag("indexInverse"),
            "properties": _properties(options, shared_properties, aggregation),
        }
    return found


def selected_names(names: Sequence[str]) -> tuple[str, ...] | None:
    return None if "*" in names else tuple(sorted(set(names)))


# Reading.


async def project(
    call: Invocation, nodes: Projection, types: Projection, *, is_strict: bool
) -> Graph[Array]:
    """With ``is_strict``, a relationship with an end outside of the projection is an error."""
    await require_names(call, "nodes", sorted({it["label"] for it in nodes.values()} - {"*"}))
    await require_names(call, "edges", sorted({it["type"] for it in types.values()} - {"*"}))
    labels = selected_names([details["label"] for details in nodes.values()])
    everything = await load_subgraph(call, Selection(labels, (), None, None))
    words = everything.node_words.copy()
    for at in (words < 1 << 8 * (ID_BYTES - 1)).nonzero()[0].tolist():  # ids that may be temporary
        words[at] = int.from_bytes(name_of(call, *everything.nodes(call, [at])))
        await call.spend(20)
    call.keep(_NUMBERED_NODE_BYTES * len(words))
    graph, numbers = await compute(len(words), partial(_numbered, words))
    values = PropertyValues(call)
    for name, details in nodes.items():
        own = selected_names([details["label"]])
        part = (
            everything
            if own == labels
            else await load_subgraph(call, Selection(own, (), None, None))
        )
        call.keep(len(words))
        members = await compute(len(words), partial(_members, everything, part, numbers))
        graph.labels[name] = Label(members, tuple(details["properties"]))
        if details["properties"]:
            await _read_properties(call, everything, own, details["properties"], values)
    names = {name for label in graph.labels.values() for name in label.properties}
    graph.properties.update((name, values.column(name, numbers)) for name in sorted(names))
    for name, details in types.items():
        graph.types[name] = await _relationships(call, labels, details, numbers, is_strict)
    return graph


def _numbered(words: Array) -> tuple[Graph[Array], Array]:
    """Return a graph of these nodes, in the order of their integer ids, and the number of each."""
    ids = integer_id_of_words(words, words).astype(np.int64)
    order = ids.argsort(kind="stable")
    numbers = np.empty(len(ids), np.int32)
    numbers[order] = np.arange(len(ids), dtype=np.int32)
    return Graph(ids.take(order), words.take(order), {}, {}, {}), numbers


def _members(everything: Subgraph, part: Subgraph, numbers: Array) -> Array:
    members = np.full(len(numbers), part is everything)
    if part is not everything:
        members[numbers.take(everything.node_words.searchsorted(part.node_words))] = True
    return members


async def _read_properties(
    call: Invocation,
    nodes: Subgraph,
    labels: tuple[str, ...] | None,
    properties: Projection,
    values: PropertyValues,
) -> None:
    unseen, has_nodes = dict(properties), False
    async with aclosing(call.store.scan(Search("nodes", labels or ()))) as pages:
        async for page in pages:
            indexes, has_nodes = nodes.indexes([node.id for node in page]).tolist(), True
            for index, node in zip(indexes, page, strict=True):
                for name, details in properties.items():
                    value = node.current_properties().get(
                        details["property"], details["defaultValue"]
                    )
                    if value is not None:
                        unseen.pop(name, None)
                        await call.spend(values.add(name, index, value))
            await call.spend(len(page))
    if has_nodes and unseen:
        raise _absent(next(iter(unseen.values())), "node")


def _absent(details: Mapping[str, Datum], noun: str) -> Exception:
    return argument_error(f"no projected {noun} has the property `{details['property']}`")


async def _relationships(
    call: Invocation,
    labels: tuple[str, ...] | None,
    details: Mapping[str, Datum],
    numbers: Array,
    is_strict: bool,
) -> Relationships[Array]:
    properties, types = details["properties"], selected_names([details["type"]])
    selection = Selection(labels, types, None, None, len(properties) > 1, is_any_number=True)
    columns: dict[str, Array] = {}
    for name, settings in properties.items():
        weight = None if settings["property"] == "*" else settings["property"]
        sources, targets, values = await _edges(call, selection._replace(weight=weight))
        columns[name] = await compute(len(values), partial(_with_default, values, settings))
    if not properties:
        sources, targets, _ = await _edges(call, selection)
    if is_strict and len(sources) < await call.store.count(Search("edges", types or ())):
        raise argument_error(f"a `{details['type']}` relationship has an end that is not projected")
    ends = await compute(len(sources), lambda: (numbers[sources], numbers[targets]))
    sources, targets = ends[::-1] if details["orientation"] == "REVERSE" else ends
    edges = Relationships(sources, targets, columns, details["orientation"] == "UNDIRECTED")
    by_property = {name: settings["aggregation"] for name, settings in properties.items()}
    return await aggregated(call, edges, details["aggregation"], by_property)


def _with_default(values: Array, settings: Mapping[str, Datum]) -> Array:
    is_missing = np.isnan(values)
    if settings["defaultValue"] is not None:
        return np.where(is_missing, settings["defaultValue"], values)
    if len(values) and is_missing.all():
        raise _absent(settings, "relationship")
    return values


async def _edges(call: Invocation, selection: Selection) -> tuple[Array, Array, Array]:
    """Return sources, targets and weights. With ids, every weight gives the same order."""
    subgraph = await load_subgraph(call, selection)
    _, sources, targets, weights = edges = subgraph.graph
    call.keep((40 if selection.with_relationships else 16) * edges.edges)
    values = np.broadcast_to(1.0, edges.edges) if weights is None else weights
    if not selection.with_relationships:
        return sources, targets, values
    order = await compute(edges.edges, lambda: np.lexsort([subgraph.relationship_words, sources]))
    return await compute(edges.edges, lambda: (sources[order], targets[order], values[order]))


async def aggregated(
    call: Invocation, edges: Relationships[Array], overall: str, by_property: Mapping[str, str]
) -> Relationships[Array]:
    """Merge parallel relationships, if any aggregation is set."""
    chosen = {overall, *by_property.values()}
    if chosen.isdisjoint(_REDUCTIONS):
        return edges
    if "NONE" in by_property.values():
        raise argument_error("the aggregation NONE cannot be combined with another")
    call.keep(_AGGREGATED_EDGE_BYTES * len(edges.sources))
    return await compute(len(edges.sources), partial(_merged, edges, by_property))


def _merged(edges: Relationships[Array], by_property: Mapping[str, str]) -> Relationships[Array]:
    sources, targets = edges.sources, edges.targets
    if edges.is_undirected:
        sources, targets = np.minimum(sources, targets), np.maximum(sources, targets)
    keys = pair_keys(sources, targets)
    order = keys.argsort(kind="stable")
    starts, properties = firsts(keys.take(order)).nonzero()[0], {}
    for name, column in edges.properties.items():
        aggregation, values = by_property[name], column.take(order)
        if aggregation in ("COUNT", "SUM"):
            values = np.where(np.isnan(values), 0.0, 1.0 if aggregation == "COUNT" else values)
        properties[name] = _REDUCTIONS.get(aggregation, np.fmin).reduceat(values, starts)
    kept = order.take(starts)
    return Relationships(sources.take(kept), targets.take(kept), properties, edges.is_undirected)
