"""Tests that ``import --update`` writes only what was edited, as seen in the change feed."""

import csv
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kotoba_client import ByKey, Change, Client, Resolved
from kotoba_server.daemon.dev_cluster import LocalCluster

pytestmark = [pytest.mark.process, pytest.mark.slow]

READY_S = 60.0
COMMAND_S = 100.0
ROWS = 600
KOTOBA = [sys.executable, "-c", "from kotoba_server.cli import client; client()"]

Rows = list[list[object]]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(1, folder=tmp_path / "nodes", options={"partition_count": 8}) as one:
        one.wait_ready(READY_S)
        yield one


def people() -> Rows:
    return [[f"p{n}", f"Person {n}", n, f"a;b{n}"] for n in range(ROWS)]


def knows() -> Rows:
    return [[f"p{n}", f"p{n * 7 % ROWS}", n] for n in range(ROWS)]


def write(folder: Path, nodes: Rows, edges: Rows) -> None:
    for name, header, rows in (
        ("people.csv", ["id:ID", "name", "age:int", "tags:string[]"], nodes),
        ("knows.csv", [":START_ID", ":END_ID", "since:int"], edges),
    ):
        with (folder / name).open("w", newline="") as stream:
            csv.writer(stream).writerows([header, *rows])


def kotoba(cluster: LocalCluster, folder: Path, *options: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*KOTOBA, "--url", cluster.urls[0], "import", *options],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=COMMAND_S,
        check=False,
    )


def update(cluster: LocalCluster, folder: Path, *options: str) -> list[dict[str, Any]]:
    """Return the outcome of each file."""
    ended = kotoba(cluster, folder, "--update", "--json", *options)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    files: list[dict[str, Any]] = json.loads(ended.stdout)["files"]
    return files


def now(db: Client) -> str:
    return db.find_nodes(limit=1).page().timestamp


def changes(db: Client, since: str) -> list[Change]:
    """All from then to now."""
    end, found = now(db), []
    for event in db.events("Change", since=since, entities=True):
        if isinstance(event, Change):
            found.append(event)
        elif isinstance(event, Resolved) and event.timestamp >= end:
            break
    return found


def test_a_reimport_with_a_tenth_of_changed_rows_changes_just_those(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    files = ["--nodes=Person=people.csv", "--edges=KNOWS=knows.csv"]
    write(tmp_path, people(), knows())
    assert kotoba(cluster, tmp_path, *files).returncode == 0
    refused = kotoba(cluster, tmp_path, "--update", *files)
    assert refused.returncode == 2
    assert "add --node-key Person=id" in " ".join(refused.stderr.split())

    with Client(cluster.urls[0]) as db:
        before = now(db)
        nodes, edges = update(cluster, tmp_path, "--node-key=Person=id", *files)
        assert (nodes["unchanged"], edges["unchanged"]) == (ROWS, ROWS)
        assert changes(db, before) == []

        edited, moved = people(), knows()
        for row in edited[::10]:
            row[1] = f"{row[1]}!"
        edited[1][2] = ""
        for row in moved[5::10]:
            row[2] = 2026
        write(tmp_path, [*edited, ["new", "New", 1, ""]], [*moved, ["new", "p1", 1]])
        before = now(db)
        nodes, edges = update(cluster, tmp_path, *files)
        for counts, changed in ((nodes, ROWS // 10 + 1), (edges, ROWS // 10)):
            assert (counts["created"], counts["changed"]) == (1, changed)
            assert counts["unchanged"] == ROWS - changed

        written = changes(db, before)
        told = {
            one.entity.properties["id"]
            for one in written
            if one.op == "update_node" and one.entity is not None
        }
        assert told == {"p1", *(row[0] for row in edited[::10])}
        assert [one.op for one in written].count("update_edge") == ROWS // 10
        assert len(written) == ROWS // 10 + 1 + ROWS // 10 + 2
        assert db.find_nodes("Person").count() == db.find_edges("KNOWS").count() == ROWS + 1
        assert "age" not in db.get_node(ByKey("Person", {"id": "p1"})).properties


def test_edges_name_nodes_of_the_database_by_their_keys(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    with Client(cluster.urls[0]) as db:
        db.create_index("Person", "email", unique=True)
        db.create_index("Book", "isbn", unique=True)
        ann = db.merge_node("Person", {"email": "ann@example.org"})
        db.merge_node("Book", {"isbn": 7})
        text = ":START_ID(Person),:END_ID(Book),role\nann@example.org,7,{}\nann@example.org,7,{}\n"
        options = ["--edge-key=WROTE=role", "--node-key=Book=isbn:int", "--edges=WROTE=wrote.csv"]
        for roles, created in ((("author", "editor"), 2), (("author", "translator"), 1)):
            (tmp_path / "wrote.csv").write_text(text.format(*roles))
            (counts,) = update(cluster, tmp_path, *options)
            assert (counts["created"], counts["changed"]) == (created, 0)
        assert {edge.properties["role"] for edge in db.edges(ann.cid)} == {
            "author",
            "editor",
            "translator",
        }
