"""Statement review: finds mistakes, cartesian products, and the names that the graph should have.

It reads the syntax tree of a statement that has been bound. In doubt it reports nothing: ``x.name``
counts as a property key only if every variable called ``x`` is a node or a relationship.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from cluster_core.cypher.binder.compared_properties import compared_properties
from cluster_core.cypher.binder.expressions import conjuncts
from cluster_core.cypher.binder.mistakes import type_parameters, unsatisfiable_types
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.notifications import (
    Mistake,
    Name,
    NameKind,
    Review,
    notification_of,
)
from cluster_core.cypher.parser import clauses
from cluster_core.cypher.parser.expressions import (
    Binary,
    Constant,
    DynamicLabels,
    ElementPattern,
    Expression,
    HasLabels,
    Labels,
    MapOf,
    NodePattern,
    Parameter,
    Property,
    Subscript,
    Variable,
)
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.values import Kind

__all__ = ["review", "review_preamble"]

NAMES_MAX: Final = 64
NAME_CHARACTERS_MAX: Final = 200
PRODUCTS_MAX: Final = 8
MISTAKES_MAX: Final = 16
"""Further names, cartesian products and mistakes, and longer names, are not reported."""

_ELEMENT: Final = Kind.NODE | Kind.RELATIONSHIP
_LABELS_OF: Final[dict[Kind | None, NameKind]] = {Kind.NODE: "label", Kind.RELATIONSHIP: "type"}


def review(query: clauses.Query, info: StatementInfo, text: str) -> Review:
    parts = list(walk_syntax(query)) if info.graphs else []
    names = _Names(info)
    for part in parts:
        if isinstance(part, _Names.RELEVANT):
            names.visit(part)
    matches = [it for it in parts if isinstance(it, clauses.Match) and len(it.patterns) > 1]
    first_uses = _first_uses(parts) if matches else {}
    starts = sorted(it.start for it in matches if _is_disconnected(it, first_uses))
    mistakes = sorted({*info.mistakes, *unsatisfiable_types(parts)})[:MISTAKES_MAX]
    mistakes += [Mistake(start, "cartesian product") for start in starts[:PRODUCTS_MAX]]
    return Review(
        tuple(notification_of(mistake, text) for mistake in mistakes if not mistake.unless_equal),
        dict(islice(names.expected(), NAMES_MAX)),
        type_parameters=dict(islice(type_parameters(parts).items(), MISTAKES_MAX)),
        conditional=tuple(mistake for mistake in mistakes if mistake.unless_equal),
        compared=tuple(sorted(compared_properties(parts), key=lambda it: it.start)[:MISTAKES_MAX]),
    )


def review_preamble(
    found: Review, statement: clauses.Statement, text: str, info: StatementInfo | None
) -> Review:
    """Add what follows from ``EXPLAIN`` and the query options. A command has no ``info``."""
    if statement.runtime_start is not None:
        warning = notification_of(Mistake(statement.runtime_start, "runtime"), text)
        found = found._replace(notifications=(warning, *found.notifications))
    if statement.mode != "explain":
        return found
    if info is not None:  # the name of a lifted literal starts with NUL
        return found._replace(
            parameters={k: at for k, at in info.parameters.items() if k[:1] != "\0"}
        )
    body = statement.body
    parts = walk_syntax(
        [*body.arguments.values()] if isinstance(body, clauses.Administration) else body
    )
    uses = sorted((it.start, it.name) for it in parts if isinstance(it, Parameter))
    return found._replace(parameters={name: start for start, name in uses})


class _Names:
    """Collects the names that a statement reads, and those that it may create."""

    RELEVANT: Final = (
        *(ElementPattern, HasLabels, Property, Subscript, clauses.Create, clauses.Merge),
        *(clauses.SetLabels, clauses.SetProperty, clauses.SetProperties, clauses.CallProcedure),
    )

    def __init__(self, info: StatementInfo) -> None:
        self._kinds: dict[str, Kind] = {}
        for name, kind in zip(info.names, info.kinds, strict=True):
            if self._kinds.setdefault(name, kind) is not kind:
                self._kinds[name] |= kind
        self._read: list[tuple[int, NameKind, str]] = []
        self._created: set[tuple[NameKind, str | None]] = set()
        """None stands for names that are computed at run time."""
        if any(procedure.writes for procedure in info.procedures):
            self._created = {("label", None), ("type", None), ("key", None)}

    def expected(self) -> Iterable[tuple[Name, int]]:
        """Return the names that are only read, in the order of the text, with their offsets."""
        first: dict[Name, int] = {}
        for start, of, name in sorted(self._read, key=lambda read: read[0]):
            is_created = (of, name) in self._created or (of, None) in self._created
            if not is_created and len(name) <= NAME_CHARACTERS_MAX:
                first.setdefault((of, name), start)
        return first.items()

    def visit(self, part: object) -> None:
        match part:
            case ElementPattern():
                self._note(_names_in(part), part.start)
            case HasLabels(Variable(name)) if of := _LABELS_OF.get(self._kinds.get(name)):
                self._note(((of, it) for it in _labels_in(part.labels)), part.start)
            case Property(Variable(name), key) if self._kinds.get(name, Kind.ANY) in _ELEMENT:
                self._read.append((part.start, "key", key))
            case Subscript(Variable(name), Constant(str(key))):
                if self._kinds.get(name, Kind.ANY) in _ELEMENT:
                    self._read.append((part.index.start, "key", key))
            case clauses.Create(patterns):
                self._create(patterns)
            case clauses.Merge(pattern):
                self._create(pattern)
            case clauses.SetLabels(labels=labels, dynamic=dynamic):
                self._created.update(("label", it) for it in ([None] if dynamic else labels))
            case clauses.SetProperty(key=key):
                self._created.add(("key", str(key.value) if isinstance(key, Constant) else None))
            case clauses.SetProperties():
                self._created.update(("key", it) for it in _keys_in(part.value))
            case clauses.CallProcedure(name, [MapOf(keys, values)]) if name.startswith("algo."):
                match dict(zip(keys, values, strict=True)).get("relationshipWeightProperty"):
                    case Constant(str(key)) as given:
                        self._read.append((given.start, "key", key))

    def _note(self, names: Iterable[tuple[NameKind, str | None]], start: int) -> None:
        self._read += [(start, of, name) for of, name in names if name is not None]

    def _create(self, patterns: object) -> None:
        for part in walk_syntax(patterns):
            if isinstance(part, ElementPattern):
                self._created.update(_names_in(part))


def _names_in(element: ElementPattern) -> Iterator[tuple[NameKind, str | None]]:
    of: NameKind = "label" if isinstance(element, NodePattern) else "type"
    if element.labels is not None:
        yield from ((of, name) for name in _labels_in(element.labels))
    if element.properties is not None:
        yield from (("key", name) for name in _keys_in(element.properties))


def _labels_in(labels: Labels | str) -> Iterator[str | None]:
    if isinstance(labels, str):
        yield labels
    elif isinstance(labels, DynamicLabels):
        yield None
    else:
        for term in labels.terms:
            yield from _labels_in(term)


def _keys_in(properties: Expression) -> Iterable[str | None]:
    return properties.keys if isinstance(properties, MapOf) else [None]


def _first_uses(parts: list[object]) -> dict[str, int]:
    """Return the offset at which each variable or alias first occurs."""
    first: dict[str, int] = {}
    for part in parts:
        if isinstance(part, Variable | clauses.Item):
            first[part.name] = min(part.start, first.get(part.name, part.start))
    return first


def _is_disconnected(match: clauses.Match, first_uses: dict[str, int]) -> bool:
    """Return True if neither shared variables nor join conditions connect all the patterns.

    The variables of earlier clauses are one row, so they connect the patterns that start from them.
    """

    def variables(part: object) -> set[str]:
        return {it.name for it in walk_syntax(part) if isinstance(it, Variable)}

    def own(names: set[str]) -> set[str]:
        return {name for name in names if first_uses[name] >= match.start}

    patterns: list[set[object]] = []
    for number, pattern in enumerate(match.patterns):
        elements = (it for it in walk_syntax(pattern) if isinstance(it, ElementPattern))
        named = {it.variable.name for it in elements if it.variable is not None}
        anchor = {None} if named != own(named) else set()
        patterns.append({number, *own(variables(pattern)), *anchor})
    joins = [
        set[object](own(variables(condition)))
        for condition in (conjuncts(match.where) if match.where is not None else ())
        if isinstance(condition, Binary) and condition.operator in ("=", "IN")
    ]
    reached, others = patterns[0], [*patterns[1:], *joins]
    while touching := [it for it in others if not it.isdisjoint(reached)]:
        others = [it for it in others if it.isdisjoint(reached)]
        reached = reached.union(*touching)
    return not reached.issuperset(range(len(patterns)))
