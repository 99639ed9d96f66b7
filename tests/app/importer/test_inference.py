"""Tests of type inference, and of notations that only a whole column shows."""

from io import BytesIO

import pytest

from kotoba_server.cli.exports.graph_tables import DelimitedTable
from kotoba_server.cli.exports.table_batches import TableBatch
from tests.app.importer.planned import planned, rows_of


def values(folder, cells, header="v", **reading):
    content = f"id|{header}\n" + "".join(f"p{n}|{cell}\n" for n, cell in enumerate(cells))
    rows = rows_of(folder, {"a.csv": content}, ["a.csv"], **reading)
    return [row.properties.get("v") for row in rows]


def dates(kind, *texts):
    return [{"/": {kind: text}} for text in texts]


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        (["1", "-20", "", "NULL"], [1, -20, None, None]),
        (["1", "2.5", "1e-3"], [1.0, 2.5, 0.001]),
        (["1985.0", ""], [1985, None]),
        (["1.50", "2.5", "3", "3.0"], [1.5, 2.5, 3.0, 3.0]),
        (["1.0", "2.0"], [1.0, 2.0]),
        (["1.234", "2"], [1.234, 2.0]),
        (["1,234", "2,5"], [1.234, 2.5]),
        (["1,234", "1,234,067"], [1234, 1234067]),
        (["TRUE", "false"], [True, False]),
        (["1/2/2024", "13/2/2024"], dates("date", "2024-02-01", "2024-02-13")),
        (["2024-03-01 12:30:00.000"], dates("localdatetime", "2024-03-01T12:30")),
        (["2024-03-01T12:30Z"], dates("datetime", "2024-03-01T12:30Z")),
    ],
)
def test_a_type_is_inferred(tmp_path, cells, expected):
    assert repr(values(tmp_path, cells, infer_types=True)) == repr(expected)


@pytest.mark.parametrize(
    "cells",
    [
        ["12", "01234"],
        ["+4930123"],
        ["12E3"],
        ["1", "9223372036854775808"],
        ["0.5", "9007199254740993"],
        ["0.12345678901234567891"],
        ["1.5e999"],
        ["192.168.100.200"],
        ["NO", "NA"],
        ["2024-02-30"],
        ["1"] * 7_000 + ["x"],
    ],
)
def test_codes_and_inexact_numbers_stay_text(tmp_path, cells):
    assert values(tmp_path, cells, infer_types=True) == cells


def test_a_late_value_decides_the_notation_of_a_typed_column(tmp_path):
    assert values(tmp_path, ["1.234"] * 7_000 + ["2,5"], "v:float")[0] == 1234.0


def test_options_give_null_markers_and_date_formats(tmp_path):
    assert values(tmp_path, ["?", "NULL"], nulls=("?",)) == [None, "NULL"]
    found = values(tmp_path, ["1/2/24"], "v:date", date_format="%m/%d/%y")
    assert found == dates("date", "2024-01-02")


def test_inferred_ids_still_match_edge_ends(tmp_path):
    files = {"n.csv": "id\n1\n", "e.csv": "from,to\n1,1\n"}
    node, edge = rows_of(tmp_path, files, ["n.csv"], ["R=e.csv"], infer_types=True)
    assert (node.properties, node.key) == ({"id": 1}, edge.source)


