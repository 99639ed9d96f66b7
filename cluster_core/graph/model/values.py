"""Property values: their types, validation, JSON form and wire encoding.

A value is null, a bool, a 64-bit signed int, a float, a string, bytes, a link, a temporal
value, a point, a UUID, a vector, or a list of these. A list holds neither lists nor vectors. In
JSON, bytes and links follow DAG-JSON, and the other types that JSON lacks use the same style::

    {"/": {"bytes": "<base64, no padding>"}}      {"/": "<cid>"}      {"/": {"date": "1984-10-11"}}
    {"/": {"point": {"srid": 4326, "x": 13.4, "y": 52.5}}}      {"/": {"float": "NaN"}}
    {"/": {"vector": {"type": "FLOAT32", "values": [1.0, 2.0]}}}      {"/": {"uuid": "550e8400-…"}}

Servers exchange values as msgpack. The types that have a class here are extension types, so they
are never confused with bytes. Python treats ``1``, ``1.0`` and ``True`` as equal, so compare
content by its encoded blocks.
"""

from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Callable
from math import isfinite
from types import NoneType
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypedDict, overload

import msgspec

from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.cid import any_cid_text, is_cid, parse_any_cid
from cluster_core.graph.model.float_lists import is_float_list
from cluster_core.graph.model.non_finite import NON_FINITE, has_non_finite, non_finite_name
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import TEMPORAL_TYPES, Temporal, from_stored_text, from_text
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.vectors import VectorValue

__all__ = [
    "INT_MAX",
    "INT_MIN",
    "Link",
    "Problem",
    "Scalar",
    "Value",
    "are_all_scalar",
    "are_plain",
    "are_simple",
    "check_value",
    "decode_extension",
    "encode_extension",
    "encode_message",
    "encode_within",
    "invalid",
    "message_decoder",
    "problem_of",
    "problem_of_json",
    "problem_of_text",
    "properties_from_json",
    "properties_to_json",
    "value_from_json",
    "value_to_json",
    "written_properties",
]

INT_MIN: Final = -(1 << 63)
INT_MAX: Final = (1 << 63) - 1

_LINK_CODE: Final = 42
"""The msgpack extension type of a link. It equals the CBOR tag of links in blocks."""
_TEMPORAL_CODE: Final = 43
"""The extension type of a temporal value. The payload is its type name, a space and its text."""
_POINT_CODE: Final = 44
"""The extension type of a point. The payload is the msgpack array of its SRID and coordinates."""
_VECTOR_CODE: Final = 45
"""The extension type of a vector. The payload is its coordinate type, a space and its data."""
_UUID_CODE: Final = 46
"""The extension type of a UUID. The payload is its 16 bytes."""


class Link:
    """An immutable reference to any IPLD block: the raw bytes of a CID.

    It is a plain class because msgspec would encode a Struct or dataclass as a map and decode it as
    a dict. A plain class is encoded as an extension type, or fails if the hook is missing.
    """

    __slots__ = ("cid",)

    def __init__(self, cid: bytes) -> None:
        self.cid: Final = cid

    def __eq__(self, other: object) -> bool:
        return type(other) is Link and self.cid == other.cid

    def __hash__(self) -> int:
        return hash(self.cid)

    def __repr__(self) -> str:
        return f"Link({self.cid!r})"

    def __bytes__(self) -> bytes:
        return self.cid

    def __str__(self) -> str:
        return any_cid_text(self.cid)


class Problem(TypedDict):
    """One validation error in a request: the path of the field and the reason."""

    where: str
    why: str


if TYPE_CHECKING:
    _Extension: TypeAlias = Link | Temporal | Point | VectorValue | UuidValue
    Scalar: TypeAlias = bool | int | float | str | bytes | _Extension | None
    Value: TypeAlias = Scalar | list[Scalar]
else:
    # msgspec rejects a union of str and bytes, although msgpack distinguishes them.
    Scalar = Any
    Value = Any


def invalid(problems: list[Problem]) -> InvalidRequest:
    """Build the error that carries ``problems``. Its detail lists the first three."""
    told = "; ".join(f"{p['where']}: {p['why']}" if p["where"] else p["why"] for p in problems[:3])
    more = len(problems) - 3
    return InvalidRequest(f"{told}; and {more} more" if more > 0 else told, errors=problems)


# Validation


def check_value(value: object, where: str = "") -> None:
    """Raise :class:`~cluster_core.errors.InvalidRequest` unless ``value`` is a valid value."""
    why = problem_of(value)
    if why is not None:
        raise invalid([{"where": where, "why": why}])


