"""Tests the installation commands in the READMEs and the quickstart: ``make test-install``.

They run with the system's Python and fetch all libraries from their registries, in the versions of
``constraints.txt``.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.documents import ROOT, Shell, blocks_of, commands_of, copy_of_the_project, typed_in
from tests.machine import machine, online
from tests.prerequisites import missing
from tests.sessions import session_of

README: Final = ROOT / "README.md"
QUICKSTART: Final = ROOT / "docs/start/quickstart.md"
INSTALL_S: Final = 1800.0
pytestmark = [pytest.mark.process, pytest.mark.timeout(3 * INSTALL_S)]

SYSTEM_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_FETCHES: Final = re.compile(r"pip install|^npm |^make ")


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    """A shell in a copy of the repository, in an environment where nothing of it is installed."""
    with machine(copy_of_the_project(tmp_path / "kotoba-db-cluster"), partition_count=4) as opened:
        use_the_python_of_the_system(opened)
        opened.do("export PIP_COMPILE=0")  # compiling unused modules is most of an installation
        yield opened


def use_the_python_of_the_system(shell: Shell) -> None:
    shell.do(f"unset PYTHONPATH PYTHONSAFEPATH KOTOBA_URL MAKEFLAGS; PATH={SYSTEM_PATH}")
    # Newer releases of pip apply only the second variable to build requirements.
    shell.do("export PIP_CONSTRAINT=$PWD/constraints.txt PIP_BUILD_CONSTRAINT=$PWD/constraints.txt")
    if shell.run("python3.14 -c 'import ensurepip'"):
        missing("system-python")


def do(shell: Shell, command: str) -> str:
    return shell.do(online(command) if _FETCHES.search(command) else command, INSTALL_S)


def first_commands(document: Path) -> list[str]:
    return [command.text for command in commands_of(blocks_of(document, "console")[0])]


def test_the_quickstart_installs_a_cluster_with_its_dashboard_and_clients(shell: Shell) -> None:
    *install, dev = typed_in(QUICKSTART, under="Install", language="bash")
    for command in install:
        do(shell, command)
    shell.run(f"{dev} &")
    shell.do_until("kotoba members", "3 servers, all well")
    assert "<script" in shell.do("curl -sf -H 'Accept: text/html' http://127.0.0.1:8080/")
    assert "42" in shell.do("kotoba cypher 'RETURN 6 * 7'")
    shell.do("python -I -c 'import kotoba_client, kotoba_plugin'")
    shell.do("kill %1 && wait %1")

    shell.do("mkdir ../elsewhere && cd ../elsewhere")
    shell.do("""python -c 'import kotobadb; kotobadb.open("graph").cypher("CREATE (:Kept)")'""")
    assert "Kept" in shell.do("kotoba cypher --folder graph 'MATCH (n) RETURN labels(n)'")


def test_make_runs_the_demo_and_a_cluster(shell: Shell) -> None:
    (demo,) = session_of(QUICKSTART, under="Run the demo")
    run, _test = first_commands(README)
    activate, *_ = session_of(README, under="Import and query")
    assert "nothing acknowledged is missing" in do(shell, demo.text)
    shell.run(f"{run.partition('#')[0]} &")
    shell.do(activate.text)
    shell.do_until("kotoba members", "3 servers, all well")
    assert "<script" in shell.do("curl -sf -H 'Accept: text/html' http://127.0.0.1:8080/")
    shell.run("kill %1; wait %1")
    shell.do_until("! curl -s http://127.0.0.1:8080/livez")


def test_the_client_for_python_and_the_generator_come_without_the_database(shell: Shell) -> None:
    (client,) = first_commands(ROOT / "clients/python/README.md")
    generator, *_ = first_commands(ROOT / "clients/other-languages.md")
    shell.do("python3.14 -m venv ../own && . ../own/bin/activate")
    do(shell, client)
    shell.do("python -I -c 'import kotoba_client' && ! command -v kotoba-cluster")
    do(shell, generator)
    shell.do("command -v openapi-generator-cli")


def test_the_client_for_typescript_is_packed_and_installed(shell: Shell) -> None:
    shell.do(f"PATH={ROOT}/.venv/clients/bin:$PATH")
    shell.do("cd .. && mkdir my-program && echo {} > my-program/package.json")
    for command in first_commands(ROOT / "clients/typescript/README.md"):
        do(shell, command)
    shell.do("""node --input-type=module --eval 'import { Client } from "kotoba-client"'""")
