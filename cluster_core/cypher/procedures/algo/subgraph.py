"""Subgraph: the nodes and relationships that an algorithm runs on, as arrays.

It is read from the column cache (``from_cache.py``) or from the store (``from_store.py``). Either
way the nodes are numbered in the order of their ids, so results do not depend on the source or on
the server, and the searches enter the read set.
"""

from collections.abc import Hashable, Iterable, Sequence
from typing import Any, Final, NamedTuple, cast

import numpy as np

from cluster_core.algorithms.graph import WEIGHT_MAX, EdgeList
from cluster_core.algorithms.steps import Steps
from cluster_core.columns.primitives.arrays import EMPTY, Array, compute
from cluster_core.columns.tables.table import as_ids
from cluster_core.common.types import ID_BYTES, EntityId
from cluster_core.cypher.errors import CypherError, argument_error, type_error
from cluster_core.cypher.procedures.algo.options import Selection
from cluster_core.cypher.procedures.arguments import elements_of
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.values import Datum, Node, Relationship

__all__ = [
    "NODES_AT_A_TIME",
    "NODE_BYTES",
    "Shape",
    "Subgraph",
    "SubgraphBuilder",
    "checked_weights",
    "not_a_number",
    "searches",
]


NODE_BYTES: Final = 48
"""The memory that reading a node takes."""
NODES_AT_A_TIME: Final = 8_192


class Shape(NamedTuple):
    """What decides the size of a node property."""

    width: int = 1
    """The numbers of each node."""
    is_float: bool = True


