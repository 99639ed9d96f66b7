"""PackStream codec: Bolt's binary serialization format.

Encoding and decoding yield regularly and use an explicit stack, so a long value cannot stall the
event loop and a deep one cannot overflow the call stack. Each is one loop, because a function call
takes longer than a typical value.
"""

import struct
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from itertools import chain, repeat
from math import inf
from operator import add
from typing import Any, Final, NamedTuple
from uuid import UUID

from cluster_core.errors import TooLarge
from cluster_core.graph.model.float_lists import (
    FLOAT_BYTES,
    PACKED_ITEMS_MIN,
    is_float_list,
    pack_floats,
    unpack_floats,
)
from kotoba_server.bolt.framing import Violation
from kotoba_server.gateway.parsing.parameter_memory import AddMemory, TextSize
from kotoba_server.gateway.rendering.nested_json import BYTES_PER_TURN, check_size

__all__ = [
    "DEPTH_MAX",
    "Structure",
    "list_head",
    "pack",
    "pack_scalars",
    "structure_head",
    "unpack",
]

VALUES_PER_TURN: Final = 2_000
"""Values between yields, at one to ten microseconds each."""
_MAP_ITEMS: Final = 2 * VALUES_PER_TURN
"""The keys and values that are added to a map between yields."""
DEPTH_MAX: Final = 32
"""Nesting limit for lists and maps from a client."""
_FLOATS_AT_ONCE: Final = 4_096
_FLOATS_PER_VALUE: Final = 16
_BYTES_PER_VALUE: Final = 512
"""So many packed floats, or bytes of text, take as long as one other value."""
_LONG_BYTES: Final = 1 << 20
"""A longer string is measured, in pieces of this size, before it is decoded."""
_ITEM_BYTES: Final = 32
_STRING_BYTES: Final = 32
_CONTAINER_BYTES: Final = 160
"""Approximate memory of any value, and the extra memory of a short string and of a container."""

_NULL, _FLOAT, _FALSE, _TRUE = 0xC0, 0xC1, 0xC2, 0xC3
_TINY_STRING, _TINY_LIST, _TINY_MAP, _STRUCTURE = 0x80, 0x90, 0xA0, 0xB0
_INTEGER, _BYTES, _STRING, _LIST, _MAP = 0xC8, 0xCC, 0xD0, 0xD4, 0xD8
"""Each of these markers is followed by one byte, the next marker by two, the next by four."""

_UUID, _UUID_BYTES = 0xE0, 16

_CONSTANTS: Final = {_NULL: None, _FALSE: False, _TRUE: True}
_BYTE: Final = [value.to_bytes() for value in range(256)]
"""A negative index gives the two's complement."""
_NUMBERS: Final = {
    _FLOAT: struct.Struct(">d"),
    **{_INTEGER + place: struct.Struct(f">{form}") for place, form in enumerate("bhiq")},
}
_PACKED_CONSTANTS: Final = {value: marker.to_bytes() for marker, value in _CONSTANTS.items()}
_MARKED_NUMBERS: Final = {
    marker: struct.Struct(f">B{number.format[1:]}") for marker, number in _NUMBERS.items()
}
_SIZES: Final = {
    kind + place: (kind, struct.Struct(f">{form}"))
    for kind in (_BYTES, _STRING, _LIST, _MAP)
    for place, form in enumerate("BHI")
}
_TINY: Final = {_TINY_LIST: _LIST, _TINY_MAP: _MAP, _STRUCTURE: _STRUCTURE}
_FLOAT_RUN: Final = _FLOAT.to_bytes() * PACKED_ITEMS_MIN
"""The markers of the shortest run of floats that is decoded at once."""


class Structure(NamedTuple):
    """A tagged structure: a message, or a value that has no primitive type."""

    tag: int
    fields: Sequence[Any]


def pack(
    values: Iterable[Any], out: bytearray, convert: Callable[[Any], object], bytes_max: int
) -> Iterator[None]:
    """Append ``values`` to ``out``, yielding after each time slice. Raises TooLarge.

    ``convert`` maps values without a PackStream type to values with one.
    """
    stack = [iter(values)]
    left, pause_at = VALUES_PER_TURN, len(out) + BYTES_PER_TURN
    while stack:
        for value in stack[-1]:
            left -= 1
            if not left or len(out) > pause_at:
                check_size(len(out), bytes_max)
                yield
                left, pause_at = VALUES_PER_TURN, len(out) + BYTES_PER_TURN
            kind = type(value)
            if kind is str:
                size = len(text := value.encode("utf-8", "replace"))
                out += _BYTE[_TINY_STRING + size] if size < 16 else _sized(_STRING, size)
                out += text
            elif kind is int:
                out += _BYTE[value] if -16 <= value < 128 else _integer(value)
            elif (inner := _write(value, out, convert)) is not None:
                stack.append(iter(inner))
                break
        else:
            stack.pop()


