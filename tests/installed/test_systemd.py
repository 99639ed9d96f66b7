"""Tests the service of docs/operate/deployment.md in a booted container: ``make test-install``.

The other two servers are plain processes in that container. Each test starts with the service
running in a healthy cluster, and all but the last leave it that way.
"""

import shlex
from collections.abc import Iterator
from typing import Final

import pytest

from tests.documents import ROOT, Shell, copy_of_the_project, typed_in
from tests.installed.booted import booted
from tests.installed.test_pip import INSTALL_S, do, use_the_python_of_the_system
from tests.machine import HOSTS, connect_driver, wait_until_ready

pytestmark = [pytest.mark.process, pytest.mark.timeout(3 * INSTALL_S)]

DOCUMENT: Final = ROOT / "docs/operate/deployment.md"
SERVICE: Final = typed_in(DOCUMENT, under="Run under systemd")
SETTINGS: Final = "/etc/kotoba/node.env"
BACKUPS: Final = "/var/backups/graph"
ENABLE: Final = "systemctl enable --now kotoba"
RESTART: Final = "systemctl restart kotoba"
READY: Final = f"curl --silent --fail --cacert certs/ca.crt https://{HOSTS[0]}:8080/readyz"
WEIGHT: Final = """kotoba cypher 'MATCH (s:Stone) WHERE s.name =~ "gr.*" RETURN s.weight'"""
LONG_MATCH: Final = """kotoba cypher 'RETURN apoc.text.repeat("a", 5000) =~ "(?=a).*" AS found'"""
"""Only the worker process backtracks over so long a text."""
PLUGIN: Final = (
    "import mmap, os, kotoba_plugin",
    "code = mmap.mmap(-1, 4096, prot=mmap.PROT_WRITE | mmap.PROT_EXEC)",
    "@kotoba_plugin.function",
    "def pid() -> int: return os.getpid()",
)


@pytest.fixture(scope="module")
def shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    make_key, certs, *_ = typed_in(ROOT / "docs/operate/tls.md")
    *install, protect = SERVICE[: SERVICE.index(ENABLE)]
    enable, status, _, *exports, ask = SERVICE[SERVICE.index(ENABLE) :]
    with booted(copy_of_the_project(tmp_path_factory.mktemp("systemd") / "copy")) as opened:
        use_the_python_of_the_system(opened)
        for command in (*install, make_key, f"/opt/kotoba/bin/{certs}", protect, enable):
            do(opened, command)
        assert 'Status: "waiting' in opened.do(status)
        start_the_others(opened)
        opened.do_until(status, 'Status: "cluster of node1, node2, node3"')
        for command in exports:
            opened.do(command)
        opened.do_until(f"{ask} | grep ^healthy")
        opened.do("""kotoba cypher 'CREATE (:Stone {name: "granite", weight: 4711})'""")
        yield opened


def start_the_others(shell: Shell) -> None:
    """Start the other servers with the service's settings, changing the name and addresses."""
    for number, host in enumerate(HOSTS[1:], start=2):
        own = (
            f"s/node1/node{number}/; /_ADDRESS/s/{HOSTS[0]}/{host}/; s,/etc/kotoba/node,certs/node,"
        )
        shell.run(
            f"(set -a; . <(sed '{own}' {SETTINGS}); "
            "exec /opt/kotoba/bin/kotoba-cluster --disk-reserve-bytes=0) &"
        )
    wait_until_ready(shell, *(f"{host}:8080" for host in HOSTS))


def shown(shell: Shell, name: str) -> str:
    return shell.do(f"systemctl show kotoba --value --property={name}").strip()


def test_the_service_starts_at_boot_and_logs_to_the_journal(shell: Shell) -> None:
    assert "kotoba.service" in shell.do("systemctl list-dependencies multi-user.target")
    assert shell.do("systemd-analyze verify --man=no kotoba.service") == ""
    (follow,) = (command for command in SERVICE if command.startswith("journalctl"))
    shell.run(f"{follow} &")
    shell.do_until("cat background.log", "kotoba-cluster[")
    shell.do("kill $!")


def test_a_driver_connects(shell: Shell) -> None:
    do(shell, "/opt/kotoba/bin/pip install --constraint constraints.txt neo4j")
    connect_driver(shell, HOSTS[0], "/opt/kotoba/bin/python")


