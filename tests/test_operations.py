"""Tests the commands in docs/operations.md.

Its last section is tested in ``tests/process/test_recover.py``.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import pytest

from kotoba_server.daemon.dev_cluster import HOST, free_ports
from tests.documents import ROOT, Command, Shell, blocks_of, commands_of, comparable
from tests.test_readme import NODE, wait_until_ready

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(600)]

SHOWN_PORTS: Final = (8080, 8081, 8082, 8083)
LOOKS: Final = ("kotoba members", "kotoba rebalance", "kotoba issues")
"""Commands that are polled until the cluster reaches the documented state."""
PARTITIONS: Final = 16
"""Enough partitions to see them move."""


def test_every_command_does_what_is_shown(tmp_path: Path) -> None:
    ports = dict(zip(SHOWN_PORTS, free_ports(len(SHOWN_PORTS)), strict=True))
    begun: list[int] = []
    with Shell(tmp_path, ports, partition_count=PARTITIONS) as shell:
        for command in session(tmp_path):
            if command.text.startswith(NODE):
                begun.append(ports[port_of(command)])
            else:
                wait_until_ready(begun)
                begun.clear()
            if command.text in LOOKS:
                output = shell.run_until(command.text, command.shown)
            else:
                output = shell.run(command.text)
            assert comparable(output) == comparable(command.shown), f"{command.text}\n{output}"
        wait_until_ready(begun)


def session(folder: Path) -> list[Command]:
    until_then, _, _ = (ROOT / "docs/operations.md").read_text().partition("\n## Recover\n")
    document = folder / "operations.md"
    document.write_text(until_then)
    return [command for block in blocks_of(document, "console") for command in commands_of(block)]


def port_of(command: Command) -> int:
    (port,) = re.findall(rf"--address={HOST}:([0-9]+)", command.text)
    return int(port)
