"""Kernels on dictionary-encoded strings, where calling Python beats converting them for Arrow."""

import operator
from collections.abc import Callable
from functools import partial
from itertools import repeat
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.cypher import functions
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels.operands import (
    Table,
)
from cluster_core.cypher.runtime.vectors import (
    Numbers,
    Scalar,
    Strings,
    Vector,
    arrow,
)

__all__ = ["TABLE"]

_TESTED_AT_A_TIME: Final = 4_096
_STRINGS_PER_WORK: Final = 4


async def _test(
    holds: Callable[[str, str], bool], run: ExecutionContext, left: Vector, right: Vector
) -> Vector | None:
    """Apply a predicate to strings and one constant string, on either side."""
    strings, constant = (left, right) if type(left) is Strings else (right, left)
    if not (type(strings) is Strings and type(constant) is Scalar and type(constant.value) is str):
        return None
    (texts, places), outcomes = _texts_of(strings), bytearray()
    for begin in range(0, len(texts), _TESTED_AT_A_TIME):
        await run.spend(begin and _TESTED_AT_A_TIME // _STRINGS_PER_WORK)
        sides = texts[begin : begin + _TESTED_AT_A_TIME], repeat(constant.value)
        outcomes.extend(map(holds, *sides[:: 1 if strings is left else -1]))
    return Numbers(np.frombuffer(outcomes, np.bool_)[places], strings.nulls())


def _texts_of(strings: Strings) -> tuple[list[Any], Array | slice]:
    """Return each row's string, or each string once if they are fewer, and the rows' places."""
    if len(strings.dictionary) <= len(strings):
        return ["", *strings.dictionary[1:]], strings.codes
    texts = strings.values()
    return texts if strings.nulls() is None else [it or "" for it in texts], slice(None)


def _size(vector: Vector) -> Vector | None:
    if type(vector) is not Strings:
        return None
    texts, places = _texts_of(vector)
    return Numbers(np.fromiter(map(len, texts), np.int64)[places], vector.nulls())


def _text(name: str, vector: Vector, *others: Vector) -> Vector | None:
    """Apply a function whose results are about as long as its input, to a few distinct strings."""
    constants = [repeat(it.value) for it in others if type(it) is Scalar]
    if type(vector) is not Strings or len(constants) < len(others):
        return None
    ids, distinct = DenseIds().assign(vector.codes)
    if len(distinct) >= arrow.ROWS_MIN:
        return None
    try:
        texts = list(
            map(functions.FUNCTIONS[name].call, vector.take(distinct).values(), *constants)
        )
    except CypherError:
        return None
    return Strings.of(texts).take(ids)


TABLE: Final[Table] = {
    "<": partial(_test, operator.lt),
    "<=": partial(_test, operator.le),
    ">": partial(_test, operator.gt),
    ">=": partial(_test, operator.ge),
    "STARTS WITH": partial(_test, str.startswith),
    "ENDS WITH": partial(_test, str.endswith),
    "CONTAINS": partial(_test, operator.contains),
    "size": _size,
    **{
        name: partial(_text, name)
        for name in ("tolower", "toupper", "trim", "ltrim", "rtrim", "substring", "left", "right")
    },
}
