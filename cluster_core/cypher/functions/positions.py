"""Row positions: the partial order that lists, files, paths and ``ORDER BY`` give to rows.

A position is a list, in pairs: a *sequence* and an integer *index* in it. A sequence is the number
of a row that unwinds a list, or the node at which paths start. Two positions are compared at their
first difference. If that is an index, the greater one is later. If it is a sequence, neither is:
``[0, 2]`` is later than ``[0, 1]``, but not than ``[1, 1]``. ``logical/row_positions.py`` computes
them; here are its aggregates.
"""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.functions.signatures import Accumulator, Aggregate
from cluster_core.cypher.values import Datum, Kind

__all__ = ["ASCENDS", "FIRST_POSITION", "POSITION_AGGREGATES"]

FIRST_POSITION: Final = "first position"
ASCENDS: Final = "ascends"
_UNKNOWN: Final = -1


def _first_difference(left: list[Datum], right: list[Datum]) -> int | None:
    pairs = enumerate(zip(left, right, strict=False))
    return next((place for place, (ours, theirs) in pairs if ours != theirs), None)


class _FirstPosition(Accumulator):
    """The position of a group's first row, as far as it is certain which row that is."""

    __slots__ = ("_first",)

    def __init__(self) -> None:
        self._first: list[Datum] = []

    def add(self, position: Datum, /, *_: Datum) -> None:
        if not self._first:
            self._first = position
        elif (place := _first_difference(self._first, position)) is None:
            return
        elif place % 2:
            self._first = min(self._first, position)
        else:
            self._first = position[:place] + [_UNKNOWN] * (len(position) - place)

    def result(self) -> Datum:
        return self._first


class _Ascends(Accumulator):
    """True if each row is later than the one before. It gets lists that begin with a position."""

    __slots__ = ("_ascends", "_last")

    def __init__(self) -> None:
        self._ascends = True
        self._last: list[Datum] = []

    def add(self, value: Datum, /, *_: Datum) -> None:
        last, position = self._last, value[0]
        if last and self._ascends:
            place = _first_difference(last, position)
            self._ascends = place is not None and place % 2 == 1 and last < position
        self._last = position

    def result(self) -> bool:
        return self._ascends


POSITION_AGGREGATES: Final = {
    FIRST_POSITION: Aggregate(FIRST_POSITION, (Kind.LIST,), Kind.LIST, start=_FirstPosition),
    ASCENDS: Aggregate(ASCENDS, (Kind.LIST,), Kind.BOOLEAN, start=_Ascends),
}
"""No statement can name them."""
