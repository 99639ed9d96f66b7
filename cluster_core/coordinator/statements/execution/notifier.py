"""Notifications for a finished statement: looks up the labels, types and keys that it reads.

There is no catalog of names, so only a search can prove one absent. The search has a strong
snapshot of its own, outside the statement's read set. A name that was found is remembered, which
leaves one subset test for an ordinary statement. Absence is never remembered: any write can end it.

No warning is given without proof: for a statement or transaction that has changed the graph, for a
property key in a graph too large to scan, and when a search fails or the budget is spent. A
restricted user gets none, since its absence would reveal a hidden name.
"""

import asyncio
import dataclasses
from collections import Counter
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.reads.snapshot_reader import KINDS, SnapshotReader
from cluster_core.cypher.notifications import Name, unknown_name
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
        scanned_max = min(SCANNED_MAX, context.limits.query_scanned_max)
        limits = dataclasses.replace(context.limits, query_scanned_max=scanned_max)
        self._context = dataclasses.replace(context, limits=limits)
        self._known: set[Name] = set()
        """Names that have existed, or whose absence is too costly to prove."""
        self._is_searching = False
        self._window_ends = 0.0
        self._cost = 0
        self._costs: Counter[Name] = Counter()

    async def annotated(
        self, statement: Statement, result: CypherResult, *, may_search: bool
    ) -> CypherResult:
        """Return ``result`` with notifications. ``may_search`` if it sees the stored graph."""
        review = statement.program.review
        found, names = review.notifications, review.names
        if review.parameters or review.type_parameters or review.conditional:
            found += review.of_parameters(statement.text, statement.parameters)
        if not self._known.issuperset(names) and may_search and _is_plain_read(result):
            absent = await self._absent([name for name in names if name not in self._known])
            found += tuple(unknown_name(name, statement.text, names[name]) for name in absent)
        return replace(result, notifications=(*result.notifications, *found)) if found else result

    async def _absent(self, names: list[Name]) -> list[Name]:
        """Return those of ``names`` that are proven absent."""
        names = self._affordable(names)
        if not names:
            return []
        reader = self._context.snapshot_reader(track_reads=False, lasting=True)
        reader.begin(within(SEARCH_S_MAX))
        self._is_searching = True
        try:
            async with asyncio.timeout_at(reader.deadline):
                await self._search(reader, names)
        except TooLarge:
            self._known.update(names)
        except KotobaError, ReadAgain, TimeoutError:
            self._cost = WINDOW_COST_MAX  # do not delay further statements during an outage
            return []
        finally:
            self._is_searching = False
            cost = reader.scanned + SEARCH_COST * len(names)
            self._cost += cost
            self._costs.update(dict.fromkeys(names, cost))
        return [name for name in names if name not in self._known]

    def _affordable(self, names: list[Name]) -> list[Name]:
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


def _is_plain_read(result: CypherResult) -> bool:
    """Return True if the statement has read the present graph to its end, and changed nothing."""
    return result.rest is None and result.consistency == "strong" and result.effects == _NO_EFFECTS
