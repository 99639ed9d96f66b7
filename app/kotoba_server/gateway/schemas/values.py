"""Values, CIDs and timestamps of the public API: their OpenAPI schemas and their texts.

What a value's JSON means is the business of :mod:`cluster_core.graph.values`, what a timestamp's
text means that of :mod:`cluster_core.common.hlc`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Annotated, Any, Final, TypeVar

from pydantic import BaseModel, ConfigDict, Field, GetJsonSchemaHandler, TypeAdapter, WithJsonSchema
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema
from typing_extensions import TypeAliasType

from cluster_core.common.config import LimitConfig
from cluster_core.errors import InvalidRequest
from cluster_core.graph.validation import check_items
from cluster_core.graph.values import (
    INT_MAX,
    INT_MIN,
    Value,
    properties_to_json,
    value_from_json,
)
from kotoba_server.gateway.problems import ERRORS_LISTED_MAX, invalid_request

__all__ = [
    "CID_EXAMPLE",
    "CID_PATTERN",
    "COUNT_MAX",
    "LIMITS",
    "TIMESTAMP_EXAMPLE",
    "VERSION_EXAMPLE",
    "AnswerModel",
    "CidText",
    "InstantText",
    "Items",
    "JsonValue",
    "NameText",
    "Omissible",
    "PastTimeText",
    "Properties",
    "RequestModel",
    "TimestampText",
    "between",
    "in_pauses",
    "properties_of",
    "say_widths",
    "written_properties",
]

CID_EXAMPLE: Final = "bafyreigdmqpykrgxyaxtlafqpqhzrb7qy2rh75nldvfd4tucqmqqme5yje"
VERSION_EXAMPLE: Final = "bafyreiccyjpxtt3wmi6wpd6dqsyo5xx5atrzqx7xhprz5o3vvihfgjhu2e"
TIMESTAMP_EXAMPLE: Final = "1795447000123.00000"

ITEMS_PER_TURN: Final = 500
"""At 2 µs for a CID."""

COUNT_MAX: Final = (1 << 31) - 1
"""No count or time of a request is larger; what is really allowed is the node's configuration."""

LIMITS: Final = LimitConfig()
"""Those of its bounds that no option moves are told to clients; the database checks them."""


def between(low: int, high: int, **more: str) -> WithJsonSchema:
    """The schema of a whole number that the database wants between two bounds."""
    return WithJsonSchema({"type": "integer", "minimum": low, "maximum": high, **more})


class RequestModel(BaseModel):
    """What a client sends as JSON: types are strict, and an unknown field is an error.

    The error is ours to raise: pydantic would make one for each of the million unknown fields that
    fit into a body (2 GB and 20 s), as it would for the items of a list that does not fail fast.
    """

    model_config = ConfigDict(
        strict=True, extra="allow", json_schema_extra={"additionalProperties": False}
    )

    def refuse_unknown(self, where: str = "") -> None:
        """Raise InvalidRequest where there are fields that the model does not have."""
        if self.__pydantic_extra__:
            prefix = f"{where}." if where else ""
            names = islice(self.__pydantic_extra__, ERRORS_LISTED_MAX)
            raise invalid_request(
                [{"where": prefix + name, "why": "is not known here"} for name in names]
            )


