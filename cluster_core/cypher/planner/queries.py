"""Physical planning: turns a logical plan into a pipeline of the runtime's operators."""

import math
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, starmap
from typing import Any, Final, assert_never

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.logical.analysis import (
    end_references,
    is_pure,
    is_repeatable,
    is_volatile,
    slots_bound,
    slots_read,
)
from cluster_core.cypher.logical.demand import demand_at_end, demands_on, lazy_consumers
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.logical.explain_text import ExplainFormatter
from cluster_core.cypher.logical.fragments import Split
from cluster_core.cypher.logical.key_reads import KeyReads
from cluster_core.cypher.logical.node_usage import WITH_NODES
from cluster_core.cypher.logical.operators import Deduplicate
from cluster_core.cypher.parser.clauses import Change, SetLabels
from cluster_core.cypher.parser.expressions import (
    Call,
    Constant,
    Expression,
    ListOf,
    MapOf,
    Slot,
)
from cluster_core.cypher.planner.access_paths import Find
from cluster_core.cypher.planner.cardinality import LIST_ITEMS, ROWS_MAX, Estimates
from cluster_core.cypher.planner.expressions import evaluator_of, optional_evaluator
from cluster_core.cypher.planner.graphs import plan_graph
from cluster_core.cypher.planner.pattern_state import Supply
from cluster_core.cypher.planner.phases import Phases
from cluster_core.cypher.planner.plan_builder import Demand, PlanBuilder, Statement
from cluster_core.cypher.planner.prefetch import prefetch_plan
from cluster_core.cypher.planner.projections import (
    amount_of,
    demand_of,
    plan_filter,
    plan_projection,
)
from cluster_core.cypher.planner.regret import Guarantees
from cluster_core.cypher.planner.search import plan_search
from cluster_core.cypher.planner.semi_joins import hashed_if_cheaper
from cluster_core.cypher.planner.sniffing import PlanVariants, Probe
from cluster_core.cypher.planner.subplans import sharing_key, subplan_of, subplan_of_exists
from cluster_core.cypher.procedures.signatures import graph_scan_cost
from cluster_core.cypher.runtime.cached.fragments import Scatter
from cluster_core.cypher.runtime.compiled.tiering import CompiledRead
from cluster_core.cypher.runtime.expressions import evaluators
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.operators import calls, rows, updates
from cluster_core.cypher.runtime.operators.expand import Expand
from cluster_core.cypher.runtime.operators.in_transactions import InTransactions
from cluster_core.cypher.runtime.operators.load_csv import LoadCsv
from cluster_core.cypher.runtime.operators.merge import KeyedMerge, Merge
from cluster_core.cypher.runtime.operators.procedure_calls import CallInTransactions, ProcedureCall
from cluster_core.cypher.runtime.operators.scans import Seek
from cluster_core.cypher.runtime.pipeline import Pipeline
from cluster_core.cypher.runtime.uncorrelated import SharedSubplan, SharedValue
from cluster_core.cypher.store import GraphStatistics
from cluster_core.cypher.write_order.early_reads import subjects_in
from cluster_core.cypher.write_order.loop_scans import LoopScan
from cluster_core.cypher.write_order.procedure_effects import is_declared_eager
from cluster_core.cypher.write_order.stamps import LastRowWins

__all__ = ["Plan", "plan_fragment", "plan_statement", "with_variants"]

_STATELESS: Final = (
    *(rows.Filter, rows.PatternFilter, rows.Project, rows.Unwind),
    *(ProcedureCall, Seek, LoopScan, Expand, calls.Apply),
)
_SHORT_MAP_KEYS: Final = 64
_FILE_ROWS: Final = 1_000
"""The estimate for a CSV file, which planning does not open."""


