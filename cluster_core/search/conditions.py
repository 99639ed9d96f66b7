"""The conditions of a filtered search. They are apart from ``filters.py``, which loads numpy."""

from bisect import bisect_right
from typing import Final, NamedTuple

__all__ = ["FEW_CANDIDATES", "Condition"]

FEW_CANDIDATES: Final = 2_000
"""A search among so many entities scores each of them, and so is exact."""


class Condition(NamedTuple):
    """A property's key lies in one of the ``ranges``, which are half-open, sorted and disjoint."""

    property: str
    ranges: list[tuple[bytes, bytes]]

    def holds_for(self, key: bytes) -> bool:
        after = bisect_right(self.ranges, key, key=lambda it: it[0])
        return after > 0 and key < self.ranges[after - 1][1]
