"""Binding of quantified path patterns.

Such a pattern becomes one variable-length link, whose *body* is the query graph of a repetition.
A variable of the body has two slots. Inside, it is one element. Outside, it is a *group variable*:
the list of that element in every repetition, which is derived from the link like a named path.
"""

from collections.abc import Iterator
from itertools import chain

from cluster_core.cypher.binder.bound_tree import Assignment, Graph, Link, NamedPath
from cluster_core.cypher.binder.expressions import slots_of, substituted
from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.parser.expressions import (
    Call,
    ElementPattern,
    Expression,
    NodePattern,
    PathPattern,
    Quantifier,
    Slot,
)
from cluster_core.cypher.values import Kind

__all__ = ["declare_groups", "inner_scope", "set_body"]


def _elements(body: PathPattern) -> Iterator[ElementPattern]:
    yield body.nodes[0]
    yield from chain.from_iterable(zip(body.relationships, body.nodes[1:], strict=True))


def declare_groups(body: PathPattern, link: Link, graph: Graph, scope: Scope) -> list[int]:
    """Declare the link's slot and a group variable for each element. Return those, in order."""
    groups: list[int] = []
    for element in _elements(body):
        variable = element.variable
        is_repeated = variable is not None and scope.find(variable.name) in groups
        groups.append(scope.declare(None if is_repeated else variable, Kind.LIST))
    length = len(body.relationships)
    link.slot = groups[1] if length == 1 else scope.declare(None, Kind.LIST)
    graph.paths += [
        NamedPath(slot, link.left, [link.slot], (position, length))
        for position, slot in enumerate(groups)
        if slot != link.slot
    ]
    return groups


def inner_scope(body: PathPattern, scope: Scope) -> Scope:
    """Return the scope in which the variables of ``body`` are single elements."""
    inner = scope.inner()
    for it in _elements(body):
        if it.variable is not None and it.variable.name not in inner.own:
            inner.shadow(
                it.variable, Kind.NODE if isinstance(it, NodePattern) else Kind.RELATIONSHIP
            )
    return inner


def set_body(link: Link, body: Graph, groups: list[int], outer: list[Expression]) -> None:
    """Complete ``link``. If conditions on one relationship can express the body, it gets those.

    It keeps the body if an ``outer`` condition on a list of its nodes could prune the search.
    """
    assert link.length is not None
    steps, (least, most) = body.links, link.length
    link.length = least * len(steps), None if most is None else most * len(steps)
    if len({it.direction for it in steps}) == 1:
        link.direction = steps[0].direction
    if all(it.types for it in steps):
        link.types = tuple(dict.fromkeys(name for it in steps for name in it.types or ()))
    node_lists = [Slot(it) for it in groups[::2]]
    may_prune = any(isinstance(it, Quantifier) and it.source in node_lists for it in outer)
    if link.mode == "trail" and not may_prune and (each := _on_relationship(body)) is not None:
        link.each = each
        return
    slots = [steps[0].left, *(slot for it in steps for slot in (it.slot, it.right))]
    body.declares = set(slots)
    link.body, link.groups = body, dict(zip(reversed(slots), reversed(groups), strict=True))


def _on_relationship(body: Graph) -> list[Assignment] | None:
    """Rewrite the conditions of a body with one relationship so that they read only that one."""
    step = body.links[0]
    if len(body.links) > 1 or step.left == step.right:
        return None
    ends = (step.right, step.left) if step.direction == "in" else (step.left, step.right)
    values: dict[int, Expression] = {
        end: Call(name, [Slot(step.slot)])
        for end, name in zip(ends, ("startnode", "endnode"), strict=True)
    }
    each = []
    for condition in body.conditions:
        is_ambiguous = step.direction == "both" and slots_of(condition) & values.keys()
        if is_ambiguous or (rewritten := substituted(condition, values)) is None:
            return None
        each.append((step.slot, rewritten))
    return each
