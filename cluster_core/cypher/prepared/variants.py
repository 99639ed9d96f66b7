"""Variants of a query: its logical plans, and the cached physical plans of each.

A query whose rules have asked about its parameters runs the *variant* for their answers. A physical
plan is kept until it is stale (``planner/staleness.py``).
"""

from collections.abc import Awaitable, Callable, Hashable, Mapping
from functools import cached_property, partial
from typing import Final, Self

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.binder.queries import bind_statement
from cluster_core.cypher.dynamic_order import DynamicOrder
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.fragments import Split, split_of
from cluster_core.cypher.parser.clauses import Query
from cluster_core.cypher.planner.folding import Folder
from cluster_core.cypher.planner.queries import Plan, plan_fragment, plan_statement, with_variants
from cluster_core.cypher.planner.staleness import PlanBasis
from cluster_core.cypher.prepared.offloading import in_thread_if_long
from cluster_core.cypher.rewriter import rewrite
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.store import GraphStatistics
from cluster_core.cypher.values import Datum

__all__ = ["Variant", "Variants"]


_CHARACTERS_PER_PAIR: Final = 8
"""The optimizer's time for one pair of pattern nodes, expressed in characters."""
_VARIANTS_MAX: Final = 24


class Variant:
    """One logical plan, and its latest physical plans."""

    def __init__(self, text: str, syntax: Query, dynamic: DynamicOrder | None) -> None:
        """Bind the query. ``dynamic`` is None unless it is the statement of a procedure."""
        self._text = text
        self.query, self.info = bind_statement(syntax)
        if dynamic is not None:
            self.info.has_element_parameters, self.info.order = True, dynamic
        self._planned: dict[Hashable, tuple[PlanBasis, Plan]] = {}
        """The latest plans: for the cache, for the store by level of statistics, and by anchor."""

    def rewrite(self, known: Assumptions, limits: LimitConfig) -> Self:
        """Turn the bound query into the logical plan. This precedes all planning."""
        rewrite(self.query, self.info, known, sorts_pages=limits.row_order == "any")
        self.answers, self.folder = known.answers, Folder(known.open) if known.open else None
        self.labels, self.types = sorted(self.info.labels), sorted(self.info.types)
        return self

    @cached_property
    def split(self) -> Split | None:
        return split_of(self.query, self.info)

    async def fragment_plan(self, stats: GraphStatistics, split: Split, anchor: int) -> Plan:
        planned = self._planned.get(anchor)
        if planned is None or planned[0].accepted != stats:
            work = partial(plan_fragment, self.query, self.info, self._text)
            work = partial(work, split=split, anchor=anchor)
            planned = await self._replan_if_stale(anchor, stats, work)
        return planned[1]

    async def plan(
        self,
        stats: GraphStatistics | None,
        *,
        cached: bool = False,
        split: Split | None = None,
        overlaid: tuple[int, ...] = (),
    ) -> Plan:
        """Return a plan for these statistics: the same object until it is stale."""
        key = cached, split is None, stats and (bool(stats.nodes), stats.is_restricted), overlaid
        planned = self._planned.get(key)
        if planned is None or planned[0].accepted != stats:
            work = partial(plan_statement, self.query, self.info, self._text)
            work = partial(work, cached=cached, split=split, overlaid=overlaid)
            planned = await self._replan_if_stale(key, stats, work)
        return planned[1]

    async def _replan_if_stale(
        self,
        key: Hashable,
        stats: GraphStatistics | None,
        plan: Callable[[GraphStatistics | None], Plan],
    ) -> tuple[PlanBasis, Plan]:
        def work() -> tuple[PlanBasis, Plan]:
            planned = self._planned.get(key)
            if planned is None or not planned[0].revalidate(stats):
                basis = PlanBasis(stats)
                planned = self._planned[key] = basis, with_variants(plan, basis.recording)
            return planned

        return await self.planning(work)

    def planning[T](self, work: Callable[[], T]) -> Awaitable[T]:
        return in_thread_if_long(len(self._text) + _CHARACTERS_PER_PAIR * self.info.pairs, work)

    async def for_parameters(self, plan: Plan, parameters: Mapping[str, Datum]) -> Plan:
        if plan.variants is None:
            return plan
        return await plan.variants.choose(parameters, self.planning) or plan


class Variants:
    """The variants of a query by their answers. ``bind`` returns one that is not yet rewritten."""

    def __init__(self, bind: Callable[[], Variant], limits: LimitConfig) -> None:
        self._bind, self._limits = bind, limits
        self._by_answers: dict[Hashable, Variant] = {}

    async def specialize(self, general: Variant, run: ExecutionContext) -> Variant:
        """Return the variant that may assume what the parameters of ``run`` answer."""
        variant = general
        while variant.folder is not None:  # answers may raise further questions
            answers = {**variant.answers, **variant.folder.answers(run)}
            if (found := self._by_answers.get(key := tuple(answers.values()))) is None:
                found = await general.planning(partial(self._rewritten, Assumptions(answers)))
                if len(self._by_answers) >= _VARIANTS_MAX:
                    del self._by_answers[next(iter(self._by_answers))]
                self._by_answers[key] = found
            variant = found
        return variant

    def _rewritten(self, known: Assumptions) -> Variant:
        return self._bind().rewrite(known, self._limits)