class Subgraph:
    """An edge list, its layouts, and the way back from its indexes to nodes and relationships.

    Statements may share it, so it refers to none of them, and its arrays never change once it is
    built. An id is held as a 64-bit *word*. The temporary id of a new element is padded with zeros.
    """

    graph: EdgeList
    is_symmetric = False
    """True if :attr:`graph` has each relationship in both directions."""

    def __init__(self) -> None:
        self.node_words: Array = np.zeros(0, np.uint64)
        """Sorted."""
        self.numbers: Array = EMPTY
        """The nodes' numbers in the column cache, if they were read from it."""
        self.columns: dict[str, Array] = {}
        """By edge: the arrays of :attr:`graph`, and maybe ``words`` and ``types``."""
        self.type_names: list[str] = []
        self.layout_bytes = 0
        self.layout_bytes_max = 0
        self._layouts: dict[Hashable, object] = {}
        self._temporary: dict[EntityId, EntityId] = {}

    @property
    def size_bytes(self) -> int:
        """The memory without the layouts."""
        return _bytes_of([self.node_words, self.numbers, *self.columns.values()])

    def layout[L: tuple[Any, ...]](self, key: Hashable, build: Steps[L]) -> Steps[L]:
        """Return the layout under ``key``. If there is none, build it, and keep it if it fits.

        This needs no lock, because all algorithms run in one thread.
        """
        if key in self._layouts:
            return cast("L", self._layouts[key])
        layout = yield from build
        size = self.layout_bytes + _bytes_of(layout)
        if size <= self.layout_bytes_max and key not in self._layouts:
            self._layouts[key], self.layout_bytes = layout, size
        return layout

    def words(self, ids: Sequence[EntityId]) -> Array:
        if len(joined := b"".join(ids)) < ID_BYTES * len(ids):
            padded = [it.rjust(ID_BYTES, b"\0") for it in ids]
            self._temporary.update(it for it in zip(padded, ids, strict=True) if it[0] != it[1])
            joined = b"".join(padded)
        return np.frombuffer(joined, ">u8").astype(np.uint64)

    def indexes(self, ids: Sequence[EntityId]) -> Array:
        """Return the index of each node, or -1 if it is not selected."""
        if not len(self.node_words):
            return np.full(len(ids), -1, np.int32)
        places = self.node_words.searchsorted(words := self.words(ids))
        is_found = self.node_words.take(places, mode="clip") == words
        return np.where(is_found, places, -1).astype(np.int32)

    async def indexes_of(self, call: Invocation, given: Datum, name: str) -> Array:
        """Return the indexes of the nodes in the option ``name``, which must be selected."""
        nodes = await elements_of(call, "nodes", given)
        found = [EMPTY]
        for begin in range(0, len(nodes), NODES_AT_A_TIME):
            found.append(self.indexes([it.id for it in nodes[begin : begin + NODES_AT_A_TIME]]))
            await call.spend(len(found[-1]) // 2)
        if (indexes := np.concatenate(found)).min(initial=0) < 0:
            raise argument_error(f"a node in `{name}` is deleted, or has none of the `nodeLabels`")
        return indexes

    def features(self, names: Sequence[str], rows: slice = slice(None)) -> Array:
        """Return a row of these numeric properties for each node in ``rows``."""
        raise argument_error("node properties need a named graph: use gds.graph.project()")

    def shapes(self) -> dict[str, Shape]:
        """Return the shape of each node property."""
        return {}

    def labelled(self, label: str) -> Array:
        """Return the sorted indexes of the nodes with a label."""
        raise argument_error("a filter by label needs a named graph: use gds.graph.project()")

    def column(self, name: str, rows: Array | None = None) -> tuple[Array, Array]:
        """Return a node property in 64 bits, and a mask of its missing numbers and padding."""
        raise argument_error("node properties need a named graph: use gds.graph.project()")

    def seeds(self, name: str) -> Array:
        """Return an integer property of each node, or -1 where it is missing."""
        raise argument_error("`seedProperty` needs a named graph: use gds.graph.project()")

    def ids(self, words: Array) -> list[EntityId]:
        ids = as_ids(words)
        return [self._temporary.get(it, it) for it in ids] if self._temporary else ids

    def nodes(self, call: Invocation, indexes: Array | list[int] | slice) -> list[Node]:
        return list(map(call.store.node, self.ids(self.node_words[indexes])))

    @property
    def relationship_words(self) -> Array:
        return self.columns["words"]

    def relationship(self, call: Invocation, edge: int) -> Relationship:
        source, target = self.nodes(call, [self.graph.sources[edge], self.graph.targets[edge]])
        (id,) = self.ids(self.relationship_words[edge : edge + 1])  # noqa: A001
        type_name = self.type_names[self.columns["types"][edge]]
        return call.store.relationship(id, type_name, source, target)


def _bytes_of(parts: Iterable[object]) -> int:
    """Add up the arrays among ``parts``, and in the tuples among them."""
    return sum(_bytes_of(it) if isinstance(it, tuple) else getattr(it, "nbytes", 0) for it in parts)


class SubgraphBuilder:
    """Collects the edges of a subgraph, whose memory counts against ``call``."""

    def __init__(self, call: Invocation, selection: Selection) -> None:
        self.call: Final = call
        self.selection: Final = selection
        self.subgraph: Final = Subgraph()
        dtypes: dict[str, type] = {"sources": np.int32, "targets": np.int32}
        if selection.weight is not None:
            dtypes["weights"] = np.float64
        if selection.with_relationships:
            dtypes |= {"words": np.uint64, "types": np.int32}
        self._parts: dict[str, list[Array]] = {it: [np.zeros(0, of)] for it, of in dtypes.items()}
        self._edge_bytes = sum(np.dtype(it).itemsize for it in dtypes.values())

    def add_edges(self, **columns: Array) -> None:
        self.call.keep(self._edge_bytes * len(columns["sources"]))
        for name, parts in self._parts.items():
            parts.append(columns[name])

    async def finish(self) -> Subgraph:
        count = sum(map(len, self._parts["sources"]))
        self.call.keep(self._edge_bytes * count)
        parts, self._parts = self._parts, {}
        self.subgraph.columns = columns = await compute(
            count, lambda: {name: np.concatenate(it) for name, it in parts.items()}
        )
        self.call.keep(-self._edge_bytes * count)
        ends = columns["sources"], columns["targets"]
        self.subgraph.graph = EdgeList(len(self.subgraph.node_words), *ends, columns.get("weights"))
        return self.subgraph


def searches(names: tuple[str, ...] | None) -> list[tuple[str, ...]]:
    return [()] if names is None else [(it,) for it in names]


def not_a_number(selection: Selection) -> CypherError:
    return type_error(f"the weight `{selection.weight}` of a relationship is not a number")


def checked_weights(selection: Selection, weights: Array, is_missing: Array) -> Array:
    if selection.is_any_number:
        weights[is_missing] = np.nan
        return weights
    if is_missing.any():
        if selection.default_weight is None:
            message = f"a relationship has no weight `{selection.weight}`: set `defaultWeight`"
            raise argument_error(message)
        weights[is_missing] = selection.default_weight
    if len(bad := weights[~((weights >= 0) & (weights <= WEIGHT_MAX))]):
        subject = f"the weight `{selection.weight}` of a relationship"
        raise argument_error(f"{subject} must be from 0 to {WEIGHT_MAX:g}, not {bad[0]:g}")
    return weights
