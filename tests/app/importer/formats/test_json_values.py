"""The values of JSON that are no properties as they stand: NaN, nested ones, and dates."""

import json

import pytest

from tests.app.importer.planned import planned, rows_of

LAYOUTS = {
    "lines": lambda values: {"id": "a", **values},
    "entity": lambda values: {"cid": "a", "labels": [], "properties": values},
    "graph": lambda values: {"nodes": [{"id": "a", **values}], "links": []},
    "wrapped": lambda values: {"nodes": [{"id": "a", "properties": values}], "links": []},
    "apoc": lambda values: {"type": "node", "id": "a", "properties": values},
}


def file_of(layout, **values):
    name = "a.jsonl" if layout in ("lines", "entity") else "a.json"
    return {name: json.dumps(LAYOUTS[layout](values))}


def row_of(folder, files, *columns):
    (row,) = rows_of(folder, files, [*files], columns=columns)
    return row


@pytest.mark.parametrize("layout", LAYOUTS)
def test_nan_and_an_empty_object_are_missing(tmp_path, layout):
    files = file_of(layout, a=float("nan"), b={}, c="NaN", d=float("inf"))
    found = list(map(row_of(tmp_path, files).properties.get, "abcd"))
    assert found == [None, None, "NaN", {"/": {"float": "Infinity"}}]


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("value", [{"town": "Oslo"}, [{"town": "Oslo"}], [[1, 2]]], ids=str)
def test_a_nested_value_fails_with_remedies_that_work(tmp_path, layout, value):
    files = file_of(layout, home=value)
    as_text, ignored = row_of(tmp_path, files).why.split("'")[1::2]
    assert json.loads(row_of(tmp_path, files, as_text).properties["home"]) == value
    assert "home" not in row_of(tmp_path, files, ignored).properties


@pytest.mark.parametrize("layout", ["lines", "graph", "wrapped", "apoc"])
@pytest.mark.parametrize("infers", [False, True])
def test_a_date_gets_a_hint_that_works(tmp_path, layout, infers):
    files = file_of(layout, born="1815-12-10", size="7")
    (source, _), *_ = planned(tmp_path, files, [*files], infer_types=infers)
    columns = [hint.split("'")[1] for hint in source.hints]
    assert columns == ["born=born:date", *["size=size:int"] * infers]
    (source, [row]), *_ = planned(tmp_path, files, [*files], columns=columns, infer_types=infers)
    assert (row.properties["born"], source.hints) == ({"/": {"date": "1815-12-10"}}, ())
