"""Tests the terminal and driver examples in docs/cypher.md."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports
from tests.documents import ROOT, Shell, blocks_of, commands_of, comparable, run_program

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT: Final = ROOT / "docs" / "cypher.md"


@pytest.fixture(scope="module")
def ports() -> Iterator[dict[int, int]]:
    """Start a server and map the documented ports to its real ones."""
    http, bolt = free_ports(2)
    with LocalCluster(1, port=http, bolt_port=bolt) as cluster:
        cluster.wait_ready(60)
        yield {8080: http, 7687: bolt}


@pytest.mark.parametrize("section", ["In a terminal", "Writing"])
def test_the_terminal_shows_what_the_document_does(
    tmp_path: Path, ports: dict[int, int], section: str
) -> None:
    (block,) = blocks_of(DOCUMENT, "console", under=section)
    with Shell(tmp_path, ports) as shell:
        for command in commands_of(block):
            assert comparable(shell.run(command.text)) == comparable(command.shown)


def test_the_program_for_neo4j_prints_what_is_shown(tmp_path: Path, ports: dict[int, int]) -> None:
    (program,), (printed,) = (
        blocks_of(DOCUMENT, one, under="Drivers") for one in ("python", "text")
    )
    assert run_program(program, tmp_path, ports) == printed
