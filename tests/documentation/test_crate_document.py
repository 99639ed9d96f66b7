"""Tests docs/internals/rust-crate.md: the output of its program, and the names that it mentions."""

import re
from dataclasses import fields
from pathlib import Path
from typing import Final

import pytest

import cluster_core
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import free_ports
from kotoba_server.gateway.access import ROUTES
from tests.documents import ROOT, programs_of, run_program

DOCUMENT: Final = ROOT / "docs/internals/rust-crate.md"
SHOWN_PORTS: Final = (8080, 8081, 8082)


@pytest.mark.slow
@pytest.mark.process
def test_the_example_session_prints_the_documented_output(tmp_path: Path) -> None:
    ports = dict(zip(SHOWN_PORTS, free_ports(len(SHOWN_PORTS)), strict=True))
    [(program, printed)] = programs_of(DOCUMENT)
    assert run_program(program, tmp_path, ports) == printed


def rows_of(section: str) -> list[list[str]]:
    """The cells of the table in that section, without its head."""
    text = DOCUMENT.read_text().split(f"\n## {section}\n")[1].split("\n## ")[0]
    rows = [line[1:-1].split("|") for line in text.splitlines() if line.startswith("|")]
    return [[cell.strip() for cell in row] for row in rows[2:]]


def test_every_documented_setting_exists() -> None:
    rows = rows_of("Settings")
    assert len(rows) >= 8
    for _, _, ours, _ in rows:
        owner, _, field = ours.strip("`").partition(".")
        assert field in {one.name for one in fields(getattr(cluster_core, owner))}, ours


@pytest.mark.slow
def test_every_documented_method_route_and_command_exists() -> None:
    for theirs, ours, over_http, command in rows_of("Methods"):
        names = re.findall(r"`(?:partitioning\.|replication\.)?(\w+)", theirs)
        if "the same" not in ours:
            names = re.findall(r"`(\w+)\(", ours)
        assert names
        for name in names:
            assert name == "new" or hasattr(cluster_core.KotobaCluster, name), name
        for method, path in re.findall(r"`([A-Z]+) (/[^`?]*)", over_http):
            assert ("WEBSOCKET" if method == "WS" else method, path) in ROUTES
        for words in re.findall(r"`([^`]*)`", command):
            assert run(client_app, "kotoba", [*words.split(), "--help"]) == 0, words