def test_only_numbers_and_booleans_are_inferred_by_default(tmp_path):
    files = {"a.csv": "id,born,size,zip,day,ok\n1,1985,2.5,01234,01/02/2024,true\n"}
    ((source, (row,)),) = planned(tmp_path, files, ["a.csv"])
    assert list(row.properties.values()) == [1, 1985, 2.5, "01234", "01/02/2024", True]
    assert source.hints == (
        "day stayed text; --infer-types also finds dates, and reads yes and no as booleans",
        "zip stayed text because of '01234' in line 2",
    )
    ((source, (row,)),) = planned(tmp_path, files, ["a.csv"], infer_types=False)
    assert (row.properties["born"], source.hints) == ("1985", ())


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        (["TRUE", "false", "True", "", "NA"], [True, False, True, None, None]),
        (["yes", "no"], None),
        (["true", "no"], None),
        (["true", "1"], None),
        (["true"] * 7_000 + ["yes"], None),
    ],
)
def test_only_true_and_false_are_booleans_by_default(tmp_path, cells, expected):
    assert repr(values(tmp_path, cells)) == repr(expected or cells)
    assert values(tmp_path, cells[:2], infer_types=False) == cells[:2]


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("v\ntrue", "v\nFALSE", [True, False]),
        ("v\ntrue", "v\nmaybe", ["true", "maybe"]),
        ("v\ntrue", "v\n1", ["true", "1"]),
        ("v:string\ntrue", "v\nfalse", ["true", "false"]),
        ("v,n:int\ntrue,1", "v\nfalse", ["true", "false"]),
        ("v:bool\ntrue", "v\nfalse\nyes\nmaybe", [True, False, True, "maybe"]),
    ],
)
def test_the_booleans_of_a_label_are_judged_together(tmp_path, first, second, expected):
    rows = rows_of(tmp_path, {"a.csv": first, "b.csv": second}, ["P=a.csv", "P=b.csv"])
    assert repr([row.properties["v"] for row in rows]) == repr(expected)


@pytest.mark.parametrize("header", [":ID,n", "a:string,n", "~id,n"])
def test_a_typed_header_keeps_its_other_columns_as_text(tmp_path, header):
    files = {"a.csv": f"{header}\nx,7\n"}
    ((source, (row,)),) = planned(tmp_path, files, ["a.csv"])
    assert row.properties["n"] == "7"
    assert source.hints == ("n stayed text; --infer-types finds numbers, booleans and dates",)
    assert rows_of(tmp_path, files, ["a.csv"], infer_types=True)[0].properties["n"] == 7


def test_a_mapping_leaves_a_header_plain(tmp_path):
    (row,) = rows_of(tmp_path, {"a.csv": "no,n\n1,7\n"}, ["a.csv"], columns=["no=no:ID"])
    assert row.properties == {"no": 1, "n": 7}


@pytest.mark.parametrize("infers", [None, True])
@pytest.mark.parametrize(
    ("content", "named"),
    [
        ("v\n3.9\n3.10\n3.11\n", "3.10"),
        ("v\n2.7\n" + "3.11\n" * 7_000 + "3.20\n", "3.20"),
        ("version\n3.11\n3.10\n", "3.10"),
        ("python\n3.10\n3.11\n3.12\n", "3.10"),
        ("go\n1.19\n1.20\n", "1.20"),
        ("a;v\nx;12.400\ny;84.123\n", "12.400"),
        ("a,v\nx,12.400\ny,950\n", "12.400"),
        ("a;v\n1,5;12.400\n2,5;950\n", "12.400"),
    ],
    ids=lambda text: text[:20],
)
def test_a_doubtful_zero_stays_text_and_is_named(tmp_path, content, named, infers):
    ((source, rows),) = planned(tmp_path, {"a.csv": content}, ["a.csv"], infer_types=infers)
    found = [[*row.properties.values()][-1] for row in rows]
    assert (named in found, set(map(type, found))) == (True, {str})
    assert repr(named) in source.hints[-1]


@pytest.mark.parametrize(
    ("name", "cells"),
    [
        ("unit_price", ["3.9", "3.10"]),
        ("net", ["3.90", "12.00", "4"]),
        ("price", ["3.10", "3.11", "3.12"]),
        ("net", ["3.10", "9.99"]),
        ("net", ["9.5", "12.50"]),
        ("net", ["9.5", "3.10", "1.05"]),
        ("north", ["54.7880", "54.78"]),
        ("north", ["52.520", "13.405"]),
    ],
)
def test_prices_and_measurements_are_numbers(tmp_path, name, cells):
    rows = rows_of(tmp_path, {"a.csv": "\n".join([name, *cells])}, ["a.csv"], skip_lines=0)
    assert [row.properties[name] for row in rows] == list(map(float, cells))


