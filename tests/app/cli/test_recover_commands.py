"""Tests of ``kotoba-cluster recover`` on stopped servers."""

import asyncio
import json
import socket
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

from cluster_core.common.hlc import first_of_ms, rfc3339
from cluster_core.jobs.disaster_recovery import FORMAT, inspect
from kotoba_server.cli import run
from kotoba_server.cli.server import server_app
from tests.cluster_core.jobs.disaster_recovery.stores import Store, found

NAMES = ("node1", "node2", "node3", "node4", "node5")
WRITTEN_AT = first_of_ms(1795506704872)


def recover(*arguments: str | Path) -> int:
    return run(server_app, "kotoba-cluster", ["recover", *map(str, arguments)])


@pytest.fixture
def nodes(tmp_path: Path) -> list[Store]:
    """Five founders whose first partition has been written to."""
    stores = asyncio.run(found(*NAMES, folder=tmp_path))
    for store in stores[:2]:
        store.write(1, 1, at=WRITTEN_AT)
    return stores


def cluster_of(store: Store) -> str:
    async def look() -> str:
        engine = store.open()
        try:
            return (await inspect(engine, 0)).initial_cluster.cluster_id
        finally:
            engine.close()

    return asyncio.run(look())


@pytest.mark.slow
def test_a_single_survivor_recovers_with_one_command(
    nodes: list[Store], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    before = cluster_of(nodes[0])
    folder = f"--data-dir={tmp_path / 'node1'}"
    assert recover(folder) == 1
    shown = capsys.readouterr()
    assert "node1 will be a new cluster" in shown.out
    assert "node5  node5:1" in shown.out
    lines = [" ".join(line.split()) for line in shown.out.splitlines()]
    assert f"neo4j 0 node1 what was written after {rfc3339(WRITTEN_AT)}" in lines
    assert "neo4j 1-2 node1 everything: nothing is left, and they begin empty" in lines
    assert "API keys that were revoked" in shown.out
    assert "nothing was changed, because stdin is not a terminal" in shown.err
    assert recover(folder, "--json") == 0
    assert cluster_of(nodes[0]) == before
    shown = capsys.readouterr()
    assert json.loads(shown.out)["partitions"][0]["lost"] == "last writes"
    assert "A cluster without keys or users is open" in shown.err
    assert recover(folder, "--yes") == 0
    assert "start it as usual" in capsys.readouterr().out
    assert cluster_of(nodes[0]) != before
    assert recover(folder, "--yes") == 1
    assert "nothing is lost: node1 can go on" in capsys.readouterr().err


@pytest.mark.slow
def test_several_survivors_follow_one_plan(
    nodes: list[Store], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    files = []
    for name in ("node1", "node2"):
        assert recover("inspect", f"--data-dir={tmp_path / name}") == 0
        files.append(tmp_path / f"{name}.json")
        files[-1].write_text(capsys.readouterr().out)
    plan = tmp_path / "plan.json"
    assert recover("plan", *files, f"--out={plan}", "--yes") == 0
    assert "nothing has changed yet" in capsys.readouterr().out
    assert plan.stat().st_mode & 0o077 == 0, "it has the hashes of API keys"
    for _ in range(2):
        for name in ("node1", "node2"):
            assert recover("apply", plan, f"--data-dir={tmp_path / name}") == 0
    assert "this was done before" in capsys.readouterr().out
    assert cluster_of(nodes[0]) == cluster_of(nodes[1]) != cluster_of(nodes[2])
    assert recover("apply", plan, f"--data-dir={tmp_path / 'node3'}") == 1
    assert "this plan does not include this server" in capsys.readouterr().err


def test_recovery_does_not_touch_a_running_server(
    nodes: list[Store], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    engine = nodes[0].open()
    assert recover(f"--data-dir={tmp_path / 'node1'}", "--yes") == 1
    engine.close()
    assert "another process uses the data folder" in capsys.readouterr().err


@pytest.fixture
def living() -> Iterator[str]:
    """The address of a node that lives."""

    class Node(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'{"is_live":true}')

        def log_message(self, *_: Any) -> None:
            pass

    server = HTTPServer(("127.0.0.1", 0), Node)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    yield f"127.0.0.1:{server.server_port}"
    server.shutdown()
    server.server_close()
    thread.join()


def with_address(remains: str, name: str, address: str) -> str:
    """``remains``, where a member is somewhere else."""
    found = json.loads(remains)
    members = found["known"][0][1]
    for member in members:
        if member[0] == name:
            member[2][2] = address
    return json.dumps(found)


@pytest.mark.slow
def test_a_live_server_is_never_declared_lost(
    nodes: list[Store], tmp_path: Path, living: str, capsys: pytest.CaptureFixture[str]
) -> None:
    recover("inspect", f"--data-dir={tmp_path / 'node1'}")
    remains = capsys.readouterr().out
    file, plan = tmp_path / "node1.json", tmp_path / "plan.json"
    file.write_text(with_address(remains, "node4", living))
    assert recover("plan", file, f"--out={plan}", "--yes") == 1
    said = capsys.readouterr().err
    assert f"node4 is not lost, because a server responds at {living}" in said
    with socket.socket() as other:  # something else that listens there is no node
        other.bind(("127.0.0.1", 0))
        file.write_text(with_address(remains, "node4", f"127.0.0.1:{other.getsockname()[1]}"))
        assert recover("plan", file, f"--out={plan}", "--yes") == 0


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ((), "recover needs --data-dir"),
        (("--data-dir=nowhere", "--yes"), "there is no data of a server in nowhere"),
        (("--yes", "inspect", "--data-dir=nowhere"), "options of recover inspect come after"),
        (("plan", "missing.json", "--out=plan.json"), "cannot read missing.json"),
        (("plan", "other.json", "--out=plan.json"), "is not what recover inspect prints"),
        (("plan", "newer.json", "--out=plan.json"), "newer.json has format 99"),
        (("plan", "bd8746e.json", "--out=plan.json"), "use the same version for all steps"),
        (("apply", "other.json", "--data-dir=nowhere"), "is not what recover plan"),
    ],
)
def test_invalid_arguments_are_a_one_line_error(
    arguments: tuple[str, ...],
    said: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("other.json").write_text(json.dumps({"format": FORMAT}))
    Path("bd8746e.json").write_text('{"format": 1}')
    Path("newer.json").write_text('{"format": 99}')
    assert recover(*arguments) == 2
    error = capsys.readouterr().err
    assert said in error
    assert error.count("\n") == 1
