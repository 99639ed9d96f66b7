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
from kotoba_server.cli.exports.targets import DELIMITERS, STDOUT, Target, row_writer
from kotoba_server.importer.model.notations import NULL_MARKERS, exact_number, number_readings
from kotoba_server.importer.progress import Meter

__all__ = ["write_result"]

Batches = Iterable[list[list[Any]]]


def write_result(
    target: Target, stream: BinaryIO, columns: Sequence[str], batches: Batches, meter: Meter
) -> list[str]:
    """Write the rows. Return notes on the values that the format could not hold as they are."""
    if target.format == "parquet":
        return _parquet(target, stream, columns, batches, meter)
    if target.format in DELIMITERS and target.name == STDOUT:
        return _delimited(stream, columns, batches, DELIMITERS[target.format], set())
    if target.format in DELIMITERS:
        with closing(Spool(target.spool_folder)) as spool:
            marked = _columns_to_mark(batches, spool)
            spooled = spool.batches(meter, "writing")
            return _delimited(stream, columns, spooled, DELIMITERS[target.format], marked)
    for rows in batches:
        objects = (dict(zip(columns, row, strict=True)) for row in rows)
        stream.write(b"".join(orjson.dumps(one) + b"\n" for one in objects))
    return []


def _columns_to_mark(batches: Batches, spool: Spool) -> set[int]:
    """Spool the rows, and return the places of the columns whose text an import would change.

    They have a formula, or else text that all looks like numbers.
    """
    formulas, digits, words = set[int](), set[int](), set[int]()
    for rows in batches:
        spool.add(rows)
        for row in rows:
            for place, value in enumerate(row_from_json(row)):
                if _is_number(value) or (text := text_of(value)) is None:
                    continue
                if is_formula(text):
                    formulas.add(place)
                elif place not in words and (text := text.strip()) not in NULL_MARKERS:
                    readings = number_readings(text).values()
                    is_numeric = any(exact_number(text, one) is not None for one in readings)
                    (digits if is_numeric else words).add(place)
    return formulas | (digits - words)


def _is_number(value: Any) -> bool:
    return type(value) is int or (type(value) is float and isfinite(value))


def _delimited(
    stream: BinaryIO, columns: Sequence[str], batches: Batches, delimiter: str, marked: set[int]
) -> list[str]:
    """Write CSV or TSV. The columns at the places ``marked`` get the type ``escaped``."""
    protected = 0

    def cell(value: Any, is_marked: bool = False) -> str | None:
        nonlocal protected
        if _is_number(value):
            return repr(value)
        text = text_of(value)
        if text is None or not (is_formula(text) or (is_marked and text[:1] in ("", "'"))):
            return text
        protected += 1
        return f"'{text}"

    marks = [place in marked for place in range(len(columns))]
    write_row = row_writer(stream, delimiter)
    write_row(cell(name + ":escaped" * mark) for name, mark in zip(columns, marks, strict=True))
    for rows in batches:
        for row in rows:
            write_row(map(cell, row_from_json(row), marks))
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
