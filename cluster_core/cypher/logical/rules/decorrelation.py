"""Decorrelation: finds the subqueries whose pattern can be matched without the node they test.

A condition such as ``EXISTS { (a)-->(b {id: 1}) }`` holds only for the nodes ``a`` of its pattern's
matches. The rule records that as a :class:`SemiJoin` of the pattern that binds ``a``, and
``planner/semi_joins.py`` decides by cost on which side to start. The condition may also be that of
a later filter, and test the result of a ``CALL`` (``subquery_values.py``).

An ``EXISTS`` in any other place, such as under ``NOT``, gets a ``join_node`` for a hash join.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from cluster_core.cypher.binder.bound_tree import Graph, Nested, SemiJoin
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.logical.analysis import (
    expressions_of,
    is_barrier,
    nested_in,
    slots_bound,
    slots_read,
)
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.fallibility import can_raise
from cluster_core.cypher.logical.operators import Match, Operator, Projection
from cluster_core.cypher.logical.parameter_tests import is_parameter_test
from cluster_core.cypher.logical.rules.existence_tests import count_comparison, counted_subquery
from cluster_core.cypher.logical.subquery_values import later_conditions
from cluster_core.cypher.parser.expressions import (
    Binary,
    Connective,
    Constant,
    Expression,
    Parameter,
    Quantifier,
)

__all__ = ["decorrelate"]

_JOINS_MAX: Final = 4
"""The semi-joins of one pattern that are priced."""
_LATER_MAX: Final = 8
"""The operators after a pattern that are searched for conditions."""


def decorrelate(operators: list[Operator], context: Context) -> list[Operator]:
    for index, operator in enumerate(operators if len(context.info.queries) > 1 else ()):
        for subquery in nested_in(expressions_of(operator)):
            graph, imports = _only_pattern(subquery), slots_of(subquery)
            if graph is not None and len(imports) == 1 and imports.issubset(graph.nodes):
                (subquery.join_node,) = imports
        if not isinstance(operator, Match) or operator.graph.hints or operator.graph.selector:
            continue
        if not is_barrier(operator):
            later = [] if operator.optional else operators[index + 1 : index + _LATER_MAX + 1]
            joins = _joins(operator.graph, later, context)
            operator.graph.semi_joins = list(islice(joins, _JOINS_MAX))
    return operators


def _joins(graph: Graph, later: list[Operator], context: Context) -> Iterator[SemiJoin]:
    unbound = set().union(*map(slots_bound, later))
    own = ((condition, True) for condition in graph.conditions)
    for condition, is_written in chain(own, later_conditions(later)):
        patterns = _required(condition)
        reads = set().union(*(slots_read(Match(pattern)) for pattern in patterns))
        if reads & graph.declares and reads.isdisjoint(unbound):
            is_exact = _only_pattern(condition) is not None and not (
                context.info.writes or can_raise(condition, context.info)
            )
            yield SemiJoin(patterns, reads, condition if is_exact and is_written else None)


def _required(condition: Expression) -> list[Graph]:
    """Return patterns of which one has a match whenever ``condition`` is true, if any are known."""
    match condition:
        case Nested("EXISTS"):
            return _first_patterns(condition)
        case Quantifier("any" | "single", _, Nested("COLLECT") as subquery):
            return _first_patterns(subquery)
        case Connective("AND", operands):
            return next(filter(None, map(_required, operands)), [])
        case Connective("OR", operands) if all(each := list(map(_alternative, operands))):
            return [pattern for patterns in each for pattern in patterns]
        case Binary("=", tested, Constant(True)):
            return _required(tested)
        case Binary(">" | ">=" | "=" as name, count, Parameter() as bound) if (
            counted := counted_subquery(count)
        ) and (patterns := _first_patterns(counted)):
            return [*patterns, Graph(conditions=[Binary(name, Constant(0), bound)])]
    if (comparison := count_comparison(condition)) is None:
        return []
    subquery, _, holds = comparison
    return [] if holds(0) else _first_patterns(subquery)


def _alternative(operand: Expression) -> list[Graph]:
    return [Graph(conditions=[operand])] if is_parameter_test(operand) else _required(operand)


def _first_patterns(subquery: Nested) -> list[Graph]:
    """Return the first pattern of each branch, if none has a row without a match of that."""
    patterns = []
    for branch in subquery.query.branches:
        match branch:
            case [Match(graph, optional=False) as first, *rest] if not (
                graph.selector
                or any(link.shortest for link in graph.links)
                or any(slots_of(step) & slots_of(subquery) for step in graph.link_conditions)
                or any(isinstance(later, Projection) and later.aggregates for later in rest)
                or is_barrier(first)
            ):
                patterns.append(graph)
            case _:
                return []
    return patterns


def _only_pattern(condition: Expression) -> Graph | None:
    """Return the pattern of an ``EXISTS`` that consists of nothing else."""
    match condition:
        case Nested("EXISTS", query) if list(map(len, query.branches)) == [1]:
            return next(iter(_first_patterns(condition)), None)
    return None
