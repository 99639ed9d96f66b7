"""Tests of startup, failure and shutdown of the commands as real processes."""

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports

pytestmark = [pytest.mark.process, pytest.mark.slow]

SERVER = [sys.executable, "-m", "kotoba_server"]
CLIENT = [sys.executable, "-c", "from kotoba_server.cli import client; client()"]
START_S = 60.0


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(1, folder=tmp_path, options={"partition_count": 4}) as one:
        one.wait_settled(START_S)
        yield one


def test_a_server_prints_its_address_and_exits_with_0_on_sigterm(cluster: LocalCluster) -> None:
    node = cluster.nodes["node1"]
    assert node.process is not None
    assert httpx.get(f"{node.url}/v1/health").json()["is_healthy"]
    until = time.monotonic() + START_S
    while "ready in" not in node.log.read_text():  # it says so when it has asked itself
        assert time.monotonic() < until
        time.sleep(0.05)
    node.process.send_signal(signal.SIGTERM)
    assert node.process.wait(START_S) == 0
    text = node.log.read_text()
    assert f"listening on  {node.url}" in text
    assert "Bolt is off; --bolt turns it on" in text
    assert text.rstrip().endswith("stopped")


def test_a_server_exits_when_its_stdin_closes(cluster: LocalCluster) -> None:
    process = cluster.nodes["node1"].process
    assert process is not None
    assert process.stdin is not None
    process.stdin.close()
    assert process.wait(START_S) == 0


def test_a_port_or_folder_in_use_is_a_one_line_error(cluster: LocalCluster, tmp_path: Path) -> None:
    node = cluster.nodes["node1"]
    other = f"127.0.0.1:{free_ports(1)[0]}"
    for address, folder, code, said in (
        (node.address, tmp_path / "other", 2, f"--address: address {node.address} is in use"),
        (other, node.data_dir, 1, f"another process uses the data folder ({node.data_dir})"),
    ):
        ended = subprocess.run(
            [*SERVER, "--node-id=node1", f"--address={address}", f"--data-dir={folder}"],
            capture_output=True,
            text=True,
            timeout=START_S,
            check=False,
        )
        assert ended.returncode == code
        assert said in ended.stderr
        assert ended.stderr.count("\n") == 1


@pytest.mark.usefixtures("interruptible")
def test_dev_ends_with_0_on_ctrl_c_and_leaves_nothing_running(tmp_path: Path) -> None:
    port = free_ports(1)[0]
    command = [*SERVER, "dev", "--nodes=1", f"--port={port}", f"--data-dir={tmp_path}"]
    command += ["--export-dir=import", f"--backup-targets={tmp_path}/backups"]
    (tmp_path / "backups").mkdir()
    (tmp_path / "import").mkdir()
    (tmp_path / "import" / "a.csv").write_text("a,b\n")
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=tmp_path
    ) as process:
        assert process.stdout is not None
        seen = _read_until(process.stdout, "Ctrl-C stops the cluster")
        load = {"statement": "LOAD CSV FROM 'file:///a.csv' AS row RETURN row"}
        loaded = httpx.post(f"http://127.0.0.1:{port}/v1/cypher", json=load, timeout=START_S)
        create, match = (line for line in seen.splitlines() if " cypher " in line)
        for suggestion in (create, match):
            arguments = shlex.split(suggestion)[1:]
            shown = subprocess.check_output([*CLIENT, *arguments], text=True, timeout=START_S)
        assert "Alice" in shown
        for arguments in (
            ["cypher", "CALL apoc.export.json.all('all.json', {})"],
            ["backup", f"{tmp_path}/backups"],
        ):
            url = f"--url=http://127.0.0.1:{port}"
            subprocess.check_call([*CLIENT, url, *arguments], timeout=START_S)
        assert "Alice" in (tmp_path / "import/all.json").read_text()
        assert f"--cluster-secret-file={tmp_path / 'cluster-secret'}" in seen
        assert "--bolt-address=127.0.0.1:" in seen
        process.send_signal(signal.SIGINT)
        try:
            assert process.wait(START_S) == 0
        finally:
            process.kill()
    with contextlib.closing(httpx.Client()) as http, pytest.raises(httpx.ConnectError):
        http.get(f"http://127.0.0.1:{port}/livez")
    assert (tmp_path / "node1").exists()
    assert loaded.json()["rows"] == [[["a", "b"]]]


def test_dev_keeps_its_data_unless_it_is_temporary(tmp_path: Path) -> None:
    def start(*options: str, **variables: str) -> subprocess.Popen[str]:
        command = [*SERVER, "dev", "--nodes=1", f"--bolt-port={free_ports(1)[0]}", *options]
        return subprocess.Popen(
            command,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            cwd=tmp_path,
            env=os.environ | variables,
        )

    def add_node(*options: str, auth: tuple[str, str] | None = None) -> tuple[Path, int]:
        """Return the folder that the first line names, and the number of nodes."""
        port = free_ports(1)[0]
        variables = {"KOTOBA_AUTH": "/".join(auth)} if auth else {}
        with start(f"--port={port}", *options, **variables) as process:
            try:
                assert process.stdout is not None
                first, *_ = _read_until(process.stdout, "Ctrl-C stops").splitlines()
                add = {"statement": "CREATE () WITH 1 AS one MATCH (n) RETURN count(n)"}
                url = f"http://127.0.0.1:{port}/v1/cypher"
                assert not auth or httpx.post(url, json=add, timeout=START_S).status_code == 401
                reply = httpx.post(url, json=add, auth=auth, timeout=START_S)
            finally:
                process.terminate()
            assert process.wait(START_S) == 0
        return Path(first.partition("data in ")[2].removesuffix(" …")), reply.json()["rows"][0][0]

    assert add_node() == (tmp_path / "dev-data", 1)
    temporary, count = add_node("--temporary")
    assert (temporary.exists(), count) == (False, 1)
    assert add_node() == (tmp_path / "dev-data", 2)
    assert add_node(auth=("ada", "a long password")) == (tmp_path / "dev-data", 3)


def test_output_that_an_ascii_locale_lacks_is_escaped(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    locale = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0", "PYTHONIOENCODING": ""}

    def output(*arguments: str) -> str:
        command = [*CLIENT, "--url", cluster.urls[0], *arguments]
        return subprocess.check_output(
            command, env=os.environ | locale, encoding="ascii", timeout=START_S
        )

    script = tmp_path / "script.cypher"
    script.write_text("CREATE (n:Café {name: 'Zoë 🌊'}) RETURN n.name AS name", encoding="utf-8")
    assert r"Zo\u00eb" in output("cypher", f"@{script}")
    assert json.loads(output("cypher", "--json", f"@{script}"))["rows"] == [["Zoë 🌊"]]


def _read_until(stream: Iterator[str], text: str) -> str:
    seen = ""
    deadline = time.monotonic() + START_S
    for line in stream:
        seen += line
        if text in seen:
            return seen
        assert time.monotonic() < deadline, seen
    pytest.fail(f"never said {text!r}: {seen}")