def problem_of(value: object) -> str | None:
    """Return the reason why ``value`` is invalid, or None."""
    if type(value) is int and INT_MIN <= value <= INT_MAX:
        return None
    check = _CHECKS.get(type(value))
    if check is not None:
        return check(value)
    if type(value) is not list:
        return f"{type(value).__name__} is not a supported value type"
    if is_float_list(value) or are_plain(value):
        return None
    for index, item in enumerate(value):
        why = _problem_of_item(item)
        if why is not None:
            return f"item {index}: {why}"
    return None


def are_simple(properties: dict[str, Any]) -> bool:
    """Return True if all are valid strings, finite numbers or booleans, which JSON has too."""
    for value in properties.values():
        kind = type(value)
        if kind is int:
            if not INT_MIN <= value <= INT_MAX:
                return False
        elif kind is str:
            if not value.isascii() and problem_of_text(value) is not None:
                return False
        elif kind is not bool and not (kind is float and isfinite(value)):
            return False
    return True


def are_all_scalar(values: list[Any]) -> bool:
    """Like :func:`are_simple` for a list of values, with a fast path if all strings are ASCII."""
    are_scalars = set(map(type, values)) <= {str, int, float, bool}
    return are_scalars and (are_plain(values) or not any(map(problem_of_json, values)))


def are_plain(items: list[Any]) -> bool:
    """Return True if all ``items`` are valid common scalars, and the floats are finite.

    Checking each type in bulk is ten times faster than checking each item, and lists are long.
    """
    kinds = set(map(type, items))
    for kind in kinds:
        check = _PLAIN.get(kind)
        if check is None:
            return False
        if not check(items if len(kinds) == 1 else [i for i in items if type(i) is kind]):
            return False
    return True


def _problem_of_item(item: object) -> str | None:
    if type(item) is VectorValue:
        return "a vector in a list"
    return "a list in a list" if type(item) is list else problem_of(item)


def _problem_of_int(value: int) -> str | None:
    return None if INT_MIN <= value <= INT_MAX else "an int outside of 64 bits"


def problem_of_text(value: str) -> str | None:
    """Return the reason why ``value`` cannot be encoded as UTF-8, or None."""
    if value.isascii():
        return None
    try:
        value.encode()
    except UnicodeEncodeError:
        return "a string with half a surrogate pair"
    return None


def _problem_of_link(value: Link) -> str | None:
    return None if is_cid(value.cid) else "a link that is not a CID"


def _no_problem(_value: object) -> None:
    return None


def _are_64_bits(items: list[int]) -> bool:
    return _problem_of_int(min(items)) is None and _problem_of_int(max(items)) is None


def _always(_items: list[Any]) -> bool:
    return True


def _are_finite(items: list[float]) -> bool:
    return isfinite(sum(items)) or all(map(isfinite, items))


def _are_ascii(items: list[str]) -> bool:
    return all(map(str.isascii, items))


_PLAIN: Final[dict[type, Callable[[list[Any]], bool]]] = {
    NoneType: _always,
    bool: _always,
    bytes: _always,
    int: _are_64_bits,
    float: _are_finite,
    str: _are_ascii,
}

_CHECKS: Final[dict[type, Callable[[Any], str | None]]] = {
    type(None): _no_problem,
    bool: _no_problem,
    bytes: _no_problem,
    int: _problem_of_int,
    float: _no_problem,
    str: problem_of_text,
    Link: _problem_of_link,
    Point: _no_problem,
    VectorValue: _no_problem,
    UuidValue: _no_problem,
    **dict.fromkeys(TEMPORAL_TYPES.values(), _no_problem),
}


# JSON


def problem_of_json(scalar: object) -> str | None:
    """Like :func:`problem_of` for a parsed scalar. Lenient parsers accept ``NaN`` and ``1e999``."""
    if type(scalar) is not float:
        return _problem_of_item(scalar) if type(scalar) is list else problem_of(scalar)
    if isfinite(scalar):
        return None
    return f'a float that is not finite; write {{"/": {{"float": "{non_finite_name(scalar)}"}}}}'


def value_from_json(document: object, where: str = "") -> Value:
    """Convert a parsed JSON document to a value. ``where`` is its path, for errors.

    Raises :class:`~cluster_core.errors.InvalidRequest`.
    """
    if type(document) is list:
        return document if are_plain(document) else _items_from_json(document, where)
    if type(document) is dict:
        return _from_object(document, where)
    why = problem_of_json(document)
    if why is not None:
        raise invalid([{"where": where, "why": why}])
    return document  # type: ignore[return-value]  # the check above is by type


