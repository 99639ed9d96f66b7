"""Searches of a statement in a vector or full-text index: its snapshot, plus its own writes.

The rows of the elements that the transaction has changed are hidden, and their new content is
searched as extra entries. A search reads every element with the labels of the index, since any of
them can displace a hit or change a score.
"""

from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import AbstractContextManager, aclosing, nullcontext
from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, compute
from cluster_core.columns.shard import Traffic
from cluster_core.common.scheduling.time_slice import TimeSlice, in_slices
from cluster_core.common.types import ID_BYTES
from cluster_core.coordinator.derived.search.local_searcher import LocalSearcher
from cluster_core.coordinator.derived.search.sharded import ShardedSearcher
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.reads.restricted_reader import RestrictedReader
from cluster_core.coordinator.statements.reads.snapshot_reader import KINDS, SnapshotReader
from cluster_core.coordinator.statements.writes.change_index import labels_of
from cluster_core.coordinator.statements.writes.elements import Elements
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.cypher.errors import ProcedureCallFailed, argument_error, type_error
from cluster_core.cypher.store import IndexQuery
from cluster_core.cypher.values import Element, Node, Relationship, identity_of
from cluster_core.errors import InvalidRequest, Unavailable
from cluster_core.graph.indexes.definitions import IndexDefinition, properties_of
from cluster_core.graph.model.records import EDGE
from cluster_core.scan.host import ReadPoint
from cluster_core.search.structure import Hits

__all__ = ["IndexSearch"]

FIRST_HITS: Final = 16
"""A search without a limit first asks for this many hits, since its statement may need no more."""
GROWTH: Final = 16
PAGE_MAX: Final = 256
_ENTRIES_PER_TURN: Final = 100
_IDENTITIES_PER_TURN: Final = 5_000
_KIND_NAMES: Final = {"vector": "vector", "fulltext": "full-text"}

_Page = list[tuple[Element, float]]
_Searcher = LocalSearcher | ShardedSearcher


