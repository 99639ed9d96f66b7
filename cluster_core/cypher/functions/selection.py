"""The base of accumulators that retain only some of their values, and report the memory of those.

Counting every value, as for ``collect``, would refuse to pick a few rows out of millions.
"""

from collections.abc import Callable

from cluster_core.cypher.functions.signatures import Accumulator
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, require_room, weight
from cluster_core.cypher.values import Datum

__all__ = ["Selection"]


class Selection(Accumulator):
    def __init__(self) -> None:
        self.items: list[Datum] = []
        self.size_bytes = 0
        self.measure: Callable[[Datum], int] = weight
        """The runtime replaces it with a measure that includes the records of elements."""

    def append(self, value: Datum) -> None:
        self.size_bytes += self.measure(value)
        self.items.append(value)
        require_room(ITEM_BYTES * len(self.items))

    def clear(self) -> None:
        self.items, self.size_bytes = [], 0

    @property
    def result_work(self) -> int:
        return 1 + self.size_bytes // (8 * ITEM_BYTES)
