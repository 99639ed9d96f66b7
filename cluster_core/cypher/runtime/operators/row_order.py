"""Last-writer-wins by row, among the clauses of a write group (``logical/write_order.py``).

The clauses still run one after the other, each for all rows. Each numbers its input rows, and a row
inherits the numbers of those that it stems from. A write is stamped with its clause and that
number. A later clause leaves the property or label alone for a row that stems from an earlier
input of the stamping clause: row by row, that write would have come first.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple, TypeAlias

from cluster_core.cypher.runtime.context import ExecutionContext, Row, Rows
from cluster_core.cypher.values import Element
from cluster_core.graph.model.values import Value

__all__ = ["RowOrder"]

_Key: TypeAlias = str | tuple[str] | None
"""A property, a label in a tuple, or None for all properties."""
_Stamps: TypeAlias = dict[_Key, tuple[int, int]]
"""The slot of the clause that wrote each key of an element, and the number of its row."""


class RowOrder(NamedTuple):
    """The place of a clause in its write group."""

    slot: int
    """Holds the number of the clause's input row."""
    first_slot: int
    """The ``slot`` of the group's first clause, and the key of its stamps in ``run.subqueries``."""

    def number(self, run: ExecutionContext, rows: Rows) -> None:
        if self.slot == self.first_slot:
            run.subqueries[self.slot] = {}
        for number, row in enumerate(rows):
            row[self.slot] = number

    def labels(
        self, run: ExecutionContext, row: Row, node: Element, names: Iterable[str]
    ) -> list[str]:
        """Stamp and return the labels that no later row has set or removed."""
        stamps = self._stamps(run, node)
        return [name for name in names if self._stamp(stamps, (name,), row)]

    def properties(
        self,
        run: ExecutionContext,
        row: Row,
        element: Element,
        given: dict[str, Value],
        *,
        replaces: bool = False,
    ) -> dict[str, Value]:
        """Stamp a write, and return it with the current values of what later rows have written.

        Writing those again changes nothing, but counts as the operation that it stands for.
        """
        stamps, current = self._stamps(run, element), element.current_properties()
        if _is_later(stamps, None, row):
            return current if replaces else {name: current.get(name) for name in given}
        if replaces:
            self._stamp(stamps, None, row)
            later = [name for name in stamps if type(name) is str and _is_later(stamps, name, row)]
        else:
            later = [name for name in given if not self._stamp(stamps, name, row)]
        return given | {name: current.get(name) for name in later} if later else given

    def _stamps(self, run: ExecutionContext, element: Element) -> _Stamps:
        by_element: dict[Element, _Stamps] = run.subqueries[self.first_slot]
        return by_element.setdefault(element, {})

    def _stamp(self, stamps: _Stamps, key: _Key, row: Row) -> bool:
        """Return False, and keep the stamp, if a later row has written ``key``."""
        if _is_later(stamps, key, row):
            return False
        stamps[key] = self.slot, row[self.slot]
        return True


def _is_later(stamps: _Stamps, key: _Key, row: Row) -> bool:
    if (stamp := stamps.get(key)) is None:
        return False
    slot, number = stamp
    return bool(number > row[slot])
