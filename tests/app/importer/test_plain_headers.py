"""Tests of the roles that plain headers imply, and of ``--map``."""

import pytest

from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow
from kotoba_server.importer.model.sources import BadSource
from tests.app.importer.planned import planned, rows_of

TWO_LABELS = {"people.csv": "id,name\n1,Ada\n2,Ben\n", "towns.csv": "id,name\n1,Ely\n"}
NODES = ["Person=people.csv", "Town=towns.csv"]


@pytest.mark.parametrize(
    "header", ["source,target", "From,To", "src,dst", "source_id,target_id", "Start Node,End Node"]
)
def test_plain_ends_refer_to_plain_ids(tmp_path, header):
    files = {"n.csv": "ID,name\na,Ada\n", "e.csv": f"id,{header},type\n7,a,a,KNOWS\n"}
    assert rows_of(tmp_path, files, ["n.csv"], ["e.csv"]) == [
        NodeRow(2, ("", "a"), [], {"ID": "a", "name": "Ada"}),
        EdgeRow(2, ("", "a"), ("", "a"), "KNOWS", {"id": 7}),
    ]


@pytest.mark.parametrize(
    ("header", "target"),
    [
        ("Person.id,Town.id", "Town"),
        ("Person.id,Person.id", "Person"),
        ("person1Id,person2Id", "Person"),
        ("person_id,town_id", "Town"),
        (":START_ID(Person),:END_ID(Town)", "Town"),
    ],
)
def test_ends_named_after_labels_find_their_nodes_although_ids_repeat(tmp_path, header, target):
    *nodes, edge = rows_of(tmp_path, TWO_LABELS | {"e.csv": f"{header}\n2,1\n"}, NODES, ["R=e.csv"])
    assert [node.key for node in nodes] == [("Person", "1"), ("Person", "2"), ("Town", "1")]
    assert edge == EdgeRow(2, ("Person", "2"), (target, "1"), "R", {})


def test_an_end_that_fits_two_labels_needs_a_mapping(tmp_path):
    files = TWO_LABELS | {"e.csv": "from,to\n2,1\n"}
    with pytest.raises(CommandFailed, match=r"--map 'e.csv:to=:END_ID\(Town\)'"):
        rows_of(tmp_path, files, NODES, ["R=e.csv"])
    edge = rows_of(tmp_path, files, NODES, ["R=e.csv"], columns=["e.csv:to=:END_ID(Town)"])[-1]
    assert (edge.source, edge.target) == (("Person", "2"), ("Town", "1"))


def test_a_repeated_plain_id_is_only_a_property_if_no_edge_needs_it(tmp_path):
    assert [row.key for row in rows_of(tmp_path, {"n.csv": "id\n1\n1\n"}, ["n.csv"])] == [None] * 2


@pytest.mark.parametrize("more", ["a.csv", "b.csv"])
def test_a_plain_id_may_repeat_late_or_in_another_file(tmp_path, more):
    files = {"a.csv": "id\n" + "".join(f"{n}\n" for n in range(20_000)), "b.csv": "id\nx\n"}
    files[more] += "19999\n"
    found = rows_of(tmp_path, files, ["P=a.csv", "P=b.csv"])
    assert (len(found), {row.key for row in found}) == (20_002, {None})


def test_a_label_column_gives_labels_only_if_it_is_mapped(tmp_path):
    files = {"a.csv": "id,label\n1,Town\n2,Town\n", "b.csv": "Id,Label\n3,Ada\n4,Ben\n"}
    assert [row.labels for row in rows_of(tmp_path, files, ["a.csv"])] == [[], []]
    found = rows_of(tmp_path, files, ["a.csv", "b.csv"], columns=["label=:LABEL"])
    assert [row.labels for row in found] == [["Town"], ["Town"], [], []]


def test_a_mapping_applies_to_the_files_that_it_names(tmp_path):
    maps = ["name=title", "peo*.csv:#2=first", "./towns.csv:id=code:int"]
    found = rows_of(tmp_path, TWO_LABELS, NODES, columns=maps)
    assert found[0].properties == {"id": 1, "first": "Ada"}
    assert found[2].properties == {"code": 1, "title": "Ely"}


@pytest.mark.parametrize(
    ("mapping", "said"),
    [
        ("nmae=name", "did you mean 'name'"),
        ("ID=id:ID", "did you mean 'id'"),
        ("towns.csv:#3=x", "no column '#3' in towns.csv; the columns are id, name"),
        ("town.csv:id=x", "town.csv is not one of the files"),
    ],
)
def test_a_mapping_that_matches_no_column_is_refused(tmp_path, mapping, said):
    with pytest.raises(CommandFailed, match=said):
        rows_of(tmp_path, TWO_LABELS, NODES, columns=[mapping])


def test_gremlin_headers_are_understood(tmp_path):
    files = {
        "n.csv": "~id,~label,born:Int(single)\nv,a;b,1985\n",
        "e.csv": "~id,~from,~to,~label\ne,v,v,knows\n",
    }
    assert rows_of(tmp_path, files, ["n.csv"], ["e.csv"]) == [
        NodeRow(2, ("", "v"), ["a", "b"], {"born": 1985}),
        EdgeRow(2, ("", "v"), ("", "v"), "knows", {}),
    ]


