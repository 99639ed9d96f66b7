"""Array kernels: Cypher's operators and common functions on typed vectors.

A kernel returns None if it cannot give exactly Cypher's result, for these types or these values.
The caller then evaluates the expression value by value, which also raises its errors. So an integer
overflow, a division by zero, or a comparison that a float would round is never decided here.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from functools import partial
from itertools import repeat
from typing import Any, Final, NamedTuple, TypeAlias

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.cypher import functions
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.grouping import DenseIds
from cluster_core.cypher.runtime.vectors import (
    Coded,
    Nodes,
    Numbers,
    Objects,
    RelationshipLists,
    Relationships,
    Repeated,
    Scalar,
    Strings,
    Vector,
    narrowed,
)
from cluster_core.cypher.values import Node
from cluster_core.graph.model.temporal import Date, DateTime, LocalDateTime
from cluster_core.graph.model.values import INT_MAX

__all__ = ["BINARY", "EXACT_MAX", "FUNCTIONS", "UNARY", "Kernel", "magnitude"]

Kernel: TypeAlias = Callable[..., Vector | None]

EXACT_MAX: Final = 1 << 53
"""Integers up to this magnitude convert to floats exactly."""

_KINDS: Final = {int: "i", float: "f", bool: "b"}
_INSTANTS: Final = (Date, DateTime, LocalDateTime)


class _Operand(NamedTuple):
    """An array or one Python number; its numpy kind: ``i``, ``f`` or ``b``; and its null mask."""

    data: Any
    kind: str
    nulls: Array | None = None


def _operand(vector: Vector) -> _Operand | None:
    if type(vector) is Scalar:
        kind = _KINDS.get(type(vector.value))
        return None if kind is None else _Operand(vector.value, kind)
    if type(typed := narrowed(vector)) is Numbers:
        return _Operand(typed.data, typed.data.dtype.kind, typed.mask)
    return None


def magnitude(data: Array | int) -> int:
    """Return the largest absolute value of integers."""
    if isinstance(data, int):
        return abs(data)
    return max(-int(data.min(initial=0)), int(data.max(initial=0)))


def _either(one: Array | None, other: Array | None) -> Array | None:
    return one if other is None else other if one is None else one | other


# Comparisons.


def _compare(holds: Callable[[Any, Any], Any], left: Vector, right: Vector) -> Vector | None:
    if isinstance(left, Coded) or isinstance(right, Coded):
        return _compare_coded(holds, left, right)
    one, other = _operand(left), _operand(right)
    if one is None or other is None:
        return _compare_instants(holds, left, right)
    if one.kind != other.kind:
        if "b" in (one.kind, other.kind):
            return None
        if magnitude((one if one.kind == "i" else other).data) > EXACT_MAX:
            return None
    return Numbers(holds(one.data, other.data), _either(one.nulls, other.nulls))


def _compare_instants(
    holds: Callable[[Any, Any], Any], left: Vector, right: Vector
) -> Vector | None:
    """Order dates or times against one constant of the same type, on either side."""
    values, constant = (left, right) if type(right) is Scalar else (right, left)
    if type(constant) is not Scalar or holds in (operator.eq, operator.ne):
        return None
    if (kind := type(constant.value)) not in _INSTANTS or set(
        map(type, items := values.values())
    ) != {kind}:
        return None
    sides = map(kind.order, items), repeat(constant.value.order())
    return Numbers(
        np.frombuffer(bytes(map(holds, *sides[:: 1 if values is left else -1])), np.bool_)
    )


def _compare_coded(holds: Callable[[Any, Any], Any], left: Vector, right: Vector) -> Vector | None:
    if holds in (operator.eq, operator.ne):
        coded, other = (left, right) if isinstance(left, Coded) else (right, left)
        assert isinstance(coded, Coded)
        if (codes := _codes_in(coded, other)) is not None:
            return Numbers(holds(coded.codes, codes), _either(left.nulls(), right.nulls()))
    return _test_strings(holds, left, right)


def _codes_in(coded: Coded, other: Vector) -> Array | int | None:
    """Return ``other`` in the codes of ``coded``, with -1 for a string that has none."""
    if isinstance(other, Coded):
        return other.codes if other.domain is coded.domain else None
    if type(other) is Scalar and type(coded) is Strings and type(other.value) is str:
        return coded.lookup.get(other.value, -1)
    if type(other) is Scalar and type(coded) is Nodes and type(other.value) is Node:
        return coded.view.generation.numbers_of([other.value.id])
    return None


def _test_strings(holds: Callable[[str, str], bool], left: Vector, right: Vector) -> Vector | None:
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


def _is_in(left: Vector, right: Vector) -> Vector | None:
    if type(right) is not Scalar or type(items := right.value) is not list or not items:
        return None
    if len(items) > 4 * len(left):
        return None  # a closure keeps the list as a set from batch to batch
    kinds = set(map(type, items))
    if type(left) is Strings and kinds == {str}:
        return Numbers(np.isin(left.codes, [left.lookup.get(it, -1) for it in items]), left.nulls())
    if type(left) is Nodes and kinds == {Node}:
        numbers = left.view.generation.numbers_of(it.id for it in items)
        return Numbers(np.isin(left.codes, numbers), left.nulls())
    one = _operand(left)
    if one is None or len(kinds) != 1 or _KINDS.get(kinds.pop()) != one.kind:
        return None
    return Numbers(np.isin(one.data, np.array(items)), one.nulls)


# Arithmetic.


def _calculate(
    integral: Callable[[Any, Any], Array | None],
    real: Callable[[Any, Any], Array],
    left: Vector,
    right: Vector,
) -> Vector | None:
    one, other = _operand(left), _operand(right)
    if one is None or other is None or "b" in (one.kind, other.kind):
        return None
    with np.errstate(all="ignore"):
        data = (integral if one.kind == other.kind == "i" else real)(one.data, other.data)
    return None if data is None else Numbers(data, _either(one.nulls, other.nulls))


def _bounded(
    bound: Callable[[int, int], int], apply: Callable[[Any, Any], Array], one: Any, other: Any
) -> Array | None:
    return apply(one, other) if bound(magnitude(one), magnitude(other)) <= INT_MAX else None


def _remainder(one: Any, other: Any) -> Array | None:
    is_safe = np.all(other) and magnitude(one) <= INT_MAX
    return np.fmod(one, other) if is_safe else None


def _quotient(one: Any, other: Any) -> Array | None:
    """Divide integers, truncating toward zero."""
    rest = _remainder(one, other)
    return None if rest is None else (one - rest) // other


def _numeric(
    integral: Callable[[Array], Array] | None, real: Callable[[Array], Array], vector: Vector
) -> Vector | None:
    """Apply a function of one number. Without ``integral``, integers are converted to floats."""
    if (one := _operand(vector)) is None or one.kind == "b":
        return None
    if one.kind == "i" and integral is not None:
        return Numbers(integral(one.data), one.nulls) if magnitude(one.data) <= INT_MAX else None
    if one.kind == "i" and magnitude(one.data) > EXACT_MAX:
        return None
    with np.errstate(all="ignore"):
        return Numbers(real(one.data.astype(np.float64)), one.nulls)


# Logic and functions.


def _not(vector: Vector) -> Vector | None:
    one = _operand(vector)
    return Numbers(~one.data, one.nulls) if one is not None and one.kind == "b" else None


def _is_null(wanted: bool, vector: Vector) -> Vector:
    nulls = vector.nulls()
    return Scalar(not wanted, len(vector)) if nulls is None else Numbers(nulls == wanted)


def _size(vector: Vector) -> Vector | None:
    if type(vector) is RelationshipLists:
        return Numbers(np.count_nonzero(vector.numbers, axis=1), vector.mask)
    if type(vector) is not Strings:
        return None
    sizes = _per_string(vector, lambda texts: np.fromiter(map(len, texts), np.int64))
    return Numbers(sizes, vector.nulls())


def _labels(vector: Vector) -> Vector | None:
    if type(vector) is not Nodes:
        return None
    kinds = vector.table.kind.take(vector.rows()).astype(np.int64)
    ids, distinct = DenseIds().assign(kinds)
    names = vector.table.kinds.names
    return Repeated(
        Objects([list(names[it]) if it else None for it in kinds[distinct].tolist()]), ids
    )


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


def _round(vector: Vector, *others: Vector) -> Vector | None:
    """Round to a whole number, with ties upwards."""
    return (
        None
        if others
        else _numeric(None, lambda it: (low := np.floor(it)) + (it - low >= 0.5), vector)
    )


def _to_integer(vector: Vector) -> Vector | None:
    if (one := _operand(vector)) is None or one.kind == "b":
        return None
    if one.kind == "f" and not (np.abs(one.data) < 2.0**63).all():
        return None
    return Numbers(one.data.astype(np.int64), one.nulls)


def _type(vector: Vector) -> Vector | None:
    if type(vector) is not Relationships:
        return None
    kinds = vector.table.kinds
    return Strings(vector.table.kind.take(vector.codes).astype(np.int64), *kinds.dictionary())


def _end(sources: bool, vector: Vector) -> Vector | None:
    return vector.ends(sources=sources) if type(vector) is Relationships else None


BINARY: Final[dict[str, Kernel]] = {
    "=": partial(_compare, operator.eq),
    "<>": partial(_compare, operator.ne),
    "<": partial(_compare, operator.lt),
    "<=": partial(_compare, operator.le),
    ">": partial(_compare, operator.gt),
    ">=": partial(_compare, operator.ge),
    "IN": _is_in,
    "STARTS WITH": partial(_test_strings, str.startswith),
    "ENDS WITH": partial(_test_strings, str.endswith),
    "CONTAINS": partial(_test_strings, operator.contains),
    "+": partial(_calculate, partial(_bounded, operator.add, np.add), np.add),
    "-": partial(_calculate, partial(_bounded, operator.add, np.subtract), np.subtract),
    "*": partial(_calculate, partial(_bounded, operator.mul, np.multiply), np.multiply),
    "/": partial(_calculate, _quotient, np.true_divide),
    "%": partial(_calculate, _remainder, np.fmod),
}

UNARY: Final[dict[str, Kernel]] = {
    "-": partial(_numeric, np.negative, np.negative),
    "NOT": _not,
    "IS NULL": partial(_is_null, True),
    "IS NOT NULL": partial(_is_null, False),
}

FUNCTIONS: Final[dict[str, Kernel]] = {
    "abs": partial(_numeric, np.abs, np.abs),
    "sqrt": partial(_numeric, None, np.sqrt),
    "floor": partial(_numeric, None, lambda data: np.floor(data) + 0.0),
    "ceil": partial(_numeric, None, lambda data: np.ceil(data) + 0.0),
    "tofloat": partial(_numeric, None, np.positive),
    "tointeger": _to_integer,
    "round": _round,
    "size": _size,
    "labels": _labels,
    "type": _type,
    "startnode": partial(_end, True),
    "endnode": partial(_end, False),
    **{
        name: partial(_text, name)
        for name in ("tolower", "toupper", "trim", "ltrim", "rtrim", "substring", "left", "right")
    },
}
"""By lower-case name."""