def test_the_service_is_unprivileged_and_writes_only_its_data(shell: Shell) -> None:
    node = shown(shell, "MainPID")
    assert shell.do(f"stat --format=%U /proc/{node}").strip() == "kotoba"
    status = " ".join(shell.do(f"cat /proc/{node}/status").split())
    for fact in ("CapBnd: 0000000000000000", "NoNewPrivs: 1", "Seccomp: 2"):
        assert fact in status
    for folder in ("/opt/kotoba", "/etc/kotoba", "/var/lib"):
        assert "Read-only" in shell.run(f"nsenter --target {node} --mount touch {folder}/mine")
    assert shell.do("find /var/lib/kotoba -perm /077 -o ! -user kotoba") == ""
    assert "true" in shell.do(LONG_MATCH).lower()


def test_a_plugin_may_generate_code_and_its_worker_may_be_killed(shell: Shell) -> None:
    folder, call = "/opt/kotoba/plugins", "kotoba cypher 'RETURN jit.pid()'"
    shell.do(f"mkdir {folder} && printf '%s\\n' {shlex.join(PLUGIN)} >{folder}/jit.py")
    shell.do(f"echo KOTOBA_PLUGINS_DIR={folder} >>{SETTINGS} && {RESTART}")
    server = shown(shell, "MainPID")
    shell.do(f"kill -9 $({call} --format csv 2>/dev/null | tr -cd 0-9)")
    shell.do_until(call)
    assert (shown(shell, "MainPID"), shown(shell, "OOMPolicy")) == (server, "continue")
    shell.do(f"sed -i /PLUGINS_DIR/d {SETTINGS} && {RESTART}")


def test_a_restart_is_graceful_and_returns_when_the_server_is_ready(shell: Shell) -> None:
    before = shown(shell, "InvocationID")
    shell.do(f"{RESTART} && {READY}")
    assert "4711" in shell.do(WEIGHT)
    last_words = f"journalctl --output=cat _SYSTEMD_INVOCATION_ID={before}"
    assert "stopping: handing over" in shell.do_until(last_words, "stopped")
    shell.do("systemctl stop kotoba")
    assert (shown(shell, "Result"), shown(shell, "ExecMainStatus")) == ("success", "0")
    shell.do(RESTART)


def test_a_killed_server_is_restarted(shell: Shell) -> None:
    shell.do(f"kill -9 {shown(shell, 'MainPID')}")
    shell.do_until("journalctl --unit kotoba", "Scheduled restart")
    shell.do_until(WEIGHT, "4711")


def test_a_server_that_cannot_start_says_why_and_starts_once_it_can(shell: Shell) -> None:
    shell.do(f"systemctl stop kotoba && ip address delete {HOSTS[0]}/32 dev lo")
    shell.do("! systemctl start kotoba")
    shell.do_until("journalctl --unit kotoba", "is not an address of this machine")
    shell.do(f"ip address add {HOSTS[0]} dev lo")
    shell.do_until(WEIGHT, "4711")


def test_the_clock_check_from_the_alert_works(shell: Shell) -> None:
    _, clock = typed_in(ROOT / "docs/operate/monitoring.md", under="Alerts")
    assert "System clock synchronized:" in shell.do(clock)


def test_the_service_is_upgraded(shell: Shell) -> None:
    issues, *commands, probe = typed_in(ROOT / "docs/operate/upgrades.md")
    shell.do_until(issues)
    for command in commands:
        if "pip install" in command:
            assert shown(shell, "ActiveState") == "inactive"
        do(shell, command)
    assert '"is_ready":true' in shell.do(probe)
    shell.do_until("kotoba status", "0 under-replicated, 0 moving")
    assert "4711" in shell.do(WEIGHT)


def test_root_recovers_the_last_server_and_takes_a_backup(shell: Shell) -> None:
    shell.do("kill -9 %1 %2; wait %1 %2; systemctl stop kotoba")
    shell.do("kotoba-cluster recover --data-dir=/var/lib/kotoba --yes")
    shell.do(f"install -d -o kotoba {BACKUPS} && echo KOTOBA_BACKUP_TARGETS={BACKUPS} >>{SETTINGS}")
    shell.do(RESTART)
    assert "4711" in shell.do(WEIGHT)
    assert "1 node" in shell.do(f"kotoba backup {BACKUPS} >/dev/null && kotoba verify {BACKUPS}")
