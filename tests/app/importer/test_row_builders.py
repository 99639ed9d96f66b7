"""Tests of telling an exported entity from a flat JSON row."""

from pathlib import Path

from kotoba_server.importer.model.row_builders import flat_fields
from kotoba_server.importer.model.sources import Source


def test_a_typed_value_named_properties_is_a_column_unless_the_row_is_an_export():
    source = Source(path=Path("n.ndjson"), kind="nodes", format="ndjson")
    row = {"cid": "x", "properties": {"/": {"date": "1984-10-11"}}}
    assert flat_fields(source, row) == row
    assert flat_fields(source, row | {"labels": []}) == {}
