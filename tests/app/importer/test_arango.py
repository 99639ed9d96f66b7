"""Edges find their nodes by ArangoDB's document handles."""

import pytest

from kotoba_server.command_errors import CommandFailed
from tests.app.importer.planned import rows_of

EDGES = {"e.csv": "_from,_to\ntowns/a,towns/b\n"}
TWO_COLLECTIONS = {
    "e.csv": "_from,_to\ntowns/a,ports/a\nports/a,towns/a\n",
    "a.csv": "_key\na\n",
    "b.csv": "_key\na\n",
}


@pytest.mark.parametrize("columns", [[], ["_key=_key:ID"]])
@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("towns.csv", "_key,size\na,1\nb,2\n"),
        ("other.json", '[{"_key": "a"}, {"_key": "b"}]'),
        ("other.csv", "_id,_key\ntowns/a,a\ntowns/b,b\n"),
        ("other.csv", "id,_id,_key\n1,towns/a,a\n2,towns/b,b\n"),
        ("t.data.json", '{"type":2300,"data":{"_key":"a"}}\n{"type":2300,"data":{"_key":"b"}}\n'),
    ],
)
def test_a_handle_refers_to_a_key(tmp_path, name, content, columns):
    files = EDGES | {name: content}
    start, end, edge = rows_of(tmp_path, files, [name], ["ROAD=e.csv"], columns=columns)
    assert (edge.source, edge.target) == (start.key, end.key)
    assert start.properties["_key"] == "a"


def test_collections_may_share_keys_and_a_column_of_ends(tmp_path):
    town, port, out, back = rows_of(tmp_path, TWO_COLLECTIONS, ["Town=a.csv", "b.csv"], ["R=e.csv"])
    assert (out.source, out.target) == (town.key, port.key) == (back.target, back.source)


def test_an_unclear_collection_is_refused(tmp_path):
    with pytest.raises(CommandFailed, match="the collection ports or towns"):
        rows_of(tmp_path, TWO_COLLECTIONS, ["a.csv", "b.csv"], ["R=e.csv"])


@pytest.mark.parametrize("ends", ["source,target", ":START_ID,:END_ID"])
def test_handles_beside_other_ends_stay_properties(tmp_path, ends):
    files = {
        "towns.csv": "_key,id\na,1\nb,2\n",
        "e.csv": f"_from,_to,{ends}\ntowns/a,towns/b,1,2\n",
    }
    start, end, edge = rows_of(tmp_path, files, ["towns.csv"], ["ROAD=e.csv"])
    assert (edge.source, edge.target) == (start.key, end.key)
    assert edge.properties == {"_from": "towns/a", "_to": "towns/b"}
