"""The functions of Neo4j's Graph Data Science library that only compute."""

import math
from collections.abc import Callable
from functools import partial
from operator import mul
from types import NoneType
from typing import Final

from cluster_core.common.floats import plain_sum
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc.declaration import items_of
from cluster_core.cypher.functions.signatures import Function
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE", "VERSION"]

VERSION: Final = "2.13.0"
"""The release of GDS whose names, options and columns the ``gds.*`` procedures follow."""

_NUMBERS: Final = frozenset((int, float))

_Vector = list[float]


def _cosine(one: _Vector, other: _Vector) -> float:
    lengths = math.hypot(*one) * math.hypot(*other)
    return plain_sum(map(mul, one, other)) / lengths if lengths else 0.0


def _pearson(one: _Vector, other: _Vector) -> float:
    means = plain_sum(one) / len(one), plain_sum(other) / len(other)
    return _cosine([item - means[0] for item in one], [item - means[1] for item in other])


def _vector_of(items: list[Datum]) -> _Vector:
    """As in GDS, a null item is 0."""
    if not _NUMBERS.issuperset(map(type, items)):
        items = [item or 0 for item in items_of(items, int, float, NoneType)]
    return list(map(float, items))


def _of_vectors(measure: Callable[[_Vector, _Vector], float], *lists: list[Datum]) -> float:
    one, other = map(_vector_of, lists)
    if not one or len(one) != len(other):
        raise argument_error("the vectors must have the same length, and cannot be empty")
    return measure(one, other)


def _members_of(items: list[Datum]) -> list[Datum]:
    if _NUMBERS.issuperset(map(type, items)):
        return items
    return items_of([item for item in items if item is not None], int, float)


def _common(one: list[Datum], other: list[Datum]) -> int:
    """Return the size of the intersection of two multisets."""
    unmatched, common = dict.fromkeys(one, 0), 0
    for item in one:
        unmatched[item] += 1
    for item in other:
        if unmatched.get(item):
            unmatched[item] -= 1
            common += 1
    return common


def _jaccard(*lists: list[Datum]) -> float:
    """Two empty sets are equal."""
    one, other = map(_members_of, lists)
    common = _common(one, other)
    return common / (len(one) + len(other) - common) if one or other else 1.0


def _overlap(*lists: list[Datum]) -> float:
    one, other = map(_members_of, lists)
    return _common(one, other) / min(len(one), len(other)) if one and other else 0.0


def _similarity(name: str, description: str, body: Callable[..., float]) -> Function:
    return Function(
        f"gds.similarity.{name}",
        (Kind.LIST, Kind.LIST),
        Kind.FLOAT,
        by_item=True,
        description=f"Returns the {description} of two lists of numbers.",
        argument_names=("vector1", "vector2"),
        body=body,
    )


def _is_finite(value: float | None) -> bool:
    return value is not None and math.isfinite(value)


TABLE: Final = (
    Function(
        "gds.version",
        (),
        Kind.STRING,
        description="Returns the release of GDS whose interface this follows.",
        body=lambda: VERSION,
    ),
    Function("gds.util.NaN", (), Kind.FLOAT, description="Returns NaN.", body=lambda: math.nan),
    Function(
        "gds.util.infinity", (), Kind.FLOAT, description="Returns infinity.", body=lambda: math.inf
    ),
    *(
        Function(
            f"gds.util.{name}",
            (Kind.NUMBER,),
            Kind.BOOLEAN,
            description=text,
            body=body,
            takes_null=True,
        )
        for name, text, body in (
            ("isFinite", "Tests for a finite number.", _is_finite),
            ("isInfinite", "Tests for infinity, NaN or null.", lambda value: not _is_finite(value)),
        )
    ),
    _similarity("cosine", "cosine similarity", partial(_of_vectors, _cosine)),
    _similarity("pearson", "Pearson correlation", partial(_of_vectors, _pearson)),
    _similarity("euclideanDistance", "Euclidean distance", partial(_of_vectors, math.dist)),
    _similarity(
        "euclidean",
        "Euclidean similarity",
        partial(_of_vectors, lambda *ends: 1 / (1 + math.dist(*ends))),
    ),
    _similarity("jaccard", "Jaccard similarity", _jaccard),
    _similarity("overlap", "overlap coefficient", _overlap),
)
