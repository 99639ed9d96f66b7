"""API schemas for values, CIDs and timestamps, and the base classes of all models.

:mod:`cluster_core.graph.model.values` defines the JSON form of values, and
:mod:`cluster_core.common.hlc` the text form of timestamps.
"""

from collections.abc import Callable, Sequence
from functools import cached_property
from itertools import islice
from typing import Annotated, Any, Final, Literal, TypeAliasType, TypeVar

from pydantic import BaseModel, ConfigDict, Field, GetJsonSchemaHandler, TypeAdapter, WithJsonSchema
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.values import (
    INT_MAX,
    INT_MIN,
    Value,
    value_from_json,
)
from cluster_core.graph.model.vectors import DIMENSION_MAX
from cluster_core.graph.requests.validation import check_items
from kotoba_server.gateway.problems import ERRORS_LISTED_MAX, invalid_request

__all__ = [
    "CID_EXAMPLE",
    "CID_PATTERN",
    "COUNT_MAX",
    "LIMITS",
    "TIMESTAMP_EXAMPLE",
    "VERSION_EXAMPLE",
    "CidText",
    "InstantText",
    "Items",
    "JsonValue",
    "NameText",
    "Omissible",
    "PastTimeText",
    "Properties",
    "RequestModel",
    "RequestPart",
    "ResponseModel",
    "TimestampText",
    "add_number_formats",
    "between",
    "convert_in_slices",
    "properties_of",
]

CID_EXAMPLE: Final = "bafyreigdmqpykrgxyaxtlafqpqhzrb7qy2rh75nldvfd4tucqmqqme5yje"
VERSION_EXAMPLE: Final = "bafyreiccyjpxtt3wmi6wpd6dqsyo5xx5atrzqx7xhprz5o3vvihfgjhu2e"
TIMESTAMP_EXAMPLE: Final = "1795447000123.00000"

ITEMS_PER_TURN: Final = 500
"""Items converted between yields, at 2 µs per CID."""

COUNT_MAX: Final = (1 << 31) - 1
"""Upper bound on any count or duration in a request. The server's configuration may allow less."""

LIMITS: Final = LimitConfig()
"""Default limits. The schemas publish those that are not configurable; the database checks them."""


def between(low: int, high: int, **more: str) -> WithJsonSchema:
    """Document an integer range that the database enforces."""
    return WithJsonSchema({"type": "integer", "minimum": low, "maximum": high, **more})


class RequestModel(BaseModel):
    """Base class of JSON requests: types are strict, and unknown fields are errors.

    :meth:`refuse_unknown` raises that error, because pydantic would create one for each of the
    million unknown fields that fit in a body (2 GB and 20 s). Lists fail fast for the same reason.
    """

    model_config = ConfigDict(
        strict=True, extra="allow", json_schema_extra={"additionalProperties": False}
    )

    def refuse_unknown(self, where: str = "") -> None:
        """Raise InvalidRequest if there are unknown fields."""
        if self.__pydantic_extra__:
            prefix = f"{where}." if where else ""
            names = islice(self.__pydantic_extra__, ERRORS_LISTED_MAX)
            raise invalid_request(
                [{"where": prefix + name, "why": "is not known here"} for name in names]
            )


class RequestPart(RequestModel):
    """Base class of objects inside a request, which rarely need a validator of their own.

    A whole body cannot defer its validator: FastAPI's use of it would then make pydantic warn.
    """

    model_config = ConfigDict(defer_build=True)


