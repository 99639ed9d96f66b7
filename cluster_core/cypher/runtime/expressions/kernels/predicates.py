"""Kernels of comparisons, logic, and tests for nulls and scalars."""

import operator
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.runtime.expressions.kernels.operands import (
    EXACT_MAX,
    KINDS,
    Table,
    either,
    magnitude,
    operand_of,
)
from cluster_core.cypher.runtime.vectors import (
    Coded,
    Nodes,
    Numbers,
    Objects,
    Repeated,
    Scalar,
    Strings,
    Temporals,
    Texts,
    Vector,
)
from cluster_core.cypher.semantics.stringification import are_scalars
from cluster_core.cypher.values import Node

__all__ = ["TABLE", "equal"]


def _compare(holds: Callable[[Any, Any], Any], left: Vector, right: Vector) -> Vector | None:
    if isinstance(left, Coded) or isinstance(right, Coded):
        return _compare_coded(holds, left, right)
    one, other = operand_of(left), operand_of(right)
    if one is None or other is None:
        return None
    if one.kind != other.kind:
        if "b" in (one.kind, other.kind):
            return None
        if magnitude((one if one.kind == "i" else other).data) > EXACT_MAX:
            return None
    return Numbers(holds(one.data, other.data), either(one.nulls, other.nulls))


def _compare_coded(holds: Callable[[Any, Any], Any], left: Vector, right: Vector) -> Vector | None:
    if holds in (operator.eq, operator.ne):
        coded, other = (left, right) if isinstance(left, Coded) else (right, left)
        assert isinstance(coded, Coded)
        if (codes := _codes_in(coded, other)) is not None:
            return Numbers(holds(coded.codes, codes), either(left.nulls(), right.nulls()))
    return None


def _codes_in(coded: Coded, other: Vector) -> Array | int | None:
    """Return ``other`` in the codes of ``coded``, with -1 for a string that has none."""
    if isinstance(other, Coded):
        return other.codes if other.domain is coded.domain else None
    if type(other) is Scalar and type(coded) is Strings and type(other.value) is str:
        return coded.lookup.get(other.value, -1)
    if type(other) is Scalar and type(coded) is Nodes and type(other.value) is Node:
        return coded.view.generation.numbers_of([other.value.id])
    return None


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
    one = operand_of(left)
    if one is None or len(kinds) != 1 or KINDS.get(kinds.pop()) != one.kind:
        return None
    return Numbers(np.isin(one.data, np.array(items)), one.nulls)


def _not(vector: Vector) -> Vector | None:
    one = operand_of(vector)
    return Numbers(~one.data, one.nulls) if one is not None and one.kind == "b" else None


def _is_null(wanted: bool, vector: Vector) -> Vector:
    nulls = vector.nulls()
    return Scalar(not wanted, len(vector)) if nulls is None else Numbers(nulls == wanted)


def _scalars(vector: Vector) -> Vector | None:
    if type(vector) in (Scalar, Objects, Repeated):
        return vector if are_scalars(vector.objects()) else None
    return vector if type(vector) in (Numbers, Strings, Texts, Temporals) else None


equal: Final = partial(_compare, operator.eq)

TABLE: Final[Table] = {
    "=": equal,
    "<>": partial(_compare, operator.ne),
    "<": partial(_compare, operator.lt),
    "<=": partial(_compare, operator.le),
    ">": partial(_compare, operator.gt),
    ">=": partial(_compare, operator.ge),
    "IN": _is_in,
    "NOT": _not,
    "IS NULL": partial(_is_null, True),
    "IS NOT NULL": partial(_is_null, False),
    "SCALAR": _scalars,
}