def _write(value: Any, out: bytearray, convert: Callable[[Any], object]) -> Iterable[Any] | None:
    """Write a less common scalar, or start a container and return its unwritten items."""
    kind, inner = type(value), None
    if kind is dict:
        out += _BYTE[_TINY_MAP + size] if (size := len(value)) < 16 else _sized(_MAP, size)
        return chain.from_iterable(value.items())
    if kind is list or kind is tuple:
        out += _BYTE[_TINY_LIST + size] if (size := len(value)) < 16 else _sized(_LIST, size)
        if size >= PACKED_ITEMS_MIN and is_float_list(value):
            out += pack_floats(value, _FLOAT)
        else:
            inner = value
    elif kind is Structure:
        out += structure_head(value)
        inner = value.fields
    elif kind is float:
        out += _MARKED_NUMBERS[_FLOAT].pack(_FLOAT, value)
    elif value is None or kind is bool:
        out += _PACKED_CONSTANTS[value]
    elif kind is bytes:
        out += _sized(_BYTES, len(value))
        out += value
    elif kind is UUID:
        out += _BYTE[_UUID] + value.bytes
    else:
        inner = (convert(value),)
    return inner


def list_head(size: int) -> bytes:
    return _head(_TINY_LIST, _LIST, size)


def structure_head(structure: Structure) -> bytes:
    return bytes((_STRUCTURE + len(structure.fields), structure.tag))


def pack_scalars(values: Sequence[Any], types: set[type]) -> Iterable[bytes]:
    """Encode each of ``values``, whose ``types`` are among str, int, float, bool and NoneType.

    Values of one type need no Python call each. All integers get the width of the widest.
    """
    if len(types) > 1:
        packed = {kind: iter(_of_type(values, kind)) for kind in types}
        return map(next, map(packed.__getitem__, map(type, values)))
    if str in types:
        texts = [value.encode(errors="replace") for value in values]
        sizes = list(map(len, texts))
        heads = {size: _head(_TINY_STRING, _STRING, size) for size in set(sizes)}
        return map(add, map(heads.__getitem__, sizes), texts)
    if float in types:
        marker = _FLOAT
    elif int in types:
        low, high = min(values), max(values)
        if low >= -16 and high < 128:
            return map(_NUMBERS[_INTEGER].pack, values)
        marker = _INTEGER + max(_width(low), _width(high))
    else:
        return map(_PACKED_CONSTANTS.__getitem__, values)
    return map(_MARKED_NUMBERS[marker].pack, repeat(marker), values)


def _of_type(values: Sequence[Any], kind: type) -> Iterable[bytes]:
    return pack_scalars([value for value in values if type(value) is kind], {kind})


def _head(tiny: int, marker: int, size: int) -> bytes:
    return (tiny + size).to_bytes() if size < 16 else _sized(marker, size)


def _sized(marker: int, size: int) -> bytes:
    place = 0 if size < 1 << 8 else 1 if size < 1 << 16 else 2
    return (marker + place).to_bytes() + size.to_bytes(1 << place)


def _integer(value: int) -> bytes:
    place = _width(value)
    return (_INTEGER + place).to_bytes() + value.to_bytes(1 << place, signed=True)


def _width(value: int) -> int:
    """Return 0, 1, 2 or 3 for an integer that needs 1, 2, 4 or 8 bytes."""
    bits = (~value if value < 0 else value).bit_length()
    return 0 if bits < 8 else 1 if bits < 16 else 2 if bits < 32 else 3


def unpack(
    data: bytes,
    revive: Callable[[Structure | UUID], object],
    claim: AddMemory,
    values_max: float = inf,
) -> Generator[None, None, Structure]:
    """Decode the message in ``data``. ``revive`` converts nested structures and UUIDs to values.

    ``claim`` is called with the memory that each time slice has taken, or that a long string is
    about to take. It may raise. Raises Violation, and TooLarge for more than ``values_max`` values
    or :data:`DEPTH_MAX` levels.
    """
    try:
        if data[0] & 0xF0 != _STRUCTURE:
            raise Violation("A message must be a structure")
        return (yield from _unpack(data, revive, claim, values_max))
    except IndexError, struct.error:
        raise Violation("A message ends in the middle of a value") from None
    except UnicodeDecodeError:
        raise Violation("A string is not UTF-8") from None


