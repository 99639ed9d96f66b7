"""Conversion of Python objects to Cypher values, for plugins and embedding programs.

The client library converts data frames, arrays and ``datetime`` types, so they give the same values
as over HTTP. Import this module lazily: a server does not load the client.
"""

import json
from collections.abc import Callable, Mapping, Sequence, Set, ValuesView
from dataclasses import fields, is_dataclass
from enum import Enum
from typing import Any, Final

from msgspec import Struct, structs

from cluster_core.cypher.values import KINDS, Datum
from cluster_core.graph.model import spatial, temporal
from cluster_core.graph.model import values as stored
from cluster_core.graph.model.cid import parse_any_cid
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.vectors import VectorValue
from kotoba_client.array_values import is_float_array, to_python
from kotoba_client.foreign_types import from_tuples
from kotoba_client.spatial import Point
from kotoba_client.temporal import Native, Temporal
from kotoba_client.uuids import Uuid
from kotoba_client.values import Link, unsupported
from kotoba_client.vectors import Vector

__all__ = ["from_python", "from_record"]

_UNCHANGED: Final = frozenset(KINDS) - {int, list, dict}


def from_python(value: Any, fallback: Callable[[Any], Datum]) -> Datum:
    """Convert ``value`` at any depth. ``fallback`` converts or refuses what has no equivalent."""
    if type(value) in _UNCHANGED:
        return value
    if type(value) is int:
        if not stored.INT_MIN <= value <= stored.INT_MAX:
            raise ValueError("an integer must fit into 64 bits")
        return value
    if isinstance(value, Mapping) and all(isinstance(key, str) for key in value):
        return {str.__str__(key): from_python(item, fallback) for key, item in value.items()}
    if isinstance(value, str):
        return str.__str__(value)
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    if isinstance(value, tuple):
        value = from_tuples(value)
    if isinstance(value, Sequence | Set | ValuesView):
        return [from_python(item, fallback) for item in value]
    if (converted := to_python(value)) is not value:
        return converted if is_float_array(value) else from_python(converted, fallback)
    return _from_object(value, fallback)


def _from_object(value: object, fallback: Callable[[Any], Datum]) -> Datum:
    match Temporal.of(value) if isinstance(value, Native) else value:
        case Temporal(kind=kind, text=text):
            return temporal.from_text(kind, text)
        case Point() as point:
            return spatial.Point.from_map(point.to_dict())
        case Vector() as vector:
            return VectorValue.of(vector.coordinate_type, vector.to_list())
        case Uuid() as uuid:
            return UuidValue(uuid.to_native().bytes)
        case Link(cid=cid):
            return stored.Link(parse_any_cid(cid))
        case int() as number:
            return from_python(int(number), fallback)
        case float() as number:
            return float(number)
        case Enum() as member:
            return from_python(member.value, fallback)
    return fallback(value)


def from_record(value: Any) -> Datum:
    """The fallback for parameters: convert what the client sends as a JSON object to a map."""
    if isinstance(value, Mapping):
        keys = json.loads(json.dumps([{from_python(key, from_record): None} for key in value]))
        entries = {key: item for (key,), item in zip(keys, value.values(), strict=True)}
    elif isinstance(value, Struct):
        entries = {field.encode_name: getattr(value, field.name) for field in structs.fields(value)}
    elif is_dataclass(type(value)):
        entries = {field.name: getattr(value, field.name) for field in fields(value)}
    else:
        raise unsupported(value)
    return from_python(entries, from_record)
