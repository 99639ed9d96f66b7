"""Element shapes: where in a value there may be nodes or relationships.

A *shape* is a set of paths through keys of maps and items of lists. That of ``{e: n, row: $row}``
has the one path ``("e",)``, so its ``.e.name`` reads the graph, and its ``.row.name`` does not. The
empty path stands for the value itself. A shape may have too many paths, but never too few.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from enum import Enum, auto
from typing import Final

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.binder.type_inference import kind
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.logical.operators import Frozen
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Expression, Slot
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.procedures.registry import ALL_AGGREGATES
from cluster_core.cypher.values import Datum, Element, Kind, Path

__all__ = ["ElementShapes", "Shape", "is_internal", "may_be_element", "shape_of_value"]


class _Step(Enum):
    ITEM = auto()
    KEY = auto()
    """Any key of a map."""
    ANYWHERE = auto()
    """A last step: here, or at any depth below."""


type Shape = frozenset[tuple[str | _Step, ...]]

_DATA: Final[Shape] = frozenset()
_ELEMENT: Final[Shape] = frozenset([()])
_UNKNOWN: Final[Shape] = frozenset([(_Step.ANYWHERE,)])
_PATHS_MAX: Final = 64
_COPYING: Final = ("keys", "labels", "properties")
_CHOOSING: Final = ("coalesce", "max", "min", "reverse", "tail")


def is_internal(call: tree.Call) -> bool:
    """Return True for an aggregate of positions, which only the rewriter makes."""
    return call.name not in FUNCTIONS and call.name not in ALL_AGGREGATES


def may_be_element(shape: Shape) -> bool:
    """Return True if the value itself may be a node or a relationship."""
    return not shape.isdisjoint(_ELEMENT | _UNKNOWN)


def shape_of_value(value: Datum) -> Shape:
    """Return the shape of an actual value."""
    if type(value) is dict:
        return _union(_inside(key, shape_of_value(entry)) for key, entry in value.items())
    if type(value) is list:
        return _inside(_Step.ITEM, _union(map(shape_of_value, value)))
    if type(value) is Path:
        return _of_kind(Kind.PATH)
    return _ELEMENT if isinstance(value, Element) else _DATA


class ElementShapes:
    """The shapes of one statement's expressions, given that of the map of its parameters."""

    def __init__(self, query: bound_tree.Query, info: StatementInfo, parameters: Shape) -> None:
        self._info = info
        self._parameters = parameters
        self._slots: dict[int, Shape] = {}
        sources = defaultdict[int, list[Expression]](list)
        for slot, source in _definitions(query):
            if source != Slot(slot):
                sources[slot].append(source)
        self._sources = dict(sources)
        for slot in sorted(sources):  # in the order of the text, which keeps the recursion shallow
            self.of(Slot(slot))

    def of(self, value: Expression) -> Shape:
        """Return the shape of ``value``."""
        match value:
            case Slot(slot):
                return self._of_slot(slot)
            case tree.Parameter(name):
                return _at(name, self._parameters)
            case tree.Property(subject, key) | tree.Subscript(subject, tree.Constant(str(key))):
                return _at(key, self.of(subject))
            case tree.Subscript(subject) | tree.Call("head" | "last", [subject]):
                return _at(None, self.of(subject))
            case tree.MapOf(keys, values):
                return _union(map(_inside, keys, map(self.of, values)))
            case tree.MapProjection(subject, everything, keys, values):
                kept = self.of(subject) - _ELEMENT if everything else _DATA
                return kept | self.of(tree.MapOf(keys, values))
            case tree.ListOf(items) | tree.Call("collect", items):
                return _inside(_Step.ITEM, _union(map(self.of, items)))
            case tree.Comprehension(variable, _, _, result):
                return _inside(_Step.ITEM, self.of(result or variable))
            case bound_tree.Nested("COLLECT" | "FIRST" as form, query):
                first = self._of_slot(next(iter(query.columns.values())))
                return first if form == "FIRST" else _inside(_Step.ITEM, first)
        return self._of_operation(value)

    def _of_operation(self, value: Expression) -> Shape:
        operands = _union(map(self.of, value.parts()))
        match value:
            case tree.Call(name) if name in _COPYING:
                return operands - _ELEMENT if name == "properties" else _DATA
            case tree.Call() if is_internal(value):
                return _UNKNOWN if operands else _DATA
            case tree.Call(name) if name in _CHOOSING:
                return operands
            case tree.Case() | tree.Slice() | Frozen():
                return operands
        return _of_kind(kind(value, self._info)) if operands else _DATA

    def _of_slot(self, slot: int) -> Shape:
        if slot not in self._slots:
            kinds = self._info.kinds
            declared = self._slots[slot] = _of_kind(kinds[slot] if slot < len(kinds) else Kind.ANY)
            if declared not in (_DATA, _ELEMENT) and slot in self._sources:
                self._slots[slot] = _union(map(self.of, self._sources[slot]))
        return self._slots[slot]


def _definitions(query: bound_tree.Query) -> Iterator[tuple[int, Expression]]:
    """Yield slots with expressions of the same shape. Any other has the shape of its type."""
    data = tree.Constant(None)
    for part in walk_syntax(query):
        match part:
            case bound_tree.Projection():
                yield from (*part.values, *part.aggregates, *part.results)
            case bound_tree.Unwind() | bound_tree.Foreach():
                yield part.slot, tree.Call("head", [part.source])
            case tree.Comprehension() | tree.Quantifier() | tree.Reduce():
                assert isinstance(part.variable, Slot)
                yield part.variable.index, tree.Call("head", [part.source])
            case bound_tree.LoadCsv():
                yield part.slot, data
            case bound_tree.CallProcedure(procedure) if procedure.reads_files:
                yield from ((slot, data) for slot, _ in part.yields)


def _of_kind(possible: Kind) -> Shape:
    if possible in Kind.ELEMENT:
        return _ELEMENT
    if possible & Kind.ELEMENT:
        return _UNKNOWN
    steps = (_Step.ITEM, Kind.LIST | Kind.PATH), (_Step.KEY, Kind.MAP)
    return frozenset((step, _Step.ANYWHERE) for step, kinds in steps if possible & kinds)


def _union(shapes: Iterable[Shape]) -> Shape:
    paths = _DATA.union(*shapes)
    return paths if len(paths) <= _PATHS_MAX else _UNKNOWN


def _inside(step: str | _Step, shape: Shape) -> Shape:
    return frozenset((step, *path) for path in shape)


def _at(key: str | None, shape: Shape) -> Shape:
    """Return the shape of a map's entry. None stands for any entry, or any item of a list."""
    if shape >= _UNKNOWN:
        return _UNKNOWN
    return frozenset(it[1:] for it in shape if it and (key is None or it[0] in (key, _Step.KEY)))
