"""Restricted reader: applies a read policy to all that a statement reads from the store.

Partitions know nothing of policies, so their results are filtered and masked here. They would also
test and sort by hidden values. A condition is therefore relaxed until no hidden value can exclude a
match, and tested again on the masked record. Plans and operators need not know about any of this.

A read set must not depend on a hidden value of a visible element. A writer could otherwise search
for a guess, change that element in a second transaction, and see whether the first one conflicts.
"""

from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from functools import cached_property, partial
from itertools import chain, compress, islice, repeat
from typing import Final, assert_never, cast

from msgspec.structs import replace

from cluster_core.columns.reads.read_log import ReadLog
from cluster_core.common.scheduling.time_slice import in_chunks, in_slices
from cluster_core.common.security.read_policy import ReadPolicy
from cluster_core.common.types import Digest, EntityId, Name, Timestamp, id_of
from cluster_core.coordinator.statements.reads.latest_labels import LatestLabels
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.coordinator.statements.reads.snapshot_reader import (
    KINDS,
    PAGE_MAX,
    SnapshotReader,
)
from cluster_core.cypher.semantics.property_values import are_short
from cluster_core.cypher.store import Links, Search
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.indexes.unique import UniqueKey
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.masking import masked, masked_properties, names_of
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.scan.pairs import Pair
from cluster_core.scan.plan import (
    GROUP_BY_LABEL,
    AllOf,
    AnyOf,
    Comparison,
    Negation,
    OrderBy,
    Where,
)
from cluster_core.scan.predicates import compile_where
from cluster_core.scan.results import CountRow
from cluster_core.scan.scatter_gather import Hop
from cluster_core.scan.tasks import Stored

__all__ = ["RECORDS_AT_A_TIME", "RestrictedReader"]

RECORDS_AT_A_TIME: Final = 200
"""So many of the largest records can be loaded together."""
REMEMBERED_MAX: Final = 50_000
"""The nodes whose visibility a reader remembers."""
ORIGINAL_VALUES_MAX: Final = 20_000
"""A writer keeps stored records with so many short values, to spare a second read."""
_TRUE: Final = AllOf(())
_FALSE: Final = AnyOf(())


