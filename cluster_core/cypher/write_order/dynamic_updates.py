"""Write analysis of the literal statements of dynamic Cypher, as in ``apoc.do.when``."""

from collections.abc import Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from cluster_core.cypher.binder.bound_tree import CallProcedure
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser import clauses as syntax
from cluster_core.cypher.parser.expressions import (
    Constant,
    ElementPattern,
    Expression,
    ListOf,
    MapOf,
    NodePattern,
    Parameter,
    Variable,
)
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.errors import TooLarge

__all__ = ["LABEL", "DynamicUpdate", "Found", "dynamic_updates"]

LABEL: Final = ""


class Found(NamedTuple):
    """An element that a pattern of the dynamic statement finds."""

    is_node: bool
    labels: frozenset[str]
    is_set_from_data: bool = False
    """It gets a map that is no literal."""
    required: frozenset[str] = frozenset()
    """The labels that it had before the call. Others may be new, or those of a namesake."""


class DynamicUpdate(NamedTuple):
    key: str | None
    """A property, ``LABEL``, or None for any."""
    subject: Expression | Found | None
    """The call's argument that is updated, or None if the subject is unknown."""


_UNKNOWN: Final = DynamicUpdate(None, None)
_CREATING: Final = ("apoc.create.node", "apoc.create.relationship")


class _Write(NamedTuple):
    key: str | None
    name: str | None
    """That of its subject, or None for one that the statement computes."""
    found: Found | None
    """The element that a pattern binds to that name, unless it is new."""
    hides_parameter: bool
    """A parameter of that name may be out of scope at the pattern."""


def dynamic_updates(call: CallProcedure) -> Iterator[DynamicUpdate]:
    """Yield the updates of elements that existed before the call. Another procedure may do any."""
    match call.procedure.name, call.arguments:
        case "apoc.do.case", [ListOf(cases), otherwise, parameters]:
            texts = [*cases[1::2], otherwise]
        case "apoc.do.when", [_, *texts, parameters]:
            pass
        case "apoc.cypher.doIt" | "apoc.cypher.runWrite", [*texts, parameters]:
            pass
        case _:
            yield _UNKNOWN
            return
    for text in texts:
        writes = _writes_of(str(text.value or "")) if isinstance(text, Constant) else None
        if writes is None:
            yield _UNKNOWN
            continue
        for key, name, found, hides_parameter in writes:
            argument = None
            if name is None or not isinstance(parameters, MapOf):
                yield DynamicUpdate(key, None)
            elif name in parameters.keys:
                argument = dict(zip(parameters.keys, parameters.values, strict=True))[name]
                yield DynamicUpdate(key, argument)
            if found and (argument is None or hides_parameter):
                yield DynamicUpdate(key, found)


@lru_cache(maxsize=8)
def _writes_of(text: str) -> list[_Write] | None:
    try:
        parts = [*walk_syntax(parse(text))] if text.strip() else []
    except CypherError, TooLarge:
        return None
    computed = {name for part in parts for name in _computed_by(part)}
    patterns = _patterns_in([it for it in parts if isinstance(it, syntax.Match | syntax.Merge)])
    on_new = {id(change) for part in parts for change in _changes_of_new(part, patterns)}
    scopes = [names for part in parts if (names := _scope_after(part)) is not None]
    added = [part for part in parts if isinstance(part, syntax.SetLabels) and part.present]
    writes = []
    for part in parts:
        for key, name in _writes(part):
            found, is_hidden = None, not all(name in scope for scope in scopes)
            if name in patterns and id(part) not in on_new:
                found = _found_by(patterns[name], part, may_be_reused=is_hidden)
                if any(it.dynamic or not found.required.isdisjoint(it.labels) for it in added):
                    found = found._replace(required=frozenset())
            writes.append(_Write(key, None if name in computed else name, found, is_hidden))
    return writes


def _writes(part: object) -> list[tuple[str | None, str | None]]:
    """Return the key and the subject's name of each update."""
    match part:
        case syntax.SetProperty(subject, Constant(str(key))):
            return [(key, _name_of(subject))]
        case syntax.SetProperties(subject, MapOf(keys), False):
            return [(key, _name_of(subject)) for key in keys]
        case syntax.SetProperty(subject) | syntax.SetProperties(subject):
            return [(None, _name_of(subject))]
        case syntax.SetLabels(subject):
            return [(LABEL, _name_of(subject))]
        case syntax.CallProcedure(name) if name.startswith(_CREATING):
            return []
    return [(None, None)] if isinstance(part, syntax.Delete | syntax.CallProcedure) else []


def _patterns_in(root: object) -> dict[str, list[ElementPattern]]:
    """Return the patterns of nodes and relationships, by their variable."""
    patterns: dict[str, list[ElementPattern]] = {}
    for part in walk_syntax(root):
        if isinstance(part, ElementPattern) and part.variable:
            patterns.setdefault(part.variable.name, []).append(part)
    return patterns


def _changes_of_new(part: object, patterns: dict[str, list[ElementPattern]]) -> list[syntax.Change]:
    """Return the items of an ``ON CREATE`` whose subject is in no earlier clause's pattern."""
    if not isinstance(part, syntax.Merge):
        return []
    names = _patterns_in(part.pattern)
    declared = {name for name in names if all(it.start > part.start for it in patterns[name])}
    return [change for change in part.on_create if _name_of(change.subject) in declared]


def _found_by(patterns: list[ElementPattern], write: object, *, may_be_reused: bool) -> Found:
    nodes = [pattern for pattern in patterns if isinstance(pattern, NodePattern)]
    nodes.sort(key=lambda node: node.start)
    labels = [frozenset((node.labels and node.labels.names("all")) or ()) for node in nodes]
    is_from_data = isinstance(write, syntax.SetProperties) and not isinstance(write.value, MapOf)
    required = labels[0] if labels and (len(labels) == 1 or not may_be_reused) else frozenset()
    return Found(bool(nodes), frozenset[str]().union(*labels), is_from_data, required)


def _scope_after(part: object) -> set[str] | None:
    """Return the variables that are sure to stay in scope, or None if all do."""
    match part:
        case syntax.Projection(final=False, everything=False, items=items):
            return {item.name for item in items}
        case syntax.CallSubquery() | syntax.Part() | syntax.When() | syntax.Query([_, _, *_]):
            return set()
    return None


def _computed_by(part: object) -> list[str]:
    """Return the variables that it binds to anything but a pattern's element or their namesake."""
    match part:
        case syntax.Item(value, name) if _name_of(value) != name:
            return [name]
        case syntax.Unwind(variable=variable) | syntax.Foreach(variable=variable):
            return [variable.name]
        case syntax.Let(values):
            return [variable.name for variable, _ in values]
        case syntax.CallProcedure(yields=list(yields)):
            return [variable.name for _, variable in yields]
    return []


def _name_of(value: Expression) -> str | None:
    """Each parameter of dynamic Cypher is also a variable."""
    return value.name if isinstance(value, Variable | Parameter) else None
