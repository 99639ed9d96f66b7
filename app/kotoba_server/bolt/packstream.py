"""PackStream codec: Bolt's binary serialization format.

Encoding and decoding yield regularly and use an explicit stack, so a long value cannot stall the
event loop and a deep one cannot overflow the call stack.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, repeat
from math import inf
from operator import add
from typing import Any, Final, NamedTuple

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
from kotoba_server.gateway.rendering.nested_json import BYTES_PER_TURN, Write

__all__ = [
    "DEPTH_MAX",
    "Structure",
    "list_head",
    "pack_scalars",
    "structure_head",
    "unpack",
    "writer",
]

VALUES_PER_TURN: Final = 2_000
"""Values between yields, at one to ten microseconds each."""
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

_CONSTANTS: Final = {_NULL: None, _FALSE: False, _TRUE: True}
_DOUBLE: Final = struct.Struct(">d")
_NUMBERS: Final = {
    _FLOAT: _DOUBLE,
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
_TINY: Final = {_TINY_STRING: _STRING, _TINY_LIST: _LIST, _TINY_MAP: _MAP, _STRUCTURE: _STRUCTURE}


class Structure(NamedTuple):
    """A tagged structure: a message, or a value that has no primitive type."""

    tag: int
    fields: Sequence[Any]


def writer(convert: Callable[[Any], object]) -> Write:
    """Return an encoder for :func:`~kotoba_server.gateway.rendering.nested_json.write_nested`.

    ``convert`` maps values without a PackStream type to values with one.
    """
    return partial(_write, convert)


def _write(convert: Callable[[Any], object], value: Any, out: bytearray) -> Iterator[Any] | None:
    inner: Iterable[Any] | None = None
    kind = type(value)
    if kind is str:
        text = value.encode(errors="replace")
        out += _head(_TINY_STRING, _STRING, len(text))
        out += text
    elif kind is int:
        out += _integer(value)
    elif kind is list or kind is tuple:
        out += list_head(len(value))
        inner = _write_items(value, out)
    elif kind is dict:
        out += _head(_TINY_MAP, _MAP, len(value))
        inner = chain.from_iterable(value.items())
    elif kind is Structure:
        out += structure_head(value)
        inner = value.fields
    elif kind is float:
        out.append(_FLOAT)
        out += _DOUBLE.pack(value)
    elif value is None or kind is bool:
        out.append(_NULL if value is None else _FALSE + value)
    elif kind is bytes:
        out += _sized(_BYTES, len(value))
        out += value
    else:
        inner = (convert(value),)
    return None if inner is None else iter(inner)


def _write_items(items: Sequence[Any], out: bytearray) -> Sequence[Any] | None:
    """Write a list of floats at once. Return any other list, to be written item by item."""
    if not is_float_list(items):
        return items
    out += pack_floats(items, _FLOAT)
    return None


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
    if -16 <= value < 128:
        return value.to_bytes(signed=True)
    place = _width(value)
    return (_INTEGER + place).to_bytes() + value.to_bytes(1 << place, signed=True)


def _width(value: int) -> int:
    """Return 0, 1, 2 or 3 for an integer that needs 1, 2, 4 or 8 bytes."""
    bits = (~value if value < 0 else value).bit_length()
    return 0 if bits < 8 else 1 if bits < 16 else 2 if bits < 32 else 3


class _Header(NamedTuple):
    """The start of a list, map or structure, or of a long string or byte string.

    The ``size`` of a map counts keys and values.
    """

    kind: int
    tag: int
    size: int


def unpack(
    data: bytes,
    revive: Callable[[Structure], object],
    claim: AddMemory,
    values_max: float = inf,
) -> Generator[None, None, Structure]:
    """Decode the message in ``data``. ``revive`` converts nested structures to values.

    ``claim`` is called with the memory that each time slice has taken, or that a long string is
    about to take. It may raise. Raises Violation, and TooLarge for more than ``values_max`` values
    or :data:`DEPTH_MAX` levels.
    """
    try:
        if data[0] & 0xF0 != _STRUCTURE:
            raise Violation("A message must be a structure")
        return (yield from _unpack(_Reader(data), revive, claim, values_max))
    except (IndexError, struct.error):
        raise Violation("A message ends in the middle of a value") from None
    except UnicodeDecodeError:
        raise Violation("A string is not UTF-8") from None


def _unpack(
    reader: _Reader,
    revive: Callable[[Structure], object],
    claim: AddMemory,
    values_max: float,
) -> Generator[None, None, Structure]:
    header, reader.at = _read(reader.data, 0)
    items: list[Any] = []
    outer: list[tuple[_Header, list[Any]]] = []
    announced = header.size
    while outer or len(items) < header.size:
        if reader.work >= VALUES_PER_TURN:
            claim(reader.end_slice())
            yield
        inner = reader.scalars(items, header.size)
        if inner and inner.kind in (_STRING, _BYTES):
            items.append((yield from reader.long_value(inner, claim)))
        elif inner:
            outer.append((header, items))
            header, items = inner, []
            announced += header.size // 2 if header.kind == _MAP else header.size
            _check_bounds(announced, values_max, len(outer))
        elif outer and len(items) == header.size:
            value: object = items
            if header.kind == _MAP:
                value = yield from _map_of(items)
            elif header.kind == _STRUCTURE:
                value = revive(Structure(header.tag, items))
            header, items = outer.pop()
            items.append(value)
    if reader.at > len(reader.data):
        raise IndexError
    if reader.at < len(reader.data):
        raise Violation("The message has trailing bytes")
    claim(reader.end_slice())
    return Structure(header.tag, items)


def _check_bounds(values: int, values_max: float, depth: int) -> None:
    if values > values_max:
        raise TooLarge(f"The message has more than {values_max} values", limit=values_max)
    if depth >= DEPTH_MAX:
        raise TooLarge(f"The message is nested more than {DEPTH_MAX} deep", limit=DEPTH_MAX)


class _Reader:
    """The position in a message, and the work and memory of the current time slice."""

    __slots__ = ("_memory", "_strings", "at", "data", "work")

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = self.work = self._memory = 0
        self._strings: dict[bytes, str] = {}
        """Short strings by their encoding, so that rows share their keys."""

    def end_slice(self) -> int:
        """Start a new time slice, and return the memory of the last."""
        memory, self._memory, self.work = self._memory, 0, 0
        self._strings.clear()
        return memory

    def scalars(self, items: list[Any], size: int) -> _Header | None:
        """Append values until ``items`` has ``size``, the time slice ends or a header follows.

        A container's memory is counted by its header, so an excessive one is refused early.
        """
        data, at, strings, before = self.data, self.at, self._strings, len(items)
        left = size - before
        if left >= PACKED_ITEMS_MIN and data[at] == _FLOAT:
            items += (floats := unpack_floats(data, at, min(left, _FLOATS_AT_ONCE)))
            self.at += FLOAT_BYTES * len(floats)
            self.work += 1 + len(floats) // _FLOATS_PER_VALUE
            return None
        header = None
        for _ in range(min(left, VALUES_PER_TURN - self.work)):
            marker = data[at]
            if marker < _TINY_STRING:
                value: Any = marker
                at += 1
            elif marker < _TINY_LIST:
                encoded = data[at + 1 : (at := at + 1 + marker - _TINY_STRING)]
                if (value := strings.get(encoded)) is None:
                    value = strings[encoded] = encoded.decode()
                    self._memory += _STRING_BYTES
            elif number := _NUMBERS.get(marker):
                (value,) = number.unpack_from(data, at + 1)
                at += 1 + number.size
            else:
                value, at = _read(data, at)
                if type(value) is _Header:
                    header = value
                    if header.kind not in (_STRING, _BYTES):
                        self._memory += _CONTAINER_BYTES + _ITEM_BYTES * header.size
                    break
                self._memory += value.__sizeof__()
                if at - self.at > BYTES_PER_TURN:
                    items.append(value)
                    break
            items.append(value)
        self.work += 1 + len(items) - before + (at - self.at) // _BYTES_PER_VALUE
        self.at = at
        return header

    def long_value(self, header: _Header, claim: AddMemory) -> Generator[None, None, str | bytes]:
        """Read the string or byte string that ``header`` starts, once its memory is claimed."""
        begin, self.at = self.at, self.at + header.size
        if self.at > len(self.data):
            raise IndexError
        self.work += header.size // _BYTES_PER_VALUE
        if header.kind == _BYTES:
            claim(header.size)
            return self.data[begin : self.at]
        text = TextSize()
        for start in range(begin, self.at, _LONG_BYTES):
            text.add_utf8(self.data[start : min(start + _LONG_BYTES, self.at)])
            yield
        claim(text.size_bytes, text.scratch_bytes)
        return str(memoryview(self.data)[begin : self.at], "utf-8")


def _read(data: bytes, at: int) -> tuple[Any, int]:
    """Return the container header or less common value at ``at``, and the next offset."""
    marker = data[at]
    at += 1
    if marker >= 0xF0:
        return marker - 0x100, at
    if marker < _NULL:
        kind, size = _TINY[marker & 0xF0], marker & 0x0F
    elif marker in _CONSTANTS:
        return _CONSTANTS[marker], at
    elif marker in _SIZES:
        kind, number = _SIZES[marker]
        size, at = number.unpack_from(data, at)[0], at + number.size
    else:
        raise Violation(f"Unknown PackStream marker {marker:02X}")
    if kind == _STRUCTURE:
        return _Header(kind, data[at], size), at + 1
    if kind in (_LIST, _MAP):
        return _Header(kind, 0, 2 * size if kind == _MAP else size), at
    if size > _LONG_BYTES:
        return _Header(kind, 0, size), at
    content = data[at : at + size]
    if len(content) < size:
        raise IndexError
    return content.decode() if kind == _STRING else content, at + size


def _map_of(items: list[Any]) -> Generator[None, None, dict[str, Any]]:
    """Build a map from alternating keys and values."""
    entries: dict[str, Any] = {}
    step = 2 * VALUES_PER_TURN
    for start in range(0, len(items), step):
        if start:
            yield
        keys = items[start : start + step : 2]
        if not {str}.issuperset(map(type, keys)):
            raise Violation("The keys of a map must be strings")
        entries.update(zip(keys, items[start + 1 : start + step : 2], strict=True))
    return entries
