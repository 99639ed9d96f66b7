"""Conversion of Cypher values to Arrow. Every resulting type can be written to Parquet.

=================================  ==========================================================
Values of a column                 Arrow type
=================================  ==========================================================
boolean, integer, float            ``bool``, ``int64``, ``float64``
integers and floats                ``float64``, if that holds each integer exactly
string, link, UUID; bytes          ``string``; ``binary``
date, local time                   ``date32``, ``time64``
local datetime, datetime           ``timestamp``; the latter in the values' named zone, or UTC
duration without months            ``duration``, with days of 24 hours
list, map                          ``list``, ``struct``; items and fields by these same rules
point                              ``struct<srid, x, y, z>``
vectors of one coordinate type     ``list`` of that type
node                               ``struct<cid, labels, properties>``
edge                               ``struct<cid, label, source_cid, target_cid, properties>``
path                               ``struct<nodes, edges>``
only nulls                         ``null``
anything else, or a mixture        ``string``: ISO 8601 for a temporal value, else JSON
=================================  ==========================================================
"""

import json
from base64 import b64encode
from collections.abc import Mapping, Sequence
from itertools import accumulate, chain
from types import NoneType
from typing import Any, Final

from kotoba_client.column_types import TemporalColumn, column_type, temporal_column
from kotoba_client.extras import require
from kotoba_client.models import Edge, Node
from kotoba_client.paths import Path
from kotoba_client.spatial import Point
from kotoba_client.temporal import Temporal
from kotoba_client.uuids import Uuid
from kotoba_client.values import Link
from kotoba_client.vectors import DTYPES, CoordinateType, Vector

__all__ = ["STRUCT_FIELDS_MAX", "arrow_array", "coordinate_type_of", "text_of"]

STRUCT_FIELDS_MAX: Final = 1_000
"""Maps with more distinct keys become JSON text, because a struct stores each key in each row."""

_SCALARS: Final[Mapping[type, str]] = {
    NoneType: "null",
    bool: "bool",
    int: "int64",
    str: "string",
    bytes: "binary",
}
_FIELDS: Final[Mapping[type, tuple[str, ...]]] = {
    Point: ("srid", "x", "y", "z"),
    Node: ("cid", "labels", "properties"),
    Edge: ("cid", "label", "source_cid", "target_cid", "properties"),
    Path: ("nodes", "edges"),
}


def arrow_array(values: Sequence[Any]) -> Any:
    """Return a ``pyarrow.Array`` of decoded Cypher values."""
    pa = require("pyarrow", "arrow")
    kind = column_type(values)
    if kind in _SCALARS:
        return pa.array(values, pa.type_for_alias(_SCALARS[kind]))
    if kind is float:  # pyarrow refuses integers above 2**53, even exact ones
        return pa.array([float(v) if type(v) is int else v for v in values], pa.float64())
    if kind is Temporal and (column := temporal_column(values)):
        return pa.array(column.counts, _temporal_type(pa, column))
    if kind is list:
        offsets = pa.array([0, *accumulate(len(v or ()) for v in values)], pa.int32())
        items = arrow_array(list(chain.from_iterable(filter(None, values))))
        return pa.ListArray.from_arrays(offsets, items, mask=_nulls(pa, values))
    if kind is Vector and (coordinate_type := coordinate_type_of(values)):
        lists = [value and value.to_list() for value in values]
        return pa.array(lists, pa.list_(pa.type_for_alias(DTYPES[coordinate_type])))
    if kind in _FIELDS:
        fields = {name: [getattr(v, name, None) for v in values] for name in _FIELDS[kind]}
        return _struct(pa, fields, values)
    if kind is dict:
        keys = dict.fromkeys(chain.from_iterable(filter(None, values)))
        if 0 < len(keys) <= STRUCT_FIELDS_MAX:  # Parquet has no struct without fields
            fields = {key: [v.get(key) if v else None for v in values] for key in keys}
            return _struct(pa, fields, values)
    return pa.array(list(map(text_of, values)), pa.string())


def coordinate_type_of(vectors: Sequence[Vector | None]) -> CoordinateType | None:
    """Return the coordinate type that the vectors share, if any."""
    types = {vector.coordinate_type for vector in vectors if vector is not None}
    return types.pop() if len(types) == 1 else None


def _temporal_type(pa: Any, column: TemporalColumn) -> Any:
    match column.kind:
        case "date":
            return pa.date32()
        case "localtime":
            return pa.time64(column.unit)
        case "duration":
            return pa.duration(column.unit)
    return pa.timestamp(column.unit, column.zone)


def _struct(pa: Any, fields: Mapping[str, Sequence[Any]], values: Sequence[Any]) -> Any:
    arrays = list(map(arrow_array, fields.values()))
    return pa.StructArray.from_arrays(arrays, list(fields), mask=_nulls(pa, values))


def _nulls(pa: Any, values: Sequence[Any]) -> Any:
    return pa.array([value is None for value in values], pa.bool_())


def text_of(value: Any) -> str | None:
    """Return the text that stands for a value in a mixed column."""
    if isinstance(value, Temporal | Link | Uuid | bytes):
        value = _jsonable(value)
    if value is None or isinstance(value, str):
        return value
    return json.dumps(value, default=_jsonable, ensure_ascii=False)


def _jsonable(value: Any) -> Any:
    match value:
        case Temporal():
            return value.text
        case Link():
            return value.cid
        case Uuid():
            return str(value)
        case Vector():
            return value.to_list()
        case bytes():
            return b64encode(value).decode()
    return {name: getattr(value, name) for name in _FIELDS[type(value)]}
