"""Expiry sweeper: deletes the elements that a database's policies make due.

A sweep reads a page of due ids from the index, and deletes them in batches. Each batch is an
ordinary serializable transaction, so caches, search, the feed and backups see plain deletions, and
two sweepers do no harm. Its read set has only its own elements, so other writes to the label never
conflict with it. These rules keep it from deleting too much:

1. A batch reads each value again. Validation then protects a renewal that has committed.
2. A batch never preempts a lock holder, which may be a renewal that has yet to commit.
3. The meta leader confirms the policy between the reads and the commit of each attempt. So there
   was a moment at which the policy was in force, and the deleted version was due.
4. The time is the wall time that the peers have confirmed (``replication/clock_skew.py``).
   Timestamps would not do, since they stay ahead after wrong clocks are corrected.
"""

import asyncio
import logging
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from math import ceil
from typing import Final, NamedTuple

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.reports.metrics import ExpiryMetrics, ExpiryStatus
from cluster_core.common.scheduling.deadlines import in_ms, now
from cluster_core.common.types import Digest
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.retry import (
    RetryLoop,
    committed,
    prepare_statement,
    run_once,
)
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.reads.statistics import Sample
from cluster_core.cypher.schema.expiry import (
    BATCH_MAX,
    DueElements,
    ValueRange,
    intended_ms,
    never_due_warning,
)
from cluster_core.cypher.statements import CypherResult
from cluster_core.cypher.store import GraphStatistics, Of
from cluster_core.cypher.values import Datum, Element
from cluster_core.errors import Conflict, KotobaError, NotFound, OutcomeUnknown, TooLarge
from cluster_core.graph.indexes.definitions import IndexDefinition, has_expiry, name_of
from cluster_core.graph.model.cid import cid_text, parse_cid
from cluster_core.graph.model.records import EDGE
from cluster_core.replication.clock_skew import VerifiedWallClock

__all__ = ["Sweeper"]

log = logging.getLogger("kotoba.expiry")

PAGE_MAX: Final = 10_000
"""The ids that one search returns. Policies take turns, page by page."""
BATCH_TIMEOUT_MS: Final = 10_000
"""A slower batch is halved. A single element gets the timeout of a statement."""
LOCK_WAIT_S: Final = 0.5
"""A batch that is blocked for longer is halved too, since all policies wait behind it."""
SKIPPED_MAX: Final = 100
"""A policy's sweep ends when so many elements could not be deleted."""
BEHIND_S: Final = 300
"""A policy is behind if its sweep has lasted this long, and an element is as much overdue."""
_SPARED: Final = (
    "some numbers lie before 1973 and look like seconds, so they are spared until they are due as "
    "seconds too; store milliseconds or datetimes"
)


class _PolicyChanged(NotFound):
    """The policy of a batch is no longer in force."""


class _SweepStore(SnapshotStore):
    """Has statements planned for a large graph without a column cache.

    A sweep with nothing due then only seeks in its index. It samples no label, and neither builds
    nor scans a cache.
    """

    sources: Mapping[str, str]

    async def by_digest(self, of: Of, digests: Sequence[Digest]) -> list[Element | None]:
        """Read a relationship in the partition of its start node, instead of asking all."""
        if of == "nodes":
            return await super().by_digest(of, digests)
        sources = [parse_cid(self.sources[cid_text(digest)]) for digest in digests]
        edges = await self.snapshot_reader.entities(EDGE, digests, sources)
        return [None if edge is None else self._elements.of(edge) for edge in edges]

    def wants_columns(self, cost: float) -> bool:
        return False

    def wants_cached_prefix(self, saving: float) -> bool:
        return False

    async def graph_stats(self, labels: Collection[str], types: Collection[str]) -> GraphStatistics:
        names = [*labels, *types]
        samples = dict.fromkeys([None, *names], Sample(1e7, []))
        return GraphStatistics(samples, samples, self.ready_indexes(names))


class _Page(NamedTuple):
    values: ValueRange
    times_ms: dict[str, int]
    """By element id."""
    is_full: bool