class _NeverNull:
    def __get_pydantic_json_schema__(
        self, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> JsonSchemaValue:
        document = handler(schema)
        choices = [choice for choice in document.pop("anyOf") if choice != {"type": "null"}]
        return {**(choices[0] if len(choices) == 1 else {"anyOf": choices}), **document}


Item = TypeVar("Item")
Made = TypeVar("Made")

Omissible = Annotated[Item | None, _NeverNull()]
"""A parameter, or a field of an answer, that may be left out; in JSON and URLs it is never null."""

Items = Annotated[tuple[Item, ...], Field(fail_fast=True)]
"""A list in a request; only its first mistake is reported."""


class AnswerModel(BaseModel):
    """What a client gets. Documents the answer; the JSON itself is written by hand."""

    model_config = ConfigDict(extra="forbid")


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
"""Checked where it becomes a digest, so that the hot path does not check it twice."""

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
"""One string with two forms: of a choice between two, generators make a class of its own."""

InstantText = Annotated[str, WithJsonSchema({"type": "string", "format": "date-time"})]
"""RFC 3339, in an answer."""

_NAME: Final[dict[str, Any]] = {
    "type": "string",
    "minLength": 1,
    "maxLength": LIMITS.label_bytes_max,
    "pattern": "^[^\\x00]*$",
}

NameText = Annotated[str, WithJsonSchema(_NAME)]
"""What is stored as a label or as the name of a property."""


_BASE64: Final = "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]([AQgw]|[A-Za-z0-9+/][AEIMQUYcgkosw048]))?$"
"""The bits of the last letter that belong to no byte are zero."""


class Base64(AnswerModel):
    bytes: Annotated[
        str, Field(description="base64, no padding", json_schema_extra={"pattern": _BASE64})
    ]


class Bytes(AnswerModel):
    """Bytes, as DAG-JSON writes them."""

    content: Annotated[Base64, Field(alias="/")]


class Link(AnswerModel):
    """A link to any CID, as DAG-JSON writes it."""

    cid: Annotated[str, Field(alias="/")]


class TemporalText(AnswerModel):
    """Exactly one of these, as in ISO 8601."""

    model_config = ConfigDict(json_schema_extra={"minProperties": 1, "maxProperties": 1})

    date: Annotated[Omissible[str], Field(examples=["1984-10-11"])] = None
    time: Annotated[Omissible[str], Field(examples=["12:31:14+01:00"])] = None
    localtime: Annotated[Omissible[str], Field(examples=["12:31:14.645876123"])] = None
    datetime: Annotated[
        Omissible[str], Field(examples=["1984-10-11T12:31:14+01:00[Europe/Stockholm]"])
    ] = None
    localdatetime: Annotated[Omissible[str], Field(examples=["1984-10-11T12:31:14"])] = None
    duration: Annotated[Omissible[str], Field(examples=["P1Y2M3DT4H5M6.7S"])] = None


class Temporal(AnswerModel):
    """A date, a time, both, or a duration."""

    content: Annotated[TemporalText, Field(alias="/")]


Scalar = TypeAliasType("Scalar", bool | int | float | str | Bytes | Link | Temporal | None)


class _SchemaOf:
    """Documents a value as another type than the one that pydantic is to check."""

    def __init__(self, documented: Any) -> None:
        self._documented = TypeAdapter(documented).core_schema

    def __get_pydantic_json_schema__(
        self, _schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> JsonSchemaValue:
        return handler(self._documented)


JsonValue = TypeAliasType(
    "JsonValue",
    Annotated[
        Any,
        _SchemaOf(Scalar | list[Scalar]),
        Field(
            description="null, bool, 64-bit int, finite float, string, bytes "
            '`{"/": {"bytes": "<base64>"}}`, link `{"/": "<cid>"}`, temporal value '
            '`{"/": {"date": "1984-10-11"}}`, or a list of these.',
            examples=["Alice"],
        ),
    ],
)
"""To pydantic any JSON at all; :func:`properties_of` checks what it is."""

Properties = TypeAliasType(
    "Properties",
    Annotated[
        dict[str, JsonValue],
        Field(json_schema_extra={"propertyNames": _NAME}, examples=[{"name": "Alice", "age": 30}]),
    ],
)


_WIDTHS: Final = {"integer": "int64", "number": "double"}


def say_widths(document: Any) -> None:
    """Give the numbers of ``document`` that have no bound the format of 64 bits. Without one,
    generators for Go, Java and the like take 32, and their clients fail at a disk of 2 GiB."""
    if isinstance(document, dict):
        if "maximum" not in document and (kind := document.get("type")) in tuple(_WIDTHS):
            document.setdefault("format", _WIDTHS[kind])
        for inner in document.values():
            say_widths(inner)
    elif isinstance(document, list):
        for inner in document:
            say_widths(inner)


async def in_pauses(
    items: Sequence[Item], convert: Callable[[int, Item], Made]
) -> tuple[Made, ...]:
    """``convert`` of the place and the text of each; others get their turns in between."""
    made: list[Made] = []
    for place, item in enumerate(items, start=1):
        made.append(convert(place - 1, item))
        if place % ITEMS_PER_TURN == 0:
            await asyncio.sleep(0)
    return tuple(made)


def properties_of(document: dict[str, Any], where: str, entity_items_max: int) -> dict[str, Value]:
    """The properties that a JSON object spells. Raises InvalidRequest, and TooLarge for
    more than ``entity_items_max`` in lists.

    Hot: an object of common scalars is its own answer after one look at each class (0.3 µs for
    three properties, against 2 µs).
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


def written_properties(properties: dict[str, Value]) -> dict[str, Any]:
    """The JSON of ``properties``; the same dict where every value is JSON already."""
    for value in properties.values():
        if value is not None and type(value) not in _JSON_ALREADY:
            return properties_to_json(properties)
    return properties


_JSON_ALREADY: Final = frozenset((str, int, bool, float))
