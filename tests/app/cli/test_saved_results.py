"""Tests that a saved Cypher result imports unchanged, through the importer's own reader."""

import csv
import random

import pytest

from cluster_core.common.spreadsheets import is_formula
from kotoba_server.cli.exports.results import write_result
from kotoba_server.cli.exports.targets import DELIMITERS, Target
from kotoba_server.importer.model.notations import number_readings
from kotoba_server.importer.progress import metered
from tests.app.cli.saved_results import comparable, expected_properties, random_result
from tests.app.importer.formats.reading import properties, tagged


def saved(path, columns, rows):
    with path.open("wb") as stream, metered(quiet=True) as meter:
        write_result(Target(str(path), path.suffix[1:]), stream, columns, [rows], meter)
    return path


def formulas(path):
    with path.open(newline="") as file:
        rows = csv.reader(file, delimiter=DELIMITERS[path.suffix[1:]])
        return [
            text for row in rows for text in row if is_formula(text) and not number_readings(text)
        ]


@pytest.mark.parametrize("format", ["csv", "tsv", "parquet", "ndjson"])
def test_random_results_import_unchanged(tmp_path, format):
    for seed in range(150):
        columns, rows = random_result(random.Random(f"{format} {seed}"))
        path = saved(tmp_path / f"{seed}.{format}", columns, rows)
        expected = expected_properties(columns, rows)
        assert comparable(properties(f"L={path}")) == comparable(expected), f"seed {seed}"
        assert format not in DELIMITERS or not formulas(path), f"seed {seed}"


@pytest.mark.parametrize(
    ("header", "rows"),
    [
        ("p.name,count(*),size,active", [["Smith, J", 1, 2.0, True], ["NA", None, 1.5, None]]),
        ("id,label,source", [[1, "A", "x"], [1, "B", "y"]]),
        ("colour,n", [["#f00", 1], ["red", 2]]),
        ("zip:escaped,n", [["75001", 1], ["NA", 2]]),
        ("flag:escaped,n", [["true", 1]]),
        ("note:escaped,n", [["", 1], ["=A1", 2]]),
        ("zip,born:date,n:int", [["75001", tagged("date", "1984-10-11"), 1]]),
        ("name,tags:string[],ok:bool", [["Ada", ["a", "b"], True]]),
        ("name,size:float", [["Ada", 1.0], ["Ben", None]]),
        ("id:float,n:int", [[1.5, 1], [2.0, 2]]),
        ("nodeId:bool,n:int", [[True, 1], [False, 2]]),
        ("paid,valid", [[1.5, True]]),
        ("p.x:json,n:int", [[1, 1], ["1", 2]]),
        ("city:escaped,n", [["Oslo", 1], ["Rome", 2], [None, 3]]),
        ("city,n", [["Oslo", 5], ["Rome", 2], [None, 1]]),
        ("city,n", [["Oslo", 5], [None, 5]]),
        ("city:escaped,n,size", [["Oslo", 5, 0.1], ["Rome", 2, 0.2], [None, 1, 0.3]]),
        ("city:escaped,n", [["Oslo", 1], ["Total", 1]]),
        ("n:json", [[1], [None]]),
    ],
)
def test_a_header_has_only_the_types_that_an_import_needs(tmp_path, header, rows):
    columns = [field.partition(":")[0] for field in header.split(",")]
    path = saved(tmp_path / "r.csv", columns, rows)
    assert path.read_text().splitlines()[0] == header
    assert comparable(properties(path)) == comparable(expected_properties(columns, rows))


@pytest.mark.parametrize(
    ("label", "header"),
    [("Person", "personid:float"), ("Pa", "PAID:float"), ("Pa", "paid"), ("Inval", "invalid")],
)
def test_floats_import_unchanged_under_a_label_that_their_name_begins_with(tmp_path, label, header):
    name = header.partition(":")[0]
    path = saved(tmp_path / "r.csv", [name], [[1.5], [2.0]])
    assert path.read_text().splitlines()[0] == header
    assert repr(properties(f"{label}={path}")) == repr([{name: 1.5}, {name: 2.0}])


def test_values_that_no_property_can_hold_import_as_json_text(tmp_path):
    path = saved(tmp_path / "r.csv", ["map", "nested"], [[{"a": 1}, [[1], [2]]]])
    assert path.read_text().startswith("map,nested\n")
    assert properties(path) == [{"map": '{"a": 1}', "nested": "[[1], [2]]"}]
