"""Follows the tutorial and the production checklist from start to end."""

import shutil
from pathlib import Path
from typing import Final

import pytest

from tests.documentation.test_tls_document import PRINTED_COMMAND
from tests.documents import ROOT, Shell, blocks_of, typed_in
from tests.machine import HOSTS, machine, wait_until_ready
from tests.sessions import play, ports_for, session_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]

TUTORIAL: Final = ROOT / "docs/start/tutorial.md"
CHECKLIST: Final = ROOT / "docs/operate/checklist.md"


def test_the_tutorial_prints_the_documented_output(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "examples", tmp_path / "examples")
    starts = session_of(TUTORIAL, under="Start three servers")
    (load,), (program,) = typed_in(TUTORIAL), blocks_of(TUTORIAL, "py")
    with Shell(tmp_path, ports_for(8080, 8081, 8082), partition_count=4) as shell:
        play(starts, shell)
        shell.do(load)
        (tmp_path / "data/add_port.py").write_text(program.replace("7687", str(shell.ports[7687])))
        play(session_of(TUTORIAL)[len(starts) :], shell)


def test_the_checklist_ends_with_a_backup_of_a_write_over_tls(tmp_path: Path) -> None:
    """The servers start by hand here; ``installed/test_systemd.py`` covers the service."""
    make_key, certs, *_ = typed_in(ROOT / "docs/operate/tls.md")
    target = tmp_path / "backups"
    target.mkdir()
    commands = [text.replace("/var/backups", str(target)) for text in typed_in(CHECKLIST)]
    *set_up, backup, verify, issues = commands
    (program,) = blocks_of(CHECKLIST, "py")
    (tmp_path / "program.py").write_text(program)
    advised = (ROOT / "systemd/production.env").read_text()
    (tmp_path / "production.env").write_text(advised.replace("/var/backups", str(target)))
    with machine(tmp_path) as shell:
        shell.do("set -a; . ./production.env; set +a")
        shell.do(make_key)
        for start in PRINTED_COMMAND.findall(shell.do(certs))[:-1]:
            shell.run(f"{start} &")
        wait_until_ready(shell, *(f"{host}:8080" for host in HOSTS))
        for command in (*set_up, "python program.py", backup):
            shell.do(command)
        assert "1 node and 0 edges" in shell.do(verify)
        assert "critical" not in shell.do(issues)
