"""Kernels on lists: literals, subscripts, slices, concatenation, ``IN`` and the list functions."""

from collections.abc import Sequence
from functools import partial
from itertools import chain
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import VECTOR_ROWS, Array, spread
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.columns.tables.adjacency import pair_keys
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels import predicates
from cluster_core.cypher.runtime.expressions.kernels.limits import (
    ITEMS_PER_WORK,
    admitted,
    is_bounded,
    require_joinable,
    reserve,
    values_max,
)
from cluster_core.cypher.runtime.expressions.kernels.operands import (
    EXACT_MAX,
    Operand,
    Table,
    either,
    magnitude,
    operand_of,
)
from cluster_core.cypher.runtime.vectors import (
    Coded,
    Lists,
    Numbers,
    Objects,
    Repeated,
    Scalar,
    Vector,
    concatenated,
    count_of,
    is_null,
    scattered,
    truths,
    typed_values,
)

__all__ = ["TABLE", "chained", "chunk_rows", "lists_of"]

_OBJECT_ITEM_COUNT: Final = 4
"""An item of a Python list counts as so many values, because typing it takes that long."""
_CONSTANT_ITEMS_PER_ROW: Final = 4
"""A longer constant list is not converted for each batch."""
_SCANNED_PER_HASHED: Final = 4
_HASHED_PER_ROW: Final = 64
"""Longer lists are left to the closure of ``IN``, which keeps its set from batch to batch."""


