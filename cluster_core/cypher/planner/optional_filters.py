"""Optional filters: finds the key in conditions such as ``$id IS NULL OR n.id = $id``.

No index serves such a condition for all parameters. Its parameter test is therefore a probe
(``sniffing.py``), and the variant for a given ``$id`` also gets ``n.id = $id``, as a prefilter.
"""

from __future__ import annotations

from dataclasses import replace

from cluster_core.cypher.binder.bound_tree import Graph, Match
from cluster_core.cypher.binder.expressions import conjuncts, slots_of
from cluster_core.cypher.logical.analysis import is_barrier, nested_in
from cluster_core.cypher.logical.operators import Prefilter
from cluster_core.cypher.logical.parameter_tests import is_parameter_test
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Case,
    Connective,
    Constant,
    Expression,
    Unary,
)
from cluster_core.cypher.planner.cardinality import Estimates

__all__ = ["specialized"]


def specialized(graph: Graph, estimates: Estimates) -> Graph:
    """Return a graph with the same matches for the parameters that are being planned for."""
    implied: list[Expression] = []
    for condition in () if graph.post_filters else graph.conditions:
        tested = condition.condition if isinstance(condition, Prefilter) else condition
        if not is_parameter_test(tested) and (folded := _folded(tested, estimates)) is not tested:
            implied += (it for it in conjuncts(folded) if slots_of(it) and not nested_in([it]))
    if not implied or is_barrier(Match(graph)):
        return graph
    return replace(graph, conditions=[*map(Prefilter, implied), *graph.conditions])


def _folded(condition: Expression, estimates: Estimates) -> Expression:
    """Return a condition that is true for the same rows; the same object if nothing is decided."""
    if is_parameter_test(condition):
        holds = estimates.holds(condition)
        return condition if holds is None else Constant(holds)
    match condition:
        case Connective("AND" | "OR"):
            return _folded_connective(condition, estimates)
        case Case(None, _, results, otherwise):
            outcomes = [_folded(it, estimates) for it in (*results, otherwise or Constant(False))]
            return condition if (at := _taken(condition, estimates)) is None else outcomes[at]
        case Binary("=" | "IN", left, right):
            sides = _given(left, estimates), _given(right, estimates)
            if sides[0] is not left or sides[1] is not right:
                return replace(condition, left=sides[0], right=sides[1], end=0)
    return condition


def _folded_connective(connective: Connective, estimates: Estimates) -> Expression:
    operands = [_folded(operand, estimates) for operand in connective.operands]
    if all(new is old for new, old in zip(operands, connective.operands, strict=True)):
        return connective
    if (decisive := Constant(connective.operator == "OR")) in operands:
        return decisive
    neutral = Constant(not decisive.value)
    operands = [operand for operand in operands if operand != neutral] or [neutral]
    return operands[0] if len(operands) == 1 else replace(connective, operands=operands, end=0)


def _taken(case: Case, estimates: Estimates) -> int | None:
    """Return the number of the branch that all rows take, with ``ELSE`` as the last, if known."""
    outcomes = [estimates.holds(it) if is_parameter_test(it) else None for it in case.conditions]
    taken = next((at for at, holds in enumerate(outcomes) if holds is not False), len(outcomes))
    return None if outcomes[taken : taken + 1] == [None] else taken


def _given(value: Expression, estimates: Estimates) -> Expression:
    """Simplify a value that defaults to the property itself: ``n.id = coalesce($id, n.id)``."""
    match value:
        case Call("coalesce", [given, default]) if is_parameter_test(given) and slots_of(default):
            return given if estimates.holds(Unary("IS NOT NULL", given)) else value
        case Case(None, _, results, otherwise) if slots_of(value):
            if (taken := _taken(value, estimates)) is not None:
                return [*results, otherwise or Constant(None)][taken]
    return value
