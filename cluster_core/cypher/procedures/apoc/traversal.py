"""Breadth-first and depth-first traversal of the store, with Neo4j's uniqueness modes.

A *branch* is a path that shares its beginning with others. Each is checked for uniqueness, and then
by the filters; one that may be continued waits for its relationships to be read. Nothing is read
until the consumer has taken the branches that are known already.
"""

from collections import defaultdict, deque
from collections.abc import AsyncGenerator, Collection, Hashable, Iterable, Iterator, Mapping
from contextlib import aclosing
from itertools import batched, chain, islice, takewhile
from math import inf
from typing import Final, NamedTuple

from cluster_core.common.types import EntityId
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES, Adjacent, adjacent
from cluster_core.cypher.procedures.apoc.path_filters import PathFilters, Sides
from cluster_core.cypher.procedures.arguments import flag_option, option
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Datum, Kind, Node, Path, Relationship

__all__ = ["Branch", "Neighborhood", "Traverser", "hops_from", "paths_of"]

_PAGE: Final = 1_000
_HOPS_AT_A_TIME: Final = 10_000
"""A breadth-first search expands as many branches together as have about so many relationships."""
_VISIT_WORK_MAX: Final = 500
_RECENT_MAX: Final = 100
"""A depth-first search remembers so many adjacency lists, of at most this length."""
_HOPS_PER_START: Final = 100
"""With more, the fixed cost of a read no longer matters."""
_NEIGHBORHOOD_HOPS_MAX: Final = 40_000
_NEIGHBORHOOD_DEPTH_MAX: Final = 16
_NEIGHBORHOOD_SHARE: Final = 16
"""A neighborhood may take one in so many bytes of a statement's memory."""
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
        first, *hops = [branch.hop for branch in self.backwards()][::-1]
        nodes, relationships = [call.store.node(first.far)], list[Relationship]()
        for hop in hops:
            _extend(call.store, nodes, relationships, hop)
        return Path(nodes, relationships)


def _extend(
    store: Store, nodes: list[Node], relationships: list[Relationship], hop: Adjacent
) -> None:
    near, far = nodes[-1], store.node(hop.far)
    source, target = (near, far) if hop.outward else (far, near)
    nodes.append(far)
    relationships.append(store.relationship(hop.edge, hop.type, source, target))


def paths_of(call: Invocation, branches: Iterable[Branch]) -> Iterator[Path]:
    """Like :meth:`Branch.path` for each. Siblings share the elements of their parent's path."""
    store, parent, stem = call.store, None, None
    for branch in branches:
        if branch.parent is None:
            yield branch.path(call)
            continue
        if stem is None or branch.parent is not parent:
            parent, stem = branch.parent, branch.parent.path(call)
        nodes, relationships = stem.nodes.copy(), stem.relationships.copy()
        _extend(store, nodes, relationships, branch.hop)
        yield Path(nodes, relationships)


class _Frame(NamedTuple):
    """The branches of one depth that remain to be checked, and the memory that they hold."""

    depth: int
    branches: Iterator[Branch]
    size_bytes: int


def _relationship_key(branch: Branch) -> Hashable:
    return branch.hop.key if branch.depth else None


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