class RestrictedReader(SnapshotReader):
    """A reader of the graph without the data that its policy hides."""

    policy: ReadPolicy
    latest: LatestLabels | None = None
    """Set for a read of the past, if the policy depends on labels."""
    keeps_originals = False
    _original_values = 0
    _remembered_at: Timestamp = 0

    @cached_property
    def _is_node_visible(self) -> dict[EntityId, bool]:
        return {}

    # For writers.

    @cached_property
    def _originals(self) -> dict[Digest, Entity]:
        return {}

    def forget_originals(self) -> None:
        self._originals.clear()
        self._original_values = 0

    def begin(self, deadline: float) -> None:
        super().begin(deadline)
        self.forget_originals()

    def _keep_originals(self, entities: Iterable[Entity | None]) -> None:
        for entity in (entity for entity in entities if entity is not None):
            if self._original_values > ORIGINAL_VALUES_MAX:
                return
            if not self._originals or are_short(entity.properties.values()):
                self._originals[entity.digest] = entity
            self._original_values += 1 + len(entity.properties)

    async def originals(self, records: Sequence[Entity]) -> list[Entity]:
        """Return the stored record for each masked one of this snapshot."""
        found = {record.digest: self._originals.get(record.digest) for record in records}
        missing = [record for record in records if found[record.digest] is None]
        for kind, entity_type in ((VERTEX, Vertex), (EDGE, Edge)) if missing else ():
            wanted = [record for record in missing if type(record) is entity_type]
            names = [record.digest for record in wanted]
            sources = [
                record.source if type(record) is Edge else record.digest for record in wanted
            ]
            found.update(zip(names, await super().entities(kind, names, sources), strict=True))
            self.release_memory()
        originals = [original for original in found.values() if original is not None]
        assert len(originals) == len(records), "a snapshot does not change"
        return originals

    async def hides_any(self, links: Links) -> bool:
        """Test unfiltered, typed links of visible nodes."""
        has_types = all(self.policy.edges.shows((name,)) for name in set(links.types))
        return not has_types or bool(await self._hidden_nodes(links.fars))

    def restart_tracking(self) -> ReadTracker:
        self._is_node_visible.clear()  # or those reads would be missing from the new read set
        return super().restart_tracking()

    def read_log(self) -> ReadLog | None:
        if self._read_log is not None or (tracker := self.read_tracker) is None:
            return self._read_log
        tracker.defer(lambda _: self._widen_cached_reads(log, tracker))  # before they are tracked
        log = cast("ReadLog", super().read_log())
        return log

    def _widen_cached_reads(self, log: ReadLog, tracker: ReadTracker) -> None:
        """The cache logs neither the nodes that it hides, nor that a condition has met a mask."""
        for label in self.policy.labels:
            tracker.search(VERTEX, (label,), None)
        for place, (searched, where) in enumerate(log.searches):
            search = Search("nodes" if searched.kind == VERTEX else "edges", searched.labels)
            log.searches[place] = (
                searched,
                where and _relaxed(where, partial(self._track_key, tracker, search)),
            )

    def _track_key(self, tracker: ReadTracker | None, search: Search, key: str) -> bool | None:
        """Return :meth:`_shows_key`. If only some matches hide it, track them for any value."""
        if (is_shown := self._shows_key(search, key)) is None and tracker is not None:
            for names in self.policy.of(search.of).matches_hiding(search.labels, key):
                tracker.search(KINDS[search.of], names, None)
        return is_shown

    # Scans.

    async def pages(
        self, search: Search, first: int, order: OrderBy | None = None
    ) -> AsyncIterator[list[Entity]]:
        if order is None or self._shows_key(search, order.property):
            async for page in self._matches(search, first, order):
                yield page
            return
        # A hidden value sorts like an absent one, which is the least.
        for has_key in (order.descending, not order.descending):
            conditions = *_conjuncts(search.where), Comparison(order.property, "exists", has_key)
            if has_key or not _needs_key(search.where, order.property):
                part = search._replace(where=AllOf(conditions))
                async for page in self._matches(part, first, order if has_key else None):
                    yield page

    async def _matches(
        self, search: Search, first: int, order: OrderBy | None
    ) -> AsyncIterator[list[Entity]]:
        where = search.where or _TRUE
        pushed = _relaxed(where, partial(self._track_key, self.read_tracker, search))
        if pushed == _FALSE or self.policy.of(search.of).shows_matches(search.labels) is False:
            return
        holds, relaxed = compile_where(where), None if pushed == _TRUE else pushed
        async for page in super().pages(search._replace(where=relaxed), first, order):
            candidates = page
            if search.of == "edges" and search.where and not search.labels:
                # Their ends enter the read set, so drop those that match only by a hidden value.
                edges = self.policy.edges
                candidates = [edge for edge in page if holds(masked(edge, edges).properties)]
            visible = await self._visible(candidates)
            matches = [found for found in visible if found and holds(found.properties)]
            await self._charge(len(matches))
            yield matches

    async def _charge(self, entries: int) -> None:
        """Count visible entries toward the scan limit. Raises TooLarge."""
        gather = await self._reading()
        gather.shown += entries
        if gather.shown > self._limits.query_scanned_max:
            self._require_whole(gather, "scanned")

    def _shows_key(self, search: Search, key: str) -> bool | None:
        policy = self.policy.of(search.of)
        is_shown = policy.shows_key_of_matches(search.labels, key)
        return is_shown and policy.shows_key_of_matches(self._lasting_names(search), key)

    def _lasting_names(self, search: Search) -> tuple[str, ...]:
        """Return the searched labels or type, unless a match may have lost them since."""
        return () if self.latest is not None and search.of == "nodes" else search.labels

    async def counts(self, search: Search, group_by: str | None = None) -> list[CountRow]:
        assert group_by in (None, GROUP_BY_LABEL)
        has_all_ends = search.of == "nodes" or self.policy.nodes.shows_matches(())
        has_all = self.policy.of(search.of).shows_matches(self._lasting_names(search))
        if has_all and has_all_ends and search.where is None:
            return await super().counts(search, group_by)
        total, by_name = 0, Counter[str]()
        async for page in self.pages(search, PAGE_MAX):
            total += len(page)
            by_name.update(chain.from_iterable(map(names_of, page)))
        if group_by is None:
            return [CountRow(count=total)]
        return [CountRow(count=count, group=name) for name, count in sorted(by_name.items())]

    # Unique keys.

    async def owners(
        self, index: IndexDefinition, wanted: Sequence[Sequence[Value]]
    ) -> list[Vertex]:
        if self._hides_keys_of(index):
            return []
        loaded = await super().owners(index, wanted)  # by `entities`, and so masked
        if len(owners := [owner for owner in loaded if _has_key(owner, index)]) < len(wanted):
            self._track_miss(index)
        return owners

    async def owner_digests(
        self,
        index: IndexDefinition,
        columns: Sequence[Sequence[Value]],
        known: dict[UniqueKey, Digest | None],
    ) -> list[Digest | None]:
        if self._hides_keys_of(index):
            return [None] * len(columns[0])
        digests, visible = await super().owner_digests(index, columns, known), set[Digest]()
        for chunk in in_chunks(dict.fromkeys(filter(None, digests)), RECORDS_AT_A_TIME):
            owners = await self.entities(VERTEX, chunk, chunk)
            visible.update(owner.digest for owner in owners if owner and _has_key(owner, index))
        if not visible.issuperset(digests):
            self._track_miss(index)
        return [digest if digest in visible else None for digest in digests]

    def _hides_keys_of(self, index: IndexDefinition) -> bool:
        shows_key = self.policy.nodes.shows_key_of_matches
        return any(shows_key((index.label,), key) is False for key in index.unique)

    def _track_miss(self, index: IndexDefinition) -> None:
        for key in index.unique:
            self._track_key(self.read_tracker, Search("nodes", (index.label,)), key)

    # Entities.

    async def entities(
        self,
        kind: int,
        names: Sequence[Name],
        sources: Sequence[Name],
        known: Mapping[EntityId, Stored] | None = None,
    ) -> list[Entity | None]:
        return await self._visible(await super().entities(kind, names, sources, known))

    async def edges(self, digests: Sequence[Digest]) -> list[Entity | None]:
        return await self._visible(await super().edges(digests))

    async def by_integer_id(self, kind: int, ids: Sequence[int]) -> dict[int, list[Entity]]:
        found = await super().by_integer_id(kind, ids)
        visible = iter(await self._visible(list(chain.from_iterable(found.values()))))
        return {
            number: list(filter(None, islice(visible, len(entities))))
            for number, entities in found.items()
        }

    async def _visible(self, entities: Sequence[Entity | None]) -> list[Entity | None]:
        """Return a masked copy of each entity, or None for a hidden one."""
        nodes, edges = self.policy.nodes, self.policy.edges
        links = (edge for edge in entities if type(edge) is Edge and edges.shows((edge.label,)))
        hidden = await self._hidden_nodes(chain.from_iterable(map(_ends_of, links)))

        def shown(entity: Entity | None) -> Entity | None:
            if entity is None or (type(entity) is Edge and not hidden.isdisjoint(_ends_of(entity))):
                return None
            policy = edges if type(entity) is Edge else nodes
            return masked(entity, policy) if policy.shows(names_of(entity)) else None

        chunks = in_slices(entities, RECORDS_AT_A_TIME)
        visible = [shown(entity) async for chunk in chunks for entity in chunk]
        if self.keeps_originals:
            self._keep_originals(compress(entities, visible))
        return visible if self.latest is None else await self._still_visible(visible)

    async def _still_visible(self, entities: Sequence[Entity | None]) -> list[Entity | None]:
        """Filter and mask nodes again, by their latest labels."""
        policy = self.policy.nodes
        later = await self.later_labels(
            id_of(node.digest) for node in entities if type(node) is Vertex
        )

        def shown(entity: Entity | None) -> Entity | None:
            if type(entity) is not Vertex or (labels := later.get(id_of(entity.digest))) is None:
                return entity
            properties = masked_properties(entity.properties, labels, policy)
            return replace(entity, properties=properties) if policy.shows(labels) else None

        chunks = in_slices(entities, RECORDS_AT_A_TIME)
        return [shown(entity) async for chunk in chunks for entity in chunk]

    async def later_labels(self, nodes: Iterable[EntityId]) -> dict[EntityId, tuple[str, ...]]:
        """In a read of the past, return the latest labels of the nodes that have changed since."""
        if self.latest is None or not (ids := list(nodes)):
            return {}
        return await self.latest.changed_since(self.timestamp, ids, self.deadline)

    async def _hidden_nodes(self, ids: Iterable[EntityId]) -> set[EntityId]:
        """Return the hidden ones among stored nodes. Only their records have their labels."""
        if self.policy.nodes.shows_matches(()):
            return set()
        remembered = self._is_node_visible
        if self._remembered_at != self.timestamp or len(remembered) > REMEMBERED_MAX:
            self._remembered_at = self.timestamp
            remembered.clear()
        answers = {name: remembered.get(name) for name in ids}
        unknown = [name for name, is_visible in answers.items() if is_visible is None]
        loaded_bytes = self.loaded_bytes
        for chunk in in_chunks(unknown, RECORDS_AT_A_TIME):
            records = cast("list[Vertex | None]", await super().entities(VERTEX, chunk, chunk))
            later = await self.later_labels(compress(chunk, records))
            for name, record in zip(chunk, records, strict=True):
                is_visible = record is not None and self.policy.nodes.shows(record.labels)
                if is_visible and name in later:
                    is_visible = self.policy.nodes.shows(later[name])
                answers[name] = remembered[name] = is_visible
        self.loaded_bytes = loaded_bytes  # they are no part of the result
        return {name for name, is_visible in answers.items() if not is_visible}

    # Edges.

    async def adjacent(
        self, vertices: list[EntityId], hop: Hop, first: int
    ) -> AsyncIterator[Links]:
        assert (hop.where, hop.weight) == (b"", None), "the partitions would read hidden properties"
        async for links in super().adjacent(vertices, replace(hop, labelled=True), first):
            nears = list(chain.from_iterable(map(repeat, links.nodes, links.counts)))
            types = {name for name in set(links.types) if self.policy.edges.shows((name,))}
            has_type = list(map(types.__contains__, links.types))
            hidden = await self._hidden_nodes(
                chain(compress(nears, has_type), compress(links.fars, has_type))
            )
            hops = zip(has_type, nears, links.fars, strict=True)
            kept = [is_shown and hidden.isdisjoint(ends) for is_shown, *ends in hops]
            await self._charge(sum(kept))
            flags = iter(kept)
            yield links._replace(
                counts=[sum(islice(flags, count)) for count in links.counts],
                fars=list(compress(links.fars, kept)),
                edges=list(compress(links.edges, kept)),
                types=list(compress(links.types, kept)) if hop.labelled else (),
            )

    async def between(self, pairs: list[Pair], label: str) -> dict[Pair, list[EntityId]]:
        if not self.policy.edges.shows((label,)):
            return {}
        found = await super().between(pairs, label)
        hidden = await self._hidden_nodes(chain.from_iterable(found))
        return {pair: edges for pair, edges in found.items() if hidden.isdisjoint(pair)}


