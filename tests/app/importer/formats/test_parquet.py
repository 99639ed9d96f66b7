"""Tests of the Parquet and Arrow IPC readers."""

import gzip
import math
from decimal import Decimal
from uuid import UUID

import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from kotoba_client import Node, RowList
from kotoba_server.importer.formats.arrow import tables as arrow_tables
from tests.app.importer.formats.reading import graph, properties, read, refusal, tagged

NOON = 1_709_294_400
UID = "12345678-1234-5678-1234-567812345678"


def write_ipc(table, path, new=pa.ipc.new_file, compression="zstd"):
    with new(
        str(path), table.schema, options=pa.ipc.IpcWriteOptions(compression=compression)
    ) as to:
        to.write_table(table)


def write_stream(table, path):
    write_ipc(table, path, pa.ipc.new_stream, "lz4")


@pytest.fixture(params=[pq.write_table, write_ipc, write_stream])
def saved(request, tmp_path):
    def save(columns):
        path = tmp_path / "misnamed.csv"
        request.param(pa.table(columns), path)
        return path

    return save


TYPES = [
    (pa.int8(), -3, -3),
    (pa.uint64(), 2**63 - 1, 2**63 - 1),
    (pa.float32(), 1.5, 1.5),
    (pa.float64(), 2.0, 2.0),
    (pa.bool_(), False, False),
    (pa.string(), "", ""),
    (pa.large_string(), "007", "007"),
    (pa.binary(), b"\xff\0", tagged("bytes", "/wA")),
    (pa.uuid(), UUID(UID).bytes, UID),
    (pa.decimal128(9, 2), Decimal("19.90"), 19.9),
    (pa.decimal128(38, 0), Decimal(2**62 + 1), 2**62 + 1),
    (pa.date32(), -1, tagged("date", "1969-12-31")),
    (pa.date64(), 86_400_000, tagged("date", "1970-01-02")),
    (pa.time32("s"), 61, tagged("localtime", "00:01:01")),
    (pa.time64("ns"), 1, tagged("localtime", "00:00:00.000000001")),
    (pa.timestamp("ns"), -1, tagged("localdatetime", "1969-12-31T23:59:59.999999999")),
    (pa.timestamp("s", "UTC"), NOON, tagged("datetime", "2024-03-01T12:00Z")),
    (pa.timestamp("ms", "-03:30"), NOON * 1000, tagged("datetime", "2024-03-01T08:30-03:30")),
    (
        pa.timestamp("us", "Asia/Tokyo"),
        NOON * 10**6,
        tagged("datetime", "2024-03-01T21:00+09:00[Asia/Tokyo]"),
    ),
    (pa.duration("ms"), -90_500, tagged("duration", "PT-1M-30.5S")),
    (pa.list_(pa.int32()), [], []),
    (pa.list_(pa.string()), ["a;b", None], ["a;b", None]),
    (pa.large_list(pa.date32()), [0], [tagged("date", "1970-01-01")]),
    (pa.list_(pa.float32(), 2), [0.5, 1.0], [0.5, 1.0]),
    (pa.dictionary(pa.int8(), pa.string()), "red", "red"),
]


def test_native_types_are_kept(saved):
    columns = {f"c{n}": pa.array([one[1], None, one[1]], one[0]) for n, one in enumerate(TYPES)}
    expected = {f"c{n}": one[2] for n, one in enumerate(TYPES)}
    assert repr(properties(saved(columns))) == repr([expected, {}, expected])


def test_an_unusable_value_fails_only_its_row(saved):
    path = saved(
        {
            "x": [math.nan, math.inf, 1.0, 1.0, 1.0, 1.0],
            "u": pa.array([1, 1, 2**63, 1, 1, 1], pa.uint64()),
            "d": [None, None, None, Decimal("0.12345678901234567890"), None, None],
            "l": [None, None, None, None, [-math.inf], [math.nan]],
        }
    )
    first, infinite, *failed, listed, last = properties(path)
    assert infinite["x"] == {"/": {"float": "Infinity"}}
    assert listed["l"] == [{"/": {"float": "-Infinity"}}]
    assert (first, last) == ({"u": 1}, {"x": 1.0, "u": 1, "l": [None]})
    assert [why.split(";")[0] for why in failed] == [
        "u: 9223372036854775808 has too many digits",
        "d: 0.12345678901234567890 has too many digits",
    ]
    assert properties(path, columns=["d=d:string"])[3]["d"] == "0.12345678901234567890"


@pytest.mark.parametrize(
    "nested",
    [[{"a": 1}], [[[1]]], [[{"a": 1}]], pa.array([[("a", 1)]], pa.map_(pa.string(), pa.int8()))],
)
def test_a_nested_column_is_refused_unless_it_is_ignored(saved, nested):
    path = saved({"n": [1], "deep": nested})
    assert "--map 'deep=:IGNORE'" in refusal(path)
    assert properties(path, columns=["deep=:IGNORE"]) == [{"n": 1}]


def test_a_declared_type_converts_the_values(saved):
    path = saved({"born:int": [1985.0, math.nan, 1.5], "zip": [1234, 5, 6], "n:float": [1, 2, 3]})
    *good, bad = properties(path, columns=["zip=zip:string"])
    assert repr(good) == repr([{"born": 1985, "zip": "1234", "n": 1.0}, {"zip": "5", "n": 2.0}])
    assert "'1.5'" in bad


