"""The names of ends, types and labels mean the same in tables and in JSON graphs."""

import json

import pytest

from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.model.role_names import END_PAIRS, RARE_END_PAIRS
from kotoba_server.importer.model.sources import BadSource
from tests.app.importer.planned import planned, rows_of

NODES = [{"id": "a"}, {"id": "b"}]


def lines(*objects):
    return "".join(json.dumps(one) + "\n" for one in objects)


def graph_file(edge, nodes=NODES):
    return {"g.json": json.dumps({"nodes": nodes, "edges": [edge]})}


def layouts(edge):
    """Return files of two nodes and ``edge``, with the names for --nodes and --edges."""
    table = f"{','.join(edge)}\n{','.join(edge.values())}\n"
    return [
        ({"n.csv": "id\na\nb\n", "e.csv": table}, "n.csv", "e.csv"),
        ({"n.jsonl": lines(*NODES), "e.jsonl": lines(edge)}, "n.jsonl", "e.jsonl"),
        (graph_file(edge), "g.json", "g.json"),
        (graph_file({"data": edge}), "g.json", "g.json"),
        ({"k.json": json.dumps({"Entities": NODES, "Relations": [edge]})}, "k.json", "k.json"),
        ({"m.jsonl": lines(*NODES, edge)}, "m.jsonl", "m.jsonl"),
        ({"m.json": json.dumps([edge, *NODES])}, "m.json", "m.json"),
    ]


def assert_read_alike(folder, edge, properties=None, **options):
    for files, nodes, edges in layouts(edge):
        start, end, row = rows_of(folder, files, [nodes], [edges], **options)
        assert (row.source, row.label, row.target) == (start.key, "R", end.key), files
        assert row.properties == (properties or {}), files


@pytest.mark.parametrize(
    ("start", "end"),
    [("fromId", "toId"), ("Source_ID", "Target_ID"), *END_PAIRS[::5], *RARE_END_PAIRS[::9]],
)
def test_ends_have_the_same_names_in_every_layout(tmp_path, start, end):
    assert_read_alike(tmp_path, {end: "b", start: "a", "type": "R"})


@pytest.mark.parametrize("name", ["label", "Type", "relation", "rel_type", "relationType"])
def test_types_have_the_same_names_in_every_layout(tmp_path, name):
    assert_read_alike(tmp_path, {"from": "a", "to": "b", name: "R"})


def test_a_type_that_only_marks_an_edge_is_a_property(tmp_path):
    edge = {"type": "relation", "from": "a", "to": "b", "relationType": "R"}
    assert_read_alike(tmp_path, edge, {"type": "relation"})


def test_a_more_specific_type_must_be_in_every_row(tmp_path):
    table = "from,to,type,relation_type\na,b,RELATIONSHIP,R\n"
    ((source, (row,)),) = planned(tmp_path, {"e.csv": table}, edges=["e.csv"])
    assert (row.label, source.notes) == (
        "R",
        ("the type is in relation_type (--map 'type=:TYPE')",),
    )
    rows = rows_of(tmp_path, {"e.csv": table + "b,a,RELATIONSHIP,\n"}, edges=["e.csv"])
    assert [row.label for row in rows] == ["RELATIONSHIP"] * 2


def test_a_period_yields_to_other_ends(tmp_path):
    period = {"from": "2001", "to": "2005"}
    edge = {**period, "source_id": "a", "target_id": "b", "type": "R"}
    assert_read_alike(tmp_path, edge, period, infer_types=False)


def test_a_mapping_is_above_the_names(tmp_path):
    edge = {"source": "b", "target": "a", "x": "a", "y": "b", "type": "R"}
    kept = {"source": "b", "target": "a", "y": "b"}
    assert_read_alike(tmp_path, edge, kept, columns=["x=:START_ID", "y=y:END_ID"])


