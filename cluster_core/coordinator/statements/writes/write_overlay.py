"""Read-your-writes overlay: merges a transaction's write buffer into its snapshot reads."""

from collections import Counter
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Callable,
    Collection,
    Hashable,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from itertools import chain, product, repeat, takewhile
from math import prod
from typing import Final, NamedTuple, cast

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.time_slice import in_chunks, in_slices
from cluster_core.common.types import ID_BYTES, Digest, EntityId, id_of
from cluster_core.coordinator.statements.reads.index_candidates import RECORDS_PER_SEEK
from cluster_core.coordinator.statements.reads.snapshot_reader import (
    KINDS,
    PAGE_MAX,
    SnapshotReader,
)
from cluster_core.coordinator.statements.reads.statistics import Sampler
from cluster_core.coordinator.statements.writes.adjacency_cache import AdjacencyCache
from cluster_core.coordinator.statements.writes.change_index import labels_of
from cluster_core.coordinator.statements.writes.elements import (
    Elements,
    weight_of_all,
)
from cluster_core.coordinator.statements.writes.seek_directory import SeekDirectories
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.cypher.semantics.property_values import (
    are_short,
    equals_nothing,
    key_bytes,
    lookup_key,
    values_key,
)
from cluster_core.cypher.store import Links, Of, Search
from cluster_core.cypher.values import Datum, Element, Node, Relationship, identity_of
from cluster_core.errors import TooLarge
from cluster_core.graph.indexes.definitions import IndexDefinition, properties_of
from cluster_core.graph.indexes.unique import UniqueKey
from cluster_core.graph.model.entities import Entity, Vertex
from cluster_core.graph.model.records import VERTEX
from cluster_core.graph.model.values import Value, problem_of, problem_of_text
from cluster_core.scan.ordering import compile_order
from cluster_core.scan.pairs import Pair
from cluster_core.scan.plan import (
    GROUP_BY_LABEL,
    AllOf,
    Comparison,
    Direction,
    OrderBy,
    Where,
    check_where,
)
from cluster_core.scan.predicates import compile_where, encode_where
from cluster_core.scan.ranges import RANGES_MAX
from cluster_core.scan.scatter_gather import Hop
from cluster_core.scan.task_context import PAUSE_AFTER

__all__ = ["WriteOverlay"]

SEEK_VALUES_MAX: Final = 2_000
"""Values per scan, or per lookup of unique keys."""
KEYS_PER_PAGE: Final = 200
"""Unique keys per page of a scan. So many of the largest records can be loaded together."""
UNIQUE_KEYS_MAX: Final = 10_000
"""A search that lists more combinations of values scans the label instead."""
CACHED_SCANS_MAX: Final = 32
"""So many recent counts, and scans of at most one page, are cached for rows that repeat them."""
_CLASSES: Final[dict[Of, type[Element]]] = {"nodes": Node, "edges": Relationship}
_KEY_BYTES: Final = 512
"""Cached lookup keys of this total size count as one element of memory."""

_Fits = Callable[[Sequence[str], Mapping[str, Value]], bool]
_Wanted = dict[Hashable, Sequence[Value]]
"""Property values to look up, by their :func:`lookup_key`."""


class _UniqueLookup(NamedTuple):
    """The keys of a unique index that a search lists: every combination of ``values``."""

    definition: IndexDefinition
    values: list[list[Value]]
    """For each property of the index, the values that it may have."""
    size: int


