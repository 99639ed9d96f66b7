"""Tests the sessions and programs in the README."""

from __future__ import annotations

import time
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_ports
from tests.documents import (
    COMMAND_S,
    ROOT,
    Command,
    Shell,
    blocks_of,
    commands_of,
    comparable,
    programs_of,
    run_program,
    typed_in,
)

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

README: Final = ROOT / "README.md"
SHOWN_PORTS: Final = (8080, 8081, 8082)
NODE: Final = "kotoba-cluster --node-id"
NOT_TYPED: Final = ("make ", ". .venv", ".venv/", "kotoba-cluster dev", "docker ")
"""Commands that install, take minutes, or run until Ctrl-C. They have their own tests, mostly in
``tests/installed``.
"""
READY_S: Final = COMMAND_S


@pytest.fixture
def ports() -> dict[int, int]:
    """A free port for each of those that the README names."""
    return dict(zip(SHOWN_PORTS, free_ports(len(SHOWN_PORTS)), strict=True))


@pytest.mark.slow
def test_the_session_gives_what_is_shown(tmp_path: Path, ports: dict[int, int]) -> None:
    started: set[int] = set()
    with Shell(tmp_path, ports) as shell:
        for command in session():
            if command.text.startswith(NODE):
                started.add(ports[port_of(command)])
                shell.run(command.text)
                continue
            wait_until_ready(started)
            check(command, shell)
            if command.text == "kill -9 %1":
                started.remove(ports[SHOWN_PORTS[0]])
        log = (tmp_path / "background.log").read_text()
    assert log.count("ready in ") == 4, log


@pytest.mark.slow
@pytest.mark.parametrize(("program", "printed"), programs_of(README))
def test_a_program_prints_what_is_shown(
    program: str, printed: str, tmp_path: Path, ports: dict[int, int]
) -> None:
    assert run_program(program, tmp_path, ports) == printed


@pytest.mark.slow
def test_own_data_are_loaded_by_one_command_and_asked_in_cypher(
    tmp_path: Path, ports: dict[int, int]
) -> None:
    for name, rows in zip(("people.csv", "knows.csv"), blocks_of(README, "csv"), strict=True):
        (tmp_path / name).write_text(rows)
    load, _ = typed_in(README, under="Your own data", language="bash")
    (state,) = (block for block in blocks_of(README, "bash") if "kotoba cypher" in block)
    ask = """kotoba query '{"kind": "count", "of": "edges"}'"""
    with LocalCluster(1, port=ports[SHOWN_PORTS[0]]) as cluster, Shell(tmp_path, ports) as shell:
        cluster.wait_ready(READY_S)
        shell.run(load)
        assert shell.run(ask).split()[:2] == ["count", "3"]
        assert 'Mary ["Charles"]' in comparable(shell.run(state.strip()))


@pytest.mark.slow
def test_files_with_their_own_headers_are_refused_whole_until_they_are_mapped(
    tmp_path: Path, ports: dict[int, int]
) -> None:
    (tmp_path / "people.csv").write_text("name,born\nAda,1815\nMary,1780\n")
    (tmp_path / "knows.csv").write_text("from,to,since\nAda,Mary,1834\n")
    plain, mapped = typed_in(README, under="Your own data", language="bash")
    ask = "kotoba cypher 'MATCH (p) OPTIONAL MATCH (p)-->(q) RETURN count(p), sum(q.born)'"
    with LocalCluster(1, port=ports[SHOWN_PORTS[0]]) as cluster, Shell(tmp_path, ports) as shell:
        cluster.wait_ready(READY_S)
        assert "--map" in shell.run(plain)
        shell.do(mapped)
        assert "2 1780" in " ".join(shell.do(ask).split())


def session() -> list[Command]:
    commands = [command for block in blocks_of(README, "console") for command in commands_of(block)]
    typed = [command for command in commands if not command.text.startswith(NOT_TYPED)]
    assert sum(command.text.startswith(NODE) for command in typed) == 4
    assert sum("curl" in command.text for command in typed) >= 5
    return typed


def port_of(command: Command) -> int:
    return next(port for port in SHOWN_PORTS if f"--address={HOST}:{port}" in command.text)


def check(command: Command, shell: Shell) -> None:
    """Compare a command's output with the README. The status is polled until it matches."""
    if command.text.endswith(" status"):
        output = shell.run_until(command.text, command.shown)
    else:
        output = shell.run(command.text)
    assert comparable(output) == comparable(command.shown), f"{command.text}\n{output}"


def wait_until_ready(ports: Iterable[int]) -> None:
    deadline = time.monotonic() + READY_S
    with httpx.Client(trust_env=False) as http:
        for port in ports:
            while not is_ready(http, port):
                assert time.monotonic() < deadline, f"the node at port {port} is not ready"
                time.sleep(0.05)


def is_ready(http: httpx.Client, port: int) -> bool:
    try:
        return http.get(f"http://{HOST}:{port}/readyz").is_success
    except httpx.TransportError:
        return False
