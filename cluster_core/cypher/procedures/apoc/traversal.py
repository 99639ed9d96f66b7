"""Breadth-first and depth-first traversal of the store, with Neo4j's uniqueness modes.

A *branch* is a path that shares its beginning with others. Each is checked for uniqueness, and then
by the filters; one that may be continued waits for its relationships to be read. Nothing is read
until the consumer has taken the branches that are known already.
"""

from collections import deque
from collections.abc import AsyncGenerator, Collection, Hashable, Iterator, Mapping
from contextlib import aclosing
from itertools import chain, islice, pairwise, takewhile
from typing import Final, NamedTuple

from cluster_core.common.types import EntityId
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, Adjacent, adjacent
from cluster_core.cypher.procedures.apoc.path_filters import PathFilters, Sides
from cluster_core.cypher.procedures.arguments import flag_option, option
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.values import Datum, Kind, Path

__all__ = ["Branch", "Traverser", "hops_from"]

_PAGE: Final = 1_000
_HOPS_AT_A_TIME: Final = 10_000
"""A breadth-first search expands as many branches together as have about so many relationships."""
_RECENT_MAX: Final = 100
"""A depth-first search remembers so many adjacency lists, of at most this length."""
_SEEN_BYTES: Final = 100
_UNIQUENESS: Final = {
    "NONE": ("", ""),
    **{
        f"{subject}_{scope}": (subject, "GLOBAL" if scope == "RECENT" else scope)
        for subject in ("NODE", "RELATIONSHIP")
        for scope in ("GLOBAL", "LEVEL", "PATH", "RECENT")
    },
}
"""For each uniqueness mode, the kind of element that is unique, and the scope of the check."""


class Branch(NamedTuple):
    """A path, as its last hop and the path before that. A start has no relationship."""

    hop: Adjacent
    depth: int = 0
    parent: Branch | None = None

    @classmethod
    def start(cls, node: EntityId) -> Branch:
        return cls(Adjacent(node, node, node, "", outward=True))

    def backwards(self) -> Iterator[Branch]:
        branch: Branch | None = self
        while branch is not None:
            yield branch
            branch = branch.parent

    def path(self, call: Invocation) -> Path:
        call.meter.charge(3 * self.depth)
        hops = [branch.hop for branch in self.backwards()][::-1]
        nodes = [call.store.node(hop.far) for hop in hops]
        relationships = [
            call.store.relationship(hop.edge, hop.type, *(ends if hop.outward else ends[::-1]))
            for hop, ends in zip(hops[1:], pairwise(nodes), strict=True)
        ]
        return Path(nodes, relationships)


class _Frame(NamedTuple):
    """The branches of one depth that remain to be checked, and the memory that they hold."""

    depth: int
    branches: Iterator[Branch]
    size_bytes: int


def _relationship_key(branch: Branch) -> Hashable:
    hop = branch.hop
    return (hop.edge, hop.near if hop.outward else hop.far) if branch.depth else None


async def hops_from(
    call: Invocation, nodes: Collection[EntityId], sides: Sides
) -> AsyncGenerator[list[Adjacent]]:
    """Yield pages of the relationships that a filter allows. A loop occurs once."""
    outward = sides.get("out", ())

    def is_repeat(hop: Adjacent) -> bool:
        return hop.near == hop.far and not hop.outward and (outward is None or hop.type in outward)

    for side, types in sides.items():
        async with aclosing(adjacent(call, nodes, side, types)) as pages:
            async for page in pages:
                yield [hop for hop in page if not is_repeat(hop)]


