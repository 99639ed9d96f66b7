"""Tests the conversion of results to pandas, polars, Arrow and NetworkX, and access by index."""

import io
import subprocess
import sys
from datetime import date

import msgspec
import networkx as nx
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from kotoba_client import (
    CypherStatistics,
    Edge,
    Link,
    Node,
    Path,
    Point,
    RowList,
    Table,
    Temporal,
    TraversedNode,
)
from kotoba_client.array_values import Frame
from kotoba_client.conversions import without_metadata

TIMES = {"version": "v", "created_at": "1.00000", "updated_at": "1.00000"}
ANN = Node(cid="a", labels=["Person"], properties={"name": "Ann", "age": 31}, **TIMES)
BOB = Node(cid="b", labels=["Person"], properties={"name": "Bob"}, **TIMES)
BARE = Node(cid="c", labels=[], properties={}, **TIMES)
KNOWS = Edge(cid="e", label="KNOWS", source_cid="a", target_cid="b", properties={"key": 1}, **TIMES)
BIG = 2**53 + 1
BERLIN = Temporal("datetime", "2021-10-31T02:30:00.000000001+01:00[Europe/Berlin]")


def table(**columns):
    counts = dict.fromkeys(CypherStatistics.__struct_fields__, 0)
    return Table(
        columns=list(columns),
        rows=[list(row) for row in zip(*columns.values(), strict=True)],
        truncated=False,
        bound=None,
        timestamp="1.00000",
        statistics=CypherStatistics(**counts),
    )


def test_a_result_has_a_length_rows_by_index_and_slices() -> None:
    result = table(n=[1, 2, 3])
    assert (len(result), result[0], result[-1]) == (3, {"n": 1}, {"n": 3})
    assert list(result[1:]) == [{"n": 2}, {"n": 3}]
    assert pd.DataFrame(result).to_dict("list") == {"n": [1, 2, 3]}
    with pytest.raises(TypeError, match="row number"):
        result["n"]


def test_a_slice_does_not_decode_its_rows_again() -> None:
    assert table(m=[{"/": {"map": {"/": "text"}}}])[:1].value() == {"/": "text"}


def test_an_empty_result_is_true_and_keeps_its_columns() -> None:
    result = table(a=[], b=[])
    assert result
    assert list(result.to_df().columns) == result.to_polars().columns == ["a", "b"]
    assert result.to_arrow(expand=True).column_names == ["a", "b"]
    assert list(RowList([], TraversedNode).to_pandas()) == ["_cid", "_labels", "_depth", "_via"]


def test_nodes_and_edges_are_hashable_and_give_their_properties_by_key() -> None:
    assert len({ANN, msgspec.structs.replace(ANN), BOB, KNOWS, Path([ANN, BOB], [KNOWS])}) == 4
    assert (ANN["name"], KNOWS["key"], BOB.get("age"), "age" in ANN) == ("Ann", 1, None, True)
    assert dict(ANN) == ANN.properties
    assert BARE
    assert np.array([ANN, BOB]).tolist() == [ANN, BOB]


@pytest.mark.parametrize(
    ("names", "kept"),
    [
        ("_cid _labels _depth _via a", "a"),
        ("_cid _labels _score a _depth", "a _depth"),
        ("_cid_ _labels_ _cid _labels", "_cid _labels"),
        ("_cid _score a", "_cid _score a"),
    ],
)
def test_only_the_columns_that_describe_elements_are_left_out_of_a_load(names, kept) -> None:
    frame = Frame([dict.fromkeys(names.split(), 1)])
    assert list(without_metadata(frame, ()).columns(0, 1)) == kept.split()


def opaque(type_name: str) -> str:
    return str(pa.opaque(pa.string(), type_name, "kotoba"))