@dataclass(slots=True)
class _Sweep:
    """The work on one policy, until nothing is due."""

    index: IndexDefinition
    status: ExpiryStatus
    page_size: int
    began: float = field(default_factory=now)
    has_checked_spared: bool = False
    skipped: set[str] = field(default_factory=set)
    sources: dict[str, str] = field(default_factory=dict)
    """The start nodes of the relationships in the current pages."""

    @property
    def due(self) -> DueElements:
        index, after_ms = self.index, self.index.expires_after_ms
        assert after_ms is not None
        return DueElements(
            index.label, index.property, index.for_relationships, after_ms, index.expires_zoneless
        )


class Sweeper:
    """Sweeps one database. It keeps no durable state, and may be cancelled at any point."""

    def __init__(
        self, context: StatementContext, wall: VerifiedWallClock, metrics: ExpiryMetrics
    ) -> None:
        claimants = context.claimants.without_preemption(LOCK_WAIT_S)
        self._context = replace(
            context, claimants=claimants, limits=claimants.limits, writes=context.writes.paced()
        )
        self._pacer = context.router.host.pacer
        self._wall = wall
        self._metrics = metrics

    async def run(self) -> None:
        context, unfinished = self._context, dict[IndexDefinition, _Sweep]()
        policies = context.expiry
        try:
            while True:
                indexes = list(filter(has_expiry, context.indexes.known()))
                statuses = policies.local = {
                    index.id: policies.local.get(index.id)
                    or ExpiryStatus(context.database, name_of(index))
                    for index in indexes
                }
                sweeps = [
                    unfinished.get(index) or _Sweep(index, statuses[index.id], PAGE_MAX)
                    for index in indexes
                ]
                unfinished = {sweep.index: sweep for sweep in sweeps if await self._advance(sweep)}
                if not unfinished:
                    await asyncio.sleep(context.limits.expiry_interval_ms / 1000)
        finally:
            policies.local = {}

    def _now_ms(self) -> int:
        return self._wall.wall_ms()

    async def _advance(self, sweep: _Sweep) -> bool:
        """Delete one page of each range, and record the outcome. Return True if more is due."""
        status, error_before, has_more = sweep.status, sweep.status.error, False
        now_ms = self._now_ms()
        try:
            has_more = await self._delete_pages(sweep, now_ms)
            if not (has_more and sweep.has_checked_spared):
                await self._check_spared(sweep, now_ms)
            if not sweep.skipped:
                status.error = None
        except _PolicyChanged:
            status.overdue_ms, status.is_behind = 0, False
        except KotobaError as error:
            status.error = error.detail
        status.last_run_ms = now_ms
        if status.error and not error_before:
            log.warning("expiry of %r in %s: %s", status.name, status.database, status.error)
        return has_more and len(sweep.skipped) < SKIPPED_MAX

    async def _check_spared(self, sweep: _Sweep, now_ms: int) -> None:
        """Report the values that are kept although they may be meant to expire."""
        status, due = sweep.status, sweep.due

        async def has_any(values: ValueRange) -> bool:
            return bool(
                (await self._run(sweep, due.within(values).sample(), values._asdict())).rows
            )

        before = status.warning, status.never_due
        status.warning = _SPARED if await has_any(due.spared(now_ms)) else None
        types = await due.type_never_due(has_any)
        status.never_due = types and never_due_warning(due.key, types)
        for warning in (status.warning, status.never_due):
            if warning and warning not in before:
                log.warning("expiry of %r in %s: %s", status.name, status.database, warning)
        sweep.has_checked_spared = True

    async def _delete_pages(self, sweep: _Sweep, now_ms: int) -> bool:
        sweep.sources.clear()
        pages = [await self._search(sweep, values) for values in sweep.due.ranges(now_ms)]
        self._note_oldest(
            sweep, [time for page in pages for time in await self._times(sweep, page)]
        )
        for page in pages:
            ids = [id_ for id_ in page.times_ms if id_ not in sweep.skipped]
            while ids:
                size = ceil(BATCH_MAX * self._pacer.share)  # clients may wait for a step
                await self._delete(sweep, ids[:size], page.values)
                del ids[:size]
        if any(page.is_full for page in pages):
            return True
        found = (pair for page in pages for pair in page.times_ms.items())
        self._note_oldest(sweep, [time_ms for id_, time_ms in found if id_ in sweep.skipped])
        return False

    async def _search(self, sweep: _Sweep, values: ValueRange) -> _Page:
        """Read a page of due elements. Large elements and busy clients need smaller pages."""
        due = sweep.due.within(values)
        while True:
            limit = ceil(sweep.page_size * self._pacer.share) + len(sweep.skipped)
            try:
                rows = (await self._run(sweep, due.search(limit), values._asdict())).rows
                break
            except TooLarge:
                if sweep.page_size == 1:
                    raise
                sweep.page_size //= 2
        sweep.sources.update((id_, source) for _, id_, source in rows if source)
        times_ms = {id_: intended_ms(value) for value, id_, _ in rows}
        return _Page(values, times_ms, len(rows) == limit)

    async def _times(self, sweep: _Sweep, page: _Page) -> Iterable[int]:
        """Return times that include the oldest. For relationships, the page has to suffice."""
        if not page.is_full or sweep.index.for_relationships:
            return page.times_ms.values()
        oldest = await self._run(
            sweep, sweep.due.within(page.values).oldest(), page.values._asdict()
        )
        return [intended_ms(row[0]) for row in oldest.rows]

    def _note_oldest(self, sweep: _Sweep, times_ms: list[int]) -> None:
        status, cutoff_ms = sweep.status, self._now_ms() - sweep.due.after_ms
        status.overdue_ms = cutoff_ms - min([cutoff_ms, *times_ms])
        status.is_behind = min(status.overdue_ms / 1000, now() - sweep.began) >= BEHIND_S

    async def _delete(self, sweep: _Sweep, ids: list[str], values: ValueRange) -> None:
        """Halve a batch that is too large or too slow, down to the element that is at fault."""
        if len(sweep.skipped) >= SKIPPED_MAX:
            return
        half = len(ids) // 2
        timeout_ms = BATCH_TIMEOUT_MS if half else None
        deletion, parameters = sweep.due.within(values).deletion(), {"ids": ids, **values._asdict()}
        try:
            result = await self._run(sweep, deletion, parameters, timeout_ms)
        except (TooLarge, Conflict, OutcomeUnknown) as error:
            cause = error.detail
        else:
            sweep.status.deleted += result.rows[0][0]
            self._metrics.deleted += result.rows[0][0]
            return
        if half:
            await self._delete(sweep, ids[:half], values)
            await self._delete(sweep, ids[half:], values)
        else:
            sweep.skipped.update(ids)
            sweep.status.error = f"skipped {len(sweep.skipped)}, such as {ids[0]}: {cause}"

    async def _run(
        self,
        sweep: _Sweep,
        text: str,
        parameters: Mapping[str, Datum],
        timeout_ms: int | None = None,
    ) -> CypherResult:
        """Run a statement as a step of background work. ``SHOW TRANSACTIONS`` lists it."""
        context, database = self._context, self._context.database
        statement = await prepare_statement(context, text, parameters, database, integer_ids=False)

        def make_store() -> SnapshotStore:
            reader = context.snapshot_reader(track_reads=statement.program.access == "write")
            store = _SweepStore(context, reader, context.lazy_origin())
            store.sources = sweep.sources
            return store

        async def attempt(store: SnapshotStore) -> CypherResult:
            result = await run_once(context, statement, store)
            if store.changes.touched:
                await self._confirm(sweep.index, store.snapshot_reader.deadline)
            return result

        async with self._pacer.step("expiry", weight=1.0):
            activity = context.activity.local.begin(ClientInfo(protocol="expiry"), database)
            try:
                activity.begin_statement(statement)
                deadline = in_ms(timeout_ms or context.limits.cypher_timeout_ms)
                attempts = RetryLoop(context, deadline, activity)
                with context.admission.statement(activity):
                    end = partial(committed, attempts, None)
                    return await attempts.until_done(make_store, attempt, end)
            finally:
                activity.end()

    async def _confirm(self, index: IndexDefinition, deadline: float) -> None:
        if await self._context.indexes.current(index, deadline) != index:
            raise _PolicyChanged("the expiry policy has changed")
