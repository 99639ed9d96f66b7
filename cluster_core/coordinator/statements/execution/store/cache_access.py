"""``cypher.store.CacheAccess``: when a statement reads the column cache, and how long it waits."""

import asyncio
import math
from collections.abc import Iterable, Sequence
from typing import Final

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.primitives.arrays import Spend
from cluster_core.columns.reads.restricted import RestrictedView, is_hidden_later
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.statistics import CacheStatistics
from cluster_core.common.scheduling.deadlines import left_ms
from cluster_core.coordinator.statements.execution.services.scatter import FragmentClient
from cluster_core.coordinator.statements.execution.store.reads import StoreReads, with_own_ends
from cluster_core.coordinator.statements.reads.restricted_reader import RestrictedReader
from cluster_core.coordinator.statements.writes.cache_overlay import overlay_of
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.cypher.functions.apoc.virtual import is_virtual
from cluster_core.cypher.values import Datum, Element, Relationship, with_elements
from cluster_core.errors import Unavailable
from cluster_core.scan.host import ReadPoint

__all__ = ["StoreCacheAccess"]

CACHED_COST_MIN: Final = 60
"""A cheaper statement, such as one lookup by key, reads the store. It then waits only for the
partitions and the intents that it touches, while the cache waits for all.
"""
TRACKED_COST_MIN: Final = 1_000
"""The same in a transaction that may write, where the cache's read set is the wider one."""
PREFIX_SAVING_MIN: Final = 5_000
"""The cost that the cache must save a statement that writes. Such a statement cannot run
speculatively, and searches in all partitions where lookups by key might have involved only one.
"""
CHANGE_COST: Final = 2
"""The cost of laying one change of the transaction over the cache."""
COST_S: Final = 3e-6
"""The time that a unit of the optimizer's cost takes on the store, in a typical scan or join."""
COST_BYTES: Final = 3_000
"""The bytes that the cache reads from its files in the time of one unit of cost."""
OFFERED_BYTES_MIN: Final = 4 << 20
"""Even the shortest statement reads back an evicted structure of this size."""
PATIENCE_S_MIN: Final = 0.05
"""A statement waits for the cache as long as it would take without it, and at least until an
advance has run this long. On a busy server that is normal, and the store would be no faster. An
advance that takes longer is probably held up by an intent that the store may not need.
"""
SHORT_ADVANCE_SHARE: Final = 0.1
"""That minimum holds only for an advance that is expected to take this part of it. A statement
does not begin to wait for a longer one that it would give up on.
"""
COSTLY_S: Final = 0.02
COSTLY_PATIENCES: Final = 8
"""A costly statement waits up to so many times as long for an advance that progresses. On the store
it would compete with that advance, and large joins take longer there than their cost suggests.
"""
REFUSED_COST_MIN: Final = 100_000
REFUSED_MARGIN: Final = 8
REFUSED_TIME_SHARE: Final = 0.8
"""The store may refuse a statement whose cost is within that factor of ``query_scanned_max``. A
scan of all nodes, for one, passes all relationships too. Unless it is short, such a statement waits
for this share of its time.
"""
PATIENCE_SNAPSHOTS: Final = 3
PATIENCE_S_MAX: Final = 2.0
"""Overload and slow links delay an advance, but a join in the store far more. They show in the time
that the snapshot took, so an advance may take this many times as long, up to a limit.
"""


