"""Tests the commands in docs/operate/standby.md, and a standby with TLS and keys."""

import re
import secrets
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from tests.documents import ROOT, Shell, typed_in
from tests.sessions import connect_driver, play, ports_for, session_of

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT: Final = ROOT / "docs/operate/standby.md"


def test_every_command_gives_the_documented_output(tmp_path: Path) -> None:
    with Shell(
        tmp_path, ports_for(8080, 8081), partition_count=4, backup_targets=tmp_path
    ) as shell:
        play(session_of(DOCUMENT), shell)
        cities = shell.run("east cypher 'MATCH (c:City) RETURN c.name'")
        assert "Kyoto" in cities
        assert "Osaka" in cities
        for port in (7687, 7688):
            connect_driver(shell, port)
        lose_a_data_centre(shell)


def lose_a_data_centre(shell: Shell) -> None:
    """Cut off the primary, and save its unreplicated writes once it is back."""
    (save,) = typed_in(DOCUMENT)
    shell.do("OLD=http://127.0.0.1:8080; mkdir lost")
    shell.do("kill -STOP %2")
    shell.do("""east cypher 'CREATE (:City {name: "Nara"})'""")
    shell.do("kill -STOP %1; kill -CONT %2")
    shell.do_until("west standby status", "following")
    (applied,) = re.findall(r"up to\s+([0-9.]+)", shell.do("west standby promote"))
    shell.do("kill -CONT %1")
    shell.do_until("east standby status", "fenced")
    shell.do(f"APPLIED={applied}; {save.replace('s3://backups', '$PWD')}")
    kept = shell.do("west cypher 'MATCH (c:City) RETURN c.name'; kotoba backups lost --rows last")
    assert "Nara" in kept


def _until(is_so: Callable[[], Any]) -> None:
    """Poll without a deadline; the test's timeout bounds the wait."""
    while not is_so():
        time.sleep(0.1)


def test_a_standby_follows_a_secure_source_through_a_kill_and_replaces_it(tmp_path: Path) -> None:
    key, key_file, certs = secrets.token_hex(32), tmp_path / "key", tmp_path / "certs"
    key_file.touch(0o600)
    key_file.write_text(key)
    program = (sys.executable, "-m", "kotoba_server", "certs")
    subprocess.run(
        [*program, f"--out={certs}", f"--node=node1={HOST}"], check=True, capture_output=True
    )
    port = free_run(1)
    url = f"https://{HOST}:{port}"
    own = {"partition_count": 4, "admin_key_file": key_file}
    way = {"primary_addresses": url, "primary_key_file": key_file, "primary_ca": certs / "ca.crt"}
    with (
        LocalCluster(1, port=port, certs=certs, options=own) as first,
        LocalCluster(1, options={"partition_count": 4, **way}) as second,
        httpx.Client(
            verify=first.tls, headers={"authorization": f"Bearer {key}"}, timeout=30
        ) as http,
    ):
        first.wait_ready(120)
        second.wait_ready(120)
        there = second.urls[0]

        def create(at: str, number: int) -> httpx.Response:
            body = {"op": "create_node", "labels": ["City"], "properties": {"n": number}}
            return http.post(
                f"{at}/v1/operations", json=body, headers={"idempotency-key": f"k{number}"}
            )

        made = [create(url, 0)]
        assert httpx.post(f"{there}/v1/follow", json={"source": url}).status_code == 202
        _until(lambda: httpx.get(f"{there}/v1/follow").status_code == 401)
        _until(lambda: http.get(f"{there}/v1/follow").json()["state"] == "following")
        second.kill("node1")
        made.append(create(url, 1))
        second.start("node1")
        second.wait_ready(120)
        node = f"{there}/v1/nodes/{made[1].json()['cid']}"
        _until(lambda: http.get(node).status_code == 200)
        assert http.get(node, params={"consistency": "strong"}).json()["code"] == "read_only"
        assert create(there, 2).json()["source"] == url
        first.kill("node1")
        assert http.post(f"{there}/v1/follow/promote").json()["unplanned"]
        _until(lambda: create(there, 2).status_code == 201)
        assert [create(there, number).json() for number in (0, 1)] == [one.json() for one in made]
        first.start("node1")
        _until(lambda: http.get(f"{there}/v1/follow").json()["fenced_at"])
        assert create(url, 3).json()["code"] == "read_only"