def _unpack(  # noqa: PLR0912, PLR0915 (one loop, as the module explains)
    data: bytes, revive: Callable[[Structure | UUID], object], claim: AddMemory, values_max: float
) -> Generator[None, None, Structure]:
    # The open container, which lacks ``left`` items. Those of a map are its keys and values.
    kind, tag, left = _STRUCTURE, data[1], data[0] - _STRUCTURE
    items: list[Any] = []
    outer: list[tuple[int, int, int, list[Any]]] = []
    strings: dict[bytes, str] = {}  # by their encoding, so that rows share their keys
    at, announced, work, memory = 2, left, 0, 0
    value: Any
    while left or outer:
        if work >= VALUES_PER_TURN:
            claim(memory)
            strings, work, memory = {}, 0, 0
            yield
        work += 1
        if not left:
            value = items
            if kind == _MAP:
                value = (
                    _map_of(items) if len(items) <= _MAP_ITEMS else (yield from _long_map(items))
                )
            elif kind == _STRUCTURE:
                value = revive(Structure(tag, items))
            kind, tag, left, items = outer.pop()
        elif (marker := data[at]) < _TINY_STRING:
            value, at = marker, at + 1
        elif marker < _TINY_LIST:
            encoded = data[at + 1 : (at := at + 1 + marker - _TINY_STRING)]
            if (value := strings.get(encoded)) is None:
                value = strings[encoded] = encoded.decode()
                memory += _STRING_BYTES
        elif number := _NUMBERS.get(marker):
            if marker == _FLOAT and left >= PACKED_ITEMS_MIN and _starts_floats(data, at):
                items += (floats := unpack_floats(data, at, min(left, _FLOATS_AT_ONCE)))
                left, at = left - len(floats), at + FLOAT_BYTES * len(floats)
                work += len(floats) // _FLOATS_PER_VALUE
                continue
            (value,), at = number.unpack_from(data, at + 1), at + 1 + number.size
        elif marker >= 0xF0:
            value, at = marker - 0x100, at + 1
        elif marker in _CONSTANTS:
            value, at = _CONSTANTS[marker], at + 1
        elif marker == _UUID:
            value, at = revive(_read_uuid(data, at + 1)), at + 1 + _UUID_BYTES
            memory += _CONTAINER_BYTES
        else:
            if marker < _NULL:
                inner, size, at = _TINY[marker & 0xF0], marker & 0x0F, at + 1
            else:
                inner, size, at = _read_size(data, at)
            if inner not in (_STRING, _BYTES):
                outer.append((kind, tag, left, items))
                kind, left, items = inner, 2 * size if inner == _MAP else size, []
                if inner == _STRUCTURE:
                    tag, at = data[at], at + 1
                memory += _CONTAINER_BYTES + _ITEM_BYTES * left  # before the items are decoded
                if (announced := announced + size) > values_max or len(outer) >= DEPTH_MAX:
                    raise _beyond_bounds(announced, values_max)
                continue
            begin, at, work = at, at + size, work + size // _BYTES_PER_VALUE
            if at > len(data):
                raise IndexError
            if size > _LONG_BYTES:
                value = yield from _long_value(inner, memoryview(data)[begin:at], claim)
            else:
                value = data[begin:at].decode() if inner == _STRING else data[begin:at]
                memory += value.__sizeof__()
        items.append(value)
        left -= 1
    if at > len(data):
        raise IndexError
    if at < len(data):
        raise Violation("The message has trailing bytes")
    claim(memory)
    return Structure(tag, items)


def _starts_floats(data: bytes, at: int) -> bool:
    return data[at : at + FLOAT_BYTES * PACKED_ITEMS_MIN : FLOAT_BYTES] == _FLOAT_RUN


def _read_uuid(data: bytes, at: int) -> UUID:
    if at + _UUID_BYTES > len(data):
        raise IndexError
    return UUID(bytes=data[at : at + _UUID_BYTES])


def _read_size(data: bytes, at: int) -> tuple[int, int, int]:
    """Return the kind and the size of the value at ``at``, and the offset of its content."""
    if data[at] not in _SIZES:
        raise Violation(f"Unknown PackStream marker {data[at]:02X}")
    kind, number = _SIZES[data[at]]
    return kind, number.unpack_from(data, at + 1)[0], at + 1 + number.size


def _beyond_bounds(values: int, values_max: float) -> TooLarge:
    if values > values_max:
        return TooLarge(f"The message has more than {values_max} values", limit=values_max)
    return TooLarge(f"The message is nested more than {DEPTH_MAX} deep", limit=DEPTH_MAX)


def _long_value(
    kind: int, content: memoryview, claim: AddMemory
) -> Generator[None, None, str | bytes]:
    """Decode a long string or byte string, once its memory is claimed."""
    if kind == _BYTES:
        claim(len(content))
        return bytes(content)
    text = TextSize()
    for start in range(0, len(content), _LONG_BYTES):
        text.add_utf8(bytes(content[start : start + _LONG_BYTES]))
        yield
    claim(text.size_bytes, text.scratch_bytes)
    return str(content, "utf-8")


def _map_of(items: list[Any]) -> dict[str, Any]:
    """Build a map from alternating keys and values."""
    entries = {}
    for at in range(0, len(items), 2):
        if type(key := items[at]) is not str:
            raise Violation("The keys of a map must be strings")
        entries[key] = items[at + 1]
    return entries


def _long_map(items: list[Any]) -> Generator[None, None, dict[str, Any]]:
    entries: dict[str, Any] = {}
    for start in range(0, len(items), _MAP_ITEMS):
        entries |= _map_of(items[start : start + _MAP_ITEMS])
        yield
    return entries