def _items_from_json(items: list[Any], where: str) -> list[Scalar]:
    scalars: list[Scalar] = []
    for index, item in enumerate(items):
        if type(item) is dict:
            scalars.append(_from_object(item, f"{where}.{index}"))
            continue
        why = problem_of_json(item)
        if why is not None:
            raise invalid([{"where": f"{where}.{index}", "why": why}])
        scalars.append(item)
    return scalars


def properties_from_json(document: object, where: str = "properties") -> dict[str, Value]:
    """Convert a JSON object to properties. The error lists *all* invalid properties."""
    if not isinstance(document, dict):
        raise invalid([{"where": where, "why": "must be an object"}])
    properties: dict[str, Value] = {}
    problems: list[Problem] = []
    for name, item in document.items():
        try:
            properties[name] = value_from_json(item, f"{where}.{name}")
        except InvalidRequest as error:
            problems += error.extra["errors"]
    if problems:
        raise invalid(problems)
    return properties


def _from_object(document: dict[str, Any], where: str) -> Scalar:
    inner = document.get("/")
    if len(document) == 1 and isinstance(inner, str):
        return Link(parse_any_cid(inner, where))
    if len(document) == 1 and isinstance(inner, dict) and len(inner) == 1:
        ((name, text),) = inner.items()
        if name == "bytes" and isinstance(text, str):
            return _bytes_from_text(text, where)
        if name in TEMPORAL_TYPES and isinstance(text, str):
            return _temporal_from_text(name, text, where)
        if name == "point":
            return _point_from_json(text, where)
        if name == "vector":
            return _vector_from_json(text, where)
        if name == "uuid":
            return _uuid_from_text(text, where)
        if name == "float" and isinstance(text, str) and text in NON_FINITE:
            return NON_FINITE[text]
    why = (
        'an object must be {"/": {"bytes": "<base64>"}}, {"/": "<cid>"}, '
        '{"/": {"float": "NaN"}} (or "Infinity" or "-Infinity"), '
        'a temporal value like {"/": {"date": "1984-10-11"}}, '
        'a point like {"/": {"point": {"srid": 7203, "x": 1, "y": 2}}}, '
        'a vector like {"/": {"vector": {"type": "FLOAT32", "values": [1, 2]}}}, '
        'or {"/": {"uuid": "<text>"}}'
    )
    raise invalid([{"where": where, "why": why}])


def _temporal_from_text(name: str, text: str, where: str) -> Temporal:
    try:
        return from_text(name, text)
    except ValueError as error:
        raise invalid([{"where": where, "why": f"invalid temporal value: {error}"}]) from None


def _point_from_json(fields: object, where: str) -> Point:
    why = "it must be an object with srid, x, y and, in three dimensions, z"
    if isinstance(fields, dict) and fields.keys() - {"z"} == {"srid", "x", "y"}:
        try:
            return Point(fields["srid"], *(fields[axis] for axis in "xyz" if axis in fields))
        except ValueError as error:
            why = str(error)
    raise invalid([{"where": where, "why": f"invalid point: {why}"}])


def _vector_from_json(fields: object, where: str) -> VectorValue:
    match fields:
        case {"type": coordinate_type, "values": list(coordinates), **others} if not others:
            try:
                return VectorValue.of(coordinate_type, coordinates)
            except ValueError as error:
                why = str(error)
        case _:
            why = "it must be an object with a type and a list of values"
    raise invalid([{"where": where, "why": f"invalid vector: {why}"}])


def _uuid_from_text(text: Any, where: str) -> UuidValue:
    try:
        return UuidValue.parse(text)
    except ValueError as error:
        raise invalid([{"where": where, "why": str(error)}]) from None


def _bytes_from_text(text: str, where: str) -> bytes:
    try:
        raw = b64decode(text + "=" * (-len(text) % 4), validate=True)
    except Base64Error, ValueError:
        raw = None
    if raw is None or _base64(raw) != text:
        raise invalid([{"where": where, "why": "not base64 without padding"}])
    return raw