@pytest.mark.parametrize(
    ("values", "arrow", "dtype"),
    [
        ([BIG], "int64", "Int64"),
        ([True], "bool", "boolean"),
        ([2.5], "double", "float64"),
        ([1, 2.5, 2**60], "double", "object"),
        ([BIG, 2.5], opaque("json"), "object"),
        ([True, 1], opaque("json"), "object"),
        (["a"], "string", "str"),
        ([b"a"], "binary", "object"),
        ([Link("bafy")], opaque("link"), "object"),
        ([], "null", "object"),
        ([[1], [], [None]], "list<item: int64>", "object"),
        ([{"a": 1}, {"b": [0.5]}], "struct<a: int64, b: list<item: double>>", "object"),
        ([{}], "string", "object"),
        ([Point(1, 2, 3)], "struct<srid: int64, x: double, y: double, z: double>", "object"),
        ([Temporal("date", "0001-01-01")], "date32[day]", "object"),
        ([Temporal("date", "+10000-01-01")], opaque("date"), "object"),
        ([Temporal("localtime", "12:30")], "time64[us]", "object"),
        ([Temporal("time", "12:30Z")], opaque("time"), "object"),
        ([Temporal("localdatetime", "9999-12-31T00:00")], "timestamp[us]", "datetime64[us]"),
        (
            [Temporal("localdatetime", "9999-12-31T00:00:00.000000001")],
            opaque("localdatetime"),
            "object",
        ),
        ([BERLIN], "timestamp[ns, tz=Europe/Berlin]", "datetime64[ns, Europe/Berlin]"),
        (
            [BERLIN, Temporal("datetime", "2020-01-01T00:00+05:30")],
            opaque("datetime"),
            "object",
        ),
        (
            [Temporal("datetime", "2020-01-01T00:00+05:30")],
            "timestamp[us, tz=+05:30]",
            "datetime64[us, UTC+05:30]",
        ),
        ([BERLIN, Temporal("date", "2020-01-01")], opaque("json"), "object"),
        ([Temporal("duration", "P1DT0.5S")], "duration[us]", "timedelta64[us]"),
        ([Temporal("duration", "P1DT-0.5S")], opaque("duration"), "object"),
        ([Temporal("duration", "PT24H")], opaque("duration"), "object"),
        ([Temporal("duration", "P1M")], opaque("duration"), "object"),
    ],
)
def test_a_column_gets_the_type_that_holds_its_values(values, arrow, dtype) -> None:
    result = table(x=[*values, None])
    frame, converted = result.to_pandas(), result.to_arrow()
    assert (str(converted["x"].type), str(frame["x"].dtype)) == (arrow, dtype)
    nulls = [False] * len(values) + [True]
    assert frame["x"].isna().tolist() == result.to_polars()["x"].is_null().to_list() == nulls
    pq.write_table(converted, file := io.BytesIO())
    assert pq.ParquetFile(file).read().to_pylist() == converted.to_pylist()


def test_values_are_converted_exactly() -> None:
    result = table(
        n=[BIG, None],
        at=[BERLIN, None],
        day=[Temporal("date", "1969-12-31"), None],
        took=[Temporal("duration", "P-1DT-0.000000001S"), None],
    )
    exact = {
        "n": BIG,
        "at": pd.Timestamp("2021-10-31T01:30:00.000000001Z").tz_convert("Europe/Berlin"),
        "took": -pd.Timedelta(days=1, nanoseconds=1),
        "day": date(1969, 12, 31),
    }
    assert result.to_df().to_dict("records")[0] == result.to_arrow().to_pylist()[0] == exact


def test_a_mixed_column_is_text_in_arrow_and_unchanged_in_pandas() -> None:
    values = ["é", BIG, [BERLIN, "é"], BARE]
    assert table(x=values).to_pandas()["x"].tolist() == values
    assert table(x=values).to_arrow()["x"].to_pylist() == [
        "é",
        str(BIG),
        f'["{BERLIN}", "é"]',
        '{"cid": "c", "labels": [], "properties": {}}',
    ]


def test_graph_elements_are_structs_in_arrow_and_objects_in_pandas() -> None:
    result = table(n=[ANN, None], p=[Path([ANN, BOB], [KNOWS]), Path([BARE], [])])
    assert result.to_pandas()["n"].tolist() == [ANN, None]
    first, second = result.to_polars().to_dicts()
    assert first["n"] == {"cid": "a", "labels": ["Person"], "properties": ANN.properties}
    assert [edge["target_cid"] for edge in first["p"]["edges"]] == ["b"]
    assert (second["n"], second["p"]["edges"]) == (None, [])


