"""Walks: the direction in which the text of a pattern follows its variable-length links.

A pattern is read outwards from its most specific node. The planner may search it from elsewhere,
but its choice depends on statistics, and so must not decide the positions of rows.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from cluster_core.cypher.binder.bound_tree import Graph, Link
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.parser.expressions import Binary, Expression, HasLabels

__all__ = ["after_start", "has_anchored_walk", "walks_of"]


def walks_of(graph: Graph) -> Iterator[tuple[int, Link]]:
    """Yield each variable-length link after the slot of its start node, the nearest first."""
    pending, reached = list(graph.links), set[int]()
    while any(link.length is not None for link in pending):
        link = next((link for link in pending if {link.left, link.right} & reached), None)
        if link is None:
            ends = (end for link in pending for end in (link.left, link.right))
            reached.add(max(ends, key=partial(_specificity, graph)))
            continue
        if link.length is not None:
            yield link.left if link.left in reached else link.right, link
        pending.remove(link)
        reached |= {link.left, link.right}


def has_anchored_walk(graph: Graph) -> bool:
    """Return True if the graph has a walk, and a node that is bound or has a key."""
    is_anchored = (any(_specificity(graph, node)[:2]) for node in graph.nodes)
    return any(link.length is not None for link in graph.links) and any(is_anchored)


def after_start(graph: Graph) -> Graph | None:
    """Return the graph without the tests of its first walk's start, or None if it has no walk."""
    for start, _ in walks_of(graph):
        tests = [test for test in graph.conditions if slots_of(test) & graph.declares != {start}]
        return replace(graph, conditions=tests)
    return None


def _specificity(graph: Graph, node: int) -> tuple[bool, bool, bool]:
    """Rank a node that is already bound above one with a key, and that above one with a label."""
    tests = [test for test in graph.conditions if slots_of(test) & graph.declares == {node}]
    has_label = any(isinstance(test, HasLabels) for test in tests)
    return node not in graph.declares, any(map(_is_lookup, tests)), has_label


def _is_lookup(test: Expression) -> bool:
    return isinstance(test, Binary) and test.operator in ("=", "IN")
