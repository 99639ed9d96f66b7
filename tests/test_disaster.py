"""What docs/disaster.md has people type does what it says."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from app.dev_cluster import free_ports
from tests.documents import ROOT, Shell, blocks_of, commands_of, comparable
from tests.test_operations import port_of
from tests.test_readme import NODE, wait_until_ready

pytestmark = [pytest.mark.process, pytest.mark.operations, pytest.mark.timeout(600)]

SHOWN_PORTS: Final = range(8080, 8086)


def test_every_command_does_what_is_shown(tmp_path: Path) -> None:
    ports = dict(zip(SHOWN_PORTS, free_ports(len(SHOWN_PORTS)), strict=True))
    with Shell(tmp_path, ports, partition_count=4) as shell:
        for block in blocks_of(ROOT / "docs/disaster.md", "console"):
            for command in commands_of(block):
                output = shell.run(command.text)
                assert comparable(output) == comparable(command.shown), f"{command.text}\n{output}"
                if command.text.startswith(NODE):
                    wait_until_ready([ports[port_of(command)]])
