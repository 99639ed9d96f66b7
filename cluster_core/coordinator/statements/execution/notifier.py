"""Notifications for a finished statement: looks up the labels, types and keys that it reads.

There is no catalog of names, so only a search can prove one absent. The search has a strong
snapshot of its own, outside the statement's read set. A name that was found is remembered, which
leaves one subset test for an ordinary statement. Absence is never remembered: any write can end it.

No warning is given without proof: for a statement or transaction that has changed the graph, for a
property key in a graph too large to scan, and when a search fails or the budget is spent. A
restricted user gets none, since its absence would reveal a hidden name.

The same searches find stored text that a statement compares with a number, and the reverse, once
``mismatch_suspicion.py`` has a reason for one. So the warning does not depend on the plan.
"""

import asyncio
import dataclasses
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from functools import partial
from math import inf
from typing import Final

from msgspec.structs import replace

from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.coordinator.statements.execution import mismatch_suspicion
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.reads.snapshot_reader import KINDS, SnapshotReader
from cluster_core.cypher.notifications import Mismatch, Name, unknown_name
from cluster_core.cypher.statements import CypherResult, Effects, Statement
from cluster_core.cypher.store import Of, Search
from cluster_core.errors import KotobaError, TooLarge
from cluster_core.graph.indexes.definitions import properties_of
from cluster_core.scan.host import ReadAgain
from cluster_core.scan.plan import AnyOf, Comparison

__all__ = ["Notifier"]

KNOWN_MAX: Final = 20_000
ELEMENTS_MAX: Final = 5_000
"""Property keys are searched for only in a graph of at most about this many elements."""
SCANNED_MAX: Final = 30_000
SEARCH_S_MAX: Final = 0.5
"""Limits on the search for the names of one statement."""

WINDOW_S: Final = 60.0
WINDOW_COST_MAX: Final = 150_000
NAME_COST_MAX: Final = 20_000
"""The budget of a window, in scanned entries: about one second for all names together. The share
of one name keeps a frequent statement from silencing the others."""
SEARCH_COST: Final = 300
"""The fixed cost of asking all partitions."""

_BOTH: Final[tuple[Of, ...]] = ("nodes", "edges")
_NO_EFFECTS: Final = Effects()


