"""Tests of repeated imports, missing nodes and foreign keys against a real server."""

import shlex
import sqlite3
from contextlib import closing
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from kotoba_client import Client
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.importer.formats.csv import delimited
from kotoba_server.importer.ledger import Ledger
from kotoba_server.importer.ledger.chunks import Chunks
from kotoba_server.importer.model.content import Batch
from kotoba_server.importer.resume import settled_types
from kotoba_server.importer.resume.graph_checks import GraphChecks

pytestmark = [pytest.mark.process, pytest.mark.slow]

PEOPLE = "id:ID,name\n1,Ada\n2,Ben\n3,Cy\n"
KNOWS = ":START_ID,:END_ID,since\n1,2,2020\n2,3,2021\n"
FILES = "--nodes Person=people.csv --edges KNOWS=knows.csv"
STATE = Path("people.csv.kotoba-state")


class Session:
    def __init__(self, url, db, capsys):
        self.url, self.db, self.capsys = url, db, capsys
        self.said = ""

    def load(self, options):
        code = run(client_app, "kotoba", ["--url", self.url, "import", *shlex.split(options)])
        self.said = " ".join("".join(self.capsys.readouterr()).split())
        return code

    def rows(self, statement):
        return sorted(tuple(row) for row in self.db.cypher(statement).rows)

    def counts(self):
        return self.db.find_nodes().count(), self.db.find_edges().count()

    def edges(self):
        return self.rows("MATCH (a)-[e]->(b) RETURN a.id, type(e), b.id")


def server(folder):
    return LocalCluster(1, folder=folder, options={"partition_count": 2})


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with server(tmp_path_factory.mktemp("data")) as cluster:
        cluster.wait_ready(60)
        yield cluster.urls[0]


