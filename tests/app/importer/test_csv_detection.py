"""Tests that a CSV file, however it was saved, reads like a clean one or is refused by cause."""

import gzip
from contextlib import closing
from hashlib import sha256
from itertools import cycle

import pytest

from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow
from kotoba_server.importer.model.sources import Source
from kotoba_server.importer.reading import Reading
from tests.app.importer.planned import planned, rows_of

CLEAN = "id,name,n:int\np1,Zoë,1\np2,Ben,2\n"
PEOPLE = [{"id": "p1", "name": "Zoë", "n": 1}, {"id": "p2", "name": "Ben", "n": 2}]


def read(folder, content, name="a.csv", **reading):
    """Return the properties of each row, or the line of a row that fails."""
    rows = rows_of(folder, {name: content}, [name], **reading)
    return [row.line if isinstance(row, BadRow) else row.properties for row in rows]


@pytest.mark.parametrize(
    ("content", "note"),
    [
        (CLEAN.encode("utf-8-sig"), ""),
        (CLEAN.encode("utf-16"), "UTF-16"),
        (f"\ufeff{CLEAN}".encode("utf-16-be"), "UTF-16"),
        (CLEAN.encode("utf-32"), "UTF-32"),
        (CLEAN.replace("\n", "\r"), "CR"),
        (CLEAN.replace("\n", "\r\r\n"), ""),
        (CLEAN.replace(",", ";"), "delimiter ';'"),
        (CLEAN.replace(",", "|"), "delimiter '|'"),
        (CLEAN.replace(",", "\t"), "delimiter tab"),
        ("sep=^\n" + CLEAN.replace(",", "^"), "delimiter '^'"),
        (CLEAN.replace(",", ", "), "spaces after"),
        (CLEAN.replace(",", "  , "), "spaces around"),
        (CLEAN.replace("\n", ",\n"), ""),
        ("id,name,n:int\np1,Zoë,1,\np2,Ben,2,\n", ""),
        ("Staff list\n\n" + CLEAN, "header in line 3"),
        ("Staff list,,\n,,\n" + CLEAN, "header in line 3"),
        ("Staff list,March 2024,draft\n" + CLEAN, "header in line 2"),
        ("# by hand\n" + CLEAN.replace("p2", "# a, b\np2"), "begin with '#'"),
        (CLEAN.replace("p2", ",,\n  \n\nid,name,n:int\np2") + ",,\n", ""),
        (CLEAN + "\nSource: our own survey\n", "footer"),
        (f"```csv\n{CLEAN}```\n", "footer"),
        (",id,name,n:int\n0,p1,Zoë,1\n1,p2,Ben,2\n", "numbers the rows"),
        ("'id','name','n:int'\n'p1','Zoë',1\n'p2','Ben',2\n", "single quotes"),
    ],
)
def test_a_saved_form_reads_like_the_clean_file(tmp_path, content, note):
    ((source, rows),) = planned(tmp_path, {"a.csv": content}, ["a.csv"])
    assert [(row.key[1], row.properties) for row in rows] == [(p["id"], p) for p in PEOPLE]
    assert note in "; ".join(source.notes)


@pytest.mark.parametrize("content", ['name\n"Smith, John"\n', 'name,note\n"Smith, John",\n'])
def test_a_space_within_quotes_is_not_said_to_be_removed(tmp_path, content):
    ((source, (row,)),) = planned(tmp_path, {"a.csv": content}, ["a.csv"])
    assert row.properties == {"name": "Smith, John"}
    assert "spaces" not in "; ".join(source.notes)


