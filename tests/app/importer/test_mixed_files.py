"""JSON Lines with both nodes and edges, and the note on edges that become nodes."""

import pytest

from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow
from tests.app.importer.planned import planned, rows_of
from tests.app.importer.test_role_names import lines

ENTITIES = [{"type": "entity", "name": name, "observations": ["x" * 100]} for name in "ab"]
RELATION = {"type": "relation", "from": "a", "to": "b", "relationType": "KNOWS"}
MANY = [{"name": f"n{number}", "text": "x" * 1_000} for number in range(300)]
"""More than a sample holds."""


def divided(folder, content, **options):
    return rows_of(folder, {"m.jsonl": content}, ["m.jsonl"], ["m.jsonl"], **options)


def notes_of(folder, name, content, **options):
    return "; ".join(planned(folder, {name: content}, [name], **options)[0][0].notes)


@pytest.mark.parametrize("more", [[], MANY], ids=["few", "many"])
def test_a_memory_file_needs_no_mapping(tmp_path, more):
    *nodes, edge = divided(tmp_path, lines(*ENTITIES, *more, RELATION))
    assert [node.properties for node in nodes] == ENTITIES + more
    assert (edge.source, edge.label, edge.target) == (nodes[0].key, "KNOWS", nodes[1].key)


def test_a_damaged_line_is_listed_once(tmp_path):
    rows = divided(tmp_path, lines(*ENTITIES) + '{"from": \n' + lines(RELATION))
    assert list(map(type, rows)) == [NodeRow, NodeRow, BadRow, EdgeRow]


def test_typed_keys_keep_their_meaning(tmp_path):
    objects = [{":ID": "a", "n:int": "1"}, {":START_ID": "a", ":END_ID": "a", ":TYPE": "R"}]
    node, edge = divided(tmp_path, lines(*objects))
    assert (node.properties, edge.source, edge.label) == ({"n": 1}, node.key, "R")


def test_a_node_with_a_period_stays_a_node(tmp_path):
    event = {"id": "a", "from": "2020-01-01", "to": "2020-02-01"}
    node, edge = divided(tmp_path, lines(event, {"sourceId": "a", "targetId": "a", "type": "R"}))
    assert (node.properties, edge.source) == (event, node.key)


@pytest.mark.parametrize("gap", [{"to": None}, {}], ids=["null", "absent"])
def test_a_row_that_lacks_one_end_does_not_divide_its_file(tmp_path, gap):
    mails = [{"id": 1, "from": "a", "to": "b", "type": "R"}, {"id": 2, "from": "b", **gap}]
    rows = divided(tmp_path, lines(*mails))
    assert list(map(type, rows)) == [NodeRow, NodeRow, EdgeRow, BadRow]


def test_nodes_that_refer_to_their_parents_stay_nodes(tmp_path):
    rows = divided(tmp_path, lines({"id": 1}, {"id": 2, "source": 2, "target": 1, "type": "R"}))
    assert list(map(type, rows)) == [NodeRow, NodeRow, BadRow, EdgeRow]


@pytest.mark.parametrize("more", [[], MANY], ids=["few", "many"])
def test_edges_among_the_nodes_get_a_warning(tmp_path, more):
    notes = notes_of(tmp_path, "m.jsonl", lines(*ENTITIES, *more, RELATION))
    assert "warning: the objects with from and to look like edges" in notes
    assert "add --edges m.jsonl" in notes


@pytest.mark.parametrize(
    ("content", "is_noted"),
    [
        ("source,target\na,b\n", True),
        ("id,from_id,to_id\n1,a,b\n", True),
        ("name,from,to\nAda,2001,2005\n", False),
        ("id,start,end\ngene,100,250\n", False),
        ("id,source\n1,web\n", False),
    ],
)
def test_a_table_of_edges_that_becomes_nodes_gets_a_note(tmp_path, content, is_noted):
    assert ("look like edges" in notes_of(tmp_path, "a.csv", content)) == is_noted
