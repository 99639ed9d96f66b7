"""JSON encoding and decoding of property values.

A value is None, a bool, a 64-bit int, a float, a str, bytes, a :class:`Link`, a
:class:`Temporal`, a :class:`Point`, a :class:`Uuid`, a list of these, or a :class:`Vector`. Types
that JSON lacks are encoded as objects with the key ``/``.
"""

import datetime
import decimal
import json
import uuid
from base64 import b64encode
from collections.abc import Mapping, Sequence, Set
from itertools import chain
from math import isfinite
from typing import Any, Final, TypeAlias

import msgspec

from kotoba_client.array_values import is_float_array, to_python
from kotoba_client.decoding import Link, value_from_json
from kotoba_client.spatial import Point
from kotoba_client.temporal import Native, Temporal
from kotoba_client.uuids import Uuid
from kotoba_client.vectors import Vector

__all__ = [
    "Link",
    "Scalar",
    "Value",
    "properties_from_json",
    "to_json",
    "unsupported",
    "value_from_json",
]


Scalar: TypeAlias = (
    bool | int | float | str | bytes | Link | Temporal | Native | Point | Uuid | None
)
Value: TypeAlias = Scalar | Sequence[Scalar] | Vector

_LEFT_ALONE: Final = (
    *(Temporal, Point, Uuid, Vector, bytes, bytearray, memoryview, decimal.Decimal, uuid.UUID),
    *(datetime.datetime, datetime.date, datetime.time, datetime.timedelta),
)
"""Types that msgspec would encode as strings, which would lose their type."""

_ARRAY: Final = uuid.uuid4().hex
"""Placeholder for an array of floats, which msgspec encodes several times faster than ``json``."""


def to_json(document: Any) -> bytes:
    """Encode ``document`` for the API. Accepts this package's types, mappings, lists and values.

    Raises TypeError for an unsupported type.
    """
    arrays: list[bytes] = []

    def set_arrays_aside(value: Any) -> object:
        if not is_float_array(value):
            return _plain(value)
        arrays.append(msgspec.json.encode(value.tolist()))
        return _ARRAY

    plain = msgspec.to_builtins(document, builtin_types=_LEFT_ALONE, enc_hook=set_arrays_aside)
    try:
        text = _dumps(plain)
    except ValueError:  # rare, so the document is searched only now
        text = _dumps(spell_non_finite(plain))
    if not arrays:
        return text.encode()
    parts = text.encode().split(f'"{_ARRAY}"'.encode())
    return b"".join(chain.from_iterable(zip(parts, [*arrays, b""], strict=True)))


def _dumps(plain: object) -> str:
    return json.dumps(
        plain, default=_spelled, allow_nan=False, ensure_ascii=False, separators=(",", ":")
    )


def spell_non_finite(plain: object) -> object:
    """Replace NaN and infinities, at any depth, by their objects."""
    if isinstance(plain, dict):
        return {key: spell_non_finite(item) for key, item in plain.items()}
    if isinstance(plain, list | tuple):
        return list(map(spell_non_finite, plain))
    if isinstance(plain, float) and not isfinite(plain):
        return {"/": {"float": json.dumps(plain)}}
    return plain


def properties_from_json(properties: dict[str, Any]) -> dict[str, Any]:
    """Decode the values of ``properties`` in place and return it."""
    for name, value in properties.items():
        if isinstance(value, dict | list):
            properties[name] = value_from_json(value)
    return properties


def _plain(value: object) -> object:
    """Encoding hook for the types that msgspec does not support."""
    if (converted := to_python(value)) is not value:
        return converted
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, str):  # a subclass, which is a Sequence too
        return str.__str__(value)
    if isinstance(value, Sequence | Set):
        return list(value)
    raise unsupported(value)


def _spelled(value: object) -> object:
    """Encoding hook for the types that ``json`` does not support."""
    if isinstance(value, bytes | bytearray | memoryview):
        return {"/": {"bytes": b64encode(bytes(value)).rstrip(b"=").decode()}}
    if isinstance(value, Temporal | Native):
        temporal = value if isinstance(value, Temporal) else Temporal.of(value)
        return {"/": {temporal.kind: temporal.text}}
    if isinstance(value, Point):
        return {"/": {"point": value.to_dict()}}
    if isinstance(value, Vector):
        return {"/": {"vector": {"type": value.coordinate_type, "values": value.to_list()}}}
    if isinstance(value, Uuid):
        return {"/": {"uuid": str(value)}}
    if (converted := to_python(value)) is not value:
        return spell_non_finite(converted)
    raise unsupported(value)


def unsupported(value: object) -> TypeError:
    """Return the error for a value that can be neither a property nor a parameter."""
    if isinstance(value, decimal.Decimal):
        return TypeError(f"{value!r:.80} would lose digits; convert it with float() or str()")
    return TypeError(f"{type(value).__name__} is not a supported value type: {value!r:.80}")
