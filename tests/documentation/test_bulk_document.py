"""Tests the commands in docs/use/import-export.md and the import in docs/start/data-model.md."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.documents import (
    COMMAND_S,
    ROOT,
    Command,
    Shell,
    blocks_of,
    comparable,
    typed_in,
)
from tests.sessions import session_of

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT: Final = ROOT / "docs/use/import-export.md"
PEOPLE: Final = "MATCH (p:Person) RETURN p.name, p.age ORDER BY p.name"
WHO_KNOWS: Final = "MATCH (a:Person)-[k:KNOWS]->(b) RETURN a.name, a.age, k.since, b.name"
ALICE_KNOWS_BOB: Final = [["Alice", 30, 2020, "Bob"]]


@pytest.fixture
def port(tmp_path: Path) -> Iterator[int]:
    with LocalCluster(1, folder=tmp_path / "nodes", options={"partition_count": 4}) as one:
        one.wait_ready(COMMAND_S)
        yield int(one.nodes["node1"].address.rpartition(":")[2])


@pytest.fixture
def shell(port: int, tmp_path: Path) -> Iterator[Shell]:
    """In a folder with the files of the document."""
    names = ("people", "knows", "staff", "teams", "members")
    for name, text in zip(names, blocks_of(DOCUMENT, "csv"), strict=True):
        (tmp_path / f"{name}.csv").write_text(text)
    with Shell(tmp_path, {8080: port}) as opened:
        opened.do("set -o pipefail")
        yield opened


def section(name: str) -> list[Command]:
    return session_of(DOCUMENT, under=name)


def ask(port: int, statement: str) -> list[list[Any]]:
    with Client(f"127.0.0.1:{port}") as db:
        return [list(row) for row in db.cypher(statement).rows]


def test_every_command_works(shell: Shell, port: int, tmp_path: Path) -> None:
    bulk_load_export_and_delete(shell, port, tmp_path)
    import_and_upsert(shell, port, tmp_path)
    edge_list_and_tables(shell, port)


def bulk_load_export_and_delete(shell: Shell, port: int, tmp_path: Path) -> None:
    (load,) = section("Bulk load")
    shell.do(load.text)
    assert ask(port, WHO_KNOWS) == ALICE_KNOWS_BOB

    exports = session_of(ROOT / "docs/use/export.md")
    to_result, to_files, to_pipe, to_tables, to_graphml, to_archive = exports[:6]
    for command in (to_result, to_tables, to_graphml):
        shell.do(command.text)
    assert (tmp_path / "ages.csv").read_text() == "p.name,p.age\nAlice,30\nBob,27\n"
    assert (tmp_path / "edges.parquet").read_bytes().startswith(b"PAR1")
    assert ">KNOWS<" in (tmp_path / "graph.graphml").read_text()
    shell.do(to_files.text)
    (edge,) = map(json.loads, (tmp_path / "edges.ndjson").read_text().splitlines())
    assert edge["properties"] == {"since": 2020}
    shell.do(f"{to_pipe.text} > names")  # on the terminal the summary may come amid a line
    assert {'"Alice"', '"Bob"'} <= set((tmp_path / "names").read_text().split())
    shell.do(to_archive.text)
    assert b"kotoba-export" in (tmp_path / "graph.car").read_bytes()

    people, edges, everything = section("Delete")
    assert comparable(shell.do(people.text)) == comparable(people.shown)
    assert ask(port, PEOPLE) == []
    shell.do("kotoba import --nodes nodes.ndjson --edges edges.ndjson")
    assert ask(port, WHO_KNOWS) == ALICE_KNOWS_BOB
    shell.do(edges.text)
    assert (ask(port, WHO_KNOWS), len(ask(port, PEOPLE))) == ([], 2)
    shell.do(everything.text)
    assert ask(port, PEOPLE) == []


def import_and_upsert(shell: Shell, port: int, tmp_path: Path) -> None:
    (plain,) = section("Import")
    shell.do(plain.text)
    assert ask(port, WHO_KNOWS) == ALICE_KNOWS_BOB

    edit, update = section("Upsert")
    shell.do(edit.text)
    assert comparable(shell.do(update.text)).endswith(comparable(update.shown))
    assert ask(port, PEOPLE) == [["Alice", 31], ["Bob", 27]]

    (by_key,) = typed_in(ROOT / "docs/start/data-model.md")
    for age in (19, 20):
        (tmp_path / "people.csv").write_text(f"email,name,age:int\nd@example.org,Dan,{age}\n")
        shell.do(by_key)
        assert ask(port, PEOPLE)[2:] == [["Dan", age]]


def edge_list_and_tables(shell: Shell, port: int) -> None:
    shell.do("kotoba delete --all --yes")
    for command in (*section("Edge lists"), *section("Relational tables")):
        shell.do(command.text)
    assert ask(port, "MATCH (a:Person)-->(b:Person) RETURN a.id, b.id") == [["p1", "p2"]]
    assert ask(
        port, "MATCH (a:Staff)-[e]->(b) RETURN type(e), a.name, b.name ORDER BY type(e)"
    ) == [
        ["LEADS", "Ben", "Storage"],
        ["MEMBER_OF", "Ada", "Storage"],
        ["REPORTS_TO", "Ben", "Ada"],
    ]
