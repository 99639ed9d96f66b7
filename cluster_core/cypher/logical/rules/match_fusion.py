"""Fusion of consecutive ``MATCH`` clauses, so that the optimizer can start in any of them.

Lookups between the two, and filters that the first has prefilters of, move after the fused pattern.
"""

from typing import Final

from cluster_core.cypher.binder.bound_tree import Graph, Match
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.logical.analysis import (
    DISTANCE_MAX,
    is_barrier,
    slots_bound,
    slots_read,
    writes,
)
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.fallibility import can_raise, is_trivial
from cluster_core.cypher.logical.operators import Filter, Operator, Prefilter, Projection
from cluster_core.cypher.parser.expressions import Binary, Call, Property, Quantifier
from cluster_core.cypher.values import Kind

__all__ = ["fuse_matches", "has_key"]

_NODES_MAX: Final = 6
_CONDITIONS_MAX: Final = 30
"""These bounds keep the planning time linear in the number of clauses."""


def fuse_matches(operators: list[Operator], context: Context) -> list[Operator]:
    result: list[Operator] = []
    latest: Match | None = None
    between: list[Operator] = []
    for operator in operators:
        if not isinstance(operator, Match) or operator.optional:
            between.append(operator)
            if writes(operator):
                context = context._replace(follows_write=True)
        elif (
            latest is not None
            and len(between) < DISTANCE_MAX
            and _fit(latest.graph, operator.graph)
            and all(_may_follow(other, latest.graph, operator, context) for other in between)
            and (operator.continues_match or not _may_fail_early(latest.graph, operator, context))
        ):
            latest.graph = _union(latest.graph, operator.graph)
            continue
        else:
            latest, between = operator, []
        result.append(operator)
    return result


def _may_follow(operator: Operator, first: Graph, second: Match, context: Context) -> bool:
    if isinstance(operator, Filter):
        return all(Prefilter(condition) in first.conditions for condition in operator.conditions)
    return (
        isinstance(operator, Projection)
        and operator.is_map
        and all(is_trivial(value, context.info) for _, value in operator.values)
        and slots_bound(operator).isdisjoint(slots_read(second))
        and (
            _may_narrow(second.graph, first)
            or not any(isinstance(value, Property | Call) for _, value in operator.values)
        )
    )


def _may_narrow(second: Graph, first: Graph) -> bool:
    """Return True if ``second`` has a key from which to reach ``first``.

    Only that is worth repeating a lookup for each of its matches: the value may be an embedding.
    """
    return not first.declares.isdisjoint(slots_read(Match(second))) and has_key(second)


def has_key(graph: Graph) -> bool:
    """Return True if a pattern has a condition by which an element may be looked up."""
    tests = (test.condition if isinstance(test, Prefilter) else test for test in graph.conditions)
    return any(isinstance(test, Binary) and test.operator in ("=", "IN") for test in tests)


def _may_fail_early(first: Graph, second: Match, context: Context) -> bool:
    """Return True if ``second`` may raise for a row that ``first`` would have dropped.

    A pattern defers the errors of its filters until a match is complete. It does not defer those
    of its input, of a lookup by id, or of a step of a path.
    """
    graph, info = second.graph, context.info
    inputs = slots_read(second).difference(first.declares, first.nodes)
    if context.follows_write and any(info.kinds[slot] & Kind.ELEMENT for slot in inputs):
        return True
    if any(info.kinds[node] is not Kind.NODE for node in inputs.intersection(graph.nodes)):
        return True
    steps = graph.link_conditions
    for condition in graph.conditions:
        match condition:
            case Quantifier() if any(link.length for link in graph.links):
                steps.append(condition)
            case Binary(_, Call("id" | "elementid" as name), key) | Binary(
                _, key, Call("id" | "elementid" as name)
            ):
                may_raise = name == "id" or can_raise(key, info)  # id() may refuse numbers
                if may_raise and slots_of(key).isdisjoint(first.declares | graph.declares):
                    return True
    return any(can_raise(step, info, as_condition=True) for step in steps)


def _fit(first: Graph, second: Graph) -> bool:
    return (
        len({*first.nodes, *second.nodes}) <= _NODES_MAX
        and first.selector is second.selector is None
        and all(first.declares.isdisjoint(slots_of(it)) for it in second.link_conditions)
        and len(first.links) + len(second.links) <= _NODES_MAX
        and not any(link.shortest or link.slot in first.declares for link in second.links)
        and not any(link.shortest for link in first.links)
        and len(first.conditions) + len(first.paths) < _CONDITIONS_MAX
        and not (is_barrier(Match(first)) or is_barrier(Match(second)))
    )


def _union(first: Graph, second: Graph) -> Graph:
    copies = list(map(Prefilter, second.conditions))
    return Graph(
        list(dict.fromkeys(first.nodes + second.nodes)),
        first.links + second.links,
        first.paths + second.paths,
        [condition for condition in first.conditions if condition not in copies]
        + second.conditions,
        first.declares | second.declares,
        hints=first.hints + second.hints,
    )
