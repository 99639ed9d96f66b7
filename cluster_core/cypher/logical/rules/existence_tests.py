"""Existence tests: a count that is only compared with zero becomes ``EXISTS``, which ends early.

``COUNT { … } > 0``, ``size([pattern | …]) >= 1`` and ``NOT isEmpty(COLLECT { … })`` are the same
test. The columns that its subquery returns are not computed.
"""

from collections.abc import Callable
from dataclasses import replace
from operator import eq, ge, gt, le, lt, ne
from typing import Final

from cluster_core.cypher.binder.bound_tree import Nested
from cluster_core.cypher.logical.analysis import expressions_of, is_barrier, nested_in
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.operators import Filter, Match, Operator, Projection
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Constant,
    Expression,
    Quantifier,
    Unary,
)

__all__ = ["needed_subquery", "simplify_existence_tests"]

_TESTS: Final = {"=": eq, "<>": ne, "<": lt, "<=": le, ">": gt, ">=": ge}


def simplify_existence_tests(operators: list[Operator], context: Context) -> list[Operator]:
    for operator in operators if len(context.info.queries) > 1 else ():
        if not nested_in(expressions_of(operator)) or is_barrier(operator):
            continue
        match operator:
            case Match(graph) if not graph.post_filters:
                graph.conditions = list(map(_simplified, graph.conditions))
            case Filter():
                operator.conditions = list(map(_simplified, operator.conditions))
            case Projection():
                operator.values = [(slot, _simplified(value)) for slot, value in operator.values]
    return operators


def needed_subquery(condition: Expression, known: Assumptions) -> Nested | None:
    """Return a subquery that has a row whenever ``condition`` is true, if there is one."""
    if (comparison := _count_comparison(condition)) is not None:
        return None if comparison[2](0) else comparison[0]
    match condition:
        case (
            (Nested("EXISTS") as subquery)
            | Quantifier("any" | "single", _, Nested("COLLECT") as subquery)
            | Binary("IN", _, Nested("COLLECT") as subquery)
        ):
            return subquery
        case Binary(name, left, right) if name in _TESTS:
            for count, if_empty in (
                (left, Binary(name, Constant(0), right)),
                (right, Binary(name, left, Constant(0))),
            ):
                if (counted := _counted_subquery(count)) and known.truth(if_empty) in (False, None):
                    return counted
    return None


def _count_comparison(expression: Expression) -> tuple[Nested, int, Callable[[int], bool]] | None:
    """If it compares a subquery's number of rows with an integer, return both and the test."""
    match expression:
        case Binary(name, count, Constant(bound)) if name in _TESTS and type(bound) is int:
            subquery, test = _counted_subquery(count), lambda rows: _TESTS[name](rows, bound)
        case Binary(name, Constant(bound), count) if name in _TESTS and type(bound) is int:
            subquery, test = _counted_subquery(count), lambda rows: _TESTS[name](bound, rows)
        case Call("isempty", [Nested("COLLECT") as listed]):
            return listed, 0, lambda rows: not rows
        case _:
            return None
    return None if subquery is None else (subquery, bound, test)


def _counted_subquery(count: Expression) -> Nested | None:
    """If the expression is the number of rows of a subquery, return that."""
    match count:
        case (Nested("COUNT") as subquery) | Call("size", [Nested("COLLECT") as subquery]):
            return subquery
    return None


def _simplified(expression: Expression) -> Expression:
    if (comparison := _count_comparison(expression)) is not None:
        subquery, bound, holds = comparison
        if bound in (0, 1) and holds(0) != holds(1) == holds(2):
            test = _exists(subquery) if holds(1) else Unary("NOT", _exists(subquery))
            return replace(test, start=expression.start, end=expression.end)
    match expression := expression.rebuilt(_simplified):
        case Nested("EXISTS"):
            return _exists(expression)
        case Unary("NOT", Unary("NOT", Nested("EXISTS") as subquery)):
            return replace(subquery, start=expression.start, end=expression.end)
    return expression


def _exists(subquery: Nested) -> Nested:
    branches = [list(branch) for branch in subquery.query.branches]
    for branch in branches:
        while branch and isinstance(last := branch[-1], Projection):
            if last.aggregates or last.has_window:
                break
            branch.pop()
    query = replace(subquery.query, branches=branches, columns={})
    return replace(subquery, kind="EXISTS", query=query)