class _NeverNull:
    def __get_pydantic_json_schema__(
        self, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> JsonSchemaValue:
        document = handler(schema)
        choices = [choice for choice in document.pop("anyOf") if choice != {"type": "null"}]
        return {**(choices[0] if len(choices) == 1 else {"anyOf": choices}), **document}


Item = TypeVar("Item")

Omissible = Annotated[Item | None, _NeverNull()]
"""A parameter or response field that may be omitted, but is never null."""

Items = Annotated[tuple[Item, ...], Field(fail_fast=True)]
"""A list in a request. Only its first error is reported."""


class ResponseModel(BaseModel):
    """Base class of responses. These models only document; the JSON is serialized by hand.

    Their schemas are built on first use, so a server that is not asked for OpenAPI starts faster.
    """

    model_config = ConfigDict(extra="forbid", defer_build=True)


CID_PATTERN: Final = "bafyrei[a-h][a-z2-7]{50}[aeimquy4]"

CidText = Annotated[
    str,
    WithJsonSchema(
        {
            "type": "string",
            "title": "CID",
            "description": "A CID of this database: CIDv1, dag-cbor, sha2-256, base32.",
            "pattern": f"^{CID_PATTERN}$",
            "examples": [CID_EXAMPLE],
        }
    ),
]
"""Validated only when it is parsed into a digest, so that the hot path checks it once."""

_OWN_TIME: Final = r"[0-9]{1,15}\.[0-9]{5}"
_RFC_3339: Final = (
    r"[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])"
    r"[Tt]([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](\.[0-9]+)?"
    r"([Zz]|[+-]([01][0-9]|2[0-3]):[0-5][0-9])"
)

_TIMESTAMP: Final[dict[str, Any]] = {
    "type": "string",
    "title": "Timestamp",
    "description": "Milliseconds since 1970, a dot, and a counter of five digits. Sorts as text.",
    "pattern": f"^{_OWN_TIME}$",
    "examples": [TIMESTAMP_EXAMPLE],
}

TimestampText = Annotated[str, WithJsonSchema(_TIMESTAMP)]

PastTimeText = Annotated[
    str,
    WithJsonSchema(
        {
            "type": "string",
            "title": "Past time",
            "description": "A timestamp of the database, or RFC 3339 with an offset.",
            "pattern": f"^({_OWN_TIME}|{_RFC_3339})$",
            "examples": [TIMESTAMP_EXAMPLE, "2026-11-23T14:36:40.123Z"],
        }
    ),
]
"""One string type for both forms, because client generators would make a class of a union."""

InstantText = Annotated[str, WithJsonSchema({"type": "string", "format": "date-time"})]
"""An RFC 3339 time in a response."""

_NAME: Final[dict[str, Any]] = {
    "type": "string",
    "minLength": 1,
    "maxLength": LIMITS.label_bytes_max,
    "pattern": "^[^\\x00]*$",
}

NameText = Annotated[str, WithJsonSchema(_NAME)]
"""A label or property name that is to be stored."""


_BASE64: Final = "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]([AQgw]|[A-Za-z0-9+/][AEIMQUYcgkosw048]))?$"
"""The unused bits of the last character must be zero."""


class Base64(ResponseModel):
    bytes: Annotated[
        str, Field(description="base64, no padding", json_schema_extra={"pattern": _BASE64})
    ]


class Bytes(ResponseModel):
    """Bytes in DAG-JSON form."""

    content: Annotated[Base64, Field(alias="/")]


class Link(ResponseModel):
    """A link to any CID, in DAG-JSON form."""

    cid: Annotated[str, Field(alias="/")]


class TemporalText(ResponseModel):
    """A temporal value in ISO 8601 form. Exactly one field is set."""

    model_config = ConfigDict(json_schema_extra={"minProperties": 1, "maxProperties": 1})

    date: Annotated[Omissible[str], Field(examples=["1984-10-11"])] = None
    time: Annotated[Omissible[str], Field(examples=["12:31:14+01:00"])] = None
    localtime: Annotated[Omissible[str], Field(examples=["12:31:14.645876123"])] = None
    datetime: Annotated[
        Omissible[str], Field(examples=["1984-10-11T12:31:14+01:00[Europe/Stockholm]"])
    ] = None
    localdatetime: Annotated[Omissible[str], Field(examples=["1984-10-11T12:31:14"])] = None
    duration: Annotated[Omissible[str], Field(examples=["P1Y2M3DT4H5M6.7S"])] = None


class Temporal(ResponseModel):
    """A date, time, date-time or duration."""

    content: Annotated[TemporalText, Field(alias="/")]


class Coordinates(ResponseModel):
    """A position. In WGS 84, `x` is the longitude, `y` the latitude and `z` the height."""

    srid: Annotated[
        Literal[4326, 4979, 7203, 9157],
        Field(description="4326: WGS 84; 4979: WGS 84 3D; 7203: Cartesian; 9157: Cartesian 3D"),
    ]
    x: float
    y: float
    z: Annotated[Omissible[float], Field(description="Present exactly in a 3D system.")] = None


class PointContent(ResponseModel):
    point: Coordinates


class Point(ResponseModel):
    """A point in a geographic or Cartesian coordinate reference system."""

    content: Annotated[PointContent, Field(alias="/")]


Coordinate = TypeAliasType("Coordinate", int | float)


class VectorCoordinates(ResponseModel):
    """Finite numbers of one coordinate type. `FLOAT32` rounds them."""

    type: Literal["INTEGER8", "INTEGER16", "INTEGER32", "INTEGER64", "FLOAT32", "FLOAT64"]
    values: Annotated[
        list[Coordinate], Field(min_length=1, max_length=DIMENSION_MAX, examples=[[1, 2]])
    ]


class VectorContent(ResponseModel):
    vector: VectorCoordinates


class Vector(ResponseModel):
    """A `VECTOR` value. It never equals a list, and a stored list cannot hold one."""

    content: Annotated[VectorContent, Field(alias="/")]


class UuidText(ResponseModel):
    uuid: Annotated[
        str,
        Field(
            pattern="^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$",
            examples=["550e8400-e29b-41d4-a716-446655440000"],
        ),
    ]


class Uuid(ResponseModel):
    """A `UUID` value. It never equals a string."""

    content: Annotated[UuidText, Field(alias="/")]


class NonFiniteName(ResponseModel):
    name: Annotated[str, Field(alias="float", pattern="^(NaN|-?Infinity)$", examples=["NaN"])]


class NonFinite(ResponseModel):
    """A float that JSON lacks: `NaN`, `Infinity` or `-Infinity`."""

    content: Annotated[NonFiniteName, Field(alias="/")]


Scalar = TypeAliasType(
    "Scalar", bool | int | float | str | Bytes | Link | Temporal | Point | Uuid | NonFinite | None
)


class _SchemaOf:
    """Gives a value the schema of a type other than the one that pydantic validates."""

    def __init__(self, documented: Any) -> None:
        self._documented = documented

    @cached_property
    def _schema(self) -> CoreSchema:
        return TypeAdapter(self._documented).core_schema

    def __get_pydantic_json_schema__(
        self, _schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> JsonSchemaValue:
        return handler(self._schema)


JsonValue = TypeAliasType(
    "JsonValue",
    Annotated[
        Any,
        _SchemaOf(Scalar | list[Scalar] | Vector),
        Field(
            description="null, bool, 64-bit int, float, string, bytes "
            '`{"/": {"bytes": "<base64>"}}`, link `{"/": "<cid>"}`, temporal value '
            '`{"/": {"date": "1984-10-11"}}`, point '
            '`{"/": {"point": {"srid": 4326, "x": 13.4, "y": 52.5}}}`, non-finite float '
            '`{"/": {"float": "NaN"}}`, UUID `{"/": {"uuid": "<text>"}}`, a list of these, or a '
            'vector `{"/": {"vector": {"type": "FLOAT32", "values": [1.0, 2.0]}}}`.',
            examples=["Alice"],
        ),
    ],
)
"""pydantic accepts any JSON here; :func:`properties_of` validates it."""

Properties = TypeAliasType(
    "Properties",
    Annotated[
        dict[str, JsonValue],
        Field(json_schema_extra={"propertyNames": _NAME}, examples=[{"name": "Alice", "age": 30}]),
    ],
)


_WIDTHS: Final = {"integer": "int64", "number": "double"}


def add_number_formats(document: Any) -> None:
    """Give the unbounded numbers in ``document`` a 64-bit format.

    Otherwise generators for Go, Java and others use 32 bits, and their clients fail on a 2 GiB
    disk.
    """
    if isinstance(document, dict):
        if "maximum" not in document and (kind := document.get("type")) in tuple(_WIDTHS):
            document.setdefault("format", _WIDTHS[kind])
        for inner in document.values():
            add_number_formats(inner)
    elif isinstance(document, list):
        for inner in document:
            add_number_formats(inner)


async def convert_in_slices[Item, Made](
    items: Sequence[Item], convert: Callable[[int, Item], Made]
) -> tuple[Made, ...]:
    """Call ``convert`` with each index and item, yielding to the event loop regularly."""
    made: list[Made] = []
    for place, item in enumerate(items, start=1):
        made.append(convert(place - 1, item))
        if place % ITEMS_PER_TURN == 0:
            await give_way()
    return tuple(made)


def properties_of(document: dict[str, Any], where: str, entity_items_max: int) -> dict[str, Value]:
    """Convert a JSON object to properties.

    Raises InvalidRequest, and TooLarge for more than ``entity_items_max`` list items.

    Hot path: an object of common scalars is returned unchanged after one type check per value (0.3
    µs for three properties, against 2 µs).
    """
    for value in document.values():
        kind = type(value)
        if kind is str or kind is bool or value is None:
            continue
        if kind is int and INT_MIN <= value <= INT_MAX:
            continue
        check_items(document, entity_items_max)
        return _converted(document, where)
    return document


def _converted(document: dict[str, Any], where: str) -> dict[str, Value]:
    properties: dict[str, Value] = {}
    mistakes: list[dict[str, str]] = []
    for name, value in document.items():
        try:
            properties[name] = value_from_json(value, f"{where}.{name}")
        except InvalidRequest as error:
            mistakes += error.extra["errors"]
            if len(mistakes) == ERRORS_LISTED_MAX:
                break
    if mistakes:
        raise invalid_request(mistakes)
    return properties
