"""Planning of ``WITH`` and ``RETURN``, and of their demand on the preceding pattern."""

from __future__ import annotations

import math
from functools import partial
from typing import Final

from cluster_core.cypher.binder.bound_tree import Assignment, Graph, Projection
from cluster_core.cypher.binder.expressions import is_random, slots_of
from cluster_core.cypher.functions import AGGREGATES
from cluster_core.cypher.parser.expressions import Call, Constant, Expression, Property, Slot
from cluster_core.cypher.planner.cardinality import SHARE_UNKNOWN
from cluster_core.cypher.planner.expressions import evaluator_of
from cluster_core.cypher.planner.ids import is_id
from cluster_core.cypher.planner.patterns import Supply
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder
from cluster_core.cypher.runtime import aggregation, rows
from cluster_core.scan.plan import OrderBy

__all__ = ["amount_of", "demand_of", "plan_filter", "plan_projection"]

_LIMIT_UNKNOWN: Final = 100


def demand_of(projection: Projection, graph: Graph) -> Demand:
    keys = [value for _, value in projection.values]
    calls = [call for _, call in projection.aggregates]
    if any(map(is_random, keys)):
        return Demand()
    first = None if calls or projection.order else _rows_wanted(projection)
    if not calls and not projection.distinct:
        order = _first_order(projection)
        return Demand(first=_rows_wanted(projection) if order else first, order=order)
    slots = frozenset().union(*map(slots_of, keys))
    counted = [_counted_slot(call, graph) for call in calls]
    if calls and None not in counted:
        if not any(call.distinct for call in calls):
            return Demand(slots, counted=True)
        if len(calls) == 1 and counted[0] in graph.nodes:
            return Demand(slots, distinct=True, counted_node=counted[0])
    distinct = all(call.distinct or call.name in ("min", "max") for call in calls)
    return Demand(slots.union(*map(slots_of, calls)), distinct=distinct, first=first)


def _first_order(projection: Projection) -> tuple[int, OrderBy] | None:
    if not projection.order or projection.limit is None:
        return None
    key = projection.order[0]
    value = key.expression
    match dict(projection.values).get(value.index) if isinstance(value, Slot) else value:
        case Property(Slot(slot), name):
            return slot, OrderBy(name, key.descending)
    return None


def _counted_slot(call: Call, graph: Graph) -> int | None:
    """Return the slot of a ``count`` whose argument is never null, or -1 for ``count(*)``."""
    match call:
        case Call("count", []):
            return -1
        case Call("count", [Slot(slot)]) if slot in graph.declares:
            return slot
    return None


def _rows_wanted(projection: Projection) -> int | None:
    if projection.limit is None:
        return None
    return _guess(projection.limit) + (0 if projection.skip is None else _guess(projection.skip))


def _guess(amount: Expression) -> int:
    value = amount.value if isinstance(amount, Constant) else None
    return value if isinstance(value, int) else _LIMIT_UNKNOWN


def plan_projection(projection: Projection, draft: PlanBuilder, supply: Supply) -> None:
    wording = draft.statement.wording
    aliases = draft.statement.id_aliases
    for slot, value in (*projection.values, *projection.results):
        if is_id(value, aliases):
            aliases.add(slot)
    if projection.aggregates:
        _group(projection, draft, supply)
        _project(projection.results, draft)
    else:
        _project(projection.values, draft)
        if projection.distinct:  # groups are distinct already
            slots = [slot for slot, _ in projection.values]
            draft.rows *= SHARE_UNKNOWN if draft.rows > 1 else 1
            draft.add(
                "Distinct", ", ".join(map(wording.name, slots)), partial(rows.Distinct, slots)
            )
    _window(projection, draft, supply)
    plan_filter(projection.where, draft)


def plan_filter(condition: Expression | None, draft: PlanBuilder) -> None:
    if condition is not None:
        stage = partial(rows.Filter, evaluator_of(condition, draft))
        draft.rows *= SHARE_UNKNOWN
        draft.add("Filter", draft.statement.wording.of(condition), stage)


def _project(values: list[Assignment], draft: PlanBuilder) -> None:
    values = [(slot, value) for slot, value in values if value != Slot(slot)]
    if values:
        evaluators = [(slot, evaluator_of(value, draft)) for slot, value in values]
        details = draft.statement.wording.all_of(value for _, value in values)
        draft.add("Project", details, partial(rows.Project, evaluators), binds=dict(values))


def _group(projection: Projection, draft: PlanBuilder, supply: Supply) -> None:
    keys = [(slot, evaluator_of(value, draft)) for slot, value in projection.values]
    aggregations = [
        (slot, _aggregation(call, draft, supply)) for slot, call in projection.aggregates
    ]
    wording = draft.statement.wording
    details = wording.all_of(call for _, call in projection.aggregates)
    details += f" BY {wording.all_of(key for _, key in projection.values)}" if keys else ""
    draft.rows = math.sqrt(draft.rows) if keys else 1.0
    stage = partial(aggregation.Group, keys, aggregations)
    draft.add("Aggregate", details, stage, binds=[slot for slot, _ in (*keys, *aggregations)])


def _aggregation(call: Call, draft: PlanBuilder, supply: Supply) -> aggregation.Aggregation:
    if supply.counted or not call.arguments:
        return aggregation.Tally(supply.times)
    if supply.as_set:
        assert isinstance(call.arguments[0], Slot)
        return aggregation.Union(call.arguments[0].index)
    arguments = [evaluator_of(argument, draft) for argument in call.arguments]
    return aggregation.AggregateCall(AGGREGATES[call.name], arguments, call.distinct, call.start)


def _window(projection: Projection, draft: PlanBuilder, supply: Supply) -> None:
    wording = draft.statement.wording
    skip, limit = (
        amount_of(projection.skip, "SKIP", draft),
        amount_of(projection.limit, "LIMIT", draft),
    )
    details = [f"{wording.of(it.expression)}{' DESC' * it.descending}" for it in projection.order]
    words = [", ".join(details)] if details else []
    for word, amount in (("SKIP", projection.skip), ("LIMIT", projection.limit)):
        words += [] if amount is None else [f"{word} {wording.of(amount)}"]
    if projection.limit is not None:
        draft.rows = min(draft.rows, _guess(projection.limit))
    if projection.order:
        keys = [(evaluator_of(it.expression, draft), it.descending) for it in projection.order]
        draft.add(
            "Top" if limit else "Sort",
            " ".join(words),
            partial(rows.Sort, keys, skip, limit, supply.presorted),
        )
    elif skip or limit:
        draft.add("Limit" if limit else "Skip", " ".join(words), partial(rows.Window, skip, limit))


def amount_of(amount: Expression | None, who: str, draft: PlanBuilder) -> rows.Amount | None:
    return None if amount is None else rows.Amount(evaluator_of(amount, draft), who, amount.start)
