"""Conversion of numpy, pandas, polars and Arrow values to Python values.

These libraries are not imported here, because a caller with such a value has imported them.
"""

import re
import sys
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain
from math import isnan, nan
from types import NoneType
from typing import Any, Final, Self
from uuid import UUID

from kotoba_client.decoding import Link
from kotoba_client.extras import require
from kotoba_client.foreign_types import (
    VENDOR,
    fixed_offset,
    from_driver,
    from_opaque,
    from_tuples,
    is_instance,
)
from kotoba_client.spatial import Point
from kotoba_client.temporal import Native, Temporal
from kotoba_client.uuids import Uuid
from kotoba_client.vectors import Vector

__all__ = ["Frame", "StoredNaN", "is_float_array", "named_values", "property_values", "to_python"]

_PLAIN: Final = frozenset[type]((str, int, bool, NoneType))
_STORABLE: Final[tuple[type, ...]] = (
    *_PLAIN,
    float,
    bytes,
    date,
    time,
    timedelta,
    Temporal,
    Point,
    Link,
    Uuid,
    Vector,
)
_ABSENT: Final = object()
_MISREAD_BY_ARROW: Final = re.compile(r"\[ns|tz=(UTC|Etc/GMT)|arrow\.opaque")
"""Finds, at any depth of a type's description, the types that ``to_pylist`` would change."""
_NANOSECONDS: Final = {
    "W": 7 * 86_400 * 10**9,
    "D": 86_400 * 10**9,
    "h": 3_600 * 10**9,
    "m": 60 * 10**9,
    "s": 10**9,
    "ms": 10**6,
    "us": 10**3,
    "ns": 1,
}


class StoredNaN(float):
    """A NaN that is a value, in a pandas column of objects. Any other NaN there is a gap."""

    __slots__ = ()

    def __new__(cls, value: float = nan) -> Self:
        return super().__new__(cls, value)


def to_python(value: Any) -> Any:
    """Convert one of these libraries' values, and return any other value itself.

    An array or Series becomes a list, a data frame a list of dicts, and a missing value None. Items
    of the result may need conversion in turn. Decimals and UUIDs, which data frames from SQL and
    Parquet hold, become numbers and strings.
    """
    if isinstance(value, list | tuple):
        return from_tuples(value)
    if isinstance(value, Decimal):
        return _from_decimal(value)
    if isinstance(value, StoredNaN):
        return nan
    if isinstance(value, UUID):
        return str(value)
    if is_instance(value, "numpy", "ndarray", "generic"):
        return _from_numpy(value)
    pandas = sys.modules.get("pandas")
    if pandas and (value is pandas.NA or value is pandas.NaT):
        return None
    if is_instance(value, "pandas", "Timestamp", "Timedelta"):
        return Temporal.of(value)
    if is_instance(value, "pyarrow", "Scalar"):
        return _from_arrow_scalar(value)
    if _is_frame(value):
        frame = Frame(value)
        return list(frame.rows(0, len(frame)))
    return _column(value) if _is_column(value) else from_driver(value)


def is_float_array(value: Any) -> bool:
    """Return True for a numpy array of finite floats, such as an embedding."""
    numpy = sys.modules.get("numpy")
    if numpy is None or type(value) is not numpy.ndarray:
        return False
    return value.dtype.char in "efd" and value.ndim > 0 and bool(numpy.isfinite(value).all())


def named_values(values: Any) -> Mapping[str, Any]:
    """Return properties or parameters as a mapping. They may be None, or a row of a DataFrame."""
    if type(values) is dict:
        return values
    if is_instance(values, "pandas", "Series"):
        return dict(zip(values.index, _column(values), strict=True))
    return values or {}


