"""Tests of the output and exit codes of ``kotoba import`` and ``kotoba export``."""

import json
import os
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.importer.ledger import Ledger
from kotoba_server.importer.ledger.chunks import Chunks
from tests.app.importer.fake_node import FakeNode


def kotoba(node: FakeNode, *arguments: str) -> int:
    return run(client_app, "kotoba", ["--url", node.url, *arguments])


@pytest.fixture
def people(tmp_path: Path) -> Path:
    path = tmp_path / "people.csv"
    path.write_text(":ID,name,age:int\np1,Alice,30\np2,Bob,x\np3,Carol,\n")
    return path


@pytest.fixture
def knows(tmp_path: Path) -> Path:
    path = tmp_path / "knows.csv"
    path.write_text(":START_ID,:END_ID\np1,p3\np1,p2\n")
    return path


def test_bad_rows_are_listed_and_reflected_in_the_exit_code(
    node: FakeNode, people: Path, knows: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    arguments = ("import", f"--nodes=Person={people}", f"--edges=KNOWS={knows}")
    assert kotoba(node, *arguments) == 3
    errors = people.with_name("people.csv.kotoba-state.errors.ndjson")
    assert [json.loads(line) for line in errors.read_text().splitlines()] == [
        {
            "file": str(people),
            "line": 3,
            "code": "unreadable",
            "detail": "age: 'x' is not a 64-bit integer",
        },
        {
            "file": str(knows),
            "line": 3,
            "code": "unknown_key",
            "detail": "the row of the node with the ID 'p2' failed",
        },
    ]
    said = capsys.readouterr().out
    assert "2 rows failed, see" in said
    assert [line.split()[:4] for line in said.splitlines()[1:3]] == [
        ["people.csv", "3", "2", "1"],
        ["knows.csv", "2", "1", "1"],
    ]
    assert {tuple(one["labels"]) for one in node.entities.values() if "labels" in one} == {
        ("Person",)
    }


@pytest.mark.slow
def test_a_repeated_import_is_a_no_op_unless_the_again_flag_is_given(
    node: FakeNode, knows: Path, people: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    people.write_text(":ID\np1\np2\np3\n")
    arguments = ("import", f"--nodes={people}", f"--edges=KNOWS={knows}")
    assert kotoba(node, *arguments) == 0
    assert len(node.entities) == 5
    assert kotoba(node, *arguments) == 0
    assert "nothing was left to do" in capsys.readouterr().out
    assert len(node.entities) == 5
    assert kotoba(node, *arguments, "--again", "--json") == 0
    summary = json.loads(capsys.readouterr().out)
    assert [one["written"] for one in summary["files"]] == [3, 2]
    assert len(node.entities) == 10


def test_an_import_waits_for_the_id_of_a_forming_cluster(node, people, monkeypatch):
    status, ids = node._status, iter([None] * 3)
    monkeypatch.setattr(node, "_status", lambda: status() | {"cluster_id": next(ids, "c1")})
    assert kotoba(node, "import", f"--nodes={people}") == 3
    ledger = Ledger(people.with_name("people.csv.kotoba-state"))
    assert ledger.cluster_id == "c1"
    ledger.close()


@pytest.mark.full
def test_an_import_names_the_full_disk_that_keeps_a_store_closed(node, people, monkeypatch, capsys):
    status = node._status() | {"cluster_id": None, "node_id": "n1", "storage": {"state": "full"}}
    monkeypatch.setattr(node, "_status", lambda: status)
    assert kotoba(node, "import", f"--nodes={people}", "--patience-s=1") == 1
    assert "the disk of n1 is full" in capsys.readouterr().err


def test_edges_can_follow_later_with_the_same_state(
    node: FakeNode, people: Path, knows: Path, tmp_path: Path
) -> None:
    people.write_text(":ID\np1\np2\np3\n")
    state = f"--state={tmp_path / 'state'}"
    assert kotoba(node, "import", f"--nodes={people}", state) == 0
    assert kotoba(node, "import", f"--edges=KNOWS={knows}", state) == 0
    assert len(node.entities) == 5


def test_importing_corrected_rows_reports_on_those_rows(
    node: FakeNode, people: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    state = f"--state={tmp_path / 'state'}"
    assert kotoba(node, "import", f"--nodes={people}", state) == 3
    people.write_text(":ID,name,age:int\np2,Bob,27\n")
    capsys.readouterr()
    assert kotoba(node, "import", f"--nodes={people}", state) == 0
    assert "failed, see" not in capsys.readouterr().out
    assert len(node.entities) == 3
    errors = (tmp_path / "state.errors.ndjson").read_text().splitlines()
    assert [json.loads(line)["line"] for line in errors] == [3], "the list of what failed stays"


def test_an_invalid_header_is_exit_code_2(
    node: FakeNode, people: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    people.write_text("born:polygon\nx\n")
    assert kotoba(node, "import", f"--nodes={people}") == 2
    assert "'polygon' is not a type" in capsys.readouterr().err
    assert node.keys == []


def test_a_file_name_may_contain_an_equals_sign(
    node: FakeNode, people: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    people.rename(tmp_path / "A=b.csv")
    (tmp_path / "A=b.csv").write_text("name\nx\n")
    assert kotoba(node, "import", "--nodes=A=b.csv") == 0
    assert [one["labels"] for one in node.entities.values()] == [[]]


def test_a_pipe_is_refused_before_its_rows_are_lost(
    node: FakeNode, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    reader, writer = os.pipe()
    os.write(writer, b"Alice\n")
    os.close(writer)
    options = ("--format=csv", "--node-header=name", f"--state={tmp_path / 'state'}")
    assert kotoba(node, "import", f"--nodes=/dev/fd/{reader}", *options) == 2
    os.close(reader)
    assert "not a regular file; it has to be read more than once" in capsys.readouterr().err


@pytest.mark.parametrize("option", ["--state", "--errors-file"])
def test_input_files_are_never_overwritten(
    node: FakeNode, people: Path, option: str, capsys: pytest.CaptureFixture[str]
) -> None:
    text = people.read_text()
    elsewhere = people.with_name("link.csv")
    elsewhere.symlink_to(people)
    assert kotoba(node, "import", f"--nodes={people}", f"{option}={elsewhere}", "--again") == 2
    assert f"{option}: " in capsys.readouterr().err
    assert people.read_text() == text


def test_the_again_flag_deletes_no_unrelated_file(
    node: FakeNode, people: Path, knows: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = knows.read_text()
    assert kotoba(node, "import", f"--nodes={people}", f"--state={knows}", "--again") == 2
    assert "this is not a state file" in capsys.readouterr().err
    assert knows.read_text() == text


def test_an_errors_file_that_cannot_be_written_is_one_line(
    node: FakeNode, people: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    errors = f"--errors-file={tmp_path / 'missing' / 'errors'}"
    assert kotoba(node, "import", f"--nodes={people}", errors) == 1
    assert "no such file or directory" in capsys.readouterr().err


def test_an_errors_file_that_is_a_device_is_not_replaced(
    node: FakeNode, people: Path, tmp_path: Path
) -> None:
    people.write_text(":ID\np1\n")
    nowhere = tmp_path / "nowhere"
    os.mkfifo(nowhere)
    assert kotoba(node, "import", f"--nodes={people}", f"--errors-file={nowhere}") == 0
    assert nowhere.is_fifo()


def test_a_full_state_disk_is_a_one_line_error_and_the_import_resumes(
    node: FakeNode,
    people: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def full(*_: object) -> None:
        with closing(sqlite3.connect(":memory:")) as database:
            database.executescript("PRAGMA max_page_count = 1; CREATE TABLE t (a)")

    people.write_text(":ID\np1\np2\np3\n")
    with monkeypatch.context() as broken:
        broken.setattr(Chunks, "finish", full)
        assert kotoba(node, "import", f"--nodes={people}") == 1
    assert "full; free some space there, and run the same command" in capsys.readouterr().err
    assert kotoba(node, "import", f"--nodes={people}") == 0
    assert len(node.entities) == 3


def test_the_list_delimiter_must_not_be_empty(node: FakeNode, people: Path) -> None:
    assert kotoba(node, "import", f"--nodes={people}", "--list-delimiter=") == 2


def test_a_cluster_that_rejects_all_writes_is_exit_code_1(
    node: FakeNode, people: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    node.trouble = [(503, "no_leader")] * 1_000
    assert kotoba(node, "import", f"--nodes={people}", "--patience-s=0.2") == 1
    assert "no_leader: it is no_leader" in capsys.readouterr().err


@pytest.mark.slow
def test_the_same_command_resumes_after_a_full_disk(
    node: FakeNode, people: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    people.write_text(":ID\np1\np2\np3\n")
    node.failing = lambda operation: "storage_full"
    assert kotoba(node, "import", f"--nodes={people}", "--patience-s=0.2") == 1
    said = capsys.readouterr().err
    assert "storage_full: it is storage_full; run the same command to resume" in said
    assert not people.with_name("people.csv.kotoba-state.errors.ndjson").exists()
    node.failing = lambda operation: None
    assert kotoba(node, "import", f"--nodes={people}") == 0
    assert len(node.entities) == 3
