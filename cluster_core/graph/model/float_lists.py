"""Packed lists of floats, such as embeddings.

PackStream encodes a float as a marker byte and eight big-endian bytes. These functions recognize
and convert a whole list with a few calls into C.
"""

import struct
from collections.abc import Sequence
from operator import countOf
from typing import Any, Final

__all__ = [
    "FLOAT_BYTES",
    "PACKED_ITEMS_MIN",
    "is_float_list",
    "is_vector",
    "pack_floats",
    "unpack_floats",
]

FLOAT_BYTES: Final = 9
PACKED_ITEMS_MIN: Final = 8
"""A shorter list is faster item by item."""


def is_float_list(items: Sequence[Any]) -> bool:
    """Return True if ``items`` are only floats, and enough to be worth packing."""
    return (
        len(items) >= PACKED_ITEMS_MIN
        and type(items[0]) is float
        and countOf(map(type, items), float) == len(items)
    )


def is_vector(value: Any) -> bool:
    """Return True if ``value`` is a list of only numbers and booleans that starts with a float.

    Adding it up is three times as fast as :func:`is_float_list`. It proves that the list has no
    text, null or nested value, but not that its items are valid.
    """
    if type(value) is not list or len(value) < PACKED_ITEMS_MIN or type(value[0]) is not float:
        return False
    try:
        return type(sum(value)) is float
    except TypeError, OverflowError:
        return False


def pack_floats(floats: Sequence[float], marker: int) -> bytearray:
    """Encode ``floats``, each after ``marker``."""
    plain = struct.pack(f">{len(floats)}d", *floats)
    marked = bytearray((marker,)) * (FLOAT_BYTES * len(floats))
    for byte in range(8):
        marked[byte + 1 :: FLOAT_BYTES] = plain[byte::8]
    return marked


def unpack_floats(data: bytes, at: int, count_max: int) -> tuple[float, ...]:
    """Decode the float whose marker is at ``at`` and those that directly follow it.

    Raises ``struct.error`` if ``data`` ends inside one.
    """
    markers = data[at : at + FLOAT_BYTES * count_max : FLOAT_BYTES]
    count = len(markers) - len(markers.lstrip(markers[:1]))
    plain = bytearray(data[at : at + FLOAT_BYTES * count])
    del plain[::FLOAT_BYTES]
    return struct.unpack(f">{count}d", plain)