@pytest.mark.parametrize(
    ("content", "line", "keeping"),
    [
        (CLEAN.replace("p1", ",,(kg)\np1"), 2, {"skip_lines": 0}),
        ("Staff list\n\n" + CLEAN.replace("p1", "-,-,kg\np1"), 4, {"skip_lines": 2}),
        (CLEAN + "Total,,3\n,,\n", 4, {"skip_footer": 0}),
        (CLEAN + "Total:,,\n", 4, {"skip_footer": 0}),
        (CLEAN + "\nTotal,,\n", 5, {"skip_footer": 0}),
        (CLEAN + "source: web,,\n", 4, {"skip_footer": 0}),
        (CLEAN.replace("p2", "# remark,,\np2"), 3, {"comment": "none"}),
        ("# by hand\n" + CLEAN.replace("p2", "# of beds,b,3\np2"), 4, {"comment": "none"}),
    ],
)
def test_a_well_formed_row_that_looks_like_layout_is_listed(tmp_path, content, line, keeping):
    rows = rows_of(tmp_path, {"a.csv": content}, ["a.csv"])
    (failed,) = (row for row in rows if isinstance(row, BadRow))
    assert [row.properties for row in rows if row is not failed] == PEOPLE
    ((option, value),) = keeping.items()
    assert failed.line == line
    assert f"--{option.replace('_', '-')} {value} imports it" in failed.why
    kept = read(tmp_path, content, columns=["n=n:string"], **keeping)
    assert list(map(type, kept)) == [dict] * 3


@pytest.mark.parametrize(
    ("content", "rows"),
    [
        ("country,2019\nChad,12\n", [{"country": "Chad", "2019": "12"}]),
        ("hex,name\n#f00,red\n", [{"hex": "#f00", "name": "red"}]),
        ("word,use\nname,noun\n", [{"word": "name", "use": "noun"}]),
        ("# of pets,name\n2,Ada\n", [{"# of pets": "2", "name": "Ada"}]),
        ("A b,C\nid,int\nage,int\n", [{"A b": "id", "C": "int"}, {"A b": "age", "C": "int"}]),
        ("#From,An Atlas,Annual\nland,n,at\nChad,1,x\n", [{"land": "Chad", "n": "1", "at": "x"}]),
        ("Prices, net\nitem;price, EUR\nTea;2,5\n", [{"item": "Tea", "price, EUR": "2,5"}]),
        ("a,b\n,NA\nx,1\n", [{"b": "NA"}, {"a": "x", "b": "1"}]),
        ("tags\na;b\nc;d\n", [{"tags": "a;b"}, {"tags": "c;d"}]),
        ("firm,owner\nElf,Total\nTotal,\n", [{"firm": "Elf", "owner": "Total"}, {"firm": "Total"}]),
        ("n,word\n1,Ego\n,Sum\n", [{"n": "1", "word": "Ego"}, {"word": "Sum"}]),
        ("firm,home\nTotal,Paris\n", [{"firm": "Total", "home": "Paris"}]),
        ('id,at\n1,"Main St\nEly, UK"\n', [{"id": "1", "at": "Main St\nEly, UK"}]),
        ('id,say\n1,"a \\"b\\" c"\n', [{"id": "1", "say": 'a "b" c'}]),
    ],
)
def test_data_is_not_mistaken_for_layout(tmp_path, content, rows):
    assert read(tmp_path, content, infer_types=False) == rows


@pytest.mark.parametrize(
    ("content", "said", "option", "count"),
    [
        ("name\nDvořák\n".encode("cp1250"), "line 2: .* --encoding", {"encoding": "cp1250"}, 1),
        ("1,Ada\n2,Ben\n", "line 1 looks like data.*--node-header", {"skip_lines": 0}, 1),
        (CLEAN + "Total,,7\n", "line 4 .* --skip-footer 1", {"skip_footer": 1}, 2),
        (CLEAN + ",,3\n", "line 4 .* --skip-footer 0", {"skip_footer": 0}, 3),
        ('id,t\n1,"a\n2,b"\n', "line 2: .*--quote none", {"quote": "none"}, 2),
        ('id,t\n1,"a\n2,b"\n', "--multiline-fields", {"multiline": True}, 1),
        ('id,x:float\n1,"1,234"\n', "line 2, column x: .*--decimal", {"decimal": ","}, 1),
        ("id,d:date\n1,1/2/2024\n", "line 2, column d: .*--date-f", {"date_format": "%d/%m/%Y"}, 1),
    ],
)
def test_an_ambiguous_file_is_refused_with_its_option(tmp_path, content, said, option, count):
    with pytest.raises(CommandFailed, match=f"a.csv: .*{said}"):
        read(tmp_path, content)
    assert list(map(type, read(tmp_path, content, **option))) == [dict] * count


