"""Engine choice: whether a query reads the store, the column cache, or the caches of other servers.

A query is first planned for the store. That plan's estimated cost decides whether, and how long, it
waits for the cache. The first row that applies decides:

============================================================  ==================================
The query                                                     Reads
============================================================  ==================================
Is dynamic Cypher, and its caller has a view of the cache     That view, by the store's operators
Must return rows in the order of their creation               The store
Would save too little, as the store judges it                 The store
Gets no view of the cache in time                             The store
Can be split, costs ``SCATTERED_COST_MIN``, and has a plain   Fragments at other servers, which
view of a sharded cache                                       plan them again
Any other                                                     The cache
============================================================  ==================================

Each reading phase after a write is judged by itself. Execution and ``EXPLAIN`` choose alike,
except that ``EXPLAIN`` takes no view, and assumes that it would get one.
"""

import math
from typing import Final

from msgspec import Struct

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.logical.fragments import Split
from cluster_core.cypher.planner.queries import Plan
from cluster_core.cypher.prepared.variants import Variant
from cluster_core.cypher.runtime.cached.store import CachedStore
from cluster_core.cypher.store import GraphStatistics, Store

__all__ = ["EngineChoice", "choose_engine"]

SCATTERED_COST_MIN: Final = 5_000
"""A cheaper statement has no fragment: it reads so few rows that gathering them once costs less."""


class EngineChoice(Struct):
    """The choice for one run, as far as it does not depend on the view."""

    variant: Variant
    store: Store
    stats: GraphStatistics | None
    store_plan: Plan
    cost: float | None = None
    """The cost that the cache would save, or None if it should not be tried."""
    overlaid: tuple[int, ...] = ()
    """The phases after a write that should try the cache."""
    may_reconsider: bool = False
    """A run on the store may start again on the cache (``cached/reconsideration.py``)."""

    def split(self) -> Split | None:
        """Return the fragment to send, given a plain view of a sharded cache."""
        if (
            self.cost is None
            or max(self.cost + self.store_plan.spared_cost, 0) < SCATTERED_COST_MIN
        ):
            return None
        return self.variant.split

    async def plan(self, *, cached: bool, split: Split | None = None) -> Plan:
        """Return the plan to run with a view of the cache, or without one."""
        if not (cached or self.overlaid):
            return self.store_plan
        stats = self.stats or await self.store.graph_stats(self.variant.labels, self.variant.types)
        stats = stats._replace(cached=self.store.cache_statistics())
        return await self.variant.plan(stats, cached=cached, split=split, overlaid=self.overlaid)


async def choose_engine(
    variant: Variant, store: Store, stats: GraphStatistics | None, limits: LimitConfig
) -> EngineChoice:
    """``stats`` is None for a query whose plan for the store needs none."""
    plan, info = await variant.plan(stats), variant.info
    if stats and plan.scans and await store.catch_up_statistics(variant.labels, variant.types):
        stats = await store.graph_stats(variant.labels, variant.types)
        plan = await variant.plan(stats)
    choice = EngineChoice(variant, store, stats, plan)
    if limits.row_order == "any" and not isinstance(store, CachedStore):
        if variant.query.writes:
            saving = (await _estimated(choice, plan.cost)).cost
            choice.cost = saving if store.wants_cached_prefix(saving) else None
        else:
            if store.wants_columns(plan.cost) or store.wants_overlay(plan.cost):
                choice.cost = plan.cost
            choice.may_reconsider = info.graphs > 0 and not (info.procedures or info.reads_files)
    if plan.savings:
        savings = (await _estimated(choice, max(plan.savings.values()))).savings.items()
        choice.overlaid = tuple(phase for phase, cost in savings if store.wants_cached_prefix(cost))
    return choice


async def _estimated(choice: EngineChoice, saving: float) -> Plan:
    """Plan a write with statistics if it may scan. The indexes alone show a lookup by key."""
    variant, store, plan = choice.variant, choice.store, choice.store_plan
    if choice.stats is None and saving > 0 and store.wants_cached_prefix(math.inf):
        indexes = store.ready_indexes([*variant.labels, *variant.types])
        plan = await variant.plan(GraphStatistics({}, {}, indexes))
        if max((plan.cost, *plan.savings.values())) > 0:
            plan = await variant.plan(await store.graph_stats(variant.labels, variant.types))
    return plan