def test_ends_that_pandas_turned_into_floats_name_the_same_nodes(saved):
    path = saved({":START_ID": [1.0, 2.0], ":END_ID": [2, 3]})
    assert graph(None, f"R={path}") == [("1", "R", "2", {}), ("2", "R", "3", {})]


def test_rows_are_numbered_across_batches(saved):
    rows = read(saved({"n": range(5_000), "l": [[n] for n in range(5_000)], "s": ["a"] * 5_000}))
    assert [(row.line, row.properties) for row in rows] == [
        (n + 1, {"n": n, "l": [n], "s": "a"}) for n in range(5_000)
    ]


@pytest.mark.parametrize(
    ("index", "expected"),
    [
        (pd.RangeIndex(2), [{}, {}]),
        (pd.Index([7, 3, 4])[:2], [{}, {}]),
        (pd.RangeIndex(5, 9, 2, name="no"), [{"no": 5}, {"no": 7}]),
        (pd.Index(["a", "b"], name="no"), [{"no": "a"}, {"no": "b"}]),
        (pd.Index(["a", "b"]), [{"index": "a"}, {"index": "b"}]),
    ],
)
def test_a_pandas_index_is_kept_unless_it_only_numbers_the_rows(saved, index, expected):
    path = saved(pd.DataFrame({"x": [None, None]}, index=index))
    assert properties(path) == expected


def test_a_pandas_period_is_not_read_as_a_number(saved):
    assert "pandas.period" in refusal(saved(pd.DataFrame({"p": [pd.Period("2024-01")]})))


@pytest.mark.parametrize("write", [pl.DataFrame.write_parquet, pl.DataFrame.write_ipc])
def test_files_of_polars_are_read(tmp_path, write):
    colours = pl.Series(["red", None], dtype=pl.Categorical)
    write(pl.DataFrame({"s": ["a", "b"], "c": colours, "l": [["x"], []]}), tmp_path / "a")
    assert properties(tmp_path / "a") == [{"s": "a", "c": "red", "l": ["x"]}, {"s": "b", "l": []}]


def test_int96_timestamps_reach_the_year_9999(tmp_path):
    table = pa.table({"until": pa.array([253_402_214_400], pa.timestamp("s"))})
    pq.write_table(table, tmp_path / "a", use_deprecated_int96_timestamps=True, store_schema=False)
    assert properties(tmp_path / "a") == [{"until": tagged("localdatetime", "9999-12-31T00:00")}]


def test_a_truncated_or_gzipped_file_is_refused(saved):
    path = saved({"n": range(100)})
    content = path.read_bytes()
    path.write_bytes(content[:-40])
    assert "not a complete, valid" in refusal(path)
    path.write_bytes(gzip.compress(content))
    assert "inside gzip; unpack it first" in refusal(path)


@pytest.mark.parametrize(
    "column",
    [
        lambda: pa.nulls(3_000_000),
        lambda: pa.DictionaryArray.from_arrays([0] * 1_000, ["x" * 100_000]),
        lambda: pa.array(["x" * 1_000] * 20_000),
    ],
)
def test_a_file_that_unpacks_to_something_huge_is_refused(saved, column, monkeypatch):
    monkeypatch.setattr(arrow_tables, "_ANY_RATIO_BYTES", 1 << 20)
    monkeypatch.setattr(arrow_tables, "_RATIO_MAX", 20)
    assert "times its size" in refusal(saved({"c": column()}))


RESULT_COLUMNS = [
    [tagged("datetime", "2020-01-01T00:00+01:00"), tagged("datetime", "2020-07-01T00:00+02:00")],
    [tagged("datetime", "2020-01-01T00:00Z[UTC]")],
    [tagged("datetime", "2020-01-01T00:00-03:00")],
    [tagged("duration", "PT36H")],
    [{"/": "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku"}],
    [1, "1", 1.0, tagged("float", "NaN"), [tagged("duration", "P1M")]],
]


def write_with_pyarrow(result, path):
    pq.write_table(result.to_arrow(), path)


def write_with_polars(result, path):
    result.to_polars().write_parquet(path)


def result_of(values):
    fields = dict.fromkeys(("cid", "version", "created_at", "updated_at"), "")
    return RowList(Node(labels=[], properties={"v": value}, **fields) for value in values)


@pytest.mark.parametrize("write", [write_with_pyarrow, write_with_polars])
@pytest.mark.parametrize("repeats", [1, 500], ids=["plain", "as a dictionary"])
@pytest.mark.parametrize("values", RESULT_COLUMNS)
def test_a_saved_result_of_the_client_imports_unchanged(tmp_path, write, repeats, values):
    values = [value for value in values for _ in range(repeats)]
    write(result_of(values), path := tmp_path / "result.parquet")
    assert repr([row["v"] for row in properties(path)]) == repr(values)


def test_a_declared_type_applies_to_the_text_of_a_saved_result(tmp_path):
    write_with_pyarrow(result_of([tagged("duration", "PT36H")]), path := tmp_path / "r.parquet")
    assert properties(path, columns=["v=v:string"])[0]["v"] == "PT36H"
