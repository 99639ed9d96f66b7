"""``apoc.agg``: aggregates that select some of their values, or describe their distribution.

All ignore null. None has a partial form, so a distributed statement runs them on its coordinator.
"""

import math
from array import array
from collections.abc import Callable
from functools import partial
from operator import gt, lt
from types import NoneType
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from cluster_core.cypher.errors import type_error
from cluster_core.cypher.functions.aggregates import number_of
from cluster_core.cypher.functions.apoc.declaration import apoc, items_of
from cluster_core.cypher.functions.selection import Selection
from cluster_core.cypher.functions.signatures import Accumulator, Aggregate
from cluster_core.cypher.semantics.arithmetic import integer, text_of
from cluster_core.cypher.semantics.comparison import sort_key
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, bounded, require_room
from cluster_core.cypher.values import Datum, Element, Node, Path, Relationship, kind_of
from cluster_core.graph.model.values import INT_MAX

__all__ = ["TABLE"]

_SHARES: Final = (0.5, 0.75, 0.9, 0.95, 0.99)
_NO_STATISTICS: Final = {
    "min": None,
    "minNonZero": float(INT_MAX),
    "max": None,
    "total": 0,
    "mean": 0.0,
    "stdev": 0.0,
}


def _position(value: Datum) -> int:
    if type(value) not in (int, float) or not math.isfinite(value):
        raise type_error("the offset, length or limit of an aggregate must be an integer")
    return int(value)


class _Nth(Selection):
    """The offset -1 selects the last value."""

    def __init__(self, offset: int = 0) -> None:
        super().__init__()
        self._offset, self._seen = offset, 0

    def add(self, value: Datum, /, *others: Datum) -> None:
        self.add_all([value], *others)

    def add_all(self, values: list[Datum], /, *others: Datum) -> None:
        offset = _position(others[0]) if others else self._offset
        if offset == -1 or 0 <= offset - self._seen < len(values):
            self.clear()
            self.append(values[-1 if offset == -1 else offset - self._seen])
        self._seen += len(values)

    def result(self) -> Datum:
        return self.items[0] if self.items else None


class _Slice(Selection):
    _seen = 0

    def add(self, value: Datum, begin: Datum = 0, length: Datum = -1, /, *_: Datum) -> None:
        self.add_all([value], begin, length)

    def add_all(
        self, values: list[Datum], begin: Datum = 0, length: Datum = -1, /, *_: Datum
    ) -> None:
        first, length = _position(begin) - self._seen, _position(length)
        for value in values[max(first, 0) : None if length == -1 else max(first + length, 0)]:
            self.append(value)
        self._seen += len(values)

    def result(self) -> Datum:
        return bounded(self.items)


class _BestItems(Selection):
    """It holds the best value, followed by the items that have it."""

    def __init__(self, beats: Callable[[Any, Any], bool]) -> None:
        super().__init__()
        self._beats = beats
        self._key: tuple[Any, ...] = ()

    def add(self, item: Datum, value: Datum = None, limit: Datum = -1, /, *_: Datum) -> None:
        if value is None:
            return
        key, limit = sort_key(value), _position(limit)
        if not self.items or self._beats(key, self._key):
            self._key = key
            self.clear()
            self.append(value)
            self.append(item)
        elif key == self._key and not 0 <= limit < len(self.items):
            self.append(item)

    def result(self) -> Datum:
        return bounded({"items": self.items[1:], "value": self.items[0] if self.items else None})


class _Graph(Selection):
    def __init__(self) -> None:
        super().__init__()
        self._known: set[Element] = set()

    def add(self, value: Datum, /, *_: Datum) -> None:
        if isinstance(value, Element):
            self._include(value)
        elif isinstance(value, Path):
            for element in (*value.nodes, *value.relationships):
                self._include(element)
        elif isinstance(value, list | dict):
            self.add_all([*value.values()] if isinstance(value, dict) else value)

    def _include(self, element: Element) -> None:
        count = len(self._known)
        self._known.add(element)
        if len(self._known) > count:
            self.append(element)
            if type(element) is Relationship:
                self._include(element.source)
                self._include(element.target)

    def result(self) -> Datum:
        return {
            name: [element for element in self.items if type(element) is kind]
            for name, kind in (("nodes", Node), ("relationships", Relationship))
        }


class _Product(Accumulator):
    """As in APOC, integers multiply apart from floats, and the product of no numbers is 0.0."""

    def __init__(self) -> None:
        self._integers, self._floats, self._is_empty = 1, 1.0, True

    def add(self, value: Datum, /, *_: Datum) -> None:
        self._is_empty = False
        if type(value) is int:
            self._integers = integer(self._integers * value)
        else:
            self._floats *= number_of(value)

    def result(self) -> Datum:
        if self._is_empty:
            return 0.0
        is_integer = self._floats == 1 and self._integers != 1
        return self._integers if is_integer else self._integers * self._floats


