"""Decorrelation: finds the subqueries whose pattern can be matched without the node they test.

A condition such as ``EXISTS { (a)-->(b {id: 1}) }`` holds only for the nodes ``a`` of its pattern's
matches. The rule records that as a :class:`SemiJoin` of the pattern that binds ``a``, and
``planner/semi_joins.py`` decides by cost on which side to start. The condition may also be that of
a later filter, and test the result of a ``CALL`` (``subquery_values.py``) or of ``collect``.

An ``EXISTS`` in any other place, such as under ``NOT``, gets a ``join_node`` for a hash join.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, islice, product
from typing import Final

from cluster_core.cypher.binder.bound_tree import Graph, Nested, SemiJoin
from cluster_core.cypher.binder.expressions import conjuncts, is_random, slots_of
from cluster_core.cypher.logical.analysis import (
    expressions_of,
    is_barrier,
    nested_in,
    pins_rows,
    slots_bound,
    slots_read,
)
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.fallibility import can_raise
from cluster_core.cypher.logical.operators import (
    Filter,
    Match,
    Operator,
    Prefilter,
    Projection,
    Query,
)
from cluster_core.cypher.logical.rules.existence_tests import needed_subquery
from cluster_core.cypher.logical.subquery_values import later_conditions
from cluster_core.cypher.parser.expressions import (
    Binary,
    Connective,
    Expression,
    Slot,
)

__all__ = ["decorrelate"]

_JOINS_MAX: Final = 4
"""The semi-joins of one pattern that are priced."""
_LATER_MAX: Final = 8
"""The operators after a pattern that are searched for conditions."""


def decorrelate(operators: list[Operator], context: Context) -> list[Operator]:
    for index, operator in enumerate(operators):
        has_subqueries = len(context.info.queries) > 1
        for subquery in nested_in(expressions_of(operator)) if has_subqueries else ():
            graph, imports = _only_pattern(subquery), slots_of(subquery)
            if graph is not None and len(imports) == 1 and imports.issubset(graph.nodes):
                (subquery.join_node,) = imports
        if not isinstance(operator, Match) or operator.graph.hints or operator.graph.selector:
            continue
        later = [] if operator.optional else operators[index + 1 : index + _LATER_MAX + 1]
        joins = _group_joins(operator.graph, later)
        if has_subqueries:
            joins = chain(_joins(operator.graph, later, context), joins)
        if (found := list(islice(joins, _JOINS_MAX))) and not is_barrier(operator):
            operator.graph.semi_joins = found
            context.info.has_choices = True
    return operators


def _joins(graph: Graph, later: list[Operator], context: Context) -> Iterator[SemiJoin]:
    unbound = set().union(*map(slots_bound, later))
    own = ((condition, True) for condition in graph.conditions)
    for condition, is_written in chain(own, later_conditions(later)):
        patterns = _required(condition, graph, context.known)
        reads = set().union(*(slots_read(Match(pattern)) for pattern in patterns))
        if reads & graph.declares and reads.isdisjoint(unbound):
            is_exact = _only_pattern(condition) is not None and not (
                context.info.writes or can_raise(condition, context.info)
            )
            yield SemiJoin(patterns, reads, condition if is_exact and is_written else None)


def _group_joins(graph: Graph, later: list[Operator]) -> Iterator[SemiJoin]:
    """A group whose ``collect`` must contain a value needs one match with that value."""
    match later[:2]:
        case [Projection(keys, [_, *_] as aggregates, results) as grouping, Filter(tests) as test]:
            is_pinned = pins_rows(grouping) or is_barrier(test)
            if is_pinned or slots_read(Match(graph)) or any(it.shortest for it in graph.links):
                return
        case _:
            return
    collected = {slot: call.arguments[0] for slot, call in aggregates if call.name == "collect"}
    for slot, result in results:
        if isinstance(result, Slot) and result.index in collected:
            collected[slot] = collected[result.index]
    for condition, (_, key) in product(tests, keys):
        match condition, key:
            case Binary("IN", item, Slot(listed)), Slot(node) if node in graph.nodes:
                value = collected.get(listed)
                if value and not slots_of(item) and graph.declares.issuperset(slots_of(value)):
                    rest = replace(graph, declares=graph.declares - {node}, live=None)
                    yield SemiJoin([_with_value(rest, value, item)], {node}, None)


def _with_value(pattern: Graph, value: Expression, item: Expression) -> Graph:
    """Return a pattern that keeps at least the matches for which ``value`` equals ``item``."""
    if nested_in([value, item]) or is_random(equality := Binary("=", value, item)):
        return pattern
    conditions = [*pattern.conditions, Prefilter(equality)]
    return replace(pattern, conditions=conditions, semi_joins=[], live=None)


def _required(condition: Expression, outer: Graph, known: Assumptions) -> list[Graph]:
    """Return patterns of which one has a match whenever ``condition`` is true, if any are known."""
    match condition:
        case Connective("AND", operands):
            return next(filter(None, (_required(it, outer, known) for it in operands)), [])
        case Connective("OR", operands) if nested_in([condition]):
            each = [_alternative(operand, outer, known) for operand in operands]
            return [pattern for patterns in each for pattern in patterns] if all(each) else []
        case Binary("IN", item, Nested("COLLECT", Query([[Match(), Projection() as last]])) as it):
            patterns, (column,) = _first_patterns(it), it.query.columns.values()
            if last.is_map and not slots_of(item) and (value := dict(last.values).get(column)):
                return [_with_value(pattern, value, item) for pattern in patterns]
    subquery = needed_subquery(condition, known)
    return [] if subquery is None else _first_patterns(subquery)


def _alternative(operand: Expression, outer: Graph, known: Assumptions) -> list[Graph]:
    """One without a subquery is a pattern of the node that it tests."""
    if nested_in([operand]):
        return _required(operand, outer, known)
    nodes = slots_of(operand) & outer.declares
    is_on_node = len(nodes) == 1 and nodes.issubset(outer.nodes) and not is_random(operand)
    return [Graph([*nodes], conditions=list(map(Prefilter, conjuncts(operand))))] * is_on_node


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
