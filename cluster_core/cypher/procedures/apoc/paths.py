"""``apoc.path.subgraph…`` and ``apoc.neighbors``: breadth-first searches that visit a node once.

Each level is visited in the order of the node ids, so a ``limit`` always keeps the same nodes.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from contextlib import aclosing
from functools import partial
from itertools import chain
from typing import Final, Literal

import numpy as np

from cluster_core.columns.arrays import Array, compute
from cluster_core.columns.breadth_first import BreadthFirstSearch, Reached
from cluster_core.columns.dense_ids import DenseIds
from cluster_core.columns.traversal import Traversal
from cluster_core.columns.view import GraphView
from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, Adjacent, adjacent
from cluster_core.cypher.procedures.arguments import (
    elements_of,
    flag_option,
    integer_option,
    option,
)
from cluster_core.cypher.procedures.signatures import (
    Invocation,
    NodeColumns,
    Pages,
    Records,
    built_in,
)
from cluster_core.cypher.sizes import ITEM_BYTES, require_room
from cluster_core.cypher.values import Datum, Kind, Node
from cluster_core.scan.plan import Direction

__all__ = ["TABLE"]

_PAGE: Final = 1_000
_NODE_OPTIONS: Final = {
    "allowed": ("allowlistNodes", "whitelistNodes"),
    "denied": ("denylistNodes", "blacklistNodes"),
    "ends": ("endNodes",),
    "terminators": ("terminatorNodes",),
}

_Verdict = Literal["include", "pass", "last", "stop", "reject"]
"""A node is returned and expanded, only expanded, only returned, or neither (the last two).

