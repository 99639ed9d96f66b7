"""Fusion of consecutive ``MATCH`` clauses, so that the optimizer can start in any of them."""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.binder.bound_tree import Graph, Match
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.logical.analysis import is_barrier
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.operators import Operator

__all__ = ["fuse_matches"]

_NODES_MAX: Final = 6
_CONDITIONS_MAX: Final = 30
"""These bounds keep the planning time linear in the number of clauses."""


def fuse_matches(operators: list[Operator], context: Context) -> list[Operator]:
    result: list[Operator] = []
    for operator in operators:
        match result[-1:], operator:
            case [Match(first, optional=False)], Match(second, optional=False) if _fit(
                first, second
            ):
                result[-1] = Match(_union(first, second))
            case _:
                result.append(operator)
    return result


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
    return Graph(
        list(dict.fromkeys(first.nodes + second.nodes)),
        first.links + second.links,
        first.paths + second.paths,
        first.conditions + second.conditions,
        first.declares | second.declares,
        hints=first.hints + second.hints,
    )
