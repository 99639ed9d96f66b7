"""Tests that each command works on Windows, or says that it needs WSL. See ``windows.py``."""

import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pytest
import typer

from kotoba_client import Client
from kotoba_server.cli.client import client_app
from kotoba_server.cli.server import server_app
from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports
from kotoba_server.importer.formats import FORMATS
from kotoba_server.settings import child_environment
from tests.app.cli import windows
from tests.app.importer.formats.test_spreadsheet import zipped
from tests.waiting import eventually

pytestmark = pytest.mark.slow

CLIENT: Final = "from kotoba_server.cli import client; client()"
SERVER: Final = "from kotoba_server.cli import server; server()"
NEEDS_WSL: Final = r"kotoba[a-z-]*: [a-z ]+ needs Linux or macOS; on Windows, use WSL 2 .*\n"

NODE: Final = {"identity": 0, "labels": ["Town"], "properties": {"name": "Ely"}}
FILES: Final = {
    "towns.csv": "id,name\n1,Kyōto\n2,奈良\n",
    "roads.csv": ":START_ID,:END_ID\n1,2\n",
    "apoc.json": '{"type":"node","id":"0","labels":["Town"],"properties":{"name":"Rye"}}\n',
    "browser.json": json.dumps([{"town": NODE}]),
    "towns.json": '[{"name": "Hull"}]',
    "roads.txt": "1 2\n",
    "roads.mtx": "%%MatrixMarket matrix coordinate pattern general\n2 2 1\n1 2\n",
    "script.cypher": "RETURN '奈良';",
}
SESSION: Final = """
status
issues
members
members set node1 --zone eu/1
partitions
partitions lead 0 node1
distribution
rebalance
completion bash
import --nodes Town=towns.csv --edges ROAD=roads.csv --infer-types --format csv
import --update --node-key Town=id --nodes Town=towns.csv --infer-types
cypher @script.cypher
cypher "MATCH (t:Town) RETURN t.name" --output names.parquet
query '{"kind": "find_nodes", "labels": ["Town"]}'
op '{"op": "create_node", "labels": ["Town"], "properties": {}}'
partitions of CID
export --nodes nodes.ndjson --edges edges.csv.gz
export --nodes nodes.ndjson --edges edges.csv.gz
export --nodes nodes.parquet --car graph.car
export graph.graphml
export graph.cypher
export --format neo4j-admin admin
indexes add Town name
indexes
indexes list
indexes drop Town name
transactions
statements
statements reset
backup BACKUPS
backups
databases create copy
--database copy restore BACKUPS --from neo4j
databases clone neo4j clone
databases drop clone --yes
databases create bulk
--database bulk import --bulk --nodes Town=towns.csv --edges ROAD=roads.csv --state bulk.state
databases create other
--database other import --from BOLT
databases
databases list
indexes drop --unique Town id
import --format ndjson --nodes nodes.ndjson
import --format parquet --nodes nodes.parquet
import --format graphml --nodes graph.graphml
import --format arrow --nodes Town=towns.arrow
import --format spreadsheet --nodes Town=towns.ods
import --format apoc --nodes apoc.json
import --format browser --nodes browser.json
import --format json --nodes Town=towns.json
import --format edgelist --edges ROAD=roads.txt --create-missing-nodes
import --format mtx --edges ROAD=roads.mtx --create-missing-nodes
delete --all --yes
keys
keys list
"""
"""Commands that succeed in this order. A word in capitals stands for a value of the cluster."""
REFUSED_BY_THE_SERVER: Final = {
    "members remove node9": "node9",
    "members keep node9": "node9",
    "members give-up node9": "node9",
    "keys create shop --role writer": "key",
    "keys revoke 3f1c0a9b2d4e5f60": "3f1c0a9b2d4e5f60",
    "transactions terminate neo4j-transaction-999": "not found",
    "standby promote": "standby",
}
ENDLESS: Final = "events --entities --json"
NEED_WSL: Final = ("open graph", "cypher --folder graph 'RETURN 1'", "verify old", "backups old")


def run(folder: Path, program: str, line: str, stdin: bytes = b"") -> tuple[int, str]:
    done = subprocess.run(
        windows.command(program, *shlex.split(line)),
        cwd=folder,
        env=child_environment(),
        input=stdin,
        capture_output=True,
        check=False,
    )
    return done.returncode, (done.stdout + done.stderr).decode()


def write_workbook(path: Path) -> None:
    cell = '<table:table-cell office:value-type="string"><text:p>{}</text:p></table:table-cell>'
    rows = (f"<table:table-row>{cell.format(text)}</table:table-row>" for text in ("name", "Deal"))
    table = f'<a><table:table table:name="A">{"".join(rows)}</table:table></a>'
    kind = "application/vnd.oasis.opendocument.spreadsheet"
    zipped(path, {"mimetype": kind, "META-INF/manifest.xml": "<a/>", "content.xml": table})