@pytest.mark.parametrize("infers", [None, True])
@pytest.mark.parametrize(
    "cells", [["101,102,103"], ["101,102,103", "104", "105,106"], ["7,102,103"], ["1.100.200"]]
)
def test_a_list_of_ids_stays_text_and_is_named(tmp_path, cells, infers):
    content = "a,v\n" + "".join(f'x,"{cell}"\n' for cell in cells)
    ((source, rows),) = planned(tmp_path, {"a.csv": content}, ["a.csv"], infer_types=infers)
    assert [row.properties["v"] for row in rows] == cells
    assert f"{cells[0]!r} may be a list; --map 'v=v:int' converts it" in source.hints[-1]


@pytest.mark.parametrize(
    ("name", "other", "options"),
    [
        ("v", "1,002,000", {}),
        ("v", "2.5", {}),
        ("salary", "7", {}),
        ("v", "7", {"decimal": "."}),
        ("v", "7", {"columns": ["v=v:int"]}),
    ],
)
def test_a_name_an_option_or_another_value_shows_thousands(tmp_path, name, other, options):
    files = {"a.csv": f'a,{name}\nx,"101,102,103"\ny,"{other}"\n'}
    assert rows_of(tmp_path, files, ["a.csv"], **options)[0].properties[name] == 101_102_103


@pytest.mark.parametrize("last", [7, "none yet"])
def test_a_list_of_ids_stays_text_in_a_property_of_numbers(tmp_path, last):
    files = {"a.csv": f'a,v\nx,"101,102,103"\ny,{last}\n', "b.csv": "v:int\n1\n"}
    rows = rows_of(tmp_path, files, ["P=a.csv", "P=b.csv"])
    assert [row.properties["v"] for row in rows] == ["101,102,103", last, 1]


def test_a_list_of_ids_shows_no_decimal_mark_for_other_columns(tmp_path):
    (row,) = rows_of(tmp_path, {"a.csv": "ids;size\n101,102,103;2,5\n"}, ["a.csv"])
    assert row.properties == {"ids": "101,102,103", "size": 2.5}
    (row,) = rows_of(tmp_path, {"a.csv": "ids;size\n101,102,103;12.400\n"}, ["a.csv"])
    assert row.properties["size"] == "12.400"


def test_commas_between_commas_are_decimal_only_in_a_quantity_or_on_request(tmp_path):
    files = {"a.csv": 'groups,price\n"4,10","2,5"\n"4,1",3\n'}
    rows = rows_of(tmp_path, files, ["a.csv"])
    assert [tuple(row.properties.values()) for row in rows] == [("4,10", 2.5), ("4,1", 3.0)]
    assert rows_of(tmp_path, files, ["a.csv"], decimal=",")[1].properties["groups"] == 4.1


@pytest.mark.parametrize(
    "content",
    ['a,v\nx,"1,234"\n', 'a,v\n2.5,"1,2"\n', "a,id\nx,1\ny,NA\n", "a,v\nx,\uff10\uff17\n"],
)
def test_by_default_a_doubt_keeps_text_and_refuses_nothing(tmp_path, content):
    rows = rows_of(tmp_path, {"a.csv": content}, ["a.csv"])
    assert {type([*row.properties.values()][-1]) for row in rows} == {str}


@pytest.mark.parametrize(
    ("other", "content", "expected"),
    [
        ("P:Q=b.csv", "n,x\n007,y\n", ["1", "007"]),
        ("P=b.csv", "x,n\ny,2.5\n", [1.0, 2.5]),
        ("P=b.csv", ":ID,n\ny,2\n", ["1", "2"]),
        ("b.csv", ":LABEL,n\nQ;P,2\n", ["1", "2"]),
        ("P=b.jsonl", '{"n": "2"}\n', ["1", "2"]),
        ("P=b.jsonl", '{"n": 2.5}\n', [1.0, 2.5]),
        ("Q=b.csv", "n\n007\n", [1, "007"]),
    ],
)
def test_the_files_of_a_label_are_judged_together(tmp_path, other, content, expected):
    files = {"a.csv": "n\n1\n", other.rpartition("=")[2]: content}
    rows = rows_of(tmp_path, files, ["P=a.csv", other])
    assert repr([row.properties["n"] for row in rows]) == repr(expected)


