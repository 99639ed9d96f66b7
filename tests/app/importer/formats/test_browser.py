"""Tests of the JSON that Neo4j Browser exports."""

import json

import pytest

from tests.app.importer.formats.reading import graph

ELY = {"identity": 0, "labels": ["Town"], "properties": {"name": "Ely"}}
RYE = {"identity": 1, "labels": [], "properties": {"n": {"low": -1, "high": 0}}}
ROAD = {"identity": 0, "start": 0, "end": 1, "type": "ROAD", "properties": {"km": 9}}
SEGMENT = {"start": ELY, "relationship": ROAD, "end": RYE}


@pytest.mark.parametrize(
    "records",
    [
        [{"a": ELY, "r": None, "b": None}, {"a": ELY, "r": ROAD, "b": RYE}],
        [{"p": {"start": ELY, "end": RYE, "segments": [SEGMENT], "length": 1}}] * 2,
        [{"count": 2, "roads": [ROAD], "towns": [ELY, RYE]}],
    ],
)
@pytest.mark.parametrize("order", [list, reversed])
def test_each_element_of_the_records_is_read_once(tmp_path, records, order):
    records = json.loads(json.dumps(records), object_pairs_hook=lambda pairs: dict(order(pairs)))
    (path := tmp_path / "records.json").write_text(json.dumps(records), "utf-8-sig")
    assert sorted(graph(path), key=lambda row: (len(row), row[0])) == [
        ("0", ["Town"], {"name": "Ely"}),
        ("1", [], {"n": 2**32 - 1}),
        ("0", "ROAD", "1", {"km": 9}),
    ]
