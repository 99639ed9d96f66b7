"""Compaction: merges the base and the tail of a generation into the base of the next one.

It reads only the old generation. Before the new one takes over, it derives what statements were
using in the old one, so that they do not slow down afterwards.
"""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, closing
from itertools import takewhile
from typing import Final

import numpy as np

from cluster_core.columns.generation import Generation
from cluster_core.columns.lifecycle.builder import Builder
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.reads.traversal import Traversal
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.external_sort import Rows
from cluster_core.columns.tables.table import Kinds, Table

__all__ = ["carry_over", "merge"]

_ROWS_AT_A_TIME: Final = 8_192


async def merge(view: GraphView, builder: Builder) -> None:
    """Add the versions that ``view`` sees to ``builder``."""
    generation, vertices, edges = view.generation, view.vertices, view.edges
    await view.hold_vertices()
    async with aclosing(_versions(view, vertices)) as runs:
        async for numbers, rows, lengths, payloads in runs:
            await vertices.heads.fetch(rows)
            kinds = _recoded(vertices, rows, builder.vertex_kinds)
            ids, written = vertices.id.take(numbers), vertices.written.take(rows)
            await builder.add_vertices(ids, written, kinds, lengths, payloads)
    async with aclosing(_versions(view, edges)) as runs:
        async for numbers, rows, lengths, payloads in runs:
            await edges.topology.fetch(numbers)
            sources = vertices.id.take(generation.source.take(numbers))
            targets = vertices.id.take(generation.target.take(numbers))
            ids, kinds = edges.id.take(numbers), _recoded(edges, rows, builder.edge_kinds)
            await builder.add_edges(Rows.of(ids, sources, targets, kinds, lengths, payloads))


async def _versions(
    view: GraphView, table: Table
) -> AsyncGenerator[tuple[Array, Array, Array, bytes]]:
    """Yield runs of existing entities: their numbers, rows, and payloads with their lengths."""
    for begin in range(1, end := table.end, _ROWS_AT_A_TIME):
        numbers = np.arange(begin, min(begin + _ROWS_AT_A_TIME, end))
        numbers = numbers[table.previous.take(numbers) == 0]
        numbers = numbers[view.exist(table, numbers)]
        visible = table.rows_at(numbers, view.timestamp)
        async with aclosing(table.stripped_payloads(visible)) as runs:
            async for rows, payloads in runs:
                some, numbers = numbers[: len(rows)], numbers[len(rows) :]
                yield some, rows, np.fromiter(map(len, payloads), np.int32), b"".join(payloads)
                await view.spend(len(rows))


def _recoded(table: Table, rows: Array, kinds: Kinds) -> Array:
    """Return the kinds of ``rows`` in new codes. Kinds without a row thus end with the base."""
    distinct, places = np.unique(table.kind.take(rows), return_inverse=True)
    return np.array([kinds.code_of(table.kinds.names[it]) for it in distinct.tolist()]).take(places)


async def carry_over(
    old: Generation,
    new: Generation,
    view_of: Callable[[tuple[str, ...]], GraphView],
    is_serving: Callable[[], bool],
) -> None:
    """Derive the columns, value indexes and adjacency lists of ``old`` for ``new``.

    ``view_of`` opens a view of ``new`` for some properties. Each step has its own, which holds only
    what that step needs. It stops once ``old`` no longer serves statements.
    """
    for of_vertices, before, table in (
        (True, old.vertices, new.vertices),
        (False, old.edges, new.edges),
    ):
        for kind, names in old.decoded_properties(of_vertices=of_vertices).items():
            if code := table.kinds.codes.get(before.kinds.names[kind]):
                for name in takewhile(lambda _: is_serving(), names):
                    with closing(view_of(names)) as view:
                        await view.decode_kind(table, code, name)
    for key in takewhile(lambda _: is_serving(), old.derived_keys()):
        with closing(view_of(())) as view:
            match key:
                case ("lists", int() | None as edge_kind, bool(outward)):
                    types = None if edge_kind is None else old.edges.kinds.names[edge_kind]
                    await Traversal.of(view, "out" if outward else "in", types, with_edges=False)
                case (tuple(labels), str(name)):
                    await view.index(new.vertices, labels, name, new.held)
                case (tuple(labels), str(name), "edges"):
                    await view.index(new.edges, labels, name, new.held)
