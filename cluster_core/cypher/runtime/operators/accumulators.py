"""Aggregate states: the running value of one aggregate for all groups.

Counts, and sums and extremes of typed numbers, are kept in arrays indexed by group, and ``collect``
keeps typed vectors. All other values go to the aggregate's accumulator for their group
(``functions/aggregates.py``). If both occur, the arrays are *spilled* into the accumulators, so the
result does not depend on the vectors.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from functools import partial
from itertools import pairwise
from types import NoneType
from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array, compute
from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import Aggregate
from cluster_core.cypher.functions.aggregates import PHASE_AGGREGATES
from cluster_core.cypher.runtime.context import (
    BATCH,
    BULKY,
    PAUSE_AFTER,
    ExecutionContext,
    Keep,
    emptying,
)
from cluster_core.cypher.runtime.expressions.kernels.limits import (
    ITEMS_PER_WORK,
    is_bounded,
    values_max,
)
from cluster_core.cypher.runtime.expressions.kernels.operands import EXACT_MAX, magnitude
from cluster_core.cypher.runtime.expressions.list_builder import held_bytes
from cluster_core.cypher.runtime.operators.ranks import extreme_rows
from cluster_core.cypher.runtime.vectors import (
    Coded,
    Lists,
    Numbers,
    Objects,
    Paths,
    Repeated,
    Scalar,
    Texts,
    Vector,
    concatenated,
    count_of,
    integers,
    is_nested,
    is_null,
    narrowed,
    temporals_of,
)
from cluster_core.cypher.runtime.vectors.nested import stable_order
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.values import INT_MAX

__all__ = ["Counts", "IdSets", "State", "state_of"]

RUN_ROWS_MIN: Final = 64
_ACCUMULATOR_BYTES: Final = 200
_MEMBER_BYTES: Final = 100
_SAMPLE_ROWS: Final = 512
_SMALL_BYTES: Final = 512
"""A pass over such a value takes less time than measuring it would."""


class State(ABC):
    """``groups`` has each row's group, which is below ``count``. ``keep`` accounts for memory."""

    def __init__(self, run: ExecutionContext, keep: Keep) -> None:
        self._run = run
        self._keep = keep

    @abstractmethod
    async def add(self, groups: Array, count: int, arguments: list[Vector]) -> None: ...

    @abstractmethod
    async def results(self, begin: int, end: int) -> Vector:
        """Return the values of a range of groups. It is called once for each group, in order."""

    def freeing(self) -> Iterator[None]:
        """Free the Python objects in short steps."""
        return iter(())

    async def _grown(self, array: Array, count: int, fill: float = 0) -> Array:
        """Return ``array`` with room for ``count`` groups."""
        if count <= len(array):
            return array
        size = max(count, 2 * len(array))
        self._keep(array.itemsize * size)
        grown = await compute(size, partial(_padded, array, size, fill))
        self._keep(-array.nbytes)
        return grown


def _padded(array: Array, size: int, fill: float = 0) -> Array:
    padded = np.full(size, fill, array.dtype) if fill else np.zeros(size, array.dtype)
    padded[: len(array)] = array
    return padded


def _add_at(totals: Array, groups: Array, count: int, values: Array | int) -> None:
    """Add ``values`` to their groups' totals. Integers stay exact."""
    if count == 1:
        totals[0] += values * len(groups) if isinstance(values, int) else values.sum()
    elif isinstance(values, int) and count <= 4 * len(groups):
        totals[:count] += np.bincount(groups, minlength=count)
    elif totals.dtype.kind == "f" and count <= 4 * len(groups):
        totals[:count] += np.bincount(groups, values, count)
    else:
        np.add.at(totals, groups, values)


def _is_uniform(vector: Vector) -> bool:
    """Return True if the values other than null are small, and have one type without nesting."""
    if type(vector) is not Objects:
        return isinstance(vector, Numbers | Coded | Texts)
    if set(map(type, vector.items)) - {NoneType} != {str}:
        return False
    return sum(map(len, filter(None, vector.items))) <= _SMALL_BYTES * len(vector)


