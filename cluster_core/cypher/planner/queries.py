"""Query planning: turns a bound query into a pipeline of operators, clause by clause."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from typing import Final

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.parser.clauses import Change
from cluster_core.cypher.parser.expressions import Call, Constant, Expression, ListOf
from cluster_core.cypher.planner.cardinality import LIST_ITEMS, ROWS_MAX, Estimates
from cluster_core.cypher.planner.explain_text import ExplainFormatter
from cluster_core.cypher.planner.expressions import evaluator_of, optional_evaluator
from cluster_core.cypher.planner.match_fusion import joined
from cluster_core.cypher.planner.patterns import Supply, plan_graph
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder, Statement
from cluster_core.cypher.planner.projections import (
    amount_of,
    demand_of,
    plan_filter,
    plan_projection,
)
from cluster_core.cypher.runtime import calls, evaluators, expand, rows, scans, updates, var_length
from cluster_core.cypher.runtime.cached.scans import CachedScan
from cluster_core.cypher.runtime.cached.var_length import CachedReach, CachedTrails
from cluster_core.cypher.runtime.evaluators import Evaluator
from cluster_core.cypher.runtime.pipeline import Pipeline
from cluster_core.cypher.store import GraphStatistics

__all__ = ["Plan", "plan_statement"]

_CACHED_READS: Final = (scans.Seek, expand.Connect)
_PREFETCHABLE: Final = (*_CACHED_READS, rows.Filter, rows.PatternFilter, rows.Project)
_UNBOUNDED: Final = (
    *(scans.Scan, var_length.Trails, var_length.Reach),
    *(CachedScan, CachedTrails, CachedReach),
)
"""Stages that may produce far more than the one row that ``EXISTS`` needs."""


@dataclass(frozen=True, slots=True)
class Plan:
    pipeline: Pipeline
    width: int
    """The number of slots in a row."""
    cost: float
    """The estimated cost of its patterns. For a plan that reads the store it is in microseconds."""
    properties: tuple[str, ...]


def plan_statement(
    query: bound_tree.Query,
    info: StatementInfo,
    text: str,
    graph_stats: GraphStatistics | None,
    *,
    cached: bool = False,
) -> Plan:
    """Plan a statement. With ``cached``, its access operators read the column cache."""
    formatter, uses = ExplainFormatter(text, info.names), Counter(info.uses)
    width = len(info.names)
    builder = PlanBuilder(
        Statement(
            formatter, Estimates(graph_stats, cached=cached), uses, query.writes, width, _nested
        )
    )
    _query(query, builder)
    statement = builder.statement
    return Plan(builder.operators, statement.width, statement.cost, tuple(statement.properties))


def _query(query: bound_tree.Query, builder: PlanBuilder, demand: Demand | None = None) -> Supply:
    """``demand`` applies to the last clause if that is a pattern."""
    if len(query.branches) == 1:
        return _clauses(query.branches[0], builder, demand)
    branches = [builder.branch() for _ in query.branches]
    for clauses, branch in zip(query.branches, branches, strict=True):
        _clauses(clauses, branch)
    builder.rows = sum(branch.rows for branch in branches)
    stage = partial(calls.Union, [branch.operators for branch in branches])
    builder.add("Union", "", stage, binds=query.columns.values())
    if query.distinct and query.columns:
        distinct = partial(rows.Distinct, list(query.columns.values()))
        builder.add("Distinct", ", ".join(query.columns), distinct)
    return Supply()


def _clauses(
    clauses: list[bound_tree.Clause], builder: PlanBuilder, last: Demand | None = None
) -> Supply:
    supply, clauses = Supply(), joined(clauses)
    for clause, following in zip(clauses, [*clauses[1:], None], strict=False):
        supplied, supply = supply, Supply()
        if isinstance(clause, bound_tree.Projection):
            plan_projection(clause, builder, supplied)
        elif not isinstance(clause, bound_tree.Match):
            _clause(clause, builder)
        elif clause.optional:
            plan_graph(clause.graph, inner := builder.branch(), Demand())
            _apply("Optional", inner, builder, optional=True)
        elif isinstance(following, bound_tree.Projection):
            supply = plan_graph(clause.graph, builder, demand_of(following, clause.graph))
        else:
            supply = plan_graph(clause.graph, builder, last if last and not following else Demand())
        builder.rows = min(builder.rows, ROWS_MAX)
    return supply


def _clause(clause: bound_tree.Clause, builder: PlanBuilder) -> None:
    formatter = builder.statement.formatter
    match clause:
        case bound_tree.Unwind():
            _unwind(clause.source, clause.slot, builder)
        case bound_tree.Create():
            made = [element.slot for element in clause.elements]
            stage = partial(updates.Write, _creation(clause, builder, merging=False))
            builder.add("Create", ", ".join(map(formatter.name, made)), stage, binds=made)
        case bound_tree.Update():
            details = formatter.all_of(change.subject for change in clause.changes)
            builder.add("Set", details, partial(updates.Write, _settings(clause.changes, builder)))
        case bound_tree.Delete():
            targets = [evaluator_of(target, builder) for target in clause.targets]
            name, details = (
                "DetachDelete" if clause.detach else "Delete",
                formatter.all_of(clause.targets),
            )
            builder.add(name, details, partial(updates.Delete, targets, clause.detach))
        case bound_tree.Merge():
            _merge(clause, builder)
        case bound_tree.Foreach():
            _foreach(clause, builder)
        case bound_tree.CallSubquery():
            _subquery(clause, builder)
        case bound_tree.CallProcedure():
            _procedure(clause, builder)


def _unwind(source: Expression, slot: int, builder: PlanBuilder) -> None:
    builder.statement.has_order = True
    evaluator: Evaluator
    if isinstance(source, Call) and source.name == "range":
        evaluator = evaluators.Range(evaluator_of(ListOf(source.arguments), builder))
    else:
        evaluator = evaluator_of(source, builder)
    builder.rows *= len(source.items) if isinstance(source, ListOf) else LIST_ITEMS
    details = builder.statement.formatter.of(source)
    builder.add("Unwind", details, partial(rows.Unwind, evaluator, slot), binds=[slot])


def _apply(
    name: str, inner: PlanBuilder, builder: PlanBuilder, *, optional: bool, returns: bool = True
) -> None:
    application = calls.Application(inner.subplan(), returns, optional)
    builder.rows = max(inner.rows, builder.rows * optional) if returns else builder.rows
    stage = partial(calls.Apply, application, builder.statement.has_order)
    builder.add(name, "", stage)


def _creation(
    create: bound_tree.Create, builder: PlanBuilder, *, merging: bool
) -> updates.Creation:
    elements = [(it, optional_evaluator(it.properties, builder)) for it in create.elements]
    return updates.Creation(elements, create.paths, merging)


def _settings(changes: list[Change], builder: PlanBuilder) -> updates.Settings:
    settings, slots = [], set()
    for change in changes:
        key, value = getattr(change, "key", None), getattr(change, "value", None)
        key_evaluator, value_evaluator = (
            optional_evaluator(key, builder),
            optional_evaluator(value, builder),
        )
        subject = evaluator_of(change.subject, builder)
        settings.append(updates.Setting(change, subject, key_evaluator, value_evaluator))
        slots |= slots_of(change.subject) | (set() if value is None else slots_of(value))
    return updates.Settings(updates.grouped(settings), sorted(slots))


def _merge(merge: bound_tree.Merge, builder: PlanBuilder) -> None:
    search = builder.branch()
    search.rows = 1.0
    plan_graph(merge.graph, search, Demand(), merging=True)
    stage = partial(
        updates.Merge,
        search.operators,
        _prefetch_plan(search.operators),
        _creation(merge.create, builder, merging=True),
        _settings(merge.on_create, builder),
        _settings(merge.on_match, builder),
    )
    made = [element.slot for element in merge.create.elements]
    builder.add("Merge", ", ".join(map(builder.statement.formatter.name, made)), stage, binds=made)


def _prefetch_plan(pipeline: Pipeline) -> Pipeline:
    """Return the prefix of ``pipeline`` whose reads the store caches.

    A pipeline that must run row by row can first run this prefix on a whole batch.
    """
    beginning = list(takewhile(lambda operator: operator.stage in _PREFETCHABLE, pipeline))
    for operator in pipeline[len(beginning) :][:1]:
        if operator.stage is updates.Merge:
            beginning += _prefetch_plan(operator.inner[0])
    return beginning if any(operator.stage in _CACHED_READS for operator in beginning) else []


def _foreach(foreach: bound_tree.Foreach, builder: PlanBuilder) -> None:
    """A single clause runs row by row anyway. Several must all run for one item at a time."""
    outer = builder.branch()
    _unwind(foreach.source, foreach.slot, outer)
    if len(foreach.clauses) == 1:
        _clauses(foreach.clauses, outer)
    else:
        _clauses(foreach.clauses, body := outer.branch())
        outer.add(
            "Apply",
            "",
            partial(
                calls.ApplyWrites,
                calls.Application(body.subplan(), False, False, _prefetch_plan(body.operators)),
            ),
        )
    builder.add(
        "Foreach", "", partial(calls.ApplyWrites, calls.Application(outer.subplan(), False))
    )


def _subquery(call: bound_tree.CallSubquery, builder: PlanBuilder) -> None:
    _query(call.query, inner := builder.branch())
    returns = bool(call.query.columns)
    size = amount_of(call.rows_per_transaction, "IN TRANSACTIONS", builder)
    if size is None and not call.query.writes:
        _apply("Apply", inner, builder, optional=call.optional, returns=returns)
        return
    application = calls.Application(
        inner.subplan(), returns, call.optional, _prefetch_plan(inner.operators)
    )
    if size is None:
        builder.add("Apply", "", partial(calls.ApplyWrites, application))
    else:
        builder.add("InTransactions", "", partial(calls.InTransactions, application, size))


def _procedure(call: bound_tree.CallProcedure, builder: PlanBuilder) -> None:
    procedure, builder.statement.has_order = call.procedure, True
    wrapped = procedure.writes or (call.optional and bool(procedure.gives))
    inner = builder.branch() if wrapped else builder
    arguments = [evaluator_of(argument, inner) for argument in call.arguments]
    inner.rows *= LIST_ITEMS if procedure.gives else 1
    stage = partial(calls.Call, procedure, arguments, call.yields)
    inner.add("ProcedureCall", procedure.name, stage, binds=dict(call.yields))
    plan_filter(call.where, inner)
    if procedure.writes:
        application = calls.Application(inner.subplan(), True, call.optional)
        builder.add("Apply", "", partial(calls.ApplyWrites, application))
    elif wrapped:
        _apply("Optional", inner, builder, optional=True)


def _nested(nested: bound_tree.Nested, builder: PlanBuilder) -> Evaluator:
    inner, query = builder.branch(), nested.query
    if nested.kind == "COUNT":
        supply = _query(query, inner, Demand(frozenset(), counted=True))
        return evaluators.Count(inner.subplan(), supply.times)
    if nested.kind != "EXISTS":
        _query(query, inner)
        (slot,) = query.columns.values()
        return evaluators.Collect(inner.subplan(), slot, nested.kind == "FIRST")
    _query(query, inner, Demand(frozenset(), distinct=True, first=1))
    if not all(it.stage.by_row and it.stage not in _UNBOUNDED for it in inner.operators):
        inner.add("Limit", "LIMIT 1", partial(rows.Window, None, amount_of(Constant(1), "", inner)))
    return evaluators.Exists(inner.subplan())
