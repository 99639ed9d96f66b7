"""Kernels on dictionary-encoded strings."""

from __future__ import annotations

import operator
from collections.abc import Callable
from functools import partial
from itertools import repeat
from typing import Any, Final

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.cypher import functions
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.expressions.kernels.operands import (
    Table,
)
from cluster_core.cypher.runtime.grouping import DenseIds
from cluster_core.cypher.runtime.vectors import (
    Numbers,
    Scalar,
    Strings,
    Vector,
)

__all__ = ["TABLE", "compare_strings"]


def compare_strings(
    holds: Callable[[str, str], bool], left: Vector, right: Vector
) -> Vector | None:
    """Apply a predicate to strings and one constant string, on either side."""
    strings, constant = (left, right) if type(left) is Strings else (right, left)
    if not (type(strings) is Strings and type(constant) is Scalar and type(constant.value) is str):
        return None

    def tested(texts: list[str]) -> Array:
        sides = (texts, repeat(constant.value))[:: 1 if strings is left else -1]
        return np.frombuffer(bytes(map(holds, *sides)), np.bool_)

    return Numbers(_per_string(strings, tested), strings.nulls())


def _per_string(strings: Strings, compute: Callable[[list[str]], Array]) -> Array:
    """Compute a value for each row's string, or once for each string if they are fewer."""
    known: list[Any] = strings.dictionary
    if len(known) <= len(strings):
        return compute(["", *known[1:]]).take(strings.codes)
    texts = strings.values()
    return compute(texts if strings.nulls() is None else [it or "" for it in texts])


def _size(vector: Vector) -> Vector | None:
    if type(vector) is not Strings:
        return None
    sizes = _per_string(vector, lambda texts: np.fromiter(map(len, texts), np.int64))
    return Numbers(sizes, vector.nulls())


def _text(name: str, vector: Vector, *others: Vector) -> Vector | None:
    """Apply a function whose results are about as long as its input, to each distinct string."""
    constants = [repeat(it.value) for it in others if type(it) is Scalar]
    if type(vector) is not Strings or len(constants) < len(others):
        return None
    ids, distinct = DenseIds().assign(vector.codes)
    try:
        texts = list(
            map(functions.FUNCTIONS[name].call, vector.take(distinct).values(), *constants)
        )
    except CypherError:
        return None
    return Strings.of(texts).take(ids)


TABLE: Final[Table] = {
    "STARTS WITH": partial(compare_strings, str.startswith),
    "ENDS WITH": partial(compare_strings, str.endswith),
    "CONTAINS": partial(compare_strings, operator.contains),
    "size": _size,
    **{
        name: partial(_text, name)
        for name in ("tolower", "toupper", "trim", "ltrim", "rtrim", "substring", "left", "right")
    },
}