class Counts(State):
    """Counts rows, or with ``weighted`` sums their multiplicities, or counts non-null values."""

    def __init__(self, run: ExecutionContext, keep: Keep, *, weighted: bool = False) -> None:
        super().__init__(run, keep)
        self._weighted = weighted
        self._counts = EMPTY

    async def add(self, groups: Array, count: int, arguments: list[Vector]) -> None:
        self._counts = await self._grown(self._counts, count)
        if self._weighted:
            _add_at(self._counts, groups, count, integers(arguments[0]))
            return
        nulls = arguments[0].nulls() if arguments else None
        _add_at(self._counts, groups if nulls is None else groups[~nulls], count, 1)

    async def results(self, begin: int, end: int) -> Vector:
        return Numbers(_padded(self._counts[begin:end], end - begin))


class IdSets(State):
    """Counts distinct nodes, from a set of ids in each row."""

    def __init__(self, run: ExecutionContext, keep: Keep) -> None:
        super().__init__(run, keep)
        self._sets: dict[int, set[EntityId]] = {}

    async def add(self, groups: Array, count: int, arguments: list[Vector]) -> None:
        for group, ids in zip(groups.tolist(), arguments[0].values(), strict=True):
            before = len(self._sets.get(group, ()))
            if before:
                self._sets[group] |= ids
            else:
                self._sets[group] = ids
            self._keep(_MEMBER_BYTES * (len(self._sets[group]) - before))
            await self._run.spend(len(ids) // 16 if before else 1)

    async def results(self, begin: int, end: int) -> Vector:
        return Objects([len(self._sets.pop(group, ())) for group in range(begin, end)])


class _Accumulators(State):
    """One accumulator per group, which receives each value."""

    def __init__(self, run: ExecutionContext, keep: Keep, function: Aggregate, start: int) -> None:
        super().__init__(run, keep)
        self._function = function
        self._start = start
        self._each: list[Any] = []
        """By group; None until the group has a value."""

    def _of(self, group: int, value: Datum) -> Any:
        """Return the accumulator of a group that is about to receive ``value``."""
        each = self._each
        if group >= len(each):
            self._keep(8 * (group + 1 - len(each)))
            each += [None] * (group + 1 - len(each))
        if each[group] is None:  # an extreme retains one value, of which the first is a sample
            self._keep(
                _ACCUMULATOR_BYTES + (self._run.held(value) if self._function.by_item else 0)
            )
            each[group] = self._function.start()
        return each[group]

    async def add(self, groups: Array, count: int, arguments: list[Vector]) -> None:
        first, *others = arguments
        has_runs = len(groups) >= RUN_ROWS_MIN and all(type(it) is Scalar for it in others)
        # A retained run is weighed as one value, whose limit computed strings may not fit.
        is_held = self._function.holds_values and type(first) is Objects
        try:
            if has_runs and not is_held and _is_uniform(first):
                await self._add_runs(
                    groups, first, [it.value for it in others if type(it) is Scalar]
                )
            elif is_nested(first) and len(groups) > BATCH:
                for begin in range(0, len(groups), BATCH):
                    rows = np.arange(begin, min(begin + BATCH, len(groups)))
                    await self._add_each(groups.take(rows), [it.take(rows) for it in arguments])
            else:
                await self._add_each(groups, arguments)
        except CypherError as error:
            raise error.at(self._start) from None

    async def _add_runs(self, groups: Array, vector: Vector, others: list[Datum]) -> None:
        """Sort the rows by group, and give each accumulator its values in long runs."""
        order = groups.argsort(kind="stable")
        if (nulls := vector.nulls()) is not None:
            order = order[~nulls.take(order)]
        for begin in range(0, len(order), BATCH):
            some = order[begin : begin + BATCH]
            owners, values = groups.take(some), vector.take(some).values()
            if self._function.holds_values:
                self._keep(self._run.held(values))
            starts = np.diff(owners, prepend=-1).nonzero()[0].tolist()
            for group, (start, end) in zip(
                owners[starts].tolist(), pairwise([*starts, len(some)]), strict=True
            ):
                self._add_run(group, values[start:end], others)
            await self._run.spend(20 + len(some) // 4 + 4 * len(starts))

    def _add_run(self, group: int, values: list[Datum], others: list[Datum]) -> None:
        self._of(group, values[0]).add_all(values, *others)

    async def _add_each(self, groups: Array, arguments: list[Vector]) -> None:
        run, function = self._run, self._function
        columns = zip(*(it.values() for it in arguments), strict=True)
        for group, values in zip(groups.tolist(), columns, strict=True):
            run.work += 1
            if run.work > PAUSE_AFTER:
                await run.pause()
            if (value := values[0]) is None:
                continue
            if type(value) in BULKY:
                (run.examine if function.by_item else run.handle)(value)
            if function.holds_values:
                self._keep(run.held(value))
            self._of(group, value).add(*values)

    async def results(self, begin: int, end: int) -> Vector:
        results, each = [], self._each
        for group in range(begin, min(end, len(each))):
            accumulator = each[group] or self._function.start()
            each[group] = None
            results.append(accumulator.result())
            await self._run.spend(accumulator.result_work)
        results += [self._function.start().result() for _ in range(end - begin - len(results))]
        return Objects(results)

    def freeing(self) -> Iterator[None]:
        work = 0
        while self._each:
            work += getattr(self._each.pop(), "result_work", 1)
            if work > 10 * PAUSE_AFTER:
                work = 0
                yield


class _Selections(_Accumulators):
    """One ``Selection`` per group. Only the values that it retains count as memory."""

    def _add_run(self, group: int, values: list[Datum], others: list[Datum]) -> None:
        run, selection = self._run, self._of(group, values[0])
        selection.measure, before = run.held, selection.size_bytes
        selection.add_all(values, *others)
        self._keep(selection.size_bytes - before)
        run.work += len(values)

    async def _add_runs(self, groups: Array, vector: Vector, others: list[Datum]) -> None:
        if BULKY.isdisjoint(map(type, others)):
            await super()._add_runs(groups, vector, others)
        else:
            await self._add_each(groups, [vector, *(Scalar(it, len(groups)) for it in others)])

    async def _add_each(self, groups: Array, arguments: list[Vector]) -> None:
        run, held = self._run, self._run.held
        large = [
            place
            for place, it in enumerate(arguments)
            if not (_is_uniform(it) or (type(it) is Paths and it.weight_max() <= _SMALL_BYTES))
        ]
        rows = zip(*(vector.values() for vector in arguments), strict=True)
        for group, values in zip(groups.tolist(), rows, strict=True):
            run.work += 2
            if run.work > PAUSE_AFTER:
                await run.pause()
            if values[0] is None:
                continue
            for place in large:
                if type(values[place]) in BULKY:
                    run.examine(values[place])
            selection = self._of(group, values[0])
            selection.measure, before = held, selection.size_bytes
            selection.add(*values)
            if selection.size_bytes != before:
                self._keep(selection.size_bytes - before)


class _Numeric(_Accumulators):
    """Keeps a value and a count per group in arrays, while the vectors have one numeric type."""

    def __init__(self, run: ExecutionContext, keep: Keep, function: Aggregate, start: int) -> None:
        super().__init__(run, keep, function, start)
        self._values = EMPTY
        self._counts = EMPTY

    async def add(self, groups: Array, count: int, arguments: list[Vector]) -> None:
        vector = narrowed(arguments[0])
        if type(vector) is Numbers and vector.data.dtype.kind != "b":
            data, some = vector.data, groups
            if vector.mask is not None:
                data, some = data[~vector.mask], groups[~vector.mask]
            if data.dtype != self._values.dtype:
                await self._spill()
                self._values = np.zeros(0, data.dtype)
            if await self._fold(some, count, data):
                self._counts = await self._grown(self._counts, count)
                _add_at(self._counts, some, count, 1)
                return
        await self._spill()
        await super().add(groups, count, arguments)

    @abstractmethod
    async def _fold(self, groups: Array, count: int, data: Array) -> bool:
        """Fold ``data`` into the values, or return False if the arrays cannot do that exactly."""

    @abstractmethod
    def _merge(self, group: int, value: float, count: int) -> None: ...

    @abstractmethod
    def _finished(self, values: Array, counts: Array) -> Vector | None: ...

    async def _spill(self) -> None:
        values, counts = self._values, self._counts
        self._values, self._counts = np.zeros(0, values.dtype), EMPTY
        for begin in range(0, len(counts), BATCH):
            await self._spill_range(values, counts, begin, begin + BATCH)
        self._keep(-values.nbytes - counts.nbytes)

    async def _spill_range(self, values: Array, counts: Array, begin: int, end: int) -> None:
        used = begin + counts[begin:end].nonzero()[0]
        columns = used.tolist(), values.take(used).tolist(), counts.take(used).tolist()
        for group, value, count in zip(*columns, strict=True):
            try:
                self._merge(group, value, count)
            except CypherError as error:
                raise error.at(self._start) from None
            await self._run.spend(2)

    async def results(self, begin: int, end: int) -> Vector:
        if len(self._each) <= begin:
            arrays = (_padded(it[begin:end], end - begin) for it in (self._values, self._counts))
            if (finished := self._finished(*arrays)) is not None:
                return finished
        await self._spill_range(self._values, self._counts, begin, end)
        return await super().results(begin, end)


class _Sums(_Numeric):
    _bound = 0
    """No integer total can have a larger magnitude."""

    async def _fold(self, groups: Array, count: int, data: Array) -> bool:
        if data.dtype.kind == "i":
            self._bound = (self._bound if len(self._counts) else 0) + magnitude(data) * len(data)
            if self._bound > INT_MAX:
                return False
        self._values = await self._grown(self._values, count)
        with np.errstate(all="ignore"):
            _add_at(self._values, groups, count, data)
        return True

    def _merge(self, group: int, value: float, count: int) -> None:
        self._of(group, value).merge(value, count)

    def _finished(self, values: Array, counts: Array) -> Vector | None:
        if self._function.name in PHASE_AGGREGATES:
            return None
        is_integral = values.dtype.kind == "i"
        if self._function.name == "sum":  # the sum of no floats is the integer 0
            return Numbers(values) if is_integral or counts.all() else None
        if is_integral and magnitude(values) > EXACT_MAX:
            return None
        return Numbers(values / np.maximum(counts, 1), counts == 0)


class _Means(_Sums):
    """Also finds the groups whose floats are all equal, since that float is their exact mean.

    A group's bounds are kept up only until they differ, which the first rows usually show.
    """

    _lows = _highs = np.zeros(0)

    async def _fold(self, groups: Array, count: int, data: Array) -> bool:
        if data.dtype.kind == "f":
            self._lows = await self._grown(self._lows, count, np.inf)
            self._highs = await self._grown(self._highs, count, -np.inf)
            for rows in slice(_SAMPLE_ROWS), slice(_SAMPLE_ROWS, None):
                self._widen(groups[rows], count, data[rows])
        return await super()._fold(groups, count, data)

    def _widen(self, groups: Array, count: int, data: Array) -> None:
        if count <= len(groups):
            is_open = self._lows[:count] >= self._highs[:count]
            if not is_open.any():
                return
            if 4 * np.count_nonzero(is_open) < count:
                rows = is_open.take(groups).nonzero()[0]
                groups, data = groups.take(rows), data.take(rows)
        with np.errstate(invalid="ignore"):
            np.minimum.at(self._lows, groups, data)
            np.maximum.at(self._highs, groups, data)

    def _merge(self, group: int, value: float, count: int) -> None:
        are_equal = type(value) is float and self._lows[group] == self._highs[group]
        self._of(group, value).merge(value, count, float(self._lows[group]) if are_equal else None)

    async def results(self, begin: int, end: int) -> Vector:
        means = await super().results(begin, end)
        if type(means) is Numbers:
            lows = self._lows[begin:end]
            np.copyto(means.data[: len(lows)], lows + 0.0, where=lows == self._highs[begin:end])
        return means


class _Extremes(_Numeric):
    async def add(self, groups: Array, count: int, arguments: list[Vector]) -> None:
        (vector,) = arguments
        is_long = len(groups) >= RUN_ROWS_MIN and type(vector) is not Scalar
        if is_long and (values := temporals_of(vector)) is not None:
            rows = extreme_rows(values, groups, least=self._function.name == "min")
            await self._run.spend(len(groups) // 10)
            for begin in range(0, len(rows), BATCH):
                some = rows[begin : begin + BATCH]
                await super().add(groups.take(some), count, [values.take(some)])
        else:
            await super().add(groups, count, arguments)

    async def _fold(self, groups: Array, count: int, data: Array) -> bool:
        if data.dtype.kind == "f" and np.isnan(data).any():
            return False
        is_min = self._function.name == "min"
        worst = np.inf if data.dtype.kind == "f" else INT_MAX
        fill = worst if is_min else -worst - 1
        self._values = await self._grown(self._values, count, fill)
        (np.minimum if is_min else np.maximum).at(self._values, groups, data)
        return True

    def _merge(self, group: int, value: float, count: int) -> None:
        self._of(group, value).add(value)

    def _finished(self, values: Array, counts: Array) -> Vector:
        return Numbers(values, counts == 0)


class _Part(NamedTuple):
    """Collected items, sorted by their groups."""

    groups: Array
    items: Vector
    size_bytes: int


class _Collections(_Accumulators):
    """``collect``. Keeps the items as vectors, unless some come as Python objects."""

    def __init__(self, run: ExecutionContext, keep: Keep, function: Aggregate, start: int) -> None:
        super().__init__(run, keep, function, start)
        self._parts: list[_Part] | None = []

    async def add(self, groups: Array, count: int, arguments: list[Vector]) -> None:
        (items,) = arguments
        if is_null(items):
            return
        is_typed = type(items) not in (Objects, Repeated, Scalar)
        if self._parts is None or not is_typed or not is_bounded(self._run, items):
            await self._spill(self._parts or [])
            self._parts = None
            await super().add(groups, count, arguments)
            return
        order = np.arange(len(groups)) if count == 1 else stable_order(groups, count)
        if (nulls := items.nulls()) is not None:
            order = order[~nulls.take(order)]
        if len(order):
            items = items.take(order)
            self._keep(size_bytes := held_bytes(items))
            self._parts.append(_Part(groups.take(order), items, size_bytes))
        await self._run.spend(20 + len(groups) // (50 if count == 1 else 10))

    async def _spill(self, parts: list[_Part]) -> None:
        parts.reverse()
        while parts:
            groups, items, size_bytes = parts.pop()
            self._keep(-size_bytes)
            await super().add(groups, int(groups[-1]) + 1, [items])

    async def results(self, begin: int, end: int) -> Vector:
        if not self._parts:
            return await super().results(begin, end)
        run, parts = self._run, []
        for groups, items, size_bytes in self._parts:
            low, high = groups.searchsorted([begin, end]).tolist()
            if low < high:
                some = items if high - low == len(items) else items.take(np.arange(low, high))
                parts.append(_Part(groups[low:high], some, size_bytes * len(some) // len(items)))
            await run.spend(5 + (high - low) // ITEMS_PER_WORK)
        if parts and sum(count_of(part.items) for part in parts) <= values_max(run):
            owners = np.concatenate([part.groups for part in parts]) - begin
            lists = Lists.grouped(concatenated([part.items for part in parts]), owners, end - begin)
            await run.spend(20 + 2 * len(owners) // ITEMS_PER_WORK)
            if is_bounded(run, lists):
                return lists
        await self._spill(parts)
        return await super().results(begin, end)

    def freeing(self) -> Iterator[None]:
        yield from emptying(self._parts or [])
        yield from super().freeing()


_STATES: Final = {
    "sum": _Sums,
    "avg": _Means,
    "partial avg": _Means,
    "partial sum": _Sums,
    "min": _Extremes,
    "max": _Extremes,
    "collect": _Collections,
}


def state_of(function: Aggregate, start: int, run: ExecutionContext, keep: Keep) -> State:
    """Return an empty state. ``start`` is the call's offset in the text, for its errors."""
    if function.name == "count":
        return Counts(run, keep)
    if function.selects_values:
        return _Selections(run, keep, function, start)
    return _STATES.get(function.name, _Accumulators)(run, keep, function, start)