def names_below(command: Any) -> Iterator[str]:
    for name, inner in getattr(command, "commands", {}).items():
        yield name
        yield from (f"{name} {below}" for below in names_below(inner))


def test_every_command_and_format_is_tried() -> None:
    lines = [*SESSION.splitlines(), *REFUSED_BY_THE_SERVER, ENDLESS, *NEED_WSL]
    tried = [re.sub(r"^--database \w+ ", "", line) + " " for line in lines]
    for name in names_below(typer.main.get_command(client_app)):
        assert any(line.startswith(f"{name} ") for line in tried), name
    assert set(re.findall(r"import .*--format (\w+)", SESSION)) == set(FORMATS)


def test_only_the_modules_that_run_servers_need_posix(tmp_path: Path) -> None:
    program = """
import importlib, pkgutil
for name in ("cli", "connection", "importer"):
    package = importlib.import_module(f"kotoba_server.{name}")
    for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
        if not module.name.endswith((".dev", ".recover", ".salvage", ".throwaway", ".scenario")):
            if module.name != "kotoba_server.cli.shell.prompt":  # its library asks sys.platform
                importlib.import_module(module.name)
"""
    assert run(tmp_path, program, "") == (0, "")


@pytest.mark.parametrize("line", NEED_WSL)
def test_a_command_that_uses_a_folder_says_that_it_needs_wsl(tmp_path: Path, line: str) -> None:
    code, output = run(tmp_path, CLIENT, line)
    assert (code, list(tmp_path.iterdir())) == (1, [])
    assert re.fullmatch(NEEDS_WSL, output)


@pytest.mark.full
@pytest.mark.parametrize("line", ["", *names_below(typer.main.get_command(server_app))])
def test_every_command_of_a_server_says_that_it_needs_wsl(tmp_path: Path, line: str) -> None:
    code, output = run(tmp_path, SERVER, line)
    assert code == 1
    assert re.fullmatch(NEEDS_WSL, output)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[tuple[str, dict[str, str]]]:
    """A server's URL, and the values of the capitals in ``SESSION``."""
    (backups := tmp_path / "backups").mkdir()
    (port,) = free_ports(1)
    options = {"partition_count": 2, "backup_targets": backups}
    with LocalCluster(1, folder=tmp_path / "data", options=options, bolt_port=port) as started:
        started.wait_settled(60)
        with Client(started.urls[0]) as db:
            cid = db.cypher("CREATE (n) RETURN elementId(n)").rows[0][0]
        values = {"BACKUPS": str(backups), "BOLT": f"bolt://127.0.0.1:{port}", "CID": cid}
        yield started.urls[0], values


@pytest.mark.process
def test_the_commands_that_talk_to_a_server_work(
    tmp_path: Path, cluster: tuple[str, dict[str, str]]
) -> None:
    url, values = cluster
    for name, content in FILES.items():
        (tmp_path / name).write_text(content, encoding="utf-8")
    table = pa.table({"name": ["Bath"]})
    with pa.ipc.new_file(tmp_path / "towns.arrow", table.schema) as file:
        file.write_table(table)
    write_workbook(tmp_path / "towns.ods")
    failures = []
    for line in SESSION.strip().splitlines():
        typed = re.sub("|".join(values), lambda word: shlex.quote(values[word[0]]), line)
        code, output = run(tmp_path, CLIENT, f"--url {url} {typed}")
        if code != 0:
            failures.append(f"{line}\n{output}")
    for line, reason in REFUSED_BY_THE_SERVER.items():
        code, output = run(tmp_path, CLIENT, f"--url {url} {line}")
        if not re.fullmatch(f"kotoba: .*{reason}.*\n", output):
            failures.append(f"{line}\n{output}")
    assert not failures, "\n".join(failures)


@pytest.mark.process
def test_pipes_carry_utf8(tmp_path: Path, cluster: tuple[str, dict[str, str]]) -> None:
    url, _ = cluster
    line = f"--url {url} cypher --json"
    code, output = run(tmp_path, CLIENT, line, "RETURN 'é奈良', size('é奈良')".encode())
    assert (code, json.loads(output)["rows"]) == (0, [["é奈良", 3]])
    code, output = run(tmp_path, CLIENT, line, "RETURN 'é'".encode("cp1252"))
    assert code == 2
    assert re.fullmatch("kotoba: cannot read stdin: line 1: not UTF-8.*\n", output)

    command = windows.command(CLIENT, "--url", url, *ENDLESS.split())
    with (
        (tmp_path / "events").open("wb") as events,
        subprocess.Popen(command, env=child_environment(), stdout=events) as following,
        Client(url) as db,
    ):

        def has_an_event() -> bool:
            db.cypher("CREATE (:Café)")
            return "Café".encode() in (tmp_path / "events").read_bytes()

        try:
            eventually(has_an_event, 120)
        finally:
            following.kill()
