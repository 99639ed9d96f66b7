"""Row positions: the partial order that lists, files, paths and ``ORDER BY`` give to rows.

A position is a list, in pairs: a *sequence* and an integer *index* in it. A sequence is the number
of a row that unwinds a list, or the node at which paths start. Two positions are compared at their
first difference. If that is an index, the greater one is later. If it is a sequence, neither is:
``[0, 2]`` is later than ``[0, 1]``, but not than ``[1, 1]``. ``row_positions.py`` computes
them; here are its aggregates.
"""

from typing import Final

from cluster_core.cypher.functions.signatures import Accumulator, Aggregate
from cluster_core.cypher.logical.operators import FIRST_POSITION
from cluster_core.cypher.values import Datum, Kind

__all__ = ["ITEM_POSITIONS", "POSITIONED_ITEMS_MAX", "POSITION_AGGREGATES"]

ITEM_POSITIONS: Final = "item positions"
_UNKNOWN: Final = -1
POSITIONED_ITEMS_MAX: Final = 50_000
"""The positions of a longer list could exceed the size limit of a value."""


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


class _ItemPositions(Accumulator):
    """The position of each row whose value ``collect`` keeps.

    It is null if the indexes of the items serve instead: the rows ascend, or are too many.
    """

    __slots__ = ("_has_ties", "_positions")

    def __init__(self) -> None:
        self._positions: list[Datum] = []
        self._has_ties = False

    def add(self, value: Datum, /, *others: Datum) -> None:
        (position,), earlier = others, self._positions
        if value is None or len(earlier) > POSITIONED_ITEMS_MAX:
            return
        if earlier and not self._has_ties:
            place = _first_difference(earlier[-1], position)
            self._has_ties = place is None or place % 2 == 0 or position < earlier[-1]
        earlier.append(position)

    def result(self) -> Datum:
        return (
            self._positions
            if self._has_ties and len(self._positions) <= POSITIONED_ITEMS_MAX
            else None
        )


POSITION_AGGREGATES: Final = {
    FIRST_POSITION: Aggregate(FIRST_POSITION, (Kind.LIST,), Kind.LIST, start=_FirstPosition),
    ITEM_POSITIONS: Aggregate(
        ITEM_POSITIONS, (Kind.ANY, Kind.LIST), Kind.LIST, start=_ItemPositions
    ),
}
"""No statement can name them."""
