"""Tests of ``kotoba cypher`` and its prompt against a fake server."""

import io
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
import respx
from prompt_toolkit.application import create_app_session
from prompt_toolkit.completion import CompleteEvent
from prompt_toolkit.document import Document
from prompt_toolkit.input import create_pipe_input
from prompt_toolkit.output import DummyOutput

from kotoba_client import Client
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.shell.prompt import HISTORY, Names, converse
from kotoba_server.cli.shell.runner import Runner

URL = "http://127.0.0.1:8080"
NAMES = {"labels": ["Person", "Pet shop"], "relationshipTypes": ["PAID"], "propertyKeys": ["price"]}
MISTAKE = {
    "type": "",
    "title": "",
    "status": 422,
    "code": "invalid_request",
    "detail": "no\x1b m",
    "cypher": {"type": "SyntaxError", "phase": "", "detail": "", "line": 2, "column": 3},
}
WARNING = {
    "severity": "WARNING",
    "description": "no\x1b such",
    "position": {"line": 1, "column": 10},
}


@pytest.fixture
def asked() -> Iterator[list[dict[str, Any]]]:
    bodies: list[dict[str, Any]] = []

    def answer(request: httpx.Request) -> httpx.Response:
        bodies.append(json.loads(request.content))
        statement = bodies[-1]["statement"]
        if "wrong" in statement:
            return httpx.Response(422, json=MISTAKE)
        if "ROLE" in statement:
            return httpx.Response(422, json=MISTAKE | {"cypher": None})
        rows = [[name] for name in NAMES.get(statement[len("CALL db.") : -2], ["one"])]
        rest = {"truncated": False, "statistics": {"elapsed_ms": 1.0}}
        if "Persn" in statement:
            rest["notifications"] = [WARNING]
        lines = ({"columns": ["n"]}, *rows, rest)
        return httpx.Response(200, text="".join(f"{json.dumps(line)}\n" for line in lines))

    with respx.mock(assert_all_called=False) as node:
        node.post(f"{URL}/v1/cypher").mock(side_effect=answer)
        yield bodies


@pytest.fixture
def runner(asked: object) -> Iterator[Runner]:
    with Client(URL, timeout_s=0) as node:
        yield Runner(node, {}, as_json=False)


def test_a_script_stops_at_its_first_error_and_shows_the_position(
    asked: list[Any], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    script = io.BytesIO(b"RETURN 1;\n\nRETURN\n  wrong;\nRETURN 3")
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(script, "utf-8"))
    assert run(client_app, "kotoba", ["cypher"]) == 2
    assert len(asked) == 2
    assert capsys.readouterr().err == "kotoba: SyntaxError: no m (line 4)\n    wrong\n    ^\n"


def test_an_error_without_a_position_names_the_line_of_its_statement(runner, capsys):
    assert runner.run("RETURN 1;\n\nCREATE ROLE clerk") == 2
    assert capsys.readouterr().err.endswith("no m (line 3)\n")
    assert runner.run("CREATE ROLE clerk") == 2
    assert capsys.readouterr().err.endswith("no m\n")


def test_notifications_go_to_stderr_with_their_position(runner, capsys):
    assert runner.run("RETURN 1;\nMATCH (p:Persn) RETURN p") == 0
    assert capsys.readouterr().err.splitlines() == [
        "kotoba: warning: no such (line 2)",
        "  MATCH (p:Persn) RETURN p",
        "           ^",
    ]


@pytest.mark.slow
def test_a_parameter_is_json_or_else_a_string(asked: list[Any]) -> None:
    given = ["a=1", "b=Ada = 1", 'c=[1.0, "2"]', "d="]
    assert (
        run(client_app, "kotoba", ["cypher", "RETURN", *(f"--param={one}" for one in given)]) == 0
    )
    assert asked[0]["parameters"] == {"a": 1, "b": "Ada = 1", "c": [1.0, "2"], "d": ""}
    for wrong in ("a", "a=[1,", f"a={1 << 63}"):
        assert run(client_app, "kotoba", ["cypher", "RETURN", "--param", wrong]) == 2
    assert len(asked) == 1


def test_the_prompt_waits_for_a_semicolon_survives_errors_and_keeps_history(
    runner: Runner, asked: list[Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    with create_pipe_input() as keys, create_app_session(keys, DummyOutput()):
        keys.send_text(":param a=1\rRETURN\rwrong;\rRETURN $a\r\r:exit\r")
        assert converse(runner, URL) == 0
    assert [(one["statement"], one["parameters"]) for one in asked] == [
        ("RETURN\nwrong", {"a": 1}),
        ("RETURN $a", {"a": 1}),
    ]
    assert "RETURN $a" in (tmp_path / HISTORY).read_text()
    assert (tmp_path / HISTORY).stat().st_mode & 0o077 == 0


def test_a_password_reaches_neither_the_history_file_nor_an_error(
    runner, asked, tmp_path, monkeypatch, capsys
):
    monkeypatch.setenv("HOME", str(tmp_path))
    typed = [
        "CREATE USER ada SET\rPASSWORD 'hunter22' wrong;",
        "alter user ada set\rpasword 'hunter22' wrong;",
        ":param secret=hunter22",
        "RETURN 1;",
        ":exit",
    ]
    with create_pipe_input() as keys, create_app_session(keys, DummyOutput()):
        keys.send_text("\r".join([*typed, ""]))
        assert converse(runner, URL) == 0
    history = (tmp_path / HISTORY).read_text()
    assert (len(asked), "RETURN 1" in history, "hunter22" in history) == (3, True, False)
    assert capsys.readouterr().err == "kotoba: SyntaxError: no m (line 2, column 3)\n" * 2


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("MATCH (n:pe", ["Person", "`Pet shop`"]),
        ("MATCH (n)-[:A|P", ["PAID"]),
        ("MATCH (n {p", ["price"]),
        ("MATCH (n) RETURN n.", ["price"]),
        ("MATCH (n) ret", ["RETURN"]),
    ],
)
def test_completion_depends_on_the_cursor_context(
    runner: Runner, typed: str, offered: list[str]
) -> None:
    found = Names(runner).get_completions(Document(typed), CompleteEvent())
    assert [one.text for one in found] == offered
