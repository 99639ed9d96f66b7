"""Demand analysis: finds the clauses whose duplicate rows cannot affect the result.

It runs backwards from a consumer that ignores duplicates, such as ``DISTINCT``, ``min`` or
``EXISTS``. The demand passes through each clause that maps a row to the same rows every time, and
collects the slots that are read on the way. A pattern with such a demand needs only the ends of
its variable-length links, not every path between them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.bound_tree import Clause, Graph, Nested, Projection
from cluster_core.cypher.binder.expressions import is_random, slots_of
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperty
from cluster_core.cypher.parser.expressions import Binary, Call, Constant, Expression, Slot
from cluster_core.cypher.planner.dependencies import Dependencies
from cluster_core.cypher.planner.plan_builder import Demand

__all__ = ["demand_at_end", "demands_on", "is_repeatable", "is_volatile", "measured_slot"]


def demands_on(clauses: list[Clause], last: Demand, dependencies: Dependencies) -> list[Demand]:
    """Return the demand on the output of each clause, given that on the ``last`` one."""
    demands = [last]
    for clause in reversed(clauses[1:]):
        demands.append(_on_input(clause, demands[-1].of_set(), dependencies))
    return demands[::-1]


def demand_at_end(query: bound_tree.Query) -> Demand:
    return Demand() if query.columns else Demand(frozenset(), distinct=True)


def measured_slot(expression: Expression) -> int | None:
    """Return the slot of the path or list whose length ``expression`` is."""
    match expression:
        case Call("length" | "size", [Slot(slot)] | [Call("relationships", [Slot(slot)])]):
            return slot
    return None


def is_volatile(expression: Expression) -> bool:
    """Return True if two evaluations for one row may differ, also within its subqueries."""
    queries = (part.query for part in expression.walk() if isinstance(part, Nested))
    return is_random(expression) or not all(map(is_repeatable, queries))


def is_repeatable(query: bound_tree.Query) -> bool:
    """Return True if a subquery only reads the graph, and gives the same rows every time."""
    return _slots_read(_clauses_of(query)) is not None


def _on_input(clause: Clause, output: Demand, dependencies: Dependencies) -> Demand:
    if isinstance(clause, Projection):
        return _on_projected(clause, output)
    if output.slots is None:
        return Demand()
    match clause:
        case bound_tree.Delete(targets):
            read = _slots_of_all(targets)
        case bound_tree.Update(changes):
            read = _read_by_idempotent(changes, dependencies)
        case _:
            read = _slots_read([clause])
    return Demand() if read is None else replace(output, slots=output.slots | read)


def _on_projected(projection: Projection, output: Demand) -> Demand:
    if _slots_read([projection]) is None:
        return Demand()
    keys = [value for _, value in projection.values]
    if projection.aggregates:
        demand = _reading(Demand(distinct=True), keys)
        for _, call in projection.aggregates:
            if call.name == "min":
                demand = _minimizing(demand, call.arguments[0])
            elif call.distinct or call.name == "max":
                demand = _reading(demand, call.arguments)
            else:
                return _reading(Demand(), [*keys, *(it for _, it in projection.aggregates)])
        return demand
    if output.slots is None or projection.skip is not None or projection.limit is not None:
        keys += map(Slot, projection.ties)
        return _reading(Demand(distinct=True), keys) if projection.distinct else Demand()
    later = _reading(output, [*(it.expression for it in projection.order), projection.where])
    later = _reading(later, map(Slot, projection.ties))
    assert later.slots is not None
    computed = {slot: value for slot, value in projection.values if value != Slot(slot)}
    demand = replace(later, slots=later.slots.difference(computed))
    if projection.distinct:  # it would take paths that are not built for equal
        demand = _reading(demand, (it for it in keys if slots_of(it) & later.measured))
    for slot, value in computed.items():
        if slot in later.minimized and slot not in later.slots | later.measured:
            demand = _minimizing(demand, value)
        else:
            demand = _reading(demand, [value])
    return demand


def _reading(demand: Demand, expressions: Iterable[Expression | None]) -> Demand:
    read = (slots_of(it) for it in expressions if it is not None)
    return replace(demand, slots=(demand.slots or frozenset()).union(*read))


def _minimizing(demand: Demand, value: Expression) -> Demand:
    """Add a value of which only the minimum matters."""
    match value:
        case Slot(slot):
            return replace(demand, minimized=demand.minimized | {slot})
        case Binary("+" | "-", left, Constant(int())) if measured_slot(left) is not None:
            return _minimizing(demand, left)
    if (measured := measured_slot(value)) is None:
        return _reading(demand, [value])
    return replace(demand, measured=demand.measured | {measured})


def _read_by_idempotent(changes: list[Change], dependencies: Dependencies) -> set[int] | None:
    """Return the slots that ``changes`` read, or None if applying them twice may differ."""
    expressions: list[Expression | None] = []
    for change in changes:
        if isinstance(change, SetProperty):
            expressions += (change.subject, change.key, change.value)
        elif isinstance(change, SetLabels):
            expressions += (change.subject, *change.dynamic)
        else:
            return None
    return None if any(map(dependencies.reads_graph, expressions)) else _slots_of_all(expressions)


def _slots_of_all(expressions: Iterable[Expression | None]) -> set[int] | None:
    """Return the slots that ``expressions`` read, or None if one of them is volatile."""
    present = [it for it in expressions if it is not None]
    return None if any(map(is_volatile, present)) else set().union(*map(slots_of, present))


def _slots_read(clauses: Iterable[Clause]) -> set[int] | None:
    """Return the slots that ``clauses`` read, or None unless they only read, and repeatably."""
    slots: set[int] = set()
    for clause in clauses:
        match clause:
            case bound_tree.Match(graph):
                read = _slots_of_all(_expressions_of(graph))
                read = read and read - graph.declares
            case bound_tree.Unwind(source):
                read = _slots_of_all([source])
            case Projection(values, aggregates, results, _, order, skip, limit, where):
                assigned = (value for _, value in (*values, *aggregates, *results))
                keys = (it.expression for it in order)
                read = _slots_of_all(
                    [*assigned, *keys, *map(Slot, clause.ties), skip, limit, where]
                )
            case bound_tree.CallSubquery(query, batching=None):
                read = _slots_read(_clauses_of(query))
            case _:
                return None
        if read is None:
            return None
        slots |= read
    return slots


def _expressions_of(graph: Graph) -> Iterator[Expression]:
    yield from map(Slot, (*graph.nodes, *(link.slot for link in graph.links)))
    yield from graph.conditions + graph.link_conditions


def _clauses_of(query: bound_tree.Query) -> Iterator[Clause]:
    return (clause for branch in query.branches for clause in branch)
