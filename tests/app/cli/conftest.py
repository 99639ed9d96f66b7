"""Fixtures for the command-line tests."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from typer import Typer
from typer.main import get_command

from kotoba_server.cli.client import client_app
from kotoba_server.cli.server import server_app
from tests.app.importer.fake_node import FakeNode


@pytest.fixture
def node() -> Iterator[FakeNode]:
    with FakeNode() as one:
        yield one


@pytest.fixture(scope="session")
def parsers() -> dict[Typer, Any]:
    return {app: get_command(app) for app in (client_app, server_app)}


@pytest.fixture(scope="module", autouse=True)
def shared_parsers(parsers: dict[Typer, Any]) -> Iterator[None]:
    """Keep Typer from building the parsers of all commands for each command line."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("typer.main.get_command", lambda app: parsers.get(app) or get_command(app))
        yield
