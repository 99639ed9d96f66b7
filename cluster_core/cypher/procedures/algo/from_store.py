"""Reads a subgraph from the store, including the transaction's own writes."""

from collections.abc import Iterable, Sequence
from contextlib import aclosing
from typing import cast

import numpy as np

from cluster_core.algorithms.graph import firsts
from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.common.types import EntityId
from cluster_core.cypher.procedures.algo.options import Selection
from cluster_core.cypher.procedures.algo.subgraph import (
    NODE_BYTES,
    NODES_AT_A_TIME,
    Subgraph,
    SubgraphBuilder,
    checked_weights,
    not_a_number,
    searches,
)
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.store import Search
from cluster_core.cypher.values import Relationship

__all__ = ["stored_subgraph"]


async def stored_subgraph(call: Invocation, selection: Selection) -> Subgraph:
    builder = SubgraphBuilder(call, selection)
    subgraph = builder.subgraph
    parts = [subgraph.node_words]
    for labels in searches(selection.labels):
        async with aclosing(call.store.scan(Search("nodes", labels))) as pages:
            async for page in pages:
                call.keep(NODE_BYTES * len(page))
                parts.append(subgraph.words([it.id for it in page]))
                await call.spend(len(page))

    def distinct() -> Array:
        words = np.sort(np.concatenate(parts))
        unique: Array = words[firsts(words)]
        return unique

    subgraph.node_words = await compute(sum(map(len, parts)), distinct)
    codes: dict[str, int] = {}
    if selection.weight is None:
        await _read_adjacency(builder, codes)
    else:
        await _read_relationships(builder, codes)
    subgraph.type_names = list(codes)
    return await builder.finish()


def _identities(
    builder: SubgraphBuilder, ids: Sequence[EntityId], types: Iterable[str], codes: dict[str, int]
) -> dict[str, Array]:
    if not builder.selection.with_relationships:
        return {}
    coded = np.array([codes.setdefault(it, len(codes)) for it in types], np.int32)
    return {"words": builder.subgraph.words(ids), "types": coded}


async def _read_adjacency(builder: SubgraphBuilder, codes: dict[str, int]) -> None:
    """Without weights, no record of a relationship is read."""
    call, subgraph = builder.call, builder.subgraph
    types, typed = builder.selection.types, builder.selection.with_relationships
    for begin in range(0, len(subgraph.node_words), NODES_AT_A_TIME):
        nodes = subgraph.ids(subgraph.node_words[begin : begin + NODES_AT_A_TIME])
        async with aclosing(call.store.expand(nodes, "out", types, typed=typed)) as chunks:
            async for links in chunks:
                sources = subgraph.indexes(links.nodes[: len(links.counts)]).repeat(links.counts)
                columns = {"sources": sources, "targets": subgraph.indexes(links.fars)}
                columns |= _identities(builder, links.edges, links.types, codes)
                is_inner = columns["targets"] >= 0
                builder.add_edges(**{name: it[is_inner] for name, it in columns.items()})
                await call.spend(len(sources) // 2)


async def _read_relationships(builder: SubgraphBuilder, codes: dict[str, int]) -> None:
    call, selection, subgraph = builder.call, builder.selection, builder.subgraph
    for types in searches(selection.types):
        async with aclosing(call.store.scan(Search("edges", types))) as pages:
            async for found in pages:
                page = cast("Sequence[Relationship]", found)
                sources = subgraph.indexes([it.source.id for it in page])
                targets = subgraph.indexes([it.target.id for it in page])
                inner = ((sources >= 0) & (targets >= 0)).nonzero()[0]
                kept = [page[it] for it in inner.tolist()]
                builder.add_edges(
                    sources=sources.take(inner),
                    targets=targets.take(inner),
                    weights=_stored_weights(selection, kept),
                    **_identities(builder, [it.id for it in kept], (it.type for it in kept), codes),
                )
                await call.spend(2 * len(page))


def _stored_weights(selection: Selection, relationships: Iterable[Relationship]) -> Array:
    assert selection.weight is not None
    values = [it.current_properties().get(selection.weight) for it in relationships]
    if not {int, float, type(None)}.issuperset(map(type, values)):
        raise not_a_number(selection)
    is_missing = np.array([it is None for it in values], np.bool_)
    return checked_weights(selection, np.array(values, np.float64), is_missing)
