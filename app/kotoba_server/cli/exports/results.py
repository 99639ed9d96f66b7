"""Writers of Cypher results: CSV, TSV, Parquet and NDJSON."""

from collections.abc import Iterable, Sequence
from contextlib import closing
from math import isfinite
from typing import Any, BinaryIO

import orjson

from cluster_core.common.spreadsheets import is_formula
from kotoba_client.arrow import text_of
from kotoba_client.cypher import row_from_json
from kotoba_server.cli.exports.spool import Spool
from kotoba_server.cli.exports.targets import DELIMITERS, Target, row_writer
from kotoba_server.importer.progress import Meter

__all__ = ["write_result"]

Batches = Iterable[list[list[Any]]]


def write_result(
    target: Target, stream: BinaryIO, columns: Sequence[str], batches: Batches, meter: Meter
) -> list[str]:
    """Write the rows. Return notes on the values that the format could not hold as they are."""
    if target.format == "parquet":
        return _parquet(target, stream, columns, batches, meter)
    if target.format in DELIMITERS:
        return _delimited(stream, columns, batches, DELIMITERS[target.format])
    for rows in batches:
        objects = (dict(zip(columns, row, strict=True)) for row in rows)
        stream.write(b"".join(orjson.dumps(one) + b"\n" for one in objects))
    return []


def _delimited(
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
    note = (
        f"{protected:,} field{'s' * (protected != 1)} got a leading apostrophe, so that "
        "spreadsheets run no formula; Parquet and NDJSON keep text unchanged"
    )
    return [note] if protected else []


def _parquet(
    target: Target, stream: BinaryIO, columns: Sequence[str], batches: Batches, meter: Meter
) -> list[str]:
    from kotoba_server.arrow_batches import BatchSchema
    from kotoba_server.cli.exports.parquet import write_parquet

    schema = BatchSchema(columns)
    with closing(Spool(target.spool_folder)) as spool:
        for rows in batches:
            spool.add(rows)
            schema.observe(list(map(row_from_json, rows)))
        spooled = spool.batches(meter, "writing")
        converted = (schema.batch(list(map(row_from_json, rows))) for rows in spooled)
        write_parquet(stream, schema.batch([]).schema, converted)
    return [
        f"column {name!r} is written as text, because no Parquet type holds all its values"
        for name in schema.columns_as_text()
    ]