class _Percentiles(Accumulator):
    """Exact percentiles by nearest rank. They are floats if any number is."""

    def __init__(self) -> None:
        self._numbers: array[Any] = array("q")
        self._shares: Datum = ()

    def add(self, value: Datum, shares: Datum = _SHARES, /, *_: Datum) -> None:
        self.add_all([value], shares)

    def add_all(self, values: list[Datum], shares: Datum = _SHARES, /, *_: Datum) -> None:
        if not isinstance(shares, list | tuple | None):
            raise type_error(f"the percentiles must be a list, not {kind_of(shares)}")
        if type(number_of(values[0])) is float and self._numbers.typecode == "q":
            self._numbers = array("d", self._numbers)
        self._numbers.extend(values)
        self._shares = shares
        require_room(ITEM_BYTES * len(self._numbers))

    def _picked(self, ordered: NDArray[Any]) -> list[Datum]:
        """A share is lowered by its rounding error, so that 0.07 of 100 numbers is the seventh."""
        ranks = (
            math.ceil(min(1.0, max(0.0, math.nextafter(share, 0))) * len(ordered))
            if share is not None
            else None
            for share in items_of(self._shares, int, float, NoneType)
        )
        return [None if rank is None else ordered.item(max(rank - 1, 0)) for rank in ranks]

    def result(self) -> Datum:
        return self._picked(np.sort(self._numbers)) if self._numbers else [None] * 6  # as in APOC

    @property
    def result_work(self) -> int:
        return 30 + len(self._numbers) // 8 + 2 * len(self._shares or ())


class _Median(_Percentiles):
    """It ignores values that are not numbers."""

    def add_all(self, values: list[Datum], /, *_: Datum) -> None:
        if type(values[0]) in (int, float):
            super().add_all(values)

    def result(self) -> Datum:
        count = len(self._numbers)
        middle = np.sort(self._numbers)[(count - 1) // 2 : count // 2 + 1].tolist()
        return sum(middle) / len(middle) if middle else None


class _Statistics(_Percentiles):
    def result(self) -> Datum:
        if not self._numbers:
            return dict(_NO_STATISTICS)
        ordered = np.sort(self._numbers)
        non_zero = ordered[ordered != 0]
        with np.errstate(all="ignore"):  # infinities give NaN
            summary: dict[str, Datum] = {
                "min": ordered.item(0),
                "minNonZero": float(non_zero[0] if len(non_zero) else INT_MAX),
                "max": ordered.item(-1),
                "total": len(ordered),
                "mean": float(ordered.mean()),
                "stdev": float(ordered.std()),
            }
        for share, number in zip(self._shares or (), self._picked(ordered), strict=True):
            if share is not None:
                summary[text_of(float(share))] = number
        return bounded(summary)


def _aggregate(signature: str, start: Callable[[], Accumulator], description: str) -> Aggregate:
    accumulator = start()
    declared = apoc(f"agg.{signature}", accumulator.add, description)
    return Aggregate(
        declared.name,
        declared.takes,
        declared.gives,
        declared.optional,
        description=description,
        argument_names=declared.argument_names,
        default_texts=declared.default_texts,
        start=start,
        holds_values=isinstance(accumulator, _Percentiles),
        selects_values=isinstance(accumulator, Selection),
    )


_RANKED: Final = "(item ANY, value ANY, groupLimit INTEGER?) MAP"
_MEASURED: Final = "(value NUMBER, percentiles LIST?)"

TABLE: Final = (
    _aggregate("first(value ANY) ANY", _Nth, "Returns the first value."),
    _aggregate("last(value ANY) ANY", partial(_Nth, -1), "Returns the last value."),
    _aggregate("nth(value ANY, offset INTEGER) ANY", _Nth, "Returns the value at an offset."),
    _aggregate(
        "slice(value ANY, from INTEGER?, to INTEGER?) LIST",
        _Slice,
        "Skips `from` values, and collects the next `to`.",
    ),
    _aggregate(f"maxItems{_RANKED}", partial(_BestItems, gt), "Finds the items of greatest value."),
    _aggregate(f"minItems{_RANKED}", partial(_BestItems, lt), "Finds the items of least value."),
    _aggregate("graph(path ANY) MAP", _Graph, "Collects the distinct nodes and relationships."),
    _aggregate("product(value NUMBER) NUMBER", _Product, "Multiplies numbers."),
    _aggregate("median(value ANY) ANY", _Median, "Returns the median of the numbers."),
    _aggregate(f"percentiles{_MEASURED} LIST", _Percentiles, "Returns several percentiles."),
    _aggregate(f"statistics{_MEASURED} MAP", _Statistics, "Describes a distribution of numbers."),
)