@dataclass(slots=True)
class Plan:
    pipeline: Pipeline
    width: int
    """The number of slots in a row."""
    cost: float
    """The estimated cost of its patterns. For a plan that reads the store it is in microseconds.

    If the statement writes, it is only what the column cache would save, and may be negative.
    """
    properties: tuple[str, ...]
    spared_cost: float = 0.0
    """The further cost if a ``LIMIT`` is never reached."""
    savings: dict[int, float] = field(default_factory=dict)
    """The cache's estimated saving in each reading phase after a write (``phases.py``)."""
    scans: bool = False
    """Some pattern starts at more than a lookup by CID or by a unique key."""
    variants: PlanVariants[Plan] | None = None
    outline: bytes = b""
    """Its description in the statement statistics, which its first run adds."""
    compiled: CompiledRead | None = None
    """Set by its first run on the column cache."""

    @property
    def is_distributed(self) -> bool:
        return bool(self.pipeline) and self.pipeline[0].stage is Scatter


def plan_statement(
    query: bound_tree.Query,
    info: StatementInfo,
    text: str,
    graph_stats: GraphStatistics | None,
    *,
    cached: bool = False,
    split: Split | None = None,
    overlaid: tuple[int, ...] = (),
) -> Plan:
    """Plan a statement. With ``cached``, it reads the column cache until it first writes.

    With a ``split``, it scatters the fragment if that starts with a scan and reads properties. The
    ``overlaid`` phases read the cache after a write.
    """
    builder = _builder(query, info, text, Estimates(graph_stats, cached=cached))
    statement = builder.statement
    streams_file = info.reads_files and info.writes_in_transactions > 0  # too much to hold back
    phases, savings = Phases(query, info, graph_stats, overlaid, _in_turn), dict[int, float]()
    if query.writes and len(query.branches) == 1 and not streams_file:
        cost, savings = phases.plan(query.branches[0][: info.prefix_clauses], builder)
    else:
        _query(query, builder, demand_at_end(query))
        cost = -math.inf if query.writes else statement.cost
    if split is not None and (anchors := split.candidates.intersection(statement.scan_starts)):
        scattering = _builder(query, info, text, Estimates(graph_stats, cached=True))
        if _scatter(split, min(anchors), info, text, scattering):
            builder, statement = scattering, scattering.statement
            if query.writes:
                phases.plan(split.rest, builder)
            else:
                _clauses(split.rest, builder, demand_at_end(query))
    properties = tuple(statement.properties)
    scans = any(type(move.what) is Find and not move.is_point_read for move in statement.moves)
    return Plan(
        builder.operators, statement.width, cost, properties, statement.spared_cost, savings, scans
    )


def with_variants(
    plan: Callable[[GraphStatistics | None], Plan], stats: GraphStatistics | None
) -> Plan:
    """Plan for average parameters, and note which averages were assumed."""
    if stats is None:
        return plan(None)
    assumed: dict[Probe, float] = {}
    average = plan(stats._replace(factors=assumed))
    return replace(average, variants=PlanVariants(stats, assumed, plan)) if assumed else average


def plan_fragment(
    query: bound_tree.Query,
    info: StatementInfo,
    text: str,
    graph_stats: GraphStatistics | None,
    split: Split,
    anchor: int,
) -> Plan:
    """Plan the fragment of another server's statement."""
    builder = _builder(query, info, text, Estimates(graph_stats, cached=True))
    statement, builder.feeds_writes = builder.statement, False
    _fragment(split, anchor, builder)
    return Plan(builder.operators, statement.width, statement.cost, tuple(statement.properties))


def _builder(
    query: bound_tree.Query, info: StatementInfo, text: str, estimates: Estimates
) -> PlanBuilder:
    statement = Statement(
        ExplainFormatter(text, info.names),
        estimates,
        Counter([*info.uses, *info.segment_slots]),
        query.writes,
        len(info.names),
        _nested,
        Dependencies(query, info),
        KeyReads(query, info),
        info.kinds,
        info.trail_slots,
        info.segment_slots,
        info.has_guards,
    )
    for branch in query.branches if query.writes else ():
        statement.end_uses.update(end_references(branch))
    return PlanBuilder(
        statement,
        guarantees=Guarantees(is_single=True),
        has_one_input=True,
        feeds_writes=query.writes,
        is_lazy=info.writes_in_transactions > 0,
    )