def test_stray_quotes_swallow_no_rows(tmp_path):
    found = read(tmp_path, 'id,t\n1,"a\n2,b\n3,"c"\n4,"d\n5,e\n')
    assert [row if isinstance(row, int) else row["t"] for row in found] == [2, "b", "c", 5, "e"]
    found = read(tmp_path, 'id\tt\n1\t"a\n2\tb\n3\t12"\n4\t"x" y\n', "a.tsv")
    assert [row["t"] for row in found] == ['"a', "b", '12"', '"x" y']


def test_rows_that_quotes_join_late_in_a_file_are_each_listed(tmp_path):
    content = "id,t\n" + "1,x\n" * 300 + '2,"a\n3,b\n4,c"\n5,d\n'
    assert read(tmp_path, content)[300:] == [302, 303, 304, {"id": 5, "t": "d"}]


def test_a_subtotal_and_a_value_without_a_column_are_listed(tmp_path):
    assert read(tmp_path, CLEAN.replace("p2", "Subtotal,,1\np2")) == [PEOPLE[0], 3, PEOPLE[1]]
    assert read(tmp_path, "name,\n" + "a,\n" * 9_000 + "b,c\n")[-1] == 9_002


def test_a_decompression_bomb_is_refused(tmp_path):
    with pytest.raises(CommandFailed, match="unpacks to more than 200 times"):
        read(tmp_path, gzip.compress(b"a\n" * 9_000_000), "a.csv.gz")


def test_a_quoted_empty_field_is_a_string_only_on_request(tmp_path):
    content = ':ID,a,b,c:int,d\n1,"",,"","x,"",y"\n'
    assert read(tmp_path, content, ignore_empty_strings=False) == [{"a": "", "d": 'x,",y'}]
    assert read(tmp_path, content) == [{"d": 'x,",y'}]
    assert read(tmp_path, '":ID","a"\n"1",""\n') == [{}]
    assert read(tmp_path, ':ID,a\n1,""\n', ignore_empty_strings=True) == [{}]


def test_a_header_file_applies_to_its_parts(tmp_path):
    files = {"h.csv": ":ID;name\n", "p10.csv": "3;Cy\n", "p2.csv": ":ID;name\n2;Ben\n"}
    found = rows_of(tmp_path, files, [r"h.csv,p\d+\.csv"])
    assert [(row.key[1], row.properties["name"]) for row in found] == [("2", "Ben"), ("3", "Cy")]


def test_a_header_file_is_refused_before_another_format(tmp_path):
    files = {"h.csv": "id:ID,name\nkey,title\n", "p.jsonl": '{"key": 1, "title": "Ash"}\n'}
    with pytest.raises(CommandFailed, match=r"p\.jsonl: its format is ndjson.*h\.csv"):
        rows_of(tmp_path, files, ["h.csv,p.jsonl"])


def test_an_apoc_export_has_nodes_and_edges(tmp_path):
    content = (
        '"_id","_labels","n","_start","_end","_type","n"\n"0",":A:B","x",,,,\n,,,"0","0","R","y"\n'
    )
    assert rows_of(tmp_path, {"a.csv": content}, ["a.csv"]) == [
        NodeRow(2, ("", "0"), ["A", "B"], {"n": "x"}),
        EdgeRow(3, ("", "0"), ("", "0"), "R", {"n": "y"}),
    ]


def test_ndjson_may_be_utf16(tmp_path):
    content = '{"a": "ë"}\r\n\r\n{"a": 2}\r\n'.encode("utf-16")
    assert read(tmp_path, content, "a.ndjson") == [{"a": "ë"}, {"a": 2}]


async def test_identity_and_chunks_are_those_of_the_previous_release(tmp_path):
    """Otherwise its imports could not be resumed. A blank row counts toward a chunk."""
    path = tmp_path / "a.csv"
    path.write_bytes(content := b"id,n\n1,a\n,\n\n2,b\n3,c\n")
    source = Source(path=path, kind="nodes", format="csv", detects_delimiter=True)
    options = b'["nodes","csv",[],null,[],",",";"]'
    assert await source.identity(lambda _: None) == sha256(options + content).digest()
    with closing(Reading(source)) as reading:
        lines = [[row.line for rows in one for row in rows] for one in reading.chunks(2, 99)]
    assert lines == [[2], [5, 6]]