def _ends_of(edge: Edge) -> tuple[EntityId, EntityId]:
    return id_of(edge.source), id_of(edge.target)


def _has_key(owner: Entity, index: IndexDefinition) -> bool:
    return all(key in owner.properties for key in index.unique)


def _conjuncts(where: Where | None) -> tuple[Where, ...]:
    if isinstance(where, AllOf):
        return where.conditions
    return () if where is None else (where,)


def _needs_key(where: Where | None, key: str) -> bool:
    """Return True if ``where`` evidently excludes every entity without that property."""
    return where is not None and _relaxed(where, key.__ne__) == _FALSE


def _relaxed(
    where: Where, shows_key: Callable[[str], bool | None], *, widens: bool = True
) -> Where:
    """Return a condition that a stored record meets whenever its masked copy meets ``where``.

    Below a negation the implication is reversed, and the result narrows instead.

    >>> high = Comparison("salary", "gt", 100)
    >>> _relaxed(high, lambda key: False) == _FALSE  # hidden in all matches
    True
    >>> _relaxed(high, lambda key: None) == high  # hidden in some, so an index still helps
    True
    >>> _relaxed(Negation(high), lambda key: None) == _TRUE
    True
    """
    match where:
        case Comparison():
            is_shown = shows_key(where.property)
            holds_if_hidden = compile_where(where)({})
            if is_shown or (is_shown is None and holds_if_hidden != widens):
                return where
            return _TRUE if holds_if_hidden else _FALSE
        case Negation():
            inner = _relaxed(where.condition, shows_key, widens=not widens)
            if inner in (_TRUE, _FALSE):
                return _FALSE if inner == _TRUE else _TRUE
            return Negation(inner)
        case AllOf() | AnyOf():
            neutral, decisive = (_TRUE, _FALSE) if isinstance(where, AllOf) else (_FALSE, _TRUE)
            parts = [_relaxed(part, shows_key, widens=widens) for part in where.conditions]
            kept = tuple(part for part in parts if part != neutral)
            return decisive if decisive in kept else replace(where, conditions=kept)
        case _:
            assert_never(where)