def test_another_file_shows_the_decimal_mark(tmp_path):
    files = {"a.csv": "a;n\nx;1.250\n", "b.csv": "a;n\ny;2.5\n"}
    rows = rows_of(tmp_path, files, ["P=a.csv", "P=b.csv"])
    assert [row.properties["n"] for row in rows] == [1.25, 2.5]


def test_the_value_that_keeps_a_column_text_is_named(tmp_path):
    files = {"a.csv": "n\n1\nabout 2\n3\n"}
    ((source, _),) = planned(tmp_path, files, ["a.csv"], infer_types=True)
    assert source.hints == ("n stayed text because of 'about 2' in line 3",)
    ((source, _),) = planned(tmp_path, {"a.csv": "n\n$1.50\n$3\n"}, ["a.csv"])
    assert source.hints == ("n stayed text because of '$1.50' in line 2",)


@pytest.mark.parametrize(
    ("kind", "cells", "expected"),
    [
        ("float", ["[0.125, -2]", "[ 1.  2e-3]", "[]"], [[0.125, -2.0], [1.0, 0.002], []]),
        ("int", ["[1,234]", "{5,6}", "7"], [[1, 234], [5, 6], [7]]),
        ("date", ['["2024-01-02"]'], [dates("date", "2024-01-02")]),
        ("string", [r'["a, \"b", ""]', "", "['c' 'd']"], [['a, "b', ""], None, ["c", "d"]]),
        ("string", ["[0, 1]", "{}"], [["[0, 1]"], ["{}"]]),
        ("string", ["[draft]"], [["[draft]"]]),
        ("string", ["[0, 1]", "open"], [["[0, 1]"], ["open"]]),
    ],
)
def test_a_list_may_be_in_brackets(tmp_path, kind, cells, expected):
    assert repr(values(tmp_path, cells, f"v:{kind}[]")) == repr(expected)


def test_unquoted_items_in_brackets_are_split_on_request(tmp_path):
    files = {"a.csv": 'id,v:string[]\na,[Neo]\nb,"[Mr Smith, O\'Neil]"\n'}
    ((source, _),) = planned(tmp_path, files, ["a.csv"])
    assert any("--list-delimiter ," in note for note in source.notes)
    rows = rows_of(tmp_path, files, ["a.csv"], list_delimiter=",")
    assert [row.properties["v"] for row in rows] == [["Neo"], ["Mr Smith", "O'Neil"]]


def test_an_exported_item_that_looks_like_a_list_reads_back(tmp_path):
    properties, stream = {"v": ['["a", "b"]']}, BytesIO()
    nodes = TableBatch([[bytes(32)]], [["P"]], [properties])
    table = DelimitedTable("nodes", ",")
    table.observe(nodes)
    table.write(stream, [nodes])
    assert b"v:string[]" in stream.getvalue()
    (row,) = rows_of(tmp_path, {"a.csv": stream.getvalue()}, ["a.csv"])
    assert row.properties == properties


def test_codes_are_told_from_quantities_across_the_parts_of_a_table(tmp_path):
    header = "id,clause,appVersion,unit_price\n"
    files = {"a.csv": header + "1,4.1,3.9,2.5\n", "b.csv": header + "1.0,4.10,3.10,2.50\n"}
    rows = rows_of(tmp_path, files, ["P=a.csv", "P=b.csv"], infer_types=True)
    assert [list(row.properties.values()) for row in rows] == [
        ["1", "4.1", "3.9", 2.5],
        ["1.0", "4.10", "3.10", 2.5],
    ]


@pytest.mark.parametrize("distance", [0, 7_000])
def test_two_spellings_of_a_measurement_get_a_warning(tmp_path, distance):
    files = {"a.csv": "section_no,dose\n2.20,2.20\n" + "1.5,1.5\n" * distance + "2.2,2.2\n3,0.05\n"}
    ((source, rows),) = planned(tmp_path, files, ["a.csv"], infer_types=True)
    assert rows[0].properties == {"section_no": "2.20", "dose": 2.2}
    assert "--map 'dose=dose:string'" in source.hints[-1]