def _fragment(split: Split, anchor: int, builder: PlanBuilder) -> None:
    statement = builder.statement
    statement.anchor, statement.width = anchor, split.width
    statement.formatter.computed = split.computed
    _in_turn(split.fragment, demands_on(split.fragment, Demand(), statement.dependencies), builder)
    statement.anchor = None


def _scatter(
    split: Split, anchor: int, info: StatementInfo, text: str, builder: PlanBuilder
) -> bool:
    """Add the operator that runs the fragment. Return False if that reads only the topology."""
    _fragment(split, anchor, inner := builder.branch())
    builder.rows, details = inner.rows, f"anchor {builder.statement.formatter.name(anchor)}"
    stage = partial(Scatter, text, list(info.parameters), anchor, split.outputs, inner.operators)
    builder.add("Fragment", details, stage, binds=split.outputs)
    return bool(builder.statement.properties) or builder.statement.reads_unnamed


def _query(query: bound_tree.Query, builder: PlanBuilder, demand: Demand) -> Supply:
    if len(query.branches) == 1:
        return _clauses(query.branches[0], builder, demand)
    if query.distinct and query.columns:
        demand = Demand(frozenset(query.columns.values()), distinct=True)
    branches = [builder.branch() for _ in query.branches]
    for clauses, branch in zip(query.branches, branches, strict=True):
        branch.order_slot, branch.feeds_writes = builder.order_slot, builder.feeds_writes
        _clauses(clauses, branch, demand.of_set())
    builder.rows = sum(branch.rows for branch in branches)
    stage = partial(calls.Union, [branch.operators for branch in branches])
    builder.add("Union", "", stage, binds=query.columns.values())
    if query.distinct and query.columns:
        distinct = partial(rows.Distinct, list(query.columns.values()))
        builder.add("Distinct", ", ".join(query.columns), distinct)
    return Supply()


def _clauses(clauses: list[bound_tree.Clause], builder: PlanBuilder, last: Demand) -> Supply:
    return _in_turn(clauses, demands_on(clauses, last, builder.statement.dependencies), builder)


def _in_turn(
    clauses: list[bound_tree.Clause], demands: list[Demand], builder: PlanBuilder
) -> Supply:
    supply, are_lazy = Supply(), lazy_consumers(clauses, is_last_lazy=builder.is_lazy)
    steps = zip(clauses, [*clauses[1:], None], demands, are_lazy, strict=False)
    for clause, following, demand, is_lazy in steps:
        group, builder.is_lazy = clause.group, is_lazy
        builder.write_order = group and LastRowWins(group.key, group.position.index, group.is_first)
        supply = _clause(clause, following, demand, supply, builder)
        builder.rows = min(builder.rows, ROWS_MAX)
    return supply


def _clause(
    clause: bound_tree.Clause,
    following: bound_tree.Clause | None,
    demand: Demand,
    supplied: Supply,
    builder: PlanBuilder,
) -> Supply:
    match clause:
        case bound_tree.Match():
            return _match(clause, following, demand, builder)
        case bound_tree.Projection():
            plan_projection(clause, builder, supplied)
        case bound_tree.CallSubquery():
            _subquery(clause, builder, demand.of_set())
        case bound_tree.Filter():
            plan_filter(clause.conditions, builder)
        case Deduplicate():
            builder.deduplicate(clause.slots)
        case bound_tree.Unwind():
            _unwind(clause.source, clause.slot, builder)
        case bound_tree.LoadCsv():
            _load_csv(clause, builder)
        case bound_tree.CallProcedure(candidates=bound_tree.Nested(_, candidates)):
            plan_search(clause, candidates, builder, _query)
        case bound_tree.CallProcedure():
            _procedure(clause, builder)
        case bound_tree.Foreach():
            _foreach(clause, builder)
        case bound_tree.Create() | bound_tree.Merge() | bound_tree.Update() | bound_tree.Delete():
            _write(clause, builder)
        case _:
            assert_never(clause)
    return Supply()


