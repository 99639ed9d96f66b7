"""Planning of ``WITH`` and ``RETURN``, and of their demand on the preceding pattern."""

import math
from dataclasses import replace
from functools import partial
from typing import Any, Final

from cluster_core.columns.primitives.arrays import VECTOR_ROWS
from cluster_core.cypher.binder.bound_tree import Assignment, Graph, Projection
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.functions.aggregates import PHASE_AGGREGATES
from cluster_core.cypher.logical.analysis import is_volatile
from cluster_core.cypher.parser.expressions import Call, Constant, Expression, Property, Slot
from cluster_core.cypher.planner.cardinality import DEFAULT_SELECTIVITY, LIST_ITEMS
from cluster_core.cypher.planner.expressions import conjunction, evaluator_of
from cluster_core.cypher.planner.pattern_state import Supply
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder
from cluster_core.cypher.planner.regret import Guarantees
from cluster_core.cypher.procedures.registry import ALL_AGGREGATES
from cluster_core.cypher.runtime.operators import aggregation, paging, rows, sorting
from cluster_core.cypher.runtime.operators.identities import Tie
from cluster_core.cypher.values import Kind
from cluster_core.cypher.write_order.positions import POSITION_AGGREGATES
from cluster_core.cypher.write_order.stamps import DenseRank
from cluster_core.scan.plan import OrderBy

__all__ = ["amount_of", "demand_of", "plan_filter", "plan_projection"]

_LIMIT_UNKNOWN: Final = 100
_INTERNAL_AGGREGATES: Final = PHASE_AGGREGATES | POSITION_AGGREGATES


def demand_of(projection: Projection, graph: Graph, general: Demand) -> Demand:
    """Add to the ``general`` demand what only the pattern right before ``projection`` can use."""
    keys = [value for _, value in projection.values]
    calls = [call for _, call in projection.aggregates]
    if any(map(is_volatile, keys)):
        return Demand()
    first = None if calls or projection.order else _rows_wanted(projection)
    if projection.ties and projection.segment is None and not projection.is_first_page:
        general = replace(general, reads_all=True)
    if projection.segment is not None and (projection.skip or projection.limit):
        general = replace(general, is_page=True, is_first_page=projection.is_first_page)
    if not calls and not projection.distinct:
        order = _first_order(projection)
        return replace(general, first=_rows_wanted(projection) if order else first, order=order)
    slots = frozenset().union(*map(slots_of, keys))
    counted = [_counted_slot(call, graph) for call in calls]
    if calls and None not in counted:
        if not any(call.distinct for call in calls):
            return Demand(slots, counted=True)
        if len(calls) == 1 and counted[0] in graph.nodes:
            return Demand(slots, distinct=True, counted_node=counted[0])
    return replace(general, first=first)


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


def plan_projection(projection: Projection, builder: PlanBuilder, supply: Supply) -> None:
    formatter = builder.statement.formatter
    if projection.aggregates:
        _group(projection, builder, supply)
        _project(projection.results, builder)
    else:
        if projection.distinct and set(projection.ties).difference(dict(projection.values)):
            _window(replace(projection, skip=None, limit=None), builder, supply)
            supply = Supply(is_stable=True)
        _project(projection.values, builder)
        if projection.distinct:  # groups are distinct already
            slots = [slot for slot, _ in projection.values]
            builder.rows *= DEFAULT_SELECTIVITY if builder.rows > 1 else 1
            builder.add(
                "Distinct", ", ".join(map(formatter.name, slots)), partial(rows.Distinct, slots)
            )
    _window(projection, builder, supply)
    if (number := projection.row_number) is not None:
        _number_rows(number, projection.peers, builder)


def _number_rows(slot: int, peers: list[Expression], builder: PlanBuilder) -> None:
    statement = builder.statement
    stage: partial[Any]
    if peers:
        stage = partial(DenseRank, [evaluator_of(peer, builder) for peer in peers], slot)
    elif (segment := statement.segment_slots.get(slot)) is None:
        stage = partial(paging.RowNumbers, statement.slot(), VECTOR_ROWS, 1, number_slot=slot)
    else:
        stage = partial(paging.RowNumbers, segment, _LIMIT_UNKNOWN, LIST_ITEMS, number_slot=slot)
    builder.add("RowNumbers", statement.formatter.name(slot), stage)


