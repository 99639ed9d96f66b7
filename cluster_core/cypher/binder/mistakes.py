"""Finds what is valid in a statement, but probably a mistake, whatever the graph contains."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.notifications import Mistake
from cluster_core.cypher.parser import clauses
from cluster_core.cypher.parser.expressions import (
    Constant,
    DynamicLabels,
    Expression,
    Labels,
    ListOf,
    Parameter,
    RelationshipPattern,
    Variable,
)
from cluster_core.cypher.parser.walking import walk_syntax

__all__ = ["shadowed_variables", "type_parameters", "unsatisfiable_types"]


def unsatisfiable_types(parts: Iterable[object]) -> Iterator[Mistake]:
    """Yield the type expressions among the parts of a syntax tree that no relationship fits."""
    for part in parts:
        if isinstance(part, RelationshipPattern) and part.labels and _is_unsatisfiable(part.labels):
            yield Mistake(part.labels.operator_start or part.start, "unsatisfiable type")


def type_parameters(parts: Iterable[object]) -> dict[str, int]:
    """Return the parameters that list types which a relationship must all have, with offsets."""
    patterns = (it for it in parts if isinstance(it, RelationshipPattern))
    values = ((_required_types(it.labels), it.start) for it in patterns if it.labels is not None)
    return {value.name: start for value, start in values if isinstance(value, Parameter)}


def _required_types(labels: Labels) -> Expression | None:
    """Return the ``x`` of ``:$(x)``."""
    return labels.value if isinstance(labels, DynamicLabels) and labels.operator == "all" else None


def _is_unsatisfiable(labels: Labels) -> bool:
    if isinstance(required := _required_types(labels), ListOf):
        return len({it.value for it in required.items if isinstance(it, Constant)}) > 1
    return not labels.dynamic_terms() and _matched_types(labels) == _Types(frozenset(), False)


class _Types(NamedTuple):
    """A set of relationship types: ``names``, or all others."""

    names: frozenset[str]
    is_complement: bool

    def __invert__(self) -> _Types:
        return _Types(self.names, not self.is_complement)


def _matched_types(labels: Labels | str) -> _Types:
    if isinstance(labels, str):
        return _Types(frozenset([labels]), False)
    terms = [_matched_types(term) for term in labels.terms]
    if labels.operator == "all" or not terms:  # `%` has no terms, and matches every type
        return _intersection(terms)
    neither = _intersection([~term for term in terms])
    return neither if labels.operator == "none" else ~neither


def _intersection(terms: list[_Types]) -> _Types:
    excluded = frozenset[str]().union(*(it.names for it in terms if it.is_complement))
    if listed := [it.names for it in terms if not it.is_complement]:
        return _Types(frozenset.intersection(*listed) - excluded, False)
    return _Types(excluded, True)


def shadowed_variables(call: clauses.CallSubquery, outer: Scope) -> Iterator[Mistake]:
    """Yield the variables that a bound subquery declares, although ``outer`` has their names.

    The first mention of a name that a branch does not import must be its declaration.
    """
    if call.imports == "*" or not (outer.own or outer.outer):
        return
    for branch in call.query.branches:
        imports: object = call.imports
        if imports is None and isinstance(first := branch[0], clauses.Projection):
            if first.everything and not first.final:
                continue
            imports = () if first.final else [item.expression for item in first.items]
        seen = {name for _, name in _mentions(imports)}
        for start, name in sorted(_mentions(branch)):
            if name not in seen and outer.find(name) is not None:
                yield Mistake(start, "shadowed variable", name)
            seen.add(name)


def _mentions(root: object) -> Iterator[tuple[int, str]]:
    for part in walk_syntax(root):
        if isinstance(part, Variable):
            yield part.start, part.name
        elif isinstance(part, clauses.Item) and part.alias_start:
            yield part.alias_start, part.name
