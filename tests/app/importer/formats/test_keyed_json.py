"""JSON whose records are keyed by their ids."""

import json

import pytest

from kotoba_server.command_errors import CommandFailed
from tests.app.importer.planned import planned, rows_of

NODES = {"x": {"rank": 1}, "y": {"label": "Yew", "metadata": {"rank": 2, "label": "old"}}}
EDGE = {"source": "x", "target": "y", "relation": "NEAR", "metadata": {"km": 3}}


def file_of(content):
    return {"g.json": json.dumps(content)}


@pytest.mark.parametrize("edges", [[], ["g.json"]])
@pytest.mark.parametrize(
    "content",
    [
        {"graph": {"nodes": NODES, "edges": [EDGE]}},
        {"links": [EDGE], "vertices": NODES},
        {"nodes": NODES, "edges": {"e1": EDGE}},
    ],
)
def test_a_graph_with_keyed_nodes_is_read_whole(tmp_path, content, edges):
    found = planned(tmp_path, file_of(content), ["g.json"], edges)
    rows = {source.kind: rows for source, rows in found}
    (start, end), (edge,) = rows["nodes"], rows["edges"]
    assert start.properties == {"id": "x", "rank": 1}
    assert end.properties == {"id": "y", "label": "Yew", "rank": 2, "metadata.label": "old"}
    assert (edge.source, edge.label, edge.target) == (start.key, "NEAR", end.key)
    assert edge.properties["km"] == 3


@pytest.mark.parametrize("end", ["n7", "own7"])
def test_edges_refer_to_the_key_or_to_an_id_inside(tmp_path, end):
    nodes = {f"n{number}": {"id": f"own{number}", "metadata": {}} for number in range(300)}
    files = file_of({"nodes": nodes, "edges": [EDGE | {"source": end, "target": end}]})
    rows = rows_of(tmp_path, files, ["g.json"])
    assert (rows[7].key, rows[7].properties) == (rows[-1].source, {"id": "own7"})


def test_nodes_from_another_file_replace_the_keyed_ones(tmp_path):
    files = file_of({"graph": {"nodes": NODES, "edges": [EDGE]}}) | {"n.csv": "id\nx\ny\n"}
    _, (edges, _) = planned(tmp_path, files, ["n.csv"], ["g.json"])
    assert "skipped the keys 'graph.nodes'" in edges.notes


def test_edges_alone_may_join_the_nodes_of_an_earlier_import(tmp_path):
    files = file_of({"graph": {"nodes": NODES, "edges": [EDGE]}})
    ((edges, _),) = planned(tmp_path, files, edges=["g.json"])
    assert "skipped the keys 'graph.nodes'" in edges.notes


def test_skipped_records_are_named_and_can_be_chosen(tmp_path):
    files = file_of({"page": 1, "data": {"trees": NODES, "parks": [{"id": "p"}]}})
    ((source, _),) = planned(tmp_path, files, ["g.json"])
    assert source.notes == ("array 'data.parks'", "skipped the keys 'data.trees', 'page'")
    assert [row.key[1] for row in rows_of(tmp_path, files, ["g.json#data.trees"])] == ["x", "y"]


@pytest.mark.parametrize(
    "content",
    [
        {"nodes": [{"id": "p"}], "links": {"next": {"href": "/2"}}},
        {"nodes": {"items": [{"id": "p"}], "page": {"size": 1}}},
        {"nodes": NODES, "pods": [{"id": "p"}]},
    ],
)
def test_an_array_that_is_no_part_of_a_graph_stays_a_table(tmp_path, content):
    rows = rows_of(tmp_path, file_of(content), ["g.json"])
    assert [row.properties for row in rows] == [{"id": "p"}]


def test_edges_without_a_type_are_refused_with_advice(tmp_path):
    files = file_of({"nodes": NODES, "edges": [{"source": "x", "target": "y"}]})
    with pytest.raises(CommandFailed, match="add --edges TYPE="):
        rows_of(tmp_path, files, ["g.json"])
    assert rows_of(tmp_path, files, ["g.json"], ["NEAR=g.json"])[-1].label == "NEAR"
