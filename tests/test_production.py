"""Tests the unit in ``systemd/``, the version table, and docs/operate/deployment.md.

Of that page, only the multi-core commands run here. ``tests/installed`` covers the installation.
"""

import re
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from cluster_core.common.release import VERSION
from cluster_core.common.versioning.data_format import FORMAT_VERSION, OLDEST_READ
from cluster_core.topology.membership.handshake import SPOKEN
from kotoba_server.daemon.dev_cluster import free_ports
from kotoba_server.daemon.drain import STOP_S_MAX
from kotoba_server.settings import NodeSettings, child_environment
from tests.documents import ROOT, typed_in
from tests.machine import HOSTS, connect_driver, machine, wait_until_ready
from tests.prerequisites import require

UNIT: Final = ROOT / "systemd/kotoba.service"
SETTINGS: Final = dict(
    line.split("=", 1)
    for line in (ROOT / "systemd/node.env").read_text().splitlines()
    if not line.startswith("#")
)


def test_the_document_has_the_format_and_the_protocol_of_this_version() -> None:
    text = (ROOT / "docs/operate/upgrades.md").read_text()
    assert (
        f"| {VERSION} | {SPOKEN.newest} | {FORMAT_VERSION}; reads {OLDEST_READ} and later" in text
    )


def test_the_systemd_unit_uses_only_valid_settings() -> None:
    in_unit = re.findall(r"^Environment=(\w+)=", UNIT.read_text(), re.MULTILINE)
    known = {f"KOTOBA_{name.upper()}" for name in NodeSettings.model_fields}
    assert {*SETTINGS, *in_unit} <= known


def test_the_advised_settings_are_valid_and_the_same_for_systemd_and_the_chart() -> None:
    """Those that are commented out count too."""
    systemd = (ROOT / "systemd/production.env").read_text()
    advised = dict(re.findall(r"(?m)^#?KOTOBA_(\w+)=(.*)", systemd))
    NodeSettings(**{name.lower(): value for name, value in advised.items()})
    chart = (ROOT / "helm/production.yaml").read_text()
    of_chart = dict(re.findall(r"KOTOBA_(\w+): (.*)", chart))
    of_chart["PARTITION_COUNT"] = re.search(r"partitionCount: (.*)", chart)[1]
    assert advised == of_chart | {"BACKUP_TARGETS": "/var/backups"}


@pytest.mark.parametrize(
    ("file", "setting", "pre_stop_s"),
    [
        ("systemd/kotoba.service", "TimeoutStopSec=", 0),
        ("compose.yaml", "stop_grace_period: ", 0),
        ("docs/operate/docker.md", "--stop-timeout ", 0),
        ("helm/templates/statefulset.yaml", "terminationGracePeriodSeconds: {{ add ", 5),
    ],
)
def test_no_recipe_kills_a_draining_server(file: str, setting: str, pre_stop_s: int) -> None:
    (seconds,) = re.findall(rf"{setting}(\d+)", (ROOT / file).read_text())
    assert int(seconds) > pre_stop_s + STOP_S_MAX


@pytest.mark.slow
def test_systemd_understands_the_unit(tmp_path: Path) -> None:
    require("systemd", "systemd-analyze")
    here = UNIT.read_text().replace("/opt/kotoba/bin/kotoba-cluster", sys.executable)
    (tmp_path / UNIT.name).write_text(here)
    done = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", tmp_path / UNIT.name],
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("status", ["cluster of node1", "waiting for a cluster"])
def test_a_server_notifies_systemd_when_it_is_ready_and_when_it_stops(
    tmp_path: Path, status: str
) -> None:
    port, *absent = free_ports(3)
    own = {
        "NOTIFY_SOCKET": str(tmp_path / "notify"),
        "KOTOBA_ADDRESS": f"127.0.0.1:{port}",
        "KOTOBA_DATA_DIR": str(tmp_path / "data"),
        "KOTOBA_DISK_RESERVE_BYTES": "0",
    }
    if status == "waiting for a cluster":
        own["KOTOBA_PEERS"] = ",".join(f"127.0.0.1:{it}" for it in absent)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(own["NOTIFY_SOCKET"])
        manager.settimeout(60)
        command = [sys.executable, "-m", "kotoba_server"]
        with subprocess.Popen(command, env={**child_environment(), **own}, cwd=ROOT) as node:
            try:
                message = manager.recv(1_000).decode()
                assert message.startswith("READY=1\n")
                while message != f"READY=1\nSTATUS={status}":  # a slow start reports its progress
                    message = manager.recv(1_000).decode()
            finally:
                node.send_signal(signal.SIGTERM)
            assert manager.recv(1_000) == b"STOPPING=1"
            assert node.wait(60) == 0


@pytest.mark.process
@pytest.mark.slow
def test_three_machines_of_many_cores_are_one_cluster(tmp_path: Path) -> None:
    certs, start = typed_in(ROOT / "docs/operate/deployment.md", under="Use more cores")
    (tmp_path / "admin.key").write_text("0123456789abcdef" * 4)
    with machine(tmp_path, partition_count=4) as shell:
        shell.do(certs)
        shell.run(f"{start} &")
        for number, host in enumerate(HOSTS[1:], start=2):
            own = start.replace("db1", f"db{number}").replace("/kotoba ", f"/kotoba{number} ")
            shell.run(own.replace(f"address={HOSTS[0]}", f"address={host}") + " &")
        wait_until_ready(shell, *(f"{host}:{port}" for host in HOSTS for port in (8080, 8081)))
        client = "kotoba --url=https://10.0.0.3:8081 --tls-ca=certs/ca.crt --key-file=admin.key"
        shell.do_until(f"{client} members", "6 servers, all well")
        shell.do("test -d /var/lib/kotoba/db1-2")
        connect_driver(shell, "10.0.0.3:7688")
