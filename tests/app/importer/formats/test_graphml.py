"""Tests of the GraphML reader."""

import gzip
import math

import networkx as nx
import pytest

from tests.app.importer.formats.reading import graph, properties, refusal, tagged

UUID = "550e8400-e29b-41d4-a716-446655440000"


@pytest.fixture
def saved(tmp_path):
    def save(body, keys="", before="", encode=str.encode):
        path = tmp_path / "graph.xml"
        path.write_bytes(encode(f"{before}<graphml>{keys}<graph>{body}</graph></graphml>"))
        return path

    return save


def test_a_graph_of_networkx_keeps_its_ids_and_types(tmp_path):
    made = nx.MultiGraph(name="skipped", node_default={"rank": 0})
    made.add_node("Zoë", rank=2, tall=True, score=math.nan, note=" a<b ", empty="")
    made.add_edges_from([("Zoë", "Ben", {"weight": 1.0}), ("Zoë", "Ben")])
    nx.write_graphml(made, path := tmp_path / "a.graphml.gz")
    assert graph(f"Person={path}", f"KNOWS={path}") == [
        ("Zoë", ["Person"], {"id": "Zoë", "rank": 2, "tall": True, "note": " a<b ", "empty": ""}),
        ("Ben", ["Person"], {"id": "Ben", "rank": 0}),
        ("Zoë", "KNOWS", "Ben", {"weight": 1.0}),
        ("Zoë", "KNOWS", "Ben", {}),
    ]
    assert f"GraphML edge has no type; add --edges TYPE={path}" in refusal(path)


@pytest.mark.parametrize(
    ("before", "encode"),
    [
        ("", str.encode),
        ("", lambda text: gzip.compress(text.encode())),
        ("\n<?xml version='1.0'?>\n<!-- <a> -->", str.encode),
        ("<?xml version='1.0' encoding='windows-1252'?>", lambda text: text.encode("cp1252")),
        ("", lambda text: text.encode("utf-16")),
        ("<!DOCTYPE graphml SYSTEM 'graphml.dtd'>", lambda text: text.encode("utf-8-sig")),
    ],
)
def test_tinkerpop_labels_are_read_with_edges_first(saved, before, encode):
    body = """<edge source="1" target="1"><data key="labelE">sees</data></edge>
        <node id="1"><data key="labelV">a::b</data><data key="name">Zoë</data></node>"""
    path = saved(body, '<key id="labelV" for="node"/>', before, encode)
    expected = [("1", ["a", "b"], {"name": "Zoë"}), ("1", "sees", "1", {})]
    assert graph(path) == graph(None, path) == expected


def test_apoc_labels_lists_and_keys_with_equal_ids_are_read(saved):
    keys = """<key id="n" for="node" attr.name="n" attr.type="string" attr.list="long"/>
        <key id="n" for="edge" attr.name="n" attr.type="double"/>"""
    body = """<node id="n0" labels=":A:B"><data key="labels">:A:B</data><data key="n">[1,2]</data>
        </node><edge source="n0" target="n0" label="R"><data key="label">R</data>
        <data key="n">2</data></edge>"""
    expected = [("n0", ["A", "B"], {"n": [1, 2]}), ("n0", "R", "n0", {"n": 2.0})]
    assert repr(graph(saved(body, keys))) == repr(expected)


@pytest.mark.parametrize(
    ("declaration", "text", "expected"),
    [
        ('attr.type="uuid"', UUID, UUID),
        ('attr.type="UUID"', "550e8400", "550e8400"),
        ('attr.list="uuid"', f'["{UUID}"]', f'["{UUID}"]'),
        ('attr.type="string" kotoba.type="uuid"', UUID, {"/": {"uuid": UUID}}),
    ],
)
def test_only_the_uuids_of_an_export_get_that_type(saved, declaration, text, expected):
    path = saved(f'<node id="a"><data key="k">{text}</data></node>', f'<key id="k" {declaration}/>')
    assert properties(path) == [{"id": "a", "k": expected}]


def test_yed_groups_and_captions_are_read(saved):
    drawn = """<data key="g">\n<y:Shape><y:Fill/><y:NodeLabel>{}<y:Model> </y:Model></y:NodeLabel>
        <y:NodeLabel>closed</y:NodeLabel></y:Shape></data>""".format
    body = f"""<node id="g">{drawn("Team")}<graph><data key="g">x</data>
        <node id="g::a">{drawn("Ada")}</node></graph></node>"""
    assert properties(saved(body, '<key id="g" for="node" yfiles.type="nodegraphics"/>')) == [
        {"id": "g::a", "label": "Ada"},
        {"id": "g", "label": "Team"},
    ]


def test_mappings_apply_to_properties(saved):
    data = "".join(
        f'<data key="{key}">{text}</data>'
        for key, text in {"dc:at": "2020-01-02", "kind": "A", "x": "1"}.items()
    )
    columns = ["dc:at=at:date", "kind=:LABEL", "x=:IGNORE", "id=no:int"]
    assert graph(saved(f'<node id="7">{data}</node>'), columns=columns) == [
        ("7", ["A"], {"no": 7, "at": tagged("date", "2020-01-02")})
    ]


def test_an_invalid_element_fails_alone(saved):
    body = """<node/><node id="a"><data key="n">x</data></node><node id="b"/>
        <hyperedge/><edge source="a"/>"""
    no_id, no_number, *rest = properties(saved(body, '<key id="n" attr.type="int"/>'))
    assert (no_id, no_number[:6]) == ("the node has no id", "n: 'x'")
    assert rest == [
        {"id": "b"},
        "a hyperedge cannot be imported",
        "the edge needs a source and a target",
    ]


@pytest.mark.parametrize("entity", ['"text"', 'SYSTEM "other.txt"'])
def test_entities_are_refused(saved, entity):
    path = saved('<node id="a">&e;</node>', before=f"<!DOCTYPE graphml [<!ENTITY e {entity}>]>")
    assert "entities are not expanded" in refusal(path)


def test_a_truncated_file_is_refused(saved):
    path = saved('<node id="a"/>', encode=lambda text: text[:-5].encode())
    assert "the file ends too early" in refusal(path)
