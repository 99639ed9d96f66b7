"""Tests of node-link ids, edge lists, Matrix Market, and files with unknown suffixes."""

import json
import re

import networkx as nx
import numpy as np
import pytest

from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.bolt_source.address import address_of
from kotoba_server.importer.formats.json import node_ids
from kotoba_server.importer.options import ImportOptions
from tests.app.importer.formats.reading import graph, properties, refusal


@pytest.fixture
def saved(tmp_path):
    def save(name, content):
        (tmp_path / name).write_text(content if isinstance(content, str) else json.dumps(content))
        return tmp_path / name

    return save


def linked(saved, key, ids, *pairs):
    nodes = [{key: value, "n": name} for value, name in zip(ids, "abcdef", strict=False)]
    links = [{"source": source, "target": target, "type": "R"} for source, target in pairs]
    return saved("graph.json", {"nodes": nodes, "links": links})


def connections(path, **options):
    rows = graph(path, **options)
    names = {row[0]: row[2]["n"] for row in rows if len(row) == 3}
    return [names[row[0]] + names[row[2]] for row in rows if len(row) == 4]


@pytest.mark.parametrize(
    ("key", "ids", "pair", "expected"),
    [
        ("Id", [3, 1, 2], (3, 1), "ab"),
        ("key", ["x", "y", "z"], ("z", "x"), "ca"),
        ("name", ["x", "y", "z"], ("y", "z"), "bc"),
        ("iata", ["x", "y", "z"], ("y", "z"), "bc"),
        ("id", [2, 0, 1], (2, 0), "ab"),
        ("id", ["x", "y", "z"], (2, 0), "ca"),
        ("name", ["x", "y", "z"], (2, 0), "ca"),
        ("rank", [2, 0, 1], (2, 0), "ca"),
        ("Id", [1, 2, 3], (2, 0), "ca"),
        ("node", [0, 1, 2], (2, 0), "ca"),
        ("id", ["x", "y"], ({"id": "y", "index": 1}, {"id": "x", "index": 0}), "ba"),
    ],
)
def test_ends_refer_to_the_key_or_position_that_fits(saved, key, ids, pair, expected):
    assert connections(linked(saved, key, ids, pair)) == [expected]


@pytest.mark.parametrize("key", ["Id", "key", "node_id"])
def test_ends_that_fit_a_key_and_the_positions_need_a_mapping(saved, key):
    path = linked(saved, key, [1, 2, 0], (0, 1))
    by_key, by_position = re.findall("--map '(.*?)'", refusal(path))
    assert connections(path, columns=[by_key]) == ["ca"]
    assert connections(path, columns=[by_position]) == ["ab"]


def test_positions_that_partly_fit_the_ids_need_a_mapping(saved):
    path = linked(saved, "id", [1, 2, 3], (0, 1), (1, 2))
    assert "by 'id' or by position" in refusal(path)
    assert connections(path, columns=["id=id"]) == ["ab", "bc"]


def test_a_late_end_decides_between_ids_and_positions(saved, monkeypatch):
    monkeypatch.setattr(node_ids, "_ENDS_MAX", 2)
    path = linked(saved, "Id", [1, 2, 3, 4], (1, 2), (2, 3), (3, 4))
    assert connections(path) == ["ab", "bc", "cd"]


def test_cytoscape_json_is_a_graph(saved):
    document = nx.cytoscape_data(nx.DiGraph([(1, 2, {"w": 3})]))
    document["elements"]["nodes"][0]["position"] = {"x": 5, "y": 6}
    assert graph(None, f"R={saved('a.cyjs', document)}") == [
        ("1", [], {"id": "1", "value": 1, "name": "1", "x": 5, "y": 6}),
        ("2", [], {"id": "2", "value": 2, "name": "2"}),
        ("1", "R", "2", {"w": 3}),
    ]


def test_the_default_edge_list_of_networkx_is_read(tmp_path):
    path = tmp_path / "a.edgelist"
    attributes = {"w": np.float64(0.5), "note": "x, y", "gap": float("nan")}
    nx.write_edgelist(nx.DiGraph([(1, 2), (2, "c", attributes), ("c", "New York")]), path)
    assert graph(None, f"R={path}") == [
        ("1", "R", "2", {}),
        ("2", "R", "c", {"w": 0.5, "note": "x, y"}),
        "not two names without spaces, and a dictionary or a weight",
    ]
    assert "--edges" in refusal(path)
    nx.write_weighted_edgelist(nx.DiGraph([("a", "b", {"weight": 0.5}), ("b", "c")]), path)
    assert graph(None, f"R={path}") == [("a", "R", "b", {"weight": 0.5}), ("b", "R", "c", {})]


