"""Tests the examples of the README and of the pages on Cypher, search, drivers and embedding."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

import pytest

from kotoba_client import Client
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster
from tests.documents import COMMAND_S, ROOT, Shell, blocks_of, programs_of, run_program, typed_in
from tests.sessions import check, play, ports_for, session_of

pytestmark = [pytest.mark.process, pytest.mark.slow]

README: Final = ROOT / "README.md"


@pytest.fixture(scope="module")
def server() -> Iterator[dict[int, int]]:
    """Start one server for all tests, and map the documented ports to its real ones."""
    ports = ports_for(8080, 7687)
    options = {"partition_count": 4}
    with LocalCluster(1, port=ports[8080], bolt_port=ports[7687], options=options) as cluster:
        cluster.wait_ready(COMMAND_S)
        yield ports


@pytest.fixture
def db(server: dict[int, int]) -> Iterator[Client]:
    """A client of the server, whose graph is emptied first."""
    url = f"http://{HOST}:{server[8080]}"
    assert run(client_app, "kotoba", ["--url", url, "delete", "--all", "--yes"]) == 0
    with Client(url) as client:
        yield client


@pytest.fixture
def shell(db: Client, server: dict[int, int], tmp_path: Path) -> Iterator[Shell]:
    """A shell whose server has an empty graph."""
    with Shell(tmp_path, server) as opened:
        yield opened


def test_the_first_query_of_the_readme_prints_the_documented_output(shell: Shell) -> None:
    _run, _test, query, *_ = session_of(README)
    check(replace(query, text=query.text.removeprefix(".venv/bin/")), shell)


def test_the_readme_imports_two_files_and_queries_them(shell: Shell, tmp_path: Path) -> None:
    for name, rows in zip(("people.csv", "knows.csv"), blocks_of(README, "csv"), strict=True):
        (tmp_path / name).write_text(rows)
    _activate, load, query = session_of(README, under="Import and query")
    shell.do(load.text)
    check(query, shell)


def test_files_with_their_own_headers_are_refused_whole_until_they_are_mapped(
    shell: Shell, db: Client, tmp_path: Path
) -> None:
    (tmp_path / "people.csv").write_text("name,born\nAda,1815\nMary,1780\n")
    (tmp_path / "knows.csv").write_text("who,whom\nAda,Mary\n")
    _, plain, _ = session_of(README, under="Import and query")
    (mapped,) = typed_in(README, language="bash")
    assert "--map" in shell.run(plain.text)
    shell.do(mapped)
    (row,) = db.cypher("MATCH (p) OPTIONAL MATCH (p)-->(q) RETURN count(p), sum(q.born)").rows
    assert list(row) == [2, 1780]


def test_one_file_gives_the_nodes_and_the_edges(shell: Shell, db: Client, tmp_path: Path) -> None:
    page = ROOT / "docs/use/file-formats.md"
    (tmp_path / "friends.json").write_text(*blocks_of(page, "json"))
    shell.do(*typed_in(page))
    (row,) = db.cypher("MATCH (p:Person)-[:KNOWS]->(q:Person) RETURN p.born.year, q.born.year").rows
    assert list(row) == [1815, 1780]


def test_cypher_in_a_terminal_prints_the_documented_output(shell: Shell) -> None:
    play(session_of(ROOT / "docs/use/cypher.md"), shell)


@pytest.mark.usefixtures("db")
@pytest.mark.parametrize(
    ("program", "printed"), programs_of(ROOT / "docs/use/drivers.md"), ids=["first", "causal"]
)
def test_a_driver_program_prints_the_documented_output(
    program: str, printed: str, server: dict[int, int], tmp_path: Path
) -> None:
    assert run_program(program, tmp_path, server) == printed


@pytest.mark.parametrize(
    ("program", "printed"),
    [
        *programs_of(ROOT / "docs/use/embedding.md"),
        *programs_of(ROOT / "docs/reference/embedding.md"),
    ],
    ids=["cypher", "alone", "cluster", "procedure"],
)
def test_an_embedding_program_prints_the_documented_output(
    program: str, printed: str, tmp_path: Path
) -> None:
    assert run_program(program, tmp_path, ports_for(8080, 8081, 8082)) == printed


def test_the_search_program_prints_the_documented_output(
    db: Client, server: dict[int, int], tmp_path: Path
) -> None:
    page = ROOT / "docs/use/search.md"
    for statement in filter(str.strip, blocks_of(page, "cypher")[0].split(";\n")):
        db.cypher(statement)
    unfiltered, filtered = programs_of(page)
    for program, printed in (unfiltered, filtered):
        assert run_program(program, tmp_path, server) == printed


@pytest.mark.usefixtures("db")
def test_two_clients_get_the_documented_outcome_at_each_isolation_level(
    server: dict[int, int], tmp_path: Path
) -> None:
    page = ROOT / "docs/use/transactions.md"
    [program], [printed, _shell_input] = blocks_of(page, "python"), blocks_of(page, "text")
    assert run_program(program, tmp_path, server) == printed


def test_the_program_that_passes_a_trace_runs(server: dict[int, int], tmp_path: Path) -> None:
    (program,) = blocks_of(ROOT / "docs/operate/monitoring.md", "python")
    assert run_program(program, tmp_path, server) == ""
