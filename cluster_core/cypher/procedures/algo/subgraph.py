"""Subgraph loading: reads an algorithm's nodes and relationships into arrays.

They come from the column cache if it can serve the transaction, and otherwise from the store, which
includes the transaction's own writes. Either way the nodes are numbered in the order of their ids,
so results do not depend on the source or on the server, and the searches enter the read set.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import aclosing, closing
from itertools import repeat
from typing import Final, cast

import numpy as np

from cluster_core.algorithms.graph import WEIGHT_MAX, EdgeList, firsts
from cluster_core.columns.arrays import EMPTY, VECTOR_ROWS, Array, Postings, compute
from cluster_core.columns.properties import FLOAT, INTEGER, NULL
from cluster_core.columns.table import as_ids
from cluster_core.columns.view import GraphView
from cluster_core.common.types import ID_BYTES, EntityId
from cluster_core.cypher.errors import CypherError, argument_error, type_error
from cluster_core.cypher.procedures.algo.options import Selection
from cluster_core.cypher.procedures.arguments import elements_of
from cluster_core.cypher.procedures.signatures import Invocation, graph_scan_cost
from cluster_core.cypher.store import Search
from cluster_core.cypher.values import Datum, Node, Relationship

__all__ = ["Subgraph", "load_subgraph"]

_NODE_BYTES: Final = 48
_CACHED_NODE_BYTES: Final = 6
"""For each node of the whole graph: its number in the subgraph, and two masks."""
_EXPANDED_AT_A_TIME: Final = 8_192
_ARRAY_ITEMS_PER_WORK: Final = 100


async def load_subgraph(
    call: Invocation, selection: Selection, *, with_relationships: bool = False
) -> Subgraph:
    """``with_relationships`` keeps what :meth:`Subgraph.relationship` needs."""
    subgraph, store = Subgraph(call, selection, with_relationships), call.store
    if call.view is not None:
        subgraph.numbers = await _read_cache(subgraph, call.view)
    else:  # the plan reads the store, as that of a statement that writes always does
        stats = await store.graph_stats((), ())
        cost = graph_scan_cost(stats.nodes[None].count, stats.edges[None].count)
        view = await store.columns(cost, (), call.spend) if store.wants_columns(cost) else None
        if view is None:
            await _read_store(subgraph)
        else:
            with closing(view):
                await _read_cache(subgraph, view)
    await subgraph.finish()
    return subgraph


class Subgraph:
    """An edge list, and the way back from its indexes to nodes and relationships.

    An id is held as a 64-bit *word*. The temporary id of a new element is padded with zeros.
    """

    graph: EdgeList

    def __init__(self, call: Invocation, selection: Selection, with_relationships: bool) -> None:
        self.call: Final = call
        self.selection: Final = selection
        self.with_relationships: Final = with_relationships
        self.node_words: Array = np.zeros(0, np.uint64)
        """Sorted."""
        self.numbers: Array | None = None
        """The nodes' numbers in the column cache, if the statement's plan reads it."""
        self.type_names: list[str] = []
        self._temporary: dict[EntityId, EntityId] = {}
        dtypes: dict[str, type] = {"sources": np.int32, "targets": np.int32}
        if selection.weight is not None:
            dtypes["weights"] = np.float64
        if with_relationships:
            dtypes |= {"words": np.uint64, "types": np.int32}
        self._parts: dict[str, list[Array]] = {it: [np.zeros(0, of)] for it, of in dtypes.items()}
        self._edge_bytes = sum(np.dtype(it).itemsize for it in dtypes.values())
        self._columns: dict[str, Array] = {}

    # Loading.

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

    def add_edges(self, **columns: Array) -> None:
        self.call.keep(self._edge_bytes * len(columns["sources"]))
        for name, parts in self._parts.items():
            parts.append(columns[name])

    async def finish(self) -> None:
        count = sum(map(len, self._parts["sources"]))
        self.call.keep(self._edge_bytes * count)
        parts, self._parts = self._parts, {}
        self._columns = columns = await compute(
            count, lambda: {name: np.concatenate(it) for name, it in parts.items()}
        )
        self.call.keep(-self._edge_bytes * count)
        ends = columns["sources"], columns["targets"]
        self.graph = EdgeList(len(self.node_words), *ends, columns.get("weights"))

    # Arguments and results.

    async def indexes_of(self, given: Datum, name: str) -> Array:
        """Return the indexes of the nodes in the option ``name``, which must be selected."""
        nodes = await elements_of(self.call, "nodes", given)
        found = [EMPTY]
        for begin in range(0, len(nodes), _EXPANDED_AT_A_TIME):
            found.append(self.indexes([it.id for it in nodes[begin : begin + _EXPANDED_AT_A_TIME]]))
            await self.call.spend(len(found[-1]) // 2)
        if (indexes := np.concatenate(found)).min(initial=0) < 0:
            raise argument_error(f"a node in `{name}` is deleted, or has none of the `nodeLabels`")
        return indexes

    def ids(self, words: Array) -> list[EntityId]:
        ids = as_ids(words)
        return [self._temporary.get(it, it) for it in ids] if self._temporary else ids

    def nodes(self, indexes: Array | list[int]) -> list[Node]:
        return list(map(self.call.store.node, self.ids(self.node_words.take(indexes))))

    @property
    def relationship_words(self) -> Array:
        return self._columns["words"]

    def relationship(self, edge: int) -> Relationship:
        source, target = self.nodes([self.graph.sources[edge], self.graph.targets[edge]])
        (id,) = self.ids(self.relationship_words[edge : edge + 1])  # noqa: A001
        type_name = self.type_names[self._columns["types"][edge]]
        return self.call.store.relationship(id, type_name, source, target)


def _searches(names: tuple[str, ...] | None) -> list[tuple[str, ...]]:
    return [()] if names is None else [(it,) for it in names]


# Weights.


def _not_a_number(selection: Selection) -> CypherError:
    return type_error(f"the weight `{selection.weight}` of a relationship is not a number")


def _checked(selection: Selection, weights: Array, is_missing: Array) -> Array:
    if is_missing.any():
        if selection.default_weight is None:
            message = f"a relationship has no weight `{selection.weight}`: set `defaultWeight`"
            raise argument_error(message)
        weights[is_missing] = selection.default_weight
    if len(bad := weights[~((weights >= 0) & (weights <= WEIGHT_MAX))]):
        subject = f"the weight `{selection.weight}` of a relationship"
        raise argument_error(f"{subject} must be from 0 to {WEIGHT_MAX:g}, not {bad[0]:g}")
    return weights


async def _cached_weights(selection: Selection, view: GraphView, edges: Array) -> Array:
    assert selection.weight is not None
    rows = view.edges.rows_at(edges, view.timestamp)
    column, tags, _ = await view.gather(view.edges, rows, selection.weight)
    if not ((tags == INTEGER) | (tags == FLOAT) | (tags == NULL)).all():
        raise _not_a_number(selection)
    data = column.data.take(rows)
    return _checked(selection, np.where(tags == FLOAT, data.view(np.float64), data), tags == NULL)


def _stored_weights(selection: Selection, relationships: Iterable[Relationship]) -> Array:
    assert selection.weight is not None
    values = [it.current_properties().get(selection.weight) for it in relationships]
    if not {int, float, type(None)}.issuperset(map(type, values)):
        raise _not_a_number(selection)
    is_missing = np.array([it is None for it in values], np.bool_)
    return _checked(selection, np.array(values, np.float64), is_missing)


# The column cache.


async def _read_cache(subgraph: Subgraph, view: GraphView) -> Array:
    """Fill ``subgraph``, and return the numbers of its nodes in the cache."""
    call, selection, generation = subgraph.call, subgraph.selection, view.generation
    numbers, indexes = await _cached_nodes(subgraph, view)
    for types in _searches(selection.types):
        view.reads.search(False, types, None)
        for found in view.scan(view.edges, types, repeat(VECTOR_ROWS)):
            edges = found
            sources = indexes.take(generation.source.take(edges))
            targets = indexes.take(generation.target.take(edges))
            if min(sources.min(), targets.min()) < 0:
                inner = ((sources >= 0) & (targets >= 0)).nonzero()[0]
                edges, sources, targets = (it.take(inner) for it in (edges, sources, targets))
            columns = {"sources": sources, "targets": targets}
            if selection.weight is not None:
                columns["weights"] = await _cached_weights(selection, view, edges)
            if subgraph.with_relationships:
                columns |= {"words": view.edges.id[edges], "types": view.edges.kind[edges]}
            subgraph.add_edges(**columns)
            await call.spend(len(found) // _ARRAY_ITEMS_PER_WORK)
        await call.spend(len(view.edges.kinds.names))
    subgraph.type_names = [it[0] if it else "" for it in view.edges.kinds.names]
    return numbers


async def _cached_nodes(subgraph: Subgraph, view: GraphView) -> tuple[Array, Array]:
    """Return the selected numbers in the order of their ids, and the index of each number."""
    call, table, directory = subgraph.call, view.vertices, view.generation.directory
    call.keep(_CACHED_NODE_BYTES * table.end)
    is_selected = np.zeros(table.end, np.bool_)
    for labels in _searches(subgraph.selection.labels):
        view.reads.search(True, labels, None)
        for numbers in view.scan(table, labels, repeat(VECTOR_ROWS)):
            call.keep(_NODE_BYTES * int(np.count_nonzero(~is_selected.take(numbers))))
            is_selected[numbers] = True
            await call.spend(len(numbers) // _ARRAY_ITEMS_PER_WORK)
        await call.spend(len(table.kinds.names))

    def numbered() -> tuple[Postings, Array]:
        is_kept = is_selected.take(directory.items)
        recent = is_selected[table.base_end :].nonzero()[0] + table.base_end
        by_id = Postings(directory.keys[is_kept], directory.items[is_kept])
        by_id = by_id.extended(table.id.take(recent), recent)
        indexes = np.full(len(is_selected), -1, np.int32)
        indexes[by_id.items] = np.arange(len(by_id.items), dtype=np.int32)
        return by_id, indexes

    (subgraph.node_words, numbers), indexes = await compute(len(is_selected), numbered)
    return numbers, indexes


# The store.


async def _read_store(subgraph: Subgraph) -> None:
    call, parts = subgraph.call, [subgraph.node_words]
    for labels in _searches(subgraph.selection.labels):
        async with aclosing(call.store.scan(Search("nodes", labels))) as pages:
            async for page in pages:
                call.keep(_NODE_BYTES * len(page))
                parts.append(subgraph.words([it.id for it in page]))
                await call.spend(len(page))

    def distinct() -> Array:
        words = np.sort(np.concatenate(parts))
        return words[firsts(words)]

    subgraph.node_words = await compute(sum(map(len, parts)), distinct)
    codes: dict[str, int] = {}
    if subgraph.selection.weight is None:
        await _read_adjacency(subgraph, codes)
    else:
        await _read_relationships(subgraph, codes)
    subgraph.type_names = list(codes)


def _identities(
    subgraph: Subgraph, ids: Sequence[EntityId], types: Iterable[str], codes: dict[str, int]
) -> dict[str, Array]:
    if not subgraph.with_relationships:
        return {}
    coded = np.array([codes.setdefault(it, len(codes)) for it in types], np.int32)
    return {"words": subgraph.words(ids), "types": coded}


async def _read_adjacency(subgraph: Subgraph, codes: dict[str, int]) -> None:
    """Without weights, no record of a relationship is read."""
    call, types, typed = subgraph.call, subgraph.selection.types, subgraph.with_relationships
    for begin in range(0, len(subgraph.node_words), _EXPANDED_AT_A_TIME):
        nodes = subgraph.ids(subgraph.node_words[begin : begin + _EXPANDED_AT_A_TIME])
        async with aclosing(call.store.expand(nodes, "out", types, typed=typed)) as chunks:
            async for links in chunks:
                sources = subgraph.indexes(links.nodes[: len(links.counts)]).repeat(links.counts)
                columns = {"sources": sources, "targets": subgraph.indexes(links.fars)}
                columns |= _identities(subgraph, links.edges, links.types, codes)
                is_inner = columns["targets"] >= 0
                subgraph.add_edges(**{name: it[is_inner] for name, it in columns.items()})
                await call.spend(len(sources) // 2)


async def _read_relationships(subgraph: Subgraph, codes: dict[str, int]) -> None:
    call, selection = subgraph.call, subgraph.selection
    for types in _searches(selection.types):
        async with aclosing(call.store.scan(Search("edges", types))) as pages:
            async for found in pages:
                page = cast("Sequence[Relationship]", found)
                sources = subgraph.indexes([it.source.id for it in page])
                targets = subgraph.indexes([it.target.id for it in page])
                inner = ((sources >= 0) & (targets >= 0)).nonzero()[0]
                kept = [page[it] for it in inner.tolist()]
                subgraph.add_edges(
                    sources=sources.take(inner),
                    targets=targets.take(inner),
                    weights=_stored_weights(selection, kept),
                    **_identities(
                        subgraph, [it.id for it in kept], (it.type for it in kept), codes
                    ),
                )
                await call.spend(2 * len(page))
