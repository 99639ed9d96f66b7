"""Conversion of Arrow arrays to the JSON of property values.

Temporal arrays are read as integers, because Python's types have neither nanoseconds nor years
beyond 9999.
"""

from collections.abc import Callable
from decimal import Decimal
from itertools import islice
from math import isnan
from typing import Any, Final, TypeAlias

import orjson
import pyarrow as pa
import pyarrow.compute as pc

from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import Date, Duration, LocalDateTime, LocalTime, zoned
from cluster_core.graph.model.temporal.types import DAY_NS
from cluster_core.graph.model.temporal.zones import zone_from_text
from cluster_core.graph.model.values import INT_MAX, INT_MIN, value_to_json
from kotoba_client.foreign_types import VENDOR, fixed_offset, from_opaque
from kotoba_client.values import to_json
from kotoba_server.importer.model.columns import BadValue

__all__ = ["Converter", "converter", "expanded_bytes", "is_exact_text"]

Converter: TypeAlias = Callable[[Any], list[Any]]
"""Converts an array. An unusable cell becomes an instance of :class:`BadValue`."""

_UNIT_NS: Final = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_LISTS: Final = (
    pa.ListType,
    pa.LargeListType,
    pa.FixedSizeListType,
    pa.ListViewType,
    pa.LargeListViewType,
)
_TEXTS: Final = (pa.string(), pa.large_string(), pa.string_view())
_BINARIES: Final = (pa.binary(), pa.large_binary(), pa.binary_view())


def converter(kind: Any, *, is_declared: bool, in_list: bool = False) -> Converter:
    """Return the converter for an Arrow type. Raises BadValue if no property has that type.

    If the column ``is_declared`` to have a type, large numbers become text, so no digit is lost.
    """
    if pa.types.is_dictionary(kind):
        return _decoded(converter(kind.value_type, is_declared=is_declared, in_list=in_list))
    if isinstance(kind, _LISTS) and not pa.types.is_map(kind) and not in_list:
        return _lists(converter(kind.value_type, is_declared=is_declared, in_list=True))
    if convert := _value_converter(kind):
        return _each(convert)
    if is_exact_text(kind):
        return _texts if is_declared and kind.type_name != "json" else _exact(kind.type_name)
    if isinstance(kind, pa.JsonType | pa.Bool8Type) or kind in _TEXTS:
        return _texts
    if pa.types.is_decimal(kind) or kind == pa.uint64():
        return _each(_digits if is_declared else _number(is_whole=getattr(kind, "scale", 0) <= 0))
    if pa.types.is_floating(kind):
        return _floats
    if pa.types.is_integer(kind) or kind in (pa.bool_(), pa.null()):
        return _as_they_are
    if pa.types.is_temporal(kind):
        return _temporals(kind)
    raise BadValue(f"a {'list' if in_list else 'property'} cannot hold {str(kind)[:80]}")


def _value_converter(kind: Any) -> Callable[[Any], Any] | None:
    """Return the conversion of one UUID, byte array or point, or None for another type."""
    if isinstance(kind, pa.UuidType):
        return str
    if kind in _BINARIES or pa.types.is_fixed_size_binary(kind):
        return value_to_json
    if pa.types.is_struct(kind) and kind.names == ["srid", "x", "y", "z"]:
        return lambda fields: value_to_json(Point.from_map(fields))
    return None


def is_exact_text(kind: Any) -> bool:
    """Test for the type in which the client's ``to_arrow`` keeps values that Arrow would change."""
    return isinstance(kind, pa.OpaqueType) and kind.vendor_name == VENDOR


def expanded_bytes(array: Any) -> int:
    """Estimate the size of an array with its dictionaries decoded."""
    if isinstance(array.type, _LISTS) and not pa.types.is_map(array.type):
        return len(array) + expanded_bytes(array.flatten())
    if pa.types.is_dictionary(array.type):
        values = _entries(array)
        if values.type in (*_TEXTS, *_BINARIES):
            return int(pc.sum(pc.binary_length(values).take(array.indices)).as_py() or 0)
        return int(array.indices.nbytes)
    return max(len(array), int(array.nbytes))


