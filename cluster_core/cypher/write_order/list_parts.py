"""List parts: finds the lists that are ordered only in part, because they consist of several.

``UNWIND`` gives their items the positions that a nested ``UNWIND`` would give them:

========================================  =====================================================
List                                      Its items
========================================  =====================================================
``xs + ys``, of unsorted lists            Those of ``ys`` are later. Those of one list are tied.
An ordered list of such lists, flattened  The same
An unsorted list of lists, flattened      Those of one list are ordered. The lists are tied.
========================================  =====================================================

The part of an item is found by its value (``part_positions.py``), so such a
list may also pass through a filter or a function that selects items. The parts are forgotten at an
aggregation, and in a slice with an end: there, each of many rows would pay for the whole list.
"""

from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Final, NamedTuple

from cluster_core.cypher.logical.analysis import is_volatile
from cluster_core.cypher.logical.operators import PartPositions
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Call, Expression, ListOf, Slot
from cluster_core.cypher.write_order.list_functions import (
    FLATTENING,
    REGROUPING,
    SELECTING,
    as_access,
    joined_lists,
)
from cluster_core.cypher.write_order.unsorted_lists import UnsortedLists

__all__ = ["ListParts"]


_LISTS_MAX: Final = 16
"""A list of more parts counts as ordered. Concatenations of aliases could double their number."""


class _Parts(NamedTuple):
    lists: tuple[Expression, ...]
    """Lists of parts."""
    are_unsorted: bool


@dataclass
class ListParts:
    """The analysis of the clauses since the last aggregation, which ends the earlier slots."""

    unsorted: UnsortedLists
    _values: dict[int, Expression] = field(default_factory=dict)
    _parts: dict[int, _Parts | None] = field(default_factory=dict)

    def assign(self, slot: int, value: Expression) -> None:
        self._values[slot], self._parts[slot] = self._resolved(value), self._of(value)

    def include(self, inner: ListParts) -> None:
        """Take over the slots of a subquery, which its rows keep."""
        self._values |= inner._values
        self._parts |= inner._parts

    def positions_of(self, value: Expression) -> Expression | None:
        """Return a list with the position of each item, if ``value`` is ordered in part."""
        if value in self.unsorted or (parts := self._of(value)) is None:
            return None
        match self._resolved(value):
            case tree.Comprehension(source=source) as mapped if not _is_call(source, REGROUPING):
                value = replace(mapped, result=None)  # the parts have the unmapped items
        positions = PartPositions(value, [*parts.lists], parts.are_unsorted)
        return None if is_volatile(positions) else positions

    def _of(self, value: Expression) -> _Parts | None:
        if value in self.unsorted:
            return _Parts((ListOf([value]),), True)
        if joined := joined_lists(value):
            found = (parts for parts in map(self._of, joined) if parts and parts.are_unsorted)
            lists = tuple(chain.from_iterable(parts.lists for parts in found))
            return _Parts(lists, True) if 0 < len(lists) <= _LISTS_MAX else None
        match value:
            case Slot(slot):
                return self._parts.get(slot)
            case Call("reverse", [source]) if parts := self._of(source):
                return parts._replace(
                    lists=tuple(Call("reverse", [it]) for it in parts.lists[::-1])
                )
            case Call(name, [source, *_]) if name in FLATTENING:
                are_unsorted = self.unsorted.has_unsorted_items(source)
                is_nested = are_unsorted or source in self.unsorted
                return _Parts((source,), are_unsorted) if is_nested else self._of(source)
        return None if (origin := self._source_of(value)) is None else self._of(origin)

    def _source_of(self, value: Expression) -> Expression | None:
        """Return the list whose items ``value`` has, in their order."""
        match value:
            case (
                tree.Slice(source, _, None)
                | tree.Comprehension(source=source)
                | Call("coalesce", [source, ListOf()])
                | Call("apoc.coll.frequencies", [source])
            ):
                return source
            case Call(name, [source, *_]) if name in SELECTING:
                return source
        return None if (entry := self._resolved(value)) is value else entry

    def _resolved(self, value: Expression) -> Expression:
        """Return the entry of a literal map or list that ``value`` reads, or else ``value``."""
        match as_access(value):
            case Slot(slot):
                return self._values.get(slot, value)
            case tree.Property(subject, key):
                if isinstance(literal := self._resolved(subject), tree.MapOf):
                    return dict(zip(literal.keys, literal.values, strict=True)).get(key, value)
            case tree.Subscript(subject, tree.Constant(0)) | Call("head", [subject]):
                if isinstance(literal := as_access(self._resolved(subject)), ListOf):
                    return next(iter(literal.items), value)
        return value


def _is_call(value: Expression, names: frozenset[str]) -> bool:
    return isinstance(value, Call) and value.name in names
