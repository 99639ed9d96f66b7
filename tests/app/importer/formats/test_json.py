"""Tests of JSON arrays, the node-link form and APOC's exports."""

import gzip
import json
import math

import networkx as nx
import pytest

from kotoba_server.importer.formats.json import json_stream
from tests.app.importer.formats.reading import graph, properties, read, refusal, tagged

PEOPLE = [{"name": 'Zoë "NaN" ]}', "score": 1.5e300}, {"name": "Ben", "tags": ["a"], "ok": True}]


def lines(values, **options):
    return "\n".join(json.dumps(value, **options) for value in values)


@pytest.fixture
def saved(tmp_path):
    def save(content, name="data.json"):
        path = tmp_path / name
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return path

    return save


@pytest.mark.parametrize("name", ["a.json", "a.csv", "a"])
@pytest.mark.parametrize(
    "content",
    [
        json.dumps(PEOPLE),
        json.dumps(PEOPLE, indent=2, ensure_ascii=False).encode("utf-8-sig"),
        json.dumps(PEOPLE, ensure_ascii=False).encode("utf-16"),
        gzip.compress(json.dumps(PEOPLE).encode(), mtime=0),
        json.dumps({"count": 2, "errors": [], "people": PEOPLE, "next": None}),
        json.dumps({"page": {"of": [1]}, "data": {"people": PEOPLE}}, indent=1),
        lines(PEOPLE),
        lines(PEOPLE, indent=2),
    ],
    ids=range(8),
)
def test_every_layout_gives_the_same_rows(saved, content, name):
    assert properties(saved(content, name)) == PEOPLE


@pytest.mark.parametrize("size", range(4, 60, 5))
def test_rows_do_not_depend_on_where_the_buffer_ends(saved, size, monkeypatch):
    path = saved(json.dumps({"n": -1.25e-10, "rows": PEOPLE * 5}, indent=1, ensure_ascii=False))
    expected = read(path)
    monkeypatch.setattr(json_stream, "_PIECE_CHARACTERS", size)
    assert read(path) == expected
    assert [row.line for row in expected[:2]] == [4, 8]


def test_the_infinity_of_python_is_read(saved):
    path = saved(b'[{"a": -Infinity, "b": "Infinity"}]')
    assert properties(path) == [{"a": {"/": {"float": "-Infinity"}}, "b": "Infinity"}]


def test_an_invalid_element_fails_alone(saved):
    path = saved(b'[{"a": 1, "a": 2}, 3, {"a": 99999999999999999999}, {"a": NaN}]')
    assert properties(path) == [
        "the key 'a' occurs twice in one object",
        "not an object",
        "99999999999999999999 is an int outside of 64 bits",
        {},
    ]


@pytest.mark.parametrize(
    ("content", "why"),
    [
        ('[{"a": 1},\n{"a": 2}', "line 2: invalid JSON: the file ends too early"),
        ('[{"a": 1},\n]', "line 2: invalid JSON: expecting value at ']'"),
        ('{"name": {"0": "Ada"}}', 'orient="records"'),
        ("", "the file is empty"),
        ("[" * 100_000, "nested too deeply"),
    ],
    ids=range(5),
)
def test_an_unreadable_file_is_refused(saved, content, why):
    assert why in refusal(saved(content))


def test_one_of_several_arrays_must_be_chosen(saved):
    path = saved(json.dumps({"pets": [{"name": "Rex"}], "people": PEOPLE}))
    assert "the arrays 'pets', 'people'; choose one" in refusal(path)
    assert properties(f"{path}#people") == PEOPLE
    assert "no array named 'cars'" in refusal(f"{path}#cars")


@pytest.mark.parametrize("edges", ["links", "edges"])
def test_the_node_link_form_is_a_graph(saved, edges):
    made = nx.DiGraph([(0, (1, 2), {"weight": 2, "gap": math.nan})])
    path = saved(json.dumps(nx.node_link_data(made, edges=edges), sort_keys=True))
    assert graph(None, f"R={path}") == [
        ("0", [], {"id": 0}),
        ("[1,2]", [], {"id": [1, 2]}),
        ("0", "R", "[1,2]", {"weight": 2}),
    ]


def test_nodes_without_ids_are_named_by_position(saved):
    path = saved('{"nodes": [{"n": "a"}], "links": [{"source": 0, "target": 0, "type": "R"}]}')
    assert graph(path) == [("0", [], {"n": "a"}), ("0", "R", "0", {})]


def test_the_values_of_a_graph_may_be_under_properties(saved):
    nodes = [
        {"id": 7, "labels": ["Town"], "properties": {"id": "ash", "labels": ["old"]}},
        {"id": 8, "size": 2, "properties": {}},
        {"id": 9, "size": 2, "properties": {"size": 3}},
    ]
    inner = {"source": "survey", "label": "A1", "type": "paved"}
    edges = [{"source": 7, "target": 8, "type": "ROAD", "properties": inner}]
    assert graph(saved(json.dumps({"nodes": nodes, "relationships": edges}))) == [
        ("7", ["Town"], {"id": "ash", "labels": ["old"]}),
        ("8", [], {"id": 8, "size": 2}),
        "'size' has one value in properties, another beside",
        ("7", "ROAD", "8", inner),
    ]


