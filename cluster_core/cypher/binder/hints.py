"""Binding of planner hints. A hint must fit its clause, but the index it names may be missing."""

from collections.abc import Iterator, Sequence

from cluster_core.cypher.binder.bound_tree import Graph, Hint
from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.errors import CypherError, syntax_error
from cluster_core.cypher.parser import clauses as tree
from cluster_core.cypher.parser.expressions import HasLabels, Labels, Property, Slot

__all__ = ["bind_hints"]


def bind_hints(hints: Sequence[tree.Hint], graph: Graph, scope: Scope) -> None:
    """Check ``hints``, and add those that the optimizer can follow to ``graph``."""
    joined: set[int] = set()
    for hint in hints:
        slots = [scope.use(variable).index for variable in hint.variables]
        if hint.kind != "join":
            graph.hints.append(_starting_point(hint, slots[0], graph))
            scope.info.has_choices = True
        elif not graph.links or not set(slots) <= set(graph.nodes):
            raise _unusable("USING JOIN needs nodes of a pattern with a relationship", hint)
        elif not joined.isdisjoint(slots):
            raise _unusable("a variable can have only one USING JOIN", hint)
        else:
            joined.update(slots)


def _starting_point(hint: tree.Hint, slot: int, graph: Graph) -> Hint:
    name = hint.variables[0].name
    links = [link for link in graph.links if link.slot == slot and link.length is None]
    if not links and slot not in graph.nodes:
        raise _unusable(f"`{name}` is not a node or a relationship of this MATCH", hint)
    labels = {type_ for link in links for type_ in link.types or ()}
    properties = set()
    for part in (part for condition in graph.conditions for part in condition.walk()):
        if isinstance(part, HasLabels) and part.subject == Slot(slot):
            labels.update(_required(part.labels))
        elif isinstance(part, Property) and part.subject == Slot(slot):
            properties.add(part.key)
    if hint.label not in labels:
        raise _unusable(f"this hint needs the predicate {name}:{hint.label} in its MATCH", hint)
    for key in hint.properties:
        if key not in properties:
            raise _unusable(f"this hint needs a predicate on {name}.{key} in its MATCH", hint)
    return Hint(slot, hint.label, hint.properties)


def _required(labels: Labels | str) -> Iterator[str]:
    """Yield the labels that are not negated."""
    if isinstance(labels, str):
        yield labels
    elif labels.operator != "none":
        for term in labels.terms:
            yield from _required(term)


def _unusable(message: str, hint: tree.Hint) -> CypherError:
    return syntax_error("InvalidHint", message, hint.start)