def test_columns_that_disagree_on_the_decimal_mark_get_a_warning(tmp_path):
    files = {"a.csv": 'price,floors\n2.25,"1,2"\n4.5,"1,3"\n'}
    ((source, rows),) = planned(tmp_path, files, ["a.csv"], infer_types=True)
    assert rows[0].properties == {"price": 2.25, "floors": 1.2}
    assert source.hints == (
        "warning: floors was read with decimal commas, but price has decimal points; "
        "--decimal . or --map 'floors=floors:string' keeps it as text",
    )
    for override in {"decimal": "."}, {"columns": ["floors=floors:string"]}:
        ((source, rows),) = planned(tmp_path, files, ["a.csv"], infer_types=True, **override)
        assert rows[0].properties == {"price": 2.25, "floors": "1,2"}
        assert "warning" not in str(source.hints)


def test_each_column_is_searched_for_its_own_second_spelling(tmp_path):
    files = {"a.csv": "a,b,c\n2.20,2.2,1.050\n0.005,0.050,1.05\n"}
    ((source, _),) = planned(tmp_path, files, ["a.csv"])
    assert [hint.partition(";")[0] for hint in source.hints] == [
        "warning: as a float, '1.050' equals another value of c"
    ]


def test_a_hint_leaves_out_the_columns_that_follow_a_precedent(tmp_path):
    files = {"a.csv": "ok,day,n\nyes,2024-01-02,1\nno,2024-01-03,2\nno,2024-01-04,x\n"}
    files["b.csv"] = "ok:bool,n:int\ntrue,1\n"
    (source, _), _ = planned(tmp_path, files, ["P=a.csv", "P=b.csv"])
    assert source.hints == (
        "day stayed text; --infer-types also finds dates, and reads yes and no as booleans",
    )


@pytest.mark.parametrize(
    ("header", "place"),
    [
        ("id|a|b", {"nodes": ["P=a.csv"]}),
        ("k|a|b", {"nodes": ["P=a.csv"], "node_keys": ["P=k"]}),
        ("k|source|target", {"edges": ["P=a.csv"], "edge_keys": ["P=k"]}),
    ],
)
@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        (["0", "-7", "9007199254740993"], [0, -7, 9007199254740993]),
        (["1.0", "2.0"], None),
        (["1.5", "2"], None),
        (["1,234,000", "2,000"], None),
        (["-0", "0"], None),
        (["true", "TRUE"], None),
        (["1", "NA", "-"], None),
        ([*map(str, range(7_000)), "7000.0"], None),
    ],
)
def test_a_key_is_inferred_only_from_plain_integers(tmp_path, header, place, cells, expected):
    content = header + "\n" + "".join(f"{cell}|x|y\n" for cell in cells)
    ((source, rows),) = planned(tmp_path, {"a.csv": content}, **place)
    assert repr([next(iter(row.properties.values())) for row in rows]) == repr(expected or cells)
    assert ("is no plain integer" in str(source.hints)) == (expected is None)


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        ("id\n9\n", ["1.0", "2,000", "-0", "3.10", "NA", "true", "9"]),
        ("id:int\n9\n", [1, 2000, "-0", "3.10", "NA", "true", 9]),
        ("id:float\n9\n", [1.0, 2000, "-0", 3.1, "NA", "true", 9.0]),
        ("id:bool\nno\n", ["1.0", "2,000", "-0", "3.10", "NA", True, False]),
    ],
)
def test_each_value_of_a_key_follows_its_precedent(tmp_path, other, expected):
    files = {"a.csv": "id|x\n1.0|a\n2,000|a\n-0|a\n3.10|a\nNA|a\ntrue|a\n", "b.csv": other}
    rows = rows_of(tmp_path, files, ["P=a.csv", "P=b.csv"])
    assert repr([row.properties["id"] for row in rows]) == repr(expected)


def test_a_key_that_may_be_either_of_two_floats_fails_its_row(tmp_path):
    files = {"a.csv": "id|x\n2,125|a\nX|a\n", "b.csv": "id:float\n9\n"}
    failed, *_ = rows_of(tmp_path, files, ["P=a.csv", "P=b.csv"])
    assert "'2,125' may have a decimal or a thousands separator" in str(failed)