def test_edges_may_refer_to_a_key_under_properties_unless_that_is_mapped(saved):
    nodes = [{"properties": {"key": 1}}, {"properties": {"key": 0}}]
    path = saved(json.dumps({"nodes": nodes, "links": [{"from": 0, "to": 1, "type": "R"}]}))
    assert "by 'key' or by position" in refusal(path)
    assert graph(path, columns=["key=key:ID"])[0] == ("1", [], {"key": 1})
    assert graph(path, columns=["properties=:IGNORE"])[0] == ("0", [], {})


def test_nodes_may_be_called_vertices(saved):
    path = saved('{"vertices": [{"id": "a"}], "edges": [{"source": "a", "target": "a", "km": 4}]}')
    assert graph(None, f"R={path}") == [("a", [], {"id": "a"}), ("a", "R", "a", {"km": 4})]


def test_vertices_without_edges_are_a_table(saved):
    assert graph(saved('{"vertices": [{"n:int": "1"}], "edges": []}')) == [(None, [], {"n": 1})]


def typed(kind, value):
    return {"type": kind, "value": value}


@pytest.mark.parametrize(
    ("vertex", "edge", "labels"),
    [
        (
            {"_id": 1, "_type": "vertex", "type": "song", "tags": ["a", "b"]},
            {"_id": 7, "_type": "edge", "_outV": 1, "_inV": 2, "_label": "sung", "label": 0.5},
            [],
        ),
        (
            {
                "_id": "1",
                "_type": "vertex",
                "type": typed("string", "song"),
                "tags": typed("list", [typed("string", "a"), typed("string", "b")]),
            },
            {"_outV": "1", "_inV": "2", "_label": "sung", "label": typed("float", 0.5)},
            [],
        ),
        (
            {
                "id": 1,
                "label": "Work",
                "type": "vertex",
                "properties": {
                    "type": [{"id": 0, "value": "song"}],
                    "tags": [{"id": 1, "value": "a"}, {"id": 2, "value": "b"}],
                },
            },
            {"label": "sung", "outV": 1, "inV": 2, "inVLabel": "B", "properties": {"label": 0.5}},
            ["Work"],
        ),
    ],
    ids=["TinkerPop 2", "extended", "TinkerPop 3"],
)
def test_graphson_is_a_graph(saved, vertex, edge, labels):
    path = saved(json.dumps({"graph": {"vertices": [vertex, {}], "edges": [edge, {}]}}))
    assert graph(None, f"OTHER={path}") == [
        ("1", labels, {"type": "song", "tags": ["a", "b"]}),
        "the vertex has no id",
        ("1", "sung", "2", {"label": 0.5}),
        "the edge needs outV, inV and a label",
    ]


HOME = {"crs": "wgs-84", "latitude": 52.5, "longitude": 13.4, "height": None}
NODES = [
    {"type": "node", "id": "0", "labels": ["A"], "properties": {"at": "2020-01-02", "home": HOME}},
    {"type": "node", "id": "1"},
]
RELS = [{"id": "0", "type": "relationship", "label": "R", "start": NODES[0], "end": {"id": "1"}}]


@pytest.mark.parametrize(
    "content",
    [
        lines(NODES + RELS),
        lines(RELS + NODES, indent=1),
        json.dumps(NODES + RELS),
        json.dumps({"nodes": NODES, "rels": RELS}),
        json.dumps({"nodes": {one["id"]: one for one in NODES}, "rels": {"0": RELS[0]}}),
    ],
    ids=range(5),
)
def test_an_apoc_export_is_a_graph(saved, content):
    home = {"/": {"point": {"srid": 4326, "x": 13.4, "y": 52.5}}}
    assert graph(saved(content), columns=["at=at:date"]) == [
        ("0", ["A"], {"at": tagged("date", "2020-01-02"), "home": home}),
        ("1", [], {}),
        ("0", "R", "1", {}),
    ]


def test_a_damaged_line_of_an_apoc_export_is_listed_once(saved):
    rows = graph(saved(f'{lines(NODES)}\n{{"type": "rel\n{lines(RELS)}'))
    assert [isinstance(row, str) for row in rows] == [False, False, True, False]


def test_flat_objects_of_type_node_are_not_an_apoc_export(saved):
    flat = [{"type": "node", "id": 1, "lat": 1.5}]
    assert properties(saved(json.dumps(flat))) == flat


@pytest.mark.parametrize(
    ("content", "what"),
    [
        (b"%PDF-1.7\n", "a PDF document"),
        (b"SQLite format 3\0", "an SQLite database"),
        (b"<!DOCTYPE html>\n<html><body>", "an HTML page"),
        (b"<?xml version='1.0'?><gexf>", "GEXF"),
        (b"<people><person/></people>", "XML other than GraphML"),
        (b"graph [\n node [", "GML"),
    ],
)
def test_an_unsupported_format_is_named(saved, content, what):
    assert f"it is {what}" in refusal(saved(content, "a.csv"))


@pytest.mark.parametrize("name", ["[no]", "<no>", "{no}", "PAR1", "ORC", "graph"])
def test_a_csv_header_is_not_mistaken_for_another_format(saved, name):
    assert properties(saved(f"{name},b\n1,2\n", "a.csv")) == [{name: 1, "b": 2}]


def test_a_given_encoding_applies_to_an_array(tmp_path):
    path = tmp_path / "a.json"
    path.write_bytes('[{"name": "Zoë"}]'.encode("cp1252"))
    assert properties(path, encoding="cp1252") == [{"name": "Zoë"}]