@pytest.mark.parametrize("count", [1, 3])
def test_header_options_and_composite_ids_are_understood(tmp_path, count):
    header = '"a:ID(g){label:P, id-type:long}",b:ID(g),at:datetime{timezone:Europe/Oslo}\n'
    found = rows_of(tmp_path, {"n.csv": header + "1,x,2024-01-02T03:04\n" * count}, ["n.csv"])
    at = {"/": {"datetime": "2024-01-02T03:04+01:00[Europe/Oslo]"}}
    assert found[0] == NodeRow(2, ("g", "1x"), ["P"], {"a": 1, "b": "x", "at": at})


def test_keys_beside_properties_are_kept(tmp_path):
    files = {
        "n.ndjson": '{"id":"a","name":"Ada","labels":["P"],"properties":{"born":1985}}\n'
        '{"id":"b","properties":{"id":"c"}}\n',
        "e.ndjson": '{"from":"a","to":"a","label":"R","w":1,"properties":{"v":2}}\n',
    }
    assert rows_of(tmp_path, files, ["n.ndjson"], ["e.ndjson"]) == [
        NodeRow(1, ("", "a"), ["P"], {"id": "a", "name": "Ada", "born": 1985}),
        BadRow(2, "'id' has one value in properties, another beside", ("", "b")),
        EdgeRow(1, ("", "a"), ("", "a"), "R", {"w": 1, "v": 2}),
    ]


def test_the_parts_of_a_table_get_the_same_inferred_types(tmp_path):
    files = {
        "a.csv": "zip,x,n,at\n20095,1,7,2024-01-02\n",
        "b.csv": "zip,x,n,at\n01234,1.5,,2024-01-02 03:04\n",
    }
    first, _ = rows_of(tmp_path, files, ["P=a.csv", "P=b.csv"], infer_types=True)
    at = {"/": {"localdatetime": "2024-01-02T00:00"}}
    assert repr(first.properties) == repr({"zip": "20095", "x": 1.0, "n": 7, "at": at})


@pytest.mark.parametrize(
    "content",
    [
        "personId,townId,from,to\n2,7,2001,2005\n",
        "start,end,person_id,town_id\n2020-01-31,,2,7\n",
        "src,dst,from,to\n2,7,09:00,17:00\n",
        "from,to,personId,townId\n2,7,2001,7\n",
    ],
)
def test_a_period_is_not_taken_for_the_ends(tmp_path, content):
    files = {"people.csv": "id\n2\n2001\n2005\n", "towns.csv": "id\n7\n", "e.csv": content}
    edge = rows_of(tmp_path, files, NODES, ["R=e.csv"])[-1]
    assert (edge.source[1], edge.target[1]) == ("2", "7")


@pytest.mark.parametrize(
    ("ends", "warns"),
    [
        ("2020-01-31,2021-01-31", True),
        ("9:00,17:00", True),
        ("2001,7", False),
        ("10.0.0.1,10.0.0.2", False),
    ],
)
def test_a_period_that_would_become_nodes_gets_a_warning(tmp_path, ends, warns):
    files = {"e.csv": f"userId,movieId,from,to\n1,2,{ends}\n"}
    source, _ = planned(tmp_path, files, [], ["R=e.csv"], create_missing_nodes=True)[-1]
    assert any("look like a period" in note for note in source.notes) == warns


@pytest.mark.parametrize(
    ("start", "nodes", "labels", "spaces", "note"),
    [
        ("userId", ["Book=n.csv"], [], ("User", ""), "its own ID space"),
        ("shop_id", ["Book=n.csv"], ["Shop"], ("Shop", ""), "its own ID space"),
        ("user", [], [], ("User", "Book"), "its own ID space"),
        ("sequelId", ["Book=n.csv"], ["Book"], ("", ""), "sequelId=:START_ID(Sequel)"),
    ],
)
def test_two_kinds_of_node_do_not_share_ids(tmp_path, start, nodes, labels, spaces, note):
    files = {"n.csv": "id\n1\n2\n", "e.csv": f"{start},bookId\n1,2\n3,1\n"}
    options = {"create_missing_nodes": True, "missing_labels": labels}
    ends = [f"{start}=:START_ID", "bookId=:END_ID"]
    source, (edge, _) = planned(tmp_path, files, nodes, ["R=e.csv"], columns=ends, **options)[-1]
    assert (edge.source[0], edge.target[0]) == spaces
    assert note in source.notes[0]


def test_the_refusal_of_unknown_ends_names_every_remedy(tmp_path):
    with pytest.raises(BadSource, match=r":START_ID\(User\).*--edge-header source,type,target"):
        rows_of(tmp_path, {"e.tsv": "ada\tknows\tben\nben\tlikes\tcy\n"}, [], ["e.tsv"])


def test_the_refusal_of_unknown_ends_lists_the_columns(tmp_path):
    with pytest.raises(BadSource, match="its columns are sender, receiver\\. Say which"):
        rows_of(tmp_path, {"e.csv": "sender,receiver\nAda,Ben\n"}, edges=["R=e.csv"])
