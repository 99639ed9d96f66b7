"""The functions of Neo4j's Graph Data Science library that only compute."""

import math
from collections import Counter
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

_Vector = list[float]


def _cosine(one: _Vector, other: _Vector) -> float:
    lengths = math.hypot(*one) * math.hypot(*other)
    return plain_sum(map(mul, one, other)) / lengths if lengths else 0.0


def _pearson(one: _Vector, other: _Vector) -> float:
    means = plain_sum(one) / len(one), plain_sum(other) / len(other)
    return _cosine([item - means[0] for item in one], [item - means[1] for item in other])


def _of_vectors(measure: Callable[[_Vector, _Vector], float], *lists: list[Datum]) -> float:
    """As in GDS, a null item is 0."""
    one, other = (
        [float(item or 0) for item in items_of(items, int, float, NoneType)] for items in lists
    )
    if not one or len(one) != len(other):
        raise argument_error("the vectors must have the same length, and cannot be empty")
    return measure(one, other)


def _of_sets(whole: Callable[[int, int, int], int], *lists: list[Datum]) -> float:
    one, other = (
        Counter(items_of([item for item in items if item is not None], int, float))
        for items in lists
    )
    common = (one & other).total()
    return common / max(whole(one.total(), other.total(), common), 1)


def _jaccard(*lists: list[Datum]) -> float:
    """Two empty sets are equal."""
    if all(item is None for items in lists for item in items):
        return 1.0
    return _of_sets(lambda first, second, common: first + second - common, *lists)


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
    _similarity(
        "overlap", "overlap coefficient", partial(_of_sets, lambda one, other, _: min(one, other))
    ),
)
