"""Vectorized evaluators: each computes one node of an expression tree for a whole batch."""

from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass
from operator import attrgetter
from typing import Final

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.primitives import ticks
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.columns.reads.view import Gathered
from cluster_core.columns.tables import properties
from cluster_core.cypher.errors import CypherError, ValidationFailed
from cluster_core.cypher.runtime.batches import Batch
from cluster_core.cypher.runtime.context import BATCH, READ_WORK, BatchTooLong, ExecutionContext
from cluster_core.cypher.runtime.expressions.cached_lists import cached_lists, column_vector
from cluster_core.cypher.runtime.expressions.cached_texts import (
    TEXT_OBJECT_BYTES,
    cached_texts,
    reserve_texts,
)
from cluster_core.cypher.runtime.expressions.entity_lookup import entities_of
from cluster_core.cypher.runtime.expressions.evaluators import (
    KERNEL_ROWS_MIN,
    BatchEvaluator,
    Evaluator,
    Plain,
)
from cluster_core.cypher.runtime.expressions.kernels import Kernels, applied, temporals
from cluster_core.cypher.runtime.expressions.kernels.limits import admitted, require_joinable
from cluster_core.cypher.runtime.grouping import repeats_in
from cluster_core.cypher.runtime.vectors import (
    Entities,
    Lists,
    Maps,
    Numbers,
    Objects,
    Scalar,
    Strings,
    Temporals,
    Vector,
    arrow,
    concatenated,
    narrowed,
    scattered,
    truths,
    typed_values,
)
from cluster_core.cypher.runtime.vectors.nested import stable_order
from cluster_core.cypher.semantics.sizes import weight
from cluster_core.cypher.values import Datum, Node, Relationship
from cluster_core.errors import TooLarge

__all__ = [
    "Choice",
    "Coalesce",
    "KeyedRead",
    "LabelTest",
    "MapLiteral",
    "MapProjection",
    "Operation",
    "Parts",
    "PropertyRead",
    "ShortCircuit",
    "SlotRead",
    "satisfying",
]

_ROWS_PER_WORK: Final = 200
"""A kernel takes about 5 ns per row."""
_STRINGS_PER_WORK: Final = 10
_SHARED_FACTOR: Final = 4
"""Lists whose items are shared so often are operated on once each, and not for each row."""
_KEYS_MAX: Final = 32
"""More distinct keys are read from the records, and get no column each."""
_value_of: Final = attrgetter("value")
_is_deleted: Final = attrgetter("deleted")


async def satisfying(run: ExecutionContext, condition: Evaluator, batch: Batch) -> Array:
    """Return a mask of the rows for which ``condition`` is true. The batch is not empty."""
    passing = run.passing_bytes
    if len(batch) <= BATCH or condition.is_vectorized:
        try:
            return truths(await condition.vector(run, batch))[0]
        except BatchTooLong:
            pass
        finally:
            run.passing_bytes = passing
    return np.concatenate([await satisfying(run, condition, it) for it in batch.slices(BATCH)])


@dataclass(frozen=True, slots=True)
class SlotRead(BatchEvaluator):
    slot: int

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        return batch.column(self.slot)


