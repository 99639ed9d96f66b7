"""Readers of requests to Neo4j's HTTP APIs, whose parameters are plain or typed JSON."""

import re
from base64 import b64decode
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from pydantic import BaseModel, ValidationError
from starlette.types import Receive, Scope

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import from_text
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import are_plain, are_simple, problem_of
from cluster_core.graph.model.vectors import COORDINATE_FORMATS, DIMENSION_MAX, VectorValue
from kotoba_server.gateway.parsing.bodies import Bodies
from kotoba_server.gateway.parsing.parameter_memory import Allocation
from kotoba_server.gateway.parsing.requests import JSON, headers_of, media_type_of
from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.schemas.cypher import DEPTH_MAX

__all__ = ["TYPED", "TYPED_MINORS", "parameters_from", "read_request", "response_type"]


TYPED: Final = b"application/vnd.neo4j.query"
TYPED_MINORS: Final = {**{TYPED + b".v1.%d" % minor: minor for minor in (2, 1, 0)}, TYPED: 0}
"""The minor version of each media type of typed JSON, newest first."""
_MEDIA_TYPES: Final = frozenset((JSON, *TYPED_MINORS))
_LATIN_1: Final = re.compile(rb'charset="?(?:iso-8859-1|us-ascii)\b"?', re.IGNORECASE)
_WEIGHT: Final = re.compile(r"\bq=([01](?:\.[0-9]*)?)")
_FIELDS_MAX: Final = 100
_ITEMS_AT_ONCE: Final = 4_096
_TEMPORAL_TYPES: Final = "Date", "Time", "LocalTime", "LocalDateTime", "Duration"
_COORDINATE_TYPES: Final = {name.replace("INTEGER", "INT"): name for name in COORDINATE_FORMATS}
_POINT: Final = re.compile(r"SRID=(\d{1,9}); ?POINT ?(?:Z ?)?\(([^()]{1,200})\)")


def response_type(accept: str) -> bytes:
    """Choose plain or typed JSON by the weights in an Accept header. The newest type wins a tie.

    A client that accepts neither gets plain JSON instead of a 406, as RFC 9110 allows.
    """
    weights = dict.fromkeys((*TYPED_MINORS, JSON), 0.0)
    for media_range in accept.split(","):
        name, _, parameters = media_range.strip().partition(";")
        weight = float(found[1]) if (found := _WEIGHT.search(parameters)) else 1.0
        if typed := next((known for known in TYPED_MINORS if known.decode() in name), None):
            weights[typed] = max(weights[typed], weight)
        elif name.rstrip() == JSON.decode():
            weights[JSON] = weight
    best = max(weights, key=weights.__getitem__)
    return best if weights[best] else JSON


async def read_request[M: BaseModel](
    bodies: Bodies, scope: Scope, receive: Receive, allocation: Allocation, model: type[M]
) -> tuple[M | None, bool]:
    """Return the request, which is None without a body, and whether its parameters are typed."""
    from kotoba_server.gateway.parsing.large_json import parse_object  # imports numpy

    headers = dict(headers_of(scope))
    headers[b"content-type"], is_latin_1 = _LATIN_1.subn(b"", headers.get(b"content-type", b""))
    is_empty = headers.get(b"content-length", b"0") == b"0" and b"transfer-encoding" not in headers
    may_lack_type = is_empty and b"origin" not in headers  # a page could send it without preflight
    media_type = JSON if may_lack_type else media_type_of(headers, _MEDIA_TYPES)
    body = await bodies.read(scope, receive, headers, None, "cypher_body_bytes_max", allocation)
    if not body:
        return None, False
    if is_latin_1 and not body.isascii():
        await bodies.turn(body)
        size = len(body)
        allocation.add(3 * size)  # the text, and at most two bytes of UTF-8 for each character
        body = body.decode("latin-1").encode()
        allocation.add(len(body) - 4 * size)
    document = await parse_object(body, bodies.time_slice(), allocation.add, is_lenient=True)
    allocation.add(-len(body))
    if len(document) > _FIELDS_MAX:
        raise invalid("body", f"has more than {_FIELDS_MAX} fields")
    try:
        return model.model_validate(document), media_type != JSON
    except ValidationError as error:
        first = error.errors(include_input=False)[0]
        raise invalid(".".join(map(str, first["loc"]))[:100], first["msg"]) from None


