"""Order-preserving (memcomparable) encoding: one total order over all values, as byte keys.

null < bool < number < string < bytes < link < list < datetime < localdatetime < date < time <
localtime < duration < point < vector < UUID. Keys are prefix-free, so they can be concatenated, and
the complement of a key sorts in reverse. Equal keys mean equal values in the sense of ``eq``: 1
equals 1.0 but not true. Every NaN has the same key, which follows infinity.
"""

from math import isnan
from struct import Struct
from typing import Final

from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import Temporal
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Link, Value
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["NAN_KEY", "family_range", "order_key"]

_F64: Final = Struct(">d").pack
_U16: Final = Struct(">H").pack
_NUMBER_KEY: Final = Struct(">cdH").pack
_EXACT_MAX: Final = 1 << 53
_COMPLEMENT: Final = bytes(range(255, -1, -1))
_RESIDUE_ZERO: Final = 1 << 15

_END: Final = b"\0"
_NULL: Final = b"\1"
_FALSE: Final = b"\2"
_TRUE: Final = b"\3"
_NUMBER: Final = b"\4"
_STRING: Final = b"\5"
_BYTES: Final = b"\6"
_LINK: Final = b"\7"
_LIST: Final = b"\x08"
_TEMPORAL: Final = {
    "datetime": b"\x09",
    "localdatetime": b"\x0a",
    "date": b"\x0b",
    "time": b"\x0c",
    "localtime": b"\x0d",
    "duration": b"\x0e",
}
_POINT: Final = b"\x0f"
_VECTOR: Final = b"\x10"
_UUID: Final = b"\x11"

NAN_KEY: Final = _NUMBER + b"\xff\xf8" + bytes(6) + _U16(_RESIDUE_ZERO)


def order_key(value: Value) -> bytes:
    """Return bytes that sort as ``value`` does."""
    if type(value) is int and 0 <= value <= _EXACT_MAX:  # as in _number: set the sign bit
        return _NUMBER_KEY(_NUMBER, -float(value), _RESIDUE_ZERO)
    if isinstance(value, str):
        return _STRING + _terminated(value.encode("utf-8", "surrogatepass"))
    if value is None:
        return _NULL
    if isinstance(value, bool):
        return _TRUE if value else _FALSE
    if isinstance(value, int | float):
        return NAN_KEY if isnan(value) else _NUMBER + _number(value)
    if isinstance(value, Link):
        return _LINK + _terminated(value.cid)
    if isinstance(value, bytes):
        return _BYTES + _terminated(value)
    if isinstance(value, list):
        return _LIST + b"".join(map(order_key, value)) + _END
    return _typed_key(value)


def _typed_key(value: Temporal | Point | VectorValue | UuidValue) -> bytes:
    if isinstance(value, Temporal):
        return _TEMPORAL[value.name] + b"".join(map(_temporal_part, value.order()))
    if isinstance(value, Point):  # the SRID determines the number of coordinates
        return _POINT + _U16(value.srid) + b"".join(map(_number, value.coordinates))
    if isinstance(value, VectorValue):
        return _VECTOR + value.order()
    return _UUID + value.data


def _temporal_part(part: int | str) -> bytes:
    """Encode a string, or an integer of any size. An integer starts with 128 plus its length, or
    128 minus its length if it is negative.
    """
    if isinstance(part, str):
        return _terminated(part.encode())
    size = (part.bit_length() + 7) // 8
    digits = (part % (1 << 8 * size)).to_bytes(size)
    return bytes((128 - size if part < 0 else 128 + size,)) + digits


def _number(value: float) -> bytes:
    """Encode the nearest float, then an integer's rounding error (at most 512 for 64 bits)."""
    nearest = float(value)
    raw = _F64(nearest + 0.0)  # -0.0 + 0.0 is 0.0
    ordered = raw.translate(_COMPLEMENT) if raw[0] & 0x80 else bytes((raw[0] | 0x80,)) + raw[1:]
    residue = value - int(nearest) if isinstance(value, int) else 0
    return ordered + _U16(_RESIDUE_ZERO + residue)


def _terminated(raw: bytes) -> bytes:
    """Escape each zero byte as ``00 ff`` and append the terminator ``00 00``, which sorts
    lowest.
    """
    return raw.replace(b"\0", b"\0\xff") + b"\0\0"


def family_range(value: Value) -> tuple[bytes, bytes]:
    """Return the half-open key range of the type family of ``value``, without NaN."""
    if isinstance(value, bool):
        return _FALSE, _NUMBER
    if isinstance(value, int | float):
        return _NUMBER, NAN_KEY
    tag = order_key(value)[0]
    return bytes((tag,)), bytes((tag + 1,))
