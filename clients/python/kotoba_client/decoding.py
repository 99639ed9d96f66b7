"""Decoding of one property value from the API's JSON, and links, which only that JSON defines."""

from base64 import b64decode
from typing import Any

import msgspec

from kotoba_client.spatial import Point
from kotoba_client.temporal import KINDS, Temporal
from kotoba_client.uuids import Uuid
from kotoba_client.vectors import Vector

__all__ = ["Link", "value_from_json"]


class Link(msgspec.Struct, frozen=True):
    """A link to any CID, including one from another system."""

    cid: str = msgspec.field(name="/")


def value_from_json(value: Any) -> Any:
    if isinstance(value, list):
        if {dict, list}.isdisjoint(map(type, value)):
            return value
        return [value_from_json(item) for item in value]
    match value:
        case {"/": str(cid)}:
            return Link(cid)
        case {"/": {"bytes": str(text)}}:
            return b64decode(text + "=" * (-len(text) % 4))
        case {"/": {"float": str(name)}}:
            return float(name)
        case {"/": {"point": dict(fields)}}:
            return Point(**fields)
        case {"/": {"vector": dict(fields)}}:
            return Vector(fields["values"], fields["type"])
        case {"/": {"uuid": str(text)}}:
            return Uuid(text)
        case {"/": dict(inner)} if len(inner) == 1 and next(iter(inner)) in KINDS:
            return Temporal(*next(iter(inner.items())))
    return value