class Notifier:
    """Adds notifications to results. A server has one, which runs one search at a time."""

    def __init__(self, context: StatementContext) -> None:
        self._context = _scanning_at_most(context, SCANNED_MAX)
        self._mismatch_context = _scanning_at_most(context, mismatch_suspicion.SCANNED_MAX)
        self._suspicion = mismatch_suspicion.MismatchSuspicion(context.sampler)
        self._known: set[Name] = set()
        """Names that have existed, or whose absence is too costly to prove."""
        self._is_searching = False
        self._window_ends = 0.0
        self._cost = 0
        self._costs: Counter[Name | Mismatch] = Counter()

    async def annotated(
        self,
        statement: Statement,
        result: CypherResult,
        *,
        is_restricted: bool,
        has_changes: bool = False,
    ) -> CypherResult:
        """Return ``result`` with notifications. ``has_changes`` if it sees uncommitted ones."""
        review = statement.program.review
        found, names = review.notifications, review.names
        if review.parameters or review.type_parameters or review.conditional:
            found += review.of_parameters(statement.text, statement.parameters)
        may_search = not is_restricted and result.rest is None and result.consistency == "strong"
        if review.compared and may_search:
            mismatches, has_result = review.mismatches(statement.parameters), _has_result(result)
            for mismatch, start in mismatches.items():
                is_due = await self._suspicion.is_due(mismatch, has_result=has_result)
                if is_due and await self._is_stored(mismatch):
                    found += (mismatch.notification(statement.text, start),)
        if (
            not self._known.issuperset(names)
            and may_search
            and not (has_changes or result.effects != _NO_EFFECTS)
        ):
            absent = await self._absent([name for name in names if name not in self._known])
            found += tuple(unknown_name(name, statement.text, names[name]) for name in absent)
        return replace(result, notifications=(*result.notifications, *found)) if found else result

    async def _absent(self, names: list[Name]) -> list[Name]:
        """Return those of ``names`` that are proven absent."""
        names = self._affordable(names)
        try:
            if not (
                names and await self._run(self._context, names, partial(self._search, names=names))
            ):
                return []
        except TooLarge:
            self._known.update(names)
        return [name for name in names if name not in self._known]

    async def _is_stored(self, mismatch: Mismatch) -> bool:
        """Return True if an element is proven to have such a value."""
        is_of_nodes, labels, key = mismatch.where
        if not self._affordable([mismatch]):
            return False
        where = Comparison(key, "ge", "" if mismatch.is_text else -inf)
        search, is_found = Search("nodes" if is_of_nodes else "edges", labels, where), False

        async def find(reader: SnapshotReader) -> None:
            nonlocal is_found
            is_found = await self._finds(reader, search)

        with suppress(TooLarge):
            await self._run(self._mismatch_context, [mismatch], find)
        self._suspicion.note_search(mismatch, is_found=is_found)
        return is_found

    async def _run(
        self,
        context: StatementContext,
        subjects: Collection[Name | Mismatch],
        search: Callable[[SnapshotReader], Awaitable[None]],
    ) -> bool:
        """Run a search at the cost of ``subjects``. Return False if it fails. Raises TooLarge."""
        reader = context.snapshot_reader(track_reads=False, lasting=True)
        reader.begin(within(SEARCH_S_MAX))
        self._is_searching = True
        try:
            async with asyncio.timeout_at(reader.deadline):
                await search(reader)
        except TooLarge:
            raise
        except KotobaError, ReadAgain, TimeoutError:
            self._cost = WINDOW_COST_MAX  # do not delay further statements during an outage
            return False
        finally:
            self._is_searching = False
            cost = reader.scanned + SEARCH_COST * len(subjects)
            self._cost += cost
            self._costs.update(dict.fromkeys(subjects, cost))
        return True

    def _affordable[T: Name | Mismatch](self, names: list[T]) -> list[T]:
        if (moment := now()) >= self._window_ends:
            self._window_ends, self._cost = moment + WINDOW_S, 0
            self._costs.clear()
        if self._is_searching or self._cost >= WINDOW_COST_MAX:
            return []
        return [name for name in names if self._costs[name] < NAME_COST_MAX]

    async def _search(self, reader: SnapshotReader, names: list[Name]) -> None:
        """Add those of ``names`` that exist to the known ones."""
        if len(self._known) > KNOWN_MAX:
            self._known.clear()
        self._known.update(self._declared().intersection(names))
        for of, name in names:
            if of != "key" and (of, name) not in self._known:
                search = Search("nodes" if of == "label" else "edges", (name,))
                if "\0" in name or await self._finds(reader, search):
                    self._known.add((of, name))
        keys = [name for name in names if name[0] == "key"]
        if not self._known.issuperset(keys) and await self._is_large():
            self._known.update(keys)
        for elements in _BOTH:
            while wanted := [key for of, key in keys if (of, key) not in self._known]:
                where = AnyOf(tuple(Comparison(key, "exists", True) for key in wanted))
                if not await self._finds(reader, Search(elements, (), where), wanted):
                    break

    def _declared(self) -> set[Name]:
        """Return the names in indexes and constraints, which count as existing."""
        declared: set[Name] = set()
        for index in self._context.indexes.cache().by_id.values():
            declared.add(("type" if index.for_relationships else "label", index.label))
            declared.update(("key", key) for key in properties_of(index))
        return declared

    async def _finds(
        self, reader: SnapshotReader, search: Search, keys: Iterable[str] = ()
    ) -> bool:
        """Return True if ``search`` has a match, and learn which of ``keys`` that has."""
        async for page in reader.pages(search, 1):
            if page:
                self._known.update(("key", key) for key in keys if key in page[0].properties)
                return True
        return False

    async def _is_large(self) -> bool:
        samples = [await self._context.sampler.of(kind, None) for kind in KINDS.values()]
        return sum(sample.count for sample in samples) > ELEMENTS_MAX


def _scanning_at_most(context: StatementContext, entries: int) -> StatementContext:
    scanned_max = min(entries, context.limits.query_scanned_max)
    limits = dataclasses.replace(context.limits, query_scanned_max=scanned_max)
    return dataclasses.replace(context, limits=limits)


def _has_result(result: CypherResult) -> bool:
    """Return False for no rows, and for the one row of zeros, nulls or empty lists of a total.

    A change counts as a result, unless a ``MERGE`` may have created a node that it has missed.
    """
    if result.effects != _NO_EFFECTS and not result.effects.nodes_created:
        return True
    return len(result.rows) > 1 or any(map(any, result.rows))