class Neighborhood:
    """The surroundings of the starts of a batch of calls, if they are small.

    A read of the column cache takes about as long for a thousand nodes as for one. So the first
    traversal reads for all, level by level, and the others mostly need not read.
    """

    def __init__(self, call: Invocation, starts: Collection[EntityId]) -> None:
        self._call, self._starts = call, starts
        self._filters: PathFilters | None = None
        self._depth = 0.0
        """All paths up to this length are known."""
        self.lists: defaultdict[Hashable, dict[EntityId, list[Adjacent]]] = defaultdict(dict)
        """By the items of their sides."""
        self.labels: dict[EntityId, tuple[str, ...]] = {}

    async def read(self, filters: PathFilters) -> None:
        """Read what the first caller's ``filters`` may follow."""
        call, level = self._call, list(self._starts)
        if self._filters is not None:
            return
        self._filters, depth = filters, 0
        room = call.limits.cypher_memory_bytes_max // (_NEIGHBORHOOD_SHARE * ELEMENT_BYTES)
        room = min(room, _HOPS_PER_START * len(level), _NEIGHBORHOOD_HOPS_MAX)
        await self._read_labels(level, filters)
        while level and depth != filters.max_level and depth < _NEIGHBORHOOD_DEPTH_MAX:
            sides = filters.sides(depth)
            known = self.lists[*sides.items()]
            lists: dict[EntityId, list[Adjacent]] = {it: [] for it in level if it not in known}
            size = len(level)
            for side in sides.items():
                size += sum(await call.store.degrees(level, *side))
            if (room := room - size) < 0:
                break
            call.keep(ELEMENT_BYTES * size)
            async with aclosing(hops_from(call, lists, sides)) as pages:
                async for page in pages:
                    for hop in page:
                        lists[hop.near].append(hop)
            known |= lists
            level, depth = list({hop.far: None for it in level for hop in known[it]}), depth + 1
            await self._read_labels(level, filters)
        self._depth = depth if level else inf

    async def _read_labels(self, nodes: list[EntityId], filters: PathFilters) -> None:
        if filters.label_terms and (view := self._call.view) is not None:
            table, numbers = view.vertices, view.generation.numbers_of(nodes)
            kinds = table.kind.take(view.rows(table, numbers)).tolist()
            found = zip(nodes, kinds, strict=True)
            self.labels.update((node, table.kinds.names[kind]) for node, kind in found if kind)
        await self._call.spend(len(nodes))

    def covers(self, starts: Iterable[EntityId], filters: PathFilters) -> bool:
        """Return True if a traversal will find all its relationships here."""
        depth = filters.max_level if filters.max_level >= 0 else inf
        is_alike = self._filters is not None and self._filters.steps == filters.steps
        return is_alike and depth <= self._depth and all(it in self._starts for it in starts)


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
        self.neighborhood: Neighborhood = call.shared.get(Neighborhood) or Neighborhood(call, ())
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
        labels = await self._labels(page) if filters.label_terms else {}
        work = 4 + filters.label_terms // 4 + (page[0].depth // 2 if self._scope == "PATH" else 0)
        for some in batched(page, 1 + _VISIT_WORK_MAX // work, strict=False):
            await call.spend(work * len(some))
            waiting = len(self._waiting)
            for branch in filter(self._is_unique, some):
                node = branch.hop.far
                is_returned, is_continued = filters.outcome(
                    node, labels.get(node, ()), branch.depth
                )
                if is_returned:
                    returned.append(branch)
                if is_continued:
                    self._waiting.append(branch)
            if added := len(self._waiting) - waiting:
                call.keep(ELEMENT_BYTES * added)
        return returned

    async def _labels(self, page: list[Branch]) -> Mapping[EntityId, tuple[str, ...]]:
        ids, known = dict.fromkeys(it.hop.far for it in page), self.neighborhood.labels
        if ids.keys() <= known.keys():
            return known
        await self._call.load(nodes := list(map(self._call.store.node, ids)))
        return {node.id: node.current_labels() for node in nodes}

    def _is_unique(self, branch: Branch) -> bool:
        """In no mode does a path turn back on the relationship that it has just followed."""
        hop, earlier, is_of_nodes = branch.hop, branch.parent, self._subject == "NODE"
        while earlier is not None:
            if earlier.hop.edge == hop.edge and _relationship_key(earlier) == _relationship_key(
                branch
            ):
                return False
            if self._scope != "PATH":
                break
            if is_of_nodes and earlier.hop.far == hop.far:
                return False
            earlier = earlier.parent
        if self._scope == "PATH":
            return True
        if (
            not self._scope
            or (key := hop.far if is_of_nodes else _relationship_key(branch)) is None
        ):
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
        if (shared := self._shared_lists(nodes, sides)) is not None:
            self._call.keep(ELEMENT_BYTES * sum(map(len, shared.values())))
            return shared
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

    def _shared_lists(
        self, nodes: Collection[EntityId], sides: Sides
    ) -> dict[EntityId, list[Adjacent]] | None:
        known = self.neighborhood.lists.get(tuple(sides.items()), {})
        return {it: known[it] for it in nodes} if all(map(known.__contains__, nodes)) else None

    async def _next_level(self) -> _Frame:
        """Continue all waiting branches, with one hop to each new node."""
        call, depth, parents = self._call, self._waiting[0].depth, dict[EntityId, Branch]()
        while self._waiting:
            parent = self._waiting.popleft()
            parents[parent.hop.far] = parent
            await call.spend(1)
        buckets: dict[bytes, dict[EntityId, Adjacent]] = {}  # one large sort would stall the server

        def add(hops: Iterable[Adjacent]) -> None:
            count = 0
            for hop in (it for it in hops if it.far not in self._seen):
                count += hop.far not in (bucket := buckets.setdefault(hop.far[:1], {}))
                bucket[hop.far] = min(hop, bucket.get(hop.far, hop))
            call.keep(ELEMENT_BYTES * count)

        if (shared := self._shared_lists(parents, sides := self.filters.sides(depth))) is not None:
            for hops in batched(chain.from_iterable(shared.values()), _PAGE, strict=False):
                add(hops)
                await call.spend(2 * len(hops))
        else:
            async with aclosing(hops_from(call, parents, sides)) as pages:
                async for page in pages:
                    add(page)
        size = ELEMENT_BYTES * sum(map(len, buckets.values()))
        if not self._with_paths:
            call.keep(-ELEMENT_BYTES * len(parents))
            parents = {}
        entries = chain.from_iterable(sorted(buckets[it].items()) for it in sorted(buckets))
        children = (Branch(hop, depth + 1, parents.get(hop.near)) for _, hop in entries)
        return _Frame(depth + 1, children, size)