def test_expand_gives_each_property_a_column_and_hides_none() -> None:
    result = table(n=[ANN, None], m=[{"k": 1}, {}], **{"n.name": [1, 2]})
    assert result.to_arrow(expand=True).to_pydict() == {
        "n._cid": ["a", None],
        "n._labels": [["Person"], None],
        "n.name_": ["Ann", None],
        "n.age": [31, None],
        "m.k": [1, None],
        "n.name": [1, 2],
    }


def test_a_list_of_nodes_has_a_column_for_each_property() -> None:
    odd = msgspec.structs.replace(BOB, properties={"_cid": "mine"})
    frame = RowList([ANN, odd]).to_polars()
    assert frame.columns == ["_cid_", "_labels", "name", "age", "_cid"]
    assert frame["age"].dtype == pl.Int64
    assert RowList([KNOWS]).to_arrow()["_source_cid"] == pa.chunked_array([["a"]])


def test_networkx_gets_each_element_once_from_any_depth() -> None:
    result = table(p=[Path([ANN, BOB], [KNOWS])], more=[{"all": [KNOWS, ANN]}])
    graph = result.to_networkx("name")
    assert isinstance(graph, nx.MultiDiGraph)
    assert list(graph.edges(data=True)) == [("Ann", "Bob", {"_label": "KNOWS", "key": 1})]
    assert result.to_networkx().nodes["b"] == {"_labels": ["Person"], "name": "Bob"}


@pytest.mark.parametrize("kind", ["graphml", "gexf"])
def test_a_flat_graph_is_written_and_read_back(kind) -> None:
    rich = {"id": 7, "at": BERLIN, "tags": ["é", 1], "raw": b"a", "where": Point(1, 2), "mixed": 1}
    ann = msgspec.structs.replace(ANN, labels=["A", "B"], properties={**rich, "x": 1, "t": "a\0"})
    bob = msgspec.structs.replace(BOB, properties={"id": 7, "mixed": "one", "x": 0.5, "start": "?"})
    edge = msgspec.structs.replace(KNOWS, properties={"type": "old", "weight": "heavy", "id": 1})
    flat = table(x=[ann, bob, BARE, edge]).to_networkx(flat=True)
    getattr(nx, f"write_{kind}")(flat, file := io.BytesIO())
    read = getattr(nx, f"read_{kind}")(io.BytesIO(file.getvalue()))
    for name, attributes in flat.nodes(data=True):
        assert attributes.items() <= {"_labels": "", **read.nodes[name]}.items()
    ((source, target, attributes),) = read.edges(data=True)
    assert (source, target, attributes["type_"], attributes["weight_"]) == (
        "a",
        "b",
        "old",
        "heavy",
    )
    expected = {"_labels": "A:B", "id_": 7, "at": BERLIN.text, "tags": '["é", 1]', "mixed": "1"}
    assert expected.items() <= flat.nodes["a"].items()


def test_networkx_nodes_are_never_merged_by_a_bad_key() -> None:
    with pytest.raises(ValueError, match="2 nodes have the value 'Ann'"):
        table(n=[ANN, msgspec.structs.replace(ANN, cid="z")]).to_networkx("name")
    with pytest.raises(ValueError, match="both ends"):
        table(e=[KNOWS]).to_networkx("name")


@pytest.mark.parametrize(
    ("module", "method"),
    [("pandas", "df"), ("polars", "polars"), ("pyarrow", "arrow"), ("networkx", "networkx")],
)
def test_a_missing_library_is_named_with_its_install_command(module, method, monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, module, None)
    with pytest.raises(ModuleNotFoundError, match=f"pip install {module}"):
        getattr(table(n=[1]), f"to_{method}")()


@pytest.mark.slow
def test_importing_the_client_imports_no_optional_library_and_nothing_asynchronous() -> None:
    program = "import sys, kotoba_client; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert {"numpy", "pandas", "polars", "pyarrow", "networkx"}.isdisjoint(loaded)
    assert {"asyncio", "httpcore", "httpx", "websockets"}.isdisjoint(loaded)


def test_constructors_take_a_result():
    result, columns = table(a=[1, 2], b=["x", "y"]), {"a": [1, 2], "b": ["x", "y"]}
    assert pl.DataFrame(result).to_dict(as_series=False) == columns
    assert pa.table(result).to_pydict() == columns
    assert pd.DataFrame(result).to_dict("list") == columns