class StoreCacheAccess(StoreReads):
    _has_missed_build = False

    def wants_columns(self, cost: float) -> bool:
        least = CACHED_COST_MIN if self.snapshot_reader.read_tracker is None else TRACKED_COST_MIN
        return cost >= least and not self.changes.touched and self._context.columns.is_enabled

    def wants_overlay(self, cost: float) -> bool:
        return bool(self.changes.touched) and self._gains(cost - TRACKED_COST_MIN)

    def wants_cached_prefix(self, saving: float) -> bool:
        return saving >= PREFIX_SAVING_MIN and self._gains(saving - PREFIX_SAVING_MIN)

    def _gains(self, saving: float) -> bool:
        """The relationships of a deleted hub are not listed, so no overlay could hide them."""
        return (
            saving >= CHANGE_COST * len(self.changes.touched)
            and self.may_cache_prefix
            and not self._has_masked_changes
            and self._context.limits.row_order == "any"
            and not (self.snapshot_reader.will_speculate or self.changes.deleted_hubs)
            and self._context.columns.is_enabled
        )

    @property
    def _has_masked_changes(self) -> bool:
        """A view of the cache applies either a read policy or the transaction's changes."""
        return self.changes.is_masked and bool(self.changes.touched)

    def build_refusal(self) -> Unavailable | None:
        """Return a retryable error if :meth:`columns` gave up on a build, and a retry is safe."""
        if self.has_side_effects or (self.activity and not self.activity.rolls_back_fully):
            return None
        cache = self._context.columns
        status = cache.build_status if cache.latest is None else "100 % done"
        if not self._has_missed_build or status is None:
            return None
        return Unavailable(
            f"the statement needs the column cache, which is being built ({status}); "
            "try again, or allow it a longer timeout"
        )

    def _timeout_refusal(self) -> Unavailable | None:
        is_read = self.snapshot_reader.read_tracker is None
        return self.build_refusal() if is_read and self._context.columns.is_build_long else None

    def _may_be_refused(self, cost: float) -> bool:
        scanned_max = self._context.limits.query_scanned_max
        return cost >= max(scanned_max / REFUSED_MARGIN, REFUSED_COST_MIN)

    def renew_scan_budget(self) -> None:
        self.snapshot_reader.prolong(self.snapshot_reader.deadline)

    def cache_statistics(self) -> CacheStatistics | None:
        generation = self._context.columns.latest
        return None if generation is None else generation.statistics()

    async def columns(self, cost: float, names: Iterable[str], spend: Spend) -> GraphView | None:
        if self._has_masked_changes:
            return None
        reader, cache = self.snapshot_reader, self._context.columns
        loop = asyncio.get_running_loop()
        began = loop.time()
        point = await reader.point()
        latest = reader.latest if isinstance(reader, RestrictedReader) else None
        present = point if latest is None else await latest.present(reader.deadline)
        patience_s, limit_s = self._patience(cost, present, loop.time() - began)
        generation = None
        if latest is None or await cache.at(present, patience_s, limit_s) is not None:
            generation = await cache.at(point, patience_s, limit_s)
        self._has_missed_build = generation is None and cache.build_status is not None
        if generation is None:
            if self._has_missed_build and self.activity and self._may_be_refused(cost):
                self.activity.timeout_refusal = self._timeout_refusal
            return None
        gatherer = None if generation.held is None else cache.gatherer(point, names := tuple(names))
        view = GraphView(generation, point.timestamp, names, spend, reader.read_log(), gatherer)
        view.offered_bytes = max(cost * COST_BYTES, OFFERED_BYTES_MIN)
        try:
            await view.hold_vertices()
            if reader.policy is not None:
                if latest is not None and is_hidden_later(view, reader.policy, present.timestamp):
                    view.close()
                    return None
                view = RestrictedView(view, reader.policy)
            elif self.changes.touched:
                view = await overlay_of(view, self.changes)
        except BaseException as error:
            view.close()
            if not isinstance(error, CacheFailed):
                raise
            generation.file.budget.count_fallback()
            return None
        reader.read_through(view)
        if reader.usage is not None:
            reader.usage.has_read_cache = True
        return view

    def _patience(self, cost: float, point: ReadPoint, snapshot_s: float) -> tuple[float, float]:
        """Return how long to wait for the cache, and how long while its advance progresses."""
        cache, left_s = self._context.columns, left_ms(self.snapshot_reader.deadline) / 2_000
        slow_s = min(PATIENCE_SNAPSHOTS * snapshot_s, PATIENCE_S_MAX)
        if self._may_be_refused(cost):
            cost, left_s = math.inf, 2 * left_s * REFUSED_TIME_SHARE
        worth_s = limit_s = min(cost * COST_S, self.cache_wait_s_max)
        if worth_s >= COSTLY_S:
            limit_s = min(COSTLY_PATIENCES * worth_s, self.cache_wait_s_max)
        expected_s = 0.0 if cache.latest is None else cache.backlog.expected_s(point)
        if expected_s <= SHORT_ADVANCE_SHARE * PATIENCE_S_MIN:
            slow_s = max(slow_s, PATIENCE_S_MIN + self._context.router.host.slack_s)
        elif expected_s > max(limit_s, slow_s):
            return 0.0, 0.0
        return min(max(worth_s, slow_s - cache.advancing_s), left_s), min(limit_s, left_s)

    @property
    def partition_count(self) -> int:
        return self._context.router.partitions.count

    @property
    def is_sharded(self) -> bool:
        generation = self._context.columns.latest
        return generation is not None and generation.held is not None

    def count_cached_lookup(self, labels: Sequence[str], name: str) -> None:
        for index in self._context.indexes.ready_on(labels):
            if index.property == name:
                self._context.reads.count_index_read(index.id)

    def fragment_servers(self) -> FragmentClient:
        return FragmentClient(self._context, self.snapshot_reader)

    def intern(self, value: Datum) -> Datum:
        return with_elements(value, self._interned)

    def _interned(self, element: Element) -> Element:
        if element.deleted or is_new(element):
            return element
        if is_virtual(element):
            return with_own_ends(element, self._interned)
        if element.record is not None:
            return self._elements.of(element.record)
        if not isinstance(element, Relationship):
            return self.node(element.id)
        source, target = self.node(element.source.id), self.node(element.target.id)
        return self.relationship(element.id, element.type, source, target)