def _match(
    match: bound_tree.Match,
    following: bound_tree.Clause | None,
    demand: Demand,
    builder: PlanBuilder,
) -> Supply:
    if match.optional:
        plan_graph(match.graph, inner := builder.branch(), demand.of_set())
        _apply("Optional", inner, builder, match)
        return Supply()
    if isinstance(following, bound_tree.Projection):
        demand = demand_of(following, match.graph, demand)
    return plan_graph(match.graph, builder, demand)


def _write(clause: bound_tree.Write, builder: PlanBuilder) -> None:
    formatter = builder.statement.formatter
    match clause:
        case bound_tree.Create():
            made = [element.slot for element in clause.elements]
            stage = partial(updates.Write, _creation(clause, builder, merging=False))
            note = _by_columns(not any(it.dynamic for it in clause.elements), builder)
            builder.add("Create", ", ".join(map(formatter.name, made)) + note, stage, binds=made)
        case bound_tree.Update():
            details = formatter.all_of(change.subject for change in clause.changes)
            settings = _settings(clause.changes, builder)
            assigns = not all(isinstance(it, SetLabels) for it in clause.changes)
            details += _by_columns(assigns and settings.independence is not None, builder)
            builder.add("Set", details, partial(updates.Write, settings))
        case bound_tree.Delete():
            targets = [evaluator_of(target, builder) for target in clause.targets]
            name, details = (
                "DetachDelete" if clause.detach else "Delete",
                formatter.all_of(clause.targets),
            )
            builder.add(name, details, partial(updates.Delete, targets, clause.detach))
        case bound_tree.Merge():
            _merge(clause, builder)
        case _:
            assert_never(clause)


def _unwind(source: Expression, slot: int, builder: PlanBuilder) -> None:
    builder.statement.has_order = True
    evaluator: Evaluator
    if isinstance(source, Call) and source.name == "range":
        evaluator = evaluators.Range(evaluator_of(ListOf(source.arguments), builder))
    else:
        evaluator = evaluator_of(source, builder)
    estimates = Estimates(None) if builder.statement.writes else builder.statement.estimates
    builder.rows *= estimates.items(source)  # batches of writes have one plan for all sizes
    details = builder.statement.formatter.of(source)
    builder.add("Unwind", details, partial(rows.Unwind, evaluator, slot), binds=[slot])


def _load_csv(clause: bound_tree.LoadCsv, builder: PlanBuilder) -> None:
    """The plan omits the URL, which may contain credentials."""
    builder.statement.has_order = True
    stage = partial(LoadCsv, clause, evaluator_of(clause.url, builder))
    builder.rows *= _FILE_ROWS
    builder.add(
        "LoadCSV", builder.statement.formatter.name(clause.slot), stage, binds=[clause.slot]
    )


def _apply(name: str, inner: PlanBuilder, builder: PlanBuilder, clause: bound_tree.Clause) -> None:
    """Add the subplan of a read-only ``CALL``, or of an optional pattern or procedure."""
    call = clause if isinstance(clause, bound_tree.CallSubquery) else None
    returns, optional = (bool(call.query.columns), call.optional) if call else (True, True)
    subplan = subplan_of(call.query, inner) if call else inner.subplan()
    if is_shared := not (builder.guarantees.is_single or slots_read(clause)) and is_pure(clause):
        key = sharing_key(builder)
        subplan = SharedSubplan(subplan.pipeline, subplan.tag, subplan.together, subplan, key)
    application = calls.Application(subplan, returns, optional)
    builder.rows = max(inner.rows, builder.rows * optional) if returns else builder.rows
    stage = partial(calls.Apply, application, builder.statement.has_order)
    builder.add(name, "once" * is_shared, stage)


