"""What the README and docs/production.md say to install works: with the Python of the system, and
all libraries from their registry. ``make test-install``; ``COMPILED=1`` adds the compiled build.

systemd answers only where it runs the machine. So it enables the unit and looks at it, and the test
starts and stops what the unit names, as its user and with its settings.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from app.version import build_kind
from tests.documents import ROOT, Shell, copy_of_the_project, typed_in
from tests.machine import HOSTS, machine, online, wait_until_ready
from tests.test_readme import README

INSTALL_S: Final = 1800.0
pytestmark = [pytest.mark.process, pytest.mark.timeout(3 * INSTALL_S)]

DOCUMENT: Final = ROOT / "docs/production.md"
SYSTEM_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
UNIT: Final = dict(
    re.findall(r"^(\w+)=(.*)", (ROOT / "systemd/kotoba.service").read_text(), re.MULTILINE)
)


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    """In a copy of the repository, on a machine that has nothing of it."""
    python = ["env", f"PATH={SYSTEM_PATH}", "python3", "-c", "import ensurepip, tomllib"]
    if subprocess.run(python, capture_output=True, check=False).returncode != 0:
        pytest.skip("the system needs Python 3.11 or newer, with venv (Debian: python3-venv)")
    with machine(copy_of_the_project(tmp_path / "copy"), partition_count=4) as opened:
        opened.do(f"unset PYTHONPATH PYTHONSAFEPATH KOTOBA_URL; PATH={SYSTEM_PATH}")
        yield opened


def do(shell: Shell, command: str) -> str:
    return shell.do(online(command) if "pip install" in command else command, INSTALL_S)


def test_the_readme_installs_a_cluster_with_its_dashboard_and_clients(shell: Shell) -> None:
    *install, dev = typed_in(README, under="Install", language="bash")
    for command in install:
        do(shell, command)
    shell.run(f"{dev} &")
    shell.do_until("kotoba members", "3 nodes, all well")
    assert "<script" in shell.do("curl -sf -H 'Accept: text/html' http://127.0.0.1:8080/")
    assert "42" in shell.do("kotoba cypher 'RETURN 6 * 7'")
    shell.do("python -I -c 'import kotoba_client'")
    shell.do("kill %1 && wait %1")


def test_a_service_is_installed_asked_and_upgraded(shell: Shell) -> None:
    commands = typed_in(DOCUMENT, under="As a systemd service")
    enable = commands.index("systemctl enable --now kotoba")
    make_key, certs, *_ = typed_in(README, under="Secure in two minutes")
    *install, protect = commands[:enable]
    for command in (*install, make_key, f"/opt/kotoba/bin/{certs}", protect):
        do(shell, command)
    enable_the_unit(shell)
    start_the_others(shell)
    start_the_unit(shell)
    *exports, status = (one for one in commands[enable:] if "ctl " not in one)
    for command in exports:
        shell.do(command)
    assert shell.do_until(status).startswith("healthy")
    shell.do("kotoba cypher 'CREATE (:Stone {weight: 4711})'")

    issues, upgrade, restart, rebalance = typed_in(DOCUMENT, under="Upgrade")
    shell.do(issues)
    do(shell, upgrade)
    assert restart.startswith("systemctl restart kotoba")
    restart_the_unit(shell)
    shell.do_until(rebalance, "every replica is where it belongs")

    compile_, version, _ = typed_in(DOCUMENT, under="The compiled build")
    if build_kind() == "compiled":
        do(shell, compile_)
        restart_the_unit(shell)
    assert shell.do(version).endswith(f"({build_kind()})\n")
    assert "4711" in shell.do("kotoba cypher 'MATCH (s:Stone) RETURN s.weight'")


def enable_the_unit(shell: Shell) -> None:
    shell.do(
        "install -d -m {StateDirectoryMode} -o {User} /var/lib/{StateDirectory}".format(**UNIT)
    )
    if shell.run("command -v systemd-analyze"):
        assert shell.do("systemd-analyze verify --man=no kotoba.service") == ""
        shell.do("systemctl --root=/ enable kotoba")


def start_the_unit(shell: Shell) -> None:
    shell.run(
        "(set -a; . {EnvironmentFile}; {Environment}; umask {UMask}; cd /; exec setpriv "
        "--reuid={User} --regid={Group} --clear-groups --no-new-privs {ExecStart}) &".format(**UNIT)
    )
    wait_until_ready(shell, *(f"{host}:8080" for host in HOSTS))


def restart_the_unit(shell: Shell) -> None:
    shell.do("kill $! && wait $!")
    start_the_unit(shell)


def start_the_others(shell: Shell) -> None:
    """With the settings of the unit, in which name and addresses are changed."""
    for number, host in enumerate(HOSTS[1:], start=2):
        own = (
            f"s/node1/node{number}/; /_ADDRESS/s/{HOSTS[0]}/{host}/; s,/etc/kotoba/node,certs/node,"
        )
        shell.run(
            "(set -a; . <(sed '{own}' {EnvironmentFile}); exec {ExecStart}) &".format(
                own=own, **UNIT
            )
        )