def property_values(record: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the properties of an operation, with None for NaN, which is a gap in pandas."""
    if _PLAIN.issuperset(map(type, record.values())):
        return record
    return {name: None if _is_nan(value) else from_tuples(value) for name, value in record.items()}


def _is_nan(value: Any) -> bool:
    if type(value) in _PLAIN:
        return False
    if isinstance(value, Decimal):
        return value.is_nan()
    return (isinstance(value, float) or is_instance(value, "numpy", "floating")) and isnan(value)


class Frame:
    """A DataFrame, an Arrow table or stream, or dicts, read as rows of Python values.

    The levels of a pandas index count as columns, except unnamed ones of integers.
    """

    def __init__(self, data: Any) -> None:
        data = _collected(data)
        if isinstance(data, Frame):
            vars(self).update(vars(data))
            return
        self._absent: dict[str, list[bool]] = {}
        if is_instance(data, "pandas", "DataFrame"):
            if data.columns.nlevels > 1:
                raise ValueError("the columns have several levels; give each column one name")
            columns = list(_index_columns(data))
            columns += [(name, series.array) for name, series in data.items()]
        elif is_instance(data, "polars", "DataFrame"):
            columns = [(series.name, series) for series in data]
        elif _is_frame(data):
            columns = list(zip(data.column_names, data.columns, strict=True))
        else:
            names = dict.fromkeys(chain.from_iterable(row.keys() for row in data))
            columns = [(name, [row.get(name) for row in data]) for name in names]
            ragged = any(len(row) < len(names) for row in data)
            for name in names if ragged else ():
                if any(flags := [row.get(name, _ABSENT) is _ABSENT for row in data]):
                    self._absent[str(name)] = flags
        self.names = [str(name) for name, _ in columns]
        for name, count in Counter(self.names).items():
            if count > 1:
                raise ValueError(f"{count} columns are named {name!r}")
        self._columns = {str(name): column for name, column in columns}
        self._length = len(data)

    def __len__(self) -> int:
        return self._length

    def take(self, positions: Sequence[int]) -> Frame:
        """Return the rows at ``positions``, of which there is at least one."""
        part = copy(self)
        part._columns = {name: _taken(column, positions) for name, column in self._columns.items()}
        part._absent = {name: _taken(flags, positions) for name, flags in self._absent.items()}
        part._length = len(positions)
        return part

    def without(self, names: Container[str]) -> Frame:
        """Return the other columns."""
        part = copy(self)
        part.names = [name for name in self.names if name not in names]
        part._columns = {name: self._columns[name] for name in part.names}
        part._absent = {name: flags for name, flags in self._absent.items() if name not in names}
        return part

    def column(self, name: str) -> list[Any]:
        return self._slice(name, 0, self._length)

    def first_value(self, name: str) -> Any:
        """Return the first value of a column that is not missing, if there is one."""
        start, stop = 0, 1
        while start < self._length:
            for value in self._slice(name, start, stop):
                if value is not None:
                    return value
            start, stop = stop, 4 * stop
        return None

    def _slice(self, name: str, start: int, stop: int) -> list[Any]:
        return _column(self._columns[name][start:stop])

    def columns(self, start: int, stop: int) -> dict[str, list[Any]]:
        """Return the values of the rows from ``start`` to ``stop``, by column."""
        return {name: self._slice(name, start, stop) for name in self._columns}

    def absent(self, start: int, stop: int) -> dict[str, list[bool]]:
        """For each key that some dicts lack, flag those rows. Their values read as None."""
        return {name: flags[start:stop] for name, flags in self._absent.items()}

    def rows(self, start: int, stop: int) -> Iterator[dict[str, Any]]:
        columns = self.columns(start, stop)
        for at in range(min(stop, self._length) - start):
            yield {name: values[at] for name, values in columns.items()}


def _index_columns(frame: Any) -> Iterator[tuple[Any, Any]]:
    """An unnamed level gets the name that ``reset_index`` gives it."""
    index = frame.index
    for number, name in enumerate(index.names):
        level = index.get_level_values(number if name is None else name)
        if name is None and len(level) and level.inferred_type != "integer":
            free = "index" if index.nlevels == 1 else f"level_{number}"
            while free in frame or free in index.names:
                free += "_"
            yield free, _with_objects_as_text(level)
        elif name is not None and name not in frame:
            yield name, level.array


def _with_objects_as_text(level: Any) -> Any:
    """Replace the labels that no property can hold by their text, such as a period's ``2020Q1``."""
    if level.dtype.kind != "O":
        return level.array
    if (categories := getattr(level, "categories", None)) is not None:
        labels = [*_column(_with_objects_as_text(categories)), None]  # the code of a gap is -1
        return [labels[code] for code in level.codes]
    cells = zip(level, _column(level.array), strict=True)
    return [cell if _is_storable(cell) else str(label) for label, cell in cells]


def _is_storable(cell: Any) -> bool:
    items = cell if isinstance(cell, list | tuple) else [cell]
    return all(isinstance(to_python(item), _STORABLE) for item in items)


def _collected(data: Any) -> Any:
    """Return a frame as it is, a lazy one or a stream as a table, and dicts as a list."""
    if _is_frame(data) or isinstance(data, Frame):
        return data
    if is_instance(data, "polars", "LazyFrame"):
        return data.collect()
    if hasattr(data, "__arrow_c_stream__"):
        return require("pyarrow", "arrow").RecordBatchReader.from_stream(data).read_all()
    expected = "expected a pandas or polars DataFrame, an Arrow table or stream, or a list of dicts"
    if isinstance(data, Mapping | str | bytes) or not isinstance(data, Iterable):
        raise TypeError(f"{expected}, not {type(data).__name__}")
    rows = list(data)
    for position, row in enumerate(rows):
        if not isinstance(row, Mapping):
            kind, own = type(data).__name__, type(row).__name__
            raise TypeError(f"{expected}, but item {position} of this {kind} is of type {own}")
    return rows


def _taken(column: Any, positions: Sequence[int]) -> Any:
    if is_instance(column, "polars", "Series"):
        return column.gather(positions)
    if not isinstance(column, list):
        with suppress(NotImplementedError):  # Arrow cannot, for views and run-end encodings
            return column.take(positions)
        column = _column(column)
    return [column[position] for position in positions]


def _is_frame(value: object) -> bool:
    return (
        is_instance(value, "pandas", "DataFrame")
        or is_instance(value, "polars", "DataFrame")
        or is_instance(value, "pyarrow", "Table", "RecordBatch")
    )


def _is_column(value: object) -> bool:
    return (
        is_instance(value, "pandas", "Series", "Index")
        or is_instance(value, "pandas.api.extensions", "ExtensionArray")
        or is_instance(value, "polars", "Series")
        or is_instance(value, "pyarrow", "Array", "ChunkedArray")
    )


def _column(column: Any) -> list[Any]:
    """NaN is a value, except in those columns of pandas that have no other mark for a gap."""
    if is_instance(column, "polars", "Series"):
        column = _from_polars(column)
    elif is_instance(getattr(column, "dtype", None), "pandas", "ArrowDtype"):
        column = getattr(column, "array", column).__arrow_array__()
    if is_instance(column, "pyarrow", "Array", "ChunkedArray"):
        is_misread = _MISREAD_BY_ARROW.search(str(column.type))
        column = map(_from_arrow_scalar, column) if is_misread else column.to_pylist()
    elif not isinstance(column, list):
        return list(map(_pandas_cell, column.tolist()))
    return list(map(_cell, column))


def _cell(value: Any) -> Any:
    is_ready = type(value) in _PLAIN or type(value) is float or is_float_array(value)
    return value if is_ready else to_python(value)


def _pandas_cell(value: Any) -> Any:
    if type(value) in _PLAIN:
        return value
    cell = _cell(value)
    return None if type(cell) is float and isnan(cell) and type(value) is not StoredNaN else cell


def _from_decimal(value: Decimal) -> int | float | Decimal:
    """Return an int if there are no decimal places, else a float with the same digits.

    A value that would lose digits is returned as it is, and refused when it is encoded.
    """
    if value.is_nan():
        return nan
    exponent = value.as_tuple().exponent
    is_integer = -(2**63) <= value < 2**63 and value == int(value)
    has_places = isinstance(exponent, int) and exponent < 0
    if (has_places or not is_integer) and Decimal(repr(float(value))) == value:
        return float(value)
    return int(value) if is_integer else value


def _from_polars(series: Any) -> Any:
    """Return a list, or an Arrow array for values that ``to_list`` would change.

    It drops nanoseconds. It also computes local times by polars' own rules for the zone, and then
    attaches Python's, which moves the instant wherever the two differ.
    """
    described = str(series.dtype)
    if "'ns'" in described or "Time" in described or "arrow.opaque" in described:
        return series.to_arrow()
    if name := getattr(series.dtype, "time_zone", None):  # spares pyarrow
        from zoneinfo import ZoneInfo  # imported lazily to keep CLI startup fast

        offset = fixed_offset(name)
        zone = datetime.strptime(offset, "%z").tzinfo if offset else ZoneInfo(name)
        instants = series.dt.convert_time_zone("UTC").to_list()
        return [instant and instant.astimezone(zone) for instant in instants]
    return series.to_arrow() if "time_zone='" in described else series.to_list()


def _from_numpy(value: Any) -> Any:
    kind = value.dtype.kind
    if value.ndim:
        return list(value) if kind in "mMV" else from_tuples(value.tolist())
    if is_instance(value, "numpy", "ndarray"):
        return None if value is sys.modules["numpy"].ma.masked else to_python(value[()])
    if kind in "mM":
        return _from_numpy_time(value)
    if value.dtype.names:
        return {name: value[name] for name in value.dtype.names}
    if kind == "c":
        return complex(value)
    return float(value) if kind == "f" else value.item()  # item() keeps a longdouble


def _from_numpy_time(value: Any) -> Temporal | None:
    numpy = sys.modules["numpy"]
    if numpy.isnat(value):
        return None
    unit, step = numpy.datetime_data(value.dtype)
    if value.dtype.kind == "M":
        is_date = unit in ("Y", "M", "W", "D")
        text = str(numpy.datetime_as_string(value, unit="D" if is_date else _clock_unit(unit)))
        sign = "+" if text.find("-") > 4 else ""  # ISO 8601 requires it after the year 9999
        return Temporal("date" if is_date else "localdatetime", sign + text)
    count = int(value.astype("int64")) * step
    if unit in ("Y", "M"):
        return Temporal("duration", f"P{count}{unit}")
    if unit not in _NANOSECONDS:
        raise TypeError(f"a timedelta64 needs a unit from years to nanoseconds: {value!r}")
    return Temporal.of_duration(count * _NANOSECONDS[unit])


def _clock_unit(unit: str) -> str:
    return "s" if unit in ("h", "m") else unit if unit in _NANOSECONDS else "ns"


def _from_arrow_scalar(scalar: Any) -> Any:
    """Like ``as_py``, which drops or refuses nanoseconds, and takes some offsets for zones."""
    pa = sys.modules["pyarrow"]
    if not scalar.is_valid:
        return None
    if isinstance(scalar, pa.DictionaryScalar):
        return _from_arrow_scalar(scalar.value)
    if isinstance(scalar, pa.ListScalar):
        return list(map(_from_arrow_scalar, scalar.values))
    if isinstance(scalar, pa.StructScalar):
        return {name: _from_arrow_scalar(field) for name, field in scalar.items()}
    if getattr(scalar.type, "vendor_name", None) == VENDOR:
        return from_opaque(scalar.type.type_name, scalar.value.as_py())
    if isinstance(scalar, pa.TimestampScalar) and (offset := fixed_offset(scalar.type.tz or "")):
        scalar = pa.scalar(scalar.value, pa.timestamp(scalar.type.unit, offset))
    if getattr(scalar.type, "unit", None) != "ns":
        return from_tuples(scalar.as_py())
    if isinstance(scalar, pa.DurationScalar):
        return Temporal.of_duration(scalar.value)
    is_time = isinstance(scalar, pa.Time64Scalar)
    coarse = pa.time64("us") if is_time else pa.timestamp("us", scalar.type.tz)
    microseconds, nanosecond = divmod(scalar.value, 1000)
    native: Native = pa.scalar(microseconds, coarse).as_py()
    return Temporal.of(native, nanosecond)
