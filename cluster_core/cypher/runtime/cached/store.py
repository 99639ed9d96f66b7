"""Cached store: serves adjacency and node records from the cache to the operators on objects."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable
from typing import Any, Final

import numpy as np

from cluster_core.columns.data_file import CacheFailed
from cluster_core.columns.traversal import SIDES, Traversal
from cluster_core.columns.view import GraphView
from cluster_core.common.types import EntityId
from cluster_core.cypher.runtime.pipeline import batched
from cluster_core.cypher.runtime.vectors import Relationships
from cluster_core.cypher.store import Links, Store
from cluster_core.cypher.values import Element, Node
from cluster_core.graph.model.entities import Vertex
from cluster_core.scan.plan import Direction

__all__ = ["CachedStore"]

_NODES_AT_A_TIME: Final = 8_192
_RECORDS_AT_A_TIME: Final = 500
_RECORD_WORK: Final = 4
_LOADED_BYTES_MAX: Final = 1 << 20
"""More is loaded by the store, which bounds the size of what one statement loads at a time."""


class CachedStore:
    """A :class:`Store` without changes. All methods but these two are those of ``store``."""

    def __init__(self, store: Store, view: GraphView) -> None:
        self._store = store
        self._view = view

    @property
    def uncached(self) -> Store:
        return self._store

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)

    async def expand(
        self,
        nodes: Iterable[EntityId],
        direction: Direction,
        types: tuple[str, ...] | None,
        *,
        typed: bool = False,
        first: int = 8_192,
    ) -> AsyncGenerator[Links, None]:
        view = self._view
        traversal = await Traversal.of(view, direction, types)
        sizes = (min(size, _NODES_AT_A_TIME) for size in view.sizes(first))
        for ids in batched(list(nodes), _NODES_AT_A_TIME):
            numbers = view.generation.numbers_of(ids)
            for outward in SIDES[direction]:
                side = traversal.side(outward)
                for hops in side.expand(numbers, sizes, with_edges=True, in_order=True):
                    if len(hops.edges):
                        low = int(hops.owners[0])
                        counts = np.bincount(hops.owners - low).tolist()
                        fars, edges = view.vertices.ids(hops.fars), view.edges.ids(hops.edges)
                        names = Relationships(hops.edges, view).types() if typed else ()
                        yield Links(
                            ids[low : low + len(counts)], counts, outward, fars, edges, names
                        )

    async def load(self, elements: Iterable[Element]) -> None:
        view = self._view
        unloaded = [it for it in elements if it.properties is None]
        known: dict[EntityId, Vertex] = {}  # after a join, many rows have the same node
        for nodes in batched([it for it in unloaded if type(it) is Node], _RECORDS_AT_A_TIME):
            if ids := list(dict.fromkeys(it.id for it in nodes if it.id not in known)):
                try:
                    records = await view.records(view.generation.numbers_of(ids), _LOADED_BYTES_MAX)
                except CacheFailed as error:
                    view.tolerate(error)
                    break
                if records is None:
                    continue
                known.update(zip(ids, records, strict=True))
            for node in nodes:
                node.read(known[node.id])
            await view.spend(_RECORD_WORK * len(ids) + len(nodes) // 2)
        if rest := [it for it in unloaded if it.properties is None]:
            await self._store.load(rest)