class IndexSearch:
    """One search. Implements ``Store.search``."""

    def __init__(
        self,
        context: StatementContext,
        reader: SnapshotReader,
        elements: Elements,
        changes: WriteBuffer,
    ) -> None:
        self._context = context
        self._reader = reader
        self._elements = elements
        self._changes = changes
        self._own: list[Element] = []
        """The elements of the extra entries."""
        self._changed: frozenset[bytes] = frozenset()
        """The snapshot's elements that had changed when the search began."""

    async def pages(
        self, query: IndexQuery, keep: Callable[[int], None], traffic: Traffic
    ) -> AsyncGenerator[_Page]:
        definition = await self._definition(query)
        if query.is_clause and not query.limit:
            return
        self._track(definition, query)
        point = await self._reader.point()
        if point.skip_intents:
            raise Unavailable("this server has no snapshot for a search yet; try again")
        searcher, pin = await self._searcher(definition, point, query, keep, traffic)
        self._context.searches.metrics.searches += 1
        self._context.reads.count_index_read(definition.id)
        skip, left, time_slice = query.skip, query.limit, TimeSlice(_IDENTITIES_PER_TURN)
        with pin:
            async with aclosing(self._ranked(definition, searcher, query)) as ranked:
                async for hits in ranked:
                    found = await self._resolved(searcher, hits, query)
                    found = await self._without_hidden(found, definition, query)
                    page, skip = found[skip:][:left], max(skip - len(found), 0)
                    if page:
                        yield page
                    if left is not None and not (left := left - len(page)):
                        return
                    await time_slice.spend(len(hits.rows))

    async def _searcher(
        self,
        definition: IndexDefinition,
        point: ReadPoint,
        query: IndexQuery,
        keep: Callable[[int], None],
        traffic: Traffic,
    ) -> tuple[_Searcher, AbstractContextManager[None]]:
        """Return the searcher, and the pin of its rows, which must be entered in this turn."""
        searches = self._context.searches
        index = searches.of(definition)
        # A build that does not fit may shard the index meanwhile.
        with nullcontext() if index.current else searches.router.host.pacer.blocked_read():
            content = None if index.is_sharded else await index.at(point)
        if content is not None and content.held is None:
            searcher = LocalSearcher(content, point.timestamp, searches.workers, keep)
            return searcher, content.rows.pinned(point.timestamp)
        blank = await index.blank()
        sharded = ShardedSearcher(
            searches, index, blank, point, query, lambda: self._reader.deadline, keep, traffic
        )
        return sharded, nullcontext()

    async def _definition(self, query: IndexQuery) -> IndexDefinition:
        """Programs match the start of these messages, which is therefore Neo4j's."""
        found = await self._context.indexes.search_named(query.name, self._reader.deadline)
        if query.is_clause:
            return _checked_for_clause(found, query)
        if found is None or found.kind != query.kind:
            raise ProcedureCallFailed(
                f"There is no such {query.kind} schema index: {query.name:.256}. "
                f"SHOW {query.kind.upper()} INDEXES lists them."
            )
        if found.for_relationships != (query.of == "edges"):
            noun = "Relationships" if found.for_relationships else "Nodes"
            raise ProcedureCallFailed(
                f"The index `{query.name}` is on {noun.lower()}: "
                f"use db.index.{query.kind}.query{noun}()"
            )
        return found

    def _track(self, definition: IndexDefinition, query: IndexQuery) -> None:
        assert definition.search is not None
        if (tracker := self._reader.read_tracker) is not None:
            for label in definition.search.labels:
                tracker.search(KINDS[query.of], (label,), None)
                if noted := self._reader.for_procedure():
                    noted.search(KINDS[query.of], (label,), None)

    async def _own_entries(self, definition: IndexDefinition, searcher: _Searcher) -> list[Any]:
        """Return the entries of the changed elements, and remember whose they are."""
        assert definition.search is not None
        if not self._changes.touched:
            return []
        self._changed = frozenset(self._changes.superseded)
        kind = Relationship if definition.for_relationships else Node
        with_label = await self._changes.indexes.by_label(kind)
        changed = {
            identity_of(it): it for label in definition.search.labels for it in with_label(label)
        }
        entries, time_slice = [], TimeSlice(_ENTRIES_PER_TURN)
        for element in changed.values():
            if (entry := searcher.structure.entry_of(element.current_properties())) is not None:
                entries.append(entry)
                self._own.append(element)
            await time_slice.spend(1)
        return entries

    async def _ranked(
        self, definition: IndexDefinition, searcher: _Searcher, query: IndexQuery
    ) -> AsyncGenerator[Hits]:
        """Yield all hits in pages. When they are used up, search again for more."""
        extra = await self._own_entries(definition, searcher)
        most = searcher.begin(self._changed) + len(extra)
        parsed = _parsed(searcher, query)
        wanted = _first_count(query)
        if (among := query.among) is not None:
            if not among:
                return
            await searcher.choose(among)
            # The other extra entries count for the statistics, and so may be hits too.
            async for own in in_slices(self._own, _IDENTITIES_PER_TURN):
                wanted += sum(identity_of(it) not in among for it in own)
        wanted = min(wanted, most)
        seen, ceiling = EMPTY, np.inf
        while wanted:
            hits = await searcher.best(parsed, wanted, extra)
            new = hits
            if len(seen):
                # Concurrent changes may have shifted the scores, which must keep descending.
                is_new = await compute(wanted, partial(np.isin, hits.rows, seen, invert=True))
                new = Hits(hits.rows[is_new], hits.scores[is_new].clip(max=ceiling))
            for page in _pages_of(new):
                yield page
                ceiling = page.scores[-1]
            if len(hits.rows) < wanted or wanted == most:
                return
            seen, wanted = np.concatenate([seen, new.rows]), min(wanted * GROWTH, most)

    async def _resolved(self, searcher: _Searcher, hits: Hits, query: IndexQuery) -> _Page:
        """Return the elements of hits, without those that are superseded or no candidates."""
        rows = hits.rows.tolist()
        stored = {row: searcher.identity(row) for row in rows if row >= 0}
        stored = {row: it for row, it in stored.items() if it not in self._changed}
        elements: dict[int, Element] = {row: self._own[~row] for row in rows if row < 0}
        if (among := query.among) is not None:
            stored = {row: it for row, it in stored.items() if it in among}
            elements = {row: it for row, it in elements.items() if identity_of(it) in among}
        if query.of == "nodes":
            elements.update(zip(stored, map(self._elements.node, stored.values()), strict=True))
        else:
            ids = [it[:ID_BYTES] for it in stored.values()]
            sources = [it[ID_BYTES:] for it in stored.values()]
            edges = zip(stored, await self._reader.entities(EDGE, ids, sources), strict=True)
            elements.update((row, self._elements.of(it)) for row, it in edges if it is not None)
        found = zip(map(elements.get, rows), hits.scores.tolist(), strict=True)
        return [(it, score) for it, score in found if it is not None and not it.deleted]

    async def _without_hidden(
        self, found: _Page, definition: IndexDefinition, query: IndexQuery
    ) -> _Page:
        """A hit does not tell which property has matched, so all indexed ones must be visible."""
        if not isinstance(self._reader, RestrictedReader):
            return found
        policy, keys = self._reader.policy.of(query.of), properties_of(definition)
        await self._elements.load(element for element, _ in found)
        found = [(element, score) for element, score in found if not element.deleted]
        later = await self._reader.later_labels(node.id for node, _ in found if type(node) is Node)

        def shows_keys(element: Element) -> bool:
            names = labels_of(element)
            latest = later.get(element.id, names)
            return all(
                policy.shows_key(names, key) and policy.shows_key(latest, key) for key in keys
            )

        return [(element, score) for element, score in found if shows_keys(element)]


