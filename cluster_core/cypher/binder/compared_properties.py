"""Finds the properties that a statement compares with a value of a known type.

Such a comparison fails silently for a stored value of another type, which the notifier looks for.
Like the rest of the review it reads the syntax tree, and in doubt it finds nothing: a variable
counts only if all its patterns agree on its labels.
"""

from collections.abc import Iterator
from typing import Final

from cluster_core.cypher.notifications import EXAMPLES_MAX, ComparedProperty, Operand, StoredKey
from cluster_core.cypher.parser import clauses
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Constant, Expression, Property, Variable

__all__ = ["compared_properties"]

_COMPARISONS: Final = frozenset(("=", "<>", "<", "<=", ">", ">="))
_TEXT_TESTS: Final = frozenset(("STARTS WITH", "ENDS WITH", "CONTAINS", "=~"))
_EXAMPLE_RESULTS: Final = {
    **dict.fromkeys(("tointeger", "tofloat", "size", "timestamp", "round"), 0),
    **dict.fromkeys(("tostring", "tolower", "toupper", "trim"), ""),
    **dict.fromkeys(("date", "datetime", "localdatetime", "time", "localtime", "duration"), 0),
    "toboolean": False,
    "range": [0],
    "split": [""],
}
"""A number also stands for a temporal value, since neither is comparable with text."""
_DEPTH_MAX: Final = 8

type _Elements = tuple[bool, tuple[str, ...]]
"""True for nodes, and their labels or type."""


def compared_properties(parts: list[object]) -> Iterator[ComparedProperty]:
    """``parts`` are all those of the syntax tree."""
    variables = _Variables(parts)
    paths = (path for it in parts if isinstance(it, clauses.Create) for path in it.patterns)
    created = {id(element) for path in paths for element in (*path.nodes, *path.relationships)}
    for part in parts:
        if isinstance(part, tree.Binary):
            yield from _in_condition(part, variables)
        elif isinstance(part, tree.ElementPattern) and id(part) not in created:
            yield from _in_pattern(part, variables)


def _in_condition(test: tree.Binary, variables: _Variables) -> Iterator[ComparedProperty]:
    sides = [(test.left, test.right)]
    if test.operator in _COMPARISONS:
        sides.append((test.right, test.left))
    for own, other in sides:
        if not (isinstance(own, Property) and isinstance(own.subject, Variable)):
            continue
        operand = None
        if test.operator in _TEXT_TESTS:
            operand = Operand(example="")
        elif test.operator in _COMPARISONS:
            operand = variables.operand(other)
        elif test.operator == "IN" and (items := variables.operand(other)):
            operand = items.then(None)
        yield from variables.compared(variables.elements(own.subject), own.key, operand, own.start)


def _in_pattern(pattern: tree.ElementPattern, variables: _Variables) -> Iterator[ComparedProperty]:
    if isinstance(given := pattern.properties, tree.MapOf):
        elements = _elements_of(pattern)
        if pattern.variable is not None and pattern.labels is None:
            elements = variables.elements(pattern.variable)
        for key, value in zip(given.keys, given.values, strict=True):
            yield from variables.compared(elements, key, variables.operand(value), value.start)


def _elements_of(pattern: tree.ElementPattern) -> _Elements | None:
    labels = [] if pattern.labels is None else pattern.labels.names("all")
    return None if labels is None else (isinstance(pattern, tree.NodePattern), (*sorted(labels),))


class _Variables:
    """The patterns and expressions that bind each variable of a statement, by name."""

    def __init__(self, parts: list[object]) -> None:
        self._patterns: dict[str, set[_Elements | None]] = {}
        self._sources: dict[str, list[clauses.Unwind | clauses.LoadCsv | clauses.Item]] = {}
        self._label_tested: set[str] = set()
        self._expected_mixed: set[str] = set()
        """The keys that the statement assigns or tests for their type, as a conversion does."""
        for part in parts:
            match part:
                case tree.ElementPattern(variable=Variable(name)):
                    self._patterns.setdefault(name, set()).add(_elements_of(part))
                case tree.HasLabels(Variable(name)):
                    self._label_tested.add(name)
                case clauses.Unwind() | clauses.LoadCsv():
                    self._sources.setdefault(part.variable.name, []).append(part)
                case clauses.Item(expression, name) if expression != Variable(name):
                    self._sources.setdefault(name, []).append(part)
                case clauses.SetProperty(key=Constant(str(key))) | tree.IsTyped(Property(_, key)):
                    self._expected_mixed.add(key)

    def elements(self, variable: Variable) -> _Elements | None:
        name = variable.name
        found = self._patterns.get(name, set())
        labelled = {it for it in found if it is None or it[1]}
        if name in self._sources or (name in self._label_tested and not labelled):
            return None
        return next(iter(found)) if len(found := labelled or found) == 1 else None

    def compared(
        self, elements: _Elements | None, key: str, operand: Operand | None, start: int
    ) -> Iterator[ComparedProperty]:
        if elements and operand and key not in self._expected_mixed:
            yield ComparedProperty(start, StoredKey(*elements, key), operand)

    def operand(self, value: Expression, depth: int = 0) -> Operand | None:
        """Return None unless the text or a parameter tells the type of ``value``."""
        match value:
            case tree.Parameter(name):
                return Operand(parameter=name)
            case _ if depth > _DEPTH_MAX:
                return None
            case Variable(name) if name not in self._patterns:
                return self._bound_to(name, depth + 1)
            case Property(subject, key) | tree.Subscript(subject, Constant(str(key))):
                return (whole := self.operand(subject, depth + 1)) and whole.then(key)
            case tree.Subscript(subject, Constant(int())):
                whole = self.operand(subject, depth + 1)
                return whole if whole and whole.example == "" else None
        example = _example_of(value, depth)
        return None if example is None else Operand(example=example)

    def _bound_to(self, name: str, depth: int) -> Operand | None:
        match self._sources.get(name):
            case [clauses.Unwind(source)]:
                return (items := self.operand(source, depth)) and items.then(None)
            case [clauses.Item(source)]:
                return self.operand(source, depth)
            case [clauses.LoadCsv()]:
                return Operand(example="")
        return None


def _example_of(value: Expression, depth: int) -> object:
    """Return a value of the same type, or None. Texts that share a plan have the same types."""
    match value:
        case Constant(constant):
            return constant
        case tree.Call(name):
            return _EXAMPLE_RESULTS.get(name)
        case _ if depth > _DEPTH_MAX:
            return None
        case tree.Unary("-", operand):
            return _example_of(operand, depth + 1)
        case tree.Binary("+" | "-" | "*" | "/", left, right):
            sides = {type(_example_of(side, depth + 1)) for side in (left, right)}
            return 0 if sides <= {int, float} else None
        case tree.ListOf(items):
            return [_example_of(item, depth + 1) for item in items[:EXAMPLES_MAX]]
        case tree.MapOf(keys, values):
            return {key: _example_of(it, depth + 1) for key, it in zip(keys, values, strict=True)}
    return None