def _creation(
    create: bound_tree.Create, builder: PlanBuilder, *, merging: bool
) -> updates.Creation:
    elements = [(it, _properties(it.properties, builder)) for it in create.elements]
    dynamic = {
        it.slot: evaluator_of(_listed(it.dynamic), builder) for it in create.elements if it.dynamic
    }
    return updates.Creation(elements, create.paths, merging, dynamic)


def _listed(values: list[Expression]) -> Expression:
    return ListOf(values, start=values[0].start)


def _properties(given: Expression | None, builder: PlanBuilder) -> Evaluator | None:
    if isinstance(given, MapOf) and 0 < len(given.keys) <= _SHORT_MAP_KEYS:
        return updates.PropertyMap(given.keys, [evaluator_of(it, builder) for it in given.values])
    return optional_evaluator(given, builder)


def _settings(changes: list[Change], builder: PlanBuilder) -> updates.Settings:
    settings, slots = [], set()
    for change in changes:
        key, value = getattr(change, "key", None), getattr(change, "value", None)
        if isinstance(change, SetLabels) and change.dynamic:
            value = _listed(change.dynamic)
        key_evaluator, value_evaluator = (
            key.value
            if isinstance(key, Constant) and isinstance(key.value, str)
            else optional_evaluator(key, builder),
            optional_evaluator(value, builder),
        )
        subject = evaluator_of(change.subject, builder)
        settings.append(updates.Setting(change, subject, key_evaluator, value_evaluator))
        slots |= slots_of(change.subject) | (set() if value is None else slots_of(value))
    independence = builder.statement.dependencies.independence(changes)
    groups = updates.grouped(settings)
    for group in groups:
        assignment = builder.statement.key_reads.of_changes([setting.change for setting in group])
        group[0] = group[0]._replace(assignment=assignment)
    return updates.Settings(groups, sorted(slots), independence, builder.write_orders)


def _by_columns(qualifies: bool, builder: PlanBuilder) -> str:
    """Return the note for ``EXPLAIN`` on a write that may run from columns."""
    return " BY COLUMNS" if qualifies and builder.rows > 1 and builder.gets_batches else ""


def _merge(merge: bound_tree.Merge, builder: PlanBuilder) -> None:
    search = builder.branch()
    search.rows = 1.0
    plan_graph(merge.graph, search, Demand(), merging=True)
    statement = builder.statement
    common = (
        search.operators,
        prefetch_plan(search.operators, statement),
        _creation(merge.create, builder, merging=True),
        _settings(merge.on_create, builder),
        _settings(merge.on_match, builder),
    )
    stage: partial[Any] = partial(Merge, *common)
    is_keyed = statement.dependencies.is_keyed(merge)
    by_columns = is_keyed and statement.dependencies.may_create_first(merge)
    if is_keyed:
        maps = (it.properties for it in merge.create.elements)
        names = [tuple(it.keys) if isinstance(it, MapOf) else () for it in maps]
        ends = [end for link in merge.graph.links for end in (link.left, link.right)]
        bound = [end for end in ends if end not in merge.graph.declares]
        is_undirected = any(link.direction == "both" for link in merge.graph.links)
        tag = statement.slot()
        stage = partial(KeyedMerge, *common, names, bound, is_undirected, tag, by_columns)
    made = [element.slot for element in merge.create.elements]
    details = ", ".join(map(statement.formatter.name, made)) + _by_columns(by_columns, builder)
    builder.add("Merge", details, stage, binds=made)


def _writing(
    inner: PlanBuilder, *, returns: bool = False, optional: bool = False
) -> calls.Application:
    """Finish a subplan that writes. If it runs row by row, its lookups are prefetched."""
    if inner.order_slot is None:
        lookups = prefetch_plan(inner.operators, inner.statement)
        return calls.Application(inner.subplan(), returns, optional, lookups)
    if returns:
        inner.add("Sort", "input order", partial(updates.RestoreOrder))
    return calls.Application(inner.subplan(), returns, optional)


