"""Tests the commands in docs/disaster.md."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports
from tests.documents import COMMAND_S, ROOT, Shell, blocks_of, commands_of, comparable, typed_in
from tests.test_operations import port_of
from tests.test_readme import NODE, wait_until_ready

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(600)]

SHOWN_PORTS: Final = range(8080, 8086)


def test_every_command_does_what_is_shown(tmp_path: Path) -> None:
    ports = dict(zip(SHOWN_PORTS, free_ports(len(SHOWN_PORTS)), strict=True))
    begun: list[int] = []
    with Shell(tmp_path, ports, partition_count=4) as shell:
        for block in blocks_of(ROOT / "docs/disaster.md", "console"):
            for command in commands_of(block):
                if command.text.startswith(NODE):
                    begun.append(ports[port_of(command)])
                else:
                    wait_until_ready(begun)
                    begun.clear()
                output = shell.run(command.text)
                assert comparable(output) == comparable(command.shown), f"{command.text}\n{output}"


def test_a_restore_that_does_not_end_is_insisted_on_and_given_up(tmp_path: Path) -> None:
    look, insist, give_up = typed_in(ROOT / "docs/disaster.md")[-3:]
    options = {"partition_count": 4, "backup_targets": tmp_path / "backups"}
    (tmp_path / "backups").mkdir()
    with (
        LocalCluster(1, options=options) as old,
        LocalCluster(1, options=options) as new,
        Shell(tmp_path, {}) as shell,
    ):
        old.wait_ready(COMMAND_S)
        shell.do(f"export KOTOBA_URL={old.urls[0]}")
        shell.do("kotoba cypher 'CREATE (:Person)' && kotoba backup $PWD/backups")
        for page in tmp_path.glob("backups/*/*/*.car.zst"):
            page.write_bytes(b"rust")
        new.wait_ready(COMMAND_S)
        shell.do(f"export KOTOBA_URL={new.urls[0]}")
        assert "damaged" in shell.run("kotoba restore backups")
        assert "damaged" in shell.do(look)
        assert "stays closed" in shell.run(insist)
        assert "differs" in shell.do(look)
        shell.do(give_up)
        shell.do_until("kotoba cypher 'CREATE (:Person)'")
