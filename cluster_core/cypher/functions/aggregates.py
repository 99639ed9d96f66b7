"""Aggregate functions and their accumulators. All of them ignore null.

A distributed statement aggregates in two phases (:data:`PHASES`): each piece computes a partial
state, and the coordinator merges the states.
"""

import math
import operator
from array import array
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import filterfalse
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.functions.signatures import Accumulator, Aggregate
from cluster_core.cypher.semantics.arithmetic import add, divide, integer
from cluster_core.cypher.semantics.comparison import sort_key
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, bounded, require_room, weight
from cluster_core.cypher.values import Datum, Kind, kind_of
from cluster_core.graph.model.temporal import Duration

__all__ = ["PHASES", "PHASE_AGGREGATES", "TABLE", "number_of"]

_SORTED_MAX: Final = 5_000
"""A percentile of more numbers is found by selection, in linear time."""
_EXACT_MAX: Final = 2**53


def number_of(value: Datum) -> float:
    if type(value) is not int and type(value) is not float:
        raise type_error(f"this aggregate takes numbers, not {kind_of(value)}")
    return value


class _Count(Accumulator):
    __slots__ = ("_count",)

    def __init__(self) -> None:
        self._count = 0

    def add(self, value: Datum, /, *_: Datum) -> None:
        if value is not None:
            self._count += 1

    def result(self) -> int:
        return self._count


class _Sum(Accumulator):
    """Sums numbers or durations. Only the total must fit 64 bits, since row order is arbitrary."""

    __slots__ = ("_count", "_total")

    def __init__(self) -> None:
        self._count = 0
        self._total: Datum = 0

    def add(self, value: Datum, /, *_: Datum) -> None:
        if value is None:
            return
        if type(value) is Duration or type(self._total) is Duration:
            if type(value) is not Duration:
                raise type_error(f"durations cannot be summed with {kind_of(value)}")
            self._total = add(self._total, value) if self._count else value
        else:
            self._total += number_of(value)
        self._count += 1

    def state(self) -> list[Datum]:
        """An integer total may exceed 64 bits, so it is written as text."""
        return [str(self._total) if type(self._total) is int else self._total, self._count]

    def merge(self, total: Datum, count: int) -> None:
        """Add the sum of ``count`` values."""
        if count:
            _Sum.add(self, int(total) if type(total) is str else total)
            self._count += count - 1

    def result(self) -> Datum:
        return integer(self._total) if type(self._total) is int else self._total


class _Mean(_Sum):
    """The mean of equal numbers is that number, which dividing their rounded sum can miss."""

    __slots__ = ("_common",)

    def __init__(self) -> None:
        super().__init__()
        self._common: Datum = None
        """The value of all rows, if they are known to be equal."""

    def add(self, value: Datum, /, *_: Datum) -> None:
        if value is not None:
            self._common = value if not self._count or value == self._common else None
            super().add(value)

    def state(self) -> list[Datum]:
        return [*super().state(), self._common]

    def merge(self, total: Datum, count: int, common: Datum = None) -> None:
        if count:
            self._common = common if not self._count or common == self._common else None
            super().merge(total, count)

    def result(self) -> Datum:
        if type(self._total) is Duration:
            return divide(self._total, self._count)
        if self._common is not None:
            return self._common + 0.0
        return self._total / self._count if self._count else None


class _Extreme(Accumulator):
    __slots__ = ("_beats", "_key", "_value")

    def __init__(self, beats: Callable[[Any, Any], bool]) -> None:
        self._beats = beats
        self._key: tuple[Any, ...] = ()
        self._value: Datum = None

    def add(self, value: Datum, /, *_: Datum) -> None:
        if value is not None:
            key = sort_key(value)
            if self._value is None or self._beats(key, self._key):
                self._key, self._value = key, value

    def add_all(self, values: list[Datum], /, *_: Datum) -> None:
        if type(values[0]) is str:
            values = [(min if self._beats is operator.lt else max)(values)]
        super().add_all(values)

    def result(self) -> Datum:
        return self._value


