"""Tests of the CSV and NDJSON readers."""

import gzip
from contextlib import closing
from itertools import accumulate, chain, product
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from cluster_core.files.lines import ROW_BYTES_MAX
from kotoba_server.importer.formats import guess_format, text_files
from kotoba_server.importer.formats.csv import delimited
from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow, Row
from kotoba_server.importer.model.sources import BadSource, ReadOptions, Source
from kotoba_server.importer.reading import Reading


def rows(tmp_path: Path, content: str | bytes, name: str = "a.csv", **options: Any) -> list[Row]:
    path = tmp_path / name
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    found = guess_format(path)
    assert found is not None
    given: dict[str, Any] = {
        "kind": "nodes",
        "format": found,
        "delimiter": "\t" if ".tsv" in name else ",",
    }
    source = Source(path=path, **(given | options))
    reading = Reading(source)
    try:
        return list(reading)
    finally:
        reading.close()


def test_nodes_are_read_from_csv(tmp_path: Path) -> None:
    text = "id:ID(p),name,age:int,tags:string[],:LABEL\np1,Alice,30,a;b,Admin;Owner\np2,Bob,,,\n"
    assert rows(tmp_path, text, labels=("Person",)) == [
        NodeRow(
            2,
            ("p", "p1"),
            ["Person", "Admin", "Owner"],
            {"id": "p1", "name": "Alice", "age": 30, "tags": ["a", "b"]},
        ),
        NodeRow(3, ("p", "p2"), ["Person"], {"id": "p2", "name": "Bob"}),
    ]


def test_edges_are_read_from_csv(tmp_path: Path) -> None:
    text = ":START_ID(p),:END_ID(c),since:int,:TYPE\np1,c1,2020,WORKS_AT\np2,c1,,\n"
    assert rows(tmp_path, text, kind="edges", labels=("KNOWS",)) == [
        EdgeRow(2, ("p", "p1"), ("c", "c1"), "WORKS_AT", {"since": 2020}),
        EdgeRow(3, ("p", "p2"), ("c", "c1"), "KNOWS", {}),
    ]


@pytest.mark.parametrize("empty_is_null", [False, True])
@pytest.mark.parametrize(
    ("kind", "header"),
    [
        ("nodes", "id:ID(p),n:int,ns:int[],:LABEL"),
        ("nodes", "name,kind:LABEL,x:IGNORE,b:bool"),
        ("edges", ":START_ID(p),to:END_ID,:TYPE,f:float"),
    ],
)
def test_the_row_fast_path_matches_field_by_field_parsing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str, header: str, empty_is_null: bool
) -> None:
    fields = ("", " 1", "1", "1;0", "9" * 19, "\N{ARABIC-INDIC DIGIT ONE}", '"1"', '"1\n1"')
    lines = [header, *map(",".join, product(fields, repeat=4)), "", "1,1,1,1\r", '"1', "1,1,1,1"]
    text = "\n".join(lines).encode().replace(b"1;0,1;0,1;0", "1,ë,1".encode())
    how: dict[str, Any] = {"kind": kind, "labels": ("L",), "empty_is_null": empty_is_null}
    how["options"] = ReadOptions(encoding="utf-8", multiline=True)
    monkeypatch.setattr(text_files, "_BLOCK_CHARACTERS", 24)
    take = text_files.TextLines.take_ahead
    with patch.object(text_files.TextLines, "take_ahead", autospec=True, side_effect=take) as spy:
        quickly = rows(tmp_path, text, **how)
    assert spy.call_count > 50
    monkeypatch.setattr(delimited._Body, "_by_columns", lambda *_: None)
    assert rows(tmp_path, text, **how) == quickly


@pytest.mark.slow
@pytest.mark.parametrize("name", ["a.csv", "a.csv.gz"])
@pytest.mark.parametrize(("rows_max", "bytes_max"), [(1, 99), (99, 1), (9_000, 60_000), (7, 40)])
def test_rows_built_in_bulk_are_chunked_like_single_rows(
    tmp_path: Path, name: str, rows_max: int, bytes_max: int
) -> None:
    """Chunks must be the same in every attempt."""
    lines = [b"n:int\n", *(b"%d\r\n" % number for number in range(20_000))]
    path, text = tmp_path / name, b"".join(lines)
    path.write_bytes(gzip.compress(text) if name.endswith(".gz") else text)
    expected: list[list[int]] = [[]]
    began = 0
    for line, end in list(enumerate(accumulate(map(len, lines)), 1))[1:]:
        expected[-1].append(line)
        if len(expected[-1]) == rows_max or end - began >= bytes_max:
            expected.append([])
            began = end
    with closing(Reading(Source(path=path, kind="nodes", format="csv"))) as reading:
        found = [[row.line for row in chain(*rows)] for rows in reading.chunks(rows_max, bytes_max)]
    assert found == list(filter(None, expected))