def plan_filter(conditions: list[Expression], builder: PlanBuilder) -> None:
    stage = partial(rows.Filter, conjunction(conditions, builder))
    builder.rows *= DEFAULT_SELECTIVITY
    builder.add("Filter", builder.statement.formatter.all_of(conditions, " AND "), stage)


def _project(values: list[Assignment], builder: PlanBuilder) -> None:
    values = [(slot, value) for slot, value in values if value != Slot(slot)]
    if values:
        evaluators = [(slot, evaluator_of(value, builder)) for slot, value in values]
        details = builder.statement.formatter.all_of(value for _, value in values)
        builder.add("Project", details, partial(rows.Project, evaluators), binds=dict(values))


def _group(projection: Projection, builder: PlanBuilder, supply: Supply) -> None:
    keys = [(slot, evaluator_of(value, builder)) for slot, value in projection.values]
    aggregations = [
        (slot, _aggregation(call, builder, supply)) for slot, call in projection.aggregates
    ]
    formatter = builder.statement.formatter
    details = formatter.all_of(call for _, call in projection.aggregates)
    details += f" BY {formatter.all_of(key for _, key in projection.values)}" if keys else ""
    builder.rows = math.sqrt(builder.rows * builder.inputs) if keys else builder.inputs
    stage = partial(aggregation.Group, keys, aggregations)
    slots = [slot for slot, _ in (*keys, *aggregations)]
    builder.add("Aggregate", details, stage, binds=slots)
    if builder.has_one_input and not keys:
        builder.guarantees = Guarantees(is_single=True, fixed=frozenset(slots))


def _aggregation(call: Call, builder: PlanBuilder, supply: Supply) -> aggregation.Aggregation:
    if supply.counted or not call.arguments:
        return aggregation.RowCount(supply.times)
    if supply.as_set:
        assert isinstance(call.arguments[0], Slot)
        return aggregation.Union(call.arguments[0].index)
    arguments = [evaluator_of(argument, builder) for argument in call.arguments]
    function = _INTERNAL_AGGREGATES.get(call.name) or ALL_AGGREGATES[call.name]
    return aggregation.AggregateCall(function, arguments, call.distinct, call.start)


def _window(projection: Projection, builder: PlanBuilder, supply: Supply) -> None:
    formatter = builder.statement.formatter
    skip, limit = (
        amount_of(projection.skip, "SKIP", builder),
        amount_of(projection.limit, "LIMIT", builder),
    )
    if projection.keeps_skipped and limit is not None:
        skip, limit = None, replace(limit, base=skip)
    details = [f"{formatter.of(it.expression)}{' DESC' * it.descending}" for it in projection.order]
    words = [", ".join(details)] if details else []
    for word, amount in (("SKIP", projection.skip), ("LIMIT", projection.limit)):
        words += [] if amount is None else [f"{word} {formatter.of(amount)}"]
    if projection.limit is not None:
        builder.rows = min(builder.rows, builder.inputs * _guess(projection.limit))
    kinds, trails = builder.statement.kinds, builder.statement.trail_slots
    ties = [
        Tie(slot, kinds[slot] in (Kind.NODE, Kind.RELATIONSHIP), slot in trails)
        for slot in projection.ties
    ]
    if projection.order:
        builder.statement.has_order = True
        keys = [(evaluator_of(it.expression, builder), it.descending) for it in projection.order]
        builder.add(
            "Top" if limit else "Sort",
            " ".join(words),
            partial(sorting.Sort, keys, skip, limit, supply.presorted, ties),
        )
    elif ties and not supply.is_stable:
        page = partial(
            paging.Page,
            [],
            skip,
            limit,
            None,
            ties[1:],
            leader=ties[0],
            segment_slot=projection.segment,
            is_input_listed=bool(projection.aggregates),
            is_first=projection.is_first_page,
            combined_elements=builder.statement.combined_elements(),
        )
        names = ", ".join(map(formatter.name, projection.ties))
        builder.add("Page", " ".join([names, *words]), page)
    elif skip or limit:
        exhaustive = builder.statement.has_guards and builder.statement.has_written
        stage = partial(rows.Window, skip, limit, exhaustive)
        builder.add("Limit" if limit else "Skip", " ".join(words), stage)


def amount_of(amount: Expression | None, consumer: str, builder: PlanBuilder) -> rows.Amount | None:
    if amount is None:
        return None
    is_literal = isinstance(amount, Constant)
    return rows.Amount(evaluator_of(amount, builder), consumer, amount.start, is_literal)
