"""Tests of imports whose edges name missing nodes, against a real server."""

from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.app.cli.import_sessions import FILES, KNOWS, interrupted, write

pytestmark = [pytest.mark.process, pytest.mark.slow]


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
    codes = [interrupted(new.load, f"{options} --connections 1", monkeypatch, 1) for _ in range(4)]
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


def test_a_bulk_load_refuses_floats_as_ids_before_it_closes_the_cluster(new):
    write(links="source,target\n1,2.0\n")
    assert new.load("--bulk --edges L=links.csv --create-missing-nodes") == 2
    assert new.rows("CREATE (n {id: 1}) RETURN n.id") == [(1,)]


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