def value_to_json(value: Value) -> Any:
    """Convert ``value`` to a JSON document: the inverse of :func:`value_from_json`."""
    if type(value) is float:
        return value if isfinite(value) else {"/": {"float": non_finite_name(value)}}
    kind = type(value)
    if kind is bytes:
        return {"/": {"bytes": _base64(value)}}  # type: ignore[arg-type]
    if kind is Link:
        return {"/": str(value)}
    if isinstance(value, Temporal):
        return {"/": {value.name: str(value)}}
    if isinstance(value, Point):
        return {"/": {"point": value.to_map()}}
    if isinstance(value, VectorValue):
        return {"/": {"vector": {"type": value.coordinate_type, "values": value.to_list()}}}
    if kind is UuidValue:
        return {"/": {"uuid": str(value)}}
    if isinstance(value, list):
        kinds = set(map(type, value))
        if not _SPELLED.isdisjoint(kinds) or (float in kinds and has_non_finite(value)):
            return [value_to_json(item) for item in value]
    return value


_SPELLED: Final = frozenset((bytes, Link, Point, VectorValue, UuidValue, *TEMPORAL_TYPES.values()))


def properties_to_json(properties: dict[str, Value]) -> dict[str, Any]:
    return {name: value_to_json(value) for name, value in properties.items()}


def written_properties(properties: dict[str, Value]) -> dict[str, Any]:
    """Return the JSON form of ``properties``: the same dict if no value needs conversion."""
    for value in properties.values():
        if type(value) not in _JSON_ALREADY and not (type(value) is float and isfinite(value)):
            return properties_to_json(properties)
    return properties


_JSON_ALREADY: Final = frozenset((str, int, bool, type(None)))


def _base64(raw: bytes) -> str:
    return b64encode(raw).rstrip(b"=").decode()


# Wire encoding


def encode_extension(value: Any) -> msgspec.msgpack.Ext:
    if type(value) is Link:
        return msgspec.msgpack.Ext(_LINK_CODE, value.cid)
    if isinstance(value, Temporal):
        return msgspec.msgpack.Ext(_TEMPORAL_CODE, f"{value.name} {value}".encode())
    if type(value) is Point:
        return msgspec.msgpack.Ext(_POINT_CODE, msgspec.msgpack.encode(value.order()))
    if type(value) is VectorValue:
        return msgspec.msgpack.Ext(_VECTOR_CODE, f"{value.coordinate_type} ".encode() + value.data)
    if type(value) is UuidValue:
        return msgspec.msgpack.Ext(_UUID_CODE, value.data)
    raise NotImplementedError(f"{type(value).__name__} cannot be sent between servers")


def decode_extension(code: int, data: memoryview) -> Scalar:
    if code == _LINK_CODE:
        return Link(bytes(data))
    try:
        if code == _TEMPORAL_CODE:
            name, _, text = str(data, "ascii").partition(" ")
            return from_stored_text(name, text)
        if code == _POINT_CODE:
            return Point(*msgspec.msgpack.decode(data))
        if code == _VECTOR_CODE:
            coordinate_type, _, packed = bytes(data).partition(b" ")
            return VectorValue(coordinate_type.decode("ascii"), packed)
        if code == _UUID_CODE:
            return UuidValue(bytes(data))
    except (TypeError, ValueError) as error:
        raise msgspec.ValidationError(str(error)) from None
    raise msgspec.ValidationError(f"unknown extension type {code}")


encode_message: Final = msgspec.msgpack.Encoder(enc_hook=encode_extension).encode
"""Encodes any Struct that holds values as msgpack."""


class _TooLong(Exception):
    """Ends an encoding whose result would be discarded."""


def encode_within(message: object, bytes_max: int) -> bytes | None:
    """Like :data:`encode_message`, but return None beyond ``bytes_max``.

    It gives up as soon as the extension values, which are the slow ones, exceed that size.
    """
    room = bytes_max

    def encode_counted(value: Any) -> msgspec.msgpack.Ext:
        nonlocal room
        extension = encode_extension(value)
        if (room := room - len(bytes(extension.data))) < 0:
            raise _TooLong
        return extension

    try:
        encoded = msgspec.msgpack.encode(message, enc_hook=encode_counted)
    except _TooLong:
        return None
    return encoded if len(encoded) <= bytes_max else None


@overload
def message_decoder[T](kind: type[T]) -> Callable[[bytes], T]: ...
@overload
def message_decoder(kind: Any) -> Callable[[bytes], Any]: ...
def message_decoder(kind: Any) -> Callable[[bytes], Any]:
    """Return a decoder for ``kind``, a Struct or a union of Structs that holds values."""
    return msgspec.msgpack.Decoder(kind, ext_hook=decode_extension).decode
