"""The signature of a kernel, and its numeric operands."""

from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple, TypeAlias

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.runtime.vectors import (
    Numbers,
    Scalar,
    Vector,
    narrowed,
)

__all__ = ["EXACT_MAX", "KINDS", "Kernel", "Operand", "Table", "either", "magnitude", "operand_of"]

Kernel: TypeAlias = Callable[..., Vector | Awaitable[Vector | None] | None]
"""Takes the operands. A coroutine function takes the execution context before them."""
Table: TypeAlias = dict[str, Kernel]

EXACT_MAX: Final = 1 << 53
"""Integers up to this magnitude convert to floats exactly."""

KINDS: Final = {int: "i", float: "f", bool: "b"}


class Operand(NamedTuple):
    """An array or one Python number; its numpy kind: ``i``, ``f`` or ``b``; and its null mask."""

    data: Any
    kind: str
    nulls: Array | None = None


def operand_of(vector: Vector) -> Operand | None:
    if type(vector) is Scalar:
        kind = KINDS.get(type(vector.value))
        return None if kind is None else Operand(vector.value, kind)
    if type(typed := narrowed(vector)) is Numbers:
        return Operand(typed.data, typed.data.dtype.kind, typed.mask)
    return None


def magnitude(data: Array | int) -> int:
    """Return the largest absolute value of integers."""
    if isinstance(data, int):
        return abs(data)
    return max(-int(data.min(initial=0)), int(data.max(initial=0)))


def either(one: Array | None, other: Array | None) -> Array | None:
    return one if other is None else other if one is None else one | other