def _checked_for_clause(index: IndexDefinition | None, query: IndexQuery) -> IndexDefinition:
    """Return the index that ``SEARCH`` names, or raise an error with Neo4j's code."""
    name, kind = f"`{query.name:.256}`", _KIND_NAMES[query.kind]
    if index is None:
        message = f"There is no {kind} index {name}. SHOW {query.kind.upper()} INDEXES lists them."
        raise argument_error(message).coded("Schema.IndexNotFound")
    if index.kind != query.kind:
        other = _KIND_NAMES[index.kind]
        raise argument_error(f"this SEARCH needs a {kind} index, but {name} is a {other} index")
    if index.for_relationships != (query.of == "edges"):
        noun = "relationship" if index.for_relationships else "node"
        raise type_error(f"the index {name} is on {noun}s, so SEARCH needs a {noun} variable")
    for key, _ in query.where:
        if key not in index.composite[1:]:
            raise argument_error(
                f"`{key:.256}` is not a filter property of the index {name}; "
                "list it after WITH in CREATE VECTOR INDEX"
            ).coded("Statement.PropertyNotFound")
    return index


def _first_count(query: IndexQuery) -> int:
    limit = FIRST_HITS if query.limit is None else query.limit
    return query.skip + limit if limit else 0


def _parsed(searcher: _Searcher, query: IndexQuery) -> Any:
    try:
        return searcher.structure.parse(query.query, query.analyzer, query.where)
    except InvalidRequest as error:
        if not query.is_clause:
            raise ProcedureCallFailed(error.detail) from None
        error_of = type_error if "dimensions" in error.extra else argument_error
        raise error_of(error.detail) from None


def _pages_of(hits: Hits) -> Iterator[Hits]:
    for at in range(0, len(hits.rows), PAGE_MAX):
        yield Hits(hits.rows[at : at + PAGE_MAX], hits.scores[at : at + PAGE_MAX])