def test_an_unquoted_comma_and_space_is_text_if_that_gives_the_row_its_width(tmp_path):
    content = "id,at,town\n1,Mill,Ely\n2,12, High St,Ely\n3,a,b,c\n4,Quay,Rye\n"
    assert read(tmp_path, content)[1:3] == [{"id": 2, "at": "12, High St", "town": "Ely"}, 4]
    assert read(tmp_path, content, quote='"')[1:3] == [3, 4]


def test_short_rows_are_padded_only_on_request(tmp_path):
    content = "id\tname\tn:int\np1\tZoë\t1\np2\tBen\np3\np4\ta\t1\tb\n"
    assert read(tmp_path, content) == [PEOPLE[0], 3, 4, 5]
    padded = read(tmp_path, content, pad_short_rows=True)
    assert padded == [PEOPLE[0], {"id": "p2", "name": "Ben"}, {"id": "p3"}, 5]


@pytest.mark.parametrize(
    ("above", "header"),
    [
        ("", "id~title~tags~last remark"),
        ("", "code~book title~all tags~remark"),
        ("", "code~title~tags (a^b)~remark"),
        ("", "code~title~town^ state~remark"),
        ("Books, by tag\n", "code~title~all tags~remark"),
        ("Books; March; draft\n\n", "id~title~tags~remark"),
        ("# By hand, in 2024\n# a|b; c\n#\n", "id~title~tags~remark"),
        ("# By hand, in 2024\n#\n", "#code~book title~all tags~remark"),
    ],
)
@pytest.mark.parametrize(("delimiter", "separator"), [",|", ",;", ";,", "\t,", "|;"])
def test_lists_and_short_rows_do_not_hide_the_delimiter(
    tmp_path, above, header, delimiter, separator
):
    names = header.replace("^", separator).split("~")
    for widths, tags, pads in ((3, 3, 3), "ab", True), ((3, 4, 3), "ab", False), ((4,), "abcde", 0):
        full = [[f"b{n}", "Mill", separator.join(tags), "fine"] for n in range(1, 7)]
        rows = [row[:width] for row, width in zip(full, cycle(widths))]
        content = above + "".join(delimiter.join(row) + "\n" for row in [names, *rows])
        assert read(tmp_path, content, pad_short_rows=bool(pads)) == [
            dict(zip(names, row, strict=False)) if pads or len(row) == 4 else line
            for line, row in enumerate(rows, 2 + above.count("\n"))
        ]


@pytest.mark.parametrize("above", ["", "#remark\n" + "ada,name\n" * 300], ids=["alone", "comments"])
@pytest.mark.parametrize(
    ("row", "kind"), [("#metoo,hashtag", "hashtag"), ("#metoo,", None), ('#metoo,"a\nb"', "a\nb")]
)
def test_a_well_formed_row_may_begin_like_a_comment(tmp_path, above, row, kind):
    *_, last = rows = read(tmp_path, f"tag,kind\nben,name\n{above}{row}\n")
    assert set(map(type, rows)) == {dict}
    assert (last["tag"], last.get("kind")) == ("#metoo", kind)


def test_the_header_and_the_first_rows_may_all_begin_like_a_comment(tmp_path):
    rows = read(tmp_path, "#tag,kind\n#metoo,hashtag\n#ai,topic\nada,person\nben,person\n")
    assert [row["#tag"] for row in rows] == ["#metoo", "#ai", "ada", "ben"]


def test_a_short_row_may_begin_like_a_comment(tmp_path):
    content = "hex,name,remark\n#f00,red\n# warm, cold\nnone,clear\n#00f,blue,dark\n"
    assert [row["name"] for row in read(tmp_path, content, pad_short_rows=True)] == [
        "red",
        "clear",
        "blue",
    ]


@pytest.mark.parametrize("delimiter", " ,\t;")
@pytest.mark.parametrize(
    ("above", "row"),
    [
        ("#stop~minutes", "1~5"),
        ("# stop~minutes", "a~b"),
        ("# Stops of the town\n#\n#stop~minutes\n", "1~5"),
        ("%stop~minutes", "1~5"),
        ("#stop_a~stop_b", "oslo~lund"),
        ("#id~title", "a~b"),
    ],
)
def test_a_commented_header_is_no_row_below_a_given_one(tmp_path, above, row, delimiter):
    content = f"{above}\n{row}\n{row}\n".replace("~", delimiter)
    given = {"node_header": "x,y", "delimiter": delimiter, "infer_types": False}
    found = read(tmp_path, content, "a.txt", **given)
    assert [list(one.values()) for one in found[-2:]] == [row.split("~")] * 2
    is_well_formed = not (delimiter == " " and above.startswith("# stop"))
    assert found[:-2] == [above.strip().count("\n") + 1] * is_well_formed