Before ``minLevel``, only a rejected node ends a path.
"""

_FILTER_CHARACTERS_MAX: Final = 10_000
_LABEL_SEPARATOR: Final = re.compile(r"(?<!\\):")


def _terms(text: str) -> list[str]:
    if len(text) > _FILTER_CHARACTERS_MAX:
        raise argument_error(f"a filter may have at most {_FILTER_CHARACTERS_MAX:,} characters")
    if "," in text:
        raise argument_error("sequences of filters are not supported: use a quantified pattern")
    return [term for part in text.split("|") if (term := part.strip())]


def _relationship_filter(text: str) -> dict[Direction, tuple[str, ...] | None]:
    """Return the types to follow in each direction, for ``KNOWS>|<OWNS``. None stands for all."""
    names: dict[Direction, set[str]] = {"out": set(), "in": set()}
    for term in _terms(text) or [""]:
        name = term.strip("<>:` ")
        if "<" not in term:
            names["out"].add(name)
        if ">" not in term or "<" in term:
            names["in"].add(name)
    return {side: None if "" in it else tuple(sorted(it)) for side, it in names.items() if it}


class _LabelFilter:
    """``-A`` rejects, ``/A`` ends a path, ``>A`` is returned, and ``+A`` or ``A`` is allowed."""

    def __init__(self, text: str) -> None:
        self._terms: dict[str, list[frozenset[str]]] = {sign: [] for sign in "-/>+"}
        for term in _terms(text):
            sign, name = (term[0], term[1:]) if term[0] in self._terms else ("+", term)
            parts = _LABEL_SEPARATOR.split(name)
            labels = frozenset(part.strip("` ").replace("\\:", ":") for part in parts) - {"", "*"}
            self._terms[sign].append(labels)
        self.size = sum(map(len, self._terms.values()))
        self.has_ends = bool(self._terms["/"] or self._terms[">"])

    def verdict(self, labels: Collection[str]) -> _Verdict:
        def has(sign: str) -> bool:
            return any(wanted.issubset(labels) for wanted in self._terms[sign])

        if has("-"):
            return "reject"
        if has("/"):
            return "last"
        if has(">"):
            return "include"
        if self._terms["+"] and not has("+"):
            return "reject"
        return "pass" if self.has_ends else "include"


class _Search:
    def __init__(self, call: Invocation, config: Mapping[str, Datum]) -> None:
        self._call = call
        self._config = config
        if option(config, "sequence", Kind.STRING, "").strip():
            raise argument_error("`sequence` is not supported: use a quantified pattern")
        self._sides = _relationship_filter(option(config, "relationshipFilter", Kind.STRING, ""))
        self._labels = _LabelFilter(option(config, "labelFilter", Kind.STRING, ""))
        self._filters_start = flag_option(config, "filterStartNode", False)
        self._first, self._last, self._left = (
            integer_option(config, name, -1) for name in ("minLevel", "maxLevel", "limit")
        )
        self._listed: dict[str, set[EntityId]] = {}
        self._seen: set[EntityId] = set()

    async def pages(self, start: Datum) -> Pages:
        """Yield the nodes that the search returns, nearest first."""
        call = self._call
        for role, names in _NODE_OPTIONS.items():
            current, *older = [
                await elements_of(call, "nodes", self._config.get(it)) for it in names
            ]
            self._listed[role] = {node.id for node in current or chain(*older)}
        level = list(dict.fromkeys(it.id for it in await elements_of(call, "nodes", start)))
        if level and self._left and self._last >= -1:
            if call.view is not None and call.view.generation.numbers_of(level).all():
                pages = self._on_cache(call.view, level)
            else:  # a virtual node has no number
                pages = self._on_store(level)
            async with aclosing(pages):
                async for page in pages:
                    yield page

    async def _on_cache(self, view: GraphView, starts: list[EntityId]) -> Pages:
        numbers_of = view.generation.numbers_of
        traversals = [await Traversal.of(view, *it, with_edges=False) for it in self._sides.items()]
        roots, listed = numbers_of(starts), [numbers_of(it) for it in self._listed.values() if it]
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
            if not (self._left and search.frontier) or search.depth == self._last:
                return
            await search.grow()

    async def _outcomes(self, view: GraphView, part: Reached, listed: list[Array]) -> Array:
        """Like :meth:`_outcome`, once for all nodes that have the same labels and listings."""
        table, kinds, outcomes = view.vertices, np.zeros(len(part.ids), np.int64), []
        if self._labels.size:
            kinds += table.kind.take(view.rows(table, part.vertices))
        classes = kinds
        for numbers in listed:
            classes = 2 * classes + np.isin(part.vertices, numbers)
        places, firsts = DenseIds().assign(classes)
        for id_, kind in zip(table.ids(part.vertices.take(firsts)), kinds[firsts], strict=True):
            outcomes.append(self._outcome(id_, table.kinds.names[kind], int(part.depths[0])))
            await view.spend(3 + self._labels.size // 4)
        await view.spend(30 + len(places) // 20)
        return np.array(outcomes).T.take(places, axis=1)

    async def _on_store(self, level: list[EntityId]) -> Pages:
        self._seen.update(level)
        depth = 0
        while level:
            frontier: list[EntityId] = []
            for begin in range(0, len(level), _PAGE):
                yield await self._visit(level[begin : begin + _PAGE], depth, frontier)
                if not self._left:
                    return
            level = [] if depth == self._last else await self._next_level(frontier)
            depth += 1

    async def _visit(self, ids: list[EntityId], depth: int, frontier: list[EntityId]) -> Records:
        nodes, found = list(map(self._call.store.node, ids)), []
        await self._call.load(nodes if self._labels.size else ())
        for node in nodes:
            labels = node.current_labels() if self._labels.size else ()
            is_returned, is_expanded = self._outcome(node.id, labels, depth)
            if is_returned and self._left:
                found.append([node])
                self._left -= 1
            if is_expanded:
                frontier.append(node.id)
            await self._call.spend(3 + self._labels.size // 4)
        return found

    def _outcome(self, node: EntityId, labels: Collection[str], depth: int) -> tuple[bool, bool]:
        """Return whether a node is returned, and whether it is expanded."""
        verdict = self._verdict(node, labels, is_filtered=depth > 0 or self._filters_start)
        if depth < self._first:
            return False, verdict != "reject"
        return verdict in ("include", "last"), verdict in ("include", "pass")

    def _verdict(self, node: EntityId, labels: Collection[str], *, is_filtered: bool) -> _Verdict:
        allowed, denied, ends, terminators = self._listed.values()
        if not is_filtered:
            return "pass" if ends or terminators or self._labels.has_ends else "include"
        verdict = self._labels.verdict(labels)
        is_end = node in ends or node in terminators
        if verdict == "reject" or node in denied:
            return "reject"
        if allowed and not is_end and node not in allowed:
            return "reject"
        is_returned = verdict != "pass" and (is_end or not (ends or terminators))
        if verdict == "last" or node in terminators:
            return "last" if is_returned else "stop"
        return "include" if is_returned else "pass"

    async def _next_level(self, frontier: list[EntityId]) -> list[EntityId]:
        """Sorts by buckets, because one sort of a large level would stall the event loop."""
        buckets: dict[bytes, list[EntityId]] = {}
        for side, types in self._sides.items() if frontier else ():
            async with aclosing(adjacent(self._call, frontier, side, types)) as pages:
                async for page in pages:
                    new = {it.far for it in page} - self._seen
                    self._call.keep(ELEMENT_BYTES * len(new))
                    self._seen |= new
                    for id_ in new:
                        buckets.setdefault(id_[:1], []).append(id_)
        level: list[EntityId] = []
        for _, bucket in sorted(buckets.items()):
            level += sorted(bucket)
            await self._call.spend(len(bucket))
        return level


def _subgraph(call: Invocation, start: Datum, config: Datum) -> Pages:
    if integer_option(config, "minLevel", -1) > 1:
        raise argument_error("`minLevel` must be 0 or 1 in a subgraph")
    return _Search(call, config or {}).pages(start)


async def _subgraph_nodes(call: Invocation, start: Datum, config: Datum) -> Pages:
    needs_row = flag_option(config, "optional", False)
    async with aclosing(_subgraph(call, start, config)) as pages:
        async for page in pages:
            needs_row = needs_row and not page
            yield page
    if needs_row:
        yield [[None]]


async def _subgraph_all(call: Invocation, start: Datum, config: Datum) -> Records:
    nodes: dict[EntityId, Node] = {}
    async with aclosing(_subgraph(call, start, config)) as pages:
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
    search = _Search(call, {"relationshipFilter": types, **levels})
    async with aclosing(search.pages(node)) as pages:
        async for page in pages:
            yield page


_SUBGRAPH: Final = {"startNode": Kind.ANY, "config": Kind.MAP}

TABLE: Final = (
    built_in(
        "apoc.path.subgraphNodes",
        _SUBGRAPH,
        {"node": Kind.NODE},
        _subgraph_nodes,
        "Lists the nodes that can be reached from the start, nearest first.",
        traverses=True,
    ),
    built_in(
        "apoc.path.subgraphAll",
        _SUBGRAPH,
        {"nodes": Kind.LIST, "relationships": Kind.LIST},
        _subgraph_all,
        "Returns the nodes that can be reached from the start, and all relationships among them.",
        traverses=True,
    ),
    *(
        built_in(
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