@pytest.mark.parametrize(
    ("start", "end", "columns"),
    [
        ("x", "y", ["x=source", "y=target"]),
        ("x", "target", ["x=:START_ID"]),
        ("target", "source", ["target=:START_ID", "source=:END_ID"]),
    ],
)
def test_a_mapping_may_rename_complete_or_reverse_the_ends(tmp_path, start, end, columns):
    assert_read_alike(tmp_path, {start: "a", end: "b", "type": "R"}, columns=columns)


@pytest.mark.parametrize("file", ["", "*:"])
def test_a_mapping_that_reverses_a_table_reverses_a_graph_only_by_name(tmp_path, file):
    files = graph_file({"source": "a", "target": "b"}) | {"e.csv": "source,target\na,b\n"}
    columns = [f"{file}source=:END_ID", f"{file}target=:START_ID"]
    a, b, *edges = rows_of(tmp_path, files, ["g.json"], ["R=g.json", "R=e.csv"], columns=columns)
    assert [edge.source for edge in edges] == [b.key if file else a.key, b.key]


def test_a_mapping_for_a_table_leaves_a_graph_its_ends_and_its_identity(tmp_path):
    files = graph_file({"source": "a", "target": "b", "x": "b"}) | {"e.csv": "x,y\nb,a\n"}
    columns = {"x": ":START_ID", "y": ":END_ID"}
    texts = [f"{column}={spec}" for column, spec in columns.items()]
    found = planned(tmp_path, files, ["g.json"], ["R=g.json", "R=e.csv"], columns=texts)
    a, b, *edges = (row for _, rows in found for row in rows)
    assert [edge.source for edge in edges] == [a.key, b.key]
    assert all(source.columns == columns for source, _ in found)


def test_a_graph_without_known_ends_is_refused_with_its_keys(tmp_path):
    files = graph_file({"x": "a", "y": "b"})
    with pytest.raises(BadSource, match=r"\(x, y\); add --map KEY=:START_ID"):
        rows_of(tmp_path, files, edges=["R=g.json"])
    with pytest.raises(CommandFailed, match="there is no column 'z'"):
        rows_of(tmp_path, files, edges=["R=g.json"], columns=["z=:START_ID"])


def test_the_labels_of_a_graph_can_be_mapped(tmp_path):
    files = graph_file({"from": "a", "to": "a", "type": "R"}, [{"id": "a", "labels": ["bug"]}])
    node, _ = rows_of(tmp_path, files, ["g.json"], columns=["labels=tags"])
    assert (node.labels, node.properties) == ([], {"id": "a", "tags": ["bug"]})


def test_a_graph_points_out_what_may_be_labels(tmp_path):
    files = graph_file({"from": "a", "to": "a", "type": "R"}, [{"id": "a", "entityType": "Town"}])
    (nodes, _), _ = planned(tmp_path, files, ["g.json"])
    assert "add --map 'entityType=:LABEL'" in nodes.notes[-1]


def test_nodes_are_named_by_a_key_although_most_ends_have_no_node(tmp_path):
    edges = [{"from": "a", "to": name, "type": "R"} for name in "xyz"]
    files = {"g.json": json.dumps({"entities": [{"name": "a"}], "relations": edges})}
    node, edge, *_ = rows_of(tmp_path, files, ["g.json"])
    assert node.key == edge.source


def test_an_export_of_arrows_app_is_read_without_its_drawing(tmp_path):
    drawn = {"style": {"color": "red"}, "properties": {"x": "1"}}
    node = {"id": "n0", "position": {"x": 5, "y": 6}, "caption": "Oslo", "labels": ["Town"]}
    files = graph_file({"fromId": "n0", "toId": "n0", "type": "R"} | drawn, [node | drawn])
    (source, [town]), (_, [edge]) = planned(tmp_path, files, ["g.json"])
    assert (town.labels, town.properties) == (["Town"], {"id": "n0", "caption": "Oslo", "x": "1"})
    assert (edge.source, edge.label, edge.properties) == (town.key, "R", {"x": "1"})
    assert "skipped the drawing's position and style" in source.notes
    town, _ = rows_of(tmp_path, files, ["g.json"], columns=["position=at:string"])
    assert town.properties["at"] == '{"x":5,"y":6}'
