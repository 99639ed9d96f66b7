"""Nodes or edges as a table with the importer's headers, in CSV, TSV or Parquet.

A property whose values differ in type, or would not be read back as they are, gets a JSON column.
"""

import re
from collections.abc import Iterable
from itertools import chain
from typing import Any, BinaryIO, ClassVar, Final

from cluster_core.common.spreadsheets import is_formula
from kotoba_client.arrow import arrow_array
from kotoba_client.values import value_from_json
from kotoba_server.cli.exports.properties import (
    JSON,
    common_kind,
    delimited_cell,
    delimited_kind,
    is_plain_item,
    is_vector,
    json_header,
    json_text,
    kind_of,
    plain_text,
)
from kotoba_server.cli.exports.table_batches import TableBatch
from kotoba_server.cli.exports.targets import row_writer
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.model.columns import PANDAS_INDEX

__all__ = ["DelimitedTable", "ParquetTable"]

COLUMNS_MAX: Final = 10_000
_LEADING: Final = {"nodes": (":ID", ":LABEL"), "edges": (":START_ID", ":END_ID", ":TYPE")}


class _Table:
    """Infers the type of each property. Subclasses say which type a single value needs."""

    _UNIFORM: ClassVar[tuple[type, ...]] = (int, float, bool)
    """Python types whose values all need the same column, so that one can stand for the rest."""

    def __init__(self, what: str) -> None:
        self._leading = _LEADING[what]
        self._kinds: dict[str, set[str]] = {}

    def observe(self, batch: TableBatch) -> None:
        maps = batch.properties
        types = map(type, chain.from_iterable(map(dict.values, maps)))
        varied = set()
        for name, value_type in set(zip(chain.from_iterable(maps), types, strict=True)):
            if value_type in self._UNIFORM:
                self._observe_value(name, value_type())
            else:
                varied.add(name)
        for properties in maps if varied else ():
            for name in varied.intersection(properties):
                self._observe_value(name, properties[name])
        if len(self._kinds) > COLUMNS_MAX:
            raise CommandFailed(f"more than {COLUMNS_MAX:,} property names; export as NDJSON")

    def _observe_value(self, name: str, value: Any) -> None:
        self._kinds.setdefault(name, set()).add(self._kind_of(value))

    def _kind_of(self, value: Any) -> str:
        raise NotImplementedError

    def _columns(self) -> dict[str, str]:
        return {name: common_kind(name, self._kinds[name]) for name in sorted(self._kinds)}


def _header(name: str, kind: str, *, is_typed: bool) -> str:
    return json_header(name) if kind == JSON else f"{name}:{kind}" if is_typed else name


class DelimitedTable(_Table):
    """CSV or TSV. Text that a spreadsheet would run, or a reader change, is escaped."""

    def __init__(self, what: str, delimiter: str) -> None:
        super().__init__(what)
        self._delimiter = delimiter

    def observe(self, batch: TableBatch) -> None:
        super().observe(batch)
        for label in batch.distinct_labels():
            if not is_plain_item(label) or is_formula(label):
                raise CommandFailed(f"CSV cannot hold the label {label!r}; export as NDJSON")

    def _kind_of(self, value: Any) -> str:
        return delimited_kind(value)

    def write(self, stream: BinaryIO, batches: Iterable[TableBatch]) -> None:
        columns = self._columns()
        header = [_header(name, kind, is_typed=kind != "string") for name, kind in columns.items()]
        write_row = row_writer(stream, self._delimiter)
        write_row([*self._leading, *header])
        for batch in batches:
            for *leading, properties in zip(
                *batch.leading_columns(), batch.properties, strict=True
            ):
                cells = [delimited_cell(value or None, "") for value in leading]
                cells += [
                    delimited_cell(properties.get(name), kind) for name, kind in columns.items()
                ]
                write_row(cells)


class ParquetTable(_Table):
    """Parquet. A type that Arrow cannot hold exactly is text, and is declared in the header.

    Vectors are declared too, and are lists of their coordinate type.
    """

    _UNIFORM = (int, float, bool, str)

    def __init__(self, what: str) -> None:
        super().__init__(what)
        self._as_text: set[str] = set()
        self._nested: set[str] = set()
        """Properties with a list or a tagged value, which Arrow cannot take in its JSON form."""
        self._samples: dict[str, Any] = {}
        """For each property, a value that determines its Arrow type."""

    def observe(self, batch: TableBatch) -> None:
        super().observe(batch)
        for label in batch.distinct_labels():
            if label != label.strip():  # an import would trim it
                raise CommandFailed(f"Parquet cannot hold the label {label!r}; export as NDJSON")

    def _observe_value(self, name: str, value: Any) -> None:
        super()._observe_value(name, value)
        self._samples.setdefault(name, value)
        if type(value) not in self._UNIFORM:
            self._nested.add(name)
            if not _is_native(value):
                self._as_text.add(name)

    def _kind_of(self, value: Any) -> str:
        return kind_of(value)

    def write(self, stream: BinaryIO, batches: Iterable[TableBatch]) -> None:
        import pyarrow as pa

        from kotoba_server.cli.exports.parquet import write_parquet

        columns = self._columns()
        self._as_text.update(filter(PANDAS_INDEX.fullmatch, columns))
        header = [_header(n, kind, is_typed=n in self._as_text) for n, kind in columns.items()]
        text = pa.string()
        leading = [pa.list_(text) if name == ":LABEL" else text for name in self._leading]
        samples = {n: self._cell(self._samples[n], n, kind) for n, kind in columns.items()}
        types = {name: arrow_array([sample]).type for name, sample in samples.items()}
        names = [*self._leading, *header]
        schema = pa.schema(zip(names, [*leading, *types.values()], strict=True))

        def column(name: str, maps: list[dict[str, Any]]) -> Any:
            kind, values = columns[name], [properties.get(name) for properties in maps]
            if kind != JSON and name not in self._nested and name not in self._as_text:
                return pa.array(values, types[name])
            return arrow_array([self._cell(value, name, kind) for value in values])

        def converted(batch: TableBatch) -> Any:
            arrays = list(map(pa.array, batch.leading_columns(), leading))
            maps = batch.properties
            present = set(chain.from_iterable(maps))
            arrays += [
                column(name, maps) if name in present else pa.nulls(len(maps), types[name])
                for name in columns
            ]
            return pa.RecordBatch.from_arrays(arrays, schema=schema)

        write_parquet(stream, schema, map(converted, batches))

    def _cell(self, value: Any, name: str, kind: str) -> Any:
        if value is None:
            return None
        if kind == JSON:
            return json_text(value)
        if name not in self._as_text or is_vector(value):
            return value_from_json(value)
        return list(map(plain_text, value)) if type(value) is list else plain_text(value)


def _is_native(value: Any) -> bool:
    """Return whether Arrow holds the value exactly, with times in microseconds."""
    if type(value) is list:
        return all(map(_is_native, value))
    if type(value) is not dict:
        return True
    kind, text = kind_of(value), plain_text(value)
    if re.search(r"\.\d{7}", text):
        return False
    if kind in ("date", "localdatetime") or (kind == "datetime" and text.endswith("Z")):
        return text[:4].isdigit() and text[:4] != "0000"
    return kind in ("bytes", "localtime", "float")
