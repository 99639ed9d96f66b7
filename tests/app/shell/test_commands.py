"""Tests of the shell's commands, and of Neo4j's dumps, against a server in this process."""

import asyncio
import json

import pytest
from prompt_toolkit.application import create_app_session
from prompt_toolkit.input import create_pipe_input
from prompt_toolkit.output import DummyOutput

from kotoba_client import Client
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.shell.prompt import converse
from kotoba_server.cli.shell.runner import Runner
from tests.fuzz.runs import serving

pytestmark = pytest.mark.slow


class Shell:
    def __init__(self, cluster, address, capsys):
        self.cluster, self.url, self.capsys = cluster, f"http://{address}", capsys
        self.out = self.err = ""

    async def run(self, *arguments):
        words = ["--url", self.url, "cypher", *arguments]
        code = await asyncio.to_thread(run, client_app, "kotoba", words)
        self.out, self.err = self.capsys.readouterr()
        assert not (await self.cluster.running_transactions()).transactions
        return code

    async def rows(self, statement):
        return [list(row) for row in (await self.cluster.execute_cypher(statement)).rows]

    async def numbers(self):
        return [n for (n,) in await self.rows("MATCH (a) RETURN a.n ORDER BY a.n")]


@pytest.fixture
async def shell(capsys):
    async with serving(keys=False) as (cluster, address):
        yield Shell(cluster, address, capsys)


async def test_a_block_commits_as_a_whole_or_leaves_nothing(shell):
    start = "CREATE ({n: 1});\n:begin\nCREATE ({n: 2});\nMATCH (a {n: 2}) CREATE ({n: a.n + 1});\n"
    for end, code, message, numbers in [
        (":commit", 0, "", [1, 2, 3]),
        (":rollback\nCREATE ({n: 4})", 0, "", [1, 4]),
        ("RETURN 1 / 0;\n:commit", 2, "rolled back", [1]),
        (":param a => 1 / 0\n:commit", 2, "rolled back", [1]),
        (":comit", 2, "unknown command :comit", [1]),
        (":begin", 2, "already open", [1]),
        (":commit now", 2, "takes no argument (line 5)", [1]),
        (":exit\n:commit", 2, "ends inside a transaction", [1]),
        ("", 2, "ends inside a transaction", [1]),
        (":commit\n:commit", 2, "no transaction is open", [1, 2, 3]),
    ]:
        await shell.rows("MATCH (a) DELETE a")
        assert (await shell.run(start + end), await shell.numbers()) == (code, numbers), end
        assert message in shell.err


async def test_a_rollback_undoes_an_index(shell):
    assert await shell.run(":begin\nCREATE INDEX by_n FOR (a:A) ON (a.n);\n:rollback\n:schema") == 0
    assert "1 index added" in shell.out
    assert "by_n" not in shell.out


