"""Tests of telling an exported entity from a flat JSON row."""

from kotoba_server.importer.model.row_builders import flat_fields


def test_a_typed_value_named_properties_is_a_column_unless_the_row_is_an_export():
    row = {"cid": "x", "properties": {"/": {"date": "1984-10-11"}}}
    assert flat_fields(row) == row
    assert flat_fields(row | {"labels": []}) == {}