def _entries(array: Any) -> Any:
    """Return the dictionary of an array, in a type that supports ``take``."""
    entries = array.dictionary
    if entries.type == pa.string_view():
        return entries.cast(pa.large_string())
    return entries.cast(pa.large_binary()) if entries.type == pa.binary_view() else entries


def _as_they_are(array: Any) -> list[Any]:
    values: list[Any] = array.to_pylist()
    return values


def _tried(convert: Callable[[Any], Any], value: Any) -> Any:
    try:
        return None if value is None else convert(value)
    except UnicodeDecodeError:
        return BadValue("not UTF-8")
    except (BadValue, ValueError) as error:
        return BadValue(str(error))


def _each(convert: Callable[[Any], Any]) -> Converter:
    return lambda array: [_tried(convert, value) for value in array.to_pylist()]


def _texts(array: Any) -> list[Any]:
    try:
        return _as_they_are(array)
    except UnicodeDecodeError:
        return [_tried(lambda scalar: scalar.as_py(), scalar) for scalar in array]


def _exact(type_name: str) -> Converter:
    return _each(lambda text: orjson.loads(to_json(from_opaque(type_name, text))))


def _floats(array: Any) -> list[Any]:
    array = array.cast(pa.float64())
    return _as_they_are(array) if pc.all(pc.is_finite(array)).as_py() else _each(_float)(array)


def _float(number: float) -> Any:
    """Return None for NaN, which pandas uses for a missing value."""
    return None if isnan(number) else value_to_json(number)


def _digits(number: Decimal | int) -> str:
    return format(Decimal(number), "f")


def _number(*, is_whole: bool) -> Callable[[Decimal | int], int | float]:
    def convert(number: Decimal | int) -> int | float:
        if is_whole and INT_MIN <= number <= INT_MAX:
            return int(number)
        if not is_whole and Decimal(repr(float(number))) == number:
            return float(number)
        raise BadValue(
            f"{number} has too many digits; map the column to :string to keep them, or to :float "
            "to round"
        )

    return convert


def _decoded(convert: Converter) -> Converter:
    """Convert each used dictionary entry once, so that equal cells share their memory."""

    def decode(array: Any) -> list[Any]:
        used = array.indices.unique().drop_null()
        entries = convert(_entries(array).take(used))
        values = dict(zip(used.to_pylist(), entries, strict=True))
        return list(map(values.get, array.indices.to_pylist()))

    return decode


def _lists(convert: Converter) -> Converter:
    def regroup(array: Any) -> list[Any]:
        flat = convert(array.flatten())
        items = iter(flat)
        lengths = pc.list_value_length(array).to_pylist()
        lists = [None if length is None else list(islice(items, length)) for length in lengths]
        if BadValue not in map(type, flat):
            return lists
        return [next((i for i in one or () if isinstance(i, BadValue)), one) for one in lists]

    return regroup


def _temporals(kind: Any) -> Converter:
    if pa.types.is_interval(kind):
        return _each(lambda one: value_to_json(Duration(one.months, one.days, 0, one.nanoseconds)))
    make = _constructor(kind)
    is_days = pa.types.is_date32(kind)
    unit_ns = DAY_NS if is_days else _UNIT_NS[getattr(kind, "unit", "ms")]
    integers = pa.int32() if kind.bit_width == 32 else pa.int64()
    convert = _each(lambda count: value_to_json(make(count * unit_ns)))
    return lambda array: convert(array.view(integers))


def _constructor(kind: Any) -> Callable[[int], Any]:
    """Return the function that builds a value of a temporal Arrow type from nanoseconds."""
    if pa.types.is_date(kind):
        return lambda nanos: Date(nanos // DAY_NS)
    if pa.types.is_time(kind):
        return LocalTime
    if pa.types.is_duration(kind):
        return lambda nanos: Duration(nanos=nanos)
    if not kind.tz:
        return lambda nanos: LocalDateTime(*divmod(nanos, DAY_NS))
    try:
        zone = zone_from_text(fixed_offset(kind.tz) or kind.tz)
    except ValueError as error:
        raise BadValue(str(error)) from None
    return lambda nanos: zoned(nanos, zone)