def test_a_multi_line_row_is_reported_by_its_first_line(tmp_path: Path) -> None:
    text = 'name,age:int\n"a\nb",1\nc,x\n\n"d",2\n'
    found = rows(tmp_path, text)
    assert found[0] == NodeRow(2, None, [], {"name": "a\nb", "age": 1})
    assert found[1] == BadRow(4, "age: 'x' is not a 64-bit integer")
    assert found[2] == NodeRow(6, None, [], {"name": "d", "age": 2})


def test_a_bad_row_does_not_affect_later_rows(tmp_path: Path) -> None:
    content = b'name,age:int\nonly\n"a"b,2\ngood,3\n'
    found = rows(tmp_path, content)
    assert [type(row) for row in found] == [BadRow, BadRow, NodeRow]
    whys = [row.why for row in found if isinstance(row, BadRow)]
    assert whys[0] == "has 1 fields, the header has 2; --pad-short-rows accepts it"
    assert whys[1].startswith("invalid CSV: ")
    assert found[-1] == NodeRow(4, None, [], {"name": "good", "age": 3})


def test_a_bad_row_keeps_its_import_id_in_any_column_order(tmp_path: Path) -> None:
    bad = BadRow(2, "age: 'x' is not a 64-bit integer", ("", "p1"))
    assert rows(tmp_path, "age:int,:ID\nx,p1\n") == [bad]
    assert rows(tmp_path, ":ID,age:int\np1,x\n") == [bad]
    text = '{"cid":"c1","labels":1,"properties":{}}\n'
    assert rows(tmp_path, text, "a.ndjson") == [BadRow(1, "labels are not a list", ("", "c1"))]


def test_an_unterminated_quote_is_one_bad_row(tmp_path: Path) -> None:
    found = rows(tmp_path, 'name\nok\n"never\nends\n')
    assert found[0] == NodeRow(2, None, [], {"name": "ok"})
    assert isinstance(found[1], BadRow)
    assert found[1].line == 3
    assert found[2:] == [NodeRow(4, None, [], {"name": "ends"})]


def test_byte_order_marks_compression_and_tabs_are_supported(tmp_path: Path) -> None:
    packed = gzip.compress("\ufeffname\tage:int\nZoë\t1\n".encode())
    assert rows(tmp_path, packed, "a.tsv.gz") == [NodeRow(2, None, [], {"name": "Zoë", "age": 1})]


def test_a_truncated_compressed_file_is_reported(tmp_path: Path) -> None:
    packed = gzip.compress(b"name\n" + b"x\n" * 10_000)
    with pytest.raises(BadSource, match="cannot read on after line"):
        rows(tmp_path, packed[: len(packed) // 2], "a.csv.gz")


def test_an_oversized_line_is_reported(tmp_path: Path) -> None:
    with pytest.raises(BadSource, match="line 2 is longer than"):
        rows(tmp_path, b"name\n" + b"x" * (ROW_BYTES_MAX + 1))


def test_columns_are_mapped_by_the_name_or_the_whole_header(tmp_path: Path) -> None:
    columns = {"no": ":ID", "Age (years)": "age:int", "junk:int": ":IGNORE"}
    text = "no,Age (years),junk:int,:LABEL\n7,30,x,P\n"
    assert rows(tmp_path, text, columns=columns) == [NodeRow(2, ("", "7"), ["P"], {"age": 30})]


def test_a_header_can_be_supplied_for_a_headerless_file(tmp_path: Path) -> None:
    assert rows(tmp_path, "1;x\n", header=":ID;name", delimiter=";") == [
        NodeRow(1, ("", "1"), [], {"name": "x"})
    ]


@pytest.mark.parametrize(
    ("text", "kind", "said"),
    [
        ("", "nodes", "has no header"),
        ("name;born\nAda;1815\n", "nodes", "use --delimiter ';'"),
        ("name\tborn\n", "nodes", "use --delimiter tab"),
        ("a,a\n", "nodes", "two columns are the property 'a'"),
        (":ID(a),x:ID(b)\n", "nodes", "different ID spaces"),
        (":START_ID\n", "nodes", ":START_ID does not belong in a file of nodes"),
        (":LABEL\n", "edges", ":LABEL does not belong in a file of edges"),
        (":START_ID,:TYPE\n", "edges", "no :END_ID"),
        (":START_ID,:END_ID\n", "edges", "no :TYPE"),
        ("a:polygon\n", "nodes", "is not a type"),
    ],
)
def test_an_unusable_header_is_refused(tmp_path: Path, text: str, kind: str, said: str) -> None:
    with pytest.raises(BadSource, match=said):
        rows(tmp_path, text, kind=kind)


def test_keys_of_flat_json_objects_become_columns(tmp_path: Path) -> None:
    text = '{"id:ID": 1, "name": "", "age": 30, "tags": ["a"], ":LABEL": ["P", "Q"]}\n\n[]\n{\n'
    found = rows(tmp_path, text, "a.ndjson")
    assert found[0] == NodeRow(
        1, ("", "1"), ["P", "Q"], {"id": 1, "name": "", "age": 30, "tags": ["a"]}
    )
    assert found[1] == BadRow(3, "not an object")
    assert isinstance(found[2], BadRow)
    assert found[2].why.startswith("no JSON")


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ('{"a": 9223372036854775808}', "9223372036854775808 is an int outside of 64 bits"),
        ('{"a": [-100000000000000000000]}', "-100000000000000000000 is an int outside of 64 bits"),
        ('{"id:ID": 100000000000000000001}', "100000000000000000001 is an int outside of 64 bits"),
        ('{"a": 1, "a": 2}', "the key 'a' occurs twice in one object"),
        ('{"properties": {"a": 1, "a": 2}}', "the key 'a' occurs twice in one object"),
        ('{"a": 1, "a:int": 2}', "a: two columns are this property"),
        ('{":ID": 1, "id:ID": 2}', "id: another column is :ID too"),
        ('{"id:ID": "a", ":LABEL": 5}', ":LABEL: neither a string nor a list of strings"),
        ('{":LABEL": ["P", 5]}', ":LABEL: neither a string nor a list of strings"),
        ('{":LABEL": {"a": 1}}', ":LABEL: neither a string nor a list of strings"),
        ('{"id:ID": [1]}', "id: neither a string nor a number"),
        ('{"id:ID": true}', "id: neither a string nor a number"),
        ('{"a": nan}', "no JSON: "),
        ('{"a": 1e400}', "no JSON: "),
        ('{"a": "\\ud800"}', "no JSON: "),
        ('{"a": ' + "[" * 1010 + "]" * 1010 + "}", "lists or objects are nested too deeply"),
    ],
)
def test_a_lossy_or_unidentifiable_json_object_is_one_bad_row(
    tmp_path: Path, text: str, why: str
) -> None:
    bad, good = rows(tmp_path, text + '\n{":ID": 7}\n', "a.ndjson")
    assert isinstance(bad, BadRow)
    assert bad.line == 1
    assert bad.why.startswith(why)
    assert good == NodeRow(2, ("", "7"), [], {})


