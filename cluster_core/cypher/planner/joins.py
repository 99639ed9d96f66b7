"""Planning of the access paths that are made of others: joins by value, and unions of seeks."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from cluster_core.cypher.logical.operators import Prefilter
from cluster_core.cypher.parser.expressions import Expression, ListOf
from cluster_core.cypher.planner.access_paths import Find
from cluster_core.cypher.planner.conditions import Identified
from cluster_core.cypher.planner.expressions import evaluator_of
from cluster_core.cypher.planner.plan_builder import PlanBuilder
from cluster_core.cypher.runtime.operators.joins import HashJoin, Key, UnionSeek
from cluster_core.cypher.runtime.operators.scans import ByCid, ByIdentity

__all__ = ["plan_hash_join", "plan_lookup", "plan_union"]

_PlanAccess = Callable[[Find], partial[Any]]


def plan_hash_join(find: Find, builder: PlanBuilder, plan: _PlanAccess) -> partial[Any]:
    statement, first, nested = builder.statement, find.keys[0], find._replace(how="scan")
    constant = [compared for compared in find.compared if not compared.needs]
    return partial(
        HashJoin,
        find.slot,
        plan(nested),
        plan(nested._replace(compared=constant)),
        _key([key.own for key in find.keys], first.listed == "own", builder),
        _key([key.value for key in find.keys], first.listed == "value", builder),
        statement.is_cached or not statement.writes,
        order_tag=statement.order_tag(),
    )


def _key(parts: Sequence[Expression], is_list: bool, builder: PlanBuilder) -> Key:
    return Key(evaluator_of(parts[0] if len(parts) == 1 else ListOf([*parts]), builder), is_list)


def plan_union(find: Find, builder: PlanBuilder, plan: _PlanAccess) -> partial[Any]:
    branches = [
        (plan(branch), [evaluator_of(condition.expression, builder) for condition in conditions])
        for branch, conditions in find.branches
    ]
    return partial(UnionSeek, branches, order_tag=builder.statement.order_tag())


def plan_lookup(find: Find, it: Identified, builder: PlanBuilder) -> None:
    """Add the operator that finds an element by its id, or takes it from another variable."""
    stage: partial[Any]
    if it.by_identity:
        (source,) = it.needs
        name, stage = "NodeByIdentity", partial(ByIdentity, find.slot, source)
    else:
        name, cids = (
            "RelationshipByCid" if find.link else "NodeByCid",
            evaluator_of(it.value, builder),
        )
        is_prefilter = isinstance(it.condition.expression, Prefilter)
        stage = partial(ByCid, find.slot, find.of, cids, it.several, it.by_id, is_prefilter)
    details = builder.statement.formatter.of(it.condition.expression)
    builder.add(name, details, stage, binds=[find.slot])