def _foreach(foreach: bound_tree.Foreach, builder: PlanBuilder) -> None:
    """Clauses that depend on each other must all run for one item at a time."""
    dependencies = builder.statement.dependencies
    outer = builder.branch(batched=dependencies.has_stable_list(foreach))
    _unwind(foreach.source, foreach.slot, outer)
    if dependencies.has_independent_items(foreach):
        _clauses(foreach.clauses, outer, Demand())
    else:
        _clauses(foreach.clauses, body := outer.branch(), Demand())
        outer.add("Apply", "", partial(calls.ApplyWrites, _writing(body)))
    builder.add("Foreach", "", partial(calls.ApplyWrites, _writing(outer)))


def _subquery(call: bound_tree.CallSubquery, builder: PlanBuilder, demand: Demand) -> None:
    if call.is_call_loop:
        _call_loop(call.query.branches[0], builder)
        return
    if call.choice is not None:
        _choice(call.choice, call.query.branches, builder)
        return
    if call.is_inline:  # an empty branch only supplies the rows that the others deduplicate
        branches = [branch for branch in call.query.branches if branch or builder.may_deduplicate]
        _query(replace(call.query, branches=branches), builder, demand)
        return
    batched = call.query.writes and builder.statement.dependencies.is_batchable(call.query)
    inner, returns = builder.branch(batched=batched), bool(call.query.columns)
    inner.feeds_writes = builder.feeds_writes
    _query(call.query, inner, demand if returns else demand_at_end(call.query))
    if call.batching is None and not call.query.writes:
        _apply("Apply", inner, builder, call)
        return
    application = _writing(inner, returns=returns, optional=call.optional)
    if (batching := call.batching) is None:
        builder.add("Apply", "", partial(calls.ApplyWrites, application))
    else:
        size = amount_of(batching.rows, "IN TRANSACTIONS", builder)
        assert size is not None
        concurrency = optional_evaluator(batching.concurrency, builder)
        retry = optional_evaluator(batching.retry_s, builder)
        keys = [evaluator_of(key, builder) for key in batching.disjoint_keys]
        stage = partial(InTransactions, application, batching, size, concurrency, retry, keys)
        details = builder.statement.formatter.all_of(batching.disjoint_keys)
        builder.add("InTransactions", details and f"DISJOINT BY ({details})", stage)


def _choice(
    test: bound_tree.NameTest, branches: list[list[bound_tree.Clause]], builder: PlanBuilder
) -> None:
    passed, failed = plans = builder.branch(), builder.branch()
    for clauses, plan in zip(branches, plans, strict=True):
        plan.gets_batches, plan.feeds_writes = builder.gets_batches, builder.feeds_writes
        _clauses(clauses, plan, Demand())
    values = [evaluator_of(value, builder) for value in test.values]
    stage = partial(calls.Choose, values, test.names, passed.operators, failed.operators)
    builder.rows = passed.rows
    builder.add("Choose", ", ".join(sorted(test.names)), stage)


def _call_loop(clauses: list[bound_tree.Clause], builder: PlanBuilder) -> None:
    """One pipeline serves all rows, unless a stage blocks or could keep what it has read."""
    inner = builder.branch()
    inner.feeds_writes = builder.feeds_writes
    builder.statement.call_loops += 1
    _clauses(clauses, inner, Demand())
    builder.statement.call_loops -= 1
    together = all(operator.stage in _STATELESS for operator in inner.operators)
    lookups = prefetch_plan(inner.operators, inner.statement, hops=True)
    call, *readers = clauses
    is_read = any(slots_bound(call) & slots_read(clause) for clause in readers)
    if together and (len(lookups) == 1 or not is_read):
        lookups = lookups[1:]  # the call gets whole batches, and prefetches itself
    subplan = replace(inner.subplan(), together=together)
    application = calls.Application(subplan, True, prefetch=lookups)
    builder.add("Apply", "", partial(calls.ApplyWrites, application, subjects_in(clauses)))


