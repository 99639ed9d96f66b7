"""Tests of option parsing, help and usage errors of both programs."""

import fcntl
import io
import os
import re
import socket
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import typer

from cluster_core.common.config import Subject
from cluster_core.common.release import VERSION
from kotoba_client import AsyncClient
from kotoba_server.cli import run, used
from kotoba_server.cli.client import client_app
from kotoba_server.cli.command_groups import hoisted
from kotoba_server.cli.server import server_app
from kotoba_server.client_settings import ClientSettings
from kotoba_server.daemon.dev_cluster import free_ports, free_run
from kotoba_server.settings import NodeSettings, option_of


def server(*arguments: str) -> int:
    return run(server_app, "kotoba-cluster", list(arguments))


def client(*arguments: str) -> int:
    return run(client_app, "kotoba", list(arguments))


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--nonsense"], "--nonsense"),
        (["nonsense"], "nonsense"),
        (["--address=nowhere"], "--address: must be host:port"),
        (["--node-id=a/b"], "--node-id: must be"),
        (["--replication-factor=many"], "--replication-factor"),
        (["--log-level=loud"], "--log-level"),
        (["--peers"], "--peers"),
        (["--data-dir=/dev/null/data"], "--data-dir: cannot write in /dev/null/data"),
        (["dev", "--nodes=0"], "--nodes"),
        (["dev", "--port=x"], "--port"),
        (["dev", "--temporary", "--data-dir=kept"], "--temporary does not go with --data-dir"),
        (["--zone=a", "demo"], "--zone does not go with demo"),
    ],
)
def test_a_bad_option_is_one_line_and_exit_code_2(
    arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert server(*arguments) == 2
    captured = capsys.readouterr()
    assert captured.out == ""
    assert captured.err.startswith("kotoba-cluster: ")
    assert said in captured.err
    assert captured.err.count("\n") == 1


def test_dev_refuses_a_port_that_is_already_in_use(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with socket.create_server(("127.0.0.1", free_ports(1)[0])) as other:
        port = other.getsockname()[1]
        assert server("dev", "--temporary", "--nodes=1", f"--port={port}") == 2
    captured = capsys.readouterr()
    assert captured.out == ""
    assert f"cannot listen on port {port}: address already in use" in captured.err


def test_dev_refuses_a_folder_that_it_cannot_serve(tmp_path, monkeypatch, capsys):
    def refusal(*options):
        assert server("dev", f"--port={free_run(5)}", *options) == 2
        return capsys.readouterr().err

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    (folder := tmp_path / "dev-data").touch()
    assert f"cannot keep the data in {folder}" in refusal()
    folder.unlink()
    (folder / "node3").mkdir(parents=True)
    (folder / "node3/CURRENT").touch()
    assert "the data of node3, which --nodes 1 would not start" in refusal("--nodes=1")
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        assert f"{folder} is in use; for another cluster, give --temporary" in refusal()
    finally:
        os.close(descriptor)


def test_every_server_setting_has_a_command_line_option(capsys: pytest.CaptureFixture[str]) -> None:
    assert server("--help") == 0
    text = capsys.readouterr().out
    for name in NodeSettings.model_fields:
        assert option_of(name) in text


def test_the_server_help_groups_the_options_by_subject(capsys: pytest.CaptureFixture[str]) -> None:
    assert server("--help") == 0
    sections = dict(re.findall(r"(?m)^(\S.*):\n((?: .*\n)+)", capsys.readouterr().out))
    assert list(sections) == ["Commands", "Options", *Subject]
    common = re.findall(r"(?m)^  (--[\w-]+)", sections[Subject.COMMON])
    assert len(common) == 13
    assert common[:2] == ["--node-id", "--address"]
    assert "--tick-ms" in sections[Subject.FAILURES]


def _commands(command: Any, name: str) -> Iterator[tuple[str, Any]]:
    """Those that do something, by how they are typed."""
    inner = getattr(command, "commands", {})
    for word, one in inner.items():
        yield from _commands(one, f"{name} {word}")
    if not inner or command.invoke_without_command:
        yield name, command


@pytest.mark.slow
def test_each_command_that_needs_arguments_has_an_example_in_its_help() -> None:
    for app, program in ((client_app, "kotoba"), (server_app, "kotoba-cluster")):
        for name, command in _commands(typer.main.get_command(app), program):
            example = used(app, program, name.split()[1:]).example
            assert example.startswith(name)
            assert example != name or not any(one.required for one in command.params), name


@pytest.mark.parametrize(
    ("arguments", "example"),
    [
        (["query"], """kotoba query '{"kind": "find_nodes","""),
        (
            ["members", "set", "node1"],
            "kotoba members set node2 --zone eu/1 (see kotoba members",
        ),
        (["members", "set", "node1", "--role=king"], "kotoba members set node2 --zone eu/1"),
        (["import", "people.csv"], "kotoba import --nodes Person=people.csv"),
        (["delete"], "kotoba delete --label Person"),
        (["export"], "kotoba export --nodes nodes.ndjson"),
        (["stats"], "kotoba status (see kotoba --help)"),
    ],
)
def test_a_usage_error_includes_an_example(
    arguments: list[str], example: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert client(*arguments) == 2
    assert f" for example: {example}" in capsys.readouterr().err


@pytest.mark.parametrize(
    "command",
    ["status", "members", "partitions", "rebalance", "query", "op", "events", "import", "export"],
)
def test_the_client_help_explains_usage(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert client(command, "--help") == 0
    assert "Usage: kotoba " + command in capsys.readouterr().out
    assert client("--help") == 0
    assert command in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["query"], "QUERY"),
        (["query", "{"], "no JSON"),
        (["query", "Alice"], """for example: kotoba query '{"kind": "find_nodes","""),
        (["op", "Alice"], """for example: kotoba op '{"op": "create_node","""),
        (["status", "--url=nowhere"], "--url: must be like"),
        (["status", "--url=http://["], "--url: must be like"),
        (["status", "--url=http://[:::]:1"], "--url: must be like"),
        (["status", "--url=http://10.0.0.256:8080"], "--url: must be like"),
        (["status", "--url=http://a:b"], "--url: must be like"),
        (["status", "--url=http://a..b"], "--url: must be like"),
        (["status", "--url=http://127.0.0.1:99999"], "--url: must be like"),
        (["status", "--url"], "--url"),
        (["query", "[]"], "a JSON object is needed"),
        (["query", "@/nowhere/query.json"], "cannot read /nowhere/query.json"),
        (["op", "3"], "a JSON object is needed"),
        (["--url=nowhere", "status"], "--url: must be like"),
        (["import"], "nothing to import"),
        (["import", "--nodes=/nowhere.csv"], "cannot read /nowhere.csv"),
        (["import", "--nodes=/dev/null"], "not a regular file"),
        (["import", f"--nodes={__file__}"], "give --format"),
        (["import", "--edges=A:B=/nowhere.csv"], "an edge has one label"),
        (["import", "--nodes=x", "--map=a:int"], "--map: 'a:int' is not like"),
        (["import", "--nodes=x", "--map=a=b:polygon"], "--map: 'b:polygon'"),
        (["import", "--format=xml"], "--format"),
        (["export"], "nothing to export"),
    ],
)
def test_the_client_reports_bad_input_in_one_line_and_exit_code_2(
    arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert client(*arguments) == 2
    captured = capsys.readouterr()
    assert captured.err.startswith("kotoba: ")
    assert said in captured.err
    assert captured.err.count("\n") == 1


@pytest.mark.slow
def test_an_unreachable_url_is_one_line_and_exit_code_1(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, unused_tcp_port: int
) -> None:
    impatient = partial(AsyncClient, timeout_s=1)  # kotoba events reconnects for half a minute
    monkeypatch.setattr("kotoba_server.cli.commands.client.AsyncClient", impatient)
    url = f"http://127.0.0.1:{unused_tcp_port}"
    assert client(f"--url={url}", "status") == 1
    assert client(f"--url={url}", "events") == 1
    lines = capsys.readouterr().err.splitlines()
    assert len(lines) == 2
    assert all(line.startswith(f"kotoba: cannot reach {url}: ") for line in lines)


def test_both_commands_print_their_version(capsys: pytest.CaptureFixture[str]) -> None:
    assert client("--version") == server("--version") == 0
    assert capsys.readouterr().out == f"{VERSION}\n" * 2


def test_client_options_are_accepted_anywhere_before_a_double_dash() -> None:
    given = ["op", "--url", "a", "x", "--key-file=b", "--json", "--", "--url", "c"]
    expected = ["--url", "a", "--key-file=b", "op", "x", "--json", "--", "--url", "c"]
    assert hoisted(given, {"--url", "--key-file"}) == expected


def test_an_argument_can_be_read_from_a_file(tmp_path: Path) -> None:
    from kotoba_server.cli.commands.client import read_argument

    path = tmp_path / "query.json"
    path.write_text('{"kind": "count"}')
    assert read_argument(f"@{path}") == '{"kind": "count"}'
    assert read_argument("{}") == "{}"


@pytest.mark.slow
def test_h_prints_the_help_of_every_command(capsys: pytest.CaptureFixture[str]) -> None:
    for app, program in ((client_app, "kotoba"), (server_app, "kotoba-cluster")):
        for name in (program, *dict(_commands(typer.main.get_command(app), program))):
            assert run(app, program, [*name.split()[1:], "-h"]) == 0
            assert capsys.readouterr().out.startswith(f"Usage: {name} ")


def test_the_help_lists_each_command_once_under_its_subject(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert client("-h") == 0
    sections = capsys.readouterr().out.partition("Data commands:")[2]
    listed = re.findall(r"^  (\w+)", sections, re.MULTILINE)
    assert sorted(listed) == sorted(typer.main.get_command(client_app).commands)
    assert re.search(r"recovery commands:\n  backup +Back up.*\n  backups +List", sections)


@pytest.mark.parametrize(
    ("given", "urls"),
    [
        ({"url": "127.0.0.1:8080"}, ["http://127.0.0.1:8080"]),
        ({"url": "db:1/, [::1]:2,https://db"}, ["http://db:1", "http://[::1]:2", "https://db"]),
        ({"url": "db:1,http://db:2", "tls_ca": "ca.pem"}, ["https://db:1", "http://db:2"]),
    ],
)
def test_a_url_needs_no_scheme(given: dict[str, str], urls: list[str]) -> None:
    assert ClientSettings.load(given).urls == urls


@pytest.mark.parametrize("command", ["query", "op"])
@pytest.mark.parametrize("statement", ["MATCH (n) RETURN n", "create (:A)", "EXPLAIN RETURN 1"])
def test_cypher_in_place_of_json_points_to_kotoba_cypher(
    command: str, statement: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert client(command, statement) == 2
    assert capsys.readouterr().err.endswith(f"run: kotoba cypher '{statement}'\n")


def test_only_standard_input_keeps_its_line_ends(monkeypatch, tmp_path) -> None:
    from kotoba_server.cli.commands.client import read_argument

    script = 'RETURN "a\r\nb", "a\rb"'
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(script.encode()), "utf-8"))
    assert read_argument("-") == script
    (tmp_path / "a.cypher").write_bytes(script.encode())
    assert read_argument(f"@{tmp_path}/a.cypher") == 'RETURN "a\nb", "a\nb"'