async def lists_of(run: ExecutionContext, vector: Vector) -> Lists | None:
    """Convert the source of a loop, in which a value other than a list or null is its only item.

    Returns None if Python lists have too many items for that.
    """
    if type(vector) is Lists:
        return vector
    if not isinstance(vector, Scalar | Objects | Repeated):
        return Lists.singletons(vector)
    values, beyond = vector.objects(), values_max(run) + 1
    lists = [
        it[:beyond] if type(it) is range else it if type(it) is list else () if it is None else [it]
        for it in values
    ]
    sizes = np.fromiter(map(len, lists), np.int64, len(lists))
    if not await reserve(run, len(vector), _OBJECT_ITEM_COUNT * int(sizes.sum())):
        return None
    nulls = None if sizes.all() else Objects(values).nulls()
    converted = Lists.of(typed_values(list(chain.from_iterable(lists))), sizes, nulls)
    await run.spend((len(lists) + len(converted.items)) // 8)
    if type(vector) is Repeated:
        return converted.take(vector.indexes)
    return converted.take(np.zeros(len(vector), np.int64)) if type(vector) is Scalar else converted


def chunk_rows(run: ExecutionContext, lists: Lists) -> int:
    """Return the length of a batch that has a row for each of some items of ``lists``."""
    if type(lists.items) is Objects:
        return BATCH
    return run.batch_rows if run.view is None else run.view.batch_rows


async def _operand_lists(run: ExecutionContext, vector: Vector) -> Lists | None:
    """Return an operand as lists if it has that type, or is a short constant list."""
    if type(vector) is Scalar and type(vector.value) is list:
        is_short = len(vector.value) <= _CONSTANT_ITEMS_PER_ROW * len(vector)
        return await lists_of(run, vector) if is_short else None
    return vector if type(vector) is Lists else None


def _integers(vectors: Sequence[Vector]) -> tuple[list[Array], Array | None] | None:
    """Return the arrays of integer operands that cannot overflow, and where any is null."""
    operands: list[Operand] = []
    nulls = None
    for vector in vectors:
        if (operand := operand_of(vector)) is None or operand.kind != "i":
            return None
        operands.append(operand)
        nulls = either(nulls, operand.nulls)
    if any(magnitude(it.data) > EXACT_MAX for it in operands):
        return None
    return [np.broadcast_to(it.data, len(vectors[0])) for it in operands], nulls


def _sized(sizes: Array, nulls: Array | None) -> Array:
    return sizes if nulls is None else np.where(nulls, 0, sizes)


# Construction.


async def _literal(run: ExecutionContext, *items: Vector) -> Vector | None:
    require_joinable(rows := len(items[0]), items)
    if not await reserve(run, rows, sum(map(count_of, items))):
        return None
    by_row = np.arange(rows * len(items)).reshape(len(items), rows).T.ravel()
    lists = Lists.of(concatenated(items).take(by_row), np.full(rows, len(items)))
    return lists if is_bounded(run, lists) else None


async def _range(run: ExecutionContext, *arguments: Vector) -> Vector | None:
    rows = len(arguments[0])
    if (integers := _integers([*arguments, Scalar(1, rows)][:3])) is None:
        return None
    (first, last, step), nulls = integers
    if not (step := step if nulls is None else np.where(nulls, 1, step)).all():
        return None
    sizes = _sized(np.maximum((last - first) // step + 1, 0), nulls)
    if not await reserve(run, rows, int(sizes.sum(dtype=np.float64))):
        return None
    owners, positions = spread(np.zeros(rows, np.int64), sizes)
    lists = Lists.of(Numbers(first.take(owners) + positions * step.take(owners)), sizes, nulls)
    return lists if is_bounded(run, lists) else None


def chained(parts: Sequence[Lists]) -> Lists:
    """Concatenate the lists of each row. The caller bounds the number of their items."""
    if len(parts) == 1:
        return parts[0]
    rows, nulls = len(parts[0]), None
    for part in parts:
        nulls = either(nulls, part.mask)
    whole = parts[0].joined(parts)
    assert whole is not None
    starts, sizes = (it.reshape(len(parts), rows).T for it in (whole.starts, whole.sizes))
    sizes = sizes if nulls is None else np.where(nulls[:, None], 0, sizes)
    _, places = spread(starts.ravel(), sizes.ravel())
    return Lists.of(whole.items.take(places), sizes.sum(axis=1), nulls)


async def _concatenate(takes_items: bool, run: ExecutionContext, *sides: Vector) -> Vector | None:
    """``||``, or with ``takes_items`` ``+``, for which one side may be an item."""
    are_lists = [
        type(it) is Lists or (type(it) is Scalar and type(it.value) is list) for it in sides
    ]
    if not (any if takes_items else all)(are_lists):
        return None
    parts = []
    for side, is_list in zip(sides, are_lists, strict=True):
        if type(side) in (Objects, Repeated) and list in map(type, side.objects()):
            return None
        if (part := await _operand_lists(run, side) if is_list else Lists.singletons(side)) is None:
            return None
        parts.append(part)
    require_joinable(len(sides[0]), [part.items for part in parts if len(part.items)])
    if not await reserve(run, len(sides[0]), sum(map(count_of, parts))):
        return None
    lists = chained(parts)
    return lists if is_bounded(run, lists) else None


# Parts of lists.


def _item_at(lists: Lists, positions: Array, nulls: Array | None = None) -> Vector:
    positions = np.where(positions < 0, positions + lists.sizes, positions)
    exists = (positions >= 0) & (positions < lists.sizes)
    if nulls is not None:
        exists &= ~nulls
    places = lists.starts + positions
    if exists.all():
        return lists.items.take(places)
    return scattered(lists.items.take(places[exists]), exists)


async def _subscript(run: ExecutionContext, subject: Vector, index: Vector) -> Vector | None:
    if (integers := _integers([index])) is None:
        return None
    lists = await _operand_lists(run, subject)
    return None if lists is None else _item_at(lists, integers[0][0], integers[1])


def _end(position: int, lists: Vector) -> Vector | None:
    return _item_at(lists, np.full(len(lists), position)) if type(lists) is Lists else None


async def _slice(run: ExecutionContext, subject: Vector, *bounds: Vector) -> Vector | None:
    """Slice by a lower bound, and an upper one unless it is open."""
    integers = _integers(bounds)
    if integers is None or (lists := await _operand_lists(run, subject)) is None:
        return None
    sizes, nulls = lists.sizes, either(lists.mask, integers[1])
    ends = [np.where(it < 0, it + sizes, it).clip(0, sizes) for it in integers[0]]
    low, high = [*ends, sizes][:2]
    sliced = Lists(lists.items, lists.starts + low, _sized(np.maximum(high - low, 0), nulls), nulls)
    return await admitted(run, sliced.compacted())


async def _prefix(run: ExecutionContext, subject: Vector, high: Vector) -> Vector | None:
    return await _slice(run, subject, Scalar(0, len(subject)), high)


async def _tail(run: ExecutionContext, subject: Vector) -> Vector | None:
    return await _slice(run, subject, Scalar(1, len(subject)))


async def _reverse(run: ExecutionContext, lists: Vector) -> Vector | None:
    if type(lists) is not Lists or not await reserve(run, len(lists), count_of(lists)):
        return None
    owners, places = spread(lists.starts, lists.sizes)
    mirrored = (2 * lists.starts + lists.sizes - 1).take(owners) - places
    return Lists.of(lists.items.take(mirrored), lists.sizes, lists.mask)


def _size(lists: Vector) -> Vector | None:
    return Numbers(lists.sizes, lists.mask) if type(lists) is Lists else None


def _is_empty(lists: Vector) -> Vector | None:
    return Numbers(lists.sizes == 0, lists.mask) if type(lists) is Lists else None


# Membership.


async def _is_in(run: ExecutionContext, values: Vector, lists: Vector) -> Vector | None:
    """Compare each row's value with its items, or hash the items if many rows share a list."""
    if type(lists) is not Lists or type(lists.items) is Scalar or is_null(values):
        return None
    if lists.sizes.sum() <= _SCANNED_PER_HASHED * (len(lists.items) + len(lists)):
        outcome = await _scanned(run, values, lists)
    else:
        outcome = await _hashed(run, values, lists)
    if outcome is None:
        return None
    found, unknown = outcome
    if (nulls := values.nulls()) is not None:
        found, unknown = found & ~nulls, unknown | (nulls & (lists.sizes > 0))
    nulls = either(unknown & ~found, lists.mask)
    return Numbers(found, nulls if nulls is not None and nulls.any() else None)


async def _scanned(
    run: ExecutionContext, values: Vector, lists: Lists
) -> tuple[Array, Array] | None:
    """Return masks of the rows with an equal item, and of those with an unknown comparison."""
    found, unknown = np.zeros((2, len(lists)), np.bool_)
    for owners, items in lists.chunks(VECTOR_ROWS):
        if (equal := predicates.equal(values.take(owners), items)) is None:
            return None
        is_true, nulls = truths(equal)
        found[owners[is_true]] = True
        if nulls is not None:
            unknown[owners[nulls]] = True
        await run.spend(30 + len(owners) // ITEMS_PER_WORK)
    return found, unknown


async def _hashed(
    run: ExecutionContext, values: Vector, lists: Lists
) -> tuple[Array, Array] | None:
    """Like :func:`_scanned`, by a hash join on the list and the value. Null values are ignored."""
    list_ids, firsts = DenseIds().assign(lists.range_keys())
    distinct = lists.take(firsts)
    count = int(distinct.sizes.sum())
    if count > min(_HASHED_PER_ROW * len(lists), 2 * VECTOR_ROWS):
        return None
    owners, items = distinct.flattened()
    both = items.joined([items, values]) if isinstance(items, Numbers | Coded) else None
    if isinstance(both, Coded):
        keys = both.codes
    elif type(both) is Numbers and both.data.dtype.kind != "f":
        keys = both.data.astype(np.int64, copy=False)
    else:
        return None
    value_ids, _ = DenseIds().assign(keys)
    pairs = pair_keys(np.concatenate([owners, list_ids]), value_ids)
    has_null, members = np.zeros(len(distinct), np.bool_), pairs[:count]
    if (nulls := items.nulls()) is not None:
        has_null[owners[nulls]], members = True, members[~nulls]
    ids, _ = DenseIds().assign(np.concatenate([members, pairs[count:]]))
    await run.spend(50 + len(keys) // 10)
    return ids[len(members) :] <= ids[: len(members)].max(initial=-1), has_null.take(list_ids)


TABLE: Final[Table] = {
    "[,]": _literal,
    "[]": _subscript,
    "[a..]": _slice,
    "[a..b]": _slice,
    "[..b]": _prefix,
    "+": partial(_concatenate, True),
    "||": partial(_concatenate, False),
    "IN": _is_in,
    "range": _range,
    "size": _size,
    "isempty": _is_empty,
    "head": partial(_end, 0),
    "last": partial(_end, -1),
    "tail": _tail,
    "reverse": _reverse,
}