class WriteOverlay:
    """Implements the read methods of ``cypher.store.Store``."""

    def __init__(
        self,
        snapshot_reader: SnapshotReader,
        elements: Elements,
        changes: WriteBuffer,
        sampler: Sampler,
        limits: LimitConfig,
    ) -> None:
        self._snapshot_reader = snapshot_reader
        self._elements = elements
        self._changes = changes
        self._sampler = sampler
        self._limits = limits
        self._scanned: dict[Hashable, list[Element]] = {}
        self._counted: dict[Hashable, int] = {}
        self._sought: dict[tuple[tuple[str, ...], ...], dict[Hashable, list[Node]]] = {}
        self._owners: dict[UniqueKey, Digest | None] = {}
        self._paired: dict[tuple[str, ...] | None, dict[Pair, Sequence[Relationship]]] = {}
        self._adjacency = AdjacencyCache(snapshot_reader, elements.weigh)
        self._directories: SeekDirectories | None = None
        self._cached_weight = 0

    def forget(self) -> None:
        """Drop all that is cached of the snapshot, which is about to be replaced."""
        self._scanned, self._sought, self._owners, self._paired = {}, {}, {}, {}
        self.end_statement()
        self._weigh_cached(-self._cached_weight)
        self._adjacency.clear()

    def end_statement(self) -> None:
        """A later statement must search again, because it may also have to lock what it finds."""
        self._counted = {}
        if self._directories is not None:
            self._directories.release()
            self._directories = None

    def _weigh_cached(self, weight: int) -> None:
        self._cached_weight += weight
        self._elements.weigh(weight)

    @property
    def _caches(self) -> bool:
        """Results are cached only if their elements are those of the identity map."""
        return self._elements.keeps

    def _is_label(self, label: str) -> bool:
        """Return whether ``label`` is valid. No entity has an invalid one."""
        is_text = "\0" not in label and problem_of_text(label) is None
        return is_text and 0 < len(label) <= self._limits.label_bytes_max

    def _is_possible(self, search: Search) -> bool:
        check_where(search.where)
        return all(map(self._is_label, search.labels))

    # Scans.

    async def scan(
        self, search: Search, first: int, order: OrderBy | None
    ) -> AsyncGenerator[Sequence[Element]]:
        if not self._is_possible(search):
            return
        superseded, count = self._changes.superseded, len(self._changes.superseded)

        def unchanged(page: list[Element]) -> list[Element]:
            """Leave out the elements that had changed when the scan began."""
            return [one for one in page if superseded.get(identity_of(one), count) >= count]

        own = await self._changed(search) if self._changes.touched else []
        if order is not None and own:
            async for page in self._pages(search, PAGE_MAX, None):
                own += unchanged(page)
            place = compile_order((order,))
            own.sort(key=lambda one: place(one.properties or {}))
        else:
            read = self._cached_pages if self._caches else self._pages
            async for page in read(search, first, order):
                if kept := unchanged(page) if count else page:
                    yield kept
        for some in in_chunks(own, PAGE_MAX):
            yield some

    async def _cached_pages(
        self, search: Search, first: int, order: OrderBy | None
    ) -> AsyncGenerator[list[Element]]:
        key = search.of, search.labels, encode_where(search.where), order
        if key in self._scanned and not self._changes.deleted_hubs:
            yield self._scanned[key]
            return
        found: list[Element] = []
        async for page in self._pages(search, first, order):
            if len(found) <= PAGE_MAX:
                found += page
            yield page
        if self._caches and len(found) <= PAGE_MAX and len(key[2]) <= _KEY_BYTES:
            if len(self._scanned) >= CACHED_SCANS_MAX:
                del self._scanned[next(iter(self._scanned))]
            self._scanned[key] = found

    async def _pages(
        self, search: Search, first: int, order: OrderBy | None
    ) -> AsyncGenerator[list[Element]]:
        """Yield pages of the snapshot alone."""
        lookup = await self._unique_lookup(search)
        if lookup is None or (order is not None and lookup.size > 1):
            search = await self._by_best_index(search)
            async for page in self._snapshot_reader.pages(search, first, order):
                yield await self._elements.of_page(self._outside_hubs(page))
            return
        fits, seen = _fitting(search), set[Digest]()
        for some in in_chunks(map(list, product(*lookup.values)), KEYS_PER_PAGE):
            owners = await self._snapshot_reader.owners(lookup.definition, some)
            # A read that skips intents may find a vertex under both its old and its new key.
            new = {one.digest: one for one in owners if one.digest not in seen}
            seen.update(new)
            yield await self._elements.of_each(
                [owner for owner in new.values() if fits(owner.labels, owner.properties)]
            )

    async def _by_best_index(self, search: Search) -> Search:
        """Among several indexes for the equalities of a search, prefer the most selective."""
        if len(listed := _listed_values(search.where)) < 2:
            return search
        indexes = await self._snapshot_reader.indexes_on(search.labels)
        usable = [index for index in indexes if not index.unique and index.property in listed]
        if len(usable) < 2:
            return search
        entries = {}
        for index in usable:
            sample = await self._sampler.of(KINDS[search.of], index.label)
            count, names = (
                max(sample.count, 1),
                takewhile(listed.__contains__, properties_of(index)),
            )
            shares = (min(len(listed[it]) * sample.per_value(it) / count, 1) for it in names)
            entries[index.id] = max(count * prod(shares), 1)
        if len(set(entries.values())) == 1:
            return search
        return search._replace(preferred_index=min(entries, key=entries.__getitem__))

    def _outside_hubs(self, page: list[Entity]) -> list[Entity]:
        """Leave out the edges of deleted hubs."""
        if not (hubs := self._changes.deleted_hubs):
            return page
        return [
            one
            for one in page
            if isinstance(one, Vertex) or hubs.isdisjoint((id_of(one.source), id_of(one.target)))
        ]

    async def _unique_lookup(self, search: Search) -> _UniqueLookup | None:
        """Return the lookup with the fewest keys, among the unique indexes that serve a search."""
        listed = _listed_values(search.where) if search.of == "nodes" else {}
        if not listed:
            return None
        best = None
        for index in await self._snapshot_reader.indexes_on(search.labels):
            if index.unique and listed.keys() >= set(index.unique):
                values = list(map(listed.__getitem__, index.unique))
                size = prod(map(len, values))
                if size <= UNIQUE_KEYS_MAX and (best is None or size < best.size):
                    best = _UniqueLookup(index, values, size)
        return best

    async def _changed(self, search: Search) -> list[Element]:
        """Return the changed elements that now match the search."""
        found: list[Element] = []
        if self._changes.touched and (candidates := await self._changed_candidates(search)):
            if search.where is None and len(search.labels) < 2:
                return list(candidates)
            fits = _fitting(search)
            async for some in in_slices(list(candidates), PAUSE_AFTER):
                found += [one for one in some if fits(labels_of(one), one.properties or {})]
        return found

    async def _changed_candidates(self, search: Search) -> Collection[Element]:
        """Return a small superset of :meth:`_changed`, by one label or one property."""
        indexes, kind = self._changes.indexes, _CLASSES[search.of]
        best = min(map(await indexes.by_label(kind), search.labels or (None,)), key=len)
        for name, values in _listed_values(search.where).items():
            if len(values) < len(best):
                keys = dict.fromkeys(lookup_key((value,)) for value in values)
                found = list(map(await indexes.by_values(kind, (name,)), keys))
                if sum(map(len, found)) < len(best):
                    best = [one for some in found for one in some]
        return best

    async def _replaced(self, of: Of) -> AsyncGenerator[list[Entity]]:
        """Yield the snapshot's records of the changed elements."""
        changed = map(self._changes.touched.__getitem__, list(self._changes.superseded))
        async for some in in_slices(changed, PAUSE_AFTER):
            await self._elements.load(wanted := [it for it in some if type(it) is _CLASSES[of]])
            yield [one.record for one in wanted if one.record is not None]

    @property
    def _must_scan_edges(self) -> bool:
        """True if the snapshot's count cannot be corrected by the changes. Under read committed,
        a changed relationship may have been hidden since, with one of its ends."""
        policy, changes = self._snapshot_reader.policy, self._changes
        may_be_hidden = policy and changes.superseded and not policy.nodes.shows_matches(())
        return bool(changes.deleted_hubs or may_be_hidden)

    async def count(self, search: Search) -> int:
        if not self._is_possible(search):
            return 0
        has_unlisted = search.of == "edges" and self._must_scan_edges
        if has_unlisted or await self._unique_lookup(search) is not None:
            return sum([len(page) async for page in self.scan(search, 1, None)])
        stored = await self._stored_count(search)
        if not self._changes.touched:
            return stored
        fits, gone = _fitting(search), 0
        async for replaced in self._replaced(search.of):
            gone += sum(fits(_stored_labels(one), one.properties) for one in replaced)
        return stored - gone + len(await self._changed(search))

    async def _stored_count(self, search: Search) -> int:
        key = search.of, search.labels, encode_where(search.where)
        if key in self._counted:
            return self._counted[key]
        (row,) = await self._snapshot_reader.counts(search)
        if self._caches and len(key[2]) <= _KEY_BYTES:
            if len(self._counted) >= CACHED_SCANS_MAX:
                del self._counted[next(iter(self._counted))]
            self._counted[key] = row.count
        return row.count

    async def count_by_label(self, of: Of) -> dict[str, int]:
        if of == "edges" and self._must_scan_edges:
            types: Counter[str] = Counter()
            async for page in self.scan(Search(of), PAGE_MAX, None):
                types.update(one.type for one in cast("Sequence[Relationship]", page))
            return dict(types)
        rows = await self._snapshot_reader.counts(Search(of), GROUP_BY_LABEL)
        counts = Counter({row.group: row.count for row in rows if isinstance(row.group, str)})
        async for replaced in self._replaced(of):
            counts.subtract(label for one in replaced for label in _stored_labels(one))
        async for changed in in_slices(await self._changed(Search(of)), PAUSE_AFTER):
            counts.update(label for one in changed for label in labels_of(one))
        return dict(+counts)

    # Node lookups by value.

    async def seek(
        self, labels: tuple[str, ...], names: tuple[str, ...], wanted: Sequence[Sequence[Datum]]
    ) -> list[list[Node]]:
        if not all(map(self._is_label, labels)):
            return [[] for _ in wanted]
        known = self._sought.setdefault((labels, names), {}) if self._caches else {}
        keys: list[Hashable] = []
        missing: _Wanted = {}
        async for some in in_slices(wanted, PAUSE_AFTER):
            keys += (more := _lookup_keys(some))
            missing |= {key: it for key, it in zip(more, some, strict=True) if key not in known}
        if missing.pop(None, None) is not None and len(keys) > 1 and labels and self._caches:
            # A prefetch has null for each key that only the call of its row can give.
            population = await self._sampler.of(VERTEX, labels[0])
            self._seek_directories().expect(labels, names, keys.count(None), int(population.count))
        if missing and self._caches:
            self._weigh_cached(len(missing) + sum(map(key_bytes, missing)) // _KEY_BYTES)
        if missing:
            known |= await self._seek(labels, names, missing)
        # Compute each key once: a thousand rows may match the same million nodes.
        left = {key: [] if key is None else known[key] for key in keys}
        if self._changes.touched:
            own = await self._changes.indexes.by_values(Node, names)
            for key, stored in left.items():
                if (changed := own(key)) or stored:
                    left[key] = self._with_own_writes(labels, stored, changed)
        return [left[key] for key in keys]

    async def key_owners(
        self, labels: tuple[str, ...], names: tuple[str, ...], columns: Sequence[Sequence[Value]]
    ) -> list[Node | None] | None:
        if not (self._caches and all(map(self._is_label, labels))):
            return None
        if (index := _unique_among(await self._snapshot_reader.indexes_on(labels), names)) is None:
            return None
        keyed = [columns[names.index(name)] for name in index.unique]
        known_before = len(self._owners)
        digests = await self._snapshot_reader.owner_digests(index, keyed, self._owners)
        self._weigh_cached(len(self._owners) - known_before)
        nodes = self._elements.of_digests(digests)
        is_whole = len(labels) == 1 and len(names) == len(keyed)
        if is_whole and not self._changes.touched:
            return nodes
        keys = _lookup_keys(list(zip(*columns, strict=True)))
        if not is_whole:
            await self._elements.load(filter(None, nodes))
            required = frozenset(labels)
            for at, node in enumerate(nodes):
                if node and (record := node.record):
                    has_values = values_key(record.properties, names) == keys[at]
                    nodes[at] = node if has_values and required.issubset(record.labels) else None
        if touched := self._changes.touched:
            own = await self._changes.indexes.by_values(Node, names)
            for at, (node, changed) in enumerate(zip(nodes, map(own, keys), strict=True)):
                if changed or (node and node.id in touched):
                    matches = self._with_own_writes(labels, [node] if node else [], changed)
                    if len(matches) > 1:
                        return None
                    nodes[at] = matches[0] if matches else None
        return nodes

    async def _seek(
        self, labels: tuple[str, ...], names: tuple[str, ...], wanted: _Wanted
    ) -> dict[Hashable, list[Node]]:
        """Look up values in the snapshot. A round may also return candidates of other rounds."""
        found: dict[Hashable, list[Node]] = {key: [] for key in wanted}
        held, required = 0, frozenset(labels)
        indexes = await self._snapshot_reader.indexes_on(labels)
        unique = _unique_among(indexes, names)
        size = (
            SEEK_VALUES_MAX if unique else await self._values_per_scan(indexes, names, len(wanted))
        )
        for some in map(dict, in_chunks(wanted.items(), size)):
            async for page in self._candidates(labels, names, some, indexes):
                matches = [
                    (key, vertex)
                    for vertex in page
                    if (key := values_key(vertex.properties, names)) in some
                    and required.issubset(vertex.labels)
                ]
                nodes = await self._elements.of_page([vertex for _, vertex in matches])
                for (key, _), node in zip(matches, cast("list[Node]", nodes), strict=True):
                    found[key].append(node)
                held += len(matches) + await weight_of_all(
                    [vertex.properties for _, vertex in matches]
                )
                if held > (most := self._limits.query_held_max):
                    detail = (
                        f"a join by values may find {most} nodes at a time, or fewer large ones"
                    )
                    raise TooLarge.beyond("query_held_max", most, detail)
        return found

    async def _values_per_scan(
        self, indexes: list[IndexDefinition], names: tuple[str, ...], count: int
    ) -> int:
        """Return as many values as an index looks up individually, unless a full scan is
        cheaper.
        """
        index = next((one for one in indexes if not one.unique and one.property in names), None)
        if index is None or count <= RANGES_MAX:
            return SEEK_VALUES_MAX
        population = await self._sampler.of(VERTEX, index.label)
        is_less = population.count < min(count, SEEK_VALUES_MAX) * RECORDS_PER_SEEK
        return SEEK_VALUES_MAX if is_less else RANGES_MAX

    async def _candidates(
        self,
        labels: tuple[str, ...],
        names: tuple[str, ...],
        by_key: _Wanted,
        indexes: list[IndexDefinition],
    ) -> AsyncGenerator[list[Vertex]]:
        wanted = list(by_key.values())
        if (unique := _unique_among(indexes, names)) is not None:
            if names != unique.unique:
                places = list(map(names.index, unique.unique))
                wanted = [[one[place] for place in places] for one in wanted]
            yield await self._snapshot_reader.owners(unique, wanted)
            return
        # Unlike in a client's query, the operand of ``in`` may contain lists here.
        among = [
            Comparison(name, "in", cast("Value", [one[place] for one in wanted]))
            for place, name in enumerate(names)
        ]
        search = Search("nodes", labels, AllOf(tuple(among)))
        is_indexed = any(not index.unique and index.property in names for index in indexes)
        pages: AsyncIterator[Sequence[Entity]]
        if is_indexed or not self._caches:
            pages = self._snapshot_reader.pages(await self._by_best_index(search), PAGE_MAX)
        else:
            pages = self._seek_directories().candidates(search, names, list(by_key))
        async for page in pages:
            yield cast("list[Vertex]", page)

    def _seek_directories(self) -> SeekDirectories:
        self._directories = self._directories or SeekDirectories(
            self._snapshot_reader, self._limits.query_scanned_max, self._elements.account
        )
        return self._directories

    def _with_own_writes(
        self, labels: tuple[str, ...], stored: list[Node], own: Iterable[Element]
    ) -> list[Node]:
        return [node for node in stored if node.id not in self._changes.touched] + [
            cast("Node", one) for one in own if all(map(labels_of(one).__contains__, labels))
        ]

    # Relationships.

    async def expand(
        self,
        nodes: Iterable[EntityId],
        direction: Direction,
        types: tuple[str, ...] | None,
        typed: bool,
        first: int,
    ) -> AsyncGenerator[Links]:
        stored = list(nodes)
        own = self._changes.new_links(stored, direction, types)
        if self._changes.touched:
            stored = [one for one in stored if len(one) == ID_BYTES]
        labels = None if types is None else tuple(filter(self._is_label, types))
        if (cached := self._adjacency.get(stored, direction, labels)) is not None:
            for links in map(self._changes.without_deleted, cached):
                if links.edges:
                    yield links if typed else links._replace(types=())
        elif stored and labels != ():
            hop = Hop(direction=direction, labels=labels, labelled=typed)
            async for links in self._snapshot_reader.adjacent(stored, hop, first):
                if (left := self._changes.without_deleted(links)).edges:
                    yield left
        for links in own:
            yield links

    async def prefetch_links(
        self, nodes: Iterable[EntityId], direction: Direction, types: tuple[str, ...] | None
    ) -> bool:
        stored = [node for node in nodes if len(node) == ID_BYTES]
        labels = None if types is None else tuple(filter(self._is_label, types))
        return labels != () and await self._adjacency.prefetch(stored, direction, labels)

    def relationships_in(self, links: Links) -> list[Relationship]:
        """Return the relationships of ``links``, which must have types."""
        node, found = self._elements.node, []
        for near, far, edge, label in _each_of(links):
            source, target = (near, far) if links.outward else (far, near)
            found.append(self._elements.relationship(edge, label, node(source), node(target)))
        return found

    async def between(
        self, pairs: Sequence[tuple[Node, Node]], types: tuple[str, ...] | None
    ) -> list[list[Relationship]]:
        known = self._paired.setdefault(types, {}) if self._caches else {}
        ids = [(source.id, target.id) for source, target in pairs]
        missing = {
            pair: ends
            for pair, ends in zip(ids, pairs, strict=True)
            if len(pair[0]) == ID_BYTES == len(pair[1]) and pair not in known
        }
        if self._caches:
            self._weigh_cached(len(missing))
        if missing:
            found = await (
                self._of_any_type(missing) if types is None else self._of_types(missing, types)
            )
            known |= dict.fromkeys(missing, ())
            known |= found
        new = self._changes.new_between(ids)
        return [
            [it for it in (*stored, *own) if not it.deleted and (types is None or it.type in types)]
            if stored or own
            else []
            for stored, own in zip(map(known.get, ids, repeat(())), new, strict=True)
        ]

    async def _of_types(
        self, pairs: dict[Pair, tuple[Node, Node]], types: tuple[str, ...]
    ) -> dict[Pair, list[Relationship]]:
        found: dict[Pair, list[Relationship]] = {}
        for label in dict.fromkeys(filter(self._is_label, types)):
            for pair, edges in (await self._snapshot_reader.between(list(pairs), label)).items():
                found.setdefault(pair, []).extend(
                    self._elements.relationship(it, label, *pairs[pair]) for it in edges
                )
        return found

    async def _of_any_type(
        self, pairs: dict[Pair, tuple[Node, Node]]
    ) -> dict[Pair, list[Relationship]]:
        found: dict[Pair, list[Relationship]] = {}
        sources = list(dict.fromkeys(source for source, _ in pairs))
        hop = Hop(direction="out", labelled=True)
        async for links in self._snapshot_reader.adjacent(sources, hop, PAGE_MAX):
            for near, far, edge, label in _each_of(links):
                if (pair := (near, far)) in pairs:
                    relationship = self._elements.relationship(edge, label, *pairs[pair])
                    found.setdefault(pair, []).append(relationship)
        return found


def _each_of(links: Links) -> Iterator[tuple[EntityId, EntityId, EntityId, str]]:
    """Yield node, far end, edge and type."""
    nears = (near for near, n in zip(links.nodes, links.counts, strict=False) for _ in range(n))
    return zip(nears, links.fars, links.edges, links.types, strict=True)


def _lookup_keys(wanted: list[Sequence[Datum]]) -> list[Hashable]:
    """Return the :func:`lookup_key` of each, or None if no stored properties can be equal."""
    flat = list(chain.from_iterable(wanted))
    if are_short(flat) and None not in flat:
        return list(map(lookup_key, wanted))
    return [lookup_key(values) if _can_equal(values) else None for values in wanted]


def _can_equal(values: Sequence[Datum]) -> bool:
    """Return whether stored properties can be equal to these values."""
    if are_short(values):
        return None not in values
    return not any(problem_of(value) or equals_nothing(value) for value in values)


def _stored_labels(entity: Entity) -> Sequence[str]:
    return entity.labels if isinstance(entity, Vertex) else (entity.label,)


def _fitting(search: Search) -> _Fits:
    wanted = frozenset(search.labels)
    holds = None if search.where is None else compile_where(search.where)
    return lambda labels, values: wanted.issubset(labels) and (holds is None or holds(values))


def _listed_values(where: Where | None) -> dict[str, list[Value]]:
    """For each property that ``where`` restricts by ``eq`` or ``in``, the values it may have."""
    if isinstance(where, Comparison) and where.op in ("eq", "in"):
        values = cast("list[Value]", where.value) if where.op == "in" else [where.value]
        return {where.property: values} if _can_equal(values) else {}
    listed: dict[str, list[Value]] = {}
    for one in where.conditions if isinstance(where, AllOf) else ():
        for name, values in _listed_values(one).items():
            listed[name] = min(listed.get(name, values), values, key=len)
    return listed


def _unique_among(indexes: list[IndexDefinition], names: Iterable[str]) -> IndexDefinition | None:
    """Return a unique index whose properties are all among ``names``."""
    given = set(names)
    return next((one for one in indexes if one.unique and given.issuperset(one.unique)), None)
