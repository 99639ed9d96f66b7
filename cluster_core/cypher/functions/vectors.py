"""Functions of ``VECTOR`` values: construction, dimension, distance and norm.

Distances and norms have single precision, as in Neo4j. The parser passes a coordinate type or a
metric as a string.
"""

import re
from collections.abc import Callable
from math import isfinite
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.errors import argument_error, arithmetic_error, type_error
from cluster_core.cypher.functions.signatures import Function, Meter
from cluster_core.cypher.values import Datum, Kind, kind_of
from cluster_core.graph.model.vectors import (
    DIMENSION_MAX,
    FLOAT_TYPES,
    CoordinateOverflow,
    VectorValue,
)

__all__ = ["TABLE"]

_CALL_WORK: Final = 15
_is_number: Final = re.compile(r"[+-]?(?:\d++\.?\d*+|\.\d++)(?:[eE][+-]?\d++)?", re.ASCII).fullmatch
_is_integer: Final = re.compile(r"[+-]?\d{1,19}", re.ASCII).fullmatch


def _vector(
    meter: Meter, source: str | list[Datum] | VectorValue, dimension: int, coordinate_type: str
) -> VectorValue:
    if not 0 < dimension <= DIMENSION_MAX:
        message = f"the dimension of a vector must be 1 to {DIMENSION_MAX}, not {dimension}"
        raise argument_error(message, "NumberOutOfRange")
    if isinstance(source, str):
        meter.charge(dimension)
        numbers = _parsed(source)
    else:
        meter.charge(1 + dimension // 16)
        numbers = source if isinstance(source, list) else source.to_list()
    if len(numbers) != dimension:
        raise argument_error(f"vector() needs {dimension} coordinates, not {len(numbers)}")
    kinds = set(map(type, numbers))
    if not kinds <= {int, float}:
        unfit = next(item for item in numbers if type(item) not in (int, float))
        found = "null" if unfit is None else kind_of(unfit)
        raise type_error(f"a coordinate must be a number, not {found!s}", "InvalidArgumentValue")
    if coordinate_type not in FLOAT_TYPES and float in kinds:
        if not all(map(isfinite, numbers)):
            raise argument_error("vector(): a coordinate must not be NaN or infinite")
        numbers = list(map(int, numbers))
    try:
        return VectorValue.of(coordinate_type, numbers)
    except CoordinateOverflow as error:
        raise arithmetic_error(f"vector() has caused an overflow: {error}") from None
    except ValueError as error:
        raise argument_error(f"vector(): {error}") from None


def _parsed(text: str) -> list[float]:
    inner = text.strip()
    items = [item.strip() for item in inner[1:-1].split(",", DIMENSION_MAX)]
    if inner[:1] != "[" or inner[-1:] != "]" or not all(map(_is_number, items)):
        raise argument_error(
            f"vector() needs up to {DIMENSION_MAX} numbers in brackets, such as '[1, 2.5e3]', "
            f"not {text!r:.60}"
        )
    return [int(item) if _is_integer(item) else float(item) for item in items]


def _coordinates(vector: VectorValue) -> Array:
    return np.frombuffer(vector.data, vector.dtype).astype(np.float32, copy=False)


def _squared_length(coordinates: Array) -> Any:
    return np.vecdot(coordinates, coordinates)


def _cosine_distance(one: Array, other: Array) -> Any:
    lengths = np.sqrt(np.float64(_squared_length(one)) * _squared_length(other))
    return 1 - np.float32(np.vecdot(one, other) / lengths)


_NORMS: Final[dict[str, Callable[[Array], Any]]] = {
    "EUCLIDEAN": lambda coordinates: np.sqrt(_squared_length(coordinates)),
    "MANHATTAN": lambda coordinates: np.abs(coordinates).sum(),
}
_DISTANCES: Final[dict[str, Callable[[Array, Array], Any]]] = {
    "EUCLIDEAN": lambda one, other: _NORMS["EUCLIDEAN"](one - other),
    "EUCLIDEAN_SQUARED": lambda one, other: _squared_length(one - other),
    "MANHATTAN": lambda one, other: _NORMS["MANHATTAN"](one - other),
    "COSINE": _cosine_distance,
    "DOT": lambda one, other: 0 - np.vecdot(one, other),
    "HAMMING": lambda one, other: np.count_nonzero(one != other),
}


def _distance(meter: Meter, one: VectorValue, other: VectorValue, metric: str) -> float:
    meter.charge(_CALL_WORK)
    if one.dimension != other.dimension:
        raise argument_error(
            "vector_distance() needs vectors of equal dimension, "
            f"not {one.dimension} and {other.dimension}"
        )
    with np.errstate(all="ignore"):
        return float(_DISTANCES[metric](_coordinates(one), _coordinates(other)))


def _norm(meter: Meter, vector: VectorValue, metric: str) -> float:
    meter.charge(_CALL_WORK)
    with np.errstate(all="ignore"):
        return float(_NORMS[metric](_coordinates(vector)))


TABLE: Final = (
    Function(
        "vector",
        (Kind.STRING | Kind.LIST | Kind.VECTOR, Kind.INTEGER, Kind.STRING),
        Kind.VECTOR,
        body=_vector,
        is_metered=True,
        argument_names=("vectorValue", "dimension", "coordinateType"),
    ),
    Function(
        "vector_dimension_count",
        (Kind.VECTOR,),
        Kind.INTEGER,
        body=len,
        is_constant_time=True,
        argument_names=("vector",),
    ),
    Function(
        "vector_distance",
        (Kind.VECTOR, Kind.VECTOR, Kind.STRING),
        Kind.FLOAT,
        body=_distance,
        is_metered=True,
        argument_names=("vector1", "vector2", "vectorDistanceMetric"),
    ),
    Function(
        "vector_norm",
        (Kind.VECTOR, Kind.STRING),
        Kind.FLOAT,
        body=_norm,
        is_metered=True,
        argument_names=("vector", "vectorDistanceMetric"),
    ),
)