def test_matrix_market_entries_are_edges(saved):
    banner = "%%MatrixMarket matrix coordinate {}\n% made up\n".format
    path = saved("a.mtx", banner("real symmetric") + "3 3 3\n2 1 .5\n 3  1 2e1\n4 1 1\n")
    assert graph(None, f"R={path}") == [
        ("2", "R", "1", {"weight": 0.5}),
        ("3", "R", "1", {"weight": 20.0}),
        "outside the matrix of 3 by 3",
    ]
    path = saved("b.mtx", banner("pattern general") + "2 5 1\n1 1\n")
    assert graph(None, f"R={path}") == [("1", "R", "3", {})]
    assert "ends too early" in refusal(None, saved("c.mtx", banner("real general") + "2 2 1\n"))
    assert "Matrix Market" in refusal(None, saved("d.mtx", banner("complex general")))


@pytest.mark.parametrize(
    "content",
    [
        "source|target\n7|8\n8|9\n",
        "7 8\n8 9\n",
        "7   8\n8   9\n",
        "# Roads\n# u\tv\n7\t8\n8\t9\n",
        "# Roads\n# FromNodeId\tToNodeId\n7\t8\n8\t9\n",
        "% asym unweighted\n% 2 3 3\n7 8 \n8 9 \n",
    ],
)
@pytest.mark.parametrize("name", ["roads.txt", "out.roads"])
def test_delimited_edges_load_whatever_the_suffix(saved, name, content):
    assert graph(None, f"R={saved(name, content)}") == [("7", "R", "8", {}), ("8", "R", "9", {})]


@pytest.mark.parametrize("content", ['Staff\n\nid,n\n1,"a"\n2,b\n', "id n\n1 a\n2 b\n"])
def test_delimited_nodes_load_whatever_the_suffix(saved, content):
    assert properties(saved("a.dat", content)) == [{"id": 1, "n": "a"}, {"id": 2, "n": "b"}]


@pytest.mark.parametrize(
    ("name", "content", "said"),
    [
        ("a.txt", "# by igraph\ngraph\n[\n", "db.load_graph(networkx.read_gml("),
        ("a.xml", "<gexf></gexf>", "networkx.read_gexf("),
        ("a.txt", '"id" "name"\n"p1" "Ada King"\n"p2" "Ben"\n', "add --delimiter ' '"),
        ("a.txt", "// roads\ndigraph{a->b}\n", "Graphviz"),
        ("a.net", "% roads\n*Network roads\n", "networkx.read_pajek("),
        ("a.txt", "@prefix ex: <urn:x> .\n", "Turtle"),
        ("a.txt", "<urn:a> <urn:b> <urn:c> .\n", "N-Triples"),
        ("a.txt", "nodedef>name,label\na,b\n", "GDF"),
        ("a.adjlist", "1 2\n2 3\n", "adjacency list"),
        ("a.sif", "a pp b\n", "Cytoscape"),
        ("a.json", '[{"data": {"id": "a"}}]', "Cytoscape"),
        ("neo4j.dump", "\0\1", "Neo4j"),
        ("a.bin", "\0\1\2a,b\n", "give --format"),
    ],
)
def test_a_format_that_is_not_read_is_named(saved, name, content, said):
    assert said in refusal(saved(name, content))


@pytest.mark.parametrize("head", [b"DZV1\x28\xb5\x2f\xfd", b"\x28\xb5\x2f\xfd", b"\0\1"])
def test_the_advice_for_a_dump_names_each_step(tmp_path, head):
    (tmp_path / "neo4j.dump").write_bytes(head)
    steps = "neo4j-admin database load, start Neo4j, and run kotoba import --from"
    assert steps in refusal(tmp_path / "neo4j.dump")
    with pytest.raises(CommandFailed, match=steps):
        address_of(ImportOptions(from_url="neo4j.dump"))
