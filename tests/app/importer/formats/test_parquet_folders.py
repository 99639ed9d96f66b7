"""Tests of Parquet datasets, and of globs over folders."""

import math

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.app.importer.formats.reading import properties, read, refusal

ROWS = [
    {"id": "a", "year": 9, "land": "Côte/Ouest"},
    {"id": "b", "year": 10, "land": "NA"},
    {"id": "c", "year": 10},
]


@pytest.fixture
def dataset(tmp_path):
    folder = tmp_path / "ports"
    pq.write_to_dataset(pa.Table.from_pylist(ROWS), folder, partition_cols=["year", "land"])
    for name in ("_SUCCESS", "._SUCCESS.crc", "_temporary/0/part.parquet"):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch()
    return folder


@pytest.mark.parametrize(
    "pattern", ["", "*/*/*.parquet", "**/*.parquet", "year=*/*/*", "*", "../p*s"]
)
def test_the_names_of_folders_are_columns(dataset, pattern):
    assert properties(dataset / pattern) == ROWS


def test_a_partition_column_can_be_mapped(dataset):
    assert properties(dataset, columns=["year=year:string"])[0]["year"] == "9"


def test_rows_are_numbered_through_all_parts(tmp_path):
    for number, values in enumerate([[1.0, 2.0], [], [math.inf, 3.0]]):
        pq.write_table(pa.table({"x": pa.array(values, "float")}), tmp_path / f"{number}.parquet")
    assert [row.line for row in read(tmp_path)] == [1, 2, 3, 4]
    assert properties(tmp_path)[2:] == [{"x": {"/": {"float": "Infinity"}}}, {"x": 3.0}]


def test_a_folder_that_is_not_one_dataset_is_refused(dataset):
    pq.write_table(pa.table({"other": [1]}), dataset / "z.parquet")
    assert "z.parquet has other" in refusal(dataset)
    (dataset / "z.parquet").write_bytes(b"PAR1\x15cut")
    assert "z.parquet: not a complete" in refusal(dataset)
    (dataset / "z.parquet").rename(dataset / "z.csv").write_text("a\n")
    assert "holds z.csv" in refusal(dataset)
    (dataset / "_delta_log").mkdir()
    assert "Delta Lake" in refusal(dataset)


def test_a_glob_may_be_in_any_component(tmp_path):
    for day in (10, 9):
        (tmp_path / f"day{day}").mkdir()
        (tmp_path / f"day{day}/a.csv").write_text(f"n,m\n{day},x\n")
        (tmp_path / f"day{day}/_SUCCESS").touch()
    assert [row["n"] for row in properties(tmp_path / "day*/*")] == [9, 10]
    assert "no such file" in refusal(tmp_path / "week*/a.csv")