class _Collect(Accumulator):
    __slots__ = ("_items", "_nests", "_weight")

    def __init__(self) -> None:
        self._items: list[Datum] = []
        self._weight = ITEM_BYTES
        self._nests = False

    def add(self, value: Datum, /, *_: Datum) -> None:
        if value is not None:
            self._weight += weight(value)
            require_room(self._weight)
            self._items.append(value)
            self._nests |= type(value) is list or type(value) is dict

    def add_all(self, values: list[Datum], /, *_: Datum) -> None:
        self._weight += weight(values) - ITEM_BYTES
        require_room(self._weight)
        self._items += values

    def result(self) -> list[Datum]:
        return bounded(self._items) if self._nests else self._items  # adds a nesting level

    @property
    def result_work(self) -> int:
        return 1 + self._weight // (8 * ITEM_BYTES)


class _Deviation(Accumulator):
    """Standard deviation by Welford's method, which is numerically stable for large means."""

    __slots__ = ("_count", "_lost_degrees", "_mean", "_squares")

    def __init__(self, lost_degrees: int) -> None:
        self._lost_degrees = lost_degrees
        self._count, self._mean, self._squares = 0, 0.0, 0.0

    def add(self, value: Datum, /, *_: Datum) -> None:
        if value is not None:
            distance = number_of(value) - self._mean
            self._count += 1
            self._mean += distance / self._count
            self._squares += distance * (value - self._mean)

    def add_all(self, values: list[Datum], /, *_: Datum) -> None:
        first = number_of(values[0])
        are_equal = first == values[-1] and values.count(first) == len(values)
        mean = first if are_equal else sum(values) / len(values)
        spread = math.dist(values, [mean] * len(values))
        self.merge(len(values), mean, spread * spread)

    def state(self) -> list[Datum]:
        return [self._count, self._mean, self._squares]

    def merge(self, count: int, mean: float, squares: float) -> None:
        """Add the mean and the squared distances of ``count`` values (Chan et al., 1979)."""
        if count:
            total, distance = self._count + count, mean - self._mean
            self._squares += squares + self._count * distance * distance * count / total
            self._count, self._mean = total, self._mean + distance * (count / total)

    def result(self) -> float | None:
        if self._count < 2:
            return 0.0 if self._count else None
        return math.sqrt(abs(self._squares) / (self._count - self._lost_degrees))


class _Percentile(Accumulator):
    __slots__ = ("_numbers", "_pick", "_rounded", "_share")

    def __init__(self, pick: Callable[[Callable[[int], float], int, float], float]) -> None:
        self._pick = pick
        self._numbers: list[float] = []
        self._rounded = array("d")
        """The same numbers as floats. A million take too long to convert at the end."""
        self._share = 0.0

    def add(self, value: Datum, /, *others: Datum) -> None:
        if value is None:
            return
        if others[0] is None or not 0 <= number_of(others[0]) <= 1:
            message = "a percentile must be from 0.0 to 1.0"
            raise argument_error(message, "NumberOutOfRange").about("percentile")
        self._share = others[0]
        self._numbers.append(number_of(value))
        self._rounded.fromlist(self._numbers[len(self._rounded) :])
        require_room(ITEM_BYTES * len(self._numbers))

    def add_all(self, values: list[Datum], /, *others: Datum) -> None:
        self._numbers += values[:-1]
        self.add(values[-1], *others)

    def result(self) -> float | None:
        numbers = self._numbers
        if len(numbers) > _SORTED_MAX:
            ranked = partial(_ranked, numbers, np.frombuffer(self._rounded))
            return self._pick(ranked, len(numbers), self._share)
        ordered = sorted(filterfalse(math.isnan, numbers))
        ordered += [math.nan] * (len(numbers) - len(ordered))
        return self._pick(ordered.__getitem__, len(ordered), self._share) if ordered else None

    @property
    def result_work(self) -> int:
        return 2 + len(self._numbers) // 4


class _PartialSum(_Sum):
    __slots__ = ()

    def result(self) -> Datum:
        return self.state()


