"""Limits of nested vectors, which keep them as safe to convert as Python values are to build.

Rows and lists share child vectors, so a nested vector can stand for far more values than it holds.
It is therefore counted as if nothing were shared. One that is beyond a limit is not an error: the
values are then built as Python objects, which are weighed exactly, and yield in between.

So are deeply nested values, ``.*`` in a map projection, and loops over a few short lists in a batch
of objects. ``CASE``, ``coalesce`` and lists that mix types make objects too, in shorter batches.
"""

from collections.abc import Hashable, Sequence
from typing import Final

from cluster_core.columns.primitives.arrays import VECTOR_ROWS
from cluster_core.cypher.runtime.context import BATCH, BatchTooLong, ExecutionContext
from cluster_core.cypher.runtime.vectors import (
    Entities,
    Lists,
    Maps,
    Paths,
    Scalar,
    Temporals,
    Texts,
    Vector,
    count_of,
)
from cluster_core.cypher.semantics.sizes import ITEM_BYTES

__all__ = [
    "ITEMS_PER_WORK",
    "admitted",
    "is_bounded",
    "require_joinable",
    "reserve",
    "values_max",
]

ITEMS_PER_WORK: Final = 50
_VALUES_PER_BATCH_ROW: Final = 10
_PASSING_SHARE: Final = 4
"""All long batches in flight may take one in so many bytes of the memory that is left."""
_VECTORS_MAX: Final = 256
"""The vectors that one value may consist of. Maps of maps would multiply them."""
_SLOW_TO_CONVERT: Final = (Entities, Lists, Maps, Paths, Temporals, Texts)
_CONVERTED_MAX: Final = 2 * VECTOR_ROWS
"""Making objects for so many of their values takes up to 50 ms."""


def values_max(run: ExecutionContext) -> int:
    """Return the number of values that one nested vector may stand for."""
    return _VALUES_PER_BATCH_ROW * run.batch_rows


async def reserve(run: ExecutionContext, rows: int, count: int) -> bool:
    """Account for ``count`` values that are about to be made for ``rows`` rows.

    If they are too many, it raises BatchTooLong for a long batch, and returns False for another.
    """
    is_many = count > values_max(run)
    room = (run.limits.cypher_memory_bytes_max - run.kept_bytes) // _PASSING_SHARE
    if rows > BATCH and (is_many or run.passing_bytes + ITEM_BYTES * count > room):
        raise BatchTooLong
    if is_many:
        return False
    run.take(passing=ITEM_BYTES * count)
    await run.spend(count // ITEMS_PER_WORK)
    return True


def require_joinable(rows: int, vectors: Sequence[Vector]) -> None:
    """Raise BatchTooLong if concatenating ``vectors`` for a long batch would make many objects.

    Only vectors of one form stay typed. Others are converted in one step, and are not counted.
    """
    if rows <= BATCH:
        return
    known = [it for it in vectors if type(it) is not Scalar or it.value not in (None, [])]
    if len(set(map(_form_of, known))) > 1:
        slow = (it for it in known if isinstance(it, _SLOW_TO_CONVERT))
        if sum(map(count_of, slow)) > _CONVERTED_MAX:
            raise BatchTooLong


def _form_of(vector: Vector) -> Hashable:
    if type(vector) is Temporals:
        return vector.kind, vector.zone
    keys = vector.entries if type(vector) is Maps else ()
    return type(vector), *keys, *map(_form_of, vector.children())


def is_bounded(run: ExecutionContext, vector: Vector, times: int = 1) -> bool:
    """Return True if it is certain that a list may have ``times`` items of ``vector``."""
    parts = [vector]
    for part in parts:  # visits the appended children too
        parts += part.children()
        if len(parts) > _VECTORS_MAX:
            return False
    return ITEM_BYTES + times * vector.weight_max() <= run.limits.cypher_value_bytes_max


async def admitted(run: ExecutionContext, vector: Vector) -> Vector | None:
    """Return a new vector that shares its children with others, if it is within the limits."""
    fits = is_bounded(run, vector) and await reserve(run, len(vector), count_of(vector))
    return vector if fits else None