async def test_the_prompt_runs_nothing_of_a_block_after_its_failure(shell, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    lines = [":begin", "CREATE ({n: 1});", "wrong;", "CREATE ({n: 2});", ":commit"]

    def type_lines():
        with (
            Client(shell.url, timeout_s=0) as server,
            create_pipe_input() as keys,
            create_app_session(keys, DummyOutput()),
        ):
            keys.send_text("\r".join([*lines, "CREATE ({n: 3});", ":exit", ""]))
            return converse(Runner(server, {}, as_json=False), shell.url)

    assert (await asyncio.to_thread(type_lines), await shell.numbers()) == (0, [3])


async def test_a_result_is_saved_only_if_its_block_commits(shell, tmp_path):
    block, file = ":begin\nCREATE (a {n: 1}) RETURN a.n AS n;\n", tmp_path / "n.csv"
    assert (await shell.run(block, "-o", str(file)), file.exists()) == (2, False)
    assert await shell.run(f"{block}:commit", "-o", str(file)) == 0
    assert (file.read_text(), await shell.numbers()) == ("n\n1\n", [1])


async def test_parameters_are_expressions(shell):
    for command, value in [
        (":param a => 'OSL'", "OSL"),
        (":param a=>1 + $b;", 3),
        (":param `a`: [1.0, null] // two", [1.0, None]),
        (":param {\n  a: date('2026-01-31') + duration('P1D')\n}", {"/": {"date": "2026-02-01"}}),
        (":params {c: 1, a: $b}", 2),
        (":param a=it's", "it's"),
        (':param a={"x": 1}', {"x": 1}),
    ]:
        assert await shell.run(f"{command}\nRETURN $a, $b", "--json", "--param", "b => 1 + 1") == 0
        assert repr(json.loads(shell.out)["rows"]) == repr([[value, 2]])
    assert await shell.run(":param a => 1\n:params\n:params clear\n:params") == 0
    assert shell.out == "{a: 1}\n{}\n"
    for wrong in (":param a", ":param a =>", ":param a => OSL", ":param {a: 1}.a", ":param {a"):
        assert await shell.run(wrong) == 2, wrong


IMPORTED = "`UNIQUE IMPORT LABEL`"
ID = "`UNIQUE IMPORT ID`"
SCHEMA = f"""CREATE RANGE INDEX FOR (n:Port) ON (n.opened);
CREATE CONSTRAINT ship_name FOR (node:Ship) REQUIRE (node.name) IS UNIQUE;
CREATE CONSTRAINT UNIQUE_IMPORT_NAME FOR (node:{IMPORTED}) REQUIRE (node.{ID}) IS UNIQUE;
"""
CLEANUP = (
    f"MATCH (n:{IMPORTED})  WITH n LIMIT 20000 REMOVE n:{IMPORTED} REMOVE n.{ID};\n",
    "DROP CONSTRAINT UNIQUE_IMPORT_NAME;\n",
)
NAME = r'"A;\n:commit \"B\""'
ROW_BY_ROW = (
    f"CREATE (:Port:{IMPORTED} {{opened:date('1901-02-03'), {ID}:7}});\n"
    f"CREATE (:Ship {{name:{NAME}}});\n",
    f"MATCH (n1:Ship{{name:{NAME}}}), (n2:{IMPORTED}{{{ID}:7}}) "
    "CREATE (n1)-[r:CALLS {days:[1.0, 2.5]}]->(n2);\n",
)


def batched(unwind):
    ports = unwind.format("[{_id:7, properties:{opened:date('1901-02-03')}}]")
    ships = unwind.format(f"[{{name:{NAME}, properties:{{}}}}]")
    calls = unwind.format(
        f"[{{start: {{name:{NAME}}}, end: {{_id:7}}, properties:{{days:[1.0, 2.5]}}}}]"
    )
    return (
        f"{ports}CREATE (n:{IMPORTED}{{{ID}: row._id}}) SET n += row.properties SET n:Port;\n"
        f"{ships}CREATE (n:Ship{{name: row.name}}) SET n += row.properties;\n",
        f"{calls}MATCH (start:Ship{{name: row.start.name}})\n"
        f"MATCH (end:{IMPORTED}{{{ID}: row.end._id}})\n"
        "CREATE (start)-[r:CALLS]->(end) SET r += row.properties;\n",
    )


CYPHER_SHELL = (":begin\n{}:commit\n", "CALL db.awaitIndexes(300);\n")


@pytest.mark.parametrize(
    ("block", "wait", "data"),
    [
        (*CYPHER_SHELL, ROW_BY_ROW),
        (*CYPHER_SHELL, batched(":param rows => {}\nUNWIND $rows AS row\n")),
        ("BEGIN\n{}COMMIT\n", "SCHEMA AWAIT\n", batched("UNWIND {} AS row\n")),
        ("{}", "", batched("UNWIND {} AS row\n")),
    ],
    ids=["cypher-shell", "parameters", "neo4j-shell", "plain"],
)
async def test_a_dump_of_apoc_loads(shell, tmp_path, block, wait, data):
    """The dumps are model-labelled, after APOC's formats."""
    dump = tmp_path / "dump.cypher"
    dump.write_text(block.format(SCHEMA) + wait + "".join(map(block.format, (*data, *CLEANUP))))
    assert await shell.run(f"@{dump}") == 0, shell.err
    assert await shell.rows(
        "MATCH (s)-[r]->(p) RETURN s.name, r.days, labels(p), keys(p), p.opened.year"
    ) == [['A;\n:commit "B"', [1.0, 2.5], ["Port"], ["opened"], 1901]]
    assert await shell.rows("SHOW CONSTRAINTS YIELD name") == [["ship_name"]]
