"""Demand analysis: finds the clauses whose duplicate rows cannot affect the result.

It runs backwards from a consumer that ignores duplicates, such as ``DISTINCT``, ``min`` or
``EXISTS``. The demand passes through each clause that maps a row to the same rows every time, and
collects the slots that are read on the way. A pattern with such a demand needs only the ends of
its variable-length links, not every path between them.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.bound_tree import Clause, Projection
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.logical.analysis import expressions_of, is_pure, is_volatile, slots_read
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.logical.operators import FIRST_POSITION
from cluster_core.cypher.parser.clauses import SetProperties
from cluster_core.cypher.parser.expressions import Binary, Call, Constant, Expression, Slot
from cluster_core.scan.plan import OrderBy

__all__ = ["Demand", "demand_at_end", "demands_on", "lazy_consumers", "measured_slot"]


@dataclass(frozen=True, slots=True)
class Demand:
    """Describes how a pattern's rows are consumed, so that the planner can omit work."""

    slots: frozenset[int] | None = None
    """The slots that are read; None means all that are referenced anywhere."""
    distinct: bool = False
    """Duplicate rows do not affect the result."""
    counted: bool = False
    """The rows are only counted, grouped by ``slots``, so one row may stand for many."""
    counted_node: int | None = None
    """Only the number of distinct nodes in this slot is needed, grouped by ``slots``."""
    first: int | None = None
    """The approximate number of rows needed."""
    order: tuple[int, OrderBy] | None = None
    """The rows are sorted by a property of this slot before the ``first`` are taken."""
    minimized: frozenset[int] = frozenset()
    """With ``distinct``: slots of which only the least value matters, unless also in ``slots``."""
    measured: frozenset[int] = frozenset()
    """Likewise, the paths and lists of which only the least length matters."""
    is_page: bool = False
    """The rows go straight to a ``SKIP`` or ``LIMIT`` that wants them in a stable order."""
    is_first_page: bool = False
    reads_all: bool = False
    """A page stops after the ``first`` rows only if it must give up its order."""

    def of_set(self) -> Demand:
        """Return the part that also holds through other operators: duplicates do not matter."""
        if not self.distinct:
            return Demand()
        return Demand(self.slots, True, minimized=self.minimized, measured=self.measured)


def demands_on(clauses: list[Clause], last: Demand, dependencies: Dependencies) -> list[Demand]:
    """Return the demand on the output of each clause, given that on the ``last`` one."""
    demands = [last]
    for clause in reversed(clauses[1:]):
        demands.append(_on_input(clause, demands[-1].of_set(), dependencies))
    return demands[::-1]


def lazy_consumers(clauses: list[Clause], *, is_last_lazy: bool) -> list[bool]:
    """For each clause, return True if its consumer may act before it has all rows."""
    are_lazy = [is_last_lazy]
    for clause in reversed(clauses[1:]):
        if not isinstance(clause, Projection):
            are_lazy.append(are_lazy[-1])
        else:
            is_blocking = bool(clause.aggregates or clause.order)
            are_lazy.append(not is_blocking and (clause.limit is not None or are_lazy[-1]))
    return are_lazy[::-1]


def demand_at_end(query: bound_tree.Query) -> Demand:
    return Demand() if query.columns else Demand(frozenset(), distinct=True)


def measured_slot(expression: Expression) -> int | None:
    """Return the slot of the path or list whose length ``expression`` is."""
    match expression:
        case Call("length" | "size", [Slot(slot)] | [Call("relationships", [Slot(slot)])]):
            return slot
    return None


def _on_input(clause: Clause, output: Demand, dependencies: Dependencies) -> Demand:
    if isinstance(clause, Projection):
        return _on_projected(clause, output)
    if output.slots is None or not _is_idempotent(clause, dependencies):
        return Demand()
    return replace(output, slots=output.slots | slots_read(clause))


def _on_projected(projection: Projection, output: Demand) -> Demand:
    if not is_pure(projection):
        return Demand()
    keys = [value for _, value in projection.values]
    if projection.aggregates:
        demand = _reading(Demand(distinct=True), keys)
        for _, call in projection.aggregates:
            if call.name == "min":
                demand = _minimizing(demand, call.arguments[0])
            elif call.distinct or call.name in ("max", FIRST_POSITION):
                demand = _reading(demand, call.arguments)
            else:
                return _reading(Demand(), [*keys, *(it for _, it in projection.aggregates)])
        return demand
    if output.slots is None or projection.has_window:
        keys += map(Slot, projection.ties)
        return _reading(Demand(distinct=True), keys) if projection.distinct else Demand()
    later = _reading(output, (key.expression for key in projection.order))
    later = _reading(later, (*map(Slot, projection.ties), *projection.peers))
    assert later.slots is not None
    computed = dict(projection.computed)
    demand = replace(later, slots=later.slots.difference(computed))
    if projection.distinct:  # it would take paths that are not built for equal
        demand = _reading(demand, (it for it in keys if slots_of(it) & later.measured))
    for slot, value in computed.items():
        is_minimized = slot in later.minimized and slot not in later.slots | later.measured
        if is_minimized or projection.minimizes:
            demand = _minimizing(demand, value)
        else:
            demand = _reading(demand, [value])
    return demand


def _reading(demand: Demand, expressions: Iterable[Expression]) -> Demand:
    return replace(demand, slots=(demand.slots or frozenset()).union(*map(slots_of, expressions)))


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


def _is_idempotent(clause: Clause, dependencies: Dependencies) -> bool:
    """Return True if a duplicate input row does no more than duplicate its output rows."""
    if not isinstance(clause, bound_tree.Update | bound_tree.Delete):
        return is_pure(clause)
    expressions = expressions_of(clause)
    if isinstance(clause, bound_tree.Update) and (
        any(isinstance(change, SetProperties) for change in clause.changes)
        or any(map(dependencies.reads_graph, expressions))
    ):
        return False
    return not any(map(is_volatile, expressions))
