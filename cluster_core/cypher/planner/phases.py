"""Phases of a statement that writes: its clauses, cut where reads and writes alternate.

Writes run on the store. A reading phase may use the column cache: the first one directly, and a
later one through an ``Overlay``, which also has a plan for the store. A subquery or procedure that
writes counts as one write.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from itertools import groupby
from typing import Final

from cluster_core.cypher.binder.bound_tree import Clause, Query
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.logical.analysis import is_barrier, references, writes
from cluster_core.cypher.logical.demand import Demand, demand_at_end, demands_on
from cluster_core.cypher.planner.cardinality import Estimates
from cluster_core.cypher.planner.plan_builder import PlanBuilder
from cluster_core.cypher.runtime.cached.materialize import Materialize
from cluster_core.cypher.runtime.cached.overlay import Overlay
from cluster_core.cypher.store import GraphStatistics

__all__ = ["Phases"]

_HOPS_SAVING: Final = 6_000
"""The least saving for several hops after a write, whose estimate is far too low near a hub. They
then use the cache as they would in a statement of their own, unless the statement is speculative.
"""
_MATERIALIZE_COST: Final = 12
"""Turning a cached row into objects costs a little more than reading it in a scan of the store."""


@dataclass(frozen=True, slots=True)
class Phases:
    """Plans a statement without ``UNION``. A phase is known by the index of its first clause."""

    query: Query
    info: StatementInfo
    graph_stats: GraphStatistics | None
    overlaid: tuple[int, ...]
    """The later phases that are to read the cache."""
    plan_clauses: Callable[[list[Clause], list[Demand], PlanBuilder], object]

    def plan(self, prefix: list[Clause], builder: PlanBuilder) -> tuple[float, dict[int, float]]:
        """Return what the cache would save the first phase, ``prefix``, and the later ones."""
        statement, stats, begin = builder.statement, self.graph_stats, self.info.prefix_clauses
        rest = self.query.branches[0][begin:]
        demands = demands_on(prefix + rest, demand_at_end(self.query), statement.dependencies)
        first, later = self._saving(prefix, demands, builder), {}
        if statement.is_cached:
            self._materialize(begin, builder)
        if statement.is_cached or self.overlaid:
            statement.estimates = Estimates(stats and stats._replace(cached=None))
        del demands[: len(prefix)]
        for _, group in groupby(rest, writes):
            clauses = list(group)
            if begin in self.overlaid:
                self._overlay(clauses, demands, builder, begin + len(clauses))
            elif (saving := self._later_saving(clauses, demands, builder)) > -math.inf:
                # Both plans must bind the same slots, which a measured path does not.
                is_bound = not demands[len(clauses) - 1].measured
                if is_bound and self._may_run_twice(clauses):
                    later[begin] = saving
            del demands[: len(clauses)]
            begin += len(clauses)
        return first, later

    def _may_run_twice(self, clauses: list[Clause]) -> bool:
        return not (self.info.writes_in_transactions or any(map(is_barrier, clauses)))

    def _saving(self, clauses: list[Clause], demands: list[Demand], builder: PlanBuilder) -> float:
        """Plan a phase, and return what the cache would save it."""
        statement = builder.statement
        cost, scan_cost = statement.cost, statement.scan_cost
        self.plan_clauses(clauses, demands, builder)
        if statement.cost == cost:
            return -math.inf
        return statement.scan_cost - scan_cost - _MATERIALIZE_COST * builder.rows

    def _later_saving(
        self, clauses: list[Clause], demands: list[Demand], builder: PlanBuilder
    ) -> float:
        hops = builder.statement.hops
        saving = self._saving(clauses, demands, builder)
        return max(saving, _HOPS_SAVING) if builder.statement.hops > hops + 1 else saving

    def _materialize(self, end: int, builder: PlanBuilder) -> None:
        used = *references(self.query.branches[0][end:]), *self.query.columns.values()
        unused = frozenset(range(len(self.info.names))).difference(used)
        stage = partial(Materialize, unused, self.info.writes_in_transactions > 0)
        builder.add("Materialize", "", stage)

    def _overlay(
        self, clauses: list[Clause], demands: list[Demand], builder: PlanBuilder, end: int
    ) -> None:
        statement = builder.statement
        cached, stored = (replace(builder, operators=[], inner=[]) for _ in range(2))
        estimates, has_order = statement.estimates, statement.has_order
        statement.estimates = Estimates(self.graph_stats, cached=True)
        self.plan_clauses(clauses, demands, cached)
        self._materialize(end, cached)
        statement.estimates, statement.has_order = estimates, has_order
        saving = self._later_saving(clauses, demands, stored)
        builder.rows, builder.inner = stored.rows, [cached.operators, stored.operators]
        names = tuple(statement.properties)
        builder.add(
            "Overlay", "", partial(Overlay, cached.operators, stored.operators, saving, names)
        )
