"""Writers of Cypher results: CSV, TSV, Parquet and NDJSON.

A file imports with the values and types of the result, as far as properties can hold them. Text
for stdout is streamed instead, so its columns keep their names and get no types.
"""

from collections.abc import Iterable, Sequence
from contextlib import closing
from math import isfinite
from typing import Any, BinaryIO

import orjson

from cluster_core.common.spreadsheets import is_formula
from kotoba_client.arrow import text_of
from kotoba_client.cypher import row_from_json
from kotoba_server.cli.exports.delimited_results import DelimitedResult, protection_notes
from kotoba_server.cli.exports.properties import is_own_header, json_header, json_text
from kotoba_server.cli.exports.spool import Spool
from kotoba_server.cli.exports.targets import DELIMITERS, STDOUT, Target, row_writer
from kotoba_server.importer.progress import Meter

__all__ = ["write_result"]

Batches = Iterable[list[list[Any]]]


def write_result(
    target: Target, stream: BinaryIO, columns: Sequence[str], batches: Batches, meter: Meter
) -> list[str]:
    """Write the rows. Return notes on the values that the format could not hold as they are."""
    if target.format in DELIMITERS and target.name == STDOUT:
        return _stream_delimited(stream, columns, batches, DELIMITERS[target.format])
    if target.format not in DELIMITERS and target.name != STDOUT:
        columns, batches = _with_importable_names(columns, batches)
    if target.format == "ndjson":
        for rows in batches:
            objects = (dict(zip(columns, row, strict=True)) for row in rows)
            stream.write(b"".join(orjson.dumps(one) + b"\n" for one in objects))
        return []
    with closing(Spool(target.spool_folder)) as spool:
        if target.format == "parquet":
            from kotoba_server.cli.exports.parquet_results import ParquetResult

            table: DelimitedResult | ParquetResult = ParquetResult(columns)
        else:
            table = DelimitedResult(columns, DELIMITERS[target.format], spool.peek)
        for rows in batches:
            spool.add(rows)
            table.observe(rows)
        return table.write(stream, spool.batches(meter, "writing"))


def _with_importable_names(columns: Sequence[str], batches: Batches) -> tuple[list[str], Batches]:
    """Turn a column into JSON if an import would find a type or a role in its name."""
    places = [place for place, name in enumerate(columns) if not is_own_header(name)]

    def encoded(rows: list[list[Any]]) -> list[list[Any]]:
        return [
            [
                json_text(value) if place in places and value is not None else value
                for place, value in enumerate(row)
            ]
            for row in rows
        ]

    header = [json_header(name) if place in places else name for place, name in enumerate(columns)]
    return header, map(encoded, batches) if places else batches


def _stream_delimited(
    stream: BinaryIO, columns: Sequence[str], batches: Batches, delimiter: str
) -> list[str]:
    protected = 0

    def cell(value: Any) -> str | None:
        nonlocal protected
        if type(value) is int or (type(value) is float and isfinite(value)):
            return repr(value)
        text = text_of(value)
        if text is None or not is_formula(text):
            return text
        protected += 1
        return f"'{text}"

    write_row = row_writer(stream, delimiter)
    write_row(map(cell, columns))
    for rows in batches:
        for row in rows:
            write_row(map(cell, row_from_json(row)))
    return protection_notes(protected)
