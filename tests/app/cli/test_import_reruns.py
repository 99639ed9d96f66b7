"""Tests of repeated and resumed imports, against a real server."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kotoba_server.importer.formats.csv import delimited
from kotoba_server.importer.ledger import Ledger
from kotoba_server.importer.model.content import Batch
from kotoba_server.importer.resume.graph_checks import GraphChecks
from tests.app.cli.import_sessions import FILES, KNOWS, PEOPLE, STATE, interrupted, write

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_only_appended_rows_are_imported(s):
    assert s.load(FILES) == 0
    write(people=PEOPLE + "4,Di\n", knows=KNOWS + "1,2,2024\n3,4,2022")
    assert (s.load(FILES), s.counts()) == (0, (4, 4))
    assert "knows.csv 4 4 0 2 new" in s.said
    write(knows=KNOWS + "1,2,2024\n3,4,2022\n4,1,2023\n")
    assert (s.load(FILES), s.counts()) == (0, (4, 5))
    assert (s.load(FILES), s.counts()) == (0, (4, 5))
    assert "nothing was left to do" in s.said


@pytest.mark.parametrize(
    ("files", "options"),
    [
        ({"knows": KNOWS.replace("\n", "\r\n")}, FILES),
        ({"knows": KNOWS.replace("202", "199")}, FILES),
        ({"people": PEOPLE.replace("Ada", "Eve")}, FILES),
        ({}, f"{FILES} --map since=since:int"),
        ({}, f"{FILES} --state lost"),
        ({"people": PEOPLE.replace("Ada", "Eve")}, f"{FILES} --state lost"),
        ({"people": ":ID,name,age\n1,Ada,1\n2,Ben,2\n"}, f"{FILES} --state lost"),
        ({"people": ":ID,id:int\n1,1\n2,2\n"}, f"{FILES} --state lost"),
    ],
)
def test_a_repetition_of_an_import_is_stopped(s, files, options):
    assert s.load(FILES) == 0
    write(**files)
    for _ in range(2):
        assert (s.load(options), s.counts()) == (2, (3, 2))
        assert all(text in s.said for text in ("already has", "--update", "--again"))


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("2024-03-01T12:30:00Z", "datetime"),
        ("2024-03-01T12:30:00.500+00:00", "datetime"),
        ("2024-03-01T12:30:00", "localdatetime"),
        ("12:30:00", "localtime"),
    ],
)
def test_a_repetition_that_converts_times_is_stopped(s, text, kind):
    write(people=f"id,seen\n1,{text}\n")
    assert s.load("--nodes Person=people.csv") == 0
    assert s.load(f"--nodes Person=people.csv --map seen=seen:{kind}") == 2
    assert s.counts() == (1, 0)


@pytest.mark.parametrize(
    ("files", "options", "counts"),
    [
        ({"knows": KNOWS + "1,2,2020\n"}, FILES, (3, 3)),
        ({"knows": ":START_ID,:END_ID\n1,2\n3,1\n"}, FILES, (3, 4)),
        ({"copy": KNOWS + "3,1,2000\n"}, FILES.replace("knows.csv", "copy.csv"), (3, 5)),
        ({"f": ":START_ID,:END_ID\n1,2\n2,3\n"}, f"--edges KNOWS=f.csv --state {STATE}", (3, 4)),
        ({"people": "id:ID,name\n1,X\n2,Y\n3,Z\n"}, f"{FILES} --state lost", (6, 4)),
        ({"more": "name\nAda\nBen\nDi\n"}, "--nodes Person=more.csv", (6, 2)),
        ({"more": "name\nAda\n"}, "--nodes Person=more.csv", (4, 2)),
        ({"more": "id,name\n1,X\n2,Y\n"}, "--nodes Person=more.csv", (5, 2)),
        ({"more": "id,item\n1,X\n2,Y\n"}, f"--nodes Sale=more.csv --state {STATE}", (5, 2)),
    ],
)
def test_another_file_that_overlaps_the_graph_is_imported_with_a_warning(s, files, options, counts):
    assert s.load(FILES) == 0
    write(**files)
    assert (s.load(options), s.counts()) == (0, counts)
    assert "warning:" in s.said
    assert (s.load(options), s.counts()) == (0, counts)


@pytest.mark.parametrize("name", ["day", "later"])
def test_plain_ids_may_restart_in_one_state_despite_interruptions(s, monkeypatch, name):
    write(day="id,name\n1,X\n2,Y\n3,Z\n")
    assert s.load("--nodes Person=day.csv --state s") == 0
    write(**{name: PEOPLE.replace(":ID", "")})
    options = f"--nodes Person={name}.csv --edges KNOWS=knows.csv --state s --chunk 1"
    for _ in range(2):
        assert interrupted(s.load, f"{options} --connections 1", monkeypatch, after=1) == 1
    assert (s.load(options), s.counts()) == (0, (6, 2))
    assert s.rows("MATCH (a)-->(b) RETURN a.name, b.name") == [("Ada", "Ben"), ("Ben", "Cy")]


def test_an_edited_file_with_plain_ids_is_stopped(s):
    write(people=PEOPLE.replace(":ID", ""))
    assert s.load(FILES) == 0
    write(people=PEOPLE.replace(":ID", "").replace("Ada", "Eve"))
    assert (s.load(FILES), s.counts()) == (2, (3, 2))


def test_one_known_edge_in_a_large_file_is_pointed_out(s):
    assert s.load(FILES) == 0
    rows = "".join(f"3,1,{n}\n" for n in range(6_001))
    write(more=f":START_ID,:END_ID,since\n{rows}2,3,2021\n")
    assert (s.load(f"--edges KNOWS=more.csv --state {STATE}"), s.counts()) == (0, (3, 6_004))
    assert "first on line 6003" in s.said


@pytest.mark.parametrize(("name", "code", "edges"), [("knows", 2, 2), ("more", 0, 4)])
def test_edges_that_cannot_be_checked_stop_only_an_edited_file(s, monkeypatch, name, code, edges):
    assert s.load(FILES) == 0
    write(**{name: KNOWS.replace("202", "199")})
    answer = GraphChecks._answer

    async def timing_out(self, path, body):
        return None if path == "/v1/cypher" else await answer(self, path, body)

    monkeypatch.setattr(GraphChecks, "_answer", timing_out)
    assert (s.load(f"--edges KNOWS={name}.csv --state {STATE}"), s.counts()) == (code, (3, edges))
    assert "could not check" in s.said


def test_a_copy_under_another_label_is_pointed_out(s):
    assert s.load(FILES) == 0
    assert (s.load(f"{FILES.replace('Person', 'User')} --state lost"), s.counts()) == (0, (6, 4))
    assert "same values and other labels" in s.said


@pytest.mark.parametrize("others", ["", FILES])
def test_a_failed_edge_that_was_corrected_is_not_retried(s, others):
    write(knows=KNOWS + "3,4,2022\n", di="id:ID\n4\n", fix=":START_ID,:END_ID,since\n3,4,2022\n")
    assert s.load(FILES) == 3
    s.load(f"{others} --nodes Person=di.csv --edges KNOWS=fix.csv --state {STATE}")
    assert s.counts() == (4, 3)
    assert (s.load(FILES), s.counts()) == (3, (4, 3))


@pytest.mark.parametrize(
    "change",
    [
        "DROP TABLE passes",
        "UPDATE facts SET value = '1' WHERE name = 'format'",
        "INSERT INTO facts VALUES ('initial', 'begun')",
    ],
    ids=["no passes", "another format", "unordered key claims"],
)
def test_a_state_that_cannot_be_resumed_is_refused_with_a_way_on(s, monkeypatch, change):
    files = FILES.replace("Person", "Member")  # The unique index of the update outlives the test.
    assert interrupted(s.load, f"{files} --chunk 1 --connections 1", monkeypatch, after=1) == 1
    before = s.counts()
    with closing(sqlite3.connect(STATE, autocommit=True)) as state:
        state.execute(change)
    assert (s.load(files), s.counts()) == (2, before)
    assert "delete this file and add --update" in s.said
    STATE.unlink()
    assert (s.load(f"{files} --update --node-key Member=id"), s.counts()) == (0, (3, 2))


def test_other_rows_with_the_same_labels_are_added(s):
    assert s.load(FILES) == 0
    write(more="id:ID,name\n8,Ada\n", later=":START_ID,:END_ID,since\n1,2,1999\n3,1,2020\n")
    assert s.load("--nodes Person=more.csv") == 0
    assert (s.load(f"--edges KNOWS=later.csv --state {STATE}"), s.counts()) == (0, (4, 4))
    write(later=":START_ID,:END_ID,since\n3,1,2020\n")
    assert s.load(f"--edges KNOWS=later.csv --state {STATE}") == 2
    assert s.load(f"--edges KNOWS=later.csv --state {STATE} --allow-duplicates") == 0
    assert s.counts() == (4, 5)


@pytest.mark.parametrize(
    "deletion",
    ["(n) DETACH DELETE n", "(n:Person) DETACH DELETE n", "()-[e:KNOWS]->() DELETE e"],
)
def test_deleted_files_are_imported_again(s, deletion):
    s.db.cypher("CREATE (:Other)-[:OTHER]->(:Other)")
    assert s.load(FILES) == 0
    s.db.cypher(f"MATCH {deletion}")
    assert s.load(FILES) == 0
    assert s.rows("MATCH (a)-[:KNOWS]->(b) RETURN a.id, b.id") == [("1", "2"), ("2", "3")]
    assert s.db.find_nodes("Person").count() == 3


def test_an_edited_file_is_imported_after_its_nodes_were_deleted(s):
    s.db.cypher("CREATE (:Other)")
    assert s.load(FILES) == 0
    s.db.cypher("MATCH (n:Person) DETACH DELETE n")
    write(people=PEOPLE.replace("Ada", "Eve"))
    assert (s.load(FILES), s.counts()) == (0, (4, 2))


@pytest.mark.parametrize("witnesses", [1, 1_000])
def test_a_partial_deletion_stops_the_import(s, monkeypatch, witnesses):
    monkeypatch.setattr("kotoba_server.importer.ledger.chunks._WITNESSES_MAX", witnesses)
    assert s.load(FILES) == 0
    s.db.cypher("MATCH ()-[e {since: '2021'}]->() DELETE e")
    assert (s.load(FILES), s.counts()) == (2, (3, 1))
    assert "--update" in s.said
    assert "done before" not in s.said


def test_an_interrupted_second_copy_is_resumed(s, monkeypatch):
    assert s.load(FILES) == 0
    options = f"{FILES} --again --chunk 1 --connections 1"
    assert interrupted(s.load, options, monkeypatch, after=1) == 1
    assert (s.load(options), s.counts()) == (0, (6, 4))


def test_a_deletion_during_an_interruption_is_reported(s, monkeypatch):
    assert interrupted(s.load, FILES, monkeypatch, after=0) == 1
    s.db.cypher("MATCH (n) DETACH DELETE n")
    assert s.load(FILES) == 1
    assert "have been deleted" in s.said
    assert (s.load(FILES), s.counts()) == (0, (3, 2))


def test_an_update_restarts_after_a_deletion_and_checks_the_type_of_its_key(s, monkeypatch):
    options = "--update --node-key User=id --nodes User=people.csv --chunk 1 --connections 1"
    assert interrupted(s.load, options, monkeypatch, after=2) == 1
    s.db.cypher("MATCH (n) DETACH DELETE n")
    assert (s.load(options), s.counts()) == (0, (3, 0))
    write(people=PEOPLE.replace("id:ID", "id:int"))
    assert (s.load(options), s.counts()) == (2, (3, 0))
    assert "stores User.id as string" in s.said


def test_a_bulk_load_into_another_cluster_and_after_changes(s, new):
    assert s.load(FILES) == 0
    assert (new.load(f"--bulk {FILES}"), new.counts()) == (0, (3, 2))
    (kept,) = Path().glob(f"{STATE}.*")
    assert s.load(f"{FILES} --state {kept}") == 0
    assert "nothing was left to do" in s.said
    write(knows=KNOWS + "3,1,2022\n")
    assert new.load(f"--bulk {FILES}") == 2
    assert (new.load(FILES), new.counts()) == (0, (3, 3))
    new.db.cypher("MATCH (n) DETACH DELETE n")
    assert new.load(f"--bulk {FILES}") == 2
    assert "have been deleted" in new.said
    assert (new.load(FILES), new.counts()) == (0, (3, 3))


def test_failed_rows_are_grouped_by_cause(s):
    rows = "".join(f"{n},x{n}\n" for n in range(4, 9))
    write(people="id:ID,age:int\n1,1\n1,2\n" + rows, knows=":START_ID,:END_ID\n1,4\n1,[b]\n")
    assert s.load(FILES) == 3
    assert "people.csv line 3: line 2 already has the ID '1' people.csv line 4: age: 'x4'" in s.said
    assert "and 2 rows like these in people.csv" in s.said
    assert "knows.csv line 2: the row of the node with the ID '4' failed" in s.said
    assert "knows.csv line 3: no node has the ID '[b]'" in s.said
    assert s.load(f"{FILES} --again --errors-max 1") == 1
    assert "people.csv line 4: age: 'x4'" in s.said


def test_a_listed_row_of_units_does_not_move_the_key_of_its_chunk(s, monkeypatch):
    """0.9.0 skipped that row, and may have sent the chunk."""
    write(goods="item,mass\n,kg\nsalt,2\nrice,3\n")
    with monkeypatch.context() as patch:
        patch.setattr(delimited._Body, "_left_out", lambda *_: Batch([], [0]))
        assert interrupted(s.load, "--nodes Good=goods.csv", patch, after=0) == 1
    assert (s.load("--nodes Good=goods.csv"), s.counts()) == (3, (2, 0))
    assert "line 2: looks like a row of units" in s.said


def test_a_chunk_that_may_have_gained_a_row_is_not_sent_again(s, monkeypatch):
    write(tags="tag,kind\n#metoo,\nada,name\n")
    options = "--nodes Tag=tags.csv --no-infer-types"
    assert interrupted(s.load, options, monkeypatch, after=0) == 1
    with monkeypatch.context() as patch:
        patch.setattr(Ledger, "stores_marked_rows", False)
        assert s.load(options) == 2
    assert "may have skipped the row '#metoo'" in s.said
    assert (s.load(options), s.counts()) == (0, (2, 0))
