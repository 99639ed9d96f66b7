"""Write history: which keys, or labels, an element has after each write, in the order of rows.

A removal counts only if the name is present. Writes arrive clause by clause, so one that a later
row supersedes can add a removal, or make another one pointless.
"""

from bisect import bisect, insort
from collections.abc import Iterable, Mapping
from operator import itemgetter
from typing import Final, TypeAlias

__all__ = ["WriteHistory"]

_Place: TypeAlias = tuple[list[int], int]
"""The indexes of a write's row, and then its number in the order of arrival."""
_Write: TypeAlias = tuple[list[int], Mapping[str, bool], bool]
"""The arguments of :meth:`WriteHistory.add`."""
_PLACE: Final = itemgetter(0)


class WriteHistory:
    """A write maps each of its names to whether it leaves that present.

    >>> history = WriteHistory(["state"])
    >>> history.add([2], {"state": True}, replaces=True)
    >>> history.added_removals([1], {"state": False})
    1
    """

    __slots__ = ("_length", "_removes", "_replacements", "_unsorted", "_updates")

    def __init__(self, names: Iterable[str]) -> None:
        self._unsorted: list[_Write] = [([], dict.fromkeys(names, True), True)]
        """The start and the later writes. Most statements remove nothing, and never sort them."""
        self._removes = False
        self._replacements: list[tuple[_Place, frozenset[str]]] = []
        """The names at the start, and after each write that removes all others."""
        self._updates: dict[str, list[tuple[_Place, bool]]] = {}
        self._length = 0

    def add(
        self, indexes: list[int], written: Mapping[str, bool], *, replaces: bool = False
    ) -> None:
        self._unsorted.append((indexes, written, replaces))
        self._removes |= replaces or not all(written.values())

    def _sort(self) -> None:
        for indexes, written, replaces in self._unsorted:
            place = indexes, self._length
            self._length += 1
            if replaces:
                insort(
                    self._replacements, (place, frozenset(filter(written.get, written))), key=_PLACE
                )
            else:
                for name, is_present in written.items():
                    insort(self._updates.setdefault(name, []), (place, is_present), key=_PLACE)
        self._unsorted.clear()

    def added_removals(
        self, indexes: list[int], written: Mapping[str, bool], *, replaces: bool = False
    ) -> int:
        """Return the number of removals that the history would gain by this write."""
        if not (self._removes or replaces) and all(written.values()):
            return 0
        self._sort()
        place, gained = (indexes, self._length), 0
        at = bisect(self._replacements, place, key=_PLACE)
        replacements = self._replacements[at - 1 : at + 1]
        for name in {*written, *replacements[0][1], *self._updates} if replaces else written:
            updates = self._updates.get(name, [])
            at = bisect(updates, place, key=_PLACE)
            nearby = updates[max(at - 1, 0) : at + 1]
            nearby += [(other, name in names) for other, names in replacements]
            _, before = max(write for write in nearby if write[0] < place)
            _, after = min((write for write in nearby if write[0] > place), default=(place, True))
            own = written.get(name, False)
            gained += (before > own) + (own > after) - (before > after)
        return gained