async def parameters_from(
    document: dict[str, Any] | None,
    time_slice: TimeSlice,
    *,
    is_typed: bool,
    field: str = "parameters",
) -> dict[str, Datum]:
    """Convert the request's ``field`` in place. Raises InvalidRequest."""

    async def converted(value: Any, where: str, depth: int) -> Datum:
        await time_slice.spend(1)
        if is_typed:
            value = _untyped(value, where)
        if type(value) is list or type(value) is dict:
            await convert_items(value, where, depth + 1)
        elif type(value) is VectorValue:
            await time_slice.spend(value.dimension // 16)
        elif why := problem_of(value):
            raise invalid(where, why)
        return value

    async def convert_items(items: list[Any] | dict[str, Any], where: str, depth: int) -> None:
        if items and depth >= DEPTH_MAX:
            raise invalid(where, f"is nested more than {DEPTH_MAX} deep")
        if not is_typed and len(items) <= _ITEMS_AT_ONCE:
            await time_slice.spend(len(items) // 64)
            if are_simple(items) if isinstance(items, dict) else are_plain(items):
                return
        key: Any
        for key, item in items.items() if isinstance(items, dict) else enumerate(items):
            items[key] = await converted(item, f"{where}.{key!s:.40}", depth)

    await convert_items(document or {}, field, 0)
    return document or {}


def _point(text: str) -> Point:
    if (found := _POINT.fullmatch(text)) is None:
        raise ValueError("it must look like SRID=7203;POINT (1.0 2.0)")
    return Point(int(found[1]), *map(float, found[2].split()))


def _vector(name: str, coordinates: list[Any]) -> VectorValue:
    if name not in _COORDINATE_TYPES:
        raise ValueError(f"its coordinatesType must be one of {', '.join(_COORDINATE_TYPES)}")
    if len(coordinates) > DIMENSION_MAX:  # before they are parsed
        raise ValueError(f"it has more than {DIMENSION_MAX} coordinates")
    parse = float if name.startswith("FLOAT") else int
    numbers = [parse(item) if type(item) is str else item for item in coordinates]
    return VectorValue.of(_COORDINATE_TYPES[name], numbers)


_FROM_TEXT: Final[dict[str, Callable[[str], Datum]]] = {
    "String": str,
    "Integer": int,
    "Float": float,
    "Base64": lambda text: b64decode(
        text if "=" in text else text + "=" * (-len(text) % 4), validate=True
    ),
    "Point": _point,
    "UUID": UuidValue.parse,
    **{name: partial(from_text, name.lower()) for name in _TEMPORAL_TYPES},
    **dict.fromkeys(
        ("DateTime", "OffsetDateTime", "ZonedDateTime"), partial(from_text, "datetime")
    ),
}


def _untyped(typed: Any, where: str) -> Any:
    """Unwrap one typed value. The items of a list or a map stay typed."""
    match typed:
        case (
            {"$type": "Null", "_value": None as value}
            | {"$type": "Boolean", "_value": bool(value)}
            | {"$type": "List", "_value": list(value)}
            | {"$type": "Map", "_value": dict(value)}
        ):
            return value
        case {"$type": "Integer" | "Float", "_value": int(number) | float(number)}:
            return _untyped({**typed, "_value": str(number)}, where)
        case {"$type": str(name), "_value": str(text)} if name in _FROM_TEXT:
            try:
                return _FROM_TEXT[name](text)
            except ValueError as error:
                raise invalid(where, f"is not a valid {name}: {error!s:.200}") from None
        case {
            "$type": "Vector",
            "_value": {"coordinatesType": str(name), "coordinates": list(items)},
        }:
            try:
                return _vector(name, items)
            except ValueError as error:
                raise invalid(where, f"is not a valid Vector: {error!s:.200}") from None
    raise invalid(where, 'must be a typed value like {"$type": "Integer", "_value": "1"}')