def _procedure(call: bound_tree.CallProcedure, builder: PlanBuilder) -> None:
    procedure, builder.statement.has_order = call.procedure, True
    builder.statement.is_ranked |= call.is_search
    is_eager = procedure.writes and not (procedure.in_transactions or call.streams)
    wrapped = is_eager or (call.optional and bool(procedure.gives))
    inner = builder.branch() if wrapped else builder
    arguments = [evaluator_of(argument, inner) for argument in call.arguments]
    if procedure.traverses:
        builder.statement.count_hop(None)
    if procedure.scans_graph:
        estimates = builder.statement.estimates
        nodes, edges = estimates.count("nodes"), estimates.count("edges")
        builder.statement.count_scan(inner.rows * graph_scan_cost(nodes, edges))
        inner.rows *= nodes
    else:
        inner.rows *= LIST_ITEMS if procedure.gives else 1
    operator = CallInTransactions if procedure.in_transactions else ProcedureCall
    stage: partial[Any] = partial(operator, procedure, arguments, call.yields)
    filters_last = is_declared_eager(call) and not call.optional
    if operator is ProcedureCall:
        is_buffered = is_eager and (call.where is None or filters_last)
        stage = partial(stage, **_call_options(call, builder, is_buffered=is_buffered))
    if procedure.writes:
        stage = partial(stage, assignment=builder.statement.key_reads.after(call.arguments))
    inner.add("ProcedureCall", procedure.name, stage, binds=dict(call.yields))
    if call.where is not None and not filters_last:
        plan_filter([call.where], inner)
    if is_eager:
        application = calls.Application(inner.subplan(), True, call.optional)
        builder.add("Apply", "", partial(calls.ApplyWrites, application))
    elif wrapped:
        _apply("Optional", inner, builder, call)
    if call.where is not None and filters_last:
        plan_filter([call.where], builder)


def _call_options(
    call: bound_tree.CallProcedure, builder: PlanBuilder, *, is_buffered: bool
) -> dict[str, Any]:
    """``is_buffered`` is True if no operator gets an output before all calls have ended."""
    procedure, statement = call.procedure, builder.statement
    items = (it.items if isinstance(it, ListOf) else [it] for it in call.arguments)
    given = (it.index for it in chain(*items) if isinstance(it, Slot) and procedure.loads_arguments)
    slots = [slot for slot in given if statement.kinds[slot] & WITH_NODES]
    if procedure.writes:
        pairs = zip(call.arguments, procedure.takes.values(), strict=False)
        is_stable = all(starmap(statement.dependencies.is_stable, pairs))
        return {"has_stable_arguments": is_stable, "is_buffered": is_buffered, "preloaded": slots}
    if builder.is_lazy or statement.call_loops:
        return {}
    is_stable = not any(map(is_volatile, call.arguments))
    return {"has_stable_arguments": is_stable, "may_run_ahead": True, "preloaded": slots}


def _nested(nested: bound_tree.Nested, builder: PlanBuilder) -> Evaluator:
    inner, query = builder.branch(), nested.query
    evaluator: Evaluator
    inner.is_lazy = nested.kind == "EXISTS"
    if is_shared := not nested.imports and is_repeatable(query):
        inner.rows = inner.inputs = 1.0
    if nested.kind == "COUNT":
        supply = _query(query, inner, Demand(frozenset(), counted=True))
        evaluator = evaluators.Count(subplan_of(query, inner), supply.times)
    elif nested.kind == "EXISTS":
        _query(query, inner, Demand(frozenset(), distinct=True, first=1))
        exists = evaluators.Exists(subplan_of_exists(query, inner))
        evaluator = hashed_if_cheaper(nested, exists, builder, plan_graph)
    else:
        _query(query, inner, Demand())
        (slot,) = query.columns.values()
        evaluator = evaluators.Collect(subplan_of(query, inner), slot, nested.kind == "FIRST")
    return SharedValue(evaluator, sharing_key(builder)) if is_shared else evaluator
