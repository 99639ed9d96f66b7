"""Array kernels: Cypher's operators and common functions on typed vectors.

A kernel returns None if it cannot give exactly Cypher's result, for these types or these values.
The caller then evaluates the expression value by value, which also raises its errors. So an integer
overflow, a division by zero, or a comparison that a float would round is never decided here.

Each module has a ``TABLE`` of kernels by name. Several may use one name, each for its own types.

=======================  ===========================================================
name                     operands
=======================  ===========================================================
a function, lower case   its arguments
an operator, as written  its operands; the signs are ``unary -`` and ``unary +``
``.`` and ``[]``         the subject, and the key or index
``[a..b]``               the list and the bounds; also ``[a..]`` and ``[..b]``
``[,]``                  the items of a list literal
=======================  ===========================================================

At least one operand is not a constant. A kernel that takes long or allocates more than a few arrays
of its operands' length is a coroutine function, and accounts for both in the execution context.
"""

from collections.abc import Sequence
from functools import cache
from inspect import iscoroutinefunction
from typing import Any, Final, TypeAlias

from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels import (
    apoc_dates,
    date_patterns,
    elements,
    lists,
    mathematics,
    numbers,
    patterns,
    points,
    predicates,
    similarities,
    strings,
    temporal_constructors,
    temporals,
    texts,
)
from cluster_core.cypher.runtime.vectors import Vector

__all__ = ["Kernels", "applied", "named"]

Kernels: TypeAlias = Sequence[tuple[Any, bool]]
"""The kernels of one name, each with True if it is a coroutine function."""

_TABLES: Final = (
    numbers.TABLE,
    mathematics.TABLE,
    similarities.TABLE,
    predicates.TABLE,
    strings.TABLE,
    lists.TABLE,
    elements.TABLE,
    temporals.TABLE,
    temporal_constructors.TABLE,
    date_patterns.TABLE,
    apoc_dates.TABLE,
    points.TABLE,
    texts.TABLE,
    patterns.TABLE,
)


@cache
def named(name: str) -> Kernels:
    return [(it[name], iscoroutinefunction(it[name])) for it in _TABLES if name in it]


async def applied(
    run: ExecutionContext, kernels: Kernels, operands: Sequence[Vector]
) -> Vector | None:
    """Return the result of the first kernel that does not decline."""
    for kernel, is_coroutine in kernels:
        result: Vector | None = await kernel(run, *operands) if is_coroutine else kernel(*operands)
        if result is not None:
            return result
    return None
