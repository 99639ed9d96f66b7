"""Tests what each entry point says once uninstalling ``kotoba-client`` has removed its package."""

import os
import subprocess
import sys
import sysconfig
from collections.abc import Callable
from pathlib import Path

import pytest

from kotoba_server.cli.server import server_app
from kotoba_server.installation import missing_client
from tests.documents import COMMAND_S, ROOT

REPAIR = "pip install --force-reinstall --no-deps"

Python = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture(params=["removed", "leftover folder"])
def python(request: pytest.FixtureRequest, tmp_path: Path) -> Python:
    """Runs Python with the server and its libraries. ``-S`` hides the editable client."""
    if request.param == "leftover folder":
        (tmp_path / "kotoba_client/__pycache__").mkdir(parents=True)
    folders = (tmp_path, ROOT, ROOT / "app", sysconfig.get_path("purelib"))
    environment = {
        "PYTHONPATH": os.pathsep.join(map(str, folders)),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "HOME": str(tmp_path),
    }

    def run(*arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, "-S", *arguments],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=COMMAND_S,
        )

    return run


def test_a_whole_installation_needs_no_repair() -> None:
    assert missing_client() is None


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize(
    ("entry", "arguments"),
    [("client", ["cypher", "--folder=graph", "RETURN 1"]), ("server", ["dev"])],
)
def test_a_command_fails_with_the_repair(python: Python, entry: str, arguments: list[str]) -> None:
    ended = python("-c", f"from kotoba_server.cli import {entry}; {entry}()", *arguments)
    assert ended.returncode == 1
    assert REPAIR in ended.stderr.splitlines()[-1]
    assert "Traceback" not in ended.stderr


@pytest.mark.slow
def test_importing_kotobadb_fails_with_the_repair(python: Python) -> None:
    last_line = python("-c", "import kotobadb").stderr.splitlines()[-1]
    assert last_line.startswith("ImportError: ")
    assert REPAIR in last_line


@pytest.mark.slow
def test_only_the_tests_that_use_the_fixture_fail(python: Python, tmp_path: Path) -> None:
    (tmp_path / "test_two.py").write_text("def test_with(kotoba_db): ...\ndef test_without(): ...")
    report = python("-m", "pytest", "-p", "pytest_kotoba", "test_two.py").stdout
    assert REPAIR in report
    assert "1 passed, 1 error" in report


def test_a_server_warns_and_starts(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    started: list[dict[str, object]] = []
    monkeypatch.setattr("kotoba_server.daemon.serve.serve", started.append)
    monkeypatch.setitem(sys.modules, "kotoba_client", None)
    server_app(["--node-id=one"], standalone_mode=False)
    assert [settings["node_id"] for settings in started] == ["one"]
    assert REPAIR in capsys.readouterr().err