@dataclass(frozen=True, slots=True)
class Operation(BatchEvaluator):
    """Evaluates all operands, and applies a kernel or else the closure to them.

    The closure runs once for each distinct value if only one operand varies.
    """

    operands: list[Evaluator]
    kernels: Kernels
    by_value: Plain
    """The same operation as a closure, whose row holds the operands."""
    is_random: bool

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        operands = [await operand.vector(run, batch) for operand in self.operands]
        if {Scalar}.issuperset(map(type, operands)) and not self.is_random:
            scalars = list(map(_value_of, operands))
            return Scalar(await self.by_value.value(run, scalars), len(batch))
        varying = [it for it in operands if type(it) is not Scalar]
        only = varying[0] if len(varying) == 1 and not self.is_random else None
        if type(only) is Lists and only.sizes.sum() > _SHARED_FACTOR * (
            len(only) + len(only.items)
        ):
            ids, distinct = DenseIds().assign(only.range_keys())
            once = await self._computed(
                run, [it.take(distinct) for it in operands], None, len(distinct)
            )
            return once.take(ids)
        return await self._computed(run, operands, only, len(batch))

    async def _computed(
        self, run: ExecutionContext, operands: list[Vector], only: Vector | None, count: int
    ) -> Vector:
        """``only`` is the operand on which the result depends, if there is just one."""
        try:
            result = await self.applied(run, operands)
        except CacheFailed as error:
            if run.view is None:  # the store is that of an outer statement
                raise
            run.view.tolerate(error)
            result = None  # the closure loads the elements from the store
        if result is not None:
            kinds = set(map(type, operands))
            is_text = Strings in kinds or Objects in kinds
            await run.spend(2 + count // (_STRINGS_PER_WORK if is_text else _ROWS_PER_WORK))
            return result
        if only is not None and (repeats := repeats_in(only)):
            ids, distinct = repeats
            once = await self._by_value(run, [it.take(distinct) for it in operands], len(distinct))
            return narrowed(once).take(ids)
        return await self._by_value(run, operands, count)

    async def _by_value(self, run: ExecutionContext, operands: list[Vector], count: int) -> Vector:
        values: list[Datum] = []
        passing = run.passing_bytes
        for begin in range(0, count, BATCH):
            places = np.arange(begin, min(begin + BATCH, count))
            parts = operands if count <= BATCH else [it.take(places) for it in operands]
            values += await self.of_columns(run, parts, [it.values() for it in parts], len(places))
            run.require_short(count, passing)
        if count < KERNEL_ROWS_MIN:
            return Objects(values)
        await run.spend(count // _STRINGS_PER_WORK)
        return typed_values(values)

    async def of_columns(
        self, run: ExecutionContext, operands: list[Vector], columns: list[list[Datum]], count: int
    ) -> list[Datum]:
        """Compute a short batch without a kernel. ``columns`` are the values of ``operands``."""
        rows = list(zip(*columns, strict=True)) or [()] * count
        return await self.by_value.column(run, rows)  # type: ignore[arg-type]

    async def applied(self, run: ExecutionContext, operands: list[Vector]) -> Vector | None:
        return await applied(run, self.kernels, operands)


@dataclass(frozen=True, slots=True)
class PropertyRead(Operation):
    name: str

    async def applied(self, run: ExecutionContext, operands: list[Vector]) -> Vector | None:
        (subject,) = operands
        if run.view is not None and type(subject) is Objects and len(subject) >= KERNEL_ROWS_MIN:
            subject = await entities_of(run.view, subject) or subject
        if not isinstance(subject, Entities):
            if (elements := await _loaded(run, subject, {Node, Relationship})) is None:
                return await applied(run, self.kernels, [subject, Scalar(self.name, len(subject))])
            name = self.name
            return typed_values([it.properties.get(name) for it in elements])
        gathered = await subject.view.gather(subject.table, subject.rows(), self.name)
        return await self.vector_of(run, subject, gathered)

    async def vector_of(
        self, run: ExecutionContext, subject: Entities, gathered: Gathered
    ) -> Vector:
        if (typed := _typed(gathered)) is None:
            typed = await cached_lists(run, gathered)
        if typed is None and len(subject) >= arrow.ROWS_MIN:
            typed = await cached_texts(run, gathered)
        return await self._mixed(run, subject, gathered) if typed is None else typed

    async def _mixed(self, run: ExecutionContext, subject: Entities, gathered: Gathered) -> Objects:
        column, tags, data, rows = gathered
        if (tags == properties.OBJECT).all():
            return Objects(column.values(properties.OBJECT, data))
        values: list[Datum] = [None] * len(rows)
        passing = run.passing_bytes
        for tag in np.bincount(tags).nonzero()[0].tolist():
            chosen = (tags == tag).nonzero()[0]
            found: list[Datum] = []
            is_list, part = tag in properties.LIST_TAGS, gathered.take(chosen)
            if is_list and (lists := await cached_lists(run, part)):
                run.require_short(len(rows), passing)
                found = lists.values()
                await run.spend(len(chosen) // 2)
            elif is_list or tag == properties.UNCACHED:
                runs = subject.view.decoded(subject.table, part.rows, self.name)
                async with aclosing(runs):
                    async for _, some in runs:
                        found += some
                        run.take(passing=sum(map(weight, some)))
                        run.require_short(len(rows), passing)
            elif tag == properties.TEXT:
                reserve_texts(run, part.data, len(rows), TEXT_OBJECT_BYTES)
                found += await subject.view.texts(column, part.rows, part.data)
            elif tag != properties.NULL:
                found = column.values(tag, part.data)
            for index, value in zip(chosen.tolist(), found, strict=False):
                values[index] = value
            await run.spend(len(chosen) // _STRINGS_PER_WORK)
        return Objects(values)


@dataclass(frozen=True, slots=True)
class KeyedRead(Operation):
    """A subscript. On entities, it reads the column of each key for the rows that have that key."""

    async def applied(self, run: ExecutionContext, operands: list[Vector]) -> Vector | None:
        subject, keys = operands
        if not isinstance(subject, Entities):
            return await applied(run, self.kernels, operands)
        if type(keys) is Scalar and type(keys.value) is str:
            return await self._read(run, subject, keys.value)
        if type(keys) is not Strings:
            return None
        ids, firsts = DenseIds().assign(keys.codes)
        if len(firsts) > _KEYS_MAX:
            return None
        parts, order = [], stable_order(ids, len(firsts))
        groups = np.split(order, np.bincount(ids).cumsum()[:-1])
        for name, rows in zip(keys.take(firsts).values(), groups, strict=True):
            parts.append(await self._read(run, subject.take(rows), name))
        places = np.empty_like(order)
        places[order] = np.arange(len(order))
        return concatenated(parts).take(places)

    async def _read(self, run: ExecutionContext, subject: Vector, name: str | None) -> Vector:
        read = PropertyRead([], (), self.by_value, False, name or "")
        values = None if name is None else await read.applied(run, [subject])
        return Scalar(None, len(subject)) if values is None else values


@dataclass(frozen=True, slots=True)
class MapLiteral(Operation):
    keys: list[str]

    async def applied(self, run: ExecutionContext, operands: list[Vector]) -> Vector | None:
        entries = dict(zip(self.keys, operands, strict=True))
        return await admitted(run, Maps(entries, len(operands[0])))


@dataclass(frozen=True, slots=True)
class MapProjection(BatchEvaluator):
    """A map projection without ``.*``. Its entries are not evaluated where the subject is null."""

    subject: Evaluator
    entries: Evaluator

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        nulls = (await self.subject.vector(run, batch)).nulls()
        if nulls is None or not nulls.any():
            return await self.entries.vector(run, batch)
        if nulls.all():
            return Scalar(None, len(batch))
        return scattered(await self.entries.vector(run, batch.where(~nulls)), ~nulls)


async def _loaded(run: ExecutionContext, vector: Vector, kinds: set[type]) -> list[Datum] | None:
    """Load and return the values if all are elements of these kinds, and none is deleted."""
    if type(vector) is not Objects or not kinds.issuperset(map(type, elements := vector.items)):
        return None
    if unloaded := [it for it in elements if it.properties is None]:
        await run.load(unloaded)
        await run.spend(READ_WORK)
    return None if any(map(_is_deleted, elements)) else elements


def _typed(gathered: Gathered) -> Vector | None:
    """Return a typed vector if the values other than null have one type that allows it."""
    column, tags, data, rows = gathered
    low, tag, nulls = tags.min(), tags.max(), None
    if tag == properties.NULL:
        return Scalar(None, len(rows))
    if tag >= ticks.FIRST_TAG:
        return _temporals(gathered, int(tag)) if len(rows) >= temporals.ROWS_MIN else None
    if tag > properties.STRING:
        return None
    if low != tag:
        nulls = tags == properties.NULL
        if not (nulls | (tags == tag)).all():
            return None
    return column_vector(column, tag, data, nulls)


def _temporals(gathered: Gathered, highest: int) -> Temporals | None:
    """Like :func:`_typed`, for ticks. Only datetimes may differ in their tags."""
    _, tags, data, _ = gathered
    nulls = tags == properties.NULL
    known = np.where(nulls, highest, tags.astype(np.int64))
    lowest, kind = int(known.min()), ticks.kind_of(highest)
    if lowest < ticks.FIRST_TAG or ticks.kind_of(lowest) is not kind:
        return None
    mask = nulls if nulls.any() else None
    return Temporals.of_ticks(kind, data, mask, ticks.offset_s_of(known))


@dataclass(frozen=True, slots=True)
class LabelTest(Operation):
    holds: Callable[[tuple[str, ...]], bool]

    async def applied(self, run: ExecutionContext, operands: list[Vector]) -> Vector | None:
        (subject,) = operands
        if not isinstance(subject, Entities):
            nodes = await _loaded(run, subject, {Node})
            return (
                None if nodes is None else await self._of_labels(run, [it.labels for it in nodes])
            )
        names = subject.table.kinds.names
        wanted = np.array([False, *map(self.holds, names[1:])])
        run.work += len(names)
        found = subject.view.have_kinds(subject.table, subject.codes, wanted)
        return Scalar(True, len(subject)) if found is True else Numbers(found, subject.nulls())  # type: ignore[arg-type]

    async def _of_labels(self, run: ExecutionContext, labels: list[tuple[str, ...]]) -> Numbers:
        outcomes = dict.fromkeys(labels, False)
        for own in outcomes:
            outcomes[own] = self.holds(own)
            await run.spend(1 + self.by_value.size // 4)
        return Numbers(np.fromiter(map(outcomes.__getitem__, labels), np.bool_))


@dataclass(frozen=True, slots=True)
class ShortCircuit(BatchEvaluator):
    """``AND`` or ``OR``. An error, except a guard's, counts only in a row that no operand decides.

    An operand that fails is therefore put off, and repeated for the rows that the others leave.
    """

    operands: list[Evaluator]
    deciding: bool
    start: int

    @property
    def is_vectorized(self) -> bool:
        return all(it.is_vectorized for it in self.operands)

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        decided, unknown = np.zeros(len(batch), np.bool_), np.zeros(len(batch), np.bool_)
        failed: list[tuple[Evaluator, CypherError]] = []
        for operand in self.operands:
            error = await self._apply(operand, run, batch, decided, unknown)
            if error is not None:
                failed.append((operand, error))
        if len(failed) > 1 and len(batch) > 1:  # each may decide the rows in which another fails
            for operand, _ in failed:
                await self._decide_by_row(operand, run, batch, decided)
        for operand, first_error in failed:
            if not decided.any():
                raise first_error.detached()
            if error := await self._apply(operand, run, batch, decided, unknown):
                raise error.detached()
        return Numbers(decided == self.deciding, unknown & ~decided if unknown.any() else None)

    async def _apply(
        self,
        operand: Evaluator,
        run: ExecutionContext,
        batch: Batch,
        decided: Array,
        unknown: Array,
    ) -> CypherError | None:
        """Mark the rows that ``operand`` decides or leaves unknown, or return its error."""
        if not (left := len(batch) - int(np.count_nonzero(decided))):
            return None
        try:
            places, vector = await _for_open_rows(operand, run, batch, decided, left)
            if type(vector) is Scalar and vector.value is (not self.deciding):
                return None
            is_true, nulls = truths(vector)
        except ValidationFailed:
            raise
        except CypherError as error:
            return error.at(self.start).detached()
        decided[places] |= (
            is_true if self.deciding else ~(is_true if nulls is None else is_true | nulls)
        )
        if nulls is not None:
            unknown[places] |= nulls
        return None

    async def _decide_by_row(
        self, operand: Evaluator, run: ExecutionContext, batch: Batch, decided: Array
    ) -> None:
        undecided = (~decided).nonzero()[0]
        for begin in range(0, len(undecided), BATCH):
            places = undecided[begin : begin + BATCH]
            verdicts = await operand.verdicts(run, batch.take(places).rows())
            decided[places] = [verdict is self.deciding for verdict in verdicts]


async def _for_open_rows(
    operand: Evaluator, run: ExecutionContext, batch: Batch, decided: Array, left: int
) -> tuple[Array | slice, Vector]:
    """Evaluate for the undecided rows, or for all if that is cheaper and nothing fails.

    Without the cache it is never cheaper, since it could load more records.
    """
    if left == len(batch):
        return slice(None), await operand.vector(run, batch)
    is_cheap = run.view is not None and type(operand) is Plain and operand.is_vectorized
    if is_cheap and 2 * left > len(batch):
        passing = run.passing_bytes
        try:
            vector = await operand.vector(run, batch)
            truths(vector)
        except CypherError, TooLarge:
            run.passing_bytes = passing
        else:
            return slice(None), vector
    places = (~decided).nonzero()[0]
    return places, await operand.vector(run, batch.take(places))


@dataclass(frozen=True, slots=True)
class Choice(BatchEvaluator):
    """``CASE``. Each result is evaluated only for the rows that select it."""

    branches: list[tuple[Evaluator, Evaluator]]
    otherwise: Evaluator

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        parts = Parts(batch)
        for condition, result in self.branches:
            if len(parts.rest):
                taking, _ = truths(await condition.vector(run, parts.rest))
                if taking.any():
                    parts.add(taking, await result.vector(run, parts.rest.where(taking)))
        return await parts.completed(run, self.otherwise)


@dataclass(frozen=True, slots=True)
class Coalesce(BatchEvaluator):
    """``coalesce``. Each argument is evaluated only for the rows that are still null."""

    arguments: list[Evaluator]

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        parts = Parts(batch)
        for argument in self.arguments[:-1]:
            if len(parts.rest):
                vector = await argument.vector(run, parts.rest)
                nulls = vector.nulls()
                taking = np.ones(len(vector), np.bool_) if nulls is None else ~nulls
                if taking.any():
                    parts.add(taking, vector.take(taking.nonzero()[0]))
        return await parts.completed(run, self.arguments[-1])


class Parts:
    """Assembles a vector from values for disjoint subsets of a batch."""

    def __init__(self, batch: Batch) -> None:
        self.rest = batch
        self._open = np.arange(len(batch))
        self._places: list[Array] = []
        self._vectors: list[Vector] = []

    def add(self, taking: Array, vector: Vector) -> None:
        """Give values to the rows of :attr:`rest` that the mask ``taking`` selects."""
        self._places.append(self._open[taking])
        self._vectors.append(vector)
        self._open, self.rest = self._open[~taking], self.rest.where(~taking)

    async def completed(self, run: ExecutionContext, last: Evaluator) -> Vector:
        if len(self.rest):
            self._places.append(self._open)
            self._vectors.append(await last.vector(run, self.rest))
        return self.assembled()

    def assembled(self) -> Vector:
        """Return the vector, once all rows have their values."""
        if len(self._vectors) == 1:
            return self._vectors[0]
        places = np.concatenate(self._places)
        require_joinable(len(places), self._vectors)
        order = np.empty(len(places), np.int64)
        order[places] = np.arange(len(places))
        return concatenated(self._vectors).take(order)
