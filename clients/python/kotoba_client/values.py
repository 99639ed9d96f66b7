"""Values of properties, between Python and the JSON of the API.

A value is None, a bool, an int of 64 bits, a finite float, a str, bytes, a :class:`Link`, a
:class:`Temporal`, or a list of these. What JSON does not have is an object with the key ``/``.
"""

from __future__ import annotations

import datetime
import decimal
import json
import uuid
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence, Set
from typing import Any, Final, TypeAlias

import msgspec

from kotoba_client.temporal import KINDS, Native, Temporal

__all__ = ["Link", "Scalar", "Value", "properties_from_json", "to_json", "value_from_json"]


class Link(msgspec.Struct, frozen=True):
    """A link to any CID, also one of another system."""

    cid: str = msgspec.field(name="/")


Scalar: TypeAlias = bool | int | float | str | bytes | Link | Temporal | Native | None
Value: TypeAlias = Scalar | Sequence[Scalar]

_LEFT_ALONE: Final = (
    *(Temporal, bytes, bytearray, decimal.Decimal, uuid.UUID),
    *(datetime.datetime, datetime.date, datetime.time, datetime.timedelta),
)
"""What msgspec would make strings of, which would come back as strings."""


def to_json(document: Any) -> bytes:
    """``document`` as the API wants it: anything of this package, mappings, lists, values.

    Raises ValueError for a float that is not finite, TypeError for what no property can hold.
    """
    plain = msgspec.to_builtins(document, builtin_types=_LEFT_ALONE, enc_hook=_plain)
    text = json.dumps(
        plain, default=_spelled, allow_nan=False, ensure_ascii=False, separators=(",", ":")
    )
    return text.encode()


def properties_from_json(properties: dict[str, Any]) -> dict[str, Any]:
    """The same mapping, its values made those of Python."""
    for name, value in properties.items():
        if isinstance(value, dict | list):
            properties[name] = value_from_json(value)
    return properties


def value_from_json(value: Any) -> Any:
    if isinstance(value, list):
        return [value_from_json(item) for item in value]
    match value:
        case {"/": str(cid)}:
            return Link(cid)
        case {"/": {"bytes": str(text)}}:
            return b64decode(text + "=" * (-len(text) % 4))
        case {"/": dict(inner)} if len(inner) == 1 and next(iter(inner)) in KINDS:
            return Temporal(*next(iter(inner.items())))
    return value


def _plain(value: object) -> object:
    """What msgspec does not know by itself."""
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, Sequence | Set):
        return list(value)
    raise _impossible(value)


def _spelled(value: object) -> object:
    """What json does not know by itself."""
    if isinstance(value, bytes | bytearray):
        return {"/": {"bytes": b64encode(value).rstrip(b"=").decode()}}
    if isinstance(value, Temporal | Native):
        temporal = value if isinstance(value, Temporal) else Temporal.of(value)
        return {"/": {temporal.kind: temporal.text}}
    raise _impossible(value)


def _impossible(value: object) -> TypeError:
    return TypeError(f"a property cannot be a {type(value).__name__}: {value!r:.80}")