class _PartialMean(_Mean):
    __slots__ = ()

    def result(self) -> Datum:
        return self.state()


class _PartialDeviation(_Deviation):
    __slots__ = ()

    def result(self) -> Datum:
        return self.state()


class _Merged(Accumulator):
    """The second phase of an aggregate: its values are partial states."""

    __slots__ = ("_whole",)

    def __init__(self, start: Callable[[], Any]) -> None:
        self._whole = start()

    def add(self, value: Datum, /, *_: Datum) -> None:
        self._whole.merge(*value)

    def result(self) -> Datum:
        return self._whole.result()


def _ranked(numbers: list[float], rounded: NDArray[np.float64], rank: int) -> float:
    """Return the number that a stable sort puts at ``rank``. NaN is last."""
    if math.isnan(near := np.partition(rounded, rank)[rank]):
        return math.nan
    ties, rank = (rounded == near).nonzero()[0], rank - int(np.count_nonzero(rounded < near))
    if abs(near) < _EXACT_MAX:
        return numbers[int(ties[rank])]
    return sorted(map(numbers.__getitem__, ties.tolist()))[rank]


def _nearest(ranked: Callable[[int], float], count: int, share: float) -> float:
    return ranked(max(math.ceil(share * count) - 1, 0))


def _interpolated(ranked: Callable[[int], float], count: int, share: float) -> float:
    place, rest = divmod(share * (count - 1), 1)
    below = ranked(int(place))
    return below + rest * (ranked(int(place) + 1) - below) if rest else below


_SUMMED: Final = Kind.NUMBER | Kind.DURATION
_N: Final = Kind.NUMBER

TABLE: Final = (
    Aggregate("count", (Kind.ANY,), Kind.INTEGER, start=_Count),
    Aggregate("sum", (_SUMMED,), _SUMMED, start=_Sum),
    Aggregate("avg", (_SUMMED,), Kind.FLOAT | Kind.DURATION, start=_Mean),
    Aggregate("min", (Kind.ANY,), Kind.ANY, start=partial(_Extreme, operator.lt), by_item=True),
    Aggregate("max", (Kind.ANY,), Kind.ANY, start=partial(_Extreme, operator.gt), by_item=True),
    Aggregate("collect", (Kind.ANY,), Kind.LIST, start=_Collect, holds_values=True),
    Aggregate("stDev", (_N,), Kind.FLOAT, start=partial(_Deviation, 1)),
    Aggregate("stDevP", (_N,), Kind.FLOAT, start=partial(_Deviation, 0)),
    *(
        Aggregate(
            name,
            (_N, _N),
            gives,
            start=partial(_Percentile, pick),
            holds_values=True,
            argument_names=("input", "percentile"),
        )
        for name, gives, pick in (
            ("percentileDisc", _N, _nearest),
            ("percentileCont", _N, _interpolated),
        )
    ),
)

PHASES: Final = {
    "count": ("count", "sum"),
    "min": ("min", "min"),
    "max": ("max", "max"),
    "sum": ("partial sum", "merged sum"),
    "avg": ("partial avg", "merged avg"),
    "stdev": ("partial stdev", "merged stdev"),
    "stdevp": ("partial stdev", "merged stdevp"),
}
"""The two phases of each aggregate whose state does not grow with its input."""

PHASE_AGGREGATES: Final = {
    aggregate.name: aggregate
    for aggregate in (
        Aggregate("partial sum", (_SUMMED,), Kind.LIST, start=_PartialSum),
        Aggregate("partial avg", (_SUMMED,), Kind.LIST, start=_PartialMean),
        Aggregate("partial stdev", (_N,), Kind.LIST, start=partial(_PartialDeviation, 0)),
        *(
            replace(whole, name=f"merged {whole.name.lower()}", start=partial(_Merged, whole.start))
            for whole in TABLE
            if whole.name in ("sum", "avg", "stDev", "stDevP")
        ),
    )
}
"""The phases that are not Cypher's own aggregates. No statement can name them."""