def test_numbers_of_64_bits_are_kept(tmp_path: Path) -> None:
    text = '{"a": 9223372036854775807, "b": -9223372036854775808, "c": 1e20, "d": "1e400"}\n'
    assert rows(tmp_path, text, "a.ndjson") == [
        NodeRow(1, None, [], {"a": 2**63 - 1, "b": -(2**63), "c": 1e20, "d": "1e400"})
    ]


def test_an_edge_label_must_be_a_string(tmp_path: Path) -> None:
    text = '{":START_ID": 1, ":END_ID": 2, ":TYPE": ["A"]}\n{":START_ID": 1, ":END_ID": 2}\n'
    assert rows(tmp_path, text, "a.ndjson", kind="edges", labels=("K",)) == [
        BadRow(1, ":TYPE: neither a string nor a number"),
        EdgeRow(2, ("", "1"), ("", "2"), "K", {}),
    ]


def test_exported_files_can_be_imported(tmp_path: Path) -> None:
    node = '{"cid":"c1","version":"v","labels":["P"],"properties":{"a":{"/":{"bytes":"AA"}}}}\n'
    assert rows(tmp_path, node, "n.ndjson") == [
        NodeRow(1, ("", "c1"), ["P"], {"a": {"/": {"bytes": "AA"}}})
    ]
    edge = '{"cid":"e","label":"K","source_cid":"c1","target_cid":"c2","properties":{}}\n'
    assert rows(tmp_path, edge, "e.jsonl", kind="edges") == [
        EdgeRow(1, ("", "c1"), ("", "c2"), "K", {})
    ]
    assert rows(tmp_path, '{"properties":{}}\n', "e.ndjson", kind="edges") == [
        BadRow(1, "an edge needs label, source_cid and target_cid")
    ]


async def test_a_source_fingerprint_covers_all_content_and_options(tmp_path: Path) -> None:
    path = tmp_path / "a.csv"
    path.write_bytes(b"x" * 3_000_000)
    pieces: list[int] = []
    source = Source(path=path, kind="nodes", format="csv")
    other = Source(path=path, kind="nodes", format="csv", labels=("A",))
    first = await source.identity(pieces.append)
    assert sum(pieces) == 3_000_000
    assert first == await source.identity(pieces.append)
    assert first != await other.identity(pieces.append)
    for place in (0, 1_500_000, 2_999_999):
        path.write_bytes(b"x" * place + b"y" + b"x" * (2_999_999 - place))
        assert first != await source.identity(pieces.append)
