"""Conversion of Cypher values to a pandas DataFrame, without pyarrow.

Integers and booleans with nulls get the nullable dtypes. Values that have no exact dtype, such as
nodes, lists and those of a mixed column, stay Python objects.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from kotoba_client.column_types import TemporalColumn, column_type, temporal_column
from kotoba_client.extras import require
from kotoba_client.remembered_types import remember_types
from kotoba_client.temporal import Temporal

__all__ = ["pandas_frame"]

_NAT: Final = -(1 << 63)


def pandas_frame(columns: Mapping[str, Sequence[Any]]) -> Any:
    """Return a ``pandas.DataFrame`` of decoded Cypher values, given by column."""
    pd = require("pandas", "pandas")
    frame = pd.DataFrame({name: _series(pd, values) for name, values in columns.items()})
    remember_types(frame, columns)
    return frame


def _series(pd: Any, values: Sequence[Any]) -> Any:
    kind = column_type(values)
    if kind is int:
        return pd.Series(values, dtype="Int64" if None in values else "int64")
    if kind is bool:
        return pd.Series(values, dtype="boolean" if None in values else "bool")
    if kind is float:
        return pd.Series(values, dtype="float64")
    if kind is str:
        return pd.Series(values)
    if kind is Temporal and (column := temporal_column(values)) and column.kind != "localtime":
        return _temporal_series(pd, column)
    return pd.Series(values, dtype=object)


def _temporal_series(pd: Any, column: TemporalColumn) -> Any:
    counts = pd.Series([_NAT if n is None else n for n in column.counts], dtype="int64").to_numpy()
    dtype = "timedelta64" if column.kind == "duration" else "datetime64"
    series = pd.Series(counts.view(f"{dtype}[{column.unit}]"))
    return series.dt.tz_localize("UTC").dt.tz_convert(column.zone) if column.zone else series
