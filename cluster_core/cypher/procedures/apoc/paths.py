"""``apoc.path`` and ``apoc.neighbors``: the paths or nodes that a filtered traversal reaches.

A breadth-first search for nodes runs on the column cache if it can. It visits the nodes in the same
order as on the store, so a ``limit`` always keeps the same ones.
"""

from collections.abc import Mapping
from contextlib import aclosing
from functools import partial
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.columns.reads.breadth_first import BreadthFirstSearch, Reached
from cluster_core.columns.reads.traversal import Traversal
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, Adjacent, adjacent
from cluster_core.cypher.procedures.apoc.traversal import Neighborhood, Traverser, paths_of
from cluster_core.cypher.procedures.arguments import (
    elements_of,
    flag_option,
    integer_option,
    present,
)
from cluster_core.cypher.procedures.signatures import (
    Calls,
    Invocation,
    NodeColumns,
    Output,
    Pages,
    Records,
    built_in,
)
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, require_room
from cluster_core.cypher.values import Datum, Kind, Node

__all__ = ["TABLE"]

_PAGE: Final = 1_000


class _Search:
    """One call. Its records are paths, or only their last nodes."""

    def __init__(self, call: Invocation, config: Mapping[str, Datum], *, with_paths: bool) -> None:
        self._call = call
        self._with_paths = with_paths
        self._traverser = Traverser(call, config, with_paths=with_paths)
        self._filters = self._traverser.filters
        self._left = integer_option(config, "limit", -1)
        self._needs_row = flag_option(config, "optional", False)

    async def pages(self, start: Datum) -> Pages:
        await self._filters.find_listed(self._call)
        starts = [node.id for node in await elements_of(self._call, "nodes", start)]
        if starts and self._left and self._filters.max_level >= -1:
            if self._left < 0 and Neighborhood in self._call.shared:
                await self._traverser.neighborhood.read(self._filters)
            async with aclosing(self._from(starts)) as pages:
                async for page in pages:
                    self._needs_row = False
                    yield page
        if self._needs_row:
            yield [[None]]

    def _from(self, starts: list[EntityId]) -> Pages:
        view, has_one_step = self._call.view, len(self._filters.steps) == 1
        if view is None or self._with_paths or not (self._traverser.is_by_level and has_one_step):
            return self._on_store(starts)
        if self._traverser.neighborhood.covers(starts, self._filters):
            return self._on_store(starts)
        if not view.generation.numbers_of(starts).all():  # a virtual node has no number
            return self._on_store(starts)
        return self._on_cache(view, list(dict.fromkeys(starts)))

    async def _on_cache(self, view: GraphView, starts: list[EntityId]) -> Pages:
        numbers_of, (sides,) = view.generation.numbers_of, self._filters.steps
        traversals = [await Traversal.of(view, *it, with_edges=False) for it in sides.items()]
        roots, listed = numbers_of(starts), [numbers_of(it) for it in self._filters.listed if it]
        search = BreadthFirstSearch(view, traversals, roots, self._call.keep, is_one_tree=True)
        while search.frontier:
            level, search.frontier, returned = search.frontier, [], []
            for part in level:
                is_returned, is_expanded = await self._outcomes(view, part, listed)
                returned.append(part.vertices[is_returned])
                search.frontier += [part.where(is_expanded)] if is_expanded.any() else []
            found = np.concatenate(returned)
            if search.depth:
                found = found.take(await compute(len(found), view.vertices.id.take(found).argsort))
            found = found[: self._left] if self._left > 0 else found
            self._left -= len(found)
            for begin in range(0, len(found), size := view.batch_rows):
                yield NodeColumns(found[begin : begin + size], ())
            if not (self._left and search.frontier):
                return
            await search.grow()

    async def _outcomes(self, view: GraphView, part: Reached, listed: list[Array]) -> Array:
        """Ask the filters once for all nodes that have the same labels and listings."""
        table, kinds, outcomes = view.vertices, np.zeros(len(part.ids), np.int64), []
        if self._filters.label_terms:
            kinds += table.kind.take(view.rows(table, part.vertices))
        classes = kinds
        for numbers in listed:
            classes = 2 * classes + np.isin(part.vertices, numbers)
        places, firsts = DenseIds().assign(classes)
        for id_, kind in zip(table.ids(part.vertices.take(firsts)), kinds[firsts], strict=True):
            labels = table.kinds.names[kind]
            outcomes.append(self._filters.outcome(id_, labels, int(part.depths[0])))
            await view.spend(3 + self._filters.label_terms // 4)
        await view.spend(30 + len(places) // 20)
        return np.array(outcomes).T.take(places, axis=1)

    async def _on_store(self, starts: list[EntityId]) -> Pages:
        call = self._call
        async with aclosing(self._traverser.branches(starts)) as pages:
            async for page in pages:
                found = page[: self._left] if self._left > 0 else page
                self._left -= len(found)
                nodes = (call.store.node(it.hop.far) for it in found)
                yield zip(paths_of(call, found) if self._with_paths else nodes)
                if not self._left:
                    return


def _expand_config(call: Invocation, start: Datum, config: Datum) -> Pages:
    return _Search(call, config or {}, with_paths=True).pages(start)


def _expand(call: Invocation, start: Datum, *options: Datum) -> Pages:
    names = "relationshipFilter", "labelFilter", "minLevel", "maxLevel"
    return _expand_config(call, start, dict(zip(names, options, strict=True)))


def _simple_paths(call: Invocation, start: Datum, end: Datum, types: Datum, length: Datum) -> Pages:
    config = {"relationshipFilter": types, "maxLevel": max(present(length, "maxNodes"), 0)}
    config |= {"terminatorNodes": [end], "filterStartNode": True}
    config |= {"uniqueness": "NODE_PATH", "bfs": False}
    return _expand_config(call, None if end is None else start, config)


def _subgraph(call: Invocation, start: Datum, config: Datum, *, with_paths: bool = False) -> Pages:
    if integer_option(config, "minLevel", -1) > 1:
        raise argument_error("`minLevel` must be 0 or 1 in a subgraph or spanning tree")
    config = {**(config or {}), "uniqueness": "NODE_GLOBAL"}
    return _Search(call, config, with_paths=with_paths).pages(start)


async def _subgraph_all(call: Invocation, start: Datum, config: Datum) -> Records:
    nodes: dict[EntityId, Node] = {}
    async with aclosing(_subgraph(call, start, {**(config or {}), "optional": False})) as pages:
        async for page in pages:
            if isinstance(page, NodeColumns):
                assert call.view is not None
                for begin in range(0, len(page.nodes), _PAGE):
                    ids = call.view.vertices.ids(page.nodes[begin : begin + _PAGE])
                    call.keep(ELEMENT_BYTES * len(ids))
                    nodes.update((id_, call.store.node(id_)) for id_ in ids)
                    await call.spend(len(ids))
            else:
                nodes.update((node.id, node) for (node,) in page)
            require_room(ITEM_BYTES * len(nodes))
    inside: dict[EntityId, list[Adjacent]] = {}
    count = 0
    async with aclosing(adjacent(call, list(nodes), "out")) as entries:
        async for some in entries:
            kept = [it for it in some if it.far in nodes]
            call.keep(ELEMENT_BYTES * len(kept))
            require_room(ITEM_BYTES * (count := count + len(kept)))
            for entry in kept:
                inside.setdefault(entry.near, []).append(entry)
    relationships = []
    for id_ in nodes:
        for entry in sorted(inside.get(id_, ())):
            relationships.append(entry.relationship(call.store))
            await call.spend(3)
    return [[list(nodes.values()), relationships]]


async def _neighbors(
    call: Invocation, node: Datum, types: Datum, distance: Datum, *, exact: bool
) -> Pages:
    """An empty filter follows every relationship, as in the other traversals."""
    if distance is None or distance < 1:
        return
    levels = {"minLevel": distance if exact else 1, "maxLevel": distance}
    config = {"relationshipFilter": types, "uniqueness": "NODE_GLOBAL", **levels}
    search = _Search(call, config, with_paths=False)
    async with aclosing(search.pages(node)) as pages:
        async for page in pages:
            yield page


async def _share_reads(call: Invocation, calls: Calls) -> list[Output | None]:
    if call.view is not None:
        starts = {start.id: None for start, *_ in calls if type(start) is Node}
        call.shared[Neighborhood] = Neighborhood(call, starts)
    return []


_searching: Final = partial(built_in, ahead=_share_reads, loads_arguments=True)
_CONFIGURED: Final = {"startNode": Kind.ANY, "config": Kind.MAP}

TABLE: Final = (
    _searching(
        "apoc.algo.allSimplePaths",
        {
            **dict.fromkeys(("startNode", "endNode"), Kind.NODE),
            "relTypesAndDirections": Kind.STRING,
            "maxNodes": Kind.INTEGER,
        },
        {"path": Kind.PATH},
        _simple_paths,
        "Lists the paths between two nodes that repeat no node, up to `maxNodes` relationships.",
    ),
    _searching(
        "apoc.path.expand",
        {
            "startNode": Kind.ANY,
            **dict.fromkeys(("relFilter", "labelFilter"), Kind.STRING),
            **dict.fromkeys(("minDepth", "maxDepth"), Kind.INTEGER),
        },
        {"path": Kind.PATH},
        _expand,
        "Lists the paths from the start that repeat no relationship, shortest first.",
    ),
    _searching(
        "apoc.path.expandConfig",
        _CONFIGURED,
        {"path": Kind.PATH},
        _expand_config,
        "Lists the paths from the start that the options allow.",
    ),
    _searching(
        "apoc.path.spanningTree",
        _CONFIGURED,
        {"path": Kind.PATH},
        partial(_subgraph, with_paths=True),
        "Lists one path to each node that can be reached from the start.",
    ),
    _searching(
        "apoc.path.subgraphNodes",
        _CONFIGURED,
        {"node": Kind.NODE},
        _subgraph,
        "Lists the nodes that can be reached from the start, nearest first.",
        traverses=True,
    ),
    _searching(
        "apoc.path.subgraphAll",
        _CONFIGURED,
        {"nodes": Kind.LIST, "relationships": Kind.LIST},
        _subgraph_all,
        "Returns the nodes that can be reached from the start, and all relationships among them.",
        traverses=True,
    ),
    *(
        _searching(
            f"apoc.neighbors.{name}",
            {"node": Kind.NODE, "relTypes": Kind.STRING, "distance": Kind.INTEGER},
            {"node": Kind.NODE},
            partial(_neighbors, exact=name == "athop"),
            f"Lists the other nodes whose distance is {how} this many relationships.",
            "",
            1,
        )
        for name, how in (("tohop", "at most"), ("athop", "exactly"))
    ),
)
