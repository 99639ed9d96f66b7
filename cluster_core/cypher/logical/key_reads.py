"""Key reads: finds the assignments that may depend on the value that they replace.

A hidden property reads as null, so such an assignment would destroy it
(``coordinator/statements/writes/masked_buffer.py``). Any earlier read of the key counts, since two
expressions may stand for one element. The analysis runs when a hidden key is first assigned.

The statements that a procedure runs exchange values with their caller, and with each other. So the
reads of each count for all (``FunctionContext.key_reads``). Their parameters may hold elements.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache, partial
from math import inf
from typing import Final

from cluster_core.cypher.binder.bound_tree import CallProcedure, Query
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.binder.type_inference import kind
from cluster_core.cypher.logical.element_shapes import (
    ElementShapes,
    Shape,
    is_internal,
    may_be_element,
    shape_of_value,
)
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperty
from cluster_core.cypher.parser.expressions import Expression
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.procedures import Procedure
from cluster_core.cypher.store import Assignment, Intent, blind
from cluster_core.cypher.values import Datum, Kind

__all__ = ["KeyReads"]

_EVERY_KEY: Final = None
_WITHOUT_PROPERTIES: Final = Kind.BOOLEAN | Kind.INTEGER | Kind.ELEMENT | Kind.PATH
"""A function that returns only these, such as a degree, passes on no property."""
_READING_NONE: Final = frozenset(
    ("apoc.agg.first", "apoc.agg.last", "apoc.node.labels", "apoc.rel.type", "coalesce", "collect")
) | {"elementid", "id", "labels", "max", "min", "type"}
_READING_ITEMS: Final = ("apoc.map.mergelist",)
_SHAPES_MAX: Final = 8


class KeyReads:
    """The properties that one statement reads from the graph."""

    def __init__(self, query: Query, info: StatementInfo) -> None:
        self._query = query
        self._info = info

    def of_changes(self, changes: Sequence[Change]) -> Assignment:
        """Describe assignments to one subject, which are evaluated together."""
        if all(isinstance(it, SetProperty) and it.value == tree.Constant(None) for it in changes):
            return lambda parameters: Intent(is_removal=True)
        last = changes[-1]
        return blind if isinstance(last, SetLabels) else self.after([last.subject, last.value])

    def after(self, values: Sequence[Expression] | None) -> Assignment:
        """Describe an assignment that follows ``values``, or with None the whole statement."""
        return partial(self._intent, _Place(values))

    def _intent(self, place: _Place, parameters: Mapping[str, Datum]) -> Intent:
        names = self._info.parameters if self._info.has_element_parameters else ()
        shape = shape_of_value({name: parameters.get(name) for name in names})
        return Intent(reads=(_ReadsBefore(self, shape, place),))

    @cached_property
    def first_reads(self) -> _FirstReads:
        """Gives the offset of each key's first read, for parameters of some shape."""
        return lru_cache(_SHAPES_MAX)(self._first_reads)

    def _first_reads(self, parameters: Shape) -> dict[str | None, int]:
        shapes = ElementShapes(self._query, self._info, parameters)
        reads = [
            (key, part.start)
            for part in walk_syntax(self._query)
            if isinstance(part, Expression | CallProcedure)
            for key in self._keys_read_by(part, shapes)
        ]
        return dict(sorted(reads, key=lambda read: -read[1]))

    def _keys_read_by(
        self, part: Expression | CallProcedure, shapes: ElementShapes
    ) -> list[str | None]:
        match part:
            case tree.Property(subject, key) | tree.Subscript(subject, tree.Constant(str(key))):
                return [key] * may_be_element(shapes.of(subject))
            case tree.Subscript(subject, index) if kind(index, self._info) & Kind.STRING:
                reads_all = may_be_element(shapes.of(subject))
            case tree.MapProjection(subject, True):
                reads_all = may_be_element(shapes.of(subject))
            case tree.Call(name, arguments) if not (name in _READING_NONE or is_internal(part)):
                gives = kind(part, self._info)
                is_deep = gives is Kind.STRING or name in _READING_ITEMS  # as in writing JSON
                given = map(shapes.of, () if gives in _WITHOUT_PROPERTIES else arguments)
                reads_all = any(given if is_deep else map(may_be_element, given))
            case CallProcedure(procedure) if _may_copy_properties(procedure):
                reads_all = any(map(shapes.of, part.arguments))
            case _:
                reads_all = False
        return [_EVERY_KEY] * reads_all


def _may_copy_properties(procedure: Procedure) -> bool:
    """True for a plugin's function, a tree or an export. Dynamic Cypher reports its own reads."""
    gives_copies = not {Kind.MAP, Kind.STRING}.isdisjoint(procedure.gives.values())
    is_plain_read = not (procedure.writes or "params" in procedure.takes)
    return procedure.is_plugin_function or (gives_copies and is_plain_read)


type _FirstReads = Callable[[Shape], dict[str | None, int]]


@dataclass(eq=False)
class _Place:
    """The end of some values in the text."""

    values: Sequence[Expression] | None

    @cached_property
    def offset(self) -> float:
        if self.values is None:
            return inf
        return max(
            (max(it.start, it.end) for value in self.values for it in value.walk()), default=0
        )


@dataclass(frozen=True)
class _ReadsBefore:
    """Tests for the read of a key before a place. Runs with like parameters get equal tests."""

    reads: KeyReads
    parameters: Shape
    place: _Place

    def __call__(self, key: str) -> bool:
        first = self.reads.first_reads(self.parameters)
        return any(first[name] <= self.place.offset for name in first.keys() & {key, _EVERY_KEY})
