"""Named graph: a projection as immutable arrays, and the subgraphs that algorithms select from it.

Nodes are numbered in the order of their ids. An undirected relationship is stored once. A missing
value is NaN or the smallest integer, as in GDS, and such values pad lists to one length.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

import numpy as np
from numpy.typing import DTypeLike

from cluster_core.algorithms.graph import WEIGHT_MAX, EdgeList
from cluster_core.algorithms.seeds import SEED_MAX
from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.common.types import ID_BYTES
from cluster_core.cypher.errors import ProcedureCallFailed, argument_error
from cluster_core.cypher.procedures.algo.jobs import distribution
from cluster_core.cypher.procedures.algo.options import Selection
from cluster_core.cypher.procedures.algo.subgraph import NODE_BYTES, Shape, Subgraph
from cluster_core.cypher.procedures.arguments import elements_of
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.semantics.ids import integer_id
from cluster_core.cypher.values import Datum, Node
from cluster_core.graph.model.values import INT_MIN

__all__ = [
    "ALL",
    "NAN_ITEM",
    "Graph",
    "Label",
    "Relationships",
    "Selected",
    "degree_distribution",
    "filled",
    "indexes_in",
    "is_missing",
    "missing_items",
    "name_of",
    "node_ids",
    "node_indexes",
    "padding",
    "require_known",
    "select",
    "selection_bytes",
    "shape_of",
    "values_of",
]


ALL: Final = "__ALL__"
"""The label or type of elements that were projected without one."""
NAN_ITEM: Final = np.copysign(np.nan, -1)
"""NaN as an item of a computed list. Its sign tells it from padding."""
_SELECTED_EDGE_BYTES: Final = 48
_NAMES_SHOWN: Final = 20


@dataclass(frozen=True)
class Label[A]:
    members: A
    """A mask of the nodes."""
    properties: tuple[str, ...] = ()


@dataclass(frozen=True)
class Relationships[A]:
    """The relationships of one type. Their properties are floats."""

    sources: A
    targets: A
    properties: dict[str, A]
    is_undirected: bool = False


@dataclass(frozen=True)
class Graph[A]:
    """``A`` is an array, or in the catalog a reference to one."""

    ids: A
    """The ``nodeId`` of each node: an integer id, or any number that the projection gave."""
    words: A | None
    """The storage ids, if the graph was projected from nodes."""
    labels: dict[str, Label[A]]
    properties: dict[str, A]
    types: dict[str, Relationships[A]]
    configuration: dict[str, Datum] = field(default_factory=dict)
    degrees: dict[str, Datum] = field(default_factory=dict)
    created_ms: int = 0
    modified_ms: int = 0

    def converted[B](self, convert: Callable[[A], B]) -> Graph[B]:
        """Return the same graph with ``convert`` applied to each array."""

        def convert_all(arrays: Mapping[str, A]) -> dict[str, B]:
            return {name: convert(array) for name, array in arrays.items()}

        labels = {
            name: Label(convert(label.members), label.properties)
            for name, label in self.labels.items()
        }
        types = {
            name: Relationships(
                convert(edges.sources),
                convert(edges.targets),
                convert_all(edges.properties),
                edges.is_undirected,
            )
            for name, edges in self.types.items()
        }
        words = None if self.words is None else convert(self.words)
        details = self.configuration, self.degrees, self.created_ms, self.modified_ms
        return Graph(
            convert(self.ids), words, labels, convert_all(self.properties), types, *details
        )

    def with_property(self, name: str, values: A, labels: Iterable[str]) -> Graph[A]:
        extended = {
            key: Label(self.labels[key].members, (*self.labels[key].properties, name))
            for key in labels
        }
        return replace(
            self, labels=self.labels | extended, properties=self.properties | {name: values}
        )

    def without_properties(self, names: Sequence[str]) -> Graph[A]:
        labels = {
            key: Label(label.members, tuple(name for name in label.properties if name not in names))
            for key, label in self.labels.items()
        }
        kept = {name: values for name, values in self.properties.items() if name not in names}
        return replace(self, labels=labels, properties=kept)


def require_known(names: Iterable[str], known: Iterable[str], noun: str) -> None:
    if unknown := set(names).difference(known := sorted(known)):
        listed = ", ".join(known[:_NAMES_SHOWN]) or "none"
        raise ProcedureCallFailed(f"the graph has no {noun} `{min(unknown)}`: it has {listed}")


def degree_distribution(nodes: int, types: Iterable[Relationships[Array]]) -> dict[str, Datum]:
    degrees = np.zeros(nodes, np.int64)
    for edges in types:
        for ends in (edges.sources, edges.targets)[: 1 + edges.is_undirected]:
            degrees += np.bincount(ends, minlength=nodes)
    return distribution(degrees)


# Values.


def filled(nodes: int, indexes: Array, values: Array) -> Array:
    """Return a column that has ``values`` at ``indexes``, and is missing elsewhere."""
    missing = np.nan if values.dtype.kind == "f" else INT_MIN
    column = np.full((nodes, *values.shape[1:]), missing, values.dtype)
    column[indexes] = values
    return column


def missing_items(values: Array) -> Array:
    mask: Array = np.isnan(values) if values.dtype.kind == "f" else values == INT_MIN
    return mask


def padding(lists: Array) -> Array:
    """Return a mask of the places beyond the end of each list."""
    mask = missing_items(lists)
    if lists.dtype.kind == "f":
        mask &= ~np.signbit(lists)
    return mask


def is_missing(values: Array) -> Array:
    if values.ndim == 1:
        return missing_items(values)
    return np.asarray(padding(values[:, :1]).any(axis=1))


def shape_of(dimensions: Sequence[int], dtype: DTypeLike) -> Shape:
    return Shape(max(dimensions[1:], default=1), np.dtype(dtype).kind == "f")


def values_of(column: Array) -> list[Datum]:
    """Convert to Cypher values. A missing list is null."""
    values: list[Datum] = column.tolist()
    if column.ndim > 1:
        surplus = padding(column).sum(axis=1)
        for row in surplus.nonzero()[0].tolist():
            values[row] = values[row][: -surplus[row]] or None
    return values


# Nodes.


def name_of(call: Invocation, node: Node) -> bytes:
    """Return the storage id that a node has, or will have once it is committed."""
    return node.id if len(node.id) == ID_BYTES else call.store.digest_of(node)[:ID_BYTES]


async def node_ids(call: Invocation, given: Datum) -> list[int]:
    """Return the ``nodeId`` of a node, id or element id, or of those in a list."""
    ids = []
    for item in given if type(given) is list else [given]:
        if type(item) is int or (type(item) is float and item.is_integer() and abs(item) < 2**63):
            ids.append(int(item))
        elif item is not None:
            node = item if type(item) is Node else (await elements_of(call, "nodes", [item]))[0]
            ids.append(integer_id(name := name_of(call, node), name))
        await call.spend(2)
    return ids


def indexes_in(known: Array, ids: Sequence[int]) -> Array:
    """Return the place of each id among the sorted ``known`` ones, or -1."""
    if not len(known):
        return np.full(len(ids), -1)
    places = known.searchsorted(wanted := np.array(ids, np.int64))
    return np.where(known.take(places, mode="clip") == wanted, places, -1)


def node_indexes(graph: Graph[Array], labels: Sequence[str] | None) -> Array:
    """Return the nodes with any of ``labels``, or all."""
    require_known(labels or (), graph.labels, "label")
    mask = np.full(len(graph.ids), labels is None)
    for name in labels or ():
        mask |= graph.labels[name].members
    nodes: Array = mask.nonzero()[0]
    return nodes


# Subgraphs.


class Selected(Subgraph):
    """The input of an algorithm, with undirected relationships in both directions."""

    def __init__(self, whole: Graph[Array], selection: Selection) -> None:
        super().__init__()
        self.whole: Final = whole
        self.labels: Final = list(whole.labels if selection.labels is None else selection.labels)
        self.nodes_in_whole: Final = node_indexes(whole, selection.labels)
        self.node_ids: Final = whole.ids.take(self.nodes_in_whole)
        require_known(selection.types or (), whole.types, "relationship type")
        types = list(whole.types if selection.types is None else selection.types)
        self.is_symmetric = all(whole.types[name].is_undirected for name in types)
        self.graph = self._edges(types, selection)
        self.columns["words"] = np.broadcast_to(np.uint64(0), self.graph.edges)

    def _edges(self, types: list[str], selection: Selection) -> EdgeList:
        count, weight = len(self.nodes_in_whole), selection.weight
        numbers = np.full(len(self.whole.ids), -1, np.int32)
        numbers[self.nodes_in_whole] = np.arange(count)
        none = np.zeros(0, np.int32)
        lists = [EdgeList(count, none, none, np.zeros(0))]
        for name in types:
            stored = self.whole.types[name]
            if weight is not None:
                require_known([weight], stored.properties, f"`{name}` property")
            weights = None if weight is None else stored.properties[weight]
            edges = EdgeList(count, stored.sources, stored.targets, weights)
            if count < len(numbers):
                edges = EdgeList(
                    count, numbers.take(edges.sources), numbers.take(edges.targets), weights
                )
                edges = edges.where((edges.sources >= 0) & (edges.targets >= 0))
            lists += [edges, edges.reversed()] if stored.is_undirected else [edges]
        _, sources, targets, all_weights = zip(*lists, strict=True)
        weights = None if weight is None else _checked(selection, np.concatenate(all_weights))
        return EdgeList(count, np.concatenate(sources), np.concatenate(targets), weights)

    async def indexes_of(self, call: Invocation, given: Datum, name: str) -> Array:
        indexes = indexes_in(self.node_ids, await node_ids(call, given))
        if indexes.min(initial=0) < 0:
            raise argument_error(
                f"a node in `{name}` is not in the graph, or has none of the `nodeLabels`"
            )
        return indexes

    def features(self, names: Sequence[str], rows: slice = slice(None)) -> Array:
        require_known(names, self.whole.properties, "node property")
        columns = [
            self.whole.properties[name][self.nodes_in_whole[rows]] for name in dict.fromkeys(names)
        ]
        for name, column in zip(dict.fromkeys(names), columns, strict=True):
            if is_missing(column).any():
                raise argument_error(f"a node lacks the property `{name}`: project a default")
            if missing_items(column).any():
                raise argument_error(
                    f"the lists in the property `{name}` differ in length, or have NaN"
                )
        return np.column_stack(columns)

    def shapes(self) -> dict[str, Shape]:
        return {name: shape_of(it.shape, it.dtype) for name, it in self.whole.properties.items()}

    def labelled(self, label: str) -> Array:
        require_known([label], self.whole.labels, "label")
        indexes: Array = self.whole.labels[label].members.take(self.nodes_in_whole).nonzero()[0]
        return indexes

    def column(self, name: str, rows: Array | None = None) -> tuple[Array, Array]:
        require_known([name], self.whole.properties, "node property")
        column = self.whole.properties[name]
        if rows is not None:
            column = column[self.nodes_in_whole[rows]]
        elif len(self.nodes_in_whole) < len(column):
            column = column[self.nodes_in_whole]
        column = column.astype(np.float64 if column.dtype.kind == "f" else np.int64, copy=False)
        return column, missing_items(column)

    def seeds(self, name: str) -> Array:
        require_known([name], self.whole.properties, "node property")
        if (column := self.whole.properties[name]).ndim == 1:
            column = column.take(self.nodes_in_whole)
            given = column[has_seed := ~is_missing(column)]
            if ((given >= 0) & (given <= SEED_MAX) & (given == given.round())).all():
                return np.where(has_seed, column, -1).astype(np.int64)
        raise argument_error(f"the `seedProperty` must have integers from 0 to {SEED_MAX}")


def _checked(selection: Selection, weights: Array) -> Array:
    name = selection.weight
    if selection.skips_negative:
        weights[weights < 0] = 0
    if np.isnan(weights).any():
        raise argument_error(f"a relationship has no weight `{name}`: project a `defaultValue`")
    if len(bad := weights[(weights < 0) | (weights > WEIGHT_MAX)]):
        raise argument_error(
            f"the weight `{name}` must be from 0 to {WEIGHT_MAX:g}, not {bad[0]:g}"
        )
    return weights


def selection_bytes(nodes: int, edges: int) -> int:
    return NODE_BYTES * nodes + _SELECTED_EDGE_BYTES * edges


async def select(call: Invocation, graph: Graph[Array], selection: Selection) -> Selected:
    types = (
        edges for name, edges in graph.types.items() if name in (selection.types or graph.types)
    )
    count = sum(len(edges.sources) for edges in types)
    call.keep(reserved := selection_bytes(len(graph.ids), count))
    selected = await compute(len(graph.ids) + count, lambda: Selected(graph, selection))
    edges = selected.graph
    arrays = edges.sources, edges.targets, edges.weights, selected.node_ids, selected.nodes_in_whole
    call.keep(sum(array.nbytes for array in arrays if array is not None) - reserved)
    return selected
