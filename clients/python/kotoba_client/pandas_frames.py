"""Conversion of Cypher values to a pandas DataFrame, without pyarrow.

A column gets a dtype only if that holds each value as it is, so loading the frame again changes
nothing. Integers and booleans with nulls get the nullable dtypes. Any other column holds Python
objects: dates, integers among floats, datetimes in several zones, nodes, lists and so on.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import tzinfo
from math import isnan
from types import NoneType
from typing import Any, Final, cast

from kotoba_client.array_values import StoredNaN
from kotoba_client.column_types import TemporalColumn, temporal_column
from kotoba_client.extras import require
from kotoba_client.temporal import Temporal

__all__ = ["pandas_frame"]

_NAT: Final = -(1 << 63)


def pandas_frame(columns: Mapping[str, Sequence[Any]]) -> Any:
    """Return a ``pandas.DataFrame`` of decoded Cypher values, given by column."""
    pd = require("pandas", "pandas")
    return pd.DataFrame({name: _series(pd, values) for name, values in columns.items()})


def _series(pd: Any, values: Sequence[Any]) -> Any:
    kinds = set(map(type, values)) - {NoneType}
    if float in kinds and any(map(_is_nan, values)):
        return pd.Series([StoredNaN() if _is_nan(v) else v for v in values], dtype=object)
    if kinds == {int}:
        return pd.Series(values, dtype="Int64" if None in values else "int64")
    if kinds == {bool}:
        return pd.Series(values, dtype="boolean" if None in values else "bool")
    if kinds == {float}:
        return pd.Series(values, dtype="float64")
    if kinds == {str}:
        return pd.Series(values)
    if kinds == {Temporal} and (column := temporal_column(values)):
        return _temporal_series(pd, values, column)
    return pd.Series(values, dtype=object)


def _is_nan(value: Any) -> bool:
    return type(value) is float and isnan(value)


def _temporal_series(pd: Any, values: Sequence[Temporal | None], column: TemporalColumn) -> Any:
    distinct = {value for value in values if value is not None}
    match column.kind:
        case "date":
            return pd.Series([value and value.to_native() for value in values], dtype=object)
        case "localdatetime":
            return _counted(pd, column, "datetime64")
        case "duration" if all(value.is_timedelta() for value in distinct):
            return _counted(pd, column, "timedelta64")
        case "datetime" if zones := _zones(distinct):
            instants = _counted(pd, column, "datetime64").dt.tz_localize("UTC")
            if len(shared := set(zones.values())) == 1:
                return instants.dt.tz_convert(shared.pop())
            pairs = zip(values, instants, strict=True)
            stamps = [value and instant.tz_convert(zones[value]) for value, instant in pairs]
            return pd.Series(stamps, dtype=object)
    return pd.Series(values, dtype=object)


def _counted(pd: Any, column: TemporalColumn, dtype: str) -> Any:
    counts = pd.Series([_NAT if n is None else n for n in column.counts], dtype="int64").to_numpy()
    return pd.Series(counts.view(f"{dtype}[{column.unit}]"))


def _zones(values: set[Temporal]) -> dict[Temporal, tzinfo]:
    """Return the named zone or offset of each datetime, or nothing if Python lacks one."""
    with suppress(OverflowError, KeyError):  # beyond the years of Python, or an unknown zone
        return {value: cast("Any", value.to_native()).tzinfo for value in values}
    return {}