@pytest.fixture
def s(url, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    write(people=PEOPLE, knows=KNOWS)
    with Client(url) as db:
        db.cypher("MATCH (n) DETACH DELETE n")
        yield Session(url, db, capsys)


@pytest.fixture
def new(s, tmp_path, capsys):
    """A session with a cluster that has no history."""
    with server(tmp_path / "data") as cluster:
        cluster.wait_ready(60)
        with Client(cluster.urls[0]) as db:
            yield Session(cluster.urls[0], db, capsys)


def write(**files):
    for name, text in files.items():
        Path(f"{name}.csv").write_bytes(text.encode())


def interrupted(s, options, monkeypatch, after):
    """Run until the cluster has acknowledged a chunk that the state file does not record."""
    finish, left = Chunks.finish, iter(range(after))

    def failing(*arguments):
        if next(left, None) is None:
            raise sqlite3.OperationalError("disk I/O error")
        finish(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(Chunks, "finish", failing)
        return s.load(options)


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
        assert interrupted(s, f"{options} --connections 1", monkeypatch, after=1) == 1
    assert (s.load(options), s.counts()) == (0, (6, 2))
    assert s.rows("MATCH (a)-->(b) RETURN a.name, b.name") == [("Ada", "Ben"), ("Ben", "Cy")]


def test_an_edited_file_with_plain_ids_is_stopped(s):
    write(people=PEOPLE.replace(":ID", ""))
    assert s.load(FILES) == 0
    write(people=PEOPLE.replace(":ID", "").replace("Ada", "Eve"))
    assert (s.load(FILES), s.counts()) == (2, (3, 2))


LOG = "--nodes Person:Log=log.csv"


@pytest.mark.parametrize("ids", ["12", "77", "11"])
@pytest.mark.parametrize(
    "commands",
    [
        [f"{LOG} {FILES}"],
        [f"{FILES} {LOG}"],
        [f"{FILES} --nodes Log=log.csv"],
        [LOG, FILES],
        ["--nodes Person=people.csv", f"{LOG} --edges KNOWS=knows.csv"],
        [f"{LOG} --nodes Person=people.csv", "--edges KNOWS=knows.csv"],
    ],
)
def test_a_plain_id_that_no_edge_needs_is_a_property(s, commands, ids):
    write(log=f"id,item\n{ids[0]},pen\n{ids[1]},ink\n")
    assert [s.load(f"{command} --state s") for command in commands] == [0] * len(commands)
    assert s.rows("MATCH (n:Log) RETURN n.item, toString(n.id)") == [
        ("ink", ids[1]),
        ("pen", ids[0]),
    ]
    assert s.rows("MATCH (a)-->(b) RETURN a.name, b.name") == [("Ada", "Ben"), ("Ben", "Cy")]


def test_a_bulk_load_keeps_an_unneeded_plain_id_as_a_property(new):
    write(log="id,item\n1,pen\n2,ink\n")
    assert (new.load(f"--bulk {LOG} {FILES}"), new.counts()) == (0, (5, 2))


def test_a_plain_id_that_an_edge_needs_must_be_unique(s):
    write(log="id,item\n7,pen\n7,ink\n", knows=KNOWS + "3,7,2022\n")
    assert (s.load(f"{FILES} {LOG}"), s.counts()) == (3, (4, 3))
    assert "already has the ID '7'" in s.said


@pytest.mark.parametrize(
    ("ids", "bought"), [("122", [("Cy", "pen")]), ("778", [])], ids=["shared", "dangling"]
)
def test_an_end_that_names_its_nodes_never_gets_others(s, ids, bought):
    rows = "".join(f"{key},{name}\n" for key, name in zip(ids, ("pen", "ink", "nib"), strict=True))
    write(items=f"id,name\n{rows}", sales="personId,itemId\n3,1\n")
    assert s.load("--nodes Person=people.csv --nodes Item=items.csv --edges BOUGHT=sales.csv") == 3
    assert s.rows("MATCH (a)-->(b) RETURN a.name, b.name") == bought


def test_a_plain_end_does_not_prefer_a_declared_id(s):
    write(items="id,name\n1,pen\n1,ink\n", sales="source,target\n3,1\n")
    assert s.load("--nodes Person=people.csv --nodes Item=items.csv --edges BOUGHT=sales.csv") == 2
    assert "could refer to" in s.said


def test_later_edges_are_warned_of_ids_that_were_used_again(s):
    write(people=PEOPLE.replace(":ID", ""), items="id,name\n1,pen\n")
    for options in ("--nodes Person=people.csv", "--nodes Item=items.csv"):
        assert s.load(f"{options} --state s") == 0
    assert s.load("--edges KNOWS=knows.csv --state s") == 0
    assert s.said.count("people.csv were used again") == 1


def test_plain_ids_that_edges_need_must_be_unique_across_files(s):
    write(people=PEOPLE.replace(":ID", ""), more="id,name\n2,Di\n")
    assert (s.load(f"{FILES} --nodes Person=more.csv"), s.counts()) == (3, (3, 2))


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
    assert interrupted(s, f"{files} --chunk 1 --connections 1", monkeypatch, after=1) == 1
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
    assert interrupted(s, options, monkeypatch, after=1) == 1
    assert (s.load(options), s.counts()) == (0, (6, 4))


def test_a_deletion_during_an_interruption_is_reported(s, monkeypatch):
    assert interrupted(s, FILES, monkeypatch, after=0) == 1
    s.db.cypher("MATCH (n) DETACH DELETE n")
    assert s.load(FILES) == 1
    assert "have been deleted" in s.said
    assert (s.load(FILES), s.counts()) == (0, (3, 2))


def test_an_update_restarts_after_a_deletion_and_checks_the_type_of_its_key(s, monkeypatch):
    options = "--update --node-key User=id --nodes User=people.csv --chunk 1 --connections 1"
    assert interrupted(s, options, monkeypatch, after=2) == 1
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


# Missing nodes

LINKS = ":START_ID,:END_ID\na,b\nb,c\na,c\nd,d\nc,a\n"
EDGES = sorted((a, "L", b) for a, b in (line.split(",") for line in LINKS.split()[1:]))


@pytest.mark.parametrize("mode", ["", "--bulk", "--update"])
def test_a_bare_edge_list_is_refused(s, mode):
    write(links=LINKS)
    assert (s.load(f"{mode} --edges L=links.csv"), s.counts()) == (2, (0, 0))
    assert "--create-missing-nodes" in s.said


@pytest.mark.parametrize("header", ["id", "id:ID"])
def test_the_column_that_holds_the_ends_is_named(s, header):
    write(people=f"{header},name\n1,Ada\n2,Ben\n", knows="source,target\nAda,Ben\n")
    assert (s.load(FILES), s.counts()) == (2, (0, 0))
    assert "in the column 'name' of people.csv" in s.said
    assert "--create-missing-nodes" not in s.said
    assert s.load(f"{FILES} {s.said.partition(', add ')[2]}") == 0
    assert s.rows("MATCH (a)-->(b) RETURN a.name, b.name") == [("Ada", "Ben")]


@pytest.mark.parametrize(
    ("people", "more"), [("team,name", ""), ("id,name", ""), ("team,name", "Cy,Di\nEd,Flo\n")]
)
def test_missing_nodes_do_not_double_the_nodes_of_a_file(s, people, more):
    write(people=f"{people}\nx,Ada\ny,Ben\n", knows=f"source,target\nAda,Ben\n{more}")
    options = f"{FILES} --create-missing-nodes"
    assert (s.load(options), s.counts()) == (2, (0, 0))
    assert "--map 'people.csv:name=name:ID'" in s.said
    assert s.load(f"{options} --map name=name:ID") == 0
    assert s.rows("MATCH (a:Person)-->(b:Person) RETURN a.name, b.name") == [("Ada", "Ben")]


def test_an_end_with_its_own_space_may_repeat_a_column_of_the_nodes(s):
    write(people="id,mail\nx,a@b\ny,c@d\n", knows="source,target\nx,a@b\n")
    assert s.load(f"{FILES} --create-missing-nodes --map 'target=:END_ID(Mail)'") == 0
    assert s.rows("MATCH (:Person)-->(m:Mail) RETURN m.id") == [("a@b",)]


def test_a_parquet_folder_is_imported_once(s):
    pq.write_to_dataset(pa.table({"id": [1, 2], "k": ["a", "b"]}), "parts", partition_cols=["k"])
    for _ in range(2):
        assert s.load("--nodes P=parts") == 0
    assert Path("parts.kotoba-state").exists()
    assert s.rows("MATCH (n) RETURN n.id, n.k") == [(1, "a"), (2, "b")]
    pq.write_to_dataset(pa.table({"id": [3], "k": ["c"]}), "parts", partition_cols=["k"])
    assert (s.load("--nodes P=parts"), s.counts()) == (2, (2, 0))
    assert "--update" in s.said


@pytest.mark.parametrize("option", ["", "--create-missing-nodes"])
def test_a_null_marker_is_not_a_node(s, option):
    write(knows="source,target\n1,2\n1,\\N\n")
    assert (s.load(f"{FILES} {option}"), s.counts()) == (3, (3, 1))
    assert "line 3: an end is missing" in s.said
    assert "--create-missing-nodes" not in s.said


@pytest.mark.parametrize("mode", ["", "--bulk", "--update --node-key Page=id"])
def test_missing_nodes_are_created_once_despite_interruptions(new, monkeypatch, mode):
    write(links=LINKS)
    options = f"{mode} --edges L=links.csv --create-missing-nodes --missing-label Page --chunk 2"
    codes = [interrupted(new, f"{options} --connections 1", monkeypatch, 1) for _ in range(4)]
    assert codes == [1] * 4
    for _ in range(2):
        assert (new.load(options), new.edges()) == (0, EDGES)
        assert new.rows("MATCH (n:Page) RETURN n.id") == [("a",), ("b",), ("c",), ("d",)]


@pytest.mark.parametrize(
    ("end", "option", "ids"),
    [
        ("2", "", [1, 2]),
        ("2", "--no-infer-types", ["1", "2"]),
        ("2\n" + "1,2\n" * 200 + "1,x", "", ["1", "2", "x"]),
        ("2", "--infer-types", [1, 2]),
        ("02", "--infer-types", ["02", "1"]),
    ],
    ids=lambda value: str(value)[:16],
)
def test_missing_nodes_have_numeric_ids_if_all_are_integers(s, end, option, ids):
    write(links=f"source,target\n1,{end}\n")
    assert s.load(f"--edges L=links.csv --create-missing-nodes {option}") == 0
    assert s.rows("MATCH (n) RETURN n.id") == [(one,) for one in ids]


@pytest.mark.parametrize("rows", ["1,2.0\n2,1.0\n", "2.0,1\n1.0,2\n"])
def test_missing_nodes_are_not_created_for_integers_saved_as_floats(s, rows):
    write(links=f"source,target\n{rows}")
    options = "--edges L=links.csv --create-missing-nodes"
    assert (s.load(options), s.counts()) == (2, (0, 0))
    assert "'2.0'" in s.said
    assert (s.load(f"{options} --id-type string"), s.counts()) == (0, (4, 2))


def test_failed_edges_are_retried_with_missing_nodes(s):
    write(knows=KNOWS + "3,9,2022\n")
    assert (s.load(FILES), s.counts()) == (3, (3, 2))
    assert (s.load(f"{FILES} --create-missing-nodes"), s.counts()) == (0, (4, 3))
    assert s.rows("MATCH (n {id: '9'}) RETURN size(labels(n)), size(keys(n))") == [(0, 1)]


def test_an_edge_list_grows_and_is_recognized_without_its_state(s):
    options = "--edges L=links.csv --create-missing-nodes"
    write(links=LINKS)
    assert s.load(options) == 0
    write(links=LINKS + "e,a\nb,f\n")
    assert (s.load(options), s.counts()) == (0, (6, 7))
    assert (s.load(f"{options} --state lost"), s.counts()) == (2, (6, 7))


# Foreign keys

STAFF = "id:ID(Staff),boss,land\n1,,NA\n2,1.0,DE\n3,NULL,\n4,4,NA\n"
TABLES = (
    "--nodes Staff=staff.csv --nodes Land=lands.csv --map boss=:IGNORE "
    "--foreign-key 'Staff.boss<-[MANAGES]-Staff' --foreign-key 'staff.csv:land-[:IN]->Land'"
)


@pytest.mark.parametrize("mode", ["", "--bulk", "--update --node-key Staff=id --node-key Land=id"])
def test_foreign_keys_become_edges(new, mode):
    write(staff=STAFF, lands="id:ID\nNA\nDE\n")
    for _ in range(2):
        assert new.load(f"{mode} {TABLES}") == 0
        assert new.edges() == [
            ("1", "IN", "NA"),
            ("1", "MANAGES", "2"),
            ("2", "IN", "DE"),
            ("4", "IN", "NA"),
            ("4", "MANAGES", "4"),
        ]
    assert new.rows("MATCH (n:Staff) RETURN count(n.boss), count(n.land)") == [(0, 3)]


def test_a_failed_row_gives_its_foreign_key_to_no_other_node(s):
    write(staff="id:ID(Staff),boss,land\n1,,DE\n1,,NA\n2,7,\n", lands="id:ID\nNA\nDE\n")
    assert (s.load(TABLES), s.edges()) == (3, [("1", "IN", "DE")])
    assert "staff.csv line 3: no IN edge, because the row's node failed" in s.said
    assert "staff.csv line 4: no node has the ID '7' in the ID space Staff" in s.said


def test_a_dry_run_shows_foreign_keys(s):
    write(staff=STAFF, lands="id:ID\nNA\nDE\n")
    assert (s.load(f"--dry-run {TABLES}"), s.counts()) == (0, (0, 0))
    assert "2 rows of edges (MANAGES) line 3: (1)-[:MANAGES]->(2)" in s.said


def test_a_primary_key_may_be_a_foreign_key(s):
    write(cards="id:ID(Card)\n2\n")
    options = "--nodes Person=people.csv --nodes Card=cards.csv --foreign-key Card.id-[OF]->Person"
    assert s.load(options) == 0
    assert s.rows("MATCH (c:Card)-[:OF]->(p) RETURN c.id, p.name") == [("2", "Ben")]


@pytest.mark.parametrize(
    ("pattern", "said"),
    [
        ("Person.name", "expected a pattern"),
        ("Person.name<-[T]->Person", "expected a pattern"),
        ("People.name-[T]->Person", "not LABEL.COLUMN or FILE:COLUMN"),
        ("Person.nmae-[T]->Person", "no column 'nmae'"),
        ("Person.name-[T]->Persn", "ID space Persn"),
    ],
)
def test_a_wrong_foreign_key_is_refused(s, pattern, said):
    assert (s.load(f"{FILES} --foreign-key '{pattern}'"), s.counts()) == (2, (0, 0))
    assert said in s.said


def test_a_listed_row_of_units_does_not_move_the_key_of_its_chunk(s, monkeypatch):
    """0.9.0 skipped that row, and may have sent the chunk."""
    write(goods="item,mass\n,kg\nsalt,2\nrice,3\n")
    with monkeypatch.context() as patch:
        patch.setattr(delimited._Body, "_left_out", lambda *_: Batch([], [0]))
        assert interrupted(s, "--nodes Good=goods.csv", patch, after=0) == 1
    assert (s.load("--nodes Good=goods.csv"), s.counts()) == (3, (2, 0))
    assert "line 2: looks like a row of units" in s.said


def test_a_chunk_that_may_have_gained_a_row_is_not_sent_again(s, monkeypatch):
    write(tags="tag,kind\n#metoo,\nada,name\n")
    options = "--nodes Tag=tags.csv --no-infer-types"
    assert interrupted(s, options, monkeypatch, after=0) == 1
    with monkeypatch.context() as patch:
        patch.setattr(Ledger, "stores_marked_rows", False)
        assert s.load(options) == 2
    assert "may have skipped the row '#metoo'" in s.said
    assert (s.load(options), s.counts()) == (0, (2, 0))


# Types

AGES = "id,age\n1,34\n2,9\n3,101\n"
PLAIN = "--nodes Person=ages.csv"


def ages(s):
    return s.db.cypher("MATCH (n:Person) RETURN n.id, n.age ORDER BY toString(n.id)").rows


def test_a_property_that_is_stored_as_text_stays_text(new):
    new.db.cypher("CREATE (:Person {id: '1', age: '33'}), (:Other {size: '1'})")
    write(ages="id,age,size\n1,34,5\n2,9,6\n")
    assert new.load(f"{PLAIN} --update --node-key Person=id") == 0
    assert new.rows("MATCH (n:Person) RETURN n.id, n.age, n.size") == [
        ("1", "34", 5),
        ("2", "9", 6),
    ]
    assert "importing id, age as text, because the graph has that type" in new.said
    assert new.load(f"{PLAIN} --update --infer-types --id-type string") == 0
    assert new.rows("MATCH (n:Person) RETURN n.id, n.age") == [("1", 34), ("2", 9)]


def test_an_odd_value_leaves_the_numbers_of_a_stored_property_numbers(s):
    write(ages=AGES)
    assert s.load(PLAIN) == 0
    write(ages=AGES + "4,50\nA5,unknown\n")
    assert s.load(PLAIN) == 0
    assert list(map(tuple, ages(s)))[2:] == [(3, 101), (4, 50), ("A5", "unknown")]
    assert "stayed text" not in s.said


@pytest.mark.parametrize("key", ["7", "'7'"])
def test_edges_and_missing_nodes_follow_the_type_of_stored_keys(new, key):
    new.db.cypher(f"CREATE (:Person {{id: {key}}})")
    write(links=":START_ID(Person),:END_ID(Person)\n7,7\n", more="source,target\n7,8\n")
    assert new.load("--update --node-key Person=id --edges A=links.csv") == 0
    missing = "--create-missing-nodes --missing-label Person"
    assert new.load(f"--update --edges B=more.csv {missing}") == 0
    kind = int if key == "7" else str
    assert new.edges() == [(kind(7), "A", kind(7)), (kind(7), "B", kind(8))]
    assert new.counts() == (2, 2)


def test_edges_find_the_numeric_keys_that_their_own_import_writes(new):
    write(people="badge,name\n1,Ada\n2,Ben\n", knows=":START_ID(Person),:END_ID(Person)\n1,2\n")
    assert new.load(f"{FILES} --update --node-key Person=badge") == 0
    assert new.rows("MATCH (a)-->(b) RETURN a.badge, b.badge") == [(1, 2)]


def test_a_foreign_key_is_read_as_it_is_written(s):
    write(parts="id,within\n1.50,\n2.50,1.50\n")
    assert s.load("--nodes P=parts.csv --map within=owner --foreign-key 'P.owner-[IN]->P'") == 0
    assert s.edges() == [("2.50", "IN", "1.50")]


@pytest.mark.parametrize("mode", ["", "--bulk"])
@pytest.mark.parametrize(("first", "kind"), [("", int), ("--no-infer-types", str)])
def test_a_resumed_import_keeps_its_types(new, monkeypatch, mode, first, kind):
    """``--no-infer-types`` leaves the state that 0.9.0 left."""
    write(ages="id,age\n1,\n2,\n3,101\n", rest="id,age\n4,5\n")
    options = f"{PLAIN} --nodes Person=rest.csv --chunk 1 --connections 1 {mode}"
    assert interrupted(new, f"{options} {first}", monkeypatch, after=1) == 1
    if not first:
        assert new.load(f"{options} --no-infer-types") == 2
    assert new.load(options) == 0
    assert [age for _, age in ages(new)] == [None, None, kind(101), kind(5)]


@pytest.mark.parametrize("mode", ["", "--bulk"])
def test_inferred_types_that_the_state_lacks_are_not_guessed_again(new, monkeypatch, mode):
    """0.9.0 recorded no types."""
    write(ages=AGES)
    options = f"{PLAIN} --infer-types --chunk 1 --connections 1 {mode}"
    with monkeypatch.context() as patch:
        patch.setattr(settled_types, "_types_of", lambda _: None)
        assert interrupted(new, options, patch, after=1) == 1
    assert new.load(options) == 2
    assert "Finish it with the kotoba command of that release" in new.said


def test_a_finished_import_whose_state_lacks_its_types_can_be_repeated(s, monkeypatch):
    write(ages=AGES)
    with monkeypatch.context() as patch:
        patch.setattr(settled_types, "_types_of", lambda _: None)
        assert s.load(f"{PLAIN} --infer-types") == 0
    assert s.load(f"{PLAIN} --infer-types") == 0
    assert list(map(tuple, ages(s))) == [(1, 34), (2, 9), (3, 101)]


def test_an_emptied_graph_gets_numbers_despite_an_earlier_import_of_text(s):
    write(ages=AGES)
    assert s.load(f"{PLAIN} --no-infer-types") == s.load(PLAIN) == 0
    assert s.rows("MATCH (n) RETURN max(n.age), count(*)") == [("9", 3)]
    s.db.cypher("MATCH (n) DELETE n")
    assert s.load(PLAIN) == 0
    assert s.rows("MATCH (n) RETURN max(n.age), count(*)") == [(101, 3)]


def test_an_update_gives_untyped_ids_the_type_of_the_graph(new):
    write(first="id,name\n1,Ada\n", more="id:ID,name\n8,Ben\n9,Cy\n")
    write(knows=":START_ID(H),:END_ID(H)\n1,8\n")
    assert new.load("--nodes H=first.csv") == 0
    assert new.load("--update --node-key H=id --nodes H=more.csv") == 0
    assert "because the graph has that type" in new.said
    assert new.load("--update --edges KNOWS=knows.csv") == 0
    assert new.rows("MATCH (n:H) RETURN n.id") == [(1,), (8,), (9,)]
    assert new.edges() == [(1, "KNOWS", 8)]


def test_an_untyped_key_under_a_typed_header_is_text_unless_the_graph_has_numbers(new):
    new.db.cypher("CREATE (:H {badge: 1})")
    write(new="badge,age:int,room\n8,30,5\n", both="badge,age:int,room\n1,40,6\n8,31,5\n")
    assert new.load("--update --node-key H=badge --nodes H=new.csv") == 0
    assert new.load("--update --nodes H=both.csv") == 0
    assert new.rows("MATCH (n:H) RETURN n.badge, n.age, n.room") == [(1, 40, "6"), (8, 31, "5")]
    assert new.load("--update --node-key G=badge --nodes G=new.csv --state other") == 0
    assert new.rows("MATCH (n:G) RETURN n.badge") == [("8",)]


@pytest.mark.parametrize(
    ("field", "option", "expected"),
    [
        ("id:ID", "", 8),
        ("id:ID{id-type:string}", "", "8"),
        ("id:ID", "--id-type string", "8"),
        ("id:ID", "--no-infer-types", "8"),
    ],
)
def test_an_id_follows_the_graph_unless_its_type_is_stated(s, field, option, expected):
    s.db.cypher("CREATE (:Person {id: 1})")
    write(more=f"{field},age,:LABEL\n8,30,Person\n")
    assert s.load(f"--nodes more.csv {option}") == 0
    assert s.rows("MATCH (n {age: '30'}) RETURN n.id") == [(expected,)]


def test_a_resumed_import_keeps_the_type_that_its_ids_took_from_the_graph(s, monkeypatch):
    s.db.cypher("CREATE (:Person {id: 0})")
    options = f"{FILES} --chunk 1 --connections 1"
    assert interrupted(s, options, monkeypatch, after=1) == 1
    assert (s.load(options), s.counts()) == (0, (4, 2))
    assert s.edges() == [(1, "KNOWS", 2), (2, "KNOWS", 3)]


def test_a_mapping_without_a_type_keeps_escaped_text(s):
    write(people="id:escaped,note:escaped,age:escaped\n1,'=2,30\n2,'-3,40\n")
    write(knows=":START_ID,:END_ID\n1,2\n")
    assert s.load(f"{FILES} --map id=id:ID --map note=remark --map age=age:int") == 0
    assert s.rows("MATCH (n) RETURN n.id, n.remark, n.age") == [("1", "=2", 30), ("2", "-3", 40)]
    assert s.edges() == [("1", "KNOWS", "2")]