class Traverser:
    """One traversal. Without ``with_paths``, a branch forgets all but its last hop."""

    def __init__(self, call: Invocation, config: Mapping[str, Datum], *, with_paths: bool) -> None:
        self._call = call
        self._with_paths = with_paths
        self.filters = PathFilters(config)
        self._is_depth_first = not flag_option(config, "bfs", True)
        name = option(config, "uniqueness", Kind.STRING, "").upper()
        self._subject, self._scope = _UNIQUENESS.get(name, ("RELATIONSHIP", "PATH"))
        self.is_by_level = not self._is_depth_first and name in ("NODE_GLOBAL", "NODE_RECENT")
        """Each level is visited in the order of the node ids, as on the column cache."""
        self._seen: set[Hashable] = set()
        self._waiting: deque[Branch] = deque()
        self._expanded_max = 1
        self._recent: dict[Hashable, dict[EntityId, list[Adjacent]]] = {}

    async def branches(self, starts: list[EntityId]) -> AsyncGenerator[list[Branch]]:
        """Yield pages of the paths that the filters return."""
        frames = [_Frame(0, map(Branch.start, starts), 0)]
        while frames or self._waiting:
            if self._waiting and (self._is_depth_first or not frames):
                frames.append(await (self._next_level() if self.is_by_level else self._expand()))
            frame = frames[-1]
            may_descend = self._is_depth_first and frame.depth != self.filters.max_level
            if not (page := list(islice(frame.branches, 1 if may_descend else _PAGE))):
                self._call.keep(-frames.pop().size_bytes)
            elif returned := await self._visit(page):
                yield returned

    async def _visit(self, page: list[Branch]) -> list[Branch]:
        call, filters, returned = self._call, self.filters, []
        nodes = {it.hop.far: call.store.node(it.hop.far) for it in page if filters.label_terms}
        await call.load(nodes.values())
        for branch in page:
            walked = branch.depth if self._scope == "PATH" else 0
            await call.spend(4 + filters.label_terms // 4 + walked // 2)
            if not self._is_unique(branch):
                continue
            labels = nodes[branch.hop.far].current_labels() if nodes else ()
            is_returned, is_continued = filters.outcome(branch.hop.far, labels, branch.depth)
            if is_returned:
                returned.append(branch)
            if is_continued:
                call.keep(ELEMENT_BYTES)
                self._waiting.append(branch)
        return returned

    def _is_unique(self, branch: Branch) -> bool:
        """In no mode does a path turn back on the relationship that it has just followed."""
        parent, key = branch.parent, _relationship_key(branch)
        if parent is not None and key == _relationship_key(parent):
            return False
        is_of_nodes = self._subject == "NODE"
        if self._scope == "PATH":
            earlier = parent.backwards() if parent else iter(())
            if is_of_nodes:
                return all(it.hop.far != branch.hop.far for it in earlier)
            return key not in map(_relationship_key, earlier)
        if not self._scope or (key := branch.hop.far if is_of_nodes else key) is None:
            return True
        if (key := (key, branch.depth) if self._scope == "LEVEL" else key) in self._seen:
            return False
        self._call.keep(_SEEN_BYTES)
        self._seen.add(key)
        return True

    async def _expand(self) -> _Frame:
        """Continue the first waiting branches, in their order."""
        depth = self._waiting[0].depth
        first = islice(self._waiting, self._expanded_max)
        parents = list(takewhile(lambda it: it.depth == depth, first))
        lists = await self._lists([self._waiting.popleft().hop.far for _ in parents], depth)
        count = sum(map(len, lists.values()))
        fitting = len(parents) * _HOPS_AT_A_TIME // (count + 1)
        self._expanded_max = max(1, min(4 * self._expanded_max, fitting, _PAGE))
        children = (Branch(hop, depth + 1, it) for it in parents for hop in lists[it.hop.far])
        # Breadth first, the parents live on in their descendants.
        return _Frame(depth + 1, children, ELEMENT_BYTES * (count + self._is_depth_first))

    async def _lists(self, nodes: list[EntityId], depth: int) -> dict[EntityId, list[Adjacent]]:
        """Read and count the hops from nodes. Depth first, many paths return to the same few."""
        sides = self.filters.sides(depth)
        if known := self._recent.get(key := (nodes[0], id(sides))):
            self._call.keep(ELEMENT_BYTES * len(known[nodes[0]]))
            return known
        lists: dict[EntityId, list[Adjacent]] = {node: [] for node in nodes}
        async with aclosing(hops_from(self._call, lists, sides)) as pages:
            async for page in pages:
                self._call.keep(ELEMENT_BYTES * len(page))
                for hop in page:
                    lists[hop.near].append(hop)
        if self._is_depth_first and len(lists[nodes[0]]) <= _RECENT_MAX:
            if len(self._recent) == _RECENT_MAX:
                del self._recent[next(iter(self._recent))]
            self._recent[key] = lists
        return lists

    async def _next_level(self) -> _Frame:
        """Continue all waiting branches, with one hop to each new node."""
        call, depth, parents = self._call, self._waiting[0].depth, dict[EntityId, Branch]()
        while self._waiting:
            parent = self._waiting.popleft()
            parents[parent.hop.far] = parent
            await call.spend(1)
        buckets: dict[bytes, dict[EntityId, Adjacent]] = {}  # one large sort would stall the server
        async with aclosing(hops_from(call, parents, self.filters.sides(depth))) as pages:
            async for page in pages:
                for hop in (it for it in page if it.far not in self._seen):
                    if hop.far not in (bucket := buckets.setdefault(hop.far[:1], {})):
                        call.keep(ELEMENT_BYTES)
                    bucket[hop.far] = min(hop, bucket.get(hop.far, hop))
        size = ELEMENT_BYTES * sum(map(len, buckets.values()))
        if not self._with_paths:
            call.keep(-ELEMENT_BYTES * len(parents))
            parents = {}
        entries = chain.from_iterable(sorted(buckets[it].items()) for it in sorted(buckets))
        children = (Branch(hop, depth + 1, parents.get(hop.near)) for _, hop in entries)
        return _Frame(depth + 1, children, size)