@pytest.mark.parametrize("above", ["#X,y", "# FromNodeId,ToNodeId", "# Nodes: 2\n# source,target"])
def test_a_comment_that_only_names_the_columns_is_skipped(tmp_path, above):
    assert read(tmp_path, f"{above}\n1,2\n", node_header="x,y") == [{"x": 1, "y": 2}]


@pytest.mark.parametrize("first", ["#1,2", "#ff0000,7", "#python,often"])
def test_a_row_that_begins_like_a_comment_is_kept_with_a_note(tmp_path, first):
    files = {"a.csv": f"{first}\nada,once\n"}
    ((source, rows),) = planned(tmp_path, files, ["a.csv"], node_header="x,y")
    assert len(rows) == 2
    assert "line 1 is a row; if it is a header, add --skip-lines 1" in source.notes


@pytest.mark.parametrize(
    "content",
    [
        "% Arabica,Kyoto\nTim,Oslo\n",
        "# 1 Hits,Ada\nBest of,Bob\n",
        "#ai,none yet\n#ml,5\n#db,7\n",
        "#REF!,Smith\n12,Jones\n",
        "#metoo,hashtag\nAda,Oslo\n",
    ],
)
def test_a_value_that_begins_with_a_comment_mark_is_no_header(tmp_path, content):
    rows = read(tmp_path, content, node_header="x,y")
    assert [",".join(row.values()) for row in rows] == content.splitlines()


@pytest.mark.parametrize("top", ["#name,age\n", "\n#name,age\n\n"])
def test_a_commented_header_moves_no_chunk_of_an_import_that_stored_it(tmp_path, top):
    files = {"a.csv": top + "".join(f"u{number},{number}\n" for number in range(7))}

    def last_lines(**options):
        ((source, _),) = planned(
            tmp_path, files, [str(tmp_path / "a.csv")], node_header="x,y", **options
        )
        with closing(Reading(source)) as reading:
            return [list(chunk[-1])[-1].line for chunk in reading.chunks(3, 1 << 20)]

    assert last_lines() == last_lines(comment="none")


def test_a_quoted_header_is_listed_if_commented_and_otherwise_noted(tmp_path):
    files = {"a.csv": '"#id","title"\n"stop","km"\n1,5\n'}
    ((source, rows),) = planned(tmp_path, files, ["a.csv"], node_header="x,y")
    assert [type(row) for row in rows] == [BadRow, NodeRow, NodeRow]
    assert "line 2 is a row; if it is a header, add --skip-lines 2" in source.notes


def test_the_refusal_of_a_first_row_names_the_commented_header(tmp_path):
    with pytest.raises(CommandFailed, match="--skip-lines 0 if line 1 is the header"):
        planned(tmp_path, {"e.txt": "#stop_a stop_b km\n1 2 5\n2 3 7\n"}, edges=["R=e.txt"])


def test_a_given_header_finds_the_delimiter_of_short_rows(tmp_path):
    found = read(tmp_path, "b1\ta,b,c\nb2\td\n", node_header="id,tags,note", pad_short_rows=True)
    assert found == [{"id": "b1", "tags": "a,b,c"}, {"id": "b2", "tags": "d"}]


@pytest.mark.parametrize("delimiter", ["::", "||", "\t|\t", " +++$+++ ", "<SEP>"])
@pytest.mark.parametrize(
    ("field", "title"), [("a, b|c:", "a, b|c:"), ('"a~b"', "a~b"), ('"A" Team', '"A" Team')]
)
def test_a_delimiter_may_have_several_characters(tmp_path, delimiter, field, title):
    content = f"1~{field}\n2~Up\n".replace("~", delimiter)
    given = None if delimiter == "::" else delimiter
    assert read(tmp_path, content, "a.dat", delimiter=given, node_header="id,title") == [
        {"id": 1, "title": title.replace("~", delimiter)},
        {"id": 2, "title": "Up"},
    ]
